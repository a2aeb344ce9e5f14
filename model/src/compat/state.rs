//! The closed state. It keeps the last known ELR in the last byte of its budgets.

use klog_trace::action::Node;
use klog_trace::view::{Policy, ProcessState, Role};
use klog_trace::{Action, BrokerView, ControllerView, Ghost, Released as _, World, released};
use levelwise::system::Start;

use super::network;
use super::node::{Client, NodeActor, NodeState};
use super::system::Partition;
use crate::open::protocol::broker::{isr, leo};
use crate::open::protocol::node::NodeState as OpenNode;
use crate::open::protocol::rules::BrokerFacts;
use crate::open::system as open;
pub use crate::open::system::budgets::Budgets;
use crate::open::system::state::StateExt as _;

pub type State<'a> = levelwise::system::State<'a, Partition>;

/// The position of broker 1's bit in the last word.
const LAST_KNOWN_ELR: u8 = 24;

/// Returns the components of the closed state that stands for an open one.
#[inline]
pub(super) fn closed_parts(state: &open::state::State<'_>) -> Start<Partition> {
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
pub(super) fn opened<'a>(system: &'a open::System, state: &State<'_>) -> open::state::State<'a> {
    let mut locals: Vec<_> =
        (0..state.actors()).map(|actor| state.local(actor).to_open()).collect();
    let mut words = state.plain_words().to_vec();
    let known = words[Budgets::WORDS - 1] >> LAST_KNOWN_ELR;
    words[Budgets::WORDS - 1] ^= known << LAST_KNOWN_ELR;
    words.truncate(levelwise::system::System::words(system.space().system()));
    if let OpenNode::Controller(controller) = &mut locals[0] {
        controller.last_known_elr = (1..=8).filter(|n| known >> (n - 1) & 1 == 1).collect();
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
    fn last_published(&self, n: Node) -> Option<u8>;
}

impl<'a> StateExt<'a> for State<'a> {
    fn broker(&self, n: Node) -> &'a BrokerView {
        let NodeState::Broker(broker) = self.local(n.into()) else { panic!("{n} is no broker") };
        broker
    }

    fn controller(&self) -> &'a ControllerView {
        let NodeState::Controller(controller) = self.local(0) else { unreachable!() };
        controller
    }

    fn client(&self) -> &'a Client {
        let NodeState::Client(client) = self.local(self.actors() - 1) else { unreachable!() };
        client
    }

    fn ghost(&self) -> &'a Ghost {
        self.world()
    }

    fn budgets(&self) -> Budgets {
        Budgets::in_state(self.plain_words())
    }

    fn is_reachable(&self, n: Node) -> bool {
        n == klog_trace::action::CONTROLLER || self.broker(n).life == ProcessState::Up
    }

    #[inline]
    fn can_shrink(&self, actor: &NodeActor, n: Node) -> bool {
        isr::shrunk_isr(&actor.opened(), &self.broker(n).to_open()).is_some()
    }

    fn has_metadata(&self, n: Node) -> bool {
        self.broker(n).role != Role::None
    }

    fn last_published(&self, n: Node) -> Option<u8> {
        let newest = network::unread(self, n).next_back().map(network::image_of);
        newest.map(|image| image.leader_epoch).or_else(|| self.broker(n).role.epoch())
    }
}

#[derive(Clone, Copy)]
pub struct StateView<'b, 'a> {
    pub row: &'b State<'a>,
    pub partition: &'b Partition,
}

impl World for StateView<'_, '_> {
    fn brokers(&self) -> Node {
        self.partition.open().bounds.brokers
    }

    fn broker(&self, broker: Node) -> &BrokerView {
        self.row.broker(broker)
    }

    fn controller(&self) -> &ControllerView {
        self.row.controller()
    }

    fn policy(&self) -> Policy {
        self.partition.open().actor.policy
    }

    fn ghost(&self) -> &Ghost {
        self.row.world()
    }

    fn always_recovers(&self) -> bool {
        self.partition.open().always_recovers
    }

    fn readable(&self, broker: Node) -> u8 {
        let view = &self.row.broker(broker).to_open();
        self.partition.open().actor.rules.readable(view.hw, leo(view), view.leads().is_some())
    }

    fn told_end(&self, broker: Node) -> Option<u8> {
        let view = &self.row.broker(broker).to_open();
        let Role::Leader { epoch_start, .. } = view.role else { return None };
        let rules = &self.partition.open().actor.rules;
        rules.reported_end_offset(view.hw, epoch_start, BrokerFacts::of(view))
    }

    fn loaded(&self, broker: Node) -> Option<u8> {
        let view = &self.row.broker(broker).to_open();
        view.leads()?;
        self.partition.open().actor.rules.loaded_offset(view.hw, leo(view), BrokerFacts::of(view))
    }
}
