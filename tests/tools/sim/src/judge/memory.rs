//! Process logs in memory, and a writer for the equivalent files.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use klog::process_log::line::{Ending, Line};
use klog::process_log::{Event, event, file_name};
use klog::types::BrokerId;
use serde::Serialize;

/// The events that one process reported to [`Recorder::to`](klog::process_log::Recorder::to), and
/// how the process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct ProcessLog {
    pub broker: BrokerId,
    /// The number of this process among the broker's processes, counted from 1.
    pub incarnation: u32,
    /// The events without the end marker. The first event is line 2 of the file.
    pub events: Vec<Event>,
    pub ending: Ending,
}

impl ProcessLog {
    /// Creates a log from its fields.
    pub fn new(broker: BrokerId, incarnation: u32, events: Vec<Event>, ending: Ending) -> Self {
        Self { broker, incarnation, events, ending }
    }

    /// Returns the end marker, which is the last line of the file.
    pub(super) fn end(&self) -> Event {
        Event::Line(Line::End { how: self.ending, events: self.events.len() as u64 })
    }
}

/// Writes the files that these processes would have written, and makes the folder if need be.
pub fn write_logs(folder: &Path, logs: &[ProcessLog]) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for log in logs {
        let path = folder.join(file_name(log.broker, log.incarnation));
        let mut file = BufWriter::new(File::create(path)?);
        write_line(&mut file, &event::header(log.broker, log.incarnation))?;
        for event in &log.events {
            write_line(&mut file, event)?;
        }
        write_line(&mut file, &log.end())?;
        file.flush()?;
    }
    Ok(())
}

fn write_line(file: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *file, line)?;
    file.write_all(b"\n")
}
