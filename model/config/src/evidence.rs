//! What a verdict rests on: where each value can be changed, what the files leave open, and what
//! they show about storage.

use std::collections::{BTreeMap, BTreeSet};

use klog_show::text::capitalized;
use klog_terminal::screen::listed;
use serde::Serialize;

use super::changes::Change;
use super::settings::Key;

/// The place of a value that is given as a flag or as `name=value`.
pub const COMMAND_LINE: &str = "command line";

/// The remedy if no file can show what a script or a service does.
pub const RUNNING: &str = "check the running cluster with `kafka-topics.sh --bootstrap-server \
                           HOST:9092 --describe | check config -`";

#[derive(Debug, Default)]
pub struct Evidence {
    /// Whether any file was given. Without one, what no flag gives is assumed.
    pub is_from_files: bool,
    /// A verdict with a doubt is never SAFE.
    pub doubts: Vec<Doubt>,
    /// A verdict with a hazard is NOT SAFE.
    pub hazards: Vec<Hazard>,
    /// How to keep the data, if the remedy of a hazard or a doubt moves it.
    pub keeping: Option<Keeping>,
    /// The nodes that fail together, in clauses. The search does not know of them.
    pub together: Vec<String>,
    pub has_zookeeper: bool,
    /// Whether the defaults of topics are in the nodes' own settings, which no operator applies.
    pub has_static_defaults: bool,
    /// What no file of these kinds can show. Each is a clause.
    pub conditions: BTreeSet<String>,
    /// The values for the topics that set none of their own.
    pub inherited: Vec<Origin>,
    /// Where each broker's rack is written.
    pub racks: Vec<Spot>,
    /// What keeps the ELR off, each with its remedy.
    pub steps_to_elr: Vec<Step>,
    /// The number of brokers and a place that counts some, if the files count them all.
    pub brokers: Option<(usize, String)>,
}

impl Evidence {
    /// Returns the words that limit a number of failures to those that the search has tried.
    pub fn scope(&self) -> &'static str {
        if self.together.is_empty() { "" } else { " of single brokers" }
    }

    /// Whether an input that was not read can replace any value, so that none can be trusted.
    pub fn is_void(&self) -> bool {
        self.doubts.iter().any(|doubt| doubt.facts.contains(&Fact::Every))
    }
}

/// What a doubt is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    /// An input that was not read can replace any value, as a patch does.
    Every,
    /// An input that was not read can add a danger to those that are known.
    Further,
    /// Whether every node starts, and joins one cluster.
    Start,
    Setting(Key),
    /// A broker's setting for one of Kafka's own topics.
    Internal(&'static str),
    Release,
    Storage,
    Zones,
    /// The settings of further topics, which a description of the cluster shows.
    Topics,
}

impl Fact {
    fn name(self) -> &'static str {
        match self {
            Self::Every | Self::Further => "all settings",
            Self::Start => "that the cluster can run",
            Self::Setting(key) => key.name(),
            Self::Internal(name) => name,
            Self::Release => "the release",
            Self::Storage => "the storage",
            Self::Zones => "the zones",
            Self::Topics => "the settings of every topic",
        }
    }

    /// Returns the argument with which the user can state this fact.
    fn argument(self) -> Option<String> {
        match self {
            Self::Every | Self::Further | Self::Start | Self::Topics => None,
            Self::Setting(key) => Some(format!("--{}", key.name())),
            Self::Internal(name) => Some(format!("{name}=N")),
            Self::Release => Some("--protocol".to_owned()),
            Self::Storage => Some("--storage".to_owned()),
            Self::Zones => Some("--racks".to_owned()),
        }
    }
}

/// Something that is not known, and that could change the verdict.
#[derive(Debug, Serialize)]
pub struct Doubt {
    /// The place, and what is not known there.
    pub cause: String,
    pub remedy: String,
    #[serde(skip)]
    pub facts: BTreeSet<Fact>,
}

impl Doubt {
    /// Makes doubts of messages of the form `place: cause; remedy`. Those with one remedy become
    /// one, which has the first cause.
    pub fn merged(messages: &BTreeSet<(Fact, String)>) -> Vec<Self> {
        let is_void = messages.first().is_some_and(|(fact, _)| *fact == Fact::Every);

        let mut doubts = Vec::new();
        let mut indices = BTreeMap::new();
        for (fact, message) in messages.iter().filter(|(fact, _)| !is_void || *fact == Fact::Every)
        {
            let (cause, remedy) = message.split_once("; ").unwrap_or((message, RUNNING));
            let index = *indices.entry(remedy).or_insert_with(|| {
                let facts = BTreeSet::new();
                doubts.push(Self { cause: cause.to_owned(), remedy: remedy.to_owned(), facts });
                doubts.len() - 1
            });
            doubts[index].facts.insert(*fact);
        }
        doubts
    }

    /// Returns the remedy as a sentence, with the flags that would do as well.
    pub fn instruction(&self) -> String {
        let remedy = capitalized(&self.remedy);
        match self.facts.iter().map(|fact| fact.argument()).collect::<Option<Vec<_>>>() {
            Some(arguments) => format!("{remedy}, or pass {}.", listed(&arguments)),
            None => format!("{remedy}."),
        }
    }
}

/// Says what these doubts leave open.
pub fn left_open(doubts: &[Doubt]) -> String {
    let facts: BTreeSet<Fact> = doubts.iter().flat_map(|doubt| doubt.facts.clone()).collect();
    if facts.first().is_some_and(|fact| *fact <= Fact::Further) {
        return "an input that was not read could change the verdict".to_owned();
    }

    if facts.contains(&Fact::Start) {
        return "the cluster may not run as the files describe it".to_owned();
    }

    let names: Vec<_> = facts.into_iter().map(Fact::name).collect();
    format!("the files do not show {}", listed(&names))
}

/// Storage that loses what it holds.
#[derive(Clone, Debug)]
pub struct Hazard {
    pub danger: Danger,
    pub step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Danger {
    /// A broker's logs do not outlive its container. This is the only danger that is searched.
    LostLogs,
    /// The same for the data of a controller or of ZooKeeper.
    LostMetadata,
    SharedFolder,
}

impl Danger {
    pub fn finding(self) -> &'static str {
        match self {
            Self::LostLogs => "a record CAN BE LOST when the brokers' containers are replaced",
            Self::LostMetadata => {
                "every topic CAN BE LOST when the containers that hold the metadata are replaced"
            }
            Self::SharedFolder => "several nodes have one folder, so only the first of them starts",
        }
    }

    pub fn reason(self) -> &'static str {
        match self {
            Self::LostLogs => "without that, a replaced container comes back with an empty disk",
            Self::LostMetadata => "without that, a replaced container has forgotten every topic",
            Self::SharedFolder => "without that, the nodes lock each other out of one folder",
        }
    }
}

/// How data is kept while its storage changes. Of several, the last that applies counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keeping {
    MoveFolders,
    CopyFromContainers,
    /// The data does not outlive a stop, as in a pod or in memory.
    AddNodes,
}

impl Keeping {
    /// Returns the step that comes before all others.
    pub fn change(self) -> Change {
        match self {
            Self::MoveFolders => Change::new(
                "if the nodes have data, stop each before you change its folder, and move the data \
                 there",
                "a node that finds an empty folder has lost its records",
            ),
            Self::CopyFromContainers => Change::new(
                "if the nodes have data, first save it with `docker compose stop` and `cp`, not \
                 `down`",
                "any edit replaces a container, and a new volume or folder is empty. Put each copy \
                 there, with its owner, before its node starts again. Give no two nodes one copy",
            ),
            Self::AddNodes => Change::new(
                "if the nodes have data, edit none of them, but make these changes in new nodes",
                "a node that restarts on other storage is empty. Move the partitions with \
                 kafka-reassign-partitions before you remove the old nodes, or mirror the topics \
                 to a new cluster if those nodes hold the metadata",
            ),
        }
    }
}

/// A node or a topic to change, and its place in the files. Either part may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Target {
    pub owner: String,
    pub place: String,
}

impl Target {
    pub fn new(owner: &str, place: &(impl ToString + ?Sized)) -> Self {
        let place = place.to_string();
        let place = if place.starts_with(COMMAND_LINE) { String::new() } else { place };
        Self { owner: owner.to_owned(), place }
    }
}

/// Where a setting is written or must be added, and under which name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Spot {
    pub name: String,
    /// The words between the setting and its owner, such as `in the environment of`.
    pub how: &'static str,
    pub target: Target,
}

impl Spot {
    pub fn new(name: &str, how: &'static str, target: Target) -> Self {
        Self { name: name.to_owned(), how, target }
    }

    pub fn step(&self, value: &str, reason: &str) -> Step {
        let action = format!("set {}={value} {}", self.name, self.how);
        Step::new(action.trim_end(), reason, self.target.clone())
    }
}

/// A value that takes effect for some topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub key: Key,
    /// See `Settings::safety`.
    pub safety: u8,
    pub spot: Spot,
}

/// One thing to do in one place. The advice lists equal actions together.
#[derive(Clone, Debug)]
pub struct Step {
    /// If the target has an owner, this ends with the word before it.
    pub action: String,
    pub reason: String,
    pub target: Target,
    /// The value that is replaced, and the safety of the new one.
    pub edit: Option<(Origin, u8)>,
}

impl Step {
    pub fn new(action: &str, reason: &str, target: Target) -> Self {
        Self { action: action.to_owned(), reason: reason.to_owned(), target, edit: None }
    }
}
