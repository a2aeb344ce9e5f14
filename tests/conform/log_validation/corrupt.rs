//! Tests the validator: makes one deliberate change to valid logs, and expects a rejection.
//!
//! The changed logs are kept self-consistent: after an event or message is removed, messages are
//! renumbered and the footer is corrected.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::logs::{
    EventData, EventKind, Logs, STATE_KEY, ends_incarnation, parse_run, write_event,
};
use super::validator::{Validator, Verdict};

/// The reason given for an accepted change that has no known explanation.
pub const UNEXPLAINED: &str = "no reason is known";

/// A single change to the logs of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Change {
    /// The value at a JSON pointer in an event is replaced.
    Field { process: usize, event: usize, field: String, to: String },
    /// An event is removed.
    Dropped { process: usize, event: usize },
    /// An event is swapped with the next one in its log.
    Swapped { process: usize, event: usize },
    /// A sent message is removed from its event.
    Forgotten { process: usize, event: usize, message: usize },
}

/// How the validator treated the deliberate changes to one run's logs.
#[derive(Debug, Default)]
pub struct Controls {
    /// Changes tried.
    pub changes: usize,
    /// Changes rejected by the parser.
    pub unreadable: usize,
    /// Changes rejected by the model.
    pub refused: usize,
    /// The changes that validation accepted, each with the reason why the run is still valid.
    pub allowed: Vec<(Change, &'static str)>,
}

/// Applies each possible change to the logs in turn and validates the result.
pub fn control(validator: &mut Validator<'_>, logs: &Logs) -> Controls {
    let editable = EditableLogs::parse(logs);
    let mut controls = Controls::default();
    for change in editable.changes() {
        controls.changes += 1;
        let verdict = parse_run("control", &editable.with(&change))
            .map_or_else(Verdict::Unreadable, |run| validator.validate(&run, &mut |_, _, _| {}));
        match verdict {
            Verdict::Unreadable(_) => controls.unreadable += 1,
            Verdict::Refused(_) => controls.refused += 1,
            Verdict::Allowed { .. } => {
                let why = editable.why_allowed(&change);
                controls.allowed.push((change, why));
            }
        }
    }
    controls
}

/// One log: its header line, and each event with its state as JSON.
#[derive(Clone, Debug)]
struct EditableLog {
    header: String,
    events: Vec<(EventData, String)>,
}

/// The logs of a run in a form that can be changed and written again.
#[derive(Clone, Debug)]
pub struct EditableLogs(Vec<EditableLog>);

impl EditableLogs {
    /// Parses logs that a simulation wrote.
    pub fn parse(logs: &Logs) -> Self {
        let lines = |text: &String| {
            let mut lines = text.lines();
            let header = lines.next().unwrap_or_default().to_owned();
            let event = |line: &str| {
                let (data, state) = line.split_once(STATE_KEY)?;
                let data = serde_json::from_str(&format!("{data}}}")).ok()?;
                Some((data, state.strip_suffix('}')?.to_owned()))
            };
            EditableLog { header, events: lines.filter_map(event).collect() }
        };
        Self(logs.iter().map(lines).collect())
    }

    /// Every possible single change.
    pub fn changes(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (process, lines) in self.0.iter().enumerate() {
            for (event, (data, state)) in lines.events.iter().enumerate() {
                changes.extend(fields(data, state).into_iter().map(|(field, to)| Change::Field {
                    process,
                    event,
                    field,
                    to: to.to_string(),
                }));
                if event == 0 {
                    continue;
                }
                changes.push(Change::Dropped { process, event });
                let messages = 0..data.sent.len();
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
                let (data, state) = &mut all.0[*process].events[*event];
                let (mut data_json, mut state_json) = to_values(data, state);
                let to = serde_json::from_str(to).unwrap_or(Value::Null);
                let target = match field.strip_prefix("/shows") {
                    Some(path) => state_json.pointer_mut(path),
                    None => data_json.pointer_mut(field),
                };
                if let Some(target) = target {
                    *target = to;
                }
                // Write the changed event as raw text, because it may not parse.
                let head = data_json.to_string();
                let line =
                    format!("{}{STATE_KEY}{state_json}}}", head.strip_suffix('}').unwrap_or(&head));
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
        all.renumber();
        all.text(None)
    }

    /// Applies `edit` to every event and state, so that all processes agree on the changed values.
    pub fn rewritten(&self, mut edit: impl FnMut(&mut Value)) -> Logs {
        let mut all = self.clone();
        for (data, state) in all.0.iter_mut().flat_map(|lines| &mut lines.events) {
            let (mut data_json, mut state_json) = to_values(data, state);
            edit(&mut data_json);
            edit(&mut state_json);
            *data = serde_json::from_value(data_json).unwrap_or_else(|_| data.clone());
            *state = state_json.to_string();
        }
        all.text(None)
    }

    /// Why a run with this change can still be valid. These texts are keys in the JSON of
    /// `conform accept --controls`, so they must stay as they are.
    fn why_allowed(&self, change: &Change) -> &'static str {
        let (Change::Field { process, event, .. }
        | Change::Dropped { process, event }
        | Change::Swapped { process, event }
        | Change::Forgotten { process, event, .. }) = *change;
        let events = &self.0[process].events;
        let (data, state) = &events[event];
        let same_as = |at: usize| events.get(at).is_some_and(|other| other.1 == *state);
        let dies = |at: usize| events.get(at).is_some_and(|other| ends_incarnation(other.0.took));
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
            Change::Dropped { .. } if same_as(event - 1) && data.answers.is_empty() => {
                "it changed nothing, and nobody read what it sent, if anything"
            }
            _ => UNEXPLAINED,
        }
    }

    /// Renumbers each process's messages from 1, and updates the events that receive them.
    fn renumber(&mut self) {
        let mut new = BTreeMap::new();
        for (from, lines) in (0..).zip(&mut self.0) {
            let sent = lines.events.iter_mut().flat_map(|event| &mut event.0.sent);
            for (number, sent) in (1..).zip(sent) {
                new.insert((from, sent.number), number);
                sent.number = number;
            }
        }
        let events = self.0.iter_mut().flat_map(|lines| &mut lines.events);
        for (data, _) in events {
            if let EventKind::Message { from, number } | EventKind::OldMessage { from, number } =
                &mut data.took
            {
                // An event that received a removed message now names a message that does not exist.
                *number = new.get(&(*from, *number)).copied().unwrap_or(u32::MAX);
            }
        }
    }

    fn text(&self, other: Option<&(usize, usize, String)>) -> Logs {
        let text = |(process, lines): (usize, &EditableLog)| {
            let mut text = format!("{}\n", lines.header);
            for (event, (data, state)) in lines.events.iter().enumerate() {
                match other {
                    Some((one, at, line)) if (*one, *at) == (process, event) => {
                        text.push_str(line);
                        text.push('\n');
                    }
                    _ => write_event(&mut text, data, state),
                }
            }
            text + &format!("{{\"events\":{}}}\n", lines.events.len())
        };
        self.0.iter().enumerate().map(text).collect()
    }
}

fn to_values(data: &EventData, state: &str) -> (Value, Value) {
    let data = serde_json::to_value(data).expect("an event is plain data");
    (data, serde_json::from_str(state).unwrap_or(Value::Null))
}

/// The JSON pointer of every leaf in an event, with a replacement value.
fn fields(data: &EventData, state: &str) -> Vec<(String, Value)> {
    let (data, state) = to_values(data, state);
    let mut found = Vec::new();
    leaves("", &data, &mut found);
    leaves("/shows", &state, &mut found);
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
        Value::String(word) => found.push((path.to_owned(), other_variant(word).into())),
    }
}

/// A different value of the same enum, so that the change gets past the parser.
fn other_variant(word: &str) -> &'static str {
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
