//! The [`Groups`] of a partition of `__consumer_offsets`, in the shard that leads it.
//!
//! The groups' state is derived from the log, and is loaded once the whole log is committed. Each
//! change is produced with acks=all, and no reply is sent until every earlier change is
//! acknowledged. If a produce fails or the leader epoch ends, the state is discarded and pending
//! requests get NOT_COORDINATOR.
//!
//! A coordinator may have been replaced without knowing it, and its state is then stale. An
//! acknowledged write rules that out. The replies of a step that writes nothing wait for a
//! [`LeadershipCheck`] of the ISR instead. Only a heartbeat does not, because it reads no offset
//! and no assignment, and a member must not lose its session over a slow follower.
//!
//! A silent follower stays in the ISR for as long as nothing is written, and would fail every roll
//! call. So after a failed one, the next step writes a record that changes nothing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::hosted::{Hosted, LeadershipCheck, Producer};
use super::parts::{Output, ProduceOptions, Round};
use crate::groups::{Call, Config, Groups, Outcome, Step};
use crate::replica::io::RequestId;
use crate::server::metadata::Metadata;
use crate::storage::disk::Disk;
use crate::storage::log::Extent;
use crate::storage::log::batch::{self, NewRecord};
use crate::types::{Epoch, ErrorCode, Offset};
use crate::wire::offsets_log::{Entry, OffsetKey};

/// Kafka's `offsets.commit.timeout.ms`. A leadership check may take as long.
const TIMEOUT_MS: i32 = 5000;

/// A batch gets no more records once it reaches this size.
const BATCH_BYTES: usize = 256 << 10;

/// The number of log bytes that are loaded in one step.
const LOAD_BYTES: u64 = 1 << 20;

/// A group request on its way to the shard.
pub struct Question {
    pub group: String,
    pub call: Call,
}

/// The unacknowledged writes to `__consumer_offsets` from one step of the coordinator, and the
/// replies that wait for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Unacknowledged {
    /// The produces of the step that have no outcome yet.
    produces: Vec<RequestId>,
    replies: Vec<(RequestId, Outcome)>,
    /// What the replies must wait for afterwards.
    confirmation: Option<Confirmation>,
}

/// The leadership check which shows that the groups were current in a step, and when to give up on
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Confirmation {
    leadership_check: LeadershipCheck,
    deadline_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Coordinator {
    /// The leader epoch in which the groups were loaded.
    pub epoch: Epoch,
    groups: Groups,
    /// The calls that have no reply yet.
    calls: BTreeSet<u64>,
    /// The steps whose replies have not been sent, oldest first.
    steps: VecDeque<Unacknowledged>,
    /// The replies that wait only for their leadership checks, oldest first.
    unconfirmed: VecDeque<(Confirmation, RequestId, Outcome)>,
    /// Whether a leadership check has timed out, and nothing has been written since.
    has_failed_leadership_check: bool,
}

/// Loads the groups from a log incrementally, one part per round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Loader {
    /// The state of the log when loading began. Loading restarts if it changes, because the cleaner
    /// may have removed the tombstone of a key that is already loaded.
    source: LogVersion,
    /// The offset of the first record that is not loaded yet.
    next: Offset,
    /// The latest value of each key that has not been deleted.
    live: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// Enough of a log's state to notice that it has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct LogVersion {
    offsets: Range<Offset>,
    bytes: u64,
    leader_epoch: Epoch,
}

impl Loader {
    /// Reads the next part of a log that is committed up to `end`. Returns the coordinator once the
    /// whole log is read, and `None` before that or after a failed read.
    ///
    /// `or_note_damage` and `or_note_failure` record a read's error in `hosted`, and return `None`.
    pub fn advance<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        epoch: Epoch,
        end: Offset,
        config: Config,
        now_ms: i64,
    ) -> Option<Coordinator> {
        let log = hosted.log();
        let source =
            LogVersion { offsets: log.start()..end, bytes: log.bytes(), leader_epoch: epoch };
        if self.source != source {
            *self = Self { source, next: log.start(), live: BTreeMap::new() };
        }

        // Find where this part ends, and verify its batches.
        let mut upto = self.next;
        let mut bytes_left = LOAD_BYTES;
        while upto < end && bytes_left > 0 {
            // An extent is a run of whole batches in one segment. It has at least one, so that a
            // batch above the limit cannot stall the loading.
            let at_least_one_batch = true;
            let extent = hosted.log().extent(upto, end, bytes_left, at_least_one_batch);
            let Extent { bytes, next, .. } = hosted.or_note_damage(extent)?;
            upto = next;
            bytes_left = bytes_left.saturating_sub(bytes.end - bytes.start);
        }
        let checked = hosted.log().check(self.next..upto);
        hosted.or_note_damage(checked)?;

        // Keep the latest value of each key, as compaction would.
        let from = std::mem::replace(&mut self.next, upto);
        let read = hosted.log().for_each_record(from, upto, |_, record| {
            let key = record.key.unwrap_or_default();
            match record.value {
                Some(value) => self.live.insert(key.to_vec(), value.to_vec()),
                None => self.live.remove(key),
            };
        });
        hosted.or_note_failure(read)?;
        if self.next < end {
            return None;
        }

        // The whole log is read. A record that cannot be decoded as a group or an offset is
        // skipped.
        let entries = self.live.iter().filter_map(|(key, value)| Entry::decode(key, value));
        // The nonce keeps this coordinator's member ids apart from those of its predecessors.
        let nonce = format!("{epoch}.{now_ms:x}");
        let groups = Groups::restore(config, nonce, now_ms, entries);
        Some(Coordinator {
            epoch,
            groups,
            calls: BTreeSet::new(),
            steps: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            has_failed_leadership_check: false,
        })
    }
}

impl Coordinator {
    /// Handles a group request. The reply will carry `number`.
    pub fn ask<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        number: u64,
        question: Question,
        round: &mut Round<'_>,
    ) {
        let mut step = empty_step(round);
        self.calls.insert(number);
        let must_be_current = !matches!(question.call, Call::Heartbeat(_));
        self.groups.call(RequestId(number), &question.group, question.call, &mut step);
        self.write(hosted, step, must_be_current, round);
    }

    /// Runs the groups' timers.
    pub fn tick<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        metadata: &Metadata,
        round: &mut Round<'_>,
    ) {
        let mut step = empty_step(round);
        self.groups.tick(|topic| metadata.has_deleted(topic), &mut step);
        let must_be_current = true;
        self.write(hosted, step, must_be_current, round);
    }

    /// Produces a step's records, and queues its replies behind them.
    fn write<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        mut step: Step,
        must_be_current: bool,
        round: &mut Round<'_>,
    ) {
        let needs_leadership_check =
            must_be_current && step.records.is_empty() && !step.replies.is_empty();
        if needs_leadership_check && self.has_failed_leadership_check {
            step.records.push(blank_record());
        }
        self.has_failed_leadership_check &= step.records.is_empty();

        let options = ProduceOptions { acks: -1, timeout_ms: TIMEOUT_MS };
        let mut produces = Vec::new();
        let mut records = Vec::new();
        let mut size = 0;

        for (index, (key, value)) in step.records.iter().enumerate() {
            let value = value.as_deref();
            let timestamp = step.wall_ms;
            records.push(NewRecord { key: Some(key), value, timestamp, headers: &[] });
            size += key.len() + value.map_or(0, <[u8]>::len);

            let is_last = index + 1 == step.records.len();
            if size >= BATCH_BYTES || is_last {
                let bytes = batch::build(&records).expect("a group is smaller than 2 GiB");
                produces.push(hosted.produce(Producer::Coordinator, options, &bytes, round));
                records.clear();
                size = 0;
            }
        }

        if produces.is_empty() && step.replies.is_empty() {
            return;
        }

        let confirmation = (must_be_current && produces.is_empty()).then(|| Confirmation {
            leadership_check: hosted.begin_leadership_check(),
            deadline_ms: round.now_ms + i64::from(TIMEOUT_MS),
        });
        self.steps.push_back(Unacknowledged { produces, replies: step.replies, confirmation });
    }

    /// Processes the outcomes of the coordinator's writes, and sends the replies that waited for
    /// them. Returns false if a write has failed, because the groups may then differ from the log.
    pub fn release<D: Disk>(
        &mut self,
        hosted: &Hosted<D>,
        written: &[(RequestId, ErrorCode)],
        round: &mut Round<'_>,
    ) -> bool {
        for (request, error) in written {
            // No step matches if the produce was sent by an earlier coordinator.
            let step = self.steps.iter_mut().find(|step| step.produces.contains(request));
            let Some(step) = step else { continue };
            if *error != ErrorCode::None {
                return false;
            }
            step.produces.retain(|produce| produce != request);
        }

        // Steps are acknowledged in their order. Even a step that wrote nothing waits for the
        // earlier ones, because its reply may show what they changed.
        let acknowledged = self.steps.iter().take_while(|step| step.produces.is_empty()).count();
        for step in self.steps.drain(..acknowledged).collect::<Vec<_>>() {
            for (request, reply) in step.replies {
                match step.confirmation {
                    Some(confirmation) => {
                        self.unconfirmed.push_back((confirmation, request, reply));
                    }
                    None => self.reply(request, reply, round),
                }
            }
        }
        self.release_confirmed(hosted, round);
        true
    }

    /// Sends the replies whose leadership checks are complete. After its deadline, a request gets
    /// an error on which clients look for the coordinator again.
    fn release_confirmed<D: Disk>(&mut self, hosted: &Hosted<D>, round: &mut Round<'_>) {
        while let Some((confirmation, request, reply)) = self.unconfirmed.pop_front() {
            if hosted.has_led_at(confirmation.leadership_check, self.epoch) {
                self.reply(request, reply, round);
            } else if confirmation.deadline_ms <= round.now_ms {
                self.has_failed_leadership_check = true;
                self.reply(request, Err(ErrorCode::CoordinatorNotAvailable), round);
            } else {
                self.unconfirmed.push_front((confirmation, request, reply));
                return;
            }
        }
    }

    fn reply(&mut self, RequestId(number): RequestId, reply: Outcome, round: &mut Round<'_>) {
        if self.calls.remove(&number) {
            round.out.push(Output::Reply(number, Box::new(reply)));
        }
    }

    /// Discards the groups, and fails every pending request with NOT_COORDINATOR.
    pub fn resign(self, round: &mut Round<'_>) {
        let refusal = |number| Output::Reply(number, Box::new(Err(ErrorCode::NotCoordinator)));
        round.out.extend(self.calls.into_iter().map(refusal));
    }
}

fn empty_step(round: &Round<'_>) -> Step {
    Step { now_ms: round.now_ms, wall_ms: round.wall_ms, ..Step::default() }
}

/// Returns the tombstone of an offset that cannot exist, because every topic has a name.
fn blank_record() -> (Vec<u8>, Option<Vec<u8>>) {
    Entry::Offset(OffsetKey { group: "", topic: "", partition: 0 }, None).encode()
}
