//! One replica with its log. A partition steps the protocol core and executes its writes in order.
//!
//! The remaining effects of a step are messages, which the [`server`](crate::server) sends.
//!
//! The *core* is the replication state machine, `Replica`. It does no I/O and sees only the offsets
//! and epochs of batches, so their bytes travel beside each input as a `Payload`.

mod producers;
pub mod records;

use crate::process_log::Watch;
use crate::replica::io::{BatchShape, LogShape, ReplicaEffect, ReplicaInput, RequestId};
use crate::replica::{self, Replica};
use crate::storage::disk::Disk;
use crate::storage::log::batch::{self, BatchHeader};
use crate::storage::log::{EpochStart, Log, LogError};
use crate::types::{BrokerId, Epoch, Offset};
pub use producers::Producers;
use records::{BatchSpan, Rejection};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition<D> {
    pub replica: Replica,
    pub log: Log<D>,
    pub producers: Producers,
    /// Why the disk failed, if it did (rule D6).
    pub failure: Option<String>,
}

/// A callback that runs before each truncation. It receives the replica as it is after the step,
/// the log, and the first offset to be removed.
pub type BeforeTruncation<'a, D> =
    dyn FnMut(&Replica, &Log<D>, Offset) -> Result<(), LogError> + 'a;

/// The error message of a failed write.
struct WriteFailure(String);

impl From<LogError> for WriteFailure {
    fn from(error: LogError) -> Self {
        Self(error.to_string())
    }
}

/// The record bytes that accompany an input. The replica state machine never sees them.
#[derive(Clone, Copy)]
pub enum Payload<'a> {
    None,
    /// The validated batch of a produce request.
    Produced {
        bytes: &'a [u8],
        records: u32,
    },
    /// The validated records of a fetch response.
    Fetched {
        bytes: &'a [u8],
        spans: &'a [BatchSpan],
    },
}

impl<D: Disk> Partition<D> {
    /// Creates a partition from a recovered log and its checkpointed high watermark. The replica is
    /// idle until metadata arrives. The caller must still load the producer state.
    pub fn new(id: BrokerId, config: replica::Config, log: Log<D>, hw: Option<Offset>) -> Self {
        let epochs = log.epochs().iter().map(|entry| (entry.epoch, entry.start));
        let shape = LogShape { start: log.start(), leo: log.leo(), epochs: epochs.collect() };
        let replica = Replica::restore(id, config, shape, hw);
        let highest_forgotten_producer = -1;
        Self { replica, log, producers: Producers::new(highest_forgotten_producer), failure: None }
    }

    /// Whether this leader would take a batch as the first of its producer.
    pub fn would_begin_with(&self, batch: &[u8], acks: i16) -> bool {
        let is_unknown = |header: BatchHeader| !self.producers.knows(header.producer_id);
        BatchHeader::decode(batch).is_ok_and(is_unknown) && self.replica.refusal(acks).is_none()
    }

    /// Whether this leader would append a batch that skips sequences of a producer that it knows.
    pub fn would_skip(&self, batch: &[u8], acks: i16) -> bool {
        let skips = |header: BatchHeader| self.producers.lets_skip(&header);
        BatchHeader::decode(batch).is_ok_and(skips) && self.replica.refusal(acks).is_none()
    }

    /// Turns a validated batch into a produce input or a retry input (rules A8, A9). As in Kafka,
    /// errors about leadership and min ISR take precedence over sequence errors.
    pub fn input_for(
        &self,
        header: &BatchHeader,
        request: RequestId,
        acks: i16,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Result<ReplicaInput, Rejection> {
        // A batch without a producer id has no sequence. If the core is going to refuse the batch,
        // the check is skipped so that the core's error wins. `check` returns the offsets of the
        // original if the batch is a retry.
        let is_checked = header.producer_id >= 0 && self.replica.refusal(acks).is_none();
        let original = if is_checked { self.producers.check(header)? } else { None };

        let records = header.records;
        Ok(match original {
            Some(offsets) => {
                ReplicaInput::retry(now_ms, request, offsets.start, records, timeout_ms)
            }
            None => ReplicaInput::produce(now_ms, request, acks, records, timeout_ms),
        })
    }

    /// Runs one step of the replica state machine, executes its writes, and appends its other
    /// effects to `messages`. After a failed write the remaining effects are dropped and the
    /// replica state machine is notified (rule D6).
    pub fn step(
        &mut self,
        input: ReplicaInput,
        payload: Payload<'_>,
        watch: Option<Watch<'_>>,
        before_truncation: &mut BeforeTruncation<'_, D>,
        messages: &mut Vec<ReplicaEffect>,
    ) {
        let first_effect = messages.len();
        let watched = watch.map(|watch| (watch, input.clone()));
        self.replica.handle(input, messages);
        if let Some((watch, input)) = watched {
            watch.handled(&input, payload.bytes(), &messages[first_effect..], &self.replica);
        }

        // Execute the writes in order, and leave only the other effects in `messages`.
        let mut index = first_effect;
        while let Some(effect) = messages.get(index) {
            match self.write(effect, payload, before_truncation) {
                // The effect was a write, and is done.
                Ok(true) => {
                    messages.remove(index);
                }
                Ok(false) => index += 1,
                Err(WriteFailure(why)) => {
                    messages.truncate(index);
                    self.failure.get_or_insert(why);
                    // The recursion ends here, because a failed replica writes nothing.
                    return self.step(
                        ReplicaInput::append_failed(),
                        Payload::None,
                        watch,
                        before_truncation,
                        messages,
                    );
                }
            }
        }
        self.assert_log_matches_core();
    }

    /// Executes the effect if it is a write. Returns false for any other effect.
    #[deny(clippy::wildcard_enum_match_arm, reason = "a new effect must get an arm")]
    fn write(
        &mut self,
        effect: &ReplicaEffect,
        payload: Payload<'_>,
        before_truncation: &mut BeforeTruncation<'_, D>,
    ) -> Result<bool, WriteFailure> {
        match *effect {
            ReplicaEffect::Append { base, epoch, .. } => {
                self.append(base, epoch, payload)?;
            }
            ReplicaEffect::AppendReplicated { ref batches, .. } => {
                self.append_replicated(batches, payload)?;
            }
            ReplicaEffect::Truncate { to, .. } => {
                before_truncation(&self.replica, &self.log, to)?;
                self.truncate(to)?;
            }
            ReplicaEffect::TruncateFully { start_at, .. } => {
                before_truncation(&self.replica, &self.log, self.log.start())?;
                self.log.truncate_fully(start_at)?;
                self.producers.read(&self.log, start_at)?;
            }
            ReplicaEffect::AdvanceLogStart { to, .. } => self.log.advance_start(to)?,
            ReplicaEffect::Flush => {
                self.log.flush()?;
            }
            ReplicaEffect::StoreEpochs { ref entries, .. } => {
                let epochs: Vec<_> =
                    entries.iter().map(|&(epoch, start)| EpochStart { epoch, start }).collect();
                self.log.set_epochs(&epochs)?;
            }
            ReplicaEffect::SendFetch { .. }
            | ReplicaEffect::SendAlterPartition { .. }
            | ReplicaEffect::AnswerFetch { .. }
            | ReplicaEffect::AnswerProduce { .. }
            | ReplicaEffect::AnswerEndOffset { .. }
            | ReplicaEffect::AnswerListOffset { .. } => return Ok(false),
        }
        Ok(true)
    }

    fn append(
        &mut self,
        base: Offset,
        epoch: Epoch,
        payload: Payload<'_>,
    ) -> Result<(), WriteFailure> {
        let Payload::Produced { bytes, records } = payload else {
            unreachable!("the core appends in the step of the produce")
        };
        assert_eq!(base, self.log.leo(), "log end of core and log");

        self.log.append_verified(bytes, records, epoch)?;
        for header in batch::headers(bytes) {
            self.producers.append(&BatchHeader { base_offset: base, ..header }, self.replica.hw());
        }
        Ok(())
    }

    fn append_replicated(
        &mut self,
        batches: &[BatchShape],
        payload: Payload<'_>,
    ) -> Result<(), WriteFailure> {
        let Payload::Fetched { bytes, spans } = payload else {
            unreachable!("the core replicates in the step of the fetch response")
        };
        // The core may append fewer batches than were fetched, so find the bytes of those that it
        // has chosen.
        let selected = records::bytes_of(batches, spans, bytes);
        let selected = selected.expect("the core selects among the fetched batches");

        let mut next = self.log.leo();
        self.log.append_fetched(selected)?;
        for header in batch::headers(selected) {
            // The cleaner may have removed a producer's last batch from this gap.
            if header.base_offset > next {
                self.producers.note_gap(self.log.start(), header.base_offset);
            }
            next = header.next_offset();
            self.producers.append(&header, self.replica.hw());
        }
        Ok(())
    }

    fn truncate(&mut self, to: Offset) -> Result<(), LogError> {
        self.log.end_at(to)?;
        // Only each producer's last batches are remembered. A truncation of committed batches may
        // expose older ones, which must be read from the log again.
        let is_state_complete = self.producers.truncate(to);
        if !is_state_complete {
            self.producers.read(&self.log, self.replica.hw())?;
        }
        Ok(())
    }

    /// The replica state machine and the log must agree after every step, or one of them is wrong
    /// about what is stored.
    fn assert_log_matches_core(&self) {
        if self.failure.is_some() {
            return;
        }

        let core = self.replica.log();
        let log = &self.log;
        let bounds = (log.start(), log.leo());
        assert_eq!((core.start, core.leo), bounds, "log start and end of core and log");

        let epochs = core.epochs.entries().iter().copied();
        assert!(
            epochs.eq(log.epochs().iter().map(|entry| (entry.epoch, entry.start))),
            "epochs of core {:?} and log {:?}",
            core.epochs.entries(),
            log.epochs()
        );
    }
}

impl<'a> Payload<'a> {
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Self::None => &[],
            Self::Produced { bytes, .. } | Self::Fetched { bytes, .. } => bytes,
        }
    }
}
