//! Decides whether a starting broker can trust what its previous incarnation noted as acknowledged.
//!
//! The entries count only if their file has the same header as `.klog_acknowledged` in the data
//! folder, and the machine has not restarted.

use std::collections::BTreeMap;

use klog_core::types::{BrokerEpoch, Offset};
use klog_host::Open;

use super::entries_path;
use super::format::{self, Entry, Header, Place};
use crate::data::layout::{ACKNOWLEDGED_FILE, TopicPartition};
use crate::disk::{Disk as _, FsDisk};
use crate::log::is_segment;

/// This many zero bytes at the end of a segment indicate an unwritten page. A real batch seldom
/// ends that way.
const TAIL: u64 = 16;

/// A message for the operator on why a log may lack acknowledged records.
pub type Doubt = &'static str;

const UNKNOWN: Doubt = "the broker's last run left no record of what it acknowledged";
const CHANGED: Doubt = "the log is not one that the broker's last run had";
const REBOOTED: Doubt = "the machine has restarted";
const UNSUPPORTED: Doubt = "this system cannot distinguish a crash from a power loss";

/// What the broker's previous incarnation acknowledged.
pub struct Former {
    pub epoch: BrokerEpoch,
    /// The entries, by the topic, partition and topic id of their logs.
    entries: BTreeMap<Place, Entry>,
}

impl Former {
    /// Returns the broker epoch of the run that this folder is from, unless that ended cleanly.
    pub fn epoch_in(root: &FsDisk) -> Option<BrokerEpoch> {
        Some(Header::from_words(read_header(root)?)?.epoch)
    }

    /// Reads the entries, if they are from the run that this folder is from, and from this boot.
    pub fn read(root: &FsDisk) -> Result<Self, Doubt> {
        // The header on the disk names the run. A restart of the machine since then may have been a
        // power loss, which can take acknowledged records that were not flushed.
        let header = read_header(root).ok_or(UNKNOWN)?;
        let Header { epoch, boot } = Header::from_words(header).ok_or(UNKNOWN)?;
        let (former_boot, current_boot) = boot.zip(root.system().boot()).ok_or(UNSUPPORTED)?;
        if former_boot != current_boot.id {
            return Err(REBOOTED);
        }

        // The file in memory consists of checksummed blocks, and the first is its own header. If
        // the headers differ, the folder is from another run than the entries, as after a restore.
        let bytes = read_entries(root)?;
        let (blocks, _) = bytes.as_chunks();
        let mut blocks = blocks.iter().map(format::decode);
        if blocks.next().flatten() != Some(header) {
            return Err(UNKNOWN);
        }

        let mut entries = BTreeMap::new();
        // A block with a wrong checksum is skipped, so its log has no entry. An entry's `place`
        // identifies its log. A broker writes one entry for each log, so a file with two for the
        // same log is not believed.
        for words in blocks.flatten() {
            let entry = Entry::from_words(words);
            if entries.insert(entry.place, entry).is_some() {
                return Err(UNKNOWN);
            }
        }
        Ok(Self { epoch, entries })
    }

    /// Returns the entry that describes the records acknowledged from this directory's log. Call it
    /// before log recovery changes any file.
    pub fn entry(&self, name: &TopicPartition, disk: &FsDisk) -> Result<Entry, Doubt> {
        let place = Place::of(name, disk).or(Err(CHANGED))?;
        self.entries.get(&place).copied().ok_or(CHANGED)
    }

    /// Returns the end offset of the acknowledged records. Returns `None` if the segments may be
    /// incomplete: their total size differs from the recorded size, or the last one ends in zeros.
    pub fn written_end(&self, name: &TopicPartition, disk: &FsDisk) -> Option<Offset> {
        let entry = self.entry(name, disk).ok()?;
        let mut segments = disk.list().ok()?;
        segments.retain(|name| is_segment(name));
        let lengths: Vec<_> =
            segments.iter().map(|name| disk.len(name).ok()?).collect::<Option<_>>()?;

        let tail_start = lengths.last()?.checked_sub(TAIL)?;
        let tail = disk.read_at(segments.last()?, tail_start, TAIL).ok()?;
        let is_written = tail.iter().any(|byte| *byte != 0);
        (is_written && lengths.iter().sum::<u64>() == entry.bytes).then_some(entry.end)
    }
}

fn read_header(root: &FsDisk) -> Option<format::Words> {
    format::decode(root.read_file(ACKNOWLEDGED_FILE).ok()??.first_chunk()?)
}

fn read_entries(root: &FsDisk) -> Result<Vec<u8>, Doubt> {
    let path = entries_path(root).ok_or(UNSUPPORTED)?;
    let file = root.system().open(&path, Open::Read).or(Err(UNKNOWN))?;
    let mut bytes = vec![0; file.len().or(Err(UNKNOWN))? as usize];
    file.read_at(&mut bytes, 0).or(Err(UNKNOWN))?;
    Ok(bytes)
}
