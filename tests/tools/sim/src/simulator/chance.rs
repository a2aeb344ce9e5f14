//! Seeded random choices. They use only integers, so that every build makes the same choices.

use std::ops::RangeInclusive;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::rng::SplitMix64;

/// A simulated time or duration, in nanoseconds.
pub type Nanos = u64;

pub const MS: Nanos = 1_000_000;

/// Returns the random stream for one part of a run. It is independent of other parts' streams.
pub fn stream(seed: u64, part: &str, number: u64) -> SplitMix64 {
    let seed_of_part = xxh3_64_with_seed(part.as_bytes(), seed);
    SplitMix64::new(xxh3_64_with_seed(&number.to_le_bytes(), seed_of_part))
}

pub trait Chance {
    /// A number in `low..=high`.
    fn between(&mut self, low: u64, high: u64) -> u64;

    /// A roughly log-uniform number in `low..=high`. `low` must not be 0.
    fn spread(&mut self, low: u64, high: u64) -> u64 {
        // Pick a power of two times `low`, and then a number up to twice that. The last of these
        // ranges extends to `high`.
        let doublings = (high / low).max(1).ilog2();
        let from = low << self.between(0, doublings.saturating_sub(1).into());
        let to = if from * 4 > high { high.max(from) } else { from * 2 };
        self.between(from, to)
    }

    fn one_of<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.between(0, items.len() as u64 - 1) as usize]
    }

    /// Picks an API version from the range.
    fn version(&mut self, range: RangeInclusive<i16>) -> i16 {
        self.between(*range.start() as u64, *range.end() as u64) as i16
    }

    /// Picks a size below `2^bits`. Small sizes, including 0, are the most likely.
    fn size(&mut self, bits: u8) -> usize {
        let bits = self.between(0, bits.into());
        self.between(0, (1 << bits) - 1) as usize
    }

    /// Picks a nonzero pause of about `mean_ms` on average.
    fn pause(&mut self, mean_ms: u32) -> Duration {
        Duration::from_nanos(MS / 10 + self.between(0, 2 * u64::from(mean_ms) * MS))
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.between(0, last as u64) as usize);
        }
    }
}

impl Chance for SplitMix64 {
    fn between(&mut self, low: u64, high: u64) -> u64 {
        // Scale 64 random bits to the range, by taking the upper half of a product.
        let count = u128::from(high - low + 1);
        low + ((u128::from(self.next_u64()) * count) >> 64) as u64
    }
}
