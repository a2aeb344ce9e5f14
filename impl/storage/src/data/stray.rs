//! Sets records aside that a broker stops serving but must not destroy. They go into a *stray
//! directory* next to the partition's. It has Kafka's `-stray` suffix, so no broker reads or
//! deletes it.
//!
//! A copy is made in a *scratch* directory, whose name ends in `-delete`, and is renamed once it is
//! complete. Startup deletes the scratch directories that a crash has left.

use std::ops::Range;
use std::path::PathBuf;

use klog_core::types::{Epoch, Offset};

use super::layout::{PARTITION_FILE, TopicPartition};
use super::provisional::Provisional;
use super::{LogDirs, directory_name};
use crate::disk::{Disk as _, DiskError, DiskOp, FsDisk};
use crate::log::checkpoint::{self, Offsets};
use crate::log::{Log, LogError};

/// Topic names are shortened to this length, so that the directory name fits the file system's
/// limit.
const TOPIC_BYTES: usize = 200;
/// The suffix of a log's directory while it is being deleted. It follows Kafka's pattern.
pub(super) const DELETED: &str = ".klog-delete";

/// A `-stray` directory, which holds records that are preserved but not served.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stray {
    pub path: PathBuf,
    pub offsets: Range<Offset>,
}

impl Stray {
    /// The length of the offset range. A compacted log may have fewer records than this.
    pub fn records(&self) -> u64 {
        self.offsets.end.0.saturating_sub(self.offsets.start.0)
    }
}

impl LogDirs {
    /// Turns a closed log into a stray directory. Returns that and its provisional copies, which
    /// now stay too.
    pub fn set_aside(
        &mut self,
        partition: &TopicPartition,
        offsets: Range<Offset>,
    ) -> Result<Vec<Stray>, LogError> {
        let name = directory_name(partition);
        let Some(folder) = self.folders.iter().find(|folder| folder.has(&name)) else {
            return Ok(Vec::new());
        };
        let root = folder.root.clone();
        let known = folder.checkpoints.get(partition);
        let high_watermark = known.map_or(Offset(0), |known| known.high_watermark);

        let mut disk = FsDisk::existing_on(root.system(), root.path(&name));
        note_committed(&mut disk, partition, high_watermark)?;
        self.forget(std::slice::from_ref(partition))?;

        let mut strays = vec![Stray { path: rename(&root, &name, partition)?, offsets }];
        for (_, copy) in Provisional::list(&root, std::slice::from_ref(partition))? {
            strays.push(copy.hand_over(&root)?);
        }
        Ok(strays)
    }
}

/// Durably copies the batches that end above `from` into a new stray directory. With `epochs` the
/// copy is provisional. They are the leader epochs of the first copied record and of the
/// truncation.
pub fn copy(
    partition: &TopicPartition,
    log: &Log<FsDisk>,
    from: Offset,
    high_watermark: Offset,
    epochs: Option<[Option<Epoch>; 2]>,
) -> Result<Stray, LogError> {
    // The copy is a log of its own: the batches, the topic id and the high watermark, so that `klog
    // dump-log` and `klog compare` can read it. It gets its `-stray` name only once all of that is
    // durable.
    let log_disk = log.disk();
    let fill = |mut disk: FsDisk| {
        log.copy_from(from, &mut disk)?;
        if let Some(epochs) = epochs {
            Provisional::mark(&mut disk, partition, [from, log.leo()], epochs)?;
        }
        disk.replace(PARTITION_FILE, &log_disk.read_file(PARTITION_FILE)?.unwrap_or_default())?;
        note_committed(&mut disk, partition, high_watermark)
    };

    if let Err(error) = fill(begin_scratch(partition, log_disk)?) {
        // An unfinished copy could leave the disk too full for the next start.
        remove_scratch(partition, log_disk).ok();
        return Err(error);
    }

    let [unfinished, _] = scratch_names(partition);
    Ok(Stray {
        path: rename(&folder_of(log_disk), &unfinished, partition)?,
        offsets: from..log.leo(),
    })
}

/// Creates an empty directory for a copy of the log on `log_disk`, in the same data folder.
pub(super) fn begin_scratch(
    partition: &TopicPartition,
    log_disk: &FsDisk,
) -> Result<FsDisk, LogError> {
    remove_scratch(partition, log_disk)?;
    let [unfinished, _] = scratch_names(partition);
    Ok(FsDisk::open_on(log_disk.system(), folder_of(log_disk).path(&unfinished))?)
}

pub(super) fn remove_scratch(
    partition: &TopicPartition,
    log_disk: &FsDisk,
) -> Result<(), LogError> {
    let [unfinished, discarded] = scratch_names(partition);
    Ok(folder_of(log_disk).remove_directory(&unfinished, &discarded)?)
}

/// Deletes a stray directory that [`copy`] has made of the log on `log_disk`.
pub fn remove(
    partition: &TopicPartition,
    log_disk: &FsDisk,
    stray: &Stray,
) -> Result<(), LogError> {
    let directory = stray.path.file_name().unwrap_or_default().to_string_lossy();
    let [_, discarded] = scratch_names(partition);
    Ok(folder_of(log_disk).remove_directory(&directory, &discarded)?)
}

/// The data folder that contains a log's directory.
pub(super) fn folder_of(log: &FsDisk) -> FsDisk {
    FsDisk::existing_on(log.system(), log.root().parent().unwrap_or(log.root()))
}

/// The names of a copy while it is made, and while it is deleted. The checksum keeps them unique if
/// another thread is copying a topic with the same shortened name.
pub(super) fn scratch_names(partition: &TopicPartition) -> [String; 2] {
    let (topic, _) = partition;
    // Each checksum gets two numbers of its own, an even one and the odd one after it.
    let number = 2 * u64::from(crc_fast::crc32_iscsi(topic.as_bytes()));
    [number, number + 1].map(|number| name(partition, number, "delete"))
}

/// Whether a directory was being deleted, or has one of the [`scratch_names`]. Those have a number
/// of at most 10 digits, where the names of Kafka's own `-delete` directories have 32.
pub(super) fn is_scratch(name: &str) -> bool {
    let number = name.strip_suffix("-delete").and_then(|front| front.rsplit_once('.'));
    name.ends_with(DELETED)
        || number.is_some_and(|(_, digits)| digits.len() <= 10 && digits.parse::<u64>().is_ok())
}

/// Stores the high watermark inside a stray directory, which the data folder's checkpoints do not
/// cover.
pub(super) fn note_committed(
    disk: &mut FsDisk,
    partition: &TopicPartition,
    high_watermark: Offset,
) -> Result<(), LogError> {
    checkpoint::write_offsets(
        disk,
        checkpoint::HW_FILE,
        &Offsets::from([(partition.clone(), high_watermark)]),
    )
}

/// A directory name in Kafka's pattern, such as `orders-0.1-stray`.
fn name((topic, index): &TopicPartition, number: u64, purpose: &str) -> String {
    format!("{topic:.TOPIC_BYTES$}-{index}.{number}-{purpose}")
}

/// Durably renames a directory to `TOPIC-PARTITION.N-stray`, with the lowest unused number N.
pub(super) fn rename(
    root: &FsDisk,
    directory: &str,
    partition: &TopicPartition,
) -> Result<PathBuf, DiskError> {
    let system = root.system();
    let from = root.path(directory);
    let mut paths = (1..u64::MAX).map(|number| root.path(&name(partition, number, "stray")));
    let to = paths.find(|path| !system.exists(path)).expect("a folder has fewer entries");

    let renamed = system.rename(&from, &to);
    if renamed.is_err() && system.exists(&to) && system.exists(&from) {
        // Another thread has just taken the name.
        return rename(root, directory, partition);
    }
    let renamed = renamed.and_then(|()| system.sync_directory(root.root()));
    renamed.map(|()| to).map_err(|error| DiskError::new(DiskOp::Rename, from, error))
}
