//! A klog broker serves folders that Kafka wrote, and Kafka's DumpLogSegments reads a live broker's
//! files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use klog::storage::log::batch::{self, NewRecord};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::binary::{difference, list};
use crate::java::{self, Kafka};
use crate::support::{
    ACKS_ALL, Client, Process, TIMEOUT_MS, TOPIC, eventually, klog, signal, single_broker_settings,
};
use crate::{files, folders};

const SERVE: [&str; 3] = ["serve", "--config", "settings"];

fn configure(dir: &Path, data: &Path, more: &str) {
    fs::write(
        dir.join("settings"),
        single_broker_settings(data, &format!("klog.log.partitions=false\n{more}")),
    )
    .unwrap();
}

fn serve(dir: &Path) -> (Process, String) {
    let mut broker = Process::start(dir, &SERVE);
    let address = broker.address();
    (broker, address)
}

/// Checks that klog rejects Kafka's folder while any topic in it has transactions. Once Kafka has
/// deleted those topics, klog must serve the same records and committed offsets as Kafka did.
pub fn takes_over(kafka: &mut Kafka, written: &Path) {
    let dir = files::emptied(kafka.folder.join("taken-over"));
    let data = dir.join("data");
    files::copy(written, &data);
    configure(
        &dir,
        &data,
        "log.retention.check.interval.ms=3600000\nlog.cleaner.backoff.ms=3600000",
    );
    let (code, _, said) = klog(&dir, &SERVE);
    assert!(code != 0 && said.contains("has an aborted or open transaction"), "{said}");

    // Kafka deletes the topics with transactions, and returns what it serves from the others.
    let served = kafka.ask(&json!(["drop transactions", data]));

    // The first start takes the folder over from Kafka, and the second finds what klog has left.
    for start_number in 0..2 {
        let (broker, address) = serve(&dir);
        let read = kafka.ask(&json!(["consume", address]));
        assert_eq!(difference(&served, &read), None, "life {start_number}");

        // Kafka's folder also has a group `kept` with offset 7, and a topic `compact` with a
        // setting.
        let ask =
            |command: &[&str]| klog(&dir, &[command, &["--bootstrap-server", &address]].concat()).1;
        let group: Value = eventually("the group is loaded", || {
            serde_json::from_str(&ask(&["describe", "groups", "kept", "--format", "json"])).ok()
        });
        assert_eq!(group["groups"][0]["partitions"][0]["committed"], 7);
        assert!(ask(&["topic", "describe", "compact"]).contains("cleanup.policy=compact"));
        assert_eq!(broker.interrupt(), Some(0));
    }

    let partitions = served.as_object().unwrap();
    let records: usize =
        partitions.values().map(|partition| list(&partition["records"]).len()).sum();
    println!("klog serves {} partitions of Kafka's, with {records} records", partitions.len());

    // The comparison must not have been vacuous.
    assert!(partitions.len() >= 20 && records > 5000);
}

#[test]
#[ignore = "needs Java"]
fn dump_log_segments_reads_a_broker_at_work_wherever_it_is_paused() {
    let mut kafka = Kafka::start("at-work", java::LATEST);
    let dir = kafka.folder.clone();
    let data = dir.join("data");
    let busy = "log.cleanup.policy=compact,delete\nlog.segment.bytes=10000\nlog.retention.ms=-1\n\
                log.retention.bytes=30000\nlog.retention.check.interval.ms=5\n\
                log.cleaner.backoff.ms=1\nlog.cleaner.min.cleanable.ratio=0";
    configure(&dir, &data, busy);
    let (broker, address) = serve(&dir);
    klog(&dir, &["topic", "create", TOPIC, "--bootstrap-server", &address]);

    // Copy the partition at 30 moments, while a producer, the cleaner and retention change it.
    let is_over = AtomicBool::new(false);
    let pid = broker.child.id();
    let moments: Vec<_> = (0..30).map(|n| dir.join(format!("moment-{n}"))).collect();
    thread::scope(|scope| {
        scope.spawn(|| produce(&address, &is_over));
        // A thread of its own catches a panic, so that the producer is stopped in any case.
        let paused = scope.spawn(|| copy_while_paused(pid, &data, &moments)).join();
        is_over.store(true, SeqCst);
        paused.unwrap();
    });
    broker.interrupt();

    // Kafka's tool and `klog dump-log` must agree on each copy, and the copies must have these
    // features between them.
    folders::both_read_the_same(
        &mut kafka,
        &moments,
        &["a gap in a batch", "a null value", "a snapshot"],
    );
}

/// Copies the partition into each folder of `moments`, while the broker is paused. Before each
/// copy, it waits until the broker has added or removed a file.
fn copy_while_paused(pid: u32, data: &Path, moments: &[PathBuf]) {
    let partition = data.join("orders-0");
    // As in Kafka, a partition's folder may appear only after topic creation has returned.
    eventually("it has a folder", || partition.is_dir().then_some(()));
    eventually("retention has begun", || files::with_extension(&partition, "snapshot").pop());

    for moment in moments {
        let before = files::names(&partition);
        eventually("it works", || (files::names(&partition) != before).then_some(()));
        crate::support::suspend(pid);
        fs::create_dir(moment).unwrap();
        files::copy(&partition, &moment.join("orders-0"));
        signal(pid, Signal::CONT);
    }
}

/// Produces idempotently until `is_over`. One record of each batch survives compaction.
fn produce(address: &str, is_over: &AtomicBool) {
    let mut client = Client::to(address);
    for n in (0_i32..).take_while(|_| !is_over.load(SeqCst)) {
        let key = format!("{n:>100}");
        let records =
            [(key.as_bytes(), Some(&b"once"[..])), (b"busy", Some(b"again")), (b"gone", None)]
                .map(|(key, value)| NewRecord { key: Some(key), value, ..NewRecord::default() });
        let mut batch = batch::build(&records).unwrap();
        // The first batch has its own producer id. Once retention deletes the batch, only a
        // producer snapshot records that id.
        let (producer_id, sequence) = if n == 0 { (0, 0) } else { (1, (n - 1) * 3) };
        batch::sign(&mut batch, (producer_id, 0), sequence);
        eventually("it is acknowledged", || {
            client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch);
            client.produced()[0].ok()
        });
    }
}
