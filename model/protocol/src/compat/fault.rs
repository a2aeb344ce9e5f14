//! The closed faults. Those of recovery are in [`super::recovery`].
//!
//! A *fault* is a known bug, which replaces some rules of the protocol. A *closed* type is frozen
//! as release 0.2 had it, so that programs written for that release still compile. The *open* type
//! of the same name can grow, and does the work. `today` is the module with the open items. A
//! closed rule is a function pointer, and `of::RULE::<FAULT>` is one that calls the open rule with
//! that fault.

use klog_terms::compat::{Released as _, released};

use super::goal::Goal;
use super::rules::{Rules, of};
use crate::fault as today;

pub use Detection as Caught;

#[derive(Clone, Copy, Debug)]
pub struct FaultInfo {
    pub name: &'static str,
    pub report: &'static str,
    pub rule: &'static str,
    pub sentence: &'static str,
    pub replace: fn(&mut Rules),
    pub caught: Detection,
}

klog_terms::closed! {
    #[derive(Clone, Copy, Debug)]
    pub enum Detection for today::Detection {
        By(scenario: &'static str, goal: Goal as open, steps: usize),
        With(other: Fault as open, scenario: &'static str, goal: Goal as open, steps: usize),
        Never(scenarios: &'static [&'static str], why: &'static str),
    }
}

impl Fault {
    #[inline]
    pub fn info(self) -> FaultInfo {
        let today::FaultInfo { name, report, rule, sentence, caught, .. } = self.to_open().info();
        let mut caught = released(&caught);
        if let (Self::RemovalWithoutEpoch, Detection::By(.., steps)) = (self, &mut caught) {
            // The former rules drop a replica without waiting for a flush.
            *steps = 11;
        }
        FaultInfo { name, report, rule, sentence, replace: self.replace(), caught }
    }

    #[inline]
    pub fn by_name(name: &str) -> Option<Self> {
        Self::of(today::Fault::by_name(name)?)
    }

    #[inline]
    pub fn can_be_unbounded(self) -> bool {
        self.to_open().info().is_unbounded
    }
}

/// A row has a fault, and the closed rules that it replaces.
macro_rules! faults {
    ($($fault:ident: $($rule:ident)+,)*) => {
        klog_terms::closed! {
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            pub enum Fault for today::Fault { $($fault,)* }
        }

        impl Fault {
            pub const ALL: &'static [Self] = &[$(Self::$fault),*];

            /// The closed fault, if the release had it.
            #[doc(hidden)]
            pub const fn of(fault: today::Fault) -> Option<Self> {
                match fault {
                    $(today::Fault::$fault => Some(Self::$fault),)*
                    _ => None,
                }
            }

            #[inline]
            fn replace(self) -> fn(&mut Rules) {
                match self {
                    $(Self::$fault => |rules| {
                        $(rules.$rule = of::$rule::<{ today::Fault::$fault as usize }>;)+
                    },)*
                }
            }
        }
    };
}

faults! {
    TruncateToHw: cut_on_following diverging,
    EpochLookupExact: epoch_end,
    NoEpochEntryWithoutRecords: begin_epoch,
    LookupBelowFirstUndefined: epoch_end,
    KeepTrailingEntry: cut_cache,
    T5UsesLeaderEnd: cut_on_diverging,
    TruncationBeforeFetch: asks_first diverging,
    ForgetLastFetchedEpoch: last_epoch,
    TruncationNotDurable: cut_is_durable,
    FlushResultWithoutEpoch: flushed,
    StartOverOutOfRange: begins_anew,
    StayOutOfRange: begins_anew,
    DeletePastHw: may_delete,
    HwBeforeTruncation: on_diverging,
    UnfencedFetch: fence,
    UnfencedFetchReply: answer_is_mine diverging_is_mine,
    UnfencedTruncation: diverging_is_mine,
    AppendHigherEpochFromReply: takes,
    AnswerReadAtSend: sends_what_was_read,
    SkipReconcileSameLeader: restarts_fetcher,
    DivergingFetchCountsAsAck: counts_as_progress,
    FailedReadUpdatesProgress: after_failed_fetch,
    RefusedFetchCountsAsAck: counts_as_progress,
    OutOfRangeCountsAsAck: counts_as_progress,
    NoBrokerEpochFenceOnProgress: from_older_life,
    KeepFollowerLeoOnReElection: progress_at_start,
    KeepProgressOfNonIsr: progress_at_start,
    IgnorePendingExpand: maximal_isr,
    CountPendingShrink: maximal_isr,
    EqualPartitionEpochCancels: settles,
    JoinAtHwOnly: joins,
    JoinByLagTimeOnly: joins,
    JoinWhileFenced: joins member_is_active,
    EligibilityInTwoReads: joins_at,
    JoinBeforeForgetting: has_forgotten,
    StaleBrokerEpochRejoins: member_lives,
    UncheckedPartitionEpoch: version_is_current,
    RevertOnUnknownOutcome: refused,
    RevertOnLostAnswer: answer_lost,
    ReplyMatchedByNothing: reply_is_mine,
    SlotFreedByMetadata: may_propose,
    ProposalReplacedWhileOpen: may_propose,
    RefusalWithoutEpoch: refusal_is_versioned,
    NewerProposalIsInvalid: refuse_proposal,
    AcceptedBeforeCommitted: told_uncommitted,
    RefusedBeforeCommitted: told_uncommitted,
    ResendWithFreshBrokerEpochs: resent,
    HwUnderMinIsr: hw_may_move,
    MinIsrOfMaximalIsr: hw_may_move,
    CheckpointPastLogEnd: hw_at_restart,
    HwGoesBack: raised,
    NewLeaderRaisesHwToLeo: hw_at_start,
    HwOverAllReplicas: counts_for_hw,
    NoHwUpdateOnIsrConfirm: tries_hw_after_accept,
    NoHwAfterRevert: tries_hw_after_refusal,
    NoHwOnEligibilityChange: tries_hw_on_brokers tries_hw_on_tick,
    WaitForIneligibleFollower: counts_for_hw,
    ClockRegressionCountsAsFresh: recent_after_setback,
    AcknowledgeOnAppend: waits,
    AcknowledgeByFollowerHw: ends_with_reign decides,
    WaitersSurviveLostLeadership: ends_with_reign decides,
    MinIsrNotCheckedBeforeAppend: admits,
    ServeConsumerPastHw: readable,
    EndOffsetBelowEpochStart: told_end,
    CoordinatorLoadsToHw: loads,
    RetryAppendedAgain: is_retry in_sequence,
    RetryAcknowledgedAtOnce: retry_waits,
    SequenceGapAccepted: in_sequence,
    ElectOutsideIsr: may_lead,
    UncleanCountsAsClean: is_clean,
    ResumeEpochAfterRestart: may_register,
    NoEpochBumpOnReElection: begins_epoch,
    LastReplicaStanding: eligible_after,
    IsrWrittenEmpty: may_be_empty,
    ElectInactiveLastLeader: last_leader_may,
    ElrKeptOnMinIsrChange: elr_after_min_isr,
    MinIsrChangeWithoutEpoch: min_isr_is_versioned,
    NoHwOnMinIsrChange: heeds_lower_min_isr,
    HwBeforeMinIsrRises: heeds_higher_min_isr,
    MinIsrChangeForgetsLastLeader: clears_last_leader,
    StaleFetchCountsWhileFenced: checks_broker_epoch,
    ReElectionContinuesLeadership: resets_on_re_election decides,
    MetadataAsDelta: reads_whole_image,
    AnswerHwBeforeProgress: responds_with_new_hw,
    FollowerHwFalls: follower_hw,
    FencedFetcherStops: fetches_when_fenced,
    UnknownPartitionBeforeMetadata: fence,
    ReplacementDropsAdded: keeps_added,
    RemovalWithoutEpoch: removal_bumps_epoch,
    CompleteWithoutWholeTarget: completes,
}
