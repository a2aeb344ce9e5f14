//! Searches, traces and scenarios as the releases up to 0.2 had them.
//!
//! Their types are *closed*: they have exactly the released fields and variants. Each function
//! converts its arguments to the *open* types of `today`, with `to_open` or `all_open`, calls the
//! function of the same name there, and converts the result back with `released`.
//!
//! A *goal* is a property to violate, or a *witness*: a situation that the search should reach. A
//! *row* is a state in its encoded form.

use std::sync::Arc;

pub use klog_protocol::compat::goal::Goal;
use klog_terms::compat::acks::AcksGoal;
use klog_terms::compat::action::Node;
use klog_terms::compat::bounds::Budget;
use klog_terms::compat::view::{ProcessState, Session};
use klog_terms::compat::{Action, Released, all_open, released};
use levelwise::{Outcome, ResumeError};

pub use super::bfs;
use super::job::{Subject, closed_pairs};
use super::system::System;
use crate as today;
pub use crate::{
    CheckpointConfig, Checks, Engine, Files, Identity, Limits, ModelPanic, Observer, Statistics,
};
pub use {
    CheckpointConfig as Kept, Checks as Asked, ModelPanic as Panicked, Observer as Watch,
    SearchResult as Found, Statistics as Figures,
};

pub mod across {
    pub use crate::across::{Peers as Met, *};
}

impl Identity {
    /// [`Self::of`] for a closed subject.
    #[inline]
    pub fn new(subject: &Subject, property: Option<&str>, symmetry: bool) -> Self {
        Self::of(&subject.to_open(), property, symmetry)
    }

    #[deprecated(note = "renamed to `explain`")]
    #[inline]
    pub fn compared(&self, error: ResumeError) -> ResumeError {
        self.explain(error)
    }
}

#[derive(Clone, Debug)]
pub struct SearchResult {
    /// The shortest path to each goal that was hit.
    pub paths: Vec<(Goal, Vec<Action>)>,
    /// The goals whose path is unknown because a worker was lost, each with that path's length.
    pub unled: Vec<(Goal, usize)>,
    /// For each path that ends in a cycle, the number of steps before the cycle.
    pub rounds: Vec<(Goal, usize)>,
    /// The goals that are undecided, because they depend on states out of bounds. This has nothing
    /// to do with open types.
    pub open: Vec<Goal>,
    /// The number of states with more failures than the protocol claims to survive.
    pub outside_claim: u64,
    /// How much was explored. Its `actions` counts the steps by the index of their kind.
    pub figures: Statistics,
}

impl SearchResult {
    #[inline]
    pub fn path(&self, goal: Goal) -> Option<&Vec<Action>> {
        self.paths.iter().find(|(found, _)| *found == goal).map(|(_, path)| path)
    }

    /// Converts today's result, and drops the goals that the release did not have.
    #[inline]
    fn of(found: today::SearchResult) -> Self {
        let mut figures = found.figures;
        // Today an election by logs is a kind of action of its own. The release had no such kind,
        // and spelled that election as `Action::RECOVER`, a tick of the controller. So save its
        // count, cut off the kinds that the release lacked, and add the count to that of the ticks.
        let elections = figures.actions.get(Action::RECOVER.to_open().kind_index()).copied();
        figures.actions.truncate(Action::KINDS.len());
        if let Some(elections) = elections {
            figures.actions[Action::RECOVER.kind_index()] += elections;
        }

        let paths = closed_pairs(&found.paths).into_iter();
        Self {
            paths: paths.map(|(goal, path)| (goal, released(&path))).collect(),
            unled: closed_pairs(&found.unled),
            rounds: closed_pairs(&found.rounds),
            open: found.open.into_iter().filter_map(Goal::closed).collect(),
            outside_claim: found.outside_claim,
            figures,
        }
    }
}

#[inline]
pub fn search(system: &Arc<System>, goal: Option<Goal>, limits: &Limits) -> SearchResult {
    SearchResult::of(today::search(&system.open, goal.to_open(), limits))
}

#[inline]
pub fn search_with(
    system: &Arc<System>,
    goal: Option<Goal>,
    checks: Checks,
    limits: &Limits,
    files: &Files,
) -> Result<SearchResult, ResumeError> {
    today::search_with(&system.open, goal.to_open(), checks, limits, files).map(SearchResult::of)
}

/// An automaton that selects the runs to search. Its state is one `u32`, passed as `word`. The open
/// trait of the same name documents the methods.
pub trait Confinement: Sync {
    fn starts(&self) -> (&[Vec<Action>], u32);
    fn reads_names(&self, word: u32, action: Action) -> bool;
    fn after(
        &self,
        word: u32,
        action: Action,
        broker: &dyn Fn(Node) -> (ProcessState, Session),
        each: &mut dyn FnMut(u32),
    );
    fn most(&self, word: u32, budget: Budget) -> u8;
    fn failures_left(&self, word: u32) -> Option<u8>;
}

type OpenAction = <Action as Released>::Open;

/// Presents a closed confinement as an open one.
struct Opened<'a> {
    /// The closed confinement.
    by: &'a dyn Confinement,
    /// The action sequences with which its runs may begin, converted once.
    starts: Vec<Vec<OpenAction>>,
}

impl today::Confinement for Opened<'_> {
    #[inline]
    fn starts(&self) -> (&[Vec<OpenAction>], u32) {
        let (_, word) = self.by.starts();
        (&self.starts, word)
    }

    #[inline]
    fn reads_names(&self, word: u32, action: OpenAction) -> bool {
        self.by.reads_names(word, released(&action))
    }

    #[inline]
    fn after(
        &self,
        word: u32,
        action: OpenAction,
        broker: &dyn Fn(Node) -> (ProcessState, Session),
        each: &mut dyn FnMut(u32),
    ) {
        self.by.after(word, released(&action), broker, each);
    }

    #[inline]
    fn most(&self, word: u32, budget: Budget) -> u8 {
        self.by.most(word, budget)
    }

    #[inline]
    fn failures_left(&self, word: u32) -> Option<u8> {
        self.by.failures_left(word)
    }
}

#[inline]
pub fn search_confined(
    system: &System,
    by: &dyn Confinement,
    goal: AcksGoal,
    limits: &Limits,
) -> (Outcome, Option<Vec<Action>>) {
    let (prefixes, _) = by.starts();
    let by = Opened { by, starts: all_open(prefixes) };
    let (outcome, path) = today::search_confined(&system.open, &by, goal.to_open(), limits);
    (outcome, released(&path))
}

pub mod by_stateright {
    use std::sync::Arc;

    use klog_terms::compat::{Action, Released as _};
    use stateright::{Model, Property};

    use super::{Goal, Limits, SearchResult, System};
    use crate::by_stateright as today;
    pub use crate::by_stateright::Row;

    #[derive(Clone)]
    pub struct Search {
        system: Arc<System>,
        open: today::Search,
    }

    #[inline]
    pub fn search(system: &Arc<System>, goal: Option<Goal>, limits: &Limits) -> SearchResult {
        SearchResult::of(today::search(&system.open, goal.to_open(), limits))
    }

    impl Search {
        #[inline]
        pub fn new(system: Arc<System>, goal: Option<Goal>, limits: Limits) -> Self {
            let open = today::Search::new(Arc::clone(&system.open), goal.to_open(), limits);
            Self { system, open }
        }

        #[inline]
        fn open_row(&self, row: &Row) -> Row {
            self.system.open_state(&self.system.state(row)).row()
        }
    }

    impl Model for Search {
        type State = Row;
        type Action = Action;

        #[inline]
        fn init_states(&self) -> Vec<Row> {
            vec![self.system.initial().row()]
        }

        #[inline]
        fn actions(&self, row: &Row, actions: &mut Vec<Action>) {
            self.system.enabled(&self.system.state(row), actions);
        }

        #[inline]
        fn next_state(&self, before: &Row, action: Action) -> Option<Row> {
            let after = self.open.next_state(&self.open_row(before), action.to_open())?;
            Some(self.system.closed_state(&self.system.open.state(&after)).row())
        }

        #[inline]
        fn format_action(&self, action: &Action) -> String {
            action.to_string()
        }

        #[inline]
        fn properties(&self) -> Vec<Property<Self>> {
            // The open model has exactly one property. A condition is a function pointer, which
            // cannot capture anything, so it looks that property up again on each call.
            let Property { expectation, name, .. } = self.open.properties().remove(0);
            let condition = |search: &Self, row: &Row| {
                (search.open.properties()[0].condition)(&search.open, &search.open_row(row))
            };
            vec![Property { expectation, name, condition }]
        }

        #[inline]
        fn within_boundary(&self, row: &Row) -> bool {
            self.open.within_boundary(&self.open_row(row))
        }
    }
}

pub mod record {
    use klog_terms::compat::trace::Start;
    use klog_terms::compat::{Action, Divergence, Released as _, Step, Trace, all_open, released};

    use crate::compat::job::under;
    use crate::compat::state::State;
    use crate::compat::system::{Outcome, System};
    use crate::record as today;
    pub use crate::record::Purpose;

    #[inline]
    pub fn record(system: &System, path: &[Action], purpose: &Purpose<'_>) -> Trace {
        let trace = today::record(&system.open, &all_open(path), purpose);
        under(&system.protocol, released(&trace))
    }

    #[inline]
    pub fn record_corrected(system: &System, path: &[Action], purpose: &Purpose<'_>) -> Trace {
        released(&today::record_corrected(&system.open, &all_open(path), purpose))
    }

    #[inline]
    pub fn split_enabled(system: &System, script: &[Action]) -> (Vec<Action>, Vec<Action>) {
        let (enabled, skipped) = today::split_enabled(&system.open, &all_open(script));
        (released(&enabled), released(&skipped))
    }

    #[inline]
    pub fn start_of(system: &System, state: &State<'_>) -> Start {
        released(&today::start_of(&system.open, &system.open_state(state)))
    }

    #[inline]
    pub fn step_of(
        system: &System,
        step: usize,
        before: &State<'_>,
        action: Action,
        after: &Outcome<'_>,
    ) -> Step {
        let before = system.open_state(before);
        let after = system.open_outcome(after);
        released(&today::step_of(&system.open, step, &before, action.to_open(), &after))
    }

    #[inline]
    pub fn diverges_at(system: &System, path: &[Action]) -> Option<Divergence> {
        today::diverges_at(&system.open, &all_open(path))
    }
}

pub mod scenario {
    use klog_terms::compat::bounds::Bounds;
    use klog_terms::compat::released;
    use klog_terms::compat::witness::Witness;

    use crate::scenario as today;
    pub use crate::scenario::Suite;

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Scenario for today::Scenario {
            name: &'static str,
            sentence: &'static str,
            bounds: Bounds,
            witnesses: Vec<Witness> as open,
            suite: Suite,
        } else {
            wrong_disks: None,
        }
    }

    #[inline]
    pub fn scenarios() -> Vec<Scenario> {
        released(&today::scenarios())
    }

    #[inline]
    pub fn standard() -> Vec<Scenario> {
        released(&today::standard())
    }

    #[inline]
    pub fn by_name(name: &str) -> Option<Scenario> {
        released(&today::by_name(name))
    }
}
