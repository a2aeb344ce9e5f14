//! The mutants that the suite does not detect (*survivors*), each with the reason.
//!
//! Every survivor must be listed, and a detected mutant must not be. An entry is optional if no
//! scenario calls the rule with an input on which the mutant differs.

use self::Assessment::{Nothing, Safe, Weak};

/// What a survivor means for the suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assessment {
    /// The mutation has no effect: another rule compensates, or the case cannot occur.
    Nothing,
    /// The mutation changes behaviour, but breaks no guarantee of the protocol.
    Safe,
    /// The suite has a weakness: it should kill this mutant.
    Weak,
}

/// Mutant names, their assessment, and why they survive.
pub type Row = (&'static [&'static str], Assessment, &'static str);

/// The mutants that no search kills.
pub const SURVIVORS: &[Row] = &[
    (
        &["follower_hw/result/answered", "follower_hw/own/one-less", "follower_hw/own/zero"],
        Safe,
        "as in Kafka: the high watermark drops with the leader's, never below the log start, and \
         causes no truncation",
    ),
    (
        &["responds_with_new_hw/result/not", "responds_with_new_hw/result/false"],
        Safe,
        "as in Kafka: the follower gets the high watermark with the next response",
    ),
    (
        &["reads_whole_image/result/not", "reads_whole_image/result/false"],
        Nothing,
        "as in Kafka: an image that does not change the partition has nothing to apply",
    ),
    (
        &["fetches_when_fenced/result/not", "fetches_when_fenced/result/false"],
        Safe,
        "as in Kafka: the metadata of the newer epoch restarts the fetcher",
    ),
    (
        &["clears_last_leader/result/not", "clears_last_leader/result/true"],
        Weak,
        "a leaderless partition stays leaderless, but no property applies once ISR and ELR are \
         empty",
    ),
    (
        &["loads/hw/one-less", "loads/hw/zero", "loads/leo/one-more", "loads/result/none"],
        Weak,
        "a coordinator waits where it could load its log, and no property requires it to load",
    ),
    (
        &[
            "is_retry/sequence/one-more",
            "is_retry/next/one-less",
            "is_retry/next/zero",
            "is_retry/result/not",
            "is_retry/result/false",
            "in_sequence/next/one-less",
            "in_sequence/next/zero",
        ],
        Weak,
        "an idempotent producer's batch is rejected, and no property requires its acceptance",
    ),
    (
        &["epoch_end/leo/one-more", "diverging/leader.leo/one-more"],
        Nothing,
        "a leader's latest epoch is its own, and no follower has more records of it",
    ),
    (
        &["diverging/result.err/zero", "diverging/result.err/other"],
        Nothing,
        "a fetch that passes fencing (rule F1) is in the leader's epoch, so the follower's log \
         has no newer epoch",
    ),
    (
        &["may_delete/to/one-more", "may_delete/hw/one-less"],
        Safe,
        "the leader only retains more records than it has to",
    ),
    (
        &[
            "flushed/uncut/one-less",
            "flushed/uncut/zero",
            "flushed/result/one-less",
            "flushed/result/zero",
        ],
        Safe,
        "a clean shutdown only flushes records that are already durable",
    ),
    (
        &["cut_on_following/leo/one-more", "cut_on_following/result/one-more"],
        Nothing,
        "truncating past the log end removes nothing",
    ),
    (
        &["cut_on_diverging/leo/one-more"],
        Nothing,
        "when logs diverge, the truncation offset is below the log end",
    ),
    (
        &["takes/epoch/one-more"],
        Nothing,
        "a response is built and sent in one step, so it has no records newer than the epoch of \
         the fetch",
    ),
    (
        &[
            "after_failed_fetch/known/none",
            "after_failed_fetch/known/one-less",
            "after_failed_fetch/known/zero",
            "after_failed_fetch/result/none",
            "after_failed_fetch/result/one-less",
            "after_failed_fetch/result/zero",
        ],
        Safe,
        "a leader that underestimates a follower's log end waits for its next fetch; see the \
         fault failed-read-updates-progress",
    ),
    (
        &["sends_what_was_read/result/not", "sends_what_was_read/result/false"],
        Nothing,
        "see the fault answer-read-at-send",
    ),
    (
        &["told_end/epoch_start/one-more"],
        Safe,
        "a new leader starts reporting its end offset one record later than it could",
    ),
    (
        &["follower_hw/leo/one-more"],
        Nothing,
        "a response carries the whole rest of the log, so its high watermark is not past the end",
    ),
    (
        &["joins/join.known.state/active"],
        Nothing,
        "the controller also rejects a fenced member (rule 18.13); the fault join-isr-while-fenced \
         breaks both checks",
    ),
    (&["reply_is_mine/result/true"], Nothing, "see the fault reply-matched-by-nothing"),
    (
        &["may_propose/is_open/false"],
        Weak,
        "it needs a third broker and a broken connection; see the fault \
         proposal-replaced-while-open",
    ),
    (
        &[
            "reply_is_mine/of.first/one-more",
            "reply_is_mine/of.first/one-less",
            "reply_is_mine/of.first/zero",
            "reply_is_mine/of.second/one-more",
            "reply_is_mine/of.second/one-less",
            "reply_is_mine/of.second/zero",
            "reply_is_mine/mine.first/one-more",
            "reply_is_mine/mine.first/one-less",
            "reply_is_mine/mine.first/zero",
            "reply_is_mine/mine.second/one-more",
            "reply_is_mine/mine.second/one-less",
            "reply_is_mine/mine.second/zero",
            "reply_is_mine/result/not",
            "reply_is_mine/result/false",
        ],
        Safe,
        "an ignored response is like a lost one: the proposal is retried, or metadata clears it \
         (rule L2)",
    ),
    (
        &["refused/error/zero", "refused/result/unknown", "refused/result/again"],
        Safe,
        "concluding less is safe: a rejection implies a newer partition epoch, whose metadata \
         clears the proposal (rule L2)",
    ),
    (
        &["answer_lost/result/unknown"],
        Nothing,
        "after a lost response, any result but void leads to a retry",
    ),
    (
        &["tries_hw_after_refusal/result/not", "tries_hw_after_refusal/result/false"],
        Nothing,
        "a final rejection bumps the partition epoch (gap X6), and that metadata recomputes \
         the high watermark; see the fault no-hw-after-revert",
    ),
    (
        &["tries_hw_on_brokers/result/not", "tries_hw_on_brokers/result/false"],
        Nothing,
        "the shrink task also recomputes the high watermark; the fault \
         no-hw-on-eligibility-change breaks both",
    ),
    (
        &["refuse_proposal/facts.epoch_is_current/true"],
        Nothing,
        "a new leader epoch also bumps the partition epoch (rule K1), so an older proposal fails \
         that check",
    ),
    (
        &[
            "refuse_proposal/facts.epochs_are_known/true",
            "told_uncommitted/result/not",
            "told_uncommitted/result/true",
        ],
        Weak,
        "it matters only for a deposed controller, which these scenarios lack; see the three \
         faults detected in old-controller",
    ),
    (
        &["refuse_proposal/facts.sender_lives/true", "refuse_proposal/facts.sender_leads/true"],
        Nothing,
        "a restart or a leader change bumps the partition epoch, so an earlier proposal fails \
         that check or is lost",
    ),
    (
        &["refuse_proposal/facts.sender_is_member/true"],
        Nothing,
        "a leader never proposes its own removal",
    ),
    (
        &["begins_epoch/was/zero", "begins_epoch/now/zero", "begins_epoch/result/true"],
        Nothing,
        "the rule is called only when the leader changes",
    ),
    (
        &["may_lead/candidate.isr_is_empty/true"],
        Nothing,
        "in these scenarios no ELR member is active while another broker is in the ISR",
    ),
    (
        &[
            "shows_caught_up/offset/one-more",
            "shows_caught_up/leo/one-more",
            "shows_caught_up/leo/one-less",
            "shows_caught_up/leo/zero",
            "shows_caught_up/previous/one-less",
            "shows_caught_up/previous/zero",
            "shows_caught_up/result/true",
        ],
        Weak,
        "being caught up affects only ISR shrinks, which are always safe, and which extra \
         followers the high watermark waits for: an error in either direction loses no record",
    ),
    (
        &[
            "progress_at_start/before.heard/none",
            "progress_at_start/before.heard.caught_up/not",
            "progress_at_start/before.heard.caught_up/true",
            "progress_at_start/before.heard.caught_up/false",
            "progress_at_start/before.heard.previous/none",
            "progress_at_start/before.heard.previous/one-more",
            "progress_at_start/before.heard.previous/one-less",
            "progress_at_start/before.heard.previous/zero",
            "progress_at_start/result.heard/none",
            "progress_at_start/result.heard.caught_up/not",
            "progress_at_start/result.heard.caught_up/true",
            "progress_at_start/result.heard.caught_up/false",
            "progress_at_start/result.heard.previous/none",
            "progress_at_start/result.heard.previous/one-more",
            "progress_at_start/result.heard.previous/one-less",
            "progress_at_start/result.heard.previous/zero",
        ],
        Nothing,
        "the fetch recency is reinitialized right after this rule is applied",
    ),
    (
        &[
            "hw_at_restart/checkpoint/one-less",
            "hw_at_restart/checkpoint/zero",
            "hw_at_restart/leo/one-less",
            "hw_at_restart/leo/zero",
            "hw_at_restart/result/one-less",
            "hw_at_restart/result/zero",
        ],
        Safe,
        "the checkpoint is only a hint: a broker may restart with any lower high watermark",
    ),
    (
        &[
            "caught_up/leo/none",
            "caught_up/leo/one-less",
            "caught_up/leo/zero",
            "caught_up/leader/one-more",
            "caught_up/result/false",
        ],
        Weak,
        "see shows_caught_up: a needless ISR shrink loses no record, and no property forbids it",
    ),
    (
        &["recent_after_setback/result/not", "recent_after_setback/result/true"],
        Safe,
        "see the fault clock-regression-counts-as-fresh",
    ),
    (
        &[
            "drops_after_flush/result/not",
            "drops_after_flush/result/false",
            "announces_unclean_election/result/not",
            "announces_unclean_election/result/false",
        ],
        Weak,
        "the faults reassignment-without-flush and stale-log-start need scenarios of their own",
    ),
    (
        &[
            "lowers_checkpoint/result/not",
            "lowers_checkpoint/result/false",
            "doubts_emptied_logs/result/not",
            "doubts_emptied_logs/result/false",
        ],
        Weak,
        "the faults stale-checkpoint and elect-past-emptied-log need four failures",
    ),
    (
        &["drops_uncomparable_log/result/not", "drops_uncomparable_log/result/false"],
        Weak,
        "only the scenario retry-deletion has both a deletion and a producer that retries",
    ),
    (
        &["replicas_object/result/not", "replicas_object/result/false"],
        Weak,
        "the fault obey-any-leader needs a wrong disk",
    ),
    (
        &["notices_rollback/result/not", "notices_rollback/result/false"],
        Weak,
        "the fault trust-own-disk needs a wrong disk",
    ),
    (
        &["records_epoch_starts/result/not", "records_epoch_starts/result/false"],
        Weak,
        "the fault unrecorded-epoch-start needs a budget of wrong disks",
    ),
    (
        &["keeps_elr_without_leader/result/not", "keeps_elr_without_leader/result/false"],
        Safe,
        "see the fault elr-cleared-without-leader",
    ),
    (
        &["refused/error/other"],
        Weak,
        "it can take another error for a final one, and random walks then violate isr-sound",
    ),
    (
        &["knows_horizon/result/not", "knows_horizon/result/false"],
        Weak,
        "the fault forgotten-epoch-start needs few kept starts, or forced elections",
    ),
];

impl Assessment {
    /// The assessment's label in the output.
    pub fn word(self) -> &'static str {
        match self {
            Nothing => "no difference",
            Safe => "safe",
            Weak => "WEAK",
        }
    }
}

/// The entry that lists this mutant, if any.
pub fn reason(name: &str) -> Option<&'static Row> {
    SURVIVORS.iter().find(|(names, ..)| names.contains(&name))
}
