//! Writes the records that a leader lacks to a file, so that they can be produced again.

use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::json;
use tempfile::NamedTempFile;

use super::Fate;
use crate::cli::dump::rows::RecordRow;
use crate::storage::log::batch::{self, BatchHeader, Record};
use crate::storage::log::checkpoint::EPOCHS_FILE;
use crate::types::Offset;

/// Why nothing was exported.
#[derive(Debug, thiserror::Error)]
#[error("--export {}: {problem}", path.display())]
pub struct ExportError {
    path: PathBuf,
    problem: String,
}

/// An export file. It appears only once it is complete, and never overwrites an existing file.
///
/// The extension selects the format. A `.log` file is a segment with the batches unchanged. A
/// `.jsonl` file has one line of JSON per record. Any other file has `key<TAB>value` lines, which
/// Kafka's console producer can read.
#[derive(Debug)]
pub struct Export {
    path: PathBuf,
    file: BufWriter<NamedTempFile>,
    /// The batch that was added last.
    last: Option<BatchHeader>,
    /// The formatted records of the current batches. Each replica can be in a different batch.
    batches: Vec<FormattedBatch>,
    records: u64,
}

#[derive(Debug)]
struct FormattedBatch {
    header: BatchHeader,
    records: Vec<FormattedRecord>,
}

#[derive(Debug)]
struct FormattedRecord {
    offset: Offset,
    /// The line, or the reason why there is none. That is an error only if the record is exported.
    line: Result<Vec<u8>, String>,
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    record: RecordRow<'a>,
    epoch: i32,
}

impl Export {
    /// Starts an export to `path`. Fails if the file exists, or its directory is not writable.
    pub fn to(path: &Path) -> Result<Self, ExportError> {
        let fail = |problem: String| ExportError { path: path.to_owned(), problem };
        if path.symlink_metadata().is_ok() {
            return Err(fail("it exists; name a new file".to_owned()));
        }
        let parent = match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            _ => Path::new("."),
        };
        if !parent.is_dir() {
            return Err(fail(format!("there is no directory {}; create it", parent.display())));
        }
        if parent.join(EPOCHS_FILE).exists() {
            return Err(fail("it would be among a partition's files; name another place".into()));
        }

        let file = NamedTempFile::new_in(parent).map_err(|error| {
            fail(format!("{}; name a file in a writable directory", error.kind()))
        })?;
        Ok(Self {
            path: path.to_owned(),
            file: BufWriter::new(file),
            last: None,
            batches: Vec::new(),
            records: 0,
        })
    }

    /// Moves the file to its final path, and returns the number of records in it.
    pub fn finish(self) -> Result<u64, ExportError> {
        let Self { path, file, records, .. } = self;
        let persist = || {
            let file = file.into_inner().map_err(io::IntoInnerError::into_error)?;
            file.as_file().sync_all()?;
            file.persist_noclobber(&path).map(drop).map_err(|error| error.error)
        };
        match persist() {
            Ok(()) => Ok(records),
            Err(error) => {
                let problem = format!("{error}; free some space, or name another file");
                Err(ExportError { path, problem })
            }
        }
    }

    /// Adds the record at `offset` of this batch. The `fate` is `Lost` if the record is known to
    /// have been committed. `transaction` is the outcome of the batch's transaction, if it has one.
    pub(super) fn add(
        &mut self,
        header: BatchHeader,
        bytes: &[u8],
        offset: Offset,
        fate: Fate,
        transaction: Option<&str>,
    ) -> Result<(), ExportError> {
        if !header.is_control() {
            self.records += 1;
        }

        let added = if self.has_extension("log") {
            self.add_batch(header, bytes)
        } else if header.is_control() {
            Ok(())
        } else {
            let is_committed = fate == Fate::Lost;
            let transaction = json!(transaction);
            let extra_fields =
                format!("\"committed\":{is_committed},\"transaction\":{transaction}");
            self.add_line(header, bytes, offset, &extra_fields)
        };
        added.map_err(|problem| ExportError { path: self.path.clone(), problem })
    }

    /// Writes a whole batch, unless it was written for an earlier one of its records.
    fn add_batch(&mut self, header: BatchHeader, bytes: &[u8]) -> Result<(), String> {
        match self.last.replace(header) {
            Some(last) if last == header => Ok(()),
            Some(last) if header.base_offset < last.next_offset() => Err(format!(
                "two replicas have different records at offset {}, which one segment cannot hold; \
                 name a .jsonl file, or compare two at a time",
                header.base_offset.max(last.base_offset)
            )),
            _ => self.write(bytes),
        }
    }

    /// Writes the line of one record. `extra_fields` holds further fields for a line of JSON.
    fn add_line(
        &mut self,
        header: BatchHeader,
        bytes: &[u8],
        offset: Offset,
        extra_fields: &str,
    ) -> Result<(), String> {
        // Records arrive one by one in offset order, but a batch can only be unpacked whole. So its
        // lines are formatted once, and are kept until the offsets have passed that batch.
        self.batches.retain(|batch| batch.header.next_offset() > offset);
        if self.batches.iter().all(|batch| batch.header != header) {
            let unpacked = batch::unpack(bytes, header).map_err(|error| error.to_string())?;
            let records = unpacked.records().flatten().map(|record| FormattedRecord {
                offset: record.offset,
                line: self.line(&header, &record),
            });
            self.batches.push(FormattedBatch { header, records: records.collect() });
        }

        let batch = self.batches.iter().find(|batch| batch.header == header);
        let records = &batch.expect("it was just added").records;
        let index = records.partition_point(|record| record.offset < offset);
        let mut line = records[index].line.clone()?;
        if self.has_extension("jsonl") {
            // Take off the closing brace, to add the fields inside the object.
            line.pop();
            line.extend(format!(",{extra_fields}}}").bytes());
        }
        line.push(b'\n');
        self.write(&line)
    }

    /// Formats a record as JSON or as `key<TAB>value`. The latter fails for a record that a line of
    /// text would change.
    fn line(&self, header: &BatchHeader, record: &Record<'_>) -> Result<Vec<u8>, String> {
        if self.has_extension("jsonl") {
            let epoch = header.leader_epoch.map_or(-1, |epoch| epoch.0);
            let line = Line { record: RecordRow::of(header, record), epoch };
            return serde_json::to_vec(&line).map_err(|error| error.to_string());
        }

        // The console producer ends a record at a line break, and its key at the first tab. So a
        // value may contain a tab only if a key precedes it.
        let is_plain = |bytes: &&[u8], breaks: &[char]| {
            str::from_utf8(bytes).is_ok_and(|text| !text.contains(breaks))
        };
        let has_headers = record.headers.clone().next().is_some();
        let value = record.value.filter(|value| is_plain(value, &['\n', '\r']) && !has_headers);
        match (record.key, value) {
            (None, Some(value)) if !value.contains(&b'\t') => Ok(value.to_vec()),
            (Some(key), Some(value)) if is_plain(&key, &['\n', '\r', '\t']) => {
                Ok([key, b"\t", value].concat())
            }
            _ => Err(format!(
                "the record at offset {} has headers, no value, or bytes that a line cannot hold; \
                 name a .jsonl or a .log file",
                record.offset
            )),
        }
    }

    fn has_extension(&self, extension: &str) -> bool {
        self.path.extension().is_some_and(|actual| actual.eq_ignore_ascii_case(extension))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.file.write_all(bytes).map_err(|error| format!("{error}; free some space"))
    }
}
