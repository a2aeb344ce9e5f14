//! The core set: a few paths that cover every class of step.
//!
//! The classes are collected from every edge of every scenario. The paths run under wider bounds
//! than any scenario, so that each can continue as long as an uncovered class is near. These paths
//! have the rules of the protocol `plain-isr`, which any replica can follow. The broker,
//! `klog serve`, adds rules of its own, and `shipped.rs` finds the paths for those.

mod cases;
pub mod command;
mod search;
pub mod shipped;

use std::collections::BTreeMap;

use crate::record::{Entry, TraceFile, catalogue};
use klog_model::Protocol;
use klog_search::record::{Purpose, record};
use klog_search::scenario::Scenario;
use klog_search::system::state::StateExt as _;
use klog_search::system::{Outcome, System};
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Budget};
use klog_trace::trace::Divergence;
use klog_trace::{Acks, Action, Expect, Trace};

use crate::graph::Graph;
use klog_conform::class::Class;
use klog_conform::script::{TraceBuilder, classes_along, with_fingerprint};
use klog_harness::budgets::{widened, with_budgets};
pub(crate) use search::WalkOptions;
use search::{ClassifiedStep, PathFinder, greedy_walk};

/// The scenario name in the headers of core-set traces, whose bounds belong to no scenario.
pub const NAME: &str = "core";

/// The minimum efficiency of a path in each pass, in percent. At 600, replaying the path must be
/// six times cheaper than replaying a separate trace for each of its new classes. The thresholds
/// decrease, so that the best paths of all scenarios are chosen first.
const THRESHOLDS: [u64; 7] = [600, 400, 300, 200, 150, 120, 100];

/// A path of the model, with the class of each step.
#[derive(Clone, Debug)]
pub struct ClassifiedPath {
    /// Bounds under which every step is enabled.
    pub bounds: Bounds,
    /// The steps, each with its class.
    pub steps: Vec<ClassifiedStep>,
}

impl ClassifiedPath {
    /// The path as a trace, with the tightest bounds that allow it.
    pub fn trace(&self) -> Trace {
        let actions = || self.steps.iter().map(|(action, _)| *action);
        let system = System::new(Protocol::plain(), self.bounds.clone());
        // Find the lowest bound on records that enables every produce. Even a rejected produce,
        // which appends nothing, is enabled only if the bounds allow one more record.
        let mut records = 0;
        TraceBuilder::new(&system, NAME).build(actions(), |before, action, _| {
            if let Action::Produce { .. } = action {
                records = records.max(before.client().produced + 1);
            }
        });

        let is_requested = |acks: &Acks| {
            actions().any(
                |action| matches!(action, Action::Produce { acks: asked, .. } if asked == *acks),
            )
        };
        let acks = self.bounds.acks.iter().copied().filter(is_requested).collect();
        let spent = |budget| {
            actions().filter(|action| Budget::spent_by(*action) == Some(budget)).count() as u8
        };
        let tightest = with_budgets(&self.bounds, records, acks, spent);
        let system = System::new(Protocol::plain(), tightest);
        with_fingerprint(TraceBuilder::new(&system, NAME).build(actions(), |_, _, _| {}))
    }
}

/// The classes of all steps, and paths that cover them.
#[derive(Debug, Default)]
pub struct CoreSet {
    /// The number of transitions in each reachable class of step.
    pub classes: BTreeMap<Class, u64>,
    /// The paths that cover the classes.
    pub ways: Vec<ClassifiedPath>,
    /// The faulty protocols that behave like the correct one on all these paths. Each is listed by
    /// name, with a trace on which it differs.
    pub untold: Vec<(String, Trace)>,
}

/// Classifies every edge of these scenarios, and finds paths that cover every class.
pub fn core_set(scenarios: &[Scenario], threads: usize) -> CoreSet {
    // No step is avoided, and a class counts as near if it is found within this many edges.
    let options = WalkOptions { avoids: |_, _| false, max_explored: 120_000 };
    let set = core_set_of(&Protocol::plain(), scenarios, threads, options);
    CoreSet { untold: undetected_faults(&set.ways, threads), ..set }
}

/// Like [`core_set`], but for any protocol.
pub(crate) fn core_set_of(
    protocol: &Protocol,
    scenarios: &[Scenario],
    threads: usize,
    options: WalkOptions,
) -> CoreSet {
    // Classes are numbered as they are discovered. `uncovered` has the number of each class, and
    // `counts` has the edges of each number.
    let mut uncovered = BTreeMap::new();
    let mut counts = Vec::new();
    let mut finders = Vec::new();
    for scenario in scenarios {
        let system = System::new(protocol.clone(), scenario.bounds.clone());
        // The graph stores with each edge what this closure returns: the number of its class.
        let graph = Graph::explore(&system, threads, Class::of_step, |class| {
            let number = *uncovered.entry(class).or_insert(counts.len());
            if number == counts.len() {
                counts.push(0);
            }
            counts[number] += 1;
            number as u32
        });
        // The finder later searches this graph for paths. A step's cost in a replay is taken to be
        // the number of brokers.
        finders.push(PathFinder::new(graph, scenario.bounds.brokers.into()));
    }
    let classes = uncovered.iter().map(|(class, number)| (*class, counts[*number])).collect();

    // First cover the classes that a walk finds nearby, and then search the graphs for the rest.
    // Both remove from `uncovered` what their paths cover.
    let mut paths = greedy_paths(protocol, options, scenarios, &mut uncovered);
    paths.extend(guided_paths(
        protocol,
        options,
        scenarios,
        &mut finders,
        counts.len(),
        &mut uncovered,
    ));
    prune(&mut paths);
    CoreSet { classes, ways: paths, untold: Vec::new() }
}

/// Builds paths from the initial state that always head for the nearest step of an uncovered class.
/// Stops when no such step is near.
fn greedy_paths(
    protocol: &Protocol,
    options: WalkOptions,
    scenarios: &[Scenario],
    uncovered: &mut BTreeMap<Class, usize>,
) -> Vec<ClassifiedPath> {
    let mut paths = Vec::new();
    for bounds in distinct_widened(scenarios) {
        let system = System::new(protocol.clone(), bounds);
        loop {
            let steps = greedy_walk(&system, &[], options, uncovered);
            if steps.is_empty() {
                break;
            }
            paths.push(ClassifiedPath { bounds: system.bounds.clone(), steps });
        }
    }
    paths
}

/// Searches the scenarios' graphs for paths to the uncovered classes, and extends each path with a
/// greedy walk. `classes` is the total number of classes.
fn guided_paths(
    protocol: &Protocol,
    options: WalkOptions,
    scenarios: &[Scenario],
    finders: &mut [PathFinder],
    classes: usize,
    uncovered: &mut BTreeMap<Class, usize>,
) -> Vec<ClassifiedPath> {
    // The cost of a class is that of the cheapest separate trace to it, in any scenario. A path
    // that covers the class saves this cost, which is therefore the value of the class.
    let mut costs = vec![u64::MAX; classes];
    for finder in &*finders {
        finder.lower_costs(&mut costs);
    }

    let mut paths = Vec::new();
    for threshold in THRESHOLDS {
        for (scenario, finder) in scenarios.iter().zip(&mut *finders) {
            let system = System::new(protocol.clone(), widened(&scenario.bounds));
            loop {
                // A class that is already covered is worth nothing to a further path.
                let mut values = vec![0; costs.len()];
                for class in uncovered.values() {
                    values[*class] = costs[*class];
                }
                // This is the path with the most value for its cost, if that reaches the threshold.
                let Some(path) = finder.next_path(&mut values, threshold) else { break };
                let prefix: Vec<Action> = path.iter().map(|edge| edge.action).collect();
                // The walk takes that path, and goes on to nearby classes under the wider bounds.
                // It removes what it covers from `uncovered`.
                let steps = greedy_walk(&system, &prefix, options, uncovered);
                paths.push(ClassifiedPath { bounds: system.bounds.clone(), steps });
            }
        }
    }
    paths
}

fn distinct_widened(scenarios: &[Scenario]) -> Vec<Bounds> {
    let mut distinct: Vec<Bounds> = Vec::new();
    for scenario in scenarios {
        let bounds = widened(&scenario.bounds);
        if !distinct.contains(&bounds) {
            distinct.push(bounds);
        }
    }
    distinct.sort_by_key(|bounds| bounds.brokers);
    distinct
}

/// Removes the paths and path suffixes whose classes are covered elsewhere.
fn prune(paths: &mut Vec<ClassifiedPath>) {
    let mut counts: BTreeMap<Class, usize> = BTreeMap::new();
    for (_, class) in paths.iter().flat_map(|path| &path.steps) {
        *counts.entry(*class).or_default() += 1;
    }

    paths.retain_mut(|path| {
        let mut in_path: BTreeMap<Class, usize> = BTreeMap::new();
        for (_, class) in &path.steps {
            *in_path.entry(*class).or_default() += 1;
        }
        let is_redundant =
            in_path.iter().all(|(class, in_this_path)| counts[class] > *in_this_path);

        // Remove steps from the end while their classes occur elsewhere. A redundant path loses all
        // of its steps here, so that `counts` no longer includes them.
        while let Some((_, class)) = path.steps.last()
            && let Some(count) = counts.get_mut(class)
            && (is_redundant || *count > 1)
        {
            *count -= 1;
            path.steps.pop();
        }
        !is_redundant
    });
}

/// Finds the model's faulty protocols that behave like the correct one on all of these paths, and
/// returns the shortest counterexample of each, up to its divergence.
fn undetected_faults(paths: &[ClassifiedPath], threads: usize) -> Vec<(String, Trace)> {
    let faulty: Vec<Entry> =
        catalogue().into_iter().filter(|entry| !entry.protocol.is_correct()).collect();
    let counterexample = |entry: &Entry| {
        if paths.iter().any(|path| distinguishes(path, entry)) {
            return None;
        }
        let diverges = |file: &TraceFile| file.trace.header.expect != Expect::Conform;
        // `record` searches for the fault's counterexamples. A fault gets no trace if none is found
        // from which the correct code would diverge.
        let trace = entry.record()?.into_iter().find(diverges)?.trace;
        Some((entry.name.clone(), up_to_divergence(entry, trace)))
    };

    std::thread::scope(|scope| {
        let search =
            |chunk: &'_ [Entry]| chunk.iter().filter_map(counterexample).collect::<Vec<_>>();
        let chunks = faulty.chunks(faulty.len().div_ceil(threads.max(1)));
        let workers: Vec<_> = chunks.map(|chunk| scope.spawn(move || search(chunk))).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker panicked")).collect()
    })
}

/// Cuts a counterexample after the step in which the code diverges, since a replay ends there.
fn up_to_divergence(entry: &Entry, trace: Trace) -> Trace {
    let Expect::Diverge(Divergence { step, .. }) = trace.header.expect else { return trace };
    if step == trace.steps.len() {
        return trace;
    }
    let system = System::new(entry.protocol.clone(), &trace);
    let path: Vec<Action> = trace.steps[..step].iter().map(|step| step.action).collect();
    let purpose = Purpose { scenario: entry.scenario, property: entry.row, verdict: "holds" };
    record(&system, &path, &purpose)
}

/// Whether the faulty protocol deviates from the correct one on this path.
fn distinguishes(path: &ClassifiedPath, entry: &Entry) -> bool {
    // The paths have no safeguards, so they cannot show a fault in those.
    if entry.protocol.rule_set().has_safeguards() {
        return false;
    }

    let correct = System::new(Protocol::plain(), path.bounds.clone());
    let faulty = System::new(entry.protocol.clone(), path.bounds.clone());
    let mut correct_state = correct.initial();
    let mut faulty_state = faulty.initial();
    for (action, _) in &path.steps {
        let mut enabled = Vec::new();
        faulty.enabled(&faulty_state, &mut enabled);
        if !enabled.contains(action) {
            return true;
        }

        let correct_outcome = correct.step(&correct_state, *action);
        let faulty_outcome = faulty.step(&faulty_state, *action);
        if !observably_equal(&correct_outcome, &faulty_outcome, path.bounds.brokers) {
            return true;
        }
        correct_state = correct_outcome.row;
        faulty_state = faulty_outcome.row;
    }
    false
}

fn observably_equal(one: &Outcome<'_>, other: &Outcome<'_>, brokers: Node) -> bool {
    (1..=brokers).all(|broker| one.row.broker(broker) == other.row.broker(broker))
        && one.row.controller() == other.row.controller()
        && one.sent == other.sent
        && one.answers == other.answers
}

/// The class of each step of a trace of the correct protocol.
pub fn classes_of(trace: &Trace) -> Vec<Class> {
    let system = System::new(Protocol::klog_for(trace), trace);
    classes_along(&system, trace.steps.iter().map(|step| step.action))
}
