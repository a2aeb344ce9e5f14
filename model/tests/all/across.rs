//! A search on several machines finds what a local one finds.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use klog_model::Protocol;
use klog_search::across::Peers;
use klog_search::scenario;
use klog_search::system::System;
use klog_search::{Engine, Goal, Limits, SearchResult, search};
use klog_trace::bounds::Bounds;
use levelwise_timely::{Cluster, ClusterConfig, Hosts};

fn lengths(found: &SearchResult) -> Vec<(Goal, usize)> {
    found.paths.iter().map(|(goal, path)| (*goal, path.len())).collect()
}

fn summary(found: &SearchResult) -> impl PartialEq + std::fmt::Debug + use<> {
    let figures = &found.figures;
    (
        (figures.unique, figures.generated, figures.depth, figures.bound, figures.left),
        (figures.actions.clone(), found.outside_claim, lengths(found), found.unled.clone()),
    )
}

/// Reserves a free port with an idle connection. While that is open, the system assigns the
/// port to no other socket, but a listener can still bind it by number.
fn reserve_port() -> (SocketAddr, [TcpStream; 2]) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("the listener is bound");
    let client = TcpStream::connect(address).expect("the listener is open");
    (address, [client, listener.accept().expect("the client has connected").0])
}

/// Runs one search in two connected processes, and returns the result of each.
fn search_distributed(
    protocol: &Protocol,
    bounds: &Bounds,
    goal: Option<Goal>,
) -> Vec<SearchResult> {
    let ports = [reserve_port(), reserve_port()];
    let [(one, _), (other, _)] = &ports;
    let hosts = Hosts::read(&format!("{one}\n{other}\n")).expect("good addresses");

    let search_in = |process| {
        // These are the timeouts for connecting and for a silent peer. The processes accept each
        // other only if they describe their search by the same `question`.
        let wait = Duration::from_secs(20);
        let patience = Duration::from_secs(10);
        let question = "the same";
        let config = ClusterConfig { hosts: &hosts, process, workers: 1, question, wait, patience };
        let met = Peers::with(Cluster::connect(&config).expect("the processes connect"));
        let system = Arc::new(System::new(protocol.clone(), bounds.clone()));
        search(&system, goal, &Limits { met, engine: Engine::Timely, ..Limits::default() })
    };
    thread::scope(|scope| {
        let other = scope.spawn(|| search_in(1));
        vec![search_in(0), other.join().expect("no panic")]
    })
}

#[test]
#[ignore = "slow"]
fn a_distributed_search_matches_a_local_one() {
    let setup = |scenario: &str, version: &str| {
        let bounds = scenario::by_name(scenario).expect("a scenario").bounds;
        (Protocol::by_name(version).expect("a protocol version"), bounds)
    };
    let loss = Goal::of("committed-survives");
    // Each case has a scenario, a version of the protocol, and the goal.
    let cases = [
        (setup("fast-failover", "kafka-0.11"), None),
        (setup("fast-failover", "klog"), None),
        (setup("one-crash", "kafka-0.10"), loss),
    ];
    for ((protocol, bounds), goal) in cases {
        let system = Arc::new(System::new(protocol.clone(), bounds.clone()));
        let local = search(&system, goal, &Limits::default());
        assert!(local.figures.unique > 1000);
        for found in search_distributed(&protocol, &bounds, goal) {
            assert_eq!(summary(&found), summary(&local), "{}", protocol.name);
        }
    }
}
