//! What an operator sees of a disk that hangs, and a broker whose output is blocked. The simulator
//! tests what the brokers do about a hang.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::RwLock;
use std::thread;

use klog::server::sync_file;
use tempfile::tempdir;

use crate::support::{ACKS_ALL, Client, EXIT_NO, Process, TOPIC, broker, eventually, klog};
use crate::support::{reserved_address, single_broker_settings};

/// Flushes hang while a test holds this lock.
static DISK: RwLock<()> = RwLock::new(());

fn flush_unless_hung(path: &Path) -> io::Result<()> {
    let _responds = DISK.read();
    sync_file(path)
}

fn scrape(address: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
#[ignore = "slow"]
fn a_hung_disk_shows_in_the_metrics_and_in_the_commands_until_it_responds() {
    let dir = tempdir().unwrap();
    let metrics = reserved_address();
    let more = format!("klog.metrics.listener={metrics}\nlog.flush.interval.messages=1");
    let (_broker, mut client) = broker(dir.path(), &more, flush_unless_hung);
    eventually("a write", || client.produce(0, "a").ok());
    let shows = |line: &str| scrape(&metrics).contains(&format!("\nklog_{line}\n"));
    assert!(shows("stuck 0") && shows("hung_folders 0"));

    let hang = DISK.write();
    client.send_produce(ACKS_ALL, i32::MAX, &[0], "b");
    eventually("the metric", || shows("hung_folders 1").then_some(()));
    assert!(shows("stuck 1") && shows("leaders 4"));

    let described = client.run("describe partitions");
    let folder = dir.path().to_str().unwrap();
    let (_, note) = described.split_once("broker 1 is stuck: the disk of ").unwrap();
    assert!(note.starts_with(folder) && described.contains(&format!("{TOPIC}-0")), "{described}");
    let (code, verdict, _) =
        klog(dir.path(), &["may-stop", "1", "--bootstrap-server", &client.address()]);
    assert!(code == EXIT_NO && verdict.contains("is stuck"), "{verdict}");

    drop(hang);
    assert_eq!(client.produced(), [Ok(1)]);
    eventually("the end of the hang", || shows("stuck 0").then_some(()));
    assert!(client.run("describe brokers").contains("active"));
}

#[test]
#[ignore = "slow"]
fn a_stuck_broker_that_shuts_down_keeps_no_client_waiting() {
    static DISK: RwLock<()> = RwLock::new(());
    let flush = |path: &Path| {
        let _responds = DISK.read();
        sync_file(path)
    };
    let dir = tempdir().unwrap();
    let (broker, mut client) = broker(dir.path(), "log.flush.interval.messages=1", flush);
    eventually("a write", || client.produce(0, "a").ok());

    let hang = DISK.write();
    client.send_produce(ACKS_ALL, i32::MAX, &[0], "b");
    eventually("the hang", || client.run("describe brokers").contains("stuck").then_some(()));
    thread::scope(|scope| {
        let stopping = scope.spawn(|| broker.shut_down());
        let is_closed = client.is_closed();
        drop(hang);
        stopping.join().unwrap().unwrap();
        assert!(is_closed);
    });
}

#[test]
#[ignore = "slow"]
fn a_broker_serves_and_shuts_down_while_nobody_reads_its_log() {
    let dir = tempdir().unwrap();
    std::fs::write(dir.path().join("settings"), single_broker_settings(dir.path(), "")).unwrap();

    // This thread keeps the pipe full, and ends with its reader.
    let (_reader, writer) = io::pipe().unwrap();
    let mut filler = writer.try_clone().unwrap();
    thread::spawn(move || io::copy(&mut io::repeat(b'\n'), &mut filler));

    let mut process =
        Process::logging(dir.path(), &["serve", "--config", "settings"], writer.into());
    let mut client = Client::to(&process.address());
    client.run(&format!("topic create {TOPIC}"));
    assert_eq!(eventually("a write", || client.produce(0, "a").ok()), 0);
    assert_eq!(process.interrupt(), Some(0));
}
