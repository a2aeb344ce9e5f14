//! `check run --engine walks`.

use klog_model::{FULL_KLOG, KLOG, Protocol};
use klog_search::report::{Job, Report, walks};
use klog_search::system::scope::Scope;
use klog_search::walks::{SOME_WRONG_DISKS, Sizes, USUAL_COUNT, Walks, can_reach};
use klog_search::{Goal, Limits};
use klog_terminal::exit::UsageError;
use klog_trace::bounds::Elr;
use klog_trace::property::Property;
use klog_trace::usage::spelled;
use klog_verify::rule::difference;
use klog_verify::{abort, names, sweep, vacuity};

use super::args::{Engine, Run};
use super::progress::Counter;

/// Rejects the flags that walks have no use for, and theirs for any other engine.
pub fn validate(command: &Run, only: Option<&str>) -> Result<(), UsageError> {
    let first_given = |flags: &[(&'static str, bool)]| {
        flags.iter().find(|(_, is_given)| *is_given).map(|(flag, _)| *flag)
    };
    let options = &command.options;

    if options.engine != Engine::Walks {
        let of_walks = [("--walks", command.walks.is_some()), ("--seed", command.seed.is_some())];
        return match first_given(&of_walks) {
            Some(flag) => Err(format!("{flag} is for random walks; add --engine walks")),
            None => Ok(()),
        };
    }
    if let Some(id) = only.filter(|id| Goal::of(id).is_some_and(|goal| !can_reach(goal))) {
        return Err(format!("walks cannot check {id}, which needs every state; remove --engine"));
    }
    if options.max_states.is_some() {
        return Err("walks count no states; use --walks N in place of --max-states".into());
    }

    let of_searches = [
        ("--memory-limit", options.memory_limit.is_some()),
        ("--audit", options.audit),
        ("--symmetry", command.symmetry),
        ("--spill", command.files.spill.is_some()),
        ("--checkpoint", command.files.checkpoint.is_some()),
        ("--resume", command.files.resume.is_some()),
        ("--hosts", command.hosts.hosts.is_some()),
    ];
    match first_given(&of_searches) {
        Some(flag) => Err(format!("walks store no states; remove {flag} or --engine")),
        None => Ok(()),
    }
}

/// Walks within the bounds of these jobs or, if the user names no failure, in clusters of any size.
pub fn walk(command: &Run, jobs: &[Job], limits: &Limits) -> Result<Report, UsageError> {
    let job = &jobs[0];
    let allows_any_failure = !command.model.names_failures();
    let seed = command.seed.unwrap_or(0);
    // With a time limit, the walks go on until the time is up.
    let usual_count = if limits.deadline.is_some() { u64::MAX } else { USUAL_COUNT };

    // `draw` picks random cluster sizes and budgets, and the closure applies the flags to each.
    let resize = |bounds| command.model.apply(bounds);
    let mut scopes = if allows_any_failure {
        Sizes::ANY.draw(seed, &resize, &wrong_disks(command, job))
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
        count: command.walks.unwrap_or(usual_count),
    };

    let watch = Counter::of_walks(command.options.show_progress);
    abort::review(walks::run(scenario, &walks, &Limits { watch, ..limits.clone() }))
}

/// Returns the budgets of wrong disks to draw from. Only klog with the ELR has rules for wrong
/// disks, and only some properties allow for them.
fn wrong_disks(command: &Run, job: &Job) -> Vec<Option<u8>> {
    let applies = job.only.and_then(Property::by_id).and_then(|property| property.applies_with(1));
    let base = names::parts(&command.model.protocol)[0];
    let is_klog = spelled(base, [KLOG, FULL_KLOG]).is_some();
    let has_elr = job.bounds.elr == Elr::On;
    match command.disks() {
        None if is_klog && has_elr && applies != Some(false) => SOME_WRONG_DISKS.into(),
        given => vec![given],
    }
}

/// Returns klog's rules, if the protocol is a change to them.
fn unchanged(protocol: &Protocol) -> Option<Protocol> {
    let base = sweep::unchanged(protocol);
    (base.is_correct() && !protocol.is_correct()).then_some(base)
}
