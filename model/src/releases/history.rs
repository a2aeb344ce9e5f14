//! When each fault appeared in Kafka, and when it was fixed.
//!
//! The rows were read from the tags of apache/kafka up to 3.8.0 and its branch 3.9, and from the
//! published sources of 3.9.1, 4.0.0, 4.0.1, 4.1.0 and 4.3.0. The oldest modelled release is 0.10,
//! so a fault that starts there may be older.

use super::Span;
use crate::fault::Fault;

/// The faults that the models of releases have. Each `since` and `fixed` must be a listed release.
pub(super) const HISTORY: &[Span] = &[
    // Truncation and epochs.
    Span {
        fault: Fault::TruncateToHw,
        since: "0.10",
        fixed: Some("0.11"),
        source: "commit 0baea2ac135 (KIP-101) adds OffsetForLeaderEpoch",
    },
    Span {
        fault: Fault::EpochLookupExact,
        since: "0.11",
        fixed: Some("2.0"),
        source: "#4882 (KAFKA-6361) changes LeaderEpochFileCache.endOffsetFor",
    },
    Span {
        fault: Fault::NoEpochEntryWithoutRecords,
        since: "0.11",
        fixed: Some("2.0.1"),
        source: "#5678 (KAFKA-7415) caches the epoch in Partition.makeLeader",
    },
    Span {
        fault: Fault::LookupBelowFirstUndefined,
        since: "2.0",
        fixed: Some("2.0.1"),
        source: "#5678 (KAFKA-7415) changes endOffsetFor. 0.11 to 1.1 had it too, but their \
                 models give that rule to epoch-lookup-exact",
    },
    Span {
        fault: Fault::KeepTrailingEntry,
        since: "2.0.1",
        fixed: Some("2.6.1"),
        source: "#5678 adds epochs without records, and #9633 (KAFKA-10706) truncates them",
    },
    Span {
        fault: Fault::SkipReconcileSameLeader,
        since: "0.10",
        fixed: Some("2.0.1"),
        source: "#5436 (KAFKA-7164) changes Partition.makeFollower",
    },
    Span {
        fault: Fault::TruncationBeforeFetch,
        since: "0.11",
        fixed: Some("2.8"),
        source: "#9382 (KAFKA-10554). A leader of 2.7 can report a divergence, but its followers \
                 do not ask",
    },
    Span {
        fault: Fault::HwBeforeTruncation,
        since: "2.8",
        fixed: Some("3.4.1"),
        source: "#9382 adds the diverging response, and #13230 (KAFKA-14704) handles it first",
    },
    Span {
        fault: Fault::ForgetLastFetchedEpoch,
        since: "3.5.1",
        fixed: Some("3.7"),
        source: "#13843 (KAFKA-15080) causes it, and #14457 (KAFKA-15510) fixes it",
    },
    Span {
        fault: Fault::DeletePastHw,
        since: "0.10",
        fixed: Some("0.11.0.1"),
        source: "commit c2b939c623e (KAFKA-5634)",
    },
    // Fencing.
    Span {
        fault: Fault::UnfencedFetch,
        since: "0.10",
        fixed: Some("2.1"),
        source: "#5661 (KIP-320). Until #7970 (KAFKA-9338) in 2.5, only the first fetch of a \
                 session was checked; the model has no sessions",
    },
    Span {
        fault: Fault::UnfencedFetchReply,
        since: "0.10",
        fixed: Some("3.9.1"),
        source: "#19223 (KAFKA-18991) changes AbstractFetcherThread.processFetchRequest",
    },
    Span {
        fault: Fault::UnfencedFetchReply,
        since: "4.0",
        fixed: Some("4.0.1"),
        source: "4.0.0 was released before #19223",
    },
    Span {
        fault: Fault::AppendHigherEpochFromReply,
        since: "0.10",
        fixed: Some("3.9.1"),
        source: "#18852 (KAFKA-18723) gives the append the epoch of the fetch",
    },
    Span {
        fault: Fault::AppendHigherEpochFromReply,
        since: "4.0",
        fixed: Some("4.0.1"),
        source: "4.0.0 was released without #18852",
    },
    Span {
        fault: Fault::AnswerReadAtSend,
        since: "0.11",
        fixed: Some("3.9.1"),
        source: "#18852 (KAFKA-18723) describes it, and makes it harmless",
    },
    Span {
        fault: Fault::AnswerReadAtSend,
        since: "4.0",
        fixed: Some("4.0.1"),
        source: "4.0.0 was released without #18852",
    },
    Span {
        fault: Fault::ResumeEpochAfterRestart,
        since: "0.10",
        fixed: Some("2.2"),
        source: "#5821 (KIP-380) makes the controller notice a broker that has bounced",
    },
    // Follower progress and the ISR.
    Span {
        fault: Fault::DivergingFetchCountsAsAck,
        since: "2.8",
        fixed: Some("2.8.1"),
        source: "#9382 makes followers send their last epoch, and #11136 (KAFKA-13141) fixes it",
    },
    Span {
        fault: Fault::FailedReadUpdatesProgress,
        since: "0.10",
        fixed: Some("2.4"),
        source: "#6814 (KAFKA-8400)",
    },
    Span {
        fault: Fault::NoBrokerEpochFenceOnProgress,
        since: "0.10",
        fixed: Some("3.7"),
        source: "#14053 (KAFKA-15221) adds Replica.updateFetchStateOrThrow, for KRaft only",
    },
    Span {
        fault: Fault::JoinWhileFenced,
        since: "0.10",
        fixed: Some("3.3"),
        source: "#12181 (KIP-841) for KRaft, and #12487 (KAFKA-14140) for ZooKeeper",
    },
    Span {
        fault: Fault::JoinAtHwOnly,
        since: "0.10",
        fixed: Some("2.0.1"),
        source: "#5557 (KAFKA-7128)",
    },
    Span {
        fault: Fault::JoinAtHwWhileFenced,
        since: "0.10",
        fixed: Some("2.0.1"),
        source: "these releases have both join-isr-while-fenced and join-isr-at-hw-only",
    },
    Span {
        fault: Fault::StaleBrokerEpochRejoins,
        since: "0.10",
        fixed: Some("3.5"),
        source: "#13408 and #13489 (KIP-903), for KRaft only. Before 2.7 the delayed request is \
                 the leader's write to ZooKeeper",
    },
    Span {
        fault: Fault::EligibilityInTwoReads,
        since: "3.5",
        fixed: Some("3.7"),
        source: "#13489 (KIP-903) adds the check, and #14053 (KAFKA-15221) fixes it",
    },
    Span {
        fault: Fault::SlotFreedByMetadata,
        since: "2.7",
        fixed: Some("3.0"),
        source: "#9100 (KIP-497) adds clearPending, and #10561 (KAFKA-12686) removes it",
    },
    // The high watermark.
    Span {
        fault: Fault::EndOffsetBelowEpochStart,
        since: "0.10",
        fixed: Some("2.2"),
        source: "#5991 (KIP-207)",
    },
    Span {
        fault: Fault::NoHwUpdateOnIsrConfirm,
        since: "2.7",
        fixed: Some("3.1"),
        source: "#9100 (KIP-497) makes a shrink asynchronous, and #11245 (KAFKA-13091) fixes it",
    },
    Span {
        fault: Fault::WaitForIneligibleFollower,
        since: "3.3",
        fixed: Some("3.6"),
        source: "#12181 (KIP-841) makes followers ineligible, and #13765 (KAFKA-15021) fixes it",
    },
    Span {
        fault: Fault::HwUnderMinIsr,
        since: "0.10",
        fixed: Some("3.7"),
        source: "#14594 (KAFKA-15583)",
    },
    // What Kafka 4.4 still has, in the order in which the headers of stored traces list it.
    Span {
        fault: Fault::KeepFollowerLeoOnReElection,
        since: "3.3",
        fixed: None,
        source: "Partition.makeLeader has always kept the progress, but only KRaft skips an \
                 epoch. The drill X1 loses a record on 3.9.1, and keeps it on 0.10.2 and 0.11",
    },
    Span {
        fault: Fault::EqualPartitionEpochCancels,
        since: "3.3",
        fixed: None,
        source: "#12085 (KAFKA-13790) accepts an equal partition epoch from KRaft. With \
                 ZooKeeper, ReplicaManager ignores an update in the same leader epoch",
    },
    Span {
        fault: Fault::MinIsrChangeWithoutEpoch,
        since: "4.0",
        fixed: None,
        source: "it harms only a partition with an ELR, and was reproduced on 4.0.2",
    },
    Span {
        fault: Fault::RefusalWithoutEpoch,
        since: "3.3",
        fixed: None,
        source: "#12181 (KIP-841) adds INELIGIBLE_REPLICA, and the rollback that follows it",
    },
    Span {
        fault: Fault::JoinBeforeForgetting,
        since: "0.11",
        fixed: None,
        source: "commit 8b05ad406d4 (KIP-107) adds the log start offset, which the check for an \
                 ISR join has never read",
    },
    Span {
        fault: Fault::NoHwAfterRevert,
        since: "3.3",
        fixed: None,
        source: "#12181 (KIP-841) adds the rollback in Partition.handleAlterPartitionError",
    },
    Span {
        fault: Fault::NoHwOnEligibilityChange,
        since: "3.6",
        fixed: None,
        source: "#13765 (KAFKA-15021) makes the high watermark depend on a broker's state",
    },
    Span {
        fault: Fault::NoHwOnMinIsrChange,
        since: "3.7",
        fixed: None,
        source: "#14594 (KAFKA-15583) makes the high watermark depend on the min ISR",
    },
    Span {
        fault: Fault::HwBeforeMinIsrRises,
        since: "4.0",
        fixed: None,
        source: "it harms only a partition with an ELR, and was reproduced on 4.0.2",
    },
    Span {
        fault: Fault::MinIsrChangeForgetsLastLeader,
        since: "4.0",
        fixed: None,
        source: "ReplicationControlManager of 4.0.0 applies ClearElrRecord",
    },
    Span {
        fault: Fault::StaleFetchCountsWhileFenced,
        since: "3.7",
        fixed: None,
        source: "#14053 (KAFKA-15221) compares with getAliveBrokerEpoch",
    },
    Span {
        fault: Fault::ReElectionContinuesLeadership,
        since: "3.3",
        fixed: None,
        source: "Partition.makeLeader has always done so, but only KRaft skips an epoch",
    },
    Span {
        fault: Fault::MetadataAsDelta,
        since: "3.3",
        fixed: None,
        source: "ReplicaManager.applyDelta, which only KRaft calls",
    },
    Span {
        fault: Fault::AnswerHwBeforeProgress,
        since: "4.0",
        fixed: None,
        source: "seen on the classes of 4.4. Older releases also read the log first, but it only \
                 delays the high watermark by one response, so their models leave it out",
    },
    Span {
        fault: Fault::FollowerHwFalls,
        since: "0.10",
        fixed: None,
        source: "ReplicaFetcherThread.processPartitionData in 0.10.2, 2.6 and 3.9",
    },
    Span {
        fault: Fault::FencedFetcherStops,
        since: "4.0",
        fixed: None,
        source: "#5661 (KIP-320) adds onPartitionFenced in 2.1. It does no harm and doubles the \
                 states, so older models leave it out",
    },
    Span {
        fault: Fault::UnknownPartitionBeforeMetadata,
        since: "2.1",
        fixed: None,
        source: "#5661 (KIP-320) adds UNKNOWN_LEADER_EPOCH, which needs a known partition",
    },
    Span {
        fault: Fault::ClockRegressionCountsAsFresh,
        since: "0.10",
        fixed: None,
        source: "Partition measures a follower's lag by the wall clock",
    },
    // Elections. A search for a cause keeps later faults longest, so a release without an ELR is
    // blamed for that, and not for a fault that would matter only with one.
    Span {
        fault: Fault::ElectInactiveLastLeader,
        since: "4.0",
        fixed: Some("4.1"),
        source: "PartitionChangeBuilder.canElectLastKnownLeader in 4.0.1 and 4.1.0",
    },
    Span {
        fault: Fault::LastReplicaStanding,
        since: "0.10",
        fixed: Some("4.0"),
        source: "KIP-966. The ELR can be turned on in 4.0, and is on by default from 4.1",
    },
];

const MAXIMAL_ISR_FROM_THE_START: &str = "none. Before 2.7 a leader holds its partition's lock \
    while it writes the ISR to ZooKeeper, and #9100 (KIP-497) adds the maximal ISR together with \
    proposals";

const IDLE_WITHOUT_ELR: &str = "4.0 and later. The models of older releases list it, but it does \
    nothing without an ELR";

const IMPLIED_BY_TRACES: &str = "Kafka 4.4 has it. The model of every release does too, because \
    the format of a trace implies it";

/// The other faults that cite Kafka, each with the releases that had it.
pub(super) const NOTES: &[(Fault, &str)] = &[
    (Fault::StartOverOutOfRange, "before 0.9.0.1, by commit d4055ca5cf9, so none that is modelled"),
    (Fault::IsrWrittenEmpty, "before 0.8.0, by commit eb0d5a7f815, so none that is modelled"),
    (
        Fault::UnfencedTruncation,
        "2.8 to 3.9.0, and 4.0.0. Their models have it as a part of unfenced-fetch-reply",
    ),
    (Fault::IgnorePendingExpand, MAXIMAL_ISR_FROM_THE_START),
    (Fault::CountPendingShrink, MAXIMAL_ISR_FROM_THE_START),
    (
        Fault::UncheckedPartitionEpoch,
        "none. A write of the ISR has always been conditional on its version",
    ),
    (
        Fault::RevertOnUnknownOutcome,
        "none. Partition.handleAlterIsrResponse of 2.7 already keeps the proposal",
    ),
    (
        Fault::RevertOnLostAnswer,
        "none. In 2.6, KafkaZkClient.conditionalUpdatePath retries the write and then reads its \
         outcome, and from 2.7 a proposal is retried",
    ),
    (
        Fault::ReplyMatchedByNothing,
        "none. KAFKA-12686 is slot-freed-by-metadata: 2.7 already ignores a response with another \
         leader epoch or an older version",
    ),
    (
        Fault::NewerProposalIsInvalid,
        "none with ZooKeeper, since #12032 causes it and #12506 fixes it within 3.3. KRaft had it \
         until #12514 in 3.3, and is modelled from then on",
    ),
    (
        Fault::HwGoesBack,
        "before 1.0.2, by #4695. It needs a high watermark outside the log's segments, which the \
         model lacks, so no model has it",
    ),
    (
        Fault::ServeConsumerPastHw,
        "before 2.5.1, by #7695 and #8451. It needs a segment roll or a write during a read, \
         which the model lacks, so no model has it",
    ),
    (
        Fault::AcknowledgeByFollowerHw,
        "none was found. Partition.checkEnoughReplicasReachOffset of 4.3.0 requires the \
         leadership",
    ),
    (
        Fault::UncleanCountsAsClean,
        "none. ClusterControlManager of 4.0.0, the first with an ELR, detects an unclean shutdown",
    ),
    (Fault::ElrKeptOnMinIsrChange, "none. 4.0.0, the first with an ELR, clears it"),
    (
        Fault::ReplacementDropsAdded,
        "those with KRaft, at least up to 3.9, by PartitionReassignmentReplicas; but every model \
         follows klog's rules of reassignment",
    ),
    (
        Fault::CompleteWithoutWholeTarget,
        "Kafka 4.4 has it, but every model follows klog's rules of reassignment",
    ),
    (
        Fault::RemovalWithoutEpoch,
        "none is known. It was derived from a review, and every model follows klog's rules of \
         reassignment",
    ),
    (Fault::CrashCountsAsPowerLoss, IDLE_WITHOUT_ELR),
    (Fault::ElectLastKnownLeader, IDLE_WITHOUT_ELR),
    (Fault::ElrClearedWithoutLeader, IDLE_WITHOUT_ELR),
    (Fault::StaleLogStart, IMPLIED_BY_TRACES),
    (Fault::ReassignmentWithoutFlush, IMPLIED_BY_TRACES),
    (Fault::ObeyAnyLeader, IMPLIED_BY_TRACES),
];
