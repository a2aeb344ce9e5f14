//! Tests the differences between stateright's checkers and levelwise that the README lists.
//!
//! Stateright identifies a state by its hash, and its sets and maps do not hash their length. So
//! `[{1}, {}]` and `[{}, {1}]` collide, and the second is never explored. Its paths need not be
//! shortest, and states at the depth bound are counted but not checked. The tests of these three
//! defects fail if a later release fixes them, because the README is then wrong.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};

use klog_model_tests::samples::grid::Grid;
use levelwise::{Bound, InternedSpace, Limits, Options, check};
use siphasher::sip::SipHasher13;
use stateright::actor::{Actor, ActorModel, ActorModelState, Id, Out, model_timeout};
use stateright::util::{HashableHashMap, HashableHashSet};
use stateright::{Checker, Expectation, Model, Property};

use crate::checker::panics;
use crate::naive::{Counts, search, stateright_counts};
use crate::planted::silence_planted_panics;

type Boxes = Vec<HashableHashSet<u8>>;

fn boxes(contents: [&[u8]; 2]) -> Boxes {
    contents.map(|content| content.iter().copied().collect()).to_vec()
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = SipHasher13::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Whether stateright's hash distinguishes which of two adjacent sets holds an element.
pub fn is_fixed() -> bool {
    let sets = [boxes([&[1], &[]]), boxes([&[], &[1]])];
    assert_ne!(sets[0], sets[1]);
    let map = |content: &[(u8, u8)]| content.iter().copied().collect::<HashableHashMap<_, _>>();
    let maps = [vec![map(&[(1, 1)]), map(&[])], vec![map(&[]), map(&[(1, 1)])]];
    assert_ne!(maps[0], maps[1]);
    let fixed = hash(&sets[0]) != hash(&sets[1]);
    assert_eq!(fixed, hash(&maps[0]) != hash(&maps[1]), "only partly fixed");
    fixed
}

const STAYS_EMPTY: &str = "the second box stays empty";

/// Puts an item into either of two empty boxes.
#[derive(Clone)]
struct Put;

impl Model for Put {
    type State = Boxes;
    type Action = usize;

    fn init_states(&self) -> Vec<Boxes> {
        vec![boxes([&[], &[]])]
    }

    fn actions(&self, state: &Boxes, actions: &mut Vec<usize>) {
        if state.iter().all(|content| content.is_empty()) {
            actions.extend([0, 1]);
        }
    }

    fn next_state(&self, last: &Boxes, which: usize) -> Option<Boxes> {
        let mut next = last.clone();
        next[which].insert(1);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("the second box stays empty", |_, state: &Boxes| state[1].is_empty())]
    }
}

#[test]
fn colliding_sets_hide_a_violation() {
    // The item can be in neither box, in the first or in the second. stateright takes the last two
    // states for one, and so misses the violation.
    let truth = search(&Put, None);
    assert_eq!(truth.counts, Counts { unique: 3, generated: 3, depth: 2 });
    assert_eq!(truth.firsts.get(STAYS_EMPTY), Some(&2));
    assert_eq!(stateright_counts(Put, None).unique, 2);
    let checker = Put.checker().spawn_bfs().join();
    assert!(checker.is_done());
    assert!(checker.discoveries().is_empty(), "the violation is found after all");
}

/// An actor whose only state is a timer that fires once.
#[derive(Clone)]
struct Lamp;

impl Actor for Lamp {
    type Msg = ();
    type Timer = ();
    type State = ();
    type Storage = ();
    type Random = ();

    fn on_start(&self, _: Id, _: &Option<()>, o: &mut Out<Self>) {
        o.set_timer((), model_timeout());
    }

    fn on_timeout(&self, _: Id, _: &mut Cow<()>, (): &(), _: &mut Out<Self>) {}
}

const NOT_ALONE: &str = "the first lamp does not burn alone";

fn lamps() -> ActorModel<Lamp> {
    let not_alone = |_: &ActorModel<Lamp>, state: &ActorModelState<Lamp>| {
        let burns = |which: usize| state.timers_set[which].iter().next().is_some();
        burns(1) || !burns(0)
    };
    let model = ActorModel::new((), ()).actors([Lamp, Lamp]);
    model.property(Expectation::Always, NOT_ALONE, not_alone)
}

#[test]
fn colliding_timers_hide_a_violation() {
    // A lamp burns while its timer is set. stateright takes the two states in which one lamp burns
    // for one, and so misses the violation.
    let truth = search(&lamps(), None);
    assert_eq!(truth.counts, Counts { unique: 4, generated: 5, depth: 3 });
    assert_eq!(truth.firsts.get(NOT_ALONE), Some(&2));
    assert_eq!(stateright_counts(lamps(), None).unique, 3);
    let checker = lamps().checker().spawn_bfs().join();
    assert!(checker.is_done());
    assert!(checker.discoveries().is_empty(), "the violation is found after all");
}

const AT_END: &str = "the first counter is not at its end";

/// Returns the number of states in stateright's counterexample to [`AT_END`]. The search continues
/// after the first violation, because another property is still undecided.
fn path_to_end(max_depth: usize) -> Option<usize> {
    let grid = Grid { counters: 2, top: 3, sum: 5 };
    let checker = grid.checker().threads(1).target_max_depth(max_depth).spawn_bfs().join();
    checker.discovery(AT_END).map(|path| path.into_states().len())
}

#[test]
fn a_path_is_not_a_shortest_one() {
    let truth = search(&Grid { counters: 2, top: 3, sum: 5 }, None);
    assert_eq!(truth.firsts.get(AT_END), Some(&4));
    // stateright reports a longer path, because each violation that it finds overwrites the
    // previous one.
    assert_eq!(path_to_end(100), Some(6));
}

#[test]
fn a_violation_at_the_bound_is_missed() {
    let truth = search(&Grid { counters: 2, top: 3, sum: 5 }, Some(4));
    assert_eq!(truth.firsts.get(AT_END), Some(&4));
    // The violation is at depth 4. stateright finds it with a bound of 5, but not with one of 4.
    assert_eq!(path_to_end(5), Some(4));
    assert_eq!(path_to_end(4), None);
}

/// A number whose hash leaves out all but its lowest bit.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Number(u32);

impl Hash for Number {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.0 % 2).hash(hasher);
    }
}

/// A value for `Count::panics_at` that the counter does not reach.
const NEVER: u32 = 99;

/// Counts up to 10 by one or two, and panics when expanding `panics_at`.
struct Count<T> {
    /// Converts the counter to a state.
    number: fn(u32) -> T,
    /// Converts a state back to the counter.
    value: fn(&T) -> u32,
    panics_at: u32,
}

impl<T: 'static> Model for Count<T> {
    type State = T;
    type Action = u32;

    fn init_states(&self) -> Vec<T> {
        vec![(self.number)(0)]
    }

    fn actions(&self, state: &T, actions: &mut Vec<u32>) {
        assert_ne!((self.value)(state), self.panics_at, "planted");
        actions.extend((1..=2).filter(|by| (self.value)(state) + by <= 10));
    }

    fn next_state(&self, state: &T, by: u32) -> Option<T> {
        Some((self.number)((self.value)(state) + by))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("below 4", |model, state| (model.value)(state) < 4),
            Property::always("below 9", |model, state| (model.value)(state) < 9),
            Property::always("below 99", |model, state| (model.value)(state) < 99),
        ]
    }
}

fn plain(panics_at: u32) -> Count<u32> {
    Count { number: |n| n, value: |n| *n, panics_at }
}

#[test]
fn stateright_keeps_the_last_discovery_and_levelwise_the_first() {
    let theirs = plain(NEVER).checker().spawn_bfs().join().discovery("below 4").expect("it is not");
    assert_eq!(*theirs.last_state(), 10);
    let space = InternedSpace::new(plain(NEVER), 0);
    let ours = check(&space, &Options::default()).discovery("below 4").expect("it is not");
    assert_eq!((*ours.last_state(), ours.into_actions()), (4, vec![2, 2]));
}

#[test]
fn only_stateright_calls_a_depth_bounded_search_done() {
    let cut = plain(NEVER).checker().target_max_depth(2).spawn_bfs().join();
    cut.assert_no_discovery("below 9");
    cut.assert_properties();
    let space = InternedSpace::new(plain(NEVER), 0);
    let limits = Limits { depth: Some(2), ..Limits::default() };
    let cut = check(&space, &Options { limits, ..Options::default() });
    assert!(panics(|| cut.assert_no_discovery("below 9")));
    assert!(panics(|| cut.assert_properties()));
}

#[test]
fn stateright_propagates_a_panic_and_levelwise_reports_it() {
    silence_planted_panics();
    assert!(panics(|| drop(plain(3).checker().spawn_bfs().join())));
    let space = InternedSpace::new(plain(3), 0);
    let checked = check(&space, &Options::default());
    let outcome = checked.outcome();
    assert_eq!(outcome.bound(), Some(Bound::Panic));
    let at = outcome.panic.as_ref().and_then(|panic| panic.at).expect("a state");
    assert_eq!(outcome.path(&space, at).expect("a path").into_actions(), [1, 2]);
    assert!(!checked.is_done() && panics(|| checked.assert_no_discovery("below 9")));
}

#[test]
fn only_stateright_merges_states_with_equal_hashes() {
    // The 11 values from 0 to 10 have only two hashes.
    let model = || Count { number: Number, value: |number| number.0, panics_at: NEVER };
    let theirs = model().checker().spawn_bfs().join();
    assert_eq!(theirs.unique_state_count(), 2);
    theirs.assert_properties();
    let space = InternedSpace::new(model(), 0);
    let ours = check(&space, &Options::default());
    assert_eq!(ours.unique_state_count(), 11);
    assert!(panics(|| ours.assert_properties()));
}
