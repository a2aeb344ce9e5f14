//! Symmetry reduction: one canonical state per class of equivalent ones.
//!
//! - Partition epochs are only compared with each other, so they are rebased to the oldest in use.
//! - A leader forgets the progress of a follower outside the maximal ISR. The follower's next fetch
//!   overwrites that progress before any rule reads it (rules E1, U3).
//! - A follower's partition epoch is cleared. It is not read in a newer leader epoch (rule L1),
//!   and within one only while a reassignment relies on the follower (rule J12).
//! - A follower forgets that the partition has had records. The image that elects it says so again.
//! - Once no more power losses are possible, their history is dropped, unless they have destroyed
//!   more copies than replication tolerates.
//! - Once no more connections can break, the fetches on a broken connection are dropped if the
//!   leader knows that all their broker epochs are stale.
//!
//! The correct rules allow two more, because a changed rule may read any number:
//!
//! - A broker epoch is only compared with those of the same broker, so it becomes its age.
//! - Once no broker can crash any more, a running broker's checkpoint is cleared.
//!
//! In addition, the search may rename brokers (`reduced.rs`).
//!
//! Where broker epochs become ages, each broker's current epoch is the constant `REGISTERED`, its
//! previous one is one less, and so on.

mod renaming;

use std::iter;

use klog_model::node::NodeState;
use klog_trace::action::{Connection, Node};
use klog_trace::bounds::Budget;
use klog_trace::view::{Role, Session};
use klog_trace::{BrokerView, ControllerView, Ghost, Message, ProcessState};
use levelwise::system::{CanonicalForm, Component, RowView, Start, Step};

use crate::system::budgets::Budgets;
use crate::system::network::{self, Flight, QueueItem};
use crate::system::state::{State, StateExt as _};
use crate::system::unread::is_brief;
use crate::system::{LocalEvent, Partition};
use renaming::REGISTERED;
pub use renaming::Renaming;

// Each component of a state has a `u64` of flags; see `Partition::flags_of`. Their bitwise OR
// mostly shows how to canonicalize the state, so that the search need not read its components.

/// Flag n means that the oldest partition epoch in a node or a queued item is n. Only the epochs
/// below this limit have a flag.
const EPOCHS: u8 = 7;
/// The flag of a ghost state whose history of power losses can be dropped.
const LOSSES: u64 = 1 << EPOCHS;
/// From this bit on, three bits of the controller's flags name a broker that has just registered.
const JUST_REGISTERED: u32 = 32;
/// The flag of a running broker with a checkpoint.
const CHECKPOINT: u64 = 1 << 35;
/// The flag of a controller that knows of a controlled shutdown.
const SHUTTING_DOWN: u64 = 1 << 36;
/// The flag of a fetch on a broken connection whose sender has restarted twice since.
/// [`pair_flag`] covers only a leader that knows the latest restart.
const OLD_FETCH: u64 = 1 << 37;
/// All flags that [`pair_flag`] returns.
const PAIRS: u64 = 0xffff_ff00;

/// Returns the flag that marks a fetch from `follower` to `leader` on a broken connection. The same
/// flag shifted left by 32 means that `leader` knows that `follower` has restarted. Several pairs
/// may share a flag, so the flags only show which states need a closer look.
fn pair_flag(leader: Node, follower: Node) -> u64 {
    // The pairs share the 24 bits that follow `LOSSES`.
    LOSSES << (1 + (leader * 5 + follower) % 24)
}

/// Returns `flag` if the condition holds, and otherwise no flag.
fn flag_if(condition: bool, flag: u64) -> u64 {
    if condition { flag } else { 0 }
}

/// Returns the flag for the oldest partition epoch in a component, if there is one.
fn epoch_flag(oldest: Option<u8>) -> u64 {
    match oldest {
        Some(epoch) if epoch < EPOCHS => 1 << epoch,
        _ => 0,
    }
}

fn rename_node(step: &mut Step<'_, '_, Partition>, actor: usize, by: Renaming) {
    step.react_to_own_event(actor, by.key(), |_| LocalEvent::Rename(by));
}

impl Partition {
    /// Gives every broker the same broker epoch at the start, if broker epochs become ages.
    pub(super) fn canonical_start(&self, mut start: Start<Self>) -> Start<Self> {
        if !self.up_to_symmetry || !self.is_correct {
            return start;
        }
        for (me, local) in (0..).zip(&mut start.locals) {
            renaming::broker_epochs_of_node(me, local, &|_, _| REGISTERED);
            if let NodeState::Controller(controller) = local {
                controller.last_broker_epoch = REGISTERED;
            }
        }
        for item in &mut start.messages {
            *item = renaming::with_broker_epochs(item, &|_, _| REGISTERED);
        }
        start
    }

    /// Returns the flags that say what canonicalization may have to do about this component.
    pub(super) fn flags_of(&self, component: &Component<'_, Self>) -> u64 {
        match *component {
            Component::World(ghost) => flag_if(has_tolerated_losses(ghost), LOSSES),
            Component::Message(item) => {
                self.flags_of_broken_fetch(item) | epoch_flag(partition_epoch_of(item))
            }
            Component::Local(me, node) => {
                epoch_flag(oldest_held(node)) | self.flags_of_node(me as Node, node)
            }
        }
    }

    fn flags_of_broken_fetch(&self, item: &QueueItem) -> u64 {
        let Some(fetch) = broken_fetch(item) else { return 0 };
        if fetch.broker_epoch == REGISTERED {
            return 0;
        }
        let has_restarted_twice = self.is_correct && fetch.broker_epoch < REGISTERED - 1;
        pair_flag(fetch.leader, fetch.follower) | flag_if(has_restarted_twice, OLD_FETCH)
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn flags_of_node(&self, me: Node, node: &NodeState) -> u64 {
        match node {
            NodeState::Controller(controller) => {
                let registered = u64::from(just_registered(controller)) << JUST_REGISTERED;
                registered | flag_if(is_shutting_down(controller), SHUTTING_DOWN)
            }
            NodeState::Broker(broker) => {
                let mut flags = flag_if(has_checkpoint(broker), CHECKPOINT);
                for follower in 1..=self.bounds.brokers {
                    if self.knows_restart(broker, follower) {
                        flags |= pair_flag(me, follower) << 32;
                    }
                }
                flags
            }
            NodeState::Client(_) => 0,
        }
    }

    /// Whether this broker leads, and may know a later broker epoch of `n` than a fetch has.
    fn knows_restart(&self, broker: &BrokerView, n: Node) -> bool {
        let Role::Leader { known, .. } = &broker.role else { return false };
        let epoch = known[usize::from(n) - 1].epoch;
        // Unless broker epochs become ages, a broker's first epoch is its id.
        if self.is_correct { epoch == REGISTERED } else { epoch > n }
    }

    /// Canonicalizes each broker that the step changed, without reading the rest of the state.
    pub(crate) fn clear_dead_values(&self, step: &mut Step<'_, '_, Self>) {
        for actor in 1..=usize::from(self.bounds.brokers) {
            if step.state.local_number(actor) != step.before.local_number(actor) {
                rename_node(step, actor, Renaming::default());
            }
        }
    }

    /// Predicts what [`Self::drop_history`] would do to a state without [`ignored_fetches`].
    /// `flags` is the bitwise OR of the flags of all the state's components.
    #[inline]
    pub(crate) fn history(&self, flags: u64, budgets: Budgets) -> CanonicalForm {
        // The engine asks this of each memoized successor, to avoid reading the whole state. The
        // answer is that it is canonical as it is, that a known renaming makes it so, or that
        // `drop_history` has to run.
        let drops_losses = flags & LOSSES != 0 && !budgets.has(Budget::PowerLosses);
        let by = Renaming {
            base: 0,
            // The lowest flag that is set is that of the oldest partition epoch in the state.
            oldest: flags.trailing_zeros() as u8,
            registered: (flags >> JUST_REGISTERED) as Node & 0b111,
            forgets_checkpoints: flags & CHECKPOINT != 0 && self.are_checkpoints_dead(budgets),
        };
        // The flags do not tell the result if the ghost state changes, or if no epoch has a flag.
        if drops_losses || by.oldest >= EPOCHS {
            return CanonicalForm::Unknown;
        }
        match by.key() {
            0 => CanonicalForm::Same,
            key => CanonicalForm::Renamed(key as u8),
        }
    }

    /// Makes a state canonical: renumbers its epochs, and then drops stale fetches and the history
    /// of power losses if they can no longer matter. This reads the whole state.
    pub(crate) fn drop_history(&self, step: &mut Step<'_, '_, Self>) {
        // For example, if the oldest partition epoch still in use is 3, every partition epoch
        // becomes 3 less. The default renaming means that nothing needs renumbering.
        let by = self.renaming(step.state);
        if by != Renaming::default() {
            for actor in 0..=usize::from(self.bounds.brokers) {
                rename_node(step, actor, by);
            }
            // Rewrite every queued item. The engine caches each result under this key.
            let key = network::RENAMED + u64::from(by.key());
            network::replace_all(step, key, |_| true, |item| by.item(item));
        }

        // Drop the fetches that will be rejected, and the power losses that no longer matter.
        network::take_all(step, Self::is_ignored);
        if let Some(ghost) = without_losses(step.state) {
            step.set_world(ghost);
        }
    }

    /// Returns the renaming that makes the state canonical.
    fn renaming(&self, state: &State<'_>) -> Renaming {
        let mut brokers = (1..=self.bounds.brokers).map(|n| state.broker(n));
        Renaming {
            base: 0,
            oldest: oldest_partition_epoch(state),
            registered: just_registered(state.controller()),
            forgets_checkpoints: self.are_checkpoints_dead(state.budgets())
                && brokers.any(has_checkpoint),
        }
    }

    /// Whether no running broker reads its checkpoint again. A clean shutdown overwrites it.
    pub(crate) fn are_checkpoints_dead(&self, budgets: Budgets) -> bool {
        let readers = [Budget::Crashes, Budget::PowerLosses, Budget::Checkpoints];
        self.is_correct
            && budgets.wrong_disks() == 0
            && !readers.into_iter().any(|budget| budgets.has(budget))
    }

    /// Whether this is one of the [`ignored_fetches`].
    fn is_ignored(state: &State<'_>, flight: Flight<'_>) -> bool {
        let mut queue = state.in_flight().iter().filter(|other| other.key() == flight.key());
        is_quiet(state.controller(), state.budgets())
            && queue.all(|other| is_rejected(other.message(), |n| state.local(n)))
    }
}

/// Whether a state with these flags and words can have [`ignored_fetches`].
#[inline]
pub(super) fn may_ignore_fetches(flags: u64, words: &[u32]) -> bool {
    let broken_fetches = flags & PAIRS;
    let known_restarts = flags >> 32;
    let has_stale_fetch = broken_fetches & known_restarts != 0 || flags & OLD_FETCH != 0;
    has_stale_fetch && flags & SHUTTING_DOWN == 0 && !may_break(Budgets::in_state(words))
}

/// Returns a bit mask of the fetches on broken connections that cannot have an effect, provided
/// that no further connection can break. Every fetch in their queue will be rejected.
pub(super) fn ignored_fetches(state: &RowView<'_, Partition>) -> u64 {
    let is_stale =
        |number: &u32| is_rejected(state.message_ref(*number).message(), |n| state.local(n));
    let queues = state.in_flight().chunk_by(|one, next| state.key(*one) == state.key(*next));

    // Bit n stands for the item at index n of those in flight.
    let mut ignored = 0;
    let mut queue_start = 0;
    for queue in queues {
        if network::is_broken(state.key(queue[0])) && queue.iter().all(is_stale) {
            let whole_queue = (1 << queue.len()) - 1;
            ignored |= whole_queue << queue_start;
        }
        queue_start += queue.len();
    }
    ignored
}

/// Whether this is a fetch on a broken connection that the leader will reject for its stale broker
/// epoch (rule U1).
pub(crate) fn is_rejected<'a>(item: &QueueItem, node: impl Fn(usize) -> &'a NodeState) -> bool {
    let Some(fetch) = broken_fetch(item) else { return false };
    let role = node(fetch.leader.into()).broker().map(|broker| &broker.role);
    let Some(Role::Leader { known, .. }) = role else { return false };
    fetch.broker_epoch < known[usize::from(fetch.follower) - 1].epoch
}

/// Whether no connection can break any more.
pub(crate) fn is_quiet(controller: &ControllerView, budgets: Budgets) -> bool {
    !may_break(budgets) && !is_shutting_down(controller)
}

/// Whether the budgets let a connection break. So does a shutdown that has already begun.
fn may_break(budgets: Budgets) -> bool {
    let breaks = [Budget::Crashes, Budget::PowerLosses, Budget::Resets, Budget::Shutdowns];
    breaks.into_iter().any(|budget| budgets.has(budget))
}

fn is_shutting_down(controller: &ControllerView) -> bool {
    controller.image.brokers.iter().any(|broker| broker.state == Session::ShuttingDown)
}

/// The broker whose new broker epoch has not been renumbered yet, or 0.
pub(crate) fn just_registered(controller: &ControllerView) -> Node {
    let mut brokers = (1..).zip(&controller.image.brokers);
    brokers.find(|(_, broker)| broker.epoch > REGISTERED).map_or(0, |(n, _)| n)
}

fn has_checkpoint(broker: &BrokerView) -> bool {
    broker.life == ProcessState::Up && broker.hw_checkpoint > 0
}

/// The oldest partition epoch held by a broker, a controller or a message.
fn oldest_partition_epoch(state: &State<'_>) -> u8 {
    let held = (0..state.actors()).filter_map(|n| oldest_held(state.local(n)));
    let sent = state.in_flight().iter().filter_map(|flight| partition_epoch_of(flight.message()));
    held.chain(sent).min().expect("the controller has one")
}

/// The oldest partition epoch in a node's state that a rule can still read.
#[deny(clippy::wildcard_enum_match_arm)]
fn oldest_held(node: &NodeState) -> Option<u8> {
    match node {
        NodeState::Controller(ControllerView { image, old, .. }) => {
            iter::once(image).chain(old).map(|image| image.partition_epoch).min()
        }
        NodeState::Broker(broker) => {
            let known = renaming::reads_partition_epoch(broker).then_some(broker.partition_epoch);
            let proposed = broker.proposed_at.map(|(_, partition_epoch)| partition_epoch);
            known.into_iter().chain(proposed).min()
        }
        NodeState::Client(_) => None,
    }
}

/// A fetch on a broken connection.
struct BrokenFetch {
    leader: Node,
    follower: Node,
    broker_epoch: u8,
}

fn broken_fetch(item: &QueueItem) -> Option<BrokenFetch> {
    let in_flight =
        item.message().filter(|in_flight| in_flight.connection == Connection::Broken)?;
    let envelope = &in_flight.envelope;
    let Message::Fetch { broker_epoch, .. } = *envelope.message else { return None };
    Some(BrokenFetch { leader: envelope.to, follower: envelope.from, broker_epoch })
}

/// Whether power losses have destroyed copies, but no more than replication tolerates.
fn has_tolerated_losses(ghost: &Ghost) -> bool {
    !ghost.lost.is_empty() && !ghost.lost_too_much()
}

/// Returns the ghost state without its power-loss history, if no further power loss is possible and
/// replication tolerates the losses so far.
fn without_losses(state: &State<'_>) -> Option<Ghost> {
    if state.budgets().has(Budget::PowerLosses) { None } else { forget_losses(state.ghost()) }
}

/// Returns the ghost state without its power-loss history, if replication tolerates the losses.
pub(crate) fn forget_losses(ghost: &Ghost) -> Option<Ghost> {
    if !has_tolerated_losses(ghost) {
        return None;
    }
    let mut ghost = ghost.clone();
    ghost.lost.clear();
    Some(ghost)
}

/// The oldest partition epoch in a queued item, if it has any.
fn partition_epoch_of(item: &QueueItem) -> Option<u8> {
    match item {
        QueueItem::Record(_, image) => (!is_brief(image)).then_some(image.partition_epoch),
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::hash::{DefaultHasher, Hash, Hasher};

    use klog_model::Protocol;
    use klog_model::fault::Fault;
    use klog_trace::Action;
    use klog_trace::bounds::Bounds;

    use super::*;
    use crate::scenario;
    use crate::system::System;

    /// Identifies a state's symmetry class: the hash of all its components, canonicalized.
    /// `broker_epochs[n]` lists the epochs that broker `n` has had, from which an unreduced state
    /// gets their ages.
    fn class(partition: &Partition, state: &State<'_>, broker_epochs: &[Vec<u8>]) -> u64 {
        let age = |n: Node, epoch: u8| {
            let later = broker_epochs[usize::from(n)].iter().filter(|life| **life > epoch);
            if partition.up_to_symmetry { epoch } else { REGISTERED - later.count() as u8 }
        };
        let by = partition.renaming(state);
        let mut locals: Vec<_> =
            (0..state.actors()).map(|n| by.node(n as Node, state.local(n))).collect();
        for (me, local) in (0..).zip(&mut locals) {
            renaming::broker_epochs_of_node(me, local, &age);
            if let NodeState::Controller(controller) = local {
                controller.last_broker_epoch = 0;
            }
        }
        let relevant =
            state.in_flight().iter().filter(|flight| !Partition::is_ignored(state, **flight));
        let message =
            |flight: &Flight<'_>| renaming::with_broker_epochs(&by.item(flight.message()), &age);
        let messages: Vec<_> = relevant.map(message).collect();
        let ghost = without_losses(state).unwrap_or_else(|| state.ghost().clone());
        let mut hasher = DefaultHasher::new();
        (locals, messages, ghost, state.budgets().words()).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the number of reachable states, and the set of their symmetry classes.
    fn classes(bounds: &Bounds, up_to_symmetry: bool) -> (usize, BTreeSet<u64>) {
        let mut partition = Partition::new(&Protocol::klog(), bounds).up_to_symmetry();
        partition.up_to_symmetry = up_to_symmetry;
        let system = System::of(Protocol::klog(), partition, 0);

        // Search depth first. A state is kept with the broker epochs so far, and a broker's first
        // epoch is its id.
        let first_epochs: Vec<_> = (0..=bounds.brokers).map(|n| vec![n]).collect();
        let first = (system.initial().row(), first_epochs);

        let mut seen = BTreeSet::from([first.clone()]);
        let mut unvisited = vec![first];
        let mut classes = BTreeSet::new();
        let mut actions = Vec::new();
        while let Some((row, broker_epochs)) = unvisited.pop() {
            let state = system.state(&row);
            classes.insert(class(system.space().system(), &state, &broker_epochs));
            actions.clear();
            system.enabled(&state, &mut actions);
            for action in &actions {
                let after = system.successor(&state, *action);
                let mut broker_epochs = broker_epochs.clone();
                if let Action::Restart { broker } = *action
                    && !up_to_symmetry
                {
                    broker_epochs[usize::from(broker)].push(after.broker(broker).broker_epoch);
                }
                if seen.insert((after.row(), broker_epochs.clone())) {
                    unvisited.push((after.row(), broker_epochs));
                }
            }
        }
        (seen.len(), classes)
    }

    #[test]
    fn only_replaceable_rules_keep_the_symmetry() {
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
            "shutdown",
            "checkpoint",
        ] {
            let bounds = scenario::by_name(name).expect("a scenario").bounds;
            // The reduced search must reach the same classes, with exactly one state in each.
            let (states, all) = classes(&bounds, false);
            let (found, same) = classes(&bounds, true);
            assert!(same == all, "{name}: {} classes, {} found", all.len(), same.len());
            assert_eq!(found, all.len(), "{name}: one canonical state per class");
            assert!(found < states, "{name}: {found} of {states}");
        }
    }
}
