//! Reproduces known bugs: a mutant must behave like the model with the same fault.
//!
//! With its mutants on, the implementation follows a faulty trace to the end.
//! With them off, it diverges at the step that the header predicts.
//!
//! The switch `UNWATCHED` turns the code's own assertions off.

use klog::mutant::{self, NAMES, UNWATCHED};
use klog::storage::disk::MemDisk;
use klog_conform::replay::{FollowSummary, follow};
use klog_model::fault::Fault;
use klog_trace::Expect;

use super::kill::NamedTrace;
use super::{catch_panic, silence_panics};

/// A trace of a faulty protocol, and how the implementation behaves along it.
#[derive(Clone, Debug)]
pub struct Bug {
    /// The file name without its extension.
    pub trace: String,
    /// The faults that the header names.
    pub faults: Vec<Fault>,
    /// The id of the violated safety or progress property.
    pub property: String,
    /// The length of the trace.
    pub steps: usize,
    /// The result of replaying the whole trace on the mutant, or the reason why the replay failed.
    pub followed: Result<FollowSummary, String>,
    /// The first of the implementation's own assertions that the mutant fails.
    pub stopped: Option<String>,
    /// The step at which the unmutated code diverged as predicted, or an error if it did not.
    pub parted: Result<usize, String>,
}

impl Bug {
    /// Whether the mutant followed the whole trace and violated its property, while the unmutated
    /// code diverged as predicted. For a liveness property no violation is required, because a
    /// trace does not record one.
    pub fn is_reproduced(&self) -> bool {
        let is_safety = klog_trace::progress::Progress::by_id(&self.property).is_none();
        let violates = |followed: &FollowSummary| {
            !is_safety || followed.broken.iter().any(|(id, _)| *id == self.property)
        };
        self.followed.as_ref().is_ok_and(violates) && self.parted.is_ok()
    }
}

/// Runs every trace from which the implementation must diverge, with and without its mutants.
pub fn bugs(traces: &[NamedTrace]) -> Vec<Bug> {
    let broken = traces.iter().filter(|named| named.trace.header.expect != Expect::Conform);
    silence_panics(|| broken.map(bug).collect())
}

fn bug(NamedTrace { name, trace }: &NamedTrace) -> Bug {
    let header = &trace.header;
    let faults = header.faults.iter().filter_map(|name| Fault::by_name(name));
    let faults: Vec<Fault> = faults.collect();
    let names = header.faults.iter().map(String::as_str);
    let mut active: Vec<&str> = names.filter(|name| NAMES.contains(name)).collect();

    // `follow` requires the code to match the faulty trace in every step, and collects the
    // properties that it violates. It turns the mutants on only after the cluster is set up,
    // because a trace starts from a correct partition.
    let follow_with = |active: &[&str]| {
        let result = catch_panic(|| follow::<MemDisk>(trace, || drop(mutant::enable(active))));
        mutant::enable(&[]);
        result
    };
    // The first replay finds the assertion that fails. The second has the assertions switched off,
    // so that it can reach the end.
    let stopped = follow_with(&active).err();
    active.push(UNWATCHED);
    let followed =
        follow_with(&active).and_then(|result| result.map_err(|failure| failure.headline()));

    // The third replay has no mutant, and the code must part from the trace.
    let parted = match catch_panic(|| klog_conform::replay(trace)) {
        Ok(Ok(replayed)) => replayed.diverged_at.ok_or_else(|| "agrees".to_owned()),
        Ok(Err(failure)) => Err(failure.headline()),
        Err(message) => Err(message),
    };
    let property = header.property.clone();
    let steps = trace.steps.len();
    Bug { trace: name.clone(), faults, property, steps, followed, stopped, parted }
}
