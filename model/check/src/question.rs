//! The question that the project exists for: do committed records survive without epoch-based
//! truncation, and with it?
//!
//! Plain `check` and the Explorer's first page both answer it in this scenario, under two protocols
//! that differ in the truncation rule alone.

use klog_model::fault::Fault;
use klog_model::protocol::Protocol;

/// The smallest standard scenario in which truncating to the high watermark loses a record without
/// the help of another fault.
pub const SCENARIO: &str = "shutdown";

/// The shortest loss without epochs, as a built-in trace.
pub const TRACE_WITHOUT_EPOCHS: &str = "traces/diverge/without-epochs.jsonl";

/// The same steps with epochs.
pub const TRACE_WITH_EPOCHS: &str = "traces/conform/without-epochs-corrected.jsonl";

/// A follower truncates its log to its own high watermark, as before KIP-101.
pub fn without_epochs() -> Protocol {
    Protocol::klog_with(&[Fault::TruncateToHw])
}

/// A follower truncates only where the leader epochs of the two logs diverge.
pub fn with_epochs() -> Protocol {
    Protocol::klog()
}
