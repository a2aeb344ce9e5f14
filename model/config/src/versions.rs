//! The settings that make a release of Kafka replicate as an older one did: the message format, the
//! inter-broker protocol and the metadata version.
//!
//! The model represents each fix that such a version withholds as a `Fault` of the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klog_model::fault::Fault;

use super::evidence::Fact;
use super::settings::letters;
use super::sources::{Scope, Stated};
use crate::quoting::quoted;

const TOPIC_FORMAT: &str = "message.format.version";
const BROKER_FORMAT: &str = "log.message.format.version";
const INTER_BROKER: &str = "inter.broker.protocol.version";
pub const METADATA: &str = "metadata.version";

/// The three numbers of a version such as `3.0-IV1`. Without an `IV`, the last one is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u32, pub u32, pub u32);

/// The first message format whose batches have a leader epoch.
const WITH_EPOCHS: Version = Version(0, 11, 0);
/// The first inter-broker protocol with which the message format is ignored (KIP-724).
const WITH_ONE_FORMAT: Version = Version(3, 0, 1);
/// The first release whose KRaft controller reads `unclean.leader.election.enable` (KAFKA-12670).
pub const WITH_UNCLEAN_KRAFT: Version = Version(3, 9, 0);
pub const WITHOUT_ZOOKEEPER: Version = Version(4, 0, 0);
/// The first metadata version with which the ELR can be turned on.
const WITH_ELR: Version = Version(4, 0, 1);
pub const WITH_ELR_BY_DEFAULT: Version = Version(4, 1, 0);

/// Each fix that a setting can withhold: the first value that has it, and the fault without it.
const FIXES: [(&str, Version, Fault); 7] = [
    (TOPIC_FORMAT, WITH_EPOCHS, Fault::TruncateToHw),
    (BROKER_FORMAT, WITH_EPOCHS, Fault::TruncateToHw),
    (INTER_BROKER, Version(0, 11, 2), Fault::TruncateToHw),
    (INTER_BROKER, Version(2, 0, 0), Fault::EpochLookupExact),
    (INTER_BROKER, Version(2, 1, 2), Fault::UnfencedFetch),
    (INTER_BROKER, Version(2, 7, 1), Fault::TruncationBeforeFetch),
    (METADATA, Version(3, 5, 1), Fault::StaleBrokerEpochRejoins),
];

impl Version {
    pub fn of(stated: &Stated) -> Option<Self> {
        let text = stated.exposed()?.trim().to_uppercase();
        let (release, step) = match text.split_once("-IV") {
            Some((release, step)) => (release, step.parse().ok()?),
            None => (text.as_str(), u32::MAX),
        };
        let mut numbers = release.split('.').map(|number| number.parse().ok());
        Some(Self(numbers.next()??, numbers.next()??, step))
    }
}

/// Returns the name of the version that a setting or a variable sets.
pub fn setting(typed: &str) -> Option<&'static str> {
    let typed = letters(typed);
    let is_typed = |name: &&str| name.bytes().filter(|byte| *byte != b'.').eq(typed.bytes());
    [TOPIC_FORMAT, BROKER_FORMAT, INTER_BROKER, METADATA].into_iter().find(is_typed)
}

/// Whether some setting gives a release this fault.
pub fn can_add(fault: Fault) -> bool {
    FIXES.iter().any(|&(_, _, added)| added == fault)
}

/// A version that a file sets.
#[derive(Clone, Debug)]
pub struct Pin {
    pub name: &'static str,
    pub version: Version,
    pub stated: Stated,
}

impl Pin {
    pub fn faults(&self) -> impl Iterator<Item = Fault> {
        let withheld =
            FIXES.iter().filter(|(name, first, _)| *name == self.name && self.version < *first);
        withheld.map(|(.., fault)| *fault)
    }

    pub fn forbids_elr(&self) -> bool {
        self.name == METADATA && self.version < WITH_ELR
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, quoted(self.stated.exposed().unwrap_or_default()))
    }
}

/// Returns the faults that these versions add to a release.
pub fn faults(pins: &[Pin]) -> Vec<Fault> {
    let mut faults: Vec<Fault> = pins.iter().flat_map(Pin::faults).collect();
    if faults.contains(&Fault::TruncateToHw) {
        // Without epochs, a follower never asks where one ends.
        faults.retain(|fault| {
            ![Fault::EpochLookupExact, Fault::TruncationBeforeFetch].contains(fault)
        });
    }
    faults
}

/// What elects the leaders, as far as the files say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    ZooKeeper,
    Kraft,
    Unknown,
}

/// The oldest value of each version in the files.
#[derive(Debug, Default)]
pub struct Versions {
    of_brokers: BTreeMap<&'static str, Pin>,
    formats_of_topics: BTreeMap<String, Pin>,
}

impl Versions {
    /// Returns a warning if Kafka has no such setting in this scope.
    pub fn add(&mut self, scope: &Scope, pin: Pin) -> Option<String> {
        let known = match (scope, pin.name) {
            (Scope::Topic(topic), TOPIC_FORMAT) => {
                self.formats_of_topics.entry(topic.clone()).or_insert_with(|| pin.clone())
            }
            (Scope::Topic(_), _) | (Scope::Broker(_), TOPIC_FORMAT) => {
                let place = &pin.stated.place;
                return Some(format!("{place} is ignored; Kafka has no such setting here"));
            }
            _ => self.of_brokers.entry(pin.name).or_insert_with(|| pin.clone()),
        };
        if pin.version < known.version {
            *known = pin;
        }
        None
    }

    /// Returns a setting that Kafka 4 does not have, unless a version shows that Kafka 4 runs.
    pub fn sign_of_kafka_3(&self) -> Option<&Pin> {
        let all = || self.of_brokers.values().chain(self.formats_of_topics.values());
        if all().any(|pin| pin.version >= WITHOUT_ZOOKEEPER) {
            return None;
        }
        all().find(|pin| pin.name != METADATA)
    }

    /// Returns the versions that take effect for a topic. `release` is `None` if it is assumed.
    pub fn in_effect(
        &self,
        topic: Option<&str>,
        mode: Mode,
        release: Option<Version>,
        doubts: &mut BTreeSet<(Fact, String)>,
    ) -> Vec<&Pin> {
        let of_brokers = |name| self.of_brokers.get(name);
        // KRaft reads only the metadata version.
        if mode == Mode::Kraft {
            return Vec::from_iter(of_brokers(METADATA));
        }

        let inter_broker = of_brokers(INTER_BROKER);
        let own = topic.and_then(|topic| self.formats_of_topics.get(topic));
        let format = own.or(of_brokers(TOPIC_FORMAT)).or(of_brokers(BROKER_FORMAT));

        // The inter-broker protocol defaults to that of the release. If neither is known, the
        // message format is taken to apply.
        let protocol_version = inter_broker.map(|pin| pin.version).or(release);
        if protocol_version.is_none_or(|version| version < WITH_ONE_FORMAT) {
            return format.into_iter().chain(inter_broker).collect();
        }

        // The format is ignored, unless a setting that is not in the files pins the protocol.
        if let Some(Pin { stated, version, .. }) = format
            && *version < WITH_EPOCHS
            && inter_broker.is_none()
            && mode == Mode::Unknown
        {
            let why = format!(
                "{}: this message format has no leader epochs, and applies if {INTER_BROKER} is \
                 below 3.0; add the brokers' settings",
                stated.place
            );
            doubts.insert((Fact::Further, why));
        }
        Vec::new()
    }
}
