//! A parallel map with a deterministic result order.

use std::num::NonZero;
use std::thread::available_parallelism;

use klog_search::memory;
use rayon::ThreadPoolBuilder;
use rayon::prelude::*;

/// Each thread has a stack, a heap and caches of its own. So a limited address space gets one more
/// thread for this much of a search's allowance.
const MEMORY_OF_A_THREAD: u64 = 128 << 20;

/// Returns the requested number of threads, or one per core, as far as they fit in memory.
pub fn threads(requested: Option<u16>) -> usize {
    let wanted = match requested {
        Some(count) => usize::from(count),
        None => available_parallelism().map_or(1, NonZero::get),
    };
    let fitting = memory::allowance().map(|bytes| 1 + (bytes / MEMORY_OF_A_THREAD) as usize);
    wanted.min(fitting.unwrap_or(wanted))
}

/// Runs `work` on each index, starting them in the given order, on threads called `name`. Returns
/// the results that are `Some`, sorted by index.
pub fn parallel_map<T: Send>(
    threads: usize,
    name: &str,
    indices: &[usize],
    work: impl Fn(usize) -> Option<T> + Sync,
) -> Vec<T> {
    let name = name.to_owned();
    let pool = ThreadPoolBuilder::new().num_threads(threads.min(indices.len()).max(1));
    let pool = pool.thread_name(move |_| name.clone()).build().expect("the system has threads");

    let run = |&index: &usize| Some((index, work(index)?));
    let mut results: Vec<_> =
        pool.install(|| indices.iter().par_bridge().filter_map(run).collect());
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
