//! The visited set: an open-addressing table of fingerprints.
//!
//! The table is split into [`SHARDS`] shards by the highest bits of the fingerprint. Each shard
//! grows independently by a third, in place while it has address space, so memory never doubles
//! during growth. A slot has 8 bytes and the load factor is between 0.56 and 0.75, so a state takes
//! 11 to 14 bytes.

use std::sync::Mutex;

use crate::memory::{Words, prefetch};

const SHARD_BITS: u32 = 4;

pub const SHARDS: usize = 1 << SHARD_BITS;

const INITIAL_SLOTS: usize = 512;

/// The number of slots for which a new shard reserves address space. Unused slots take no memory.
const RESERVED: usize = 1 << 17;

/// A shard that outgrows its address space reserves this multiple of its capacity.
const RESERVE_FACTOR: usize = 8;

/// Allocating memory for the visited set failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfMemory;

#[derive(Debug)]
pub struct VisitedSet {
    shards: Vec<Mutex<Shard>>,
}

impl VisitedSet {
    pub fn new() -> Result<Self, OutOfMemory> {
        let shards = (0..SHARDS).map(|_| Shard::new(INITIAL_SLOTS).map(Mutex::new));
        Ok(Self { shards: shards.collect::<Result<_, _>>()? })
    }

    /// The shards, indexed by [`shard_of`].
    pub fn shards(&self) -> &[Mutex<Shard>] {
        &self.shards
    }

    /// Returns the shards without locking them.
    pub fn shards_mut(&mut self) -> impl Iterator<Item = &mut Shard> {
        self.shards.iter_mut().map(|shard| shard.get_mut().expect("not poisoned"))
    }

    /// Inserts a fingerprint, and returns whether it was new.
    pub fn insert(&mut self, fingerprint: u64) -> Result<bool, OutOfMemory> {
        let shard = self.shards[shard_of(fingerprint)].get_mut().expect("not poisoned");
        shard.insert(fingerprint)
    }

    pub fn len(&self) -> usize {
        self.each(|shard| shard.len).sum()
    }

    /// Memory in use, in bytes.
    pub fn bytes(&self) -> u64 {
        self.each(Shard::bytes).sum()
    }

    /// Returns the peak memory needed to insert `more[n]` fingerprints into each shard n, if up to
    /// `threads` shards reallocate at once.
    pub fn bytes_with(&self, more: &[usize; SHARDS], threads: usize) -> u64 {
        let mut slots = 0;
        // A shard that outgrows its address space is copied, so its old slots briefly count too.
        let mut largest_copy = 0;
        for (shard, more) in self.shards.iter().zip(more) {
            let shard = shard.lock().expect("not poisoned");
            let capacity = shard.capacity_with(*more);
            slots += capacity;
            if capacity > shard.words.as_slice().len() {
                // A shard grows by a third, so it had three quarters of the new capacity.
                largest_copy = largest_copy.max(capacity / 4 * 3);
            }
        }
        ((slots + largest_copy * threads.min(SHARDS)) * size_of::<u64>()) as u64
    }

    fn each<T>(&self, of: impl Fn(&Shard) -> T) -> impl Iterator<Item = T> {
        self.shards.iter().map(move |shard| of(&shard.lock().expect("not poisoned")))
    }
}

/// One shard of the visited set. It is aligned to a pair of cache lines to avoid false sharing.
#[derive(Debug)]
#[repr(align(128))]
pub struct Shard {
    /// The slots. Only the first `capacity` are in use, and the rest are zero.
    words: Words,
    capacity: usize,
    len: usize,
}

#[inline]
pub const fn shard_of(fingerprint: u64) -> usize {
    (fingerprint >> (u64::BITS - SHARD_BITS)) as usize
}

/// The first slot to probe. Monotonic in the fingerprint, so that rehashing is sequential.
#[inline]
const fn ideal_slot(fingerprint: u64, capacity: usize) -> usize {
    (((fingerprint << SHARD_BITS) as u128 * capacity as u128) >> u64::BITS) as usize
}

/// Maps fingerprint 0 to 1, because 0 marks an empty slot.
#[inline]
pub const fn nonzero(fingerprint: u64) -> u64 {
    if fingerprint == 0 { 1 } else { fingerprint }
}

impl Shard {
    fn new(capacity: usize) -> Result<Self, OutOfMemory> {
        let words = Words::zeroed(capacity.max(RESERVED)).map_err(|_| OutOfMemory)?;
        Ok(Self { words, capacity, len: 0 })
    }

    #[inline]
    fn slots(&self) -> &[u64] {
        &self.words.as_slice()[..self.capacity]
    }

    #[inline]
    fn slots_mut(&mut self) -> &mut [u64] {
        &mut self.words.as_mut_slice()[..self.capacity]
    }

    /// Inserts a fingerprint, and returns whether it was new.
    #[inline]
    pub fn insert(&mut self, fingerprint: u64) -> Result<bool, OutOfMemory> {
        self.reserve(1)?;
        let fresh = insert_into(self.slots_mut(), nonzero(fingerprint));
        self.len += usize::from(fresh);
        Ok(fresh)
    }

    /// Grows the shard so that `more` inserts fit.
    #[inline]
    pub fn reserve(&mut self, more: usize) -> Result<(), OutOfMemory> {
        while self.len + more > self.capacity / 4 * 3 {
            self.grow()?;
        }
        Ok(())
    }

    /// Returns a handle for fast inserts. Call [`Self::reserve`] first.
    pub fn open(&mut self) -> ReservedShard<'_> {
        ReservedShard { slots: &mut self.words.as_mut_slice()[..self.capacity], len: &mut self.len }
    }

    /// Increases the capacity by a third, and moves every fingerprint to its new slot.
    #[cold]
    fn grow(&mut self) -> Result<(), OutOfMemory> {
        let old_capacity = self.capacity;
        let capacity = old_capacity + old_capacity / 3;
        if capacity > self.words.as_slice().len() {
            // Reserve address space for later growth too, or else only what is needed now.
            let words = Words::zeroed(capacity.saturating_mul(RESERVE_FACTOR));
            let mut words = words.or_else(|_| Words::zeroed(capacity)).map_err(|_| OutOfMemory)?;
            words.advise_huge_pages(capacity);
            words.as_mut_slice()[..old_capacity].copy_from_slice(self.slots());
            self.words = words;
        }
        self.words.advise_huge_pages(capacity);
        self.capacity = capacity;

        let slots = self.slots_mut();
        // Write to the new slots although they are already zero. Reading a fresh page before
        // writing it would cause two page faults, and the second interrupts all other threads.
        slots[old_capacity..].fill(0);

        // Rehash in place from the end, so that entries move into the part that is already done.
        // Those that would move backwards or wrap around are reinserted afterwards.
        let mut deferred = Vec::new();
        for from in (0..old_capacity).rev() {
            let fingerprint = std::mem::take(&mut slots[from]);
            if fingerprint == 0 {
                continue;
            }
            // The slots below `from` still have their old entries, which are about to leave. An
            // entry that probed past them could not be found again once they are empty.
            let mut to = ideal_slot(fingerprint, capacity);
            if to < from {
                deferred.push(fingerprint);
                continue;
            }
            while to < capacity && slots[to] != 0 {
                to += 1;
            }
            match slots.get_mut(to) {
                Some(slot) => *slot = fingerprint,
                None => deferred.push(fingerprint),
            }
        }
        for fingerprint in deferred {
            insert_into(slots, fingerprint);
        }
        Ok(())
    }

    /// The capacity after `more` inserts.
    fn capacity_with(&self, more: usize) -> usize {
        let mut capacity = self.capacity;
        while self.len + more > capacity / 4 * 3 {
            capacity += capacity / 3;
        }
        capacity
    }

    /// Sorts the fingerprints in place. Afterwards the shard must be cleared.
    pub fn sort(&mut self) -> &[u64] {
        let slots = self.slots_mut();
        // Move the fingerprints to the front. Without a branch, an empty slot is copied too, and
        // then overwritten.
        let mut len = 0;
        for index in 0..slots.len() {
            slots[len] = slots[index];
            len += usize::from(slots[index] != 0);
        }
        slots[..len].sort_unstable();
        &slots[..len]
    }

    /// Empties the shard, and keeps its capacity.
    pub fn clear(&mut self) {
        self.slots_mut().fill(0);
        self.len = 0;
    }

    fn bytes(&self) -> u64 {
        size_of_val(self.slots()) as u64
    }
}

/// A shard with reserved capacity, whose inserts need no growth check.
#[derive(Debug)]
pub struct ReservedShard<'a> {
    slots: &'a mut [u64],
    len: &'a mut usize,
}

impl ReservedShard<'_> {
    #[inline]
    pub fn prefetch(&self, fingerprint: u64) {
        let index = ideal_slot(nonzero(fingerprint), self.slots.len());
        prefetch(&self.slots[index]);
        // Probing often runs into the next cache line.
        prefetch(&self.slots[(index + 6).min(self.slots.len() - 1)]);
    }

    /// Inserts a fingerprint, and returns whether it was new.
    #[inline]
    pub fn insert(&mut self, fingerprint: u64) -> bool {
        let fresh = insert_into(self.slots, nonzero(fingerprint));
        *self.len += usize::from(fresh);
        fresh
    }
}

/// Inserts a nonzero fingerprint by linear probing, and returns whether it was new.
#[inline]
fn insert_into(slots: &mut [u64], fingerprint: u64) -> bool {
    let mut index = ideal_slot(fingerprint, slots.len());
    loop {
        match slots[index] {
            0 => {
                slots[index] = fingerprint;
                return true;
            }
            present if present == fingerprint => return false,
            _ => index = if index + 1 == slots.len() { 0 } else { index + 1 },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn inserts_agree_with_a_btree_set() {
        let table = VisitedSet::new().expect("memory");
        let mut plain = BTreeSet::new();
        for n in 0..if cfg!(miri) { 2_000 } else { 300_000 } {
            let fingerprint = mix(n % 200_000);
            let mut shard = table.shards()[shard_of(fingerprint)].lock().expect("a shard");
            let fresh = plain.insert(fingerprint);
            if n % 2 == 0 {
                assert_eq!(shard.insert(fingerprint), Ok(fresh));
            } else {
                shard.reserve(1).expect("memory");
                shard.open().prefetch(fingerprint);
                assert_eq!(shard.open().insert(fingerprint), fresh);
            }
        }
        let of = |shard: &Mutex<Shard>| shard.lock().expect("a shard").slots().to_vec();
        let all = table.shards().iter().flat_map(of).filter(|slot| *slot != 0);
        // The table stores the fingerprint 0 as 1, and `mix(0)` is 0.
        let plain: BTreeSet<u64> = plain.into_iter().map(nonzero).collect();
        assert_eq!(all.collect::<BTreeSet<_>>(), plain);
    }

    #[test]
    fn it_predicts_its_size_and_sorts() {
        let mut table = VisitedSet::new().expect("memory");
        let all: Vec<u64> = (0..if cfg!(miri) { 2_000 } else { 50_000 }).map(mix).collect();
        let mut more = [0; SHARDS];
        for fingerprint in &all {
            more[shard_of(*fingerprint)] += 1;
        }
        let predicted = table.bytes_with(&more, 0);
        for fingerprint in &all {
            assert_eq!(table.insert(*fingerprint), Ok(true));
        }
        assert_eq!((predicted, table.len()), (table.bytes(), all.len()));
        assert_eq!(table.bytes_with(&[0; SHARDS], 64), table.bytes());
        let sorted: BTreeSet<u64> = all.iter().copied().map(nonzero).collect();
        let shards = table.shards_mut().flat_map(|shard| shard.sort().to_vec());
        assert_eq!(shards.collect::<Vec<_>>(), sorted.into_iter().collect::<Vec<_>>());
        table.shards_mut().for_each(Shard::clear);
        assert_eq!((table.len(), table.bytes()), (0, predicted));
        assert_eq!(table.insert(all[3]), Ok(true));
    }

    #[test]
    fn probing_wraps_around() {
        let mut shard = Shard::new(INITIAL_SLOTS).expect("memory");
        for n in 0..300 {
            assert_eq!(shard.insert(u64::MAX - n), Ok(true));
            assert_eq!(shard.insert(u64::MAX - n), Ok(false));
        }
    }
}
