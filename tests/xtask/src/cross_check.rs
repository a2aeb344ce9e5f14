//! Compares plain stateright with our engine. For each fault, both search a few small scenarios,
//! and must find the same invariants violated.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use klog_harness::cli::shared::{complain, faults};
use klog_model::Protocol;
use klog_model::actor_model::{Host, model};
use klog_model::fault::Fault;
use klog_search::system::System;
use klog_search::{Goal, Limits, search};
use klog_terminal::exit;
use klog_trace::action::CONTROLLER;
use klog_trace::bounds::{Bounds, Metadata};
use klog_trace::property::Property;
use klog_trace::{Acks, ClusterView, ProcessState, Role};
use klog_verify::abort;
use rayon::prelude::*;
use stateright::actor::{ActorModel, ActorModelState};
use stateright::{Checker, Expectation, Model};

/// The invariants that need no history but the committed records.
const COMPARED: [Property; 6] = [
    Property::CommittedSurvives,
    Property::LogsMatch,
    Property::HwInLog,
    Property::EpochsOrdered,
    Property::CandidatesComplete,
    Property::IsrSound,
];

/// The rules that describe our network rather than an actor, or that need a batch of metadata.
const NOT_EXPRESSIBLE: [&str; 4] =
    ["sends_what_was_read", "reads_whole_image", "applies_lower_min_isr", "applies_higher_min_isr"];

/// stateright reduces nothing, so these are small.
fn scenarios() -> [(&'static str, Bounds); 5] {
    let one = Bounds {
        records: 1,
        acks: vec![Acks::All],
        metadata: Metadata::OneByOne,
        ..Bounds::NOTHING
    };
    [
        ("a crash", Bounds { crashes: 1, ..one.clone() }),
        ("a fence and a lag check", Bounds { fences: 1, lag_checks: 1, ..one.clone() }),
        ("a move and a lag check", Bounds { moves: 1, lag_checks: 1, ..one.clone() }),
        ("two moves, two records", Bounds { moves: 2, records: 2, ..one.clone() }),
        ("a crash, min ISR 2", Bounds { crashes: 1, min_isr: 2, ..one }),
    ]
}

/// A fault can let epochs grow without end.
const MAX_STEPS: usize = 500_000;

type Violated = BTreeSet<&'static str>;

/// Converts a state of the stateright model into the view on which our properties are checked.
fn view(bounds: &Bounds, state: &ActorModelState<Host>) -> ClusterView {
    let processes = state.actor_states.iter().zip(&state.crashed);
    let brokers = processes.filter_map(|(local, crashed)| {
        let mut broker = local.node.broker()?.clone();
        // In our system a broker is down until it has registered.
        if *crashed || !local.is_registered {
            broker.life = ProcessState::Crashed;
            broker.role = Role::None;
            broker.hw = 0;
        }
        Some(broker)
    });

    let controller = state.actor_states[usize::from(CONTROLLER)].node.controller();
    let controller = controller.expect("the controller").clone();
    let mut view = ClusterView::new(brokers.collect(), controller, bounds.policy());

    let committed = state.actor_states.iter().map(|local| &local.committed);
    let longest = committed.max_by_key(|records| records.len()).expect("some process");
    view.ghost.committed = longest.iter().map(|record| Some(record.value)).collect();
    view
}

/// Returns the violated invariants, or `None` if the search was not exhausted.
fn in_stateright(protocol: &Protocol, bounds: &Bounds) -> Option<Violated> {
    fn holds<const N: usize>(
        model: &ActorModel<Host, Bounds>,
        state: &ActorModelState<Host>,
    ) -> bool {
        COMPARED[N].check(&view(&model.cfg, state)).is_none()
    }

    // stateright takes function pointers, so each invariant gets its own instance of `holds`.
    let conditions = [holds::<1>, holds::<2>, holds::<3>, holds::<4>, holds::<5>];
    // The model has its own `committed-survives`.
    let mut model = model(protocol, bounds);
    model.cfg.elr = protocol.policy(bounds).elr;
    for (property, condition) in COMPARED[1..].iter().zip(conditions) {
        model = model.property(Expectation::Always, property.id(), condition);
    }

    let checker = model.checker().target_state_count(MAX_STEPS).spawn_bfs().join();
    (checker.state_count() < MAX_STEPS).then(|| checker.discoveries().into_keys().collect())
}

fn in_our_engine(protocol: &Protocol, bounds: &Bounds) -> Option<Violated> {
    let system = Arc::new(System::new(protocol.clone(), bounds.clone()));
    let limits = Limits { states: Some(MAX_STEPS as u64), threads: 1, ..Limits::default() };
    let found = search(&system, None, &limits);
    let is_violated = |property: &Property| found.length(Goal::Violate(*property)).is_some();
    let violated = COMPARED.into_iter().filter(is_violated).map(Property::id);
    found.figures.bound.is_none().then(|| violated.collect())
}

/// How the two checkers compare. A fault gets the greatest result of its scenarios.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Comparison {
    BothKeep,
    BothViolate,
    NotExhausted,
    NotExpressible,
    Differ,
}

/// Checks a fault in every scenario with both checkers, and describes each disagreement in
/// `differences`.
fn compare(fault: Fault, differences: &Mutex<BTreeSet<String>>) -> Comparison {
    let info = fault.info();
    if info.lines.iter().any(|(rule, _)| NOT_EXPRESSIBLE.contains(rule)) {
        return Comparison::NotExpressible;
    }

    // Some faults show only together with a partner.
    let faults: Vec<_> = [fault].into_iter().chain(info.caught.partner()).collect();
    let protocol = Protocol::klog_with(&faults);

    let in_scenario = |(scenario, bounds): (&str, Bounds)| {
        let Some(ours) = in_our_engine(&protocol, &bounds) else { return Comparison::NotExhausted };
        let Some(theirs) = in_stateright(&protocol, &bounds) else {
            return Comparison::NotExhausted;
        };
        if ours != theirs {
            let line =
                format!("{}, {scenario}: ours violates {ours:?}, stateright {theirs:?}", info.name);
            differences.lock().expect("no panic").insert(line);
            return Comparison::Differ;
        }
        if ours.is_empty() { Comparison::BothKeep } else { Comparison::BothViolate }
    };
    scenarios().into_iter().map(in_scenario).max().expect("a scenario")
}

/// Compares these faults, and prints the totals. Fails if the checkers disagree on any.
fn compare_all(faults: &[Fault]) -> u8 {
    let differences = Mutex::default();
    let compare_each = || faults.par_iter().map(|fault| compare(*fault, &differences)).collect();
    let results: Vec<_> = abort::guard(compare_each).expect("an endless search ends as bounded");
    let names_with = |wanted| {
        let pairs = faults.iter().zip(&results).filter(|(_, result)| **result == wanted);
        pairs.map(|(fault, _)| fault.info().name).collect::<Vec<_>>()
    };

    let violate = names_with(Comparison::BothViolate).len();
    let keep = names_with(Comparison::BothKeep).len();
    println!("stateright and our engine agree on {} of {} faults.", violate + keep, faults.len());
    println!("  {violate} violate the same invariants in the same scenarios");
    println!(
        "  {keep} violate none of the {} invariants in the {} scenarios",
        COMPARED.len(),
        scenarios().len()
    );

    for (comparison, label) in [
        (Comparison::NotExpressible, "cannot be expressed"),
        (Comparison::NotExhausted, "agree wherever both searches were exhausted"),
        (Comparison::Differ, "DIFFER"),
    ] {
        let names = names_with(comparison);
        if !names.is_empty() {
            println!("  {} {label}: {}", names.len(), names.join(", "));
        }
    }

    let differences = differences.into_inner().expect("no panic");
    for difference in &differences {
        println!("{difference}");
    }
    if differences.is_empty() { exit::OK } else { exit::UNEXPECTED }
}

pub fn run(names: &[String]) -> u8 {
    match faults(names) {
        Ok(chosen) if chosen.is_empty() => compare_all(Fault::ALL),
        Ok(chosen) => compare_all(&chosen),
        Err(what) => complain(&what),
    }
}
