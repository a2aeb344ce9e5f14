//! The kinds of [`Action`], and their names in a trace.

use super::Action;

/// Defines [`ActionKind`] from one row for each variant of [`Action`]. An action without a row does
/// not compile.
macro_rules! kinds {
    ($($name:literal $kind:ident,)+) => {
        /// The variant of an [`Action`], without its fields.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "`Action` describes them")]
        pub enum ActionKind {
            $($kind,)+
        }

        impl ActionKind {
            /// Every kind, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            /// Their names, as in the `kind` field of a trace.
            pub const NAMES: &[&str] = &[$($name),+];

            /// The kind of an action.
            #[inline]
            pub fn of(action: Action) -> Self {
                match action {
                    $(Action::$kind { .. } => Self::$kind,)+
                }
            }

            /// The kind's entry in [`Self::NAMES`].
            #[inline]
            pub fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }
        }
    };
}

kinds! {
    "produce" Produce,
    "deliver-fetch" DeliverFetch,
    "deliver-fetch-answer" DeliverFetchAnswer,
    "verdict" Verdict,
    "apply-metadata" ApplyMetadata,
    "lag-check" LagCheck,
    "deliver-alter-partition" DeliverAlterPartition,
    "deliver-alter-partition-answer" DeliverAlterPartitionAnswer,
    "crash" Crash,
    "power-loss" PowerLoss,
    "restart" Restart,
    "fence" Fence,
    "unfence" Unfence,
    "move" Move,
    "checkpoint" Checkpoint,
    "fence-running" FenceRunning,
    "shut-down" ShutDown,
    "stop" Stop,
    "reset" Reset,
    "resend" Resend,
    "change-min-isr" ChangeMinIsr,
    "time-out" TimeOut,
    "truncate" Truncate,
    "tick" Tick,
    "clock-jump" ClockJump,
    "clock-setback" ClockSetback,
    "delete-records" DeleteRecords,
    "controller-failover" ControllerFailover,
    "ask-old-controller" AskOldController,
    "step-down" StepDown,
    "flush" Flush,
    "reassign" Reassign,
    "send" Send,
    "elect-by-logs" ElectByLogs,
    "complete-reassignment" CompleteReassignment,
    "alter-disk" AlterDisk,
    "object" Object,
    "report-records" ReportRecords,
    "begin-epoch" BeginEpoch,
    "snapshot" Snapshot,
    "roll-back" RollBack,
    "force-election" ForceElection,
}
