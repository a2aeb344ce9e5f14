//! Elections and replication.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use std::{fs, thread};

use crate::cluster::{Cluster, LONG, NEVER, SHORT, until};

/// An election timeout short enough to wait for, and long enough not to disturb other tests.
pub const TIMEOUT: Duration = Duration::from_secs(2);

#[test]
fn three_voters_agree_on_the_commands_of_many_threads() {
    let cluster = Cluster::started(3, TIMEOUT);
    // Each of 120 threads proposes its own number, and the voters take turns in receiving them.
    let propose = |number: u64| {
        let committed = cluster.voter(number % 3 + 1).propose(number.to_string().into(), LONG);
        let committed = committed.unwrap();
        // The reply is the length of the list after the command.
        let list_length: usize = str::from_utf8(&committed.reply).unwrap().parse().unwrap();
        (committed.index, list_length, number.to_string())
    };

    let mut results: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..120).map(|number| scope.spawn(move || propose(number))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });

    // In the order of their log indexes, each command has made the list one longer.
    results.sort();
    assert!(results.iter().map(|&(_, list_length, _)| list_length).eq(1..=120));
    cluster.assert_all_have(&results.iter().map(|(_, _, command)| command).collect::<Vec<_>>());
}

#[test]
fn any_majority_resumes_the_quorum() {
    for [first, second, late] in [[3, 2, 1], [1, 3, 2]] {
        let mut cluster = Cluster::started(3, TIMEOUT);
        cluster.running.clear();
        cluster.start(first);
        cluster.start(second);
        cluster.propose(first, "a");

        let leader = cluster.leader();
        cluster.start(late);
        cluster.propose(late, "b");
        cluster.assert_all_have(&["a", "b"]);
        assert_eq!(cluster.leader(), leader);
    }
}

#[test]
fn a_killed_leader_is_replaced_without_the_timeout() {
    let mut cluster = Cluster::started(3, NEVER);
    cluster.propose(1, "a");
    cluster.assert_all_have(&["a"]);

    let [leader, follower, _] = cluster.roles();
    cluster.kill(leader);
    cluster.leader();
    cluster.propose(follower, "b");

    cluster.start(leader);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn a_leader_that_shuts_down_hands_over_and_frees_port_and_folder() {
    let mut cluster = Cluster::new(3, NEVER);
    // A refused connection would also start an election. Relays accept every connection, so the
    // leadership transfer remains as the only cause.
    cluster.add_relays();
    (1..=3).for_each(|id| cluster.start(id));
    cluster.propose(1, "a");

    let [leader, follower, _] = cluster.roles();
    let (old, _) = cluster.running.remove(&leader).unwrap();
    old.shut_down();
    assert_eq!((old.leader(), old.failure()), (None, None));
    assert!(old.propose("late".into(), LONG).unwrap_err().0.contains("has stopped"));

    cluster.leader();
    cluster.propose(follower, "b");
    cluster.start(leader);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn a_minority_commits_nothing() {
    let mut cluster = Cluster::started(5, TIMEOUT);
    cluster.running.clear();
    cluster.start(1);
    cluster.start(2);

    let why = cluster.voter(1).propose("lost".into(), SHORT).unwrap_err().0;
    assert!(why.contains(" in 200 ms; "), "{why}");
    assert!(cluster.voter(2).heartbeat(SHORT).is_err());

    cluster.start(5);
    cluster.propose(2, "a");
    cluster.assert_all_have(&["a"]);
}

#[test]
fn a_leader_that_is_cut_off_commits_nothing_and_loses_its_tail() {
    let mut cluster = Cluster::new(3, Duration::from_millis(500));
    // Setting a voter's flag drops all of its traffic.
    let cuts = cluster.add_relays();
    (1..=3).for_each(|id| cluster.start(id));
    cluster.propose(1, "a");
    let [old, follower, _] = cluster.roles();

    // The old leader appends a command that it cannot commit, and stops counting as confirmed.
    cuts[&old].store(true, SeqCst);
    assert!(cluster.voter(old).propose("lost".into(), SHORT).is_err());
    until("the lease's end", || cluster.voter(old).heard().is_none().then_some(()));
    assert!(cluster.voter(old).heartbeat(SHORT).is_err());

    // The others elect a new leader, which knows that the old one has not closed its port.
    let heard = until("a leader", || cluster.running.values().find_map(|(voter, _)| voter.heard()));
    assert!(!heard[&old].is_refused, "silence is no refusal");
    cluster.voter(follower).heartbeat(LONG).unwrap();
    cluster.propose(follower, "b");

    // Once it is reachable again, the old leader replaces "lost" with "b".
    cuts[&old].store(false, SeqCst);
    cluster.assert_all_have(&["a", "b"]);

    // The truncation must survive a restart.
    cluster.kill(old);
    cluster.start(old);
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn all_voters_restart_from_their_logs_at_other_addresses() {
    let mut cluster = Cluster::started(3, TIMEOUT);
    cluster.propose(1, "a");
    cluster.propose(2, "b");
    cluster.running.clear();

    let addresses = [1, 2, 3].map(|id| (id, cluster.reserve_address()));
    for config in cluster.configs.values_mut() {
        config.voters = addresses.clone().into();
        config.listen.clone_from(&config.voters[&config.id]);
    }

    (1..=3).rev().for_each(|id| cluster.start(id));
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn a_voter_with_an_empty_folder_catches_up() {
    let mut cluster = Cluster::started(3, TIMEOUT);
    cluster.propose(1, "a");
    // These are positions in the result of `roles`.
    let [leader, follower] = [0, 1];
    for role in [follower, leader] {
        cluster.assert_all_have(&["a"]);
        let id = cluster.roles()[role];
        cluster.wipe(id);
        cluster.start(id);
    }
    cluster.assert_all_have(&["a"]);
}

#[test]
fn a_lagging_voter_gets_a_snapshot_and_all_restart_from_theirs() {
    let mut cluster = Cluster::started(3, TIMEOUT);
    let [leader, _, lagging] = cluster.roles();
    cluster.kill(lagging);

    // These are 2,050 commands, and a voter takes a snapshot after 2,000 entries.
    thread::scope(|scope| {
        for thread in 0..50 {
            let cluster = &cluster;
            scope.spawn(move || {
                (0..41).for_each(|n| cluster.propose(leader, &format!("{thread} {n}")));
            });
        }
    });

    // The leader then purges its log, whose file becomes small again.
    let commands = cluster.commands(leader);
    let log = cluster.file(leader, "log");
    until("the purge", || (fs::metadata(&log).unwrap().len() < 40_000).then_some(()));

    // The entries that the lagging voter lacks are gone, so it gets the snapshot.
    cluster.start(lagging);
    cluster.assert_all_have(&commands);
    assert!(cluster.has_read_snapshot(lagging) && !cluster.has_read_snapshot(leader));

    cluster.running.clear();
    (1..=3).for_each(|id| cluster.start(id));
    assert!((1..=3).all(|id| cluster.has_read_snapshot(id)));
    cluster.assert_all_have(&commands);
}
