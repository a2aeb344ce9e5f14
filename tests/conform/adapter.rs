//! Drives real brokers and a real controller by the steps of a trace.
//!
//! What is here are facts of the network and the environment, the same as in the model: who hears
//! what, in which order, what a death takes away. Every decision of the protocol is made by the
//! real code, on bytes that the real code sent.

mod at_hand;
mod bag;
mod broker;
mod budget;
mod clients;
mod consumers;
mod controllers;
mod decode;
mod doomed;
mod environment;
mod fault;
mod hidden;
mod idle;
mod journal;
mod memo;
mod moments;
mod observe;
mod route;
mod seen;
mod shared;
mod storage;
mod time;

use std::collections::VecDeque;
use std::sync::Arc;

use klog::controller::{Controller, Elr, UncleanElection};
use klog::log::LogConfig;
use klog::node::{ClientId, ControllerNode, ControllerOutput, Node, NodeConfig, Outgoing, Peer};
use klog::replica::{Config, Role};
use klog::types::{BrokerEpoch, BrokerId};
use klog::wire::TopicId;
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::message::Kind;
use klog_trace::trace::{self, Bounds, Interleaving};
use klog_trace::{Acks, Action, Connection, Envelope, Life, Step};

pub use at_hand::{Flying, Frame};
use bag::{Bag, Channel, Posted};
use broker::{Broker, Given, Notes, Process};
use budget::Budget;
use clients::Clients;
pub use consumers::Fetched;
pub use fault::Fault;
pub use hidden::Look;
pub(crate) use hidden::fingerprint;
pub use journal::Journal;
pub use memo::Memo;
pub use moments::{End, Recovered, recover};
pub use seen::{Idle, Seen};
use shared::Shared;
pub use storage::Storage;
use time::Time;

const TOPIC: &str = "orders";
const TOPIC_ID: TopicId = TopicId([7; 16]);
const PARTITION: i32 = 0;
const CLIENT: Peer = Peer::Client(ClientId(1));

/// Brokers 1 to n, a controller, and everything in flight between them.
#[derive(Clone)]
pub struct Cluster<D: Storage> {
    brokers: Vec<Shared<Broker<D>, Notes>>,
    controller: Shared<ControllerNode, controllers::Notes>,
    /// The one before, as long as it does not know that it was replaced.
    old_controller: Option<Shared<ControllerNode, controllers::Notes>>,
    budget: Budget,
    interleaving: Interleaving,
    bag: Bag,
    /// Messages that were removed as doomed, and could still arrive.
    doomed: Vec<(Connection, Posted)>,
    clients: Shared<Clients>,
    time: Time,
    /// Room for what a node sends in a step; empty between steps.
    out: Vec<Outgoing>,
    controller_out: Vec<ControllerOutput>,
    /// The brokers that may have changed in the step taken last, one bit each.
    touched: u32,
    /// What brokers did before, if they need not do the same again.
    memo: Option<Arc<Memo<D>>>,
    home: D::Home,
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

impl<D: Storage> Cluster<D> {
    /// A new partition: broker 1 leads epoch 0, all are in the ISR and have applied the metadata
    /// that says so, and every follower has sent its first fetch.
    ///
    /// The bounds have at least one broker and a min ISR of at least 1.
    pub fn new(bounds: &Bounds) -> Result<Self, Fault> {
        let &Bounds { brokers, min_isr, interleaving, elr, unclean, clock, .. } = bounds;
        let home = D::home()?;
        let ids = (1..=brokers).map(|id| BrokerId(id.into())).collect();
        let elr = match elr {
            trace::Elr::On => Elr::On,
            trace::Elr::Off => Elr::Off,
        };
        let unclean = match unclean {
            trace::Unclean::Forbidden => UncleanElection::Forbidden,
            trace::Unclean::Allowed => UncleanElection::Allowed,
        };
        let controller = Controller::new(ids, min_isr.into(), elr).with_unclean_election(unclean);
        let image = Arc::new(controller.image());
        let mut cluster = Self {
            brokers: Vec::new(),
            controller: Shared::new(ControllerNode::new(controller, TOPIC_ID, PARTITION)),
            old_controller: None,
            budget: Budget::of(bounds),
            interleaving,
            bag: Bag::default(),
            doomed: Vec::new(),
            clients: Shared::new(Clients::new()),
            time: Time::new(clock),
            out: Vec::new(),
            controller_out: Vec::new(),
            touched: 0,
            memo: None,
            home,
        };
        for id in 1..=brokers {
            let disk = D::fresh(&cluster.home, id)?;
            let life = cluster.time.config(BrokerEpoch(id.into()));
            let (node, _) = Node::open(disk, config(id, life))?;
            cluster.brokers.push(Shared::new(Broker {
                process: Some(Process::Up(Box::new(node))),
                unread: VecDeque::from([Arc::clone(&image)]),
                applied: None,
                flush: None,
            }));
        }
        for id in 1..=brokers {
            cluster.apply_metadata(id, 1, &mut Seen::default())?;
        }
        Ok(cluster)
    }

    /// The same cluster, whose brokers do not do again what this memo knows.
    #[must_use]
    pub fn with_memo(self, memo: Arc<Memo<D>>) -> Self {
        Self { memo: Some(memo), ..self }
    }

    /// Takes one step: the action and, where steps are merged, the reading of an answer that makes
    /// its follower do nothing but ask again. What the step discards is left for
    /// [`Cluster::discard`].
    pub fn apply(&mut self, step: &Step, idle: Idle) -> Result<Seen, Fault> {
        let told = (idle == Idle::AsTold).then_some(step.idle.is_some());
        self.take(step.action, told)
    }

    /// The same of an action, with whether an answer is read at once; if nobody told, the real code
    /// says it.
    pub fn take(&mut self, action: Action, reads_at_once: Option<bool>) -> Result<Seen, Fault> {
        self.touched = 0;
        self.budget.spend(action)?;
        let mut seen = Seen::default();
        self.act(action, &mut seen)?;
        let reads = match reads_at_once {
            Some(told) => told,
            None => self.interleaving == Interleaving::Merged && self.is_idle(action)?,
        };
        if reads {
            self.read_idle_answer(action, &mut seen)?;
        }
        self.publish(&mut seen)?;
        Ok(seen)
    }

    fn act(&mut self, action: Action, seen: &mut Seen) -> Result<(), Fault> {
        match action {
            Action::Produce { broker, acks } => self.produce(broker, acks, seen),
            Action::DeliverFetch { from, to, connection } => {
                self.deliver((from, to, connection, Kind::Fetch), seen)
            }
            Action::DeliverFetchAnswer { from, to } => {
                self.deliver((from, to, Connection::Open, Kind::FetchAnswer), seen)
            }
            Action::Verdict { broker } => self.give(broker, Given::CompleteProduces, seen),
            Action::ApplyMetadata { broker, records } => self.apply_metadata(broker, records, seen),
            Action::LagCheck { broker } | Action::Tick { broker } => {
                self.time.check(action)?;
                self.give(broker, Given::CheckLag, seen)
            }
            Action::Resend { broker } => self.give(broker, Given::ResendProposal, seen),
            Action::TimeOut { broker } => self.give(broker, Given::ExpireProduces, seen),
            Action::DeliverAlterPartition { from, connection } => {
                self.deliver((from, CONTROLLER, connection, Kind::AlterPartition), seen)
            }
            Action::DeliverAlterPartitionAnswer { to } => {
                let kind = Kind::AlterPartitionAnswer;
                self.deliver((CONTROLLER, to, Connection::Open, kind), seen)
            }
            Action::Crash { broker } => self.die(broker, None),
            Action::PowerLoss { broker, keep } => self.die(broker, Some(keep)),
            Action::Restart { broker } => self.restart(broker),
            Action::Flush { broker } => self.flush(broker),
            Action::Stop { broker } => self.stop(broker),
            Action::Reset { one, other } => self.reset(one, other, seen),
            Action::Fence { broker } => self.fence(broker, Alive::No),
            Action::FenceRunning { broker } => self.fence(broker, Alive::Yes),
            Action::ShutDown { broker } => self.shut_down(broker),
            Action::ChangeMinIsr { to } => self.change_min_isr(to),
            Action::Truncate { broker } => Err(Fault::not_enabled(format!(
                "b{broker} has cut its log already: here a cut is no step of its own"
            ))),
            Action::ClockJump | Action::ClockSetback => {
                // What is recent changes everywhere.
                self.touched = u32::MAX;
                self.time.take(action)
            }
            Action::ControllerFailover => self.fail_over(),
            Action::AskOldController { from } => self.ask_old_controller(from, seen),
            Action::StepDown => self.step_down(),
            Action::Unfence { broker } => self.unfence(broker),
            Action::Move { to } => self.move_leader(to),
            Action::DeleteRecords { broker, to } => self.delete_records(broker, to, seen),
            Action::Checkpoint { broker } => self.node(broker)?.checkpoint_hw().map_err(Into::into),
        }
    }

    fn produce(&mut self, broker: Id, acks: Acks, seen: &mut Seen) -> Result<(), Fault> {
        self.budget.check_produce(self.clients.produced(), acks)?;
        let node = self.running(broker)?;
        if !matches!(node.replica().role(), Role::Leader(_)) {
            return Err(Fault::not_enabled(format!(
                "b{broker} does not lead, so no client asks it"
            )));
        }
        let before = node.replica().leo();
        let sending = self.clients.send(acks)?;
        let sent = self.run(broker, Given::Produce(&sending.frame))?;
        let appended = self.running(broker)?.replica().leo() > before;
        self.clients.taken(broker, &sending, appended.then_some(before))?;
        self.carry(broker, sent, seen)
    }

    /// Delivers the oldest message of a line.
    fn deliver(
        &mut self,
        (from, to, connection, kind): (Id, Id, Connection, Kind),
        seen: &mut Seen,
    ) -> Result<(), Fault> {
        let channel = Channel { from, to, connection, kind };
        let nothing = || {
            let name = kind.name();
            Fault::not_enabled(format!("no {name} is on its way from b{from} to b{to}"))
        };
        let message = self.bag.pop(channel).ok_or_else(nothing)?;
        match kind {
            Kind::Fetch | Kind::FetchAnswer | Kind::AlterPartitionAnswer => {
                self.give(to, Given::Message(&message, connection), seen)
            }
            Kind::AlterPartition => self.judge(&message, connection, seen),
        }
    }

    /// How many brokers there are.
    pub fn brokers(&self) -> Id {
        self.brokers.len() as Id
    }

    /// How many values were appended for producers.
    pub fn produced(&self) -> u16 {
        self.clients.produced()
    }

    /// Whether the broker may show another state than before the step taken last.
    pub fn may_have_changed(&self, id: Id) -> bool {
        self.touched & 1 << id != 0
    }

    /// Every message in flight.
    pub fn in_flight(&self) -> impl Iterator<Item = &Envelope> {
        self.bag.messages().map(|message| &message.envelope)
    }
}

/// Whether a broker's process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Alive {
    Yes,
    No,
}

/// Whether a broker that died lost anything.
fn life_after(keep: Option<u8>) -> Life {
    if keep.is_some() { Life::PowerLost } else { Life::Crashed }
}
