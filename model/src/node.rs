//! The actors: brokers, the controller and the clients, as one stateright [`Actor`].
//!
//! An actor's reaction is a pure function of its own state and one event. Which actions are
//! enabled, and what is in flight, is up to `model/search/src/system.rs`.

use std::borrow::Cow;
use std::num::NonZero;
use std::sync::Arc;

use klog_trace::action::{Acks, CONTROLLER, Node};
use klog_trace::assignment::BrokerSet;
use klog_trace::bounds::{Bounds, Clock, Elr, Unclean};
use klog_trace::checks::{Grounds, Report};
use klog_trace::view::Policy;
use klog_trace::{BrokerView, ClientResponse, ControllerView, Elections, Image, Message};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Id, Out};

use crate::order::Order;
use crate::producers::TwoProducers;
use crate::rules::{BrokerFacts, Knowledge, LogEnd, Rules};
use crate::{broker, controller};

/// An actor's input: a message from a peer, or an event of the environment.
#[expect(missing_docs, reason = "each variant's doc covers its fields")]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Event {
    /// A message between nodes.
    Peer(Arc<Message>),
    /// Broker: apply a batch of metadata records that results in this image. The controller sends
    /// this event to publish a record.
    Metadata(Arc<Image>),
    /// Client: issue the next value to this broker. Broker: append this value.
    Produce { to: Node, acks: Acks, value: u8 },
    /// Broker to client: the produce response.
    Answer(ClientResponse),
    /// Leader: complete the delayed produces that are ready.
    Verdict,
    /// Leader: the shrink task runs, and every fetch is older than the lag limit.
    LagCheck,
    /// Broker: the process crashes, but the page cache survives.
    Crash,
    /// Broker: the machine loses power, and only the first `keep` records survive.
    PowerLoss { keep: u8 },
    /// Broker: shut down cleanly, and write the clean shutdown marker.
    Stop,
    /// Broker: start again and register.
    Restart,
    /// Broker to controller during a restart: the broker epoch in its clean shutdown marker.
    Register { marker: Option<u8> },
    /// Controller to broker during a restart: its new broker epoch.
    Registered { epoch: u8 },
    /// Controller: the broker's session expires.
    Fence { broker: Node },
    /// Controller: the broker has caught up.
    Unfence { broker: Node },
    /// Controller: move the leadership.
    Move { to: Node },
    /// Controller: the broker requests a controlled shutdown.
    ShutDown { broker: Node },
    /// Controller: an operator changes the minimum ISR.
    ChangeMinIsr { to: u8 },
    /// Broker: write the high watermark checkpoint.
    Checkpoint,
    /// Broker: its connections to the node `from` broke.
    Disconnected { from: Node },
    /// Leader: retry the lost AlterPartition request.
    Resend,
    /// Broker: the delayed produces that cannot complete yet expire.
    TimeOut,
    /// Follower: carry out the deferred truncation.
    Truncate,
    /// Leader: delete the records below this offset.
    DeleteRecords { to: u8 },
    /// A flush of the log begins.
    Flush,
    /// Leader: the shrink task runs.
    Tick,
    /// Broker: more than `replica.lag.time.max.ms` has passed.
    ClockJump,
    /// Broker: its clock was set back.
    ClockSetback,
    /// Controller: a new controller takes over, while the old one still believes that it is active.
    TakeOver,
    /// Controller: a request reaches the deposed controller.
    AskOld(Arc<Message>),
    /// Controller: the deposed controller learns that it was replaced.
    StepDown,
    /// Broker: like [`Event::Metadata`], for rules that depend on the previous image.
    Delta(LastImage, Arc<Image>),
    /// Controller: an operator reassigns the partition. An empty set cancels the reassignment.
    Reassign { to: BrokerSet },
    /// Broker: handle an idempotent producer's batch with this value, which may be a retry.
    Send { value: u8 },
    /// Controller: compare these logs, and elect a leader if they determine one.
    ElectByLogs(Vec<LogReport>),
    /// Controller: every replica that the reassignment relies on has reported that it flushes.
    CompleteReassignment,
    /// Broker: while it is down, its log loses the records outside of `start..end`.
    AlterDisk { start: u8, end: u8 },
    /// Controller: a replica has objected on these grounds, and the objection counts.
    Object(Grounds),
    /// Controller: the leader is about to delete the records below this offset.
    AllowDeletion { below: u8 },
    /// Controller: the leader has committed records.
    HasRecords,
    /// Controller: the broker that was elected in `epoch` has a log that ends like this.
    BeginEpoch { epoch: u8, last_epoch: Option<u8>, leo: u8, hw: u8 },
    /// Broker: a snapshot of its disk is taken.
    Snapshot,
    /// Broker: while it is down, its disk goes back to its snapshot, if any, cut to `end`.
    RollBack { end: u8 },
    /// Controller: the sender's report arrives, perhaps too late.
    Report(Report),
    /// Controller: an operator forces an election, and this is the only log that was reported.
    ForceElection(LogReport),
}

/// What a broker that knows of no leader tells the controller about its log (rule Y4).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogReport {
    /// The broker that reports.
    pub replica: Node,
    /// The leader epoch that has no leader.
    pub leader_epoch: u8,
    /// The leader epoch of the record at each offset, or `None` below the log start.
    pub epochs: Vec<Option<i32>>,
    /// The high watermark.
    pub hw: u8,
}

impl LogReport {
    pub(crate) fn log_start(&self) -> u8 {
        self.epochs.iter().take_while(|epoch| epoch.is_none()).count() as u8
    }
}

/// The fields of a broker's last applied metadata image that its state does not retain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LastImage {
    /// The image's partition epoch. A leader may know a newer one from an AlterPartition response.
    pub partition_epoch: u8,
    /// `min.insync.replicas`, which only a leader uses.
    pub min_isr: u8,
}

impl LastImage {
    /// Extracts the fields from an image.
    pub fn in_image(image: &Image) -> Self {
        Self { partition_epoch: image.partition_epoch, min_isr: image.min_isr }
    }
}

/// The configuration that all actors share; an actor's id determines its kind.
#[derive(Clone, Debug)]
pub struct NodeActor {
    /// The protocol's decisions.
    pub rules: Rules,
    /// `min.insync.replicas` at the start.
    pub min_isr: u8,
    /// The controller's election settings.
    pub policy: Policy,
    /// How time passes.
    pub clock: Clock,
    /// The number of brokers. Node 0 is the controller, the brokers follow, and the client is last.
    pub brokers: Node,
    /// How many of the brokers have a replica at the start.
    pub replicas: Node,
    /// If a second producer writes beside the idempotent one, the number of the latter's batches.
    pub batches: Option<u8>,
    /// Whether the metadata has the history by which replicas check each other.
    pub keeps_history: bool,
    /// How many epoch starts the controller keeps even if no replica needs them.
    pub kept_starts: NonZero<u8>,
    /// Whether a report can arrive after its sender has died.
    pub delays_reports: bool,
    /// The order in which elections prefer the replicas. Only a symmetry reduction changes it.
    pub preference: Order,
    /// The logs that an election in this step compares, if a rule reads them.
    pub logs: Vec<LogEnd>,
    /// The broker that decides, if a rule reads its id.
    pub(crate) me: Option<Node>,
}

impl NodeActor {
    /// Configures the actors for these bounds.
    pub fn new(rules: Rules, bounds: &Bounds) -> Self {
        let &Bounds { brokers, min_isr, clock, .. } = bounds;
        Self {
            rules,
            min_isr,
            policy: bounds.policy(),
            clock,
            brokers,
            replicas: bounds.replicas(),
            batches: bounds.has_two_producers().then_some(bounds.records),
            keeps_history: false,
            kept_starts: Elections::USUAL.kept_starts,
            delays_reports: false,
            preference: Order::default(),
            logs: Vec::new(),
            me: None,
        }
    }

    /// Returns the actor whose rules decide for this broker.
    pub fn at_broker(&self, me: Node) -> Cow<'_, Self> {
        if !self.rules.reads(Knowledge::Id) || self.me == Some(me) {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self { me: Some(me), ..self.clone() })
    }

    /// Returns a broker's facts, including those that the rules have declared.
    #[inline]
    pub fn facts(&self, broker: &BrokerView) -> BrokerFacts {
        let facts = BrokerFacts { id: self.me, ..BrokerFacts::of(broker) };
        if self.rules.reads(Knowledge::Progress) { facts.with_progress(broker) } else { facts }
    }

    /// Returns the facts of a broker that this image has just made a follower.
    pub(crate) fn facts_on_following(
        &self,
        me: Node,
        broker: &BrokerView,
        image: &Image,
    ) -> BrokerFacts {
        let facts = self.facts(broker);
        let is_declared = self.rules.reads(Knowledge::Membership);
        if is_declared { facts.with_membership(me, image) } else { facts }
    }

    /// Whether the controller compares logs once ISR and ELR are empty (rule Y3).
    pub fn elects_by_logs(&self) -> bool {
        self.policy.elr == Elr::On
            && self.policy.unclean == Unclean::Forbidden
            && self.rules.elects_by_logs()
    }
}

/// An actor's state.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum NodeState {
    Controller(#[serde(deserialize_with = "klog_trace::json::parse")] ControllerView),
    Broker(#[serde(deserialize_with = "klog_trace::json::parse")] BrokerView),
    Client(Client),
}

impl NodeState {
    /// The state of the broker, if the node is one.
    pub fn broker(&self) -> Option<&BrokerView> {
        if let Self::Broker(broker) = self { Some(broker) } else { None }
    }

    /// The state of the controller, if the node is the controller.
    pub fn controller(&self) -> Option<&ControllerView> {
        if let Self::Controller(controller) = self { Some(controller) } else { None }
    }
}

/// Messages an actor sends in one reaction, in order.
pub type Outbox = Out<NodeActor>;

/// The actor id of a node.
pub fn id(node: Node) -> Id {
    Id::from(usize::from(node))
}

/// The node of an actor id.
pub fn node(id: Id) -> Node {
    usize::from(id) as Node
}

impl Actor for NodeActor {
    type Msg = Event;
    type Timer = ();
    type State = NodeState;
    type Storage = ();
    type Random = ();

    fn on_start(&self, me: Id, _: &Option<()>, out: &mut Outbox) -> NodeState {
        match node(me) {
            CONTROLLER => NodeState::Controller(controller::initial(self)),
            me if me <= self.brokers => NodeState::Broker(broker::initial(self, me, out)),
            _ => NodeState::Client(Client::default()),
        }
    }

    fn on_msg(
        &self,
        me: Id,
        state: &mut Cow<'_, NodeState>,
        src: Id,
        event: Event,
        out: &mut Outbox,
    ) {
        let src = node(src);

        // `batches` is set only if a plain producer writes beside the idempotent one.
        match (state.to_mut(), self.batches) {
            (NodeState::Controller(view), _) => controller::on_event(self, view, src, event, out),
            (NodeState::Broker(view), None) => {
                broker::on_event(self, node(me), view, src, event, out);
            }
            (NodeState::Broker(view), Some(batches)) => {
                let actor = &self.at_broker(node(me));
                TwoProducers { actor, batches }.at_broker(node(me), view, src, event, out);
            }
            (NodeState::Client(client), None) => client.react(&event, out),
            (NodeState::Client(client), Some(batches)) => {
                TwoProducers { actor: self, batches }.at_client(client, &event, out);
            }
        }
    }
}

/// All producers as one actor, which numbers its values 1, 2, 3, ...
///
/// A produce and its response are delivered instantly, which hides no violation. A request in
/// flight is equivalent to one that has not been sent yet. Checking a response when it is sent is
/// stricter than checking it when it arrives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Client {
    /// How many values were appended, or may have been.
    pub produced: u8,
}

impl Client {
    /// Issues the next produce, or handles a response.
    pub fn react(&mut self, event: &Event, out: &mut Outbox) {
        match *event {
            Event::Produce { to, acks, .. } => {
                self.produced += 1;
                out.send(id(to), Event::Produce { to, acks, value: self.produced });
            }
            // The produce was rejected before the append, so the next attempt reuses the value.
            Event::Answer(response)
                if response.offset.is_none() && response.value == self.produced =>
            {
                self.produced -= 1;
            }
            _ => {}
        }
    }
}
