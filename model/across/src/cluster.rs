//! Forms the cluster: the processes connect, and check in a handshake that they run the same
//! search.
//!
//! Each process listens on its own address from the hosts file, dials every process with a lower
//! index, and accepts every one with a higher index. A process runs several *workers*, which are
//! threads of timely. The sockets then go to a [`Monitor`], which sends heartbeats and records the
//! first failure, and timely reads and writes through it.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use timely::CommunicationConfig;
use timely::communication::Hooks;
use timely::communication::allocator::zero_copy::initialize::initialize_networking_from_sockets;
use timely::communication::{AllocatorBuilder, allocator};

use crate::hosts::Hosts;
use crate::transport::{Connections, Failure, Monitor, PeerStream};

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// An incoming connection is dropped if it sends no handshake within this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The connected workers of all processes, ready for one search.
pub struct Cluster {
    /// One builder of timely's channels for each worker of this process. A search takes them.
    pub(crate) builders: Vec<AllocatorBuilder>,
    /// The number of workers in each process.
    pub(crate) per_process: usize,
    pub(crate) processes: usize,
    pub(crate) monitor: Arc<Monitor>,
}

/// How a process connects to the others.
#[derive(Clone, Debug)]
pub struct ClusterConfig<'a> {
    /// The addresses of all processes. Every process must have the same list.
    pub hosts: &'a Hosts,
    /// The index of this process in `hosts`, from 0.
    pub process: usize,
    /// The number of workers in this process. Every process must have the same number.
    pub workers: usize,
    /// A description of everything that defines the search; processes reject each other if it
    /// differs.
    pub question: &'a str,
    /// The connect timeout: how long to wait for the other processes to start.
    pub wait: Duration,
    /// The heartbeat timeout: a process that is silent for this long is considered failed.
    pub patience: Duration,
}

/// Why the cluster could not be formed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ConnectError {
    /// The process index is not in the hosts file.
    #[error("there is no process {process}: the hosts file has {processes}, counted from 0")]
    NoSuchProcess { process: usize, processes: usize },
    /// This process cannot listen on its address.
    #[error(
        "cannot listen on {address}: {why}; is this the host of process {process}, and is the \
         port free?"
    )]
    NotHere { process: usize, address: String, why: String },
    /// Another process was not reached within the connect timeout.
    #[error(
        "process {process} ({address}) was not reached within {seconds} s: {why}; start it, with \
         the same hosts file"
    )]
    NotThere { process: usize, address: String, seconds: u64, why: String },
    /// Another process differs in the setting named by `what`.
    #[error("process {process} ({address}) differs in its {what}: {theirs}, here {ours}; {remedy}")]
    Differs {
        process: usize,
        address: String,
        what: &'static str,
        theirs: String,
        ours: String,
        remedy: &'static str,
    },
    /// Two processes claim the same index.
    #[error("two processes claim to be process {process}; give each its own number")]
    Taken { process: usize },
    /// Any other I/O error.
    #[error("the connections can't be used: {0}; start all processes again")]
    Io(String),
}

/// Dropping an unused cluster aborts the other processes, which would otherwise wait for it.
impl Drop for Cluster {
    fn drop(&mut self) {
        if !self.builders.is_empty() {
            self.monitor.fail(Failure::Left);
            let has_search_ended = false;
            self.monitor.disconnect(has_search_ended);
        }
    }
}

impl Cluster {
    /// A cluster of this process only, with at least one worker.
    pub fn local(workers: usize) -> Self {
        let per_process = workers.max(1);
        let built = CommunicationConfig::Process(per_process).try_build();
        let (builders, _) = built.expect("threads need no connection");
        Self { builders, per_process, processes: 1, monitor: Monitor::new(None) }
    }

    /// Connects to all other processes.
    pub fn connect(config: &ClusterConfig<'_>) -> Result<Self, ConnectError> {
        let processes = config.hosts.processes();
        let process = config.process;
        if process >= processes {
            return Err(ConnectError::NoSuchProcess { process, processes });
        }
        if processes == 1 {
            return Ok(Self::local(config.workers));
        }

        // Open a socket to every other process, and start to send heartbeats on them.
        let per_process = config.workers.max(1);
        let sockets = Connector::listen(config, per_process)?.connect_all()?;
        let io_error = |error: io::Error| ConnectError::Io(error.to_string());
        let monitor =
            Monitor::new(Some(Connections::new(sockets, config.patience).map_err(io_error)?));
        let shared = Arc::clone(&monitor);
        std::thread::spawn(move || shared.connections.as_ref().map(Connections::send_heartbeats));

        // Let timely build its channels: in memory between the workers of this process, and over
        // the monitored sockets to all others. `refill` and `spill` are its default buffer
        // policies.
        let Hooks { refill, spill, .. } = Hooks::default();
        let in_process = allocator::ProcessBuilder::new_typed_vector(per_process, refill, spill);
        let streams = PeerStream::all(&monitor).map_err(io_error)?;
        let hooks = Hooks::default();
        let built =
            initialize_networking_from_sockets(in_process, streams, process, per_process, hooks);
        let (builders, guard) = built.map_err(io_error)?;

        // Dropping the guard would join timely's network threads, and panic if one of them has
        // unwound after a lost connection. The join is unnecessary, because the monitor tracks
        // whether everything was sent and received.
        std::mem::forget(guard);
        let builders = builders.into_iter().map(AllocatorBuilder::Tcp).collect();
        Ok(Self { builders, per_process, processes, monitor })
    }
}

fn pause() {
    std::thread::sleep(RETRY_INTERVAL);
}

/// Establishes one connection to each other process.
struct Connector<'a> {
    config: &'a ClusterConfig<'a>,
    handshake: Handshake,
    listener: TcpListener,
    deadline: Instant,
}

/// The address and socket of each process, by process index. This process's own entry is `None`.
type Sockets = Vec<Option<(String, TcpStream)>>;

impl<'a> Connector<'a> {
    fn listen(config: &'a ClusterConfig<'a>, workers: usize) -> Result<Self, ConnectError> {
        let ClusterConfig { hosts, process, question: description, wait, .. } = *config;
        let handshake = Handshake::new(process, hosts.processes(), workers, description);
        let address = hosts.address(process);
        let listener = TcpListener::bind(address).and_then(|listener| {
            listener.set_nonblocking(true)?;
            Ok(listener)
        });
        let listener = listener.map_err(|why| ConnectError::NotHere {
            process,
            address: address.to_owned(),
            why: why.to_string(),
        })?;
        Ok(Self { config, handshake, listener, deadline: Instant::now() + wait })
    }

    /// Dials each process with a lower index, and accepts each with a higher one.
    fn connect_all(&self) -> Result<Sockets, ConnectError> {
        let hosts = self.config.hosts;
        let mut sockets: Vec<Option<TcpStream>> = (0..hosts.processes()).map(|_| None).collect();
        for (process, slot) in sockets.iter_mut().enumerate().take(self.config.process) {
            *slot = Some(self.dial(process)?);
        }

        while let Some(missing) =
            (self.config.process + 1..sockets.len()).find(|process| sockets[*process].is_none())
        {
            let (process, socket) = self.accept(missing)?;
            if sockets[process].replace(socket).is_some() {
                return Err(ConnectError::Taken { process });
            }
        }

        let with_address = |(n, socket): (usize, Option<TcpStream>)| {
            socket.map(|socket| (hosts.address(n).to_owned(), socket))
        };
        Ok(sockets.into_iter().enumerate().map(with_address).collect())
    }

    fn unreachable(&self, process: usize, why: &impl ToString) -> ConnectError {
        ConnectError::NotThere {
            process,
            address: self.config.hosts.address(process).to_owned(),
            seconds: self.config.wait.as_secs(),
            why: why.to_string(),
        }
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Connects to a process, retrying until the deadline.
    fn dial(&self, process: usize) -> Result<TcpStream, ConnectError> {
        let address = self.config.hosts.address(process);
        loop {
            let error = match self.open_socket(address) {
                Ok(socket) => match self.exchange_handshakes(&socket, self.time_left()) {
                    Ok(handshake) => {
                        self.check_peer(process, &handshake)?;
                        return Ok(socket);
                    }
                    Err(HandshakeError::WrongProtocol) => {
                        let why = "another service is listening there";
                        return Err(self.unreachable(process, &why));
                    }
                    Err(HandshakeError::Io(error)) => error,
                },
                Err(error) => error,
            };

            if self.time_left().is_zero() {
                return Err(self.unreachable(process, &error));
            }
            pause();
        }
    }

    /// Makes one attempt at each address that the host name resolves to.
    fn open_socket(&self, address: &str) -> io::Result<TcpStream> {
        let mut last = io::Error::other("its host name does not resolve");
        for resolved in address.to_socket_addrs()? {
            let attempt =
                TcpStream::connect_timeout(&resolved, self.time_left().max(RETRY_INTERVAL));
            match attempt {
                Ok(socket) => return Ok(socket),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Accepts the next process. Connections without a valid handshake are dropped. If the time is
    /// up, the error names the process `missing`.
    fn accept(&self, missing: usize) -> Result<(usize, TcpStream), ConnectError> {
        loop {
            match self.listener.accept() {
                Ok((socket, _)) => {
                    let blocking = socket.set_nonblocking(false).map_err(HandshakeError::Io);
                    let handshake = blocking.and_then(|()| {
                        self.exchange_handshakes(&socket, self.time_left().min(HANDSHAKE_TIMEOUT))
                    });
                    let Ok(handshake) = handshake else { continue };
                    let process = handshake.process as usize;
                    self.check_peer(process, &handshake)?;
                    return Ok((process, socket));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(ConnectError::Io(error.to_string())),
            }
            if self.time_left().is_zero() {
                return Err(self.unreachable(missing, &"it did not connect"));
            }
            pause();
        }
    }

    fn exchange_handshakes(
        &self,
        socket: &TcpStream,
        wait: Duration,
    ) -> Result<Handshake, HandshakeError> {
        socket.set_read_timeout(Some(wait.max(RETRY_INTERVAL)))?;
        self.handshake.send(socket)?;
        Handshake::receive(socket)
    }

    /// Checks that the peer is the expected process, and runs the same search.
    fn check_peer(&self, process: usize, theirs: &Handshake) -> Result<(), ConnectError> {
        let ours = &self.handshake;
        let hosts = self.config.hosts;
        let is_known = process < hosts.processes();
        let address = if is_known { hosts.address(process) } else { "nowhere" };
        let differs = |what, theirs: &dyn ToString, ours: &dyn ToString, remedy| {
            Err(ConnectError::Differs {
                process,
                address: address.to_owned(),
                what,
                theirs: theirs.to_string(),
                ours: ours.to_string(),
                remedy,
            })
        };

        // The peer must have a valid index other than ours, and be the process that was dialled. If
        // there are several differences, only the first one below is reported.
        let is_another_member = theirs.process != ours.process && theirs.process < ours.processes;
        if theirs.version != ours.version {
            let remedy = "start all processes from the same build";
            differs("version", &theirs.version, &ours.version, remedy)
        } else if theirs.processes != ours.processes {
            let remedy = "start all processes with the same hosts file";
            differs("number of processes", &theirs.processes, &ours.processes, remedy)
        } else if theirs.process as usize != process || !is_another_member {
            Err(ConnectError::Taken { process: theirs.process as usize })
        } else if theirs.workers != ours.workers {
            let remedy = "give all processes the same number";
            differs("number of workers", &theirs.workers, &ours.workers, remedy)
        } else if theirs.description != ours.description {
            let remedy = "start all processes with the same flags";
            differs("question", &quoted(&theirs.description), &quoted(&ours.description), remedy)
        } else {
            Ok(())
        }
    }
}

fn quoted(text: &str) -> String {
    format!("`{text}`")
}

const MAGIC: &[u8; 16] = b"levelwise-timely";

/// Increment on any incompatible change to what processes exchange.
const VERSION: u32 = 1;

/// The description of the search is truncated to this many bytes in the handshake.
const MAX_DESCRIPTION_BYTES: usize = 1 << 16;

/// The first message in each direction: which process this is, and which search it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Handshake {
    version: u32,
    process: u32,
    processes: u32,
    workers: u32,
    description: String,
}

#[derive(Debug)]
enum HandshakeError {
    /// The peer speaks another protocol.
    WrongProtocol,
    Io(io::Error),
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Handshake {
    /// Creates a handshake. The description is prefixed with the package version, so that the
    /// versions must match too.
    fn new(process: usize, processes: usize, workers: usize, description: &str) -> Self {
        let description = format!("{}: {description}", env!("CARGO_PKG_VERSION"));
        let mut len = description.len().min(MAX_DESCRIPTION_BYTES);
        while !description.is_char_boundary(len) {
            len -= 1;
        }
        Self {
            version: VERSION,
            process: process as u32,
            processes: processes as u32,
            workers: workers as u32,
            description: description[..len].to_owned(),
        }
    }

    fn send(&self, mut to: impl Write) -> io::Result<()> {
        let mut bytes = MAGIC.to_vec();
        let description = self.description.as_bytes();
        let len = description.len() as u32;
        for word in [self.version, self.process, self.processes, self.workers, len] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes.extend_from_slice(description);
        to.write_all(&bytes)
    }

    fn receive(mut from: impl Read) -> Result<Self, HandshakeError> {
        let mut magic = [0; 16];
        from.read_exact(&mut magic)?;
        if magic != *MAGIC {
            return Err(HandshakeError::WrongProtocol);
        }

        let mut word = || {
            let mut word = [0; 4];
            from.read_exact(&mut word).map(|()| u32::from_le_bytes(word))
        };
        let [version, process, processes, workers, len] =
            [word()?, word()?, word()?, word()?, word()?];
        if len as usize > MAX_DESCRIPTION_BYTES {
            return Err(HandshakeError::WrongProtocol);
        }

        let mut description = vec![0; len as usize];
        from.read_exact(&mut description)?;
        let description =
            String::from_utf8(description).map_err(|_| HandshakeError::WrongProtocol)?;
        Ok(Self { version, process, processes, workers, description })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_round_trips_and_another_protocol_is_rejected() {
        let handshake = Handshake::new(1, 2, 3, "what?");
        let mut bytes = Vec::new();
        handshake.send(&mut bytes).expect("memory");
        assert_eq!(Handshake::receive(&bytes[..]).expect("a handshake"), handshake);
        assert!(matches!(
            Handshake::receive(&bytes[..bytes.len() - 1]),
            Err(HandshakeError::Io(_))
        ));
        let foreign = Handshake::receive(&b"GET / HTTP/1.1\r\n\r\n"[..]);
        assert!(matches!(foreign, Err(HandshakeError::WrongProtocol)));
    }
}
