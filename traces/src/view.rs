//! The observable state of the brokers, the controller and the cluster. The model and the
//! implementation must agree on this state.
//!
//! A *view* is the complete state of one node, in small numbers. Codes such as S3 name the rules in
//! docs/protocol.md.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::{Acks, Action, Node};
use crate::bounds::{Bounds, Elr, Unclean};
use crate::checks::{Checks, Dispute, Grounds, Report, Snapshot};
use crate::ghost::Ghost;
use crate::is_default;
use crate::message::{ClientResponse, Image, Member};
use crate::trace::{CommittedRecord, Start, Step, Trace};

/// A broker's complete state. A dead broker has role none, HW 0 and partition epoch 0; its log is
/// what a recovery would find.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct BrokerView {
    /// Whether the process runs.
    pub life: ProcessState,
    /// The broker epoch of the current incarnation, or of the last one if the broker is down.
    pub broker_epoch: u8,
    /// Leader, follower or neither, tagged by `is`.
    pub role: Role,
    /// The latest partition epoch that the broker knows.
    pub partition_epoch: u8,
    /// The log, indexed by offset, so its length is the LEO. Entries below `log_start` are
    /// `[0, 0]`, or `[0, value]` if the producer snapshot still remembers the batch.
    pub log: Vec<Record>,
    /// The log start offset.
    #[serde(default, skip_serializing_if = "is_default")]
    pub log_start: u8,
    /// Leader-epoch cache, ascending.
    pub epochs: Vec<EpochStart>,
    /// High watermark, exclusive.
    pub hw: u8,
    /// The checkpointed high watermark on disk.
    pub hw_checkpoint: u8,
    /// Leader epoch and partition epoch of the AlterPartition request in flight, even if that
    /// request is obsolete by now (rule S3).
    pub proposed_at: Option<(u8, u8)>,
    /// Delayed acks=all produces, oldest first.
    pub waiting: Vec<DelayedProduce>,
    /// A diverging epoch and end offset that the follower has received but not yet truncated to
    /// (only in protocols where truncation is a separate step).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged: Option<EpochStart>,
    /// Truncated records that are still on disk past the log end (only in protocols where
    /// truncation is not durable).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut_off: Vec<Record>,
    /// The latest flush of this incarnation. After a clean shutdown it is set only if a faulty
    /// protocol overestimated what the flush covered. A power loss can then destroy the records at
    /// or above the flush's `uncut` offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flushing: Option<PendingFlush>,
    /// Whether the broker flushes every append, because a reassignment is about to drop another
    /// replica (rule J11).
    #[serde(default, skip_serializing_if = "is_default")]
    pub flushes_appends: bool,
    /// The records below this offset were flushed for a reassignment, and survive a power loss.
    #[serde(default, skip_serializing_if = "is_default")]
    pub flushed: u8,
    /// Whether the follower's log start may date from before an unclean election (rule T11).
    #[serde(default, skip_serializing_if = "is_default")]
    pub doubts_log_start: bool,
    /// What the broker checks its leader against (only in runs with a budget of wrong disks).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checks: Option<Checks>,
    /// Why the broker has ignored its leader's last response, or refuses to lead (rules W1 to W3).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objection: Option<Grounds>,
    /// The state that the disk may go back to. No rule reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Box<Snapshot>>,
    /// The report that the broker sent before it died, and that may still arrive. Only full
    /// interleaving keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_report: Option<Box<Report>>,
}

impl BrokerView {
    /// A running broker with an empty log, which has applied no metadata.
    #[inline]
    pub fn new(broker_epoch: u8) -> Self {
        Self {
            life: ProcessState::Up,
            broker_epoch,
            role: Role::None,
            partition_epoch: 0,
            log: Vec::new(),
            log_start: 0,
            epochs: Vec::new(),
            hw: 0,
            hw_checkpoint: 0,
            proposed_at: None,
            waiting: Vec::new(),
            diverged: None,
            cut_off: Vec::new(),
            flushing: None,
            flushes_appends: false,
            flushed: 0,
            doubts_log_start: false,
            checks: None,
            objection: None,
            snapshot: None,
            late_report: None,
        }
    }

    /// Returns the records at or above the log start offset, each with its offset.
    #[inline]
    pub fn records(&self) -> impl Iterator<Item = (usize, &Record)> {
        self.log.iter().enumerate().skip(self.log_start.into())
    }

    #[inline]
    pub(crate) fn has(&self, (offset, value): CommittedRecord) -> bool {
        self.log.get(usize::from(offset)).is_some_and(|record| record.value == value)
    }

    /// The first offset below `upto` at which two logs have different records.
    #[inline]
    pub fn first_difference(&self, other: &Self, upto: u8) -> Option<usize> {
        let start = usize::from(self.log_start.max(other.log_start));
        let mut pairs = self.log.iter().zip(&other.log).take(upto.into()).enumerate();
        pairs.find_map(|(offset, (one, other))| (one != other && offset >= start).then_some(offset))
    }

    /// Returns the min ISR in this leader's metadata, or `None` if the broker is not a leader. The
    /// value is capped at the number of replicas (rule J10), or at `brokers` if the view has no
    /// broker registrations.
    #[inline]
    pub fn known_min_isr(&self, brokers: Node) -> Option<u8> {
        match &self.role {
            Role::Leader { min_isr, followers, known, .. } => {
                let replicas =
                    if known.is_empty() { brokers } else { (followers.len() + 1) as Node };
                Some(replicas.min(*min_isr))
            }
            _ => None,
        }
    }

    /// The leader epoch, if this broker believes that it is the leader.
    #[inline]
    pub fn leads(&self) -> Option<u8> {
        match self.role {
            Role::Leader { epoch, .. } => Some(epoch),
            _ => None,
        }
    }
}

/// Whether a broker's process is running, and if not, how it stopped.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "Life", rename_all = "kebab-case")]
pub enum ProcessState {
    /// The process is running.
    Up,
    /// The process died but the page cache survives, so nothing written is lost.
    Crashed,
    /// The machine lost power; the unflushed end of the log may be lost.
    PowerLost,
    /// The broker shut down cleanly: everything is flushed, and a marker holds its broker epoch
    /// (rule D3).
    Stopped,
}

/// A broker's role according to the metadata it has applied, which may be stale.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(tag = "is", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Role {
    /// The broker has applied no metadata since it started.
    None,
    /// The broker is the leader in `epoch`.
    Leader {
        /// Leader epoch.
        epoch: u8,
        /// The leader's LEO when the epoch began.
        epoch_start: u8,
        /// The committed ISR, ascending.
        isr: Vec<Node>,
        /// The pending ISR change, if any.
        pending: Option<Proposal>,
        /// The state of every other replica, in ascending order of id.
        followers: Vec<FollowerState>,
        /// `min.insync.replicas` in the leader's metadata cache.
        min_isr: u8,
        /// Every broker's registration in the leader's metadata cache, broker 1 first.
        known: Vec<BrokerState>,
    },
    /// The broker is a follower in `epoch`.
    Follower {
        /// Leader epoch.
        epoch: u8,
        /// The broker to fetch from; none if there is no leader, or this broker has no replica
        /// or refuses to lead.
        leader: Option<Node>,
        /// Whether the follower awaits an OffsetForLeaderEpoch response before it fetches (only in
        /// protocols that send that request).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        truncating: bool,
    },
}

impl Role {
    /// The leader epoch; `None` until this incarnation has applied metadata.
    #[inline]
    pub fn epoch(&self) -> Option<u8> {
        match *self {
            Self::None => None,
            Self::Leader { epoch, .. } | Self::Follower { epoch, .. } => Some(epoch),
        }
    }
}

/// What a leader knows of one follower.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "Progress", deny_unknown_fields)]
pub struct FollowerState {
    /// The follower's id.
    pub broker: Node,
    /// The follower's LEO according to its last valid fetch in this leader epoch; none before its
    /// first fetch.
    pub leo: Option<u8>,
    /// The broker epoch in the follower's last valid fetch.
    pub broker_epoch: Option<u8>,
    /// How recent the follower's fetches are. This is absent if the scenario's `clock` is `slow`,
    /// because any fetch may then be too old to count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard: Option<FetchRecency>,
}

impl FollowerState {
    /// Whether the follower's registration allows it to join the ISR: it must be active, with the
    /// broker epoch that its fetch carried (KIP-841, KIP-903).
    #[inline]
    pub fn is_eligible(&self, registered: BrokerState) -> bool {
        registered.state == Session::Active && self.broker_epoch == Some(registered.epoch)
    }
}

/// Stands in for a follower's fetch timestamps. "Recent" means since the clock last jumped past
/// `replica.lag.time.max.ms`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "Heard", deny_unknown_fields)]
pub struct FetchRecency {
    /// Whether the follower was caught up recently (rules U2, C1).
    pub caught_up: bool,
    /// The leader's LEO at the follower's previous fetch; none if that fetch is not recent.
    pub previous: Option<u8>,
}

/// An ISR change that the leader has proposed with AlterPartition and that is still pending.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Proposal {
    /// The proposed ISR as `[broker, broker epoch]` pairs, ascending. The maximal ISR already
    /// includes joining members (rule E2), and still includes leaving members (rule S2).
    pub isr: Vec<Member>,
    /// Whether the leader waits for a response or for metadata.
    pub outcome: Outcome,
}

/// What a leader knows about its pending proposal.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// No response has arrived. The request is retried if it or its response is lost (rule R4).
    Open,
    /// An earlier attempt may have been applied, and only a metadata update can show whether it was
    /// (rule R3).
    Unknown,
}

/// An acks=all produce that waits for the high watermark.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "Waiting", deny_unknown_fields)]
pub struct DelayedProduce {
    /// Offset of the record; it is committed when HW > offset.
    pub offset: u8,
    /// The value that was produced.
    pub value: u8,
    /// The leader epoch in which the record was appended (bug B70).
    pub epoch: u8,
}

/// An asynchronous log flush (rule D2).
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "Flushing", deny_unknown_fields)]
pub struct PendingFlush {
    /// The LEO when the flush began.
    pub upto: u8,
    /// The flush is valid below this offset, because the log has not been truncated below it since
    /// the flush began.
    pub uncut: u8,
}

/// A record, serialized as `[epoch, value]`: the epoch of the leader that appended it, and its
/// value (the n-th record that any client produces has value n).
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(from = "(u8, u8)", into = "(u8, u8)")]
#[expect(missing_docs, reason = "the names say it")]
pub struct Record {
    pub epoch: u8,
    pub value: u8,
}

impl Record {
    /// The placeholder for a record below the log start offset. Real values begin at 1.
    pub const DELETED: Self = Self { epoch: 0, value: 0 };
}

impl From<(u8, u8)> for Record {
    fn from((epoch, value): (u8, u8)) -> Self {
        Self { epoch, value }
    }
}

impl From<Record> for (u8, u8) {
    fn from(record: Record) -> Self {
        (record.epoch, record.value)
    }
}

/// An entry of the leader-epoch cache, serialized as `[epoch, offset]`. In a response the offset is
/// the epoch's end offset instead of its start.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(from = "(u8, u8)", into = "(u8, u8)")]
pub struct EpochStart {
    /// Leader epoch.
    pub epoch: u8,
    /// First offset of the epoch; in a response, its exclusive end.
    pub offset: u8,
}

impl From<(u8, u8)> for EpochStart {
    fn from((epoch, offset): (u8, u8)) -> Self {
        Self { epoch, offset }
    }
}

impl From<EpochStart> for (u8, u8) {
    fn from(start: EpochStart) -> Self {
        (start.epoch, start.offset)
    }
}

/// The controller's complete state.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct ControllerView {
    /// The image after the latest metadata record.
    pub image: Image,
    /// The latest broker epoch that the controller has assigned.
    pub last_broker_epoch: u8,
    /// The image of the previous controller, until that one notices that it was replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old: Option<Image>,
    /// The last known ELR, ascending: the replicas that have left both the ISR and the ELR since
    /// the ISR last met the min ISR (rule Y2). It is kept only for elections by logs, and traces
    /// before format 3 lack it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_known_elr: Vec<Node>,
    /// The objection that the next election must settle (rule W5).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dispute: Option<Dispute>,
}

impl ControllerView {
    /// A controller that has no stale predecessor, and whose last known ELR is empty.
    #[inline]
    pub fn new(image: Image, last_broker_epoch: u8) -> Self {
        Self { image, last_broker_epoch, old: None, last_known_elr: Vec::new(), dispute: None }
    }
}

/// A broker's registration with the controller.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct BrokerState {
    /// The broker epoch of the registered incarnation.
    pub epoch: u8,
    /// Only an active broker may lead or join the ISR.
    pub state: Session,
}

/// The state of a broker's session with the controller.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Session {
    /// The broker is unfenced, so it may lead and be in the ISR.
    Active,
    /// The broker's session has expired, or the broker has not caught up with the metadata since it
    /// registered.
    Fenced,
    /// The broker is in controlled shutdown (rule BR5).
    ShuttingDown,
}

/// The controller's election settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Whether the controller tracks eligible leader replicas.
    pub elr: Elr,
    /// Whether unclean leader elections are allowed.
    pub unclean: Unclean,
}

/// The state that properties are checked on. Model states, replayed clusters and traces all
/// implement it, so each property is written once.
pub trait World {
    /// The number of brokers. Their ids start at 1.
    fn brokers(&self) -> Node;
    /// A broker's complete state.
    fn broker(&self, broker: Node) -> &BrokerView;
    /// The controller's complete state.
    fn controller(&self) -> &ControllerView;
    /// The controller's election settings.
    fn policy(&self) -> Policy;
    /// The history variables.
    fn ghost(&self) -> &Ghost;

    /// A fact that a user's own replica shows.
    fn own_fact(&self, _broker: Node, _name: &str) -> Option<&serde_json::Value> {
        None
    }
    /// The `acks` settings that producers may use.
    #[inline]
    fn acks(&self) -> &[Acks] {
        &[Acks::All]
    }
    /// How many records leaders have appended for producers, as far as this is known.
    #[inline]
    fn appended(&self) -> u8 {
        0
    }
    /// Whether the broker's process runs.
    #[inline]
    fn is_up(&self, broker: Node) -> bool {
        self.broker(broker).life == ProcessState::Up
    }
    /// The broker's log, offset 0 first.
    #[inline]
    fn log(&self, broker: Node) -> &[Record] {
        &self.broker(broker).log
    }
    /// The broker's high watermark, exclusive; 0 while it is down.
    #[inline]
    fn hw(&self, broker: Node) -> u8 {
        self.broker(broker).hw
    }
    /// Whether the partition must return to a full ISR after any failures, because the controller
    /// can always elect a leader by comparing logs.
    #[inline]
    fn always_recovers(&self) -> bool {
        false
    }
    /// Whether a broker that has lost power never wins a clean election. A power loss then excuses
    /// no record by itself, however many copies it destroys.
    #[inline]
    fn elects_only_intact_logs(&self) -> bool {
        false
    }
    /// Whether a replica is dropped only once the remaining ones have flushed (rule J12). A
    /// reassignment then excuses no record.
    #[inline]
    fn drops_after_flush(&self) -> bool {
        false
    }
    /// Whether the truncation of a last copy violates `no-stale-truncation` alone, and not
    /// `one-copy-suffices` as well.
    #[inline]
    fn names_stale_truncation(&self) -> bool {
        false
    }
    /// The offset below which consumers may read from this broker.
    #[inline]
    fn readable(&self, broker: Node) -> u8 {
        self.hw(broker)
    }
    /// The latest offset that the broker reports to a ListOffsets request. `None` if it is not a
    /// leader, or its high watermark has not reached the start of its epoch (KIP-207).
    #[inline]
    fn told_end(&self, broker: Node) -> Option<u8> {
        match self.broker(broker).role {
            Role::Leader { epoch_start, .. } if self.hw(broker) >= epoch_start => {
                Some(self.hw(broker))
            }
            _ => None,
        }
    }
    /// The offset up to which a group coordinator on this broker has loaded the log. Each record
    /// stands for an offset commit. `None` if the broker is not a leader, or does not serve
    /// requests yet (rule N4).
    #[inline]
    fn loaded(&self, broker: Node) -> Option<u8> {
        let hw = self.hw(broker);
        (self.leads(broker).is_some() && usize::from(hw) == self.log(broker).len()).then_some(hw)
    }
    /// The leader epoch, if the broker believes that it is the leader.
    #[inline]
    fn leads(&self, broker: Node) -> Option<u8> {
        self.broker(broker).leads()
    }
    /// The ids of all brokers.
    #[inline]
    fn nodes(&self) -> std::ops::RangeInclusive<Node> {
        1..=self.brokers()
    }
    /// Whether the broker's registered incarnation is running or was shut down cleanly.
    #[inline]
    fn is_intact(&self, broker: Node) -> bool {
        let BrokerView { life, broker_epoch, .. } = *self.broker(broker);
        let registered = self.controller().image.registered(broker).epoch;
        registered == broker_epoch && matches!(life, ProcessState::Up | ProcessState::Stopped)
    }
    /// Whether the broker runs and believes it leads in the controller's newest epoch.
    #[inline]
    fn leads_now(&self, broker: Node) -> bool {
        self.is_up(broker) && self.leads(broker) == Some(self.controller().image.leader_epoch)
    }
    /// The brokers that [lead now](Self::leads_now). Only a fault allows more than one.
    #[inline]
    fn current_leaders(&self) -> impl Iterator<Item = Node> {
        self.nodes().filter(|broker| self.leads_now(*broker))
    }
    /// The controller's min ISR, capped at the number of replicas.
    #[inline]
    fn min_isr(&self) -> u8 {
        let image = &self.controller().image;
        image.min_isr.min(image.replica_count())
    }
}

/// A snapshot of every node, with the ghost state: the [`World`] of a trace or a replay.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct ClusterView {
    /// The state of every broker, broker 1 first.
    pub brokers: Vec<BrokerView>,
    pub controller: ControllerView,
    pub policy: Policy,
    pub ghost: Ghost,
    acks: Vec<Acks>,
    appended: u8,
}

impl ClusterView {
    /// A cluster in which nothing has happened yet, and whose producers use acks=all.
    pub fn new(brokers: Vec<BrokerView>, controller: ControllerView, policy: Policy) -> Self {
        let ghost = Ghost::default();
        Self { brokers, controller, policy, ghost, acks: vec![Acks::All], appended: 0 }
    }

    /// The initial state of a trace, for checking the invariants.
    pub fn at(start: &Start, policy: Policy) -> Self {
        Self::new(start.brokers.values().cloned().collect(), start.controller.clone(), policy)
    }

    /// The initial state of a trace, judged as its protocol is.
    pub fn first(trace: &Trace) -> Self {
        let faults = trace.header.faults.iter().map(String::as_str);
        Self::at(&trace.start, trace.header.bounds.policy_under(faults))
    }

    /// Like [`Self::at`], with the history that any other property needs too.
    pub fn within(start: &Start, bounds: &Bounds) -> Self {
        let ghost = Ghost::with_acknowledgements();
        Self { ghost, acks: bounds.acks.clone(), ..Self::at(start, bounds.policy()) }
    }

    /// The state after this step.
    #[must_use]
    pub fn after(&self, step: &Step) -> Self {
        let mut after = self.clone();
        for (&id, view) in &step.brokers {
            after.brokers[usize::from(id) - 1] = view.clone();
        }
        if let Some(controller) = &step.controller {
            after.controller = controller.clone();
        }
        after.update_ghost(step.action, self, &step.answers);
        after
    }

    /// Updates the ghost state for the step that led from `before` to `self`.
    pub fn update_ghost(&mut self, action: Action, before: &Self, responses: &[ClientResponse]) {
        if let Some(ghost) = self.ghost.after(before, self, action, responses) {
            self.ghost = ghost;
        }
        if let Action::Produce { broker, .. } | Action::Send { broker, .. } = action
            && self.log(broker).len() > before.log(broker).len()
        {
            self.appended = self.appended.saturating_add(1);
        }
    }
}

impl World for ClusterView {
    fn brokers(&self) -> Node {
        self.brokers.len() as Node
    }

    fn broker(&self, id: Node) -> &BrokerView {
        &self.brokers[usize::from(id) - 1]
    }

    fn controller(&self) -> &ControllerView {
        &self.controller
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn ghost(&self) -> &Ghost {
        &self.ghost
    }

    fn acks(&self) -> &[Acks] {
        &self.acks
    }

    fn appended(&self) -> u8 {
        self.appended
    }
}
