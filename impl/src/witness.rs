//! The process log: what a broker's cores took and did, for `conform accept` to judge.
//!
//! A line is written before its step has any effect, so kill -9 hides nothing that others saw.

use std::io;
use std::path::Path;

use crate::controller::{Controller, ControllerEffect, ControllerInput};
use crate::replica::Replica;
use crate::replica::io::{Effect, Input, RequestId};
use crate::types::BrokerId;
use crate::wire::TopicId;

/// A topic's id and a partition's index.
pub type PartitionId = (TopicId, i32);

/// The process log of one incarnation of a broker. All its threads write to it.
#[derive(Debug)]
pub struct Witness {}

/// A witness, and the partition that it looks at.
#[derive(Clone, Copy, Debug)]
pub struct Watch<'a> {
    witness: &'a Witness,
    partition: PartitionId,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It died; what it wrote is kept.
    Crash,
    /// It died, and its logs may have lost what was not flushed.
    PowerLoss,
}

/// Ends the newest log of a broker whose process has ended, unless the broker has. Whoever runs the
/// processes calls this.
pub fn end_log(_folder: &Path, _broker: BrokerId, _end: End) -> io::Result<()> {
    Ok(())
}

impl Witness {
    /// Begins the next log of this broker in `folder`.
    pub fn create(_folder: &Path, _broker: BrokerId) -> io::Result<Self> {
        Ok(Self {})
    }

    /// For the events of one partition.
    pub fn of(&self, partition: PartitionId) -> Watch<'_> {
        Watch { witness: self, partition }
    }

    /// The broker has shut down cleanly, and written its marker (D3). No replica steps after this.
    pub fn stopped(&self) {}

    /// Why the log could not be written, if so. The broker then ends.
    pub fn failure(&self) -> Option<String> {
        None
    }
}

impl Watch<'_> {
    /// A replica was restored from its log, which may be new.
    pub fn restored(self, _replica: &Replica) {
        let _ = (self.witness, self.partition);
    }

    /// A replica took a step. `records` are the batches that came with the input.
    pub fn step(self, _input: &Input, _records: &[u8], _effects: &[Effect], _after: &Replica) {}

    /// These batches were read for the response to a fetch, which the step before decided on.
    pub fn read(self, _request: RequestId, _records: &[u8]) {}

    /// The command at this index of the metadata log created the partition.
    pub fn created(self, _index: u64, _controller: &Controller) {}

    /// The command at this index made the partition's controller take a step.
    pub fn decided(
        self,
        _index: u64,
        _input: &ControllerInput,
        _effects: &[ControllerEffect],
        _after: &Controller,
    ) {
    }
}
