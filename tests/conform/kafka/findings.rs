//! Evaluates the properties on the states of a run, and finds the faults behind a violation.

use std::collections::BTreeMap;
use std::fmt;

use klog_protocol::broker::isr::maybe_advance_hw;
use klog_protocol::fault::Fault;
use klog_protocol::node::NodeActor;
use klog_protocol::rules::{Rules, Trigger};
use klog_protocol::{KAFKA_RECOVERY, Protocol};
use klog_search::system::System;
use klog_terms::bounds::{Bounds, Unclean};
use klog_terms::property::Property;
use klog_terms::{Action, ClusterView, Image, Trace, World as _};

use super::driver::Run;
use super::traces::{actions, follow, stored};

/// Something that is wrong with a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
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
            Self::Stalled => state.nodes().filter(|n| state.leads_now(*n)).any(|leader| {
                let actor = NodeActor::new(Rules::correct(), bounds);
                let mut tried = state.broker(leader).clone();
                maybe_advance_hw(&actor, leader, &mut tried, Trigger::Append);
                tried.waiting.iter().any(|it| (state.hw(leader)..tried.hw).contains(&it.offset))
            }),
            Self::Leaderless => is_leaderless(&state.controller.image, bounds),
        }
    }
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
    let first = |finding: Finding| {
        // After a clock change, do not report a stalled produce until the leader has had the chance
        // to shrink the ISR.
        let mut awaits_tick = false;
        let at = trace.steps.iter().zip(&states[1..]).position(|(step, state)| {
            awaits_tick = match step.action {
                Action::ClockJump | Action::ClockSetback => finding == Finding::Stalled,
                Action::Tick { broker } if state.leads_now(broker) => false,
                _ => awaits_tick,
            };
            !awaits_tick && finding.holds_in(state, &trace.header.bounds)
        });
        Some((finding, at? + 1))
    };
    violated.chain([Finding::Stalled, Finding::Leaderless]).filter_map(first).collect()
}

/// A minimized explanation of a finding.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
    let path_to_finding = |system: &System, steps: &[Action]| {
        let trace = follow(system, steps);
        let step = *findings(&trace, &Run::of(&trace)).get(&finding)?;
        Some(actions(&trace)[..step].to_vec())
    };
    let kafka = System::new(Protocol::kafka(), bounds.clone());
    let mut steps = path_to_finding(&kafka, &actions(trace))?;
    let mut before = usize::MAX;
    while steps.len() < before {
        before = steps.len();
        for &kind in Action::kinds() {
            let others: Vec<Action> =
                steps.iter().copied().filter(|it| it.kind() != kind).collect();
            steps = path_to_finding(&kafka, &others).unwrap_or(steps);
        }
        for length in [32, 8, 3, 2, 1] {
            for at in (0..steps.len()).rev() {
                let Some(rest) = steps.get(at + length..) else { continue };
                steps = path_to_finding(&kafka, &[&steps[..at], rest].concat()).unwrap_or(steps);
            }
        }
    }
    let mut faults = kafka.protocol.keeping(|fault| !fault.is_of_recovery()).faults;
    faults.sort_by_key(|fault| gap_of(*fault).is_none());
    for fault in faults.repeat(2) {
        let fewer: Vec<Fault> = faults.iter().copied().filter(|it| *it != fault).collect();
        let system =
            || System::new(Protocol::klog_with(&fewer).with_faults(KAFKA_RECOVERY), bounds.clone());
        if fewer != faults && path_to_finding(&system(), &steps).is_some() {
            faults = fewer;
        }
    }
    Some(Cause { trace: stored("script", bounds, &steps), faults })
}

/// Returns the gap that a fault models: one of the gaps X1 to X8 in docs/findings.md.
pub fn gap_of(fault: Fault) -> Option<&'static str> {
    fault.info().report.split(',').next().filter(|name| name.starts_with('X'))
}
