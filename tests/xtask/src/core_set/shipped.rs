//! The part of the core set that has the rules of `klog serve`.
//!
//! Those rules matter only after many failures, where no search reaches every step. So seeded walks
//! go on from the paths that have shown a new case (`cases.rs`), and a few short paths are then
//! chosen that have every case which was seen.
//!
//! A *cluster* is the bounds of a walk: its brokers, and the failures that may happen.

use std::collections::{BTreeMap, BTreeSet};

use klog_model::Protocol;
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::walks::wander_on;
use klog_terminal::parallel::parallel_map;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Clock, Interleaving, Unclean};
use klog_trace::property::Property;
use klog_trace::{Acks, Action, Elections, Trace};
use levelwise::fingerprint::mix;

use super::cases::{self, Case};

/// The scenario name in the headers of these traces.
pub const SHIPPED: &str = "shipped";

/// The failures on one path.
const FAILURES: u8 = 12;

/// The walks in a cluster of two brokers. Larger ones get fewer.
const WALKS: usize = 12_000;

/// How many steps a walk adds to its path, and how long that may become.
const STRETCH: usize = 24;
const LONGEST: usize = 110;

/// A path in one of the clusters.
struct Path {
    cluster: usize,
    steps: Vec<Action>,
    cases: BTreeSet<Case>,
}

/// Returns traces that together have every case which the walks find.
pub fn traces(threads: usize) -> Vec<Trace> {
    let systems: Vec<_> =
        clusters().into_iter().map(|scope| System::new(Protocol::klog(), scope)).collect();
    let numbers: Vec<usize> = (0..systems.len()).collect();
    let explored = parallel_map(threads, "walker", &numbers, |cluster| {
        Some(explore(&systems[cluster], cluster))
    });
    let mut candidates: Vec<Path> = explored.into_iter().flatten().collect();

    // Choose paths greedily. Each is shortened to the steps that its new cases need.
    let mut covered = BTreeSet::new();
    let mut traces = Vec::new();
    while let Some(best) = most_valuable(&candidates, &covered, &systems) {
        let Path { cluster, steps, cases } = candidates.swap_remove(best);
        let system = &systems[cluster];
        let steps = shortened(system, steps, &(&cases - &covered));
        covered.extend(cases_along(system, &steps).into_iter().flatten());

        // Some of these failures may lose a record, so the header names what holds in any case.
        let property = Property::EpochsOrdered.id();
        let purpose = Purpose { scenario: SHIPPED, property, verdict: "holds" };
        traces.push(record(system, &steps, &purpose));
    }
    traces
}

/// The clusters in which the walks are taken.
fn clusters() -> Vec<Scope> {
    // Indices into the result of `Scope::any`, which has one scope for each kind of client.
    const PLAIN: usize = 0;
    const DELETING: usize = 1;
    const RETRYING: usize = 3;

    let cluster_of = |brokers: Node, min_isr| {
        let acks = vec![Acks::Leader, Acks::All];
        Bounds { brokers, min_isr, records: 4, acks, ..Bounds::NOTHING }
    };
    // A cluster with any mix of failures, and one of those kinds of client.
    let with_any_failures = |cluster: Bounds, clients: usize, elections| {
        let most = Scope::each_kind(&cluster, FAILURES);
        Scope::any(FAILURES, &most, &[cluster.clock]).remove(clients).with_elections(elections)
    };
    // With few kinds of failure, a walk comes sooner to the recovery, in which the controller
    // elects a leader by comparing logs. `FAILURES` limits all kinds together.
    let recovering = |cluster: Bounds, elections| {
        let bounds = Bounds {
            moves: 6,
            crashes: 3,
            power_losses: 5,
            fences: 6,
            deletions: 2,
            checkpoints: 2,
            ..cluster
        };
        Scope::new(bounds, Some(FAILURES)).with_elections(elections)
    };

    // `cluster_of(3, 2)` has three brokers and min ISR 2. A *wrong disk* is one that has gone wrong
    // without its broker noticing, and `with_wrong_disks` is the budget for that.
    let usual = Elections::USUAL;
    let unclean = Bounds { unclean: Unclean::Allowed, ..cluster_of(2, 1) };
    let delayed = Bounds { interleaving: Interleaving::Full, ..cluster_of(2, 2) };
    // Only a broker that has stopped cleanly can be elected from the ELR with a wrong disk.
    let stopping = Bounds { moves: 3, shutdowns: 2, ..cluster_of(2, 2) };
    // A forced leader writes at deleted offsets, and then the logs are compared.
    let outage =
        Bounds { fences: 3, power_losses: 1, acks: vec![Acks::Leader], ..cluster_of(2, 1) };
    let reusing = Bounds { deletions: 1, ..outage };
    vec![
        recovering(cluster_of(2, 1), usual.forcing(2)),
        recovering(cluster_of(2, 1), usual.keeping(1).forcing(2)),
        recovering(cluster_of(3, 1), usual.keeping(2).forcing(1)),
        recovering(cluster_of(3, 2), usual),
        recovering(unclean.clone(), usual.keeping(1)),
        recovering(cluster_of(2, 1), usual.forcing(1)).with_wrong_disks(Some(2)),
        recovering(unclean, usual.keeping(1).forcing(1)).with_wrong_disks(Some(2)),
        recovering(cluster_of(3, 2), usual).with_wrong_disks(Some(1)),
        recovering(cluster_of(2, 1), usual.keeping(1).forcing(2)).with_wrong_disks(Some(2)),
        Scope::new(stopping, None).with_elections(usual.keeping(1)).with_wrong_disks(Some(1)),
        with_any_failures(delayed, DELETING, usual),
        with_any_failures(cluster_of(2, 1), RETRYING, usual),
        with_any_failures(Bounds { clock: Clock::Exact, ..cluster_of(3, 3) }, PLAIN, usual),
        with_any_failures(Bounds { spares: 1, ..cluster_of(3, 2) }, DELETING, usual),
        with_any_failures(Bounds { spares: 1, ..cluster_of(4, 3) }, PLAIN, usual),
        with_any_failures(cluster_of(4, 2), PLAIN, usual),
        Scope::new(reusing, None).with_elections(usual.forcing(1)),
    ]
}

/// Returns the shortest path that the walks have found to each case.
fn explore(system: &System, cluster: usize) -> Vec<Path> {
    let mut shortest: BTreeMap<Case, Vec<Action>> = BTreeMap::new();
    let mut found: Vec<Case> = Vec::new();

    for walk in 0..WALKS / usize::from(system.bounds.brokers - 1) {
        // The later a case was found, the less is known of what follows it.
        // Taking the larger of two draws favours the later cases.
        let draw = |nth: usize| mix((2 * walk + nth) as u64) as usize % found.len().max(1);
        let start = match found.get(draw(0).max(draw(1))) {
            Some(case) => shortest[case].as_slice(),
            None => &[],
        };
        // This repeats the steps of `start`, and then adds random ones, seeded by the walk's
        // number.
        let steps = wander_on(system, start, walk as u64, (start.len() + STRETCH).min(LONGEST));

        for (index, cases) in cases_along(system, &steps).into_iter().enumerate() {
            for case in cases {
                let known = shortest.get(&case).map(Vec::len);
                if known.is_none() {
                    found.push(case);
                }
                if known.is_none_or(|length| index + 1 < length) {
                    shortest.insert(case, steps[..=index].to_vec());
                }
            }
        }
    }

    let distinct: BTreeSet<Vec<Action>> = shortest.into_values().collect();
    let path = |steps: Vec<Action>| {
        let cases = cases_along(system, &steps).into_iter().flatten().collect();
        Path { cluster, steps, cases }
    };
    distinct.into_iter().map(path).collect()
}

/// Returns the cases of each step, up to the first that is not enabled.
fn cases_along(system: &System, steps: &[Action]) -> Vec<Vec<Case>> {
    let mut state = system.initial();
    let mut enabled = Vec::new();
    let take = |action: &Action| {
        enabled.clear();
        system.enabled(&state, &mut enabled);
        if !enabled.contains(action) {
            return None;
        }
        let outcome = system.step(&state, *action);
        let cases = cases::of_step(&state, *action, &outcome);
        state = outcome.row;
        Some(cases)
    };
    steps.iter().map_while(take).collect()
}

/// Finds the path with the most new cases for the time that its replay takes.
fn most_valuable(paths: &[Path], covered: &BTreeSet<Case>, systems: &[System]) -> Option<usize> {
    let value = |path: &Path| {
        // Each trace also has a fixed cost, which counts as 20 steps.
        let cost = (path.steps.len() + 20) * usize::from(systems[path.cluster].bounds.brokers);
        path.cases.difference(covered).count() * 1_000_000 / cost
    };
    let valued = paths.iter().map(value).enumerate().filter(|(_, value)| *value > 0);
    valued.max_by_key(|(_, value)| *value).map(|(index, _)| index)
}

/// Leaves out every step that the wanted cases do not need.
fn shortened(system: &System, mut steps: Vec<Action>, wanted: &BTreeSet<Case>) -> Vec<Action> {
    for index in (0..steps.len()).rev() {
        let mut shorter = steps.clone();
        shorter.remove(index);
        let cases = cases_along(system, &shorter);
        if cases.len() == shorter.len() && wanted.is_subset(&cases.into_iter().flatten().collect())
        {
            steps = shorter;
        }
    }
    steps
}
