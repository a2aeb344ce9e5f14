//! Finds what becomes of the copies of a lost record on brokers that are down, by letting the model
//! recover without another failure.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_show::incident::Incident;
use klog_show::text::node;
use klog_trace::action::Node;
use klog_trace::progress::Progress;
use klog_trace::{Action, ProcessState, Role};

use klog_terminal::screen::listed;

/// A recovery under a broken rule may never end.
const MAX_STEPS: usize = 500;

/// Says what the brokers that are down after `actions` do with a lost record when they return.
/// Returns `None` if none of them has it, or if they do not all follow a leader and do the same.
pub fn on_return(system: &System, actions: &[Action], incident: Incident) -> Option<String> {
    let Incident::Lost { value, .. } = incident else { return None };
    // A broken rule may abort the model after the path's end, which must not cost the account.
    let system = system.for_thread();
    catch_unwind(AssertUnwindSafe(|| describe_return(&system, actions, value))).ok()?
}

fn describe_return(system: &System, actions: &[Action], value: u8) -> Option<String> {
    let (taken, _) = split_enabled(system, actions);
    let mut end = system.initial();
    for action in taken {
        end = system.step(&end, action).row;
    }
    let has_record = |state: &State<'_>, broker: Node| {
        state.broker(broker).records().any(|(_, record)| record.value == value)
    };

    let down = (1..=system.bounds.brokers).filter(|id| end.broker(*id).life != ProcessState::Up);
    let holders: Vec<Node> = down.filter(|id| has_record(&end, *id)).collect();
    let first = *holders.first()?;

    // One sentence must be true of all holders.
    let later = recovered(system, end)?;
    let keeps = has_record(&later, first);
    let follows = |id| matches!(later.broker(id).role, Role::Follower { leader: Some(_), .. });
    if !holders.iter().all(|id| follows(*id) && has_record(&later, *id) == keeps) {
        return None;
    }

    let outcome = match (keeps, holders.len()) {
        (false, 1) => "has it on disk, but truncates it on returning as a follower",
        (false, _) => "have it on disk, but truncate it when they return as followers",
        (true, 1) => "keeps it on disk, but returns only as a follower",
        (true, _) => "keep it on disk, but return only as followers",
    };
    let names: Vec<String> = holders.into_iter().map(node).collect();
    Some(format!("{} {outcome}.", listed(&names)))
}

/// Takes steps of recovery until none leads to a new state. Returns `None` if that takes too long,
/// or leaves the bounds.
fn recovered<'a>(system: &'a System, mut state: State<'a>) -> Option<State<'a>> {
    // An idle cluster can go on fetching forever, so recovery is over once every step leads to a
    // state that was seen before. `admits` says that a state is within the model's bounds.
    let mut seen = BTreeSet::from([state.row()]);
    while seen.len() < MAX_STEPS && system.admits(&state.row()) {
        let Some(next) = recovering(system, &state).find(|next| seen.insert(next.row())) else {
            return Some(state);
        };
        state = next;
    }
    None
}

/// Returns the state after each enabled step of recovery.
fn recovering<'a>(system: &'a System, state: &State<'a>) -> impl Iterator<Item = State<'a>> {
    let mut actions = Vec::new();
    system.enabled(state, &mut actions);
    // Keep the kinds of step by which a partition gets back in sync, which excludes all failures.
    actions.retain(|action| Progress::CanSettle.action_kinds().contains(&action.kind()));
    actions.into_iter().map(move |action| system.step(state, action).row)
}
