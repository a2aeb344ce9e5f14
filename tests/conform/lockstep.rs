//! Every edge of a scenario's graph, on the real code.
//!
//! The states of the model are looked at level by level. Beside each stands a real cluster that
//! came there by the same steps. It takes every step that is possible there, and all that can be
//! seen afterwards must be what the model says: the complete state of every node, what was sent,
//! what clients were told. Nothing is sampled: all ways to a state are taken, and if the real code
//! remembers by which it came, also where no view shows it, each is gone on from.
//!
//! [`walk`] does so with the real code; [`crate::own`] puts brokers of somebody else there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use klog::disk::MemDisk;
use klog_model::bfs::Bfs;
use klog_model::record::{Purpose, record};
use klog_model::row::{Row as _, Whole};
use klog_model::system::{Outcome, System};
use klog_trace::trace::Discarded;
use klog_trace::{Action, Expect, Trace};

use crate::adapter::{Cluster, Fault, Look, Memo, Seen};
use crate::replay::{Doomed, Failure, replay};
use crate::script::sign;

/// What came of a graph.
#[derive(Debug, Default)]
pub struct Walked {
    /// Steps of the model, each from its state.
    pub edges: u64,
    /// Steps taken on the real code, each compared. More than of the model, if it was gone on from
    /// several states of the real code beside one of the model.
    pub steps: u64,
    /// How often the real code really ran: for every step, or, with a memo, once for all steps in
    /// which a broker in the same state is given the same.
    pub executions: u64,
    /// States of the model that were gone on from.
    pub states: u64,
    /// The same with the cores of the real code's states that were found there ([`Look::Core`]). No
    /// more than of the model, if its views show all that the real code goes by.
    pub cores: u64,
    /// The same with its whole states. Each was gone on from.
    pub products: u64,
    /// How often a step was not known beside the model, by kind; the real code knows all.
    pub not_supported: BTreeMap<&'static str, u64>,
    /// Where model and code differ; nothing was looked at behind that level.
    pub difference: Option<Difference>,
}

/// The shortest way to a difference between model and code.
#[derive(Debug)]
pub struct Difference {
    /// The way, as a trace that does not replay.
    pub trace: Trace,
    /// What a replay says of it.
    pub failure: Box<Failure>,
}

/// What stands beside a state of the model, and takes the same steps.
pub(crate) trait Beside: Clone + Send + Sync {
    /// What is counted of the steps, beside how many there are.
    type Tally: Default + Send;

    /// Equal for two that are equal, as far as this looks.
    fn fingerprint(&self, look: Look) -> u64;

    /// Takes the step that leads the model from `before` to `outcome`.
    fn take(
        &mut self,
        system: &System,
        before: &Whole<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        tally: &mut Self::Tally,
    ) -> Fared;
}

/// How a step went beside the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fared {
    /// All that can be seen is what the model says.
    Agrees,
    /// Something is another.
    Differs,
    /// It knows no such step, so there is nothing to go on from.
    NotSupported,
}

impl Beside for Cluster<MemDisk> {
    type Tally = ();

    fn fingerprint(&self, look: Look) -> u64 {
        Self::fingerprint(self, look)
    }

    fn take(
        &mut self,
        system: &System,
        before: &Whole<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        (): &mut (),
    ) -> Fared {
        if agrees(system, before, action, outcome, self) { Fared::Agrees } else { Fared::Differs }
    }
}

/// A state of the model and the whole one beside it, by their fingerprints.
type Both = (u64, u64);

fn both(system: &System, row: &[u32], beside: &impl Beside) -> Both {
    (system.space().fingerprint(row), beside.fingerprint(Look::Whole))
}

/// A state of the model, and what came there beside it.
struct Place<B> {
    row: Vec<u32>,
    beside: B,
    /// Whether no other one has this state of the model.
    is_first: bool,
}

/// A step to something that was not known before this level.
struct New<B> {
    state: Both,
    /// The fingerprint of what the real code goes by there.
    core: u64,
    row: Vec<u32>,
    beside: B,
    action: Action,
}

/// The steps of one state, as a thread took them.
struct Expanded<B: Beside> {
    is_first: bool,
    steps: u64,
    not_supported: Vec<&'static str>,
    tally: B::Tally,
    new: Vec<New<B>>,
    /// The first step that differs.
    differs: Option<Action>,
}

/// Takes every step of every state within the system's bounds, on this many threads.
pub fn walk(system: &System, threads: usize) -> Result<Walked, Fault> {
    walk_from(system, Cluster::new(&system.bounds)?, threads)
}

/// The same, and no broker does again what it did in the same state before.
pub fn walk_with_memo(system: &System, threads: usize) -> Result<Walked, Fault> {
    let memo = Arc::new(Memo::default());
    let cluster = Cluster::new(&system.bounds)?.with_memo(Arc::clone(&memo));
    let walked = walk_from(system, cluster, threads)?;
    Ok(Walked { executions: memo.executions(), ..walked })
}

fn walk_from(system: &System, cluster: Cluster<MemDisk>, threads: usize) -> Result<Walked, Fault> {
    let (walked, way) = walk_beside(system, cluster, threads, |()| ());
    let difference = way.map(|way| tell(system, &way)).transpose()?;
    Ok(Walked { difference, ..walked })
}

/// The same with anything that can stand beside the initial state. Gives, in the place of a
/// difference, the shortest way to one. Each state's tally is handed over, in the order of the
/// steps; as all counts it says the same for any number of threads.
pub(crate) fn walk_beside<B: Beside>(
    system: &System,
    beside: B,
    threads: usize,
    mut add: impl FnMut(B::Tally),
) -> (Walked, Option<Vec<Action>>) {
    let row = system.initial().row();
    let start = both(system, &row, &beside);
    let mut states = BTreeSet::from([start.0]);
    let mut cores = BTreeSet::from([(start.0, beside.fingerprint(Look::Core))]);
    let (mut bfs, mut walked) = (Bfs::default(), Walked::default());
    let start = (start, Place { row, beside, is_first: true });
    let expand = |found: &_, places| expand(&system.beside(), found, places);
    let differs = bfs.explore_on_threads(start, threads, expand, |expanded, at| {
        walked.steps += expanded.steps;
        walked.edges += if expanded.is_first { expanded.steps } else { 0 };
        for kind in expanded.not_supported {
            *walked.not_supported.entry(kind).or_default() += 1;
        }
        add(expanded.tally);
        if let Some(action) = expanded.differs {
            return Break(at.path_with(action));
        }
        for New { state, core, row, beside, action } in expanded.new {
            if let Some(number) = at.discover(action, state) {
                cores.insert((state.0, core));
                at.enqueue(number, Place { row, beside, is_first: states.insert(state.0) });
            }
        }
        Continue(())
    });
    let [states, cores, products] = [states.len(), cores.len(), bfs.states()].map(|n| n as u64);
    (Walked { executions: walked.steps, states, cores, products, ..walked }, differs)
}

/// Takes every step from these places, up to the first that differs. What stands beside them is
/// large, so each is let go when its steps are taken.
fn expand<B: Beside>(
    system: &System,
    found: &Bfs<Both, Action>,
    places: Vec<Place<B>>,
) -> Vec<Expanded<B>> {
    let (mut all, mut actions, mut here) = (Vec::new(), Vec::new(), BTreeSet::new());
    for Place { row, beside, is_first } in places {
        let mut expanded = Expanded {
            is_first,
            steps: 0,
            not_supported: Vec::new(),
            tally: B::Tally::default(),
            new: Vec::new(),
            differs: None,
        };
        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        for &action in &actions {
            let outcome = system.step(&before, action);
            let mut beside = beside.clone();
            let fared = beside.take(system, &before, action, &outcome, &mut expanded.tally);
            if fared == Fared::NotSupported {
                expanded.not_supported.push(action.kind());
                continue;
            }
            expanded.steps += 1;
            if fared == Fared::Differs {
                all.push(Expanded { differs: Some(action), ..expanded });
                return all;
            }
            let row = outcome.row.row();
            let state = both(system, &row, &beside);
            if found.number_of(&state).is_none() && system.admits(&row) && here.insert(state) {
                let core = beside.fingerprint(Look::Core);
                expanded.new.push(New { state, core, row, beside, action });
            }
        }
        // A whole level of these waits for the visitor.
        expanded.new.shrink_to_fit();
        all.push(expanded);
    }
    all
}

/// Takes the step on the real code. Whether all that can be seen is what the model says.
pub(crate) fn agrees(
    system: &System,
    before: &Whole<'_>,
    action: Action,
    outcome: &Outcome<'_>,
    cluster: &mut Cluster<MemDisk>,
) -> bool {
    let Ok(seen) = cluster.take(action, Some(outcome.idle.is_some())) else { return false };
    let brokers = (1..=system.bounds.brokers).all(|n| {
        let (old, new) = (before.broker(n), outcome.row.broker(n));
        if cluster.may_have_changed(n) {
            cluster.view(n).is_ok_and(|view| *view == *new)
        } else {
            old == new
        }
    });
    let controller = cluster.controller_view();
    brokers
        && controller.is_ok_and(|view| *view == *outcome.row.controller())
        && shows(outcome, &seen)
        && cluster.check_consumers(&system.view(&outcome.row)).is_ok()
        && cluster.discard(&discarded(outcome)).is_ok()
}

/// What the step removed, as a trace tells it.
pub(crate) fn discarded(outcome: &Outcome<'_>) -> Vec<Discarded> {
    let removed = outcome.discarded.iter();
    removed.map(|m| Discarded { connection: m.connection, envelope: m.envelope.clone() }).collect()
}

/// Whether a step showed just this beside the states of the nodes.
fn shows(outcome: &Outcome<'_>, seen: &Seen) -> bool {
    let Seen { sent, answers, idle, published_to } = seen;
    (&outcome.sent, &outcome.answers, &outcome.idle, &outcome.published_to)
        == (sent, answers, idle, published_to)
}

/// The path as a trace that must be agreed with, whichever rules it was made by.
pub(crate) fn trace_of(system: &System, path: &[Action], scenario: &str) -> Trace {
    let mut trace = record(system, path, &Purpose { scenario, property: "none", verdict: "holds" });
    trace.header.expect = Expect::Conform;
    sign(trace)
}

/// The path as a trace, and how a replay fails.
fn tell(system: &System, path: &[Action]) -> Result<Difference, Fault> {
    let trace = trace_of(system, path, "edges");
    match replay::<MemDisk>(&trace, Doomed::Once) {
        Err(failure) => Ok(Difference { trace, failure }),
        Ok(_) => Err(Fault::Internal("a step differs, and a replay of it does not".to_owned())),
    }
}
