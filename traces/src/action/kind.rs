//! The table of the kinds of [`Action`].

use super::{Action, Node};
use crate::bounds::Budget;

/// What makes an action happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Running nodes take it by themselves, as when a message arrives.
    Delivery,
    /// It brings the cluster back to normal, as a restart does.
    Recovery,
    /// It is a failure or an operator's step, which this budget limits.
    Spends(Budget),
    /// It never has to happen, and something other than a budget limits it.
    Other,
}

/// Defines [`ActionKind`] from one row for each variant of [`Action`]. An action without a row does
/// not compile.
///
/// A row has the variant with its fields that name nodes, its name in a trace, and its [`Class`].
/// Then come its name for people, and what a state needs for the action to be enabled.
macro_rules! kinds {
    ($(
        $kind:ident($($node:ident),*) named $name:literal is $class:ident $(($budget:expr))?
        $label:literal needs $precondition:literal;
    )+) => {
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

            /// What makes it happen.
            #[inline]
            pub fn class(self) -> Class {
                match self {
                    $(Self::$kind => Class::$class $(($budget))?,)+
                }
            }

            /// Its name for people.
            pub fn label(self) -> &'static str {
                [$($label),+][self as usize]
            }

            /// What a state needs for such an action to be enabled, besides its budget.
            pub fn precondition(self) -> &'static str {
                [$($precondition),+][self as usize]
            }
        }

        impl Action {
            #[inline]
            pub(super) fn nodes_mut(&mut self) -> [Option<&mut Node>; 2] {
                match self {
                    $(Self::$kind { $($node,)* .. } => padded!($($node)*),)+
                }
            }
        }
    };
}

/// Makes two options of up to two values.
macro_rules! padded {
    () => {
        [None, None]
    };
    ($one:ident) => {
        [Some($one), None]
    };
    ($one:ident $other:ident) => {
        [Some($one), Some($other)]
    };
}

impl ActionKind {
    /// The kind's entry in [`Self::NAMES`].
    #[inline]
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    /// The budget that it consumes, if it has one.
    #[inline]
    pub fn budget(self) -> Option<Budget> {
        if let Class::Spends(budget) = self.class() { Some(budget) } else { None }
    }
}

kinds! {
    Produce(broker) named "produce" is Other
        "produce" needs "a broker that believes it leads, and a value that no client has sent yet";
    DeliverFetch(from, to) named "deliver-fetch" is Delivery
        "fetch" needs "a fetch in flight to a running broker";
    DeliverFetchAnswer(from, to) named "deliver-fetch-answer" is Delivery
        "fetch response" needs "a response in flight to a running broker";
    Verdict(broker) named "verdict" is Delivery
        "produce response" needs "a delayed produce whose record is committed or never can be";
    ApplyMetadata(broker) named "apply-metadata" is Recovery
        "metadata update" needs "a metadata record that a running broker has not applied";
    LagCheck(broker) named "lag-check" is Spends(Budget::LagChecks)
        "lag check" needs "a leader with a follower in its ISR that it could drop";
    DeliverAlterPartition(from) named "deliver-alter-partition" is Delivery
        "ISR proposal" needs "a proposal in flight to the controller";
    DeliverAlterPartitionAnswer(to) named "deliver-alter-partition-answer" is Delivery
        "ISR proposal response" needs "a response from the controller in flight";
    Crash(broker) named "crash" is Spends(Budget::Crashes)
        "crash" needs "a running broker";
    PowerLoss(broker) named "power-loss" is Spends(Budget::PowerLosses)
        "power loss" needs "a broker that may still lose unflushed data";
    Restart(broker) named "restart" is Recovery
        "restart" needs "a broker that is down and may register again";
    Fence(broker) named "fence" is Recovery
        "fencing a dead broker" needs "a broker that is down and whose session has not expired";
    Unfence(broker) named "unfence" is Recovery
        "unfencing" needs "a running broker that is fenced and has caught up with the metadata";
    Move(to) named "move" is Spends(Budget::Moves)
        "leadership move" needs "another active member of the ISR";
    Checkpoint(broker) named "checkpoint" is Spends(Budget::Checkpoints)
        "checkpoint" needs "a broker whose high watermark differs from its checkpoint";
    FenceRunning(broker) named "fence-running" is Spends(Budget::Fences)
        "fencing a running broker" needs "a broker with a live session";
    ShutDown(broker) named "shut-down" is Spends(Budget::Shutdowns)
        "controlled shutdown" needs "a running broker that is active";
    Stop(broker) named "stop" is Recovery
        "stop" needs "a broker in controlled shutdown that no longer leads";
    Reset(one, other) named "reset" is Spends(Budget::Resets)
        "connection reset" needs "two running nodes with a message in flight between them";
    Resend(broker) named "resend" is Delivery
        "ISR proposal retry" needs "a leader whose proposal was lost";
    ChangeMinIsr() named "change-min-isr" is Spends(Budget::MinIsrChanges)
        "min ISR change" needs "another valid value for min.insync.replicas";
    TimeOut(broker) named "time-out" is Spends(Budget::Timeouts)
        "timeout" needs "a delayed produce that cannot complete yet";
    Truncate(broker) named "truncate" is Delivery
        "truncation" needs "a follower that has learned where its log diverges";
    Tick(broker) named "tick" is Delivery
        "ISR shrink task" needs "an exact clock, and a leader";
    ClockJump() named "clock-jump" is Spends(Budget::ClockJumps)
        "clock jump" needs "an exact clock";
    ClockSetback() named "clock-setback" is Spends(Budget::ClockSetbacks)
        "clock setback" needs "an exact clock";
    DeleteRecords(broker) named "delete-records" is Spends(Budget::Deletions)
        "deletion" needs "a leader with committed records that it may delete";
    ControllerFailover() named "controller-failover" is Spends(Budget::ControllerFailovers)
        "controller failover" needs "no stale controller still running";
    AskOldController(from) named "ask-old-controller" is Other
        "ISR proposal to a stale controller" needs "a stale controller, and a proposal in flight";
    StepDown() named "step-down" is Recovery
        "controller step-down" needs "a stale controller";
    Flush(broker) named "flush" is Spends(Budget::Flushes)
        "flush" needs "a running broker with records and no flush in progress";
    Reassign() named "reassign" is Spends(Budget::Reassignments)
        "reassignment" needs "another set of brokers to move to";
    Send(broker) named "send" is Spends(Budget::Sends)
        "idempotent send" needs "a running broker that believes it leads";
    ElectByLogs() named "elect-by-logs" is Delivery
        "election by logs" needs "an empty ISR and ELR, and a report from every replica";
    CompleteReassignment() named "complete-reassignment" is Recovery
        "end of a reassignment"
        needs "a target in sync, whose replicas all know that they must flush";
    AlterDisk(broker) named "alter-disk" is Other
        "wrong disk" needs "a crashed broker, and a budget of wrong disks";
    Object(broker) named "object" is Delivery
        "objection" needs "a replica that objects, under klog";
    ReportRecords(broker) named "report-records" is Other
        "report of records" needs "a leader's first committed record, under klog";
    BeginEpoch(broker) named "begin-epoch" is Delivery
        "start of an epoch" needs "an elected broker, under klog";
    Snapshot(broker) named "snapshot" is Other
        "snapshot" needs "a record that may be removed, and a budget of wrong disks";
    RollBack(broker) named "roll-back" is Other
        "rollback" needs "a broker that is down, and a budget of wrong disks";
    ForceElection(to) named "force-election" is Other
        "forced election" needs "no leader, a reported log, and a budget of forced elections";
}
