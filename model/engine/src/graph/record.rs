//! Records the state graph during a search.
//!
//! States are numbered in discovery order. Each [`Chunk`] is recorded in that order too, so a fresh
//! successor gets the next number, and every other successor has one already.
//!
//! A state's *marks* are a bit mask of the recorded state predicates that it satisfies.

use super::{Graph, OUTSIDE, STAYS};
use crate::memory::{Words, prefetch};
use crate::search::workers::Chunk;
use crate::space::Space;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EdgeTarget {
    Successor,
    NoOp,
    OutOfBounds,
}

/// For each state that one chunk visited, its outgoing edges and the state predicates that it
/// satisfies. The log stays empty unless the graph is recorded.
#[derive(Debug, Default)]
pub struct EdgeLog {
    enabled: bool,
    /// Whether the visits emitted successors.
    expands: bool,
    /// The kind and target of each action, in emission order.
    actions: Vec<(u16, EdgeTarget)>,
    visits: Vec<LoggedVisit>,
    /// The state predicates that the state being visited satisfies so far.
    marks: u64,
}

/// What an [`EdgeLog`] holds for one visited state.
#[derive(Clone, Copy, Debug)]
struct LoggedVisit {
    /// Where the state's entries in [`EdgeLog::actions`] end.
    actions_end: u32,
    marks: u64,
}

impl EdgeLog {
    pub fn reset(&mut self, enabled: bool, expands: bool) {
        self.enabled = enabled;
        self.expands = expands;
        self.marks = 0;
        self.actions.clear();
        self.visits.clear();
    }

    #[inline]
    pub fn action(&mut self, kind: usize, edge: EdgeTarget) {
        if self.enabled {
            self.actions.push((kind as u16, edge));
        }
    }

    #[inline]
    pub fn hit(&mut self, goal: usize) {
        self.marks |= 1 << goal;
    }

    /// Ends the visit of a state.
    #[inline]
    pub fn close(&mut self) {
        if self.enabled {
            let actions_end = self.actions.len() as u32;
            self.visits.push(LoggedVisit { actions_end, marks: self.marks });
            self.marks = 0;
        }
    }

    pub fn bytes(&self) -> u64 {
        (self.actions.capacity() * size_of::<(u16, EdgeTarget)>()
            + self.visits.capacity() * size_of::<LoggedVisit>()) as u64
    }
}

/// The number of fingerprints to look ahead when prefetching slots of the index.
const PREFETCH_DISTANCE: usize = 12;

pub struct Recorder {
    graph: Graph,
    /// The number of each state. `None` once a panic or lack of memory has stopped the recording.
    numbers: Option<StateIndex>,
    /// The number of visited states. This includes the states at the depth limit, which are visited
    /// but not expanded.
    visited_count: usize,
    has_initial_states: bool,
}

impl Recorder {
    /// Starts an empty graph of `space`. `tallied` is the bit mask of the goals whose hits are
    /// recorded for every state.
    pub fn new<S: Space>(space: &S, tallied: u64) -> Self {
        let graph = Graph::new(space.kinds(), space.goals(), tallied);
        Self { graph, numbers: StateIndex::new().ok(), visited_count: 0, has_initial_states: false }
    }

    /// Records the next chunk of generated states. The first chunk holds the initial states.
    /// `complete` is whether the visited set had room for all of the chunk's successors.
    ///
    /// Recording stops at the first incomplete chunk, since later states could not be numbered.
    pub fn record(&mut self, chunk: &Chunk, complete: bool) {
        // The index is put back only at the end, so every early return stops the recording.
        let Some(mut numbers) = self.numbers.take() else { return };
        if !complete {
            return;
        }
        let new_states = (0..chunk.fingerprints().len()).filter(|n| chunk.is_fresh(*n)).count();
        // `OUTSIDE` is the largest `u32`, and must not become the number of a state.
        let has_room =
            numbers.len() + new_states < OUTSIDE as usize && numbers.reserve(new_states).is_ok();
        if !has_room {
            return;
        }

        if self.has_initial_states {
            self.record_visits(chunk, &mut numbers);
        } else {
            self.has_initial_states = true;
            self.record_initial_states(chunk, &mut numbers);
        }

        // Stop recording if the model panicked. The state that caused the panic gets no edges.
        if chunk.panic.is_none() {
            self.numbers = Some(numbers);
        }
    }

    /// Numbers the distinct initial states, and notes the position of each among those emitted.
    fn record_initial_states(&mut self, chunk: &Chunk, numbers: &mut StateIndex) {
        for (ordinal, (n, fingerprint)) in (0..).zip(chunk.fingerprints().iter().enumerate()) {
            if chunk.is_fresh(n) {
                numbers.add(*fingerprint);
                self.graph.starts.push(ordinal);
            }
        }
    }

    /// Adds the edges of the states that a chunk has visited, and numbers their new successors.
    fn record_visits(&mut self, chunk: &Chunk, numbers: &mut StateIndex) {
        let fingerprints = chunk.fingerprints();
        // The chunk has one fingerprint for each edge to a successor, in the order of the actions.
        let mut successor_index = 0;
        let mut actions_start = 0;
        for &LoggedVisit { actions_end, marks } in &chunk.edges.visits {
            // States are visited in the order of their numbers.
            self.graph.mark(self.visited_count, marks);
            let state = self.visited_count as u32;
            self.visited_count += 1;
            // At the depth limit, predicates are evaluated, but no edge is generated.
            if !chunk.edges.expands {
                continue;
            }

            for &(kind, edge) in &chunk.edges.actions[actions_start..actions_end as usize] {
                let target = match edge {
                    EdgeTarget::Successor => {
                        // A lookup is likely to miss the CPU cache, so start a later one now.
                        if let Some(next) = fingerprints.get(successor_index + PREFETCH_DISTANCE) {
                            numbers.prefetch(*next);
                        }
                        let fingerprint = fingerprints[successor_index];
                        let is_new = chunk.is_fresh(successor_index);
                        successor_index += 1;
                        if is_new { numbers.add(fingerprint) } else { numbers.get(fingerprint) }
                    }
                    EdgeTarget::NoOp => state,
                    // The successor is beyond the model's bounds, and so gets no number.
                    EdgeTarget::OutOfBounds => OUTSIDE,
                };
                // The graph stores whether an action is a no-op in the top bit of its kind.
                let no_op_bit = if edge == EdgeTarget::NoOp { STAYS } else { 0 };
                self.graph.kinds_of.push(kind | no_op_bit);
                self.graph.targets.push(target);
            }
            actions_start = actions_end as usize;

            // End this state's list of edges. The graph also notes how many states are known now.
            let discovered_count = numbers.len() as u32;
            self.graph.close(discovered_count);
        }
    }

    pub fn bytes(&self) -> u64 {
        self.graph.bytes() + self.numbers.as_ref().map_or(0, StateIndex::bytes)
    }

    /// Returns the graph. `exhausted` is whether every reachable state was explored.
    pub fn finish(self, exhausted: bool) -> Graph {
        let mut graph = self.graph;
        graph.finish(exhausted && self.numbers.is_some());
        graph
    }
}

/// The two halves of a fingerprint, and its state number. An empty slot is all zero.
type Slot = [u32; 3];

/// The initial capacity. Every capacity is even, so that the slots fill whole words.
const INITIAL_SLOTS: usize = 1024;

/// Maps fingerprints to state numbers: an open-addressing table with 12 bytes per slot.
struct StateIndex {
    words: Words,
    len: usize,
}

/// How many slots fit into this many 64-bit words. Two slots take three words.
fn slots_in(words: usize) -> usize {
    words / 3 * 2
}

/// The first slot to probe. It is monotonic in the fingerprint, so that rehashing scans memory
/// sequentially.
#[inline]
fn ideal_slot(fingerprint: u64, slots: usize) -> usize {
    ((u128::from(fingerprint) * slots as u128) >> u64::BITS) as usize
}

/// Splits a fingerprint into halves. As in the visited set, fingerprint 0 is stored as 1.
#[inline]
fn halves(fingerprint: u64) -> [u32; 2] {
    let nonzero = fingerprint.max(1);
    [nonzero as u32, (nonzero >> 32) as u32]
}

/// Returns the slot that holds a fingerprint, or the empty slot where it belongs.
#[inline]
fn find(slots: &[Slot], fingerprint: u64) -> usize {
    let [low, high] = halves(fingerprint);
    let mut index = ideal_slot(fingerprint, slots.len());
    while !matches!(slots[index], [0, 0, _]) && slots[index][..2] != [low, high] {
        index = if index + 1 == slots.len() { 0 } else { index + 1 };
    }
    index
}

impl StateIndex {
    fn new() -> std::io::Result<Self> {
        Ok(Self { words: Words::zeroed(INITIAL_SLOTS / 2 * 3)?, len: 0 })
    }

    fn slots(&self) -> &[Slot] {
        bytemuck::cast_slice(self.words.as_slice())
    }

    fn len(&self) -> usize {
        self.len
    }

    /// Makes room for `more` fingerprints, so that the table stays at most three quarters full.
    fn reserve(&mut self, more: usize) -> std::io::Result<()> {
        let mut capacity = slots_in(self.words.as_slice().len());
        if self.len + more <= capacity / 4 * 3 {
            return Ok(());
        }
        while self.len + more > capacity / 4 * 3 {
            capacity = (capacity + capacity / 2).next_multiple_of(2);
        }

        let mut words = Words::zeroed(capacity / 2 * 3)?;
        words.advise_huge_pages(capacity / 2 * 3);
        let larger: &mut [Slot] = bytemuck::cast_slice_mut(words.as_mut_slice());
        for &[low, high, number] in self.slots().iter().filter(|slot| slot[..2] != [0, 0]) {
            let index = find(larger, u64::from(low) | u64::from(high) << 32);
            larger[index] = [low, high, number];
        }
        self.words = words;
        Ok(())
    }

    /// Assigns the next number to a new fingerprint. Capacity must have been reserved.
    #[inline]
    fn add(&mut self, fingerprint: u64) -> u32 {
        let number = self.len as u32;
        let slots: &mut [Slot] = bytemuck::cast_slice_mut(self.words.as_mut_slice());
        let index = find(slots, fingerprint);
        let [low, high] = halves(fingerprint);
        slots[index] = [low, high, number];
        self.len += 1;
        number
    }

    /// Returns the number of the state with this fingerprint, which must already have been added.
    #[inline]
    fn get(&self, fingerprint: u64) -> u32 {
        let slots = self.slots();
        let [low, high, number] = slots[find(slots, fingerprint)];
        assert_eq!([low, high], halves(fingerprint), "a state that was found before");
        number
    }

    #[inline]
    fn prefetch(&self, fingerprint: u64) {
        let slots = self.slots();
        prefetch(&slots[ideal_slot(fingerprint, slots.len())]);
    }

    fn bytes(&self) -> u64 {
        size_of_val(self.words.as_slice()) as u64
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn each_fingerprint_keeps_its_number() {
        let mut numbers = StateIndex::new().expect("memory");
        // mix(0) is 0, which is stored as 1.
        let fingerprints = || (0..10_000).map(mix).chain((2..100).map(|n| u64::MAX - n));
        for (n, fingerprint) in (0..).zip(fingerprints()) {
            numbers.reserve(1).expect("memory");
            assert_eq!(numbers.add(fingerprint), n);
        }
        for (n, fingerprint) in (0..).zip(fingerprints()) {
            numbers.prefetch(fingerprint);
            assert_eq!(numbers.get(fingerprint), n);
        }
        assert_eq!((numbers.get(1), numbers.len()), (0, 10_098));
    }
}
