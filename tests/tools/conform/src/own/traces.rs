//! Replays the steps of traces on a replica in another program, and names the bug that it has.
//!
//! A trace supplies only its bounds and its actions. What must happen comes from a protocol, so
//! the trace of a fault leads a correct replica through the situation in which that fault shows.
//!
//! The replica has a known bug if it differs in no trace from the model with that bug. Otherwise it
//! is judged in free runs.

use std::collections::{BTreeMap, BTreeSet};

use crate::replay::Failure;
use klog_model::Protocol;
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_trace::bounds::Budget;
use klog_trace::property::{Property, Reason};
use klog_trace::{Action, Trace};

use super::brokers::{Brokers, Disagreement};
use super::diagnosis::{Violation, known_bugs, violated};
use super::free_run;
use super::milestones::{self, Milestone};
use super::remote::{Remote, Shared};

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

/// A known bug that the replica has.
#[derive(Debug)]
pub struct Bug {
    pub name: &'static str,
    pub what: String,
}

/// An invariant that the replica violates in the steps of a trace, and that klog's rules keep
/// there.
#[derive(Debug)]
pub struct Violated {
    /// The trace's index.
    pub trace: usize,
    pub property: Property,
    /// What a free run has shown.
    pub reason: Option<Reason>,
}

#[derive(Debug)]
pub struct Summary {
    pub replays: Vec<Replayed>,
    pub not_kept: Vec<&'static str>,
    /// The index of the trace with the earliest difference, and that difference.
    pub difference: Option<(usize, Failure)>,
    pub bug: Option<Bug>,
    pub violation: Option<Violated>,
    /// How many free runs have reached the end of their trace, if any were taken.
    pub free_runs: Option<usize>,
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

    let mut differing: Vec<usize> = (0..traces.len()).collect();
    differing.retain(|index| replays[*index].ending == Ending::Differs);
    differing.sort_by_key(|index| replays[*index].steps);
    let difference = match differing.first() {
        Some(&index) => {
            Some((index, difference(&program, protocol, &traces[index], &replays[index])?))
        }
        None => None,
    };

    let mut summary = Summary {
        not_kept: program.not_kept(),
        difference,
        bug: None,
        violation: violation(protocol, traces, &replays),
        free_runs: None,
        coverage: Coverage::of(protocol, traces, &replays),
        replays,
    };
    if differing.is_empty() {
        return Ok(summary);
    }

    // A replica with a known bug violates whatever the model with that bug violates.
    let comparison = Comparison { program: &program, traces, replays: &summary.replays, differing };
    if let Some((bug, faulty, replays)) = comparison.known_bug(protocol)? {
        summary.bug = Some(bug);
        summary.violation = violation(&faulty, traces, &replays);
    } else if summary.violation.is_none() {
        (summary.violation, summary.free_runs) = comparison.run_freely(command, protocol)?;
    }
    Ok(summary)
}

/// Finds the violation to report among the steps in which the replica follows this protocol. It is
/// a lost record if there is one.
fn violation(protocol: &Protocol, traces: &[Trace], replays: &[Replayed]) -> Option<Violated> {
    if protocol.is_correct() {
        return None;
    }
    let mut found = Vec::new();
    for (index, (trace, replayed)) in traces.iter().zip(replays).enumerate() {
        let usual = usually_violated(trace);
        let (system, path) = script(protocol, trace);
        for property in violated(&system, &path[..replayed.steps]) {
            if !usual.contains(&property) {
                found.push(Violated { trace: index, property, reason: None });
            }
        }
    }
    // `false` sorts first, so a lost record wins.
    found.into_iter().min_by_key(|found| found.property != Property::CommittedSurvives)
}

/// Some traces have so many failures that even the correct protocol violates a property. Only a
/// further violation is the replica's doing.
fn usually_violated(trace: &Trace) -> Vec<Property> {
    let (system, path) = script(&Protocol::plain(), trace);
    violated(&system, &path)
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

/// The replays of a replica that differs from the expected protocol.
struct Comparison<'a> {
    program: &'a Shared,
    traces: &'a [Trace],
    replays: &'a [Replayed],
    /// The indexes of the traces in which it differs, the earliest difference first.
    differing: Vec<usize>,
}

impl Comparison<'_> {
    /// Returns the known bug that the replica has, its protocol, and the replays under that.
    fn known_bug(
        &self,
        expected: &Protocol,
    ) -> Result<Option<(Bug, Protocol, Vec<Replayed>)>, String> {
        // The user's protocol may have a change that the replica simply lacks, which is no bug.
        if !expected.is_correct() && self.agreement_with(&Protocol::plain())?.is_some() {
            return Ok(None);
        }
        for (name, what, faulty) in known_bugs(expected) {
            if let Some(replays) = self.agreement_with(&faulty)? {
                return Ok(Some((Bug { name, what }, faulty, replays)));
            }
        }
        Ok(None)
    }

    /// Replays every trace under another protocol. Returns the replays if none of them differs.
    fn agreement_with(&self, other: &Protocol) -> Result<Option<Vec<Replayed>>, String> {
        // The differing traces come first, because they rule out most protocols.
        let others = (0..self.traces.len()).filter(|index| !self.differing.contains(index));
        let mut replays = BTreeMap::new();
        for index in self.differing.iter().copied().chain(others) {
            let replayed = replay(self.program, other, &self.traces[index])?;
            if replayed.ending == Ending::Differs {
                return Ok(None);
            }
            replays.insert(index, replayed);
        }

        // A protocol explains nothing if it only skips or declines the steps that differ.
        let gets_further = |index: &usize| replays[index].steps > self.replays[*index].steps;
        let explains = self.differing.iter().any(gets_further);
        Ok(explains.then(|| replays.into_values().collect()))
    }

    /// Takes the replica through each differing trace in a free run. Returns the most serious
    /// violation, and how many runs reached their end. Without `log` and `hw` there is no run.
    fn run_freely(
        &self,
        command: &str,
        protocol: &Protocol,
    ) -> Result<(Option<Violated>, Option<usize>), String> {
        let mut program = self.program.clone();
        let mut complete_runs = 0;
        let mut found = Vec::new();
        for &index in &self.differing {
            let trace = &self.traces[index];
            let (system, path) = script(protocol, trace);
            let fresh = brokers(&program, &system);
            if !free_run::can_judge(&fresh) {
                return Ok((None, None));
            }

            let run = free_run::run(&fresh, &system, &path);
            complete_runs += usize::from(run.is_complete);
            let usual = usually_violated(trace);
            let further = run.violations.into_iter().filter(|one| !usual.contains(&one.property));
            found.extend(further.map(|violation| (index, violation)));

            // A state that the model never has may break the program, which ends only this run.
            if program.lock().error.is_some() {
                program = Shared::start(command)?;
            }
        }

        let worst = found.into_iter().min_by_key(|(_, violation)| violation.rank());
        let violated = worst.map(|(trace, Violation { property, reason, .. })| Violated {
            trace,
            property,
            reason: Some(reason),
        });
        Ok((violated, Some(complete_runs)))
    }
}
