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
use klog_terminal::exit::UsageError;
use klog_terminal::parallel::parallel_map;
use klog_trace::usage::print_error;
use klog_verify::abort;
use levelwise::ResumeError;

use super::answer::has_unknown_violation;
use super::args::ShowProgress;
use super::progress::ProgressReporter;

/// How often Ctrl-C is passed on to the searches.
const POLL: Duration = Duration::from_millis(10);

/// Runs `width` searches at a time. Returns their reports in order, up to the first that finds a
/// violation or its only goal, so the result does not depend on `width`.
pub fn run_each(
    jobs: &[Job],
    width: usize,
    mode: ShowProgress,
    limits: &Limits,
    search: &(dyn Fn(&Job, &Limits) -> Result<Report, ResumeError> + Sync),
) -> Result<Vec<Report>, UsageError> {
    // Each search has its own flag, so that a result can stop only the searches after it.
    let stops: Vec<Arc<AtomicBool>> = jobs.iter().map(|_| Arc::default()).collect();
    let stop_from = |first: usize| stops[first..].iter().for_each(|stop| stop.store(true, Relaxed));

    let reporter = ProgressReporter::of_searches(mode, &vec![1; jobs.len()]);
    let run = |index: usize| {
        let task = reporter.start(&format!("search {} of {}", index + 1, jobs.len()), 1);
        let interrupted = Arc::clone(&stops[index]);
        let result =
            search(&jobs[index], &Limits { interrupted, watch: task.watch(), ..limits.clone() });
        if result.is_err() || result.as_ref().is_ok_and(is_last) {
            stop_from(index + 1);
        }
        Some(result)
    };

    let order: Vec<usize> = (0..jobs.len()).collect();
    let results = thread::scope(|scope| {
        let workers = scope.spawn(|| parallel_map(width, "search", &order, run));
        while !workers.is_finished() {
            if limits.interrupted.load(Relaxed) {
                stop_from(0);
            }
            thread::sleep(POLL);
        }
        workers.join().expect("a search catches the model's panics")
    });
    reporter.clear_line();
    select(results)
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
fn select(results: Vec<Result<Report, ResumeError>>) -> Result<Vec<Report>, UsageError> {
    let mut results = results.into_iter();
    let mut runs = Vec::new();
    while !runs.last().is_some_and(is_last) {
        let Some(result) = results.next() else { break };
        let report = abort::review(result.map_err(|error| error.to_string())?)?;
        if let Some(error) = &report.disk {
            print_error(&format!("check: {error}"));
        }
        runs.push(report);
    }

    // A later search may have found a violation before the time was up.
    let is_cut = |run: &Report| matches!(run.bounded_by, Some(Cutoff::Time | Cutoff::Interruption));
    if runs.last().is_some_and(|run| is_cut(run) && !has_unknown_violation(run))
        && let Some(later) = results.flatten().find(has_unknown_violation)
    {
        runs.push(abort::review(later)?);
    }
    Ok(runs)
}
