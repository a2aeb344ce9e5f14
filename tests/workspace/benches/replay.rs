//! Replay throughput on the committed traces, in steps per second.
//!
//! `cargo bench --bench replay`. Each step encodes and decodes real frames and compares the
//! complete state of every node.

#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

use std::hint::black_box;
use std::path::Path;
use std::time::Instant;

use klog::storage::disk::MemDisk;
use klog_conform::replay::{StaleCheck, replay_on};
use klog_harness::files;
use klog_trace::Trace;
use mimalloc::MiMalloc;

/// The allocator that `conform` uses.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The required steps per second.
const TARGET: f64 = 100_000.0;

const ROUNDS: usize = 100;

fn replay_all(traces: &[Trace]) -> usize {
    let replayed_steps = |trace| {
        let result = replay_on::<MemDisk>(black_box(trace), StaleCheck::Once);
        result.expect("every committed trace replays").steps
    };
    traces.iter().map(replayed_steps).sum()
}

fn main() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("in the workspace");
    let paths = files::committed(root).expect("traces are committed");
    let traces: Vec<Trace> = paths.iter().map(|path| files::read(path).expect("a trace")).collect();
    let steps = replay_all(&traces);

    let time_round = |_| {
        let began = Instant::now();
        black_box(replay_all(&traces));
        began.elapsed()
    };
    let fastest = (0..ROUNDS).map(time_round).min().expect("a round");
    let rate = f64::from(u32::try_from(steps).expect("few steps")) / fastest.as_secs_f64();
    let verdict = if rate >= TARGET { "reached" } else { "MISSED" };
    println!(
        "{} traces, {steps} steps: {rate:.0} steps/s at best, {:.2} us a step; {TARGET:.0} \
         steps/s {verdict}",
        traces.len(),
        1e6 / rate
    );
}
