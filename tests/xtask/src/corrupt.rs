//! Tests the trace checks: corrupts a trace in one location and records which check detects it.
//!
//! [`value_corruptions`] and [`step_corruptions`] generate the corruptions; [`detect`] runs the
//! same checks as `conform replay`.

pub mod command;

use std::collections::BTreeMap;

use klog_harness::corrupt::{Change, Corruption, value_corruptions};
use klog_model::Protocol;
use klog_search::record::step_of;
use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::trace::Start;
use klog_trace::{Action, Header, ProcessState, Step, Trace, check_header};
use serde_json::Value;

/// Every trace with one step dropped, duplicated or swapped with the next. Step numbers and the
/// header's step count are adjusted.
pub fn step_corruptions(trace: &Trace) -> Vec<(Change, Trace)> {
    let mut corruptions = Vec::new();
    for index in 0..trace.steps.len() {
        for change in [Change::Dropped, Change::Duplicated, Change::Reordered] {
            let mut changed = trace.clone();
            let steps = &mut changed.steps;
            match change {
                Change::Dropped => drop(steps.remove(index)),
                Change::Duplicated => steps.insert(index, steps[index].clone()),
                Change::Reordered if index + 1 < steps.len() => steps.swap(index, index + 1),
                _ => continue,
            }

            for (number, step) in (1..).zip(steps) {
                step.step = number;
            }
            changed.header.steps = changed.steps.len();
            corruptions.push((change, changed));
        }
    }
    corruptions
}

/// Which check detects a corruption, or why none does.
///
/// The order matters: every variant from `True` on is undetected, and of two reasons for that, the
/// later one is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detection {
    /// The parser detects the corruption.
    Read,
    /// The replay on the implementation detects the corruption.
    Replayed,
    /// Comparing the trace's header with its steps detects the corruption.
    Claimed,
    /// Undetected, and rightly so: the result is another valid behavior of the model.
    True,
    /// Undetected: the trace differs from the model in which stale messages are discarded, or it
    /// delays an idle response.
    Doomed,
    /// Undetected: the trace differs from the model only by a stuttering step.
    Idle,
    /// Undetected for any other reason.
    Never,
}

/// Returns which check detects a corrupted trace, or `None` if `text` parses to `original`. The
/// trace's fingerprint is recomputed first, because a stale fingerprint would reveal every change.
pub fn detect(text: &str, original: &Trace) -> Option<Detection> {
    let Ok(mut trace) = Trace::parse(text) else { return Some(Detection::Read) };
    if trace == *original {
        return None;
    }
    // A fingerprint that differs is itself the corruption, and is left as it is.
    if trace.header.fingerprint == original.header.fingerprint {
        trace.header.fingerprint = trace.fingerprint();
    }

    // A change that passes both checks is put to the model, if it touches the steps or the bounds.
    // Any other, such as of a name in the header, is left for `reason` to explain.
    Some(if klog_conform::replay(&trace).is_err() {
        Detection::Replayed
    } else if check_header(&trace).is_err() {
        Detection::Claimed
    } else if trace.steps != original.steps || !have_same_bounds(&trace.header, &original.header) {
        check_against_model(&trace)
    } else {
        Detection::Never
    })
}

fn have_same_bounds(one: &Header, other: &Header) -> bool {
    one.bounds == other.bounds
        && one.wrong_disks == other.wrong_disks
        && one.elections == other.elections
}

/// Says why a corrupted trace was not detected, by running the correct model on it.
fn check_against_model(trace: &Trace) -> Detection {
    let system = System::new(Protocol::klog_for(trace), trace);
    let mut state = system.initial();
    let mut enabled = Vec::new();
    let mut verdict = Detection::True;
    for step in &trace.steps {
        enabled.clear();
        system.enabled(&state, &mut enabled);
        if !enabled.contains(&step.action) && !is_early_snapshot(step.action, &state) {
            // The model omits a step that changes nothing, so such a step is harmless.
            if has_effect(step, &state) {
                return Detection::Never;
            }
            verdict = Detection::Idle;
            continue;
        }

        let outcome = system.step(&state, step.action);
        // The model has delivered an idle response at once, but the trace leaves it in flight. The
        // code may do so, and the model cannot follow the trace from here.
        if outcome.idle.is_some() && step.idle.is_none() {
            return verdict.max(Detection::Doomed);
        }

        // Build the step that the model would record, and allow for what a trace may vary.
        let mut expected = step_of(&system, step.step, &state, step.action, &outcome);
        if expected.discarded != step.discarded {
            verdict = verdict.max(Detection::Doomed);
            expected.discarded.clone_from(&step.discarded);
        }

        // A step may also list the correct state of a node that did not change.
        for (broker, view) in &step.brokers {
            if outcome.row.broker(*broker) == view {
                expected.brokers.insert(*broker, view.clone());
            }
        }
        // Some traces leave the last known ELR out of the controller's state.
        let mut controller = outcome.row.controller().clone();
        if !trace.shows_last_known_elr() {
            controller.last_known_elr.clear();
        }
        // As with the brokers, the step must list the controller if it changed, and may if not.
        if expected.controller.is_some() || step.controller.as_ref() == Some(&controller) {
            expected.controller = Some(controller);
        }

        if expected != *step {
            return Detection::Never;
        }
        state = outcome.row;
    }
    verdict
}

/// Whether this is the first snapshot of a running broker's disk. That can be taken at any time,
/// although a search offers it only once the broker could remove a record.
fn is_early_snapshot(action: Action, before: &State<'_>) -> bool {
    let Action::Snapshot { broker } = action else { return false };
    let view = before.broker(broker);
    view.life == ProcessState::Up && view.snapshot.is_none()
}

fn has_effect(step: &Step, before: &State<'_>) -> bool {
    let Step { brokers, controller, sent, answers, committed, .. } = step;
    brokers.iter().any(|(broker, view)| view != before.broker(*broker))
        || controller.as_ref().is_some_and(|view| view != before.controller())
        || !sent.is_empty()
        || !answers.is_empty()
        || !committed.is_empty()
}

/// A location, with `*` for each index, and the change made there.
pub type LocatedChange = (String, Change);

/// Detection counts over all corruptions of a trace.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The counts by kind of change and detecting check.
    pub counts: BTreeMap<(Change, Detection), u64>,
    /// The undetected corruptions, by location.
    pub unnoticed: BTreeMap<(LocatedChange, Detection), u64>,
}

impl Survey {
    fn add(&mut self, location: String, change: Change, detection: Detection) {
        *self.counts.entry((change, detection)).or_default() += 1;
        if detection >= Detection::True {
            *self.unnoticed.entry(((location, change), detection)).or_default() += 1;
        }
    }

    /// Adds the counts of another survey.
    pub fn merge(&mut self, other: Self) {
        for (key, count) in other.counts {
            *self.counts.entry(key).or_default() += count;
        }
        for (key, count) in other.unnoticed {
            *self.unnoticed.entry(key).or_default() += count;
        }
    }
}

/// Applies every corruption to every field and step of a trace. Of the replacements for a string,
/// only the first that parses is counted.
pub fn survey(trace: &Trace) -> Survey {
    let mut survey = Survey::default();
    let text = trace.to_text();
    let lines: Vec<&str> = text.lines().collect();
    for (number, line) in lines.iter().enumerate() {
        let root: Value = serde_json::from_str(line).expect("a line of a trace");
        let mut detections: BTreeMap<(String, Change), Detection> = BTreeMap::new();
        for Corruption { at, change, value } in value_corruptions(&root) {
            let key = (at, change);
            // A string has several replacements. Stop at the first that the parser accepts.
            if detections.get(&key).is_some_and(|detection| *detection != Detection::Read) {
                continue;
            }

            let value = value.to_string();
            let detection = if parses_as_line(number, &value) {
                let mut changed_lines = lines.clone();
                changed_lines[number] = &value;
                detect(&(changed_lines.join("\n") + "\n"), trace)
            } else {
                Some(Detection::Read)
            };
            if let Some(detection) = detection {
                detections.insert(key, detection);
            }
        }

        // Count by location, so that `/sent/0/to` in any step becomes `step.sent.*.to`.
        let section = match number {
            0 => "header",
            1 => "start",
            _ => "step",
        };
        for ((at, change), detection) in detections {
            let is_item = |name: &str| name.parse::<usize>().is_ok();
            let names = at.split('/').map(|name| if is_item(name) { "*" } else { name });
            let location = names.collect::<Vec<_>>().join(".");
            survey.add(format!("{section}{location}"), change, detection);
        }
    }

    for (change, changed) in step_corruptions(trace) {
        if let Some(detection) = detect(&changed.to_text(), trace) {
            survey.add(format!("step {}", change.name()), Change::OfStep, detection);
        }
    }
    survey
}

/// Whether `text` parses as line `number` of a trace. This is faster than parsing the whole trace.
fn parses_as_line(number: usize, text: &str) -> bool {
    match number {
        0 => serde_json::from_str::<Header>(text).is_ok(),
        1 => serde_json::from_str::<Start>(text).is_ok(),
        _ => serde_json::from_str::<Step>(text).is_ok(),
    }
}

/// Why a corruption goes undetected; `None` if that is unexplained.
pub fn reason(location: &str, detection: Detection) -> Option<&'static str> {
    match (location, detection) {
        (_, Detection::True) if location.starts_with("header.") => {
            Some("still valid: these bounds allow the same steps")
        }
        (_, Detection::True) => {
            Some("still valid: the model can take these steps with the same results")
        }
        (_, Detection::Idle) => Some("a stuttering step, which the model omits"),
        (_, Detection::Doomed) => {
            Some("differs in whether a stale or idle message stays in flight")
        }
        ("header.bounds.acks.*", _) => {
            Some("the model deletes beside an idempotent producer only if all use acks=all")
        }
        ("header.protocol" | "header.scenario", _) => Some("a name that no step depends on"),
        _ if location.starts_with("header.skipped") => {
            Some("a note on another protocol's actions, which are not replayed")
        }
        ("start.in_flight.*", _) => Some("messages on different channels are unordered"),
        _ => None,
    }
}
