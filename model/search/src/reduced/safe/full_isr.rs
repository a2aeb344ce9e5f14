//! Recognizes the states in which one more failure cannot lose the record. This applies only if the
//! min ISR equals the number of brokers. docs/contributing/reductions.md has the argument.
//!
//! Every broker must then acknowledge the record before it is committed. So a later leader can lack
//! the record only if its acknowledgement was outdated.

use klog_trace::bounds::Budget;
use klog_trace::view::Role;
use klog_trace::{Message, ProcessState};

use super::{
    Ending, Promise, Set, brokers, contains, counted_as_having_record, is_subset, keepers, set,
};
use crate::system::network;
use crate::system::state::{State, StateExt as _};

/// Returns true only if no loss is reachable, provided that at most one failure remains. That
/// failure may fence or kill several brokers at once.
pub fn survives_one_failure(state: &State<'_>, promise: Promise) -> bool {
    let Some(candidates) = candidates(state) else { return false };
    let ending = Ending::of(state, keepers(state), promise);

    // Gap X1: a leader that is re-elected from the ISR keeps the followers' LEOs that it tracked in
    // its earlier epoch.
    let next_leaders = ending.last_leaders & set(state.controller().image.isr.iter().copied());
    let may_carry_progress =
        ending.deposed.iter().any(|ended| contains(next_leaders, ended.leader));

    // After one more failure, any candidate may be the last leader.
    let ending = Ending { last_leaders: candidates, ..ending };
    !may_carry_progress
        && !has_outdated_progress(state, &ending)
        && !has_outdated_fetch(state, ending.keepers)
        && ending.is_safe(state, promise)
}

/// Returns the brokers that can be elected without a new proposal. These are the members of the
/// ISR, of the ELR and of any proposal in flight. Brokers that are down after a power loss are left
/// out. Returns `None` if the ISR and the ELR may both become empty.
fn candidates(state: &State<'_>) -> Option<Set> {
    let image = &state.controller().image;
    let budgets = state.budgets();
    let brokers_that_are = |life| set(brokers(state).filter(|n| state.broker(*n).life == life));

    let mut members = set(image.isr.iter().chain(&image.elr).copied());
    let intact = brokers_that_are(ProcessState::Up) | brokers_that_are(ProcessState::Stopped);
    let deaths_left = budgets.left(Budget::Crashes) + budgets.left(Budget::PowerLosses);
    // A member is intact if it runs or has stopped cleanly. After an unclean shutdown it would
    // leave the ISR and the ELR, so at least one must outlast the remaining deaths.
    if (members & intact).count_ones() <= deaths_left.into() {
        return None;
    }

    for flight in network::messages(state) {
        if let Message::AlterPartition { isr, .. } = &*flight.envelope.message {
            members |= set(isr.iter().map(|(broker, _)| *broker));
        }
    }
    Some(members & !brokers_that_are(ProcessState::PowerLost))
}

/// Whether the current leader counts a possible future leader as having the record, although that
/// broker lacks it or may still truncate it in an earlier epoch.
fn has_outdated_progress(state: &State<'_>, ending: &Ending) -> bool {
    let image = &state.controller().image;
    let Some(Role::Leader { followers, .. }) = image.leader.map(|n| &state.broker(n).role) else {
        return false;
    };
    let counted_candidates = counted_as_having_record(followers) & ending.last_leaders;
    !is_subset(counted_candidates, ending.keepers_in(image.leader_epoch))
}

/// Whether a fetch in flight acknowledges the record for a broker that has lost it and restarted.
/// Kafka's leader counts such a fetch whenever its metadata shows the broker as fenced.
fn has_outdated_fetch(state: &State<'_>, keepers: Set) -> bool {
    network::messages(state).any(|flight| {
        let Message::Fetch { offset: 1, broker_epoch, .. } = *flight.envelope.message else {
            return false;
        };
        let sender = flight.envelope.from;
        !contains(keepers, sender) && broker_epoch != state.broker(sender).broker_epoch
    })
}
