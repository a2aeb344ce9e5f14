//! Runs the standard suite and the deep one.

use std::cmp::Reverse;

use klog_model::PLAIN;
use klog_search::job::Method;
use klog_search::report::{Job, Report, run, run_twice};
use klog_search::system::scope::Scope;
use klog_search::{Files, Limits, memory};
use klog_terminal::parallel::parallel_map;

use crate::verdict::Criterion;
use crate::{Answer, Engine, Listener, Options, abort, suite, sweep, vacuity};

/// Runs one search on each thread. The largest start first, so that none runs alone at the end.
pub fn standard(options: &Options, limits: &Limits, listener: &dyn Listener) -> Answer {
    let jobs = suite::standard();
    let sizes: Vec<u64> = jobs.iter().map(size).collect();
    listener.planned(&sizes);

    let mut order: Vec<usize> = (0..jobs.len()).collect();
    order.sort_by_key(|index| Reverse(sizes[*index]));
    let of_one = share(limits, limits.threads);

    let runs = parallel_map(limits.threads, "suite", &order, |index| {
        let watch = listener.begins(&jobs[index].scenario, sizes[index]);
        Some(search(jobs[index].clone(), options, &Limits { watch, ..of_one.clone() }))
    });
    Answer::of(Criterion::Expectations, runs)
}

/// Runs one search after the other, because each may need all memory.
pub fn deep(options: &Options, limits: &Limits, listener: &dyn Listener) -> Answer {
    // The searches of any N failures come first, and replace the scenarios that they cover. Each
    // job is paired with the suite's limit on its depth, in levels, if it has one.
    let is_redundant = |job: &Job| {
        suite::DEEP_FAILURES.into_iter().any(|cluster| Scope::usual_covers(cluster, &job.bounds))
    };
    let named = suite::deep().into_iter().map(|row| (row.job(), row.levels));
    let any = suite::DEEP_FAILURES.into_iter().flat_map(suite::any_failures).map(|job| (job, None));
    let rows: Vec<_> = any.chain(named.filter(|(job, _)| !is_redundant(job))).collect();
    listener.planned(&vec![1; rows.len()]);

    let mut runs = Vec::new();
    for (job, levels) in rows {
        let depth = [limits.depth, levels].into_iter().flatten().min();
        let limits = Limits { depth, watch: listener.begins(&job.scenario, 1), ..limits.clone() };
        let report = Report { levels, ..search(job.method(Method::Automatic), options, &limits) };
        listener.ended(&report);
        runs.push(report);
    }
    Answer::of(Criterion::Expectations, runs)
}

/// Returns the limits of one among several searches, which share the threads and the address space.
pub fn share(limits: &Limits, side_by_side: usize) -> Limits {
    let address_space = memory::allowance().map(|all| all / side_by_side as u64);
    let memory = limits.memory.into_iter().chain(address_space).min();
    Limits { threads: limits.threads / side_by_side, memory, ..limits.clone() }
}

fn search(job: Job, options: &Options, limits: &Limits) -> Report {
    // An audit and a named engine need single states.
    let is_free = options.engine == Engine::Auto && !options.audits;
    let job = if is_free { job } else { job.method(Method::Explicit) };
    let run = if options.audits { run_twice } else { run };
    let report = abort::cut_short(&job, limits, &|limits| run(&job, limits, &Files::default()));

    // A scenario does not pass if one of the failures that it allows never happened.
    let mut report = vacuity::review(&job, report.expect("only files can fail"), limits);
    vacuity::require_all(&mut report);
    report
}

/// Estimates the state count of a search in the standard suite. A search for a fault is smaller,
/// because it stops at the first counterexample. So is one up to symmetry.
fn size(job: &Job) -> u64 {
    if job.failures.is_some() {
        return sweep::Stage::from(job.scope()).size;
    }
    let whole = sweep::size(&job.scenario, &job.protocol.name);
    if job.only.is_some() && job.protocol.name == PLAIN || job.symmetry { whole / 4 } else { whole }
}
