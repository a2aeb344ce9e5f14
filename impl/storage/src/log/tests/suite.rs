//! Tests the log's operations and file layout, both in memory and on the file system.

use super::{
    BOUNDS, Epoch, FIRST_INDEX, FIRST_LOG, FsDisk, Log, LogConfig, LogError, MemDisk, Offset,
    Recovery, SMALL, TestDisk, contents, delete_below, epochs, filled, is_segment, open, produced,
    put, replicated, shape, values,
};
use crate::disk::Disk;
use crate::log::batch::{self, BatchError};
use crate::log::checkpoint::{self, START_FILE};

/// Makes two tests of each generic function that it lists. The entry
/// `truncation_works_at_every_offset` expands to a test of that name in the module `memory`, which
/// calls the function with `MemDisk`, and to one in `directory`, which calls it with `FsDisk`.
macro_rules! on_both_disks {
    ($($name:ident)*) => {
        mod memory {
            $(#[test] fn $name() { super::$name::<super::MemDisk>(); })*
        }
        mod directory {
            $(#[test] fn $name() { super::$name::<super::FsDisk>(); })*
        }
    };
}

on_both_disks! {
    a_new_log_is_empty_and_creates_its_files
    what_is_appended_is_read_by_offset
    a_read_ends_before_its_limit_and_holds_whole_batches
    a_follower_appends_the_leaders_bytes_unchanged
    a_rejected_batch_writes_nothing
    truncation_works_at_every_offset
    a_full_truncation_restarts_the_log_at_the_given_offset
    epochs_are_stored_before_records_and_truncated_with_them
    epochs_that_were_stored_first_stay_as_they_are

    a_deleted_record_is_not_read_again
    a_log_that_ends_below_its_start_is_recovered_empty
    an_older_epoch_may_follow_deleted_records

    segments_and_indexes_have_kafkas_format
    recovery_skips_segments_below_the_recovery_point
    left_over_files_are_removed_and_others_are_kept
}

fn a_new_log_is_empty_and_creates_its_files<D: TestDisk>() {
    let (disk, _guard) = D::fresh();
    let (mut log, recovery) = open(disk, LogConfig::default());
    assert_eq!(recovery, Recovery::default());
    let zero = Offset(0);
    assert_eq!((log.start(), log.leo(), log.flushed()), (zero, zero, zero));
    assert_eq!(log.read(zero, zero, 100).unwrap(), b"");
    assert_eq!(log.flush().unwrap(), zero);
    assert_eq!(log.disk().list().unwrap(), [FIRST_INDEX, FIRST_LOG]);
    let (log, recovery) = open(log.into_disk(), LogConfig::default());
    assert_eq!((recovery, log.leo()), (Recovery::default(), zero));
}

fn what_is_appended_is_read_by_offset<D: TestDisk>() {
    let (log, _guard) = filled::<D>();
    let all = [(0, 1), (0, 2), (0, 3), (2, 4), (2, 5), (2, 6), (2, 7), (2, 8)];
    for from in 0..=8 {
        let first = BOUNDS.into_iter().rev().find(|base| *base <= from).unwrap();
        assert_eq!(values(&log, from), all[first as usize..], "from {from}");
    }

    let shapes = [shape(0, 1, 0), shape(1, 3, 0), shape(3, 6, 2), shape(6, 7, 2), shape(7, 8, 2)];
    assert_eq!(log.batches(Offset(0), Offset(8)).unwrap(), shapes);
    assert_eq!(log.batches(Offset(2), Offset(6)).unwrap(), shapes[1..3]);
    for bad in [9, u64::MAX] {
        let error = log.read(Offset(bad), Offset(8), 1).unwrap_err();
        assert!(matches!(error, LogError::OutOfRange { offset, .. } if offset == Offset(bad)));
    }

    let (again, recovery) = open(log.into_disk(), SMALL);
    assert_eq!(recovery, Recovery::default());
    assert_eq!(values(&again, 0), all);
}

fn a_read_ends_before_its_limit_and_holds_whole_batches<D: TestDisk>() {
    let (log, _guard) = filled::<D>();
    let whole = log.read(Offset(0), Offset(8), u32::MAX).unwrap();
    // These are the byte positions that correspond to `BOUNDS`.
    let mut starts = vec![0];
    while starts[starts.len() - 1] < whole.len() {
        let position = starts[starts.len() - 1];
        starts.push(position + batch::verify(&whole[position..]).unwrap().bytes as usize);
    }
    assert_eq!(starts.len(), BOUNDS.len());

    for from in 0..=8 {
        for upto in 0..=10 {
            let first = BOUNDS.into_iter().rposition(|bound| bound <= from).unwrap();
            let end = BOUNDS.into_iter().rposition(|bound| bound <= upto).unwrap();
            // A batch of one record takes 69 bytes, so these limits lie around one and two batches.
            for max in [0, 1, 68, 69, 70, 139, 140, 141, 200, 1000] {
                // The expected result has the first batch, and as many more as fit in `max` bytes.
                let mut last = first;
                while last < end && (last == first || starts[last + 1] - starts[first] <= max) {
                    last += 1;
                }
                let expected = if from < upto && first < end {
                    &whole[starts[first]..starts[last]]
                } else {
                    &[]
                };
                let read = log.read(Offset(from), Offset(upto), max as u32).unwrap();
                assert_eq!(read, expected, "from {from} upto {upto} max {max}");
            }
        }
    }
}

fn a_follower_appends_the_leaders_bytes_unchanged<D: TestDisk>() {
    let (leader, _guard) = filled::<D>();
    let bytes = leader.read(Offset(0), Offset(8), u32::MAX).unwrap();
    let (disk, _guard) = D::fresh();
    let (mut follower, _) = open(disk, SMALL);

    assert_eq!(follower.append_follower(&[]).unwrap(), Offset(0));
    assert_eq!(follower.append_follower(&bytes).unwrap(), Offset(8));
    assert_eq!(follower.epochs(), leader.epochs());
    follower.close_now().unwrap();
    assert_eq!(contents(follower.disk()), contents(leader.disk()));

    // A follower that fetches in small pieces ends with the same files.
    let (disk, _guard) = D::fresh();
    let (mut slow, _) = open(disk, SMALL);
    while slow.leo() < leader.leo() {
        let some = leader.read(slow.leo(), leader.leo(), 150).unwrap();
        slow.append_follower(&some).unwrap();
    }
    slow.close_now().unwrap();
    assert_eq!(contents(slow.disk()), contents(leader.disk()));
}

fn a_rejected_batch_writes_nothing<D: TestDisk>() {
    let (mut log, _guard) = filled::<D>();
    let before = contents(log.disk());
    let mut rejected = |bytes: &[u8]| log.append_follower(bytes).unwrap_err();
    // The log ends at offset 8 in epoch 2, so this batch would continue it.
    let good = replicated(8, 2, &[9]);
    let after_good = |second: &[u8]| [good.as_slice(), second].concat();

    // A batch must not begin below the LEO, or overlap the batch before it.
    for base in [0, 7] {
        let error = rejected(&replicated(base, 2, &[9]));
        assert!(
            matches!(error, LogError::NotNext { expected: Offset(8), found } if found.0 == base)
        );
    }
    let overlap = rejected(&after_good(&replicated(8, 2, &[9])));
    assert!(matches!(overlap, LogError::NotNext { expected: Offset(9), .. }));

    // Its epoch must not be older, or missing. A good batch before it is not written either.
    for older in [1, -1] {
        let error = rejected(&replicated(8, older, &[9]));
        assert!(matches!(error, LogError::EpochWentBack { .. }), "{error}");
        let error = rejected(&after_good(&replicated(9, older, &[9])));
        assert!(matches!(error, LogError::EpochWentBack { .. }), "{error}");
    }

    // It must be intact and complete. Its first 16 bytes are left alone, because the checksum does
    // not cover them.
    for byte in 16..good.len() {
        let mut bad = after_good(&replicated(9, 2, &[9]));
        bad[good.len() + byte] ^= 0x10;
        let error = rejected(&bad);
        let second_at = good.len() as u64;
        assert!(matches!(error, LogError::BadBatch { position, .. } if position == second_at));
    }
    for cut in 1..good.len() {
        assert!(matches!(rejected(&good[..cut]), LogError::BadBatch { position: 0, .. }));
    }

    // A leader appends exactly one batch, at the LEO, and in no older epoch.
    let leo = log.leo();
    let epoch = Epoch(2);
    let mut produce = |bytes: &[u8], base| log.append_leader(bytes, base, epoch).unwrap_err();
    assert!(matches!(produce(&good, Offset(7)), LogError::NotNext { .. }));
    let error = produce(&after_good(&good), leo);
    let trailing = BatchError::Trailing(good.len() as u64);
    assert!(matches!(error, LogError::BadBatch { error, .. } if error == trailing));
    let error = log.append_leader(&good, leo, Epoch(1)).unwrap_err();
    assert!(matches!(error, LogError::EpochWentBack { .. }));

    // No file has changed, and the log still accepts a batch.
    assert_eq!(contents(log.disk()), before);
    put(&mut log, 2, &[9]);
}

fn truncation_works_at_every_offset<D: TestDisk>() {
    for to in 0..10_u64 {
        for new_records in [1, 4] {
            let (mut log, _guard) = filled::<D>();
            let all = values(&log, 0);
            let end = BOUNDS.into_iter().rev().find(|bound| *bound <= to).unwrap();
            assert_eq!(log.truncate_to(Offset(to)).unwrap(), Offset(end));
            assert_eq!(values(&log, 0), all[..end as usize], "to {to}");
            let kept = epochs(&[(0, 0), (2, 3)]);
            let kept = kept.into_iter().filter(|entry| entry.start.0 < end);
            assert_eq!(log.epochs(), kept.collect::<Vec<_>>());

            let (mut again, recovery) = open(log.into_disk(), SMALL);
            assert_eq!(recovery, Recovery::default(), "to {to}");
            assert_eq!(values(&again, 0), all[..end as usize], "to {to}");

            // New records take the offsets of the truncated records, even in an empty segment (bug
            // B87).
            for i in 0..new_records {
                put(&mut again, 5, &[100 + i]);
            }
            let new: Vec<_> = (0..new_records).map(|i| (5, 100 + i)).collect();
            let expected = [&all[..end as usize], &new].concat();
            let (last, recovery) = open(again.into_disk(), SMALL);
            assert_eq!(recovery, Recovery::default(), "to {to}");
            assert_eq!(values(&last, 0), expected, "to {to}");
        }
    }
}

fn a_full_truncation_restarts_the_log_at_the_given_offset<D: TestDisk>() {
    for start in [0, 3, 5, 8, 1 << 40] {
        let (mut log, _guard) = filled::<D>();
        assert_eq!(log.truncate_fully(Offset(start)).unwrap(), Offset(start));
        let check = |log: &Log<D>| {
            let offset = Offset(start);
            assert_eq!((log.start(), log.leo(), log.flushed()), (offset, offset, offset));
            assert_eq!(log.epochs(), []);
        };
        check(&log);
        let (mut log, recovery) = open(log.into_disk(), SMALL);
        assert_eq!(recovery, Recovery::default());
        check(&log);

        put(&mut log, 7, &[1]);
        put(&mut log, 7, &[2]);
        assert_eq!(values(&log, start), [(7, 1), (7, 2)]);
        assert!(log.read(Offset(start.wrapping_sub(1)), log.leo(), 1).is_err());

        // Truncating below the log start acts like `truncate_fully`.
        if start > 0 {
            assert_eq!(log.truncate_to(Offset(start - 1)).unwrap(), Offset(start - 1));
            assert_eq!(log.start(), Offset(start - 1));
        }
    }
}

fn epochs_are_stored_before_records_and_truncated_with_them<D: TestDisk>() {
    let (disk, _guard) = D::fresh();
    let (mut log, _) = open(disk, SMALL);
    log.assign_epoch(Epoch(1), Offset(0)).unwrap();
    log.assign_epoch(Epoch(1), Offset(9)).unwrap();
    assert_eq!(log.epochs(), epochs(&[(1, 0)]), "known already");
    log.assign_epoch(Epoch(2), Offset(0)).unwrap();
    assert_eq!(log.epochs(), epochs(&[(2, 0)]), "the empty epoch is replaced");
    put(&mut log, 2, &[1]);
    log.assign_epoch(Epoch(4), Offset(1)).unwrap();
    assert_eq!(log.epochs(), epochs(&[(2, 0), (4, 1)]));

    // An entry without records survives neither a truncation to its offset (KAFKA-10706) ...
    log.truncate_to(Offset(1)).unwrap();
    assert_eq!(log.epochs(), epochs(&[(2, 0)]));
    // ... nor a restart (KAFKA-16541).
    log.assign_epoch(Epoch(4), Offset(1)).unwrap();
    let (mut log, recovery) = open(log.into_disk(), SMALL);
    assert_eq!(recovery.stale_epochs, epochs(&[(4, 1)]));
    assert_eq!(log.epochs(), epochs(&[(2, 0)]));

    // A follower's append adds the epochs of its batches. Epoch 8 gets no record.
    log.append_follower(&[replicated(1, 3, &[2]), replicated(2, 5, &[3])].concat()).unwrap();
    assert_eq!(log.epochs(), epochs(&[(2, 0), (3, 1), (5, 2)]));
    log.store_epochs(&epochs(&[(2, 0), (3, 1), (5, 2), (8, 3)])).unwrap();

    let mut disk = log.into_disk();
    // Without the file, the epochs are rebuilt from the batches, and stored for the next start.
    disk.remove("leader-epoch-checkpoint").unwrap();
    let (log, recovery) = open(disk, SMALL);
    assert_eq!(recovery.found_epochs, epochs(&[(2, 0), (3, 1), (5, 2)]));
    let (log, recovery) = open(log.into_disk(), SMALL);
    assert_eq!(recovery, Recovery::default());
    assert_eq!(log.epochs(), epochs(&[(2, 0), (3, 1), (5, 2)]));

    // Epoch 0 is rebuilt like any other (bug B21).
    let (disk, _guard) = D::fresh();
    let (mut zero, _) = open(disk, SMALL);
    put(&mut zero, 0, &[1]);
    let mut disk = zero.into_disk();
    disk.remove("leader-epoch-checkpoint").unwrap();
    assert_eq!(open(disk, SMALL).0.epochs(), epochs(&[(0, 0)]));
}

#[test]
fn the_largest_offsets_can_be_used() {
    let last = i64::MAX as u64;
    let (mut log, _) = open(MemDisk::new(), SMALL);
    log.truncate_fully(Offset(last - 2)).unwrap();
    assert!(log.append_leader(&produced(&[1, 2, 3]), Offset(last - 2), Epoch(0)).is_err());
    assert_eq!(put(&mut log, 0, &[1, 2]), Offset(last));
    assert!(log.append_leader(&produced(&[1]), Offset(last), Epoch(0)).is_err());
    let (log, _) = open(log.into_disk(), SMALL);
    assert_eq!(values(&log, last - 2), [(0, 1), (0, 2)]);
}

/// A follower stores the epochs of all batches in a response before it appends any batch. Here the
/// first batch continues an earlier epoch.
fn epochs_that_were_stored_first_stay_as_they_are<D: TestDisk>() {
    let (disk, _guard) = D::fresh();
    let (mut log, _) = open(disk, SMALL);
    log.append_follower(&replicated(0, 2, &[1])).unwrap();
    let stored = epochs(&[(2, 0), (3, 2), (5, 3)]);
    log.store_epochs(&stored).unwrap();
    let response = [replicated(1, 2, &[2]), replicated(2, 3, &[3]), replicated(3, 5, &[4])];
    log.append_follower(&response.concat()).unwrap();
    assert_eq!(log.epochs(), stored);
    let (log, recovery) = open(log.into_disk(), SMALL);
    assert_eq!((log.epochs(), recovery), (&stored[..], Recovery::default()));
}

// ---- Log start ----

fn a_deleted_record_is_not_read_again<D: TestDisk>() {
    for start in 0..=8 {
        let (mut log, _guard) = filled::<D>();
        let all = values(&log, 0);
        delete_below(&mut log, start).unwrap();
        // The first round checks the open log, and the second checks it after a restart.
        for _ in 0..2 {
            assert_eq!((log.start(), log.leo()), (Offset(start), Offset(8)));
            assert!(matches!(
                log.read(Offset(start.wrapping_sub(1)), log.leo(), 1),
                Err(LogError::OutOfRange { .. })
            ));
            // The batch that holds the first remaining record is read whole.
            assert!(all.ends_with(&values(&log, start)));
            log = open(log.into_disk(), SMALL).0;
        }

        let (mut log, recovery) = open(log.into_disk(), SMALL);
        assert_eq!(recovery, Recovery::default(), "start {start}");
        put(&mut log, 9, &[1]);
        assert_eq!(values(&log, 8), [(9, 1)]);

        // A full truncation removes the log start file.
        log.truncate_fully(Offset(1)).unwrap();
        assert_eq!(log.disk().read_file(START_FILE).unwrap(), None);
        assert_eq!(open(log.into_disk(), SMALL).0.start(), Offset(1));
    }
}

fn a_log_that_ends_below_its_start_is_recovered_empty<D: TestDisk>() {
    let (disk, _guard) = D::fresh();
    let (mut log, _) = open(disk, LogConfig::default());
    for value in 0..3 {
        put(&mut log, 0, &[value]);
    }
    delete_below(&mut log, 2).unwrap();

    // Cut the files back to offset 1, as a power loss could.
    let kept = log.bytes_below(Offset(1)).unwrap();
    let mut disk = log.into_disk();
    for (name, bytes) in kept {
        disk.truncate(&name, bytes).unwrap();
    }

    let (log, _) = open(disk, SMALL);
    assert_eq!((log.start(), log.leo()), (Offset(2), Offset(2)));
    assert_eq!(log.epochs(), []);
    assert_eq!(open(log.into_disk(), SMALL).1, Recovery::default());
}

/// All of a log is deleted, and an unclean election brings back an older epoch.
fn an_older_epoch_may_follow_deleted_records<D: TestDisk>() {
    let (disk, _guard) = D::fresh();
    let (mut log, _) = open(disk, LogConfig::default());
    put(&mut log, 9, &[1]);
    put(&mut log, 10, &[2]);
    delete_below(&mut log, 2).unwrap();
    log.store_epochs(&[]).unwrap();
    put(&mut log, 9, &[3]);
    put(&mut log, 11, &[4]);

    let (mut log, recovery) = open(log.into_disk(), LogConfig::default());
    assert_eq!(recovery, Recovery::default());
    assert_eq!(values(&log, 2), [(9, 3), (11, 4)]);
    assert_eq!(log.epochs(), epochs(&[(9, 2), (11, 3)]));

    log.disk_mut().remove("leader-epoch-checkpoint").unwrap();
    let log = open(log.into_disk(), LogConfig::default()).0;
    assert_eq!(log.epochs(), epochs(&[(9, 2), (11, 3)]));
}

#[test]
fn rebuilt_epochs_cover_only_retained_records() {
    for (start, kept) in [(1, vec![(0, 1), (2, 3)]), (4, vec![(2, 4)]), (8, vec![])] {
        let (mut log, _guard) = filled::<MemDisk>();
        delete_below(&mut log, start).unwrap();
        let mut disk = log.into_disk();
        disk.remove("leader-epoch-checkpoint").unwrap();
        let (log, recovery) = open(disk, SMALL);
        assert_eq!((log.epochs(), &recovery.found_epochs), (&epochs(&kept)[..], &epochs(&kept)));
    }
}

// ---- File layout ----

fn segments_and_indexes_have_kafkas_format<D: TestDisk>() {
    let (log, _guard) = filled::<D>();
    let files = contents(log.disk());
    let bytes = log.read(Offset(0), Offset(8), u32::MAX).unwrap();
    let name = |base: u64, kind: &str| format!("{base:020}.{kind}");

    let logs: Vec<_> = files.keys().filter(|n| is_segment(n)).collect();
    assert_eq!(logs, [&name(0, "log"), &name(3, "log"), &name(6, "log")]);
    let joined: Vec<u8> = logs.iter().flat_map(|n| files[*n].clone()).collect();
    assert_eq!(joined, bytes, "nothing but batches, in the order of their offsets");

    // The second batch of a segment has an index entry, which holds the batch's last offset
    // relative to the segment, and its byte position.
    let first = batch::verify(&bytes).unwrap().bytes as u8;
    assert_eq!(files[&name(0, "index")], [0, 0, 0, 2, 0, 0, 0, first]);
    assert_eq!(files[&name(3, "index")], b"");
    assert_eq!(files[&name(6, "index")], [0, 0, 0, 1, 0, 0, 0, first]);
    assert_eq!(files["leader-epoch-checkpoint"].trim_ascii_end(), b"0\n2\n0 0\n2 3");
}

fn recovery_skips_segments_below_the_recovery_point<D: TestDisk>() {
    // The value follows the batch's header and six one-byte fields of the record.
    const FIRST_VALUE_AT: u64 = batch::HEADER_BYTES as u64 + 6;

    for recovery_point in (0..=8).map(Offset) {
        let (log, _guard) = filled::<D>();
        let all = values(&log, 0);
        let mut disk = log.into_disk();
        // Corrupt the first record's value, which only the checksum can detect.
        disk.flip(FIRST_LOG, FIRST_VALUE_AT, 1);

        let config = LogConfig { recovery_point, ..SMALL };
        let opened = Log::open(&mut disk, config);
        // The batches end at offsets 1 and 3. A recovery point inside a batch is not trusted.
        if [0, 2].contains(&recovery_point.0) {
            assert!(matches!(opened, Err(LogError::Corrupt { .. })), "{recovery_point}");
        } else {
            let (log, recovery) = opened.unwrap();
            assert_eq!((recovery, log.leo()), (Recovery::default(), Offset(8)));
            // The last segment begins at offset 6, and the closed ones count as flushed.
            assert_eq!(log.flushed(), recovery_point.max(Offset(6)));
            assert_eq!(values(&log, 3), all[3..]);
        }

        // An intact log opens with any recovery point.
        disk.flip(FIRST_LOG, FIRST_VALUE_AT, 1);
        let (log, recovery) = open(disk, config);
        assert_eq!(recovery, Recovery::default());
        assert_eq!(values(&log, 0), all);
    }
}

fn left_over_files_are_removed_and_others_are_kept<D: TestDisk>() {
    let (log, _guard) = filled::<D>();
    let all = values(&log, 0);
    let mut disk = log.into_disk();
    let others = ["notes.txt", "00000000000000000003.timeindex", "3.log"];
    let left_over = ["00000000000000000099.index", "leader-epoch-checkpoint.tmp"];
    for name in others.into_iter().chain(left_over) {
        disk.create(name).unwrap();
    }
    let offsets = checkpoint::Offsets::from([(("orders".to_owned(), 0), Offset(4))]);
    checkpoint::write_offsets(&mut disk, checkpoint::HW_FILE, &offsets).unwrap();
    disk.remove("00000000000000000006.index").unwrap();

    let (log, recovery) = open(disk, SMALL);
    let mut removed = recovery.removed;
    removed.sort();
    assert_eq!(removed, left_over);
    assert_eq!(recovery.indexes, [Offset(6)]);
    assert_eq!(values(&log, 0), all);

    let names = log.disk().list().unwrap();
    assert!(others.iter().all(|name| names.contains(&(*name).to_owned())));
    assert!(!left_over.iter().any(|name| names.contains(&(*name).to_owned())));
    assert_eq!(checkpoint::read_offsets(log.disk(), checkpoint::HW_FILE).unwrap(), offsets);
    assert_eq!(open(log.into_disk(), SMALL).1, Recovery::default());
}

#[test]
fn a_big_batch_has_a_segment_of_its_own_and_any_setting_works() {
    // A batch of one record takes 69 bytes, so the settings lie around one and two batches.
    for segment_bytes in [0, 1, 69, 70, 138, 139, 140, 141, 1000, u32::MAX] {
        for index_interval_bytes in [0, 1, 69, 70, 71, 150, u32::MAX] {
            let config =
                LogConfig { segment_bytes, index_interval_bytes, recovery_point: Offset(0) };
            let (mut log, _) = open(MemDisk::new(), config);
            let mut all = Vec::new();
            for i in 0..12 {
                let values = vec![i; 1 + usize::from(i % 4)];
                all.extend(values.iter().map(|v| (0, *v)));
                put(&mut log, 0, &values);
            }
            for from in 0..all.len() {
                let read = values(&log, from as u64);
                assert!(all.ends_with(&read) && read.len() >= all.len() - from);
            }
            let (again, recovery) = open(log.clone().into_disk(), config);
            assert_eq!(recovery, Recovery::default(), "the index is as a scan builds it");
            assert_eq!(again.bytes_below(Offset(9)).unwrap(), log.bytes_below(Offset(9)).unwrap());
        }
    }
}

#[test]
fn a_segment_never_spans_more_offsets_than_its_index_can_hold() {
    // A compacted batch of one record may cover 2^31 offsets.
    let wide = |base: u64| {
        let mut bytes = replicated(base, 0, &[1]);
        // Set the last offset delta, and then the checksum, which covers the bytes after it.
        bytes[23..27].copy_from_slice(&i32::MAX.to_be_bytes());
        let crc = crc_fast::crc32_iscsi(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes
    };
    let config = LogConfig { segment_bytes: 1 << 20, ..SMALL };
    let (mut log, _) = open(MemDisk::new(), config);
    let span = 1_u64 << 31;
    log.append_follower(&replicated(0, 0, &[1])).unwrap();
    log.append_follower(&[wide(1), wide(1 + span)].concat()).unwrap();
    assert_eq!(log.leo(), Offset(1 + 2 * span));
    let bases: Vec<_> = log.segments.iter().map(|s| s.base.0).collect();
    assert_eq!(bases, [0, 1, 1 + span]);
    let (log, recovery) = open(log.into_disk(), config);
    assert_eq!(recovery, Recovery::default());
    assert_eq!(log.batches(Offset(span), log.leo()).unwrap().len(), 2);
}

#[test]
fn an_index_entry_is_added_once_the_interval_is_exceeded() {
    let batch = produced(&[1]).len() as u32;
    for (interval, entries) in [(batch - 1, [1, 2, 3]), (batch, [2, 4, 6])] {
        let config = LogConfig { index_interval_bytes: interval, ..LogConfig::default() };
        let (mut log, _) = open(MemDisk::new(), config);
        for value in 0..7 {
            put(&mut log, 0, &[value]);
        }
        let lasts: Vec<u32> = log.segments[0].index.iter().map(|e| e.last).collect();
        assert_eq!(lasts[..3], entries, "interval {interval}");
    }
}
