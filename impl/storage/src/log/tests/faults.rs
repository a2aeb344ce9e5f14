//! Disk failures: the log reports the error, rejects further writes, and recovers when reopened.

use super::{
    Disk, Epoch, FIRST_LOG, Log, LogConfig, LogError, MemDisk, Offset, SMALL, contents,
    delete_below, open, produced, put, replicated, values,
};
use crate::disk::{AfterFault, Fault, FaultOn, Survival};
use crate::log::checkpoint::{self, EPOCHS_FILE, INTENT_FILE, Intent, START_FILE};

/// Six batches of one record in three segments, in epochs 0 and 1, all flushed.
fn six() -> Log<MemDisk> {
    let (mut log, _) = open(MemDisk::new(), SMALL);
    for value in 0..6 {
        put(&mut log, i32::from(value > 3), &[value]);
    }
    log.flush().unwrap();
    log
}

fn fault(on: FaultOn, after: u32, tear: u64) -> Fault {
    Fault { on, after, tear, then: AfterFault::StaysBroken }
}

/// What survives a crash.
#[derive(Clone, Copy, Debug)]
enum Crash {
    /// The same `Survival` applies to every file.
    Uniform(Survival),
    /// This file survives completely. The others keep only their flushed changes.
    Only(&'static str),
    /// This file keeps only its flushed changes. The others survive completely.
    AllBut(&'static str),
}

/// Returns the crashes to test: a process crash, and power losses that keep different parts of the
/// unflushed data.
fn crashes() -> Vec<Crash> {
    let names = [
        INTENT_FILE,
        EPOCHS_FILE,
        START_FILE,
        FIRST_LOG,
        "00000000000000000002.index",
        "00000000000000000002.log",
        "00000000000000000004.log",
        "00000000000000000020.log",
    ];
    let uniform = [Survival::ALL, Survival::FLUSHED, Survival::bytes(0), Survival::bytes(80)];
    let mut crashes = uniform.map(Crash::Uniform).to_vec();
    crashes.extend(names.map(Crash::Only));
    crashes.extend(names.map(Crash::AllBut));
    crashes
}

impl Crash {
    fn survives(self, name: &str) -> Survival {
        match self {
            Self::Uniform(survives) => survives,
            Self::Only(one) if name == one => Survival::ALL,
            Self::AllBut(one) if name != one => Survival::ALL,
            Self::Only(_) | Self::AllBut(_) => Survival::FLUSHED,
        }
    }
}

type Change = fn(&mut Log<MemDisk>) -> Result<(), LogError>;

/// Runs `change` repeatedly on the log of [`six`], failing a different disk call each time. After
/// each failure, simulates every kind of crash, and passes the reopened log and the number of the
/// failed call to `check`. Returns the number of disk calls, which shows a test that it is not
/// vacuous.
fn fail_each_call(change: Change, check: impl Fn(&Log<MemDisk>, u32)) -> u32 {
    for after in 0.. {
        // A failed append writes nothing, one byte, a part of a batch's header, or everything.
        for tear in [0, 1, 40, 1000] {
            for crash in crashes() {
                let mut log = six();
                log.disk_mut().arm(fault(FaultOn::Change, after, tear));
                match change(&mut log) {
                    Ok(()) => return after,
                    Err(error) => assert!(matches!(error, LogError::Disk(_)), "{error}"),
                }
                rejects_every_write(&mut log);

                let mut disk = log.into_disk();
                disk.power_loss(|file| crash.survives(file.name));
                let (log, _) = open(disk, SMALL);
                check(&log, after);

                // A second recovery has nothing left to repair.
                let disk = log.clone().into_disk();
                let (mut again, recovery) = open(disk, SMALL);
                assert_eq!(recovery, super::Recovery::default(), "call {after}");
                assert_eq!(values(&again, again.start().0), values(&log, log.start().0));
                put(&mut again, 9, &[99]);
            }
        }
    }
    unreachable!("some number of calls is enough")
}

/// Checks that a log stays read-only after a failure, even once its disk works again.
fn rejects_every_write(log: &mut Log<MemDisk>) {
    log.disk_mut().heal();
    let before = contents(log.disk());
    let leo = log.leo();
    let rejected = [
        log.append_leader(&produced(&[1]), leo, Epoch(9)),
        log.append_follower(&replicated(leo.0, 9, &[1])),
        log.truncate_to(Offset(0)),
        log.truncate_fully(Offset(0)),
        log.flush(),
        log.assign_epoch(Epoch(9), leo).map(|()| leo),
    ];
    for rejected in rejected {
        assert!(matches!(rejected, Err(LogError::Fenced)), "{rejected:?}");
    }
    assert_eq!(contents(log.disk()), before);
}

fn six_values() -> Vec<(i32, u8)> {
    (0..6).map(|value| (i32::from(value > 3), value)).collect()
}

#[test]
fn a_truncation_that_removes_a_segment_is_atomic_at_every_failure_point() {
    truncations_are_atomic(3..4);
}

#[test]
#[ignore = "slow"]
fn a_multi_segment_truncation_is_atomic_at_every_failure_point() {
    truncations_are_atomic(0..6);
}

fn truncations_are_atomic(offsets: std::ops::Range<u64>) {
    for to in offsets {
        // A `Change` is a function pointer, so it cannot capture `to`.
        let change: Change = match to {
            0 => |log| log.truncate_to(Offset(0)).map(drop),
            1 => |log| log.truncate_to(Offset(1)).map(drop),
            2 => |log| log.truncate_to(Offset(2)).map(drop),
            3 => |log| log.truncate_to(Offset(3)).map(drop),
            4 => |log| log.truncate_to(Offset(4)).map(drop),
            _ => |log| log.truncate_to(Offset(5)).map(drop),
        };
        let calls = fail_each_call(change, |log, after| {
            let left = values(log, 0);
            let all = six_values();
            let whole = left == all || left == all[..to as usize];
            assert!(whole, "to {to}, call {after}: {left:?}");
        });
        // The last segment begins at offset 4. A truncation below that must also remove files.
        let min_calls = if to < 4 { 10 } else { 3 };
        assert!(calls >= min_calls, "to {to}: {calls} calls");
    }
}

#[test]
fn a_full_truncation_is_atomic_at_every_failure_point() {
    let calls = fail_each_call(
        |log| log.truncate_fully(Offset(20)).map(drop),
        |log, after| {
            let old = log.start() == Offset(0) && values(log, 0) == six_values();
            let at = Offset(20);
            let new = log.start() == at && log.leo() == at && log.epochs().is_empty();
            assert!(old || new, "call {after}: {log:?}");
        },
    );
    assert!(calls > 10, "{calls} calls");
}

#[test]
fn advancing_the_log_start_is_atomic_at_every_failure_point() {
    let calls = fail_each_call(
        |log| delete_below(log, 3),
        |log, after| {
            let start = log.start().0;
            assert!(start == 0 || start == 3, "call {after}: {start}");
            assert_eq!(values(log, start), six_values()[start as usize..], "call {after}");
        },
    );
    assert!(calls > 3, "{calls} calls");
}

/// A log of one segment ends at offset 1, and its stored log start is 2. A power loss can leave
/// that, and so can an interrupted truncation within a batch that straddles the log start.
#[test]
fn a_log_that_ends_below_its_start_keeps_that_start_at_every_failure_point_of_its_recovery() {
    const START: Offset = Offset(2);
    let disk_with = |intent: Option<Intent>| {
        let (mut log, _) = open(MemDisk::new(), SMALL);
        put(&mut log, 0, &[0]);
        log.flush().unwrap();

        let mut disk = log.into_disk();
        checkpoint::write_offset(&mut disk, START_FILE, START).unwrap();
        // Without entries to remove, the recovery does not write this file, or flush its directory.
        checkpoint::write_epochs(&mut disk, &[]).unwrap();
        if let Some(intent) = intent {
            checkpoint::write_intent(&mut disk, intent).unwrap();
        }
        disk
    };

    for intent in [None, Some(Intent::To(Offset(1)))] {
        for after in 0.. {
            let mut faulty = disk_with(intent);
            faulty.arm(fault(FaultOn::Change, after, 0));
            if Log::open(&mut faulty, SMALL).is_ok() {
                assert!(after > 5, "{after} calls");
                break;
            }

            for crash in crashes() {
                let mut disk = faulty.plain_copy();
                disk.power_loss(|file| crash.survives(file.name));
                let (log, _) = open(disk, SMALL);
                let bounds = (log.start(), log.leo());
                assert_eq!(bounds, (START, START), "{intent:?}, call {after}, {crash:?}");
            }
        }
    }
}

#[test]
fn an_append_leaves_whole_batches_at_every_failure_point() {
    let calls = fail_each_call(
        |log| {
            let batches = (6..10).map(|i| replicated(i, 2, &[i as u8]));
            log.append_follower(&batches.collect::<Vec<_>>().concat()).map(drop)
        },
        |log, after| {
            let left = values(log, 0);
            let mut all = six_values();
            all.extend((6..10).map(|value| (2, value)));
            assert!(left.len() >= 6, "call {after}: what was flushed stays");
            assert_eq!(left, all[..left.len()], "call {after}");
        },
    );
    assert!(calls > 10, "{calls} calls");
}

#[test]
fn a_full_disk_leaves_no_hole() {
    for tear in 0..=produced(&[6]).len() as u64 {
        let (mut log, _) = open(MemDisk::new(), LogConfig::default());
        put(&mut log, 0, &[5]);
        log.disk_mut().arm(Fault { on: FaultOn::Write, after: 0, tear, then: AfterFault::Works });

        let leo = log.leo();
        let error = log.append_leader(&produced(&[6]), leo, Epoch(0)).unwrap_err();
        assert!(error.to_string().starts_with("cannot append to memory/"), "{error}");
        assert_eq!((log.leo(), values(&log, 0)), (leo, vec![(0, 5)]), "what was there is read");
        rejects_every_write(&mut log);

        let (mut log, recovery) = open(log.into_disk(), LogConfig::default());
        let whole = tear == produced(&[6]).len() as u64;
        assert_eq!(recovery.cut.is_some(), tear > 0 && !whole);
        put(&mut log, 0, &[7]);
        let expected = if whole { vec![(0, 5), (0, 6), (0, 7)] } else { vec![(0, 5), (0, 7)] };
        assert_eq!(values(&log, 0), expected, "torn at {tear}");
    }
}

#[test]
fn a_failed_flush_does_not_advance_the_flushed_offset() {
    let (mut log, _) = open(MemDisk::new(), LogConfig::default());
    put(&mut log, 0, &[1]);
    log.flush().unwrap();
    put(&mut log, 0, &[2]);

    log.disk_mut().arm(fault(FaultOn::Sync, 0, 0));
    assert!(matches!(log.flush(), Err(LogError::Disk(_))));
    assert_eq!(log.flushed(), Offset(1));
    rejects_every_write(&mut log);

    let mut disk = log.into_disk();
    disk.power_loss(|_| Survival::FLUSHED);
    assert_eq!(values(&open(disk, LogConfig::default()).0, 0), [(0, 1)]);
}

#[test]
fn an_interrupted_recovery_can_be_repeated() {
    let mut torn = six().into_disk();
    torn.append("00000000000000000004.log", &[1; 30]).unwrap();
    torn.remove("00000000000000000002.index").unwrap();

    for after in 0.. {
        for crash in crashes() {
            let mut disk = torn.clone();
            disk.arm(fault(FaultOn::Change, after, 1));
            let opened = Log::open(&mut disk, SMALL);
            if let Ok((log, recovery)) = opened {
                assert_eq!(values(&log, 0), six_values());
                assert!(recovery.cut.is_some() && recovery.indexes == [Offset(2)]);
                assert!(after > 5, "{after} calls");
                return;
            }

            disk.heal();
            disk.power_loss(|file| crash.survives(file.name));
            assert_eq!(values(&open(disk, SMALL).0, 0), six_values(), "call {after}");
        }
    }
}
