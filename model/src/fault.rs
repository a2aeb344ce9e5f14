//! The known bugs of the protocol, each as the replacement of a rule.
//!
//! Each fault is one entry of `faults!` below:
//!
//! ```text
//! Variant named "command-line-name" from "public report, or derived (code)" breaks "rule code"
//!     "what goes wrong, in one sentence"
//!     caught By("scenario", Violate(Property), length of the shortest counterexample);
//!     rule "the broken decision, as `--rule` takes it" = |arguments| the same in Rust;
//! ```
//!
//! A search runs the closure, whose arguments are those of the rule in `rules.rs`. The inductive
//! proof of the protocol reads the text instead, and a test compares the two.
//!
//! The suite, `check list faults` and the trace catalogue follow from the entry. The same bug in
//! the real code is a mutant, and goes into `tests/mutants/src/table/faults.rs`. A fault that cites
//! Kafka also needs a row in `releases/history.rs`.

use std::sync::Arc;

use klog_trace::EpochStart;
use klog_trace::action::Node;
use klog_trace::progress::Progress::{CanSettle, Served};
use klog_trace::property::Property::{
    AcknowledgedHonestly, CandidatesComplete, CommittedSurvives, ConsistentRead, EndOffsetKept,
    EpochsOrdered, HwInLog, IsrSound, KnownCommittedKept, LeaderHwMonotone, LogsMatch,
    NoDuplicates, NoGaps, OffsetCommitsKept, OneCopySuffices, RefusedWritesNothing,
};
use klog_trace::view::{FollowerState, Proposal, Session};

use crate::goal::Goal::{self, Lose, Violate};
use crate::rules::leader::{admits, epoch_end, fence, progress_at_start};
use crate::rules::{
    Admission, DivergenceAction, FetchCheck, Join, LastResponse, ProposalFacts, ProposalStatus,
    Rules, Standing, controller, follower, isr, recovery,
};
use Detection::{By, Never, With};

/// A fault's entry in the table.
#[derive(Clone, Copy, Debug)]
pub struct FaultInfo {
    /// The name on the command line.
    pub name: &'static str,
    /// Where the fault comes from. This is either a public bug report, with its ids in
    /// `check list cases`, or a note on how the fault was derived.
    pub report: &'static str,
    /// The code in docs/protocol.md of the rule that the fault breaks.
    pub rule: &'static str,
    /// What goes wrong, in one sentence.
    pub sentence: &'static str,
    /// Replaces the correct decision with the broken one.
    pub replace: fn(&mut Rules),
    /// How the checker detects the fault. The suite verifies this.
    pub caught: Detection,
    /// Each rule that the fault replaces, with the expression that `--rule` would take. That is
    /// empty if the rule can be written only in Rust.
    pub lines: &'static [(&'static str, &'static str)],
    /// Whether the fault can make the state space infinite, because epochs grow without bound.
    pub is_unbounded: bool,
}

/// How the model checker detects a fault.
#[derive(Clone, Copy, Debug)]
pub enum Detection {
    /// The scenario, the goal that is hit, and the length of the shortest counterexample.
    By(&'static str, Goal, usize),
    /// Like `By`, but only in combination with this other fault.
    With(Fault, &'static str, Goal, usize),
    /// The fault is not detected. The fields are the scenarios whose exhaustive search finds no
    /// violation, and the reason why there is none.
    Never(&'static [&'static str], &'static str),
}

impl Detection {
    /// The scenario that detects the fault, or the first one that does not.
    pub fn scenario(self) -> &'static str {
        match self {
            By(scenario, ..) | With(_, scenario, ..) => scenario,
            Never(scenarios, _) => scenarios[0],
        }
    }

    /// The goal that is hit and the length of the shortest path to it, if the fault is detected.
    pub fn hit(self) -> Option<(Goal, usize)> {
        match self {
            By(_, goal, steps) | With(_, _, goal, steps) => Some((goal, steps)),
            Never(..) => None,
        }
    }

    /// The other fault that the detection needs, if any.
    pub fn partner(self) -> Option<Fault> {
        if let With(partner, ..) = self { Some(partner) } else { None }
    }
}

/// Defines [`Fault`] and [`Fault::info`] from one entry for each fault, such as:
///
/// ```text
/// DeletePastHw named "delete-past-hw" from "KAFKA-5634" breaks "G5"
///     "a leader deletes records that are not committed"
///     caught By("deletion", Violate(HwInLog), 6);
///     may_delete "true" = |_, _, _| true;
/// ```
///
/// This becomes the variant `DeletePastHw`, whose `info` is:
///
/// ```text
/// FaultInfo {
///     name: "delete-past-hw",
///     report: "KAFKA-5634",
///     rule: "G5",
///     sentence: "a leader deletes records that are not committed",
///     replace: |rules| { rules.may_delete = Arc::new(|_, _, _| true); },
///     caught: By("deletion", Violate(HwInLog), 6),
///     lines: &[("may_delete", "true")],
///     is_unbounded: false,
/// }
/// ```
///
/// An entry may replace several rules, separated by commas. It sets the last field by adding
/// `, is_unbounded` after the detection.
macro_rules! faults {
    ($(
        $fault:ident named $name:literal from $report:literal breaks $rule:literal
        $sentence:literal
        caught $caught:expr $(, $flag:ident)?;
        $($replaced:ident $line:literal = $decision:expr),+;
    )*) => {
        /// One broken rule.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Fault {
            $(#[doc = $sentence] $fault,)*
        }

        impl Fault {
            /// Every fault.
            pub const ALL: &'static [Self] = &[$(Self::$fault),*];

            /// The fault's entry in the table.
            pub fn info(self) -> FaultInfo {
                match self {
                    $(Self::$fault => FaultInfo {
                        name: $name,
                        report: $report,
                        rule: $rule,
                        sentence: $sentence,
                        replace: |rules| { $(rules.$replaced = Arc::new($decision);)+ },
                        caught: $caught,
                        lines: &[$((stringify!($replaced), $line)),+],
                        // The first element is the entry's flag if it has one.
                        is_unbounded: [$(stringify!($flag),)? ""][0] == "is_unbounded",
                    },)*
                }
            }
        }
    };
}

faults! {
    // Truncation and epochs.
    TruncateToHw named "truncate-to-hw" from "KIP-101, KAFKA-1211 (B01, B02)" breaks "F5, M4"
        "a follower truncates to its own high watermark, which lags behind the leader's"
        caught By("fast-failover", Violate(CandidatesComplete), 7);
        truncation_on_following "min(leo, hw)" = |leo, hw, _| leo.min(hw),
        diverging "false" = |_, _, _, _| Ok(None);
    TruncateWithoutLeader named "truncate-without-leader" from "Apache Fluss 0.9.1" breaks "M4"
        "a broker that learns that there is no leader truncates to its own high watermark"
        caught By("no-elr", Violate(CommittedSurvives), 10);
        truncation_without_leader "min(leo, hw)" = |leo, hw, _| leo.min(hw);
    EpochLookupExact named "epoch-lookup-exact"
        from "KIP-279, KAFKA-6361 (B03)" breaks "epoch look-up"
        "for an epoch that it never had, a leader reports the start of the next one as its end"
        caught By("fast-failover", Violate(LogsMatch), 9);
        epoch_end "if asked = latest then (asked, leo) else if asked < latest then (asked, \
            next_start) else none" =
            epoch_end_exact;
    NoEpochEntryWithoutRecords named "no-epoch-entry-without-records"
        from "KAFKA-7415 (B18)" breaks "L3"
        "a leader epoch enters the epoch cache only with its first record"
        caught By("fast-failover", Lose(CanSettle), 3);
        begin_epoch "false" = |cache, _, _, _| cache;
    LookupBelowFirstUndefined named "lookup-below-first-undefined"
        from "KAFKA-7415 (B18)" breaks "epoch look-up"
        "the leader has no end offset for an epoch older than its first cache entry"
        caught By("power-loss", Lose(CanSettle), 2);
        epoch_end "if floor = none then none else if asked = latest then (asked, leo) else \
            if asked < latest then (if floor = none then asked else floor, next_start) else \
            none" =
            epoch_end_undefined_below;
    KeepTrailingEntry named "keep-trailing-entry" from "KAFKA-10706 (B19)" breaks "T6"
        "a truncation at or past the log end keeps an epoch entry that has no records"
        caught By("fast-failover", Lose(CanSettle), 5);
        truncate_cache "epoch_start < to or to >= leo" = |cache, to, leo, _| {
            if to < leo { follower::truncate_cache(cache, to, leo) } else { cache }
        };
    T5UsesLeaderEnd named "t5-uses-leader-end" from "derived (T5)" breaks "T5"
        "a follower that lacks the diverging epoch truncates to the leader's end offset of it"
        caught By("fast-failover", Lose(CanSettle), 6);
        truncation_on_diverging "min(leo, end_offset)" = |_, leo, leader, _| leader.offset.min(leo);
    TruncationBeforeFetch named "truncation-before-fetch"
        from "Kafka before KIP-595" breaks "F5, Q1"
        "a follower checks for divergence only before its first fetch, not on every fetch"
        caught With(Fault::UnfencedFetch, "fast-failover", Violate(CandidatesComplete), 10);
        truncates_before_fetch "true" = || true,
        diverging "false" = |_, _, _, _| Ok(None);
    ForgetLastFetchedEpoch named "forget-last-fetched-epoch" from "KAFKA-15510" breaks "Q5"
        "after an empty response a follower fetches without its last fetched epoch"
        caught Never(&["fast-failover", "fenced", "power-loss", "re-elected", "three-lag"],
            "the empty response has already validated the epoch, and logs cannot diverge again \
             within one leader epoch");
        last_epoch "if after = empty then none else latest" =
            |cache, after, _| last_epoch_forgotten(cache, after);
    TruncationNotDurable named "truncation-not-durable" from "RocketMQ #10666 (B77)" breaks "T6"
        "truncated records that were not yet overwritten reappear after a crash"
        caught By("three-records", Violate(EpochsOrdered), 11);
        truncation_is_durable "false" = || false;
    FlushResultWithoutEpoch named "flush-result-without-epoch" from "derived (D2, T6)" breaks "D2"
        "a flush counts for offsets that were truncated and rewritten after it began"
        caught By("deep-flush", Violate(CandidatesComplete), 14);
        flushed "upto" = |upto, _, _| upto;
    StartOverOutOfRange named "start-over-out-of-range" from "KAFKA-2143 (B28)" breaks "OOR"
        "an out-of-range follower discards its whole log, wherever the leader's log starts"
        caught With(Fault::NoEpochEntryWithoutRecords, "fast-failover",
            Violate(CandidatesComplete), 12);
        full_truncation_offset "leader_start" = |_, start, _| Some(start);
    StayOutOfRange named "stay-out-of-range" from "derived (OOR)" breaks "OOR"
        "a follower whose log ends before the leader's log start keeps retrying the same fetch"
        caught By("deletion", Lose(CanSettle), 6);
        full_truncation_offset "none" = |_, _, _| None;
    StaleLogStart named "stale-log-start" from "Kafka 4.4, klog 0.2" breaks "T11"
        "after an unclean election, a replica joins the ISR with a log start from the lost history"
        caught By("unclean-deletion", Violate(CandidatesComplete), 15);
        announces_unclean_election "false" = || false;
    DeletePastHw named "delete-past-hw" from "KAFKA-5634" breaks "G5"
        "a leader deletes records that are not committed"
        caught By("deletion", Violate(HwInLog), 6);
        may_delete "true" = |_, _, _| true;
    HwBeforeTruncation named "hw-before-truncation" from "KAFKA-14704 (B11, B96)" breaks "Q3"
        "a follower applies the high watermark of a diverging response before it truncates"
        caught By("fenced", Violate(ConsistentRead), 7);
        on_diverging "max(hw, min(answered, leo))" = |own, leader_hw, leo, _| {
            DivergenceAction::CutLater(follower::follower_hw(own, leader_hw, leo))
        };

    // Fencing.
    UnfencedFetch named "unfenced-fetch" from "KIP-320, KAFKA-6880 (B04, B13)" breaks "F1"
        "a leader serves a fetch from another leader epoch, and counts it as progress"
        caught By("re-elected", Violate(CandidatesComplete), 11);
        fence "none" = |_, _| None;
    UnfencedFetchReply named "unfenced-fetch-reply" from "KAFKA-18991 (B06, B07)" breaks "Q2"
        "a follower accepts a response from any leader epoch if the offset matches its log end"
        caught By("fast-failover", Violate(EpochsOrdered), 10);
        response_is_current "offset = leo" = |of, mine| of.offset == mine.offset,
        diverging_is_current "offset = leo" = |of, mine| of.offset == mine.offset;
    UnfencedTruncation named "unfenced-truncation" from "Kip320.tla, rule 2 (B07, B98)" breaks "Q2"
        "a follower truncates on a diverging response from another leader epoch"
        caught By("stale-fetch", Violate(CandidatesComplete), 20);
        diverging_is_current "offset = leo" = |of, mine| of.offset == mine.offset;
    AppendHigherEpochFromReply named "append-higher-epoch-from-reply"
        from "KAFKA-18723 (B08)" breaks "Q4b"
        "a follower appends records from a newer leader epoch than that of its fetch"
        caught With(Fault::AnswerReadAtSend, "zombie", Violate(EpochsOrdered), 13);
        records_to_append "true" = |records, _, _| records.len();
    AnswerReadAtSend named "answer-read-at-send" from "KAFKA-18723 (B08)" breaks "F11"
        "a fetch response carries what the log holds at send time, not what was read for it"
        caught Never(&["zombie", "re-elected", "isr-race", "power-loss"],
            "a log is rewritten only in a newer epoch, whose records the follower does not append \
             (rule Q4b)");
        sends_what_was_read "false" = || false;
    SkipReconcileSameLeader named "skip-reconcile-same-leader" from "KAFKA-7164" breaks "M2"
        "a follower ignores a new leader epoch if the leader stays the same"
        caught By("fast-failover", Lose(CanSettle), 5);
        restarts_fetcher "false" = || false;

    // Follower progress.
    DivergingFetchCountsAsAck named "diverging-fetch-counts-as-ack"
        from "KAFKA-13141 (B14)" breaks "F6"
        "a fetch from a diverged log counts as an acknowledgement"
        caught By("fast-failover", Violate(CandidatesComplete), 6);
        counts_as_progress "checked in {good, diverging}" =
            |check, _| matches!(check, FetchCheck::Good | FetchCheck::Diverging(_));
    FailedReadUpdatesProgress named "failed-read-updates-progress"
        from "KAFKA-8400 (B15)" breaks "F6"
        "a failed fetch makes the leader forget the follower's log end"
        caught Never(&["fast-failover", "fenced", "re-elected", "three-lag"],
            "the next successful fetch restores it, and until then the high watermark waits");
        after_failed_fetch "none" = |_, _| None;
    RefusedFetchCountsAsAck named "refused-fetch-counts-as-ack" from "derived (F6)" breaks "F6"
        "a rejected fetch still updates the follower's progress"
        caught By("fast-failover", Violate(CandidatesComplete), 8);
        counts_as_progress "checked in {good, refused}" = |check, _| {
            !matches!(check, FetchCheck::Diverging(_) | FetchCheck::OutOfRange)
        };
    OutOfRangeCountsAsAck named "out-of-range-counts-as-ack" from "RocketMQ #3015 (B52)" breaks "F7"
        "a fetch past the log end counts as an acknowledgement"
        caught With(Fault::NoEpochEntryWithoutRecords, "fast-failover",
            Violate(CandidatesComplete), 6);
        counts_as_progress "checked in {good, out-of-range}" =
            |check, _| matches!(check, FetchCheck::Good | FetchCheck::OutOfRange);
    NoBrokerEpochFenceOnProgress named "no-broker-epoch-fence-on-progress"
        from "KIP-903" breaks "U1"
        "a fetch that a broker sent before it restarted still counts as its progress"
        caught By("power-loss", Violate(CandidatesComplete), 13);
        is_stale_broker_epoch "false" = |_, _, _| false;
    KeepFollowerLeoOnReElection named "keep-follower-leo-on-re-election"
        from "X1, Kafka as shipped" breaks "L3"
        "a re-elected leader keeps its followers' progress from the earlier epoch"
        caught By("re-elected", Violate(CandidatesComplete), 11);
        progress_at_start "true" = |before, _, _, _| before;
    KeepProgressOfNonIsr named "keep-progress-of-non-isr"
        from "Vanlightly/kafka-tlaplus" breaks "L3"
        "a re-elected leader keeps the progress of followers outside the ISR"
        caught Never(&["re-elected", "zombie", "three-lag"],
            "a follower is considered for the ISR only on its own fetch, which updates its \
             progress");
        progress_at_start "not in_isr" =
            |before, in_isr, _, _| keeps_progress_of_non_isr(before, in_isr);

    // Changes of the ISR.
    IgnorePendingExpand named "isr-instead-of-maximal-isr-expand"
        from "KAFKA-8836 (B33)" breaks "I1"
        "the high watermark ignores a follower whose addition to the ISR is still pending"
        caught By("isr-race", Violate(CandidatesComplete), 6);
        maximal_isr "in_isr" = |isr, _, _| isr.to_vec();
    CountPendingShrink named "isr-instead-of-maximal-isr-shrink"
        from "KIP-497, AsyncIsr.tla (B33, B102)" breaks "S2"
        "the high watermark ignores a follower whose removal from the ISR is still pending"
        caught By("lag", Violate(CandidatesComplete), 2);
        maximal_isr "if shrinks then proposed else in_isr or proposed" =
            |isr, pending, _| proposed_isr(isr, pending);
    EqualPartitionEpochCancels named "equal-partition-epoch-cancels-pending"
        from "X2, as shipped" breaks "L1, L2"
        "metadata that repeats a partition epoch cancels a newer proposal"
        caught By("isr-race", Violate(CandidatesComplete), 7);
        overwrites_isr "image >= mine" = |image, mine, _| image >= mine;
    JoinAtHwOnly named "join-isr-at-hw-only" from "KAFKA-7128 (B32)" breaks "E1"
        "a follower joins the ISR at the high watermark, even below the leader's epoch start"
        caught By("power-loss", Violate(CandidatesComplete), 12);
        joins "leo >= hw and eligible" = |join, _| isr::joins(Join { epoch_start: 0, ..join });
    JoinByLagTimeOnly named "join-isr-by-lag-time-only" from "a public broker in Rust" breaks "E1"
        "a follower joins the ISR as soon as it fetches, however far behind it is"
        caught By("isr-race", Violate(CandidatesComplete), 6);
        joins "leo >= 0 and eligible" =
            |join, _| isr::joins(Join { hw: 0, epoch_start: 0, ..join });
    JoinWhileFenced named "join-isr-while-fenced"
        from "KIP-841, KAFKA-13916 (B49)" breaks "E1, 18.13"
        "a fenced broker that keeps fetching joins the ISR"
        caught By("fenced", Violate(IsrSound), 4);
        joins "leo >= hw and leo >= epoch_start and broker_epoch = registered" =
            |join, _| joins_while_fenced(join),
        member_is_active "true" = |_, _| true;
    EligibilityInTwoReads named "eligibility-in-two-reads" from "KAFKA-15221 (B48)" breaks "E1"
        "the ISR join check pairs a follower's log end before a restart with its new broker epoch"
        caught By("power-loss", Violate(CandidatesComplete), 12);
        leo_for_expansion "if is_same_life then offset else before" =
            |before, now, same_epoch, _| if same_epoch { now } else { before };
    JoinBeforeForgetting named "join-isr-before-forgetting" from "X7, Kafka as shipped" breaks "E1"
        "a follower joins the ISR with divergent records below the leader's log start"
        caught By("deletion", Violate(CandidatesComplete), 12);
        reached_log_start "true" = |_, _, _| true,
        drops_uncomparable_log "false" = |_| false;
    StaleBrokerEpochRejoins named "stale-broker-epoch-rejoins"
        from "KIP-903 (B47, B62)" breaks "E1, 18.13"
        "a restarted broker joins the ISR because of a fetch from before its restart"
        caught By("reset", Violate(CandidatesComplete), 13);
        member_epoch_is_current "true" = |_, _, _| true;
    UncheckedPartitionEpoch named "alter-partition-unchecked-partition-epoch"
        from "KIP-497" breaks "18.8"
        "the controller accepts a proposal with a stale partition epoch"
        caught By("min-isr", Violate(CandidatesComplete), 5), is_unbounded;
        version_is_current "true" = |_, _, _| true;
    RevertOnUnknownOutcome named "revert-on-unknown-outcome" from "KIP-497 (R3)" breaks "R3"
        "a leader rolls back a rejected proposal although an earlier attempt may have succeeded"
        caught By("isr-race", Violate(CandidatesComplete), 10);
        status_after_error "if error in {55, ineligible_replica} then void else if error in \
            {3, 42, 74, 95, 100, 108} then void else again" =
            |error, _| unknown_is_void(error);
    RevertOnLostAnswer named "revert-on-lost-answer" from "KAFKA-8836 (B33)" breaks "R4"
        "a leader rolls back a proposal whose response was lost"
        caught By("isr-race", Violate(CandidatesComplete), 7);
        status_after_lost_response "void" = || ProposalStatus::Void;
    ReplyMatchedByNothing named "reply-matched-by-nothing" from "KAFKA-12686 (B36)" breaks "R0"
        "a leader applies any AlterPartition response to its pending proposal"
        caught With(Fault::SlotFreedByMetadata, "isr-race", Violate(CandidatesComplete), 7);
        response_matches_proposal "true" = |_, _, _| true;
    SlotFreedByMetadata named "slot-freed-by-metadata" from "KAFKA-12686 (B36)" breaks "S3"
        "once metadata clears a proposal, a leader sends the next without awaiting the response"
        caught With(Fault::ReplyMatchedByNothing, "isr-race", Violate(CandidatesComplete), 7);
        may_propose "not is_open" = |is_open, _, _, _| !is_open;
    ProposalReplacedWhileOpen named "proposal-replaced-while-open" from "derived (S3)" breaks "S3"
        "a leader replaces a lost proposal with a different one instead of retrying it"
        caught By("three-reset", Violate(CandidatesComplete), 10);
        may_propose "not is_under_way" = |_, is_in_flight, _, _| !is_in_flight;
    RefusalWithoutEpoch named "refusal-without-epoch" from "X6, Kafka as shipped" breaks "R5"
        "after a rejection for an ineligible member, a delayed earlier attempt can still succeed"
        caught By("isr-race", Violate(CandidatesComplete), 12);
        rejection_bumps_epoch "false" = |_, _| false;
    NewerProposalIsInvalid named "newer-proposal-is-invalid"
        from "KAFKA-14154 (B38)" breaks "18.4, 18.5"
        "a deposed controller does not return NOT_CONTROLLER for epochs newer than its own"
        caught By("old-controller", Lose(CanSettle), 6);
        validate_proposal "if not sender_lives then 77 else if not epoch_is_current then 74 \
            else if not sender_leads then 42 else if not version_is_current then 95 else if not \
            sender_is_member then 42 else if members_are_active and members_live then none else \
            107" =
            |facts, _, _| validate_despite_newer_epochs(facts);
    AcceptedBeforeCommitted named "accepted-before-committed" from "derived (K2)" breaks "K2"
        "a controller accepts a proposal before the quorum has committed the metadata record"
        caught By("old-controller", Violate(CandidatesComplete), 5);
        responds_before_commit "error = 0" = |error, _| error == 0;
    RefusedBeforeCommitted named "refused-before-committed" from "derived (K2, X6)" breaks "K2, R5"
        "a controller rejects a member as ineligible before the quorum commits the epoch bump"
        caught By("old-controller", Violate(CandidatesComplete), 11);
        responds_before_commit "error != 0" = |error, _| error != 0;
    ResendWithFreshBrokerEpochs named "resend-with-fresh-broker-epochs"
        from "derived (P1)" breaks "P1, R4"
        "a lost proposal is retried with the current broker epochs instead of the original ones"
        caught By("reset", Violate(CandidatesComplete), 16);
        retried_members "now" = |_, now, _| now;

    // The high watermark.
    HwUnderMinIsr named "hw-under-min-isr" from "KAFKA-15583 (B55)" breaks "H1"
        "the high watermark advances while the ISR is below the min ISR"
        caught By("under-min-isr", Violate(CommittedSurvives), 7);
        hw_may_move "true" = |_, _, _, _| true;
    MinIsrOfMaximalIsr named "min-isr-of-maximal-isr" from "derived (H1)" breaks "H1"
        "a member whose addition is still pending counts towards the min ISR"
        caught By("three-under-min", Violate(CandidatesComplete), 7);
        hw_may_move "maximal >= min_isr" =
            |_, maximal, min_isr, _| isr::hw_may_move(maximal, maximal, min_isr);
    CheckpointPastLogEnd named "checkpoint-past-log-end" from "derived (D1)" breaks "D1"
        "a restarted broker uses a checkpointed high watermark that is past its log end"
        caught By("checkpoint", Violate(HwInLog), 8);
        hw_at_restart "checkpoint" = |checkpoint, _, _| checkpoint;
    StaleCheckpoint named "stale-checkpoint" from "derived (D8)" breaks "D8"
        "a checkpoint stays past the log end, and a later restart applies it to other records"
        caught Never(&["checkpoint"],
            "a violation takes four failures, as in traces/diverge/stale-checkpoint.jsonl");
        lowers_checkpoint "false" = || false;
    HwGoesBack named "hw-goes-back" from "KAFKA-3978 (B64)" breaks "H3"
        "a leader lowers its high watermark to the log end of the slowest follower"
        caught By("isr-race", Violate(LeaderHwMonotone), 6);
        advanced_hw "candidate" = |_, candidate, _| candidate;
    NewLeaderRaisesHwToLeo named "new-leader-raises-hw-to-leo" from "derived (L5)" breaks "L5"
        "a new leader treats its whole log as committed"
        caught By("fast-failover", Violate(CandidatesComplete), 4);
        hw_at_start "leo" = |_, leo, _| leo;
    HwOverAllReplicas named "hw-over-all-replicas" from "derived (H2)" breaks "H2"
        "the high watermark waits for every replica, even outside the ISR"
        caught By("isr-race", Lose(Served), 3);
        counts_for_hw "true" = |_, _| true;
    NoHwUpdateOnIsrConfirm named "no-hw-update-on-isr-confirm" from "KAFKA-13091 (B35)" breaks "H5"
        "the high watermark is not recomputed when a proposal is accepted"
        caught By("lag", Lose(Served), 9);
        recomputes_hw_on_accept "false" = || false;
    NoHwAfterRevert named "no-hw-after-revert" from "X4, Kafka as shipped" breaks "H5"
        "the high watermark is not recomputed when a rejected proposal is rolled back"
        caught With(Fault::RefusalWithoutEpoch, "reset", Lose(Served), 7);
        recomputes_hw_on_reject "false" = || false;
    NoHwOnEligibilityChange named "no-hw-on-eligibility-change"
        from "X5, Kafka as shipped" breaks "H5"
        "the high watermark is not recomputed when only a broker's state changes"
        caught By("exact-clock", Lose(Served), 8);
        recomputes_hw_on_brokers "false" = || false,
        recomputes_hw_on_tick "false" = || false;
    WaitForIneligibleFollower named "wait-for-ineligible-follower"
        from "KAFKA-15021 (B39)" breaks "H2"
        "the high watermark waits for a caught-up follower that is not eligible for the ISR"
        caught By("exact-clock", Lose(Served), 4);
        counts_for_hw "in_maximal or caught_up" =
            |facts, _| facts.caught_up || isr::counts_for_hw(facts);
    ClockRegressionCountsAsFresh named "clock-regression-counts-as-fresh"
        from "nebula #2723 (B108)" breaks "C1"
        "a follower's last fetch still counts as recent after the clock is set back"
        caught Never(&["clock-jump"],
            "a silent follower stays in the ISR longer and holds back the high watermark, but \
             nothing is lost, and one that stays silent is fenced");
        recent_after_setback "recent" = |was, _| was;

    // Producers and consumers.
    AcknowledgeOnAppend named "acknowledge-on-append" from "derived (A5)" breaks "A5"
        "acks=all is acknowledged as soon as the leader has appended the record"
        caught By("fast-failover", Violate(AcknowledgedHonestly), 1);
        waits "false" = |_, _| false;
    AcknowledgeByFollowerHw named "acknowledge-by-follower-hw" from "KAFKA-20634 (B70)" breaks "V1"
        "a former leader completes its delayed produces by the high watermark it gets as follower"
        caught By("fenced", Violate(AcknowledgedHonestly), 10);
        fails_with_leader_epoch "false" = |_, _| false,
        can_complete "offset < hw" = |waiting, _, hw, _| waiting.offset < hw;
    WaitersSurviveLostLeadership named "waiters-survive-lost-leadership"
        from "derived (V1, V5)" breaks "V1"
        "delayed produces outlive a leadership, and complete when the broker leads again"
        caught By("fenced", Violate(AcknowledgedHonestly), 10);
        fails_with_leader_epoch "false" = |_, _| false,
        can_complete "leads != none and offset < hw" =
            |waiting, leads, hw, _| leads.is_some() && waiting.offset < hw;
    MinIsrNotCheckedBeforeAppend named "check-min-isr-not-before-append"
        from "derived (A3)" breaks "A3"
        "an acks=all record is appended before it is rejected with NOT_ENOUGH_REPLICAS"
        caught By("elr", Violate(RefusedWritesNothing), 3);
        admits "if isr < min_isr then append-and-refuse else append" =
            |isr, min_isr, _| admits_after_append(isr, min_isr);
    ServeConsumerPastHw named "serve-consumer-past-hw" from "KAFKA-9196 (B67, B68)" breaks "N1"
        "consumers read up to the log end, past the high watermark"
        caught By("fast-failover", Violate(ConsistentRead), 4);
        readable "leo" = |_, leo, _| leo;
    EndOffsetBelowEpochStart named "end-offset-below-epoch-start"
        from "KIP-207, KAFKA-2334 (B66)" breaks "N2"
        "a new leader reports its lagging high watermark to consumers as the end offset"
        caught By("fast-failover", Violate(EndOffsetKept), 6);
        reported_end_offset "hw" = |hw, _, _| Some(hw);
    CoordinatorLoadsToHw named "coordinator-loads-to-hw" from "derived (N4)" breaks "N4"
        "a new group coordinator responds once it has loaded its log up to its high watermark"
        caught By("fast-failover", Violate(OffsetCommitsKept), 6);
        loaded_offset "hw" = |hw, _, _| Some(hw);
    RetryAppendedAgain named "retry-appended-again" from "derived (A8)" breaks "A8"
        "a leader does not recognise a retry, and appends it again"
        caught By("retry", Violate(NoDuplicates), 2);
        is_retry "false" = |_, _, _| false,
        in_sequence "sequence <= next" = |sequence, next, _| sequence <= next;
    RetryAcknowledgedAtOnce named "retry-acknowledged-at-once" from "derived (A8)" breaks "A8"
        "a leader acknowledges a retry as soon as it finds the first copy in its own log"
        caught By("retry", Violate(CommittedSurvives), 4);
        retry_waits "false" = || false;
    SequenceGapAccepted named "sequence-gap-accepted" from "derived (A9)" breaks "A9"
        "a leader appends a batch although it lacks the producer's previous batch"
        caught By("retry", Violate(NoGaps), 1);
        in_sequence "sequence >= next" = |sequence, next, _| sequence >= next;

    // The controller.
    ElectOutsideIsr named "elect-outside-isr" from "Iggy #3824 (B78)" breaks "O1"
        "any active replica may be elected, even outside the ISR and the ELR"
        caught By("isr-race", Violate(CommittedSurvives), 6);
        may_lead "is_active" = |candidate, _| candidate.is_active;
    UncleanCountsAsClean named "unclean-counts-as-clean" from "KAFKA-18635 (B56, B61)" breaks "BR2"
        "a broker stays in the ELR after an unclean shutdown that lost the tail of its log"
        caught By("last-replica", Violate(CommittedSurvives), 12);
        is_clean "true" = |_, _, _| true;
    ResumeEpochAfterRestart named "resume-epoch-after-restart"
        from "KIP-380 (B50, B79, B86)" breaks "BR1"
        "a broker that restarts before its session expires keeps its leadership and ISR membership"
        caught By("power-loss", Violate(CommittedSurvives), 7);
        may_register "true" = |_| true;
    NoEpochBumpOnReElection named "no-epoch-bump-on-unclean-restart"
        from "AutoMQ #1187 (B51)" breaks "K1"
        "a restarted leader is re-elected without a new leader epoch"
        caught By("both-lose-power", Violate(CandidatesComplete), 15);
        bumps_leader_epoch "was != now and now != last" =
            |was, last, now, _| was != now && now != last;
    LastReplicaStanding named "last-replica-standing-without-elr"
        from "KIP-966 (B54)" breaks "BR7, Z1, Z2"
        "the last ISR member is never removed, and is elected even after losing records"
        caught By("last-replica", Violate(CommittedSurvives), 12);
        eligible_after "none" = |_, _| None;
    IsrWrittenEmpty named "isr-written-empty" from "KAFKA-708 (B59)" breaks "BR7"
        "the last ISR member is removed although there is no ELR"
        caught By("no-elr", Violate(IsrSound), 3);
        may_be_empty "true" = || true;
    ElectInactiveLastLeader named "elect-inactive-last-leader" from "Kafka before 4.1" breaks "O2"
        "the last known leader is elected although it is fenced or shutting down"
        caught By("both-lose-power", Violate(IsrSound), 6), is_unbounded;
        may_elect_last_leader "true" = |_, _| true,
        elects_by_logs "false" = || false;
    ElrKeptOnMinIsrChange named "elr-kept-on-min-isr-change" from "KAFKA-16540 (B58)" breaks "Z4"
        "the ELR is kept when the min ISR changes"
        caught By("min-isr-of-two", Violate(CandidatesComplete), 4);
        elr_after_min_isr "true" = |elr, _| elr;
    ElrClearedWithoutLeader named "elr-cleared-without-leader"
        from "Kafka 4.4, klog 0.2" breaks "Z7"
        "a min ISR change clears the ELR of a partition that has no leader"
        caught Never(&["min-isr"],
            "it only delays the election, which then waits for the log of every replica");
        keeps_elr_without_leader "false" = || false;
    MinIsrChangeWithoutEpoch named "min-isr-change-without-epoch"
        from "X3, Kafka as shipped" breaks "Z5"
        "a min ISR change does not bump the partition epoch"
        caught By("min-isr", Violate(CandidatesComplete), 5);
        min_isr_change_bumps_epoch "false" = || false;

    // Behaviour observed on Kafka 4.4's own classes (`conform kafka`).
    NoHwOnMinIsrChange named "no-hw-on-min-isr-change" from "X8, Kafka as shipped" breaks "H5"
        "the high watermark is not recomputed after the min ISR is lowered"
        caught By("min-isr-of-two", Lose(Served), 8);
        applies_lower_min_isr "false" = || false;
    HwBeforeMinIsrRises named "hw-before-min-isr-rises" from "X3, Kafka as shipped" breaks "H1"
        "when one metadata update shrinks the ISR and raises the min ISR, the shrink applies first"
        caught By("min-isr", Violate(CandidatesComplete), 4);
        applies_higher_min_isr "false" = || false;
    MinIsrChangeForgetsLastLeader named "min-isr-change-forgets-last-leader"
        from "Kafka 4.4" breaks "Z3, Z4"
        "a min ISR change clears the last known leader with the ELR, and bumps the partition epoch"
        caught Never(&["min-isr"],
            "no property applies once ISR and ELR are empty; but a leaderless partition then gets \
             no leader without an operator (docs/findings.md)");
        clears_last_leader "true" = || true;
    StaleFetchCountsWhileFenced named "stale-fetch-counts-while-fenced" from "Kafka 4.4" breaks "U1"
        "a fetch with a stale broker epoch counts as progress while the restarted broker is fenced"
        caught By("fenced-power", Violate(CandidatesComplete), 16);
        checks_broker_epoch "state != fenced" = |state, _| state != Session::Fenced;
    ReElectionContinuesLeadership named "re-election-continues-leadership"
        from "Kafka 4.4" breaks "L3, V1"
        "a re-elected leader keeps its delayed produces, and assumes that its ISR has just fetched"
        caught Never(&["fast-failover", "fenced"],
            "it has not been a follower in between, so every record is still where it was \
             appended");
        resets_on_re_election "false" = || false,
        can_complete "leads != none and offset < hw" =
            |waiting, leads, hw, _| leads.is_some() && waiting.offset < hw;
    MetadataAsDelta named "metadata-as-delta" from "Kafka 4.4" breaks "M6"
        "a leader applies the partition state only from metadata that changes the partition"
        caught Never(&["isr-race"],
            "other metadata says nothing new about the partition; combined with gap X2, it keeps a \
             broker-only update from cancelling a proposal");
        reads_whole_image "false" = || false;
    AnswerHwBeforeProgress named "answer-hw-before-progress" from "Kafka 4.4" breaks "F4"
        "a fetch response carries the high watermark from before that fetch was counted"
        caught Never(&["fast-failover", "one-crash"], "the next response carries the new value");
        responds_with_new_hw "false" = || false;
    FollowerHwFalls named "follower-hw-falls" from "Kafka 4.4" breaks "Q4c"
        "a follower adopts the leader's high watermark even if that is lower than its own"
        caught Never(&["fast-failover", "one-crash", "lag"],
            "it causes no truncation, and a new leader reports no end offset below its epoch \
             start");
        follower_hw "min(answered, leo)" = |_, leader_hw, leo, _| leader_hw.min(leo);
    FencedFetcherStops named "fenced-fetcher-stops" from "Kafka 4.4" breaks "Q6"
        "a follower stops fetching after FENCED_LEADER_EPOCH"
        caught Never(&["fast-failover", "fenced"],
            "the metadata of the newer epoch restarts the fetcher");
        fetches_when_fenced "false" = || false;
    UnknownPartitionBeforeMetadata named "unknown-partition-before-metadata"
        from "Kafka 4.4" breaks "F1"
        "a broker without metadata returns UNKNOWN_TOPIC_OR_PARTITION, not UNKNOWN_LEADER_EPOCH"
        caught Never(&["one-crash"], "the follower retries after either error");
        fence "if epoch = none then 3 else if asked = epoch then none else if asked < epoch \
            then fenced_leader_epoch else unknown_leader_epoch" =
            fence_without_partition;

    // Reassignment.
    ReplacementDropsAdded named "replacement-drops-added-replicas"
        from "KAFKA-14808 (B112)" breaks "J2"
        "a new reassignment drops the replicas that the running one added, even the leader"
        caught By("reassign-twice", Violate(IsrSound), 6);
        keeps_adding_replicas "false" = || false;
    RemovalWithoutEpoch named "removal-without-leader-epoch" from "KAFKA-12803 (B113)" breaks "J6"
        "a replica that is removed and put back joins the ISR by a fetch from its former log"
        caught By("put-back", Violate(CommittedSurvives), 15);
        removal_bumps_epoch "false" = || false;
    CompleteWithoutWholeTarget named "complete-without-whole-target"
        from "Kafka 4.4, read and not run" breaks "J3"
        "a reassignment that does not shrink the partition waits only for the added replicas"
        caught Never(&["reassign"],
            "the ISR that remains has every committed record, though it may be under min ISR");
        reassignment_completes "has_target or has_added and not shrinks" =
            |has_target, has_added, shrinks, _| has_target || has_added && !shrinks;
    ReassignmentWithoutFlush named "reassignment-without-flush"
        from "Kafka 4.4, read and not run; klog 0.2" breaks "J12"
        "a replica is dropped although those that remain may have lost records in a power loss"
        caught By("reassign-power", Violate(CommittedSurvives), 15);
        drops_after_flush "false" = || false;

    // Recovery.
    CrashCountsAsPowerLoss named "crash-counts-as-power-loss" from "Kafka 4.4" breaks "Y1"
        "a broker that has only crashed leaves the ELR, so the partition may wait for more replicas"
        caught Never(&["last-replica"], "the election by logs prevents a loss");
        crash_is_clean "false" = || false;
    ElectLastKnownLeader named "elect-last-known-leader" from "Kafka 4.4" breaks "Y3"
        "with ISR and ELR empty the last known leader is elected, even if it has lost records"
        caught By("both-lose-power", Violate(OneCopySuffices), 13);
        elects_by_logs "false" = || false;
    AwaitOnlyLastKnownElr named "await-only-last-known-elr" from "derived (Y4)" breaks "Y4"
        "the election by logs does not wait for a replica that had left the ISR earlier"
        caught By("outage-of-two", Violate(OneCopySuffices), 13);
        awaits_log "standing != outside" = |standing, _| standing != Standing::Outside;
    ElectHighestEpoch named "elect-highest-epoch" from "derived (Y5)" breaks "Y5"
        "the log with the highest last epoch is elected, though a later leader committed another"
        caught By("outage-diverged", Violate(OneCopySuffices), 17);
        leader_by_logs "" = |logs, _| recovery::highest(logs, |log| (log.last_epoch(), log.end()));
    ElectLongestLog named "elect-longest-log" from "derived (Y5)" breaks "Y5"
        "the first of the longest logs is elected, even if it diverges from the last leader's"
        caught By("outage-of-two", Violate(OneCopySuffices), 15);
        leader_by_logs "" = |logs, _| recovery::highest(logs, recovery::Holding::end);
    ElectWithinLastKnownElr named "elect-within-last-known-elr" from "derived (Y6)" breaks "Y6"
        "a replica that had left the ISR earlier is not elected, even if its log is longer"
        caught By("outage-of-two", Violate(OneCopySuffices), 16);
        leader_by_logs "" = |logs, _| {
            let known = logs.iter().filter(|log| log.standing() != Standing::Outside);
            recovery::elects(&known.cloned().collect::<Vec<_>>())
        };
    ElectPastEmptiedLog named "elect-past-emptied-log" from "derived (Y9)" breaks "Y9"
        "the elected log may diverge from committed records that a longer log has deleted"
        caught Never(&["deletion-power"],
            "a violation takes three brokers and four failures, as in \
             traces/diverge/elect-past-emptied-log.jsonl");
        doubts_emptied_logs "false" = || false;

    // Wrong disks.
    ObeyAnyLeader named "obey-any-leader" from "Kafka 4.4, klog 0.2" breaks "W1 to W3"
        "a follower gives up committed records because its leader's disk is wrong"
        caught By("rollback", Violate(KnownCommittedKept), 17);
        replicas_object "false" = || false;
    TrustOwnDisk named "trust-own-disk" from "derived, klog 0.3" breaks "Y1"
        "a crashed broker whose disk has gone back registers as intact, and is elected"
        caught By("rollback", Violate(OneCopySuffices), 14);
        notices_rollback "false" = || false;
    UnrecordedEpochStart named "unrecorded-epoch-start" from "derived, klog 0.3" breaks "EP1 to EP3"
        "a broker leads at once, so a record that it makes others truncate can return"
        caught Never(&["rollback"],
            "a loss takes millions of states to find, in the scenario old-tail; see \
             traces/diverge/unrecorded-epoch-start.jsonl");
        records_epoch_starts "false" = || false;
    ForgottenEpochStart named "forgotten-epoch-start" from "derived, klog 0.4" breaks "EP4 to EP6"
        "the controller forgets an epoch start that a replica needs, and elects the older log"
        caught Never(&["rollback"],
            "a loss takes more epochs than are kept, or two forced elections; see \
             traces/diverge/forgotten-epoch-start.jsonl");
        knows_horizon "false" = || false;

    // Two faults of one rule, which a release has together.
    JoinAtHwWhileFenced named "join-isr-at-hw-while-fenced" from "derived (E1)" breaks "E1"
        "a leader adds a follower to the ISR at the high watermark, even one known to be fenced"
        caught By("power-loss", Violate(CandidatesComplete), 12);
        joins "leo >= hw and broker_epoch = registered" =
            |join, _| joins_while_fenced(Join { epoch_start: 0, ..join });
}

impl Fault {
    /// The fault with this name.
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|fault| fault.info().name == name)
    }

    /// The faults of one rule that this one stands for together.
    pub fn combines(self) -> &'static [Self] {
        match self {
            Self::JoinAtHwWhileFenced => &[Self::JoinWhileFenced, Self::JoinAtHwOnly],
            _ => &[],
        }
    }

    /// Whether a trace can show the fault. Traces do not record what a broker serves to consumers.
    pub fn shows_in_traces(self) -> bool {
        let consumer_rules = ["readable", "reported_end_offset", "loaded_offset"];
        self.info().lines.iter().any(|(rule, _)| !consumer_rules.contains(rule))
    }

    /// Whether the fault breaks a rule about replicas that may have lost records.
    pub fn is_of_recovery(self) -> bool {
        self.info().rule.starts_with('Y')
    }
}

// Faulty versions of rules that are too long to write inline in the table above.

/// The epoch lookup before KIP-279. For an epoch older than the latest, it returns the requested
/// epoch even if the cache lacks it, with the start of the next cached epoch as the end offset.
fn epoch_end_exact(cache: &[EpochStart], leo: u8, requested: u8) -> Option<EpochStart> {
    let latest = cache.last()?.epoch;
    if requested >= latest {
        return (requested == latest).then_some(EpochStart { epoch: requested, offset: leo });
    }
    let next = cache.iter().find(|entry| entry.epoch > requested)?;
    Some(EpochStart { epoch: requested, offset: next.offset })
}

fn epoch_end_undefined_below(cache: &[EpochStart], leo: u8, requested: u8) -> Option<EpochStart> {
    let first = cache.first()?;
    if requested < first.epoch { None } else { epoch_end(cache, leo, requested) }
}

fn last_epoch_forgotten(cache: &[EpochStart], after: LastResponse) -> Option<u8> {
    if after == LastResponse::Empty { None } else { follower::last_epoch(cache, after) }
}

fn keeps_progress_of_non_isr(before: FollowerState, is_member: bool) -> FollowerState {
    if is_member { progress_at_start(before, is_member) } else { before }
}

fn joins_while_fenced(mut join: Join) -> bool {
    join.known.state = Session::Active;
    isr::joins(join)
}

fn admits_after_append(isr: usize, min_isr: u8) -> Admission {
    match admits(isr, min_isr) {
        Admission::Refuse(error) => Admission::AppendAndRefuse(error),
        admission => admission,
    }
}

/// Uses the proposed ISR in place of the committed one, if the proposal is a shrink.
fn proposed_isr(isr: &[Node], pending: Option<&Proposal>) -> Vec<Node> {
    let Some(proposal) = pending else { return isr.to_vec() };
    let proposed: Vec<Node> = proposal.isr.iter().map(|(id, _)| *id).collect();
    if proposed.len() < isr.len() { proposed } else { isr::maximal_isr(isr, pending) }
}

fn unknown_is_void(error: i16) -> ProposalStatus {
    match isr::status_after_error(error) {
        ProposalStatus::Unknown => ProposalStatus::Void,
        status => status,
    }
}

fn validate_despite_newer_epochs(facts: ProposalFacts) -> i16 {
    controller::validate_proposal(ProposalFacts { epochs_are_known: true, ..facts })
}

/// Returns UNKNOWN_TOPIC_OR_PARTITION until the broker has applied its first metadata.
fn fence_without_partition(requested: u8, mine: Option<u8>) -> Option<i16> {
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

    if mine.is_none() { Some(UNKNOWN_TOPIC_OR_PARTITION) } else { fence(requested, mine) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_found() {
        for fault in Fault::ALL {
            assert_eq!(Fault::by_name(fault.info().name), Some(*fault));
        }
        assert_eq!(Fault::by_name("none"), None);
    }
}
