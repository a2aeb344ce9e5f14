//! Many runs of the real cluster, each judged at once, with no file between.

use std::ops::Range;
use std::thread;
use std::time::Duration;

use klog_model::protocol::Protocol;
use klog_model::system::System;
use klog_trace::trace::{Bounds, Interleaving, fnv1a};

use super::accept::{Judge, Verdict};
use super::clock::Work;
use super::join::{Log, Run};
use super::recorder::{Logs, name_of_log};
use super::simulate::Simulation;
use crate::adapter::Fault;
use crate::anomalies::judge::{Anomaly, judge};
use crate::chance::Dice;

/// States of nodes that are remembered before the memory is begun anew.
pub const REMEMBERED: usize = 200_000;

/// What is to be run.
#[derive(Clone, Debug)]
pub struct Batch {
    /// A run for each seed.
    pub seeds: Range<u64>,
    /// Steps of each.
    pub steps: usize,
    /// The bounds of the runs in turn.
    pub bounds: Vec<Bounds>,
    /// How many run at once.
    pub threads: usize,
    /// Whether consumers poll after every step, and what clients see is judged too.
    pub clients: bool,
}

/// A run that was not allowed.
#[derive(Debug)]
pub struct Refused {
    /// What it went by.
    pub seed: u64,
    /// What the processes wrote.
    pub logs: Logs,
    /// What is wrong with it.
    pub report: String,
}

/// What came of them.
#[derive(Debug, Default)]
pub struct Tally {
    /// Runs.
    pub runs: usize,
    /// Steps taken on the real code.
    pub steps: usize,
    /// Events written, and all of them judged but for those behind a refusal.
    pub events: usize,
    /// Runs of which some events had to be taken in another order than the first.
    pub reordered: usize,
    /// Runs that the model does not allow, by seed.
    pub refused: Vec<Refused>,
    /// Steps after which consumers polled.
    pub looked: usize,
    /// Records that were acknowledged to clients by then.
    pub acknowledged: usize,
    /// What clients saw go wrong, by seed.
    pub anomalies: Vec<(u64, Anomaly)>,
    /// The sum of the fingerprints of all logs: the same runs have the same.
    pub fingerprint: u64,
    /// How long threads worked to read, join and judge.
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
pub fn simulate(seed: u64, bounds: &Bounds, steps: usize) -> Result<(Logs, usize), Fault> {
    let mut run = Simulation::new(&name_of(seed), bounds)?;
    let taken = run.run(&mut Dice::new(seed), steps)?;
    Ok((run.finish(), taken))
}

fn name_of(seed: u64) -> String {
    format!("seed-{seed}")
}

/// The sum of the fingerprints of these logs.
pub fn fingerprint(logs: &Logs) -> u64 {
    logs.iter().fold(0, |sum, log| sum.wrapping_add(fnv1a(log)))
}

/// The logs of a run as they would be read from files.
pub fn joined(run: &str, logs: &Logs) -> Result<Run, String> {
    let logs = (0..)
        .zip(logs)
        .map(|(process, text)| Log::read(&format!("{run}/{}", name_of_log(process)), text.clone()));
    Run::join(logs.collect::<Result<_, _>>()?)
}

/// Runs and judges all of them.
pub fn run(batch: &Batch) -> Result<Tally, Fault> {
    let parts: Vec<Result<Tally, Fault>> = thread::scope(|scope| {
        let part = |nth| scope.spawn(move || part(batch, nth));
        let parts: Vec<_> = (0..batch.threads.max(1)).map(part).collect();
        parts.into_iter().map(|part| part.join().expect("a panic ends it all")).collect()
    });
    let mut tally = Tally::default();
    for part in parts {
        tally.add(part?);
    }
    tally.refused.sort_by_key(|refused| refused.seed);
    tally.anomalies.sort_by_key(|(seed, _)| *seed);
    Ok(tally)
}

/// The runs of every so manieth bounds: those with the same share what is known of the model.
fn part(batch: &Batch, nth: usize) -> Result<Tally, Fault> {
    let mut tally = Tally::default();
    let each = batch.bounds.iter().enumerate().skip(nth).step_by(batch.threads.max(1));
    for (place, bounds) in each {
        let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
        let is_its = |seed: &u64| seed % batch.bounds.len() as u64 == place as u64;
        let mut seeds = batch.seeds.clone().filter(is_its).peekable();
        while seeds.peek().is_some() {
            let system = System::new(Protocol::klog(), bounds.clone());
            let mut judge = Judge::new(&system);
            while judge.remembers() < REMEMBERED
                && let Some(seed) = seeds.next()
            {
                judge_one(&mut tally, &mut judge, seed, batch)?;
            }
        }
    }
    Ok(tally)
}

/// The same as [`simulate`], with consumers, and what clients see is judged.
fn watch(
    tally: &mut Tally,
    seed: u64,
    bounds: &Bounds,
    steps: usize,
) -> Result<(Logs, usize), Fault> {
    let mut run = Simulation::new(&name_of(seed), bounds)?.watched()?;
    let taken = run.run(&mut Dice::new(seed), steps)?;
    if let Some(watch) = run.watch() {
        tally.looked += watch.looked();
        tally.acknowledged += watch.history().acknowledged().count();
        tally.anomalies.extend(judge(watch.history()).into_iter().map(|found| (seed, found)));
    }
    Ok((run.finish(), taken))
}

fn judge_one(
    tally: &mut Tally,
    judge: &mut Judge<'_>,
    seed: u64,
    batch: &Batch,
) -> Result<(), Fault> {
    let (logs, taken) = if batch.clients {
        watch(tally, seed, judge.bounds(), batch.steps)?
    } else {
        simulate(seed, judge.bounds(), batch.steps)?
    };
    tally.runs += 1;
    tally.steps += taken;
    tally.fingerprint = tally.fingerprint.wrapping_add(fingerprint(&logs));
    let work = Work::begin();
    let run = joined(&name_of(seed), &logs).map_err(Fault::Internal)?;
    let verdict = judge.follow(&run, &mut |_, _, _| {});
    tally.judging += work.done();
    tally.events += run.events();
    let report = match verdict {
        Verdict::Allowed { searched, .. } => {
            tally.reordered += usize::from(searched > 0);
            return Ok(());
        }
        Verdict::Refused(refusal) => refusal.report(&run),
        Verdict::Unreadable(what) => what,
    };
    tally.refused.push(Refused { seed, logs, report });
    Ok(())
}
