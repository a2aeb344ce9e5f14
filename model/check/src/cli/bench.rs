//! `check bench`: compares the search engine with others, each run in a separate process.

use std::fmt::Write as _;
use std::process::Command;

use klog_model::bench::{BENCHES, Bench, Case, Measurement, Reference};
use serde::Serialize;

use super::args::{self, BenchFormat};
use super::{CommandResult, UsageError, exit};

#[derive(Serialize)]
struct Document {
    benches: Vec<Comparison>,
    /// The one-minute load average before each comparison, if the system reports it.
    load: Vec<Option<f64>>,
}

#[derive(Serialize)]
struct Comparison {
    name: &'static str,
    ours: Figures,
    reference: ReferenceFigures,
    ratio: f64,
}

#[derive(Serialize)]
struct Figures {
    unique: u64,
    generated: u64,
    seconds: f64,
    unique_per_second: f64,
    generated_per_second: f64,
    bytes_per_state: f64,
}

#[derive(Serialize)]
struct ReferenceFigures {
    name: &'static str,
    #[serde(flatten)]
    figures: Figures,
}

pub fn bench(command: &args::Bench) -> CommandResult {
    if let Some(name) = &command.case {
        let case = Case::by_name(name).ok_or_else(|| {
            let names: Vec<String> = Case::all().into_iter().map(Case::name).collect();
            format!("there is no case `{name}`; choose one of {}", names.join(", "))
        })?;
        let measured = serde_json::to_string(&case.run()).expect("plain figures");
        return Ok((exit::OK, measured + "\n"));
    }
    let selected = |bench: &&Bench| command.only.as_ref().is_none_or(|only| only == bench.name);
    let benches: Vec<&Bench> = BENCHES.iter().filter(selected).collect();
    if benches.is_empty() {
        let names = BENCHES.map(|bench| bench.name).join(", ");
        return Err(format!("there is no such bench; choose one of {names}"));
    }
    let mut document = Document { benches: Vec::new(), load: Vec::new() };
    for bench in benches {
        document.load.push(load());
        document.benches.push(compare(bench, command.runs)?);
    }
    let text = match command.format {
        BenchFormat::Json => serde_json::to_string_pretty(&document).expect("plain figures") + "\n",
        BenchFormat::Human => table(&document, command.runs),
    };
    Ok((exit::OK, text))
}

/// Alternates between the two sides, so that background load affects both alike.
fn compare(bench: &Bench, runs: u8) -> Result<Comparison, UsageError> {
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..runs {
        ours.push(one_run(bench.ours)?);
        if let Reference::Case(_, case) = bench.reference {
            theirs.push(one_run(case)?);
        }
    }
    let (name, theirs) = match bench.reference {
        Reference::Case(name, _) => (name, median(theirs)),
        Reference::Figure(name, figure) => (name, figure),
    };
    let ours = median(ours);
    Ok(Comparison {
        name: bench.name,
        ratio: ours.unique_per_second() / theirs.unique_per_second(),
        ours: figures(ours),
        reference: ReferenceFigures { name, figures: figures(theirs) },
    })
}

fn one_run(case: Case) -> Result<Measurement, UsageError> {
    let failed = |what: String| format!("the run of {} failed: {what}", case.name());
    let program = std::env::current_exe().map_err(|e| failed(e.to_string()))?;
    let run = Command::new(program).args(["bench", "--case", &case.name()]).output();
    let run = run.map_err(|e| failed(e.to_string()))?;
    let stderr = String::from_utf8_lossy(&run.stderr);
    serde_json::from_slice(&run.stdout).map_err(|e| failed(format!("{e}; stderr: {stderr}")))
}

/// The run with the median time.
fn median(mut runs: Vec<Measurement>) -> Measurement {
    runs.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
    runs[runs.len() / 2]
}

fn figures(run: Measurement) -> Figures {
    Figures {
        unique: run.unique,
        generated: run.generated,
        seconds: run.seconds,
        unique_per_second: run.unique_per_second(),
        generated_per_second: run.generated_per_second(),
        bytes_per_state: run.bytes_per_state(),
    }
}

fn load() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/loadavg").ok()?;
    text.split(' ').next()?.parse().ok()
}

fn table(document: &Document, runs: u8) -> String {
    let mut text = format!("median of {runs} runs, each in a separate process\n\n");
    for (bench, load) in document.benches.iter().zip(&document.load) {
        let _ = writeln!(text, "{}  (load {})", bench.name, load.unwrap_or(f64::NAN));
        let mut line = |label: &str, run: &Figures| {
            let _ = writeln!(
                text,
                "  {label:<16}{:>12} states  {:>8.3} s  {:>6.2} M unique/s  {:>6.2} M generated/s  \
                 {:>7.1} bytes/state",
                run.unique,
                run.seconds,
                run.unique_per_second / 1e6,
                run.generated_per_second / 1e6,
                run.bytes_per_state,
            );
        };
        line("ours", &bench.ours);
        line(bench.reference.name, &bench.reference.figures);
        let _ = writeln!(text, "  ratio {:.2}\n", bench.ratio);
    }
    text
}
