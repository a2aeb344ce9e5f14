//! What a broker asks of its machine: time, tasks, chance, sockets and files.
//!
//! The broker and its quorum reach all of these through a [`Host`] and in no other way. So the same
//! code runs on an operating system ([`os`]) and in the simulator of `conform chaos --simulated`.

mod files;
mod net;
pub mod os;

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

pub use files::{Entry, File, Files, Held, Open};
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

    /// Its file system.
    fn files(&self) -> Arc<dyn Files>;

    /// Ends once this task's calls of [`files`](Self::files) have taken their time. A real call has
    /// when it returns, and a simulated one has not. Await this before telling anybody the result.
    fn settle(&self) -> Task {
        Box::pin(std::future::ready(()))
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
    pub async fn until<T>(&self, deadline: Duration, work: impl Future<Output = T>) -> Option<T> {
        race(async { Some(work.await) }, async {
            self.sleep_until(deadline).await;
            None
        })
        .await
    }

    /// The result of `work`, unless it takes longer than `time`.
    pub async fn within<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        self.until(self.now().saturating_add(time), work).await
    }
}

/// The result that is there first; of `one` if both are. Nothing is left to chance.
pub async fn race<T>(one: impl Future<Output = T>, other: impl Future<Output = T>) -> T {
    let (mut one, mut other) = (pin!(one), pin!(other));
    poll_fn(|context| match one.as_mut().poll(context) {
        Poll::Pending => other.as_mut().poll(context),
        ready @ Poll::Ready(_) => ready,
    })
    .await
}
