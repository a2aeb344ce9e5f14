//! A read-only scan of a log, which finds its valid batches, a torn tail and any corruption.
//!
//! Log recovery (`recovery.rs`), `klog dump-log` and `klog compare` all use this scan, so they
//! agree.
//!
//! The scan ends at the first *defect*. That is a *torn tail* if a crash explains it: invalid bytes
//! at the end of the last segment, with no valid batch after them. Anything else is *damage*. The
//! scan reads the log as if an interrupted truncation had finished. An *orphan* is an index whose
//! segment is missing.
//!
//! A gap in the offsets is a defect unless compaction explains it. Kafka's cleaner checkpoint and
//! klog's `compacted` file each give an offset below which gaps are expected. An empty `compacted`
//! file allows any gap. If the file was found damaged, it holds `COMPACTED_ANYWHERE`, which
//! explains any gap but one before the last batch.

use std::ops::ControlFlow;

use klog_core::types::{Epoch, Offset};

use super::batch::{self, BatchHeader};
use super::checkpoint::{self, Checkpoints, EpochStart, Intent};
use super::files::{Files, Orphan};
use super::segment::{Batches, IndexEntry, Segment, SegmentReader, StoredBatch};
use super::{LogConfig, LogError, TornTail, assign};
use crate::disk::Disk;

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
    pub is_hole: bool,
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

/// How a batch differs from what belongs in its place, in words for an error message.
struct Mismatch {
    expected: String,
    found: String,
}

impl Mismatch {
    /// Splits the text of an error, which has the form "X, found Y".
    fn of_error(error: &batch::BatchError) -> Self {
        let text = error.to_string();
        let (expected, found) = text.split_once(", found ").unwrap_or((&text, "less"));
        Self { expected: expected.to_owned(), found: found.to_owned() }
    }
}

impl Survey {
    /// Scans the log. `outer` has its entries in the checkpoints of its data folder. Fails if a
    /// file cannot be read or a checkpoint is malformed. Keeps each segment's offset index in
    /// memory, but not its records.
    pub fn of<D: Disk>(
        disk: &D,
        config: &LogConfig,
        outer: Checkpoints,
        visit: &mut Visitor<'_>,
    ) -> Result<Self, LogError> {
        // `Files::list` finds the segments that count, as if an interrupted truncation or
        // compaction had finished. `as_amended_in` corrects the data folder's checkpoints for the
        // truncations and deletions since they were written.
        let intent = checkpoint::read_intent(disk)?;
        let files = Files::list(disk, intent)?;
        let mut checkpoints = outer.as_amended_in(disk)?;
        checkpoints.recovery_point = checkpoints.recovery_point.max(config.recovery_point);
        let mut epochs = checkpoint::read_epochs(disk)?;
        if let Some(Intent::StartAt(start)) = intent {
            // A full truncation was interrupted, so what was stored about the old log is void.
            checkpoints = Checkpoints { start, ..Checkpoints::default() };
            epochs = Vec::new();
        }

        let first_base = files.segments.first().map_or(Offset(0), |segment| segment.base);
        let start = checkpoints.start.max(first_base);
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
        let (scans, defect) = scanner.scan_all(checkpoints.recovery_point, visit)?;
        let leo = scans.last().map_or(start, |scan| scan.next);
        let batch_epochs = scanner.scanned;

        let mut survey = Self {
            start,
            leo,
            epochs,
            torn: None,
            is_preallocated: false,
            damage: None,
            is_hole: false,
            losses: Vec::new(),
            checkpoints,
            outer,
            files,
            scans,
            scanned: batch_epochs,
            intent,
        };
        if let Some(defect) = defect {
            survey.classify(disk, defect)?;
        }
        survey.find_losses(disk);
        survey.check_log_start(disk);
        Ok(survey)
    }

    /// Whether the log is consistent with a clean shutdown: there is nothing to truncate and no
    /// loss to report.
    pub fn is_whole(&self) -> bool {
        // A clean shutdown flushes the log, which moves the recovery point to the LEO. A recovery
        // point of 0 is what a log without a checkpoint entry has, and contradicts nothing.
        let is_flushed = [Offset(0), self.leo].contains(&self.checkpoints.recovery_point);
        is_flushed && self.torn.is_none() && self.damage.is_none() && self.losses.is_empty()
    }

    /// Describes how recovery will handle each interrupted swap of the log cleaner, one line each.
    pub fn chores(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for swap in &self.files.swaps {
            if super::is_segment(&swap.to) {
                lines.push(format!("{} replaces the segments that it covers", swap.from));
            }
        }
        for name in &self.files.obsolete {
            if name.ends_with(".log.swap") {
                lines.push(format!("{name} is dropped, as its swap had not begun"));
            }
        }
        lines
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
        let precedes_checkpoint = |entry: &&EpochStart| match self.epochs.first() {
            Some(first) => {
                self.start < first.start && entry.start < first.start && entry.epoch <= first.epoch
            }
            None => true,
        };
        let mut all: Vec<_> = self.scanned.iter().filter(precedes_checkpoint).copied().collect();
        all.extend(&self.epochs);
        all.dedup_by_key(|entry| entry.epoch);

        // The first entry must be the one that covers the log start, and must begin there.
        let above_start = all.partition_point(|entry| entry.start <= self.start);
        all.drain(..above_start.saturating_sub(1));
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
    fn classify<D: Disk>(&mut self, disk: &D, defect: Defect) -> Result<(), LogError> {
        let Defect { position, next, expected, found, remedy, .. } = defect;
        let segment = &self.files.segments[defect.segment];
        let file = disk.path(&segment.log_name).display().to_string();
        let mut reader = SegmentReader::sequential(disk, segment);

        let is_last = defect.segment + 1 == self.files.segments.len();
        // A defect with a remedy is an intact batch in the wrong place, or a gap. One without is a
        // malformed batch, and only that can be a torn tail. `is_cut_short` is a defect in a closed
        // segment that was still waiting for its flush, and that looks as a power loss would leave
        // it.
        let is_zero = remedy.is_none() && reader.is_zero_from(position)?;
        let is_cut_short = !is_last
            && self.files.unflushed.contains(&segment.base)
            && reader.ends_as_after_power_loss(position, next)?;
        let Checkpoints { recovery_point, high_watermark, .. } = self.checkpoints;

        // Only the last branch can find a harmless torn tail. Everything else is damage, and
        // `detail` tells the operator why.
        let detail = if remedy.is_some() {
            // An unwritten sector may have zeroed only the base offset, which the checksum does not
            // cover.
            self.is_hole = is_last && reader.has_unwritten_sector(position, position + 1, next)?;
            String::new()
        } else if !is_last {
            " (and later segments)".to_owned()
        } else if !is_zero && let Some(valid_at) = reader.valid_batch_after(position, next)? {
            self.is_hole = reader.has_unwritten_sector(position, valid_at, next)?;
            format!(" (and a valid batch after it at byte {valid_at})")
        } else {
            let bytes = segment.bytes - position;
            let reason = format!("expected {expected}, found {found}");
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

        if is_cut_short {
            self.is_hole = true;
        }
        let found = found + &detail;
        let remedy = remedy.unwrap_or(CORRUPT);
        self.damage = Some(LogError::Corrupt { file, position, expected, found, remedy });
        Ok(())
    }

    /// Whether the index of a segment remains that no deletion has removed from the log's front.
    pub fn has_lost_front(&self) -> bool {
        self.files.orphans.iter().any(|orphan| self.is_missing_from_front(orphan.base))
    }

    fn is_missing_from_front(&self, base: Offset) -> bool {
        let first = self.files.segments.first();
        first.is_some_and(|first| base.max(self.checkpoints.start) < first.base)
    }

    /// Reports a log that ends below a checkpoint, and a segment of which only the index is left.
    fn find_losses<D: Disk>(&mut self, disk: &D) {
        let Checkpoints { start, recovery_point, high_watermark, .. } = self.checkpoints;
        let leo = self.leo;
        let directory = disk.path("").components().as_path().display().to_string();
        let remedy =
            "let the replica copy the log from its leader, or restore the files from a backup";

        let checkpoints = [
            (high_watermark, "high watermark", "committed"),
            (recovery_point, "recovery point", "flushed"),
        ];
        for (offset, name, kind) in checkpoints {
            if offset > leo.max(start) {
                self.losses.push(format!(
                    "{directory}: the {name} was checkpointed at {offset} and the log ends at \
                     {leo}, so {kind} records are gone; {remedy}"
                ));
                break;
            }
        }

        let proves_loss = |orphan: &&Orphan| {
            // A loss at the end is reported only once.
            let is_at_end = orphan.base >= leo && orphan.bytes > 0 && self.losses.is_empty();
            self.is_missing_from_front(orphan.base) || is_at_end
        };
        if let Some(orphan) = self.files.orphans.iter().find(proves_loss) {
            let file = disk.path(&Segment::at(orphan.base).log_name);
            let mut loss = format!("{} is gone, but its index remains; {remedy}", file.display());
            if self.is_missing_from_front(orphan.base) {
                let name = checkpoint::LOG_START_FILE;
                loss = format!("{loss}, and then set its offset in {name} back to {start}");
            }
            self.losses.push(loss);
        }
    }

    /// An LEO below the log start is corruption, unless klog itself stored that log start. In that
    /// case a power loss may have dropped unflushed records below the log start (rule D5). A broker
    /// first checkpoints a high watermark that confirms such a start.
    fn check_log_start<D: Disk>(&mut self, disk: &D) {
        let Checkpoints { start, recovery_point, .. } = self.checkpoints;
        let leo = self.leo;
        let has_start_file = matches!(disk.len(checkpoint::START_FILE), Ok(Some(_)));
        let is_confirmed = recovery_point <= leo && start <= self.outer.high_watermark;
        let is_own_start = has_start_file || is_confirmed;
        let has_records = self.scans.iter().any(|scan| scan.bytes > 0);

        if leo < start
            && has_records
            && !is_own_start
            && self.damage.is_none()
            && let Some(last) = self.scans.last()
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
    compacted: Option<Offset>,
    /// A gap that begins below this offset is attributed to compaction.
    explained: Offset,
    /// The first gap that cannot be attributed to compaction.
    suspect: Option<Defect>,
    /// Whether the last batch scanned came after an unexpected gap in its segment. The gap may be
    /// due to a corrupt base offset. If the next batch is valid, the gap is confirmed as real.
    is_unconfirmed: bool,
}

impl Gaps {
    fn new(cleaned: Option<Offset>, compacted: Option<Offset>) -> Self {
        let explained = cleaned.unwrap_or_default();
        Self { cleaned, compacted, explained, suspect: None, is_unconfirmed: false }
    }

    /// Whether the `compacted` file allows a gap before the batch at `base`. `is_last` says whether
    /// that is the last batch of the log.
    fn is_expected_before(&self, base: Offset, is_last: bool) -> bool {
        match self.compacted {
            None => false,
            Some(checkpoint::COMPACTED_ANYWHERE) if is_last => false,
            Some(compacted) => base <= compacted,
        }
    }

    /// Notes a gap that begins at `from`. Only the first unexplained gap is kept.
    fn note_gap(&mut self, gap: impl FnOnce() -> Defect, from: Offset) {
        if from >= self.explained && self.suspect.is_none() {
            self.suspect = Some(gap());
        }
    }

    /// Attributes the gaps below `end` to compaction. If no checkpoint says where compaction
    /// stopped, later gaps are accepted too. A Kafka follower or a copied directory may lack such a
    /// checkpoint.
    fn explain_up_to(&mut self, end: Offset) {
        let has_checkpoint = self.cleaned.is_some() || self.compacted.is_some();
        self.explained = if has_checkpoint { self.explained.max(end) } else { Offset(u64::MAX) };
        self.suspect = None;
    }
}

/// The state of one pass over a log's segments.
struct Scanner<'a, D> {
    disk: &'a D,
    config: &'a LogConfig,
    files: &'a Files,
    /// The entries of the epoch checkpoint file.
    epochs: &'a [EpochStart],
    start: Offset,
    /// The offset at which the scan stops, such as the target of an interrupted truncation.
    end: Offset,
    /// The epochs of the batches that were read so far.
    scanned: Vec<EpochStart>,
    gaps: Gaps,
}

impl<D: Disk> Scanner<'_, D> {
    /// Validates the segments up to the first defect. The segments after the defect are still read,
    /// but only to pass their batches to `visit`.
    fn scan_all(
        &mut self,
        recovery_point: Offset,
        visit: &mut Visitor<'_>,
    ) -> Result<(Vec<Scan>, Option<Defect>), LogError> {
        let segments = &self.files.segments;
        let mut scans = Vec::new();
        let mut defect = None;
        while scans.len() < segments.len() && defect.is_none() {
            let number = scans.len();
            let (scan, segment_defect) = self.scan_segment(number, visit)?;
            defect = self.check_segment_end(number, &scan, segment_defect)?;
            scans.push(scan);
        }

        let mut later = Batches::of(self.disk, segments[scans.len()..].to_vec());
        while later.next_batch()?.is_some_and(|batch| visit(&batch).is_continue()) {}

        // If the last batch ends exactly at the recovery point, its base offset is not corrupt. An
        // offset gap before that batch is then due to compaction.
        let is_flushed = scans.last().is_some_and(|scan| scan.next == recovery_point);
        if self.gaps.is_unconfirmed && is_flushed && defect.is_none() {
            self.gaps.explain_up_to(recovery_point);
        }

        // The scan went on past an unexplained gap, so cut its result back to the first defect.
        let Some(first) = self.gaps.suspect.take().or(defect) else { return Ok((scans, None)) };
        scans.truncate(first.segment + 1);
        let scan = &mut scans[first.segment];
        scan.index.retain(|entry| u64::from(entry.position) < first.position);
        scan.next = first.next;
        scan.bytes = first.position;
        Ok((scans, Some(first)))
    }

    /// Checks that the next segment starts where this one ends. `defect` is the defect found in
    /// this segment, if any.
    fn check_segment_end(
        &mut self,
        number: usize,
        scan: &Scan,
        defect: Option<Defect>,
    ) -> Result<Option<Defect>, LogError> {
        let segment = &self.files.segments[number];
        let Some(successor) = self.files.segments.get(number + 1) else { return Ok(defect) };
        if scan.next == successor.base {
            // Kafka trims a preallocated segment when it rolls, but may crash before doing so.
            let is_zero = SegmentReader::sequential(self.disk, segment).is_zero_from(scan.bytes)?;
            return Ok(defect.filter(|_| !is_zero));
        }

        let gap_defect = |remedy| Defect {
            segment: number,
            position: scan.bytes,
            next: scan.next,
            expected: format!("a batch at offset {}", scan.next),
            found: format!("the end, and the next segment at offset {}", successor.base),
            remedy: Some(remedy),
        };
        if defect.is_some() || scan.next > successor.base {
            return Ok(defect.or(Some(gap_defect(CORRUPT))));
        }

        // The segment ends before its successor begins. That does not matter below the log start.
        if successor.base <= self.start {
            return Ok(None);
        }

        // Compaction may explain the gap, but not if there is a sign of a loss. One sign is an
        // index that covers the missing offsets, whether of a vanished segment or of this one. The
        // other is that this segment was never flushed, so that a power loss may have shortened it.
        let missing = scan.next..successor.base;
        let is_missing = self.files.orphans.iter().any(|orphan| missing.contains(&orphan.base));
        let may_be_short = self.files.unflushed.contains(&segment.base);
        if is_missing || may_be_short || segment.is_indexed_from(self.disk, scan.next)? {
            return Ok(Some(gap_defect(CORRUPT)));
        }
        self.gaps.note_gap(|| gap_defect(GAP), scan.next);
        Ok(None)
    }

    /// Validates each batch up to the first invalid one: header, length, checksum, offsets and
    /// epoch (rule D4).
    fn scan_segment(
        &mut self,
        number: usize,
        visit: &mut Visitor<'_>,
    ) -> Result<(Scan, Option<Defect>), LogError> {
        let segment = &self.files.segments[number];
        // Every gap of this segment begins below this offset. The last segment has no such limit.
        let segment_limit = self.files.segments.get(number + 1).map(|next| Offset(next.base.0 + 1));
        let mut reader = SegmentReader::sequential(self.disk, segment);
        // `valid` describes the segment up to the last valid batch, and `next` is that batch's end.
        let (mut valid, mut next) = self.trusted_prefix(segment)?;
        let mut defect = None;

        while valid.bytes < segment.bytes && next < self.end {
            let position = valid.bytes;
            let defect_here = |Mismatch { expected, found }, remedy| Defect {
                segment: number,
                position,
                next,
                expected,
                found,
                remedy,
            };
            // The batch must be intact, must not overlap the one before, and must have the right
            // epoch. One that an interrupted truncation would have removed ends the scan.
            let header = match reader.verified(position)? {
                Ok(header) if header.next_offset() > self.end => break,
                Ok(header) => header,
                Err(error) => {
                    defect = Some(defect_here(Mismatch::of_error(&error), None));
                    break;
                }
            };
            let bytes = reader.bytes(position, header.bytes)?;

            let base = header.base_offset;
            let wrong_offset = || Mismatch {
                expected: format!("a batch at offset {next}"),
                found: format!("offset {base} (in an intact batch)"),
            };
            if base < next {
                defect = Some(defect_here(wrong_offset(), Some(CORRUPT)));
                break;
            }
            if let Some(wrong_epoch) = self.check_epoch(&header, bytes) {
                defect = Some(defect_here(wrong_epoch, Some(EPOCH)));
                break;
            }

            // A valid batch can be evidence of compaction in two ways. First, it confirms a gap
            // before the previous batch. With batches 0..5, 8..10 and 10..12, a corrupt base offset
            // in the second would make it overlap the third, so the gap from 5 to 8 is real.
            // Second, it has fewer records than offsets, which only the cleaner causes. That counts
            // only without a `compacted` file, because that file says exactly how far klog has
            // compacted.
            let confirms_gap = self.gaps.is_unconfirmed;
            let has_lost_records = header.records <= header.last_offset_delta;
            if confirms_gap || (has_lost_records && self.gaps.compacted.is_none()) {
                // The cleaner compacts only whole segments, so all gaps in this one are accepted.
                // In the last segment, only those before this batch are.
                self.gaps.explain_up_to(segment_limit.unwrap_or(base));
            }

            // An unexpected gap before this batch may be a corrupt base offset. It stays suspect
            // until the next batch confirms the offset.
            let is_last = segment_limit.is_none() && position + header.bytes == segment.bytes;
            self.gaps.is_unconfirmed = base > next && !self.gaps.is_expected_before(base, is_last);
            if self.gaps.is_unconfirmed && base > self.start {
                self.gaps.note_gap(|| defect_here(wrong_offset(), Some(GAP)), next);
            }

            // The batch is valid, so it extends the valid part and its index.
            next = header.next_offset();
            valid.index.extend(valid.entry_for(position, next, self.config.index_interval_bytes));
            valid.bytes += header.bytes;
            if visit(&StoredBatch { file: &segment.log_name, position, header, bytes }).is_break() {
                // The visitor has seen enough, and this ends the scan of every segment.
                self.end = Offset(0);
            }
        }
        Ok((Scan { next, bytes: valid.bytes, index: valid.index }, defect))
    }

    /// Checks a batch's leader epoch, which the checksum does not cover. The epoch must match the
    /// epoch checkpoint, if there is an entry for the batch. The epoch must also not decrease after
    /// the log start. It may decrease before, because of an unclean election. On a mismatch,
    /// returns the expected and the found epoch as text.
    fn check_epoch(&mut self, header: &BatchHeader, bytes: &[u8]) -> Option<Mismatch> {
        let base = header.base_offset;
        if batch::is_legacy(bytes) {
            if self.scanned.is_empty() {
                self.scanned.push(EpochStart { epoch: Epoch(0), start: base });
            }
            return None;
        }

        let checkpointed = self.checkpointed_epoch(base);
        let previous = self.scanned.last().filter(|_| base > self.start).map(|entry| entry.epoch);
        if let Some(epoch) = header.leader_epoch
            && checkpointed.is_none_or(|checkpointed| checkpointed == epoch)
            && previous.is_none_or(|previous| previous <= epoch)
        {
            assign(&mut self.scanned, EpochStart { epoch, start: base });
            return None;
        }

        let expected = match checkpointed {
            Some(epoch) => format!("leader epoch {epoch}"),
            None => format!("a leader epoch of {} or later", previous.unwrap_or_default()),
        };
        let found = match header.leader_epoch {
            Some(epoch) => format!("leader epoch {epoch}"),
            None => "leader epoch none".to_owned(),
        };
        Some(Mismatch { expected, found })
    }

    fn checkpointed_epoch(&self, offset: Offset) -> Option<Epoch> {
        let after = self.epochs.partition_point(|entry| entry.start <= offset);
        after.checked_sub(1).map(|index| self.epochs[index].epoch)
    }

    /// Returns the prefix of a segment that needs no validation because it is below the configured
    /// recovery point. Also returns the prefix's end offset. Reads only the index and the last few
    /// headers. The prefix is empty if anything looks wrong, such as missing epoch entries.
    fn trusted_prefix(&self, segment: &Segment) -> Result<(Segment, Offset), LogError> {
        let empty_prefix = || Ok((Segment::at(segment.base), segment.base));
        let recovery_point = self.config.recovery_point.min(self.end);
        let has_all_epochs = self.epochs.first().is_some_and(|first| first.start <= self.start);
        if segment.base >= recovery_point || !has_all_epochs {
            return empty_prefix();
        }
        let Some(mut index) = segment.read_index(self.disk)? else { return empty_prefix() };

        // Jump to the last indexed batch below the recovery point, and read headers from there.
        let end_of = |entry: &IndexEntry| Offset(segment.base.0 + u64::from(entry.last) + 1);
        index.retain(|entry| end_of(entry) <= recovery_point);
        let mut indexed_end = index.last().map(end_of);
        let bytes = index.last().map_or(0, |entry| entry.position.into());
        let mut prefix = Segment { bytes, index, ..Segment::at(segment.base) };
        let mut next = segment.base;

        let mut reader = SegmentReader::seeking(self.disk, segment);
        while prefix.bytes < segment.bytes && next < recovery_point {
            let Ok(header) = reader.header(prefix.bytes)? else { return empty_prefix() };
            let base = header.base_offset;
            let epochs = header.leader_epoch.zip(self.checkpointed_epoch(base));
            if epochs.is_some_and(|(in_header, checkpointed)| in_header != checkpointed) {
                return empty_prefix();
            }

            // The first batch must match its index entry. Each other must follow its predecessor,
            // or come after a gap at an offset that is known to be compacted. If no such offset is
            // known, the maximum is `None`, which is below every `Some`, so no gap is allowed.
            let may_follow_gap = Some(base) <= self.gaps.compacted.max(self.gaps.cleaned);
            let is_in_place = match indexed_end.take() {
                Some(end) => end == header.next_offset(),
                None => base == next || (base > next && may_follow_gap),
            };
            next = header.next_offset();
            if next > recovery_point || !is_in_place {
                return empty_prefix();
            }

            let entry = prefix.entry_for(prefix.bytes, next, self.config.index_interval_bytes);
            prefix.index.extend(entry);
            prefix.bytes += reader.skip(&header);
        }

        // A log that ends below its recovery point was not flushed after all.
        let is_last = self.files.segments.last().is_some_and(|last| last.base == segment.base);
        if is_last && next < recovery_point {
            return empty_prefix();
        }
        Ok((prefix, next))
    }
}
