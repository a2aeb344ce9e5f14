//! Combines files and flags into groups of partitions with equal settings. Each group is searched
//! once.
//!
//! A value that is not known is given its safest usual value. So a loss that is found is real, and
//! a search that finds none leaves the verdict undecided.

mod placement;
mod releases;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_verify::names::shown;
use serde::Serialize;

use super::domains::failing_together;
use super::evidence::{Danger, Doubt, Evidence, Fact, Keeping, Origin, Spot, Target};
use super::internal;
use super::outage::{Kind, Outage};
use super::release::Release;
use super::settings::{Key, MAX_REPLICAS, STORAGE, Settings};
use super::sources::{Partition, Sources, Stated};
use super::versions::{Mode, Pin};
use values::Values;

pub const PROTOCOL: &str = "protocol";
const NEW_TOPIC: &str = "a new topic";
pub const ASSUMED: &str = "ASSUMED";
pub const UNKNOWN: &str = "UNKNOWN";

/// Settings from the command line or the form. They override the files.
#[derive(Clone, Debug, Default)]
pub struct Flags<'a> {
    /// The origin to report for these settings, such as "command line".
    pub place: &'a str,
    pub values: BTreeMap<Key, &'a str>,
    pub racks: Option<&'a str>,
    pub out_of_sync: Option<&'a str>,
    pub storage: Option<&'a str>,
    pub protocol: Option<&'a str>,
    pub topic: Option<&'a str>,
}

/// Maps a setting's name to the place where it was read. A setting without an entry has an assumed
/// value.
pub type Places = BTreeMap<&'static str, String>;

/// Whether a group of partitions can be checked as it is. The variants are ordered worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// An input that was not read can replace any of the settings.
    Unread,
    /// The partition has no leader. It is checked as if all its replicas were back in sync.
    Leaderless,
    /// The min ISR exceeds the replication factor, in a Kafka release that does not cap the min
    /// ISR. It is checked as if it were capped.
    RejectsProduces,
    TooManyReplicas,
    /// The files have fewer brokers than the topic has replicas. It is checked as if they had
    /// enough.
    TooFewBrokers,
    Online,
}

/// The partitions that have equal settings.
#[derive(Debug)]
pub struct Group {
    /// The settings of the first partition. The other partitions differ at most in the order of
    /// their followers.
    pub settings: Settings,
    pub places: Places,
    pub condition: Condition,
    /// The release, as the user or the files name it.
    pub release: String,
    /// The partitions that do not serve their clients now.
    pub outages: Vec<Outage>,
    /// The brokers that are out of sync in any of the partitions, if the files give their ids.
    pub lagging: BTreeSet<u32>,
    /// The first partition's versions that withhold a fix of its release.
    pub pins: Vec<Pin>,
    /// The faults that the group has besides those of its release.
    pub faults: Vec<Fault>,
    /// The partition numbers in this group, by topic. A set is empty if the files list none.
    pub topics: BTreeMap<String, BTreeSet<u32>>,
    /// The settings that are assumed for any of the partitions.
    pub assumed: BTreeSet<Key>,
    /// The settings of which no value is known.
    pub unknown: BTreeSet<Key>,
    /// Whether unclean elections count only because the cluster may use ZooKeeper.
    pub assumes_zookeeper: bool,
    /// The values that the topics do not take from the cluster.
    pub own: BTreeSet<Origin>,
    /// The settings that some topic takes from the cluster.
    pub inherits: BTreeSet<Key>,
    /// Whether a topic of the group has no min ISR of its own, so that the default applies.
    pub inherits_min_isr: bool,
    /// Whether the files show that the ELR is on, even if the group is checked without it.
    pub shows_elr: bool,
}

impl Group {
    fn new(release: &Release) -> Self {
        Self {
            settings: Settings::DEFAULT,
            places: Places::from_iter(release.place.clone().map(|place| (PROTOCOL, place))),
            condition: Condition::Online,
            release: release.name.clone(),
            outages: Vec::new(),
            lagging: BTreeSet::new(),
            pins: Vec::new(),
            faults: release.added.clone(),
            topics: BTreeMap::new(),
            assumed: BTreeSet::new(),
            unknown: BTreeSet::new(),
            assumes_zookeeper: false,
            own: BTreeSet::new(),
            inherits: BTreeSet::new(),
            inherits_min_isr: false,
            shows_elr: false,
        }
    }

    /// Returns the first topic, with its first partition if the files list any.
    pub fn example(&self) -> String {
        let Some((topic, numbers)) = self.topics.first_key_value() else {
            return NEW_TOPIC.to_owned();
        };
        partition_name(topic, numbers.first().copied())
    }

    pub fn is_searched(&self) -> bool {
        !matches!(self.condition, Condition::Unread | Condition::TooManyReplicas)
    }

    /// Returns the settings that are assumed for the first partition.
    pub fn unplaced(&self) -> impl Iterator<Item = Key> {
        Key::all().into_iter().filter(|key| !self.places.contains_key(key.name()))
    }

    /// Whether a file or a flag names a topic, or gives any of a topic's settings.
    pub fn is_described(&self) -> bool {
        let of_topics = [Key::Replicas, Key::MinIsr, Key::Unclean, Key::Flush];
        !self.topics.is_empty() || of_topics.iter().any(|key| self.places.contains_key(key.name()))
    }

    /// Formats a setting for display, with a question mark if its value is not known.
    pub fn show(&self, key: Key) -> String {
        if self.unknown.contains(&key) {
            return format!("{}=?", key.name());
        }
        self.settings.show(key)
    }

    fn is_safer_in_some_way(&self, other: &Self) -> bool {
        let is_safer = |key| self.settings.safety(key) > other.settings.safety(key);
        [Key::Replicas, Key::MinIsr, Key::Unclean].into_iter().any(is_safer)
            || self.faults.len() < other.faults.len()
    }
}

fn partition_name(topic: &str, number: Option<u32>) -> String {
    match number {
        Some(number) => format!("{} (partition {number})", shown(topic)),
        None => shown(topic),
    }
}

#[derive(Debug)]
pub struct Plan {
    pub protocol: Protocol,
    /// The groups to search; there is at least one.
    pub groups: Vec<Group>,
    pub evidence: Evidence,
    /// Input that does not have the effect that its author intended.
    pub warnings: BTreeSet<String>,
}

/// Works out the settings of each partition.
struct Resolver<'a> {
    sources: &'a Sources,
    flags: Flags<'a>,
    release: Release,
    /// The values for the topics that set none of their own.
    of_cluster: BTreeMap<Key, Values>,
    /// See [`placement::zones`].
    zones: Option<Vec<Vec<&'a Stated>>>,
    /// Whether there are several topics. If so, a topic with unsupported settings must not prevent
    /// the others from being checked.
    has_many_topics: bool,
    doubts: BTreeSet<(Fact, String)>,
    evidence: Evidence,
    warnings: BTreeSet<String>,
}

/// Decides which groups of partitions to search, and under which protocol.
pub fn plan(sources: &Sources, flags: &Flags<'_>) -> Result<Plan, String> {
    let mut resolver = Resolver {
        sources,
        flags: flags.clone(),
        release: Release::of(sources, flags)?,
        of_cluster: BTreeMap::new(),
        zones: placement::zones(sources),
        has_many_topics: false,
        doubts: sources.doubts.clone(),
        evidence: Evidence {
            is_from_files: sources.has_files,
            conditions: sources.conditions.clone(),
            brokers: sources.cluster_size(),
            together: failing_together(&sources.placed, sources.zookeeper.is_some()),
            has_static_defaults: sources.brokers().next().is_some() && !sources.has_operator,
            ..Evidence::default()
        },
        warnings: sources.warnings.clone(),
    };

    let groups = if sources.doubts.iter().any(|(fact, _)| *fact == Fact::Every) {
        resolver.warnings.clear();
        let unknown = Key::all().into();
        vec![Group { condition: Condition::Unread, unknown, ..Group::new(&resolver.release) }]
    } else {
        resolver.groups()?
    };

    let Resolver { release, mut doubts, mut evidence, warnings, .. } = resolver;
    doubts.retain(|(fact, _)| !is_settled(*fact, sources, flags));
    evidence.doubts = Doubt::merged(&doubts);
    Ok(Plan { protocol: release.protocol, groups, evidence, warnings })
}

/// Whether the user has stated a fact that some file leaves open.
fn is_settled(fact: Fact, sources: &Sources, flags: &Flags<'_>) -> bool {
    match fact {
        Fact::Every | Fact::Further | Fact::Start | Fact::Internal(_) => false,
        Fact::Setting(key) => flags.values.contains_key(&key),
        Fact::Release => flags.protocol.is_some(),
        Fact::Storage => flags.storage.is_some(),
        Fact::Zones => flags.racks.is_some(),
        Fact::Topics => sources.topics.values().any(|topic| topic.heading.is_some()),
    }
}

/// Partitions share a group if their condition, canonical settings and faults are equal, and the
/// same settings are not known.
type Groups = BTreeMap<(Condition, String, Vec<Fault>, BTreeSet<Key>), Group>;

/// Merges the group of a single partition into the group with the same key, or adds it as new.
fn join(groups: &mut Groups, mut group: Group, topic: Option<&str>, partition: Option<&Partition>) {
    let settings = group.settings.canonical().to_string();
    let key = (group.condition, settings, group.faults.clone(), group.unknown.clone());
    let inherits_min_isr = group.inherits_min_isr;
    let assumed: Vec<Key> = group.unplaced().collect();
    let outages = std::mem::take(&mut group.outages);
    let lagging = std::mem::take(&mut group.lagging);
    let own = std::mem::take(&mut group.own);
    let inherits = std::mem::take(&mut group.inherits);

    let group = groups.entry(key).or_insert(group);
    group.outages.extend(outages);
    group.lagging.extend(lagging);
    group.assumed.extend(assumed);
    group.own.extend(own);
    group.inherits.extend(inherits);
    group.inherits_min_isr |= inherits_min_isr;
    if let Some(topic) = topic {
        let numbers = group.topics.entry(topic.to_owned()).or_default();
        numbers.extend(partition.and_then(|partition| partition.number));
    }
}

/// Says why a partition does not serve its clients, if it does not. Its ISR has `in_sync` members.
fn outage(group: &Group, partition: Option<&Partition>, in_sync: Option<usize>) -> Option<Kind> {
    // A partition has a `successor`, the brokers that it waits for, only if it has no leader.
    if let Some(successor) = partition.and_then(|listed| listed.successor.clone()) {
        return Some(Kind::NoLeader(successor));
    }

    let min_isr = group.settings.min_isr;
    let in_sync = in_sync.filter(|count| *count < min_isr.into())?;
    Some(Kind::BelowMinIsr { in_sync, min_isr, missing: group.lagging.clone() })
}

/// Returns the topics to check. `None` stands for a topic with the cluster's defaults.
fn chosen_topics<'a>(
    sources: &'a Sources,
    topic: Option<&'a str>,
) -> Result<Vec<Option<&'a str>>, String> {
    let described = &sources.topics;
    match topic {
        None if described.is_empty() => Ok(vec![None]),
        None => Ok(described.keys().map(|name| Some(name.as_str())).collect()),
        Some(name) if described.contains_key(name) || internal::is_internal(name) => {
            Ok(vec![topic])
        }
        Some(_) if described.is_empty() => Err("no topic is described; remove --topic".to_owned()),
        Some(name) => {
            let examples: Vec<_> = described.keys().take(10).map(|name| shown(name)).collect();
            Err(format!(
                "there is no topic {}; pass --topic one of the described topics, such as {}",
                shown(name),
                examples.join(", ")
            ))
        }
    }
}

impl Resolver<'_> {
    fn groups(&mut self) -> Result<Vec<Group>, String> {
        let sources = self.sources;
        let topics = chosen_topics(sources, self.flags.topic)?;
        self.has_many_topics = topics.len() > 1;
        self.read_cluster_values();
        self.weigh_cluster();

        let mut groups = Groups::new();
        for topic in topics {
            // Only `kafka-topics --describe` lists partitions. Without that, one group stands for
            // the whole topic.
            let described = topic.and_then(|name| sources.topics.get(name));
            let partitions = described.map_or(&[][..], |described| &described.partitions);
            if partitions.is_empty() {
                join(&mut groups, self.group(topic, None)?, topic, None);
            }
            for partition in partitions {
                join(&mut groups, self.group(topic, Some(partition))?, topic, Some(partition));
            }
        }
        if self.flags.topic.is_none() {
            self.add_implicit_topics(&mut groups)?;
        }
        Ok(groups.into_values().collect())
    }

    /// Notes what holds for all topics: the storage, the release, and what no file has.
    fn weigh_cluster(&mut self) {
        let sources = self.sources;
        if self.flags.storage.is_none() {
            self.evidence.hazards.clone_from(&sources.hazards);
            self.evidence.hazards.sort_by_key(|hazard| hazard.danger);
            self.evidence.keeping = sources.keeping;
        }
        self.evidence.has_zookeeper = self.release.mode == Mode::ZooKeeper;
        if self.flags.racks.is_none() {
            let in_file =
                |rack: &Stated| Spot::new("broker.rack", "", Target::new("", &rack.place));
            let spot = |rack: &Stated| rack.spot.clone().unwrap_or_else(|| in_file(rack));
            self.evidence.racks = sources.racks.values().map(spot).collect();
        }
        self.evidence.steps_to_elr = self.release.steps_to_elr(sources, &self.flags);

        if let Some(why) = sources.missing_cluster() {
            if sources.releases.is_empty() {
                self.doubts.insert((Fact::Release, why.clone()));
            }
            self.doubts.insert((Fact::Storage, why.clone()));
        }
        if sources.storage.is_none() && self.flags.storage.is_none() {
            let condition = "every node has a folder of its own that outlives it";
            self.evidence.conditions.insert(condition.to_owned());
        }
    }

    /// Adds the topics that the brokers create by themselves: those that a client first writes to,
    /// and Kafka's own.
    fn add_implicit_topics(&mut self, groups: &mut Groups) -> Result<(), String> {
        let sources = self.sources;
        self.has_many_topics = true;
        // These flags describe only the user's own topic.
        self.flags.racks = None;
        self.flags.out_of_sync = None;
        self.flags.values.remove(&Key::Replicas);

        let has_default = !self.of_cluster[&Key::Replicas].is_empty();
        if has_default && !sources.topics.is_empty() && sources.creates_topics() {
            self.add_if_less_safe(groups, None)?;
        }

        self.flags.values.remove(&Key::Acks);
        for &topic in sources.internal.keys().filter(|name| !sources.topics.contains_key(**name)) {
            self.add_if_less_safe(groups, Some(topic))?;
        }
        Ok(())
    }

    /// Such a topic gets a row only if it adds bad news, as an offsets topic with one replica does
    /// beside topics with three. Otherwise it is safe if they are, and their advice covers it.
    fn add_if_less_safe(&mut self, groups: &mut Groups, topic: Option<&str>) -> Result<(), String> {
        let warnings_before = self.warnings.clone();
        let implicit = self.group(topic, None)?;
        if groups.values().any(|other| other.is_safer_in_some_way(&implicit)) {
            join(groups, implicit, topic, None);
            return Ok(());
        }

        self.warnings = warnings_before;
        for other in groups.values_mut() {
            other.own.extend(implicit.own.iter().cloned());
            other.inherits.extend(&implicit.inherits);
        }
        Ok(())
    }

    fn set_storage(&mut self, group: &mut Group) -> Result<(), String> {
        let mut hazards = self.evidence.hazards.iter();
        if let Some(typed) = self.flags.storage {
            group.settings.set_storage(typed)?;
            group.places.insert(STORAGE, self.flags.place.to_owned());
            self.evidence.keeping = group.settings.ephemeral.then_some(Keeping::AddNodes);
        } else if let Some(hazard) = hazards.find(|hazard| hazard.danger == Danger::LostLogs) {
            group.settings.ephemeral = true;
            group.places.insert(STORAGE, hazard.step.target.place.clone());
        } else if let Some(place) = &self.sources.storage {
            group.places.insert(STORAGE, place.clone());
        }
        Ok(())
    }

    /// Returns a group that consists of one partition. Without a partition, it stands for any of
    /// the topic's, and without a topic, for a topic with the cluster's defaults.
    fn group(
        &mut self,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Result<Group, String> {
        let mut group = Group::new(&self.release);
        for key in Key::all() {
            self.set_value(&mut group, key, topic, partition)?;
        }
        let replicas = group.settings.replicas;
        group.assumes_zookeeper = group.settings.unclean
            && self.release.mode == Mode::Unknown
            && self.release.kraft_ignores_unclean();

        // So far the settings are what the files say. Now make them what the cluster does with
        // them.
        self.set_storage(&mut group)?;
        self.fit_elr(&mut group, partition)?;
        let rejection = self.cap_min_isr(&mut group)?;
        self.apply_versions(&mut group, topic);
        self.drop_ignored(&mut group);

        // If a flag changed the number of replicas, the list from `kafka-topics --describe` does
        // not apply.
        let listed = partition.filter(|listed| listed.replicas.len() == usize::from(replicas));
        if replicas > MAX_REPLICAS {
            group.condition = Condition::TooManyReplicas;
        } else {
            self.place_replicas(&mut group, listed)?;
        }

        // Find the size of the ISR, if a flag or the listing shows it.
        let mut in_sync = None;
        if self.flags.out_of_sync.is_some() {
            in_sync = Some(group.settings.in_sync().into());
        } else if let Some(listed) = listed {
            in_sync = listed.in_sync;
            let lagging = listed.replicas.iter().filter(|(_, is_in_sync)| !is_in_sync);
            group.lagging = lagging.map(|(broker, _)| *broker).collect();
        }

        if let Some(kind) = outage(&group, partition, in_sync).or(rejection) {
            let name = match topic {
                Some(topic) => partition_name(topic, partition.and_then(|listed| listed.number)),
                None => "the topic".to_owned(),
            };
            group.outages.push(Outage { partition: name, kind });
        }
        Ok(group)
    }
}
