//! The files of a run: reading them line by line, and checking that they are whole and all there.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Cursor, Read as _};
use std::path::{Path, PathBuf};

use klog::controller::ControllerInput;
use klog::types::{BrokerEpoch, BrokerId};
use klog::witness::PartitionId;
use klog::witness::line::{Decision, Ending, FORMAT, Header, Line, VERSION};
use klog_trace::usage::plain_text;
use serde::de::DeserializeOwned;

use super::Finding;
use super::window::MAX_BROKERS;

/// Far above the line of a fetch response that has nothing but the smallest batches.
const MAX_LINE_BYTES: u64 = 256 << 20;

const RESTORE: &str = "restore the log, or repeat the run";

/// Reads one log.
pub struct Reader {
    path: PathBuf,
    source: Box<dyn BufRead>,
    text: Vec<u8>,
    /// Of the line in `text`.
    pub number: u64,
}

impl Reader {
    /// Opens a log at its first line.
    pub fn open(path: &Path) -> Result<Self, Finding> {
        let at = |line, what| Finding { file: path.to_owned(), line, what };
        let unreadable = |error| at(0, format!("{error}; name a log of a run"));
        let mut file = BufReader::with_capacity(1 << 16, File::open(path).map_err(unreadable)?);
        // Only what is not as a broker wrote it is read in one piece.
        let front = file.fill_buf().map_err(unreadable)?;
        let is_plain = front.starts_with(b"{\"") && front.contains(&b'\n');
        let source: Box<dyn BufRead> = if is_plain {
            Box::new(file)
        } else {
            let not_text = |line| at(line as u64, format!("not UTF-8 text; {RESTORE}"));
            Box::new(Cursor::new(
                plain_text(&fs::read(path).map_err(unreadable)?).map_err(not_text)?,
            ))
        };
        let mut reader = Self { path: path.to_owned(), source, text: Vec::new(), number: 0 };
        if !reader.advance()? {
            return Err(reader.unreadable("the log is empty"));
        }
        Ok(reader)
    }

    /// Goes to the next line. `false` if there is none.
    fn advance(&mut self) -> Result<bool, Finding> {
        self.text.clear();
        self.number += 1;
        let read = self.source.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut self.text);
        Ok(read.map_err(|error| self.unreadable(error))? > 0)
    }

    fn parse<T: DeserializeOwned>(&self) -> Result<T, Finding> {
        let text = str::from_utf8(&self.text).map_err(|_| self.unreadable("not UTF-8 text"))?;
        serde_json::from_str(text.trim_end()).map_err(|error| {
            // serde_json appends its own position, which is always line 1 here.
            let what = error.to_string();
            let what = what.rsplit_once(" at line ").map_or(what.as_str(), |(what, _)| what);
            self.unreadable(format!("column {}: {}", error.column(), super::short(what)))
        })
    }

    /// The next event. The last one is the end.
    pub fn next(&mut self) -> Result<Line, Finding> {
        self.advance()?;
        self.parse()
    }

    fn unreadable(&self, what: impl Display) -> Finding {
        self.finding(format!("{what}; {RESTORE}"))
    }

    fn finding(&self, what: String) -> Finding {
        Finding { file: self.path.clone(), line: self.number, what }
    }

    /// The format and the version, which any header has, whatever else it has.
    fn kind(&self) -> Result<(String, u32), Finding> {
        #[derive(serde::Deserialize)]
        struct Kind {
            format: String,
            version: u32,
        }
        self.parse().map(|Kind { format, version }| (format, version))
    }

    fn header(&self) -> Result<Header, Finding> {
        let (format, version) = self.kind()?;
        if (format.as_str(), version) != (FORMAT, VERSION) {
            let format = super::short(&format);
            let what = format!("`{format}` version {version} among `{FORMAT}` version {VERSION}");
            return Err(self.finding(format!("{what}; move it elsewhere")));
        }
        self.parse()
    }
}

/// Whether this file begins like a broker's process log.
pub fn is_version_2(path: &Path) -> bool {
    Reader::open(path).and_then(|it| it.kind()).is_ok_and(|it| it == (FORMAT.to_owned(), VERSION))
}

/// The log of one process.
pub struct LogFile {
    pub path: PathBuf,
    pub broker: BrokerId,
    incarnation: u32,
    /// Known only if it had a replica.
    pub broker_epoch: Option<BrokerEpoch>,
    pub ending: Ending,
}

/// What a first pass over a run finds. It parses no replica's step.
#[derive(Default)]
pub struct Survey {
    /// By broker, then incarnation.
    pub logs: Vec<LogFile>,
    /// Where in the metadata log any broker has an event of a partition's controller.
    pub indexes: BTreeMap<PartitionId, BTreeSet<u64>>,
    /// The brokers that have registered, with the first line that says so.
    registered: BTreeMap<BrokerId, Finding>,
    /// All topic ids of a cluster begin alike.
    cluster: Option<([u8; 8], PathBuf)>,
}

impl Survey {
    pub fn of(paths: &[PathBuf]) -> Result<Self, Finding> {
        let mut survey = Self::default();
        for path in paths {
            let log = survey.read(path)?;
            survey.logs.push(log);
        }
        survey.logs.sort_by_key(|log| (log.broker, log.incarnation));
        for logs in survey.logs.chunk_by(|one, other| one.broker == other.broker) {
            survey.registered.remove(&logs[0].broker);
            if let Some((expected, log)) = (1..).zip(logs).find(|(n, log)| log.incarnation != *n) {
                let LogFile { path, broker, incarnation, .. } = log;
                let what = format!(
                    "incarnation {incarnation} of broker {broker}, expected {expected}; name each \
                     log of one run once"
                );
                return Err(Finding { file: path.clone(), line: 1, what });
            }
        }
        survey.registered.pop_first().map_or(Ok(survey), |(_, missing)| Err(missing))
    }

    fn read(&mut self, path: &Path) -> Result<LogFile, Finding> {
        let mut reader = Reader::open(path)?;
        let Header { broker, incarnation, .. } = reader.header()?;
        let mut broker_epoch = None;
        let ending = loop {
            if !reader.advance()? {
                return Err(reader.finding(
                    "the log has no end; restore it, or stop its broker, after starting it again \
                     if it was killed"
                        .to_owned(),
                ));
            }
            if reader.text.starts_with(b"{\"step\"") || reader.text.starts_with(b"{\"read\"") {
                continue;
            }
            match reader.parse()? {
                Line::End { how, events } if events == reader.number - 2 => break how,
                Line::End { events, .. } => {
                    let found = reader.number - 2;
                    return Err(
                        reader.unreadable(format!("{found} events, but this says {events}"))
                    );
                }
                Line::Restored(it) => _ = broker_epoch.get_or_insert(it.broker_epoch),
                line => self.note(&line, &reader)?,
            }
        };
        while reader.advance()? {
            if !reader.text.trim_ascii().is_empty() {
                return Err(reader.unreadable("a line follows the end"));
            }
        }
        Ok(LogFile { path: path.to_owned(), broker, incarnation, broker_epoch, ending })
    }

    /// Notes an event of a controller.
    fn note(&mut self, line: &Line, reader: &Reader) -> Result<(), Finding> {
        let (of, index, brokers): (_, _, Vec<BrokerId>) = match line {
            Line::Created { of, index, shows } => {
                (of, index, shows.image.brokers.keys().copied().collect())
            }
            Line::Decided(Decision { of, index, took, .. }) => match took {
                ControllerInput::Register { broker, .. } => (of, index, vec![*broker]),
                _ => (of, index, Vec::new()),
            },
            Line::Deleted { of, index } => (of, index, Vec::new()),
            Line::Unmodelled { of: (topic, index), how } => {
                let how = super::json(how).replace('"', "");
                return Err(reader.finding(format!(
                    "partition {index} of topic {topic} was {how}, which the judge cannot follow; \
                     log a run without that"
                )));
            }
            _ => return Ok(()),
        };
        let nonce = *of.0.0.first_chunk().expect("an id has 16 bytes");
        let (cluster, first) = self.cluster.get_or_insert_with(|| (nonce, reader.path.clone()));
        if *cluster != nonce {
            let what = format!("another cluster than in {}; name one run", first.display());
            return Err(reader.finding(what));
        }
        self.indexes.entry(*of).or_default().insert(*index);
        for broker in brokers {
            self.registered.entry(broker).or_insert_with(|| {
                reader.finding(format!("broker {broker} has no log; put all logs in one folder"))
            });
        }
        if self.registered.len() > MAX_BROKERS {
            return Err(reader.finding(format!("more than {MAX_BROKERS} brokers; run fewer")));
        }
        Ok(())
    }
}
