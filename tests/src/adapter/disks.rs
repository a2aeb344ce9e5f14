//! Disks that go wrong while their brokers are down.
//!
//! A real broker notices at its restart that its disk has gone back to a snapshot. Nothing shows it
//! that its disk was altered.

use std::sync::Arc;

use klog::storage::disk::{Disk as _, MemDisk};
use klog::storage::log::{Log, LogConfig, checkpoint};
use klog::types::{BrokerEpoch, Offset};
use klog_trace::action::Node as Id;
use klog_trace::checks::Snapshot;
use klog_trace::{BrokerView, ProcessState};

use super::broker::Process;
use super::{AdapterError, Cluster, PARTITION, Storage, TOPIC, observe};

impl<D: Storage> Cluster<D> {
    /// Backs up the disk of a running broker. As in the model, the backup first flushes the disk.
    pub(super) fn take_snapshot(&mut self, id: Id) -> Result<(), AdapterError> {
        let disk = self.node(id)?.disk_mut();
        for name in disk.list()? {
            disk.sync_file(&name)?;
        }
        disk.sync_dir()?;

        let files = self.running(id)?.log().disk().in_memory()?;
        let shown = Snapshot::of(&self.observe(id)?);
        self.broker(id).flushed = shown.log.len() as u8;
        self.broker(id).snapshot = Some(Arc::new((files, shown)));
        Ok(())
    }

    /// Restores the snapshot, if there is one, and cuts the log to `end`. A real broker finds that
    /// this log is not intact; here the adapter decides (rule Y1).
    pub(super) fn roll_back(&mut self, id: Id, end: u8) -> Result<(), AdapterError> {
        let (mut disk, view) = self.spend_disk(id)?;
        if let Some(snapshot) = self.broker(id).snapshot.take() {
            let (files, _) = &*snapshot;
            overwrite(&mut disk, files)?;
        }

        // The disk loses its clean shutdown marker, and the broker counts as having lost power. So
        // it registers as one that may have lost records.
        klog::node::take_clean_shutdown(&mut disk)?;
        let disk = keep_only(disk.reopened()?, 0, end)?;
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
        let disk = keep_only(disk, start, end)?;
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
        Ok((disk.reopened()?, view))
    }
}

fn overwrite(disk: &mut impl Storage, files: &MemDisk) -> Result<(), AdapterError> {
    for name in disk.list()? {
        disk.remove(&name)?;
    }
    for name in files.list()? {
        disk.replace(&name, &files.read_file(&name)?.unwrap_or_default())?;
    }
    Ok(())
}

/// Leaves only the records from `start` to `end`, and lowers the checkpoint to `end`.
fn keep_only<D: Storage>(disk: D, start: u8, end: u8) -> Result<D, AdapterError> {
    let hw = observe::hw_checkpoint(&disk)?.min(end);
    let [start, end, hw] = [start, end, hw].map(|offset| Offset(offset.into()));
    let (mut log, _) = Log::open(disk, LogConfig::default())?;
    if start > end || end > log.leo() {
        return Err(AdapterError::not_enabled("the disk has no such records"));
    }

    if end < log.start() {
        log.truncate_fully(end)?;
    } else {
        log.truncate_to(end)?;
    }
    if start > log.start() {
        log.advance_start(start)?;
    }

    let offsets = checkpoint::Offsets::from([((TOPIC.to_owned(), PARTITION), hw)]);
    checkpoint::write_offsets(log.disk_mut(), checkpoint::HW_FILE, &offsets)?;
    Ok(log.into_disk())
}
