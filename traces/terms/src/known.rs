//! Exhaustive forms of [`Action`], by which the compiler finds each place that a new action needs.
//!
//! `Action` must be able to grow, so a `match` on it in another crate needs a wildcard, which a new
//! action would fall into. Code that has to decide something for every action matches on [`Known`]
//! or [`ActionKind`], without a wildcard. No public crate may export them.

use crate::action::{Acks, Action, Connection, Node};
use crate::assignment::BrokerSet;

/// Defines [`Known`] and [`ActionKind`] from one row for each variant of [`Action`].
///
/// The row `"crash" Crash { broker: Node }` defines `Known::Crash { broker: Node }` and
/// `ActionKind::Crash`, whose name in a trace is `"crash"`. It also adds an arm for `Action::Crash`
/// to both `of` functions. Those have no wildcard, so an action without a row does not compile.
macro_rules! actions {
    ($($name:literal $kind:ident $({ $($field:ident: $of:ty),+ })?,)+) => {
        /// An [`Action`], with the same variants and fields.
        #[derive(Clone, Copy, Debug)]
        #[expect(missing_docs, reason = "`Action` describes them")]
        pub enum Known {
            $($kind $({ $($field: $of),+ })?,)+
        }

        impl Known {
            /// Converts an action.
            #[inline]
            pub fn of(action: Action) -> Self {
                match action {
                    $(Action::$kind $({ $($field),+ })? => Self::$kind $({ $($field),+ })?,)+
                }
            }
        }

        /// The variant of an [`Action`], without its fields.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "`Action` describes them")]
        pub enum ActionKind {
            $($kind,)+
        }

        impl ActionKind {
            /// Every kind, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            pub(crate) const NAMES: &[&str] = &[$($name),+];

            /// The kind of an action.
            #[inline]
            pub fn of(action: Action) -> Self {
                match action {
                    $(Action::$kind { .. } => Self::$kind,)+
                }
            }

            /// The name, as in the `kind` field of a trace.
            #[inline]
            pub fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }
        }
    };
}

// A kind's position is its released index, so a new row goes at the end.
actions! {
    "produce" Produce { broker: Node, acks: Acks },
    "deliver-fetch" DeliverFetch { from: Node, to: Node, connection: Connection },
    "deliver-fetch-answer" DeliverFetchAnswer { from: Node, to: Node },
    "verdict" Verdict { broker: Node },
    "apply-metadata" ApplyMetadata { broker: Node, records: u8 },
    "lag-check" LagCheck { broker: Node },
    "deliver-alter-partition" DeliverAlterPartition { from: Node, connection: Connection },
    "deliver-alter-partition-answer" DeliverAlterPartitionAnswer { to: Node },
    "crash" Crash { broker: Node },
    "power-loss" PowerLoss { broker: Node, keep: u8 },
    "restart" Restart { broker: Node },
    "fence" Fence { broker: Node },
    "unfence" Unfence { broker: Node },
    "move" Move { to: Node },
    "checkpoint" Checkpoint { broker: Node },
    "fence-running" FenceRunning { broker: Node },
    "shut-down" ShutDown { broker: Node },
    "stop" Stop { broker: Node },
    "reset" Reset { one: Node, other: Node },
    "resend" Resend { broker: Node },
    "change-min-isr" ChangeMinIsr { to: u8 },
    "time-out" TimeOut { broker: Node },
    "truncate" Truncate { broker: Node },
    "tick" Tick { broker: Node },
    "clock-jump" ClockJump,
    "clock-setback" ClockSetback,
    "delete-records" DeleteRecords { broker: Node, to: u8 },
    "controller-failover" ControllerFailover,
    "ask-old-controller" AskOldController { from: Node },
    "step-down" StepDown,
    "flush" Flush { broker: Node },
    "reassign" Reassign { to: BrokerSet },
    "send" Send { broker: Node, value: u8 },
    "elect-by-logs" ElectByLogs,
    "complete-reassignment" CompleteReassignment,
    "alter-disk" AlterDisk { broker: Node, start: u8, end: u8 },
    "object" Object { broker: Node },
    "report-records" ReportRecords { broker: Node },
    "begin-epoch" BeginEpoch { broker: Node },
    "snapshot" Snapshot { broker: Node },
    "roll-back" RollBack { broker: Node, end: u8 },
    "force-election" ForceElection { to: Node },
}
