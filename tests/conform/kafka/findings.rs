//! What goes wrong along a run, judged on its own states, and which faults it takes.

use std::collections::BTreeMap;
use std::fmt;

use klog_model::broker::isr::try_hw;
use klog_model::fault::Fault;
use klog_model::node::NodeActor;
use klog_model::protocol::Protocol;
use klog_model::rules::{Rules, Trigger};
use klog_model::system::System;
use klog_trace::property::{PROPERTIES, Property};
use klog_trace::trace::{Bounds, Unclean};
use klog_trace::{Action, Image, Told, Trace, World as _};

use super::gaps::gap_of;
use super::walks::{actions, follow, stored};
use super::witness::Run;

/// Something that is wrong with a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finding {
    /// A property does not hold.
    Violated(Property),
    /// A produce waits for a high watermark that would pass it if the leader tried.
    Stalled,
    /// Nobody leads, and nobody can be elected, whoever comes back.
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
    fn is_in(self, state: &Told, bounds: &Bounds) -> bool {
        match self {
            Self::Violated(property) => property.judge(state).is_some(),
            Self::Stalled => state.nodes().filter(|n| state.leads_now(*n)).any(|leader| {
                let &Bounds { brokers, min_isr, clock, .. } = bounds;
                let (rules, policy) = (Rules::correct(), state.policy);
                let actor = NodeActor { rules, min_isr, policy, clock, brokers };
                let mut tried = state.broker(leader).clone();
                try_hw(&actor, leader, &mut tried, Trigger::Append);
                tried.waiting.iter().any(|it| (state.hw(leader)..tried.hw).contains(&it.offset))
            }),
            Self::Leaderless => is_leaderless(&state.controller.image, bounds),
        }
    }
}

/// See [`Finding::Leaderless`].
pub(super) fn is_leaderless(image: &Image, bounds: &Bounds) -> bool {
    let mut candidates = image.isr.iter().chain(&image.elr).chain(&image.last_leader);
    candidates.next().is_none() && bounds.unclean == Unclean::Forbidden
}

/// All that is wrong along a run of this trace, each with the first step after which it is.
pub fn findings(trace: &Trace, run: &Run) -> BTreeMap<Finding, usize> {
    let states = run.states(trace);
    let violated = PROPERTIES.iter().map(|row| Finding::Violated(row.0));
    let first = |finding: Finding| {
        // Time that has passed is nobody's news before the shrink task runs.
        let mut is_due = false;
        let at = trace.steps.iter().zip(&states[1..]).position(|(step, state)| {
            is_due = match step.action {
                Action::ClockJump | Action::ClockSetback => finding == Finding::Stalled,
                Action::Tick { broker } if state.leads_now(broker) => false,
                _ => is_due,
            };
            !is_due && finding.is_in(state, &trace.header.bounds)
        });
        Some((finding, at? + 1))
    };
    violated.chain([Finding::Stalled, Finding::Leaderless]).filter_map(first).collect()
}

/// What a finding takes.
#[derive(Clone, Debug)]
pub struct Cause {
    /// Steps that lead to it, none of which can be left out.
    pub trace: Trace,
    /// Faults of the rung, without any one of which these steps do not.
    pub faults: Vec<Fault>,
}

/// Takes steps and then faults away as long as the model shows the finding; `None` if it does not
/// along this trace. The known gaps go first, so that they are not blamed for what happens without
/// them too.
pub fn cause(finding: Finding, trace: &Trace) -> Option<Cause> {
    let bounds = &trace.header.bounds;
    let way_to_it = |system: &System, steps: &[Action]| {
        let trace = follow(system, steps);
        let step = *findings(&trace, &Run::of(&trace)).get(&finding)?;
        Some(actions(&trace)[..step].to_vec())
    };
    let rung = System::new(Protocol::kafka(), bounds.clone());
    let mut steps = way_to_it(&rung, &actions(trace))?;
    let mut before = usize::MAX;
    while steps.len() < before {
        before = steps.len();
        for kind in Action::KINDS {
            let others: Vec<Action> =
                steps.iter().copied().filter(|it| it.kind() != kind).collect();
            steps = way_to_it(&rung, &others).unwrap_or(steps);
        }
        for length in [32, 8, 3, 2, 1] {
            for at in (0..steps.len()).rev() {
                let Some(rest) = steps.get(at + length..) else { continue };
                steps = way_to_it(&rung, &[&steps[..at], rest].concat()).unwrap_or(steps);
            }
        }
    }
    let mut faults = rung.protocol.faults.clone();
    faults.sort_by_key(|fault| gap_of(*fault).is_none());
    for fault in faults.repeat(2) {
        let fewer: Vec<Fault> = faults.iter().copied().filter(|it| *it != fault).collect();
        let system = || System::new(Protocol::klog_with(&fewer), bounds.clone());
        if fewer != faults && way_to_it(&system(), &steps).is_some() {
            faults = fewer;
        }
    }
    Some(Cause { trace: stored("script", bounds, &steps), faults })
}
