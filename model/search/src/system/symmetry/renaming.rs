//! The part of symmetry reduction that rewrites each node and each message by itself.
//!
//! A renaming changes no broker id. It shifts the partition epochs so that the oldest in use has a
//! fixed number, and renumbers the broker epochs of a broker that has just registered. It also
//! clears *dead* values, which no rule will read again. So states that differ only in these ways
//! become equal.

use std::iter;
use std::sync::Arc;

use klog_model::node::NodeState;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::view::{BrokerState, Role};
use klog_trace::{BrokerView, ControllerView, Message, ProcessState};

use crate::system::network::QueueItem;
use crate::system::unread::is_brief;

/// The broker epoch of every registered incarnation, if broker epochs are renumbered. The
/// incarnation before it has one less, and so on.
pub(super) const REGISTERED: u8 = 100;

/// How to rewrite the components of a state. The default clears dead values only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Renaming {
    /// The partition epoch that becomes `base`.
    pub(crate) oldest: u8,
    /// Only a symbolic search sets it, and does not use [`Self::key`].
    pub(crate) base: u8,
    /// The broker that has just registered, or 0. Each of its broker epochs becomes one less.
    pub(crate) registered: Node,
    /// Whether no running broker can read its checkpoint again.
    pub(crate) forgets_checkpoints: bool,
}

impl Renaming {
    /// Identifies the renaming in caches.
    pub(super) fn key(self) -> u32 {
        u32::from(self.oldest) << 4
            | u32::from(self.registered) << 1
            | u32::from(self.forgets_checkpoints)
    }

    /// Returns the new number of one of this broker's epochs.
    fn broker_epoch(self, broker: Node, epoch: u8) -> u8 {
        if broker == self.registered { epoch - 1 } else { epoch }
    }

    /// Renumbers a partition epoch.
    fn rebase(self, epoch: &mut u8) {
        let rebased = i16::from(*epoch) - i16::from(self.oldest) + i16::from(self.base);
        *epoch = rebased.try_into().expect("the partition epochs in use are close together");
    }

    /// Returns a node's canonical state.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn node(self, me: Node, local: &NodeState) -> NodeState {
        let mut local = local.clone();
        broker_epochs_of_node(me, &mut local, &|n, epoch| self.broker_epoch(n, epoch));
        match &mut local {
            NodeState::Controller(ControllerView { image, old, last_broker_epoch, .. }) => {
                for image in iter::once(image).chain(old) {
                    self.rebase(&mut image.partition_epoch);
                }
                // The controller's id, 0, stands for no broker. A registration has raised the
                // counter of broker epochs, so lower it again along with that broker's epochs.
                if self.registered != CONTROLLER {
                    *last_broker_epoch -= 1;
                }
            }
            NodeState::Broker(broker) => self.broker(broker),
            NodeState::Client(_) => {}
        }
        local
    }

    /// Rebases a broker's partition epochs, and clears the values that it will not read again.
    pub(crate) fn broker(self, broker: &mut BrokerView) {
        if self.forgets_checkpoints && broker.life == ProcessState::Up {
            broker.hw_checkpoint = 0;
        }
        // A follower may forget that the partition has had records, because the metadata that
        // elects it says so again.
        if broker.leads().is_none()
            && let Some(checks) = &mut broker.checks
        {
            checks.had_records = false;
        }

        // `proposed_at` has the leader epoch and partition epoch of the AlterPartition request in
        // flight.
        if let Some((_, partition_epoch)) = &mut broker.proposed_at {
            self.rebase(partition_epoch);
        }
        if reads_partition_epoch(broker) {
            self.rebase(&mut broker.partition_epoch);
        } else {
            broker.partition_epoch = 0;
        }

        // A leader forgets the progress of followers outside the maximal ISR, because their next
        // fetch overwrites it.
        let Role::Leader { isr, pending, followers, .. } = &mut broker.role else { return };
        let is_proposed = |n| {
            let mut members = pending.iter().flat_map(|proposal| &proposal.isr);
            members.any(|(member, _)| *member == n)
        };
        // `heard` says how recent a follower's fetches are, and is set only under an exact clock.
        // There the HW may wait for a caught-up follower outside the ISR, so its progress is kept.
        for follower in followers.iter_mut().filter(|follower| follower.heard.is_none()) {
            if !isr.contains(&follower.broker) && !is_proposed(follower.broker) {
                follower.leo = None;
                follower.broker_epoch = None;
            }
        }
    }

    /// Returns the canonical form of a message or metadata record.
    pub(crate) fn item(self, item: &QueueItem) -> QueueItem {
        let mut item = with_broker_epochs(item, &|n, epoch| self.broker_epoch(n, epoch));
        match &mut item {
            QueueItem::Applied(..) => unreachable!("only faults use metadata deltas"),
            // The partition epoch of a brief record has been erased.
            QueueItem::Record(_, image) if is_brief(image) => {}
            QueueItem::Record(_, image) => self.rebase(&mut Arc::make_mut(image).partition_epoch),
            QueueItem::Message(in_flight) => match Arc::make_mut(&mut in_flight.envelope.message) {
                Message::AlterPartition { partition_epoch, .. } => self.rebase(partition_epoch),
                Message::AlterPartitionAnswer {
                    of_partition_epoch,
                    error,
                    partition_epoch,
                    ..
                } => {
                    self.rebase(of_partition_epoch);
                    // A rejection carries no partition epoch.
                    if *error == 0 {
                        self.rebase(partition_epoch);
                    }
                }
                _ => {}
            },
        }
        item
    }
}

/// Only a leader reads its partition epoch, and a follower that a reassignment relies on
/// (rule J12).
pub(super) fn reads_partition_epoch(broker: &BrokerView) -> bool {
    broker.leads().is_some() || broker.flushes_appends
}

/// Gives the new number of a broker epoch, from the broker and the old number.
type Renumber<'a> = &'a dyn Fn(Node, u8) -> u8;

/// Renumbers every broker epoch in a node's state.
#[deny(clippy::wildcard_enum_match_arm)]
pub(super) fn broker_epochs_of_node(me: Node, local: &mut NodeState, renumber: Renumber<'_>) {
    match local {
        NodeState::Controller(ControllerView { image, old, .. }) => {
            for image in iter::once(image).chain(old) {
                renumber_registrations(&mut image.brokers, renumber);
            }
        }
        NodeState::Broker(broker) => {
            broker.broker_epoch = renumber(me, broker.broker_epoch);

            let Role::Leader { pending, followers, known, .. } = &mut broker.role else { return };
            renumber_registrations(known, renumber);
            for (n, epoch) in pending.iter_mut().flat_map(|proposal| &mut proposal.isr) {
                *epoch = epoch.map(|epoch| renumber(*n, epoch));
            }
            for follower in followers {
                let n = follower.broker;
                follower.broker_epoch = follower.broker_epoch.map(|epoch| renumber(n, epoch));
            }
        }
        NodeState::Client(_) => {}
    }
}

/// Returns a message or metadata record with every broker epoch renumbered.
pub(super) fn with_broker_epochs(item: &QueueItem, renumber: Renumber<'_>) -> QueueItem {
    let mut item = item.clone();
    match &mut item {
        QueueItem::Applied(..) => {}
        QueueItem::Record(_, image) => {
            renumber_registrations(&mut Arc::make_mut(image).brokers, renumber);
        }
        QueueItem::Message(in_flight) => {
            let from = in_flight.envelope.from;
            match Arc::make_mut(&mut in_flight.envelope.message) {
                Message::Fetch { broker_epoch, .. } => {
                    *broker_epoch = renumber(from, *broker_epoch);
                }
                Message::AlterPartition { broker_epoch, isr, .. } => {
                    *broker_epoch = renumber(from, *broker_epoch);
                    for (n, epoch) in isr {
                        *epoch = epoch.map(|epoch| renumber(*n, epoch));
                    }
                }
                _ => {}
            }
        }
    }
    item
}

fn renumber_registrations(brokers: &mut [BrokerState], renumber: Renumber<'_>) {
    for (n, registered) in (1..).zip(brokers) {
        registered.epoch = renumber(n, registered.epoch);
    }
}
