//! Level-synchronous breadth-first search.
//!
//! A level is expanded in *rounds*, between which the limits are checked. In a round the
//! [`workers`] generate successors and insert them into the visited set, and the [`store`] keeps
//! the new ones in the order in which a single thread would have found them. So the first hit of a
//! goal has a shortest path, and counts, hits and paths do not depend on the number of threads.

pub(crate) mod erased;
mod resume;
mod schedule;
mod store;
pub(crate) mod workers;

use std::time::Instant;

use crate::checkpoint::{CheckpointWriter, Header, Snapshot};
use crate::disk::DiskError;
use crate::frontier::{Frontier, Queue};
use crate::graph::record::Recorder;
use crate::options::{Options, Until};
use crate::outcome::{Bound, Counts, Hit, Outcome, Panic, Verdict};
use crate::predecessors::Predecessors;
use crate::space::{Goal, GoalKind, MemoStats, Space};
use crate::visited::OutOfMemory;
use erased::{DynSpace, Erased};
use store::{Frontiers, Stop, Store};
use workers::{VisitConfig, WorkerPool};

pub use resume::{resume, resume_with_progress};

/// A progress report of a running search.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of levels begun.
    pub depth: u64,
    /// The number of distinct states.
    pub unique: u64,
    /// The number of generated states.
    pub generated: u64,
    /// States discovered but not expanded.
    pub queue: u64,
    /// The memory used for states.
    pub bytes: u64,
    /// The elapsed wall-clock time.
    pub seconds: f64,
}

/// Explores a space breadth first, until it is exhausted or a limit is reached.
pub fn search<S: Space>(space: &S, options: &Options) -> Outcome {
    search_with_progress(space, options, &mut |_| {})
}

/// Like [`search`], and reports progress after every round.
pub fn search_with_progress<S: Space>(
    space: &S,
    options: &Options,
    watch: &mut dyn FnMut(&Progress),
) -> Outcome {
    run(&Erased(space), options, None, watch)
}

/// Searches, and records the graph if there is a recorder.
pub(crate) fn run<'a>(
    space: &'a dyn DynSpace,
    options: &'a Options,
    graph: Option<&'a mut Recorder>,
    watch: &mut dyn FnMut(&Progress),
) -> Outcome {
    match Search::begin(space, options, graph) {
        Ok(mut search) => {
            let verdict = search.run(watch);
            search.outcome(verdict)
        }
        Err(stop) => empty_outcome(space, stop),
    }
}

/// The outcome of a search that could not start, for lack of memory or a usable folder.
fn empty_outcome(space: &dyn DynSpace, stop: Stop) -> Outcome {
    let (by, disk) = match stop {
        Stop::Bound(by) => (by, None),
        Stop::Disk(error) => (Bound::Disk, Some(error)),
    };
    Outcome {
        verdict: Verdict::Bounded { by, left: 0 },
        unique: 0,
        depth: 0,
        counts: space.zero(),
        goals: space.goals().into_iter().map(|goal| (goal, None)).collect(),
        panic: None,
        disk,
        seed: space.seed(),
        bytes: 0,
        spilled: 0,
        resumed: 0,
        memo: MemoStats::default(),
        levels: Predecessors::default(),
    }
}

/// How the visit of a level ended.
struct LevelResult {
    /// The bound that stopped the search, if any.
    stopped_by: Option<Bound>,
    /// How many states of the level were not expanded.
    unexpanded: u64,
}

struct Search<'a> {
    space: &'a dyn DynSpace,
    options: &'a Options,
    workers: WorkerPool<'a>,
    store: Store,
    goals: Vec<Goal>,
    /// The first hit of each goal.
    hits: Vec<Option<Hit>>,
    counts: Counts,
    graph: Option<&'a mut Recorder>,
    /// The highest memory use so far.
    bytes: u64,
    panic: Option<Panic>,
    disk: Option<DiskError>,
    /// How many levels were taken from a checkpoint.
    resumed: u64,
    started: Instant,
}

impl<'a> Search<'a> {
    fn new(space: &'a dyn DynSpace, options: &'a Options, may_spill: bool) -> Result<Self, Stop> {
        let goals = space.goals();
        assert!(goals.len() <= 64, "a space has at most 64 goals");
        let counts = space.zero();
        Ok(Self {
            space,
            options,
            workers: WorkerPool::new(space, options, &counts),
            store: Store::new(options, may_spill)?,
            hits: vec![None; goals.len()],
            goals,
            counts,
            graph: None,
            bytes: 0,
            panic: None,
            disk: None,
            resumed: 0,
            started: Instant::now(),
        })
    }

    /// Prepares a search from the initial states. Recording a graph disables spilling and
    /// checkpoints.
    fn begin(
        space: &'a dyn DynSpace,
        options: &'a Options,
        graph: Option<&'a mut Recorder>,
    ) -> Result<Self, Stop> {
        let may_spill = graph.is_none();
        let mut search = Self::new(space, options, may_spill)?;
        search.graph = graph;
        if let Some(checkpoint) = &options.checkpoint
            && search.graph.is_none()
        {
            let header = Header::new(space, options.goals, checkpoint);
            search.store.checkpoint = Some(CheckpointWriter::begin(checkpoint, header)?);
        }
        Ok(search)
    }

    /// Searches from the start.
    fn run(&mut self, watch: &mut dyn FnMut(&Progress)) -> Verdict {
        let mut frontier = Frontier::default();
        // The initial states are level 0. `inserted` is an error if the visited set ran out of
        // memory.
        let inserted = self.workers.start(&mut self.store.visited);
        let started = self.collect(inserted, &mut frontier).and_then(|()| self.check_goals());
        let mut stopped_by = started.err().map(|stop| self.record_stop(stop));

        let is_resumable = stopped_by.is_none() && frontier.len() > 0;
        if let Err(stop) = self.close_level(is_resumable) {
            let by = self.record_stop(stop);
            stopped_by = stopped_by.or(Some(by));
        }
        self.run_from(frontier, stopped_by, watch)
    }

    /// Searches from the last complete level, whose states are in `frontier`. `stopped_by` is the
    /// bound that has already stopped the search, if any.
    ///
    /// The store keeps each state's link to its predecessor, level by level. The level that is
    /// being discovered is *open*, and `close_level` completes it.
    fn run_from(
        &mut self,
        mut frontier: Frontier,
        mut stopped_by: Option<Bound>,
        watch: &mut dyn FnMut(&Progress),
    ) -> Verdict {
        loop {
            if let Some(by) = stopped_by {
                return Verdict::Bounded { by, left: frontier.len() };
            }
            if frontier.len() == 0 {
                // The last level that was closed has no state, and must not count for the depth.
                self.store.levels.drop_last();
                return Verdict::Exhausted;
            }

            let mut next = Frontier::default();
            let level = self.visit_level(std::mem::take(&mut frontier), &mut next, watch);
            stopped_by = level.stopped_by;
            // States at the depth limit are checked, but not expanded. `next` is then empty, which
            // must not pass for an exhausted search.
            if stopped_by.is_none() && self.at_last_level() {
                stopped_by = Some(Bound::Depth);
            }
            if let Some(by) = stopped_by {
                // The next level may be incomplete, so a checkpoint must not end with it.
                let is_resumable = false;
                if self.store.levels.open_len() > 0
                    && let Err(stop) = self.close_level(is_resumable)
                {
                    self.record_stop(stop);
                }
                return Verdict::Bounded { by, left: level.unexpanded + next.len() };
            }

            // If `next` is empty, the search is over, and the checkpoint keeps ending with the
            // level before. After an error, the next turn of the loop returns the verdict.
            let is_resumable = next.len() > 0;
            stopped_by = self.close_level(is_resumable).err().map(|stop| self.record_stop(stop));
            frontier = next;
        }
    }

    /// Whether the depth limit forbids expanding the last complete level.
    fn at_last_level(&self) -> bool {
        let levels = self.store.levels.len() as u64;
        self.options.limits.depth.is_some_and(|limit| levels >= u64::from(limit))
    }

    /// Visits the states of a level, round by round, and collects the new states in `next`. At the
    /// limit on depth, the states are checked but not expanded.
    fn visit_level(
        &mut self,
        level: Frontier,
        next: &mut Frontier,
        watch: &mut dyn FnMut(&Progress),
    ) -> LevelResult {
        let expands = !self.at_last_level();
        let total = level.len();
        let mut queue = level.into_queue();

        let mut stopped_by = None;
        while stopped_by.is_none() && queue.left() > 0 {
            let round = self.round(&mut queue, next, expands);
            let round = round.and_then(|()| self.check_goals());
            self.update_peak_memory(queue.bytes() + next.bytes());
            watch(&self.progress(queue.left() + next.len()));
            stopped_by = match round {
                Ok(()) => self.options.limits.reached(self.store.unique, self.bytes),
                Err(stop) => Some(self.record_stop(stop)),
            };
        }

        // After spilling, `next` may have states that were visited long ago and are known only on
        // disk. Drop them now, before the level is counted or expanded.
        if let Err(error) = self.store.confirm(next, self.workers.pool()) {
            let by = self.record_stop(error.into());
            stopped_by = stopped_by.or(Some(by));
        }
        self.update_peak_memory(queue.bytes() + next.bytes());

        // A level at the limit on depth counts as wholly unexpanded.
        let panicked_state = self.panic.as_ref().and_then(|panic| panic.at);
        let unexpanded = match (stopped_by, panicked_state) {
            (None, _) if expands => 0,
            (None, _) => total,
            // Results after a panic were dropped, although the queue has moved past their states.
            (Some(Bound::Panic), Some(state)) => total - u64::from(state.index),
            (Some(_), _) => queue.left(),
        };
        LevelResult { stopped_by, unexpanded }
    }

    /// Visits one round of states. The size of a round does not depend on spilling.
    fn round(&mut self, queue: &mut Queue, next: &mut Frontier, expands: bool) -> Result<(), Stop> {
        let config = VisitConfig {
            level: self.store.levels.len() as u32 - 1,
            open: self.open_goals(),
            tallies: self.goals_of(|sort| sort == GoalKind::Tally),
            expands,
            records_graph: self.graph.is_some(),
        };
        let limits = &self.options.limits;
        // A round has a fixed number of states, except that it shrinks near the limit on states.
        let round = limits.round(self.store.unique) as u64;
        let left_after_round = queue.left().saturating_sub(round);

        while queue.left() > left_after_round {
            let max_states = (queue.left() - left_after_round) as usize;
            if self.store.spiller.is_some() {
                self.step_and_spill(queue, next, max_states, config)?;
            } else {
                // There is one slice per block. A single thread takes one at a time, and several
                // threads take them all. They leave their results in chunks, which `collect` reads.
                let mut slices = queue.slices(max_states);
                slices.truncate(self.workers.blocks_per_batch());
                let inserted = self.workers.round(&mut self.store.visited, &slices, config);
                queue.advance(slices.iter().map(|slice| slice.range.len()).sum());
                self.collect(inserted, next)?;
            }
        }

        // Near the limit on states, the number of distinct states must be exact.
        self.store.confirm_near(limits, next, self.workers.pool())?;
        Ok(())
    }

    /// Visits a batch of up to `max_states` states, in a search that may spill. The successors are
    /// buffered first, so that room can be made for them before they are inserted.
    fn step_and_spill(
        &mut self,
        queue: &mut Queue,
        next: &mut Frontier,
        max_states: usize,
        config: VisitConfig,
    ) -> Result<(), Stop> {
        // Load the batch, which may be on disk, and generate its successors.
        let batch_size = match &self.store.spiller {
            Some(spiller) => spiller.step().min(max_states),
            None => max_states,
        };
        let loaded_bytes = queue.load(batch_size)?;
        let slices = queue.slices(batch_size);
        let count = slices.iter().map(|slice| slice.range.len()).sum();
        self.workers.generate(&slices, config);

        // Spill until they fit, even if all are new. The batch itself must stay in memory.
        let pending = self.workers.emitted(self.space.bytes());
        self.update_peak_memory(queue.bytes() + next.bytes());
        let mut frontiers = Frontiers { queue, used: count, next };
        self.store.make_room(&pending, &mut frontiers, self.workers.pool())?;

        let inserted = self.workers.insert(&mut self.store.visited, &queue.slices(count));
        queue.advance(count);
        let collected = self.collect(inserted, next);
        self.update_peak_memory(queue.bytes() + next.bytes());

        // The size of the next batch follows the memory that this one took.
        if let Some(spiller) = &mut self.store.spiller {
            let buffers_are_too_large = spiller.adapt(pending.buffers + loaded_bytes);
            if buffers_are_too_large {
                self.workers.shrink();
            }
        }
        collected
    }

    fn progress(&self, queue: u64) -> Progress {
        Progress {
            depth: self.store.levels.len() as u64,
            unique: self.store.unique,
            generated: self.counts.generated,
            queue,
            bytes: self.bytes,
            seconds: self.started.elapsed().as_secs_f64(),
        }
    }

    /// Bit mask of the selected goals whose kind is `wanted`.
    fn goals_of(&self, wanted: impl Fn(GoalKind) -> bool) -> u64 {
        let mut mask = 0;
        for (n, goal) in self.goals.iter().enumerate() {
            if wanted(goal.sort) {
                mask |= 1 << n;
            }
        }
        mask & self.options.goals
    }

    /// Bit mask of the selected goals that were not hit yet, leaving out those that are counted.
    fn open_goals(&self) -> u64 {
        let mut open = self.goals_of(|sort| sort != GoalKind::Tally);
        for (n, hit) in self.hits.iter().enumerate() {
            if hit.is_some() {
                open &= !(1 << n);
            }
        }
        open
    }

    /// Collects the results of each visited block of states, in order. Results after a panic are
    /// dropped, so that the outcome does not depend on how many blocks were visited at once.
    fn collect(
        &mut self,
        inserted: Result<(), OutOfMemory>,
        next: &mut Frontier,
    ) -> Result<(), Stop> {
        for chunk in self.workers.chunks() {
            if let Some(graph) = &mut self.graph {
                graph.record(chunk, inserted.is_ok());
            }
            self.counts.add(&chunk.counts);
            for &(goal, hit) in &chunk.hits {
                // Chunks come in breadth-first order, so the first hit has a shortest path.
                self.hits[goal].get_or_insert(hit);
            }
            self.store.add(chunk, next)?;
            if let Some(panic) = chunk.panic.take() {
                self.panic = Some(panic);
                return Err(Stop::Bound(Bound::Panic));
            }
        }
        inserted?;

        // Indices within a level have 32 bits.
        let fits = u32::try_from(next.len());
        if fits.is_ok() { Ok(()) } else { Err(Stop::Bound(Bound::Memory)) }
    }

    /// Stops the search if the options or the space say that the hits so far are enough.
    fn check_goals(&self) -> Result<(), Stop> {
        let all_hit = self.options.until == Until::AllHit && self.open_goals() == 0;
        let hit = (0..self.hits.len()).filter(|goal| self.hits[*goal].is_some());
        // A space may say that once a goal is hit, so many states in all are enough.
        let limit = hit.filter_map(|goal| self.space.limit_after(goal)).min();
        let is_enough = all_hit || limit.is_some_and(|limit| self.store.unique >= limit);
        if is_enough { Err(Stop::Bound(Bound::Goal)) } else { Ok(()) }
    }

    /// Returns the reason for stopping as a [`Bound`], and records any disk error.
    fn record_stop(&mut self, stop: Stop) -> Bound {
        match stop {
            Stop::Bound(by) => by,
            Stop::Disk(error) => {
                self.disk.get_or_insert(error);
                Bound::Disk
            }
        }
    }

    /// Completes a level. If `resumable` is set, a checkpoint may end with this level.
    fn close_level(&mut self, resumable: bool) -> Result<(), Stop> {
        // A space stops being repeatable once two unequal values have had the same hash. Another
        // run could then give its states other fingerprints, so the checkpoint is deleted.
        if let Some(writer) = self.store.checkpoint.take_if(|_| !self.space.is_repeatable()) {
            let error = writer.abandon();
            // A resumed search must stop, because the fingerprints that it loaded from the
            // checkpoint may identify different states in this run.
            if self.resumed > 0 {
                return Err(Stop::Disk(error));
            }
            self.disk.get_or_insert(error);
        }

        let snapshot = if resumable && self.store.checkpoint.is_some() {
            Some(Snapshot { counts: self.counts.clone(), hits: self.hits.clone() })
        } else {
            None
        };
        Ok(self.store.close_level(snapshot)?)
    }

    /// Updates the highest memory use. `frontiers` is the memory of the current and the next level.
    fn update_peak_memory(&mut self, frontiers: u64) {
        let graph = self.graph.as_ref().map_or(0, |graph| graph.bytes());
        let others = frontiers + graph + self.space.bytes();
        let bytes = self.store.bytes() + self.workers.bytes() + others;
        self.bytes = self.bytes.max(bytes);
    }

    fn outcome(mut self, verdict: Verdict) -> Outcome {
        let written = match &mut self.store.checkpoint {
            Some(writer) => writer.write(),
            None => Ok(()),
        };
        let disk = self.disk.or(written.err());
        // A failed write is harmless, because the predecessor links then stay in memory.
        let _ = self.store.levels.finish();

        Outcome {
            verdict,
            unique: self.store.unique,
            depth: self.store.levels.len() as u64,
            counts: self.counts,
            goals: self.goals.into_iter().zip(self.hits).collect(),
            panic: self.panic,
            disk,
            seed: self.space.seed(),
            bytes: self.bytes,
            spilled: self.store.spiller.as_ref().map_or(0, |spiller| spiller.dir.written()),
            resumed: self.resumed,
            memo: self.workers.memo(),
            levels: self.store.levels,
        }
    }
}
