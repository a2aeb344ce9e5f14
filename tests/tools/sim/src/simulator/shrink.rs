//! Shrinks a failed run to fewer failures and a simpler workload that still fail in the same way.

use std::time::Duration;

use super::plan::{Plan, Stage};
use super::run::{Outcome, run};
use crate::report::Kind;

/// The maximum number of runs spent on shrinking.
const RUNS: u32 = 60;

/// Returns the smallest run found that has the same kind of finding as `failed`, or `None` if no
/// smaller run was found.
pub fn shrink(failed: &Outcome, patience: Duration) -> Option<Outcome> {
    let mut search = Search { failed, best: None, runs: RUNS, patience };
    if let Some(day) = &failed.plan.stage.day {
        for job in (0..day.jobs.len()).rev() {
            search.attempt_stage(|stage| {
                if let Some(day) = &mut stage.day {
                    day.jobs.remove(job);
                }
            });
        }
        return search.best;
    }

    // Failures after the finding cannot be its cause. Dropping them first shortens later runs.
    let found_ms = failed.found_at().saturating_sub(failed.story.began).as_millis();
    let end_ms = u32::try_from(found_ms + 100).unwrap_or(u32::MAX);
    search.attempt(|plan| {
        plan.stage.ms = plan.stage.ms.min(end_ms);
        plan.failures.retain(|failure| failure.at_ms < plan.stage.ms);
    });

    // Each attempt keeps its change only if the run still fails in the same way. A third of the
    // runs is saved for the steps after the first pass over the failures.
    search.attempt_stage(|stage| stage.lasting_cut = None);
    search.attempt_stage(|stage| stage.lasting_hang = None);
    search.attempt_stage(|stage| stage.slow_disks = None);
    search.drop_failures(RUNS / 3);
    search.attempt_stage(|stage| {
        if let Some(cut) = &mut stage.lasting_cut {
            cut.meanwhile.clear();
        }
    });

    // End the period of failures soon after the last one that is left.
    let failures = search.plan().failures.iter();
    let last_end_ms = failures.map(|failure| failure.at_ms.saturating_add(failure.for_ms)).max();
    let end_ms = last_end_ms.unwrap_or(0).saturating_add(2000);
    search.attempt_stage(|stage| stage.ms = stage.ms.min(end_ms));

    search.simplify_workload();
    search.drop_failures(0);
    search.best
}

/// Returns the kind and label of the first finding. The label is a prefix of the finding's text,
/// such as `not-healed`, and may be empty.
fn class(outcome: &Outcome) -> Option<(Kind, &str)> {
    let first = outcome.report.findings.first()?;
    let label = match first.text.split_once(':') {
        Some((prefix, _)) if !prefix.contains(char::is_numeric) => prefix,
        _ => "",
    };
    Some((first.kind, label))
}

struct Search<'a> {
    failed: &'a Outcome,
    best: Option<Outcome>,
    /// The number of runs left.
    runs: u32,
    patience: Duration,
}

impl Search<'_> {
    fn plan(&self) -> &Plan {
        &self.best.as_ref().unwrap_or(self.failed).plan
    }

    /// Runs the plan with `change` applied. If the same finding occurs, keeps the change and
    /// returns true.
    fn attempt(&mut self, change: impl FnOnce(&mut Plan)) -> bool {
        let mut plan = self.plan().clone();
        change(&mut plan);
        if self.runs == 0 || plan == *self.plan() || plan.stage.check().is_err() {
            return false;
        }

        self.runs -= 1;
        match run(&plan, self.patience) {
            Ok(outcome) if class(&outcome) == class(self.failed) => {
                self.best = Some(outcome);
                true
            }
            _ => false,
        }
    }

    fn attempt_stage(&mut self, change: impl FnOnce(&mut Stage)) -> bool {
        self.attempt(|plan| change(&mut plan.stage))
    }

    /// Takes the first simpler workload that still fails, and repeats that until there is none.
    fn simplify_workload(&mut self) {
        loop {
            let mut candidates = self.plan().stage.work.simpler().into_iter();
            if !candidates.any(|work| self.attempt_stage(|stage| stage.work = work)) {
                return;
            }
        }
    }

    /// Tries dropping ever shorter ranges of failures, starting with the latest. Stops when only
    /// `reserved_runs` runs are left in the budget for shrinking.
    fn drop_failures(&mut self, reserved_runs: u32) {
        let mut length = self.plan().failures.len();
        while length > 0 {
            let mut end = self.plan().failures.len();
            while end > 0 && self.runs > reserved_runs {
                let start = end.saturating_sub(length);
                self.attempt(|plan| drop(plan.failures.drain(start..end)));
                end = start;
            }

            if length == 1 {
                return;
            }
            length = length.div_ceil(2).min(self.plan().failures.len());
        }
    }
}
