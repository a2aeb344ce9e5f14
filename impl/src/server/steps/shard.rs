//! A shard: a subset of the broker's partitions, which are stepped together.
//!
//! A shard works in rounds. A round first handles the queued work and the timers. It then collects
//! fetch results ([`Shard::fetch_updates`]), flushes ([`Shard::begin_flushes`],
//! [`Shard::end_flush`]), completes delayed produces ([`Shard::complete`]) and responds
//! ([`Shard::release`]). Each phase is a separate call, so that the replay of a model trace can
//! skip the phases that are separate actions in the model.
//!
//! A partition is *touched* once the round has used it.

mod checkpoints;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::alarms::Alarms;
use super::coordinator::{Coordinator, Loader, Question};
use super::fetcher::Answer;
use super::hosted::{Hosted, Producer};
use super::parked::Fetches;
use super::parts::{
    Batch, FetchUpdate, Forerunner, Incoming, OFFSETS_TOPIC, Output, Parts, ProduceOptions, Round,
    Slot, Ticket, Work,
};
use super::retention::CleaningJob;
use crate::groups;
use crate::process_log::PartitionId;
use crate::server::metadata::Metadata;
use crate::storage::disk::Disk;
use crate::storage::log::Flush;
use crate::storage::log::batch::set_append_time;
use crate::types::{BrokerId, ErrorCode, Offset};

/// The interval between checks for timeouts and lost proposals.
const TICK_MS: i64 = 50;

/// The longest interval between two checks for idle producers.
const PRODUCERS_CHECK_MS: i64 = 60_000;

/// A produce may wait this long in the shard's queue, however short its timeout is.
const QUEUE_MS: i32 = 5000;

/// The broker settings that a shard uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Config {
    pub lag_max_ms: i64,
    pub fetch_backoff_ms: i64,
    pub retention_interval_ms: i64,
    pub producer_expiration_ms: i64,
    pub cleaner_backoff_ms: i64,
    pub cleaner_map_bytes: usize,
    pub groups: groups::Config,
}

impl Config {
    /// How often a follower hears of a partition in which nothing happens.
    fn sweep_ms(&self) -> i64 {
        self.lag_max_ms / 4
    }

    fn producers_check_ms(&self) -> i64 {
        (self.producer_expiration_ms / 4).clamp(TICK_MS, PRODUCERS_CHECK_MS)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shard<D> {
    hosted: BTreeMap<PartitionId, Box<Hosted<D>>>,
    config: Config,
    /// The loaded groups of each partition of `__consumer_offsets` that this shard leads.
    coordinators: BTreeMap<PartitionId, Coordinator>,
    /// The partitions whose groups are still being read from the log.
    loaders: BTreeMap<PartitionId, Loader>,
    /// The fetches that wait for records.
    fetches: Fetches,
    /// The partitions that this round has used. Only they are flushed and release messages.
    touched: BTreeSet<PartitionId>,
    timers: Timers,
    /// Each log's start, recovery point and high watermark at the last checkpoint.
    checkpointed: Vec<[Offset; 3]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Timers {
    /// When the timers next run. This and the other times are monotonic milliseconds.
    tick_at: i64,
    /// The partitions that have timers of their own.
    alarms: Alarms,
    lag_check_at: i64,
    retention_at: i64,
    producers_at: i64,
    cleaning_at: i64,
    /// The partitions that the cleaner has yet to check in this pass.
    uncleaned: Vec<PartitionId>,
    /// The partitions whose expired tombstones cannot be removed until the other replicas have
    /// compacted their logs too.
    inquiries: BTreeMap<PartitionId, Offset>,
}

/// A group coordinator and the partition that it writes to, or the error for the client.
type Coordinating<'a, D> = Result<(&'a mut Coordinator, &'a mut Hosted<D>), ErrorCode>;

impl<D: Disk> Shard<D> {
    pub fn new(config: Config) -> Self {
        Self {
            hosted: BTreeMap::new(),
            config,
            coordinators: BTreeMap::new(),
            loaders: BTreeMap::new(),
            fetches: Fetches::default(),
            touched: BTreeSet::new(),
            timers: Timers {
                retention_at: config.retention_interval_ms,
                producers_at: config.producers_check_ms(),
                cleaning_at: config.cleaner_backoff_ms,
                ..Timers::default()
            },
            checkpointed: Vec::new(),
        }
    }

    // ---- Partitions ----

    pub fn host(&mut self, id: PartitionId, hosted: Hosted<D>) {
        self.hosted.insert(id, Box::new(hosted));
    }

    /// Removes a partition, and completes the requests that wait for it.
    pub fn unhost(&mut self, id: PartitionId, round: &mut Round<'_>) -> Option<Hosted<D>> {
        let mut hosted = self.hosted.remove(&id)?;
        hosted.review_copies(round);
        hosted.refuse_all(ErrorCode::NotLeaderOrFollower, round);
        if let Some(coordinator) = self.coordinators.remove(&id) {
            coordinator.resign(round);
        }
        self.fetches.release(id);
        self.timers.alarms.cancel(id);
        Some(*hosted)
    }

    pub fn ids(&self) -> Vec<PartitionId> {
        self.hosted.keys().copied().collect()
    }

    pub fn get(&self, id: PartitionId) -> Option<&Hosted<D>> {
        self.hosted.get(&id).map(Box::as_ref)
    }

    /// Returns all partitions without marking them as touched. Use this only for changes that send
    /// no message.
    pub fn all(&mut self) -> impl Iterator<Item = &mut Hosted<D>> {
        self.hosted.values_mut().map(Box::as_mut)
    }

    /// Returns a partition and marks it as touched, so that the end of the round sends its
    /// messages.
    pub fn touch(&mut self, id: PartitionId) -> Option<&mut Hosted<D>> {
        let hosted = self.hosted.get_mut(&id)?;
        self.touched.insert(id);
        Some(hosted)
    }

    /// Returns the partitions that this round has touched so far.
    pub fn touched(&self) -> Vec<PartitionId> {
        self.touched.iter().copied().collect()
    }

    // ---- Work ----

    /// Handles this shard's part of the request in `frame`.
    pub fn take(&mut self, ticket: Ticket, work: Work, frame: &[u8], round: &mut Round<'_>) {
        match work {
            Work::Produce(options, parts) => self.produce(ticket, options, parts, frame, round),
            Work::Fetch(wait, scope, parts) => {
                let sweep_ms = self.config.sweep_ms();
                let unread = self.fetches.begin(ticket, wait, scope, parts, sweep_ms, round.now_ms);
                for (id, position) in unread {
                    self.touch(id);
                    let hosted = self.hosted.get_mut(&id).map(Box::as_mut);
                    self.fetches.read_first(ticket.connection, position, hosted, round);
                }
            }
            Work::LookUp(parts) => {
                for (id, position, lookup) in parts {
                    if let Some(hosted) = self.serving(id, (ticket, position), round) {
                        hosted.look_up(lookup, (ticket, position), round);
                    }
                }
            }
        }
    }

    /// Appends each partition's batch, or outputs why it is rejected.
    fn produce(
        &mut self,
        ticket: Ticket,
        options: ProduceOptions,
        parts: Parts<Incoming>,
        frame: &[u8],
        round: &mut Round<'_>,
    ) {
        for (id, position, Incoming { mut batch, forerunner }) in parts {
            let slot = (ticket, position);
            let Some(hosted) = self.serving(id, slot, round) else { continue };
            let bytes = match &mut batch {
                Batch::InFrame(range) => &frame[range.clone()],
                Batch::Own(bytes) => bytes,
                Batch::Unstamped(bytes) => {
                    set_append_time(bytes, round.wall_ms);
                    bytes
                }
            };

            // The producer has sent an earlier batch to this broker, but the partition does not
            // have it, so it was refused. Appending this one would put it ahead of the retry of the
            // earlier one, which could then never succeed.
            let partition = &hosted.partition;
            let overtakes_first = matches!(forerunner, Some(Forerunner::First))
                && partition.would_begin_with(bytes, options.acks);
            let overtakes_later = forerunner.is_some() && partition.would_skip(bytes, options.acks);
            if overtakes_first || overtakes_later {
                round.out.push(Output::Outcome(slot, ErrorCode::OutOfOrderSequenceNumber.into()));
                continue;
            }
            hosted.produce(Producer::Client(slot), options, bytes, round);
        }
    }

    /// Returns the partition, or responds with NOT_LEADER_OR_FOLLOWER if it is not hosted here.
    fn serving(
        &mut self,
        id: PartitionId,
        slot: Slot,
        round: &mut Round<'_>,
    ) -> Option<&mut Hosted<D>> {
        let hosted = self.touch(id);
        if hosted.is_none() {
            round.out.push(Output::Outcome(slot, ErrorCode::NotLeaderOrFollower.into()));
        }
        hosted
    }

    /// Drops the parked fetch and the session of a closed connection.
    pub fn forget(&mut self, connection: u64) {
        self.fetches.forget(connection);
    }

    /// Handles a leader's fetch response, whose records are in `frame`.
    pub fn fetched(
        &mut self,
        from: BrokerId,
        answers: Vec<Answer>,
        frame: &[u8],
        round: &mut Round<'_>,
    ) {
        let max_backoff_ms = self.config.fetch_backoff_ms;
        for answer in answers {
            if let Some(hosted) = self.touch(answer.id) {
                hosted.fetched(from, answer, frame, max_backoff_ms, round);
            }
        }
    }

    /// Handles a consumer group request. The reply will carry `number`.
    pub fn ask(&mut self, id: PartitionId, number: u64, question: Question, round: &mut Round<'_>) {
        match self.coordinator(id, round) {
            Ok((coordinator, hosted)) => coordinator.ask(hosted, number, question, round),
            Err(error) => round.out.push(Output::Reply(number, Box::new(Err(error)))),
        }
    }

    /// Returns the coordinator of a `__consumer_offsets` partition, loading it if needed. Fails
    /// unless this broker can write to the partition.
    fn coordinator(&mut self, id: PartitionId, round: &mut Round<'_>) -> Coordinating<'_, D> {
        // The loader is put back only if the loading goes on, so any other error discards it.
        let loader = self.loaders.remove(&id);
        let hosted = self.hosted.get_mut(&id).ok_or(ErrorCode::NotCoordinator)?;

        // A coordinator lasts only while this broker can write in the epoch of its loading.
        // `writable_epoch` is the leader epoch, or the error that a produce with acks=all would get
        // now.
        let epoch = hosted.writable_epoch();
        let is_stale = self.coordinators.get(&id).is_some_and(|loaded| Ok(loaded.epoch) != epoch);
        if is_stale && let Some(coordinator) = self.coordinators.remove(&id) {
            coordinator.resign(round);
        }
        let epoch = epoch.map_err(|error| match error {
            ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorNotAvailable,
            _ => ErrorCode::NotCoordinator,
        })?;
        self.touched.insert(id);

        // Each call loads one more part of the log. `loadable` gives `None` until the high
        // watermark has reached the LEO, because a new leader could otherwise miss acknowledged
        // offset commits.
        if !self.coordinators.contains_key(&id) {
            let end = hosted.replica().loadable().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            let mut loader = loader.unwrap_or_default();
            let finished = loader.advance(hosted, epoch, end, self.config.groups, round.now_ms);
            let Some(coordinator) = finished else {
                self.loaders.insert(id, loader);
                // Load the next part at once, unless damage would make that a busy loop.
                if hosted.damage.is_none() {
                    self.timers.tick_at = round.now_ms;
                }
                return Err(ErrorCode::CoordinatorLoadInProgress);
            };
            self.coordinators.insert(id, coordinator);
        }
        Ok((self.coordinators.get_mut(&id).expect("it is loaded"), hosted))
    }

    // ---- Timers ----

    /// Returns the time when the next round is due, even if no work arrives.
    pub fn due_ms(&self) -> i64 {
        let others = [self.fetches.due_ms(), self.timers.alarms.due_ms()];
        others.into_iter().flatten().fold(self.timers.tick_at, i64::min)
    }

    /// Notes when these partitions need their timers next. Call it for those that a round has
    /// touched, once it has released their messages.
    pub fn set_alarms(&mut self, ids: &[PartitionId]) {
        for id in ids {
            if let Some(at_ms) = self.get(*id).and_then(|hosted| hosted.due_ms(self.timers.tick_at))
            {
                self.timers.alarms.set(*id, at_ms);
            }
        }
    }

    /// Runs the timers that are due: those of the partitions, retention, idle producers, the
    /// cleaner's backoff and those of the consumer groups.
    pub fn run_timers(&mut self, metadata: &Metadata, round: &mut Round<'_>) {
        for id in self.timers.alarms.take_due(round.now_ms) {
            if let Some(hosted) = self.touch(id) {
                let checks_lag = false;
                hosted.tick(checks_lag, round);
            }
        }
        if round.now_ms >= self.timers.tick_at {
            self.tick(metadata, round);
        }
    }

    /// Runs the timers that all partitions share.
    fn tick(&mut self, metadata: &Metadata, round: &mut Round<'_>) {
        let now_ms = round.now_ms;
        let Self { timers, config, .. } = self;

        // If this shard has been stuck, its followers have had no chance to keep up.
        if now_ms - timers.tick_at > config.lag_max_ms / 2 {
            timers.lag_check_at = now_ms + config.lag_max_ms / 2;
        }

        // As in Kafka, check for lag twice per `replica.lag.time.max.ms` (rule S1).
        let checks_lag = is_due(&mut timers.lag_check_at, config.lag_max_ms / 2, now_ms);
        let checks_retention =
            is_due(&mut timers.retention_at, config.retention_interval_ms, now_ms);
        timers.tick_at = timers.lag_check_at.min(now_ms + TICK_MS);

        if checks_lag {
            for (id, hosted) in &mut self.hosted {
                if hosted.tick(checks_lag, round) {
                    self.touched.insert(*id);
                }
            }
        }

        // Retention pauses after a part of the metadata was lost, because the settings of the
        // topics may then be outdated.
        if checks_retention {
            self.touched.extend(self.hosted.keys());
            if !metadata.keeps_everything() {
                self.hosted.values_mut().for_each(|hosted| hosted.apply_retention(round));
            }
        }

        if is_due(&mut timers.producers_at, config.producers_check_ms(), now_ms) {
            for hosted in self.hosted.values_mut() {
                let producers = &mut hosted.partition.producers;
                producers.expire(config.producers_check_ms(), config.producer_expiration_ms);
            }
        }

        // Begin the cleaner's next pass over the partitions.
        if timers.uncleaned.is_empty()
            && is_due(&mut timers.cleaning_at, config.cleaner_backoff_ms, now_ms)
        {
            timers.uncleaned.extend(self.hosted.keys());
        }

        // Run the timers of the groups that this shard coordinates.
        let Some(offsets_topic) = metadata.topic_named(OFFSETS_TOPIC) else { return };
        for id in offsets_topic.partition_ids() {
            if let Ok((coordinator, hosted)) = self.coordinator(id, round) {
                coordinator.tick(hosted, metadata, round);
            }
        }
    }

    /// Returns the cleaner's next job. The cleaner visits each partition once, and then backs off.
    pub fn next_cleaning(&mut self, wall_ms: i64) -> Option<(PartitionId, CleaningJob<D>)>
    where
        D: Clone,
    {
        let map_bytes = self.config.cleaner_map_bytes;
        while let Some(id) = self.timers.uncleaned.pop() {
            let Some(hosted) = self.get(id) else { continue };
            // An expired tombstone may go only once the other replicas have compacted past it, so
            // note that they must be asked.
            if let Some(compacted_upto) = hosted.inquiry(wall_ms) {
                self.timers.inquiries.insert(id, compacted_upto);
            }
            if let Some(hosted) = self.touch(id)
                && let Some(job) = hosted.plan_cleaning(wall_ms, map_bytes)
            {
                return Some((id, job));
            }
        }
        None
    }

    /// Takes the partitions for which this broker must ask the other replicas how far they have
    /// compacted. Each value is the offset up to which the local log is compacted.
    pub fn take_inquiries(&mut self) -> BTreeMap<PartitionId, Offset> {
        std::mem::take(&mut self.timers.inquiries)
    }

    // ---- The end of a round ----

    /// Returns the new fetch results. Results for a follower may be sent at once, so that the
    /// follower writes while this broker flushes. Results for a consumer must wait for the flushes,
    /// like all other output.
    pub fn fetch_updates(&mut self, round: &Round<'_>) -> Vec<FetchUpdate> {
        for id in &self.touched {
            if let Some(hosted) = self.hosted.get_mut(id) {
                self.fetches.reread(*id, hosted, round);
            }
        }
        self.fetches.fetch_updates(round.now_ms)
    }

    /// Returns the flushes that are due, each with its file.
    pub fn begin_flushes(&mut self, now_ms: i64) -> Vec<(PartitionId, Flush, PathBuf)> {
        let mut flushes = Vec::new();
        for id in &self.touched {
            let Some(hosted) = self.hosted.get_mut(id) else { continue };
            if let Some(flush) = hosted.begin_flush(now_ms) {
                let path = hosted.log().disk().path(&flush.file);
                flushes.push((*id, flush, path));
            }
        }
        flushes
    }

    /// Passes the result of a flush from [`Self::begin_flushes`] to its partition.
    pub fn end_flush(
        &mut self,
        id: PartitionId,
        flush: Flush,
        result: Result<(), String>,
        round: &Round<'_>,
    ) {
        let hosted = self.touch(id).expect("it has begun the flush");
        let flushed = result.map(|()| hosted.partition.log.finish_flush(flush));
        hosted.flushed(flushed, round);
    }

    /// Returns this round's disk error, after which the broker must send nothing more (rule D6).
    pub fn failure(&self) -> Option<&str> {
        self.touched.iter().find_map(|id| self.hosted.get(id)?.partition.failure.as_deref())
    }

    /// Completes the delayed produces that are committed.
    pub fn complete(&mut self, round: &Round<'_>) {
        for id in &self.touched {
            if let Some(hosted) = self.hosted.get_mut(id) {
                hosted.complete_produces(round);
            }
        }
    }

    /// Outputs the messages that the partitions and their coordinators have held back.
    pub fn release(&mut self, round: &mut Round<'_>) {
        for id in std::mem::take(&mut self.touched) {
            let Some(hosted) = self.hosted.get_mut(&id) else { continue };
            hosted.release(round);

            // Pass the outcomes of its own writes to the group coordinator. After a failed write
            // its state may differ from the log, so it is dropped and loaded again.
            let written = std::mem::take(&mut hosted.written);
            let Some(coordinator) = self.coordinators.get_mut(&id) else { continue };
            let has_failed_write = !coordinator.release(hosted, &written, round);
            if has_failed_write && let Some(coordinator) = self.coordinators.remove(&id) {
                coordinator.resign(round);
            }
        }
    }
}

/// Rejects a produce that has timed out in the queue, and returns any other `work` unchanged. The
/// producer has already retried or given up, and the append would delay the followers' fetches.
pub fn unless_overdue(
    ticket: Ticket,
    work: Work,
    sent_ms: i64,
    round: &mut Round<'_>,
) -> Option<Work> {
    let Work::Produce(options, parts) = &work else { return Some(work) };
    if options.acks == 0 || round.now_ms - sent_ms <= options.timeout_ms.max(QUEUE_MS).into() {
        return Some(work);
    }

    for (_, position, _) in parts {
        round.out.push(Output::Outcome((ticket, *position), ErrorCode::RequestTimedOut.into()));
    }
    None
}

/// Returns whether a timer has expired, and restarts it if so.
fn is_due(at: &mut i64, period_ms: i64, now_ms: i64) -> bool {
    let is_due = now_ms >= *at;
    if is_due {
        *at = now_ms + period_ms;
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::TopicId;

    #[test]
    fn a_produce_that_has_timed_out_in_the_queue_is_refused_unless_it_expects_no_response() {
        let is_refused = |options, now_ms| {
            let mut round = Round { now_ms, wall_ms: 0, recorder: None, out: Vec::new() };
            let incoming = Incoming { batch: Batch::InFrame(0..0), forerunner: None };
            let parts = vec![((TopicId([1; 16]), 0), 0, incoming)];
            let work = Work::Produce(options, parts);
            let left = unless_overdue(Ticket { connection: 0, request: 0 }, work, 0, &mut round);
            assert_eq!(round.out.len(), usize::from(left.is_none()));
            left.is_none()
        };

        // The produce was queued at time 0. It is refused once its timeout has passed.
        assert!(!is_refused(ProduceOptions { acks: -1, timeout_ms: 30_000 }, 30_000));
        assert!(is_refused(ProduceOptions { acks: -1, timeout_ms: 30_000 }, 30_001));

        // However short its timeout is, it may wait for `QUEUE_MS`.
        assert!(!is_refused(ProduceOptions { acks: 1, timeout_ms: 0 }, 5000));
        assert!(is_refused(ProduceOptions { acks: 1, timeout_ms: 0 }, 5001));

        assert!(!is_refused(ProduceOptions { acks: 0, timeout_ms: 0 }, 60_000));
    }
}
