//! A bounded cache whose keys are sums of fingerprints.
//!
//! One thread uses it to memoize answers that depend on only a part of a state. A key is already a
//! good hash, so its low bits select a *set* of two entries. An insert evicts the older of the two.

use std::num::Wrapping;

use crate::memory::prefetch;

/// A sum of fingerprints of parts of a state. Keys collide as rarely as state fingerprints do.
pub type Key = Wrapping<u64>;

/// A two-way set-associative cache that grows with use, up to `max` entries.
pub struct Cache<V> {
    /// The newer entry of a set comes first. Key 0 marks an empty entry.
    sets: Vec<Set<V>>,
    /// The number of inserts so far. The table doubles when this exceeds the number of sets.
    inserted: usize,
    max: usize,
}

#[derive(Clone, Copy, Default)]
#[repr(C, align(32))]
struct Set<V> {
    keys: [Key; 2],
    values: [V; 2],
}

impl<V: Copy + Default> Cache<V> {
    pub fn new(max: usize) -> Self {
        Self { sets: vec![Set::default(); 8], inserted: 0, max }
    }

    #[inline]
    fn index(&self, key: Key) -> usize {
        key.0 as usize & self.sets.len().wrapping_sub(1)
    }

    #[inline]
    pub fn prefetch(&self, key: Key) {
        let set = &self.sets[self.index(key)];
        prefetch(set);
        if size_of_val(set) > 64 {
            prefetch(&set.values[1]);
        }
    }

    #[inline]
    pub fn get(&self, key: Key) -> Option<&V> {
        let set = &self.sets[self.index(key)];
        // Choose between the set's two entries without a branch.
        let way = usize::from(set.keys[0] != key);
        (set.keys[way] == key).then_some(&set.values[way])
    }

    pub fn insert(&mut self, key: Key, value: V) {
        self.inserted += 1;
        if self.inserted > self.sets.len() && 2 * self.sets.len() < self.max {
            // Double the table by appending a copy of it. No rehashing is needed, because each
            // entry is then in both of the sets that its key can map to.
            self.sets.extend_from_within(..);
        }

        let index = self.index(key);
        let set = &mut self.sets[index];
        // The new entry takes the first place, and one old entry is kept in second place. That is
        // the old first one, unless it has this key and is replaced.
        let kept = usize::from(set.keys[0] == key);
        *set = Set { keys: [key, set.keys[kept]], values: [value, set.values[kept]] };
    }
}
