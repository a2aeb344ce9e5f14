//! The paths of the releases up to 0.2: their closed types, and the former names of items.
//!
//! A closed type converts to the open type of the same name, which documents it and does the work.
//! This module uses the rest of the crate, and never the other way around. Its functions are
//! `#[inline]`, so that only a program that calls them waits for them to compile.

#![allow(deprecated, missing_docs, reason = "the open items have the documentation")]

/// Defines functions that call those of the same name in a module or a type.
///
/// A mark after an argument or a result says how it is converted. The last rules list the marks.
macro_rules! delegate {
    (
        to $target:ident;
        $(
            $(#[$meta:meta])*
            fn $name:ident $(<$parameter:ident: $bound:ident>)?
                ($($argument:ident: $type:ty $(as $pass:ident)?),* $(,)?)
                -> $result:ty $(as $mark:ident)?;
        )*
    ) => {$(
        $(#[$meta])*
        #[inline]
        pub fn $name $(<$parameter: $bound>)? ($($argument: $type),*) -> $result {
            delegate!(
                @result $target::$name $(::<$parameter>)?
                ($(delegate!(@pass $argument $($pass)?)),*)
                $(, $mark)?
            )
        }
    )*};
    (@pass $value:ident) => { $value };
    (@pass $value:ident open) => { klog_trace::Released::to_open(&$value) };
    (@pass $value:ident open_ref) => { &klog_trace::Released::to_open($value) };
    (@pass $value:ident open_slice) => { &klog_trace::all_open($value) };
    (@pass $value:ident open_system) => { $value.as_open() };
    (@pass $value:ident inner) => { $value.0 };
    (@pass $value:ident inner_ref) => { &$value.0 };
    (@pass $value:ident inner_mut) => { &mut $value.0 };
    (@result $value:expr) => { $value };
    (@result $value:expr, wrapped) => { $value.map(Self) };
    (@result $value:expr, open_error) => { $value.map_err(|error| klog_trace::released(&error)) };
    (@result $value:expr, $mark:ident) => { klog_trace::closed!(@from_open &$value, $mark) };
}

/// Defines the former names of methods.
macro_rules! renamed {
    ($(
        $(#[$meta:meta])*
        fn $former:ident => $today:ident $(<$parameter:ident $(: $bound:ident)?>)?
            ($($argument:ident: $type:ty),* $(,)?) -> $result:ty;
    )*) => {$(
        $(#[$meta])*
        #[deprecated = concat!("renamed to `", stringify!($today), "`")]
        #[inline]
        pub fn $former $(<$parameter $(: $bound)?>)? ($($argument: $type),*) -> $result {
            Self::$today($($argument),*)
        }
    )*};
}

/// Implements `Display` for closed types.
macro_rules! display_as_open {
    ($($closed:ty),*) => {$(
        impl std::fmt::Display for $closed {
            #[inline]
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&klog_trace::Released::to_open(self), f)
            }
        }
    )*};
}

pub mod adapter;
pub mod anomalies;
pub mod back;
mod checks;
mod convert;
pub mod kafka;
pub mod log_validation;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod own;
mod paths;

pub use crate::open::{chaos, explore, judge, rng, simulator};
pub use checks::{corrupt, cover, crash_points, exempt, lockstep, nearest, replay};
pub use paths::{class, core_set, files, graph, script};

pub mod chance {
    pub use super::rng::{SplitMix64 as Dice, XorShift as Stream};

    impl Dice {
        renamed! {
            fn roll => next_u64(self: &mut Self) -> u64;
            fn happens => ratio(self: &mut Self, numerator: usize, denominator: usize) -> bool;
        }
    }
}
