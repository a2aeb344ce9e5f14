//! `cargo xtask walks`: random walks must catch the known faults. Each fault gets one thread, and
//! no scenario is chosen for it.
//!
//! For each fault, the goal that it violates and the length of the shortest path to that are known.

use std::time::{Duration, Instant};

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::walks::{SOME_WRONG_DISKS, Sizes, USUAL_COUNT, Walks};
use klog_search::{Checks, Goal, Limits};
use klog_terminal::exit;
use klog_trace::property::Property::CommittedSurvives;
use klog_verify::rule::difference;
use klog_verify::sweep;
use rayon::prelude::*;

const LOSS: Goal = Goal::Violate(CommittedSurvives);

/// The time within which a finding counts, with its shortening.
const PATIENCE: Duration = Duration::from_secs(10);

/// The command fails unless the walks catch at least this many.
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
pub fn run(seed: u64) -> u8 {
    let of_states = |fault: &Fault| {
        // This is the goal at which a search catches the fault, with the length of its shortest
        // path. A fault that no search catches has none, and is left out.
        let info = fault.info();
        let known @ (goal, _) = info.caught.hit()?;
        // A fault that shows only together with another one is tried with that one.
        let faults: Vec<_> = [*fault].into_iter().chain(info.caught.partner()).collect();
        matches!(goal, Goal::Violate(_)).then(|| (info.name, Protocol::klog_with(&faults), known))
    };
    let faults: Vec<_> = Fault::ALL.iter().filter_map(of_states).collect();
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
