//! What happens to a disk while its broker is down: it loses power, goes back, or is altered.
//!
//! A real broker notices at its restart that its disk has gone back to a snapshot. Nothing shows it
//! that its disk was altered.

use std::sync::Arc;

use klog::storage::data::{LogDirs, Options};
use klog::storage::disk::{Disk as _, FsDisk};
use klog::storage::log::{Log, checkpoint};
use klog::types::{BrokerEpoch, Offset};
use klog_trace::action::Node as Id;
use klog_trace::checks::Snapshot;
use klog_trace::{BrokerView, ProcessState};

use super::broker::Process;
use super::storage::overwrite;
use super::{AdapterError, Cluster, DIRECTORY, PARTITION, Storage, TOPIC};

impl<D: Storage> Cluster<D> {
    /// Backs up the disk of a running broker. As in the model, the backup first flushes the disk.
    pub(super) fn take_snapshot(&mut self, id: Id) -> Result<(), AdapterError> {
        let disk = &self.running_mut(id)?.disk;
        let flushed = disk.folder().system().flush_all(disk.folder().root());
        flushed.map_err(|error| AdapterError::Internal(format!("cannot flush b{id}: {error}")))?;

        let files = disk.in_memory()?;
        let shown = Snapshot::of(&self.observe(id)?);
        self.broker(id).flushed = shown.log.len() as u8;
        self.broker(id).snapshot = Some(Arc::new((files, shown)));
        Ok(())
    }

    /// Restores the snapshot, if there is one, and cuts the log to `end`. A real broker finds that
    /// this log is not intact; here the adapter decides (rule Y1).
    pub(super) fn roll_back(&mut self, id: Id, end: u8) -> Result<(), AdapterError> {
        let (disk, view) = self.spend_disk(id)?;
        if let Some(snapshot) = self.broker(id).snapshot.take() {
            let (files, shown) = &*snapshot;
            overwrite(disk.folder(), files)?;
            self.broker(id).checkpoint = shown.hw_checkpoint;
        }

        // The disk loses its clean shutdown marker, and the broker counts as having lost power. So
        // it registers as one that may have lost records.
        self.keep_only(id, &disk, 0, end)?;
        self.broker(id).flushed = 0;
        self.mark_down(id, disk, BrokerEpoch(view.broker_epoch.into()), ProcessState::PowerLost)
    }

    /// Leaves a crashed broker only the records from `start` to `end`, in files that look sound.
    pub(super) fn alter_disk(&mut self, id: Id, start: u8, end: u8) -> Result<(), AdapterError> {
        let (disk, view) = self.spend_disk(id)?;
        if view.life != ProcessState::Crashed {
            return Err(AdapterError::not_enabled(format!("b{id} has not crashed")));
        }
        self.broker(id).flushed = view.flushed.min(end);
        self.keep_only(id, &disk, start, end)?;
        self.mark_down(id, disk, BrokerEpoch(view.broker_epoch.into()), view.life)
    }

    /// Takes the disk of a broker that is down, and charges it to the budget.
    fn spend_disk(&mut self, id: Id) -> Result<(D, Box<BrokerView>), AdapterError> {
        let spent = || AdapterError::not_enabled("the wrong disks of the header are spent");
        let left = self.wrong_disks.checked_sub(1).ok_or_else(spent)?;
        let Some(Process::Down(disk, view)) = self.broker(id).process.take() else {
            return Err(AdapterError::not_enabled(format!("b{id} is up")));
        };
        self.wrong_disks = left;
        Ok((disk, view))
    }

    /// Leaves only the records from `start` to `end`, and lowers the checkpoint to `end`.
    fn keep_only(&mut self, id: Id, disk: &D, start: u8, end: u8) -> Result<(), AdapterError> {
        let hw = self.broker(id).checkpoint.min(end);
        self.broker(id).checkpoint = hw;
        let [start, end, hw] = [start, end, hw].map(|offset| Offset(offset.into()));

        let folder = disk.folder();
        let opened =
            LogDirs::open_in(folder.system(), &[folder.root().into()], &Options::default());
        let (mut dirs, mut started) =
            opened.map_err(|error| AdapterError::Internal(error.to_string()))?;
        let log = started.logs.values_mut().map(|opened| &mut opened.log).next();
        let Some(log) = log.filter(|log| start <= end && end <= log.leo()) else {
            return Err(AdapterError::not_enabled("the disk has no such records"));
        };

        log.truncate_to(end)?;
        if start > log.start() {
            log.advance_start(start)?;
        }
        Ok(dirs.checkpoint(&mut [(log, hw)])?)
    }
}

/// Simulates a power loss after which the log on `disk` ends at `end`. `log` may be on a copy of
/// that disk.
///
/// The log is cut even if more of it was flushed. The real log sometimes flushes more than the
/// model does, and the trace decides what is lost.
pub(super) fn lose_power(
    disk: &mut impl Storage,
    log: &Log<FsDisk>,
    end: Offset,
) -> Result<(), AdapterError> {
    let mut directory = disk.folder().subdirectory(DIRECTORY);
    for (name, bytes) in log.bytes_below(end)? {
        let base = name.trim_end_matches(".log");
        if base.parse().is_ok_and(|base| Offset(base) > end) {
            directory.remove(&name)?;
            directory.remove(&format!("{base}.index"))?;
        } else {
            directory.truncate(&name, bytes)?;
            directory.sync_file(&name)?;
        }
    }
    directory.sync_dir()?;
    disk.lose_power();
    Ok(())
}

/// Puts back a checkpointed high watermark that the code has lowered (rule D8), as the releases
/// before metadata version 3 would have left it.
pub(super) fn restore_checkpoint(folder: &FsDisk, hw: u8) -> Result<(), AdapterError> {
    let offsets = checkpoint::Offsets::from([((TOPIC.to_owned(), PARTITION), Offset(hw.into()))]);
    checkpoint::write_offsets(&mut folder.clone(), checkpoint::HW_FILE, &offsets)?;

    let mut directory = folder.subdirectory(DIRECTORY);
    if directory.len(checkpoint::TRUNCATED_FILE)?.is_some() {
        directory.remove(checkpoint::TRUNCATED_FILE)?;
    }
    Ok(())
}
