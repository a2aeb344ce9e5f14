//! Compares the port with TLC's results, using both the engine and a search that stores whole
//! states.
//!
//! The engine, `levelwise`, stores only fingerprints. The other search is called *exact*.
//!
//! A *size* such as `(3, 2, 2, 1)` gives the constants: the number of replicas, the log size, the
//! number of records and the largest leader epoch. The initial state has depth 1, so a state at
//! depth `d` is reached in `d - 1` steps.

mod actions;
mod packing;

use std::collections::BTreeMap;

use levelwise::{Hit, Options, Outcome, PackedSpace, ReducedSpace, search as by_engine};

use super::*;
use klog_model_tests::exact::{self, Counts};

/// Replicas, log size, records, largest leader epoch.
type Size = (u8, u8, u8, u8);

struct SearchResult {
    counts: Counts,
    /// Steps of the shortest violation, by property.
    violated: BTreeMap<Property, usize>,
}

fn constants((replicas, log_size, max_records, max_leader_epoch): Size) -> Constants {
    Constants { replicas, log_size, max_records, max_leader_epoch }
}

/// The next-state relation in the form that [`exact::search`] takes.
fn next(twin: &Twin) -> impl Fn(&State, &mut dyn FnMut(State)) {
    move |state, each| twin.successors(state, &mut |_, next| each(next))
}

/// Searches the whole space breadth first, or stops at the first violation of `goal`.
fn search(twin: &Twin, goal: Option<Property>) -> SearchResult {
    let mut violated = BTreeMap::new();
    let visit = |state: &State, depth| {
        for property in Property::ALL {
            if !violated.contains_key(&property) && !property.holds(state) {
                violated.insert(property, depth - 1);
            }
        }
        goal.is_none_or(|goal| !violated.contains_key(&goal))
    };
    let counts = exact::search(twin.initial(), State::clone, next(twin), visit);
    SearchResult { counts, violated }
}

/// Every reachable state, in the order of its depth.
fn reachable(twin: &Twin) -> Vec<State> {
    let mut all = Vec::new();
    let visit = |state: &State, _| {
        all.push(*state);
        true
    };
    exact::search(twin.initial(), State::clone, next(twin), visit);
    all
}

/// A key that is equal for states that differ only by a permutation of the replicas.
fn symmetry_key(twin: &Twin) -> impl Fn(&State) -> Vec<u32> {
    let orders = twin.orders();
    move |state| {
        let packed = orders.iter().map(|permutation| {
            let mut words = Vec::with_capacity(twin.words());
            twin.pack(&state.permute(permutation), &mut words);
            words
        });
        packed.min().expect("an order")
    }
}

/// Builds the module with this name and size. `without` is a guard to remove.
fn twin(name: &str, size: Size, without: Option<Guard>) -> Twin {
    let module = Module::by_name(name).expect("a module");
    Twin { module, constants: constants(size), without }
}

#[test]
fn whole_spaces_have_the_states_and_the_depth_that_tlc_finds() {
    for (name, size, unique, depth) in [
        ("hw", (2, 2, 2, 1), 1_251, 16),
        ("kip101", (2, 2, 2, 1), 1_177, 15),
        ("kip279", (2, 2, 2, 1), 1_177, 15),
        ("kip320-first-try", (2, 2, 2, 1), 1_165, 15),
        ("kip320", (2, 2, 2, 1), 957, 15),
        ("hw", (2, 2, 2, 2), 10_131, 20),
        ("kip101", (2, 2, 2, 2), 9_045, 18),
        ("kip279", (2, 2, 2, 2), 9_027, 18),
        ("kip320-first-try", (2, 2, 2, 2), 8_429, 18),
        ("kip320", (2, 2, 2, 2), 5_973, 18),
        ("hw", (3, 1, 1, 1), 10_681, 17),
        ("kip279", (3, 1, 1, 1), 9_841, 18),
        ("kip320-first-try", (3, 1, 1, 1), 9_661, 18),
        ("kip320", (3, 1, 1, 1), 6_787, 18),
        ("kip101", (3, 2, 2, 1), 59_788, 22),
        ("kip279", (3, 2, 2, 1), 60_106, 22),
        ("kip320-first-try", (3, 2, 2, 1), 59_092, 22),
        ("kip320", (3, 2, 2, 1), 39_619, 22),
        ("kip279", (2, 3, 3, 2), 32_713, 21),
        ("kip320", (2, 3, 3, 2), 21_493, 22),
        ("kip320", (2, 2, 2, 3), 28_939, 22),
    ] {
        let twin = twin(name, size, None);
        let result = search(&twin, None);
        assert_eq!((result.counts.unique, result.counts.depth), (unique, depth), "{name} {size:?}");

        // None of the properties that the module is expected to have may be violated.
        let is_violated = |property: &&Property| result.violated.contains_key(*property);
        assert_eq!(twin.module.holds.iter().find(is_violated), None, "{name} {size:?}");
    }
}

#[test]
fn kip320_generates_as_many_states_as_tlc_prints() {
    for (size, unique, generated, depth) in [
        ((2, 2, 2, 1), 957, 1_819, 15),
        ((2, 2, 2, 2), 5_973, 11_839, 18),
        ((3, 2, 2, 1), 39_619, 104_488, 22),
        ((3, 2, 2, 2), 737_794, 1_967_560, 26),
    ] {
        let result = search(&twin("kip320", size, None), None);
        assert_eq!(result.counts, Counts { unique, generated, depth }, "{size:?}");
        assert_eq!(result.violated, BTreeMap::new(), "{size:?}");
    }
}

#[test]
fn strong_isr_breaks_after_as_many_steps_as_tlc_finds() {
    // Each row has a module, and sizes with the length of the shortest violation at each.
    let rows: [(&str, &[(Size, usize)]); 4] = [
        ("hw", &[((2, 1, 1, 1), 9), ((2, 2, 2, 1), 9), ((2, 2, 2, 2), 9), ((3, 2, 2, 2), 8)]),
        (
            "kip101",
            &[((2, 2, 2, 2), 11), ((3, 2, 2, 1), 11), ((3, 1, 1, 2), 10), ((3, 2, 2, 2), 10)],
        ),
        (
            "kip279",
            &[((3, 1, 1, 1), 11), ((3, 2, 2, 1), 11), ((3, 1, 1, 2), 10), ((3, 2, 2, 2), 10)],
        ),
        ("kip320-first-try", &[((3, 1, 1, 2), 12), ((3, 1, 2, 2), 12), ((3, 2, 2, 2), 12)]),
    ];
    for (name, figures) in rows {
        for &(size, steps) in figures {
            let result = search(&twin(name, size, None), Some(Property::StrongIsr));
            assert_eq!(result.violated.get(&Property::StrongIsr), Some(&steps), "{name} {size:?}");
        }
    }
}

#[test]
fn strong_isr_holds_where_tlc_exhausts_it() {
    let rows: [(&str, &[Size]); 4] = [
        ("kip101", &[(2, 2, 2, 1), (2, 1, 2, 2), (2, 1, 2, 3), (2, 2, 1, 3), (2, 1, 1, 3)]),
        ("kip279", &[(2, 2, 2, 1), (2, 2, 2, 2), (2, 3, 3, 2)]),
        ("kip320-first-try", &[(2, 2, 2, 1), (2, 2, 2, 2), (3, 2, 2, 1)]),
        ("kip320", &[(2, 2, 2, 1), (2, 2, 2, 2), (3, 1, 1, 1), (3, 2, 2, 1), (2, 2, 2, 3)]),
    ];
    for (name, all) in rows {
        for &size in all {
            let result = search(&twin(name, size, None), None);
            assert!(!result.violated.contains_key(&Property::StrongIsr), "{name} {size:?}");
        }
    }
}

#[test]
fn without_a_guard_kip320_breaks_after_as_many_steps_as_tlc_finds() {
    for (guard, property, steps) in [
        (Guard::FenceTruncate, Property::StrongIsr, 13),
        (Guard::FenceHw, Property::StrongIsr, 12),
        (Guard::FenceExpand, Property::StrongIsr, 14),
        (Guard::ExpandHw, Property::StrongIsr, 8),
        (Guard::FenceFetch, Property::EpochsMonotone, 10),
    ] {
        let result = search(&twin("kip320", (3, 2, 2, 2), Some(guard)), Some(property));
        assert_eq!(result.violated.get(&property), Some(&steps), "{}", guard.name());
    }
}

#[test]
fn strong_isr_does_not_see_an_unfenced_fetch() {
    let result = search(&twin("kip320", (3, 2, 2, 2), Some(Guard::FenceFetch)), None);
    assert_eq!(result.counts.unique, 863_029);
    assert!(!result.violated.contains_key(&Property::StrongIsr));
}

#[test]
fn kip320_has_as_many_states_under_symmetry_as_tlc_finds() {
    let twin = twin("kip320", (3, 2, 2, 2), None);
    let counts = exact::search(twin.initial(), symmetry_key(&twin), next(&twin), |_, _| true);
    assert_eq!((counts.unique, counts.depth), (123_311, 26));
}

/// A property, constants under which it is violated, and the length of the shortest violation.
type Violation = (Property, Size, usize);

/// The length of the shortest violation, found under symmetry reduction.
fn shortest(twin: &Twin, property: Property) -> Option<usize> {
    let mut steps = None;
    let visit = |state: &State, depth| {
        if !property.holds(state) {
            steps = Some(depth - 1);
        }
        steps.is_none()
    };
    exact::search(twin.initial(), symmetry_key(twin), next(twin), visit);
    steps
}

#[test]
#[ignore = "slow"]
fn every_property_not_expected_to_hold_is_violated() {
    use Property::{EpochsMonotone, HwAgree, LogMatching, StrongIsr, WeakIsr};
    // Each row has a module. For each property that it lacks, it has a size at which the property
    // is violated, and the length of the shortest violation there.
    let rows: [(&str, &[Violation]); 4] = [
        (
            "hw",
            &[
                (WeakIsr, (2, 1, 1, 1), 8),
                (StrongIsr, (2, 1, 1, 1), 9),
                (EpochsMonotone, (2, 2, 2, 2), 9),
                (HwAgree, (2, 1, 2, 2), 14),
                (LogMatching, (2, 3, 3, 2), 12),
            ],
        ),
        (
            "kip101",
            &[
                (WeakIsr, (2, 2, 2, 2), 11),
                (StrongIsr, (2, 2, 2, 2), 11),
                (EpochsMonotone, (2, 2, 2, 2), 9),
                (HwAgree, (2, 3, 3, 2), 12),
                (LogMatching, (2, 3, 3, 2), 11),
            ],
        ),
        (
            "kip279",
            &[
                (WeakIsr, (3, 1, 1, 2), 10),
                (StrongIsr, (3, 1, 1, 1), 11),
                (EpochsMonotone, (2, 2, 2, 2), 9),
                (HwAgree, (3, 1, 2, 2), 17),
                (LogMatching, (3, 3, 3, 2), 12),
            ],
        ),
        (
            "kip320-first-try",
            &[
                (WeakIsr, (3, 1, 1, 2), 11),
                (StrongIsr, (3, 1, 1, 2), 12),
                (EpochsMonotone, (2, 2, 2, 2), 9),
                (HwAgree, (3, 1, 2, 3), 17),
            ],
        ),
    ];
    for (name, violations) in rows {
        for &(property, size, steps) in violations {
            let what = format!("{} of {name} {size:?}", property.name());
            assert_eq!(shortest(&twin(name, size, None), property), Some(steps), "{what}");
        }

        // Every property is either expected to hold, or has a violation above, and never both.
        let holds = Module::by_name(name).expect("a module").holds;
        let violated =
            |wanted: &Property| violations.iter().any(|(property, ..)| property == wanted);
        assert!(
            Property::ALL.iter().all(|property| holds.contains(property) != violated(property)),
            "{name}"
        );
    }

    // The newest module has every property, so it needs no row.
    assert_eq!(Module::by_name("kip320").expect("a module").holds, Property::ALL);
}

/// Returns each counterexample's length and the depth, which must not depend on search settings.
fn lengths(outcome: &Outcome) -> (Vec<Option<usize>>, u64) {
    let goals = outcome.goals.iter().map(|(_, hit)| hit.map(Hit::steps)).collect();
    (goals, outcome.depth)
}

/// Compares searches with one thread, three threads and symmetry reduction; returns the first.
fn search_all_modes<M>(model: M) -> Outcome
where
    M: Symmetric + Copy + Sync + fmt::Debug,
    M::State: PartialEq + fmt::Debug,
    M::Action: Clone + PartialEq,
{
    let space = PackedSpace::new(model);
    let [single_threaded, multi_threaded] =
        [1, 3].map(|threads| by_engine(&space, &Options { threads, ..Options::default() }));
    assert!(single_threaded.exhausted() && multi_threaded.exhausted());
    assert_eq!(
        (single_threaded.unique, &single_threaded.counts),
        (multi_threaded.unique, &multi_threaded.counts),
        "{model:?}"
    );
    assert_eq!(single_threaded.goals, multi_threaded.goals, "{model:?}");

    // Symmetry reduction finds violations of the same lengths, in no more states. The 7 is an
    // arbitrary seed for its fingerprints.
    let reduced = ReducedSpace::new(model, 7);
    let symmetric = by_engine(&reduced, &Options { threads: 2, ..Options::default() });
    assert_eq!(lengths(&single_threaded), lengths(&symmetric), "{model:?}");
    assert!(symmetric.unique <= single_threaded.unique);

    // Each path of the reduced search must violate its property in the unreduced model.
    for (n, (goal, hit)) in symmetric.goals.iter().enumerate() {
        let Some(hit) = hit else { continue };
        let path = reduced.path(&symmetric, *hit).expect("a path");
        let mut state = model.init_states().remove(0);
        for action in path {
            state = model.next_state(&state, action).expect("an action that is enabled");
        }
        let property = &model.properties()[n];
        assert!(!(property.condition)(&model, &state), "{} in {state:?}", goal.name);
    }
    single_threaded
}

#[test]
fn the_engine_finds_what_the_exact_search_finds() {
    let mut violations = 0;
    for size in [(2, 2, 2, 1), (2, 2, 2, 2), (3, 1, 1, 1), (2, 1, 2, 3)] {
        for module in &MODULES {
            let twin = twin(module.name, size, None);
            let exact = search(&twin, None);
            let result = search_all_modes(twin);
            let counts = (result.unique as usize, result.counts.generated as usize);
            assert_eq!(counts, (exact.counts.unique, exact.counts.generated));
            assert_eq!(result.depth as usize, exact.counts.depth);
            for (property, (_, hit)) in Property::ALL.iter().zip(&result.goals) {
                assert_eq!(hit.map(Hit::steps), exact.violated.get(property).copied());
                violations += usize::from(hit.is_some());
            }
        }
    }

    // Comparing the lengths would show little if hardly any property were violated.
    assert!(violations > 15, "only {violations} violations");
}

#[test]
fn the_engine_finds_the_same_violations_without_a_guard() {
    for (guard, steps) in [
        (Guard::FenceTruncate, 13),
        (Guard::FenceHw, 12),
        (Guard::FenceExpand, 14),
        (Guard::ExpandHw, 8),
    ] {
        let reduced = ReducedSpace::new(twin("kip320", (3, 2, 2, 2), Some(guard)), 0);
        let strong_isr = Property::ALL.iter().position(|property| *property == Property::StrongIsr);
        // The engine takes its goals as a bit mask, with one bit for each property.
        let goals = 1 << strong_isr.expect("a property");
        let until = levelwise::Until::AllHit;
        let result = by_engine(&reduced, &Options { goals, until, ..Options::default() });
        assert_eq!(result.hit("strong-isr").map(Hit::steps), Some(steps), "{}", guard.name());
    }
}
