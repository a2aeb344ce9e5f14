//! `cargo xtask rule-mutants`: mutation testing of the model's rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog_search::Limits;
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::parallel::{parallel_map, threads};
use klog_verify::names;
use serde_json::json;

use crate::rule_mutants::evaluate::{Outcome, SCENARIOS, STATES, Verdict, evaluate};
use crate::rule_mutants::survivors::reason;
use crate::rule_mutants::{Mutant, page};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Mutate only this rule (`check list rules`).
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = MutantFormat::Human)]
    format: MutantFormat,
    /// Number of mutants to check in parallel. Does not affect the result.
    #[arg(long, value_name = "N", allow_negative_numbers = true,
        value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

/// Output formats of `cargo xtask rule-mutants`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum MutantFormat {
    /// Plain text.
    Human,
    /// Markdown tables.
    Markdown,
    /// One JSON document.
    Json,
}

/// Checks the mutants in parallel and reports them in a fixed order.
pub fn run(command: &Args, interrupted: &Arc<AtomicBool>) -> CommandResult {
    let mut mutants = Mutant::all();
    if let Some(rule) = &command.rule {
        let rule = names::rule(rule)?;
        mutants.retain(|mutant| names::plain_rule(mutant.rule) == rule);
    }

    let states = Some(STATES);
    let limits = Limits { states, interrupted: Arc::clone(interrupted), ..Limits::default() };
    silence_worker_panics();
    let verdicts = check_all(&mutants, command.threads, &limits);

    let code = if interrupted.load(Ordering::Relaxed) {
        exit::INTERRUPTED
    } else if verdicts.iter().any(Verdict::is_unexpected) {
        exit::UNEXPECTED
    } else {
        exit::OK
    };
    let text = match command.format {
        MutantFormat::Human if code == exit::INTERRUPTED => {
            let checked = verdicts.len();
            let total = mutants.len();
            page::human(&verdicts)
                + &format!("\nInterrupted: {checked} of {total} mutants were checked.\n")
        }
        MutantFormat::Human => page::human(&verdicts),
        MutantFormat::Markdown => page::markdown(&verdicts),
        MutantFormat::Json => document(&verdicts, code),
    };
    Ok((code, text))
}

/// The name of the worker threads.
const WORKER: &str = "mutant";

/// Suppresses the panic messages of worker threads. A panic counts as killing the mutant, and the
/// table already reports it.
fn silence_worker_panics() {
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if std::thread::current().name() != Some(WORKER) {
            previous(panic);
        }
    }));
}

fn check_all(mutants: &[Mutant], thread_count: Option<u16>, limits: &Limits) -> Vec<Verdict> {
    let order: Vec<usize> = (0..mutants.len()).collect();
    parallel_map(threads(thread_count), WORKER, &order, |index| {
        let interrupted = || limits.interrupted.load(Ordering::Relaxed);
        let verdict = (!interrupted()).then(|| evaluate(&mutants[index], &SCENARIOS, limits));
        // The verdict of an interrupted search means nothing.
        verdict.filter(|_| !interrupted())
    })
}

fn document(verdicts: &[Verdict], code: u8) -> String {
    let mutant = |verdict: &Verdict| {
        let (result, scenario, by) = match &verdict.fate {
            Outcome::Noticed(scenario, notice) => ("noticed", Some(scenario), Some(notice)),
            Outcome::Same => ("same", None, None),
            Outcome::NeverAsked => ("never-asked", None, None),
            Outcome::Survives { differs: (scenario, _), .. } => ("survives", Some(scenario), None),
        };
        // A mutant that is known to survive has a stored entry, which says why.
        let reason = reason(&verdict.name);
        json!({
            "mutant": verdict.name,
            "rule": verdict.rule,
            "result": result,
            "scenario": scenario,
            "by": by.map(ToString::to_string),
            "worth": reason.map(|(_, worth, _)| worth.word()),
            "why": reason.map(|(_, _, why)| why),
        })
    };

    let mutants: Vec<_> = verdicts.iter().map(mutant).collect();
    let document = json!({
        "schema": "klog-mutants/1",
        "states": STATES,
        "mutants": mutants,
        "exit": code,
    });
    serde_json::to_string_pretty(&document).expect("plain data") + "\n"
}
