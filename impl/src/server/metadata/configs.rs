//! Resolves each topic's effective settings. Topic overrides come first, then the dynamic cluster
//! defaults, then the static defaults from the brokers' files.
//!
//! All replicas and the controller must use the same value. A static default therefore changes only
//! once every broker has the new value. The exception is a longer retention, which applies at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::v6::settled_replicas;
use super::{DEFAULT_MIN_ISR, MIN_ISR, Metadata, MinIsr, Placement, Refusal, Reply, Topic, refuse};
use crate::controller::Controller;
use crate::process_log::Recorder;
use crate::server::settings::{
    Cleanup, Intake, Kind, TopicConfig, TopicSetting, Values, checked, resolve,
};
use crate::types::{BrokerId, ErrorCode};
use crate::wire::TopicId;

/// The settings that a broker announces to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    pub rack: Option<String>,
    pub defaults: Values,
    /// The name of the listener that the broker connects to as a follower. Before metadata
    /// version 7, leaders identify the broker by this listener, the broker's SASL `user`, and the
    /// SHA-256 of its `certificate`.
    pub listener: String,
    pub user: Option<String>,
    pub certificate: Option<String>,
}

/// An operation of IncrementalAlterConfigs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Edit {
    Set(String),
    Delete,
    Append(String),
    Subtract(String),
}

/// A list of edits, each with the topic-level name of its setting.
pub type Edits = Vec<(String, Edit)>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Configs {
    profiles: BTreeMap<BrokerId, Profile>,
    /// The static defaults that are in effect, from the brokers' profiles.
    agreed: Values,
    /// The cluster defaults that an operator has set at run time.
    dynamic: Values,
    /// Each topic's overrides, and its effective limits on incoming records. Topics from metadata
    /// version 1 are absent, and inherit nothing.
    topics: BTreeMap<TopicId, Arc<(Values, Intake)>>,
    /// The topics from before metadata version 6 that keep Kafka's default min ISR of 1.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    with_former_min_isr: BTreeSet<TopicId>,
}

impl Metadata {
    pub(crate) fn profile(&self, broker: BrokerId) -> Option<&Profile> {
        self.configs.profiles.get(&broker)
    }

    pub(crate) fn rack(&self, broker: BrokerId) -> Option<&str> {
        self.profile(broker)?.rack.as_deref()
    }

    /// Returns the dynamic defaults and the static defaults.
    pub(crate) fn defaults(&self) -> [&Values; 2] {
        [&self.configs.dynamic, &self.configs.agreed]
    }

    /// Returns a topic's overrides. For a topic from metadata version 1, that is every setting.
    pub(crate) fn own_values(&self, topic: &Topic) -> Values {
        match self.configs.topics.get(&topic.id).map(Arc::as_ref) {
            Some((overrides, _)) => overrides.clone(),
            None => topic.config.values(),
        }
    }

    pub(crate) fn intake(&self, topic: TopicId) -> Intake {
        match self.configs.topics.get(&topic).map(Arc::as_ref) {
            Some((_, intake)) => *intake,
            None => Intake::default(),
        }
    }

    /// Groups the brokers by their static default for `setting`.
    pub(crate) fn opinions(&self, setting: &TopicSetting) -> BTreeMap<&str, Vec<BrokerId>> {
        let mut brokers_by_value = BTreeMap::<_, Vec<_>>::new();
        for (broker, profile) in &self.configs.profiles {
            let value = self.value_in(&profile.defaults, setting);
            brokers_by_value.entry(value).or_default().push(*broker);
        }
        brokers_by_value
    }

    /// Returns what these static defaults say about `setting`.
    pub(crate) fn value_in<'a>(&self, defaults: &'a Values, setting: &TopicSetting) -> &'a str {
        match defaults.get(setting.name) {
            Some(value) => value,
            // The built-in default depends on the partition, so it equals no number.
            None if setting.name == MIN_ISR && self.version >= 6 => "unset",
            None => setting.default,
        }
    }

    /// Returns how a topic's partitions get their min ISR.
    pub(super) fn min_isr_of(&self, topic: &Topic) -> MinIsr {
        match self.configs.topics.get(&topic.id).map(Arc::as_ref) {
            Some((overrides, _)) if self.has_default_min_isr(topic.id, overrides) => {
                MinIsr::ByReplicas
            }
            _ => MinIsr::Fixed(topic.config.min_isr),
        }
    }

    /// Whether a topic with these overrides has the default min ISR of metadata version 6.
    fn has_default_min_isr(&self, id: TopicId, overrides: &Values) -> bool {
        self.version >= 6
            && !self.is_min_isr_set(overrides)
            && !self.configs.with_former_min_isr.contains(&id)
    }

    fn is_min_isr_set(&self, overrides: &Values) -> bool {
        let layers = [overrides, &self.configs.dynamic, &self.configs.agreed];
        layers.iter().any(|layer| layer.contains_key(MIN_ISR))
    }

    /// Returns `values` with the edits applied.
    pub(crate) fn edited(&self, mut values: Values, edits: &Edits) -> Result<Values, Refusal> {
        for (name, edit) in edits {
            let value = match edit {
                Edit::Set(value) => value.clone(),
                Edit::Delete => {
                    values.remove(name);
                    continue;
                }
                Edit::Append(items) => {
                    // `checked` validates a value and normalises it. An append or a subtraction
                    // starts from the list in effect, which may be inherited, and its result
                    // becomes an override.
                    let added = checked(name, items).map_err(invalid_config)?;
                    let before = self.list_in_effect(&values, name)?;
                    join_distinct(before.split(',').chain(added.split(',')))
                }
                Edit::Subtract(items) => {
                    let removed = checked(name, items).map_err(invalid_config)?;
                    let removed: BTreeSet<_> = removed.split(',').collect();
                    let before = self.list_in_effect(&values, name)?;
                    join_distinct(before.split(',').filter(|item| !removed.contains(item)))
                }
            };
            values.insert(name.clone(), checked(name, &value).map_err(invalid_config)?);
        }
        Ok(values)
    }

    /// Returns a list setting's value from `overrides`, or else the value that it inherits.
    fn list_in_effect<'a>(&'a self, overrides: &'a Values, name: &str) -> Result<&'a str, Refusal> {
        let setting = TopicSetting::named(name)
            .filter(|setting| matches!(setting.kind, Kind::List(_)))
            .ok_or_else(|| invalid_config(format!("{name} is no list; set its value")))?;
        let layers = [overrides, &self.configs.dynamic, &self.configs.agreed];
        let value = layers.into_iter().find_map(|layer| layer.get(name));
        Ok(value.map_or(setting.default, String::as_str))
    }

    /// Returns the effective settings of a topic with these overrides.
    fn resolved(&self, id: TopicId, overrides: &Values) -> (TopicConfig, Intake) {
        let (mut config, intake) =
            resolve(&[overrides, &self.configs.dynamic, &self.configs.agreed]);
        if self.has_default_min_isr(id, overrides) {
            config.min_isr = DEFAULT_MIN_ISR;
        }
        (config, intake)
    }

    // ---- Commands ----

    /// Lets the topics for which nothing sets min ISR keep the value that they have. With 2, one
    /// that has two replicas would refuse acks=all during each restart.
    pub(super) fn keep_former_min_isr(&mut self) {
        for (id, stored) in self.configs.topics.clone() {
            let (overrides, _) = &*stored;
            if !self.is_min_isr_set(overrides) {
                Arc::make_mut(&mut self.configs).with_former_min_isr.insert(id);
            }
        }
    }

    /// Returns the topics that still have Kafka's default min ISR, although no partition has
    /// exactly two replicas. From metadata version 7 on, that is the only reason to keep it.
    pub(super) fn needlessly_former_min_isr(&self) -> Vec<TopicId> {
        let has_pair = |id: &TopicId| {
            self.topics[id].partitions.iter().any(|controller| settled_replicas(controller) == 2)
        };
        let former = self.configs.with_former_min_isr.iter().copied();
        former.filter(|id| self.version >= 7 && !has_pair(id)).collect()
    }

    /// Gives those topics today's default.
    pub(super) fn end_former_min_isr(&mut self, recorder: Option<&Recorder>) {
        for id in self.needlessly_former_min_isr() {
            Arc::make_mut(&mut self.configs).with_former_min_isr.remove(&id);
            self.set_overrides(id, self.own_values(&self.topics[&id]), recorder);
        }
    }

    /// Stores the settings that a broker has announced, and updates the defaults. `None` removes
    /// the settings of an unregistered broker.
    pub(super) fn announce(
        &mut self,
        broker: BrokerId,
        profile: Option<Profile>,
        recorder: Option<&Recorder>,
    ) {
        let profiles = &mut Arc::make_mut(&mut self.configs).profiles;
        match profile {
            Some(profile) => profiles.insert(broker, profile),
            None => profiles.remove(&broker),
        };

        for (setting, _) in TopicSetting::all() {
            // While the brokers differ, as in a rolling restart with a new file, the default in
            // effect stays. Only a retention takes the longest value at once, which deletes nothing
            // that any broker would keep.
            let do_all_agree = self.opinions(setting).len() == 1;
            if do_all_agree {
                self.adopt_common_default(setting);
            } else if setting.name.starts_with("retention.") {
                self.adopt_longest_retention(setting);
            }
        }
        self.pass_defaults_on(recorder);
    }

    /// Puts into effect the static default on which all brokers agree.
    fn adopt_common_default(&mut self, setting: &TopicSetting) {
        let Configs { profiles, agreed, .. } = Arc::make_mut(&mut self.configs);
        match profiles.values().find_map(|profile| profile.defaults.get(setting.name)) {
            Some(value) => agreed.insert(setting.name.to_owned(), value.clone()),
            // No broker sets it, so the built-in default applies.
            None => agreed.remove(setting.name),
        };
    }

    /// Puts into effect the longest retention that any broker has as its static default.
    fn adopt_longest_retention(&mut self, setting: &TopicSetting) {
        // A negative value means unlimited retention. It fails to parse as `u64`, so it counts as
        // the longest.
        let length = |value: &&str| value.parse().unwrap_or(u64::MAX);
        let longest = self.opinions(setting).into_keys().max_by_key(length).map(str::to_owned);
        if let Some(longest) = longest {
            Arc::make_mut(&mut self.configs).agreed.insert(setting.name.to_owned(), longest);
        }
    }

    pub(super) fn edit_defaults(
        &mut self,
        edits: &Edits,
        recorder: Option<&Recorder>,
    ) -> Result<(), Refusal> {
        let dynamic = self.edited(self.configs.dynamic.clone(), edits)?;
        Arc::make_mut(&mut self.configs).dynamic = dynamic;
        self.pass_defaults_on(recorder);
        Ok(())
    }

    /// Resolves every topic's settings again, after a change of the defaults.
    fn pass_defaults_on(&mut self, recorder: Option<&Recorder>) {
        for (id, stored) in self.configs.topics.clone() {
            let (overrides, _) = &*stored;
            self.set_overrides(id, overrides.clone(), recorder);
        }
    }

    /// Creates a topic that inherits every setting not in `edits`.
    pub(super) fn create_inheriting(
        &mut self,
        name: &str,
        placement: Placement,
        edits: &Edits,
        recorder: Option<&Recorder>,
    ) -> Result<Reply, Refusal> {
        // If the very same name exists, `create_topic` refuses it with its own error.
        if !self.names.contains_key(name)
            && let Some(other) = self.names.keys().find(|other| names_collide(other, name))
        {
            let message = format!("it differs from {other} only in `.` and `_`; take another name");
            return refuse(ErrorCode::InvalidTopicException, message);
        }

        // This is the id that the current command gives to the topic.
        let id = self.topic_id();
        let overrides = self.edited(Values::new(), edits)?;
        let (config, _) = self.resolved(id, &overrides);
        let min_isr = if self.has_default_min_isr(id, &overrides) {
            MinIsr::ByReplicas
        } else {
            MinIsr::Fixed(config.min_isr)
        };

        let reply = self.create_topic(name, placement, config, min_isr, recorder)?;
        self.set_overrides(id, overrides, recorder);
        Ok(reply)
    }

    pub(super) fn edit_topic(
        &mut self,
        id: TopicId,
        edits: &Edits,
        recorder: Option<&Recorder>,
    ) -> Result<(), Refusal> {
        // This refuses an unknown topic.
        self.topic_mut(id)?;
        let overrides = self.edited(self.own_values(&self.topics[&id]), edits)?;
        self.set_overrides(id, overrides, recorder);
        Ok(())
    }

    pub(super) fn forget_values(&mut self, id: TopicId) {
        let configs = Arc::make_mut(&mut self.configs);
        configs.topics.remove(&id);
        configs.with_former_min_isr.remove(&id);
    }

    /// Stores a topic's overrides, and passes its effective settings to its controllers.
    fn set_overrides(&mut self, id: TopicId, overrides: Values, recorder: Option<&Recorder>) {
        if self.is_min_isr_set(&overrides) {
            Arc::make_mut(&mut self.configs).with_former_min_isr.remove(&id);
        }

        let (config, intake) = self.resolved(id, &overrides);
        // Do not store the overrides at metadata version 1. A snapshot from an older release would
        // lack them, so the brokers' copies of the metadata could diverge.
        if self.version >= 2 {
            Arc::make_mut(&mut self.configs).topics.insert(id, Arc::new((overrides, intake)));
        }

        if config != self.topics[&id].config {
            self.set_config(id, config, recorder);
        }
        self.fit_min_isr(id, recorder);
    }

    /// Stores a topic's effective settings, and tells its controllers whether an election may be
    /// unclean.
    fn set_config(&mut self, id: TopicId, config: TopicConfig, recorder: Option<&Recorder>) {
        let index = self.index;
        let topic = self.topic_mut(id).expect("it has settings");
        let before = std::mem::replace(&mut topic.config, config);
        for controller in &mut topic.partitions {
            *controller =
                Arc::new(Controller::clone(controller).with_unclean_election(config.unclean));
        }

        // The process log must say that records may vanish by compaction from now on.
        let becomes_compacted =
            before.cleanup == Cleanup::Delete && config.cleanup != before.cleanup;
        if becomes_compacted && let Some(recorder) = recorder {
            for partition in topic.partition_ids() {
                recorder.of(partition).compactable(index);
            }
        }
    }
}

fn invalid_config(message: String) -> Refusal {
    Refusal { error: ErrorCode::InvalidConfig, message }
}

/// Joins the items with commas, and keeps only the first of any duplicates.
fn join_distinct<'a>(items: impl Iterator<Item = &'a str>) -> String {
    let mut seen = BTreeSet::new();
    let distinct: Vec<_> = items.filter(|item| seen.insert(*item)).collect();
    distinct.join(",")
}

/// Whether two topic names are equal if `.` and `_` count as the same character.
fn names_collide(one: &str, other: &str) -> bool {
    let normalize = |byte| if byte == b'.' { b'_' } else { byte };
    one.bytes().map(normalize).eq(other.bytes().map(normalize))
}
