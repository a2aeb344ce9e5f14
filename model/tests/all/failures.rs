//! One search for any N failures covers exactly what the searches of its combinations cover.

use std::collections::BTreeSet;
use std::ops::ControlFlow::Continue;

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::bfs::Bfs;
use klog_search::record::{Purpose, record, split_enabled};
use klog_search::report::{Job, Report, run, run_twice};
use klog_search::system::System;
use klog_search::system::scope::{Scope, never_together};
use klog_search::system::state::StateExt as _;
use klog_search::{Files, Limits};
use klog_trace::bounds::{Bounds, Budget, Clock, Elr, Unclean};
use klog_trace::{Acks, Action};
use levelwise::fingerprint::{mix, of_value};

/// Among the scopes of [`scopes_for_any`], the first has a plain producer and no deletion.
const PLAIN_PRODUCER: usize = 0;
/// The second has a deletion, and the third an idempotent producer that retries.
const RETRYING_PRODUCER: usize = 2;

/// A cluster without failures, to which this many records are written with acks=all.
fn cluster(records: u8) -> Bounds {
    Bounds { records, acks: vec![Acks::All], ..Bounds::NOTHING }
}

/// The searches that together cover any `failures` failures in this cluster, under both clocks.
fn scopes_for_any(failures: u8, cluster: &Bounds) -> Vec<Scope> {
    Scope::any(failures, &Scope::each_kind(cluster, failures), &Scope::CLOCKS)
}

struct Reachable {
    /// The hashes of the states without their budgets.
    states: BTreeSet<u64>,
    /// Every action that is enabled in some state.
    taken: BTreeSet<Action>,
}

/// Explores every state of klog within a scope.
fn reachable(scope: impl Into<Scope>) -> Reachable {
    let system = System::new(Protocol::klog(), scope);
    let mut states = BTreeSet::new();
    let mut taken = BTreeSet::new();

    let start = system.initial().row();
    Bfs::default().explore::<_, ()>((start.clone(), start), |row, explorer| {
        let state = system.state(&row);
        let nodes: Vec<_> = (0..state.actors()).map(|node| state.local(node)).collect();
        let queued: Vec<_> = state.in_flight().iter().map(|flight| flight.message()).collect();
        states.insert(of_value(&(nodes, queued, state.ghost()), 0));

        let mut actions = Vec::new();
        system.enabled(&state, &mut actions);
        for action in actions {
            taken.insert(action);
            let next = system.step(&state, action).row.row();
            if let Some(number) = explorer.discover(action, next.clone()) {
                explorer.enqueue(number, next);
            }
        }
        Continue(())
    });
    Reachable { states, taken }
}

#[test]
#[ignore = "slow"]
fn any_two_failures_reach_the_states_of_all_pairs_and_no_others() {
    for clock in Scope::CLOCKS {
        // The searches in which all kinds share a total of two failures.
        let limits = Bounds { clock, sends: 0, ..Scope::each_kind(&cluster(1), 2) };
        let shared =
            Scope::any(2, &limits, &[clock]).into_iter().flat_map(|scope| reachable(scope).states);

        // One search for each pair of kinds, including a kind with itself.
        let kinds: Vec<_> =
            Budget::ALL.into_iter().filter(|kind| limits.budget(*kind) > 0).collect();
        let mut union = BTreeSet::new();
        for (index, one) in kinds.iter().enumerate() {
            for other in &kinds[index..] {
                let count = |kind| u8::from(kind == *one) + u8::from(kind == *other);
                union.extend(reachable(limits.with_budgets(count)).states);
            }
        }
        assert!(shared.collect::<BTreeSet<_>>() == union, "{clock:?}");
    }
}

#[test]
fn any_one_failure_has_every_kind_that_one_failure_can_show() {
    let taken = scopes_for_any(1, &cluster(1)).into_iter().flat_map(|scope| reachable(scope).taken);
    let spent: Vec<Budget> = taken.filter_map(Budget::spent_by).collect();
    for kind in Budget::ALL {
        assert!(spent.contains(&kind), "{kind:?}");
    }
}

#[test]
fn only_the_retry_of_a_batch_is_a_failure() {
    // The scope has two records and two failures, of which one is reserved for a retry.
    let scope = scopes_for_any(2, &cluster(2)).swap_remove(RETRYING_PRODUCER);
    assert_eq!(scope.reserved(), [Budget::Sends]);
    let system = System::new(Protocol::klog(), scope);
    let send = |value| Action::Send { broker: 1, value };
    let crash = |broker| Action::Crash { broker };
    let skipped = |script: &[Action]| split_enabled(&system, script).1;

    // The first send of each record is free. Two retries are possible, but not a third.
    assert_eq!(skipped(&[send(1), send(2), send(1), send(2), send(1)]), [send(1)]);
    // After a crash and a retry, the second record can still be sent, but not retried.
    assert_eq!(skipped(&[send(1), crash(2), send(1), send(2), send(2)]), [send(2)]);
    // A second crash would take the failure that is reserved.
    assert_eq!(skipped(&[crash(2), crash(1)]), [crash(1)], "the other failure is a retry");
}

#[test]
fn the_clocks_exclude_two_pairs() {
    let lag = Budget::LagChecks;
    let pairs = [[lag, Budget::ClockJumps], [lag, Budget::ClockSetbacks]];
    assert_eq!(never_together(&scopes_for_any(2, &cluster(2))), pairs);
    assert_eq!(never_together(&scopes_for_any(2, &cluster(6))), pairs);
}

#[test]
fn a_trace_has_the_bounds_of_its_own_failures() {
    let system =
        System::new(Protocol::klog(), scopes_for_any(3, &cluster(1)).swap_remove(PLAIN_PRODUCER));
    let path = [Action::Move { to: 2 }, Action::Crash { broker: 1 }];
    let purpose = Purpose { scenario: "custom", property: "none", verdict: "holds" };
    let bounds = Bounds { moves: 1, crashes: 1, ..cluster(1) };
    assert_eq!(record(&system, &path, &purpose).header.bounds, bounds);
}

#[test]
#[ignore = "slow"]
fn the_retry_of_a_deleted_record_is_honest_after_a_replica_was_added() {
    let bounds = Bounds { min_isr: 2, sends: 2, deletions: 1, reassignments: 2, ..cluster(1) };
    let job = Job::new("retry", Protocol::klog(), bounds);
    let report = run(&job, &Limits::default(), &Files::default()).unwrap();
    let row = report.properties.iter().find(|row| row.id == "acknowledged-honestly").unwrap();
    assert!(report.exhausted() && row.path.is_none());
}

/// Draws a protocol, and a scope with up to five kinds of failure. A cluster of two brokers gets up
/// to `max_failures` failures, and one of three brokers gets one.
fn drawn(seed: u64, max_failures: u64) -> (Protocol, Scope) {
    let mut state = seed;
    // Draws a number below `count`.
    let mut below = |count: u64| {
        state = mix(state.wrapping_add(0x9e37_79b9_7f4a_7c15));
        (state % count) as u8
    };

    // Half of the protocols are correct. The others have one fault that treats all brokers the
    // same, as the reduction requires.
    let symmetric = Fault::ALL.iter().map(|fault| Protocol::klog_with(&[*fault]));
    let symmetric: Vec<_> =
        symmetric.filter(|protocol| protocol.asymmetric_rule().is_none()).collect();
    let protocol = match below(2) {
        0 => Protocol::klog(),
        _ => symmetric[usize::from(below(symmetric.len() as u64))].clone(),
    };

    let brokers = if below(4) == 0 { 3 } else { 2 };
    let failures = if brokers == 2 { 1 + below(max_failures) } else { 1 };
    let cluster = Bounds {
        brokers,
        min_isr: 1 + below(2),
        elr: if below(6) == 0 { Elr::Off } else { Elr::On },
        unclean: if below(6) == 0 { Unclean::Allowed } else { Unclean::Forbidden },
        ..cluster(1)
    };

    // Only the total limits the drawn kinds. All other kinds are ruled out.
    let kinds: Vec<_> =
        (0..5).map(|_| Budget::ALL[usize::from(below(Budget::ALL.len() as u64))]).collect();
    let limits = cluster.with_budgets(|kind| if kinds.contains(&kind) { u8::MAX } else { 0 });
    let clock = if below(3) == 0 { Clock::Exact } else { Clock::Slow };
    let mut scopes = Scope::any(failures, &limits, &[clock]);
    (protocol, scopes.swap_remove(usize::from(below(scopes.len() as u64))))
}

/// Compares the reduced search with the plain one, and with one that memoizes nothing.
fn compare(seeds: std::ops::Range<u64>, most_failures: u64) {
    let lengths = |report: &Report| -> Vec<_> {
        report.properties.iter().map(|row| (row.id, row.steps)).collect()
    };
    let limits = Limits { states: Some(1_000_000), ..Limits::default() };
    let seed_count = seeds.clone().count();
    let mut smaller_when_reduced = 0;
    let mut bounded = 0;

    for seed in seeds {
        let (protocol, scope) = drawn(seed, most_failures);
        let job = Job::new("drawn", protocol.clone(), scope.clone());
        let plain = run(&job, &limits, &Files::default()).unwrap();
        if !plain.exhausted() {
            bounded += 1;
            continue;
        }

        // The second run has another seed and no memoization, and `audit` says whether they agree.
        let reduced = run_twice(&job.symmetry(true), &limits, &Files::default()).unwrap();
        assert_eq!(lengths(&reduced), lengths(&plain), "seed {seed}");
        assert_eq!(format!("{:?}", reduced.audit), "Some(Same)", "seed {seed}");

        // Each path of the reduced search is a run of the unreduced model: no action is skipped.
        let system = System::new(protocol, scope);
        for path in reduced.properties.iter().filter_map(|row| row.path.as_ref()) {
            assert_eq!(split_enabled(&system, path).1, [], "seed {seed}");
        }
        if reduced.unique < plain.unique {
            smaller_when_reduced += 1;
        }
    }

    // The comparison means little unless the reduction often applies, and most searches finish.
    assert!(
        smaller_when_reduced > seed_count / 4 && bounded <= seed_count / 10,
        "{smaller_when_reduced} and {bounded} of {seed_count}"
    );
}

#[test]
fn reductions_change_no_result_on_random_bounds_and_faults() {
    compare(0..20, 1);
}

#[test]
#[ignore = "slow"]
fn reductions_change_no_result_with_up_to_three_failures() {
    compare(100..220, 3);
}
