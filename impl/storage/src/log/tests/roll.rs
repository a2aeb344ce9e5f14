//! A roll and a new epoch wait for no flush, and a power loss afterwards still leaves a prefix.
//!
//! `flushed` is the offset that the log knows to be durable, and `durable` the one that really is.
//! A log here rolls only on `roll_now`.

use std::ops::ControlFlow;

use super::*;
use crate::disk::Survival;
use crate::log::{Checkpoints, StoredBatch, Survey, checkpoint};

/// Returns a log of four records, in segments that begin at offsets 0, 2 and 3. Only the first
/// record is flushed.
fn rolled() -> Log<MemDisk> {
    let (mut log, _) = open(MemDisk::new(), LogConfig::default());
    put(&mut log, 1, &[0]);
    log.flush().unwrap();
    for value in 1..4 {
        put(&mut log, 1, &[value]);
        if value < 3 {
            log.roll_now().unwrap();
        }
    }
    log
}

#[test]
fn a_roll_flushes_nothing_until_its_segment_is_closed() {
    let mut log = rolled();
    assert_eq!((log.flushed(), log.durable().unwrap()), (Offset(1), Offset(1)));
    assert!(log.plan_cleaning(Offset(0), log.leo()).is_none());

    // Do the broker's part, but roll once more before it is finished.
    let closing = log.begin_closing(&[]).unwrap();
    for name in log.disk().list().unwrap() {
        log.disk_mut().sync_file(&name).unwrap();
    }
    log.roll_now().unwrap();
    log.finish_closing(&closing).unwrap();
    assert_eq!(log.flushed(), Offset(3), "the later roll needs a flush of its own");
    assert!(log.needs_closing());

    // An ordinary flush covers the closed segments too.
    put(&mut log, 1, &[4]);
    log.flush().unwrap();
    assert_eq!(log.durable().unwrap(), Offset(5));
}

#[test]
fn a_closed_segment_that_a_power_loss_has_shortened_ends_the_log() {
    let mut disk = rolled().into_disk();
    disk.sync_dir().unwrap();
    // The first segment loses its unflushed record, while the later segments keep theirs.
    disk.power_loss(|file| Survival::bytes(if file.name == FIRST_LOG { 0 } else { 1000 }));

    // The scan at startup reports a *hole*: damage that a power loss explains.
    let no_visitor = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
    let survey =
        Survey::of(&disk, &LogConfig::default(), Checkpoints::default(), no_visitor).unwrap();
    assert!(survey.is_hole && survey.damage.is_some());

    let (log, _) = Log::recover(disk, LogConfig::default(), survey).unwrap();
    assert_eq!(values(&log, 0), [(1, 0)]);
    assert!(!log.needs_closing());
}

#[test]
fn an_epoch_is_stored_before_its_first_record_and_no_earlier() {
    let (mut log, _) = open(MemDisk::new(), LogConfig::default());
    put(&mut log, 1, &[0]);
    log.set_epochs(&epochs(&[(1, 0), (2, 1)])).unwrap();
    assert_eq!(checkpoint::read_epochs(log.disk()).unwrap(), epochs(&[(1, 0)]));
    put(&mut log, 2, &[1]);
    assert_eq!(checkpoint::read_epochs(log.disk()).unwrap(), epochs(&[(1, 0), (2, 1)]));
}

#[test]
fn a_deletion_changes_no_file_and_its_segments_wait_for_the_producer_snapshot() {
    let mut log = rolled();
    let before = log.disk().clone();
    log.advance_start(Offset(3)).unwrap();
    log.set_epochs(&epochs(&[(1, 3)])).unwrap();
    assert!(*log.disk() == before && log.has_unstored_start());
    assert_eq!(log.snapshot().unwrap(), (Offset(0), Vec::new()), "the segments have the producers");

    // This is a snapshot entry for producer 7, whose last batch has sequence 2 and offset 2.
    let producers = vec![[7, 0, 2, 2, 0, 0, -1, -1]];
    let closing = log.begin_closing(&producers).unwrap();
    // The first segment goes only once the snapshot is flushed.
    assert!(log.disk().len(FIRST_LOG).unwrap().is_some());

    log.finish_closing(&closing).unwrap();
    assert!(log.disk().len(FIRST_LOG).unwrap().is_none() && !log.needs_closing());
    assert_eq!(log.snapshot().unwrap(), (Offset(3), producers));
}

/// A broker crashes as it begins to empty a log, and again before its start writes a checkpoint.
#[test]
fn a_full_truncation_that_recovery_finishes_is_no_loss_at_the_next_start() {
    let mut log = rolled();
    log.flush().unwrap();
    let stored = log.before_checkpoint(Offset(4));
    let mut disk = log.into_disk();
    checkpoint::write_intent(&mut disk, checkpoint::Intent::StartAt(Offset(1))).unwrap();

    for _ in 0..2 {
        let visit = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
        let survey = Survey::of(&disk, &SMALL, stored, visit).unwrap();
        assert_eq!(survey.losses, [""; 0]);
        let (log, _) = Log::recover(disk, SMALL, survey).unwrap();
        assert_eq!((log.start(), log.leo()), (Offset(1), Offset(1)));
        disk = log.into_disk();
    }
}
