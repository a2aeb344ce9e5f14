//! `conform results`: measures the figures that are marked in a Markdown page, and updates the
//! page.

use std::env::current_exe;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::builder::PossibleValuesParser;
use klog_search::text::thousands;
use klog_terms::usage::print_error;
use serde_json::Value;

use super::{UNEXPECTED, complain, exit_after_output, print_text};

const OPEN: &str = "<!-- conform ";
const TOTAL: &str = ": total";
const END: &str = "<!-- end -->";

/// Stands for a temporary folder that the commands of one figure share.
const FOLDER: &str = "RUNS";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The page to update.
    #[arg(value_name = "FILE", default_value = "docs/results.md")]
    page: PathBuf,
    /// Measure only the figures whose name contains this text.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    only: String,
    /// Include `edges --all`, which takes up to half an hour.
    #[arg(long)]
    long: bool,
    /// Write nothing; name the figures that are out of date and exit with 16. Skips timings.
    #[arg(long)]
    check: bool,
    /// Measure one figure and print it in full, instead of updating a page.
    #[arg(long, value_name = "FIGURE", conflicts_with_all = ["page", "only", "check"])]
    #[arg(value_parser = PossibleValuesParser::new(FIGURES.iter().map(|figure| figure.name)))]
    print: Option<String>,
}

pub fn run(args: &Args) -> u8 {
    let result = match args.print.as_deref().and_then(figure_named) {
        Some(figure) => measure(figure)
            .map(|documents| exit_after_output(print_text(&figure.full(&documents)), 0)),
        None => update(args),
    };
    result.unwrap_or_else(|error| complain(&error))
}

/// Measures the selected figures and updates or checks the page. Returns the exit code.
fn update(args: &Args) -> Result<u8, String> {
    let path = args.page.display();
    let in_page = |error: String| format!("{path}: {error}");
    let mut page = fs::read_to_string(&args.page)
        .map_err(|e| format!("{path}: {e}; name the page, or go to the root of the project"))?;
    let mut exit = 0;
    for figure in select(args, &marks(&page).map_err(in_page)?)? {
        let documents = measure(figure)?;
        let mut updated = page.clone();
        // Update the marks in reverse order, so that the byte ranges of the remaining ones stay
        // valid.
        for mark in marks(&page)?.into_iter().rev().filter(|mark| mark.name == figure.name) {
            let text = if mark.is_total {
                figure.one_line(&documents)
            } else {
                format!("\n{}\n", figure.full(&documents))
            };
            updated.replace_range(mark.body, &text);
        }
        if updated == page {
            continue;
        }
        if args.check {
            let long = if figure.kind == Kind::Long { " --long" } else { "" };
            print_error(&format!(
                "{path}: `{}` is out of date; run `conform results{long}`",
                figure.name
            ));
            exit = UNEXPECTED;
        } else {
            // Write now: the next figure may take minutes, and may fail.
            page = updated;
            fs::write(&args.page, &page)
                .map_err(|e| format!("{path}: {e}; name a page that can be written"))?;
        }
    }
    Ok(exit)
}

/// Returns the figures that appear in the page and that the command-line flags select.
fn select(args: &Args, marks: &[Mark]) -> Result<Vec<&'static Figure>, String> {
    let mut figures: Vec<_> = FIGURES.iter().filter(|it| it.name.contains(&args.only)).collect();
    let Some(&Figure { name, .. }) = figures.first().copied() else {
        return Err(format!("`{}` is in none of: {}", args.only, figure_names()));
    };
    figures.retain(|figure| marks.iter().any(|mark| mark.name == figure.name));
    if figures.is_empty() {
        let path = args.page.display();
        let name = if args.only.is_empty() { "FIGURE" } else { name };
        return Err(format!("{path}: no mark to update; add the lines {OPEN}{name} --> and {END}"));
    }
    figures.retain(|figure| match figure.kind {
        Kind::Count => true,
        Kind::Long => args.long,
        Kind::Time => !args.check,
    });
    if figures.is_empty() {
        print_error("nothing was measured: `edges --all` needs --long, and --check skips timings");
    }
    Ok(figures)
}

/// A figure's position in the page.
struct Mark {
    name: &'static str,
    is_total: bool,
    /// The byte range of the text between the opening HTML comment and [`END`].
    body: Range<usize>,
}

/// Finds the HTML comments that mark the figures in a page. An unknown figure name is an error,
/// because a misspelled figure would silently go stale.
fn marks(page: &str) -> Result<Vec<Mark>, String> {
    let (mut marks, mut start) = (Vec::new(), 0);
    for (number, line) in (1..).zip(page.split_inclusive('\n')) {
        start += line.len();
        let label = line.trim_end().strip_suffix("-->").and_then(|line| line.split_once(OPEN));
        let Some(label) = label.map(|(_, label)| label.trim()) else { continue };
        let figure = figure_named(label.strip_suffix(TOTAL).unwrap_or(label)).ok_or_else(|| {
            format!("line {number}: unknown figure `{label}`; use one of: {}", figure_names())
        })?;
        let body = page[start..].split_once(END).filter(|(body, _)| !body.contains(OPEN));
        let (body, _) =
            body.ok_or_else(|| format!("line {number}: the mark is not closed; add {END}"))?;
        let is_total = label.ends_with(TOTAL);
        marks.push(Mark { name: figure.name, is_total, body: start..start + body.len() });
    }
    Ok(marks)
}

fn figure_named(name: &str) -> Option<&'static Figure> {
    FIGURES.iter().find(|figure| figure.name == name)
}

fn figure_names() -> String {
    FIGURES.iter().map(|figure| figure.name).collect::<Vec<_>>().join(", ")
}

/// Runs a figure's commands and returns the list of their JSON documents.
fn measure(figure: &Figure) -> Result<Value, String> {
    print_error(&format!("conform {}", figure.name));
    let folder = tempfile::tempdir().map_err(|e| format!("a temporary folder: {e}"))?;
    let documents = figure.commands.iter().map(|command| run_command(command, folder.path()));
    documents.collect::<Result<Vec<Value>, String>>().map(Value::Array)
}

/// Runs this program with `command` and parses its output.
fn run_command(command: &str, folder: &Path) -> Result<Value, String> {
    let failed = |what: String| format!("conform {command}: {what}; run that command to see why");
    let mut conform = Command::new(current_exe().map_err(|e| failed(e.to_string()))?);
    for word in command.split_whitespace() {
        if word == FOLDER {
            conform.arg(folder)
        } else {
            conform.arg(word)
        };
    }
    let conform = conform.args(["--format", "json"]).stderr(Stdio::inherit());
    let output = conform.output().map_err(|e| failed(e.to_string()))?;
    if !output.status.success() {
        return Err(failed(output.status.to_string()));
    }
    if output.stdout.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&output.stdout).map_err(|e| failed(e.to_string()))
}

/// A result that can be measured and written to the page.
struct Figure {
    /// The command that shows the figure. The HTML comments in the page use it to name the figure.
    name: &'static str,
    /// The commands to run; each prints one JSON document.
    commands: &'static [&'static str],
    kind: Kind,
    /// The template ([`Figure::fill`]) of the sentence above the table; may be empty.
    sentence: &'static str,
    /// The template of the figure's one-line form. If it is empty, `sentence` is used instead.
    total: &'static str,
    table: Option<Table>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A count, which is the same in every run.
    Count,
    /// A count that is slow to compute, and is measured only with `--long`.
    Long,
    /// A timing, which `--check` skips.
    Time,
}

/// One row for each entry of a JSON array.
struct Table {
    /// The JSON pointer of the array.
    list: &'static str,
    /// Each column's heading, and the JSON pointer of its value in an entry.
    columns: &'static [(&'static str, &'static str)],
    /// Whether to add a row of column sums.
    sums: bool,
}

impl Figure {
    /// The sentence and the table, separated by an empty line.
    fn full(&self, documents: &Value) -> String {
        let sentence =
            (!self.sentence.is_empty()).then(|| self.fill(self.sentence, documents) + "\n");
        let table = self.table.as_ref().map(|table| table.render(documents));
        sentence.into_iter().chain(table).collect::<Vec<_>>().join("\n")
    }

    fn one_line(&self, documents: &Value) -> String {
        self.fill(if self.total.is_empty() { self.sentence } else { self.total }, documents) + "\n"
    }

    /// Fills in a template. `{/0/steps}` is a JSON pointer into the list of documents; `{rows}`,
    /// `{sum /steps}` and `{range /steps}` aggregate over the rows of the table.
    fn fill(&self, template: &str, documents: &Value) -> String {
        let entries = self.table.as_ref().map_or(&[][..], |table| table.entries(documents));
        let mut parts = template.split(['{', '}']);
        let mut text = parts.next().unwrap_or_default().to_owned();
        while let (Some(placeholder), Some(rest)) = (parts.next(), parts.next()) {
            text += &match placeholder.split_once(' ') {
                Some(("sum", at)) => thousands(column(entries, at).sum()),
                Some(("range", at)) => {
                    let ends = [column(entries, at).min(), column(entries, at).max()];
                    ends.map(|end| thousands(end.unwrap_or_default())).join(" to ")
                }
                None if placeholder == "rows" => entries.len().to_string(),
                _ => format_value(documents, placeholder),
            };
            text += rest;
        }
        text
    }
}

impl Table {
    fn entries<'a>(&self, documents: &'a Value) -> &'a [Value] {
        documents.pointer(self.list).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    fn render(&self, documents: &Value) -> String {
        let entries = self.entries(documents);
        let is_name =
            |at: &str| entries.iter().any(|e| e.pointer(at).is_some_and(Value::is_string));
        let sum = |at: &str| column(entries, at).sum();
        let line = |cell: &dyn Fn(&str, &str) -> String| {
            let cells = self.columns.iter().map(|(name, at)| cell(name, at));
            format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
        };
        let mut lines = vec![
            line(&|name, _| name.to_owned()),
            line(&|_, at| if is_name(at) { "---" } else { "--:" }.to_owned()),
        ];
        lines.extend(entries.iter().map(|entry| line(&|_, at| format_value(entry, at))));
        if self.sums {
            let all = |at: &str| if is_name(at) { "all".to_owned() } else { thousands(sum(at)) };
            lines.push(line(&|_, at| all(at)));
        }
        lines.concat()
    }
}

fn column(entries: &[Value], pointer: &str) -> impl Iterator<Item = u64> {
    entries.iter().map(move |entry| {
        let count = entry.pointer(pointer).and_then(Value::as_u64);
        count.unwrap_or_else(|| panic!("no count at {pointer} of the command's output"))
    })
}

/// The value at a JSON pointer, formatted for Markdown.
fn format_value(document: &Value, pointer: &str) -> String {
    match document.pointer(pointer) {
        Some(Value::String(name)) => format!("`{name}`"),
        Some(Value::Number(number)) => match number.as_u64() {
            Some(count) => thousands(count),
            None => format!("{:.2}", number.as_f64().unwrap_or_default()),
        },
        other => panic!("unexpected {other:?} at {pointer} of the command's output"),
    }
}

const FIGURES: &[Figure] = &[
    Figure {
        name: "edges --all",
        commands: &["edges --all"],
        kind: Kind::Long,
        sentence: "",
        total: "**{sum /edges/executed} transitions** of {rows} scenarios ({sum /model_states} \
                states) run on the implementation: {sum /differences} differences.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("steps", "/edges/executed"),
                ("differences", "/differences"),
                ("states", "/model_states"),
                ("with the code's protocol state", "/core_states"),
                ("with its full state", "/product_states"),
            ],
            sums: true,
        }),
    },
    Figure {
        name: "crash-points",
        commands: &["crash-points"],
        kind: Kind::Count,
        sentence: "{/0/traces} traces, {/0/moments} crash points, **{/0/recoveries} recoveries**: \
                   {/0/wrong} failed.",
        total: "",
        table: None,
    },
    Figure {
        name: "cover",
        commands: &["cover"],
        kind: Kind::Count,
        sentence: "",
        total: "{sum /traces} traces cover {sum /edges} transitions in {sum /steps} steps (lower \
                bound {sum /least_steps}): {sum /differences} differences.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("edges", "/edges"),
                ("traces", "/traces"),
                ("steps", "/steps"),
                ("lower bound", "/least_steps"),
                ("ratio", "/ratio"),
                ("differences", "/differences"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "core --check",
        commands: &["core --check"],
        kind: Kind::Count,
        sentence: "{/0/traces} traces, {/0/steps} steps, {/0/bytes} bytes.",
        total: "",
        table: None,
    },
    Figure {
        name: "corrupt",
        commands: &["corrupt"],
        kind: Kind::Count,
        sentence: "**{/0/refused_percent} %** of the changed fields are rejected, and \
                   **{/0/untrue_refused_percent} %** of all invalid changes.",
        total: "",
        table: Some(Table {
            list: "/0/rows",
            columns: &[
                ("change", "/change"),
                ("changes", "/changes"),
                ("rejected by the parser", "/refused_when_read"),
                ("by the replay", "/refused_by_replay"),
                ("by the header", "/refused_by_header"),
                ("accepted", "/accepted"),
                ("of these still valid", "/true_as_well"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "simulate --runs 8000 --accept",
        commands: &["simulate --runs 8000 --accept"],
        kind: Kind::Count,
        sentence: "**{/0/runs} runs, {/0/events} events, {/0/refused} rejected.**",
        total: "",
        table: None,
    },
    Figure {
        name: "accept RUNS --controls",
        commands: &["simulate --runs 14 --steps 60 --out RUNS", "accept RUNS --controls"],
        kind: Kind::Count,
        sentence: "Of {/1/controls/changes} single changes to the logs of {/1/runs} runs, the \
                   parser rejects {/1/controls/unreadable} and the model {/1/controls/refused}.",
        total: "",
        table: None,
    },
    Figure {
        name: "simulate --runs 14 --coverage",
        commands: &[
            "simulate --runs 14 --steps 250 --coverage",
            "simulate --runs 14 --steps 1000 --coverage",
            "simulate --runs 14 --steps 5000 --coverage",
        ],
        kind: Kind::Count,
        sentence: "",
        total: "In {/2/blind/steps} steps, a random schedule covers {/2/blind/of_core_set} of the \
                core set's {/2/core_set} classes, a guided one {/2/guided/of_core_set}.",
        table: Some(Table {
            list: "",
            columns: &[
                ("steps", "/blind/steps"),
                ("classes, random", "/blind/classes"),
                ("guided", "/guided/classes"),
                ("classes of the core set", "/core_set"),
                ("random", "/blind/of_core_set"),
                ("guided", "/guided/of_core_set"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "edges --threads 1",
        commands: &["edges --threads 1 --scenario three-lag --scenario clock-jump"],
        kind: Kind::Time,
        sentence: "",
        total: "{range /edges_per_second} transitions a second on one thread.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("steps executed", "/executions"),
                ("seconds", "/seconds"),
                ("edges a second", "/edges_per_second"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "edges --threads 2 --memo",
        commands: &["edges --threads 2 --memo"],
        kind: Kind::Time,
        sentence: "",
        total: "{range /edges_per_second} transitions a second on two threads with `--memo`.",
        table: Some(Table {
            list: "/0/runs",
            columns: &[
                ("scenario", "/scenario"),
                ("edges", "/edges/executed"),
                ("differences", "/differences"),
                ("cache misses", "/executions"),
                ("edges a second", "/edges_per_second"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "cover --threads 1",
        commands: &[
            "cover --threads 1 --scenario fast-failover --disk memory",
            "cover --threads 1 --scenario min-isr --disk memory",
            "cover --threads 1 --scenario fast-failover --disk files",
            "cover --threads 1 --scenario min-isr --disk files",
        ],
        kind: Kind::Time,
        sentence: "",
        total: "{/1/runs/0/steps_per_second} steps a second in memory and \
                {/3/runs/0/steps_per_second} on files ({/1/runs/0/scenario}, one thread).",
        table: Some(Table {
            list: "",
            columns: &[
                ("disk", "/runs/0/disk"),
                ("scenario", "/runs/0/scenario"),
                ("steps", "/runs/0/executions"),
                ("steps a second", "/runs/0/steps_per_second"),
            ],
            sums: false,
        }),
    },
    Figure {
        name: "simulate --accept",
        commands: &[
            "simulate --runs 1 --seed 5 --steps 20000 --bound min_isr=2 --accept",
            "simulate --runs 1 --seed 5 --steps 200000 --bound min_isr=2 --accept",
        ],
        kind: Kind::Time,
        sentence: "",
        total: "{range /judged_per_second} events validated a second.",
        table: Some(Table {
            list: "",
            columns: &[("events", "/events"), ("validated a second", "/judged_per_second")],
            sums: false,
        }),
    },
];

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
        let total = |name| figure_named(name).unwrap().one_line(&documents);
        assert!(total("edges --all").starts_with("**1,200 transitions** of 2 scenarios (10 "));
        assert!(total("edges --threads 1").starts_with("300 to 900 "));
    }

    #[test]
    fn every_figure_has_a_one_line_form() {
        assert!(FIGURES.iter().all(|it| !it.total.is_empty() || !it.sentence.is_empty()));
    }
}
