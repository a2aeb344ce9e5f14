//! Compares diagrams with plain sets, on seeded random vectors and steps.

use std::collections::{BTreeMap, BTreeSet};

use levelwise::fingerprint::of_value;

use super::*;

const LEVELS: usize = 5;
/// The number of values that a level can have.
const VALUES: u64 = 4;
const OPERATIONS: u32 = 25;
/// The number of random cases in each test.
const SEEDS: u64 = 200;

type Plain = BTreeSet<Vec<Value>>;

/// Draws a set of vectors. The limit on their number is a power of two from 1 to 1,024, so that
/// both tiny and dense sets occur.
fn random_set(seed: u64) -> Plain {
    let value = |n, level| (of_value(&(n, level), seed) % VALUES) as Value;
    let vector = |n| (0..LEVELS).map(|level| value(n, level)).collect();
    (0..of_value(&(), seed) % (1 << (seed % 11))).map(vector).collect()
}

fn build(forest: &mut Forest, plain: &Plain) -> Set {
    plain.iter().fold(EMPTY, |set, vector| {
        let single = forest.single(vector);
        forest.union(set, single)
    })
}

fn plain(forest: &Forest, set: Set) -> Plain {
    let mut all = Plain::new();
    forest.for_each(set, &mut Vec::new(), &mut |vector| assert!(all.insert(vector.to_vec())));
    all
}

#[test]
fn sets_behave_as_plain_ones_across_collections() {
    let mut forest = Forest::new();
    for seed in 0..SEEDS {
        let one = random_set(seed);
        let other = random_set(seed * 7 + 1000);

        // A third of the cases go on after a collection, which moves the nodes.
        let mut sets = [build(&mut forest, &one), build(&mut forest, &other)];
        if seed % 3 == 0 {
            forest.collect(&mut sets);
        }

        // Union, difference and membership agree with those of the plain sets.
        let union = forest.union(sets[0], sets[1]);
        let rest = forest.minus(sets[0], sets[1]);
        assert_eq!(plain(&forest, union), &one | &other);
        assert_eq!(rest, build(&mut forest, &(&one - &other)), "equal sets are one node");
        assert!(
            other.iter().all(|vector| forest.contains(sets[0], vector) == one.contains(vector))
        );

        // So does the number of vectors with each value at one level.
        let level = seed as usize % LEVELS;
        let mut counts = BTreeMap::new();
        for vector in &one {
            *counts.entry(vector[level]).or_default() += 1;
        }
        assert_eq!(forest.count_by(sets[0], level), counts);
    }

    // A collection that keeps no set frees every node.
    forest.collect([]);
    assert_eq!(forest.bytes_of_nodes(), Forest::new().bytes_of_nodes());
}

/// A random system, given by its seed. Operation `n` runs at level `n % LEVELS`, and calls only
/// higher numbers, so every step ends.
#[derive(Clone, Copy)]
struct RandomSteps(u64);

fn call(operation: u32) -> Call {
    Call { level: operation as usize % LEVELS, operation }
}

impl Operations for RandomSteps {
    fn starts(&mut self) -> Vec<Call> {
        (0..LEVELS as u32).map(call).collect()
    }

    fn apply(&mut self, operation: u32, value: Value) -> Vec<Branch> {
        // Draws a number below `end`. Draws with different labels are independent. A label names
        // the branch, and then the index of one of its calls, or else one of these purposes.
        const NEW_VALUE: u32 = 8;
        const COUNT: u32 = 9;
        let draw =
            |label: (u32, u32), end| (of_value(&(operation, value, label), self.0) % end) as u32;

        // A branch writes a random value, and makes up to two calls. Each calls an operation whose
        // number is 5 to 14 higher, if there is one.
        let branch = |n| {
            let call_count = draw((n, COUNT), 3);
            let called = (0..call_count).map(|index| operation + 5 + draw((n, index), 10));
            Branch {
                value: draw((n, NEW_VALUE), VALUES),
                calls: called.filter(|operation| *operation < OPERATIONS).map(call).collect(),
            }
        };

        // Half of the operations have one result. The others are disabled, or have two.
        let branch_count = [0, 1, 1, 2][draw((COUNT, COUNT), 4) as usize];
        (0..branch_count).map(branch).collect()
    }

    fn rank(&self, _: Level, value: Value) -> u32 {
        of_value(&value, self.0) as u32
    }

    fn must_stop(&mut self, _: u64) -> bool {
        false
    }
}

impl RandomSteps {
    /// Makes the calls on one vector, and adds each result to `results`. The next call is the first
    /// one at this level or below, where level 0 is the top. If there is none, it is the nearest
    /// one above.
    fn run(mut self, vector: &[Value], level: Level, mut calls: Vec<Call>, results: &mut Plain) {
        let levels = || calls.iter().map(|call| call.level);
        let Some(level) = levels().filter(|other| *other >= level).min().or(levels().max()) else {
            results.insert(vector.to_vec());
            return;
        };
        let first = levels().position(|other| other == level).unwrap();
        for branch in self.apply(calls.remove(first).operation, vector[level]) {
            let mut next = vector.to_vec();
            next[level] = branch.value;
            self.run(&next, level, [calls.clone(), branch.calls].concat(), results);
        }
    }

    fn successors(mut self, set: &Plain) -> Plain {
        let mut all = Plain::new();
        for start in self.starts() {
            for vector in set {
                self.run(vector, 0, vec![start], &mut all);
            }
        }
        all
    }
}

#[test]
fn a_step_on_a_set_is_a_step_on_each_vector() {
    for seed in 0..SEEDS {
        let mut explorer = Explorer::stepwise(RandomSteps(seed));
        let start = random_set(seed);
        let set = build(&mut explorer.forest, &start);
        let edges = explorer.forest.edges(set).to_vec();
        let edges: Vec<_> = edges.into_iter().flat_map(|edge| explorer.successors(edge)).collect();
        let next = explorer.forest.of_edges(edges);
        assert_eq!(plain(&explorer.forest, next), RandomSteps(seed).successors(&start), "{seed}");
    }
}

#[test]
fn saturation_reaches_what_single_steps_reach() {
    let mut sizes = BTreeSet::new();
    for seed in 0..SEEDS {
        // The reference is a breadth-first search over plain sets, from the vector of zeros.
        let mut expected = Plain::new();
        let mut new = Plain::from([vec![0; LEVELS]]);
        while !new.is_empty() {
            expected.extend(new.clone());
            new = &RandomSteps(seed).successors(&new) - &expected;
        }

        // Saturate from the same vector. `reached` has, for each top value, the set that follows
        // it. `absorb` adds an edge to that set, and returns the edges that are still to be
        // explored.
        let mut explorer = Explorer::saturating(RandomSteps(seed));
        let mut waiting = vec![(0, explorer.forest.single(&[0; LEVELS - 1]))];
        let mut reached = BTreeMap::new();
        while let Some(edge) = waiting.pop() {
            waiting.extend(explorer.absorb(edge, reached.entry(edge.0).or_default()));
            // A quarter of the cases collect after every edge.
            if seed % 4 == 0 {
                let waiting = waiting.iter_mut().map(|(_, set)| set);
                explorer.forest.collect(waiting.chain(reached.values_mut()));
            }
        }

        let all = explorer.forest.of_edges(reached);
        assert_eq!(plain(&explorer.forest, all), expected, "{seed}");
        sizes.insert(expected.len());
    }

    // The test would show little if most random systems reached the same few vectors.
    assert!(sizes.len() > 50, "the systems differ");
}
