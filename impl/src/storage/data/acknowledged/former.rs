//! Decides whether a starting broker can trust the `.klog_acknowledged` file of its previous
//! incarnation.
//!
//! A folder restored from a backup has its own copy of the file, which agrees with its logs. The
//! restore is detected from the files' change times (ctime), which no program can set.

use std::collections::BTreeMap;
use std::time::Duration;

use klog_host::Stamp;

use super::WRITE_TIME;
use super::format::{self, Entry, Header, Place};
use crate::storage::data::layout::{ACKNOWLEDGED_FILE, TopicPartition};
use crate::storage::disk::{Disk as _, FsDisk};
use crate::storage::log::is_segment;
use crate::types::{BrokerEpoch, Offset};

/// How far file timestamps may lag behind the clock, since they advance in coarse ticks.
const LAG: Duration = Duration::from_millis(100);

/// This many zero bytes at the end of a segment indicate an unwritten page. A real batch seldom
/// ends that way.
const TAIL: u64 = 16;

/// A message for the operator on why a log may lack acknowledged records.
pub type Doubt = &'static str;

const UNKNOWN: Doubt = "the broker's last run left no record of what it acknowledged";
pub const CHANGED: Doubt = "the files are new, copied, restored or changed";
const REBOOTED: Doubt = "the machine has restarted, and flush.messages was not 1";
const REMOUNTED: Doubt = "the disk was mounted again";
const UNTOLD: Doubt = "this system cannot distinguish a crash from a power loss";

pub struct Former {
    pub epoch: BrokerEpoch,
    /// The time at which the machine booted, if it has rebooted since the file was written.
    rebooted: Option<Duration>,
    /// The time stored in the file's newest block.
    written: Duration,
    entries: BTreeMap<[u64; 4], Entry>,
}

impl Former {
    pub fn read(root: &FsDisk) -> Result<Self, Doubt> {
        let bytes = root.read_file(ACKNOWLEDGED_FILE).ok().flatten().ok_or(UNKNOWN)?;
        let mut blocks = bytes.as_chunks().0.iter().map(format::decode);
        let (header, mut written) = blocks.next().flatten().ok_or(UNKNOWN)?;
        let Header { epoch, boot } = Header::from_words(header).ok_or(UNKNOWN)?;
        let (then, now) = boot.zip(root.system().boot()).ok_or(UNTOLD)?;
        let mut entries = BTreeMap::new();
        for (words, time) in blocks.flatten() {
            let entry = Entry::from_words(words);
            // Distrust the file if two entries identify the same directory. That can happen if a
            // directory was replaced within one tick of the file system's clock, because the inode
            // and the change time may then both repeat.
            if entries.insert(entry.place.directory, entry).is_some() {
                return Err(UNKNOWN);
            }
            written = written.max(time);
        }
        let this =
            Self { epoch, rebooted: (then != now.id).then_some(now.began), written, entries };
        let stamp = root.system().stamp(&root.path(ACKNOWLEDGED_FILE)).or(Err(UNKNOWN))?;
        let is_set_back = this.rebooted.is_none() && stamp.changed + LAG < written;
        let is_own = stamp.is_written && this.is_untouched(stamp) && !is_set_back;
        if is_own { Ok(this) } else { Err(CHANGED) }
    }

    /// Returns the entry that describes the records acknowledged from this directory's log. Call it
    /// before log recovery changes any file.
    pub fn entry(&self, name: &TopicPartition, disk: &FsDisk) -> Result<Entry, Doubt> {
        let place = Place::of(name, disk).or(Err(CHANGED))?;
        let mut entry = *self.entries.get(&place.directory).ok_or(CHANGED)?;
        if self.rebooted.is_none() {
            let is_same = entry.place.mount == Some(place.mount.ok_or(UNTOLD)?);
            return if is_same { Ok(entry) } else { Err(REMOUNTED) };
        }
        if !entry.is_flushed {
            return Err(REBOOTED);
        }
        // After a reboot the entry may lag behind the log, so it cannot reveal a truncated tail.
        // Check the change times instead.
        let last = disk.list().unwrap_or_default().into_iter().rfind(|it| is_segment(it));
        for path in [disk.root(), &disk.path(&last.ok_or(CHANGED)?)] {
            disk.system().stamp(path).ok().filter(|it| self.is_untouched(*it)).ok_or(CHANGED)?;
        }
        entry.place = place;
        Ok(entry)
    }

    pub fn has_rebooted(&self) -> bool {
        self.rebooted.is_some()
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

    /// Whether the broker itself could have made a file's last change, which `stamp` describes.
    /// Normally the change must be no later than the newest entry of `.klog_acknowledged`. After a
    /// reboot any write from before the boot is accepted, because the newest entries may be lost.
    fn is_untouched(&self, stamp: Stamp) -> bool {
        stamp.changed <= self.written + WRITE_TIME
            || stamp.is_written && self.rebooted.is_some_and(|began| stamp.changed < began)
    }
}
