//! The project's main question: do committed records survive with and without epoch-based
//! truncation?
//!
//! `check` without a subcommand and the Explorer's home page both answer it in [`SCENARIO`], under
//! two protocols that differ only in the truncation rule.

use klog_model::open::protocol::Protocol;
use klog_model::open::protocol::fault::Fault;

/// The smallest standard scenario in which truncating to the high watermark loses a record without
/// the help of another fault.
pub const SCENARIO: &str = "shutdown";

/// The shortest trace in which truncating without leader epochs loses a record.
pub const TRACE_WITHOUT_EPOCHS: &str = "traces/diverge/without-epochs.jsonl";

/// The trace of the same steps when followers truncate by leader epoch.
pub const TRACE_WITH_EPOCHS: &str = "traces/conform/without-epochs-corrected.jsonl";

/// Returns the protocol in which a follower truncates to its own high watermark, as before KIP-101.
pub fn without_epochs() -> Protocol {
    Protocol::klog_with(&[Fault::TruncateToHw])
}

/// Returns the protocol in which a follower truncates only where the logs' leader epochs diverge.
pub fn with_epochs() -> Protocol {
    Protocol::klog()
}
