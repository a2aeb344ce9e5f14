//! The search and the checks of the graph agree with brute force on hundreds of random spaces.
//!
//! `BAD` violates an invariant, `WITNESS` is a state to reach, and `RED` and `BLUE` are the
//! predicates of the liveness formulas. The engine's graph numbers the states in breadth-first
//! order, so `states` maps its numbers to those of the space. The `seen` counters ensure that each
//! kind of answer occurs often enough to be tested.

mod large;
pub mod oracle;

use levelwise::graph::{Answer, Fairness, Graph, Kinds, Lasso, Step, Unexplored};
use levelwise::{Bound, Hit, Limits, Options, Outcome, Until, Verdict, explore_graph, search};

use oracle::{
    BAD, BAD_STEP, BLUE, ExplicitSpace, Query, RED, Scope, Target, WITNESS, breadth_first, closure,
    is_in_scope, target,
};

const SPACES: u64 = 400;

/// How often a check gave each answer. `open` is the inconclusive one.
#[derive(Clone, Copy, Debug, Default)]
struct AnswerCounts {
    holds: usize,
    violated: usize,
    open: usize,
}

impl AnswerCounts {
    fn rarest(self) -> usize {
        self.holds.min(self.violated).min(self.open)
    }
}

/// Random spaces that have alternately at most 8 and at most 40 states.
pub fn spaces() -> impl Iterator<Item = ExplicitSpace> {
    (0..SPACES).map(|seed| ExplicitSpace::random(seed, if seed % 2 == 0 { 8 } else { 40 }))
}

pub fn explore(space: &ExplicitSpace) -> (Outcome, Graph) {
    explore_graph(space, &Options::default())
}

/// Returns the reachable states of the space, in the order in which the graph numbers them.
pub fn states(space: &ExplicitSpace) -> Vec<usize> {
    breadth_first(space).into_iter().map(|(state, _)| state).collect()
}

/// Returns the results that must not depend on the number of threads.
fn figures(outcome: &Outcome) -> impl PartialEq + std::fmt::Debug + use<> {
    (
        (outcome.verdict, outcome.unique, outcome.depth, outcome.counts.clone()),
        (outcome.goals.clone(), outcome.panic.clone(), outcome.levels().collect::<Vec<_>>()),
    )
}

fn edges(graph: &Graph) -> Vec<Vec<levelwise::graph::Edge>> {
    (0..graph.len() as u32).map(|state| graph.edges(state).collect()).collect()
}

#[test]
fn counts_levels_and_coverage_are_those_of_a_plain_search() {
    for space in spaces() {
        let found = breadth_first(&space);
        let (outcome, _) = explore(&space);
        assert_eq!(outcome.verdict, Verdict::Exhausted);
        assert_eq!(outcome.unique as usize, found.len());
        let levels = found.iter().map(|(_, depth)| depth + 1).max().unwrap_or(0);
        assert_eq!(outcome.depth as usize, levels);
        for (level, len) in outcome.levels().enumerate() {
            assert_eq!(len, found.iter().filter(|(_, depth)| *depth == level).count());
        }

        let actions: Vec<_> = found.iter().flat_map(|(n, _)| &space.states[*n].actions).collect();
        let count =
            |matches: &dyn Fn(Target) -> bool| actions.iter().filter(|a| matches(a.to)).count();
        let generated = space.initial.len() + count(&|to| matches!(to, Target::State(_)));
        assert_eq!(outcome.counts.generated as usize, generated);
        assert_eq!(outcome.counts.left_bounds as usize, count(&|to| to == Target::Outside));
        for (kind, taken) in outcome.counts.kinds.iter().enumerate() {
            assert_eq!(*taken as usize, actions.iter().filter(|a| a.kind == kind).count());
        }
        let refused = actions.iter().filter(|action| action.refused).count();
        assert_eq!(outcome.counts.refused, [refused as u64]);
        for goal in [RED, BLUE] {
            let hit = found.iter().filter(|(n, _)| space.states[*n].hits & 1 << goal != 0);
            assert_eq!(outcome.counts.tallies[goal] as usize, hit.count());
        }
    }
}

#[test]
fn first_hits_are_shortest_and_their_paths_lead_there() {
    for space in spaces() {
        let found = breadth_first(&space);
        let (outcome, graph) = explore(&space);
        for goal in [BAD, WITNESS] {
            let first = found.iter().position(|(n, _)| space.states[*n].hits & 1 << goal != 0);
            let hit = outcome.goals[goal].1;
            assert_eq!(hit, first.and_then(|n| graph.position(n as u32)));
            if let (Some(hit), Some(first)) = (hit, first) {
                assert_eq!(hit.steps(), found[first].1);
                let path = outcome.path(&space, hit).expect("a path");
                assert_eq!(
                    (path.steps.len(), path.last()[0] as usize),
                    (hit.steps(), found[first].0)
                );
            }
        }

        let bad_step = found.iter().enumerate().find_map(|(n, (state, _))| {
            let ordinal = space.states[*state].actions.iter().position(|action| action.is_bad)?;
            let hit = graph.position(n as u32).expect("a state");
            Some((Hit { ordinal: Some(ordinal as u16), ..hit }, (*state, ordinal)))
        });
        assert_eq!(outcome.goals[BAD_STEP].1, bad_step.map(|(hit, _)| hit));
        if let Some((hit, action)) = bad_step {
            let path = outcome.path(&space, hit).expect("a path");
            assert_eq!(path.into_actions().last(), Some(&action));
        }
        assert_eq!((outcome.goals[RED].1, outcome.goals[BLUE].1), (None, None));
    }
}

#[test]
fn the_graph_has_every_state_action_and_mark() {
    for space in spaces() {
        let found = breadth_first(&space);
        let (outcome, graph) = explore(&space);
        assert_eq!((graph.len(), graph.expanded()), (found.len(), found.len()));
        assert!(graph.is_complete());
        for (n, (state, depth)) in (0..).zip(&found) {
            let actions = &space.states[*state].actions;
            assert_eq!(graph.edges(n).count(), actions.len());
            for (ordinal, (edge, action)) in (0..).zip(graph.edges(n).zip(actions)) {
                let to = edge.target.map(|to| found[to as usize].0);
                assert_eq!((edge.kind, edge.ordinal), (action.kind, ordinal));
                assert_eq!((to, edge.stays), (target(*state, action), action.to == Target::Same));
            }
            assert_eq!(graph.marks(n), space.states[*state].hits & (1 << RED | 1 << BLUE));

            let walk = graph.path_to(n);
            assert_eq!((walk.last(), walk.steps.len()), (n, *depth));
            let path = walk.replay(&space).expect("a path");
            assert_eq!(path.last()[0] as usize, *state);
            let position = graph.position(n).expect("a place");
            assert_eq!(outcome.path(&space, position).expect("a path"), path);
        }
        let mut rows = Vec::new();
        graph.for_each_state(&space, |n, row| rows.push((n, row[0] as usize))).expect("all rows");
        assert!(rows.into_iter().eq((0..).zip(states(&space))));
    }
}

#[test]
fn a_space_that_has_lost_all_successors_cannot_regenerate_the_states() {
    let has_successors = |space: &ExplicitSpace| states(space).len() > space.initial.len();
    let mut space = spaces().find(has_successors).expect("a space");
    let (_, graph) = explore(&space);

    for state in &mut space.states {
        state.actions.clear();
    }
    let error = graph.for_each_state(&space, |_, _| {}).expect_err("states are missing");
    assert_eq!(error.step, 1);
}

#[test]
fn an_unselected_tally_marks_nothing() {
    let space = ExplicitSpace::random(3, 8);
    let options = Options { goals: !(1 << RED), ..Options::default() };
    let (_, graph) = explore_graph(&space, &options);
    assert_eq!((graph.tally("red"), graph.tally("blue")), (None, Some(BLUE)));
    assert_eq!((graph.tally("bad"), graph.tally("nothing")), (None, None));
    let asked = || graph.can_reach(RED, None);
    assert!(std::panic::catch_unwind(asked).is_err(), "it must not answer");
}

#[test]
fn threads_and_the_graph_change_no_figure() {
    for space in spaces().step_by(3) {
        let limits = [
            Limits::default(),
            Limits { depth: Some(3), ..Limits::default() },
            Limits { states: Some(9), ..Limits::default() },
        ];
        for (limits, until) in
            limits.into_iter().zip([Until::Exhausted, Until::Exhausted, Until::AllHit])
        {
            let options =
                |threads| Options { threads, until, limits: limits.clone(), ..Options::default() };
            let (outcome, graph) = explore_graph(&space, &options(1));
            assert_eq!(figures(&outcome), figures(&search(&space, &options(1))));
            for threads in [2, 4] {
                let (other, other_graph) = explore_graph(&space, &options(threads));
                assert_eq!(figures(&outcome), figures(&other));
                assert_eq!(edges(&graph), edges(&other_graph));
                assert_eq!(
                    graph.eventually(RED, &Fairness::none()),
                    other_graph.eventually(RED, &Fairness::none())
                );
            }
        }
    }
}

/// Returns four versions of the graph: with and without no-ops, and with and without the actions
/// that leave the bounds. Each comes with the matching `Scope` for the oracle.
fn scoped(graph: Graph) -> [(Scope, Graph); 4] {
    let closed = graph.clone().with_closed_bounds();
    [
        (Scope { closed: true, skip_no_ops: true }, closed.clone().without_idle_actions()),
        (Scope { closed: false, skip_no_ops: true }, graph.clone().without_idle_actions()),
        (Scope { closed: true, skip_no_ops: false }, closed),
        (Scope::default(), graph),
    ]
}

#[test]
fn deadlocks_are_the_states_without_actions() {
    let mut seen = AnswerCounts::default();
    for space in spaces() {
        let states = states(&space);
        for (scope, graph) in scoped(explore(&space).1) {
            let ended = |n: &u32| {
                let actions = &space.states[states[*n as usize]].actions;
                !actions.iter().any(|action| is_in_scope(action, scope))
            };
            let all: Vec<u32> = (0..states.len() as u32).filter(ended).collect();
            assert_eq!(graph.deadlocks().collect::<Vec<_>>(), all);
            match graph.deadlock_free() {
                Answer::Holds => assert_eq!(all, [0; 0]),
                Answer::Violated(stuck) => {
                    assert_eq!((stuck.first, stuck.count), (all[0], all.len() as u64));
                }
                Answer::Open(open) => panic!("{open:?}"),
            }
            if all.is_empty() {
                seen.holds += 1;
            } else {
                seen.violated += 1;
            }
        }
    }
    assert!(seen.holds > 50 && seen.violated > 50, "{seen:?}");
}

#[test]
fn can_reach_is_what_the_closure_says() {
    let mut seen = AnswerCounts::default();
    for space in spaces() {
        let states = states(&space);
        for (scope, graph) in scoped(explore(&space).1) {
            // `by` lists the kinds of action that a path to RED may take, and `None` allows all.
            for by in [None, Some(vec![]), Some(vec![0]), Some(vec![1, 2])] {
                let allowed = |kind| by.as_ref().is_none_or(|by| by.contains(&kind));
                let reaches = closure(&space, |action| allowed(action.kind));
                let red = |n: usize| space.states[n].hits & 1 << RED != 0;
                let leaves = |n: usize| {
                    let mut all = space.states[n].actions.iter();
                    !scope.closed && all.any(|a| a.to == Target::Outside && allowed(a.kind))
                };
                let reaches_any = |n: usize, matches: &dyn Fn(usize) -> bool| {
                    (0..space.states.len()).any(|to| reaches[n][to] && matches(to))
                };

                // A state that cannot reach RED is stuck only if it cannot leave the bounds either.
                let unable = |n: &usize| !reaches_any(states[*n], &red);
                let stuck = |n: &usize| unable(n) && !reaches_any(states[*n], &leaves);
                let stuck: Vec<usize> = (0..states.len()).filter(stuck).collect();
                let unable: Vec<usize> = (0..states.len()).filter(unable).collect();

                let kinds = by.as_ref().map(|by| by.iter().copied().collect::<Kinds>());
                match graph.can_reach(RED, kinds.as_ref()) {
                    Answer::Holds => {
                        assert_eq!(unable, [0; 0]);
                        seen.holds += 1;
                    }
                    Answer::Violated(found) => {
                        let expected = (stuck[0] as u32, stuck.len() as u64);
                        assert_eq!((found.first, found.count), expected);
                        seen.violated += 1;
                    }
                    Answer::Open(open) => {
                        assert!(stuck.is_empty() && !unable.is_empty() && !scope.closed);
                        let leaving = states.iter().filter(|n| leaves(**n)).count() as u64;
                        assert_eq!(open, Unexplored { unexpanded: 0, leaving });
                        seen.open += 1;
                    }
                }
            }
        }
    }
    assert!(seen.rarest() > 50, "{seen:?}");
}

/// Asserts that a lasso replays on the space, and that its cycle is a fair violation.
fn assert_is_violation(space: &ExplicitSpace, graph: &Graph, query: &Query<'_>, lasso: &Lasso) {
    let run = lasso.replay(space).expect("a run");
    assert_eq!((run.stem, run.path.steps.len()), (lasso.stem, lasso.walk.steps.len()));
    let by_number = states(space);
    for (step, (action, row)) in lasso.walk.steps.iter().zip(&run.path.steps) {
        let Step { from, kind, ordinal, to } = *step;
        assert_eq!(*action, (by_number[from as usize], ordinal.into()));
        assert_eq!(row[0] as usize, by_number[to as usize]);
        assert!(graph.edges(from).any(|e| (e.kind, e.target) == (kind, Some(to))));
    }

    // The run has a suffix that violates the formula, and the cycle lies within that suffix.
    let all: Vec<usize> = lasso.walk.states().map(|n| by_number[n as usize]).collect();
    assert!(space.initial.contains(&all[0]));
    let is_red = |n: &usize| Query::is_red(space, *n);
    let mut cycle: Vec<usize> = all[lasso.stem..].to_vec();
    assert!(!query.avoids_red || !cycle.iter().any(is_red), "it must avoid RED");
    let begins = (0..=lasso.stem).rev();
    let mut begins = begins.take_while(|n| !query.avoids_red || !is_red(&all[*n]));
    assert!(begins.any(|n| (query.begins)(all[n])), "the suffix must start where the formula says");

    cycle.sort_unstable();
    cycle.dedup();
    if lasso.cycle().is_empty() {
        // The run ends in a terminal state.
        let actions = &space.states[cycle[0]].actions;
        assert!(!actions.iter().any(|action| is_in_scope(action, query.scope)));
        assert!(!query.lacks_red || !is_red(&cycle[0]));
        return;
    }

    // Check fairness on the steps that the cycle takes, because the cycle may omit some of the
    // edges between its states.
    let taken: Vec<_> = lasso.cycle().iter().collect();
    assert_eq!(taken[0].from, taken[taken.len() - 1].to);
    assert!(taken.windows(2).all(|pair| pair[0].to == pair[1].from));
    let action = |step: &&Step| {
        space.states[by_number[step.from as usize]].actions[usize::from(step.ordinal)]
    };
    assert!(taken.iter().all(|step| is_in_scope(&action(step), query.scope)));
    let counts_for_fairness = |from: Option<u32>, to: Option<u32>| !(query.changing && from == to);
    for kind in query.fair {
        let is_taken =
            taken.iter().any(|s| s.kind == *kind && counts_for_fairness(Some(s.from), Some(s.to)));
        let is_disabled_after = |step: &&Step| {
            let mut all = graph.edges(step.to).filter(|edge| edge.kind == *kind);
            !all.any(|edge| {
                let is_ignored = query.scope.skip_no_ops && edge.stays
                    || query.scope.closed && edge.target.is_none();
                !is_ignored && counts_for_fairness(Some(step.to), edge.target)
            })
        };
        assert!(is_taken || taken.iter().any(is_disabled_after), "not fair to {kind}");
    }

    assert!(!query.lacks_red || !cycle.iter().all(is_red));
    assert!(query.is_violation(space, &cycle));
}

/// A liveness formula, as the engine checks it and as the oracle describes its violations.
struct Formula {
    name: &'static str,
    check: fn(&Graph, &Fairness) -> Answer<Lasso>,
    /// Whether a violation may begin in this state.
    begins: fn(&ExplicitSpace, usize) -> bool,
    /// Whether a violation never satisfies RED from then on. Otherwise RED only has to be false
    /// infinitely often.
    avoids_red: bool,
}

const FORMULAS: [Formula; 4] = [
    Formula {
        name: "eventually",
        check: |graph, fair| graph.eventually(RED, fair),
        begins: |space, state| space.initial.contains(&state),
        avoids_red: true,
    },
    Formula {
        name: "always eventually",
        check: |graph, fair| graph.always_eventually(RED, fair),
        begins: |_, _| true,
        avoids_red: true,
    },
    Formula {
        name: "eventually always",
        check: |graph, fair| graph.eventually_always(RED, fair),
        begins: |space, state| space.initial.contains(&state),
        avoids_red: false,
    },
    Formula {
        name: "leads to",
        check: |graph, fair| graph.leads_to(BLUE, RED, fair),
        begins: |space, state| space.states[state].hits & 1 << BLUE != 0,
        avoids_red: true,
    },
];

#[test]
fn liveness_checks_agree_with_brute_force() {
    // The kinds of action that are weakly fair, and whether only actions that change the state
    // count for fairness, as in TLA+.
    let fairness_cases: [(&[usize], bool); 4] =
        [(&[], false), (&[0], false), (&[0, 1, 2], false), (&[0, 1], true)];

    let mut seen = [AnswerCounts::default(); FORMULAS.len()];
    // The oracle tries every set of states as a cycle, so only the small spaces are used.
    for space in spaces().step_by(2) {
        let states = states(&space);
        for (scope, graph) in scoped(explore(&space).1) {
            for (formula_index, formula) in FORMULAS.into_iter().enumerate() {
                let Formula { name, check, begins, avoids_red } = formula;
                for (fair, changing) in fairness_cases {
                    // State the same question for the oracle and for the engine.
                    let fair: Vec<usize> =
                        fair.iter().copied().filter(|kind| *kind < space.kinds).collect();
                    let query = Query {
                        scope,
                        fair: &fair,
                        changing,
                        begins: &|n| begins(&space, n),
                        avoids_red,
                        lacks_red: !avoids_red,
                    };
                    let kinds: Kinds = fair.iter().copied().collect();
                    let fairness =
                        if changing { Fairness::changing(kinds) } else { Fairness::of(kinds) };

                    // The oracle gives the length of the shortest stem of any violation, and the
                    // states that the violating part of a run could reach.
                    let nearest = query.nearest_violation(&space);
                    let distances = query.distances(&space);
                    // Once a run has satisfied "eventually", it may leave the bounds without making
                    // the answer inconclusive.
                    let concerned = |n: &&usize| name != "eventually" || distances[**n].is_some();
                    let leaves = |n: &&usize| {
                        let mut all = space.states[**n].actions.iter();
                        all.any(|action| action.to == Target::Outside)
                    };
                    let leaving = states.iter().filter(concerned).filter(leaves).count() as u64;

                    // A lasso must have that stem. Without a violation, the answer is open exactly
                    // if a run can leave the bounds.
                    match check(&graph, &fairness) {
                        Answer::Violated(lasso) => {
                            assert_eq!(Some(lasso.stem), nearest, "{name}: {space:?}");
                            assert_is_violation(&space, &graph, &query, &lasso);
                            seen[formula_index].violated += 1;
                        }
                        Answer::Holds => {
                            assert_eq!(nearest, None, "{name}: {space:?}");
                            assert!(scope.closed || leaving == 0);
                            seen[formula_index].holds += 1;
                        }
                        Answer::Open(open) => {
                            assert_eq!(nearest, None, "{name}: {space:?}");
                            assert_eq!(open, Unexplored { unexpanded: 0, leaving });
                            assert!(!scope.closed && leaving > 0);
                            seen[formula_index].open += 1;
                        }
                    }
                }
            }
        }
    }
    assert!(seen.iter().all(|counts| counts.rarest() > 20), "{seen:?}");
}

#[test]
fn stateright_s_eventually_is_without_fairness_bounds_and_idle_actions() {
    for space in spaces() {
        let (_, graph) = explore(&space);
        let answers = graph.check_eventually();
        let scoped = graph.with_closed_bounds().without_idle_actions();
        let expected = [("red", RED), ("blue", BLUE)]
            .map(|(name, goal)| (name.to_owned(), scoped.eventually(goal, &Fairness::none())));
        assert_eq!(answers, expected);
    }
}

#[test]
fn violations_in_a_partial_graph_are_real() {
    let mut violated = 0;
    let mut not_violated = 0;
    for space in spaces() {
        for (has_closed_bounds, limits) in [
            (false, Limits { depth: Some(2), ..Limits::default() }),
            (true, Limits { depth: Some(4), ..Limits::default() }),
            (true, Limits { states: Some(6), ..Limits::default() }),
        ] {
            let (outcome, part) = explore_graph(&space, &Options { limits, ..Options::default() });
            let (_, whole) = explore(&space);
            let (part, whole) = if has_closed_bounds {
                (part.with_closed_bounds(), whole.with_closed_bounds())
            } else {
                (part, whole)
            };
            assert_eq!(part.is_complete(), outcome.exhausted());
            assert_eq!(part.len() as u64, outcome.unique);
            let expanded = (0..part.len() as u32).take(part.expanded());
            assert!(expanded.clone().all(|n| part.edges(n).eq(whole.edges(n))));
            assert!(expanded.clone().all(|n| part.marks(n) == whole.marks(n)));

            // Each pair says whether the partial graph reports a violation, and whether the whole
            // graph bears that out.
            let mut answers = vec![
                (
                    part.can_reach(RED, None).violation().is_some(),
                    !whole.can_reach(RED, None).holds(),
                ),
                (part.deadlock_free().violation().is_some(), !whole.deadlock_free().holds()),
            ];
            let fair = Fairness::of((0..space.kinds).collect());
            for Formula { check, .. } in FORMULAS {
                let answer = check(&part, &fair);
                assert!(outcome.exhausted() || !answer.holds());
                if let Some(lasso) = answer.violation() {
                    lasso.replay(&space).expect("a run");
                }
                answers.push((
                    answer.violation().is_some(),
                    check(&whole, &fair).violation().is_some(),
                ));
            }
            assert!(outcome.exhausted() || !part.can_reach(RED, None).holds());
            for (reported, actual) in answers {
                assert!(!reported || actual);
                if reported {
                    violated += 1;
                } else {
                    not_violated += 1;
                }
            }

            // The states of a partial graph can be regenerated too, in order.
            let mut rows = 0;
            part.for_each_state(&space, |n, _| {
                assert_eq!(n, rows);
                rows += 1;
            })
            .expect("all rows");
            assert_eq!(rows as usize, part.len());
        }
    }
    assert!(violated > 500 && not_violated > 500, "{violated} {not_violated}");
}

#[test]
fn a_search_that_ends_at_its_goal_claims_nothing_of_the_rest() {
    for space in spaces() {
        let options =
            Options { until: Until::AllHit, goals: 1 << BAD | 1 << RED, ..Options::default() };
        let (outcome, graph) = explore_graph(&space, &options);
        assert_eq!(outcome.hit("bad").is_some(), outcome.bound() == Some(Bound::Goal));
        assert_eq!(graph.is_complete(), outcome.hit("bad").is_none());
    }
}
