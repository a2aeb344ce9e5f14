//! klog's former metadata versions, as faults, and the protocol that a trace was recorded under.
//!
//! The model has only the newest rules. So an older version of klog is the newest plus one fault
//! for each later improvement. Those faults are its *former rules*.

use klog_trace::MetadataVersion::{self, V1, V2, V3, V4, V5};
use klog_trace::{RuleSet, Trace};

use crate::Protocol;
use crate::fault::Fault;

/// The faults of recovery that every release of Kafka has, as has klog at metadata version 1.
pub const KAFKA_RECOVERY: &[Fault] = &[Fault::CrashCountsAsPowerLoss, Fault::ElectLastKnownLeader];

/// The faults that every release of Kafka has, as has klog below metadata version 3. A trace
/// states that version, and does not list them.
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

/// The same for klog at metadata version 4.
const VERSION_4_RULES: &[Fault] = &[Fault::ForgottenEpochStart];

impl Protocol {
    /// The rules that the protocol is based on, apart from its other faults.
    pub fn rule_set(&self) -> RuleSet {
        // `base` names the version that the protocol was built from. A former version is only a set
        // of faults, so if a caller has removed any of them, the protocol counts as a later version
        // with the remaining faults. `V1` is built as `V2` plus Kafka's recovery.
        let has_all = |faults: &[Fault]| faults.iter().all(|fault| self.faults.contains(fault));

        let mut rule_set = self.base;
        rule_set.metadata = match self.base.metadata {
            V2 if has_all(FORMER_RULES) && has_all(KAFKA_RECOVERY) => V1,
            V2 if has_all(FORMER_RULES) => V2,
            V3 if has_all(VERSION_3_RULES) => V3,
            V4 if has_all(VERSION_4_RULES) => V4,
            _ => V5,
        };
        rule_set
    }

    /// The protocol that has exactly these rules.
    fn of_rule_set(rule_set: RuleSet) -> Self {
        let protocol = match rule_set.metadata {
            V1 => Self::klog_with(KAFKA_RECOVERY).with_former_rules(),
            V2 => Self::plain().with_former_rules(),
            V3 => Self::plain().based_on(V3, VERSION_3_RULES),
            V4 => Self::plain().based_on(V4, VERSION_4_RULES),
            V5 => Self::plain(),
        };
        protocol.with_safeguards(rule_set.safeguards)
    }

    /// `klog` at metadata version 1, which recovers as Kafka does.
    pub fn former_klog() -> Self {
        Self::of_rule_set(RuleSet::plain_at(V1))
    }

    /// Returns the same protocol, but based on a version that has the [`FORMER_RULES`].
    #[must_use]
    pub fn with_former_rules(self) -> Self {
        self.based_on(V2, FORMER_RULES)
    }

    fn based_on(mut self, version: MetadataVersion, faults: &[Fault]) -> Self {
        self.base.metadata = version;
        for &fault in faults {
            if !self.inherits(fault) {
                self.inherited.push(fault.info().name.to_owned());
            }
        }
        self.with_faults(faults)
    }

    /// Returns the protocol without the [`FORMER_RULES`] of the version that it is based on.
    #[must_use]
    pub fn without_former_rules(&self) -> Self {
        let former = match self.rule_set().metadata {
            V1 | V2 => FORMER_RULES,
            V3 => VERSION_3_RULES,
            V4 => VERSION_4_RULES,
            V5 => &[],
        };
        self.keeping(|fault| !former.contains(fault))
    }

    /// The version of `klog` whose code replays this protocol's traces.
    #[must_use]
    pub fn corrected(&self) -> Self {
        let mut rule_set = self.rule_set();
        // Kafka's recovery counts among the faults to correct.
        rule_set.metadata = rule_set.metadata.max(V2);
        Self::of_rule_set(rule_set)
    }

    /// Returns the version of `klog` on which to replay a trace. The expected result in the trace's
    /// header applies to that version.
    pub fn klog_for(trace: &Trace) -> Self {
        Self::of_rule_set(trace.header.rule_set())
    }

    /// Returns the faults that a trace was recorded with, but that its header may not list. Older
    /// programs took a release's name, or the format's version, to imply how the partition
    /// recovers.
    pub fn implied_by(trace: &Trace) -> &'static [Fault] {
        let version = Self::by_name(&trace.header.protocol);
        let is_release = version.is_some_and(|version| !version.is_correct());
        if is_release || trace.header.rule_set().metadata == V1 { KAFKA_RECOVERY } else { &[] }
    }

    /// Returns the protocol that a trace was recorded under, or `None` if a fault in it is unknown.
    pub fn of_trace(trace: &Trace) -> Option<Self> {
        // Start from the protocol that the header names, as it was when the trace was recorded. The
        // models of some Kafka releases have been corrected since, and `former_model_of` returns
        // the old one if the header's faults fit only that. An unknown name is a label for
        // `plain-isr`.
        let name = trace.header.protocol_name();
        let named = Self::former_model_of(trace).or_else(|| Self::by_name(name));
        let named = named.unwrap_or_else(Self::plain).named(name);

        // Every release of Kafka has the rules from before `V3`.
        let recorded = trace.header.rule_set();
        let is_before_v3 = named.rule_set().metadata < V3 || recorded.metadata < V3;

        // Its faults are those that the header lists, and those that older programs left out.
        let listed = trace.header.faults.iter().map(|fault| Fault::by_name(fault));
        let faults = listed.collect::<Option<_>>()?;
        let protocol = Self { faults, ..named }.with_faults(Self::implied_by(trace));

        // Add the faults of the metadata version, which a header does not list.
        let protocol = match recorded.metadata {
            _ if is_before_v3 => protocol.with_former_rules(),
            V3 => protocol.based_on(V3, VERSION_3_RULES),
            V4 => protocol.based_on(V4, VERSION_4_RULES),
            _ => protocol,
        };
        Some(protocol.with_safeguards(recorded.safeguards))
    }
}
