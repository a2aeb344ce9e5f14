//! The [`Groups`] of a partition of `__consumer_offsets`, in the shard that leads it.
//!
//! They are a function of the log. They are read from it when all of it is committed, each change
//! is produced with acks=all, and no reply leaves before every earlier change is acknowledged. When
//! one is not, or the leader epoch ends, they are dropped, and those who wait get NOT_COORDINATOR.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use super::ServerError;
use super::connection::Frame;
use super::hosted::{Hosted, Produce};
use super::metadata::Metadata;
use super::shared::Shared;
use super::waiting::Outcomes;
use crate::groups::{Call, Groups, Outcome, Step};
use crate::log::batch::{self, NewRecord};
use crate::replica::io::RequestId;
use crate::types::{Epoch, ErrorCode};
use crate::wire::offsets_log::Entry;

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Kafka's `offsets.commit.timeout.ms`.
const TIMEOUT_MS: i32 = 5000;

/// A batch ends with the record that takes it past this.
const BATCH_BYTES: usize = 256 << 10;

/// A call on its way to the shard.
pub struct Question {
    pub group: String,
    pub call: Call,
    pub reply: Sender<Outcome>,
}

pub struct Coordinator {
    /// The leader epoch in which it was read.
    pub epoch: Epoch,
    groups: Groups,
    requests: u64,
    callers: BTreeMap<RequestId, Sender<Outcome>>,
    /// The batches of each step, and its replies.
    unacknowledged: VecDeque<(Outcomes, Vec<(RequestId, Outcome)>)>,
}

impl Coordinator {
    /// `None` while a part of the log is not committed.
    pub fn load(
        hosted: &Hosted,
        epoch: Epoch,
        shared: &Shared,
    ) -> Result<Option<Self>, ServerError> {
        let (log, mut live) = (hosted.log(), BTreeMap::new());
        let Some(end) = hosted.loadable() else { return Ok(None) };
        log.for_each_record(log.start(), end, |_, record| {
            let key = record.key.unwrap_or_default();
            match record.value {
                Some(value) => live.insert(key.to_vec(), value.to_vec()),
                None => live.remove(key),
            };
        })?;
        let (config, now_ms) = (shared.settings.groups, shared.now_ms());
        let nonce = format!("{epoch}.{now_ms:x}");
        let entries = live.iter().filter_map(|(key, value)| Entry::decode(key, value));
        let groups = Groups::restore(config, nonce, now_ms, entries);
        let (callers, unacknowledged) = (BTreeMap::new(), VecDeque::new());
        Ok(Some(Self { epoch, groups, requests: 0, callers, unacknowledged }))
    }

    pub fn ask(&mut self, hosted: &mut Hosted, question: Question, now: (i64, i64)) {
        self.requests += 1;
        let (request, mut step) = (RequestId(self.requests), begin(now));
        self.callers.insert(request, question.reply);
        self.groups.call(request, &question.group, question.call, &mut step);
        self.write(hosted, step);
    }

    pub fn tick(&mut self, hosted: &mut Hosted, metadata: &Metadata, now: (i64, i64)) {
        let mut step = begin(now);
        self.groups.tick(|topic| metadata.has_deleted(topic), &mut step);
        self.write(hosted, step);
    }

    fn write(&mut self, hosted: &mut Hosted, step: Step) {
        let (outcomes, mut batch, mut size) = (Outcomes::new(), Vec::new(), 0);
        for (count, (key, value)) in (1..).zip(&step.records) {
            let (value, timestamp) = (value.as_deref(), step.wall_ms);
            batch.push(NewRecord { key: Some(key), value, timestamp, headers: &[] });
            size += key.len() + value.map_or(0, <[u8]>::len);
            if size >= BATCH_BYTES || count == step.records.len() {
                let bytes = batch::build(&batch).expect("a group is smaller than 2 GiB");
                let produce = Produce {
                    acks: -1,
                    timeout_ms: TIMEOUT_MS,
                    batch: 0..bytes.len(),
                    frame: Arc::new(Frame::own(bytes)),
                    slot: outcomes.slot(),
                };
                hosted.produce(produce, step.now_ms);
                (batch, size) = (Vec::new(), 0);
            }
        }
        if !(step.records.is_empty() && step.replies.is_empty()) {
            self.unacknowledged.push_back((outcomes, step.replies));
        }
    }

    /// Sends the replies whose time has come. Returns whether the groups still match the log.
    pub fn release(&mut self) -> bool {
        let count = self.unacknowledged.iter().take_while(|it| it.0.are_in()).count();
        for (outcomes, replies) in self.unacknowledged.drain(..count) {
            if outcomes.wait().any(|it| it.error != ErrorCode::None) {
                return false;
            }
            for (request, reply) in replies {
                if let Some(caller) = self.callers.remove(&request) {
                    caller.send(reply).ok();
                }
            }
        }
        true
    }
}

fn begin((now_ms, wall_ms): (i64, i64)) -> Step {
    Step { now_ms, wall_ms, ..Step::default() }
}
