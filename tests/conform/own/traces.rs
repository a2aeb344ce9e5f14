//! Replays the steps of traces on a replica in another program, and names the bug that it has.
//!
//! A trace supplies only its bounds and its actions. What must happen comes from a protocol, so
//! the trace of a fault leads a correct replica through the situation in which that fault shows.
//!
//! The replica may *decline* an input that it does not implement, which ends that replay. A
//! *milestone* is a step that any check of replication must reach, such as a commit. A known bug
//! *explains* a difference if the model with that bug agrees with the replica in the differing
//! step.

use std::collections::{BTreeMap, BTreeSet};

use klog_protocol::Protocol;
use klog_replay::replay::Failure;
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_terms::bounds::Budget;
use klog_terms::property::{Kind, Property};
use klog_terms::{Action, Trace};

use super::brokers::{Brokers, Disagreement};
use super::diagnosis::known_bugs;
use super::milestones::{self, Milestone};
use super::remote::{Remote, Shared};

/// The most differing traces on which every known bug is tried.
const SAMPLE: usize = 12;

/// How far a replica has followed one trace.
#[derive(Debug)]
pub struct Replayed {
    /// The steps that agree.
    pub steps: usize,
    /// The actions of the trace that the protocol does not enable.
    pub skipped: usize,
    pub ending: Ending,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Ending {
    Agrees,
    /// Why the replay cannot go on.
    Declined(String),
    Differs,
}

/// A known bug that explains a difference.
#[derive(Debug)]
pub struct Suspect {
    pub name: &'static str,
    pub what: String,
    /// The traces whose first difference the bug explains, by index.
    pub explains: Vec<usize>,
}

#[derive(Debug)]
pub struct Summary {
    pub replays: Vec<Replayed>,
    pub not_kept: Vec<&'static str>,
    /// The index of the trace with an early difference, and that difference.
    pub difference: Option<(usize, Failure)>,
    pub suspect: Option<Suspect>,
    /// The index of a trace in which the replica agrees with the protocol, and so violates an
    /// invariant that klog's rules keep.
    pub violation: Option<(usize, Property)>,
    pub coverage: Coverage,
}

/// What the steps that agree have exercised.
#[derive(Debug, Default)]
pub struct Coverage {
    /// Each milestone that the traces have, and whether the replica has reached it.
    pub milestones: BTreeMap<Milestone, bool>,
    /// The kinds of failure in the traces that were not declined.
    pub failures: BTreeSet<&'static str>,
}

impl Coverage {
    fn of(protocol: &Protocol, traces: &[Trace], replays: &[Replayed]) -> Self {
        let mut coverage = Self::default();
        for (trace, replayed) in traces.iter().zip(replays) {
            // A protocol cannot excuse a replica from a milestone by never reaching it.
            let (plain, path) = script(&Protocol::plain(), trace);
            for (milestone, _) in milestones::along(&plain, &path) {
                coverage.milestones.entry(milestone).or_default();
            }

            let (system, path) = script(protocol, trace);
            for (milestone, steps) in milestones::along(&system, &path) {
                let is_reached = coverage.milestones.entry(milestone).or_default();
                if steps <= replayed.steps {
                    *is_reached = true;
                }
            }

            // A replica may decline a failure only when the news of it arrives, some steps later.
            if matches!(replayed.ending, Ending::Declined(_)) {
                continue;
            }
            let agreed = path.into_iter().take(replayed.steps);
            coverage.failures.extend(agreed.filter_map(Budget::spent_by).map(Budget::label));
        }
        coverage
    }
}

impl Summary {
    /// How many traces were stopped for each reason.
    pub fn declined(&self) -> BTreeMap<&str, usize> {
        let mut reasons = BTreeMap::new();
        for replay in &self.replays {
            if let Ending::Declined(why) = &replay.ending {
                *reasons.entry(why.as_str()).or_default() += 1;
            }
        }
        reasons
    }
}

/// Replays every trace on the replica that `command` starts, and explains the differences. An error
/// is one line about a program that breaks the protocol. `name` names a trace by its index.
pub fn replay_all(
    command: &str,
    protocol: &Protocol,
    traces: &[Trace],
    name: impl Fn(usize) -> String,
) -> Result<Summary, String> {
    let program = Shared::start(command)?;
    let replays = traces.iter().enumerate().map(|(index, trace)| {
        replay(&program, protocol, trace).map_err(|error| format!("{}: {error}", name(index)))
    });
    let replays = replays.collect::<Result<Vec<_>, _>>()?;

    // Look for a known bug that explains the differences, with the earliest difference first.
    let mut differing: Vec<usize> = (0..traces.len()).collect();
    differing.retain(|index| replays[*index].ending == Ending::Differs);
    differing.sort_by_key(|index| replays[*index].steps);
    let is_explained = |faulty: &Protocol, index: usize| {
        gets_past(&program, protocol, faulty, &traces[index], replays[index].steps)
    };
    let suspect = suspect(protocol, &differing, is_explained)?;

    // Show the earliest difference, of those that the suspect explains if there is one.
    let candidates = match &suspect {
        Some(suspect) => &suspect.explains,
        None => &differing,
    };
    let difference = match candidates.first() {
        Some(&index) => {
            Some((index, difference(&program, protocol, &traces[index], &replays[index])?))
        }
        None => None,
    };

    let coverage = Coverage::of(protocol, traces, &replays);
    let violation = violation(protocol, traces, &replays);
    Ok(Summary { replays, not_kept: program.not_kept(), difference, suspect, violation, coverage })
}

/// Finds the violation to report, which is a lost record if there is one.
fn violation(
    protocol: &Protocol,
    traces: &[Trace],
    replays: &[Replayed],
) -> Option<(usize, Property)> {
    if protocol.is_correct() {
        return None;
    }
    let mut found = Vec::new();
    for (index, (trace, replayed)) in traces.iter().zip(replays).enumerate() {
        // Some traces have so many failures that even the correct protocol violates a property.
        // Only a further violation is the chosen protocol's doing.
        let usual = violated(&Protocol::plain(), trace, trace.steps.len());
        for property in violated(protocol, trace, replayed.steps) {
            if !usual.contains(&property) {
                found.push((index, property));
            }
        }
    }
    // `false` sorts first, so a lost record wins.
    found.into_iter().min_by_key(|(_, property)| *property != Property::CommittedSurvives)
}

/// The invariants that a protocol violates within this many steps of a trace.
fn violated(protocol: &Protocol, trace: &Trace, steps: usize) -> Vec<Property> {
    let (system, path) = script(protocol, trace);
    let mut invariants = Property::all().to_vec();
    invariants.retain(|property| property.kind() == Kind::Always && system.checks(*property));

    let mut state = system.initial();
    let mut violated = Vec::new();
    for action in path.into_iter().take(steps) {
        state = system.step(&state, action).row;
        let view = system.view(&state);
        violated.extend(invariants.extract_if(.., |property| property.check(&view).is_some()));
    }
    violated
}

fn difference(
    program: &Shared,
    protocol: &Protocol,
    trace: &Trace,
    replayed: &Replayed,
) -> Result<Failure, String> {
    let (system, mut path) = script(protocol, trace);
    let fresh = brokers(program, &system);
    // Keep the step that differs, unless the replica already differs when it starts.
    let length = if fresh.started(&system).is_ok() { replayed.steps + 1 } else { replayed.steps };
    path.truncate(length);

    let Some((difference, _)) = fresh.difference_at(&system, &path) else {
        let problem = "the replica responds differently to the same inputs after a reset";
        return Err(program.lock().error.take().unwrap_or_else(|| problem.to_owned()));
    };
    Ok(*difference.failure)
}

/// The model of this protocol within a trace's bounds, and the trace's actions that it enables.
fn script(protocol: &Protocol, trace: &Trace) -> (System, Vec<Action>) {
    let system = System::new(protocol.clone(), trace);
    let actions: Vec<Action> = trace.steps.iter().map(|step| step.action).collect();
    let (path, _) = split_enabled(&system, &actions);
    (system, path)
}

fn brokers(program: &Shared, system: &System) -> Brokers<Remote> {
    let make = |me| program.broker(me, &system.bounds);
    Brokers::new(system.bounds.brokers, make).ignoring(&program.not_kept())
}

fn replay(program: &Shared, protocol: &Protocol, trace: &Trace) -> Result<Replayed, String> {
    if trace.header.has_safeguards() {
        let ending =
            Ending::Declined("klog's safeguards (the protocol has no inputs for them)".to_owned());
        return Ok(Replayed { steps: 0, skipped: 0, ending });
    }
    let (system, path) = script(protocol, trace);
    let mut steps = 0;
    let last = brokers(program, &system).replay_path(&system, &path, |_, _, _| steps += 1);
    let mut program = program.lock();
    if let Some(error) = program.error.take() {
        return Err(error);
    }

    let ending = match last.disagreement {
        None => Ending::Agrees,
        Some(Disagreement::NotSupported) => {
            Ending::Declined(program.declined.take().unwrap_or_else(|| {
                format!("{} (the protocol has no such input)", path[steps].kind())
            }))
        }
        Some(_) => Ending::Differs,
    };
    Ok(Replayed { steps, skipped: trace.steps.len() - path.len(), ending })
}

/// Whether the replica agrees with the `faulty` protocol in the step after the `agreed` ones, in
/// which it differs from the `expected` one.
fn gets_past(
    program: &Shared,
    expected: &Protocol,
    faulty: &Protocol,
    trace: &Trace,
    agreed: usize,
) -> Result<bool, String> {
    let (_, faulty_path) = script(faulty, trace);
    let (_, expected_path) = script(expected, trace);
    let has_same_steps = faulty_path.get(..=agreed) == expected_path.get(..=agreed);
    Ok(has_same_steps && replay(program, faulty, trace)?.steps > agreed)
}

/// Returns the known bug that explains the most of a sample of the differing traces, if that is at
/// least a quarter of them.
fn suspect(
    expected: &Protocol,
    differing: &[usize],
    is_explained: impl Fn(&Protocol, usize) -> Result<bool, String>,
) -> Result<Option<Suspect>, String> {
    let explained = |protocol: &Protocol, traces: &[usize]| -> Result<Vec<usize>, String> {
        let mut explained = Vec::new();
        for &index in traces {
            if is_explained(protocol, index)? {
                explained.push(index);
            }
        }
        Ok(explained)
    };
    let stride = differing.len().div_ceil(SAMPLE).max(1);
    let sample: Vec<usize> = differing.iter().copied().step_by(stride).collect();

    let mut best = None;
    // A bug must explain more than this, which starts just below a quarter of the sample.
    let mut most = sample.len().saturating_sub(1) / 4;
    // The user's protocol may have a change that the replica simply lacks. Some old release may
    // then agree with the replica too, so a bug must explain more than the unchanged protocol does.
    if !expected.is_correct() {
        most = most.max(explained(&Protocol::plain(), &sample)?.len());
    }
    for (name, what, protocol) in known_bugs(expected) {
        if most == sample.len() {
            break;
        }
        let count = explained(&protocol, &sample)?.len();
        if count > most {
            best = Some((name, what, protocol));
            most = count;
        }
    }
    let Some((name, what, protocol)) = best else { return Ok(None) };
    Ok(Some(Suspect { name, what, explains: explained(&protocol, differing)? }))
}
