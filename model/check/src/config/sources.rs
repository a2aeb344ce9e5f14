//! Collects the settings from all input files, and decides which value takes effect.

use std::collections::{BTreeMap, BTreeSet};

use klog_trace::open::Acks;

use super::settings::{Key, Settings};
use crate::names::shown;

/// The part of the cluster to which a setting applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Every broker or producer.
    All,
    /// One broker. It uses the default for any setting that it omits.
    Broker(String),
    /// A controller or a producer. No default is assumed for a setting that it omits.
    Process(String),
    Topic(String),
}

/// The precedence of a value within its scope, from lowest to highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// The default that applies if nothing is set.
    Implied,
    OtherName,
    FirstName,
    /// A cluster-wide default set with `kafka-configs`.
    ClusterDefault,
    /// The value that `kafka-configs` reports for one broker.
    Dynamic,
}

/// A value and the place where it was read.
#[derive(Clone, Debug)]
pub struct Stated {
    /// The value, or why it could not be read. The error is reported only if the value is needed,
    /// so a flag can override an unreadable value.
    pub value: Result<String, String>,
    pub place: String,
}

impl Stated {
    pub fn new(value: &str, place: &str) -> Self {
        Self { value: Ok(value.to_owned()), place: place.to_owned() }
    }

    pub fn apply(&self, key: Key, settings: &mut Settings) -> Result<(), String> {
        let value =
            self.value.as_ref().map_err(|why| format!("{why}, or pass --{}", key.name()))?;
        settings.set(key, value).map_err(|error| format!("{}: {error}", self.place))
    }
}

/// A line of `kafka-topics --describe`.
#[derive(Debug)]
pub struct Partition {
    pub number: Option<u32>,
    /// The id of each replica's broker, and whether it is in sync. The leader is first.
    pub replicas: Vec<(u32, bool)>,
    pub is_leaderless: bool,
    /// The size of ISR and ELR together, if both are listed.
    pub candidates: Option<usize>,
    pub place: String,
}

#[derive(Debug, Default)]
pub struct Topic {
    pub partitions: Vec<Partition>,
    /// The topic's summary line in the output of `kafka-topics --describe`.
    pub heading: Option<Stated>,
}

#[derive(Debug)]
struct Entry {
    rank: Rank,
    serial: usize,
    stated: Stated,
}

#[derive(Debug, Default)]
pub struct Sources {
    entries: BTreeMap<Scope, BTreeMap<Key, Entry>>,
    /// The number of settings, brokers and topics recognized so far. Used to detect a file that has
    /// none.
    pub(super) understood: usize,
    pub(super) topics: BTreeMap<String, Topic>,
    /// The `broker.rack` of each broker id.
    pub(super) racks: BTreeMap<u32, Stated>,
    /// A warning that the files enable rack awareness without naming the racks.
    pub(super) unknown_racks: Option<String>,
    /// The releases of Kafka that the brokers run.
    pub(super) releases: Vec<Stated>,
    /// Where properties files use a name without dots, which may be meant as a Terraform variable.
    pub(super) plain_names: BTreeMap<String, String>,
    /// Warnings about input that may not have the effect its author intended.
    pub(super) warnings: BTreeSet<String>,
}

impl Sources {
    /// Notes that a broker or topic exists, even if it sets nothing.
    pub(super) fn declare(&mut self, scope: &Scope) {
        self.understood += 1;
        self.entries.entry(scope.clone()).or_default();
        if let Scope::Topic(name) = scope {
            self.topics.entry(name.clone()).or_default();
        }
    }

    pub(super) fn add(&mut self, scope: &Scope, key: Key, rank: Rank, stated: Stated) {
        self.declare(scope);
        let is_shared = matches!((scope, key), (Scope::Broker(_), Key::Acks | Key::Elr));
        let scope = if is_shared { Scope::All } else { scope.clone() };
        let is_ignored = key == Key::Replicas && self.is_described_elsewhere(&scope, &stated.place);
        let entries = self.entries.entry(scope).or_default();
        match entries.get(&key) {
            Some(other) if other.rank > rank => return,
            Some(other) if other.rank == rank && other.stated.value != stated.value => {
                let (new, old) = (&stated.place, &other.stated.place);
                let (winner, loser) = if is_ignored { (old, new) } else { (new, old) };
                self.warnings.insert(format!("{winner} overrides {loser}"));
            }
            _ => {}
        }
        entries.insert(key, Entry { rank, serial: self.understood, stated });
    }

    /// Whether `kafka-topics --describe` has listed the topic's partitions, and `place` is not the
    /// heading of that list. The listed replicas take precedence over any replication factor.
    fn is_described_elsewhere(&self, scope: &Scope, place: &str) -> bool {
        let Scope::Topic(name) = scope else { return false };
        let Topic { partitions, heading } = &self.topics[name];
        !partitions.is_empty() && heading.as_ref().is_some_and(|it| it.place != place)
    }

    /// Adds a value under any of a setting's names. Warns about a name that looks like a typo.
    pub(super) fn add_named(&mut self, scope: &Scope, name: &str, stated: Stated) {
        match Key::of(name) {
            Some((key, true)) => self.add(scope, key, Rank::FirstName, stated),
            Some((key, false)) => self.add(scope, key, Rank::OtherName, stated),
            None => self.ignore(&stated.place, Key::nearly(name)),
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

    pub(super) fn ignore(&mut self, place: &str, meant: Option<&str>) {
        self.warnings.extend(meant.map(|it| format!("{place} is ignored; did you mean {it}?")));
    }

    /// Records a broker's default replication factor, which is 1.
    pub(super) fn add_broker_default(&mut self, file: &str) {
        let stated = Stated::new("1", &format!("{file}: a broker's default"));
        self.add(&Scope::All, Key::Replicas, Rank::Implied, stated);
    }

    /// Records that the cluster uses ZooKeeper, so it has no ELR and runs Kafka 3.9 at most.
    pub(super) fn add_zookeeper(&mut self, place: &str) {
        self.imply_no_elr(place);
        self.releases.push(Stated::new("3.9", place));
    }

    /// Assumes that ELR is off if the metadata version is older than 4.1. That is the first version
    /// in which ELR is on by default.
    pub(super) fn add_metadata_version(&mut self, version: &Stated) {
        self.understood += 1;
        if version.value.as_ref().is_ok_and(|it| it.starts_with("3.") || it.starts_with("4.0")) {
            self.imply_no_elr(&version.place);
        }
    }

    pub(super) fn imply_no_elr(&mut self, place: &str) {
        self.add(&Scope::All, Key::Elr, Rank::Implied, Stated::new("0", place));
    }

    pub(super) fn add_rack(&mut self, id: Option<&str>, rack: Stated) -> Result<(), String> {
        self.understood += 1;
        let place = &rack.place;
        let is_known = rack.value.as_ref().is_ok_and(|it| !it.is_empty() && !it.contains('$'));
        let Some(id) = id.and_then(|it| it.parse().ok()).filter(|_| is_known) else {
            self.warnings.insert(format!(
                "{place} is ignored; broker.rack needs a plain value and the broker's node.id"
            ));
            return Ok(());
        };
        if let Some(other) = self.racks.get(&id).filter(|it| it.value != rack.value) {
            return Err(format!(
                "{place}: broker {id} has another rack in {}; give each broker its own id",
                other.place
            ));
        }
        self.racks.insert(id, rack);
        Ok(())
    }

    pub(super) fn brokers(&self) -> usize {
        let others = self.entries.range(..Scope::Topic(String::new()));
        others.filter(|it| matches!(it.0, Scope::Broker(_))).count()
    }

    fn entry(&self, scope: &Scope, key: Key) -> Option<&Entry> {
        self.entries.get(scope)?.get(&key)
    }

    pub(super) fn of_topic(&self, topic: &str, key: Key) -> Option<&Stated> {
        self.entry(&Scope::Topic(topic.to_owned()), key).map(|it| &it.stated)
    }

    /// Returns the value for topics that do not set `key`. If brokers or producers disagree,
    /// returns the least safe value and a warning.
    pub(super) fn of_cluster(&self, key: Key) -> (Option<&Stated>, Option<String>) {
        let shared = self.entry(&Scope::All, key);
        let values = self.entries.iter().filter_map(|(scope, own)| {
            let name = match scope {
                Scope::Broker(name) if !matches!(key, Key::Acks | Key::Elr) => name,
                Scope::Process(name) if own.contains_key(&key) => name,
                _ => return None,
            };
            let entry =
                own.get(&key).into_iter().chain(shared).max_by_key(|it| (it.rank, it.serial));
            let stated = entry.map(|it| &it.stated);
            Some((safety(key, stated), name, stated))
        });
        let least = values.clone().min_by_key(|it| (it.0, it.2.is_none()));
        let Some((least, most)) = least.zip(values.max_by_key(|it| it.0)) else {
            return (shared.map(|it| &it.stated), None);
        };
        let (name, weak, strong) = (key.broker_name(), shown(least.1), shown(most.1));
        let warning = format!("{weak} has a less safe {name} than {strong}, so its value is used");
        (least.2, Some(warning).filter(|_| least.0 < most.0))
    }
}

/// Ranks a value; higher is safer. An unreadable value ranks lowest, so that its error is reported.
pub(super) fn safety(key: Key, stated: Option<&Stated>) -> Option<u8> {
    let mut settings = Settings::DEFAULT;
    stated.map_or(Ok(()), |it| it.apply(key, &mut settings)).ok()?;
    Some(match key {
        Key::Replicas => settings.replicas,
        Key::MinIsr => settings.min_isr,
        Key::Acks => u8::from(settings.acks != Acks::None) + u8::from(settings.acks == Acks::All),
        Key::Unclean => (!settings.unclean).into(),
        Key::Elr => settings.elr.into(),
        Key::Flush => settings.flushes.into(),
    })
}
