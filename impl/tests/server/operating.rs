//! What an operator sees and does: `describe`, `may-stop`, metrics, logs, and moving partitions.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::cluster::{Broker, consume, produce, restart, start};
use crate::groups::{commit, connect};
use crate::support::{
    ACKS_LEADER, EXIT_NO, EXIT_USAGE, Process, TIMEOUT_MS, TOPIC, eventually, klog, signal,
    single_broker_settings, suspend,
};

/// Runs a `klog` command against a broker. Returns its exit code and all its output.
pub fn run(broker: &Broker, command: &str) -> (i32, String) {
    let arguments: Vec<_> =
        command.split(' ').chain(["--bootstrap-server", &broker.address]).collect();
    let (code, out, err) = klog(Path::new("."), &arguments);
    (code, out + &err)
}

/// Waits until the first partition has these fields.
pub fn await_partition(broker: &Broker, fields: &Value) {
    eventually(&fields.to_string(), || {
        let (_, output) = run(broker, &format!("describe partitions {TOPIC} --format json"));
        let described: Value = serde_json::from_str(&output).ok()?;
        let has = |(name, value): (&String, &Value)| described["partitions"][0][name] == *value;
        fields.as_object()?.iter().all(has).then_some(())
    });
}

/// Sends an HTTP GET, and returns the whole response.
fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: klog\r\n\r\n").unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Waits until each metric in `expected`, summed over all `listeners`, has the expected value.
pub fn await_metrics(listeners: &[String], expected: &[(&str, u64)]) {
    eventually(&format!("{expected:?}"), || {
        let metrics: String = listeners.iter().map(|listener| get(listener, "/metrics")).collect();
        let sum = |name: &str| -> Option<u64> {
            let prefix = format!("klog_{name} ");
            let values = metrics.lines().filter_map(|line| line.strip_prefix(&prefix));
            values.map(|value| value.parse::<u64>().unwrap()).reduce(|sum, value| sum + value)
        };
        expected.iter().all(|&(name, value)| sum(name) == Some(value)).then_some(())
    });
}

/// The address in each URL of the line in which the cluster announces its metrics.
pub fn metrics_listeners(cluster: &mut Process) -> Vec<String> {
    let line = cluster.line("metrics at ");
    line.split(' ').filter_map(|url| Some(url.split('/').nth(2)?.to_owned())).collect()
}

#[test]
fn describe_may_stop_and_the_metrics_follow_a_broker_that_lags_dies_and_returns() {
    let dir = tempdir().unwrap();
    let settings =
        ["broker.session.timeout.ms=900000", "leader.imbalance.check.interval.seconds=1"];
    let (mut cluster, brokers) = start(dir.path(), &settings);
    let listeners = metrics_listeners(&mut cluster);
    assert!(get(&listeners[0], "/").starts_with("HTTP/1.1 404"));

    // All is well, and broker 1 leads. It may stop, and there is no broker 4 to ask about.
    assert_eq!(produce(&brokers, "one"), 0);
    await_partition(
        &brokers[1],
        &json!({"high_watermark": 1, "log_ends": [1, 1, 1], "lags": [0, 0, 0]}),
    );
    let fully_replicated = ("under_replicated_partitions", 0);
    let balanced = ("preferred_replica_imbalance", 0);
    await_metrics(
        &listeners,
        &[("leaders", 1), ("partitions", 3), ("records_in_total", 1), fully_replicated],
    );
    assert_eq!(run(&brokers[1], "may-stop 1").0, 0);
    assert_eq!(run(&brokers[1], "may-stop 4").0, EXIT_USAGE);

    // Broker 3 lags by one record, and holds the high watermark back until it resumes.
    suspend(brokers[2].pid);
    let mut client = crate::support::Client::to(&brokers[0].address);
    client.send_produce(ACKS_LEADER, TIMEOUT_MS, &[0], "two");
    assert_eq!(client.produced(), [Ok(1)]);
    let lag = "follower_lag{topic=\"orders\",partition=\"0\",follower=\"3\"}";
    let mark = "high_watermark{topic=\"orders\",partition=\"0\"}";
    await_metrics(&listeners[..1], &[(lag, 1), (mark, 1)]);
    signal(brokers[2].pid, Signal::CONT);
    await_partition(&brokers[1], &json!({"high_watermark": 2}));

    // Broker 1 dies, and broker 2 takes over.
    signal(brokers[0].pid, Signal::KILL);
    await_partition(&brokers[1], &json!({"leader": 2, "isr": [2, 3], "log_ends": [null, 2, 2]}));
    let degraded = ["under_replicated_partitions", "at_min_isr_partitions", "fenced_brokers"];
    await_metrics(&listeners[1..], &degraded.map(|name| (name, 1)));
    await_metrics(&listeners[1..], &[("active_controller", 1), ("offline_partitions", 0)]);

    // Now no other broker may stop.
    let no = "No. Without broker 2:\n  the quorum has 1 of 3 voters, which is not a majority\n  \
              orders-0 has the ISR {3}, and min ISR 2\n";
    assert_eq!(run(&brokers[2], "may-stop 2"), (EXIT_NO, no.into()));

    // Broker 1 has the first row after the title and the column names. It has one replica and leads
    // none. It is the preferred leader of one partition, and out of sync in one.
    let table = run(&brokers[2], "describe brokers").1;
    let row: Vec<_> = table.lines().nth(2).unwrap().split_whitespace().collect();
    assert_eq!(row, ["1", &brokers[0].address, "fenced", "1", "0", "1", "1"], "{table}");

    // Broker 1 returns, rejoins the ISR, and leads again as the preferred replica.
    let mut back = restart(dir.path(), &mut cluster);
    back.line("serves");
    assert_eq!(run(&brokers[2], "may-stop 2 --wait 60").0, 0);
    await_partition(&brokers[1], &json!({"leader": 1, "isr": [1, 2, 3]}));
    await_metrics(&listeners, &[fully_replicated, balanced, ("isr_expands_total", 1)]);

    // A group that commits offset 1 lags by one of the two records.
    eventually("a commit", || {
        commit(&mut connect(&brokers[0].address, "billing")?, "billing", 1..2)
    });
    let groups = run(&brokers[0], "describe groups billing --format json").1;
    let position = &serde_json::from_str::<Value>(&groups).unwrap()["groups"][0]["partitions"][0];
    assert_eq!([&position["committed"], &position["high_watermark"], &position["lag"]], [1, 2, 1]);
    back.interrupt();
    cluster.interrupt();
}

#[test]
fn no_replica_is_removed_in_favour_of_one_that_is_silent() {
    let dir = tempdir().unwrap();
    let (cluster, brokers) = start(dir.path(), &["broker.session.timeout.ms=600000"]);
    produce(&brokers, "precious");
    await_partition(&brokers[0], &json!({"isr": [1, 2, 3], "log_ends": [1, 1, 1]}));

    // Broker 2 is paused, and still has its session. It cannot become the only replica until it
    // responds again.
    let reassign =
        || run(&brokers[0], &format!("topic reassign {TOPIC} --partition 0 --replicas 2"));
    suspend(brokers[1].pid);
    eventually("it is refused", || reassign().1.contains("broker 2, which keeps").then_some(()));
    assert!(dir.path().join("klog-data/broker-1/orders-0").exists());

    signal(brokers[1].pid, Signal::CONT);
    eventually("it is done", || (reassign().0 == 0).then_some(()));
    await_partition(&brokers[0], &json!({"leader": 2, "replicas": [2]}));
    cluster.interrupt();
}

#[test]
fn a_move_is_not_cancelled_while_an_added_replica_has_the_second_copy() {
    let dir = tempdir().unwrap();
    let (mut cluster, brokers) = start(dir.path(), &[]);
    let reassign =
        |to: &str| run(&brokers[0], &format!("topic reassign {TOPIC} --partition 0 {to}"));
    eventually("it shrinks", || (reassign("--replicas 1,2").0 == 0).then_some(()));
    await_partition(&brokers[0], &json!({"replicas": [1, 2], "isr": [1, 2]}));

    signal(brokers[1].pid, Signal::KILL);

    // The move would complete if broker 3 caught up while broker 2 is still in the ISR.
    await_partition(&brokers[0], &json!({"isr": [1]}));
    eventually("it begins", || (reassign("--replicas 1,2,3").0 == 0).then_some(()));
    await_partition(&brokers[0], &json!({"isr": [1, 3]}));
    produce(&brokers[..1], "one");
    let (code, said) = reassign("--cancel");
    assert!(code != 0 && said.contains("fewer replicas than min ISR"), "{said}");

    let _second = restart(dir.path(), &mut cluster);
    await_partition(&brokers[0], &json!({"replicas": [1, 2, 3], "isr": [1, 2, 3]}));
}

#[test]
fn a_partition_moves_with_its_records_and_a_move_can_be_cancelled() {
    let dir = tempdir().unwrap();
    let settings = ["default.replication.factor=1", "min.insync.replicas=1"];
    let (cluster, brokers) = start(dir.path(), &settings);
    assert_eq!(produce(&brokers, "one"), 0);

    let reassign =
        |to: &str| run(&brokers[0], &format!("topic reassign {TOPIC} --partition 0 {to}"));
    for wrong in ["--replicas 2,2", "--replicas 9", "--cancel"] {
        let (code, said) = reassign(wrong);
        assert!(code == EXIT_USAGE && said.lines().count() == 1, "{wrong}: {said}");
    }

    // The new replica cannot catch up, so the old one stays.
    signal(brokers[2].pid, Signal::KILL);
    eventually("it begins", || (reassign("--replicas 3").0 == 0).then_some(()));
    await_partition(&brokers[0], &json!({"leader": 1, "replicas": [3, 1], "isr": [1]}));
    produce(&brokers[..2], "two");
    assert_eq!(reassign("--cancel").0, 0);
    await_partition(&brokers[0], &json!({"replicas": [1]}));

    // Move the partition to broker 2, which then acknowledges the records.
    assert_eq!(reassign("--replicas 2").0, 0);
    await_partition(&brokers[0], &json!({"leader": 2, "replicas": [2], "isr": [2]}));
    assert_eq!(produce(&brokers[..2], "three"), 1);
    assert_eq!(consume(&brokers[..2], 3), ["one", "two", "three"]);
    let old = dir.path().join("klog-data/broker-1/orders-0");
    eventually("the old replica is deleted", || (!old.exists()).then_some(()));

    // Move it back. Broker 1 copies all three records.
    assert_eq!(reassign("--replicas 1").0, 0);
    await_partition(&brokers[0], &json!({"leader": 1, "replicas": [1], "log_ends": [3]}));
    assert_eq!(consume(&brokers[..1], 3), ["one", "two", "three"]);
    cluster.interrupt();
}

#[test]
fn each_line_of_the_log_can_be_json() {
    let dir = tempdir().unwrap();
    let settings = single_broker_settings(&dir.path().join("data"), "klog.log.format=json");
    std::fs::write(dir.path().join("settings"), settings).unwrap();
    let log = std::fs::File::create(dir.path().join("log")).unwrap();
    let mut broker = Process::logging(dir.path(), &["serve", "--config", "settings"], log.into());

    let handle = Broker::at(broker.address());
    assert_eq!(run(&handle, &format!("topic create {TOPIC}")).0, 0);

    // Provoke a warning with bytes that are no Kafka request.
    TcpStream::connect(&handle.address).unwrap().write_all(b"GET /\n\"no\" HTTP/1.1\r\n").unwrap();

    // Skip the last line if the broker is still writing it.
    let events = || -> Vec<Value> {
        let log = std::fs::read_to_string(dir.path().join("log")).unwrap();
        let whole = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        whole.map(|line| serde_json::from_str(line).expect(line)).collect()
    };
    eventually("a warning", || events().into_iter().find(|event| event["level"] == "warn"));
    assert_eq!(broker.interrupt(), Some(0));

    let events = events();
    assert!(
        events.iter().all(|event| event["broker"] == 1 && event["time_ms"].is_u64()),
        "{events:?}"
    );
    let change =
        events.iter().find(|event| event["event"] == "leader-changed").expect("it resigns");
    assert_eq!([&change["topic"], &change["leader"]], [&json!(TOPIC), &Value::Null]);
}
