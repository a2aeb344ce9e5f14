//! A shard's task: it passes messages and time to the shard, flushes, and sends the shard's output.
//!
//! The shard does not wait for anything, so the `Worker` does that for it. In each round it handles
//! its `Mail`, runs the timers, flushes, and only then sends responses.
//!
//! | file in `worker/` | job |
//! |---|---|
//! | `replicas.rs` | opens and deletes logs to match the metadata |
//! | `strays.rs` | sets aside the logs of unknown topics |
//! | `damage.rs` | keeps damaged logs closed until they are repaired |
//! | `scrub.rs` | reads a log for damage before a reassignment relies on it |
//! | `offline.rs` | checks that a leader is alive before a log is dropped |
//! | `background.rs` | runs the cleaner, checkpoints and the flushes after rolls |
//! | `tombstones.rs` | asks the other replicas before a tombstone is removed |
//! | `producers.rs` | asks another replica for missing producer state |

mod background;
mod damage;
mod offline;
mod producers;
mod replicas;
mod scrub;
mod strays;
mod tombstones;

pub use damage::Damage;
pub use producers::ProducersRequest;
pub use strays::{UnknownLog, drop_logs};

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

use super::first_records::FirstRecords;
use super::link::Link;
use crate::controller::CheckInput;
use crate::groups;
use crate::process_log::PartitionId;
use crate::replica::io::{AlterPartitionResponse, BrokerState, ReplicaInput};
use crate::server::error::ServerError;
use crate::server::metadata::{CheckInputs, Metadata};
use crate::server::shared::frames::lock;
use crate::server::shared::responses::Responses;
use crate::server::shared::{Inbox, Mail, Shared};
use crate::server::steps::exchange::Exchange;
use crate::server::steps::fetcher::Answer;
use crate::server::steps::hosted::Hosted;
use crate::server::steps::parts::{FetchUpdate, Output, Proposal, Round, Ticket, Work};
use crate::server::steps::shard::{self, Config, Shard};
use crate::storage::data::acknowledged::{Acknowledged, Slot};
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::{Damaged, LogDirs, Opened};
use crate::storage::disk::FsDisk;
use crate::types::{BrokerEpoch, BrokerId, ErrorCode};
use crate::wire::TopicId;
use background::Cleaner;

/// A round stops reading its inbox after this many messages or after [`ROUND_MS`], so that neither
/// heavy load nor a slow disk delays a response for long.
const ROUND_MESSAGES: usize = 256;
const ROUND_MS: i64 = 100;
/// How long a round works on the fetch responses that need flushes.
const SLOW_MS: i64 = 20;

/// The ISR changes that a shard proposes in one round.
pub struct Proposals {
    pub shard: usize,
    pub proposals: Vec<Proposal>,
}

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
    /// The notes in shared memory of how far each log may have acknowledged records.
    pub acknowledged: Arc<Acknowledged>,
    pub damage: Arc<Damage>,
    /// Whether [`Storage::outdated`] had entries at startup. If not, no shard needs to lock it.
    pub has_outdated_logs: bool,
    /// The queue of the task that proposes ISR changes to the quorum.
    pub proposals: UnboundedSender<Proposals>,
    /// The queue of the task that passes the replicas' other reports to the controller.
    pub checks: UnboundedSender<CheckInputs>,
    /// The queue of the task that flushes a partition's first records before they are reported.
    pub first_records: UnboundedSender<FirstRecords>,
}

/// One partition's part of a fetch response, which is handled later because it may need a flush.
struct SlowAnswer {
    leader: BrokerId,
    answer: Answer,
    /// The whole response, which holds the answer's batches.
    frame: Arc<Vec<u8>>,
}

pub struct Worker {
    /// The shard's number.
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
    has_stopped: bool,

    /// The connection to each leader from which this shard fetches.
    links: BTreeMap<BrokerId, Link>,
    /// These senders are dropped at the end of the round, which tells the fetcher tasks to send
    /// their next requests.
    waiting_fetchers: Vec<oneshot::Sender<()>>,
    slow_answers: VecDeque<SlowAnswer>,

    /// The number of group requests so far, used as the key in `callers`.
    calls: u64,
    callers: BTreeMap<u64, oneshot::Sender<groups::Outcome>>,

    /// The compaction that is under way.
    cleaner: Option<Cleaner>,
    /// Whether a task is asking the other replicas how far they have compacted.
    is_inquiring: bool,
    search: producers::Search,
    scrubs: scrub::Scrubs,

    /// The logs whose closed segments need a flush.
    unclosed: BTreeSet<PartitionId>,
    /// Whether a task is flushing closed segments.
    is_closing: bool,
    /// The partitions whose logs were removed while that task ran. Its result does not apply to a
    /// new log of such a partition.
    replaced: BTreeSet<PartitionId>,
    /// The partition at which the next such task begins.
    next_closed: PartitionId,

    /// The replicas that wait for their leader to respond before they drop their logs.
    offline: offline::Offline,
    /// The replicas that have no log yet.
    uncreated: BTreeSet<PartitionId>,
    /// How many logs this round may still create.
    creations_left: usize,

    checkpoint_due_ms: i64,
}

fn begin_round(shared: &Shared) -> Round<'_> {
    Round {
        now_ms: shared.now_ms(),
        wall_ms: shared.wall_ms(),
        recorder: shared.recorder.as_deref(),
        out: Vec::new(),
    }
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
            producer_expiration_ms: settings.producer_expiration.as_millis() as i64,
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
            waiting_fetchers: Vec::new(),
            calls: 0,
            callers: BTreeMap::new(),
            cleaner: None,
            unclosed: BTreeSet::new(),
            is_closing: false,
            next_closed: (TopicId([0; 16]), 0),
            slow_answers: VecDeque::new(),
            replaced: BTreeSet::new(),
            is_inquiring: false,
            search: producers::Search::default(),
            scrubs: scrub::Scrubs::default(),
            offline: offline::Offline::default(),
            uncreated: BTreeSet::new(),
            creations_left: replicas::CREATIONS,
            checkpoint_due_ms: 0,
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
        let pulse = &shared.health.pulses[self.number];
        shared.host.attach(pulse);
        loop {
            // Work that the last round has left over does not wait for a message or a timer. A
            // deadline of 0 has always passed.
            let can_create_logs = !self.uncreated.is_empty() && self.has_room_for_log();
            let has_leftovers =
                can_create_logs || !self.slow_answers.is_empty() || self.scrubs.has_work();
            let due_ms = if has_leftovers { 0 } else { self.shard.due_ms() };
            let due = Duration::from_millis(due_ms as u64);
            let first = shared.host.until(due, inbox.recv()).await.flatten();

            let _at_work = pulse.begin_work();
            let mut round = begin_round(&shared);
            match self.round(first, &mut inbox, &mut round).await {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => {
                    self.cancel_any_cleaning().await;
                    return Ok(());
                }
                Err(failure) => {
                    // After a failed write, the page cache may hold data that never reaches the
                    // disk. So withdraw the notes by which the next startup would trust the logs.
                    self.common.acknowledged.revoke();
                    self.cancel_any_cleaning().await;
                    self.abandon(round);
                    return Err(failure);
                }
            }
        }
    }

    /// Runs one round, starting with the message `next` if there is one. Returns `Break` when the
    /// task must end.
    async fn round(
        &mut self,
        mut next: Option<Mail>,
        inbox: &mut Inbox,
        round: &mut Round<'_>,
    ) -> Result<ControlFlow<()>, ServerError> {
        // Handle the messages, until the inbox is empty or the round has had its share.
        let ends_ms = round.now_ms + ROUND_MS;
        for handled in 1.. {
            match next {
                Some(Mail::End) => return Ok(ControlFlow::Break(())),
                Some(mail) => self.handle(mail, round).await?,
                None => break,
            }
            self.end_step().await;

            round.now_ms = self.common.shared.now_ms();
            let may_continue = handled < ROUND_MESSAGES && round.now_ms < ends_ms;
            next = if may_continue { inbox.try_recv().ok() } else { None };
            round.wall_ms = self.common.shared.wall_ms();
        }

        // Do the work that is due: queued fetch responses, the creation of logs, a scrub, and the
        // timers. Then make any log start durable that they have advanced.
        self.handle_slow_answers(round).await?;
        self.create_more(round).await?;
        self.scrub();
        self.shard.run_timers(&self.metadata, round);
        self.store_starts()?;

        // Start the background tasks that are due: a compaction, asking the other replicas how far
        // they have compacted, and asking whether a leader is alive before a log is dropped.
        self.clean_if_due(round.wall_ms)?;
        self.inquire_if_due()?;
        self.probe_if_due()?;

        // Flush and respond. Closed segments and checkpoints are flushed afterwards.
        self.end_round(round).await?;
        self.close_if_due()?;
        self.checkpoint_if_due()?;
        self.end_step().await;
        Ok(ControlFlow::Continue(()))
    }

    /// Fails the pending requests with a storage error. Nothing may be acknowledged after a failure
    /// (rule D6).
    fn abandon(mut self, mut round: Round<'_>) {
        for id in self.shard.ids() {
            self.shard.unhost(id, &mut round);
        }

        let mut outbox = Outbox::new(&self.common.shared);
        for output in round.out {
            if let Output::Outcome((ticket, position), _) = output {
                outbox.add(ticket, |exchange| {
                    exchange.fill(position, ErrorCode::KafkaStorageError.into());
                });
            }
        }
        outbox.send();
    }

    /// Handles one message, and then stores any log start that it has advanced.
    async fn handle(&mut self, mail: Mail, round: &mut Round<'_>) -> Result<(), ServerError> {
        match mail {
            Mail::Metadata if !self.has_stopped => self.apply_metadata(round).await?,
            Mail::Work { ticket, work, frame, queued_ms } => {
                // A produce that has timed out in the queue is rejected, and gives `None`.
                if let Some(work) = shard::unless_overdue(ticket, work, queued_ms, round) {
                    let may_delete = matches!(work, Work::LookUp(_));
                    self.shard.take(ticket, work, &frame.bytes, round);
                    // Only a deletion of records, which is a lookup, can advance a log start.
                    if !may_delete {
                        return Ok(());
                    }
                }
            }
            Mail::Gone(connection) => self.shard.forget(connection),
            Mail::Group(id, question, caller) => {
                self.calls += 1;
                self.callers.insert(self.calls, caller);
                self.shard.ask(id, self.calls, *question, round);
            }
            Mail::Fetched { leader, answers, frame, handled } => {
                self.on_fetch_response(leader, answers, frame, round);
                self.waiting_fetchers.push(handled);
            }
            Mail::Altered(proposal, answer) => {
                self.on_alter_partition_response(proposal, answer, round);
            }
            // The next five messages are the results of background tasks: the cleaner, the question
            // of how far the other replicas have compacted, the probe of leaders before a log is
            // dropped, the repair of a damaged log, and the flush of closed segments.
            Mail::Cleaned(id) => self.continue_cleaning(id, round).await?,
            Mail::Compacted(offsets) => {
                self.is_inquiring = false;
                for (id, upto) in offsets {
                    if let Some(hosted) = self.shard.touch(id) {
                        hosted.compacted_everywhere(upto);
                    }
                }
            }
            Mail::Serving(leaders) => self.end_probe(leaders, round).await?,
            Mail::Repaired(id) => self.reopen(id, round).await?,
            Mail::Closed(closings) => self.end_closing(&closings),
            Mail::Producers(response) => self.learn_producers(response, round.now_ms),
            Mail::ProducersQuery(id, query, reply) => {
                drop(reply.send(self.shard.get(id).and_then(|hosted| hosted.producers_for(query))));
            }
            Mail::Report(reply) => drop(reply.send(self.reports())),
            // The broker was unfenced after its resignation, and must resign again.
            Mail::Stop { has_resigned: true, reply } if self.is_active() => drop(reply.send(None)),
            Mail::Stop { reply, .. } => {
                let partitions = self.stop(round).await?;
                drop(reply.send(Some(partitions)));
            }
            // A stopped shard ignores metadata, and `round` has handled `End`.
            Mail::Metadata | Mail::End => {}
        }
        self.store_starts()
    }

    /// Applies a leader's fetch response, except for the answers that may need a flush. Those are
    /// queued.
    fn on_fetch_response(
        &mut self,
        leader: BrokerId,
        answers: Vec<Answer>,
        frame: Vec<u8>,
        round: &mut Round<'_>,
    ) {
        // An answer also waits behind a queued one of its partition, so that a partition's
        // responses stay in order, as in the model.
        let queued: BTreeSet<_> = self.slow_answers.iter().map(|slow| slow.answer.id).collect();
        let is_slow = |answer: &Answer| {
            queued.contains(&answer.id)
                || self.shard.get(answer.id).is_some_and(|hosted| hosted.may_flush_for(answer))
        };
        let (slow, quick): (Vec<_>, _) = answers.into_iter().partition(is_slow);
        self.shard.fetched(leader, quick, &frame, round);

        let frame = Arc::new(frame);
        for answer in slow {
            self.slow_answers.push_back(SlowAnswer { leader, answer, frame: frame.clone() });
        }
    }

    /// Passes the controller's response to an ISR proposal to the replica that made it.
    fn on_alter_partition_response(
        &mut self,
        proposal: Proposal,
        answer: AlterPartitionResponse,
        round: &mut Round<'_>,
    ) {
        let Proposal { partition, request, expands } = proposal;
        if matches!(answer, AlterPartitionResponse::Accepted { .. }) {
            let metrics = &self.common.shared.metrics;
            let counter = if expands { &metrics.isr_expands } else { &metrics.isr_shrinks };
            counter.inc();
        }

        let input = ReplicaInput::alter_partition_answer(round.now_ms, request, answer);
        if let Some(hosted) = self.shard.touch(partition) {
            hosted.step(input, round);
        }
    }

    /// Handles a few of the responses that need flushes. After a restart or a change of leaders
    /// there is one for each partition, and the others must not wait for them all.
    async fn handle_slow_answers(&mut self, round: &mut Round<'_>) -> Result<(), ServerError> {
        let ends_ms = round.now_ms + SLOW_MS;
        while round.now_ms < ends_ms
            && let Some(SlowAnswer { leader, answer, frame }) = self.slow_answers.pop_front()
        {
            self.shard.fetched(leader, vec![answer], &frame, round);
            self.store_starts()?;
            self.end_step().await;
            round.now_ms = self.common.shared.now_ms();
        }
        Ok(())
    }

    /// Shows the watchdog that the shard makes progress. In a simulation it first waits out the
    /// step's disk calls.
    async fn end_step(&mut self) {
        let shared = &self.common.shared;
        shared.host.settle().await;
        shared.health.pulses[self.number].beat();
    }

    fn is_active(&self) -> bool {
        let Common { shared, epoch, .. } = &self.common;
        self.metadata.is(shared.settings.node_id, *epoch, |state| state == BrokerState::Active)
    }

    /// Completes the shard's work for a shutdown, and gives up its partitions.
    async fn stop(&mut self, round: &mut Round<'_>) -> Result<Vec<Hosted<FsDisk>>, ServerError> {
        self.cancel_any_cleaning().await;
        self.finish_chores()?;
        self.update_offline_for_stop(round).await?;
        self.end_round(round).await?;

        self.shard.all().for_each(Hosted::summarize);
        self.links.clear();
        self.uncreated.clear();
        self.has_stopped = true;
        Ok(self.shard.ids().into_iter().filter_map(|id| self.shard.unhost(id, round)).collect())
    }

    // ---- The end of a round ----

    /// Passes on what these replicas have to tell the controller: objections to their leader, first
    /// records and planned deletions (rules W1 to W4).
    fn send_checks(&self, touched: &[PartitionId]) {
        let mut inputs = CheckInputs::new();
        for &partition in touched {
            let Some(hosted) = self.shard.get(partition) else { continue };
            match CheckInput::of(hosted.replica()) {
                // The controller may hear of a partition's first records only after their flush.
                Some(report @ CheckInput::HasRecords { .. }) => {
                    let flushes = hosted.log().flushes_of_front();
                    let first_records = FirstRecords { partition, report, flushes };
                    self.common.first_records.send(first_records).ok();
                }
                Some(input) => inputs.push((partition, input)),
                None => {}
            }
            if let Some(deletion) = hosted.wanted_deletion() {
                inputs.push((partition, deletion));
            }
        }

        if !inputs.is_empty() {
            self.common.checks.send(inputs).ok();
        }
    }

    /// Flushes what the round has written, and then sends the round's output.
    async fn end_round(&mut self, round: &mut Round<'_>) -> Result<(), ServerError> {
        let shared = self.common.shared.clone();
        let mut outbox = Outbox::new(&shared);

        // Followers get their fetch results before the flushes, so that they write while this
        // broker flushes. Consumers must wait.
        let fetch_results = self.shard.fetch_updates(round);
        let touched = self.shard.touched();
        let may_send_early = !touched.iter().any(|id| self.commits_unflushed(*id));
        let (early, late): (Vec<_>, _) =
            fetch_results.into_iter().partition(|update| update.is_followers && may_send_early);
        outbox.add_fetch_results(early);
        outbox.send();

        // Flush the logs whose topic settings or reassignments require it.
        for (id, flush, path) in self.shard.begin_flushes(round.now_ms) {
            let flushed = shared.host.files().flush(&path);
            self.end_step().await;
            let flushed =
                flushed.map_err(|error| format!("cannot flush {}: {error}", path.display()));
            self.shard.end_flush(id, flush, flushed, round);
        }
        self.end_step().await;
        self.check_disks()?;

        // Before anything is acknowledged, note the segments that have rolled and any new damage,
        // tell the controller what it must know, and record each log's LEO for the next startup.
        self.note_rolls(&touched);
        self.check_damage(&touched);
        self.plan_scrubs(&touched);
        self.send_checks(&touched);
        self.ask_for_producers(&touched, round.now_ms)?;
        self.note_acknowledged(&touched)?;
        self.end_step().await;

        // Respond to the committed produces, and send everything that was held back.
        round.now_ms = shared.now_ms();
        self.shard.complete(round);
        self.shard.release(round);
        self.shard.set_alarms(&touched);
        outbox.add_fetch_results(late);
        self.carry_out(std::mem::take(&mut round.out), &mut outbox)?;
        // The next fetches are queued now, so let the fetcher tasks send them.
        self.waiting_fetchers.clear();
        outbox.send();
        Ok(())
    }

    /// Fails if a disk has failed, in this shard or in any other task.
    fn check_disks(&mut self) -> Result<(), ServerError> {
        if let Some(failure) = self.shard.failure().map(|why| ServerError::disk(&why)) {
            // For a failed log, `summarize` removes the summary file, so that the next startup
            // checks every batch.
            for hosted in self.shard.all() {
                if hosted.partition.failure.is_some() {
                    hosted.summarize();
                }
            }
            return Err(failure);
        }

        // A background flush may have consumed the error that this round's flush should have got.
        match self.common.shared.failure() {
            Some(failure @ ServerError::Disk(_)) => Err(failure),
            _ => Ok(()),
        }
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

    /// Sends each of the shard's outputs where it belongs. Results for clients go to `outbox`.
    fn carry_out(
        &mut self,
        outputs: Vec<Output>,
        outbox: &mut Outbox<'_>,
    ) -> Result<(), ServerError> {
        let shared = &self.common.shared;
        let mut fetches = BTreeMap::<BrokerId, Vec<_>>::new();
        let mut proposals = Vec::new();
        for output in outputs {
            match output {
                Output::Outcome((ticket, position), outcome) => {
                    outbox.add(ticket, |exchange| exchange.fill(position, outcome));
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
            drop(self.common.proposals.send(Proposals { shard: self.number, proposals }));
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
struct Outbox<'a> {
    shared: &'a Shared,
    /// The connections that have new results, by number. A closed connection has `None`.
    connections: BTreeMap<u64, Option<Arc<Responses>>>,
}

impl<'a> Outbox<'a> {
    fn new(shared: &'a Shared) -> Self {
        Self { shared, connections: BTreeMap::new() }
    }

    /// Lets `add_result` add a result to a request, unless its connection has been closed.
    fn add(&mut self, ticket: Ticket, add_result: impl FnOnce(&mut Exchange)) {
        let Ticket { connection, request } = ticket;
        let look_up = || lock(&self.shared.connections).get(&connection).cloned();
        if let Some(responses) = self.connections.entry(connection).or_insert_with(look_up) {
            responses.update(request, add_result);
        }
    }

    fn add_fetch_results(&mut self, fetch_updates: Vec<FetchUpdate>) {
        for update in fetch_updates {
            self.add(update.ticket, |exchange| exchange.add(update));
        }
    }

    /// Sends the responses that are now complete.
    fn send(&mut self) {
        for responses in std::mem::take(&mut self.connections).into_values().flatten() {
            responses.send();
        }
    }
}
