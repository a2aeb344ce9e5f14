//! Measures which classes of step simulations cover, with a random or a coverage-guided schedule.
//!
//! The model runs in lockstep with the cluster and classifies each step. The guided schedule also
//! looks ahead: it takes a few random walks in the model and steers the cluster along the shortest
//! one that ends in a new class.
//!
//! Steps of one [`Class`] differ only in numbers. A [`Walk`] is the model's current state:
//! `try_step` computes a step without taking it, `go` takes that step, and `go_to` returns to a
//! saved state.

use std::collections::{BTreeSet, VecDeque};

use klog_protocol::Protocol;
use klog_replay::adapter::AdapterError;
use klog_search::system::{System, Walk};
use klog_sim::rng::SplitMix64;
use klog_terms::Action;
use klog_terms::ActionKind;
use klog_terms::bounds::{Bounds, Interleaving};

use super::simulator::Simulation;
use crate::class::Class;

const STEPS_PER_RUN: usize = 1000;

/// The number and length of the random walks with which the guided schedule looks ahead.
const LOOKAHEAD_WALKS: usize = 40;
const LOOKAHEAD_STEPS: usize = 12;

/// The kinds of action that deliver a message or metadata.
const DELIVERIES: [&str; 5] = [
    "deliver-fetch",
    "deliver-fetch-answer",
    "deliver-alter-partition",
    "deliver-alter-partition-answer",
    "apply-metadata",
];

/// What simulations have covered so far.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// Kinds of action, as indices into [`Action::kinds`].
    pub kinds: BTreeSet<usize>,
    /// The classes of the steps that were logged as events.
    pub classes: BTreeSet<Class>,
    /// Steps executed on the implementation.
    pub steps: usize,
}

/// How the next step is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// The step is chosen at random, as in an ordinary simulation.
    Chance,
    /// The step is chosen to lead towards a class of steps that is not covered yet.
    Unseen,
}

/// Simulates `steps` steps in total and adds what they cover to `into`.
pub fn measure(
    bounds: &Bounds,
    schedule: Schedule,
    seed: u64,
    steps: usize,
    into: &mut Coverage,
) -> Result<(), AdapterError> {
    let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
    // The simulated code recovers as Kafka does, and delivers each message in a step of its own.
    // The model must do the same to stay in lockstep.
    let system = System::new(Protocol::former_klog(), bounds);
    let mut rng = SplitMix64::new(seed);
    let mut left = steps;
    while left > 0 {
        let run = Simulation::unlogged(&system.bounds)?;
        let walk = Walk::new(&system);
        let mut explorer = Explorer { run, walk, rng: &mut rng, coverage: into };
        let taken = explorer.simulate(schedule, STEPS_PER_RUN.min(left))?;
        // A run without a step counts as one, so that the loop ends.
        left -= taken.max(1);
    }
    Ok(())
}

/// A simulation with the model in lockstep.
struct Explorer<'a, 's> {
    run: Simulation,
    walk: Walk<'a>,
    rng: &'s mut SplitMix64,
    coverage: &'s mut Coverage,
}

impl Explorer<'_, '_> {
    /// Takes at most `steps` steps and returns how many it took.
    fn simulate(&mut self, schedule: Schedule, steps: usize) -> Result<usize, AdapterError> {
        let mut plan = VecDeque::new();
        for taken in 0..steps {
            if plan.is_empty() && schedule == Schedule::Unseen {
                plan = self.plan();
            }
            let enabled = self.run.enabled();
            // The plan comes from the model. If the cluster does not offer its next action, drop
            // the rest of it, and choose at random.
            let planned = plan.pop_front().filter(|action| enabled.contains(action));
            let chosen = planned.or_else(|| {
                plan.clear();
                self.run.choose(&enabled, self.rng, steps - taken)
            });
            let Some(action) = chosen else { return Ok(taken) };
            // Epochs are stored in a byte, so a run ends before one can overflow.
            if self.run.is_at_epoch_limit() {
                return Ok(taken);
            }

            self.coverage.steps += 1;
            // `take` returns false for a step without an effect, such as a periodic task with
            // nothing to do. The model has no such step, so it stays where it is.
            if self.run.take(action)? {
                let class = self.class_of(action);
                self.walk.go();
                self.coverage.kinds.insert(action.kind_index());
                self.coverage.classes.insert(class);
            }
        }
        Ok(steps)
    }

    /// Returns the class of the step that `action` would take from the current state.
    fn class_of(&mut self, action: Action) -> Class {
        let output = self.walk.try_step(action);
        Class::of_step(self.walk.here(), action, &self.walk.outcome(&output))
    }

    /// Takes a few random walks, and returns the shortest one that ends in an uncovered class. The
    /// result is empty if none does.
    fn plan(&mut self) -> VecDeque<Action> {
        let here = self.walk.row();
        let mut shortest = VecDeque::new();
        let mut max_len = LOOKAHEAD_STEPS;
        for _ in 0..LOOKAHEAD_WALKS {
            let mut path = VecDeque::new();
            while path.len() < max_len {
                let Some(action) = self.random_action() else { break };
                path.push_back(action);
                let class = self.class_of(action);
                if !self.coverage.classes.contains(&class) {
                    // Only a shorter walk can replace this one.
                    max_len = path.len() - 1;
                    shortest = path;
                    break;
                }
                self.walk.go();
            }
            self.walk.go_to(&here);
        }
        shortest
    }

    /// A random enabled action within the budgets. Deliveries are four times as likely as other
    /// kinds.
    fn random_action(&mut self) -> Option<Action> {
        let mut enabled = self.walk.enabled();
        enabled.retain(|action| self.run.can_afford(*action));
        let mut kinds: Vec<usize> = enabled.iter().map(Action::kind_index).collect();
        kinds.sort_unstable();
        kinds.dedup();

        let weight =
            |kind: usize| if DELIVERIES.contains(&ActionKind::NAMES[kind]) { 4 } else { 1 };
        let kind = self.rng.weighted(&kinds, weight)?;
        enabled.retain(|action| action.kind_index() == kind);
        Some(enabled[self.rng.below(enabled.len())])
    }
}
