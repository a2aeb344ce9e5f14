//! Symmetry reduction: one canonical state per class of equivalent ones.
//!
//! - Partition epochs are only compared with each other, so they are rebased to the oldest in use.
//! - A leader forgets the progress of a follower outside the maximal ISR. The follower's next fetch
//!   overwrites that progress before any rule reads it (rules E1, U3).
//! - A follower's partition epoch is cleared. It is not read in a newer leader epoch (rule L1).
//! - Once no more power losses are possible, their history is dropped, unless they have destroyed
//!   more copies than replication tolerates.
//! - Once no more connections can break, the fetches on a broken connection are dropped if the
//!   leader knows that all their broker epochs are stale.
//!
//! In addition, the search may rename brokers (`search/reduced.rs`).

use std::iter;

use klog_trace::open::action::{Connection, Node};
use klog_trace::open::bounds::Budget;
use klog_trace::open::view::Role;
use klog_trace::open::{BrokerView, ControllerView, Ghost, Message};
use levelwise::system::{CanonicalForm, Component, Step};

use crate::open::protocol::Protocol;
use crate::open::protocol::node::NodeState;
use crate::open::system::budgets::Budgets;
use crate::open::system::network::{self, Flight, InFlight, QueueItem};
use crate::open::system::state::{State, StateExt as _};
use crate::open::system::{LocalEvent, Partition};

/// The rules that can be replaced by any function without making symmetry reduction unsound. None
/// of these rules reads a value that the reduction clears, or can break the following assumptions:
///
/// - A follower enters the ISR only through the leader's maximal ISR.
/// - A rejected fetch changes nothing.
/// - Recomputing the high watermark a second time changes nothing.
const REPLACEABLE: &[&str] = &[
    "admits",
    "waits",
    "can_complete",
    "completion_error",
    "fails_with_leader_epoch",
    "readable",
    "reported_end_offset",
    "loaded_offset",
    "is_retry",
    "retry_waits",
    "in_sequence",
    "diverging",
    "epoch_end",
    "responds_with_new_hw",
    "may_delete",
    "begin_epoch",
    "hw_at_start",
    "hw_at_restart",
    "truncates_before_fetch",
    "truncation_on_following",
    "last_epoch",
    "response_is_current",
    "diverging_is_current",
    "on_diverging",
    "truncation_on_diverging",
    "truncation_is_durable",
    "flushed",
    "truncate_cache",
    "records_to_append",
    "follower_hw",
    "full_truncation_offset",
    "joins",
    "reached_log_start",
    "is_clean",
    "member_epoch_is_current",
    "elr_after_min_isr",
    "truncation_without_leader",
    "crash_is_clean",
    "elects_by_logs",
    "awaits_log",
    "leader_by_logs",
];

impl Protocol {
    /// Returns a rule that this protocol replaces and that may make symmetry reduction unsound.
    pub fn asymmetric_rule(&self) -> Option<&'static str> {
        self.replaced_rules().into_iter().find(|rule| !is_replaceable(rule))
    }
}

pub(crate) fn is_replaceable(rule: &str) -> bool {
    REPLACEABLE.contains(&rule)
}

/// In the result of `flags`, bit n means that the oldest partition epoch in a node or a queued item
/// is n. Only the epochs below this limit have a bit.
const EPOCHS: u8 = 7;
/// The flag of a ghost state whose history of power losses can be dropped.
const LOSSES: u64 = 1 << EPOCHS;

/// Returns the flag that marks a fetch from `follower` to `leader` on a broken connection. The same
/// flag shifted left by 32 means that `leader` knows that `follower` has restarted.
fn pair(leader: Node, follower: Node) -> u64 {
    LOSSES << (1 + (leader * 5 + follower) % 24)
}

pub(crate) fn flags(component: &Component<'_, Partition>) -> u64 {
    let epoch = |epoch: Option<u8>| epoch.filter(|n| *n < EPOCHS).map_or(0, |n| 1 << n);
    match *component {
        Component::World(ghost) => u64::from(has_harmless_losses(ghost)) * LOSSES,
        Component::Message(item) => {
            let broken = broken_fetch(item).map_or(0, |(to, from, _)| pair(to, from));
            broken | epoch(partition_epoch_of(item))
        }
        Component::Local(me, node) => {
            let mut flags = epoch(oldest_held(node));
            if let NodeState::Broker(BrokerView { role: Role::Leader { known, .. }, .. }) = node {
                let restarted = (1..).zip(known).filter(|(n, known)| known.epoch > *n);
                restarted.for_each(|(n, _)| flags |= pair(me as Node, n) << 32);
            }
            flags
        }
    }
}

fn count_from(step: &mut Step<'_, '_, Partition>, actor: usize, oldest: u8) {
    let event = |_: &_| LocalEvent::Rebase { oldest };
    step.react_to_own_event(actor, oldest.into(), event);
}

impl Partition {
    /// Canonicalizes each broker that the step changed, without reading the rest of the state.
    pub(crate) fn clear_dead_values(&self, step: &mut Step<'_, '_, Self>) {
        for actor in 1..=usize::from(self.bounds.brokers) {
            if step.state.local_number(actor) != step.before.local_number(actor) {
                count_from(step, actor, 0);
            }
        }
    }

    /// Predicts what [`Self::drop_history`] would do to a state, without decoding the state.
    /// `flags` is the bitwise OR of the flags of all the state's components.
    #[inline]
    pub(crate) fn history(&self, flags: u64, budgets: Budgets) -> CanonicalForm {
        let drops = flags & LOSSES != 0 && !budgets.has(Budget::PowerLosses)
            || flags & flags >> 32 != 0 && !self.may_break(budgets);
        match flags.trailing_zeros() as u8 {
            0 if !drops => CanonicalForm::Same,
            oldest @ ..EPOCHS if !drops => CanonicalForm::Renamed(oldest),
            _ => CanonicalForm::Unknown,
        }
    }

    /// Drops stale fetches and the history of power losses, once they can no longer matter. Then
    /// makes the partition epochs relative to the oldest one in use. This reads the whole state.
    pub(crate) fn drop_history(&self, step: &mut Step<'_, '_, Self>) {
        network::take_all(step, |state, flight| self.is_ignored(state, flight));
        if let Some(ghost) = without_losses(step.state) {
            step.set_world(ghost);
        }
        let oldest = oldest_partition_epoch(step.state);
        if oldest > 0 {
            (0..=self.bounds.brokers.into()).for_each(|actor| count_from(step, actor, oldest));
            let has_epoch = |flight: Flight<'_>| partition_epoch_of(flight.message()).is_some();
            let make = |item: &QueueItem| rebase_item(item, oldest);
            network::replace_all(step, oldest.into(), has_epoch, make);
        }
    }

    /// Whether this is a fetch on a broken connection that the leader will reject for its stale
    /// broker epoch (rule U1). Returns true only if every fetch in the same queue is stale, and no
    /// further fetch can enter that queue.
    fn is_ignored(&self, state: &State<'_>, flight: Flight<'_>) -> bool {
        let Some((to, from, _)) = broken_fetch(flight.message()) else { return false };
        let Role::Leader { known, .. } = &state.broker(to).role else { return false };
        let same_queue = state.in_flight().iter().filter(|other| other.key() == flight.key());
        let broker_epochs = same_queue
            .filter_map(|other| broken_fetch(other.message()))
            .map(|(_, _, broker_epoch)| broker_epoch);
        !self.may_break(state.budgets())
            && broker_epochs.max() < Some(known[usize::from(from) - 1].epoch)
    }

    /// Whether a connection can still break.
    fn may_break(&self, budgets: Budgets) -> bool {
        let breaks = [Budget::Crashes, Budget::PowerLosses, Budget::Resets];
        // For controlled shutdowns, test the bound instead of the remaining budget. A shutdown
        // spends its budget when it begins, but breaks connections only when it completes.
        self.bounds.shutdowns > 0 || breaks.into_iter().any(|budget| budgets.has(budget))
    }
}

/// The oldest partition epoch held by a leader, a controller or a message.
fn oldest_partition_epoch(state: &State<'_>) -> u8 {
    let held = (0..state.actors()).filter_map(|n| oldest_held(state.local(n)));
    let sent = state.in_flight().iter().filter_map(|flight| partition_epoch_of(flight.message()));
    held.chain(sent).min().expect("the controller has one")
}

fn oldest_held(node: &NodeState) -> Option<u8> {
    match node {
        NodeState::Controller(ControllerView { image, old, .. }) => {
            iter::once(image).chain(old).map(|image| image.partition_epoch).min()
        }
        NodeState::Broker(broker) => {
            let leads = broker.leads().map(|_| broker.partition_epoch);
            leads.into_iter().chain(broker.proposed_at.map(|at| at.1)).min()
        }
        NodeState::Client(_) => None,
    }
}

/// The receiver, sender and broker epoch of a fetch on a broken connection.
fn broken_fetch(item: &QueueItem) -> Option<(Node, Node, u8)> {
    let in_flight =
        item.message().filter(|in_flight| in_flight.connection == Connection::Broken)?;
    match *in_flight.envelope.message {
        Message::Fetch { broker_epoch, .. } => {
            Some((in_flight.envelope.to, in_flight.envelope.from, broker_epoch))
        }
        _ => None,
    }
}

fn has_harmless_losses(ghost: &Ghost) -> bool {
    !ghost.lost.is_empty() && !ghost.lost_too_much()
}

/// Returns the ghost state without its power-loss history, if no further power loss is possible and
/// replication tolerates the losses so far.
fn without_losses(state: &State<'_>) -> Option<Ghost> {
    if state.budgets().has(Budget::PowerLosses) || !has_harmless_losses(state.ghost()) {
        return None;
    }
    let mut ghost = state.ghost().clone();
    ghost.lost.clear();
    Some(ghost)
}

/// The oldest partition epoch in a queued item, if it has any.
fn partition_epoch_of(item: &QueueItem) -> Option<u8> {
    match item {
        QueueItem::Record(_, image) => Some(image.partition_epoch),
        QueueItem::Applied(..) => unreachable!("only faults use metadata deltas"),
        QueueItem::Message(in_flight) => match *in_flight.envelope.message {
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
        QueueItem::Message(in_flight) => {
            let mut message = Message::clone(&in_flight.envelope.message);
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
            let mut in_flight = InFlight::clone(in_flight);
            in_flight.envelope.message = message.into();
            QueueItem::Message(in_flight)
        }
    }
}

/// Returns a node's state with partition epochs relative to `oldest`. Values that will never be
/// read are cleared.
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
    let proposed =
        |n| pending.iter().flat_map(|proposal| &proposal.isr).any(|member| member.0 == n);
    for follower in followers.iter_mut().filter(|follower| follower.heard.is_none()) {
        if !isr.contains(&follower.broker) && !proposed(follower.broker) {
            (follower.leo, follower.broker_epoch) = (None, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::hash::{DefaultHasher, Hash, Hasher};

    use klog_trace::open::bounds::Bounds;

    use super::*;
    use crate::open::protocol::fault::Fault;
    use crate::open::protocol::rules::Rules;
    use crate::open::search::scenario;
    use crate::open::system::System;

    /// Identifies a state's symmetry class: the hash of all its components, canonicalized.
    fn class(partition: &Partition, state: &State<'_>) -> u64 {
        let oldest = oldest_partition_epoch(state);
        let locals: Vec<_> =
            (0..state.actors()).map(|n| canonical_local(state.local(n), oldest)).collect();
        let message = |flight: &Flight<'_>| match partition_epoch_of(flight.message()) {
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

    /// Returns the number of reachable states, and the set of their symmetry classes.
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
    fn only_replaceable_rules_keep_the_symmetry() {
        assert!(REPLACEABLE.iter().all(|rule| Rules::names().any(|name| name == *rule)));
        let obstacle = |fault| Protocol::klog_with(&[fault]).asymmetric_rule();
        assert_eq!(obstacle(Fault::TruncateToHw), None);
        assert_eq!(obstacle(Fault::KeepFollowerLeoOnReElection), Some("progress_at_start"));
    }

    #[test]
    #[ignore = "slow"]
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
            "retry-power",
            "reassign",
            "reassign-twice",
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
