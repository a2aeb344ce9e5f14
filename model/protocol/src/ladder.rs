//! The *ladder*: Kafka's releases as `plain-isr` plus faults, with fewer after each KIP.

use crate::fault::Fault;
use crate::{FULL_KLOG, KAFKA_RECOVERY, KLOG, PLAIN, Protocol};

/// A protocol version: its name, what it models, and the faults that the next version fixes.
pub type Version = (&'static str, &'static str, &'static [Fault]);

/// Every version, oldest first. Each has its own faults and those of all later versions, except
/// that the oldest lacks two faults of the epoch lookup. docs/limits.md says what each leaves out.
pub const LADDER: &[Version] = &[
    ("kafka-0.10", "truncation to the high watermark, no fencing", &[Fault::TruncateToHw]),
    (
        "kafka-0.11",
        "truncation by leader epoch (KIP-101), exact lookup of epochs that have records",
        &[Fault::EpochLookupExact, Fault::NoEpochEntryWithoutRecords],
    ),
    (
        "kafka-2.0",
        "lookup of the largest epoch not above the requested one (KIP-279), no fencing",
        &[Fault::UnfencedFetch, Fault::ResumeEpochAfterRestart],
    ),
    (
        "kafka-2.1",
        "fencing by leader epoch (KIP-320), the ISR written directly",
        &[Fault::RevertOnLostAnswer, Fault::TruncationBeforeFetch],
    ),
    (
        "kafka-2.7",
        "ISR changes as proposals with a maximal ISR (KIP-497), truncation on fetch",
        &[Fault::JoinWhileFenced, Fault::StaleBrokerEpochRejoins, Fault::HwUnderMinIsr],
    ),
    (
        "kafka-3.7",
        "no fenced or stale brokers in the ISR (KIP-841, KIP-903), no commits below the min ISR",
        &[Fault::LastReplicaStanding, Fault::UnfencedFetchReply],
    ),
    (
        "kafka-4.x",
        "eligible leader replicas (KIP-966)",
        &[
            Fault::KeepFollowerLeoOnReElection,
            Fault::EqualPartitionEpochCancels,
            Fault::MinIsrChangeWithoutEpoch,
            Fault::RefusalWithoutEpoch,
            Fault::JoinBeforeForgetting,
            Fault::NoHwAfterRevert,
            Fault::NoHwOnEligibilityChange,
        ],
    ),
    (KLOG, "every rule that `klog serve` runs", &[]),
];

/// The protocol version that `conform kafka` compares with Apache Kafka's own classes.
pub const KAFKA: &str = "kafka-4.x";

/// The faults of [`KAFKA`] that older versions do not inherit, because they were found on Kafka
/// 4.4. A version gets one of them only once a drill has shown it there.
pub const KAFKA_ALONE: &[Fault] = &[
    Fault::NoHwOnMinIsrChange,
    Fault::HwBeforeMinIsrRises,
    Fault::MinIsrChangeForgetsLastLeader,
    Fault::StaleFetchCountsWhileFenced,
    Fault::ReElectionContinuesLeadership,
    Fault::MetadataAsDelta,
    Fault::AnswerHwBeforeProgress,
    Fault::FollowerHwFalls,
    Fault::FencedFetcherStops,
    Fault::UnknownPartitionBeforeMetadata,
    Fault::ClockRegressionCountsAsFresh,
];

impl Protocol {
    /// Returns the version of [`LADDER`] with this name, `plain-isr` or `full-klog`.
    pub fn by_name(name: &str) -> Option<Self> {
        match name {
            KLOG => return Some(Self::klog()),
            FULL_KLOG => return Some(Self::full_klog()),
            PLAIN => return Some(Self::plain()),
            _ => {}
        }

        let at = LADDER.iter().position(|version| version.0 == name)?;
        let mut faults: Vec<_> =
            LADDER[at..].iter().flat_map(|version| version.2).copied().collect();
        if at == 0 {
            // The oldest version truncates to its high watermark, and has no OffsetForLeaderEpoch.
            let of_lookups = [Fault::TruncationBeforeFetch, Fault::NoEpochEntryWithoutRecords];
            faults.retain(|fault| !of_lookups.contains(fault));
        }
        // The header of a trace keeps this order, and released traces list this fault later.
        if let Some(place) = faults.iter().position(|fault| *fault == Fault::HwUnderMinIsr) {
            faults.swap(place, place + 1);
        }
        if name == KAFKA {
            faults.extend(KAFKA_ALONE);
        }
        if name == "kafka-3.7" {
            // The drill X1 shows it on 3.9 with KRaft. ZooKeeper's controller skips no epoch.
            faults.push(Fault::ReElectionContinuesLeadership);
        }
        faults.extend(KAFKA_RECOVERY);

        Some(Self::klog_with(&faults).with_former_rules().named(name))
    }

    /// The rules of Kafka 4.4.
    pub fn kafka() -> Self {
        Self::by_name(KAFKA).expect("a version in the ladder")
    }
}
