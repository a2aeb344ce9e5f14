//! `cargo xtask mutants`: reports which checks kill each mutant of the implementation.
//!
//! The *corpus* is the traces and scenarios that the checks use.

use clap::ValueEnum;
use klog_trace::usage::print_error;
use serde_json::{Map, Value, json};

use crate::mutants::bugs::{Bug, bugs};
use crate::mutants::inconsistencies;
use crate::mutants::kill::{self, Check, Corpus, Verdict};
use crate::mutants::reasons::NO_MUTANT;
use crate::mutants::report::{self, Figures};
use klog_harness::cli::shared::{NO_REPLAY, Threads, complain, exit_after_output, print_text};
use klog_harness::mutants::mutants;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Test only this fault's mutant (see `check list faults`); repeatable [default: all mutants,
    /// and the known bugs].
    #[arg(long, value_name = "NAME")]
    mutant: Vec<String>,
    /// Only reproduce the known bugs: run each faulty trace on its mutants.
    #[arg(long, conflicts_with = "mutant")]
    bugs: bool,
    #[command(flatten)]
    threads: Threads,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Plain text.
    Human,
    /// One JSON document.
    Json,
    /// The full report, which explains every undetected mutant and every fault without a mutant.
    Markdown,
}

pub fn run(args: &Args) -> u8 {
    // Start with every fault that has a mutant. Those of `--mutant` must be among them.
    let mut faults: Vec<_> = mutants().collect();
    let named = match klog_harness::cli::shared::faults(&args.mutant) {
        Ok(named) => named,
        Err(what) => return complain(&what),
    };
    if let Some(fault) = named.iter().find(|fault| !faults.contains(fault)) {
        return complain(&why_no_mutant(fault.info().name));
    }
    let corpus = match load_corpus() {
        Ok(corpus) => corpus,
        Err(what) => return complain(&what),
    };

    // Without flags, test every mutant and the known bugs. `--mutant` tests only the named mutants,
    // and `--bugs`, which names none, only the bugs.
    let threads = args.threads.count();
    let names_no_mutant = args.mutant.is_empty();
    let tests_every_mutant = names_no_mutant && !args.bugs;
    if !tests_every_mutant {
        faults.retain(|fault| named.contains(fault));
    }
    let bugs = if names_no_mutant { bugs(&corpus.committed) } else { Vec::new() };
    // A verdict says where each check, from random traces to every edge, first fails with the
    // mutant.
    let verdicts = kill::run(&faults, &corpus, threads, |verdict| {
        print_progress(args.format, &report::describe_verdict(verdict));
    });
    let verdicts = match verdicts {
        Ok(verdicts) => verdicts,
        Err(what) => return complain(&what),
    };

    // The command fails if a mutant survives, or a bug is not reproduced, without a listed reason,
    // and also if a listed reason no longer applies. `inconsistencies` adds the faults that have
    // neither a mutant nor a reason, and the mutants without a fault.
    let mut unexpected = report::unexpected(&verdicts, &bugs);
    unexpected.extend(inconsistencies());
    let exit = if unexpected.is_empty() { 0 } else { NO_REPLAY };
    for line in &unexpected {
        print_error(line);
    }

    let text = match args.format {
        Format::Human => {
            let figures = report::summary(&Figures::new(&verdicts, &bugs, &corpus));
            format!("{}{figures}\n", report::describe_bugs(&bugs))
        }
        Format::Markdown => report::markdown(&verdicts, &bugs, &corpus),
        Format::Json => format!("{}\n", document(&verdicts, &bugs, &corpus, exit)),
    };
    exit_after_output(print_text(&text), exit)
}

fn why_no_mutant(name: &str) -> String {
    match NO_MUTANT.iter().find(|(fault, _)| *fault == name) {
        Some((_, why)) => format!("the fault `{name}` has no mutant: {why}"),
        None => format!("there is no mutant `{name}`; see `check list faults`"),
    }
}

/// Prints the result of one mutant if the output format is plain text.
fn print_progress(format: Format, text: &str) {
    if format == Format::Human {
        // Ignore a write error here: printing the summary will hit it again and report it.
        drop(print_text(text));
    }
}

fn load_corpus() -> Result<Corpus, String> {
    let here = std::env::current_dir()
        .map_err(|error| format!("the current directory: {error}; run this in a checkout"))?;
    Corpus::load(&here)
}

fn document(verdicts: &[Verdict], bugs: &[Bug], corpus: &Corpus, exit: u8) -> Value {
    let mutant = |verdict: &Verdict| {
        let noticed = Check::ALL
            .map(|(check, name)| (name.to_owned(), json!(verdict.noticed[check as usize])));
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
            "shown": bug.is_reproduced(),
            "stopped": bug.stopped,
            "parted": bug.parted.as_ref().ok(),
        })
    };
    json!({
        "schema": "klog-conform-mutants/1",
        "figures": Figures::new(verdicts, bugs, corpus),
        "mutants": verdicts.iter().map(mutant).collect::<Vec<_>>(),
        "bugs": bugs.iter().map(bug).collect::<Vec<_>>(),
        "exit": exit,
    })
}
