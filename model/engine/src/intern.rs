//! Concurrent interning: each distinct value is stored once and identified by a small number.
//!
//! A value's number depends on thread timing, but its fingerprint ([`Entry::mark`]) does not.
//! Anything that must be deterministic, such as state fingerprints and sort orders, is therefore
//! built from fingerprints.

use std::hash::Hash;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use hashbrown::HashTable;

use crate::fingerprint::{mix, of_value};

const SHARDS: usize = 32;

/// An interned value.
#[derive(Debug)]
pub struct Entry<T> {
    /// The single stored copy.
    pub value: T,
    /// The value's fingerprint, which is its seeded hash. If two hashes collide, the value that is
    /// interned later gets a different fingerprint.
    pub mark: u64,
    /// The number that [`Interner::intern`] returns for the value.
    pub number: u32,
}

/// A thread-safe set of values, each with a number and a fingerprint.
#[derive(Debug)]
pub struct Interner<T> {
    seed: u64,
    /// The hash and the number of each value, in shards that are locked separately.
    numbers: Vec<Mutex<HashTable<(u64, u32)>>>,
    entries: boxcar::Vec<Entry<T>>,
    /// Whether two unequal values have had the same hash.
    ambiguous: AtomicBool,
}

/// Converts an index to a number. The top bit stays free, because some users pack a number and a
/// flag into one word.
fn number_of(index: usize) -> u32 {
    let number = u32::try_from(index).ok().filter(|number| number >> 31 == 0);
    number.expect("fewer than 2,147,483,648 distinct values")
}

impl<T: Hash + PartialEq> Interner<T> {
    /// An empty interner whose fingerprints use this seed.
    pub fn new(seed: u64) -> Self {
        let numbers = (0..SHARDS).map(|_| Mutex::default()).collect();
        Self { seed, numbers, entries: boxcar::Vec::new(), ambiguous: AtomicBool::new(false) }
    }

    /// Returns the number of a value, storing the value if it is new.
    ///
    /// Unequal values with equal hashes get different fingerprints, in order of arrival. An
    /// incomplete `Hash` therefore costs determinism, but never loses a state.
    pub fn intern(&self, value: T) -> u32 {
        let hash = of_value(&value, self.seed);
        // Equal values have the same shard, and its lock is held to the end, so two threads cannot
        // both add a value. All hashes in a shard agree in their low bits, so its table is keyed by
        // `mix(hash)`, which scrambles them.
        let shard = &self.numbers[hash as usize % SHARDS];
        let mut numbers = shard.lock().expect("not poisoned");
        let matches = |&(stored_hash, number): &(u64, u32)| {
            stored_hash == hash && self.get(number).value == value
        };
        if let Some(&(_, number)) = numbers.find(mix(hash), matches) {
            return number;
        }

        // The value is new. If unequal values have the same hash, derive another fingerprint from
        // their count.
        let collisions =
            numbers.iter_hash(mix(hash)).filter(|(stored_hash, _)| *stored_hash == hash).count()
                as u64;
        let mark = if collisions == 0 {
            hash
        } else {
            self.ambiguous.store(true, Relaxed);
            mix(hash ^ collisions.wrapping_mul(0x9e37_79b9))
        };

        let index =
            self.entries.push_with(|position| Entry { value, mark, number: number_of(position) });
        let number = number_of(index);
        numbers.insert_unique(mix(hash), (hash, number), |&(stored_hash, _)| mix(stored_hash));
        number
    }

    /// Looks up a number that [`Self::intern`] returned.
    #[inline]
    pub fn get(&self, number: u32) -> &Entry<T> {
        &self.entries[number as usize]
    }

    /// Whether hashes collided, so that some fingerprints depend on the order of arrival.
    pub fn is_ambiguous(&self) -> bool {
        self.ambiguous.load(Relaxed)
    }

    /// The number of distinct values.
    pub fn len(&self) -> usize {
        self.entries.count()
    }

    /// Whether nothing has been interned.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Memory in use, in bytes, without heap memory that the values own.
    pub fn bytes(&self) -> u64 {
        (self.len() * (size_of::<Entry<T>>() + 2 * size_of::<(u64, u32)>())) as u64
    }
}
