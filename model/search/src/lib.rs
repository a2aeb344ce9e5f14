//! Searching a scenario: the goals, the engine and its limits, and the result.
//!
//! A search explores every interleaving of `klog-model`'s actors within the budgets of a
//! [`scenario`]. [`system`] has the global state, the network and the steps between states.
//!
//! A *goal* is a property to violate, a progress property to lose, or a *witness*: a situation that
//! some state or step should show. The engine, `levelwise`, gives each goal a number, and takes a
//! set of goals as a bit mask. The first numbers are *tallies*, which only count states. A *hit* is
//! a state or step at which a goal was found.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod across;
pub mod bfs;
pub mod by_stateright;
mod diagram;
pub mod distinct;
pub mod failure;
mod identity;
pub mod invariant;
pub mod job;
pub mod memory;
pub mod record;
mod reduced;
pub mod report;
pub mod scenario;
mod symbolic;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
pub mod system;
pub mod text;
mod undecided;
pub mod walks;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use klog_trace::Action;
use klog_trace::ActionKind;
use klog_trace::action::Node;
use klog_trace::progress::{Progress, Requirement};
use klog_trace::property::Property;
use levelwise::graph::{Answer, Fairness, Graph, Kinds, Walk, explore_graph_with_progress};
use levelwise::{
    Bound, Checkpoint, Hit, MemoStats, Options, Outcome, RelabeledActions, ResumeError, Space,
    Spill, Until,
};

use crate::system::{Partition, System};
use across::Peers;
use reduced::Reduced;
pub(crate) use reduced::Reductions;
use undecided::Undecided;

pub use identity::Identity;
pub use klog_model::goal::{Checks, Goal};
pub use reduced::confined::{Confinement, search_confined};
pub use symbolic::DISAGREEMENT;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What one search looks for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// Every goal of these checks, and the other properties that apply to the system.
    All(Checks),
    One(Goal),
}

impl Target {
    fn goal(self) -> Option<Goal> {
        if let Self::One(goal) = self { Some(goal) } else { None }
    }

    fn needs_graph(self) -> bool {
        matches!(self, Self::All(Checks::Progress) | Self::One(Goal::Lose(_)))
    }

    /// Whether a goal depends on which produces have completed in earlier steps.
    pub(crate) fn reads_completed_produces(self) -> bool {
        self.needs_graph() || self.goal() == Some(Goal::Violate(Property::AcknowledgedSurvives))
    }

    /// The goals, in the order of a report.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn goals(self, system: &System) -> Vec<Goal> {
        let checks = match self {
            Self::One(only) => return Goal::all().filter(|goal| *goal == only).collect(),
            Self::All(checks) => checks,
        };
        let is_wanted = |goal: &Goal| match *goal {
            Goal::Violate(property) => system.checks(property),
            Goal::Witness(_) => system.space().system().number(*goal).is_some(),
            Goal::Lose(_) => checks == Checks::Progress,
        };
        Goal::all().filter(is_wanted).collect()
    }

    /// Returns the engine's goal mask and stop condition. The mask always includes the
    /// [`Partition::TALLIES`]. A search for a progress property never stops early, because it
    /// needs the complete graph.
    fn mask(self, system: &System) -> (u64, Until) {
        let numbers = self.goals(system).into_iter().map(|goal| number(system, goal));
        let mask = numbers.chain(0..Partition::TALLIES).map(|number| 1 << number).sum();
        match self {
            Self::All(_) | Self::One(Goal::Lose(_)) => (mask, Until::Exhausted),
            Self::One(_) => (mask, Until::AllHit),
        }
    }
}

/// The engine's number of a goal.
fn number(system: &System, goal: Goal) -> usize {
    system.space().system().number(goal).expect("the system was made for the goal")
}

/// The goals that single states or steps decide, each with the engine's number.
fn safety_goals(system: &System) -> impl Iterator<Item = (usize, Goal)> {
    let goals = system.space().system().numbered_goals();
    goals.filter(|(_, goal)| !matches!(goal, Goal::Lose(_)))
}

/// The model checker that runs a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// This project's parallel breadth-first checker.
    #[default]
    Levelwise,
    /// stateright's own breadth-first checker, one goal at a time.
    Stateright,
    /// The `Levelwise` search, run on the `timely` dataflow library in one or more processes.
    Timely,
}

/// When a search must end early, and with how many threads it runs.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Limits {
    /// The maximum number of distinct states, or of generated states for stateright's checker.
    pub states: Option<u64>,
    /// The maximum depth; the initial state is level 1. Ignored by stateright's checker.
    pub depth: Option<u32>,
    /// Bytes for storing states, or for the whole process with stateright's checker. The default is
    /// the [`memory::allowance`].
    pub memory: Option<u64>,
    pub deadline: Option<Instant>,
    /// Set this to stop the search, as on Ctrl-C.
    pub interrupted: Arc<AtomicBool>,
    /// The number of threads. stateright's checker always uses one.
    pub threads: usize,
    pub engine: Engine,
    /// The other processes of a distributed search ([`Engine::Timely`]).
    pub met: Peers,
    /// Receives progress reports ([`Engine::Levelwise`] only).
    pub watch: Observer,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            states: None,
            depth: None,
            memory: memory::allowance(),
            deadline: None,
            interrupted: Arc::default(),
            threads: 1,
            engine: Engine::default(),
            met: Peers::default(),
            watch: Observer::default(),
        }
    }
}

impl Limits {
    /// Says whether the user has interrupted, or the time is up.
    #[expect(clippy::disallowed_methods, reason = "a search ends at its deadline")]
    pub fn reached(&self) -> Option<Bound> {
        if self.interrupted.load(Relaxed) {
            return Some(Bound::Interruption);
        }
        let is_late = self.deadline.is_some_and(|deadline| Instant::now() >= deadline);
        is_late.then_some(Bound::Time)
    }

    /// Converts these limits into options for levelwise.
    pub fn options(&self, goals: u64, until: Until) -> Options {
        Options {
            threads: self.threads,
            limits: levelwise::Limits {
                depth: self.depth,
                states: self.states,
                memory: self.memory,
                deadline: self.deadline,
                interrupted: Arc::clone(&self.interrupted),
            },
            goals,
            until,
            ..Options::default()
        }
    }
}

type Callback = dyn Fn(&levelwise::Progress) + Send + Sync;

/// A progress callback, called whenever the engine checks its limits; none by default.
#[derive(Clone, Default)]
pub struct Observer(Option<Arc<Callback>>);

impl Observer {
    /// Wraps a callback, which runs on the searching thread.
    pub fn by(callback: impl Fn(&levelwise::Progress) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(callback)))
    }

    fn each(&self) -> impl FnMut(&levelwise::Progress) {
        move |progress| {
            if let Some(callback) = &self.0 {
                callback(progress);
            }
        }
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Observer(Some(..))" } else { "Observer(None)" })
    }
}

/// The spill and checkpoint files of a search; none by default. Ignored by stateright's checker.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// The folder to spill to when the memory limit is reached.
    pub spill: Option<PathBuf>,
    /// The checkpoint to write or resume from.
    pub kept: Option<CheckpointConfig>,
}

/// The checkpoint of a search, written at the end of each level.
#[derive(Clone, Debug)]
pub struct CheckpointConfig {
    /// Holds the checkpoint's files.
    pub folder: PathBuf,
    /// A checkpoint can be resumed only by a search with the same identity.
    pub identity: Identity,
    /// Whether to resume from the checkpoint instead of starting over.
    pub resume: bool,
}

impl Files {
    /// Runs a search with these spill and checkpoint files. Fails if the search cannot start.
    pub fn search<S: Space>(
        &self,
        space: &S,
        options: Options,
        watch: &Observer,
    ) -> Result<Outcome, ResumeError> {
        let spill = self.spill.as_ref().map(Spill::to);
        let checkpoint = self.kept.as_ref().map(CheckpointConfig::checkpoint);
        let options = Options { spill, checkpoint, ..options };
        if options.spill.is_some() || options.checkpoint.is_some() {
            options.check()?;
        }

        let each = &mut watch.each();
        match &self.kept {
            Some(kept) if kept.resume => levelwise::resume_with_progress(space, &options, each)
                .map_err(|error| kept.identity.explain(error)),
            _ => started(levelwise::search_with_progress(space, &options, each)),
        }
    }
}

/// Returns an error if a disk error stopped the search before its first state.
fn started(outcome: Outcome) -> Result<Outcome, ResumeError> {
    match outcome.disk {
        Some(error) if outcome.unique == 0 => Err(error.into()),
        _ => Ok(outcome),
    }
}

impl CheckpointConfig {
    /// Asks for a checkpoint after every level, since writing a level costs less than exploring it.
    fn checkpoint(&self) -> Checkpoint {
        let checkpoint = Checkpoint::to(&self.folder, self.identity.to_string());
        Checkpoint { levels: Some(1), time: None, ..checkpoint }
    }
}

/// A panic of the model.
#[derive(Clone, Debug, serde::Serialize, schemars::JsonSchema)]
#[schemars(deny_unknown_fields, rename = "Panicked")]
pub struct ModelPanic {
    /// The panic message.
    pub message: String,
    /// The path to the state being expanded, one sentence per step.
    pub path: Vec<String>,
}

/// Counts by action kind or guard name.
pub type Counts = std::collections::BTreeMap<&'static str, u64>;

/// What one search found.
#[derive(Clone, Debug)]
pub struct SearchResult {
    /// The shortest path to each goal that was hit. A witness's path ends with the step that shows
    /// the witness.
    pub paths: Vec<(Goal, Vec<Action>)>,
    /// Goals whose path is unknown because a worker was lost, each with the length of that path.
    pub unled: Vec<(Goal, usize)>,
    /// The goals that a symbolic search has hit. It looks for no path to a witness.
    pub reached: Vec<Goal>,
    /// Whether the search was symbolic. Its counts of levels and steps are then lower bounds.
    pub is_symbolic: bool,
    /// For each path that ends in a cycle, the number of steps before the cycle.
    pub rounds: Vec<(Goal, usize)>,
    /// Goals that an exhausted search leaves undecided, since they depend on states out of bounds.
    pub open: Vec<Goal>,
    /// The number of states reached through more failures than replication tolerates; see
    /// [`Partition::OUTSIDE_CLAIM`].
    pub outside_claim: u64,
    /// The number of states after each [exemption](Partition::exemptions), by its id. It is empty
    /// if the engine does not count them.
    pub exempt: Counts,
    /// How much was explored.
    pub figures: Statistics,
}

impl SearchResult {
    /// The path to a goal.
    pub fn path(&self, goal: Goal) -> Option<&Vec<Action>> {
        self.paths.iter().find(|(hit, _)| *hit == goal).map(|(_, path)| path)
    }

    /// Whether a state or a step has hit the goal.
    pub fn has_hit(&self, goal: Goal) -> bool {
        self.length(goal).is_some() || self.reached.contains(&goal)
    }

    /// The length of the path to a goal, even if the path itself is unknown.
    pub fn length(&self, goal: Goal) -> Option<usize> {
        let unled = self.unled.iter().find(|(hit, _)| *hit == goal);
        self.path(goal).map(Vec::len).or(unled.map(|(_, steps)| *steps))
    }
}

/// How much a search explored, and why it ended.
#[derive(Clone, Debug)]
pub struct Statistics {
    /// Distinct states.
    pub unique: u64,
    /// Generated states, duplicates included.
    pub generated: u64,
    /// The number of breadth-first levels. The initial state is level 1.
    pub depth: u64,
    /// Why the search ended early; `None` if the state space was exhausted.
    pub bound: Option<Bound>,
    /// States discovered but not expanded.
    pub left: Option<u64>,
    /// A panic of the model, which ended the search.
    pub panic: Option<ModelPanic>,
    /// How often each kind of action was taken, by [`Action::kind_index`].
    pub actions: Vec<u64>,
    /// How often each guard rejected a request or step; empty if the engine does not count this.
    pub refused: Vec<u64>,
    /// Hits and misses in the cache of the actors' reactions to events.
    pub memo: Option<MemoStats>,
    /// Memory taken for states, by the search's own count.
    pub bytes: Option<u64>,
    /// Bytes spilled to disk.
    pub spilled: u64,
    /// Levels restored from a checkpoint; 0 if the search was not resumed.
    pub resumed: u64,
    /// An I/O error of the spill or checkpoint files.
    pub disk: Option<String>,
    /// Why the workers of a distributed search did not finish.
    pub trouble: Option<String>,
}

impl Statistics {
    /// Collects the statistics of a levelwise search. `path` describes the path to a state, one
    /// sentence per step.
    pub fn of(outcome: &Outcome, path: impl Fn(Hit) -> Vec<String>) -> Self {
        let panic = outcome.panic.as_ref().map(|panic| ModelPanic {
            message: panic.message.clone(),
            path: panic.at.map_or_else(Vec::new, path),
        });
        Self {
            unique: outcome.unique,
            generated: outcome.counts.generated,
            depth: outcome.depth,
            bound: outcome.bound(),
            left: Some(outcome.verdict.left()),
            panic,
            actions: outcome.counts.kinds.clone(),
            refused: outcome.counts.refused.clone(),
            memo: (outcome.memo != MemoStats::default()).then_some(outcome.memo),
            bytes: Some(outcome.bytes),
            spilled: outcome.spilled,
            resumed: outcome.resumed,
            disk: outcome.disk.as_ref().map(ToString::to_string),
            trouble: None,
        }
    }
}

/// Explores every state or, given a goal, only searches for the shortest path to it.
pub fn search(system: &Arc<System>, goal: Option<Goal>, limits: &Limits) -> SearchResult {
    let found = search_with(system, goal, Checks::Safety, limits, &Files::default());
    found.expect("a search without files always starts")
}

/// Like [`search`], with a choice of checks and files. Fails if the search cannot start.
pub fn search_with(
    system: &Arc<System>,
    goal: Option<Goal>,
    checks: Checks,
    limits: &Limits,
    files: &Files,
) -> Result<SearchResult, ResumeError> {
    let target = match goal {
        Some(goal) => Target::One(goal),
        None => Target::All(checks),
    };
    search_for(system, (target, None), limits, files)
}

/// Runs a search on the engine that the limits name. `reductions` asks for a state space in which
/// the followers are interchangeable.
pub(crate) fn search_for(
    system: &Arc<System>,
    (target, reductions): (Target, Option<Reductions>),
    limits: &Limits,
    files: &Files,
) -> Result<SearchResult, ResumeError> {
    // Some properties have a number in the engine only once they are asked for.
    let system = &match target.goal() {
        Some(goal) => system.with_goal(goal),
        None => Arc::clone(system),
    };
    system.space().size_caches_for(limits.memory.unwrap_or(u64::MAX));
    let (goals, until) = target.mask(system);

    match limits.engine {
        // A progress property is checked on the whole state graph. Its edges are labelled by
        // channel, because fairness applies to each channel.
        Engine::Levelwise if target.needs_graph() => {
            let options = limits.options(goals, until);
            let channels = Channels::of(system.bounds.brokers);
            let channel_of = |action: &Action| channels.number(*action);
            let space = RelabeledActions::new(system.space(), channels.names(), channel_of);
            let (mut outcome, graph) =
                explore_graph_with_progress(&space, &options, &mut limits.watch.each());
            outcome.counts.kinds = channels.by_kind(&outcome.counts.kinds);
            Ok(with_progress(system, target.goal(), &outcome, &graph))
        }
        Engine::Stateright => Ok(by_stateright::search_for(system, target, limits)),
        Engine::Timely => Ok(across::search(system, target, limits)),
        Engine::Levelwise => {
            let options = limits.options(goals, until);
            // Use the most specific reduced space that applies, or else the system's own.
            // `Undecided::of` returns one only if crashes and power losses are the only failures,
            // among other conditions.
            let outcome = match (target, Undecided::of(system), reductions) {
                // This space does not expand the states after which the property cannot fail.
                (Target::One(Goal::Violate(Property::OneCopySuffices)), Some(space), _) => {
                    files.search(&space, options, &limits.watch)?
                }
                (.., Some(reductions)) => {
                    // This space tries elections in every order of the brokers. So it builds the
                    // paths itself, with the brokers renamed to suit the protocol's order.
                    let space = Reduced::new(system, reductions);
                    let outcome = files.search(&space, options, &limits.watch)?;
                    return Ok(result_of(system, &outcome, &|hit| space.path(&outcome, hit)));
                }
                _ => files.search(system.space(), options, &limits.watch)?,
            };
            Ok(result_of(system, &outcome, &|hit| path_to(system, &outcome, hit)))
        }
    }
}

/// Converts the engine's outcome.
///
/// `path_to` returns the path to a state or step at which a goal was found.
fn result_of(
    system: &System,
    outcome: &Outcome,
    path_to: &dyn Fn(Hit) -> Vec<Action>,
) -> SearchResult {
    let path = |(number, goal): (usize, Goal)| {
        let (_, first_hit) = outcome.goals[number];
        Some((goal, path_to(first_hit?)))
    };
    let describe = |hit| path_to(hit).iter().map(ToString::to_string).collect();
    SearchResult {
        paths: safety_goals(system).filter_map(path).collect(),
        unled: Vec::new(),
        reached: Vec::new(),
        is_symbolic: false,
        rounds: Vec::new(),
        open: Vec::new(),
        outside_claim: outcome.counts.tallies.get(Partition::OUTSIDE_CLAIM).copied().unwrap_or(0),
        exempt: exempt(&outcome.counts.tallies),
        figures: Statistics::of(outcome, describe),
    }
}

/// Picks the counts of exempted states out of the engine's tallies.
fn exempt(tallies: &[u64]) -> Counts {
    let count = |number: usize| tallies.get(number).copied().unwrap_or(0);
    Partition::exemptions().map(|(number, reason)| (reason.id(), count(number))).collect()
}

/// Adds the progress properties, evaluated on the state graph, to the result.
fn with_progress(
    system: &System,
    goal: Option<Goal>,
    outcome: &Outcome,
    graph: &Graph,
) -> SearchResult {
    let mut found = result_of(system, outcome, &|hit| path_to(system, outcome, hit));
    for lost in Goal::every_progress().filter(|lost| goal.is_none_or(|goal| goal == *lost)) {
        let Goal::Lose(progress) = lost else { continue };
        let kinds = Channels::of(system.bounds.brokers).of_kinds(progress.action_kinds());
        match check_progress(graph, progress, number(system, lost), kinds) {
            Answer::Holds => {}
            Answer::Violated((walk, stem)) => {
                if let Some(stem) = stem {
                    found.rounds.push((lost, stem));
                }
                let path = walk.replay(system.space());
                let path = path.expect("a step is a function of state and action");
                found.paths.push((lost, path.into_actions()));
            }
            Answer::Open(_) => found.open.push(lost),
        }
    }
    found
}

/// Finds a counterexample to a progress property. For `Requirement::Possible`, that is the shortest
/// path to a state from which the target is unreachable. For `Requirement::Fair`, it is a path to a
/// terminal state or into a fair cycle. A cycle is returned with the number of steps before it.
fn check_progress(
    graph: &Graph,
    progress: Progress,
    goal: usize,
    kinds: Kinds,
) -> Answer<(Walk, Option<usize>)> {
    match progress.requirement() {
        Requirement::Possible => {
            graph.can_reach(goal, Some(&kinds)).map(|stuck| (graph.path_to(stuck.first), None))
        }
        Requirement::Fair => {
            graph.always_eventually(goal, &Fairness::changing(kinds)).map(|lasso| {
                let has_cycle = !lasso.cycle().is_empty();
                (lasso.walk, has_cycle.then_some(lasso.stem))
            })
        }
    }
}

fn path_to(system: &System, outcome: &Outcome, hit: Hit) -> Vec<Action> {
    let path = outcome.path(system.space(), hit);
    path.expect("a step is a function of state and action").into_actions()
}

/// Numbers the *channels*: the combinations of an action kind and a pair of nodes. Fairness applies
/// to each channel, so that a leader cannot serve one follower forever and starve another.
#[derive(Clone, Copy, Debug)]
struct Channels {
    /// The number of nodes: the brokers and the controller.
    nodes: usize,
}

impl Channels {
    fn of(brokers: Node) -> Self {
        Self { nodes: usize::from(brokers) + 1 }
    }

    fn pairs(self) -> usize {
        self.nodes * self.nodes
    }

    /// The index of an action's channel.
    fn number(self, action: Action) -> usize {
        let [one, other] = action.nodes().unwrap_or_default().map(usize::from);
        action.kind_index() * self.pairs() + one * self.nodes + other
    }

    fn names(self) -> Vec<String> {
        let pairs = (0..self.pairs()).map(|pair| (pair / self.nodes, pair % self.nodes));
        let named = |kind| pairs.clone().map(move |(one, other)| format!("{kind} {one} {other}"));
        ActionKind::NAMES.iter().flat_map(named).collect()
    }

    /// Every channel of these action kinds.
    fn of_kinds(self, kinds: &[&str]) -> Kinds {
        let channels = 0..ActionKind::NAMES.len() * self.pairs();
        channels
            .filter(|number| kinds.contains(&ActionKind::NAMES[number / self.pairs()]))
            .collect()
    }

    /// Sums counts per channel into counts per action kind.
    fn by_kind(self, counts: &[u64]) -> Vec<u64> {
        counts.chunks(self.pairs()).map(|of_kind| of_kind.iter().sum()).collect()
    }
}
