//! Explains the faults that have no mutant, the mutants that no scenario kills, and the traces that
//! their mutants do not reproduce.
//!
//! A fault whose mutant is killed and reproduces its trace needs no entry here.

/// Faults that cannot be written as a mutant of the implementation.
pub const NO_MUTANT: &[(&str, &str)] = &[
    (
        "truncation-before-fetch",
        "a follower has no truncation phase before it fetches; adding one would be a different \
         fetcher, not a bug in this one",
    ),
    (
        "answer-read-at-send",
        "a node reads and encodes the records in the step that builds the response, so nothing is \
         read at send time",
    ),
    ("metadata-as-delta", "a replica receives full images and keeps none to compute a delta from"),
    (
        "crash-counts-as-power-loss",
        "a replay does not run the code that compares boot ids; its adapter decides whether a \
         crashed broker is intact",
    ),
    (
        "join-isr-at-hw-while-fenced",
        "it combines `join-isr-at-hw-only` and `join-isr-while-fenced`, each of which has a mutant",
    ),
    ("trust-own-disk", "as for `crash-counts-as-power-loss`; the simulator runs that code"),
];

/// Mutants that survive the edges of the scenarios. Each is equivalent, or a stored trace kills it.
const SURVIVORS: &[(&str, &str)] = &[
    (
        "start-over-out-of-range",
        "equivalent: while every epoch has an entry, a follower is out of range only if its log \
         ends before the leader's starts; with `no-epoch-entry-without-records` it loses records, \
         as its trace shows",
    ),
    (
        "append-higher-epoch-from-reply",
        "equivalent: without `answer-read-at-send`, a response has no records newer than the epoch \
         of its request",
    ),
    (
        "reply-matched-by-nothing",
        "equivalent: only one proposal is ever in flight (rule S3), so every response matches it",
    ),
    (
        "elect-past-emptied-log",
        "only its stored traces kill it: it takes three brokers and four failures, which is more \
         than any scenario has",
    ),
    (
        "forgotten-epoch-start",
        "only its stored traces kill it: no scenario forgets an epoch start or forces an election",
    ),
    (
        "elr-cleared-without-leader",
        "only its stored trace kills it: no scenario changes the min ISR while there is no leader",
    ),
];

/// Traces of faulty protocols that no mutant reproduces to the end, each with the reason.
const NOT_REPRODUCED: &[(&str, &str)] = &[
    ("acknowledge-by-follower-hw", FOLLOWER_WAITS),
    ("append-higher-epoch-from-reply", "it needs `answer-read-at-send` too, which has no mutant"),
    (
        "flush-result-without-epoch",
        "the field that the trace compares is the one that the mutant leaves wrong",
    ),
    (
        "hw-before-truncation",
        "the implementation truncates in the step that handles the response; in the trace a read \
         comes in between",
    ),
    ("join-isr-at-hw-while-fenced", "the fault has no mutant"),
    ("truncation-before-fetch", "the fault has no mutant"),
    ("trust-own-disk", "the fault has no mutant"),
    (
        "truncation-not-durable",
        "the trace records what remains on disk past the log end, which the implementation does \
         not expose",
    ),
    ("waiters-survive-lost-leadership", FOLLOWER_WAITS),
];

const FOLLOWER_WAITS: &str =
    "the trace records a follower's delayed produces, which the code does not expose";

/// Why this mutant is expected to survive.
pub fn of_survivor(name: &str) -> Option<&'static str> {
    find(SURVIVORS, name)
}

/// Why this trace is not expected to be reproduced.
pub fn of_trace(name: &str) -> Option<&'static str> {
    find(NOT_REPRODUCED, name)
}

fn find(rows: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    rows.iter().find(|(listed, _)| *listed == name).map(|(_, reason)| *reason)
}
