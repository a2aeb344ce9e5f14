//! `conform simulate`: the real cluster runs by itself, and each process writes a log.

use std::env::current_dir;
use std::fs;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

use klog_conform::adapter::Fault;
use klog_conform::back::bounds;
use klog_conform::back::explore::{Guide, Seen, explore};
use klog_conform::back::many::{self, Batch, Refused, Tally};
use klog_conform::back::recorder::{Logs, name_of_log};
use klog_conform::core_set;
use klog_model::scenario;
use klog_trace::Action;
use klog_trace::trace::Bounds;
use klog_trace::usage::say;
use serde_json::json;

use super::common::Threads;
use super::{Format, INTERNAL, USAGE, complain, printed};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Simulate {
    /// What chance goes by; each further run takes the next number.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// How many runs.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub runs: u64,
    /// How many steps a run has, if no number of it grows too large before.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub steps: usize,
    /// Take the bounds of this scenario (`check list scenarios`).
    #[arg(long, value_name = "NAME")]
    pub scenario: Option<String>,
    /// Another bound, such as crashes=3 or clock=exact; may be given several times.
    #[arg(long = "bound", value_name = "NAME=VALUE")]
    pub bounds: Vec<String>,
    /// Write the logs to this folder, those of several runs each to a folder in it.
    #[arg(long, value_name = "FOLDER", required_unless_present_any = ["accept", "coverage"])]
    pub out: Option<PathBuf>,
    /// Judge each run at once, and write only the logs of those that are refused.
    #[arg(long)]
    pub accept: bool,
    /// Let consumers poll after every step, and judge what clients see go wrong too.
    #[arg(long, requires = "accept")]
    pub clients: bool,
    /// Count the classes of steps that so many steps show, by chance alone and with a schedule that
    /// looks for new ones.
    #[arg(long, conflicts_with = "accept")]
    pub coverage: bool,
    #[command(flatten)]
    pub threads: Threads,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    pub format: Format,
}

/// The bounds of each run in turn.
pub fn all_bounds(scenario: Option<&str>, changes: &[String]) -> Result<Vec<Bounds>, String> {
    let all = match scenario {
        None if changes.is_empty() => return Ok(bounds::all()),
        None => bounds::usual(),
        Some(name) => {
            let unknown = || {
                format!("there is no scenario `{name}`; `check list scenarios` names all of them")
            };
            scenario::by_name(name).ok_or_else(unknown)?.bounds
        }
    };
    let bounds = changes.iter().try_fold(all, |bounds, flag| bounds::change(&bounds, flag))?;
    Ok(vec![bounds])
}

/// Writes the logs of one run.
pub fn write(folder: &Path, logs: &Logs) -> Result<(), String> {
    let told = |e: io::Error| format!("{}: {e}; name a folder to write to", folder.display());
    fs::create_dir_all(folder).map_err(told)?;
    for (process, log) in logs.iter().enumerate() {
        fs::write(folder.join(name_of_log(process)), log).map_err(told)?;
    }
    Ok(())
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Simulate) -> u8 {
    let bounds = match all_bounds(wanted.scenario.as_deref(), &wanted.bounds) {
        Ok(bounds) => bounds,
        Err(what) => return complain(&what),
    };
    let done = if wanted.coverage {
        cover(wanted, &bounds)
    } else if wanted.accept {
        judge(wanted, bounds)
    } else {
        keep(wanted, &bounds)
    };
    match done {
        Ok((lines, exit)) => printed(print(&lines), exit),
        Err((what, exit)) => {
            say(&what);
            exit
        }
    }
}

const SCHEMA: &str = "klog-conform-simulate/1";

/// What is printed, and the exit code; or what is wrong, and the exit code.
type Done = Result<(String, u8), (String, u8)>;

fn failed(seed: u64) -> impl Fn(Fault) -> (String, u8) {
    move |fault| (format!("seed {seed}: {fault}; this program failed"), INTERNAL)
}

/// Writes the logs of each run.
fn keep(wanted: &Simulate, bounds: &[Bounds]) -> Done {
    let out = wanted.out.clone().unwrap_or_default();
    let (mut steps, mut fingerprint) = (0, 0_u64);
    for seed in wanted.seeds() {
        let bounds = many::bounds_of(bounds, seed);
        let done = many::simulate(seed, bounds, wanted.steps);
        let (logs, taken) = done.map_err(failed(seed))?;
        steps += taken;
        fingerprint = fingerprint.wrapping_add(many::fingerprint(&logs));
        let folder = if wanted.runs == 1 { out.clone() } else { out.join(format!("seed-{seed}")) };
        write(&folder, &logs).map_err(|what| (what, USAGE))?;
    }
    let (runs, fingerprint) = (wanted.runs, format!("{fingerprint:016x}"));
    let line = match wanted.format {
        Format::Json => json!({
            "schema": SCHEMA, "runs": runs, "steps": steps, "fingerprint": fingerprint, "exit": 0,
        })
        .to_string(),
        Format::Human => format!(
            "{runs} runs, {steps} steps written to {}, fingerprint {fingerprint}",
            out.display()
        ),
    };
    Ok((line, 0))
}

/// Judges each run, and writes those that are refused.
fn judge(wanted: &Simulate, bounds: Vec<Bounds>) -> Done {
    let threads = wanted.threads.count();
    let (steps, seeds) = (wanted.steps, wanted.seeds());
    let began = Instant::now();
    let batch = Batch { seeds, steps, bounds, threads, clients: wanted.clients };
    let done = many::run(&batch).map_err(failed(wanted.seed))?;
    let seconds = began.elapsed().as_secs_f64();
    let Tally { runs, steps, events, reordered, refused, fingerprint, judging, .. } = done;
    let (looked, acknowledged, anomalies) = (done.looked, done.acknowledged, done.anomalies.len());
    let clients = wanted
        .clients
        .then(|| json!({"looked": looked, "acknowledged": acknowledged, "anomalies": anomalies}));
    let fingerprint = format!("{fingerprint:016x}");
    let exit = if refused.is_empty() && anomalies == 0 { 0 } else { 17 };
    for (seed, anomaly) in &done.anomalies {
        say(&format!("seed {seed}: {anomaly}"));
    }
    for Refused { seed, logs, report } in &refused {
        say(report.trim_end());
        if let Some(out) = &wanted.out {
            write(&out.join(format!("seed-{seed}")), logs).map_err(|what| (what, USAGE))?;
        }
    }
    let refused = refused.len();
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = (events as f64 / judging.as_secs_f64().max(1e-9)) as u64;
    let line = match wanted.format {
        Format::Json => json!({
            "schema": SCHEMA, "runs": runs, "steps": steps, "events": events, "refused": refused,
            "reordered": reordered, "fingerprint": fingerprint, "seconds": seconds,
            "judged_per_second": rate, "clients": clients, "exit": exit,
        })
        .to_string(),
        Format::Human => {
            let seen = format!(
                "\nclients looked after {looked} steps, {acknowledged} records were \
                 acknowledged to them, {anomalies} anomalies"
            );
            let seen = if wanted.clients { seen } else { String::new() };
            format!(
                "{runs} runs, {steps} steps, {events} events, {refused} runs refused, {reordered} \
                 taken in another order, fingerprint {fingerprint}  {seconds:.1} s, {rate} events \
                 judged in a second of work{seen}"
            )
        }
    };
    Ok((line, exit))
}

/// Counts what the same number of steps shows with and without a guide.
fn cover(wanted: &Simulate, bounds: &[Bounds]) -> Done {
    let (mut blind, mut guided) = (Seen::default(), Seen::default());
    let steps = wanted.steps * wanted.runs as usize / bounds.len();
    for (seed, bounds) in (wanted.seed..).zip(bounds) {
        for (guide, seen) in [(Guide::Chance, &mut blind), (Guide::Unseen, &mut guided)] {
            explore(bounds, guide, seed, steps, seen).map_err(failed(seed))?;
        }
    }
    let both = [("chance alone", &blind), ("guided", &guided)];
    // Those that the searched scenarios reach. Who asks from elsewhere has none to compare with.
    let core = current_dir().ok().and_then(|here| core_set::committed(&here).ok());
    let core = core.unwrap_or_default();
    let of_core = |seen: &Seen| seen.classes.intersection(&core).count();
    let count = |seen: &Seen| {
        let (kinds, classes) = (seen.kinds.len(), seen.classes.len());
        json!({
            "steps": seen.steps, "kinds": kinds, "classes": classes, "of_core_set": of_core(seen),
        })
    };
    let line = match wanted.format {
        Format::Json => json!({
            "schema": "klog-conform-coverage/1", "core_set": core.len(), "blind": count(&blind),
            "guided": count(&guided), "exit": 0,
        })
        .to_string(),
        Format::Human => both
            .map(|(name, seen)| {
                let Seen { kinds, classes, steps, .. } = seen;
                let (kinds, all, classes) = (kinds.len(), Action::KINDS.len(), classes.len());
                let (shown, core) = (of_core(seen), core.len());
                format!(
                    "{name}: {steps} steps, {kinds} of {all} kinds, {classes} classes of steps, \
                     {shown} of the {core} of the core set"
                )
            })
            .join("\n"),
    };
    Ok((line, 0))
}

impl Simulate {
    fn seeds(&self) -> Range<u64> {
        self.seed..self.seed.saturating_add(self.runs)
    }
}

fn print(lines: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{lines}")?;
    out.flush()
}
