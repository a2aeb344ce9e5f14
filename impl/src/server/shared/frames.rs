//! Reads frames from a socket, with a deadline and bounded memory.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::{Host, Socket};

use crate::wire;

/// The timeout for receiving a frame, and for a write to make progress.
pub const FRAME_TIME: Duration = Duration::from_secs(30);

/// The size of the read buffer. Larger reads bypass it.
const BUFFER_BYTES: usize = 8 << 10;

/// A request's bytes, which count as queued until the last shard is done with them.
pub struct Frame {
    pub bytes: Vec<u8>,
    /// The memory reserved for the frame and for decompressing it.
    pub charges: Mutex<Vec<Charge>>,
}

/// A reservation from `queued.max.request.bytes`, released on drop.
pub struct Charge {
    bytes: usize,
    /// The total reserved by all connections.
    queued: Arc<AtomicUsize>,
}

impl Charge {
    /// Reserves `bytes`. Returns `None` if the total would exceed `limit`.
    pub fn take(queued: &Arc<AtomicUsize>, bytes: usize, limit: usize) -> Option<Self> {
        let add = |before: usize| Some(before + bytes).filter(|sum| *sum <= limit);
        queued.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Self { bytes, queued: queued.clone() })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.queued.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A socket with a read buffer.
pub struct Reader {
    pub socket: Arc<dyn Socket>,
    host: Arc<dyn Host>,
    buffer: Vec<u8>,
    /// The part of `buffer` that has been received, but not yet consumed.
    unread: Range<usize>,
}

impl Reader {
    pub fn new(host: &Arc<dyn Host>, socket: Arc<dyn Socket>) -> Self {
        Self { socket, host: host.clone(), buffer: vec![0; BUFFER_BYTES], unread: 0..0 }
    }

    /// Waits for data. Reaching the deadline gives `TimedOut`, since idling is not a protocol
    /// error.
    pub async fn await_bytes(&mut self, deadline: Duration) -> io::Result<()> {
        if self.unread.is_empty() {
            let read = self.host.until(deadline, self.socket.read(&mut self.buffer)).await;
            let count = fail_at_eof(read.ok_or(ErrorKind::TimedOut)??)?;
            self.unread = 0..count;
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
            // A large read goes straight into `bytes`, which saves a copy. The first `?` on it is
            // for the deadline, and the second for the socket's error.
            if self.unread.is_empty() && upto - filled >= BUFFER_BYTES {
                let read = self.host.until(deadline, self.socket.read(&mut bytes[filled..])).await;
                filled += fail_at_eof(read.ok_or_else(late)??)?;
            } else {
                // In the middle of a frame, a timeout is a protocol error.
                match self.await_bytes(deadline).await {
                    Err(error) if error.kind() == ErrorKind::TimedOut => return Err(late()),
                    arrived => arrived?,
                }
                let count = self.unread.len().min(upto - filled);
                let buffered = &self.buffer[self.unread.start..][..count];
                bytes[filled..][..count].copy_from_slice(buffered);
                filled += count;
                self.unread.start += count;
            }
            // `until` lets a read that is ready win over the deadline. Without this check, a peer
            // that keeps sending a few bytes would never time out.
            if filled < upto && self.host.now() > deadline {
                return Err(late());
            }
        }
        Ok(())
    }

    /// Reads a frame's length prefix, and returns it with the frame's total size. Rejects a frame
    /// that is longer than `limit`.
    pub async fn prefix(&mut self, limit: u32, deadline: Duration) -> io::Result<(Vec<u8>, usize)> {
        let mut bytes = Vec::new();
        self.read_until(&mut bytes, 4, deadline).await?;
        wire::next_frame(&bytes, limit).map_err(invalid)?;
        let end = frame_bytes(&bytes);
        Ok((bytes, end))
    }

    /// Reads a whole frame, including its length prefix.
    pub async fn frame(&mut self, limit: u32, deadline: Duration) -> io::Result<Vec<u8>> {
        let (mut frame, end) = self.prefix(limit, deadline).await?;
        self.read_until(&mut frame, end, deadline).await?;
        Ok(frame)
    }
}

/// Returns a frame's size including its prefix, which [`wire::next_frame`] must have checked.
pub fn frame_bytes(prefix: &[u8]) -> usize {
    4 + prefix.first_chunk().map_or(0, |prefix| u32::from_be_bytes(*prefix) as usize)
}

/// Turns a read of no bytes, which means that the peer has closed the connection, into an error.
fn fail_at_eof(count: usize) -> io::Result<usize> {
    if count == 0 { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(count) }
}

/// Returns the error for a protocol violation by the peer.
pub fn invalid(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// Locks a mutex and ignores poisoning. The first panic already stops the broker or the connection.
pub fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Joins the parts, behind a length prefix.
pub fn frame_of(parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}
