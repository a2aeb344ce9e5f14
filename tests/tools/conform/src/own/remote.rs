//! A replica in any language: a [`Broker`] on the other side of a pipe. docs/replicas.md describes
//! the protocol.
//!
//! The program holds one state for each broker, and cannot copy it. So a [`Remote`] is a list of
//! inputs, and the program is reset and given that list whenever it has last taken another.
//!
//! The program says in its greeting which fields of the view it keeps, and only those are compared
//! with the model.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use klog_launch::pipe::{Pipe, shell, shortened};
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use klog_trace::{BrokerView, ClientResponse, Message};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Broker, ConsumerOffsets, Input, NotSupported, Output, new_view};

const VERSION: u32 = 1;
const GREETING_PATIENCE: Duration = Duration::from_secs(120);
const PATIENCE: Duration = Duration::from_secs(10);

/// The fields of a view that a replica can keep.
pub const FIELDS: [&str; 22] = [
    "log",
    "hw",
    "epochs",
    "log_start",
    "hw_checkpoint",
    "life",
    "broker_epoch",
    "partition_epoch",
    "waiting",
    "proposed_at",
    "flushing",
    "flushed",
    "flushes_appends",
    "doubts_log_start",
    "role.epoch",
    "role.leader",
    "role.isr",
    "role.epoch_start",
    "role.pending",
    "role.followers",
    "role.min_isr",
    "role.known",
];

#[derive(Deserialize)]
struct Greeting {
    protocol: u32,
    keeps: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Response {
    declined: Option<String>,
    sent: Vec<Sent>,
    answers: Vec<ClientResponse>,
    view: Value,
    consumers: Option<Consumers>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sent {
    to: Node,
    message: Message,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Consumers {
    readable: u8,
    end: Option<u8>,
}

/// The user's program.
pub struct Program {
    pipe: Pipe,
    keeps: Vec<String>,
    /// The requests that each broker has taken, from its reset on.
    taken: BTreeMap<Node, Vec<Arc<str>>>,
    /// Why the last input was declined.
    pub declined: Option<String>,
    /// How the program has broken the protocol. It is not asked again after that.
    pub error: Option<String>,
}

#[derive(Clone)]
pub struct Shared(Arc<Mutex<Program>>);

impl Shared {
    pub fn start(command: &str) -> Result<Self, String> {
        let mut pipe = Pipe::spawn(shell(command), ("the replica", "docs/replicas.md"), None)?;
        let Greeting { protocol, keeps } = pipe.receive("its greeting", GREETING_PATIENCE)?;
        if protocol != VERSION {
            return Err(pipe.error(&format!("speaks protocol {protocol}, and conform {VERSION}")));
        }
        if let Some(field) = keeps.iter().find(|field| !FIELDS.contains(&field.as_str())) {
            return Err(pipe.error(&format!("keeps `{}`, which is no field", shortened(field))));
        }
        let program = Program { pipe, keeps, taken: BTreeMap::new(), declined: None, error: None };
        Ok(Self(Arc::new(Mutex::new(program))))
    }

    pub fn lock(&self) -> MutexGuard<'_, Program> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The paths that are not compared.
    pub fn not_kept(&self) -> Vec<&'static str> {
        let keeps = &self.lock().keeps;
        let mut paths = FIELDS.to_vec();
        paths.retain(|field| keeps.iter().all(|kept| kept != field));
        if !keeps.iter().any(|field| field.starts_with("role.")) {
            paths.retain(|field| !field.starts_with("role."));
            paths.push("role");
        }
        paths
    }

    pub fn broker(&self, me: Node, bounds: &Bounds) -> Remote {
        let brokers = bounds.brokers;
        let clock = bounds.clock;
        let reset = json!({"op": "reset", "broker": me, "brokers": brokers, "clock": clock});
        let requests = vec![reset.to_string().into()];
        Remote { program: self.clone(), me, requests, view: new_view(me), consumers: None }
    }
}

impl Program {
    /// Brings a broker to the end of these requests, and returns the response to the last.
    fn ask(&mut self, me: Node, requests: &[Arc<str>]) -> Result<Response, String> {
        // The broker can go on if it has taken all but the last request. Otherwise it gets them
        // all, and the first one resets it.
        let already_taken = match self.taken.remove(&me) {
            Some(taken) if taken == requests[..requests.len() - 1] => taken.len(),
            _ => 0,
        };

        let mut response = Response::default();
        for request in &requests[already_taken..] {
            response = self.pipe.ask(request, PATIENCE)?;
            if response.declined.is_some() {
                return Ok(response);
            }
        }
        self.taken.insert(me, requests.to_vec());
        Ok(response)
    }

    fn fail(&mut self, error: String) -> NotSupported {
        self.error = Some(error);
        NotSupported
    }

    /// Completes the kept fields to a whole view.
    fn view(&mut self, me: Node, reported: &Value) -> Result<BrokerView, String> {
        let mut view = json!(new_view(me));
        // Start from a new broker's view, with filler values for the reported role. The loop below
        // overwrites the kept fields, and the others are never compared.
        if self.keeps.iter().any(|field| field.starts_with("role.")) {
            view["role"] = match reported["role"]["is"].as_str() {
                Some("leader") => json!({"is": "leader", "epoch": 0, "epoch_start": 0, "isr": [],
                    "pending": null, "followers": [], "min_isr": 0, "known": []}),
                Some("follower") => json!({"is": "follower", "epoch": 0, "leader": null}),
                Some("none") => json!({"is": "none"}),
                _ => return Err(self.pipe.error("has a view without a known `role.is`")),
            };
        }

        // A field of the role is skipped if the current role has no such field.
        for field in &self.keeps {
            let (target, value) = match field.strip_prefix("role.") {
                Some(role_field) if view["role"].get(role_field).is_none() => continue,
                Some(role_field) => {
                    (&mut view["role"][role_field], reported["role"].get(role_field))
                }
                None => (&mut view[field], reported.get(field)),
            };
            let Some(value) = value else {
                return Err(self.pipe.error(&format!("keeps `{field}`, but its view lacks that")));
            };
            *target = value.clone();
        }

        serde_json::from_value(view).map_err(|error| {
            let view = shortened(&reported.to_string());
            let problem = shortened(&klog_trace::json::problem(&error));
            self.pipe.error(&format!("has the view {view}: {problem}"))
        })
    }
}

#[derive(Clone)]
pub struct Remote {
    program: Shared,
    me: Node,
    requests: Vec<Arc<str>>,
    view: BrokerView,
    consumers: Option<ConsumerOffsets>,
}

impl Hash for Remote {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.requests.hash(state);
    }
}

impl Broker for Remote {
    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported> {
        let mut program = self.program.lock();
        if program.error.is_some() {
            return Err(NotSupported);
        }

        // `NotSupported` is the only error that the trait has. The caller finds the real reason in
        // the program's `error` or `declined`.
        self.requests.push(request_for(self.me, input).into());
        let response = program.ask(self.me, &self.requests);
        let response = response.map_err(|error| program.fail(error))?;
        if let Some(why) = &response.declined {
            program.declined = Some(shortened(why));
            return Err(NotSupported);
        }

        self.view = program.view(self.me, &response.view).map_err(|error| program.fail(error))?;
        self.consumers =
            response.consumers.map(|Consumers { readable, end }| ConsumerOffsets { readable, end });
        for sent in response.sent {
            output.send(sent.to, sent.message);
        }
        for answer in response.answers {
            output.answer(answer);
        }
        Ok(())
    }

    fn view(&self) -> BrokerView {
        self.view.clone()
    }

    fn consumers(&self) -> Option<ConsumerOffsets> {
        self.consumers
    }
}

/// The kind comes first, so that it shows in an error that shortens the request.
fn request_for(broker: Node, input: Input<'_>) -> String {
    let (kind, fields) = match input {
        Input::Metadata(image) => ("metadata", json!({"image": image})),
        Input::Message(from, message) => ("message", json!({"from": from, "message": message})),
        Input::Produce { value, acks } => ("produce", json!({"value": value, "acks": acks})),
        Input::AnswerProduces => ("answer-produces", json!({})),
        Input::TimeOut => ("time-out", json!({})),
        Input::CheckLag => ("check-lag", json!({})),
        Input::Resend => ("resend", json!({})),
        Input::Disconnected { from } => ("disconnected", json!({"from": from})),
        Input::DeleteRecords { to } => ("delete-records", json!({"to": to})),
        Input::Checkpoint => ("checkpoint", json!({})),
        Input::Flush => ("flush", json!({})),
        Input::ClockJump => ("clock-jump", json!({})),
        Input::ClockSetback => ("clock-setback", json!({})),
        Input::Crash => ("crash", json!({})),
        Input::PowerLoss { keep } => ("power-loss", json!({"keep": keep})),
        Input::Stop => ("stop", json!({})),
        Input::Restart { broker_epoch } => ("restart", json!({"broker_epoch": broker_epoch})),
    };
    let fields = fields.as_object().into_iter().flatten();
    let fields: String =
        fields.map(|(name, value)| [",\"", name, "\":", &value.to_string()].concat()).collect();
    format!(r#"{{"op":"take","broker":{broker},"input":{{"kind":"{kind}"{fields}}}}}"#)
}
