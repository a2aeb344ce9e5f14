//! A partition in its shard, with its delayed Produce and DeleteRecords requests.
//!
//! Messages from the core ([`Replica`]) are held back until [`Hosted::release`], which follows the
//! round's flush.
//!
//! | file in `hosted/` | job |
//! |---|---|
//! | `reads.rs` | fetches and lookups |
//! | `deletion.rs` | DeleteRecords and retention |
//! | `upkeep.rs` | flushes, rolls and compaction |
//! | `keeping.rs` | sets records aside before a truncation |
//! | `room.rs` | turns records away while the disk is full |
//! | `summary.rs` | lets a broker start without reading the whole log |

mod deletion;
mod keeping;
mod reads;
mod room;
mod summary;
#[cfg(test)]
mod tests;
mod upkeep;

pub use deletion::unexplained_start;
pub use keeping::Keeping;
pub use room::Standing;

use std::collections::BTreeMap;

use super::fetcher::Answer;
use super::parts::{Event, Outcome, Output, Proposal, Report, Round, Slot, Terms};
use super::retention::Retention;
use crate::controller::{FlushReport, LogReport};
use crate::partition::{Partition, Payload};
use crate::replica::Replica;
use crate::replica::io::{
    FetchRequest, MetadataImage, Notice, ReplicaEffect, ReplicaInput, RequestId,
};
use crate::replica::isr::{Membership, Outcome as Proposed};
use crate::server::settings::TopicConfig;
use crate::storage::data::layout::TopicPartition;
use crate::storage::disk::Disk;
use crate::storage::log::batch::BatchHeader;
use crate::storage::log::{Log, LogError};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};
use crate::witness::PartitionId;

/// The recipient of a produce's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Producer {
    Client(Slot),
    /// This partition's group coordinator, which reads the outcome from [`Hosted::written`].
    Coordinator,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Hosted<D> {
    pub partition: Partition<D>,
    pub name: TopicPartition,
    /// Whether the log was truncated at either end since the last checkpoint.
    pub was_truncated: bool,
    /// The outcomes of the group coordinator's writes that the coordinator has not yet processed.
    pub written: Vec<(RequestId, ErrorCode)>,
    /// The metadata that decides which records to back up before a truncation. It is `None` in a
    /// standalone `Node`, which makes no backups and treats a damaged log as fatal.
    pub keeping: Option<Keeping>,
    pub standing: Standing,
    /// The first place where the log was found damaged.
    pub damage: Option<String>,
    /// Whether the log starts later than any deletion explains, because no replica has its front.
    pub has_lost_front: bool,
    /// The copies of truncated records that have been neither reported nor deleted yet.
    kept: Vec<keeping::Kept>,
    id: PartitionId,
    config: TopicConfig,
    retention: Retention,
    summarized: summary::Summarized,
    held: Vec<ReplicaEffect>,
    requests: u64,
    /// The pending produces, each with its append time if the topic uses LogAppendTime.
    produces: BTreeMap<RequestId, (Producer, Option<i64>)>,
    deletions: Vec<deletion::Deletion>,
    planned: Option<deletion::Planned>,
    /// The log start in each follower's last fetch, and that fetch's leader epoch.
    follower_starts: BTreeMap<BrokerId, (Option<Epoch>, Offset)>,
    /// The fetch backoff. It doubles with each consecutive fetch that makes no progress.
    backoff_ms: i64,
    /// The fetch that is waiting for its backoff to end: when to send it, to which leader, and the
    /// request.
    backed_off: Option<(i64, BrokerId, FetchRequest)>,
    /// The leader epoch of the last fetch, if the disk had no room for its records.
    turned_away_in: Option<Epoch>,
    /// The latest metadata, if the disk had no room for a copy of the records that it truncates.
    postponed: Option<Box<(MetadataImage, Notice)>>,
    unflushed_since_ms: Option<i64>,
    /// Until this time, the replica flushes every write, because a reassignment may be removing
    /// another replica.
    relied_on_until_ms: Option<i64>,
    /// Whether the log start has advanced, so that there may be segments to delete.
    has_deleted: bool,
}

impl<D: Disk> Hosted<D> {
    pub fn new(
        (id, name): (PartitionId, TopicPartition),
        partition: Partition<D>,
        round: &Round<'_>,
    ) -> Self {
        round.witness.iter().for_each(|witness| witness.of(id).restored(&partition.replica));
        let mut this = Self {
            partition,
            name,
            was_truncated: false,
            written: Vec::new(),
            keeping: None,
            standing: Standing::InSync,
            damage: None,
            has_lost_front: false,
            kept: Vec::new(),
            id,
            config: TopicConfig::default(),
            retention: Retention::default(),
            summarized: summary::Summarized::default(),
            held: Vec::new(),
            requests: 0,
            produces: BTreeMap::new(),
            deletions: Vec::new(),
            planned: None,
            follower_starts: BTreeMap::new(),
            backoff_ms: 0,
            backed_off: None,
            turned_away_in: None,
            postponed: None,
            unflushed_since_ms: None,
            relied_on_until_ms: None,
            has_deleted: false,
        };
        let read = this.read_log(round.wall_ms);
        this.check(read);
        this
    }

    /// Returns a copy that uses another disk, which must hold the same bytes.
    pub fn over<E: Disk>(&self, disk: E) -> Hosted<E> {
        let Partition { replica, log, producers, failure } = &self.partition;
        let (replica, producers, failure) = (replica.clone(), producers.clone(), failure.clone());
        Hosted {
            partition: Partition { replica, log: log.over(disk), producers, failure },
            name: self.name.clone(),
            was_truncated: self.was_truncated,
            written: self.written.clone(),
            keeping: self.keeping,
            standing: self.standing,
            damage: self.damage.clone(),
            has_lost_front: self.has_lost_front,
            kept: self.kept.clone(),
            id: self.id,
            config: self.config,
            retention: self.retention.clone(),
            summarized: self.summarized,
            held: self.held.clone(),
            requests: self.requests,
            produces: self.produces.clone(),
            deletions: self.deletions.clone(),
            planned: self.planned,
            follower_starts: self.follower_starts.clone(),
            backoff_ms: self.backoff_ms,
            backed_off: self.backed_off,
            turned_away_in: self.turned_away_in,
            postponed: self.postponed.clone(),
            unflushed_since_ms: self.unflushed_since_ms,
            relied_on_until_ms: self.relied_on_until_ms,
            has_deleted: self.has_deleted,
        }
    }

    pub fn configure(&mut self, config: TopicConfig) {
        self.config = config;
        self.partition.log.set_segment_bytes(config.segment_bytes);
    }

    /// Steps the replica state machine with an input that has no records.
    pub fn step(&mut self, input: ReplicaInput, round: &Round<'_>) {
        self.step_with(input, Payload::None, round);
    }

    /// Steps the replica state machine. Returns whether the step issued a fetch, which resets the
    /// backoff.
    fn step_with(&mut self, input: ReplicaInput, payload: Payload<'_>, round: &Round<'_>) -> bool {
        self.prepare_append(payload.bytes());
        let (watch, before) = (round.witness.map(|it| it.of(self.id)), self.held.len());
        let (start, leo) = (self.log().start(), self.log().leo());
        let hw = self.replica().hw();
        let mut keep = |after: &Replica, log: &Log<D>, from| {
            let Some(keeping) = self.keeping else { return Ok(()) };
            keeping.keep((&self.name, hw), after, log, from).map(|kept| self.kept.extend(kept))
        };
        self.partition.step(input, payload, watch, &mut keep, &mut self.held);
        let log = &self.partition.log;
        self.was_truncated |= log.start() != start && !log.has_unstored_start() || log.leo() < leo;
        self.has_deleted |= log.start() > start && !log.defers_flushes();
        if self.partition.failure.is_none() {
            self.retention.follow(log, (start, leo), payload, round.wall_ms);
        }
        let fetches =
            self.held[before..].iter().any(|it| matches!(it, ReplicaEffect::SendFetch { .. }));
        if fetches {
            self.backoff_ms = 0;
        }
        fetches
    }

    /// Records a disk error, which stops the broker at the end of the round.
    pub fn check<T>(&mut self, result: Result<T, LogError>) -> Option<T> {
        result.map_err(|error| self.partition.failure.get_or_insert(error.to_string())).ok()
    }

    /// Like [`Self::check`] for a read, except that corruption does not stop the broker.
    pub fn check_read<T>(&mut self, result: Result<T, LogError>) -> Option<T> {
        match &result {
            Err(error @ LogError::Corrupt { .. }) if self.keeping.is_some() => {
                self.note_damage(error);
                None
            }
            _ => self.check(result),
        }
    }

    fn note_damage(&mut self, error: &LogError) {
        if let LogError::Corrupt { file, position, expected, found, .. } = error {
            let place = || format!("{file}: at byte {position} expected {expected}, found {found}");
            self.damage.get_or_insert_with(place);
            self.summarize();
        }
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests - 1)
    }

    pub fn log(&self) -> &Log<D> {
        &self.partition.log
    }

    pub fn replica(&self) -> &Replica {
        &self.partition.replica
    }

    /// Returns the log and its high watermark.
    pub fn for_checkpoint(&mut self) -> (&mut Log<D>, Offset) {
        (&mut self.partition.log, self.partition.replica.hw())
    }

    pub fn report(&self) -> Report {
        let (log, leader) = (self.log(), self.replica().leader());
        let followers = leader.into_iter().flat_map(|it| &it.isr.followers);
        let lag = |leo: Option<Offset>| log.leo().0 - leo.unwrap_or_default().max(log.start()).0;
        Report {
            name: self.name.clone(),
            folder: log.disk().path("").parent().map(Into::into).unwrap_or_default(),
            start: log.start(),
            hw: self.replica().hw(),
            leo: log.leo(),
            bytes: log.bytes(),
            lags: followers.map(|(id, it)| (*id, lag(it.leo))).collect(),
            is_uncleanable: self.retention.is_uncleanable,
            flush: FlushReport::of(self.replica()).map(|report| (self.id, report)),
            holding: LogReport::of(self.replica()).map(|it| match log.first_base() {
                Ok(Some(base)) => (self.id, it.since(base)),
                _ => (self.id, it),
            }),
        }
    }

    // ---- As the leader ----

    fn leader_epoch(&self) -> Option<Epoch> {
        self.replica().leader().and(self.replica().registration()).map(|it| it.leader_epoch)
    }

    /// Returns the leader epoch, or the error that a produce with acks=all would get now.
    pub fn writable_epoch(&self) -> Result<Epoch, ErrorCode> {
        self.replica().refusal(-1).map_or(Ok(()), Err)?;
        self.leader_epoch().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Handles a validated batch. The producer gets exactly one outcome, now or later.
    pub fn produce(
        &mut self,
        (producer, Terms { acks, timeout_ms }): (Producer, Terms),
        bytes: &[u8],
        round: &mut Round<'_>,
    ) -> RequestId {
        let header = BatchHeader::decode(bytes).expect("it is checked");
        let (request, before, records) = (self.next_request(), self.log().leo(), header.records);
        let time = header.has_append_time().then(|| self.partition.producers.first_time(&header));
        self.produces.insert(request, (producer, time));
        if self.replica().leader().is_some() && !self.has_room() {
            self.note_lack_of_room(round);
            self.acknowledge(request, ErrorCode::KafkaStorageError.into(), round);
            return request;
        }
        match self.partition.input_for(&header, (request, acks, timeout_ms), round.now_ms) {
            Ok(input) => _ = self.step_with(input, Payload::Produced { bytes, records }, round),
            Err(rejection) => self.acknowledge(request, rejection.into(), round),
        }
        if self.log().leo() > before {
            round.out.push(Output::Event(Event::Appended { records, bytes: header.bytes }));
            if acks == 0 {
                self.acknowledge(request, ErrorCode::None.into(), round);
            }
        }
        request
    }

    fn acknowledge(&mut self, request: RequestId, outcome: Outcome, round: &mut Round<'_>) {
        match self.produces.remove(&request) {
            Some((Producer::Client(slot), time)) => {
                let timestamp_ms = outcome.offset.and(time);
                round.out.push(Output::Outcome(slot, Outcome { timestamp_ms, ..outcome }));
            }
            Some((Producer::Coordinator, _)) => self.written.push((request, outcome.error)),
            None => {}
        }
    }

    /// Returns the recipient of a pending produce's outcome.
    pub fn producer(&self, request: RequestId) -> Option<Producer> {
        self.produces.get(&request).map(|it| it.0)
    }

    // ---- As a follower ----

    /// Handles a fetch response whose records are in `frame`. If the fetch made no progress, the
    /// next one backs off for up to `max_backoff_ms`.
    pub fn fetched(
        &mut self,
        (from, mut answer, frame): (BrokerId, Answer, &[u8]),
        max_backoff_ms: i64,
        round: &mut Round<'_>,
    ) {
        let lacks_room = self.fit_to_disk(&mut answer, round);
        let Answer { request, response, records, spans, corruption, .. } = answer;
        if response.as_ref().is_some_and(|it| it.error == ErrorCode::CorruptMessage) {
            let (name, offset, error) =
                (self.name.clone(), request.offset, corruption.map(|it| it.1.to_string()));
            round.out.push(Output::Event(Event::Corrupt { name, offset, leader: from, error }));
        }
        let is_empty = response.as_ref().is_some_and(|it| {
            it.error == ErrorCode::None && it.diverging.is_none() && it.batches.is_empty()
        });
        let input = match response {
            Some(answer) => ReplicaInput::fetch_answer(round.now_ms, from, request, answer),
            None => ReplicaInput::fetch_lost(from, request),
        };
        let (backoff_ms, committed) = (self.backoff_ms, self.replica().hw());
        let payload = Payload::Fetched { bytes: &frame[records], spans: &spans };
        let (fetches, leo) = (self.step_with(input, payload, round), self.replica().leo());
        if leo < committed {
            let (name, offsets) = (self.name.clone(), leo..committed);
            round.out.push(Output::Event(Event::Lost { name, offsets, leader: from }));
        }
        let is_stuck = !is_empty || lacks_room || self.replica().objection().is_some();
        if fetches && is_stuck && leo == request.offset {
            self.backoff_ms = max_backoff_ms.min(2 * backoff_ms + 1);
        }
    }

    /// Whether a response may make the replica wait for flushes, to truncate or to store an epoch.
    pub fn may_flush_for(&self, answer: &Answer) -> bool {
        let Some(response) = &answer.response else { return false };
        let is_new_epoch =
            response.batches.last().map(|batch| batch.epoch) > self.replica().log().epochs.latest();
        is_new_epoch
            || response.diverging.is_some()
            || response.error == ErrorCode::OffsetOutOfRange
    }

    /// Returns the time when the fetch backoff ends.
    pub fn fetches_at(&self) -> Option<i64> {
        self.backed_off.map(|it| it.0)
    }

    // ---- Timers ----

    /// Runs the timers that are due, and returns whether there were any.
    pub fn tick(&mut self, checks_lag: bool, round: &mut Round<'_>) -> bool {
        let has_retried = self.retry_metadata(round);
        let (replica, now_ms) = (self.replica(), round.now_ms);
        let (mut resends, mut expires) = (false, false);
        if let Some(leader) = replica.leader() {
            let is_open = matches!(
                leader.isr.membership,
                Membership::Pending { outcome: Proposed::Open, .. }
            );
            resends = is_open && replica.in_flight().is_none();
            expires = leader.waiting.values().any(|it| it.deadline_ms <= now_ms);
        }
        let due = [
            (resends, ReplicaInput::resend_proposal(now_ms)),
            (checks_lag && replica.leader().is_some(), ReplicaInput::check_lag(now_ms)),
            (expires, ReplicaInput::expire_produces(now_ms)),
        ];
        let mut was_due = has_retried
            || self.fetches_at().is_some_and(|at| at <= now_ms)
            || self.must_flush(now_ms)
            || !self.deletions.is_empty();
        for (_, input) in due.into_iter().filter(|it| it.0) {
            self.step(input, round);
            was_due = true;
        }
        was_due
    }

    // ---- The end of a round ----

    /// Completes the delayed produces that the high watermark has reached (rules V1 to V3).
    pub fn complete_produces(&mut self, round: &Round<'_>) {
        let (leader, hw) = (self.replica().leader(), self.replica().hw());
        if leader.is_some_and(|leader| leader.waiting.values().any(|it| it.required <= hw)) {
            self.step(ReplicaInput::complete_produces(round.now_ms), round);
        }
    }

    /// Sends the messages that were held back during the round.
    pub fn release(&mut self, round: &mut Round<'_>) {
        self.tell_strays(round);
        for deletion in std::mem::take(&mut self.deletions) {
            match self.verdict(&deletion, round.now_ms) {
                Some(outcome) => round.out.push(Output::Outcome(deletion.slot, outcome)),
                None => self.deletions.push(deletion),
            }
        }
        let isr = self.replica().leader().map_or(0, |it| it.isr.membership.committed().len());
        let mut held = std::mem::take(&mut self.held);
        for message in held.drain(..) {
            match message {
                ReplicaEffect::AnswerProduce { request, error, base_offset: offset, .. } => {
                    let log_start = offset.and(Some(self.log().start()));
                    self.acknowledge(request, Outcome { offset, log_start, ..error.into() }, round);
                }
                ReplicaEffect::SendAlterPartition { proposal: request, .. } => {
                    let (partition, expands) = (self.id, request.isr.len() > isr);
                    round.out.push(Output::Proposal(Proposal { partition, request, expands }));
                }
                ReplicaEffect::SendFetch { to, fetch, .. } => {
                    let at = round.now_ms.saturating_add(self.backoff_ms);
                    self.backed_off = Some((at, to, fetch));
                }
                other => unreachable!("{other:?} is not held back"),
            }
        }
        self.held = held;
        if let Some((_, to, fetch)) = self.backed_off.take_if(|it| it.0 <= round.now_ms) {
            if self.stays_out() {
                self.backed_off = Some((round.now_ms + room::PAUSE_MS, to, fetch));
            } else {
                round.out.push(Output::Fetch(to, self.id, fetch));
            }
        }
        if self.partition.failure.is_some() {
            // The replica state machine's response is discarded after a failed write, so respond
            // with an error here.
            self.refuse_all(ErrorCode::KafkaStorageError, round);
        }
    }

    /// Fails every pending produce and deletion with `error`.
    pub fn refuse_all(&mut self, error: ErrorCode, round: &mut Round<'_>) {
        while let Some(&request) = self.produces.keys().next() {
            self.acknowledge(request, error.into(), round);
        }
        round.out.extend(self.deletions.drain(..).map(|it| Output::Outcome(it.slot, error.into())));
    }
}
