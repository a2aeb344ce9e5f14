//! The host of a real broker: a thread for each task, blocking sockets, and the system's clocks.
//!
//! This host also handles TLS and the login to other brokers, so the tasks see only plain sockets.
//!
//! Here a `poll_` method may block, because its task has the thread to itself. It returns `Pending`
//! only after a socket timeout or a similar interruption.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this is the host of a real broker"
)]

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IoSlice, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use klog_host::os::{self, OsFiles};
use klog_host::{Files, Host, Listener, Socket, Task};

use super::console::STANDARD_ERROR;
use crate::client::{ClientError, Connection};
use crate::security::{Dialer, Stream};
use crate::server::settings::Settings;
use crate::server::shared::frames::{FRAME_TIME, invalid};

/// The read and write timeout on the metrics port.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);

/// The read timeout on connections to other brokers, which lets the task check its deadline.
const PEER_READ_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Threads {
    /// The zero of the monotonic clock.
    started: Instant,
    files: Arc<dyn Files>,
    /// The socket settings of each listener, by address.
    listeners: BTreeMap<String, SocketOptions>,
    /// The security settings for connections to other brokers.
    dialer: Dialer,
    dial_timeout: Duration,
}

/// A listener's TLS settings and timeouts.
#[derive(Clone)]
struct SocketOptions {
    tls: Option<Arc<rustls::ServerConfig>>,
    /// This timeout lets a blocked task check its deadline.
    read_timeout: Duration,
    write_timeout: Duration,
}

impl Threads {
    /// Creates the host. Reads the TLS files, so that an invalid one fails at startup.
    pub fn new(settings: &Settings, flush: fn(&Path) -> io::Result<()>) -> Result<Self, String> {
        let mut listeners = BTreeMap::new();
        for listener in &settings.listeners {
            let (credentials, auth) = settings.security_of(listener);
            let tls =
                if listener.protocol.has_tls { Some(credentials.server(auth)?) } else { None };
            let read_timeout = FRAME_TIME.min(settings.max_idle);
            let options = SocketOptions { tls, read_timeout, write_timeout: FRAME_TIME };
            listeners.insert(listener.bound.to_string(), options);
        }

        // The console's thread must start while the system has threads to spare.
        LazyLock::force(&STANDARD_ERROR);

        let inter_broker = &settings.listeners[0];
        let (credentials, _) = settings.security_of(inter_broker);
        let dialer = credentials.dialer(inter_broker.protocol)?;

        Ok(Self {
            started: Instant::now(),
            files: OsFiles::flushed_by(flush),
            listeners,
            dialer,
            dial_timeout: settings.fetch_timeout,
        })
    }
}

impl Host for Threads {
    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn wall_ms(&self) -> i64 {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        since.unwrap_or_default().as_millis() as i64
    }

    fn sleep_until(&self, at: Duration) -> Task {
        match self.started.checked_add(at) {
            Some(at) => Box::pin(os::sleep_until(at)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn spawn(&self, name: &'static str, task: Task) -> io::Result<()> {
        thread::Builder::new().name(name.to_owned()).spawn(|| os::block_on(task)).map(drop)
    }

    /// Pauses after a failure, so that the threads of closed connections can exit before a retry.
    fn spawn_blocking(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.spawn(name, task).inspect_err(|_| pause(Duration::from_millis(10)))
    }

    fn random(&self, bytes: &mut [u8]) -> io::Result<()> {
        getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()))
    }

    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>> {
        // An address that belongs to no listener is the metrics port.
        let for_metrics = SocketOptions {
            tls: None,
            read_timeout: SCRAPE_TIMEOUT,
            write_timeout: SCRAPE_TIMEOUT,
        };
        let options = self.listeners.get(address).cloned().unwrap_or(for_metrics);
        Ok(Arc::new(Port { listener: TcpListener::bind(address)?, options }))
    }

    /// Fails with [`ErrorKind::InvalidData`] if the TLS handshake or the login fails.
    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>> {
        let address = address.to_owned();
        let timeout = self.dial_timeout;
        let dialer = self.dialer.clone();
        Box::pin(async move {
            match Connection::dial(&address, timeout, &dialer) {
                Ok(connection) => {
                    let stream = connection.into_stream(timeout.min(PEER_READ_TIMEOUT))?;
                    Ok(Arc::new(stream) as Arc<dyn Socket>)
                }
                Err(ClientError::Io(error)) => Err(error),
                Err(other) => Err(invalid(other.to_string())),
            }
        })
    }

    fn file_limit(&self) -> usize {
        os::file_limit()
    }

    fn files(&self) -> Arc<dyn Files> {
        self.files.clone()
    }

    fn say(&self, line: &str) -> bool {
        STANDARD_ERROR.say(line)
    }
}

struct Port {
    listener: TcpListener,
    options: SocketOptions,
}

impl Port {
    /// Blocks until a connection arrives.
    fn accept_blocking(&self) -> io::Result<Arc<dyn Socket>> {
        let (socket, _) = self.listener.accept()?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(self.options.read_timeout))?;
        socket.set_write_timeout(Some(self.options.write_timeout))?;
        Ok(Arc::new(Stream::accept(socket, self.options.tls.as_ref())?))
    }
}

impl Listener for Port {
    fn poll_accept(&self, _: &mut Context<'_>) -> Poll<io::Result<Arc<dyn Socket>>> {
        Poll::Ready(self.accept_blocking())
    }

    /// Connects to the port to wake the accepting task, which then drops the listener.
    fn close(&self) {
        if let Ok(address) = self.listener.local_addr() {
            drop(TcpStream::connect_timeout(&address, FRAME_TIME));
        }
    }
}

/// Turns errors of these `kinds` into `Pending`, so that the task checks its deadline and retries.
fn retry_on<T>(
    kinds: &[ErrorKind],
    context: &Context<'_>,
    result: io::Result<T>,
) -> Poll<io::Result<T>> {
    if result.as_ref().is_err_and(|error| kinds.contains(&error.kind())) {
        context.waker().wake_by_ref();
        return Poll::Pending;
    }
    Poll::Ready(result)
}

/// The transient errors, caused by a socket timeout, SIGCONT or a partial TLS record.
const TRANSIENT: [ErrorKind; 3] =
    [ErrorKind::WouldBlock, ErrorKind::TimedOut, ErrorKind::Interrupted];

impl Socket for Stream {
    fn poll_read(&self, context: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        retry_on(&TRANSIENT, context, (&*self).read(bytes))
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        retry_on(&TRANSIENT, context, self.socket.peek(&mut [0])).map(drop)
    }

    fn poll_write(
        &self,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        retry_on(&[ErrorKind::Interrupted], context, (&*self).write_vectored(bytes))
    }

    #[cfg(target_os = "linux")]
    fn try_write(&self, bytes: &[u8]) -> usize {
        // A connection with TLS has no bare socket, and leaves all writes to the blocking path.
        let Some(socket) = self.bare() else { return 0 };
        // The socket is a blocking one, and this flag makes a single write non-blocking. The offset
        // `u64::MAX` stands for the current position.
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        rustix::io::pwritev2(socket, &[IoSlice::new(bytes)], u64::MAX, flags).unwrap_or(0)
    }

    #[cfg(target_os = "linux")]
    fn send_file(
        &self,
        file: &dyn klog_host::File,
        range: std::ops::Range<u64>,
    ) -> Option<io::Result<usize>> {
        let mut position = range.start;
        let count = (range.end - range.start) as usize;
        let sent = rustix::fs::sendfile(self.bare()?, file.of_os()?, Some(&mut position), count);
        Some(match sent {
            // The caller repeats the call until the range is sent. So a file that ends too early
            // must be an error, while an interruption only counts as no progress.
            Ok(0) => Err(ErrorKind::WriteZero.into()),
            Err(rustix::io::Errno::INTR) => Ok(0),
            other => other.map_err(Into::into),
        })
    }

    fn close(&self) {
        drop(self.socket.shutdown(Shutdown::Both));
    }

    fn certificate(&self) -> Option<Vec<u8>> {
        self.peer_certificate()
    }

    fn peer(&self) -> String {
        self.socket.peer_addr().map_or_default(|address| address.to_string())
    }
}

pub fn pause(time: Duration) {
    thread::sleep(time);
}
