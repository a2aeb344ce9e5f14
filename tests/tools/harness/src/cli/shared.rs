//! The exit codes, options and output that commands share.

use std::io::{self, Write};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::thread::available_parallelism;

use clap::ValueEnum;
use klog::storage::disk::{FsDisk, MemDisk};
use klog_conform::adapter::Storage as _;
use klog_model::fault::Fault;
use klog_search::scenario::Scenario;
use klog_settings::quoting::without_passwords;
use klog_trace::usage::print_error;
use klog_verify::names::{fault, scenario};
use serde::Serialize;

use crate::files;

/// Exit code for a usage error or unreadable input.
pub const USAGE: u8 = 2;
/// Exit code when nothing fails, but a part of the check has no result.
pub const INCOMPLETE: u8 = 3;
/// Exit code when nothing fails, but the check never reached its subject.
pub const VACUOUS: u8 = 15;
/// Exit code when a generated file is out of date, or a check misses a deliberate error.
pub const UNEXPECTED: u8 = 16;
/// Exit code when the model and the implementation differ, or clients see an anomaly.
pub const DIFFERS: u8 = 17;
/// Exit code when a trace no longer replays as predicted.
pub const NO_REPLAY: u8 = 18;
/// Exit code when this program itself fails.
pub const INTERNAL: u8 = 70;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DiskKind {
    /// A simulated disk that loses unflushed writes.
    Memory,
    /// Real files in a temporary directory, with real flushes.
    Files,
}

impl DiskKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => MemDisk::NAME,
            Self::Files => FsDisk::NAME,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Plain text.
    Human,
    /// One JSON document.
    Json,
}

#[derive(Debug, clap::Args)]
pub struct Threads {
    /// The number of worker threads [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

impl Threads {
    pub fn count(&self) -> usize {
        self.threads.map_or_else(cores, usize::from)
    }
}

pub fn cores() -> usize {
    available_parallelism().map_or(1, NonZero::get)
}

/// Finds the traces at the given paths. Without paths, returns every committed trace, or the
/// embedded traces when run outside a checkout.
pub fn find_traces(named: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    // The report names each trace, so it must not get a misplaced password.
    let mut missing = named.iter().filter(|path| !path.exists()).map(|path| path.to_string_lossy());
    if let Some(path) = missing.find(|path| without_passwords(path) != *path) {
        return Err(format!("{path}: there is no such file; name a trace"));
    }
    if !named.is_empty() {
        return files::find(named);
    }
    let here = std::env::current_dir()
        .map_err(|e| format!("the current directory: {e}; name the traces to replay"))?;
    if files::checkout_around(&here).is_none() {
        return files::find(&files::COMMITTED.map(PathBuf::from));
    }
    let shorten = |path: PathBuf| path.strip_prefix(&here).map_or(path.clone(), Path::to_owned);
    Ok(files::committed(&here)?.into_iter().map(shorten).collect())
}

/// Together these scenarios cover leadership moving away and back, lag among three brokers, ELR
/// with a power loss, unclean elections, a changing minimum ISR, and clock jumps.
const DEFAULT_SCENARIOS: [&str; 6] =
    ["fast-failover", "three-lag", "last-replica", "unclean", "min-isr", "clock-jump"];

/// The named scenarios, or `DEFAULT_SCENARIOS` if there are no names.
pub fn scenarios(names: &[String]) -> Result<Vec<Scenario>, String> {
    let defaults = DEFAULT_SCENARIOS.map(str::to_owned);
    let names = if names.is_empty() { &defaults } else { names };
    names.iter().map(|name| scenario(name)).collect()
}

pub fn faults(names: &[String]) -> Result<Vec<Fault>, String> {
    names.iter().map(|name| fault(name)).collect()
}

/// Prints one line of JSON on standard output.
pub fn print_document(document: &impl Serialize) -> io::Result<()> {
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, document)?;
    writeln!(out)?;
    out.flush()
}

pub fn print_text(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// The final exit code, given the result of writing to standard output.
pub fn exit_after_output(result: io::Result<()>, exit: u8) -> u8 {
    match result {
        // A closed pipe, as after `| head`, is not an error.
        Err(e) if e.kind() != io::ErrorKind::BrokenPipe => {
            print_error(&format!("standard output: {e}; free some space or redirect it"));
            INTERNAL
        }
        _ => exit,
    }
}

/// Prints an error and returns [`USAGE`].
pub fn complain(what: &str) -> u8 {
    print_error(&without_passwords(what));
    USAGE
}
