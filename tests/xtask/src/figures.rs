//! The figures of docs/results.md: the commands that measure each, and how it is written.
//!
//! A *figure* is a sentence or a table in that page. Measuring it runs its commands, and reads
//! their output into *values*, a JSON document from which its templates are filled.

mod catalogue;
pub mod drills;
mod markdown;
mod reading;

use std::path::Path;
use std::process::Output;
use std::{fs, io};

use klog_trace::usage::print_error;
use serde_json::Value;

pub use catalogue::FIGURES;
use markdown::Table;

/// Runs a command line.
type Run<'a> = dyn Fn(&str) -> io::Result<Output> + 'a;

/// A result that can be measured and written to the page.
#[derive(Debug)]
pub struct Figure {
    /// The HTML comments in the page use this to name the figure.
    pub name: &'static str,
    /// The command lines to run, each of `check`, `conform` or `cargo`.
    pub commands: &'static [&'static str],
    /// When it is measured.
    pub kind: Kind,
    /// The exit codes with which the commands have the verdict that the figure states.
    exits: &'static [i32],
    reader: Reader,
    /// The template ([`Figure::fill`]) of the sentence above the table; may be empty.
    sentence: &'static str,
    /// The template of the figure's one-line form. If it is empty, `sentence` is used instead.
    total: &'static str,
    table: Option<Table>,
}

/// Decides which flags of `cargo xtask results` select a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A count, which is the same in every run.
    Count,
    /// A count that is slow or needs other programs, and is measured only with `--long`.
    Long,
    /// A timing, which `--check` skips.
    Time,
    /// A run on real clusters. It needs `--long`, and `--check` skips it.
    Clusters,
}

/// Turns the commands' output into the values of the templates.
#[derive(Clone, Copy, Debug)]
enum Reader {
    /// Gets the document that each command prints with `--format json`.
    Json(fn(&[Value]) -> Result<Value, String>),
    /// Gets all that the commands print.
    Text(fn(&str) -> Result<Value, String>),
    /// The values are the [`reading::numbers`] in these words.
    Words(&'static str),
}

impl Figure {
    /// The figure with exactly this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        FIGURES.iter().find(|figure| figure.name == name)
    }

    /// Passes each command line to `run`, and returns the figure's values. If there is a folder of
    /// `finished` commands, each output is kept there, and one that is there already is used.
    ///
    /// # Errors
    ///
    /// If a command fails, or does not have the verdict that the figure states.
    pub fn measure(&self, run: &Run<'_>, finished: Option<&Path>) -> Result<Value, String> {
        let mut outputs = Vec::new();
        for (number, command) in (1..).zip(self.commands) {
            let measure = || self.output(command, run);
            outputs.push(match finished {
                Some(folder) => once(&folder.join(format!("{number}.txt")), measure)?,
                None => measure()?,
            });
        }

        let values = match self.reader {
            Reader::Json(read) => {
                reading::documents(&outputs).and_then(|documents| read(&documents))
            }
            Reader::Text(read) => read(&outputs.concat()),
            Reader::Words(words) => reading::numbers(&outputs.concat(), words).map(Value::from),
        };
        values.map_err(|what| format!("{}: {what}; run its commands to see why", self.name))
    }

    fn output(&self, command: &str, run: &Run<'_>) -> Result<String, String> {
        let flags = if matches!(self.reader, Reader::Json(_)) { " --format json" } else { "" };
        let failed = |what: String| format!("{command}: {what}; run that command to see why");
        let output = run(&format!("{command}{flags}")).map_err(|e| failed(e.to_string()))?;
        if !output.status.code().is_some_and(|code| self.exits.contains(&code)) {
            return Err(failed(output.status.to_string()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Returns the output that an interrupted run has left in `file`, or else measures and stores it.
fn once(file: &Path, measure: impl FnOnce() -> Result<String, String>) -> Result<String, String> {
    let path = file.display();
    if let Ok(output) = fs::read_to_string(file) {
        print_error(&format!("using {path} of an earlier run; delete it to measure again"));
        return Ok(output);
    }
    let output = measure()?;
    let partial = file.with_extension("partial");
    fs::create_dir_all(file.parent().unwrap_or(file))
        .and_then(|()| fs::write(&partial, &output))
        .and_then(|()| fs::rename(&partial, file))
        .map_err(|error| format!("{path}: {error}; make its folder writable"))?;
    Ok(output)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_total_aggregates_the_rows_of_its_table() {
        let run = |n: u64| {
            json!({
                "edges": {"executed": n}, "model_states": 5, "differences": 0,
                "edges_per_second": n,
            })
        };
        let documents = json!([{"runs": [run(900), run(300)]}]);
        let total = |name| Figure::named(name).unwrap().one_line(&documents);
        assert!(total("edges --all").starts_with("**1,200 transitions** of 2 scenarios (10 "));
        assert!(total("edges --threads 1").starts_with("300 to 900 "));
    }

    #[test]
    fn an_interrupted_figure_resumes_at_the_command_that_did_not_finish() {
        let figure = Figure {
            commands: &["echo 1 and", "echo 2 apples"],
            reader: Reader::Words("# and # apples"),
            ..*Figure::named("actor_model").unwrap()
        };
        let folder = tempfile::tempdir().unwrap();
        let without = |failing: &str| {
            let run = |line: &str| {
                let line = if line == failing { "echo 3 apples; false" } else { line };
                std::process::Command::new("sh").args(["-c", line]).output()
            };
            figure.measure(&run, Some(folder.path()))
        };
        without("echo 2 apples").unwrap_err();
        assert_eq!(without("echo 1 and").unwrap(), json!([1, 2]));
    }

    #[test]
    fn every_figure_has_a_one_line_form() {
        assert!(
            FIGURES.iter().all(|figure| !figure.total.is_empty() || !figure.sentence.is_empty())
        );
    }
}
