//! The process log, which records the inputs and effects of a broker's replicas and controllers so
//! that `conform accept` can check them.
//!
//! A line is written before its step has any effect, so even after `kill -9` the log has every step
//! that another process could observe. [`event`] defines the format. The log is not flushed, so it
//! does not survive a real power loss.
//!
//! Events use short field names: `of` is the partition, `took` the input, `did` the effects, and
//! `shows` the controller's state afterwards.

pub mod event;
mod file;
pub mod line;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use crate::controller::{
    CheckInput, Controller, ControllerEffect, ControllerInput, FlushReport, RecoveryInput,
};
use crate::replica::Replica;
use crate::replica::io::{Checks, Notice, ReplicaEffect, ReplicaInput, RequestId};
use crate::types::{BrokerId, Offset};
use crate::wire::TopicId;
pub use event::Event;
use event::{Checked, Compactable, Compacted, FlushConfirmed, Reassigned, Recovering};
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
pub struct Recorder {
    writer: Mutex<Writer>,
}

#[derive(Debug)]
struct Writer {
    output: Output,
    /// The rarely changing part of each replica's state, as it was last written.
    standings: BTreeMap<PartitionId, Standing>,
    /// The checks of each replica's last notice.
    checks: BTreeMap<PartitionId, Option<Checks>>,
}

enum Output {
    Stored(LogFile),
    /// A callback, and the number of events passed to it so far.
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

/// A handle that writes one partition's events to a process log.
#[derive(Clone, Copy, Debug)]
pub struct Watch<'a> {
    recorder: &'a Recorder,
    partition: PartitionId,
}

impl Recorder {
    /// Starts this broker's next process log in `folder`. If the previous log has no end line, it
    /// is ended as a crash.
    pub fn create(folder: &Path, broker: BrokerId) -> io::Result<Self> {
        Ok(Self::with(Output::Stored(LogFile::create(folder, broker)?)))
    }

    /// Creates a process log that passes each event to `sink` instead of writing a file. There is
    /// no header. A [`Line::End`] is sent only on a clean shutdown, and the quorum's last events
    /// may follow it.
    pub fn to(sink: impl FnMut(Event) + Send + 'static) -> Self {
        Self::with(Output::Sink(Box::new(sink), 0))
    }

    fn with(output: Output) -> Self {
        let writer = Writer { output, standings: BTreeMap::new(), checks: BTreeMap::new() };
        Self { writer: Mutex::new(writer) }
    }

    /// Returns a handle for the events of one partition.
    pub fn of(&self, partition: PartitionId) -> Watch<'_> {
        Watch { recorder: self, partition }
    }

    /// Records that the broker has shut down cleanly and written its clean shutdown marker
    /// (rule D3). No replica takes a step after this.
    pub fn stopped(&self) {
        match &mut self.writer().output {
            Output::Stored(file) => file.stop(),
            Output::Sink(sink, events) => {
                sink(Event::Line(Line::End { how: Ending::Stop, events: *events }));
            }
        }
    }

    /// The error, if writing the log has failed. The broker then exits.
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
    /// Writes an event. If that fails the thread unwinds, because a step that is not logged must
    /// have no effect.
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
    /// Records that a replica was restored from its log, which may be new.
    pub fn restored(self, replica: &Replica) {
        let config = replica.config();
        let standing = Standing::of(replica);
        let restored = Restored {
            of: self.partition,
            broker_epoch: config.broker_epoch,
            lag_max_ms: config.lag_max_ms,
            fetch_max_bytes: config.fetch_max_bytes,
            log: Offsets::of(replica),
            epochs: standing.epochs,
        };

        let mut writer = self.recorder.writer();
        writer.standings.insert(self.partition, standing);
        writer.checks.remove(&self.partition);
        writer.record(Event::Line(Line::Restored(restored)));
    }

    /// Records a replica's step. `records` are the batches that came with the input.
    pub fn handled(
        self,
        input: &ReplicaInput,
        records: &[u8],
        effects: &[ReplicaEffect],
        after: &Replica,
    ) {
        let of = self.partition;
        // Collect the batches' checksums and the state that changes often: the log's offsets and,
        // on a leader, each follower's progress and the number of delayed produces.
        let crcs = Batch::all_in(records).map(|batch| batch.crc).collect();
        let log = Offsets::of(after);
        let followers = after.leader().into_iter().flat_map(|leader| &leader.isr.followers);
        let followers = followers.map(Follower::of).collect();
        let waiting = after.leader().map_or(0, |leader| leader.waiting.len());

        // `StoreEpochs` and `Flush` are left out, because the offsets and epochs after the step
        // show them.
        let mut did = effects.to_vec();
        did.retain(|effect| {
            !matches!(effect, ReplicaEffect::StoreEpochs { .. } | ReplicaEffect::Flush)
        });

        // A *notice* is what the controller tells one replica along with the metadata. It is left
        // out too, so that the judge derives it from the controller's events and does not rely on
        // the broker's word.
        let mut took = input.clone();
        if let ReplicaInput::Metadata { notice, .. } = &mut took {
            *notice = Notice::NONE;
        }

        let standing_now = Standing::of(after);

        let mut writer = self.recorder.writer();

        // Only the notice's *checks* are written, whenever they change. They are the facts that
        // explain why a leader may lack committed records. They can change while the image does
        // not, so the judge needs them to tell which of the controller's states the replica has
        // seen.
        if let ReplicaInput::Metadata { notice, .. } = input {
            let previous = writer.checks.insert(of, notice.checks).flatten();
            if previous != notice.checks {
                writer.record(Event::Notified((of, notice.checks)));
            }
        }

        // The standing is written only if it has changed.
        let mut standing = None;
        if writer.standings.get(&of) != Some(&standing_now) {
            standing = Some(Box::new(standing_now.clone()));
            writer.standings.insert(of, standing_now);
        }

        let step = Step { of, took, crcs, did, log, followers, waiting, standing };
        writer.record(Event::Line(Line::Step(step)));
    }

    /// Records the batches that were read for the fetch response of the previous step.
    pub fn read(self, request: RequestId, records: &[u8]) {
        let batches = Batch::all_in(records).collect();
        self.line(Line::Read { of: self.partition, request, batches });
    }

    /// Records that the log is about to be compacted below `upto`. Call it before swapping in the
    /// cleaned segments, because recovery may complete a swap that a crash interrupts.
    pub fn compacted(self, upto: Offset) {
        self.record(Event::Compacted(Compacted { of: self.partition, upto }));
    }

    /// Records that the log is about to be deleted, whether or not this process has restored a
    /// replica from it.
    pub fn removed(self) {
        self.record(Event::Removed(self.partition));
    }

    /// Records that the log is about to be renamed to a stray directory, because it was found at
    /// startup to be damaged, or to have possibly missed tombstones.
    pub fn damaged(self) {
        self.record(Event::Damaged(self.partition));
    }

    /// Records that the command at `index` of the metadata log created the partition.
    pub fn created(self, index: u64, controller: &Controller) {
        let shows = ControllerState::of(controller);
        self.line(Line::Created { of: self.partition, index, shows });
    }

    /// Records the controller step that the command at `index` caused.
    pub fn decided(
        self,
        index: u64,
        input: &ControllerInput,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        self.line(Line::Decided(Decision {
            of: self.partition,
            index,
            took: input.clone(),
            did: effects.to_vec(),
            shows: ControllerState::of(after),
        }));
    }

    /// Records that the command at `index` started a reassignment, or cancelled one if `target` is
    /// `None`.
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

    /// Records that the partition belongs to a compacted topic as of the command at `index`.
    pub fn compactable(self, index: u64) {
        self.record(Event::Compactable(Compactable { of: self.partition, index }));
    }

    /// Records that the command at `index` enabled election by log comparison for the partition.
    pub fn recovers_by_logs(self, index: u64) {
        self.record(Event::RecoversByLogs((self.partition, index)));
    }

    /// Records that the controller accepted the command at `index`. The command is either a
    /// replica's report of its log, or an election that an operator forced.
    pub fn recovering(
        self,
        index: u64,
        input: &RecoveryInput,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        self.record(Event::Recovering(Recovering {
            of: self.partition,
            index,
            took: input.clone(),
            did: effects.to_vec(),
            shows: ControllerState::of(after),
        }));
    }

    /// Records that the command at `index` enabled the rules of metadata version 3.
    pub fn safeguarded(self, index: u64) {
        self.record(Event::Safeguarded((self.partition, index)));
    }

    /// Records that the command at `index` enabled the rules of metadata version 4.
    pub(crate) fn records_starts(self, index: u64) {
        self.record(Event::RecordsStarts((self.partition, index)));
    }

    /// Records that the command at `index` enabled the rules of metadata version 5.
    pub(crate) fn keeps_starts(self, index: u64, kept: std::num::NonZero<u8>) {
        self.record(Event::KeepsStarts(event::KeepsStarts { of: self.partition, index, kept }));
    }

    /// Records that the controller accepted the report in the command at `index`.
    pub fn flush_confirmed(
        self,
        index: u64,
        took: FlushReport,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        self.record(Event::FlushConfirmed(FlushConfirmed {
            of: self.partition,
            index,
            took,
            did: effects.to_vec(),
            shows: ControllerState::of(after),
        }));
    }

    /// Records that the controller accepted the input in the command at `index`.
    pub fn checked(
        self,
        index: u64,
        took: CheckInput,
        effects: &[ControllerEffect],
        after: &Controller,
    ) {
        self.record(Event::Checked(Checked {
            of: self.partition,
            index,
            took,
            did: effects.to_vec(),
            shows: ControllerState::of(after),
        }));
    }

    /// Records that the command at `index` declared the metadata to be possibly stale.
    pub fn distrusted(self, index: u64) {
        self.record(Event::Distrusted((self.partition, index)));
    }

    /// Records that the command at `index` deleted the partition.
    pub fn deleted(self, index: u64) {
        self.line(Line::Deleted { of: self.partition, index });
    }

    /// Records that the partition's later events cannot be checked against the model.
    pub fn unmodelled(self, how: Unmodelled) {
        self.line(Line::Unmodelled { of: self.partition, how });
    }

    fn line(self, line: Line) {
        self.record(Event::Line(line));
    }

    fn record(self, event: Event) {
        self.recorder.writer().record(event);
    }
}
