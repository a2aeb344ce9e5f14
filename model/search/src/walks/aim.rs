//! Tells walks where a change acts, and how near to that they have come.
//!
//! A changed rule *acts* when it gives another answer than the unchanged one. A [`Case`] is one way
//! in which it can do so. Each batch has one case as its *target*.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use klog_model::rules::Rules;
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;

use super::linear::Sum;
use crate::system::scope::Scope;

/// What an unmet inequality without a margin adds to a distance. A margin needs only more of the
/// same steps, whereas an order of two facts may need a rare event. So the order comes first.
const COST_OF_ORDER: i64 = 32;

/// See [`Case::is_large`].
const LARGEST_SMALL: i64 = 3;

/// The distance of a step in which a rule is asked about the facts of the target, and a node reacts
/// differently for it.
pub(super) const ON_TARGET: u32 = 0;

/// The distance of such a step if the other answer has no effect. Other facts are farther away.
pub(super) const WITHOUT_EFFECT: u32 = 1;

/// No facts are farther from a case.
const FARTHEST: u32 = 1 << 20;

/// Makes the changed rules report each of their answers to a gauge.
pub type Watch = dyn Fn(&mut Rules, &Arc<Gauge>) + Send + Sync;

/// What is known about a change. By default nothing is, and walks aim at any step in which a node
/// reacts differently than under the correct rules.
#[derive(Clone, Default)]
pub struct Aim {
    /// The known ways in which the change can act.
    pub cases: Arc<[Case]>,
    /// Whether it can act in no other way.
    pub is_complete: bool,
    /// Whether a changed rule reads an id, or a number of brokers such as the size of the ISR.
    pub counts_brokers: bool,
    /// Connects the rules of the cases to a gauge.
    pub watch: Option<Arc<Watch>>,
    /// How far the sizes and the budgets may grow. Without this, they stay as they are.
    pub ceiling: Option<Bounds>,
    /// The scenarios that expose known faults in the changed rules.
    pub exposing: Vec<Exposing>,
}

/// A scenario that exposes a known fault.
#[derive(Clone, Debug)]
pub struct Exposing {
    /// The scenario, with the user's sizes and settings.
    pub scope: Scope,
    /// Its own number of brokers, which is enough for the fault.
    pub brokers: Node,
}

impl fmt::Debug for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Aim").field("cases", &self.cases).finish_non_exhaustive()
    }
}

/// One way in which a rule acts.
#[derive(Clone, Debug)]
pub struct Case {
    /// The name of the rule.
    pub rule: &'static str,
    /// The case has the facts that satisfy all inequalities of one region. Without regions, it has
    /// all facts for which the rule acts.
    pub regions: Vec<Vec<Sum>>,
    /// Names the smallest of those facts.
    pub example: String,
    /// The highest number among those.
    pub size: i64,
}

impl Case {
    /// Whether even its smallest facts are larger than those that every kind of walk has.
    pub fn is_large(&self) -> bool {
        self.size > LARGEST_SMALL
    }

    /// Whether a cluster can outgrow it, as with `hw = 2`.
    pub(super) fn has_upper_limit(&self) -> bool {
        self.regions.iter().flatten().any(Sum::is_upper_limit)
    }

    /// How far these facts are from the case. `acts` says whether the rule acts for them.
    fn distance(&self, facts: &[i64], acts: bool) -> u32 {
        let shortfall = |sum: &Sum| match sum.at(facts) {
            ..=0 => 0,
            excess if sum.has_margin() => excess,
            excess => excess.saturating_add(COST_OF_ORDER),
        };
        let of_region =
            |region: &Vec<Sum>| region.iter().map(shortfall).fold(0, i64::saturating_add);
        match self.regions.iter().map(of_region).min().unwrap_or(0) {
            0 if acts => ON_TARGET,
            nearest => WITHOUT_EFFECT + nearest.clamp(1, FARTHEST.into()) as u32,
        }
    }
}

impl Aim {
    /// The target of a batch. `None` stands for any step in which a node reacts differently.
    pub(super) fn target(&self, batch: usize) -> Option<usize> {
        // The large cases take longest to reach, so they share every second batch.
        let large: Vec<usize> =
            (0..self.cases.len()).filter(|case| self.cases[*case].is_large()).collect();
        if !large.is_empty() && batch.is_multiple_of(2) {
            return Some(large[batch / 2 % large.len()]);
        }

        let turn = if large.is_empty() { batch } else { batch / 2 };
        let target = turn.checked_rem(self.cases.len() + usize::from(!self.is_complete))?;
        (target < self.cases.len()).then_some(target)
    }
}

/// What a step, or a part of it, has shown of the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub acts: bool,
    /// How near the facts of a rule were to the target, if one was asked.
    pub distance: Option<u32>,
    /// Whether a broker has kept less of its log than under the correct rules.
    pub truncates_more: bool,
}

impl Sighting {
    pub fn is_on_target(self) -> bool {
        self.distance == Some(ON_TARGET)
    }

    /// Combines two parts of a step.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            acts: self.acts || other.acts,
            distance: self.distance.into_iter().chain(other.distance).min(),
            truncates_more: self.truncates_more || other.truncates_more,
        }
    }

    /// Packs the sighting into the mark that the engine keeps with a reaction. The default is 0.
    pub fn mark(self) -> u32 {
        let distance = self.distance.map_or(0, |distance| distance + 1);
        distance << 2 | u32::from(self.truncates_more) << 1 | u32::from(self.acts)
    }

    /// The inverse of [`Self::mark`].
    pub fn of_mark(mark: u32) -> Self {
        Self {
            acts: mark & 1 != 0,
            distance: (mark >> 2).checked_sub(1),
            truncates_more: mark & 2 != 0,
        }
    }
}

/// Collects the answers of the changed rules in one batch.
#[derive(Debug)]
pub struct Gauge {
    cases: Arc<[Case]>,
    is_complete: bool,
    target: Option<usize>,
    notes: Mutex<Notes>,
}

#[derive(Debug, Default)]
struct Notes {
    /// What the answers have shown since it was last taken.
    sighting: Sighting,
    /// The cases that have occurred.
    met: Vec<usize>,
}

impl Gauge {
    pub(crate) fn new(aim: &Aim, target: Option<usize>) -> Self {
        let cases = Arc::clone(&aim.cases);
        Self { cases, is_complete: aim.is_complete, target, notes: Mutex::default() }
    }

    /// Notes that a rule was asked. `facts` has the variables of its cases, and `acts` says whether
    /// the unchanged rule gives another answer.
    pub fn note(&self, rule: &str, facts: &[i64], acts: bool) {
        let mut notes = self.notes();
        let target = self.target.map(|target| &self.cases[target]);
        let distance =
            target.filter(|case| case.rule == rule).map(|case| case.distance(facts, acts));
        notes.sighting = notes.sighting.and(Sighting { acts, distance, truncates_more: false });
        if !acts {
            return;
        }

        for (number, case) in self.cases.iter().enumerate() {
            if case.rule == rule
                && !notes.met.contains(&number)
                && case.distance(facts, acts) == ON_TARGET
            {
                notes.met.push(number);
            }
        }
    }

    /// Returns what the answers have shown since the last call, and goes on from `earlier`.
    pub(crate) fn replace(&self, earlier: Sighting) -> Sighting {
        std::mem::replace(&mut self.notes().sighting, earlier)
    }

    /// Judges a node's reaction by its `answers`, and by whether it differs from the correct one.
    pub(crate) fn of_reaction(&self, answers: Sighting, deviates: bool) -> Sighting {
        let distance = match (self.target, answers.distance) {
            (None, _) | (_, Some(ON_TARGET)) if deviates => Some(ON_TARGET),
            (_, distance) => distance.map(|distance| distance.max(WITHOUT_EFFECT)),
        };
        // If all changed rules are watched, any other deviation is one of the unchanged protocol.
        let acts = answers.acts || (deviates && !self.is_complete);
        Sighting { acts, distance, ..answers }
    }

    /// The cases that have occurred.
    pub(super) fn met(&self) -> Vec<usize> {
        self.notes().met.clone()
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
