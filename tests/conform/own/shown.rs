//! What somebody's brokers show together, for the properties to judge.

use klog_model::row::Row as _;
use klog_model::system::{Outcome, System};
use klog_trace::action::Node;
use klog_trace::view::Policy;
use klog_trace::{Action, BrokerView, ControllerView, Ghost, Told, World};

use super::beside::Brokers;
use super::{Broker, Consumers};

/// Every broker as it shows itself, beside the controller that is played.
#[derive(Clone)]
pub struct Shown {
    told: Told,
    /// What each broker tells consumers, if it says so; else it is taken from its view.
    consumers: Vec<Option<Consumers>>,
}

impl Shown {
    /// Before the first step.
    pub fn first<B: Broker>(system: &System, brokers: &Brokers<B>) -> Self {
        let controller = system.initial().controller().clone();
        let (policy, ghost) = (system.bounds.policy(), Ghost::default());
        let told = Told { brokers: brokers.views(), controller, policy, ghost };
        Self { told, consumers: brokers.consumers() }
    }

    /// After one more step.
    #[must_use]
    pub fn then<B: Broker>(
        &self,
        brokers: &Brokers<B>,
        action: Action,
        outcome: &Outcome<'_>,
    ) -> Self {
        let controller = outcome.row.controller().clone();
        let told = Told { brokers: brokers.views(), controller, ..self.told.clone() };
        let mut after = Self { told, consumers: brokers.consumers() };
        if let Some(ghost) = self.ghost().after(self, &after, action, &outcome.answers) {
            after.told.ghost = ghost;
        }
        after
    }

    fn consumers(&self, broker: Node) -> Option<Consumers> {
        self.consumers[usize::from(broker) - 1]
    }
}

impl World for Shown {
    fn brokers(&self) -> Node {
        self.told.brokers()
    }

    fn broker(&self, broker: Node) -> &BrokerView {
        self.told.broker(broker)
    }

    fn controller(&self) -> &ControllerView {
        self.told.controller()
    }

    fn policy(&self) -> Policy {
        self.told.policy()
    }

    fn ghost(&self) -> &Ghost {
        self.told.ghost()
    }

    fn readable(&self, broker: Node) -> u8 {
        self.consumers(broker).map_or(self.told.readable(broker), |told| told.readable)
    }

    fn told_end(&self, broker: Node) -> Option<u8> {
        self.consumers(broker).map_or(self.told.told_end(broker), |told| told.end)
    }
}
