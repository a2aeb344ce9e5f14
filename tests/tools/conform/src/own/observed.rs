//! The brokers under test and the model's controller, as a world in which properties are checked.

use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node;
use klog_trace::view::Policy;
use klog_trace::{Action, BrokerView, ClientResponse, ClusterView, ControllerView, Ghost, World};

use super::ConsumerOffsets;

#[derive(Clone)]
pub struct ObservedWorld {
    view: ClusterView,
    /// The offsets that each broker exposes to consumers. For `None`, they are derived from the
    /// broker's state.
    consumers: Vec<Option<ConsumerOffsets>>,
}

impl ObservedWorld {
    /// The world before the first step.
    pub fn new(
        system: &System,
        brokers: Vec<BrokerView>,
        consumers: Vec<Option<ConsumerOffsets>>,
    ) -> Self {
        let controller = system.initial().controller().clone();
        Self { view: ClusterView::new(brokers, controller, system.bounds.policy()), consumers }
    }

    /// The world after a step, which has taken the model to the state `model`.
    #[must_use]
    pub fn after(
        &self,
        action: Action,
        model: &State<'_>,
        brokers: Vec<BrokerView>,
        consumers: Vec<Option<ConsumerOffsets>>,
        answers: &[ClientResponse],
    ) -> Self {
        let mut view = self.view.clone();
        view.brokers = brokers;
        view.controller = model.controller().clone();
        let mut after = Self { view, consumers };
        if let Some(ghost) = self.ghost().after(self, &after, action, answers) {
            after.view.ghost = ghost;
        }
        after
    }

    /// The world after a broker has responded to a delayed produce.
    #[must_use]
    pub fn after_response(&self, broker: Node, response: ClientResponse) -> Self {
        let mut after = self.clone();
        after.view.update_ghost(Action::Verdict { broker }, &self.view, &[response]);
        after
    }

    fn consumers(&self, broker: Node) -> Option<ConsumerOffsets> {
        self.consumers[usize::from(broker) - 1]
    }
}

impl World for ObservedWorld {
    fn brokers(&self) -> Node {
        self.view.brokers()
    }

    fn broker(&self, broker: Node) -> &BrokerView {
        self.view.broker(broker)
    }

    fn controller(&self) -> &ControllerView {
        self.view.controller()
    }

    fn policy(&self) -> Policy {
        self.view.policy()
    }

    fn ghost(&self) -> &Ghost {
        self.view.ghost()
    }

    fn readable(&self, broker: Node) -> u8 {
        self.consumers(broker).map_or(self.view.readable(broker), |offsets| offsets.readable)
    }

    fn told_end(&self, broker: Node) -> Option<u8> {
        self.consumers(broker).map_or(self.view.told_end(broker), |offsets| offsets.end)
    }
}
