//! Hashes a component of a state into one value per broker, independently of the broker's id.
//!
//! Each function removes the broker ids from a copy of the component, and hashes all that remains.
//! A new field is therefore included automatically, unless it is cleared here.
//!
//! Whatever a component says about broker `n` goes into that broker's hash. So renaming the brokers
//! only permutes the hashes, which lets a search recognize symmetric states.

use std::hash::Hash;
use std::mem::take;

use klog_model::node::NodeState;
use klog_model::order::NODES;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::message::Member;
use klog_trace::view::{BrokerState, Role};
use klog_trace::{BrokerView, Ghost, Image, Message};
use levelwise::fingerprint::{mix, of_value};

use crate::system::network::QueueItem;

/// The parts of a state that its fingerprint covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    All,
    /// Omits the parts that cannot affect a loss: delayed produces, ghost state other than the
    /// committed records, and a follower's copy of the metadata that only leaders use.
    Loss,
}

/// What one component of a state says about each broker, as hashes.
#[derive(Clone, Copy)]
pub struct Traits {
    /// One hash per broker. The controller's entry covers the data that refers to no broker.
    pub by_node: [u64; NODES],
    /// Changes with each field, so that equal values in different fields hash differently.
    salt: u64,
    brokers: Node,
    detail: Detail,
}

impl Traits {
    pub fn new(brokers: Node, detail: Detail, seed: u64) -> Self {
        Self { by_node: [0; NODES], salt: mix(!seed), brokers, detail }
    }

    /// Adds one field to the hashes. `values` has an entry for each node that the field mentions.
    fn field(&mut self, values: impl IntoIterator<Item = (Node, u64)>) {
        self.salt = mix(!self.salt);
        for (node, value) in values {
            let hash = &mut self.by_node[usize::from(node)];
            *hash = hash.wrapping_add(mix(self.salt ^ value));
        }
    }

    /// Adds a field that only names nodes, such as the leader or the ISR.
    pub fn mentions(&mut self, nodes: impl IntoIterator<Item = Node>) {
        self.field(nodes.into_iter().map(|n| (n, 0)));
    }

    /// Adds what remains of a value once its broker ids have been removed.
    fn remainder(&mut self, value: &impl Hash) {
        self.field([(CONTROLLER, of_value(value, self.salt))]);
    }

    /// Returns a function that maps all initial broker epochs to one value. A broker's initial
    /// epoch equals its id, and is compared only with later epochs of the same broker.
    fn epoch_normalizer(&self) -> impl Fn(u8) -> u8 + Copy + use<> {
        let brokers = self.brokers;
        move |epoch| epoch.max(brokers)
    }

    fn members(&mut self, members: Vec<Member>) {
        let normalize = self.epoch_normalizer();
        self.field(members.into_iter().map(|(broker, broker_epoch)| {
            let broker_epoch = broker_epoch.map_or(0, normalize);
            (broker, broker_epoch.into())
        }));
    }

    fn sessions(&mut self, states: Vec<BrokerState>) {
        let normalize = self.epoch_normalizer();
        let pack = |BrokerState { epoch, state }| u64::from(normalize(epoch)) << 8 | state as u64;
        self.field((1..).zip(states.into_iter().map(pack)));
    }

    fn image(&mut self, mut image: Image) {
        self.mentions(image.leader.take());
        self.mentions(image.last_leader.take());
        self.mentions(take(&mut image.isr));
        self.mentions(take(&mut image.elr));
        self.sessions(take(&mut image.brokers));
        self.remainder(&image);
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn node(&mut self, me: Node, node: &NodeState) {
        match node {
            NodeState::Controller(controller) => {
                self.remainder(&("controller", controller.last_broker_epoch));
                self.mentions(controller.last_known_elr.iter().copied());
                self.image(controller.image.clone());
                if let Some(mut dispute) = controller.dispute {
                    self.mentions([take(&mut dispute.accused)]);
                    self.remainder(&dispute);
                }
                if let Some(old) = &controller.old {
                    self.image(old.clone());
                }
            }
            NodeState::Broker(broker) => self.broker(me, broker.clone()),
            NodeState::Client(_) => self.remainder(node),
        }
    }

    /// Adds the state of broker `me`. Each `take` removes a field that has broker ids.
    fn broker(&mut self, me: Node, mut broker: BrokerView) {
        let normalize = self.epoch_normalizer();
        let salt = self.salt;
        self.mentions([me]);

        broker.broker_epoch = normalize(broker.broker_epoch);
        // Neither the delayed produces nor a follower's partition epoch can affect a loss.
        if self.detail == Detail::Loss {
            broker.waiting.clear();
            if broker.leads().is_none() {
                broker.partition_epoch = 0;
            }
        }

        match &mut broker.role {
            Role::None => {}
            Role::Follower { leader, .. } => self.mentions(leader.take()),
            Role::Leader { isr, pending, followers, known, .. } => {
                self.mentions(take(isr));
                let proposed = pending.as_mut().map(|proposal| take(&mut proposal.isr));
                // The pending proposal's members, the registrations that the leader knows, and each
                // follower's progress all go into the hash of the broker that they are about.
                self.members(proposed.unwrap_or_default());
                self.sessions(take(known));
                self.field(followers.drain(..).map(|mut follower| {
                    follower.broker_epoch = follower.broker_epoch.map(normalize);
                    let id = take(&mut follower.broker);
                    (id, of_value(&follower, salt))
                }));
            }
        }
        self.remainder(&broker);
    }

    pub fn ghost(&mut self, ghost: &Ghost) {
        if self.detail == Detail::Loss {
            return self.remainder(&("ghost", &ghost.committed));
        }

        // In these sets of brokers, bit 0 stands for broker 1.
        let mut ghost = ghost.clone();
        for set in ghost.lost.iter_mut().chain(&mut ghost.held).map(take) {
            self.mentions((1..=self.brokers).filter(|n| set >> (n - 1) & 1 != 0));
        }
        self.remainder(&ghost);
    }

    pub fn item(&mut self, item: &QueueItem) {
        match item {
            QueueItem::Record(n, image) => {
                self.mentions([*n]);
                if self.detail == Detail::Loss && image.leader != Some(*n) {
                    self.mentions(image.leader);
                    self.remainder(&("record", image.leader_epoch, image.min_isr));
                } else {
                    self.image(Image::clone(image));
                }
            }
            QueueItem::Applied(n, last) => {
                self.mentions([*n]);
                self.remainder(&("applied", last));
            }
            QueueItem::Message(flight) => {
                self.mentions([flight.envelope.from]);
                self.mentions([flight.envelope.to]);
                self.remainder(&(flight.connection, flight.is_out));
                self.message(Message::clone(&flight.envelope.message));
            }
        }
    }

    fn message(&mut self, mut message: Message) {
        let normalize = self.epoch_normalizer();
        match &mut message {
            Message::Fetch { broker_epoch, .. } => *broker_epoch = normalize(*broker_epoch),
            Message::AlterPartition { broker_epoch, isr, .. } => {
                *broker_epoch = normalize(*broker_epoch);
                self.members(take(isr));
            }
            Message::AlterPartitionAnswer { isr, .. } => self.mentions(take(isr)),
            Message::FetchAnswer { .. }
            | Message::EpochEnd { .. }
            | Message::EpochEndAnswer { .. } => {}
        }
        self.remainder(&message);
    }
}
