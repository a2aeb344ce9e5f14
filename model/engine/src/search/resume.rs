//! Resumes a search from a checkpoint: loads the visited set and the predecessor links, then
//! regenerates the frontier by expanding its ancestors again.
//!
//! A checkpoint holds no states, but the rows of its last level are needed. So the model is run
//! again from its initial states, level by level, and a [`Picker`] keeps only the successors that
//! lead to the last level. These are called *wanted*.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::erased::{DynSpace, Erased};
use super::store::{Frontiers, PendingStates, Stop};
use super::{Progress, Search};
use crate::checkpoint::{Checkpoint, CheckpointReader, CheckpointWriter, Header, ResumeError};
use crate::frontier::{Block, BlockSlice, Frontier, Queue};
use crate::options::{MAX_THREADS, Options};
use crate::outcome::{Outcome, Panic};
use crate::space::{Sink, Space};
use crate::visited::shard_of;

/// The number of fingerprints that are loaded between two checks of memory.
const FINGERPRINTS_PER_BATCH: usize = 16 * 1024;

/// Resumes a search from the checkpoint in [`Options::checkpoint`].
///
/// The outcome equals that of an uninterrupted search, apart from memory, memoization and progress
/// reports. Under [`crate::Until::AllHit`], if all goals were already hit, it stops after one
/// round. The checkpoint is extended only after all of it has been verified.
///
/// Resuming detects a changed model if its goals, action kinds or guards differ, or if it no longer
/// generates the states of the last level and their ancestors. Other changes to the model go
/// unnoticed unless [`Checkpoint::identity`] differs.
pub fn resume<S: Space>(space: &S, options: &Options) -> Result<Outcome, ResumeError> {
    resume_with_progress(space, options, &mut |_| {})
}

/// Like [`resume`], and reports progress after every round.
pub fn resume_with_progress<S: Space>(
    space: &S,
    options: &Options,
    watch: &mut dyn FnMut(&Progress),
) -> Result<Outcome, ResumeError> {
    resume_erased(&Erased(space), options, watch)
}

fn resume_erased(
    space: &dyn DynSpace,
    options: &Options,
    watch: &mut dyn FnMut(&Progress),
) -> Result<Outcome, ResumeError> {
    options.check()?;
    let checkpoint = options.checkpoint.as_ref().ok_or(ResumeError::Unnamed)?;
    // The header identifies this search. Opening fails unless the checkpoint has the same one.
    let header = Header::new(space, options.goals, checkpoint);
    let saved = CheckpointReader::open(checkpoint, &header)?;
    check_limits(&saved, options)?;

    let failed = |stop| resume_error(stop, checkpoint);
    let may_spill = true;
    let mut search = Search::new(space, options, may_spill).map_err(failed)?;
    // Only after all of the checkpoint has loaded may the writer cut off its incomplete level.
    let frontier = search.restore(&saved, checkpoint)?;
    search.resumed = saved.levels.len() as u64;
    search.store.checkpoint = Some(CheckpointWriter::resume(checkpoint, header, saved)?);

    let verdict = search.run_from(frontier, None, watch);
    Ok(search.outcome(verdict))
}

/// Checks that a search with these limits would have reached the checkpoint.
fn check_limits(saved: &CheckpointReader, options: &Options) -> Result<(), ResumeError> {
    let beyond =
        |what, limit, got| ResumeError::Beyond { file: saved.manifest_path(), what, limit, got };

    let levels = saved.levels.len() as u64;
    if let Some(limit) = options.limits.depth.map(u64::from)
        && levels > limit
    {
        return Err(beyond("levels", limit, levels));
    }

    // A search stops once it has as many states as its limit, so that limit must be greater.
    let states: u64 = saved.levels.iter().map(|level| level.states).sum();
    if let Some(limit) = options.limits.states
        && states >= limit
    {
        return Err(beyond("states", limit, states));
    }
    Ok(())
}

fn resume_error(stop: Stop, checkpoint: &Checkpoint) -> ResumeError {
    match stop {
        Stop::Disk(error) => error.into(),
        Stop::Bound(_) => ResumeError::Memory { file: checkpoint.folder.clone() },
    }
}

impl Search<'_> {
    /// Loads a checkpoint and returns its frontier.
    fn restore(
        &mut self,
        saved: &CheckpointReader,
        checkpoint: &Checkpoint,
    ) -> Result<Frontier, ResumeError> {
        let failed = |stop| resume_error(stop, checkpoint);
        for level in 0..saved.levels.len() {
            self.check_interrupt(saved)?;
            self.read_fingerprints(saved, level, checkpoint)?;
            self.read_links(saved, level)?;
            self.store.close_level(None)?;
            self.make_room(&PendingStates::none(self.space.bytes())).map_err(failed)?;
        }

        let states: u64 = saved.levels.iter().map(|level| level.states).sum();
        assert_eq!(self.store.unique, states, "every state was read");
        self.counts = saved.snapshot.counts.clone();
        self.hits.clone_from(&saved.snapshot.hits);

        let ancestors = Ancestors::read(saved)?;
        self.bytes = self.bytes.max(self.store.bytes() + ancestors.bytes());
        self.rebuild(saved, &ancestors, checkpoint)
    }

    fn check_interrupt(&self, saved: &CheckpointReader) -> Result<(), ResumeError> {
        if self.options.limits.interrupted.load(std::sync::atomic::Ordering::Relaxed) {
            return Err(ResumeError::Interrupted { file: saved.folder().to_owned() });
        }
        Ok(())
    }

    /// Inserts the fingerprints of a saved level into the visited set.
    fn read_fingerprints(
        &mut self,
        saved: &CheckpointReader,
        level: usize,
        checkpoint: &Checkpoint,
    ) -> Result<(), ResumeError> {
        let failed = |stop| resume_error(stop, checkpoint);
        let mut records = saved.fingerprints(level)?;
        let mut batch = Vec::with_capacity(FINGERPRINTS_PER_BATCH);
        loop {
            while batch.len() < FINGERPRINTS_PER_BATCH
                && let Some(next) = records.fingerprint()?
            {
                batch.push(next);
            }
            if batch.is_empty() {
                return Ok(());
            }

            // The visited set is split into shards that grow separately, so the forecast of its
            // memory needs the number of fingerprints for each. `make_room` spills if they do not
            // fit.
            let mut pending =
                PendingStates { states: batch.len(), ..PendingStates::none(self.space.bytes()) };
            for fingerprint in &batch {
                pending.shards[shard_of(*fingerprint)] += 1;
            }
            self.make_room(&pending).map_err(failed)?;

            for fingerprint in batch.drain(..) {
                let is_new =
                    self.store.visited.insert(fingerprint).map_err(|error| failed(error.into()))?;
                if !is_new {
                    return Err(records.damaged("distinct states", "a duplicate"));
                }
                self.store.unique += 1;
            }
        }
    }

    /// Loads the predecessor links of a saved level. They must ascend, as in discovery order.
    fn read_links(&mut self, saved: &CheckpointReader, level: usize) -> Result<(), ResumeError> {
        // The initial states all have the parent 0.
        let parents = if level == 0 { 1 } else { saved.levels[level - 1].states };
        let mut records = saved.links(level)?;
        let mut last = None;
        while let Some(link) = records.link()? {
            if u64::from(link.parent) >= parents || last.is_some_and(|last| last >= link) {
                return Err(records.damaged("links in order", "an invalid link"));
            }
            self.store.levels.push(link.parent, link.ordinal);
            last = Some(link);
        }
        Ok(())
    }

    /// Spills to disk if memory runs short while a checkpoint is loaded. No frontier exists yet.
    fn make_room(&mut self, pending: &PendingStates) -> Result<(), Stop> {
        let mut queue = Queue::default();
        let mut next = Frontier::default();
        let mut frontiers = Frontiers { queue: &mut queue, used: 0, next: &mut next };
        let made = self.store.make_room(pending, &mut frontiers, self.workers.pool());
        self.update_peak_memory(0);
        made
    }

    /// Regenerates the rows of the last level. Starting from the initial states, it expands the
    /// wanted states of each level to get those of the next.
    fn rebuild(
        &mut self,
        saved: &CheckpointReader,
        ancestors: &Ancestors,
        checkpoint: &Checkpoint,
    ) -> Result<Frontier, ResumeError> {
        let mut frontier = self.rebuild_first(saved, ancestors)?;
        for level in 1..saved.levels.len() {
            // The queue holds only the wanted states of the previous level. `parents` yields the
            // index that each of them has in the whole level.
            let mut queue = std::mem::take(&mut frontier).into_queue();
            let mut parents = ancestors.indices(level - 1);
            // `upcoming` is the first wanted state of this level that no job has taken yet.
            let mut next_wanted = wanted_reader(saved, ancestors, level)?;
            let mut upcoming = next_wanted()?;
            while queue.left() > 0 {
                self.check_interrupt(saved)?;
                let batch_size = STATES_PER_THREAD * self.options.threads.clamp(1, MAX_THREADS);
                queue.load(batch_size)?;
                let slices = queue.slices(batch_size);

                // Make one job per block of parents. The wanted states are ordered by parent, so
                // each job takes the next few.
                let mut jobs = Vec::with_capacity(slices.len());
                for slice in &slices {
                    let indices: Vec<u32> = parents.by_ref().take(slice.range.len()).collect();
                    let last_parent = indices.last().copied().unwrap_or_default();
                    let mut wanted = Vec::new();
                    while let Some(state) = upcoming
                        && state.parent <= last_parent
                    {
                        wanted.push(state);
                        upcoming = next_wanted()?;
                    }
                    jobs.push(PickJob { slice, indices, wanted });
                }

                // A state that differs from the checkpoint means that the model has changed. The
                // error then says that the checkpoint is `foreign`, that is, from another search.
                let visited = slices.iter().map(|slice| slice.range.len()).sum();
                for block in self.pick_all(jobs) {
                    frontier.push(block.map_err(|mismatch| foreign(saved, level, &mismatch))?);
                }

                // Drop the parents that are done, and move rows to disk if memory runs short.
                queue.advance(visited);
                self.make_room_for(&mut queue, &mut frontier, ancestors)
                    .map_err(|stop| resume_error(stop, checkpoint))?;
            }
        }
        Ok(frontier)
    }

    /// Runs the jobs in parallel, and returns the regenerated rows of each.
    fn pick_all(&mut self, jobs: Vec<PickJob<'_>>) -> Vec<Result<Block, Mismatch>> {
        self.workers.each(jobs, |worker, PickJob { slice, indices, wanted }| {
            pick(&wanted, |picker| {
                for (n, index) in slice.range.clone().zip(indices) {
                    picker.parent = index;
                    picker.ordinal = 0;
                    worker.pick_successors(slice.block.row(n), picker);
                    picker.close();
                }
            })
        })
    }

    /// Regenerates the initial states that are ancestors of the last level.
    fn rebuild_first(
        &mut self,
        saved: &CheckpointReader,
        ancestors: &Ancestors,
    ) -> Result<Frontier, ResumeError> {
        let mut next_wanted = wanted_reader(saved, ancestors, 0)?;
        let mut all = Vec::new();
        while let Some(wanted) = next_wanted()? {
            all.push(wanted);
        }

        let picked = self.workers.each(vec![all], |worker, all| {
            pick(&all, |picker| {
                worker.pick_initial(picker);
                picker.close();
            })
        });

        let mut frontier = Frontier::default();
        for block in picked {
            frontier.push(block.map_err(|mismatch| foreign(saved, 0, &mismatch))?);
        }
        Ok(frontier)
    }

    /// Spills to disk if memory runs short while the frontier is regenerated.
    fn make_room_for(
        &mut self,
        queue: &mut Queue,
        next: &mut Frontier,
        ancestors: &Ancestors,
    ) -> Result<(), Stop> {
        let pending = PendingStates::none(self.space.bytes() + ancestors.bytes());
        let mut frontiers = Frontiers { queue, used: 0, next };
        let made = self.store.make_room(&pending, &mut frontiers, self.workers.pool());
        self.update_peak_memory(queue.bytes() + next.bytes() + ancestors.bytes());
        made
    }
}

/// Some regenerated states, and those of their successors that must be regenerated too.
struct PickJob<'a> {
    slice: &'a BlockSlice<'a>,
    /// The index within its level of each state of `slice`.
    indices: Vec<u32>,
    wanted: Vec<SavedState>,
}

/// The number of states that a thread visits between two checks of memory.
const STATES_PER_THREAD: usize = 4096;

/// One bit per state of each level: set for the states of the last level and their ancestors.
struct Ancestors(Vec<Vec<u64>>);

impl Ancestors {
    /// Finds the ancestors by following the predecessor links back from the last level.
    fn read(saved: &CheckpointReader) -> Result<Self, ResumeError> {
        let words = saved.levels.iter().map(|level| (level.states as usize).div_ceil(64));
        let mut ancestors = Self(words.map(|words| vec![0; words]).collect());

        // Mark every state of the last level. Its last word may be only partly used.
        let last = saved.levels.len() - 1;
        let states = saved.levels[last].states;
        for (word, first) in ancestors.0[last].iter_mut().zip((0..states).step_by(64)) {
            let used_bits = (states - first).min(64);
            *word = u64::MAX >> (64 - used_bits);
        }

        for level in (1..=last).rev() {
            let mut links = saved.links(level)?;
            let mut index = 0;
            while let Some(link) = links.link()? {
                if ancestors.contains(level, index) {
                    ancestors.0[level - 1][link.parent as usize / 64] |= 1 << (link.parent % 64);
                }
                index += 1;
            }
        }
        Ok(ancestors)
    }

    fn contains(&self, level: usize, index: u32) -> bool {
        self.0[level][index as usize / 64] & 1 << (index % 64) != 0
    }

    /// Returns the indices of the states of `level` that must be regenerated, in ascending order.
    fn indices(&self, level: usize) -> impl Iterator<Item = u32> {
        let words = self.0[level].iter().zip((0_u32..).step_by(64));
        words.flat_map(|(&word, first)| {
            let mut left = word;
            std::iter::from_fn(move || {
                if left == 0 {
                    return None;
                }
                let bit = left.trailing_zeros();
                // Clear the lowest set bit.
                left &= left - 1;
                Some(first + bit)
            })
        })
    }

    fn bytes(&self) -> u64 {
        self.0.iter().map(|level| size_of_val::<[u64]>(level) as u64).sum()
    }
}

/// A state of the checkpoint whose row is to be regenerated.
#[derive(Clone, Copy, Debug)]
struct SavedState {
    index: u32,
    parent: u32,
    ordinal: u16,
    fingerprint: u64,
}

/// Returns a function that reads the next state of a level that is marked in [`Ancestors`].
fn wanted_reader<'a>(
    saved: &'a CheckpointReader,
    ancestors: &'a Ancestors,
    level: usize,
) -> Result<impl FnMut() -> Result<Option<SavedState>, ResumeError> + use<'a>, ResumeError> {
    let mut links = saved.links(level)?;
    let mut fingerprints = saved.fingerprints(level)?;
    let mut indices = 0..;
    Ok(move || {
        while let (Some(link), Some(fingerprint)) = (links.link()?, fingerprints.fingerprint()?) {
            let index = indices.next().expect("a level has fewer than 2³² states");
            if ancestors.contains(level, index) {
                return Ok(Some(SavedState {
                    index,
                    parent: link.parent,
                    ordinal: link.ordinal,
                    fingerprint,
                }));
            }
        }
        Ok(None)
    })
}

/// A state for which the model generated something other than the checkpoint recorded.
struct Mismatch {
    index: u32,
    expected: u64,
    got: String,
}

/// A sink that collects the rows of the states to regenerate, and verifies their fingerprints.
pub struct Picker<'a> {
    wanted: std::slice::Iter<'a, SavedState>,
    ordinal: u16,
    parent: u32,
    block: Block,
    mismatch: Option<Mismatch>,
}

impl<'a> Picker<'a> {
    fn new(wanted: &'a [SavedState]) -> Self {
        let wanted = wanted.iter();
        Self { wanted, ordinal: 0, parent: 0, block: Block::default(), mismatch: None }
    }

    /// Takes the parent's next action, with the fingerprint and row that it leads to, if any. Keeps
    /// the row if that successor is the next wanted state.
    fn offer(&mut self, state: Option<(u64, &[u32])>) {
        let ordinal = self.ordinal;
        self.ordinal = ordinal.saturating_add(1);
        let Some(next) = self.wanted.as_slice().first() else { return };
        if next.parent != self.parent || next.ordinal != ordinal {
            return;
        }

        match state {
            Some((fingerprint, row)) if fingerprint == next.fingerprint => self.block.push(row),
            Some((fingerprint, _)) => self.fail(next, format!("{fingerprint:016x}")),
            None => self.fail(next, "no state".to_owned()),
        }
        self.wanted.next();
    }

    /// Records a mismatch, unless there is an earlier one.
    fn fail(&mut self, wanted: &SavedState, got: String) {
        self.mismatch.get_or_insert(Mismatch {
            index: wanted.index,
            expected: wanted.fingerprint,
            got,
        });
    }

    /// Ends the visit of a parent state. Records a mismatch if the parent did not generate one of
    /// its successors in `wanted`.
    fn close(&mut self) {
        if let Some(next) = self.wanted.as_slice().first()
            && next.parent <= self.parent
        {
            self.fail(next, "nothing".to_owned());
        }
    }

    fn result(self, panic: Option<Panic>) -> Result<Block, Mismatch> {
        if let Some(mismatch) = self.mismatch {
            return Err(mismatch);
        }
        if let Some(panic) = panic
            && let Some(next) = self.wanted.as_slice().first()
        {
            let got = format!("a panic: {}", panic.message.escape_default());
            return Err(Mismatch { index: next.index, expected: next.fingerprint, got });
        }
        Ok(self.block)
    }
}

/// Runs `visit` and returns the rows of the wanted states.
fn pick(wanted: &[SavedState], visit: impl FnOnce(&mut Picker<'_>)) -> Result<Block, Mismatch> {
    let mut picker = Picker::new(wanted);
    let visited = catch_unwind(AssertUnwindSafe(|| visit(&mut picker)));
    picker.result(visited.err().map(|what| Panic::at_start(&*what)))
}

/// Converts a mismatch into an error. There `expected` is this search's value and `got` is the
/// checkpoint's, so the two change places.
fn foreign(saved: &CheckpointReader, level: usize, mismatch: &Mismatch) -> ResumeError {
    ResumeError::Foreign {
        file: saved.fingerprints_path(),
        what: format!("state {} of level {level}", mismatch.index),
        expected: mismatch.got.clone(),
        got: format!("{:016x}", mismatch.expected),
    }
}

impl<A> Sink<A> for Picker<'_> {
    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        self.offer(Some((fingerprint, row)));
    }

    fn step(&mut self, _: usize, fingerprint: u64, row: &[u32], _: impl FnOnce() -> A) {
        self.offer(Some((fingerprint, row)));
    }

    fn stays(&mut self, _: usize, _: impl FnOnce() -> A) {
        self.offer(None);
    }

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> A) {
        self.offer(None);
    }
}
