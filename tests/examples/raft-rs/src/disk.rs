//! A broker's disk, which has the log and the state machine.

use raft::{GetEntriesContext, Result, StorageError, prelude::*};

#[derive(Clone, Debug)]
pub struct Disk {
    pub hard: HardState,
    /// The applied records, with their index, term and members.
    pub machine: Snapshot,
    /// The first entry only keeps the index and term at which the log was compacted.
    pub entries: Vec<Entry>,
}

impl Disk {
    pub fn applied(&self) -> u64 {
        self.machine.get_metadata().index
    }

    pub fn members(&self) -> &ConfState {
        self.machine.get_metadata().get_conf_state()
    }

    pub fn offset(&self, index: u64) -> usize {
        (index - self.entries[0].index) as usize
    }
}

impl Storage for Disk {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState { hard_state: self.hard.clone(), conf_state: self.members().clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        let mut entries = self.entries[self.offset(low)..self.offset(high)].to_vec();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> Result<u64> {
        let at = index.checked_sub(self.entries[0].index).ok_or(StorageError::Compacted)?;
        Ok(self.entries.get(at as usize).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.entries[0].index + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.entries.last().unwrap().index)
    }

    fn snapshot(&self, at_least: u64, _: u64) -> Result<Snapshot> {
        let snapshot = (self.applied() >= at_least.max(1)).then(|| self.machine.clone());
        Ok(snapshot.ok_or(StorageError::SnapshotTemporarilyUnavailable)?)
    }
}
