//! How many bytes a broker reads at startup, according to `/proc`.
//!
//! A start normally skips the closed segments, because the file `klog-summary` caches what the
//! broker has derived from them, such as each producer's last batches. Without a valid summary, it
//! validates every batch.

#![cfg(target_os = "linux")]

use std::fs;

use klog::storage::log::batch::{self, NewRecord};
use tempfile::tempdir;

use crate::strays::{await_line, serve};
use crate::support::{ACKS_ALL, Client, Process, TIMEOUT_MS, eventually, single_broker_settings};

const SEGMENT_BYTES: u64 = 1 << 20;
const BATCHES_PER_SEGMENT: u64 = 256;

/// The id of a producer whose only batch is the first of the log.
const EARLY_PRODUCER: i64 = 77;
/// The id of the producer of all other batches.
const BUSY_PRODUCER: i64 = 78;
/// These fill four segments, and a small part of a fifth.
const BUSY_BATCHES: i32 = 1040;

/// The position of a byte in the value of a segment's first record.
const IN_FIRST_VALUE: usize = 100;

/// Returns `rchar`, the first counter in the process's `io` file.
fn bytes_read(broker: &Process) -> u64 {
    let io = fs::read_to_string(format!("/proc/{}/io", broker.child.id())).unwrap();
    io.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Sends an idempotent batch of one record, and returns its offset. The record's size is such that
/// [`BATCHES_PER_SEGMENT`] batches fill a segment.
fn send(client: &mut Client, producer: i64, sequence: i32) -> u64 {
    let mut batch =
        batch::build(&[NewRecord { value: Some(&[0; 4020]), ..NewRecord::default() }]).unwrap();
    batch::sign(&mut batch, (producer, 0), sequence);
    client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch);
    client.produced()[0].unwrap()
}

#[test]
fn a_start_reads_no_closed_segment_unless_it_has_reason_to() {
    let temporary = tempdir().unwrap();
    let dir = temporary.path();
    let log = dir.join("data/orders-0");
    let more = format!(
        "log.segment.bytes={SEGMENT_BYTES}\nreplica.high.watermark.checkpoint.interval.ms=50"
    );
    fs::write(dir.join("one"), single_broker_settings("data".as_ref(), &more)).unwrap();

    // Fill the log. Crash once the recovery point has passed the four closed segments.
    let mut broker = serve(dir, "one");
    let mut client = Client::to(&broker.address());
    client.run("topic create orders");
    send(&mut client, EARLY_PRODUCER, 0);
    for sequence in 0..BUSY_BATCHES {
        send(&mut client, BUSY_PRODUCER, sequence);
    }
    let checkpoint =
        || fs::read_to_string(dir.join("data/recovery-point-offset-checkpoint")).unwrap();
    let recovery_point = format!(" {}", 4 * BATCHES_PER_SEGMENT);
    eventually("the roll is noted", || checkpoint().contains(&recovery_point).then_some(()));
    broker.kill();

    // Starts and stops the broker, and returns how many bytes it had read when it began to serve.
    let bytes_read_by_start = || {
        let mut broker = serve(dir, "one");
        let mut client = Client::to(&broker.address());
        let read = bytes_read(&broker);

        // The broker still knows both producers, so a retry of each one's last batch gets the
        // original offset.
        let early_retry = send(&mut client, EARLY_PRODUCER, 0);
        let busy_retry = send(&mut client, BUSY_PRODUCER, BUSY_BATCHES - 1);
        assert_eq!([early_retry, busy_retry], [0, BUSY_BATCHES as u64]);

        assert_eq!(broker.interrupt(), Some(0));
        read
    };

    // With a summary, a start reads much less than a segment, even after the crash.
    let after_crash = bytes_read_by_start();
    let after_stop = bytes_read_by_start();
    assert!(
        after_crash < SEGMENT_BYTES / 2 && after_stop < SEGMENT_BYTES / 4,
        "{after_crash}, {after_stop}"
    );

    // With an invalid summary, it reads the closed segments too.
    fs::write(log.join("klog-summary"), "torn").unwrap();
    assert!(bytes_read_by_start() > 3 * SEGMENT_BYTES);

    // A change to a closed segment is another reason to read it. The start finds the damage, and so
    // does the next one, which must not take the log for sound.
    let first = log.join(format!("{:020}.log", 0));
    let mut bytes = fs::read(&first).unwrap();
    bytes[IN_FIRST_VALUE] = 1;
    fs::write(first, bytes).unwrap();
    for _ in 0..2 {
        let _broker = serve(dir, "one");
        await_line(dir, "one", "orders-0 is damaged");
    }
}
