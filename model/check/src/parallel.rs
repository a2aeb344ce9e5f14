//! A parallel map with a deterministic result order.

use std::num::NonZero;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, available_parallelism, scope};

/// Returns the requested number of threads, or one per core.
pub fn threads(requested: Option<u16>) -> usize {
    match requested {
        Some(count) => usize::from(count),
        None => available_parallelism().map_or(1, NonZero::get),
    }
}

/// Runs `work` on each index, starting them in the given order, on threads called `name`. Returns
/// the results that are `Some`, sorted by index.
pub fn parallel_map<T: Send>(
    threads: usize,
    name: &str,
    indices: &[usize],
    work: impl Fn(usize) -> Option<T> + Sync,
) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(Vec::with_capacity(indices.len()));
    let run = || {
        while let Some(&index) = indices.get(next.fetch_add(1, Ordering::Relaxed)) {
            if let Some(result) = work(index) {
                results.lock().expect("no holder panics").push((index, result));
            }
        }
    };

    scope(|scope| {
        for _ in 0..threads.min(indices.len()) {
            let thread = Builder::new().name(name.into());
            thread.spawn_scoped(scope, run).expect("the system has a thread");
        }
    });

    let mut results = results.into_inner().expect("no holder panics");
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_sorted_for_any_number_of_threads() {
        let backwards: Vec<usize> = (0..100).rev().collect();
        let even = |index: usize| index.is_multiple_of(2).then_some(index);
        for threads in [1, 2, 7, 200] {
            let result = parallel_map(threads, "test", &backwards, even);
            assert_eq!(result, (0..100).step_by(2).collect::<Vec<_>>());
        }
        assert_eq!(parallel_map(3, "test", &[], even), Vec::<usize>::new());
    }
}
