//! A bounded cache that the threads of a search fill together, and read without a lock.
//!
//! Each slot is written once. A half-full table is replaced by a larger copy or, at the size limit,
//! by an empty table. An entry that is added to a table after it was copied is lost, which only
//! means that it is computed again.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

use super::cache::Key;
use crate::memory::prefetch;

/// `Line` and `HalfLine` align a slot, so that a slot of at most that size lies in one cache line.
#[repr(align(64))]
pub struct Line;
#[repr(align(32))]
pub struct HalfLine;

/// The number of slots to probe. A new entry is dropped if all of them are occupied.
const PROBES: usize = 8;
/// The number of inserts after which a thread updates the entry count and checks for a newer table.
const BATCH: usize = 32;
const GROWTH: usize = 4;

/// A key and its value. The empty array takes no space, and gives the slot the alignment of `A`.
struct Slot<V, A>(OnceLock<(Key, V)>, [A; 0]);

type Table<V, A> = Arc<[Slot<V, A>]>;

fn table<V, A>(slots: usize) -> Table<V, A> {
    (0..slots).map(|_| Slot(OnceLock::new(), [])).collect()
}

/// Tries to insert an entry, and returns whether it was added.
fn put<V: Copy, A>(table: &[Slot<V, A>], key: Key, value: V) -> bool {
    // Use the first slot that is empty or has this key. If two threads race for an empty one, the
    // loser sees the winner's entry, and probes on unless that has the same key.
    let mut is_new = false;
    for probe in 0..PROBES {
        let slot = &table[(key.0 as usize).wrapping_add(probe) & (table.len() - 1)];
        let (found, _) = slot.0.get_or_init(|| {
            is_new = true;
            (key, value)
        });
        if *found == key {
            break;
        }
    }
    is_new
}

/// Holds the newest table, which has at most `max` slots.
pub struct SharedCache<V, A> {
    newest: Mutex<Table<V, A>>,
    entries: AtomicUsize,
    max: usize,
}

impl<V, A> SharedCache<V, A> {
    /// Creates a cache of at most `max` slots. `max` must be a power of two.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { newest: Mutex::new(table(4 * BATCH)), entries: AtomicUsize::new(0), max })
    }

    pub fn handle(self: &Arc<Self>) -> Handle<V, A> {
        let table = Arc::clone(&self.newest.lock().expect("not poisoned"));
        Handle { table, cache: Arc::clone(self), inserts: 0, added: 0 }
    }
}

/// One thread's handle to a [`SharedCache`].
pub struct Handle<V, A> {
    table: Table<V, A>,
    cache: Arc<SharedCache<V, A>>,
    inserts: usize,
    /// How many of this thread's entries are not yet in the shared count.
    added: usize,
}

impl<V: Copy, A> Handle<V, A> {
    #[inline]
    fn slot(&self, key: Key, probe: usize) -> &Slot<V, A> {
        &self.table[(key.0 as usize).wrapping_add(probe) & self.table.len().wrapping_sub(1)]
    }

    #[inline]
    pub fn prefetch(&self, key: Key) {
        prefetch(self.slot(key, 0));
        prefetch(self.slot(key, 1));
    }

    #[inline]
    pub fn get(&self, key: Key) -> Option<&V> {
        for probe in 0..PROBES {
            // Nothing is ever removed, so an empty slot ends the search.
            let (found, value) = self.slot(key, probe).0.get()?;
            if *found == key {
                return Some(value);
            }
        }
        None
    }

    /// Inserts an entry. If the key is already present, its old value is kept.
    pub fn insert(&mut self, key: Key, value: V) {
        if put(&self.table, key, value) {
            self.added += 1;
        }
        self.inserts += 1;
        if self.inserts.is_multiple_of(BATCH) {
            self.catch_up();
        }
    }

    /// Adds this thread's entries to the shared count, replaces the newest table if it is half
    /// full, and switches to the newest table.
    fn catch_up(&mut self) {
        let SharedCache { newest, entries, max } = &*self.cache;
        entries.fetch_add(std::mem::take(&mut self.added), Relaxed);

        // Do not block while another thread copies the table.
        let Ok(mut newest) = newest.try_lock() else { return };
        if entries.load(Relaxed) >= newest.len() / 2 {
            let next = table((newest.len() * GROWTH).min(*max));
            let mut copied = 0;
            // At the size limit, the new table is no larger, and starts empty.
            if next.len() > newest.len() {
                for &(key, value) in newest.iter().filter_map(|slot| slot.0.get()) {
                    if put(&next, key, value) {
                        copied += 1;
                    }
                }
            }
            entries.store(copied, Relaxed);
            *newest = next;
        }

        if !Arc::ptr_eq(&self.table, &newest) {
            self.table = Arc::clone(&newest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::Wrapping;

    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn threads_see_each_others_entries_within_the_limit() {
        let (cache, key) = (SharedCache::<u64, HalfLine>::new(1024), |n| Wrapping(mix(n)));
        let mut first = cache.handle();
        (0..300).for_each(|n| first.insert(key(n), n));
        let second = cache.handle();
        assert!((0..300).filter(|n| second.get(key(*n)) == Some(n)).count() > 280);
        std::thread::scope(|scope| {
            for mut handle in [first, second] {
                scope.spawn(move || {
                    for n in 300..3000 {
                        handle.insert(key(n), n);
                        assert!(handle.get(key(n - 9)).is_none_or(|value| *value == n - 9));
                        assert!(handle.table.len() <= 1024);
                    }
                });
            }
        });
    }
}
