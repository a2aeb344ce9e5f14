//! Collects the settings from all input files, and decides which value takes effect.
//!
//! The readers in `input` add values, and `groups` looks them up. Each value belongs to a
//! [`Scope`], such as one broker or one topic, and has a [`Rank`] within it. A *place* is the file
//! and line to show in a message. A *mere broker* is one that is not a controller too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klog_settings::Secret;
use klog_trace::Acks;

use super::internal;
use super::outage::Successor;
use super::settings::{Key, Settings, letters};
use super::versions::{self, METADATA, Mode, Pin, Version, Versions, WITH_ELR_BY_DEFAULT};
use crate::names::shown;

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
    /// The value, or why it could not be read. The error is reported only if the value is needed,
    /// so a flag can override an unreadable value.
    pub value: Result<Secret, String>,
    pub place: String,
}

impl Stated {
    pub fn new(value: &str, place: &str) -> Self {
        Self { value: Ok(value.into()), place: place.to_owned() }
    }

    /// Returns the value for a parser, if it could be read. It must not get into a message.
    pub fn exposed(&self) -> Option<&str> {
        self.value.as_ref().ok().map(Secret::expose)
    }

    pub fn apply(&self, key: Key, settings: &mut Settings) -> Result<(), String> {
        let value =
            self.value.as_ref().map_err(|why| format!("{why}, or pass --{}", key.name()))?;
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

/// The value that a setting has in one scope.
#[derive(Debug)]
struct Entry {
    rank: Rank,
    /// When the value was read. Among values of the same rank, the latest wins.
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
    pub(super) zones: Option<Zones>,
    /// Why the number of zones is not known, if the cluster's defaults depend on it.
    pub(super) unknown_zones: Option<String>,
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
    pub(super) internal: BTreeMap<&'static str, BTreeMap<Key, Stated>>,
    /// Where the files say that a broker's logs do not outlive its pod.
    pub(super) ephemeral: Option<String>,
    /// Why it is not known whether the logs outlive a pod.
    pub(super) unknown_storage: Option<String>,
    /// Why the release is not known, although the files seem to have it.
    pub(super) unknown_release: Option<String>,
    /// Whether some file turns `auto.create.topics.enable` off.
    pub(super) creates_no_topics: bool,
    /// Where the files say that the cluster uses ZooKeeper.
    pub(super) zookeeper: Option<String>,
    /// Whether the files have something that only KRaft has.
    pub(super) has_kraft: bool,
    pub(super) versions: Versions,
    /// Where a broker's settings try to turn the ELR on, which only `kafka-features` can do.
    pub(super) static_elr: Option<String>,
    /// The releases of Kafka that the brokers run.
    pub(super) releases: Vec<Stated>,
    /// Where properties files use a name without dots, which may be meant as a Terraform variable.
    pub(super) plain_names: BTreeMap<String, String>,
    /// Warnings about input that may not have the effect its author intended.
    pub(super) warnings: BTreeSet<String>,
}

impl Sources {
    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.insert(warning);
    }

    /// Notes that a broker or topic exists, even if it sets nothing.
    pub(super) fn declare(&mut self, scope: &Scope) {
        self.understood += 1;
        self.entries.entry(scope.clone()).or_default();
        if let Scope::Topic(name) = scope {
            self.topics.entry(name.clone()).or_default();
        }
    }

    /// Sets a value, unless the scope has one of a higher rank. Warns if it replaces a different
    /// value of the same rank.
    pub(super) fn add(&mut self, scope: &Scope, key: Key, rank: Rank, stated: Stated) {
        self.declare(scope);

        // Neither `acks` nor the ELR can differ from node to node.
        let is_shared =
            matches!((scope, key), (Scope::Broker(_) | Scope::Controller(_), Key::Acks | Key::Elr));
        let scope = if is_shared { Scope::All } else { scope.clone() };
        // If the topic's replicas are listed, the new value has no effect, so the warning below
        // names the earlier one as the winner.
        let is_ignored = key == Key::Replicas && self.is_described_elsewhere(&scope, &stated.place);

        let entries = self.entries.entry(scope).or_default();
        match entries.get(&key) {
            Some(other) if other.rank > rank => return,
            Some(other) if other.rank == rank && other.stated.value != stated.value => {
                let new = &stated.place;
                let old = &other.stated.place;
                self.warnings.insert(if is_ignored {
                    format!("{old} overrides {new}")
                } else {
                    format!("{new} overrides {old}")
                });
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
        !partitions.is_empty() && heading.as_ref().is_some_and(|heading| heading.place != place)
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

        let is_off = stated.exposed().is_some_and(|value| value.eq_ignore_ascii_case("false"));
        if is_off && letters(name) == "autocreatetopicsenable" {
            self.creates_no_topics = true;
        }

        let Some((topic, key)) = internal::setting(name) else {
            return self.ignore(&stated.place, Key::nearly(name));
        };
        if !matches!(scope, Scope::All | Scope::Broker(_)) {
            return;
        }

        self.understood += 1;
        let count = |stated: &Stated| stated.exposed()?.parse::<u32>().ok();
        let known = self.internal.entry(topic).or_default();
        if known.get(&key).is_none_or(|other| count(&stated) < count(other)) {
            known.insert(key, stated);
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
            (Key::Elr, _) if safety(key, Some(&stated)) == Some(1) => {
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

    /// Records a broker's default replication factor, which is 1.
    pub(super) fn add_broker_default(&mut self, file: &str) {
        let stated = Stated::new("1", &format!("{file}: a broker's default"));
        self.add(&Scope::All, Key::Replicas, Rank::Implied, stated);
    }

    pub(super) fn add_controller_defaults(&mut self, scope: &Scope, file: &str) {
        let stated = Stated::new("1", &format!("{file}: a controller's default"));
        self.add(scope, Key::Replicas, Rank::Implied, stated.clone());
        self.add(scope, Key::MinIsr, Rank::Implied, stated);
    }

    pub(super) fn add_voters(&mut self, list: &Stated) {
        let count = list.exposed().map_or(0, |list| list.matches('@').count());
        self.voters = Some(self.voters.map_or(count, |other| other.min(count)));
    }

    /// Returns klog's default, which differs from Kafka's, unless some node sets a value. Each of
    /// klog's voters is a broker.
    pub(super) fn default_of_klog(&self, key: Key, replicas: u8) -> Option<Stated> {
        let nodes = self.entries.keys().take_while(|scope| !matches!(scope, Scope::Topic(_)));
        let mut entries = nodes.filter_map(|scope| self.entry(scope, key)).peekable();
        let has_implied = entries.peek().is_some();
        if entries.any(|entry| entry.rank > Rank::Implied) {
            return None;
        }

        let value = match key {
            Key::Replicas if has_implied => {
                self.voters.unwrap_or(0).max(self.brokers()).clamp(1, 3)
            }
            Key::MinIsr => replicas.min(2).into(),
            _ => return None,
        };
        Some(Stated::new(&value.to_string(), "klog's default"))
    }

    pub(super) fn add_mere_broker(&mut self, scope: &Scope, place: &str) {
        self.mere_brokers.insert(scope.clone(), place.to_owned());
    }

    /// Records that a node with these `roles` has no persistent volume.
    pub(super) fn add_ephemeral(&mut self, place: &str, roles: &str) {
        if roles.contains("controller") {
            let remedy = "give the controllers persistent volumes";
            self.warn(format!("{place}: the loss of the metadata is not checked; {remedy}"));
        }
        if roles.contains("broker") {
            self.ephemeral.get_or_insert_with(|| place.to_owned());
        }
    }

    /// Records that the cluster uses ZooKeeper, so it has no ELR and runs Kafka 3.9 at most.
    pub(super) fn add_zookeeper(&mut self, place: &str) {
        self.imply_no_elr(place);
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
            return self
                .warn(format!("{place}: this {name} is not read; write a version, as in 3.9"));
        };

        if name == METADATA && version < WITH_ELR_BY_DEFAULT {
            self.imply_no_elr(place);
        }
        self.warnings.extend(self.versions.add(scope, Pin { name, version, stated }));
    }

    pub(super) fn imply_no_elr(&mut self, place: &str) {
        self.add(&Scope::All, Key::Elr, Rank::Implied, Stated::new("0", place));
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
            self.warnings.insert(format!(
                "{place} is ignored; broker.rack needs a plain value and the broker's node.id"
            ));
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

    /// Returns the number of brokers that have settings of their own.
    pub(super) fn brokers(&self) -> usize {
        // Topics sort last, and there may be very many.
        let before_topics = self.entries.range(..Scope::Topic(String::new()));
        before_topics.filter(|(scope, _)| matches!(scope, Scope::Broker(_))).count()
    }

    /// Records how many brokers the resource with this name runs. Unless `count` is a number, the
    /// size of the cluster is not known.
    pub(super) fn add_brokers(&mut self, name: &str, count: Option<&str>, place: &impl ToString) {
        let count = count.and_then(|count| count.parse().ok());
        self.broker_counts.insert(name.to_owned(), (count, place.to_string()));
    }

    /// Returns the number of brokers and a place that counts some, if the files count them all.
    pub(super) fn cluster_size(&self) -> Option<(usize, &str)> {
        let (_, place) = self.broker_counts.values().next()?;
        let counts = self.broker_counts.values().map(|(count, _)| count.map(usize::from));
        Some((counts.sum::<Option<usize>>()?, place))
    }

    fn entry(&self, scope: &Scope, key: Key) -> Option<&Entry> {
        self.entries.get(scope)?.get(&key)
    }

    pub(super) fn elr(&self) -> Option<&Stated> {
        self.entry(&Scope::All, Key::Elr).map(|entry| &entry.stated)
    }

    pub(super) fn of_topic(&self, topic: &str, key: Key) -> Option<&Stated> {
        let own = self.entry(&Scope::Topic(topic.to_owned()), key).map(|entry| &entry.stated);
        own.or_else(|| self.internal.get(topic)?.get(&key))
    }

    /// Returns the value for topics that do not set `key`, and warnings about it. If the brokers,
    /// controllers or producers that decide it disagree, returns the least safe value.
    pub(super) fn of_cluster(
        &self,
        key: Key,
        features: Features,
    ) -> (Option<&Stated>, Vec<String>) {
        let mut warnings = Vec::new();
        // Split the scopes that may have a value into those whose value counts, and the others.
        let (mut deciding, overruled): (Vec<&Scope>, Vec<&Scope>) = self
            .entries
            .keys()
            .filter(|scope| self.may_set(scope, key))
            .partition(|scope| self.decides(scope, key, features));

        // Without the settings of a controller, those of the brokers are all there is to go by.
        let has_controller = self.entries.keys().any(|scope| self.is_controller(scope));
        if !has_controller
            && let Some(place) = overruled.iter().find_map(|scope| self.mere_brokers.get(scope))
        {
            warnings.push(format!(
                "{place}: a controller's defaults override this broker's; add its settings"
            ));
            deciding.extend(&overruled);
        }

        // Among equally safe scopes, one that states a value counts as the weakest, so that the
        // value has a place to show.
        let by_safety = |scope: &&Scope| {
            let value = self.value_in(scope, key);
            (safety(key, value), value.is_none())
        };
        let weakest = deciding.iter().copied().min_by_key(by_safety);
        let strongest = deciding.iter().copied().max_by_key(by_safety);
        // If no single broker, controller or producer decides, the cluster-wide value applies.
        let Some((weakest, strongest)) = weakest.zip(strongest) else {
            return (self.entry(&Scope::All, key).map(|entry| &entry.stated), warnings);
        };

        let value = self.value_in(weakest, key);
        let least_safety = safety(key, value);
        // Look for a value that the user has set where it has no effect. For example, a mere broker
        // sets min.insync.replicas=2, but with the ELR its controller's default of 1 counts.
        let ignored = overruled.iter().filter_map(|scope| self.entry(scope, key)).find(|entry| {
            entry.rank > Rank::Implied && safety(key, Some(&entry.stated)) != least_safety
        });

        let name = key.broker_name();
        if has_controller && let Some(Entry { stated, .. }) = ignored {
            warnings.push(format!("{} is ignored; set {name} on {weakest}", stated.place));
        } else if least_safety < safety(key, self.value_in(strongest, key)) {
            warnings.push(format!(
                "{weakest} has a less safe {name} than {strongest}, so its value is used"
            ));
        }
        (value, warnings)
    }

    /// Returns the value that a broker, controller or producer uses: its own, or the shared one.
    fn value_in(&self, scope: &Scope, key: Key) -> Option<&Stated> {
        let shared = self.entry(&Scope::All, key);
        let own = self.entry(scope, key);

        // In a tie the last entry wins. Defaults always tie, because a controller's own default
        // names the better place.
        let precedence = |entry: &&Entry| {
            let serial = if entry.rank == Rank::Implied { 0 } else { entry.serial };
            (entry.rank, serial)
        };
        shared.into_iter().chain(own).max_by_key(precedence).map(|entry| &entry.stated)
    }

    /// A broker counts as a controller too, unless its roles say otherwise.
    fn is_controller(&self, scope: &Scope) -> bool {
        match scope {
            Scope::Broker(_) => !self.mere_brokers.contains_key(scope),
            _ => matches!(scope, Scope::Controller(_)),
        }
    }

    fn may_set(&self, scope: &Scope, key: Key) -> bool {
        match scope {
            Scope::Broker(_) | Scope::Controller(_) => !matches!(key, Key::Acks | Key::Elr),
            Scope::Producer(_) => self.entry(scope, key).is_some(),
            Scope::All | Scope::Topic(_) => false,
        }
    }

    /// Whether the value of this broker, controller or producer can take effect.
    fn decides(&self, scope: &Scope, key: Key, features: Features) -> bool {
        let is_broker = matches!(scope, Scope::Broker(_));
        let rank = self.entry(scope, key).map(|entry| entry.rank);
        match key {
            Key::Acks | Key::Elr => true,
            Key::Unclean => self.is_controller(scope),
            // With the ELR, the controller writes its own min ISR as the cluster's default.
            Key::MinIsr if features.has_elr => {
                self.is_controller(scope) || rank == Some(Rank::Dynamic)
            }
            Key::Flush | Key::MinIsr => is_broker,
            Key::Replicas => {
                self.is_controller(scope) || rank.is_some() || features.brokers_impose_default
            }
        }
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

/// Ranks a value; higher is safer. An unreadable value ranks lowest, so that its error is reported.
pub(super) fn safety(key: Key, stated: Option<&Stated>) -> Option<u8> {
    let mut settings = Settings::DEFAULT;
    if let Some(stated) = stated {
        stated.apply(key, &mut settings).ok()?;
    }

    Some(match key {
        Key::Replicas => settings.replicas,
        Key::MinIsr => settings.min_isr,
        Key::Acks => match settings.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => 2,
        },
        Key::Unclean => (!settings.unclean).into(),
        Key::Elr => settings.elr.into(),
        Key::Flush => settings.flushes.into(),
    })
}
