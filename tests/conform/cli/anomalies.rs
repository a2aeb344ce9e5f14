//! `conform anomalies`: what clients see go wrong, in the model and on the real code.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::PathBuf;

use klog_conform::anomalies::broken::{Broken, why_never};
use klog_conform::anomalies::judge::{Anomaly, Class};
use klog_conform::anomalies::traces::{Seen, Trouble, see};
use klog_conform::files;
use klog_model::fault::Fault;
use klog_trace::Trace;
use klog_trace::usage::say;
use serde_json::{Value, json};

use super::common::print_document;
use super::{DIFFERS, Format, USAGE, complain, edges, find, printed};

/// Exit code of a trace with a step that is not possible.
const NO_REPLAY: u8 = 18;

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Anomalies {
    /// Trace files, or folders of them; without any, every committed trace.
    traces: Vec<PathBuf>,
    /// Instead, for each rule that can be broken: what clients see then, and after how few steps.
    #[arg(long, conflicts_with = "traces")]
    broken: bool,
    /// Of these rules alone, as `check list faults` prints them; may be given several times.
    #[arg(long, value_name = "NAME", requires = "broken")]
    fault: Vec<String>,
    /// In this scenario (`check list scenarios`), and not where the suite looks for each.
    #[arg(long, value_name = "NAME", requires = "broken")]
    scenario: Option<String>,
    /// How many states to look at for each, with what clients have seen by then.
    #[arg(long, value_name = "N", requires = "broken", default_value_t = 400_000)]
    places: usize,
    /// With the feature `mutants`: how often the code with the same mistake runs by itself.
    #[arg(long, value_name = "N", requires = "broken", default_value_t = 200)]
    runs: u64,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Anomalies) -> u8 {
    let done = if wanted.broken { of_rules(wanted) } else { of_traces(wanted) };
    match done {
        Ok(exit) => exit,
        Err(what) => complain(&what),
    }
}

/// The names of these, or a dash.
fn names(anomalies: &[Anomaly]) -> String {
    let names: Vec<&str> = anomalies.iter().map(|anomaly| anomaly.class.name()).collect();
    if names.is_empty() { "-".to_owned() } else { names.join(", ") }
}

fn of_traces(wanted: &Anomalies) -> Result<u8, String> {
    let (mut text, mut rows, mut exit, mut shown) = (String::new(), Vec::new(), 0, 0);
    for path in find(&wanted.traces)? {
        let trace = files::read(&path)?;
        let (path, steps) = (path.display(), trace.steps.len());
        let Seen { model, code } = match see(&trace) {
            Ok(seen) => seen,
            Err(trouble) => {
                say(&format!("{path}: {trouble}"));
                exit = exit.max(match trouble {
                    Trouble::UnknownRule(_) => USAGE,
                    Trouble::NotPossible(_) => NO_REPLAY,
                    Trouble::Differs(_) => DIFFERS,
                });
                continue;
            }
        };
        if let Some(anomaly) = unexpected(&trace, &model, &code) {
            say(&format!("{path}: {anomaly}"));
            exit = exit.max(DIFFERS);
        }
        shown += usize::from(!model.is_empty());
        let _ = writeln!(text, "{path}  {steps} steps  {}", names(&model));
        for anomaly in &model {
            let _ = writeln!(text, "    {anomaly}");
        }
        let told = |of: &[Anomaly]| {
            let told = of.iter().map(|a| (a.class.name().to_owned(), json!(a.to_string())));
            Value::Object(told.collect())
        };
        let row = json!({
            "trace": path.to_string(), "faults": trace.header.faults, "steps": steps,
            "model": told(&model), "code": told(&code),
        });
        rows.push(row);
    }
    let _ = writeln!(text, "{} traces, clients of {shown} see an anomaly", rows.len());
    let document = json!({"schema": "klog-conform-anomalies/1", "traces": rows, "exit": exit});
    Ok(printed(print(wanted.format, &text, &document), exit))
}

/// What clients see where every rule is right.
fn unexpected<'a>(trace: &Trace, model: &'a [Anomaly], code: &'a [Anomaly]) -> Option<&'a Anomaly> {
    let of_model = if trace.header.faults.is_empty() { model } else { &[] };
    code.iter().chain(of_model).next()
}

/// A broken rule, and what clients see of it.
struct Row {
    broken: Broken,
    /// The shortest way to each class.
    ways: Vec<(Class, Trace)>,
    on_code: Option<OnCode>,
}

/// What clients see of real code with the same mistake.
struct OnCode {
    /// Whether it is the same along the shortest ways, or what is not.
    same: String,
    /// In how many runs by itself each class was seen.
    runs: Vec<(Class, usize)>,
}

fn of_rules(wanted: &Anomalies) -> Result<u8, String> {
    let mut faults = edges::faults(&wanted.fault)?;
    if faults.is_empty() {
        faults = Fault::ALL.to_vec();
    }
    let scenario = wanted.scenario.as_deref().map(edges::scenario).transpose()?;
    let scenario = scenario.map(|known| known.name);
    let mut rows = Vec::new();
    for fault in faults {
        let broken = Broken::of(fault);
        let broken = Broken { scenario: scenario.unwrap_or(broken.scenario), ..broken };
        let ways = broken.ways(&Class::ALL.map(|(class, _)| class), wanted.places);
        let on_code = on_code(&broken, &ways, wanted.runs);
        let row = Row { broken, ways, on_code };
        // Each at once: the next one may take a while.
        if wanted.format == Format::Human
            && let Err(e) = print(wanted.format, &row.told(wanted.runs), &Value::Null)
        {
            return Ok(printed(Err(e), 0));
        }
        rows.push(row);
    }
    let classes: String = Class::ALL.iter().map(|(class, _)| first(*class, &rows)).collect();
    let seen = rows.iter().filter(|row| !row.ways.is_empty()).count();
    let text = format!("\n{classes}\n{} rules, clients see that {seen} are broken\n", rows.len());
    let documents: Vec<Value> = rows.iter().map(Row::document).collect();
    let document = json!({"schema": "klog-conform-broken/1", "rules": documents, "exit": 0});
    Ok(printed(print(wanted.format, &text, &document), 0))
}

/// The rule with which a class takes the fewest steps, the first of several; or why there is none.
fn first(class: Class, rows: &[Row]) -> String {
    let steps = |row: &Row| Some(row.ways.iter().find(|way| way.0 == class)?.1.steps.len());
    let seen = rows.iter().filter_map(|row| Some((steps(row)?, row)));
    let name = class.name();
    match seen.min_by_key(|(steps, _)| *steps) {
        Some((steps, row)) => format!("{name}: {} in {steps} steps\n", row.name()),
        None => format!("{name}: {}\n", why_never(class).unwrap_or("by none of these rules")),
    }
}

/// Counts by class as text, or a dash.
fn listed(counts: impl Iterator<Item = (Class, usize)>) -> String {
    let counts: Vec<String> = counts.map(|(class, n)| format!("{} {n}", class.name())).collect();
    if counts.is_empty() { "-".to_owned() } else { counts.join(", ") }
}

fn map(counts: impl Iterator<Item = (Class, usize)>) -> Value {
    Value::Object(counts.map(|(class, n)| (class.name().to_owned(), json!(n))).collect())
}

impl Row {
    fn name(&self) -> String {
        let faults: Vec<&str> = self.broken.faults.iter().map(|fault| fault.info().name).collect();
        faults.join("+")
    }

    fn steps(&self) -> impl Iterator<Item = (Class, usize)> {
        self.ways.iter().map(|(class, trace)| (*class, trace.steps.len()))
    }

    fn told(&self, runs: u64) -> String {
        let mut text =
            format!("{}  {}  {}\n", self.name(), self.broken.scenario, listed(self.steps()));
        if let Some(OnCode { same, runs: seen }) = &self.on_code {
            let seen = listed(seen.iter().copied());
            let _ = writeln!(text, "    clients of the code with the same mistake see: {same}");
            let _ = writeln!(text, "    in {runs} runs by itself: {seen}");
        }
        text
    }

    fn document(&self) -> Value {
        let on_code = self.on_code.as_ref();
        json!({
            "rules": self.name(),
            "scenario": self.broken.scenario,
            "steps": map(self.steps()),
            "code": on_code.map(|code| &code.same),
            "runs": on_code.map(|code| map(code.runs.iter().copied())),
        })
    }
}

/// `None` if the code has no place for the mistake, or was built without mistakes.
#[cfg(not(feature = "mutants"))]
fn on_code(_: &Broken, _: &[(Class, Trace)], _: u64) -> Option<OnCode> {
    None
}

/// `None` if the code has no place for the mistake.
#[cfg(feature = "mutants")]
fn on_code(broken: &Broken, ways: &[(Class, Trace)], runs: u64) -> Option<OnCode> {
    use klog_conform::anomalies::mistaken::{sees_the_same, simulate};

    let runs = simulate(&broken.faults, runs)?.into_iter().collect();
    let differs = ways.iter().find_map(|(class, trace)| {
        let what = sees_the_same(trace).err()?;
        Some(format!("{}: {what}", class.name()))
    });
    let same = if ways.is_empty() { "-" } else { "the same" };
    Some(OnCode { same: differs.unwrap_or_else(|| same.to_owned()), runs })
}

fn print(format: Format, text: &str, document: &Value) -> io::Result<()> {
    if format == Format::Json {
        return print_document(document);
    }
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}
