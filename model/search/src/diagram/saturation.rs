//! Takes steps on whole sets.
//!
//! A step is a chain of *operations*. Each reads and writes the value of one level, and calls the
//! operations that follow. Calls to the same level and to lower ones run first, from the top down.
//! A call to a higher level waits until those are done. What an operation does to a value is asked
//! once, and then remembered.
//!
//! `above` is always the program of the calls that wait for higher levels.
//!
//! A step that has finished at one level leaves an [`Arrival`] on a shared list, from which the
//! caller takes it. *Saturation* closes each lower level under its own steps, before it takes a
//! step that needs a higher one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use levelwise::prefetch;
use rustc_hash::FxHashMap;

use super::programs::{DONE, Program, Programs};
use super::{EMPTY, Edge, Forest, Level, Set, UNKNOWN, Value, pack};

/// An operation, with the one level at which it runs.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub level: Level,
    pub operation: u32,
}

/// One result of an operation.
pub struct Branch {
    pub value: Value,
    pub calls: Vec<Call>,
}

/// The steps of a system.
pub trait Operations {
    /// For each level, the operation with which its steps begin.
    fn starts(&mut self) -> Vec<Call>;

    /// Runs an operation. If there is no result, the step is not enabled.
    fn apply(&mut self, operation: u32, value: Value) -> Vec<Branch>;

    /// Values of a lower rank tend to come earlier in a run. Only the speed depends on that.
    fn rank(&self, level: Level, value: Value) -> u32;

    /// Whether to give up, now that the explorer takes this many bytes.
    fn must_stop(&mut self, bytes: u64) -> bool;
}

/// An edge on which a step has done all but these calls to higher levels.
#[derive(Clone, Copy)]
struct Arrival {
    above: Program,
    edge: Edge,
}

/// A [`Branch`] whose calls are split into programs. If `value` is [`MANY`], the other two fields
/// are a range of [`Explorer::branches`].
#[derive(Clone, Copy)]
struct Learned {
    value: Value,
    above: Program,
    below: Program,
}

/// The result of a program on a set: the calls that remain for higher levels, and a set. If the
/// first is [`MANY`], the second is a list of such pairs.
type Image = (Program, Set);

/// Marks a [`Learned`] or an [`Image`] that stands for a list of results.
const MANY: u32 = u32::MAX;
/// The number of results between two calls of [`Operations::must_stop`].
const PATIENCE: u32 = 1 << 12;

/// Explores the sets of one system. Once it has stopped, its results lack vectors.
pub struct Explorer<O> {
    pub forest: Forest,
    pub operations: O,
    /// Whether steps are taken by [`Self::absorb`], or else by [`Self::successors`].
    saturates: bool,
    programs: Programs,
    starts: Vec<Program>,
    /// For each level, the results by operation and value.
    learned: Vec<FxHashMap<(u32, Value), Learned>>,
    branches: Vec<Learned>,
    arrivals: Vec<Arrival>,
    /// For each level that is being closed, the set that is known to follow each value.
    reached: Vec<Vec<Set>>,
    /// How many more results to compute before asking whether to stop.
    patience: u32,
    pub has_stopped: bool,
}

impl<O: Operations> Explorer<O> {
    /// An explorer for [`Self::absorb`].
    pub fn saturating(operations: O) -> Self {
        Self { saturates: true, ..Self::stepwise(operations) }
    }

    /// An explorer for [`Self::successors`].
    pub fn stepwise(mut operations: O) -> Self {
        let mut programs = Programs::new();
        let starts: Vec<_> =
            operations.starts().into_iter().map(|start| programs.of(vec![start])).collect();
        Self {
            forest: Forest::new(),
            operations,
            saturates: false,
            programs,
            learned: vec![FxHashMap::default(); starts.len()],
            branches: Vec::new(),
            arrivals: Vec::new(),
            reached: vec![Vec::new(); starts.len()],
            starts,
            patience: 0,
            has_stopped: false,
        }
    }

    pub fn bytes(&self) -> u64 {
        let entries: usize = self.learned.iter().map(FxHashMap::capacity).sum();
        let learned = entries * size_of::<[u32; 6]>() + size_of_val(&*self.branches);
        self.forest.bytes() + (learned + self.programs.bytes()) as u64
    }

    /// Applies calls to a set of this level. They must lead to no call above it.
    pub fn map(&mut self, level: Level, set: Set, calls: Vec<Call>) -> Set {
        if calls.is_empty() || set == EMPTY {
            return set;
        }
        let program = self.programs.of(calls);
        let (above, image) = self.run(level, set, program);
        assert!(above == DONE || image == EMPTY, "a call has left the set");
        image
    }

    /// Returns the edges that one step leads to from an edge of the top level.
    pub fn successors(&mut self, edge: Edge) -> Vec<Edge> {
        assert!(!self.saturates);
        self.fire(0, edge);
        self.arrivals.drain(..).map(|arrival| arrival.edge).collect()
    }

    /// Adds an edge of the top level to the set that is `reached` under its value, with all that
    /// the lower levels can reach by themselves. Returns the edges that the other steps lead to.
    pub fn absorb(&mut self, edge: Edge, reached: &mut Set) -> Vec<Edge> {
        assert!(self.saturates);
        self.absorb_at(0, edge, reached);
        self.arrivals.drain(..).map(|arrival| arrival.edge).collect()
    }

    // ---- Saturation ----

    /// Like [`Self::absorb`] at any level, but leaves the edges in `arrivals`.
    fn absorb_at(&mut self, level: Level, (value, child): Edge, reached: &mut Set) {
        if self.forest.minus(child, *reached) == EMPTY {
            return;
        }
        // Whole sets share more nodes than their differences do.
        let closed = self.close(level + 1, child);
        *reached = self.forest.union(*reached, closed);
        // Below the top, the exits of the whole set are needed later anyway.
        let fired = if level == 0 { closed } else { *reached };
        self.fire(level, (value, fired));
    }

    /// Closes a set under the steps that need no higher level.
    pub(super) fn close(&mut self, level: Level, set: Set) -> Set {
        if *self.forest.closure(set) != UNKNOWN {
            return *self.forest.closure(set);
        }

        // The heap yields the lowest rank first. Its key is the rank and the value in one number.
        let heap_entry = |operations: &O, (value, child): Edge| {
            Reverse((pack((operations.rank(level, value), value)), child))
        };
        let edges = self.forest.edges(set).iter();
        let mut waiting: BinaryHeap<_> =
            edges.map(|edge| heap_entry(&self.operations, *edge)).collect();

        // The stack gets an edge for each value that is reached. Its child is filled in at the end.
        // `reached_by_value` holds the children meanwhile, in a buffer that the level reuses.
        let mut reached_by_value = std::mem::take(&mut self.reached[level]);
        let base = self.forest.stack.len();
        let first_arrival = self.arrivals.len();
        while let Some((value, child)) = self.pop_value(&mut waiting) {
            let index = value as usize;
            reached_by_value.resize(reached_by_value.len().max(index + 1), EMPTY);
            if reached_by_value[index] == EMPTY {
                self.forest.stack.push((value, EMPTY));
            }
            // Add the child to what is known under this value, and take the steps from there. Their
            // results are appended to `arrivals`.
            self.absorb_at(level, (value, child), &mut reached_by_value[index]);

            // A step that needs a higher level is no part of the closure. `exits` lists those.
            for Arrival { above, edge } in self.arrivals.drain(first_arrival..) {
                let (next_value, next_child) = edge;
                let is_complete = above == DONE;
                if is_complete && reached_by_value.get(next_value as usize) != Some(&next_child) {
                    waiting.push(heap_entry(&self.operations, edge));
                }
            }
        }

        // Fill in the children. Taking them leaves the buffer empty for the next set.
        for (value, child) in &mut self.forest.stack[base..] {
            *child = std::mem::take(&mut reached_by_value[*value as usize]);
        }
        self.reached[level] = reached_by_value;

        // Make a node of the edges on the stack, and remember it as the closure of both sets.
        let closed = self.forest.pop_unsorted(base);
        *self.forest.closure(set) = closed;
        *self.forest.closure(closed) = closed;
        closed
    }

    /// Takes all edges of the value with the lowest rank, as one edge.
    fn pop_value(&mut self, waiting: &mut BinaryHeap<Reverse<(u64, Set)>>) -> Option<Edge> {
        let Reverse((key, _)) = *waiting.peek()?;
        let base = self.forest.stack.len();
        while let Some(&Reverse((next_key, child))) = waiting.peek()
            && next_key == key
        {
            self.forest.stack.push((0, child));
            waiting.pop();
        }
        let child = self.forest.union_of(base..self.forest.stack.len());
        self.forest.stack.truncate(base);

        // The value is the lower half of the key.
        Some((key as Value, child))
    }

    // ---- Steps ----

    /// Takes the steps that begin at or below an edge.
    fn fire(&mut self, level: Level, (value, child): Edge) {
        if self.has_stopped {
            return;
        }
        self.advance(level, (value, child), DONE, self.starts[level]);
        let exits = self.exits(level + 1, child);
        self.resume(level, value, DONE, (MANY, exits));
    }

    /// Takes the steps that begin in a set, and lists the results by their calls to higher levels.
    /// Saturation leaves out those without such calls, because its sets are closed under them.
    pub(super) fn exits(&mut self, level: Level, set: Set) -> Set {
        if *self.forest.exits(set) != UNKNOWN {
            return *self.forest.exits(set);
        }

        let base = self.forest.stack.len();
        let first_arrival = self.arrivals.len();
        for cell in self.forest.span(set) {
            self.fire(level, self.forest.cells[cell]);
        }
        if self.saturates {
            // Counting runs the iterator, which removes the arrivals.
            self.arrivals.extract_if(first_arrival.., |arrival| arrival.above == DONE).count();
        }

        self.group(first_arrival, set);
        let exits = self.forest.pop_list(base);
        *self.forest.exits(set) = exits;
        exits
    }

    /// Runs a program on every edge of a set.
    fn run(&mut self, level: Level, set: Set, program: Program) -> Image {
        if let Some(known) = self.forest.cache.get((set, program)) {
            return known;
        }
        if self.must_stop() {
            return (MANY, EMPTY);
        }

        let base = self.forest.stack.len();
        let first_arrival = self.arrivals.len();

        // Most operations leave the calls below them as they are.
        let below = self.programs.below(program, level);
        for &(_, child) in self.forest.edges(set) {
            self.forest.cache.prefetch((child, below));
            prefetch(&self.forest.cells[child as usize]);
        }
        for cell in self.forest.span(set) {
            self.advance(level, self.forest.cells[cell], DONE, program);
        }

        self.group(first_arrival, set);
        let image = match self.forest.stack[base..] {
            [only] => only,
            _ => (MANY, self.forest.pop_list(base)),
        };
        self.forest.stack.truncate(base);
        self.forest.cache.insert((set, program), image);
        image
    }

    /// Runs a program on one edge, until only calls to higher levels remain.
    fn advance(&mut self, level: Level, edge: Edge, mut above: Program, mut program: Program) {
        let (mut value, child) = edge;
        while program != DONE {
            let (call, rest) = self.programs.first(program);
            if call.level != level {
                // The next call is for a lower level, so the child runs the remaining program.
                let image = self.run(level + 1, child, program);
                return self.resume(level, value, above, image);
            }

            let known = self.learned[level].get(&(call.operation, value)).copied();
            let learned = known.unwrap_or_else(|| self.learn(call, value));
            if learned.value == MANY {
                // The operation has no result, or several.
                let branches = learned.above..learned.below;
                return self.branch(level, child, above, rest, branches);
            }

            value = learned.value;
            above = self.programs.merge(above, learned.above);
            program = self.programs.merge(rest, learned.below);
        }
        self.arrivals.push(Arrival { above, edge: (value, child) });
    }

    /// Advances once for each result of an operation. `above` and `rest` are the calls that the
    /// step had yet to make besides that operation.
    fn branch(
        &mut self,
        level: Level,
        child: Set,
        above: Program,
        rest: Program,
        branches: Range<u32>,
    ) {
        for index in branches {
            let learned = self.branches[index as usize];
            let above = self.programs.merge(above, learned.above);
            let program = self.programs.merge(rest, learned.below);
            self.advance(level, (learned.value, child), above, program);
        }
    }

    /// Continues at a value with the calls that have come up from below it.
    fn resume(&mut self, level: Level, value: Value, above: Program, image: Image) {
        let continue_with = |this: &mut Self, (calls, child): Image| {
            let (higher, here) = this.programs.split(calls, level);
            let above = this.programs.merge(above, higher);
            this.advance(level, (value, child), above, here);
        };

        let (calls, list) = image;
        if calls != MANY {
            return continue_with(self, image);
        }
        for cell in self.forest.span(list) {
            continue_with(self, self.forest.cells[cell]);
        }
    }

    /// Replaces the arrivals from `first` on with one [`Image`] on the stack for each program.
    /// They have come from `origin`.
    fn group(&mut self, first: usize, origin: Set) {
        self.arrivals[first..].sort_unstable_by_key(|arrival| arrival.above);
        for of_program in self.arrivals[first..].chunk_by(|one, next| one.above == next.above) {
            let edges = of_program.iter().map(|arrival| arrival.edge);
            let is_unchanged = edges.clone().eq(self.forest.edges(origin).iter().copied());
            let set = if is_unchanged { origin } else { self.forest.of_edges(edges) };
            self.forest.stack.push((of_program[0].above, set));
        }
        self.arrivals.truncate(first);
    }

    /// Asks what an operation does to a value, and remembers the answer.
    #[cold]
    fn learn(&mut self, Call { level, operation }: Call, value: Value) -> Learned {
        self.must_stop();
        let first = self.branches.len();
        for Branch { value, calls } in self.operations.apply(operation, value) {
            let (above, below) = calls.into_iter().partition(|call| call.level < level);
            let above = self.programs.of(above);
            let below = self.programs.of(below);
            self.branches.push(Learned { value, above, below });
        }

        let learned = match self.branches.len() - first {
            1 => self.branches.remove(first),
            _ => Learned { value: MANY, above: first as u32, below: self.branches.len() as u32 },
        };
        self.learned[level].insert((operation, value), learned);
        learned
    }

    fn must_stop(&mut self) -> bool {
        if self.patience == 0 {
            self.patience = PATIENCE;
            if self.operations.must_stop(self.bytes()) {
                self.has_stopped = true;
            }
        }
        self.patience -= 1;
        self.has_stopped
    }
}
