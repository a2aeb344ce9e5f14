//! Observers, and changes to the set of voters.
//!
//! The command "version 1" sets the state machine's version to one that allows no change of the
//! members.

use std::sync::atomic::Ordering::SeqCst;

use klog_host::os::block_on;
use klog_quorum::Change::{self, Demote, Forget, Promote};

use crate::cluster::{Cluster, LONG, SHORT, until};
use crate::sessions::DEFAULT_TIMEOUT;

/// Asks the leader to apply this change to member `id`.
fn change(cluster: &Cluster, id: u64, change: Change) -> Result<(), String> {
    block_on(cluster.voter(cluster.leader()).quorum.change(id, change, LONG)).unwrap()
}

fn assert_voters(cluster: &Cluster, ids: &[u64]) {
    let agree = || cluster.running.values().all(|(voter, _)| voter.quorum.voters().keys().eq(ids));
    until("the voters", || agree().then_some(()));
}

/// Starts an observer, and waits until the leader answers its heartbeat.
pub fn join(cluster: &mut Cluster, id: u64) {
    cluster.add_observer(id);
    cluster.start(id);
    cluster.await_admissions();
    cluster.voter(id).heartbeat(LONG).unwrap();
}

#[test]
fn an_observer_joins_while_a_voter_is_down_and_makes_no_majority() {
    let mut cluster = Cluster::started(3, DEFAULT_TIMEOUT);
    let [leader, one, other] = cluster.roles();
    cluster.kill(one);
    join(&mut cluster, 4);
    cluster.propose(4, "a");
    cluster.assert_all_have(&["a"]);

    cluster.kill(other);
    assert!(cluster.voter(leader).propose("b".into(), DEFAULT_TIMEOUT).is_err());
}

#[test]
fn the_heartbeats_of_an_observer_that_gets_no_entries_do_not_count() {
    let mut cluster = Cluster::started(1, DEFAULT_TIMEOUT);
    join(&mut cluster, 2);
    cluster.chunk_limits[&2].store(0, SeqCst);

    let is_refused =
        || cluster.voter(2).heartbeat(SHORT).err().filter(|error| error.0.contains("do not count"));
    until("the refusal", is_refused);
    until("its silence", || {
        cluster.voter(1).heard().filter(|heard| heard[&2].silence > DEFAULT_TIMEOUT)
    });
    assert!(change(&cluster, 2, Promote).unwrap_err().contains("has not caught up"));
}

#[test]
fn the_voters_are_all_exchanged_and_survive_a_snapshot_and_an_outage_with_a_lost_folder() {
    let mut cluster = Cluster::started(1, DEFAULT_TIMEOUT);
    assert!(change(&cluster, 1, Demote).unwrap_err().contains("the last voter"));
    for id in 2..=4 {
        join(&mut cluster, id);
        change(&cluster, id, Promote).unwrap();
    }

    // The first voter leaves. It must become an observer before it can be removed.
    assert!(change(&cluster, 1, Forget).unwrap_err().contains("is a voter"));
    change(&cluster, 1, Demote).unwrap();
    assert_ne!(cluster.leader(), 1);
    cluster.kill(1);
    change(&cluster, 1, Forget).unwrap();

    // After these 2,000 commands, every voter takes a snapshot and purges its log.
    std::thread::scope(|scope| {
        for _ in 0..25 {
            scope.spawn(|| (0..80).for_each(|_| cluster.propose(2, "a")));
        }
    });
    let is_purged = |id| cluster.file(id, "log").metadata().unwrap().len() < 40_000;
    until("the purge", || (2..=4).all(is_purged).then_some(()));

    // All stop, and voter 4 loses its folder. It must learn from voter 2 that voter 3 exists, and
    // wait for it.
    cluster.wipe(4);
    cluster.running.clear();
    // The settings of member 4 name a voter that was removed, and omit a current one.
    let second = cluster.configs[&2].address.clone();
    cluster.configs.get_mut(&4).unwrap().voters.insert(2, second);
    cluster.start(4);
    cluster.start(2);
    until("voter 3", || {
        cluster.voter(4).quorum.awaited().filter(|awaited| awaited.contains("voter 3 at"))
    });

    cluster.start(3);
    cluster.await_admissions();
    cluster.assert_all_have(&vec!["a"; 2000]);
    assert_voters(&cluster, &[2, 3, 4]);
}

#[test]
fn a_voter_that_has_missed_the_changes_follows_a_leader_that_it_never_knew() {
    let mut cluster = Cluster::started(3, DEFAULT_TIMEOUT);
    cluster.kill(3);
    for (new, old) in [(4, 1), (5, 2)] {
        join(&mut cluster, new);
        change(&cluster, new, Promote).unwrap();
        change(&cluster, old, Demote).unwrap();
    }

    // Only the two new voters keep running.
    cluster.running.retain(|id, _| *id > 3);
    cluster.start(3);
    cluster.propose(3, "a");
    assert_voters(&cluster, &[3, 4, 5]);
}

#[test]
fn a_change_that_was_cut_short_is_completed_after_a_restart() {
    let mut cluster = Cluster::started(1, DEFAULT_TIMEOUT);
    // Member 2 writes so slowly that its promotion outlasts the request. Raft first logs a *joint*
    // entry, which has both the old and the new voters.
    cluster.flushes.insert(2, SHORT);
    join(&mut cluster, 2);
    until("the joint entry", || {
        block_on(cluster.voter(1).quorum.change(2, Promote, SHORT / 2)).ok();
        (cluster.voter(1).quorum.voters().len() == 2).then_some(())
    });

    cluster.running.clear();
    cluster.flushes.clear();
    (1..=2).for_each(|id| cluster.start(id));
    change(&cluster, 1, Demote).unwrap();
    assert_voters(&cluster, &[2]);
}

#[test]
fn nobody_joins_at_version_1_or_in_the_place_of_one_that_runs() {
    let mut cluster = Cluster::started(1, DEFAULT_TIMEOUT);
    let await_reason = |cluster: &Cluster, words| {
        until(words, || cluster.voter(2).quorum.awaited().filter(|awaited| awaited.contains(words)))
    };

    cluster.propose(1, "version 1");
    cluster.add_observer(2);
    cluster.start(2);
    await_reason(&cluster, "fixed until metadata version 2");
    cluster.propose(1, "version 2");
    cluster.await_admissions();

    // Member 2 keeps running, outside the cluster's list, while a second one starts with its id.
    let first = cluster.running.remove(&2);
    cluster.add_observer(2);
    cluster.configs.get_mut(&2).unwrap().folder.set_file_name("twin");
    cluster.start(2);
    await_reason(&cluster, "a broker 2 runs at");
    drop(first);
    cluster.assert_all_have(&["version 1", "version 2"]);
}

#[test]
fn added_voters_move_with_the_settings_unless_those_name_an_address_that_was_left() {
    let mut cluster = Cluster::started(1, DEFAULT_TIMEOUT);
    for id in 2..=3 {
        join(&mut cluster, id);
        change(&cluster, id, Promote).unwrap();
    }

    cluster.running.clear();
    // All three restart at new addresses, which only their settings name.
    let addresses = [1, 2, 3].map(|id| (id, cluster.reserve_address()));
    for config in cluster.configs.values_mut() {
        config.voters = addresses.clone().into();
        config.listen.clone_from(&config.voters[&config.id]);
        config.address.clone_from(&config.listen);
    }
    (1..=3).for_each(|id| cluster.start(id));
    cluster.propose(1, "a");
    cluster.assert_all_have(&["a"]);

    // Voter 3 moves on, and the settings of the others keep its former address.
    change(&cluster, 3, Demote).unwrap();
    cluster.kill(3);
    cluster.add_observer(3);
    cluster.configs.get_mut(&3).unwrap().voters.remove(&3);
    cluster.start(3);
    until("its return", || change(&cluster, 3, Promote).ok());
    cluster.running.clear();
    (2..=3).for_each(|id| cluster.start(id));
    cluster.propose(2, "b");
    assert_eq!(cluster.voter(2).quorum.voters()[&3], cluster.configs[&3].address);
}

#[test]
fn a_retired_member_rejoins_unless_its_id_was_reused() {
    let mut cluster = Cluster::started(1, DEFAULT_TIMEOUT);
    join(&mut cluster, 2);
    let retired = cluster.configs[&2].clone();
    let retire = |cluster: &mut Cluster| {
        cluster.kill(2);
        change(cluster, 2, Forget).unwrap();
    };

    // A removed member joins again on its old folder.
    retire(&mut cluster);
    cluster.start(2);
    cluster.voter(2).heartbeat(LONG).unwrap();
    retire(&mut cluster);

    // Another member takes its id, with a new folder and address.
    cluster.add_observer(2);
    cluster.configs.get_mut(&2).unwrap().folder.set_file_name("successor");
    cluster.start(2);
    cluster.await_admissions();
    cluster.kill(2);

    // Now the removed member is rejected, although its successor is down.
    cluster.configs.insert(2, retired);
    cluster.start(2);
    let why = until("the rejection", || cluster.voter(2).quorum.rejection());
    assert!(why.contains("this broker was unregistered"), "{why}");
}
