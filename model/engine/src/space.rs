//! The interface between a model and the search: a [`Space`] emits packed states to a [`Sink`].
//!
//! The search calls [`Space::visit`] for each state, and passes itself as the sink. A successor
//! usually differs from its predecessor in only a few words, so a space may emit it as [`Edits`],
//! which are applied only if the state is new.

/// A predicate on states or steps that the search looks for or counts.
///
/// A state or step *hits* a goal if it satisfies the predicate. An invariant is the exception: it
/// is hit where it is violated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Goal {
    /// The goal's name in reports.
    pub name: String,
    /// What a hit means.
    pub sort: GoalKind,
}

/// Whether a goal is an invariant, a condition to reach, or a condition to count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GoalKind {
    /// An invariant. The path to the first violation is a shortest counterexample.
    Always,
    /// A condition that must be reachable. The path to the first hit is a shortest witness.
    Sometimes,
    /// All states that hit the goal are counted, and marked in the graph for liveness checks.
    Tally,
}

impl Goal {
    /// A property that must always hold.
    pub fn always(name: impl Into<String>) -> Self {
        Self { name: name.into(), sort: GoalKind::Always }
    }

    /// A property that must be reachable.
    pub fn sometimes(name: impl Into<String>) -> Self {
        Self { name: name.into(), sort: GoalKind::Sometimes }
    }

    /// Creates a goal that counts the states that satisfy a predicate.
    pub fn tally(name: impl Into<String>) -> Self {
        Self { name: name.into(), sort: GoalKind::Tally }
    }
}

/// A state space: the states, each packed into a *row* of 32-bit words, and their successor
/// relation.
///
/// States are identified by fingerprint. A row need not be canonical, as long as the fingerprint
/// depends only on the state. What a visit emits, and in which order, must depend only on the row,
/// never on the worker or its history. The position of an action in that order is its *ordinal*.
///
/// A row has at most 65,535 words, and a state at most 65,534 actions.
pub trait Space: Sync {
    /// The label of a transition.
    type Action;

    /// Per-thread state, such as memoization tables and scratch buffers.
    type Worker: Send;

    /// Creates the state of one thread.
    fn worker(&self) -> Self::Worker;

    /// The seed of the space's fingerprints.
    fn seed(&self) -> u64;

    /// The names of the kinds of action.
    fn kinds(&self) -> Vec<String>;

    /// The names of the guards whose rejections are counted.
    fn guards(&self) -> Vec<String> {
        Vec::new()
    }

    /// The goals, at most 64. Hits and bit masks refer to them by index.
    fn goals(&self) -> Vec<Goal>;

    /// The limit on distinct states that applies once this goal is hit. A search that has reached
    /// it ends with [`crate::Bound::Goal`].
    fn limit_after(&self, goal: usize) -> Option<u64> {
        let _ = goal;
        None
    }

    /// Emits every initial state to [`Sink::start`].
    fn initial(&self, worker: &mut Self::Worker, sink: &mut impl Sink<Self::Action>);

    /// Evaluates the goals in [`Sink::open`] on a state and, if `sink.expands()`, emits its
    /// successors.
    fn visit(&self, worker: &mut Self::Worker, row: &[u32], sink: &mut impl Sink<Self::Action>);

    /// Lets the space prefetch data for a row, three visits before that row is visited.
    fn announce(&self, worker: &mut Self::Worker, row: &[u32]) {
        let _ = (worker, row);
    }

    /// Bytes that the space itself uses. They count towards the memory limit and cannot be spilled.
    fn bytes(&self) -> u64 {
        0
    }

    /// Whether fingerprints are the same in every run, as far as is known. Checkpoints require it.
    /// A space that interns values returns `false` once two unequal values have had the same hash.
    fn is_repeatable(&self) -> bool {
        true
    }

    /// A worker's memoization statistics.
    fn memo(&self, worker: &Self::Worker) -> MemoStats {
        let _ = worker;
        MemoStats::default()
    }
}

/// Statistics of the memoization of actors' reactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoStats {
    /// The number of lookups.
    pub asked: u64,
    /// The number of misses.
    pub computed: u64,
}

impl MemoStats {
    /// Adds two sets of statistics.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { asked: self.asked + other.asked, computed: self.computed + other.computed }
    }

    /// The fraction of lookups that hit; 1 if there were none.
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    pub fn hit_rate(self) -> f64 {
        1.0 - self.computed as f64 / self.asked.max(1) as f64
    }
}

/// Receives the goal hits and successors of a visited state. By default a sink requests the
/// successors, but does not ask for any goal to be evaluated.
pub trait Sink<A> {
    /// Bit mask of the goals that still need to be evaluated.
    fn open(&self) -> u64 {
        0
    }

    /// Whether to emit successors; otherwise only the goals are evaluated.
    fn expands(&self) -> bool {
        true
    }

    /// Reports that the visited state hits a goal.
    fn hit(&mut self, goal: usize) {
        let _ = goal;
    }

    /// Emits an initial state.
    fn start(&mut self, fingerprint: u64, row: &[u32]);

    /// Emits an action and its successor.
    fn step(&mut self, kind: usize, fingerprint: u64, row: &[u32], action: impl FnOnce() -> A);

    /// Emits an action whose successor is given as edits to `before`, the visited state's row.
    /// `edit` is called only if the successor may be new.
    fn edited(
        &mut self,
        kind: usize,
        fingerprint: u64,
        (before, edit): (&[u32], impl FnOnce(&mut Edits<'_>)),
        action: impl FnOnce() -> A,
    ) {
        let mut words = Vec::new();
        let mut row = Vec::new();
        edit(&mut Edits::new(&mut words));
        apply_edits(&words, before, &mut row);
        self.step(kind, fingerprint, &row, action);
    }

    /// Emits a no-op: an action that changes nothing.
    fn stays(&mut self, kind: usize, action: impl FnOnce() -> A);

    /// Emits an action that leaves the model's bounds.
    fn leaves(&mut self, kind: usize, action: impl FnOnce() -> A);

    /// Reports that the last emitted action hits a goal.
    fn hit_step(&mut self, goal: usize) {
        let _ = goal;
    }

    /// Reports that a guard rejected an action.
    fn refused(&mut self, guard: usize) {
        let _ = guard;
    }
}

/// An edit begins with a word whose two highest bits are the operation. The rest is the index.
/// `SET` and `INSERT` are followed by the new word.
const SET: u32 = 0;
const INSERT: u32 = 1 << 30;
const REMOVE: u32 = 2 << 30;
const INDEX: u32 = (1 << 30) - 1;

/// Encodes a successor's row as a sequence of edits to its predecessor's. See [`Sink::edited`].
#[derive(Debug)]
pub struct Edits<'w> {
    words: &'w mut Vec<u32>,
    /// The change in the length of the row.
    grows: i32,
}

impl<'w> Edits<'w> {
    /// Starts an empty sequence, which is appended to `words`.
    #[inline]
    pub fn new(words: &'w mut Vec<u32>) -> Self {
        Self { words, grows: 0 }
    }

    /// Overwrites the word at index `at`.
    #[inline]
    pub fn set(&mut self, at: usize, word: u32) {
        self.words.extend_from_slice(&[SET | at as u32, word]);
    }

    /// Inserts a word before index `at`.
    #[inline]
    pub fn insert(&mut self, at: usize, word: u32) {
        self.words.extend_from_slice(&[INSERT | at as u32, word]);
        self.grows += 1;
    }

    /// Removes the word at index `at`.
    #[inline]
    pub fn remove(&mut self, at: usize) {
        self.words.push(REMOVE | at as u32);
        self.grows -= 1;
    }

    /// Returns the length that a row has after the edits. `row` is its length before them.
    #[inline]
    pub fn len_of(&self, row: usize) -> usize {
        row.wrapping_add_signed(self.grows as isize)
    }
}

/// Applies `edits` to `before` and appends the result to `rows`.
#[inline]
pub fn apply_edits(edits: &[u32], before: &[u32], rows: &mut Vec<u32>) {
    let start = rows.len();
    rows.extend_from_slice(before);
    let mut edits = edits.iter().copied();
    while let Some(edit) = edits.next() {
        let at = start + (edit & INDEX) as usize;
        match edit & !INDEX {
            REMOVE => {
                rows.remove(at);
            }
            INSERT => rows.insert(at, edits.next().unwrap_or_default()),
            _ => rows[at] = edits.next().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn edits_apply_in_order() {
        let mut words = vec![5];
        let mut edits = Edits::new(&mut words);
        edits.set(0, 7);
        edits.remove(1);
        edits.insert(2, 9);
        edits.insert(0, 4);
        assert_eq!(edits.len_of(3), 4);
        let mut rows = vec![1];
        apply_edits(&words[1..], &[1, 2, 3], &mut rows);
        assert_eq!((words[0], &rows[..]), (5, &[1, 4, 7, 3, 9][..]));
    }
}
