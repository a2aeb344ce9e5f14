//! Small changes of the syntax of the protocol, and which of them the traces notice.

mod reasons;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use klog::disk::MemDisk;
use klog::mutant::{self, NAMES};
use serde::Serialize;

use super::means::{Graph, Means, Named};
use super::quiet;
use super::states::{self, Steps};
use crate::lockstep::walk;
use crate::replay::{Doomed, replay};

/// What notices a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// This committed trace.
    Trace(String),
    /// No trace, but an edge of this scenario.
    Edge(String),
    /// Nothing.
    Survives,
}

/// A change of the syntax.
#[derive(Clone, Debug, Serialize)]
pub struct Change {
    /// File, function, and what is changed.
    pub name: &'static str,
    /// What notices it.
    pub fate: Fate,
}

/// Makes each change in turn. What is found is told at once. What no trace notices is looked for on
/// the edges of these scenarios.
pub fn judge(
    means: &Means,
    graphs: &[Graph],
    threads: usize,
    tell: impl Fn(&Change),
) -> Vec<Change> {
    let traces: Vec<&Named> = means.core.iter().chain(&means.committed).collect();
    quiet::silence(|| {
        let judged = NAMES.iter().enumerate().map(|(number, name)| {
            mutant::make_one(number);
            let change = Change { name, fate: fate(&traces, graphs, threads) };
            mutant::make(&[]);
            tell(&change);
            change
        });
        judged.collect()
    })
}

fn fate(traces: &[&Named], graphs: &[Graph], threads: usize) -> Fate {
    let fails = |named: &&Named| {
        let replayed = quiet::caught(|| replay::<MemDisk>(&named.trace, Doomed::Once));
        (!matches!(replayed, Ok(Ok(_)))).then_some(())
    };
    if let Some((at, ())) = quiet::first(traces, threads, fails) {
        return Fate::Trace(traces[at].name.clone());
    }
    let differs = graphs.iter().find(|(_, system)| {
        let walked = quiet::caught(|| walk(system, threads));
        let agrees = matches!(&walked, Ok(Ok(walked)) if walked.difference.is_none());
        let refused = || quiet::caught(|| states::differs(system, Steps::Refused));
        !agrees || !matches!(refused(), Ok(Ok(None)))
    });
    differs.map_or(Fate::Survives, |(name, _)| Fate::Edge((*name).to_owned()))
}

/// A change as a line of text.
pub fn told(change: &Change) -> String {
    let fate = match &change.fate {
        Fate::Trace(name) => format!("trace {name}"),
        Fate::Edge(name) => format!("edge of {name}"),
        Fate::Survives => "SURVIVES".to_owned(),
    };
    format!("{fate:<60} {}\n", change.name)
}

/// How many of what.
pub fn summary(changes: &[Change]) -> String {
    let count = |such: fn(&Fate) -> bool| changes.iter().filter(|it| such(&it.fate)).count();
    let edges = match count(|fate| matches!(fate, Fate::Edge(_))) {
        0 => String::new(),
        edges => format!("{edges} more by every edge of small scenarios, "),
    };
    format!(
        "{} changes: {} noticed by the committed traces, {edges}{} survive",
        changes.len(),
        count(|fate| matches!(fate, Fate::Trace(_))),
        count(|fate| *fate == Fate::Survives),
    )
}

const HEAD: &str = "\
# Small changes of the real code

Each operator, condition, statement, match arm and result of the protocol in `impl/src/replica` and
`impl/src/controller` changed in a few ways, and which changes the replay of the committed traces
notices: the traces alone, no other test. `impl/mutated/build/syntax.rs` makes them, all in one
build, and each is switched on in turn. The files that store, speak or describe are left out, and so
are the checks of the code itself. This page is written by `tests/conform/mutants/syntax.rs::markdown`:

```text
cargo run --features syntax --bin conform -- mutants --format markdown > docs/small-changes.md
```

With `--edges` it also takes every edge of small scenarios with each change that no trace notices.
";

const WORTH: &str = "\
A reason is worth one of three. *No difference*: another rule sees to it, or the case cannot be.
*Code alone*: a rule that the model does not have ([protocol.md](protocol.md)), so that no trace
asks for it. *Weak*: a trace could notice, and none does.
";

/// Those that no trace notices, for the documents.
pub fn markdown(changes: &[Change]) -> String {
    let mut text = format!("{HEAD}\n**{}.**\n\n{WORTH}\n", summary(changes));
    let mut functions: BTreeMap<&str, Vec<&Change>> = BTreeMap::new();
    for change in changes.iter().filter(|it| !matches!(it.fate, Fate::Trace(_))) {
        let function = change.name.split(": ").next().unwrap_or_default();
        functions.entry(function).or_default().push(change);
    }
    let _ = writeln!(text, "| function | not noticed | why |\n|---|---|---|");
    for (function, changes) in functions {
        let what = |change: &&Change| {
            let what = change.name[function.len() + 2..].replace('|', "\\|");
            match &change.fate {
                Fate::Edge(scenario) => format!("{what} (an edge of {scenario} does)"),
                _ => what,
            }
        };
        let whats: Vec<String> = changes.iter().map(what).collect();
        let why = reasons::of(function).unwrap_or("-");
        let _ = writeln!(text, "| {function} | {} | {why} |", whats.join("; "));
    }
    text
}
