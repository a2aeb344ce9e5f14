//! Runs of real processes, judged by `conform accept` after they exit.

use std::fs;
use std::path::Path;
use std::time::Duration;

use klog::client::Connection;
use klog::process_log::line::Line;
use klog::process_log::{Event, file_name};
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerId, ErrorCode};
use klog::wire;
use klog_sim::judge::{JudgeError, ProcessLog, judge, judge_in_memory};
use rustix::process::Signal;

use klog_support::process::{Broker, Process, eventually, signal, start_cluster};
use klog_support::run;

// The versions of Kafka's requests that these tests send.
const PRODUCE_VERSION: i16 = 9;
const DELETE_RECORDS_VERSION: i16 = 2;

/// Starts three brokers with the topic `orders`, which write their process logs to `logs`.
fn start(folder: &Path, settings: &[&str]) -> (Process, Vec<Broker>) {
    let logs = format!("klog.process.log.dir={}", folder.join("logs").display());
    start_cluster(folder, &[settings, &[&logs]].concat())
}

/// Returns whether this broker acknowledges a record.
fn produce(address: &str) -> bool {
    produce_value(address, b"value")
}

fn produce_value(address: &str, value: &[u8]) -> bool {
    let record = NewRecord { key: Some(b"key"), value: Some(value), ..NewRecord::default() };
    let batch = batch::build(&[record; 2]).unwrap();
    let partitions = vec![wire::ProducePartition { partition: 0, records: Some(&batch[..]) }];
    let topics = vec![wire::ProduceTopic { name: "orders", partitions }];
    let request =
        wire::ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 9_000, topics };

    let Ok(mut connection) = Connection::open(address, Duration::from_secs(10)) else {
        return false;
    };
    let response: Result<wire::ProduceResponse<'_>, _> = connection.call(PRODUCE_VERSION, &request);
    response.is_ok_and(|response| response.topics[0].partitions[0].error == ErrorCode::None)
}

/// Returns whether this broker deletes the records below `offset`.
fn delete_below(address: &str, offset: i64) -> bool {
    let partitions = vec![wire::DeleteRecordsPartition { partition: 0, offset }];
    let topics = vec![wire::DeleteRecordsTopic { name: "orders", partitions }];
    let mut connection = Connection::open(address, Duration::from_secs(30)).unwrap();
    let response = connection
        .call(DELETE_RECORDS_VERSION, &wire::DeleteRecordsRequest { topics, timeout_ms: 20_000 });
    response.is_ok_and(|response: wire::DeleteRecordsResponse<'_>| {
        response.topics[0].partitions[0].error == ErrorCode::None
    })
}

#[test]
#[ignore = "slow"]
fn a_run_of_real_processes_with_a_killed_leader_and_a_deletion_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, brokers) = start(folder.path(), &[]);
    let leader =
        || eventually("a leader", || brokers.iter().find(|broker| produce(&broker.address)));

    // Each search for the leader produces one batch of two records.
    let killed = leader();
    signal(killed.pid, Signal::KILL);
    for _ in 0..10 {
        leader();
    }

    // When the killed broker restarts, the leader's log starts inside a batch.
    assert!(delete_below(&leader().address, 11));
    let id = &killed.id;
    let restarted = serve(folder.path(), killed);

    // Its new segment begins with that batch, at offset 10.
    let segment = folder.path().join(format!("klog-data/broker-{id}/orders-0/{:020}.log", 10));
    eventually("the broker copies the log", || {
        segment.metadata().ok().filter(|file| file.len() > 0)
    });
    restarted.interrupt();
    cluster.interrupt();
    assert!(segment.exists());

    let allowed = judge(&folder.path().join("logs")).unwrap_or_else(|error| panic!("{error}"));
    assert!(allowed.killed >= 1 && allowed.elections >= 1, "{allowed:?}");
    assert!(allowed.acknowledged >= 11 && allowed.lost == 0, "{allowed:?}");
}

/// Restarts a broker of the cluster from its settings file.
fn serve(folder: &Path, broker: &Broker) -> Process {
    let file = format!("klog-data/broker-{}.properties", broker.id);
    let mut process = Process::start(folder, &["serve", "--config", &file]);
    process.line("serves");
    process
}

/// The simulator has these failures too, but neither threads nor the system's own errors.
#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_run_of_real_processes_with_a_failed_write_and_a_pause_is_accepted() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    use klog_support::process::suspend;

    /// How large a file may grow on a full disk.
    const ROOM: u64 = 4 << 20;

    let folder = tempfile::tempdir().unwrap();
    let (dir, logs) = (folder.path(), folder.path().join("logs"));
    let (mut cluster, brokers) = start(dir, &[]);
    let leader =
        || eventually("a leader", || brokers.iter().find(|broker| produce(&broker.address)));

    // A limit on the size of its files stands in for the leader's full disk. Only its segment
    // reaches that soon.
    let full = leader();
    let limit = Rlimit { current: Some(ROOM), maximum: Some(ROOM) };
    prlimit(Pid::from_raw(full.pid as i32), Resource::Fsize, limit).unwrap();
    eventually("a write fails", || {
        (!produce_value(&full.address, &vec![0; 500_000])).then_some(())
    });
    cluster.line("exited");
    leader();

    // The next leader is paused, and the repaired broker must take part without it.
    let repaired = serve(dir, full);
    let paused = leader();
    let is_other = |broker: &&Broker| broker.id != paused.id && produce(&broker.address);
    suspend(if paused.id == full.id { repaired.child.id() } else { paused.pid });
    eventually("another leader", || brokers.iter().find(is_other));
    signal(if paused.id == full.id { repaired.child.id() } else { paused.pid }, Signal::CONT);
    leader();

    assert_eq!([repaired.interrupt(), cluster.interrupt()], [Some(0); 2]);
    let allowed = judge(&logs).unwrap_or_else(|error| panic!("{error}"));
    assert!(allowed.killed >= 1 && allowed.elections >= 2, "{allowed:?}");
    assert!(allowed.acknowledged >= 10 && allowed.lost == 0, "{allowed:?}");
}

/// Reads the log of each broker's first process.
fn read_logs(folder: &Path) -> Vec<ProcessLog> {
    let read = |broker| {
        let text = fs::read_to_string(folder.join(file_name(broker, 1))).unwrap();
        let mut events: Vec<Event> =
            text.lines().skip(1).map(|line| serde_json::from_str(line).unwrap()).collect();
        let Some(Event::Line(Line::End { how, .. })) = events.pop() else { panic!("no end") };
        ProcessLog::new(broker, 1, events, how)
    };
    (1..=3).map(BrokerId).map(read).collect()
}

#[test]
#[ignore = "slow"]
fn a_run_of_real_processes_that_compact_and_reassign_is_accepted_only_if_their_logs_say_so() {
    let folder = tempfile::tempdir().unwrap();
    let settings =
        ["log.cleanup.policy=compact", "log.segment.bytes=1024", "log.cleaner.backoff.ms=20"];
    let (cluster, brokers) = start(folder.path(), &settings);
    let logs = folder.path().join("logs");

    // Produces until the log of each of these brokers has an event of this kind.
    let produce_until = |ids: &[i32], kind: &str| {
        let has = |id: &i32| {
            let text = fs::read_to_string(logs.join(file_name(BrokerId(*id), 1))).unwrap();
            text.contains(&format!("{{\"{kind}\":"))
        };
        eventually(kind, || {
            brokers.iter().any(|broker| produce(&broker.address));
            ids.iter().all(has).then_some(())
        });
    };
    let reassign = |to| {
        let command = ["topic", "--bootstrap-server", &brokers[0].address, "reassign", "orders"];
        run("klog", &[&command[..], &["--partition", "0", "--replicas", to]].concat());
    };

    // Once every log is compacted, drop broker 3.
    produce_until(&[1, 2, 3], "compacted");
    reassign("2,1");
    produce_until(&[3], "removed");
    // Broker 3 copies the compacted log with its gaps.
    reassign("3,2");
    produce_until(&[1], "removed");
    cluster.interrupt();

    let allowed = judge(&logs).unwrap_or_else(|error| panic!("{error}"));
    assert!(allowed.acknowledged > 0 && allowed.lost == 0, "{allowed:?}");

    // Returns why the judge refuses the run once these events are left out.
    let without = |is_left_out: fn(&Event) -> bool| {
        let mut logs = read_logs(&logs);
        for log in &mut logs {
            log.events.retain(|event| !is_left_out(event));
        }
        match judge_in_memory(&logs) {
            Err(JudgeError::Refused(finding)) => finding.what,
            other => panic!("{other:?}"),
        }
    };
    for (what, words) in [
        (without(|event| matches!(event, Event::Compacted(_))), "reads the batch"),
        (without(|event| matches!(event, Event::Compactable(_))), "has compaction off"),
        (
            without(|event| matches!(event, Event::Removed(_))),
            "restored in this broker epoch before",
        ),
        (without(|event| matches!(event, Event::Reassigned(_))), "controller"),
    ] {
        assert!(what.contains(words), "{what}");
    }
}
