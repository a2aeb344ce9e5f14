//! Reads a process log from a file line by line, and checks that it is complete.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Cursor, Read as _};
use std::path::{Path, PathBuf};

use klog::process_log::event::{self, Event};
use klog::process_log::line::{self, Ending, FORMAT, Header, Line};
use klog_trace::usage::plain_text;
use serde::de::DeserializeOwned;

use super::Finding;

/// The maximum length of a line. Even a fetch response full of tiny batches needs far less.
const MAX_LINE_BYTES: u64 = 256 << 20;

const VERSIONS: std::ops::RangeInclusive<u32> = line::VERSION..=event::VERSION;

/// The advice that ends a finding about a damaged log.
const RESTORE: &str = "restore the log, or repeat the run";

/// The fields that every version of the header has.
#[derive(serde::Deserialize)]
struct Kind {
    format: String,
    version: u32,
}

/// Reads one log.
pub struct Reader {
    path: PathBuf,
    source: Box<dyn BufRead>,
    text: Vec<u8>,
    /// The line number of the current line, which `text` holds.
    number: u64,
}

impl Reader {
    /// Opens a log at its first line.
    pub fn open(path: &Path) -> Result<Self, Finding> {
        let finding_at = |line, what| Finding { file: path.to_owned(), line, what };
        let unreadable = |error| finding_at(0, format!("{error}; name a log of a run"));
        let mut file = BufReader::with_capacity(1 << 16, File::open(path).map_err(unreadable)?);

        // Stream the file if it starts with a plain JSON line, as a broker writes it. Any other
        // file may need decoding, so read it whole.
        let front = file.fill_buf().map_err(unreadable)?;
        let is_plain = front.starts_with(b"{\"") && front.contains(&b'\n');
        let source: Box<dyn BufRead> = if is_plain {
            Box::new(file)
        } else {
            let not_text = |line| finding_at(line as u64, format!("not UTF-8 text; {RESTORE}"));
            let bytes = fs::read(path).map_err(unreadable)?;
            Box::new(Cursor::new(plain_text(&bytes).map_err(not_text)?))
        };

        let mut reader = Self { path: path.to_owned(), source, text: Vec::new(), number: 0 };
        if !reader.advance()? {
            return Err(reader.unreadable("the log is empty"));
        }
        Ok(reader)
    }

    /// Reads the next line. Returns false at the end of the file.
    fn advance(&mut self) -> Result<bool, Finding> {
        self.text.clear();
        self.number += 1;
        let read = self.source.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut self.text);
        Ok(read.map_err(|error| self.unreadable(error))? > 0)
    }

    fn parse<T: DeserializeOwned>(&self) -> Result<T, Finding> {
        let text = str::from_utf8(&self.text).map_err(|_| self.unreadable("not UTF-8 text"))?;
        serde_json::from_str(text.trim_end()).map_err(|error| {
            let what = klog_trace::json::problem(&error);
            self.unreadable(format!("column {}: {}", error.column(), super::short(&what)))
        })
    }

    /// Reads the next event. The last event of a log is its end marker.
    pub fn next(&mut self) -> Result<Event, Finding> {
        self.advance()?;
        self.parse()
    }

    fn unreadable(&self, what: impl Display) -> Finding {
        self.finding(format!("{what}; {RESTORE}"))
    }

    fn finding(&self, what: String) -> Finding {
        Finding { file: self.path.clone(), line: self.number, what }
    }

    /// Parses the header. The reader must be at the first line.
    pub fn header(&self) -> Result<Header, Finding> {
        let Kind { format, version } = self.parse()?;
        if format != FORMAT || !VERSIONS.contains(&version) {
            let format = super::short(&format);
            let newest = event::VERSION;
            let what = format!("`{format}` version {version} among `{FORMAT}` version {newest}");
            return Err(self.finding(format!("{what}; move it elsewhere")));
        }
        self.parse()
    }

    /// Reads from the header to the end. `note` gets the events with their line numbers, except for
    /// the replicas' steps and reads, which are not parsed.
    pub fn skim(
        mut self,
        mut note: impl FnMut(&Event, u64) -> Result<(), Finding>,
    ) -> Result<Ending, Finding> {
        let ending = loop {
            if !self.advance()? {
                return Err(self.finding(
                    "the log has no end; restore it, or stop its broker, after starting it again \
                     if it was killed or no quorum confirmed its shutdown"
                        .to_owned(),
                ));
            }
            if self.text.starts_with(b"{\"step\"") || self.text.starts_with(b"{\"read\"") {
                continue;
            }

            // The count in an end marker excludes the header and the marker itself.
            let found = self.number - 2;
            match self.parse()? {
                Event::Line(Line::End { how, events }) if events == found => break how,
                Event::Line(Line::End { events, .. }) => {
                    return Err(self.unreadable(format!("{found} events, but this says {events}")));
                }
                event => note(&event, self.number)?,
            }
        };

        while self.advance()? {
            if !self.text.trim_ascii().is_empty() {
                return Err(self.unreadable("a line follows the end"));
            }
        }
        Ok(ending)
    }
}

/// Returns the version of a process log, or `None` if the file does not begin like one.
fn version_of(path: &Path) -> Option<u32> {
    let Kind { format, version } = Reader::open(path).ok()?.parse().ok()?;
    (format == FORMAT).then_some(version)
}

/// Whether this file begins like a broker's process log, in a version that the judge reads.
pub fn is_brokers_log(path: &Path) -> bool {
    version_of(path).is_some_and(|version| VERSIONS.contains(&version))
}

/// Whether this file begins like a broker's process log in version 2. See [`is_brokers_log`].
pub fn is_version_2(path: &Path) -> bool {
    version_of(path) == Some(line::VERSION)
}
