//! Shrinks a failed run to fewer failures and a simpler workload that still fail in the same way.

use std::time::Duration;

use super::plan::{Plan, Stage};
use super::run::{Outcome, run};
use crate::chaos::Kind;

/// The maximum number of runs spent on shrinking.
const RUNS: u32 = 60;

/// Returns the smallest run found that has the same kind of finding as `failed`, or `None` if no
/// smaller run was found.
pub fn shrink(failed: &Outcome, patience: Duration) -> Option<Outcome> {
    let mut search = Search { failed, best: None, runs: RUNS, patience };
    if let Some(day) = &failed.plan.stage.day {
        for job in (0..day.jobs.len()).rev() {
            search.stage(|stage| stage.day.iter_mut().for_each(|day| _ = day.jobs.remove(job)));
        }
        return search.best;
    }
    // Failures after the finding cannot be its cause. Dropping them first shortens later runs.
    let ms = failed.found_at().saturating_sub(failed.story.began).as_millis() + 100;
    search.attempt(|plan| {
        plan.stage.ms = plan.stage.ms.min(u32::try_from(ms).unwrap_or(u32::MAX));
        plan.failures.retain(|it| it.at_ms < plan.stage.ms);
    });
    search.stage(|it| it.lasting_cut = None);
    search.stage(|it| it.slow_disks = None);
    search.drop_failures(RUNS / 3);
    search.stage(|it| it.lasting_cut.iter_mut().for_each(|cut| cut.meanwhile.clear()));
    let ms = search.plan().failures.iter().map(|it| it.at_ms.saturating_add(it.for_ms)).max();
    search.stage(|it| it.ms = it.ms.min(ms.unwrap_or(0).saturating_add(2000)));
    while search
        .plan()
        .stage
        .work
        .simpler()
        .into_iter()
        .any(|work| search.stage(|it| it.work = work))
    {}
    search.drop_failures(0);
    search.best
}

/// Returns the kind and label of the first finding. The label is a prefix of the finding's text,
/// such as `not-healed`, and may be empty.
fn class(outcome: &Outcome) -> Option<(Kind, &str)> {
    let first = outcome.report.findings.first()?;
    let words = first.text.split_once(':').map(|it| it.0);
    Some((first.kind, words.filter(|it| !it.contains(char::is_numeric)).unwrap_or_default()))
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
        let outcome = run(&plan, self.patience).ok().filter(|it| class(it) == class(self.failed));
        outcome.map(|it| self.best = Some(it)).is_some()
    }

    fn stage(&mut self, change: impl FnOnce(&mut Stage)) -> bool {
        self.attempt(|plan| change(&mut plan.stage))
    }

    /// Tries dropping ever shorter ranges of failures, starting with the latest. Stops when only
    /// `spared` runs are left in the budget for shrinking.
    fn drop_failures(&mut self, spared: u32) {
        let mut length = self.plan().failures.len();
        while length > 0 {
            let mut end = self.plan().failures.len();
            while end > 0 && self.runs > spared {
                let start = end.saturating_sub(length);
                self.attempt(|plan| drop(plan.failures.drain(start..end)));
                end = start;
            }
            length =
                if length > 1 { length.div_ceil(2).min(self.plan().failures.len()) } else { 0 };
        }
    }
}
