//! Hashes a component of a state into one value per broker, independently of the broker's id.
//!
//! Each function removes the broker ids from a copy of the component, and hashes all that remains.
//! A new field is therefore included automatically, unless it is cleared here.

use std::hash::Hash;
use std::mem::take;

use klog_protocol::node::NodeState;
use klog_protocol::order::NODES;
use klog_terms::action::{CONTROLLER, Node};
use klog_terms::message::Member;
use klog_terms::view::{BrokerState, Role};
use klog_terms::{BrokerView, Ghost, Image, Message};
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

#[derive(Clone, Copy)]
pub struct Traits {
    /// One hash per broker. The controller's entry covers the data that refers to no broker.
    pub of: [u64; NODES],
    /// Changes with each field, so that equal values in different fields hash differently.
    salt: u64,
    brokers: Node,
    detail: Detail,
}

impl Traits {
    pub fn new(brokers: Node, detail: Detail, seed: u64) -> Self {
        Self { of: [0; NODES], salt: mix(!seed), brokers, detail }
    }

    /// Adds one field to the hashes. `values` has an entry for each node that the field mentions.
    fn field(&mut self, values: impl IntoIterator<Item = (Node, u64)>) {
        self.salt = mix(!self.salt);
        for (n, value) in values {
            let of = &mut self.of[usize::from(n)];
            *of = of.wrapping_add(mix(self.salt ^ value));
        }
    }

    pub fn names(&mut self, nodes: impl IntoIterator<Item = Node>) {
        self.field(nodes.into_iter().map(|n| (n, 0)));
    }

    fn rest(&mut self, value: &impl Hash) {
        self.field([(CONTROLLER, of_value(value, self.salt))]);
    }

    /// Returns a function that maps all initial broker epochs to one value. A broker's initial
    /// epoch equals its id, and is compared only with later epochs of the same broker.
    fn epoch(&self) -> impl Fn(u8) -> u8 + Copy + use<> {
        let brokers = self.brokers;
        move |epoch| epoch.max(brokers)
    }

    fn members(&mut self, members: Vec<Member>) {
        let epoch = self.epoch();
        self.field(members.into_iter().map(|(n, it)| (n, it.map_or(0, epoch).into())));
    }

    fn sessions(&mut self, states: Vec<BrokerState>) {
        let of = self.epoch();
        let number = |BrokerState { epoch, state }| u64::from(of(epoch)) << 8 | state as u64;
        self.field((1..).zip(states.into_iter().map(number)));
    }

    fn image(&mut self, mut image: Image) {
        self.names(image.leader.take());
        self.names(image.last_leader.take());
        self.names(take(&mut image.isr));
        self.names(take(&mut image.elr));
        self.sessions(take(&mut image.brokers));
        self.rest(&image);
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn node(&mut self, me: Node, node: &NodeState) {
        match node {
            NodeState::Controller(controller) => {
                self.rest(&("controller", controller.last_broker_epoch));
                self.names(controller.last_known_elr.iter().copied());
                self.image(controller.image.clone());
                if let Some(mut dispute) = controller.dispute {
                    self.names([take(&mut dispute.accused)]);
                    self.rest(&dispute);
                }
                controller.old.iter().for_each(|old| self.image(old.clone()));
            }
            NodeState::Broker(broker) => self.broker(me, broker.clone()),
            NodeState::Client(_) => self.rest(node),
            _ => unreachable!("a new variant needs an arm here"),
        }
    }

    fn broker(&mut self, me: Node, mut broker: BrokerView) {
        let (epoch, salt) = (self.epoch(), self.salt);
        self.names([me]);
        broker.broker_epoch = epoch(broker.broker_epoch);
        if self.detail == Detail::Loss {
            broker.waiting.clear();
            broker.partition_epoch = broker.leads().map_or(0, |_| broker.partition_epoch);
        }
        match &mut broker.role {
            Role::None => {}
            Role::Follower { leader, .. } => self.names(leader.take()),
            Role::Leader { isr, pending, followers, known, .. } => {
                self.names(take(isr));
                self.members(pending.as_mut().map(|it| take(&mut it.isr)).unwrap_or_default());
                self.sessions(take(known));
                self.field(followers.drain(..).map(|mut it| {
                    it.broker_epoch = it.broker_epoch.map(epoch);
                    (take(&mut it.broker), of_value(&it, salt))
                }));
            }
        }
        self.rest(&broker);
    }

    pub fn ghost(&mut self, ghost: &Ghost) {
        if self.detail == Detail::Loss {
            return self.rest(&("ghost", &ghost.committed));
        }
        let mut ghost = ghost.clone();
        for set in ghost.lost.iter_mut().chain(&mut ghost.held).map(take) {
            self.names((1..=self.brokers).filter(|n| set >> (n - 1) & 1 != 0));
        }
        self.rest(&ghost);
    }

    pub fn item(&mut self, item: &QueueItem) {
        match item {
            QueueItem::Record(n, image) => {
                self.names([*n]);
                if self.detail == Detail::Loss && image.leader != Some(*n) {
                    self.names(image.leader);
                    self.rest(&("record", image.leader_epoch, image.min_isr));
                } else {
                    self.image(Image::clone(image));
                }
            }
            QueueItem::Applied(n, last) => {
                self.names([*n]);
                self.rest(&("applied", last));
            }
            QueueItem::Message(it) => {
                self.names([it.envelope.from]);
                self.names([it.envelope.to]);
                self.rest(&(it.connection, it.is_out));
                self.message(Message::clone(&it.envelope.message));
            }
        }
    }

    fn message(&mut self, mut message: Message) {
        match &mut message {
            Message::Fetch { broker_epoch, .. } => *broker_epoch = self.epoch()(*broker_epoch),
            Message::AlterPartition { broker_epoch, isr, .. } => {
                *broker_epoch = self.epoch()(*broker_epoch);
                self.members(take(isr));
            }
            Message::AlterPartitionAnswer { isr, .. } => self.names(take(isr)),
            Message::FetchAnswer { .. }
            | Message::EpochEnd { .. }
            | Message::EpochEndAnswer { .. } => {}
        }
        self.rest(&message);
    }
}
