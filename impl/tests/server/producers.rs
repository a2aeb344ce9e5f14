//! Retries of an idempotent producer: to the same leader, after a failover, and after a full
//! restart.
//!
//! A batch is named by the pair of its producer id and its sequence number.

use klog::client::Connection;
use klog::server::metadata::{Command, Placement};
use klog::server::sync_file;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::ErrorCode;
use klog::wire;
use rustix::process::Signal;
use serde_json::json;
use tempfile::tempdir;

use crate::cluster::{Broker, consume, kill_all, start};
use crate::outage::{replace_with_copy, start_brokers};
use crate::retention::{await_fields, delete_records, two_replicas};
use crate::strays::{serve, settings_file};
use crate::support::{
    ACKS_ALL, Client, PATIENCE, TIMEOUT_MS, TOPIC, broker, eventually, signal, suspend,
};

/// Asks this broker for a new producer id.
fn producer_id(address: &str) -> i64 {
    let request = wire::InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: 0,
        producer_id: -1,
        producer_epoch: -1,
    };
    let mut connection = Connection::open(address, PATIENCE).unwrap();
    eventually("an id", || {
        let response: wire::InitProducerIdResponse = connection.call(4, &request).unwrap();
        (response.error == ErrorCode::None).then_some(response.producer_id)
    })
}

/// Produces one record as an idempotent producer, with its sequence number as the value. Returns
/// its offset.
fn send(address: &str, (id, sequence): (i64, i32), timeout_ms: i32) -> Result<u64, ErrorCode> {
    let mut client = Client::to(address);
    client.send_batch(ACKS_ALL, timeout_ms, &[0], &batch_of(id, sequence));
    client.produced()[0]
}

/// Builds the batch that [`send`] sends. Its timestamp is in 1970.
fn batch_of(id: i64, sequence: i32) -> Vec<u8> {
    let value = sequence.to_string();
    let record = NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() };
    let mut batch = batch::build(&[record]).unwrap();
    batch::sign(&mut batch, (id, 0), sequence);
    batch
}

/// Retries a batch on each broker in turn. Returns the index of the broker that acknowledges it,
/// and the offset.
fn send_until_acknowledged(brokers: &[Broker], batch: (i64, i32)) -> (usize, u64) {
    let mut turns = brokers.iter().enumerate().cycle();
    eventually("a leader acknowledges", || {
        let (index, broker) = turns.next()?;
        Some((index, send(&broker.address, batch, TIMEOUT_MS).ok()?))
    })
}

#[test]
fn a_retry_is_appended_once_and_acknowledged_only_when_committed() {
    let dir = tempdir().unwrap();
    let (cluster, mut brokers) = start(dir.path(), &["broker.session.timeout.ms=900000"]);
    let mut ids: Vec<_> = brokers.iter().map(|broker| producer_id(&broker.address)).collect();
    let id = ids[0];

    // After sequence 0, sequence 2 leaves a gap.
    let (position, _) = send_until_acknowledged(&brokers, (id, 0));
    let Broker { address: leader, pid: leader_pid, .. } = brokers.remove(position);
    assert_eq!(send(&leader, (id, 2), TIMEOUT_MS), Err(ErrorCode::OutOfOrderSequenceNumber));

    // While a follower is paused, neither a batch nor its retry is acknowledged. Afterwards a third
    // attempt gets the offset of the first.
    let follower_pid = brokers[0].pid;
    suspend(follower_pid);
    let attempts = [0; 2].map(|_| send(&leader, (id, 1), 50));
    signal(follower_pid, Signal::CONT);
    assert_eq!(attempts, [Err(ErrorCode::RequestTimedOut); 2]);
    assert_eq!(send(&leader, (id, 1), TIMEOUT_MS), Ok(1));

    // The next leader recognises sequences 0 and 1 as retries, and appends 2.
    signal(leader_pid, Signal::KILL);
    assert_eq!(
        [0, 1, 2].map(|sequence| send_until_acknowledged(&brokers, (id, sequence)).1),
        [0, 1, 2]
    );
    cluster.interrupt();

    // After a restart of all brokers, sequence 2 is a retry, and 3 is new.
    let (cluster, brokers) = start(dir.path(), &[]);
    assert_eq!([2, 3].map(|sequence| send_until_acknowledged(&brokers, (id, sequence)).1), [2, 3]);
    assert_eq!(consume(&brokers, 4), ["0", "1", "2", "3"]);

    // Each of the three brokers has given out an id before and after the restart, and all differ.
    ids.extend(brokers.iter().map(|broker| producer_id(&broker.address)));
    assert_eq!(ids.iter().collect::<std::collections::BTreeSet<_>>().len(), 6);
    cluster.interrupt();
}

#[test]
fn a_snapshot_knows_a_producer_whose_records_are_deleted() {
    let dir = tempdir().unwrap();
    let (first, mut client) = broker(dir.path(), "log.segment.bytes=1024", sync_file);
    let address = client.address();
    let id = producer_id(&address);
    for sequence in 0..7 {
        assert_eq!(send(&address, (id, sequence), TIMEOUT_MS), Ok(sequence as u64));
    }

    // A large record at offset 7 rolls the segment. Delete all eight records.
    client.produce(0, &"x".repeat(900)).unwrap();
    let mut connection = Connection::open(&address, PATIENCE).unwrap();
    assert_eq!(delete_records(&mut connection, 8, TIMEOUT_MS), Ok(8));
    first.shut_down().unwrap();
    assert!(!dir.path().join(format!("orders-0/{:020}.log", 0)).exists());

    let (second, client) = broker(dir.path(), "log.segment.bytes=1024", sync_file);
    let address = client.address();
    eventually("it leads", || send(&address, (id, 6), TIMEOUT_MS).ok());

    // The broker remembers the last five batches, which are sequences 2 to 6. So 1 is too old, 2
    // and 6 are retries, 8 leaves a gap, and 7 is appended at offset 8.
    let out_of_order = Err(ErrorCode::OutOfOrderSequenceNumber);
    let sent = [1, 2, 6, 8, 7].map(|sequence| send(&address, (id, sequence), TIMEOUT_MS));
    assert_eq!(sent, [out_of_order, Ok(2), Ok(6), out_of_order, Ok(8)]);
    second.shut_down().unwrap();
}

#[test]
fn a_producer_goes_on_in_a_topic_that_is_recreated_and_a_new_one_begins_at_0() {
    let dir = tempdir().unwrap();
    let (broker, client) = broker(dir.path(), "", sync_file);
    let address = client.address();
    let old = producer_id(&address);
    assert_eq!(send(&address, (old, 0), TIMEOUT_MS), Ok(0));

    let topic = broker.metadata().topic_named(TOPIC).unwrap().clone();
    broker.propose(Command::DeleteTopic { topic: topic.id }).unwrap();
    let new = producer_id(&address);
    let placement = Placement::Spread { partitions: 1, replication_factor: 1 };
    broker
        .propose(Command::CreateTopic { name: TOPIC.into(), placement, config: topic.config })
        .unwrap();

    // Both send sequence 1. Only the producer from before the deletion can have lost its first
    // batch with the old topic.
    let sent = [old, new].map(|id| send(&address, (id, 1), TIMEOUT_MS));
    assert_eq!(sent, [Ok(0), Err(ErrorCode::OutOfOrderSequenceNumber)]);
    broker.shut_down().unwrap();
}

#[test]
fn a_second_batch_does_not_overtake_the_first_after_a_topic_was_deleted() {
    for deleted in [TOPIC, "other"] {
        let dir = tempdir().unwrap();
        let (broker, client) = broker(dir.path(), "", sync_file);
        let address = client.address();
        client.run("topic delete orders");
        client.run(&format!("topic create {deleted}"));
        let id = producer_id(&address);
        client.run(&format!("topic delete {deleted}"));
        // A producer from before the deletion of a topic with the same name may start at any
        // sequence, unless the broker has seen its first batch. So show the broker that batch.
        if deleted == TOPIC {
            assert_eq!(
                send(&address, (id, 0), TIMEOUT_MS),
                Err(ErrorCode::UnknownTopicOrPartition)
            );
        }

        // Sequence 1 is refused until sequence 0 has been appended.
        client.run("topic create orders");
        let sent = [1, 0, 1].map(|sequence| send(&address, (id, sequence), TIMEOUT_MS));
        assert_eq!(sent, [Err(ErrorCode::OutOfOrderSequenceNumber), Ok(0), Ok(1)], "{deleted}");
        broker.shut_down().unwrap();
    }
}

#[test]
fn after_an_unclean_election_an_unknown_producer_goes_on() {
    let dir = tempdir().unwrap();
    let (mut cluster, brokers) = start(dir.path(), &["min.insync.replicas=1"]);
    let client = Client::to(&brokers[2].address);
    client.run("topic reassign orders --partition 0 --replicas 1,2");
    client.run("topic alter orders --config unclean.leader.election.enable=true");
    let id = producer_id(&brokers[2].address);

    // Only broker 1 gets the producer's first batch, and then it stops too.
    signal(brokers[1].pid, Signal::TERM);
    cluster.line("exited");
    eventually("it is written", || send(&brokers[0].address, (id, 0), TIMEOUT_MS).ok());
    signal(brokers[0].pid, Signal::TERM);
    cluster.line("exited");

    // Broker 2 is elected uncleanly, and accepts sequence 1 at offset 0. A producer that got its id
    // after the election must still begin at 0.
    let mut back = serve(dir.path(), &settings_file(1));
    back.line("serves");
    assert_eq!(eventually("it goes on", || send(&brokers[1].address, (id, 1), TIMEOUT_MS).ok()), 0);
    let later = producer_id(&brokers[1].address);
    assert_eq!(
        send(&brokers[1].address, (later, 1), TIMEOUT_MS),
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
}

/// An election that compares the replicas' logs loses no committed record. If the new leader does
/// not know a producer, it can therefore require the producer to start at sequence 0.
#[test]
fn after_an_election_by_logs_an_unknown_producer_begins_at_zero() {
    let dir = tempdir().unwrap();
    let (mut cluster, brokers) = start(dir.path(), &[]);
    let [known, unknown] = [(); 2].map(|()| producer_id(&brokers[0].address));
    send_until_acknowledged(&brokers, (known, 0));

    // A broker cannot vouch for a folder that was replaced, so the controller compares the logs.
    kill_all(&mut cluster, &brokers);
    (0..3).for_each(|index| replace_with_copy(dir.path(), index));
    let _all = start_brokers(dir.path(), [0, 1, 2]);

    let (position, _) = send_until_acknowledged(&brokers, (known, 1));
    let leader = &brokers[position].address;
    assert_eq!(send(leader, (unknown, 1), TIMEOUT_MS), Err(ErrorCode::OutOfOrderSequenceNumber));
}

#[test]
fn a_retry_is_recognised_after_ten_thousand_other_producers_and_a_restart() {
    let dir = tempdir().unwrap();
    let (first, mut client) = broker(dir.path(), "", sync_file);
    let id = producer_id(&client.address());
    for other in id..=id + 10_001 {
        client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch_of(other, 0));
        client.produced()[0].unwrap();
    }
    assert_eq!(send(&client.address(), (id, 0), TIMEOUT_MS), Ok(0));
    first.shut_down().unwrap();

    let (second, client) = broker(dir.path(), "", sync_file);
    assert_eq!(eventually("it leads", || send(&client.address(), (id, 0), TIMEOUT_MS).ok()), 0);
    second.shut_down().unwrap();
}

#[test]
fn an_idle_producer_is_forgotten_after_the_expiration_and_goes_on() {
    let dir = tempdir().unwrap();
    let (broker, client) = broker(dir.path(), "producer.id.expiration.ms=500", sync_file);
    let address = client.address();
    let id = producer_id(&address);
    let began = std::time::Instant::now();
    assert_eq!(send(&address, (id, 0), TIMEOUT_MS), Ok(0));

    // The gap is refused for as long as the producer is known.
    assert_eq!(eventually("it is forgotten", || send(&address, (id, 7), TIMEOUT_MS).ok()), 1);
    assert!(began.elapsed().as_millis() >= 500);
    broker.shut_down().unwrap();
}

#[test]
fn a_new_replica_recognises_the_retry_of_a_batch_that_it_has_never_had() {
    let mut fleet = two_replicas("");
    let [known, unknown] = [(); 2].map(|()| producer_id(fleet.address(1)));
    for sequence in 0..2 {
        eventually("it is written", || send(fleet.address(1), (known, sequence), TIMEOUT_MS).ok());
    }
    let mut connection = Connection::open(fleet.address(1), PATIENCE).unwrap();
    assert_eq!(delete_records(&mut connection, 2, TIMEOUT_MS), Ok(2));
    fleet.succeed("topic reassign orders --partition 0 --replicas 3");
    await_fields(&fleet, &json!({"replicas": [3], "leader": 3}));

    // Broker 3 also knows that the other producer has never written, before and after a restart.
    for _ in 0..2 {
        let address = fleet.address(3);
        assert_eq!(eventually("it leads", || send(address, (known, 1), TIMEOUT_MS).ok()), 1);
        assert_eq!(
            send(address, (unknown, 1), TIMEOUT_MS),
            Err(ErrorCode::OutOfOrderSequenceNumber)
        );
        fleet.shut_down(3);
        fleet.start(&[3]);
    }
}

#[test]
fn a_broker_that_has_lost_the_state_of_deleted_batches_refuses_what_may_be_a_retry() {
    let dir = tempdir().unwrap();
    let (first, client) = broker(dir.path(), "", sync_file);
    let id = producer_id(&client.address());
    assert_eq!(send(&client.address(), (id, 0), TIMEOUT_MS), Ok(0));
    assert_eq!(delete_records(&mut client.connection(), 1, TIMEOUT_MS), Ok(1));
    first.shut_down().unwrap();
    std::fs::remove_file(dir.path().join(format!("orders-0/{:020}.snapshot", 1))).unwrap();

    // A producer from after the loss is not in doubt.
    let (second, mut client) = broker(dir.path(), "", sync_file);
    let address = client.address();
    let new = producer_id(&address);
    assert_eq!(eventually("it leads", || send(&address, (new, 0), TIMEOUT_MS).ok()), 1);
    assert_eq!(send(&address, (id, 0), TIMEOUT_MS), Err(ErrorCode::UnknownProducerId));

    // The client goes on with a record that is younger than the loss.
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let record = NewRecord { timestamp: now_ms + 1, ..NewRecord::default() };
    let mut bumped = batch::build(&[record]).unwrap();
    batch::sign(&mut bumped, (id, 1), 0);
    client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &bumped);
    assert_eq!(client.produced(), [Ok(2)]);
    second.shut_down().unwrap();
}
