//! `cargo xtask core`: generates the core set, a few traces that cover every class of step.
//!
//! The set has three parts: paths that cover every class, counterexamples for the faults that those
//! paths do not expose, and walks under the rules of `klog serve`, which the name `shipped`
//! selects.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use klog_search::scenario::Scenario;
use klog_terminal::ticker;
use klog_trace::usage::print_error;
use serde::Serialize;

use crate::core_set::shipped::{self, SHIPPED};
use crate::core_set::{CoreSet, core_set};
use klog_conform::class::{Class, uncovered_values};
use klog_harness::budgets::default_scenarios;
use klog_harness::cli::shared::{
    Format, Threads, UNEXPECTED, complain, exit_after_output, print_document,
};
use klog_harness::files;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Cover only this scenario; repeatable. `shipped` stands for walks under klog's rules
    /// [default: the standard suite, and `shipped`].
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// The folder to write to. Other traces in it are deleted.
    #[arg(long, value_name = "FOLDER", default_value = "traces/core")]
    to: PathBuf,
    /// Write nothing; exit with 16 if a file would change.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    threads: Threads,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Debug, Serialize)]
struct Document {
    schema: &'static str,
    /// The number of transitions in each class of step that was reached.
    classes: BTreeMap<String, u64>,
    /// The number of possible cases. A case is a kind of action with one value of one condition,
    /// such as a fetch with an older leader epoch. `never` lists the cases that no step covers.
    values: usize,
    never: Vec<String>,
    traces: usize,
    steps: usize,
    bytes: usize,
    /// Files that were out of date.
    changed: Vec<String>,
    exit: u8,
}

pub fn run(args: &Args) -> u8 {
    let scenarios = match chosen_scenarios(&args.scenario) {
        Ok(scenarios) => scenarios,
        Err(what) => return complain(&what),
    };
    let has_shipped = args.scenario.is_empty() || args.scenario.iter().any(|name| name == SHIPPED);

    ticker::status(format!("classifying the edges of {} scenarios", scenarios.len()));
    let threads = args.threads.count();
    // `classes` counts the transitions of each class, and `paths` have a step of each. A fault that
    // behaves correctly on all those paths gets a counterexample, under its own name.
    let CoreSet { classes, ways: paths, untold: counterexamples } =
        if scenarios.is_empty() { CoreSet::default() } else { core_set(&scenarios, threads) };
    let shipped_traces = if has_shipped { shipped::traces(threads) } else { Vec::new() };

    // The files are `001.jsonl` and so on for the paths, and `klog-001.jsonl` for the walks.
    let shipped_traces =
        (1..).zip(shipped_traces).map(|(number, trace)| (format!("klog-{number:03}"), trace));
    let numbered = (1..).zip(&paths).map(|(number, path)| (format!("{number:03}"), path.trace()));
    let texts: BTreeMap<String, String> = numbered
        .chain(counterexamples)
        .chain(shipped_traces)
        .map(|(name, trace)| (format!("{name}.jsonl"), trace.to_text()))
        .collect();
    let changed = match sync_folder(&args.to, &texts, args.check) {
        Ok(changed) => changed,
        Err(what) => return complain(&what),
    };

    let exit = if args.check && !changed.is_empty() { UNEXPECTED } else { 0 };
    // `never` lists what no scenario reaches, such as one kind of step with a newer leader epoch.
    let (never, values) = uncovered_values(classes.keys());
    let document = Document {
        schema: "klog-conform-core/1",
        values,
        never,
        traces: texts.len(),
        // The header and the initial state take one line each.
        steps: texts.values().map(|text| text.lines().count() - 2).sum(),
        bytes: texts.values().map(String::len).sum(),
        changed,
        exit,
        classes: classes.iter().map(|(class, steps)| (class.to_string(), *steps)).collect(),
    };
    if exit != 0 {
        let to = args.to.display();
        print_error(&format!(
            "{to}: the core set is out of date; run `cargo xtask core --to {to}`"
        ));
    }
    exit_after_output(print(&document, &classes, args.format), exit)
}

/// The scenarios that these names select. `shipped` is not a scenario, and selects none.
fn chosen_scenarios(names: &[String]) -> Result<Vec<Scenario>, String> {
    if names.is_empty() {
        return Ok(default_scenarios());
    }
    names
        .iter()
        .filter(|name| *name != SHIPPED)
        .map(|name| klog_verify::names::scenario(name))
        .collect()
}

/// Makes the folder hold exactly these traces, and returns the files that changed. With `check`,
/// writes nothing and returns the files that would change.
pub fn sync_folder(
    folder: &Path,
    texts: &BTreeMap<String, String>,
    check: bool,
) -> Result<Vec<String>, String> {
    let failed = |e: io::Error| format!("{}: {e}; name another folder with --to", folder.display());
    if !check {
        fs::create_dir_all(folder).map_err(failed)?;
    }

    let mut changed = Vec::new();
    for old in files::find(&[folder.to_owned()]).unwrap_or_default() {
        let name = old.file_name().map(|name| name.to_string_lossy().into_owned());
        if name.is_some_and(|name| !texts.contains_key(&name)) {
            changed.push(old.display().to_string());
            if !check {
                fs::remove_file(&old).map_err(failed)?;
            }
        }
    }

    for (name, text) in texts {
        let path = folder.join(name);
        if fs::read(&path).is_ok_and(|old| old == text.as_bytes()) {
            continue;
        }
        changed.push(path.display().to_string());
        if !check {
            fs::write(&path, text).map_err(failed)?;
        }
    }
    Ok(changed)
}

fn print(document: &Document, classes: &BTreeMap<Class, u64>, format: Format) -> io::Result<()> {
    if format == Format::Json {
        return print_document(document);
    }
    let mut out = io::stdout().lock();
    let mut kinds: BTreeMap<&str, (usize, u64)> = BTreeMap::new();
    for (class, steps) in classes {
        let (classes_of_kind, steps_of_kind) = kinds.entry(class.kind()).or_default();
        *classes_of_kind += 1;
        *steps_of_kind += steps;
    }
    for (kind, (count, steps)) in kinds {
        writeln!(out, "{kind}  {count} classes  {steps} steps")?;
    }
    for never in &document.never {
        writeln!(out, "never  {never}")?;
    }

    let Document { values, never, traces, steps, bytes, changed, .. } = document;
    let reached = classes.len();
    let never = never.len();
    writeln!(
        out,
        "{reached} classes reached; {never} of the {values} values that define them never \
         occur\n{traces} traces, {steps} steps, {bytes} bytes; {} files changed",
        changed.len()
    )?;
    out.flush()
}
