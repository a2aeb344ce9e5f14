//! Counts the known faults, and the mutants that survive `cargo xtask rule-mutants`, which a search
//! for every combination of failures catches. No scenario is chosen for any of them.
//!
//! ```text
//! cargo xtask any-failures [faults | mutants | NAME]...    # over two CPU hours for all
//! ```

use klog_check::cli::exit;
use klog_check::suite::{ANY_FAILURES, any_failures, standard_topic};
use klog_model::Protocol;
use klog_search::job::Method;
use klog_search::report::{self, Job, Report};
use klog_search::{Checks, Files, Limits};
use rayon::prelude::*;

use crate::changes::{faults, surviving_mutants};

/// The limits of an explicit search and of any search, since a broken rule can make the states
/// infinite. The correct rules reach neither.
const STATES: u64 = 4_000_000;
const MEMORY: u64 = 2 << 30;

enum Verdict {
    /// A property is violated, or the model panics, with this many failures.
    Caught(u8, String),
    Passes,
    /// Nothing was found, but a search reached its limit.
    Bounded,
}

/// Searches as the suite does, fewest failures first. Progress is checked after one failure.
fn verdict(protocol: &Protocol) -> Verdict {
    let mut verdict = Verdict::Passes;
    for job in ANY_FAILURES.into_iter().flat_map(any_failures).chain(standard_topic()) {
        let failures = job.failures.expect("it has a total");
        let report = search(Job::new(job.scenario.clone(), protocol.clone(), job.scope()));
        if let Some(finding) = finding(&report) {
            return Verdict::Caught(failures, format!("{finding} in {}", report.scenario));
        }
        if !report.exhausted() {
            verdict = Verdict::Bounded;
        }
    }
    verdict
}

/// Searches symbolically where that is possible. A search for progress is always explicit.
fn search(job: Job) -> Report {
    let checks = if job.failures == Some(1) { Checks::Progress } else { Checks::Safety };
    // Symmetry reduction erases values, so it is off if a changed rule may read one of them.
    let is_reduced = checks == Checks::Safety && job.protocol.asymmetric_rule().is_none();
    let job = job.asked(checks).symmetry(is_reduced).method(Method::Symbolic);
    let mut limits = Limits { memory: Some(MEMORY), threads: 1, ..Limits::default() };
    if !job.may_use_sets(&limits, &Files::default()) {
        limits.states = Some(STATES);
    }
    report::run(&job, &limits, &Files::default()).expect("it has no files")
}

fn finding(report: &Report) -> Option<&'static str> {
    let violated = report.violated().next().map(|row| row.id);
    violated.or(report.panic.as_ref().map(|_| "a panic"))
}

/// Prints a line for each change, and returns the sentence with the totals. The lines come in small
/// groups, so that an interrupted run has shown what it found.
fn count(title: &str, changes: &[(String, Protocol)]) -> String {
    let verdicts = changes.chunks(4 * rayon::current_num_threads()).flat_map(|group| {
        group.par_iter().map(|(_, protocol)| verdict(protocol)).collect::<Vec<_>>()
    });

    let mut by_one = 0;
    let mut by_two = 0;
    let mut bounded = 0;
    for ((name, _), verdict) in changes.iter().zip(verdicts) {
        match verdict {
            Verdict::Caught(failures, how) => {
                if failures == 1 {
                    by_one += 1;
                } else {
                    by_two += 1;
                }
                println!("{name}: {how}");
            }
            Verdict::Passes => println!("{name}: passes"),
            Verdict::Bounded => {
                bounded += 1;
                println!("{name}: passes, but a search is bounded");
            }
        }
    }
    format!(
        "{} of {} {title} are caught: {by_one} by any one failure, and {by_two} more by any two. \
         {bounded} of the others are bounded.",
        by_one + by_two,
        changes.len(),
    )
}

/// Whether an argument is the last word of a group's title.
fn names_group(name: &str, title: &str) -> bool {
    title.rsplit(' ').next() == Some(name)
}

pub fn run(names: &[String]) -> u8 {
    let mut groups = [("known faults", faults()), ("surviving mutants", surviving_mutants())];

    let all_changes = groups.iter().flat_map(|(_, changes)| changes);
    let known: Vec<_> = all_changes.map(|(name, _)| name).collect();
    let is_group = |name: &str| groups.iter().any(|(title, _)| names_group(name, title));
    if let Some(name) = names.iter().find(|name| !known.contains(name) && !is_group(name)) {
        eprintln!("{name:?} is neither a fault nor a surviving mutant; see `check list faults`");
        return exit::USAGE;
    }

    // A panic of the model is a verdict here.
    std::panic::set_hook(Box::new(|_| {}));

    let is_asked =
        |title: &str| names.is_empty() || names.iter().any(|name| names_group(name, title));
    if groups.iter().any(|(title, _)| is_asked(title))
        && !matches!(verdict(&Protocol::klog()), Verdict::Passes)
    {
        eprintln!("klog's own rules do not pass, so no count would mean anything");
        return exit::UNEXPECTED;
    }

    for (title, changes) in &mut groups {
        changes.retain(|(name, _)| is_asked(title) || names.contains(name));
    }
    let asked = groups.iter().filter(|(_, changes)| !changes.is_empty());
    let totals: Vec<String> = asked.map(|(title, changes)| count(title, changes)).collect();
    println!("\n{}", totals.join("\n"));
    exit::OK
}
