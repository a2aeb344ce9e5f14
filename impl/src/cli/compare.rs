//! `klog compare`: where the replicas of a partition diverge, and which records only some have.
//!
//! The replica with the newest leader epoch counts as the leader. Every follower would truncate the
//! records that the leader lacks.
//!
//! The comparison first scans each log, and computes where each replica would truncate to follow
//! each other one. Then it reads all logs side by side, and gives each record that some replica
//! lacks a [`Fate`].

mod export;
mod report;

pub use export::{Export, ExportError};

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::PathBuf;

use serde::Serialize;

use klog_host::os::OsFiles;

use crate::cli::dump::transactions::Transactions;
use crate::cli::dump::{self, DumpError};
use crate::replica::follower::truncation_offset;
use crate::replica::log_state::EpochCache;
use crate::storage::data::layout::{Directory, Purpose, TopicPartition, parse_directory};
use crate::storage::disk::{FsDisk, named_twice};
use crate::storage::log::batch::{self, BatchHeader};
use crate::storage::log::{Batches, LogError, Survey};
use crate::types::{Epoch, Offset};
use crate::wire::TopicId;

/// Why replicas cannot be compared.
#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    /// A log cannot be read.
    #[error(transparent)]
    Unreadable(#[from] DumpError),
    /// The directories are not replicas of the same partition.
    #[error("{0}")]
    Unrelated(String),
    /// The records cannot be exported.
    #[error(transparent)]
    Export(#[from] ExportError),
}

impl From<LogError> for CompareError {
    fn from(error: LogError) -> Self {
        Self::Unreadable(error.into())
    }
}

/// The result of a comparison. Replicas are identified by their index in `replicas`.
#[derive(Clone, Debug, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Comparison {
    /// The replica that is treated as the leader: the one with the newest epoch, and then with the
    /// longest log. A directory that its broker has abandoned ranks last.
    pub leader: usize,
    pub replicas: Vec<Summary>,
    /// The truncation offset for each possible pair of follower and leader.
    pub cuts: Vec<Cut>,
    /// The records that some replica lacks, ordered by first offset.
    pub ranges: Vec<Range>,
    /// One line for each torn tail and for each sign that records were lost.
    pub notes: Vec<String>,
    /// Whether a note reports lost records.
    #[serde(skip)]
    pub has_losses: bool,
}

/// The offsets and epochs of one replica.
#[derive(Clone, Debug, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Summary {
    pub path: String,
    pub start: u64,
    pub leo: u64,
    /// The checkpointed high watermark, which is a few seconds stale after a crash.
    pub high_watermark: Option<u64>,
    /// Each leader epoch, with the offset at which it starts.
    pub epochs: Vec<(i32, u64)>,
}

/// The offset to which a follower would truncate its log to follow a given leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Cut {
    pub follower: usize,
    pub leader: usize,
    pub offset: u64,
}

/// Consecutive records that have the same leader epoch and `Fate`, and are on the same replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Range {
    pub first: u64,
    pub last: u64,
    /// The leader epoch, or −1 for records with magic 0 or 1.
    pub epoch: i32,
    /// The number of records, excluding control records, which consumers never receive.
    pub records: u64,
    /// The indexes of the replicas that have these records.
    pub on: Vec<usize>,
    pub fate: Fate,
    /// Whether the records' transaction has no marker on the replica that holds them. If so,
    /// `read_committed` consumers have not seen them.
    pub in_open_transaction: bool,
}

/// What becomes of a record that not every replica has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fate {
    /// The leader lacks the record, although consumers may have read it. Another replica has the
    /// record below its high watermark.
    Lost,
    /// The leader lacks the record, and no checkpoint shows that it was committed.
    Uncommitted,
    /// The leader lacks the record, and its transaction was aborted.
    Aborted,
    /// The leader has the record, and a follower has not fetched it yet.
    Unreplicated,
}

/// A replica's directory, with the result of scanning its log.
struct Replica {
    directory: Directory,
    survey: Survey,
    epochs: EpochCache,
}

/// Compares the replicas in these directories, and writes the records that the leader lacks to
/// `export`.
pub fn compare(paths: &[PathBuf], export: Option<&mut Export>) -> Result<Comparison, CompareError> {
    let replicas = paths.iter().map(|path| Replica::read(path)).collect::<Result<Vec<_>, _>>()?;
    if let Some(path) = named_twice(&*OsFiles::shared(), paths) {
        let remedy = "name the partition's directory on each broker";
        return Err(CompareError::Unrelated(format!(
            "{} is named twice; {remedy}",
            path.display()
        )));
    }

    let mut notes = check_related(&replicas)?;
    for replica in &replicas {
        notes.extend(dump::notes(&replica.directory, &replica.survey));
    }

    let leader = choose_leader(&replicas);

    // An abandoned directory, such as a `-stray` one, may hold records that the leader has never
    // had. Below the leader's log start, those cannot be told from records that retention has
    // removed, so the comparison passes over them and warns.
    for replica in replicas.iter().filter(|replica| replica.is_abandoned()) {
        let path = replica.directory.disk.root().display();
        let start = replicas[leader].survey.start;
        if replica.survey.start < start {
            notes.push(format!(
                "{path}: its records below the leader's log start {start} are neither compared nor \
                 exported; `klog dump-log --records` prints them"
            ));
        }
    }

    // Compute each cut, and then read all logs side by side.
    let cuts: Vec<Vec<Offset>> = replicas
        .iter()
        .map(|follower| replicas.iter().map(|leader| follower.cut_to_follow(leader)).collect())
        .collect();
    let cursors = replicas.iter().map(Cursor::on).collect::<Result<_, _>>()?;
    let mut merge =
        Merge { replicas: &replicas, cuts: &cuts, leader, cursors, export, ranges: Vec::new() };
    while merge.advance()? {}

    Ok(Comparison {
        leader,
        replicas: replicas.iter().map(Replica::summary).collect(),
        cuts: list_cuts(&cuts),
        ranges: merge.ranges,
        notes,
        has_losses: replicas.iter().any(|replica| !replica.survey.losses.is_empty()),
    })
}

/// The index of the replica that counts as the leader; see [`Comparison::leader`].
fn choose_leader(replicas: &[Replica]) -> usize {
    let rank = |index: &usize| {
        let replica = &replicas[*index];
        (!replica.is_abandoned(), replica.epochs.latest(), replica.survey.leo)
    };
    // `max_by_key` returns the last of equals, so going backwards prefers the one named first.
    (0..replicas.len()).rev().max_by_key(rank).unwrap_or(0)
}

/// Lists the truncation offsets, indexed by follower and then by leader, of different replicas.
fn list_cuts(offsets: &[Vec<Offset>]) -> Vec<Cut> {
    let mut cuts = Vec::new();
    for (follower, by_leader) in offsets.iter().enumerate() {
        for (leader, offset) in by_leader.iter().enumerate() {
            if follower != leader {
                cuts.push(Cut { follower, leader, offset: offset.0 });
            }
        }
    }
    cuts
}

impl Comparison {
    /// Whether a replica has a record that the leader lacks.
    pub fn loses_records(&self) -> bool {
        self.ranges.iter().any(|range| range.fate != Fate::Unreplicated && range.records > 0)
    }
}

/// What a directory says about the partition that it holds.
struct Label<'a> {
    path: std::path::Display<'a>,
    topic_id: Option<TopicId>,
    /// The partition in the directory's name, if that has Kafka's form.
    partition: Option<TopicPartition>,
}

/// Checks that the directories hold the same partition, and returns warnings. Different directory
/// names alone are not an error, since a copy can have any name.
fn check_related(replicas: &[Replica]) -> Result<Vec<String>, CompareError> {
    let labels: Vec<_> = replicas.iter().map(Replica::label).collect();
    let mut warnings = Vec::new();
    for (position, label) in labels.iter().enumerate() {
        for earlier in &labels[..position] {
            let path = &label.path;
            let other = &earlier.path;
            let ids = label.topic_id.zip(earlier.topic_id);
            let partitions = label.partition.as_ref().zip(earlier.partition.as_ref());

            let difference = match (ids, partitions) {
                (Some((id, other_id)), _) if id != other_id => "a different topic id",
                (Some(_), Some(((_, index), (_, other_index)))) if index != other_index => {
                    "a different partition number"
                }
                (None, Some((name, other_name))) if name != other_name => {
                    warnings.push(format!(
                        "{path} is not named like {other}, and no topic id shows that they \
                         are replicas of one partition"
                    ));
                    continue;
                }
                _ => continue,
            };
            return Err(CompareError::Unrelated(format!(
                "{path} has {difference} than {other}; name replicas of one partition"
            )));
        }
    }
    Ok(warnings)
}

impl Replica {
    fn read(path: &std::path::Path) -> Result<Self, DumpError> {
        let directory = dump::directory(path)?;
        let survey = dump::survey(&directory, &mut |_| ControlFlow::Continue(()))?;

        let entries = survey.all_epochs().into_iter().filter(|entry| entry.start <= survey.leo);
        let mut epochs = EpochCache::default();
        for entry in entries {
            epochs.assign(entry.epoch, entry.start);
        }
        Ok(Self { directory, survey, epochs })
    }

    fn label(&self) -> Label<'_> {
        let path = self.directory.disk.root();
        let name = path.file_name().and_then(|name| name.to_str()).and_then(parse_directory);
        Label {
            path: path.display(),
            topic_id: self.directory.topic_id().ok().flatten(),
            partition: name.map(|(partition, _)| partition),
        }
    }

    /// Whether no broker serves this directory. Such a replica cannot lead, however long its log
    /// is.
    fn is_abandoned(&self) -> bool {
        let path = self.directory.disk.root().canonicalize().unwrap_or_default();
        let name = path.file_name().and_then(|name| name.to_str()).and_then(parse_directory);
        matches!(name, Some((_, Purpose::Abandoned)))
    }

    fn summary(&self) -> Summary {
        let Survey { start, leo, checkpoints, .. } = self.survey;
        let is_known = !self.directory.high_watermarks.is_empty();
        Summary {
            path: self.directory.disk.root().display().to_string(),
            start: start.0,
            leo: leo.0,
            high_watermark: is_known.then_some(checkpoints.high_watermark.0),
            epochs: self.epochs.entries().iter().map(|(epoch, start)| (epoch.0, start.0)).collect(),
        }
    }

    /// Returns the LEO that this replica would truncate to as a follower of `leader`. It simulates
    /// the fetches with the broker's own truncation code (rules F5, T1 to T6).
    fn cut_to_follow(&self, leader: &Self) -> Offset {
        let mut own_epochs = self.epochs.clone();
        let mut leo = self.survey.leo;
        let mut leader_epochs = leader.epochs.clone();
        let leader_leo = leader.survey.leo;

        // Simulate the election of `leader` by starting a new epoch at its LEO.
        let latest = own_epochs.latest().max(leader_epochs.latest());
        let new_epoch = latest.map_or(0, |epoch| epoch.0.saturating_add(1));
        leader_epochs.assign(Epoch(new_epoch), leader_leo);

        // Each round is one fetch. The leader looks up its newest epoch at or below the follower's
        // last one, and where that epoch ends. The logs diverge if it is an older epoch, or if it
        // ends before the follower's LEO. The follower then truncates, and fetches again.
        own_epochs.truncate_from_end(leo);
        while let Some(last) = own_epochs.latest()
            && let Some((epoch, end)) = leader_epochs.end_offset_for_peer(last, leader_leo)
            && (epoch < last || end < leo)
        {
            let to = truncation_offset((epoch, end), &own_epochs, leo);
            if to == leo {
                break;
            }
            leo = to;
            own_epochs.truncate_from_end(leo);
        }
        leo
    }
}

/// What identifies a record.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Entry {
    offset: Offset,
    epoch: Option<Epoch>,
    /// The checksums of the record's key and value.
    checksum: u64,
}

/// Reads one replica's records, beginning at its log start offset.
struct Cursor<'a> {
    start: Offset,
    batches: Batches<'a, FsDisk>,
    transactions: Transactions<'a>,
    /// The current batch; `None` at the end.
    header: Option<BatchHeader>,
    bytes: Vec<u8>,
    /// The remaining records of the current batch, once it is unpacked.
    entries: Option<VecDeque<Entry>>,
}

impl<'a> Cursor<'a> {
    fn on(Replica { directory, survey, .. }: &'a Replica) -> Result<Self, LogError> {
        let mut cursor = Self {
            start: survey.start,
            batches: survey.batches(&directory.disk),
            transactions: Transactions::in_batches(survey.batches(&directory.disk)),
            header: None,
            bytes: Vec::new(),
            entries: None,
        };
        cursor.next_batch()?;
        Ok(cursor)
    }

    fn next_batch(&mut self) -> Result<(), LogError> {
        let stored = self.batches.next_batch()?;
        self.header = stored.map(|batch| batch.header);
        self.entries = None;
        self.bytes.clear();
        if let Some(batch) = stored {
            self.bytes.extend_from_slice(batch.bytes);
        }
        Ok(())
    }

    /// Advances to the next record, moving to the next batch if necessary.
    fn next_record(&mut self) -> Result<(), LogError> {
        let Some(entries) = &mut self.entries else { return Ok(()) };
        if entries.pop_front().is_some() && entries.is_empty() {
            self.next_batch()?;
        }
        Ok(())
    }

    /// Returns the next record without consuming it, or `None` at the end of the log.
    fn peek(&mut self) -> Result<Option<Entry>, LogError> {
        while let Some(header) = self.header {
            if self.entries.is_none() {
                self.entries = Some(self.unpack(header)?);
            }
            if let Some(entry) = self.entries.as_ref().and_then(VecDeque::front) {
                return Ok(Some(*entry));
            }
            self.next_batch()?;
        }
        Ok(None)
    }

    /// Identifies the records of the current batch that are at or above the log start.
    fn unpack(&self, header: BatchHeader) -> Result<VecDeque<Entry>, LogError> {
        let bad = |error| LogError::BadBatch { position: 0, error };
        // A null gets 1, so that it differs from empty bytes, whose checksum is 0.
        let checksum = |blob: Option<&[u8]>| u64::from(blob.map_or(1, crc_fast::crc32_iscsi));

        let mut entries = VecDeque::new();
        for record in batch::unpack(&self.bytes, header).map_err(bad)?.records() {
            let record = record.map_err(bad)?;
            if record.offset >= self.start {
                entries.push_back(Entry {
                    offset: record.offset,
                    epoch: header.leader_epoch,
                    checksum: checksum(record.key) << 32 | checksum(record.value),
                });
            }
        }
        Ok(entries)
    }
}

/// Goes through all logs at once, offset by offset.
struct Merge<'a> {
    replicas: &'a [Replica],
    /// The truncation offsets, indexed by follower and then by leader.
    cuts: &'a [Vec<Offset>],
    leader: usize,
    cursors: Vec<Cursor<'a>>,
    export: Option<&'a mut Export>,
    ranges: Vec<Range>,
}

impl Merge<'_> {
    /// Compares the next offset, or skips a whole batch that all replicas have. Returns false at
    /// the end.
    fn advance(&mut self) -> Result<bool, CompareError> {
        let Some(first) = self.cursors.first() else { return Ok(false) };
        let is_same = |cursor: &Cursor<'_>| cursor.entries.is_none() && cursor.bytes == first.bytes;
        if first.header.is_some() && self.cursors.iter().all(is_same) {
            self.cursors.iter_mut().try_for_each(Cursor::next_batch)?;
            return Ok(true);
        }

        // Take the lowest offset that any replica has next. Those without a record there get
        // `None`.
        let mut next_records =
            self.cursors.iter_mut().map(Cursor::peek).collect::<Result<Vec<_>, _>>()?;
        let Some(offset) = next_records.iter().flatten().map(|entry| entry.offset).min() else {
            return Ok(false);
        };
        for record in &mut next_records {
            *record = record.filter(|entry| entry.offset == offset);
        }

        // Several replicas may have the same record, which is reported only once.
        for (replica, record) in next_records.iter().enumerate() {
            if let Some(entry) = record
                && !next_records[..replica].contains(record)
            {
                self.compare_record(*entry, &next_records)?;
            }
        }

        for (cursor, record) in self.cursors.iter_mut().zip(next_records) {
            if record.is_some() {
                cursor.next_record()?;
            }
        }
        Ok(true)
    }

    /// Checks whether any replica lacks this record and, if so, adds the record to the report.
    /// `heads` holds each replica's record at the same offset, and at least one is this record.
    fn compare_record(
        &mut self,
        entry: Entry,
        heads: &[Option<Entry>],
    ) -> Result<(), CompareError> {
        let holders: Vec<usize> =
            (0..heads.len()).filter(|replica| heads[*replica] == Some(entry)).collect();
        // A replica with another record at this offset lacks this one. One with no record here may
        // have removed it by retention or compaction, which does not count. That is assumed below
        // its log start, and below the offset up to which its log agrees with the holder's.
        let lacks = |replica: usize| {
            if let Some(other) = heads[replica] {
                return other != entry;
            }
            let log_start = self.replicas[replica].survey.start;
            let diverges_at = self.cuts[holders[0]][replica];
            entry.offset >= log_start.max(diverges_at)
        };
        if !(0..heads.len()).any(lacks) {
            return Ok(());
        }

        // The record's batch is read from its first holder. So is the outcome of its transaction:
        // "committed", "aborted" or "open", or `None` without a transaction. `is_committed` is
        // about replication instead, and says that the record is below a replica's high watermark.
        let leader_lacks = lacks(self.leader);
        let holder = &mut self.cursors[holders[0]];
        let Some(header) = holder.header else { return Ok(()) };

        let is_committed = |replica: &usize| {
            entry.offset < self.replicas[*replica].survey.checkpoints.high_watermark
        };
        let outcome = if leader_lacks { holder.transactions.outcome(&header)? } else { None };
        let fate = if !leader_lacks {
            Fate::Unreplicated
        } else if outcome == Some("aborted") {
            Fate::Aborted
        } else if holders.iter().any(is_committed) {
            Fate::Lost
        } else {
            Fate::Uncommitted
        };

        // Aborted records are not exported, because they should not be produced again.
        if let (Fate::Lost | Fate::Uncommitted, Some(export)) = (fate, &mut self.export) {
            export.add(header, &holder.bytes, entry.offset, fate, outcome)?;
        }
        if !header.is_control() {
            self.add_record(Range {
                first: entry.offset.0,
                last: entry.offset.0,
                epoch: entry.epoch.map_or(-1, |epoch| epoch.0),
                records: 1,
                on: holders,
                fate,
                in_open_transaction: outcome == Some("open"),
            });
        }
        Ok(())
    }

    /// Adds a range of one record to the report. It extends an earlier range if it can.
    fn add_record(&mut self, record: Range) {
        // The ranges of different replicas interleave, so the range that this record extends may
        // not be the last in the list.
        let shares_replica =
            |range: &&mut Range| range.on.iter().any(|replica| record.on.contains(replica));
        if let Some(range) = self.ranges.iter_mut().rfind(shares_replica)
            && range.epoch == record.epoch
            && range.on == record.on
            && range.fate == record.fate
            && range.in_open_transaction == record.in_open_transaction
        {
            range.last = record.last;
            range.records += 1;
        } else {
            self.ranges.push(record);
        }
    }
}
