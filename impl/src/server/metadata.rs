//! The cluster's metadata: one registry of brokers, the topics, and each partition's controller.
//!
//! The quorum replicates [`Command`]s, and every broker applies the committed ones to its own copy.
//! Applying is deterministic, so all copies agree. No change is visible before it is committed
//! (rule K2).
//!
//! The *registry* is a `Controller` without a partition, which only tracks the brokers. Every
//! controller has its own copy of the brokers, so an input about a broker goes to all of them.
//!
//! Each command has a *serial number*, from which new topic ids and producer ids are derived. It is
//! the command's index in the metadata log, plus a jump for each time that part of that log was
//! lost.

mod configs;
pub(crate) mod deleted;
mod tombstones;
mod v2;
mod v3;
mod v4;
mod v5;
mod v6;
mod v7;
mod version;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::configs::Configs;
pub(crate) use self::configs::{Edit, Edits, Profile};
use self::deleted::Deleted;
pub(crate) use self::tombstones::Purged;
pub(crate) use self::v2::CommandV2;
pub(crate) use self::v3::{CheckInputs, CommandV3};
pub(crate) use self::v4::CommandV4;
pub(crate) use self::v5::{CommandV5, Replicas};
use self::v6::MinIsr;
pub(crate) use self::v6::{CommandV6, DEFAULT_MIN_ISR, MIN_ISR};
pub(crate) use self::v7::CommandV7;
pub(crate) use self::version::{LATEST_VERSION, Versioned};
use super::settings::{Cleanup, Endpoint, TopicConfig};
use crate::controller::{
    Controller, ControllerEffect, ControllerInput, MoveOutcome, ReassignmentError,
};
use crate::process_log::line::Unmodelled;
use crate::process_log::{PartitionId, Recorder};
use crate::replica::io::{AlterPartitionRequest, AlterPartitionResponse, BrokerImage, BrokerState};
use crate::storage::data::layout::{TopicPartition, is_topic};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode};
use crate::wire::TopicId;

/// The maximum number of partitions in a cluster.
pub const MAX_PARTITIONS: usize = 10_000;

/// The number of topic deletions that are remembered.
const DELETIONS: usize = 10_000;
/// The same for the names of those topics.
const DELETED_NAMES: usize = 1000;

/// An entry of the metadata log. A proposer may retry a command whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Command {
    /// Sets the cluster id, unless it is already set. `nonce` becomes the prefix of new topic ids.
    Found {
        cluster_id: String,
        nonce: [u8; 8],
    },
    /// Registers a broker (rules BR1 and BR2). `incarnation` distinguishes a retry from a restart,
    /// and is the broker's secret.
    Register {
        broker: BrokerId,
        incarnation: u64,
        /// The broker's advertised listeners, by name.
        #[serde(default)]
        listeners: BTreeMap<String, Endpoint>,
        clean_shutdown: Option<BrokerEpoch>,
    },
    /// Fences a broker whose session has ended (rule BR3).
    Fence {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// Unfences a broker (rule BR4).
    Unfence {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// Starts a broker's controlled shutdown (rule BR5).
    ShutDown {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// The ISR changes that one leader proposes.
    AlterPartitions(Vec<(PartitionId, AlterPartitionRequest)>),
    CreateTopic {
        name: String,
        placement: Placement,
        config: TopicConfig,
    },
    /// Adds partitions to a topic, provided that it has exactly `from` partitions.
    AddPartitions {
        topic: TopicId,
        from: usize,
        placement: Placement,
    },
    DeleteTopic {
        topic: TopicId,
    },
    /// Changes a topic's settings, by name. If any value is invalid, nothing changes.
    Configure {
        topic: TopicId,
        values: Vec<(String, String)>,
    },
    MoveLeader {
        partition: PartitionId,
        to: BrokerId,
    },
    /// Allocates an idempotent producer's id, which is derived from this entry's index.
    NewProducer,
    /// Starts a reassignment, or cancels it if `target` is `None` (rules J1 to J4).
    Reassign {
        partition: PartitionId,
        target: Option<Vec<BrokerId>>,
    },
    /// Imports a Kafka broker's topics into a cluster that has none.
    Adopt(Legacy),
}

/// How new partitions are assigned to brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Placement {
    /// Spread evenly over the brokers.
    Spread { partitions: i32, replication_factor: i16 },
    /// The replicas of each partition, preferred leader first.
    Assigned(Vec<Vec<BrokerId>>),
}

/// The result of a successful command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Reply {
    Done,
    Registered(BrokerEpoch),
    /// One response for each proposal.
    Altered(Vec<AlterPartitionResponse>),
    Created(TopicId),
    Moved(MoveOutcome),
    Producer(i64),
}

/// The error code and message that a client receives when a command fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
#[expect(missing_docs, reason = "the names say it")]
pub struct Refusal {
    pub error: ErrorCode,
    pub message: String,
}

/// The state after a prefix of the metadata log. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    /// The index of the last applied command.
    pub index: u64,
    /// The cluster id. It is empty until [`Command::Found`] is applied.
    pub cluster_id: String,
    /// The random first half of every topic id that this cluster issues.
    nonce: [u8; 8],
    /// The metadata version, which selects the commands and rules in effect.
    #[serde(default = "first_version")]
    version: u32,
    /// The brokers, with their epochs and states.
    registry: Controller,
    /// Each broker's incarnation and advertised listeners.
    #[serde(default)]
    advertised: BTreeMap<BrokerId, Advertised>,
    topics: BTreeMap<TopicId, Arc<Topic>>,
    names: BTreeMap<Arc<str>, TopicId>,
    /// How far the serial numbers of commands are ahead of their indexes (rule W9).
    #[serde(default, skip_serializing_if = "is_zero")]
    skipped: u64,
    /// Whether retention and compaction wait, because the topics' settings may be outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keeps_everything: bool,
    /// How many epoch starts each partition keeps, from metadata version 5 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kept_starts: Option<std::num::NonZero<u8>>,
    /// The serial number of the latest topic deletion that is too old to be in `deleted_names`.
    last_deletion: u64,
    /// The checksum of each recently deleted topic's name, and the serial number of its deletion.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    deleted_names: Arc<VecDeque<(u32, u64)>>,
    /// The metadata imported from Kafka, if any.
    #[serde(default)]
    legacy: Arc<Legacy>,
    /// The most recently deleted topics, oldest first.
    #[serde(default)]
    deleted: Arc<VecDeque<TopicId>>,
    /// For each partition, the last epoch whose leader came from outside the ISR and the ELR.
    #[serde(default)]
    unclean: Arc<BTreeMap<TopicId, BTreeMap<i32, Epoch>>>,
    /// For each of those partitions, the brokers that have been in sync since that election.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    reconciled: Arc<BTreeMap<TopicId, BTreeMap<i32, BTreeSet<BrokerId>>>>,
    /// For each partition, the highest producer id at the last election that may have lost records.
    /// The partition may lack the state of producers up to that id.
    #[serde(default)]
    forgotten: Arc<BTreeMap<TopicId, BTreeMap<i32, i64>>>,
    /// For each partition, the prefix in which tombstones may be removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    purged: Arc<BTreeMap<TopicId, BTreeMap<i32, Purged>>>,
    /// For each partition, the records that were deleted. klog 0.5 drops this from a snapshot,
    /// which only leaves a deletion unrecorded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    deleted_records: Arc<BTreeMap<TopicId, BTreeMap<i32, Deleted>>>,
    /// The topics' overrides, and the defaults that they inherit.
    #[serde(default)]
    configs: Arc<Configs>,
}

fn first_version() -> u32 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A broker's incarnation, and its advertised listeners by name.
type Advertised = (u64, BTreeMap<String, Endpoint>);

/// The metadata that is imported from a Kafka broker's folders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Legacy {
    pub cluster_id: String,
    pub broker: BrokerId,
    /// All producer ids that Kafka issued are below this one.
    pub next_producer_id: i64,
    /// Each topic's name and settings, and an upper bound on each partition's leader epoch.
    pub topics: BTreeMap<TopicId, (String, TopicConfig, Vec<Epoch>)>,
}

/// A topic, with the controller of each partition by index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub config: TopicConfig,
    /// A controller that a command leaves alone stays the same allocation.
    pub partitions: Vec<Arc<Controller>>,
    /// Producers up to this id may have written to a deleted topic of the same name, or to this
    /// topic before it was imported from Kafka.
    #[serde(alias = "last_deletion")]
    pub highest_earlier_producer: i64,
}

impl Default for Metadata {
    fn default() -> Self {
        Self {
            index: 0,
            cluster_id: String::new(),
            nonce: [0; 8],
            version: first_version(),
            registry: Controller::registry(),
            advertised: BTreeMap::new(),
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            skipped: 0,
            keeps_everything: false,
            kept_starts: None,
            last_deletion: 0,
            deleted_names: Arc::default(),
            legacy: Arc::default(),
            deleted: Arc::default(),
            unclean: Arc::default(),
            reconciled: Arc::default(),
            forgotten: Arc::default(),
            purged: Arc::default(),
            deleted_records: Arc::default(),
            configs: Arc::default(),
        }
    }
}

pub(super) fn refuse<T>(error: ErrorCode, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal { error, message: message.into() })
}

impl Metadata {
    /// Returns every registered broker.
    pub fn brokers(&self) -> &BTreeMap<BrokerId, BrokerImage> {
        self.registry.brokers()
    }

    /// Returns the address that a broker advertises for `listener`.
    pub fn endpoint(&self, broker: BrokerId, listener: &str) -> Option<&Endpoint> {
        let (_, listeners) = self.advertised.get(&broker)?;
        listeners.get(listener)
    }

    /// Returns the metadata imported from Kafka, which is empty if there was no import.
    pub fn legacy(&self) -> &Legacy {
        &self.legacy
    }

    /// Returns every topic, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.names.values().map(|id| &self.topics[id])
    }

    /// Returns the topic with this id.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// Returns the topic with this name.
    pub fn topic_named(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topic(*self.names.get(name)?)
    }

    /// Returns the controller of the partition with this id.
    pub(super) fn controller(&self, (topic, index): PartitionId) -> Option<&Controller> {
        self.topic(topic)?.partition(index)
    }

    /// Returns the controller of the partition with this topic name and index.
    pub(super) fn controller_named(&self, (topic, index): &TopicPartition) -> Option<&Controller> {
        self.topic_named(topic)?.partition(*index)
    }

    /// Returns every partition's id and controller, sorted by topic name and index.
    pub(super) fn controllers(&self) -> impl Iterator<Item = (PartitionId, &Controller)> {
        self.topics()
            .flat_map(|topic| topic.partition_ids().zip(topic.partitions.iter().map(Arc::as_ref)))
    }

    /// Whether this cluster had a topic with this id, and has deleted it.
    pub fn has_deleted(&self, id: TopicId) -> bool {
        // A topic id is the cluster's nonce, followed by the serial number of its creation.
        let was_created = id.0[..8] == self.nonce && id <= self.topic_id();
        (was_created || self.legacy.topics.contains_key(&id)) && !self.topics.contains_key(&id)
    }

    /// Whether the topic's deletion is recorded. A topic's absence does not prove that it was
    /// deleted, because part of the metadata may have been lost.
    pub(super) fn remembers_deleting(&self, id: TopicId) -> bool {
        self.deleted.contains(&id)
    }

    /// Whether this cluster could have issued or imported this topic id.
    pub(super) fn may_have_had(&self, id: TopicId) -> bool {
        id.0[..8] == self.nonce || self.legacy.topics.contains_key(&id)
    }

    /// Returns the last epoch whose leader may have lacked committed records that this broker has.
    /// A broker that has been in sync since then has already truncated them.
    pub(super) fn last_unclean_epoch(
        &self,
        (topic, index): PartitionId,
        broker: BrokerId,
    ) -> Option<Epoch> {
        let epoch = *self.unclean.get(&topic)?.get(&index)?;
        let reconciled = self.reconciled.get(&topic).and_then(|partitions| partitions.get(&index));
        let is_reconciled = reconciled.is_some_and(|brokers| brokers.contains(&broker));
        if is_reconciled { None } else { Some(epoch) }
    }

    /// Returns the highest producer id for which the partition may have lost producer state.
    pub(super) fn highest_forgotten_producer(&self, topic: &Topic, index: i32) -> i64 {
        let lost = self.forgotten.get(&topic.id).and_then(|partitions| partitions.get(&index));
        lost.copied().unwrap_or(topic.highest_earlier_producer)
    }

    /// Returns an upper bound on the producer ids that have been issued.
    pub(super) fn newest_producer(&self) -> i64 {
        self.producer_id(self.serial())
    }

    /// Returns the current command's serial number, from which new ids are derived.
    fn serial(&self) -> u64 {
        self.index + self.skipped
    }

    /// Returns the id for a topic that the current command creates.
    fn topic_id(&self) -> TopicId {
        let id = u128::from(u64::from_be_bytes(self.nonce)) << 64 | u128::from(self.serial());
        TopicId(id.to_be_bytes())
    }

    fn producer_id(&self, serial: u64) -> i64 {
        self.legacy.next_producer_id + serial as i64
    }

    /// Applies the command at this index.
    ///
    /// A command about a broker counts only if that broker is still registered with the command's
    /// epoch, and is not yet in the state that the command leads to.
    pub fn apply(
        &mut self,
        index: u64,
        command: Command,
        recorder: Option<&Recorder>,
    ) -> Result<Reply, Refusal> {
        self.index = index;
        match command {
            Command::Found { cluster_id, nonce } if self.cluster_id.is_empty() => {
                self.cluster_id = cluster_id;
                self.nonce = nonce;
            }
            Command::Register { broker, incarnation, listeners, clean_shutdown } => {
                let advertised = (incarnation, listeners);
                // This older form of the command cannot name single partitions that may have lost
                // records.
                let not_intact = BTreeSet::new();
                return self.register(broker, advertised, clean_shutdown, &not_intact, recorder);
            }
            Command::Fence { broker, epoch } if self.is(broker, epoch, |state| state != FENCED) => {
                self.step_all_controllers(&ControllerInput::SessionExpired { broker }, recorder);
            }
            Command::Unfence { broker, epoch }
                if self.is(broker, epoch, |state| state == FENCED) =>
            {
                self.step_all_controllers(&ControllerInput::Unfence { broker, epoch }, recorder);
            }
            Command::ShutDown { broker, epoch }
                if self.is(broker, epoch, |state| state == ACTIVE) =>
            {
                self.step_all_controllers(&ControllerInput::ShutDown { broker, epoch }, recorder);
            }
            // A repeated or outdated command succeeds, and changes nothing.
            Command::Found { .. }
            | Command::Fence { .. }
            | Command::Unfence { .. }
            | Command::ShutDown { .. } => {}
            Command::AlterPartitions(proposals) => {
                let alter = |(id, request)| self.alter_partition(id, request, recorder);
                return Ok(Reply::Altered(proposals.into_iter().map(alter).collect()));
            }
            Command::CreateTopic { name, placement, config } => {
                let min_isr = MinIsr::Fixed(config.min_isr);
                return self.create_topic(&name, placement, config, min_isr, recorder);
            }
            Command::AddPartitions { topic, from, placement } => {
                self.add_partitions(topic, from, placement, recorder)?;
            }
            Command::DeleteTopic { topic } => self.delete_topic(topic, recorder)?,
            Command::NewProducer => return Ok(Reply::Producer(self.producer_id(self.serial()))),
            Command::Reassign { partition, target } => {
                self.reassign(partition, target.as_deref(), recorder)?;
            }
            Command::Adopt(legacy) => self.adopt(legacy, recorder)?,
            Command::Configure { topic, values } => {
                let edits = values.into_iter().map(|(name, value)| (name, Edit::Set(value)));
                self.edit_topic(topic, &edits.collect(), recorder)?;
            }
            Command::MoveLeader { partition, to } => {
                return match self.step(partition, &ControllerInput::MoveLeader { to }, recorder) {
                    Some(ControllerEffect::AnswerMoveLeader { outcome, .. }) => {
                        Ok(Reply::Moved(outcome))
                    }
                    _ => refuse(ErrorCode::UnknownTopicOrPartition, "there is no such partition"),
                };
            }
        }
        Ok(Reply::Done)
    }

    // ---- Brokers and leaders ----

    /// Whether `broker` is registered with `epoch`, in a state that satisfies `state`.
    pub fn is(&self, broker: BrokerId, epoch: BrokerEpoch, state: fn(BrokerState) -> bool) -> bool {
        self.brokers().get(&broker).is_some_and(|image| image.epoch == epoch && state(image.state))
    }

    /// Registers an incarnation of a broker. Its shutdown counts as unclean in the partitions that
    /// are `not_intact`.
    fn register(
        &mut self,
        broker: BrokerId,
        advertised: Advertised,
        clean_shutdown: Option<BrokerEpoch>,
        not_intact: &BTreeSet<PartitionId>,
        recorder: Option<&Recorder>,
    ) -> Result<Reply, Refusal> {
        // Each process picks a random incarnation, so an equal one is the same process asking
        // again.
        let is_retry = self.advertised.get(&broker) == Some(&advertised);
        if is_retry {
            return Ok(Reply::Registered(self.brokers()[&broker].epoch));
        }

        let epoch_before = self.registry.last_broker_epoch();
        self.registry.step(ControllerInput::Register { broker, clean_shutdown }, &mut Vec::new());
        for id in self.partition_ids() {
            let clean_shutdown = if not_intact.contains(&id) { None } else { clean_shutdown };
            self.step(id, &ControllerInput::Register { broker, clean_shutdown }, recorder);
        }

        // The registry issues a new broker epoch only if it accepts the registration.
        if self.registry.last_broker_epoch() == epoch_before {
            let message = "its previous incarnation still has a session";
            return refuse(ErrorCode::DuplicateBrokerRegistration, message);
        }
        self.advertised.insert(broker, advertised);
        Ok(Reply::Registered(self.brokers()[&broker].epoch))
    }

    fn alter_partition(
        &mut self,
        id: PartitionId,
        request: AlterPartitionRequest,
        recorder: Option<&Recorder>,
    ) -> AlterPartitionResponse {
        let input = ControllerInput::AlterPartition { from: request.broker, request };
        let Some(ControllerEffect::AnswerAlterPartition { answer, .. }) =
            self.step(id, &input, recorder)
        else {
            return AlterPartitionResponse::Refused(ErrorCode::UnknownTopicId);
        };

        // A member of the new ISR has truncated the records that the last unclean election lost.
        // Remember that, so that the broker no longer treats its log as the last copy of any of
        // them.
        let (topic, index) = id;
        let was_unclean =
            self.unclean.get(&topic).is_some_and(|epochs| epochs.contains_key(&index));
        if was_unclean && matches!(answer, AlterPartitionResponse::Accepted { .. }) {
            let isr = &self.topics[&topic].partitions[index as usize].partition().isr;
            let reconciled = Arc::make_mut(&mut self.reconciled).entry(topic).or_default();
            reconciled.entry(index).or_default().extend(isr);
        }
        answer
    }

    fn reassign(
        &mut self,
        id: PartitionId,
        target: Option<&[BrokerId]>,
        recorder: Option<&Recorder>,
    ) -> Result<(), Refusal> {
        // A partition's controller still lists brokers that have been unregistered, so it would
        // accept them as targets. Reject them here instead.
        if self.version >= 2
            && let Some(target) = target
            && let Some(gone) = target.iter().find(|broker| !self.brokers().contains_key(broker))
        {
            let message = format!("broker {gone} is not registered; start it first");
            return refuse(ErrorCode::InvalidReplicaAssignment, message);
        }

        let index = self.index;
        let (topic, partition) = id;
        let Some(controller) = self.topic_mut(topic)?.partitions.get_mut(partition as usize) else {
            return refuse(ErrorCode::UnknownTopicOrPartition, "there is no such partition");
        };
        let controller = Arc::make_mut(controller);
        // A reassignment can elect a leader. Keep the ISR and the ELR from before it, to tell
        // whether that election was unclean.
        let eligible = eligible(controller);
        let mut effects = Vec::new();
        if let Err(why) = controller.reassign(target, &mut effects) {
            let error = match why {
                ReassignmentError::NotInProgress => ErrorCode::NoReassignmentInProgress,
                _ => ErrorCode::InvalidReplicaAssignment,
            };
            return refuse(error, why.to_string());
        }

        if let Some(recorder) = recorder {
            recorder.of(id).reassigned(index, target, &effects, controller);
        }
        let may_lose_records = true;
        self.note_election(id, &eligible, may_lose_records);
        Ok(())
    }

    /// Passes an input about a broker to the registry and to every partition's controller.
    fn step_all_controllers(&mut self, input: &ControllerInput, recorder: Option<&Recorder>) {
        self.registry.step(input.clone(), &mut Vec::new());
        for id in self.partition_ids() {
            self.step(id, input, recorder);
        }
    }

    fn partition_ids(&self) -> Vec<PartitionId> {
        self.topics.values().flat_map(|topic| topic.partition_ids()).collect()
    }

    /// Steps a partition's controller. Returns the last effect, which is the response.
    fn step(
        &mut self,
        id: PartitionId,
        input: &ControllerInput,
        recorder: Option<&Recorder>,
    ) -> Option<ControllerEffect> {
        let index = self.index;
        let controller = self.controller_mut(id)?;
        // A broker can be fenced in a single partition. Fencing it there again would change
        // nothing, and neither would unfencing it where it is not fenced.
        if v5::is_moot(controller, input) {
            return None;
        }

        let eligible = eligible(controller);
        let mut effects = Vec::new();
        controller.step(input.clone(), &mut effects);
        if let Some(recorder) = recorder {
            recorder.of(id).decided(index, input, &effects, controller);
        }

        // An election by AlterPartition is always clean. It picks from the proposed ISR, whose new
        // members may be missing from `eligible`.
        if !matches!(input, ControllerInput::AlterPartition { .. }) {
            let may_lose_records = true;
            self.note_election(id, &eligible, may_lose_records);
        }
        effects.pop()
    }

    fn controller_mut(&mut self, (topic, index): PartitionId) -> Option<&mut Controller> {
        let topic = Arc::make_mut(self.topics.get_mut(&topic)?);
        topic.partitions.get_mut(usize::try_from(index).ok()?).map(Arc::make_mut)
    }

    /// Records an unclean election if the leader is not in `eligible`, the ISR and ELR from before
    /// the change. `may_lose_records` is false if the leader was chosen by comparing the replicas'
    /// logs, without force.
    fn note_election(
        &mut self,
        (topic, index): PartitionId,
        eligible: &[BrokerId],
        may_lose_records: bool,
    ) {
        let partition = self.topics[&topic].partitions[index as usize].partition();
        let is_unclean = partition.leader.is_some_and(|leader| !eligible.contains(&leader));
        if !is_unclean {
            return;
        }

        let epochs = Arc::make_mut(&mut self.unclean).entry(topic).or_default();
        epochs.insert(index, partition.leader_epoch);
        // No broker has been in sync since this election yet.
        Arc::make_mut(&mut self.reconciled).entry(topic).or_default().remove(&index);

        // With the records, the partition may lose the state of any producer that exists by now.
        if may_lose_records {
            let highest = self.newest_producer();
            Arc::make_mut(&mut self.forgotten).entry(topic).or_default().insert(index, highest);
        }
    }

    // ---- Topics ----

    fn topic_mut(&mut self, id: TopicId) -> Result<&mut Topic, Refusal> {
        match self.topics.get_mut(&id) {
            Some(topic) => Ok(Arc::make_mut(topic)),
            None => refuse(ErrorCode::UnknownTopicId, format!("there is no topic with id {id}")),
        }
    }

    fn create_topic(
        &mut self,
        name: &str,
        placement: Placement,
        config: TopicConfig,
        min_isr: MinIsr,
        recorder: Option<&Recorder>,
    ) -> Result<Reply, Refusal> {
        if name == "__cluster_metadata" {
            let message = "Kafka reserves it; take another name";
            return refuse(ErrorCode::InvalidTopicException, message);
        }
        if !is_topic(name) {
            let message = "a topic's name has 1 to 249 letters, digits, `.`, `_` or `-`";
            return refuse(ErrorCode::InvalidTopicException, message);
        }
        if self.names.contains_key(name) {
            return refuse(ErrorCode::TopicAlreadyExists, format!("topic {name} already exists"));
        }

        let id = self.topic_id();
        let name = Arc::<str>::from(name);
        let partitions = self.new_partitions((id, 0), placement, config, min_isr, recorder)?;
        self.names.insert(name.clone(), id);
        // A producer from before the deletion of a topic with this name may continue its sequence
        // here. Producer ids rise with the serial number, so this id covers all such producers.
        let highest_earlier_producer = self.producer_id(self.last_deletion_of(&name));
        let topic = Topic { id, name, config, partitions, highest_earlier_producer };
        self.topics.insert(id, Arc::new(topic));

        let created = self.enable_rules(id, 0, recorder);
        // Tell the new controllers that none of their records has been deleted yet.
        self.note_created(created);
        Ok(Reply::Created(id))
    }

    /// Gives a topic's partitions from `first` on the rules of the cluster's metadata version, and
    /// returns their ids.
    fn enable_rules(
        &mut self,
        topic: TopicId,
        first: usize,
        recorder: Option<&Recorder>,
    ) -> Vec<PartitionId> {
        let ids: Vec<_> = self.topics[&topic].partition_ids().skip(first).collect();

        // These enable the rules of versions 2 to 5. Each does nothing below its version.
        self.recover_by_logs(ids.clone(), recorder);
        self.safeguard(ids.clone(), recorder);
        self.record_starts(ids.clone(), recorder);
        self.keep_starts(ids.clone(), recorder);
        ids
    }

    /// Returns the serial number of the latest deletion of a topic.
    pub(super) fn latest_deletion(&self) -> u64 {
        self.deleted_names.back().map_or(self.last_deletion, |(_, serial)| *serial)
    }

    /// Returns a serial number after which no topic of this name has been deleted.
    fn last_deletion_of(&self, name: &str) -> u64 {
        let checksum = crc_fast::crc32_iscsi(name.as_bytes());
        // For a name that is not in the list, assume the latest deletion that has dropped out of
        // it.
        let listed = self.deleted_names.iter().rfind(|(other, _)| *other == checksum);
        listed.map_or(self.last_deletion, |(_, serial)| *serial)
    }

    fn delete_topic(&mut self, id: TopicId, recorder: Option<&Recorder>) -> Result<(), Refusal> {
        let name = self.topic_mut(id)?.name.clone();
        self.names.remove(&name);
        self.forget_values(id);

        // Before metadata version 4 no names are kept, so `last_deletion` covers every deletion.
        let serial = self.serial();
        let names = Arc::make_mut(&mut self.deleted_names);
        names.push_back((crc_fast::crc32_iscsi(name.as_bytes()), serial));
        if (self.version < 4 || names.len() > DELETED_NAMES)
            && let Some((_, oldest)) = names.pop_front()
        {
            self.last_deletion = oldest;
        }

        Arc::make_mut(&mut self.unclean).remove(&id);
        Arc::make_mut(&mut self.reconciled).remove(&id);
        Arc::make_mut(&mut self.forgotten).remove(&id);
        Arc::make_mut(&mut self.purged).remove(&id);
        Arc::make_mut(&mut self.deleted_records).remove(&id);

        let deleted = Arc::make_mut(&mut self.deleted);
        deleted.push_back(id);
        deleted.drain(..deleted.len().saturating_sub(DELETIONS));

        let topic = self.topics.remove(&id);
        if let (Some(topic), Some(recorder)) = (topic, recorder) {
            for partition in topic.partition_ids() {
                recorder.of(partition).deleted(self.index);
            }
        }
        Ok(())
    }

    /// Imports the topics of a Kafka broker, unless this cluster has ever had a topic.
    fn adopt(&mut self, legacy: Legacy, recorder: Option<&Recorder>) -> Result<(), Refusal> {
        let is_retry = self.legacy.cluster_id == legacy.cluster_id;
        if is_retry {
            return Ok(());
        }
        let has_deleted = self.last_deletion > 0 || !self.deleted_names.is_empty();
        if !self.topics.is_empty() || !self.legacy.cluster_id.is_empty() || has_deleted {
            return refuse(ErrorCode::InvalidRequest, "this cluster has had topics of its own");
        }

        for (&id, (name, config, epochs)) in &legacy.topics {
            let controller_in = |epoch: &Epoch| {
                let partition =
                    self.registry.adopted_partition(legacy.broker, config.min_isr, *epoch);
                Arc::new(partition.with_unclean_election(config.unclean))
            };
            let topic = Topic {
                id,
                name: name.as_str().into(),
                config: *config,
                partitions: epochs.iter().map(controller_in).collect(),
                highest_earlier_producer: legacy.next_producer_id,
            };

            if let Some(recorder) = recorder {
                for partition in topic.partition_ids() {
                    recorder.of(partition).unmodelled(Unmodelled::Adopted);
                }
            }
            self.names.insert(topic.name.clone(), id);
            self.topics.insert(id, Arc::new(topic));
            self.enable_rules(id, 0, None);
        }
        self.legacy = Arc::new(legacy);
        Ok(())
    }

    fn add_partitions(
        &mut self,
        id: TopicId,
        from: usize,
        placement: Placement,
        recorder: Option<&Recorder>,
    ) -> Result<(), Refusal> {
        let topic = self.topic_mut(id)?;
        let count = topic.partitions.len();
        let config = topic.config;
        if count != from {
            return refuse(ErrorCode::InvalidPartitions, format!("it has {count} partitions now"));
        }

        let min_isr = self.min_isr_of(&self.topics[&id]);
        let added =
            self.new_partitions((id, count as i32), placement, config, min_isr, recorder)?;
        self.topic_mut(id)?.partitions.extend(added);
        let created = self.enable_rules(id, count, recorder);
        self.note_created(created);
        Ok(())
    }

    /// Returns the controllers of a topic's new partitions, whose indexes begin at `first`.
    fn new_partitions(
        &self,
        (topic, first): PartitionId,
        placement: Placement,
        config: TopicConfig,
        min_isr: MinIsr,
        recorder: Option<&Recorder>,
    ) -> Result<Vec<Arc<Controller>>, Refusal> {
        let mut partitions = Vec::new();
        for replicas in self.place(placement)? {
            let min_isr = min_isr.with_replicas(replicas.len());
            let Some(controller) = self.registry.new_partition(replicas, min_isr) else {
                let message = "no replica of a partition is on a running broker";
                return refuse(ErrorCode::InvalidReplicaAssignment, message);
            };
            partitions.push(Arc::new(controller.with_unclean_election(config.unclean)));
        }

        if let Some(recorder) = recorder {
            for (index, controller) in (first..).zip(&partitions) {
                recorder.of((topic, index)).created(self.index, controller);
                if config.cleanup != Cleanup::Delete {
                    recorder.of((topic, index)).compactable(self.index);
                }
            }
        }
        Ok(partitions)
    }

    /// Chooses or validates the replicas of each new partition.
    fn place(&self, placement: Placement) -> Result<Vec<Vec<BrokerId>>, Refusal> {
        let existing_count: usize = self.topics.values().map(|topic| topic.partitions.len()).sum();
        let count = match &placement {
            Placement::Spread { partitions, .. } => usize::try_from(*partitions).unwrap_or(0),
            Placement::Assigned(assignment) => assignment.len(),
        };
        if count == 0 || existing_count + count > MAX_PARTITIONS {
            let room = MAX_PARTITIONS - existing_count;
            let message = format!("ask for 1 to {room} partitions; a cluster has {MAX_PARTITIONS}");
            return refuse(ErrorCode::InvalidPartitions, message);
        }

        let brokers = self.brokers().len();
        match placement {
            Placement::Spread { replication_factor, .. } => {
                let factor = usize::try_from(replication_factor).unwrap_or(0);
                if !(1..=brokers).contains(&factor) {
                    let message = format!(
                        "replication factor {replication_factor} with {brokers} brokers; ask for 1 \
                         to {brokers}"
                    );
                    return refuse(ErrorCode::InvalidReplicationFactor, message);
                }
                Ok((existing_count..existing_count + count)
                    .map(|nth| self.spread(nth, factor))
                    .collect())
            }
            Placement::Assigned(assignment) => {
                let is_valid = |replicas: &Vec<BrokerId>| {
                    let registered: BTreeSet<_> =
                        replicas.iter().filter(|id| self.brokers().contains_key(id)).collect();
                    let are_registered_and_distinct = registered.len() == replicas.len();
                    are_registered_and_distinct
                        && !replicas.is_empty()
                        && replicas.len() == assignment[0].len()
                };
                if !assignment.iter().all(is_valid) {
                    let message = "name as many registered brokers for each partition, each once";
                    return refuse(ErrorCode::InvalidReplicaAssignment, message);
                }
                Ok(assignment)
            }
        }
    }

    /// Chooses the replicas of the cluster's `nth` partition. Leaders rotate, and so do each
    /// leader's followers, so that a failover spreads the load. Each replica goes to the rack with
    /// the fewest replicas so far. Brokers that are down come last.
    pub(crate) fn spread(&self, nth: usize, factor: usize) -> Vec<BrokerId> {
        let (mut up, down): (Vec<BrokerId>, Vec<BrokerId>) =
            self.brokers().keys().partition(|id| self.brokers()[id].state == ACTIVE);
        let count = up.len();
        if count >= 2 {
            // The leader changes with each partition, and its followers with each full turn.
            up.rotate_left(nth % count);
            up[1..].rotate_left(nth / count % (count - 1));
        }

        // Take the first candidate among those whose rack has the fewest replicas.
        let mut chosen = Vec::new();
        let mut replicas_in_rack = BTreeMap::new();
        for mut candidates in [up, down] {
            while chosen.len() < factor {
                // A rack without a replica gives `None`, which is less than any count.
                let rack_load =
                    |position: &usize| replicas_in_rack.get(&self.rack(candidates[*position]));
                let Some(best) = (0..candidates.len()).min_by_key(rack_load) else { break };
                let broker = candidates.remove(best);
                *replicas_in_rack.entry(self.rack(broker)).or_insert(0) += 1;
                chosen.push(broker);
            }
        }
        chosen
    }
}

/// Returns the ISR and the ELR: the replicas that are known to have every committed record.
fn eligible(controller: &Controller) -> Vec<BrokerId> {
    controller.partition().isr.union(&controller.partition().elr).copied().collect()
}

const ACTIVE: BrokerState = BrokerState::Active;
const FENCED: BrokerState = BrokerState::Fenced;

impl Topic {
    /// Returns the controller of the partition with this index.
    pub fn partition(&self, index: i32) -> Option<&Controller> {
        self.partitions.get(usize::try_from(index).ok()?).map(Arc::as_ref)
    }

    /// Returns the ids of the topic's partitions.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let id = self.id;
        (0..self.partitions.len() as i32).map(move |index| (id, index))
    }
}
