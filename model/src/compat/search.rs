//! The closed goals, and the searches of a closed system.

use std::sync::Arc;

use klog_trace::acks::AcksGoal;
use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::progress::{PROGRESS, Progress};
use klog_trace::property::{Kind, PROPERTIES, Property};
use klog_trace::view::{ProcessState, Session};
use klog_trace::witness::{WITNESSES, Witness};
use klog_trace::{Action, Released, all_open, released};
use levelwise::{Outcome, ResumeError};

use super::report::Subject;
use super::system::System;
pub use super::{bfs, report, text};
use crate::open::search as open;
pub use crate::open::search::{
    CheckpointConfig, Checks, Engine, Files, Identity, Limits, ModelPanic, Observer, Statistics,
};
pub use {
    CheckpointConfig as Kept, Checks as Asked, ModelPanic as Panicked, Observer as Watch,
    SearchResult as Found, Statistics as Figures,
};

pub mod across {
    pub use crate::open::search::across::{Peers as Met, *};
}

klog_trace::closed! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Goal for open::Goal {
        Violate(property: Property as open),
        Witness(witness: Witness as open),
        Lose(progress: Progress as open),
    }
}

impl Goal {
    #[inline]
    pub fn every_row() -> impl Iterator<Item = Self> {
        let witnesses = WITNESSES.iter().map(|row| Self::Witness(row.0));
        PROPERTIES.iter().map(|row| Self::Violate(row.0)).chain(witnesses)
    }

    #[inline]
    pub fn every_progress() -> impl Iterator<Item = Self> {
        PROGRESS.iter().map(|row| Self::Lose(row.0))
    }

    #[inline]
    pub fn rows(checks: Checks) -> impl Iterator<Item = Self> {
        open::Goal::rows(checks).filter_map(Self::closed)
    }

    #[inline]
    pub fn of(id: &str) -> Option<Self> {
        Self::every_row().chain(Self::every_progress()).find(|goal| goal.row().0 == id)
    }

    #[inline]
    pub fn row(self) -> (&'static str, Kind) {
        self.to_open().row()
    }

    #[inline]
    pub fn needs_graph(goal: Option<Self>, checks: Checks) -> bool {
        open::Goal::needs_graph(goal.to_open(), checks)
    }

    #[deprecated(note = "renamed to `needs_graph`")]
    #[inline]
    pub fn is_of_graph(goal: Option<Self>, checks: Checks) -> bool {
        Self::needs_graph(goal, checks)
    }

    /// The closed goal, if there is one.
    pub(super) fn closed(goal: open::Goal) -> Option<Self> {
        Self::of(goal.row().0)
    }
}

/// Pairs open goals with the values of closed ones.
pub(super) fn open_pairs(pairs: &[(Goal, usize)]) -> Vec<(open::Goal, usize)> {
    pairs.iter().map(|(goal, value)| (goal.to_open(), *value)).collect()
}

/// Keeps the pairs whose goal is closed.
pub(super) fn closed_pairs<T: Clone>(pairs: &[(open::Goal, T)]) -> Vec<(Goal, T)> {
    pairs.iter().filter_map(|(goal, value)| Some((Goal::closed(*goal)?, value.clone()))).collect()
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
    pub paths: Vec<(Goal, Vec<Action>)>,
    pub unled: Vec<(Goal, usize)>,
    pub rounds: Vec<(Goal, usize)>,
    pub open: Vec<Goal>,
    pub outside_claim: u64,
    pub figures: Statistics,
}

impl SearchResult {
    #[inline]
    pub fn path(&self, goal: Goal) -> Option<&Vec<Action>> {
        self.paths.iter().find(|(found, _)| *found == goal).map(|(_, path)| path)
    }

    #[inline]
    fn of(found: open::SearchResult) -> Self {
        let mut figures = found.figures;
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
    SearchResult::of(open::search(&system.open, goal.to_open(), limits))
}

#[inline]
pub fn search_with(
    system: &Arc<System>,
    goal: Option<Goal>,
    checks: Checks,
    limits: &Limits,
    files: &Files,
) -> Result<SearchResult, ResumeError> {
    open::search_with(&system.open, goal.to_open(), checks, limits, files).map(SearchResult::of)
}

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

struct Opened<'a> {
    by: &'a dyn Confinement,
    starts: Vec<Vec<OpenAction>>,
}

impl open::Confinement for Opened<'_> {
    fn starts(&self) -> (&[Vec<OpenAction>], u32) {
        (&self.starts, self.by.starts().1)
    }

    fn reads_names(&self, word: u32, action: OpenAction) -> bool {
        self.by.reads_names(word, released(&action))
    }

    fn after(
        &self,
        word: u32,
        action: OpenAction,
        broker: &dyn Fn(Node) -> (ProcessState, Session),
        each: &mut dyn FnMut(u32),
    ) {
        self.by.after(word, released(&action), broker, each);
    }

    fn most(&self, word: u32, budget: Budget) -> u8 {
        self.by.most(word, budget)
    }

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
    let by = Opened { by, starts: all_open(by.starts().0) };
    let (outcome, path) = open::search_confined(&system.open, &by, goal.to_open(), limits);
    (outcome, released(&path))
}

pub mod by_stateright {
    use std::sync::Arc;

    use klog_trace::{Action, Released as _};
    use stateright::{Model, Property};

    use super::{Goal, Limits, SearchResult, System};
    use crate::open::search::by_stateright as open;
    pub use crate::open::search::by_stateright::Row;

    #[derive(Clone)]
    pub struct Search {
        system: Arc<System>,
        open: open::Search,
    }

    #[inline]
    pub fn search(system: &Arc<System>, goal: Option<Goal>, limits: &Limits) -> SearchResult {
        SearchResult::of(open::search(&system.open, goal.to_open(), limits))
    }

    impl Search {
        #[inline]
        pub fn new(system: Arc<System>, goal: Option<Goal>, limits: Limits) -> Self {
            let open = open::Search::new(Arc::clone(&system.open), goal.to_open(), limits);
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

        fn init_states(&self) -> Vec<Row> {
            vec![self.system.initial().row()]
        }

        fn actions(&self, row: &Row, actions: &mut Vec<Action>) {
            self.system.enabled(&self.system.state(row), actions);
        }

        fn next_state(&self, before: &Row, action: Action) -> Option<Row> {
            let after = self.open.next_state(&self.open_row(before), action.to_open())?;
            Some(self.system.closed_state(&self.system.open.state(&after)).row())
        }

        fn format_action(&self, action: &Action) -> String {
            action.to_string()
        }

        fn properties(&self) -> Vec<Property<Self>> {
            let Property { expectation, name, .. } = self.open.properties().remove(0);
            let condition = |search: &Self, row: &Row| {
                (search.open.properties()[0].condition)(&search.open, &search.open_row(row))
            };
            vec![Property { expectation, name, condition }]
        }

        fn within_boundary(&self, row: &Row) -> bool {
            self.open.within_boundary(&self.open_row(row))
        }
    }
}

pub mod record {
    use klog_trace::trace::Start;
    use klog_trace::{Action, Divergence, Released as _, Step, Trace, all_open, released};

    use crate::compat::protocol::Protocol;
    use crate::compat::state::State;
    use crate::compat::system::{Outcome, System};
    use crate::open::search::record as open;
    pub use crate::open::search::record::Purpose;

    #[inline]
    pub fn record(system: &System, path: &[Action], purpose: &Purpose<'_>) -> Trace {
        let trace = open::record(&system.open, &all_open(path), purpose);
        under(&system.protocol, released(&trace))
    }

    #[inline]
    pub fn record_corrected(system: &System, path: &[Action], purpose: &Purpose<'_>) -> Trace {
        released(&open::record_corrected(&system.open, &all_open(path), purpose))
    }

    /// Lists the faults as the closed protocol names them.
    #[inline]
    pub(in crate::compat) fn under(protocol: &Protocol, mut trace: Trace) -> Trace {
        trace.header.faults = protocol.fault_names();
        trace.header.fingerprint = trace.fingerprint();
        trace
    }

    #[inline]
    pub fn split_enabled(system: &System, script: &[Action]) -> (Vec<Action>, Vec<Action>) {
        let (enabled, skipped) = open::split_enabled(&system.open, &all_open(script));
        (released(&enabled), released(&skipped))
    }

    #[inline]
    pub fn start_of(system: &System, state: &State<'_>) -> Start {
        released(&open::start_of(&system.open, &system.open_state(state)))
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
        released(&open::step_of(&system.open, step, &before, action.to_open(), &after))
    }

    #[inline]
    pub fn diverges_at(system: &System, path: &[Action]) -> Option<Divergence> {
        open::diverges_at(&system.open, &all_open(path))
    }
}

pub mod scenario {
    use klog_trace::bounds::Bounds;
    use klog_trace::released;
    use klog_trace::witness::Witness;

    use crate::open::search::scenario as open;
    pub use crate::open::search::scenario::Suite;

    klog_trace::closed! {
        #[derive(Clone, Debug)]
        pub struct Scenario for open::Scenario {
            name: &'static str,
            sentence: &'static str,
            bounds: Bounds,
            witnesses: Vec<Witness> as open,
            suite: Suite,
        }
    }

    #[inline]
    pub fn scenarios() -> Vec<Scenario> {
        released(&open::scenarios())
    }

    #[inline]
    pub fn standard() -> Vec<Scenario> {
        released(&open::standard())
    }

    #[inline]
    pub fn by_name(name: &str) -> Option<Scenario> {
        released(&open::by_name(name))
    }
}
