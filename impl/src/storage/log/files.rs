//! What the files of a partition's directory are, and which segments count (Kafka's `LogLoader`).
//!
//! A cleaner writes `.cleaned` files, renames them to `.swap`, removes the segments that they
//! replace (Kafka's by way of `.deleted`), and drops the `.swap`. A crash can leave any step.

use super::LogError;
use super::checkpoint::Intent;
use super::segment::{Batches, Segment, base_of_index, base_of_log, split_name};
use crate::disk::{Disk, TMP_SUFFIX};
use crate::types::Offset;

pub(super) const SWAP: &str = ".swap";
pub(super) const CLEANED: &str = ".cleaned";
const DELETED: &str = ".deleted";

/// What Kafka keeps beside a segment. klog writes only snapshots.
pub(super) const TIME_INDEX: &str = ".timeindex";
pub(super) const TRANSACTION_INDEX: &str = ".txnindex";
pub(super) const SNAPSHOT: &str = ".snapshot";

/// A directory as found, and what a start does to its names.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    /// In order, under the names that they have now.
    pub segments: Vec<Segment>,
    /// To be removed in this order.
    pub obsolete: Vec<String>,
    /// To be renamed after that.
    pub swaps: Vec<(String, String)>,
    /// Kafka's own indexes and snapshots, as named after that.
    pub companions: Vec<String>,
    /// The indexes whose segment nobody has deleted and is gone all the same, with their bytes.
    pub orphans: Vec<(Offset, u64)>,
}

impl Files {
    /// Segments that an interrupted truncation was to remove do not count.
    pub fn list<D: Disk>(disk: &D, intent: Option<Intent>) -> Result<Self, LogError> {
        let names = disk.list()?;
        let with = |suffix: &'static str| {
            let parts = names.iter().filter_map(|name| Some((name, split_name(name)?)));
            parts.filter(move |it| it.1.1.ends_with(suffix)).map(|(name, it)| (name.clone(), it.0))
        };
        // A swap is complete only if no file at or before it is still being renamed.
        let unfinished = with(CLEANED).map(|it| it.1).min();
        let (swaps, undone): (Vec<_>, Vec<_>) =
            with(SWAP).partition(|it| unfinished.is_none_or(|base| it.1 < base));
        let obsolete = undone.into_iter().chain(with(CLEANED)).chain(with(DELETED)).map(|it| it.0);
        let temporary = names.iter().filter(|name| name.ends_with(TMP_SUFFIX)).cloned();
        let mut files = Self { obsolete: obsolete.chain(temporary).collect(), ..Self::default() };
        let replaced = files.take_swaps(disk, swaps)?;
        let is_truncated = |base: Offset| match intent {
            Some(Intent::To(offset)) => base > offset,
            other => other.is_some(),
        };
        for name in &names {
            let Some((base, suffix)) = split_name(name) else { continue };
            let is_companion = [TIME_INDEX, TRANSACTION_INDEX, SNAPSHOT].contains(&suffix);
            let (is_log, is_index) = (base_of_log(name).is_some(), base_of_index(name).is_some());
            let is_replaced = suffix != SNAPSHOT && replaced.iter().any(|it| it.contains(&base));
            if !(is_companion || is_log || is_index) {
                continue;
            }
            if is_replaced || is_truncated(base) {
                files.obsolete.push(name.clone());
            } else if is_log {
                files.segments.push(Segment::found(disk, base, "")?);
            } else if suffix == SNAPSHOT || names.binary_search(&log_of(base, "")).is_ok() {
                files.companions.extend(is_companion.then(|| name.clone()));
            } else {
                files.obsolete.push(name.clone());
                // Kafka renames the log first. If both are renamed, this index is a successor's.
                let is_deleted = |name: &str| names.contains(&format!("{name}{DELETED}"));
                if is_index && (!is_deleted(&log_of(base, "")) || is_deleted(name)) {
                    files.orphans.push((base, disk.len(name)?.unwrap_or(0)));
                }
            }
        }
        files.segments.sort_by_key(|segment| segment.base);
        Ok(files)
    }

    /// Counts the swapped segments, and returns the base offsets that each replaces.
    fn take_swaps<D: Disk>(
        &mut self,
        disk: &D,
        swaps: Vec<(String, Offset)>,
    ) -> Result<Vec<std::ops::Range<Offset>>, LogError> {
        let mut replaced = Vec::new();
        for (name, base) in swaps {
            let plain = name[..name.len() - SWAP.len()].to_owned();
            if base_of_log(&plain).is_some() {
                let segment = Segment::found(disk, base, SWAP)?;
                let (mut batches, mut next) =
                    (Batches::of(disk, vec![segment.clone()]), base.0 + 1);
                while let Some(batch) = batches.next_batch()? {
                    next = next.max(batch.header.next_offset().0);
                }
                replaced.push(base..Offset(next));
                self.segments.push(segment);
            } else if base_of_index(&plain).is_none() {
                self.companions.push(plain.clone());
            }
            self.swaps.push((name, plain));
        }
        // The log last: until then, a second crash finds the same swap.
        self.swaps.sort_by_key(|it| base_of_log(&it.1).is_some());
        Ok(replaced)
    }
}

fn log_of(base: Offset, suffix: &str) -> String {
    format!("{}{suffix}", Segment::at(base).log_name)
}

/// The size of an entry of a transaction index.
pub(super) const ABORTED_BYTES: usize = 34;

/// The entries of a transaction index: producer id, first, last and last stable offset.
pub(crate) fn aborted(index: &[u8]) -> impl Iterator<Item = [i64; 4]> {
    index.as_chunks::<ABORTED_BYTES>().0.iter().map(|entry| {
        // A version comes first.
        let fields = entry[2..].as_chunks().0;
        std::array::from_fn(|at| i64::from_be_bytes(fields[at]))
    })
}
