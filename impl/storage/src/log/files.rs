//! Classifies the files in a partition's directory and finds the live segments, like Kafka's
//! `LogLoader`.
//!
//! A log cleaner writes `.cleaned` files, renames them to `.swap`, removes the segments that they
//! replace, and drops the `.swap` suffix. Kafka renames a segment to `.deleted` before removing it.
//! A crash can interrupt any of these steps.
//!
//! Recovery therefore removes every `.cleaned` and `.deleted` file, and finishes the swap of each
//! usable `.swap` file. *Companions* are the files beside a segment other than its log file and its
//! offset index.

use klog_core::types::Offset;

use super::LogError;
use super::checkpoint::Intent;
use super::segment::{Batches, Segment, base_of_index, base_of_log, split_name};
use crate::disk::{Disk, TMP_SUFFIX};

pub(super) const SWAP: &str = ".swap";
pub(super) const CLEANED: &str = ".cleaned";
const DELETED: &str = ".deleted";
/// Marks a closed segment that a power loss may have left incomplete.
pub(super) const UNFLUSHED: &str = ".unflushed";

/// The suffixes of the other files that Kafka keeps next to a segment. Of these, klog writes only
/// snapshots.
pub(super) const TIME_INDEX: &str = ".timeindex";
pub(super) const TRANSACTION_INDEX: &str = ".txnindex";
pub(super) const SNAPSHOT: &str = ".snapshot";

/// The files of a directory, and the removals and renames that recovery must make.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    /// The live segments in offset order, under their current file names.
    pub segments: Vec<Segment>,
    /// The files to remove, in this order.
    pub obsolete: Vec<String>,
    /// The files to rename after the removals.
    pub swaps: Vec<Rename>,
    /// The names of the time indexes, transaction indexes and producer snapshots, without any
    /// `.swap` suffix.
    pub companions: Vec<String>,
    /// The indexes whose log file is missing. Segments that Kafka was deleting are left out.
    pub orphans: Vec<Orphan>,
    /// The base offsets that have an [`UNFLUSHED`] marker.
    pub unflushed: Vec<Offset>,
}

/// A `.swap` file, and its name without that suffix.
#[derive(Clone, Debug)]
pub(super) struct Rename {
    pub from: String,
    pub to: String,
}

/// An offset index whose log file is missing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Orphan {
    pub base: Offset,
    /// The size of the index file.
    pub bytes: u64,
}

/// A file whose name begins with an offset.
struct NumberedFile {
    name: String,
    base: Offset,
}

impl Files {
    /// Lists the directory. Segments that an interrupted truncation should have removed count as
    /// obsolete.
    pub fn list<D: Disk>(disk: &D, intent: Option<Intent>) -> Result<Self, LogError> {
        let names = disk.list()?;
        let files_ending_in = |suffix: &'static str| {
            names.iter().filter_map(move |name| {
                let (base, suffixes) = split_name(name)?;
                suffixes.ends_with(suffix).then(|| NumberedFile { name: name.clone(), base })
            })
        };

        // A `.swap` file is usable only if no `.cleaned` file is left at or below its base offset.
        // Otherwise the cleaner had not finished renaming its output, and had removed no old
        // segment yet. The swap is then dropped, and the old segments stay.
        let first_cleaned = files_ending_in(CLEANED).map(|file| file.base).min();
        let (swaps, unusable_swaps): (Vec<_>, Vec<_>) = files_ending_in(SWAP)
            .partition(|file| first_cleaned.is_none_or(|base| file.base < base));

        let mut files = Self::default();
        files.obsolete.extend(unusable_swaps.into_iter().map(|file| file.name));
        files.obsolete.extend(files_ending_in(CLEANED).map(|file| file.name));
        files.obsolete.extend(files_ending_in(DELETED).map(|file| file.name));
        files.obsolete.extend(names.iter().filter(|name| name.ends_with(TMP_SUFFIX)).cloned());
        files.unflushed = files_ending_in(UNFLUSHED).map(|file| file.base).collect();
        let replaced = files.take_swaps(disk, swaps)?;

        // A truncation to an offset removes the segments that begin above it, and a full truncation
        // removes them all. Recovery shortens the segment that contains the offset later.
        let is_truncated = |base: Offset| match intent {
            Some(Intent::To(offset)) => base > offset,
            Some(Intent::StartAt(_)) => true,
            None => false,
        };
        for name in &names {
            let Some((base, suffix)) = split_name(name) else { continue };
            let is_companion = [TIME_INDEX, TRANSACTION_INDEX, SNAPSHOT].contains(&suffix);
            let is_log = base_of_log(name).is_some();
            let is_index = base_of_index(name).is_some();
            if !(is_companion || is_log || is_index) {
                continue;
            }

            // A `.swap` segment replaces the old segments in its range, with their indexes.
            // Producer snapshots stay valid, because compaction does not change the producer state.
            let is_replaced =
                suffix != SNAPSHOT && replaced.iter().any(|bases| bases.contains(&base));
            if is_replaced || is_truncated(base) {
                files.obsolete.push(name.clone());
            } else if is_log {
                files.segments.push(Segment::found(disk, base, "")?);
            } else if suffix == SNAPSHOT || names.binary_search(&log_name(base)).is_ok() {
                // A snapshot stands alone, while an index needs the log file of its segment.
                if is_companion {
                    files.companions.push(name.clone());
                }
            } else {
                files.obsolete.push(name.clone());
                // This is an index without a log file. Kafka renames the log file to `.deleted`
                // first, so a crash during a deletion leaves such an index, and nothing is lost.
                // Without a `.deleted` log file, the segment may be lost. So it may if there is
                // also a `.deleted` index: the deletion then got past the index, and this one
                // belongs to a later segment of the same name.
                let is_deleted = |name: &str| names.contains(&format!("{name}{DELETED}"));
                if is_index && (!is_deleted(&log_name(base)) || is_deleted(name)) {
                    files.orphans.push(Orphan { base, bytes: disk.len(name)?.unwrap_or(0) });
                }
            }
        }

        files.segments.sort_by_key(|segment| segment.base);
        Ok(files)
    }

    /// Adds the `.swap` segments to the live ones, and returns the range of base offsets that each
    /// replaces.
    fn take_swaps<D: Disk>(
        &mut self,
        disk: &D,
        swaps: Vec<NumberedFile>,
    ) -> Result<Vec<std::ops::Range<Offset>>, LogError> {
        let mut replaced = Vec::new();
        for NumberedFile { name, base } in swaps {
            let final_name = name[..name.len() - SWAP.len()].to_owned();
            if base_of_log(&final_name).is_some() {
                let segment = Segment::found(disk, base, SWAP)?;
                let mut batches = Batches::of(disk, vec![segment.clone()]);
                let mut end = base.0 + 1;
                while let Some(batch) = batches.next_batch()? {
                    end = end.max(batch.header.next_offset().0);
                }
                replaced.push(base..Offset(end));
                self.segments.push(segment);
            } else if base_of_index(&final_name).is_none() {
                self.companions.push(final_name.clone());
            }
            self.swaps.push(Rename { from: name, to: final_name });
        }

        // Rename log files last, so that recovery after a second crash finds the same swap.
        self.swaps.sort_by_key(|swap| base_of_log(&swap.to).is_some());
        Ok(replaced)
    }
}

fn log_name(base: Offset) -> String {
    Segment::at(base).log_name.to_string()
}

/// The size of an entry of a transaction index.
pub(super) const ABORTED_BYTES: usize = 34;

/// Decodes a transaction index. Each entry is
/// `[producer id, first offset, last offset, last stable offset]`.
pub fn aborted(index: &[u8]) -> impl Iterator<Item = [i64; 4]> {
    index.as_chunks::<ABORTED_BYTES>().0.iter().map(|entry| {
        // Skip the entry's 2-byte version.
        let fields = entry[2..].as_chunks().0;
        std::array::from_fn(|field| i64::from_be_bytes(fields[field]))
    })
}
