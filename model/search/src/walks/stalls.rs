//! Decides whether a walk has ended in a *stall*: a state from which the steps that a progress
//! property allows cannot lead to its target.
//!
//! A cluster at rest has few such steps, so a small search exhausts them. A stall is therefore
//! certain. If the search gives up, the state does not count as one.

use klog_trace::Action;
use klog_trace::progress::Progress;
use levelwise::walks::Random;
use rustc_hash::FxHashSet;

use crate::Goal;
use crate::system::cursor::Cursor;
use crate::system::state::{State, StateExt as _};

/// The search gives up after this many states.
const MAX_STATES: usize = 500;

/// It also gives up at this partition epoch, which some rules raise until it overflows.
const LAST_EPOCH: u8 = 240;

/// The most steps in which a cluster comes to rest. With full interleaving it never does.
const STEPS_TO_REST: usize = 80;

/// Takes random recovery steps for as long as one changes the state, and returns them.
pub fn come_to_rest(cursor: &mut Cursor<'_>, random: &mut Random) -> Vec<Action> {
    let step = || {
        let mut actions = allowed_actions(cursor, Progress::CanSettle);
        actions.sort_by_cached_key(|_| random.number());
        actions.into_iter().find(|action| cursor.take(*action, 0).has_moved)
    };
    std::iter::from_fn(step).take(STEPS_TO_REST).collect()
}

/// Returns the sought progress properties that the current state violates, as a mask of goals.
pub fn stalls(cursor: &mut Cursor<'_>, sought: u64) -> u64 {
    let start = cursor.here().clone();
    let mut violated = 0;
    for (number, goal) in cursor.partition().numbered_goals() {
        if let Goal::Lose(progress) = goal
            && sought >> number & 1 == 1
        {
            violated |= u64::from(is_stalled(cursor, progress)) << number;
            cursor.go_to(&start);
        }
    }
    violated
}

/// Searches depth first and in a random order, which soon reaches the target if anything does.
fn is_stalled(cursor: &mut Cursor<'_>, progress: Progress) -> bool {
    let mut random = Random::new(0, 0);
    let mut seen = FxHashSet::default();
    let mut untried: Vec<(State<'_>, Vec<Action>)> = Vec::new();

    loop {
        let here = cursor.here();
        if seen.insert(here.row()) {
            let is_too_far =
                seen.len() > MAX_STATES || here.controller().image.partition_epoch >= LAST_EPOCH;
            if is_too_far || cursor.is_done(progress) {
                return false;
            }
            untried.push((here.clone(), allowed_actions(cursor, progress)));
        }

        while untried.pop_if(|(_, actions)| actions.is_empty()).is_some() {}
        let Some((state, actions)) = untried.last_mut() else { return true };
        cursor.go_to(state);
        cursor.take(actions.swap_remove(random.below(actions.len())), 0);
    }
}

fn allowed_actions(cursor: &Cursor<'_>, progress: Progress) -> Vec<Action> {
    let mut actions = Vec::new();
    cursor.enabled(None, &mut |action| actions.push(action));
    actions.retain(|action| progress.action_kinds().contains(&action.kind()));
    actions
}
