//! The comparison of model and code kills the mutants of the model's faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};

use klog::storage::disk::MemDisk;
use klog_conform::adapter::{self, Cluster};
use klog_conform::lockstep::{agrees, walk};
use klog_model::Protocol;
use klog_model::fault::{Detection, Fault};
use klog_mutants::table::{faults, large_clusters, names};
use klog_mutants::{NAMES, UNWATCHED, with};
use klog_search::bfs::Bfs;
use klog_search::scenario;
use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_support::{NamedTrace, committed};
use klog_trace::Action;
use rayon::current_num_threads;
use rayon::prelude::*;

use crate::{catch_panic, reasons, reserve_switches};

/// The scenarios that every mutant runs in, smallest first.
const SCENARIOS: [&str; 6] =
    ["round-behind", "timeout", "fast-failover", "lag", "fenced", "deletion"];

#[test]
fn every_fault_has_either_a_mutant_or_a_reason() {
    let mut accounted = names(faults::ROWS);
    accounted.retain(|name| *name != UNWATCHED);
    accounted.extend(reasons::NO_MUTANT.iter().map(|(name, _)| name));
    accounted.sort_unstable();
    let of_model: BTreeSet<_> = Fault::ALL.iter().map(|fault| fault.info().name).collect();
    assert_eq!(accounted, Vec::from_iter(of_model));
}

#[test]
fn every_mutant_of_a_fault_is_killed_or_has_a_reason() {
    let _switches = reserve_switches();
    let traces = committed();
    let mut edges = Edges::default();
    let usual = SCENARIOS.map(|name| (name, Protocol::klog()));
    assert_eq!(edges.difference(&usual), None, "without a mutant");

    let mut unexpected = Vec::new();
    for info in Fault::ALL.iter().map(|fault| fault.info()).filter(|it| NAMES.contains(&it.name)) {
        // The mutant first runs in the scenario that catches its fault, or else in the first that
        // was tried. Like the fault, it does so under `plain-isr`.
        let reason = reasons::of_survivor(info.name);
        let own = reason.is_none().then(|| match info.caught {
            Detection::Never(tried, _) => tried.first().copied().unwrap_or(SCENARIOS[0]),
            caught => caught.scenario(),
        });
        let own = own.map(|name| (name, Protocol::plain()));
        let scenarios: Vec<_> = own.into_iter().chain(usual.clone()).collect();

        let kill = with(&[info.name], || edges.difference(&scenarios));
        println!("{}: {}", info.name, kill.as_deref().unwrap_or("survives"));
        // A survivor that changes any behaviour must at least fail a stored trace.
        let is_expected = match reason {
            None => kill.is_some(),
            Some(reason) if reason.starts_with("equivalent:") => kill.is_none(),
            Some(_) => kill.is_none() && with(&[info.name], || fails_a_trace(&traces)),
        };
        unexpected.extend((!is_expected).then_some(info.name));
    }
    assert!(unexpected.is_empty(), "{unexpected:?}; add a scenario, or update reasons.rs");
}

#[test]
fn the_stored_traces_kill_the_errors_of_large_clusters() {
    let _switches = reserve_switches();
    let traces = committed();
    assert!(!fails_a_trace(&traces));

    let mut missed = names(large_clusters::ROWS);
    missed.retain(|name| !with(&[name], || fails_a_trace(&traces)));
    assert!(missed.is_empty(), "{missed:?}");
}

fn fails_a_trace(traces: &[NamedTrace]) -> bool {
    let replays = |named: &NamedTrace| catch_panic(|| klog_conform::replay(&named.trace).is_ok());
    traces.par_iter().any(|named| replays(named) != Ok(true))
}

/// For each scenario and protocol, the number of distinct states that the unmutated code reaches,
/// ignoring the fields that no rule reads.
#[derive(Default)]
struct Edges(BTreeMap<(&'static str, String), u64>);

impl Edges {
    /// Says where code and model first differ in these scenarios.
    fn difference(&mut self, scenarios: &[(&'static str, Protocol)]) -> Option<String> {
        scenarios.iter().find_map(|(name, protocol)| {
            let scope = scenario::by_name(name).expect("a scenario").scope();
            let system = System::new(protocol.clone(), scope);
            let compared = catch_panic(|| self.compare(name, &system)).flatten();
            compared.err().map(|how| format!("{name}: {how}"))
        })
    }

    fn compare(&mut self, name: &'static str, system: &System) -> Result<(), String> {
        let walk = || walk(system, current_num_threads()).map_err(|error| error.to_string());
        let walked = walk()?;
        if let Some(difference) = walked.difference {
            return Err(format!("step {}", difference.trace.steps.len()));
        }

        // No step differs, but the mutant may keep state that no view shows. `cores` counts the
        // pairs of a model state and the code's protocol state.
        let correct = self.0.entry((name, system.protocol.name.clone()));
        if walked.cores != *correct.or_insert_with(|| with(&[], walk).expect("it agrees").cores) {
            return Err("hidden state".to_owned());
        }

        let differs = first_difference(system).map_err(|error| error.to_string())?;
        differs.map_or(Ok(()), |depth| Err(format!("refused step {depth}")))
    }
}

/// Visits every state once, and also tries steps that the model disables, which must have no
/// effect. Returns the depth of the first difference.
fn first_difference(system: &System) -> Result<Option<usize>, adapter::AdapterError> {
    let row = system.initial().row();
    let start =
        (system.space().fingerprint(&row), (row, klog_conform::lockstep::cluster_for(system)?));
    let mut actions = Vec::new();
    Ok(Bfs::default().explore(start, |(row, cluster), visit| {
        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        if !rejects_disabled(&before, &actions, &cluster) {
            return Break(visit.path().len() + 1);
        }

        for &action in &actions {
            let outcome = system.step(&before, action);
            let row = outcome.row.row();
            // Only an edge that leads to a new state within the bounds runs on the code. `agrees`
            // takes it on the cluster, and compares everything observable with the model.
            if system.admits(&row)
                && let Some(number) = visit.discover((), system.space().fingerprint(&row))
            {
                let mut cluster = cluster.clone();
                if !agrees(system, &before, action, &outcome, &mut cluster) {
                    return Break(visit.path().len() + 1);
                }
                visit.enqueue(number, (row, cluster));
            }
        }
        Continue(())
    }))
}

/// Whether the implementation, like the model, refuses to register a broker that still has a
/// session, and refuses to delete uncommitted records.
fn rejects_disabled(before: &State<'_>, enabled: &[Action], cluster: &Cluster<MemDisk>) -> bool {
    (1..=cluster.brokers()).all(|broker| {
        let hw = before.broker(broker).hw;
        let leo = before.broker(broker).log.len() as u8;
        let deletions = (hw + 1..=leo).map(|to| Action::DeleteRecords { broker, to });
        let mut steps = deletions.chain([Action::Restart { broker }]);
        steps.all(|action| enabled.contains(&action) || changes_nothing(before, action, cluster))
    })
}

fn changes_nothing(before: &State<'_>, action: Action, cluster: &Cluster<MemDisk>) -> bool {
    let mut cluster = cluster.clone();
    let effects = match cluster.step(action, Some(false)) {
        Ok(effects) => effects,
        Err(fault) => return matches!(fault, adapter::AdapterError::NotEnabled(_)),
    };
    let is_same = |id| cluster.observe(id).is_ok_and(|view| view == *before.broker(id));
    let controller = cluster.observe_controller();
    effects.sent.is_empty()
        && effects.published_to.is_empty()
        && (1..=cluster.brokers()).all(is_same)
        && controller.is_ok_and(|view| view == *before.controller())
}
