//! Replays paths on the model or the real code, and caches the states along them.
//!
//! A step that is not enabled is skipped, so one path can be replayed under any protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use klog_model::Protocol;
use klog_search::system::System;
use klog_search::system::budgets::Budgets;
use klog_search::system::scope::Scope;
use klog_show::history::History;
use klog_show::incident::Incident;
use klog_show::lanes::lanes_text;
use klog_show::narrator::Narration;
use klog_show::scene::Scene;
use klog_trace::bounds::Bounds;
use klog_trace::property::{Property, Reason, violations};
use klog_trace::trace::{Start, verdict};
use klog_trace::witness::{Transition, Witness};
use klog_trace::{Action, ClusterView, Connection, Envelope, RuleSet, Step, Trace, World as _};

use super::link::StepCode;
use super::loss::shortest_counterexample;
use super::search::{Recoverability, Search, SearchResult, StateMap, map, recoverability};
use super::stall::{Settling, settling};
use crate::account::blame::Blame;
use crate::account::copies::on_return;
use crate::rule::reading::{Readings, Tracer};

/// The cache of path nodes is cleared when it grows beyond this.
const CACHE_SIZE: usize = 1 << 13;

/// The number of preceding states that are compared to compute [`Successor::same_as`].
const CYCLE_WINDOW: usize = 8;

/// A power loss can end a log anywhere. If the log is longer than `SHORT_LOG`, [`Navigator::next`]
/// takes only the loss of everything, and this many of the shortest lost tails.
const LISTED_TAILS: usize = 4;
const SHORT_LOG: usize = 12;

/// A state machine that the Explorer can show: a protocol of the model, or the real code. A
/// comparison has two sides.
pub trait Side: Send + Sync {
    type State: Clone + Send + Sync;

    /// For example `klog`, `kafka-0.10` or `replica.rs`.
    fn name(&self) -> &str;

    /// Returns this side's model. For the real code, that is the model it must conform to.
    fn system(&self) -> &System;

    fn bounds(&self) -> &Bounds {
        &self.system().bounds
    }

    /// The initial state.
    fn start(&self) -> (Self::State, Start);

    /// Returns the enabled actions, in a fixed order; none in a state outside the bounds.
    fn enabled(&self, state: &Self::State) -> Vec<Action>;

    /// Takes an enabled action as step number `step` of the path.
    fn take(
        &self,
        state: &Self::State,
        action: Action,
        step: usize,
    ) -> Result<(Self::State, Step), String>;

    /// Returns a hash that is equal for states with the same future behaviour.
    fn fingerprint(&self, state: &Self::State) -> u64;

    /// Returns the messages in flight, oldest first on each connection.
    fn in_flight(&self, state: &Self::State) -> Vec<(Connection, Envelope)>;

    /// Returns a violation that only the rules can tell, such as one in what consumers may read.
    fn violation(&self, _state: &Self::State) -> Option<(&'static str, Reason)> {
        None
    }

    /// Records the path as a trace, with this property and verdict in its header.
    fn record(&self, path: &[Action], property: &str, verdict: &str) -> Trace;
}

/// Answers queries about paths through a [`Side`], hiding its state type.
pub trait Navigator: Send + Sync {
    /// See [`Side::name`].
    fn name(&self) -> &str;

    /// See [`Side::system`].
    fn system(&self) -> &System;

    fn bounds(&self) -> &Bounds {
        &self.system().bounds
    }

    /// The bounds, with the limit on all failures together.
    fn scope(&self) -> Scope {
        self.system().scope()
    }

    /// The rules that are in force.
    fn rule_set(&self) -> RuleSet {
        self.system().rule_set()
    }

    fn protocol(&self) -> &Protocol {
        &self.system().protocol
    }

    /// Returns the actions of the path, without the skipped ones.
    fn actions(&self, path: &[StepCode]) -> Vec<Action>;

    /// Returns what the rules read in the last step of the path.
    fn readings(&self, path: &[StepCode]) -> Readings;

    /// Replays the path, and keeps up to `recent` of its last steps.
    fn follow(&self, path: &[StepCode], recent: usize) -> Position;

    /// Returns every action that is enabled at the end of the path.
    fn enabled(&self, path: &[StepCode]) -> Vec<Action>;

    /// Takes each enabled action, except most power losses of a long log.
    fn next(&self, path: &[StepCode]) -> Vec<Successor>;

    /// Returns every state along the path, beginning with the initial one.
    fn states(&self, path: &[StepCode]) -> Vec<ClusterView>;

    /// Narrates up to `recent` of the last steps of the path. Skipped steps are left out.
    fn narration(&self, path: &[StepCode], recent: usize) -> Narration;

    /// Finds a shortest extension of the path to a state that satisfies the predicate.
    fn find(
        &self,
        path: &[StepCode],
        max_states: usize,
        predicate: &dyn Fn(&ClusterView) -> bool,
    ) -> SearchResult;

    /// See [`shortest_counterexample`].
    fn counterexample(&self) -> Result<SearchResult, String>;

    /// Finds the cause of a loss, divergence or stall at the end of the path.
    fn blame(&self, path: &[StepCode], incident: Incident) -> Blame;

    /// See [`on_return`].
    fn on_return(&self, path: &[StepCode], incident: Incident) -> Option<String>;

    /// Whether the replicas can get back in sync after the path, if nothing else fails.
    fn settling(&self, path: &[StepCode]) -> Settling;

    /// Finds the last state on the path from which the partition can still recover.
    fn recoverability(&self, path: &[StepCode], max_states: usize) -> Recoverability;

    /// Groups the states reachable from the end of the path by `key`.
    fn map(
        &self,
        path: &[StepCode],
        max_states: usize,
        key: &dyn Fn(&ClusterView) -> Vec<String>,
    ) -> StateMap;

    /// Records the path as a trace. Its header names `violated`, or else an invariant that one of
    /// the states violates.
    fn record(&self, path: &[StepCode], violated: Option<&str>) -> Trace;
}

/// The state at the end of a path, with the last steps that led to it.
#[derive(Clone, Debug)]
pub struct Position {
    pub scene: Scene,
    /// The length of the path, including skipped steps.
    pub depth: usize,
    /// The last steps, oldest first.
    pub recent: Vec<ReplayedStep>,
    /// The state before `recent`.
    pub before: ClusterView,
    /// The number of the first step that was not enabled, from 1.
    pub first_skipped: Option<usize>,
    /// How much of each budget is left after the path.
    pub left: Budgets,
    /// The violation in the last state of the path that has one.
    pub violation: Option<Violation>,
}

#[derive(Clone, Copy, Debug)]
pub struct Violation {
    /// The number of the step after which the invariant is false.
    pub step: usize,
    pub property: Property,
    pub reason: Reason,
}

impl Position {
    /// Returns the state before `recent`, followed by the state after each recent step.
    pub fn states(&self) -> Vec<ClusterView> {
        let mut states = vec![self.before.clone()];
        for replayed in &self.recent {
            let before = &states[states.len() - 1];
            states.push(match replayed {
                ReplayedStep::Taken(step) => before.after(step),
                ReplayedStep::Skipped(_) => before.clone(),
            });
        }
        states
    }
}

/// The outcome of replaying one step of a path.
#[derive(Clone, Debug)]
pub enum ReplayedStep {
    Taken(Box<Step>),
    /// The action was not enabled.
    Skipped(StepCode),
}

/// An enabled step.
#[derive(Clone, Debug)]
pub struct Successor {
    pub step: Step,
    /// The ids of the properties that hold before the step and not after it.
    pub violates: Vec<&'static str>,
    /// The witnesses (reachability goals) that this step is the first on the path to reach.
    pub witnesses: Vec<Witness>,
    /// If the step returns to a recent state, the depth of that state.
    pub same_as: Option<usize>,
}

/// A [`Navigator`] that caches the states of the paths it has replayed.
pub struct CachingNavigator<S: Side> {
    side: S,
    /// The node at the end of each replayed path, by the fingerprint of that path.
    cache: Mutex<BTreeMap<u64, Arc<PathNode<S::State>>>>,
    tracer: Mutex<Option<Tracer>>,
}

/// A state, linked to the path that reached it.
struct PathNode<T> {
    state: T,
    view: ClusterView,
    /// The last step and the node before it; `None` for the initial state.
    parent: Option<(ReplayedStep, Arc<Self>)>,
    depth: usize,
    first_skipped: Option<usize>,
    left: Budgets,
    violation: Option<Violation>,
    /// The witnesses seen along the path.
    witnesses: BTreeSet<Witness>,
    history: History,
    /// The cause of each loss, divergence or stall that has been analysed in this state.
    blames: Mutex<Vec<(Incident, Blame)>>,
}

impl<T> PathNode<T> {
    /// This node and its predecessors, back to the initial state.
    fn ancestors(self: &Arc<Self>) -> impl Iterator<Item = &Arc<Self>> {
        std::iter::successors(Some(self), |node| node.parent.as_ref().map(|(_, before)| before))
    }

    /// The actions that were taken to get here.
    fn actions(self: &Arc<Self>) -> Vec<Action> {
        let taken = self.ancestors().filter_map(|node| match &node.parent {
            Some((ReplayedStep::Taken(step), _)) => Some(step.action),
            _ => None,
        });
        let mut actions: Vec<Action> = taken.collect();
        actions.reverse();
        actions
    }
}

/// Drops iteratively: recursion would overflow the stack on a path of thousands of steps.
impl<T> Drop for PathNode<T> {
    fn drop(&mut self) {
        let mut before = self.parent.take();
        while let Some((_, node)) = before {
            before = Arc::into_inner(node).and_then(|mut node| node.parent.take());
        }
    }
}

impl<S: Side> CachingNavigator<S> {
    pub fn new(side: S) -> Self {
        Self { side, cache: Mutex::default(), tracer: Mutex::default() }
    }

    /// Returns the node at the end of a path, replayed from the longest cached prefix.
    fn node(&self, path: &[StepCode]) -> Arc<PathNode<S::State>> {
        // `keys[n]` is the fingerprint of the first `n` steps.
        let mut keys = vec![0];
        for code in path {
            keys.push(code.after(keys[keys.len() - 1]));
        }

        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        // Leave room for a very long path, so that it too is replayed only once.
        if cache.len() > CACHE_SIZE.max(2 * path.len()) {
            cache.clear();
        }

        let longest_cached =
            (0..keys.len()).rev().find_map(|depth| Some((depth, cache.get(&keys[depth])?.clone())));
        let (depth, mut node) = longest_cached.unwrap_or_else(|| (0, Arc::new(self.root())));
        cache.insert(keys[depth], Arc::clone(&node));

        for (code, key) in path[depth..].iter().zip(&keys[depth + 1..]) {
            node = Arc::new(self.step(node, *code));
            cache.insert(*key, Arc::clone(&node));
        }
        node
    }

    /// Returns the node of the initial state.
    fn root(&self) -> PathNode<S::State> {
        let (state, start) = self.side.start();
        let policy = self.side.system().protocol.policy(self.side.bounds());
        PathNode {
            state,
            view: ClusterView::at(&start, policy),
            parent: None,
            depth: 0,
            first_skipped: None,
            left: Budgets::within(&self.scope()),
            violation: None,
            witnesses: BTreeSet::new(),
            history: History::default(),
            blames: Mutex::default(),
        }
    }

    fn scene(&self, node: &PathNode<S::State>) -> Scene {
        Scene {
            view: node.view.clone(),
            in_flight: self.side.in_flight(&node.state),
            history: node.history.clone(),
        }
    }

    /// Takes the step with this code. If it cannot be taken, it is skipped and the state stays.
    fn step(&self, before: Arc<PathNode<S::State>>, code: StepCode) -> PathNode<S::State> {
        let depth = before.depth + 1;
        let enabled = self.side.enabled(&before.state);
        let Some(action) = enabled.into_iter().find(|action| StepCode::of(*action) == code) else {
            return Self::skip(before, code);
        };
        let Ok((state, step)) = self.side.take(&before.state, action, depth) else {
            return Self::skip(before, code);
        };

        let mut left = before.left;
        left.charge(action);
        let view = before.view.after(&step);
        let mut witnesses = before.witnesses.clone();
        witnesses.extend(witnessed(&before.view, &view, &step));
        let history = before.history.after(&before.view, &step, &view);

        let violated = self.side.violation(&state).or_else(|| violations(&view).next());
        let violation = violated.map(|(id, reason)| {
            let property = Property::by_id(id).expect("the id of an invariant");
            Violation { step: depth, property, reason }
        });

        PathNode {
            state,
            view,
            depth,
            first_skipped: before.first_skipped,
            left,
            violation: violation.or(before.violation),
            witnesses,
            history,
            blames: Mutex::default(),
            parent: Some((ReplayedStep::Taken(Box::new(step)), before)),
        }
    }

    fn skip(before: Arc<PathNode<S::State>>, code: StepCode) -> PathNode<S::State> {
        let depth = before.depth + 1;
        // The state stays, and so does what it violates.
        let violation = before.violation.map(|violation| match violation.step {
            step if step == before.depth => Violation { step: depth, ..violation },
            _ => violation,
        });
        PathNode {
            state: before.state.clone(),
            view: before.view.clone(),
            depth,
            first_skipped: before.first_skipped.or(Some(depth)),
            left: before.left,
            violation,
            witnesses: before.witnesses.clone(),
            history: before.history.clone(),
            blames: Mutex::default(),
            parent: Some((ReplayedStep::Skipped(code), before)),
        }
    }
}

impl<S: Side> Navigator for CachingNavigator<S> {
    fn name(&self) -> &str {
        self.side.name()
    }

    fn system(&self) -> &System {
        self.side.system()
    }

    fn actions(&self, path: &[StepCode]) -> Vec<Action> {
        self.node(path).actions()
    }

    fn readings(&self, path: &[StepCode]) -> Readings {
        let node = self.node(path);
        let Some((ReplayedStep::Taken(_), _)) = node.parent else { return Vec::new() };

        let mut tracer = self.tracer.lock().unwrap_or_else(PoisonError::into_inner);
        tracer.get_or_insert_with(|| Tracer::of(self.side.system())).readings(&node.actions())
    }

    fn follow(&self, path: &[StepCode], recent: usize) -> Position {
        let node = self.node(path);
        let recent = recent.min(node.depth);
        let mut last: Vec<ReplayedStep> = node
            .ancestors()
            .take(recent)
            .filter_map(|node| node.parent.as_ref())
            .map(|(step, _)| step.clone())
            .collect();
        last.reverse();

        let first = node.ancestors().nth(recent).expect("`recent` is at most the depth");
        Position {
            scene: self.scene(&node),
            depth: node.depth,
            recent: last,
            before: first.view.clone(),
            first_skipped: node.first_skipped,
            left: node.left,
            violation: node.violation,
        }
    }

    fn enabled(&self, path: &[StepCode]) -> Vec<Action> {
        self.side.enabled(&self.node(path).state)
    }

    fn next(&self, path: &[StepCode]) -> Vec<Successor> {
        let node = self.node(path);
        let recent = node.ancestors().take(CYCLE_WINDOW);
        let recent_states: Vec<(u64, usize)> = recent
            .map(|ancestor| (self.side.fingerprint(&ancestor.state), ancestor.depth))
            .collect();
        let depth_of = |fingerprint: u64| {
            let (_, depth) = recent_states.iter().find(|(known, _)| *known == fingerprint)?;
            Some(*depth)
        };
        // `keep` is the number of records that survive the power loss.
        let is_listed = |action: &Action| match *action {
            Action::PowerLoss { broker, keep } => {
                let length = node.view.log(broker).len();
                length <= SHORT_LOG || keep == 0 || usize::from(keep) + LISTED_TAILS >= length
            }
            _ => true,
        };

        let mut successors = Vec::new();
        for action in self.side.enabled(&node.state).into_iter().filter(is_listed) {
            let Ok((state, step)) = self.side.take(&node.state, action, node.depth + 1) else {
                continue;
            };
            let after = node.view.after(&step);

            let violates =
                new_violations(&node.view, &after).into_iter().map(|(id, _)| id).collect();
            let reached = witnessed(&node.view, &after, &step);
            let witnesses = reached.filter(|witness| !node.witnesses.contains(witness)).collect();
            let same_as = depth_of(self.side.fingerprint(&state));
            successors.push(Successor { step, violates, witnesses, same_as });
        }
        successors
    }

    fn states(&self, path: &[StepCode]) -> Vec<ClusterView> {
        let node = self.node(path);
        let mut states: Vec<ClusterView> = node.ancestors().map(|node| node.view.clone()).collect();
        states.reverse();
        states
    }

    fn narration(&self, path: &[StepCode], recent: usize) -> Narration {
        let end = self.node(path);
        let mut nodes: Vec<_> = end.ancestors().take(recent.saturating_add(1)).collect();
        let start = nodes.pop().expect("a node is its own first ancestor");

        let mut narration = Narration::at(self.scene(start));
        for node in nodes.into_iter().rev() {
            if let Some((ReplayedStep::Taken(step), _)) = &node.parent {
                narration.push((**step).clone(), self.scene(node));
            }
        }
        narration
    }

    fn find(
        &self,
        path: &[StepCode],
        max_states: usize,
        predicate: &dyn Fn(&ClusterView) -> bool,
    ) -> SearchResult {
        let node = self.node(path);
        Search::new(&self.side, max_states, predicate).from(&node.state, &node.view)
    }

    fn counterexample(&self) -> Result<SearchResult, String> {
        shortest_counterexample(self.side.system())
    }

    fn blame(&self, path: &[StepCode], incident: Incident) -> Blame {
        let node = self.node(path);
        let mut blames = node.blames.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = blames.iter().find(|(analysed, _)| *analysed == incident) {
            return known.clone();
        }

        let blame = Blame::of(self.side.system(), &node.actions(), incident);
        blames.push((incident, blame.clone()));
        blame
    }

    fn on_return(&self, path: &[StepCode], incident: Incident) -> Option<String> {
        on_return(self.side.system(), &self.node(path).actions(), incident)
    }

    fn settling(&self, path: &[StepCode]) -> Settling {
        let node = self.node(path);
        settling(&self.side, &node.state, &node.view)
    }

    fn recoverability(&self, path: &[StepCode], max_states: usize) -> Recoverability {
        let node = self.node(path);
        let ancestors = node.ancestors().map(|node| (node.depth, &node.state, &node.view));
        recoverability(&self.side, max_states, ancestors)
    }

    fn map(
        &self,
        path: &[StepCode],
        max_states: usize,
        key: &dyn Fn(&ClusterView) -> Vec<String>,
    ) -> StateMap {
        let node = self.node(path);
        map(&self.side, (&node.state, &node.view), max_states, key)
    }

    fn record(&self, path: &[StepCode], violated: Option<&str>) -> Trace {
        let node = self.node(path);
        let actions = node.actions();
        if let Some(property) = violated {
            return self.side.record(&actions, property, "violated");
        }

        // A header is checked against the recorded states, which lack what only the rules can tell.
        let holding = self.side.record(&actions, Property::CommittedSurvives.id(), "holds");
        let last = node.violation.map(|violation| violation.property);
        let mut candidates = last.into_iter().chain([Property::CommittedSurvives]);
        match candidates.find(|property| verdict(&holding, *property) == "violated") {
            Some(property) => self.side.record(&actions, property.id(), "violated"),
            None => holding,
        }
    }
}

/// Returns the witnesses that a step reaches.
fn witnessed(
    before: &ClusterView,
    after: &ClusterView,
    step: &Step,
) -> impl Iterator<Item = Witness> {
    let sent: Vec<&Envelope> = step.sent.iter().collect();
    Witness::TABLE.iter().map(|(witness, ..)| *witness).filter(move |witness| {
        witness.occurs_in(&Transition::new([before, after], &step.action, &sent, &step.answers))
    })
}

/// Returns the properties that hold `before` and not `after`, each with its id and the reason.
pub fn new_violations(before: &ClusterView, after: &ClusterView) -> Vec<(&'static str, Reason)> {
    let known: Vec<&str> = violations(before).map(|(id, _)| id).collect();
    violations(after).filter(|(id, _)| !known.contains(id)).collect()
}

/// Says in which step the navigator first does something else than a trace has recorded.
pub fn departure(navigator: &dyn Navigator, trace: &Trace) -> Option<String> {
    let name = navigator.name();
    let path = StepCode::path(&trace.steps);
    // The traces of earlier releases lack some newer fields, so compare what a page shows.
    let is_same = |(recorded, replayed): (Scene, ClusterView)| {
        lanes_text(&recorded.view, &recorded.history) == lanes_text(&replayed, &recorded.history)
    };
    let differing =
        Scene::along(trace).zip(navigator.states(&path)).position(|pair| !is_same(pair));

    let skipped = navigator.follow(&path, 0).first_skipped;
    match [differing, skipped].into_iter().flatten().min()? {
        0 => Some(format!("the start is not that of {name} within the trace's bounds")),
        step if skipped == Some(step) => {
            Some(format!("step {step} is not possible under {name} within the trace's bounds"))
        }
        step => Some(format!("step {step} has another outcome under {name} than the recorded one")),
    }
}

/// Says in one sentence after which step the partition cannot recover, or why that is unknown.
pub fn describe_recoverability(
    navigator: &dyn Navigator,
    path: &[StepCode],
    max_states: usize,
) -> String {
    match navigator.follow(path, 0).first_skipped {
        Some(step) => {
            let name = navigator.name();
            format!("Step {step} is not possible under {name} within these bounds.")
        }
        None => navigator.recoverability(path, max_states).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use klog_search::scenario::by_name;
    use klog_trace::Acks;

    use super::*;
    use crate::paths::model::ModelSide;

    fn navigator() -> CachingNavigator<ModelSide> {
        let bounds = by_name("one-crash").expect("a scenario").bounds;
        CachingNavigator::new(ModelSide::new("klog", "one-crash", bounds).expect("rules"))
    }

    #[test]
    fn dropping_a_long_path_does_not_overflow_the_stack() {
        let fetch =
            StepCode::of(Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open });
        let steps = 20_000;
        let recent = 3;
        // This stack is too small to drop that many nodes recursively.
        let stack_bytes = 256 * 1024;

        let walked = std::thread::Builder::new().stack_size(stack_bytes).spawn(move || {
            let navigator = navigator();
            let end = navigator.follow(&vec![fetch; steps], recent);
            (end.depth, end.recent.len(), end.first_skipped)
        });
        let walked = walked.expect("a thread").join();
        assert_eq!(walked.expect("it does not run out of stack"), (steps, recent, None));
    }

    #[test]
    fn a_disabled_step_is_skipped_and_reported() {
        let navigator = navigator();
        let path = [
            Action::Produce { broker: 1, acks: Acks::All },
            // This step is not enabled, because broker 2 is still running.
            Action::Restart { broker: 2 },
            Action::Crash { broker: 2 },
        ];
        let end = navigator.follow(&path.map(StepCode::of), path.len());
        let taken: Vec<bool> =
            end.recent.iter().map(|step| matches!(step, ReplayedStep::Taken(_))).collect();
        assert_eq!((taken, end.first_skipped), (vec![true, false, true], Some(2)));
        assert_eq!(navigator.states(&path.map(StepCode::of)).len(), path.len() + 1);
    }
}
