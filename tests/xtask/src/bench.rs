//! `cargo xtask bench`: times our search engine beside stateright's checker, on one thread.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klog_model::Protocol;
use klog_model_tests::samples::election;
use klog_search::system::System;
use klog_search::{Engine, Limits, scenario, search};
use levelwise::Options;
use levelwise::stateright_actors::Stateright;
use levelwise::system::Actors;
use stateright::{Checker as _, Model as _};

const RUNS: usize = 5;

pub fn run() {
    compare("the replication model", replication);
    compare("an election", election);
}

/// Searches a scenario for every invariant and witness, and returns the number of states.
fn replication(engine: Engine) -> u64 {
    let bounds = scenario::by_name("under-min-isr").expect("a scenario").bounds;
    let system = Arc::new(System::new(Protocol::plain(), bounds));
    search(&system, None, &Limits { threads: 1, engine, ..Limits::default() }).figures.unique
}

/// Searches a plain `ActorModel` with timers and crashes, and returns the number of states.
fn election(engine: Engine) -> u64 {
    let model = election::model(&election::Setup::large());
    if engine == Engine::Stateright {
        return model.checker().threads(1).spawn_bfs().join().unique_state_count() as u64;
    }
    let space = Actors::new(Stateright::new(model).unbounded(), 0);
    levelwise::search(&space, &Options { threads: 1, ..Options::default() }).unique
}

/// The engines take turns, so that the machine's load affects both.
fn compare(name: &str, search: fn(Engine) -> u64) {
    let timed = |engine| {
        let started = Instant::now();
        (search(engine), started.elapsed())
    };
    let runs = (0..RUNS).map(|_| (timed(Engine::Levelwise), timed(Engine::Stateright)));
    let (ours, theirs): (Vec<_>, Vec<_>) = runs.unzip();

    let ((states, ours), (their_states, theirs)) = (median(ours), median(theirs));
    assert_eq!(states, their_states, "both engines visit the same states");
    let ratio = theirs.div_duration_f64(ours);
    println!("{name}: {states} states in {ours:.2?}, {ratio:.2} times as fast as stateright");
}

fn median(mut runs: Vec<(u64, Duration)>) -> (u64, Duration) {
    runs.sort_by_key(|(_, time)| *time);
    runs[runs.len() / 2]
}
