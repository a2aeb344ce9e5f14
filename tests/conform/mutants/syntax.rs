//! Generated mutants: small syntactic changes to the protocol code, and which traces kill them.

mod reasons;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use klog::mutant::{self, NAMES};
use klog::storage::disk::MemDisk;
use klog_replay::replay::{StaleCheck, replay};
use serde::Serialize;

use super::kill::{Corpus, Graph, NamedTrace, Steps, find_first, first_difference};
use super::{catch_panic, silence_panics};
use crate::lockstep::walk;

/// What kills a generated mutant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// This committed trace kills the mutant.
    Trace(String),
    /// No trace kills the mutant, but a transition of this scenario does.
    Edge(String),
    /// Nothing kills the mutant.
    Survives,
}

/// A generated mutant.
#[derive(Clone, Debug, Serialize)]
pub struct Change {
    /// The mutant's name, which consists of the file, the function and the change.
    pub name: &'static str,
    /// What kills the mutant, if anything.
    pub fate: Outcome,
}

/// Replays the committed traces on each mutant, then runs the undetected mutants on every edge of
/// `graphs`. Calls `on_result` as each finishes.
pub fn run(
    corpus: &Corpus,
    graphs: &[Graph],
    threads: usize,
    on_result: impl Fn(&Change),
) -> Vec<Change> {
    let traces: Vec<&NamedTrace> = corpus.core.iter().chain(&corpus.committed).collect();
    silence_panics(|| {
        let mut changes = Vec::new();
        for (number, name) in NAMES.iter().enumerate() {
            mutant::enable_one(number);
            let change = Change { name, fate: outcome(&traces, graphs, threads) };
            mutant::enable(&[]);
            on_result(&change);
            changes.push(change);
        }
        changes
    })
}

/// Finds what kills the mutant that is switched on. An error or a panic kills it too.
fn outcome(traces: &[&NamedTrace], graphs: &[Graph], threads: usize) -> Outcome {
    let fails = |named: &&NamedTrace| {
        let replayed = catch_panic(|| replay::<MemDisk>(&named.trace, StaleCheck::Once));
        if matches!(replayed, Ok(Ok(_))) { None } else { Some(()) }
    };
    if let Some((index, ())) = find_first(traces, threads, fails) {
        return Outcome::Trace(traces[index].name.clone());
    }

    for (name, system) in graphs {
        // `walk` compares the code with the model on every edge. The second check tries steps that
        // the model disables, such as deleting uncommitted records, which must have no effect.
        let walked = catch_panic(|| walk(system, threads));
        let agrees_on_enabled = matches!(&walked, Ok(Ok(walked)) if walked.difference.is_none());
        let agrees_on_disabled =
            || matches!(catch_panic(|| first_difference(system, Steps::Disabled)), Ok(Ok(None)));
        if !agrees_on_enabled || !agrees_on_disabled() {
            return Outcome::Edge((*name).to_owned());
        }
    }
    Outcome::Survives
}

/// A mutant and what kills it, in one line.
pub fn describe(change: &Change) -> String {
    let killer = match &change.fate {
        Outcome::Trace(name) => format!("trace {name}"),
        Outcome::Edge(name) => format!("edge of {name}"),
        Outcome::Survives => "SURVIVES".to_owned(),
    };
    format!("{killer:<60} {}\n", change.name)
}

/// The totals in one line.
pub fn summary(changes: &[Change]) -> String {
    let count = |matches: fn(&Outcome) -> bool| {
        changes.iter().filter(|change| matches(&change.fate)).count()
    };
    let edges = match count(|outcome| matches!(outcome, Outcome::Edge(_))) {
        0 => String::new(),
        edges => format!("{edges} more by every edge of small scenarios, "),
    };
    format!(
        "{} mutants: {} killed by the committed traces, {edges}{} survive",
        changes.len(),
        count(|outcome| matches!(outcome, Outcome::Trace(_))),
        count(|outcome| *outcome == Outcome::Survives),
    )
}

const HEAD: &str = "\
# Generated mutants of the implementation

`impl/mutated` changes each operator, condition, statement, match arm and return value of the
replica and the controller in a few ways. Storage, wire format, formatting and assertions are left
out. Each mutant is switched on in turn and tested only by replaying the committed traces.
Printed by:

```text
export CARGO_PROFILE_DEV_OPT_LEVEL=2
cargo run --features syntax --bin conform -- mutants --format markdown
```

With `--edges`, survivors also run on every edge of small scenarios.
";

const REASONS: &str = "\
A mutant survives because it is equivalent (another rule covers the case, or it cannot occur),
because it changes a rule that the model does not have, or because the traces are too weak.
";

/// The full report: the mutants that no trace kills, by function, with reasons.
pub fn markdown(changes: &[Change]) -> String {
    let mut text = format!("{HEAD}\n**{}.**\n\n{REASONS}\n", summary(changes));
    let mut functions: BTreeMap<&str, Vec<&Change>> = BTreeMap::new();
    for change in changes.iter().filter(|change| !matches!(change.fate, Outcome::Trace(_))) {
        // A name looks like `replica/isr.rs::observe: returns nothing early`.
        let function = change.name.split(": ").next().unwrap_or_default();
        functions.entry(function).or_default().push(change);
    }

    let _ = writeln!(text, "| function | survivors | why |\n|---|---|---|");
    for (function, changes) in functions {
        let describe_survivor = |change: &&Change| {
            // Leave out the function and the ": " after it, and escape what would end the cell.
            let what = change.name[function.len() + 2..].replace('|', "\\|");
            match &change.fate {
                Outcome::Edge(scenario) => format!("{what} (killed by an edge of {scenario})"),
                _ => what,
            }
        };
        let survivors: Vec<String> = changes.iter().map(describe_survivor).collect();
        let why = reasons::of(function).unwrap_or("-");
        let _ = writeln!(text, "| {function} | {} | {why} |", survivors.join("; "));
    }
    text
}
