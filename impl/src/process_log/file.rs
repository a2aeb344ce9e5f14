//! Process log files: naming them, writing them, and ending the log of a killed process.
//!
//! Each incarnation of a broker has one file. It has one JSON value on each line: a header, the
//! events, and an *end line*, which says how the process ended and counts the events. A running
//! process holds a lock on its file.

#![expect(clippy::disallowed_methods, reason = "the process log is a real file")]

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use klog_host::os::{PRIVATE_DIRECTORY, PRIVATE_FILE};
use serde::{Deserialize, Serialize};

use super::event::{Event, header};
use super::line::{Ending, Line};
use crate::types::BrokerId;

/// How a process was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The process crashed, and everything that it wrote is kept.
    Crash,
    /// The power failed, so the broker's logs may have lost unflushed records.
    PowerLoss,
}

/// The name of the log of a broker's process. Incarnations count from 1.
pub fn file_name(broker: BrokerId, incarnation: u32) -> String {
    format!("broker-{broker}.{incarnation}.jsonl")
}

/// Appends the end line to a broker's newest process log. The program that runs the brokers calls
/// this after a broker exits. Does nothing if the log has an end line or is still being written.
pub fn end_log(folder: &Path, broker: BrokerId, end: End) -> io::Result<()> {
    let Some(log) = Abandoned::newest(folder, broker)? else { return Ok(()) };
    if log.ending.is_some() {
        return Ok(());
    }

    let how = match end {
        End::Crash => Ending::Crash,
        End::PowerLoss => Ending::PowerLoss,
    };
    log.end(None, how)
}

/// Ends the log like [`end_log`], and also records that the broker will restart on an empty disk.
pub fn replace_disk(folder: &Path, broker: BrokerId) -> io::Result<()> {
    let Some(log) = Abandoned::newest(folder, broker)? else { return Ok(()) };
    let how = log.ending.unwrap_or(Ending::Crash);
    log.end(Some(&Event::DiskReplaced), how)
}

/// The process log of a broker that has exited.
struct Abandoned {
    file: File,
    broker: BrokerId,
    incarnation: u32,
    /// The number of complete lines before the end line. A torn line is dropped, since its step had
    /// no effect.
    lines: u64,
    /// The total length of those lines.
    bytes: u64,
    /// What the end line says, if there is one.
    ending: Option<Ending>,
}

/// A copy of [`Line::End`], so that the broker needs no parser for the other lines.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum LastLine {
    End {
        how: Ending,
        #[serde(rename = "events")]
        _events: u64,
    },
}

impl Abandoned {
    /// Opens a broker's newest log. Returns `None` if there is none, if its process still runs, or
    /// if its end line is corrupt.
    fn newest(folder: &Path, broker: BrokerId) -> io::Result<Option<Self>> {
        let incarnation = incarnations(folder, broker)?;
        if incarnation == 0 {
            return Ok(None);
        }

        let path = folder.join(file_name(broker, incarnation));
        let file = File::options().read(true).write(true).open(path)?;
        // A running process holds this lock, and the system releases it however the process ends.
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }

        // Count the complete lines, up to the end line if there is one.
        let mut reader = BufReader::new(&file);
        let mut text = Vec::new();
        let mut lines = 0;
        let mut bytes = 0;
        let mut ending = None;
        while reader.read_until(b'\n', &mut text)? > 0 && text.ends_with(b"\n") {
            if text.starts_with(b"{\"end\"") {
                // Leave a corrupt end line for `conform accept` to report.
                let Ok(LastLine::End { how, .. }) = serde_json::from_slice(&text) else {
                    return Ok(None);
                };
                ending = Some(how);
                break;
            }
            lines += 1;
            bytes += text.len() as u64;
            text.clear();
        }
        Ok(Some(Self { file, broker, incarnation, lines, bytes, ending }))
    }

    /// Replaces whatever follows the complete lines with the event `last` and an end line.
    fn end(mut self, last: Option<&Event>, how: Ending) -> io::Result<()> {
        let mut text = Vec::new();
        // The process died before it had written its header.
        if self.lines == 0 {
            push_line(&mut text, &header(self.broker, self.incarnation));
        }

        // The first line is the header, which is not an event.
        let mut events = self.lines.saturating_sub(1);
        if let Some(event) = last {
            push_line(&mut text, event);
            events += 1;
        }
        push_line(&mut text, &Line::End { how, events });

        self.file.set_len(self.bytes)?;
        self.file.seek(SeekFrom::End(0))?;
        self.file.write_all(&text)
    }
}

/// Counts this broker's process logs.
fn incarnations(folder: &Path, broker: BrokerId) -> io::Result<u32> {
    let mut count = 0;
    while folder.join(file_name(broker, count + 1)).try_exists()? {
        count += 1;
    }
    Ok(count)
}

fn push_line(text: &mut Vec<u8>, line: &impl Serialize) {
    serde_json::to_writer(&mut *text, line).expect("a line is plain data");
    text.push(b'\n');
}

/// The log of the running process.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    /// The file, which stays locked while the process runs.
    file: File,
    /// The buffer for the lines of one write.
    text: Vec<u8>,
    /// The number of events so far.
    events: u64,
    /// `None` until the broker has stopped. After that, the length of the end line in the file,
    /// which the next write replaces. It is 0 until the first end line is written.
    end_bytes: Option<usize>,
    /// The error of the first failed write. No write is attempted after it.
    pub failure: Option<String>,
}

impl LogFile {
    pub fn create(folder: &Path, broker: BrokerId) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(PRIVATE_DIRECTORY).create(folder)?;
        end_log(folder, broker, End::Crash)?;
        let incarnation = incarnations(folder, broker)? + 1;
        let path = folder.join(file_name(broker, incarnation));

        let mut file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(PRIVATE_FILE)
            .open(&path)?;
        file.lock()?;

        let mut text = Vec::new();
        push_line(&mut text, &header(broker, incarnation));
        file.write_all(&text)?;
        Ok(Self { path, file, text, events: 0, end_bytes: None, failure: None })
    }

    /// Writes the end line of a clean shutdown.
    pub fn stop(&mut self) {
        self.end_bytes.get_or_insert(0);
        self.write(None);
    }

    /// Writes an event, or with `None` only the end line. An error is kept in `failure`.
    pub fn write(&mut self, event: Option<&Event>) {
        if self.failure.is_none()
            && let Err(error) = self.write_once(event)
        {
            let path = self.path.display();
            self.failure = Some(format!("{path}: {error}; make room for the process log"));
        }
    }

    /// Writes an event to the file in one call. If the file already has its end line, the event
    /// goes before that line. This is needed because the quorum still runs after a clean shutdown
    /// is recorded.
    fn write_once(&mut self, event: Option<&Event>) -> io::Result<()> {
        self.text.clear();
        if let Some(event) = event {
            push_line(&mut self.text, event);
            self.events += 1;
        }
        // Go back to the start of the old end line, and overwrite it with the event and a new end
        // line.
        if let Some(bytes) = &mut self.end_bytes {
            self.file.seek(SeekFrom::End(-(*bytes as i64)))?;
            let before = self.text.len();
            push_line(&mut self.text, &Line::End { how: Ending::Stop, events: self.events });
            *bytes = self.text.len() - before;
        }
        self.file.write_all(&self.text)
    }
}
