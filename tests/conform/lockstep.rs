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
use std::sync::Arc;
use std::thread;

use klog::disk::MemDisk;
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
    /// Its place among all.
    number: usize,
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
    way: Way,
}

/// By which step from where something was reached first.
#[derive(Clone, Copy)]
pub(crate) struct Way {
    pub from: usize,
    pub action: Action,
}

/// What a thread found on its part of a level.
struct Part<B: Beside> {
    edges: u64,
    steps: u64,
    not_supported: BTreeMap<&'static str, u64>,
    tally: B::Tally,
    new: Vec<New<B>>,
    /// The first step that differs.
    differs: Option<Way>,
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
/// difference, the shortest way to one. Each thread's tally is handed over, in the order of the
/// steps; as all counts it says the same for any number of threads.
pub(crate) fn walk_beside<B: Beside>(
    system: &System,
    beside: B,
    threads: usize,
    mut add: impl FnMut(B::Tally),
) -> (Walked, Option<Vec<Action>>) {
    let row = system.initial().row();
    let start = both(system, &row, &beside);
    let (mut known, mut states) = (BTreeSet::from([start]), BTreeSet::from([start.0]));
    let mut cores = BTreeSet::from([(start.0, beside.fingerprint(Look::Core))]);
    let mut ways: Vec<Option<Way>> = vec![None];
    let mut level = vec![Place { row, beside, number: 0, is_first: true }];
    let (mut edges, mut steps, mut differs) = (0, 0, None);
    let mut not_supported = BTreeMap::new();
    while !level.is_empty() && differs.is_none() {
        let size = level.len().div_ceil(threads.max(1));
        let parts: Vec<Part<B>> = thread::scope(|scope| {
            let part = |places| {
                let (system, known) = (system.beside(), &known);
                scope.spawn(move || look_at(&system, known, places))
            };
            let mut parts = Vec::new();
            while !level.is_empty() {
                parts.push(part(level.split_off(level.len().saturating_sub(size))));
            }
            // The last places went first.
            let parts = parts.into_iter().rev();
            parts.map(|part| part.join().expect("a panic ends it all")).collect()
        });
        for part in parts {
            edges += part.edges;
            steps += part.steps;
            for (kind, times) in part.not_supported {
                *not_supported.entry(kind).or_default() += times;
            }
            add(part.tally);
            if let Some(way) = part.differs {
                // What comes behind it in the order of the steps was not asked for.
                differs = Some(path(&ways, way));
                break;
            }
            for New { state, core, row, beside, way } in part.new {
                if known.insert(state) {
                    let is_first = states.insert(state.0);
                    cores.insert((state.0, core));
                    level.push(Place { row, beside, number: ways.len(), is_first });
                    ways.push(Some(way));
                }
            }
        }
    }
    let [states, cores, products] = [states.len(), cores.len(), known.len()].map(|n| n as u64);
    let difference = None;
    let walked = Walked {
        edges,
        steps,
        executions: steps,
        states,
        cores,
        products,
        not_supported,
        difference,
    };
    (walked, differs)
}

/// Takes every step from these places, up to the first that differs. What stands beside them is
/// large, so each is let go when its steps are taken.
fn look_at<B: Beside>(system: &System, known: &BTreeSet<Both>, places: Vec<Place<B>>) -> Part<B> {
    let mut part = Part {
        edges: 0,
        steps: 0,
        not_supported: BTreeMap::new(),
        tally: B::Tally::default(),
        new: Vec::new(),
        differs: None,
    };
    let (mut actions, mut here) = (Vec::new(), BTreeSet::new());
    for Place { row, beside, number, is_first } in places {
        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        for &action in &actions {
            let outcome = system.step(&before, action);
            let (mut beside, way) = (beside.clone(), Way { from: number, action });
            let fared = beside.take(system, &before, action, &outcome, &mut part.tally);
            if fared == Fared::NotSupported {
                *part.not_supported.entry(action.kind()).or_default() += 1;
                continue;
            }
            part.edges += u64::from(is_first);
            part.steps += 1;
            if fared == Fared::Differs {
                part.differs = Some(way);
                return part;
            }
            let row = outcome.row.row();
            let state = both(system, &row, &beside);
            if !known.contains(&state) && system.admits(&row) && here.insert(state) {
                let core = beside.fingerprint(Look::Core);
                part.new.push(New { state, core, row, beside, way });
            }
        }
    }
    part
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

/// The steps to this one, which is the last.
pub(crate) fn path(ways: &[Option<Way>], last: Way) -> Vec<Action> {
    let before = std::iter::successors(Some(last), |way| ways[way.from]);
    let mut path: Vec<Action> = before.map(|way| way.action).collect();
    path.reverse();
    path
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
