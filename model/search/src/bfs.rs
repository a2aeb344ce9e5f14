//! Breadth-first exploration with a visitor.
//!
//! The engine ([`crate`]) stores a state as a row of words and checks properties. This module
//! serves searches that keep more data with each state (a real cluster, a client history), or that
//! need every transition. States are numbered in the order in which they are found, which is the
//! same for any number of threads. The first path to a state is a shortest one.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use rayon::ThreadPoolBuilder;
use rayon::prelude::*;

/// The states found so far, by key `K`, each with the action `A` that first led to it.
#[derive(Debug)]
pub struct Bfs<K, A> {
    numbers: BTreeMap<K, usize>,
    predecessors: Vec<Option<(usize, A)>>,
}

impl<K, A> Default for Bfs<K, A> {
    fn default() -> Self {
        Self { numbers: BTreeMap::new(), predecessors: Vec::new() }
    }
}

/// The handle through which the visitor reports the successors of one state.
#[derive(Debug)]
pub struct Visit<'a, K, A, S> {
    /// The number of the visited state.
    pub number: usize,
    bfs: &'a mut Bfs<K, A>,
    next_level: &'a mut Vec<(usize, S)>,
}

impl<K: Ord, A: Copy> Bfs<K, A> {
    /// How many distinct states were found.
    pub fn states(&self) -> usize {
        self.predecessors.len()
    }

    /// The number of a state, if it was found.
    pub fn number_of(&self, key: &K) -> Option<usize> {
        self.numbers.get(key).copied()
    }

    /// Visits `start` and every state that the visitor enqueues, until it breaks with a result.
    /// States that an earlier call found are not visited again.
    pub fn explore<S, R>(
        &mut self,
        start: (K, S),
        visit: impl FnMut(S, &mut Visit<'_, K, A, S>) -> ControlFlow<R>,
    ) -> Option<R> {
        self.by_levels(start, |_, level| level, visit)
    }

    /// Like [`Self::explore`], but does the costly work in parallel. Each thread calls `expand` on
    /// its share of a level, to compute one `T` per state. The visitor receives these values in
    /// order. `expand` may stop early, after a value at which the visitor will break.
    #[expect(clippy::disallowed_methods, reason = "the visitor gets the results in order")]
    pub fn explore_on_threads<S: Send, T: Send, R>(
        &mut self,
        start: (K, S),
        threads: usize,
        expand: impl Fn(&Self, Vec<S>) -> Vec<T> + Sync,
        visit: impl FnMut(T, &mut Visit<'_, K, A, S>) -> ControlFlow<R>,
    ) -> Option<R>
    where
        Self: Sync,
    {
        // One pool serves all levels, because freeing the memory of an exited thread is slow.
        let pool = ThreadPoolBuilder::new().num_threads(threads.max(1)).build();
        let pool = pool.expect("threads can be started");
        let expand_level = |bfs: &Self, level: Vec<S>| {
            let size = level.len().div_ceil(pool.current_num_threads());
            let shares = level.into_par_iter().chunks(size);
            pool.install(|| shares.flat_map_iter(|share| expand(bfs, share)).collect())
        };
        self.by_levels(start, expand_level, visit)
    }

    /// Passes each level through `expand`, and then visits the results in order.
    fn by_levels<S, T, R>(
        &mut self,
        (key, start): (K, S),
        expand: impl Fn(&Self, Vec<S>) -> Vec<T>,
        mut visit: impl FnMut(T, &mut Visit<'_, K, A, S>) -> ControlFlow<R>,
    ) -> Option<R> {
        let mut level = vec![(self.insert(key, None)?, start)];
        while !level.is_empty() {
            let (numbers, states): (Vec<_>, _) = std::mem::take(&mut level).into_iter().unzip();
            for (number, state) in numbers.into_iter().zip(expand(self, states)) {
                let mut handle = Visit { number, bfs: self, next_level: &mut level };
                if let ControlFlow::Break(result) = visit(state, &mut handle) {
                    return Some(result);
                }
            }
        }
        None
    }

    /// Numbers a state. Returns `None` if it was found before.
    fn insert(&mut self, key: K, predecessor: Option<(usize, A)>) -> Option<usize> {
        let number = self.states();
        let is_new = *self.numbers.entry(key).or_insert(number) == number;
        if !is_new {
            return None;
        }
        self.predecessors.push(predecessor);
        Some(number)
    }
}

impl<K: Ord, A: Copy, S> Visit<'_, K, A, S> {
    /// What the search has found so far.
    pub fn found(&self) -> &Bfs<K, A> {
        self.bfs
    }

    /// Notes that `action` leads to the state with this key. Returns its number, if it is new.
    pub fn discover(&mut self, action: A, key: K) -> Option<usize> {
        self.bfs.insert(key, Some((self.number, action)))
    }

    /// Queues a newly discovered state, to be visited in the next level.
    pub fn enqueue(&mut self, number: usize, state: S) {
        self.next_level.push((number, state));
    }

    /// A shortest path from the start to the visited state.
    pub fn path(&self) -> Vec<A> {
        let before = &self.bfs.predecessors;
        let back = std::iter::successors(before[self.number], |(from, _)| before[*from]);
        let mut path: Vec<A> = back.map(|(_, action)| action).collect();
        path.reverse();
        path
    }

    /// Returns [`Self::path`] followed by `action`.
    pub fn path_with(&self, action: A) -> Vec<A> {
        let mut path = self.path();
        path.push(action);
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The states are the numbers below this. Each is its own key.
    const STATES: u32 = 50;

    /// The action `+` adds one, and `*` doubles.
    fn successors(n: u32) -> [(char, u32); 2] {
        [('+', (n + 1) % STATES), ('*', n * 2 % STATES)]
    }

    /// Queues the new successors, or ends the search with the path if one of them is the goal.
    fn seek(
        goal: u32,
        successors: [(char, u32); 2],
        visit: &mut Visit<'_, u32, char, u32>,
    ) -> ControlFlow<String> {
        for (action, next) in successors {
            let Some(number) = visit.discover(action, next) else { continue };
            if next == goal {
                return ControlFlow::Break(visit.path_with(action).into_iter().collect());
            }
            visit.enqueue(number, next);
        }
        ControlFlow::Continue(())
    }

    #[test]
    fn the_path_is_a_shortest_one_and_threads_change_no_number() {
        let mut alone = Bfs::default();
        let path = alone.explore((1, 1), |n, at| seek(21, successors(n), at));
        // The path passes through 1, 2, 4, 5, 10, 20 and 21.
        assert_eq!(path.as_deref(), Some("+*+**+"));
        for threads in [0, 1, 3, 64] {
            let mut bfs = Bfs::default();
            let expand = |_: &_, share: Vec<u32>| share.into_iter().map(successors).collect();
            let found =
                bfs.explore_on_threads((1, 1), threads, expand, |next, at| seek(21, next, at));
            assert_eq!((&found, &bfs.numbers), (&path, &alone.numbers));
        }
    }

    #[test]
    fn a_second_exploration_skips_what_the_first_found() {
        let mut bfs = Bfs::default();
        let unreachable = STATES;
        assert_eq!(bfs.explore((1, 1), |n, at| seek(unreachable, successors(n), at)), None);
        assert_eq!(bfs.states(), STATES as usize);

        // This visitor would break at once, but its start is known, so it is never called.
        assert_eq!(bfs.explore((7, 7), |_, _| ControlFlow::Break(())), None);
    }
}
