//! `klog dump-log` on transactions, append times, Kafka's indexes and damaged files.

use serde_json::{Value, json};
use tempfile::tempdir;

use super::*;

// Bits of a batch's attributes, whose low byte is at position 22.
const APPEND_TIME: u8 = 0x08;
const TRANSACTIONAL: u8 = 0x10;
const CONTROL: u8 = 0x20;

/// Gives a batch this producer id with epoch 0, and sets these bits of its attributes.
fn of_producer(bytes: Vec<u8>, id: u8, attributes: u8) -> Vec<u8> {
    changed(bytes, |batch| {
        batch[22] |= attributes;
        // The producer id is in bytes 43 to 50, and its epoch in the next two.
        batch[43..53].fill(0);
        batch[50] = id;
    })
}

pub fn transactional(base: u64, epoch: i32, producer: u8) -> Vec<u8> {
    of_producer(batch_at(base, epoch, 1), producer, TRANSACTIONAL)
}

/// Builds the control batch that commits or aborts a producer's transaction.
pub fn marker(base: u64, epoch: i32, producer: u8, commits: bool) -> Vec<u8> {
    // After a version, the key has the marker's type, and the value has the coordinator epoch.
    let key = [0, 0, 0, commits.into()];
    let value = [0, 0, 0, 0, 0, 9];
    let record = NewRecord { key: Some(&key), value: Some(&value), ..NewRecord::default() };
    let mut bytes =
        of_producer(batch::build(&[record]).unwrap(), producer, TRANSACTIONAL | CONTROL);
    batch::stamp(&mut bytes, Offset(base), Epoch(epoch));
    bytes
}

/// Runs `klog dump-log` in a folder that has only this file.
fn dump(name: &str, bytes: &[u8], flags: &str) -> (i32, String, String) {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join(name), bytes).unwrap();
    klog(folder.path(), &format!("dump-log {flags}"))
}

#[test]
fn each_batch_of_a_transaction_says_how_that_ends() {
    let data = |offset, producer| transactional(offset, 0, producer);
    let end = |offset, producer, commits| marker(offset, 0, producer, commits);

    // Producer 1 aborts one transaction and commits the next. Producer 2 commits one, and leaves
    // the next open.
    let log = [
        data(0, 1),
        data(1, 2),
        end(2, 1, false),
        data(3, 1),
        end(4, 2, true),
        end(5, 1, true),
        data(6, 2),
    ];

    for path in [".", FIRST_LOG] {
        let (_, out, _) =
            dump(FIRST_LOG, &log.concat(), &format!("{path} --records --format json"));
        let batches = serde_json::from_str::<Value>(&out).unwrap()["batches"].take();
        let outcomes: Value =
            batches.as_array().unwrap().iter().map(|batch| batch["transaction"].clone()).collect();
        let [no, yes] = ["aborted", "committed"];
        assert_eq!(outcomes, json!([no, yes, no, yes, yes, yes, "open"]));
        assert_eq!(
            (&batches[2]["control"], &batches[2]["contents"][0]["marker"]),
            (&json!(true), &json!("ABORT"))
        );
    }

    let (_, out, _) = dump(FIRST_LOG, &log.concat(), ". --records");
    assert!(out.contains("ABORT by coordinator epoch 9"));
}

#[test]
fn a_record_has_the_append_time_and_its_bytes_stay_text() {
    let record =
        NewRecord { key: Some(b"\xff"), value: Some(b"\x1b[2J\n\""), timestamp: 5, headers: &[] };
    let mut bytes = changed(batch::build(&[record]).unwrap(), |batch| {
        batch[22] = APPEND_TIME;
        // This is the low byte of the max timestamp.
        batch[42] = 77;
    });
    batch::stamp(&mut bytes, Offset(0), Epoch(0));

    let (_, out, _) = dump(FIRST_LOG, &bytes, ". --records");
    assert!(out.contains(r#"| 0 at 77, key (1) "\xff", value (6) "\u{1b}[2J\n\"""#), "{out}");

    let (_, out, _) = dump(FIRST_LOG, &bytes, ". --records --format json");
    let out: Value = serde_json::from_str(&out).unwrap();
    let record = &out["batches"][0]["contents"][0];
    assert_eq!(
        (&record["key"], &record["value"]),
        (&json!({"base64": "/w=="}), &json!("\x1b[2J\n\""))
    );
}

#[test]
fn a_preallocated_index_has_only_its_entries() {
    let name = "00000000000000000100.index";

    // The entry has the relative offset 5 and the position 256.
    let entry = [0, 0, 0, 5, 0, 0, 1, 0];
    let (_, out, _) = dump(name, &[&entry[..], &[0; 800]].concat(), name);
    assert_eq!(out, "offset 105, position 256\n");
}

#[test]
fn damage_ends_a_document_that_still_parses_and_spares_the_other_partitions() {
    let folder = tempdir().unwrap();
    let good = [0, 2, 4].map(|base| batch_at(base, 0, 2));
    let mut bad = good.concat();

    // Flip a bit in the records of the second batch.
    bad[good[0].len() + 70] ^= 1;
    let logs = [("a-0", bad), ("b-0", good.concat())];
    write(
        folder.path(),
        &logs.map(|(name, bytes)| (Path::new(name).join(FIRST_LOG), bytes)).into(),
    );

    let before = files(folder.path());
    let (code, out, err) = klog(folder.path(), "dump-log . --format json");
    let lines: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((code, err.lines().count(), files(folder.path())), (EXIT_USAGE, 1, before), "{err}");
    assert!(lines[0]["error"].is_string() && lines[0]["batches"].as_array().unwrap().len() == 1);
    assert_eq!(lines[1]["leo"], 6);
}

#[test]
fn what_a_start_would_refuse_or_miss_is_not_passed_over() {
    let folder = tempdir().unwrap();
    let (dirs, mut log) = create(folder.path());
    append(&mut log, 0, 2);
    dirs.shut_down(&mut [(&mut log, Offset(4))], EPOCH).unwrap();

    let segment = folder.path().join("orders-0").join(FIRST_LOG);
    let bytes = fs::read(&segment).unwrap();
    fs::write(&segment, &bytes[..bytes.len() - 1]).unwrap();
    let (code, _, err) = klog(folder.path(), "dump-log orders-0");
    assert!(code == EXIT_USAGE && err.contains("(below the recovery point 4)"), "{err}");

    fs::rename(folder.path().join("orders-0"), folder.path().join("other-0")).unwrap();
    let (_, _, err) = klog(folder.path(), "dump-log .");
    assert!(err.contains("orders-0 is gone"));
}

#[test]
fn the_quorum_s_directory_is_not_reported_as_a_lost_partition() {
    let folder = tempdir().unwrap();
    for (name, words) in [("__klog_quorum/", "klog's metadata"), ("orders-0", "records are gone")] {
        fs::create_dir(folder.path().join(name)).unwrap();
        let (code, _, err) = klog(folder.path(), &format!("dump-log {name}"));
        assert!(code == EXIT_USAGE && err.contains(words), "{err}");
    }
}
