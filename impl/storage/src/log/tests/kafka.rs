//! Logs as Kafka leaves them: with gaps, old formats, preallocated ends and half-done swaps.

use std::io::Write as _;

use super::{
    FIRST_LOG, Log, LogConfig, LogError, Offset, SMALL, contents, epochs, open, put, replicated,
};
use crate::disk::{AfterFault, Disk, Fault, FaultOn, MemDisk};
use crate::log::batch;

fn name(base: u64, suffix: &str) -> String {
    format!("{base:020}{suffix}")
}

fn disk_with(files: &[(String, Vec<u8>)]) -> MemDisk {
    let mut disk = MemDisk::new();
    for (name, bytes) in files {
        disk.replace(name, bytes).unwrap();
    }
    disk
}

/// One batch of one record at each of these offsets.
fn segment(offsets: &[u64]) -> Vec<u8> {
    offsets.iter().flat_map(|offset| replicated(*offset, 0, &[*offset as u8])).collect()
}

fn records<D: Disk>(log: &Log<D>) -> Vec<(u64, u8)> {
    let mut all = Vec::new();
    let add = |_, record: &batch::Record<'_>| all.push((record.offset.0, record.value.unwrap()[0]));
    log.for_each_record(log.start(), log.leo(), add).unwrap();
    all
}

fn offsets<D: Disk>(log: &Log<D>) -> Vec<u64> {
    records(log).into_iter().map(|(offset, _)| offset).collect()
}

#[test]
fn a_gap_is_kept_if_something_says_that_the_log_is_compacted() {
    let logs =
        |first: &[u64]| vec![(name(0, ".log"), segment(first)), (name(9, ".log"), segment(&[9]))];
    assert_eq!(
        offsets(&open(disk_with(&logs(&[2, 5])), SMALL).0),
        [2, 5, 9],
        "a gap within a segment"
    );

    // A gap between segments alone could be a lost file, so it needs the file `compacted`.
    let mut lone = logs(&[0, 1]);
    let error = Log::open(disk_with(&lone), SMALL).unwrap_err().to_string();
    assert!(error.contains("create an empty file `compacted`"), "{error}");
    lone.push(("compacted".into(), Vec::new()));
    assert_eq!(offsets(&open(disk_with(&lone), SMALL).0), [0, 1, 9]);

    // An orphaned index proves that its segment was lost, unless the cleaner was deleting the
    // segment.
    lone.push((name(4, ".index"), Vec::new()));
    assert!(matches!(Log::open(disk_with(&lone), SMALL), Err(LogError::Corrupt { .. })));
    lone.push((name(4, ".log.deleted"), segment(&[4])));
    assert_eq!(offsets(&open(disk_with(&lone), SMALL).0), [0, 1, 9]);
}

#[test]
fn a_truncation_to_any_offset_of_a_compacted_log_ends_there_also_after_a_restart() {
    let all = [3, 4, 8, 12, 13, 20];
    for to in 0..=21 {
        let (mut log, _) = open(MemDisk::new(), SMALL);
        log.append_follower(&segment(&all)).unwrap();
        assert_eq!(log.truncate_to(Offset(to)).unwrap(), Offset(to));

        let (mut log, _) = open(log.power_loss(Offset(21)).unwrap(), SMALL);
        assert_eq!(put(&mut log, 1, &[99]), Offset(to + 1));
        let expected: Vec<u64> =
            all.into_iter().filter(|offset| *offset < to).chain([to]).collect();
        assert_eq!(offsets(&open(log.into_disk(), SMALL).0), expected);
    }
}

#[test]
fn batches_below_a_trimmed_epoch_checkpoint_are_no_damage() {
    // The checkpoint's only entry says that epoch 2 begins at offset 5.
    let trimmed = (String::from("leader-epoch-checkpoint"), b"0\n1\n2 5\n".to_vec());
    let bytes = [replicated(0, 1, &[0, 1, 2]), replicated(3, 2, &[3, 4, 5, 6])].concat();
    let (log, recovery) = open(disk_with(&[(name(0, ".log"), bytes), trimmed]), SMALL);
    assert_eq!((offsets(&log).len(), recovery.cut), (7, None));
    assert_eq!(log.epochs()[0], epochs(&[(1, 0)])[0]);
}

/// Encodes a message of magic 0 or 1 without a key.
fn message(magic: u8, offset: u64, codec: u8, value: &[u8]) -> Vec<u8> {
    let timestamp = if magic == 1 { &7_i64.to_be_bytes()[..] } else { &[] };
    let length = (value.len() as i32).to_be_bytes();
    let body = [&[magic, codec], timestamp, &(-1_i32).to_be_bytes(), &length, value].concat();
    let length = body.len() as i32 + 4;
    let crc = crc_fast::crc32_iso_hdlc(&body);
    [&offset.to_be_bytes()[..], &length.to_be_bytes(), &crc.to_be_bytes(), &body].concat()
}

/// Builds a segment with uncompressed and compressed messages of magic 0 and 1, followed by a magic
/// 2 batch of epoch 4. Each record's value equals its offset.
fn upgraded() -> Vec<u8> {
    // A wrapper holds three messages, compressed with gzip (codec 1), and has the offset of the
    // last. The inner offsets are absolute with magic 0, and relative with magic 1.
    let wrapper = |magic: u8, first: u8| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        for delta in 0..3 {
            let offset = if magic == 0 { first + delta } else { delta };
            encoder.write_all(&message(magic, offset.into(), 0, &[first + delta])).unwrap();
        }
        message(magic, u64::from(first) + 2, 1, &encoder.finish().unwrap())
    };
    [
        message(0, 0, 0, &[0]),
        wrapper(0, 1),
        message(1, 4, 0, &[4]),
        wrapper(1, 5),
        replicated(8, 4, &[8]),
    ]
    .concat()
}

#[test]
fn old_formats_are_read_kept_and_replicated() {
    let checkpoint = (String::from("leader-epoch-checkpoint"), b"0\n1\n4 8\n".to_vec());
    let (log, recovery) =
        open(disk_with(&[(name(0, ".log"), upgraded()), checkpoint]), LogConfig::default());
    let all: Vec<(u64, u8)> = (0..9).map(|offset| (offset.into(), offset)).collect();
    assert_eq!((records(&log), recovery.cut), (all.clone(), None));
    assert_eq!(log.epochs(), epochs(&[(0, 0), (4, 8)]));
    assert_eq!(log.batches(Offset(6), Offset(8)).unwrap(), [super::shape(5, 8, 0)]);

    let (mut follower, _) = open(MemDisk::new(), SMALL);
    follower.append_follower(&log.read(Offset(0), Offset(9), u32::MAX).unwrap()).unwrap();
    assert_eq!(records(&open(follower.into_disk(), SMALL).0), all);
}

#[test]
fn no_flipped_bit_of_an_old_format_changes_a_record_unnoticed() {
    let good = upgraded();
    let (log, _) = open(disk_with(&[(name(0, ".log"), good.clone())]), SMALL);
    let last = log.layout().unwrap().pop().unwrap().position as usize;
    for bit in 0..8 * last {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(Log::open(disk_with(&[(name(0, ".log"), bad)]), SMALL).is_err(), "bit {bit}");
    }
}

#[test]
fn preallocated_segments_and_indexes_are_trimmed() {
    let padded = |offsets| [segment(offsets), vec![0; 3_000_000]].concat();
    let index = (name(2, ".index"), vec![0; 80_000]);
    let (log, _) = open(
        disk_with(&[(name(0, ".log"), padded(&[0, 1])), (name(2, ".log"), padded(&[2])), index]),
        SMALL,
    );
    assert_eq!(offsets(&log), [0, 1, 2]);
    assert_eq!(log.disk().len(FIRST_LOG).unwrap(), Some(segment(&[0, 1]).len() as u64));
}

/// The directory after each step of Kafka's cleaner, which merges the segments at 0 and 2, with the
/// offsets that recovery must find there. Once the last `.cleaned` file is gone, recovery must use
/// the cleaned log.
fn cleaning() -> Vec<(MemDisk, Vec<u64>)> {
    const KINDS: [&str; 3] = [".log", ".index", ".timeindex"];
    let files = |base, suffix: &str, offsets: &[u64]| {
        KINDS.map(|kind| {
            (
                name(base, &format!("{kind}{suffix}")),
                if kind == ".log" { segment(offsets) } else { Vec::new() },
            )
        })
    };

    // The cleaner has written the replacement, which keeps the records at offsets 1 and 3.
    let all = [
        files(0, "", &[0, 1]),
        files(2, "", &[2, 3]),
        files(4, "", &[4]),
        files(0, ".cleaned", &[1, 3]),
    ];
    let mut disk = disk_with(&all.concat());
    let mut states = vec![(disk.clone(), vec![0, 1, 2, 3, 4])];

    // It marks the replacement as complete, retires both old segments, and gives the replacement
    // its plain name. Each of these renames a segment's three files, one at a time.
    for (base, from, to) in
        [(0, ".cleaned", ".swap"), (0, "", ".deleted"), (2, "", ".deleted"), (0, ".swap", "")]
    {
        for kind in KINDS {
            disk.rename(&name(base, &format!("{kind}{from}")), &name(base, &format!("{kind}{to}")))
                .unwrap();
            let is_undone = disk.list().unwrap().iter().any(|name| name.ends_with(".cleaned"));
            states
                .push((disk.clone(), if is_undone { vec![0, 1, 2, 3, 4] } else { vec![1, 3, 4] }));
        }
    }
    states
}

#[test]
fn a_swap_is_finished_or_undone_from_any_step_even_if_the_start_fails_at_any_call() {
    for (step, (disk, expected)) in cleaning().into_iter().enumerate() {
        for call in 0.. {
            let mut faulty = disk.clone();
            faulty.arm(Fault {
                on: FaultOn::Change,
                after: call,
                tear: 0,
                then: AfterFault::StaysBroken,
            });

            let has_opened = Log::open(&mut faulty, SMALL).is_ok();
            faulty.heal();
            let (log, _) = open(faulty, SMALL);
            assert_eq!(offsets(&log), expected, "step {step}, call {call}");
            let names = log.disk().list().unwrap();
            // No file is left with a second suffix, such as `.log.swap`.
            assert!(names.iter().all(|name| name.matches('.').count() < 2), "{names:?}");
            if has_opened {
                break;
            }
        }
    }
}

#[test]
fn kafkas_own_files_stay_until_they_would_mislead_it() {
    const ABORTED_ENTRY_BYTES: u64 = 34;

    // There are segments at 0 and 3, each with a time index and a producer snapshot of one byte.
    // The first also has a transaction index. Only the last offset of its entries matters here.
    let aborted_entry = |last: i64| [&[0; 18][..], &last.to_be_bytes(), &[0; 8]].concat();
    let mut files = vec![(name(0, ".log"), segment(&[0, 1, 2])), (name(3, ".log"), segment(&[3]))];
    files.extend(
        [".timeindex", ".snapshot"]
            .into_iter()
            .flat_map(|kind| [0, 3].map(|base| (name(base, kind), vec![1]))),
    );
    files.push((name(0, ".txnindex"), [aborted_entry(0), aborted_entry(2)].concat()));

    // Opening the log changes none of them.
    let (mut log, _) = open(disk_with(&files), LogConfig::default());
    let length_of = |log: &Log<MemDisk>, base, kind| log.disk().len(&name(base, kind)).unwrap();
    assert!(
        files.iter().all(|file| contents(log.disk()).into_iter().any(|stored| stored == *file))
    );

    // An append outdates the time index of the active segment.
    put(&mut log, 0, &[4]);
    assert_eq!(
        (length_of(&log, 0, ".timeindex"), length_of(&log, 3, ".timeindex")),
        (Some(1), None)
    );

    // A truncation removes the snapshot and the aborted transaction above the new end. It also
    // removes the time index of the segment that becomes the active one.
    log.truncate_to(Offset(2)).unwrap();
    assert_eq!((length_of(&log, 0, ".snapshot"), length_of(&log, 3, ".snapshot")), (Some(1), None));
    assert_eq!(
        (length_of(&log, 0, ".txnindex"), length_of(&log, 0, ".timeindex")),
        (Some(ABORTED_ENTRY_BYTES), None)
    );
}

#[test]
fn epochs_that_were_trimmed_to_a_start_which_was_never_checkpointed_are_rebuilt() {
    let batches = [replicated(0, 2, &[0, 1]), replicated(2, 4, &[2]), replicated(3, 4, &[3])];
    let trimmed = ("leader-epoch-checkpoint".into(), b"0\n1\n4 3\n".to_vec());
    let (log, _) = open(disk_with(&[(name(0, ".log"), batches.concat()), trimmed]), SMALL);
    assert_eq!(open(log.into_disk(), SMALL).0.epochs(), epochs(&[(2, 0), (4, 2)]));
}
