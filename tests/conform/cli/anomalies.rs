//! `conform anomalies`: finds client-visible anomalies in the model and the implementation.
//!
//! An anomaly is a violation that clients can observe, such as a lost write. A *fault* is a
//! deliberately broken rule of the model, and its *mutant* is the same bug in the real code. The
//! command either checks stored traces, or searches the model with each fault in turn.

use std::fmt::Write as _;
use std::path::PathBuf;

use klog_protocol::fault::Fault;
use klog_terms::acks::losses_in;
use klog_terms::usage::print_error;
use klog_terms::{Action, Trace};
use serde_json::{Value, json};

use super::{
    DIFFERS, Format, NO_REPLAY, USAGE, Verdict, complain, exit_after_output, find_traces,
    print_text,
};
use crate::anomalies::checker::{Anomaly, Class};
use crate::anomalies::clients::{TraceAnomalies, TraceError, check_trace};
use crate::anomalies::faults::{FaultSearch, why_never};
use crate::files;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Trace files or folders [default: every committed trace].
    traces: Vec<PathBuf>,
    /// Instead of checking traces, find the shortest path to each anomaly that a fault causes.
    #[arg(long, conflicts_with = "traces")]
    broken: bool,
    /// Search only this fault (see `check list faults`); repeatable.
    #[arg(long, value_name = "NAME", requires = "broken")]
    fault: Vec<String>,
    /// Search this scenario (see `check list scenarios`) [default: each fault's scenario in the
    /// suite].
    #[arg(long, value_name = "NAME", requires = "broken")]
    scenario: Option<String>,
    /// The search limit per fault, in states (a model state plus a client history).
    #[arg(long, value_name = "N", requires = "broken", default_value_t = 400_000)]
    places: usize,
    /// The number of simulated runs per fault; needs a build with `--features mutants`.
    #[arg(long, value_name = "N", requires = "broken", default_value_t = 200)]
    runs: u64,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

pub fn run(args: &Args) -> u8 {
    let result = if args.broken { search_faults(args) } else { check_traces(args) };
    match result {
        Ok(exit) => exit,
        Err(what) => complain(&what),
    }
}

fn names(anomalies: &[Anomaly]) -> String {
    let names: Vec<&str> = anomalies.iter().map(|anomaly| anomaly.class.name()).collect();
    if names.is_empty() { "-".to_owned() } else { names.join(", ") }
}

/// The description of each anomaly, under the name of its class.
fn by_class(anomalies: &[Anomaly]) -> Value {
    let entry = |anomaly: &Anomaly| (anomaly.class.name().to_owned(), json!(anomaly.to_string()));
    Value::Object(anomalies.iter().map(entry).collect())
}

/// Finds the anomalies along each trace, in the model and in the code, and prints a line for each
/// trace. Returns the exit code.
fn check_traces(args: &Args) -> Result<u8, String> {
    let mut text = String::new();
    let mut rows = Vec::new();
    let mut failures = Vec::new();
    let mut has_write = false;
    let mut with_anomalies = 0;
    let mut with_losses = 0;
    for path in find_traces(&args.traces)? {
        let trace = files::read(&path)?;
        let path = path.display();
        let steps = trace.steps.len();
        // `model` has the anomalies under the trace's own rules, faults included. `code` has those
        // of the real code, which takes the same steps without the faults.
        let TraceAnomalies { model, code } = match check_trace(&trace) {
            Ok(seen) => seen,
            Err(error) => {
                print_error(&format!("{path}: {error}"));
                failures.push(match error {
                    TraceError::UnknownRule(_) => USAGE,
                    TraceError::NotPossible(_) => NO_REPLAY,
                    TraceError::Differs(_) => DIFFERS,
                });
                continue;
            }
        };
        if let Some(anomaly) = unexpected(&trace, &model, &code) {
            print_error(&format!("{path}: {anomaly}"));
            failures.push(DIFFERS);
        }

        let is_write = |action| matches!(action, Action::Produce { .. } | Action::Send { .. });
        if trace.steps.iter().any(|step| is_write(step.action)) {
            has_write = true;
        }
        if !model.is_empty() {
            with_anomalies += 1;
        }
        // Report lost records separately: the anomaly classes ignore acks=1, acks=0 and expected
        // losses, such as those after an unclean election.
        let lost: Vec<String> = losses_in(&trace).iter().map(ToString::to_string).collect();
        if !lost.is_empty() {
            with_losses += 1;
        }

        let found =
            if model.is_empty() && !lost.is_empty() { "LOST".into() } else { names(&model) };
        let _ = writeln!(text, "{path}  {steps} steps  {found}");
        for loss in &lost {
            let _ = writeln!(text, "    lost: {loss}");
        }
        for anomaly in &model {
            let _ = writeln!(text, "    {anomaly}");
        }

        let row = json!({
            "trace": path.to_string(), "faults": trace.header.faults, "steps": steps,
            "model": by_class(&model), "code": by_class(&code), "lost": lost,
        });
        rows.push(row);
    }

    let _ = write!(text, "{} traces, clients of {with_anomalies} see an anomaly", rows.len());
    if with_losses > 0 {
        let _ = write!(text, "; in {with_losses} a record is LOST");
    }
    text.push('\n');
    let document = json!({"schema": "klog-conform-anomalies/1", "traces": rows});
    let why = "no client writes a record in these traces; name one with a record";
    // The highest exit code of a failure wins. Without a write no anomaly is possible, so the check
    // is then vacuous, and does not pass either.
    Ok(Verdict::of(failures).vacuous_if(!has_write, why).report(args.format, &text, &document))
}

/// Returns an anomaly that no injected fault explains: one in the implementation, or one in the
/// model if the trace has no faults.
fn unexpected<'a>(trace: &Trace, model: &'a [Anomaly], code: &'a [Anomaly]) -> Option<&'a Anomaly> {
    let of_model = if trace.header.faults.is_empty() { model } else { &[] };
    code.iter().chain(of_model).next()
}

/// The anomalies of one fault.
struct Row {
    search: FaultSearch,
    /// The shortest trace to each class of anomaly.
    traces: Vec<(Class, Trace)>,
    mutant: Option<MutantResult>,
}

/// The anomalies that the implementation shows when it is mutated to have the fault.
struct MutantResult {
    /// Says whether the mutant's client histories match the model's on the shortest traces, or how
    /// they differ.
    same: String,
    /// The number of simulations that showed each class of anomaly.
    runs: Vec<(Class, usize)>,
}

fn search_faults(args: &Args) -> Result<u8, String> {
    let mut faults = super::faults(&args.fault)?;
    if faults.is_empty() {
        faults = Fault::ALL.to_vec();
    }
    let scenario = args.scenario.as_deref().map(super::scenario).transpose()?;
    let scenario = scenario.map(|known| known.name);

    let mut rows = Vec::new();
    let mut undecided = 0;
    for fault in faults {
        let search = FaultSearch::of(fault);
        let search = FaultSearch { scenario: scenario.unwrap_or(search.scenario), ..search };
        // `--places` limits the states. A search that hits it without a result proves nothing.
        let (traces, is_cut_short) = search.run(&Class::ALL.map(|(class, _)| class), args.places);
        if is_cut_short && traces.is_empty() {
            undecided += 1;
        }

        let mutant = run_mutant(&search, &traces, args.runs);
        let row = Row { search, traces, mutant };
        // Print as we go: the next search may be slow.
        if args.format == Format::Human
            && let Err(e) = print_text(&row.describe(args.runs))
        {
            return Ok(exit_after_output(Err(e), 0));
        }
        rows.push(row);
    }

    let classes: String =
        Class::ALL.iter().map(|(class, _)| quickest_fault(*class, &rows)).collect();
    let seen = rows.iter().filter(|row| !row.traces.is_empty()).count();
    let text = format!("\n{classes}\n{} faults, {seen} visible to clients\n", rows.len());
    let documents: Vec<Value> = rows.iter().map(Row::document).collect();
    let document = json!({"schema": "klog-conform-broken/1", "rules": documents});
    let why = format!("--places ended {undecided} of the searches before any anomaly; raise it");
    Ok(Verdict::of(None).incomplete_if(undecided > 0, &why).report(args.format, &text, &document))
}

/// A line naming the fault that causes this class in the fewest steps, or why none does.
fn quickest_fault(class: Class, rows: &[Row]) -> String {
    let steps_to_class = |row: &Row| {
        let (_, steps) = row.steps().find(|(found, _)| *found == class)?;
        Some(steps)
    };
    let seen = rows.iter().filter_map(|row| Some((steps_to_class(row)?, row)));
    let name = class.name();
    match seen.min_by_key(|(steps, _)| *steps) {
        Some((steps, row)) => format!("{name}: {} in {steps} steps\n", row.name()),
        None => format!("{name}: {}\n", why_never(class).unwrap_or("not found with these faults")),
    }
}

fn listed(counts: impl Iterator<Item = (Class, usize)>) -> String {
    let counts: Vec<String> = counts.map(|(class, n)| format!("{} {n}", class.name())).collect();
    if counts.is_empty() { "-".to_owned() } else { counts.join(", ") }
}

fn counts_as_json(counts: impl Iterator<Item = (Class, usize)>) -> Value {
    Value::Object(counts.map(|(class, n)| (class.name().to_owned(), json!(n))).collect())
}

impl Row {
    fn name(&self) -> String {
        let faults: Vec<&str> = self.search.faults.iter().map(|fault| fault.info().name).collect();
        faults.join("+")
    }

    fn steps(&self) -> impl Iterator<Item = (Class, usize)> {
        self.traces.iter().map(|(class, trace)| (*class, trace.steps.len()))
    }

    fn describe(&self, runs: u64) -> String {
        let mut text =
            format!("{}  {}  {}\n", self.name(), self.search.scenario, listed(self.steps()));
        if let Some(MutantResult { same, runs: seen }) = &self.mutant {
            let seen = listed(seen.iter().copied());
            let _ = writeln!(text, "    clients of the mutant see: {same}");
            let _ = writeln!(text, "    in {runs} simulations: {seen}");
        }
        text
    }

    fn document(&self) -> Value {
        let mutant = self.mutant.as_ref();
        json!({
            "rules": self.name(),
            "scenario": self.search.scenario,
            "steps": counts_as_json(self.steps()),
            "code": mutant.map(|code| &code.same),
            "runs": mutant.map(|code| counts_as_json(code.runs.iter().copied())),
        })
    }
}

/// This build has no mutants.
#[cfg(not(feature = "mutants"))]
fn run_mutant(_: &FaultSearch, _: &[(Class, Trace)], _: u64) -> Option<MutantResult> {
    None
}

/// Runs the mutants of the searched faults. Returns `None` if a fault has no mutant.
#[cfg(feature = "mutants")]
fn run_mutant(search: &FaultSearch, traces: &[(Class, Trace)], runs: u64) -> Option<MutantResult> {
    use crate::mutants::bugs::{compare_histories, count_anomalies};

    let runs = count_anomalies(&search.faults, runs)?.into_iter().collect();
    let differs = traces.iter().find_map(|(class, trace)| {
        let what = compare_histories(trace).err()?;
        Some(format!("{}: {what}", class.name()))
    });
    let same = if traces.is_empty() { "-" } else { "the same" };
    Some(MutantResult { same: differs.unwrap_or_else(|| same.to_owned()), runs })
}
