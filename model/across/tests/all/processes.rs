//! Clusters on loopback. Each process is simulated by a thread with its own space.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use levelwise::{Bound, Limits, Until};
use levelwise_timely::{
    Cluster, ClusterConfig, ConnectError, Failure, Hosts, Outcome, SearchOptions, search,
};

use crate::stairs::Stairs;
use crate::workers::{INVARIANT, engine_summary, summary};

/// Returns an address for each process, and idle connections that reserve the ports.
///
/// The operating system does not hand out a port as free while a connection uses it. A process can
/// still bind that port explicitly.
fn hosts(processes: usize) -> (Hosts, Vec<TcpStream>) {
    let mut lines = Vec::new();
    let mut reservations = Vec::new();
    for _ in 0..processes {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        reservations.push(TcpStream::connect(address).expect("a listener"));
        reservations.push(listener.accept().expect("a connection").0);
        lines.push(address.to_string());
    }
    (Hosts::read(&lines.join("\n")).expect("good addresses"), reservations)
}

/// The usual settings of a process. `wait` is the timeout for connecting, and `patience` that for a
/// silent peer.
fn config(hosts: &Hosts, process: usize) -> ClusterConfig<'_> {
    let wait = Duration::from_secs(20);
    let patience = Duration::from_secs(10);
    ClusterConfig { hosts, process, workers: 2, question: "stairs", wait, patience }
}

/// Connects this many processes, and runs `act` in each with its index and cluster.
fn in_each_process<T: Send>(processes: usize, act: impl Fn(usize, Cluster) -> T + Sync) -> Vec<T> {
    let (hosts, _reservations) = hosts(processes);
    thread::scope(|scope| {
        let process = |n| {
            let (hosts, act) = (&hosts, &act);
            scope.spawn(move || act(n, Cluster::connect(&config(hosts, n)).expect("they connect")))
        };
        let all: Vec<_> = (0..processes).map(process).collect();
        all.into_iter().map(|process| process.join().expect("no panic")).collect()
    })
}

/// Returns an action for [`in_each_process`] that searches, and replays each path that it finds.
fn search_and_verify(options: &SearchOptions) -> impl Fn(usize, Cluster) -> Outcome + Sync {
    let options = options.clone();
    move |_, cluster| {
        let space = Arc::new(Stairs::small().space());
        let outcome = search(&space, cluster, &options);
        outcome.verify(&*space).expect("each path leads to its goal");
        outcome
    }
}

#[test]
fn two_and_three_processes_find_what_the_engine_finds() {
    let first_goal_only =
        SearchOptions { goals: INVARIANT, until: Until::AllHit, ..SearchOptions::default() };
    let limits = Limits { depth: Some(4), ..Limits::default() };
    let shallow = SearchOptions { limits, ..SearchOptions::default() };
    for options in [SearchOptions::default(), first_goal_only, shallow] {
        let space = Arc::new(Stairs::small().space());
        let expected = engine_summary(&space, &options);
        let local = search(&space, Cluster::local(1), &options);
        for processes in [2, 3] {
            for outcome in in_each_process(processes, search_and_verify(&options)) {
                assert_eq!(summary(&outcome), expected);
                assert_eq!((&outcome.trouble, &outcome.goals), (&None, &local.goals));
            }
        }
    }
}

/// When a process leaves, all others notice and report an incomplete search.
#[test]
fn a_process_that_leaves_ends_the_search_of_all() {
    for processes in [2, 3] {
        // Process 1 leaves by dropping its connections before it searches. The others search.
        let act = |n: usize, cluster: Cluster| match n {
            1 => {
                drop(cluster);
                None
            }
            _ => Some(search_and_verify(&SearchOptions::default())(n, cluster)),
        };
        for outcome in in_each_process(processes, act).into_iter().flatten() {
            assert_eq!(outcome.bound(), Some(Bound::Worker));
            let trouble = outcome.trouble.expect("trouble");
            let noticed = matches!(trouble, Failure::GaveUp { .. } | Failure::Lost { .. });
            assert!(noticed, "{trouble}");
        }
    }
}

#[test]
fn an_unreachable_process_is_named() {
    let (hosts, _reservations) = hosts(2);
    // Each process is started alone. Process 0 waits to be called, and process 1 calls in vain.
    for (process, other) in [(0, 1), (1, 0)] {
        let wait = Duration::from_millis(100);
        let result = Cluster::connect(&ClusterConfig { wait, ..config(&hosts, process) });
        let error = result.err().expect("nobody is there");
        assert!(matches!(&error, ConnectError::NotThere { process, .. } if *process == other));
        let text = error.to_string();
        let address = hosts.address(other);
        let prefix = format!("process {other} ({address}) was not reached within 0 s: ");
        assert!(text.starts_with(&prefix) && text.contains("; start it"), "{text}");
    }

    let out_of_range = Cluster::connect(&config(&hosts, 2)).err().map(|error| error.to_string());
    assert_eq!(
        out_of_range.as_deref(),
        Some("there is no process 2: the hosts file has 2, counted from 0")
    );
}

#[test]
fn processes_with_different_settings_reject_each_other() {
    let (hosts, _reservations) = hosts(2);
    let connect_error = |n, workers, question: &'static str| {
        let config = ClusterConfig { workers, question, ..config(&hosts, n) };
        Cluster::connect(&config).err().map_or_default(|error| error.to_string())
    };
    // Process 0 has the usual settings, and process 1 the given ones.
    let errors_of_both = |workers, question: &'static str| {
        thread::scope(|scope| {
            let one = scope.spawn(|| connect_error(1, workers, question));
            [connect_error(0, 2, "stairs"), one.join().expect("no panic")]
        })
    };

    for text in errors_of_both(2, "ladders") {
        assert!(text.contains("differs in its question: `"), "{text}");
        assert!(text.contains(": ladders`") && text.contains(": stairs`"), "{text}");
        assert!(text.ends_with("; start all processes with the same flags"), "{text}");
    }
    for text in errors_of_both(3, "stairs") {
        assert!(text.contains("differs in its number of workers: "), "{text}");
    }
}

#[test]
fn a_connection_with_another_protocol_is_dropped() {
    let (hosts, _reservations) = hosts(2);
    let outcomes = thread::scope(|scope| {
        let first = scope.spawn(|| Cluster::connect(&config(&hosts, 0)).map(run));
        // Retry until process 0 listens.
        let attempts = std::iter::repeat_with(|| TcpStream::connect(hosts.address(0)));
        let foreign = attempts.take_while(|_| !first.is_finished()).find_map(Result::ok);
        let foreign = foreign.expect("process 0 listens");
        (&foreign).write_all(b"GET / HTTP/1.1\r\n\r\n").expect("an open connection");

        // Process 0 drops that connection, and still accepts the real process 1.
        let second = Cluster::connect(&config(&hosts, 1)).map(run);
        [first.join().expect("no panic"), second]
    });
    for outcome in outcomes {
        assert!(outcome.is_ok_and(|outcome| outcome.exhausted()));
    }
}

fn run(cluster: Cluster) -> Outcome {
    search_and_verify(&SearchOptions::default())(0, cluster)
}
