//! The project's main question: do acknowledged records survive with and without epoch-based
//! truncation?
//!
//! `check` without a subcommand and the Explorer's home page both answer it in [`SCENARIO`], under
//! two protocols that differ only in the truncation rule.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_trace::property::Property;

/// A topic with the usual durable settings. Crashes alone, which destroy nothing on disk, lose a
/// record there if followers truncate to the high watermark.
pub const SCENARIO: &str = "two-crashes";

/// The promise to the producer, which only truncation by leader epoch keeps.
pub const PROPERTY: Property = Property::AcknowledgedSurvives;

/// The scenario in a newcomer's words.
pub const SETTING: &str = "A leader and two followers are in sync: they form the ISR. With min ISR \
                           2, a producer writes one record with acks=all, and two brokers crash.";

/// The title and the truncation rule of [`without_epochs`], and those of [`with_epochs`].
pub const SIDES: [(&str, &str); 2] = [
    ("Without epochs", "A follower truncates to its own high watermark, which lags."),
    ("With epochs", "A follower truncates only where its leader's log diverges."),
];

/// The stories that show the two sides.
pub const STORIES: [&str; 2] = ["without-epochs", "with-epochs"];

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
    Protocol::plain()
}
