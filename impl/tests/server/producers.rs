//! An idempotent producer's retries: to the same leader, to the next, and after a restart of all.

use klog::client::Connection;
use klog::log::batch::{self, NewRecord};
use klog::server::metadata::{Command, Placement};
use klog::server::sync_file;
use klog::types::ErrorCode;
use klog::wire;
use rustix::process::Signal;
use tempfile::tempdir;

use crate::cluster::{consume, start, stop};
use crate::support::{Client, PATIENCE, TOPIC, broker, eventually, signal};

fn producer_id(address: &str) -> i64 {
    let request = wire::InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: 0,
        producer_id: -1,
        producer_epoch: -1,
    };
    let mut at = Connection::open(address, PATIENCE).unwrap();
    eventually("an id", || {
        let response: wire::InitProducerIdResponse = at.call(4, &request).unwrap();
        (response.error == ErrorCode::None).then_some(response.producer_id)
    })
}

/// Sends the sequence number as the value.
fn send(address: &str, (id, sequence): (i64, i32), timeout_ms: i32) -> Result<u64, ErrorCode> {
    let value = sequence.to_string();
    let record = NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() };
    let mut batch = batch::build(&[record]).unwrap();
    batch[43..57]
        .copy_from_slice(&[&id.to_be_bytes()[..], &[0; 2], &sequence.to_be_bytes()].concat());
    let mut client = Client::to(address);
    client.send_batch(-1, timeout_ms, &[0], &crate::support::with_checksum(batch));
    client.produced()[0]
}

/// Who acknowledges it, and at which offset.
fn insist(brokers: &[(String, u32)], batch: (i64, i32)) -> (usize, u64) {
    let mut turns = brokers.iter().enumerate().cycle();
    eventually("a leader acknowledges", || {
        let (at, broker) = turns.next()?;
        Some((at, send(&broker.0, batch, 30_000).ok()?))
    })
}

#[test]
fn a_retry_is_appended_once_and_acknowledged_only_when_committed() {
    let dir = tempdir().unwrap();
    let (cluster, mut brokers) = start(dir.path(), &["broker.session.timeout.ms=900000"]);
    let mut ids: Vec<_> = brokers.iter().map(|it| producer_id(&it.0)).collect();
    let id = ids[0];
    let leader = brokers.remove(insist(&brokers, (id, 0)).0);
    assert_eq!(send(&leader.0, (id, 2), 30_000), Err(ErrorCode::OutOfOrderSequenceNumber));
    stop(brokers[0].1);
    let attempts = [0; 2].map(|_| send(&leader.0, (id, 1), 50));
    signal(brokers[0].1, Signal::CONT);
    assert_eq!(attempts, [Err(ErrorCode::RequestTimedOut); 2]);
    assert_eq!(send(&leader.0, (id, 1), 30_000), Ok(1));

    signal(leader.1, Signal::KILL);
    assert_eq!([0, 1, 2].map(|sequence| insist(&brokers, (id, sequence)).1), [0, 1, 2]);
    cluster.interrupt();

    let (cluster, brokers) = start(dir.path(), &[]);
    assert_eq!([2, 3].map(|sequence| insist(&brokers, (id, sequence)).1), [2, 3]);
    assert_eq!(consume(&brokers, 4), ["0", "1", "2", "3"]);
    ids.extend(brokers.iter().map(|it| producer_id(&it.0)));
    assert_eq!(ids.iter().collect::<std::collections::BTreeSet<_>>().len(), 6);
    cluster.interrupt();
}

#[test]
fn a_producer_goes_on_in_a_topic_that_is_created_anew_and_a_new_one_begins_at_0() {
    let dir = tempdir().unwrap();
    let (broker, client) = broker(dir.path(), "", sync_file);
    let address = client.stream.peer_addr().unwrap().to_string();
    let old = producer_id(&address);
    assert_eq!(send(&address, (old, 0), 30_000), Ok(0));
    let topic = broker.metadata().topic_named(TOPIC).unwrap().clone();
    broker.propose(Command::DeleteTopic { topic: topic.id }).unwrap();
    let new = producer_id(&address);
    let placement = Placement::Spread { partitions: 1, replication_factor: 1 };
    broker
        .propose(Command::CreateTopic { name: TOPIC.into(), placement, config: topic.config })
        .unwrap();
    let sent = [old, new].map(|id| send(&address, (id, 1), 30_000));
    assert_eq!(sent, [Ok(0), Err(ErrorCode::OutOfOrderSequenceNumber)]);
    broker.shut_down().unwrap();
}
