//! `--mutant` of `conform simulate` and `conform chaos`: runs brokers that have a known bug, one
//! seed after another, and reports which check finds it.

use std::fmt::Write as _;
use std::io;

use klog_model::fault::Fault;
use klog_sim::chaos::{Finding, Kind, Report};
use serde::Serialize;
use serde_json::json;

use super::chaos::{self, Plan};
use super::runs::{Args, RunResult, fail, in_parallel};
use super::shared::{
    Format, NO_REPLAY, complain, exit_after_output, faults, print_document, print_text,
};
use super::simulate::Simulation;
use crate::mutants::{self, mutants, switches};

/// The default limit on real runs per mutant.
const REAL_RUNS: u64 = 28;

/// The default limit on simulated runs per mutant.
const SIMULATED_RUNS: u64 = 200;

/// Whether the flags name any mutant.
pub fn is_asked(args: &Args) -> bool {
    args.mutants || !args.mutant.is_empty()
}

/// What the runs of one mutant have found.
#[derive(Serialize)]
struct Verdict {
    name: &'static str,
    runs: u64,
    /// The most serious finding of all runs. `seed` is the first seed with that kind of finding.
    finding: Option<Finding>,
    seed: Option<u64>,
}

/// Each kind of finding, with its label in the table and its description in the summary.
const KINDS: [(Option<Kind>, &str, &str); 6] = [
    (Some(Kind::Lost), "lost", "clients lost an acknowledged record"),
    (Some(Kind::Anomaly), "anomaly", "clients saw another anomaly"),
    (Some(Kind::Unexplained), "model", "clients saw nothing, and the model rejected an event"),
    (Some(Kind::BrokerFailed), "broker", "only a broker noticed, and exited with an error"),
    (Some(Kind::Stalled), "stall", "the only sign was that the cluster did not recover"),
    (None, "-", "not found"),
];

impl Verdict {
    fn kind(&self) -> Option<Kind> {
        self.finding.as_ref().map(|finding| finding.kind)
    }

    /// Runs a mutant until a record is lost or the run limit is reached. Continues after less
    /// serious findings, because a later run may still lose a record.
    fn of(plan: &Plan<'_>, name: &'static str) -> io::Result<Self> {
        let mut verdict = Self { name, runs: 0, finding: None, seed: None };
        let max_runs = plan.args.runs.unwrap_or(REAL_RUNS);
        while verdict.runs < max_runs && verdict.kind() != Some(Kind::Lost) {
            // Kinds are ordered with the most serious first. The model is consulted only if its
            // rejection would be more serious than everything that has been found so far.
            let is_judged = |report: &Report| {
                let found = report.findings.iter().map(|finding| finding.kind);
                found.chain(verdict.kind()).all(|kind| kind > Kind::Unexplained)
            };
            // This runs the next seed on brokers that have the mutant. It validates their logs
            // against the model if `is_judged` says so, and lists the most serious finding first.
            let run = plan.run(verdict.runs, &["--mutant", name], is_judged)?;
            verdict.runs += 1;

            if let Some(found) = run.report.findings.into_iter().next()
                && verdict.kind().is_none_or(|known| found.kind < known)
            {
                verdict.finding = Some(found);
                verdict.seed = Some(run.seed);
            }
        }
        Ok(verdict)
    }

    /// Simulates a mutant until its first finding, or until the run limit is reached.
    fn of_simulation(simulation: &Simulation<'_>, fault: Fault) -> Result<Self, String> {
        let args = simulation.args;
        mutants::activate(&[fault])?;
        let job = |nth| simulation.run(nth, |_| args.keep).map(|(run, _)| run.result);
        let max_runs = simulation.count(SIMULATED_RUNS);
        let runs = in_parallel(args, "runs", max_runs, job, RunResult::has_failed)?;

        let name = fault.info().name;
        let mut verdict = Self { name, runs: runs.len() as u64, finding: None, seed: None };
        if let Some(last) = runs.last()
            && let Some(finding) = last.report.findings.first()
        {
            verdict.finding = Some(finding.clone());
            verdict.seed = Some(last.seed);
        }
        Ok(verdict)
    }

    /// Prints the verdict's line if the output format is text.
    fn print(&self, format: Format) {
        if format == Format::Human {
            // Ignore a write error here: printing the summary will hit it again and report it.
            drop(print_text(&self.line()));
        }
    }

    fn line(&self) -> String {
        let row = KINDS.iter().find(|(kind, _, _)| *kind == self.kind());
        let label = row.map_or("", |(_, label, _)| *label);
        let mut line = format!("{:<42} {label:<7} {:>3} runs", self.name, self.runs);
        if let (Some(finding), Some(seed)) = (&self.finding, self.seed) {
            let _ = write!(line, "  seed {seed}: {}", finding.text.lines().next().unwrap_or(""));
        }
        line + "\n"
    }
}

pub fn among_processes(args: &chaos::Args) -> u8 {
    let plan = &match Plan::new(args) {
        Ok(plan) => plan,
        Err(what) => return complain(&what),
    };
    report(plan.args, |chosen| {
        plan.in_parallel("mutants", chosen.len() as u64, |nth| {
            let verdict = Verdict::of(plan, chosen[nth as usize].info().name)?;
            verdict.print(plan.args.format);
            Ok(verdict)
        })
    })
}

/// Simulates each mutant until its first finding. Mutants run one at a time, because a mutant's
/// switch affects the whole process.
pub fn in_simulation(args: &Args) -> u8 {
    let simulation = &match Simulation::new(args) {
        Ok(simulation) => simulation,
        Err(what) => return complain(&what),
    };
    let judge_one = |fault: &Fault| {
        let verdict = Verdict::of_simulation(simulation, *fault)?;
        verdict.print(simulation.args.format);
        Ok(verdict)
    };
    report(simulation.args, |chosen| chosen.iter().map(judge_one).collect())
}

/// The faults that the command line selects. Fails if a named fault has no mutant.
fn chosen_faults(args: &Args) -> Result<Vec<Fault>, String> {
    let named = faults(&args.mutant)?;
    switches(&named)?;
    Ok(if args.mutants { mutants().collect() } else { named })
}

/// Calls `judge` on the chosen mutants, prints the summary, and returns the exit code.
fn report(args: &Args, judge: impl Fn(&[Fault]) -> Result<Vec<Verdict>, String>) -> u8 {
    let chosen = match chosen_faults(args) {
        Ok(chosen) => chosen,
        Err(what) => return complain(&what),
    };
    let verdicts = match judge(&chosen) {
        Ok(verdicts) => verdicts,
        Err(what) => return fail(&what),
    };

    let count = |kind| verdicts.iter().filter(|verdict| verdict.kind() == kind).count();
    // Some mutants cannot be detected in a running broker, so a test of all may miss some.
    let tests_all = args.mutants;
    // A verdict without a kind of finding is a mutant that no run has detected.
    let undetected = count(None);
    let exit = if tests_all || undetected == 0 { 0 } else { NO_REPLAY };

    let written = match args.format {
        Format::Human => {
            let rows =
                KINDS.map(|(kind, label, what)| format!("{:>3} {label:<7} {what}\n", count(kind)));
            print_text(&rows.concat())
        }
        Format::Json => print_document(&json!({
            "schema": "klog-conform-chaos-mutants/1",
            "mutants": verdicts,
            "exit": exit,
        })),
    };
    exit_after_output(written, exit)
}
