//! Runs the implementation in lockstep with the model on every edge of a scenario's state graph.
//!
//! The search is breadth first. Each model state is paired with a real cluster that reached it by
//! the same steps. A clone of the cluster takes each enabled step, and everything observable must
//! then match the model: the complete state of every node, messages sent, client responses. Nothing
//! is sampled: if two paths to a model state leave the cluster in different states, even where no
//! view shows it, both are explored.
//!
//! [`walk`] tests `klog`; [`crate::own`] tests user-supplied brokers. A graph with billions
//! of edges is beyond it, so `walk_paths` runs only the paths to the graph's distinct steps.
//!
//! A *product state* pairs a model state with a state of the system under test (`sut`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use crate::adapter::{
    AdapterError, Cluster, FingerprintScope, Memo, Pool, StepOutput, with_old_batches,
};
use crate::replay::{Failure, FailureKind};
use klog::storage::disk::MemDisk;
use klog_search::bfs::Bfs;
use klog_search::distinct::Indices;
use klog_search::record::{Purpose, record};
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System};
use klog_trace::trace::DiscardedMessage;
use klog_trace::{Action, Expect, Trace};
use rayon::ThreadPoolBuilder;
use rayon::prelude::*;

use crate::script::with_fingerprint;

/// The result of a lockstep walk.
#[derive(Debug, Default)]
pub struct WalkSummary {
    /// Edges of the model's graph that were taken.
    pub edges: u64,
    /// Steps executed and compared. More than `edges` if a model state is paired with several
    /// implementation states.
    pub steps: u64,
    /// How often the implementation ran: once per step or, with a [`Memo`], once per distinct pair
    /// of broker state and input.
    pub executions: u64,
    /// Distinct model states.
    pub states: u64,
    /// Distinct pairs of model state and [`FingerprintScope::Core`] fingerprint. Equal to `states`
    /// if the views show everything that the implementation's decisions depend on.
    pub cores: u64,
    /// Distinct pairs of model state and complete implementation state. Each is explored.
    pub products: u64,
    /// Steps that the system under test does not support, by kind of action. Empty for `klog`.
    pub not_supported: BTreeMap<&'static str, u64>,
    /// The first difference, at which the walk stopped.
    pub difference: Option<Difference>,
}

/// A path to a difference between model and implementation. A lockstep walk finds a shortest one.
#[derive(Debug)]
pub struct Difference {
    /// The path, as a trace that fails to replay.
    pub trace: Trace,
    /// How its replay fails.
    pub failure: Box<Failure>,
}

/// Compares the implementation with the model on every transition within the system's bounds.
pub fn walk(system: &System, threads: usize) -> Result<WalkSummary, AdapterError> {
    walk_with_progress(system, threads, false, &mut |_| ())
}

/// Like [`walk`], with broker transitions cached in a [`Memo`].
pub fn walk_with_memo(system: &System, threads: usize) -> Result<WalkSummary, AdapterError> {
    walk_with_progress(system, threads, true, &mut |_| ())
}

/// Runs [`walk`] or [`walk_with_memo`]. `progress` gets the number of edges taken so far.
pub fn walk_with_progress(
    system: &System,
    threads: usize,
    with_memo: bool,
    progress: &mut dyn FnMut(u64),
) -> Result<WalkSummary, AdapterError> {
    let memo = with_memo.then(|| Arc::new(Memo::default()));
    let mut cluster = cluster_for(system)?;
    if let Some(memo) = &memo {
        cluster = cluster.with_memo(Arc::clone(memo));
    }
    let (summary, path) = walk_with(system, cluster, threads, |(), edges| progress(edges));
    let difference = path.map(|path| difference_at(system, &path));
    let executions = memo.map_or(summary.executions, |memo| memo.executions());
    Ok(WalkSummary { executions, difference, ..summary })
}

/// Compares the implementation with the model on every step of these sorted paths, and returns the
/// shortest difference. A path gives each action by its index among the enabled ones. `progress`
/// gets the number of paths that were just compared.
pub fn walk_paths(
    system: &System,
    paths: &[Indices],
    threads: usize,
    progress: &(dyn Fn(usize) + Sync),
) -> Result<Option<Difference>, AdapterError> {
    const PATHS_PER_TASK: usize = 4096;

    let row = system.initial().row();
    let cluster = cluster_for(system)?;
    let walk = |paths: &[Indices]| {
        // Neighbouring paths give the same inputs to brokers that are the same in every byte.
        let start = (row.clone(), cluster.clone().with_memo(Arc::default()));
        let mut trail =
            Trail { system: system.for_thread(), taken: Vec::new(), states: vec![start] };
        let differing = paths.iter().filter_map(|path| trail.difference_on(path));
        let shortest = differing.min_by_key(Vec::len);
        progress(paths.len());
        shortest
    };
    let pool =
        ThreadPoolBuilder::new().num_threads(threads).build().expect("threads can be started");
    let differing: Vec<_> =
        pool.install(|| paths.par_chunks(PATHS_PER_TASK).filter_map(walk).collect());
    Ok(differing.iter().min_by_key(|path| path.len()).map(|path| difference_at(system, path)))
}

/// The last path that was compared, so that the next one can start where the two part.
struct Trail {
    system: System,
    /// Each action, with its index among the enabled ones.
    taken: Vec<(u16, Action)>,
    /// The model's state and the cluster at the start, and after each step.
    states: Vec<(Vec<u32>, Cluster<MemDisk>)>,
}

impl Trail {
    /// Returns the actions up to the first that differs, if one does.
    fn difference_on(&mut self, path: &[u16]) -> Option<Vec<Action>> {
        let side_by_side = self.taken.iter().zip(path);
        let shared = side_by_side.take_while(|((old, _), new)| old == *new).count();
        self.taken.truncate(shared);
        self.states.truncate(shared + 1);

        let differs = path[shared..].iter().find_map(|index| self.take(*index).err())?;
        Some(self.taken.iter().map(|(_, action)| *action).chain([differs]).collect())
    }

    /// Takes the enabled action with this index. Fails with that action if it differs.
    fn take(&mut self, index: u16) -> Result<(), Action> {
        let (row, cluster) = &self.states[self.taken.len()];
        let before = self.system.state(row);
        let mut cluster = cluster.clone();
        let mut actions = Vec::new();
        self.system.enabled(&before, &mut actions);
        let action = actions[usize::from(index)];

        let outcome = self.system.step(&before, action);
        if !agrees(&self.system, &before, action, &outcome, &mut cluster) {
            return Err(action);
        }
        self.taken.push((index, action));
        self.states.push((outcome.row.row(), cluster));
        Ok(())
    }
}

/// An implementation that takes the same steps as the model.
pub(crate) trait SystemUnderTest: Clone + Send + Sync {
    /// Extra statistics collected by [`Self::step`].
    type Tally: Default + Send;

    fn fingerprint(&self, scope: FingerprintScope) -> u64;

    /// Saves memory by sharing identical parts with other stored states. Called before storing.
    fn intern(&mut self, _: &mut Pool) {}

    /// Takes the step that leads the model from `before` to `outcome`.
    fn step(
        &mut self,
        system: &System,
        before: &State<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        tally: &mut Self::Tally,
    ) -> StepOutcome;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    /// Everything observable matches the model.
    Agrees,
    Differs,
    /// The system under test cannot take the step, so it has no successor.
    NotSupported,
}

/// The fingerprints of a model state and of the system under test.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ProductKey {
    model: u64,
    sut: u64,
}

fn product_key(system: &System, row: &[u32], sut: &impl SystemUnderTest) -> ProductKey {
    ProductKey {
        model: system.space().fingerprint(row),
        sut: sut.fingerprint(FingerprintScope::Whole),
    }
}

/// A model state, and the system under test that reached it.
struct ProductState<S> {
    row: Vec<u32>,
    sut: S,
    /// Whether this is the first `ProductState` found with this model state. Only the first counts
    /// the model state's edges, so that no edge is counted twice.
    is_first: bool,
}

/// A step to a `ProductState` that no earlier level of the search found.
struct Successor<S> {
    state: ProductKey,
    /// The fingerprint of `sut` for [`FingerprintScope::Core`].
    core: u64,
    row: Vec<u32>,
    sut: S,
    action: Action,
}

/// The result of taking every enabled step from one `ProductState`.
struct Expansion<S: SystemUnderTest> {
    is_first: bool,
    steps: u64,
    not_supported: Vec<&'static str>,
    tally: S::Tally,
    successors: Vec<Successor<S>>,
    /// The first action on which the system under test differs from the model.
    differs: Option<Action>,
}

/// Compares any system under test with the model on every edge. Returns the counts, which do not
/// depend on `threads`, and a shortest path to the first difference. The summary's `difference` is
/// left empty. `on_expanded` gets each state's statistics in search order, and the number of edges
/// so far.
pub(crate) fn walk_with<S: SystemUnderTest>(
    system: &System,
    sut: S,
    threads: usize,
    mut on_expanded: impl FnMut(S::Tally, u64),
) -> (WalkSummary, Option<Vec<Action>>) {
    let row = system.initial().row();
    let start = product_key(system, &row, &sut);
    // These two only feed the counts `states` and `cores` of the summary.
    let mut states = BTreeSet::from([start.model]);
    let mut cores = vec![(start.model, sut.fingerprint(FingerprintScope::Core))];
    let mut bfs = Bfs::default();
    let mut summary = WalkSummary::default();

    // The threads `expand` their shares of one level of the search. The closure then gets each
    // result in order, and `discover` numbers a product state unless it is known.
    let start = (start, ProductState { row, sut, is_first: true });
    let expand = |found: &_, share| expand(&system.for_thread(), found, share);
    let differs = bfs.explore_on_threads(start, threads, expand, |expansion, visit| {
        summary.steps += expansion.steps;
        if expansion.is_first {
            summary.edges += expansion.steps;
        }
        for kind in expansion.not_supported {
            *summary.not_supported.entry(kind).or_default() += 1;
        }
        on_expanded(expansion.tally, summary.edges);

        // The search is breadth first, so the path to the first difference is a shortest one.
        if let Some(action) = expansion.differs {
            return Break(visit.path_with(action));
        }
        for Successor { state, core, row, sut, action } in expansion.successors {
            if let Some(number) = visit.discover(action, state) {
                cores.push((state.model, core));
                let is_first = states.insert(state.model);
                visit.enqueue(number, ProductState { row, sut, is_first });
            }
        }
        Continue(())
    });

    cores.sort_unstable();
    cores.dedup();
    summary.executions = summary.steps;
    summary.states = states.len() as u64;
    summary.cores = cores.len() as u64;
    summary.products = bfs.states() as u64;
    (summary, differs)
}

/// Takes every step from these states, and stops at the first step that differs from the model.
/// Each state is dropped as soon as it is expanded, because a system under test is large.
fn expand<S: SystemUnderTest>(
    system: &System,
    found: &Bfs<ProductKey, Action>,
    states: Vec<ProductState<S>>,
) -> Vec<Expansion<S>> {
    let mut expansions = Vec::new();
    let mut actions = Vec::new();
    let mut queued = BTreeSet::new();
    let mut pool = Pool::default();
    for ProductState { row, sut, is_first } in states {
        let mut expansion = Expansion {
            is_first,
            steps: 0,
            not_supported: Vec::new(),
            tally: S::Tally::default(),
            successors: Vec::new(),
            differs: None,
        };

        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        for &action in &actions {
            let outcome = system.step(&before, action);
            let mut sut = sut.clone();
            // The clone takes the model's step, and compares itself with the model's `outcome`.
            let result = sut.step(system, &before, action, &outcome, &mut expansion.tally);
            if result == StepOutcome::NotSupported {
                expansion.not_supported.push(action.kind());
                continue;
            }
            expansion.steps += 1;
            if result == StepOutcome::Differs {
                expansions.push(Expansion { differs: Some(action), ..expansion });
                return expansions;
            }

            let row = outcome.row.row();
            let state = product_key(system, &row, &sut);
            // Keep the successor if it is within the bounds, and neither an earlier level nor this
            // call has found it.
            if found.number_of(&state).is_none() && system.admits(&row) && queued.insert(state) {
                sut.intern(&mut pool);
                let core = sut.fingerprint(FingerprintScope::Core);
                expansion.successors.push(Successor { state, core, row, sut, action });
            }
        }
        // Free spare capacity, because the successors are held until the whole level is expanded.
        expansion.successors.shrink_to_fit();
        expansions.push(expansion);
    }
    expansions
}

impl SystemUnderTest for Cluster<MemDisk> {
    type Tally = ();

    fn fingerprint(&self, scope: FingerprintScope) -> u64 {
        Self::fingerprint(self, scope)
    }

    fn intern(&mut self, pool: &mut Pool) {
        Self::intern(self, pool);
    }

    fn step(
        &mut self,
        system: &System,
        before: &State<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        (): &mut (),
    ) -> StepOutcome {
        if agrees(system, before, action, outcome, self) {
            StepOutcome::Agrees
        } else {
            StepOutcome::Differs
        }
    }
}

/// Takes the step on the cluster. Returns whether everything observable matches the model.
pub fn agrees(
    system: &System,
    before: &State<'_>,
    action: Action,
    outcome: &Outcome<'_>,
    cluster: &mut Cluster<MemDisk>,
) -> bool {
    // A fetch response is idle if it only makes the follower fetch again. The model delivers such a
    // response in the step that sends it, and the cluster is told to do the same.
    let is_idle = outcome.idle.is_some();
    let Ok(output) = cluster.step(action, Some(is_idle)) else { return false };

    let brokers_agree = (1..=system.bounds.brokers).all(|broker| {
        let expected = outcome.row.broker(broker);
        if cluster.may_have_changed(broker) {
            let found = cluster.view(broker);
            found.is_ok_and(|view| *with_old_batches(&view, expected, &system.bounds) == *expected)
        } else {
            // The real broker is as it was, so the model's must be too.
            before.broker(broker) == expected
        }
    });
    let controller = cluster.controller_view();
    // `check_consumers` asks the leaders what a consumer may read. `discard` checks that each
    // message which the model drops as stale would have no effect on the code either.
    brokers_agree
        && controller.is_ok_and(|view| *view == *outcome.row.controller())
        && output_matches(outcome, &output)
        && cluster.check_consumers(&system.view(&outcome.row)).is_ok()
        && cluster.discard(&discarded(outcome)).is_ok()
}

/// The stale messages that the step discarded, in the trace format.
pub fn discarded(outcome: &Outcome<'_>) -> Vec<DiscardedMessage> {
    let removed = outcome.discarded.iter();
    removed
        .map(|message| DiscardedMessage {
            connection: message.connection,
            envelope: message.envelope.clone(),
        })
        .collect()
}

fn output_matches(outcome: &Outcome<'_>, output: &StepOutput) -> bool {
    let StepOutput { sent, answers, idle, published_to } = output;
    outcome.sent == *sent
        && outcome.answers == *answers
        && outcome.idle == *idle
        && outcome.published_to == *published_to
}

/// The path as a trace that expects conformance, even if the system's protocol is faulty.
pub(crate) fn trace_of(system: &System, path: &[Action], scenario: &str) -> Trace {
    let mut trace = record(system, path, &Purpose { scenario, property: "none", verdict: "holds" });
    trace.header.expect = Expect::Conform;
    with_fingerprint(trace)
}

/// Replays the path to get the details of the difference.
fn difference_at(system: &System, path: &[Action]) -> Difference {
    let trace = trace_of(system, path, "edges");
    let failure = crate::replay(&trace).err().unwrap_or_else(|| {
        let what = "model and code differ here, but a replay will pass: a trace does not record \
            what consumers are shown, and it selects the code's rules of recovery";
        Failure::at(path.len(), path.last().copied(), FailureKind::Hidden(what.to_owned()))
    });
    Difference { trace, failure }
}

/// Creates the cluster whose code has the rules of the version that this model is based on.
pub fn cluster_for(system: &System) -> Result<Cluster<MemDisk>, AdapterError> {
    let wrong_disks = system.scope().wrong_disks.unwrap_or(0);
    // `corrected` leaves out the model's faults, which the code must not have.
    let rule_set = system.protocol.corrected().rule_set();
    Cluster::with_elections(rule_set, &system.bounds, wrong_disks, system.scope().elections)
}
