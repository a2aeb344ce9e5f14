//! A test harness (`Shell`) that drives the real replica and controller state machines and writes
//! their process logs. A test controls every step, and can make the harness misbehave.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver};

use klog::controller::{
    CheckInput, Controller, ControllerEffect, ControllerInput, Elr, LogReport, RecoveryInput,
};
use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, BrokerState, Effect, FetchRequest,
    FetchResponse, Input, LogShape, MetadataImage, Notice, ReplicaInput, RequestId,
};
use klog::replica::{Config, Replica};
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerEpoch, BrokerId, Offset};
use klog::wire::TopicId;
use klog::witness::line::{Ending, Line};
use klog::witness::{End, Event, PartitionId, Watch, Witness};
use klog_sim::judge::{Allowed, JudgeError, ProcessLog, judge, judge_in_memory, write_logs};

/// The ids deliberately differ from the model's, and are not ascending.
pub const BROKERS: [BrokerId; 3] = [BrokerId(700), BrokerId(0), BrokerId(31)];
pub const LAG_MS: i64 = 100;
const PARTITION: PartitionId = (TopicId([1; 16]), 0);

pub struct Shell {
    /// The logs of the processes that have exited.
    logs: Vec<ProcessLog>,
    pub controller: Controller,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub now_ms: i64,
    /// The counter for request ids and metadata log indexes.
    count: u64,
}

pub struct Broker {
    /// `None` while the broker is down.
    process: Option<(Witness, Receiver<Event>)>,
    /// Whether the broker hosts the partition. If not, `replica` is stale.
    pub is_hosted: bool,
    pub replica: Replica,
    pub batches: Vec<(BatchShape, Vec<u8>)>,
    /// The log start offset that the replica gets when `Shell::host` next restores it.
    pub start: Offset,
    image: Option<(MetadataImage, Notice)>,
    /// The last fetch that the broker sent. `proposal` is its last AlterPartition.
    pub fetch: Option<(BrokerId, FetchRequest)>,
    pub proposal: Option<AlterPartitionRequest>,
}

/// A response on its way to a follower.
#[derive(Clone)]
pub struct Response {
    pub from: BrokerId,
    pub request: RequestId,
    pub fetch: FetchRequest,
    pub answer: FetchResponse,
    pub batches: Vec<(BatchShape, Vec<u8>)>,
}

impl Broker {
    pub fn watch(&self) -> Watch<'_> {
        self.process.as_ref().expect("it runs").0.of(PARTITION)
    }
}

fn process() -> (Witness, Receiver<Event>) {
    let (sender, events) = mpsc::channel();
    (Witness::to(move |event| drop(sender.send(event))), events)
}

fn bytes(batches: &[(BatchShape, Vec<u8>)]) -> Vec<u8> {
    batches.iter().flat_map(|it| it.1.clone()).collect()
}

impl Shell {
    /// Starts three brokers with min ISR 2. The first leads.
    pub fn new() -> Self {
        let controller = Controller::new(BROKERS.to_vec(), 2, Elr::On);
        let (logs, brokers) = (Vec::new(), BTreeMap::new());
        let mut shell = Self { logs, controller, brokers, now_ms: 1 << 40, count: 0 };
        for id in BROKERS {
            let shape = LogShape { start: Offset(0), leo: Offset(0), epochs: Vec::new() };
            let broker = Broker {
                process: Some(process()),
                is_hosted: false,
                replica: Replica::restore(id, Config::new(shell.epoch(id)), shape, None),
                batches: Vec::new(),
                start: Offset(0),
                image: None,
                fetch: None,
                proposal: None,
            };
            broker.watch().created(0, &shell.controller);
            shell.brokers.insert(id, broker);
            shell.apply_metadata(id);
        }
        shell
    }

    /// Kills the running brokers, and judges the run. Checks that the logs give the same verdict
    /// from files as from memory.
    pub fn verdict(mut self) -> Result<Allowed, JudgeError> {
        for id in BROKERS {
            self.kill(id, End::Crash);
        }
        let (verdict, folder) = (judge_in_memory(&self.logs), tempfile::tempdir().unwrap());
        write_logs(folder.path(), &self.logs).unwrap();
        let without_folder = |error: JudgeError| {
            error.to_string().replace(&format!("{}/", folder.path().display()), "")
        };
        let on_files = judge(folder.path()).map_err(without_folder);
        assert_eq!(on_files, verdict.clone().map_err(|error| error.to_string()));
        verdict
    }

    pub fn broker(&mut self, id: BrokerId) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    pub fn runs(&self, id: BrokerId) -> bool {
        self.brokers[&id].process.is_some()
    }

    pub fn request(&mut self) -> RequestId {
        self.count += 1;
        RequestId(self.count)
    }

    // ---- Processes ----

    pub fn kill(&mut self, id: BrokerId, end: End) {
        self.end(id, if end == End::Crash { Ending::Crash } else { Ending::PowerLoss });
    }

    pub fn stop(&mut self, id: BrokerId) {
        self.broker(id).process.as_ref().unwrap().0.stopped();
        self.end(id, Ending::Stop);
        let events = &mut self.log_of(id).events;
        let end = Line::End { how: Ending::Stop, events: events.len() as u64 - 1 };
        assert_eq!(events.pop(), Some(Event::Line(end)));
    }

    fn end(&mut self, id: BrokerId, ending: Ending) {
        let Some((_, events)) = self.broker(id).process.take() else { return };
        let incarnation = self.logs.iter().filter(|it| it.broker == id).count() as u32 + 1;
        self.logs.push(ProcessLog::new(id, incarnation, events.try_iter().collect(), ending));
    }

    /// Returns the log of this broker's most recently exited process.
    pub fn log_of(&mut self, id: BrokerId) -> &mut ProcessLog {
        self.logs.iter_mut().rfind(|it| it.broker == id).unwrap()
    }

    /// Starts a process, without registering it.
    pub fn start(&mut self, id: BrokerId) {
        self.broker(id).process = Some(process());
    }

    /// Restarts a broker that has lost its last `lost` batches. The broker stays fenced.
    pub fn restart(&mut self, id: BrokerId, lost: usize, hw: Offset, has_marker: bool) {
        self.start(id);
        let old = self.controller.brokers()[&id];
        if old.state != BrokerState::Fenced {
            self.decide(ControllerInput::SessionExpired { broker: id });
        }
        let clean_shutdown = has_marker.then_some(old.epoch);
        self.decide(ControllerInput::Register { broker: id, clean_shutdown });
        let broker = self.broker(id);
        broker.batches.truncate(broker.batches.len().saturating_sub(lost));
        (broker.fetch, broker.proposal) = (None, None);
        if self.is_assigned(id) {
            self.host(id, hw);
            self.apply_metadata(id);
        } else if self.broker(id).is_hosted {
            self.remove(id);
        }
    }

    fn is_assigned(&self, id: BrokerId) -> bool {
        self.controller.partition().replicas.contains(&id)
    }

    /// Restores a replica from the broker's batches.
    pub fn host(&mut self, id: BrokerId, hw: Offset) {
        let config = Config { lag_max_ms: LAG_MS, ..Config::new(self.epoch(id)) };
        let broker = self.broker(id);
        let mut epochs: Vec<_> = broker.batches.iter().map(|it| (it.0.epoch, it.0.base)).collect();
        epochs.dedup_by_key(|entry| entry.0);
        let leo = broker.batches.last().map_or(broker.start, |it| it.0.next);
        let shape = LogShape { start: broker.start, leo, epochs };
        broker.replica = Replica::restore(id, config, shape, Some(hw));
        (broker.is_hosted, broker.image) = (true, None);
        broker.watch().restored(&broker.replica);
    }

    pub fn remove(&mut self, id: BrokerId) {
        let broker = self.broker(id);
        broker.watch().removed();
        (broker.is_hosted, broker.batches) = (false, Vec::new());
    }

    // ---- The controller ----

    pub fn epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.controller.brokers()[&id].epoch
    }

    pub fn decide(&mut self, input: ControllerInput) -> Vec<ControllerEffect> {
        let (index, mut effects, logged) = (self.request().0, Vec::new(), input.clone());
        self.controller.step(input, &mut effects);
        self.watches().for_each(|it| it.decided(index, &logged, &effects, &self.controller));
        effects
    }

    /// Writes to the process logs that elections now compare the replicas' logs. If `does` is
    /// false, the controller is left unchanged, so the process logs are wrong.
    pub fn recover_by_logs(&mut self, does: bool) {
        let index = self.request().0;
        self.watches().for_each(|it| it.recovers_by_logs(index));
        if does {
            self.controller = self.controller.clone().with_recovery_by_logs();
        }
    }

    /// Upgrades the partition to metadata version 3.
    pub fn safeguard(&mut self) {
        self.recover_by_logs(true);
        let index = self.request().0;
        self.watches().for_each(|watch| watch.safeguarded(index));
        self.controller = self.controller.clone().with_safeguards();
        self.spread_metadata();
    }

    pub fn check(&mut self, input: CheckInput) {
        let (index, mut did) = (self.request().0, Vec::new());
        assert!(self.controller.check(input, &mut did));
        self.watches().for_each(|watch| watch.checked(index, input, &did, &self.controller));
    }

    pub fn report(&mut self, report: LogReport) {
        let (index, input, mut did) = (self.request().0, RecoveryInput::Report(report), Vec::new());
        if self.controller.recover(input.clone(), &mut did) {
            self.watches().for_each(|it| it.recovering(index, &input, &did, &self.controller));
        }
    }

    fn watches(&self) -> impl Iterator<Item = Watch<'_>> {
        self.brokers.values().filter(|it| it.process.is_some()).map(Broker::watch)
    }

    /// Starts a reassignment, or cancels one with `None`. A rejected request is not logged.
    pub fn reassign(&mut self, target: Option<&[BrokerId]>) {
        let (index, mut effects) = (self.request().0, Vec::new());
        if self.controller.reassign(target, &mut effects).is_ok() {
            self.watches().for_each(|it| it.reassigned(index, target, &effects, &self.controller));
        }
    }

    /// Logs that the topic is compacted from here on.
    pub fn compactable(&mut self) {
        let index = self.request().0;
        self.watches().for_each(|it| it.compactable(index));
    }

    /// Steps the controller, and delivers the new metadata to every running broker.
    pub fn announce(&mut self, input: ControllerInput) {
        self.decide(input);
        self.spread_metadata();
    }

    pub fn spread_metadata(&mut self) {
        for id in BROKERS {
            if self.runs(id) {
                self.apply_metadata(id);
            }
        }
    }

    pub fn unfence(&mut self, broker: BrokerId) {
        self.announce(ControllerInput::Unfence { broker, epoch: self.epoch(broker) });
    }

    /// Applies the latest metadata, which creates or removes the replica if the assignment has
    /// changed.
    pub fn apply_metadata(&mut self, id: BrokerId) {
        let (now_ms, image) = (self.now_ms, self.controller.image());
        match (self.broker(id).is_hosted, self.is_assigned(id)) {
            (false, false) => return,
            (false, true) => self.host(id, Offset(0)),
            (true, _) => {}
        }
        let told = (image.clone(), self.controller.notice(id));
        if self.broker(id).image.replace(told.clone()) != Some(told) {
            self.step(id, Input::Metadata { now_ms, image }, &[]);
        }
        if !self.is_assigned(id) {
            self.remove(id);
        }
    }

    /// Passes a proposal to the controller.
    pub fn propose(&mut self, request: &AlterPartitionRequest) -> AlterPartitionResponse {
        let (from, request) = (request.broker, request.clone());
        match self.decide(ControllerInput::AlterPartition { from, request }).pop() {
            Some(ControllerEffect::AnswerAlterPartition { answer, .. }) => answer,
            other => panic!("{other:?}"),
        }
    }

    pub fn settle(&mut self, proposal: AlterPartitionRequest, answer: AlterPartitionResponse) {
        let (id, now_ms) = (proposal.broker, self.now_ms);
        self.step(id, Input::AlterPartitionAnswer { now_ms, proposal, answer }, &[]);
    }

    // ---- Replicas ----

    pub fn step(
        &mut self,
        id: BrokerId,
        input: Input,
        with: &[(BatchShape, Vec<u8>)],
    ) -> Vec<Effect> {
        let mut input = ReplicaInput::from(input);
        if let ReplicaInput::Metadata { notice, .. } = &mut input {
            *notice = self.controller.notice(id);
        }
        let (broker, mut effects) = (self.broker(id), Vec::new());
        broker.replica.handle(input.clone(), &mut effects);
        broker.watch().handled(&input, &bytes(with), &effects, &broker.replica);
        let effects: Vec<Effect> = effects.into_iter().flat_map(Effect::try_from).collect();
        for effect in &effects {
            match *effect {
                Effect::Append { base, epoch, .. } => {
                    let (next, mut bytes) = (broker.replica.leo(), with[0].1.clone());
                    batch::stamp(&mut bytes, base, epoch);
                    broker.batches.push((BatchShape { base, next, epoch }, bytes));
                }
                Effect::AppendReplicated { ref batches } => {
                    broker.batches.extend_from_slice(&with[..batches.len()]);
                }
                Effect::Truncate { to } => broker.batches.retain(|it| it.0.next <= to),
                Effect::TruncateFully { .. } => broker.batches.clear(),
                Effect::SendFetch { to, fetch } => broker.fetch = Some((to, fetch)),
                Effect::SendAlterPartition(ref it) => broker.proposal = Some(it.clone()),
                _ => {}
            }
        }
        effects
    }

    /// Produces a unique batch with a timeout of [`LAG_MS`].
    pub fn produce(&mut self, id: BrokerId, acks: i16, records: u32) {
        let (request, now_ms, timeout_ms) = (self.request(), self.now_ms, LAG_MS as i32);
        let value = request.0.to_be_bytes();
        let record = |_| NewRecord { value: Some(&value), ..NewRecord::default() };
        let bytes = batch::build(&(0..records).map(record).collect::<Vec<_>>()).unwrap();
        let shape = BatchShape { base: Offset(0), next: Offset(0), epoch: klog::types::Epoch(0) };
        self.step(
            id,
            Input::Produce { now_ms, request, acks, records, timeout_ms },
            &[(shape, bytes)],
        );
    }

    /// Serves a fetch, or re-evaluates the parked request `again`. The response has at most `most`
    /// batches.
    pub fn serve(
        &mut self,
        (from, fetch): (BrokerId, FetchRequest),
        again: Option<RequestId>,
        most: usize,
    ) -> Response {
        let input = match again {
            Some(request) => Input::Reread { request, fetch },
            None => Input::Fetch { now_ms: self.now_ms, request: self.request(), fetch },
        };
        let Some(Effect::AnswerFetch { request, error, hw, log_start, diverging, read }) =
            self.step(from, input, &[]).pop()
        else {
            panic!("a fetch has a response")
        };
        let (leader, mut batches) = (self.broker(from), Vec::new());
        if let Some(range) = read {
            let all = leader
                .batches
                .iter()
                .filter(|it| it.0.next > range.from && it.0.next <= range.upto);
            batches = all.take(most).cloned().collect();
            leader.watch().read(request, &bytes(&batches));
        }
        let shapes = batches.iter().map(|it| it.0).collect();
        let answer = FetchResponse { error, hw, log_start, diverging, batches: shapes };
        Response { from, request, fetch, answer, batches }
    }

    pub fn receive(&mut self, Response { from, fetch: request, answer, batches, .. }: Response) {
        let input = Input::FetchAnswer { now_ms: self.now_ms, from, request, answer };
        self.step(request.replica_id.unwrap(), input, &batches);
    }

    /// Delivers this follower's fetch and its response.
    pub fn replicate(&mut self, id: BrokerId) {
        let sent = self.broker(id).fetch.take().unwrap();
        let response = self.serve(sent, None, usize::MAX);
        self.receive(response);
    }

    /// Replicates to this follower until it joins the ISR, and delivers the new metadata to all
    /// brokers.
    pub fn catch_up(&mut self, id: BrokerId) {
        let leader = self.controller.partition().leader.unwrap();
        (0..2).for_each(|_| self.replicate(id));
        let proposal = self.broker(leader).proposal.take().unwrap();
        let answer = self.propose(&proposal);
        self.settle(proposal, answer);
        self.spread_metadata();
    }

    /// Returns how many batches a consumer gets from this offset on.
    pub fn consume(&mut self, leader: BrokerId, offset: Offset) -> usize {
        let fetch = FetchRequest {
            replica_id: None,
            broker_epoch: None,
            current_epoch: None,
            offset,
            last_fetched_epoch: None,
            log_start: Offset(0),
            max_bytes: u32::MAX,
        };
        self.serve((leader, fetch), None, usize::MAX).batches.len()
    }

    /// Produces a record and replicates it to these followers. The leader then acknowledges the
    /// record if it is committed.
    pub fn commit(&mut self, leader: BrokerId, followers: &[BrokerId]) {
        self.produce(leader, -1, 1);
        followers.iter().chain(followers).for_each(|id| self.replicate(*id));
        self.step(leader, Input::CompleteProduces { now_ms: self.now_ms }, &[]);
    }
}
