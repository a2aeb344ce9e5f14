//! The rules and faults of recovery, which the release kept apart from the others.
//!
//! *Recovery* is how a partition gets a leader once its ISR and its ELR are empty. klog compares
//! the replicas' logs, whereas Kafka elects the last known leader. A *fault* is a known bug, which
//! replaces a rule. A `Holding` is a log as its replica reports it, and a replica's `Standing` says
//! whether it was the last leader, was in the last known ELR, or neither.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. A closed rule is a
//! function pointer, which cannot capture a fault. So it gets the fault as a constant, and `source`
//! looks up the open rules with that fault.

use klog_terms::action::Node;
use klog_terms::bounds::{Elr, Unclean};
use klog_terms::compat::{Image, Released as _};
use klog_terms::view::Session;

use super::node::NodeActor;
use super::rules::source;
use crate::fault::Fault;
pub use crate::rules::recovery::{Holding, Standing, awaits, elects};
use crate::rules::{ControllerFacts, recovery};

#[inline]
pub fn last_known_elr(
    known: impl IntoIterator<Item = Node>,
    before: &Image,
    after: &Image,
) -> impl Iterator<Item = Node> {
    let before = before.to_open();
    let after = after.to_open();
    recovery::last_known_elr(known, &before, &after).collect::<Vec<_>>().into_iter()
}

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Recovery {
    /// Whether a crash without a power loss counts as a clean shutdown.
    pub crash_is_clean: bool,
    /// Whether the controller compares logs, rather than elect the last known leader.
    pub is_by_logs: bool,
    /// Whether the election waits for the log of a replica of this standing.
    pub awaits: fn(Standing) -> bool,
    /// Chooses the leader, if the reported logs determine one.
    pub elects: fn(&[Holding]) -> Option<Node>,
}

impl Recovery {
    pub const CORRECT: Self = Self { crash_is_clean: true, is_by_logs: true, awaits, elects };

    /// Returns whether the controller elects a leader by comparing logs. If so, also disables the
    /// election of the last known leader in `actor`.
    #[inline]
    pub fn takes_over(&self, actor: &mut NodeActor) -> bool {
        // A fault that elects the last known leader even while it is inactive leaves no room for an
        // election by logs.
        let inactive = [Session::Fenced, Session::ShuttingDown];
        let takes_over = self.is_by_logs
            && (actor.policy.elr, actor.policy.unclean) == (Elr::On, Unclean::Forbidden)
            && !inactive.into_iter().any(actor.rules.last_leader_may);
        if takes_over {
            actor.rules.last_leader_may = |_| false;
        }
        takes_over
    }

    /// Returns these rules with the one that the fault breaks replaced.
    #[inline]
    pub(super) fn with(self, fault: RecoveryFault) -> Self {
        // `source` needs the name of a rule only for a mutation, and not for a fault.
        fn awaits<const FAULT: usize>(standing: Standing) -> bool {
            source(FAULT, "").awaits_log(standing, ControllerFacts::default())
        }
        fn elects<const FAULT: usize>(logs: &[Holding]) -> Option<Node> {
            source(FAULT, "").leader_by_logs(logs, ControllerFacts::default())
        }

        match fault {
            RecoveryFault::CrashCountsAsPowerLoss => Self { crash_is_clean: false, ..self },
            RecoveryFault::ElectLastKnownLeader => Self { is_by_logs: false, ..self },
            RecoveryFault::AwaitOnlyLastKnownElr => {
                Self { awaits: awaits::<{ Fault::AwaitOnlyLastKnownElr as usize }>, ..self }
            }
            RecoveryFault::ElectHighestEpoch => {
                Self { elects: elects::<{ Fault::ElectHighestEpoch as usize }>, ..self }
            }
            RecoveryFault::ElectLongestLog => {
                Self { elects: elects::<{ Fault::ElectLongestLog as usize }>, ..self }
            }
            RecoveryFault::ElectWithinLastKnownElr => {
                Self { elects: elects::<{ Fault::ElectWithinLastKnownElr as usize }>, ..self }
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RecoveryFaultInfo {
    pub name: &'static str,
    pub report: &'static str,
    pub rule: &'static str,
    pub sentence: &'static str,
    /// The scenario that detects the fault, or the first one that does not.
    pub scenario: &'static str,
    /// The length of the shortest counterexample, if there is one.
    pub steps: Option<usize>,
}

klog_terms::closed! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum RecoveryFault for Fault {
        CrashCountsAsPowerLoss,
        ElectLastKnownLeader,
        AwaitOnlyLastKnownElr,
        ElectHighestEpoch,
        ElectLongestLog,
        ElectWithinLastKnownElr,
    }
}

impl RecoveryFault {
    pub const ALL: &'static [Self] = &[
        Self::CrashCountsAsPowerLoss,
        Self::ElectLastKnownLeader,
        Self::AwaitOnlyLastKnownElr,
        Self::ElectHighestEpoch,
        Self::ElectLongestLog,
        Self::ElectWithinLastKnownElr,
    ];

    /// The faults that every release of Kafka has.
    pub const OF_KAFKA: [Self; 2] = [Self::CrashCountsAsPowerLoss, Self::ElectLastKnownLeader];

    #[inline]
    pub fn info(self) -> RecoveryFaultInfo {
        let info = self.to_open().info();
        RecoveryFaultInfo {
            name: info.name,
            report: info.report,
            rule: info.rule,
            sentence: info.sentence,
            scenario: info.caught.scenario(),
            steps: info.caught.hit().map(|(_, steps)| steps),
        }
    }

    #[inline]
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|fault| fault.info().name == name)
    }
}
