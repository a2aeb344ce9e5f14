//! A [`Space`] behind a trait object, called once per block of states.
//!
//! This saves compile time, because only the code that visits a block is generic over the model.
//! The code for levels, threads, spilling and checkpoints is compiled once, in this crate.

use super::resume::Picker;
use super::workers::{Chunk, VisitConfig};
use crate::frontier::BlockSlice;
use crate::outcome::Counts;
use crate::space::{Goal, MemoStats, Space};

pub trait DynSpace: Sync {
    fn worker(&self) -> Box<dyn DynWorker + '_>;
    fn seed(&self) -> u64;
    fn goals(&self) -> Vec<Goal>;
    fn kinds(&self) -> Vec<String>;
    fn guards(&self) -> Vec<String>;
    fn bytes(&self) -> u64;
    fn limit_after(&self, goal: usize) -> Option<u64>;
    fn is_repeatable(&self) -> bool;

    /// Returns zeroed counters that are sized for this space.
    fn zero(&self) -> Counts {
        let mut zero = Counts::default();
        zero.reset(self.kinds().len(), self.guards().len(), self.goals().len());
        zero
    }
}

/// A space together with one thread's [`Space::Worker`].
pub trait DynWorker: Send {
    /// Buffers the initial states in `chunk`.
    fn start(&mut self, chunk: &mut Chunk);
    /// Visits the states of `slice`, and buffers their successors in `chunk`.
    fn generate(&mut self, chunk: &mut Chunk, slice: &BlockSlice<'_>, config: VisitConfig);
    /// Offers each initial state to `picker`, which keeps those that a checkpoint needs.
    fn pick_initial(&mut self, picker: &mut Picker<'_>);
    /// Offers each successor of a state to `picker`.
    fn pick_successors(&mut self, row: &[u32], picker: &mut Picker<'_>);
    /// The statistics of this thread's memoization.
    fn memo(&self) -> MemoStats;
}

pub struct Erased<'a, S>(pub &'a S);

impl<S: Space> DynSpace for Erased<'_, S> {
    fn worker(&self) -> Box<dyn DynWorker + '_> {
        Box::new(Worker { space: self.0, state: self.0.worker() })
    }
    fn seed(&self) -> u64 {
        self.0.seed()
    }
    fn goals(&self) -> Vec<Goal> {
        self.0.goals()
    }
    fn kinds(&self) -> Vec<String> {
        self.0.kinds()
    }
    fn guards(&self) -> Vec<String> {
        self.0.guards()
    }
    fn bytes(&self) -> u64 {
        self.0.bytes()
    }
    fn limit_after(&self, goal: usize) -> Option<u64> {
        self.0.limit_after(goal)
    }
    fn is_repeatable(&self) -> bool {
        self.0.is_repeatable()
    }
}

struct Worker<'a, S: Space> {
    space: &'a S,
    state: S::Worker,
}

impl<S: Space> DynWorker for Worker<'_, S> {
    fn start(&mut self, chunk: &mut Chunk) {
        chunk.start(self.space, &mut self.state);
    }
    fn generate(&mut self, chunk: &mut Chunk, slice: &BlockSlice<'_>, config: VisitConfig) {
        chunk.generate(self.space, &mut self.state, slice, config);
    }
    fn pick_initial(&mut self, picker: &mut Picker<'_>) {
        self.space.initial(&mut self.state, picker);
    }
    fn pick_successors(&mut self, row: &[u32], picker: &mut Picker<'_>) {
        self.space.visit(&mut self.state, row, picker);
    }
    fn memo(&self) -> MemoStats {
        self.space.memo(&self.state)
    }
}
