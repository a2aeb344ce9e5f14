//! Finds the value of each setting for a partition, and its source. The order of precedence is
//! flag, partition, managed service, topic, cluster.

use std::mem::take;

use klog_model::KLOG;
use klog_trace::usage::spelled;
use klog_verify::names::shown;

use super::{Group, Resolver, UNKNOWN};
use crate::evidence::{Fact, Origin, Spot, Target};
use crate::input::is_over_limit;
use crate::internal;
use crate::settings::{Key, MAX_REPLICAS};
use crate::sources::{BY_REASSIGNMENT, BY_TOOL, Features, Partition, Stated, safety};

/// The values that one setting has in the nodes or files that decide it.
#[derive(Default)]
pub(super) struct Values {
    /// The least safe of those that could be read.
    weakest: Option<Stated>,
    /// Why the others could not be read.
    unknown: Vec<String>,
    /// Whether some node has no value, not even a default.
    has_gap: bool,
    /// The warnings to give if a topic uses these values.
    warnings: Vec<String>,
}

impl Values {
    fn of(key: Key, values: &[Stated]) -> Self {
        let readable = values.iter().filter(|stated| stated.value.is_ok());
        Self {
            weakest: readable.min_by_key(|stated| safety(key, stated)).cloned(),
            unknown: values.iter().filter_map(|stated| stated.value.clone().err()).collect(),
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.weakest.is_none() && self.unknown.is_empty()
    }
}

fn origins(key: Key, values: &[Stated]) -> impl Iterator<Item = Origin> {
    values.iter().filter_map(move |stated| {
        let spot = stated.spot.clone().unwrap_or_else(|| plain_spot(key));
        Some(Origin { key, safety: safety(key, stated)?, spot })
    })
}

/// The spot of a value that no file has.
fn plain_spot(key: Key) -> Spot {
    Spot::new(key.name(), "", Target::default())
}

impl Resolver<'_> {
    pub(super) fn read_cluster_values(&mut self) {
        // The release and the ELR decide whether a broker's default counts, or a controller's.
        let features = self.release.features(self.sources, &self.flags);
        for key in Key::all() {
            let cluster = self.sources.of_cluster(key, features);
            let mut values: Vec<_> =
                cluster.values.into_iter().map(|stated| self.as_released(key, stated)).collect();
            let Values { weakest, unknown, .. } = Values::of(key, &values);
            let of_cluster =
                Values { weakest, unknown, has_gap: cluster.has_gap, warnings: cluster.warnings };
            self.of_cluster.insert(key, of_cluster);

            // The advice will be to turn the ELR on, after which other nodes decide.
            if !features.has_elr {
                let later = Features { has_elr: true, brokers_impose_default: true };
                values.extend(self.sources.of_cluster(key, later).values);
            }
            self.evidence.inherited.extend(origins(key, &values));
        }
    }

    fn is_klog(&self) -> bool {
        self.flags.protocol.is_some_and(|typed| spelled(typed, [KLOG]).is_some())
    }

    /// Replaces today's default of Kafka with that of the release that runs.
    fn as_released(&self, key: Key, stated: Stated) -> Stated {
        let is_0_10 = self.release.protocol.name == "kafka-0.10" && self.flags.protocol.is_none();
        let (value, place) = match key {
            _ if !stated.is_default || stated.value.is_err() => return stated,
            Key::Unclean if is_0_10 => ("true".to_owned(), "the default of Kafka 0.10"),
            Key::MinIsr if self.is_klog() => ("2".to_owned(), "klog's default"),
            Key::Replicas if self.is_klog() => {
                (self.sources.voters().clamp(1, 3).to_string(), "klog's default")
            }
            _ => return stated,
        };
        Stated { spot: stated.spot, ..Stated::new(&value, place) }
    }

    /// Gives the group its value of one setting, with the place, or notes that it is not known.
    pub(super) fn set_value(
        &mut self,
        group: &mut Group,
        key: Key,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Result<(), String> {
        let own = self.own_values(key, topic, partition);
        if key == Key::MinIsr {
            group.inherits_min_isr = topic.is_none_or(|topic| {
                self.sources.of_topic(topic, key).is_empty()
                    && internal::default(topic, key).is_none()
            });
        }

        group.own.extend(origins(key, &own));
        let Values { weakest, unknown, .. } = if own.is_empty() {
            self.inherit(group, key, topic, partition)
        } else {
            Values::of(key, &own)
        };

        // A flush can only help, so it need not be known.
        let is_unknown = !unknown.is_empty() && key != Key::Flush;
        for why in unknown.into_iter().filter(|_| is_unknown) {
            if is_over_limit(&why) {
                return Err(why);
            }
            let is_internal = topic.is_some_and(|topic| !self.sources.topics.contains_key(topic));
            let name = topic.filter(|_| is_internal).and_then(|topic| internal::name(topic, key));
            self.doubts.insert((name.map_or(Fact::Setting(key), Fact::Internal), why));
        }

        match weakest {
            Some(stated) => self.apply(group, key, stated)?,
            None if is_unknown => {
                group.unknown.insert(key);
                group.places.insert(key.name(), UNKNOWN.to_owned());
                if key == Key::MinIsr {
                    group.settings.min_isr = group.settings.replicas.min(2);
                }
            }
            None => {
                let safety = group.settings.safety(key);
                group.own.insert(Origin { key, safety, spot: plain_spot(key) });
            }
        }
        Ok(())
    }

    fn apply(&self, group: &mut Group, key: Key, stated: Stated) -> Result<(), String> {
        // `apply` refuses a count above `MAX_REPLICAS`, which would stop the other topics too.
        let may_exceed = self.has_many_topics && !self.flags.values.contains_key(&key);
        let count = stated.exposed().and_then(|text| text.parse().ok());
        match (key, count.filter(|count| may_exceed && *count > MAX_REPLICAS)) {
            (Key::Replicas, Some(count)) => group.settings.replicas = count,
            (Key::MinIsr, Some(count)) => group.settings.min_isr = count,
            _ => stated.apply(key, &mut group.settings)?,
        }
        group.places.insert(key.name(), stated.place);
        Ok(())
    }

    /// Returns the values that take precedence over those of the cluster.
    fn own_values(
        &mut self,
        key: Key,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Vec<Stated> {
        let of_topic = topic.map_or_default(|topic| self.sources.of_topic(topic, key));
        // This comes first so that its warnings are given even if a flag wins.
        let imposed = self.imposed(key, &of_topic);
        if let Some(value) = self.flags.values.get(&key) {
            let flag = Stated::new(value, self.flags.place);
            self.warn_if_flag_hides(key, &flag, &of_topic);
            return vec![flag];
        }

        if let (Key::Replicas, Some(topic), Some(partition)) = (key, topic, partition) {
            let spot = Spot::new(key.name(), BY_REASSIGNMENT, Target::new(&shown(topic), ""));
            let count = partition.replicas.len().to_string();
            return vec![Stated::new(&count, &partition.place).at(spot)];
        }
        if let Some(imposed) = imposed {
            return vec![imposed];
        }
        if !of_topic.is_empty() {
            return of_topic;
        }

        if let Some(topic) = topic
            && let Some(default) = internal::default(topic, key)
        {
            let name = internal::name(topic, key).unwrap_or(key.name());
            let spot = Spot::new(name, "", Target::default());
            return vec![Stated::new(default, "Kafka's default for this topic").at(spot)];
        }

        // `--racks` names one zone for each replica.
        let racks = self.flags.racks.filter(|_| key == Key::Replicas);
        let count = racks.map(|racks| racks.split(',').take(MAX_REPLICAS.into()).count());
        Vec::from_iter(count.map(|count| Stated::new(&count.to_string(), self.flags.place)))
    }

    /// Returns the cluster's values, completed with what else is known of a topic without its own.
    fn inherit(
        &mut self,
        group: &mut Group,
        key: Key,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Values {
        group.inherits.insert(key);
        let cluster = self.of_cluster.get_mut(&key).expect("every setting has an entry");
        self.warnings.extend(take(&mut cluster.warnings));
        let is_complete = !cluster.is_empty() && !cluster.has_gap;

        // The first topic raises every doubt. One is enough for each of the others.
        let unknown = take(&mut cluster.unknown);
        cluster.unknown.extend(unknown.first().cloned());
        let mut values = Vec::from_iter(cluster.weakest.clone());
        values.extend(unknown.into_iter().map(|why| Stated::unknown(why, "")));

        if !is_complete && let Some(default) = self.last_resort(group, key, topic, partition) {
            group.own.extend(origins(key, std::slice::from_ref(&default)));
            values.push(default);
        }
        Values::of(key, &values)
    }

    /// Returns the value of a setting that the files give neither the topic nor every node.
    fn last_resort(
        &self,
        group: &Group,
        key: Key,
        topic: Option<&str>,
        partition: Option<&Partition>,
    ) -> Option<Stated> {
        // A partition that exists may be older than klog's defaults.
        if key == Key::MinIsr && self.is_klog() && partition.is_none() {
            return Some(Stated::new(
                &group.settings.replicas.min(2).to_string(),
                "klog's default",
            ));
        }
        if !self.sources.has_files || matches!(key, Key::Acks | Key::Elr) {
            return None;
        }

        // `kafka-topics --describe` lists every value that is not Kafka's default.
        let heading = topic.and_then(|topic| self.sources.topics.get(topic)?.heading.as_ref());
        let lists_settings =
            |heading: &&Stated| heading.exposed().is_some_and(|line| line.contains("Configs:"));
        if let Some(heading) = heading.filter(lists_settings)
            && key != Key::Replicas
        {
            let spot = Spot::new(key.name(), BY_TOOL, Target::new(&shown(topic?), ""));
            let default = Stated::default_of(key.broker_name(), &heading.place).at(spot);
            return Some(if self.is_klog() { default } else { self.as_released(key, default) });
        }

        let of_no_file = "no file has the brokers' settings; add a broker's file or the output of \
                          kafka-configs --describe --all --entity-type brokers";
        Some(Stated::unknown(
            self.sources.missing_cluster().map_or(of_no_file, |why| why).into(),
            "",
        ))
    }

    /// Warns if a flag applies to several topics, and this one has a less safe value of its own.
    fn warn_if_flag_hides(&mut self, key: Key, flag: &Stated, of_topic: &[Stated]) {
        let is_less_safe = |own| Some(own) < safety(key, flag);
        if self.has_many_topics
            && of_topic.iter().filter_map(|own| safety(key, own)).any(is_less_safe)
        {
            self.warnings.insert(format!(
                "--{} hides the less safe values of some topics; limit it with --topic",
                key.name()
            ));
        }
    }

    /// Returns the value that a managed service imposes, and warns of a file that has another.
    fn imposed(&mut self, key: Key, of_topic: &[Stated]) -> Option<Stated> {
        let imposed = self.sources.fixed.get(&key)?;

        for other in of_topic.iter().chain(&self.of_cluster[&key].weakest) {
            if safety(key, other) != safety(key, imposed) {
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
}
