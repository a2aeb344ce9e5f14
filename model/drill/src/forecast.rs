//! Tries one list of operations under a protocol, with every order of messages, every order of
//! expiries, and every timing of checkpoints.
//!
//! The forecast tracks the set of all moments that are possible. Usually the brokers come to rest
//! before the next operation. If an operation is *hurried*, the next one follows at once on its
//! *cue*: a new acknowledgement, or the pause or kill itself.

use std::collections::BTreeSet;

use klog_model::Protocol;
use serde::Serialize;

use crate::cluster::{Backlog, Cluster, Moment, Restless, Timers, system};
use crate::drill::{Drill, Promise, Situation};
use crate::operation::{Operation, recovery};

/// What the model says that a drill does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Prediction {
    Kept,
    Lost,
    /// The result depends on a race.
    Either,
    /// The cluster does not reach the drill's situation, or never takes a write again.
    NotSetUp,
}

/// Predicts the result of a drill on a system with these rules.
pub fn predict(drill: &Drill, protocol: &Protocol) -> Prediction {
    let is_on_course = |index: usize, actual: &Situation| {
        let step = &drill.steps[index];
        step.then.iter().chain(&step.or).any(|expected| expected.allows(actual))
    };
    let at_once: Vec<bool> = drill.steps.iter().map(|step| step.at_once).collect();
    let script = Script { operations: &drill.operations(), at_once: &at_once };
    let forecast = follow(protocol, Backlog::of(protocol), script, &drill.recovery(), is_on_course);

    let endings = forecast.map_or_default(|forecast| forecast.endings);
    let predictions = endings.into_iter().map(|ending| match ending {
        Ending::Kept => Prediction::Kept,
        Ending::Lost(_) => Prediction::Lost,
        Ending::Unavailable => Prediction::NotSetUp,
    });
    let combine = |one, other| if one == other { one } else { Prediction::Either };
    predictions.reduce(combine).unwrap_or(Prediction::NotSetUp)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    Kept,
    Lost(Promise),
    /// With every broker back, a write is not acknowledged.
    Unavailable,
}

#[derive(Clone, Copy)]
pub(crate) struct Script<'a> {
    pub operations: &'a [Operation],
    /// For each operation, whether it follows the one before it at once.
    pub at_once: &'a [bool],
}

#[derive(Debug)]
pub(crate) struct Forecast {
    /// What the operator can see after each operation.
    pub situations: Vec<BTreeSet<Situation>>,
    pub endings: BTreeSet<Ending>,
}

impl Forecast {
    pub fn of(protocol: &Protocol, backlog: Backlog, script: Script<'_>) -> Result<Self, Restless> {
        follow(protocol, backlog, script, &recovery(script.operations, &[]), |_, _| true)
    }

    pub fn always_ends(&self, ending: Ending) -> bool {
        self.endings.iter().eq([&ending])
    }
}

/// Writes record 1, takes the operations, brings every broker back, and writes a last record. A run
/// is given up after an operation that leaves it off course.
fn follow(
    protocol: &Protocol,
    backlog: Backlog,
    Script { operations, at_once }: Script<'_>,
    recovery: &[Operation],
    is_on_course: impl Fn(usize, &Situation) -> bool,
) -> Result<Forecast, Restless> {
    let system = system(protocol);
    let mut cluster = Cluster::new(&system, backlog);
    let after_first_write = [operations, recovery, &[Operation::Write]].concat();
    let start = BTreeSet::from([cluster.moment()]);
    let is_hurried = false;
    let mut moments =
        advance(&mut cluster, &start, Operation::Write, &after_first_write, is_hurried)?;

    let mut situations = vec![BTreeSet::new(); operations.len()];
    for (index, operation) in after_first_write.iter().enumerate() {
        let later = &after_first_write[index + 1..];
        let is_hurried = at_once.get(index + 1) == Some(&true);
        moments = advance(&mut cluster, &moments, *operation, later, is_hurried)?;
        // The recovery and the last write have no situations to note.
        let Some(seen) = situations.get_mut(index) else { continue };
        moments.retain(|moment| {
            cluster.go_to(moment);
            seen.insert(cluster.situation());
            is_on_course(index, &cluster.situation())
        });
    }

    let ending = |moment: &Moment| {
        cluster.go_to(moment);
        if !cluster.is_last_write_acknowledged() {
            return Ending::Unavailable;
        }
        match cluster.broken_promise() {
            Some(promise) => Ending::Lost(promise),
            None => Ending::Kept,
        }
    };
    Ok(Forecast { situations, endings: moments.iter().map(ending).collect() })
}

/// Returns the states in which the operation after this one can find the cluster.
///
/// `moments` are the states before `operation`, and `later` are the operations that follow it.
/// `is_hurried` says that the next one comes at once on its cue. A run without a cue comes to rest
/// all the same.
fn advance(
    cluster: &mut Cluster<'_>,
    moments: &BTreeSet<Moment>,
    operation: Operation,
    later: &[Operation],
    is_hurried: bool,
) -> Result<BTreeSet<Moment>, Restless> {
    // Carry out the operation in each possible state.
    let mut operated = BTreeSet::new();
    // The fewest records that were acknowledged before this operation.
    let mut acknowledged = usize::MAX;
    for moment in moments {
        cluster.go_to(moment);
        acknowledged = acknowledged.min(cluster.acknowledged_records().count());
        cluster.operate(operation);
        operated.insert(cluster.moment());
    }

    // Whether the cue for a hurried next step has come: a new acknowledgement, or this operation
    // itself if it is a pause or a kill.
    let is_cue = |cluster: &Cluster<'_>| {
        let is_news = cluster.acknowledged_records().count() > acknowledged;
        is_hurried && (is_news || operation.silences())
    };

    // A broker that starts before the next wait may be back within its old session.
    let before_wait =
        [&operation].into_iter().chain(later).take_while(|next| **next != Operation::Wait);
    let starts = before_wait.filter(|next| matches!(next, Operation::Start(_)));
    let restarts = starts.filter_map(|start| start.broker()).collect();
    // Timers say what may happen by itself meanwhile. The sessions of paused brokers expire only
    // after a `Wait`.
    let timers = Timers { restarts, ..Timers::after(operation) };

    // First case: the next step comes at any moment after the cue, but before any checkpoint.
    // `passages` returns every state that the brokers can pass through, in any order of messages.
    let mut next = BTreeSet::new();
    if is_hurried {
        next = cluster.passages(operated.clone(), timers)?;
        next.retain(|moment| {
            cluster.go_to(moment);
            is_cue(cluster)
        });
    }

    // Second case: there is no cue, and the next operation finds the brokers at rest. They may
    // write checkpoints meanwhile, which matters only for a broker that is killed later.
    let kills = later.iter().filter(|next| matches!(next, Operation::Kill(_)));
    let checkpoints = kills.filter_map(|kill| kill.broker()).collect();
    let timers = Timers { checkpoints, ..timers };
    for moment in cluster.passages(operated, timers)? {
        cluster.go_to(&moment);
        // Only states in which nothing but fetches, expiries and elections is left are run to rest.
        // Every run passes through one.
        if !cluster.may_be_at_rest() {
            continue;
        }
        cluster.settle(timers.sessions)?;
        if !is_cue(cluster) {
            next.insert(cluster.moment());
        }
    }
    Ok(next)
}
