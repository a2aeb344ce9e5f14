//! The search on stateright's own checker. It cross-checks the engine, and shares the step
//! function.
//!
//! It runs with one goal per search, one thread and no depth bound, the settings under which its
//! results are reliable (docs/contributing/decisions.md).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use klog_trace::Action;
use klog_trace::ActionKind;
use klog_trace::witness::Witness;
use levelwise::Bound;
use levelwise::system::System as _;
use stateright::{Checker, Model, Path};

use super::{Goal, Limits, SearchResult, Statistics, Target, number, safety_goals};
use crate::memory::rss_bytes;
use crate::system::System;
use crate::system::state::{State, StateExt as _};

/// A state as stateright stores it: the numbers of its interned components.
pub type Row = Vec<u32>;

/// Counters of a search. One thread writes them, so they are the same in every run.
#[derive(Debug, Default)]
struct Counters {
    actions: ByKind,
    /// The goals that some state or step has hit, with one bit for each number.
    hits: AtomicU64,
    /// The number of states reached through more failures than replication tolerates.
    outside_claim: AtomicU64,
    /// The limit that has ended the search.
    stopped_by: OnceLock<Bound>,
    generated: AtomicU64,
}

/// A counter for each kind of action.
#[derive(Debug)]
struct ByKind([AtomicU64; ActionKind::ALL.len()]);

impl Default for ByKind {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

/// A system with a goal, as a stateright [`Model`].
#[derive(Clone)]
pub struct Search {
    system: Arc<System>,
    /// The goal that ends the search. Without one, the search explores every state.
    goal: Option<Goal>,
    limits: Limits,
    counters: Arc<Counters>,
}

/// Explores every state, then searches for the shortest path to each goal that was hit. If `goal`
/// is given, searches only for the path to that goal.
pub fn search(system: &Arc<System>, goal: Option<Goal>, limits: &Limits) -> SearchResult {
    let target = goal.map_or(Target::All(super::Checks::Safety), Target::One);
    search_for(system, target, limits)
}

pub(super) fn search_for(system: &Arc<System>, target: Target, limits: &Limits) -> SearchResult {
    let search_once = |goal| Search::new(Arc::clone(system), goal, limits.clone()).run();
    let mut found = search_once(target.goal());
    if let Target::One(_) = target {
        return found;
    }

    let wanted = target.goals(system);
    let hits = std::mem::take(&mut found.paths).into_iter().map(|(goal, _)| goal);
    for goal in hits.filter(|goal| wanted.contains(goal)) {
        let shortest = search_once(Some(goal));
        // If a limit stops the search for one path, report the whole search as incomplete.
        let limit_reached = shortest.figures.bound.filter(|bound| *bound != Bound::Goal);
        found.figures.bound = found.figures.bound.or(limit_reached);
        found.paths.extend(shortest.paths);
    }
    found
}

impl Search {
    /// A search of `system` for `goal`.
    pub fn new(system: Arc<System>, goal: Option<Goal>, limits: Limits) -> Self {
        let system = match goal {
            Some(goal) => system.with_goal(goal),
            None => system,
        };
        Self { system, goal, limits, counters: Arc::default() }
    }

    /// Runs the search. If it has no single goal, each goal that it hits is returned with an empty
    /// path.
    fn run(&self) -> SearchResult {
        let counters = Arc::clone(&self.counters);
        let goal = self.goal;
        let system = Arc::clone(&self.system);
        let checker = self.clone().checker().threads(1).spawn_bfs().join();
        let path = checker.discoveries().into_values().next().map(Path::into_actions);
        // Why the search ended early. It is `None` if every state was explored.
        let limit_reached = counters.stopped_by.get().copied();
        let ended_by = if path.is_some() { Some(Bound::Goal) } else { limit_reached };
        // Stateright does not tell how many states it left unexpanded when it ended early.
        let unexpanded_states = if ended_by.is_none() { Some(0) } else { None };

        let hit_mask = counters.hits.load(Relaxed);
        // Checking progress needs the state graph, which stateright's checker does not keep.
        let hit_goals = safety_goals(&system).filter(|(number, _)| hit_mask >> number & 1 != 0);
        let paths = match (goal, path) {
            // The empty paths only name the goals. `search_for` then searches for each real path.
            (None, _) => hit_goals.map(|(_, goal)| (goal, Vec::new())).collect(),
            (Some(_), None) => Vec::new(),
            (Some(goal), Some(path)) => vec![(goal, self.append_witness_step(&system, goal, path))],
        };

        let figures = Statistics {
            unique: checker.unique_state_count() as u64,
            generated: checker.state_count() as u64,
            depth: checker.max_depth() as u64,
            bound: ended_by,
            left: unexpanded_states,
            actions: counters.actions.0.iter().map(|count| count.load(Relaxed)).collect(),
            // Only the engine reports the rest: panics of the model, refusals by guards, its cache,
            // its memory, its files and its distributed workers.
            panic: None,
            refused: Vec::new(),
            memo: None,
            bytes: None,
            spilled: 0,
            resumed: 0,
            disk: None,
            trouble: None,
        };
        let outside_claim = counters.outside_claim.load(Relaxed);
        SearchResult {
            paths,
            outside_claim,
            figures,
            // The rest stays empty, because this search is neither distributed nor symbolic, looks
            // for no cycles, and does not count exemptions.
            unled: Vec::new(),
            reached: Vec::new(),
            is_symbolic: false,
            rounds: Vec::new(),
            open: Vec::new(),
            exempt: super::Counts::new(),
        }
    }

    /// Extends the path to a witness by the step in which the witness occurs.
    fn append_witness_step(
        &self,
        system: &System,
        goal: Goal,
        mut path: Vec<Action>,
    ) -> Vec<Action> {
        if let Goal::Witness(witness) = goal {
            let mut state = system.initial();
            for action in &path {
                state = system.step(&state, *action).row;
            }
            path.extend(self.action_showing(&state, witness));
        }
        path
    }

    /// Whether the search must end at once. Stateright cannot be stopped, and goes through its
    /// whole queue, so each state in it must then cost next to nothing.
    fn is_abandoned(&self) -> bool {
        let bound = self.counters.stopped_by.get();
        matches!(bound, Some(Bound::Interruption | Bound::Time | Bound::Memory))
    }

    fn count_outside_claim(&self, state: &State<'_>) {
        if state.ghost().outside_claim() {
            self.counters.outside_claim.fetch_add(1, Relaxed);
        }
    }

    /// Evaluates the goals that have not been hit yet on this state, and records those it hits.
    fn note_hits(&self, state: &State<'_>) {
        let not_yet_hit = !self.counters.hits.load(Relaxed);
        let hits = self.system.space().system().judge(&mut (), state, not_yet_hit);
        self.counters.hits.fetch_or(hits, Relaxed);
    }

    /// Whether a goal that was hit limits the number of states, and the search has reached that
    /// limit. Like every limit on states, it counts generated states here.
    fn has_enough_after_a_hit(&self, generated: u64) -> bool {
        if !generated.is_multiple_of(1024) {
            return false;
        }
        let hits = self.counters.hits.load(Relaxed);
        let hit = (0..64).filter(|goal| hits >> goal & 1 != 0);
        let mut limits = hit.filter_map(|goal| self.system.space().system().limit_after(goal));
        limits.any(|limit| generated >= limit)
    }

    /// An enabled action that shows the witness, if there is one.
    fn action_showing(&self, state: &State<'_>, witness: Witness) -> Option<Action> {
        let mut actions = Vec::new();
        self.system.enabled(state, &mut actions);
        let bit = 1 << number(&self.system, Goal::Witness(witness));
        actions.into_iter().find(|action| {
            let (_, witnessed) = self.system.step_with_witnesses(state, *action);
            witnessed & bit != 0
        })
    }

    fn state(&self, row: &Row) -> State<'_> {
        self.system.state(row)
    }
}

impl Limits {
    /// Returns a limit that has been reached, if there is one.
    #[expect(clippy::disallowed_methods, reason = "a search ends at its deadline")]
    fn reached_after(&self, generated: u64) -> Option<Bound> {
        // Reading the clock costs more than generating a state.
        let read_clock = generated.is_multiple_of(1024);
        if self.interrupted.load(Relaxed) {
            Some(Bound::Interruption)
        } else if self.states.is_some_and(|limit| generated > limit) {
            Some(Bound::States)
        } else if read_clock && self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            Some(Bound::Time)
        } else if read_clock && self.memory.is_some_and(|limit| rss_bytes() > limit) {
            Some(Bound::Memory)
        } else {
            None
        }
    }
}

impl Model for Search {
    type State = Row;
    type Action = Action;

    fn init_states(&self) -> Vec<Row> {
        vec![self.system.initial().row()]
    }

    fn actions(&self, row: &Row, actions: &mut Vec<Action>) {
        if !self.is_abandoned() {
            self.system.enabled(&self.state(row), actions);
        }
    }

    fn next_state(&self, before: &Row, action: Action) -> Option<Row> {
        self.counters.actions.0[action.kind_index()].fetch_add(1, Relaxed);
        let (after, witnessed) = self.system.step_with_witnesses(&self.state(before), action);
        if self.goal.is_none() {
            self.counters.hits.fetch_or(witnessed, Relaxed);
        }
        // A stuttering step has no successor.
        Some(after.row()).filter(|after| after != before)
    }

    fn format_action(&self, action: &Action) -> String {
        action.to_string()
    }

    fn properties(&self) -> Vec<stateright::Property<Self>> {
        vec![match self.goal {
            None | Some(Goal::Lose(_)) => {
                // This property never holds, so stateright visits every state and calls it on each.
                stateright::Property::sometimes("explored", |search, row| {
                    if !search.is_abandoned() {
                        let row = search.state(row);
                        search.count_outside_claim(&row);
                        search.note_hits(&row);
                    }
                    false
                })
            }
            Some(Goal::Violate(property)) => {
                stateright::Property::always(property.id(), |search, row| {
                    if search.is_abandoned() {
                        return true;
                    }
                    let row = search.state(row);
                    search.count_outside_claim(&row);
                    // Stateright takes a function pointer, which cannot capture the property.
                    let Some(Goal::Violate(property)) = search.goal else {
                        return true;
                    };
                    property.check(&search.system.view(&row)).is_none()
                })
            }
            Some(Goal::Witness(witness)) => {
                stateright::Property::sometimes(witness.id(), |search, row| {
                    if search.is_abandoned() {
                        return false;
                    }
                    let row = search.state(row);
                    search.count_outside_claim(&row);
                    let Some(Goal::Witness(witness)) = search.goal else {
                        return false;
                    };
                    search.action_showing(&row, witness).is_some()
                })
            }
        }]
    }

    /// Applies the state constraint, and ends the search once a limit is reached.
    fn within_boundary(&self, row: &Row) -> bool {
        let generated = self.counters.generated.fetch_add(1, Relaxed) + 1;
        if self.counters.stopped_by.get().is_some() {
            return false;
        }

        let limit = if self.has_enough_after_a_hit(generated) {
            Some(Bound::Goal)
        } else {
            self.limits.reached_after(generated)
        };
        if let Some(limit) = limit {
            self.counters.stopped_by.get_or_init(|| limit);
            return false;
        }
        self.system.admits(row)
    }
}
