//! Searches a small scenario within a larger cluster.
//!
//! A rule may act only with many brokers, although two or three are enough to play the failures
//! that make it lose a record. The others are *bystanders*: they never fail, and they fetch and
//! read metadata before anything else happens. So they add few states.
//!
//! That leaves out orders of steps. Each path is real, but a stall in this space need not be one.

use klog_model::rules::Knowledge;
use klog_trace::Action;
use klog_trace::action::Node;
use klog_trace::assignment::BrokerSet;
use levelwise::system::Actors;
use levelwise::{Edits, Goal, Sink, Space};

use crate::failure::Failure;
use crate::system::state::StateExt as _;
use crate::system::{Partition, System};
use crate::{Checks, Limits, SearchResult, Target, result_of};

/// Checks the invariants, or only one, in the runs in which all but this many brokers stand by.
pub fn search_among(
    system: &System,
    players: Node,
    only: Option<crate::Goal>,
    limits: &Limits,
) -> SearchResult {
    let space = WithBystanders { space: system.space(), bystanders: bystanders(system, players) };
    let (goals, until) = only.map_or(Target::All(Checks::Safety), Target::One).mask(system);
    let options = limits.options(goals, until);
    let outcome = levelwise::search_with_progress(&space, &options, &mut limits.watch.each());

    let path_to = |hit| outcome.path(&space, hit).expect("a step is a function of the state");
    result_of(system, &outcome, &|hit| path_to(hit).into_actions())
}

/// The leader and the spare brokers play, and then the brokers that an election prefers. For a rule
/// that reads ids, the highest play instead, since a smaller cluster has the others.
fn bystanders(system: &System, players: Node) -> Vec<Node> {
    let start = system.initial();
    let image = &start.controller().image;
    let mut brokers: Vec<Node> = (1..=system.bounds.brokers).collect();
    if system.protocol.rules().reads(Knowledge::Id) {
        brokers.reverse();
    }
    brokers.sort_by_key(|n| (image.leader != Some(*n), image.is_replica(*n)));
    brokers.split_off(players.into())
}

struct WithBystanders<'a> {
    space: &'a Actors<Partition>,
    bystanders: Vec<Node>,
}

impl WithBystanders<'_> {
    fn is_prompt(&self, action: Action) -> bool {
        match action {
            Action::ApplyMetadata { broker, .. }
            | Action::DeliverFetch { from: broker, .. }
            | Action::DeliverFetchAnswer { to: broker, .. }
            | Action::Truncate { broker } => self.bystanders.contains(&broker),
            _ => false,
        }
    }

    fn disturbs(&self, action: Action) -> bool {
        match action {
            Action::Send { .. } | Action::Reassign { to: BrokerSet::EMPTY } => false,
            Action::Reassign { to } => {
                self.bystanders.iter().any(|n| to.nodes().all(|kept| kept != *n))
            }
            _ => {
                let mut named = action.nodes().into_iter().flatten();
                Failure::of(action).is_some() && named.any(|n| self.bystanders.contains(&n))
            }
        }
    }
}

impl Space for WithBystanders<'_> {
    type Action = Action;
    type Worker = <Actors<Partition> as Space>::Worker;

    fn initial(&self, worker: &mut Self::Worker, sink: &mut impl Sink<Action>) {
        self.space.initial(worker, sink);
    }

    fn visit(&self, worker: &mut Self::Worker, row: &[u32], sink: &mut impl Sink<Action>) {
        // Take the first step of a bystander that changes the state.
        let mut has_moved = false;
        let mut is_first =
            |action| self.is_prompt(action) && !std::mem::replace(&mut has_moved, true);
        self.space.visit(worker, row, &mut Only { sink, passes: &mut is_first, judges: true });

        if !has_moved && sink.expands() {
            let passes = &mut |action| !self.disturbs(action);
            self.space.visit(worker, row, &mut Only { sink, passes, judges: false });
        }
    }

    fn worker(&self) -> Self::Worker {
        self.space.worker()
    }

    fn seed(&self) -> u64 {
        self.space.seed()
    }

    fn kinds(&self) -> Vec<String> {
        self.space.kinds()
    }

    fn goals(&self) -> Vec<Goal> {
        self.space.goals()
    }

    fn limit_after(&self, goal: usize) -> Option<u64> {
        self.space.limit_after(goal)
    }

    fn bytes(&self) -> u64 {
        self.space.bytes()
    }
}

/// Passes on some of the steps that change the state. Only witnesses are hit by steps, so it drops
/// those hits.
struct Only<'a, S, F> {
    sink: &'a mut S,
    passes: &'a mut F,
    /// Whether it asks for the goals that the visited state hits.
    judges: bool,
}

impl<S: Sink<Action>, F: FnMut(Action) -> bool> Sink<Action> for Only<'_, S, F> {
    fn open(&self) -> u64 {
        if self.judges { self.sink.open() } else { 0 }
    }

    fn expands(&self) -> bool {
        self.sink.expands()
    }

    fn hit(&mut self, goal: usize) {
        self.sink.hit(goal);
    }

    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        self.sink.start(fingerprint, row);
    }

    fn step(
        &mut self,
        kind: usize,
        fingerprint: u64,
        row: &[u32],
        action: impl FnOnce() -> Action,
    ) {
        let action = action();
        if (self.passes)(action) {
            self.sink.step(kind, fingerprint, row, || action);
        }
    }

    fn edited(
        &mut self,
        kind: usize,
        fingerprint: u64,
        edited: (&[u32], impl FnOnce(&mut Edits<'_>)),
        action: impl FnOnce() -> Action,
    ) {
        let action = action();
        if (self.passes)(action) {
            self.sink.edited(kind, fingerprint, edited, || action);
        }
    }

    fn stays(&mut self, _: usize, _: impl FnOnce() -> Action) {}

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> Action) {}
}
