//! The [`Groups`] of a partition of `__consumer_offsets`, in the shard that leads it.
//!
//! The groups' state is derived from the log, and is loaded once the whole log is committed. Each
//! change is produced with acks=all, and no reply is sent until every earlier change is
//! acknowledged. If a produce fails or the leader epoch ends, the state is discarded and pending
//! requests get NOT_COORDINATOR.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::hosted::{Hosted, Producer};
use super::parts::{Output, Round, Terms};
use crate::groups::{Call, Config, Groups, Outcome, Step};
use crate::replica::io::RequestId;
use crate::server::metadata::Metadata;
use crate::storage::disk::Disk;
use crate::storage::log::Extent;
use crate::storage::log::batch::{self, NewRecord};
use crate::types::{Epoch, ErrorCode, Offset};
use crate::wire::offsets_log::Entry;

/// Kafka's `offsets.commit.timeout.ms`.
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
type Unacknowledged = (Vec<RequestId>, Vec<(RequestId, Outcome)>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Coordinator {
    /// The leader epoch in which the groups were loaded.
    pub epoch: Epoch,
    groups: Groups,
    /// The calls that have no reply yet.
    calls: BTreeSet<u64>,
    steps: VecDeque<Unacknowledged>,
}

/// Loads the groups from a log incrementally, one part per round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Loader {
    /// The log's offsets, size and leader epoch when loading began. Loading restarts if any of them
    /// changes, because the cleaner may have removed the tombstone of a key that is already loaded.
    of: (Range<Offset>, u64, Epoch),
    next: Offset,
    live: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Loader {
    /// Reads the next part of a log that is committed up to `end`. Returns the coordinator once the
    /// whole log is read.
    pub fn advance<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        (epoch, end): (Epoch, Offset),
        config: Config,
        now_ms: i64,
    ) -> Option<Coordinator> {
        let log = hosted.log();
        let of = (log.start()..end, log.bytes(), epoch);
        if self.of != of {
            *self = Self { of, next: log.start(), live: BTreeMap::new() };
        }
        let (mut upto, mut left) = (self.next, LOAD_BYTES);
        while upto < end && left > 0 {
            let extent = hosted.log().extent(upto, end, left, true);
            let Extent { bytes, next, .. } = hosted.check_read(extent)?;
            (upto, left) = (next, left.saturating_sub(bytes.end - bytes.start));
        }
        let checked = hosted.log().check(self.next..upto);
        hosted.check_read(checked)?;
        let from = std::mem::replace(&mut self.next, upto);
        let read = hosted.log().for_each_record(from, upto, |_, record| {
            let key = record.key.unwrap_or_default();
            match record.value {
                Some(value) => self.live.insert(key.to_vec(), value.to_vec()),
                None => self.live.remove(key),
            };
        });
        hosted.check(read)?;
        (self.next >= end).then(|| {
            let entries = self.live.iter().filter_map(|(key, value)| Entry::decode(key, value));
            let groups = Groups::restore(config, format!("{epoch}.{now_ms:x}"), now_ms, entries);
            Coordinator { epoch, groups, calls: BTreeSet::new(), steps: VecDeque::new() }
        })
    }
}

impl Coordinator {
    /// Handles a group request. The reply will carry `number`.
    pub fn ask<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        (number, question): (u64, Question),
        round: &mut Round<'_>,
    ) {
        let mut step = begin(round);
        self.calls.insert(number);
        self.groups.call(RequestId(number), &question.group, question.call, &mut step);
        self.write(hosted, step, round);
    }

    pub fn tick<D: Disk>(
        &mut self,
        hosted: &mut Hosted<D>,
        metadata: &Metadata,
        round: &mut Round<'_>,
    ) {
        let mut step = begin(round);
        self.groups.tick(|topic| metadata.has_deleted(topic), &mut step);
        self.write(hosted, step, round);
    }

    fn write<D: Disk>(&mut self, hosted: &mut Hosted<D>, step: Step, round: &mut Round<'_>) {
        let (mut produces, mut batch, mut size) = (Vec::new(), Vec::new(), 0);
        let how = (Producer::Coordinator, Terms { acks: -1, timeout_ms: TIMEOUT_MS });
        for (count, (key, value)) in (1..).zip(&step.records) {
            let (value, timestamp) = (value.as_deref(), step.wall_ms);
            batch.push(NewRecord { key: Some(key), value, timestamp, headers: &[] });
            size += key.len() + value.map_or(0, <[u8]>::len);
            if size >= BATCH_BYTES || count == step.records.len() {
                let bytes = batch::build(&batch).expect("a group is smaller than 2 GiB");
                produces.push(hosted.produce(how, &bytes, round));
                (batch, size) = (Vec::new(), 0);
            }
        }
        if !(produces.is_empty() && step.replies.is_empty()) {
            self.steps.push_back((produces, step.replies));
        }
    }

    /// Processes the outcomes of the coordinator's writes, and sends the replies that waited for
    /// them. Returns false if a write has failed, because the groups may then differ from the log.
    pub fn release(&mut self, written: &[(RequestId, ErrorCode)], round: &mut Round<'_>) -> bool {
        for (request, error) in written {
            // No step matches if the produce was sent by an earlier coordinator.
            let Some(step) = self.steps.iter_mut().find(|it| it.0.contains(request)) else {
                continue;
            };
            if *error != ErrorCode::None {
                return false;
            }
            step.0.retain(|it| it != request);
        }
        let count = self.steps.iter().take_while(|it| it.0.is_empty()).count();
        for (RequestId(number), reply) in self.steps.drain(..count).flat_map(|it| it.1) {
            if self.calls.remove(&number) {
                round.out.push(Output::Reply(number, Box::new(reply)));
            }
        }
        true
    }

    pub fn resign(self, round: &mut Round<'_>) {
        let refusal = |number| Output::Reply(number, Box::new(Err(ErrorCode::NotCoordinator)));
        round.out.extend(self.calls.into_iter().map(refusal));
    }
}

fn begin(round: &Round<'_>) -> Step {
    Step { now_ms: round.now_ms, wall_ms: round.wall_ms, ..Step::default() }
}
