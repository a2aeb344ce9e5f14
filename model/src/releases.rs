//! Kafka's releases as `plain-isr` plus faults.
//!
//! The faults of a release follow from one table, which says when each appeared in Kafka's source
//! and when it was fixed. Releases before 3.3 are modelled with ZooKeeper, and later ones with
//! KRaft. docs/limits.md says what the models leave out.
//!
//! *Kafka's recovery* is the two faults by which a crash counts as a power loss, and the last known
//! leader is elected without a look at its log.

mod history;

use crate::fault::Fault;
use crate::{KAFKA, KAFKA_RECOVERY, Protocol};
use history::{HISTORY, NOTES};

/// A release of Kafka. It stands for its later patch releases too, unless one of those is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// The name of its protocol.
    pub name: &'static str,
    /// What it changed in replication.
    pub about: &'static str,
}

/// A run of releases that had a fault.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The fault.
    pub fault: Fault,
    /// The first modelled release with the mechanism that is at fault.
    pub since: &'static str,
    /// The first release with the fix, if there is one.
    pub fixed: Option<&'static str>,
    /// Where Kafka's source shows this. A number after `#` is a pull request of apache/kafka.
    pub source: &'static str,
}

const FIRST_WITH_PROPOSALS: &str = "2.7";
const FIRST_WITH_KRAFT: &str = "3.3";

/// The oldest release that [`KAFKA`] stands for.
const FIRST_OF_4_X: &str = "4.1";

const RELEASES: &[Release] = &[
    release("kafka-0.10", "truncation to the high watermark, and the ISR in ZooKeeper"),
    release("kafka-0.11", "truncation by leader epoch (KIP-101)"),
    release("kafka-0.11.0.1", "no deletion past the high watermark"),
    release("kafka-1.0", "as kafka-0.11.0.1"),
    release("kafka-1.1", "as kafka-0.11.0.1"),
    release("kafka-2.0", "lookup of the largest epoch not above the requested one (KIP-279)"),
    release("kafka-2.0.1", "an epoch starts at its election, and an ISR join must reach it"),
    release("kafka-2.1", "fencing by leader epoch (KIP-320)"),
    release("kafka-2.2", "end offsets that never fall (KIP-207), and broker epochs (KIP-380)"),
    release("kafka-2.3", "as kafka-2.2"),
    release("kafka-2.4", "a failed fetch leaves the follower's progress alone"),
    release("kafka-2.5", "as kafka-2.4"),
    release("kafka-2.6", "as kafka-2.4"),
    release("kafka-2.6.1", "a truncation also removes the epochs that have no records"),
    release("kafka-2.7", "ISR changes as proposals to the controller (KIP-497)"),
    release("kafka-2.8", "truncation on every fetch (KIP-595)"),
    release("kafka-2.8.1", "a diverging fetch is no acknowledgement"),
    release("kafka-3.0", "a proposal waits for the response to the previous one"),
    release("kafka-3.1", "an accepted proposal advances the high watermark"),
    release("kafka-3.2", "as kafka-3.1"),
    release("kafka-3.3", "KRaft, and no fenced brokers in the ISR (KIP-841)"),
    release("kafka-3.4", "as kafka-3.3"),
    release("kafka-3.4.1", "a follower truncates before it takes the leader's high watermark"),
    release("kafka-3.5", "no restarted broker joins the ISR by an old fetch (KIP-903)"),
    release("kafka-3.5.1", "an empty fetch response updates the follower's state"),
    release("kafka-3.6", "the high watermark waits only for followers that may join the ISR"),
    release("kafka-3.7", "no commits below the min ISR, and none by a fetch of an old broker"),
    release("kafka-3.8", "as kafka-3.7"),
    release("kafka-3.9", "as kafka-3.7"),
    release("kafka-3.9.1", "a follower ignores responses and records of other leader epochs"),
    release("kafka-4.0", "eligible leader replicas (KIP-966), without the fixes of 3.9.1"),
    release("kafka-4.0.1", "the fixes of 3.9.1"),
    release(KAFKA, "4.1 and later, where the last known leader is elected only if it is active"),
];

const fn release(name: &'static str, about: &'static str) -> Release {
    Release { name, about }
}

/// Every modelled release, in the order of their numbers.
pub fn all() -> &'static [Release] {
    RELEASES
}

/// Finds a release by the exact name of its protocol.
pub fn by_name(name: &str) -> Option<Release> {
    RELEASES.iter().copied().find(|release| release.name == name)
}

/// Returns the newest modelled release that is not newer than this one, such as `[3, 6, 2]`.
pub fn covering(numbers: &[u32]) -> Option<Release> {
    RELEASES.iter().copied().rfind(|release| release.numbers().as_slice() <= numbers)
}

/// Returns the runs of releases whose models have this fault, oldest first.
pub fn spans(fault: Fault) -> impl Iterator<Item = &'static Span> {
    HISTORY.iter().filter(move |span| span.fault == fault)
}

/// Says which releases had a fault that cites Kafka and has no [`spans`], and why it has none.
pub fn note(fault: Fault) -> Option<&'static str> {
    NOTES.iter().find(|(noted, _)| *noted == fault).map(|(_, note)| *note)
}

/// Returns the release from which on none has this fault, if Kafka had it and has fixed it.
pub fn first_without(fault: Fault) -> Option<Release> {
    covering(&numbers(spans(fault).last()?.fixed?))
}

fn numbers(release: &str) -> Vec<u32> {
    release.split('.').map(|number| number.parse().expect("a number")).collect()
}

impl Release {
    fn numbers(self) -> Vec<u32> {
        numbers(if self.name == KAFKA { FIRST_OF_4_X } else { &self.name["kafka-".len()..] })
    }

    /// Whether a leader proposes an ISR to the controller. Before that it wrote the ISR to
    /// ZooKeeper, and the model's proposal stands for that write.
    pub fn has_proposals(self) -> bool {
        self.numbers() >= numbers(FIRST_WITH_PROPOSALS)
    }

    /// Whether the model's brokers fetch a metadata log, and so can apply several changes at once.
    pub fn has_kraft(self) -> bool {
        self.numbers() >= numbers(FIRST_WITH_KRAFT)
    }

    /// The rows of the table that cover this release, in the order in which their faults apply.
    pub fn spans(self) -> impl Iterator<Item = &'static Span> {
        let release = self.numbers();
        HISTORY.iter().filter(move |span| {
            numbers(span.since) <= release
                && span.fixed.is_none_or(|fixed| release < numbers(fixed))
        })
    }

    /// The faults of [`Self::spans`].
    pub fn faults(self) -> Vec<Fault> {
        self.spans().map(|span| span.fault).collect()
    }

    /// The rules of this release.
    pub fn protocol(self) -> Protocol {
        let faults = self.faults();

        // Every release gets Kafka's recovery, because the format of a trace implies it. But it
        // does nothing without an ELR, and must not be blamed for a loss then. The search for the
        // fault that causes a loss drops faults from the front of the list, so such a release lists
        // them first. The others list them last: `with_faults` skips what is already there.
        let lacks_elr = faults.contains(&Fault::LastReplicaStanding);
        let without_effect = if lacks_elr { KAFKA_RECOVERY } else { &[] };

        let protocol =
            Protocol::klog_with(without_effect).with_faults(&faults).with_faults(KAFKA_RECOVERY);
        protocol.with_former_rules().named(self.name)
    }
}

#[cfg(test)]
mod tests;
