//! The *ladder*: the models of Kafka that release 0.4 had, and that its traces were recorded under.
//! The same names now stand for the corrected models of [`crate::releases`].
//!
//! Each step of the ladder is a version of Kafka, with the faults that the next step fixes. A trace
//! lists its faults in its header, so the models here must keep their faults and the order of
//! those.

use klog_trace::Trace;

use crate::fault::Fault;
use crate::{FULL_KLOG, KAFKA_RECOVERY, KLOG, PLAIN, Protocol, releases};

/// A protocol version: its name, what it models, and the faults that the next version fixes.
pub type Version = (&'static str, &'static str, &'static [Fault]);

/// The versions of release 0.4, oldest first. There, each had its own faults and those of all later
/// versions. This list never changes; [`Protocol::by_name`] gives the faults that a release had.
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
        "ISR changes as proposals with a maximal ISR (KIP-497)",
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

/// The faults of [`KAFKA`] that were found on the classes of Kafka 4.4, and that the older versions
/// of the [`LADDER`] did not inherit.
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

/// Put before a name of the [`LADDER`], it means the model that release 0.4 had under that name.
pub const FORMER: &str = "former-";

impl Protocol {
    /// Returns `klog`, `plain-isr`, `full-klog`, or a release of Kafka such as `kafka-3.6`.
    pub fn by_name(name: &str) -> Option<Self> {
        match name {
            KLOG => Some(Self::klog()),
            FULL_KLOG => Some(Self::full_klog()),
            PLAIN => Some(Self::plain()),
            _ => match name.strip_prefix(FORMER) {
                Some(version) => Some(Self::former(version)?.named(name)),
                None => Some(releases::by_name(name)?.protocol()),
            },
        }
    }

    /// The rules of Kafka 4.4.
    pub fn kafka() -> Self {
        Self::by_name(KAFKA).expect("a release")
    }

    /// If a trace was recorded under a model of a release that has been corrected since, returns
    /// that model, under a name that [`Self::by_name`] knows.
    pub fn former_model_of(trace: &Trace) -> Option<Self> {
        // A model fits if the header has all of its faults. Those that the trace's format implies
        // are left out, because a header need not list them.
        let matches_header = |model: &Self| {
            let listed = model.without_former_rules().keeping(|fault| !fault.is_of_recovery());
            listed.fault_names().iter().all(|name| trace.header.faults.contains(name))
        };

        let name = trace.header.protocol_name();
        // Today's model of that name fits, so no former one is needed.
        if matches_header(&Self::by_name(name)?) {
            return None;
        }
        Self::by_name(&format!("{FORMER}{name}")).filter(matches_header)
    }

    /// The model that release 0.4 had of a version that has been corrected since.
    fn former(name: &str) -> Option<Self> {
        // The versions before `KAFKA` have been corrected. Each has its own faults, and those of
        // all later versions.
        let mut corrected = LADDER.iter().take_while(|(version, ..)| *version != KAFKA);
        let step = corrected.position(|(version, ..)| *version == name)?;
        let mut faults: Vec<_> =
            LADDER[step..].iter().flat_map(|(_, _, faults)| *faults).copied().collect();

        // The oldest version has no leader epochs, so it lacks these faults in their use.
        if step == 0 {
            let of_epochs = [Fault::TruncationBeforeFetch, Fault::NoEpochEntryWithoutRecords];
            faults.retain(|fault| !of_epochs.contains(fault));
        }
        // The header of a trace keeps this order, and released traces list this fault later.
        if let Some(place) = faults.iter().position(|fault| *fault == Fault::HwUnderMinIsr) {
            faults.swap(place, place + 1);
        }
        // Release 0.4 gave this version one of the faults of `KAFKA_ALONE` too.
        if name == "kafka-3.7" {
            faults.push(Fault::ReElectionContinuesLeadership);
        }
        faults.extend(KAFKA_RECOVERY);

        Some(Self::klog_with(&faults).with_former_rules())
    }
}
