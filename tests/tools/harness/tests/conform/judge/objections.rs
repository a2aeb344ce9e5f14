//! Altered disks, and replicas that object to their leader.

use klog::controller::{CheckInput, ControllerInput, LogReport};
use klog::process_log::{End, Event};
use klog::replica::io::ReplicaInput;
use klog::types::{BrokerId, Epoch, Offset};

use super::abuse::{FOLLOWER, LEADER, THIRD, only_honestly};
use super::shell::{BROKERS, Disk, Shell};

/// Restarts a broker as intact, without its last `lost` batches.
/// The process log notes the alteration only if `says_so`.
fn alter_disk(shell: &mut Shell, id: BrokerId, lost: usize, says_so: bool) {
    shell.kill(id, End::Crash);
    if says_so {
        shell.log_of(id).events.push(Event::DiskAltered);
    }
    shell.restart_from(id, Disk { lost, hw: Offset(0), has_marker: true });
}

#[test]
fn flushed_records_vanish_only_from_a_disk_that_was_altered() {
    only_honestly("recovers", |shell, is_honest| alter_disk(shell, FOLLOWER, 1, is_honest));
}

#[test]
fn an_alteration_may_show_in_a_later_process_but_only_once() {
    only_honestly("recovers", |shell, is_honest| {
        // Only in the dishonest run does the first restart lose a batch too.
        let lost_at_first = usize::from(!is_honest);
        alter_disk(shell, FOLLOWER, lost_at_first, true);
        alter_disk(shell, FOLLOWER, 1, false);
    });
}

#[test]
fn an_altered_disk_brings_back_only_what_the_replica_has_had() {
    only_honestly("recovers", |shell, is_honest| {
        let backup = shell.broker(LEADER).batches.clone();
        shell.announce(ControllerInput::MoveLeader { to: FOLLOWER });
        shell.replicate(LEADER);
        assert_eq!(shell.broker(LEADER).replica.leo(), Offset(2));
        let id = if is_honest { LEADER } else { THIRD };
        shell.broker(id).batches = backup;
        alter_disk(shell, id, 0, true);
    });
}

#[test]
fn a_leader_deletes_only_what_the_controller_has_allowed() {
    only_honestly("without permission", |shell, is_honest| {
        shell.safeguard();
        let below = Offset(if is_honest { 2 } else { 1 });
        shell.check(CheckInput::AllowDeletion { leader_epoch: Epoch(0), below });
        shell.spread_metadata();
        shell.step(LEADER, ReplicaInput::AdvanceLogStart { to: Offset(2) }, &[]);
    });
}

#[test]
fn a_wrong_leader_that_is_deposed_loses_nothing() {
    let mut shell = Shell::new();
    shell.safeguard();

    // All brokers have two committed records. The followers are fenced, and the leader returns
    // without those records.
    (0..2).for_each(|_| shell.commit(LEADER, &[FOLLOWER, THIRD]));
    for broker in [THIRD, FOLLOWER] {
        shell.announce(ControllerInput::SessionExpired { broker });
    }
    alter_disk(&mut shell, LEADER, 2, true);
    for id in BROKERS {
        shell.unfence(id);
    }

    // It still leads, and writes another record. The follower objects when it fetches.
    shell.produce(LEADER, 1, 1);
    shell.replicate(FOLLOWER);
    let objection = CheckInput::of(&shell.broker(FOLLOWER).replica).expect("it objects");
    shell.check(objection);
    shell.spread_metadata();

    // Every replica reports its log, and the controller elects the follower.
    for id in BROKERS {
        let report = LogReport::of(&shell.broker(id).replica).expect("nobody leads");
        shell.report(report);
    }
    shell.spread_metadata();
    assert_eq!(shell.controller.partition().leader, Some(FOLLOWER));

    // The former leader follows it, and the judge counts no loss.
    shell.replicate(LEADER);
    let allowed = shell.verdict().unwrap();
    assert_eq!((allowed.acknowledged, allowed.lost), (2, 0));
}
