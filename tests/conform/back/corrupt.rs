//! The negative control: the logs of a run with one thing changed, which the model must refuse.
//!
//! What is changed stays as true to itself as a liar could keep it: after an event is taken out or
//! a message is forgotten, everybody's messages are numbered anew, and the last line counts again.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::accept::{Judge, Verdict};
use super::event::{Did, SHOWS, Took, write_event};
use super::join::ends_a_life;
use super::many::joined;
use super::recorder::Logs;

/// Said of a change for which there is no reason why the model allows it.
pub const UNEXPLAINED: &str = "no reason is known";

/// A way to change the logs of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the fields are said in their variant's sentence")]
pub enum Change {
    /// The value at this path in this event is another one.
    Field { process: usize, event: usize, field: String, to: String },
    /// This event is missing.
    Dropped { process: usize, event: usize },
    /// This event and the next one of the process stand the other way round.
    Swapped { process: usize, event: usize },
    /// The process sent this message, and its log does not say so.
    Forgotten { process: usize, event: usize, message: usize },
}

/// What became of the changes of a run.
#[derive(Debug, Default)]
pub struct Controls {
    /// Changes that were judged.
    pub changes: usize,
    /// Of these, what the reader refused.
    pub unreadable: usize,
    /// What the model refused.
    pub refused: usize,
    /// What is a run that the model allows, each with the reason why it is none the worse.
    pub allowed: Vec<(Change, &'static str)>,
}

/// Changes the logs of a run in every way there is, and judges each.
pub fn control(judge: &mut Judge<'_>, logs: &Logs) -> Controls {
    let taken = Taken::apart(logs);
    let mut controls = Controls::default();
    for change in taken.changes() {
        controls.changes += 1;
        let verdict = joined("control", &taken.with(&change))
            .map_or_else(Verdict::Unreadable, |run| judge.follow(&run, &mut |_, _, _| {}));
        match verdict {
            Verdict::Unreadable(_) => controls.unreadable += 1,
            Verdict::Refused(_) => controls.refused += 1,
            Verdict::Allowed { .. } => {
                let why = taken.why_allowed(&change);
                controls.allowed.push((change, why));
            }
        }
    }
    controls
}

/// The events of a process, each with the state it showed.
#[derive(Clone, Debug)]
struct Lines {
    header: String,
    events: Vec<(Did, String)>,
}

/// The logs of a run, taken apart.
#[derive(Clone, Debug)]
pub struct Taken(Vec<Lines>);

impl Taken {
    /// Takes logs apart that a simulation has written.
    pub fn apart(logs: &Logs) -> Self {
        let lines = |text: &String| {
            let mut lines = text.lines();
            let header = lines.next().unwrap_or_default().to_owned();
            let event = |line: &str| {
                let (did, shows) = line.split_once(SHOWS)?;
                let did = serde_json::from_str(&format!("{did}}}")).ok()?;
                Some((did, shows.strip_suffix('}')?.to_owned()))
            };
            Lines { header, events: lines.filter_map(event).collect() }
        };
        Self(logs.iter().map(lines).collect())
    }

    /// Every change there is.
    pub fn changes(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (process, lines) in self.0.iter().enumerate() {
            for (event, (did, shows)) in lines.events.iter().enumerate() {
                changes.extend(fields(did, shows).into_iter().map(|(field, to)| Change::Field {
                    process,
                    event,
                    field,
                    to: to.to_string(),
                }));
                if event == 0 {
                    continue;
                }
                changes.push(Change::Dropped { process, event });
                let messages = 0..did.sent.len();
                changes.extend(messages.map(|message| Change::Forgotten {
                    process,
                    event,
                    message,
                }));
                if lines.events.get(event + 1).is_some_and(|next| next != &lines.events[event]) {
                    changes.push(Change::Swapped { process, event });
                }
            }
        }
        changes
    }

    /// The logs with one change.
    pub fn with(&self, change: &Change) -> Logs {
        let mut all = self.clone();
        match change {
            Change::Field { process, event, field, to } => {
                let (did, shows) = &mut all.0[*process].events[*event];
                let (mut one, mut other) = both(did, shows);
                let to = serde_json::from_str(to).unwrap_or(Value::Null);
                let place = match field.strip_prefix("/shows") {
                    Some(path) => other.pointer_mut(path),
                    None => one.pointer_mut(field),
                };
                if let Some(place) = place {
                    *place = to;
                }
                // What is no event any more stands there as it is.
                let head = one.to_string();
                let line = format!("{}{SHOWS}{other}}}", head.strip_suffix('}').unwrap_or(&head));
                return all.text(Some(&(*process, *event, line)));
            }
            Change::Dropped { process, event } => {
                all.0[*process].events.remove(*event);
            }
            Change::Swapped { process, event } => all.0[*process].events.swap(*event, event + 1),
            Change::Forgotten { process, event, message } => {
                all.0[*process].events[*event].0.sent.remove(*message);
            }
        }
        all.number_anew();
        all.text(None)
    }

    /// The logs of processes that all say something else in each event, and agree on it.
    pub fn retold(&self, mut tell: impl FnMut(&mut Value)) -> Logs {
        let mut all = self.clone();
        for (did, shows) in all.0.iter_mut().flat_map(|lines| &mut lines.events) {
            let (mut one, mut other) = both(did, shows);
            tell(&mut one);
            tell(&mut other);
            *did = serde_json::from_value(one).unwrap_or_else(|_| did.clone());
            *shows = other.to_string();
        }
        all.text(None)
    }

    /// Why a run with this change may be one that the model allows.
    fn why_allowed(&self, change: &Change) -> &'static str {
        let (Change::Field { process, event, .. }
        | Change::Dropped { process, event }
        | Change::Swapped { process, event }
        | Change::Forgotten { process, event, .. }) = *change;
        let events = &self.0[process].events;
        let (did, shows) = &events[event];
        let same_as = |at: usize| events.get(at).is_some_and(|other| other.1 == *shows);
        let dies = |at: usize| events.get(at).is_some_and(|other| ends_a_life(other.0.took));
        match change {
            Change::Field { field, .. } if field == "/took/records" => {
                "fewer metadata records, which say the same to this broker"
            }
            Change::Swapped { .. } if same_as(event + 1) || same_as(event - 1) => {
                "two events that show the same in either order"
            }
            Change::Dropped { .. } if event + 1 == events.len() => {
                "the last event of a log: the run ended before it"
            }
            Change::Dropped { .. } if dies(event + 1) || dies(event) && dies(event - 1) => {
                "a death beside it left the same"
            }
            Change::Dropped { .. } if same_as(event - 1) && did.answers.is_empty() => {
                "it changed nothing, and nobody read what it sent, if anything"
            }
            _ => UNEXPLAINED,
        }
    }

    /// Numbers each process's messages from 1 on, and lets who reads one follow.
    fn number_anew(&mut self) {
        let mut new = BTreeMap::new();
        for (from, lines) in (0..).zip(&mut self.0) {
            let sent = lines.events.iter_mut().flat_map(|event| &mut event.0.sent);
            for (number, sent) in (1..).zip(sent) {
                new.insert((from, sent.number), number);
                sent.number = number;
            }
        }
        let events = self.0.iter_mut().flat_map(|lines| &mut lines.events);
        for (did, _) in events {
            if let Took::Message { from, number } | Took::OldMessage { from, number } =
                &mut did.took
            {
                // Who reads what nobody sent is left with a number that there is not.
                *number = new.get(&(*from, *number)).copied().unwrap_or(u32::MAX);
            }
        }
    }

    fn text(&self, other: Option<&(usize, usize, String)>) -> Logs {
        let text = |(process, lines): (usize, &Lines)| {
            let mut text = format!("{}\n", lines.header);
            for (event, (did, shows)) in lines.events.iter().enumerate() {
                match other {
                    Some((one, at, line)) if (*one, *at) == (process, event) => {
                        text.push_str(line);
                        text.push('\n');
                    }
                    _ => write_event(&mut text, did, shows),
                }
            }
            text + &format!("{{\"events\":{}}}\n", lines.events.len())
        };
        self.0.iter().enumerate().map(text).collect()
    }
}

/// An event's two parts as values.
fn both(did: &Did, shows: &str) -> (Value, Value) {
    let did = serde_json::to_value(did).expect("an event is plain data");
    (did, serde_json::from_str(shows).unwrap_or(Value::Null))
}

/// Every value in an event by its path, and another one to put there.
fn fields(did: &Did, shows: &str) -> Vec<(String, Value)> {
    let (did, shows) = both(did, shows);
    let mut found = Vec::new();
    leaves("", &did, &mut found);
    leaves("/shows", &shows, &mut found);
    found
}

fn leaves(path: &str, value: &Value, found: &mut Vec<(String, Value)>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                leaves(&format!("{path}/{name}"), value, found);
            }
        }
        Value::Array(items) => {
            for (at, value) in items.iter().enumerate() {
                leaves(&format!("{path}/{at}"), value, found);
            }
            if items.is_empty() {
                found.push((path.to_owned(), Value::from(vec![1])));
            }
        }
        Value::Number(number) => {
            let other = number.as_i64().map_or(0, |n| if n == 0 { 1 } else { n - 1 });
            found.push((path.to_owned(), other.into()));
        }
        Value::Null => found.push((path.to_owned(), 1.into())),
        Value::Bool(is) => found.push((path.to_owned(), (!is).into())),
        Value::String(word) => found.push((path.to_owned(), another(word).into())),
    }
}

/// Another word that may stand in its place, so that the reader alone does not refuse it.
fn another(word: &str) -> &'static str {
    match word {
        "up" => "crashed",
        "crashed" | "power-lost" | "stopped" => "up",
        "active" => "fenced",
        "fenced" | "shutting-down" => "active",
        "open" => "unknown",
        "unknown" => "open",
        "all" => "leader",
        "leader" => "all",
        "caught-up" => "shuts-down",
        "shuts-down" | "may-stop" => "caught-up",
        "crash" => "checkpoint",
        "complete-produces" => "resend-proposal",
        _ => "crash",
    }
}
