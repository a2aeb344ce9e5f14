//! The mutants. Each is one or more rows, which replace a text in a source file:
//!
//! ```text
//! "name" "impl/core/src/replica/leader.rs"
//!     "text as it is in that file" => "text with the bug";
//! ```
//!
//! * The original text must occur exactly once in the file, white space included. The texts of two
//!   rows may nest, but not overlap partly.
//! * A plain replacement is compiled as `if enabled { replacement } else { original }`, so both
//!   must be expressions or statements.
//! * A replacement with `$on` (true while the mutant is enabled) or `$was` (the original text) is
//!   inserted as it is. It must behave like the original while `$on` is false.

/// Defines `ROWS`, with one [`Change`] for each row.
macro_rules! rows {
    ($($mutant:literal $file:literal $was:literal => $becomes:literal;)*) => {
        pub const ROWS: &[Change] =
            &[$(Change { mutant: $mutant, file: $file, was: $was, becomes: $becomes },)*];
    };
}

pub mod crashes;
pub mod faults;
pub mod former_faults;
pub mod large_clusters;
pub mod search;

/// One row.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub mutant: &'static str,
    /// The path from the root of the checkout.
    pub file: &'static str,
    pub was: &'static str,
    pub becomes: &'static str,
}

pub fn all() -> Vec<Change> {
    [faults::ROWS, large_clusters::ROWS, crashes::ROWS, former_faults::ROWS, search::ROWS].concat()
}

/// The distinct mutants of these rows, in their order.
pub fn names(changes: &[Change]) -> Vec<&'static str> {
    let mut names: Vec<&str> = Vec::new();
    for change in changes {
        if !names.contains(&change.mutant) {
            names.push(change.mutant);
        }
    }
    names
}
