//! What several commands take, and how each prints its document.

use std::io::{self, Write};
use std::num::NonZero;
use std::thread::available_parallelism;

use serde::Serialize;

/// How much is done at once.
#[derive(Debug, clap::Args)]
pub struct Threads {
    /// How many threads; as many as there are cores unless it is given.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

impl Threads {
    /// How many.
    pub fn count(&self) -> usize {
        self.threads.map_or_else(cores, usize::from)
    }
}

/// How many cores there are, as far as the system tells.
pub fn cores() -> usize {
    available_parallelism().map_or(1, NonZero::get)
}

/// Prints a document for machines: one line on standard output.
pub fn print_document(document: &impl Serialize) -> io::Result<()> {
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, document)?;
    writeln!(out)?;
    out.flush()
}
