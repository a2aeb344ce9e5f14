//! Panics of mutated code: caught, and not printed.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::scope;

thread_local! {
    /// What the panic caught last on this thread said.
    static SAID: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Runs this while panics say nothing on standard error.
pub fn silence<T>(run: impl FnOnce() -> T) -> T {
    let before = take_hook();
    set_hook(Box::new(|info| {
        let payload = info.payload();
        let said = payload.downcast_ref::<&str>().copied();
        let said = said.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
        let first = said.and_then(|said| said.lines().next()).unwrap_or("panic");
        let (_, message) = first.split_once("` failed: ").unwrap_or(("", first));
        SAID.set(message.to_owned());
    }));
    let done = run();
    set_hook(before);
    done
}

/// What this gives, or what it said when it panicked.
pub fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|_| SAID.take())
}

/// The first item of which something is found, and what. Several are looked at side by side, and
/// the answer is the same as if they were not.
pub fn first<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    find: impl Fn(&T) -> Option<R> + Sync,
) -> Option<(usize, R)> {
    let next = AtomicUsize::new(0);
    let best: Mutex<Option<(usize, R)>> = Mutex::new(None);
    let look = || loop {
        let at = next.fetch_add(1, Ordering::Relaxed);
        let Some(item) = items.get(at) else { return };
        let Some(found) = find(item) else { continue };
        let mut best = best.lock().expect("nobody panics here");
        if best.as_ref().is_none_or(|(earlier, _)| at < *earlier) {
            *best = Some((at, found));
        }
        // Whatever comes next is later than this.
        return next.store(items.len(), Ordering::Relaxed);
    };
    scope(|scope| {
        for _ in 0..threads {
            scope.spawn(look);
        }
    });
    best.into_inner().expect("nobody panics here")
}
