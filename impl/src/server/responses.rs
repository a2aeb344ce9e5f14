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
use super::steps::exchange::{Exchange, Response, SMALL_BYTES};
use super::steps::parts::Piece;

/// How many requests of a connection may await their responses.
const PIPELINE: usize = 128;

/// The chunk size for copying from a file when zero-copy is unavailable.
const CHUNK_BYTES: u64 = 256 << 10;

pub enum Pending {
    Ready(Vec<u8>),
    Open(Exchange),
}

/// The data that is kept about a request until its response is written.
#[derive(Clone, Copy)]
pub struct Arrival {
    /// The request's name in Kafka's metrics.
    pub name: &'static str,
    pub at: Duration,
    /// Whether the request cannot be pipelined, which is true of all requests except Produce.
    pub takes_turn: bool,
}

pub struct Responses {
    pub socket: Arc<dyn Socket>,
    host: Arc<dyn Host>,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
    /// `has_work` wakes the writer task, and `has_room` wakes the task that reads requests.
    has_work: Notify,
    has_room: Notify,
}

#[derive(Default)]
struct State {
    queue: VecDeque<(Arrival, Pending)>,
    /// The sequence number of the first request in the queue.
    first: u64,
    /// The requests whose responses are being written.
    writing: Vec<Arrival>,
    /// The data left for the writer task, and whether to close the connection afterwards.
    unsent: Option<(Vec<Piece>, bool)>,
    has_task: bool,
    is_closed: bool,
}

impl State {
    fn arrivals(&self) -> impl Iterator<Item = &Arrival> {
        self.writing.iter().chain(self.queue.iter().map(|it| &it.0))
    }
}

impl Responses {
    pub fn new(socket: Arc<dyn Socket>, host: &Arc<dyn Host>, metrics: &Arc<Metrics>) -> Self {
        let (state, has_work, has_room) = Default::default();
        Self { socket, host: host.clone(), metrics: metrics.clone(), state, has_work, has_room }
    }

    // ---- For the task that reads requests ----

    /// Waits until another request may begin. Returns false if the connection is closed.
    pub async fn await_room(&self, takes_turn: bool) -> bool {
        self.wait_while(|state| {
            state.queue.len() >= PIPELINE || takes_turn && state.arrivals().any(|it| it.takes_turn)
        })
        .await
    }

    /// Waits until every response is written or the connection is closed.
    pub async fn await_all(&self) {
        self.wait_while(|state| state.arrivals().next().is_some()).await;
    }

    async fn wait_while(&self, waits: impl Fn(&State) -> bool) -> bool {
        let look = || {
            let state = lock(&self.state);
            (state.is_closed || !waits(&state)).then_some(!state.is_closed)
        };
        loop {
            if let Some(is_open) = look() {
                return is_open;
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

    /// Completes a follower's parked fetch, and a consumer's too if `also_consumers` is set.
    pub fn release(self: &Arc<Self>, also_consumers: bool) {
        let mut has_released = false;
        for (_, pending) in lock(&self.state).queue.iter_mut().filter(|it| it.0.takes_turn) {
            if let Pending::Open(exchange) = pending
                && exchange.is_followers().is_some_and(|it| it || also_consumers)
            {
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
        let found =
            request.checked_sub(state.first).and_then(|at| state.queue.get_mut(at as usize));
        if let Some((_, Pending::Open(exchange))) = found {
            add(exchange);
        }
    }

    /// Sends the complete responses at the head of the queue, without blocking.
    pub fn send(self: &Arc<Self>) {
        while let Some(complete) = self.take_complete() {
            let (mut pieces, closes) = self.encode(complete);
            if let [Piece::Bytes(bytes)] = &mut pieces[..]
                && bytes.len() <= 2 * SMALL_BYTES
            {
                bytes.drain(..self.socket.try_write(bytes));
            }
            if pieces.iter().any(|it| it.len() > 0) {
                return self.hand_over(pieces, closes);
            }
            self.written(closes);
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
        let is_open = |it: &Pending| matches!(it, Pending::Open(it) if !it.is_complete());
        let count = state.queue.iter().take_while(|it| !is_open(&it.1)).count();
        if count == 0 || state.is_closed || !state.writing.is_empty() {
            return None;
        }
        let complete;
        (state.writing, complete) = state.queue.drain(..count).unzip();
        state.first += count as u64;
        Some(complete)
    }

    /// Encodes responses, merging small adjacent pieces. Also returns whether to close the
    /// connection afterwards.
    fn encode(&self, complete: Vec<Pending>) -> (Vec<Piece>, bool) {
        let mut all = Vec::new();
        for pending in complete {
            let Response { pieces, closes, failed_produces, consumed_bytes } = match pending {
                Pending::Ready(frame) => frame.into(),
                Pending::Open(exchange) => exchange.respond(),
            };
            self.metrics.failed_produces.inc_by(failed_produces);
            self.metrics.bytes_out.inc_by(consumed_bytes);
            for piece in pieces {
                match (all.last_mut(), piece) {
                    (Some(Piece::Bytes(last)), Piece::Bytes(next))
                        if last.len() + next.len() <= SMALL_BYTES =>
                    {
                        last.extend(next);
                    }
                    (_, piece) => all.push(piece),
                }
            }
            if closes {
                return (all, true);
            }
        }
        (all, false)
    }

    fn written(&self, closes: bool) {
        if closes {
            return self.close();
        }
        let (written, now) = (std::mem::take(&mut lock(&self.state).writing), self.host.now());
        self.has_room.notify_one();
        for Arrival { name, at, .. } in written {
            self.metrics.responded(name, now.saturating_sub(at));
        }
    }

    // ---- The task that writes ----

    fn hand_over(self: &Arc<Self>, pieces: Vec<Piece>, closes: bool) {
        let mut state = lock(&self.state);
        state.unsent = Some((pieces, closes));
        let has_task = std::mem::replace(&mut state.has_task, true);
        drop(state);
        if has_task {
            self.has_work.notify_one();
        } else if self.host.spawn("responses", Box::pin(self.clone().run())).is_err() {
            self.close();
        }
    }

    async fn run(self: Arc<Self>) {
        while !lock(&self.state).is_closed {
            let Some((pieces, closes)) = lock(&self.state).unsent.take() else {
                self.has_work.notified().await;
                continue;
            };
            let has_failed = self.write(&pieces).await.is_err();
            self.written(closes || has_failed);
            self.send();
        }
    }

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
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let written = self.host.within(FRAME_TIME, self.socket.write(slices)).await;
            IoSlice::advance_slices(&mut slices, written.ok_or(ErrorKind::TimedOut)??);
        }
        Ok(())
    }

    async fn write_file(&self, file: &dyn File, mut range: Range<u64>) -> io::Result<()> {
        while !range.is_empty() {
            let sent = self.socket.send_file(file, range.clone()).transpose()?;
            let mut bytes = Vec::new();
            if sent.is_none() {
                bytes.resize((range.end - range.start).min(CHUNK_BYTES) as usize, 0);
                file.read_at(&mut bytes, range.start)?;
                self.write_slices(&mut [IoSlice::new(&bytes)]).await?;
            }
            range.start += sent.unwrap_or(bytes.len()) as u64;
        }
        Ok(())
    }
}
