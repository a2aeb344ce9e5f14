//! Where a run is not what a trace says, and whether a changed trace would be noticed.

use std::collections::BTreeMap;

use klog_trace::diff::{Difference, diff};
use klog_trace::{Action, Step, Trace};
use serde_json::{Value, json};

use super::witness::{Observation, Run, instruction, observations};
use crate::corrupt::one_place_off;

/// The first step after which a run is not what its trace says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// 0 is the start.
    pub step: usize,
    /// The trace's values on the left, the run's on the right; none if the step was not taken.
    pub differences: Vec<Difference>,
}

/// Compares all that the trace says, step by step.
pub fn compare(trace: &Trace, run: &Run) -> Option<Mismatch> {
    observations(trace).enumerate().find_map(|(step, said)| {
        let differences = match run.seen.get(step) {
            Some(seen) if *seen == said => return None,
            Some(seen) => diff(&fields(&said), &fields(seen)),
            None => Vec::new(),
        };
        Some(Mismatch { step, differences })
    })
}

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

/// The rules of docs/protocol.md by which a kind of step is decided.
pub fn rules_of(action: Action) -> &'static str {
    use Action as A;
    match action {
        A::Produce { .. } => "A1 to A7, H1 to H5",
        A::Verdict { .. } | A::TimeOut { .. } => "V1 to V4",
        A::DeliverFetch { .. } => "F1 to F7, U1 to U4, E1, H1 to H5",
        A::DeliverFetchAnswer { .. } | A::Truncate { .. } => "Q1 to Q7, T3 to T7, OOR",
        A::ApplyMetadata { .. } => "L1 to L5, M1 to M6, H5",
        A::LagCheck { .. } | A::Tick { .. } => "S1 to S3, C1",
        A::ClockJump | A::ClockSetback => "C1",
        A::DeliverAlterPartition { .. } | A::AskOldController { .. } => "18, K1, Z1, Z2",
        A::DeliverAlterPartitionAnswer { .. } => "R0 to R4, H5",
        A::Reset { .. } | A::Resend { .. } => "R4, P1, Q1",
        A::Crash { .. } | A::PowerLoss { .. } | A::Stop { .. } => "D3, D5",
        A::Checkpoint { .. } | A::Flush { .. } => "D1, D2",
        A::DeleteRecords { .. } => "G5",
        A::Restart { .. } => "B1, B2, D1",
        A::Fence { .. } | A::FenceRunning { .. } | A::Unfence { .. } | A::ShutDown { .. } => {
            "B3 to B7, O1 to O6, Z1 to Z3"
        }
        A::Move { .. } | A::ControllerFailover | A::StepDown => "K1",
        A::ChangeMinIsr { .. } => "Z4, Z5",
    }
}

/// Changes each compared field of each step of a trace that agrees with its run, in each way:
/// how many such traces there are, and how many of them differ from the run. What is no trace any
/// more, or has other steps, does not count.
pub fn corrupt(trace: &Trace, run: &Run) -> (usize, usize) {
    let (mut changed, mut all, mut noticed) = (trace.clone(), 0, 0);
    for (at, step) in trace.steps.iter().enumerate() {
        let told = (step.step, instruction(step));
        for off in one_place_off(&json!(step)) {
            let Ok(other) = serde_json::from_value::<Step>(off.value) else { continue };
            if other != *step && (other.step, instruction(&other)) == told {
                changed.steps[at] = other;
                all += 1;
                noticed += usize::from(compare(&changed, run).is_some());
            }
        }
        changed.steps[at] = step.clone();
    }
    (all, noticed)
}
