//! `conform chaos --simulated`: runs seeds in the simulator, and explains the first failed run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use klog_sim::chaos::{Counts, Finding, Report, SCHEDULE_FILE};
use klog_sim::simulator::{self, Outcome, Plan, Survival};
use serde::Serialize;
use serde_json::json;

use super::{Args, Ran, fail, name, quoted, reach, side_by_side, summary, verdict};
use crate::cli::{Format, complain, progress};

/// The number of failed runs that are listed and keep their folder. The others can be repeated from
/// their seeds.
const TOLD: usize = 8;

const EXCUSED: &str =
    "records with no copy left, or lost in a forced election, are GONE but not counted as lost\n";

/// The settings that all runs of one command share.
pub struct Simulation<'a> {
    pub args: &'a Args,
    plan: Option<Plan>,
    out: PathBuf,
}

#[derive(Serialize)]
pub struct Simulated {
    #[serde(flatten)]
    pub ran: Ran,
    #[serde(rename = "simulated_seconds")]
    duration: f64,
    digest: String,
    #[serde(flatten)]
    survival: Survival,
    limits_reached: BTreeMap<&'static str, u64>,
    #[serde(skip)]
    tally: BTreeMap<&'static str, u64>,
    /// The real time that the run took.
    #[serde(skip)]
    seconds: f64,
}

pub fn run(args: &Args) -> u8 {
    let simulation = match Simulation::new(args) {
        Ok(simulation) => simulation,
        Err(what) => return complain(&what),
    };
    #[cfg(feature = "mutants")]
    if args.mutants.are_asked() {
        return super::mutants::simulate(&simulation);
    }
    let started = Instant::now();
    let failed = AtomicUsize::new(0);
    let is_kept = |report: &Report| {
        args.keep || !report.findings.is_empty() && failed.fetch_add(1, Ordering::SeqCst) < TOLD
    };
    let first = Mutex::new(BTreeMap::new());
    let job = |nth| {
        let (simulated, outcome) = simulation.run(nth, is_kept)?;
        if !outcome.report.findings.is_empty() {
            let mut first = first.lock().expect("no job panics");
            first.insert(nth, outcome);
            if first.len() > 1 {
                first.pop_last();
            }
        }
        Ok::<_, String>(simulated)
    };
    let all = side_by_side(args, ("runs", simulation.count(7)), job, |_| false);
    let seconds = started.elapsed().as_secs_f64();
    let mut all = match all {
        Ok(all) => all,
        Err(what) => return fail(&what),
    };
    let first = first.into_inner().expect("no job panics").pop_first().map(|it| it.1);
    simulation.conclude(&mut all, first, seconds)
}

impl<'a> Simulation<'a> {
    fn new(args: &'a Args) -> Result<Self, String> {
        let plan = args.schedule.as_deref().map(Plan::read).transpose()?;
        Plan::of_seed(0, &args.episode)?;
        if let Some(out) = &args.out {
            let usable = fs::create_dir_all(out).and_then(|()| tempfile::tempdir_in(out));
            usable.map_err(|error| unwritable(out, &error))?;
        }
        Ok(Self { args, plan, out: args.out.clone().unwrap_or_else(std::env::temp_dir) })
    }

    pub fn count(&self, default: u64) -> u64 {
        self.args.runs.unwrap_or(if self.plan.is_some() { 1 } else { default })
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(self.args.patience.into())
    }

    pub fn run(
        &self,
        nth: u64,
        is_kept: impl Fn(&Report) -> bool,
    ) -> Result<(Simulated, Outcome), String> {
        let of_seed = || Plan::of_seed(self.args.seed.wrapping_add(nth), &self.args.episode);
        let (plan, started) = (self.plan.clone().map_or_else(of_seed, Ok)?, Instant::now());
        let (seed, brokers) = (plan.seed(), plan.brokers());
        let outcome =
            simulator::run(&plan, self.patience()).map_err(|why| format!("seed {seed}: {why}"))?;
        let seconds = started.elapsed().as_secs_f64();
        let folder = is_kept(&outcome.report).then(|| self.keep(seed, &outcome)).transpose()?;
        let reach = outcome.reach.clone();
        let simulated = Simulated {
            ran: Ran { seed, brokers, report: outcome.report.clone(), folder, reach },
            duration: outcome.simulated.as_secs_f64(),
            digest: format!("{:016x}", outcome.digest),
            survival: outcome.survival,
            limits_reached: outcome.limits_reached.clone(),
            tally: outcome.tally.clone(),
            seconds,
        };
        Ok((simulated, outcome))
    }

    /// Saves the outcome in a new folder, and returns the folder's path.
    fn keep(&self, seed: u64, outcome: &Outcome) -> Result<String, String> {
        let prefix = format!("simulated-{seed}-");
        let folder = tempfile::Builder::new().prefix(&prefix).tempdir_in(&self.out);
        let kept = folder.and_then(|folder| outcome.keep(folder.path()).map(|()| folder.keep()));
        kept.map(|it| it.display().to_string()).map_err(|error| unwritable(&self.out, &error))
    }

    /// Prints the summary, and returns the exit code.
    fn conclude(&self, all: &mut [Simulated], first: Option<Outcome>, seconds: f64) -> u8 {
        let (mut total, mut tally) = (Counts::default(), BTreeMap::<_, u64>::new());
        for it in &*all {
            total += it.ran.report.counts;
            it.tally.iter().for_each(|(name, count)| *tally.entry(*name).or_default() += count);
        }
        let simulated: f64 = all.iter().map(|it| it.duration).sum();
        let speed = simulated / all.iter().map(|it| it.seconds).sum::<f64>();
        let runs =
            |count: fn(Survival) -> u64| all.iter().filter(|it| count(it.survival) > 0).count();
        let (one, none) = (runs(|it| it.records_with_one_copy), runs(|it| it.records_with_no_copy));
        let (forced, given_up) = (runs(|it| it.forced_elections), runs(|it| it.records_given_up));
        let unjudged = runs(|survival| survival.lost_majorities);
        let at_risk = runs(|survival| survival.batches_at_risk_in_a_reassignment);
        let after_destroyed = runs(|survival| survival.records_after_a_destroyed_batch);
        let lowered = runs(|survival| survival.lowered_log_starts);
        let lowered_end = runs(|survival| survival.lowered_log_ends);
        let claimed = runs(|survival| survival.claimed_tails);
        let compacted = runs(|survival| survival.inherited_compactions);
        let regained = runs(|survival| survival.regained_fronts);
        let finished = runs(|survival| survival.finished_deletions);
        let outdated = runs(|survival| survival.outdated_logs);
        let at_limits = runs_at_limits(all);
        let told = (self.args.format == Format::Human).then(|| self.tell(all, first));
        let failures = match told.transpose() {
            Ok(text) => text.unwrap_or_default(),
            Err(what) => return fail(&what),
        };
        let ran: Vec<_> = all.iter().map(|run| &run.ran).collect();
        let verdict = verdict(self.args, &ran);
        let pace = format!("{speed:.0} times as fast as real time on each core");
        let time = format!("simulated time: {simulated:.0} s, {pace}\n");
        let copies = format!(
            "runs in which a record had one copy left: {one}, no copy left: {none}\n\
             runs with a forced election: {forced}, in which it lost records: {given_up}\n\
             runs in which a dropped replica put a damaged batch outside the guarantee: {at_risk}\n\
             runs that lost most voters, which the model does not judge: {unjudged}\n\
             fixed limits that some run reached: {} of {}\n",
            at_limits.values().filter(|runs| **runs > 0).count(),
            at_limits.len(),
        );
        let excused = if none + given_up > 0 { EXCUSED } else { "" };
        let text =
            [summary(&verdict, &ran, &total, seconds) + &copies + excused, time, failures].concat();
        let document = json!({
            "schema": "klog-conform-chaos/1",
            "total": total,
            "failures_tried": reach(&ran).tried,
            "work": tally,
            "runs_with_one_copy": one,
            "runs_with_no_copy": none,
            "runs_with_forced_election": forced,
            "runs_with_records_given_up": given_up,
            "runs_with_batches_at_risk": at_risk,
            "runs_with_records_after_a_destroyed_batch": after_destroyed,
            "runs_with_lowered_log_start": lowered,
            "runs_with_lowered_log_end": lowered_end,
            "runs_with_claimed_tail": claimed,
            "runs_with_inherited_compaction": compacted,
            "runs_with_regained_front": regained,
            "runs_with_finished_deletion": finished,
            "runs_with_lost_majority": unjudged,
            "runs_with_outdated_logs": outdated,
            "runs_that_reached_a_limit": at_limits,
            "runs": all,
            "seconds": seconds,
            "simulated_seconds": simulated,
            "times_real_time": speed,
        });
        verdict.report(self.args.format, &text, &document)
    }

    /// Returns the report lines for failed and kept runs, then the timeline of the first failed
    /// run.
    fn tell(&self, all: &mut [Simulated], mut outcome: Option<Outcome>) -> Result<String, String> {
        let (mut lines, mut first, mut failed) = (String::new(), String::new(), 0);
        for Simulated { ran, .. } in all {
            let Some(finding) = ran.report.findings.first().cloned() else {
                if let Some(folder) = &ran.folder {
                    let result = ran.result(self.args);
                    let _ = writeln!(lines, "seed {}: {result}; kept in {folder}", ran.seed);
                }
                continue;
            };
            failed += 1;
            if failed > TOLD {
                continue;
            }
            if let Some(outcome) = outcome.take() {
                if ran.folder.is_none() {
                    ran.folder = Some(self.keep(ran.seed, &outcome)?);
                }
                first = self.describe(ran, outcome)?;
            } else {
                let line = format!("seed {}: FAILED; {}", ran.seed, sentence(&finding));
                let _ = writeln!(lines, "{}", line.chars().take(100).collect::<String>());
            }
        }
        if failed > TOLD {
            let _ = writeln!(lines, "{} more failed; --format json lists them", failed - TOLD);
        }
        Ok(lines + &first)
    }

    /// Returns the timeline of a failed run. A run generated from a seed is shrunk first, and the
    /// shrunk run is saved in the subfolder `shrunk`.
    fn describe(&self, ran: &Ran, outcome: Outcome) -> Result<String, String> {
        let (seed, folder) = (ran.seed, ran.folder.as_deref().unwrap_or_default());
        let mut text = format!("\nseed {seed}: FAILED; kept in {folder}\n");
        let program = std::env::args_os().next().map_or("conform".into(), PathBuf::from);
        let mut command = format!("{} chaos --simulated", quoted(&program));
        if self.args.patience != 60 {
            let _ = write!(command, " --patience {}", self.args.patience);
        }
        let of_file = |file: &Path| format!("{command} --schedule {}", quoted(file));
        let of_seed = || {
            let kinds = self.args.episode.iter().flat_map(|name| [" --episode ", name]);
            format!("{command}{} --seed {seed} --runs 1", kinds.collect::<String>())
        };
        let mut commands =
            format!("again: {}\n", self.args.schedule.as_deref().map_or_else(of_seed, of_file));
        progress::status(format!("shrinking seed {seed}"));
        let shrunk = self.plan.is_none().then(|| simulator::shrink(&outcome, self.patience()));
        let shrunk = shrunk.flatten();
        if let Some(shrunk) = &shrunk {
            let inner = Path::new(folder).join("shrunk");
            shrunk.keep(&inner).map_err(|error| unwritable(&inner, &error))?;
            let _ = writeln!(commands, "shrunk: {}", of_file(&inner.join(SCHEDULE_FILE)));
            text += "shrunk to ";
        }
        let outcome = shrunk.unwrap_or(outcome);
        text += &outcome.story();
        for finding in outcome.report.findings.iter().take(3) {
            let _ = writeln!(text, "{}", sentence(finding));
        }
        Ok(text + &commands)
    }
}

fn sentence(Finding { kind, text }: &Finding) -> String {
    format!("{}: {text}", name(*kind))
}

fn unwritable(folder: &Path, error: &io::Error) -> String {
    format!("{}: {error}; name a folder that you can write to with --out", folder.display())
}

/// Counts the runs that have reached each of the brokers' fixed limits.
fn runs_at_limits(all: &[Simulated]) -> BTreeMap<&'static str, u64> {
    let mut runs = BTreeMap::new();
    for (limit, times) in all.iter().flat_map(|run| &run.limits_reached) {
        *runs.entry(*limit).or_default() += u64::from(*times > 0);
    }
    runs
}
