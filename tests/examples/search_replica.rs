//! Searches klog's own replica, unmodified and with no model beside it (docs/searching.md).
//!
//! [`Broker`] is the shell around the replica. The search's controller is simpler than klog's, so
//! the shell assumes the following.
//!
//! * A restart keeps the log and its epochs, and loses the high watermark. No broker loses power,
//!   because klog survives that only with its own controller.
//! * Every broker is always active, and keeps its broker epoch. The min ISR is 1. There is no ELR,
//!   no recorded epoch start, and nothing to check a leader against.
//! * The response to a proposal is always lost, so only metadata tells the outcome.
//! * The lag time passes between any two inputs. A lag check therefore drops every follower that
//!   is not known to have the whole log, whichever one the search names.
//! * Nothing times out. A fetch waits until there is something new to tell the follower.
//! * A batch has one record, and a response has at most one batch. Nothing is deleted.

use std::collections::BTreeMap;

use klog_blackbox::{Ack, Input, Letter, Metadata, Plan, Proposal, Size, Subject, View};
use klog_core::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, BrokerImage, BrokerState,
    FetchRequest, FetchResponse, LogShape, MetadataImage, Notice, PartitionImage, ReplicaEffect,
    ReplicaInput, RequestId,
};
use klog_core::replica::{Config, Replica};
use klog_core::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};

/// A clock would make every state a new one. So it stands still, and the lag time is negative.
const NOW_MS: i64 = 0;
const LAG_MAX_MS: i64 = -1;

const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(1);
const ACKS_ALL: i16 = -1;
const TIMEOUT_MS: i32 = 30_000;

/// A produce has the number of its record. A fetch needs none, since its response comes at once.
const FETCH: RequestId = RequestId(0);

type Output = klog_blackbox::Output<Message>;

/// What brokers send to each other.
#[derive(Clone, Debug, Hash)]
pub enum Message {
    /// A follower's fetch, and its high watermark.
    Fetch(FetchRequest, Offset),
    /// A fetch, the response to it, and the record of each batch in that.
    Fetched(FetchRequest, FetchResponse, Vec<u8>),
}

/// A replica, with its disk and its connections.
#[derive(Clone, Hash)]
pub struct Broker {
    replica: Replica,
    assignment: Vec<BrokerId>,
    /// The disk has the log and the stored epochs.
    log: Vec<(BatchShape, u8)>,
    epochs: Vec<(Epoch, Offset)>,
    /// This broker's latest fetch, and its receiver.
    sent: Option<(BrokerId, FetchRequest)>,
    /// The fetch of each follower that waits for news, and that follower's high watermark.
    parked: BTreeMap<u8, (FetchRequest, Offset)>,
}

impl klog_blackbox::Replica for Broker {
    type Message = Message;

    fn take(&mut self, input: Input<Message>, output: &mut Output) {
        match input {
            Input::Start { brokers } => self.assignment = brokers.into_iter().map(id).collect(),
            Input::Metadata(metadata) => {
                let image = self.image(metadata);
                self.handle(ReplicaInput::metadata(NOW_MS, image, Notice::NONE), &[], output);
            }
            Input::Produce { record } => {
                let request = RequestId(record.into());
                let produce = ReplicaInput::produce(NOW_MS, request, ACKS_ALL, 1, TIMEOUT_MS);
                self.handle(produce, &[record], output);
            }
            Input::Message { from, body: Message::Fetch(fetch, hw) } => {
                self.parked.insert(from, (fetch, hw));
                self.serve(from, ReplicaInput::fetch(NOW_MS, FETCH, fetch), output);
            }
            Input::Message { from, body: Message::Fetched(fetch, response, records) } => {
                let answer = ReplicaInput::fetch_answer(NOW_MS, id(from), fetch, response);
                self.handle(answer, &records, output);
            }
            Input::CheckLag { .. } => self.handle(ReplicaInput::check_lag(NOW_MS), &[], output),
            Input::Disconnected { peer } => {
                self.parked.remove(&peer);
                if let Some((to, fetch)) = self.sent.take_if(|(to, _)| *to == id(peer)) {
                    self.handle(ReplicaInput::fetch_lost(to, fetch), &[], output);
                }
            }
            Input::Restart => {
                self.replica = restore(self.replica.id(), self.log.len(), self.epochs.clone());
                self.sent = None;
                self.parked.clear();
            }
            Input::PowerLoss | Input::Timer { .. } => panic!("nobody has asked for {input:?}"),
        }

        // Any input may have brought news for a parked fetch, or have committed a record.
        for (follower, (fetch, _)) in self.parked.clone() {
            self.serve(follower, ReplicaInput::reread(FETCH, fetch), output);
        }
        self.handle(ReplicaInput::complete_produces(NOW_MS), &[], output);
    }

    fn view(&self) -> View {
        let partition = self.replica.leader().and(self.replica.registration());
        View {
            log: self.log.iter().map(|&(_, record)| record).collect(),
            hw: self.replica.hw().0 as u8,
            leads: partition.map(|partition| partition.leader_epoch.0 as u8),
        }
    }
}

impl Broker {
    /// A broker with an empty disk.
    pub fn new(node: u8) -> Self {
        Self {
            replica: restore(id(node), 0, Vec::new()),
            assignment: Vec::new(),
            log: Vec::new(),
            epochs: Vec::new(),
            sent: None,
            parked: BTreeMap::new(),
        }
    }

    fn image(&self, metadata: Metadata) -> MetadataImage {
        let partition = PartitionImage {
            leader: Some(id(metadata.leader)),
            leader_epoch: Epoch(metadata.epoch.into()),
            partition_epoch: PartitionEpoch(metadata.version.into()),
            replicas: self.assignment.clone(),
            isr: metadata.isr.into_iter().map(id).collect(),
            elr: [].into(),
            last_leader: None,
            min_isr: 1,
        };
        let active = BrokerImage { epoch: BROKER_EPOCH, state: BrokerState::Active };
        let brokers = self.assignment.iter().map(|&broker| (broker, active)).collect();
        MetadataImage { partition, brokers }
    }

    /// Handles an input that comes with these records.
    fn handle(&mut self, input: ReplicaInput, records: &[u8], output: &mut Output) {
        for effect in self.step(input) {
            self.execute(effect, records, output);
        }
    }

    /// Lets the replica read a parked fetch, and responds unless the follower would learn nothing.
    fn serve(&mut self, follower: u8, input: ReplicaInput, output: &mut Output) {
        for effect in self.step(input) {
            let ReplicaEffect::AnswerFetch { error, hw, log_start, diverging, read, .. } = effect
            else {
                self.execute(effect, &[], output);
                continue;
            };

            let (fetch, known_hw) = self.parked[&follower];
            let is_empty = error == ErrorCode::None && diverging.is_none() && read.is_none();
            if is_empty && hw <= Some(known_hw) {
                continue;
            }

            let first = read.map(|read| self.log[read.from.0 as usize]);
            let (batches, records) = first.into_iter().unzip();
            let response = FetchResponse { error, hw, log_start, diverging, batches };
            let body = Message::Fetched(fetch, response, records);
            output.send.push(Letter { to: follower, body });
            self.parked.remove(&follower);
        }
    }

    fn step(&mut self, input: ReplicaInput) -> Vec<ReplicaEffect> {
        let mut effects = Vec::new();
        self.replica.handle(input, &mut effects);
        effects
    }

    fn execute(&mut self, effect: ReplicaEffect, records: &[u8], output: &mut Output) {
        match effect {
            ReplicaEffect::Append { base, epoch, .. } => {
                let next = Offset(base.0 + 1);
                self.log.push((BatchShape { base, next, epoch }, records[0]));
            }
            ReplicaEffect::AppendReplicated { batches, .. } => {
                self.log.extend(batches.into_iter().zip(records.iter().copied()));
            }
            ReplicaEffect::Truncate { to, .. } => self.log.truncate(to.0 as usize),
            ReplicaEffect::StoreEpochs { entries, .. } => self.epochs = entries,

            ReplicaEffect::SendFetch { to, fetch, .. } => {
                self.sent = Some((to, fetch));
                let body = Message::Fetch(fetch, self.replica.hw());
                output.send.push(Letter { to: to.0 as u8, body });
            }
            ReplicaEffect::SendAlterPartition { proposal, .. } => self.propose(proposal, output),
            ReplicaEffect::AnswerProduce {
                request, error: ErrorCode::None, base_offset, ..
            } => {
                let offset = base_offset.expect("an acknowledgement has an offset");
                output.ack.push(Ack { record: request.0 as u8, offset: offset.0 as u8 });
            }
            // An error promises nothing.
            ReplicaEffect::AnswerProduce { .. } => {}

            // To skip an effect could hide a loss.
            other => panic!("the shell does not handle {other:?}"),
        }
    }

    fn propose(&mut self, proposal: AlterPartitionRequest, output: &mut Output) {
        let isr = proposal.isr.iter().map(|(member, _)| member.0 as u8).collect();
        output.propose = Some(Proposal { isr, version: proposal.partition_epoch.0 as u8 });

        let lost = AlterPartitionResponse::Lost;
        self.handle(ReplicaInput::alter_partition_answer(NOW_MS, proposal, lost), &[], output);
    }
}

fn id(node: u8) -> BrokerId {
    BrokerId(node.into())
}

fn restore(id: BrokerId, records: usize, epochs: Vec<(Epoch, Offset)>) -> Replica {
    let config = Config { lag_max_ms: LAG_MAX_MS, ..Config::new(BROKER_EPOCH) };
    let shape = LogShape { start: Offset(0), leo: Offset(records as u64), epochs };
    Replica::restore(id, config, shape, None)
}

fn main() -> Result<(), String> {
    let plan = Plan { size: Some(Size::of(3, 1, 2)), ..Plan::default() };
    print!("{}", plan.search(&Subject::of(Broker::new), &|_| {})?.text(100));
    Ok(())
}

#[test]
fn no_acknowledged_record_is_lost_in_one_failure() {
    klog_blackbox::assert_safe(Broker::new, Size::of(3, 1, 1));
}

#[test]
#[ignore = "slow"]
fn no_acknowledged_record_is_lost_in_two_failures() {
    klog_blackbox::assert_safe(Broker::new, Size::of(3, 1, 2));
}
