//! The results of recent operations on sets. A new result overwrites the one in its slot.
//!
//! Keys and results are pairs of numbers, whose meaning is up to the caller. The number of slots is
//! a power of two, so a mask reduces a hash to a slot.

use levelwise::prefetch;

use super::pack;

type Pair = (u32, u32);

const MAX_SLOTS: usize = 1 << 23;

/// No key is `(0, 0)`, which marks a free slot.
pub struct Cache {
    slots: Vec<(Pair, Pair)>,
}

impl Cache {
    pub fn new() -> Self {
        Self { slots: vec![Default::default(); 1 << 11] }
    }

    fn slot(&self, key: Pair) -> usize {
        scatter(pack(key)) as usize & (self.slots.len() - 1)
    }

    pub fn get(&self, key: Pair) -> Option<Pair> {
        let (known, result) = self.slots[self.slot(key)];
        (known == key).then_some(result)
    }

    pub fn prefetch(&self, key: Pair) {
        prefetch(&self.slots[self.slot(key)]);
    }

    pub fn insert(&mut self, key: Pair, result: Pair) {
        let slot = self.slot(key);
        self.slots[slot] = (key, result);
    }

    /// Makes room for the results on this many nodes, which is a power of two.
    pub fn grow_for(&mut self, nodes: usize) {
        // A key's slot is the old one, or the same one in the new half. So a copy keeps every
        // entry.
        while self.slots.len() < MAX_SLOTS.min(nodes / 2) {
            self.slots.extend_from_within(..);
        }
    }

    pub fn clear(&mut self) {
        self.slots.fill(Default::default());
    }

    pub fn bytes(&self) -> usize {
        size_of_val(&*self.slots)
    }
}

/// Hashes a number with one multiplication.
pub fn scatter(number: u64) -> u64 {
    let wide = u128::from(number ^ 0x2545_f491_4f6c_dd1d) * 0xd6e8_feb8_6659_fd93;
    wide as u64 ^ (wide >> 64) as u64
}
