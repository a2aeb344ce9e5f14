//! Resolves each topic's effective settings. Topic overrides come first, then the dynamic cluster
//! defaults, then the static defaults from the brokers' files.
//!
//! All replicas and the controller must use the same value. A static default therefore changes only
//! once every broker has the new value. The exception is a longer retention, which applies at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Metadata, Placement, Refusal, Reply, Topic, refuse};
use crate::controller::ControllerInput;
use crate::server::settings::{
    Cleanup, Intake, Kind, TopicConfig, TopicSetting, Values, checked, resolve,
};
use crate::types::{BrokerId, ErrorCode};
use crate::wire::TopicId;
use crate::witness::Witness;

/// The settings that a broker announces to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    pub rack: Option<String>,
    pub defaults: Values,
    /// The name of the listener that the broker connects to as a follower. Leaders identify the
    /// broker by this listener, the broker's SASL `user`, and the SHA-256 of its `certificate`.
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
    agreed: Values,
    dynamic: Values,
    /// Each topic's overrides. Topics from metadata version 1 are absent, and inherit nothing.
    topics: BTreeMap<TopicId, Arc<(Values, Intake)>>,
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

    pub(crate) fn own_values(&self, topic: &Topic) -> Values {
        self.configs.topics.get(&topic.id).map_or_else(|| topic.config.values(), |it| it.0.clone())
    }

    pub(crate) fn intake(&self, topic: TopicId) -> Intake {
        self.configs.topics.get(&topic).map(|it| it.1).unwrap_or_default()
    }

    /// Groups the brokers by their static default for `setting`.
    pub(crate) fn opinions(&self, setting: &TopicSetting) -> BTreeMap<&str, Vec<BrokerId>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (broker, profile) in &self.configs.profiles {
            let value = profile.defaults.get(setting.name).map_or(setting.default, String::as_str);
            all.entry(value).or_default().push(*broker);
        }
        all
    }

    /// Returns `values` with the edits applied.
    pub(crate) fn edited(&self, mut values: Values, edits: &Edits) -> Result<Values, Refusal> {
        let invalid = |message| Refusal { error: ErrorCode::InvalidConfig, message };
        for (name, edit) in edits {
            let value = match edit {
                Edit::Set(value) => value.clone(),
                Edit::Delete => {
                    values.remove(name);
                    continue;
                }
                Edit::Append(items) | Edit::Subtract(items) => {
                    let items = checked(name, items).map_err(invalid)?;
                    let setting =
                        TopicSetting::named(name).filter(|it| matches!(it.kind, Kind::List(_)));
                    let setting = setting
                        .ok_or_else(|| invalid(format!("{name} is no list; set its value")))?;
                    let before =
                        [&values].into_iter().chain(self.defaults()).find_map(|it| it.get(name));
                    let before = before.map_or(setting.default, String::as_str).split(',');
                    let is_subtracted = matches!(edit, Edit::Subtract(_));
                    let mut seen: BTreeSet<_> =
                        items.split(',').filter(|_| is_subtracted).collect();
                    let after = before.chain(items.split(',')).filter(|it| seen.insert(it));
                    after.collect::<Vec<_>>().join(",")
                }
            };
            values.insert(name.clone(), checked(name, &value).map_err(invalid)?);
        }
        Ok(values)
    }

    fn resolved(&self, own: &Values) -> (TopicConfig, Intake) {
        resolve(&[own, &self.configs.dynamic, &self.configs.agreed])
    }

    // ---- Commands ----

    /// Stores the settings that a broker has announced, and updates the defaults. `None` removes
    /// the settings of an unregistered broker.
    pub(super) fn announce(
        &mut self,
        broker: BrokerId,
        profile: Option<Profile>,
        witness: Option<&Witness>,
    ) {
        let profiles = &mut Arc::make_mut(&mut self.configs).profiles;
        profiles.remove(&broker);
        profiles.extend(profile.map(|it| (broker, it)));
        for (setting, _) in TopicSetting::all() {
            if self.opinions(setting).len() == 1 {
                let Configs { profiles, agreed, .. } = Arc::make_mut(&mut self.configs);
                let written = profiles.values().find_map(|it| it.defaults.get(setting.name));
                agreed.remove(setting.name);
                agreed.extend(written.map(|it| (setting.name.to_owned(), it.clone())));
            } else if setting.name.starts_with("retention.") {
                // A negative value means unlimited retention. It fails to parse as `u64`, so it
                // counts as the longest.
                let length = |it: &&str| it.parse().unwrap_or(u64::MAX);
                let longest = self.opinions(setting).into_keys().max_by_key(length);
                let longest = longest.map(|it| (setting.name.to_owned(), it.to_owned()));
                Arc::make_mut(&mut self.configs).agreed.extend(longest);
            }
        }
        self.pass_defaults_on(witness);
    }

    pub(super) fn edit_defaults(
        &mut self,
        edits: &Edits,
        witness: Option<&Witness>,
    ) -> Result<(), Refusal> {
        Arc::make_mut(&mut self.configs).dynamic =
            self.edited(self.configs.dynamic.clone(), edits)?;
        self.pass_defaults_on(witness);
        Ok(())
    }

    fn pass_defaults_on(&mut self, witness: Option<&Witness>) {
        for (id, own) in self.configs.topics.clone() {
            self.set_own(id, own.0.clone(), witness);
        }
    }

    pub(super) fn create_inheriting(
        &mut self,
        name: &str,
        placement: Placement,
        edits: &Edits,
        witness: Option<&Witness>,
    ) -> Result<Reply, Refusal> {
        let plain = |c| if c == b'.' { b'_' } else { c };
        let collides = |it: &&Arc<str>| it.bytes().map(plain).eq(name.bytes().map(plain));
        if let Some(other) =
            self.names.keys().find(collides).filter(|_| !self.names.contains_key(name))
        {
            let message = format!("it differs from {other} only in `.` and `_`; take another name");
            return refuse(ErrorCode::InvalidTopicException, message);
        }
        let own = self.edited(Values::new(), edits)?;
        let reply = self.create_topic(name, placement, self.resolved(&own).0, witness)?;
        self.set_own(self.topic_id(), own, witness);
        Ok(reply)
    }

    pub(super) fn edit_topic(
        &mut self,
        id: TopicId,
        edits: &Edits,
        witness: Option<&Witness>,
    ) -> Result<(), Refusal> {
        self.existing(id)?;
        let own = self.edited(self.own_values(&self.topics[&id]), edits)?;
        self.set_own(id, own, witness);
        Ok(())
    }

    pub(super) fn forget_values(&mut self, id: TopicId) {
        Arc::make_mut(&mut self.configs).topics.remove(&id);
    }

    fn set_own(&mut self, id: TopicId, own: Values, witness: Option<&Witness>) {
        let ((config, intake), before) = (self.resolved(&own), self.topics[&id].config);
        // Do not store the overrides at metadata version 1. A snapshot from an older release would
        // lack them, so the brokers' copies of the metadata could diverge.
        if self.version >= 2 {
            Arc::make_mut(&mut self.configs).topics.insert(id, Arc::new((own, intake)));
        }
        if config == before {
            return;
        }
        let (index, topic) = (self.index, self.existing(id).expect("it has settings"));
        topic.config = config;
        for controller in &mut topic.partitions {
            *controller = controller.clone().with_unclean_election(config.unclean);
        }
        let becomes_compacted =
            before.cleanup == Cleanup::Delete && config.cleanup != before.cleanup;
        if let Some(witness) = witness.filter(|_| becomes_compacted) {
            topic.partition_ids().for_each(|id| witness.of(id).compactable(index));
        }
        if config.min_isr != before.min_isr {
            for id in topic.partition_ids() {
                self.tell(id, &ControllerInput::ChangeMinIsr { min_isr: config.min_isr }, witness);
            }
        }
    }
}
