//! A shard's task: it passes messages and time to the shard, flushes, and sends the shard's output.
//!
//! | file in `worker/` | job |
//! |---|---|
//! | `replicas.rs` | opens and deletes logs to match the metadata |
//! | `strays.rs` | sets aside the logs of unknown topics |
//! | `damage.rs` | keeps damaged logs closed until they are repaired |
//! | `offline.rs` | checks that a leader is alive before a log is dropped |
//! | `chores.rs` | runs the cleaner, checkpoints and the flushes after rolls in the background |
//! | `tombstones.rs` | asks the other replicas before a tombstone is removed |

mod chores;
mod damage;
mod offline;
mod replicas;
mod strays;
mod tombstones;

pub use damage::Damage;
pub use strays::drop_logs;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

use super::error::ServerError;
use super::first_records::FirstRecords;
use super::frames::lock;
use super::link::Link;
use super::metadata::{CheckInputs, Metadata};
use super::responses::Responses;
use super::shared::{Inbox, Mail, Shared};
use super::steps::exchange::Exchange;
use super::steps::fetcher::Answer;
use super::steps::hosted::Hosted;
use super::steps::parts::{Output, Proposal, Round, Share, Ticket, Work};
use super::steps::shard::{self, Config, Shard};
use crate::controller::CheckInput;
use crate::groups;
use crate::replica::io::{AlterPartitionResponse, BrokerState, ReplicaInput};
use crate::storage::data::acknowledged::{Acknowledged, Slot};
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::{Damaged, LogDirs, Opened};
use crate::storage::disk::FsDisk;
use crate::types::{BrokerEpoch, BrokerId, ErrorCode, Offset};
use crate::wire::TopicId;
use crate::witness::PartitionId;
use chores::Cleaner;

/// A round stops reading its inbox after `ROUND` messages or after `ROUND_MS`, so that neither
/// heavy load nor a slow disk delays a response for long.
const ROUND: usize = 256;
const ROUND_MS: i64 = 100;
/// How long a round works on the responses that need flushes.
const SLOW_MS: i64 = 20;

/// The ISR changes of one round, with the number of their shard.
pub type Proposals = (usize, Vec<Proposal>);

/// The broker's data folders, which all shards share.
pub struct Storage {
    /// `None` once all shards have stopped.
    pub dirs: Option<LogDirs>,
    /// The logs found at startup, until their shards take them.
    pub recovered: BTreeMap<TopicPartition, Opened>,
    /// The logs found damaged at startup, until they are repaired, set aside or deleted.
    pub damaged: BTreeMap<TopicPartition, Damaged>,
    /// The logs found at startup that may have missed tombstones which the other replicas have
    /// removed, until they are copied again or are elected.
    pub outdated: BTreeSet<PartitionId>,
    /// The repaired logs whose first records no replica has, until they are opened.
    pub lost_fronts: BTreeSet<PartitionId>,
}

impl Storage {
    pub fn dirs(&mut self) -> &mut LogDirs {
        self.dirs.as_mut().expect("a shard runs")
    }
}

/// The state that all workers of a broker share.
#[derive(Clone)]
pub struct Common {
    pub shared: Arc<Shared>,
    pub epoch: BrokerEpoch,
    pub storage: Arc<Mutex<Storage>>,
    pub acknowledged: Arc<Acknowledged>,
    pub damage: Arc<Damage>,
    /// Whether [`Storage::outdated`] had entries at startup. If not, no shard needs to lock it.
    pub has_outdated_logs: bool,
    pub proposals: UnboundedSender<Proposals>,
    pub checks: UnboundedSender<CheckInputs>,
    pub first_records: UnboundedSender<FirstRecords>,
}

pub struct Worker {
    number: usize,
    common: Common,
    shard: Shard<FsDisk>,
    /// The metadata that was last applied to the partitions.
    metadata: Arc<Metadata>,
    /// Each partition's slot in [`Acknowledged`], where it records the offset up to which it may
    /// have acknowledged records.
    slots: BTreeMap<PartitionId, Slot>,
    /// The open logs whose damage has been reported.
    damaged: BTreeSet<PartitionId>,
    links: BTreeMap<BrokerId, Link>,
    /// These senders are dropped at the end of the round, which tells the fetcher tasks to send
    /// their next requests.
    taken: Vec<oneshot::Sender<()>>,
    /// The number of group requests so far, used as the key in `callers`.
    calls: u64,
    callers: BTreeMap<u64, oneshot::Sender<groups::Outcome>>,
    cleaner: Option<Cleaner>,
    /// The logs whose closed segments need a flush, and whether a task is flushing some.
    unclosed: BTreeSet<PartitionId>,
    is_closing: bool,
    /// The logs that were removed during that task, whose successors it has not flushed.
    replaced: BTreeSet<PartitionId>,
    next_closed: PartitionId,
    /// The fetch responses that need flushes, each with its leader and its frame.
    slow_answers: VecDeque<(BrokerId, Answer, Arc<Vec<u8>>)>,
    is_inquiring: bool,
    offline: offline::Offline,
    /// The replicas that have no log yet. `creations` is how many logs this round may still create.
    uncreated: BTreeSet<PartitionId>,
    creations: usize,
    checkpoint_at: i64,
    /// Each log's start, recovery point and high watermark at the last checkpoint.
    checkpointed: Vec<[Offset; 3]>,
    has_stopped: bool,
}

fn begin_round(shared: &Shared) -> Round<'_> {
    let (now_ms, wall_ms, witness) = (shared.now_ms(), shared.wall_ms(), shared.witness.as_deref());
    Round { now_ms, wall_ms, witness, out: Vec::new() }
}

impl Worker {
    /// Opens the shard's partitions, applies the first metadata as rule BR4 requires, and starts
    /// the task.
    pub async fn start(number: usize, common: Common, inbox: Inbox) -> Result<(), ServerError> {
        let shared = common.shared.clone();
        let settings = &shared.settings;
        let config = Config {
            lag_max_ms: settings.lag_max.as_millis() as i64,
            fetch_backoff_ms: settings.fetch_backoff.as_millis() as i64,
            retention_interval_ms: settings.retention_interval.as_millis() as i64,
            cleaner_backoff_ms: settings.cleaner_backoff.as_millis() as i64,
            cleaner_map_bytes: settings.cleaner_map_bytes / settings.shards,
            groups: settings.groups,
        };
        let mut worker = Self {
            number,
            common,
            shard: Shard::new(config),
            metadata: Arc::default(),
            slots: BTreeMap::new(),
            damaged: BTreeSet::new(),
            links: BTreeMap::new(),
            taken: Vec::new(),
            calls: 0,
            callers: BTreeMap::new(),
            cleaner: None,
            unclosed: BTreeSet::new(),
            is_closing: false,
            next_closed: (TopicId([0; 16]), 0),
            slow_answers: VecDeque::new(),
            replaced: BTreeSet::new(),
            is_inquiring: false,
            offline: offline::Offline::default(),
            uncreated: BTreeSet::new(),
            creations: replicas::CREATIONS,
            checkpoint_at: 0,
            checkpointed: Vec::new(),
            has_stopped: false,
        };
        let mut round = begin_round(&shared);
        worker.drop_damaged_without_topic()?;
        worker.apply_metadata(&mut round).await?;
        worker.end_round(&mut round).await?;
        shared.spawn("shard", worker.run(inbox))
    }

    async fn run(mut self, mut inbox: Inbox) -> Result<(), ServerError> {
        let shared = self.common.shared.clone();
        loop {
            let has_creations = !self.uncreated.is_empty() && self.has_room_for_log();
            let due_ms = if has_creations || !self.slow_answers.is_empty() {
                0
            } else {
                self.shard.due_ms()
            };
            let due = Duration::from_millis(due_ms as u64);
            let first = shared.host.until(due, inbox.recv()).await.flatten();
            let mut round = begin_round(&shared);
            match self.round(first, &mut inbox, &mut round).await {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => {
                    self.cancel_cleaning(|_| true).await;
                    return Ok(());
                }
                Err(failure) => {
                    self.common.acknowledged.revoke();
                    self.cancel_cleaning(|_| true).await;
                    self.abandon(round);
                    return Err(failure);
                }
            }
        }
    }

    async fn round(
        &mut self,
        mut next: Option<Mail>,
        inbox: &mut Inbox,
        round: &mut Round<'_>,
    ) -> Result<ControlFlow<()>, ServerError> {
        let ends_ms = round.now_ms + ROUND_MS;
        for taken in 1.. {
            match next {
                Some(Mail::End) => return Ok(ControlFlow::Break(())),
                Some(mail) => self.take(mail, round).await?,
                None => break,
            }
            self.common.shared.host.settle().await;
            round.now_ms = self.common.shared.now_ms();
            next =
                if taken < ROUND && round.now_ms < ends_ms { inbox.try_recv().ok() } else { None };
            round.wall_ms = self.common.shared.wall_ms();
        }
        self.take_slow_answers(round).await?;
        self.create_more(round).await?;
        self.shard.run_timers(&self.metadata, round);
        self.store_starts()?;
        self.clean_if_due(round.wall_ms)?;
        self.inquire_if_due()?;
        self.probe_if_due()?;
        self.end_round(round).await?;
        self.close_if_due()?;
        self.checkpoint_if_due()?;
        self.common.shared.host.settle().await;
        Ok(ControlFlow::Continue(()))
    }

    /// Fails the pending requests with a storage error. Nothing may be acknowledged after a failure
    /// (rule D6).
    fn abandon(mut self, mut round: Round<'_>) {
        for id in self.shard.ids() {
            self.shard.unhost(id, &mut round);
        }
        let mut post = Post { shared: &self.common.shared, to: BTreeMap::new() };
        for output in round.out {
            if let Output::Outcome((ticket, place), _) = output {
                post.add(ticket, |it| it.fill(place, ErrorCode::KafkaStorageError.into()));
            }
        }
        post.send();
    }

    async fn take(&mut self, mail: Mail, round: &mut Round<'_>) -> Result<(), ServerError> {
        match mail {
            Mail::Metadata if !self.has_stopped => self.apply_metadata(round).await?,
            Mail::Work(ticket, work, frame, sent_ms) => {
                if let Some(work) = shard::unless_overdue(ticket, work, sent_ms, round) {
                    let may_delete = matches!(work, Work::LookUp(_));
                    self.shard.take(ticket, work, &frame.bytes, round);
                    if !may_delete {
                        return Ok(());
                    }
                }
            }
            Mail::Gone(connection) => self.shard.forget(connection),
            Mail::Group(id, question, caller) => {
                self.calls += 1;
                self.callers.insert(self.calls, caller);
                self.shard.ask(id, (self.calls, *question), round);
            }
            Mail::Fetched(from, answers, frame, taken) => {
                // A partition's responses stay in order, as in the model.
                let queued: BTreeSet<_> =
                    self.slow_answers.iter().map(|(_, answer, _)| answer.id).collect();
                let is_slow = |answer: &Answer| {
                    queued.contains(&answer.id)
                        || self
                            .shard
                            .get(answer.id)
                            .is_some_and(|hosted| hosted.may_flush_for(answer))
                };
                let (slow, quick): (Vec<_>, _) = answers.into_iter().partition(is_slow);
                self.shard.fetched(from, quick, &frame, round);
                let frame = Arc::new(frame);
                self.slow_answers
                    .extend(slow.into_iter().map(|answer| (from, answer, frame.clone())));
                self.taken.push(taken);
            }
            Mail::Altered(Proposal { partition, request: proposal, expands }, answer) => {
                let metrics = &self.common.shared.metrics;
                let is_accepted = matches!(answer, AlterPartitionResponse::Accepted { .. });
                if expands { &metrics.isr_expands } else { &metrics.isr_shrinks }
                    .inc_by(is_accepted.into());
                let input = ReplicaInput::alter_partition_answer(round.now_ms, proposal, answer);
                if let Some(hosted) = self.shard.touch(partition) {
                    hosted.step(input, round);
                }
            }
            Mail::Cleaned(id) => self.continue_cleaning(id, round).await?,
            Mail::Compacted(least) => {
                self.is_inquiring = false;
                for (id, upto) in least {
                    self.shard.touch(id).into_iter().for_each(|it| it.compacted_everywhere(upto));
                }
            }
            Mail::Serving(leaders) => self.heal(leaders, round).await?,
            Mail::Repaired(id) => self.reopen(id, round).await?,
            Mail::Closed(closings) => self.end_closing(&closings),
            Mail::Report(reply) => {
                drop(reply.send(self.shard.all().map(|it| it.report()).collect()));
            }
            Mail::Stop { has_resigned: true, reply } if self.is_active() => drop(reply.send(None)),
            Mail::Stop { reply, .. } => drop(reply.send(Some(self.stop(round).await?))),
            Mail::Metadata | Mail::End => {}
        }
        self.store_starts()
    }

    /// Handles a few of the responses that need flushes. After a restart or a change of leaders
    /// there is one for each partition, and the others must not wait for them all.
    async fn take_slow_answers(&mut self, round: &mut Round<'_>) -> Result<(), ServerError> {
        let ends_ms = round.now_ms + SLOW_MS;
        while round.now_ms < ends_ms
            && let Some((from, answer, frame)) = self.slow_answers.pop_front()
        {
            self.shard.fetched(from, vec![answer], &frame, round);
            self.store_starts()?;
            self.common.shared.host.settle().await;
            round.now_ms = self.common.shared.now_ms();
        }
        Ok(())
    }

    fn is_active(&self) -> bool {
        let Common { shared, epoch, .. } = &self.common;
        self.metadata.is(shared.settings.node_id, *epoch, |state| state == BrokerState::Active)
    }

    async fn stop(&mut self, round: &mut Round<'_>) -> Result<Vec<Hosted<FsDisk>>, ServerError> {
        self.cancel_cleaning(|_| true).await;
        self.finish_chores()?;
        self.tell_offline_of_stop(round).await?;
        self.end_round(round).await?;
        self.shard.all().for_each(Hosted::summarize);
        self.links.clear();
        self.uncreated.clear();
        self.has_stopped = true;
        Ok(self.shard.ids().into_iter().filter_map(|id| self.shard.unhost(id, round)).collect())
    }

    // ---- The end of a round ----

    /// Passes on what these replicas have to tell the controller (rules W1 to W4).
    fn send_checks(&self, touched: &[PartitionId]) {
        let mut inputs = CheckInputs::new();
        for &partition in touched {
            let Some(hosted) = self.shard.get(partition) else { continue };
            match CheckInput::of(hosted.replica()) {
                Some(report @ CheckInput::HasRecords { .. }) => {
                    let flushes = hosted.log().flushes_of_front();
                    self.common
                        .first_records
                        .send(FirstRecords { partition, report, flushes })
                        .ok();
                }
                input => inputs.extend(input.map(|input| (partition, input))),
            }
            inputs.extend(hosted.wanted_deletion().map(|input| (partition, input)));
        }
        if !inputs.is_empty() {
            self.common.checks.send(inputs).ok();
        }
    }

    async fn end_round(&mut self, round: &mut Round<'_>) -> Result<(), ServerError> {
        let shared = self.common.shared.clone();
        let news = self.shard.shares(round);
        let touched = self.shard.touched();
        let may_hurry = !touched.iter().any(|id| self.commits_unflushed(*id));
        let (early, late): (Vec<_>, _) =
            news.into_iter().partition(|it| it.is_followers && may_hurry);
        let mut post = Post { shared: &shared, to: BTreeMap::new() };
        post.share(early);
        post.send();
        for (id, flush, path) in self.shard.begin_flushes(round.now_ms) {
            let flushed = shared.host.files().flush(&path);
            let why = |error| format!("cannot flush {}: {error}", path.display());
            shared.host.settle().await;
            self.shard.end_flush((id, flush), flushed.map_err(why), round);
        }
        shared.host.settle().await;
        if let Some(failure) = self.shard.failure().map(|why| ServerError::disk(&why)) {
            self.shard
                .all()
                .filter(|it| it.partition.failure.is_some())
                .for_each(Hosted::summarize);
            return Err(failure);
        }
        // A background flush may have consumed the error that this round's flush should have got.
        if let Some(failure @ ServerError::Disk(_)) = shared.failure() {
            return Err(failure);
        }
        self.note_rolls(&touched);
        self.heed_damage(&touched);
        self.send_checks(&touched);
        self.note_acknowledged(&touched)?;
        shared.host.settle().await;
        round.now_ms = shared.now_ms();
        self.shard.complete(round);
        self.shard.release(round);
        post.share(late);
        self.carry_out(std::mem::take(&mut round.out), &mut post)?;
        self.taken.clear();
        post.send();
        Ok(())
    }

    /// Whether the high watermark covers unflushed records although the log is configured to flush
    /// every write. That happens when the leader is alone in the ISR. Followers must not learn that
    /// high watermark before the flush, because with that setting no power loss may take a
    /// committed record.
    fn commits_unflushed(&self, id: PartitionId) -> bool {
        let Some(hosted) = self.shard.get(id) else { return false };
        hosted.always_flushes() && hosted.replica().hw() > hosted.log().flushed()
    }

    /// Writes these partitions' LEOs to [`Acknowledged`], so that the next startup can tell
    /// whether acknowledged records are missing. This must happen before a leader's responses and a
    /// follower's next fetches are sent.
    fn note_acknowledged(&mut self, touched: &[PartitionId]) -> Result<(), ServerError> {
        for id in touched {
            if let Some((slot, hosted)) = self.slots.get_mut(id).zip(self.shard.touch(*id)) {
                let always_flushes = hosted.always_flushes();
                slot.note(&mut hosted.partition.log, always_flushes)?;
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, outputs: Vec<Output>, post: &mut Post<'_>) -> Result<(), ServerError> {
        let (mut fetches, mut proposals) = (BTreeMap::<BrokerId, Vec<_>>::new(), Vec::new());
        let shared = &self.common.shared;
        for output in outputs {
            match output {
                Output::Outcome((ticket, place), outcome) => {
                    post.add(ticket, |exchange| exchange.fill(place, outcome));
                }
                Output::Reply(call, reply) => {
                    if let Some(caller) = self.callers.remove(&call) {
                        drop(caller.send(*reply));
                    }
                }
                Output::Fetch(to, id, fetch) => fetches.entry(to).or_default().push((id, fetch)),
                Output::Proposal(proposal) => proposals.push(proposal),
                Output::Event(event) => shared.note(&event),
            }
        }
        if !proposals.is_empty() {
            drop(self.common.proposals.send((self.number, proposals)));
        }
        for (leader, fetches) in fetches {
            let link = match self.links.entry(leader) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(Link::start(shared, self.number, leader)?),
            };
            link.send(fetches);
        }
        Ok(())
    }
}

/// Collects results by connection, so that each connection sends its responses together.
struct Post<'a> {
    shared: &'a Shared,
    /// The value is `None` for a closed connection.
    to: BTreeMap<u64, Option<Arc<Responses>>>,
}

impl Post<'_> {
    fn add(&mut self, Ticket { connection, request }: Ticket, add: impl FnOnce(&mut Exchange)) {
        let find = || lock(&self.shared.connections).get(&connection).cloned();
        if let Some(responses) = self.to.entry(connection).or_insert_with(find) {
            responses.update(request, add);
        }
    }

    fn share(&mut self, shares: Vec<Share>) {
        for share in shares {
            self.add(share.ticket, |exchange| exchange.add(share));
        }
    }

    fn send(&mut self) {
        std::mem::take(&mut self.to).into_values().flatten().for_each(|it| it.send());
    }
}
