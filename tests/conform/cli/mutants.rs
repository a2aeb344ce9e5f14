//! `conform mutants`: known mistakes in the real code, and what notices them.

use std::io::{self, Write};

use clap::ValueEnum;
use klog_conform::mutants::bugs::{Bug, bugs};
use klog_conform::mutants::judge::{Verdict, Way, judge};
use klog_conform::mutants::means::Means;
use klog_conform::mutants::page::{self, Figures};
use klog_conform::mutants::{gaps, mutants, syntax};
use klog_trace::usage::say;
use serde_json::{Map, Value, json};

use super::common::Threads;
use super::{complain, printed};

/// Exit code when something is not as the reasons say.
const UNEXPECTED: u8 = 18;

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Mutants {
    /// A mutant by its name, as `check list faults` prints it; may be given several times. Without
    /// any, all of them, and the known bugs.
    #[arg(long, value_name = "NAME")]
    mutant: Vec<String>,
    /// Show the known bugs, and no mutant.
    #[arg(long, conflicts_with = "mutant")]
    bugs: bool,
    /// With the feature `syntax`: look for what no trace notices on every edge of small scenarios.
    #[arg(long)]
    edges: bool,
    #[command(flatten)]
    threads: Threads,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A table for people.
    Human,
    /// One document.
    Json,
    /// The page docs/code-mutants.md.
    Markdown,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Mutants) -> u8 {
    if cfg!(feature = "syntax") {
        return syntax(wanted);
    }
    let mut faults: Vec<_> = mutants().collect();
    let is_known = |name: &&String| faults.iter().any(|fault| fault.info().name == **name);
    if let Some(name) = wanted.mutant.iter().find(|name| !is_known(name)) {
        return complain(&format!(
            "there is no mutant `{name}`; docs/code-mutants.md names all of them"
        ));
    }
    let means = match gather() {
        Ok(means) => means,
        Err(what) => return complain(&what),
    };
    let threads = wanted.threads.count();
    let is_all = wanted.mutant.is_empty();
    faults.retain(|fault| {
        !wanted.bugs && is_all || wanted.mutant.iter().any(|name| name == fault.info().name)
    });
    let bugs = if is_all { bugs(&means.committed) } else { Vec::new() };
    let is_human = wanted.format == Format::Human;
    let tell = |text: &str| if is_human { print(text) } else { Ok(()) };
    // Who reads no further is told at the end.
    let verdicts = judge(&faults, &means, threads, |it| drop(tell(&page::told(it))));
    let verdicts = match verdicts {
        Ok(verdicts) => verdicts,
        Err(what) => return complain(&what),
    };
    let mut unexpected = page::unexpected(&verdicts, &bugs);
    unexpected.extend(gaps());
    let exit = if unexpected.is_empty() { 0 } else { UNEXPECTED };
    for line in &unexpected {
        say(line);
    }
    let text = match wanted.format {
        Format::Human => {
            let figures = page::summary(&Figures::of(&verdicts, &bugs, &means));
            format!("{}{figures}\n", page::human(&bugs))
        }
        Format::Markdown => page::markdown(&verdicts, &bugs, &means),
        Format::Json => format!("{}\n", document(&verdicts, &bugs, &means, exit)),
    };
    printed(print(&text), exit)
}

/// The same for every small change of the syntax.
fn syntax(wanted: &Mutants) -> u8 {
    let means = match gather() {
        Ok(means) => means,
        Err(what) => return complain(&what),
    };
    let is_human = wanted.format == Format::Human;
    let tell = |text: &str| if is_human { print(text) } else { Ok(()) };
    let graphs = if wanted.edges { &means.graphs[..] } else { &[] };
    let tell = |it: &syntax::Change| drop(tell(&syntax::told(it)));
    let changes = syntax::judge(&means, graphs, wanted.threads.count(), tell);
    let text = match wanted.format {
        Format::Human => format!("{}\n", syntax::summary(&changes)),
        Format::Markdown => syntax::markdown(&changes),
        Format::Json => format!(
            "{}\n",
            json!({
                "schema": "klog-conform-syntax/1",
                "changes": changes,
            })
        ),
    };
    printed(print(&text), 0)
}

fn gather() -> Result<Means, String> {
    let here = std::env::current_dir()
        .map_err(|e| format!("the current directory: {e}; go to the folder of the project"));
    Means::gather(&here?)
}

fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

fn document(verdicts: &[Verdict], bugs: &[Bug], means: &Means, exit: u8) -> Value {
    let mutant = |verdict: &Verdict| {
        let noticed =
            Way::ALL.map(|(way, name)| (name.to_owned(), json!(verdict.noticed[way as usize])));
        json!({
            "name": verdict.fault.info().name,
            "noticed": Map::from_iter(noticed),
            "survives": verdict.survives(),
        })
    };
    let bug = |bug: &Bug| {
        json!({
            "trace": bug.trace,
            "steps": bug.steps,
            "property": bug.property,
            "shown": bug.is_shown(),
            "stopped": bug.stopped,
            "parted": bug.parted.as_ref().ok(),
        })
    };
    json!({
        "schema": "klog-conform-mutants/1",
        "figures": Figures::of(verdicts, bugs, means),
        "mutants": verdicts.iter().map(mutant).collect::<Vec<_>>(),
        "bugs": bugs.iter().map(bug).collect::<Vec<_>>(),
        "exit": exit,
    })
}
