//! Reading frames from a socket, within a time and within bounded memory.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::{Host, Socket};

use crate::wire;

/// How long a frame may take to arrive, and a write to make progress.
pub const FRAME_TIME: Duration = Duration::from_secs(30);

/// So much is read at once, unless the frame is known to be longer.
const BUFFER_BYTES: usize = 8 << 10;

/// A request's bytes, which count as queued until the last shard is done with them.
pub struct Frame {
    pub bytes: Vec<u8>,
    /// For these bytes, and for unpacking them.
    pub charges: Mutex<Vec<Charge>>,
}

/// A part of `queued.max.request.bytes`, until it is dropped.
pub struct Charge {
    bytes: usize,
    /// Of all connections.
    queued: Arc<AtomicUsize>,
}

impl Charge {
    /// `None` if more than `limit` would be queued.
    pub fn take(queued: &Arc<AtomicUsize>, bytes: usize, limit: usize) -> Option<Self> {
        let add = |before: usize| Some(before + bytes).filter(|sum| *sum <= limit);
        queued.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Self { bytes, queued: queued.clone() })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.queued.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A socket with the bytes that have arrived and were not asked for yet.
pub struct Reader {
    pub socket: Arc<dyn Socket>,
    host: Arc<dyn Host>,
    buffer: Vec<u8>,
    unread: Range<usize>,
}

impl Reader {
    pub fn new(host: &Arc<dyn Host>, socket: Arc<dyn Socket>) -> Self {
        Self { socket, host: host.clone(), buffer: vec![0; BUFFER_BYTES], unread: 0..0 }
    }

    /// Waits until there is something to read. Silence is no fault of the other side.
    pub async fn await_bytes(&mut self, deadline: Duration) -> io::Result<()> {
        if self.unread.is_empty() {
            let read = self.host.until(deadline, self.socket.read(&mut self.buffer)).await;
            self.unread = 0..some(read.ok_or(ErrorKind::TimedOut)??)?;
        }
        Ok(())
    }

    /// Reads until there are `upto` bytes.
    pub async fn read_until(
        &mut self,
        bytes: &mut Vec<u8>,
        upto: usize,
        deadline: Duration,
    ) -> io::Result<()> {
        let late = || invalid("a frame has not arrived in time");
        let mut filled = bytes.len();
        bytes.resize(upto, 0);
        while filled < upto {
            if self.unread.is_empty() && upto - filled >= BUFFER_BYTES {
                let read = self.host.until(deadline, self.socket.read(&mut bytes[filled..])).await;
                filled += some(read.ok_or_else(late)??)?;
            } else {
                let arrived = self.await_bytes(deadline).await;
                arrived.map_err(|it| if it.kind() == ErrorKind::TimedOut { late() } else { it })?;
                let count = self.unread.len().min(upto - filled);
                bytes[filled..][..count]
                    .copy_from_slice(&self.buffer[self.unread.start..][..count]);
                (filled, self.unread.start) = (filled + count, self.unread.start + count);
            }
            if filled < upto && self.host.now() > deadline {
                return Err(late());
            }
        }
        Ok(())
    }

    /// A frame's length prefix, and its size with that. A longer one than `limit` is refused.
    pub async fn prefix(&mut self, limit: u32, deadline: Duration) -> io::Result<(Vec<u8>, usize)> {
        let mut bytes = Vec::new();
        self.read_until(&mut bytes, 4, deadline).await?;
        wire::next_frame(&bytes, limit).map_err(invalid)?;
        let end = frame_bytes(&bytes);
        Ok((bytes, end))
    }

    pub async fn frame(&mut self, limit: u32, deadline: Duration) -> io::Result<Vec<u8>> {
        let (mut frame, end) = self.prefix(limit, deadline).await?;
        self.read_until(&mut frame, end, deadline).await?;
        Ok(frame)
    }
}

/// The size of a frame with its prefix, which [`wire::next_frame`] has checked.
pub fn frame_bytes(prefix: &[u8]) -> usize {
    4 + prefix.first_chunk().map_or(0, |prefix| u32::from_be_bytes(*prefix) as usize)
}

fn some(count: usize) -> io::Result<usize> {
    if count == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(count) }
}

/// What the other side has done wrong.
pub fn invalid(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// A panic ends the broker or the connection anyway, so a poisoned lock needs no second one.
pub fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
