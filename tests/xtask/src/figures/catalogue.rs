//! Every figure that `cargo xtask results` can measure.
//!
//! A figure's `commands` are run, and its `reader` turns their output into one JSON value. By
//! default that is the list of their JSON documents. `Reader::Words` instead gives the list of the
//! numbers that stand where its pattern has a `#`.
//!
//! The texts are templates, in which `{/0/traces}` is the value at that JSON pointer. `sentence`
//! stands above the table, and `total` is the figure's one-line form. A table has a row for each
//! item of the list at the pointer `list`, and each column is a heading with a pointer into the
//! item. Over those rows, `{rows}` is their number, `{sum /steps}` a sum, and `{range /seconds}`
//! the least and the greatest value.

use super::markdown::Table;
use super::{Figure, Kind, Reader, drills, reading};

// The exit codes that a figure's commands may have.
const OK: i32 = 0;
const INCOMPLETE: i32 = 3;
/// A record can be lost, but no property is violated.
const LOSS_OUTSIDE_GUARANTEE: i32 = 14;

/// What a figure is unless it says otherwise: a count, whose values are its commands' documents.
const COUNT: Figure = Figure {
    name: "",
    commands: &[],
    kind: Kind::Count,
    exits: &[OK],
    reader: Reader::Json(|documents| Ok(documents.into())),
    sentence: "",
    total: "",
    table: None,
};

const ANY_FAILURES: Figure = Figure {
    name: "run --failures",
    commands: &[
        "check run --brokers 2 --records 2 --failures 3 --min-isr 1 --acks all",
        "check run --brokers 2 --records 2 --failures 3 --min-isr 2 --acks all",
        "check run --brokers 3 --records 2 --failures 2 --min-isr 1 --acks all",
        "check run --brokers 3 --records 2 --failures 2 --min-isr 2 --acks all",
    ],
    kind: Kind::Long,
    exits: &[OK, LOSS_OUTSIDE_GUARANTEE],
    reader: Reader::Json(reading::exhausted),
    sentence: EXHAUSTED,
    table: Some(Table {
        list: "",
        columns: &[
            ("brokers", "/first/bounds/brokers"),
            ("records", "/first/bounds/records"),
            ("failures", "/first/failures"),
            ("min ISR", "/first/bounds/min_isr"),
            ("states", "/states"),
        ],
        sums: false,
    }),
    ..COUNT
};

const EXHAUSTED: &str = "All {rows} searches are **exhausted**, and find no violation.";

/// The figures, in the order in which they are measured.
pub const FIGURES: &[Figure] = &[
    Figure {
        name: "edges --all",
        commands: &["conform edges --all"],
        kind: Kind::Long,
        total: "**{sum /edges/executed} transitions** of {rows} scenarios ({sum /model_states} \
                states) run on the implementation: {sum /differences} differences.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("steps", "/edges/executed"),
                ("differences", "/differences"),
                ("states", "/model_states"),
                ("with the code's protocol state", "/core_states"),
                ("with its full state", "/product_states"),
            ],
            sums: true,
        }),
        ..COUNT
    },
    Figure {
        name: "crash-points",
        commands: &["cargo xtask crash-points"],
        sentence: "{/0/traces} traces, {/0/moments} crash points, **{/0/recoveries} recoveries**: \
                   {/0/wrong} failed.",
        ..COUNT
    },
    Figure {
        name: "cover",
        commands: &["cargo xtask cover"],
        total: "{sum /traces} traces cover {sum /edges} transitions in {sum /steps} steps (lower \
                bound {sum /least_steps}): {sum /differences} differences.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("edges", "/edges"),
                ("traces", "/traces"),
                ("steps", "/steps"),
                ("lower bound", "/least_steps"),
                ("ratio", "/ratio"),
                ("differences", "/differences"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    Figure {
        name: "core --check",
        commands: &["cargo xtask core --check"],
        sentence: "{/0/traces} traces, {/0/steps} steps, {/0/bytes} bytes.",
        ..COUNT
    },
    Figure {
        name: "corrupt",
        commands: &["cargo xtask corrupt"],
        sentence: "**{/0/refused_percent} %** of the changed fields are rejected, and \
                   **{/0/untrue_refused_percent} %** of all invalid changes.",
        table: Some(Table {
            list: "/0/rows",
            columns: &[
                ("change", "/change"),
                ("changes", "/changes"),
                ("rejected by the parser", "/refused_when_read"),
                ("by the replay", "/refused_by_replay"),
                ("by the header", "/refused_by_header"),
                ("accepted", "/accepted"),
                ("of these still valid", "/true_as_well"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    Figure {
        name: "edges --threads 1",
        commands: &["conform edges --threads 1 --scenario three-lag --scenario clock-jump"],
        kind: Kind::Time,
        total: "{range /edges_per_second} transitions a second on one thread.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("steps executed", "/executions"),
                ("seconds", "/seconds"),
                ("edges a second", "/edges_per_second"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    Figure {
        name: "edges --threads 2 --memo",
        commands: &["conform edges --threads 2 --memo"],
        kind: Kind::Time,
        total: "{range /edges_per_second} transitions a second on two threads with `--memo`.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("edges", "/edges/executed"),
                ("differences", "/differences"),
                ("cache misses", "/executions"),
                ("edges a second", "/edges_per_second"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    Figure {
        name: "cover --threads 1",
        commands: &[
            "cargo xtask cover --threads 1 --scenario fast-failover --disk memory",
            "cargo xtask cover --threads 1 --scenario min-isr --disk memory",
            "cargo xtask cover --threads 1 --scenario fast-failover --disk files",
            "cargo xtask cover --threads 1 --scenario min-isr --disk files",
        ],
        kind: Kind::Time,
        total: "{/1/runs/0/steps_per_second} steps a second in memory and \
                {/3/runs/0/steps_per_second} on files ({/1/runs/0/scenario}, one thread).",
        table: Some(Table {
            list: "",
            columns: &[
                ("disk", "/runs/0/disk"),
                ("scenario", "/runs/0/scenario"),
                ("steps", "/runs/0/executions"),
                ("steps a second", "/runs/0/steps_per_second"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    Figure {
        name: "actor_model",
        commands: &["cargo run --example actor_model"],
        reader: Reader::Words("lost in # steps. With leader epochs, it survives in all # states."),
        sentence: "Without leader epochs, a committed record is lost in {/0} steps. With them it \
                   survives, in an exhausted search of {/1} states.",
        ..COUNT
    },
    Figure {
        name: "cross_check",
        commands: &["cargo xtask cross-check"],
        kind: Kind::Long,
        reader: Reader::Words("agree on # of # faults. # violate the same invariants"),
        sentence: "**stateright and our engine agree on {/0} of {/1} faults**, and differ on \
                   none. {/2} violate an invariant in both.",
        ..COUNT
    },
    Figure {
        name: "speed",
        commands: &[
            "cargo xtask bench --only partition-1-thread",
            "cargo xtask bench --only actors-1-thread",
        ],
        kind: Kind::Time,
        sentence: "On one thread, our engine searches the replication model \
                   **{/0/benches/0/ratio} times as fast as stateright's checker**, and a plain \
                   `ActorModel` of an election {/1/benches/0/ratio} times as fast.",
        ..COUNT
    },
    Figure {
        name: "twin",
        commands: &["cargo xtask twin --module kip320"],
        reader: Reader::Words("exhausted: # states, # generated, depth #"),
        sentence: "The search is exhausted with {/0} states, {/1} generated, at depth {/2}.",
        ..COUNT
    },
    ANY_FAILURES,
    Figure {
        name: "standard topic",
        commands: &[
            "check run --brokers 3 --records 1 --failures 3 --min-isr 2 --acks all",
            "check run --brokers 3 --records 1 --failures 3 --min-isr 1 --acks all",
        ],
        ..ANY_FAILURES
    },
    Figure {
        name: "old clusters",
        commands: &[
            "check run --brokers 2 --failures 3 --min-isr 1 --kept-starts 1 \
             --forced-elections 1",
            "check run --brokers 2 --failures 3 --min-isr 2 --kept-starts 1 \
             --forced-elections 1",
            "check run --brokers 3 --failures 2 --min-isr 1 --kept-starts 1 \
             --forced-elections 1",
            "check run --brokers 3 --failures 2 --min-isr 2 --kept-starts 1 \
             --forced-elections 1",
            "check run --brokers 2 --failures 3 --min-isr 1 --kept-starts 2 \
             --forced-elections 1",
            "check run --brokers 2 --failures 3 --min-isr 2 --kept-starts 2 \
             --forced-elections 1",
            "check run --brokers 3 --failures 2 --min-isr 1 --kept-starts 2 \
             --forced-elections 1",
            "check run --brokers 3 --failures 2 --min-isr 2 --kept-starts 2 \
             --forced-elections 1",
        ],
        table: Some(Table {
            list: "",
            columns: &[
                ("kept starts", "/first/elections/kept_starts"),
                ("brokers", "/first/bounds/brokers"),
                ("failures", "/first/failures"),
                ("min ISR", "/first/bounds/min_isr"),
                ("states", "/states"),
            ],
            sums: false,
        }),
        ..ANY_FAILURES
    },
    Figure {
        name: "one-copy-suffices",
        commands: &[
            "check run --brokers 3 --min-isr 2 --records 2 --crashes 3 --power-losses 0 \
             --property one-copy-suffices",
            "check run --brokers 3 --min-isr 2 --records 2 --crashes 2 --power-losses 1 \
             --property one-copy-suffices",
            "check run --brokers 3 --min-isr 2 --records 2 --crashes 1 --power-losses 2 \
             --property one-copy-suffices",
            "check run --brokers 3 --min-isr 2 --records 2 --crashes 0 --power-losses 3 \
             --property one-copy-suffices",
        ],
        kind: Kind::Long,
        exits: &[OK, LOSS_OUTSIDE_GUARANTEE],
        reader: Reader::Json(reading::exhausted),
        sentence: EXHAUSTED,
        table: Some(Table {
            list: "",
            columns: &[
                ("crashes", "/first/bounds/crashes"),
                ("power losses", "/first/bounds/power_losses"),
                ("states", "/states"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    Figure {
        name: "walks",
        commands: &["cargo xtask walks faults"],
        kind: Kind::Time,
        reader: Reader::Words(
            "# of # faults are caught, # of them within ten seconds, and # with a lost record. The \
             median takes # ms. # traces violate the fault's known property. They have # % of the \
             steps of the shortest known at the median, and # % at most.",
        ),
        sentence: "**Walks catch {/0} of {/1} faults, {/2} of them within ten seconds**, and lose \
                   a record with {/3}. The median takes {/4} ms. A trace has {/6} % of the steps \
                   of the shortest known at the median, and {/7} % at most.",
        ..COUNT
    },
    Figure {
        name: "thresholds",
        commands: &["cargo xtask thresholds --only-walks"],
        kind: Kind::Long,
        reader: Reader::Words(
            "Of # changes, # are caught, # are vacuous, # are undecided and # pass. A search of # \
             s more finds a violation in # of those that pass, and #",
        ),
        sentence: "Of {/0} changes, {/1} are caught, {/2} are vacuous, {/3} are undecided and {/4} \
                   pass. **A search of {/5} s more refutes {/6} of the passes,** and {/7} of them \
                   fail without their threshold.",
        ..COUNT
    },
    Figure {
        name: "billion steps",
        commands: &["check run --engine walks --walks 46000000"],
        kind: Kind::Long,
        // Walks that find nothing are bounded.
        exits: &[INCOMPLETE],
        sentence: "Under `klog`, **{/0/runs/0/generated} random steps find no violation**. They \
                   have up to {/0/runs/0/walks/brokers} brokers and {/0/runs/0/walks/failures} \
                   failures, and reach leader epoch {/0/runs/0/walks/leader_epoch}.",
        ..COUNT
    },
    Figure {
        name: "proof",
        commands: &["check prove"],
        kind: Kind::Long,
        reader: Reader::Words(
            "shown all # obligations: # clauses hold at the start and after each of # kinds",
        ),
        sentence: "**All {/0} obligations are proved**, for {/1} clauses and {/2} kinds of step.",
        ..COUNT
    },
    Figure {
        name: "prove --tie",
        commands: &["check prove --tie"],
        kind: Kind::Long,
        reader: Reader::Text(reading::tie),
        sentence: "The proof allows **{/tied/1} transitions** of {/tied/0} exhausted scenarios, \
                   and {/skipped} are skipped. They take {/tied/3} of its {/tied/4} kinds of \
                   step, and its invariant holds in their {/tied/2} states.",
        ..COUNT
    },
    Figure {
        name: "edges --failures",
        commands: &["conform edges --failures 2 --brokers 3", "conform edges --failures 3"],
        kind: Kind::Long,
        reader: Reader::Json(reading::distinct_steps),
        sentence: "With three brokers and any two failures, {/0/steps} steps stand for all \
                   {/0/transitions} transitions: **{/0/differences} differences**. With two \
                   brokers and any three, {/1/steps} stand for all {/1/transitions}: \
                   **{/1/differences} differences**.",
        ..COUNT
    },
    Figure {
        name: "chaos",
        commands: &["conform simulate --runs 5000"],
        kind: Kind::Long,
        sentence: "**No committed record is lost without one of those excuses, and no run \
                   stalls.** The runs have {/0/total/kills} kills, \
                   {/0/total/power_losses} power losses and {/0/total/records_acknowledged} \
                   records that were acknowledged with acks=all.\n\n\
                   In {/0/runs_with_one_copy} runs some record was down to one copy, and in \
                   {/0/runs_with_forced_election} the operator had to force an election.\n\n\
                   | excuse | runs |\n\
                   | --- | --: |\n\
                   | a record counts as having no copy | {/0/runs_with_no_copy} |\n\
                   | a reassignment dropped the last good copy of a batch \
                   | {/0/runs_with_batches_at_risk} |\n\
                   | a record came after a batch without a good copy \
                   | {/0/runs_with_records_after_a_destroyed_batch} |\n\
                   | a forced election gave up records that had a copy \
                   | {/0/runs_with_records_given_up} |\n\n\
                   | smaller allowance | runs |\n\
                   | --- | --: |\n\
                   | deleted records reappeared | {/0/runs_with_lowered_log_start} |\n\
                   | a leader lacked only deleted records | {/0/runs_with_lowered_log_end} |\n\
                   | a failure finished an allowed deletion \
                   | {/0/runs_with_finished_deletion} |\n\
                   | a failure took the producer state of deleted records \
                   | {/0/runs_with_lost_producer_state} |\n\
                   | a leader claimed records that no disk had | {/0/runs_with_claimed_tail} |\n\
                   | logs that may be outdated waited for the operator \
                   | {/0/runs_with_outdated_logs} |\n\
                   | an altered log was allowed the gaps of a compacted copy \
                   | {/0/runs_with_inherited_compaction} |\n\
                   | an altered log regained its first records \
                   | {/0/runs_with_regained_front} |\n\
                   | most voters lost the metadata, so the model did not judge the run \
                   | {/0/runs_with_lost_majority} |",
        total: "In {/0/runs_with_records_given_up} runs a forced election gave up records that \
                had a copy.",
        ..COUNT
    },
    Figure {
        name: "kafka replay",
        commands: &["conform kafka replay"],
        kind: Kind::Long,
        reader: Reader::Text(reading::kafka_replay),
        sentence: "Of {/stored/0} traces on Kafka {/release}, {/stored/1} agree, {/stored/2} \
                   differ for a known cause, and {/stored/3} cannot be applied. Under the rules \
                   of `kafka-4.x`, **{/again/1} of those that differ agree, and {/again/2} \
                   differ**; {/again/3} cannot be applied.",
        ..COUNT
    },
    Figure {
        name: "beside_kafka",
        commands: &["cargo bench -p klog --bench beside_kafka -- --rounds 5 \
                     --parts throughput,librdkafka,idle"],
        kind: Kind::Clusters,
        reader: Reader::Text(reading::beside_kafka),
        sentence: "Beside {/machine}",
        total: "In `{/rows/0/0}`, klog is better by {/rows/0/3} than {/machine}",
        table: Some(Table {
            list: "/rows",
            columns: &[
                ("measure", "/0"),
                ("Kafka", "/1"),
                ("klog", "/2"),
                ("klog is better by", "/3"),
            ],
            sums: false,
        }),
        ..COUNT
    },
    drills::FIGURE,
];
