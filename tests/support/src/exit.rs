//! The exit codes that docs/checking.md promises. They are not imported from the programs, so that
//! a test fails if a program changes one.

/// Every result is as expected, and every search is complete.
pub const OK: i32 = 0;
/// `klog dump-log`: records are missing.
pub const RECORDS_MISSING: i32 = 1;
/// `klog may-stop`: the broker must not stop.
pub const MUST_NOT_STOP: i32 = 1;
/// The command line is wrong, or an input is unreadable or damaged.
pub const BAD_INPUT: i32 = 2;
/// The check was cut short or could not be set up, and found no violation.
pub const INCOMPLETE: i32 = 3;
/// `check`: an invariant is violated.
pub const VIOLATION: i32 = 12;
/// `check`: a progress property is violated.
pub const NO_PROGRESS: i32 = 13;
/// `check`: no invariant is violated, but a record can be lost, as with `acks=1`.
pub const LOSS_OUTSIDE_GUARANTEE: i32 = 14;
/// The check never reached its subject, for example because nothing was written.
pub const VACUOUS: i32 = 15;
/// `check find`: no reachable state meets the condition.
pub const NOT_FOUND: i32 = 15;
/// A result differs from what a suite expects, or from what a generated file says.
pub const UNEXPECTED: i32 = 16;
/// `conform`: the code differs from the model, violates a property or loses a record.
pub const NONCONFORMING: i32 = 17;
/// `conform`: a trace cannot be replayed.
pub const NO_REPLAY: i32 = 18;
/// `check prove` found neither a proof nor a loss.
pub const NOT_PROVED: i32 = 19;
/// `klog`: no broker responded, or the quorum is unavailable.
pub const UNAVAILABLE: i32 = 69;
/// The program itself failed, for example by a panic.
pub const INTERNAL_ERROR: i32 = 70;
/// `klog`: a disk or the output failed.
pub const IO_ERROR: i32 = 74;
/// A signal interrupted the program.
pub const INTERRUPTED: i32 = 130;
