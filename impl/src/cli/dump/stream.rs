//! Prints a file, a partition or a data folder while it is read.
//!
//! A log may not fit in memory, so JSON is written piece by piece. `open` prints
//! `{"path":…,"batches":[`, each batch adds an element, and `close` ends the array and adds the
//! fields that are known only after the scan. In text, `open` prints the table's heading.

use std::io::{self, Write};
use std::ops::ControlFlow;
use std::path::Path;

use serde_json::{Value, json};

use super::rows::{BatchRow, RecordRow};
use super::transactions::Transactions;
use super::{Dump, DumpError, entries, notes, survey};
use crate::storage::data::layout::{Directory, Identity, gone, parse_directory, read_checkpoints};
use crate::storage::disk::{Disk as _, FsDisk, files_in};
use crate::storage::log::{Batches, LogError, StoredBatch, batch, holds_records};

/// The largest index or snapshot that is read. By default Kafka limits an index to 10 MiB.
const MAX_TABLE_BYTES: u64 = 64 << 20;

/// Prints a file, a partition or a data folder. In JSON, each partition or file is a document on
/// its own line.
pub struct Printer<'a> {
    out: &'a mut dyn Write,
    is_json: bool,
    with_records: bool,
    /// The path of the current document, or `None` once its heading has been printed.
    unopened: Option<String>,
    /// Warnings, one line each.
    pub notes: Vec<String>,
    /// An error for each file or partition that could not be printed in full. Printing continues
    /// with the other partitions of a data folder.
    pub errors: Vec<DumpError>,
    /// Whether a note reports lost records.
    pub has_losses: bool,
}

/// Why printing stops.
enum Stop {
    Input(DumpError),
    Output(io::Error),
}

impl<E: Into<DumpError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Input(error.into())
    }
}

impl<'a> Printer<'a> {
    /// Creates a printer. With `with_records`, each batch is followed by its records.
    pub fn new(out: &'a mut dyn Write, is_json: bool, with_records: bool) -> Self {
        Self {
            out,
            is_json,
            with_records,
            unopened: None,
            notes: Vec::new(),
            errors: Vec::new(),
            has_losses: false,
        }
    }

    /// Prints the content of `path`. Fails only if writing fails; read errors are collected in
    /// `errors`.
    pub fn print(&mut self, path: &Path) -> io::Result<()> {
        self.unopened = Some(path.display().to_string());
        let printed = if path.is_file() { self.file(path) } else { self.directory(path) };
        match printed {
            Err(Stop::Input(error)) => {
                // End a JSON document that has begun, so that the output stays valid.
                if self.is_json && self.unopened.is_none() {
                    writeln!(self.out, "],\"error\":{}}}", json!(error.to_string()))?;
                }
                self.errors.push(error);
                Ok(())
            }
            Err(Stop::Output(error)) => Err(error),
            Ok(()) => Ok(()),
        }
    }

    /// Prints a partition's directory, or each partition of a data folder.
    fn directory(&mut self, path: &Path) -> Result<(), Stop> {
        if files_in(path)?.iter().any(|name| holds_records(name)) {
            return self.partition(path);
        }

        let root = FsDisk::existing(path);
        let mut names = root.directories()?;
        names.retain(|name| parse_directory(name).is_some());
        if names.is_empty() {
            return Err(DumpError::NoSegment(path.display().to_string()).into());
        }

        // These lines describe the partitions that have a checkpoint, but no directory. An
        // unreadable checkpoint file is reported later, with each partition.
        let gone = gone(&root, &read_checkpoints(&root).unwrap_or_default(), &names);
        if !gone.is_empty() {
            self.has_losses = true;
        }
        self.notes.extend(gone);

        names.sort_by_key(|name| parse_directory(name).map(|(partition, _)| partition));
        if !self.is_json
            && let Ok(Some(Identity { cluster_id, node_id })) = Identity::read(&root)
        {
            self.line(format_args!("node {node_id} of cluster {}\n", cluster_id.escape_debug()))?;
        }
        for name in names {
            let path = root.path(&name);
            if !self.is_json {
                let id = match Directory::with(path.clone(), None).and_then(|log| log.topic_id()) {
                    Ok(Some(id)) => format!(", topic id {id}"),
                    _ => String::new(),
                };
                self.line(format_args!("== {}{id}", name.escape_debug()))?;
            }
            self.print(&path).map_err(Stop::Output)?;
        }
        Ok(())
    }

    fn partition(&mut self, path: &Path) -> Result<(), Stop> {
        let directory = Directory::find(path)?;

        // A second reader looks ahead for the markers that end transactions, so that each batch can
        // be printed with its transaction's outcome.
        let mut transactions = Transactions::in_batches(Batches::in_directory(&directory.disk)?);
        // The scan calls back with each valid batch, and stops if one cannot be printed.
        let mut printed = Ok(());
        let surveyed = survey(&directory, &mut |stored| {
            printed = self.batch(stored, &mut transactions);
            if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        printed?;
        let survey = surveyed?;

        if !survey.losses.is_empty() {
            self.has_losses = true;
        }

        // The batches are printed already, so this `Dump` has only the log's offsets and epochs.
        // `notes` are warnings about a torn tail, lost records and what the next start would
        // change.
        let dump = Dump::of(&directory, &survey, Vec::new());
        let mut notes = notes(&directory, &survey);
        if self.is_json {
            let Dump { start, leo, epochs, high_watermarks, torn, .. } = dump;
            let checkpoints = survey.checkpoints;
            let id = directory.topic_id().ok().flatten();
            self.close(&json!({
                "start": start, "leo": leo, "epochs": epochs, "high_watermarks": high_watermarks,
                "recovery_point": checkpoints.recovery_point.0,
                "topic_id": id.map(|id| id.to_string()),
                "torn": torn, "notes": notes,
            }))?;
        } else {
            self.open(&BatchRow::heading())?;
            self.line(format_args!("{}", dump.summary().trim_end()))?;
        }

        // A torn write below a checkpointed offset is an error, because startup rejects the log.
        if let Some(damage) = survey.damage {
            notes.retain(|note| *note != damage.to_string());
            self.errors.push(damage.into());
        }
        self.notes.extend(notes);
        Ok(())
    }

    /// Prints a single segment, index or snapshot.
    fn file(&mut self, path: &Path) -> Result<(), Stop> {
        let disk = FsDisk::existing(path.parent().unwrap_or(path));
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let corrupt = |position, expected: &str, found: &str, remedy| LogError::Corrupt {
            file: path.display().to_string(),
            position,
            expected: expected.into(),
            found: found.into(),
            remedy,
        };

        if entries::is_table(&name) {
            let remedy = "a broker rebuilds this file if it is removed";
            if disk.len(&name)? > Some(MAX_TABLE_BYTES) {
                return Err(corrupt(MAX_TABLE_BYTES, "the end", "more", remedy).into());
            }
            let bytes = disk.read_file(&name)?.unwrap_or_default();
            let table = entries::read(&name, &bytes)
                .map_err(|expected| corrupt(0, expected, "other bytes", remedy))?;
            return self.table(path, &table);
        }

        // A second reader looks ahead for the markers that end transactions.
        let mut transactions = Transactions::in_batches(Batches::in_file(&disk, &name)?);
        let mut batches = Batches::in_file(&disk, &name)?;
        while let Some(stored) = batches.next_batch()? {
            self.batch(&stored, &mut transactions)?;
        }

        // The reader stops at the first invalid batch. Its error has the form "X, found Y".
        if let Some((position, error)) = batches.invalid {
            let text = error.to_string();
            let (expected, found) = text.split_once(", found ").unwrap_or((&text, "less"));
            let remedy = "name a segment or an index; or name the directory of a partition, to \
                          learn whether this is a torn tail";
            return Err(corrupt(position, expected, found, remedy).into());
        }

        if self.is_json {
            self.close(&json!({"notes": []}))
        } else {
            self.open(&BatchRow::heading())
        }
    }

    fn table(&mut self, path: &Path, table: &entries::Table) -> Result<(), Stop> {
        if !self.is_json {
            return table.entries().try_for_each(|entry| {
                let fields = entry.filter_map(|(name, value)| Some(format!("{name} {}", value?)));
                self.line(format_args!("{}", fields.collect::<Vec<_>>().join(", ")))
            });
        }

        let entries: Vec<Value> = table.entries().map(Iterator::collect).collect();
        self.line(format_args!(
            "{}",
            json!({"path": path.display().to_string(), "entries": entries})
        ))
    }

    /// Prints a batch, and its records if they were asked for.
    fn batch(
        &mut self,
        stored: &StoredBatch<'_>,
        transactions: &mut Transactions<'_>,
    ) -> Result<(), Stop> {
        let row = BatchRow::of(stored, transactions.outcome(&stored.header)?);
        let unpacked =
            self.with_records.then(|| batch::unpack(stored.bytes, stored.header)).transpose();
        let unreadable = |error: batch::BatchError| LogError::Corrupt {
            file: stored.file.to_owned(),
            position: stored.position,
            expected: "records".to_owned(),
            found: format!("none that can be read (wanted {error})"),
            remedy: "its checksum is right, so it was written that way; leave out --records",
        };
        let unpacked = unpacked.map_err(unreadable)?;

        // Decode all records first, so that an error does not leave a batch half printed.
        let records = || unpacked.iter().flat_map(batch::Unpacked::records);
        for record in records() {
            record.map_err(unreadable)?;
        }
        let mut records = records().flatten().map(|record| RecordRow::of(&stored.header, &record));

        let is_first = self.unopened.is_some();
        if is_first {
            self.open(&BatchRow::heading())?;
        }
        if self.is_json {
            return self.json_batch(&row, records, is_first).map_err(Stop::Output);
        }
        self.line(format_args!("{row}"))?;
        records.try_for_each(|record| self.line(format_args!("{record}")))
    }

    /// Prints one element of the array of batches.
    fn json_batch<'r>(
        &mut self,
        row: &BatchRow,
        records: impl Iterator<Item = RecordRow<'r>>,
        is_first: bool,
    ) -> io::Result<()> {
        let comma = if is_first { "" } else { "," };
        let row = serde_json::to_string(row)?;
        if !self.with_records {
            return write!(self.out, "{comma}{row}");
        }

        // Leave out the closing brace, so that the records go inside the batch's object.
        write!(self.out, "{comma}{},\"contents\":[", &row[..row.len() - 1])?;
        for (number, record) in records.enumerate() {
            if number > 0 {
                self.out.write_all(b",")?;
            }
            serde_json::to_writer(&mut *self.out, &record)?;
        }
        self.out.write_all(b"]}")
    }

    /// Prints the beginning of the document, unless it has been printed already.
    fn open(&mut self, heading: &str) -> Result<(), Stop> {
        match (self.unopened.take(), self.is_json) {
            (None, _) => Ok(()),
            (Some(_), false) => self.line(format_args!("{heading}")),
            (Some(path), true) => {
                write!(self.out, "{{\"path\":{},\"batches\":[", json!(path)).map_err(Stop::Output)
            }
        }
    }

    /// Closes the open JSON array, then ends the document with the fields of the object `fields`.
    fn close(&mut self, fields: &Value) -> Result<(), Stop> {
        self.open("")?;
        self.line(format_args!("],{}", &fields.to_string()[1..]))
    }

    fn line(&mut self, text: std::fmt::Arguments<'_>) -> Result<(), Stop> {
        writeln!(self.out, "{text}").map_err(Stop::Output)
    }
}
