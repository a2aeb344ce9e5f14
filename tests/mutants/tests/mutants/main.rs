//! Every mutant is killed, or has a stated reason to survive. These tests run in the copy that
//! `cargo planted` makes.

mod brokers;
mod crashes;
mod faults;
mod known_bugs;
mod reasons;
#[path = "../../../tools/harness/tests/conform/regressions.rs"]
mod regressions;
mod search;
#[path = "../../../suite/two_deletions.rs"]
mod two_deletions;
#[path = "../../../suite/walker.rs"]
mod walker;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Reserves the switches, which the whole process shares, and turns them off. A test that runs klog
/// needs either this or a child process.
fn reserve_switches() -> MutexGuard<'static, ()> {
    static SWITCHES: Mutex<()> = Mutex::new(());
    let reservation = SWITCHES.lock().unwrap_or_else(PoisonError::into_inner);
    klog_mutants::enable(&[]);
    reservation
}

/// Returns the result of `run`, or the message of its panic.
fn catch_panic<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| levelwise::panic_message(&*panic))
}
