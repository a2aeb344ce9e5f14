//! One search of a plan.

use std::sync::Once;

use klog_search::job::Method;
use klog_search::report::{Job, Report, run, run_twice};
use klog_search::{Files, Goal, Limits};
use klog_trace::property::{Kind, Property};
use levelwise::ResumeError;

use crate::invariants::SearchOptions;
use crate::{Listener, Plan, abort, large_bounds};

/// A search that has lost a committed record ends at this many states. A smaller one finishes, and
/// so names every violation.
const STATES_AFTER_A_LOSS: u64 = 200_000;

/// After another violation a search goes on to this many states, because a loss explains more.
const STATES_AFTER_A_VIOLATION: u64 = 2_000_000;

pub(super) struct Searcher<'a> {
    pub plan: &'a Plan<'a>,
    pub files: Files,
    pub listener: &'a dyn Listener,
    warned: Once,
}

impl<'a> Searcher<'a> {
    pub fn new(plan: &'a Plan<'a>, files: Files, listener: &'a dyn Listener) -> Self {
        Self { plan, files, listener, warned: Once::new() }
    }

    /// Checks the user's invariants and the built-in properties.
    pub fn search(&self, job: &Job, limits: &Limits) -> Result<Report, ResumeError> {
        let options = SearchOptions {
            files: &self.files,
            audits: self.plan.options.audits,
            ends_early: self.ends_early(),
        };
        let built_in = |job: &Job, limits: &Limits| self.search_built_in(job, limits);
        self.plan.selection.invariants.search(job, limits, options, &built_in)
    }

    /// This may end early: after a violation, or if the state space is infinite. For large bounds
    /// it tries random walks first.
    fn search_built_in(&self, job: &Job, limits: &Limits) -> Result<Report, ResumeError> {
        // A sweep may ask for sets, unless the user has chosen the method.
        let method = match (self.plan.jobs[0].method, job.method) {
            (Method::Automatic, Method::Symbolic) => Method::Symbolic,
            (chosen, _) => chosen,
        };
        let limits_after = if self.ends_early() { limits_after_a_violation() } else { Vec::new() };
        let job = Job { method, limits_after, ..job.clone() };

        let unless_endless = |job: &Job, limits: &Limits| {
            abort::cut_short(job, limits, &|limits| self.to_the_end(job, limits))
        };
        let warn = || {
            if let Some(advice) = large_bounds::warning(&job.scope()) {
                self.warned.call_once(|| self.listener.warns(&advice));
            }
        };
        large_bounds::search(&job, limits, &self.files, &unless_endless, &warn)
    }

    /// The engine's plain search.
    pub fn to_the_end(&self, job: &Job, limits: &Limits) -> Result<Report, ResumeError> {
        let run = if self.plan.options.audits { run_twice } else { run };
        run(job, limits, &self.files)
    }

    fn ends_early(&self) -> bool {
        !self.plan.options.finds_every_violation && !self.plan.options.audits
    }
}

fn limits_after_a_violation() -> Vec<(Goal, u64)> {
    let limit = |property| match property {
        Property::CommittedSurvives => STATES_AFTER_A_LOSS,
        _ => STATES_AFTER_A_VIOLATION,
    };
    let invariants = Property::ALL.iter().filter(|property| property.kind() == Kind::Always);
    invariants.map(|&property| (Goal::Violate(property), limit(property))).collect()
}
