//! The [`Groups`] of a partition of `__consumer_offsets`, in the shard that leads it.
//!
//! They are a function of the log. They are read from it when all of it is committed, each change
//! is produced with acks=all, and no reply leaves before every earlier change is acknowledged. When
//! one is not, or the leader epoch ends, they are dropped, and those who wait get NOT_COORDINATOR.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::hosted::{Hosted, Producer};
use super::parts::{Output, Round, Terms};
use crate::disk::Disk;
use crate::groups::{Call, Config, Groups, Outcome, Step};
use crate::log::Extent;
use crate::log::batch::{self, NewRecord};
use crate::replica::io::RequestId;
use crate::server::metadata::Metadata;
use crate::types::{Epoch, ErrorCode, Offset};
use crate::wire::offsets_log::Entry;

/// Kafka's `offsets.commit.timeout.ms`.
const TIMEOUT_MS: i32 = 5000;

/// A batch ends with the record that takes it past this.
const BATCH_BYTES: usize = 256 << 10;

/// So much of a log is read in one step.
const LOAD_BYTES: u64 = 1 << 20;

/// A call on its way to the shard.
pub struct Question {
    pub group: String,
    pub call: Call,
}

/// The batches of a step that are not acknowledged yet, and its replies.
type Unacknowledged = (Vec<RequestId>, Vec<(RequestId, Outcome)>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Coordinator {
    /// The leader epoch in which it was read.
    pub epoch: Epoch,
    groups: Groups,
    /// The calls that have no reply yet.
    calls: BTreeSet<u64>,
    steps: VecDeque<Unacknowledged>,
}

/// A log that is being read, a part in each round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Loader {
    /// The log's offsets and bytes. If the cleaner changes them, a tombstone may have been missed.
    of: (Range<Offset>, u64, Epoch),
    next: Offset,
    live: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Loader {
    /// Reads some more of a log that is committed up to `end`. `None` until all is read.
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
        let (from, mut left) = (self.next, LOAD_BYTES);
        while self.next < end && left > 0 {
            let extent = hosted.log().extent(self.next, end, left, true);
            let Extent { bytes, next, .. } = hosted.check(extent)?;
            (self.next, left) = (next, left.saturating_sub(bytes.end - bytes.start));
        }
        let read = hosted.log().for_each_record(from, self.next, |_, record| {
            let key = record.key.unwrap_or_default();
            match record.value {
                Some(value) => self.live.insert(key.to_vec(), value.to_vec()),
                None => self.live.remove(key),
            };
        });
        hosted.check(read)?;
        let checked = hosted.log().check(from..self.next);
        hosted.check_read(checked);
        (self.next >= end).then(|| {
            let entries = self.live.iter().filter_map(|(key, value)| Entry::decode(key, value));
            let groups = Groups::restore(config, format!("{epoch}.{now_ms:x}"), now_ms, entries);
            Coordinator { epoch, groups, calls: BTreeSet::new(), steps: VecDeque::new() }
        })
    }
}

impl Coordinator {
    /// The reply has this number.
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

    /// Takes the outcomes of produces, and sends the replies whose time has come. Returns whether
    /// the groups still match the log.
    pub fn release(&mut self, written: &[(RequestId, ErrorCode)], round: &mut Round<'_>) -> bool {
        for (request, error) in written {
            // It may be one of an earlier coordinator's.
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
