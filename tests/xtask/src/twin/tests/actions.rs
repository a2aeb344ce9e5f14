//! The actions' labels, their guards, and their symmetry under permutations of the replicas.
//!
//! Replicas count from 0, but are displayed from `r1`.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

#[test]
fn an_action_determines_the_next_state() {
    for module in &MODULES {
        let twin = twin(module.name, (2, 2, 2, 2), None);
        let mut kinds = BTreeSet::new();
        for state in reachable(&twin) {
            let mut by_action = BTreeMap::new();
            twin.successors(&state, &mut |action, next| {
                assert_eq!(*by_action.entry(action).or_insert(next), next, "{action}");
                kinds.insert(action.kind_index());
            });
        }
        let listed: BTreeSet<_> = module.actions.iter().map(|by| by.kind_index()).collect();
        assert_eq!(kinds, listed, "each action of {} is taken", module.name);
        assert_eq!(module.actions.len(), listed.len(), "{}", module.name);
    }
}

#[test]
fn actions_are_displayed_with_their_tla_names() {
    let shown = |by, who| Action { by, who }.to_string();
    for (by, who, expected) in [
        (ActionName::ControllerElectLeader, Arguments::One(0), "ControllerElectLeader(r1)"),
        (ActionName::BecomeLeader, Arguments::InEpoch(1, 1), "BecomeLeader(r2, epoch 1)"),
        (
            ActionName::FencedLeaderShrinkIsr,
            Arguments::Member(0, 2),
            "FencedLeaderShrinkIsr(r1, member r3)",
        ),
        (ActionName::FollowerFetch, Arguments::Follower(1, 0), "FollowerFetch(r2 from r1)"),
        (
            ActionName::BecomeFollower,
            Arguments::FollowerInEpoch(1, 0, 2),
            "BecomeFollower(r2 of r1, epoch 2)",
        ),
    ] {
        assert_eq!(shown(by, who), expected);
    }
}

/// The guards that are evaluated last in every action that uses them.
const LAST: [Guard; 4] =
    [Guard::FenceTruncate, Guard::FenceFetch, Guard::FenceHw, Guard::FenceIsrWrite];

/// A search reports how often each guard has blocked a step. Those counts must match the steps that
/// appear once the guard is removed.
#[test]
fn a_guard_blocks_the_steps_that_its_removal_enables() {
    for module in &MODULES {
        let guarded = twin(module.name, (2, 2, 2, 2), None);
        let count_steps = |twin: &Twin, state: &State| {
            let mut steps = 0;
            twin.successors(state, &mut |_, _| steps += 1);
            steps
        };
        let mut totals = BTreeMap::new();
        for state in reachable(&guarded) {
            // Count the steps that each guard blocks in this state. `explore` passes the enabled
            // steps to its first callback, and the blocking guards to its second.
            let mut blocked = BTreeMap::new();
            guarded.explore(&state, &mut |_, _| (), &mut |guard| {
                *blocked.entry(guard).or_insert(0) += 1;
            });

            // Remove each guard in turn, and count the steps that this adds.
            for guard in module.guards {
                let reported = blocked.remove(guard).unwrap_or(0);
                let without = Twin { without: Some(*guard), ..guarded };
                let added_steps = count_steps(&without, &state) - count_steps(&guarded, &state);
                // If several guards block a step, only the first is reported, and removing that one
                // does not enable the step. So the counts must be equal only for a guard that comes
                // last.
                let fits = if LAST.contains(guard) {
                    reported == added_steps
                } else {
                    reported >= added_steps
                };
                assert!(fits, "{} {}: {reported}, {added_steps}", module.name, guard.name());
                *totals.entry(guard).or_insert(0) += reported;
            }
            assert!(blocked.is_empty(), "{}: a guard of another module", module.name);
        }

        // Every guard of the module must block some step.
        assert!(totals.values().all(|reported| *reported > 0), "{}: {totals:?}", module.name);
    }
}

#[test]
fn permutations_commute_with_steps() {
    let twins = MODULES
        .iter()
        .flat_map(|module| [(2, 2, 2, 1), (3, 1, 1, 1)].map(|size| twin(module.name, size, None)));
    for twin in twins {
        for state in reachable(&twin) {
            for permutation in twin.orders() {
                let mut permuted_first = Vec::new();
                let mut stepped_first = Vec::new();
                twin.successors(&state.permute(&permutation), &mut |action, next| {
                    permuted_first.push((action, next));
                });
                twin.successors(&state, &mut |action, next| {
                    stepped_first.push((action.permute(&permutation), next.permute(&permutation)));
                });
                permuted_first.sort_unstable();
                stepped_first.sort_unstable();
                assert_eq!(permuted_first, stepped_first, "{twin:?} {permutation:?} {state:?}");
            }
        }
    }
}

#[test]
fn properties_are_symmetric() {
    let twin = twin("hw", (3, 1, 1, 1), None);
    for state in reachable(&twin) {
        for permutation in twin.orders() {
            for property in Property::ALL {
                assert_eq!(property.holds(&state), property.holds(&state.permute(&permutation)));
            }
        }
    }
}

#[test]
fn every_permutation_is_listed_once() {
    let ids = |permutation: &Permutation, count| {
        (0..count).map(|id| permutation.of(id)).collect::<Vec<_>>()
    };
    // `all(fixed, count)` permutes `count` replicas, and leaves the first `fixed` in place.
    assert_eq!(Permutation::all(0, 1), [Permutation::new(&[0])]);
    assert_eq!(
        Permutation::all(1, 3),
        [Permutation::new(&[0, 1, 2]), Permutation::new(&[0, 2, 1])]
    );

    // Five replicas have 5! = 120 permutations, of which the first is the identity.
    let all = Permutation::all(0, 5);
    assert_eq!(ids(&all[0], 5), [0, 1, 2, 3, 4]);
    assert_eq!(
        all.iter().map(|permutation| ids(permutation, 5)).collect::<BTreeSet<_>>().len(),
        120
    );
    assert!(all.iter().all(|permutation| permutation.of_set(Set::first(5)) == Set::first(5)));

    // This one maps replica 0 to 2 and replica 1 to 0, and so the set {0, 1} to {2, 0}.
    let permutation = Permutation::new(&[2, 0, 1]);
    assert_eq!(permutation.of_set(Set::first(2)), Set::EMPTY.with(2).with(0));
}
