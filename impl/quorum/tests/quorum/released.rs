//! The messages that the releases `159bd1e` and `0f2bed2` send and expect, as literal JSON.
//!
//! The test plays voter 2 against a real voter 1. The field names are those of openraft, where an
//! entry's `leader_id` is its term, and a vote is `committed` once its candidate has won.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::cluster::{Cluster, LONG, NEVER};
use crate::port::frame_with;

/// Sends a message with a payload, and returns the response without its payload.
fn exchange(mut stream: &TcpStream, message: &Value, payload: &[u8]) -> Value {
    stream.write_all(&frame_with(&message.to_string(), payload)).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    let (length, rest) = response.split_first_chunk().unwrap();
    serde_json::from_slice(&rest[..u64::from_be_bytes(*length) as usize]).unwrap()
}

fn vote(term: u64, committed: bool) -> Value {
    json!({"leader_id": {"term": term, "voted_for": 2}, "committed": committed})
}

fn entry(term: u64, index: u64) -> Value {
    json!({"leader_id": term, "index": index})
}

#[test]
fn a_voter_speaks_as_the_releases_do() {
    let mut cluster = Cluster::started(3, NEVER);
    cluster.running.retain(|id, _| *id == 1);
    let stream = TcpStream::connect(&cluster.configs[&1].listen).unwrap();
    stream.set_read_timeout(Some(LONG)).unwrap();
    let ask = |message: Value| exchange(&stream, &message, &[]);

    // A connection begins with a hello.
    let hello = json!({"version": 1, "from": 2, "to": 1, "voters": [1, 2, 3]});
    assert_eq!(ask(hello), json!({"Ok": null}));

    // As the leader of term 50, send a snapshot up to entry 60. Its membership is from entry 40,
    // and its payload is the state machine's list of commands.
    let nodes = json!({"1": {"address": "", "has_joined": false}, "2": {}, "3": {}});
    let members =
        json!({"log_id": entry(50, 40), "membership": {"configs": [[1, 2, 3]], "nodes": nodes}});
    let head = json!({"last_log_id": entry(50, 60), "last_membership": members, "snapshot_id": ""});
    let installed = exchange(&stream, &json!({"Snapshot": [vote(50, true), head]}), b"a");
    assert_eq!(installed, json!({"Snapshot": {"vote": vote(50, true)}}));
    assert_eq!(cluster.commands(1), ["a"]);

    // An append succeeds after that entry, conflicts after a later one, and fails in an older term.
    let append = |term, previous| {
        ask(json!({"Append": {"vote": vote(term, true), "previous": previous, "committed": null}}))
    };
    assert_eq!(append(50, entry(50, 60)), json!({"Append": "Success"}));
    assert_eq!(append(50, entry(50, 61)), json!({"Append": "Conflict"}));
    assert_eq!(append(49, entry(49, 61)), json!({"Append": {"HigherVote": vote(50, true)}}));

    // Announce a transfer of the leadership, and then get a vote for the next term.
    let transfer = json!({"from_leader": vote(50, true), "to_node_id": 3, "last_log_id": null});
    assert_eq!(ask(json!({"Transfer": transfer})), json!({"Transfer": {"Ok": null}}));
    let last = entry(50, 60);
    let request =
        json!({"vote": vote(51, false), "last_log_id": last, "leadership_transfer": true});
    let granted = json!({"vote": vote(51, false), "vote_granted": true, "last_log_id": last});
    assert_eq!(ask(json!({"Vote": request})), json!({"Vote": granted}));

    // The snapshot's file has the membership in the same form as the message.
    let stored = std::fs::read(cluster.file(1, "snapshot")).unwrap();
    let start =
        r#"{"log_id":{"leader_id":50,"index":40},"membership":{"configs":[[1,2,3]],"nodes""#;
    assert!(String::from_utf8_lossy(&stored).contains(start));
}
