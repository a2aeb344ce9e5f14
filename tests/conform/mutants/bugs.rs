//! Known bugs on the real code: with the mistake made, it does what the trace of the broken model
//! says; without, it parts from it where the header says.

use klog::disk::MemDisk;
use klog::mutant::{self, NAMES, UNWATCHED};
use klog_model::fault::Fault;
use klog_trace::Expect;

use super::means::Named;
use super::quiet;
use crate::replay::{Doomed, Followed, follow, replay};

/// A trace of a broken protocol, and what the real code does with it.
#[derive(Clone, Debug)]
pub struct Bug {
    /// The trace's name.
    pub trace: String,
    /// The broken rules.
    pub faults: Vec<Fault>,
    /// The property that the trace shows broken, or what it shows lost.
    pub property: String,
    /// Its steps.
    pub steps: usize,
    /// What the code did that makes the same mistakes: it followed to the end, or why not.
    pub followed: Result<Followed, String>,
    /// Which of its own checks stops that code, if one does.
    pub stopped: Option<String>,
    /// The step in which the correct code parts from the trace, as predicted, or what it did.
    pub parted: Result<usize, String>,
}

impl Bug {
    /// Whether the code went all the way and broke what the trace says is broken. What can no
    /// longer happen is in no line, so there the way is all.
    pub fn is_shown(&self) -> bool {
        let is_judged = klog_trace::property::Property::by_id(&self.property).is_some();
        let breaks = |followed: &Followed| {
            !is_judged || followed.broken.iter().any(|(id, _)| *id == self.property)
        };
        self.followed.as_ref().is_ok_and(breaks) && self.parted.is_ok()
    }
}

/// Every trace that the real code must part from, with the mistakes of its header and without.
pub fn bugs(traces: &[Named]) -> Vec<Bug> {
    let broken = traces.iter().filter(|named| named.trace.header.expect != Expect::Conform);
    quiet::silence(|| broken.map(bug).collect())
}

fn bug(Named { name, trace }: &Named) -> Bug {
    let header = &trace.header;
    let faults = header.faults.iter().filter_map(|name| Fault::by_name(name));
    let faults: Vec<Fault> = faults.collect();
    let names = faults.iter().map(|fault| fault.info().name);
    let mut mistakes: Vec<&str> = names.filter(|name| NAMES.contains(name)).collect();
    let with = |mistakes: &[&str]| {
        let done = quiet::caught(|| follow::<MemDisk>(trace, || drop(mutant::make(mistakes))));
        mutant::make(&[]);
        done
    };
    let stopped = with(&mistakes).err();
    mistakes.push(UNWATCHED);
    let followed = with(&mistakes).and_then(|done| done.map_err(|failure| failure.headline()));
    let parted = match quiet::caught(|| replay::<MemDisk>(trace, Doomed::Once)) {
        Ok(Ok(replayed)) => replayed.parted.ok_or_else(|| "agrees".to_owned()),
        Ok(Err(failure)) => Err(failure.headline()),
        Err(said) => Err(said),
    };
    let (property, steps) = (header.property.clone(), trace.steps.len());
    Bug { trace: name.clone(), faults, property, steps, followed, stopped, parted }
}
