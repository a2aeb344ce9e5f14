//! Sets of vectors as multi-valued decision diagrams. Nothing here knows about Kafka.
//!
//! All vectors have the same length, and a position in them is a *level*. Level 0 is the top, so
//! the levels *above* another have smaller numbers. A set is a node, with one edge for each value
//! at its level. Equal sets are the same node.
//!
//! All nodes of a [`Forest`] lie in one array of *cells*, each of which is a pair of numbers. A set
//! is the index of its node's first cell. A node has two header cells, and then one cell for each
//! edge, sorted by value. To build a node, an operation pushes its edges onto a shared stack, above
//! the position `base`, and then pops them as a set.
//!
//! The header also has room for two results of the saturation. A node's *closure* is the set that
//! the steps within its own levels can reach from it. Its *exits* are the results of the steps that
//! go on at higher levels.

mod cache;
mod programs;
mod saturation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use levelwise::prefetch;
use rustc_hash::FxHashMap;

use cache::{Cache, scatter};
pub use saturation::{Branch, Call, Explorer, Operations};

pub type Level = usize;
pub type Value = u32;
/// The position of a node in its [`Forest`].
pub type Set = u32;
/// A value, and the set of what follows it.
pub type Edge = (Value, Set);

pub const EMPTY: Set = 0;
/// The set of the one vector of length 0.
const LEAF: Set = HEADER as Set;
/// Marks a header field that has not been computed yet.
const UNKNOWN: Set = Set::MAX;
/// The number of cells before a node's edges. The first holds the number of edges and the node's
/// closure. The second holds its exits, and its new position during a collection.
const HEADER: usize = 2;
/// These bits mark the cache keys of two operations, so no node may have them.
const UNION: u32 = 1 << 31;
const MINUS: u32 = 1 << 30;

/// The nodes of many sets.
pub struct Forest {
    /// Every node, as its header followed by its edges.
    cells: Vec<Edge>,
    /// An open-addressed table of every node, with its hash.
    unique: Vec<(u32, Set)>,
    nodes: usize,
    cache: Cache,
    /// The edges of the nodes under construction.
    stack: Vec<Edge>,
}

impl Forest {
    /// The most that a forest can address, less a margin.
    pub const MAX_BYTES: u64 = 7 << 30;

    pub fn new() -> Self {
        Self {
            // The headers of `EMPTY` and of `LEAF`, which have no edges.
            cells: vec![(0, EMPTY), (EMPTY, EMPTY), (0, LEAF), (EMPTY, LEAF)],
            unique: vec![(0, EMPTY); 1 << 10],
            nodes: 0,
            cache: Cache::new(),
            stack: Vec::new(),
        }
    }

    /// Reserves address space, so that growing needs no second copy. Returns how much of it there
    /// was: a forest that outgrew that would abort the process.
    pub fn reserve(&mut self, mut bytes: u64) -> u64 {
        while self.cells.try_reserve_exact(bytes as usize / size_of::<Edge>()).is_err() {
            bytes -= bytes.div_ceil(4);
        }
        bytes
    }

    pub fn bytes(&self) -> u64 {
        (size_of_val(&*self.cells) + size_of_val(&*self.unique) + self.cache.bytes()) as u64
    }

    /// The part of [`Self::bytes`] that a collection can free.
    pub fn bytes_of_nodes(&self) -> u64 {
        size_of_val(&*self.cells) as u64
    }

    // ---- Reading ----

    /// The positions of a node's edges in `cells`.
    fn span(&self, set: Set) -> Range<usize> {
        let first = set as usize + HEADER;
        let (length, _) = self.cells[set as usize];
        first..first + length as usize
    }

    /// The value of the edge in this cell.
    #[inline]
    fn value_at(&self, cell: usize) -> Value {
        self.cells[cell].0
    }

    /// The edges of a set, in the order of their values.
    pub fn edges(&self, set: Set) -> &[Edge] {
        &self.cells[self.span(set)]
    }

    pub fn contains(&self, set: Set, vector: &[Value]) -> bool {
        let follow_edge = |set, value| {
            let edges = self.edges(set);
            let Ok(index) = edges.binary_search_by_key(value, |&(value, _)| value) else {
                return EMPTY;
            };
            let (_, child) = edges[index];
            child
        };
        vector.iter().fold(set, follow_edge) == LEAF
    }

    /// Visits every vector of a set, after `prefix`.
    pub fn for_each(&self, set: Set, prefix: &mut Vec<Value>, visit: &mut impl FnMut(&[Value])) {
        if set == LEAF {
            visit(prefix);
        }
        for &(value, child) in self.edges(set) {
            prefix.push(value);
            self.for_each(child, prefix, visit);
            prefix.pop();
        }
    }

    /// Counts the vectors of a set by their value at one level.
    pub fn count_by(&self, set: Set, level: Level) -> BTreeMap<Value, u64> {
        // For each node of the level, the number of paths that lead to it.
        let mut paths = FxHashMap::from_iter([(set, 1)]);
        for _ in 0..level {
            for (parent, count) in std::mem::take(&mut paths) {
                for &(_, child) in self.edges(parent) {
                    *paths.entry(child).or_default() += count;
                }
            }
        }

        let mut counts = BTreeMap::new();
        let mut known = FxHashMap::from_iter([(LEAF, 1)]);
        for (parent, count) in paths {
            for &(value, child) in self.edges(parent) {
                *counts.entry(value).or_default() += count * self.count(child, &mut known);
            }
        }
        counts
    }

    /// Counts the vectors of a set. `known` has the counts of the nodes that were visited before.
    fn count(&self, set: Set, known: &mut FxHashMap<Set, u64>) -> u64 {
        if let Some(count) = known.get(&set) {
            return *count;
        }
        let count = self.edges(set).iter().map(|&(_, child)| self.count(child, known)).sum();
        known.insert(set, count);
        count
    }

    // ---- Building ----

    /// The set of this one vector.
    pub fn single(&mut self, vector: &[Value]) -> Set {
        self.prefixed(vector, LEAF)
    }

    /// Puts these values before each vector of a set.
    pub fn prefixed(&mut self, prefix: &[Value], set: Set) -> Set {
        prefix.iter().rfold(set, |child, value| self.of_edges([(*value, child)]))
    }

    /// The set with these edges, which may come in any order, and may repeat a value.
    pub fn of_edges(&mut self, edges: impl IntoIterator<Item = Edge>) -> Set {
        let base = self.stack.len();
        self.stack.extend(edges.into_iter().filter(|&(_, child)| child != EMPTY));
        self.pop_unsorted(base)
    }

    /// The vectors that are in either set.
    pub fn union(&mut self, one: Set, other: Set) -> Set {
        // With ordered operands, both orders share a cache entry, and only `one` can be empty.
        let (one, other) = (one.min(other), one.max(other));
        if one == EMPTY || one == other {
            return other;
        }

        let key = (one, other | UNION);
        prefetch(&self.cells[one as usize]);
        prefetch(&self.cells[other as usize]);
        if let Some((_, known)) = self.cache.get(key) {
            return known;
        }

        // Merge the two sorted lists of edges on the stack.
        let mut left = self.span(one);
        let mut right = self.span(other);
        let base = self.stack.len();
        while !left.is_empty() && !right.is_empty() {
            let left_edge @ (left_value, left_child) = self.cells[left.start];
            let right_edge @ (right_value, right_child) = self.cells[right.start];
            let edge = if left_value == right_value {
                (left_value, self.union(left_child, right_child))
            } else {
                left_edge.min(right_edge)
            };
            // Advance the list with the smaller value, or both. Adding a comparison saves a branch.
            left.start += usize::from(left_value <= right_value);
            right.start += usize::from(right_value <= left_value);
            self.stack.push(edge);
        }
        let remaining = if left.is_empty() { right } else { left };
        self.stack.extend_from_slice(&self.cells[remaining]);

        // If one operand contains the other, the table of nodes need not be searched.
        let superset = [one, other].into_iter().find(|set| self.edges(*set) == &self.stack[base..]);
        let union = superset.unwrap_or_else(|| self.pop_sorted(base));
        self.stack.truncate(base);

        // The union of two closed sets is closed.
        if *self.closure(one) == one && *self.closure(other) == other {
            *self.closure(union) = union;
        }
        // A cached result is a pair, of which a union needs only one half.
        self.cache.insert(key, (0, union));
        union
    }

    /// The vectors of `set` that are not in `removed`.
    pub fn minus(&mut self, set: Set, removed: Set) -> Set {
        if set == removed || set == EMPTY {
            return EMPTY;
        }
        if removed == EMPTY {
            return set;
        }

        let key = (set, removed | MINUS);
        if let Some((_, known)) = self.cache.get(key) {
            return known;
        }

        let mut removed_cells = self.span(removed);
        let base = self.stack.len();
        for cell in self.span(set) {
            let (value, mut child) = self.cells[cell];
            while !removed_cells.is_empty() && self.value_at(removed_cells.start) < value {
                removed_cells.start += 1;
            }
            if !removed_cells.is_empty() && self.value_at(removed_cells.start) == value {
                let (_, removed_child) = self.cells[removed_cells.start];
                child = self.minus(child, removed_child);
            }
            if child != EMPTY {
                self.stack.push((value, child));
            }
        }

        let difference = self.pop_sorted(base);
        self.cache.insert(key, (0, difference));
        difference
    }

    /// The union of the children of these edges on the stack.
    fn union_of(&mut self, edges: Range<usize>) -> Set {
        if edges.len() == 1 {
            let (_, child) = self.stack[edges.start];
            return child;
        }
        let middle = edges.start.midpoint(edges.end);
        let first_half = self.union_of(edges.start..middle);
        let second_half = self.union_of(middle..edges.end);
        self.union(first_half, second_half)
    }

    /// Makes a set of the edges on the stack from `base` on.
    fn pop_unsorted(&mut self, base: usize) -> Set {
        self.stack[base..].sort_unstable_by_key(|edge| pack(*edge));

        // Replace each run of edges that have the same value with one edge.
        let end = self.stack.len();
        let mut read = base;
        let mut written = base;
        while read < end {
            let (value, _) = self.stack[read];
            let end_of_run =
                (read + 1..end).find(|index| self.stack[*index].0 != value).unwrap_or(end);
            self.stack[written] = (value, self.union_of(read..end_of_run));
            read = end_of_run;
            written += 1;
        }
        self.stack.truncate(written);
        self.pop_sorted(base)
    }

    /// Like [`Self::pop_unsorted`], for edges whose values strictly increase. Returns an equal node
    /// if there is one.
    fn pop_sorted(&mut self, base: usize) -> Set {
        let edges = &self.stack[base..];
        if edges.is_empty() {
            return EMPTY;
        }

        // Probe the table up to the first free slot, whose set is `EMPTY`.
        let hash = hash_of(edges);
        let mask = self.unique.len() - 1;
        let mut slot = hash as usize & mask;
        while let (known_hash, set @ 1..) = self.unique[slot] {
            if known_hash == hash && self.edges(set) == edges {
                self.stack.truncate(base);
                return set;
            }
            slot = (slot + 1) & mask;
        }

        let set = self.pop_list(base);
        self.unique[slot] = (hash, set);
        self.nodes += 1;
        let is_two_thirds_full = self.nodes * 3 > mask * 2;
        if is_two_thirds_full {
            self.grow();
        }
        set
    }

    /// Stores pairs from the stack like the edges of a node, without looking for an equal one.
    fn pop_list(&mut self, base: usize) -> Set {
        if self.stack.len() == base {
            return EMPTY;
        }
        let list = self.cells.len() as Set;
        assert!(list < MINUS, "a search ends at MAX_BYTES");
        let length = (self.stack.len() - base) as u32;
        self.cells.extend([(length, UNKNOWN), (UNKNOWN, UNKNOWN)]);
        self.cells.extend_from_slice(&self.stack[base..]);
        self.stack.truncate(base);
        list
    }

    /// Doubles the table `unique`, and lets the cache grow with it.
    #[cold]
    fn grow(&mut self) {
        let larger = vec![(0, EMPTY); self.unique.len() * 2];
        for (hash, set) in std::mem::replace(&mut self.unique, larger) {
            if set != EMPTY {
                self.register(hash, set);
            }
        }
        self.cache.grow_for(self.unique.len());
    }

    /// Enters a node into the table `unique`, which must not have it yet.
    fn register(&mut self, hash: u32, set: Set) {
        let mask = self.unique.len() - 1;
        let mut slot = hash as usize & mask;
        while self.unique[slot].1 != EMPTY {
            slot = (slot + 1) & mask;
        }
        self.unique[slot] = (hash, set);
    }

    // ---- What is remembered with a node ----

    /// The node's closure, or `UNKNOWN`. A *closed* node is its own closure. See
    /// [`Explorer::close`].
    fn closure(&mut self, set: Set) -> &mut Set {
        &mut self.cells[set as usize].1
    }

    /// The node's exits, or `UNKNOWN`. See [`Explorer::exits`].
    fn exits(&mut self, set: Set) -> &mut Set {
        &mut self.cells[set as usize + 1].0
    }

    /// The position that a node will have after the collection in progress.
    fn moved_to(&mut self, set: Set) -> &mut Set {
        &mut self.cells[set as usize + 1].1
    }

    // ---- Freeing ----

    /// Frees every node that these sets do not need, and updates their positions.
    pub fn collect<'a>(&mut self, roots: impl IntoIterator<Item = &'a mut Set>) {
        let roots: Vec<_> = roots.into_iter().collect();
        let live = self.mark(roots.iter().map(|root| **root).collect());

        // A child lies before its parents, so its new position is known when they need it.
        let mut new_end = 2 * HEADER;
        for &set in &live {
            *self.moved_to(set) = new_end as Set;
            new_end += HEADER + self.span(set).len();
            for cell in self.span(set) {
                let (value, child) = self.cells[cell];
                self.cells[cell] = (value, *self.moved_to(child));
            }
        }
        for root in roots {
            *root = *self.moved_to(*root);
        }

        // Move the nodes. Of what is remembered about one, only whether it is closed stays valid.
        self.unique.fill((0, EMPTY));
        self.cache.clear();
        self.nodes = live.len();
        for set in live {
            let moved = *self.moved_to(set);
            let is_closed = *self.closure(set) == set;
            let cells = set as usize..self.span(set).end;
            self.cells.copy_within(cells, moved as usize);
            *self.closure(moved) = if is_closed { moved } else { UNKNOWN };
            *self.exits(moved) = UNKNOWN;
            *self.moved_to(moved) = UNKNOWN;
            self.register(hash_of(self.edges(moved)), moved);
        }
        self.cells.truncate(new_end);
    }

    /// Returns the nodes of these sets, in the order of their positions.
    fn mark(&mut self, mut unvisited: Vec<Set>) -> Vec<Set> {
        let mut live = Vec::new();
        while let Some(set) = unvisited.pop() {
            // A node counts as marked once its new position is set to anything.
            let is_new = std::mem::replace(self.moved_to(set), set) == UNKNOWN;
            if is_new {
                live.push(set);
                unvisited.extend(self.edges(set).iter().map(|&(_, child)| child));
            }
        }
        live.sort_unstable();
        live
    }
}

fn pack((high, low): (u32, u32)) -> u64 {
    u64::from(high) << 32 | u64::from(low)
}

fn hash_of(edges: &[Edge]) -> u32 {
    edges.iter().fold(0, |hash, edge| scatter(hash ^ pack(*edge))) as u32
}
