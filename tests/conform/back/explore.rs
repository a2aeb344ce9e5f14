//! Which classes of steps the runs of the real cluster show, and a schedule led by the unseen ones.
//!
//! Beside the real cluster walks the model, which says of each step what class it is. Where chance
//! alone guides, it is asked after the step. Where the unseen guides, it is asked before: it goes a
//! few ways ahead by itself, and the real cluster is led the shortest one that ends in a step of a
//! new class.

use std::collections::{BTreeSet, VecDeque};

use klog_model::protocol::Protocol;
use klog_model::system::{System, Walk};
use klog_trace::Action;
use klog_trace::trace::{Bounds, Interleaving};

use super::simulate::Simulation;
use crate::adapter::Fault;
use crate::chance::Dice;
use crate::class::Class;

/// Steps of one run.
const LONG: usize = 1000;

/// How many ways the model is asked for before each plan, and how long they are.
const WAYS: usize = 40;
const FAR: usize = 12;

/// The kinds of action that read what was sent.
const READS: [&str; 5] = [
    "deliver-fetch",
    "deliver-fetch-answer",
    "deliver-alter-partition",
    "deliver-alter-partition-answer",
    "apply-metadata",
];

/// What was seen.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The kinds of action, by their place in [`Action::KINDS`].
    pub kinds: BTreeSet<usize>,
    /// The classes of steps.
    pub classes: BTreeSet<Class>,
    /// Steps taken on the real code.
    pub steps: usize,
}

/// Who chooses what happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guide {
    /// Chance alone, as in every simulation.
    Chance,
    /// The classes that were not seen yet.
    Unseen,
}

/// A run of the real cluster with the model beside it.
struct Explorer<'a, 's> {
    run: Simulation,
    walk: Walk<'a>,
    dice: &'s mut Dice,
    seen: &'s mut Seen,
}

impl Explorer<'_, '_> {
    /// Takes so many steps at most. Gives how many.
    fn go(&mut self, guide: Guide, steps: usize) -> Result<usize, Fault> {
        let mut plan = VecDeque::new();
        for taken in 0..steps {
            if plan.is_empty() && guide == Guide::Unseen {
                plan = self.plan();
            }
            let at_hand = self.run.at_hand();
            let planned = plan.pop_front().filter(|action| at_hand.contains(action));
            let chosen = planned.or_else(|| {
                plan.clear();
                self.run.choose(&at_hand, self.dice, steps - taken)
            });
            let Some(action) = chosen.filter(|_| !self.run.is_at_its_end()) else {
                return Ok(taken);
            };
            self.seen.steps += 1;
            if self.run.take(action)? {
                let class = self.class_of(action);
                self.walk.go();
                self.seen.kinds.insert(action.kind_index());
                self.seen.classes.insert(class);
            }
        }
        Ok(steps)
    }

    /// The class that a step would have here.
    fn class_of(&mut self, action: Action) -> Class {
        let shown = self.walk.try_step(action);
        Class::of(self.walk.here(), action, &self.walk.outcome(&shown))
    }

    /// The shortest way to a step of a class that was not seen yet, of a few that the model goes by
    /// chance. Nothing if there is none among them.
    fn plan(&mut self) -> VecDeque<Action> {
        let here = self.walk.row();
        let (mut shortest, mut far) = (VecDeque::new(), FAR);
        for _ in 0..WAYS {
            let mut way = VecDeque::new();
            while way.len() < far {
                let Some(action) = self.any() else { break };
                way.push_back(action);
                let class = self.class_of(action);
                if !self.seen.classes.contains(&class) {
                    far = way.len() - 1;
                    shortest = way;
                    break;
                }
                self.walk.go();
            }
            self.walk.go_to(&here);
        }
        shortest
    }

    /// One of the steps that the model allows and the run can afford. Each kind is as likely as any
    /// other, but what is sent is read more often.
    fn any(&mut self) -> Option<Action> {
        let mut enabled = self.walk.enabled();
        enabled.retain(|action| self.run.can_afford(*action));
        let mut kinds: Vec<usize> = enabled.iter().map(Action::kind_index).collect();
        kinds.sort_unstable();
        kinds.dedup();
        let weight = |kind: usize| if READS.contains(&Action::KINDS[kind]) { 4 } else { 1 };
        let mut at = self.dice.below(kinds.iter().map(|kind| weight(*kind)).sum::<usize>().max(1));
        let kind = kinds.into_iter().find(|kind| {
            let found = at < weight(*kind);
            at = at.saturating_sub(weight(*kind));
            found
        })?;
        enabled.retain(|action| action.kind_index() == kind);
        Some(enabled[self.dice.below(enabled.len())])
    }
}

/// Runs the real cluster for so many steps in all, and notes what it shows.
pub fn explore(
    bounds: &Bounds,
    guide: Guide,
    seed: u64,
    steps: usize,
    into: &mut Seen,
) -> Result<(), Fault> {
    let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
    let system = System::new(Protocol::klog(), bounds);
    let (mut dice, mut left) = (Dice::new(seed), steps);
    while left > 0 {
        let (run, walk) = (Simulation::quiet(&system.bounds)?, Walk::new(&system));
        let mut explorer = Explorer { run, walk, dice: &mut dice, seen: into };
        left -= explorer.go(guide, LONG.min(left))?.max(1);
    }
    Ok(())
}
