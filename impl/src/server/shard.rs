//! A shard: the one thread that steps some of the broker's partitions.
//!
//! It works in rounds: all jobs that are waiting, the timers, and then for each partition that was
//! touched its parked fetches, one flush, and its responses.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;

use super::ServerError;
use super::cleaner::Cleaner;
use super::coordinator::{Coordinator, OFFSETS_TOPIC, Question};
use super::fetcher::{Fetcher, Response};
use super::hosted::{Hosted, Lookup, Outgoing, Produce, Report};
use super::metadata::{Metadata, Topic};
use super::settings::Cleanup;
use super::shared::{Shared, lock};
use super::waiting::{Slot, Visit};
use crate::controller::Controller;
use crate::data::layout::TopicPartition;
use crate::data::{LogDirs, Opened};
use crate::partition::{Partition, Payload};
use crate::replica;
use crate::replica::io::{AlterPartitionRequest, AlterPartitionResponse, FetchRequest, Input};
use crate::types::{BrokerEpoch, BrokerId, ErrorCode, Offset};
use crate::witness::PartitionId;

/// How often timeouts and lost proposals are looked for.
const TICK_MS: i64 = 50;

/// The most jobs in a round, so that a flood delays no response for long.
const ROUND: usize = 256;

pub enum Job {
    /// The metadata has changed.
    Metadata,
    Produce(Vec<(PartitionId, Produce)>),
    /// With each partition's place in the response.
    Fetch(Visit, Vec<(PartitionId, usize, FetchRequest)>),
    LookUp(Vec<(PartitionId, Lookup, Slot)>),
    Group(PartitionId, Box<Question>),
    Fetched(Response),
    Altered(Proposal, AlterPartitionResponse),
    /// The shard's cleaner has ended.
    Cleaned(PartitionId),
    Report(Sender<Vec<Report>>),
    Stop,
}

/// An ISR change on its way to the quorum.
pub struct Proposal {
    pub shard: usize,
    pub partition: PartitionId,
    pub request: AlterPartitionRequest,
    pub expands: bool,
}

/// The broker's data folders, which all shards share.
pub struct Storage {
    /// `None` once all shards have ended.
    pub dirs: Option<LogDirs>,
    /// The logs that the start has found, until their shards take them.
    pub recovered: BTreeMap<TopicPartition, Opened>,
}

impl Storage {
    fn dirs(&mut self) -> &mut LogDirs {
        self.dirs.as_mut().expect("a shard runs")
    }
}

/// A partition with its groups, or what their members are told.
type Coordinating<'a> = Result<(&'a mut Coordinator, &'a mut Hosted), ErrorCode>;

pub struct Shard {
    number: usize,
    epoch: BrokerEpoch,
    shared: Arc<Shared>,
    storage: Arc<Mutex<Storage>>,
    proposals: Sender<Vec<Proposal>>,
    /// What the partitions have been told.
    metadata: Arc<Metadata>,
    hosted: BTreeMap<PartitionId, Hosted>,
    coordinators: BTreeMap<PartitionId, Coordinator>,
    fetchers: BTreeMap<BrokerId, Fetcher>,
    cleaner: Option<Cleaner>,
    /// The partitions that the cleaner has yet to look at in this turn.
    uncleaned: Vec<PartitionId>,
    touched: BTreeSet<PartitionId>,
    /// Dropped at the end of the round, which lets their fetchers go on.
    responses: Vec<Sender<()>>,
    tick_at: i64,
    lag_check_at: i64,
    retention_at: i64,
    cleaning_at: i64,
    checkpoint_at: i64,
    /// Each log's start, recovery point and high watermark at the last checkpoint.
    checkpointed: Vec<[Offset; 3]>,
}

impl Shard {
    /// Opens its partitions and gives them their first metadata, as B4 wants it.
    pub fn open(
        number: usize,
        epoch: BrokerEpoch,
        shared: &Arc<Shared>,
        storage: &Arc<Mutex<Storage>>,
        proposals: &Sender<Vec<Proposal>>,
    ) -> Result<Self, ServerError> {
        let mut opened = Self {
            number,
            epoch,
            shared: shared.clone(),
            storage: storage.clone(),
            proposals: proposals.clone(),
            metadata: Arc::default(),
            hosted: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            fetchers: BTreeMap::new(),
            cleaner: None,
            uncleaned: Vec::new(),
            touched: BTreeSet::new(),
            responses: Vec::new(),
            tick_at: 0,
            lag_check_at: 0,
            retention_at: shared.settings.retention_interval.as_millis() as i64,
            cleaning_at: shared.settings.cleaner_backoff.as_millis() as i64,
            checkpoint_at: 0,
            checkpointed: Vec::new(),
        };
        opened.apply_metadata()?;
        Ok(opened)
    }

    /// Returns its partitions when it is told to stop.
    pub fn run(mut self, inbox: &Receiver<Job>) -> Result<Vec<Hosted>, ServerError> {
        loop {
            let idle_ms = (self.tick_at - self.shared.now_ms()).max(0) as u64;
            let first = inbox.recv_timeout(Duration::from_millis(idle_ms)).ok();
            for job in first.into_iter().chain(inbox.try_iter()).take(ROUND) {
                if matches!(job, Job::Stop) {
                    self.cleaner = None;
                    self.end_round()?;
                    return Ok(self.hosted.into_values().map(Hosted::close).collect());
                }
                self.take(job)?;
            }
            self.run_timers()?;
            self.end_round()?;
            self.checkpoint_if_due()?;
        }
    }

    /// A request for a partition that is not here is dropped, and so gets NOT_LEADER_OR_FOLLOWER.
    fn take(&mut self, job: Job) -> Result<(), ServerError> {
        let now_ms = self.shared.now_ms();
        match job {
            Job::Metadata => self.apply_metadata()?,
            Job::Produce(parts) => {
                for (id, produce) in parts {
                    self.with(id, |hosted| hosted.produce(produce, now_ms));
                }
            }
            Job::Fetch(Visit(ref fetch), parts) => {
                for (id, place, wanted) in parts {
                    if !self.with(id, |hosted| hosted.fetch(fetch, place, wanted, now_ms)) {
                        fetch.put(place, ErrorCode::NotLeaderOrFollower.into());
                    }
                }
            }
            Job::LookUp(parts) => {
                for (id, lookup, slot) in parts {
                    self.with(id, |hosted| hosted.look_up(lookup, slot, now_ms));
                }
            }
            Job::Group(id, question) => match (self.shared.wall_ms(), self.coordinator(id)?) {
                (wall_ms, Ok((groups, hosted))) => groups.ask(hosted, *question, (now_ms, wall_ms)),
                (_, Err(error)) => drop(question.reply.send(Err(error))),
            },
            Job::Fetched(Response { from, frame, answers, taken }) => {
                for answer in answers {
                    self.with(answer.id, |hosted| hosted.fetched(from, answer, &frame, now_ms));
                }
                self.responses.push(taken);
            }
            Job::Altered(Proposal { partition, request: proposal, expands, .. }, answer) => {
                let metrics = &self.shared.metrics;
                let is_accepted = matches!(answer, AlterPartitionResponse::Accepted { .. });
                if expands { &metrics.isr_expands } else { &metrics.isr_shrinks }
                    .inc_by(is_accepted.into());
                let input = Input::AlterPartitionAnswer { now_ms, proposal, answer };
                self.with(partition, |hosted| _ = hosted.step(input, Payload::None));
            }
            Job::Cleaned(id) => {
                let cleaner = self.cleaner.take_if(|it| it.partition == id);
                if let Some(outcome) = cleaner.and_then(Cleaner::outcome) {
                    self.with(id, |hosted| hosted.cleaned(outcome));
                }
            }
            Job::Report(reply) => {
                drop(reply.send(self.hosted.values().map(Hosted::report).collect()));
            }
            Job::Stop => {}
        }
        Ok(())
    }

    /// Returns whether the partition is here.
    fn with(&mut self, id: PartitionId, work: impl FnOnce(&mut Hosted)) -> bool {
        let Some(hosted) = self.hosted.get_mut(&id) else { return false };
        work(hosted);
        self.touched.insert(id);
        true
    }

    /// The groups of a partition of `__consumer_offsets`, while this broker can write to it.
    fn coordinator(&mut self, id: PartitionId) -> Result<Coordinating<'_>, ServerError> {
        let Some(hosted) = self.hosted.get_mut(&id) else {
            return Ok(Err(ErrorCode::NotCoordinator));
        };
        let epoch = hosted.writable_epoch();
        let known = self.coordinators.remove(&id).filter(|it| Ok(it.epoch) == epoch);
        let coordinator = match (known, epoch) {
            (Some(known), _) => Some(known),
            (None, Ok(epoch)) => Coordinator::load(hosted, epoch, &self.shared)?,
            (_, Err(ErrorCode::NotEnoughReplicas)) => {
                return Ok(Err(ErrorCode::CoordinatorNotAvailable));
            }
            (_, Err(_)) => return Ok(Err(ErrorCode::NotCoordinator)),
        };
        self.touched.insert(id);
        let kept = coordinator.map(|it| self.coordinators.entry(id).or_insert(it));
        Ok(kept.map(|it| (it, hosted)).ok_or(ErrorCode::CoordinatorLoadInProgress))
    }

    // ---- Metadata ----

    /// M6: takes the newest metadata, whatever came between.
    fn apply_metadata(&mut self) -> Result<(), ServerError> {
        let new = self.shared.metadata();
        let old = std::mem::replace(&mut self.metadata, new.clone());
        if Arc::ptr_eq(&old, &new) {
            return Ok(());
        }
        if old.topics().any(|topic| new.topic(topic.id).is_none()) {
            let gone = self.hosted.iter().filter(|(id, _)| new.topic(id.0).is_none());
            let names: Vec<_> = gone.map(|(_, hosted)| hosted.name.clone()).collect();
            self.cleaner.take_if(|it| new.topic(it.partition.0).is_none());
            self.hosted.retain(|id, _| new.topic(id.0).is_some());
            lock(&self.storage).dirs().remove(&names)?;
        }
        for topic in new.topics() {
            let before = old.topic(topic.id);
            if before.is_none_or(|before| !Arc::ptr_eq(before, topic)) {
                self.apply_topic(before, topic)?;
            }
        }
        Ok(())
    }

    fn apply_topic(
        &mut self,
        before: Option<&Arc<Topic>>,
        topic: &Topic,
    ) -> Result<(), ServerError> {
        let me = self.shared.settings.node_id;
        for (id, controller) in topic.partition_ids().zip(&topic.partitions) {
            if self.shared.shard_of(topic, id.1) != self.number {
                continue;
            }
            let has_replica = |it: &Controller| it.partition().replicas.contains(&me);
            let known = before.and_then(|before| before.partition(id.1));
            if topic.config.cleanup != Cleanup::Delete && may_have_been_away(me, known, controller)
            {
                self.unhost(id, topic, "is being added, and copies the log anew")?;
            }
            if has_replica(controller) && !self.hosted.contains_key(&id) {
                let hosted = self.host(id, topic)?;
                self.hosted.insert(id, hosted);
            }
            let (now_ms, image) = (self.shared.now_ms(), controller.image());
            let is_here = self.with(id, |hosted| {
                hosted.configure(topic.config);
                if known.is_none_or(|known| known.image() != image) {
                    hosted.step(Input::Metadata { now_ms, image }, Payload::None);
                }
            });
            if let Some(known) = known.filter(|_| is_here) {
                self.shared.of_change(topic, id.1, known, controller);
            }
            if !has_replica(controller) && known.is_none_or(has_replica) {
                self.unhost(id, topic, "has no replica any more, and has deleted its log")?;
            }
        }
        Ok(())
    }

    /// J9: the log of a replica that was moved away goes, also if this broker was down then.
    fn unhost(&mut self, id: PartitionId, topic: &Topic, why: &str) -> Result<(), ServerError> {
        let name = &(topic.name.to_string(), id.1);
        self.cleaner.take_if(|it| it.partition == id);
        self.coordinators.remove(&id);
        let (was_hosted, mut storage) =
            (self.hosted.remove(&id).map(Hosted::close).is_some(), lock(&self.storage));
        if was_hosted || storage.recovered.remove(name).is_some() {
            storage.dirs().remove(std::slice::from_ref(name))?;
            self.shared.of_partition(
                name,
                "replica-removed",
                json!({}),
                &format!("this broker {why}"),
            );
        }
        Ok(())
    }

    fn host(&self, id: PartitionId, topic: &Topic) -> Result<Hosted, ServerError> {
        let name = (topic.name.to_string(), id.1);
        let (settings, mut storage) = (&self.shared.settings, lock(&self.storage));
        let (log, hw) = match storage.recovered.remove(&name) {
            Some(found) if found.topic_id == Some(id.0) => (found.log, Some(found.high_watermark)),
            found => {
                if found.is_some() {
                    // Its topic was deleted and created anew while this broker registered.
                    storage.dirs().remove(std::slice::from_ref(&name))?;
                }
                (storage.dirs().create(&name, id.0)?, None)
            }
        };
        let config = replica::Config {
            broker_epoch: self.epoch,
            lag_max_ms: settings.lag_max.as_millis() as i64,
            fetch_max_bytes: settings.fetch_max_bytes,
        };
        drop(storage);
        let partition = Partition::new(settings.node_id, config, log, hw);
        Ok(Hosted::new(id, partition, topic, &self.shared)?)
    }

    // ---- Timers ----

    fn run_timers(&mut self) -> Result<(), ServerError> {
        let now_ms = self.shared.now_ms();
        if now_ms < self.tick_at {
            return Ok(());
        }
        // S1: twice in each lag time, as in Kafka.
        let (checks_lag, period) = (now_ms >= self.lag_check_at, self.shared.settings.lag_max / 2);
        if checks_lag {
            self.lag_check_at = now_ms + period.as_millis() as i64;
        }
        self.tick_at = self.lag_check_at.min(now_ms + TICK_MS);
        for (id, hosted) in &mut self.hosted {
            if hosted.tick(now_ms, checks_lag) {
                self.touched.insert(*id);
            } else if let Some(at) = hosted.fetches_at() {
                self.tick_at = self.tick_at.min(at);
            }
        }
        let wall_ms = self.shared.wall_ms();
        if now_ms >= self.retention_at {
            self.retention_at = now_ms + self.shared.settings.retention_interval.as_millis() as i64;
            for (id, hosted) in &mut self.hosted {
                hosted.apply_retention(wall_ms);
                self.touched.insert(*id);
            }
        }
        self.clean_if_due(now_ms, wall_ms)?;
        let metadata = self.metadata.clone();
        for id in metadata.topic_named(OFFSETS_TOPIC).into_iter().flat_map(|it| it.partition_ids())
        {
            if let Ok((coordinator, hosted)) = self.coordinator(id)? {
                coordinator.tick(hosted, &metadata, (now_ms, wall_ms));
            }
        }
        Ok(())
    }

    /// Each partition has its turn, and then the cleaner pauses.
    fn clean_if_due(&mut self, now_ms: i64, wall_ms: i64) -> Result<(), ServerError> {
        if self.uncleaned.is_empty() && now_ms >= self.cleaning_at {
            self.cleaning_at = now_ms + self.shared.settings.cleaner_backoff.as_millis() as i64;
            self.uncleaned.extend(self.hosted.keys());
        }
        while self.cleaner.is_none()
            && let Some(id) = self.uncleaned.pop()
        {
            let image = self.metadata.topic(id.0).and_then(|it| it.partition(id.1));
            let is_whole =
                image.is_some_and(|it| it.partition().isr.len() == it.partition().replicas.len());
            let mut order = None;
            self.with(id, |hosted| order = hosted.plan_cleaning(wall_ms, is_whole));
            let start = |order| Cleaner::start(&self.shared, self.number, id, order);
            self.cleaner = order.map(start).transpose()?;
        }
        Ok(())
    }

    /// D1. The flushes take long beside a busy log, so another thread writes it. Only a log that
    /// was truncated must stand still meanwhile, to drop its notes.
    fn checkpoint_if_due(&mut self) -> Result<(), ServerError> {
        let now_ms = self.shared.now_ms();
        if now_ms < self.checkpoint_at {
            return Ok(());
        }
        let Ok(mut storage) = self.storage.try_lock() else { return Ok(()) };
        self.checkpoint_at = now_ms + self.shared.settings.checkpoint_interval.as_millis() as i64;
        let truncated = self.hosted.values_mut().map(|it| std::mem::take(&mut it.was_truncated));
        let has_notes = truncated.filter(|was| *was).count() > 0;
        let mut logs: Vec<_> = self.hosted.values_mut().map(Hosted::for_checkpoint).collect();
        let offsets = logs.iter().map(|(log, hw)| [log.start(), log.flushed(), *hw]).collect();
        let is_news = std::mem::replace(&mut self.checkpointed, offsets) != self.checkpointed;
        if has_notes {
            storage.dirs().checkpoint(&mut logs)?;
        } else if is_news {
            storage.dirs().stage(&mut logs);
            let storage = self.storage.clone();
            self.shared.spawn("checkpoint", move |_| {
                Ok(lock(&storage).dirs.iter_mut().try_for_each(|it| it.checkpoint(&mut []))?)
            })?;
        }
        Ok(())
    }

    // ---- The end of a round ----

    fn end_round(&mut self) -> Result<(), ServerError> {
        let (touched, now_ms) = (std::mem::take(&mut self.touched), self.shared.now_ms());
        // Followers first, so that they write while this broker flushes.
        let mut changed = Vec::new();
        for id in &touched {
            self.hosted.get_mut(id).into_iter().for_each(|hosted| hosted.reread(&mut changed));
        }
        changed.dedup_by(|one, other| Arc::ptr_eq(one, other));
        for fetch in changed {
            fetch.wake();
        }

        let (mut fetches, mut proposals) = (BTreeMap::<BrokerId, Vec<_>>::new(), Vec::new());
        for id in touched {
            let Some(hosted) = self.hosted.get_mut(&id) else { continue };
            let released = hosted.release(now_ms, |outgoing| match outgoing {
                Outgoing::Fetch(to, fetch) => fetches.entry(to).or_default().push((id, fetch)),
                Outgoing::Proposal(request, expands) => {
                    proposals.push(Proposal {
                        shard: self.number,
                        partition: id,
                        request,
                        expands,
                    });
                }
            });
            released.map_err(|why| ServerError::disk(&why))?;
            if self.coordinators.get_mut(&id).is_some_and(|it| !it.release()) {
                self.coordinators.remove(&id);
            }
            self.tick_at = self.tick_at.min(hosted.fetches_at().unwrap_or(i64::MAX));
        }
        if !proposals.is_empty() {
            drop(self.proposals.send(proposals));
        }
        for (leader, fetches) in fetches {
            let link = match self.fetchers.entry(leader) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Fetcher::start(&self.shared, self.number, leader)?)
                }
            };
            link.send(fetches);
        }
        self.responses.clear();
        Ok(())
    }
}

/// Whether this broker may have been removed and put back since it last looked, which begins a
/// leader epoch. No tombstone has waited for it meanwhile, so a compacted log must not be kept.
///
/// Nothing counts on that log: the leader has not heard from this broker in its epoch, or at a
/// start not under its broker epoch, so no proposal to add it can succeed.
fn may_have_been_away(me: BrokerId, known: Option<&Controller>, now: &Controller) -> bool {
    let it = now.partition();
    now.reassignment().adding.contains(&me)
        && !(it.isr.contains(&me) || it.elr.contains(&me) || it.leader.is_none())
        && known.is_none_or(|known| known.partition().leader_epoch != it.leader_epoch)
}
