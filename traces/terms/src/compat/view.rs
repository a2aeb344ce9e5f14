//! The closed states of a broker and of the controller, and the worlds that hold them.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `to_open` and `released`
//! convert between the two. A *world* is the state of the whole cluster, and its *ghost* state
//! holds the history variables.
//!
//! `closed!` defines a type together with its conversions. `as open` marks a field that is
//! converted too, and `else` gives values to the fields that only the open type has.
//! `same_methods!` forwards methods to the open type.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action::Node;
use super::convert::same_methods;
use super::trace::Start;
use super::{Acks, Action, ClientResponse, Ghost, Image, Released, Step, released};
use crate::is_default;
pub use crate::view::{
    BrokerState, DelayedProduce, EpochStart, FetchRecency, FollowerState, Outcome, PendingFlush,
    Policy, ProcessState, ProcessState as Life, Proposal, Record, Role, Session,
};

#[deprecated(note = "renamed to `PendingFlush`")]
pub type Flushing = PendingFlush;

#[deprecated(note = "renamed to `FetchRecency`")]
pub type Heard = FetchRecency;

#[deprecated(note = "renamed to `FollowerState`")]
pub type Progress = FollowerState;

#[deprecated(note = "renamed to `DelayedProduce`")]
pub type Waiting = DelayedProduce;

crate::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct BrokerView for crate::BrokerView {
        life: ProcessState,
        broker_epoch: u8,
        role: Role,
        partition_epoch: u8,
        log: Vec<Record>,
        #[serde(default, skip_serializing_if = "is_default")]
        log_start: u8,
        epochs: Vec<EpochStart>,
        hw: u8,
        hw_checkpoint: u8,
        proposed_at: Option<(u8, u8)>,
        waiting: Vec<DelayedProduce>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        diverged: Option<EpochStart>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        cut_off: Vec<Record>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        flushing: Option<PendingFlush>,
    } else {
        flushes_appends: false,
        flushed: 0,
        doubts_log_start: false,
        checks: None,
        objection: None,
        snapshot: None,
        late_report: None,
    }
}

same_methods! {
    BrokerView:
    fn known_min_isr(brokers: Node) -> Option<u8>;
    fn leads() -> Option<u8>;
}

impl BrokerView {
    pub fn records(&self) -> impl Iterator<Item = (usize, &Record)> {
        self.log.iter().enumerate().skip(self.log_start.into())
    }

    #[inline]
    pub fn first_difference(&self, other: &Self, upto: u8) -> Option<usize> {
        self.to_open().first_difference(&other.to_open(), upto)
    }
}

crate::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct ControllerView for crate::ControllerView {
        image: Image as open,
        last_broker_epoch: u8,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        old: Option<Image> as open,
    } else {
        last_known_elr: Vec::new(),
        dispute: None,
    }
}

pub trait World {
    fn brokers(&self) -> Node;
    fn broker(&self, broker: Node) -> &BrokerView;
    fn controller(&self) -> &ControllerView;
    fn policy(&self) -> Policy;
    fn ghost(&self) -> &Ghost;
    fn is_up(&self, broker: Node) -> bool {
        self.broker(broker).life == ProcessState::Up
    }
    fn log(&self, broker: Node) -> &[Record] {
        &self.broker(broker).log
    }
    fn hw(&self, broker: Node) -> u8 {
        self.broker(broker).hw
    }
    /// Whether the partition must return to a full ISR after any failures.
    fn always_recovers(&self) -> bool {
        false
    }
    fn readable(&self, broker: Node) -> u8 {
        self.hw(broker)
    }
    /// The latest offset that a leader reports to ListOffsets, once its high watermark has reached
    /// the start of its epoch (KIP-207).
    fn told_end(&self, broker: Node) -> Option<u8> {
        match self.broker(broker).role {
            Role::Leader { epoch_start, .. } if self.hw(broker) >= epoch_start => {
                Some(self.hw(broker))
            }
            _ => None,
        }
    }
    /// The offset up to which a group coordinator loads a leader's log, once all of it is
    /// committed.
    fn loaded(&self, broker: Node) -> Option<u8> {
        let hw = self.hw(broker);
        (self.leads(broker).is_some() && usize::from(hw) == self.log(broker).len()).then_some(hw)
    }
    fn leads(&self, broker: Node) -> Option<u8> {
        self.broker(broker).leads()
    }
    fn nodes(&self) -> std::ops::RangeInclusive<Node> {
        1..=self.brokers()
    }
    /// Whether the broker's registered incarnation is running or was shut down cleanly.
    fn is_intact(&self, broker: Node) -> bool {
        let BrokerView { life, broker_epoch, .. } = *self.broker(broker);
        let registered = self.controller().image.registered(broker).epoch;
        registered == broker_epoch && matches!(life, ProcessState::Up | ProcessState::Stopped)
    }
    fn leads_now(&self, broker: Node) -> bool {
        self.is_up(broker) && self.leads(broker) == Some(self.controller().image.leader_epoch)
    }
    fn min_isr(&self) -> u8 {
        let image = &self.controller().image;
        image.min_isr.min(image.replica_count())
    }
}

/// Presents a closed world as an open one.
pub fn open_world(world: &impl World) -> impl crate::World {
    Opened::new(world)
}

/// A closed world as an open one.
pub(super) struct Opened<'a, W> {
    world: &'a W,
    brokers: Vec<crate::BrokerView>,
    controller: crate::ControllerView,
    ghost: crate::Ghost,
    /// The `acks` settings that producers may use. A closed world does not know them, so they are
    /// acks=all unless the caller sets them.
    pub(super) acks: &'a [Acks],
    /// How many records leaders have appended. It is 0 unless the caller sets it.
    pub(super) appended: u8,
}

impl<'a, W: World> Opened<'a, W> {
    pub(super) fn new(world: &'a W) -> Self {
        let controller = world.controller().to_open();
        let brokers = (1..=world.brokers()).map(|n| world.broker(n).to_open()).collect();
        let ghost = world.ghost().to_open();
        Self { world, brokers, controller, ghost, acks: &[Acks::All], appended: 0 }
    }
}

impl<W: World> crate::World for Opened<'_, W> {
    fn broker(&self, broker: Node) -> &crate::BrokerView {
        &self.brokers[usize::from(broker) - 1]
    }

    fn controller(&self) -> &crate::ControllerView {
        &self.controller
    }

    fn ghost(&self) -> &crate::Ghost {
        &self.ghost
    }

    fn acks(&self) -> &[Acks] {
        self.acks
    }

    fn appended(&self) -> u8 {
        self.appended
    }

    // The closed world may have overridden the methods below, so it answers them itself.

    fn brokers(&self) -> Node {
        self.world.brokers()
    }

    fn policy(&self) -> Policy {
        self.world.policy()
    }

    fn is_up(&self, broker: Node) -> bool {
        self.world.is_up(broker)
    }

    fn log(&self, broker: Node) -> &[Record] {
        self.world.log(broker)
    }

    fn hw(&self, broker: Node) -> u8 {
        self.world.hw(broker)
    }

    fn always_recovers(&self) -> bool {
        self.world.always_recovers()
    }

    fn readable(&self, broker: Node) -> u8 {
        self.world.readable(broker)
    }

    fn told_end(&self, broker: Node) -> Option<u8> {
        self.world.told_end(broker)
    }

    fn loaded(&self, broker: Node) -> Option<u8> {
        self.world.loaded(broker)
    }

    fn leads(&self, broker: Node) -> Option<u8> {
        self.world.leads(broker)
    }

    fn nodes(&self) -> std::ops::RangeInclusive<Node> {
        self.world.nodes()
    }

    fn is_intact(&self, broker: Node) -> bool {
        self.world.is_intact(broker)
    }

    fn leads_now(&self, broker: Node) -> bool {
        self.world.leads_now(broker)
    }

    fn min_isr(&self) -> u8 {
        self.world.min_isr()
    }
}

#[derive(Clone, Debug)]
pub struct ClusterView {
    pub brokers: Vec<BrokerView>,
    pub controller: ControllerView,
    pub policy: Policy,
    pub ghost: Ghost,
}

impl Released for ClusterView {
    type Open = crate::ClusterView;

    fn to_open(&self) -> Self::Open {
        let mut view =
            Self::Open::new(self.brokers.to_open(), self.controller.to_open(), self.policy);
        view.ghost = self.ghost.to_open();
        view
    }

    fn from_open(open: &Self::Open) -> Self {
        Self {
            brokers: released(&open.brokers),
            controller: released(&open.controller),
            policy: open.policy,
            ghost: released(&open.ghost),
        }
    }
}

impl ClusterView {
    pub fn at(start: &Start, policy: Policy) -> Self {
        released(&crate::ClusterView::at(&start.to_open(), policy))
    }

    #[must_use]
    pub fn after(&self, step: &Step) -> Self {
        released(&self.to_open().after(&step.to_open()))
    }

    pub fn update_ghost(&mut self, action: Action, before: &Self, responses: &[ClientResponse]) {
        if let Some(ghost) = self.ghost.after(before, self, action, responses) {
            self.ghost = ghost;
        }
    }

    #[deprecated(note = "renamed to `update_ghost`")]
    pub fn remember(&mut self, action: Action, before: &Self, answers: &[ClientResponse]) {
        self.update_ghost(action, before, answers);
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
}
