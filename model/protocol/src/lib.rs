//! The replication protocol: its [`rules`], and the [`broker`] and [`controller`] that apply them.
//!
//! The [`Protocol`] `klog` has the rules that `klog serve` runs. Every other one is
//! [`plain-isr`](Protocol::plain) plus any faults. The *ladder* ([`LADDER`]) models successive
//! Kafka versions in this way, with fewer faults after each KIP.
//! [`actor_model`] runs the actors in stateright's own `ActorModel`.
//!
//! This crate is internal, and its API can change in any release. Depend on `klog-model` instead.

pub mod actor_model;
pub mod broker;
pub mod controller;
pub mod epoch;
pub mod fault;
pub mod goal;
mod implied;
pub mod mutants;
pub mod node;
#[doc(hidden)]
pub mod order;
pub mod producers;
pub mod proposed;
pub mod rules;
mod symmetry;

#[doc(hidden)]
pub mod compat;

use std::fmt;
use std::sync::Arc;

use klog_terms::MetadataVersion::{self, V1, V2, V3, V4};
use klog_terms::Trace;
use klog_terms::bounds::{Bounds, Elr};
use klog_terms::view::Policy;
pub use klog_terms::{KLOG, PLAIN};

use crate::fault::Fault;
use crate::rules::Rules;

/// A named set of rules.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Protocol {
    /// The name of the version that the protocol is based on, whatever has been added since.
    pub name: String,
    /// Every broken rule, those of the named version included.
    pub faults: Vec<Fault>,
    /// Custom rules, which apply after the faults.
    pub own: Vec<CustomRules>,
    /// The [names](Self::fault_names) of the faults and custom rules that `name` stands for.
    pub inherited: Vec<String>,
}

/// A user-defined change to the rules, with its name; see [`Protocol::with_own`].
#[derive(Clone)]
pub struct CustomRules {
    name: String,
    replace: Arc<dyn Fn(&mut Rules) + Send + Sync>,
}

impl fmt::Debug for CustomRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CustomRules({})", self.name.trim_start_matches("own:"))
    }
}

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

/// Describes [`Protocol::plain`] in a list of protocols.
pub const ABOUT_PLAIN: &str =
    "klog without epoch starts and objections; the base of faults and rules";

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

/// The faults of recovery that every release of Kafka has, as has klog at metadata version 1.
pub const KAFKA_RECOVERY: &[Fault] = &[Fault::CrashCountsAsPowerLoss, Fault::ElectLastKnownLeader];

/// The faults that every release of Kafka has, as has klog below metadata version 3. The format of
/// a trace implies them, so its header does not list them.
pub const FORMER_RULES: &[Fault] = &[
    Fault::ReassignmentWithoutFlush,
    Fault::StaleLogStart,
    Fault::StaleCheckpoint,
    Fault::ElectPastEmptiedLog,
    Fault::ObeyAnyLeader,
    Fault::ElrClearedWithoutLeader,
];

/// The same for klog at metadata version 3.
const VERSION_3_RULES: &[Fault] = &[Fault::UnrecordedEpochStart];

impl Protocol {
    /// Returns the version of [`LADDER`] with this name, or [`Self::plain`].
    pub fn by_name(name: &str) -> Option<Self> {
        if name == PLAIN {
            return Some(Self::plain());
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
        if at + 1 < LADDER.len() {
            faults.extend(KAFKA_RECOVERY.iter().chain(FORMER_RULES));
        }
        Some(Self::klog_with(&faults).named(name))
    }

    /// The rules of Kafka 4.4.
    pub fn kafka() -> Self {
        Self::by_name(KAFKA).expect("a version in the ladder")
    }

    /// The rules that `klog serve` runs. A fault or a custom rule turns it into [`Self::plain`]
    /// with that change, except in a search with a budget of wrong disks, even of 0.
    pub fn klog() -> Self {
        Self { name: KLOG.into(), faults: Vec::new(), own: Vec::new(), inherited: Vec::new() }
    }

    /// `plain-isr`, which is `klog` without epoch starts and objections (rules EP1 to EP3, W1 to
    /// W7). No other system has those, and they would mask the faults that it does have.
    pub fn plain() -> Self {
        Self::klog().made_plain()
    }

    /// [`Self::klog`] with these rules broken.
    pub fn klog_with(faults: &[Fault]) -> Self {
        Self::klog().with_faults(faults)
    }

    /// Leaves out the rules that only `klog` has, and says so in the name.
    #[doc(hidden)]
    #[must_use]
    pub fn made_plain(self) -> Self {
        if self.is_klog() { Self { name: PLAIN.into(), ..self } } else { self }
    }

    /// Puts those rules back if there is a budget of wrong disks, against which they defend.
    #[doc(hidden)]
    #[must_use]
    pub fn facing(self, wrong_disks: Option<u8>) -> Self {
        let needs_all = self.name == PLAIN && wrong_disks.is_some();
        if needs_all { Self { name: KLOG.into(), ..self } } else { self }
    }

    /// Whether the protocol is based on `klog` itself, and not on [`Self::plain`].
    #[doc(hidden)]
    pub fn is_klog(&self) -> bool {
        self.name == KLOG
    }

    /// Whether epoch starts and objections are in force. As in the broker, they need the ELR.
    #[doc(hidden)]
    pub fn keeps_history(&self, bounds: &Bounds) -> bool {
        self.is_klog() && bounds.elr == Elr::On
    }

    /// Makes the protocol a version of its own, whose name stands for all of its rules so far.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: name.into(), inherited: self.fault_names(), ..self }
    }

    /// Adds these faults, skipping any that the protocol already has.
    #[must_use]
    pub fn with_faults(mut self, faults: &[Fault]) -> Self {
        for fault in faults {
            if !self.faults.contains(fault) {
                self.faults.push(*fault);
            }
        }
        if faults.is_empty() { self } else { self.made_plain() }
    }

    /// Returns the protocol without the faults that fail this test.
    #[must_use]
    pub fn keeping(&self, is_kept: impl FnMut(&Fault) -> bool) -> Self {
        let mut protocol = self.clone();
        protocol.faults.retain(is_kept);
        protocol
    }

    /// Adds custom rules. [`Self::rules`] calls `replace` each time, after the faults and any
    /// earlier custom rules.
    ///
    /// Reports, traces and checkpoints list the change as `own:NAME` among the faults. They
    /// identify it by name only, so a changed rule needs a new name. The suite has no expected
    /// result for custom rules.
    ///
    /// # Panics
    ///
    /// Panics unless the name consists of lower-case letters, digits and dashes.
    #[must_use]
    pub fn with_own(
        self,
        name: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        let fits = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        assert!(!name.is_empty() && name.bytes().all(fits), "`{name}`: use a-z, 0-9 and -");
        self.with_custom(format!("own:{name}"), move |rules| implied::apply(rules, &replace))
    }

    /// Like [`Self::with_own`], but identifies the rule by its source text: `own:(TEXT)`.
    #[must_use]
    pub fn with_own_text(
        self,
        text: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        self.with_custom(format!("own:({text})"), move |rules| implied::apply(rules, &replace))
    }

    pub(crate) fn with_custom(
        mut self,
        name: String,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        self.own.push(CustomRules { name, replace: Arc::new(replace) });
        self.made_plain()
    }

    /// Returns the same rules as `plain-isr` plus changes, so that each change can be removed.
    #[must_use]
    pub fn based_on_klog(&self) -> Self {
        Self { name: PLAIN.into(), inherited: Vec::new(), ..self.clone() }
    }

    /// Returns the same protocol, but based on a version that has the [`FORMER_RULES`].
    #[must_use]
    pub fn with_former_rules(self) -> Self {
        self.inheriting(FORMER_RULES)
    }

    fn inheriting(mut self, faults: &[Fault]) -> Self {
        for &fault in faults {
            if !self.inherits(fault) {
                self.inherited.push(fault.info().name.to_owned());
            }
        }
        self.with_faults(faults)
    }

    /// The metadata version whose rules the protocol has, apart from its other faults.
    #[doc(hidden)]
    pub fn metadata_version(&self) -> MetadataVersion {
        let has = |fault: &Fault| self.faults.contains(fault);
        let is_based_on =
            |faults: &[Fault]| faults.iter().all(|fault| has(fault) && self.inherits(*fault));
        if !is_based_on(FORMER_RULES) {
            return if is_based_on(VERSION_3_RULES) { V3 } else { V4 };
        }
        if KAFKA_RECOVERY.iter().all(has) { V1 } else { V2 }
    }

    fn klog_at(version: MetadataVersion) -> Self {
        match version {
            V1 => Self::klog_with(KAFKA_RECOVERY).with_former_rules(),
            V2 => Self::klog().with_former_rules(),
            V3 => Self::klog().inheriting(VERSION_3_RULES),
            _ => Self::plain(),
        }
    }

    /// Returns the protocol without the [`FORMER_RULES`] of the version that it is based on.
    #[must_use]
    pub fn without_former_rules(&self) -> Self {
        let former = match self.metadata_version() {
            V1 | V2 => FORMER_RULES,
            V3 => VERSION_3_RULES,
            _ => &[],
        };
        self.keeping(|fault| !former.contains(fault))
    }

    fn inherits(&self, fault: Fault) -> bool {
        self.inherited.iter().any(|name| name == fault.info().name)
    }

    /// The version of `klog` whose code replays this protocol's traces.
    #[must_use]
    pub fn corrected(&self) -> Self {
        if self.is_klog() && self.metadata_version() == V4 {
            return Self::klog();
        }
        // Kafka's recovery counts among the faults to correct.
        Self::klog_at(self.metadata_version().max(V2))
    }

    /// `klog` at metadata version 1, which recovers as Kafka does.
    pub fn former_klog() -> Self {
        Self::klog_at(V1)
    }

    /// Returns the version of `klog` on which to replay a trace. The expected result in the trace's
    /// header applies to that version.
    pub fn klog_for(trace: &Trace) -> Self {
        Self::klog_at(MetadataVersion::of(trace)).facing(trace.header.wrong_disks)
    }

    /// Returns the faults that a trace was recorded with, but that its header may not list. Older
    /// programs took a release's name, or the format's version, to imply how the partition
    /// recovers.
    pub fn implied_by(trace: &Trace) -> &'static [Fault] {
        let version = Self::by_name(&trace.header.protocol);
        let is_release = version.is_some_and(|version| !version.is_correct());
        if is_release || MetadataVersion::of(trace) == V1 { KAFKA_RECOVERY } else { &[] }
    }

    /// Returns the protocol that a trace was recorded under, or `None` if a fault in it is unknown.
    pub fn of_trace(trace: &Trace) -> Option<Self> {
        let name = trace.header.protocol_name();
        let listed = trace.header.faults.iter().map(|fault| Fault::by_name(fault));
        let faults = listed.collect::<Option<_>>()?;
        let version = Self::by_name(name).unwrap_or_else(|| Self::klog().named(name));
        let is_former = version.metadata_version() < V3 || trace.lacks_latest_rules();
        let protocol = Self { faults, ..version }.with_faults(Self::implied_by(trace));
        let protocol = match MetadataVersion::of(trace) {
            _ if is_former => protocol.with_former_rules(),
            V3 => protocol.inheriting(VERSION_3_RULES),
            _ => protocol,
        };
        Some(protocol.facing(trace.header.wrong_disks))
    }

    /// The policy by which the properties judge this protocol (rule BR7).
    pub fn policy(&self, bounds: &Bounds) -> Policy {
        bounds.policy_under(self.faults.iter().map(|fault| fault.info().name))
    }

    /// Whether no rule of the version of `klog` that the protocol is based on is broken or
    /// replaced.
    pub fn is_correct(&self) -> bool {
        self.without_former_rules().faults.is_empty() && self.own.is_empty()
    }

    /// Whether the named version promises that one surviving copy of a record suffices. One that
    /// elects the last known leader does not.
    pub fn promises_one_copy(&self) -> bool {
        !self.inherits(Fault::ElectLastKnownLeader)
    }

    /// Returns the rules in force: the correct ones, changed by the faults and then the custom
    /// rules.
    pub fn rules(&self) -> Rules {
        let mut rules = Rules::correct();
        for fault in &self.faults {
            (fault.info().replace)(&mut rules);
        }
        for own in &self.own {
            (own.replace)(&mut rules);
        }
        rules
    }

    /// Returns the names of the rules that the faults and custom rules replace.
    pub fn replaced_rules(&self) -> Vec<&'static str> {
        self.rules().replaced()
    }

    /// Returns the names of the faults, then those of the custom rules as `own:NAME`.
    pub fn fault_names(&self) -> Vec<String> {
        let faults = self.faults.iter().map(|fault| fault.info().name.to_owned());
        faults.chain(self.own.iter().map(|own| own.name.clone())).collect()
    }

    /// Returns the [names](Self::fault_names) of what has been added to the named version.
    pub fn added(&self) -> Vec<String> {
        let mut names = self.fault_names();
        names.retain(|name| !self.inherited.contains(name));
        names
    }
}
