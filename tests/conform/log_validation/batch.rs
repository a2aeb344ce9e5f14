//! Simulates and validates many runs in parallel, in memory.
//!
//! A *run* takes the real code through random steps from a seed, within *bounds* that give the
//! cluster and its budgets of failures. Each process writes a log, and the [`Validator`] checks
//! that the model allows the logged events. A `Reach` says which kinds of failure really happened,
//! and whether a record was acknowledged.

use std::ops::Range;
use std::time::{Duration, Instant};
use std::{fs, thread};

use klog_protocol::Protocol;
use klog_replay::adapter::AdapterError;
use klog_search::system::System;
use klog_sim::reach::Reach;
use klog_sim::rng::SplitMix64;
use klog_terms::bounds::{Bounds, Budget, Interleaving};
use klog_terms::trace::fnv1a;

use super::logs::{Logs, parse_run};
use super::simulator::Simulation;
use super::validator::{Validator, Verdict};
use crate::anomalies::checker::Anomaly;
use crate::anomalies::clients::check_within;

/// A validator is replaced once it has cached this many node states, to bound memory.
pub const MAX_CACHED_STATES: usize = 200_000;

/// The runs to simulate.
#[derive(Clone, Debug)]
pub struct Batch {
    /// A run for each seed.
    pub seeds: Range<u64>,
    /// The maximum number of steps per run.
    pub steps: usize,
    /// The bounds that the runs cycle through.
    pub bounds: Vec<Bounds>,
    /// The number of worker threads. Runs with the same bounds use the same thread.
    pub threads: usize,
    /// Whether to poll with consumers after every step and check the history for anomalies.
    pub clients: bool,
}

/// A run that the validator rejected.
#[derive(Debug)]
pub struct RejectedRun {
    /// The seed that reproduces the run.
    pub seed: u64,
    /// What the processes wrote.
    pub logs: Logs,
    /// The rejection, formatted for people.
    pub report: String,
}

/// The totals of a batch.
#[derive(Debug, Default)]
pub struct Tally {
    /// Runs simulated, including rejected ones.
    pub runs: usize,
    /// Steps executed on the implementation.
    pub steps: usize,
    /// Events logged. All were validated except those after a rejection.
    pub events: usize,
    /// Runs that were accepted only after reordering events.
    pub reordered: usize,
    /// Rejected runs, by seed.
    pub refused: Vec<RejectedRun>,
    /// Steps after which consumers polled.
    pub looked: usize,
    /// Records acknowledged while the clients were recording their history.
    pub acknowledged: usize,
    /// Client-visible anomalies, by seed.
    pub anomalies: Vec<(u64, Anomaly)>,
    /// The sum of the fingerprints of all logs. Repeating the same runs gives the same sum.
    pub fingerprint: u64,
    /// CPU time spent parsing and validating.
    pub judging: Duration,
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.runs += other.runs;
        self.steps += other.steps;
        self.events += other.events;
        self.reordered += other.reordered;
        self.refused.extend(other.refused);
        self.looked += other.looked;
        self.acknowledged += other.acknowledged;
        self.anomalies.extend(other.anomalies);
        self.fingerprint = self.fingerprint.wrapping_add(other.fingerprint);
        self.judging += other.judging;
    }
}

/// The bounds of a seed's run.
pub fn bounds_of(all: &[Bounds], seed: u64) -> &Bounds {
    &all[(seed % all.len() as u64) as usize]
}

/// The logs of one run, and how many steps it took.
pub fn simulate(seed: u64, bounds: &Bounds, steps: usize) -> Result<(Logs, usize), AdapterError> {
    let mut run = Simulation::new(&run_name(seed), bounds)?;
    let taken = run.run(&mut SplitMix64::new(seed), steps)?;
    Ok((run.finish(), taken))
}

fn run_name(seed: u64) -> String {
    format!("seed-{seed}")
}

/// The sum of the fingerprints of these logs.
pub fn fingerprint(logs: &Logs) -> u64 {
    logs.iter().fold(0, |sum, log| sum.wrapping_add(fnv1a(log)))
}

/// Simulates and validates every run of the batch.
pub fn run(batch: &Batch) -> Result<Tally, AdapterError> {
    run_with_reach(batch).map(|(tally, _)| tally)
}

/// Like [`run`], and also returns what the runs have reached.
pub(crate) fn run_with_reach(batch: &Batch) -> Result<(Tally, Reach), AdapterError> {
    let workers: Vec<_> = thread::scope(|scope| {
        let spawn_worker = |nth| scope.spawn(move || worker(batch, nth));
        let workers: Vec<_> = (0..batch.threads.max(1)).map(spawn_worker).collect();
        workers.into_iter().map(|worker| worker.join().expect("a worker panicked")).collect()
    });

    let mut tally = Tally::default();
    let mut reach = Reach::default();
    for worker in workers {
        let (counted, reached) = worker?;
        tally.add(counted);
        reach.add(&reached);
    }

    tally.refused.sort_by_key(|refused| refused.seed);
    tally.anomalies.sort_by_key(|(seed, _)| *seed);
    Ok((tally, reach))
}

/// Runs worker `nth`'s share. Work is split by bounds, so that runs reuse a validator's cache.
fn worker(batch: &Batch, nth: usize) -> Result<(Tally, Reach), AdapterError> {
    let mut tally = Tally::default();
    let mut reach = Reach::default();
    let share = batch.bounds.iter().enumerate().skip(nth).step_by(batch.threads.max(1));
    for (index, bounds) in share {
        // A real run delivers every message in a step of its own, so the model must merge no steps
        // and discard no stale messages.
        let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
        let has_bounds = |seed: &u64| seed % batch.bounds.len() as u64 == index as u64;
        let mut seeds = batch.seeds.clone().filter(has_bounds).peekable();

        // A new system and validator take over whenever the cache is full.
        while seeds.peek().is_some() {
            let system = System::new(Protocol::plain(), bounds.clone());
            let mut validator = Validator::new(&system);
            while validator.cached_states() < MAX_CACHED_STATES
                && let Some(seed) = seeds.next()
            {
                reach.add(&validate_one(&mut tally, &mut validator, seed, batch)?);
            }
        }
    }
    Ok((tally, reach))
}

/// Like [`simulate`], but with consumers, whose history is checked for anomalies.
fn simulate_with_clients(
    tally: &mut Tally,
    seed: u64,
    bounds: &Bounds,
    steps: usize,
) -> Result<(Logs, usize), AdapterError> {
    let mut run = Simulation::new(&run_name(seed), bounds)?.with_clients()?;
    let taken = run.run(&mut SplitMix64::new(seed), steps)?;
    if let Some(clients) = run.clients() {
        tally.looked += clients.polled_steps();
        tally.acknowledged += clients.history().acknowledged().count();
        let anomalies = check_within(clients.history(), bounds);
        tally.anomalies.extend(anomalies.into_iter().map(|found| (seed, found)));
    }
    Ok((run.finish(), taken))
}

/// Simulates and validates the run of one seed, and adds it to `tally`.
fn validate_one(
    tally: &mut Tally,
    validator: &mut Validator<'_>,
    seed: u64,
    batch: &Batch,
) -> Result<Reach, AdapterError> {
    let (logs, taken) = if batch.clients {
        simulate_with_clients(tally, seed, validator.bounds(), batch.steps)?
    } else {
        simulate(seed, validator.bounds(), batch.steps)?
    };
    tally.runs += 1;
    tally.steps += taken;
    tally.fingerprint = tally.fingerprint.wrapping_add(fingerprint(&logs));

    let timer = CpuTimer::start();
    let run = parse_run(&run_name(seed), &logs).map_err(AdapterError::Internal)?;
    let mut reach = Reach::default();
    reach.has_acknowledged = run.has_acknowledged();
    // The callback sees the steps that the model takes. One that spends a budget is a failure.
    let verdict = validator.validate(&run, &mut |_, action, _| {
        reach.tried.extend(Budget::spent_by(action).map(Budget::label));
    });
    tally.judging += timer.elapsed();
    tally.events += run.events();

    let report = match verdict {
        Verdict::Allowed { searched, .. } => {
            // `searched` counts the states tried after the first order of the events got stuck.
            if searched > 0 {
                tally.reordered += 1;
            }
            return Ok(reach);
        }
        Verdict::Refused(rejection) => rejection.report(&run),
        Verdict::Unreadable(what) => what,
    };
    tally.refused.push(RejectedRun { seed, logs, report });
    Ok(reach)
}

/// Measures a thread's CPU time, which unlike wall time does not depend on the machine's load.
#[derive(Debug)]
pub struct CpuTimer {
    wall: Instant,
    cpu_time: Option<Duration>,
}

impl CpuTimer {
    /// Starts measuring the calling thread.
    pub fn start() -> Self {
        Self { wall: Instant::now(), cpu_time: cpu_time() }
    }

    /// CPU time since the start, or wall time where the system does not report it.
    pub fn elapsed(&self) -> Duration {
        match (self.cpu_time, cpu_time()) {
            (Some(then), Some(now)) => now.saturating_sub(then),
            _ => self.wall.elapsed(),
        }
    }
}

/// Reads the calling thread's CPU time, which Linux reports in nanoseconds.
fn cpu_time() -> Option<Duration> {
    let schedstat = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    schedstat.split_whitespace().next()?.parse().ok().map(Duration::from_nanos)
}
