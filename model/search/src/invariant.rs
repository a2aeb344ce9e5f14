//! The search for invariants that a user states.
//!
//! Most reductions know what the built-in properties read, and erase the rest. So these invariants
//! have a search of their own, which stores single states, renames no broker, and caches a verdict
//! only for equal nodes and an equal history.

use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use klog_model::rules::Asked;
use klog_trace::property::Kind;
use klog_trace::{Action, ActionKind};
use levelwise::{ResumeError, Until};

use crate::job::{AUDIT_SEED, Job, subject};
use crate::report::{Outcome, Report, Row};
use crate::system::state::StateView;
use crate::system::{Partition, System};
use crate::{Files, Limits, Statistics, exempt, path_to};

/// A condition on the brokers, the controller and the history.
pub trait Invariant: fmt::Debug + Send + Sync {
    /// The id of its row in a report.
    fn id(&self) -> &'static str;

    /// Its text, for the report.
    fn expression(&self) -> String;

    /// Whether it must be checked on every step, and not only in every state.
    fn reads_previous(&self) -> bool;

    /// Whether the history must keep [`klog_trace::Ghost::acknowledged`].
    fn reads_acknowledged(&self) -> bool;

    /// `before` is `None` for a state on its own, as if a step had changed nothing.
    fn holds<'b, 'a>(&self, before: Option<&StateView<'b, 'a>>, now: &StateView<'b, 'a>) -> bool;
}

/// The most invariants of one search. The engine has 64 goals, of which some are tallies.
pub const MAX_INVARIANTS: usize = u64::BITS as usize - Partition::TALLIES;

/// Searches the job's protocol and scope for these invariants alone, until all are violated.
///
/// The caller must choose an interleaving and a value of [`Job::symmetry`] that hide nothing which
/// the invariants read. An audit uses another fingerprint seed, and memoizes nothing.
#[expect(clippy::disallowed_methods, reason = "it measures how long a run takes")]
pub fn run(
    job: &Job,
    invariants: &[Arc<dyn Invariant>],
    limits: &Limits,
    files: &Files,
    is_audit: bool,
) -> Result<Report, ResumeError> {
    let started = Instant::now();
    let asked = Arc::new(Asked::default());
    let system = system(job, &asked, is_audit).checking(invariants);
    system.space().size_caches_for(limits.memory.unwrap_or(u64::MAX));
    // Setting up the system asks some rules, which is no part of the search.
    asked.clear();

    // No step leads to the initial state, so the engine would not check it against `old`.
    let initial = system.initial();
    let holds_at_first = |invariant: &dyn Invariant| invariant.holds(None, &system.view(&initial));
    let numbered = || (Partition::TALLIES..).zip(invariants.iter().map(Arc::as_ref));
    let open = numbered().filter(|(_, invariant)| holds_at_first(*invariant));
    let goals = open.map(|(number, _)| number).chain(0..Partition::TALLIES);

    let options = limits.options(goals.map(|number| 1 << number).sum(), Until::AllHit);
    let outcome = files.search(system.space(), options, &limits.watch)?;

    let mut rows = Vec::new();
    for (number, invariant) in numbered() {
        let (_, hit) = outcome.goals[number];
        let path = hit.map(|hit| path_to(&system, &outcome, hit));
        let path = if holds_at_first(invariant) { path } else { Some(Vec::new()) };
        rows.push(row(invariant, path, outcome.bound().is_none()));
    }

    let figures = Statistics::of(&outcome, |hit| sentences(&path_to(&system, &outcome, hit)));
    let counter_names = (ActionKind::NAMES, &Partition::guard_names()[..]);
    let tallies = &outcome.counts.tallies;
    Ok(Report {
        symmetry: job.symmetry,
        asked: asked.names(),
        outside_claim: tallies.get(Partition::OUTSIDE_CLAIM).copied().unwrap_or(0),
        exempt: exempt(tallies),
        ..Report::new(subject(job), figures, counter_names, rows, started)
    })
}

fn system(job: &Job, asked: &Arc<Asked>, is_audit: bool) -> System {
    let is_changed = !job.protocol.added().is_empty();
    let protocol = if is_changed { job.protocol.noting(asked) } else { job.protocol.clone() };

    let new_system = if job.symmetry { System::up_to_symmetry } else { System::with_seed };
    if is_audit {
        return new_system(protocol, job.scope(), AUDIT_SEED).without_step_memo();
    }
    new_system(protocol, job.scope(), 0)
}

fn row(invariant: &dyn Invariant, path: Option<Vec<Action>>, is_exhausted: bool) -> Row {
    Row {
        id: invariant.id(),
        kind: Kind::Always,
        expression: Some(invariant.expression()),
        result: Outcome::of(Kind::Always, path.is_some(), is_exhausted),
        expected: None,
        expected_steps: None,
        steps: path.as_ref().map(Vec::len),
        round_from: None,
        trace: None,
        told: path.as_deref().map(sentences),
        path,
    }
}

fn sentences(path: &[Action]) -> Vec<String> {
    path.iter().map(ToString::to_string).collect()
}
