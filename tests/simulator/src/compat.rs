//! The former names of methods.

#[doc(hidden)]
impl crate::rng::SplitMix64 {
    klog_terms::renamed! {
        fn roll => next_u64(self: &mut Self) -> u64;
        fn happens => ratio(self: &mut Self, numerator: usize, denominator: usize) -> bool;
    }
}
