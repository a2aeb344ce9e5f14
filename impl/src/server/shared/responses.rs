//! Sends a connection's responses in request order.
//!
//! The task that completes the oldest response, usually a shard, writes it if the write would not
//! block. Otherwise a writer task, started on demand, takes over. Where possible, a consumer's
//! records go from the page cache to the socket with zero-copy.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::{File, Host, Socket};
use tokio::sync::Notify;

use super::frames::{FRAME_TIME, lock};
use super::metrics::Metrics;
use crate::server::steps::exchange::{Exchange, Response, SMALL_BYTES};
use crate::server::steps::parts::Piece;

/// How many requests of a connection may await their responses.
const PIPELINE: usize = 128;

/// The chunk size for copying from a file when zero-copy is unavailable.
const CHUNK_BYTES: u64 = 256 << 10;

/// A response that has not been written yet.
pub enum Pending {
    /// An encoded frame.
    Ready(Vec<u8>),
    /// A response to which the shards add their results.
    Open(Exchange),
}

impl Pending {
    fn is_complete(&self) -> bool {
        match self {
            Self::Ready(_) => true,
            Self::Open(exchange) => exchange.is_complete(),
        }
    }
}

/// One or more encoded responses.
struct Encoded {
    pieces: Vec<Piece>,
    /// Whether to close the connection once they are written.
    closes: bool,
}

/// The data that is kept about a request until its response is written.
#[derive(Clone, Copy)]
pub struct Arrival {
    /// The request's name in Kafka's metrics.
    pub name: &'static str,
    pub at: Duration,
    /// Whether the request cannot be pipelined, which is true of all requests except Produce.
    pub is_exclusive: bool,
}

/// Whose delayed fetches are meant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fetchers {
    Followers,
    /// Followers and consumers.
    All,
}

/// One connection's queue of responses.
pub struct Responses {
    pub socket: Arc<dyn Socket>,
    host: Arc<dyn Host>,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
    /// Wakes the writer task.
    has_work: Notify,
    /// Wakes the task that reads requests.
    has_room: Notify,
}

#[derive(Default)]
struct State {
    queue: VecDeque<(Arrival, Pending)>,
    /// The sequence number of the first request in the queue.
    first: u64,
    /// The requests whose responses are being written.
    writing: Vec<Arrival>,
    /// The data left for the writer task.
    unsent: Option<Encoded>,
    has_writer_task: bool,
    is_closed: bool,
}

impl State {
    /// The requests whose responses are not completely written.
    fn arrivals(&self) -> impl Iterator<Item = &Arrival> {
        self.writing.iter().chain(self.queue.iter().map(|(arrival, _)| arrival))
    }
}

impl Responses {
    pub fn new(socket: Arc<dyn Socket>, host: &Arc<dyn Host>, metrics: &Arc<Metrics>) -> Self {
        Self {
            socket,
            host: host.clone(),
            metrics: metrics.clone(),
            state: Mutex::default(),
            has_work: Notify::new(),
            has_room: Notify::new(),
        }
    }

    // ---- For the task that reads requests ----

    /// Waits until another request may begin. Returns false if the connection is closed.
    pub async fn await_room(&self, is_exclusive: bool) -> bool {
        let must_wait = |state: &State| {
            let is_full = state.queue.len() >= PIPELINE;
            is_full || (is_exclusive && state.arrivals().any(|earlier| earlier.is_exclusive))
        };
        self.wait_while(must_wait).await
    }

    /// Waits until every response is written or the connection is closed.
    pub async fn await_all(&self) {
        self.wait_while(|state| state.arrivals().next().is_some()).await;
    }

    /// Waits while `must_wait` holds. Returns false as soon as the connection is closed.
    async fn wait_while(&self, must_wait: impl Fn(&State) -> bool) -> bool {
        loop {
            {
                let state = lock(&self.state);
                if state.is_closed {
                    return false;
                }
                if !must_wait(&state) {
                    return true;
                }
            }
            self.has_room.notified().await;
        }
    }

    /// Queues a request and returns its number.
    pub fn push(&self, arrival: Arrival, pending: Pending) -> u64 {
        let mut state = lock(&self.state);
        state.queue.push_back((arrival, pending));
        state.first + state.queue.len() as u64 - 1
    }

    /// Ends the wait of this connection's delayed fetch, if it is from one of `fetchers`.
    pub fn end_fetch_wait(self: &Arc<Self>, fetchers: Fetchers) {
        let mut has_released = false;
        for (arrival, pending) in &mut lock(&self.state).queue {
            if arrival.is_exclusive
                && let Pending::Open(exchange) = pending
                && let Some(is_from_follower) = exchange.is_followers()
                && (is_from_follower || fetchers == Fetchers::All)
            {
                // The fetch now counts as complete with the records that it has, however few.
                exchange.release();
                has_released = true;
            }
        }
        if has_released {
            self.send();
        }
    }

    // ---- For any task ----

    /// Adds a result to the request with this number, unless its response was already sent.
    pub fn update(&self, request: u64, add: impl FnOnce(&mut Exchange)) {
        let state = &mut *lock(&self.state);
        // A number below `first` has left the queue, as when a shard reports more records for a
        // fetch that is already answered.
        let Some(position) = request.checked_sub(state.first) else { return };
        if let Some((_, Pending::Open(exchange))) = state.queue.get_mut(position as usize) {
            add(exchange);
        }
    }

    /// Sends the complete responses at the head of the queue, without blocking.
    pub fn send(self: &Arc<Self>) {
        while let Some(complete) = self.take_complete() {
            let mut encoded = self.encode(complete);

            // A small response often fits into the socket's buffer, and then needs no writer task.
            if let [Piece::Bytes(bytes)] = &mut encoded.pieces[..]
                && bytes.len() <= 2 * SMALL_BYTES
            {
                let written = self.socket.try_write(bytes);
                bytes.drain(..written);
            }

            // The writer task sends the rest, and then calls this function again for the later
            // responses.
            if encoded.pieces.iter().any(|piece| piece.len() > 0) {
                return self.hand_over(encoded);
            }
            self.end_write(encoded.closes);
        }
    }

    pub fn close(&self) {
        lock(&self.state).is_closed = true;
        self.socket.close();
        self.has_work.notify_one();
        self.has_room.notify_one();
    }

    /// Dequeues the complete responses. Returns `None` if there are none or a write is in progress.
    fn take_complete(&self) -> Option<Vec<Pending>> {
        let state = &mut *lock(&self.state);
        let count = state.queue.iter().take_while(|(_, pending)| pending.is_complete()).count();
        if count == 0 || state.is_closed || !state.writing.is_empty() {
            return None;
        }

        let (arrivals, complete) = state.queue.drain(..count).unzip();
        state.writing = arrivals;
        state.first += count as u64;
        Some(complete)
    }

    /// Encodes responses, merging small adjacent pieces. Stops after a response that closes the
    /// connection.
    fn encode(&self, complete: Vec<Pending>) -> Encoded {
        let mut merged = Vec::new();
        for pending in complete {
            let Response { pieces, closes, failed_produces, consumed_bytes } = match pending {
                Pending::Ready(frame) => frame.into(),
                Pending::Open(exchange) => exchange.respond(),
            };
            self.metrics.failed_produces.inc_by(failed_produces);
            self.metrics.bytes_out.inc_by(consumed_bytes);

            for piece in pieces {
                match (merged.last_mut(), piece) {
                    (Some(Piece::Bytes(last)), Piece::Bytes(next))
                        if last.len() + next.len() <= SMALL_BYTES =>
                    {
                        last.extend(next);
                    }
                    (_, piece) => merged.push(piece),
                }
            }
            if closes {
                return Encoded { pieces: merged, closes: true };
            }
        }
        Encoded { pieces: merged, closes: false }
    }

    /// Closes the connection, or else makes room for more requests and records the response times.
    fn end_write(&self, closes: bool) {
        if closes {
            return self.close();
        }

        let written = std::mem::take(&mut lock(&self.state).writing);
        let now = self.host.now();
        self.has_room.notify_one();
        for Arrival { name, at, .. } in written {
            self.metrics.responded(name, now.saturating_sub(at));
        }
    }

    // ---- The task that writes ----

    /// Leaves data to the writer task, and starts that task if this is the first time.
    fn hand_over(self: &Arc<Self>, encoded: Encoded) {
        let mut state = lock(&self.state);
        state.unsent = Some(encoded);
        let had_writer_task = std::mem::replace(&mut state.has_writer_task, true);
        drop(state);

        if had_writer_task {
            self.has_work.notify_one();
        } else if self.host.spawn("responses", Box::pin(self.clone().run_writer())).is_err() {
            self.close();
        }
    }

    async fn run_writer(self: Arc<Self>) {
        while !lock(&self.state).is_closed {
            let Some(Encoded { pieces, closes }) = lock(&self.state).unsent.take() else {
                self.has_work.notified().await;
                continue;
            };
            let has_failed = self.write(&pieces).await.is_err();
            self.end_write(closes || has_failed);
            self.send();
        }
    }

    /// Writes the pieces in order. Adjacent pieces in memory go out in one vectored write.
    async fn write(&self, pieces: &[Piece]) -> io::Result<()> {
        let mut slices = Vec::new();
        for piece in pieces {
            match piece {
                Piece::Bytes(bytes) => slices.push(IoSlice::new(bytes)),
                Piece::InFile(file, range) => {
                    self.write_slices(&mut std::mem::take(&mut slices)).await?;
                    self.write_file(&*file.0, range.clone()).await?;
                }
            }
        }
        self.write_slices(&mut slices).await
    }

    async fn write_slices(&self, mut slices: &mut [IoSlice<'_>]) -> io::Result<()> {
        // Skip the empty slices at the front, so that there is no write without data.
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let written = self.host.within(FRAME_TIME, self.socket.write(slices)).await;
            let count = written.ok_or(ErrorKind::TimedOut)??;
            IoSlice::advance_slices(&mut slices, count);
        }
        Ok(())
    }

    async fn write_file(&self, file: &dyn File, mut range: Range<u64>) -> io::Result<()> {
        while !range.is_empty() {
            let count = if let Some(sent) = self.socket.send_file(file, range.clone()) {
                sent?
            } else {
                // Zero-copy is unavailable, so copy a chunk through memory.
                let mut chunk = vec![0; (range.end - range.start).min(CHUNK_BYTES) as usize];
                file.read_at(&mut chunk, range.start)?;
                self.write_slices(&mut [IoSlice::new(&chunk)]).await?;
                chunk.len()
            };
            range.start += count as u64;
        }
        Ok(())
    }
}
