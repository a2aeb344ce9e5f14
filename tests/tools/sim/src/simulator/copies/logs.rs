//! The logs on a disk, read from its bytes without the broker's recovery.
//!
//! The simulator uses this to count the copies of each record that a failure has left.

use std::collections::BTreeMap;
use std::path::Path;

use klog::storage::log::batch::{self, BatchHeader};

use crate::simulator::disk::Disk;
use crate::simulator::plan::{FOLDERS, unmounted};

/// Logs by topic id (as written in `partition.metadata`) and partition index.
pub type Logs = BTreeMap<(String, i32), Log>;

/// A replica's log directory. Stray directories and those being deleted do not count.
pub struct Log {
    pub topic: String,
    /// The segments in offset order.
    pub segments: Vec<Segment>,
}

pub struct Segment {
    pub base: u64,
    /// The batches before the first torn one, as they were written. Batches after a torn one do not
    /// count as part of the log.
    pub batches: Vec<Batch>,
}

pub struct Batch {
    pub header: BatchHeader,
    pub bytes: Vec<u8>,
    /// Whether a bit of it has flipped since it was written.
    pub is_rotten: bool,
}

impl Segment {
    fn end(&self) -> u64 {
        self.batches.last().map_or(self.base, |batch| batch.header.next_offset().0)
    }
}

impl Log {
    pub fn end(&self) -> u64 {
        self.segments.last().map_or(0, Segment::end)
    }

    /// Like [`Self::end`], but without the empty segments that follow the first.
    pub fn end_of_batches(&self) -> u64 {
        let last = self.segments.iter().rfind(|segment| !segment.batches.is_empty());
        last.or(self.segments.first()).map_or(0, Segment::end)
    }

    pub fn good_batches(&self) -> impl Iterator<Item = &BatchHeader> {
        let batches = self.segments.iter().flat_map(|segment| &segment.batches);
        batches.filter(|batch| !batch.is_rotten).map(|batch| &batch.header)
    }
}

/// Reads the logs of all data folders. A log on a disk that is not mounted has survived too, and
/// takes precedence.
pub fn read(disk: &Disk) -> Logs {
    let mounted = FOLDERS.iter().map(Into::into);
    let folders = mounted.chain(FOLDERS.iter().map(|folder| unmounted(folder.as_ref())));
    folders.flat_map(|folder| logs_in(disk, &folder)).collect()
}

fn logs_in(disk: &Disk, folder: &Path) -> Logs {
    let read_log = |name: String| {
        let directory = folder.join(&name);
        let (topic, index) = name.rsplit_once('-')?;
        let index = index.parse().ok()?;
        let id = topic_id(disk, &directory)?;
        let log = Log { topic: topic.to_owned(), segments: segments(disk, &directory) };
        Some(((id, index), log))
    };
    disk.names(folder).into_iter().filter_map(read_log).collect()
}

fn topic_id(disk: &Disk, directory: &Path) -> Option<String> {
    let metadata = disk.content(&directory.join("partition.metadata"))?;
    // The id and its checksum identify the topic despite one wrong byte, but not two.
    if metadata.rotten_bytes() > 1 {
        return None;
    }

    let text = String::from_utf8(metadata.written()).ok()?;
    let (_, from_id) = text.split_once("topic_id: ")?;
    from_id.lines().next().map(str::to_owned)
}

fn segments(disk: &Disk, directory: &Path) -> Vec<Segment> {
    let files = disk.names(directory);
    let mut segments: Vec<_> =
        files.iter().filter_map(|file| segment(disk, directory, file)).collect();

    // A power loss can shorten a closed segment that is not flushed yet, which ends the log. A
    // marker file shows that a segment is unflushed. In any other segment, a gap before the next
    // one does not end the log.
    let is_cut_short = |pair: &[Segment]| {
        let is_unflushed = files.contains(&format!("{:020}.unflushed", pair[0].base));
        is_unflushed && pair[0].end() < pair[1].base
    };
    if let Some(last) = segments.windows(2).position(is_cut_short) {
        segments.truncate(last + 1);
    }
    segments
}

fn segment(disk: &Disk, directory: &Path, name: &str) -> Option<Segment> {
    // Read `.swap` files too, because the cleaner may already have removed the segments that they
    // replace.
    let base = name.trim_end_matches(".swap").strip_suffix(".log")?.parse().ok()?;
    let content = disk.content(&directory.join(name))?;
    let written = content.written();

    let mut batches = Vec::new();
    let mut position = 0;
    while let Ok(header) = batch::verify(&written[position..]) {
        let span = position..position + header.bytes as usize;
        position = span.end;
        let is_rotten = content.is_rotten(&span);
        batches.push(Batch { header, bytes: written[span].to_vec(), is_rotten });
    }
    Some(Segment { base, batches })
}
