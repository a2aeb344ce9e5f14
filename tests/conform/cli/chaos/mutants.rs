//! `conform chaos --mutants`: runs brokers that have a known bug, and reports which check finds it.

use std::fmt::Write as _;
use std::io;

use klog_protocol::fault::Fault;
use klog_sim::chaos::{Finding, Kind, Report};
use serde::Serialize;
use serde_json::json;

use super::simulated::Simulation;
use super::{Plan, fail, side_by_side};
use crate::cli::{Format, NO_REPLAY, complain, exit_after_output, faults};
use crate::cli::{print_document, print_text};
use crate::mutants::{self, mutants, switches};

/// The default limit on simulated runs per mutant.
const SIMULATED_RUNS: u64 = 200;

#[derive(Debug, clap::Args)]
#[group(id = "mutant-args")]
pub struct Args {
    /// Inject this fault into the brokers (see `check list faults`), and run until a record is
    /// lost, or with --simulated until any check fails. Repeat the flag to test several, each on
    /// its own. Exits with 18 if a mutant goes undetected.
    #[arg(long, value_name = "NAME")]
    mutant: Vec<String>,
    /// Test every mutant as --mutant does; some cannot be detected in a running broker.
    #[arg(long, conflicts_with = "mutant")]
    mutants: bool,
}

impl Args {
    pub fn are_asked(&self) -> bool {
        self.mutants || !self.mutant.is_empty()
    }
}

/// Switches these mutants on in this process. If there are any, the assertions of the replica and
/// the controller are switched off.
pub fn activate(names: &[String]) -> Result<(), String> {
    if names.is_empty() { Ok(()) } else { mutants::activate(&faults(names)?) }
}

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
        while verdict.runs < plan.args.runs.unwrap_or(28) && verdict.kind() != Some(Kind::Lost) {
            let is_judged = |report: &Report| {
                let found = report.findings.iter().map(|it| it.kind);
                found.chain(verdict.kind()).all(|kind| kind > Kind::Unexplained)
            };
            let ran = plan.run(verdict.runs, &["--mutant", name], is_judged)?;
            verdict.runs += 1;
            if let Some(found) = ran.report.findings.into_iter().next()
                && verdict.kind().is_none_or(|known| found.kind < known)
            {
                (verdict.finding, verdict.seed) = (Some(found), Some(ran.seed));
            }
        }
        Ok(verdict)
    }

    /// Prints the verdict's line if the output format is text.
    fn told(self, format: Format) -> Self {
        if format == Format::Human {
            // Ignore a write error here: printing the summary will hit it again and report it.
            drop(print_text(&self.line()));
        }
        self
    }

    fn line(&self) -> String {
        let label = KINDS.iter().find(|it| it.0 == self.kind()).map_or("", |it| it.1);
        let mut line = format!("{:<42} {label:<7} {:>3} runs", self.name, self.runs);
        if let (Some(finding), Some(seed)) = (&self.finding, self.seed) {
            let _ = write!(line, "  seed {seed}: {}", finding.text.lines().next().unwrap_or(""));
        }
        line + "\n"
    }
}

pub fn run(plan: &Plan<'_>) -> u8 {
    report(plan.args, |chosen| {
        plan.side_by_side("mutants", chosen.len() as u64, |nth| {
            let verdict = Verdict::of(plan, chosen[nth as usize].info().name)?;
            Ok(verdict.told(plan.args.format))
        })
    })
}

/// Simulates each mutant until its first finding. Mutants run one at a time, because a mutant's
/// switch affects the whole process.
pub fn simulate(simulation: &Simulation<'_>) -> u8 {
    let args = simulation.args;
    let verdict = |fault: &Fault| {
        mutants::activate(&[*fault])?;
        let (name, runs) = (fault.info().name, ("runs", simulation.count(SIMULATED_RUNS)));
        let job = |nth| simulation.run(nth, |_| args.keep).map(|it| it.0.ran);
        let ran = side_by_side(args, runs, job, |it| !it.report.findings.is_empty())?;
        let found = ran.last().and_then(|it| Some((it.report.findings.first()?.clone(), it.seed)));
        let (finding, seed) = found.unzip();
        Ok(Verdict { name, runs: ran.len() as u64, finding, seed }.told(args.format))
    };
    report(args, |chosen| chosen.iter().map(verdict).collect())
}

fn report(all: &super::Args, judge: impl Fn(&[Fault]) -> Result<Vec<Verdict>, String>) -> u8 {
    let (args, format) = (&all.mutants, all.format);
    let chosen = match faults(&args.mutant).and_then(|named| switches(&named).map(|_| named)) {
        Ok(_) if args.mutants => mutants().collect(),
        Ok(named) => named,
        Err(what) => return complain(&what),
    };
    let verdicts = match judge(&chosen) {
        Ok(verdicts) => verdicts,
        Err(what) => return fail(&what),
    };
    let count = |kind| verdicts.iter().filter(|it| it.kind() == kind).count();
    let exit = if args.mutants || count(None) == 0 { 0 } else { NO_REPLAY };
    let written = match format {
        Format::Human => print_text(
            &KINDS
                .map(|(kind, label, what)| format!("{:>3} {label:<7} {what}\n", count(kind)))
                .concat(),
        ),
        Format::Json => print_document(&json!({
            "schema": "klog-conform-chaos-mutants/1",
            "mutants": verdicts,
            "exit": exit,
        })),
    };
    exit_after_output(written, exit)
}
