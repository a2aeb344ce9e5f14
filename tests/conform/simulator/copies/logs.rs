//! The logs on a disk, read from its bytes without the broker's recovery.

use std::collections::BTreeMap;
use std::path::Path;

use klog::storage::log::batch::{self, BatchHeader};
use klog_host::{Files, Open};

use crate::open::simulator::plan::DATA;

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
    /// The batches before the first torn one. Batches after a hole do not count as part of the log.
    pub batches: Vec<(BatchHeader, Vec<u8>)>,
}

pub fn read(disk: &dyn Files) -> Logs {
    let log = |(name, _): (String, bool)| {
        let (folder, (topic, index)) = (Path::new(DATA).join(&name), name.rsplit_once('-')?);
        let index = index.parse().ok()?;
        let metadata = String::from_utf8(bytes(disk, &folder.join("partition.metadata"))?).ok()?;
        let id = metadata.split_once("topic_id: ")?.1.lines().next()?.to_owned();
        let files = disk.list(&folder).ok()?;
        let segments = files.iter().filter_map(|it| segment(disk, &folder, &it.0)).collect();
        Some(((id, index), Log { topic: topic.to_owned(), segments }))
    };
    disk.list(DATA.as_ref()).into_iter().flatten().filter_map(log).collect()
}

fn segment(disk: &dyn Files, folder: &Path, name: &str) -> Option<Segment> {
    // Read `.swap` files too, because the cleaner may already have removed the segments that they
    // replace.
    let base = name.trim_end_matches(".swap").strip_suffix(".log")?.parse().ok()?;
    let all = bytes(disk, &folder.join(name))?;
    let (mut rest, mut batches) = (&all[..], Vec::new());
    while let Ok(header) = batch::verify(rest) {
        batches.push((header, rest.split_off(..header.bytes as usize)?.to_vec()));
    }
    Some(Segment { base, batches })
}

fn bytes(disk: &dyn Files, path: &Path) -> Option<Vec<u8>> {
    let file = disk.open(path, Open::Read).ok()?;
    let mut bytes = vec![0; file.len().ok()? as usize];
    file.read_at(&mut bytes, 0).ok().map(|()| bytes)
}
