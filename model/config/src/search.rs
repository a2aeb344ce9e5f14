//! Searches all interleavings of one set of failures, under a given protocol and settings.
//!
//! The model's own budgets cannot express every kind of failure, such as that of a zone. So the
//! search takes only the steps that an `Allowance` allows.

use klog_search::system::System;
use klog_search::{Confinement, Limits, search_confined};
use klog_trace::Action;
use klog_trace::bounds::Budget;
use klog_trace::property::Property;
use klog_verify::abort::Abort;
use levelwise::Verdict;

use super::allowance::{Allowance, Processes};
use super::failures::Failures;
use super::finding::{Finding, Path};
use super::proof;
use super::settings::Settings;
use super::trial::Trial;

/// Searches for `goal`, with `states` as the state limit. Skips the search if the limit is 0, or if
/// a theorem of `check prove` already rules out a loss.
pub(super) fn search(trial: &Trial, goal: Property, states: u64, limits: &Limits) -> Finding {
    let proved = proof::covers(trial);
    if proved || states == 0 {
        return Finding { complete: proved, proved, ..Finding::default() };
    }
    interleavings(trial, goal, &Limits { states: Some(states), threads: 1, ..limits.clone() })
}

/// Searches for a state that violates `goal`. Brokers are interchangeable unless a rule of the
/// protocol tells them apart.
pub(super) fn interleavings(trial: &Trial, goal: Property, limits: &Limits) -> Finding {
    let System { protocol, bounds, .. } = &trial.system;
    let hash_seed = 0;
    let system = if protocol.asymmetric_rule().is_none() {
        System::up_to_symmetry(protocol.clone(), bounds.clone(), hash_seed)
    } else {
        System::with_seed(protocol.clone(), bounds.clone(), hash_seed)
    };
    // The engine asks the `Confinement` below which steps the trial allows. `script` has the steps
    // to the goal, if it was reached.
    let (outcome, script) = search_confined(&system, trial, goal, limits);

    // Under an old protocol an epoch can overflow. The search then counts as bounded, not failed.
    let failure =
        outcome.panic.iter().find(|panic| Abort::of(&panic.message) != Abort::EpochOverflow);
    assert!(failure.is_none(), "{failure:?}");

    let path = script.map(|steps| Path::of(trial, &steps).expect("the search and the path agree"));
    // The search is breadth first, so a path that it finds is a shortest one.
    let complete = path.is_some() || outcome.verdict == Verdict::Exhausted;
    Finding { path, complete, states: outcome.unique, proved: false }
}

/// The `word` that the search keeps with each state is a packed [`Allowance`].
impl Confinement for Trial {
    fn starts(&self) -> (&[Vec<Action>], u32) {
        (&self.starts, Allowance::of(&self.failures).word())
    }

    /// Whether it matters which broker is which, as it does for zones and out-of-sync replicas.
    fn reads_names(&self, word: u32, action: Action) -> bool {
        let may_be_of_zone = Budget::spent_by(action).is_some() && self.failures.has_zone();
        may_be_of_zone
            || Allowance::of_word(word).is_zone_failing()
            || self.settings.out_of_sync != 0
    }

    fn after(&self, word: u32, action: Action, broker: &Processes<'_>, each: &mut dyn FnMut(u32)) {
        Allowance::of_word(word).after(action, self.settings, broker, |left| each(left.word()));
    }

    fn most(&self, word: u32, budget: Budget) -> u8 {
        Allowance::of_word(word).most(budget, self.settings)
    }

    fn failures_left(&self, word: u32) -> Option<u8> {
        if !skips_last_failure(self.settings, &self.failures) {
            return None;
        }
        Allowance::of_word(word).failures_left()
    }
}

/// Whether to use the reduction "A min ISR of all replicas" in docs/contributing/reductions.md.
/// When only one failure remains, that reduction skips the states that are known to survive it.
pub(super) fn skips_last_failure(settings: Settings, set: &Failures) -> bool {
    settings.replicas > 3 && settings.min_isr >= settings.replicas && set.has_zone()
}
