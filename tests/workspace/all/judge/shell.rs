//! The real cores and witnesses under a shell that a test controls, and can make misbehave.

use std::collections::BTreeMap;

use klog::controller::{Controller, ControllerEffect, ControllerInput, Elr};
use klog::log::batch::{self, NewRecord};
use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, BrokerState, Effect, FetchRequest,
    FetchResponse, Input, LogShape, MetadataImage, RequestId,
};
use klog::replica::{Config, Replica};
use klog::types::{BrokerEpoch, BrokerId, Offset};
use klog::wire::TopicId;
use klog::witness::{End, PartitionId, Watch, Witness, end_log};
use klog_conform::judge::{Allowed, JudgeError, judge};
use tempfile::TempDir;

/// Not the model's numbers, and not ascending.
pub const BROKERS: [BrokerId; 3] = [BrokerId(700), BrokerId(0), BrokerId(31)];
pub const LAG_MS: i64 = 100;
const PARTITION: PartitionId = (TopicId([1; 16]), 0);

pub struct Shell {
    folder: TempDir,
    pub controller: Controller,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub now_ms: i64,
    /// Numbers requests and the metadata log.
    count: u64,
}

pub struct Broker {
    /// `None` while it is down.
    pub witness: Option<Witness>,
    pub replica: Replica,
    pub batches: Vec<(BatchShape, Vec<u8>)>,
    image: Option<MetadataImage>,
    /// The last of each that it has sent.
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
        self.witness.as_ref().expect("it runs").of(PARTITION)
    }
}

fn bytes(batches: &[(BatchShape, Vec<u8>)]) -> Vec<u8> {
    batches.iter().flat_map(|it| it.1.clone()).collect()
}

impl Shell {
    /// Three brokers with min ISR 2. The first leads.
    pub fn new() -> Self {
        let controller = Controller::new(BROKERS.to_vec(), 2, Elr::On);
        let (folder, brokers) = (tempfile::tempdir().unwrap(), BTreeMap::new());
        let mut shell = Self { folder, controller, brokers, now_ms: 1 << 40, count: 0 };
        for id in BROKERS {
            let witness = Witness::create(shell.folder.path(), id).unwrap();
            witness.of(PARTITION).created(0, &shell.controller);
            shell.restore(id, witness, Vec::new(), Offset(0));
        }
        shell
    }

    /// Kills those that still run.
    pub fn verdict(mut self) -> Result<Allowed, JudgeError> {
        for id in BROKERS {
            self.kill(id, End::Crash);
        }
        judge(self.folder.path())
    }

    pub fn broker(&mut self, id: BrokerId) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    pub fn runs(&self, id: BrokerId) -> bool {
        self.brokers[&id].witness.is_some()
    }

    pub fn request(&mut self) -> RequestId {
        self.count += 1;
        RequestId(self.count)
    }

    // ---- Processes ----

    pub fn kill(&mut self, id: BrokerId, end: End) {
        self.broker(id).witness = None;
        end_log(self.folder.path(), id, end).unwrap();
    }

    pub fn stop(&mut self, id: BrokerId) {
        self.broker(id).witness.take().unwrap().stopped();
    }

    /// Starts a broker without its last `lost` batches. It is still fenced.
    pub fn restart(&mut self, id: BrokerId, lost: usize, hw: Offset, has_marker: bool) {
        let witness = Witness::create(self.folder.path(), id).unwrap();
        self.broker(id).witness = Some(witness);
        let old = self.controller.brokers()[&id];
        if old.state != BrokerState::Fenced {
            self.decide(ControllerInput::SessionExpired { broker: id });
        }
        let clean_shutdown = has_marker.then_some(old.epoch);
        self.decide(ControllerInput::Register { broker: id, clean_shutdown });
        let Broker { witness, mut batches, .. } = self.brokers.remove(&id).unwrap();
        batches.truncate(batches.len().saturating_sub(lost));
        self.restore(id, witness.unwrap(), batches, hw);
    }

    fn restore(
        &mut self,
        id: BrokerId,
        witness: Witness,
        batches: Vec<(BatchShape, Vec<u8>)>,
        hw: Offset,
    ) {
        let mut epochs: Vec<_> = batches.iter().map(|it| (it.0.epoch, it.0.base)).collect();
        epochs.dedup_by_key(|entry| entry.0);
        let leo = batches.last().map_or(Offset(0), |it| it.0.next);
        let config = Config { lag_max_ms: LAG_MS, ..Config::new(self.epoch(id)) };
        let shape = LogShape { start: Offset(0), leo, epochs };
        let replica = Replica::restore(id, config, shape, Some(hw));
        witness.of(PARTITION).restored(&replica);
        let (witness, image, fetch, proposal) = (Some(witness), None, None, None);
        self.brokers.insert(id, Broker { witness, replica, batches, image, fetch, proposal });
        self.apply_metadata(id);
    }

    // ---- The controller ----

    pub fn epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.controller.brokers()[&id].epoch
    }

    pub fn decide(&mut self, input: ControllerInput) -> Vec<ControllerEffect> {
        let (index, mut effects, logged) = (self.request().0, Vec::new(), input.clone());
        self.controller.step(input, &mut effects);
        for broker in self.brokers.values().filter(|it| it.witness.is_some()) {
            broker.watch().decided(index, &logged, &effects, &self.controller);
        }
        effects
    }

    /// Every broker that runs hears of it at once.
    pub fn announce(&mut self, input: ControllerInput) {
        self.decide(input);
        for id in BROKERS {
            if self.runs(id) {
                self.apply_metadata(id);
            }
        }
    }

    pub fn unfence(&mut self, broker: BrokerId) {
        self.announce(ControllerInput::Unfence { broker, epoch: self.epoch(broker) });
    }

    pub fn apply_metadata(&mut self, id: BrokerId) {
        let (now_ms, image) = (self.now_ms, self.controller.image());
        if self.broker(id).image.replace(image.clone()).as_ref() != Some(&image) {
            self.step(id, Input::Metadata { now_ms, image }, &[]);
        }
    }

    /// Has the controller handle a proposal.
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
        let (broker, mut effects, logged) = (self.broker(id), Vec::new(), input.clone());
        broker.replica.step(input, &mut effects);
        broker.watch().step(&logged, &bytes(with), &effects, &broker.replica);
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
                Effect::SendFetch { to, fetch } => broker.fetch = Some((to, fetch)),
                Effect::SendAlterPartition(ref it) => broker.proposal = Some(it.clone()),
                _ => {}
            }
        }
        effects
    }

    /// A batch unlike any other, which may wait for [`LAG_MS`].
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

    /// A fetch arrives, or is evaluated `again`. The response has at most `most` batches.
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

    /// One fetch of this follower, there and back.
    pub fn replicate(&mut self, id: BrokerId) {
        let sent = self.broker(id).fetch.take().unwrap();
        let response = self.serve(sent, None, usize::MAX);
        self.receive(response);
    }

    /// Produces a record, replicates it to these followers, and acknowledges it if it can.
    pub fn commit(&mut self, leader: BrokerId, followers: &[BrokerId]) {
        self.produce(leader, -1, 1);
        followers.iter().chain(followers).for_each(|id| self.replicate(*id));
        self.step(leader, Input::CompleteProduces { now_ms: self.now_ms }, &[]);
    }
}
