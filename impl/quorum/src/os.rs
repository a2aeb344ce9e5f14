//! The host that a voter runs on in production: one thread for tokio, and one for the disk.

#![expect(clippy::disallowed_methods, reason = "this is the host of a real voter")]

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::Shutdown;
use std::net::ToSocketAddrs as _;
use std::os::fd::AsFd as _;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use klog_host::os::{OsFiles, block_on};
use klog_host::{Files, Host, Listener, Socket, Task};
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::lock::lock;

/// Returns the host that a voter runs on in production. Its thread exits when the host is dropped.
pub fn os_host() -> io::Result<Arc<dyn Host>> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();

    // The host holds the sender, so dropping the host ends the thread's wait.
    let (alive, dropped) = oneshot::channel();
    thread::Builder::new().name("quorum".into()).spawn(move || {
        let _ = runtime.block_on(dropped);
        // Do not wait for pending DNS lookups.
        runtime.shutdown_background();
    })?;
    Ok(Arc::new(OsHost { runtime: handle, began: Instant::now(), _alive: alive }))
}

struct OsHost {
    runtime: Handle,
    began: Instant,
    _alive: oneshot::Sender<()>,
}

impl Host for OsHost {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn wall_ms(&self) -> i64 {
        UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64)
    }

    fn sleep_until(&self, at: Duration) -> Task {
        let _entered = self.runtime.enter();
        match self.began.checked_add(at) {
            Some(at) => Box::pin(tokio::time::sleep_until(at.into())),
            None => Box::pin(std::future::pending()),
        }
    }

    fn spawn(&self, _: &'static str, task: Task) -> io::Result<()> {
        self.runtime.spawn(task);
        Ok(())
    }

    fn spawn_blocking(&self, name: &'static str, task: Task) -> io::Result<()> {
        thread::Builder::new().name(name.into()).spawn(|| block_on(task)).map(drop)
    }

    fn random(&self, bytes: &mut [u8]) -> io::Result<()> {
        getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()))
    }

    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let _entered = self.runtime.enter();
        let open = (TcpListener::from_std(listener)?, Waker::noop().clone());
        Ok(Arc::new(OsListener { runtime: self.runtime.clone(), open: Mutex::new(Some(open)) }))
    }

    fn resolve(&self, address: &str) -> Task<io::Result<Vec<String>>> {
        let address = address.to_owned();
        let found = self.runtime.spawn_blocking(move || address.to_socket_addrs());
        Box::pin(async { Ok(found.await??.map(|address| address.to_string()).collect()) })
    }

    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>> {
        let runtime = self.runtime.clone();
        let address = address.to_owned();
        let mut connecting = Box::pin(async { socket(TcpStream::connect(address).await?) });
        Box::pin(poll_fn(move |context| {
            let _entered = runtime.enter();
            connecting.as_mut().poll(context)
        }))
    }

    fn files(&self) -> Arc<dyn Files> {
        OsFiles::shared()
    }

    /// A voter has no log. It reports to its broker.
    fn say(&self, _: &str) -> bool {
        false
    }
}

struct OsListener {
    runtime: Handle,
    /// The listener and the waker of the accepting task. `None` once closed.
    open: Mutex<Option<(TcpListener, Waker)>>,
}

impl Listener for OsListener {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<Arc<dyn Socket>>> {
        let mut open = lock(&self.open);
        let (listener, waker) = open.as_mut().ok_or(ErrorKind::NotConnected)?;
        waker.clone_from(context.waker());
        let _entered = self.runtime.enter();
        let (stream, _) = ready!(listener.poll_accept(context))?;
        Poll::Ready(socket(stream))
    }

    fn close(&self) {
        if let Some((_, waker)) = lock(&self.open).take() {
            waker.wake();
        }
    }
}

struct OsSocket(TcpStream);

fn socket(stream: TcpStream) -> io::Result<Arc<dyn Socket>> {
    stream.set_nodelay(true)?;
    Ok(Arc::new(OsSocket(stream)))
}

impl Socket for OsSocket {
    fn poll_read(&self, context: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_read_ready(context))?;
            match self.0.try_read(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
        }
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<()> {
        let peek = poll_fn(|context| self.0.poll_peek(context, &mut ReadBuf::new(&mut [0])));
        // Opt out of tokio's cooperative scheduling, which can return `Pending` for a readable
        // socket. The caller would then mistake a closed connection for an open one.
        pin!(tokio::task::unconstrained(peek)).poll(context).map(drop)
    }

    fn poll_write(
        &self,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(context))?;
            match self.0.try_write_vectored(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
        }
    }

    /// Closes both directions. tokio's stream cannot do that, so this uses a duplicate descriptor.
    fn close(&self) {
        let second = self.0.as_fd().try_clone_to_owned().map(std::net::TcpStream::from);
        let _ = second.and_then(|stream| stream.shutdown(Shutdown::Both));
    }

    fn peer(&self) -> String {
        self.0.peer_addr().map_or_else(|_| "unknown".into(), |address| address.to_string())
    }
}
