//! A test harness (`Shell`) that drives the real replica and controller state machines and writes
//! their process logs. A test controls every step, and can make the harness misbehave.
//!
//! The state machines do no I/O: they take an input and return effects. The harness plays the
//! broker around them, with a list of batches as the disk. In the end the judge (`conform accept`)
//! checks that the model allows every logged step.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver};

use klog::controller::{
    CheckInput, Controller, ControllerEffect, ControllerInput, Elr, LogReport, RecoveryInput,
};
use klog::process_log::line::{Ending, Line};
use klog::process_log::{End, Event, PartitionId, Recorder, Watch};
use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, BrokerState, FetchRequest,
    FetchResponse, LogShape, MetadataImage, Notice, ReplicaEffect, ReplicaInput, RequestId,
};
use klog::replica::{Config, Replica};
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerEpoch, BrokerId, Offset};
use klog::wire::TopicId;
use klog_sim::judge::{Allowed, JudgeError, ProcessLog, judge, judge_in_memory, write_logs};

/// The ids deliberately differ from the model's, and are not ascending.
pub const BROKERS: [BrokerId; 3] = [BrokerId(700), BrokerId(0), BrokerId(31)];
/// How long a follower may lag before it leaves the ISR.
pub const LAG_MS: i64 = 100;
/// The time at which every run starts.
pub const START_MS: i64 = 1 << 40;
/// Kafka's code for `acks=all`.
pub const ACKS_ALL: i16 = -1;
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
    process: Option<Process>,
    /// Whether the broker hosts the partition. If not, `replica` is stale.
    pub is_hosted: bool,
    pub replica: Replica,
    /// The log on the broker's disk: the offsets and the bytes of each batch.
    pub batches: Vec<(BatchShape, Vec<u8>)>,
    /// The log start offset that the replica gets when `Shell::host` next restores it.
    pub start: Offset,
    /// The metadata that the replica got last.
    image: Option<(MetadataImage, Notice)>,
    /// The last fetch that the broker sent, and its receiver.
    pub fetch: Option<(BrokerId, FetchRequest)>,
    /// The last AlterPartition that the broker sent.
    pub proposal: Option<AlterPartitionRequest>,
}

/// What a broker finds on its disk when it restarts.
#[derive(Clone, Copy)]
pub struct Disk {
    /// How many batches are missing at the end of the log.
    pub lost: usize,
    /// The checkpointed high watermark.
    pub hw: Offset,
    /// Whether the disk has the marker of a clean shutdown.
    pub has_marker: bool,
}

/// A running process, whose log is collected in memory.
struct Process {
    recorder: Recorder,
    events: Receiver<Event>,
}

/// Changes the CRC in a batch's header, so that it is another batch to the judge.
pub fn change_crc((_, bytes): &mut (BatchShape, Vec<u8>)) {
    const CRC_POSITION: usize = 17;
    bytes[CRC_POSITION] ^= 1;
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
    /// Returns the partition's writer in the log of the running process.
    pub fn watch(&self) -> Watch<'_> {
        self.process.as_ref().expect("it runs").recorder.of(PARTITION)
    }
}

fn process() -> Process {
    let (sender, events) = mpsc::channel();
    let recorder = Recorder::to(move |event| drop(sender.send(event)));
    Process { recorder, events }
}

fn bytes(batches: &[(BatchShape, Vec<u8>)]) -> Vec<u8> {
    batches.iter().flat_map(|(_, bytes)| bytes.clone()).collect()
}

impl Shell {
    /// Starts three brokers with min ISR 2. The first leads.
    pub fn new() -> Self {
        let mut shell = Self {
            logs: Vec::new(),
            controller: Controller::at_version_1(BROKERS.to_vec(), 2, Elr::On),
            brokers: BTreeMap::new(),
            now_ms: START_MS,
            count: 0,
        };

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
        let verdict = judge_in_memory(&self.logs);

        let folder = tempfile::tempdir().unwrap();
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

    /// Takes the next request id.
    pub fn request(&mut self) -> RequestId {
        self.count += 1;
        RequestId(self.count)
    }

    // ---- Processes ----

    /// Ends the broker's process, if it runs. The controller does not notice yet.
    pub fn kill(&mut self, id: BrokerId, end: End) {
        let ending = if end == End::Crash { Ending::Crash } else { Ending::PowerLoss };
        self.end(id, ending);
    }

    pub fn stop(&mut self, id: BrokerId) {
        self.broker(id).process.as_ref().unwrap().recorder.stopped();
        self.end(id, Ending::Stop);

        // A `ProcessLog` keeps its ending apart from its events, so the end line is taken off.
        let events = &mut self.log_of(id).events;
        let end = Line::End { how: Ending::Stop, events: events.len() as u64 - 1 };
        assert_eq!(events.pop(), Some(Event::Line(end)));
    }

    fn end(&mut self, id: BrokerId, ending: Ending) {
        let Some(Process { events, .. }) = self.broker(id).process.take() else { return };
        let incarnation = self.logs.iter().filter(|log| log.broker == id).count() as u32 + 1;
        self.logs.push(ProcessLog::new(id, incarnation, events.try_iter().collect(), ending));
    }

    /// Returns the log of this broker's most recently exited process.
    pub fn log_of(&mut self, id: BrokerId) -> &mut ProcessLog {
        self.logs.iter_mut().rfind(|log| log.broker == id).unwrap()
    }

    /// Starts a process, without registering it.
    pub fn start(&mut self, id: BrokerId) {
        self.broker(id).process = Some(process());
    }

    /// Restarts a broker that has lost its last `lost` batches, and has neither a checkpoint nor
    /// the marker of a clean shutdown.
    pub fn restart(&mut self, id: BrokerId, lost: usize) {
        self.restart_from(id, Disk { lost, hw: Offset(0), has_marker: false });
    }

    /// Restarts and registers a broker. The broker stays fenced.
    pub fn restart_from(&mut self, id: BrokerId, disk: Disk) {
        let Disk { lost, hw, has_marker } = disk;
        self.start(id);

        // The old session must end before the new process can register.
        let old = self.controller.brokers()[&id];
        if old.state != BrokerState::Fenced {
            self.decide(ControllerInput::SessionExpired { broker: id });
        }
        let clean_shutdown = has_marker.then_some(old.epoch);
        self.decide(ControllerInput::Register { broker: id, clean_shutdown });

        let broker = self.broker(id);
        broker.batches.truncate(broker.batches.len().saturating_sub(lost));
        broker.fetch = None;
        broker.proposal = None;

        // The partition may have been moved away from this broker while it was down.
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

        let mut epochs: Vec<_> =
            broker.batches.iter().map(|(batch, _)| (batch.epoch, batch.base)).collect();
        epochs.dedup_by_key(|&mut (epoch, _)| epoch);
        let leo = broker.batches.last().map_or(broker.start, |(batch, _)| batch.next);
        let shape = LogShape { start: broker.start, leo, epochs };

        broker.replica = Replica::restore(id, config, shape, Some(hw));
        broker.is_hosted = true;
        broker.image = None;
        broker.watch().restored(&broker.replica);
    }

    /// Deletes the broker's replica with its log.
    pub fn remove(&mut self, id: BrokerId) {
        let broker = self.broker(id);
        broker.watch().removed();
        broker.is_hosted = false;
        broker.batches.clear();
    }

    // ---- The controller ----

    pub fn epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.controller.brokers()[&id].epoch
    }

    /// Steps the controller, and logs the step in every running process.
    pub fn decide(&mut self, input: ControllerInput) -> Vec<ControllerEffect> {
        let index = self.next_index();
        let mut effects = Vec::new();
        let logged = input.clone();
        self.controller.step(input, &mut effects);
        for watch in self.watches() {
            watch.decided(index, &logged, &effects, &self.controller);
        }
        effects
    }

    /// Writes to the process logs that elections now compare the replicas' logs. If `is_true` is
    /// false, the controller is left unchanged, so the process logs are wrong.
    pub fn recover_by_logs(&mut self, is_true: bool) {
        let index = self.next_index();
        self.watches().for_each(|watch| watch.recovers_by_logs(index));
        if is_true {
            self.controller = self.controller.clone().with_recovery_by_logs();
        }
    }

    /// Upgrades the partition to metadata version 3. Elections then compare the replicas' logs, and
    /// the *safeguards* are on, under which a follower can object to its leader's log.
    pub fn safeguard(&mut self) {
        self.recover_by_logs(true);
        let index = self.next_index();
        self.watches().for_each(|watch| watch.safeguarded(index));
        self.controller = self.controller.clone().with_safeguards();
        self.spread_metadata();
    }

    /// Passes an input of the safeguards, such as an objection, to the controller, which must take
    /// it.
    pub fn check(&mut self, input: CheckInput) {
        let index = self.next_index();
        let mut effects = Vec::new();
        assert!(self.controller.check(input, &mut effects));
        self.watches().for_each(|watch| watch.checked(index, input, &effects, &self.controller));
    }

    /// Passes a replica's description of its log to the controller. Logs it if the controller takes
    /// it.
    pub fn report(&mut self, report: LogReport) {
        let index = self.next_index();
        let input = RecoveryInput::Report(report);
        let mut effects = Vec::new();
        if self.controller.recover(input.clone(), &mut effects) {
            for watch in self.watches() {
                watch.recovering(index, &input, &effects, &self.controller);
            }
        }
    }

    /// Takes the next index of the metadata log.
    fn next_index(&mut self) -> u64 {
        self.request().0
    }

    /// The partition's writer in the log of each running process.
    fn watches(&self) -> impl Iterator<Item = Watch<'_>> {
        self.brokers.values().filter(|broker| broker.process.is_some()).map(Broker::watch)
    }

    /// Starts a reassignment, or cancels one with `None`. A rejected request is not logged.
    pub fn reassign(&mut self, target: Option<&[BrokerId]>) {
        let index = self.next_index();
        let mut effects = Vec::new();
        if self.controller.reassign(target, &mut effects).is_ok() {
            for watch in self.watches() {
                watch.reassigned(index, target, &effects, &self.controller);
            }
        }
    }

    /// Logs that the topic is compacted from here on.
    pub fn compactable(&mut self) {
        let index = self.next_index();
        self.watches().for_each(|watch| watch.compactable(index));
    }

    /// Steps the controller, and delivers the new metadata to every running broker.
    pub fn announce(&mut self, input: ControllerInput) {
        self.decide(input);
        self.spread_metadata();
    }

    /// Delivers the latest metadata to every running broker.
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
        let image = self.controller.image();
        match (self.broker(id).is_hosted, self.is_assigned(id)) {
            (false, false) => return,
            (false, true) => self.host(id, Offset(0)),
            (true, _) => {}
        }

        let latest = (image.clone(), self.controller.notice(id));
        let previous = self.broker(id).image.replace(latest.clone());
        if previous != Some(latest) {
            self.step(id, ReplicaInput::metadata(self.now_ms, image, Notice::NONE), &[]);
        }

        if !self.is_assigned(id) {
            self.remove(id);
        }
    }

    /// Passes a proposal to the controller.
    pub fn propose(&mut self, request: &AlterPartitionRequest) -> AlterPartitionResponse {
        let input =
            ControllerInput::AlterPartition { from: request.broker, request: request.clone() };
        match self.decide(input).pop() {
            Some(ControllerEffect::AnswerAlterPartition { answer, .. }) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Delivers the controller's answer to the leader that made the proposal.
    pub fn settle(&mut self, proposal: AlterPartitionRequest, answer: AlterPartitionResponse) {
        let id = proposal.broker;
        let now_ms = self.now_ms;
        self.step(id, ReplicaInput::AlterPartitionAnswer { now_ms, proposal, answer }, &[]);
    }

    // ---- Replicas ----

    /// Steps a replica, logs the step, and applies its effects to the broker. `payload` holds the
    /// batches that arrive with the input.
    pub fn step(
        &mut self,
        id: BrokerId,
        mut input: ReplicaInput,
        payload: &[(BatchShape, Vec<u8>)],
    ) -> Vec<ReplicaEffect> {
        // Metadata comes with the controller's notice to this broker.
        if let ReplicaInput::Metadata { notice, .. } = &mut input {
            *notice = self.controller.notice(id);
        }

        let broker = self.broker(id);
        let mut effects = Vec::new();
        broker.replica.handle(input.clone(), &mut effects);
        broker.watch().handled(&input, &bytes(payload), &effects, &broker.replica);

        // Play the broker: change its disk, and hold each request until the test delivers it.
        for effect in &effects {
            match *effect {
                ReplicaEffect::Append { base, epoch, .. } => {
                    // A leader gives the produced batch its offsets and its epoch.
                    let next = broker.replica.leo();
                    let (_, mut bytes) = payload[0].clone();
                    batch::stamp(&mut bytes, base, epoch);
                    broker.batches.push((BatchShape { base, next, epoch }, bytes));
                }
                ReplicaEffect::AppendReplicated { ref batches } => {
                    broker.batches.extend_from_slice(&payload[..batches.len()]);
                }
                ReplicaEffect::Truncate { to } => {
                    broker.batches.retain(|(batch, _)| batch.next <= to);
                }
                ReplicaEffect::TruncateFully { .. } => broker.batches.clear(),
                ReplicaEffect::SendFetch { to, fetch } => broker.fetch = Some((to, fetch)),
                ReplicaEffect::SendAlterPartition { ref proposal } => {
                    broker.proposal = Some(proposal.clone());
                }
                _ => {}
            }
        }
        effects
    }

    /// Produces a unique batch with a timeout of [`LAG_MS`].
    pub fn produce(&mut self, id: BrokerId, acks: i16, records: u32) {
        let request = self.request();
        let value = request.0.to_be_bytes();
        let record = |_| NewRecord { value: Some(&value), ..NewRecord::default() };
        let bytes = batch::build(&(0..records).map(record).collect::<Vec<_>>()).unwrap();
        // This shape is a placeholder, which `step` replaces when it appends the batch.
        let shape = BatchShape { base: Offset(0), next: Offset(0), epoch: klog::types::Epoch(0) };

        let input = ReplicaInput::Produce {
            now_ms: self.now_ms,
            request,
            acks,
            records,
            timeout_ms: LAG_MS as i32,
        };
        self.step(id, input, &[(shape, bytes)]);
    }

    /// Has the leader `from` serve a fetch, or re-evaluate the parked request `again`. The response
    /// has at most `max_batches` batches, and is not delivered yet.
    pub fn serve(
        &mut self,
        (from, fetch): (BrokerId, FetchRequest),
        again: Option<RequestId>,
        max_batches: usize,
    ) -> Response {
        let input = match again {
            Some(request) => ReplicaInput::Reread { request, fetch },
            None => ReplicaInput::Fetch { now_ms: self.now_ms, request: self.request(), fetch },
        };
        let Some(ReplicaEffect::AnswerFetch { request, error, hw, log_start, diverging, read }) =
            self.step(from, input, &[]).pop()
        else {
            panic!("a fetch has a response")
        };

        let leader = self.broker(from);
        let mut batches = Vec::new();
        if let Some(range) = read {
            let in_range = leader
                .batches
                .iter()
                .filter(|(batch, _)| batch.next > range.from && batch.next <= range.upto);
            batches = in_range.take(max_batches).cloned().collect();
            leader.watch().read(request, &bytes(&batches));
        }

        let shapes = batches.iter().map(|&(shape, _)| shape).collect();
        let answer = FetchResponse { error, hw, log_start, diverging, batches: shapes };
        Response { from, request, fetch, answer, batches }
    }

    /// Delivers a response to the follower that sent the fetch.
    pub fn receive(&mut self, response: Response) {
        let Response { from, fetch: request, answer, batches, .. } = response;
        let input = ReplicaInput::FetchAnswer { now_ms: self.now_ms, from, request, answer };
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
        // The first fetch copies the records, and the second shows the leader that they arrived.
        self.replicate(id);
        self.replicate(id);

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
        self.produce(leader, ACKS_ALL, 1);
        // The leader learns that a follower has the record only from its second fetch.
        for &id in followers.iter().chain(followers) {
            self.replicate(id);
        }
        self.step(leader, ReplicaInput::CompleteProduces { now_ms: self.now_ms }, &[]);
    }
}
