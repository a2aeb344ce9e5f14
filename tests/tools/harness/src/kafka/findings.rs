//! Evaluates the properties on the states of a run, and finds the faults behind a violation.

use std::collections::BTreeMap;
use std::fmt;

use klog_model::broker::isr::maybe_advance_hw;
use klog_model::fault::Fault;
use klog_model::node::NodeActor;
use klog_model::rules::{Rules, Trigger};
use klog_model::{KAFKA_RECOVERY, Protocol};
use klog_search::system::System;
use klog_trace::ActionKind;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Unclean};
use klog_trace::property::Property;
use klog_trace::{Action, ClusterView, Image, Trace, World as _};

use super::driver::Run;
use super::traces::{actions, follow, stored};

/// Something that is wrong with a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finding {
    /// A property does not hold.
    Violated(Property),
    /// A delayed produce would complete if the leader recomputed its high watermark.
    Stalled,
    /// There is no leader and none can be elected, whichever broker returns.
    Leaderless,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violated(property) => write!(f, "{} is violated", property.id()),
            Self::Stalled => f.write_str("a produce that could be committed waits"),
            Self::Leaderless => f.write_str("no broker can be elected any more"),
        }
    }
}

impl Finding {
    fn holds_in(self, state: &ClusterView, bounds: &Bounds) -> bool {
        match self {
            Self::Violated(property) => property.check(state).is_some(),
            Self::Stalled => {
                state.nodes().any(|node| state.leads_now(node) && is_stalled(state, node, bounds))
            }
            Self::Leaderless => is_leaderless(&state.controller.image, bounds),
        }
    }
}

/// Whether a delayed produce would complete if this leader recomputed its high watermark under the
/// correct rules.
fn is_stalled(state: &ClusterView, leader: Node, bounds: &Bounds) -> bool {
    let actor = NodeActor::new(Rules::correct(), bounds);
    let mut recomputed = state.broker(leader).clone();
    // Recompute on a copy, as after an append. `waiting` has the delayed produces.
    maybe_advance_hw(&actor, leader, &mut recomputed, Trigger::Append);
    let newly_committed = state.hw(leader)..recomputed.hw;
    recomputed.waiting.iter().any(|produce| newly_committed.contains(&produce.offset))
}

/// Whether there is no leader and none can be elected, whichever broker returns.
pub(super) fn is_leaderless(image: &Image, bounds: &Bounds) -> bool {
    let mut candidates = image.isr.iter().chain(&image.elr).chain(&image.last_leader);
    candidates.next().is_none() && bounds.unclean == Unclean::Forbidden
}

/// Every finding along a run, with the first step after which it holds.
pub fn findings(trace: &Trace, run: &Run) -> BTreeMap<Finding, usize> {
    let states = run.states(trace);
    let violated = Property::invariants().map(Finding::Violated);
    let candidates = violated.chain([Finding::Stalled, Finding::Leaderless]);
    candidates.filter_map(|finding| Some((finding, first_step(finding, trace, &states)?))).collect()
}

/// The first step after which the finding holds. `states` begins with the initial state.
fn first_step(finding: Finding, trace: &Trace, states: &[ClusterView]) -> Option<usize> {
    // After a clock change, do not report a stalled produce until the leader has had the chance to
    // shrink the ISR.
    let mut awaits_tick = false;
    for (index, (step, state)) in trace.steps.iter().zip(&states[1..]).enumerate() {
        match step.action {
            Action::ClockJump | Action::ClockSetback => awaits_tick = finding == Finding::Stalled,
            Action::Tick { broker } if state.leads_now(broker) => awaits_tick = false,
            _ => {}
        }
        if !awaits_tick && finding.holds_in(state, &trace.header.bounds) {
            return Some(index + 1);
        }
    }
    None
}

/// A minimized explanation of a finding.
#[derive(Clone, Debug)]
pub struct Cause {
    /// Steps that lead to the finding, none of which can be left out.
    pub trace: Trace,
    /// The faults of `kafka-4.x` that these steps need to reach the finding.
    pub faults: Vec<Fault>,
}

/// Finds a minimal set of steps and faults with which the model still reaches the finding. Returns
/// `None` if the model does not reach the finding along this trace. Tries first to remove the
/// faults of known Kafka flaws (see [`gap_of`]), so that a known flaw is blamed only if needed.
pub fn cause(finding: Finding, trace: &Trace) -> Option<Cause> {
    let bounds = &trace.header.bounds;
    let kafka = System::new(Protocol::kafka(), bounds.clone());
    let steps = path_to(finding, &kafka, &actions(trace))?;
    let steps = minimize(finding, &kafka, steps);

    // The faults of recovery (`KAFKA_RECOVERY`) are how every Kafka release elects after crashes.
    // They are never removed, so they are not candidates. The sort puts the faults of gaps first.
    let mut faults = kafka.protocol.keeping(|fault| !fault.is_of_recovery()).faults;
    faults.sort_by_key(|fault| gap_of(*fault).is_none());
    // Each fault is tried twice, since removing a later one may make an earlier one unnecessary.
    for fault in faults.repeat(2) {
        if !faults.contains(&fault) {
            continue;
        }
        let fewer: Vec<Fault> = faults.iter().copied().filter(|other| *other != fault).collect();
        let protocol = Protocol::klog_with(&fewer).with_faults(KAFKA_RECOVERY);
        if path_to(finding, &System::new(protocol, bounds.clone()), &steps).is_some() {
            faults = fewer;
        }
    }
    Some(Cause { trace: stored("script", bounds, &steps), faults })
}

/// Takes those of `steps` that are enabled, and returns them up to the first that reaches the
/// finding. Returns `None` if none does.
fn path_to(finding: Finding, system: &System, steps: &[Action]) -> Option<Vec<Action>> {
    let trace = follow(system, steps);
    let step = *findings(&trace, &Run::of(&trace)).get(&finding)?;
    Some(actions(&trace)[..step].to_vec())
}

/// Leaves out steps for as long as the rest still reaches the finding.
fn minimize(finding: Finding, system: &System, mut steps: Vec<Action>) -> Vec<Action> {
    let mut length_before = usize::MAX;
    while steps.len() < length_before {
        length_before = steps.len();

        // Try to leave out all steps of one kind.
        for &kind in ActionKind::NAMES {
            let others: Vec<Action> =
                steps.iter().copied().filter(|action| action.kind() != kind).collect();
            steps = path_to(finding, system, &others).unwrap_or(steps);
        }

        // Try to leave out consecutive steps, many at first and then fewer.
        for length in [32, 8, 3, 2, 1] {
            for start in (0..steps.len()).rev() {
                let Some(rest) = steps.get(start + length..) else { continue };
                let shorter = [&steps[..start], rest].concat();
                steps = path_to(finding, system, &shorter).unwrap_or(steps);
            }
        }
    }
    steps
}

/// Returns the gap that a fault models: one of the gaps X1 to X8 in docs/findings.md.
pub fn gap_of(fault: Fault) -> Option<&'static str> {
    fault.info().report.split(',').next().filter(|name| name.starts_with('X'))
}
