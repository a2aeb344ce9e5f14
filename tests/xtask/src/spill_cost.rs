//! Measures the cost of spilling, checkpointing and resuming on a space of ten million states.
//!
//! The space is written by hand. A state is a *row* of three words, and `visit` passes each
//! successor with its fingerprint to the search's `Sink`.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use levelwise::fingerprint::{mix, of_words};
use levelwise::{Checkpoint, Goal, Limits, Options, Outcome, Sink, Space, Spill};

/// A state space that is either a grid or a random graph. The grid has three counters up to 214,
/// and 643 levels. The graph has ten million states with three successors each, and 18 levels.
struct Synthetic {
    random: bool,
}

const STATES: u64 = 10_000_000;
const TOP: u32 = 214;

impl Space for Synthetic {
    type Action = u64;
    type Worker = ();

    fn worker(&self) {}

    fn seed(&self) -> u64 {
        1
    }

    fn kinds(&self) -> Vec<String> {
        vec!["step".to_owned()]
    }

    fn goals(&self) -> Vec<Goal> {
        vec![Goal::always("nothing")]
    }

    fn initial(&self, (): &mut (), sink: &mut impl Sink<u64>) {
        sink.start(of_words(&[0; 3], 1), &[0; 3]);
    }

    fn visit(&self, (): &mut (), row: &[u32], sink: &mut impl Sink<u64>) {
        for n in 0..3 {
            let mut next = [row[0], row[1], row[2]];
            if self.random {
                let state = u64::from(row[0]) + 1 + STATES * n;
                next = [(mix(state) % STATES) as u32; 3];
            } else if next[n as usize] < TOP {
                next[n as usize] += 1;
            } else {
                continue;
            }
            if sink.expands() {
                sink.step(0, of_words(&next, 1), &next, || n);
            }
        }
    }
}

/// CPU seconds of this process, where available. Wall time is unreliable on shared machines.
fn cpu() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    // After the command's name come 11 other fields, and then user and system time in 1/100 s.
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The number of threads.
    #[arg(default_value_t = 1)]
    threads: usize,
    /// Number the states at random, so that neighbours lie far apart.
    #[arg(long)]
    random: bool,
    /// The folder for the files [default: the temporary folder].
    #[arg(long)]
    folder: Option<PathBuf>,
}

pub fn run(&Args { threads, random, ref folder }: &Args) {
    let space = Synthetic { random };
    let folder = folder.clone().unwrap_or_else(std::env::temp_dir).join("spill_cost");

    // Runs a search, prints a line about it, and returns its peak memory.
    let measure = |what: &str, run: &dyn Fn() -> Outcome| {
        let start = Instant::now();
        let cpu_before = cpu();
        let outcome = run();
        let seconds = start.elapsed().as_secs_f64();
        let cpu_seconds = cpu() - cpu_before;

        let states = u32::try_from(outcome.unique).expect("ten million states");
        let per_second = f64::from(states) / cpu_seconds / 1e6;
        assert!(outcome.disk.is_none(), "{:?}", outcome.disk);
        println!(
            "{what:30} {} states {seconds:6.2} s, {cpu_seconds:6.2} of cpu: {per_second:5.2} M/s  \
                {:4} MiB  {:5} MiB written",
            outcome.unique,
            mib(outcome.bytes),
            mib(outcome.spilled),
        );
        outcome.bytes
    };

    // The search in memory is the baseline for time and memory.
    let base = Options { threads, ..Options::default() };
    let peak_in_memory = measure("in memory", &|| levelwise::search(&space, &base));

    // Allow spilling, first with more memory than is needed, and then with a fraction of it. A
    // search that spills needs at least 16 MiB.
    let spilling = |memory| Options {
        limits: Limits { memory: Some(memory), ..Limits::default() },
        spill: Some(Spill::to(&folder)),
        ..base.clone()
    };
    measure("spilling, enough memory", &|| {
        levelwise::search(&space, &spilling(2 * peak_in_memory))
    });
    for divisor in [2, 4, 8] {
        let memory = (peak_in_memory / divisor).max(16 << 20);
        let what = format!("spilling, {} MiB", mib(memory));
        measure(&what, &|| levelwise::search(&space, &spilling(memory)));
    }

    // Write a checkpoint every second. Stop halfway and resume, and then search in one go.
    let checkpoint = Checkpoint {
        time: Some(Duration::from_secs(1)),
        ..Checkpoint::to(folder.join("kept"), "the example")
    };
    let checkpointing = Options { checkpoint: Some(checkpoint), ..base.clone() };
    let half = Limits { states: Some(STATES / 2), ..Limits::default() };
    let half = Options { limits: half, ..checkpointing.clone() };
    measure("half of it, with checkpoints", &|| levelwise::search(&space, &half));
    measure("resumed", &|| {
        levelwise::resume(&space, &checkpointing).expect("an intact checkpoint")
    });
    std::fs::remove_dir_all(&folder).expect("it was made");

    measure("all of it, with checkpoints", &|| levelwise::search(&space, &checkpointing));
    std::fs::remove_dir_all(&folder).expect("it was made");
}
