//! Checks that the model refines the specification: every transition (*edge*) of the model in a
//! scenario must correspond to a few steps of the specification.
//!
//! The modules `controller`, `broker`, `starts` and `network` choose those steps. A bug in them
//! cannot make the check pass, because each step's guards must hold, and `compare` must find the
//! same state on both sides afterwards. Ghost variables depend on the path, so a model state is
//! visited once for each history that reaches it.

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
use klog_terms::Action;
use klog_terms::bounds::Bounds;
use xxhash_rust::xxh3::xxh3_128;

use crate::evaluate::Room;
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

pub fn tie(spec: &Spec, system: &System) -> Result<Tie, Mismatch> {
    let names = Names::of(spec);
    let (mut twin, first) = (Twin::new(spec, &names, system, room_in(system)), system.initial());
    if let Err(Stop::Differs(why)) = twin.begin(&first) {
        return Err(Mismatch { path: Vec::new(), why });
    }
    let (mut tie, mut rows, mut beyond) = (Tie::default(), BTreeSet::new(), VecDeque::new());
    let start = (fingerprint(&first.row(), twin.key()), (first.row(), twin.here.clone()));
    let mismatch = Bfs::default().explore(start, |(row, here), visit| {
        let (before, is_new) = (&system.state(&row), rows.insert(fingerprint(&row, [])));
        for action in enabled(system, before) {
            let outcome = &system.step(before, action);
            let next = outcome.row.row();
            twin.here.clone_from(&here);
            let followed = twin.follow(&Edge { before, action, outcome }).and_then(|()| {
                if system.admits(&next)
                    && let Some(number) = visit.discover(action, fingerprint(&next, twin.key()))
                {
                    twin.check_invariant(Some(&here))?;
                    visit.enqueue(number, (next.clone(), twin.here.clone()));
                }
                Ok(())
            });
            match followed {
                Ok(()) => tie.edges += u64::from(is_new),
                Err(Stop::Assumed(name)) => {
                    *tie.left_out.entry(name).or_default() += u64::from(is_new);
                    beyond.push_back((next, name));
                }
                Err(Stop::Differs(why)) => {
                    return ControlFlow::Break(Mismatch { path: visit.path_with(action), why });
                }
            }
        }
        ControlFlow::Continue(())
    });
    mismatch.map_or(Ok(()), Err)?;
    tie.states = rows.len() as u64;
    tie.taken = twin.steps_taken();
    while let Some((row, name)) = beyond.pop_front() {
        if system.admits(&row) && rows.insert(fingerprint(&row, [])) {
            let state = system.state(&row);
            for action in enabled(system, &state) {
                *tie.left_out.entry(name).or_default() += 1;
                beyond.push_back((system.step(&state, action).row.row(), name));
            }
        }
    }
    Ok(tie)
}

/// Like [`tie`], for the steps of these paths only. A state counts each time that it is reached.
pub fn tie_paths(spec: &Spec, system: &System, paths: &[Vec<Action>]) -> Result<Tie, Mismatch> {
    let names = Names::of(spec);
    let mut twin = Twin::new(spec, &names, system, room_for(system, paths));
    if let Err(Stop::Differs(why)) = twin.begin(&system.initial()) {
        return Err(Mismatch { path: Vec::new(), why });
    }
    let start = twin.here.clone();

    let mut tie = Tie::default();
    for path in paths {
        twin.here.clone_from(&start);
        let mut before = system.initial();
        for (at, &action) in path.iter().enumerate() {
            let here = twin.here.clone();
            let outcome = system.step(&before, action);
            let followed = twin.follow(&Edge { before: &before, action, outcome: &outcome });

            match followed.and_then(|()| twin.check_invariant(Some(&here))) {
                Ok(()) => tie.edges += 1,
                Err(Stop::Assumed(name)) => {
                    *tie.left_out.entry(name).or_default() += (path.len() - at) as u64;
                    break;
                }
                Err(Stop::Differs(why)) => {
                    return Err(Mismatch { path: path[..=at].to_vec(), why });
                }
            }
            before = outcome.row;
        }
    }
    Ok(Tie { states: tie.edges, taken: twin.steps_taken(), ..tie })
}

/// Enough for every scenario that can be exhausted.
fn room_in(system: &System) -> Room {
    let Bounds { brokers, records, sends, .. } = system.bounds;
    let logs = i32::from(records + sends) + 1;
    Room { nodes: brokers.into(), logs, epochs: 16, versions: 32, cache_bits: 15 }
}

/// The least room in which these paths fit, since a step takes longer in a larger one.
fn room_for(system: &System, paths: &[Vec<Action>]) -> Room {
    let mut room = Room { logs: 0, epochs: 0, versions: 0, cache_bits: 8, ..room_in(system) };
    for path in paths {
        let end = path.iter().fold(system.initial(), |state, step| system.step(&state, *step).row);
        let image = &end.controller().image;
        let is_write =
            |step: &&Action| matches!(step, Action::Produce { .. } | Action::Send { .. });

        room.logs = room.logs.max(path.iter().filter(is_write).count() as i32 + 1);
        // Epochs begin at -1, and one more value stands for all that are yet to come.
        room.epochs = room.epochs.max(i32::from(image.leader_epoch) + 3);
        room.versions = room.versions.max(i32::from(image.partition_epoch) + 2);
    }
    room
}

impl Twin<'_> {
    fn steps_taken(&self) -> BTreeSet<&'static str> {
        let counts = self.spec.steps.iter().zip(&self.taken);
        counts.filter(|(_, count)| **count > 0).map(|(step, _)| step.name).collect()
    }

    fn follow(&mut self, edge: &Edge<'_, '_>) -> Result<(), Stop> {
        self.follow_controller(edge)?;
        self.nodes().try_for_each(|n| self.follow_broker(edge, n))?;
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

fn fingerprint(row: &[u32], more: impl IntoIterator<Item = i32>) -> u128 {
    let mut bytes = Vec::with_capacity(512);
    bytes.extend(row.iter().flat_map(|it| it.to_le_bytes()));
    more.into_iter().for_each(|it| bytes.extend(it.to_le_bytes()));
    xxh3_128(&bytes)
}
