//! Collects the settings from all input files.
//!
//! The readers in `input` add values, and `groups` looks them up. Each value belongs to a
//! [`Scope`], such as one broker or one topic, and has a [`Rank`] within it. A *place* is the file
//! and line to show in a message. A *mere broker* is one that is not a controller too.

mod precedence;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use klog_settings::Secret;
use klog_verify::names::shown;

use super::domains::Nodes;
use super::evidence::{Danger, Fact, Hazard, Keeping, Spot, Step, Target};
use super::input::{Startup, Writers};
use super::internal;
use super::outage::Successor;
use super::release::WITHOUT_ELR;
use super::settings::{Key, Settings, letters};
use super::versions::{self, METADATA, Mode, Pin, Version, Versions, WITH_ELR_BY_DEFAULT};

/// How a topic of a running cluster is changed.
pub const BY_TOOL: &str = "with kafka-configs for";
pub const BY_REASSIGNMENT: &str = "with kafka-reassign-partitions for";

/// Kafka's defaults of the settings that a verdict rests on.
const DEFAULTS: [(&str, &str); 7] = [
    ("default.replication.factor", "1"),
    ("min.insync.replicas", "1"),
    ("unclean.leader.election.enable", "false"),
    ("log.flush.interval.messages", "none"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
];

/// Adds a value for each setting that a node may leave out. `unset` makes it from the name.
pub fn completed(
    mut pairs: Vec<(String, Stated)>,
    unset: impl Fn(&str) -> Stated,
) -> Vec<(String, Stated)> {
    let set: BTreeSet<_> = pairs.iter().filter_map(|(name, _)| internal::setting(name)).collect();
    // The other defaults are added in any case, and give way to a value that is spelled correctly.
    for (name, _) in DEFAULTS {
        if internal::setting(name).is_none_or(|setting| !set.contains(&setting)) {
            pairs.push((name.to_owned(), Stated { is_default: true, ..unset(name) }));
        }
    }
    pairs
}

/// The part of the cluster to which a setting applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Every broker or producer.
    All,
    /// One broker. It uses the default for any setting that it omits.
    Broker(String),
    /// A controller that is not also a broker.
    Controller(String),
    Producer(String),
    Topic(String),
}

/// The precedence of a value within its scope, from lowest to highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// The default that applies if nothing is set.
    Implied,
    /// A value under a setting's other name, such as `default.replication.factor`.
    OtherName,
    /// A value under a setting's primary name, such as `replication.factor`.
    FirstName,
    /// A cluster-wide default set with `kafka-configs`.
    ClusterDefault,
    /// The value that `kafka-configs` reports for one broker.
    Dynamic,
}

/// A value and the place where it was read.
#[derive(Clone, Debug)]
pub struct Stated {
    /// The value, or why it is not known, as `place: cause; remedy`. That becomes a doubt only if
    /// the value is needed.
    pub value: Result<Secret, String>,
    pub place: String,
    /// Where to change the value.
    pub spot: Option<Spot>,
    /// Whether the value applies only because none is set.
    pub is_default: bool,
}

impl Stated {
    pub fn new(value: &str, place: &str) -> Self {
        Self { value: Ok(value.into()), place: place.to_owned(), spot: None, is_default: false }
    }

    pub fn unknown(why: String, place: &str) -> Self {
        Self { value: Err(why), ..Self::new("", place) }
    }

    /// Returns Kafka's default for a broker's setting that is left out at this place.
    pub fn default_of(name: &str, place: &str) -> Self {
        let (_, value) = DEFAULTS.iter().find(|(known, _)| *known == name).expect("a default");
        Self { is_default: true, ..Self::new(value, &format!("{place}, Kafka's default")) }
    }

    #[must_use]
    pub fn at(self, spot: Spot) -> Self {
        Self { spot: Some(spot), ..self }
    }

    /// Notes that the value is written under this name, at its own place.
    #[must_use]
    pub fn written(self, name: &str, how: &'static str, owner: &str) -> Self {
        let spot = Spot::new(name, how, Target::new(owner, &self.place));
        self.at(spot)
    }

    /// Returns the value for a parser, if it could be read. It must not get into a message.
    pub fn exposed(&self) -> Option<&str> {
        self.value.as_ref().ok().map(Secret::expose)
    }

    pub fn apply(&self, key: Key, settings: &mut Settings) -> Result<(), String> {
        let value = self.value.clone()?;
        settings.set(key, value.expose()).map_err(|error| format!("{}: {error}", self.place))
    }
}

/// A line of `kafka-topics --describe`.
#[derive(Debug)]
pub struct Partition {
    pub number: Option<u32>,
    /// The id of each replica's broker, and whether it is in sync. The leader is first.
    pub replicas: Vec<(u32, bool)>,
    /// The brokers for which the partition waits, if it has no leader.
    pub successor: Option<Successor>,
    /// The size of the ISR, if it is listed. Unlike `replicas`, it counts those being added.
    pub in_sync: Option<usize>,
    /// The size of ISR and ELR together, if both are listed.
    pub candidates: Option<usize>,
    pub has_elr_column: bool,
    pub place: String,
}

#[derive(Debug, Default)]
pub struct Topic {
    pub partitions: Vec<Partition>,
    /// The topic's summary line in the output of `kafka-topics --describe`.
    pub heading: Option<Stated>,
}

/// The zones of a cluster whose files do not say which broker is in which.
#[derive(Debug)]
pub struct Zones {
    pub count: Option<usize>,
    pub place: String,
}

/// What decides whose value of a setting takes effect, a broker's or a controller's.
#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub has_elr: bool,
    /// Before Kafka 4.3 (KIP-1211), a broker creates a topic automatically with its own default
    /// replication factor, even if it does not set one.
    pub brokers_impose_default: bool,
}

/// The values of the highest rank that a setting has in one scope. If files disagree, the least
/// safe value counts.
#[derive(Debug)]
struct Entry {
    rank: Rank,
    values: Vec<Stated>,
}

impl Entry {
    fn values(&self) -> Vec<Stated> {
        self.values.clone()
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Sources {
    entries: BTreeMap<Scope, BTreeMap<Key, Entry>>,
    /// Whether there is any input besides the command line.
    pub(super) has_files: bool,
    /// The number of settings, brokers and topics recognized so far. Used to detect a file that has
    /// none.
    pub(super) understood: usize,
    pub(super) topics: BTreeMap<String, Topic>,
    /// The `broker.rack` of each broker id.
    pub(super) racks: BTreeMap<u32, Stated>,
    pub(super) zones: Option<Zones>,
    /// The values that a managed service sets for every topic, whatever the files say.
    pub(super) fixed: BTreeMap<Key, Stated>,
    /// Whether a partition has brokers in its ELR, which shows that the ELR is on.
    pub(super) shows_elr: bool,
    /// How many brokers each service, node pool or other resource runs, if it says, and where.
    broker_counts: BTreeMap<String, (Option<u16>, String)>,
    /// The fewest voters that a `controller.quorum.voters` lists.
    voters: Option<usize>,
    /// The brokers that are not controllers, and where each says so.
    mere_brokers: BTreeMap<Scope, String>,
    /// What the brokers set for the topics that Kafka creates for itself.
    pub(super) internal: BTreeMap<&'static str, BTreeMap<Key, Vec<Stated>>>,
    /// The scopes in which `auto.create.topics.enable` is off.
    pub(super) creating_no_topics: BTreeSet<Scope>,
    /// Says which file to add, if a file has topics of a cluster that is defined elsewhere.
    pub(super) wanted_cluster: Option<String>,
    /// A place that gives a broker storage which outlives it.
    pub(super) storage: Option<String>,
    pub(super) hazards: Vec<Hazard>,
    /// The first node to keep its data in each folder of a volume.
    folders: BTreeMap<PathBuf, Target>,
    pub(super) keeping: Option<Keeping>,
    /// The nodes of each service, set, pool or file, with what they share.
    pub(super) placed: BTreeMap<String, Nodes>,
    /// Whether Strimzi runs the cluster.
    pub(super) has_operator: bool,
    pub(super) writers: Writers,
    pub(super) startup: Startup,
    /// Whether a file shows where ZooKeeper keeps its data.
    pub(super) has_zookeepers_storage: bool,
    /// Where the files say that the cluster uses ZooKeeper.
    pub(super) zookeeper: Option<String>,
    /// Whether the files have something that only KRaft has.
    pub(super) has_kraft: bool,
    pub(super) versions: Versions,
    /// Where a broker's settings try to turn the ELR on, which only `kafka-features` can do.
    pub(super) static_elr: Option<String>,
    /// What keeps the ELR off, besides an old release and ZooKeeper.
    pub(super) steps_to_elr: Vec<Step>,
    /// The releases of Kafka that the brokers run.
    pub(super) releases: Vec<Stated>,
    /// Where properties files use a name without dots, which may be meant as a Terraform variable.
    pub(super) plain_names: BTreeMap<String, String>,
    pub(super) doubts: BTreeSet<(Fact, String)>,
    pub(super) conditions: BTreeSet<String>,
    pub(super) warnings: BTreeSet<String>,
}

impl Sources {
    /// Notes input that does not have the effect that its author intended.
    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.insert(warning);
    }

    /// Notes that a fact is not known. `why` has the form `place: cause; remedy`.
    pub fn doubt(&mut self, fact: Fact, why: String) {
        self.doubts.insert((fact, why));
    }

    /// Notes what a verdict depends on, and no file can show.
    pub(super) fn require(&mut self, condition: &str) {
        self.conditions.insert(condition.to_owned());
    }

    pub(super) fn add_hazard(&mut self, danger: Danger, action: &str, target: Target) {
        self.hazards.push(Hazard { danger, step: Step::new(action, danger.reason(), target) });
    }

    /// Notes that some remedy moves data, and how that can be kept.
    pub(super) fn keep_by(&mut self, keeping: Keeping) {
        self.keeping = self.keeping.max(Some(keeping));
    }

    pub(super) fn place(&mut self, name: &str) -> &mut Nodes {
        self.placed.entry(name.to_owned()).or_default()
    }

    /// Notes that a node keeps its data in this folder. If `is_scaled`, several of its kind do.
    pub(super) fn add_folder(&mut self, folder: PathBuf, node: Target, is_scaled: bool) {
        let first = self.folders.entry(folder).or_insert_with(|| node.clone()).clone();
        if is_scaled || first.owner != node.owner {
            for node in [first, node] {
                self.add_hazard(
                    Danger::SharedFolder,
                    "mount a separate volume for each container of",
                    node,
                );
            }
        }
    }

    pub(super) fn add_release(&mut self, release: Stated) {
        match release.value {
            Ok(_) => self.releases.push(release),
            Err(why) => self.doubt(Fact::Release, why),
        }
    }

    /// Notes that a broker or topic exists, even if it sets nothing.
    pub(super) fn declare(&mut self, scope: &Scope) {
        self.understood += 1;
        self.entries.entry(scope.clone()).or_default();
        if let Scope::Topic(name) = scope {
            self.topics.entry(name.clone()).or_default();
        }
    }

    /// Adds a value, unless the scope has one of a higher rank. Of two defaults, the first counts.
    pub(super) fn add(&mut self, scope: &Scope, key: Key, rank: Rank, stated: Stated) {
        self.declare(scope);

        // Neither `acks` nor the ELR can differ from node to node.
        let is_shared =
            matches!((scope, key), (Scope::Broker(_) | Scope::Controller(_), Key::Acks | Key::Elr));
        let scope = if is_shared { Scope::All } else { scope.clone() };
        let rank = if stated.is_default { Rank::Implied } else { rank };

        let entries = self.entries.entry(scope).or_default();
        match entries.get_mut(&key) {
            Some(entry) if entry.rank > rank || rank == Rank::Implied => {}
            Some(entry) if entry.rank == rank => entry.values.push(stated),
            _ => drop(entries.insert(key, Entry { rank, values: vec![stated] })),
        }
    }

    /// Adds a value under any of a setting's names. Warns about a name that looks like a typo.
    pub(super) fn add_named(&mut self, scope: &Scope, name: &str, stated: Stated) {
        match Key::of(name) {
            Some((key, true)) => self.add(scope, key, Rank::FirstName, stated),
            Some((key, false)) => self.add(scope, key, Rank::OtherName, stated),
            None => self.add_other(scope, name, stated),
        }
    }

    /// Adds a version, or a setting of an internal topic. Any broker may create that topic, so the
    /// least safe value counts.
    fn add_other(&mut self, scope: &Scope, name: &str, stated: Stated) {
        if let Some(name) = versions::setting(name) {
            return self.add_version(scope, name, stated);
        }

        if letters(name) == "autocreatetopicsenable" {
            if stated.exposed().is_some_and(|value| value.eq_ignore_ascii_case("false")) {
                self.creating_no_topics.insert(scope.clone());
            } else {
                self.creating_no_topics.remove(scope);
            }
        }

        let Some((topic, key)) = internal::setting(name) else {
            return self.ignore(&stated.place, Key::nearly(name));
        };
        if !matches!(scope, Scope::All | Scope::Broker(_)) {
            return;
        }

        self.understood += 1;
        let values = self.internal.entry(topic).or_default().entry(key).or_default();
        // A default of the whole cluster gives way to any value.
        if values.is_empty() || !stated.is_default || *scope != Scope::All {
            values.push(stated);
        }
    }

    /// Adds a value only if `name` is exactly the name that Kafka accepts in this scope. Warns
    /// about other spellings.
    pub(super) fn add_exact(&mut self, scope: &Scope, name: &str, stated: Stated) {
        let Some((key, _)) = Key::of(name) else { return self.add_named(scope, name, stated) };
        let exact = match (key, scope) {
            (Key::Replicas, Scope::Topic(_)) | (Key::Acks, _) => {
                let Stated { place, .. } = stated;
                self.warnings.insert(format!("{place} is ignored; Kafka has no such setting here"));
                return;
            }
            // The value turns the ELR on, which no such file can do. Keep its place for a warning.
            (Key::Elr, _) if safety(key, &stated) == Some(1) => {
                self.static_elr = Some(stated.place);
                return;
            }
            (Key::Elr, _) => name,
            (_, Scope::Topic(_)) => key.name(),
            _ => key.broker_name(),
        };

        if name == exact {
            self.add_named(scope, name, stated);
        } else {
            self.ignore(&stated.place, Some(exact));
        }
    }

    /// Warns that a setting is ignored, if another name was probably meant.
    pub(super) fn ignore(&mut self, place: &str, meant: Option<&str>) {
        if let Some(meant) = meant {
            self.warn(format!("{place} is ignored; did you mean {meant}?"));
        }
    }

    pub(super) fn add_voters(&mut self, list: &Stated) {
        let count = list.exposed().map_or(0, |list| list.matches('@').count());
        self.voters = Some(self.voters.map_or(count, |other| other.min(count)));
    }

    /// Returns the number of voters that the files list, or of brokers if that is higher.
    pub(super) fn voters(&self) -> usize {
        self.voters.unwrap_or(0).max(self.nodes().take(3).count())
    }

    pub(super) fn add_mere_broker(&mut self, scope: &Scope, place: &str) {
        self.mere_brokers.insert(scope.clone(), place.to_owned());
    }

    /// Records that the cluster uses ZooKeeper, so it has no ELR and runs Kafka 3.9 at most.
    pub(super) fn add_zookeeper(&mut self, place: &str) {
        self.add(&Scope::All, Key::Elr, Rank::Implied, Stated::new("0", place));
        self.zookeeper.get_or_insert_with(|| place.to_owned());
    }

    /// During a migration the files have both, and ZooKeeper's settings still apply.
    pub(super) fn mode(&self) -> Mode {
        match self.zookeeper {
            Some(_) => Mode::ZooKeeper,
            None if self.has_kraft => Mode::Kraft,
            None => Mode::Unknown,
        }
    }

    pub(super) fn add_version(&mut self, scope: &Scope, name: &'static str, stated: Stated) {
        self.understood += 1;
        if name == METADATA {
            self.has_kraft = true;
        }

        let place = &stated.place;
        let Some(version) = Version::of(&stated) else {
            let why = format!("{place}: this {name} is not read; write a version, as in 3.9");
            return self.doubt(Fact::Further, stated.value.err().unwrap_or(why));
        };

        if name == METADATA && version < WITH_ELR_BY_DEFAULT {
            let written = stated.spot.as_ref().map_or(name, |spot| &spot.name);
            self.imply_no_elr(place, &format!("raise {written} to 4.1 or later"));
        }
        self.warnings.extend(self.versions.add(scope, Pin { name, version, stated }));
    }

    pub(super) fn imply_no_elr(&mut self, place: &str, remedy: &str) {
        self.add(&Scope::All, Key::Elr, Rank::Implied, Stated::new("0", place));
        if self.steps_to_elr.last().is_none_or(|last| last.action != remedy) {
            self.steps_to_elr.push(Step::new(remedy, WITHOUT_ELR, Target::new("", place)));
        }
    }

    /// Records that a partition lists eligible leader replicas. That outranks what a version
    /// implies, but not what `kafka-features` says.
    pub(super) fn show_elr(&mut self, place: &str) {
        if !self.shows_elr {
            self.shows_elr = true;
            let stated = Stated::new("1", &format!("{place}, which lists an ELR"));
            self.add(&Scope::All, Key::Elr, Rank::OtherName, stated);
        }
    }

    pub(super) fn add_rack(&mut self, id: Option<&str>, rack: Stated) -> Result<(), String> {
        self.understood += 1;
        let place = &rack.place;

        // A `$` belongs to a variable that has not been expanded.
        let is_plain = rack.exposed().is_some_and(|name| !name.is_empty() && !name.contains('$'));
        let id = id.and_then(|id| id.parse().ok());
        let Some(id) = id.filter(|_| is_plain) else {
            self.zones.get_or_insert(Zones { count: None, place: place.clone() });
            return Ok(());
        };

        if let Some(other) = self.racks.get(&id)
            && other.value != rack.value
        {
            return Err(format!(
                "{place}: broker {id} has another rack in {}; give each broker its own id",
                other.place
            ));
        }
        self.racks.insert(id, rack);
        Ok(())
    }

    /// Returns the brokers and controllers that have settings of their own.
    fn nodes(&self) -> impl Iterator<Item = &Scope> {
        // Producers and topics sort last, and there may be very many.
        let before_producers = self.entries.range(..Scope::Producer(String::new()));
        before_producers.map(|(scope, _)| scope).filter(|scope| **scope != Scope::All)
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = &Scope> {
        self.nodes().filter(|scope| matches!(scope, Scope::Broker(_)))
    }

    /// Whether the files have the settings of controllers, and of no broker.
    pub(super) fn has_only_controllers(&self) -> bool {
        self.nodes().next().is_some() && self.brokers().next().is_none()
    }

    /// Whether a topic is created when a client first writes to it.
    pub(super) fn creates_topics(&self) -> bool {
        let creates = |scope| !self.creating_no_topics.contains(scope);
        creates(&Scope::All) && (self.brokers().next().is_none() || self.brokers().any(creates))
    }

    /// Says which file to add, if the files have topics and nothing of their cluster.
    pub(super) fn missing_cluster(&self) -> Option<&String> {
        let wanted = self.wanted_cluster.as_ref()?;
        let has_cluster = self.nodes().next().is_some()
            || self.entry(&Scope::All, Key::Unclean).is_some()
            || self.topics.values().any(|topic| topic.heading.is_some());
        (!has_cluster).then_some(wanted)
    }

    /// Records how many brokers the resource with this name runs. Unless `count` is a number, the
    /// size of the cluster is not known.
    pub(super) fn add_brokers(&mut self, name: &str, count: Option<&str>, place: &impl ToString) {
        let count = count.and_then(|count| count.parse().ok());
        self.broker_counts.insert(name.to_owned(), (count, place.to_string()));
    }

    /// Returns the number of brokers and a place that counts some, if the files count them all.
    pub(super) fn cluster_size(&self) -> Option<(usize, String)> {
        let (_, place) = self.broker_counts.values().next()?;
        let counts = self.broker_counts.values().map(|(count, _)| count.map(usize::from));
        Some((counts.sum::<Option<usize>>()?, place.clone()))
    }

    fn entry(&self, scope: &Scope, key: Key) -> Option<&Entry> {
        self.entries.get(scope)?.get(&key)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("the cluster"),
            Self::Broker(name)
            | Self::Controller(name)
            | Self::Producer(name)
            | Self::Topic(name) => f.write_str(&shown(name)),
        }
    }
}

/// Ranks a value, as [`Settings::safety`] does. Returns `None`, which sorts first, unless it is
/// valid.
pub(super) fn safety(key: Key, stated: &Stated) -> Option<u8> {
    let mut settings = Settings::DEFAULT;
    stated.apply(key, &mut settings).ok()?;
    Some(settings.safety(key))
}
