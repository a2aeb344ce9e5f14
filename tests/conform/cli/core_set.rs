//! `conform core`: few traces that show every class of step.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use klog_conform::class::{Class, never};
use klog_conform::core_set::{CoreSet, core_set};
use klog_conform::files;
use klog_model::scenario::{Scenario, standard};
use klog_trace::usage::say;
use serde::Serialize;

use super::common::{Threads, print_document};
use super::{Format, UNEXPECTED, complain, edges, printed};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Look at this scenario alone; may be given several times. Without any, the standard suite's.
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// The folder of the core set.
    #[arg(long, value_name = "FOLDER", default_value = "traces/core")]
    to: PathBuf,
    /// Write nothing; say what would change, and exit with 16 if anything does.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    threads: Threads,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Debug, Serialize)]
struct Document {
    schema: &'static str,
    /// Every class that is reached, in words, with how many steps are of it.
    classes: BTreeMap<String, u64>,
    /// Of what steps are decided by, how many values there are, and those that never occur.
    values: usize,
    never: Vec<String>,
    traces: usize,
    steps: usize,
    bytes: usize,
    /// Files that are not what they should be.
    changed: Vec<String>,
    exit: u8,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Args) -> u8 {
    let scenarios = match of_suite_or(&wanted.scenario) {
        Ok(scenarios) => scenarios,
        Err(what) => return complain(&what),
    };
    let CoreSet { classes, ways, untold } = core_set(&scenarios, wanted.threads.count());
    let numbered = (1..).zip(&ways).map(|(number, way)| (format!("{number:03}"), way.trace()));
    let texts: BTreeMap<String, String> = numbered
        .chain(untold)
        .map(|(name, trace)| (format!("{name}.jsonl"), trace.to_text()))
        .collect();
    let changed = match renew(&wanted.to, &texts, wanted.check) {
        Ok(changed) => changed,
        Err(what) => return complain(&what),
    };
    let exit = if wanted.check && !changed.is_empty() { UNEXPECTED } else { 0 };
    let (never, values) = never(classes.keys());
    let document = Document {
        schema: "klog-conform-core/1",
        values,
        never,
        traces: texts.len(),
        // One line of each is its header, one its start.
        steps: texts.values().map(|text| text.lines().count() - 2).sum(),
        bytes: texts.values().map(String::len).sum(),
        changed,
        exit,
        classes: classes.iter().map(|(class, steps)| (class.to_string(), *steps)).collect(),
    };
    if exit != 0 {
        let to = wanted.to.display();
        say(&format!("{to}: not the core set; `conform core --to {to}` writes it anew"));
    }
    printed(print(&document, &classes, wanted.format), exit)
}

fn of_suite_or(names: &[String]) -> Result<Vec<Scenario>, String> {
    if names.is_empty() {
        return Ok(standard());
    }
    edges::scenarios(names)
}

/// Makes the folder hold these files and no other trace; returns those that were not so. To check
/// changes nothing.
pub fn renew(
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
        let (count, all) = kinds.entry(class.kind()).or_default();
        (*count, *all) = (*count + 1, *all + steps);
    }
    for (kind, (count, steps)) in kinds {
        writeln!(out, "{kind}  {count} classes  {steps} steps")?;
    }
    for never in &document.never {
        writeln!(out, "never  {never}")?;
    }
    let Document { values, never, traces, steps, bytes, changed, .. } = document;
    let (reached, never) = (classes.len(), never.len());
    writeln!(
        out,
        "{reached} classes are reached; of {values} values that they are decided by {never} never \
         occur\n{traces} traces, {steps} steps, {bytes} bytes; {} files changed",
        changed.len()
    )?;
    out.flush()
}
