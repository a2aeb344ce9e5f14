//! Draws from a seed, in whole numbers only, so that every build draws the same.

use std::ops::RangeInclusive;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::rng::SplitMix64;

/// A time of the simulation, or a span of it, in nanoseconds.
pub type Nanos = u64;

pub const MS: Nanos = 1_000_000;

/// The random stream of one part of a run. What other parts draw does not disturb it.
pub fn stream(seed: u64, part: &str, number: u64) -> SplitMix64 {
    SplitMix64::new(xxh3_64_with_seed(
        &number.to_le_bytes(),
        xxh3_64_with_seed(part.as_bytes(), seed),
    ))
}

pub trait Chance {
    /// A number in `low..=high`.
    fn between(&mut self, low: u64, high: u64) -> u64;

    /// The same, but each doubling is about as likely as any other. `low` must not be 0.
    fn spread(&mut self, low: u64, high: u64) -> u64 {
        let doublings = (high / low).max(1).ilog2();
        let from = low << self.between(0, doublings.saturating_sub(1).into());
        self.between(from, if from * 4 > high { high.max(from) } else { from * 2 })
    }

    fn one_of<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.between(0, items.len() as u64 - 1) as usize]
    }

    /// A version of a request.
    fn version(&mut self, range: RangeInclusive<i16>) -> i16 {
        self.between(*range.start() as u64, *range.end() as u64) as i16
    }

    /// Below 2 to the power of `bits`, often far below, and also 0.
    fn size(&mut self, bits: u8) -> usize {
        let bits = self.between(0, bits.into());
        self.between(0, (1 << bits) - 1) as usize
    }

    /// More than none, and `mean_ms` on average.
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
        low + ((u128::from(self.next_u64()) * u128::from(high - low + 1)) >> 64) as u64
    }
}
