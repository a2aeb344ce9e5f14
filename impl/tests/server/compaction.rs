//! Tests compacted topics in a cluster. Each replica compacts its own log, and a follower can
//! replicate a log that has offset gaps.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use klog::server::sync_file;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::ErrorCode;
use klog::wire;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::cluster::{Broker, restart, start};
use crate::operating::{await_partition, run};
use crate::support::{
    ACKS_ALL, Client, FETCH_VERSION, Process, TIMEOUT_MS, broker, eventually, klog, signal,
};

/// With these settings, segments are small and the cleaner compacts each one soon after it closes.
const COMPACTED: [&str; 4] = [
    "log.cleanup.policy=compact",
    "log.segment.bytes=1024",
    "log.cleaner.min.cleanable.ratio=0",
    "log.cleaner.backoff.ms=20",
];

/// The key and the value at each offset.
type Records = BTreeMap<u64, (String, Option<String>)>;

/// Produces a record to whichever of these brokers leads, and adds it to `sent`.
fn put(brokers: &[Broker], sent: &mut Records, key: &str, value: Option<String>) {
    let record = NewRecord {
        key: Some(key.as_bytes()),
        value: value.as_ref().map(String::as_bytes),
        ..NewRecord::default()
    };
    let batch = batch::build(&[record]).unwrap();

    let produce_to = |broker: &Broker| {
        let mut client = Client::to(&broker.address);
        client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch);
        client.produced()[0].ok()
    };
    let offset = eventually("a leader acknowledges", || brokers.iter().find_map(produce_to));
    sent.insert(offset, (key.to_owned(), value));
}

/// Overwrites three keys often enough to fill several segments.
fn overwrite(brokers: &[Broker], sent: &mut Records) {
    for n in 0..12 {
        put(brokers, sent, &format!("busy {}", n % 3), Some(format!("{:>300}", sent.len())));
    }
}

/// Returns the records in a broker's files, or `None` if a file was deleted during the dump.
fn stored(dir: &Path, id: usize) -> Option<Records> {
    let folder = format!("klog-data/broker-{id}/orders-0");
    let (_, dump, _) = klog(dir, &["dump-log", &folder, "--records", "--format", "json"]);
    let dump: Value = serde_json::from_str(&dump).ok()?;

    let text = |value: &Value| value.as_str().map(str::to_owned);
    let mut records = Records::new();
    for batch in dump["batches"].as_array()? {
        for record in batch["contents"].as_array().unwrap() {
            let offset = record["offset"].as_u64().unwrap();
            records.insert(offset, (text(&record["key"]).unwrap(), text(&record["value"])));
        }
    }
    Some(records)
}

/// The offset and the value of each key's last record, unless that record is a tombstone.
fn latest(records: &Records) -> BTreeMap<&str, (u64, &str)> {
    let mut latest = BTreeMap::new();
    for (&offset, (key, value)) in records {
        match value {
            Some(value) => latest.insert(key.as_str(), (offset, value.as_str())),
            None => latest.remove(key.as_str()),
        };
    }
    latest
}

#[test]
fn a_follower_that_was_away_gets_the_gaps_and_misses_no_tombstone() {
    let dir = tempdir().unwrap();
    let mut sent = Records::new();
    let settings = [&COMPACTED[..], &["log.cleaner.delete.retention.ms=0"]].concat();
    let (mut cluster, brokers) = start(dir.path(), &settings);

    // Broker 3 gets the old value of the key `deleted`, and is down when its tombstone is written.
    put(&brokers, &mut sent, "deleted", Some("old".into()));
    put(&brokers, &mut sent, "kept", Some("only".into()));
    signal(brokers[2].pid, Signal::KILL);
    put(&brokers[..2], &mut sent, "deleted", None);

    // Whether a broker's log has a record of that key with this value, where `None` is the
    // tombstone. The result is `None` if the dump failed.
    let has_deleted_key_with = |id, value: Option<&str>| {
        let wanted = ("deleted".to_owned(), value.map(str::to_owned));
        stored(dir.path(), id).map(|records| records.values().any(|record| *record == wanted))
    };

    // The tombstone must survive three rounds of compaction while a replica is down. Kafka would
    // remove it in the second round, because `delete.retention.ms` is 0.
    for _ in 0..3 {
        let before = *sent.last_key_value().unwrap().0;
        overwrite(&brokers[..2], &mut sent);

        // The round's first record is overwritten, so it is gone once the cleaner has run.
        let is_clean =
            |id| stored(dir.path(), id).is_some_and(|log| !log.contains_key(&(before + 1)));
        eventually("both have cleaned", || (is_clean(1) && is_clean(2)).then_some(()));
    }
    for id in [1, 2] {
        let (has_old_value, has_tombstone) = eventually("a dump", || {
            has_deleted_key_with(id, Some("old")).zip(has_deleted_key_with(id, None))
        });
        assert_eq!((has_old_value, has_tombstone), (false, true), "broker {id}");
    }

    // Once broker 3 is back and has compacted too, the tombstone can go.
    let mut restarted = restart(dir.path(), &mut cluster);
    restarted.line("serves");
    eventually("with a full ISR the tombstone goes, and no value comes back", || {
        overwrite(&brokers, &mut sent);
        let is_gone = |id| {
            has_deleted_key_with(id, None) == Some(false)
                && has_deleted_key_with(id, Some("old")) == Some(false)
        };
        (1..=3).all(is_gone).then_some(())
    });

    // Every replica ends with the latest value of each key.
    for id in 1..=3 {
        let is_whole = |log: &Records| latest(log) == latest(&sent);
        let kept = eventually("the latest of each", || stored(dir.path(), id).filter(is_whole));
        // The log may also contain records that were not acknowledged.
        assert!(
            kept.iter().all(|(offset, record)| sent.get(offset).is_none_or(|sent| sent == record))
        );
    }
    restarted.interrupt();
    cluster.interrupt();
}

#[test]
fn a_tombstone_stays_while_a_member_of_the_isr_has_an_older_value() {
    let dir = tempdir().unwrap();
    let mut sent = Records::new();
    let settings = [&COMPACTED[..], &["log.cleaner.delete.retention.ms=0"]].concat();
    let (mut cluster, brokers) = start(dir.path(), &settings);

    // Broker 3 restarts with a cleaner that waits an hour, so it keeps the older value.
    signal(brokers[2].pid, Signal::KILL);
    let ended = cluster.line("exited");
    let config_path = ended.split(['`', ' ']).find(|word| word.contains('/')).unwrap();
    let config = dir.path().join(config_path);
    let lazy = fs::read_to_string(&config).unwrap().replace("backoff.ms=20", "backoff.ms=3600000");
    fs::write(&config, lazy).unwrap();
    let mut restarted =
        Process::start(dir.path(), &["serve", "--config", config.to_str().unwrap()]);
    restarted.line("serves");
    await_partition(&brokers[0], &json!({"isr": [1, 2, 3]}));

    // Write a value and its tombstone, and let brokers 1 and 2 compact several times.
    put(&brokers[..2], &mut sent, "key", Some("old".into()));
    put(&brokers[..2], &mut sent, "key", None);
    for _ in 0..5 {
        let next = sent.last_key_value().unwrap().0 + 1;
        overwrite(&brokers[..2], &mut sent);
        let is_clean = |id| stored(dir.path(), id).is_some_and(|log| !log.contains_key(&next));
        eventually("both have cleaned", || (is_clean(1) && is_clean(2)).then_some(()));
    }

    // Broker 3 still has the old value, so the others have kept the tombstone.
    let values = |id| -> Vec<_> {
        let records = eventually("a dump", || stored(dir.path(), id));
        records.into_values().filter(|(key, _)| key == "key").map(|(_, value)| value).collect()
    };
    assert_eq!(values(3).first(), Some(&Some("old".to_owned())));
    assert_eq!([values(1), values(2)], [[None], [None]]);
    restarted.interrupt();
    cluster.interrupt();
}

#[test]
fn a_replica_that_was_removed_and_put_back_while_it_was_down_brings_no_key_back() {
    let dir = tempdir().unwrap();
    let mut sent = Records::new();
    let settings = [&COMPACTED[..], &["log.cleaner.delete.retention.ms=0"]].concat();
    let (mut cluster, brokers) = start(dir.path(), &settings);
    let reassign = |to: &str| {
        let command = format!("topic reassign orders --partition 0 --replicas {to}");
        eventually("it begins", || (run(&brokers[0], &command).0 == 0).then_some(()));
    };
    let log_without_key =
        |id| stored(dir.path(), id).filter(|log| log.values().all(|(key, _)| key != "key"));

    // Broker 3 goes down with the old value. It is no replica any more, so the tombstone goes.
    put(&brokers, &mut sent, "key", Some("old".into()));
    signal(brokers[2].pid, Signal::KILL);
    reassign("1,2");
    put(&brokers[..2], &mut sent, "key", None);
    eventually("the tombstone goes", || {
        overwrite(&brokers[..2], &mut sent);
        log_without_key(1).and(log_without_key(2))
    });

    // When broker 3 is a replica again, it must not keep its old value.
    reassign("1,2,3");
    let mut restarted = restart(dir.path(), &mut cluster);
    restarted.line("serves");
    await_partition(&brokers[0], &json!({"isr": [1, 2, 3]}));
    let copied = eventually("a dump", || stored(dir.path(), 3));
    assert_eq!(latest(&copied), latest(&sent));
    restarted.interrupt();
    cluster.interrupt();
}

#[test]
fn a_record_without_a_key_is_refused() {
    let dir = tempdir().unwrap();
    let (broker, mut client) = broker(dir.path(), COMPACTED[0], sync_file);
    assert_eq!(client.produce(0, "no key"), Err(ErrorCode::InvalidRecord));
    broker.shut_down().unwrap();
}

/// The cleaner keeps the headers of each producer's last batches. Every batch here has its own
/// producer, so the log fills with empty batches.
#[test]
fn a_consumer_gets_a_record_from_every_offset_and_no_empty_batch() {
    let dir = tempdir().unwrap();
    let settings = COMPACTED.join("\n") + "\nlog.roll.ms=1";
    let (broker, mut client) = broker(dir.path(), &settings, sync_file);

    // Batch `n` has the offsets `2 * n` and `2 * n + 1`, and the keys `a` and `b`. Only batches 9
    // and 29 have a unique first key. So four records survive compaction: offsets 18 and 58, and
    // the last batch at 78 and 79.
    for n in 0..40 {
        let unique_key = (2 * n).to_string();
        let keys = [if n % 20 == 9 { &unique_key } else { "a" }, "b"];
        let records = keys.map(|key| NewRecord {
            key: Some(key.as_bytes()),
            value: Some(b"v"),
            ..NewRecord::default()
        });
        let mut batch = batch::build(&records).unwrap();
        let producer_id = 100 + n;
        batch::sign(&mut batch, (producer_id, 0), 0);
        client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch);
        client.produced()[0].unwrap();
    }
    eventually("it is compacted", || {
        (client.run("consume orders").lines().count() == 4).then_some(())
    });

    // Fetch from each offset, with room for one batch and for all. The response begins with the
    // next batch that has a record, and has no empty one.
    let connection = &mut client.connection();
    for (from, max_bytes) in (0..79).flat_map(|from| [(from, 1), (from, 9999)]) {
        let response: wire::FetchByNameResponse<'_> =
            connection.call(FETCH_VERSION, &client.fetch_of(&[from], [0, max_bytes, 0])).unwrap();
        let mut remaining = response.topics[0].partitions[0].records.unwrap();
        let first_surviving = [18, 58, 78].into_iter().find(|&base| base >= from);
        assert_eq!(Some(batch::verify(remaining).unwrap().base_offset.0), first_surviving);
        while let Ok(header) = batch::verify(remaining) {
            assert!(header.records > 0, "from {from}");
            remaining = &remaining[header.bytes as usize..];
        }
    }

    // DeleteRecords is refused for a compacted topic. Offset -1 stands for the high watermark.
    assert_eq!(
        crate::retention::delete_records(connection, -1, 0),
        Err(ErrorCode::PolicyViolation)
    );
    broker.shut_down().unwrap();
}

#[test]
#[ignore = "a day passes, in nine seconds"]
fn the_tombstone_at_the_end_of_a_log_stays() {
    let dir = tempdir().unwrap();

    // The broker's clock runs 10,000 times as fast, so the default `delete.retention.ms` of one day
    // soon passes.
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let settings = format!("{}\nklog.fast.clock=10000@{now}", COMPACTED.join("\n"));
    let (broker, client) = broker(dir.path(), &settings, sync_file);
    let brokers = [Broker::at(client.address())];
    for key in ["a", "b"] {
        put(&brokers, &mut Records::new(), key, None);
    }

    // Close the segment, so that it is compacted. Only the last of the two tombstones stays.
    client.run("topic alter orders --config segment.ms=1");
    let left = || {
        Some(client.run("consume orders --key-separator =")).filter(|output| !output.contains('a'))
    };
    assert_eq!(eventually("the first goes", left), "b=null\n");
    broker.shut_down().unwrap();
}
