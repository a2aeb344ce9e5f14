//! The closed faults. Those of recovery are in [`super::recovery`].
//!
//! A *fault* is a known bug, which replaces some rules of the protocol. A *closed* type is frozen
//! as release 0.2 had it, so that programs written for that release still compile. The *open* type
//! of the same name can grow, and does the work. `today` is the module with the open items. A
//! closed rule is a function pointer, and `of::RULE::<FAULT>` is one that calls the open rule with
//! that fault. `closed!` defines a type together with its conversions, `to_open` and `released`,
//! and `as open` marks a field that is converted too.

use klog_terms::compat::{Released as _, released};

use super::goal::Goal;
use super::rules::{Rules, of};
use crate::fault as today;

pub use Detection as Caught;

#[derive(Clone, Copy, Debug)]
pub struct FaultInfo {
    /// The name on the command line.
    pub name: &'static str,
    /// The public bug report, or a note on how the fault was derived.
    pub report: &'static str,
    /// The code of the broken rule in docs/protocol.md.
    pub rule: &'static str,
    /// What goes wrong.
    pub sentence: &'static str,
    /// Replaces the correct rules with the broken ones.
    pub replace: fn(&mut Rules),
    /// How a search detects the fault, and in how many steps.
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
            // A closed protocol drops a replica without waiting for the others to flush, so its
            // shortest counterexample has fewer steps than the open one.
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

/// Defines the closed [`Fault`] from one row for each fault of the release.
///
/// The row `EpochLookupExact replaces [epoch_end],` defines the variant `EpochLookupExact`, which
/// converts to the open variant of that name. Its `replace` function is:
///
/// ```text
/// |rules| rules.epoch_end = of::epoch_end::<{ today::Fault::EpochLookupExact as usize }>
/// ```
macro_rules! faults {
    ($($fault:ident replaces [$($rule:ident),+],)*) => {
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
    TruncateToHw replaces [cut_on_following, diverging],
    EpochLookupExact replaces [epoch_end],
    NoEpochEntryWithoutRecords replaces [begin_epoch],
    LookupBelowFirstUndefined replaces [epoch_end],
    KeepTrailingEntry replaces [cut_cache],
    T5UsesLeaderEnd replaces [cut_on_diverging],
    TruncationBeforeFetch replaces [asks_first, diverging],
    ForgetLastFetchedEpoch replaces [last_epoch],
    TruncationNotDurable replaces [cut_is_durable],
    FlushResultWithoutEpoch replaces [flushed],
    StartOverOutOfRange replaces [begins_anew],
    StayOutOfRange replaces [begins_anew],
    DeletePastHw replaces [may_delete],
    HwBeforeTruncation replaces [on_diverging],
    UnfencedFetch replaces [fence],
    UnfencedFetchReply replaces [answer_is_mine, diverging_is_mine],
    UnfencedTruncation replaces [diverging_is_mine],
    AppendHigherEpochFromReply replaces [takes],
    AnswerReadAtSend replaces [sends_what_was_read],
    SkipReconcileSameLeader replaces [restarts_fetcher],
    DivergingFetchCountsAsAck replaces [counts_as_progress],
    FailedReadUpdatesProgress replaces [after_failed_fetch],
    RefusedFetchCountsAsAck replaces [counts_as_progress],
    OutOfRangeCountsAsAck replaces [counts_as_progress],
    NoBrokerEpochFenceOnProgress replaces [from_older_life],
    KeepFollowerLeoOnReElection replaces [progress_at_start],
    KeepProgressOfNonIsr replaces [progress_at_start],
    IgnorePendingExpand replaces [maximal_isr],
    CountPendingShrink replaces [maximal_isr],
    EqualPartitionEpochCancels replaces [settles],
    JoinAtHwOnly replaces [joins],
    JoinByLagTimeOnly replaces [joins],
    JoinWhileFenced replaces [joins, member_is_active],
    EligibilityInTwoReads replaces [joins_at],
    JoinBeforeForgetting replaces [has_forgotten],
    StaleBrokerEpochRejoins replaces [member_lives],
    UncheckedPartitionEpoch replaces [version_is_current],
    RevertOnUnknownOutcome replaces [refused],
    RevertOnLostAnswer replaces [answer_lost],
    ReplyMatchedByNothing replaces [reply_is_mine],
    SlotFreedByMetadata replaces [may_propose],
    ProposalReplacedWhileOpen replaces [may_propose],
    RefusalWithoutEpoch replaces [refusal_is_versioned],
    NewerProposalIsInvalid replaces [refuse_proposal],
    AcceptedBeforeCommitted replaces [told_uncommitted],
    RefusedBeforeCommitted replaces [told_uncommitted],
    ResendWithFreshBrokerEpochs replaces [resent],
    HwUnderMinIsr replaces [hw_may_move],
    MinIsrOfMaximalIsr replaces [hw_may_move],
    CheckpointPastLogEnd replaces [hw_at_restart],
    HwGoesBack replaces [raised],
    NewLeaderRaisesHwToLeo replaces [hw_at_start],
    HwOverAllReplicas replaces [counts_for_hw],
    NoHwUpdateOnIsrConfirm replaces [tries_hw_after_accept],
    NoHwAfterRevert replaces [tries_hw_after_refusal],
    NoHwOnEligibilityChange replaces [tries_hw_on_brokers, tries_hw_on_tick],
    WaitForIneligibleFollower replaces [counts_for_hw],
    ClockRegressionCountsAsFresh replaces [recent_after_setback],
    AcknowledgeOnAppend replaces [waits],
    AcknowledgeByFollowerHw replaces [ends_with_reign, decides],
    WaitersSurviveLostLeadership replaces [ends_with_reign, decides],
    MinIsrNotCheckedBeforeAppend replaces [admits],
    ServeConsumerPastHw replaces [readable],
    EndOffsetBelowEpochStart replaces [told_end],
    CoordinatorLoadsToHw replaces [loads],
    RetryAppendedAgain replaces [is_retry, in_sequence],
    RetryAcknowledgedAtOnce replaces [retry_waits],
    SequenceGapAccepted replaces [in_sequence],
    ElectOutsideIsr replaces [may_lead],
    UncleanCountsAsClean replaces [is_clean],
    ResumeEpochAfterRestart replaces [may_register],
    NoEpochBumpOnReElection replaces [begins_epoch],
    LastReplicaStanding replaces [eligible_after],
    IsrWrittenEmpty replaces [may_be_empty],
    ElectInactiveLastLeader replaces [last_leader_may],
    ElrKeptOnMinIsrChange replaces [elr_after_min_isr],
    MinIsrChangeWithoutEpoch replaces [min_isr_is_versioned],
    NoHwOnMinIsrChange replaces [heeds_lower_min_isr],
    HwBeforeMinIsrRises replaces [heeds_higher_min_isr],
    MinIsrChangeForgetsLastLeader replaces [clears_last_leader],
    StaleFetchCountsWhileFenced replaces [checks_broker_epoch],
    ReElectionContinuesLeadership replaces [resets_on_re_election, decides],
    MetadataAsDelta replaces [reads_whole_image],
    AnswerHwBeforeProgress replaces [responds_with_new_hw],
    FollowerHwFalls replaces [follower_hw],
    FencedFetcherStops replaces [fetches_when_fenced],
    UnknownPartitionBeforeMetadata replaces [fence],
    ReplacementDropsAdded replaces [keeps_added],
    RemovalWithoutEpoch replaces [removal_bumps_epoch],
    CompleteWithoutWholeTarget replaces [completes],
}
