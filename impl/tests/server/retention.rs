//! Deletion of records by age, by size and on request, and offset lookup by timestamp.
//!
//! The records of `produce` have timestamp 0, so the default retention deletes them.

use std::fs;
use std::path::Path;

use klog::client::Connection;
use klog::server::sync_file;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::ErrorCode;
use klog::wire;
use rustix::process::Signal;
use serde_json::json;
use tempfile::tempdir;

use crate::cluster::{Broker, produce, start};
use crate::fleet::{CURRENT, Fleet};
use crate::operating::await_partition;
use crate::support::{
    ACKS_ALL, Client, TIMEOUT_MS, TOPIC, broker, eventually, signal, suspend, with_checksum,
};

/// With these settings, two batches from [`produce_at`] fill a segment.
const SEGMENTS: &str = "log.segment.bytes=1024\nlog.retention.check.interval.ms=1";

/// With these settings, a paused follower stays in the ISR.
const PATIENT: [&str; 2] = ["broker.session.timeout.ms=900000", "replica.fetch.wait.max.ms=20"];

/// Produces one batch with these timestamps, and with a max timestamp of -1 in its header.
fn produce_at(client: &mut Client, timestamps: &[i64]) {
    let value = vec![b'x'; 400 / timestamps.len()];
    let record = |&timestamp| NewRecord { value: Some(&value), timestamp, ..NewRecord::default() };
    let mut batch = batch::build(&timestamps.iter().map(record).collect::<Vec<_>>()).unwrap();
    // These bytes are the max timestamp.
    batch[35..43].fill(0xff);
    client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &with_checksum(batch));
    client.produced()[0].unwrap();
}

/// Sends ListOffsets for partition 0, and returns the offset that it finds for this timestamp.
fn offset_at(connection: &mut Connection, timestamp: i64) -> Option<u64> {
    list_offset(connection, timestamp).ok().flatten()
}

/// Like [`offset_at`], but tells an error from a lookup that finds nothing.
fn list_offset(connection: &mut Connection, timestamp: i64) -> Result<Option<u64>, ErrorCode> {
    let partitions =
        vec![wire::ListPartition { partition: 0, current_leader_epoch: None, timestamp }];
    let request = wire::ListOffsetsRequest {
        replica_id: None,
        isolation_level: wire::IsolationLevel::ReadUncommitted,
        topics: vec![wire::ListTopic { name: TOPIC, partitions }],
    };
    let response: wire::ListOffsetsResponse<'_> = connection.call(11, &request).unwrap();
    let part = &response.topics[0].partitions[0];
    if part.error == ErrorCode::None { Ok(part.offset.map(|it| it.0)) } else { Err(part.error) }
}

/// Deletes the records of partition 0 below `offset`, and returns the new low watermark.
pub fn delete_records(
    connection: &mut Connection,
    offset: i64,
    timeout_ms: i32,
) -> Result<u64, ErrorCode> {
    let partitions = vec![wire::DeleteRecordsPartition { partition: 0, offset }];
    let topics = vec![wire::DeleteRecordsTopic { name: TOPIC, partitions }];
    let response: wire::DeleteRecordsResponse<'_> =
        connection.call(2, &wire::DeleteRecordsRequest { topics, timeout_ms }).unwrap();
    let part = response.topics[0].partitions[0];
    part.low_watermark.map(|offset| offset.0).ok_or(part.error)
}

/// Returns the base offset of each segment of partition 0.
fn segments(data: &Path) -> Vec<u64> {
    let files = fs::read_dir(data.join("orders-0")).unwrap().flatten();
    let base = |file: fs::DirEntry| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok();
    let mut bases: Vec<u64> = files.filter_map(base).collect();
    bases.sort_unstable();
    bases
}

#[test]
fn a_lookup_finds_the_first_record_that_is_not_older_also_after_a_restart() {
    let dir = tempdir().unwrap();
    let settings = format!("{SEGMENTS}\nlog.retention.ms=-1");
    let batches = [[10, 30], [20, 25], [90, 40], [50, 60], [90, 70], [5, 80]];
    let (first, mut client) = broker(dir.path(), &settings, sync_file);
    for batch in batches {
        produce_at(&mut client, &batch);
    }

    // Checks every lookup in a log that starts at offset `start`. A record's offset is its index in
    // `timestamps`.
    let check = |connection: &mut Connection, start: usize| {
        let timestamps = batches.as_flattened();
        for ms in 0..100 {
            let expected = (start..timestamps.len()).find(|offset| timestamps[*offset] >= ms);
            assert_eq!(offset_at(connection, ms), expected.map(|offset| offset as u64), "at {ms}");
        }

        // The largest timestamp is 90, at offsets 4 and 8. The first that is left counts.
        assert_eq!(
            offset_at(connection, wire::MAX_TIMESTAMP),
            Some(if start <= 4 { 4 } else { 8 })
        );
    };

    let connection = &mut client.connection();
    check(connection, 0);

    // The log ends at offset 12. Offset 5 is in the middle of a batch.
    assert_eq!(
        (delete_records(connection, 13, 0), delete_records(connection, 5, 0)),
        (Err(ErrorCode::OffsetOutOfRange), Ok(5))
    );
    check(connection, 5);
    first.shut_down().unwrap();

    let (second, client) = broker(dir.path(), &settings, sync_file);
    check(&mut client.connection(), 5);
    second.shut_down().unwrap();
}

#[test]
fn no_offset_is_in_tiered_storage() {
    let dir = tempdir().unwrap();
    let (broker, mut client) = broker(dir.path(), "", sync_file);
    client.produce(0, "local").unwrap();

    // These ask for the earliest local, the latest tiered and the earliest pending offset.
    let found = [-4, -5, -6, -7].map(|timestamp| list_offset(&mut client.connection(), timestamp));
    assert_eq!(found, [Ok(Some(0)), Ok(None), Ok(None), Err(ErrorCode::InvalidRequest)]);
    broker.shut_down().unwrap();
}

#[test]
fn whole_segments_go_by_age_or_by_size() {
    // The timestamps are in 1970 and 2020, and the retention time is 47 years.
    let old = 1;
    let young = 1_600_000_000_000;
    let by_age = "log.retention.ms=1500000000000\nlog.roll.ms=9000000000000";

    // Each case has a limit, the times of six batches, and the base offsets of the segments that
    // stay. The segments begin at offsets 0, 2 and 4. If all of them go, an empty one begins at 6.
    for (limit, times, kept) in [
        (by_age, [old, old, old, young, old, old], vec![2, 4]),
        (by_age, [old; 6], vec![6]),
        (
            "log.retention.ms=-1\nlog.roll.ms=9000000000000\nlog.retention.bytes=1000",
            [old; 6],
            vec![2, 4],
        ),
    ] {
        let dir = tempdir().unwrap();
        let (broker, mut client) =
            broker(dir.path(), &format!("log.segment.bytes=1024\n{limit}"), sync_file);
        for time in times {
            produce_at(&mut client, &[time]);
        }
        broker.shut_down().unwrap();

        // The topic keeps its limit, and this broker checks it every millisecond.
        let (broker, client) = crate::support::broker(dir.path(), SEGMENTS, sync_file);
        eventually("segments go", || (segments(dir.path()) == kept).then_some(()));
        assert_eq!(offset_at(&mut client.connection(), wire::EARLIEST_TIMESTAMP), Some(kept[0]));
        broker.shut_down().unwrap();
    }
}

#[test]
fn a_segment_is_rolled_by_the_times_of_its_records_or_when_it_is_idle() {
    let dir = tempdir().unwrap();
    let settings =
        format!("{SEGMENTS}\nlog.retention.ms=-1\nlog.roll.hours=1\nlog.segment.bytes=99999");
    let (broker, mut client) = broker(dir.path(), &settings, sync_file);

    // Only the last record is more than an hour younger than the first, so it begins a segment.
    for ms in [1, 2, 3_600_001, 3_600_002] {
        produce_at(&mut client, &[ms]);
        // Give the retention check time to run.
        client.send_fetch(&[0], i32::MAX, i32::MAX, 100);
        client.fetched();
    }
    assert_eq!(segments(dir.path()), [0, 3]);

    client.run("topic alter orders --config segment.ms=1");
    eventually("it rolls", || (segments(dir.path()) == [0, 3, 4]).then_some(()));
    broker.shut_down().unwrap();
}

#[test]
fn followers_delete_too_and_nothing_above_the_high_watermark_goes() {
    let dir = tempdir().unwrap();
    let settings: Vec<_> = SEGMENTS.lines().chain(PATIENT).collect();
    let (cluster, brokers) = start(dir.path(), &settings);
    let leader = produce(&brokers, "of 1970");
    let mut client = Client::to(&brokers[leader].address);
    let follower = brokers[(leader + 1) % 3].pid;
    let connection = &mut client.connection();
    let hw = offset_at(connection, wire::LATEST_TIMESTAMP).unwrap();
    let await_single_segment_at = |start: u64| {
        let has = |id| segments(&dir.path().join(format!("klog-data/broker-{id}"))) == [start];
        eventually("all have deleted", || (1..=3).all(has).then_some(()));
    };

    // Every replica deletes the committed record.
    await_single_segment_at(hw);

    // A paused follower holds the high watermark back. The next record is as old, but neither
    // retention nor DeleteRecords removes it until it is committed.
    suspend(follower);
    client.send_produce(ACKS_ALL, 300, &[0], "of 1970 too");
    let produced = client.produced();
    let start = offset_at(connection, wire::EARLIEST_TIMESTAMP);
    let deleted = delete_records(connection, hw as i64 + 1, 0);
    signal(follower, Signal::CONT);

    assert_eq!((produced[0], start), (Err(ErrorCode::RequestTimedOut), Some(hw)));
    assert_eq!(deleted, Err(ErrorCode::OffsetOutOfRange));
    await_single_segment_at(hw + 1);
    cluster.interrupt();
}

#[test]
fn a_deletion_waits_for_the_isr() {
    let dir = tempdir().unwrap();
    let (cluster, brokers) = start(dir.path(), &PATIENT);
    let leader = produce(&brokers, "one");
    let connection = &mut Client::to(&brokers[leader].address).connection();
    let follower = brokers[(leader + 1) % 3].pid;

    suspend(follower);
    let deleted = delete_records(connection, 1, 100);
    signal(follower, Signal::CONT);
    assert_eq!(
        (deleted, delete_records(connection, 1, TIMEOUT_MS)),
        (Err(ErrorCode::RequestTimedOut), Ok(1))
    );
    cluster.interrupt();
}

#[test]
fn a_follower_whose_log_begins_within_a_batch_knows_its_time() {
    let dir = tempdir().unwrap();
    let (mut cluster, mut brokers) = start(dir.path(), &["log.retention.ms=-1"]);
    let leader = brokers.remove(produce(&brokers, "one"));
    let mut client = Client::to(&leader.address);
    let connection = &mut client.connection();
    let late = brokers.remove(0);

    // While a follower is down, the log start moves to the second record of a batch.
    signal(late.pid, Signal::KILL);
    produce_at(&mut client, &[10, 20, 30]);
    let start = offset_at(connection, 20).unwrap();
    assert_eq!(delete_records(connection, start as i64, TIMEOUT_MS), Ok(start));
    let again = crate::cluster::restart(dir.path(), &mut cluster);
    await_partition(&leader, &json!({"isr": [1, 2, 3]}));

    // The restarted follower is the next replica in the assignment, so it becomes the leader.
    signal(leader.pid, Signal::KILL);
    let connection = &mut Client::to(&late.address).connection();
    assert_eq!(eventually("it finds the record", || offset_at(connection, 0)), start);
    again.interrupt();
    cluster.interrupt();
}

/// Starts three voters with these further settings. Brokers 1 and 2 have the topic, and 1 leads it.
pub fn two_replicas(more: &'static str) -> Fleet {
    let mut fleet = Fleet::new(CURRENT);
    fleet.more = more;
    fleet.start(&[1, 2, 3]);
    fleet.succeed("topic create orders");
    fleet.succeed("topic reassign orders --partition 0 --replicas 1,2");
    await_fields(&fleet, &json!({"replicas": [1, 2], "isr": [1, 2], "leader": 1}));
    fleet
}

/// Waits until broker 3 shows these fields of the partition.
pub fn await_fields(fleet: &Fleet, fields: &serde_json::Value) {
    await_partition(&Broker::at(fleet.address(3).to_owned()), fields);
}

/// Waits until a broker leads, and gives it `count` batches from [`produce_at`] with this
/// timestamp.
fn fill(fleet: &Fleet, id: u64, count: usize, ms: i64) {
    let mut client = Client::to(fleet.address(id));
    eventually("it leads", || offset_at(&mut client.connection(), wire::LATEST_TIMESTAMP));
    (0..count).for_each(|_| produce_at(&mut client, &[ms]));
}

/// Waits until a broker serves consumers. Its very first responses must show this log start.
#[track_caller]
fn assert_starts_at(fleet: &Fleet, id: u64, start: u64) {
    let mut client = Client::to(fleet.address(id));
    let connection = &mut client.connection();
    let first = eventually("it serves", || {
        client.send_fetch(&[start - 1], 0, i32::MAX, 0);
        let fetched = client.fetched().remove(0);
        assert!(fetched.is_err(), "a deleted record is served");
        let by_time = offset_at(connection, 0);
        assert!(by_time.is_none_or(|offset| offset == start), "{by_time:?}");
        offset_at(connection, wire::EARLIEST_TIMESTAMP)
    });
    assert_eq!(first, start);
}

#[test]
fn a_replica_that_has_missed_a_deletion_carries_it_out_when_its_log_is_elected() {
    for is_by_retention in [false, true] {
        let mut fleet = two_replicas(
            "min.insync.replicas=1\nlog.segment.bytes=1024\nlog.retention.check.interval.ms=10\n\
             log.retention.ms=-1\nlog.roll.ms=9000000000000",
        );
        fill(&fleet, 1, 2, 1);
        fill(&fleet, 1, 2, 1_600_000_000_000);
        fleet.shut_down(1);

        fill(&fleet, 2, 0, 0);
        let connection = &mut Client::to(fleet.address(2)).connection();
        if is_by_retention {
            fleet.succeed("topic alter orders --config retention.ms=1500000000000");
            eventually("it expires", || {
                offset_at(connection, wire::EARLIEST_TIMESTAMP).filter(|start| *start == 2)
            });
            fleet.succeed("topic alter orders --config retention.ms=-1");
        } else {
            assert_eq!(delete_records(connection, 2, TIMEOUT_MS), Ok(2));
        }

        // Broker 2 loses its log, so only broker 1 can be elected.
        fleet.kill(2);
        fs::remove_dir_all(fleet.dir.path().join("data-2/orders-0")).unwrap();
        fleet.start(&[1, 2]);
        assert_starts_at(&fleet, 1, 2);
    }
}

#[test]
fn after_an_unclean_election_only_the_new_records_at_deleted_offsets_are_served() {
    let mut fleet = two_replicas("min.insync.replicas=1\nunclean.leader.election.enable=true");
    fill(&fleet, 1, 3, 1);
    fleet.shut_down(1);
    fill(&fleet, 2, 5, 1);
    assert_eq!(
        delete_records(&mut Client::to(fleet.address(2)).connection(), 7, TIMEOUT_MS),
        Ok(7)
    );
    fleet.shut_down(2);

    // Broker 1 has only deleted records. Those that it writes at offsets 3 to 5 outlive its epoch.
    fleet.start(&[1]);
    assert_starts_at(&fleet, 1, 3);
    fill(&fleet, 1, 3, 1);
    fleet.shut_down(1);
    fleet.start(&[1]);
    assert_starts_at(&fleet, 1, 3);

    // A deletion among them lasts too, even if the files with the log start are lost.
    assert_eq!(
        delete_records(&mut Client::to(fleet.address(1)).connection(), 5, TIMEOUT_MS),
        Ok(5)
    );
    fleet.shut_down(1);
    for file in ["log-start-offset-checkpoint", "orders-0/log-start"] {
        fs::remove_file(fleet.dir.path().join("data-1").join(file)).ok();
    }
    fleet.start(&[1]);
    assert_starts_at(&fleet, 1, 5);
}

#[test]
fn a_log_of_deleted_records_is_not_set_aside() {
    let mut fleet = two_replicas("min.insync.replicas=1\nunclean.leader.election.enable=true");
    fill(&fleet, 1, 3, 1);
    fleet.shut_down(1);
    fill(&fleet, 2, 0, 1);
    let connection = &mut Client::to(fleet.address(2)).connection();
    assert_eq!(delete_records(connection, 3, TIMEOUT_MS), Ok(3));

    // Broker 2 loses its log, and is elected uncleanly. Broker 1 then drops all that it has.
    fleet.kill(2);
    fs::remove_dir_all(fleet.dir.path().join("data-2/orders-0")).unwrap();
    fleet.start(&[2]);
    fill(&fleet, 2, 1, 1);
    fleet.start(&[1]);
    await_fields(&fleet, &json!({"isr": [1, 2]}));

    let folder = fs::read_dir(fleet.dir.path().join("data-1")).unwrap();
    let names: Vec<_> = folder.map(|entry| entry.unwrap().file_name()).collect();
    assert!(!names.iter().any(|name| name.to_string_lossy().ends_with("stray")), "{names:?}");
}

#[test]
fn a_leader_whose_high_watermark_is_among_deleted_records_serves_no_consumer() {
    let mut fleet = two_replicas(
        "min.insync.replicas=2\nunclean.leader.election.enable=true\n\
         replica.high.watermark.checkpoint.interval.ms=900000",
    );
    fill(&fleet, 1, 3, 1);
    await_fields(&fleet, &json!({"lags": [0, 0]}));
    fleet.kill(2);
    await_fields(&fleet, &json!({"isr": [1]}));
    assert_eq!(
        delete_records(&mut Client::to(fleet.address(1)).connection(), 2, TIMEOUT_MS),
        Ok(2)
    );

    // Broker 2 restarts with the high watermark 0, which cannot advance while it is alone.
    fleet.shut_down(1);
    fleet.start(&[2]);
    await_fields(&fleet, &json!({"leader": 2}));
    let mut client = Client::to(fleet.address(2));
    let earliest = list_offset(&mut client.connection(), wire::EARLIEST_TIMESTAMP);
    let refusal = ErrorCode::NotLeaderOrFollower;
    assert_eq!((client.consume(), earliest), (Err(refusal), Err(refusal)));

    fleet.start(&[1]);
    assert_starts_at(&fleet, 2, 2);
}
