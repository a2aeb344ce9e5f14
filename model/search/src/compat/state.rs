//! The global state as the releases up to 0.2 had it.
//!
//! Its types are *closed*: they have exactly the released fields. `to_open` converts a value to
//! today's *open* type, and `released` converts it back. The closed controller has no field for the
//! last known ELR. So a closed state keeps that as a bit mask in the top byte of the last of its
//! *words*, the integers that hold its budgets.
//!
//! A state consists of the `locals`, which are the states of the controller, the brokers and the
//! client in that order, of the `world` with the history variables, of the words, and of the
//! messages in flight. The engine's `Start` holds these components.

use klog_terms::compat::action::Node;
use klog_terms::compat::view::{Policy, ProcessState, Role};
use klog_terms::compat::{
    Action, BrokerView, ControllerView, Ghost, Released as _, World, released,
};
use levelwise::system::Start;

use super::network;
use super::node::{Client, NodeActor, NodeState};
use super::system::Partition;
use crate::system as today;
pub use crate::system::budgets::Budgets;
use crate::system::state::StateExt as _;
use klog_protocol::broker::{isr, leo};
use klog_protocol::node::NodeState as OpenNode;
use klog_protocol::rules::BrokerFacts;

pub type State<'a> = levelwise::system::State<'a, Partition>;

/// The position of broker 1's bit in the last word. The other brokers' bits follow it.
const LAST_KNOWN_ELR: u8 = 24;
/// The bits of the last word that hold budgets.
const BUDGET_BITS: u32 = (1 << LAST_KNOWN_ELR) - 1;
/// The most brokers for which the top byte has a bit.
const MAX_BROKERS: Node = 8;

/// Returns the components of the closed state that stands for an open one.
#[inline]
pub(super) fn closed_parts(state: &today::state::State<'_>) -> Start<Partition> {
    let mut words = state.budgets().words();
    for replica in &state.controller().last_known_elr {
        words[Budgets::WORDS - 1] |= 1 << (LAST_KNOWN_ELR + replica - 1);
    }
    Start {
        locals: (0..state.actors()).map(|actor| released(state.local(actor))).collect(),
        world: released(state.world()),
        words: words.into(),
        messages: state.in_flight().iter().map(|flight| released(flight.message())).collect(),
    }
}

/// Returns the state of `system` that a closed state stands for.
#[inline]
pub(super) fn opened<'a>(system: &'a today::System, state: &State<'_>) -> today::state::State<'a> {
    let mut locals: Vec<_> =
        (0..state.actors()).map(|actor| state.local(actor).to_open()).collect();

    // Take the last known ELR out of the last word.
    let mut words = state.plain_words().to_vec();
    let elr_bits = words[Budgets::WORDS - 1] >> LAST_KNOWN_ELR;
    words[Budgets::WORDS - 1] &= BUDGET_BITS;

    // A closed state always has every word. An open one leaves out the last words, if its search
    // never uses the budgets in them.
    let open_words = levelwise::system::System::words(system.space().system());
    words.truncate(open_words);

    if let OpenNode::Controller(controller) = &mut locals[0] {
        let is_member = |broker: &Node| elr_bits >> (broker - 1) & 1 == 1;
        controller.last_known_elr = (1..=MAX_BROKERS).filter(is_member).collect();
    }

    let messages = state.in_flight().iter().map(|flight| flight.message().to_open()).collect();
    system.space().assemble(Start { locals, world: state.world().to_open(), words, messages })
}

impl Budgets {
    /// [`Self::charge`] for a closed action.
    #[inline]
    pub fn spend(&mut self, action: Action) {
        self.charge(action.to_open());
    }
}

pub trait StateExt<'a> {
    fn broker(&self, n: Node) -> &'a BrokerView;
    fn controller(&self) -> &'a ControllerView;
    fn client(&self) -> &'a Client;
    fn ghost(&self) -> &'a Ghost;
    fn budgets(&self) -> Budgets;
    fn is_reachable(&self, n: Node) -> bool;
    fn can_shrink(&self, actor: &NodeActor, n: Node) -> bool;
    fn has_metadata(&self, n: Node) -> bool;
    /// The leader epoch of the newest metadata record that this broker has queued or applied.
    fn last_published(&self, n: Node) -> Option<u8>;
}

impl<'a> StateExt<'a> for State<'a> {
    #[inline]
    fn broker(&self, n: Node) -> &'a BrokerView {
        let NodeState::Broker(broker) = self.local(n.into()) else { panic!("{n} is no broker") };
        broker
    }

    #[inline]
    fn controller(&self) -> &'a ControllerView {
        let NodeState::Controller(controller) = self.local(0) else { unreachable!() };
        controller
    }

    #[inline]
    fn client(&self) -> &'a Client {
        let NodeState::Client(client) = self.local(self.actors() - 1) else { unreachable!() };
        client
    }

    #[inline]
    fn ghost(&self) -> &'a Ghost {
        self.world()
    }

    #[inline]
    fn budgets(&self) -> Budgets {
        Budgets::in_state(self.plain_words())
    }

    #[inline]
    fn is_reachable(&self, n: Node) -> bool {
        n == klog_terms::compat::action::CONTROLLER || self.broker(n).life == ProcessState::Up
    }

    #[inline]
    fn can_shrink(&self, actor: &NodeActor, n: Node) -> bool {
        isr::shrunk_isr(&actor.opened(), &self.broker(n).to_open()).is_some()
    }

    #[inline]
    fn has_metadata(&self, n: Node) -> bool {
        self.broker(n).role != Role::None
    }

    #[inline]
    fn last_published(&self, n: Node) -> Option<u8> {
        let newest = network::unread(self, n).next_back().map(network::image_of);
        newest.map(|image| image.leader_epoch).or_else(|| self.broker(n).role.epoch())
    }
}

/// The view of a state on which properties are evaluated.
#[derive(Clone, Copy)]
pub struct StateView<'b, 'a> {
    pub row: &'b State<'a>,
    pub partition: &'b Partition,
}

impl World for StateView<'_, '_> {
    #[inline]
    fn brokers(&self) -> Node {
        self.partition.open().bounds.brokers
    }

    #[inline]
    fn broker(&self, broker: Node) -> &BrokerView {
        self.row.broker(broker)
    }

    #[inline]
    fn controller(&self) -> &ControllerView {
        self.row.controller()
    }

    #[inline]
    fn policy(&self) -> Policy {
        self.partition.open().actor.policy
    }

    #[inline]
    fn ghost(&self) -> &Ghost {
        self.row.world()
    }

    #[inline]
    fn always_recovers(&self) -> bool {
        self.partition.open().always_recovers
    }

    /// The offset below which consumers may read from this broker.
    #[inline]
    fn readable(&self, broker: Node) -> u8 {
        let view = &self.row.broker(broker).to_open();
        self.partition.open().actor.rules.readable(view.hw, leo(view), view.leads().is_some())
    }

    /// The latest offset that a leader reports to a ListOffsets request, if it reports one.
    #[inline]
    fn told_end(&self, broker: Node) -> Option<u8> {
        let view = &self.row.broker(broker).to_open();
        let Role::Leader { epoch_start, .. } = view.role else { return None };
        let rules = &self.partition.open().actor.rules;
        rules.reported_end_offset(view.hw, epoch_start, BrokerFacts::of(view))
    }

    /// The offset up to which a group coordinator on this leader has loaded the log.
    #[inline]
    fn loaded(&self, broker: Node) -> Option<u8> {
        let view = &self.row.broker(broker).to_open();
        view.leads()?;
        self.partition.open().actor.rules.loaded_offset(view.hw, leo(view), BrokerFacts::of(view))
    }
}
