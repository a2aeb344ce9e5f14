//! No flipped bit makes a checkpoint say something else, or a damaged log yield a wrong batch.

use super::*;
use crate::log::batch;
use crate::log::checkpoint::{self, LOG_START_FILE, Offsets};
use crate::log::salvage::{Salvage, Salvaged};

/// Calls `check` with a copy of the disk for each bit of the file.
fn with_each_bit_flipped(disk: &MemDisk, name: &str, mut check: impl FnMut(&MemDisk, u64)) {
    for bit in 0..disk.len(name).unwrap().unwrap() * 8 {
        let mut flipped = disk.clone();
        TestDisk::flip(&mut flipped, name, bit / 8, 1 << (bit % 8));
        check(&flipped, bit / 8);
    }
}

#[test]
fn a_checkpoint_with_a_flipped_bit_is_refused_or_says_the_same() {
    let mut disk = MemDisk::new();
    let offsets = Offsets::from([(("t".into(), 0), Offset(1000)), (("u".into(), 7), Offset(25))]);
    checkpoint::write_offsets(&mut disk, LOG_START_FILE, &offsets).unwrap();
    with_each_bit_flipped(&disk, LOG_START_FILE, |flipped, byte| {
        let read = checkpoint::read_offsets(flipped, LOG_START_FILE);
        assert!(read.ok().is_none_or(|read| read == offsets), "byte {byte}");
    });
}

#[test]
fn a_checkpoint_that_an_editor_has_saved_is_read() {
    let mut disk = MemDisk::new();
    let entries = epochs(&[(1, 0), (4, 9)]);
    checkpoint::write_epochs(&mut disk, &entries).unwrap();
    let text = String::from_utf8(disk.read_file(checkpoint::EPOCHS_FILE).unwrap().unwrap().into())
        .unwrap();
    for saved in
        [text.replace('\n', "\r\n"), text.replace('\n', "  \n"), text.trim_end().to_owned()]
    {
        disk.replace(checkpoint::EPOCHS_FILE, saved.as_bytes()).unwrap();
        assert_eq!(checkpoint::read_epochs(&disk).unwrap(), entries, "{saved:?}");
    }
}

#[test]
fn a_flipped_bit_in_a_segment_costs_only_its_own_batch() {
    let (log, ()) = filled::<MemDisk>();
    let layout = log.layout().unwrap();
    let mut names: Vec<_> = layout.iter().map(|batch| batch.file.clone()).collect();
    names.dedup();

    for name in names {
        with_each_bit_flipped(log.disk(), &name, |flipped, byte| {
            // Exactly the batches that do not contain the flipped byte must be good.
            let sound = layout.iter().filter(|batch| {
                batch.file != name
                    || !(batch.position..batch.position + batch.header.bytes).contains(&byte)
            });
            // A read of at most 0 bytes returns one batch.
            let read = |base| log.read(base, log.leo(), 0).unwrap();
            let expected: Vec<_> = sound.flat_map(|batch| read(batch.header.base_offset)).collect();
            assert!(good_batches(flipped) == expected, "byte {byte} of {name}");
        });
    }
}

/// Returns a follower's log with a batch of four records at each offset, and the size of a batch.
fn with_batches_at(bases: &[u64]) -> (MemDisk, u64) {
    let (mut log, _) = open(MemDisk::new(), LogConfig::default());
    let mut bytes = build(&[(); 4].map(|()| NewRecord::default())).unwrap();
    for base in bases {
        batch::stamp(&mut bytes, Offset(*base), Epoch(1));
        log.append_follower(&bytes).unwrap();
    }
    (log.into_disk(), bytes.len() as u64)
}

/// Flips the bits of `mask` in the base offset of the batch at byte `position` of the first
/// segment.
fn flip_base_offset(disk: &mut MemDisk, position: u64, mask: u64) {
    for (byte, byte_mask) in (position..).zip(mask.to_be_bytes()) {
        TestDisk::flip(disk, FIRST_LOG, byte, byte_mask);
    }
}

fn good_bases(disk: &MemDisk) -> Vec<u64> {
    let bytes = good_batches(disk);
    batch::headers(&bytes).map(|header| header.base_offset.0).collect()
}

#[test]
fn of_two_compacted_batches_that_overlap_neither_is_good() {
    let (mut disk, size) = with_batches_at(&[0, 8, 26, 40, 44]);
    assert_eq!(good_bases(&disk), [0, 8, 26, 40, 44]);

    // The third batch moves from offset 26 to 10, into the second. Either could be the wrong one.
    flip_base_offset(&mut disk, 2 * size, 16);
    assert_eq!(good_bases(&disk), [0, 40, 44]);
}

#[test]
fn a_forgotten_compaction_does_not_explain_a_gap_before_the_last_batch() {
    let (mut disk, size) = with_batches_at(&[0, 8, 12]);
    checkpoint::write_offset(&mut disk, checkpoint::COMPACTED_FILE, checkpoint::COMPACTED_ANYWHERE)
        .unwrap();
    assert!(Log::open(disk.clone(), LogConfig::default()).is_ok());

    // The last batch moves far ahead, and no later batch contradicts that.
    flip_base_offset(&mut disk, 2 * size, 1 << 16);
    assert_eq!(good_bases(&disk), [0, 8]);
    assert!(Log::open(disk, LogConfig::default()).is_err());
}

#[test]
fn a_confirmed_gap_is_no_hole_although_the_note_of_the_compaction_is_lost() {
    let (mut disk, _) = with_batches_at(&[0, 8, 12]);
    disk.remove(checkpoint::COMPACTED_FILE).unwrap();

    let salvaged = Salvage::of(&disk).unwrap().read(Offset(4));
    assert!(matches!(salvaged, Salvaged::Batches(_)), "{salvaged:?}");
}

#[test]
fn a_wrong_base_offset_does_not_explain_another_one_in_the_last_batch() {
    let (mut disk, size) = with_batches_at(&[0, 4, 8]);
    flip_base_offset(&mut disk, size, 1 << 26);
    assert_eq!(good_bases(&disk), [0, 8]);

    flip_base_offset(&mut disk, 2 * size, 1 << 28);
    assert_eq!(good_bases(&disk), [0]);
}

#[test]
fn a_log_that_ends_below_its_recovery_point_does_not_end_within_a_batch() {
    const LAST_OFFSET_DELTA: u64 = 26;
    let (mut disk, size) = with_batches_at(&[0, 4]);
    // The last offset delta of the second batch changes from 3 to 0, so it seems to end at 5.
    TestDisk::flip(&mut disk, FIRST_LOG, size + LAST_OFFSET_DELTA, 3);
    let opened = Log::open(disk, LogConfig { recovery_point: Offset(8), ..LogConfig::default() });
    assert!(opened.ok().is_none_or(|(log, _)| log.leo() == Offset(4)));
}

/// Returns all good batches of a log, and skips the holes between them.
fn good_batches(disk: &MemDisk) -> Vec<u8> {
    let salvage = Salvage::of(disk).unwrap();
    let mut from = Offset(0);
    let mut all = Vec::new();
    loop {
        match salvage.read(from) {
            Salvaged::Batches(bytes) => {
                from = batch::headers(&bytes).last().unwrap().next_offset();
                all.extend(bytes);
            }
            Salvaged::Hole(hole) => from = hole.end,
            Salvaged::End { .. } => return all,
        }
    }
}
