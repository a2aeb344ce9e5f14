//! Checks that the model refines the specification: every transition of the model in a scenario
//! must correspond to a few steps of the specification.
//!
//! The modules `controller`, `broker`, `starts` and `network` choose those steps. A bug in them
//! cannot make the check pass, because each step's guards must hold, and `compare` must find the
//! same state on both sides afterwards. Ghost variables depend on the path, so a model state is
//! visited once for each history that reaches it.
//!
//! The proof makes some assumptions, and the transitions that violate one are counted as left out.

#[macro_use]
mod twin;

mod broker;
mod compare;
mod controller;
mod network;
mod starts;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use klog_search::bfs::Bfs;
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System};
use klog_trace::Action;
use klog_trace::bounds::Bounds;
use xxhash_rust::xxh3::xxh3_128;

use crate::evaluate::Capacity;
use crate::spec::Spec;
use twin::{Names, Stop, Twin};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tie {
    /// The number of model states in which the invariant was evaluated.
    pub states: u64,
    /// The number of model transitions that match steps of the specification.
    pub edges: u64,
    /// For each assumption of the proof, the number of model transitions that violate it or are
    /// reached only after it is violated.
    pub left_out: BTreeMap<&'static str, u64>,
    /// The steps of the specification that were taken.
    pub taken: BTreeSet<&'static str>,
}

impl Tie {
    /// Adds up the results of two checks.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.states += other.states;
        self.edges += other.edges;
        self.taken.extend(other.taken);
        for (name, edges) in other.left_out {
            *self.left_out.entry(name).or_default() += edges;
        }
        self
    }
}

/// A shortest trace after which model and specification differ, or the invariant is false.
#[derive(Clone, Debug)]
pub struct Mismatch {
    pub path: Vec<Action>,
    pub why: String,
}

/// A step of the model.
struct Edge<'b, 'a> {
    before: &'b State<'a>,
    action: Action,
    outcome: &'b Outcome<'a>,
}

/// Checks every transition that the system can reach, in breadth-first order.
pub fn tie(spec: &Spec, system: &System) -> Result<Tie, Mismatch> {
    let names = Names::of(spec);
    let mut twin = Twin::new(spec, &names, system, capacity_for_system(system));
    let initial = system.initial();
    if let Err(Stop::Differs(why)) = twin.begin(&initial) {
        return Err(Mismatch { path: Vec::new(), why });
    }

    let mut tie = Tie::default();
    let mut model_states = BTreeSet::new();
    // The states that follow a violated assumption, each with the name of that assumption.
    let mut after_violation = VecDeque::new();

    // The search runs over pairs of a model state and a state of the specification. Each pair is
    // given as its hash, by which the search recognizes it, and as its contents.
    let start = (fingerprint(&initial.row(), twin.key()), (initial.row(), twin.here.clone()));
    let mismatch = Bfs::default().explore(start, |(row, spec_state), visit| {
        let before = &system.state(&row);
        // A model state can occur in several pairs, but its transitions count only once.
        let is_first_visit = model_states.insert(fingerprint(&row, []));

        for action in enabled(system, before) {
            let outcome = &system.step(before, action);
            let next = outcome.row.row();

            twin.here.clone_from(&spec_state);
            // Match the transition, and check the invariant if it leads to a new pair.
            let followed = twin.follow(&Edge { before, action, outcome }).and_then(|()| {
                // `admits` is the model's limit on leader epochs, and `discover` returns a number
                // only for a pair that was not seen before.
                if system.admits(&next)
                    && let Some(number) = visit.discover(action, fingerprint(&next, twin.key()))
                {
                    twin.check_invariant(Some(&spec_state))?;
                    visit.enqueue(number, (next.clone(), twin.here.clone()));
                }
                Ok(())
            });

            // A transition that violates an assumption is only counted, and the search does not
            // follow it. Any other failure ends the check.
            match followed {
                Ok(()) if is_first_visit => tie.edges += 1,
                Ok(()) => {}
                Err(Stop::Assumed(assumption)) => {
                    let count = tie.left_out.entry(assumption).or_default();
                    if is_first_visit {
                        *count += 1;
                    }
                    after_violation.push_back((next, assumption));
                }
                Err(Stop::Differs(why)) => {
                    return ControlFlow::Break(Mismatch { path: visit.path_with(action), why });
                }
            }
        }
        ControlFlow::Continue(())
    });
    if let Some(mismatch) = mismatch {
        return Err(mismatch);
    }

    tie.states = model_states.len() as u64;
    tie.taken = twin.steps_taken();

    // Count the transitions that the model reaches only by violating an assumption.
    while let Some((row, assumption)) = after_violation.pop_front() {
        if system.admits(&row) && model_states.insert(fingerprint(&row, [])) {
            let state = system.state(&row);
            for action in enabled(system, &state) {
                *tie.left_out.entry(assumption).or_default() += 1;
                after_violation.push_back((system.step(&state, action).row.row(), assumption));
            }
        }
    }
    Ok(tie)
}

/// Like [`tie`], for the steps of these paths only. A state counts each time that it is reached.
pub fn tie_paths(spec: &Spec, system: &System, paths: &[Vec<Action>]) -> Result<Tie, Mismatch> {
    let names = Names::of(spec);
    let mut twin = Twin::new(spec, &names, system, capacity_for_paths(system, paths));
    if let Err(Stop::Differs(why)) = twin.begin(&system.initial()) {
        return Err(Mismatch { path: Vec::new(), why });
    }
    let start = twin.here.clone();

    let mut tie = Tie::default();
    for path in paths {
        twin.here.clone_from(&start);
        let mut before = system.initial();
        for (index, &action) in path.iter().enumerate() {
            let spec_state = twin.here.clone();
            let outcome = system.step(&before, action);
            let followed = twin.follow(&Edge { before: &before, action, outcome: &outcome });

            match followed.and_then(|()| twin.check_invariant(Some(&spec_state))) {
                Ok(()) => tie.edges += 1,
                Err(Stop::Assumed(assumption)) => {
                    *tie.left_out.entry(assumption).or_default() += (path.len() - index) as u64;
                    break;
                }
                Err(Stop::Differs(why)) => {
                    return Err(Mismatch { path: path[..=index].to_vec(), why });
                }
            }
            before = outcome.row;
        }
    }
    Ok(Tie { states: tie.edges, taken: twin.steps_taken(), ..tie })
}

/// Returns a capacity that is enough for every scenario that can be exhausted.
fn capacity_for_system(system: &System) -> Capacity {
    let Bounds { brokers, records, sends, .. } = system.bounds;
    // Each write makes at most one new log, and there is the empty log.
    let logs = i32::from(records + sends) + 1;
    Capacity { nodes: brokers.into(), logs, epochs: 16, versions: 32, cache_bits: 15 }
}

/// Returns the least capacity that these paths need, since a step takes longer with a larger one.
fn capacity_for_paths(system: &System, paths: &[Vec<Action>]) -> Capacity {
    let mut capacity =
        Capacity { logs: 0, epochs: 0, versions: 0, cache_bits: 8, ..capacity_for_system(system) };
    for path in paths {
        let end = path.iter().fold(system.initial(), |state, step| system.step(&state, *step).row);
        let image = &end.controller().image;
        let is_write =
            |step: &&Action| matches!(step, Action::Produce { .. } | Action::Send { .. });

        capacity.logs = capacity.logs.max(path.iter().filter(is_write).count() as i32 + 1);
        // Epochs begin at -1, and one more value stands for all that are yet to come.
        capacity.epochs = capacity.epochs.max(i32::from(image.leader_epoch) + 3);
        capacity.versions = capacity.versions.max(i32::from(image.partition_epoch) + 2);
    }
    capacity
}

impl Twin<'_> {
    fn steps_taken(&self) -> BTreeSet<&'static str> {
        let counts = self.spec.steps.iter().zip(&self.times_taken);
        counts.filter(|(_, count)| **count > 0).map(|(step, _)| step.name).collect()
    }

    /// Takes the steps of the specification that match a transition, and compares the results.
    fn follow(&mut self, edge: &Edge<'_, '_>) -> Result<(), Stop> {
        self.follow_controller(edge)?;
        for n in self.nodes() {
            self.follow_broker(edge, n)?;
        }
        self.follow_network(edge)?;

        self.compare(&edge.outcome.row)?;
        self.compare_acknowledgements(edge)
    }
}

fn enabled(system: &System, state: &State<'_>) -> Vec<Action> {
    let mut actions = Vec::new();
    system.enabled(state, &mut actions);
    actions
}

/// Hashes a model state together with a state of the specification, which may be empty.
fn fingerprint(row: &[u32], spec_state: impl IntoIterator<Item = i32>) -> u128 {
    let mut bytes = Vec::with_capacity(512);
    bytes.extend(row.iter().flat_map(|word| word.to_le_bytes()));
    for value in spec_state {
        bytes.extend(value.to_le_bytes());
    }
    xxh3_128(&bytes)
}
