//! Keeps this process within its open-file limit, however many segments there are.
//!
//! An eighth of the limit is used to cache open files, and responses in flight may hold a few more.
//! The rest is for connections, and for files that are open only briefly.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::File;

/// Holds a cached file, or `None` once the file has been closed.
type CachedFile = Mutex<Option<Arc<dyn File>>>;

/// The cached open files, oldest first.
static KEPT: Mutex<VecDeque<Weak<CachedFile>>> = Mutex::new(VecDeque::new());

/// How many files are open.
pub(super) static OPEN: AtomicUsize = AtomicUsize::new(0);

/// How many descriptors this process may have.
pub fn file_limit() -> usize {
    getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize)
}

fn max_cached_files() -> usize {
    (file_limit() / 8).min(8192)
}

/// A file that stays open until its descriptor is needed for another file. Simulated files have no
/// descriptor, so they are never closed this way.
#[derive(Debug)]
pub struct Kept(Arc<CachedFile>);

impl Kept {
    /// Caches `file`. This may close the oldest cached file.
    pub fn new(file: Arc<dyn File>) -> Self {
        let is_real = file.of_os().is_some();
        let cached = Arc::new(Mutex::new(Some(file)));
        if is_real {
            lock(&KEPT).push_back(Arc::downgrade(&cached));
            close_all_but(max_cached_files());
        }
        Self(cached)
    }

    /// Returns the file, or `None` if it has been closed.
    pub fn get(&self) -> Option<Arc<dyn File>> {
        lock(&self.0).clone()
    }
}

/// Whether enough descriptors are free to keep `file` open while a client receives it.
pub fn may_lend(file: &dyn File) -> bool {
    // A simulated file needs no descriptor. Real files may exceed the size of the cache by half.
    file.of_os().is_none() || OPEN.load(Ordering::Relaxed) < max_cached_files() * 3 / 2
}

/// Closes the oldest cached files, until at most `count` are left.
fn close_all_but(count: usize) {
    let mut cache = lock(&KEPT);
    let surplus = cache.len().saturating_sub(count);
    let oldest: Vec<_> = cache.drain(..surplus).collect();
    drop(cache);

    for cached in oldest.iter().filter_map(Weak::upgrade) {
        *lock(&cached) = None;
    }
}

/// Runs `attempt`. If descriptors run out, closes the cached files and retries for up to a minute.
pub(super) fn patiently<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    // These attempts are 10 ms apart.
    for _ in 0..6000 {
        match attempt() {
            Err(error) if is_out_of_descriptors(&error) => close_all_but(0),
            done => return done,
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    attempt()
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
