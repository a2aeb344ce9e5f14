//! Implements stateright's `Checker` on the result of a finished search.
//!
//! Each property of the model is one goal of the search. An `eventually` property is checked
//! afterwards, on the state graph, and its counterexample is a [`Lasso`].

use std::fmt::Debug;
use std::hash::Hash;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use stateright::report::{ReportData, ReportDiscovery, Reporter};
use stateright::{Checker, Expectation, Model, Path};

use crate::graph::{Answer, Lasso, explore_graph};
use crate::model_space::ModelSpace;
use crate::options::Options;
use crate::outcome::Outcome;
use crate::replay::PathError;
use crate::search::search;

/// Searches a space and checks all properties of its model. The state graph is recorded only if
/// there is an `eventually` property.
pub fn check<'a, S: ModelSpace>(space: &'a S, options: &Options) -> CheckResult<'a, S> {
    let properties = space.model().properties();
    let selected = |n: usize| options.goals & 1 << n != 0;
    let needs_graph = properties
        .iter()
        .enumerate()
        .any(|(n, property)| property.expectation == Expectation::Eventually && selected(n));
    let all_selected = (0..properties.len()).all(selected);

    let started = Instant::now();
    let (outcome, eventually) = if needs_graph {
        // The search only marks the states that satisfy each `eventually` property. The graph is
        // then searched for a run that never reaches such a state.
        let (outcome, graph) = explore_graph(space, options);
        (outcome, graph.check_eventually())
    } else {
        (search(space, options), Vec::new())
    };
    CheckResult { space, outcome, eventually, all_selected, time: started.elapsed() }
}

/// A finished search as stateright's `Checker`, for `assert_properties`, `assert_discovery` and
/// `report`.
///
/// A search that stopped early does not count as done, so an assertion cannot pass merely because
/// the search found nothing. `report` prints the status once, whereas stateright's would wait for
/// completion.
///
/// The counterexample to an `eventually` property goes once around its cycle, if it has one.
/// stateright's `assert_discovery` accepts only counterexamples that end in a terminal state.
pub struct CheckResult<'a, S: ModelSpace> {
    space: &'a S,
    outcome: Outcome,
    eventually: Vec<(String, Answer<Lasso>)>,
    /// Whether `Options::goals` selected every property.
    all_selected: bool,
    time: Duration,
}

type StateOf<S> = <<S as ModelSpace>::Model as Model>::State;
type ActionOf<S> = <<S as ModelSpace>::Model as Model>::Action;
type PathOf<S> = Path<StateOf<S>, ActionOf<S>>;

impl<S: ModelSpace> CheckResult<'_, S> {
    /// The verdict, counts and hits of the search.
    pub fn outcome(&self) -> &Outcome {
        &self.outcome
    }

    /// Whether each `eventually` property holds, by name.
    pub fn eventually(&self) -> &[(String, Answer<Lasso>)] {
        &self.eventually
    }

    fn answer(&self, name: &str) -> Option<&Answer<Lasso>> {
        self.eventually.iter().find(|(other, _)| other == name).map(|(_, answer)| answer)
    }

    /// Whether the property has a counterexample or a witness, from the graph or from the search.
    fn has_discovery(&self, name: &str) -> bool {
        let lasso = self.answer(name).and_then(Answer::violation);
        lasso.is_some() || self.outcome.hit(name).is_some()
    }

    /// Returns the property's discovery as stateright's `Path`, or `None` if it has none. The
    /// search keeps no old states, so the path is found again by running the model along the
    /// recorded actions.
    fn path(&self, name: &str) -> Option<PathOf<S>>
    where
        StateOf<S>: PartialEq,
        ActionOf<S>: PartialEq,
    {
        // Only an `eventually` property has an answer from the graph. Any other may have a hit.
        let path = match self.answer(name) {
            Some(answer) => {
                let run = answer.violation()?.replay(self.space);
                run.map(|run| run.path).map_err(PathError::from)
            }
            None => self.outcome.path(self.space, self.outcome.hit(name)?),
        };
        let path = path.unwrap_or_else(|error| panic!("{name}: {error}"));

        // Unpack the initial state, and let stateright compute the others from the actions.
        let start = self.space.state(&path.start);
        let found = Path::from_actions(self.space.model(), start, &path.into_actions());
        Some(found.unwrap_or_else(|| panic!("{name}: the model is not deterministic")))
    }

    fn report_to<R: Reporter<S::Model>>(&self, reporter: &mut R)
    where
        ActionOf<S>: Debug + PartialEq + Clone,
        StateOf<S>: Debug + Hash + PartialEq + Clone,
    {
        reporter.report_checking(ReportData {
            total_states: self.state_count(),
            unique_states: self.unique_state_count(),
            max_depth: self.max_depth(),
            duration: self.time,
            done: self.is_done(),
        });

        let discovery = |(name, path)| {
            let classification = self.discovery_classification(name);
            (name, ReportDiscovery { path, classification })
        };
        let discoveries = self.discoveries().into_iter().map(discovery).collect();
        reporter.report_discoveries(self.space.model(), discoveries);
    }
}

impl<S: ModelSpace> Checker<S::Model> for CheckResult<'_, S> {
    fn model(&self) -> &S::Model {
        self.space.model()
    }

    fn state_count(&self) -> usize {
        self.outcome.counts.generated as usize
    }

    fn unique_state_count(&self) -> usize {
        self.outcome.unique as usize
    }

    fn max_depth(&self) -> usize {
        self.outcome.depth as usize
    }

    #[expect(clippy::disallowed_types, reason = "stateright's signature")]
    fn discoveries(&self) -> std::collections::HashMap<&'static str, PathOf<S>>
    where
        StateOf<S>: Clone + PartialEq,
        ActionOf<S>: Clone + PartialEq,
    {
        let names = self.model().properties().into_iter().map(|property| property.name);
        names.filter_map(|name| self.path(name).map(|path| (name, path))).collect()
    }

    fn handles(&mut self) -> Vec<JoinHandle<()>> {
        Vec::new()
    }

    /// Whether every property is decided: it has a counterexample or witness, or provably has none.
    fn is_done(&self) -> bool {
        // An answer is `Open` if the graph has no counterexample, but lacks some reachable states.
        let is_inconclusive =
            |(_, answer): &(String, Answer<Lasso>)| matches!(answer, Answer::Open(_));
        let explored = self.all_selected && self.outcome.exhausted();
        let properties = self.model().properties();
        let all_found = properties.iter().all(|property| self.has_discovery(property.name));

        // A search that stopped early is done too if it has nothing left to discover.
        (explored && !self.eventually.iter().any(is_inconclusive))
            || (all_found && !properties.is_empty())
    }

    fn report<R>(self, reporter: &mut R) -> Self
    where
        ActionOf<S>: Debug + PartialEq + Clone,
        StateOf<S>: Debug + Hash + PartialEq + Clone,
        R: Reporter<S::Model>,
    {
        self.report_to(reporter);
        self
    }

    fn join_and_report<R>(self, reporter: &mut R) -> Self
    where
        ActionOf<S>: Debug + PartialEq + Clone,
        StateOf<S>: Debug + Hash + PartialEq + Clone,
        Self: Send + Sync,
        R: Reporter<S::Model> + Send,
    {
        self.report_to(reporter);
        self
    }
}
