//! Tests the validator: makes one deliberate change to valid logs, and expects a rejection.
//!
//! The changed logs are kept self-consistent: after an event or message is removed, messages are
//! renumbered and the footer is corrected.
//!
//! Each process has a log: a header line, one line of JSON for each event, and a footer that counts
//! the events. An event says what the process `took` as input, which messages it `sent`, and last,
//! under the key `shows`, its state afterwards. A message is known by its sender and its number.
//! Event 0 is the start of the process.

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
        let verdict = match parse_run("control", &editable.with(&change)) {
            Ok(run) => validator.validate(&run, &mut |_, _, _| {}),
            Err(what) => Verdict::Unreadable(what),
        };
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

/// One log, without its footer.
#[derive(Clone, Debug)]
struct EditableLog {
    header: String,
    events: Vec<EditableEvent>,
}

impl EditableLog {
    fn parse(text: &str) -> Self {
        let mut lines = text.lines();
        let header = lines.next().unwrap_or_default().to_owned();
        Self { header, events: lines.filter_map(EditableEvent::parse).collect() }
    }
}

#[derive(Clone, Debug, PartialEq)]
struct EditableEvent {
    data: EventData,
    /// The state of the process after the event, as JSON.
    state: String,
}

impl EditableEvent {
    /// Returns `None` for a line that is no event, such as the footer.
    fn parse(line: &str) -> Option<Self> {
        let (data, state) = line.split_once(STATE_KEY)?;
        let data = serde_json::from_str(&format!("{data}}}")).ok()?;
        Some(Self { data, state: state.strip_suffix('}')?.to_owned() })
    }

    /// The event's line with the value at the JSON pointer `field` replaced by the JSON text `to`.
    /// It is raw text, because it may no longer parse as an event.
    fn line_with(&self, field: &str, to: &str) -> String {
        let (mut data_json, mut state_json) = to_values(&self.data, &self.state);
        let target = match field.strip_prefix("/shows") {
            Some(path) => state_json.pointer_mut(path),
            None => data_json.pointer_mut(field),
        };
        if let Some(target) = target {
            *target = serde_json::from_str(to).unwrap_or(Value::Null);
        }

        let head = data_json.to_string();
        format!("{}{STATE_KEY}{state_json}}}", head.strip_suffix('}').unwrap_or(&head))
    }
}

/// A line that is written in place of one event.
struct ReplacedLine {
    process: usize,
    event: usize,
    line: String,
}

/// The logs of a run in a form that can be changed and written again.
#[derive(Clone, Debug)]
pub struct EditableLogs(Vec<EditableLog>);

impl EditableLogs {
    /// Parses logs that a simulation wrote.
    pub fn parse(logs: &Logs) -> Self {
        Self(logs.iter().map(|text| EditableLog::parse(text)).collect())
    }

    /// Every possible single change.
    pub fn changes(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (process, log) in self.0.iter().enumerate() {
            for (event, current) in log.events.iter().enumerate() {
                for (field, to) in fields(&current.data, &current.state) {
                    changes.push(Change::Field { process, event, field, to: to.to_string() });
                }
                // The start of a process is never removed or moved.
                if event == 0 {
                    continue;
                }

                changes.push(Change::Dropped { process, event });
                for message in 0..current.data.sent.len() {
                    changes.push(Change::Forgotten { process, event, message });
                }
                if log.events.get(event + 1).is_some_and(|next| next != current) {
                    changes.push(Change::Swapped { process, event });
                }
            }
        }
        changes
    }

    /// The logs with one change.
    pub fn with(&self, change: &Change) -> Logs {
        let mut changed = self.clone();
        match change {
            Change::Field { process, event, field, to } => {
                let line = changed.0[*process].events[*event].line_with(field, to);
                return changed.text(Some(&ReplacedLine {
                    process: *process,
                    event: *event,
                    line,
                }));
            }
            Change::Dropped { process, event } => {
                changed.0[*process].events.remove(*event);
            }
            Change::Swapped { process, event } => {
                changed.0[*process].events.swap(*event, event + 1);
            }
            Change::Forgotten { process, event, message } => {
                changed.0[*process].events[*event].data.sent.remove(*message);
            }
        }
        changed.renumber();
        changed.text(None)
    }

    /// Applies `edit` to every event and state, so that all processes agree on the changed values.
    pub fn rewritten(&self, mut edit: impl FnMut(&mut Value)) -> Logs {
        let mut changed = self.clone();
        for EditableEvent { data, state } in changed.0.iter_mut().flat_map(|log| &mut log.events) {
            let (mut data_json, mut state_json) = to_values(data, state);
            edit(&mut data_json);
            edit(&mut state_json);
            *data = serde_json::from_value(data_json).unwrap_or_else(|_| data.clone());
            *state = state_json.to_string();
        }
        changed.text(None)
    }

    /// Why a run with this change can still be valid. These texts are keys in the JSON of
    /// `conform accept --controls`, so they must stay as they are.
    fn why_allowed(&self, change: &Change) -> &'static str {
        let (Change::Field { process, event, .. }
        | Change::Dropped { process, event }
        | Change::Swapped { process, event }
        | Change::Forgotten { process, event, .. }) = *change;
        let events = &self.0[process].events;
        let EditableEvent { data, state } = &events[event];
        let has_same_state =
            |index: usize| events.get(index).is_some_and(|other| other.state == *state);
        let is_exit =
            |index: usize| events.get(index).is_some_and(|other| ends_incarnation(other.data.took));

        match change {
            // A broker applies several metadata records as one update, and may reach the same state
            // without the last of them.
            Change::Field { field, .. } if field == "/took/records" => {
                "fewer metadata records, which say the same to this broker"
            }
            // One of the two events left the state as it was.
            Change::Swapped { .. } if has_same_state(event + 1) || has_same_state(event - 1) => {
                "two events that show the same in either order"
            }
            Change::Dropped { .. } if event + 1 == events.len() => {
                "the last event of a log: the run ended before it"
            }
            // An exit is a crash, a power loss or a clean stop. The next one wipes out what the
            // dropped event did, or the dropped event was itself a second exit in a row.
            Change::Dropped { .. }
                if is_exit(event + 1) || is_exit(event) && is_exit(event - 1) =>
            {
                "a death beside it left the same"
            }
            Change::Dropped { .. } if has_same_state(event - 1) && data.answers.is_empty() => {
                "it changed nothing, and nobody read what it sent, if anything"
            }
            _ => UNEXPLAINED,
        }
    }

    /// Renumbers each process's messages from 1, and updates the events that receive them.
    fn renumber(&mut self) {
        let mut new_numbers = BTreeMap::new();
        for (from, log) in (0..).zip(&mut self.0) {
            let sent = log.events.iter_mut().flat_map(|event| &mut event.data.sent);
            for (number, sent) in (1..).zip(sent) {
                new_numbers.insert((from, sent.number), number);
                sent.number = number;
            }
        }

        let events = self.0.iter_mut().flat_map(|log| &mut log.events);
        for EditableEvent { data, .. } in events {
            if let EventKind::Message { from, number } | EventKind::OldMessage { from, number } =
                &mut data.took
            {
                // An event that received a removed message now names a message that does not exist.
                *number = new_numbers.get(&(*from, *number)).copied().unwrap_or(u32::MAX);
            }
        }
    }

    /// Writes the logs, each with a footer that matches its events.
    fn text(&self, replaced: Option<&ReplacedLine>) -> Logs {
        let mut logs = Vec::new();
        for (process, log) in self.0.iter().enumerate() {
            let mut text = format!("{}\n", log.header);
            for (event, EditableEvent { data, state }) in log.events.iter().enumerate() {
                match replaced {
                    Some(replaced) if replaced.process == process && replaced.event == event => {
                        text.push_str(&replaced.line);
                        text.push('\n');
                    }
                    _ => write_event(&mut text, data, state),
                }
            }
            logs.push(text + &format!("{{\"events\":{}}}\n", log.events.len()));
        }
        logs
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

/// Adds each leaf below `path` to `found`, with another value for it. An empty array is a leaf.
fn leaves(path: &str, value: &Value, found: &mut Vec<(String, Value)>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                leaves(&format!("{path}/{name}"), value, found);
            }
        }
        Value::Array(items) => {
            for (index, value) in items.iter().enumerate() {
                leaves(&format!("{path}/{index}"), value, found);
            }
            if items.is_empty() {
                found.push((path.to_owned(), Value::from(vec![1])));
            }
        }
        Value::Number(number) => {
            let other = match number.as_i64() {
                Some(0) => 1,
                Some(old) => old - 1,
                None => 0,
            };
            found.push((path.to_owned(), other.into()));
        }
        Value::Null => found.push((path.to_owned(), 1.into())),
        Value::Bool(old) => found.push((path.to_owned(), (!old).into())),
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
