//! Wraps a space to change how its actions are grouped into kinds.

use crate::space::{Edits, Goal, MemoStats, Sink, Space};

/// A space with the same states and actions as another, but other action kinds.
///
/// Fairness is per kind, so fairness per actor or per channel needs a kind for each.
pub struct RelabeledActions<'a, S, F> {
    space: &'a S,
    kinds: Vec<String>,
    kind: F,
}

impl<'a, S: Space, F: Fn(&S::Action) -> usize + Sync> RelabeledActions<'a, S, F> {
    /// Wraps `space`. `kinds` names the new kinds, and `kind` maps an action to an index into them.
    /// Coverage is counted by the new kinds.
    pub fn new(space: &'a S, kinds: Vec<String>, kind: F) -> Self {
        Self { space, kinds, kind }
    }
}

impl<S: Space, F: Fn(&S::Action) -> usize + Sync> Space for RelabeledActions<'_, S, F> {
    type Action = S::Action;
    type Worker = S::Worker;

    fn worker(&self) -> S::Worker {
        self.space.worker()
    }

    fn seed(&self) -> u64 {
        self.space.seed()
    }

    fn kinds(&self) -> Vec<String> {
        self.kinds.clone()
    }

    fn guards(&self) -> Vec<String> {
        self.space.guards()
    }

    fn goals(&self) -> Vec<Goal> {
        self.space.goals()
    }

    fn initial(&self, worker: &mut S::Worker, sink: &mut impl Sink<S::Action>) {
        self.space.initial(worker, sink);
    }

    fn visit(&self, worker: &mut S::Worker, row: &[u32], sink: &mut impl Sink<S::Action>) {
        self.space.visit(worker, row, &mut RelabelingSink { sink, kind: &self.kind });
    }

    fn announce(&self, worker: &mut S::Worker, row: &[u32]) {
        self.space.announce(worker, row);
    }

    fn bytes(&self) -> u64 {
        self.space.bytes()
    }

    fn limit_after(&self, goal: usize) -> Option<u64> {
        self.space.limit_after(goal)
    }

    fn is_repeatable(&self) -> bool {
        self.space.is_repeatable()
    }

    fn memo(&self, worker: &S::Worker) -> MemoStats {
        self.space.memo(worker)
    }
}

/// Forwards to another sink, replacing the kind of each action.
struct RelabelingSink<'a, K, F> {
    sink: &'a mut K,
    kind: &'a F,
}

impl<A, K: Sink<A>, F: Fn(&A) -> usize> Sink<A> for RelabelingSink<'_, K, F> {
    fn open(&self) -> u64 {
        self.sink.open()
    }

    fn expands(&self) -> bool {
        self.sink.expands()
    }

    fn hit(&mut self, goal: usize) {
        self.sink.hit(goal);
    }

    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        self.sink.start(fingerprint, row);
    }

    fn step(&mut self, _: usize, fingerprint: u64, row: &[u32], action: impl FnOnce() -> A) {
        let action = action();
        self.sink.step((self.kind)(&action), fingerprint, row, || action);
    }

    fn edited(
        &mut self,
        _: usize,
        fingerprint: u64,
        edited: (&[u32], impl FnOnce(&mut Edits<'_>)),
        action: impl FnOnce() -> A,
    ) {
        let action = action();
        self.sink.edited((self.kind)(&action), fingerprint, edited, || action);
    }

    fn stays(&mut self, _: usize, action: impl FnOnce() -> A) {
        let action = action();
        self.sink.stays((self.kind)(&action), || action);
    }

    fn leaves(&mut self, _: usize, action: impl FnOnce() -> A) {
        let action = action();
        self.sink.leaves((self.kind)(&action), || action);
    }

    fn hit_step(&mut self, goal: usize) {
        self.sink.hit_step(goal);
    }

    fn refused(&mut self, guard: usize) {
        self.sink.refused(guard);
    }
}
