//! What the leader has heard.

use std::time::Instant;

use crate::agreement::TIMEOUT;
use crate::cluster::{Cluster, LONG, until};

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
    assert!(cluster.commands(leader).is_empty());
}

#[test]
fn a_closed_port_is_refused_until_its_voter_is_back() {
    let mut cluster = Cluster::started(3, TIMEOUT);
    let refused = |cluster: &Cluster| -> Vec<u64> {
        let heard = cluster.voter(cluster.leader()).heard().unwrap();
        heard.into_iter().filter(|(_, it)| it.is_refused).map(|(id, _)| id).collect()
    };
    let [leader, follower, _] = cluster.roles();
    cluster.kill(follower);
    until("the refusal", || (refused(&cluster) == [follower]).then_some(()));
    cluster.start(follower);
    cluster.voter(follower).heartbeat(LONG).unwrap();
    assert_eq!(refused(&cluster), [0; 0]);

    let killed = Instant::now();
    cluster.kill(leader);
    assert_eq!(refused(&cluster), [leader]);
    let heard = cluster.voter(cluster.leader()).heard().unwrap();
    assert!(heard.values().all(|it| it.silence < killed.elapsed()), "{heard:?}");
}
