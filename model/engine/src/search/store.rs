//! The storage of a search: visited set, predecessor links and checkpoint, and the order in which
//! data is spilled when memory runs short.

use rayon::ThreadPool;
use rayon::prelude::*;

use super::workers::Chunk;
use crate::checkpoint::{CheckpointWriter, Snapshot};
use crate::disk::DiskError;
use crate::frontier::{Frontier, Queue};
use crate::options::{Limits, MAX_THREADS, Options};
use crate::outcome::Bound;
use crate::predecessors::Predecessors;
use crate::spill::{Candidates, Forecast, Spiller};
use crate::visited::{OutOfMemory, SHARDS, Shard, VisitedSet};

/// Why a search stops early.
#[derive(Debug)]
pub enum Stop {
    Bound(Bound),
    Disk(DiskError),
}

impl From<DiskError> for Stop {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<OutOfMemory> for Stop {
    fn from(OutOfMemory: OutOfMemory) -> Self {
        Self::Bound(Bound::Memory)
    }
}

/// The size of a batch of successors that is about to be inserted.
#[derive(Debug)]
pub struct PendingStates {
    /// The number of states for each shard.
    pub shards: [usize; SHARDS],
    pub states: usize,
    /// The total number of words in the states' rows.
    pub words: usize,
    /// The memory of the chunks that buffer the states.
    pub buffers: u64,
    /// Memory used outside the store, mainly by the space.
    pub space: u64,
}

impl PendingStates {
    pub fn none(space: u64) -> Self {
        Self { shards: [0; SHARDS], states: 0, words: 0, buffers: 0, space }
    }
}

/// The level being expanded and the level being discovered.
pub struct Frontiers<'a> {
    pub queue: &'a mut Queue,
    /// How many states at the head of `queue` are in use and must stay in memory.
    pub used: usize,
    pub next: &'a mut Frontier,
}

pub struct Store {
    /// Holds every visited fingerprint that has not been spilled to disk.
    pub visited: VisitedSet,
    /// The predecessor links of the states that `unique` counts.
    pub levels: Predecessors,
    /// The number of distinct states, excluding those not yet checked for duplicates on disk.
    pub unique: u64,
    candidates: Candidates,
    pub spiller: Option<Spiller>,
    pub checkpoint: Option<CheckpointWriter>,
    threads: usize,
}

impl Store {
    pub fn new(options: &Options, may_spill: bool) -> Result<Self, Stop> {
        let spill = options.spill.as_ref().filter(|_| may_spill);
        let threads = options.threads.clamp(1, MAX_THREADS);
        let open = |spill| Spiller::new(spill, options.limits.memory, threads);
        Ok(Self {
            visited: VisitedSet::new()?,
            levels: Predecessors::default(),
            unique: 0,
            candidates: Candidates::default(),
            spiller: spill.map(open).transpose()?,
            checkpoint: None,
            threads,
        })
    }

    /// Whether a state that is new to `visited` may still be a duplicate of one on disk.
    fn has_runs(&self) -> bool {
        self.spiller.as_ref().is_some_and(|spiller| !spiller.runs.is_empty())
    }

    /// Adds a chunk's new states to the next frontier.
    pub fn add(&mut self, chunk: &mut Chunk, next: &mut Frontier) -> Result<(), DiskError> {
        chunk.blocks.drain(..).for_each(|block| next.push(block));
        // Once there is a run, any of these states may be in it. They then wait as candidates, and
        // `confirm` counts and links the new ones later.
        if self.has_runs() {
            self.candidates.append(chunk.new_fingerprints(), &chunk.links);
            return Ok(());
        }

        self.unique += chunk.links.len() as u64;
        self.levels.append(&chunk.links);
        if let Some(checkpoint) = &mut self.checkpoint {
            for (fingerprint, link) in chunk.new_fingerprints().zip(chunk.links.iter()) {
                checkpoint.push(fingerprint, link)?;
            }
        }
        Ok(())
    }

    /// Checks the states that were not found in the in-memory visited set against the fingerprints
    /// on disk, and drops the duplicates.
    pub fn confirm(
        &mut self,
        next: &mut Frontier,
        pool: Option<&ThreadPool>,
    ) -> Result<(), DiskError> {
        let Some(spiller) = &self.spiller else { return Ok(()) };
        if self.candidates.len() == 0 {
            return Ok(());
        }

        let duplicates =
            self.candidates.find_duplicates(&spiller.runs, pool).inspect_err(|_| {
                // The lookup failed, so drop all candidates: any of them may be a duplicate.
                next.confirm_where(|_| false);
                self.candidates.clear();
            })?;

        // The other candidates are new states, and are recorded in discovery order, as in `add`.
        self.levels.reserve(self.candidates.len());
        // A failed write to the checkpoint is reported only after all states are counted.
        let mut logged = Ok(());
        for (n, (fingerprint, link)) in self.candidates.iter().enumerate() {
            if !duplicates.contains(n) {
                self.unique += 1;
                self.levels.push(link.parent, link.ordinal);
                if let Some(checkpoint) = &mut self.checkpoint
                    && logged.is_ok()
                {
                    logged = checkpoint.push(fingerprint, link);
                }
            }
        }

        // The candidates' rows are at the end of `next`, in the same order. Keep the new ones.
        next.confirm_where(|n| !duplicates.contains(n));
        self.candidates.clear();
        logged
    }

    /// Checks for duplicates on disk when the state limit is near, so that the search stops exactly
    /// where it would without spilling.
    pub fn confirm_near(
        &mut self,
        limits: &Limits,
        next: &mut Frontier,
        pool: Option<&ThreadPool>,
    ) -> Result<(), DiskError> {
        let unique_at_most = self.unique + self.candidates.len() as u64;
        if limits.is_near(unique_at_most) { self.confirm(next, pool) } else { Ok(()) }
    }

    /// Writes the visited set to disk as a sorted run, and clears it.
    ///
    /// The candidates are confirmed first. They are in the visited set, so afterwards each would
    /// find itself in the new run, and be dropped as a duplicate.
    fn spill_visited(
        &mut self,
        next: &mut Frontier,
        pool: Option<&ThreadPool>,
    ) -> Result<(), DiskError> {
        self.confirm(next, pool)?;
        let spiller = self.spiller.as_mut().expect("spilling is enabled");
        let mut shards: Vec<&mut Shard> = self.visited.shards_mut().collect();
        let sorted: Vec<&[u64]> = match pool {
            None => shards.iter_mut().map(|shard| shard.sort()).collect(),
            Some(pool) => {
                pool.install(|| shards.par_iter_mut().map(|shard| shard.sort()).collect())
            }
        };
        spiller.runs.write(sorted.into_iter(), &spiller.dir)?;
        self.visited.shards_mut().for_each(Shard::clear);
        next.confirm_all();
        Ok(())
    }

    /// Spills until the `pending` states, which are about to be inserted, fit in memory, or nothing
    /// is left to spill. The cheapest remedies come first.
    ///
    /// A small visited set is never spilled, because it is not worth a run of its own.
    pub fn make_room(
        &mut self,
        pending: &PendingStates,
        frontiers: &mut Frontiers<'_>,
        pool: Option<&ThreadPool>,
    ) -> Result<(), Stop> {
        if self.spiller.is_none() {
            return Ok(());
        }

        // The visited set may take only half of the memory, even if everything would fit. The rest
        // is for the candidates, which pile up once there is a run.
        let forecast = self.forecast(pending, frontiers);
        let spiller = self.spiller.as_mut().expect("checked above");
        if spiller.visited_is_full(&forecast) && spiller.is_worth_a_run(self.visited.len()) {
            self.spill_visited(frontiers.next, pool)?;
        }
        if self.fits(pending, frontiers) {
            return Ok(());
        }

        self.spill_links_and_frontiers(frontiers)?;
        if self.fits(pending, frontiers) {
            return Ok(());
        }

        // Confirming frees the candidates, and turns the new ones into links that can be spilled.
        self.confirm(frontiers.next, pool)?;
        self.spill_links_and_frontiers(frontiers)?;
        let spiller = self.spiller.as_ref().expect("checked above");
        if self.fits(pending, frontiers) || !spiller.is_worth_a_run(self.visited.len()) {
            return Ok(());
        }

        // As the last resort, spill the visited set although it is within its share.
        self.spill_visited(frontiers.next, pool)?;
        if !self.fits(pending, frontiers) {
            // A cleared visited set keeps its capacity, so only a new one frees memory.
            self.visited = VisitedSet::new()?;
        }
        Ok(())
    }

    /// Spills predecessor links and frontiers. They are the cheapest data to spill, because they
    /// are written and read only once.
    fn spill_links_and_frontiers(
        &mut self,
        frontiers: &mut Frontiers<'_>,
    ) -> Result<(), DiskError> {
        let dir = &self.spiller.as_ref().expect("spilling is enabled").dir;
        self.levels.spill(dir)?;
        frontiers.next.spill(dir)?;
        frontiers.queue.spill(frontiers.used, dir)
    }

    fn fits(&self, pending: &PendingStates, frontiers: &Frontiers<'_>) -> bool {
        let forecast = self.forecast(pending, frontiers);
        self.spiller.as_ref().is_none_or(|spiller| spiller.fits(&forecast))
    }

    /// The memory needed if all pending states are new.
    fn forecast(&self, pending: &PendingStates, frontiers: &Frontiers<'_>) -> Forecast {
        let visited = self.visited.bytes_with(&pending.shards, self.threads);
        // A block's vectors have up to twice the capacity that they need.
        let rows = 2 * size_of::<u32>() * (pending.words + pending.states);
        Forecast {
            states: self.visited.len() + pending.states,
            visited,
            grows: visited > self.visited.bytes(),
            // Only the thresholds of tests limit this number.
            kept: if self.spiller.as_ref().is_some_and(Spiller::has_thresholds) {
                frontiers.next.states_in_memory() + self.levels.links_in_memory()
            } else {
                0
            },
            unconfirmed: self.candidates.len(),
            buffers: pending.buffers,
            others: self.bytes_with(pending.states)
                + frontiers.queue.bytes()
                + frontiers.next.bytes()
                + rows as u64
                + pending.space,
        }
    }

    /// The memory outside the visited set, after adding `more` states.
    fn bytes_with(&self, more: usize) -> u64 {
        let confirmed = self.candidates.len() + more;
        let unconfirmed = if self.has_runs() { more } else { 0 };
        self.levels.bytes_with(confirmed)
            + self.candidates.bytes_with(unconfirmed, self.threads)
            + self.spiller.as_ref().map_or(0, |spiller| spiller.runs.bytes(self.threads))
            + self.checkpoint.as_ref().map_or(0, CheckpointWriter::bytes)
    }

    /// Memory in use, in bytes.
    pub fn bytes(&self) -> u64 {
        self.visited.bytes() + self.bytes_with(0)
    }

    /// Completes a level. If a snapshot is given, also adds the level to the checkpoint.
    pub fn close_level(&mut self, snapshot: Option<Snapshot>) -> Result<(), DiskError> {
        self.levels.close(self.spiller.as_ref().map(|spiller| &spiller.dir))?;
        match (&mut self.checkpoint, snapshot) {
            (Some(checkpoint), Some(snapshot)) => checkpoint.close(snapshot),
            _ => Ok(()),
        }
    }
}
