//! An empty voter asks scripted voters, whose folders change between its rounds.
//!
//! The voter must ask, by requesting pre-votes, until two rounds in a row show the same folder ids.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;

use serde_json::json;

use crate::cluster::{Cluster, until};
use crate::port::frame_with;
use crate::sessions::DEFAULT_TIMEOUT;

/// A scripted voter reports a new folder in each of its first responses, up to this many.
const FOLDERS: u64 = 5;

/// Plays voter 2 on one connection. It accepts the hello, counts the pre-votes in `asked`, and
/// confirms any other request.
fn serve(mut stream: TcpStream, asked: &AtomicU64) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut request)?;

        // The message follows its 8-byte length. The response to a pre-vote has the voter's term
        // and last entry, and its payload has the folder id: 1, 2, and so on up to `FOLDERS`.
        let response = if request[8..].starts_with(br#"{"PreVote""#) {
            let status =
                json!({"version": 2, "folder": FOLDERS.min(asked.fetch_add(1, SeqCst) + 1)});
            let vote = json!({"leader_id": {"term": 1, "voted_for": 2}, "committed": true});
            let last = json!({"leader_id": 1, "index": 5});
            let verdict =
                json!({"Vote": {"vote": vote, "vote_granted": false, "last_log_id": last}});
            frame_with(&verdict.to_string(), status.to_string().as_bytes())
        } else if request[8..].starts_with(br#"{"version""#) {
            frame_with(r#"{"Ok":null}"#, &[])
        } else {
            frame_with(r#""Done""#, &[])
        };
        stream.write_all(&response)?;
    }
}

#[test]
fn an_empty_voter_asks_until_two_rounds_show_the_same_folders() {
    let mut cluster = Cluster::new(2, DEFAULT_TIMEOUT);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    cluster.configs.get_mut(&1).unwrap().voters.insert(2, address);

    let asked = Arc::new(AtomicU64::new(0));
    let counter = asked.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let counter = counter.clone();
            thread::spawn(move || serve(stream, &counter));
        }
    });

    cluster.start(1);
    // Voter 1 waits for a leader once it has stopped asking. That takes a round for each folder,
    // and one more that repeats the last.
    let awaited = || cluster.voter(1).quorum.awaited();
    until("the end of its rounds", || awaited().filter(|what| what.contains("waits for a leader")));
    assert!(asked.load(SeqCst) > FOLDERS, "it has asked {asked:?} times");
}
