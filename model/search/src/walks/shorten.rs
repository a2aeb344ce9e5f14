//! Shortens the path of a walk to a goal.

use std::sync::Arc;

use klog_trace::Action;
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use levelwise::walks::{self, Random};

use super::batch::Batch;
use super::stalls::stalls;
use crate::failure::Failure;
use crate::system::System;
use crate::system::cursor::Cursor;
use crate::system::scope::Scope;
use crate::system::state::State;
use crate::{Goal, Limits, number, search};

/// The limit of the breadth-first search for a shorter path.
const STATES: u64 = 30_000;

/// How many walks look for a shorter path near the shortest so far.
const WALKS: u64 = 400;

/// Leaves out steps, walks near what remains, and searches the paths with the same failures.
pub fn shorten(system: &System, goal: Goal, path: Vec<Action>) -> Vec<Action> {
    // Alternate between cutting steps and walking, until the walks find nothing shorter.
    let mut scissors = Scissors::new(system, goal);
    let mut path = scissors.cut(path);
    while let Some(shorter) = walk_near(system, scissors.goal, &path) {
        path = scissors.cut(shorter);
    }

    // With only this path's failures, the space is small enough for a breadth-first search.
    let narrowed = Arc::new(system.within(&needed_by(&system.scope(), &path)));
    let depth = Some(path.len() as u32);
    let limits = Limits { states: Some(STATES), depth, ..Limits::default() };
    let found = search(&narrowed, Some(goal), &limits);
    // The narrowed system counts a producer's sends a little differently, because it has no limit
    // on all failures together. So check that its path also works in the original system.
    let shorter = found.path(goal).and_then(|path| scissors.follow(path, Metadata::AsWritten));
    shorter.filter(|shorter| shorter.len() < path.len()).unwrap_or(path)
}

/// Returns the steps of a script that are enabled, if they hit the goal.
pub fn replayed(system: &System, goal: Goal, script: &[Action]) -> Option<Vec<Action>> {
    Scissors::new(system, goal).try_script(script)
}

/// Looks for a shorter path to the goal by walks near this one.
fn walk_near(system: &System, goal: u64, path: &[Action]) -> Option<Vec<Action>> {
    let longest = path.len().checked_sub(1)?;
    let mut batch = Batch::new(system, goal, longest, Random::new(0, 0));
    batch.near(&path[..longest], WALKS)
}

/// Returns the scope with only the failures that a path has.
pub fn needed_by(scope: &Scope, path: &[Action]) -> Scope {
    let with_total = Scope::new(scope.bounds.clone(), Some(u8::MAX));
    let bounds: Bounds = with_total.bounds_for(path);
    scope.rebounded(bounds)
}

/// How many records a broker applies where a script says that it applies some.
#[derive(Clone, Copy)]
enum Metadata {
    AsWritten,
    All,
}

/// Leaves steps out of a path, and checks that what remains still hits the goal.
struct Scissors<'a> {
    cursor: Cursor<'a>,
    start: State<'a>,
    /// The goal's bit.
    goal: u64,
}

impl<'a> Scissors<'a> {
    fn new(system: &'a System, goal: Goal) -> Self {
        let goal = 1 << number(system, goal);
        Self { cursor: Cursor::new(system), start: system.initial(), goal }
    }

    /// Leaves out ever smaller runs of steps, and then single steps and pairs, while that works.
    fn cut(&mut self, path: Vec<Action>) -> Vec<Action> {
        let mut path = walks::without_runs(path, &mut |script| self.try_script(script));

        let cuts = [Self::without_one, Self::with_plainer_failure, Self::without_two];
        while let Some(shorter) = cuts.iter().find_map(|cut| cut(self, &path)) {
            path = shorter;
        }
        path
    }

    fn without_one(&mut self, path: &[Action]) -> Option<Vec<Action>> {
        walks::without_one(path, &mut |script| self.try_script(script))
    }

    /// Replaces a failure by one that takes effect at once, and needs no recovery.
    fn with_plainer_failure(&mut self, path: &[Action]) -> Option<Vec<Action>> {
        // The other two actors are the controller and the client.
        let brokers = 1..=self.start.actors() as Node - 2;
        let plain_failures = |n| [Action::FenceRunning { broker: n }, Action::Move { to: n }];
        let failures = (0..path.len()).filter(|index| Failure::of(path[*index]).is_some());
        let mut swaps = failures.flat_map(|index| {
            brokers.clone().flat_map(plain_failures).map(move |replacement| (index, replacement))
        });

        swaps.find_map(|(index, replacement)| {
            let script = [&path[..index], &[replacement], &path[index + 1..]].concat();
            self.try_script(&script).filter(|shorter| shorter.len() < path.len())
        })
    }

    fn without_two(&mut self, path: &[Action]) -> Option<Vec<Action>> {
        walks::without_two(path, &mut |script| self.try_script(script))
    }

    /// Follows a script as it is written, and else with all metadata applied.
    fn try_script(&mut self, script: &[Action]) -> Option<Vec<Action>> {
        self.follow(script, Metadata::AsWritten).or_else(|| self.follow(script, Metadata::All))
    }

    /// Takes the steps of a script that are enabled. Returns them, if they hit the goal.
    fn follow(&mut self, script: &[Action], metadata: Metadata) -> Option<Vec<Action>> {
        self.cursor.go_to(&self.start);
        let mut path = Vec::new();
        for action in script {
            let wanted = match (*action, metadata) {
                (Action::ApplyMetadata { broker, .. }, Metadata::All) => {
                    Action::ApplyMetadata { broker, records: u8::MAX }
                }
                _ => *action,
            };
            let Some(taken) = self.cursor.take_if_enabled(wanted, self.goal) else { continue };

            path.push(taken.action);
            if taken.hits != 0 {
                return Some(path);
            }
        }
        (stalls(&mut self.cursor, self.goal) != 0).then_some(path)
    }
}
