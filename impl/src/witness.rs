//! The process log: what a broker's cores took and did, for `conform accept` to judge.
//!
//! A line is written before its step has any effect, so kill -9 hides nothing that others saw.
//! [`line`] has the format. A log is not flushed: it does not survive a real power loss.

pub mod line;

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::Serialize;

use crate::controller::{Controller, ControllerEffect, ControllerInput};
use crate::replica::Replica;
use crate::replica::io::{Effect, Input, RequestId};
use crate::types::BrokerId;
use crate::wire::TopicId;
use line::{
    Batch, ControllerState, Decision, Ending, Follower, Header, Line, Offsets, Restored, Standing,
    Step, Unmodelled,
};

/// A topic's id and a partition's index.
pub type PartitionId = (TopicId, i32);

/// The process log of one incarnation of a broker. All its threads write to it.
#[derive(Debug)]
pub struct Witness {
    path: PathBuf,
    writer: Mutex<Writer>,
}

#[derive(Debug)]
struct Writer {
    /// Locked for as long as the process lives.
    file: File,
    text: Vec<u8>,
    events: u64,
    /// The length of the last line, once the broker has stopped.
    end_bytes: Option<usize>,
    /// As last written.
    standings: BTreeMap<PartitionId, Standing>,
    failure: Option<String>,
}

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
/// processes calls this. A log that a process still writes is left alone.
pub fn end_log(folder: &Path, broker: BrokerId, end: End) -> io::Result<()> {
    let incarnation = incarnations(folder, broker)?;
    if incarnation == 0 {
        return Ok(());
    }
    let mut file =
        File::options().read(true).write(true).open(path(folder, broker, incarnation))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(()),
        Err(TryLockError::Error(error)) => return Err(error),
    }
    let (mut reader, mut text) = (BufReader::new(&file), Vec::new());
    let (mut lines, mut bytes) = (0, 0);
    while reader.read_until(b'\n', &mut text)? > 0 && text.ends_with(b"\n") {
        if text.starts_with(b"{\"end\"") {
            return Ok(());
        }
        (lines, bytes) = (lines + 1, bytes + text.len() as u64);
        text.clear();
    }
    // What is left is a torn line, whose step has had no effect.
    text.clear();
    if lines == 0 {
        push_line(&mut text, &Header::new(broker, incarnation));
    }
    let how = if end == End::Crash { Ending::Crash } else { Ending::PowerLoss };
    push_line(&mut text, &Line::End { how, events: lines.max(1) - 1 });
    file.set_len(bytes)?;
    file.seek(SeekFrom::End(0))?;
    file.write_all(&text)
}

fn path(folder: &Path, broker: BrokerId, incarnation: u32) -> PathBuf {
    folder.join(format!("broker-{broker}.{incarnation}.jsonl"))
}

/// How many logs of this broker there are.
fn incarnations(folder: &Path, broker: BrokerId) -> io::Result<u32> {
    let mut count = 0;
    while path(folder, broker, count + 1).try_exists()? {
        count += 1;
    }
    Ok(count)
}

fn push_line(text: &mut Vec<u8>, line: &impl Serialize) {
    serde_json::to_writer(&mut *text, line).expect("a line is plain data");
    text.push(b'\n');
}

impl Witness {
    /// Begins the next log of this broker in `folder`. If nobody has ended the last one, it ends in
    /// a crash.
    pub fn create(folder: &Path, broker: BrokerId) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        end_log(folder, broker, End::Crash)?;
        let incarnation = incarnations(folder, broker)? + 1;
        let path = path(folder, broker, incarnation);
        let (mut file, mut text) = (File::create_new(&path)?, Vec::new());
        file.lock()?;
        push_line(&mut text, &Header::new(broker, incarnation));
        file.write_all(&text)?;
        let standings = BTreeMap::new();
        let writer = Writer { file, text, events: 0, end_bytes: None, standings, failure: None };
        Ok(Self { path, writer: Mutex::new(writer) })
    }

    /// For the events of one partition.
    pub fn of(&self, partition: PartitionId) -> Watch<'_> {
        Watch { witness: self, partition }
    }

    /// The broker has shut down cleanly, and written its marker (D3). No replica steps after this.
    pub fn stopped(&self) {
        let mut writer = self.writer();
        writer.end_bytes.get_or_insert(0);
        self.write(&mut writer, None);
    }

    /// Why the log could not be written, if so. The broker then ends.
    pub fn failure(&self) -> Option<String> {
        self.writer().failure.clone()
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the log is whole.
    fn write(&self, writer: &mut Writer, event: Option<&Line>) -> bool {
        if writer.failure.is_none()
            && let Err(error) = writer.write(event)
        {
            let path = self.path.display();
            writer.failure = Some(format!("{path}: {error}; make room for the process log"));
        }
        writer.failure.is_none()
    }

    /// A step that is not in the log must have no effect, so its thread ends.
    fn record(&self, mut writer: MutexGuard<'_, Writer>, event: &Line) {
        if !self.write(&mut writer, Some(event)) {
            std::panic::resume_unwind(Box::new(writer.failure.clone().unwrap_or_default()));
        }
    }
}

impl Writer {
    /// One write. The quorum outlives a clean stop: its events go in before the last line.
    fn write(&mut self, event: Option<&Line>) -> io::Result<()> {
        self.text.clear();
        if let Some(event) = event {
            push_line(&mut self.text, event);
            self.events += 1;
        }
        if let Some(bytes) = &mut self.end_bytes {
            self.file.seek(SeekFrom::End(-(*bytes as i64)))?;
            let before = self.text.len();
            push_line(&mut self.text, &Line::End { how: Ending::Stop, events: self.events });
            *bytes = self.text.len() - before;
        }
        self.file.write_all(&self.text)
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
        self.witness.record(writer, &Line::Restored(restored));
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
        self.witness.record(writer, &Line::Step(step));
    }

    /// These batches were read for the response to a fetch, which the step before decided on.
    pub fn read(self, request: RequestId, records: &[u8]) {
        let batches = Batch::all_in(records).collect();
        self.record(&Line::Read { of: self.partition, request, batches });
    }

    /// The command at this index of the metadata log created the partition.
    pub fn created(self, index: u64, controller: &Controller) {
        let shows = ControllerState::of(controller);
        self.record(&Line::Created { of: self.partition, index, shows });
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
        self.record(&Line::Decided(Decision { of: self.partition, index, took, did, shows }));
    }

    /// The command at this index deleted the partition.
    pub fn deleted(self, index: u64) {
        self.record(&Line::Deleted { of: self.partition, index });
    }

    /// The partition's later events cannot be judged.
    pub fn unmodelled(self, how: Unmodelled) {
        self.record(&Line::Unmodelled { of: self.partition, how });
    }

    fn record(self, event: &Line) {
        self.witness.record(self.witness.writer(), event);
    }
}
