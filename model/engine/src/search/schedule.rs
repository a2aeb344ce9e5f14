//! Assigns the tasks of a round to threads, so that the round's phases overlap.
//!
//! A chunk is generated, inserted into each group of shards of the visited set, and compacted to
//! its new states. Each group receives the chunks in order, so thread timing does not affect which
//! states count as new.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use rayon::{ThreadPool, Yield};

/// How many times a waiting thread yields before it sleeps. The yields together take about as long
/// as one task. Waking a sleeping thread can take longer than that, especially in a virtual
/// machine.
const SPINS: usize = 2000;

fn spin_until(is_done: impl Fn() -> bool) {
    for _ in 0..SPINS {
        if is_done() {
            return;
        }
        std::thread::yield_now();
    }
}

/// Runs `work` once for each thread of the pool, with the calling thread acting as thread 0.
/// Afterwards the pool's threads stay awake for a moment, in case another round follows.
pub fn on_each_thread(pool: &ThreadPool, work: &(dyn Fn(usize) + Sync)) {
    let others = 1..pool.current_num_threads();
    let running = &AtomicUsize::new(others.len());
    pool.in_place_scope(|scope| {
        for thread in others {
            scope.spawn(move |_| {
                work(thread);
                // Keep a thread of the pool spinning until it has found other work.
                pool.spawn(|| spin_until(|| rayon::yield_now() == Some(Yield::Executed)));
                running.fetch_sub(1, Relaxed);
            });
        }
        work(0);
        spin_until(|| running.load(Relaxed) == 0);
    });
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Generate { chunk: usize },
    Insert { chunk: usize, group: usize },
    Compact { chunk: usize },
}

/// How far one group of shards of the visited set has come.
#[derive(Clone, Copy, Default)]
struct Group {
    /// The next chunk of successors to insert into the group.
    next_chunk: usize,
    /// Whether a thread is inserting that chunk.
    is_busy: bool,
}

/// The state of a round's tasks.
struct Board {
    /// For each started chunk, the thread that generated it; `None` until it is generated.
    generated: Vec<Option<usize>>,
    chunks: usize,
    groups: Vec<Group>,
    /// The chunks that have been inserted into every group of shards. They await *compaction*,
    /// which extracts their new states.
    inserted: Vec<usize>,
    /// The number of chunks whose compaction has not started.
    uncompacted: usize,
    /// The number of threads that sleep until a task finishes.
    waiting: usize,
}

impl Board {
    /// Picks the next task for a thread. A thread prefers its own group of shards and its own
    /// chunks, which are likely to be in its CPU cache. It takes other threads' tasks when there is
    /// nothing left to generate.
    fn take(&mut self, thread: usize) -> Option<Task> {
        self.take_begun(&|owner| owner == thread)
            .or_else(|| self.take_new_chunk())
            .or_else(|| self.take_begun(&|_| true))
    }

    fn take_new_chunk(&mut self) -> Option<Task> {
        let chunk = self.generated.len();
        if chunk >= self.chunks {
            return None;
        }
        self.generated.push(None);
        Some(Task::Generate { chunk })
    }

    /// Picks a task for a chunk that is already generated, if `accepts` the task's owner. Thread n
    /// owns the insertions into group n, and the compaction of the chunks that it generated.
    fn take_begun(&mut self, accepts: &dyn Fn(usize) -> bool) -> Option<Task> {
        for (group_index, group) in self.groups.iter_mut().enumerate() {
            let is_generated = matches!(self.generated.get(group.next_chunk), Some(Some(_)));
            if accepts(group_index) && !group.is_busy && is_generated {
                group.is_busy = true;
                return Some(Task::Insert { chunk: group.next_chunk, group: group_index });
            }
        }

        let position =
            self.inserted.iter().position(|&chunk| self.generated[chunk].is_some_and(accepts))?;
        self.uncompacted = self.uncompacted.saturating_sub(1);
        Some(Task::Compact { chunk: self.inserted.swap_remove(position) })
    }

    fn finish(&mut self, thread: usize, task: Task) {
        match task {
            Task::Generate { chunk } => self.generated[chunk] = Some(thread),
            Task::Insert { chunk, group } => {
                self.groups[group] = Group { next_chunk: chunk + 1, is_busy: false };
                if self.groups.iter().all(|group| group.next_chunk > chunk) {
                    self.inserted.push(chunk);
                }
            }
            Task::Compact { .. } => {}
        }
    }
}

pub struct Schedule {
    board: Mutex<Board>,
    changed: Condvar,
}

impl Schedule {
    pub fn new(chunks: usize, groups: usize) -> Self {
        let board = Board {
            generated: Vec::new(),
            chunks,
            groups: vec![Group::default(); groups],
            inserted: Vec::new(),
            uncompacted: chunks,
            waiting: 0,
        };
        Self { board: Mutex::new(board), changed: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Board> {
        self.board.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs tasks as this thread until none is left to start.
    pub fn work(&self, thread: usize, mut run: impl FnMut(Task)) {
        let _end_round = EndRoundOnDrop(self);
        let mut board = self.lock();
        let mut spins = 0;
        // Compaction is a chunk's last task, so once all have started, nothing is left to take. A
        // thread that finds no task ready first yields for a while, and then sleeps.
        while board.uncompacted > 0 {
            if let Some(task) = board.take(thread) {
                drop(board);
                run(task);
                board = self.lock();
                board.finish(thread, task);
                if board.waiting > 0 {
                    self.changed.notify_all();
                }
            } else if spins < SPINS {
                drop(board);
                std::thread::yield_now();
                board = self.lock();
                spins += 1;
            } else {
                board.waiting += 1;
                board = self.changed.wait(board).unwrap_or_else(PoisonError::into_inner);
                board.waiting -= 1;
            }
        }
    }
}

/// Ends the round when dropped, so that no thread waits for a task that has panicked.
struct EndRoundOnDrop<'a>(&'a Schedule);

impl Drop for EndRoundOnDrop<'_> {
    fn drop(&mut self) {
        self.0.lock().uncompacted = 0;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn under_any_timing_each_task_follows_those_that_it_needs() {
        for seed in 0..50 {
            let schedule = Schedule::new(7, 2);
            let mut board = schedule.lock();
            let mut running = [None; 3];
            let mut done = Vec::new();

            // In each turn, a random thread finishes its task and takes another.
            for thread in (0..200).map(|n| mix(seed << 8 | n) as usize % 3) {
                done.extend(running[thread].inspect(|task| board.finish(thread, *task)));
                running[thread] = board.take(thread);
                let has = |chunk, group| done.contains(&Task::Insert { chunk, group });
                match running[thread] {
                    Some(Task::Insert { chunk, group }) => {
                        assert!(done.contains(&Task::Generate { chunk }));
                        assert!((0..chunk).all(|earlier| has(earlier, group)));
                    }
                    Some(Task::Compact { chunk }) => assert!(has(chunk, 0) && has(chunk, 1)),
                    _ => {}
                }
            }
            assert_eq!((done.len(), board.uncompacted), (7 * 4, 0));
        }
    }
}
