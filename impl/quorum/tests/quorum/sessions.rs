//! Heartbeats and sessions, as the leader tracks them.

use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use crate::agreement::TIMEOUT;
use crate::cluster::{Cluster, LONG, SHORT, until};

/// The default election timeout of a broker.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_millis(500);

#[test]
fn only_the_leader_hears_and_a_heartbeat_ends_the_silence_of_its_sender() {
    let cluster = Cluster::started(3, TIMEOUT);
    let [leader, follower, silent] = cluster.roles();
    for id in [follower, leader] {
        cluster.voter(id).heartbeat(LONG).unwrap();
        let heard = cluster.voter(leader).heard().unwrap();
        assert!(heard[&id].silence < heard[&silent].silence, "{heard:?}");
    }
    assert_eq!(cluster.voter(follower).heard(), None);
    assert_eq!(cluster.commands(leader), [""; 0]);
}

#[test]
fn a_closed_port_is_refused_until_its_voter_is_back() {
    let mut cluster = Cluster::started(3, TIMEOUT);
    let refused = |cluster: &Cluster| -> Vec<u64> {
        let heard = cluster.voter(cluster.leader()).heard().unwrap();
        heard.into_iter().filter(|(_, session)| session.is_refused).map(|(id, _)| id).collect()
    };

    let [leader, follower, _] = cluster.roles();
    cluster.kill(follower);
    until("the refusal", || (refused(&cluster) == [follower]).then_some(()));
    cluster.start(follower);
    cluster.voter(follower).heartbeat(LONG).unwrap();
    assert_eq!(refused(&cluster), Vec::<u64>::new());

    // The next leader notices the closed port too, and counts every silence from its own election.
    let killed = Instant::now();
    cluster.kill(leader);
    assert_eq!(refused(&cluster), [leader]);
    let heard = cluster.voter(cluster.leader()).heard().unwrap();
    assert!(heard.values().all(|session| session.silence < killed.elapsed()), "{heard:?}");
}

/// Stalls any connection that carries more than `chunk_limit` bytes at once to one follower, and
/// commits a 2,000-byte command. Checks that the follower's heartbeats fail with the `expected`
/// reason.
fn heartbeats_do_not_count_behind(chunk_limit: usize, expected: &str) {
    let (cluster, [leader, other, behind]) = Cluster::relayed(DEFAULT_TIMEOUT);
    cluster.voter(behind).heartbeat(LONG).unwrap();
    cluster.chunk_limits[&behind].store(chunk_limit, SeqCst);
    cluster.propose(leader, &format!("b\n{}", "x".repeat(2000)));
    let why = format!("the heartbeats of voter {behind} do not count: {expected}");
    until(&why, || {
        cluster.voter(behind).heartbeat(SHORT).err().filter(|error| error.0.contains(&why))
    });

    // While its heartbeats are rejected, its silence grows. That of the other follower does not.
    let refused_at = Instant::now();
    assert!(cluster.voter(behind).heartbeat(3 * DEFAULT_TIMEOUT).is_err());
    cluster.voter(other).heartbeat(LONG).unwrap();
    let waited = refused_at.elapsed();
    let heard = until("the sessions", || cluster.voter(leader).heard());
    assert!(heard[&behind].silence >= waited && heard[&other].silence < waited, "{heard:?}");

    // Once the entries get through, its heartbeats count again.
    cluster.chunk_limits[&behind].store(usize::MAX, SeqCst);
    cluster.voter(behind).heartbeat(LONG).unwrap();
    cluster.assert_all_have(&["a", "b"]);
}

#[test]
fn the_heartbeats_of_a_voter_that_the_leader_cannot_reach_do_not_count() {
    heartbeats_do_not_count_behind(0, "it does not answer the leader");
}

#[test]
fn the_heartbeats_of_a_voter_that_answers_but_gets_no_entries_do_not_count() {
    heartbeats_do_not_count_behind(1000, "it lags");
}

#[test]
fn a_leader_that_its_followers_cannot_reach_hands_over() {
    let (cluster, [deaf, one, other]) = Cluster::relayed(DEFAULT_TIMEOUT);
    cluster.chunk_limits[&deaf].store(0, SeqCst);
    for id in [one, other] {
        cluster.voter(id).heartbeat(LONG).unwrap();
    }
    cluster.propose(one, "b");
    until("its last heartbeat", || cluster.voter(deaf).heartbeat(SHORT).err());
    cluster.chunk_limits[&deaf].store(usize::MAX, SeqCst);
    cluster.voter(deaf).heartbeat(LONG).unwrap();
    cluster.assert_all_have(&["a", "b"]);
}
