//! Log recovery after a clean shutdown, a crash or a power loss (D1 to D6).
//!
//! Everything is validated before any file is repaired, so corruption other than a torn tail is an
//! error that leaves the files untouched. The exception is an interrupted truncation ([`Intent`]),
//! which is finished first.

use super::batch::{BatchHeader, HEADER_BYTES};
use super::checkpoint::{self, EpochStart, Intent};
use super::segment::{IndexEntry, Segment, SegmentReader, base_of_index, base_of_log};
use super::{Health, Log, LogConfig, LogError, assign, remove_all, restart};
use crate::disk::{Disk, TMP_SUFFIX};
use crate::types::{Epoch, Offset};

/// An incomplete write at the end of the log, which recovery truncated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TornTail {
    /// Path of the file.
    pub file: String,
    /// Offset of the first incomplete record: the new LEO.
    pub offset: Offset,
    /// Byte at which the file ends now.
    pub position: u64,
    /// Number of bytes removed.
    pub bytes: u64,
    /// What was wrong with them.
    pub reason: String,
}

/// What opening a log found and did.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recovery {
    /// The torn tail that was durably truncated.
    pub cut: Option<TornTail>,
    /// A truncation that a crash had interrupted and that was finished.
    pub finished: Option<Intent>,
    /// Base offsets of the segments whose index was missing or wrong and was rebuilt.
    pub indexes: Vec<Offset>,
    /// Epoch entries that were dropped or moved: at or beyond the LEO, or below the start (B23).
    pub stale_epochs: Vec<EpochStart>,
    /// Epoch entries rebuilt from the batches because none were stored (B21).
    pub found_epochs: Vec<EpochStart>,
    /// Left-over files that were removed.
    pub removed: Vec<String>,
}

/// The files of a log, as found.
struct Files {
    segments: Vec<Segment>,
    left_over: Vec<String>,
}

impl<D: Disk> Log<D> {
    /// Opens the log in this directory, or creates an empty one at offset 0.
    ///
    /// Batches above the recovery point are validated. Invalid bytes at the end of the last segment
    /// with no valid batch after them are a torn tail, and are durably truncated. Any other damage
    /// is [`LogError::Corrupt`] and changes no file. Recovery does not mark data as flushed merely
    /// because it could read it (KAFKA-10101).
    pub fn open(mut disk: D, config: LogConfig) -> Result<(Self, Recovery), LogError> {
        let finished = checkpoint::read_intent(&disk)?;
        if let Some(intent) = finished {
            resume_truncation(&mut disk, intent)?;
        }
        let Files { mut segments, left_over } = list_files(&mut disk)?;
        let stored = checkpoint::read_epochs(&disk)?;
        let start = checkpoint::read_log_start(&disk)?.unwrap_or_default();
        let mut checker = EpochChecker { stored: &stored, start, scanned: Vec::new() };
        let scans = scan_segments(&disk, &segments, &config, &mut checker)?;
        let scanned = checker.scanned;

        let mut recovery = Recovery { finished, ..Recovery::default() };
        recovery.removed = remove_left_over(&mut disk, left_over)?;
        let leo = repair(&mut disk, &mut segments, scans, &mut recovery)?;
        let flushed = match (&recovery.cut, segments.last()) {
            (None, Some(last)) => last.base.max(config.recovery_point.min(leo)),
            _ => leo,
        };
        let health = Health::Healthy;
        let start = start.max(segments[0].base);
        let (epochs, flushing) = (stored, None);
        let mut log =
            Self { disk, config, segments, start, leo, flushed, flushing, epochs, health };
        if leo < start {
            // D5: only deleted records survived.
            log.truncate_fully(start)?;
        }
        log.repair_epochs(&scanned, &mut recovery)?;
        if let Some(Intent::To(offset)) = finished {
            log.truncate_to(offset)?;
        }
        if finished.is_some() {
            checkpoint::remove_intent(&mut log.disk)?;
        }
        Ok((log, recovery))
    }

    /// Drops epoch entries that cover no record, or rebuilds the entries from the batches if none
    /// are stored.
    fn repair_epochs(
        &mut self,
        scanned: &[EpochStart],
        recovery: &mut Recovery,
    ) -> Result<(), LogError> {
        let found = self.epochs.is_empty();
        let known = if found { scanned } else { &self.epochs };
        let (start, leo) = (self.start(), self.leo);
        let mut kept: Vec<_> = known.iter().copied().filter(|e| e.start < leo).collect();
        let below = kept.partition_point(|entry| entry.start <= start);
        if let Some(covering) = below.checked_sub(1) {
            kept.drain(..covering);
            kept[0].start = start;
        }
        if leo == start {
            kept.clear();
        }
        if found {
            kept.clone_into(&mut recovery.found_epochs);
        } else {
            let stale = known.iter().filter(|entry| !kept.contains(entry));
            recovery.stale_epochs = stale.copied().collect();
        }
        self.store_epochs(&kept)
    }
}

/// Finishes the part of a truncation that concerns whole segments.
fn resume_truncation<D: Disk>(disk: &mut D, intent: Intent) -> Result<(), LogError> {
    let Files { segments, left_over } = list_files(disk)?;
    remove_left_over(disk, left_over)?;
    match intent {
        Intent::To(offset) => remove_all(disk, segments.iter().filter(|s| s.base > offset)),
        Intent::StartAt(offset) => {
            restart(disk, segments.iter(), offset)?;
            checkpoint::write_epochs(disk, &[])
        }
    }
}

fn list_files<D: Disk>(disk: &mut D) -> Result<Files, LogError> {
    let (mut bases, mut indexes, mut left_over) = (Vec::new(), Vec::new(), Vec::new());
    for name in disk.list()? {
        if let Some(base) = base_of_log(&name) {
            bases.push(base);
        } else if let Some(base) = base_of_index(&name) {
            indexes.push((base, name));
        } else if name.ends_with(TMP_SUFFIX) {
            left_over.push(name);
        }
    }
    indexes.retain(|(base, _)| bases.binary_search(base).is_err());
    left_over.extend(indexes.into_iter().map(|(_, name)| name));
    let mut segments = Vec::with_capacity(bases.len());
    for base in bases {
        let mut segment = Segment::at(base);
        segment.bytes = disk.open(&segment.log_name)?;
        segments.push(segment);
    }
    Ok(Files { segments, left_over })
}

fn remove_left_over<D: Disk>(disk: &mut D, names: Vec<String>) -> Result<Vec<String>, LogError> {
    for name in &names {
        disk.remove(name)?;
    }
    Ok(names)
}

/// Scans every segment. Fails on any damage other than a torn tail.
fn scan_segments<D: Disk>(
    disk: &D,
    segments: &[Segment],
    config: &LogConfig,
    checker: &mut EpochChecker<'_>,
) -> Result<Vec<Scan>, LogError> {
    let mut scans = Vec::with_capacity(segments.len());
    for (i, segment) in segments.iter().enumerate() {
        let scan = read_segment(disk, segment, config, checker)?;
        let at = scan.bytes;
        match (segments.get(i + 1), &scan.defect) {
            (Some(next), None) if scan.next != next.base => {
                let expected = format!("a batch at offset {}", scan.next);
                let found = format!("the end, and the next segment at offset {}", next.base);
                return Err(segment.corrupt(disk, at, (expected, found)));
            }
            (_, None) => {}
            (Some(_), Some(defect)) => {
                let found = format!("{} (and later segments)", defect.found);
                return Err(segment.corrupt(disk, at, (defect.expected.clone(), found)));
            }
            (None, Some(defect)) => check_tail(disk, segment, config, &scan, defect)?,
        }
        scans.push(scan);
    }
    Ok(scans)
}

/// Scans a segment in full, unless it is below the recovery point and its end is consistent. A
/// missing epoch checkpoint forces the full scan.
fn read_segment<D: Disk>(
    disk: &D,
    segment: &Segment,
    config: &LogConfig,
    checker: &mut EpochChecker<'_>,
) -> Result<Scan, LogError> {
    if segment.base < config.recovery_point && !checker.stored.is_empty() {
        let quick = quick_scan(disk, segment)?;
        if let Some(scan) = quick.filter(|scan| scan.next <= config.recovery_point) {
            return Ok(scan);
        }
    }
    full_scan(disk, segment, config.index_interval_bytes, checker)
}

/// The result of scanning a segment.
struct Scan {
    /// Offset after the last valid batch.
    next: Offset,
    /// Size of the valid batches.
    bytes: u64,
    /// The index that the valid batches should have.
    index: Vec<IndexEntry>,
    defect: Option<Defect>,
}

/// The first invalid batch of a segment.
struct Defect {
    expected: String,
    found: String,
    /// The batch is complete and its checksum matches, so no crash explains it.
    intact: bool,
}

/// Checks the batches' epochs against the checkpoint, and collects them in case it is missing.
struct EpochChecker<'a> {
    /// As stored; empty if the file is missing.
    stored: &'a [EpochStart],
    /// Log start offset. The checkpoint does not cover deleted records.
    start: Offset,
    /// From the batches read so far.
    scanned: Vec<EpochStart>,
}

impl EpochChecker<'_> {
    /// The checksum does not cover the leader epoch. It must match the checkpoint, which is written
    /// before the records, or at least not decrease. Deleted records impose no bound: they may be
    /// from newer epochs that an unclean election discarded.
    fn check(&mut self, base: Offset, found: Option<Epoch>) -> Option<Defect> {
        let after = self.stored.partition_point(|entry| entry.start <= base);
        let known = after.checked_sub(1).map(|i| self.stored[i].epoch);
        let is_after_kept = base > self.start;
        let last = self.scanned.last().filter(|_| is_after_kept).map(|entry| entry.epoch);
        let good = found.filter(|epoch| {
            let deleted = known.is_none() && base < self.start;
            let as_stored = self.stored.is_empty() || deleted || known == Some(*epoch);
            as_stored && last.is_none_or(|last| last <= *epoch)
        });
        if let Some(epoch) = good {
            assign(&mut self.scanned, EpochStart { epoch, start: base });
            return None;
        }
        let show = |epoch: Option<Epoch>| epoch.map_or("none".to_owned(), |e| e.to_string());
        let expected = match known {
            Some(epoch) => format!("leader epoch {epoch}"),
            None => format!("a leader epoch of {} or later", show(last)),
        };
        // An interrupted truncation may have shortened the checkpoint before the records.
        Some(Defect { expected, found: format!("leader epoch {}", show(found)), intact: false })
    }
}

/// Validates each batch up to the first invalid one: header, length, checksum, contiguous offsets
/// and epoch (D4).
fn full_scan<D: Disk>(
    disk: &D,
    segment: &Segment,
    interval: u32,
    epochs: &mut EpochChecker<'_>,
) -> Result<Scan, LogError> {
    let mut reader = SegmentReader::new(disk, &segment.log_name, segment.bytes);
    let mut built = Segment::at(segment.base);
    let mut next = segment.base;
    let mut defect = None;
    while built.bytes < segment.bytes {
        let found = match reader.verified(built.bytes)? {
            Ok(header) => check_batch(&header, next, epochs).map_or(Ok(header), Err),
            Err(error) => {
                let text = error.to_string();
                let (expected, found) = text.split_once(", found ").unwrap_or((&text, "less"));
                let (expected, found) = (expected.to_owned(), found.to_owned());
                Err(Defect { expected, found, intact: false })
            }
        };
        match found {
            Ok(header) => {
                next = header.next_offset();
                built.index.extend(built.entry_for(built.bytes, next, interval));
                built.bytes += header.bytes;
            }
            Err(bad) => {
                defect = Some(bad);
                break;
            }
        }
    }
    Ok(Scan { next, bytes: built.bytes, index: built.index, defect })
}

fn check_batch(
    header: &BatchHeader,
    next: Offset,
    epochs: &mut EpochChecker<'_>,
) -> Option<Defect> {
    if header.base_offset != next {
        let expected = format!("a batch at offset {next}");
        let found = format!("offset {}", header.base_offset);
        return Some(Defect { expected, found, intact: true });
    }
    epochs.check(next, header.leader_epoch)
}

/// Trusts the data and the index, and reads only the headers from the last index entry on. `None`
/// on any mismatch, which calls for a full scan.
fn quick_scan<D: Disk>(disk: &D, segment: &Segment) -> Result<Option<Scan>, LogError> {
    let Some(index) = segment.read_index(disk)? else {
        return Ok(None);
    };
    let mut reader = SegmentReader::new(disk, &segment.log_name, segment.bytes);
    let mut expected = index.last().map(|entry| segment.base.0 + u64::from(entry.last) + 1);
    let mut bytes = index.last().map_or(0, |entry| u64::from(entry.position));
    let mut next = if bytes == 0 { Some(segment.base) } else { None };
    while bytes < segment.bytes {
        let Ok(header) = reader.header(bytes)? else {
            return Ok(None);
        };
        let fits = next.is_none_or(|next| next == header.base_offset);
        let indexed = expected.take().is_none_or(|end| end == header.next_offset().0);
        if !fits || !indexed {
            return Ok(None);
        }
        next = Some(header.next_offset());
        bytes += header.bytes;
    }
    Ok(next.map(|next| Scan { next, bytes, index, defect: None }))
}

/// A defect in the last segment is a torn tail only if it was not flushed, is not an intact batch,
/// and no valid batch follows it (B80, B89).
fn check_tail<D: Disk>(
    disk: &D,
    segment: &Segment,
    config: &LogConfig,
    scan: &Scan,
    defect: &Defect,
) -> Result<(), LogError> {
    let why = if scan.next < config.recovery_point {
        format!("below the recovery point {}", config.recovery_point)
    } else if defect.intact {
        "in an intact batch".to_owned()
    } else if let Some(pos) = valid_batch_after(disk, segment, scan.bytes, scan.next)? {
        format!("and a valid batch after it at byte {pos}")
    } else {
        return Ok(());
    };
    let found = format!("{} ({why})", defect.found);
    Err(segment.corrupt(disk, scan.bytes, (defect.expected.clone(), found)))
}

/// The position of a valid batch after the invalid one at byte `bad` and offset `expected`. If
/// there is one, the defect is corruption rather than a torn tail.
fn valid_batch_after<D: Disk>(
    disk: &D,
    segment: &Segment,
    bad: u64,
    expected: Offset,
) -> Result<Option<u64>, LogError> {
    let mut reader = SegmentReader::new(disk, &segment.log_name, segment.bytes);
    let last = segment.bytes.saturating_sub(HEADER_BYTES as u64);
    for pos in bad + 1..=last {
        // Test the magic byte first, so that a checksum is rarely computed.
        if reader.bytes(pos + 16, 1)? != [2] {
            continue;
        }
        let later = |header: BatchHeader| header.base_offset > expected;
        if reader.header(pos)?.is_ok_and(later) && reader.verified(pos)?.is_ok() {
            return Ok(Some(pos));
        }
    }
    Ok(None)
}

/// Truncates the torn tail, rebuilds wrong indexes, and creates a new log's first segment. Returns
/// the LEO.
fn repair<D: Disk>(
    disk: &mut D,
    segments: &mut Vec<Segment>,
    scans: Vec<Scan>,
    recovery: &mut Recovery,
) -> Result<Offset, LogError> {
    let mut leo = Offset(0);
    for (segment, scan) in segments.iter_mut().zip(scans) {
        if let Some(defect) = scan.defect {
            disk.truncate(&segment.log_name, scan.bytes)?;
            disk.sync_file(&segment.log_name)?;
            recovery.cut = Some(TornTail {
                file: disk.path(&segment.log_name).display().to_string(),
                offset: scan.next,
                position: scan.bytes,
                bytes: segment.bytes - scan.bytes,
                reason: format!("expected {}, found {}", defect.expected, defect.found),
            });
        }
        segment.bytes = scan.bytes;
        if segment.read_index(disk)?.as_ref() != Some(&scan.index) {
            let bytes: Vec<u8> = scan.index.iter().flat_map(|entry| entry.encode()).collect();
            disk.replace(&segment.index_name, &bytes)?;
            recovery.indexes.push(segment.base);
        }
        segment.index = scan.index;
        leo = scan.next;
    }
    if segments.is_empty() {
        segments.push(Segment::create(disk, leo)?);
        disk.sync_dir()?;
    }
    Ok(leo)
}
