//! The closed protocol: a name, a list of faults, and a list of further changes to the rules.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. A *fault* is a known bug, which replaces some rules. The *former rules* are
//! those of klog below metadata version 3. A closed protocol always has them, because the later
//! rules make a reassignment wait for a flush, which no closed state can show.
//!
//! A *fault of recovery* concerns the election of a leader after replicas may have lost records.
//! The closed `Fault` has no variants for those, so they are kept among the further changes. A name
//! that starts with `kafka` implies the two that Kafka has.

use std::fmt;
use std::hint::black_box;
use std::sync::Arc;

use klog_terms::MetadataVersion;
use klog_terms::compat::{Released, Trace, all_open};

use super::fault::Fault;
use super::proposed::ProposedFix;
use super::recovery::{Recovery, RecoveryFault};
use super::rules::Rules;
pub use super::{broker, controller, fault, node, proposed, recovery, rules};
use crate as today;
pub use crate::KAFKA;
use crate::symmetry::is_replaceable;
pub use {CustomRules as Own, Version as Rung};

#[derive(Clone, Debug)]
pub struct Protocol {
    /// The version that the protocol is based on, such as `klog` or `kafka-4.x`.
    pub name: String,
    pub faults: Vec<Fault>,
    /// The changes that apply after the faults, in order.
    pub own: Vec<CustomRules>,
}

#[derive(Clone)]
pub struct CustomRules {
    name: String,
    change: Change,
}

#[derive(Clone)]
enum Change {
    /// A user's function that replaces closed rules.
    Rules(Arc<dyn Fn(&mut Rules) + Send + Sync>),
    Recovery(RecoveryFault),
    /// A fix that this project proposes for a bug of Kafka.
    Fix(ProposedFix),
    /// Rules that exist only in their open form. [`Protocol::rules`] leaves them out.
    Open(today::CustomRules),
}

impl fmt::Debug for CustomRules {
    #[inline]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CustomRules({})", self.name.trim_start_matches("own:"))
    }
}

/// A version's name, what it models, and the faults that the next version fixes.
pub type Version = (&'static str, &'static str, &'static [Fault]);

/// Takes the name and the description from this row of the open ladder.
const fn version(index: usize, faults: &'static [Fault]) -> Version {
    let (name, about, _) = today::LADDER[index];
    (name, about, faults)
}

/// Seven versions of Kafka, oldest first, and then `klog`.
pub const LADDER: [Version; 8] = [
    version(0, &[Fault::TruncateToHw]),
    version(1, &[Fault::EpochLookupExact, Fault::NoEpochEntryWithoutRecords]),
    version(2, &[Fault::UnfencedFetch, Fault::ResumeEpochAfterRestart]),
    version(3, &[Fault::RevertOnLostAnswer, Fault::TruncationBeforeFetch]),
    version(4, &[Fault::JoinWhileFenced, Fault::StaleBrokerEpochRejoins, Fault::HwUnderMinIsr]),
    version(5, &[Fault::LastReplicaStanding, Fault::UnfencedFetchReply]),
    version(
        6,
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
    version(7, &[]),
];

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

impl today::Protocol {
    /// Whether the protocol is based on a version that has the [`today::FORMER_RULES`].
    pub fn has_former_rules(&self) -> bool {
        self.rule_set().metadata < MetadataVersion::V3
    }
}

impl Released for Protocol {
    type Open = today::Protocol;

    #[inline]
    fn to_open(&self) -> today::Protocol {
        // Start from the open protocol of this name. An unknown name is only a label for `klog`,
        // with Kafka's two faults of recovery if it starts with `kafka`.
        let implied = if self.is_kafka() { today::KAFKA_RECOVERY } else { &[] };
        let unknown = || today::Protocol::klog_with(implied).named(&self.name);
        let mut protocol = today::Protocol::by_name(&self.name).unwrap_or_else(unknown);

        // The faults are those that this protocol lists, whatever its name stands for.
        protocol.faults = all_open(&self.faults);
        protocol = protocol.with_faults(&all_open(&self.recovery_faults()));
        protocol = protocol.with_former_rules();

        // A user's closed rule may call the one that it replaces, so the changes to closed rules
        // cannot be converted one by one. Apply all of them here, which turns `before` into
        // `after`. `black_box` keeps the optimizer from giving one function two addresses, because
        // `install` finds the replaced rules by comparing addresses.
        let before = self.with_faults(black_box(Rules::correct()));
        let after = self.with_custom_rules(before);

        // Add one open change for each closed one. The last change to closed rules installs every
        // difference between `before` and `after`, and the earlier ones contribute only their
        // names.
        let last_closed_change =
            self.own.iter().rposition(|own| matches!(own.change, Change::Rules(_)));
        for (index, own) in self.own.iter().enumerate() {
            protocol = match own.change {
                Change::Rules(_) if Some(index) == last_closed_change => protocol
                    .with_custom(own.name.clone(), move |rules| after.install(&before, rules)),
                Change::Rules(_) => protocol.with_custom(own.name.clone(), |_| ()),
                Change::Fix(fix) => protocol.with_proposed_fix(fix),
                // It was added with the faults above.
                Change::Recovery(_) => protocol,
                Change::Open(ref rules) => {
                    protocol.own.push(rules.clone());
                    protocol
                }
            };
        }
        protocol
    }

    #[inline]
    fn from_open(open: &today::Protocol) -> Self {
        Self::with_faults_of(open).expect("only faults of the release")
    }
}

impl Protocol {
    #[inline]
    pub fn by_name(name: &str) -> Option<Self> {
        LADDER.iter().find(|(version, ..)| *version == name)?;
        let faults = today::Protocol::by_name(name)?.faults.into_iter().filter_map(Fault::of);
        Some(Self { name: name.into(), faults: faults.collect(), own: Vec::new() })
    }

    #[inline]
    pub fn kafka() -> Self {
        Self::by_name(KAFKA).expect("a version in the ladder")
    }

    #[inline]
    pub fn klog() -> Self {
        Self::klog_with(&[])
    }

    #[inline]
    pub fn klog_with(faults: &[Fault]) -> Self {
        Self { name: "klog".into(), faults: faults.to_vec(), own: Vec::new() }
    }

    #[doc(hidden)]
    #[inline]
    pub fn can_express(open: &today::Protocol) -> bool {
        Self::with_faults_of(open).is_some()
    }

    /// Converts a protocol, if the release had all of its faults and it has no custom rule.
    #[doc(hidden)]
    #[inline]
    pub fn with_faults_of(open: &today::Protocol) -> Option<Self> {
        Self::with_names(&open.name, &open.without_former_rules().fault_names())
    }

    /// Converts a protocol with its custom rules, if the release had all of its faults.
    #[inline]
    #[doc(hidden)]
    pub fn of_open(open: &today::Protocol) -> Option<Self> {
        let open = open.without_former_rules();
        let names = open.fault_names();
        let (faults, custom) = names.split_at(open.faults.len());
        let mut protocol = Self::with_names(&open.name, faults)?;
        for (name, rules) in custom.iter().zip(&open.own) {
            protocol = protocol.with_change(name, Change::Open(rules.clone()));
        }
        Some(protocol)
    }

    /// Returns the protocol with these faults, if the release had all of them.
    #[inline]
    pub(super) fn with_names(name: &str, faults: &[String]) -> Option<Self> {
        let name = if name == today::PLAIN { today::KLOG } else { name };
        let mut protocol = Self { name: name.into(), ..Self::klog() };
        for name in faults {
            match RecoveryFault::by_name(name) {
                Some(fault) => protocol = protocol.with_recovery_faults(&[fault]),
                None => protocol.faults.push(Fault::by_name(name)?),
            }
        }
        Some(protocol)
    }

    #[must_use]
    #[inline]
    pub fn with_own(
        self,
        name: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        // The open function validates the name, and gives it the prefix `own:`.
        let checked = today::Protocol::klog().with_own(name, |_| ()).fault_names();
        self.with_change(&checked[0], Change::Rules(Arc::new(replace)))
    }

    #[must_use]
    #[inline]
    pub fn with_own_text(
        self,
        text: &str,
        replace: impl Fn(&mut Rules) + Send + Sync + 'static,
    ) -> Self {
        self.with_change(&format!("own:({text})"), Change::Rules(Arc::new(replace)))
    }

    #[must_use]
    #[inline]
    pub fn with_proposed_fix(self, fix: ProposedFix) -> Self {
        self.with_change(fix.name(), Change::Fix(fix))
    }

    #[must_use]
    #[inline]
    pub fn with_recovery_faults(mut self, faults: &[RecoveryFault]) -> Self {
        for &fault in faults {
            if !self.recovery_faults().contains(&fault) {
                self = self.with_change(fault.info().name, Change::Recovery(fault));
            }
        }
        self
    }

    #[inline]
    fn with_change(mut self, name: &str, change: Change) -> Self {
        self.own.push(CustomRules { name: name.into(), change });
        self
    }

    #[inline]
    pub fn recovery_faults(&self) -> Vec<RecoveryFault> {
        let inherited = RecoveryFault::OF_KAFKA.into_iter().filter(|_| self.is_kafka());
        let added = self.own.iter().filter_map(|own| match own.change {
            Change::Recovery(fault) => Some(fault),
            Change::Rules(_) | Change::Fix(_) | Change::Open(_) => None,
        });
        inherited.chain(added).collect()
    }

    #[inline]
    pub fn recovery(&self) -> Recovery {
        self.recovery_faults().into_iter().fold(Recovery::CORRECT, Recovery::with)
    }

    #[inline]
    pub fn is_kafka(&self) -> bool {
        self.name.starts_with("kafka")
    }

    #[must_use]
    #[inline]
    pub fn based_on_klog(&self) -> Self {
        Self { name: "klog".into(), ..self.clone() }.with_recovery_faults(&self.recovery_faults())
    }

    #[inline]
    pub fn former_klog() -> Self {
        Self::klog().with_recovery_faults(&RecoveryFault::OF_KAFKA)
    }

    #[inline]
    pub fn klog_for(trace: &Trace) -> Self {
        if trace.has_former_rules() { Self::former_klog() } else { Self::klog() }
    }

    #[inline]
    pub fn of_trace(trace: &Trace) -> Option<Self> {
        let names = [Self::klog_for(trace).fault_names(), trace.header.faults.clone()].concat();
        Self::with_names(&trace.header.protocol, &names)
    }

    #[inline]
    pub fn is_correct(&self) -> bool {
        self.faults.is_empty() && self.own.is_empty() && !self.is_kafka()
    }

    #[inline]
    pub fn rules(&self) -> Rules {
        self.with_custom_rules(self.with_faults(Rules::correct()))
    }

    #[inline]
    pub fn replaced_rules(&self) -> Vec<&'static str> {
        // `black_box` keeps the optimizer from giving one function two addresses.
        let correct = black_box(Rules::correct());
        self.with_custom_rules(self.with_faults(correct)).replaced_since(&correct)
    }

    #[inline]
    pub fn asymmetric_rule(&self) -> Option<&'static str> {
        let is_asymmetric = |rule: &&str| {
            today::rules::Rules::info(rule).is_some_and(|info| !is_replaceable(info.name))
        };
        self.replaced_rules().into_iter().find(is_asymmetric)
    }

    #[inline]
    fn with_faults(&self, mut rules: Rules) -> Rules {
        for fault in &self.faults {
            (fault.info().replace)(&mut rules);
        }
        rules
    }

    #[inline]
    fn with_custom_rules(&self, mut rules: Rules) -> Rules {
        for own in &self.own {
            if let Change::Rules(replace) = &own.change {
                replace(&mut rules);
            }
        }
        rules
    }

    #[inline]
    pub fn fault_names(&self) -> Vec<String> {
        let faults = self.faults.iter().map(|fault| fault.to_open().info().name.to_owned());
        faults.chain(self.own.iter().map(|own| own.name.clone())).collect()
    }
}
