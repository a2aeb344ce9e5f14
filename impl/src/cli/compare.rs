//! `klog compare`: where the replicas of a partition diverge, and which records only some have.
//!
//! The replica with the newest leader epoch counts as the leader. Every follower would truncate the
//! records that the leader lacks.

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
use crate::storage::data::layout::{Directory, Purpose, parse_directory};
use crate::storage::disk::{FsDisk, named_twice};
use crate::storage::log::batch::{self, BatchHeader};
use crate::storage::log::{Batches, LogError, Survey};
use crate::types::{Epoch, Offset};

/// Why replicas cannot be compared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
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
#[non_exhaustive]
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
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Summary {
    pub path: String,
    pub start: u64,
    pub leo: u64,
    /// The checkpointed high watermark, which is a few seconds stale after a crash.
    pub high_watermark: Option<u64>,
    pub epochs: Vec<(i32, u64)>,
}

/// The offset to which a follower would truncate its log to follow a given leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Cut {
    pub follower: usize,
    pub leader: usize,
    pub offset: u64,
}

/// Consecutive records that have the same leader epoch and `Fate`, and are on the same replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Range {
    pub first: u64,
    pub last: u64,
    /// The leader epoch, or −1 for records with magic 0 or 1.
    pub epoch: i32,
    /// The number of records, excluding control records, which consumers never receive.
    pub records: u64,
    pub on: Vec<usize>,
    pub fate: Fate,
    /// Whether the records' transaction has no marker on the replica that holds them. If so,
    /// `read_committed` consumers have not seen them.
    pub in_open_transaction: bool,
}

/// What becomes of a record that not every replica has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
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
    notes.extend(replicas.iter().flat_map(|it| dump::notes(&it.directory, &it.survey)));
    let rank = |at: &usize| {
        let it = &replicas[*at];
        (!it.is_abandoned(), it.epochs.latest(), it.survey.leo)
    };
    let leader = (0..replicas.len()).rev().max_by_key(rank).unwrap_or(0);
    for it in replicas.iter().filter(|it| it.is_abandoned()) {
        let (path, start) = (it.directory.disk.root().display(), replicas[leader].survey.start);
        if it.survey.start < start {
            notes.push(format!(
                "{path}: its records below the leader's log start {start} are neither compared nor \
                 exported; `klog dump-log --records` prints them"
            ));
        }
    }
    let cuts: Vec<Vec<Offset>> = replicas
        .iter()
        .map(|it| replicas.iter().map(|other| it.cut_to_follow(other)).collect())
        .collect();
    let cursors = replicas.iter().map(Cursor::on).collect::<Result<_, _>>()?;
    let mut merge =
        Merge { replicas: &replicas, cuts: &cuts, leader, cursors, export, ranges: Vec::new() };
    while merge.advance()? {}
    let pairs = (0..cuts.len()).flat_map(|one| (0..cuts.len()).map(move |other| (one, other)));
    let cut = |(follower, leader): (usize, usize)| Cut {
        follower,
        leader,
        offset: cuts[follower][leader].0,
    };
    Ok(Comparison {
        leader,
        replicas: replicas.iter().map(Replica::summary).collect(),
        cuts: pairs.filter(|pair| pair.0 != pair.1).map(cut).collect(),
        ranges: merge.ranges,
        notes,
        has_losses: replicas.iter().any(|it| !it.survey.losses.is_empty()),
    })
}

impl Comparison {
    /// Whether a replica has a record that the leader lacks.
    pub fn loses_records(&self) -> bool {
        self.ranges.iter().any(|range| range.fate != Fate::Unreplicated && range.records > 0)
    }
}

/// Checks that the directories hold the same partition, and returns warnings. Different directory
/// names alone are not an error, since a copy can have any name.
fn check_related(replicas: &[Replica]) -> Result<Vec<String>, CompareError> {
    let identities = replicas.iter().map(|it| {
        let path = it.directory.disk.root();
        let name = path.file_name().and_then(|name| name.to_str()).and_then(parse_directory);
        (path.display(), it.directory.topic_id().ok().flatten(), name.map(|it| it.0))
    });
    let (identities, mut doubts): (Vec<_>, _) = (identities.collect(), Vec::new());
    for (at, (path, id, name)) in identities.iter().enumerate() {
        for (other, other_id, other_name) in &identities[..at] {
            let what = match (id.zip(*other_id), name.as_ref().zip(other_name.as_ref())) {
                (Some(ids), _) if ids.0 != ids.1 => "a different topic id",
                (Some(_), Some(names)) if names.0.1 != names.1.1 => "a different partition number",
                (None, Some(names)) if names.0 != names.1 => {
                    doubts.push(format!(
                        "{path} is not named like {other}, and no topic id shows that they \
                         are replicas of one partition"
                    ));
                    continue;
                }
                _ => continue,
            };
            return Err(CompareError::Unrelated(format!(
                "{path} has {what} than {other}; name replicas of one partition"
            )));
        }
    }
    Ok(doubts)
}

impl Replica {
    fn read(path: &std::path::Path) -> Result<Self, DumpError> {
        let directory = dump::directory(path)?;
        let survey = dump::survey(&directory, &mut |_| ControlFlow::Continue(()))?;
        let entries = survey.all_epochs().into_iter().filter(|it| it.start <= survey.leo);
        let mut epochs = EpochCache::default();
        for entry in entries {
            epochs.assign(entry.epoch, entry.start);
        }
        Ok(Self { directory, survey, epochs })
    }

    /// Whether no broker serves this directory. Such a replica cannot lead, however long its log
    /// is.
    fn is_abandoned(&self) -> bool {
        let path = self.directory.disk.root().canonicalize().unwrap_or_default();
        let name = path.file_name().and_then(|name| name.to_str()).and_then(parse_directory);
        name.is_some_and(|it| it.1 == Purpose::Abandoned)
    }

    fn summary(&self) -> Summary {
        let Survey { start, leo, checkpoints, .. } = self.survey;
        let is_known = !self.directory.high_watermarks.is_empty();
        Summary {
            path: self.directory.disk.root().display().to_string(),
            start: start.0,
            leo: leo.0,
            high_watermark: is_known.then_some(checkpoints.high_watermark.0),
            epochs: self.epochs.entries().iter().map(|it| (it.0.0, it.1.0)).collect(),
        }
    }

    /// Returns the LEO that this replica would truncate to as a follower of `leader`. It simulates
    /// the fetches with the broker's own truncation code (rules F5, T1 to T6).
    fn cut_to_follow(&self, leader: &Self) -> Offset {
        let (mut own, mut leo) = (self.epochs.clone(), self.survey.leo);
        let (mut theirs, their_leo) = (leader.epochs.clone(), leader.survey.leo);
        // Simulate the election of `leader` by starting a new epoch at its LEO.
        let newest = own.latest().max(theirs.latest()).map_or(0, |it| it.0.saturating_add(1));
        theirs.assign(Epoch(newest), their_leo);
        own.truncate_from_end(leo);
        while let Some(last) = own.latest()
            && let Some((epoch, end)) = theirs.end_offset_for_peer(last, their_leo)
            && (epoch < last || end < leo)
        {
            let to = truncation_offset((epoch, end), &own, leo);
            if to == leo {
                break;
            }
            leo = to;
            own.truncate_from_end(leo);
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
        cursor.next_batch().map(|()| cursor)
    }

    fn next_batch(&mut self) -> Result<(), LogError> {
        let stored = self.batches.next_batch()?;
        (self.header, self.entries) = (stored.map(|it| it.header), None);
        stored.map_or(&[][..], |it| it.bytes).clone_into(&mut self.bytes);
        Ok(())
    }

    /// Advances to the next record, moving to the next batch if necessary.
    fn next_record(&mut self) -> Result<(), LogError> {
        let is_last =
            self.entries.as_mut().is_some_and(|it| it.pop_front().is_some() && it.is_empty());
        if is_last { self.next_batch() } else { Ok(()) }
    }

    fn peek(&mut self) -> Result<Option<Entry>, LogError> {
        while let Some(header) = self.header {
            if self.entries.is_none() {
                let bad = |error| LogError::BadBatch { position: 0, error };
                let unpacked = batch::unpack(&self.bytes, header).map_err(bad)?;
                let records = unpacked.records().collect::<Result<Vec<_>, _>>().map_err(bad)?;
                let sum = |blob: Option<&[u8]>| blob.map_or(1, crc_fast::crc32_iscsi);
                let entry = |it: &batch::Record<'_>| Entry {
                    offset: it.offset,
                    epoch: header.leader_epoch,
                    checksum: u64::from(sum(it.key)) << 32 | u64::from(sum(it.value)),
                };
                self.entries =
                    Some(records.iter().filter(|it| it.offset >= self.start).map(entry).collect());
            }
            if let Some(entry) = self.entries.as_ref().and_then(VecDeque::front) {
                return Ok(Some(*entry));
            }
            self.next_batch()?;
        }
        Ok(None)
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
        let is_same = |it: &Cursor<'_>| it.entries.is_none() && it.bytes == first.bytes;
        if first.header.is_some() && self.cursors.iter().all(is_same) {
            self.cursors.iter_mut().try_for_each(Cursor::next_batch)?;
            return Ok(true);
        }
        let mut heads = self.cursors.iter_mut().map(Cursor::peek).collect::<Result<Vec<_>, _>>()?;
        let Some(offset) = heads.iter().flatten().map(|it| it.offset).min() else {
            return Ok(false);
        };
        for head in &mut heads {
            *head = head.filter(|it| it.offset == offset);
        }
        for (at, entry) in heads.iter().enumerate() {
            if let Some(entry) = entry.filter(|_| !heads[..at].contains(entry)) {
                self.judge(entry, &heads)?;
            }
        }
        for (cursor, head) in self.cursors.iter_mut().zip(heads) {
            head.map(|_| cursor.next_record()).transpose()?;
        }
        Ok(true)
    }

    /// Checks whether any replica lacks this record and, if so, adds the record to the report.
    /// `heads` holds each replica's record at the same offset.
    fn judge(&mut self, entry: Entry, heads: &[Option<Entry>]) -> Result<(), CompareError> {
        let on: Vec<usize> = (0..heads.len()).filter(|at| heads[*at] == Some(entry)).collect();
        // A replica does not count as lacking a record that retention or compaction removed. If the
        // replica has no record at this offset, such a removal is assumed below its log start, and
        // below the offset where the logs diverge.
        let lacks = |at: usize| match heads[at] {
            Some(other) => other != entry,
            None => entry.offset >= self.replicas[at].survey.start.max(self.cuts[on[0]][at]),
        };
        let (is_dropped, is_anywhere_missing) = (lacks(self.leader), (0..heads.len()).any(lacks));
        let holder = &mut self.cursors[on[0]];
        let (true, Some(header)) = (is_anywhere_missing, holder.header) else { return Ok(()) };
        let is_committed =
            |at: &usize| entry.offset < self.replicas[*at].survey.checkpoints.high_watermark;
        let outcome = if is_dropped { holder.transactions.outcome(&header)? } else { None };
        let in_open_transaction = outcome == Some("open");
        let fate = match is_dropped {
            false => Fate::Unreplicated,
            true if outcome == Some("aborted") => Fate::Aborted,
            true if on.iter().any(is_committed) => Fate::Lost,
            true => Fate::Uncommitted,
        };
        if let (Fate::Lost | Fate::Uncommitted, Some(export)) = (fate, &mut self.export) {
            export.add(header, &holder.bytes, entry.offset, fate, outcome)?;
        }
        if header.is_control() {
            return Ok(());
        }
        let (offset, epoch) = (entry.offset.0, entry.epoch.map_or(-1, |it| it.0));
        // The ranges of different replicas interleave, so the range that this record extends may
        // not be the last in the list.
        let mut recent =
            self.ranges.iter_mut().rev().filter(|it| it.on.iter().any(|at| on.contains(at)));
        let same = (epoch, &on, fate, in_open_transaction);
        match recent.next().filter(|it| (it.epoch, &it.on, it.fate, it.in_open_transaction) == same)
        {
            Some(range) => (range.last, range.records) = (offset, range.records + 1),
            None => {
                self.ranges.push(Range {
                    first: offset,
                    last: offset,
                    epoch,
                    records: 1,
                    on,
                    fate,
                    in_open_transaction,
                });
            }
        }
        Ok(())
    }
}
