//! Searches the model for the shortest trace in which a fault causes each anomaly.
//!
//! An anomaly, such as a lost write, is something that clients can observe, and [`Class`] names its
//! kinds. The search is breadth first. Its states pair the model's state with the history that the
//! clients have recorded, since the same model state can follow different histories.

use std::ops::ControlFlow::{Break, Continue};

use klog_protocol::Protocol;
use klog_protocol::fault::Fault;
use klog_replay::adapter::fingerprint;
use klog_search::bfs::Bfs;
use klog_search::record::{Purpose, record};
use klog_search::scenario;
use klog_search::system::System;
use klog_terms::{Action, Trace};

use super::checker::Class;
use super::clients::{Clients, after_model_step, check_within};

/// A fault and the scenario in which to search for its anomalies.
#[derive(Clone, Debug)]
pub struct FaultSearch {
    /// The fault. If it has no effect alone, the list also has a second fault that exposes it.
    pub faults: Vec<Fault>,
    /// A name from `check list scenarios`.
    pub scenario: &'static str,
}

impl FaultSearch {
    /// Creates a search for this fault, using the scenario in which the suite detects it. For an
    /// undetected fault, uses the first scenario that the suite tries.
    pub fn of(fault: Fault) -> Self {
        // `partner` is the second fault, if this one shows only together with another.
        let caught = fault.info().caught;
        let faults = [fault].into_iter().chain(caught.partner()).collect();
        Self { faults, scenario: caught.scenario() }
    }

    /// The faulty model, with one more record than the scenario allows: a loss becomes visible when
    /// another record takes the offset.
    pub fn system(&self) -> System {
        let scenario = scenario::by_name(self.scenario).expect("a scenario of the suite");
        let mut bounds = scenario.bounds;
        bounds.records += 1;
        System::new(Protocol::klog_with(&self.faults), bounds)
    }

    /// The paths of [`shortest`] as traces, shortest first.
    pub fn shortest_traces(&self, wanted: &[Class], max_states: usize) -> Vec<(Class, Trace)> {
        let (traces, _) = self.run(wanted, max_states);
        traces
    }

    /// Like [`Self::shortest_traces`], and also returns whether `max_states` ended the search.
    pub(crate) fn run(&self, wanted: &[Class], max_states: usize) -> (Vec<(Class, Trace)>, bool) {
        let system = self.system();
        let record_path = |(class, path): (Class, Vec<_>)| {
            let purpose =
                Purpose { scenario: self.scenario, property: class.name(), verdict: "violated" };
            (class, record(&system, &path, &purpose))
        };
        let (paths, is_cut_short) = search(&system, wanted, max_states);
        (paths.into_iter().map(record_path).collect(), is_cut_short)
    }
}

/// A shortest path to each class of anomaly, in the order found. A search state is a model state
/// plus the client history. The search stops when all `wanted` classes are found, or after the
/// level in which it reaches `max_states`.
pub fn shortest(system: &System, wanted: &[Class], max_states: usize) -> Vec<(Class, Vec<Action>)> {
    let (paths, _) = search(system, wanted, max_states);
    paths
}

/// Returns the paths of [`shortest`], and whether `max_states` ended the search.
fn search(
    system: &System,
    wanted: &[Class],
    max_states: usize,
) -> (Vec<(Class, Vec<Action>)>, bool) {
    let mut is_cut_short = false;
    let mut found = Vec::<(Class, Vec<Action>)>::new();
    let mut actions = Vec::new();
    let mut level = 0;

    // A `row` is a model state in packed form. The queue holds it with its depth and its clients.
    let fingerprint_of =
        |row: &[u32], clients: &Clients| fingerprint(&(system.space().fingerprint(row), clients));
    let row = system.initial().row();
    let clients = Clients::within(&system.bounds);
    let start = (fingerprint_of(&row, &clients), (1, row, clients));

    Bfs::default().explore(start, |(depth, row, clients_before), visit| {
        // The limit is checked only when a new level begins.
        if depth > level && visit.found().states() >= max_states {
            is_cut_short = true;
            return Break(());
        }
        level = depth;

        let state = system.state(&row);
        actions.clear();
        system.enabled(&state, &mut actions);
        for &action in &actions {
            let outcome = system.step(&state, action);
            let mut clients = clients_before.clone();
            after_model_step(&mut clients, system, action, &outcome);
            let row = outcome.row.row();
            // `discover` numbers a new state, and returns `None` for one that was seen before.
            let Some(number) = visit.discover(action, fingerprint_of(&row, &clients)) else {
                continue;
            };

            // Anomalies depend on the history alone, so only a step that adds to it can show one.
            // The search is breadth first, so the first path to a class is a shortest one.
            if clients.history != clients_before.history {
                for anomaly in check_within(&clients.history, &system.bounds) {
                    if found.iter().all(|(class, _)| *class != anomaly.class) {
                        found.push((anomaly.class, visit.path_with(action)));
                    }
                }
                if wanted.iter().all(|class| found.iter().any(|(known, _)| known == class)) {
                    return Break(());
                }
            }
            visit.enqueue(number, (depth + 1, row, clients));
        }
        Continue(())
    });
    (found, is_cut_short)
}

/// Why no fault can cause this class of anomaly; `None` if one can.
pub fn why_never(class: Class) -> Option<&'static str> {
    match class {
        Class::PollSkip | Class::IntPollSkip => {
            Some("logs have no gaps, and their start moves only when a client deletes records")
        }
        Class::IntNonmonotonicPoll => Some("a poll reads a single log in order"),
        _ => None,
    }
}
