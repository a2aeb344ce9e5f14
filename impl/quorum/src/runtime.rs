//! Gives openraft and this crate time, tasks and randomness. They come from the current
//! [`klog_host::Host`], which is either the operating system or the simulator.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::mem;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use klog_host::Task;
use openraft::AsyncRuntime;
use openraft::impls::TokioRuntime;
use pin_project_lite::pin_project;
use tokio::sync::oneshot;

use crate::scope::{Handle, Lost, current};

/// An offset added to the host's clock. It prevents an underflow when openraft computes an instant
/// that is earlier than the start of the process.
const ORIGIN: Duration = Duration::from_secs(1 << 32);

/// A time on the host's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(Duration);

impl Instant {
    pub fn now() -> Self {
        Self(ORIGIN + current(|scope| scope.host.now()))
    }

    pub fn elapsed(self) -> Duration {
        Self::now() - self
    }
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        Self::now()
    }

    fn checked_add(&self, time: Duration) -> Option<Self> {
        self.0.checked_add(time).map(Self)
    }

    fn checked_sub(&self, time: Duration) -> Option<Self> {
        self.0.checked_sub(time).map(Self)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self(self.0.saturating_add(time))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, time: Duration) -> Self {
        Self(self.0.saturating_sub(time))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, time: Duration) {
        *self = *self + time;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, time: Duration) {
        *self = *self - time;
    }
}

pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Handle<T> {
    // Clone the scope, so that the thread-local is not borrowed during `spawn`. If `spawn` fails,
    // it drops the task, and that needs the thread-local too.
    current(Clone::clone).spawn(work)
}

pub fn sleep(time: Duration) -> Task {
    sleep_until(Instant::now() + time)
}

pub fn sleep_until(at: Instant) -> Task {
    current(|scope| scope.host.sleep_until(at.0.saturating_sub(ORIGIN)))
}

/// Returns the result of `work`, or an error if it takes longer than `time` from now.
pub fn timeout<F: Future>(time: Duration, work: F) -> Timeout<F> {
    Timeout { work, deadline: Instant::now() + time, timer: None }
}

/// Lets the other tasks run.
pub async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pin_project! {
    /// A future with a deadline. A ready result wins over the deadline, and needs no timer.
    pub struct Timeout<F> {
        #[pin]
        work: F,
        deadline: Instant,
        timer: Option<Task>,
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = io::Result<F::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(result) = this.work.poll(context) {
            return Poll::Ready(Ok(result));
        }
        let timer = this.timer.get_or_insert_with(|| sleep_until(*this.deadline));
        timer.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

/// A random number generator backed by the host.
pub struct Chance;

impl Chance {
    fn bytes<const N: usize>(&mut self) -> Result<[u8; N], Infallible> {
        let mut bytes = [0; N];
        rand_core::TryRng::try_fill_bytes(self, &mut bytes).map(|()| bytes)
    }
}

impl rand_core::TryRng for Chance {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.bytes().map(u32::from_le_bytes)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        self.bytes().map(u64::from_le_bytes)
    }

    /// Ignores errors, because only the jitter of timers depends on these bytes.
    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        drop(current(|scope| scope.host.random(bytes)));
        Ok(())
    }
}

/// The async runtime for openraft. It adds no randomness to a simulation, because openraft's
/// `select!` calls poll in a fixed order. It uses tokio's channels, which need no tokio runtime.
#[derive(Debug)]
pub struct Hosted;

impl AsyncRuntime for Hosted {
    type JoinError = Lost;
    type JoinHandle<T: Send + 'static> = Handle<T>;
    type Sleep = Task;
    type Instant = Instant;
    type TimeoutError = io::Error;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = Chance;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(work: T) -> Handle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        spawn(work)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        let begun = current(Clone::clone).spawn_blocking(async { drop(sender.send(work())) });
        async {
            begun?;
            result.await.map_err(|_| io::Error::other(Lost))
        }
    }

    fn sleep(time: Duration) -> Task {
        sleep(time)
    }

    fn sleep_until(at: Instant) -> Task {
        sleep_until(at)
    }

    fn timeout<R, F: Future<Output = R> + Send>(time: Duration, work: F) -> Self::Timeout<R, F> {
        timeout(time, work)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(at: Instant, work: F) -> Self::Timeout<R, F> {
        Timeout { work, deadline: at, timer: None }
    }

    /// Reports every task that ended without a result as a panic. The only other cause is that all
    /// tasks were dropped together, and then no task is left to call this function.
    fn is_panic(_: &Lost) -> bool {
        true
    }

    fn thread_rng() -> Chance {
        Chance
    }

    fn new(_threads: usize) -> Self {
        Self
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, work: F) -> T {
        klog_host::os::block_on(work)
    }
}
