//! Connections: one thread reads requests and hands them on, another writes responses in order.
//!
//! Produces are pipelined. Any other request waits until the one before it is answered, so a
//! connection holds one large response at most. A frame takes memory only as its bytes arrive.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use super::metadata::MAX_PARTITIONS;
use super::requests::Requester;
use super::response::Response;
use super::settings::Listener;
use super::shared::{Shared, pause};
use super::waiting::Fetch;
use super::{admin, groups, login};
use crate::security::Stream;
use crate::wire::{self, Api, Request};

/// How many requests of a connection may await their responses.
const PIPELINE: usize = 128;

/// How long a frame may take to arrive, and a write to make progress.
pub const FRAME_TIME: Duration = Duration::from_secs(30);

/// The largest request other than a produce.
const MAX_PLAIN_BYTES: usize = 1 << 20;

/// So much of each frame is outside `queued.max.request.bytes`: a small request never waits.
const FREE_BYTES: usize = 64 << 10;

/// A frame beyond this gets only half of `queued.max.request.bytes`.
const ORDINARY_BYTES: usize = 2 << 20;

/// Waits for a response and encodes it. `None` closes the connection.
pub type Pending = Box<dyn FnOnce() -> Option<Response> + Send>;

/// A request that awaits its response.
struct Awaited {
    response: Pending,
    took_turn: bool,
    /// As in Kafka's metrics.
    name: &'static str,
    arrived: Instant,
}

pub struct Connection<'a> {
    pub shared: &'a Shared,
    /// Of all connections.
    pub queued_bytes: &'a Arc<AtomicUsize>,
    pub listener: &'a Listener,
    pub host: String,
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

impl Connection<'_> {
    pub fn serve(&self, stream: &Stream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        if self.listener.protocol.has_sasl {
            login::demand(self.shared, &mut reader, Instant::now() + FRAME_TIME)?;
        }
        // An idle connection needs no second thread.
        let mut next = Some(self.read_frame(&mut reader)?);
        let (responses, pending) = mpsc::sync_channel(PIPELINE);
        let (turn, turns) = mpsc::sync_channel(1);
        thread::scope(|scope| {
            let write = move || respond(self.shared, stream, pending, turns);
            thread::Builder::new().name("responses".to_owned()).spawn_scoped(scope, write)?;
            let (mut parked, responses, turn) = (Parked(None), responses, turn);
            loop {
                let frame = next.take().map_or_else(|| self.read_frame(&mut reader), Ok)?;
                // A follower sends more when it has more partitions to ask about.
                parked.0.iter().filter(|it| it.is_followers).for_each(|fetch| fetch.release());
                let (took_turn, arrived) = (!is_produce(&frame.bytes), Instant::now());
                if took_turn && turn.send(()).is_err() {
                    return Ok(());
                }
                let (name, response) = self.handle(&Arc::new(frame), &mut parked.0)?;
                if responses.send(Awaited { response, took_turn, name, arrived }).is_err() {
                    return Ok(());
                }
            }
        })
    }

    fn read_frame(&self, reader: &mut BufReader<&Stream>) -> io::Result<Frame> {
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
        parked: &mut Option<Arc<Fetch>>,
    ) -> io::Result<(&'static str, Pending)> {
        let ready = |bytes: Vec<u8>| -> Pending { Box::new(|| Some(bytes.into())) };
        let (header, version, request) = match wire::decode_versioned_request(&frame.bytes) {
            Ok(decoded) => decoded,
            Err(error) => {
                let response = admin::unsupported(&frame.bytes).ok_or(invalid(error))?;
                return Ok((Api::ApiVersions.name(), ready(response)));
            }
        };
        if size(&request) > MAX_PARTITIONS {
            return Err(invalid(format!("a request about more than {MAX_PARTITIONS} partitions")));
        }
        let (shared, listener) = (self.shared, &*self.listener.name);
        let from = Requester { shared, version, id: header.correlation_id, listener };
        let response = match &request {
            Request::Produce(request) => from.produce(request, frame),
            Request::Fetch(request) => from.fetch(request, parked),
            Request::FetchByName(request) => from.fetch_by_name(request, parked),
            Request::ListOffsets(request) => from.list_offsets(request),
            Request::OffsetForLeaderEpoch(request) => from.end_offsets(request),
            Request::DeleteRecords(request) => from.delete_records(request),
            other => {
                groups::respond(from, other, [header.client_id.unwrap_or_default(), &self.host])
                    .or_else(|| admin::respond(from, other).map(ready))
                    .ok_or_else(|| invalid(format!("{:?} is not served like this", header.api)))?
            }
        };
        let name = match header.api {
            Api::Fetch | Api::FetchByName if parked.iter().any(|it| it.is_followers) => {
                "FetchFollower"
            }
            Api::Fetch | Api::FetchByName => "FetchConsumer",
            api => api.name(),
        };
        Ok((name, response))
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
fn respond(shared: &Shared, stream: &Stream, pending: Receiver<Awaited>, turns: Receiver<()>) {
    for Awaited { response, took_turn, name, arrived } in &pending {
        if response().is_none_or(|response| response.send(stream).is_err()) {
            break;
        }
        shared.metrics.responded(name, arrived);
        if took_turn {
            turns.recv().ok();
        }
    }
    drop(stream.socket.shutdown(Shutdown::Both));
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

/// A socket's timeout, SIGCONT, or a part of a TLS record.
fn is_passing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted)
}

pub fn invalid(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}
