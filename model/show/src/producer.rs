//! What the producer knows of its records, for the producer's row in a drawing.
//!
//! The model has no state for the producer, so this is reconstructed from the steps of a run.

use std::collections::BTreeMap;

use klog_trace::action::Node;
use klog_trace::{Acks, Action, Step};

use crate::in_flight::node_of;
use crate::text::runs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Acknowledged,
    Waiting,
    Failed,
    /// The broker has dropped the request, as it does in a crash.
    Dropped,
    /// The producer expects no response.
    Sent,
}

impl Status {
    /// Every status, in the order in which they are listed.
    const ALL: [Self; 5] =
        [Self::Acknowledged, Self::Waiting, Self::Failed, Self::Dropped, Self::Sent];

    fn word(self) -> &'static str {
        match self {
            Self::Acknowledged => "acknowledged",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
            Self::Dropped => "got no response",
            Self::Sent => "sent",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Producer {
    values: BTreeMap<u8, Status>,
    /// The messages of the last step.
    pub last: Vec<Exchange>,
}

/// A message between the producer and a broker.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub broker: Node,
    pub is_request: bool,
    pub label: String,
}

impl Producer {
    /// Applies a step. `appended` is the value that a leader has appended in it, if any.
    pub(crate) fn advance(&mut self, step: &Step, appended: Option<u8>) {
        // This is the broker at which the step happens, which gets the write and sends the
        // responses.
        let broker = node_of(step.action);
        let sent = match step.action {
            Action::Produce { acks, .. } => {
                // If the leader has appended nothing, only its response names the value.
                let value = appended.or(step.answers.first().map(|response| response.value));
                value.map(|value| (value, acks))
            }
            Action::Send { value, .. } => Some((value, Acks::All)),
            _ => None,
        };

        self.last.clear();
        if let Some((value, acks)) = sent {
            self.set(value, if acks == Acks::None { Status::Sent } else { Status::Waiting });
            self.last.push(Exchange { broker, is_request: true, label: format!("write v{value}") });
        }

        for response in &step.answers {
            let status = if response.error == 0 { Status::Acknowledged } else { Status::Failed };
            self.set(response.value, status);
            let label = format!("v{} {}", response.value, status.word());
            self.last.push(Exchange { broker, is_request: false, label });
        }
    }

    pub fn has_sent(&self, value: u8) -> bool {
        self.values.contains_key(&value)
    }

    /// An acknowledgement stands, whatever happens to a retry.
    fn set(&mut self, value: u8, status: Status) {
        let known = self.values.entry(value).or_insert(status);
        if *known != Status::Acknowledged {
            *known = status;
        }
    }

    /// Stops waiting for each value for which no broker holds a request any more.
    pub(crate) fn give_up(&mut self, is_held: impl Fn(u8) -> bool) {
        for (value, status) in &mut self.values {
            if *status == Status::Waiting && !is_held(*value) {
                *status = Status::Dropped;
            }
        }
    }

    /// Lists the values by their status, as in `v1, v2 acknowledged; v3 waiting`.
    pub fn status(&self) -> String {
        let part = |wanted: &Status| {
            let values = self.values.iter().filter(|(_, status)| *status == wanted);
            let values: Vec<u8> = values.map(|(value, _)| *value).collect();
            (!values.is_empty()).then(|| format!("{} {}", ranges(&values), wanted.word()))
        };
        let parts: Vec<String> = Status::ALL.iter().filter_map(part).collect();
        if parts.is_empty() { "none sent".to_owned() } else { parts.join("; ") }
    }
}

/// Lists records, with a range for three or more in a row: `v1–v5, v7`.
pub fn ranges(values: &[u8]) -> String {
    runs(values, 3, "–").join(", ")
}
