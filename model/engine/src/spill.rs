//! Spilling to disk: the memory policy, and delayed duplicate detection against sorted runs.
//!
//! When the visited set is full, it is written to a sorted run and cleared. From then on, a state
//! that is not in the visited set is only a *candidate* until it has been looked up in the runs.
//! Lookups are batched and sorted, and happen before a level is expanded, before another run is
//! written, and before counts are reported. So a search that spills finds the same states in the
//! same order.
//!
//! In this file, a *step* is the batch of states that are visited between two checks of memory.
//!
//! A run is read in *blocks* of fingerprints, and the first fingerprint of each block stays in
//! memory as an index.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rayon::ThreadPool;
use rayon::prelude::*;
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::{AppendFile, DiskError, Quota, SpillDir};
use crate::predecessors::{Link, Links, grown_capacity};
use crate::visited::nonzero;

/// Where a search spills predecessor links, frontiers and visited fingerprints at the memory limit.
///
/// The limit must be at least 16 MiB. Memory of the space and its workers cannot be spilled.
/// Merging sorted runs of fingerprints briefly doubles the disk space that they use. An interrupted
/// search finishes its current lookup pass or merge before it stops.
///
/// The files are anonymous and are deleted no matter how the search ends. The file of predecessor
/// links is kept until the search's outcome is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spill {
    /// The folder for spill files. If it is missing, it is created, and removed at the end.
    pub folder: PathBuf,
    /// Lower thresholds, for tests.
    pub tight: Option<SpillThresholds>,
}

impl Spill {
    /// Spills to this folder.
    pub fn to(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into(), tight: None }
    }
}

/// Thresholds so low that a small space spills many times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpillThresholds {
    /// The maximum number of fingerprints in the visited set.
    pub table: usize,
    /// The maximum number of next-level states and predecessor links in memory.
    pub kept: usize,
    /// The maximum number of states that await the check for duplicates on disk.
    pub uncertain: usize,
    /// The number of states that are visited between two checks of these thresholds.
    pub step: usize,
    /// How many sorted files of fingerprints are merged into one at a time.
    pub runs: usize,
    /// Simulates a full disk after this many bytes.
    pub quota: Option<u64>,
}

/// How many sorted files of fingerprints are merged into one at a time.
const FAN_IN: usize = 8;

/// The most states that a thread visits between two checks of memory.
const MAX_STEP: usize = 4096;

/// The fewest states that are visited between two checks of memory.
const MIN_STEP: usize = 16;

/// Decides when to spill. Owns the spill folder and the sorted files of fingerprints.
#[derive(Debug)]
pub struct Spiller {
    pub runs: Runs,
    pub dir: SpillDir,
    limit: Option<u64>,
    /// The low thresholds that a test has set.
    tight: Option<SpillThresholds>,
    /// The most states to visit between two checks of memory, and the current number.
    max_step: usize,
    step: usize,
}

/// An upper bound on states and memory once the next batch of successors has been inserted.
#[derive(Clone, Copy, Debug)]
pub struct Forecast {
    /// Fingerprints in the visited set.
    pub states: usize,
    /// Memory of the visited set.
    pub visited: u64,
    /// Whether the visited set would grow.
    pub grows: bool,
    /// The number of frontier states and predecessor links in memory. It is counted only if a test
    /// sets `SpillThresholds`.
    pub kept: usize,
    /// The number of candidates, which await the check for duplicates on disk.
    pub unconfirmed: usize,
    /// Memory of the buffers that hold generated successors.
    pub buffers: u64,
    /// All other memory.
    pub others: u64,
}

impl Spiller {
    pub fn new(spill: &Spill, limit: Option<u64>, threads: usize) -> Result<Self, DiskError> {
        let tight = spill.tight;
        let quota = Quota::new(tight.and_then(|tight| tight.quota));
        let max_step = tight.map_or(MAX_STEP * threads, |tight| tight.step);
        Ok(Self {
            runs: Runs::new(tight.map_or(FAN_IN, |tight| tight.runs)),
            dir: SpillDir::open(&spill.folder, quota)?,
            limit,
            tight,
            max_step,
            step: tight.map_or(MAX_STEP / 16, |tight| tight.step),
        })
    }

    /// Whether test thresholds are set.
    pub fn has_thresholds(&self) -> bool {
        self.tight.is_some()
    }

    /// How many states to visit before memory is checked again.
    pub fn step(&self) -> usize {
        self.step
    }

    /// Adapts the number of states per batch to the buffer memory that the last batch used. Returns
    /// whether the buffers exceeded 1/16 of the memory limit.
    pub fn adapt(&mut self, taken: u64) -> bool {
        let Some(limit) = self.limit else { return false };
        // Aim for buffers between 1/64 and 1/16 of the limit.
        if taken < limit / 64 {
            self.step = (self.step * 2).min(self.max_step);
        } else if taken > limit / 16 {
            self.step = (self.step / 2).max(MIN_STEP);
        }
        taken > limit / 16
    }

    /// Whether the visited set would outgrow half of the memory limit. The states that await the
    /// check for duplicates on disk may use the rest.
    pub fn visited_is_full(&self, forecast: &Forecast) -> bool {
        self.tight.is_some_and(|tight| forecast.states > tight.table)
            || self.limit.is_some_and(|limit| forecast.grows && forecast.visited > limit / 2)
    }

    /// Whether the forecast fits the limit. An eighth of the limit is reserved for buffering a
    /// batch of successors. That is twice what `adapt` aims for, because the next batch may be
    /// larger. Another 1/32 covers forecast errors.
    pub fn fits(&self, forecast: &Forecast) -> bool {
        let reserve = |limit: u64| forecast.buffers.max(limit / 8) + limit / 32;
        self.limit.is_none_or(|limit| forecast.visited + forecast.others + reserve(limit) <= limit)
            && self.tight.is_none_or(|tight| {
                forecast.kept <= tight.kept && forecast.unconfirmed <= tight.uncertain
            })
    }

    /// Whether a visited set of this size is large enough to be worth writing to disk.
    pub fn is_worth_a_run(&self, states: usize) -> bool {
        let least = self.limit.map_or(0, |limit| limit / 1024);
        states > 0 && (self.tight.is_some() || states as u64 >= least)
    }
}

/// The number of groups into which lookups are partitioned, by the highest bits of the fingerprint.
/// It must be a power of two.
const GROUPS: usize = 16;

/// The states that have not yet been checked for duplicates on disk, in discovery order.
#[derive(Debug, Default)]
pub struct Candidates {
    fingerprints: Vec<u64>,
    links: Links,
}

/// One bit per state that was looked up: whether its fingerprint is already on disk.
#[derive(Debug)]
pub struct Duplicates(Vec<AtomicU64>);

impl Duplicates {
    pub fn contains(&self, n: usize) -> bool {
        self.0[n / 64].load(Relaxed) & 1 << (n % 64) != 0
    }
}

impl Candidates {
    pub fn len(&self) -> usize {
        self.fingerprints.len()
    }

    pub fn append(&mut self, fingerprints: impl Iterator<Item = u64>, links: &Links) {
        self.fingerprints.reserve(links.len());
        self.fingerprints.extend(fingerprints);
        self.links.append(links);
        assert_eq!(self.len(), self.links.len());
    }

    /// Returns the fingerprint and predecessor link of each state.
    pub fn iter(&self) -> impl Iterator<Item = (u64, Link)> {
        self.fingerprints.iter().copied().zip(self.links.iter())
    }

    /// Finds which of these states already have their fingerprint on disk.
    pub fn find_duplicates(
        &self,
        runs: &Runs,
        pool: Option<&ThreadPool>,
    ) -> Result<Duplicates, DiskError> {
        let duplicates = (0..self.len().div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
        let duplicates = Duplicates(duplicates);

        // Each group is one range of fingerprints, and so one part of every run. Threads can sort
        // and look up the groups independently.
        let (order, ends) = self.by_group();
        let find_duplicates = |group: usize| {
            let from = if group == 0 { 0 } else { ends[group - 1] };
            self.look_up_group(&order[from..ends[group]], runs, &duplicates)
        };
        match pool {
            None => (0..GROUPS).try_for_each(find_duplicates)?,
            Some(pool) => {
                let all = (0..GROUPS).into_par_iter().with_max_len(1);
                pool.install(|| all.try_for_each(find_duplicates))?;
            }
        }
        Ok(duplicates)
    }

    /// Groups the states by the highest bits of their fingerprints. Returns their indices sorted by
    /// group, and the end offset of each group.
    fn by_group(&self) -> (Vec<u32>, [usize; GROUPS]) {
        let group = |fingerprint: u64| (fingerprint >> (u64::BITS - GROUPS.ilog2())) as usize;

        // This is a counting sort. First find the size of each group, and from that its start.
        let mut next = [0; GROUPS];
        for fingerprint in &self.fingerprints {
            next[group(*fingerprint)] += 1;
        }
        let mut start = 0;
        for entry in &mut next {
            let size = *entry;
            *entry = start;
            start += size;
        }

        // Placing the states moves each group's offset from its start to its end.
        let mut order = vec![0; self.len()];
        for (n, fingerprint) in (0..).zip(&self.fingerprints) {
            let index = &mut next[group(*fingerprint)];
            order[*index] = n;
            *index += 1;
        }
        (order, next)
    }

    /// Marks in `duplicates` those states of a group that are in one of the runs.
    fn look_up_group(
        &self,
        group: &[u32],
        runs: &Runs,
        duplicates: &Duplicates,
    ) -> Result<(), DiskError> {
        // The visited set stores fingerprint 0 as 1, and so do the runs.
        let state = |&n: &u32| (nonzero(self.fingerprints[n as usize]), n);
        let mut wanted: Vec<(u64, u32)> = group.iter().map(state).collect();
        wanted.sort_unstable();
        runs.find(&wanted, &mut Vec::new(), |n| {
            duplicates.0[n as usize / 64].fetch_or(1 << (n % 64), Relaxed);
        })
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Memory in use after adding `more` states, including the memory for a lookup. A lookup needs
    /// an index and a bit per state. Each thread also needs an index and a fingerprint per state of
    /// one group.
    pub fn bytes_with(&self, more: usize, threads: usize) -> u64 {
        let capacity = grown_capacity(self.fingerprints.capacity(), self.len() + more);
        let lookup_bytes_per_state =
            size_of::<(u64, u32)>() * threads.min(GROUPS) / GROUPS + size_of::<u32>() + 1;
        let lookup = (self.len() + more) * lookup_bytes_per_state;
        (capacity * size_of::<u64>() + lookup) as u64 + self.links.bytes_with(more)
    }
}

/// The spilled part of the visited set. It is stored in *runs*: sorted files of fingerprints. Runs
/// of similar size are merged, so there are few, and a fingerprint is rarely rewritten.
#[derive(Debug)]
pub struct Runs {
    /// The runs, highest tier first. A run's *tier* is the number of merges that it went through.
    all: Vec<Run>,
    fan_in: usize,
    index_bytes: u64,
}

impl Runs {
    /// Creates an empty set. Whenever `fan_in` runs have been through the same number of merges,
    /// they are merged into one.
    pub fn new(fan_in: usize) -> Self {
        Self { all: Vec::new(), fan_in, index_bytes: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Writes the shards of the visited set to one sorted file. Each shard must be sorted, and the
    /// shards must be given in ascending order.
    pub fn write<'a>(
        &mut self,
        shards: impl Iterator<Item = &'a [u64]>,
        dir: &SpillDir,
    ) -> Result<(), DiskError> {
        let mut writer = RunWriter::new(dir, 0)?;
        for shard in shards {
            shard.iter().try_for_each(|fingerprint| writer.push(*fingerprint))?;
        }
        self.all.push(writer.finish()?);

        // Merging is like a carry in counting: `fan_in` runs of one tier become one run of the
        // next, which may complete a set in that tier too.
        while let Some(last) = self.all.last()
            && self.all.iter().rev().take_while(|run| run.tier == last.tier).count() >= self.fan_in
        {
            self.merge(dir)?;
        }

        self.index_bytes =
            self.all.iter().map(|run| size_of_val::<[BlockIndex]>(&run.index) as u64).sum();
        Ok(())
    }

    /// Merges the last `fan_in` files, which have all been through the same number of merges.
    fn merge(&mut self, dir: &SpillDir) -> Result<(), DiskError> {
        let from = self.all.len() - self.fan_in;
        let parts = &self.all[from..];
        let mut writer = RunWriter::new(dir, parts[0].tier + 1)?;
        let mut readers = parts.iter().map(RunReader::new).collect::<Result<Vec<_>, _>>()?;

        while let Some(least) = readers.iter().filter_map(RunReader::head).min() {
            writer.push(least)?;
            for reader in &mut readers {
                if reader.head() == Some(least) {
                    reader.advance()?;
                }
            }
        }

        let merged = writer.finish()?;
        self.all.truncate(from);
        self.all.push(merged);
        Ok(())
    }

    /// Calls `found` for each of the sorted `wanted` fingerprints, once per file that has it.
    pub fn find(
        &self,
        wanted: &[(u64, u32)],
        buffer: &mut Vec<u64>,
        mut found: impl FnMut(u32),
    ) -> Result<(), DiskError> {
        self.all.iter().try_for_each(|run| run.find(wanted, buffer, &mut found))
    }

    /// Memory of the block indices and of the buffers for a merge or lookup.
    pub fn bytes(&self, threads: usize) -> u64 {
        let readers = (self.fan_in + 1).max(threads) as u64;
        if self.is_empty() { 0 } else { self.index_bytes + readers * READER }
    }
}

/// The number of fingerprints in a block.
const BLOCK: usize = 2048;

/// The number of blocks that are read at a time when many are needed.
const WINDOW: usize = 4;

/// The buffer size for scanning or searching a run.
const READER: u64 = (BLOCK * WINDOW * size_of::<u64>()) as u64;

#[derive(Clone, Copy, Debug)]
struct BlockIndex {
    first: u64,
    checksum: u64,
}

/// A file of fingerprints in ascending order. The first fingerprint and the checksum of each block
/// stay in memory, which takes 1 byte for every 1,024 bytes on disk.
#[derive(Debug)]
struct Run {
    file: AppendFile,
    index: Vec<BlockIndex>,
    len: u64,
    /// How often the run's fingerprints have been merged.
    tier: u32,
}

impl Run {
    /// Reads `count` blocks, starting at index `block`.
    fn read(&self, block: usize, count: usize, out: &mut Vec<u64>) -> Result<(), DiskError> {
        let from = (block * BLOCK) as u64;
        let len = (self.len - from).min((count * BLOCK) as u64);
        out.resize(len as usize, 0);
        file_read(&self.file, from, out)?;

        let mut blocks = out.chunks(BLOCK).zip(&self.index[block..]);
        let intact = blocks.all(|(block, entry)| checksum(block) == entry.checksum);
        if intact { Ok(()) } else { Err(self.file.corrupted()) }
    }

    /// Looks up the sorted `wanted` fingerprints, each of which comes with its candidate's index.
    /// Calls `found` with the index of each that is in the run.
    fn find(
        &self,
        wanted: &[(u64, u32)],
        buffer: &mut Vec<u64>,
        found: &mut impl FnMut(u32),
    ) -> Result<(), DiskError> {
        let (Some(&(lowest, _)), Some(&(highest, _))) = (wanted.first(), wanted.last()) else {
            return Ok(());
        };

        // Find the range of blocks that may contain a wanted fingerprint. A fingerprint can only be
        // in the last block that does not begin above it.
        let end_block = self.index.partition_point(|entry| entry.first <= highest);
        let mut block = self.index.partition_point(|entry| entry.first <= lowest).saturating_sub(1);
        // With at least one wanted fingerprint per block, it pays to read several blocks at once.
        let is_dense = wanted.len() >= end_block - block;

        let mut wanted = wanted;
        while block < end_block {
            let count = if is_dense { WINDOW.min(end_block - block) } else { 1 };
            self.read(block, count, buffer)?;

            // Look for the fingerprints that are below the first one of the next block.
            let buffered_count = match self.index.get(block + count) {
                Some(next) => wanted.partition_point(|(fingerprint, _)| *fingerprint < next.first),
                None => wanted.len(),
            };
            let (in_buffer, later) = wanted.split_at(buffered_count);
            merge_join(in_buffer, buffer, found);

            // Skip to the block that may contain the next wanted fingerprint.
            let Some(&(next_wanted, _)) = later.first() else { break };
            block += count;
            let ahead = &self.index[block..end_block];
            block += ahead.partition_point(|entry| entry.first <= next_wanted).saturating_sub(1);
            wanted = later;
        }
        Ok(())
    }
}

fn file_read(file: &AppendFile, from: u64, out: &mut [u64]) -> Result<(), DiskError> {
    file.read(from * size_of::<u64>() as u64, bytemuck::cast_slice_mut(out))
}

fn checksum(block: &[u64]) -> u64 {
    xxh3_64(bytemuck::cast_slice(block))
}

/// Calls `found` for each wanted fingerprint that is present. Both inputs are sorted.
fn merge_join(wanted: &[(u64, u32)], present: &[u64], found: &mut impl FnMut(u32)) {
    let mut position = 0;
    for &(fingerprint, number) in wanted {
        // Double the stride until it passes the fingerprint, and then search within that window.
        let mut stride = 1;
        while position + stride < present.len() && present[position + stride] < fingerprint {
            stride *= 2;
        }
        let window = &present[position..present.len().min(position + stride + 1)];
        position += window.partition_point(|other| *other < fingerprint);
        if present.get(position) == Some(&fingerprint) {
            found(number);
        }
    }
}

struct RunWriter {
    run: Run,
    block: Vec<u64>,
}

impl RunWriter {
    fn new(dir: &SpillDir, tier: u32) -> Result<Self, DiskError> {
        let file = dir.create_file("a run of fingerprints")?;
        let run = Run { file, index: Vec::new(), len: 0, tier };
        Ok(Self { run, block: Vec::with_capacity(BLOCK) })
    }

    /// Appends a fingerprint, which must be greater than the previous one.
    fn push(&mut self, fingerprint: u64) -> Result<(), DiskError> {
        if self.block.len() == BLOCK {
            self.close_block()?;
        }
        self.block.push(fingerprint);
        Ok(())
    }

    fn close_block(&mut self) -> Result<(), DiskError> {
        let Some(&first) = self.block.first() else { return Ok(()) };
        self.run.index.push(BlockIndex { first, checksum: checksum(&self.block) });
        self.run.len += self.block.len() as u64;
        self.run.file.append(bytemuck::cast_slice(&self.block))?;
        self.block.clear();
        Ok(())
    }

    fn finish(mut self) -> Result<Run, DiskError> {
        self.close_block()?;
        self.run.file.close()?;
        self.run.index.shrink_to_fit();
        Ok(self.run)
    }
}

/// Reads a sorted file of fingerprints from start to end.
struct RunReader<'a> {
    run: &'a Run,
    /// The next block to read.
    block: usize,
    buffer: Vec<u64>,
    at: usize,
}

impl<'a> RunReader<'a> {
    fn new(run: &'a Run) -> Result<Self, DiskError> {
        let mut reader = Self { run, block: 0, buffer: Vec::new(), at: 0 };
        reader.refill()?;
        Ok(reader)
    }

    fn refill(&mut self) -> Result<(), DiskError> {
        self.at = 0;
        self.buffer.clear();
        if self.block < self.run.index.len() {
            self.run.read(self.block, WINDOW, &mut self.buffer)?;
            self.block += WINDOW;
        }
        Ok(())
    }

    fn head(&self) -> Option<u64> {
        self.buffer.get(self.at).copied()
    }

    fn advance(&mut self) -> Result<(), DiskError> {
        self.at += 1;
        if self.at == self.buffer.len() { self.refill() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn duplicates_are_the_candidates_in_a_run() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = SpillDir::open(folder.path(), Quota::default()).expect("a scratch folder");
        let mut runs = Runs::new(8);
        let mut thirds: Vec<u64> = (0..3000).step_by(3).map(mix).map(nonzero).collect();
        thirds.sort_unstable();
        runs.write([&thirds[..]].into_iter(), &dir).expect("disk space");
        let mut candidates = Candidates::default();
        let mut links = Links::default();
        (0..3000).for_each(|n| links.push(n, 7));
        candidates.append((0..3000).map(mix), &links);
        for threads in [1, 3] {
            let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build();
            let pool = pool.ok().filter(|_| threads > 1);
            let duplicates = candidates.find_duplicates(&runs, pool.as_ref()).expect("runs");
            // This also tests the fingerprint `mix(0)`, which is 0 and is therefore stored as 1.
            assert!((0..3000).all(|n| duplicates.contains(n) == (n % 3 == 0)));
        }
    }

    /// Writes the numbers `mix(n)` in runs of length `each`. Some numbers are written twice.
    fn written(runs: &mut Runs, dir: &SpillDir, count: u64, each: u64) -> BTreeSet<u64> {
        let mut all = BTreeSet::new();
        for from in (0..count).step_by(each as usize) {
            let twice = (from / 2..from).step_by(2).take(100);
            let some: BTreeSet<u64> = (from..from + each).chain(twice).map(mix).collect();
            let sorted: Vec<u64> = some.iter().copied().collect();
            let (low, high) = sorted.split_at(sorted.len() / 3);
            runs.write([low, high].into_iter(), dir).expect("disk space");
            all.extend(some);
        }
        all
    }

    fn found(runs: &Runs, wanted: &[u64]) -> BTreeSet<u64> {
        let mut wanted: Vec<(u64, u32)> = wanted.iter().copied().zip(0..).collect();
        wanted.sort_unstable();
        let by_number: std::collections::BTreeMap<u32, u64> =
            wanted.iter().map(|(f, n)| (*n, *f)).collect();
        let mut found = BTreeSet::new();
        runs.find(&wanted, &mut Vec::new(), |n| {
            found.insert(by_number[&n]);
        })
        .expect("runs");
        found
    }

    #[test]
    fn runs_agree_with_a_btree_set() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = SpillDir::open(folder.path(), Quota::default()).expect("a scratch folder");
        for (fan_in, count, each) in [(2, 900, 100), (3, 60_000, 5_000), (8, 40_000, 20_000)] {
            let mut runs = Runs::new(fan_in);
            let all = written(&mut runs, &dir, count, each);
            for sparse in [1, 7, 1000, 50_000] {
                let wanted: Vec<u64> = (0..2 * count).step_by(sparse).map(mix).collect();
                let known = wanted.iter().copied().filter(|wanted| all.contains(wanted));
                assert_eq!(found(&runs, &wanted), known.collect(), "{fan_in} {sparse}");
            }
            let ends = [0, 1, *all.first().expect("some"), *all.last().expect("some"), u64::MAX];
            assert!(found(&runs, &ends).len() >= 2);
            assert!(found(&runs, &[]).is_empty());
        }
    }

    #[test]
    fn the_greatest_fingerprint_is_found() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = SpillDir::open(folder.path(), Quota::default()).expect("a scratch folder");
        let mut runs = Runs::new(8);
        let all: Vec<u64> = (0..3 * BLOCK as u64).rev().map(|n| u64::MAX - n).collect();
        runs.write([&all[..]].into_iter(), &dir).expect("disk space");
        assert_eq!(found(&runs, &all).len(), all.len());
    }

    #[test]
    fn merging_keeps_runs_few_and_fingerprints_once() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = SpillDir::open(folder.path(), Quota::default()).expect("a scratch folder");
        let mut runs = Runs::new(2);
        let all = written(&mut runs, &dir, 3200, 100);
        assert_eq!(runs.all.len(), 1);
        assert_eq!(runs.all[0].len, all.len() as u64);
    }

    #[test]
    fn a_corrupt_run_is_detected() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = SpillDir::open(folder.path(), Quota::default()).expect("a scratch folder");
        let mut runs = Runs::new(8);
        runs.write([&[1, 2, 3][..]].into_iter(), &dir).expect("disk space");
        runs.all[0].index[0].checksum ^= 1;
        let result = runs.find(&[(2, 0)], &mut Vec::new(), |_| {});
        let error = result.expect_err("checksum mismatch").to_string();
        assert!(error.contains("can't verify a run of fingerprints"), "{error}");
    }
}
