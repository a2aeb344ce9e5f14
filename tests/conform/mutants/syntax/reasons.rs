//! Why some syntax mutants survive the traces, by function.
//!
//! A *syntax mutant* is the real code with one small generated change. It *survives* if every trace
//! of the model still replays on it. Each reason begins with its kind:
//!
//! - `equivalent`: another rule covers the case, or the case cannot occur.
//! - `code only`: the mutant changes a rule that the model does not have.
//! - `weak`: the model has the case, but the traces do not reach it.

/// Functions (as `file::name` under `impl/src`), and why their mutants can survive.
const REASONS: &[(&[&str], &str)] = &[
    (
        &[
            "controller.rs::with_session_timeout_ms",
            "controller.rs::expire_sessions",
            "controller.rs::register",
            "controller.rs::deactivate",
        ],
        "code only: session timeouts are computed here; a trace states when one ends (rule BR3)",
    ),
    (
        &["controller.rs::dispatch", "controller.rs::is_current_epoch"],
        "code only: no trace has heartbeats or messages of a stale incarnation, whose proposals \
         are also rejected for their leader epoch",
    ),
    (&["controller.rs::with_unclean_election"], "weak: no trace allows unclean elections"),
    (
        &["controller.rs::apply_change"],
        "equivalent with min ISR 1: the ELR's only member is then elected; weak: no trace has \
         an unclean election while the ELR has members",
    ),
    (
        &["controller.rs::move_leader", "controller.rs::change_min_isr"],
        "code only: no trace has an admin request that is a no-op or is rejected",
    ),
    (&["replica/log_state.rs::assign"], "equivalent: the same entry is written again"),
    (
        &["replica/log_state.rs::truncate_from_start", "replica/log_state.rs::clear"],
        "equivalent where one entry covers the start; weak: few traces delete records",
    ),
    (
        &[
            "replica/log_state.rs::epoch_for_offset",
            "replica/leader.rs::on_end_offset",
            "replica/leader.rs::on_list_offset",
        ],
        "code only: no trace has an OffsetForLeaderEpoch or ListOffsets request",
    ),
    (
        &["replica/log_state.rs::end_offset_for_peer"],
        "equivalent: no follower knows a newer epoch than its leader",
    ),
    (&["replica/leader.rs::on_fetch"], "equivalent: an empty range has no records"),
    (
        &[
            "replica/leader.rs::check_fetch",
            "replica/isr.rs::adopt",
            "replica/metadata.rs::enter_leader_epoch",
            "replica/metadata.rs::update_within_epoch",
        ],
        "code only: the assignment never changes in a trace",
    ),
    (&["replica/follower.rs::epoch_if_current"], "equivalent: an epoch has one leader"),
    (
        &["replica/follower.rs::on_out_of_range"],
        "equivalent: an out-of-range follower ends below the leader's log start, and no trace \
         comes near the largest offset",
    ),
    (
        &["replica/follower.rs::validate_batches", "replica/metadata.rs::is_valid"],
        "code only: no leader or controller sends the invalid input rejected here (rule G1)",
    ),
    (
        &["replica/follower.rs::replicate"],
        "code only: a batch of a trace has one record, so no log starts inside it (rule T12); \
         weak: few traces delete records",
    ),
    (
        &["replica/leader.rs::on_alter_partition_response"],
        "code only: no controller accepts a proposal with a wrong epoch or member (rule R1)",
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
        "code only: a produce of a trace has one record, far below the largest offset",
    ),
    (
        &["replica/log_state.rs::append_replicated", "replica/log_state.rs::truncate_fully"],
        "equivalent: the log also stores and removes its records' epochs itself; no rule \
         depends on the flushed offset (rule D2)",
    ),
    (&["replica/log_state.rs::flushed"], "equivalent: no rule depends on flushes (rule D2)"),
    (
        &["replica/log_state.rs::truncate", "replica/log_state.rs::advance_start"],
        "equivalent: truncating at the log end or start has the same result either way; no rule \
         depends on the flushed offset (rule D2); weak: few traces truncate below a high watermark",
    ),
    (
        &["replica/leader.rs::expire_produces"],
        "code only: a trace states when a produce times out (rule V4); weak: in no trace could the \
         produce already complete at that moment",
    ),
    (
        &["replica/metadata.rs::classify_update", "replica/metadata.rs::on_metadata"],
        "code only: no controller makes a broker lead an epoch that is already in its log, and no \
         broker receives metadata for another incarnation (rule BR1)",
    ),
    (
        &["replica/follower.rs::truncation_offset"],
        "weak: in no trace does an epoch that the follower lacks end before the follower's \
         previous epoch does",
    ),
];

/// Why a mutant in this function can survive.
pub fn of(function: &str) -> Option<&'static str> {
    let (_, reason) = REASONS.iter().find(|(functions, _)| functions.contains(&function))?;
    Some(reason)
}
