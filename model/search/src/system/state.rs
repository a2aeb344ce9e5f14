//! The global state of the model, and its accessors.
//!
//! The engine calls a node's state its `local`, and the ghost state its `world`. Here the trait
//! `World` is something else: all that a property may ask about a state.

use klog_model::broker::leo;
use klog_model::node::{Client, NodeState};
use klog_trace::action::Node;
use klog_trace::view::{Policy, ProcessState, Role};
use klog_trace::{Acks, BrokerView, ControllerView, Ghost, Image, World};

use crate::system::Partition;
use crate::system::budgets::Budgets;
use crate::system::network;

/// A global state: the nodes (the controller, the brokers from 1 on, the clients), the network, the
/// remaining budgets and the *ghost*, which holds the history variables. The engine stores a state
/// as a *row* of `u32` words.
pub type State<'a> = levelwise::system::State<'a, Partition>;

/// Typed access to the components of a [`State`].
pub trait StateExt<'a> {
    /// The broker's state.
    fn broker(&self, n: Node) -> &'a BrokerView;

    /// The controller's state.
    fn controller(&self) -> &'a ControllerView;

    /// The clients' state.
    fn client(&self) -> &'a Client;

    /// The history variables, such as which records were committed.
    fn ghost(&self) -> &'a Ghost;

    /// The remaining budgets.
    fn budgets(&self) -> Budgets;

    /// Whether the node's process runs.
    fn is_reachable(&self, n: Node) -> bool;

    /// Whether the broker has applied metadata since it started.
    fn has_metadata(&self, n: Node) -> bool;

    /// The leader epoch of the newest metadata record that this broker has queued or applied.
    fn last_published(&self, n: Node) -> Option<u8>;
}

impl<'a> StateExt<'a> for State<'a> {
    #[inline]
    fn broker(&self, n: Node) -> &'a BrokerView {
        match self.local(n.into()) {
            NodeState::Broker(broker) => broker,
            _ => unreachable!("it is a broker"),
        }
    }

    #[inline]
    fn controller(&self) -> &'a ControllerView {
        match self.local(0) {
            NodeState::Controller(controller) => controller,
            _ => unreachable!("0 is the controller"),
        }
    }

    #[inline]
    fn client(&self) -> &'a Client {
        match self.local(self.actors() - 1) {
            NodeState::Client(client) => client,
            _ => unreachable!("the last node is the client"),
        }
    }

    fn ghost(&self) -> &'a Ghost {
        self.world()
    }

    #[inline]
    fn budgets(&self) -> Budgets {
        Budgets::in_state(self.plain_words())
    }

    #[inline]
    fn is_reachable(&self, n: Node) -> bool {
        n == klog_trace::action::CONTROLLER || self.broker(n).life == ProcessState::Up
    }

    #[inline]
    fn has_metadata(&self, n: Node) -> bool {
        !matches!(self.broker(n).role, Role::None)
    }

    fn last_published(&self, n: Node) -> Option<u8> {
        let newest: Option<&Image> =
            network::unread(self, n).next_back().map(|record| network::image_of(record));
        newest.map(|image| image.leader_epoch).or_else(|| self.broker(n).role.epoch())
    }
}

/// The broker's leader epoch, if it is newer than `epoch`.
pub(crate) fn newer_than(broker: &BrokerView, epoch: u8) -> Option<u8> {
    broker.role.epoch().filter(|own_epoch| *own_epoch > epoch)
}

/// The view of a state on which properties are evaluated.
#[derive(Clone, Copy)]
#[expect(missing_docs, reason = "the names say it")]
pub struct StateView<'b, 'a> {
    pub row: &'b State<'a>,
    pub partition: &'b Partition,
    pub names_stale_truncation: bool,
}

impl World for StateView<'_, '_> {
    fn brokers(&self) -> Node {
        self.partition.bounds.brokers
    }
    #[inline]
    fn broker(&self, broker: Node) -> &BrokerView {
        self.row.broker(broker)
    }
    #[inline]
    fn controller(&self) -> &ControllerView {
        self.row.controller()
    }
    fn policy(&self) -> Policy {
        self.partition.policy
    }
    fn ghost(&self) -> &Ghost {
        self.row.world()
    }
    fn acks(&self) -> &[Acks] {
        &self.partition.bounds.acks
    }
    fn appended(&self) -> u8 {
        self.row.client().produced
    }
    fn elects_only_intact_logs(&self) -> bool {
        self.partition.elects_only_intact_logs
    }
    fn drops_after_flush(&self) -> bool {
        self.partition.drops_after_flush
    }
    fn names_stale_truncation(&self) -> bool {
        self.names_stale_truncation
    }
    fn always_recovers(&self) -> bool {
        self.partition.always_recovers
    }
    fn readable(&self, broker: Node) -> u8 {
        let view = self.row.broker(broker);
        self.partition.actor.rules.readable(view.hw, leo(view), view.leads().is_some())
    }
    fn told_end(&self, broker: Node) -> Option<u8> {
        let view = self.row.broker(broker);
        let Role::Leader { epoch_start, .. } = view.role else { return None };
        let actor = self.partition.actor_of(broker);
        actor.rules.reported_end_offset(view.hw, epoch_start, actor.facts(view))
    }
    fn loaded(&self, broker: Node) -> Option<u8> {
        let view = self.row.broker(broker);
        view.leads()?;
        let actor = self.partition.actor_of(broker);
        actor.rules.loaded_offset(view.hw, leo(view), actor.facts(view))
    }
}
