//! The worker threads, and the three phases of a round.
//!
//! First, threads visit blocks of the frontier and buffer the successors in one [`Chunk`] per
//! block. Then each thread inserts the successors that belong to its shards of the visited set,
//! chunk by chunk in order. Finally each chunk is compacted to its new states, in emission order.
//! The phases overlap as the [`Schedule`] allows, and no result depends on thread timing.
//!
//! A successor is *fresh* if it was not in the visited set.

use std::mem::take;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, RwLock};

use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};

use super::erased::{DynSpace, DynWorker};
use super::schedule::{Schedule, Task, on_each_thread};
use super::store::PendingStates;
use crate::frontier::{Block, BlockSlice};
use crate::graph::record::{EdgeLog, EdgeTarget};
use crate::memory::prefetch;
use crate::options::{MAX_THREADS, Options};
use crate::outcome::{Counts, Hit, Panic};
use crate::predecessors::Links;
use crate::space::{Edits, MemoStats, Sink, Space};
use crate::visited::{OutOfMemory, ReservedShard, SHARDS, Shard, VisitedSet, nonzero, shard_of};

/// The threads with their per-thread state and buffers.
pub struct WorkerPool<'a> {
    /// `None` if the search runs on the calling thread alone.
    pool: Option<ThreadPool>,
    /// Each worker is allocated by a different thread, to avoid false sharing.
    workers: Vec<Mutex<Box<dyn DynWorker + 'a>>>,
    /// One chunk for each block of a round. Only the first `used` are in use.
    chunks: Vec<Chunk>,
    used: usize,
    /// Zeroed counters that are sized for the space.
    zero: Counts,
}

impl<'a> WorkerPool<'a> {
    /// Starts the threads. Falls back to the calling thread if the pool cannot be created.
    pub fn new(space: &'a dyn DynSpace, options: &Options, zero: &Counts) -> Self {
        let threads = options.threads.clamp(1, MAX_THREADS);
        let pool = ThreadPoolBuilder::new().num_threads(threads).build();
        let pool = pool.ok().filter(|_| threads > 1);
        let worker = || Mutex::new(space.worker());
        let workers = match &pool {
            Some(pool) => pool.broadcast(|_| worker()),
            None => vec![worker()],
        };
        Self { pool, workers, chunks: Vec::new(), used: 0, zero: zero.clone() }
    }

    /// Generates and inserts the initial states.
    pub fn start(&mut self, visited: &mut VisitedSet) -> Result<(), OutOfMemory> {
        self.use_chunks(1);
        let worker = self.workers[0].get_mut().expect("not poisoned");
        worker.start(&mut self.chunks[0]);
        let mut shards: Vec<&mut Shard> = visited.shards_mut().collect();
        let inserted = self.chunks[0].insert_all(&mut shards);
        self.chunks[0].compact(None);
        inserted
    }

    /// How many blocks to visit before collecting results. A single thread takes one at a time, so
    /// that the block stays in its cache.
    pub fn blocks_per_batch(&self) -> usize {
        if self.pool.is_some() { usize::MAX } else { 1 }
    }

    /// Visits these states, and inserts their successors into the visited set.
    pub fn round(
        &mut self,
        visited: &mut VisitedSet,
        slices: &[BlockSlice<'_>],
        config: VisitConfig,
    ) -> Result<(), OutOfMemory> {
        self.use_chunks(slices.len());
        if self.pool.is_some() && slices.len() > 1 {
            return self.in_parallel(visited, slices, Some(config));
        }

        // Work block by block, so that successors are still in the cache when they are inserted.
        let worker = self.workers[0].get_mut().expect("not poisoned");
        let mut shards: Vec<&mut Shard> = visited.shards_mut().collect();
        let mut inserted = Ok(());
        for (chunk, slice) in self.chunks.iter_mut().zip(slices) {
            worker.generate(chunk, slice, config);
            inserted = inserted.and(chunk.insert_all(&mut shards));
            chunk.compact(Some(slice));
        }
        inserted
    }

    /// Visits these states and buffers their successors.
    pub fn generate(&mut self, slices: &[BlockSlice<'_>], config: VisitConfig) {
        self.use_chunks(slices.len());
        let chunks = &mut self.chunks[..self.used];
        let Some(pool) = &self.pool else {
            let worker = self.workers[0].get_mut().expect("not poisoned");
            for (chunk, slice) in chunks.iter_mut().zip(slices) {
                worker.generate(chunk, slice, config);
            }
            return;
        };

        let workers = &self.workers;
        pool.install(|| {
            chunks.par_iter_mut().with_max_len(1).zip(slices).for_each(|(chunk, slice)| {
                let me = rayon::current_thread_index().expect("a thread of the pool");
                let mut worker = workers[me].lock().expect("not poisoned");
                worker.generate(chunk, slice, config);
            });
        });
    }

    /// Inserts the buffered successors into the visited set, and compacts the chunks.
    pub fn insert(
        &mut self,
        visited: &mut VisitedSet,
        slices: &[BlockSlice<'_>],
    ) -> Result<(), OutOfMemory> {
        if self.pool.is_some() {
            return self.in_parallel(visited, slices, None);
        }

        let chunks = &mut self.chunks[..self.used];
        let mut shards: Vec<&mut Shard> = visited.shards_mut().collect();
        let inserted = chunks.iter_mut().try_for_each(|chunk| chunk.insert_all(&mut shards));
        for (chunk, slice) in chunks.iter_mut().zip(slices) {
            chunk.compact(Some(slice));
        }
        inserted
    }

    /// Runs the phases of a round on all threads. If `config` is `None`, the chunks must already
    /// hold their successors.
    ///
    /// The shards are split into at most one *group* per thread. Each thread takes tasks from the
    /// schedule until none is left. A chunk is generated once, inserted once into each group, and
    /// compacted once. Inserting only reads the chunk, so several groups can do it at the same
    /// time.
    fn in_parallel(
        &mut self,
        visited: &VisitedSet,
        slices: &[BlockSlice<'_>],
        config: Option<VisitConfig>,
    ) -> Result<(), OutOfMemory> {
        let shards_per_group = SHARDS.div_ceil(self.workers.len());
        let groups: Vec<_> = visited.shards().chunks(shards_per_group).collect();
        let chunks: Vec<_> = self.chunks[..self.used].iter_mut().map(RwLock::new).collect();
        // For each chunk, the bit masks of the new successors, one mask per group of shards.
        let fresh_by_group: Vec<Mutex<Vec<Vec<u64>>>> =
            chunks.iter().map(|_| Mutex::default()).collect();
        let schedule = Schedule::new(self.used, groups.len());
        let is_out_of_memory = AtomicBool::new(false);
        let workers = &self.workers;

        on_each_thread(self.pool.as_ref().expect("several threads"), &|thread| {
            let mut worker = workers[thread].lock().expect("not poisoned");
            let lock_chunk = |chunk: usize| chunks[chunk].write().expect("not poisoned");
            // These buffers belong to the thread. It lends `spare` to each chunk that it generates.
            let mut scratch = Vec::new();
            let mut spare = SpareBuffers::default();
            schedule.work(thread, |task| match task {
                Task::Generate { chunk } => {
                    // Without a `config`, the search may spill, and has generated the chunk already
                    // to learn how much memory it needs.
                    if let Some(config) = config {
                        let slice = &slices[chunk];
                        let mut chunk = lock_chunk(chunk);
                        spare.lend(&mut chunk);
                        worker.generate(&mut chunk, slice, config);
                        // The duplicate filter is free again at once. The successors' buffers come
                        // back only after compaction.
                        spare.recent = take(&mut chunk.recent);
                    }
                }
                Task::Insert { chunk: index, group } => {
                    let chunk = chunks[index].read().expect("not poisoned");
                    let locked =
                        groups[group].iter().map(|shard| shard.lock().expect("not poisoned"));
                    // A group gets the chunks in order. So of two equal successors, the one that a
                    // single thread would have generated first counts as fresh.
                    let first_shard = group * shards_per_group;
                    match chunk.insert_some(
                        &mut locked.collect::<Vec<_>>(),
                        first_shard,
                        &mut scratch,
                    ) {
                        Ok(fresh) => {
                            fresh_by_group[index].lock().expect("not poisoned").push(fresh);
                        }
                        Err(OutOfMemory) => is_out_of_memory.store(true, Relaxed),
                    }
                }
                Task::Compact { chunk: index } => {
                    // Each successor belongs to one group, so the union of the masks has them all.
                    let mut chunk = lock_chunk(index);
                    for fresh in fresh_by_group[index].lock().expect("not poisoned").drain(..) {
                        for (of_all_groups, of_group) in chunk.fresh.iter_mut().zip(fresh) {
                            *of_all_groups |= of_group;
                        }
                    }
                    chunk.compact(Some(&slices[index]));
                    if config.is_some() {
                        spare.take_back(&mut chunk);
                    }
                }
            });
        });
        if is_out_of_memory.into_inner() { Err(OutOfMemory) } else { Ok(()) }
    }

    /// Runs jobs in parallel, and returns their results in order.
    pub fn each<J: Send, R: Send>(
        &mut self,
        jobs: Vec<J>,
        run: impl Fn(&mut dyn DynWorker, J) -> R + Sync,
    ) -> Vec<R> {
        let Some(pool) = &self.pool else {
            let worker = self.workers[0].get_mut().expect("not poisoned");
            return jobs.into_iter().map(|job| run(&mut **worker, job)).collect();
        };

        let workers = &self.workers;
        pool.install(|| {
            let jobs = jobs.into_par_iter().with_max_len(1);
            let done = jobs.map(|job| {
                let me = rayon::current_thread_index().expect("a thread of the pool");
                run(&mut **workers[me].lock().expect("not poisoned"), job)
            });
            done.collect()
        })
    }

    /// Returns the number and size of the buffered successors.
    pub fn emitted(&self, space_bytes: u64) -> PendingStates {
        let mut pending =
            PendingStates { buffers: self.bytes(), ..PendingStates::none(space_bytes) };
        for chunk in &self.chunks[..self.used] {
            pending.words += chunk.count_by_shard(&mut pending.shards);
        }
        pending.states = pending.shards.iter().sum();
        pending
    }

    /// The threads, if there is more than one.
    pub fn pool(&self) -> Option<&ThreadPool> {
        self.pool.as_ref()
    }

    /// Frees the buffers that hold generated successors.
    pub fn shrink(&mut self) {
        self.chunks = Vec::new();
        self.used = 0;
    }

    /// Prepares `used` empty chunks for a round.
    fn use_chunks(&mut self, used: usize) {
        self.used = used;
        if self.chunks.len() < used {
            self.chunks.resize_with(used, Chunk::default);
        }
        for chunk in &mut self.chunks[..used] {
            chunk.reset(&self.zero);
        }
    }

    /// The chunks of the last round, in order.
    pub fn chunks(&mut self) -> &mut [Chunk] {
        &mut self.chunks[..self.used]
    }

    pub fn bytes(&self) -> u64 {
        self.chunks.iter().map(Chunk::bytes).sum()
    }

    pub fn memo(&self) -> MemoStats {
        let stats = self.workers.iter().map(|worker| worker.lock().expect("not poisoned").memo());
        stats.fold(MemoStats::default(), MemoStats::plus)
    }
}

/// Buffers that a thread reuses for successive chunks, so that its writes stay in its CPU cache.
#[derive(Default)]
struct SpareBuffers {
    recent: RecentFilter,
    successors: Vec<(Vec<Successor>, Vec<u32>)>,
}

impl SpareBuffers {
    fn lend(&mut self, chunk: &mut Chunk) {
        chunk.recent = take(&mut self.recent);
        (chunk.successors, chunk.words) = self.successors.pop().unwrap_or_default();
        chunk.successors.clear();
        chunk.words.clear();
    }

    fn take_back(&mut self, chunk: &mut Chunk) {
        self.successors.push((take(&mut chunk.successors), take(&mut chunk.words)));
    }
}

/// The maximum number of states in a block of the next frontier.
const BLOCK: usize = 1024;

/// The maximum number of words in a row.
const MAX_ROW_WORDS: usize = u16::MAX as usize;

/// The number of fingerprints to look ahead when prefetching slots of the visited set.
const PREFETCH_DISTANCE: usize = 16;

/// A buffered successor: the link to its predecessor, and the location of its encoded state.
#[derive(Clone, Copy, Debug)]
struct Successor {
    parent: u32,
    /// The end of the successor's words in [`Chunk::words`].
    end: u32,
    ordinal: u16,
    /// Whether the successor is stored as edits to its predecessor's row, rather than as a full
    /// row.
    edited: bool,
}

/// The successors of one block of states, in emission order, except for duplicates that the
/// [`RecentFilter`] caught. They wait here until the visited set has determined which are new.
///
/// Aligned to a pair of cache lines, so that threads do not suffer false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct Chunk {
    fingerprints: Vec<u64>,
    successors: Vec<Successor>,
    words: Vec<u32>,
    /// The total length of the successors' rows, once edits are applied.
    rows: usize,
    /// One bit per successor: set if it was not in the visited set.
    fresh: Vec<u64>,
    pub counts: Counts,
    /// The first hit of each goal in this chunk.
    pub hits: Vec<(usize, Hit)>,
    pub panic: Option<Panic>,
    /// The rows of the new states.
    pub blocks: Vec<Block>,
    pub links: Links,
    /// The edges out of the states of this chunk's block. Empty unless the graph is recorded.
    pub edges: EdgeLog,
    /// The duplicate filter. It is disabled while recording the graph, which needs every edge.
    recent: RecentFilter,
    // These four are copied from the `VisitConfig`. A goal leaves `open` at its first hit.
    open: u64,
    tallies: u64,
    expands: bool,
    level: u32,
    /// The index within its level of the state that is being visited.
    parent: u32,
    /// The index of that state's next action.
    ordinal: u16,
}

#[derive(Clone, Copy, Debug)]
pub struct VisitConfig {
    /// The depth of the states that this round visits. The initial states are level 0.
    pub level: u32,
    /// Bit mask of the goals that have not been hit yet.
    pub open: u64,
    /// Bit mask of the goals that are counted.
    pub tallies: u64,
    pub expands: bool,
    pub records_graph: bool,
}

impl Chunk {
    /// Clears the chunk. `zero` has zeroed counters of the right lengths.
    pub fn reset(&mut self, zero: &Counts) {
        self.fingerprints.clear();
        self.successors.clear();
        self.words.clear();
        self.rows = 0;
        self.hits.clear();
        self.blocks.clear();
        self.links = Links::default();
        self.counts.clone_from(zero);
    }

    /// Visits the states of a block. If the model panics, records the panic and skips the rest.
    pub fn generate<S: Space>(
        &mut self,
        space: &S,
        worker: &mut S::Worker,
        slice: &BlockSlice<'_>,
        config: VisitConfig,
    ) {
        self.open = config.open;
        self.tallies = config.tallies;
        self.expands = config.expands;
        self.level = config.level;
        self.edges.reset(config.records_graph, config.expands);
        if config.records_graph {
            self.recent.stop();
        } else {
            self.recent.start(slice.range.len());
        }

        // `n` is a state's position in its block, and `index` that in the whole level.
        let visits = catch_unwind(AssertUnwindSafe(|| {
            for (n, index) in slice.range.clone().zip(slice.first..) {
                self.parent = index;
                self.ordinal = 0;

                // Start to load a later row from memory, and the cache entries for a nearer one.
                if n + 8 < slice.range.end {
                    slice.block.row(n + 8).last().inspect(|word| prefetch(*word));
                }
                if n + 3 < slice.range.end {
                    space.announce(worker, slice.block.row(n + 3));
                }

                space.visit(worker, slice.block.row(n), self);
                // If the graph is recorded, this ends the state's list of edges.
                self.edges.close();
            }
        }));
        if let Err(payload) = visits {
            self.panic = Some(Panic::new(&*payload, self.level, self.parent));
        }
        self.mark_nothing_fresh();
    }

    /// Buffers the initial states. If the model panics, records the panic.
    pub fn start<S: Space>(&mut self, space: &S, worker: &mut S::Worker) {
        self.parent = 0;
        self.ordinal = 0;
        self.expands = true;
        let start = catch_unwind(AssertUnwindSafe(|| space.initial(worker, self)));
        if let Err(payload) = start {
            self.panic = Some(Panic::at_start(&*payload));
        }
        self.mark_nothing_fresh();
    }

    fn mark_nothing_fresh(&mut self) {
        self.fresh.clear();
        self.fresh.resize(self.fingerprints.len().div_ceil(64), 0);
    }

    /// Inserts all successors into the visited set, to which the caller has exclusive access.
    pub fn insert_all(&mut self, shards: &mut [&mut Shard]) -> Result<(), OutOfMemory> {
        let fingerprints = &self.fingerprints;
        let mut per_shard = [0; SHARDS];
        self.count_by_shard(&mut per_shard);
        shards.iter_mut().zip(per_shard).try_for_each(|(shard, more)| shard.reserve(more))?;
        let mut shards: Vec<ReservedShard<'_>> =
            shards.iter_mut().map(|shard| shard.open()).collect();

        // Each insert is likely to miss the CPU cache, so the prefetches run ahead of the inserts.
        for &next in fingerprints.iter().take(PREFETCH_DISTANCE) {
            shards[shard_of(next)].prefetch(next);
        }
        let mut ahead = fingerprints.iter().skip(PREFETCH_DISTANCE);
        for (fresh, group) in self.fresh.iter_mut().zip(fingerprints.chunks(64)) {
            let mut bits = 0;
            for (n, &fingerprint) in group.iter().enumerate() {
                if let Some(&next) = ahead.next() {
                    shards[shard_of(next)].prefetch(next);
                }
                bits |= u64::from(shards[shard_of(fingerprint)].insert(fingerprint)) << n;
            }
            *fresh = bits;
        }
        Ok(())
    }

    /// Inserts the successors that belong to `shards`, the first of which is shard `first_shard`.
    /// Returns one bit per successor, set for those that are new. `selected` is scratch space.
    pub fn insert_some(
        &self,
        shards: &mut [impl std::ops::DerefMut<Target = Shard>],
        first_shard: usize,
        selected: &mut Vec<u32>,
    ) -> Result<Vec<u64>, OutOfMemory> {
        assert!(first_shard + shards.len() <= SHARDS);
        selected.resize(selected.len().max(self.fingerprints.len()), 0);

        // Collect in `selected` the successors that belong to `shards`. The loop uses no `if`,
        // because the CPU could not predict that branch.
        let mut per_shard = [0; SHARDS];
        let mut count = 0;
        for (n, fingerprint) in self.fingerprints.iter().enumerate() {
            let shard = shard_of(*fingerprint);
            per_shard[shard] += 1;
            selected[count] = n as u32;
            count += usize::from(shard.wrapping_sub(first_shard) < shards.len());
        }
        let selected = &selected[..count];

        shards
            .iter_mut()
            .zip(&per_shard[first_shard..])
            .try_for_each(|(shard, more)| shard.reserve(*more))?;
        let mut shards: Vec<ReservedShard<'_>> =
            shards.iter_mut().map(|shard| shard.open()).collect();

        let mut fresh = vec![0; self.fresh.len()];
        for (position, &n) in selected.iter().enumerate() {
            if let Some(&next) = selected.get(position + PREFETCH_DISTANCE) {
                let next = self.fingerprints[next as usize];
                shards[shard_of(next) - first_shard].prefetch(next);
            }
            let fingerprint = self.fingerprints[n as usize];
            let is_new = shards[shard_of(fingerprint) - first_shard].insert(fingerprint);
            fresh[n as usize / 64] |= u64::from(is_new) << (n % 64);
        }
        Ok(fresh)
    }

    /// Moves the new states into `blocks` and `links`, in emission order. `parents` is the block of
    /// states whose successors this chunk holds. It is `None` if the chunk holds initial states.
    pub fn compact(&mut self, parents: Option<&BlockSlice<'_>>) {
        let fresh: u32 = self.fresh.iter().map(|bits| bits.count_ones()).sum();
        let mut left = fresh as usize;
        self.links.reserve(left);
        // Estimate the row length from the average of all successors.
        let row_words = self.rows.div_ceil(self.successors.len().max(1));
        let new_block = |left: usize| Block::with_capacity(left.min(BLOCK), row_words);

        let mut block = new_block(left);
        for (&(mut fresh), first) in self.fresh.iter().zip((0..).step_by(64)) {
            while fresh != 0 {
                // Take the lowest set bit, and clear it.
                let n = first + fresh.trailing_zeros() as usize;
                fresh &= fresh - 1;

                let successor = self.successors[n];
                let words = &self.words[self.start_of(n)..successor.end as usize];
                match parents {
                    // Here `words` is a list of changes to the parent's row. Only now that the
                    // state is known to be new is its own row built.
                    Some(parents) if successor.edited => {
                        block.push_edited(parents.row_of(successor.parent), words);
                    }
                    _ => block.push(words),
                }
                self.links.push(successor.parent, successor.ordinal);

                if block.len() == BLOCK {
                    left -= BLOCK;
                    self.blocks.push(std::mem::replace(&mut block, new_block(left)));
                }
            }
        }
        self.blocks.push(block);
    }

    /// Returns the index of the first word of the n-th emitted state.
    #[inline]
    fn start_of(&self, n: usize) -> usize {
        if n == 0 { 0 } else { self.successors[n - 1].end as usize }
    }

    /// The fingerprints of the emitted states.
    pub fn fingerprints(&self) -> &[u64] {
        &self.fingerprints
    }

    /// Whether the n-th successor was new to the visited set.
    #[inline]
    pub fn is_fresh(&self, n: usize) -> bool {
        self.fresh[n / 64] & 1 << (n % 64) != 0
    }

    /// The fingerprints of the states that are new, in the order of [`Self::blocks`].
    pub fn new_fingerprints(&self) -> impl Iterator<Item = u64> {
        let all = self.fingerprints.iter().enumerate();
        all.filter(|(n, _)| self.is_fresh(*n)).map(|(_, fingerprint)| *fingerprint)
    }

    /// Adds the number of successors per shard to `shards`. Returns the total length of their rows.
    pub fn count_by_shard(&self, shards: &mut [usize; SHARDS]) -> usize {
        for fingerprint in &self.fingerprints {
            shards[shard_of(*fingerprint)] += 1;
        }
        self.rows
    }

    pub fn bytes(&self) -> u64 {
        let bytes = |capacity: usize, size: usize| (capacity * size) as u64;
        bytes(self.fingerprints.capacity(), size_of::<u64>())
            + bytes(self.successors.capacity(), size_of::<Successor>())
            + bytes(self.words.capacity(), size_of::<u32>())
            + self.recent.bytes()
            + self.edges.bytes()
    }

    /// Records the chunk's first hit of a goal, by the visited state or by its action `ordinal`.
    fn record_hit(&mut self, goal: usize, ordinal: Option<u16>) {
        if self.open & 1 << goal != 0 {
            self.open &= !(1 << goal);
            self.hits.push((goal, Hit { level: self.level, index: self.parent, ordinal }));
        }
    }

    /// Counts a successor that the [`RecentFilter`] caught as a duplicate, without buffering it.
    #[inline]
    fn count_duplicate(&mut self) {
        self.next_ordinal();
        self.counts.generated += 1;
    }

    /// Records a successor that was just appended to `words`. `row` is the length of its full row.
    #[expect(clippy::inline_always, reason = "it is done for every generated state")]
    #[inline(always)]
    fn emit(&mut self, fingerprint: u64, row: usize, edited: bool) {
        let ordinal = self.next_ordinal();
        self.counts.generated += 1;
        self.fingerprints.push(fingerprint);
        assert!(row <= MAX_ROW_WORDS, "a row has at most 65,535 words");
        let end = self.words.len() as u32;
        self.successors.push(Successor { parent: self.parent, end, ordinal, edited });
        self.rows += row;
    }

    #[inline]
    fn next_ordinal(&mut self) -> u16 {
        let ordinal = self.ordinal;
        self.ordinal = ordinal.checked_add(1).expect("a state has fewer than 65,535 actions");
        ordinal
    }
}

impl<A> Sink<A> for Chunk {
    #[inline]
    fn open(&self) -> u64 {
        self.open | self.tallies
    }

    #[inline]
    fn expands(&self) -> bool {
        self.expands
    }

    fn hit(&mut self, goal: usize) {
        if self.tallies & 1 << goal != 0 {
            self.counts.tallies[goal] += 1;
            self.edges.hit(goal);
        } else {
            self.record_hit(goal, None);
        }
    }

    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        self.words.extend_from_slice(row);
        self.emit(fingerprint, row.len(), false);
    }

    #[inline]
    fn step(&mut self, kind: usize, fingerprint: u64, row: &[u32], _: impl FnOnce() -> A) {
        self.counts.kinds[kind] += 1;
        self.edges.action(kind, EdgeTarget::Successor);
        if self.recent.is_duplicate(fingerprint) {
            return self.count_duplicate();
        }
        self.words.extend_from_slice(row);
        self.emit(fingerprint, row.len(), false);
    }

    #[expect(clippy::inline_always, reason = "it is done for every generated state")]
    #[inline(always)]
    fn edited(
        &mut self,
        kind: usize,
        fingerprint: u64,
        (before, edit): (&[u32], impl FnOnce(&mut Edits<'_>)),
        _: impl FnOnce() -> A,
    ) {
        self.counts.kinds[kind] += 1;
        self.edges.action(kind, EdgeTarget::Successor);
        if self.recent.is_duplicate(fingerprint) {
            return self.count_duplicate();
        }
        let mut edits = Edits::new(&mut self.words);
        edit(&mut edits);
        let row = edits.len_of(before.len());
        self.emit(fingerprint, row, true);
    }

    #[inline]
    fn stays(&mut self, kind: usize, _: impl FnOnce() -> A) {
        self.next_ordinal();
        self.counts.kinds[kind] += 1;
        self.edges.action(kind, EdgeTarget::NoOp);
    }

    #[inline]
    fn leaves(&mut self, kind: usize, _: impl FnOnce() -> A) {
        self.next_ordinal();
        self.counts.kinds[kind] += 1;
        self.edges.action(kind, EdgeTarget::OutOfBounds);
        self.counts.left_bounds += 1;
    }

    fn hit_step(&mut self, goal: usize) {
        let last = self.ordinal.checked_sub(1).expect("an action was emitted");
        self.record_hit(goal, Some(last));
    }

    #[inline]
    fn refused(&mut self, guard: usize) {
        self.counts.refused[guard] += 1;
    }
}

/// The maximum length of a [`RecentFilter`], chosen to fit in the L1 cache.
const MAX_RECENT: usize = 4096;

/// A direct-mapped cache of the fingerprints that a block emitted. It filters out about half of all
/// successors before they reach the visited set. The length is a power of two, or 0 if disabled.
#[derive(Debug, Default)]
struct RecentFilter(Vec<u64>);

impl RecentFilter {
    fn stop(&mut self) {
        self.0.clear();
    }

    /// Clears the filter and sizes it for the successors of this many states.
    fn start(&mut self, states: usize) {
        self.0.clear();
        self.0.resize((4 * states.next_power_of_two()).min(MAX_RECENT), 0);
    }

    /// Records a fingerprint, and returns whether it is a known duplicate. It can miss duplicates.
    #[inline]
    fn is_duplicate(&mut self, fingerprint: u64) -> bool {
        // 0 marks an empty slot.
        let fingerprint = nonzero(fingerprint);
        let index = fingerprint as usize & self.0.len().wrapping_sub(1);
        match self.0.get_mut(index) {
            Some(slot) => std::mem::replace(slot, fingerprint) == fingerprint,
            None => false,
        }
    }

    fn bytes(&self) -> u64 {
        (self.0.capacity() * size_of::<u64>()) as u64
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn the_recent_filter_has_no_false_positives() {
        let mut recent = RecentFilter::default();
        assert!(!recent.is_duplicate(7) && !recent.is_duplicate(7));
        for states in [1, 3, 100, 5000] {
            recent.start(states);
            let (mut came, mut met) = (BTreeSet::new(), 0);
            // The fingerprints 0 and 1 are stored as the same value, as in the visited set.
            for fingerprint in (0..20_000).map(|n| mix(n % 700)).chain([0, 0]) {
                let is_duplicate = recent.is_duplicate(fingerprint);
                assert!(!is_duplicate || came.contains(&fingerprint));
                came.insert(fingerprint);
                met += u64::from(is_duplicate);
            }
            assert!(met > 0);
            recent.start(states);
            assert!(!recent.is_duplicate(mix(5)));
        }
        recent.stop();
        assert!(!recent.is_duplicate(7) && !recent.is_duplicate(7));
    }
}
