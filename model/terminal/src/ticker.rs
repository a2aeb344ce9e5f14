//! Prints a long command's progress to standard error after 1, 2, 5 and 10 seconds, then every 10.

use std::fmt::Display;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use klog_trace::usage::print_error;

static STATUS: Mutex<String> = Mutex::new(String::new());

/// Sets the text of the next progress line.
pub fn status(text: String) {
    *STATUS.lock().unwrap_or_else(PoisonError::into_inner) = text;
}

/// Iterates over the items, and sets the status to `WHAT 3 of 7` for each.
pub fn counted<T>(what: impl Display, items: Vec<T>) -> impl Iterator<Item = T> {
    let all = items.len();
    (1..).zip(items).map(move |(number, item)| {
        status(format!("{what} {number} of {all}"));
        item
    })
}

/// Runs a command, and reports its status until it ends.
pub fn during<T>(program: &str, command: impl FnOnce() -> T) -> T {
    status("still running".to_owned());
    let started = Instant::now();
    thread::scope(|scope| {
        // Nothing is sent. The sender is dropped when the command ends, which wakes the thread.
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            for seconds in [1, 2, 5].into_iter().chain((10..).step_by(10)) {
                let wait = Duration::from_secs(seconds).saturating_sub(started.elapsed());
                if ended.recv_timeout(wait) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
                let status = STATUS.lock().unwrap_or_else(PoisonError::into_inner).clone();
                print_error(&format!("{program}: so far: {seconds} s, {status}"));
            }
        });
        command()
    })
}
