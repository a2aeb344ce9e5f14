//! How a connection waits for the shards: for one result a partition, or for records (F9).

use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

use super::response::Piece;
use super::shared::lock;
use crate::partition::records::Rejection;
use crate::types::{Epoch, ErrorCode, Offset};

/// The most records in a response, which must still be a frame.
const MAX_RECORD_BYTES: usize = 64 << 20;

/// The result of a produce or a lookup in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    pub error: ErrorCode,
    pub message: Option<&'static str>,
    pub offset: Option<Offset>,
    pub epoch: Option<Epoch>,
    pub timestamp_ms: Option<i64>,
    pub log_start: Option<Offset>,
}

impl From<ErrorCode> for Outcome {
    fn from(error: ErrorCode) -> Self {
        Self {
            error,
            message: None,
            offset: None,
            epoch: None,
            timestamp_ms: None,
            log_start: None,
        }
    }
}

impl From<Rejection> for Outcome {
    fn from((error, why): Rejection) -> Self {
        Self { message: Some(why), ..error.into() }
    }
}

/// The outcomes of one request, in its order.
pub struct Outcomes {
    all: Arc<Mutex<Vec<Outcome>>>,
    /// Nothing is sent: the channel closes when the last slot is gone.
    open: (Sender<()>, Receiver<()>),
}

/// The place of one outcome. If it is dropped unfilled, this broker is not the leader.
pub struct Slot {
    all: Arc<Mutex<Vec<Outcome>>>,
    place: usize,
    _open: Sender<()>,
}

impl Outcomes {
    pub fn new() -> Self {
        Self { all: Arc::default(), open: mpsc::channel() }
    }

    pub fn slot(&self) -> Slot {
        let mut all = lock(&self.all);
        all.push(ErrorCode::NotLeaderOrFollower.into());
        Slot { all: self.all.clone(), place: all.len() - 1, _open: self.open.0.clone() }
    }

    /// Whether [`wait`](Self::wait) would return at once, in the thread that has the slots.
    pub fn are_in(&self) -> bool {
        Arc::strong_count(&self.all) == 1
    }

    pub fn wait(self) -> std::vec::IntoIter<Outcome> {
        drop(self.open.0);
        self.open.1.recv().ok();
        std::mem::take(&mut *lock(&self.all)).into_iter()
    }
}

impl Slot {
    pub fn fill(self, outcome: Outcome) {
        lock(&self.all)[self.place] = outcome;
    }
}

/// The response to a fetch in one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub error: ErrorCode,
    pub hw: Option<Offset>,
    pub log_start: Option<Offset>,
    pub diverging: Option<(Epoch, Offset)>,
    pub records: Piece,
    /// There is more to read than fits, so waiting would not add to it.
    pub is_full: bool,
}

impl From<ErrorCode> for Fetched {
    fn from(error: ErrorCode) -> Self {
        Self {
            error,
            hw: None,
            log_start: None,
            diverging: None,
            records: Piece::Bytes(Vec::new()),
            is_full: false,
        }
    }
}

/// A fetch request with its response so far. Shards replace a partition's part when it changes,
/// until there is enough or the wait is over.
pub struct Fetch {
    pub is_followers: bool,
    min_bytes: usize,
    max_bytes: usize,
    state: Mutex<Response>,
    ready: Condvar,
}

#[derive(Default)]
struct Response {
    /// Empty once it is taken.
    parts: Vec<Fetched>,
    bytes: usize,
    /// The shards that have not had their first look.
    visits: usize,
    is_urgent: bool,
}

/// A shard's first look at a fetch. The response is not sent before it is dropped.
pub struct Visit(pub Arc<Fetch>);

impl Drop for Visit {
    fn drop(&mut self) {
        lock(&self.0.state).visits -= 1;
        self.0.wake();
    }
}

impl Fetch {
    /// `parts` has the errors that need no shard, and `None` for the others.
    pub fn new(
        is_followers: bool,
        (min_bytes, max_bytes): (usize, usize),
        parts: &[Option<ErrorCode>],
    ) -> Arc<Self> {
        let is_urgent = parts.is_empty() || parts.iter().any(Option::is_some);
        let parts = parts.iter().map(|it| it.unwrap_or(ErrorCode::NotLeaderOrFollower).into());
        let state =
            Mutex::new(Response { parts: parts.collect(), is_urgent, ..Response::default() });
        Arc::new(Self { is_followers, min_bytes, max_bytes, state, ready: Condvar::new() })
    }

    pub fn visit(self: &Arc<Self>) -> Visit {
        lock(&self.state).visits += 1;
        Visit(self.clone())
    }

    /// How many bytes of records this part may have, and whether one batch may exceed that because
    /// it would be the response's first (KIP-74). `None` once the response is taken.
    pub fn room(&self, place: usize) -> Option<(usize, bool)> {
        let state = lock(&self.state);
        let others = state.bytes - state.parts.get(place)?.records.len();
        Some((self.max_bytes.saturating_sub(others), others == 0))
    }

    /// Replaces a part. Returns whether the fetch still waits.
    pub fn put(&self, place: usize, mut part: Fetched) -> bool {
        let state = &mut *lock(&self.state);
        let Some(old) = state.parts.get_mut(place) else { return false };
        let others = state.bytes - old.records.len();
        // Shards fill it side by side, and each may have taken a large batch for the first.
        if others > 0 && others + part.records.len() > MAX_RECORD_BYTES {
            (part.records, part.is_full) = (Piece::Bytes(Vec::new()), true);
        }
        state.bytes = others + part.records.len();
        state.is_urgent |=
            part.error != ErrorCode::None || part.diverging.is_some() || part.is_full;
        *old = part;
        !self.has_enough(state)
    }

    fn has_enough(&self, state: &Response) -> bool {
        state.is_urgent || state.bytes >= self.min_bytes
    }

    /// Wakes the connection if it can respond.
    pub fn wake(&self) {
        let state = lock(&self.state);
        let is_ready = state.visits == 0 && self.has_enough(&state);
        drop(state);
        if is_ready {
            self.ready.notify_one();
        }
    }

    /// Ends the wait for records.
    pub fn release(&self) {
        lock(&self.state).is_urgent = true;
        self.wake();
    }

    pub fn wait(&self, deadline: Instant) -> Vec<Fetched> {
        let time = deadline.saturating_duration_since(Instant::now());
        let waits = |state: &mut Response| state.visits > 0 || !self.has_enough(state);
        let waited = self.ready.wait_timeout_while(lock(&self.state), time, waits);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        state.is_urgent = true;
        let visited = self.ready.wait_while(state, |state| state.visits > 0);
        std::mem::take(&mut visited.unwrap_or_else(PoisonError::into_inner).parts)
    }
}
