//! What clients see of real code that makes a known mistake.

use std::collections::BTreeMap;

use klog::disk::MemDisk;
use klog::mutant;
use klog_model::fault::Fault;
use klog_trace::{Action, Trace};

use super::judge::{Class, judge};
use super::{code, model, traces};
use crate::back::bounds;
use crate::back::many::bounds_of;
use crate::back::simulate::Simulation;
use crate::chance::Dice;
use crate::mutants::{mistakes, quiet};

/// Steps of a run.
const STEPS: usize = 1000;

/// Whether the clients of real code that makes the mistakes of this trace's model see what those of
/// the model see. An error says why not.
pub fn sees_the_same(trace: &Trace) -> Result<(), String> {
    let system = traces::system(trace)?;
    let mistakes = mistakes(&system.protocol.faults)?;
    let actions: Vec<Action> = trace.steps.iter().map(|step| step.action).collect();
    let expected = model::history(&system, &actions)?;
    let err = || drop(mutant::make(&mistakes));
    let seen = quiet::silence(|| quiet::caught(|| code::history::<MemDisk>(trace, err)));
    mutant::make(&[]);
    if seen?? == expected { Ok(()) } else { Err("its clients see something else".to_owned()) }
}

/// In how many of so many runs by itself the code with these mistakes shows each class; `None` if
/// it has no place for one. A run in which it stops, or does what no trace can say, is judged up to
/// there.
pub fn simulate(faults: &[Fault], runs: u64) -> Option<BTreeMap<Class, usize>> {
    let (mistakes, all) = (mistakes(faults).ok()?, bounds::all());
    let mut shown = BTreeMap::new();
    quiet::silence(|| {
        for seed in 1..=runs {
            let run = Simulation::quiet(bounds_of(&all, seed)).and_then(Simulation::watched);
            let Ok(mut run) = run else { continue };
            mutant::make(&mistakes);
            // However it ends, what was seen by then counts.
            drop(quiet::caught(|| run.run(&mut Dice::new(seed), STEPS)));
            mutant::make(&[]);
            for anomaly in run.watch().map(|watch| judge(watch.history())).unwrap_or_default() {
                *shown.entry(anomaly.class).or_default() += 1;
            }
        }
    });
    Some(shown)
}
