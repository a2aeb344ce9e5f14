//! Finds out whether a cluster reaches its goals once the failures have ended.

mod fair_run;

use klog_trace::searched::{Action, Goal};

use crate::oracle::Halted;
use crate::script::Way;
use crate::world::{State, World};
pub use fair_run::{Patience, pursue};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Recovered,
    /// A fair run has met a finding.
    Wrong,
    Stalled,
    Undecided,
}

pub struct Recovery {
    pub goal: Goal,
    pub outcome: Outcome,
    /// The fair run that shows the outcome, or else the first attempt.
    pub path: Vec<Action>,
}

impl Recovery {
    /// The way to what a fair run has shown, given the path to the state in which it began.
    pub fn after(self, path: Vec<Action>) -> Way {
        match self.outcome {
            Outcome::Wrong => Way::Violation([path, self.path].concat()),
            outcome => Way::Stall(path, Some((self.goal, outcome))),
        }
    }
}

/// The kinds of stall that a search looks for, with one bit for each of [`Goal::PROPERTIES`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Sought(u8);

impl Sought {
    pub const NONE: Self = Self(0);

    pub fn those(is_sought: impl Fn(&str) -> bool) -> Self {
        Self(Goal::PROPERTIES.iter().rfold(0, |bits, name| bits << 1 | u8::from(is_sought(name))))
    }

    fn has(self, goal: Goal) -> bool {
        self.0 & Self::those(|name| name == goal.property()).0 != 0
    }

    /// The goals that a cluster must reach from this state. Under a controller, only the ISR needs
    /// the log, and the controller decides whom the leader must wait for.
    pub fn goals(self, world: &World<'_>, state: &State) -> Vec<Goal> {
        let wants = &world.oracle.wants;
        let mut goals = vec![Goal::Acknowledgement];
        goals.extend(wants.reads.then_some(Goal::Read));
        if !wants.controller {
            goals.push(Goal::CatchUp);
            let sets = 1..(1 << world.size.brokers) - 1;
            goals.extend(sets.filter(|down| world.tolerates(state, *down)).map(Goal::Without));
        }
        goals.retain(|goal| self.has(*goal) && state.doom.is_none());
        goals
    }

    /// What the cluster fails to do from this state: this goal, or else the first of any. If it
    /// cannot even acknowledge, that is what it misses.
    pub fn miss(
        self,
        world: &mut World<'_>,
        state: &State,
        only: Option<Goal>,
    ) -> Result<Option<Recovery>, Halted> {
        let mut goals = self.goals(world, state);
        goals.retain(|goal| only.is_none_or(|only| *goal == only));

        let plain = Goal::Acknowledgement;
        if !self.has(plain) && !goals.is_empty() {
            let attempt = pursue(world, state, plain, Patience::Brief)?;
            if attempt.outcome != Outcome::Recovered {
                world.reach.accepted_stalls += 1;
                return Ok(Some(attempt).filter(|it| it.outcome == Outcome::Wrong));
            }
        }

        for goal in goals {
            let attempt = pursue(world, state, goal, Patience::Usual)?;
            match attempt.outcome {
                Outcome::Recovered => {}
                Outcome::Wrong => return Ok(Some(attempt)),
                _ if goal == plain => return Ok(Some(attempt)),
                _ => return Ok(self.miss(world, state, Some(plain))?.or(Some(attempt))),
            }
        }
        Ok(None)
    }
}
