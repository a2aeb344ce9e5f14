//! Which changed rules allow the reduction of `model/search/src/system/symmetry.rs`.
//!
//! Symmetry reduction explores only one of several states that differ in broker ids. It also clears
//! values that no correct rule reads, so a fault or a custom rule that replaces a rule can make it
//! unsound.

use crate::Protocol;
use crate::rules::Knowledge;

/// The rules that can be replaced by any function without making symmetry reduction unsound. None
/// of these rules reads a value that the reduction clears, or can break the following assumptions:
///
/// - A follower enters the ISR only through the leader's maximal ISR.
/// - A rejected fetch changes nothing.
/// - Recomputing the high watermark a second time changes nothing.
const REPLACEABLE: &[&str] = &[
    "admits",
    "waits",
    "can_complete",
    "completion_error",
    "fails_with_leader_epoch",
    "readable",
    "reported_end_offset",
    "loaded_offset",
    "is_retry",
    "retry_waits",
    "in_sequence",
    "diverging",
    "epoch_end",
    "responds_with_new_hw",
    "may_delete",
    "begin_epoch",
    "hw_at_start",
    "hw_at_restart",
    "truncates_before_fetch",
    "truncation_on_following",
    "last_epoch",
    "response_is_current",
    "diverging_is_current",
    "on_diverging",
    "truncation_on_diverging",
    "truncation_is_durable",
    "flushed",
    "truncate_cache",
    "records_to_append",
    "follower_hw",
    "full_truncation_offset",
    "drops_uncomparable_log",
    "joins",
    "reached_log_start",
    "is_clean",
    "member_epoch_is_current",
    "elr_after_min_isr",
    "truncation_without_leader",
    "crash_is_clean",
    "elects_by_logs",
    "awaits_log",
    "leader_by_logs",
    "drops_after_flush",
    "announces_unclean_election",
    "lowers_checkpoint",
    "doubts_emptied_logs",
    "replicas_object",
    "records_epoch_starts",
    "notices_rollback",
    "knows_horizon",
    "keeps_elr_without_leader",
];

impl Protocol {
    /// Returns a rule that this protocol replaces and that may make symmetry reduction unsound.
    pub fn asymmetric_rule(&self) -> Option<&'static str> {
        let rules = self.rules();
        // A custom rule that reads the followers' progress is unsound even if it is in the list,
        // because the reduction erases the progress of followers outside the maximal ISR.
        let reader = rules.readers(Knowledge::Progress).next();
        rules.replaced().into_iter().find(|rule| !is_replaceable(rule)).or(reader)
    }
}

pub(crate) fn is_replaceable(rule: &str) -> bool {
    REPLACEABLE.contains(&rule)
}

#[cfg(test)]
mod tests {
    use super::REPLACEABLE;
    use crate::rules::Rules;

    #[test]
    fn every_replaceable_rule_exists() {
        assert!(REPLACEABLE.iter().all(|rule| Rules::names().any(|name| name == *rule)));
    }
}
