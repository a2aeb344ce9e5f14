//! Connections: one thread reads requests and hands them on, another writes responses in order.
//!
//! Produces are pipelined. Any other request waits until the one before it is answered, so a
//! connection holds one large response at most. A frame takes memory only as its bytes arrive.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::metadata::MAX_PARTITIONS;
use super::requests::Requester;
use super::response::Response;
use super::shared::{Shared, lock, pause};
use super::waiting::Fetch;
use super::{ServerError, admin, groups};
use crate::wire::{self, Api, Request};

/// How many requests of a connection may await their responses.
const PIPELINE: usize = 128;

/// How long a frame may take to arrive, and a write to make progress.
const FRAME_TIME: Duration = Duration::from_secs(30);

/// The largest request other than a produce.
const MAX_PLAIN_BYTES: usize = 1 << 20;

/// So much of each frame is outside `queued.max.request.bytes`: a small request never waits.
const FREE_BYTES: usize = 64 << 10;

/// A frame beyond this gets only half of `queued.max.request.bytes`.
const ORDINARY_BYTES: usize = 2 << 20;

/// Waits for a response and encodes it. `None` closes the connection.
pub type Pending = Box<dyn FnOnce() -> Option<Response> + Send>;

/// The open connections of a broker.
pub struct Connections {
    shared: Arc<Shared>,
    address: Option<SocketAddr>,
    open: Mutex<BTreeMap<u64, Arc<TcpStream>>>,
    queued_bytes: Arc<AtomicUsize>,
    /// When the operator was last told of a bad connection.
    complained: Mutex<Option<Instant>>,
}

/// A request's bytes, which count as queued until the last shard is done with them.
pub struct Frame {
    pub bytes: Vec<u8>,
    charged: usize,
    queued_bytes: Arc<AtomicUsize>,
}

impl Frame {
    /// Bytes that the broker has made itself.
    pub fn own(bytes: Vec<u8>) -> Self {
        Self { bytes, charged: 0, queued_bytes: Arc::default() }
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        self.queued_bytes.fetch_sub(self.charged, Ordering::Relaxed);
    }
}

/// Takes a connection off the list, however its thread ends.
struct Listed(Arc<Connections>, u64);

impl Drop for Listed {
    fn drop(&mut self) {
        lock(&self.0.open).remove(&self.1);
    }
}

impl Connections {
    pub fn accept(shared: &Arc<Shared>, listener: TcpListener) -> Result<Arc<Self>, ServerError> {
        let connections = Arc::new(Self {
            shared: shared.clone(),
            address: listener.local_addr().ok(),
            open: Mutex::default(),
            queued_bytes: Arc::default(),
            complained: Mutex::default(),
        });
        let all = connections.clone();
        shared.spawn("accept", move |shared| {
            let runs = |_: &_| !shared.has_ended.load(Ordering::SeqCst);
            for (number, stream) in (0..).zip(listener.incoming()).take_while(runs) {
                if let Err(error) = stream.and_then(|stream| all.admit(number, stream)) {
                    all.complain(&format!("has refused a connection: {error}"));
                    // Out of files, it would spin.
                    pause(Duration::from_millis(1));
                }
            }
            Ok(())
        })?;
        Ok(connections)
    }

    /// Closes the listener, which a last connection wakes, and every connection.
    pub fn close(&self) {
        self.address.iter().for_each(|it| drop(TcpStream::connect_timeout(it, FRAME_TIME)));
        lock(&self.open).values().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
    }

    fn admit(self: &Arc<Self>, number: u64, stream: TcpStream) -> io::Result<()> {
        let settings = &self.shared.settings;
        if lock(&self.open).len() >= settings.max_connections {
            return Err(io::Error::other("max.connections are open; raise it"));
        }
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(FRAME_TIME.min(settings.max_idle)))?;
        stream.set_write_timeout(Some(FRAME_TIME))?;
        let (stream, listed) = (Arc::new(stream), Listed(self.clone(), number));
        lock(&self.open).insert(number, stream.clone());
        let serve = move || {
            let (peer, listed) = (stream.peer_addr(), listed);
            if let (Err(error), Ok(peer)) = (listed.0.serve(&stream), peer)
                && error.kind() == ErrorKind::InvalidData
            {
                listed.0.complain(&format!("has closed the connection of {peer}: {error}"));
            }
        };
        thread::Builder::new().name("requests".to_owned()).spawn(serve).map(drop)
    }

    /// At most once a second, so that no client can fill the operator's disk.
    fn complain(&self, what: &str) {
        let mut last = lock(&self.complained);
        if last.is_none_or(|last| last.elapsed() >= Duration::from_secs(1)) {
            *last = Some(Instant::now());
            self.shared.say(what);
        }
    }

    fn serve(&self, stream: &TcpStream) -> io::Result<()> {
        let (mut reader, host) = (BufReader::new(stream), stream.peer_addr()?.ip().to_string());
        // An idle connection needs no second thread.
        let mut next = Some(self.read_frame(&mut reader)?);
        let (responses, pending) = mpsc::sync_channel(PIPELINE);
        let (turn, turns) = mpsc::sync_channel(1);
        thread::scope(|scope| {
            let write = move || respond(stream, pending, turns);
            thread::Builder::new().name("responses".to_owned()).spawn_scoped(scope, write)?;
            let (mut parked, responses, turn) = (Parked(None), responses, turn);
            loop {
                let frame = next.take().map_or_else(|| self.read_frame(&mut reader), Ok)?;
                // A follower sends more when it has more partitions to ask about.
                parked.0.iter().filter(|it| it.is_followers).for_each(|fetch| fetch.release());
                let takes_turn = !is_produce(&frame.bytes);
                if takes_turn && turn.send(()).is_err() {
                    return Ok(());
                }
                let response = self.handle(&Arc::new(frame), &host, &mut parked.0)?;
                if responses.send((response, takes_turn)).is_err() {
                    return Ok(());
                }
            }
        })
    }

    fn read_frame(&self, reader: &mut BufReader<&TcpStream>) -> io::Result<Frame> {
        let (settings, idle_since) = (&self.shared.settings, Instant::now());
        while let Err(error) = reader.fill_buf() {
            if !is_passing(&error) || idle_since.elapsed() >= settings.max_idle {
                return Err(error);
            }
        }
        let deadline = Instant::now() + FRAME_TIME;
        let mut bytes = Vec::new();
        read_until(reader, &mut bytes, 4, deadline)?;
        wire::next_frame(&bytes, settings.max_request_bytes).map_err(invalid)?;
        let end = frame_bytes(&bytes);
        bytes.reserve_exact(end.min(ORDINARY_BYTES) - 4);
        read_until(reader, &mut bytes, end.min(6), deadline)?;
        if end > MAX_PLAIN_BYTES && !is_produce(&bytes) {
            return Err(invalid(format!("a request of {end} bytes that is no produce")));
        }
        let mut frame = Frame { bytes, charged: 0, queued_bytes: self.queued_bytes.clone() };
        while frame.bytes.len() < end {
            let upto = (frame.bytes.len() * 2).max(FREE_BYTES).min(end);
            let limit = settings.max_queued_bytes / if upto > ORDINARY_BYTES { 2 } else { 1 };
            let more = upto.saturating_sub(FREE_BYTES) - frame.charged;
            let add = |queued: usize| Some(queued + more).filter(|sum| more == 0 || *sum <= limit);
            while self.queued_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err()
            {
                if Instant::now() > deadline {
                    return Err(invalid("queued.max.request.bytes are taken; raise it"));
                }
                pause(Duration::from_millis(10));
            }
            frame.charged += more;
            read_until(reader, &mut frame.bytes, upto, deadline)?;
        }
        Ok(frame)
    }

    fn handle(
        &self,
        frame: &Arc<Frame>,
        host: &str,
        parked: &mut Option<Arc<Fetch>>,
    ) -> io::Result<Pending> {
        let shared = &*self.shared;
        let ready = |bytes: Vec<u8>| -> Pending { Box::new(|| Some(bytes.into())) };
        let (header, version, request) = match wire::decode_versioned_request(&frame.bytes) {
            Ok(decoded) => decoded,
            Err(error) => return admin::unsupported(&frame.bytes).map(ready).ok_or(invalid(error)),
        };
        if size(&request) > MAX_PARTITIONS {
            return Err(invalid(format!("a request about more than {MAX_PARTITIONS} partitions")));
        }
        let from = Requester { shared, version, id: header.correlation_id };
        Ok(match &request {
            Request::Produce(request) => from.produce(request, frame),
            Request::Fetch(request) => from.fetch(request, parked),
            Request::FetchByName(request) => from.fetch_by_name(request, parked),
            Request::ListOffsets(request) => from.list_offsets(request),
            Request::OffsetForLeaderEpoch(request) => from.end_offsets(request),
            Request::DeleteRecords(request) => from.delete_records(request),
            other => groups::respond(from, other, [header.client_id.unwrap_or_default(), host])
                .or_else(|| admin::respond(shared, other, version, from.id).map(ready))
                .ok_or_else(|| invalid(format!("{:?} is not served like this", header.api)))?,
        })
    }
}

/// How many partitions or topics a request is about.
fn size(request: &Request<'_>) -> usize {
    match request {
        Request::Produce(it) => it.topics.len().max(request.partitions()),
        Request::OffsetFetch(it) => {
            let topics = it.groups.iter().map(|group| &group.topics).chain([&it.topics]);
            topics.flatten().flatten().map(|topic| topic.partitions.len()).sum()
        }
        _ => request.partitions(),
    }
}

/// A connection's latest fetch, which stops waiting when its client has gone.
struct Parked(Option<Arc<Fetch>>);

impl Drop for Parked {
    fn drop(&mut self) {
        self.0.iter().for_each(|fetch| fetch.release());
    }
}

#[expect(clippy::needless_pass_by_value, reason = "dropping them stops the reader")]
fn respond(stream: &TcpStream, pending: Receiver<(Pending, bool)>, turns: Receiver<()>) {
    for (response, took_turn) in &pending {
        if response().is_none_or(|response| response.send(stream).is_err()) {
            break;
        }
        if took_turn {
            turns.recv().ok();
        }
    }
    drop(stream.shutdown(Shutdown::Both));
}

/// Reads until there are `upto` bytes.
pub fn read_until(
    reader: &mut impl Read,
    bytes: &mut Vec<u8>,
    upto: usize,
    deadline: Instant,
) -> io::Result<()> {
    let mut filled = bytes.len();
    bytes.resize(upto, 0);
    while filled < upto {
        match reader.read(&mut bytes[filled..]) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => filled += count,
            Err(error) if is_passing(&error) => {}
            Err(error) => return Err(error),
        }
        if filled < upto && Instant::now() > deadline {
            return Err(invalid("a frame has not arrived in time"));
        }
    }
    Ok(())
}

/// The size of a frame with its prefix, which [`wire::next_frame`] has checked.
pub fn frame_bytes(prefix: &[u8]) -> usize {
    4 + prefix.first_chunk().map_or(0, |prefix| u32::from_be_bytes(*prefix) as usize)
}

fn is_produce(frame: &[u8]) -> bool {
    frame.get(4..6) == Some(&Api::Produce.key().to_be_bytes())
}

/// A socket's timeout, or SIGCONT.
fn is_passing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted)
}

pub fn invalid(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}
