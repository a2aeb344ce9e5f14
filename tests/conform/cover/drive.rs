//! Takes ways through a scenario on the real code, and counts which of its steps they took.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use klog_model::system::System;
use klog_trace::Action;

use crate::adapter::Storage;
use crate::lockstep::Difference;
use crate::replay::{Doomed, replay};
use crate::script::{Scribe, sign};

/// What came of the ways.
#[derive(Debug, Default)]
pub struct Driven {
    /// Steps taken on the real code, each compared.
    pub steps: u64,
    /// How many different ones: by the state of the model and what was done there.
    pub distinct: u64,
    /// The time that the real code and the comparison took, of all threads together.
    pub took: Duration,
    /// The first way on which model and code differ.
    pub difference: Option<Difference>,
}

/// What a thread did.
#[derive(Default)]
struct Part {
    steps: u64,
    taken: BTreeSet<(u64, Action)>,
    took: Duration,
    difference: Option<Difference>,
}

/// Takes each of these ways as a trace; each thread up to the first that differs.
pub fn drive<D: Storage>(
    system: &System,
    scenario: &str,
    ways: &[Vec<Action>],
    threads: usize,
) -> Driven {
    let size = ways.len().div_ceil(threads.max(1)).max(1);
    let parts: Vec<Part> = thread::scope(|scope| {
        let part = |ways| {
            let system = system.beside();
            scope.spawn(move || drive_part::<D>(&system, scenario, ways))
        };
        let parts: Vec<_> = ways.chunks(size).map(part).collect();
        parts.into_iter().map(|part| part.join().expect("a panic ends it all")).collect()
    });
    let mut driven = Driven::default();
    let mut taken = BTreeSet::new();
    for part in parts {
        driven.steps += part.steps;
        driven.took += part.took;
        driven.difference = driven.difference.or(part.difference);
        taken.extend(part.taken);
    }
    Driven { distinct: taken.len() as u64, ..driven }
}

fn drive_part<D: Storage>(system: &System, scenario: &str, ways: &[Vec<Action>]) -> Part {
    let (scribe, mut part) = (Scribe::new(system, scenario), Part::default());
    for way in ways {
        let trace = scribe.write(way.iter().copied(), |before, action, _| {
            part.taken.insert((system.space().fingerprint(&before.row()), action));
        });
        let began = Instant::now();
        let done = replay::<D>(&trace, Doomed::Once);
        part.took += began.elapsed();
        match done {
            Ok(done) => part.steps += done.steps as u64,
            Err(failure) => {
                part.difference = Some(Difference { trace: sign(trace), failure });
                return part;
            }
        }
    }
    part
}
