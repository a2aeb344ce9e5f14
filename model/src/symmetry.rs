//! Symmetry reduction: one canonical state per class of equivalent ones (`check run --symmetry`).
//!
//! - Partition epochs are only compared with each other, so they are rebased to the oldest in use.
//! - A leader's progress for a follower outside the maximal ISR is cleared: the next fetch
//!   overwrites it before it is read (E1, U3).
//! - A follower's partition epoch is cleared: a newer leader epoch ignores it (L1).
//! - Once no more failures are possible, history is dropped: fetches whose broker epoch the leader
//!   knows to be stale, and the ghost's record of which broker lost what to a power loss.
//!
//! This is sound under the correct rules and the slow clock; a fault may read exactly these values.

use std::iter;

use klog_trace::action::{Connection, Node};
use klog_trace::trace::Budget;
use klog_trace::view::Role;
use klog_trace::{BrokerView, ControllerView, Ghost, Message};
use levelwise::system::Step;

use crate::network::{self, Flight, InFlight, QueueItem};
use crate::node::{Event, NodeState};
use crate::state::{State, StateExt as _};
use crate::system::{LocalEvent, Partition};

impl Partition {
    /// Replaces the step's result with the canonical state of its class.
    pub(crate) fn canonicalize(&self, step: &mut Step<'_, '_, Self>) {
        network::take_all(step, |state, flight| self.is_ignored(state, flight));
        if let Some(ghost) = without_losses(step.state) {
            step.set_world(ghost);
        }
        let oldest = self.oldest_partition_epoch(step.state);
        for actor in 0..=usize::from(self.bounds.brokers) {
            let changed = step.state.local_number(actor) != step.before.local_number(actor);
            if oldest > 0 || changed && actor > 0 {
                step.react_to_own_event(actor, oldest.into(), |_| LocalEvent {
                    peer: actor as Node,
                    event: Event::CountFrom { oldest },
                });
            }
        }
        if oldest > 0 {
            let has_partition_epoch = |flight: Flight<'_>| partition_epoch_of(flight).is_some();
            let make = |item: &QueueItem| rebase_item(item, oldest);
            network::replace_all(step, oldest.into(), has_partition_epoch, make);
        }
    }

    /// Whether this is a fetch on a broken connection that the leader will reject for its stale
    /// broker epoch (U1), like every other fetch that is or will be in that queue.
    fn is_ignored(&self, state: &State<'_>, flight: Flight<'_>) -> bool {
        let Some((to, from, _)) = broken_fetch(flight) else { return false };
        let Role::Leader { known, .. } = &state.broker(to).role else { return false };
        let same_queue = state.in_flight().iter().filter(|other| other.key() == flight.key());
        let broker_epochs = same_queue
            .filter_map(|other| broken_fetch(*other))
            .map(|(_, _, broker_epoch)| broker_epoch);
        !self.may_break(state) && broker_epochs.max() < Some(known[usize::from(from) - 1].epoch)
    }

    /// Whether a connection can still break.
    fn may_break(&self, state: &State<'_>) -> bool {
        let budgets = state.budgets();
        let breaks = [Budget::Crashes, Budget::PowerLosses, Budget::Resets];
        // A controlled shutdown spends its budget first, and breaks connections later.
        self.bounds.shutdowns > 0 || breaks.into_iter().any(|budget| budgets.has(budget))
    }

    /// The oldest partition epoch held by a leader, a controller or a message.
    fn oldest_partition_epoch(&self, state: &State<'_>) -> u8 {
        let known = |n: Node| {
            let broker = state.broker(n);
            let leads = broker.leads().map(|_| broker.partition_epoch);
            leads.into_iter().chain(broker.proposed_at.map(|at| at.1)).min()
        };
        let known = (1..=self.bounds.brokers).filter_map(known);
        let sent = state.in_flight().iter().filter_map(|flight| partition_epoch_of(*flight));
        let ControllerView { image, old, .. } = state.controller();
        let old = old.iter().map(|old| old.partition_epoch);
        known.chain(sent).chain(old).fold(image.partition_epoch, u8::min)
    }
}

/// The receiver, sender and broker epoch of a fetch on a broken connection.
fn broken_fetch(flight: Flight<'_>) -> Option<(Node, Node, u8)> {
    let m = flight.message().message().filter(|m| m.connection == Connection::Broken)?;
    match *m.envelope.message {
        Message::Fetch { broker_epoch, .. } => Some((m.envelope.to, m.envelope.from, broker_epoch)),
        _ => None,
    }
}

/// The ghost without its power-loss history, if that is final and within the claim.
fn without_losses(state: &State<'_>) -> Option<Ghost> {
    let ghost = state.ghost();
    let over = !state.budgets().has(Budget::PowerLosses) && !ghost.lost_too_much();
    (over && !ghost.lost.is_empty()).then(|| Ghost { lost: Vec::new(), ..ghost.clone() })
}

/// The oldest partition epoch in a queued item, if it has any.
fn partition_epoch_of(flight: Flight<'_>) -> Option<u8> {
    match flight.message() {
        QueueItem::Record(_, image) => Some(image.partition_epoch),
        QueueItem::Applied(..) => unreachable!("only faults use metadata deltas"),
        QueueItem::Message(m) => match *m.envelope.message {
            Message::AlterPartition { partition_epoch, .. } => Some(partition_epoch),
            Message::AlterPartitionAnswer { of_partition_epoch, .. } => Some(of_partition_epoch),
            Message::Fetch { .. }
            | Message::FetchAnswer { .. }
            | Message::EpochEnd { .. }
            | Message::EpochEndAnswer { .. } => None,
        },
    }
}

fn rebase_item(item: &QueueItem, oldest: u8) -> QueueItem {
    match item {
        QueueItem::Applied(..) => unreachable!("only faults use metadata deltas"),
        QueueItem::Record(n, image) => {
            let mut image = (**image).clone();
            image.partition_epoch -= oldest;
            QueueItem::Record(*n, image.into())
        }
        QueueItem::Message(m) => {
            let mut message = Message::clone(&m.envelope.message);
            match &mut message {
                Message::AlterPartition { partition_epoch, .. } => *partition_epoch -= oldest,
                Message::AlterPartitionAnswer {
                    of_partition_epoch,
                    error,
                    partition_epoch,
                    ..
                } => {
                    *of_partition_epoch -= oldest;
                    // A rejection carries no partition epoch.
                    *partition_epoch -= if *error == 0 { oldest } else { 0 };
                }
                _ => {}
            }
            let mut m = InFlight::clone(m);
            m.envelope.message = message.into();
            QueueItem::Message(m)
        }
    }
}

/// A node's state with partition epochs relative to `oldest`, and dead values cleared.
pub(crate) fn canonical_local(local: &NodeState, oldest: u8) -> NodeState {
    let mut local = local.clone();
    match &mut local {
        NodeState::Controller(ControllerView { image, old, .. }) => {
            let images = iter::once(image).chain(old);
            images.for_each(|image| image.partition_epoch -= oldest);
        }
        NodeState::Broker(broker) => canonicalize_broker(broker, oldest),
        NodeState::Client(_) => {}
    }
    local
}

fn canonicalize_broker(broker: &mut BrokerView, oldest: u8) {
    if let Some((_, version)) = &mut broker.proposed_at {
        *version -= oldest;
    }
    let Role::Leader { isr, pending, followers, .. } = &mut broker.role else {
        broker.partition_epoch = 0;
        return;
    };
    broker.partition_epoch -= oldest;
    let proposed = |n| pending.iter().flat_map(|p| &p.isr).any(|member| member.0 == n);
    for follower in followers.iter_mut().filter(|f| f.heard.is_none()) {
        if !isr.contains(&follower.broker) && !proposed(follower.broker) {
            (follower.leo, follower.broker_epoch) = (None, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::hash::{DefaultHasher, Hash, Hasher};

    use klog_trace::trace::Bounds;

    use super::*;
    use crate::protocol::Protocol;
    use crate::scenario;
    use crate::system::System;

    /// Identifies a state's class: the hash of all its components, canonicalized.
    fn class(partition: &Partition, state: &State<'_>) -> u64 {
        let oldest = partition.oldest_partition_epoch(state);
        let locals: Vec<_> =
            (0..state.actors()).map(|n| canonical_local(state.local(n), oldest)).collect();
        let message = |flight: &Flight<'_>| match partition_epoch_of(*flight) {
            Some(_) => rebase_item(flight.message(), oldest),
            None => flight.message().clone(),
        };
        let relevant =
            state.in_flight().iter().filter(|flight| !partition.is_ignored(state, **flight));
        let messages: Vec<_> = relevant.map(message).collect();
        let ghost = without_losses(state).unwrap_or_else(|| state.ghost().clone());
        let mut hasher = DefaultHasher::new();
        (locals, messages, ghost, state.budgets().words()).hash(&mut hasher);
        hasher.finish()
    }

    /// The number of reachable states, and their classes.
    fn classes(bounds: &Bounds, up_to_symmetry: bool) -> (usize, BTreeSet<u64>) {
        let make = if up_to_symmetry { System::up_to_symmetry } else { System::with_seed };
        let system = make(Protocol::klog(), bounds.clone(), 0);
        let first = system.initial().row();
        let (mut seen, mut next) = (BTreeSet::from([first.clone()]), vec![first]);
        let (mut classes, mut actions) = (BTreeSet::new(), Vec::new());
        while let Some(row) = next.pop() {
            let state = system.state(&row);
            classes.insert(class(system.space().system(), &state));
            actions.clear();
            system.enabled(&state, &mut actions);
            for action in &actions {
                let after = system.step_with_witnesses(&state, *action).0.row();
                if seen.insert(after.clone()) {
                    next.push(after);
                }
            }
        }
        (seen.len(), classes)
    }

    #[test]
    fn symmetry_reduction_visits_every_class_once() {
        for name in [
            "min-isr",
            "isr-race",
            "one-crash",
            "last-replica",
            "both-lose-power",
            "exact-clock",
            "deletion",
            "old-controller",
            "three-lag",
        ] {
            let bounds = scenario::by_name(name).expect("a scenario").bounds;
            let (states, all) = classes(&bounds, false);
            let (found, same) = classes(&bounds, true);
            assert!(same == all, "{name}: {} classes, {} found", all.len(), same.len());
            assert_eq!(found, all.len(), "{name}: one canonical state per class");
            assert!(found < states, "{name}: {found} of {states}");
        }
    }
}
