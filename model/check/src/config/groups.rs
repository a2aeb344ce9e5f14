//! Combines files and flags into groups of partitions with equal settings. Each group is searched
//! once.

use std::collections::{BTreeMap, BTreeSet};

use klog_model::fault::Fault;
use klog_model::{KLOG, Protocol};
use klog_settings::Secret;
use klog_trace::Acks;
use klog_trace::usage::spelled;
use serde::Serialize;

use super::internal;
use super::outage::{Kind, Outage};
use super::release::Release;
use super::settings::{
    Key, MAX_REPLICAS, OUT_OF_SYNC, RACKS, STORAGE, Settings, bit_mask, has_elr, numbered,
};
use super::sources::{Partition, Sources, Stated, Zones, safety};
use super::versions::{self, Mode, Pin};
use crate::names::shown;
use crate::screen::counted;

pub const PROTOCOL: &str = "protocol";
const NEW_TOPIC: &str = "a new topic";
pub const ASSUMED: &str = "ASSUMED";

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
    /// The partition has no leader. It is checked as if all its replicas were back in sync.
    Leaderless,
    /// The min ISR exceeds the replication factor, in a Kafka release that does not cap the min
    /// ISR.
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
    /// Whether unclean elections count only because the cluster may use ZooKeeper.
    pub assumes_zookeeper: bool,
    /// Where the first partition is described without an ELR, as an old tool does.
    pub without_elr_column: Option<String>,
    /// A topic of the group that has no min ISR of its own, so that the brokers' default applies.
    pub inheriting_topic: Option<String>,
    /// The internal topics that have no row, because they are as safe as this group.
    unlisted: Vec<&'static str>,
    /// Whether the files show that the ELR is on, even if the group is checked without it.
    shows_elr: bool,
}

impl Group {
    /// Returns the first topic, with its first partition if the files list any.
    pub fn example(&self) -> String {
        let Some((topic, numbers)) = self.topics.first_key_value() else {
            return NEW_TOPIC.to_owned();
        };
        partition_name(topic, numbers.first().copied())
    }

    pub fn is_searched(&self) -> bool {
        !matches!(self.condition, Condition::RejectsProduces | Condition::TooManyReplicas)
    }

    /// Whether a default applies that depends on a number of zones that could not be read.
    pub fn assumes_zones(&self) -> bool {
        let places = [Key::Replicas, Key::MinIsr].map(|key| self.places.get(key.name()));
        places.into_iter().flatten().any(|place| place.starts_with(ASSUMED))
    }

    /// Returns the settings that are assumed for the first partition.
    pub fn unplaced(&self) -> impl Iterator<Item = Key> {
        let is_assumed =
            |key: &Key| self.places.get(key.name()).is_none_or(|place| place.starts_with(ASSUMED));
        Key::all().into_iter().filter(is_assumed)
    }

    /// Whether a file or a flag names a topic, or gives any of a topic's settings.
    pub fn is_described(&self) -> bool {
        let of_topics = [Key::Replicas, Key::MinIsr, Key::Unclean, Key::Flush];
        !self.topics.is_empty() || of_topics.iter().any(|key| self.places.contains_key(key.name()))
    }

    /// Returns the settings to edit in order to change `key` for the group. A change that is
    /// needed also covers the internal topics that have no row, because they fall short too.
    pub fn names(&self, key: Key, is_needed: bool) -> BTreeSet<&'static str> {
        if key == Key::Elr && self.shows_elr {
            return BTreeSet::new();
        }

        let mut names = BTreeSet::new();
        if self.topics.is_empty() {
            names.insert(key.name());
        }
        for (topic, partitions) in &self.topics {
            // A topic whose partitions are listed exists, so a broker's setting comes too late.
            match internal::name(topic, key) {
                Some(broker_setting) if partitions.is_empty() => names.insert(broker_setting),
                _ => names.insert(key.name()),
            };
        }
        if is_needed {
            names.extend(self.unlisted.iter().filter_map(|topic| internal::name(topic, key)));
        }
        names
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
    pub warnings: BTreeSet<String>,
}

/// What the cluster's files say about one setting.
struct ClusterValue<'a> {
    stated: Option<&'a Stated>,
    /// The warnings to give if a topic uses this value.
    warnings: Vec<String>,
}

/// Works out the settings of each partition.
struct Resolver<'a> {
    sources: &'a Sources,
    flags: Flags<'a>,
    release: Release,
    /// The value of each setting for the topics that do not set it.
    of_cluster: BTreeMap<Key, ClusterValue<'a>>,
    /// The number of brokers and a place that counts some, if the files count them all.
    cluster_size: Option<(usize, &'a str)>,
    /// See [`zones`].
    zones: Option<Vec<Vec<&'a Stated>>>,
    /// Whether there are several topics. If so, a topic with unsupported settings must not prevent
    /// the others from being checked.
    has_many_topics: bool,
    warnings: BTreeSet<String>,
}

/// Decides which groups of partitions to search, and under which protocol.
pub fn plan(sources: &Sources, flags: &Flags<'_>) -> Result<Plan, String> {
    let topics = chosen_topics(sources, flags.topic)?;
    let release = Release::of(sources, flags)?;

    // The release and the ELR decide whether a broker's default counts, or a controller's.
    let features = release.features(sources, flags);
    let mut of_cluster = BTreeMap::new();
    for key in Key::all() {
        let (stated, warnings) = sources.of_cluster(key, features);
        of_cluster.insert(key, ClusterValue { stated, warnings });
    }

    let mut warnings = sources.warnings.clone();
    if flags.protocol.is_none()
        && let Some(why) = &sources.unknown_release
    {
        warnings.insert(format!("{why}, so its release is not read; pass --protocol"));
    }

    let mut resolver = Resolver {
        sources,
        flags: flags.clone(),
        cluster_size: sources.cluster_size(),
        zones: zones(sources),
        release,
        of_cluster,
        has_many_topics: topics.len() > 1,
        warnings,
    };

    let mut groups = Groups::new();
    for topic in topics {
        // Only `kafka-topics --describe` lists partitions. Without that, one group stands for the
        // whole topic.
        let described = topic.and_then(|name| sources.topics.get(name));
        let partitions = described.map_or(&[][..], |described| &described.partitions);
        if partitions.is_empty() {
            join(&mut groups, resolver.group(topic, None)?, topic, None);
        }
        for partition in partitions {
            join(&mut groups, resolver.group(topic, Some(partition))?, topic, Some(partition));
        }
    }
    if flags.topic.is_none() {
        resolver.warn_of_new_topics(&groups);
        resolver.add_internal_topics(&mut groups)?;
    }

    let Resolver { release, warnings, .. } = resolver;
    Ok(Plan { protocol: release.protocol, groups: groups.into_values().collect(), warnings })
}

/// Returns the racks of the brokers in each zone, if every broker has one. The largest zone is
/// first, because the worst case is a leader with which most followers fail.
fn zones(sources: &Sources) -> Option<Vec<Vec<&Stated>>> {
    let mut by_zone = BTreeMap::<_, Vec<&Stated>>::new();
    for rack in sources.racks.values() {
        by_zone.entry(&rack.value).or_default().push(rack);
    }

    let mut zones: Vec<_> = by_zone.into_values().collect();
    zones.sort_by_key(|zone| std::cmp::Reverse(zone.len()));
    (sources.racks.len() >= sources.brokers()).then_some(zones)
}

/// Partitions share a group if their condition, canonical settings and faults are equal.
type Groups = BTreeMap<(Condition, String, Vec<Fault>), Group>;

/// Merges the group of a single partition into the group with the same key, or adds it as new.
fn join(groups: &mut Groups, mut group: Group, topic: Option<&str>, partition: Option<&Partition>) {
    let key = (group.condition, group.settings.canonical().to_string(), group.faults.clone());
    let inheriting_topic = group.inheriting_topic.clone();
    let assumed: Vec<Key> = group.unplaced().collect();
    let outages = std::mem::take(&mut group.outages);
    let lagging = std::mem::take(&mut group.lagging);

    let group = groups.entry(key).or_insert(group);
    group.outages.extend(outages);
    group.lagging.extend(lagging);
    group.assumed.extend(assumed);
    group.inheriting_topic = group.inheriting_topic.take().or(inheriting_topic);
    if let Some(topic) = topic {
        let numbers = group.topics.entry(topic.to_owned()).or_default();
        numbers.extend(partition.and_then(|partition| partition.number));
    }
}

/// Says why a partition does not serve its clients, if it does not. Its ISR has `in_sync` members.
fn outage(group: &Group, partition: Option<&Partition>, in_sync: Option<usize>) -> Option<Kind> {
    let Settings { min_isr, replicas, .. } = group.settings;
    // A partition has a `successor`, the brokers that it waits for, only if it has no leader.
    if let Some(successor) = partition.and_then(|listed| listed.successor.clone()) {
        return Some(Kind::NoLeader(successor));
    }
    if min_isr > replicas {
        return Some(Kind::MinIsrAboveReplicas { min_isr, replicas });
    }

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
    /// Warns if every topic has several replicas, but one that a client creates would not.
    fn warn_of_new_topics(&mut self, groups: &Groups) {
        let is_replicated = |group: &Group| group.settings.replicas > 1 && !group.topics.is_empty();
        if self.sources.creates_no_topics || !groups.values().all(is_replicated) {
            return;
        }

        let of_klog = self.default_of_klog(Key::Replicas, 1);
        if let Some(Stated { value, place }) =
            of_klog.as_ref().or(self.of_cluster[&Key::Replicas].stated)
            && value.as_ref().map(Secret::expose) == Ok("1")
        {
            self.warnings.insert(format!(
                "{place}: a topic that is created automatically gets one replica, and is not \
                 checked; set default.replication.factor, or auto.create.topics.enable=false"
            ));
        }
    }

    /// Adds each internal topic that the brokers configure, if it is less safe than another topic.
    fn add_internal_topics(&mut self, groups: &mut Groups) -> Result<(), String> {
        let sources = self.sources;
        self.has_many_topics = true;
        // These flags describe only the user's own topic and producer.
        self.flags.racks = None;
        self.flags.out_of_sync = None;
        self.flags.values.retain(|key, _| ![Key::Replicas, Key::Acks].contains(key));

        let others: Vec<Settings> = groups.values().map(|group| group.settings).collect();
        for &topic in sources.internal.keys() {
            if sources.topics.contains_key(topic) {
                continue;
            }
            // No flag replaces this value, so the refusal must not offer one.
            if let Some(Stated { value: Err(why), .. }) = sources.of_topic(topic, Key::Replicas) {
                return Err(why.clone());
            }

            let warnings_before = self.warnings.clone();
            let group = self.group(Some(topic), None)?;
            let internal_settings = group.settings;
            let is_safer = |other: &Settings| {
                other.replicas > internal_settings.replicas
                    || other.min_isr > internal_settings.min_isr
                    || (internal_settings.unclean && !other.unclean)
            };
            let has_fewer_faults = |other: &Group| other.faults.len() < group.faults.len();
            // An internal topic gets a row only if it adds bad news, as an offsets topic with one
            // replica does beside topics with three.
            if others.iter().any(is_safer) || groups.values().any(has_fewer_faults) {
                join(groups, group, Some(topic), None);
                continue;
            }

            // The topic gets no row, so its warnings are dropped too.
            self.warnings = warnings_before;
            for Group { settings, unlisted, .. } in groups.values_mut() {
                if settings.replicas == internal_settings.replicas
                    && settings.min_isr == internal_settings.min_isr
                {
                    unlisted.push(topic);
                }
            }
        }
        Ok(())
    }

    fn set_storage(&mut self, group: &mut Group) -> Result<(), String> {
        let Sources { ephemeral, unknown_storage, .. } = self.sources;
        if let Some(typed) = self.flags.storage {
            group.settings.set_storage(typed)?;
            group.places.insert(STORAGE, self.flags.place.to_owned());
        } else if let Some(place) = ephemeral {
            group.settings.ephemeral = true;
            group.places.insert(STORAGE, place.clone());
        } else if let Some(why) = unknown_storage {
            self.warnings
                .insert(format!("{why}, so persistent storage is assumed; pass --storage"));
        }
        Ok(())
    }

    /// Returns the value of each [`Key`] for a partition, and where the values were read.
    fn settings(
        &mut self,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Result<(Settings, Places), String> {
        let mut settings = Settings::DEFAULT;
        let mut places = Places::new();
        if let Some(place) = &self.release.place {
            places.insert(PROTOCOL, place.clone());
        }

        for key in Key::all() {
            let Some(stated) = self.stated(key, topic, partition, settings.replicas) else {
                continue;
            };

            // `apply` refuses a count above `MAX_REPLICAS`, which would stop the other topics too.
            let may_exceed = self.has_many_topics && !self.flags.values.contains_key(&key);
            let count = stated.exposed().and_then(|text| text.parse().ok());
            match (key, count.filter(|count| may_exceed && *count > MAX_REPLICAS)) {
                (Key::Replicas, Some(count)) => settings.replicas = count,
                (Key::MinIsr, Some(count)) => settings.min_isr = count,
                _ => stated.apply(key, &mut settings)?,
            }
            places.insert(key.name(), stated.place);
        }
        Ok((settings, places))
    }

    /// Returns a group that consists of one partition. Without a partition, it stands for any of
    /// the topic's, and without a topic, for a topic with the cluster's defaults.
    fn group(
        &mut self,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Result<Group, String> {
        let (settings, places) = self.settings(topic, partition)?;
        let mut group = Group {
            settings,
            places,
            condition: Condition::Online,
            release: self.release.name.clone(),
            outages: Vec::new(),
            lagging: BTreeSet::new(),
            pins: Vec::new(),
            faults: self.release.added.clone(),
            topics: BTreeMap::new(),
            inheriting_topic: self
                .inherits_min_isr(topic)
                .then(|| shown(topic.unwrap_or(NEW_TOPIC))),
            assumed: BTreeSet::new(),
            assumes_zookeeper: settings.unclean
                && self.release.mode == Mode::Unknown
                && self.release.kraft_ignores_unclean(),
            without_elr_column: partition
                .filter(|listed| !listed.has_elr_column)
                .map(|listed| listed.place.clone()),
            unlisted: Vec::new(),
            shows_elr: false,
        };

        if let Some(why) = &self.sources.unknown_zones
            && group.assumes_zones()
        {
            self.warnings.insert(why.clone());
        }
        if self.sources.understood > 0 && !group.places.contains_key(Key::Replicas.name()) {
            self.warnings.insert(
                "no file has the replication factor, so 3 is assumed although Kafka's default is \
                 1; pass --replication-factor"
                    .to_owned(),
            );
        }

        // So far the settings are what the files say. Now make them what the cluster does with
        // them.
        self.set_storage(&mut group)?;
        self.fit_to_release(&mut group)?;
        self.apply_versions(&mut group, topic);
        self.drop_ignored(&mut group);

        // If a flag changed the number of replicas, the list from `kafka-topics --describe` does
        // not apply.
        let listed =
            partition.filter(|listed| listed.replicas.len() == usize::from(settings.replicas));
        if settings.replicas > MAX_REPLICAS {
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

        if let Some(kind) = outage(&group, partition, in_sync) {
            let name = match topic {
                Some(topic) => partition_name(topic, partition.and_then(|listed| listed.number)),
                None => "the topic".to_owned(),
            };
            group.outages.push(Outage { partition: name, kind });
        }
        Ok(group)
    }

    /// Sets the zone of each replica, and which of them are out of sync.
    fn place_replicas(
        &mut self,
        group: &mut Group,
        partition: Option<&Partition>,
    ) -> Result<(), String> {
        if partition.is_none() {
            self.count_brokers(group);
        }
        self.set_racks(group, partition)?;

        if let Some(typed) = self.flags.out_of_sync {
            group.settings.set_out_of_sync(typed)?;
            group.places.insert(OUT_OF_SYNC, self.flags.place.to_owned());
        } else if let Some(partition) = partition {
            let out_of_sync = (1..).zip(&partition.replicas).filter(|(_, (_, in_sync))| !in_sync);
            group.settings.out_of_sync = bit_mask(out_of_sync.map(|(replica, _)| replica));
            group.places.insert(OUT_OF_SYNC, partition.place.clone());

            // `candidates` counts the ISR and the ELR together. An ELR that is in use takes in the
            // replicas that leave an ISR below the min ISR. So if both together are smaller, this
            // partition cannot rely on it.
            let lacks_elr =
                partition.candidates.is_some_and(|count| count < group.settings.min_isr.into());
            if lacks_elr && group.settings.elr && !self.flags.values.contains_key(&Key::Elr) {
                group.settings.elr = false;
                group.shows_elr = self.sources.shows_elr;
                let why = "it counts as off, because ISR and ELR are below the min ISR";
                group.places.insert(Key::Elr.name(), format!("{}; {why}", partition.place));
            }
            if partition.successor.is_some() && group.condition == Condition::Online {
                group.condition = Condition::Leaderless;
            }
        }
        Ok(())
    }

    /// Looks up a setting in order of precedence: flag, partition, service, topic, cluster. The
    /// default of the min ISR can depend on the number of `replicas`.
    fn stated(
        &mut self,
        key: Key,
        topic: Option<&str>,
        partition: Option<&Partition>,
        replicas: u8,
    ) -> Option<Stated> {
        // This comes first so that its warnings are given even if a flag wins.
        let imposed = self.imposed(key, topic);
        if let Some(value) = self.flags.values.get(&key) {
            let flag = Stated::new(value, self.flags.place);
            self.warn_if_flag_hides(key, &flag, topic);
            return Some(flag);
        }

        if key == Key::Replicas
            && let Some(partition) = partition
        {
            return Some(Stated::new(&partition.replicas.len().to_string(), &partition.place));
        }
        if imposed.is_some() {
            return imposed;
        }

        if let Some(topic) = topic {
            if let Some(own) = self.sources.of_topic(topic, key) {
                return Some(own.clone());
            }
            if let Some(default) = internal::default(topic, key) {
                return Some(Stated::new(default, "Kafka's default for this topic"));
            }
        }

        // `--racks` names one zone for each replica.
        if key == Key::Replicas
            && let Some(racks) = self.flags.racks
        {
            let count = racks.split(',').take(MAX_REPLICAS.into()).count();
            return Some(Stated::new(&count.to_string(), self.flags.place));
        }

        // A partition that exists may be older than klog's defaults.
        if partition.is_none()
            && let Some(default) = self.default_of_klog(key, replicas)
        {
            return Some(default);
        }

        let ClusterValue { stated, warnings } = &self.of_cluster[&key];
        self.warnings.extend(warnings.clone());
        stated.cloned()
    }

    fn default_of_klog(&self, key: Key, replicas: u8) -> Option<Stated> {
        let is_klog = self.flags.protocol.is_some_and(|typed| spelled(typed, [KLOG]).is_some());
        self.sources.default_of_klog(key, replicas).filter(|_| is_klog)
    }

    /// Warns if a flag applies to several topics, and this one has a less safe value of its own.
    fn warn_if_flag_hides(&mut self, key: Key, flag: &Stated, topic: Option<&str>) {
        if !self.has_many_topics {
            return;
        }
        let Some(own) = topic.and_then(|topic| self.sources.of_topic(topic, key)) else { return };

        let own_safety = safety(key, Some(own));
        // `safety` ranks a value, higher being safer. It is `None` if the value cannot be read.
        if own_safety.is_some() && own_safety < safety(key, Some(flag)) {
            self.warnings.insert(format!(
                "--{} hides the less safe values of some topics; limit it with --topic",
                key.name()
            ));
        }
    }

    /// Returns the value that a managed service imposes, and warns of a file that has another.
    fn imposed(&mut self, key: Key, topic: Option<&str>) -> Option<Stated> {
        let imposed = self.sources.fixed.get(&key)?;

        let of_topic = topic.and_then(|topic| self.sources.of_topic(topic, key));
        for other in of_topic.into_iter().chain(self.of_cluster[&key].stated) {
            if safety(key, Some(other)) != safety(key, Some(imposed)) {
                self.warnings.insert(format!(
                    "{} is ignored; {} follows {}",
                    other.place,
                    key.name(),
                    imposed.place
                ));
            }
        }
        Some(imposed.clone())
    }

    fn inherits_min_isr(&self, topic: Option<&str>) -> bool {
        topic.is_none_or(|topic| {
            self.sources.of_topic(topic, Key::MinIsr).is_none()
                && internal::default(topic, Key::MinIsr).is_none()
        })
    }

    /// Marks the group, and warns, if the files have fewer brokers than it has replicas.
    fn count_brokers(&mut self, group: &mut Group) {
        let replicas = usize::from(group.settings.replicas);
        let Some((brokers, place)) = self.cluster_size else { return };
        if brokers >= replicas {
            return;
        }

        self.warnings.insert(format!(
            "{place}: {} cannot hold {}; add brokers, or pass the files of the others",
            counted(brokers, "broker"),
            counted(replicas, "replica")
        ));
        group.condition = group.condition.min(Condition::TooFewBrokers);
    }

    /// Adds the faults that the group has because of a pinned version, or because of ZooKeeper.
    fn apply_versions(&mut self, group: &mut Group, topic: Option<&str>) {
        let Release { protocol, mode, version, .. } = &self.release;
        // klog has none of Kafka's version settings.
        if protocol.is_correct() {
            return;
        }

        let is_new = |fault: Fault| !protocol.faults.contains(&fault);
        let matters = |pin: &&Pin| pin.faults().any(is_new) || pin.forbids_elr();
        let pins = self.sources.versions.in_effect(topic, *mode, *version, &mut self.warnings);
        group.pins = pins.into_iter().filter(matters).cloned().collect();
        group.places.extend(group.pins.iter().map(|pin| (pin.name, pin.stated.place.clone())));

        let pinned_faults = versions::faults(&group.pins);
        group.faults.extend(pinned_faults.into_iter().filter(|fault| is_new(*fault)));
        // The broker epochs of KIP-903 came only to KRaft.
        if *mode == Mode::ZooKeeper && is_new(Fault::StaleBrokerEpochRejoins) {
            group.faults.push(Fault::StaleBrokerEpochRejoins);
        }
        group.faults.sort_unstable();
        group.faults.dedup();
    }

    /// Warns of the settings that this release ignores, and leaves them out.
    fn drop_ignored(&mut self, Group { settings, places, .. }: &mut Group) {
        if let Some(place) = &self.sources.static_elr
            && !settings.elr
        {
            self.warnings.insert(format!(
                "{place} is ignored; only kafka-features turns the ELR on, from Kafka 4.0 on"
            ));
        }

        if settings.unclean
            && self.release.mode == Mode::Kraft
            && self.release.kraft_ignores_unclean()
        {
            settings.unclean = false;
            let place = places.entry(Key::Unclean.name()).or_default();
            self.warnings.insert(format!(
                "{place}: KRaft ignores unclean.leader.election.enable before Kafka 3.9; set it to \
                 false before you upgrade"
            ));
            place.push_str(" has true, which is ignored");
        }
    }

    /// Adapts the ELR, unclean elections and the min ISR to the release's features and defaults.
    fn fit_to_release(&mut self, group: &mut Group) -> Result<(), String> {
        let Group { settings, places, .. } = &mut *group;
        let Release { protocol, name, .. } = &self.release;
        // A setting has a place only if a file or a flag gives it. An ELR that the release lacks is
        // an error, unless a partition lists one. Then the release is more likely to be wrong.
        match places.get(Key::Elr.name()) {
            Some(place) if settings.elr && !has_elr(protocol) => {
                let conflict = format!("{place}: the release {name} has no ELR");
                if !self.sources.shows_elr || self.flags.values.contains_key(&Key::Elr) {
                    return Err(format!("{conflict}; use --elr 0"));
                }
                self.warnings.insert(format!("{conflict}, so it counts as off; check the release"));
                settings.elr = false;
            }
            Some(_) => {}
            None => settings.elr = self.release.has_elr_by_default(),
        }

        // Unclean elections are off by default since 0.11.
        let is_0_10 = protocol.name == "kafka-0.10" && self.flags.protocol.is_none();
        if is_0_10 && !places.contains_key(Key::Unclean.name()) {
            settings.unclean = true;
        }

        if settings.min_isr <= settings.replicas {
            return Ok(());
        }

        // The min ISR exceeds the replicas. Kafka caps it since 3.7, and older releases reject
        // every acks=all produce. Those are the releases whose HW advances below the min ISR.
        let place = places.entry(Key::MinIsr.name()).or_default();
        let is_before_3_7 = protocol.faults.contains(&Fault::HwUnderMinIsr);
        if !is_before_3_7 || settings.acks != Acks::All {
            place.push_str("; capped at the number of replicas");
            settings.min_isr = settings.replicas;
        } else if self.flags.protocol.is_some() && !self.has_many_topics {
            return Err(format!(
                "{place}: min.insync.replicas exceeds the replicas, so releases before 3.7 reject \
                 every acks=all produce; lower it"
            ));
        } else {
            group.condition = Condition::RejectsProduces;
        }
        Ok(())
    }

    /// Sets the zone of each replica from `--racks`, or else from the brokers' `broker.rack`.
    fn set_racks(
        &mut self,
        group: &mut Group,
        partition: Option<&Partition>,
    ) -> Result<(), String> {
        if let Some(typed) = self.flags.racks {
            let place = &group.places[Key::Replicas.name()];
            group.settings.set_racks(typed).map_err(|error| format!("{place}: {error}"))?;
            let mut place = self.flags.place.to_owned();
            if typed != group.settings.racks_value() {
                place += "; zones are renamed a, b, … in order";
            }
            group.places.insert(RACKS, place);
            return Ok(());
        }

        match self.racks(group.settings.replicas.into(), partition) {
            Ok(racks) => {
                let zones: Vec<_> = racks.iter().map(|rack| &rack.value).collect();
                group.settings.racks = numbered(&zones);
                if let Some(first) = racks.first() {
                    let place = format!("{}, and each other broker.rack", first.place);
                    group.places.insert(RACKS, place);
                }
            }
            Err(why) => {
                self.warnings.insert(format!("{why}, so no zone fails; pass --racks"));
            }
        }
        Ok(())
    }

    /// Returns the rack of each replica, or the reason why the racks in the files cannot be used.
    fn racks(
        &self,
        replicas: usize,
        partition: Option<&Partition>,
    ) -> Result<Vec<&Stated>, String> {
        let racks = &self.sources.racks;
        if racks.is_empty() {
            return match &self.sources.zones {
                Some(Zones { count, place }) if replicas > count.unwrap_or(1) => {
                    Err(format!("{place}: the replicas' zones are not in this file"))
                }
                // If each replica has its own zone, the failure of a zone is that of a broker.
                _ => Ok(Vec::new()),
            };
        }

        if let Some(partition) = partition {
            let rack_of =
                |id| racks.get(id).ok_or_else(|| format!("no file has the rack of broker {id}"));
            return partition.replicas.iter().map(|(id, _)| rack_of(id)).collect();
        }

        let Some(zones) = &self.zones else {
            return Err("not every broker has a broker.rack".to_owned());
        };
        // No partition is listed. The placement is still certain if every broker has a replica.
        if racks.len() == replicas {
            Ok(zones.concat())
        } else if zones.len() >= replicas {
            // Each replica is in a different zone, because Kafka uses every zone before it places a
            // second replica in any zone.
            Ok(zones[..replicas].iter().map(|zone| zone[0]).collect())
        } else {
            Err("only kafka-topics --describe shows which racks hold the replicas".to_owned())
        }
    }
}
