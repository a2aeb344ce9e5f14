//! The work that a broker does on its disk between the steps of a trace: rolls, their background
//! flushes, and checkpoints. A replay finishes it at once, and the crash points let it lag.

use klog::replica::Config;
use klog::storage::disk::MemDisk;
use klog::types::BrokerEpoch;
use klog_trace::BrokerView;
use klog_trace::action::Node as Id;

use super::broker::Process;
use super::running::Start;
use super::{AdapterError, Cluster, Storage, config, observe};

impl<D: Storage> Cluster<D> {
    /// Writes a checkpoint of the broker's data folder (rule D1).
    pub fn checkpoint(&mut self, id: Id) -> Result<(), AdapterError> {
        let running = self.running_mut(id)?;
        running.node.checkpoint()?;
        running.reread()?;
        self.broker(id).checkpoint = self.running(id)?.stored.checkpoint;
        Ok(())
    }
}

impl Cluster<MemDisk> {
    /// From now on, every disk records its states. With `closes_late`, rolls and deletions leave
    /// their flushes to [`Self::continue_chores`].
    pub fn record(&mut self, closes_late: bool) {
        for id in 1..=self.brokers() {
            self.broker(id).closes_late = closes_late;
            self.disk(id).into_iter().for_each(MemDisk::record);
        }
    }

    /// Returns every state of this broker's disk since the last call.
    pub fn take_moments(&mut self, id: Id) -> Vec<MemDisk> {
        self.disk(id).map_or_default(MemDisk::take_moments)
    }

    fn disk(&mut self, id: Id) -> Option<&mut MemDisk> {
        match self.broker(id).process.as_mut()? {
            Process::Up(running) => Some(&mut running.disk),
            Process::Down(disk, _) => Some(disk),
        }
    }

    /// What a power loss must leave of the broker's log; `None` if it is down.
    pub fn durable(&self, id: Id) -> Option<Durable> {
        let log = self.running(id).ok()?.log();
        Some(Durable { flushed: log.flushed().0, swept: log.swept().0 })
    }

    /// Rolls the log if `rolls` says so, and takes one phase of its background flush.
    pub fn continue_chores(&mut self, id: Id, rolls: bool) -> Result<(), AdapterError> {
        let running = self.running_mut(id)?;
        if rolls {
            running.node.roll()?;
        }
        running.continue_closing()?;
        self.broker(id).reread()
    }

    /// Captures the offsets for a checkpoint. Unless it `is_late`, it is written at once.
    pub fn begin_checkpoint(&mut self, id: Id, is_late: bool) -> Result<(), AdapterError> {
        let running = self.running_mut(id)?;
        if running.node.begin_checkpoint()? && !is_late {
            running.node.finish_checkpoint()?;
        }
        running.reread()?;
        self.broker(id).checkpoint = observe::offset(self.running(id)?.replica().hw())?;
        Ok(())
    }

    /// Writes the checkpoint that has begun, finishes the background flushes, and checkpoints
    /// again.
    pub fn finish_chores(&mut self, id: Id) -> Result<(), AdapterError> {
        let running = self.running_mut(id)?;
        running.node.finish_checkpoint()?;
        running.finish_closings()?;
        self.checkpoint(id)
    }
}

/// How far a running broker has made its log durable.
#[derive(Clone, Copy, Debug, Default)]
pub struct Durable {
    /// The records below this offset are flushed.
    pub flushed: u64,
    /// The deleted records below this offset have a flushed producer snapshot.
    pub swept: u64,
}

/// What a new process finds on a disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recovery {
    /// The recovered log, epoch cache and high watermark.
    pub view: BrokerView,
    /// Whether the last shutdown counts as clean.
    pub clean: bool,
    /// Whether the broker tells its operator that records are gone.
    pub reports_loss: bool,
    /// Whether the broker knows that it lacks the producer state of deleted records.
    pub misses_batches: bool,
}

/// Starts a broker on this disk (rules D3 to D5). Also returns the states of the disk during that
/// start, if it is recorded.
pub fn recover(disk: MemDisk) -> Result<(Recovery, Vec<MemDisk>), AdapterError> {
    let Start { mut running, clean_shutdown, reports_loss, .. } =
        Start::on(disk, config(1, Config::new(BrokerEpoch(1))))?;
    let recovery = Recovery {
        view: observe::broker_view(&running, None, None)?,
        clean: clean_shutdown.is_some(),
        reports_loss,
        misses_batches: running.misses_batches(),
    };
    Ok((recovery, running.disk.take_moments()))
}
