//! Replicates a record between three replicas, crashes the leader, and fails over.
//!
//! The replicas and the controller decide everything. This file is what you would write around
//! them: its disks are vectors, its network delivers at once, and its clock stands still. A real
//! log also needs timers, restarts, and the effects that do not occur here.

use std::collections::BTreeMap;

use klog_core::controller::{
    CheckInput, Controller, ControllerInput, Elr, FlushReport, LogReport, RecoveryInput,
};
use klog_core::replica::io::{
    BatchShape, FetchRequest, FetchResponse, LogShape, ReplicaEffect, ReplicaInput, RequestId,
};
use klog_core::replica::{Config, Replica};
use klog_core::types::{BrokerId, ErrorCode, Offset};

const NOW_MS: i64 = 0;
const ACKS_ALL: i16 = -1;
const MIN_ISR: u32 = 2;
const TIMEOUT_MS: i32 = 30_000;

struct Broker {
    replica: Replica,
    /// One batch for each record.
    log: Vec<(BatchShape, &'static str)>,
    /// The fetch that waits to be sent, and its receiver.
    fetch: Option<(BrokerId, FetchRequest)>,
    acknowledged: Vec<RequestId>,
}

impl Broker {
    fn start(id: BrokerId, controller: &Controller) -> Self {
        let config = Config::new(controller.brokers()[&id].epoch);
        let empty = LogShape { start: Offset(0), leo: Offset(0), epochs: Vec::new() };
        let replica = Replica::restore(id, config, empty, None);
        Self { replica, log: Vec::new(), fetch: None, acknowledged: Vec::new() }
    }

    /// Handles an input that comes with these records. Returns the response if it is a fetch.
    fn handle(&mut self, input: ReplicaInput, records: &[&'static str]) -> Option<Fetched> {
        let mut effects = Vec::new();
        self.replica.handle(input, &mut effects);
        // A replica acknowledges an acks=all produce only on this input, so it follows every other.
        self.replica.handle(ReplicaInput::complete_produces(NOW_MS), &mut effects);

        let mut fetched = None;
        for effect in effects {
            match effect {
                ReplicaEffect::Append { base, epoch, .. } => {
                    let next = Offset(base.0 + 1);
                    self.log.push((BatchShape { base, next, epoch }, records[0]));
                }
                ReplicaEffect::AppendReplicated { batches, .. } => {
                    self.log.extend(batches.into_iter().zip(records.iter().copied()));
                }
                ReplicaEffect::Truncate { to, .. } => self.log.truncate(to.0 as usize),
                // Only a restart reads the stored epochs.
                ReplicaEffect::StoreEpochs { .. } => {}
                ReplicaEffect::SendFetch { to, fetch, .. } => self.fetch = Some((to, fetch)),
                ReplicaEffect::AnswerFetch { error, hw, log_start, diverging, read, .. } => {
                    let range =
                        read.map_or(0..0, |read| read.from.0 as usize..read.upto.0 as usize);
                    let (batches, records) = self.log[range].iter().copied().unzip();
                    let response = FetchResponse { error, hw, log_start, diverging, batches };
                    fetched = Some(Fetched { response, records });
                }
                ReplicaEffect::AnswerProduce { request, error: ErrorCode::None, .. } => {
                    self.acknowledged.push(request);
                }
                // To skip an effect could lose a record.
                other => panic!("this example does not handle {other:?}"),
            }
        }
        fetched
    }

    fn committed(&self) -> Vec<&'static str> {
        self.log[..self.replica.hw().0 as usize].iter().map(|&(_, record)| record).collect()
    }
}

struct Fetched {
    response: FetchResponse,
    records: Vec<&'static str>,
}

struct Cluster {
    controller: Controller,
    running: BTreeMap<BrokerId, Broker>,
}

impl Cluster {
    fn broker(&mut self, id: BrokerId) -> &mut Broker {
        self.running.get_mut(&id).expect("a running broker")
    }

    fn publish_metadata(&mut self) {
        for (&id, broker) in &mut self.running {
            let notice = self.controller.notice(id);
            broker.handle(ReplicaInput::metadata(NOW_MS, self.controller.image(), notice), &[]);
        }
        self.report();
    }

    fn fetch(&mut self, follower: BrokerId) {
        let (leader, fetch) =
            self.broker(follower).fetch.take().expect("a follower always fetches");
        let request = ReplicaInput::fetch(NOW_MS, RequestId(0), fetch);
        let fetched = self.broker(leader).handle(request, &[]).expect("a response");
        let response = ReplicaInput::fetch_answer(NOW_MS, leader, fetch, fetched.response);
        self.broker(follower).handle(response, &fetched.records);
        self.report();
    }

    /// Passes on what the replicas have to tell the controller. Reports are not effects, so each
    /// replica is asked for them. If the controller accepts one, the new metadata is published, and
    /// the replicas are asked again.
    fn report(&mut self) {
        let controller = &mut self.controller;
        let effects = &mut Vec::new();
        let mut has_changed = false;
        for Broker { replica, .. } in self.running.values() {
            // For example, where a newly elected broker's log ends. It leads only once that is
            // known.
            if let Some(input) = CheckInput::of(replica) {
                has_changed |= controller.check(input, effects);
            }

            // Without a leader, a replica describes its log, so that the controller can elect by
            // it.
            if let Some(log) = LogReport::of(replica) {
                has_changed |= controller.recover(RecoveryInput::Report(log), effects);
            }
            // A reassignment drops a replica only once the remaining ones report a flushed log.
            if let Some(flush) = FlushReport::of(replica) {
                has_changed |= controller.confirm_flush(flush, effects);
            }
        }
        if has_changed {
            self.publish_metadata();
        }
    }
}

fn main() {
    let ids @ [b1, b2, b3] = [1, 2, 3].map(BrokerId);

    let controller = Controller::new(ids.into(), MIN_ISR, Elr::On);
    let running = ids.map(|id| (id, Broker::start(id, &controller))).into();
    let mut cluster = Cluster { controller, running };
    cluster.publish_metadata();

    let write = RequestId(1);
    let one_record = ReplicaInput::produce(NOW_MS, write, ACKS_ALL, 1, TIMEOUT_MS);
    cluster.broker(b1).handle(one_record, &["v1"]);

    // A follower's first fetch copies the record, and its second tells the leader so.
    for follower in [b2, b3, b2, b3] {
        assert_eq!(cluster.broker(b1).acknowledged, []);
        cluster.fetch(follower);
    }
    assert_eq!(cluster.broker(b1).acknowledged, [write]);
    println!("b1 leads, and has acknowledged {:?}.", cluster.broker(b1).committed());

    // b1 crashes, and the controller elects b2 once b1's session has expired. b3's first fetch
    // from b2 shows that it has the record too.
    cluster.running.remove(&b1);
    cluster.controller.step(ControllerInput::SessionExpired { broker: b1 }, &mut Vec::new());
    cluster.publish_metadata();
    cluster.fetch(b3);
    assert_eq!(cluster.controller.partition().leader, Some(b2));
    assert_eq!(cluster.broker(b2).committed(), ["v1"]);
    println!("b1 has crashed. b2 leads, and serves {:?}.", cluster.broker(b2).committed());
}

#[test]
fn the_record_survives_the_failover() {
    main();
}
