//! Decides whether a starting broker can trust what its previous incarnation noted as acknowledged.

use std::collections::BTreeMap;

use klog_host::Open;

use super::format::{self, Entry, Header, Place};
use super::{WRITE_TIME, entries_path};
use crate::storage::data::layout::{ACKNOWLEDGED_FILE, TopicPartition};
use crate::storage::disk::{Disk as _, FsDisk};
use crate::storage::log::is_segment;
use crate::types::{BrokerEpoch, Offset};

/// This many zero bytes at the end of a segment indicate an unwritten page. A real batch seldom
/// ends that way.
const TAIL: u64 = 16;

/// A message for the operator on why a log may lack acknowledged records.
pub type Doubt = &'static str;

const UNKNOWN: Doubt = "the broker's last run left no record of what it acknowledged";
pub const CHANGED: Doubt = "the files are new, copied, restored or changed";
const REBOOTED: Doubt = "the machine has restarted";
const REMOUNTED: Doubt = "the disk was mounted again";
const UNTOLD: Doubt = "this system cannot distinguish a crash from a power loss";

pub struct Former {
    pub epoch: BrokerEpoch,
    entries: BTreeMap<[u64; 4], Entry>,
}

impl Former {
    pub fn read(root: &FsDisk) -> Result<Self, Doubt> {
        let bytes = root.read_file(ACKNOWLEDGED_FILE).ok().flatten().ok_or(UNKNOWN)?;
        let (header, written) = bytes.first_chunk().and_then(format::decode).ok_or(UNKNOWN)?;
        let Header { epoch, boot } = Header::from_words(header).ok_or(UNKNOWN)?;
        let (then, now) = boot.zip(root.system().boot()).ok_or(UNTOLD)?;
        // No program can set a file's change time, so a later one shows a copy. Older releases also
        // wrote their entries to this file.
        let blocks = bytes.as_chunks().0.iter().filter_map(format::decode);
        let written = blocks.map(|(_, time)| time).fold(written, Ord::max);
        let stamp = root.system().stamp(&root.path(ACKNOWLEDGED_FILE)).or(Err(UNKNOWN))?;
        let is_from_before_boot = then != now.id && stamp.changed < now.began;
        if !stamp.is_written || stamp.changed > written + WRITE_TIME && !is_from_before_boot {
            return Err(CHANGED);
        }
        if then != now.id {
            return Err(REBOOTED);
        }
        let bytes = read_entries(root)?;
        let mut blocks = bytes.as_chunks().0.iter().map(format::decode);
        if blocks.next().flatten().is_none_or(|(words, _)| words != header) {
            return Err(UNKNOWN);
        }
        let mut entries = BTreeMap::new();
        for (words, _) in blocks.flatten() {
            let entry = Entry::from_words(words);
            // Distrust the file if two entries identify the same directory. That can happen if a
            // directory was replaced within one tick of the file system's clock, because the inode
            // and the change time may then both repeat.
            if entries.insert(entry.place.directory, entry).is_some() {
                return Err(UNKNOWN);
            }
        }
        Ok(Self { epoch, entries })
    }

    /// Returns the entry that describes the records acknowledged from this directory's log. Call it
    /// before log recovery changes any file.
    pub fn entry(&self, name: &TopicPartition, disk: &FsDisk) -> Result<Entry, Doubt> {
        let place = Place::of(name, disk).or(Err(CHANGED))?;
        let entry = *self.entries.get(&place.directory).ok_or(CHANGED)?;
        let is_same = entry.place.mount == Some(place.mount.ok_or(UNTOLD)?);
        if is_same { Ok(entry) } else { Err(REMOUNTED) }
    }

    /// Returns the end offset of the acknowledged records. Returns `None` if the segments may be
    /// incomplete: their total size differs from the recorded size, or the last one ends in zeros.
    pub fn written_end(&self, name: &TopicPartition, disk: &FsDisk) -> Option<Offset> {
        let (entry, mut segments) = (self.entry(name, disk).ok()?, disk.list().ok()?);
        segments.retain(|it| is_segment(it));
        let lengths: Vec<_> =
            segments.iter().map(|it| disk.len(it).ok()?).collect::<Option<_>>()?;
        let tail = disk.read_at(segments.last()?, lengths.last()?.checked_sub(TAIL)?, TAIL).ok()?;
        let is_written = tail.iter().any(|byte| *byte != 0);
        (is_written && lengths.iter().sum::<u64>() == entry.bytes).then_some(entry.end)
    }
}

fn read_entries(root: &FsDisk) -> Result<Vec<u8>, Doubt> {
    let path = entries_path(root).ok_or(UNTOLD)?;
    let file = root.system().open(&path, Open::Read).or(Err(UNKNOWN))?;
    let mut bytes = vec![0; file.len().or(Err(UNKNOWN))? as usize];
    file.read_at(&mut bytes, 0).or(Err(UNKNOWN))?;
    Ok(bytes)
}
