//! The former names of methods.
//!
//! `renamed!` defines each method on the left of `=>` with the given signature, as a call of the
//! method on the right. So `rng.roll()` is `rng.next_u64()`.

#[doc(hidden)]
impl crate::rng::SplitMix64 {
    klog_terms::renamed! {
        fn roll => next_u64(self: &mut Self) -> u64;
        fn happens => ratio(self: &mut Self, numerator: usize, denominator: usize) -> bool;
    }
}
