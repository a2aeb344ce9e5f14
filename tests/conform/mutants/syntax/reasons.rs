//! Why some syntax mutants survive the traces, by function.

/// Functions (as `file::name` under `impl/src`), and why their mutants can survive.
const REASONS: &[(&[&str], &str)] = &[
    (
        &[
            "controller.rs::with_session_timeout_ms",
            "controller.rs::expire_sessions",
            "controller.rs::register",
            "controller.rs::deactivate",
        ],
        "code alone: session timeouts are computed here; a trace states when a session ends (B3)",
    ),
    (
        &["controller.rs::dispatch", "controller.rs::is_current_epoch"],
        "code alone: no trace has heartbeats or messages of a stale incarnation, whose proposals \
         are also rejected for their leader epoch",
    ),
    (&["controller.rs::with_unclean_election"], "weak: no trace allows unclean elections"),
    (
        &["controller.rs::apply_change"],
        "no difference with min ISR 1: the ELR's only member is then elected; weak: no trace has \
         an unclean election while the ELR has members",
    ),
    (
        &["controller.rs::move_leader", "controller.rs::change_min_isr"],
        "code alone: no trace has an admin request that is a no-op or is rejected",
    ),
    (&["replica/log_state.rs::assign"], "no difference: the same entry is written again"),
    (
        &["replica/log_state.rs::truncate_from_start", "replica/log_state.rs::clear"],
        "no difference where one entry covers the start; weak: few traces delete records",
    ),
    (
        &[
            "replica/log_state.rs::epoch_for_offset",
            "replica/leader.rs::on_end_offset",
            "replica/leader.rs::on_list_offset",
        ],
        "code alone: no trace has an OffsetForLeaderEpoch or ListOffsets request",
    ),
    (
        &["replica/log_state.rs::end_offset_for_peer"],
        "no difference: no follower knows a newer epoch than its leader",
    ),
    (&["replica/leader.rs::on_fetch"], "no difference: an empty range has no records"),
    (
        &[
            "replica/leader.rs::check_fetch",
            "replica/isr.rs::adopt",
            "replica/metadata.rs::enter_leader_epoch",
            "replica/metadata.rs::update_within_epoch",
        ],
        "code alone: the assignment never changes in a trace",
    ),
    (&["replica/follower.rs::epoch_if_current"], "no difference: an epoch has one leader"),
    (
        &["replica/follower.rs::on_out_of_range"],
        "no difference: an out-of-range follower ends below the leader's log start, and no trace \
         comes near the largest offset",
    ),
    (
        &["replica/follower.rs::validate_batches", "replica/metadata.rs::is_valid"],
        "code alone: no leader or controller sends the invalid input that is rejected here (G1)",
    ),
    (
        &["replica/follower.rs::replicate"],
        "code alone: a batch of a trace has one record, so no log begins within one (G1); weak: \
         few traces delete records",
    ),
    (
        &["replica/leader.rs::on_alter_partition_response"],
        "code alone: no controller accepts a proposal with another epoch or unknown members (R1)",
    ),
    (
        &[
            "replica/leader.rs::on_check_lag",
            "replica/isr.rs::drop_future_timestamps",
            "replica/isr.rs::observe",
        ],
        "weak: in no trace does a clock that was set back reach an earlier timestamp again",
    ),
    (&["replica/leader.rs::on_produce"], "weak: no trace produces with acks=0"),
    (
        &["replica/leader.rs::check_produce", "replica/log_state.rs::has_room_for"],
        "code alone: a produce of a trace has one record, far below the largest offset",
    ),
    (
        &["replica/log_state.rs::append_replicated", "replica/log_state.rs::truncate_fully"],
        "no difference: the log also stores and removes its records' epochs itself; no rule \
         depends on the flushed offset (D2)",
    ),
    (&["replica/log_state.rs::flushed"], "no difference: no rule depends on flushes (D2)"),
    (
        &["replica/log_state.rs::truncate", "replica/log_state.rs::advance_start"],
        "no difference: truncating at the log end or start has the same result either way; no rule \
         depends on the flushed offset (D2); weak: few traces truncate below a high watermark",
    ),
    (
        &["replica/leader.rs::expire_produces"],
        "code alone: a trace states when a produce times out (V4); weak: in no trace could the \
         produce already complete at that moment",
    ),
    (
        &["replica/metadata.rs::classify_update", "replica/metadata.rs::on_metadata"],
        "code alone: no controller makes a broker lead an epoch that is already in its log, and no \
         broker receives metadata for another incarnation (B1)",
    ),
    (
        &["replica/follower.rs::truncation_offset"],
        "weak: in no trace does an epoch that the follower lacks end before the follower's \
         previous epoch does",
    ),
];

/// Why a mutant in this function can survive.
pub fn of(function: &str) -> Option<&'static str> {
    REASONS.iter().find(|row| row.0.contains(&function)).map(|row| row.1)
}
