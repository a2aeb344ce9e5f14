//! The voter's port: who may connect, and the answer to each request.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use klog_host::{Listener, Socket, race};
use openraft::LogIdOptionExt;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::Semaphore;

use crate::election;
use crate::peer::RETRY;
use crate::runtime::{sleep, spawn, timeout, yield_now};
use crate::scope::Handle;
use crate::stream::{self, Stream, Tls};
use crate::types::{Entry, LogId, Reader, Snapshot, invalid};
use crate::voter::{Voter, unknown};
use crate::wire::{self, Answer, Hello, Request, Response};

/// Connections that have not said hello. One more closes the oldest, so they keep no voter out.
const STRANGERS: usize = 64;
const HELLO_TIME: Duration = Duration::from_secs(5);
/// Connections that have said hello, for each other voter.
const CONNECTIONS: usize = 128;

pub async fn listen(listener: Arc<dyn Listener>, voter: Arc<Voter>, tls: Option<Tls>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS * voter.network.peers.len()));
    let mut strangers = VecDeque::<Handle<_>>::new();
    loop {
        let Ok(socket) = listener.accept().await else {
            // Out of descriptors, probably, and that may pass.
            sleep(RETRY).await;
            continue;
        };
        strangers.retain_mut(Handle::runs);
        if strangers.len() == STRANGERS
            && let Some(oldest) = strangers.pop_front()
        {
            oldest.abort();
        }
        let greeting = greet(socket, tls.clone(), voter.clone(), places.clone());
        strangers.push_back(spawn(timeout(HELLO_TIME, greeting)));
        yield_now().await;
    }
}

async fn greet(
    socket: Arc<dyn Socket>,
    tls: Option<Tls>,
    voter: Arc<Voter>,
    places: Arc<Semaphore>,
) -> io::Result<()> {
    let mut stream = stream::accept(socket, tls.as_ref()).await?;
    let (hello, cluster): (Hello, _) = wire::receive(&mut stream, wire::HELLO_BYTES).await?;
    let place = check(&voter, &hello, &cluster)
        .and_then(|()| places.try_acquire_owned().map_err(|_| "too many connections".into()));
    wire::send(&mut stream, &place.as_ref().map(|_| ()), voter.cluster.bytes()).await?;
    if let Ok(place) = place {
        voter.network.peers[&hello.from].lives();
        spawn(async move {
            // A voter that has just started need not wait to learn who leads.
            let _ = voter.raft.trigger().heartbeat().await;
            while serve(&mut stream, &voter, hello.from).await.is_ok() {}
            drop(place);
        });
    }
    Ok(())
}

fn check(voter: &Voter, hello: &Hello, cluster: &[u8]) -> Result<(), String> {
    let Hello { version, from, to, voters } = hello;
    if *version != wire::VERSION {
        Err(format!("it speaks version {}, not {version}; run one release", wire::VERSION))
    } else if voter.cluster.excludes(cluster) {
        let own = String::from_utf8_lossy(voter.cluster.bytes());
        Err(format!("it belongs to another cluster, {own:?}; check the folders and the voters"))
    } else if (*to, voters) != (voter.id, &voter.ids) {
        let (id, ids) = (voter.id, &voter.ids);
        Err(format!("it is voter {id} of {ids:?}, not {to} of {voters:?}; correct the voters"))
    } else if !voter.network.peers.contains_key(from) {
        Err(format!("{from} is none of its other voters; give each voter its own id"))
    } else {
        Ok(())
    }
}

/// Serves one request.
async fn serve(stream: &mut Stream, voter: &Voter, from: u64) -> io::Result<()> {
    let (request, bytes) = timeout(wire::IDLE, wire::receive(stream, wire::FRAME_BYTES)).await??;
    voter.network.peers[&from].has_called.store(true, Relaxed);
    // What was given up while this process stood still is not begun.
    let given_up = async {
        wire::closed(stream).await;
        Err(io::ErrorKind::UnexpectedEof.into())
    };
    let answer = race(given_up, timeout(wire::IDLE, answer(voter, from, &request, &bytes))).await?;
    let (response, bytes) = answer.unwrap_or_else(|failed| (Response::Failed(failed), Vec::new()));
    timeout(wire::IDLE, wire::send(stream, &response, &bytes)).await?
}

/// Answers a voter, which may be this one.
pub async fn answer(voter: &Voter, from: u64, request: &Request, bytes: &[u8]) -> Answer {
    let (raft, admission) = (&voter.raft, &voter.network.admission);
    admission.check(request)?;
    let response = match request {
        &Request::Append { vote, previous, committed } => {
            let entries = entries(previous, Reader(bytes)).map_err(unknown)?;
            let (prev_log_id, leader_commit) = (previous, committed);
            let append = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
            Response::Append(raft.append_entries(append).await.map_err(unknown)?)
        }
        Request::PreVote(request) => {
            // First, so that a position from before it caught up is not taken for a complete one.
            let remark = admission.remark();
            let response = election::pre_vote(voter, from, request.clone()).await?;
            return Ok((Response::Vote(response), remark));
        }
        Request::Vote(request) => {
            Response::Vote(raft.vote(request.clone()).await.map_err(unknown)?)
        }
        Request::Snapshot(vote, meta) => {
            let snapshot = Snapshot { meta: meta.clone(), snapshot: bytes.into() };
            Response::Snapshot(raft.install_full_snapshot(*vote, snapshot).await.map_err(unknown)?)
        }
        Request::Transfer(request) => {
            Response::Transfer(raft.handle_transfer_leader(request.clone()).await.map_err(unknown)?)
        }
        Request::Propose => return voter.append(bytes).await,
        Request::Heartbeat => voter.hear(from).map(|()| Response::Done)?,
        Request::Ping => return Ok((Response::Done, voter.version.to_be_bytes().into())),
    };
    Ok((response, Vec::new()))
}

fn entries(mut previous: Option<LogId>, mut bytes: Reader) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    while !bytes.0.is_empty() {
        let entry = bytes.entry()?;
        if entry.log_id.index != previous.next_index() || Some(entry.log_id) < previous {
            return Err(invalid("the entries are out of order"));
        }
        previous = Some(entry.log_id);
        entries.push(entry);
    }
    Ok(entries)
}
