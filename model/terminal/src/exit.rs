//! The exit codes.

/// One line that says what is wrong and what to do.
pub type UsageError = String;

/// The exit code and the text for standard output.
pub type CommandResult = Result<(u8, String), UsageError>;

/// Every result is as expected, and every search is complete.
pub const OK: u8 = 0;
/// Bad usage or unreadable input.
pub const USAGE: u8 = 2;
/// A limit ended the search and nothing was violated.
pub const INCOMPLETE: u8 = 3;
/// A safety property is violated.
pub const VIOLATION: u8 = 12;
/// A progress property is violated.
pub const NO_PROGRESS: u8 = 13;
/// No property is violated, but a record can be lost: either within custom bounds, or because of a
/// changed rule in a scenario that otherwise loses nothing.
pub const LOSS: u8 = 14;
/// A witness was not found, or the check never reached its subject.
pub const NO_WITNESS: u8 = 15;
/// A verdict differs from the expected one.
pub const UNEXPECTED: u8 = 16;
/// `check prove` found neither a proof nor a loss.
pub const NOT_PROVED: u8 = 19;
/// Internal error.
pub const INTERNAL: u8 = 70;
/// Interrupted by the user.
pub const INTERRUPTED: u8 = 130;
