//! Runs a task on its own thread. The task may block, and its timers need no other thread.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

thread_local! {
    /// When to wake this thread: the earliest deadline of its task's pending sleeps.
    static ALARM: Cell<Option<Instant>> = const { Cell::new(None) };
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a task to completion on this thread.
pub fn block_on<T>(task: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut task = pin!(task);
    let mut context = Context::from_waker(&waker);
    loop {
        // Each sleep that is still pending sets the alarm again during the poll.
        ALARM.set(None);
        if let Poll::Ready(result) = task.as_mut().poll(&mut context) {
            return result;
        }
        match ALARM.get() {
            Some(at) => thread::park_timeout(at.saturating_duration_since(Instant::now())),
            None => thread::park(),
        }
    }
}

/// Completes at the time `at`. Works only under [`block_on`].
pub async fn sleep_until(at: Instant) {
    poll_fn(|_| {
        if Instant::now() >= at {
            return Poll::Ready(());
        }
        let earliest = ALARM.get().map_or(at, |other| other.min(at));
        ALARM.set(Some(earliest));
        Poll::Pending
    })
    .await;
}
