//! Committed offsets survive a kill of the coordinator and compaction of the offsets topic.

use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::thread;

use klog::client::Connection;
use klog::server::sync_file;
use klog::types::ErrorCode;
use klog::wire;
use rustix::process::Signal;
use tempfile::tempdir;

use crate::cluster::start;
use crate::support::{PATIENCE, TOPIC, broker, eventually, klog, signal, suspend};

/// Returns the address of a group's coordinator, as this broker knows it.
fn coordinator(address: &str, group: &str) -> Option<String> {
    let request = wire::FindCoordinatorRequest { key: group, key_type: 0, keys: Vec::new() };
    let mut connection = Connection::open(address, PATIENCE).ok()?;
    let found: wire::FindCoordinatorResponse<'_> = connection.call(2, &request).ok()?;
    (found.error == ErrorCode::None).then(|| format!("{}:{}", found.host, found.port))
}

/// Connects to a group's coordinator, which it finds through the broker at `address`.
pub fn connect(address: &str, group: &str) -> Option<Connection> {
    Connection::open(&coordinator(address, group)?, PATIENCE).ok()
}

/// Commits each of these offsets of partition 0 in turn, in one request. Returns `None` if the
/// commit fails.
pub fn commit(
    connection: &mut Connection,
    group_id: &str,
    offsets: impl Iterator<Item = i64>,
) -> Option<()> {
    let part =
        |offset| wire::CommitPartition { partition: 0, offset, leader_epoch: -1, metadata: None };
    let request = wire::OffsetCommitRequest {
        group_id,
        generation_id: -1,
        member_id: "",
        group_instance_id: None,
        retention_time_ms: -1,
        topics: vec![wire::CommitTopic { name: TOPIC, partitions: offsets.map(part).collect() }],
    };

    let response: wire::OffsetCommitResponse<'_> = connection.call(8, &request).ok()?;
    (response.topics[0].partitions[0].error == ErrorCode::None).then_some(())
}

/// Returns a group's committed offset of partition 0, once its coordinator responds.
pub fn committed(address: &str, group_id: &str) -> i64 {
    let topics = Some(vec![wire::OffsetFetchTopic { name: TOPIC, partitions: vec![0] }]);
    let request =
        wire::OffsetFetchRequest { group_id, topics, groups: Vec::new(), require_stable: false };
    eventually("a coordinator tells the offset", || {
        let mut connection = connect(address, group_id)?;
        let response: wire::OffsetFetchResponse<'_> = connection.call(7, &request).ok()?;
        (response.error == ErrorCode::None).then(|| response.topics[0].partitions[0].offset)
    })
}

#[test]
fn no_acknowledged_commit_is_lost_with_its_coordinator() {
    let dir = tempdir().unwrap();
    let (cluster, mut brokers) = start(dir.path(), &["offsets.topic.num.partitions=1"]);
    let address = eventually("a coordinator", || coordinator(&brokers[0].address, "g"));
    let position = brokers.iter().position(|broker| broker.address == address).unwrap();
    let coordinator_pid = brokers.remove(position).pid;
    let mut connection = Connection::open(&address, PATIENCE).unwrap();
    eventually("it takes a commit", || commit(&mut connection, "g", 0..1));

    // Commit one offset after another, until the coordinator is killed in their midst.
    let acknowledged = AtomicI64::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut offset = 1;
            while commit(&mut connection, "g", offset..=offset).is_some() {
                acknowledged.store(offset, SeqCst);
                offset += 1;
            }
        });
        eventually("commits are under way", || (acknowledged.load(SeqCst) > 20).then_some(()));
        signal(coordinator_pid, Signal::KILL);
    });

    // The commit that was in flight may have been stored, but not acknowledged.
    let last = acknowledged.into_inner();
    assert!([last, last + 1].contains(&committed(&brokers[0].address, "g")));
    cluster.interrupt();
}

#[test]
fn a_commit_is_neither_acknowledged_nor_told_before_the_isr_has_it() {
    let dir = tempdir().unwrap();
    let settings = ["offsets.topic.num.partitions=1", "broker.session.timeout.ms=900000"];
    let (cluster, brokers) = start(dir.path(), &settings);
    let address = eventually("a coordinator", || coordinator(&brokers[0].address, "g"));
    let [mut writer, mut reader] = [0; 2].map(|_| Connection::open(&address, PATIENCE).unwrap());
    eventually("it takes a commit", || commit(&mut writer, "g", 1..2));

    // While a follower in the ISR is paused, commit offset 2, and ask for the group's offset. Both
    // requests give up after 300 ms.
    let follower = brokers.iter().find(|broker| broker.address != address).unwrap().pid;
    suspend(follower);
    for connection in [&mut writer, &mut reader] {
        connection.set_timeout(std::time::Duration::from_millis(300));
    }
    let acknowledged = commit(&mut writer, "g", 2..3);
    let request = wire::OffsetFetchRequest {
        group_id: "g",
        topics: None,
        groups: Vec::new(),
        require_stable: false,
    };
    let response: Option<wire::OffsetFetchResponse<'_>> = reader.call(7, &request).ok();
    let fetched = response.map(|response| format!("{response:?}"));
    signal(follower, Signal::CONT);

    // The commit was neither acknowledged nor visible. It takes effect once the follower is back.
    assert_eq!(acknowledged, None);
    assert!(!fetched.as_ref().is_some_and(|text| text.contains("offset: 2")), "{fetched:?}");
    eventually("it is committed", || (committed(&address, "g") == 2).then_some(()));
    cluster.interrupt();
}

#[test]
fn the_log_of_offsets_stays_short_and_keeps_the_latest_of_each() {
    let dir = tempdir().unwrap();
    let settings = "offsets.topic.num.partitions=1\noffsets.topic.segment.bytes=50000\n\
                    log.cleaner.backoff.ms=10";
    let (first, client) = broker(dir.path(), settings, sync_file);
    let address = client.address();

    // One group commits offset 7, and never again.
    let mut connection = eventually("a coordinator", || connect(&address, "idle"));
    commit(&mut connection, "idle", 7..8).unwrap();

    let mut next = 0;
    // Another group's commits write about 900 kB, most of which compaction removes.
    for _ in 0..100 {
        commit(&mut connection, "busy", next..next + 200).unwrap();
        next += 200;
    }
    let folder = dir.path().join("__consumer_offsets-0");
    eventually("the log is compacted", || {
        let files = folder.read_dir().unwrap().flatten().flat_map(|entry| entry.metadata());
        let bytes: u64 = files.map(|file| file.len()).sum();
        (bytes < 200_000).then_some(())
    });

    // The topic cannot be deleted.
    let (code, _, said) = klog(
        dir.path(),
        &["topic", "delete", "__consumer_offsets", "--bootstrap-server", &address],
    );
    assert!(code != 0 && said.contains("the brokers' own"), "{said}");
    first.shut_down().unwrap();

    // After a restart, each group has its last commit.
    let (second, client) = broker(dir.path(), settings, sync_file);
    let address = client.address();
    assert_eq!([committed(&address, "idle"), committed(&address, "busy")], [7, next - 1]);
    second.shut_down().unwrap();
}

/// Sends each request that shows the state of group `g` without changing it, and returns the
/// errors. An offset that is returned must be `current`.
fn errors_of_reads(address: &str, current: i64) -> Vec<ErrorCode> {
    let fetch = |version| {
        let topics = Some(vec![wire::OffsetFetchTopic { name: TOPIC, partitions: vec![0] }]);
        let group_id = "g";
        let group = wire::OffsetFetchGroup {
            group_id,
            member_id: None,
            member_epoch: -1,
            topics: topics.clone(),
        };
        let request = wire::OffsetFetchRequest {
            group_id,
            topics,
            groups: vec![group],
            require_stable: false,
        };
        let mut connection = Connection::open(address, PATIENCE).unwrap();
        let mut response: wire::OffsetFetchResponse<'_> =
            connection.call(version, &request).unwrap();
        let (error, topics) = match response.groups.pop() {
            Some(group) => (group.error, group.topics),
            None => (response.error, response.topics),
        };
        let Some(part) = topics.first().map(|topic| &topic.partitions[0]) else { return error };
        assert!(part.error != ErrorCode::None || part.offset == current, "{part:?}");
        part.error
    };
    let describe = || {
        let request =
            wire::DescribeGroupsRequest { groups: vec!["g"], include_authorized_operations: false };
        let mut connection = Connection::open(address, PATIENCE).unwrap();
        let response: wire::DescribeGroupsResponse<'_> = connection.call(5, &request).unwrap();
        response.groups[0].error
    };
    let list = || {
        let request = wire::ListGroupsRequest { states_filter: vec![], types_filter: vec![] };
        let mut connection = Connection::open(address, PATIENCE).unwrap();
        let response: wire::ListGroupsResponse<'_> = connection.call(4, &request).unwrap();
        // A broker that knows of its successor has no group to list.
        if response.groups.is_empty() { ErrorCode::NotCoordinator } else { response.error }
    };

    thread::scope(|scope| {
        let mut reads = vec![scope.spawn(describe), scope.spawn(list)];
        let versions = wire::ApiId::OffsetFetch.versions();
        reads.extend(versions.map(|version| scope.spawn(move || fetch(version))));
        reads.into_iter().map(|read| read.join().unwrap()).collect()
    })
}

#[test]
fn a_deposed_coordinator_shows_nothing_of_its_groups() {
    let dir = tempdir().unwrap();
    let settings = [
        "offsets.topic.num.partitions=1",
        "broker.session.timeout.ms=3000",
        "broker.heartbeat.interval.ms=200",
        // A read that waited for the followers' delayed fetches would time out.
        "replica.fetch.wait.max.ms=6000",
    ];
    let (cluster, mut brokers) = start(dir.path(), &settings);
    let address = eventually("a coordinator", || coordinator(&brokers[0].address, "g"));
    let old = brokers.remove(brokers.iter().position(|broker| broker.address == address).unwrap());
    eventually("it takes a commit", || commit(&mut connect(&address, "g")?, "g", 5..6));

    // A healthy coordinator responds, and writes nothing for that.
    let log = dir.path().join(format!("klog-data/broker-1/__consumer_offsets-0/{:020}.log", 0));
    let bytes = std::fs::read(&log).unwrap();
    assert!(errors_of_reads(&address, 5).iter().all(|error| *error == ErrorCode::None));
    assert_eq!(std::fs::read(&log).unwrap(), bytes);

    // Its successor takes a commit while it is paused. It wakes, and hears from nobody.
    suspend(old.pid);
    eventually("a successor takes a commit", || {
        let successor = coordinator(&brokers[0].address, "g").filter(|new| *new != address)?;
        commit(&mut Connection::open(&successor, PATIENCE).ok()?, "g", 9..10)
    });
    for broker in &brokers {
        suspend(broker.pid);
    }
    signal(old.pid, Signal::CONT);
    let errors = errors_of_reads(&address, 9);
    for broker in &brokers {
        signal(broker.pid, Signal::CONT);
    }

    let retriable = [ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator];
    assert!(errors.iter().all(|error| retriable.contains(error)), "{errors:?}");
    assert_eq!(committed(&address, "g"), 9);
    cluster.interrupt();
}
