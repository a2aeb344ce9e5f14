//! `klog cluster`, as a user runs it: kill -9, SIGSTOP, Ctrl-C and a second start.

use std::path::Path;

use klog::types::ErrorCode;
pub use klog_support::process::{Broker, start_cluster as start};
use rustix::process::Signal;
use tempfile::tempdir;

use crate::support::{
    ACKS_ALL, Client, EXIT_USAGE, Process, eventually, klog, signal, suspend, thread_states,
};

/// Waits for a broker to exit, and restarts it with the command that the cluster prints.
pub fn restart(dir: &Path, cluster: &mut Process) -> Process {
    let line = cluster.line("exited");

    // The command is between backticks, and its first word is the program.
    let command = line.split('`').nth(1).unwrap();
    let arguments: Vec<_> = command.split(' ').skip(1).collect();
    Process::start(dir, &arguments)
}

/// Kills all brokers at once. They are paused first, so that none sees another one die.
pub fn kill_all(cluster: &mut Process, brokers: &[Broker]) {
    for broker in brokers {
        suspend(broker.pid);
    }
    for broker in brokers {
        signal(broker.pid, Signal::KILL);
    }
    cluster.wait();
}

/// Produces a value, and returns the index of the broker that acknowledged it.
pub fn produce(brokers: &[Broker], value: &str) -> usize {
    let acknowledges = |broker: &Broker| Client::to(&broker.address).produce(0, value).is_ok();
    eventually("a leader acknowledges", || brokers.iter().position(acknowledges))
}

/// Waits until each broker's process is gone or a zombie.
fn await_exit(brokers: &[Broker]) {
    let has_exited = |broker: &Broker| thread_states(broker.pid).iter().all(|&state| state == 'Z');
    eventually("no broker outlives its cluster", || brokers.iter().all(has_exited).then_some(()));
}

/// Waits until one of the brokers serves at least `count` values, and returns them.
pub fn consume(brokers: &[Broker], count: usize) -> Vec<String> {
    let values_from = |broker: &Broker| {
        Client::to(&broker.address).consume().ok().filter(|values| values.len() >= count)
    };
    let mut values = eventually("a leader serves all", || brokers.iter().find_map(values_from));
    // A record may have been appended twice if its produce request was retried.
    values.dedup();
    values
}

#[test]
fn records_survive_a_killed_leader_and_a_restart_of_all() {
    let dir = tempdir().unwrap();
    // The session never expires, so only a refused connection can reveal the kill.
    let (mut cluster, mut brokers) = start(dir.path(), &["broker.session.timeout.ms=900000"]);

    // Kill the leader. Another broker takes over.
    let leader = produce(&brokers, "one");
    let killed = brokers.remove(leader);
    signal(killed.pid, Signal::KILL);
    produce(&brokers, "two");

    // The killed broker returns on its old address, and catches up.
    let mut restarted = restart(dir.path(), &mut cluster);
    assert_eq!(
        restarted.line("serves"),
        format!("broker {} serves {}", leader + 1, killed.address)
    );
    let segment = |id| {
        std::fs::read(dir.path().join(format!("klog-data/broker-{id}/orders-0/{:020}.log", 0))).ok()
    };
    eventually("all have one log", || {
        (segment(1) == segment(2) && segment(2) == segment(3)).then_some(())
    });

    // A second cluster cannot use the same folder.
    let (code, _, second) = klog(dir.path(), &["cluster", "--port", "0"]);
    assert_eq!(
        (code, &*second),
        (EXIT_USAGE, "klog: a cluster is using klog-data; name another --dir\n")
    );

    // Ctrl-C shuts every broker down cleanly.
    assert_eq!(restarted.interrupt(), Some(0));
    assert_eq!(cluster.interrupt(), Some(0));
    for id in 1..=3 {
        assert!(
            dir.path().join(format!("klog-data/broker-{id}/.kafka_cleanshutdown")).exists(),
            "{id}"
        );
    }

    // The records survive the restart. If the cluster's process is killed, its brokers exit too.
    let (mut cluster, brokers) = start(dir.path(), &[]);
    assert_eq!(consume(&brokers, 2), ["one", "two"]);
    cluster.child.kill().unwrap();
    await_exit(&brokers);
}

#[test]
fn a_produce_times_out_until_the_lag_check_drops_a_stopped_follower() {
    let dir = tempdir().unwrap();
    let settings = ["replica.lag.time.max.ms=1500", "broker.session.timeout.ms=900000"];
    let (cluster, brokers) = start(dir.path(), &settings);
    let leader = produce(&brokers, "one");
    let mut client = Client::to(&brokers[leader].address);
    let follower = brokers[(leader + 1) % 3].pid;

    // The paused follower holds up both produces. The first times out after 50 ms. The second
    // outlasts the 1.5 s after which the follower leaves the ISR, and gets offset 2.
    suspend(follower);
    client.send_produce(ACKS_ALL, 50, &[0], "two");
    client.send_produce(ACKS_ALL, 50_000, &[0], "three");
    let first = client.produced();
    let second = client.produced();
    signal(follower, Signal::CONT);

    assert_eq!((first, second), (vec![Err(ErrorCode::RequestTimedOut)], vec![Ok(2)]));
    assert_eq!(cluster.interrupt(), Some(0));
}

#[test]
fn a_stopped_leader_loses_its_session_and_rejoins() {
    let dir = tempdir().unwrap();
    let settings = ["broker.session.timeout.ms=1000", "broker.heartbeat.interval.ms=100"];
    let (cluster, mut brokers) = start(dir.path(), &settings);
    let stopped = brokers.remove(produce(&brokers, "one"));
    let stopped_pid = stopped.pid;
    suspend(stopped_pid);
    let new_leader = produce(&brokers, "two");
    signal(stopped_pid, Signal::CONT);

    // Kill the new leader's follower, which is the other of the two brokers in the list. With min
    // ISR 2, the next produce succeeds only if the paused broker has rejoined the ISR.
    let follower_pid = brokers.remove(1 - new_leader).pid;
    signal(follower_pid, Signal::KILL);
    brokers.push(stopped);
    produce(&brokers, "three");
    assert_eq!(consume(&brokers, 3), ["one", "two", "three"]);
    cluster.interrupt();
}

#[test]
fn a_broker_without_its_folder_gets_its_records_back() {
    let dir = tempdir().unwrap();
    let (cluster, brokers) = start(dir.path(), &[]);
    produce(&brokers, "one");
    assert_eq!(cluster.interrupt(), Some(0));

    let folder = dir.path().join("klog-data/broker-3");
    std::fs::remove_dir_all(&folder).unwrap();
    let (cluster, brokers) = start(dir.path(), &[]);
    assert_eq!(consume(&brokers, 1), ["one"]);
    let segment = folder.join(format!("orders-0/{:020}.log", 0));
    eventually("it has copied them", || segment.metadata().ok().filter(|file| file.len() > 0));
    cluster.interrupt();
}

#[test]
fn a_test_that_drops_its_cluster_leaves_no_broker_not_even_a_paused_one() {
    let dir = tempdir().unwrap();
    let (cluster, brokers) = start(dir.path(), &[]);
    suspend(brokers[2].pid);
    drop(cluster);
    await_exit(&brokers);
    assert!(!dir.path().join("klog-data/broker-1/.kafka_cleanshutdown").exists());
}
