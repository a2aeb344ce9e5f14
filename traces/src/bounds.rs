//! The bounds of a scenario: cluster size, configuration, and a budget for each kind of disruption.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::{Acks, Action, ActionKind, Node};
use crate::is_default;
use crate::view::Policy;

/// The limits that make a state space finite. A budget says how often a disruption may happen in
/// one run; recovery steps are unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Bounds {
    /// Number of brokers.
    pub brokers: Node,
    /// `min.insync.replicas` at the start.
    pub min_isr: u8,
    /// Number of records that clients may produce.
    pub records: u8,
    /// The `acks` settings that producers may use.
    pub acks: Vec<Acks>,
    /// Budget of leadership moves by the controller.
    pub moves: u8,
    /// Budget of process crashes.
    pub crashes: u8,
    /// Budget of power losses.
    pub power_losses: u8,
    /// Budget of lag checks that make a leader propose an ISR shrink (slow clock only).
    pub lag_checks: u8,
    /// Budget of high watermark checkpoints.
    pub checkpoints: u8,
    /// Budget of session expiries that fence a running broker.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fences: u8,
    /// Budget of controlled shutdowns.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shutdowns: u8,
    /// Budget of connection resets between two running nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resets: u8,
    /// Budget of changes to `min.insync.replicas`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_isr_changes: u8,
    /// Budget of timeouts of delayed produces.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timeouts: u8,
    /// Budget of clock jumps past `replica.lag.time.max.ms` (exact clock only).
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock_jumps: u8,
    /// Budget of times that the clock is set back (exact clock only).
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock_setbacks: u8,
    /// Budget of deletions of committed records from the start of the leader's log.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deletions: u8,
    /// Budget of controller failovers that the old controller does not notice at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub controller_failovers: u8,
    /// Budget of asynchronous log flushes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub flushes: u8,
    /// Budget of requests that start, replace or cancel a reassignment (KIP-455).
    #[serde(default, skip_serializing_if = "is_default")]
    pub reassignments: u8,
    /// Budget of batches that an idempotent producer sends, retries included. If the budget is not
    /// 0, there is no other producer, except that a scenario with deletions has a second producer
    /// that writes one record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sends: u8,
    /// The number of brokers that start without a replica. They have the highest ids.
    #[serde(default, skip_serializing_if = "is_default")]
    pub spares: u8,
    /// Only states with a leader epoch below this are explored; 0 means no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub leader_epochs: u8,
    /// How time passes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock: Clock,
    /// What a power loss may leave of a log.
    #[serde(default, skip_serializing_if = "is_default")]
    pub flush: Flush,
    /// Whether the controller keeps eligible leader replicas (KIP-966).
    #[serde(default, skip_serializing_if = "is_default")]
    pub elr: Elr,
    /// Whether a broker outside ISR and ELR may be elected (`unclean.leader.election.enable`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub unclean: Unclean,
    /// Whether a broker may apply several metadata records as one (rule M6).
    #[serde(default, skip_serializing_if = "is_default")]
    pub metadata: Metadata,
    /// Whether a step without an observable effect is merged into an adjacent step.
    pub interleaving: Interleaving,
}

impl Bounds {
    /// Two brokers, no records and no disruptions: a base for struct update syntax.
    pub const NOTHING: Self = Self {
        brokers: 2,
        min_isr: 1,
        records: 0,
        acks: Vec::new(),
        moves: 0,
        crashes: 0,
        power_losses: 0,
        lag_checks: 0,
        checkpoints: 0,
        fences: 0,
        shutdowns: 0,
        resets: 0,
        min_isr_changes: 0,
        timeouts: 0,
        clock_jumps: 0,
        clock_setbacks: 0,
        deletions: 0,
        controller_failovers: 0,
        flushes: 0,
        reassignments: 0,
        sends: 0,
        spares: 0,
        leader_epochs: 0,
        clock: Clock::Slow,
        flush: Flush::Any,
        elr: Elr::On,
        unclean: Unclean::Forbidden,
        metadata: Metadata::Coalesced,
        interleaving: Interleaving::Merged,
    };

    /// The initial min ISR, capped at the number of replicas.
    #[inline]
    pub fn effective_min_isr(&self) -> u8 {
        self.min_isr.min(self.replicas())
    }

    /// The number of replicas at the start. Broker 1 is never a spare.
    #[inline]
    pub fn replicas(&self) -> Node {
        self.brokers.saturating_sub(self.spares).max(1)
    }

    /// Whether every broker has a replica at all times.
    #[inline]
    pub fn has_fixed_replicas(&self) -> bool {
        self.reassignments == 0 && self.spares == 0
    }

    /// Whether the scenario has fixed replicas and no idempotent producer. The driver that replays
    /// traces on Apache Kafka supports only such scenarios.
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.has_fixed_replicas() && self.sends == 0
    }

    /// Whether the scenario combines retries with deletions. A second producer then writes one more
    /// value, so that logs can diverge. This requires that all producers use acks=all.
    #[inline]
    pub fn has_two_producers(&self) -> bool {
        self.sends > 0 && self.deletions > 0 && self.acks == [Acks::All]
    }

    /// How many records come from producers that are not idempotent.
    #[inline]
    pub fn plain_records(&self) -> u8 {
        match self.sends {
            0 => self.records,
            _ if self.has_two_producers() => 1,
            _ => 0,
        }
    }

    /// The controller's election settings.
    #[inline]
    pub fn policy(&self) -> Policy {
        Policy { elr: self.elr, unclean: self.unclean }
    }

    /// The policy by which the properties judge a protocol with these faults. One without the ELR
    /// is judged as if the ELR were off, because it keeps the last member in the ISR on purpose.
    pub fn policy_under<'a>(&self, mut faults: impl Iterator<Item = &'a str>) -> Policy {
        let lacks_elr = faults.any(|fault| fault == "last-replica-standing-without-elr");
        Policy { elr: if lacks_elr { Elr::Off } else { self.elr }, ..self.policy() }
    }

    /// Returns the non-zero budgets that cannot be used. Clock jumps and setbacks need the exact
    /// clock, and lag checks need the slow clock. With an idempotent producer, deletions need [a
    /// second producer](Self::has_two_producers).
    #[inline]
    pub fn never_spent(&self) -> impl Iterator<Item = Budget> {
        let of_other_clock: &[Budget] = match self.clock {
            Clock::Slow => &[Budget::ClockJumps, Budget::ClockSetbacks],
            Clock::Exact => &[Budget::LagChecks],
        };
        let lacks_second_producer = self.sends > 0 && !self.has_two_producers();

        of_other_clock
            .iter()
            .copied()
            .chain(lacks_second_producer.then_some(Budget::Deletions))
            .filter(|budget| self.budget(*budget) > 0)
    }

    /// Returns these bounds with every budget replaced.
    #[must_use]
    pub fn with_budgets(&self, count: impl Fn(Budget) -> u8) -> Self {
        let mut bounds = self.clone();
        for budget in Budget::ALL {
            *bounds.budget_mut(budget) = count(budget);
        }
        bounds
    }

    /// Every budget, in the order of [`Budget::ALL`].
    pub fn budgets(&self) -> [u8; Budget::ALL.len()] {
        Budget::ALL.map(|budget| self.budget(budget))
    }
}

/// How time passes (rule C1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Clock {
    /// More than `replica.lag.time.max.ms` may pass between any two steps, so any follower behind
    /// the leader's log end may be found lagging.
    #[default]
    Slow,
    /// Time stands still except for `clock-jump` and `clock-setback` steps.
    Exact,
}

/// What a power loss may leave of a log (rule D2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Flush {
    /// Any prefix of the log.
    #[default]
    Any,
    /// Either nothing or the whole log.
    NoneOrAll,
}

/// Whether the controller tracks eligible leader replicas (KIP-966).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Elr {
    /// Replicas that leave the ISR stay eligible while the ISR is under min ISR (rules Z1, Z2).
    #[default]
    On,
    /// There is no ELR; instead the last ISR member is never removed (rule BR7).
    Off,
}

/// Whether a broker that may lack committed records can be elected (rule O6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Unclean {
    /// Only a member of the ISR or ELR is elected, or the last known leader when ELR is on
    /// (rule O2).
    #[default]
    Forbidden,
    /// Any active replica may be elected if no member of the ISR or ELR is available.
    Allowed,
}

/// How metadata records reach a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Metadata {
    /// Any number of pending records can be applied as one batch (rule M6).
    #[default]
    Coalesced,
    /// Each record is applied by itself.
    OneByOne,
}

/// Whether a step without an observable effect is merged into an adjacent step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Interleaving {
    /// A response that only makes the follower fetch again is delivered at once, and a metadata
    /// record that a broker would not act on is merged into the next one.
    #[default]
    Merged,
    /// Every delivery is a separate step, and every metadata record can be applied alone.
    Full,
}

/// Defines [`Budget`] from one row per kind.
///
/// The row `PowerLosses { field: power_losses, .. }` defines the variant `Budget::PowerLosses`, for
/// which [`Bounds::budget`] returns `self.power_losses`, and the flag `--power-losses`.
macro_rules! budgets {
    ($($name:ident { field: $field:ident, label: $label:literal, help: $help:literal, },)+) => {
        /// A kind of disruption. [`Bounds`] limits how often each kind may occur.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "each is the field of that name")]
        pub enum Budget {
            $($name,)+
        }

        impl Budget {
            /// Every budget in declaration order, so `budget as usize` is an index into this array.
            pub const ALL: [Self; [$($label),+].len()] = [$(Self::$name),+];

            /// Returns the disruption's name as a plural noun, for messages.
            pub fn label(self) -> &'static str {
                [$($label),+][self as usize]
            }

            /// Returns the name of its field in [`Bounds`], after which its flag is named too.
            pub fn field(self) -> &'static str {
                [$(stringify!($field)),+][self as usize]
            }

            /// Returns the help of its flag.
            pub fn help(self) -> &'static str {
                [$($help),+][self as usize]
            }
        }

        impl Bounds {
            /// How often this disruption may happen in one run.
            #[inline]
            pub fn budget(&self, budget: Budget) -> u8 {
                match budget {
                    $(Budget::$name => self.$field,)+
                }
            }

            #[inline]
            fn budget_mut(&mut self, budget: Budget) -> &mut u8 {
                match budget {
                    $(Budget::$name => &mut self.$field,)+
                }
            }
        }
    };
}

budgets! {
    Moves {
        field: moves,
        label: "moves",
        help: "Budget of leadership moves",
    },
    Crashes {
        field: crashes,
        label: "crashes",
        help: "Budget of process crashes",
    },
    PowerLosses {
        field: power_losses,
        label: "power losses",
        help: "Budget of power losses",
    },
    LagChecks {
        field: lag_checks,
        label: "lag checks",
        help: "Budget of lag checks that find a lagging follower, with `--clock slow`",
    },
    Checkpoints {
        field: checkpoints,
        label: "checkpoints",
        help: "Budget of high watermark checkpoints",
    },
    Fences {
        field: fences,
        label: "fences",
        help: "Budget of session expiries that fence a running broker",
    },
    Shutdowns {
        field: shutdowns,
        label: "shutdowns",
        help: "Budget of controlled shutdowns",
    },
    Resets {
        field: resets,
        label: "resets",
        help: "Budget of connection resets between running nodes",
    },
    MinIsrChanges {
        field: min_isr_changes,
        label: "min ISR changes",
        help: "Budget of changes to `min.insync.replicas`",
    },
    Timeouts {
        field: timeouts,
        label: "timeouts",
        help: "Budget of produce timeouts",
    },
    ClockJumps {
        field: clock_jumps,
        label: "clock jumps",
        help: "Budget of forward clock jumps, each longer than replica.lag.time.max.ms. Needs \
            `--clock exact`",
    },
    ClockSetbacks {
        field: clock_setbacks,
        label: "clock setbacks",
        help: "Budget of backward clock jumps, with `--clock exact`",
    },
    Deletions {
        field: deletions,
        label: "deletions",
        help: "Budget of deletions of committed records by a leader",
    },
    ControllerFailovers {
        field: controller_failovers,
        label: "controller failovers",
        help: "Budget of controller failovers that leave a stale controller running",
    },
    Flushes {
        field: flushes,
        label: "flushes",
        help: "Budget of flushes that run concurrently with writes to the log",
    },
    Reassignments {
        field: reassignments,
        label: "reassignments",
        help: "Budget of requests that start, replace or cancel a reassignment (KIP-455)",
    },
    Sends {
        field: sends,
        label: "sends",
        help: "Budget of batches that an idempotent producer sends, retries included; it has \
            acks=all",
    },
}

impl Budget {
    /// The budget that an action consumes; `None` if the action is not a disruption.
    #[inline]
    pub fn spent_by(action: Action) -> Option<Self> {
        ActionKind::of(action).budget()
    }
}
