//! `conform kafka`: Apache Kafka itself is asked.

mod replay;
mod walk;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process;

use clap::Subcommand;
use klog_conform::kafka::{gaps, java, walks};
use klog_trace::usage::say;

use super::common::Threads;
use super::core_set::renew;
use super::{INTERNAL, UNEXPECTED, complain, printed};

const EXAMPLES: &str = "\
Examples:
  conform kafka lose X1                     stock brokers lose an acknowledged record
  conform kafka lose X1 --control           the same without the cause: nothing is lost
  conform kafka lose X1 --release 4.2.2     another release
  conform kafka replay                      the committed traces, on Kafka's own classes
  conform kafka replay x.jsonl              one trace
  conform kafka walk                        is the protocol kafka-4.x what Kafka does?

They need a JDK, 17 or newer, and Maven, which fetches Kafka.

Exit codes:
  0   what was expected was seen; every difference is explained
  1   lose: the opposite was seen
  2   wrong use, a trace that cannot be read, or no Java
  3   lose: the situation could not be set up
  16  a changed field is not noticed, or traces/kafka is not what it should be
  17  Kafka differs and nobody knows why
  70  this program failed
";

/// The committed traces of the rung `kafka-4.x`, and its core set, within the checkout.
const TRACES: &str = "traces/kafka";
const CORE_SET: &str = "traces/kafka-core";

/// What is asked for.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Drive stock brokers on loopback into a gap, and read back with Kafka's own clients.
    Lose(Lose),
    /// Take traces step by step to Kafka's own classes, and compare everything.
    Replay(replay::Args),
    /// The same with the core set of the protocol kafka-4.x and seeded walks; judge Kafka's state.
    Walk(walk::Args),
    /// Write the committed traces of the protocol kafka-4.x anew; needs no Java.
    Record(Record),
}

#[derive(Debug, clap::Args)]
struct Lose {
    /// X1, X2, X3 or X6 lose a record, X7 replaces one, X8 stalls one (docs/findings.md).
    #[arg(value_parser = gap)]
    gap: String,
    /// The same without the one cause.
    #[arg(long)]
    control: bool,
    /// Another release of Kafka 4 than the one of tests/conform/java/pom.xml.
    #[arg(long, value_name = "4.Y.Z", value_parser = release)]
    release: Option<String>,
    /// Keep the brokers' data and logs in this new folder.
    #[arg(long, value_name = "FOLDER")]
    keep: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct Record {
    /// Its core set too, for which every step of the standard suite is looked at; takes a while.
    #[arg(long)]
    core: bool,
    /// Write nothing; exit with 16 if anything would change.
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    threads: Threads,
}

fn gap(name: &str) -> Result<String, String> {
    match name.to_uppercase().as_str() {
        gap @ ("X1" | "X2" | "X3" | "X6" | "X7" | "X8") => Ok(gap.to_owned()),
        "X4" | "X5" => Err(format!(
            "it is shown on Kafka's classes, by `conform kafka replay {TRACES}/{}.jsonl`",
            name.to_lowercase()
        )),
        _ => Err("name X1, X2, X3, X6, X7 or X8".to_owned()),
    }
}

fn release(name: &str) -> Result<String, String> {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    match name.split('.').collect::<Vec<_>>()[..] {
        ["4", minor, patch] if is_number(minor) && is_number(patch) => Ok(name.to_owned()),
        _ => Err("name a release of Kafka 4, such as 4.2.2".to_owned()),
    }
}

/// Why a command ends early.
enum Failure {
    Usage(String),
    Witness(String),
    Output(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Args) -> u8 {
    let out = &mut io::stdout();
    let result = match &wanted.command {
        Command::Lose(wanted) => lose(wanted),
        Command::Replay(wanted) => replay::run(wanted, out),
        Command::Walk(wanted) => walk::run(wanted, out),
        Command::Record(wanted) => record(wanted, out),
    };
    result.unwrap_or_else(|failure| match failure {
        Failure::Usage(what) => complain(&what),
        // Not all was compared, so it is no success.
        Failure::Output(error) => printed(Err(error), INTERNAL),
        Failure::Witness(what) => {
            say(&what);
            INTERNAL
        }
    })
}

fn lose(wanted: &Lose) -> Result<u8, Failure> {
    let java = java::command("klog.lose.Lose", wanted.release.as_deref());
    let mut java = java.map_err(Failure::Usage)?;
    java.arg(&wanted.gap).args(wanted.control.then_some("--control"));
    if let Some(folder) = &wanted.keep {
        java.arg("--keep").arg(folder);
    }
    Err(exec(&mut java))
}

/// This process becomes the other one, so that every signal reaches whoever started the brokers.
#[cfg(unix)]
fn exec(java: &mut process::Command) -> Failure {
    let error = std::os::unix::process::CommandExt::exec(java);
    Failure::Witness(format!("`java` does not start: {error}; see whether `java -version` does"))
}

#[cfg(not(unix))]
fn exec(_: &mut process::Command) -> Failure {
    Failure::Usage("brokers are paused by Unix signals; run this on Linux or in WSL".to_owned())
}

fn record(wanted: &Record, out: &mut impl Write) -> Result<u8, Failure> {
    let named = gaps::traces().into_iter().map(|(name, trace)| (name.to_owned(), trace));
    let mut folders = vec![(TRACES, named.collect::<Vec<_>>())];
    if wanted.core {
        let (classes, traces) = walks::core_set(wanted.threads.count());
        writeln!(out, "{} steps are of {} classes", classes.values().sum::<u64>(), classes.len())?;
        folders.push((CORE_SET, (1..).map(|n: u32| format!("{n:03}")).zip(traces).collect()));
    }
    let mut exit = 0;
    for (folder, traces) in folders {
        let texts = traces.iter().map(|(name, trace)| (format!("{name}.jsonl"), trace.to_text()));
        let texts: BTreeMap<String, String> = texts.collect();
        let changed = renew(&java::checkout().join(folder), &texts, wanted.check);
        let changed = changed.map_err(Failure::Usage)?.len();
        writeln!(out, "{folder}: {} traces; {changed} files changed", texts.len())?;
        if wanted.check && changed > 0 {
            exit = UNEXPECTED;
        }
    }
    Ok(exit)
}
