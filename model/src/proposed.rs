//! Fixes that docs/findings/ proposes for Kafka. Each is smaller than klog's fix for the same gap.

use std::sync::Arc;

use crate::Protocol;
use crate::rules::{Rules, isr, leader};

/// A fix for a gap in Kafka. It applies to a protocol that has the corresponding fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposedFix {
    /// Gap X1: a re-elected leader forgets its followers' progress if it has skipped a leader
    /// epoch.
    ResetAfterSkippedEpoch,
    /// Gap X7: a follower joins the ISR only once its log start has reached the leader's. The
    /// followers' behaviour does not change.
    JoinAtLogStart,
}

impl ProposedFix {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ResetAfterSkippedEpoch => "own:reset-after-skipped-epoch",
            Self::JoinAtLogStart => "own:join-at-log-start",
        }
    }

    pub(crate) fn amend(self, rules: &mut Rules) {
        // The rules before the fix, which still decide wherever it does not apply.
        let kafka = rules.clone();
        match self {
            Self::ResetAfterSkippedEpoch => {
                rules.progress_at_start = Arc::new(move |before, in_isr, skipped_epochs, at| {
                    // Another broker may have led in a skipped epoch, and made the followers
                    // truncate. So use the correct rule, which forgets their LEOs.
                    if skipped_epochs > 0 {
                        return leader::progress_at_start(before, in_isr);
                    }
                    kafka.progress_at_start(before, in_isr, skipped_epochs, at)
                });
            }
            Self::JoinAtLogStart => {
                // Restore the correct rule of the leader. The follower's half of the gap stays.
                rules.reached_log_start = Arc::new(|follower_start, leader_start, _| {
                    isr::reached_log_start(follower_start, leader_start)
                });
            }
        }
    }
}

impl Protocol {
    /// Adds a fix for one of the protocol's faults.
    #[must_use]
    pub fn with_proposed_fix(self, fix: ProposedFix) -> Self {
        self.with_custom(fix.name().to_owned(), move |rules| fix.amend(rules))
    }
}
