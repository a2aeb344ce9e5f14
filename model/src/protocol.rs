//! The replication protocol: its [`rules`], and the [`broker`] and [`controller`] that apply them.
//!
//! A [`Protocol`] is the correct rules, called `klog`, plus any faults. The *ladder* ([`LADDER`])
//! models successive Kafka versions in this way, with fewer faults after each KIP.

pub mod broker;
pub mod controller;
pub mod fault;
pub(crate) mod goal;
pub mod node;
pub(crate) mod order;
pub(crate) mod producers;
pub mod proposed;
pub mod recovery;
pub mod rules;

use std::fmt;
use std::sync::Arc;

use klog_trace::open::Trace;

use crate::open::protocol::fault::Fault;
use crate::open::protocol::proposed::ProposedFix;
use crate::open::protocol::recovery::{Recovery, RecoveryFault};
use crate::open::protocol::rules::Rules;

/// A named set of rules.
#[derive(Clone, Debug)]
pub struct Protocol {
    /// The name of the version in [`LADDER`], regardless of added faults or custom rules.
    pub name: String,
    /// The broken rules.
    pub faults: Vec<Fault>,
    /// Custom rules, which apply after the faults. Faults of [`Recovery`] are stored here too.
    pub own: Vec<CustomRules>,
}

/// A user-defined change to the rules, with its name; see [`Protocol::with_own`].
#[derive(Clone)]
pub struct CustomRules {
    name: String,
    change: Change,
}

#[derive(Clone)]
enum Change {
    Rules(Arc<dyn Fn(&mut Rules) + Send + Sync>),
    Recovery(RecoveryFault),
    Fix(ProposedFix),
}

impl fmt::Debug for CustomRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CustomRules({})", self.name.trim_start_matches("own:"))
    }
}

/// A protocol version: its name, what it models, and the faults that the next version fixes.
pub type Version = (&'static str, &'static str, &'static [Fault]);

/// Every version, oldest first. Each has its own faults and those of all later versions, except
/// that the oldest lacks `truncation-before-fetch`. docs/limits.md says what each leaves out.
pub const LADDER: [Version; 8] = [
    ("kafka-0.10", "truncation to the high watermark, no fencing", &[Fault::TruncateToHw]),
    (
        "kafka-0.11",
        "truncation by leader epoch (KIP-101), exact epoch lookup",
        &[Fault::EpochLookupExact],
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
        &[Fault::JoinWhileFenced, Fault::StaleBrokerEpochRejoins],
    ),
    (
        "kafka-3.7",
        "no fenced brokers (KIP-841) or stale broker epochs (KIP-903) in the ISR",
        &[Fault::LastReplicaStanding, Fault::HwUnderMinIsr, Fault::UnfencedFetchReply],
    ),
    (
        "kafka-4.x",
        "eligible leader replicas, no commits below the min ISR (KIP-966)",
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
    ("klog", "every rule in place", &[]),
];

/// The protocol version that `conform kafka` compares with Apache Kafka's own classes.
pub const KAFKA: &str = "kafka-4.x";

/// The faults that only [`KAFKA`] has. Older versions do not inherit them, because they were tested
/// only on Kafka 4.4.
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
    /// Returns the version of [`LADDER`] with this name.
    pub fn by_name(name: &str) -> Option<Self> {
        let at = LADDER.iter().position(|version| version.0 == name)?;
        let faults = LADDER[at..].iter().flat_map(|version| version.2).copied();
        // The oldest version truncates to its high watermark, and has no OffsetForLeaderEpoch.
        let faults = faults.filter(|fault| at > 0 || *fault != Fault::TruncationBeforeFetch);
        let faults = faults.chain(KAFKA_ALONE.iter().copied().filter(|_| name == KAFKA));
        Some(Self { name: name.into(), faults: faults.collect(), own: Vec::new() })
    }

    /// The rules of Kafka 4.4.
    pub fn kafka() -> Self {
        Self::by_name(KAFKA).expect("a version in the ladder")
    }

    /// The correct protocol.
    pub fn klog() -> Self {
        Self::klog_with(&[])
    }

    /// The correct protocol with these rules broken.
    pub fn klog_with(faults: &[Fault]) -> Self {
        Self { name: "klog".into(), faults: faults.to_vec(), own: Vec::new() }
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
        mut self,
        name: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        let fits = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        assert!(!name.is_empty() && name.bytes().all(fits), "`{name}`: use a-z, 0-9 and -");
        self.own.push(CustomRules {
            name: format!("own:{name}"),
            change: Change::Rules(Arc::new(replace)),
        });
        self
    }

    /// Like [`Self::with_own`], but identifies the rule by its source text: `own:(TEXT)`.
    #[must_use]
    pub fn with_own_text(
        mut self,
        text: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        self.own.push(CustomRules {
            name: format!("own:({text})"),
            change: Change::Rules(Arc::new(replace)),
        });
        self
    }

    /// Adds a fix for one of the protocol's faults.
    #[must_use]
    pub fn with_proposed_fix(mut self, fix: ProposedFix) -> Self {
        self.own.push(CustomRules { name: fix.name().to_owned(), change: Change::Fix(fix) });
        self
    }

    pub(crate) fn proposed_fixes(&self) -> Vec<ProposedFix> {
        let fix =
            |own: &CustomRules| if let Change::Fix(it) = own.change { Some(it) } else { None };
        self.own.iter().filter_map(fix).collect()
    }

    /// Adds these recovery faults, skipping any that the protocol already has.
    #[must_use]
    pub fn with_recovery_faults(mut self, faults: &[RecoveryFault]) -> Self {
        for &fault in faults {
            if !self.recovery_faults().contains(&fault) {
                let name = fault.info().name.to_owned();
                self.own.push(CustomRules { name, change: Change::Recovery(fault) });
            }
        }
        self
    }

    /// Returns the protocol's recovery faults. A release of Kafka has
    /// [two](RecoveryFault::OF_KAFKA) that [`Self::fault_names`] does not list.
    pub fn recovery_faults(&self) -> Vec<RecoveryFault> {
        let inherited = RecoveryFault::OF_KAFKA.into_iter().filter(|_| self.is_kafka());
        let added = self.own.iter().filter_map(|own| match own.change {
            Change::Recovery(fault) => Some(fault),
            Change::Rules(_) | Change::Fix(_) => None,
        });
        inherited.chain(added).collect()
    }

    /// Returns the recovery rules, with the protocol's recovery faults applied.
    pub fn recovery(&self) -> Recovery {
        let mut recovery = Recovery::CORRECT;
        self.recovery_faults().iter().for_each(|fault| (fault.info().replace)(&mut recovery));
        recovery
    }

    /// Whether the protocol is based on a release of Kafka.
    pub fn is_kafka(&self) -> bool {
        self.name.starts_with("kafka")
    }

    /// Rewrites this protocol as `klog` plus an explicit list of faults, so that each fault can be
    /// removed. The rules stay the same.
    #[must_use]
    pub fn based_on_klog(&self) -> Self {
        Self { name: "klog".into(), ..self.clone() }.with_recovery_faults(&self.recovery_faults())
    }

    /// `klog` at metadata version 1, which recovers as Kafka does.
    pub fn former_klog() -> Self {
        Self::klog().with_recovery_faults(&RecoveryFault::OF_KAFKA)
    }

    /// Returns the version of `klog` on which to replay a trace. The expected result in the trace's
    /// header applies to that version.
    pub fn klog_for(trace: &Trace) -> Self {
        if trace.has_former_rules() { Self::former_klog() } else { Self::klog() }
    }

    /// Returns the protocol that a trace was recorded under, or `None` if a fault in it is unknown.
    pub fn of_trace(trace: &Trace) -> Option<Self> {
        let base = Self { name: trace.header.protocol.clone(), ..Self::klog() };
        let base = base.with_recovery_faults(&Self::klog_for(trace).recovery_faults());
        trace.header.faults.iter().try_fold(base, |mut protocol, name| {
            if let Some(fault) = RecoveryFault::by_name(name) {
                return Some(protocol.with_recovery_faults(&[fault]));
            }
            protocol.faults.push(Fault::by_name(name)?);
            Some(protocol)
        })
    }

    /// Whether no rule is broken or replaced.
    pub fn is_correct(&self) -> bool {
        self.faults.is_empty() && self.own.is_empty() && !self.is_kafka()
    }

    /// Returns the rules in force: the correct ones, changed by the faults and then the custom
    /// rules.
    pub fn rules(&self) -> Rules {
        self.applied_to(Rules::correct())
    }

    /// Returns the field names of the rules that the faults and custom rules replace.
    pub fn replaced_rules(&self) -> Vec<&'static str> {
        // Rules are compared by function address. `black_box` keeps the optimizer from giving one
        // function two addresses.
        let correct = std::hint::black_box(Rules::correct());
        self.applied_to(correct).replaced_since(&correct)
    }

    fn applied_to(&self, mut rules: Rules) -> Rules {
        for fault in &self.faults {
            (fault.info().replace)(&mut rules);
        }
        for own in &self.own {
            if let Change::Rules(replace) = &own.change {
                replace(&mut rules);
            }
        }
        rules
    }

    /// Returns the names of the faults, then those of the custom rules as `own:NAME`.
    pub fn fault_names(&self) -> Vec<String> {
        let faults = self.faults.iter().map(|f| f.info().name.to_owned());
        faults.chain(self.own.iter().map(|own| own.name.clone())).collect()
    }
}
