//! The frontier: the states of one level, stored in blocks, in memory or on disk.
//!
//! A [`Frontier`] collects the next level, and becomes a [`Queue`] when that level is expanded.
//!
//! Once fingerprints have been spilled, a state that looks new is *unconfirmed* until a batched
//! lookup on disk has shown whether it is a duplicate. Unconfirmed states are always at the end of
//! the frontier.

use std::collections::VecDeque;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::disk::{AppendFile, DiskError, SpillDir};
use crate::space::apply_edits;

/// Consecutive states of a level.
#[derive(Clone, Debug, Default)]
pub struct Block {
    words: Vec<u32>,
    /// Where each row ends.
    ends: Vec<u32>,
}

impl Block {
    /// Creates an empty block. `words` is the expected length of a row.
    pub fn with_capacity(rows: usize, words: usize) -> Self {
        Self { words: Vec::with_capacity(rows * words), ends: Vec::with_capacity(rows) }
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    #[inline]
    pub fn push(&mut self, row: &[u32]) {
        self.words.extend_from_slice(row);
        self.ends.push(self.words.len() as u32);
    }

    /// Appends the row that results from applying `edits` to `before`. The edits set, insert and
    /// remove words.
    #[inline]
    pub fn push_edited(&mut self, before: &[u32], edits: &[u32]) {
        apply_edits(edits, before, &mut self.words);
        self.ends.push(self.words.len() as u32);
    }

    #[inline]
    pub fn row(&self, n: usize) -> &[u32] {
        let start = if n == 0 { 0 } else { self.ends[n - 1] };
        &self.words[start as usize..self.ends[n] as usize]
    }

    fn append(&mut self, other: &Self) {
        let shift = self.words.len() as u32;
        self.words.extend_from_slice(&other.words);
        self.ends.extend(other.ends.iter().map(|end| end + shift));
    }

    /// Keeps the states whose index satisfies `keep`.
    pub fn retain(&mut self, mut keep: impl FnMut(usize) -> bool) {
        let all = std::mem::take(self);
        for n in (0..all.len()).filter(|n| keep(*n)) {
            self.push(all.row(n));
        }
    }

    /// Returns the end offset of each row, and the concatenated rows.
    pub fn parts(&self) -> (&[u32], &[u32]) {
        (&self.ends, &self.words)
    }

    pub fn from_parts(ends: Vec<u32>, words: Vec<u32>) -> Self {
        Self { words, ends }
    }

    pub fn bytes(&self) -> u64 {
        (size_of::<u32>() * (self.words.capacity() + self.ends.capacity())) as u64
    }
}

/// The states of the next level, in discovery order.
#[derive(Debug, Default)]
pub struct Frontier {
    blocks: Vec<StoredBlock>,
    len: u64,
    /// Heap memory owned by the blocks.
    heap_bytes: u64,
    /// The number of leading blocks whose states need no further check for duplicates on disk.
    confirmed: usize,
    /// The number of leading blocks that were written to the file.
    written: usize,
    file: Option<AppendFile>,
}

/// Two adjacent blocks are merged if the result has at most this many states.
const MAX_MERGED_STATES: usize = 128;

impl Frontier {
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn states_in_memory(&self) -> usize {
        self.blocks[self.written..].iter().map(StoredBlock::len).sum()
    }

    /// Appends a block of states, which count as unconfirmed. An empty block is dropped.
    pub fn push(&mut self, block: Block) {
        self.len += block.len() as u64;
        // A small block is merged into the last one, but not into a confirmed one, because a block
        // is confirmed as a whole.
        let is_last_unconfirmed = self.blocks.len() > self.confirmed;
        match self.blocks.last_mut() {
            Some(StoredBlock::InMemory(last))
                if is_last_unconfirmed && last.len() + block.len() <= MAX_MERGED_STATES =>
            {
                self.heap_bytes -= last.bytes();
                last.append(&block);
                self.heap_bytes += last.bytes();
            }
            _ if block.len() > 0 => {
                self.heap_bytes += block.bytes();
                self.blocks.push(StoredBlock::InMemory(block));
            }
            _ => {}
        }
    }

    /// Marks all states added so far as checked for duplicates.
    pub fn confirm_all(&mut self) {
        self.confirmed = self.blocks.len();
    }

    /// Applies the result of a check for duplicates: keeps the n-th unconfirmed state if `keep(n)`
    /// is true, and drops it otherwise.
    ///
    /// The unconfirmed blocks are taken off the end, filtered, and put back one by one. The totals
    /// `len`, `heap_bytes` and `written` lose each block and regain what remains of it. A block on
    /// disk is not rewritten, and only notes which of its states are dropped.
    pub fn confirm_where(&mut self, mut keep: impl FnMut(usize) -> bool) {
        let unconfirmed = self.blocks.split_off(self.confirmed);
        let written_before = self.written;
        self.written = written_before.min(self.confirmed);

        // The number of unconfirmed states in the blocks before `stored`.
        let mut states_before = 0;
        for (block_index, mut stored) in (self.confirmed..).zip(unconfirmed) {
            let len = stored.len();
            self.heap_bytes -= stored.bytes();
            self.len -= len as u64;
            stored.retain(|n| keep(states_before + n));
            states_before += len;

            // Put the block back, unless all of its states were duplicates.
            match stored {
                StoredBlock::InMemory(block) => self.push(block),
                StoredBlock::OnDisk(spilled) if spilled.len() > 0 => {
                    self.len += spilled.len() as u64;
                    self.heap_bytes += spilled.bytes();
                    // The blocks on disk come first, so `written` is again the length of that
                    // prefix.
                    if block_index < written_before {
                        self.written += 1;
                    }
                    self.blocks.push(StoredBlock::OnDisk(spilled));
                }
                StoredBlock::OnDisk(_) => {}
            }
        }
        self.confirm_all();
    }

    /// Moves all blocks to disk.
    pub fn spill(&mut self, dir: &SpillDir) -> Result<(), DiskError> {
        for stored in &mut self.blocks[self.written..] {
            self.heap_bytes -= stored.bytes();
            stored.spill(dir, &mut self.file)?;
            self.heap_bytes += stored.bytes();
            self.written += 1;
        }
        Ok(())
    }

    pub fn into_queue(self) -> Queue {
        let never_spilled = self.blocks.len() - self.written;
        let Self { blocks, len, heap_bytes, file, .. } = self;
        Queue {
            blocks: blocks.into(),
            next_in_block: 0,
            next_in_level: 0,
            left: len,
            heap_bytes,
            never_spilled,
            file,
        }
    }

    pub fn bytes(&self) -> u64 {
        let blocks = self.blocks.capacity() * size_of::<StoredBlock>();
        self.heap_bytes + blocks as u64 + self.file.as_ref().map_or(0, AppendFile::bytes)
    }
}

/// The states of the current level that have not been expanded yet.
#[derive(Debug, Default)]
pub struct Queue {
    blocks: VecDeque<StoredBlock>,
    /// The index of the next state within the first block.
    next_in_block: usize,
    /// The index of the next state within the level.
    next_in_level: u32,
    left: u64,
    /// Heap memory owned by the blocks.
    heap_bytes: u64,
    /// The number of blocks at the back of the queue that have never been spilled to disk.
    never_spilled: usize,
    file: Option<AppendFile>,
}

/// Consecutive states of one block.
#[derive(Clone, Debug)]
pub struct BlockSlice<'a> {
    pub block: &'a Block,
    pub range: Range<usize>,
    /// The index that the slice's first state has within its level.
    pub first: u32,
}

impl BlockSlice<'_> {
    /// The row of the state with this index within the level.
    #[inline]
    pub fn row_of(&self, index: u32) -> &[u32] {
        self.block.row(self.range.start + (index - self.first) as usize)
    }
}

impl Queue {
    pub fn left(&self) -> u64 {
        self.left
    }

    /// Loads at least the next `count` states. Returns how much memory they take.
    pub fn load(&mut self, count: usize) -> Result<u64, DiskError> {
        // Blocks are loaded whole, so count from the start of the first one.
        let mut count = count + self.next_in_block;
        let mut bytes = 0;
        for stored in &mut self.blocks {
            self.heap_bytes -= stored.bytes();
            let loaded = stored.load(self.file.as_ref());
            self.heap_bytes += stored.bytes();
            loaded?;
            bytes += stored.bytes();
            if stored.len() >= count {
                break;
            }
            count -= stored.len();
        }
        Ok(bytes)
    }

    /// Spills blocks, except those that hold the next `keep` states or were spilled before.
    pub fn spill(&mut self, keep: usize, dir: &SpillDir) -> Result<(), DiskError> {
        // Count the blocks at the front that must stay in memory.
        let mut kept = 0;
        let mut states = 0;
        while kept < self.blocks.len() && states < self.next_in_block + keep {
            states += self.blocks[kept].len();
            kept += 1;
        }
        // Only the last `never_spilled` blocks are eligible.
        let kept = kept.max(self.blocks.len().saturating_sub(self.never_spilled));

        for stored in self.blocks.range_mut(kept..) {
            self.heap_bytes -= stored.bytes();
            stored.spill(dir, &mut self.file)?;
            self.heap_bytes += stored.bytes();
        }
        self.never_spilled = 0;
        Ok(())
    }

    /// Returns the next `count` states, one slice per block. Stops early at a block that is on
    /// disk.
    pub fn slices(&self, mut count: usize) -> Vec<BlockSlice<'_>> {
        let mut slices = Vec::new();
        let mut from = self.next_in_block;
        let mut first = self.next_in_level;
        for stored in &self.blocks {
            let StoredBlock::InMemory(block) = stored else { break };
            let to = block.len().min(from + count);
            slices.push(BlockSlice { block, range: from..to, first });
            count -= to - from;
            first += (to - from) as u32;
            from = 0;
            if count == 0 {
                break;
            }
        }
        slices
    }

    /// Removes the first `visited` states from the queue.
    pub fn advance(&mut self, visited: usize) {
        self.left -= visited as u64;
        self.next_in_level += visited as u32;
        self.next_in_block += visited;
        while let Some(stored) = self.blocks.front()
            && self.next_in_block >= stored.len()
        {
            self.next_in_block -= stored.len();
            self.heap_bytes -= stored.bytes();
            self.blocks.pop_front();
        }
        self.never_spilled = self.never_spilled.min(self.blocks.len());
    }

    pub fn bytes(&self) -> u64 {
        let blocks = self.blocks.capacity() * size_of::<StoredBlock>();
        self.heap_bytes + blocks as u64 + self.file.as_ref().map_or(0, AppendFile::bytes)
    }
}

/// A block of a level.
#[derive(Debug)]
enum StoredBlock {
    InMemory(Block),
    OnDisk(SpilledBlock),
}

/// Where a block is in the level's file.
#[derive(Debug)]
struct SpilledBlock {
    offset: u64,
    states: u32,
    words: u32,
    checksum: u64,
    /// How many of the block's states were not dropped.
    left: u32,
    /// One bit per state: whether it was dropped as a duplicate. `None` if none was.
    dropped: Option<Box<[u64]>>,
}

fn checksum(ends: &[u32], words: &[u32]) -> u64 {
    let ends = xxh3_64_with_seed(bytemuck::cast_slice(ends), 0);
    xxh3_64_with_seed(bytemuck::cast_slice(words), ends)
}

impl SpilledBlock {
    fn len(&self) -> usize {
        self.left as usize
    }

    fn bytes(&self) -> u64 {
        self.dropped.as_ref().map_or(0, |dropped| size_of_val::<[u64]>(dropped)) as u64
    }

    /// Keeps the states whose index satisfies `keep`. This method is called at most once, when the
    /// block's states are checked for duplicates.
    fn retain(&mut self, mut keep: impl FnMut(usize) -> bool) {
        assert!(self.dropped.is_none(), "a block is confirmed only once");
        let mut dropped = vec![0; (self.states as usize).div_ceil(64)];
        for n in (0..self.states as usize).filter(|n| !keep(*n)) {
            dropped[n / 64] |= 1 << (n % 64);
            self.left -= 1;
        }
        self.dropped = (self.left < self.states).then(|| dropped.into());
    }

    fn read(&self, file: &AppendFile) -> Result<Block, DiskError> {
        let mut ends = vec![0; self.states as usize];
        let mut words = vec![0; self.words as usize];
        file.read(self.offset, bytemuck::cast_slice_mut(&mut ends))?;
        let after_ends = self.offset + size_of_val::<[u32]>(&ends) as u64;
        file.read(after_ends, bytemuck::cast_slice_mut(&mut words))?;
        if checksum(&ends, &words) != self.checksum {
            return Err(file.corrupted());
        }

        let mut block = Block::from_parts(ends, words);
        if let Some(dropped) = &self.dropped {
            block.retain(|n| dropped[n / 64] & 1 << (n % 64) == 0);
        }
        Ok(block)
    }
}

impl StoredBlock {
    fn len(&self) -> usize {
        match self {
            Self::InMemory(block) => block.len(),
            Self::OnDisk(spilled) => spilled.len(),
        }
    }

    /// Keeps the states whose index satisfies `keep`.
    fn retain(&mut self, mut keep: impl FnMut(usize) -> bool) {
        match self {
            Self::InMemory(block) if (0..block.len()).all(&mut keep) => {}
            Self::InMemory(block) => block.retain(keep),
            Self::OnDisk(spilled) => spilled.retain(keep),
        }
    }

    fn load(&mut self, file: Option<&AppendFile>) -> Result<(), DiskError> {
        if let Self::OnDisk(spilled) = self {
            *self = Self::InMemory(spilled.read(file.expect("a block on disk has a file"))?);
        }
        Ok(())
    }

    /// Appends the block to the file, creating the file if necessary.
    fn spill(&mut self, dir: &SpillDir, file: &mut Option<AppendFile>) -> Result<(), DiskError> {
        let Self::InMemory(block) = self else { return Ok(()) };
        if file.is_none() {
            *file = Some(dir.create_file("the states of a level")?);
        }
        let file = file.as_mut().expect("it was just made");

        let (ends, words) = block.parts();
        let spilled = SpilledBlock {
            offset: file.len(),
            states: ends.len() as u32,
            words: words.len() as u32,
            checksum: checksum(ends, words),
            left: ends.len() as u32,
            dropped: None,
        };
        file.append(bytemuck::cast_slice(ends))?;
        file.append(bytemuck::cast_slice(words))?;
        *self = Self::OnDisk(spilled);
        Ok(())
    }

    /// Heap memory in use.
    fn bytes(&self) -> u64 {
        match self {
            Self::InMemory(block) => block.bytes(),
            Self::OnDisk(spilled) => spilled.bytes(),
        }
    }
}
