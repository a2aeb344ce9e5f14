//! The test harness: a few replicas and a controller, with message delivery under a test's control.
//!
//! Effects are executed on a plain list of records. After each step the list must match the
//! replica's log state, so a missing or misplaced effect fails the test at once.
//!
//! Nothing is delivered unless the test says so. A *decision* is the response to a proposal. Broker
//! n starts with broker epoch n, and each `move_leader` begins the next leader epoch.
//!
//! A fetch acknowledges what the follower had when it sent it. So one round copies a record, and a
//! second one lets the leader commit it.

mod departures;
mod follower;
mod isr;
mod leader;
mod log_state;
mod robustness;
mod scenarios;

use crate::controller::{Controller, ControllerEffect, ControllerInput, Elr};
use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, FetchRequest, FetchResponse,
    LogShape, MetadataImage, Notice, ReadRange, ReplicaEffect, ReplicaInput, RequestId,
};
use crate::replica::{Config, Leader, Replica};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};
use std::collections::{BTreeMap, BTreeSet};

fn ids(of: &[i32]) -> BTreeSet<BrokerId> {
    of.iter().map(|&id| BrokerId(id)).collect()
}

/// The time at which each test starts.
pub const T0: i64 = 1_700_000_000_000;

/// The `acks` of a produce that is acknowledged once the high watermark has passed it.
pub const ACKS_ALL: i16 = -1;

/// The `acks` of a produce that is acknowledged as soon as the leader has appended it.
pub const ACKS_LEADER: i16 = 1;

/// `replica.lag.time.max.ms`. A follower that is behind for longer than this leaves the ISR.
pub const MAX_LAG_MS: i64 = 30_000;

/// A record's leader epoch, and the id of the produce request that wrote it.
pub type Record = (Epoch, u64);

/// A fetch response in flight.
#[derive(Clone, Debug)]
pub struct Reply {
    pub from: i32,
    pub request: FetchRequest,
    pub answer: FetchResponse,
    pub records: Vec<Record>,
}

/// One broker: the replica state machine, and the data that its effects have written.
#[derive(Debug)]
pub struct Node {
    pub replica: Replica,
    /// The log start offset, which is the offset of the first of `records`.
    pub start: u64,
    pub records: Vec<Record>,
    /// The leader epoch cache as it is on disk.
    stored_epochs: Vec<(Epoch, Offset)>,
    /// The receiver and the content of the broker's latest fetch.
    pub fetch: Option<(i32, FetchRequest)>,
    pub fetches_sent: usize,
    /// The fetch response in flight to this broker.
    pub reply: Option<Reply>,
}

pub struct World {
    pub now: i64,
    pub controller: Controller,
    pub nodes: BTreeMap<i32, Node>,
    /// Every metadata image that the controller has published, oldest first.
    pub images: Vec<MetadataImage>,
    /// AlterPartition requests in flight, oldest first.
    pub proposals: Vec<AlterPartitionRequest>,
    /// AlterPartition responses in flight, oldest first.
    pub decisions: Vec<(AlterPartitionRequest, AlterPartitionResponse)>,
    /// The error code and base offset of each produce response so far, by request id.
    pub completed: BTreeMap<u64, (ErrorCode, Option<Offset>)>,
    last_request: u64,
}

/// The fields of an [`ReplicaEffect::AnswerFetch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchResult {
    pub error: ErrorCode,
    pub hw: Option<Offset>,
    pub log_start: Option<Offset>,
    pub diverging: Option<(Epoch, Offset)>,
    pub read: Option<ReadRange>,
}

impl World {
    /// Creates brokers 1 to `brokers`, all in the ISR and with current metadata. Broker 1 leads
    /// epoch 0.
    pub fn new(brokers: i32, min_isr: u32) -> Self {
        Self::with_elr(brokers, min_isr, Elr::On)
    }

    pub fn with_elr(brokers: i32, min_isr: u32, elr: Elr) -> Self {
        Self::with_controller(Controller::at_version_1(
            (1..=brokers).map(BrokerId).collect(),
            min_isr,
            elr,
        ))
    }

    pub fn with_controller(controller: Controller) -> Self {
        let brokers: Vec<i32> = controller.brokers().keys().map(|id| id.0).collect();
        let mut world = Self {
            now: T0,
            images: vec![controller.image()],
            controller,
            nodes: BTreeMap::new(),
            proposals: vec![],
            decisions: vec![],
            completed: BTreeMap::new(),
            last_request: 0,
        };
        for id in brokers {
            world.start(id, &[], 0);
            world.apply_metadata(id);
        }
        world
    }

    /// Starts a broker with these records and this high watermark, in its latest broker epoch.
    pub fn start(&mut self, id: i32, records: &[Record], hw: u64) {
        let mut epochs: Vec<(Epoch, Offset)> = vec![];
        for (&(epoch, _), offset) in records.iter().zip(0..) {
            if epochs.last().is_none_or(|(last, _)| *last != epoch) {
                epochs.push((epoch, Offset(offset)));
            }
        }
        let stored_epochs = epochs.clone();
        let leo = Offset(records.len() as u64);
        let incarnation = self.controller.brokers()[&BrokerId(id)].epoch;
        let shape = LogShape { start: Offset(0), leo, epochs };
        let replica =
            Replica::restore(BrokerId(id), Config::new(incarnation), shape, Some(Offset(hw)));
        let records = records.to_vec();
        let node = Node {
            replica,
            start: 0,
            records,
            stored_epochs,
            fetch: None,
            fetches_sent: 0,
            reply: None,
        };
        self.nodes.insert(id, node);
    }

    /// Restarts a broker's process without losing data.
    pub fn restart(&mut self, id: i32) {
        let node = &self.nodes[&id];
        let records = node.records.clone();
        let hw = node.replica.hw().0;
        self.start(id, &records, hw);
    }

    /// A broker crashes, its session expires, and it registers again, fenced.
    pub fn crash(&mut self, id: i32) {
        self.fence(id);
        let broker = BrokerId(id);
        let clean_shutdown = None;
        self.control(ControllerInput::Register { broker, clean_shutdown });
        self.restart(id);
    }

    pub fn unfence(&mut self, id: i32) {
        let broker = BrokerId(id);
        let epoch = self.controller.brokers()[&broker].epoch;
        self.control(ControllerInput::Unfence { broker, epoch });
    }

    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[&id]
    }

    pub fn leader(&self, id: i32) -> &Leader {
        self.nodes[&id].replica.leader().expect("it leads")
    }

    /// LEO and high watermark.
    pub fn leo_and_hw(&self, id: i32) -> (u64, u64) {
        let replica = &self.nodes[&id].replica;
        (replica.leo().0, replica.hw().0)
    }

    /// Steps one replica, and executes and returns the effects.
    pub fn step(&mut self, id: i32, input: ReplicaInput) -> Vec<ReplicaEffect> {
        let mut effects = vec![];
        let reply = match &input {
            ReplicaInput::FetchAnswer { .. } => {
                self.nodes.get_mut(&id).expect("a broker").reply.take()
            }
            _ => None,
        };
        self.nodes.get_mut(&id).expect("a broker").replica.handle(input, &mut effects);
        for effect in &effects {
            self.execute(id, effect, reply.as_ref());
        }

        // What the effects have written must match the replica's own idea of its log.
        let node = &self.nodes[&id];
        let log = node.replica.log();
        let leo = node.start + node.records.len() as u64;
        assert_eq!((log.start.0, log.leo.0), (node.start, leo), "{effects:?}");
        assert_eq!(log.epochs.entries(), node.stored_epochs, "{effects:?}");
        let leads = node.replica.leader().is_some();
        for (&(epoch, _), offset) in node.records.iter().zip(node.start..) {
            assert_eq!(log.epochs.epoch_for_offset(Offset(offset)), Some(epoch), "leads: {leads}");
        }
        effects
    }

    /// Carries out an effect of broker `id`. `reply` is the fetch response that it is handling.
    fn execute(&mut self, id: i32, effect: &ReplicaEffect, reply: Option<&Reply>) {
        let node = self.nodes.get_mut(&id).expect("a broker");
        match effect {
            ReplicaEffect::Append { request, base, epoch } => {
                assert_eq!(base.0, node.start + node.records.len() as u64);
                node.records.push((*epoch, request.0));
            }
            ReplicaEffect::AppendReplicated { batches } => {
                // The effect has only the offsets of the batches. Their records are in the
                // response, which starts at the fetch offset.
                let reply = reply.expect("a response is being handled");
                for batch in batches {
                    assert_eq!(batch.base.0, node.start + node.records.len() as u64);
                    let from = (batch.base.0 - reply.request.offset.0) as usize;
                    let count = (batch.next.0 - batch.base.0) as usize;
                    node.records.extend(&reply.records[from..from + count]);
                }
            }
            ReplicaEffect::Truncate { to } => node.records.truncate((to.0 - node.start) as usize),
            ReplicaEffect::TruncateFully { start_at } => {
                node.records.clear();
                node.start = start_at.0;
            }
            ReplicaEffect::AdvanceLogStart { to } => {
                node.records.drain(..(to.0 - node.start) as usize);
                node.start = to.0;
            }
            ReplicaEffect::StoreEpochs { entries, .. } => node.stored_epochs.clone_from(entries),
            ReplicaEffect::SendFetch { to, fetch } => {
                node.fetch = Some((to.0, *fetch));
                node.fetches_sent += 1;
            }
            ReplicaEffect::AnswerProduce { request, error, base_offset } => {
                let twice = self.completed.insert(request.0, (*error, *base_offset));
                assert_eq!(twice, None, "completed twice");
            }
            ReplicaEffect::SendAlterPartition { proposal } => self.proposals.push(proposal.clone()),
            ReplicaEffect::Flush
            | ReplicaEffect::AnswerFetch { .. }
            | ReplicaEffect::AnswerEndOffset { .. }
            | ReplicaEffect::AnswerListOffset { .. } => {}
        }
    }

    /// Steps the controller and queues its images and responses.
    pub fn control(&mut self, input: ControllerInput) -> Vec<ControllerEffect> {
        let mut effects = vec![];
        self.controller.step(input, &mut effects);
        for effect in &effects {
            match effect {
                ControllerEffect::Metadata(image) => self.images.push(image.clone()),
                ControllerEffect::AnswerAlterPartition { proposal, answer, .. } => {
                    self.decisions.push((proposal.clone(), answer.clone()));
                }
                ControllerEffect::Registered { .. }
                | ControllerEffect::RegistrationRefused { .. }
                | ControllerEffect::AnswerMoveLeader { .. } => {}
            }
        }
        effects
    }

    pub fn move_leader(&mut self, to: i32) {
        self.control(ControllerInput::MoveLeader { to: BrokerId(to) });
    }

    pub fn fence(&mut self, id: i32) {
        self.control(ControllerInput::SessionExpired { broker: BrokerId(id) });
    }

    /// A broker applies the newest image, skipping any it has not seen (rule M6).
    pub fn apply_metadata(&mut self, id: i32) -> Vec<ReplicaEffect> {
        let newest = self.images.len() - 1;
        self.apply_image(id, newest)
    }

    /// Every broker applies the newest image.
    pub fn apply_metadata_everywhere(&mut self) {
        let ids: Vec<i32> = self.nodes.keys().copied().collect();
        for id in ids {
            self.apply_metadata(id);
        }
    }

    pub fn apply_image(&mut self, id: i32, nth: usize) -> Vec<ReplicaEffect> {
        let image = self.images[nth].clone();
        self.step(id, ReplicaInput::Metadata { now_ms: self.now, image, notice: Notice::NONE })
    }

    /// Produces one record with a two-minute timeout, and returns the request id.
    pub fn produce(&mut self, id: i32, acks: i16) -> u64 {
        self.last_request += 1;
        let now_ms = self.now;
        let request = RequestId(self.last_request);
        let produce =
            ReplicaInput::Produce { now_ms, request, acks, records: 1, timeout_ms: 120_000 };
        self.step(id, produce);
        self.last_request
    }

    /// Completes the delayed produces that are ready, and stores their responses in `completed`.
    pub fn complete(&mut self, id: i32) {
        self.step(id, ReplicaInput::CompleteProduces { now_ms: self.now });
    }

    /// Completes what is ready, and returns the error code of this produce if it has a response.
    pub fn produce_result(&mut self, id: i32, request: u64) -> Option<ErrorCode> {
        self.complete(id);
        self.completed.get(&request).map(|answer| answer.0)
    }

    /// Fires all timers, in the same order as a real broker.
    pub fn tick(&mut self, id: i32) -> Vec<ReplicaEffect> {
        let now_ms = self.now;
        let inputs = [
            ReplicaInput::ResendProposal { now_ms },
            ReplicaInput::CheckLag { now_ms },
            ReplicaInput::ExpireProduces { now_ms },
        ];
        inputs.into_iter().flat_map(|input| self.step(id, input)).collect()
    }

    /// A fetch arrives at a broker.
    pub fn fetch(&mut self, id: i32, fetch: FetchRequest) -> FetchResult {
        self.last_request += 1;
        let request = RequestId(self.last_request);
        let effects = self.step(id, ReplicaInput::Fetch { now_ms: self.now, request, fetch });
        fetch_result(&effects)
    }

    /// Sends a consumer's fetch that has no epochs.
    pub fn consume(&mut self, id: i32, offset: u64) -> FetchResult {
        let fetch = FetchRequest {
            replica_id: None,
            broker_epoch: None,
            current_epoch: None,
            offset: Offset(offset),
            last_fetched_epoch: None,
            log_start: Offset(0),
            max_bytes: 1 << 20,
        };
        self.fetch(id, fetch)
    }

    /// Delivers a follower's fetch and leaves the response in flight.
    pub fn deliver_fetch(&mut self, follower: i32) -> FetchResult {
        let (to, request) = self.nodes.get_mut(&follower).unwrap().fetch.take().expect("a fetch");
        let result = self.fetch(to, request);

        let leader = &self.nodes[&to];
        let range = result.read.map_or(0..0, |read| read.from.0..read.upto.0);
        let records: Vec<Record> =
            range.clone().map(|offset| leader.records[(offset - leader.start) as usize]).collect();
        let shape = |(&(epoch, _), offset): (&Record, u64)| BatchShape {
            base: Offset(offset),
            next: Offset(offset + 1),
            epoch,
        };
        let batches = records.iter().zip(range).map(shape).collect();

        let FetchResult { error, hw, log_start, diverging, .. } = result;
        let answer = FetchResponse { error, hw, log_start, diverging, batches };
        let reply = Some(Reply { from: to, request, answer, records });
        self.nodes.get_mut(&follower).unwrap().reply = reply;
        result
    }

    /// Delivers the in-flight fetch response to a follower.
    pub fn deliver_reply(&mut self, follower: i32) -> Vec<ReplicaEffect> {
        let reply = self.nodes[&follower].reply.clone().expect("a response");
        let Reply { from, request, answer, .. } = reply;
        let now_ms = self.now;
        let from = BrokerId(from);
        self.step(follower, ReplicaInput::FetchAnswer { now_ms, from, request, answer })
    }

    /// One fetch round trip.
    pub fn fetch_round(&mut self, follower: i32) -> FetchResult {
        let result = self.deliver_fetch(follower);
        self.deliver_reply(follower);
        result
    }

    /// Delivers the oldest AlterPartition request.
    pub fn deliver_proposal(&mut self) {
        let request = self.proposals.remove(0);
        self.control(ControllerInput::AlterPartition { from: request.broker, request });
    }

    /// Delivers the oldest AlterPartition response.
    pub fn deliver_decision(&mut self, leader: i32) -> AlterPartitionResponse {
        let (proposal, answer) = self.decisions.remove(0);
        self.respond_to_proposal(leader, proposal, answer.clone());
        answer
    }

    pub fn respond_to_proposal(
        &mut self,
        leader: i32,
        proposal: AlterPartitionRequest,
        answer: AlterPartitionResponse,
    ) -> Vec<ReplicaEffect> {
        let now_ms = self.now;
        self.step(leader, ReplicaInput::AlterPartitionAnswer { now_ms, proposal, answer })
    }

    /// Advances the clock past `replica.lag.time.max.ms`, and completes the resulting ISR shrink.
    pub fn shrink_isr(&mut self, leader: i32) {
        self.now += MAX_LAG_MS + 1;
        self.tick(leader);
        self.deliver_proposal();
        self.deliver_decision(leader);
    }
}

/// The fetch response among these effects.
pub fn fetch_result(effects: &[ReplicaEffect]) -> FetchResult {
    let answer = |effect: &ReplicaEffect| match *effect {
        ReplicaEffect::AnswerFetch { error, hw, log_start, diverging, read, .. } => {
            Some(FetchResult { error, hw, log_start, diverging, read })
        }
        _ => None,
    };
    effects.iter().find_map(answer).expect("each fetch gets a response")
}
