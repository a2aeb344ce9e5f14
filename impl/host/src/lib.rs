//! A broker's interface to its machine: time, tasks, randomness, sockets and files.
//!
//! The broker and its quorum access these only through a [`Host`]. The same code therefore runs on
//! an operating system ([`os`]) and in the simulator of `conform simulate`.

mod files;
pub mod limit;
mod net;
pub mod os;
mod pulse;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use pin_project_lite::pin_project;

pub use files::{Boot, DiskSpace, Entry, File, Files, Held, Open, Stamp};
pub use limit::Limit;
pub use net::{Listener, Socket};
pub use pulse::{AtWork, Pulse};

/// A boxed future that runs on a [`Host`].
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The real or simulated machine that a process runs on.
pub trait Host: Send + Sync {
    /// Returns the monotonic time since the process started.
    fn now(&self) -> Duration;

    /// Returns the milliseconds since 1970. This clock can jump in either direction.
    fn wall_ms(&self) -> i64;

    /// Completes once [`now`](Self::now) has reached `at`.
    fn sleep_until(&self, at: Duration) -> Task;

    /// Runs a task until it completes or the process exits.
    fn spawn(&self, name: &'static str, task: Task) -> io::Result<()>;

    /// Spawns a task that may block its thread by calling [`files`](Self::files).
    fn spawn_blocking(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.spawn(name, task)
    }

    /// Fills `bytes` with random data.
    fn random(&self, bytes: &mut [u8]) -> io::Result<()>;

    /// Listens on `HOST:PORT`.
    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>>;

    /// Looks up the addresses of `HOST:PORT`, which can take seconds. By default the lookup is left
    /// to [`listen`](Self::listen) and [`connect`](Self::connect).
    fn resolve(&self, address: &str) -> Task<io::Result<Vec<String>>> {
        Box::pin(std::future::ready(Ok(vec![address.to_owned()])))
    }

    /// Connects to `HOST:PORT`. The caller must apply a timeout.
    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>>;

    /// How many files and sockets may be open.
    fn file_limit(&self) -> usize {
        usize::MAX
    }

    /// Returns the machine's file system.
    fn files(&self) -> Arc<dyn Files>;

    /// Lets each of this task's calls to [`files`](Self::files) count as a step in a pulse. On a
    /// real host, the task must have its thread to itself.
    fn attach(&self, pulse: &Arc<Pulse>) {
        pulse.attach();
    }

    /// In a simulation, waits out the latency of this task's calls to [`files`](Self::files).
    /// Completes at once on a real host. Await this before reporting the result of those calls.
    fn settle(&self) -> Task {
        // The future is zero-sized, so nothing is allocated.
        Box::pin(poll_fn(|_| Poll::Ready(())))
    }

    /// Writes a line to the operator's log, without waiting for its reader. `line` has no trailing
    /// newline. Returns false if the line is dropped.
    fn say(&self, line: &str) -> bool;
}

impl dyn Host + '_ {
    /// Completes after `time`.
    pub fn sleep(&self, time: Duration) -> Task {
        self.sleep_until(self.now().saturating_add(time))
    }

    /// Returns the result of `work`, or `None` if `deadline` comes first. No timer is created if
    /// `work` is ready at once.
    pub fn until<F: Future>(
        &self,
        deadline: Duration,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        let timer = async move { self.sleep_until(deadline).await };
        race(work.map(Some), timer.map(|()| None))
    }

    /// Returns the result of `work`, or `None` if it takes longer than `time` from now.
    pub fn within<F: Future>(
        &self,
        time: Duration,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        self.until(self.now().saturating_add(time), work)
    }
}

/// Returns the result of the future that completes first. If both are ready, `one` wins, which
/// keeps runs deterministic.
pub fn race<T>(
    one: impl Future<Output = T>,
    other: impl Future<Output = T>,
) -> impl Future<Output = T> {
    Race { one, other }
}

pin_project! {
    // This future is written by hand to keep nested races small. An `async fn` would store each of
    // the two futures twice.
    struct Race<A, B> {
        #[pin]
        one: A,
        #[pin]
        other: B,
    }
}

impl<A: Future, B: Future<Output = A::Output>> Future for Race<A, B> {
    type Output = A::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<A::Output> {
        let both = self.project();
        match both.one.poll(context) {
            Poll::Pending => both.other.poll(context),
            ready @ Poll::Ready(_) => ready,
        }
    }
}
