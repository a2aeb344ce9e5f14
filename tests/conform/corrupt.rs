//! Traces in which one thing is another, and who notices.
//!
//! [`one_place_off`] makes every such value; [`judge`] gives a trace to the same checks as
//! `conform replay` does.

use std::collections::BTreeMap;

use klog::disk::MemDisk;
use klog_model::protocol::Protocol;
use klog_model::record::step_of;
use klog_model::row::Row as _;
use klog_model::system::System;
use klog_trace::action::Node;
use klog_trace::trace::Start;
use klog_trace::{BrokerView, Header, Step, Trace, check_header};
use serde_json::Value;

use crate::replay::{Doomed, replay};

/// What is done to one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A number is one greater (at its end, smaller), a word is another, nothing is 0.
    Flipped,
    /// A field or an item is not there.
    Dropped,
    /// An item is there twice.
    Duplicated,
    /// An item stands behind the next one.
    Reordered,
    /// Any of the last three, done to a whole step.
    OfStep,
}

impl Change {
    /// What is done to fields.
    pub const OF_FIELDS: [Self; 4] =
        [Self::Flipped, Self::Dropped, Self::Duplicated, Self::Reordered];

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Flipped => "flipped",
            Self::Dropped => "dropped",
            Self::Duplicated => "duplicated",
            Self::Reordered => "reordered",
            Self::OfStep => "as a whole",
        }
    }
}

/// A value that differs from another one in one place.
#[derive(Clone, Debug, PartialEq)]
pub struct Off {
    /// The place, as a JSON pointer.
    pub at: String,
    /// What was done there.
    pub change: Change,
    /// The value.
    pub value: Value,
}

/// Words that stand for one of several things in a trace.
const WORDS: [&str; 11] = [
    "up",
    "crashed",
    "power-lost",
    "none",
    "leader",
    "follower",
    "active",
    "fenced",
    "open",
    "broken",
    "all",
];

/// Every value that differs from this one in one place: each number, word, item and field is
/// changed in each way that it can be. A word is every other one that stands in traces.
pub fn one_place_off(whole: &Value) -> Vec<Off> {
    let mut places = Vec::new();
    find_places(whole, String::new(), &mut places);
    let mut all = Vec::new();
    for at in places {
        let found = whole.pointer(&at).expect("a place that was found");
        let with = |edit: &dyn Fn(&mut Value)| {
            let mut value = whole.clone();
            edit(&mut value);
            value
        };
        for other in others(found) {
            let value =
                with(&|whole| *whole.pointer_mut(&at).expect("the same place") = other.clone());
            all.push(Off { at: at.clone(), change: Change::Flipped, value });
        }
        let Some((parent, name)) = at.rsplit_once('/') else { continue };
        for change in [Change::Dropped, Change::Duplicated, Change::Reordered] {
            let value = with(&|whole| {
                edit_list(whole.pointer_mut(parent).expect("what it stands in"), name, change);
            });
            if value != *whole {
                all.push(Off { at: at.clone(), change, value });
            }
        }
    }
    all
}

/// Every place of a value.
fn find_places(value: &Value, at: String, places: &mut Vec<String>) {
    match value {
        Value::Array(items) => {
            for (n, item) in items.iter().enumerate() {
                find_places(item, format!("{at}/{n}"), places);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                find_places(field, format!("{at}/{name}"), places);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
    places.push(at);
}

/// What could stand in this place instead.
fn others(value: &Value) -> Vec<Value> {
    match value {
        Value::Number(number) => {
            let old = number.as_i64().expect("a small number");
            vec![Value::from(if old == 255 { 254 } else { old + 1 })]
        }
        Value::String(word) => {
            let others = WORDS.iter().filter(|other| *other != word);
            others.copied().map(Value::from).collect()
        }
        Value::Null => vec![Value::from(0)],
        Value::Bool(old) => vec![Value::from(!old)],
        Value::Array(_) | Value::Object(_) => Vec::new(),
    }
}

/// Changes an item of a list, or takes a field away. Where there is nothing to change, nothing is.
fn edit_list(parent: &mut Value, name: &str, change: Change) {
    match (parent, change) {
        (Value::Object(fields), Change::Dropped) => drop(fields.remove(name)),
        (Value::Array(items), _) => {
            let at: usize = name.parse().expect("the place of an item");
            match change {
                Change::Dropped => drop(items.remove(at)),
                Change::Duplicated => items.insert(at, items[at].clone()),
                Change::Reordered if at + 1 < items.len() => items.swap(at, at + 1),
                _ => {}
            }
        }
        _ => {}
    }
}

/// Who notices that a trace is not what it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Noticed {
    /// Whoever reads it: it is no trace.
    Read,
    /// The replay: it is not what the real code does.
    Replayed,
    /// Who compares the header with the lines behind it.
    Claimed,
    /// Nobody, and rightly: it is what the model does as well.
    True,
    /// Nobody: the model does the same, but for messages that it takes out of flight since nobody
    /// would act on them.
    Doomed,
    /// Nobody: the model does the same, but for a step that does nothing, which it leaves out.
    Idle,
    /// Nobody.
    Never,
}

/// Gives a trace to all that looks at one. Its fingerprint is made to fit first, since that tells
/// of any change by itself. `None` if it says the same as `original`.
pub fn judge(text: &str, original: &Trace) -> Option<Noticed> {
    let Ok(mut trace) = Trace::parse(text) else { return Some(Noticed::Read) };
    if trace == *original {
        return None;
    }
    if trace.header.fingerprint == original.header.fingerprint {
        trace.header.fingerprint = trace.fingerprint();
    }
    Some(if replay::<MemDisk>(&trace, Doomed::Once).is_err() {
        Noticed::Replayed
    } else if check_header(&trace).is_err() {
        Noticed::Claimed
    } else if (&trace.steps, &trace.header.bounds) != (&original.steps, &original.header.bounds) {
        beside_the_model(&trace)
    } else {
        Noticed::Never
    })
}

/// What the correct protocol says of a trace that the real code agrees with.
fn beside_the_model(trace: &Trace) -> Noticed {
    let system = System::new(Protocol::klog(), trace.header.bounds.clone());
    let (mut row, mut enabled, mut verdict) = (system.initial(), Vec::new(), Noticed::True);
    for step in &trace.steps {
        enabled.clear();
        system.enabled(&row, &mut enabled);
        if !enabled.contains(&step.action) {
            if shows_anything(step) {
                return Noticed::Never;
            }
            verdict = Noticed::Idle;
            continue;
        }
        let outcome = system.step(&row, step.action);
        let mut told = step_of(&system, step.step, &row, step.action, &outcome);
        if told.discarded != step.discarded {
            verdict = verdict.max(Noticed::Doomed);
            told.discarded.clone_from(&step.discarded);
        }
        // A node that is shown as it is, though it did not change, is no lie.
        let same = |(n, view): &(&Node, &BrokerView)| outcome.row.broker(**n) == *view;
        let shown = step.brokers.iter().filter(same);
        told.brokers.extend(shown.map(|(n, view)| (*n, view.clone())));
        if step.controller.as_ref() == Some(outcome.row.controller()) {
            told.controller.clone_from(&step.controller);
        }
        if told != *step {
            return Noticed::Never;
        }
        row = outcome.row;
    }
    verdict
}

fn shows_anything(step: &Step) -> bool {
    let Step { brokers, controller, sent, answers, committed, .. } = step;
    !(brokers.is_empty() && sent.is_empty() && answers.is_empty() && committed.is_empty())
        || controller.is_some()
}

/// Every trace that lacks a step, has one twice, or two in the other order. The steps are numbered
/// anew, and the header says how many there are.
pub fn one_step_off(trace: &Trace) -> Vec<(Change, Trace)> {
    let mut all = Vec::new();
    for at in 0..trace.steps.len() {
        for change in [Change::Dropped, Change::Duplicated, Change::Reordered] {
            let mut changed = trace.clone();
            let steps = &mut changed.steps;
            match change {
                Change::Dropped => drop(steps.remove(at)),
                Change::Duplicated => steps.insert(at, steps[at].clone()),
                Change::Reordered if at + 1 < steps.len() => steps.swap(at, at + 1),
                _ => continue,
            }
            (1..).zip(steps.iter_mut()).for_each(|(number, step)| step.step = number);
            changed.header.steps = changed.steps.len();
            all.push((change, changed));
        }
    }
    all
}

/// A place, with `*` for each number of an item, and what was done there.
pub type Done = (String, Change);

/// What became of every change of a trace.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// How often, by what was done and who noticed.
    pub counts: BTreeMap<(Change, Noticed), u64>,
    /// What nobody noticed, and how often.
    pub unnoticed: BTreeMap<(Done, Noticed), u64>,
}

impl Survey {
    fn add(&mut self, place: String, change: Change, noticed: Noticed) {
        *self.counts.entry((change, noticed)).or_default() += 1;
        if noticed >= Noticed::True {
            *self.unnoticed.entry(((place, change), noticed)).or_default() += 1;
        }
    }

    /// Adds what became of others.
    pub fn merge(&mut self, other: Self) {
        for (key, count) in other.counts {
            *self.counts.entry(key).or_default() += count;
        }
        for (key, count) in other.unnoticed {
            *self.unnoticed.entry(key).or_default() += count;
        }
    }
}

/// Changes every field of a trace once in each way, and each step. Of the other words that could
/// stand in a place the first counts with which it is a trace.
pub fn survey(trace: &Trace) -> Survey {
    let mut survey = Survey::default();
    let text = trace.to_text();
    let lines: Vec<&str> = text.lines().collect();
    for (number, line) in lines.iter().enumerate() {
        let whole: Value = serde_json::from_str(line).expect("a line of a trace");
        let mut best: BTreeMap<(String, Change), Noticed> = BTreeMap::new();
        for Off { at, change, value } in one_place_off(&whole) {
            let key = (at, change);
            if best.get(&key).is_some_and(|noticed| *noticed != Noticed::Read) {
                continue;
            }
            let value = value.to_string();
            let noticed = if is_line(number, &value) {
                let with = |at| if at == number { value.as_str() } else { lines[at] };
                let changed: String = (0..lines.len()).flat_map(|at| [with(at), "\n"]).collect();
                judge(&changed, trace)
            } else {
                Some(Noticed::Read)
            };
            best.extend(noticed.map(|noticed| (key, noticed)));
        }
        let part = ["header", "start"].get(number).unwrap_or(&"step");
        for ((at, change), noticed) in best {
            let is_item = |name: &str| name.parse::<usize>().is_ok();
            let names = at.split('/').map(|name| if is_item(name) { "*" } else { name });
            let place = names.collect::<Vec<_>>().join(".");
            survey.add(format!("{part}{place}"), change, noticed);
        }
    }
    for (change, changed) in one_step_off(trace) {
        if let Some(noticed) = judge(&changed.to_text(), trace) {
            survey.add(format!("step {}", change.name()), Change::OfStep, noticed);
        }
    }
    survey
}

/// Whether a text can be this line of a trace. If not, the others need not be read.
fn is_line(number: usize, text: &str) -> bool {
    match number {
        0 => serde_json::from_str::<Header>(text).is_ok(),
        1 => serde_json::from_str::<Start>(text).is_ok(),
        _ => serde_json::from_str::<Step>(text).is_ok(),
    }
}

/// Why nobody notices a change; `None` if nobody knows.
pub fn reason(place: &str, noticed: Noticed) -> Option<&'static str> {
    match (place, noticed) {
        (_, Noticed::True) if place.starts_with("header.bounds") => {
            Some("true as well: these bounds allow the same steps")
        }
        (_, Noticed::True) => {
            Some("true as well: the model can take these steps, and shows the same")
        }
        (_, Noticed::Idle) => Some("a step does nothing there, and the model leaves it out"),
        (_, Noticed::Doomed) => Some("a message stays in flight, or does not, that nobody acts on"),
        ("header.protocol" | "header.scenario", _) => Some("a name, which no line shows"),
        ("start.in_flight.*", _) => Some("messages between other ends have no order"),
        _ => None,
    }
}
