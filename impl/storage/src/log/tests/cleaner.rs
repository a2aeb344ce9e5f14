//! Compares compaction with an oracle on every short log, and injects a crash at each disk call.

use std::collections::BTreeMap;

use super::{Disk, Epoch, Log, LogConfig, LogError, MemDisk, Offset, SMALL, delete_below, open};
use crate::disk::{AfterFault, Fault, FaultOn, Survival};
use crate::log::batch::{self, NewHeader, NewRecord, build};
use crate::log::checkpoint::START_FILE;
use crate::log::cleaner::Policy;
use crate::log::segment::{Segment, base_of_log};

// Byte positions in a batch. Each is the lowest byte of its field.
const BASE_OFFSET_BYTE: u64 = 7;
const LEADER_EPOCH_BYTE: u64 = 15;
const RECORD_COUNT_BYTE: u64 = 60;
/// A byte of the first record, which follows the header of 61 bytes.
const RECORD_BYTE: u64 = 70;

/// A record, as it is read back from a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    offset: u64,
    epoch: i32,
    timestamp: i64,
    key: u8,
    has_value: bool,
}

/// Builds a log from text. A lower-case letter is a record with that key, and a capital is its
/// tombstone. A space ends a batch, and `/` also ends an epoch.
fn log_of<D: Disk>(disk: D, config: LogConfig, text: &str) -> Log<D> {
    let (mut log, _) = open(disk, config);
    for (epoch, batches) in (0..).zip(text.split('/')) {
        for letters in batches.split_whitespace() {
            let keys = letters.to_lowercase();
            let leo = log.leo();
            let record = |(index, letter): (usize, char)| NewRecord {
                key: Some(&keys.as_bytes()[index..=index]),
                value: letter.is_lowercase().then_some(b"value"),
                timestamp: 100 + leo.0 as i64 - index as i64,
                headers: &[NewHeader { key: b"h", value: None }],
            };
            let records: Vec<_> = letters.char_indices().map(record).collect();
            log.append_leader(&build(&records).unwrap(), leo, Epoch(epoch)).unwrap();
        }
    }
    log.roll_now().and_then(|()| log.flush_and_close()).unwrap();
    log
}

fn seen<D: Disk>(log: &Log<D>) -> Vec<Seen> {
    let mut all = Vec::new();
    log.for_each_record(log.start(), log.leo(), |epoch, record| {
        assert_eq!(record.headers.clone().count(), 1);
        all.push(Seen {
            offset: record.offset.0,
            epoch: epoch.0,
            timestamp: record.timestamp,
            key: record.key.unwrap()[0],
            has_value: record.value.is_some(),
        });
    })
    .unwrap();
    all
}

/// The latest record of each key, tombstones included.
fn latest(all: &[Seen]) -> Vec<Seen> {
    let by_key: BTreeMap<_, _> = all.iter().map(|record| (record.key, *record)).collect();
    all.iter().copied().filter(|record| by_key[&record.key] == *record).collect()
}

/// The latest record of each key, unless that is a tombstone.
fn live(all: &[Seen]) -> Vec<Seen> {
    latest(all).into_iter().filter(|record| record.has_value).collect()
}

/// The policy of a cleaning at this time, with tombstones that stay for 10 ms.
fn policy_at(wall_ms: i64) -> Policy {
    Policy {
        horizon_ms: wall_ms + 10,
        expires_ms: wall_ms,
        clean_everywhere: Offset(u64::MAX),
        map_bytes: usize::MAX,
        ..Policy::default()
    }
}

/// Compacts the log, which is clean below `from` already. Returns the offset up to which it is
/// clean afterwards.
fn clean<D: Disk + Clone>(log: &mut Log<D>, from: u64, policy: &Policy) -> Result<u64, LogError> {
    let cleaning = log.plan_cleaning(Offset(from), log.leo()).unwrap();
    let old = log.disk().clone();
    let cleaned = cleaning.run((&old, log.disk_mut()), policy, |_, _| {})?;
    let upto = cleaned.clean.0;
    assert!(log.swap_in(cleaned)?);
    log.finish_swap()?;
    Ok(upto)
}

/// Simulates a power loss, and opens the log. Recovery must find no torn tail and no stale epoch.
fn reopened(mut disk: MemDisk, config: LogConfig) -> Log<MemDisk> {
    disk.power_loss(|_| Survival::FLUSHED);
    let (log, recovery) = open(disk, config);
    assert_eq!((recovery.cut, recovery.stale_epochs), (None, Vec::new()));
    log
}

#[test]
fn of_every_log_of_three_records_the_latest_stay_and_a_follower_can_copy_them() {
    the_latest_stay_and_a_follower_can_copy_them(3);
}

#[test]
#[ignore = "slow"]
fn of_every_log_of_five_records_the_latest_stay_and_a_follower_can_copy_them() {
    the_latest_stay_and_a_follower_can_copy_them(5);
}

fn the_latest_stay_and_a_follower_can_copy_them(records: u32) {
    const NEXT: [&str; 7] = ["a", "b", "A", " a", " b", " B", "/a"];
    let end = Offset(records.into());
    // The digits of `number` in base 7 choose the records after the first.
    for mut number in 0..NEXT.len().pow(records - 1) {
        let mut text = "a".to_owned();
        for _ in 1..records {
            text += NEXT[number % NEXT.len()];
            number /= NEXT.len();
        }

        let mut log = log_of(MemDisk::new(), SMALL, &text);
        let all = seen(&log);
        let epochs = log.epochs().to_vec();
        // The first cleaning covers all offsets. Tombstones stay until 10 ms after it.
        for (wall_ms, expected) in [(0, latest(&all)), (9, latest(&all)), (10, live(&all))] {
            clean(&mut log, if wall_ms == 0 { 0 } else { records.into() }, &policy_at(wall_ms))
                .unwrap();
            log = reopened(log.into_disk(), SMALL);
            assert_eq!((seen(&log), log.leo()), (expected, end), "{text} at {wall_ms}");
        }

        // A new follower gets the same records, log end and epochs, despite the gaps.
        let (mut follower, _) = open(MemDisk::new(), SMALL);
        follower.append_follower(&log.read(Offset(0), log.leo(), u32::MAX).unwrap()).unwrap();
        follower.flush().unwrap();
        let follower = reopened(follower.into_disk(), SMALL);
        let copy = (seen(&follower), follower.leo(), follower.epochs());
        assert_eq!(copy, (live(&all), end, &epochs[..]), "{text}");
    }
}

#[test]
fn a_compacted_log_that_loses_its_start_has_its_former_epochs() {
    for start in 1..9 {
        let mut log = log_of(MemDisk::new(), LogConfig::default(), "a a a / a a a / a a a");
        let epochs = log.epochs().to_vec();
        delete_below(&mut log, start).unwrap();
        let mut log = open(log.into_disk(), LogConfig::default()).0;
        clean(&mut log, 0, &policy_at(0)).unwrap();

        let mut disk = log.into_disk();
        disk.remove(START_FILE).unwrap();
        let log = open(disk, LogConfig::default()).0;
        assert_eq!(log.epochs(), epochs, "log start {start}");
        assert_eq!(seen(&log).len(), 1, "log start {start}");
    }
}

/// Finds an index that points past the end of its segment. Such an index would mislead Kafka's
/// DumpLogSegments, which does not run recovery first.
fn misleading_index(disk: &MemDisk) -> Option<String> {
    let names = disk.list().unwrap();
    let segments = names.iter().filter_map(|name| base_of_log(name));
    let mut segments = segments.map(|base| Segment::found(disk, base, "").unwrap());
    let misleads = |segment: &Segment| {
        disk.len(&segment.index_name).unwrap().is_some()
            && segment.read_index(disk).unwrap().is_none()
    };
    segments.find(misleads).map(|segment| segment.index_name.to_string())
}

/// Simulates a power loss that singles out the files whose names begin with `name`. If
/// `others_survive`, only they lose their unflushed changes, and otherwise only they keep them. A
/// rename is atomic, so a file's `.cleaned` and `.swap` names are treated like the file.
fn after_power_loss(disk: &MemDisk, name: &str, others_survive: bool) -> MemDisk {
    let mut disk = disk.clone();
    disk.power_loss(|file| {
        let survives = if file.name.starts_with(name) { !others_survive } else { others_survive };
        if survives { Survival::ALL } else { Survival::FLUSHED }
    });
    disk
}

#[test]
#[ignore = "slow"]
fn a_crash_at_each_step_loses_no_value_and_brings_none_back() {
    let mut calls = 0;
    let mut half_compacted = 0;
    // The log is written in small segments. The larger limit lets the cleaner merge some of them.
    let large = LogConfig { segment_bytes: 500, ..SMALL };
    let mut before = log_of(MemDisk::new(), SMALL, "a b c d ab / e A c f B g / d C f h");
    let all = seen(&before);
    before.set_segment_bytes(large.segment_bytes);

    // The first cleaning keeps the tombstones, and the second removes them.
    for wall_ms in [0, 10] {
        // Each file is singled out in turn. The cleaning creates "compacted", and no file is named
        // "none".
        let names = before.disk().list().unwrap();
        let singled_out: Vec<_> =
            names.into_iter().chain(["compacted".into(), "none".into()]).collect();

        // Crash at each disk call in turn, until the cleaning gets through. Its result is the log
        // that the next cleaning starts from.
        'calls: for after in 0.. {
            let mut log = before.clone();
            let fault =
                Fault { on: FaultOn::Change, after, tear: 70, then: AfterFault::StaysBroken };
            log.disk_mut().arm(fault);
            let cleaned = clean(&mut log, 0, &policy_at(wall_ms));
            log.disk_mut().heal();
            if cleaned.is_ok() {
                before = log;
                break 'calls;
            }

            calls += 1;
            assert_eq!(misleading_index(log.disk()), None, "call {after} at {wall_ms}");
            for (singled_out, others_survive) in
                singled_out.iter().flat_map(|name| [(name, true), (name, false)])
            {
                let disk = after_power_loss(log.disk(), singled_out, others_survive);

                // The recovered log has no foreign record, each key's last value, and its old end.
                let mut log = reopened(open(disk, large).0.into_disk(), large);
                let found = seen(&log);
                let place = format!("call {after} at {wall_ms}, {singled_out} {others_survive}");
                assert!(found.iter().all(|record| all.contains(record)), "{place}");
                assert_eq!(
                    (live(&found), log.leo()),
                    (live(&all), Offset(all.len() as u64)),
                    "{place}"
                );
                if wall_ms == 0 && found != all && found != latest(&all) {
                    half_compacted += 1;
                }

                // Two more cleanings finish the job, because tombstones go only with the second.
                clean(&mut log, 0, &policy_at(20))
                    .and_then(|_| clean(&mut log, 0, &policy_at(30)))
                    .unwrap();
                assert_eq!(seen(&log), live(&all), "{place}");
            }
        }
    }

    assert_eq!(seen(&before), live(&all));
    // The test would be vacuous if no crash had struck in the middle of a swap.
    assert!(
        calls > 60 && half_compacted > 0,
        "{calls} calls, {half_compacted} logs that were half compacted"
    );
}

#[test]
fn a_small_map_takes_several_turns() {
    let mut log = log_of(MemDisk::new(), SMALL, "a b c a b c A b a c c");
    let all = seen(&log);
    // A key takes 65 bytes of the map, so a limit of 100 ends each turn after two records. `turns`
    // has the offset up to which the log is clean after each.
    let mut turns = vec![0];
    while let Some(&from) = turns.last()
        && from < 11
    {
        turns.push(clean(&mut log, from, &Policy { map_bytes: 100, ..policy_at(0) }).unwrap());
        assert_eq!(latest(&seen(&log)), latest(&all));
    }
    assert_eq!((turns, seen(&log)), (vec![0, 2, 4, 6, 8, 10, 11], latest(&all)));
}

#[test]
fn tombstones_and_pinned_headers_stay_if_the_policy_says_so() {
    let mut log = log_of(MemDisk::new(), LogConfig::default(), "a a a A b");
    // No other replica has compacted its log, so the tombstone stays although it has expired.
    let policy = |wall_ms| Policy {
        clean_everywhere: Offset(0),
        pinned: [Offset(2)].into(),
        ..policy_at(wall_ms)
    };
    clean(&mut log, 0, &policy(0)).and_then(|_| clean(&mut log, 0, &policy(99))).unwrap();

    let headers = log.layout().unwrap().into_iter().map(|batch| batch.header);
    let headers: Vec<_> = headers
        .map(|header| (header.base_offset.0, header.records, header.delete_horizon()))
        .collect();
    // The batch at 0 begins an epoch, and the one at 2 is pinned, so both keep their header.
    assert_eq!(headers, [(0, 0, None), (2, 0, None), (3, 1, Some(10)), (4, 1, None)]);
}

#[test]
fn a_corrupt_first_offset_is_not_taken_for_a_gap() {
    for byte in [BASE_OFFSET_BYTE - 4, BASE_OFFSET_BYTE] {
        let mut log = log_of(MemDisk::new(), SMALL, "a a a a b");
        assert_eq!(log.first_base().unwrap(), Some(Offset(0)));
        log.disk_mut().flip(super::FIRST_LOG, byte, 1);
        assert!(log.first_base().is_err(), "byte {byte}");
    }
}

#[test]
fn a_consumer_skips_no_batch_that_damage_has_emptied_or_moved() {
    for (field, byte) in [("record count", RECORD_COUNT_BYTE), ("base offset", BASE_OFFSET_BYTE)] {
        let mut log = log_of(MemDisk::new(), SMALL, "a a a a b");
        assert_eq!(log.next_records(Offset(0), log.leo()).unwrap(), Offset(0));
        log.disk_mut().flip(super::FIRST_LOG, byte, 1);
        assert!(log.next_records(Offset(0), log.leo()).is_err(), "{field}");
    }
}

#[test]
fn a_damaged_segment_is_not_cleaned_and_a_deleted_one_not_brought_back() {
    let mut log = log_of(MemDisk::new(), SMALL, "a a a a b");
    let cleaning = log.plan_cleaning(Offset(0), log.leo()).unwrap();
    let old = log.disk().clone();
    for (field, byte) in [
        ("base offset", BASE_OFFSET_BYTE),
        ("leader epoch", LEADER_EPOCH_BYTE),
        ("records", RECORD_BYTE),
    ] {
        let mut damaged = old.clone();
        damaged.flip(super::FIRST_LOG, byte, 1);
        let failed = cleaning.run((&damaged, &mut old.clone()), &policy_at(0), |_, _| {});
        assert!(failed.is_err_and(|error| error.is_invalid_batch()), "{field}");
    }

    let cleaned = cleaning.run((&old, log.disk_mut()), &policy_at(0), |_, _| {}).unwrap();
    log.advance_start(Offset(2)).and_then(|()| log.finish_sweep(Offset(2))).unwrap();
    assert!(!log.swap_in(cleaned).unwrap());
    log.discard_cleaned().unwrap();
    assert!(log.disk().list().unwrap().iter().all(|name| !name.contains("cleaned")));
    assert_eq!(seen(&log).len(), 3);
}

#[test]
fn a_damaged_record_of_the_gaps_is_replaced() {
    let mut log = log_of(MemDisk::new(), SMALL, "a a b b c");
    clean(&mut log, 0, &policy_at(0)).unwrap();
    log.disk_mut().flip("compacted", 4, 1);
    clean(&mut log, 0, &policy_at(0)).unwrap();
    assert_eq!(seen(&reopened(log.into_disk(), SMALL)).len(), 3);
}

#[test]
fn a_thinned_batch_keeps_its_codec() {
    let record = |value| NewRecord { value: Some(value), timestamp: 7, ..NewRecord::default() };
    let plain = build(&[record(b"one"), record(&vec![b'2'; 200_000]), record(b"three")]).unwrap();
    let records: Vec<_> = batch::records(&plain).unwrap().map(Result::unwrap).collect();
    for codec in 0..5 {
        let header = batch::BatchHeader { attributes: codec, ..batch::verify(&plain).unwrap() };
        let thinned = batch::thinned(&plain, &header, &records[1..], Some(99)).unwrap();
        let header = batch::verify(&thinned).unwrap();
        let unpacked = batch::unpack(&thinned, header).unwrap();
        assert!(unpacked.records().map(Result::unwrap).eq(records[1..].iter().cloned()));
        assert_eq!((header.compression(), header.next_offset()), (codec as u8, Offset(3)));
        assert_eq!(thinned.len() < 20_000, codec > 0);
    }
}

#[test]
fn a_log_is_read_and_truncated_at_each_step_of_a_swap() {
    // Three segments change, so the swap has seven steps.
    for steps in 0..8 {
        let mut log = log_of(MemDisk::new(), SMALL, "a b a b a c");
        let kept = latest(&seen(&log));
        let old = log.disk().clone();
        let cleaning = log.plan_cleaning(Offset(0), log.leo()).unwrap();
        let cleaned = cleaning.run((&old, log.disk_mut()), &policy_at(0), |_, _| {}).unwrap();
        assert!(log.swap_in(cleaned).unwrap());

        for name in log.disk().list().unwrap() {
            log.disk_mut().sync_file(&name).unwrap();
        }
        for _ in 0..steps {
            log.disk_mut().sync_dir().unwrap();
            log.continue_swap().unwrap();
        }

        assert_eq!(seen(&log), kept);
        log.truncate_to(Offset(5)).unwrap();
        assert_eq!(seen(&reopened(log.into_disk(), SMALL)), kept[..2], "after {steps} steps");
    }
}

#[test]
fn the_first_batch_from_any_offset_on_has_the_epoch_of_that_offset() {
    let mut log = log_of(MemDisk::new(), LogConfig::default(), "a a a/a a a/a a a");
    clean(&mut log, 0, &policy_at(0)).unwrap();
    for start in 0..9 {
        assert_eq!(
            log.batches(Offset(start), log.leo()).unwrap()[0].epoch,
            Epoch(start as i32 / 3)
        );
    }
}

#[test]
fn a_cleaning_takes_no_room_if_it_changes_nothing_and_never_more_than_it_may() {
    let mut log = log_of(MemDisk::new(), LogConfig::default(), "a b c");
    let files = log.disk().list().unwrap();
    let bytes = log.bytes();
    let within = |room| Policy { room: Some(room), ..policy_at(0) };
    assert!(clean(&mut log, 0, &within(bytes - 1)).unwrap_err().is_disk_full());
    clean(&mut log, 0, &within(bytes)).unwrap();
    assert_eq!(log.disk().list().unwrap(), files);
}
