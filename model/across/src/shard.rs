//! One worker's shard of the search: the states that it owns, explored level by level.
//!
//! A shard receives and sends [`Envelope`]s, and does not know how they are transported. For each
//! level the dataflow calls `receive`, then `begin`, then `work` until the level is finished.

use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use levelwise::fingerprint::mix;
use levelwise::{Bound, Counts, MemoStats, Sink, Verdict, panic_message};

use crate::message::{
    Batch, Envelope, HitLocation, LevelReport, Message, PathStep, StateHeader, StopReason,
};
use crate::portable::{Portable, UnpackError};
use crate::search::SearchOptions;
use crate::totals::Totals;

/// The number of states to visit before yielding to the dataflow.
const STATES_PER_SLICE: usize = 512;

/// The number of states at which a batch is sent.
const BATCH: usize = 1024;

/// A worker's position in the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Topology {
    pub index: usize,
    /// The total number of workers in all processes.
    pub workers: usize,
    /// The number of workers in each process.
    pub per_process: usize,
}

impl Topology {
    /// The worker that owns a state.
    fn owner(self, fingerprint: u64) -> usize {
        // Hash the fingerprint again. Otherwise a worker's fingerprints would all have the same
        // remainder, and could fall into only part of its hash table.
        (mix(fingerprint) % self.workers as u64) as usize
    }

    /// Whether worker `other` is in this process, so that rows can be sent to it without packing.
    fn same_process(self, other: usize) -> bool {
        self.index / self.per_process == other / self.per_process
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Exploring level by level.
    Search,
    /// The search is stopping early, and one more round counts the unexpanded states.
    CountRemaining(Bound),
    /// Reconstructing the paths to the hits.
    Backtrace,
    Ended,
}

/// What a shard does after a call of `work`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The shard has more work in this level.
    More,
    /// The shard waits for all messages of this level, then begins the next one.
    Level,
    Done,
}

/// The path to a hit, while it is reconstructed backwards.
#[derive(Clone, Debug)]
pub struct Backtrace {
    /// The goal that was hit; `None` for a panic.
    pub goal: Option<usize>,
    /// The indices of the path's actions found so far, in reverse order.
    pub ordinals: Vec<u16>,
    /// The state whose predecessor is needed next; `None` when the path is complete.
    state: Option<u64>,
}

/// One worker's access to the state space. This trait hides the space's type, so that the dataflow
/// is not compiled again for each model.
pub trait DynSpace {
    fn initial(&mut self, sink: &mut InitialStates);
    fn visit(&mut self, row: &[u32], sink: &mut Visit<'_>);
    fn packer(&self) -> Packer;
    fn unpack(&mut self, from: usize, bytes: &[u8], row: &mut Vec<u32>) -> Result<(), UnpackError>;
    fn fingerprint(&self, row: &[u32]) -> u64;
    fn bytes(&self) -> u64;
    fn is_repeatable(&self) -> bool;
    fn memo(&self) -> MemoStats;
}

/// Serializes rows for one receiver.
type Packer = Box<dyn FnMut(&[u32], &mut Vec<u8>)>;

struct Erased<S: Portable> {
    space: Arc<S>,
    worker: S::Worker,
    /// The deserialization state for each sender.
    ids: Vec<S::Learnt>,
}

pub fn erase<S: Portable>(space: &Arc<S>, workers: usize) -> Box<dyn DynSpace> {
    let ids = (0..workers).map(|_| S::Learnt::default()).collect();
    Box::new(Erased { space: Arc::clone(space), worker: space.worker(), ids })
}

impl<S: Portable> DynSpace for Erased<S> {
    fn initial(&mut self, sink: &mut InitialStates) {
        self.space.initial(&mut self.worker, sink);
    }

    fn visit(&mut self, row: &[u32], sink: &mut Visit<'_>) {
        self.space.visit(&mut self.worker, row, sink);
    }

    fn packer(&self) -> Packer {
        let space = Arc::clone(&self.space);
        let mut sent = S::Told::default();
        Box::new(move |row, out| space.pack(row, &mut sent, out))
    }

    fn unpack(&mut self, from: usize, bytes: &[u8], row: &mut Vec<u32>) -> Result<(), UnpackError> {
        self.space.unpack(bytes, &mut self.ids[from], row)
    }

    fn fingerprint(&self, row: &[u32]) -> u64 {
        self.space.fingerprint(row)
    }

    fn bytes(&self) -> u64 {
        self.space.bytes()
    }

    fn is_repeatable(&self) -> bool {
        self.space.is_repeatable()
    }

    fn memo(&self) -> MemoStats {
        self.space.memo(&self.worker)
    }
}

pub struct Shard {
    space: Box<dyn DynSpace>,
    options: SearchOptions,
    topology: Topology,
    stage: Stage,
    /// The current level; the initial states are level 0.
    pub level: u64,
    visited: VisitedSet,
    frontier: Frontier,
    /// Received messages, by level.
    inbox: BTreeMap<u64, Vec<Envelope>>,
    out: Outbox,
    /// How many messages this worker has sent, which is the next sequence number.
    sent: u64,
    /// A buffer for the row that is being unpacked.
    scratch: Vec<u32>,
    /// This worker's report for the current level, so far.
    report: LevelReport,
    /// This worker's counters for the current level. They go into the report at its end.
    counts: Counts,
    pub totals: Totals,
    pub backtraces: Vec<Backtrace>,
}

impl Shard {
    pub fn new(
        space: Box<dyn DynSpace>,
        options: SearchOptions,
        topology: Topology,
        totals: Totals,
    ) -> Self {
        Self {
            topology,
            stage: Stage::Search,
            level: 0,
            visited: VisitedSet::default(),
            frontier: Frontier::default(),
            inbox: BTreeMap::new(),
            out: Outbox::new(&*space, topology),
            sent: 0,
            scratch: Vec::new(),
            report: LevelReport::default(),
            counts: totals.counts.clone(),
            totals,
            backtraces: Vec::new(),
            space,
            options,
        }
    }

    pub fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    pub fn receive(&mut self, level: u64, envelopes: impl Iterator<Item = Envelope>) {
        self.inbox.entry(level).or_default().extend(envelopes);
    }

    /// Begins a level. All messages sent in the previous one must have arrived.
    pub fn begin(&mut self) {
        let mut envelopes = self.inbox.remove(&self.level).unwrap_or_default();
        // Rows must be unpacked in the order in which their sender packed them, because a value is
        // sent only with its first use. `Totals` also expects the reports in worker order.
        envelopes.sort_by_key(|envelope| (envelope.from, envelope.sequence));

        let mut reports = Vec::new();
        let mut batches = Vec::new();
        for Envelope { from, message, .. } in envelopes {
            match message {
                Message::States(batch) => batches.push((from as usize, batch)),
                Message::LevelReport(report) => reports.push(report),
                Message::PathStep(step) => self.extend_backtrace(step),
            }
        }

        // Start this level's report and counters from zero.
        self.report =
            LevelReport { hits: vec![None; self.totals.hits.len()], ..LevelReport::default() };
        self.counts.clone_from(&self.totals.counts);
        let Counts { kinds, refused, tallies, .. } = &self.totals.counts;
        self.counts.reset(kinds.len(), refused.len(), tallies.len());

        match self.stage {
            Stage::Search if self.level == 0 => self.start(),
            Stage::Search => self.begin_level(reports, batches),
            Stage::CountRemaining(by) => self.count_remaining(by, reports),
            // The search is over, and these levels only carry the steps of the paths to its hits.
            Stage::Backtrace | Stage::Ended => self.end_if_traced(),
        }
    }

    /// Begins level 0 with the initial states that this worker owns.
    fn start(&mut self) {
        let mut initial = InitialStates::default();
        let result = catch_unwind(AssertUnwindSafe(|| self.space.initial(&mut initial)));
        if let Err(panic) = result {
            self.report.stop = Some(StopReason::Panic(None, panic_message(&*panic)));
            return;
        }

        for (ordinal, (fingerprint, row)) in initial.0.into_iter().enumerate() {
            if self.topology.owner(fingerprint) == self.topology.index {
                self.counts.generated += 1;
                let ordinal = u16::try_from(ordinal).expect("at most 65,536 initial states");
                let predecessor = Predecessor { parent: 0, level: 0, ordinal };
                if self.visited.insert(fingerprint, predecessor) {
                    self.frontier.push(fingerprint, &row);
                }
            }
        }

        self.report.new = self.frontier.left();
        // Nothing is hit yet, so this holds only if the search is to stop once all goals are hit,
        // and has no goal to find.
        if self.totals.all_hit(&self.options) {
            self.stage = Stage::CountRemaining(Bound::Goal);
        }
    }

    /// Adds up the reports of the previous level, and decides whether the search goes on.
    fn begin_level(&mut self, reports: Vec<LevelReport>, batches: Vec<(usize, Batch)>) {
        let previous_level = self.level as u32 - 1;
        let unique_before = self.totals.unique;
        self.totals.add(previous_level, reports);
        // A bound is a reason to stop early. Every worker has the same totals, and finds the same.
        let bound = self.totals.bound_after(previous_level, &self.options);
        // No worker found a new state in the previous level, so nothing is left to explore.
        if bound.is_none() && self.totals.unique == unique_before {
            self.totals.verdict = Some(Verdict::Exhausted);
            return self.begin_backtraces();
        }

        // Even if a bound ends the search, the received states are inserted, so that they can be
        // counted as left to expand.
        if self.insert(batches).is_err() {
            self.report.stop = Some(StopReason::Unpack);
        }
        self.report.new = self.frontier.left();
        if let Some(by) = bound {
            self.stage = Stage::CountRemaining(by);
        }
    }

    /// Adds the received states to the visited set; the new ones form the frontier.
    fn insert(&mut self, batches: Vec<(usize, Batch)>) -> Result<(), UnpackError> {
        self.frontier = Frontier::default();
        let mut row = std::mem::take(&mut self.scratch);
        for (from, batch) in batches {
            let mut words = &batch.words[..];
            let mut bytes = &batch.bytes[..];
            for header in &batch.headers {
                let len = header.len as usize;
                let same_process = self.topology.same_process(from);
                if same_process {
                    let (first, rest) = words.split_at_checked(len).ok_or(UnpackError)?;
                    words = rest;
                    row.clear();
                    row.extend_from_slice(first);
                } else {
                    let (first, rest) = bytes.split_at_checked(len).ok_or(UnpackError)?;
                    bytes = rest;
                    self.space.unpack(from, first, &mut row)?;
                }

                let predecessor = Predecessor {
                    parent: header.parent,
                    level: self.level as u32,
                    ordinal: header.ordinal,
                };
                if self.visited.insert(header.fingerprint, predecessor) {
                    // Another fingerprint means that the row was not rebuilt as it was sent.
                    if !same_process && self.space.fingerprint(&row) != header.fingerprint {
                        return Err(UnpackError);
                    }
                    self.frontier.push(header.fingerprint, &row);
                }
            }
        }
        self.scratch = row;
        Ok(())
    }

    /// Adds the states of the last round to those that are left, and reaches the verdict.
    fn count_remaining(&mut self, by: Bound, reports: Vec<LevelReport>) {
        let left_before = self.totals.left;
        let complete = reports.iter().all(|report| report.stop.is_none());
        self.totals.add(self.level as u32 - 1, reports);
        self.totals.left += left_before;
        let left = self.totals.left;

        // A search that reaches the state limit with no state left to expand counts as exhaustive.
        let is_exhausted = by == Bound::States && left == 0 && complete;
        let verdict = if is_exhausted { Verdict::Exhausted } else { Verdict::Bounded { by, left } };
        self.totals.verdict = Some(verdict);
        self.begin_backtraces();
    }

    fn begin_backtraces(&mut self) {
        self.stage = Stage::Backtrace;
        for (goal, hit) in self.totals.hits.iter().enumerate() {
            let Some(hit) = hit else { continue };
            let ordinals = Vec::from_iter(hit.location.ordinal);
            let state = Some(hit.location.fingerprint);
            self.backtraces.push(Backtrace { goal: Some(goal), ordinals, state });
        }
        if let Some((_, StopReason::Panic(Some(state), _))) = self.totals.stop {
            self.backtraces.push(Backtrace {
                goal: None,
                ordinals: Vec::new(),
                state: Some(state),
            });
        }
        self.end_if_traced();
    }

    fn extend_backtrace(&mut self, step: PathStep) {
        let backtrace = &mut self.backtraces[step.backtrace as usize];
        backtrace.ordinals.push(step.ordinal);
        backtrace.state = step.parent;
    }

    fn end_if_traced(&mut self) {
        if self.backtraces.iter().all(|backtrace| backtrace.state.is_none()) {
            self.stage = Stage::Ended;
        }
    }

    /// Does one slice of work, passing outgoing messages to `send`.
    ///
    /// During the search, a slice visits up to [`STATES_PER_SLICE`] states. In the later stages,
    /// one call does all that a level needs.
    pub fn work(&mut self, send: &mut impl FnMut(Envelope)) -> Next {
        // `visit` does this slice's work, and leaves the successors in `out`. A worker that has met
        // a limit or a panic visits no more, but still ends the level with its report.
        let has_more_to_visit =
            self.stage == Stage::Search && self.report.stop.is_none() && self.visit();
        let from = self.topology.index as u32;
        let mut send_to = |to: usize, message: Message| {
            send(Envelope { to: to as u32, from, sequence: self.sent, message });
            self.sent += 1;
        };

        match self.stage {
            Stage::Ended => Next::Done,
            Stage::Backtrace => {
                // Each level extends every path by one step, which only that state's owner knows.
                // It tells all workers, so that all have the same paths, and end in the same level.
                for (n, backtrace) in self.backtraces.iter().enumerate() {
                    let Some(state) = backtrace.state else { continue };
                    if self.topology.owner(state) == self.topology.index {
                        let step = step_back(&self.visited, n, state);
                        for to in 0..self.topology.workers {
                            send_to(to, Message::PathStep(step));
                        }
                    }
                }
                Next::Level
            }
            Stage::CountRemaining(_) => {
                // The new states of this level are counted, but not expanded.
                self.report.left = self.report.new;
                let report = self.finish_report();
                self.broadcast(&report, send);
                Next::Level
            }
            Stage::Search => {
                // Full batches leave at once. The rest, and the report, leave when the level is
                // finished.
                for (to, batch) in self.out.take_full() {
                    send_to(to, Message::States(batch));
                }
                if has_more_to_visit {
                    return Next::More;
                }
                for (to, batch) in self.out.take_all() {
                    send_to(to, Message::States(batch));
                }
                let report = self.finish_report();
                self.broadcast(&report, send);
                Next::Level
            }
        }
    }

    fn broadcast(&mut self, report: &LevelReport, send: &mut impl FnMut(Envelope)) {
        let from = self.topology.index as u32;
        for to in 0..self.topology.workers as u32 {
            send(Envelope {
                to,
                from,
                sequence: self.sent,
                message: Message::LevelReport(report.clone()),
            });
            self.sent += 1;
        }
    }

    fn finish_report(&mut self) -> LevelReport {
        let mut report = std::mem::take(&mut self.report);
        report.counts = std::mem::take(&mut self.counts).into();
        // Unless `work` has set it, count the states that a stop has left unvisited. At the depth
        // limit, all are visited but none is expanded.
        if report.left == 0 {
            report.left = if self.expands() { self.frontier.left() } else { report.new };
        }
        // A space stops being repeatable once two unequal values have had the same hash. Processes
        // may then disagree on fingerprints.
        if report.stop.is_none() && !self.space.is_repeatable() {
            report.stop = Some(StopReason::Unrepeatable);
        }
        report.bytes = self.bytes();
        let memo = self.space.memo();
        report.memo = (memo.asked, memo.computed);
        report
    }

    /// Whether states of this level are expanded.
    fn expands(&self) -> bool {
        self.options.limits.depth.is_none_or(|limit| self.level + 1 < u64::from(limit))
    }

    /// Visits one slice of the frontier, and returns whether to continue.
    fn visit(&mut self) -> bool {
        let options = VisitOptions {
            open: self.totals.open(),
            tallies: self.totals.tallies,
            expands: self.expands(),
        };
        for _ in 0..STATES_PER_SLICE {
            let Some((fingerprint, row)) = self.frontier.first() else { break };
            let mut sink = Visit {
                options,
                counts: &mut self.counts,
                hits: &mut self.report.hits,
                out: &mut self.out,
                fingerprint,
                ordinal: 0,
            };
            let visit = || self.space.visit(row, &mut sink);
            if let Err(panic) = catch_unwind(AssertUnwindSafe(visit)) {
                self.report.stop =
                    Some(StopReason::Panic(Some(fingerprint), panic_message(&*panic)));
                return false;
            }
            self.frontier.advance();
        }

        self.report.stop = self.reached_limit();
        self.report.stop.is_none() && self.frontier.left() > 0
    }

    fn reached_limit(&self) -> Option<StopReason> {
        let limits = &self.options.limits;
        // The memory limit is per process, and its workers get equal shares.
        let share = |limit: u64| limit / self.topology.per_process as u64;
        if limits.interrupted.load(Relaxed) {
            Some(StopReason::Interruption)
        } else if limits.memory.is_some_and(|limit| self.bytes() > share(limit)) {
            Some(StopReason::Memory)
        } else if limits.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            Some(StopReason::Time)
        } else if self.totals.has_enough_after_a_hit() {
            Some(StopReason::Goal)
        } else {
            None
        }
    }

    /// Memory used for states. The first worker of each process also counts the shared space.
    fn bytes(&self) -> u64 {
        let first = self.topology.index.is_multiple_of(self.topology.per_process);
        let space = if first { self.space.bytes() } else { 0 };
        self.visited.bytes() + self.frontier.bytes() + space
    }
}

/// Returns the step that first led to the state `state`, which this worker owns.
fn step_back(visited: &VisitedSet, backtrace: usize, state: u64) -> PathStep {
    let Predecessor { parent, level, ordinal } =
        visited.get(state).expect("an owner knows its states");
    PathStep { backtrace: backtrace as u32, parent: (level > 0).then_some(parent), ordinal }
}

#[derive(Clone, Copy, Debug)]
struct VisitOptions {
    /// The goals still to be found, one bit each.
    open: u64,
    /// Bit mask of the goals that are counted.
    tallies: u64,
    /// Whether to generate successors.
    expands: bool,
}

/// The sink for one state's visit: it counts, records hits, and routes successors to their owners.
pub struct Visit<'a> {
    options: VisitOptions,
    counts: &'a mut Counts,
    hits: &'a mut [Option<HitLocation>],
    out: &'a mut Outbox,
    /// The state that is visited.
    fingerprint: u64,
    /// Actions emitted so far.
    ordinal: u16,
}

impl Visit<'_> {
    fn record_hit(&mut self, goal: usize, ordinal: Option<u16>) {
        if self.options.open & 1 << goal != 0 {
            let location = HitLocation { fingerprint: self.fingerprint, ordinal };
            let first = self.hits[goal].map_or(location, |other| other.min(location));
            self.hits[goal] = Some(first);
        }
    }

    fn next_ordinal(&mut self) -> u16 {
        let ordinal = self.ordinal;
        self.ordinal = ordinal.checked_add(1).expect("a state has fewer than 65,535 actions");
        ordinal
    }
}

impl<A> Sink<A> for Visit<'_> {
    fn open(&self) -> u64 {
        self.options.open | self.options.tallies
    }

    fn expands(&self) -> bool {
        self.options.expands
    }

    fn hit(&mut self, goal: usize) {
        if self.options.tallies & 1 << goal != 0 {
            self.counts.tallies[goal] += 1;
        } else {
            self.record_hit(goal, None);
        }
    }

    fn start(&mut self, _: u64, _: &[u32]) {}

    fn step(&mut self, kind: usize, fingerprint: u64, row: &[u32], _: impl FnOnce() -> A) {
        let ordinal = self.next_ordinal();
        self.counts.kinds[kind] += 1;
        self.counts.generated += 1;
        let header = StateHeader { fingerprint, parent: self.fingerprint, ordinal, len: 0 };
        self.out.put(row, header);
    }

    fn stays(&mut self, kind: usize, _: impl FnOnce() -> A) {
        self.next_ordinal();
        self.counts.kinds[kind] += 1;
    }

    fn leaves(&mut self, kind: usize, _: impl FnOnce() -> A) {
        self.next_ordinal();
        self.counts.kinds[kind] += 1;
        self.counts.left_bounds += 1;
    }

    fn hit_step(&mut self, goal: usize) {
        let last = self.ordinal.checked_sub(1).expect("an action was emitted");
        self.record_hit(goal, Some(last));
    }

    fn refused(&mut self, guard: usize) {
        self.counts.refused[guard] += 1;
    }
}

/// The initial states, in their order.
#[derive(Debug, Default)]
pub struct InitialStates(Vec<(u64, Vec<u32>)>);

impl<A> Sink<A> for InitialStates {
    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        self.0.push((fingerprint, row.to_vec()));
    }

    fn step(&mut self, _: usize, _: u64, _: &[u32], _: impl FnOnce() -> A) {}

    fn stays(&mut self, _: usize, _: impl FnOnce() -> A) {}

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> A) {}
}

/// Outgoing states, batched per receiver.
struct Outbox {
    topology: Topology,
    packers: Vec<Packer>,
    batches: Vec<Batch>,
    full: Vec<(usize, Batch)>,
}

impl Outbox {
    fn new(space: &dyn DynSpace, topology: Topology) -> Self {
        Self {
            topology,
            packers: (0..topology.workers).map(|_| space.packer()).collect(),
            batches: vec![Batch::default(); topology.workers],
            full: Vec::new(),
        }
    }

    fn put(&mut self, row: &[u32], mut header: StateHeader) {
        let to = self.topology.owner(header.fingerprint);
        let batch = &mut self.batches[to];
        if self.topology.same_process(to) {
            batch.words.extend_from_slice(row);
            header.len = row.len() as u32;
        } else {
            let before = batch.bytes.len();
            self.packers[to](row, &mut batch.bytes);
            header.len = (batch.bytes.len() - before) as u32;
        }

        batch.headers.push(header);
        if batch.headers.len() == BATCH {
            self.full.push((to, std::mem::take(batch)));
        }
    }

    fn take_full(&mut self) -> impl Iterator<Item = (usize, Batch)> {
        self.full.drain(..)
    }

    fn take_all(&mut self) -> impl Iterator<Item = (usize, Batch)> {
        let open = self.batches.iter_mut().enumerate();
        let open = open.filter(|(_, batch)| !batch.headers.is_empty());
        self.full.drain(..).chain(open.map(|(to, batch)| (to, std::mem::take(batch))))
    }
}

/// A worker's states of one level, in visiting order.
#[derive(Debug, Default)]
struct Frontier {
    /// The fingerprint and row length of each state.
    states: Vec<(u64, u32)>,
    words: Vec<u32>,
    /// The index of the next state to visit. `from` is the offset of its row in `words`.
    next: usize,
    from: usize,
}

impl Frontier {
    fn push(&mut self, fingerprint: u64, row: &[u32]) {
        self.words.extend_from_slice(row);
        self.states.push((fingerprint, row.len() as u32));
    }

    /// The number of states that have not been visited.
    fn left(&self) -> u64 {
        (self.states.len() - self.next) as u64
    }

    /// The fingerprint and row of the next state to visit.
    fn first(&self) -> Option<(u64, &[u32])> {
        let (fingerprint, len) = *self.states.get(self.next)?;
        Some((fingerprint, &self.words[self.from..self.from + len as usize]))
    }

    fn advance(&mut self) {
        let (_, len) = self.states[self.next];
        self.from += len as usize;
        self.next += 1;
    }

    fn bytes(&self) -> u64 {
        let states = self.states.capacity() * size_of::<(u64, u32)>();
        (states + self.words.capacity() * size_of::<u32>()) as u64
    }
}

/// How a state was first reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Predecessor {
    /// The predecessor's fingerprint; unused for an initial state.
    parent: u64,
    /// The level of the state that was reached, not of its predecessor.
    level: u32,
    /// The index of the predecessor's action, or of the initial state.
    ordinal: u16,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("keys have 64 bits");
    }

    fn write_u64(&mut self, n: u64) {
        self.0 = n;
    }
}

/// A map whose keys are already hashes. It is never iterated.
pub type Map<V> = HashMap<u64, V, BuildHasherDefault<IdentityHasher>>;

/// The fingerprints that a worker owns, each with its predecessor.
#[derive(Debug, Default)]
struct VisitedSet(Map<Predecessor>);

impl VisitedSet {
    /// Adds a state, and returns whether it is new. Of several predecessors in one level the
    /// smallest is kept, so that the result does not depend on the order of arrival.
    fn insert(&mut self, fingerprint: u64, predecessor: Predecessor) -> bool {
        match self.0.entry(fingerprint) {
            Entry::Vacant(entry) => {
                entry.insert(predecessor);
                true
            }
            Entry::Occupied(mut known) => {
                let old = *known.get();
                let smaller = (predecessor.parent, predecessor.ordinal) < (old.parent, old.ordinal);
                if old.level == predecessor.level && smaller {
                    known.insert(predecessor);
                }
                false
            }
        }
    }

    fn get(&self, fingerprint: u64) -> Option<Predecessor> {
        self.0.get(&fingerprint).copied()
    }

    fn bytes(&self) -> u64 {
        // hashbrown fills at most 7/8 of its buckets, and each has one control byte.
        (self.0.capacity() * (size_of::<(u64, Predecessor)>() + 1) / 7 * 8) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_predecessor_of_the_first_level_is_kept() {
        let mut visited = VisitedSet::default();
        let from = |parent, level, ordinal| Predecessor { parent, level, ordinal };
        assert!(visited.insert(7, from(5, 1, 1)));
        assert!(!visited.insert(7, from(5, 1, 0)));
        assert!(!visited.insert(7, from(6, 1, 0)));
        assert!(!visited.insert(7, from(1, 2, 0)), "a later level is ignored");
        assert_eq!(visited.get(7), Some(from(5, 1, 0)));
        assert_eq!(visited.get(8), None);
    }
}
