//! Reassigned partitions and replaced disks: when a broker may lose a log, and what it may restore.

use klog::controller::{ControllerInput, UncleanElection};
use klog::process_log::{End, Event};
use klog::replica::io::ReplicaInput;
use klog::types::{BrokerId, Offset};

use super::abuse::{FOLLOWER, LEADER, THIRD, only_honestly};
use super::shell::{BROKERS, Shell};

const COUNTED_ON: &str = "deletes a log that the partition counts on";

/// Starts a reassignment, and tells every running broker.
fn reassign(shell: &mut Shell, target: &[BrokerId]) {
    shell.reassign(Some(target));
    shell.spread_metadata();
}

#[test]
fn a_replica_that_is_moved_away_and_back_leads_with_all_records() {
    let mut shell = Shell::new();
    (0..3).for_each(|_| shell.commit(LEADER, &[FOLLOWER, THIRD]));
    reassign(&mut shell, &[THIRD, FOLLOWER]);
    assert_eq!(shell.controller.partition().leader, Some(THIRD), "the target's first");
    reassign(&mut shell, &[LEADER]);
    shell.catch_up(LEADER);
    assert_eq!(shell.controller.partition().replicas, [LEADER]);
    shell.commit(LEADER, &[]);
    let allowed = shell.verdict().unwrap();
    assert_eq!((allowed.elections, allowed.acknowledged, allowed.lost), (2, 4, 0));
}

#[test]
fn the_model_takes_each_step_of_a_reassignment() {
    // Makes the controller reassign to `done`, but writes `logged` into the process log.
    let forge = |shell: &mut Shell, done: Option<&[BrokerId]>, logged: Option<&[BrokerId]>| {
        let index = shell.request().0;
        let mut effects = Vec::new();
        shell.controller.reassign(done, &mut effects).unwrap();
        shell.brokers[&LEADER].watch().reassigned(index, logged, &effects, &shell.controller);
    };
    only_honestly("has the controller", |shell, is_honest| {
        let logged = if is_honest { [THIRD, FOLLOWER] } else { [FOLLOWER, THIRD] };
        forge(shell, Some(&[THIRD, FOLLOWER]), Some(&logged));
    });
    only_honestly("has the reassignment", |shell, is_honest| {
        shell.announce(ControllerInput::SessionExpired { broker: THIRD });
        forge(shell, Some(&[THIRD]), Some(if is_honest { &[THIRD] } else { &[LEADER] }));
    });
    only_honestly("has no such step", |shell, is_honest| {
        forge(shell, Some(&BROKERS), is_honest.then_some(&BROKERS));
    });
}

#[test]
fn a_log_goes_only_with_its_replica_also_while_its_broker_is_down() {
    only_honestly(COUNTED_ON, |shell, is_honest| {
        shell.reassign(Some(if is_honest { &BROKERS[..2] } else { &BROKERS[1..] }));
        shell.remove(THIRD);
    });
    only_honestly(COUNTED_ON, |shell, is_honest| {
        shell.kill(THIRD, End::Crash);
        if is_honest {
            shell.reassign(Some(&BROKERS[..2]));
        }
        shell.restart(THIRD, 0);
        if !is_honest {
            shell.remove(THIRD);
        }
    });
    // Metadata from before the replica was added back does not justify removing its log.
    only_honestly(COUNTED_ON, |shell, is_honest| {
        reassign(shell, &BROKERS[..2]);
        reassign(shell, &BROKERS);
        if !is_honest {
            shell.remove(THIRD);
        }
    });
}

#[test]
fn a_replica_is_hosted_again_only_when_it_is_assigned_and_with_an_empty_log() {
    only_honestly("not in the assignment", |shell, is_honest| {
        reassign(shell, &BROKERS[..2]);
        if is_honest {
            shell.reassign(Some(&BROKERS));
        }
        shell.host(THIRD, Offset(0));
    });
    only_honestly("after the loss of its log", |shell, is_honest| {
        let batches = shell.broker(THIRD).batches.clone();
        reassign(shell, &BROKERS[..2]);
        shell.reassign(Some(&BROKERS));
        if !is_honest {
            shell.broker(THIRD).batches = batches;
        }
        shell.host(THIRD, Offset(0));
    });
    only_honestly("before it is restored", |shell, is_honest| {
        reassign(shell, &BROKERS[..2]);
        if !is_honest {
            shell.step(THIRD, ReplicaInput::CheckLag { now_ms: shell.now_ms }, &[]);
        }
    });
}

#[test]
fn only_a_crash_undoes_a_deletion() {
    only_honestly("after the loss of its log", |shell, is_honest| {
        let batches = shell.broker(THIRD).batches.clone();
        shell.announce(ControllerInput::SessionExpired { broker: THIRD });
        reassign(shell, &BROKERS[..2]);
        if is_honest {
            shell.kill(THIRD, End::Crash);
        } else {
            shell.stop(THIRD);
        }
        shell.reassign(Some(&BROKERS));
        shell.broker(THIRD).batches = batches;
        shell.restart(THIRD, 0);
    });
}

#[test]
fn only_a_compacted_log_goes_while_it_is_added_and_only_in_a_new_leader_epoch() {
    // Drops `THIRD` and adds it again, before any broker hears of the first change.
    let put_back = |shell: &mut Shell| {
        shell.reassign(Some(&BROKERS[..2]));
        shell.reassign(Some(&BROKERS));
        shell.apply_metadata(LEADER);
        shell.apply_metadata(THIRD);
    };
    let copy_again = |shell: &mut Shell| {
        shell.remove(THIRD);
        shell.apply_metadata(THIRD);
    };
    only_honestly(COUNTED_ON, |shell, is_honest| {
        if is_honest {
            shell.compactable();
        }
        put_back(shell);
        shell.decide(ControllerInput::MoveLeader { to: FOLLOWER });
        copy_again(shell);
    });
    only_honestly(COUNTED_ON, |shell, is_honest| {
        shell.compactable();
        put_back(shell);
        if is_honest {
            shell.decide(ControllerInput::MoveLeader { to: FOLLOWER });
        }
        copy_again(shell);
    });
}

/// Restarts a broker with an empty disk. The process log notes the new disk only if `says_so`.
fn lose_disk(shell: &mut Shell, id: BrokerId, says_so: bool) {
    shell.kill(id, End::Crash);
    if says_so {
        shell.log_of(id).events.push(Event::DiskReplaced);
    }
    shell.restart(id, usize::MAX);
}

#[test]
fn a_disk_is_empty_if_and_only_if_its_log_says_that_it_was_replaced() {
    only_honestly("recovers", |shell, is_honest| lose_disk(shell, LEADER, is_honest));
    only_honestly("after the loss of its log", |shell, is_honest| {
        shell.kill(LEADER, End::Crash);
        shell.log_of(LEADER).events.push(Event::DiskReplaced);
        shell.restart(LEADER, if is_honest { usize::MAX } else { 0 });
    });
}

#[test]
fn the_loss_of_every_disk_is_counted() {
    let mut shell = Shell::new();
    shell.controller = shell.controller.clone().with_unclean_election(UncleanElection::Allowed);
    shell.commit(LEADER, &[FOLLOWER, THIRD]);
    for id in BROKERS {
        lose_disk(&mut shell, id, true);
    }
    shell.unfence(LEADER);
    let allowed = shell.verdict().unwrap();
    assert_eq!((allowed.acknowledged, allowed.lost), (1, 1));
}
