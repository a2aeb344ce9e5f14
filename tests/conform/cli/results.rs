//! `conform results`: measures all that the results page tells of conformance, and writes it there.
//!
//! A figure stands in the page between two marks. The first names the command that prints it:
//!
//! ```text
//! <!-- conform crash-points -->
//! ...
//! <!-- end -->
//! ```

mod figures;

use std::env::current_exe;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use klog_trace::usage::say;
use serde_json::Value;

use super::{UNEXPECTED, complain};
use figures::{FIGURES, Figure, Kind};

/// In a command: a folder that is there until all commands of a figure are done.
const FOLDER: &str = "RUNS";

/// What ends a figure in the page.
const END: &str = "<!-- end -->";

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Results {
    /// The page that the figures stand in.
    #[arg(value_name = "FILE", default_value = "docs/results.md")]
    page: PathBuf,
    /// Only the figures of commands that have this in their name.
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// Also what takes a quarter of an hour.
    #[arg(long)]
    long: bool,
    /// Write nothing; say what would change, and exit with 16 if anything does. Times are not
    /// looked at.
    #[arg(long)]
    check: bool,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Results) -> u8 {
    match renew(wanted) {
        Ok(changed) if wanted.check && !changed.is_empty() => {
            let page = wanted.page.display();
            for name in changed {
                say(&format!(
                    "{page}: `conform {name}` says something else; run `conform results`"
                ));
            }
            UNEXPECTED
        }
        Ok(_) => 0,
        Err(what) => complain(&what),
    }
}

/// Measures, and puts every figure in its place; the names of those that changed.
fn renew(wanted: &Results) -> Result<Vec<&'static str>, String> {
    let shown = wanted.page.display();
    let mut page = fs::read_to_string(&wanted.page)
        .map_err(|e| format!("{shown}: {e}; name the page, or go to the root of the project"))?;
    if !FIGURES.iter().any(|figure| figure.name.contains(&wanted.only)) {
        let names: Vec<_> = FIGURES.iter().map(|figure| figure.name).collect();
        return Err(format!("`{}` is in none of: {}", wanted.only, names.join(", ")));
    }
    let mut changed = Vec::new();
    let is_wanted = |figure: &&Figure| {
        figure.name.contains(&wanted.only)
            && (wanted.long || figure.kind != Kind::Long)
            && !(wanted.check && figure.kind == Kind::Time)
    };
    for figure in FIGURES.iter().filter(is_wanted) {
        let place = place(&page, figure.name).map_err(|what| format!("{shown}: {what}"))?;
        say(&format!("conform {}", figure.name));
        let text = figure.text(&measure(figure)?);
        if page[place.clone()] == text {
            continue;
        }
        page.replace_range(place, &text);
        changed.push(figure.name);
        if !wanted.check {
            // At once: what comes next takes minutes, and may fail.
            fs::write(&wanted.page, &page)
                .map_err(|e| format!("{shown}: {e}; name a page that can be written"))?;
        }
    }
    Ok(changed)
}

/// Where the text of a figure stands in the page.
fn place(page: &str, name: &str) -> Result<std::ops::Range<usize>, String> {
    let mark = format!("<!-- conform {name} -->\n");
    let start = page.find(&mark).ok_or_else(|| {
        format!("nothing shows `conform {name}`; write {} and {END} where it belongs", mark.trim())
    })? + mark.len();
    let length =
        page[start..].find(END).ok_or_else(|| format!("{END} is missing behind {mark}"))?;
    Ok(start..start + length)
}

/// The documents that the commands of a figure print.
fn measure(figure: &Figure) -> Result<Value, String> {
    let folder = tempfile::tempdir().map_err(|e| format!("a temporary folder: {e}"))?;
    let documents = figure.commands.iter().map(|command| ask(command, folder.path()));
    documents.collect::<Result<Vec<Value>, String>>().map(Value::Array)
}

/// Runs this program for one document.
fn ask(command: &str, folder: &Path) -> Result<Value, String> {
    let failed = |what: String| format!("conform {command}: {what}; run it by itself");
    let mut conform = Command::new(current_exe().map_err(|e| failed(e.to_string()))?);
    for word in command.split_whitespace() {
        if word == FOLDER {
            conform.arg(folder)
        } else {
            conform.arg(word)
        };
    }
    let conform = conform.args(["--format", "json"]).stderr(Stdio::inherit());
    let ran = conform.output().map_err(|e| failed(e.to_string()))?;
    if !ran.status.success() {
        return Err(failed(ran.status.to_string()));
    }
    if ran.stdout.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&ran.stdout).map_err(|e| failed(e.to_string()))
}
