//! Why no trace notices some changes of the syntax, function by function.

/// The functions, and why a change in them can go unnoticed.
const REASONS: &[(&[&str], &str)] = &[
    (
        &[
            "controller.rs::with_session_timeout_ms",
            "controller/brokers.rs::end_sessions",
            "controller/brokers.rs::register",
            "controller/brokers.rs::retire",
        ],
        "code alone: how long a session lasts is counted here; a trace says when one is over (B3)",
    ),
    (
        &["controller.rs::dispatch", "controller.rs::is_life_of"],
        "code alone: heartbeats, and what a life that is over says, are in no trace; its proposals \
         are refused for their leader epoch too",
    ),
    (&["controller.rs::with_unclean_election"], "weak: no trace allows unclean elections"),
    (
        &["controller/change.rs::change"],
        "no difference where the minimum is 1: the ELR has one member then, who is elected; weak: \
         no trace elects uncleanly beside an ELR",
    ),
    (
        &["controller/change.rs::move_leader", "controller/change.rs::change_min_isr"],
        "code alone: no operator of a trace asks for what changes nothing or is refused",
    ),
    (&["replica/epochs.rs::assign"], "no difference: the same entry is written again"),
    (
        &["replica/epochs.rs::truncate_from_start", "replica/epochs.rs::clear"],
        "no difference where one entry covers the start; weak: few traces delete records",
    ),
    (
        &[
            "replica/epochs.rs::epoch_for_offset",
            "replica/fetch.rs::on_end_offset",
            "replica/fetch.rs::on_list_offset",
        ],
        "code alone: nobody in a trace asks where an epoch or the log ends",
    ),
    (
        &["replica/epochs.rs::answer_end_offset"],
        "no difference: no follower knows a newer epoch than its leader",
    ),
    (&["replica/fetch.rs::on_fetch"], "no difference: an empty range has no records"),
    (
        &[
            "replica/fetch.rs::check_fetch",
            "replica/isr.rs::adopt",
            "replica/registration.rs::begin_reign",
            "replica/registration.rs::continue_reign",
        ],
        "code alone: the assignment never changes in a trace",
    ),
    (&["replica/follower.rs::stands"], "no difference: an epoch has one leader"),
    (
        &["replica/follower.rs::out_of_range"],
        "no difference: who is out of range ends before its leader begins; and no trace comes near \
         the largest offset",
    ),
    (
        &["replica/follower.rs::admit", "replica/registration.rs::is_sound"],
        "code alone: no leader and no controller sends what is refused here (G1)",
    ),
    (
        &["replica/follower.rs::replicate"],
        "code alone: a batch of a trace has one record, so no log begins within one (G1); weak: \
         few traces delete records",
    ),
    (
        &["replica/leader.rs::on_alter_partition_answer"],
        "code alone: no controller accepts a proposal with another epoch or with strangers (R1)",
    ),
    (
        &[
            "replica/isr.rs::forget_future",
            "replica/leader.rs::on_check_lag",
            "replica/progress.rs::forget_future",
            "replica/progress.rs::observe",
        ],
        "weak: no clock of a trace comes back to a stamp that was made before it was set back",
    ),
    (&["replica/leader.rs::on_produce"], "weak: no producer of a trace asks for no answer"),
    (
        &["replica/leader.rs::refuse_produce", "replica/log_state.rs::has_room_for"],
        "code alone: a produce of a trace has one record, far below the largest offset",
    ),
    (
        &["replica/log_state.rs::append_replicated", "replica/log_state.rs::truncate_fully"],
        "no difference: the log stores the epochs of its records itself, and forgets them; what is \
         flushed no rule waits for (D2)",
    ),
    (&["replica/log_state.rs::flushed"], "no difference: no rule waits for what is flushed (D2)"),
    (
        &["replica/log_state.rs::truncate", "replica/log_state.rs::advance_start"],
        "no difference: a cut at the end or at the start comes to the same either way; what is \
         flushed no rule waits for (D2); weak: few traces cut below a high watermark",
    ),
    (
        &["replica/pending.rs::expire_produces"],
        "code alone: a trace says when the time is over (V4); weak: in none is anything decided \
         and not answered then",
    ),
    (
        &["replica/registration.rs::news_in", "replica/registration.rs::on_metadata"],
        "code alone: no controller tells a broker to lead in an epoch that its log knows, and \
         metadata of another life reaches nobody (B1)",
    ),
    (
        &["replica/truncation.rs::truncation_offset"],
        "weak: no leader of a trace ends an epoch that its follower lacks before the follower's \
         older one",
    ),
];

/// Why a change in this function can go unnoticed.
pub fn of(function: &str) -> Option<&'static str> {
    REASONS.iter().find(|row| row.0.contains(&function)).map(|row| row.1)
}
