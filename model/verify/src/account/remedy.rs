//! Each correct rule in one plain sentence. It is the fix of every fault that breaks that rule.

/// Says what the correct rule of this name does.
pub fn of_rule(rule: &str) -> Option<&'static str> {
    REMEDIES.iter().find(|(name, _)| *name == rule).map(|(_, sentence)| *sentence)
}

const REMEDIES: &[(&str, &str)] = &[
    (
        "admits",
        "A leader rejects an acks=all write before it appends it, if the ISR is below the min \
         ISR.",
    ),
    ("waits", "A leader acknowledges an acks=all write only once the whole ISR has it."),
    (
        "can_complete",
        "A broker acknowledges a write only below its high watermark, and in the leader epoch \
         in which it appended it.",
    ),
    (
        "completion_error",
        "A leader reports an error for a write that is committed with fewer than min ISR \
         replicas.",
    ),
    (
        "fails_with_leader_epoch",
        "A broker fails its waiting writes when its leader epoch ends, since their offsets may \
         be written again.",
    ),
    ("readable", "Consumers read only up to the high watermark."),
    (
        "reported_end_offset",
        "A new leader reports no end offset until its high watermark has reached the start of \
         its epoch (KIP-207).",
    ),
    (
        "loaded_offset",
        "A new group coordinator responds only once it has loaded its whole log, and that is \
         committed.",
    ),
    (
        "is_retry",
        "A leader recognises a retry by its sequence number, and does not append it again.",
    ),
    ("retry_waits", "A leader acknowledges a retry only once the first copy is committed."),
    ("in_sequence", "A leader appends a producer's batch only right after the one before it."),
    ("fence", "A leader rejects a fetch from any leader epoch but its own (KIP-320)."),
    (
        "diverging",
        "A leader checks the follower's last epoch in every fetch, and tells it where their \
         logs diverge.",
    ),
    (
        "epoch_end",
        "For an epoch that it never had, a leader names the largest earlier epoch and its end, so \
         that the follower truncates its later records (KIP-279).",
    ),
    (
        "is_stale_broker_epoch",
        "A leader ignores a fetch that its follower sent before a restart (KIP-903).",
    ),
    (
        "checks_broker_epoch",
        "A leader ignores a fetch from before a restart even while that broker is fenced.",
    ),
    (
        "responds_with_new_hw",
        "A fetch response has the high watermark that the same fetch has advanced.",
    ),
    (
        "counts_as_progress",
        "A leader counts a fetch as a copy only if it is neither rejected, diverged nor out of \
         range.",
    ),
    (
        "after_failed_fetch",
        "A failed fetch leaves what the leader knows of that follower as it is.",
    ),
    (
        "sends_what_was_read",
        "A fetch response has the records that were read for it, whatever happens to the log \
         afterwards.",
    ),
    (
        "shows_caught_up",
        "A follower is caught up if it fetches from where the leader's log ends, or ended at \
         its last fetch.",
    ),
    ("may_delete", "A leader deletes only committed records."),
    (
        "begin_epoch",
        "A leader records where its epoch starts at once, even before it has a record of that \
         epoch.",
    ),
    (
        "progress_at_start",
        "A leader forgets its followers' offsets in every new leader epoch, since they may have \
         truncated.",
    ),
    ("resets_on_re_election", "A re-elected leader starts afresh, as a new leader would."),
    (
        "hw_at_start",
        "A new leader keeps its high watermark, and raises it only once the ISR has fetched.",
    ),
    (
        "overwrites_isr",
        "A leader ignores metadata whose partition epoch it already has, and so keeps its \
         pending proposal.",
    ),
    ("reads_whole_image", "A leader applies the partition's state from every metadata update."),
    (
        "applies_lower_min_isr",
        "A leader checks its high watermark again when the min ISR is lowered.",
    ),
    (
        "applies_higher_min_isr",
        "A leader applies a raised min ISR before the ISR changes of the same metadata update.",
    ),
    ("hw_at_restart", "A restarted broker lowers its saved high watermark to the end of its log."),
    (
        "lowers_checkpoint",
        "A broker lowers its saved high watermark whenever its log ends before it.",
    ),
    (
        "restarts_fetcher",
        "A follower fetches with the new leader epoch even if the leader stays the same.",
    ),
    (
        "truncates_before_fetch",
        "A follower checks for divergence with every fetch, and not only before the first \
         (KIP-595).",
    ),
    (
        "truncation_on_following",
        "A follower keeps its log, and truncates only where leader epochs show that it diverges \
         (KIP-101).",
    ),
    (
        "truncation_without_leader",
        "A broker keeps its whole log while there is no leader to compare it with.",
    ),
    ("last_epoch", "Every fetch has the epoch of the follower's last record."),
    ("response_is_current", "A follower ignores a response to a fetch from another leader epoch."),
    (
        "diverging_is_current",
        "A follower truncates only on a response to a fetch from its current leader epoch.",
    ),
    (
        "on_diverging",
        "A follower truncates its diverged records before it takes over the leader's high \
         watermark.",
    ),
    (
        "truncation_on_diverging",
        "A follower truncates to where the common epoch ends in its own log or in the leader's, \
         whichever is first.",
    ),
    ("truncation_is_durable", "A truncation reaches the disk before the follower goes on."),
    ("flushed", "A flush counts only for the records that were not truncated after it began."),
    (
        "truncate_cache",
        "A truncation also removes every leader epoch that starts at or after the new end of \
         the log.",
    ),
    ("records_to_append", "A follower appends no record of a newer leader epoch than its own."),
    (
        "follower_hw",
        "A follower takes over its leader's high watermark as far as its log reaches, and never \
         lowers its own.",
    ),
    ("fetches_when_fenced", "A follower keeps fetching after its leader has rejected its epoch."),
    (
        "full_truncation_offset",
        "A follower starts afresh at the leader's log start if its log ends before that, and \
         only then.",
    ),
    (
        "drops_uncomparable_log",
        "A follower drops the records that its leader can no longer compare with its own.",
    ),
    (
        "caught_up",
        "A follower counts as caught up only if it has the leader's whole log, or had it \
         recently.",
    ),
    ("recent_after_setback", "No fetch counts as recent after the clock is set back."),
    (
        "leo_for_expansion",
        "A leader admits a follower to the ISR by the offset and the broker epoch of one and \
         the same fetch.",
    ),
    (
        "joins",
        "A follower joins the ISR only if it is not fenced, and has reached both the high \
         watermark and the start of the leader's epoch.",
    ),
    (
        "reached_log_start",
        "A follower joins the ISR only once its log start offset has reached the leader's.",
    ),
    (
        "may_propose",
        "A leader makes no new ISR proposal until it knows what became of the last one.",
    ),
    (
        "releases_request",
        "An ISR proposal stops counting as in flight once its request ends, with any result.",
    ),
    (
        "retried_members",
        "A leader sends a lost ISR proposal again unchanged, with the original broker epochs.",
    ),
    (
        "response_matches_proposal",
        "A leader applies a response of the controller only to the proposal that it answers.",
    ),
    (
        "status_after_error",
        "After a rejection that may follow a success, a leader keeps waiting for the proposed \
         replicas until metadata settles it.",
    ),
    (
        "status_after_lost_response",
        "A leader whose ISR proposal gets no response sends it again, and keeps waiting for the \
         proposed replicas.",
    ),
    (
        "maximal_isr",
        "While an ISR change is pending, a leader commits only what the old and the new members \
         all have (KIP-497).",
    ),
    (
        "hw_may_move",
        "A leader commits nothing while the ISR that the controller has confirmed is below the \
         min ISR (KIP-966).",
    ),
    (
        "counts_for_hw",
        "The high watermark waits for the ISR and for a follower that may join it, and for no \
         other replica.",
    ),
    (
        "advanced_hw",
        "A leader raises its high watermark only to what the whole ISR has, and never lowers \
         it.",
    ),
    (
        "recomputes_hw_on_accept",
        "A leader checks its high watermark again when its ISR proposal is accepted.",
    ),
    (
        "recomputes_hw_on_reject",
        "A leader checks its high watermark again when its ISR proposal is rejected.",
    ),
    (
        "recomputes_hw_on_brokers",
        "A leader checks its high watermark again when it learns that a follower is fenced.",
    ),
    (
        "recomputes_hw_on_tick",
        "A leader checks its high watermark again whenever it checks for lag.",
    ),
    (
        "may_register",
        "A restarted broker may register only after its old session is fenced, which takes it \
         out of the ISR.",
    ),
    (
        "is_clean",
        "A broker that may have lost records in an unclean shutdown leaves the ELR when it \
         registers (KIP-966).",
    ),
    (
        "version_is_current",
        "The controller rejects an ISR proposal that was made at an older partition epoch.",
    ),
    (
        "member_is_active",
        "The controller admits no broker to the ISR that is fenced or shutting down (KIP-841).",
    ),
    (
        "member_epoch_is_current",
        "The controller admits no broker to the ISR that has restarted since the proposal \
         (KIP-903).",
    ),
    (
        "validate_proposal",
        "The controller accepts only a current proposal of the current leader, and sends one \
         with newer epochs to its successor.",
    ),
    (
        "responds_before_commit",
        "The controller responds to a proposal only once its quorum has committed the decision.",
    ),
    (
        "rejection_bumps_epoch",
        "A rejection bumps the partition epoch, so that a delayed copy of the same ISR proposal \
         fails too.",
    ),
    (
        "eligible_after",
        "With eligible leader replicas (KIP-966), the controller waits for a replica that has \
         every committed record and no unclean shutdown.",
    ),
    (
        "may_be_empty",
        "Without an ELR, the last member stays in the ISR, so that it can lead again.",
    ),
    (
        "may_lead",
        "The controller elects only an active member of the ISR or, if that is empty, of the \
         ELR.",
    ),
    (
        "may_elect_last_leader",
        "The controller elects the last known leader only while that is active.",
    ),
    (
        "bumps_leader_epoch",
        "Every election begins a new leader epoch, even if the same broker leads again.",
    ),
    ("elr_after_min_isr", "The controller clears the ELR when the min ISR changes."),
    (
        "clears_last_leader",
        "The controller remembers the last known leader when the min ISR changes.",
    ),
    (
        "min_isr_change_bumps_epoch",
        "A change of the min ISR bumps the partition epoch, so that the proposals from before \
         it fail.",
    ),
    (
        "keeps_adding_replicas",
        "A new reassignment keeps the replicas that the running one has added, until it \
         completes.",
    ),
    (
        "reassignment_completes",
        "A reassignment completes only once all its target replicas are in the ISR.",
    ),
    (
        "removal_bumps_epoch",
        "Dropping a replica begins a new leader epoch, so that its old fetches are rejected.",
    ),
    (
        "drops_after_flush",
        "A reassignment drops a replica only after the remaining ones have flushed their logs.",
    ),
    (
        "keeps_elr_without_leader",
        "The controller keeps the ELR of a partition without a leader when the min ISR changes.",
    ),
    (
        "announces_unclean_election",
        "After an unclean election, a follower gives up a log start that may come from the lost \
         history.",
    ),
    ("crash_is_clean", "A broker that has only crashed has lost nothing, and stays in the ELR."),
    (
        "elects_by_logs",
        "Once the ISR and the ELR are empty, the controller waits for every replica, and elects \
         the most complete log.",
    ),
    (
        "awaits_log",
        "An election by logs waits for every replica, also for one that left the ISR earlier.",
    ),
    (
        "leader_by_logs",
        "An election by logs chooses, among all replicas, the longest log that agrees with the \
         last leader's.",
    ),
    (
        "doubts_emptied_logs",
        "An election by logs waits if a longer log has deleted the records that would be \
         compared.",
    ),
    (
        "replicas_object",
        "A follower objects to a leader that lacks a committed record, and keeps its own copy.",
    ),
    (
        "records_epoch_starts",
        "A broker leads only once the controller has recorded where its epoch starts.",
    ),
    (
        "notices_rollback",
        "A broker checks after a crash whether its disk has gone back, and then does not \
         register as intact.",
    ),
    ("knows_horizon", "The controller keeps every epoch start that a replica still needs."),
];

#[cfg(test)]
mod tests {
    use klog_model::rules::Rules;

    use super::*;

    #[test]
    fn every_rule_has_its_sentence_in_the_order_of_the_rules() {
        let described: Vec<&str> = REMEDIES.iter().map(|(name, _)| *name).collect();
        assert_eq!(described, Rules::names().collect::<Vec<_>>());
    }
}
