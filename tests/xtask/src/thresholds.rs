//! `cargo xtask thresholds`: tests `check run --rule` on changes that act only above a threshold.
//!
//! Each change is `if FACT > N then WRONG else CORRECT`. `WRONG` is the line of a known fault, or
//! the rule's example, so some changes are harmless. One that passes is then searched for longer,
//! with other seeds and large bounds. If that finds a violation, the pass was false.
//!
//! Walks can miss a violation, so a pass is also *doubtful* if `WRONG` fails without the threshold.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::report::{self, Cutoff, Job, Report, walks};
use klog_search::walks::{Sizes, Walks};
use klog_search::{Checks, Files, Limits};
use klog_terminal::exit;
use klog_trace::bounds::Bounds;
use klog_verify::rule::facts::{Gives, OF_BROKERS};
use klog_verify::rule::forms::Form;
use klog_verify::sweep::{self, Stage, Sweep};
use klog_verify::{abort, in_force, names, vacuity};
use levelwise::walks::Random;
use rayon::prelude::*;

/// The number of changes.
const CHANGES: usize = 200;

/// The facts that are numbers, but no sizes.
const NO_SIZES: &[&str] = &["acks", "error", "id", "last", "now", "replica", "was"];

/// The records of half of the walks in the longer search.
const MANY_RECORDS: u8 = 12;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Try only the first N changes. The rules take turns.
    #[arg(long, value_name = "N", default_value_t = CHANGES)]
    first: usize,
    /// How long to search each change that has passed.
    #[arg(long, value_name = "N", default_value_t = 60)]
    seconds: u64,
    /// Leave out the exhaustive searches, which take most of the time and could only catch more.
    #[arg(long)]
    only_walks: bool,
}

struct Change {
    line: String,
    /// The line of the same rule that has no threshold.
    wrong: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Caught,
    Vacuous,
    /// A search was bounded, or the rule made the model panic.
    Undecided,
    Passed,
    Doubtful,
    /// It passed, and the longer search found a violation.
    FalsePass,
}

pub fn run(args: &Args) -> u8 {
    let outcome_of = |change: Change| {
        let judged = catch_unwind(AssertUnwindSafe(|| judge(&change, args)));
        let (outcome, reason) = judged.unwrap_or((Outcome::Undecided, "a panic".into()));
        println!("{outcome:?} ({reason}): {}", change.line);
        outcome
    };
    // Each change has one thread.
    let chosen = changes().into_iter().take(args.first).par_bridge();
    let outcomes: Vec<Outcome> =
        abort::guard(|| chosen.map(outcome_of).collect()).expect("each panic is caught");

    let count = |wanted| outcomes.iter().filter(|outcome| **outcome == wanted).count();
    let false_passes = count(Outcome::FalsePass);
    println!(
        "\nOf {} changes, {} are caught, {} are vacuous, {} are undecided and {} pass. A search of \
         {} s more finds a violation in {false_passes} of those that pass, and {} of them fail \
         without the threshold.",
        outcomes.len(),
        count(Outcome::Caught),
        count(Outcome::Vacuous),
        count(Outcome::Undecided),
        count(Outcome::Passed) + count(Outcome::Doubtful) + false_passes,
        args.seconds,
        count(Outcome::Doubtful),
    );
    if false_passes + count(Outcome::Doubtful) == 0 { exit::OK } else { exit::UNEXPECTED }
}

/// Draws the changes. Every rule that reads a size takes its turn.
fn changes() -> Vec<Change> {
    let mut random = Random::new(0, 0);
    let mut changes: Vec<Change> = Vec::new();
    for form in Form::all().collect::<Vec<_>>().into_iter().cycle() {
        let Some(change) = draw(form, &mut random) else { continue };
        // The search refuses some lines, such as a fence that accepts a request only later.
        if protocol(&change.line).is_some() && changes.iter().all(|known| known.line != change.line)
        {
            changes.push(change);
        }
        if changes.len() == CHANGES {
            break;
        }
    }
    changes
}

/// Returns `None` if the rule reads no size.
fn draw(form: &Form, random: &mut Random) -> Option<Change> {
    let facts = form.facts().chain(form.further_facts());
    let numbers = facts.filter(|(_, gives, _)| matches!(gives, Gives::Number | Gives::Optional));
    let sizes: Vec<&str> =
        numbers.map(|(name, ..)| *name).filter(|name| !NO_SIZES.contains(name)).collect();
    let fact = random.pick_any(&sizes)?;
    let threshold = 2 + random.below(if OF_BROKERS.contains(&fact) { 2 } else { 5 });

    let of_faults = Fault::ALL.iter().flat_map(|fault| fault.info().lines);
    let of_rule = of_faults.filter(|(rule, line)| *rule == form.name && !line.is_empty());
    let wrong: Vec<&str> = of_rule.map(|(_, line)| *line).chain([form.example]).collect();

    let Form { name, correct, .. } = form;
    let wrong = random.pick(&wrong);
    Some(Change {
        line: format!("{name}: if {fact} > {threshold} then ({wrong}) else ({correct})"),
        wrong: format!("{name}: {wrong}"),
    })
}

fn protocol(line: &str) -> Option<Protocol> {
    names::protocol(&format!("klog+({line})")).ok()
}

fn sweep_of(line: &str) -> Sweep {
    let protocol = protocol(line).expect("it was drawn so");
    Sweep { protocol, only: None, checks: Checks::Progress, symmetry: true }
}

fn search(sweep: &Sweep, stages: Vec<Stage>) -> Vec<Report> {
    let mut search = |job: &Job, limits: &Limits| {
        abort::cut_short(job, limits, &|limits| report::run(job, limits, &Files::default()))
    };
    sweep.run_in(stages, &Limits::default(), &mut search).expect("only files can fail")
}

/// Runs the sweep of `check run`, and the longer search if that passes.
fn judge(change: &Change, args: &Args) -> (Outcome, String) {
    let sweep = sweep_of(&change.line);
    let mut stages = sweep.stages(&|bounds| bounds, None);
    let walks = stages.iter().find_map(|stage| stage.walks.clone()).expect("a sweep has walks");
    if args.only_walks {
        stages.retain(|stage| stage.walks.is_some());
    }

    let runs = search(&sweep, stages);
    if let Some(id) = runs.iter().find_map(finding) {
        return (Outcome::Caught, id.into());
    }

    let figures = runs.iter().find_map(|run| run.walks.as_ref());
    if let Some(unmet) = figures.and_then(|figures| figures.unmet.first()) {
        return (Outcome::Vacuous, unmet.facts.clone());
    }
    if let Some(reason) = runs.iter().find_map(vacuity::vacuity) {
        return (Outcome::Vacuous, reason);
    }
    if let Some(run) = runs.iter().find(|run| !run.exhausted() && !walks::is_fruitless(run)) {
        return (Outcome::Undecided, run.scenario.clone());
    }

    if let Some(id) = search_longer(&walks, Duration::from_secs(args.seconds)) {
        return (Outcome::FalsePass, id.into());
    }
    if in_force::needs_full_interleaving(&sweep.protocol).is_some() {
        return (Outcome::Undecided, Cutoff::MergedSteps.name().into());
    }

    let everywhere = sweep_of(&change.wrong);
    let mut stages = everywhere.stages(&|bounds| bounds, None);
    stages.retain(|stage| !stage.is_large());
    if let Some(id) = search(&everywhere, stages).iter().find_map(finding) {
        return (Outcome::Doubtful, id.into());
    }
    let acted = figures.and_then(|figures| figures.acted).unwrap_or(0);
    (Outcome::Passed, format!("acted in {acted} steps"))
}

/// The id of a violated property, or of a loss that only the change has.
fn finding(run: &Report) -> Option<&'static str> {
    run.violated().next().or(sweep::new_loss(run)).map(|row| row.id)
}

/// Walks for half of the time with other seeds and sizes, and for the other half with many records.
fn search_longer(usual: &Walks, time: Duration) -> Option<&'static str> {
    let with_many_records = |bounds| Bounds { records: MANY_RECORDS, ..bounds };
    let halves = [
        (1, Sizes::ANY.draw(1, &|bounds| bounds, &[None])),
        (2, Sizes::BESIDE_SEARCHES.draw(2, &with_many_records, &[None])),
    ];

    halves.into_iter().find_map(|(seed, scopes)| {
        let walks = Walks { scopes, seed, count: u64::MAX, ..usual.clone() };
        let limits = Limits { deadline: Some(Instant::now() + time / 2), ..Limits::default() };
        finding(&walks::run(walks::SCENARIO, &walks, &limits))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_rule_that_reads_a_size_gets_a_change() {
        let changes = changes();
        let covered: BTreeSet<&str> = changes
            .iter()
            .flat_map(|change| protocol(&change.line).unwrap().changed_rules())
            .collect();
        let mut missing: Vec<&str> = Form::all()
            .filter(|form| draw(form, &mut Random::new(0, 0)).is_some())
            .map(|form| form.name)
            .collect();
        missing.retain(|rule| !covered.contains(rule));

        // The search refuses most thresholds in the rules that fence by epoch.
        missing.retain(|rule| *rule != "fence" && !rule.ends_with("_is_current"));
        assert_eq!((changes.len(), missing), (CHANGES, Vec::new()));
    }
}
