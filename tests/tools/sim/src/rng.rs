//! A seeded random number generator, so that every run can be reproduced.

/// The random number generator that simulations use (Steele, Lea and Flood 2014).
#[derive(Clone, Debug)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Creates a generator. Any seed is valid, including 0.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number in `0..end`. `end` must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        ((u128::from(self.next_u64()) * end as u128) >> 64) as usize
    }

    /// True with probability `numerator / denominator`.
    pub fn ratio(&mut self, numerator: usize, denominator: usize) -> bool {
        self.below(denominator.max(1)) < numerator
    }

    /// One of `items`, with probability proportional to its weight; `None` if all weigh 0.
    pub fn weighted<T: Copy>(&mut self, items: &[T], weight: impl Fn(T) -> usize) -> Option<T> {
        let total_weight: usize = items.iter().map(|item| weight(*item)).sum();
        let mut remaining = self.below(total_weight.max(1));
        for &item in items {
            let item_weight = weight(item);
            if remaining < item_weight {
                return Some(item);
            }
            remaining -= item_weight;
        }
        None
    }
}
