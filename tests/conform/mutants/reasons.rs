//! Why a fault of the model is no mutant, why a mutant survives, and why code that makes a mistake
//! does not follow a trace of it.

/// Faults that the real code has no place for.
pub const NO_PLACE: &[(&str, &str)] = &[
    (
        "truncation-before-fetch",
        "a follower has no state in which it asks and does not fetch: this would be another \
         fetcher, not a mistake in this one",
    ),
    (
        "answer-read-at-send",
        "a node reads the records in the step that makes the answer, and hands out bytes: nothing \
         of it can be read again",
    ),
    (
        "acknowledge-by-follower-hw",
        "what waits is part of the leadership and goes with it: a follower has nowhere to keep it",
    ),
    (
        "re-election-continues-leadership",
        "in the code it is the same change as `waiters-survive-lost-leadership`",
    ),
    ("metadata-as-delta", "a replica gets whole images, and keeps none to compare the next with"),
];

/// Mutants that nothing notices.
const SURVIVORS: &[(&str, &str)] = &[
    (
        "start-over-out-of-range",
        "no difference: where each epoch has its entry, a follower is out of range only when its \
         log ends before its leader's begins; with `no-epoch-entry-without-records` it loses \
         records (see its trace above)",
    ),
    (
        "append-higher-epoch-from-reply",
        "no difference: an answer has records of the epoch it was asked in, or older ones, unless \
         `answer-read-at-send` is made too",
    ),
    (
        "reply-matched-by-nothing",
        "no difference: one proposal is on its way at a time (S3), and its answer is for it",
    ),
];

/// Traces that mutated code does not follow to their end.
const NOT_FOLLOWED: &[(&str, &str)] = &[
    ("acknowledge-by-follower-hw", "the fault has no place in the code"),
    (
        "append-higher-epoch-from-reply",
        "it needs `answer-read-at-send` too, which has no place in the code",
    ),
    (
        "flush-result-without-epoch",
        "the field that the trace compares is the one that the mistake leaves wrong",
    ),
    (
        "hw-before-truncation",
        "the code cuts in the step that reads the answer; in the trace a reader comes in between",
    ),
    ("truncation-before-fetch", "the fault has no place in the code"),
    (
        "truncation-not-durable",
        "the trace shows what is still on the disk behind the end of a log, and no part of the \
         code tells that",
    ),
    (
        "waiters-survive-lost-leadership",
        "in the trace a follower keeps what waits; the code keeps it from one leadership to the \
         next, where no other broker leads in between",
    ),
];

/// Why nothing notices this mutant.
pub fn of_survivor(name: &str) -> Option<&'static str> {
    find(SURVIVORS, name)
}

/// Why mutated code does not follow this trace.
pub fn of_trace(name: &str) -> Option<&'static str> {
    find(NOT_FOLLOWED, name)
}

fn find(rows: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    rows.iter().find(|row| row.0 == name).map(|row| row.1)
}
