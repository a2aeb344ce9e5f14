//! A reduced search reports what the unreduced search reports.

use klog_model::Protocol;
use klog_search::record::split_enabled;
use klog_search::report::{Audit, Job, Report, run, run_twice};
use klog_search::system::System;
use klog_search::{Checks, Files, Limits, search};
use klog_trace::Acks;
use klog_trace::bounds::Bounds;
use klog_verify::suite::suite;

fn bounds(brokers: u8) -> Bounds {
    Bounds { brokers, min_isr: 2, records: 1, acks: vec![Acks::All], ..Bounds::NOTHING }
}

/// A reduced search of safety. `only` names a single goal to check, and `None` checks all.
fn job(version: &str, bounds: Bounds, only: Option<&'static str>) -> Job {
    let protocol = Protocol::by_name(version).expect("a version");
    Job::new(String::new(), protocol, bounds).only(only).asked(Checks::Safety).symmetry(true)
}

#[test]
fn a_reduced_search_reports_shortest_paths_of_the_protocol() {
    // Each job comes with a limit on depth, which applies to all three searches of it.
    for (job, depth) in [
        (job("kafka-0.10", Bounds { fences: 1, crashes: 1, ..bounds(4) }, None), 8),
        (job("klog", Bounds { acks: vec![Acks::Leader], fences: 2, ..bounds(5) }, None), 6),
        (
            job("kafka-4.x", Bounds { lag_checks: 1, crashes: 1, ..bounds(3) }, Some("data-loss")),
            15,
        ),
    ] {
        let limits = |threads| Limits { threads, depth: Some(depth), ..Limits::default() };
        let report_of =
            |job, threads| run(job, &limits(threads), &Files::default()).expect("no files");
        let unreduced = job.clone().symmetry(false);
        let plain = report_of(&unreduced, 1);
        let on_one_thread = report_of(&job, 1);
        let on_two_threads = report_of(&job, 2);

        // The reduction more than halves the states, with any number of threads.
        assert_eq!(on_one_thread.unique, on_two_threads.unique);
        assert!(on_one_thread.unique < plain.unique / 2);

        // Each path is as short as without the reduction, does not depend on the threads, and can
        // be taken in the unreduced model.
        let system = System::new(job.protocol.clone(), job.bounds.clone());
        for (index, row) in on_one_thread.properties.iter().enumerate() {
            assert_eq!(row.steps, plain.properties[index].steps, "{}", row.id);
            assert_eq!(row.path, on_two_threads.properties[index].path);
            if let Some(path) = &row.path {
                let (taken, _) = split_enabled(&system, path);
                assert_eq!(taken, *path);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn other_fingerprints_give_the_same_counts() {
    for job in [
        job("klog", Bounds { fences: 1, ..bounds(4) }, None),
        job("klog", Bounds { crashes: 1, moves: 1, ..bounds(4) }, Some("data-loss")),
    ] {
        let Report { audit, .. } =
            run_twice(&job, &Limits::default(), &Files::default()).expect("no files");
        assert_eq!(audit, Some(Audit::Same));
    }
}

/// Covers every invariant and witness, in every run of the suite that allows the reduction.
#[test]
#[ignore = "slow"]
fn symmetry_reduction_keeps_every_shortest_length() {
    let jobs = suite().into_iter().map(|run| run.job());
    let mut faulty = 0;
    for job in jobs.filter(|job| job.protocol.asymmetric_rule().is_none()) {
        // Stop just past a fault's counterexample, since the whole space may be much larger.
        let violation = job.expected.as_ref().and_then(|expected| expected.violated.first());
        let depth = violation.map(|&(_, steps)| steps as u32 + 3);
        let limits = Limits { depth, ..Limits::default() };

        let [plain, reduced] = [System::with_seed, System::up_to_symmetry].map(|make| {
            let system = make(job.protocol.clone(), job.bounds.clone(), 0);
            let paths = search(&system.into(), None, &limits).paths;
            paths.iter().map(|(goal, path)| (*goal, path.len())).collect::<Vec<_>>()
        });
        assert_eq!(plain, reduced, "{} {:?}", job.scenario, job.protocol.faults);
        if !job.protocol.is_correct() {
            faulty += 1;
        }
    }
    // The suite must have enough faulty protocols for counterexamples to be compared.
    assert!(faulty >= 30, "{faulty}");
}
