//! Runs of real processes, judged by `conform accept` after they exit.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use klog::client::Connection;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerId, ErrorCode};
use klog::wire;
use klog::witness::line::Line;
use klog::witness::{Event, file_name};
use klog_sim::judge::{JudgeError, ProcessLog, judge, judge_in_memory};

use crate::process::{Process, eventually};
use crate::support::{binary, run};

// The versions of Kafka's requests that these tests send.
const PRODUCE_VERSION: i16 = 9;
const DELETE_RECORDS_VERSION: i16 = 2;

/// A broker that `klog cluster` started.
struct Broker {
    id: String,
    address: String,
    pid: String,
}

impl Broker {
    /// Reads a line of the form `broker 1 on ADDRESS, pid PID, FILE`.
    fn parse(line: &str) -> Self {
        let words: Vec<_> = line.split([' ', ',']).collect();
        Self { id: words[1].to_owned(), address: words[3].to_owned(), pid: words[6].to_owned() }
    }
}

/// Starts three brokers with the topic `orders`.
fn start(folder: &Path, settings: &[&str]) -> (Process, Vec<Broker>) {
    let mut command = Command::new(binary("klog"));
    command.args(["cluster", "--port", "0", "--set", "klog.process.log.dir=logs"]);
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    let mut cluster = Process::spawn(command.current_dir(folder));

    let brokers: Vec<_> = cluster.lines().take(3).map(|line| Broker::parse(&line)).collect();
    run("klog", &["topic", "--bootstrap-server", &brokers[0].address, "create", "orders"]);
    (cluster, brokers)
}

fn signal(name: &str, pid: &str) {
    Command::new("sh").args(["-c", &format!("kill -{name} {pid}")]).status().unwrap();
}

fn stop(mut process: Process) {
    signal("TERM", &process.0.id().to_string());
    eventually("the process exits", || process.0.try_wait().unwrap());
}

/// Returns whether this broker acknowledges a record.
fn produce(address: &str) -> bool {
    let batch =
        batch::build(&[NewRecord { key: Some(b"key"), ..NewRecord::default() }; 2]).unwrap();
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
    signal("KILL", &killed.pid);
    for _ in 0..10 {
        leader();
    }

    // When the killed broker restarts, the leader's log starts inside a batch.
    assert!(delete_below(&leader().address, 11));
    let id = &killed.id;
    let mut restarted = Command::new(binary("klog"));
    restarted.args(["serve", "--config", &format!("klog-data/broker-{id}.properties")]);
    let mut restarted = Process::spawn(restarted.current_dir(&folder));
    // Wait until the broker serves. An earlier signal would leave its process log unfinished.
    restarted.lines().next();

    // Its new segment begins with that batch, at offset 10.
    let segment = folder.path().join(format!("klog-data/broker-{id}/orders-0/{:020}.log", 10));
    eventually("the broker copies the log", || {
        segment.metadata().ok().filter(|file| file.len() > 0)
    });
    stop(restarted);
    stop(cluster);
    assert!(segment.exists());

    let allowed = judge(&folder.path().join("logs")).unwrap_or_else(|error| panic!("{error}"));
    assert!(allowed.killed >= 1 && allowed.elections >= 1, "{allowed:?}");
    assert!(allowed.acknowledged >= 11 && allowed.lost == 0, "{allowed:?}");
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
    stop(cluster);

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
