//! The voter's listener: checks incoming connections and reads their requests.
//!
//! A connection begins with a [`Hello`], and the response is `Ok` or the reason for rejecting it.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use klog_host::{Limit, Listener, Socket, race};

use crate::handlers::answer;
use crate::lock::lock;
use crate::messages::{Hello, Node, Response, VERSION};
use crate::peer::RETRY;
use crate::runtime::{sleep, spawn, timeout, yield_now};
use crate::scope::Handle;
use crate::stream::{self, Stream, Tls};
use crate::voter::Voter;
use crate::wire;

/// How long a new connection may take to send its `Hello`.
const HELLO_TIME: Duration = Duration::from_secs(5);

pub async fn listen(listener: Arc<dyn Listener>, voter: Arc<Voter>, tls: Option<Tls>) {
    // Each connection holds a clone of this `Arc`, so its reference count tracks how many are open.
    let connection_counter = Arc::new(());
    // The tasks of the connections that have not sent a `Hello`, oldest first.
    let mut strangers = VecDeque::<Handle<_>>::new();
    loop {
        let Ok(socket) = listener.accept().await else {
            // The process is probably out of descriptors, which may be temporary.
            sleep(RETRY).await;
            continue;
        };

        // At the limit, the oldest of them is closed and the new one is accepted. Idle connections
        // therefore cannot lock a voter out.
        strangers.retain_mut(Handle::runs);
        if Limit::Strangers.is_exceeded_by(strangers.len() + 1)
            && let Some(oldest) = strangers.pop_front()
        {
            oldest.abort();
        }

        let greeting = greet(socket, tls.clone(), voter.clone(), connection_counter.clone());
        strangers.push_back(spawn(timeout(HELLO_TIME, greeting)));
        yield_now().await;
    }
}

/// Reads a connection's `Hello` and responds. If the caller is welcome, a new task serves it.
async fn greet(
    socket: Arc<dyn Socket>,
    tls: Option<Tls>,
    voter: Arc<Voter>,
    connection_counter: Arc<()>,
) -> io::Result<()> {
    let mut stream = stream::accept(socket, tls.as_ref(), &voter.network.peers.addresses()).await?;
    let (hello, cluster): (Hello, _) = wire::receive(&mut stream, wire::HELLO_BYTES).await?;

    // The limit leaves room for the connections that have not sent a `Hello` yet (`Strangers`), and
    // for each other member. A member needs one connection for each proposal that it forwards at
    // the same time, and the factor leaves room for its other requests.
    let per_member = 4 * Limit::ForwardedProposals.value();
    let max_connections =
        Limit::Strangers.value() + per_member * voter.network.peers.all().len().max(1);
    let welcome = if Arc::strong_count(&connection_counter) > max_connections {
        Err("too many connections".into())
    } else {
        check(&voter, &hello, &cluster)
    };
    if hello.was_in_touch && hello.to == voter.id && voter.cluster.excludes(&cluster) {
        *lock(&voter.predecessor) = Some((hello.from, String::from_utf8_lossy(&cluster).into()));
    }
    let welcome = welcome.and_then(|()| compare_folders(&voter, &hello));
    wire::send(&mut stream, &welcome, voter.cluster.bytes()).await?;

    if welcome.is_ok() {
        learn_caller(&voter, &hello);

        // The caller's process runs, even if its port refused this member's last connection.
        if let Some(peer) = voter.network.peers.get(hello.from) {
            peer.note_alive();
        }
        spawn(async move {
            // Send a heartbeat, so that a voter that has just started learns the leader at once.
            let _ = voter.raft.trigger().heartbeat().await;
            while serve(&mut stream, &voter, hello.from, &cluster).await.is_ok() {}
            drop(connection_counter);
        });
    }
    Ok(())
}

/// Fails with the reason if the caller speaks another version, or belongs to another quorum.
fn check(voter: &Voter, hello: &Hello, cluster: &[u8]) -> Result<(), String> {
    let Hello { version, from, to, voters, is_dynamic, .. } = hello;
    let caller = &voter.network.peers.caller;
    let id = voter.id;
    let ids = &caller.first_voters;
    // The initial voters are compared only while both sides are among them, and know of no change
    // of the membership.
    let is_fixed = !is_dynamic && !caller.is_dynamic.load(Relaxed);

    if *version != VERSION {
        Err(format!("it speaks version {VERSION}, not {version}; run one release"))
    } else if voter.cluster.excludes(cluster) {
        let own = String::from_utf8_lossy(voter.cluster.bytes());
        Err(format!("it belongs to another cluster, {own:?}; check the folders and the voters"))
    } else if *to != id || (is_fixed && voters != ids) {
        Err(format!("it is voter {id} of {ids:?}, not {to} of {voters:?}; correct the voters"))
    } else if *from == id || (is_fixed && !ids.contains(from)) {
        Err(format!("{from} is none of its other voters; give each voter its own id"))
    } else {
        Ok(())
    }
}

/// Checks whether this member or the peer runs on a folder that was restored from a copy. Each
/// side's term and entry count are compared with the values that it reported earlier.
fn compare_folders(voter: &Voter, hello: &Hello) -> Result<(), String> {
    let admission = &voter.network.admission;
    // If the caller remembers a later state of this folder, this member must catch up again.
    if admission.mark().is_some_and(|own| own.is_outdated(&hello.remembered)) {
        admission.doubt_folder().map_err(|error| error.to_string())?;
    }

    // A voter that has gone back is rejected. It learns that from this member's own `Hello`.
    if hello.mark.is_some_and(|mark| mark.is_outdated(&admission.memory.marks_of(hello.from)))
        && voter.voters().contains(&hello.from)
    {
        return Err("it knows a later state of this folder; let it reach this broker's port".into());
    }
    Ok(())
}

/// Makes a peer of an unknown caller that has entries, while this member may have lost those that
/// name it. The call alone shows that the quorum is not new, even if the caller cannot be reached.
fn learn_caller(voter: &Voter, hello: &Hello) {
    let peers = &voter.network.peers;
    let admission = &voter.network.admission;
    if let Some(address) = hello.address.clone()
        && !admission.is_admitted()
        && peers.get(hello.from).is_none()
    {
        admission.has_history.store(true, Relaxed);
        peers.learn(hello.from, &Node { address, ..Node::default() });
    }
}

/// Serves one request of a member that has named this `cluster` in its `Hello`.
async fn serve(
    stream: &mut Stream,
    voter: &Arc<Voter>,
    from: u64,
    cluster: &[u8],
) -> io::Result<()> {
    let (request, bytes) = timeout(wire::IDLE, wire::receive(stream, wire::FRAME_BYTES)).await??;
    // This member may have founded another cluster since it welcomed the caller.
    if voter.cluster.excludes(cluster) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    if let Some(peer) = voter.network.peers.get(from) {
        peer.has_called.store(true, Relaxed);
    }

    // Skip a request that the sender abandoned while this process was paused.
    let given_up = async {
        stream::closed(stream).await;
        Err(io::ErrorKind::UnexpectedEof.into())
    };
    let answer = race(given_up, timeout(wire::IDLE, answer(voter, from, &request, &bytes))).await?;

    let (response, bytes) = answer.unwrap_or_else(|failed| (Response::Failed(failed), Vec::new()));
    timeout(wire::IDLE, wire::send(stream, &response, &bytes)).await?
}
