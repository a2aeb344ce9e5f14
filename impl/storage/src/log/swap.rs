//! Puts cleaned segments in the place of the old ones.
//!
//! The log reads the new segments at once, under their temporary names. The files follow in steps,
//! each of which must be durable before the next. A broker does those flushes in the background.
//!
//! A new segment is first named `.cleaned`, then `.swap` once recovery may rely on it, and at last
//! gets its plain name. Before that, the log's `compacted` file must allow the gaps in its offsets.

use klog_core::types::Offset;

use super::cleaner::{Cleaned, Group, segment_count};
use super::files::{CLEANED, SNAPSHOT, SWAP};
use super::segment::Segment;
use super::{Flushes, Log, LogError, checkpoint, split_name};
use crate::disk::Disk;

/// The next content of the file `compacted`.
const GAPS_FILE: &str = "compacted.next.tmp";

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// Allows gaps below this offset.
    NoteGaps(Offset),
    /// From now on, recovery uses this new segment, and removes those that it covers.
    Commit(Offset),
    /// Removes the old segments, including those that a rename would overwrite. Their log files
    /// would otherwise be paired with new indexes.
    Remove(Vec<Offset>),
    /// Gives the new segments their indexes and their final names.
    Install(Vec<Offset>),
    /// Does nothing, so that the step before it is flushed too.
    End,
}

impl<D: Disk> Log<D> {
    /// Begins to install the cleaned segments. Returns false, and changes nothing, if a segment was
    /// deleted during the cleaning. The caller must check that the log was not truncated.
    pub fn swap_in(&mut self, cleaned: Cleaned) -> Result<bool, LogError> {
        self.check_writable()?;
        let planned = cleaned.groups.iter().flat_map(|group| &group.old);
        if !planned.eq(self.segments.iter().take(segment_count(&cleaned.groups))) {
            return Ok(false);
        }
        let begun = self.begin_swap(cleaned);
        self.fence_on_error(begun).map(|()| true)
    }

    /// Makes the log read the new segments, and plans the steps that change the files.
    fn begin_swap(&mut self, cleaned: Cleaned) -> Result<(), LogError> {
        if cleaned.groups.iter().all(|group| group.new.is_none()) {
            return Ok(());
        }

        // `raised_gap` returns the offset that the `compacted` file needs for the new gaps, or
        // `None` if it allows them already. The new content is written now, under another name, so
        // that the broker can flush it in the background before the first step renames it.
        if let Some(end) = checkpoint::raised_gap(&self.disk, cleaned.end, self.leo)? {
            self.disk.create(GAPS_FILE)?;
            self.disk.append(GAPS_FILE, checkpoint::text_of(&[end.to_string()]).as_bytes())?;
            self.swap.push(Step::NoteGaps(end));
        }

        // The groups are committed oldest first. After a crash in between, a key's old value is
        // therefore never left without the later tombstone that deleted it.
        let mut replaced = Vec::new();
        let mut installed = Vec::new();
        for Group { old, new } in cleaned.groups {
            let Some(new) = new else { continue };
            replaced.extend(old.iter().map(|segment| segment.base));
            installed.push(new.base);
            self.swap.push(Step::Commit(new.base));

            let first = self.segment_of(new.base);
            let log_name = format!("{}{CLEANED}", new.log_name).into();
            self.segments.splice(first..first + old.len(), [Segment { log_name, ..new }]);
        }

        self.swap.extend([Step::Remove(replaced), Step::Install(installed), Step::End]);
        // The steps are taken from the back.
        self.swap.reverse();
        Ok(())
    }

    pub fn is_swapping(&self) -> bool {
        !self.swap.is_empty()
    }

    /// Returns what must be flushed before [`Self::continue_swap`], unless the swap is complete.
    pub fn swap_flushes(&self) -> Option<Flushes> {
        self.is_swapping().then(|| Flushes::of(&self.disk, self.unflushed_of_swap()))
    }

    fn unflushed_of_swap(&self) -> Option<&'static str> {
        matches!(self.swap.last(), Some(Step::NoteGaps(_))).then_some(GAPS_FILE)
    }

    pub fn continue_swap(&mut self) -> Result<(), LogError> {
        self.check_writable()?;
        let Some(step) = self.swap.pop() else { return Ok(()) };
        let taken = self.take_step(step);
        self.fence_on_error(taken)
    }

    /// Takes all remaining steps, with their flushes.
    pub fn finish_swap(&mut self) -> Result<(), LogError> {
        while self.is_swapping() {
            let synced = match self.unflushed_of_swap() {
                Some(name) => self.disk.sync_file(name),
                None => Ok(()),
            };
            let synced = synced.and_then(|()| self.disk.sync_dir());
            self.fence_on_error(synced.map_err(LogError::from))?;
            self.continue_swap()?;
        }
        Ok(())
    }

    fn take_step(&mut self, step: Step) -> Result<(), LogError> {
        match step {
            Step::NoteGaps(end) => match checkpoint::raised_gap(&self.disk, end, self.leo)? {
                Some(raised) if raised == end => {
                    self.disk.rename(GAPS_FILE, checkpoint::COMPACTED_FILE)?;
                }
                // A follower's append or damage has changed the file meanwhile.
                _ => {
                    self.disk.remove(GAPS_FILE)?;
                    checkpoint::note_gap(&mut self.disk, end, self.leo)?;
                }
            },
            Step::Commit(base) => self.rename_segment(base, SWAP)?,
            Step::Remove(bases) => {
                // Kafka's further indexes go with their segments. Producer snapshots stay valid.
                let is_stale = |name: &mut String| {
                    split_name(name)
                        .is_some_and(|(base, kind)| bases.contains(&base) && kind != SNAPSHOT)
                };
                for name in self.companions.extract_if(.., is_stale) {
                    self.disk.remove(&name)?;
                }
                for base in bases {
                    Segment::at(base).remove(&mut self.disk)?;
                }
            }
            Step::Install(bases) => bases.into_iter().try_for_each(|base| self.install(base))?,
            Step::End => {}
        }
        Ok(())
    }

    /// The index is not flushed, because a log can be read without it.
    fn install(&mut self, base: Offset) -> Result<(), LogError> {
        let segment = &self.segments[self.segment_of(base)];
        let index: Vec<u8> = segment.index.iter().flat_map(|entry| entry.encode()).collect();
        self.disk.create(&segment.index_name)?;
        self.disk.append(&segment.index_name, &index)?;
        self.rename_segment(base, "")
    }

    fn rename_segment(&mut self, base: Offset, suffix: &str) -> Result<(), LogError> {
        let index = self.segment_of(base);
        let name = format!("{}{suffix}", Segment::at(base).log_name);
        self.disk.rename(&self.segments[index].log_name, &name)?;
        self.disk.open(&name)?;
        self.segments[index].log_name = name.into();
        Ok(())
    }
}
