//! The changes that `conform accept` allows a log cleaner to make in a compacted partition.

use klog::controller::ControllerInput;
use klog::process_log::End;
use klog::replica::io::ReplicaInput;
use klog::types::{BrokerId, Epoch, Offset};

use super::abuse::{FOLLOWER, LEADER, THIRD, only_honestly};
use super::shell::{Shell, change_crc};

/// Extends the log to six committed batches, of which the fifth begins leader epoch 1. Broker
/// `THIRD` has only the first two batches.
fn two_epochs(shell: &mut Shell) {
    shell.compactable();
    shell.announce(ControllerInput::SessionExpired { broker: THIRD });
    (0..2).for_each(|_| shell.replicate(FOLLOWER));
    shell.announce(ControllerInput::MoveLeader { to: FOLLOWER });
    (0..2).for_each(|_| shell.commit(FOLLOWER, &[LEADER]));
}

/// Returns the base offset of each of the broker's batches.
fn bases(shell: &mut Shell, id: BrokerId) -> Vec<u64> {
    shell.broker(id).batches.iter().map(|(batch, _)| batch.base.0).collect()
}

#[test]
fn a_batch_is_missing_or_rewritten_only_where_the_cleaner_has_passed() {
    only_honestly("reads the batch", |shell, is_honest| {
        two_epochs(shell);
        shell.broker(FOLLOWER).watch().compacted(Offset(if is_honest { 4 } else { 3 }));
        shell.broker(FOLLOWER).batches.drain(2..4);
        shell.replicate(THIRD);
        assert_eq!(bases(shell, THIRD), [0, 1, 4, 5]);
    });
    only_honestly("reads the batch", |shell, is_honest| {
        two_epochs(shell);
        shell.broker(FOLLOWER).watch().compacted(Offset(if is_honest { 4 } else { 3 }));
        change_crc(&mut shell.broker(FOLLOWER).batches[3]);
        shell.replicate(THIRD);
    });
}

#[test]
fn the_cleaner_of_one_replica_excuses_no_other() {
    only_honestly("reads the batch", |shell, is_honest| {
        two_epochs(shell);
        shell.replicate(LEADER);
        shell.broker(if is_honest { FOLLOWER } else { LEADER }).watch().compacted(Offset(4));
        shell.broker(FOLLOWER).batches.remove(2);
        shell.replicate(THIRD);
    });
}

#[test]
fn a_follower_passes_on_only_the_gaps_that_it_has_copied() {
    only_honestly("reads the batch", |shell, is_honest| {
        two_epochs(shell);
        shell.broker(FOLLOWER).watch().compacted(Offset(6));
        shell.broker(FOLLOWER).batches.remove(2);
        shell.unfence(THIRD);
        shell.catch_up(THIRD);

        shell.kill(THIRD, End::Crash);
        shell.restart(THIRD, 0);
        shell.unfence(THIRD);
        shell.catch_up(THIRD);

        shell.announce(ControllerInput::MoveLeader { to: THIRD });
        if !is_honest {
            shell.broker(THIRD).batches.remove(2);
        }
        assert_eq!(shell.consume(THIRD, Offset(0)), if is_honest { 5 } else { 4 });
    });
}

#[test]
fn the_first_batch_of_a_leader_epoch_stays() {
    only_honestly("past the first batch of leader epoch 1", |shell, is_honest| {
        two_epochs(shell);
        shell.broker(FOLLOWER).watch().compacted(Offset(6));
        shell.broker(FOLLOWER).batches.remove(if is_honest { 3 } else { 4 });
        shell.replicate(THIRD);
    });
}

#[test]
fn a_log_may_begin_in_a_gap() {
    let mut shell = Shell::new();
    shell.compactable();
    shell.announce(ControllerInput::SessionExpired { broker: THIRD });
    (0..4).for_each(|_| shell.commit(LEADER, &[FOLLOWER]));

    shell.broker(LEADER).watch().compacted(Offset(4));
    shell.broker(LEADER).batches.drain(1..3);
    shell.step(LEADER, ReplicaInput::AdvanceLogStart { to: Offset(1) }, &[]);

    (0..2).for_each(|_| shell.replicate(THIRD));
    let log = shell.broker(THIRD).replica.log();
    assert_eq!((log.start, log.epochs.entries()), (Offset(1), &[(Epoch(0), Offset(1))][..]));
    shell.verdict().unwrap();
}

#[test]
fn only_what_is_committed_in_a_compacted_topic_is_compacted() {
    only_honestly("above its high watermark 2", |shell, is_honest| {
        shell.compactable();
        shell.broker(LEADER).watch().compacted(Offset(if is_honest { 2 } else { 3 }));
    });
    only_honestly("has compaction off", |shell, is_honest| {
        if is_honest {
            shell.compactable();
        }
        shell.broker(LEADER).watch().compacted(Offset(2));
    });
}

#[test]
fn a_cleaning_shows_that_the_last_write_is_complete_unless_it_has_failed() {
    only_honestly("recovers", |shell, is_honest| {
        shell.compactable();
        if is_honest {
            shell.step(LEADER, ReplicaInput::AppendFailed, &[]);
        }
        shell.broker(LEADER).watch().compacted(Offset(2));
        shell.kill(LEADER, End::Crash);
        shell.restart(LEADER, 1);
    });
}
