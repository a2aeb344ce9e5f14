//! The search as a timely dataflow, in one process or across several machines.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use klog_trace::Action;
use levelwise::{MemoStats, Until, replay};
use levelwise_timely::{Cluster, Outcome, Portable, SearchOptions};

use super::{Limits, ModelPanic, SearchResult, Statistics, Target, safety_goals};
use crate::system::{Partition, System};

/// The connected processes of one distributed search; none by default.
#[derive(Clone, Default)]
pub struct Peers(Arc<Mutex<Option<Cluster>>>);

impl Peers {
    /// Uses a cluster that is already connected.
    pub fn with(cluster: Cluster) -> Self {
        Self(Arc::new(Mutex::new(Some(cluster))))
    }

    /// Returns the connected cluster on the first call. On later calls, or if there is none,
    /// returns a cluster of local workers.
    fn take_cluster(&self, workers: usize) -> Cluster {
        let connected = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        connected.unwrap_or_else(|| Cluster::local(workers))
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Peers")
    }
}

/// Searches a space for these goals, and verifies each path by replaying it.
pub fn of_space<S>(space: &Arc<S>, goals: u64, until: Until, limits: &Limits) -> Outcome
where
    S: Portable,
{
    let engine_limits = limits.options(goals, until).limits;
    let options = SearchOptions { goals, until, limits: engine_limits };
    let outcome =
        levelwise_timely::search(space, limits.met.take_cluster(limits.threads), &options);
    outcome.verify(&**space).expect("the model is deterministic");
    outcome
}

impl Statistics {
    /// Collects the statistics of a dataflow search. The callback `path` turns a list of action
    /// indices into one sentence per step.
    pub fn across(outcome: &Outcome, path: impl Fn(&[u16]) -> Vec<String>) -> Self {
        let panic = outcome.panic.as_ref().map(|panic| ModelPanic {
            message: panic.message.clone(),
            path: panic.ordinals.as_deref().map_or_else(Vec::new, path),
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
            spilled: 0,
            resumed: 0,
            disk: None,
            trouble: outcome.trouble.as_ref().map(ToString::to_string),
        }
    }
}

/// Searches a system with the dataflow engine, and converts the outcome.
pub(super) fn search(system: &System, target: Target, limits: &Limits) -> SearchResult {
    let (goals, until) = target.mask(system);
    let space = system.shared_space();
    let outcome = of_space(&space, goals, until, limits);
    let path = |ordinals: &[u16]| -> Vec<Action> {
        let path = replay(&*space, ordinals);
        path.expect("a step is a function of state and action").into_actions()
    };
    let describe = |ordinals: &[u16]| path(ordinals).iter().map(ToString::to_string).collect();

    let mut paths = Vec::new();
    let mut without_path = Vec::new();
    // The engine reports each goal by its number, with the first hit if there was one. Progress
    // properties are left out, because they need the whole state graph.
    for (number, goal) in safety_goals(system) {
        let (_, Some(hit)) = &outcome.goals[number] else { continue };
        match &hit.ordinals {
            Some(ordinals) => paths.push((goal, path(ordinals))),
            // A worker that knew a part of the path was lost, so only its length is known.
            None => without_path.push((goal, hit.steps)),
        }
    }

    // The engine has also counted the states that follow more failures than replication tolerates,
    // and (for `exempt`) those in which a property has excused the loss of a record.
    let tally = outcome.counts.tallies.get(Partition::OUTSIDE_CLAIM);
    SearchResult {
        paths,
        // The goals without a path. The next four fields serve only the symbolic search and the
        // checks of progress.
        unled: without_path,
        reached: Vec::new(),
        is_symbolic: false,
        rounds: Vec::new(),
        open: Vec::new(),
        outside_claim: tally.copied().unwrap_or(0),
        exempt: super::exempt(&outcome.counts.tallies),
        figures: Statistics::across(&outcome, describe),
    }
}
