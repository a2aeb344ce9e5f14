//! The connections between processes, and failure detection on them.
//!
//! Timely's network threads panic on an I/O error, so the streams in this module never return one.
//! Instead they record the failure in the [`Monitor`], which makes the workers exit. The reading
//! thread then unwinds without a message. A peer that is silent for too long counts as failed.
//!
//! A frame is one byte for its kind, a 4-byte little-endian length, and the payload.

use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::Duration;

use timely::communication::allocator::zero_copy::stream::Stream;

/// Why a distributed search was aborted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Failure {
    /// The connection to a process broke or timed out.
    #[error(
        "process {process} ({address}) was lost: {why}; the results cover only the completed \
         levels; start all processes again"
    )]
    Lost { process: usize, address: String, why: String },
    /// Another process aborted, and sent its reason.
    #[error("process {process} ({address}) aborted: {why}")]
    GaveUp { process: usize, address: String, why: String },
    /// This process dropped its `Cluster` before starting a search.
    #[error("it exited before the search began")]
    Left,
    /// A worker of this process panicked.
    #[error("this process failed: {0}; please report it")]
    Broken(String),
    /// Different processes could compute different fingerprints for the same state.
    #[error(
        "process {process} has unequal states with equal hashes, so the processes can't \
         agree on fingerprints; make the model's `Hash` distinguish its values"
    )]
    Unrepeatable { process: usize },
    /// A process received a state that it could not unpack.
    #[error(
        "process {process} received a state that it cannot unpack; start all processes from the \
         same build, with the same flags"
    )]
    Garbled { process: usize },
}

/// Tracks a process's first failure and its number of running workers. All threads share it.
#[derive(Debug, Default)]
pub struct Monitor {
    failed: AtomicBool,
    state: Mutex<MonitorState>,
    changed: Condvar,
    /// The connections, if there are other processes.
    pub connections: Option<Connections>,
}

#[derive(Debug, Default)]
struct MonitorState {
    failure: Option<Failure>,
    /// How many workers of this process have not exited yet.
    workers: usize,
}

impl Monitor {
    pub fn new(connections: Option<Connections>) -> Arc<Self> {
        Arc::new(Self { connections, ..Self::default() })
    }

    fn state(&self) -> MutexGuard<'_, MonitorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a failure; only the first one is kept.
    pub fn fail(&self, failure: Failure) {
        self.state().failure.get_or_insert(failure);
        self.failed.store(true, SeqCst);
    }

    /// Records an internal failure of this process, such as a worker's panic.
    pub fn fail_internally(&self, why: &str) {
        self.fail(Failure::Broken(why.to_owned()));
    }

    pub fn has_failed(&self) -> bool {
        self.failed.load(SeqCst)
    }

    pub fn first_failure(&self) -> Option<Failure> {
        self.state().failure.clone()
    }

    /// Sets the number of running workers. It must be called before they start.
    pub fn expect_workers(&self, workers: usize) {
        self.state().workers = workers;
    }

    /// Waits until all workers have exited.
    fn wait_for_workers(&self) {
        let state = self.changed.wait_while(self.state(), |state| state.workers > 0);
        drop(state);
    }

    /// Closes the connections: gracefully if the search has `ended`, otherwise with an abort.
    pub fn disconnect(&self, ended: bool) {
        let Some(connections) = &self.connections else { return };
        if ended {
            connections.wait_until_closed(self);
        } else {
            let failure = self.first_failure().map(|failure| failure.to_string());
            connections.abort(&failure.unwrap_or_default());
        }
        connections.stop_heartbeats();
    }
}

/// Reports a worker's exit to the monitor, and whether it panicked.
pub struct WorkerGuard(Arc<Monitor>);

impl WorkerGuard {
    pub fn new(monitor: &Arc<Monitor>) -> Self {
        Self(Arc::clone(monitor))
    }
}

impl Drop for WorkerGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail_internally("a panic outside the model");
        }
        self.0.state().workers -= 1;
        self.0.changed.notify_all();
    }
}

/// The type of a frame that carries timely's own data.
const DATA: u8 = 0;
const HEARTBEAT: u8 = 1;
/// A graceful end of the stream.
const DONE: u8 = 2;
/// The sender aborts; the payload is its reason.
const ABORT: u8 = 3;

/// A frame begins with its kind and the length of its payload.
const HEADER_BYTES: usize = 1 + size_of::<u32>();

const MAX_REASON_BYTES: usize = 4096;

/// The connections of a process.
#[derive(Debug)]
pub struct Connections {
    peers: Vec<Option<Peer>>,
    /// How long a peer may be silent before it is considered lost.
    timeout: Duration,
    state: Mutex<ConnectionState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct ConnectionState {
    /// The number of connection directions that are still open. Each peer starts with two.
    open: usize,
    /// Set to stop the heartbeats.
    ended: bool,
}

#[derive(Debug)]
struct Peer {
    address: String,
    writer: Mutex<Writer>,
}

#[derive(Debug)]
struct Writer {
    socket: TcpStream,
    /// Whether the last frame, `DONE` or `ABORT`, was sent. No heartbeat may follow it.
    done: bool,
}

impl Writer {
    fn send(&mut self, kind: u8, bytes: &[u8]) -> io::Result<()> {
        let mut frame = Vec::with_capacity(HEADER_BYTES + bytes.len());
        frame.push(kind);
        frame.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        frame.extend_from_slice(bytes);
        self.socket.write_all(&frame)
    }
}

impl Connections {
    /// Takes the address and socket of each other process, and `None` for this one.
    pub fn new(sockets: Vec<Option<(String, TcpStream)>>, timeout: Duration) -> io::Result<Self> {
        let mut peers = Vec::new();
        for socket in sockets {
            let Some((address, socket)) = socket else {
                peers.push(None);
                continue;
            };
            socket.set_nonblocking(false)?;
            socket.set_nodelay(true)?;
            socket.set_read_timeout(Some(timeout))?;
            socket.set_write_timeout(Some(timeout))?;
            let writer = Mutex::new(Writer { socket, done: false });
            peers.push(Some(Peer { address, writer }));
        }

        let open = 2 * peers.iter().flatten().count();
        let state = Mutex::new(ConnectionState { open, ended: false });
        Ok(Self { peers, timeout, state, changed: Condvar::new() })
    }

    fn state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn peer(&self, n: usize) -> &Peer {
        self.peers[n].as_ref().expect("a process has no connection to itself")
    }

    /// Records that one direction of one connection has closed.
    fn close_one(&self) {
        let mut state = self.state();
        state.open = state.open.saturating_sub(1);
        drop(state);
        self.changed.notify_all();
    }

    /// Waits until all connections are closed in both directions. The outcome is final by now, so
    /// losing a peer here is harmless.
    fn wait_until_closed(&self, monitor: &Monitor) {
        let mut state = self.state();
        let step = Duration::from_millis(20);
        let mut waited = Duration::ZERO;
        while state.open > 0 && !monitor.has_failed() && waited < 2 * self.timeout {
            let woken = self.changed.wait_timeout(state, step);
            (state, _) = woken.unwrap_or_else(PoisonError::into_inner);
            waited += step;
        }
    }

    /// Notifies all peers that this process aborts.
    fn abort(&self, why: &str) {
        let mut len = why.len().min(MAX_REASON_BYTES);
        while !why.is_char_boundary(len) {
            len -= 1;
        }

        for peer in self.peers.iter().flatten() {
            if let Some(mut writer) = try_lock(&peer.writer) {
                // Ignore errors: a peer that misses the abort frame still notices the closed
                // connection.
                let _ = writer.send(ABORT, &why.as_bytes()[..len]);
                let _ = writer.socket.shutdown(Shutdown::Write);
                writer.done = true;
            }
        }
    }

    fn stop_heartbeats(&self) {
        self.state().ended = true;
        self.changed.notify_all();
    }

    /// Sends heartbeats to all peers, and blocks until `stop_heartbeats` is called.
    pub fn send_heartbeats(&self) {
        let mut state = self.state();
        while !state.ended {
            drop(state);
            for peer in self.peers.iter().flatten() {
                // If the lock is held, another thread is writing. Its write serves as a heartbeat
                // or detects the failure.
                if let Some(mut writer) = try_lock(&peer.writer)
                    && !writer.done
                {
                    let _ = writer.send(HEARTBEAT, &[]);
                }
            }
            let woken = self
                .changed
                .wait_timeout_while(self.state(), self.timeout / 4, |state| !state.ended);
            (state, _) = woken.unwrap_or_else(PoisonError::into_inner);
        }
    }
}

fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// The stream to one peer, as timely uses it.
pub struct PeerStream {
    monitor: Arc<Monitor>,
    process: usize,
    reader: BufReader<TcpStream>,
    /// Unread bytes of the current frame.
    unread_in_frame: usize,
}

impl PeerStream {
    /// The stream to each other process, in order.
    pub fn all(monitor: &Arc<Monitor>) -> io::Result<Vec<Option<Self>>> {
        let Some(connections) = &monitor.connections else { return Ok(Vec::new()) };
        let processes = 0..connections.peers.len();
        let stream =
            |n: usize| connections.peers[n].as_ref().map(|_| Self::to(monitor, n)).transpose();
        processes.map(stream).collect()
    }

    fn to(monitor: &Arc<Monitor>, process: usize) -> io::Result<Self> {
        let connections = monitor.connections.as_ref().expect("a stream has a connection");
        let writer =
            connections.peer(process).writer.lock().unwrap_or_else(PoisonError::into_inner);
        let reader = BufReader::new(writer.socket.try_clone()?);
        Ok(Self { monitor: Arc::clone(monitor), process, reader, unread_in_frame: 0 })
    }

    fn connections(&self) -> &Connections {
        self.monitor.connections.as_ref().expect("a stream has a connection")
    }

    fn report_lost(&self, why: &io::Error) {
        let why = match why.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe => "it exited or closed the connection".to_owned(),
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                format!("no heartbeat for {} s", self.connections().timeout.as_secs())
            }
            _ => why.to_string(),
        };
        let address = self.connections().peer(self.process).address.clone();
        self.monitor.fail(Failure::Lost { process: self.process, address, why });
    }

    /// Reads dataflow bytes, handling control frames in between; 0 at the end of the stream.
    fn read_data(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread_in_frame == 0 {
            let mut header = [0; HEADER_BYTES];
            self.reader.read_exact(&mut header)?;
            let [kind, len @ ..] = header;
            let len = u32::from_le_bytes(len) as usize;
            match kind {
                DATA => self.unread_in_frame = len,
                HEARTBEAT if len == 0 => {}
                DONE if len == 0 => {
                    // The peer has sent everything, so the incoming direction is closed.
                    self.connections().close_one();
                    return Ok(0);
                }
                ABORT if len <= MAX_REASON_BYTES => {
                    let mut why = vec![0; len];
                    self.reader.read_exact(&mut why)?;
                    let process = self.process;
                    let why = String::from_utf8_lossy(&why).into_owned();
                    let address = self.connections().peer(process).address.clone();
                    self.monitor.fail(Failure::GaveUp { process, address, why });
                    // The caller reports this as a lost connection, but the monitor keeps only the
                    // first failure, which has the peer's own reason.
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                _ => return Err(io::Error::other("it sent a malformed frame")),
            }
        }

        let limit = self.unread_in_frame.min(buffer.len());
        let read = self.reader.read(&mut buffer[..limit])?;
        self.unread_in_frame -= read;
        if read == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(read) }
    }
}

impl Read for PeerStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_data(buffer).or_else(|error| {
            self.report_lost(&error);
            // Do not return the error, because timely would print a panic and take the workers
            // down. Instead, wait for the workers to exit, and then unwind without a message.
            self.monitor.wait_for_workers();
            std::panic::resume_unwind(Box::new("a connection was lost"))
        })
    }
}

impl Write for PeerStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.monitor.has_failed() {
            let connections = self.connections();
            let peer = connections.peer(self.process);
            let mut writer = peer.writer.lock().unwrap_or_else(PoisonError::into_inner);
            let sent = writer.send(DATA, bytes);
            drop(writer);
            if let Err(error) = sent {
                self.report_lost(&error);
            }
        }
        // Claim success even after a failure, because timely would panic on an error.
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stream for PeerStream {
    fn try_clone(&self) -> io::Result<Self> {
        Self::to(&self.monitor, self.process)
    }

    fn set_nonblocking(&self, _: bool) -> io::Result<()> {
        Ok(())
    }

    fn shutdown(&self, _: Shutdown) -> io::Result<()> {
        if !self.monitor.has_failed() {
            let connections = self.connections();
            let peer = connections.peer(self.process);
            let mut writer = peer.writer.lock().unwrap_or_else(PoisonError::into_inner);
            let sent = writer.send(DONE, &[]);
            let sent = sent.and_then(|()| match writer.socket.shutdown(Shutdown::Write) {
                // macOS returns this error if the peer has already read `DONE` and closed.
                Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
                other => other,
            });

            writer.done = true;
            drop(writer);
            if let Err(error) = sent {
                self.report_lost(&error);
            }
            connections.close_one();
        }
        Ok(())
    }
}
