//! The table of scenarios, each with its bounds and its witnesses.
//!
//! In a row, `shows(not, more)` lists the usual witnesses without those in `not`, and with those in
//! `more`.

use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Clock, Elr, Flush, Unclean};
use klog_trace::witness::Witness::{
    self, Acknowledged, AnsweredByAppend, BegunAnew, BelowEpochStart, Coalesced, Diverging,
    ElrElection, Error19, Error20, Fenced, FlushCutShort, FrozenUnderMinIsr, IsrExpanded,
    IsrShrunk, LagOfOneRound, LastMemberStands, NotController, ReadToTheEnd, Reassigned,
    RecordsLost, RoundBehind, SameReElected, TargetAwaited, TimedOut, Truncation, TwoRounds,
    UncleanLeavesElr, UnknownEpoch, WaitedFor,
};

use crate::system::scope::Scope;

/// Named bounds that target one kind of failure.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    /// What happens in the scenario, in one sentence.
    pub sentence: &'static str,
    /// The cluster's size and configuration, and the failure budgets.
    pub bounds: Bounds,
    /// Every witness that the correct protocol reaches in the scenario. A run must find them all.
    pub witnesses: Vec<Witness>,
    /// The smallest suite that includes the scenario.
    pub suite: Suite,
    /// See [`Scope::wrong_disks`].
    pub(crate) wrong_disks: Option<u8>,
}

/// The scenario in which `plain-isr` violates `no-stale-truncation` (docs/recovery.md).
pub const STALE_TRUNCATION: &str = "stale-truncation";

/// Which suite a scenario is part of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    /// The standard suite, which `check --suite ci` runs.
    Ci,
    /// The deep suite, which `check --suite deep` runs.
    Deep,
    /// Like `Deep`, with symmetry reduction and this depth limit (the initial state is level 1).
    DeepTo(u32),
    /// Run only on request.
    None,
}

/// The bounds that every scenario starts from: two brokers, two records, no disruptions.
const PLAIN: Bounds = {
    let mut bounds = Bounds::NOTHING;
    bounds.records = 2;
    bounds
};

/// What a scenario has unless it says otherwise: a place in the standard suite, and sound disks.
const STANDARD: Scenario = Scenario {
    name: "",
    sentence: "",
    bounds: PLAIN,
    witnesses: Vec::new(),
    suite: Suite::Ci,
    wrong_disks: None,
};

impl Scenario {
    /// A scenario that no suite runs, and that expects no witness.
    pub fn new(name: &'static str, sentence: &'static str, bounds: Bounds) -> Self {
        Self { name, sentence, bounds, suite: Suite::None, ..STANDARD }
    }

    /// What a search of the scenario covers: its bounds, and its wrong disks.
    pub fn scope(&self) -> Scope {
        Scope::from(self.bounds.clone()).with_wrong_disks(self.wrong_disks)
    }
}

/// The witnesses that a search is expected to find in nearly every scenario.
const USUAL: [Witness; 9] = [
    Acknowledged,
    ReadToTheEnd,
    LagOfOneRound,
    Truncation,
    IsrShrunk,
    Diverging,
    Fenced,
    IsrExpanded,
    UnknownEpoch,
];

/// The additional witnesses of most scenarios in which the ISR can fall below the min ISR.
const UNDER_MIN: &[Witness] =
    &[Error19, Error20, BelowEpochStart, FrozenUnderMinIsr, TwoRounds, Coalesced];

/// Returns the usual witnesses, minus those in `not`, plus those in `more`. The witnesses of a
/// successful write and read come first, since the others mean little without them.
fn shows(not: &[Witness], more: &[Witness]) -> Vec<Witness> {
    let usual = USUAL.iter().filter(|witness| !not.contains(witness));
    let mut all: Vec<Witness> = usual.chain(more).copied().collect();
    all.sort_by_key(|witness| (!matches!(witness, Acknowledged | ReadToTheEnd), *witness));
    all
}

/// Every scenario that its bounds describe in full. [`with_wrong_disks`] has the others.
pub fn scenarios() -> Vec<Scenario> {
    [
        broker_failures(),
        isr_changes(),
        three_brokers(),
        vec![two_crashes()],
        reassignments(),
        retries(),
        outages(),
        deep_two_brokers(),
        deep_three_brokers(),
        deep_three_brokers_with_lag(),
    ]
    .concat()
}

/// Every scenario of the standard suite.
pub fn standard() -> Vec<Scenario> {
    scenarios().into_iter().filter(|scenario| scenario.suite == Suite::Ci).collect()
}

/// The scenario with this name.
pub fn by_name(name: &str) -> Option<Scenario> {
    scenarios().into_iter().chain(with_wrong_disks()).find(|scenario| scenario.name == name)
}

/// The scenarios in which one disk goes wrong unnoticed. [`Bounds`] has no budget for that, so they
/// must be searched within their [`Scenario::scope`].
pub fn with_wrong_disks() -> Vec<Scenario> {
    let scenario = |name, sentence, bounds| Scenario {
        witnesses: vec![Acknowledged, ReadToTheEnd],
        wrong_disks: Some(1),
        ..Scenario::new(name, sentence, Bounds { acks: vec![Acks::All], crashes: 1, ..bounds })
    };
    vec![
        scenario(
            "wrong-disk",
            "a broker crashes, its disk goes wrong unnoticed, and a session expires",
            Bounds { min_isr: 2, fences: 1, ..PLAIN },
        ),
        scenario(
            "wrong-disk-deletion",
            "a broker crashes, its disk goes wrong unnoticed, the leader moves and deletes records",
            Bounds { moves: 1, deletions: 1, ..PLAIN },
        ),
        scenario(
            "rollback",
            "like wrong-disk, with one record",
            Bounds { min_isr: 2, records: 1, fences: 1, ..PLAIN },
        ),
        scenario(
            "old-tail",
            "a broker truncates a record, and its disk goes back to a state that still has it",
            Bounds { moves: 1, fences: 1, ..PLAIN },
        ),
    ]
}

/// Two brokers: crashes, power losses, expired sessions, leader changes.
#[expect(clippy::too_many_lines, reason = "a table: one row after another")]
fn broker_failures() -> Vec<Scenario> {
    let all = || vec![Acks::All];
    vec![
        Scenario {
            name: "one-crash",
            sentence: "a broker crashes and the leadership moves once: KIP-101 on Kafka 0.10",
            bounds: Bounds { acks: all(), moves: 1, crashes: 1, ..PLAIN },
            witnesses: shows(&[], &[TwoRounds, SameReElected, Coalesced, LastMemberStands]),
            ..STANDARD
        },
        Scenario {
            name: "both-lose-power",
            sentence: "both machines lose power, and one loses a committed record: KIP-101, \
                       scenario 2",
            bounds: Bounds { min_isr: 2, acks: vec![Acks::Leader], power_losses: 2, ..PLAIN },
            witnesses: shows(
                &[Acknowledged],
                &[
                    BelowEpochStart,
                    FrozenUnderMinIsr,
                    TwoRounds,
                    UncleanLeavesElr,
                    RecordsLost,
                    LastMemberStands,
                    AnsweredByAppend,
                ],
            ),
            ..STANDARD
        },
        Scenario {
            name: "power-loss",
            sentence: "a machine loses power with unflushed records, and the leadership moves",
            bounds: Bounds { min_isr: 2, acks: all(), power_losses: 1, moves: 1, ..PLAIN },
            witnesses: shows(
                &[],
                &[UNDER_MIN, &[SameReElected, UncleanLeavesElr, RecordsLost, LastMemberStands]]
                    .concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "last-replica",
            sentence: "the last member of the ISR loses power after the other one crashed",
            bounds: Bounds {
                min_isr: 2,
                records: 1,
                acks: all(),
                crashes: 1,
                power_losses: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands]].concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "fast-failover",
            sentence: "the leadership moves away and back before anyone notices: KIP-279",
            bounds: Bounds { acks: all(), moves: 2, ..PLAIN },
            witnesses: shows(&[IsrShrunk, IsrExpanded], &[TwoRounds, SameReElected, Coalesced]),
            ..STANDARD
        },
        Scenario {
            name: "fenced",
            sentence: "a running broker is fenced, and the leadership moves",
            bounds: Bounds { acks: all(), fences: 1, moves: 1, ..PLAIN },
            witnesses: shows(&[], &[TwoRounds, SameReElected, Coalesced]),
            ..STANDARD
        },
        Scenario {
            name: "shutdown",
            sentence: "a broker does a controlled shutdown, and a machine loses power",
            bounds: Bounds {
                min_isr: 2,
                records: 1,
                acks: all(),
                shutdowns: 1,
                power_losses: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[UNDER_MIN, &[ElrElection, UncleanLeavesElr, RecordsLost, LastMemberStands]]
                    .concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "no-elr",
            sentence: "without eligible leader replicas: a broker crashes, and a session expires",
            bounds: Bounds {
                min_isr: 2,
                records: 1,
                acks: all(),
                crashes: 1,
                fences: 1,
                elr: Elr::Off,
                ..PLAIN
            },
            witnesses: shows(&[], &[UNDER_MIN, &[SameReElected, LastMemberStands]].concat()),
            ..STANDARD
        },
        Scenario {
            name: "unclean",
            sentence: "unclean elections are allowed; a broker crashes and a machine loses power",
            bounds: Bounds {
                min_isr: 2,
                records: 1,
                acks: all(),
                crashes: 1,
                power_losses: 1,
                unclean: Unclean::Allowed,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands]].concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "checkpoint",
            sentence: "a power loss leaves the high watermark checkpoint past the log end",
            bounds: Bounds { acks: all(), power_losses: 1, checkpoints: 1, ..PLAIN },
            witnesses: shows(&[], &[RecordsLost, LastMemberStands]),
            ..STANDARD
        },
        Scenario {
            name: "three-records",
            sentence: "a broker crashes after overwriting part of what it had truncated",
            bounds: Bounds { records: 3, acks: all(), moves: 1, crashes: 1, ..PLAIN },
            witnesses: shows(&[], &[TwoRounds, SameReElected, Coalesced, LastMemberStands]),
            ..STANDARD
        },
        Scenario {
            name: "fenced-power",
            sentence: "a machine loses power, and the restarted broker's session expires",
            bounds: Bounds {
                min_isr: 2,
                records: 1,
                acks: all(),
                power_losses: 1,
                fences: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[
                    UNDER_MIN,
                    &[SameReElected, ElrElection, UncleanLeavesElr, RecordsLost, LastMemberStands],
                ]
                .concat(),
            ),
            suite: Suite::None,
            ..STANDARD
        },
    ]
}

/// Two brokers: followers lag, proposals get lost, the min ISR changes.
#[expect(clippy::too_many_lines, reason = "a table: one row after another")]
fn isr_changes() -> Vec<Scenario> {
    let all = || vec![Acks::All];
    let both = || vec![Acks::Leader, Acks::All];
    vec![
        Scenario {
            name: "lag",
            sentence: "followers lag, leave the ISR and rejoin it; min ISR 2",
            bounds: Bounds { min_isr: 2, acks: both(), lag_checks: 1, moves: 1, ..PLAIN },
            witnesses: shows(&[], &[Error19, Error20, FrozenUnderMinIsr, AnsweredByAppend]),
            ..STANDARD
        },
        Scenario {
            name: "under-min-isr",
            sentence: "a broker crashes, a follower lags, and acks=1 writes continue",
            bounds: Bounds { min_isr: 2, acks: both(), lag_checks: 1, crashes: 1, ..PLAIN },
            witnesses: shows(
                &[],
                &[
                    Error19,
                    Error20,
                    FrozenUnderMinIsr,
                    ElrElection,
                    LastMemberStands,
                    AnsweredByAppend,
                ],
            ),
            ..STANDARD
        },
        Scenario {
            name: "deletion",
            sentence: "a leader deletes committed records that a lagging follower has not fetched",
            bounds: Bounds { acks: all(), lag_checks: 1, moves: 1, deletions: 1, ..PLAIN },
            witnesses: shows(&[], &[BegunAnew]),
            ..STANDARD
        },
        Scenario::new(
            "unclean-deletion",
            "a leader deletes its records, and an unclean election reuses their offsets",
            Bounds { acks: all(), fences: 2, deletions: 1, unclean: Unclean::Allowed, ..PLAIN },
        ),
        Scenario {
            name: "deletion-power",
            sentence: "a machine loses power after the start of its log was deleted",
            bounds: Bounds {
                min_isr: 2,
                acks: all(),
                moves: 1,
                power_losses: 1,
                deletions: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[
                    UNDER_MIN,
                    &[SameReElected, UncleanLeavesElr, RecordsLost, LastMemberStands, BegunAnew],
                ]
                .concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "isr-race",
            sentence: "a broken connection loses ISR proposals or responses; a session expires",
            bounds: Bounds {
                min_isr: 1,
                records: 1,
                acks: all(),
                lag_checks: 1,
                fences: 1,
                resets: 1,
                ..PLAIN
            },
            witnesses: shows(&[], &[TwoRounds, SameReElected, Coalesced, ElrElection]),
            ..STANDARD
        },
        Scenario {
            name: "old-controller",
            sentence: "a deposed controller keeps responding, unaware that it was replaced",
            bounds: Bounds {
                records: 1,
                acks: all(),
                lag_checks: 1,
                fences: 1,
                resets: 1,
                controller_failovers: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[TwoRounds, SameReElected, Coalesced, ElrElection, NotController],
            ),
            ..STANDARD
        },
        Scenario {
            name: "min-isr",
            sentence: "the min ISR rises from 1 while ISR proposals are in flight",
            bounds: Bounds {
                records: 1,
                acks: all(),
                lag_checks: 1,
                fences: 1,
                min_isr_changes: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[
                    Error19,
                    Error20,
                    BelowEpochStart,
                    FrozenUnderMinIsr,
                    SameReElected,
                    Coalesced,
                    ElrElection,
                ],
            ),
            ..STANDARD
        },
        Scenario {
            name: "min-isr-of-two",
            sentence: "the min ISR drops from 2 while a broker is in the ELR",
            bounds: Bounds {
                min_isr: 2,
                records: 1,
                acks: all(),
                lag_checks: 1,
                fences: 1,
                min_isr_changes: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[Error19, Error20, FrozenUnderMinIsr, SameReElected, Coalesced, ElrElection],
            ),
            ..STANDARD
        },
        Scenario {
            name: "reset",
            sentence: "a connection breaks, a follower lags, and a machine loses power",
            bounds: Bounds {
                records: 1,
                acks: all(),
                lag_checks: 1,
                power_losses: 1,
                resets: 1,
                ..PLAIN
            },
            witnesses: shows(&[], &[TwoRounds, UncleanLeavesElr, RecordsLost, LastMemberStands]),
            ..STANDARD
        },
        Scenario {
            name: "elr",
            sentence: "the ISR becomes empty: a broker crashes and a session expires",
            bounds: Bounds { min_isr: 2, records: 1, acks: all(), crashes: 1, fences: 1, ..PLAIN },
            witnesses: shows(
                &[],
                &[UNDER_MIN, &[SameReElected, ElrElection, LastMemberStands]].concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "exact-clock",
            sentence: "the clock stands still, a broker crashes, and a session expires",
            bounds: Bounds {
                records: 1,
                acks: all(),
                crashes: 1,
                fences: 1,
                clock: Clock::Exact,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[TwoRounds, SameReElected, Coalesced, ElrElection, LastMemberStands, WaitedFor],
            ),
            ..STANDARD
        },
        Scenario {
            name: "clock-jump",
            sentence: "an exact clock jumps past the lag limit and is set back; a broker crashes",
            bounds: Bounds {
                records: 1,
                acks: all(),
                crashes: 1,
                clock: Clock::Exact,
                clock_jumps: 1,
                clock_setbacks: 1,
                ..PLAIN
            },
            witnesses: shows(&[], &[Coalesced, LastMemberStands, ElrElection, WaitedFor]),
            ..STANDARD
        },
        Scenario {
            name: "round-behind",
            sentence: "an exact clock jumps while a follower trails the leader by one fetch",
            bounds: Bounds { acks: all(), clock: Clock::Exact, clock_jumps: 1, ..PLAIN },
            witnesses: shows(
                &[Truncation, Diverging, Fenced, UnknownEpoch],
                &[RoundBehind, WaitedFor],
            ),
            ..STANDARD
        },
        Scenario {
            name: "timeout",
            sentence: "a delayed produce times out while the follower lags",
            bounds: Bounds { min_isr: 2, acks: all(), lag_checks: 1, timeouts: 1, ..PLAIN },
            witnesses: shows(
                &[Truncation, Diverging, Fenced, UnknownEpoch],
                &[Error19, Error20, TimedOut, FrozenUnderMinIsr],
            ),
            ..STANDARD
        },
    ]
}

#[expect(clippy::too_many_lines, reason = "a table: one row after another")]
fn three_brokers() -> Vec<Scenario> {
    let all = || vec![Acks::All];
    let both = || vec![Acks::Leader, Acks::All];
    vec![
        Scenario {
            name: "zombie",
            sentence: "three brokers; a fetch from an old leader epoch is still in flight",
            bounds: Bounds { brokers: 3, acks: all(), moves: 2, ..PLAIN },
            witnesses: shows(&[IsrShrunk, IsrExpanded], &[TwoRounds, SameReElected, Coalesced]),
            ..STANDARD
        },
        Scenario {
            name: "stale-fetch",
            sentence: "three brokers; a fetch stays in flight across three leader changes",
            bounds: Bounds { brokers: 3, records: 1, acks: all(), moves: 3, ..PLAIN },
            witnesses: shows(&[IsrShrunk, IsrExpanded], &[TwoRounds, SameReElected, Coalesced]),
            ..STANDARD
        },
        Scenario {
            name: "three-brokers",
            sentence: "three brokers, two records, three leader epochs, one crash, min ISR 2",
            bounds: Bounds { brokers: 3, min_isr: 2, acks: all(), moves: 1, crashes: 1, ..PLAIN },
            witnesses: shows(&[], &[BelowEpochStart, TwoRounds, SameReElected, Coalesced]),
            ..STANDARD
        },
        Scenario {
            name: "re-elected",
            sentence: "three brokers; the leadership moves, and the new leader's session expires",
            bounds: Bounds {
                brokers: 3,
                min_isr: 2,
                records: 1,
                acks: all(),
                moves: 1,
                fences: 1,
                ..PLAIN
            },
            witnesses: shows(&[], &[BelowEpochStart, TwoRounds, SameReElected, Coalesced]),
            ..STANDARD
        },
        Scenario {
            name: "three-lag",
            sentence: "three brokers; followers lag, and the leadership moves",
            bounds: Bounds {
                brokers: 3,
                records: 1,
                acks: all(),
                moves: 1,
                lag_checks: 1,
                ..PLAIN
            },
            witnesses: shows(&[], &[BelowEpochStart]),
            ..STANDARD
        },
        Scenario {
            name: "three-reset",
            sentence: "three brokers; followers lag, and a connection breaks",
            bounds: Bounds {
                brokers: 3,
                records: 1,
                acks: all(),
                lag_checks: 1,
                resets: 1,
                ..PLAIN
            },
            witnesses: shows(&[Truncation, Diverging, Fenced, UnknownEpoch], &[]),
            ..STANDARD
        },
        Scenario {
            name: "three-old-controller",
            sentence: "three brokers; a deposed controller is unaware that it was replaced",
            bounds: Bounds {
                brokers: 3,
                records: 1,
                acks: all(),
                fences: 1,
                resets: 1,
                controller_failovers: 1,
                ..PLAIN
            },
            witnesses: shows(&[], &[TwoRounds, NotController]),
            ..STANDARD
        },
        Scenario {
            name: "three-under-min",
            sentence: "three brokers; followers lag, and acks=1 writes continue below the min ISR",
            bounds: Bounds {
                brokers: 3,
                min_isr: 2,
                records: 1,
                acks: both(),
                lag_checks: 1,
                fences: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[
                    Error19,
                    Error20,
                    BelowEpochStart,
                    FrozenUnderMinIsr,
                    ElrElection,
                    AnsweredByAppend,
                ],
            ),
            ..STANDARD
        },
        Scenario {
            name: "three-power",
            sentence: "three brokers; a broker crashes and a machine loses power",
            bounds: Bounds {
                brokers: 3,
                min_isr: 2,
                records: 1,
                acks: all(),
                crashes: 1,
                power_losses: 1,
                ..PLAIN
            },
            witnesses: shows(
                &[],
                &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands]].concat(),
            ),
            ..STANDARD
        },
    ]
}

/// An idempotent producer may send each of its batches again, at any time and to any leader.
fn retries() -> Vec<Scenario> {
    let sends = Bounds { min_isr: 2, acks: vec![Acks::All], sends: 4, ..PLAIN };
    let moves = Bounds { moves: 2, timeouts: 1, ..sends.clone() };
    let seen = shows(&[IsrShrunk, IsrExpanded], &[TimedOut, TwoRounds, SameReElected, Coalesced]);
    vec![
        Scenario {
            name: "retry",
            sentence: "an idempotent producer retries, across two changes of leader and a timeout",
            bounds: moves.clone(),
            witnesses: seen.clone(),
            ..STANDARD
        },
        Scenario {
            name: "retry-power",
            sentence: "an idempotent producer retries, and a machine loses power",
            bounds: Bounds { power_losses: 1, ..sends.clone() },
            witnesses: shows(
                &[],
                &[
                    Error19,
                    Error20,
                    BelowEpochStart,
                    FrozenUnderMinIsr,
                    UncleanLeavesElr,
                    RecordsLost,
                ],
            ),
            ..STANDARD
        },
        Scenario {
            name: "retry-deletion",
            sentence: "a former leader is re-elected after a deletion, and a producer retries",
            bounds: Bounds {
                min_isr: 1,
                records: 1,
                sends: 2,
                moves: 2,
                lag_checks: 1,
                deletions: 1,
                ..sends
            },
            witnesses: shows(&[], &[TwoRounds, SameReElected, Coalesced, BegunAnew]),
            ..STANDARD
        },
        Scenario {
            name: "deep-retry",
            sentence: "three brokers: an idempotent producer retries across two changes of leader",
            bounds: Bounds { brokers: 3, ..moves },
            witnesses: seen,
            suite: Suite::Deep,
            ..STANDARD
        },
    ]
}

/// An operator may ask for any set of brokers, at any time (KIP-455).
fn reassignments() -> Vec<Scenario> {
    let once = Bounds { min_isr: 2, records: 1, acks: vec![Acks::All], reassignments: 1, ..PLAIN };
    let moved: &[Witness] = &[Reassigned, SameReElected];
    let spare = Bounds { brokers: 3, spares: 1, ..once.clone() };
    vec![
        Scenario {
            name: "reassign",
            sentence: "two replicas and a spare broker: a reassignment, and a follower lags",
            bounds: Bounds { lag_checks: 1, ..spare.clone() },
            witnesses: shows(
                &[],
                &[moved, &[Error19, Error20, BelowEpochStart, FrozenUnderMinIsr, TargetAwaited]]
                    .concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "put-back",
            sentence: "a replica is removed and put back, and a machine loses power",
            bounds: Bounds { reassignments: 2, power_losses: 1, ..once.clone() },
            witnesses: shows(
                &[],
                &[moved, UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands]].concat(),
            ),
            ..STANDARD
        },
        Scenario {
            name: "reassign-twice",
            sentence: "one replica and two spare brokers: a reassignment is replaced or cancelled",
            bounds: Bounds { spares: 2, records: 0, reassignments: 2, ..spare.clone() },
            witnesses: shows(
                &[Acknowledged, ReadToTheEnd, LagOfOneRound, Truncation, Diverging],
                &[moved, &[Coalesced]].concat(),
            ),
            ..STANDARD
        },
        Scenario::new(
            "reassign-power",
            "a reassignment, a move of the leadership and a power loss",
            Bounds { moves: 1, power_losses: 1, ..once.clone() },
        ),
        Scenario {
            name: "deep-reassign",
            sentence: "two replicas and a spare broker: a reassignment, lag and a power loss",
            bounds: Bounds { lag_checks: 1, power_losses: 1, ..spare },
            witnesses: shows(
                &[],
                &[moved, UNDER_MIN, &[ElrElection, UncleanLeavesElr, RecordsLost, TargetAwaited]]
                    .concat(),
            ),
            suite: Suite::None,
            ..STANDARD
        },
    ]
}

/// Three brokers. A machine that loses power keeps either its whole log or none of it.
const THREE: Bounds = {
    let mut bounds = PLAIN;
    (bounds.brokers, bounds.min_isr, bounds.flush) = (3, 2, Flush::NoneOrAll);
    bounds
};

fn deep(
    name: &'static str,
    sentence: &'static str,
    mut bounds: Bounds,
    more: &[&[Witness]],
) -> Scenario {
    bounds.acks = vec![Acks::All];
    let witnesses = shows(&[], &more.concat());
    Scenario { name, sentence, bounds, witnesses, suite: Suite::Deep, ..STANDARD }
}

fn deep_two_brokers() -> Vec<Scenario> {
    let four_epochs = Bounds { min_isr: 2, leader_epochs: 4, ..PLAIN };
    vec![
        deep(
            "deep-lives",
            "two crashes and a power loss: four leader epochs",
            Bounds { crashes: 2, power_losses: 1, ..four_epochs.clone() },
            &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands]],
        ),
        deep(
            "deep-sessions",
            "two power losses and two sessions that expire: four leader epochs",
            Bounds { records: 1, power_losses: 2, fences: 2, ..four_epochs.clone() },
            &[
                UNDER_MIN,
                &[UncleanLeavesElr, RecordsLost, LastMemberStands, ElrElection, SameReElected],
            ],
        ),
        deep(
            "deep-no-elr",
            "without eligible leader replicas: three records, two crashes, a fence, a move",
            Bounds {
                records: 3,
                crashes: 2,
                fences: 1,
                moves: 1,
                elr: Elr::Off,
                ..four_epochs.clone()
            },
            &[UNDER_MIN, &[SameReElected, LastMemberStands]],
        ),
        deep(
            "deep-unclean",
            "unclean elections are allowed: a crash, a power loss, and a session expires",
            Bounds {
                crashes: 1,
                power_losses: 1,
                fences: 1,
                unclean: Unclean::Allowed,
                ..four_epochs
            },
            &[
                UNDER_MIN,
                &[UncleanLeavesElr, RecordsLost, LastMemberStands, ElrElection, SameReElected],
            ],
        ),
        deep(
            "deep-flush",
            "a log is truncated during a flush; its broker shuts down cleanly, then loses power",
            Bounds {
                min_isr: 2,
                moves: 1,
                shutdowns: 1,
                power_losses: 1,
                flushes: 1,
                flush: Flush::NoneOrAll,
                ..PLAIN
            },
            &[
                UNDER_MIN,
                &[
                    UncleanLeavesElr,
                    RecordsLost,
                    LastMemberStands,
                    ElrElection,
                    SameReElected,
                    FlushCutShort,
                ],
            ],
        ),
        deep(
            "deep-clock",
            "an exact clock jumps; a broker crashes, and a session expires",
            Bounds { crashes: 1, fences: 1, clock: Clock::Exact, clock_jumps: 1, ..PLAIN },
            &[&[
                TwoRounds,
                SameReElected,
                Coalesced,
                ElrElection,
                LastMemberStands,
                RoundBehind,
                WaitedFor,
            ]],
        ),
    ]
}

fn deep_three_brokers() -> Vec<Scenario> {
    let three_epochs = Bounds { leader_epochs: 3, ..THREE };
    vec![
        deep(
            "deep-crash-fence",
            "three brokers, two records: a broker crashes, and a session expires",
            Bounds { crashes: 1, fences: 1, ..THREE },
            &[UNDER_MIN],
        ),
        deep(
            "deep-power-fence",
            "three brokers, two records: a machine loses power, and a session expires",
            Bounds { power_losses: 1, fences: 1, ..THREE },
            &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost]],
        ),
        deep(
            "deep-crash-power",
            "three brokers, two records: a broker crashes, and a machine loses power",
            Bounds { crashes: 1, power_losses: 1, ..three_epochs.clone() },
            &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands]],
        ),
        deep(
            "deep-lag",
            "three brokers, one record: a crash, a power loss, and a follower lags",
            Bounds { records: 1, crashes: 1, power_losses: 1, lag_checks: 1, ..three_epochs },
            &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands, ElrElection]],
        ),
    ]
}

/// The largest scenarios, which need symmetry reduction. Only the last one belongs to a suite,
/// where it runs with a depth limit.
fn deep_three_brokers_with_lag() -> Vec<Scenario> {
    let bounds = Bounds { lag_checks: 1, leader_epochs: 3, ..THREE };
    let every = &[UncleanLeavesElr, RecordsLost, LastMemberStands, ElrElection, SameReElected];
    vec![
        Scenario {
            suite: Suite::None,
            ..deep(
                "deep-crash-fence-lag",
                "deep-crash-fence, and a follower lags",
                Bounds { crashes: 1, fences: 1, ..bounds.clone() },
                &[UNDER_MIN, &[ElrElection, SameReElected]],
            )
        },
        Scenario {
            suite: Suite::None,
            ..deep(
                "deep-power-fence-lag",
                "deep-power-fence, and a follower lags",
                Bounds { power_losses: 1, fences: 1, ..bounds.clone() },
                &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, ElrElection, SameReElected]],
            )
        },
        Scenario {
            suite: Suite::None,
            ..deep(
                "deep-crash-power-lag",
                "deep-crash-power, and a follower lags",
                Bounds { crashes: 1, power_losses: 1, ..bounds.clone() },
                &[UNDER_MIN, &[UncleanLeavesElr, RecordsLost, LastMemberStands, ElrElection]],
            )
        },
        Scenario {
            suite: Suite::DeepTo(16),
            ..deep(
                "deep-all",
                "three brokers, two records: a crash, a power loss, a fence, and a follower lags",
                Bounds { crashes: 1, power_losses: 1, fences: 1, ..bounds },
                &[UNDER_MIN, every],
            )
        },
    ]
}

/// The scenario in which plain `check` compares truncation with and without leader epochs.
fn two_crashes() -> Scenario {
    Scenario {
        name: "two-crashes",
        sentence: "three brokers, min ISR 2, acks=all, two crashes, no eligible leader replicas",
        bounds: Bounds {
            brokers: 3,
            min_isr: 2,
            records: 1,
            acks: vec![Acks::All],
            crashes: 2,
            elr: Elr::Off,
            ..PLAIN
        },
        witnesses: shows(&[], &[UNDER_MIN, &[LastMemberStands]].concat()),
        suite: Suite::None,
        ..STANDARD
    }
}

/// Outages in which every broker loses power, so that no replica is known to be complete.
fn outages() -> Vec<Scenario> {
    let outage = |name, sentence, bounds| Scenario {
        name,
        sentence,
        bounds: Bounds { acks: vec![Acks::All], ..bounds },
        witnesses: vec![Acknowledged, ReadToTheEnd, UncleanLeavesElr, RecordsLost],
        suite: Suite::None,
        ..STANDARD
    };
    vec![
        outage(
            "outage-of-two",
            "both machines lose power, with min ISR 1",
            Bounds { power_losses: 2, ..PLAIN },
        ),
        outage(
            "outage-diverged",
            "the leadership moves, and both machines lose power",
            Bounds { power_losses: 2, moves: 1, ..PLAIN },
        ),
        outage(
            STALE_TRUNCATION,
            "two leaders crash and a third loses power, while a response is delayed",
            Bounds { brokers: 3, records: 1, crashes: 2, power_losses: 1, ..PLAIN },
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_disks_do_not_depend_on_the_name() {
        let renamed = Scenario { name: "mine", ..by_name("wrong-disk").unwrap() };
        assert_eq!(renamed.scope().wrong_disks, Some(1));
        assert_eq!(Scenario::new("wrong-disk", "", PLAIN).scope().wrong_disks, None);
    }
}
