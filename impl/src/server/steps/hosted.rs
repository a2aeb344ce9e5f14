//! A partition in its shard, with its delayed Produce and DeleteRecords requests.
//!
//! Messages from the core ([`Replica`]) are held back until [`Hosted::release`], which follows the
//! round's flush.
//!
//! | file in `hosted/` | job |
//! |---|---|
//! | `reads.rs` | fetches and lookups |
//! | `deletion.rs` | DeleteRecords and retention |
//! | `producers.rs` | gets missing producer state from another replica |
//! | `leadership_check.rs` | checks that no successor leads |
//! | `maintenance.rs` | flushes, rolls and compaction |
//! | `set_aside.rs` | sets records aside before a truncation |
//! | `disk_space.rs` | turns records away while the disk is full |
//! | `summary.rs` | lets a broker start without reading the whole log |

mod deletion;
mod disk_space;
mod leadership_check;
mod maintenance;
mod producers;
mod reads;
mod set_aside;
mod summary;
#[cfg(test)]
mod tests;

pub use deletion::unexplained_start;
pub use disk_space::Standing;
pub use leadership_check::LeadershipCheck;
pub use producers::{ProducersQuery, ProducersResponse, Queries, Results};
pub use reads::{FetchLimit, ReadState};
pub use set_aside::SetAsidePolicy;

use std::collections::BTreeMap;

use super::fetcher::Answer;
use super::parts::{Event, Outcome, Output, ProduceOptions, Proposal, Report, Round, Slot};
use super::retention::Retention;
use crate::controller::{FlushReport, LogReport};
use crate::partition::{Partition, Payload};
use crate::process_log::PartitionId;
use crate::replica::Replica;
use crate::replica::io::{
    FetchRequest, MetadataImage, Notice, ReplicaEffect, ReplicaInput, RequestId,
};
use crate::replica::isr::{Membership, Outcome as Proposed};
use crate::server::metadata::deleted::Deleted;
use crate::server::settings::TopicConfig;
use crate::storage::data::layout::TopicPartition;
use crate::storage::disk::Disk;
use crate::storage::log::batch::BatchHeader;
use crate::storage::log::{Log, LogError};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};

/// The recipient of a produce's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Producer {
    Client(Slot),
    /// This partition's group coordinator, which reads the outcome from [`Hosted::written`].
    Coordinator,
}

/// A produce that has no outcome yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct PendingProduce {
    producer: Producer,
    /// The batch's timestamp, if the topic uses LogAppendTime.
    append_time_ms: Option<i64>,
}

/// The log start that a follower reported in a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FollowerStart {
    /// The current leader epoch of that fetch.
    epoch: Option<Epoch>,
    log_start: Offset,
}

/// A follower's fetch that is waiting for its backoff to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct BackedOffFetch {
    send_at_ms: i64,
    leader: BrokerId,
    fetch: FetchRequest,
}

/// One replica on this broker, with its log and its pending requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Hosted<D> {
    pub partition: Partition<D>,
    pub name: TopicPartition,
    /// Whether the log was truncated at either end since the last checkpoint.
    pub was_truncated: bool,
    /// The outcomes of the group coordinator's writes that the coordinator has not yet processed.
    pub written: Vec<(RequestId, ErrorCode)>,
    /// The metadata that decides which records to back up before a truncation. It is `None` in a
    /// `Node`, which makes no backups.
    pub set_aside_policy: Option<SetAsidePolicy>,
    /// Whether this replica is in the ISR or the ELR, which decides if it fetches on a full disk.
    pub standing: Standing,
    /// The first place where the log was found damaged.
    pub damage: Option<String>,
    /// Whether the log starts later than any deletion explains, because no replica has its front.
    pub has_lost_front: bool,
    /// The highest producer id that the metadata has issued. It is `None` in a `Node`.
    pub newest_producer: Option<i64>,
    producers_attempts: producers::Attempts,
    /// The copies of truncated records that have been neither reported nor deleted yet.
    kept: Vec<set_aside::Kept>,
    id: PartitionId,
    config: TopicConfig,
    retention: Retention,
    summarized: summary::Summarized,
    /// The replica state machine's messages, which are held back until the end of the round.
    held: Vec<ReplicaEffect>,
    /// The number of request ids that have been assigned.
    requests: u64,
    produces: BTreeMap<RequestId, PendingProduce>,
    /// The DeleteRecords requests that wait for the followers.
    deletions: Vec<deletion::Deletion>,
    /// The advance of the log start that waits for the controller or the high watermark.
    planned: Option<deletion::Planned>,
    /// The deletions that the metadata has recorded. It is `None` in a `Node`.
    deleted: Option<Deleted>,
    /// The log start in each follower's last fetch.
    follower_starts: BTreeMap<BrokerId, FollowerStart>,
    leadership_checks: leadership_check::LeadershipChecks,
    /// The fetch backoff. It doubles with each consecutive fetch that makes no progress.
    backoff_ms: i64,
    backed_off: Option<BackedOffFetch>,
    /// The leader epoch of the last fetch, if the disk had no room for its records.
    turned_away_in: Option<Epoch>,
    /// The latest metadata, if the disk had no room for a copy of the records that it truncates.
    postponed: Option<Box<(MetadataImage, Notice)>>,
    unflushed_since_ms: Option<i64>,
    /// Until this time, the replica flushes every write, because a reassignment may be removing
    /// another replica.
    relied_on_until_ms: Option<i64>,
}

impl<D: Disk> Hosted<D> {
    /// Hosts a partition, and rebuilds its producer state and time index from the log.
    pub fn new(
        id: PartitionId,
        name: TopicPartition,
        partition: Partition<D>,
        round: &Round<'_>,
    ) -> Self {
        if let Some(recorder) = round.recorder {
            recorder.of(id).restored(&partition.replica);
        }

        let mut hosted = Self {
            partition,
            name,
            was_truncated: false,
            written: Vec::new(),
            set_aside_policy: None,
            standing: Standing::InSync,
            damage: None,
            has_lost_front: false,
            newest_producer: None,
            producers_attempts: producers::Attempts::default(),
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
            deleted: None,
            follower_starts: BTreeMap::new(),
            leadership_checks: leadership_check::LeadershipChecks::default(),
            backoff_ms: 0,
            backed_off: None,
            turned_away_in: None,
            postponed: None,
            unflushed_since_ms: None,
            relied_on_until_ms: None,
        };

        let read = hosted.read_log(round.wall_ms);
        hosted.or_note_failure(read);
        hosted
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
        // If there are batches, first roll the segment if it is too old, and save the log's summary
        // if that is due.
        self.prepare_append(payload.bytes());
        let watch = round.recorder.map(|recorder| recorder.of(self.id));
        let held_before = self.held.len();
        let start_before = self.log().start();
        let leo_before = self.log().leo();
        let hw_before = self.replica().hw();

        // Records that may be committed, and on no other broker, are copied before they go, unless
        // the log has only deleted ones.
        let deleted = self.deleted.as_ref();
        let mut before_truncation = |after: &Replica, log: &Log<D>, from| {
            let is_deleted = deleted.is_some_and(|deleted| deleted.covers(log));
            if let Some(policy) = self.set_aside_policy.filter(|_| !is_deleted) {
                let copy = policy.copy_truncated(&self.name, hw_before, after, log, from)?;
                self.kept.extend(copy);
            }
            Ok(())
        };
        self.partition.step(input, payload, watch, &mut before_truncation, &mut self.held);
        self.bound_missing_producers(round.wall_ms);

        // Note what the step has left to do. A truncation, or a new log start that the log has
        // stored in a file of its own, needs a checkpoint.
        let log = &self.partition.log;
        let has_stored_new_start = log.start() != start_before && !log.has_unstored_start();
        if has_stored_new_start || log.leo() < leo_before {
            self.was_truncated = true;
        }
        // Update the time index and the state of compaction.
        if self.partition.failure.is_none() {
            self.retention.follow(log, start_before, leo_before, payload, round.wall_ms);
        }

        let effects = &self.held[held_before..];
        let issued_fetch =
            effects.iter().any(|effect| matches!(effect, ReplicaEffect::SendFetch { .. }));
        if issued_fetch {
            self.backoff_ms = 0;
        }
        issued_fetch
    }

    /// Returns the value, or else records the disk error, which stops the broker at the end of the
    /// round.
    pub fn or_note_failure<T>(&mut self, result: Result<T, LogError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.partition.failure.get_or_insert(error.to_string());
                None
            }
        }
    }

    /// Like [`Self::or_note_failure`] for a read, except that corruption does not stop the broker.
    pub fn or_note_damage<T>(&mut self, result: Result<T, LogError>) -> Option<T> {
        match &result {
            Err(error @ LogError::Corrupt { .. }) => {
                self.note_damage(error);
                None
            }
            _ => self.or_note_failure(result),
        }
    }

    /// Records where the log is corrupt, if that is the error. The summary file is then removed, so
    /// that the next startup checks every batch.
    fn note_damage(&mut self, error: &LogError) {
        if let LogError::Corrupt { file, position, expected, found, .. } = error {
            let place = || format!("{file}: at byte {position} expected {expected}, found {found}");
            self.damage.get_or_insert_with(place);
            self.summarize();
        }
    }

    fn next_request(&mut self) -> RequestId {
        let request = RequestId(self.requests);
        self.requests += 1;
        request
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
        let log = self.log();
        Report {
            name: self.name.clone(),
            folder: log.disk().path("").parent().map_or_default(Into::into),
            start: log.start(),
            hw: self.replica().hw(),
            leo: log.leo(),
            bytes: log.bytes(),
            lags: self.follower_lags(),
            is_uncleanable: self.retention.is_uncleanable,
            flush: FlushReport::of(self.replica()).map(|report| (self.id, report)),
            holding: self.log_report().map(|report| (self.id, report)),
        }
    }

    /// Returns each follower's lag in offsets, if this replica leads. A follower whose LEO is
    /// unknown, or below the log start, lags by the whole log.
    fn follower_lags(&self) -> Vec<(BrokerId, u64)> {
        let Some(leader) = self.replica().leader() else { return Vec::new() };
        let log = self.log();
        let lags = leader.isr.followers.iter().map(|(id, follower)| {
            let follower_leo = follower.leo.unwrap_or_default().max(log.start());
            (*id, log.leo().0 - follower_leo.0)
        });
        lags.collect()
    }

    /// Describes the log for an election. The report begins at the first batch, so that it claims
    /// no epoch for a gap at the log start.
    fn log_report(&self) -> Option<LogReport> {
        let report = LogReport::of(self.replica())?;
        match self.log().first_base() {
            Ok(Some(base)) => Some(report.since(base)),
            _ => Some(report),
        }
    }

    // ---- As the leader ----

    /// Returns the leader epoch, if this replica leads.
    fn leader_epoch(&self) -> Option<Epoch> {
        self.replica().leader()?;
        self.replica().registration().map(|partition| partition.leader_epoch)
    }

    /// Returns the leader epoch, or the error that a produce with acks=all would get now.
    pub fn writable_epoch(&self) -> Result<Epoch, ErrorCode> {
        // -1 is acks=all.
        if let Some(error) = self.replica().refusal(-1) {
            return Err(error);
        }
        self.leader_epoch().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Handles a validated batch. The producer gets exactly one outcome, now or later.
    pub fn produce(
        &mut self,
        producer: Producer,
        ProduceOptions { acks, timeout_ms }: ProduceOptions,
        bytes: &[u8],
        round: &mut Round<'_>,
    ) -> RequestId {
        let header = BatchHeader::decode(bytes).expect("it is checked");
        let records = header.records;
        let leo_before = self.log().leo();

        let request = self.next_request();
        // A retry gets the append time of its original.
        let append_time_ms = if header.has_append_time() {
            Some(self.partition.producers.first_time(&header))
        } else {
            None
        };
        self.produces.insert(request, PendingProduce { producer, append_time_ms });

        // On a full disk the leader refuses the batch, and tells the broker, which may hand the
        // partition over. A replica that does not lead skips this, so that the client gets the
        // core's NOT_LEADER_OR_FOLLOWER.
        if self.replica().leader().is_some() && !self.has_room() {
            self.note_lack_of_room(round);
            self.acknowledge(request, ErrorCode::KafkaStorageError.into(), round);
            return request;
        }

        // This checks an idempotent producer's sequence. A retry becomes an input that appends
        // nothing, and only waits for its original to be committed.
        match self.partition.input_for(&header, request, acks, timeout_ms, round.now_ms) {
            Ok(input) => {
                self.step_with(input, Payload::Produced { bytes, records }, round);
            }
            Err(rejection) => self.acknowledge(request, rejection.into(), round),
        }

        if self.log().leo() > leo_before {
            round.out.push(Output::Event(Event::Appended { records, bytes: header.bytes }));
            // The core sends no response for acks=0, but the request still needs its outcome.
            if acks == 0 {
                self.acknowledge(request, ErrorCode::None.into(), round);
            }
        }
        request
    }

    /// Gives a produce its outcome, unless it already has one.
    fn acknowledge(&mut self, request: RequestId, outcome: Outcome, round: &mut Round<'_>) {
        let Some(pending) = self.produces.remove(&request) else { return };
        match pending.producer {
            Producer::Client(slot) => {
                let timestamp_ms =
                    if outcome.offset.is_some() { pending.append_time_ms } else { None };
                round.out.push(Output::Outcome(slot, Outcome { timestamp_ms, ..outcome }));
            }
            Producer::Coordinator => self.written.push((request, outcome.error)),
        }
    }

    /// Returns the recipient of a pending produce's outcome.
    pub fn producer(&self, request: RequestId) -> Option<Producer> {
        self.produces.get(&request).map(|pending| pending.producer)
    }

    // ---- As a follower ----

    /// Handles a fetch response whose records are in `frame`. If the fetch made no progress, the
    /// next one backs off for up to `max_backoff_ms`.
    pub fn fetched(
        &mut self,
        from: BrokerId,
        mut answer: Answer,
        frame: &[u8],
        max_backoff_ms: i64,
        round: &mut Round<'_>,
    ) {
        // On a full disk, this removes the records from the response.
        let lacks_room = self.fit_to_disk(&mut answer, round);
        let Answer { request, response, records, spans, corruption, .. } = answer;
        if response.as_ref().is_some_and(|response| response.error == ErrorCode::CorruptMessage) {
            round.out.push(Output::Event(Event::Corrupt {
                name: self.name.clone(),
                offset: request.offset,
                leader: from,
                error: corruption.map(|(_, error)| error.to_string()),
            }));
        }

        let is_empty = response.as_ref().is_some_and(|response| {
            response.error == ErrorCode::None
                && response.diverging.is_none()
                && response.batches.is_empty()
        });
        let input = match response {
            Some(response) => ReplicaInput::fetch_answer(round.now_ms, from, request, response),
            None => ReplicaInput::fetch_lost(from, request),
        };
        let backoff_before_ms = self.backoff_ms;
        let hw_before = self.replica().hw();
        let payload = Payload::Fetched { bytes: &frame[records], spans: &spans };
        let issued_fetch = self.step_with(input, payload, round);

        let leo = self.replica().leo();
        // A truncation below the high watermark has removed committed records.
        if leo < hw_before {
            round.out.push(Output::Event(Event::Lost {
                name: self.name.clone(),
                offsets: leo..hw_before,
                leader: from,
            }));
        }

        // A fetch that has not moved the LEO doubles the backoff. An empty response is the
        // exception, because it only means that the leader has nothing new. That does not hold if a
        // full disk has emptied it, or if the replica objects to this leader and so ignores its
        // responses.
        let is_caught_up = is_empty && !lacks_room && self.replica().objection().is_none();
        if issued_fetch && !is_caught_up && leo == request.offset {
            self.backoff_ms = max_backoff_ms.min(2 * backoff_before_ms + 1);
        }
    }

    /// Whether a response may make the replica wait for flushes, to truncate or to store an epoch.
    pub fn may_flush_for(&self, answer: &Answer) -> bool {
        let Some(response) = &answer.response else { return false };
        // A response without batches gives `None`, which is never the greater. A log without an
        // epoch gives `None` too, so any batch is new to it.
        let is_new_epoch =
            response.batches.last().map(|batch| batch.epoch) > self.replica().log().epochs.latest();
        is_new_epoch
            || response.diverging.is_some()
            || response.error == ErrorCode::OffsetOutOfRange
    }

    /// Returns the time when the fetch backoff ends.
    fn fetches_at(&self) -> Option<i64> {
        self.backed_off.map(|backed_off| backed_off.send_at_ms)
    }

    // ---- Timers ----

    /// Returns when [`Self::tick`] must run next, apart from the checks for lag. A replica that
    /// waits for something is looked at in the shard's next tick.
    pub fn due_ms(&self, next_tick_ms: i64) -> Option<i64> {
        let waits_as_leader = self.replica().leader().is_some_and(|leader| {
            !leader.waiting.is_empty()
                || matches!(leader.isr.membership, Membership::Pending { .. })
        });
        let waits = waits_as_leader
            || self.postponed.is_some()
            || !self.deletions.is_empty()
            || self.has_deleted_records();

        let flush_ms = self.config.flush_ms;
        let flushes_at = self.unflushed_since_ms.and_then(|ms| ms.checked_add_unsigned(flush_ms));
        [waits.then_some(next_tick_ms), self.fetches_at(), flushes_at].into_iter().flatten().min()
    }

    /// Runs the timers that are due, and returns whether there were any.
    pub fn tick(&mut self, checks_lag: bool, round: &mut Round<'_>) -> bool {
        // Metadata is postponed while the disk has no room for a copy of the records that it would
        // truncate.
        let has_retried = self.retry_metadata(round);
        let replica = self.replica();
        let now_ms = round.now_ms;

        // Decide what is due before any step changes the replica's state.
        let mut resends_proposal = false;
        let mut expires_produces = false;
        if let Some(leader) = replica.leader() {
            // The controller has not decided on an ISR change. If no request is in flight either,
            // it was lost (rule R4).
            let has_open_proposal = matches!(
                leader.isr.membership,
                Membership::Pending { outcome: Proposed::Open, .. }
            );
            resends_proposal = has_open_proposal && replica.in_flight().is_none();
            expires_produces = leader.waiting.values().any(|delayed| delayed.deadline_ms <= now_ms);
        }
        let checks_lag = checks_lag && replica.leader().is_some();
        let has_other_work = has_retried
            || self.fetches_at().is_some_and(|at| at <= now_ms)
            || self.must_flush(now_ms)
            || !self.deletions.is_empty();

        if resends_proposal {
            self.step(ReplicaInput::resend_proposal(now_ms), round);
        }
        if checks_lag {
            self.step(ReplicaInput::check_lag(now_ms), round);
        }
        if expires_produces {
            self.step(ReplicaInput::expire_produces(now_ms), round);
        }
        let has_missed_deletion = self.has_deleted_records();
        if has_missed_deletion {
            self.delete_if_allowed(round);
        }
        has_other_work || has_missed_deletion || resends_proposal || checks_lag || expires_produces
    }

    // ---- The end of a round ----

    /// Completes the delayed produces that the high watermark has reached (rules V1 to V3).
    pub fn complete_produces(&mut self, round: &Round<'_>) {
        let leader = self.replica().leader();
        let hw = self.replica().hw();
        if leader.is_some_and(|leader| leader.waiting.values().any(|it| it.required <= hw)) {
            self.step(ReplicaInput::complete_produces(round.now_ms), round);
        }
    }

    /// Sends the messages that were held back during the round.
    pub fn release(&mut self, round: &mut Round<'_>) {
        // First report or delete the copies of truncated records, and answer the DeleteRecords that
        // are done.
        self.review_copies(round);
        self.complete_deletions(round);
        self.release_held(round);
        self.send_fetch_if_due(round);

        if self.partition.failure.is_some() {
            // The replica state machine's response is discarded after a failed write, so respond
            // with an error here.
            self.refuse_all(ErrorCode::KafkaStorageError, round);
        }
    }

    /// Outputs the replica state machine's responses and proposals. A fetch starts its backoff.
    fn release_held(&mut self, round: &mut Round<'_>) {
        let isr_size =
            self.replica().leader().map_or(0, |leader| leader.isr.membership.committed().len());

        // The vector is put back afterwards, so that the next round reuses its allocation.
        let mut held = std::mem::take(&mut self.held);
        for message in held.drain(..) {
            match message {
                ReplicaEffect::AnswerProduce { request, error, base_offset: offset, .. } => {
                    let log_start = offset.is_some().then_some(self.log().start());
                    self.acknowledge(request, Outcome { offset, log_start, ..error.into() }, round);
                }
                ReplicaEffect::SendAlterPartition { proposal: request, .. } => {
                    let expands = request.isr.len() > isr_size;
                    let proposal = Proposal { partition: self.id, request, expands };
                    round.out.push(Output::Proposal(proposal));
                }
                ReplicaEffect::SendFetch { to, fetch, .. } => {
                    let send_at_ms = round.now_ms.saturating_add(self.backoff_ms);
                    self.backed_off = Some(BackedOffFetch { send_at_ms, leader: to, fetch });
                }
                other => unreachable!("{other:?} is not held back"),
            }
        }
        self.held = held;
    }

    /// Sends the fetch whose backoff has ended. A follower that stays out of the ISR because its
    /// disk is full, or that awaits producer state, postpones the fetch instead.
    fn send_fetch_if_due(&mut self, round: &mut Round<'_>) {
        let Some(due) = self.backed_off.take_if(|fetch| fetch.send_at_ms <= round.now_ms) else {
            return;
        };
        if self.stays_out() || self.awaits_producers() {
            let send_at_ms = round.now_ms + disk_space::PAUSE_MS;
            self.backed_off = Some(BackedOffFetch { send_at_ms, ..due });
        } else {
            round.out.push(Output::Fetch(due.leader, self.id, due.fetch));
        }
    }

    /// Fails every pending produce and deletion with `error`.
    pub fn refuse_all(&mut self, error: ErrorCode, round: &mut Round<'_>) {
        while let Some(&request) = self.produces.keys().next() {
            self.acknowledge(request, error.into(), round);
        }
        for deletion in self.deletions.drain(..) {
            round.out.push(Output::Outcome(deletion.slot, error.into()));
        }
    }
}
