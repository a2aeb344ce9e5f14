//! Why the search of `replica.rs` misses a mutant.

use super::changes;
use crate::mutants::reasons::find;

/// A reason. The first two follow from the files that a mutant changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Miss {
    Controller,
    Elsewhere,
    LacksInput,
    Harmless,
}

/// Each mutant, and what it needs.
const LACKS_INPUT: &[(&str, &str)] = &[
    ("truncate-without-leader", "a partition without a leader"),
    ("obey-any-leader", "a wrong disk"),
    ("stay-out-of-range", "deletion"),
    ("delete-past-hw", "deletion"),
    ("join-isr-before-forgetting", "deletion"),
    ("log-start-within-a-diverged-batch", "deletion"),
    ("no-broker-epoch-fence-on-progress", "broker epochs"),
    ("eligibility-in-two-reads", "broker epochs"),
    ("resend-with-fresh-broker-epochs", "broker epochs"),
    ("stale-fetch-counts-while-fenced", "broker epochs"),
    ("join-isr-while-fenced", "a fenced broker"),
    ("wait-for-ineligible-follower", "a fenced broker"),
    ("no-hw-on-eligibility-change", "a fenced broker"),
    ("hw-over-all-replicas", "a broker that stays down"),
    ("equal-partition-epoch-cancels-pending", "metadata that repeats a partition epoch"),
    ("revert-on-unknown-outcome", "a response to a proposal"),
    ("no-hw-update-on-isr-confirm", "a response to a proposal"),
    ("no-hw-after-revert", "a response to a proposal"),
    ("hw-under-min-isr", "a min ISR above 1"),
    ("min-isr-of-maximal-isr", "a min ISR above 1"),
    ("check-min-isr-not-before-append", "a min ISR above 1"),
    ("no-hw-on-min-isr-change", "a min ISR above 1"),
    ("hw-before-min-isr-rises", "a min ISR above 1"),
    ("checkpoint-past-log-end", "a power loss"),
    ("no-epoch-bump-on-unclean-restart", "a power loss"),
    ("hw-goes-back", "a fetch that arrives after those of a newer connection"),
    ("clock-regression-counts-as-fresh", "a clock"),
    ("serve-consumer-past-hw", "a consumer"),
    ("end-offset-below-epoch-start", "a consumer"),
    ("coordinator-loads-to-hw", "a consumer"),
    ("retry-acknowledged-at-once", "an idempotent producer"),
];

/// The model finds no violation with one of these alone either (`check list faults`).
const HARMLESS: &[&str] = &[
    "forget-last-fetched-epoch",
    "start-over-out-of-range",
    "append-higher-epoch-from-reply",
    "out-of-range-counts-as-ack",
    "failed-read-updates-progress",
    "keep-progress-of-non-isr",
    "slot-freed-by-metadata",
    "reply-matched-by-nothing",
    "answer-hw-before-progress",
    "follower-hw-falls",
    "fenced-fetcher-stops",
    "unknown-partition-before-metadata",
];

impl Miss {
    pub const ALL: [Self; 4] =
        [Self::Controller, Self::Elsewhere, Self::LacksInput, Self::Harmless];

    /// Why this mutant is expected to be missed, or `None` if it should be caught.
    pub fn of(name: &str) -> Option<Self> {
        if !changes(name, "replica") {
            let is_controller = changes(name, "controller") || changes(name, "node/controller");
            Some(if is_controller { Self::Controller } else { Self::Elsewhere })
        } else if find(LACKS_INPUT, name).is_some() {
            Some(Self::LacksInput)
        } else {
            HARMLESS.contains(&name).then_some(Self::Harmless)
        }
    }

    pub fn reason(self) -> &'static str {
        match self {
            Self::Controller => "they are in the controller",
            Self::Elsewhere => "they are in the storage, the quorum or the rest of the broker",
            Self::LacksInput => "they need a failure or an input that this search lacks",
            Self::Harmless => "they do no harm alone",
        }
    }
}

/// What a search would need in order to catch this mutant, if that is listed.
pub fn need(name: &str) -> Option<&'static str> {
    find(LACKS_INPUT, name)
}
