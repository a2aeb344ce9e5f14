//! A partition in its shard, with the produces and fetches that wait for it.
//!
//! What a step wants to send is held back until the shard's round ends and the log is flushed, if
//! the topic asks for that. Only responses to reads leave at once.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use serde_json::json;

use super::cleaner::{self, Order};
use super::connection::Frame;
use super::fetcher::Answer;
use super::journal::about;
use super::metadata::Topic;
use super::response::Piece;
use super::retention::Retention;
use super::settings::TopicConfig;
use super::shared::Shared;
use super::waiting::{Fetch, Fetched, Outcome, Slot};
use crate::data::layout::TopicPartition;
use crate::disk::{Disk as _, DiskError, FsDisk};
use crate::log::batch::BatchHeader;
use crate::log::cleaner::Policy;
use crate::log::{Extent, Log, LogError};
use crate::partition::{Partition, Payload};
use crate::replica::io::{
    AlterPartitionRequest, Effect, FetchRequest, Input, OffsetSpec, ReadRange, RequestId,
};
use crate::replica::isr::{Membership, Outcome as Proposed};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};
use crate::wire;
use crate::witness::PartitionId;
use crate::witness::line::Unmodelled;

/// Fewer are cheaper to copy than to send by themselves.
const COPIED_BYTES: u64 = 32 << 10;

/// A checked batch in its request.
pub struct Produce {
    pub acks: i16,
    pub timeout_ms: i32,
    pub frame: Arc<Frame>,
    pub batch: Range<usize>,
    pub slot: Slot,
}

/// A request whose result is an offset. The first epoch is the client's leader epoch.
#[derive(Clone, Copy)]
pub enum Lookup {
    Offset(Option<Epoch>, OffsetSpec),
    Time(Option<Epoch>, i64),
    EpochEnd(Option<Epoch>, Epoch),
    /// Of any replica, for an operator.
    LogEnd,
    /// DeleteRecords; −1 is the high watermark.
    Delete {
        to: i64,
        timeout_ms: i32,
    },
}

/// A DeleteRecords that waits until the log of each member of the ISR begins at `to`, or later.
/// Like a delayed produce it ends with its leader epoch (V1).
struct Deletion {
    to: Offset,
    epoch: Option<Epoch>,
    deadline_ms: i64,
    slot: Slot,
}

/// What an operator sees of a replica.
pub struct Report {
    pub name: TopicPartition,
    /// The data folder.
    pub folder: PathBuf,
    pub start: Offset,
    pub hw: Offset,
    pub leo: Offset,
    pub bytes: u64,
    /// At a leader, how many offsets each follower lacks.
    pub lags: Vec<(BrokerId, u64)>,
    pub is_uncleanable: bool,
}

/// A request to another process.
pub enum Outgoing {
    Fetch(BrokerId, FetchRequest),
    /// And whether it adds a member.
    Proposal(AlterPartitionRequest, bool),
}

/// One partition of a fetch that waits for records (F9).
struct Parked {
    fetch: Weak<Fetch>,
    place: usize,
    request: RequestId,
    wanted: FetchRequest,
    /// See [`Hosted::sight`].
    seen: (Option<Epoch>, Offset),
}

pub struct Hosted {
    pub name: TopicPartition,
    config: TopicConfig,
    /// At either end, since the last checkpoint.
    pub was_truncated: bool,
    id: PartitionId,
    shared: Arc<Shared>,
    partition: Partition<FsDisk>,
    retention: Retention,
    held: Vec<Effect>,
    requests: u64,
    produces: BTreeMap<RequestId, Slot>,
    deletions: Vec<Deletion>,
    /// The log start in each follower's last fetch, and that fetch's leader epoch.
    follower_starts: BTreeMap<BrokerId, (Option<Epoch>, Offset)>,
    parked: Vec<Parked>,
    /// Fetches in a row that brought the follower no further.
    failed_fetches: u32,
    /// The fetch that follows them, and when.
    backed_off: Option<(i64, BrokerId, FetchRequest)>,
    unflushed_since_ms: Option<i64>,
}

impl Hosted {
    pub fn new(
        id: PartitionId,
        mut partition: Partition<FsDisk>,
        topic: &Topic,
        shared: &Arc<Shared>,
    ) -> Result<Self, LogError> {
        shared.witness.iter().for_each(|witness| witness.of(id).restored(&partition.replica));
        partition.producers.may_have_forgotten(topic.highest_earlier_producer);
        Ok(Self {
            name: (topic.name.to_string(), id.1),
            config: TopicConfig::default(),
            was_truncated: false,
            id,
            shared: shared.clone(),
            retention: Retention::read(&partition.log, shared.wall_ms())?,
            partition,
            held: Vec::new(),
            requests: 0,
            produces: BTreeMap::new(),
            deletions: Vec::new(),
            follower_starts: BTreeMap::new(),
            parked: Vec::new(),
            failed_fetches: 0,
            backed_off: None,
            unflushed_since_ms: None,
        })
    }

    pub fn configure(&mut self, config: TopicConfig) {
        self.config = config;
        self.partition.log.set_segment_bytes(config.segment_bytes);
    }

    /// Returns whether the step has sent a fetch, which then does not wait.
    pub fn step(&mut self, input: Input, payload: Payload<'_>) -> bool {
        let (watch, before) =
            (self.shared.witness.as_ref().map(|it| it.of(self.id)), self.held.len());
        let (start, leo) = (self.partition.log.start(), self.partition.log.leo());
        self.partition.step(input, payload, watch, &mut self.held);
        self.was_truncated |= self.partition.log.start() != start || self.partition.log.leo() < leo;
        if self.partition.failure.is_none() {
            let log = &mut self.partition.log;
            self.retention.follow(log, (start, leo), payload, || self.shared.wall_ms());
            let deleted = if log.start() > start { log.delete_segments() } else { Ok(()) };
            self.check(deleted);
        }
        let fetches = self.held[before..].iter().any(|it| matches!(it, Effect::SendFetch { .. }));
        if fetches {
            self.failed_fetches = 0;
        }
        fetches
    }

    /// An error of the disk ends the broker at the end of the round.
    fn check<T>(&mut self, result: Result<T, LogError>) -> Option<T> {
        result.map_err(|error| self.partition.failure.get_or_insert(error.to_string())).ok()
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    pub fn log(&self) -> &Log<FsDisk> {
        &self.partition.log
    }

    pub fn hw(&self) -> Offset {
        self.partition.replica.hw()
    }

    /// See [`Replica::loadable`](crate::replica::Replica::loadable).
    pub fn loadable(&self) -> Option<Offset> {
        self.partition.replica.loadable()
    }

    pub fn report(&self) -> Report {
        let (log, leader) = (self.log(), self.partition.replica.leader());
        let followers = leader.into_iter().flat_map(|it| &it.isr.followers);
        let lag = |leo: Option<Offset>| log.leo().0 - leo.unwrap_or_default().max(log.start()).0;
        Report {
            name: self.name.clone(),
            folder: log.disk().root().parent().map(PathBuf::from).unwrap_or_default(),
            start: log.start(),
            hw: self.hw(),
            leo: log.leo(),
            bytes: log.bytes(),
            lags: followers.map(|(id, it)| (*id, lag(it.leo))).collect(),
            is_uncleanable: self.retention.is_uncleanable,
        }
    }

    // ---- As the leader ----

    fn leader_epoch(&self) -> Option<Epoch> {
        let replica = &self.partition.replica;
        replica.leader().and(replica.registration()).map(|it| it.leader_epoch)
    }

    /// The leader epoch, if a produce with acks=all would be appended now.
    pub fn writable_epoch(&self) -> Result<Epoch, ErrorCode> {
        self.partition.replica.refusal(-1).map_or(Ok(()), Err)?;
        self.leader_epoch().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// G5. The followers learn of it with their next fetch.
    fn delete_records(&mut self, to: Offset) {
        self.step(Input::AdvanceLogStart { to }, Payload::None);
    }

    pub fn produce(&mut self, produce: Produce, now_ms: i64) {
        let Produce { acks, timeout_ms, frame, batch, slot } = produce;
        let bytes = &frame.bytes[batch];
        let header = BatchHeader::decode(bytes).expect("it is checked");
        let (request, before, records) = (self.next_request(), self.log().leo(), header.records);
        let input = match self.partition.input_for(&header, (request, acks, timeout_ms), now_ms) {
            Ok(input) => input,
            Err(rejection) => return slot.fill(rejection.into()),
        };
        let is_retry = matches!(input, Input::Retry { .. });
        self.step(input, Payload::Produced { bytes, records });
        if is_retry {
            // It may be committed although older ones wait.
            self.step(Input::CompleteProduces { now_ms }, Payload::None);
        } else if self.log().leo() > before {
            self.shared.metrics.records_in.inc_by(records.into());
            self.shared.metrics.bytes_in.inc_by(header.bytes);
            if acks == 0 {
                return slot.fill(ErrorCode::None.into());
            }
        }
        self.produces.insert(request, slot);
    }

    pub fn fetch(&mut self, fetch: &Arc<Fetch>, place: usize, wanted: FetchRequest, now_ms: i64) {
        let request = self.next_request();
        let replicas = self.partition.replica.registration().map_or(&[][..], |it| &it.replicas);
        if let Some(follower) = wanted.replica_id.filter(|it| replicas.contains(it)) {
            self.follower_starts.insert(follower, (wanted.current_epoch, wanted.log_start));
        }
        if self.respond(fetch, place, Input::Fetch { now_ms, request, fetch: wanted }, &wanted) {
            if self.parked.len() == self.parked.capacity() {
                self.parked.retain(|parked| parked.fetch.strong_count() > 0);
            }
            let (fetch, seen) = (Arc::downgrade(fetch), self.sight(&wanted));
            self.parked.push(Parked { fetch, place, request, wanted, seen });
        }
    }

    /// F8: looks again at the parked fetches for which something has changed, and adds them to
    /// `changed`.
    pub fn reread(&mut self, changed: &mut Vec<Arc<Fetch>>) {
        let mut all = std::mem::take(&mut self.parked);
        all.retain_mut(|parked| {
            let sight = self.sight(&parked.wanted);
            if std::mem::replace(&mut parked.seen, sight) == sight {
                return true;
            }
            let Some(fetch) = parked.fetch.upgrade() else { return false };
            let input = Input::Reread { request: parked.request, fetch: parked.wanted };
            let waits = self.respond(&fetch, parked.place, input, &parked.wanted);
            changed.push(fetch);
            waits
        });
        self.parked = all;
    }

    /// The leader epoch, and how far this fetcher may read.
    fn sight(&self, wanted: &FetchRequest) -> (Option<Epoch>, Offset) {
        let replica = &self.partition.replica;
        let upto = if wanted.replica_id.is_some() { replica.leo() } else { replica.hw() };
        (replica.registration().map(|it| it.leader_epoch), upto)
    }

    /// Puts this partition's part into a response. Returns whether the fetch still waits.
    fn respond(
        &mut self,
        fetch: &Fetch,
        place: usize,
        input: Input,
        wanted: &FetchRequest,
    ) -> bool {
        let Some((room, is_first)) = fetch.room(place) else { return false };
        if !fetch.is_followers && !self.flush_if_due(self.shared.now_ms()) {
            return false;
        }
        self.step(input, Payload::None);
        let Some(Effect::AnswerFetch { request, error, hw, log_start, diverging, read }) =
            self.held.pop()
        else {
            unreachable!("a fetch ends in its response")
        };
        let mut part = Fetched { hw, log_start, diverging, ..error.into() };
        if let Some(ReadRange { from, upto }) = read {
            let room = room.min(wanted.max_bytes as usize);
            let read = self.log().extent(from, upto, room as u64, is_first).and_then(|extent| {
                part.is_full = extent.next < upto;
                Ok(self.read(request, extent, fetch.is_followers)?)
            });
            match self.check(read) {
                Some(records) => part.records = records,
                None => part = ErrorCode::KafkaStorageError.into(),
            }
        }
        fetch.put(place, part)
    }

    /// A follower's records may be truncated before they are sent, so they are copied now.
    fn read(
        &mut self,
        request: RequestId,
        extent: Extent,
        is_followers: bool,
    ) -> Result<Piece, DiskError> {
        let (Extent { file, bytes, .. }, disk) = (extent, self.partition.log.disk_mut());
        let (length, witness) = (bytes.end - bytes.start, self.shared.witness.as_ref());
        let is_copied = is_followers || length < COPIED_BYTES;
        let mut records = Vec::new();
        if length > 0 && (is_copied || witness.is_some()) {
            records = disk.read_at(&file, bytes.start, length)?.into_owned();
        }
        if let Some(witness) = witness {
            witness.of(self.id).read(request, &records);
        }
        let shared = if is_copied { None } else { disk.share(&file)? };
        Ok(shared.map_or(Piece::Bytes(records), |file| Piece::File(file, bytes)))
    }

    pub fn look_up(&mut self, lookup: Lookup, slot: Slot, now_ms: i64) {
        let request = self.next_request();
        let list = |current_epoch, wanted| Input::ListOffset { request, current_epoch, wanted };
        let outcome = match lookup {
            Lookup::Offset(epoch, wanted) => self.ask_core(list(epoch, wanted)),
            Lookup::Time(epoch, ms) => match self.ask_core(list(epoch, OffsetSpec::Latest)) {
                Outcome { offset: Some(hw), .. } => self.look_up_time(hw, ms),
                refused => refused,
            },
            Lookup::EpochEnd(current_epoch, epoch) => {
                self.ask_core(Input::EndOffset { request, current_epoch, epoch })
            }
            Lookup::LogEnd => Outcome { offset: Some(self.log().leo()), ..ErrorCode::None.into() },
            Lookup::Delete { .. } if self.leader_epoch().is_none() => return,
            Lookup::Delete { to, .. } if to < -1 || to > self.hw().0 as i64 => {
                ErrorCode::OffsetOutOfRange.into()
            }
            Lookup::Delete { to, timeout_ms } => {
                self.delete_records(u64::try_from(to).map_or(self.hw(), Offset));
                let (to, epoch) = (self.log().start(), self.leader_epoch());
                let deadline_ms = now_ms + i64::from(timeout_ms);
                return self.deletions.push(Deletion { to, epoch, deadline_ms, slot });
            }
        };
        slot.fill(outcome);
    }

    fn ask_core(&mut self, input: Input) -> Outcome {
        self.step(input, Payload::None);
        let (error, epoch, offset) = match self.held.pop() {
            Some(Effect::AnswerListOffset { error, offset, epoch, .. }) => (error, epoch, offset),
            Some(Effect::AnswerEndOffset { error, end, .. }) => {
                (error, end.unzip().0, end.unzip().1)
            }
            _ => unreachable!("a lookup ends in its response"),
        };
        Outcome { offset, epoch, ..error.into() }
    }

    fn look_up_time(&mut self, hw: Offset, ms: i64) -> Outcome {
        let (times, log) = (&self.retention.times, self.log());
        let is_latest = ms == wire::MAX_TIMESTAMP;
        let found = if is_latest { times.latest(log, hw) } else { times.first_at(log, hw, ms) };
        match self.check(found) {
            Some(Some((ms, offset, epoch))) => {
                let (timestamp_ms, offset, epoch) = (Some(ms), Some(offset), Some(epoch));
                Outcome { offset, epoch, timestamp_ms, ..ErrorCode::None.into() }
            }
            Some(None) => ErrorCode::None.into(),
            None => ErrorCode::KafkaStorageError.into(),
        }
    }

    /// `None` while it waits.
    fn verdict(&self, deletion: &Deletion, now_ms: i64) -> Option<Outcome> {
        let (epoch, leader) = (self.leader_epoch(), self.partition.replica.leader());
        let Some(leader) = leader.filter(|_| epoch == deletion.epoch) else {
            return Some(ErrorCode::NotLeaderOrFollower.into());
        };
        let has = |id| {
            self.follower_starts.get(id).is_some_and(|it| it.0 == epoch && it.1 >= deletion.to)
        };
        let isr = leader.isr.membership.maximal();
        if isr.iter().all(|id| *id == leader.isr.leader || has(id)) {
            return Some(Outcome { offset: Some(deletion.to), ..ErrorCode::None.into() });
        }
        (now_ms >= deletion.deadline_ms).then(|| ErrorCode::RequestTimedOut.into())
    }

    // ---- As a follower ----

    /// Takes the response to a fetch, which is in `frame`. Without progress the next one waits.
    pub fn fetched(&mut self, from: BrokerId, answer: Answer, frame: &[u8], now_ms: i64) {
        let Answer { request, response, records, spans, .. } = answer;
        let is_empty = response.as_ref().is_some_and(|it| {
            it.error == ErrorCode::None && it.diverging.is_none() && it.batches.is_empty()
        });
        let input = match response {
            Some(answer) => Input::FetchAnswer { now_ms, from, request, answer },
            None => Input::FetchLost { from, request },
        };
        let (failed, committed) = (self.failed_fetches, self.partition.replica.hw());
        let fetches = self.step(input, Payload::Fetched { bytes: &frame[records], spans: &spans });
        let (leo, (topic, index)) = (self.partition.replica.leo(), &self.name);
        if leo < committed {
            let message = format!(
                "{topic}-{index}: the committed records from offset {leo} up to {committed} are \
                 lost, since broker {from} was elected without them"
            );
            let facts = about(&self.name, json!({"from": leo, "upto": committed, "leader": from}));
            self.shared.warn("records-lost", facts, &message);
            self.shared.metrics.lost_records.inc_by(committed.0 - leo.0);
        }
        if fetches && !is_empty && leo == request.offset {
            self.failed_fetches = failed.saturating_add(1);
        }
    }

    // ---- Timers ----

    /// Steps only for what is due, and returns whether anything was.
    pub fn tick(&mut self, now_ms: i64, checks_lag: bool) -> bool {
        let replica = &self.partition.replica;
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
            (resends, Input::ResendProposal { now_ms }),
            (checks_lag && replica.leader().is_some(), Input::CheckLag { now_ms }),
            (expires, Input::ExpireProduces { now_ms }),
        ];
        let mut was_due = self.fetches_at().is_some_and(|at| at <= now_ms)
            || self.must_flush(now_ms)
            || !self.deletions.is_empty();
        for (_, input) in due.into_iter().filter(|it| it.0) {
            self.step(input, Payload::None);
            was_due = true;
        }
        was_due
    }

    /// Each replica rolls by time. Only the leader deletes, and the followers do as it does.
    pub fn apply_retention(&mut self, wall_ms: i64) {
        self.roll_if_due(wall_ms);
        let to = self.retention.retained(self.log(), self.hw(), self.config, wall_ms);
        if to > self.log().start() && self.leader_epoch().is_some() {
            self.delete_records(to);
        }
    }

    fn roll_if_due(&mut self, wall_ms: i64) {
        if self.retention.must_roll(self.log(), self.config, wall_ms) {
            let rolled = self.partition.log.roll_now();
            self.check(rolled);
        }
    }

    /// A tombstone goes only while every replica is in sync, so none can miss it.
    pub fn plan_cleaning(&mut self, wall_ms: i64, is_whole: bool) -> Option<Order> {
        self.roll_if_due(wall_ms);
        let (Partition { log, producers, replica, .. }, config) = (&self.partition, self.config);
        let expires_ms = is_whole.then_some(wall_ms);
        let cleaning = self.retention.plan((log, replica.hw()), config, (wall_ms, expires_ms))?;
        let policy = Policy {
            horizon_ms: wall_ms.saturating_add_unsigned(config.tombstone_ms),
            expires_ms,
            pinned: producers.bases().collect(),
            map_bytes: self.shared.settings.cleaner_map_bytes / self.shared.settings.shards,
            ..Policy::default()
        };
        let (disk, base) = (log.disk().clone(), log.segment_base(log.start()));
        Some(Order { cleaning, policy, disk, base })
    }

    /// A cleaning that fails has changed nothing, so the broker goes on.
    pub fn cleaned(&mut self, outcome: cleaner::Outcome) {
        let (shared, before) = (self.shared.clone(), self.log().bytes());
        let log = &mut self.partition.log;
        let swapped = match outcome {
            Ok(cleaned) => self.retention.finish(log, cleaned),
            Err((error, base)) => {
                if self.retention.fail(log, base) {
                    let message =
                        format!("{}-{} is no longer compacted: {error}", self.name.0, self.name.1);
                    shared.warn("uncleanable", about(&self.name, json!({})), &message);
                }
                log.discard_cleaned().map(|()| false)
            }
        };
        if self.check(swapped) == Some(true) {
            let after = self.log().bytes();
            let facts = json!({"bytes_before": before, "bytes": after});
            shared.of_partition(
                &self.name,
                "compacted",
                facts,
                &format!("compacted from {before} bytes to {after}"),
            );
            shared.metrics.cleanings.inc();
            shared.witness.iter().for_each(|it| it.of(self.id).unmodelled(Unmodelled::Compacted));
        }
    }

    /// When the back-off ends.
    pub fn fetches_at(&self) -> Option<i64> {
        self.backed_off.map(|it| it.0)
    }

    // ---- The end of a round ----

    fn must_flush(&mut self, now_ms: i64) -> bool {
        let unflushed = self.partition.log.leo().0 - self.partition.log.flushed().0;
        let since = self.unflushed_since_ms.unwrap_or(now_ms);
        self.unflushed_since_ms = (unflushed > 0).then_some(since);
        let is_old = unflushed > 0 && (now_ms - since) as u64 >= self.config.flush_ms;
        is_old || unflushed >= self.config.flush_messages
    }

    /// One flush for all that the round has written: group commit. Returns whether the disk works.
    fn flush_if_due(&mut self, now_ms: i64) -> bool {
        if self.partition.failure.is_none() && self.must_flush(now_ms) {
            let (log, sync) = (&mut self.partition.log, self.shared.sync);
            let flushed = log.start_flush().map_err(|error| error.to_string()).and_then(|flush| {
                let path = log.disk().path(&flush.file);
                sync(&path).map_err(|error| format!("cannot flush {}: {error}", path.display()))?;
                Ok(log.finish_flush(flush))
            });
            self.unflushed_since_ms = None;
            self.partition.failure = flushed.clone().err();
            self.step(
                flushed.map_or(Input::AppendFailed, |upto| Input::Flushed { upto }),
                Payload::None,
            );
        }
        self.partition.failure.is_none()
    }

    /// Flushes if that is due, and then sends what was held back. After a failed write nothing is
    /// sent (D6).
    pub fn release(&mut self, now_ms: i64, mut send: impl FnMut(Outgoing)) -> Result<(), String> {
        if !self.flush_if_due(now_ms) {
            return Err(self.partition.failure.clone().unwrap_or_default());
        }
        let replica = &self.partition.replica;
        let oldest = replica.leader().and_then(|leader| leader.waiting.values().next());
        if oldest.is_some_and(|oldest| oldest.required <= replica.hw()) {
            self.step(Input::CompleteProduces { now_ms }, Payload::None);
        }
        for deletion in std::mem::take(&mut self.deletions) {
            match self.verdict(&deletion, now_ms) {
                Some(outcome) => deletion.slot.fill(outcome),
                None => self.deletions.push(deletion),
            }
        }
        let isr =
            self.partition.replica.leader().map_or(0, |it| it.isr.membership.committed().len());
        let log_start = self.partition.log.start();
        for message in self.held.drain(..) {
            match message {
                Effect::AnswerProduce { request, error, base_offset: offset } => {
                    let outcome =
                        Outcome { offset, log_start: offset.and(Some(log_start)), ..error.into() };
                    self.produces.remove(&request).into_iter().for_each(|slot| slot.fill(outcome));
                }
                Effect::SendAlterPartition(proposal) => {
                    let expands = proposal.isr.len() > isr;
                    send(Outgoing::Proposal(proposal, expands));
                }
                Effect::SendFetch { to, fetch } => {
                    let longest = self.shared.settings.fetch_backoff.as_millis() as i64;
                    let pause = longest.min((1 << self.failed_fetches.min(20)) - 1);
                    self.backed_off = Some((now_ms + pause, to, fetch));
                }
                other => unreachable!("{other:?} is not held back"),
            }
        }
        if let Some((_, to, fetch)) = self.backed_off.take_if(|it| it.0 <= now_ms) {
            send(Outgoing::Fetch(to, fetch));
        }
        Ok(())
    }

    /// Fails the requests that still wait.
    pub fn close(mut self) -> Self {
        self.produces.clear();
        self.deletions.clear();
        self.parked.drain(..).filter_map(|it| it.fetch.upgrade()).for_each(|it| it.release());
        self
    }

    /// The log and its high watermark.
    pub fn for_checkpoint(&mut self) -> (&mut Log<FsDisk>, Offset) {
        (&mut self.partition.log, self.partition.replica.hw())
    }
}
