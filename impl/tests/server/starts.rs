//! How many bytes a broker reads at startup, according to `/proc`.

#![cfg(target_os = "linux")]

use std::fs;

use klog::storage::log::batch::{self, NewRecord};
use tempfile::tempdir;

use crate::strays::{await_line, serve};
use crate::support::{Client, Process, eventually, single_broker_settings};

const SEGMENT: u64 = 1 << 20;

fn bytes_read(broker: &Process) -> u64 {
    let io = fs::read_to_string(format!("/proc/{}/io", broker.child.id())).unwrap();
    io.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Sends an idempotent batch, and returns its offset. 256 such batches fill a segment.
fn send(client: &mut Client, producer: i64, sequence: i32) -> u64 {
    let mut batch =
        batch::build(&[NewRecord { value: Some(&[0; 4020]), ..NewRecord::default() }]).unwrap();
    batch::sign(&mut batch, (producer, 0), sequence);
    client.send_batch(-1, 30_000, &[0], &batch);
    client.produced()[0].unwrap()
}

#[test]
fn a_start_reads_no_closed_segment_unless_it_has_reason_to() {
    let temporary = tempdir().unwrap();
    let dir = temporary.path();
    let log = dir.join("data/orders-0");
    let more =
        format!("log.segment.bytes={SEGMENT}\nreplica.high.watermark.checkpoint.interval.ms=50");
    fs::write(dir.join("one"), single_broker_settings("data".as_ref(), &more)).unwrap();

    let mut broker = serve(dir, "one");
    let mut client = broker.client();
    client.run("topic create orders");
    send(&mut client, 77, 0);
    for sequence in 0..1040 {
        send(&mut client, 78, sequence);
    }
    let checkpoint =
        || fs::read_to_string(dir.join("data/recovery-point-offset-checkpoint")).unwrap();
    eventually("the roll is noted", || checkpoint().contains(" 1024").then_some(()));
    drop(broker);

    // Starts and stops the broker, and returns how many bytes it had read when it began to serve.
    let start = || {
        let mut broker = serve(dir, "one");
        let mut client = broker.client();
        let read = bytes_read(&broker);
        assert_eq!([send(&mut client, 77, 0), send(&mut client, 78, 1039)], [0, 1040]);
        assert_eq!(broker.interrupt(), Some(0));
        read
    };
    let [after_crash, after_stop] = [start(), start()];
    assert!(after_crash < SEGMENT / 2 && after_stop < SEGMENT / 4, "{after_crash}, {after_stop}");
    fs::write(log.join("klog-summary"), "torn").unwrap();
    assert!(start() > 3 * SEGMENT);

    let first = log.join(format!("{:020}.log", 0));
    let mut bytes = fs::read(&first).unwrap();
    bytes[100] = 1;
    fs::write(first, bytes).unwrap();
    for _ in 0..2 {
        let _broker = serve(dir, "one");
        await_line(dir, "one", "orders-0 is damaged");
    }
}
