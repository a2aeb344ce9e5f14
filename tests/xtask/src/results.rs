//! `cargo xtask results`: measures the figures that are marked in a Markdown page, and updates the
//! page.
//!
//! A *mark* is a pair of HTML comments in the page, between which the figure is written. A slow
//! figure keeps the output of its *finished* commands in a folder, so that an interrupted run can
//! resume.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::{env, fs, io};

use clap::builder::PossibleValuesParser;
use klog_check::cli::invocation::IS_RELEASE;
use klog_trace::usage::print_error;
use serde_json::Value;

use crate::figures::{FIGURES, Figure, Kind, drills};
use klog_harness::cli::shared::{UNEXPECTED, complain, exit_after_output, print_text};

const PAGE: &str = "docs/results.md";
/// Holds the output of the finished commands of slow figures.
const FINISHED: &str = "target/results";

// A mark is `OPEN`, a figure's name, `TOTAL` for its one-line form, and `-->`. `END` closes it.
const OPEN: &str = "<!-- figure ";
const TOTAL: &str = ": total";
const END: &str = "<!-- end -->";

/// Begins the note below a figure, which has its commit and its commands.
const NOTE: &str = "<sub>Measured ";

const HELP: &str = "\
Examples:
  cargo xtask results                        update the quicker figures in docs/results.md
  cargo xtask results --long                 update all of them, for a release
  cargo xtask results --check                check that they are current
  cargo xtask results --only crash-points    update one figure
  cargo xtask results --print 'edges --all'  print a figure in full

In the page, a figure is the text between a line with one of these marks and <!-- end -->:
  <!-- figure FIGURE -->                the full figure, with its table
  <!-- figure FIGURE: total -->         its total, in one line
In a git repository, a note below it has the commit and the commands. --check ignores the note.

Exit codes:
  0   the figures were updated or are current
  2   usage error, a missing or malformed mark, or a measurement failed
  16  with --check: a figure is out of date
  70  internal error
";

#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// The page to update.
    #[arg(value_name = "FILE", default_value = PAGE)]
    page: PathBuf,
    /// Measure only the figures whose name contains this text.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    only: String,
    /// Include the figures that take hours together, or need a solver, a JDK or Maven.
    #[arg(long)]
    long: bool,
    /// Write nothing; name the figures that are out of date and exit with 16. Skips timings
    /// and drills.
    #[arg(long)]
    check: bool,
    /// Measure one figure and print it in full, instead of updating a page.
    #[arg(long, value_name = "FIGURE", conflicts_with_all = ["page", "only", "check"])]
    #[arg(value_parser = PossibleValuesParser::new(FIGURES.iter().map(|figure| figure.name)))]
    print: Option<String>,
}

pub fn run(args: &Args) -> u8 {
    let result = match args.print.as_deref().and_then(Figure::named) {
        Some(figure) => measure(figure, None)
            .map(|values| exit_after_output(print_text(&figure.full(&values)), 0)),
        None => update(args),
    };
    result.unwrap_or_else(|error| complain(&error))
}

/// Measures the selected figures and updates or checks the page. Returns the exit code.
fn update(args: &Args) -> Result<u8, String> {
    let path = args.page.display();
    let in_page = |error: String| format!("{path}: {error}");
    let read_page = || {
        fs::read_to_string(&args.page)
            .map_err(|e| format!("{path}: {e}; name the page, or go to the root of the project"))
    };

    let mut exit = 0;
    let all_marks = marks(&read_page()?).map_err(in_page)?;
    for figure in select(args, &all_marks)? {
        // The note below a figure says at which commit it was measured. `--check` must measure
        // again, so it uses no output of an earlier run.
        let commit = Commit::checked_out(&args.page);
        let note = commit.as_ref().map_or_default(|commit| commit.note(figure));
        let finished = match commit {
            Some(commit) if !args.check => commit.finished(figure),
            _ => None,
        };
        let values = measure(figure, finished.as_deref())?;

        // The page may have been edited meanwhile.
        let mut page = read_page()?;
        let mut figure_marks = marks(&page).map_err(in_page)?;
        figure_marks.retain(|mark| mark.name == figure.name);

        let body_for = |mark: &Mark| {
            if mark.is_total {
                figure.one_line(&values)
            } else {
                format!("\n{}\n", figure.full(&values))
            }
        };
        if args.check {
            if figure_marks
                .iter()
                .any(|mark| without_note(&page[mark.body.clone()]) != body_for(mark))
            {
                let long = if figure.kind == Kind::Long { " --long" } else { "" };
                print_error(&format!(
                    "{path}: `{}` is out of date; run `cargo xtask results{long}`",
                    figure.name
                ));
                exit = UNEXPECTED;
            }
            continue;
        }

        // Update the marks in reverse order, so that the byte ranges of the remaining ones stay
        // valid.
        for mark in figure_marks.iter().rev() {
            page.replace_range(mark.body.clone(), &(body_for(mark) + &note));
        }
        // Write now: the next figure may take minutes, and may fail.
        fs::write(&args.page, &page)
            .map_err(|e| format!("{path}: {e}; name a page that can be written"))?;

        // The results of the drills are also stored for `check site`.
        if let Some(observed) = drills::observed(&values)
            && is_of_checkout(&args.page)
        {
            let file = drills::OBSERVED_PATH;
            fs::write(file, observed).map_err(|e| format!("{file}: {e}; make it writable"))?;
        }
        if let Some(folder) = finished {
            let path = folder.display();
            fs::remove_dir_all(&folder).map_err(|e| format!("{path}: {e}; delete it"))?;
        }
    }
    Ok(exit)
}

/// Whether this is the project's own page of results.
fn is_of_checkout(page: &Path) -> bool {
    page.canonicalize().ok() == Path::new(PAGE).canonicalize().ok()
}

/// Returns the figures that the command-line flags select, of those that the page has.
fn select(args: &Args, marks: &[Mark]) -> Result<Vec<&'static Figure>, String> {
    let mut figures: Vec<_> =
        FIGURES.iter().filter(|figure| figure.name.contains(&args.only)).collect();
    let Some(&Figure { name, .. }) = figures.first().copied() else {
        return Err(format!("`{}` is in none of: {}", args.only, figure_names()));
    };

    figures.retain(|figure| marks.iter().any(|mark| mark.name == figure.name));
    if figures.is_empty() {
        let path = args.page.display();
        let name = if args.only.is_empty() { "FIGURE" } else { name };
        return Err(format!("{path}: no mark to update; add the lines {OPEN}{name} --> and {END}"));
    }

    // Timings and runs on real clusters differ each time, so `--check` cannot compare them.
    figures.retain(|figure| match figure.kind {
        Kind::Count => true,
        Kind::Long => args.long,
        Kind::Time => !args.check,
        Kind::Clusters => args.long && !args.check,
    });
    if figures.is_empty() {
        let reason = "slow figures need --long, and --check skips timings and drills";
        return Err(format!("nothing was measured: {reason}"));
    }
    Ok(figures)
}

struct Commit {
    hash: String,
    /// Whether a file differs from the commit, other than those that this command writes.
    is_changed: bool,
}

impl Commit {
    /// There is none if the current folder is outside a repository.
    fn checked_out(page: &Path) -> Option<Self> {
        let git = |arguments: &[&str]| {
            let output = Command::new("git").args(arguments).output().ok()?;
            output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
        };
        let hash = git(&["rev-parse", "--short=8", "HEAD"])?.trim().to_owned();
        let files = git(&["diff", "--name-only", "HEAD"])?;
        let is_output = |file: &str| page.ends_with(file) || file == drills::OBSERVED_PATH;
        Some(Self { hash, is_changed: !files.lines().all(is_output) })
    }

    fn note(&self, figure: &Figure) -> String {
        let changes = if self.is_changed { " with uncommitted changes" } else { "" };
        format!("{NOTE}at `{}`{changes}:\n`{}`.</sub>\n", self.hash, figure.commands.join("`;\n`"))
    }

    /// The folder in which a slow figure keeps the output of its commands until the page has it.
    /// There is none with uncommitted changes, because the hash then does not identify the sources.
    fn finished(&self, figure: &Figure) -> Option<PathBuf> {
        let is_slow = matches!(figure.kind, Kind::Long | Kind::Clusters);
        let name = format!("{}-{}", self.hash, figure.name.replace(' ', ""));
        (is_slow && !self.is_changed).then(|| Path::new(FINISHED).join(name))
    }
}

fn without_note(body: &str) -> &str {
    body.split_once(NOTE).map_or(body, |(figure, _)| figure)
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
    let mut marks = Vec::new();
    // The offset just past the current line, where the body of a mark on that line starts.
    let mut start = 0;
    for (number, line) in (1..).zip(page.split_inclusive('\n')) {
        start += line.len();
        let Some(comment) = line.trim_end().strip_suffix("-->") else { continue };
        let Some((_, label)) = comment.split_once(OPEN) else { continue };
        let label = label.trim();
        let name = label.strip_suffix(TOTAL).unwrap_or(label);
        let Some(figure) = Figure::named(name) else {
            let known = figure_names();
            return Err(format!("line {number}: unknown figure `{label}`; use one of: {known}"));
        };

        let body = match page[start..].split_once(END) {
            Some((body, _)) if !body.contains(OPEN) => body,
            _ => return Err(format!("line {number}: the mark is not closed; add {END}")),
        };
        let is_total = label.ends_with(TOTAL);
        marks.push(Mark { name: figure.name, is_total, body: start..start + body.len() });
    }
    Ok(marks)
}

fn figure_names() -> String {
    FIGURES.iter().map(|figure| figure.name).collect::<Vec<_>>().join(", ")
}

fn measure(figure: &Figure, finished: Option<&Path>) -> Result<Value, String> {
    figure.measure(&run_command, finished)
}

/// Runs a command line. xtask is this program, and cargo builds the others in its profile.
fn run_command(line: &str) -> io::Result<Output> {
    print_error(line);
    let words: Vec<&str> = line.split_whitespace().collect();
    let (mut command, arguments) = match words[..] {
        // The default profile optimises our engine, but not those that it is compared with.
        ["cargo", "xtask", "bench", ..] if !IS_RELEASE => {
            (cargo("run"), [&["--release", "--package", "xtask", "--"], &words[2..]].concat())
        }
        ["cargo", "xtask", ref rest @ ..] => (Command::new(env::current_exe()?), rest.to_vec()),
        ["cargo", task, ref rest @ ..] => (cargo(task), rest.to_vec()),
        [program, ref rest @ ..] => (cargo("run"), [&["--bin", program, "--"], rest].concat()),
        [] => unreachable!("a figure has no empty command"),
    };
    command.args(arguments).stderr(Stdio::inherit()).output()
}

fn cargo(task: &str) -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args([task, "--quiet"]);
    if IS_RELEASE && task == "run" {
        cargo.arg("--release");
    }

    // `cargo run` sets these variables. ring's build script watches them, and would run again.
    for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
}
