//! The faults of [`Recovery`]. Each breaks one of its rules.

use std::cmp::Reverse;

use klog_trace::open::action::Node;

use super::{Holding, Recovery, Standing, elects};

/// A fault's entry in the table, like [`FaultInfo`](crate::open::protocol::fault::FaultInfo).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[expect(missing_docs, reason = "as in `FaultInfo`")]
pub struct RecoveryFaultInfo {
    pub name: &'static str,
    pub report: &'static str,
    pub rule: &'static str,
    pub sentence: &'static str,
    pub scenario: &'static str,
    /// The length of the shortest violation of `one-copy-suffices` in `scenario`, if there is one.
    pub steps: Option<usize>,
    pub(crate) replace: fn(&mut Recovery),
}

macro_rules! faults {
    ($($fault:ident $name:literal $report:literal $rule:literal $sentence:literal
        $scenario:literal $steps:expr; $replace:expr;)*) => {
        /// One broken decision of [`Recovery`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum RecoveryFault {
            $(#[doc = $sentence] $fault,)*
        }

        impl RecoveryFault {
            /// Every fault.
            pub const ALL: &'static [Self] = &[$(Self::$fault),*];

            /// The fault's entry in the table.
            pub fn info(self) -> RecoveryFaultInfo {
                match self {
                    $(Self::$fault => RecoveryFaultInfo {
                        name: $name,
                        report: $report,
                        rule: $rule,
                        sentence: $sentence,
                        scenario: $scenario,
                        steps: $steps,
                        replace: $replace,
                    },)*
                }
            }
        }
    };
}

faults! {
    CrashCountsAsPowerLoss "crash-counts-as-power-loss" "Kafka 4.4" "Y1"
        "a broker that has only crashed leaves the ELR, so the partition may wait for more replicas"
        "last-replica" None;
        |r| r.crash_is_clean = false;
    ElectLastKnownLeader "elect-last-known-leader" "Kafka 4.4" "Y3"
        "with ISR and ELR empty the last known leader is elected, even if it has lost records"
        "both-lose-power" Some(13);
        |r| r.is_by_logs = false;
    AwaitOnlyLastKnownElr "await-only-last-known-elr" "derived (Y4)" "Y4"
        "the election by logs does not wait for a replica that had left the ISR earlier"
        "outage-of-two" Some(13);
        |r| r.awaits = |standing| standing != Standing::Outside;
    ElectHighestEpoch "elect-highest-epoch" "derived (Y5)" "Y5"
        "the log with the highest last epoch is elected, though a later leader committed another"
        "outage-diverged" Some(17);
        |r| r.elects = |logs| highest(logs, |it| (it.last_epoch(), it.epochs.len()));
    ElectLongestLog "elect-longest-log" "derived (Y5)" "Y5"
        "the first of the longest logs is elected, even if it diverges from the last leader's"
        "outage-of-two" Some(15);
        |r| r.elects = |logs| highest(logs, |it| it.epochs.len());
    ElectWithinLastKnownElr "elect-within-last-known-elr" "derived (Y6)" "Y6"
        "a replica that had left the ISR earlier is not elected, even if its log is longer"
        "outage-of-two" Some(16);
        |r| r.elects = |logs| {
            let known = logs.iter().filter(|it| it.standing != Standing::Outside);
            elects(&known.cloned().collect::<Vec<_>>())
        };
}

impl RecoveryFault {
    /// The recovery faults of every release of Kafka, and of klog at metadata version 1.
    pub const OF_KAFKA: [Self; 2] = [Self::CrashCountsAsPowerLoss, Self::ElectLastKnownLeader];

    /// The fault with this name on the command line.
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|fault| fault.info().name == name)
    }
}

/// Returns the replica whose log has the highest key. The first wins a tie.
fn highest<K: Ord>(logs: &[Holding], key: impl Fn(&Holding) -> K) -> Option<Node> {
    logs.iter().min_by_key(|it| Reverse(key(it))).map(|it| it.replica)
}
