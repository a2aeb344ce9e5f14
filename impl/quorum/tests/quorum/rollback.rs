//! A voter's disk silently goes back, or the voter cannot tell because its machine has restarted.

use std::fs;
use std::sync::atomic::Ordering::SeqCst;

use crate::admission::{assert_waits, with_a_command};
use crate::cluster::{Cluster, until};
use crate::sessions::DEFAULT_TIMEOUT;

/// What a strict voter says while it waits for more voters.
const REMEDY: &str = "without klog.quorum.strict";

fn stopped(count: u64) -> Cluster {
    let mut cluster = with_a_command(count);
    cluster.running.clear();
    cluster
}

fn strict(mut cluster: Cluster) -> Cluster {
    cluster.configs.values_mut().for_each(|config| config.is_strict = true);
    cluster
}

/// Starts these voters, commits "b", stops them, and rolls the first one's disk back.
fn commit_and_roll_back(cluster: &mut Cluster, ids: &[u64]) {
    let files = ["log", "folder-ids"].map(|name| cluster.file(ids[0], name));
    let snapshot = files.map(|path| (fs::read(&path).unwrap(), path));

    for &id in ids {
        cluster.start(id);
    }
    let leader = until("a leader", || ids.iter().find(|&&id| cluster.voter(id).heard().is_some()));
    cluster.propose(*leader, "b");
    cluster.running.retain(|id, _| !ids.contains(id));

    for (bytes, path) in snapshot {
        fs::write(path, bytes).unwrap();
    }
}

fn start_after_a_reboot(cluster: &mut Cluster, ids: &[u64]) {
    for &id in ids {
        cluster.reboot(id);
        cluster.start(id);
    }
}

#[test]
fn a_folder_behind_its_note_counts_as_restored() {
    let mut cluster = stopped(3);
    commit_and_roll_back(&mut cluster, &[1, 2]);
    cluster.start(1);
    cluster.start(3);
    assert_waits(&cluster, 1, "restored folder");
    cluster.start(2);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn a_bare_majority_is_enough_after_a_reboot() {
    for (count, majority) in [(3, &[1, 3][..]), (5, &[2, 4, 5])] {
        let mut cluster = stopped(count);
        start_after_a_reboot(&mut cluster, majority);
        cluster.assert_all_have(&["a"]);
        cluster.await_admissions();
    }
}

#[test]
fn a_voter_that_returns_with_the_others_still_outvotes_a_wrong_disk() {
    let mut cluster = stopped(3);
    commit_and_roll_back(&mut cluster, &[1, 2]);
    // The wait for the last voter is a few election timeouts, which a busy machine must not use up.
    cluster.configs.values_mut().for_each(|config| config.election_timeout = 4 * DEFAULT_TIMEOUT);
    start_after_a_reboot(&mut cluster, &[1, 3]);
    assert!(cluster.voter(1).propose("stale".into(), DEFAULT_TIMEOUT).is_err());
    start_after_a_reboot(&mut cluster, &[2]);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn a_strict_bare_majority_waits_after_a_reboot_and_a_further_restart() {
    let mut cluster = strict(stopped(3));
    commit_and_roll_back(&mut cluster, &[1, 2]);
    start_after_a_reboot(&mut cluster, &[1]);
    cluster.kill(1);
    cluster.start(1);
    cluster.start(3);
    assert_waits(&cluster, 1, REMEDY);
    cluster.start(2);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn a_strict_voter_does_not_follow_the_leader_that_it_has_deposed() {
    let mut cluster = strict(Cluster::new(3, DEFAULT_TIMEOUT));
    let cuts = cluster.add_relays();
    (1..=3).for_each(|id| cluster.start(id));
    cluster.propose(1, "a");
    let [deposed, wrong, whole] = cluster.roles();

    // The leader is cut off, and the other two elect a new one and commit "b". Then one of them
    // forgets both, because its disk goes back.
    cuts[&deposed].store(true, SeqCst);
    cluster.running.retain(|&id, _| id == deposed);
    commit_and_roll_back(&mut cluster, &[wrong, whole]);

    // The old leader is back, and must not get a majority with the voter that has forgotten.
    cuts[&deposed].store(false, SeqCst);
    start_after_a_reboot(&mut cluster, &[wrong]);
    assert!(cluster.voter(deposed).propose("stale".into(), 6 * DEFAULT_TIMEOUT).is_err());

    cluster.start(whole);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn four_of_five_strict_voters_outvote_a_wrong_disk() {
    let mut cluster = strict(stopped(5));
    commit_and_roll_back(&mut cluster, &[1, 2, 3]);
    start_after_a_reboot(&mut cluster, &[1, 4, 5]);
    assert_waits(&cluster, 1, REMEDY);
    cluster.start(3);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn four_of_five_strict_voters_do_without_their_leader() {
    let mut cluster = strict(with_a_command(5));
    let leader = cluster.leader();
    cluster.running.clear();
    let others: Vec<_> = (1..=5).filter(|&id| id != leader).collect();
    start_after_a_reboot(&mut cluster, &others);
    cluster.assert_all_have(&["a"]);
    cluster.await_admissions();
}

#[test]
fn a_reboot_of_all_voters_needs_no_operator_and_is_no_restore() {
    for ids in [&[1][..], &[1, 2], &[1, 2, 3]] {
        let mut cluster = stopped(ids.len() as u64);
        start_after_a_reboot(&mut cluster, ids);
        cluster.await_admissions();
        assert!(ids.iter().all(|&id| !cluster.voter(id).quorum.was_restored()));

        cluster.running.clear();
        // The voters have notes again, so after a restart without a reboot any majority will do.
        ids[..=ids.len() / 2].iter().for_each(|&id| cluster.start(id));
        cluster.assert_all_have(&["a"]);
    }
}

#[test]
fn an_operator_goes_on_with_a_bare_majority_by_dropping_the_setting() {
    let mut cluster = strict(stopped(3));
    start_after_a_reboot(&mut cluster, &[2]);
    cluster.start(3);
    assert_waits(&cluster, 2, REMEDY);

    cluster.kill(2);
    cluster.configs.get_mut(&2).unwrap().is_strict = false;
    cluster.start(2);
    cluster.assert_all_have(&["a"]);
}

#[test]
fn rebooted_voters_stop_waiting_for_an_uncommitted_entry_that_is_gone() {
    let mut cluster = strict(with_a_command(3));
    let [holder, one, other] = cluster.roles();
    // Only the leader runs, so only it gets the next entry.
    cluster.running.retain(|&id, _| id == holder);
    assert!(cluster.voter(holder).propose("uncommitted".into(), DEFAULT_TIMEOUT).is_err());
    cluster.kill(holder);

    // The holder responds, so the others wait to get its entry. But it reaches nobody, and so is
    // not elected.
    let config = cluster.configs[&holder].clone();
    let nowhere = cluster.reserve_address();
    for address in cluster.configs.get_mut(&holder).unwrap().voters.values_mut() {
        address.clone_from(&nowhere);
    }
    start_after_a_reboot(&mut cluster, &[holder, one, other]);
    for id in [one, other] {
        assert_waits(&cluster, id, "waits for a leader");
    }

    // Now nobody has that entry any more, and the others must give it up.
    cluster.wipe(holder);
    cluster.configs.insert(holder, config);
    cluster.start(holder);
    cluster.assert_all_have(&["a"]);
}
