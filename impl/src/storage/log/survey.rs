//! A read-only scan of a log, which finds its valid batches, a torn tail and any corruption.
//!
//! Log recovery (`recovery.rs`), `klog dump-log` and `klog compare` all use this scan, so they
//! agree.

use std::ops::ControlFlow;

use super::batch::{self, BatchHeader};
use super::checkpoint::{self, Checkpoints, EpochStart, Intent};
use super::files::Files;
use super::segment::{Batches, IndexEntry, Segment, SegmentReader, StoredBatch};
use super::{LogConfig, LogError, TornTail, assign};
use crate::storage::disk::Disk;
use crate::types::{Epoch, Offset};

const CORRUPT: &str = "nothing was changed; previously valid data is corrupt: `klog recover \
     --accept-loss` truncates the log here; or move this directory away and let the replica copy \
     the log from its leader, or restore the file from a backup";
const GAP: &str = "nothing was changed; if the topic is compacted, create an empty file \
     `compacted` in this directory. Otherwise records are gone: `klog recover --accept-loss` \
     truncates the log here; or move this directory away and let the replica copy the log from \
     its leader, or restore the file from a backup";
const EPOCH: &str = "nothing was changed; if the batch is right, remove leader-epoch-checkpoint. \
     Otherwise `klog recover --accept-loss` truncates the log here; or move this directory away \
     and let the replica copy the log from its leader, or restore the file from a backup";
const START: &str = "nothing was changed; correct log-start-offset-checkpoint, or `klog recover \
     --accept-loss` drops these records";

/// Receives each valid batch, in order. If it returns `Break`, the survey's result must not be
/// used.
pub type Visitor<'a> = dyn FnMut(&StoredBatch<'_>) -> ControlFlow<()> + 'a;

/// The result of scanning a log's files.
#[derive(Debug)]
#[non_exhaustive]
pub struct Survey {
    /// Log start offset.
    pub start: Offset,
    /// The log end offset, or the offset at which any damage begins.
    pub leo: Offset,
    /// Where each leader epoch begins, as checkpointed. The last may have no records.
    pub epochs: Vec<EpochStart>,
    /// Invalid bytes at the end of the last segment, with no valid batch after them.
    pub torn: Option<TornTail>,
    /// Whether the torn tail is all zeros, as with Kafka's `preallocate=true`.
    pub is_preallocated: bool,
    /// Corruption that prevents opening the log, unless data loss is explicitly accepted.
    pub damage: Option<LogError>,
    /// Whether `damage` is an unwritten sector in the last segment, or lies in a closed segment
    /// that was not flushed. A power loss can leave such a hole, because unflushed pages reach the
    /// disk in any order.
    pub(crate) is_hole: bool,
    /// Evidence of lost records, one line each. Any entry makes the previous shutdown count as
    /// unclean.
    pub losses: Vec<String>,
    /// The checkpoints, adjusted for truncations and deletions since they were written.
    pub checkpoints: Checkpoints,
    /// The data folder's checkpoints, without the adjustments in `checkpoints`.
    pub(super) outer: Checkpoints,
    pub(super) files: Files,
    /// One scan for each segment, up to the first damage.
    pub(super) scans: Vec<Scan>,
    /// The epochs of the batches that were read.
    pub(super) scanned: Vec<EpochStart>,
    pub(super) intent: Option<Intent>,
}

/// The valid prefix of a segment.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    /// Offset after the last valid batch.
    pub next: Offset,
    pub bytes: u64,
    /// The offset index, rebuilt from the valid batches.
    pub index: Vec<IndexEntry>,
}

/// Where a log stops being valid.
#[derive(Clone)]
struct Defect {
    segment: usize,
    position: u64,
    /// The offset after the last valid record before the defect.
    next: Offset,
    expected: String,
    found: String,
    /// Advice for the operator. It is `None` for a malformed batch, which may be just a torn write.
    remedy: Option<&'static str>,
}

impl Survey {
    /// Scans the log. Fails if a file cannot be read or a checkpoint is malformed. Keeps each
    /// segment's offset index in memory, but not its records.
    pub fn of<D: Disk>(
        disk: &D,
        config: &LogConfig,
        outer: Checkpoints,
        visit: &mut Visitor<'_>,
    ) -> Result<Self, LogError> {
        let intent = checkpoint::read_intent(disk)?;
        let files = Files::list(disk, intent)?;
        let mut checkpoints = outer.as_amended_in(disk)?;
        checkpoints.recovery_point = checkpoints.recovery_point.max(config.recovery_point);
        let mut epochs = checkpoint::read_epochs(disk)?;
        if let Some(Intent::StartAt(start)) = intent {
            (checkpoints, epochs) = (Checkpoints { start, ..Checkpoints::default() }, Vec::new());
        }
        let start = checkpoints.start.max(files.segments.first().map_or(Offset(0), |it| it.base));
        let mut scanner = Scanner {
            disk,
            config,
            files: &files,
            epochs: &epochs,
            start,
            end: if let Some(Intent::To(end)) = intent { end } else { Offset(u64::MAX) },
            scanned: Vec::new(),
            gaps: Gaps::new(checkpoints.cleaned, checkpoint::read_compacted(disk)?),
        };
        let (scans, defect) = scanner.all(checkpoints.recovery_point, visit)?;
        let leo = scans.last().map_or(start, |scan| scan.next);
        let Scanner { scanned: seen, .. } = scanner;
        let (torn, is_preallocated, damage, losses) = (None, false, None, Vec::new());
        let mut survey = Self {
            start,
            leo,
            epochs,
            torn,
            is_preallocated,
            damage,
            is_hole: false,
            losses,
            checkpoints,
            outer,
            files,
            scans,
            scanned: seen,
            intent,
        };
        if let Some(defect) = defect {
            survey.judge(disk, defect)?;
        }
        survey.weigh_evidence(disk);
        Ok(survey)
    }

    /// Whether the log is consistent with a clean shutdown: there is nothing to truncate and no
    /// loss to report.
    pub fn is_whole(&self) -> bool {
        let is_flushed = [Offset(0), self.leo].contains(&self.checkpoints.recovery_point);
        is_flushed && self.torn.is_none() && self.damage.is_none() && self.losses.is_empty()
    }

    /// Describes how recovery will handle each interrupted swap of the log cleaner, one line each.
    pub fn chores(&self) -> Vec<String> {
        let Files { obsolete, swaps, .. } = &self.files;
        let swapped = swaps.iter().filter(|it| super::is_segment(&it.1));
        let swapped = swapped.map(|it| format!("{} replaces the segments that it covers", it.0));
        let dropped = obsolete.iter().filter(|name| name.ends_with(".log.swap"));
        swapped
            .chain(dropped.map(|name| format!("{name} is dropped, as its swap had not begun")))
            .collect()
    }

    /// The valid batches, up to the damage.
    pub fn batches<'a, D: Disk>(&self, disk: &'a D) -> Batches<'a, D> {
        let valid =
            |(segment, scan): (&Segment, &Scan)| Segment { bytes: scan.bytes, ..segment.clone() };
        Batches::of(disk, self.files.segments.iter().zip(&self.scans).map(valid).collect())
    }

    /// Returns the start offset of each leader epoch. The epoch checkpoint may not cover the first
    /// records, because Kafka trims that file before it checkpoints a new log start. Such records
    /// get the epoch in their batch header, or epoch 0 if the header has none.
    pub fn all_epochs(&self) -> Vec<EpochStart> {
        let first = self.epochs.first();
        let is_earlier = |it: &&EpochStart| {
            first.is_none_or(|first| {
                self.start < first.start && it.start < first.start && it.epoch <= first.epoch
            })
        };
        let mut all: Vec<_> = self.scanned.iter().filter(is_earlier).copied().collect();
        all.extend(&self.epochs);
        all.dedup_by_key(|it| it.epoch);
        all.drain(..all.partition_point(|it| it.start <= self.start).saturating_sub(1));
        match all.first_mut() {
            Some(first) => first.start = self.start,
            None if self.start < self.leo => {
                all.push(EpochStart { epoch: Epoch(0), start: self.start });
            }
            None => {}
        }
        all
    }

    /// Decides whether a defect is a torn tail or damage. A torn tail is a run of invalid bytes at
    /// the end of the log; an intact batch never counts as one (bugs B80, B89). A torn tail is also
    /// reported as damage if it affects flushed or committed records.
    fn judge<D: Disk>(&mut self, disk: &D, defect: Defect) -> Result<(), LogError> {
        let Defect { position, next, expected, found, remedy, .. } = defect;
        let segment = &self.files.segments[defect.segment];
        let file = disk.path(&segment.log_name).display().to_string();
        let mut reader = SegmentReader::sequential(disk, segment);
        let is_last = defect.segment + 1 == self.files.segments.len();
        let is_zero = remedy.is_none() && reader.is_zero_from(position)?;
        let is_cut_short = !is_last
            && self.files.unflushed.contains(&segment.base)
            && reader.ends_as_after_power_loss(position, next)?;
        let Checkpoints { recovery_point, high_watermark, .. } = self.checkpoints;
        let why = if remedy.is_some() {
            // An unwritten sector may have zeroed only the base offset, which the checksum does not
            // cover.
            self.is_hole = is_last && reader.has_unwritten_sector(position, position + 1, next)?;
            String::new()
        } else if !is_last {
            " (and later segments)".to_owned()
        } else if !is_zero && let Some(at) = reader.valid_batch_after(position, next)? {
            self.is_hole = reader.has_unwritten_sector(position, at, next)?;
            format!(" (and a valid batch after it at byte {at})")
        } else {
            let (bytes, reason) =
                (segment.bytes - position, format!("expected {expected}, found {found}"));
            self.torn =
                Some(TornTail { file: file.clone(), offset: next, position, bytes, reason });
            // Zeros count as preallocated space only if they cover a whole length field. A shorter
            // run of zeros could be the beginning of a torn batch's header.
            self.is_preallocated = is_zero && bytes >= batch::LENGTH_END as u64;
            if next < recovery_point {
                format!(" (below the recovery point {recovery_point})")
            } else if next < high_watermark {
                format!(" (below the high watermark {high_watermark})")
            } else {
                return Ok(());
            }
        };
        self.is_hole |= is_cut_short;
        let (found, remedy) = (found + &why, remedy.unwrap_or(CORRUPT));
        self.damage = Some(LogError::Corrupt { file, position, expected, found, remedy });
        Ok(())
    }

    /// Whether the index of a segment remains that no deletion has removed from the log's front.
    pub(crate) fn has_lost_front(&self) -> bool {
        self.files.orphans.iter().any(|orphan| self.is_missing_from_front(orphan.0))
    }

    fn is_missing_from_front(&self, base: Offset) -> bool {
        let first = self.files.segments.first();
        first.is_some_and(|first| base.max(self.checkpoints.start) < first.base)
    }

    fn weigh_evidence<D: Disk>(&mut self, disk: &D) {
        let Checkpoints { start, recovery_point, high_watermark, .. } = self.checkpoints;
        let (leo, directory) = (self.leo, disk.path(""));
        let directory = directory.components().as_path().display().to_string();
        let remedy =
            "let the replica copy the log from its leader, or restore the files from a backup";
        let ends_below = [
            (high_watermark, "high watermark", "committed"),
            (recovery_point, "recovery point", "flushed"),
        ];
        if let Some((offset, name, how)) = ends_below.into_iter().find(|it| it.0 > leo.max(start)) {
            self.losses.push(format!(
                "{directory}: the {name} was checkpointed at {offset} and the log ends at {leo}, \
                 so {how} records are gone; {remedy}"
            ));
        }
        let is_at_front = |base| self.is_missing_from_front(base);
        let is_at_end = |base, bytes| base >= leo && bytes > 0 && self.losses.is_empty();
        let orphan =
            self.files.orphans.iter().find(|it| is_at_front(it.0) || is_at_end(it.0, it.1));
        if let Some((base, _)) = orphan {
            let file = disk.path(&Segment::at(*base).log_name);
            let mut loss = format!("{} is gone, but its index remains; {remedy}", file.display());
            if is_at_front(*base) {
                let name = checkpoint::LOG_START_FILE;
                loss = format!("{loss}, and then set its offset in {name} back to {start}");
            }
            self.losses.push(loss);
        }
        // An LEO below the log start is corruption, unless klog itself stored that log start. In
        // that case a power loss may have dropped unflushed records below the log start (rule D5).
        // A broker first checkpoints a high watermark that confirms such a start.
        let has_start_file = matches!(disk.len(checkpoint::START_FILE), Ok(Some(_)));
        let is_confirmed = recovery_point <= leo && start <= self.outer.high_watermark;
        let is_own = has_start_file || is_confirmed;
        let is_foreign = !is_own && self.scans.iter().any(|scan| scan.bytes > 0);
        if let (true, None, Some(last)) =
            (leo < start && is_foreign, &self.damage, self.scans.last())
        {
            let segment = &self.files.segments[self.scans.len() - 1];
            self.damage = Some(LogError::Corrupt {
                file: disk.path(&segment.log_name).display().to_string(),
                position: last.bytes,
                expected: format!("records up to the log start {start}"),
                found: format!("the end, at offset {leo}"),
                remedy: START,
            });
        }
    }
}

/// Decides whether a gap in the offsets is due to compaction or to damage. A lost segment file also
/// leaves a gap. So can a corrupt base offset, which the checksum does not cover.
struct Gaps {
    /// The offset up to which the log was compacted, according to a checkpoint.
    cleaned: Option<Offset>,
    /// The offset stored in klog's `compacted` file. Below this offset, gaps within a segment are
    /// expected: klog compacted the log, or replicated a compacted log. These gaps do not count as
    /// evidence of compaction elsewhere in the log.
    followed: Option<Offset>,
    /// A gap that begins below this offset is attributed to compaction.
    explained: Offset,
    /// The first gap that cannot be attributed to compaction.
    suspect: Option<Defect>,
    /// Whether the last batch scanned came after an unexpected gap in its segment. The gap may be
    /// due to a corrupt base offset. If the next batch is valid, the gap is confirmed as real.
    is_unconfirmed: bool,
}

impl Gaps {
    fn new(cleaned: Option<Offset>, followed: Option<Offset>) -> Self {
        let explained = cleaned.unwrap_or_default();
        Self { cleaned, followed, explained, suspect: None, is_unconfirmed: false }
    }

    fn found(&mut self, gap: impl FnOnce() -> Defect, from: Offset) {
        if from >= self.explained && self.suspect.is_none() {
            self.suspect = Some(gap());
        }
    }

    /// Attributes the gaps below `end` to compaction. If no checkpoint says where compaction
    /// stopped, later gaps are accepted too. A Kafka follower or a copied directory may lack such a
    /// checkpoint.
    fn is_compacted(&mut self, end: Offset) {
        self.explained =
            self.explained.max(self.cleaned.or(self.followed).map_or(Offset(u64::MAX), |_| end));
        self.suspect = None;
    }
}

struct Scanner<'a, D> {
    disk: &'a D,
    config: &'a LogConfig,
    files: &'a Files,
    /// The entries of the epoch checkpoint file.
    epochs: &'a [EpochStart],
    start: Offset,
    /// The offset at which the scan stops, such as the target of an interrupted truncation.
    end: Offset,
    scanned: Vec<EpochStart>,
    gaps: Gaps,
}

impl<D: Disk> Scanner<'_, D> {
    /// Validates the segments up to the first defect. The segments after the defect are still read,
    /// but only to pass their batches to `visit`.
    fn all(
        &mut self,
        recovery_point: Offset,
        visit: &mut Visitor<'_>,
    ) -> Result<(Vec<Scan>, Option<Defect>), LogError> {
        let (segments, mut scans) = (&self.files.segments, Vec::new());
        let mut defect = None;
        while scans.len() < segments.len() && defect.is_none() {
            let number = scans.len();
            let (scan, bad) = self.segment(number, visit)?;
            defect = self.boundary(number, &scan, bad)?;
            scans.push(scan);
        }
        let mut later = Batches::of(self.disk, segments[scans.len()..].to_vec());
        while later.next_batch()?.is_some_and(|batch| visit(&batch).is_continue()) {}
        // If the last batch ends exactly at the recovery point, its base offset is not corrupt. An
        // offset gap before that batch is then due to compaction.
        let is_flushed = scans.last().is_some_and(|scan| scan.next == recovery_point);
        if self.gaps.is_unconfirmed && is_flushed && defect.is_none() {
            self.gaps.is_compacted(recovery_point);
        }
        let Some(first) = self.gaps.suspect.take().or(defect) else { return Ok((scans, None)) };
        scans.truncate(first.segment + 1);
        let scan = &mut scans[first.segment];
        scan.index.retain(|entry| u64::from(entry.position) < first.position);
        (scan.next, scan.bytes) = (first.next, first.position);
        Ok((scans, Some(first)))
    }

    /// Checks that the next segment starts where this one ends. `bad` is the defect found in this
    /// segment, if any.
    fn boundary(
        &mut self,
        number: usize,
        scan: &Scan,
        bad: Option<Defect>,
    ) -> Result<Option<Defect>, LogError> {
        let segment = &self.files.segments[number];
        let Some(next) = self.files.segments.get(number + 1) else { return Ok(bad) };
        if scan.next == next.base {
            // Kafka trims a preallocated segment when it rolls, but may crash before doing so.
            let is_zero = SegmentReader::sequential(self.disk, segment).is_zero_from(scan.bytes)?;
            return Ok(bad.filter(|_| !is_zero));
        }
        let gap = |remedy| Defect {
            segment: number,
            position: scan.bytes,
            next: scan.next,
            expected: format!("a batch at offset {}", scan.next),
            found: format!("the end, and the next segment at offset {}", next.base),
            remedy: Some(remedy),
        };
        if bad.is_some() || scan.next > next.base {
            return Ok(bad.or(Some(gap(CORRUPT))));
        }
        if next.base <= self.start {
            return Ok(None);
        }
        // An index that covers the missing offsets proves a loss, even if the topic is compacted.
        let is_missing = self.files.orphans.iter().any(|it| (scan.next..next.base).contains(&it.0));
        let may_be_short = self.files.unflushed.contains(&segment.base);
        if is_missing || may_be_short || segment.is_indexed_from(self.disk, scan.next)? {
            return Ok(Some(gap(CORRUPT)));
        }
        self.gaps.found(|| gap(GAP), scan.next);
        Ok(None)
    }

    /// Validates each batch up to the first invalid one: header, length, checksum, offsets and
    /// epoch (rule D4).
    fn segment(
        &mut self,
        number: usize,
        visit: &mut Visitor<'_>,
    ) -> Result<(Scan, Option<Defect>), LogError> {
        let segment = &self.files.segments[number];
        let end = self.files.segments.get(number + 1).map(|next| Offset(next.base.0 + 1));
        let mut reader = SegmentReader::sequential(self.disk, segment);
        let ((mut built, mut next), mut defect) = (self.trusted(segment)?, None);
        while built.bytes < segment.bytes && next < self.end {
            let position = built.bytes;
            let at = |(expected, found), remedy| Defect {
                segment: number,
                position,
                next,
                expected,
                found,
                remedy,
            };
            let header = match reader.verified(position)? {
                Ok(header) if header.next_offset() > self.end => break,
                Ok(header) => header,
                Err(error) => {
                    let text = error.to_string();
                    let (expected, found) = text.split_once(", found ").unwrap_or((&text, "less"));
                    defect = Some(at((expected.to_owned(), found.to_owned()), None));
                    break;
                }
            };
            let bytes = reader.bytes(position, header.bytes)?;
            let base = header.base_offset;
            let offsets = || {
                (format!("a batch at offset {next}"), format!("offset {base} (in an intact batch)"))
            };
            defect = if base < next {
                Some(at(offsets(), Some(CORRUPT)))
            } else {
                self.check_epoch(&header, bytes).map(|wrong| at(wrong, Some(EPOCH)))
            };
            if defect.is_some() {
                break;
            }
            let is_thinned =
                header.records <= header.last_offset_delta && self.gaps.followed.is_none();
            if self.gaps.is_unconfirmed || is_thinned {
                // This batch is evidence of compaction. Either it confirms the gap before the
                // previous batch, or it has fewer records than offsets. Accept all gaps in this
                // segment, because the cleaner compacts only whole segments.
                self.gaps.is_compacted(end.unwrap_or(base));
            }
            let is_last = end.is_none() && position + header.bytes == segment.bytes;
            let is_unbounded =
                is_last && self.gaps.followed == Some(checkpoint::COMPACTED_ANYWHERE);
            self.gaps.is_unconfirmed =
                base > next && (Some(base) > self.gaps.followed || is_unbounded);
            if self.gaps.is_unconfirmed && base > self.start {
                self.gaps.found(|| at(offsets(), Some(GAP)), next);
            }
            next = header.next_offset();
            built.index.extend(built.entry_for(position, next, self.config.index_interval_bytes));
            built.bytes += header.bytes;
            if visit(&StoredBatch { file: &segment.log_name, position, header, bytes }).is_break() {
                self.end = Offset(0);
            }
        }
        Ok((Scan { next, bytes: built.bytes, index: built.index }, defect))
    }

    /// Checks a batch's leader epoch, which the checksum does not cover. The epoch must match the
    /// epoch checkpoint, if there is an entry for the batch. The epoch must also not decrease after
    /// the log start. It may decrease before, because of an unclean election. On a mismatch,
    /// returns the expected and the found epoch as text.
    fn check_epoch(&mut self, header: &BatchHeader, bytes: &[u8]) -> Option<(String, String)> {
        let (base, found) = (header.base_offset, header.leader_epoch);
        if batch::is_legacy(bytes) {
            let first = EpochStart { epoch: Epoch(0), start: base };
            self.scanned.extend(self.scanned.is_empty().then_some(first));
            return None;
        }
        let known = self.checkpointed_epoch(base);
        let last = self.scanned.last().filter(|_| base > self.start).map(|entry| entry.epoch);
        let good = found.filter(|epoch| {
            known.is_none_or(|known| known == *epoch) && last.is_none_or(|last| last <= *epoch)
        });
        if let Some(epoch) = good {
            assign(&mut self.scanned, EpochStart { epoch, start: base });
            return None;
        }
        let show = |epoch: Option<Epoch>| epoch.map_or("none".to_owned(), |e| e.to_string());
        let expected = match known {
            Some(epoch) => format!("leader epoch {epoch}"),
            None => format!("a leader epoch of {} or later", last.unwrap_or_default()),
        };
        Some((expected, format!("leader epoch {}", show(found))))
    }

    fn checkpointed_epoch(&self, offset: Offset) -> Option<Epoch> {
        let after = self.epochs.partition_point(|entry| entry.start <= offset);
        after.checked_sub(1).map(|at| self.epochs[at].epoch)
    }

    /// Returns the prefix of a segment that needs no validation because it is below the configured
    /// recovery point. Also returns the prefix's end offset. Reads only the index and the last few
    /// headers. The prefix is empty if anything looks wrong, such as missing epoch entries.
    fn trusted(&self, segment: &Segment) -> Result<(Segment, Offset), LogError> {
        let (nothing, point) =
            ((Segment::at(segment.base), segment.base), self.config.recovery_point.min(self.end));
        let is_covered = self.epochs.first().is_some_and(|first| first.start <= self.start);
        let index =
            if segment.base < point && is_covered { segment.read_index(self.disk)? } else { None };
        let Some(mut index) = index else { return Ok(nothing) };
        let end_of = |entry: &IndexEntry| Offset(segment.base.0 + u64::from(entry.last) + 1);
        index.retain(|entry| end_of(entry) <= point);
        let (mut indexed, bytes) =
            (index.last().map(end_of), index.last().map_or(0, |it| it.position.into()));
        let (mut built, mut next) = (Segment { bytes, index, ..nothing.0.clone() }, segment.base);
        let mut reader = SegmentReader::seeking(self.disk, segment);
        while built.bytes < segment.bytes && next < point {
            let Ok(header) = reader.header(built.bytes)? else { return Ok(nothing) };
            let base = header.base_offset;
            let follows = base == next
                || base > next && Some(base) <= self.gaps.followed.max(self.gaps.cleaned);
            let epochs = header.leader_epoch.zip(self.checkpointed_epoch(base));
            if epochs.is_some_and(|(own, checkpointed)| own != checkpointed) {
                return Ok(nothing);
            }
            next = header.next_offset();
            if next > point || !indexed.take().map_or(follows, |end| end == next) {
                return Ok(nothing);
            }
            built.index.extend(built.entry_for(
                built.bytes,
                next,
                self.config.index_interval_bytes,
            ));
            built.bytes += reader.skip(&header);
        }
        // A log that ends below its recovery point was not flushed after all.
        let is_last = self.files.segments.last().is_some_and(|last| last.base == segment.base);
        Ok(if is_last && next < point { nothing } else { (built, next) })
    }
}
