//! Runs the independent searches of `--failures`.
//!
//! The searches go on after the stale truncation, which `plain-isr` is known to have.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use klog_search::Limits;
use klog_search::report::{Cutoff, Job, Report};
use klog_terminal::parallel::parallel_map;

use super::search::Searcher;
use crate::Error;
use crate::counterexample::has_unknown_violation;

/// How often Ctrl-C is passed on to the searches.
const POLL: Duration = Duration::from_millis(10);

impl Searcher<'_> {
    /// Runs the searches side by side. Returns their reports in order, up to the first that finds a
    /// violation or its only goal, so the result does not depend on the threads.
    pub(super) fn search_each(&self, jobs: &[Job], limits: &Limits) -> Result<Vec<Report>, Error> {
        // An explicit search uses all threads itself, and a limit on memory is for one search.
        let is_single_threaded = jobs.iter().all(|job| job.may_use_sets(limits, &self.files));
        let width = if is_single_threaded && limits.memory.is_none() { limits.threads } else { 1 };

        // Each search has its own flag, so that a result can stop only the searches after it.
        let stops: Vec<Arc<AtomicBool>> = jobs.iter().map(|_| Arc::default()).collect();
        let stop_from =
            |first: usize| stops[first..].iter().for_each(|stop| stop.store(true, Relaxed));

        let run = |index: usize| {
            let watch = self.listener.begins(&format!("search {} of {}", index + 1, jobs.len()), 1);
            let interrupted = Arc::clone(&stops[index]);
            let result =
                self.reviewed(&jobs[index], &Limits { interrupted, watch, ..limits.clone() });
            if result.is_err() || result.as_ref().is_ok_and(is_last) {
                stop_from(index + 1);
            }
            Some(result)
        };

        let order: Vec<usize> = (0..jobs.len()).collect();
        select(thread::scope(|scope| {
            let workers = scope.spawn(|| parallel_map(width, "search", &order, run));
            while !workers.is_finished() {
                if limits.interrupted.load(Relaxed) {
                    stop_from(0);
                }
                thread::sleep(POLL);
            }
            workers.join().expect("a search catches the model's panics")
        }))
    }
}

/// Whether the searches after this one are not needed, or cannot run.
fn is_last(report: &Report) -> bool {
    // `bounded_by` is `None` for an exhausted search. A limit on states, depth or memory is for
    // each search, whereas the time, for example, is up for all of them.
    let may_go_on =
        matches!(report.bounded_by, None | Some(Cutoff::States | Cutoff::Depth | Cutoff::Memory));
    !may_go_on || has_unknown_violation(report)
}

/// Keeps the reports up to the first that [`is_last`]. The later ones were stopped.
fn select(results: Vec<Result<Report, Error>>) -> Result<Vec<Report>, Error> {
    let mut results = results.into_iter();
    let mut runs = Vec::new();
    while !runs.last().is_some_and(is_last) {
        let Some(result) = results.next() else { break };
        runs.push(result?);
    }

    // A later search may have found a violation before the time was up.
    let is_cut = |run: &Report| matches!(run.bounded_by, Some(Cutoff::Time | Cutoff::Interruption));
    if runs.last().is_some_and(|run| is_cut(run) && !has_unknown_violation(run))
        && let Some(later) = results.flatten().find(has_unknown_violation)
    {
        runs.push(later);
    }
    Ok(runs)
}
