//! Traces of the rung `kafka-4.x`: of given steps, of seeded walks, and its core set.

use std::collections::BTreeMap;

use klog_model::protocol::Protocol;
use klog_model::record::{Purpose, record, split_enabled};
use klog_model::row::Row as _;
use klog_model::scenario;
use klog_model::system::System;
use klog_trace::property::Property;
use klog_trace::trace::{Bounds, Budget, Interleaving};
use klog_trace::{Action, Trace};

use super::findings::{Finding, findings, is_leaderless};
use super::limits;
use super::witness::Run;
use crate::chance::Dice;
use crate::class::Class;
use crate::core_set::{NAME, classes_along, core_set_of, wide, within};
use crate::script::Scribe;

/// The most steps of a walk. The model counts epochs in bytes, and a step raises one by 1 at most.
const STEPS: usize = 200;

/// The records of one walk.
const RECORDS: u8 = 16;

/// The trace of those of these steps that are enabled in their turn. Its header claims nothing.
pub fn follow(system: &System, actions: &[Action]) -> Trace {
    let (taken, _) = split_enabled(system, actions);
    Scribe::new(system, "script").write(taken, |_, _, _| {})
}

/// What a trace does.
pub fn actions(trace: &Trace) -> Vec<Action> {
    trace.steps.iter().map(|step| step.action).collect()
}

/// A trace of the rung as it is stored: its header is true of its steps.
pub fn stored(scenario: &str, bounds: &Bounds, actions: &[Action]) -> Trace {
    let system = System::new(Protocol::kafka(), bounds.clone());
    let trace = follow(&system, actions);
    let violated = findings(&trace, &Run::of(&trace)).into_keys().find_map(|it| match it {
        Finding::Violated(property) => Some(property),
        Finding::Stalled | Finding::Leaderless => None,
    });
    let property = violated.unwrap_or(Property::CommittedSurvives).id();
    let verdict = if violated.is_some() { "violated" } else { "holds" };
    record(&system, actions, &Purpose { scenario, property, verdict })
}

/// The class of each step of a trace of the rung.
pub fn classes(trace: &Trace) -> Vec<Class> {
    let system = System::new(Protocol::kafka(), trace.header.bounds.clone());
    let (taken, _) = split_enabled(&system, &actions(trace));
    classes_along(&system, taken)
}

/// Every class of step that the rung reaches in the standard suite, with the number of its steps,
/// and few traces that show them all.
pub fn core_set(threads: usize) -> (BTreeMap<Class, u64>, Vec<Trace>) {
    let set =
        core_set_of(&Protocol::kafka(), &scenario::standard(), threads, limits::may_lead_to_one);
    let traces = set.ways.iter().map(|way| {
        let actions: Vec<Action> = way.steps.iter().map(|(action, _)| *action).collect();
        stored(NAME, &way.bounds, &actions)
    });
    (set.classes, traces.collect())
}

/// The walk of a seed: in the cluster of one scenario, with what goes wrong there and with a third
/// of all else that can, each up to twenty times. One walk in four merges no steps. It ends early
/// where nobody can lead any more.
pub fn walk(seed: u64) -> Trace {
    let (mut dice, suite) = (Dice::new(seed), scenario::standard());
    let scenario = &suite[(seed % suite.len() as u64) as usize];
    let many = wide(&scenario.bounds);
    let allowed = Budget::ALL.map(|it| scenario.bounds.budget(it) > 0 || dice.happens(1, 3));
    let budget = |it: Budget| if allowed[it as usize] { many.budget(it) } else { 0 };
    let mut bounds = within(&many, RECORDS, many.acks.clone(), budget);
    if dice.happens(1, 4) {
        bounds.interleaving = Interleaving::Full;
    }
    // Races need somebody who is slow, so each kind of step has its pace at each node.
    let mut paces = BTreeMap::new();
    let system = System::new(Protocol::kafka(), bounds);
    let (mut row, mut taken) = (system.initial(), Vec::new());
    while taken.len() < STEPS && !is_leaderless(&row.controller().image, &system.bounds) {
        let (mut enabled, mut lots) = (Vec::new(), Vec::new());
        system.enabled(&row, &mut enabled);
        enabled.retain(|action| !limits::is_left_out(&row, *action));
        for &action in &enabled {
            let who = |action: &Action| (action.kind(), action.nodes());
            let pace = *paces.entry(who(&action)).or_insert_with(|| 1 << dice.below(4));
            let alike = enabled.iter().filter(|other| who(other) == who(&action)).count();
            lots.extend(std::iter::repeat_n(action, (pace * weight(action)).div_ceil(alike)));
        }
        let Some(&action) = lots.get(dice.below(lots.len().max(1))) else { break };
        row = system.step(&row, action).row;
        taken.push(action);
    }
    stored(scenario.name, &system.bounds, &taken)
}

/// How likely a step is beside others: a cluster that never heals shows little.
fn weight(action: Action) -> usize {
    match action {
        Action::Produce { .. } | Action::LagCheck { .. } | Action::Tick { .. } => 12,
        Action::Crash { .. }
        | Action::PowerLoss { .. }
        | Action::ShutDown { .. }
        | Action::ClockSetback => 1,
        _ if Budget::of(action).is_some() => 4,
        _ => 32,
    }
}
