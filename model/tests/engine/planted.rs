//! Violations and panics that are deliberately put into a model are reported at the right state.
//!
//! The graph of a search that a panic has ended is partial, and is compared with the `whole` one.

use std::sync::Once;

use levelwise::graph::{Answer, Fairness};
use levelwise::{
    Bound, Codec, InternedSpace, Limits, Options, PackedSpace, Space, Verdict, explore_graph,
    replay, search,
};
use stateright::{Model, Property};

use crate::graph::oracle::{BAD, ExplicitSpace, RED, breadth_first};

/// A model of all bit strings up to a length. Each step appends one bit.
#[derive(Clone, Copy)]
struct Bits {
    longest: u32,
    /// The bit string that violates the property.
    bad: (u32, u32),
    /// Whether `init_states` panics.
    panics: bool,
}

impl Model for Bits {
    /// The length of the string, and its bits.
    type State = (u32, u32);
    type Action = bool;

    fn init_states(&self) -> Vec<(u32, u32)> {
        assert!(!self.panics, "planted");
        vec![(0, 0)]
    }

    fn actions(&self, &(length, _): &(u32, u32), actions: &mut Vec<bool>) {
        if length < self.longest {
            actions.extend([false, true]);
        }
    }

    fn next_state(&self, &(length, bits): &(u32, u32), bit: bool) -> Option<(u32, u32)> {
        Some((length + 1, bits << 1 | u32::from(bit)))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("not that one", |model, state| *state != model.bad)]
    }
}

impl Codec for Bits {
    fn pack(&self, state: &(u32, u32), row: &mut Vec<u32>) {
        row.extend([state.0, state.1]);
    }

    fn unpack(&self, row: &[u32]) -> (u32, u32) {
        (row[0], row[1])
    }
}

/// Asserts that the search finds the string `bad`, unless a limit on depth stops it short.
/// `longest` is the length of the model's longest strings.
fn assert_found<S: Space<Action = bool>>(space: &S, bad: (u32, u32), longest: u32) {
    let (bad_length, bad_bits) = bad;
    for threads in [1, 2, 4] {
        let outcome = search(space, &Options { threads, ..Options::default() });
        // The search goes on after the violation, and counts the strings of every length.
        assert_eq!(outcome.unique, (2 << longest) - 1);
        let hit = outcome.hit("not that one").expect("it was planted");
        assert_eq!(hit.steps() as u32, bad_length);
        let path = outcome.path(space, hit).expect("a path").into_actions();
        let bits = path.into_iter().fold(0, |bits, bit| bits << 1 | u32::from(bit));
        assert_eq!(bits, bad_bits);

        // The empty string has depth 1, so `bad` has depth `bad_length + 1`. A limit of 0 is no
        // valid depth, and is not judged.
        for (limit, is_seen) in [(bad_length, false), (bad_length + 1, true)] {
            let limits = Limits { depth: Some(limit), ..Limits::default() };
            let options = Options { threads, limits, ..Options::default() };
            let seen = search(space, &options).hit("not that one").is_some();
            assert!(seen == is_seen || limit == 0, "a depth of {limit}");
        }
    }
}

#[test]
fn a_fault_is_found_at_the_depth_it_was_planted_in() {
    let longest = 13;
    // Each string is given by its length and its bits, from the first state to the very last.
    for bad in [(0, 0), (1, 1), (2, 1), (5, 19), (9, 500), (12, 0), (13, 8191)] {
        let model = Bits { longest, bad, panics: false };
        assert_found(&PackedSpace::new(model), bad, longest);
        assert_found(&InternedSpace::new(model, 3), bad, longest);
    }
}

/// Suppresses the output of planted panics.
pub fn silence_planted_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if !info.to_string().contains("planted") {
                before(info);
            }
        }));
    });
}

#[test]
fn a_panic_is_reported_with_its_path_and_no_property_holds() {
    silence_planted_panics();
    let mut violations = 0;
    for seed in 0..300 {
        let mut space = ExplicitSpace::random(seed, 30);
        let whole = explore_graph(&space, &Options::default()).1;
        let found = breadth_first(&space);

        // Choose a reachable state, and how many of its actions come before the panic.
        // `number` is the state's place in breadth-first order, and the factor is arbitrary.
        let number = (seed as usize * 7) % found.len();
        let (state, depth) = found[number];
        let after = seed as usize % (space.states[state].actions.len() + 1);
        space.panics = Some((state, after));

        for threads in [1, 2, 4] {
            let options = Options { threads, ..Options::default() };
            let (outcome, graph) = explore_graph(&space, &options);

            // The panic is reported with a shortest path to its state.
            assert_eq!(outcome.bound(), Some(Bound::Panic));
            let panic = outcome.panic.clone().expect("a panic");
            assert!(panic.message.contains("planted"), "{}", panic.message);
            let at = panic.at.expect("a state");
            let path = outcome.path(&space, at).expect("a path");
            assert_eq!((path.steps.len(), path.last()[0] as usize), (depth, state));

            // The graph has the true edges of exactly the states before that one.
            assert_eq!((graph.is_complete(), graph.expanded()), (false, number));
            let expanded = 0..number as u32;
            assert!(expanded.clone().all(|n| graph.edges(n).eq(whole.edges(n))));

            // No check of the partial graph holds, and each violation in it is one of the whole
            // graph too.
            for (part, of_whole) in [
                (
                    graph.eventually(RED, &Fairness::none()),
                    whole.eventually(RED, &Fairness::none()),
                ),
                (
                    graph.eventually_always(RED, &Fairness::none()),
                    whole.eventually_always(RED, &Fairness::none()),
                ),
            ] {
                assert!(!part.holds());
                assert!(part.violation().is_none() || of_whole.violation().is_some());
                if part.violation().is_some() {
                    violations += 1;
                }
            }

            let part = graph.can_reach(RED, None);
            let of_whole = whole.can_reach(RED, None);
            assert!(!part.holds() && !graph.deadlock_free().holds());
            assert!(part.violation().is_none() || of_whole.violation().is_some());
            if outcome.goals[BAD].1.is_some() {
                assert!(found.iter().any(|(n, _)| space.states[*n].hits & 1 << BAD != 0));
            }
        }
    }
    // Enough partial graphs must have a violation for the comparison to mean something.
    assert!(violations > 50, "{violations}");
}

/// A counter whose first action increments it, and whose second action panics.
struct OnlyTheFirst;

impl Model for OnlyTheFirst {
    type State = u32;
    type Action = bool;

    fn init_states(&self) -> Vec<u32> {
        vec![0]
    }

    fn actions(&self, _: &u32, actions: &mut Vec<bool>) {
        actions.extend([true, false]);
    }

    fn next_state(&self, number: &u32, goes: bool) -> Option<u32> {
        assert!(goes, "planted");
        Some(number + 1)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        Vec::new()
    }
}

#[test]
fn a_step_is_replayed_though_a_later_one_of_its_state_panics() {
    silence_planted_panics();
    let space = InternedSpace::new(OnlyTheFirst, 0);
    let path = replay(&space, &[0, 0, 0]).expect("both steps are known before the panic");
    assert_eq!(path.into_actions(), [true, true]);
    let panics =
        std::panic::catch_unwind(|| replay(&InternedSpace::new(OnlyTheFirst, 0), &[0, 0, 1]));
    assert!(panics.is_err(), "the step that panics is no step");
}

#[test]
fn a_panic_before_the_first_state_leaves_all_open() {
    silence_planted_panics();
    let space = InternedSpace::new(Bits { longest: 3, bad: (9, 9), panics: true }, 0);
    let (outcome, graph) = explore_graph(&space, &Options::default());
    assert_eq!(outcome.verdict, Verdict::Bounded { by: Bound::Panic, left: 0 });
    assert_eq!(outcome.panic.expect("a panic").at, None);
    assert!(graph.is_empty() && !graph.is_complete());
    assert!(matches!(graph.deadlock_free(), Answer::Open(_)));
}
