//! The figures of docs/results.md: the commands that measure each, and how it is written.

mod catalogue;
pub mod drills;
mod markdown;
mod reading;

use std::io;
use std::process::Output;

use serde_json::Value;

pub use catalogue::FIGURES;
use markdown::Table;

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

/// Decides which flags of `conform results` select a figure.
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

    /// Passes each command line to `run`, and returns the figure's values.
    ///
    /// # Errors
    ///
    /// If a command fails, or does not have the verdict that the figure states.
    pub fn measure(&self, run: &dyn Fn(&str) -> io::Result<Output>) -> Result<Value, String> {
        let flags = if matches!(self.reader, Reader::Json(_)) { " --format json" } else { "" };
        let mut outputs = Vec::new();
        for command in self.commands {
            let failed = |what: String| format!("{command}: {what}; run that command to see why");
            let output = run(&format!("{command}{flags}")).map_err(|e| failed(e.to_string()))?;
            if !output.status.code().is_some_and(|code| self.exits.contains(&code)) {
                return Err(failed(output.status.to_string()));
            }
            outputs.push(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let values = match self.reader {
            Reader::Json(read) => reading::documents(&outputs).and_then(|all| read(&all)),
            Reader::Text(read) => read(&outputs.concat()),
            Reader::Words(words) => reading::numbers(&outputs.concat(), words).map(Value::from),
        };
        values.map_err(|what| format!("{}: {what}; run its commands to see why", self.name))
    }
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
    fn every_figure_has_a_one_line_form() {
        assert!(
            FIGURES.iter().all(|figure| !figure.total.is_empty() || !figure.sentence.is_empty())
        );
    }
}
