//! Small breadth-first searches from one state. They find a state that satisfies a predicate, find
//! the step after which recovery is impossible, or group the reachable states.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog_search::bfs::Bfs;
use klog_search::text::counted;
use klog_trace::action::Node;
use klog_trace::progress::is_recovered;
use klog_trace::property::violations;
use klog_trace::{ClusterView, Connection, Envelope, Message, Record};

use super::link::StepCode;
use super::navigator::Side;

thread_local! {
    /// Set when the client that requested this thread's search has disconnected.
    static CANCELLED: RefCell<Arc<AtomicBool>> = RefCell::default();
}

/// Runs `work`. Once `cancelled` is set, its searches stop early and their results are meaningless.
pub fn with_cancellation<T>(cancelled: Arc<AtomicBool>, work: impl FnOnce() -> T) -> T {
    let before = CANCELLED.replace(cancelled);
    let result = work();
    CANCELLED.set(before);
    result
}

/// The flag of the enclosing [`with_cancellation`].
pub fn cancellation() -> Arc<AtomicBool> {
    CANCELLED.with_borrow(Arc::clone)
}

/// A transition, as passed to the visitor of [`explore`].
struct Edge<'a, T> {
    /// The source state. States are numbered in the order of discovery.
    from: usize,
    /// A shortest path that ends with this step.
    path: &'a dyn Fn() -> Vec<StepCode>,
    /// The number of the target state.
    to: usize,
    /// The target state, if this is its first visit.
    new: Option<(&'a T, &'a ClusterView)>,
}

/// What the visitor wants the search to do next.
enum Control {
    Continue,
    /// Do not expand the target state.
    Prune,
    Stop,
}

/// Visits the transitions from a state on, breadth first. States whose fingerprint is already in
/// `visited` are not expanded again.
fn explore<S: Side>(
    side: &S,
    (state, view): (&S::State, &ClusterView),
    visited: &mut Bfs<u64, StepCode>,
    mut visit: impl FnMut(&Edge<'_, S::State>) -> Control,
) {
    let cancelled = cancellation();
    visited.explore(
        (side.fingerprint(state), (state.clone(), view.clone())),
        |(state, view), expansion| {
            if cancelled.load(Ordering::Relaxed) {
                return Break(());
            }
            for action in side.enabled(&state) {
                // The step's number, 1, does not matter here.
                let Ok((next, step)) = side.take(&state, action, 1) else { continue };
                let code = StepCode::of(action);
                let fingerprint = side.fingerprint(&next);
                // Only a state that is visited for the first time gets a view.
                let new_view = expansion.discover(code, fingerprint).map(|_| view.after(&step));
                let to = expansion.found().number_of(&fingerprint).expect("it was just discovered");

                let new = new_view.as_ref().map(|view| (&next, view));
                let control = visit(&Edge {
                    from: expansion.number,
                    path: &|| expansion.path_with(code),
                    to,
                    new,
                });
                match (control, new_view) {
                    (Control::Continue, Some(view)) => expansion.enqueue(to, (next, view)),
                    (Control::Continue | Control::Prune, _) => {}
                    (Control::Stop, _) => return Break(()),
                }
            }
            Continue(())
        },
    );
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// A shortest path to a matching state.
    Path(Vec<StepCode>),
    /// No reachable state matches. Holds the number of reachable states.
    Exhausted(usize),
    /// The search gave up after this many states.
    Bounded(usize),
}

/// A search for a state that satisfies a predicate. It can be run from several starting states, and
/// never visits a state twice.
pub(crate) struct Search<'a, S: Side> {
    side: &'a S,
    max_states: usize,
    predicate: &'a dyn Fn(&ClusterView) -> bool,
    is_dead_end: &'a dyn Fn(&S::State, &ClusterView) -> bool,
    visited: Bfs<u64, StepCode>,
}

impl<'a, S: Side> Search<'a, S> {
    pub fn new(
        side: &'a S,
        max_states: usize,
        predicate: &'a dyn Fn(&ClusterView) -> bool,
    ) -> Self {
        Self { side, max_states, predicate, is_dead_end: &|_, _| false, visited: Bfs::default() }
    }

    /// Skips the successors of states from which the predicate is known to be unreachable.
    fn pruning(self, is_dead_end: &'a dyn Fn(&S::State, &ClusterView) -> bool) -> Self {
        Self { is_dead_end, ..self }
    }

    /// Finds a shortest path to a matching state. State counts include earlier calls.
    pub fn from(&mut self, state: &S::State, view: &ClusterView) -> SearchResult {
        if (self.predicate)(view) {
            return SearchResult::Path(Vec::new());
        }
        if (self.is_dead_end)(state, view) {
            return SearchResult::Exhausted(self.visited.states() + 1);
        }

        let mut found = None;
        explore(self.side, (state, view), &mut self.visited, |edge| {
            let Some((state, view)) = edge.new else { return Control::Continue };
            let states = edge.to + 1;
            if (self.predicate)(view) {
                found = Some(SearchResult::Path((edge.path)()));
                Control::Stop
            } else if states >= self.max_states {
                found = Some(SearchResult::Bounded(states));
                Control::Stop
            } else if (self.is_dead_end)(state, view) {
                Control::Prune
            } else {
                Control::Continue
            }
        });
        found.unwrap_or(SearchResult::Exhausted(self.visited.states()))
    }
}

/// The last step of a path after which the partition can still recover fully.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recoverability {
    Until {
        /// The length of the longest prefix of the path after which the partition can still
        /// recover.
        at: usize,
        /// A shortest path from the state after `at` steps to a recovered state.
        recovery: Vec<StepCode>,
        /// The number of states searched to rule out recovery after `at + 1` steps. The search does
        /// not expand a state in which a committed record has no copy left.
        explored: usize,
    },
    /// The partition cannot recover even from the initial state, within these bounds.
    Never,
    /// The search from the state after `at` steps hit its limit.
    Unknown { at: usize, explored: usize },
}

impl Recoverability {
    /// Returns the number of the last step after which the partition can still recover, if that
    /// step is known.
    pub fn at(&self) -> Option<usize> {
        if let Self::Until { at, .. } = self { Some(*at) } else { None }
    }
}

impl fmt::Display for Recoverability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let goal = "get back in sync with every committed record";
        match self {
            Self::Until { recovery, explored: 0, .. } => {
                let more = counted(recovery.len() as u64, "steps");
                write!(f, "The replicas can still {goal}, in {more}.")
            }
            Self::Until { at, .. } => write!(
                f,
                "Step {} is the point of no return: within these bounds, the replicas cannot \
                 {goal} after it.",
                at + 1,
            ),
            Self::Never => write!(f, "Within these bounds the replicas can never {goal}."),
            Self::Unknown { at, explored } => write!(
                f,
                "The point of no return is not known: the search from step {at} gave up after {}.",
                counted(*explored as u64, "states")
            ),
        }
    }
}

/// Walks back along a path to the last state from which the partition can recover. Every earlier
/// state can recover too, by following the path to that state.
pub(crate) fn recoverability<'a, S: Side + 'a>(
    side: &S,
    max_states: usize,
    ancestors: impl Iterator<Item = (usize, &'a S::State, &'a ClusterView)>,
) -> Recoverability {
    let is_dead_end = |state: &S::State, view: &ClusterView| is_lost(view, &side.in_flight(state));
    let mut search = Search::new(side, max_states, &is_recovered).pruning(&is_dead_end);
    // `ancestors` begins at the path's end. One search serves them all, because a state that did
    // not lead to recovery from a later step need not be visited again.
    let mut explored = 0;
    for (at, state, view) in ancestors {
        match search.from(state, view) {
            SearchResult::Path(recovery) => {
                return Recoverability::Until { at, recovery, explored };
            }
            SearchResult::Exhausted(states) => explored = states,
            SearchResult::Bounded(explored) => return Recoverability::Unknown { at, explored },
        }
    }
    Recoverability::Never
}

/// Whether a committed record is in no log and no message, so that nothing can restore it.
fn is_lost(view: &ClusterView, in_flight: &[(Connection, Envelope)]) -> bool {
    let ghost = &view.ghost;
    let is_in_flight = |value| {
        in_flight.iter().any(|(_, envelope)| match &*envelope.message {
            Message::FetchAnswer { records, .. } => {
                records.iter().any(|record| record.value == value)
            }
            _ => false,
        })
    };
    let has_no_copy = |(offset, value): (usize, &Option<u8>)| {
        let Some(value) = *value else { return false };
        let is_held = holders(view, offset, value).next().is_some();
        let is_deleted = offset < ghost.deleted.into();
        !is_deleted && !is_held && !is_in_flight(value)
    };
    ghost.committed.iter().enumerate().any(has_no_copy)
}

/// Returns the brokers, running or not, that have this value at this offset.
fn holders(view: &ClusterView, offset: usize, value: u8) -> impl Iterator<Item = Node> {
    let has = move |log: &[Record]| log.get(offset).is_some_and(|record| record.value == value);
    let brokers = (1..).zip(&view.brokers).filter(move |(_, broker)| has(&broker.log));
    brokers.map(|(id, _)| id)
}

/// The reachable states, condensed into groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateMap {
    /// The groups, nearest first. The first group contains the starting state.
    pub groups: Vec<Group>,
    /// Whether the search stopped at its state limit.
    pub is_bounded: bool,
}

/// The states that agree on the values by which the map is grouped, such as leader and ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub key: Vec<String>,
    pub states: usize,
    /// The number of states in the group that violate a property.
    pub violating: usize,
    /// A shortest path to a state in the group.
    pub path: Vec<StepCode>,
    /// The indices of the groups that are one step away.
    pub to: BTreeSet<usize>,
}

/// Groups the states reachable from `from` by `key`.
pub(crate) fn map<S: Side>(
    side: &S,
    from: (&S::State, &ClusterView),
    max_states: usize,
    key: &dyn Fn(&ClusterView) -> Vec<String>,
) -> StateMap {
    let mut grouping = Grouping::default();
    let (_, first_view) = from;
    grouping.add_state(key(first_view), first_view, &Vec::new);

    let mut is_bounded = false;
    explore(side, from, &mut Bfs::default(), |edge| {
        if let Some((_, view)) = edge.new {
            if grouping.group_of_state.len() >= max_states {
                is_bounded = true;
                return Control::Stop;
            }
            grouping.add_state(key(view), view, edge.path);
        }
        grouping.add_edge(edge.from, edge.to);
        Control::Continue
    });
    StateMap { groups: grouping.groups, is_bounded }
}

/// The groups of a [`StateMap`] while it is built.
#[derive(Default)]
struct Grouping {
    groups: Vec<Group>,
    /// The index of the group with each key.
    group_of_key: BTreeMap<Vec<String>, usize>,
    /// The index of each state's group, by the state's number.
    group_of_state: Vec<usize>,
}

impl Grouping {
    /// Counts the next state in the group with this key. Calls `path` only if that group is new.
    fn add_state(
        &mut self,
        key: Vec<String>,
        view: &ClusterView,
        path: &dyn Fn() -> Vec<StepCode>,
    ) {
        let index = *self.group_of_key.entry(key.clone()).or_insert(self.groups.len());
        if index == self.groups.len() {
            self.groups.push(Group {
                key,
                states: 0,
                violating: 0,
                path: path(),
                to: BTreeSet::new(),
            });
        }
        self.group_of_state.push(index);

        let group = &mut self.groups[index];
        group.states += 1;
        if violations(view).next().is_some() {
            group.violating += 1;
        }
    }

    /// Notes a step between two states, if they are in different groups.
    fn add_edge(&mut self, from_state: usize, to_state: usize) {
        let from = self.group_of_state[from_state];
        let to = self.group_of_state[to_state];
        if from != to {
            self.groups[from].to.insert(to);
        }
    }
}

#[cfg(test)]
mod tests {
    use klog_lang::Watch;
    use klog_search::scenario::by_name;
    use klog_trace::property::Property;
    use klog_trace::{Acks, Action};

    use super::*;
    use crate::paths::model::ModelSide;
    use crate::paths::navigator::{CachingNavigator, Navigator};

    /// A limit that no search in these tests reaches.
    const ALL_STATES: usize = 1 << 20;

    /// Compares the result with a separate search from each state of the path. Those searches share
    /// no visited set and prune nothing.
    #[test]
    fn the_point_of_no_return_matches_independent_searches() {
        let mut points = 0;
        for (rules, scenario) in [
            ("klog+hw-under-min-isr", "under-min-isr"),
            ("klog+elect-outside-isr", "isr-race"),
            ("klog+resume-epoch-after-restart", "power-loss"),
        ] {
            let bounds = by_name(scenario).expect("a scenario").bounds;
            let navigator =
                CachingNavigator::new(ModelSide::new(rules, scenario, bounds).expect("rules"));
            let lost = |view: &_| Property::CommittedSurvives.check(view).is_some();
            let SearchResult::Path(path) = navigator.find(&[], ALL_STATES, &lost) else {
                panic!("{rules} loses nothing in {scenario}")
            };

            // Find the last prefix of the path from which a recovered state can be reached.
            let found = |at| navigator.find(&path[..at], ALL_STATES, &is_recovered);
            let all = (0..=path.len()).map(|at| matches!(found(at), SearchResult::Path(_)));
            let point = all.collect::<Vec<_>>().iter().rposition(|can| *can);

            let result = navigator.recoverability(&path, ALL_STATES);
            assert_eq!(result.at(), point, "{rules} in {scenario}: {result}");

            // The reported recovery can be replayed. Count the paths that go on beyond that point.
            if let Recoverability::Until { at, recovery, .. } = &result {
                let end = navigator.follow(&[&path[..*at], recovery].concat(), 0);
                assert!(end.first_skipped.is_none() && is_recovered(&end.scene.view), "{result}");
                if *at < path.len() {
                    points += 1;
                }
            }
        }
        assert!(points > 1, "only {points} paths have such a point");
    }

    #[test]
    fn a_bounded_search_reports_an_unknown_point_of_no_return() {
        let bounds = by_name("one-crash").expect("a scenario").bounds;
        let navigator =
            CachingNavigator::new(ModelSide::new("klog", "one-crash", bounds).expect("rules"));
        let path = [StepCode::of(Action::Produce { broker: 1, acks: Acks::All })];
        let max_states = 2;
        let result = navigator.recoverability(&path, max_states);
        assert_eq!(result, Recoverability::Unknown { at: path.len(), explored: max_states });
        assert!(result.to_string().contains("is not known"));
    }

    #[test]
    #[ignore = "slow"]
    fn a_cancelled_search_stops() {
        let bounds = by_name("one-crash").expect("a scenario").bounds;
        let navigator =
            CachingNavigator::new(ModelSide::new("klog", "one-crash", bounds).expect("rules"));
        let explored = |cancelled| {
            with_cancellation(Arc::new(AtomicBool::new(cancelled)), || {
                navigator.find(&[], ALL_STATES, &|_| false)
            })
        };

        // A cancelled search sees only the initial state.
        assert_eq!(explored(true), SearchResult::Exhausted(1));
        assert!(matches!(explored(false), SearchResult::Exhausted(all) if all > 10_000));
    }

    #[test]
    fn a_map_covers_every_state_and_has_a_path_to_each_group() {
        let bounds = by_name("fast-failover").expect("a scenario").bounds;
        let side = ModelSide::new("klog", "fast-failover", bounds).expect("rules");
        let navigator = CachingNavigator::new(side);
        let leader = Watch::parse("controller.leader").expect("a path");
        let key = |view: &_| vec![leader.value(view).to_string()];
        let map = navigator.map(&[], ALL_STATES, &key);
        // A search that finds nothing counts all states.
        let all = navigator.find(&[], ALL_STATES, &|_| false);
        let states = map.groups.iter().map(|group| group.states).sum();
        assert_eq!((all, map.is_bounded), (SearchResult::Exhausted(states), false));
        assert!(map.groups.len() > 1);

        // Each group's path ends in that group, and no group leads to itself.
        for group in &map.groups {
            let end = navigator.follow(&group.path, 0);
            assert_eq!((end.first_skipped, key(&end.scene.view)), (None, group.key.clone()));
            assert!(group.to.iter().all(|to| map.groups[*to] != *group));
        }

        // The map is bounded exactly if the limit leaves out a state.
        assert!(navigator.map(&[], states - 1, &key).is_bounded);
        assert!(!navigator.map(&[], states, &key).is_bounded);
    }
}
