//! Chooses how to search bounds that are known to be large.
//!
//! A few random walks come first. If they find nothing, the search is likely to run to its end, so
//! it starts symbolically. If they find a violation, a limited search looks for the shortest one.

use klog_search::job::Method;
use klog_search::report::walks;
use klog_search::report::{Job, Report};
use klog_search::system::scope::Scope;
use klog_search::walks::Walks;
use klog_search::walks::aim::Aim;
use klog_search::{Checks, Files, Goal, Limits, Observer};
use klog_trace::bounds::Budget;
use klog_trace::property::Property::CommittedSurvives;
use levelwise::ResumeError;

use crate::sweep::hits;

/// The thresholds for a [`magnitude`]. A search takes seconds from the first on, and minutes from
/// the second. From the third on it may never finish.
const LARGE: u32 = 70;
const SLOW: u32 = 80;
const TOO_LARGE: u32 = 90;

/// The number of walks before a search that is not yet [`SLOW`], and before one that is.
const FEW_WALKS: u64 = 2_000;
const MANY_WALKS: u64 = 12_000;

/// The limit of the search for a shorter trace than the walks', with up to three brokers and with
/// more.
const STATES_OF_FEW_BROKERS: u64 = 2_000_000;
const STATES_OF_MANY_BROKERS: u64 = 200_000;

/// Runs one search.
pub type Search<'a> = dyn Fn(&Job, &Limits) -> Result<Report, ResumeError> + 'a;

/// Estimates the number of states, in tenths of a power of ten. It is fitted to the scenarios and
/// to docs/results.md, and can be wrong by a factor of ten. No verdict depends on it.
fn magnitude(scope: &Scope) -> u32 {
    let followers = u32::from(scope.bounds.replicas() - 1);
    let records = u32::from(scope.bounds.records);
    // Each term is a factor: 10 stands for ten times as many states, and 20 for a hundred times. A
    // follower counts for 12, and for 4.5 more with each record.
    let without_failures = followers * (12 + 9 * records / 2);

    // A failure of any kind counts for 20, less 12 if it is reserved for a retry or a deletion. One
    // of a given kind counts for 7, and for 2.5 more with each follower.
    let of_failures = if let Some(total) = scope.failures {
        (20 * u32::from(total)).saturating_sub(12 * scope.reserved().len() as u32)
    } else {
        let kinds = Budget::ALL.into_iter().filter(|kind| *kind != Budget::Sends);
        kinds.map(|kind| u32::from(scope.most(kind))).sum::<u32>() * (7 + 5 * followers / 2)
    };
    without_failures + of_failures + 10 * u32::from(scope.wrong_disks.unwrap_or(0))
}

/// Says which bounds would finish, if these are unlikely to.
pub fn warning(scope: &Scope) -> Option<String> {
    if magnitude(scope) < TOO_LARGE {
        return None;
    }

    let mut fitting = one_size_smaller(scope)?;
    while magnitude(&fitting) >= SLOW {
        fitting = one_size_smaller(&fitting)?;
    }

    let given = sizes(scope);
    let fitting = sizes(&fitting);
    let flags = given.iter().zip(fitting).filter(|(given, fitting)| *given != fitting);
    let flags: Vec<String> = flags.map(|(_, (flag, size))| format!("--{flag} {size}")).collect();
    Some(format!(
        "these bounds may be too large to exhaust; try {}, or --engine walks",
        flags.join(" ")
    ))
}

/// The flags that set the size of a search, with their values.
fn sizes(scope: &Scope) -> Vec<(String, u8)> {
    let bounds = &scope.bounds;
    let mut sizes = vec![("brokers".into(), bounds.brokers), ("records".into(), bounds.records)];
    match scope.failures {
        Some(total) => sizes.push(("failures".into(), total)),
        None => sizes.extend(
            Budget::ALL
                .map(|kind| (kind.label().to_lowercase().replace(' ', "-"), bounds.budget(kind))),
        ),
    }
    sizes
}

fn one_size_smaller(scope: &Scope) -> Option<Scope> {
    let mut smaller = scope.clone();
    let bounds = &mut smaller.bounds;
    let kinds = Budget::ALL.into_iter().filter(|kind| *kind != Budget::Sends);
    let largest = kinds.max_by_key(|kind| bounds.budget(*kind))?;

    if bounds.brokers > (bounds.spares + 1).max(3) {
        bounds.brokers -= 1;
    } else if bounds.records > 1 {
        bounds.records -= 1;
    } else if let Some(total) = &mut smaller.failures {
        *total = total.checked_sub(1)?;
    } else {
        let fewer = bounds.budget(largest).checked_sub(1)?;
        *bounds =
            bounds.with_budgets(|kind| if kind == largest { fewer } else { bounds.budget(kind) });
    }
    Some(smaller)
}

/// Runs a job, and returns the report of walks if no search can improve on it soon. `go_on` is
/// called before a search that has to run to its end.
pub fn search(
    job: &Job,
    limits: &Limits,
    files: &Files,
    search: &Search<'_>,
    go_on: &dyn Fn(),
) -> Result<Report, ResumeError> {
    let magnitude = magnitude(&job.scope());
    let only = job.only.and_then(Goal::of);
    // `Goal::Lose` is the violation of a progress property, which walks check only in part.
    let is_about_progress = matches!(only, Some(Goal::Lose(_)));
    // Walks come first only if the user has asked nothing special of the search.
    let has_default_options = limits.states.is_none()
        && limits.depth.is_none()
        && files.kept.is_none()
        && files.spill.is_none()
        && limits.engine == klog_search::Engine::Levelwise
        && !is_about_progress;
    if job.method != Method::Automatic || magnitude < LARGE || !has_default_options {
        return search(job, limits);
    }

    let walks = Walks {
        protocol: job.protocol.clone(),
        scopes: vec![job.scope()],
        only,
        checks: Checks::Safety,
        seeks_any_loss: false,
        unchanged: None,
        aim: Aim::default(),
        seed: 0,
        count: if magnitude < SLOW { FEW_WALKS } else { MANY_WALKS },
    };
    let unwatched = Limits { watch: Observer::default(), ..limits.clone() };
    let walked = walks::run(&job.scenario, &walks, &unwatched);

    // If the walks have found nothing, expect the search to see every state.
    if walked.properties.iter().all(|row| row.path.is_none()) {
        go_on();
        let method = if job.may_use_sets(limits, files) { Method::Symbolic } else { job.method };
        return search(&job.clone().method(method), limits);
    }

    // The walks have found something. The plain search still runs if it is likely to finish. It
    // ends early if it has one goal, or has `limits_after`, which cap its states once it has a
    // violation. Otherwise the user has asked for every result, so it may take longer.
    let ends_early = only.is_some() || !job.limits_after.is_empty();
    let threshold = if ends_early { SLOW } else { TOO_LARGE };
    if magnitude < threshold {
        return search(job, limits);
    }

    // Otherwise search only a part, and fall back on the walks' trace.
    let states =
        Some(if job.bounds.brokers > 3 { STATES_OF_MANY_BROKERS } else { STATES_OF_FEW_BROKERS });
    let searched = search(job, &Limits { states, ..limits.clone() })?;
    Ok(if is_as_good(&searched, &walked) { searched } else { walked })
}

/// Whether a limited search has finished, or has found what the walks have.
fn is_as_good(searched: &Report, walked: &Report) -> bool {
    let loss = CommittedSurvives.id();
    let has_violation = searched.violated().next().is_some();
    searched.complete() || (has_violation && (hits(searched, loss) || !hits(walked, loss)))
}

#[cfg(test)]
mod tests {
    use klog_search::scenario::scenarios;
    use klog_trace::bounds::Bounds;

    use super::*;
    use crate::sweep::size;

    #[test]
    fn no_small_scenario_counts_as_large() {
        for scenario in scenarios() {
            let is_small = (1..1_000_000).contains(&size(scenario.name, "klog"));
            if is_small && scenario.suite == klog_search::scenario::Suite::Ci {
                assert!(magnitude(&scenario.scope()) < LARGE, "{}", scenario.name);
            }
        }
    }

    #[test]
    fn the_warning_names_only_the_flags_to_change() {
        let five =
            Bounds { brokers: 5, min_isr: 3, records: 1, power_losses: 4, ..Bounds::NOTHING };
        let warning = warning(&five.into()).unwrap();
        assert!(warning.contains("try --brokers 3 --power-losses 3, or"), "{warning}");
        assert_eq!(super::warning(&Bounds { crashes: 2, ..Bounds::NOTHING }.into()), None);
    }
}
