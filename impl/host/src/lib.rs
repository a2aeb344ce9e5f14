//! What a broker asks of its machine: time, tasks, chance, sockets and files.
//!
//! The broker and its quorum reach all of these through a [`Host`] and in no other way. So the same
//! code runs on an operating system ([`os`]) and in the simulator of `conform chaos --simulated`.

mod files;
mod net;
pub mod os;

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use pin_project_lite::pin_project;

pub use files::{Boot, Entry, File, Files, Held, Open, Stamp};
pub use net::{Listener, Socket};

/// A computation that waits for its host.
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The machine of one process.
pub trait Host: Send + Sync {
    /// The time since the process began. It never goes back.
    fn now(&self) -> Duration;

    /// Milliseconds since 1970. This clock can be set, also back.
    fn wall_ms(&self) -> i64;

    /// Ends once [`now`](Self::now) has reached `at`.
    fn sleep_until(&self, at: Duration) -> Task;

    /// Runs a task until it ends, or the process does.
    fn spawn(&self, name: &'static str, task: Task) -> io::Result<()>;

    /// The same for a task that uses [`files`](Self::files), whose calls block their thread.
    fn spawn_blocking(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.spawn(name, task)
    }

    /// Fills `bytes` at random.
    fn random(&self, bytes: &mut [u8]) -> io::Result<()>;

    /// Listens on `HOST:PORT`.
    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>>;

    /// Connects to `HOST:PORT`. The caller bounds the time.
    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>>;

    /// How many files and sockets may be open.
    fn file_limit(&self) -> usize {
        usize::MAX
    }

    /// Its file system.
    fn files(&self) -> Arc<dyn Files>;

    /// Ends once this task's calls of [`files`](Self::files) have taken their time. A real call has
    /// when it returns, and a simulated one has not. Await this before telling anybody the result.
    fn settle(&self) -> Task {
        // It has no size, so nothing is allocated.
        Box::pin(poll_fn(|_| Poll::Ready(())))
    }

    /// Writes a line for the operator. It has no line end.
    fn say(&self, line: &str);
}

impl dyn Host + '_ {
    /// Ends after this time.
    pub fn sleep(&self, time: Duration) -> Task {
        self.sleep_until(self.now().saturating_add(time))
    }

    /// The result of `work`, unless `deadline` comes first. Work that is ready needs no timer.
    pub fn until<F: Future>(
        &self,
        deadline: Duration,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        let timer = async move { self.sleep_until(deadline).await };
        race(work.map(Some), timer.map(|()| None))
    }

    /// The result of `work`, unless it takes longer than `time` from now.
    pub fn within<F: Future>(
        &self,
        time: Duration,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        self.until(self.now().saturating_add(time), work)
    }
}

/// The result that is there first; of `one` if both are. Nothing is left to chance.
pub fn race<T>(
    one: impl Future<Output = T>,
    other: impl Future<Output = T>,
) -> impl Future<Output = T> {
    Race { one, other }
}

pin_project! {
    // An `async fn` would hold each future twice, and these are nested deeply.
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
