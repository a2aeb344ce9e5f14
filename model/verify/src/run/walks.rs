//! Random walks in place of a search.

use klog_model::{FULL_KLOG, KLOG, Protocol};
use klog_search::report::{Job, Report, walks};
use klog_search::system::scope::Scope;
use klog_search::walks::{SOME_WRONG_DISKS, Sizes, USUAL_COUNT, Walks};
use klog_search::{Goal, Limits};
use klog_trace::bounds::Elr;
use klog_trace::property::Property;
use klog_trace::usage::spelled;

use crate::rule::difference;
use crate::{Listener, Plan, Question, names, sweep, vacuity};

impl Plan<'_> {
    /// Walks within the jobs' bounds or, if the user names no failure, in clusters of any size.
    pub(super) fn walk(&self, limits: &Limits, listener: &dyn Listener) -> Result<Report, String> {
        let Self { question, options, jobs, .. } = self;
        let job = &jobs[0];
        let allows_any_failure = !question.names_failures();
        let seed = options.seed;
        // With a time limit, the walks go on until the time is up.
        let usual_count = if limits.deadline.is_some() { u64::MAX } else { USUAL_COUNT };

        // `draw` picks random cluster sizes and budgets, and the closure applies the flags to each.
        let resize = |bounds| question.bounds.apply(bounds);
        let mut scopes = if allows_any_failure {
            Sizes::ANY.draw(seed, &resize, &wrong_disks(question, job))
        } else {
            jobs.iter().map(Job::scope).collect()
        };
        for scope in &mut scopes {
            scope.elections = job.elections;
        }

        // Keep only the bounds in which the requested property has something to check.
        let missing_flag = |scope: &Scope| vacuity::missing_flag(job.only, &job.protocol, scope);
        scopes.retain(|scope| missing_flag(scope).is_none());
        if scopes.is_empty() {
            let flag = missing_flag(&job.scope()).unwrap_or("a failure");
            return Err(format!("these flags leave the walks nothing to check; add {flag}"));
        }

        // Walks through several clusters are reported under a name of their own.
        let scenario = if scopes.len() > 1 { walks::SCENARIO } else { &job.scenario };
        // Bounds that the user has named do not grow.
        let ceiling = allows_any_failure.then(|| sweep::ceiling(&resize));
        let walks = Walks {
            protocol: job.protocol.clone(),
            scopes,
            only: job.only.and_then(Goal::of),
            checks: job.asked,
            // Losses outside the guarantee are sought only among failures that the user names.
            seeks_any_loss: !allows_any_failure,
            // Walks stop checking a property that these rules violate too.
            unchanged: unchanged(&job.protocol).filter(|_| allows_any_failure),
            aim: difference::aim(&job.protocol, &sweep::unchanged(&job.protocol), ceiling),
            seed,
            count: options.walks.unwrap_or(usual_count),
        };

        Ok(walks::run(scenario, &walks, &Limits { watch: listener.walks(), ..limits.clone() }))
    }
}

/// Returns the budgets of wrong disks to draw from. Only klog with the ELR has rules for wrong
/// disks, and only some properties allow for them.
fn wrong_disks(question: &Question, job: &Job) -> Vec<Option<u8>> {
    let applies = job.only.and_then(Property::by_id).and_then(|property| property.applies_with(1));
    let base = names::parts(&question.protocol)[0];
    let is_klog = spelled(base, [KLOG, FULL_KLOG]).is_some();
    let has_elr = job.bounds.elr == Elr::On;
    match question.disks() {
        None if is_klog && has_elr && applies != Some(false) => SOME_WRONG_DISKS.into(),
        given => vec![given],
    }
}

/// Returns klog's rules, if the protocol is a change to them.
fn unchanged(protocol: &Protocol) -> Option<Protocol> {
    let base = sweep::unchanged(protocol);
    (base.is_correct() && !protocol.is_correct()).then_some(base)
}
