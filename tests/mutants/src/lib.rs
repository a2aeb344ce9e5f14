//! Deliberate bugs (*mutants*), which the project's checks must detect (*kill*).
//!
//! `cargo planted` copies the checkout, and [`weave`]s every row of the [`table`] into the copy,
//! each behind a switch. The switches are here. They affect the whole process, and the variable
//! `KLOG_MUTANTS` turns some on from its start.

#![expect(missing_docs, reason = "an inner crate")]

pub mod table;
pub mod weave;

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The variable that lists the mutants of a process and its children, separated by commas.
pub const VARIABLE: &str = "KLOG_MUTANTS";

/// No bug, but a switch that turns off the assertions, so that a mutant goes on to do its harm.
pub const UNWATCHED: &str = "unwatched";

/// A mutant's number is its index here.
pub static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| table::names(&table::all()));

static SWITCHES: LazyLock<Vec<AtomicBool>> = LazyLock::new(|| {
    let listed = std::env::var(VARIABLE).unwrap_or_default();
    positions(&listed.split_terminator(',').collect::<Vec<_>>()).map(AtomicBool::new).collect()
});

/// Says for each switch whether it is one of these.
fn positions(names: &[&str]) -> impl Iterator<Item = bool> {
    for name in names {
        assert!(NAMES.contains(name), "there is no mutant `{name}`; see tests/mutants/src/table");
    }
    NAMES.iter().map(|name| names.contains(name))
}

/// Whether the mutant with this number is enabled.
#[inline]
pub fn on(number: usize) -> bool {
    SWITCHES[number].load(Relaxed)
}

/// Enables exactly these mutants.
pub fn enable(names: &[&str]) {
    for (switch, is_on) in SWITCHES.iter().zip(positions(names)) {
        switch.store(is_on, Relaxed);
    }
}

/// Calls `run` with exactly these mutants enabled, and then restores the switches.
pub fn with<T>(names: &[&str], run: impl FnOnce() -> T) -> T {
    let before = NAMES.iter().enumerate().filter(|(number, _)| on(*number));
    let before: Vec<&str> = before.map(|(_, name)| *name).collect();
    enable(names);
    let result = run();
    enable(&before);
    result
}
