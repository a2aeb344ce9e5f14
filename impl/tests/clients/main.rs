//! Unmodified Kafka clients against `klog cluster`, before and after a `kill -9` of a leader.
//!
//! `cargo test -p klog --test clients -- --ignored` needs kcat, openssl, Python, npm, a JDK and
//! Maven, and installs the other clients in `target/clients`. `suites` runs clients' own tests.

mod client;
mod driver;
mod secured;
mod tools;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use client::Client;
use driver::Process;
use tools::Tools;

const KLOG: &str = env!("CARGO_BIN_EXE_klog");
const CLIENTS: [&str; 6] =
    ["kcat", "confluent-kafka", "kafka-python", "aiokafka", "kafkajs", "java"];

#[test]
#[ignore = "installs and runs six clients"]
fn clients_carry_on_when_a_leader_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let (_cluster, servers, broker_1_pid) = cluster(folder.path());
    // Create the offsets topic first, so that broker 1 leads it.
    let list = ["-L", "-b", &servers, "-t", "__consumer_offsets"];
    assert!(Command::new("kcat").args(list).output().unwrap().status.success());

    // While all brokers run, each client produces, consumes and commits.
    let (mut clients, mut tools) = thread::scope(|scope| {
        let clients = CLIENTS.map(|name| scope.spawn(|| with_three_brokers(name, &servers)));
        let mut tools = Tools::start(&servers);
        tools.with_three_brokers();
        (clients.map(|thread| thread.join().unwrap()), tools)
    });
    tools.coordinator_is(1);
    for client in &clients {
        tools.has_committed(client.name, client.next_offsets);
    }

    // Broker 1 coordinates every group, and leads a partition of each topic. It is paused first, so
    // that requests are in flight when it dies.
    kill_process(broker_1_pid, Signal::STOP).unwrap();
    for client in &mut clients {
        client.send("gzip");
    }
    thread::sleep(Duration::from_millis(300));
    kill_process(broker_1_pid, Signal::KILL).unwrap();
    thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| {
                client.is_acknowledged();
                client.reads_back();
                client.sees_leaders(&[2, 3]);
            });
        }
        tools.without_broker_1();
    });

    for client in &clients {
        tools.has_committed(client.name, client.next_offsets);
    }

    // Broker 1 returns, and the tools make it the leader again.
    let mut serve = Command::new(KLOG);
    serve.args(["serve", "--config"]).arg(folder.path().join("broker-1.properties"));
    let _again = Process::start("broker 1", &mut serve);
    tools.with_broker_1_back();

    // A client silently stops compressing if the broker's API versions seem too old for the codec.
    for client in &clients {
        let stored = stored_codecs(&folder.path().join(format!("broker-2/{}-0", client.name)));
        let asked: BTreeSet<_> = client.codecs().iter().map(ToString::to_string).collect();
        assert_eq!(stored, asked, "{}", client.name);
    }
}

/// A short version of the soak test in CONTRIBUTING.md.
#[test]
#[ignore = "installs a client"]
fn a_short_soak_loses_nothing() {
    driver::run(driver::python("soak").args([
        "--klog",
        KLOG,
        "--minutes",
        "0.4",
        "--speed",
        "144",
    ]));
}

/// Starts a cluster. Returns it with its bootstrap servers and the pid of broker 1.
fn cluster(folder: &Path) -> (Process, String, Pid) {
    let mut klog = Command::new(KLOG);
    klog.args(["cluster", "--nodes", "3", "--port", "0", "--set", "num.partitions=3"]);
    klog.args(["--set", "offsets.topic.num.partitions=1", "--dir"]);
    let cluster = Process::start("klog cluster", klog.arg(folder));
    let first = cluster.read("the pid of broker 1", |line| {
        let (_, rest) = line.strip_prefix("broker 1 ")?.split_once(", pid ")?;
        let (pid, _) = rest.split_once(',')?;
        Pid::from_raw(pid.parse().ok()?)
    });
    let servers =
        cluster.read("servers", |line| line.strip_prefix("bootstrap.servers=").map(str::to_owned));
    (cluster, servers, first)
}

/// Starts a client, and has it produce with each of its codecs and read the records back.
fn with_three_brokers(name: &'static str, servers: &str) -> Client {
    let mut client = Client::start(name, servers, None);
    // kcat has no admin calls, so its topic is created automatically.
    if name != "kcat" {
        client.administer();
    }
    client.sees_leaders(&[1, 2, 3]);
    for codec in client.codecs() {
        client.send(codec);
        client.is_acknowledged();
    }
    client.reads_back();
    client
}

/// Returns the codecs of the batches in a partition's folder.
fn stored_codecs(partition: &Path) -> BTreeSet<String> {
    let dump = Command::new(KLOG).args(["dump-log", "--format", "json"]).arg(partition).output();
    let dump: Value = serde_json::from_slice(&dump.unwrap().stdout).unwrap();
    let batches = dump["batches"].as_array().unwrap();
    batches.iter().map(|batch| batch["codec"].as_str().unwrap().to_owned()).collect()
}
