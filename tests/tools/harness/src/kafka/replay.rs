//! Replays a trace on Kafka, compares the result, and explains any difference.
//!
//! After a difference, the same steps are run in the model `kafka-4.x`. That model explains the
//! difference if it first departs from the trace in the same step, and either matches Kafka in
//! every field of that step or does not enable the step. A difference also counts as explained if
//! one of the [`limits`] applies.

use std::collections::BTreeMap;

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::system::System;
use klog_trace::diff::{Difference, diff};
use klog_trace::{Action, Step, Trace};
use serde_json::{Value, json};

use super::driver::{Driver, Observation, Run, instruction, observations};
use super::limits::{self, Limit};
use super::traces::{actions, follow};
use crate::corrupt::value_corruptions;

/// The first step after which a run differs from its trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The step number. 0 is the initial state.
    pub step: usize,
    /// The differing fields, with the trace's value on the left and the run's on the right. The
    /// list is empty if the run did not take the step.
    pub differences: Vec<Difference>,
}

/// How Kafka's run relates to a trace.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// Kafka matches the whole trace.
    Agrees,
    /// Kafka differs from the trace, but matches the model `kafka-4.x`. The listed faults cause the
    /// difference: each is in either the trace's protocol or `kafka-4.x`, but not in both.
    Differs(Mismatch, Vec<Fault>),
    /// The model is known to differ from Kafka in this step.
    NotApplicable(Mismatch, &'static Limit),
    /// Neither a fault nor a known limitation of the model explains the difference.
    Unexplained(Mismatch),
}

impl Verdict {
    /// Where Kafka stops agreeing.
    pub fn mismatch(&self) -> Option<&Mismatch> {
        match self {
            Self::Agrees => None,
            Self::Differs(mismatch, _)
            | Self::NotApplicable(mismatch, _)
            | Self::Unexplained(mismatch) => Some(mismatch),
        }
    }
}

/// The result of replaying a trace on Kafka.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The expected behaviour.
    pub trace: Trace,
    /// The observed behaviour.
    pub run: Run,
    /// Whether the trace and the run agree, and if not, why.
    pub verdict: Verdict,
    /// A second replay of the same actions, with `kafka-4.x` as the model. It is made after a
    /// difference, so that the steps that follow the difference are compared too.
    pub under_kafka: Option<Box<Replay>>,
}

impl Replay {
    /// The number of steps before the first difference.
    pub fn agreed(&self) -> usize {
        match self.verdict.mismatch() {
            Some(mismatch) => mismatch.step.saturating_sub(1),
            None => self.trace.steps.len(),
        }
    }

    /// Whether this replay, or the replay of the same steps under `kafka-4.x`, has an unexplained
    /// difference.
    pub fn is_unexplained(&self) -> bool {
        matches!(self.verdict, Verdict::Unexplained(_))
            || self.under_kafka.as_ref().is_some_and(|rerun| rerun.is_unexplained())
    }
}

/// Replays a trace. An error is a failure of the driver, not a difference.
pub fn replay(trace: Trace, driver: &mut impl Driver) -> Result<Replay, String> {
    let run = driver.run(&trace)?;
    let Some(mismatch) = compare(&trace, &run) else {
        return Ok(Replay { trace, run, verdict: Verdict::Agrees, under_kafka: None });
    };

    // Replay the same actions with `kafka-4.x` as the model, unless that gives the same trace. This
    // condition also ends the recursion.
    let kafka_trace = under(Protocol::kafka(), &trace, trace.steps.len());
    let is_same = kafka_trace.start == trace.start && kafka_trace.steps == trace.steps;
    let under_kafka = if is_same { None } else { Some(Box::new(replay(kafka_trace, driver)?)) };

    let step = mismatch.step;
    // The rerun leaves out a step that `kafka-4.x` does not enable, and then has another action at
    // this number.
    let model_predicts_it = under_kafka.as_ref().is_some_and(|rerun| {
        let skips_step = action_of(&rerun.trace, step) != action_of(&trace, step);
        let matches_kafka = rerun.agreed() >= step;
        diverges_at(&trace, &rerun.trace) == Some(step) && (skips_step || matches_kafka)
    });
    // `causes` names the faults in which the trace's protocol and Kafka differ here. It returns
    // `None` for an edited trace, whose difference stays unexplained. A limit is a known difference
    // between Kafka and `kafka-4.x`, and is used only if no fault explains the step.
    let verdict = match (causes(&trace, step), limits::of(&trace, &run, &mismatch)) {
        (Some(faults), _) if model_predicts_it => Verdict::Differs(mismatch, faults),
        (Some(_), Some(limit)) => Verdict::NotApplicable(mismatch, limit),
        _ => Verdict::Unexplained(mismatch),
    };
    Ok(Replay { trace, run, verdict, under_kafka })
}

/// Compares every field of the trace with the run, step by step.
pub fn compare(trace: &Trace, run: &Run) -> Option<Mismatch> {
    observations(trace).enumerate().find_map(|(step, expected)| {
        let differences = match run.observed.get(step) {
            Some(observed) if *observed == expected => return None,
            Some(observed) => diff(&fields(&expected), &fields(observed)),
            None => Vec::new(),
        };
        Some(Mismatch { step, differences })
    })
}

/// The parts of an observation as JSON, under the names with which the paths of differences begin.
fn fields(observation: &Observation) -> BTreeMap<String, Value> {
    let Observation { brokers, controller, sent, discarded, answers, committed } = observation;
    let others = [
        ("controller", json!(controller)),
        ("sent", json!(sent)),
        ("discarded", json!(discarded)),
        ("answers", json!(answers)),
        ("committed", json!(committed)),
    ];
    let brokers = (1..).zip(brokers).map(|(n, view): (u8, _)| (format!("b{n}"), json!(view)));
    brokers.chain(others.map(|(name, value)| (name.to_owned(), value))).collect()
}

/// The action of a step, counted from 1.
pub fn action_of(trace: &Trace, step: usize) -> Option<Action> {
    let index = step.checked_sub(1)?;
    Some(trace.steps.get(index)?.action)
}

/// Reruns the first steps of a trace under another protocol.
fn under(protocol: Protocol, trace: &Trace, steps: usize) -> Trace {
    let system = System::new(protocol, trace.header.bounds.clone());
    follow(&system, &actions(trace)[..steps])
}

/// The first step at which two traces differ. Discarded messages are ignored: they are a reduction
/// of the search, not behaviour.
fn diverges_at(trace: &Trace, other: &Trace) -> Option<usize> {
    let mut other = other.clone();
    for (theirs, ours) in other.steps.iter_mut().zip(&trace.steps) {
        theirs.discarded.clone_from(&ours.discarded);
    }
    compare(trace, &Run::of(&other)).map(|mismatch| mismatch.step)
}

/// Returns the faults that make the trace's protocol and `kafka-4.x` differ in this step. To find
/// them, toggles each fault that only one of the protocols has, and checks whether the trace
/// changes. Returns `None` if the trace is not a behaviour of its own protocol.
fn causes(trace: &Trace, step: usize) -> Option<Vec<Fault>> {
    let Some(protocol) = Protocol::of_trace(trace) else {
        // User-defined rules are not available here, so the trace cannot be regenerated. Use its
        // fingerprint to check that it has not been edited.
        let is_known = |name: &String| {
            name.starts_with("own:") || klog_verify::names::described(name).is_some()
        };
        let is_as_recorded = trace.header.fingerprint == trace.fingerprint();
        if is_as_recorded && trace.header.faults.iter().all(is_known) {
            return Some(Vec::new());
        }
        return None;
    };

    // `keeps_trace` says whether the model with exactly these faults follows the trace up to and
    // including `step`.
    let mut faults = protocol.faults.clone();
    let keeps_trace = |faults: &[Fault]| {
        let without_faults = protocol.keeping(|_| false);
        let protocol = without_faults.with_faults(faults);
        diverges_at(trace, &under(protocol, trace, step))
            .is_none_or(|diverging_step| diverging_step > step)
    };
    if !keeps_trace(&faults) {
        return None;
    }

    // Move from the trace's faults towards Kafka's, one fault at a time. A toggle that keeps the
    // trace stays in place, and one that changes the trace is a cause.
    let kafka = Protocol::kafka().faults;
    let mut causes = Vec::new();
    for &fault in Fault::ALL {
        if faults.contains(&fault) == kafka.contains(&fault) {
            continue;
        }
        // If two faults replace the same rule, the last one wins, so keep the trace's faults last.
        let mut toggled = Vec::new();
        if kafka.contains(&fault) {
            toggled.push(fault);
        }
        toggled.extend(faults.iter().copied().filter(|other| *other != fault));

        if keeps_trace(&toggled) {
            faults = toggled;
        } else {
            causes.push(fault);
        }
    }
    Some(causes)
}

/// The rules of docs/protocol.md that govern a kind of step.
pub fn rules_of(action: Action) -> &'static str {
    match action {
        Action::Produce { .. } => "A1 to A7, H1 to H5",
        Action::Verdict { .. } | Action::TimeOut { .. } => "V1 to V4",
        Action::DeliverFetch { .. } => "F1 to F7, U1 to U4, E1, H1 to H5",
        Action::DeliverFetchAnswer { .. } | Action::Truncate { .. } => "Q1 to Q7, T3 to T7, OOR",
        Action::ApplyMetadata { .. } => "L1 to L5, M1 to M6, H5",
        Action::ElectByLogs => "Y2 to Y7",
        Action::ForceElection { .. } => "Y8",
        Action::CompleteReassignment => "J12",
        Action::AlterDisk { .. } | Action::Object { .. } | Action::ReportRecords { .. } => {
            "W1 to W5"
        }
        Action::BeginEpoch { .. } => "EP1",
        Action::Snapshot { .. } | Action::RollBack { .. } => "Y1",
        Action::LagCheck { .. } | Action::Tick { .. } => "S1 to S3, C1",
        Action::ClockJump | Action::ClockSetback => "C1",
        Action::DeliverAlterPartition { .. } | Action::AskOldController { .. } => "18, K1, Z1, Z2",
        Action::DeliverAlterPartitionAnswer { .. } => "R0 to R4, H5",
        Action::Reset { .. } | Action::Resend { .. } => "R4, P1, Q1",
        Action::Crash { .. } | Action::PowerLoss { .. } | Action::Stop { .. } => "D3, D5",
        Action::Checkpoint { .. } | Action::Flush { .. } => "D1, D2",
        Action::DeleteRecords { .. } => "G5",
        Action::Restart { .. } => "BR1, BR2, D1",
        Action::Fence { .. }
        | Action::FenceRunning { .. }
        | Action::Unfence { .. }
        | Action::ShutDown { .. } => "BR3 to BR7, O1 to O6, Z1 to Z3",
        Action::Move { .. } | Action::ControllerFailover | Action::StepDown => "K1, K2",
        Action::ChangeMinIsr { .. } => "Z4, Z5",
        Action::Reassign { .. } => "J1 to J6",
        Action::Send { .. } => "A8, A9",
    }
}

/// Tests the comparison itself: changes each compared field of a trace that agrees with `run`.
/// Returns the number of changes and how many the comparison detects. Changes that do not parse, or
/// that alter what Kafka is asked to do, are skipped.
pub fn corrupt(trace: &Trace, run: &Run) -> (usize, usize) {
    let mut changed = trace.clone();
    let mut tried = 0;
    let mut detected = 0;
    for (index, step) in trace.steps.iter().enumerate() {
        let original = (step.step, instruction(step));
        for variant in value_corruptions(&json!(step)) {
            let Ok(other) = serde_json::from_value::<Step>(variant.value) else { continue };
            if other != *step && (other.step, instruction(&other)) == original {
                changed.steps[index] = other;
                tried += 1;
                if compare(&changed, run).is_some() {
                    detected += 1;
                }
            }
        }
        changed.steps[index] = step.clone();
    }
    (tried, detected)
}
