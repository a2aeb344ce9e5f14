//! No flipped bit makes a checkpoint say something else, or a damaged log yield a wrong batch.

use super::*;
use crate::storage::log::checkpoint::{self, LOG_START_FILE, Offsets};
use crate::storage::log::salvage::{Salvage, Salvaged};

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
    let (mut disk, entries) = (MemDisk::new(), epochs(&[(1, 0), (4, 9)]));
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
            let sound = layout.iter().filter(|batch| {
                batch.file != name
                    || !(batch.position..batch.position + batch.header.bytes).contains(&byte)
            });
            let read = |base| log.read(base, log.leo(), 0).unwrap();
            let expected: Vec<_> = sound.flat_map(|batch| read(batch.header.base_offset)).collect();
            assert!(good_batches(flipped) == expected, "byte {byte} of {name}");
        });
    }
}

fn good_batches(disk: &MemDisk) -> Vec<u8> {
    let (salvage, mut from, mut all) = (Salvage::of(disk).unwrap(), Offset(0), Vec::new());
    loop {
        match salvage.read(from) {
            Salvaged::Batches(bytes) => {
                from = crate::partition::records::headers(&bytes).last().unwrap().next_offset();
                all.extend(bytes);
            }
            Salvaged::Hole(hole) => from = hole.end,
            Salvaged::End => return all,
        }
    }
}
