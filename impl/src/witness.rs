//! The process log: what a broker's cores took and did, for `conform accept` to judge.
//!
//! A line is written before its step has any effect, so kill -9 hides nothing that others saw.
//! [`event`] has the format. A log is not flushed: it does not survive a real power loss.

pub mod event;
mod file;
pub mod line;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use crate::controller::{Controller, ControllerEffect, ControllerInput, RecoveryInput};
use crate::replica::Replica;
use crate::replica::io::{Effect, Input, RequestId};
use crate::types::{BrokerId, Offset};
use crate::wire::TopicId;
pub use event::Event;
use event::{Compactable, Compacted, Reassigned, Recovering};
use file::LogFile;
pub use file::{End, end_log, file_name, replace_disk};
use line::{
    Batch, ControllerState, Decision, Ending, Follower, Line, Offsets, Restored, Standing, Step,
    Unmodelled,
};

/// A topic's id and a partition's index.
pub type PartitionId = (TopicId, i32);

/// The process log of one incarnation of a broker. All its threads write to it.
#[derive(Debug)]
pub struct Witness {
    writer: Mutex<Writer>,
}

#[derive(Debug)]
struct Writer {
    output: Output,
    /// As last written.
    standings: BTreeMap<PartitionId, Standing>,
}

enum Output {
    Stored(LogFile),
    /// With the number of events so far.
    Sink(Box<dyn FnMut(Event) + Send>, u64),
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stored(file) => file.fmt(f),
            Self::Sink(..) => f.write_str("Sink"),
        }
    }
}

/// A witness, and the partition that it looks at.
#[derive(Clone, Copy, Debug)]
pub struct Watch<'a> {
    witness: &'a Witness,
    partition: PartitionId,
}

impl Witness {
    /// Begins the next log of this broker in `folder`. If nobody has ended the last one, it ends in
    /// a crash.
    pub fn create(folder: &Path, broker: BrokerId) -> io::Result<Self> {
        Ok(Self::with(Output::Stored(LogFile::create(folder, broker)?)))
    }

    /// Hands each event to `sink`, and writes no file. There is no header, and a [`Line::End`] only
    /// after a clean stop. The quorum's last events may follow that one.
    pub fn to(sink: impl FnMut(Event) + Send + 'static) -> Self {
        Self::with(Output::Sink(Box::new(sink), 0))
    }

    fn with(output: Output) -> Self {
        Self { writer: Mutex::new(Writer { output, standings: BTreeMap::new() }) }
    }

    /// For the events of one partition.
    pub fn of(&self, partition: PartitionId) -> Watch<'_> {
        Watch { witness: self, partition }
    }

    /// The broker has shut down cleanly, and written its marker (D3). No replica steps after this.
    pub fn stopped(&self) {
        match &mut self.writer().output {
            Output::Stored(file) => file.stop(),
            Output::Sink(sink, events) => {
                sink(Event::Line(Line::End { how: Ending::Stop, events: *events }));
            }
        }
    }

    /// Why the log could not be written, if so. The broker then ends.
    pub fn failure(&self) -> Option<String> {
        match &self.writer().output {
            Output::Stored(file) => file.failure.clone(),
            Output::Sink(..) => None,
        }
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// A step that is not in the log must have no effect, so its thread ends.
    fn record(&mut self, event: Event) {
        match &mut self.output {
            Output::Sink(sink, events) => {
                *events += 1;
                sink(event);
            }
            Output::Stored(file) => {
                file.write(Some(&event));
                if let Some(failure) = file.failure.clone() {
                    std::panic::resume_unwind(Box::new(failure));
                }
            }
        }
    }
}

impl Watch<'_> {
    /// A replica was restored from its log, which may be new.
    pub fn restored(self, replica: &Replica) {
        let (config, standing) = (replica.config(), Standing::of(replica));
        let restored = Restored {
            of: self.partition,
            broker_epoch: config.broker_epoch,
            lag_max_ms: config.lag_max_ms,
            fetch_max_bytes: config.fetch_max_bytes,
            log: Offsets::of(replica),
            epochs: standing.epochs,
        };
        let mut writer = self.witness.writer();
        writer.standings.insert(self.partition, standing);
        writer.record(Event::Line(Line::Restored(restored)));
    }

    /// A replica took a step. `records` are the batches that came with the input.
    pub fn step(self, input: &Input, records: &[u8], effects: &[Effect], after: &Replica) {
        let is_logged = |effect: &&Effect| !matches!(effect, Effect::StoreEpochs { .. });
        let followers = after.leader().into_iter().flat_map(|leader| &leader.isr.followers);
        let mut step = Step {
            of: self.partition,
            took: input.clone(),
            crcs: Batch::all_in(records).map(|batch| batch.crc).collect(),
            did: effects.iter().filter(is_logged).cloned().collect(),
            log: Offsets::of(after),
            followers: followers.map(Follower::of).collect(),
            waiting: after.leader().map_or(0, |leader| leader.waiting.len()),
            standing: None,
        };
        let standing = Standing::of(after);
        let mut writer = self.witness.writer();
        if writer.standings.get(&self.partition) != Some(&standing) {
            step.standing = Some(Box::new(standing.clone()));
            writer.standings.insert(self.partition, standing);
        }
        writer.record(Event::Line(Line::Step(step)));
    }

    /// These batches were read for the response to a fetch, which the step before decided on.
    pub fn read(self, request: RequestId, records: &[u8]) {
        let batches = Batch::all_in(records).collect();
        self.line(Line::Read { of: self.partition, request, batches });
    }

    /// The cleaner's segments are about to replace the front of the log. It has changed no batch
    /// from `upto` on. A crash during the swap may complete it, so this comes first.
    pub fn compacted(self, upto: Offset) {
        self.record(Event::Compacted(Compacted { of: self.partition, upto }));
    }

    /// The log is about to be deleted, whether or not this process has restored a replica from it.
    pub fn removed(self) {
        self.record(Event::Removed(self.partition));
    }

    /// The log is about to be set aside, since the start has found it damaged.
    pub fn damaged(self) {
        self.record(Event::Damaged(self.partition));
    }

    /// The command at this index of the metadata log created the partition.
    pub fn created(self, index: u64, controller: &Controller) {
        let shows = ControllerState::of(controller);
        self.line(Line::Created { of: self.partition, index, shows });
    }

    /// The command at this index made the partition's controller take a step.
    pub fn decided(
        self,
        index: u64,
        input: &ControllerInput,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        let (took, did, shows) = (input.clone(), effects.to_vec(), ControllerState::of(after));
        self.line(Line::Decided(Decision { of: self.partition, index, took, did, shows }));
    }

    /// The command at this index reassigned the partition; without a target it cancelled that.
    pub fn reassigned(
        self,
        index: u64,
        target: Option<&[BrokerId]>,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        self.record(Event::Reassigned(Reassigned {
            of: self.partition,
            index,
            target: target.map(<[_]>::to_vec),
            did: effects.to_vec(),
            shows: ControllerState::of(after),
            in_progress: after.reassignment().clone(),
        }));
    }

    /// The command at this index created the partition in a compacted topic, or made its topic one.
    pub fn compactable(self, index: u64) {
        self.record(Event::Compactable(Compactable { of: self.partition, index }));
    }

    /// From the command at this index on, the partition recovers by its replicas' logs.
    pub fn recovers_by_logs(self, index: u64) {
        self.record(Event::RecoversByLogs((self.partition, index)));
    }

    /// The command at this index brought a report or an operator's election that counted.
    pub fn recovering(
        self,
        index: u64,
        input: &RecoveryInput,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        let (took, did, shows) = (input.clone(), effects.to_vec(), ControllerState::of(after));
        self.record(Event::Recovering(Recovering { of: self.partition, index, took, did, shows }));
    }

    /// The command at this index deleted the partition.
    pub fn deleted(self, index: u64) {
        self.line(Line::Deleted { of: self.partition, index });
    }

    /// The partition's later events cannot be judged.
    pub fn unmodelled(self, how: Unmodelled) {
        self.line(Line::Unmodelled { of: self.partition, how });
    }

    fn line(self, line: Line) {
        self.record(Event::Line(line));
    }

    fn record(self, event: Event) {
        self.witness.writer().record(event);
    }
}
