//! Malformed input and misconfigured peers on a voter's port.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};

use crate::agreement::TIMEOUT;
use crate::cluster::{Cluster, LONG, SHORT, until};

pub fn frame_with(json: &str, payload: &[u8]) -> Vec<u8> {
    let frame_length = (8 + json.len() + payload.len()) as u32;
    let json_length = json.len() as u64;
    [&frame_length.to_be_bytes()[..], &json_length.to_be_bytes(), json.as_bytes(), payload].concat()
}

fn frame(json: &str) -> Vec<u8> {
    frame_with(json, &[])
}

/// Returns what the voter sends before it closes the connection.
fn read_until_closed(mut stream: &TcpStream) -> String {
    let mut said = Vec::new();
    if let Err(error) = stream.read_to_end(&mut said) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    String::from_utf8_lossy(&said).into()
}

#[test]
fn garbage_closes_its_connection_and_harms_nothing() {
    let cluster = Cluster::started(3, TIMEOUT);
    let [leader, follower, _] = cluster.roles();
    let send = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(&cluster.configs[&leader].listen).unwrap();
        // Set the timeout first, because macOS cannot set options on a socket that has been reset.
        stream.set_read_timeout(Some(LONG)).unwrap();
        stream.write_all(bytes).unwrap();
        stream
    };

    // Garbage closes its connection, both in place of the hello and after it. It is another
    // protocol, a huge frame, an empty frame, broken JSON, and JSON of the wrong shape.
    let hello = format!(r#"{{"version":1,"from":{follower},"to":{leader},"voters":[1,2,3]}}"#);
    let hello = frame(&hello);
    let garbage: [&[u8]; 5] =
        [b"GET / HTTP/1.1\r\n\r\n", &[0x7f, 0xff, 0xff, 0xff], &[0; 4], &frame("{"), &frame("[]")];
    for bytes in garbage {
        assert_eq!(read_until_closed(&send(bytes)), "");
        read_until_closed(&send(&[&hello, bytes].concat()));
    }

    // Unfinished messages block nobody: `half` stops within a request, and the `idle` ones within
    // their hello. The voter keeps at most 64 connections without a hello, and closes the oldest.
    let half = send(&[&hello, &frame(r#""Propose""#)[..15]].concat());
    let idle: Vec<_> = (0..100).map(|_| send(&hello[..9])).collect();
    cluster.propose(follower, "a");
    assert_eq!(read_until_closed(&idle[0]), "");

    // The unfinished request gets no response, so the one to the hello is the last.
    half.shutdown(Shutdown::Write).unwrap();
    assert!(read_until_closed(&half).ends_with(r#"{"Ok":null}"#));

    cluster.assert_all_have(&["a"]);
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn voters_that_disagree_on_who_is_who_do_not_talk() {
    let mut cluster = Cluster::new(3, TIMEOUT);
    // Voter 1 takes voter 2's address for that of voter 3 too, and voter 2 knows of no voter 3.
    let second = cluster.configs[&2].listen.clone();
    cluster.configs.get_mut(&1).unwrap().voters.insert(3, second);
    cluster.configs.get_mut(&2).unwrap().voters.remove(&3);
    cluster.start(1);
    cluster.start(2);

    for refusal in ["it is voter 2 of {1, 2}, not 2 of {1, 2, 3}", "not 3 of {1, 2, 3}"] {
        until(refusal, || {
            cluster.voter(1).heartbeat(SHORT).unwrap_err().0.contains(refusal).then_some(())
        });
    }
}
