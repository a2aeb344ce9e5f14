//! Converts a panic in the model into an error message if the user's rule caused it. A rule can do
//! so by making the state space infinite, or by returning an impossible value.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::panic::{self, AssertUnwindSafe};
use std::sync::OnceLock;

use klog_model::Protocol;
use klog_model::epoch::OVERFLOW;
use klog_search::report::{Cutoff, Job, Report};
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::system::state::StateExt as _;
use klog_search::{DISAGREEMENT, Limits, ModelPanic};
use klog_trace::Action;
use klog_trace::bounds::Budget;
use levelwise::{ResumeError, panic_message};

use crate::rule;

pub const ENDLESS: &str = "the search would be endless: under these rules an epoch grows without \
                           bound; `check run` searches a part with --max-depth or --max-states";

/// How many states [`is_endless`] expands.
const PROBED_STATES: usize = 10_000;

/// The number of states to search for a violation if the state space is infinite.
const ENDLESS_STATES: u64 = 200_000;

/// The first error message of this process. It is saved here because a worker's panic reaches the
/// main thread with a different message.
static FIRST: OnceLock<String> = OnceLock::new();

/// Why the model could not take a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abort {
    /// An epoch has no successor. The search is bounded, and what it has found is valid.
    EpochOverflow,
    /// A one-line rule gave a result that its rule cannot have.
    InvalidResult,
    /// An assertion of the model failed.
    Assertion,
    /// The explicit and the symbolic engine differ, for which no rule is to blame.
    Disagreement,
}

impl Abort {
    /// Decodes a panic's message. The engines' released results carry nothing else from a worker,
    /// which may be another process.
    pub fn of(message: &str) -> Self {
        match message {
            OVERFLOW => Self::EpochOverflow,
            _ if message.starts_with(rule::FAILED) => Self::InvalidResult,
            _ if message.starts_with(DISAGREEMENT) => Self::Disagreement,
            _ => Self::Assertion,
        }
    }
}

/// Returns the error message for a panic, or `None` if the panic is an internal bug.
pub fn sentence(message: &str) -> Option<String> {
    match Abort::of(message) {
        Abort::EpochOverflow => Some(ENDLESS.to_owned()),
        Abort::InvalidResult => Some(message.to_owned()),
        Abort::Assertion if rule::any_was_used() => Some(format!(
            "the model cannot continue under a rule of your own ({}); keep its offsets within the \
             log, and report this if they are",
            message.replace('\n', " ")
        )),
        Abort::Assertion | Abort::Disagreement => None,
    }
}

/// Runs a command, and silences the panics that [`sentence`] attributes to a user's rule or to an
/// epoch overflow. If such a panic aborts the command, returns its error message.
pub fn guard<T>(command: impl FnOnce() -> T) -> Result<T, Option<&'static str>> {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let message = panic_message(panic.payload());
        match sentence(&message) {
            Some(sentence) => drop(FIRST.set(sentence)),
            // This is the main thread's echo of a worker's panic.
            None if FIRST.get().is_some() && message.contains("panicked") => {}
            None => previous(panic),
        }
    }));
    panic::catch_unwind(AssertUnwindSafe(command)).map_err(|_| FIRST.get().map(String::as_str))
}

/// Whether a short search can make an epoch overflow, which indicates an infinite state space. The
/// search prefers high partition epochs, because a breadth-first search could run out of memory
/// first. `false` does not prove that the state space is finite.
pub fn is_endless(protocol: &Protocol, scope: &Scope) -> bool {
    if protocol.own.is_empty() && !protocol.faults.iter().any(|fault| fault.info().is_unbounded) {
        return false;
    }

    // Some infinite loops occur only if brokers stop applying metadata, and others only if brokers
    // keep applying it, so try both.
    let stops_early = 3;
    let never_stops = u8::MAX;
    [stops_early, never_stops].into_iter().any(|applies_until| {
        let ended = panic::catch_unwind(AssertUnwindSafe(|| climb(protocol, scope, applies_until)));
        ended.is_err_and(|panic| Abort::of(&panic_message(panic.as_ref())) == Abort::EpochOverflow)
    })
}

/// A state that [`climb`] has yet to expand. The greatest is expanded first, by the order of the
/// fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The failures and produces on the path. Few are preferred: both are bounded, so an infinite
    /// loop contains neither.
    spent: Reverse<u32>,
    partition_epoch: u8,
    /// The length of `row`. A small state is preferred.
    size: Reverse<usize>,
    row: Vec<u32>,
}

/// Searches towards high partition epochs, and panics as the model does if an epoch overflows.
/// Brokers apply no metadata once the partition epoch is above `applies_until`.
fn climb(protocol: &Protocol, scope: &Scope, applies_until: u8) {
    let system = System::new(protocol.clone(), scope.clone());
    let mut seen = BTreeSet::new();
    let mut queue = BinaryHeap::from([Candidate {
        spent: Reverse(0),
        partition_epoch: 0,
        size: Reverse(0),
        row: system.initial().row(),
    }]);

    for _ in 0..PROBED_STATES {
        let Some(Candidate { spent: Reverse(spent), row, .. }) = queue.pop() else { break };
        let state = system.state(&row);
        let mut actions = Vec::new();
        system.enabled(&state, &mut actions);
        if state.controller().image.partition_epoch > applies_until {
            actions.retain(|action| !matches!(action, Action::ApplyMetadata { .. }));
        }

        for action in actions {
            // The field `row` is the next state. `admits` says that it is within the model's
            // bounds.
            let next = system.step(&state, action).row;
            let epoch = next.controller().image.partition_epoch;
            let row = next.row();
            if system.admits(&row) && seen.insert(system.space().fingerprint(&row)) {
                let is_bounded =
                    Budget::spent_by(action).is_some() || matches!(action, Action::Produce { .. });
                let spent: u32 = if is_bounded { spent + 1 } else { spent };
                queue.push(Candidate {
                    spent: Reverse(spent),
                    partition_epoch: epoch,
                    size: Reverse(row.len()),
                    row,
                });
            }
        }
    }
}

/// Runs a search. If the search has no limit and [`is_endless`] finds the state space infinite,
/// stops early and reports the epoch overflow that would eventually occur.
pub fn cut_short(
    job: &Job,
    limits: &Limits,
    search: &dyn Fn(&Limits) -> Result<Report, ResumeError>,
) -> Result<Report, ResumeError> {
    let is_limited = limits.states.is_some() || limits.depth.is_some() || limits.deadline.is_some();
    // Symmetry reduction renumbers partition epochs, so the reduced state space may be finite even
    // if those epochs grow without bound.
    if is_limited || job.symmetry || !is_endless(&job.protocol, &job.scope()) {
        return search(limits);
    }

    let mut report = search(&Limits { states: Some(ENDLESS_STATES), ..limits.clone() })?;
    if report.bounded_by == Some(Cutoff::States) {
        report.panic = Some(ModelPanic { message: OVERFLOW.to_owned(), path: Vec::new() });
    }
    Ok(report)
}

/// Marks each search that a rule has aborted as bounded. Returns its index and the error message.
pub fn take_all(runs: &mut [Report]) -> Vec<(usize, String)> {
    let take = |(index, run): (usize, &mut Report)| {
        let sentence = sentence(&run.panic.as_ref()?.message)?;
        run.panic = None;
        run.bounded_by = Some(Cutoff::Rules);
        Some((index, sentence))
    };
    runs.iter_mut().enumerate().filter_map(take).collect()
}
