//! The closed actions, in which the election by logs is a tick of the controller.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `closed!` defines a type
//! together with its conversions. After `else`, it pairs a closed value with an open variant of
//! another name.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Released as _;
pub use crate::action::{Acks, CONTROLLER, Connection, Node};
use crate::assignment::BrokerSet;
use crate::bounds::Budget;
use crate::is_default;

crate::closed! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[derive(Serialize, Deserialize, JsonSchema)]
    #[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
    pub enum Action for crate::Action {
        Produce { broker: Node, acks: Acks },
        DeliverFetch {
            from: Node,
            to: Node,
            #[serde(default, skip_serializing_if = "is_default")]
            connection: Connection,
        },
        DeliverFetchAnswer { from: Node, to: Node },
        Verdict { broker: Node },
        ApplyMetadata { broker: Node, records: u8 },
        LagCheck { broker: Node },
        DeliverAlterPartition {
            from: Node,
            #[serde(default, skip_serializing_if = "is_default")]
            connection: Connection,
        },
        DeliverAlterPartitionAnswer { to: Node },
        Crash { broker: Node },
        PowerLoss { broker: Node, keep: u8 },
        Restart { broker: Node },
        Fence { broker: Node },
        FenceRunning { broker: Node },
        Unfence { broker: Node },
        Move { to: Node },
        Checkpoint { broker: Node },
        ShutDown { broker: Node },
        Stop { broker: Node },
        Reset { one: Node, other: Node },
        Resend { broker: Node },
        ChangeMinIsr { to: u8 },
        TimeOut { broker: Node },
        Truncate { broker: Node },
        Tick { broker: Node },
        ClockJump,
        ClockSetback,
        DeleteRecords { broker: Node, to: u8 },
        ControllerFailover,
        AskOldController { from: Node },
        StepDown,
        Flush { broker: Node },
        Reassign { to: BrokerSet },
        Send { broker: Node, value: u8 },
    } else {
        RECOVER => ElectByLogs,
    }
}

impl crate::Action {
    /// The name of each kind of action in release 0.4. Programs size arrays by this list, so it
    /// never grows; [`Self::kinds`] does.
    pub const KINDS: &'static [&'static str] = &[
        "produce",
        "deliver-fetch",
        "deliver-fetch-answer",
        "verdict",
        "apply-metadata",
        "lag-check",
        "deliver-alter-partition",
        "deliver-alter-partition-answer",
        "crash",
        "power-loss",
        "restart",
        "fence",
        "unfence",
        "move",
        "checkpoint",
        "fence-running",
        "shut-down",
        "stop",
        "reset",
        "resend",
        "change-min-isr",
        "time-out",
        "truncate",
        "tick",
        "clock-jump",
        "clock-setback",
        "delete-records",
        "controller-failover",
        "ask-old-controller",
        "step-down",
        "flush",
        "reassign",
        "send",
        "elect-by-logs",
        "complete-reassignment",
        "alter-disk",
        "object",
        "report-records",
        "begin-epoch",
        "snapshot",
        "roll-back",
    ];
}

impl Action {
    /// The election by logs, in which the controller compares the replicas' logs to choose a
    /// leader.
    pub const RECOVER: Self = Self::Tick { broker: CONTROLLER };

    /// The names of the closed kinds of action, with which the open list begins.
    pub const KINDS: [&'static str; 33] = *crate::Action::KINDS.first_chunk().unwrap();

    /// The index of this action's kind in [`Self::KINDS`].
    pub fn kind_index(&self) -> usize {
        match *self {
            // `to_open` would turn `RECOVER` into `ElectByLogs`, which is no closed kind.
            Self::Tick { broker } => crate::Action::Tick { broker }.kind_index(),
            _ => self.to_open().kind_index(),
        }
    }

    pub fn kind(&self) -> &'static str {
        Self::KINDS[self.kind_index()]
    }

    pub fn nodes(self) -> Option<[Node; 2]> {
        self.to_open().nodes()
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_open().fmt(f)
    }
}

impl Acks {
    #[deprecated(note = "renamed to `as_str`")]
    pub fn word(&self) -> &'static str {
        self.as_str()
    }
}

impl Budget {
    /// [`Self::spent_by`] for a closed action.
    pub fn of(action: Action) -> Option<Self> {
        Self::spent_by(action.to_open())
    }

    #[deprecated(note = "renamed to `label`")]
    pub fn words(self) -> &'static str {
        self.label()
    }
}
