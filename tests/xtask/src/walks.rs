//! Measures random walks. Each change gets one thread, and no scenario is chosen for it.
//!
//! ```text
//! cargo xtask walks faults [SEED]   # fails unless 70 faults are caught
//! cargo xtask walks mutants         # those that survive `cargo xtask rule-mutants`
//! cargo xtask walks speed           # beside stateright's `spawn_simulation`
//! ```
//!
//! For each fault, the goal that it violates and the length of the shortest path to that are known.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::changes;
use klog_check::cli::exit;
use klog_check::rule::difference;
use klog_check::sweep;
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::by_stateright::Search;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::walks::{SOME_WRONG_DISKS, Sizes, USUAL_COUNT, Walked, Walks};
use klog_search::{Checks, Goal, Limits};
use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Clock};
use klog_trace::property::Property::CommittedSurvives;
use rayon::prelude::*;
use stateright::{Checker as _, Model as _, UniformChooser};

const LOSS: Goal = Goal::Violate(CommittedSurvives);

/// The time within which a finding counts, with its shortening.
const PATIENCE: Duration = Duration::from_secs(10);

/// `faults` fails unless the walks catch at least this many.
const MIN_CAUGHT: usize = 70;

/// The walks of `check run --engine walks`.
fn of_any_size(protocol: &Protocol, seed: u64, count: u64) -> Walks {
    Walks {
        protocol: protocol.clone(),
        scopes: Sizes::ANY.draw(seed, &|bounds| bounds, SOME_WRONG_DISKS),
        only: None,
        checks: Checks::Safety,
        seeks_any_loss: false,
        unchanged: Some(Protocol::plain()),
        aim: difference::aim(protocol, &Protocol::plain(), Some(sweep::ceiling(&|bounds| bounds))),
        seed,
        count,
    }
}

fn timed(walks: &Walks) -> (Walked, Duration) {
    let started = Instant::now();
    let walked = walks.take(&Limits { deadline: Some(started + PATIENCE), ..Limits::default() });
    (walked, started.elapsed())
}

fn median<T: Copy + Default + Ord>(mut values: Vec<T>) -> T {
    values.sort();
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// A fault that the default number of walks has caught.
struct Catch {
    time: Duration,
    is_loss: bool,
    /// The length of the trace in percent of the shortest known, if both violate the same property.
    length: Option<usize>,
}

/// Takes the default number of walks under a fault, and prints what they find.
fn catch(name: &str, protocol: &Protocol, known: (Goal, usize), seed: u64) -> Option<Catch> {
    let (known_goal, known_length) = known;
    let started = Instant::now();
    let walked = of_any_size(protocol, seed, USUAL_COUNT).take(&Limits::default());
    let time = started.elapsed();
    let Some(finding) = walked.finding else {
        println!("{name}: MISSED, after {time:.1?}");
        return None;
    };

    let (first, path) = &finding.paths[0];
    let (property, _) = first.row();
    println!("{name}: {property} in {} steps, after {time:.1?}", path.len());

    let same = finding.paths.iter().find(|(goal, _)| *goal == known_goal);
    let length = same.map(|(_, path)| 100 * path.len() / known_length);
    Some(Catch { time, is_loss: *first == LOSS, length })
}

/// Tries each fault that violates a property of states. The exit code depends on no time.
fn faults(seed: u64) -> u8 {
    let of_states = |(name, protocol): (String, Protocol)| {
        // This is the goal at which a search catches the fault, with the length of its shortest
        // path. A fault that no search catches has none, and is left out.
        let known @ (goal, _) = Fault::by_name(&name)?.info().caught.hit()?;
        matches!(goal, Goal::Violate(_)).then_some((name, protocol, known))
    };
    let faults: Vec<_> = changes::faults().into_iter().filter_map(of_states).collect();
    let each = faults.par_iter().with_max_len(1);
    let caught: Vec<Catch> =
        each.filter_map(|(name, protocol, known)| catch(name, protocol, *known, seed)).collect();

    let lengths: Vec<usize> = caught.iter().filter_map(|catch| catch.length).collect();
    println!(
        "\n{} of {} faults are caught, {} of them within ten seconds, and {} with a lost record. \
         The median takes {} ms. {} traces violate the fault's known property. They have {} % of \
         the steps of the shortest known at the median, and {} % at most.",
        caught.len(),
        faults.len(),
        caught.iter().filter(|catch| catch.time <= PATIENCE).count(),
        caught.iter().filter(|catch| catch.is_loss).count(),
        median(caught.iter().map(|catch| catch.time).collect()).as_millis(),
        lengths.len(),
        median(lengths.clone()),
        lengths.iter().max().unwrap_or(&0),
    );
    if caught.len() >= MIN_CAUGHT { exit::OK } else { exit::UNEXPECTED }
}

fn mutants() {
    // A panic of the model is a verdict here.
    std::panic::set_hook(Box::new(|_| {}));
    let is_killed = |(name, protocol): &&(String, Protocol)| {
        let walked = of_any_size(protocol, 0, 20_000).take(&Limits::default());
        let violated = walked.finding.map(|finding| {
            let (goal, _) = finding.paths[0];
            let (property, _) = goal.row();
            property
        });
        let killer = violated.or(walked.panic.map(|_| "a panic"));
        println!("{name}: {}", killer.unwrap_or("survives"));
        killer.is_some()
    };

    let mutants = changes::surviving_mutants();
    let killed = mutants.par_iter().with_max_len(1).filter(is_killed).count();
    println!("\n20,000 walks each kill {killed} of {} surviving mutants.", mutants.len());
}

/// Returns a cluster with three records and up to this many failures. Of the searches that
/// `Scope::any` returns, the first is the one without retries and deletions.
fn any_failures(brokers: u8, min_isr: u8, failures: u8) -> Scope {
    let cluster = Bounds { brokers, min_isr, records: 3, acks: vec![Acks::All], ..Bounds::NOTHING };
    Scope::any(failures, &Scope::each_kind(&cluster, failures), &[Clock::Slow]).remove(0)
}

/// Returns how long stateright's random simulation takes to find a loss, at most [`PATIENCE`].
fn simulated(protocol: &Protocol, scope: &Scope, seed: u64) -> Duration {
    let started = Instant::now();
    let system = Arc::new(System::new(protocol.clone(), scope.clone()));
    let checker = Search::new(system, Some(LOSS), Limits::default()).checker();
    let checker = checker.threads(1).timeout(PATIENCE).spawn_simulation(seed, UniformChooser);

    let has_found = !checker.join().discoveries().is_empty();
    if has_found { started.elapsed() } else { PATIENCE }
}

/// Measures the steps per second, and the time to a loss beside stateright's random simulation. The
/// two alternate, so that other load affects both in the same way.
fn speed() {
    // The correct rules have no finding, so these walks show the rate of steps.
    for (brokers, failures) in [(3, 6), (5, 10)] {
        let scopes = vec![any_failures(brokers, 2, failures)];
        let (walked, time) = timed(&Walks { scopes, ..of_any_size(&Protocol::klog(), 0, 30_000) });
        let rate = f64::from(walked.reach.steps() as u32) / time.as_secs_f64();
        println!("klog, {brokers} brokers, any {failures} failures: {rate:.0} steps a second");
    }

    // Under each fault, both sides look for a loss in the same cluster, with up to six failures.
    for fault in [Fault::TruncateToHw, Fault::HwUnderMinIsr, Fault::StaleBrokerEpochRejoins] {
        for (brokers, min_isr) in [(3, 2), (5, 3)] {
            let protocol = Protocol::klog_with(&[fault]);
            let scope = any_failures(brokers, min_isr, 6);

            let mut ours = Vec::new();
            let mut theirs = Vec::new();
            for seed in 0..3 {
                let any = of_any_size(&protocol, seed, u64::MAX);
                let scopes = vec![scope.clone()];
                let walks = Walks { scopes, only: Some(LOSS), unchanged: None, ..any };
                let (_, time) = timed(&walks);
                ours.push(time);
                theirs.push(simulated(&protocol, &scope, seed));
            }
            println!(
                "{}, {brokers} brokers: a shortened loss after {:.2?}; stateright {:.2?}",
                fault.info().name,
                median(ours),
                median(theirs),
            );
        }
    }
    println!("Each time is the median of three seeds. A search gives up after 10 s.");
}

pub fn run(words: &[String]) -> u8 {
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["faults"] => return faults(0),
        ["faults", seed] if seed.parse::<u64>().is_ok() => {
            return faults(seed.parse().expect("it was checked"));
        }
        ["mutants"] => mutants(),
        ["speed"] => speed(),
        _ => {
            eprintln!("say what to measure: faults [SEED], mutants or speed");
            return exit::USAGE;
        }
    }
    exit::OK
}
