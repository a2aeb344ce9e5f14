//! Tests recovery by truncating a file, or flipping a bit in it, at each byte position in turn.
//!
//! In a batch, bytes 0 to 7 are the base offset and bytes 12 to 15 the leader epoch. The checksum
//! covers neither.

use super::{
    FIRST_INDEX, FIRST_LOG, Log, LogConfig, LogError, Offset, Recovery, TestDisk, contents, epochs,
    is_segment, open, put, values,
};
use crate::disk::{Disk, FsDisk, MemDisk, Survival};

/// Keeps the log in one segment, and indexes every batch except the first.
const ONE_SEGMENT: LogConfig =
    LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 1, recovery_point: Offset(0) };

/// Where a batch begins, or where the last one ends.
#[derive(Clone, Copy)]
struct Bound {
    offset: u64,
    position: u64,
}

/// Writes four batches to one segment. Also returns their five bounds.
fn four_batches<D: TestDisk>() -> (D, D::Guard, Vec<Bound>) {
    let (disk, guard) = D::fresh();
    let (mut log, _) = open(disk, ONE_SEGMENT);
    let mut bounds = vec![Bound { offset: 0, position: 0 }];
    for (epoch, batch) in [(1, [1].as_slice()), (1, &[2, 3]), (3, &[4]), (3, &[5, 6])] {
        let leo = put(&mut log, epoch, batch);
        let bytes = log.disk().len(FIRST_LOG).unwrap().unwrap();
        bounds.push(Bound { offset: leo.0, position: bytes });
    }
    (log.into_disk(), guard, bounds)
}

/// The epoch and value of each record of [`four_batches`].
const ALL: [(i32, u8); 6] = [(1, 1), (1, 2), (1, 3), (3, 4), (3, 5), (3, 6)];

fn a_tail_torn_at_any_byte_is_truncated<D: TestDisk>() {
    // Cut the file at each byte of the last batch, and at both of its ends.
    let (_, _guard, bounds) = four_batches::<D>();
    let Bound { offset: kept, position: from } = bounds[3];
    let to = bounds[4].position;
    for end in from..=to {
        let (mut disk, _guard, _) = four_batches::<D>();
        disk.truncate(FIRST_LOG, end).unwrap();
        let (log, recovery) = open(disk, ONE_SEGMENT);

        let left = if end == to { ALL.len() as u64 } else { kept };
        assert_eq!(log.leo(), Offset(left));
        assert_eq!(values(&log, 0), ALL[..left as usize], "file of {end} bytes");
        if end == from || end == to {
            assert_eq!(recovery.cut, None);
        } else {
            let cut = recovery.cut.expect("a torn tail");
            assert_eq!((cut.offset, cut.position), (Offset(kept), from));
            assert_eq!(cut.bytes, end - from);
            assert!(cut.file.ends_with(FIRST_LOG));
            assert_eq!(log.flushed(), log.leo(), "the truncation was flushed");
        }

        let before = contents(log.disk());
        let (mut log, recovery) = open(log.into_disk(), ONE_SEGMENT);
        assert_eq!(recovery, Recovery::default(), "a second start changes nothing");
        assert_eq!(contents(log.disk()), before);
        put(&mut log, 3, &[9]);
        assert_eq!(values(&log, left), [(3, 9)]);
    }
}

#[test]
fn a_tail_torn_at_any_byte_is_truncated_in_memory() {
    a_tail_torn_at_any_byte_is_truncated::<MemDisk>();
}

#[test]
fn a_tail_torn_at_any_byte_is_truncated_in_a_directory() {
    a_tail_torn_at_any_byte_is_truncated::<FsDisk>();
}

#[test]
fn a_torn_tail_of_zeros_or_noise_is_truncated() {
    for noise in [0_u8, 2, 0x5a, 0xff] {
        // A batch's length field ends at byte 12, and its header at byte 61.
        for length in [1, 11, 12, 60, 61, 62, 500] {
            let (mut disk, (), bounds) = four_batches::<MemDisk>();
            disk.append(FIRST_LOG, &vec![noise; length]).unwrap();
            let (log, recovery) = open(disk, ONE_SEGMENT);
            let cut = recovery.cut.unwrap();
            assert_eq!((cut.position, cut.bytes), (bounds[4].position, length as u64));
            assert_eq!(values(&log, 0), ALL);
        }
    }
}

#[test]
fn a_truncated_tail_does_not_come_back_after_a_power_loss() {
    let (mut disk, (), bounds) = four_batches::<MemDisk>();
    disk.append(FIRST_LOG, &[7; 30]).unwrap();
    // Make the torn tail durable.
    disk.power_loss(|_| Survival::ALL);

    let (log, recovery) = open(disk, ONE_SEGMENT);
    assert_eq!(recovery.cut.map(|cut| cut.position), Some(bounds[4].position));
    assert_eq!(log.durable().unwrap(), log.leo());

    let mut disk = log.into_disk();
    disk.power_loss(|_| Survival::FLUSHED);
    let (log, recovery) = open(disk, ONE_SEGMENT);
    assert_eq!(recovery, Recovery::default());
    assert_eq!(values(&log, 0), ALL);
}

/// Returns the byte position that an error names, which must be about a corrupt segment.
fn corrupt_at(error: &LogError) -> u64 {
    let LogError::Corrupt { file, position, expected, found, remedy } = error else {
        panic!("{error}")
    };
    assert!(is_segment(file.trim_start_matches("memory/")) || file.ends_with(FIRST_LOG), "{file}");
    assert!(!expected.is_empty() && !found.is_empty(), "{error}");
    assert!(remedy.contains("nothing was changed"), "{remedy}");
    *position
}

/// Calls `check` with each of these bits flipped in turn in the first segment.
fn flip_each<D: TestDisk>(
    disk: &mut D,
    bytes: std::ops::Range<u64>,
    bits: &[u8],
    mut check: impl FnMut(&mut D, u64),
) {
    for byte in bytes {
        for bit in bits {
            disk.flip(FIRST_LOG, byte, 1 << bit);
            check(disk, byte);
            disk.flip(FIRST_LOG, byte, 1 << bit);
        }
    }
}

fn a_flipped_bit_in_the_middle_is_an_error_and_changes_nothing<D: TestDisk>(bits: &[u8]) {
    let (mut disk, _guard, bounds) = four_batches::<D>();
    for batch in 0..3 {
        let from = bounds[batch].position;
        let to = bounds[batch + 1].position;
        flip_each(&mut disk, from..to, bits, |disk, byte| {
            let before = contents(disk);
            let error = Log::open(&mut *disk, ONE_SEGMENT).unwrap_err();
            assert_eq!(corrupt_at(&error), from, "byte {byte}: {error}");
            assert_eq!(contents(disk), before, "byte {byte}");
        });
    }
    let (log, recovery) = open(disk, ONE_SEGMENT);
    assert_eq!(recovery, Recovery::default());
    assert_eq!(values(&log, 0), ALL);
}

#[test]
fn every_flipped_bit_in_the_middle_is_an_error_in_memory() {
    let all = [0, 1, 2, 3, 4, 5, 6, 7];
    a_flipped_bit_in_the_middle_is_an_error_and_changes_nothing::<MemDisk>(&all);
}

#[test]
fn a_flipped_bit_at_every_byte_in_the_middle_is_an_error_in_a_directory() {
    a_flipped_bit_in_the_middle_is_an_error_and_changes_nothing::<FsDisk>(&[3]);
}

#[test]
fn a_flipped_bit_in_the_last_batch_is_a_torn_tail_or_an_error() {
    let (mut disk, (), bounds) = four_batches::<MemDisk>();
    let all = [0, 1, 2, 3, 4, 5, 6, 7];
    flip_each(&mut disk, bounds[3].position..bounds[4].position, &all, |disk, byte| {
        // A flip in the base offset or the epoch leaves the checksum valid, so recovery reports
        // corruption instead of truncating the batch. The exception is a negative base offset,
        // which makes the header invalid and so counts as a torn tail.
        let negative = disk.read_at(FIRST_LOG, bounds[3].position, 1).unwrap()[0] >= 0x80;
        if matches!(byte - bounds[3].position, 0..8 | 12..16) && !negative {
            let error = Log::open(disk.clone(), ONE_SEGMENT).unwrap_err();
            assert_eq!(corrupt_at(&error), bounds[3].position, "{error}");
            return;
        }

        let (log, recovery) = open(disk.clone(), ONE_SEGMENT);
        let cut = recovery.cut.unwrap_or_else(|| panic!("byte {byte}"));
        assert_eq!((cut.offset, cut.position), (Offset(bounds[3].offset), bounds[3].position));
        assert_eq!(values(&log, 0), ALL[..4]);

        // Data below the recovery point was flushed, so it cannot be a torn tail.
        let recovery_point = Offset(5);
        let config = LogConfig { recovery_point, ..ONE_SEGMENT };
        let error = Log::open(disk.clone(), config).unwrap_err();
        assert_eq!(corrupt_at(&error), bounds[3].position, "{error}");
    });
}

#[test]
fn a_lost_epoch_file_leaves_only_the_epoch_of_the_last_batches_unchecked() {
    let (mut disk, (), bounds) = four_batches::<MemDisk>();
    disk.remove("leader-epoch-checkpoint").unwrap();
    let all = [0, 1, 2, 3, 4, 5, 6, 7];
    flip_each(&mut disk, bounds[0].position..bounds[1].position, &all, |disk, byte| {
        match Log::open(disk.clone(), ONE_SEGMENT) {
            // No checksum covers the epoch. An epoch that is too high is detected at the next
            // batch.
            Err(error) if corrupt_at(&error) == bounds[1].position => {
                assert!((12..16).contains(&byte));
            }
            Err(error) => assert_eq!(corrupt_at(&error), bounds[0].position),
            // The flip turned epoch 1 into 0, which is undetectable without the epoch file.
            Ok(_) => assert_eq!(byte, 15),
        }
    });
}

#[test]
fn damage_below_the_last_segment_is_never_a_torn_tail() {
    let small = super::SMALL;
    let (mut log, _) = open(MemDisk::new(), small);
    for value in 0..6 {
        put(&mut log, 0, &[value]);
    }
    let whole = log.into_disk();
    let logs: Vec<_> = whole.list().unwrap().into_iter().filter(|n| is_segment(n)).collect();
    assert_eq!(logs.len(), 3);

    // Only the two closed segments are damaged.
    for name in &logs[..2] {
        let bytes = whole.len(name).unwrap().unwrap();
        // A shortened one is an error that names the file, and recovery changes nothing.
        for end in 0..bytes {
            let mut disk = whole.clone();
            disk.truncate(name, end).unwrap();
            let before = disk.clone();
            let error = Log::open(&mut disk, small).unwrap_err();
            assert!(error.to_string().contains(name.as_str()), "{error}");
            assert!(corrupt_at(&error) <= end);
            assert_eq!(disk, before);
        }

        // A missing one is an error too, unless it is the first.
        let mut disk = whole.clone();
        disk.remove(name).unwrap();
        let before = disk.clone();
        let missing_first = name == &logs[0];
        match Log::open(&mut disk, small) {
            // Without its first segment the log just starts later, and recovery cannot detect the
            // loss.
            Ok((log, recovery)) => {
                assert!(missing_first && log.start() == Offset(2));
                assert_eq!(recovery.stale_epochs, epochs(&[(0, 0)]));
                assert_eq!(log.epochs(), epochs(&[(0, 2)]), "the epoch that covers the start");
            }
            Err(error) => {
                assert!(!missing_first && corrupt_at(&error) > 0);
                assert_eq!(disk, before);
            }
        }
    }
}

#[test]
fn a_corruption_error_names_file_position_and_remedy() {
    let (mut disk, (), bounds) = four_batches::<MemDisk>();
    disk.flip(FIRST_LOG, bounds[1].position + 64, 1);
    let text = Log::open(disk, ONE_SEGMENT).unwrap_err().to_string();
    let start = format!("memory/{FIRST_LOG}: at byte {} expected CRC-32C 0x", bounds[1].position);
    assert!(text.starts_with(&start), "{text}");
    assert!(text.contains(&format!("(and a valid batch after it at byte {})", bounds[2].position)));
    assert!(text.ends_with("or restore the file from a backup"), "{text}");
}

#[test]
fn any_wrong_index_is_rebuilt() {
    let (disk, (), _) = four_batches::<MemDisk>();
    let good = disk.read_file(FIRST_INDEX).unwrap().unwrap().into_owned();
    assert_eq!(good.len(), 3 * 8, "three entries of eight bytes");

    // The wrong indexes are too short, too long, filled with one byte, or have a flipped bit.
    let mut bad: Vec<Vec<u8>> = (0..good.len()).map(|cut| good[..cut].to_vec()).collect();
    bad.push([good.as_slice(), &[0; 8]].concat());
    bad.push(vec![0; 4096]);
    bad.push(vec![0xff; good.len()]);
    for byte in 0..good.len() {
        let mut flipped = good.clone();
        flipped[byte] ^= 4;
        bad.push(flipped);
    }

    for bad in bad {
        for recovery_point in [0, 1, 4, 6] {
            let mut disk = disk.clone();
            disk.replace(FIRST_INDEX, &bad).unwrap();
            let recovery_point = Offset(recovery_point);
            let config = LogConfig { recovery_point, ..ONE_SEGMENT };
            let (log, recovery) = open(disk, config);
            // A read from any offset works. It begins with the batch that contains the offset.
            for from in 0..6 {
                let read = values(&log, from);
                assert!(ALL.ends_with(&read) && read.len() as u64 >= 6 - from, "{bad:?}");
            }
            // Below the recovery point, the index is trusted if its last entry matches.
            if recovery_point < Offset(4) {
                assert_eq!(recovery.indexes, [Offset(0)], "{bad:?}");
                assert_eq!(*log.disk().read_file(FIRST_INDEX).unwrap().unwrap(), *good);
            }
        }
    }
}
