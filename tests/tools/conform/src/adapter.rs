//! Drives real brokers and a real controller through the steps of a trace.
//!
//! The adapter plays the network and the environment as the model does: who receives what, in which
//! order, and what a crash destroys. Every protocol decision is made by the implementation, on
//! bytes that the implementation sent.
//!
//! The path of a step:
//!
//! 1. [`Cluster::apply`] charges the budget and dispatches on the action: a delivery goes to
//!    `network`, a produce to `clients`, a failure or an admin operation to `environment`.
//! 2. `broker` calls the real node.
//! 3. `network` routes the node's output and publishes new metadata.
//! 4. `observe` translates frames and node states into the trace format, for the caller to compare.
//! 5. `reduction` checks that the messages which the model discards have no effect.
//!
//! `storage` has the disks, `running` puts a node on one, and `chores` has its background work.
//! `sharing` makes a cluster cheap to clone and to fingerprint.
//!
//! A *frame* is an encoded Kafka request or response. A *notice* is what a broker is told beside
//! the image.

mod broker;
mod chores;
mod clients;
mod disks;
mod environment;
mod network;
mod observe;
mod reduction;
mod reports;
mod running;
mod sharing;
mod storage;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use klog::controller::{Controller, ControllerInput, Elr, UncleanElection};
use klog::node::{
    ClientId, ControllerNode, ControllerOutput, NodeConfig, NodeError, Outgoing, Peer,
};
use klog::replica::Config;
use klog::storage::disk::{DiskError, MemDisk};
use klog::storage::log::{LogConfig, LogError};
use klog::types::{BrokerEpoch, BrokerId};
use klog::wire::TopicId;
use klog_trace::Elections;
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::bounds::{self, Bounds, Interleaving};
use klog_trace::message::Kind;
use klog_trace::{
    Action, ClientResponse, Connection, Envelope, MetadataVersion, RuleSet, Step, Trace,
};

use broker::{Broker, BrokerCache, BrokerInput, Process};
pub use chores::{Durable, Recovery, recover};
use clients::Clients;
pub use clients::PollResult;
use environment::{Alive, Budget, Time};
use network::{Channel, Network, SharedMessage};
pub use network::{FrameId, InFlightMessage};
pub(crate) use observe::with_old_batches;
use running::{Start, Starts};
use sharing::{ControllerCache, Shared};
pub use sharing::{FingerprintScope, Memo};
pub use sharing::{Pool, fingerprint};
pub use storage::Storage;

const TOPIC: &str = "orders";
const TOPIC_ID: TopicId = TopicId([7; 16]);
const PARTITION: i32 = 0;
/// The directory of the partition in a data folder.
const DIRECTORY: &str = "orders-0";
const CLIENT: Peer = Peer::Client(ClientId(1));

/// Brokers 1 to n, a controller, and everything in flight between them.
#[derive(Clone)]
pub struct Cluster<D: Storage> {
    brokers: Vec<Shared<Broker<D>, BrokerCache>>,
    controller: Shared<ControllerNode, ControllerCache>,
    /// The previous controller, until it learns that it was replaced.
    old_controller: Option<Shared<ControllerNode, ControllerCache>>,
    budget: Budget,
    interleaving: Interleaving,
    /// The rules that are in force within the bounds.
    rule_set: RuleSet,
    /// How many more disks may go wrong.
    wrong_disks: u8,
    /// How many more elections an operator may force.
    forced_elections: u8,
    network: Network,
    /// Messages that the model discarded as stale, and that could still arrive.
    stale: Vec<(Connection, SharedMessage)>,
    clients: Shared<Clients>,
    time: Time,
    /// Reused buffers for the output of a node; empty between steps.
    out: Vec<Outgoing>,
    controller_out: Vec<ControllerOutput>,
    /// Bit set of the brokers that the last step may have changed.
    touched: u32,
    memo: Option<Arc<Memo<D>>>,
    /// The starts of brokers, and those on copies of their disks, which show what a start would
    /// find.
    starts: Arc<(Starts<D>, Starts<MemDisk>)>,
    storage_root: D::Home,
}

/// What a step emitted, apart from the new states of the nodes.
#[derive(Debug, Default)]
pub struct StepOutput {
    /// Messages sent, in order, including those that are dropped.
    pub sent: Vec<Envelope>,
    /// Responses to producers.
    pub answers: Vec<ClientResponse>,
    /// The follower that received a fetch response within this step, because that response only
    /// made it repeat its fetch.
    pub idle: Option<Id>,
    /// The brokers for which this step's metadata record was queued.
    pub published_to: Vec<Id>,
}

/// Who decides whether a fetch response is idle. An idle response only makes the follower repeat
/// its fetch, and is delivered in the step that sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleSource {
    /// The trace decides. This is correct as long as the implementation agrees with the trace.
    AsTold,
    /// A dry run on the real follower decides. Use this once the implementation may have diverged
    /// from the trace.
    AsFound,
}

impl<D: Storage> Cluster<D> {
    /// Creates a cluster with a new partition: broker 1 leads epoch 0, all brokers are in the ISR
    /// and have applied the metadata that says so, and every follower has sent its first fetch.
    ///
    /// The bounds must have at least one broker and a min ISR of at least 1.
    pub fn new(bounds: &Bounds) -> Result<Self, AdapterError> {
        Self::under(RuleSet::PLAIN, bounds, 0)
    }

    /// Creates the cluster for replaying a trace. A trace in format version 1 may depend on Kafka's
    /// recovery rules. For such a trace, klog runs at metadata version 1, and brokers cannot
    /// distinguish a crash from a power loss. A trace before format 4 may need metadata version 2.
    pub fn for_trace(trace: &Trace) -> Result<Self, AdapterError> {
        let wrong_disks = trace.header.wrong_disks.unwrap_or(0);
        Self::with_elections(
            trace.header.rule_set(),
            &trace.header.bounds,
            wrong_disks,
            trace.header.elections,
        )
    }

    /// Like [`Self::new`], with these rules and a budget of wrong disks.
    pub fn under(
        rule_set: RuleSet,
        bounds: &Bounds,
        wrong_disks: u8,
    ) -> Result<Self, AdapterError> {
        Self::with_elections(rule_set, bounds, wrong_disks, Elections::USUAL)
    }

    /// Like [`Self::under`], with this number of kept starts and budget of forced elections.
    pub fn with_elections(
        rule_set: RuleSet,
        bounds: &Bounds,
        wrong_disks: u8,
        elections: Elections,
    ) -> Result<Self, AdapterError> {
        // klog's safeguards need the ELR, so the bounds decide whether they are in force.
        let rule_set = rule_set.within(bounds);
        if rule_set.has_safeguards() && bounds.elr == bounds::Elr::Off {
            return Err(AdapterError::not_enabled("the code has no safeguards without the ELR"));
        }

        let &Bounds { brokers, interleaving, clock, .. } = bounds;
        let storage_root = D::home()?;
        let controller = initial_controller(rule_set, bounds, elections);
        let image = Arc::new(controller.image());

        let mut cluster = Self {
            brokers: Vec::new(),
            controller: Shared::new(ControllerNode::new(controller, TOPIC_ID, PARTITION)),
            old_controller: None,
            budget: Budget::of(bounds),
            interleaving,
            rule_set,
            wrong_disks,
            forced_elections: elections.forced,
            network: Network::default(),
            stale: Vec::new(),
            clients: Shared::new(Clients::new()),
            time: Time::new(clock),
            out: Vec::new(),
            controller_out: Vec::new(),
            touched: 0,
            memo: None,
            starts: Arc::default(),
            storage_root,
        };

        // Start each broker on an empty disk, with the first image waiting for it.
        for id in 1..=brokers {
            let disk = D::fresh(&cluster.storage_root, id)?;
            // As in the model, a broker's first broker epoch is its id.
            let replica = cluster.time.config(BrokerEpoch(id.into()));
            let Start { running, .. } = Start::on(disk, config(id, replica))?;
            let notice = cluster.controller.controller().notice(BrokerId(id.into()));
            cluster.brokers.push(Shared::new(Broker {
                process: Some(Process::Up(Box::new(running))),
                unread: VecDeque::from([(Arc::clone(&image), notice)]),
                applied: None,
                flush: None,
                flushed: 0,
                checkpoint: 0,
                lowers_checkpoint: rule_set.metadata >= MetadataVersion::V3,
                closes_late: false,
                snapshot: None,
                late_report: None,
            }));
        }

        // Each broker applies that one image, which gives it its role.
        for id in 1..=brokers {
            cluster.apply_metadata(id, 1, &mut StepOutput::default())?;
        }
        Ok(cluster)
    }

    /// Makes the brokers reuse the transitions cached in `memo`.
    #[must_use]
    pub fn with_memo(self, memo: Arc<Memo<D>>) -> Self {
        Self { memo: Some(memo), ..self }
    }

    /// Executes one step of a trace; see `Cluster::step`. Afterwards the caller must pass the
    /// step's stale messages to [`Cluster::discard`].
    pub fn apply(&mut self, step: &Step, idle: IdleSource) -> Result<StepOutput, AdapterError> {
        let is_idle = match idle {
            IdleSource::AsTold => Some(step.idle.is_some()),
            IdleSource::AsFound => None,
        };
        self.step(step.action, is_idle)
    }

    /// Executes one action. `is_idle` says whether the fetch response that it causes is delivered
    /// in the same step; with `None`, a dry run on the follower decides.
    pub fn step(
        &mut self,
        action: Action,
        is_idle: Option<bool>,
    ) -> Result<StepOutput, AdapterError> {
        self.touched = 0;
        self.budget.spend(action)?;
        let mut output = StepOutput::default();
        self.act(action, &mut output)?;

        // To save states, the model may merge two steps: if a fetch's response only makes the
        // follower fetch again, it is delivered at once. It does not with full interleaving.
        let is_idle = match is_idle {
            Some(is_idle) => is_idle,
            None => self.interleaving == Interleaving::Merged && self.is_idle(action)?,
        };
        if is_idle {
            self.deliver_idle_response(action, &mut output)?;
        }

        // If the controller's metadata has changed, queue the new image for the brokers.
        self.publish(&mut output)?;
        Ok(output)
    }

    fn act(&mut self, action: Action, output: &mut StepOutput) -> Result<(), AdapterError> {
        match action {
            Action::Produce { broker, acks } => self.produce(broker, acks, output),
            Action::Send { broker, value } => self.send_idempotent(broker, value, output),
            Action::DeliverFetch { from, to, connection } => {
                self.deliver(Channel { from, to, connection, kind: Kind::Fetch }, output)
            }
            Action::DeliverFetchAnswer { from, to } => {
                self.deliver(Channel::open(from, to, Kind::FetchAnswer), output)
            }
            // The leader responds to the delayed acks=all produces that are ready.
            Action::Verdict { broker } => {
                self.dispatch(broker, BrokerInput::CompleteProduces, output)
            }
            Action::ApplyMetadata { broker, records } => {
                self.apply_metadata(broker, records, output)
            }
            Action::ElectByLogs => self.elect_by_logs(),
            Action::ForceElection { to } => self.force_election(to),
            // Both run the ISR shrink task. A scenario has one of them, depending on its clock.
            Action::LagCheck { broker } | Action::Tick { broker } => {
                self.time.check_enabled(action)?;
                self.dispatch(broker, BrokerInput::CheckLag, output)
            }
            Action::Resend { broker } => self.dispatch(broker, BrokerInput::ResendProposal, output),
            Action::TimeOut { broker } => {
                self.dispatch(broker, BrokerInput::ExpireProduces, output)
            }
            Action::DeliverAlterPartition { from, connection } => {
                let kind = Kind::AlterPartition;
                self.deliver(Channel { from, to: CONTROLLER, connection, kind }, output)
            }
            Action::DeliverAlterPartitionAnswer { to } => {
                self.deliver(Channel::open(CONTROLLER, to, Kind::AlterPartitionAnswer), output)
            }
            Action::Crash { broker } => self.crash(broker, None),
            Action::PowerLoss { broker, keep } => self.crash(broker, Some(keep)),
            Action::Restart { broker } => self.restart(broker),
            Action::Flush { broker } => self.flush(broker),
            Action::Stop { broker } => self.stop(broker),
            Action::Reset { one, other } => self.reset(one, other, output),
            Action::Fence { broker } => self.fence(broker, Alive::No),
            Action::FenceRunning { broker } => self.fence(broker, Alive::Yes),
            Action::ShutDown { broker } => self.shut_down(broker),
            Action::ChangeMinIsr { to } => self.change_min_isr(to),
            Action::Reassign { to } => self.reassign(to),
            Action::CompleteReassignment => self.complete_reassignment(),
            // Only a faulty protocol puts a truncation off to a later step.
            Action::Truncate { broker } => Err(AdapterError::not_enabled(format!(
                "b{broker} has already truncated its log: truncation is not a separate step here"
            ))),
            Action::ClockJump | Action::ClockSetback => {
                // On every broker, moving the clock changes which timestamps are within
                // `replica.lag.time.max.ms`.
                self.touched = u32::MAX;
                self.time.shift(action)
            }
            Action::ControllerFailover => self.fail_over(),
            Action::AskOldController { from } => self.deliver_to_old_controller(from, output),
            Action::StepDown => self.step_down(),
            Action::Unfence { broker } => self.unfence(broker),
            Action::Move { to } => self.move_leader(to),
            Action::DeleteRecords { broker, to } => self.delete_records(broker, to, output),
            Action::Checkpoint { broker } => self.checkpoint(broker),
            Action::AlterDisk { broker, start, end } => self.alter_disk(broker, start, end),
            Action::Snapshot { broker } => self.take_snapshot(broker),
            Action::RollBack { broker, end } => self.roll_back(broker, end),
            // A replica has one report at a time, so its state decides which of these is sent.
            Action::BeginEpoch { broker }
            | Action::Object { broker }
            | Action::ReportRecords { broker } => self.deliver_report(broker),
        }
    }

    /// The number of brokers, which is also the highest broker id.
    pub fn brokers(&self) -> Id {
        self.brokers.len() as Id
    }

    /// The number of records that leaders have appended for producers.
    pub fn produced(&self) -> u16 {
        self.clients.produced()
    }

    /// Whether the last step may have changed this broker's view.
    pub fn may_have_changed(&self, id: Id) -> bool {
        self.touched & (1 << id) != 0
    }
}

fn config(broker: Id, replica: Config) -> NodeConfig {
    NodeConfig {
        id: BrokerId(broker.into()),
        topic: TOPIC.to_owned(),
        topic_id: TOPIC_ID,
        partition: PARTITION,
        replica,
        log: LogConfig::default(),
    }
}

/// Why a step could not be executed, or why the trace format cannot express its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdapterError {
    /// The step is not enabled on the real cluster: nothing to deliver, or the broker is down.
    NotEnabled(String),
    /// The implementation has a state or a message that is inconsistent, or that a trace cannot
    /// express. Comparing the trace's fields would not show this difference.
    Hidden(String),
    /// The disk or the adapter itself failed.
    Internal(String),
}

impl AdapterError {
    pub(crate) fn not_enabled(what: impl Into<String>) -> Self {
        Self::NotEnabled(what.into())
    }

    /// An error for wrong state that no view shows.
    pub fn hidden(what: impl Into<String>) -> Self {
        Self::Hidden(what.into())
    }
}

impl fmt::Display for AdapterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotEnabled(what) | Self::Hidden(what) | Self::Internal(what) => f.write_str(what),
        }
    }
}

impl From<NodeError> for AdapterError {
    fn from(error: NodeError) -> Self {
        match error {
            NodeError::Storage(error) => error.into(),
            NodeError::Folder(what) => Self::Internal(what),
            // The implementation rejected a frame that it encoded itself.
            error => Self::Hidden(error.to_string()),
        }
    }
}

impl From<LogError> for AdapterError {
    fn from(error: LogError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<DiskError> for AdapterError {
    fn from(error: DiskError) -> Self {
        LogError::from(error).into()
    }
}

/// Sets up the controller for these rules. The *spare* brokers, which start without a replica, are
/// registered and unfenced.
fn initial_controller(rule_set: RuleSet, bounds: &Bounds, elections: Elections) -> Controller {
    let ids = (1..=bounds.replicas()).map(|id| BrokerId(id.into())).collect();
    let elr = match bounds.elr {
        bounds::Elr::On => Elr::On,
        bounds::Elr::Off => Elr::Off,
    };
    let unclean = match bounds.unclean {
        bounds::Unclean::Forbidden => UncleanElection::Forbidden,
        bounds::Unclean::Allowed => UncleanElection::Allowed,
    };
    let mut controller =
        Controller::at_version_1(ids, bounds.min_isr.into(), elr).with_unclean_election(unclean);

    if rule_set.metadata >= MetadataVersion::V2 {
        controller = controller.with_recovery_by_logs();
    }
    // The real controller's `with_safeguards` enables all rules of metadata version 3, whether or
    // not this rule set has objections and epoch starts.
    if rule_set.metadata >= MetadataVersion::V3 {
        controller = controller.with_safeguards();
        if rule_set.has_safeguards() {
            controller = controller.with_nothing_deleted();
        }
    }
    if rule_set.has_epoch_starts() {
        controller = controller.with_epoch_starts();
    }
    if rule_set.has_epoch_starts() && rule_set.metadata >= MetadataVersion::V5 {
        // The usual number is the code's own, so that a replay compares it with the model's.
        let is_usual = elections.kept_starts == Elections::USUAL.kept_starts;
        let kept = if is_usual { klog::controller::KEPT_STARTS } else { elections.kept_starts };
        controller = controller.with_kept_starts(kept);
    }

    for spare in (1..=bounds.brokers).skip(bounds.replicas().into()) {
        let broker = BrokerId(spare.into());
        let epoch = BrokerEpoch(spare.into());
        let register = ControllerInput::Register { broker, clean_shutdown: None };
        controller.step(register, &mut Vec::new());
        controller.step(ControllerInput::Unfence { broker, epoch }, &mut Vec::new());
    }
    controller
}
