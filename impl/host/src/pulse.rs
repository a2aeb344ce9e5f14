//! A task's signs of progress, by which another task can tell a hang from slow work.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

thread_local! {
    /// The pulse that this thread's calls to the real file system report to.
    static ATTACHED: RefCell<Option<Arc<Pulse>>> = const { RefCell::new(None) };
}

/// Counts the steps that a task completes. It reads no clock: a task hangs if it is at work, and
/// an observer keeps seeing the same count.
#[derive(Debug, Default)]
pub struct Pulse {
    beats: AtomicU64,
    is_at_work: AtomicBool,
    /// The path of the file system call that is under way, or else empty.
    path: Mutex<PathBuf>,
}

/// A task is at work until this is dropped.
#[must_use]
pub struct AtWork(Arc<Pulse>);

impl Pulse {
    /// Lets each call of this thread to the real file system count as a step.
    pub(crate) fn attach(self: &Arc<Self>) {
        ATTACHED.set(Some(self.clone()));
    }

    /// Notes that the task has something to do.
    pub fn begin_work(self: &Arc<Self>) -> AtWork {
        self.beat();
        self.is_at_work.store(true, Ordering::Relaxed);
        AtWork(self.clone())
    }

    /// Notes that the task has completed a step.
    pub fn beat(&self) {
        self.beats.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of steps so far, or `None` if the task has nothing to do.
    pub fn count(&self) -> Option<u64> {
        self.is_at_work.load(Ordering::Relaxed).then(|| self.beats.load(Ordering::Relaxed))
    }

    /// Returns the path of the file system call that the task is waiting for.
    pub fn awaited_path(&self) -> Option<PathBuf> {
        Some(self.path().clone()).filter(|path| !path.as_os_str().is_empty())
    }

    fn path(&self) -> MutexGuard<'_, PathBuf> {
        self.path.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        self.0.is_at_work.store(false, Ordering::Relaxed);
    }
}

/// Makes a call to the real file system, and shows it in this thread's pulse.
pub(crate) fn watched<T>(path: &Path, call: impl FnOnce() -> T) -> T {
    ATTACHED.with_borrow(|attached| {
        let Some(pulse) = attached else { return call() };
        path.clone_into(&mut pulse.path());
        let result = call();
        pulse.path().clear();
        pulse.beat();
        result
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_shows_its_path_while_it_lasts_and_counts_as_a_step_when_it_returns() {
        let pulse = Arc::<Pulse>::default();
        pulse.attach();
        assert_eq!(pulse.count(), None);

        let at_work = pulse.begin_work();
        let before = pulse.count().unwrap();
        let during = watched(Path::new("/data/t-0"), || (pulse.count(), pulse.awaited_path()));
        assert_eq!(during, (Some(before), Some("/data/t-0".into())));
        assert_eq!((pulse.count(), pulse.awaited_path()), (Some(before + 1), None));

        drop(at_work);
        assert_eq!(pulse.count(), None);
    }
}
