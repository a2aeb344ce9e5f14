//! `conform`'s side of the driver protocol.
//!
//! The driver's responses are checked here, so that a bug in the driver is not taken for a lost
//! record.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use klog_drill::drill::BROKERS;
use klog_trace::action::Node;

use super::protocol::{Greeting, Request, Response, VERSION};
use klog_launch::pipe::{Pipe, shortened};

/// The optional operations that a greeting may offer.
const OFFERS: [&str; 4] = ["cut", "heal", "drop-tail", "flush"];
/// A reason may end with a server's output, or with a remedy.
const MOST_REASON_CHARS: usize = 400;
const MOST_SESSION_MS: u32 = 3_600_000;
/// Starting a process may take this many times as long as any other request.
const START_FACTOR: u32 = 5;

/// Why an attempt cannot go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The driver has broken the protocol, which ends the command.
    Broken(String),
    /// The system can never take this step.
    Declined(String),
    /// It did not work this time.
    Missed(String),
}

/// The controller's view, and what the producer was told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub leader: Option<Node>,
    pub isr: Option<Vec<Node>>,
    pub acknowledged: Vec<String>,
}

pub struct Driver {
    pub greeting: Greeting,
    pipe: Pipe,
    /// How long the driver may take to respond.
    patience: Duration,
    /// Every value that was sent, to recognise one that the driver makes up.
    written: Vec<String>,
}

impl Driver {
    /// Starts a driver. The greeting, `create` and `start` may take five times the `patience`.
    pub fn start(
        command: Command,
        patience: Duration,
        scratch: Option<&Path>,
    ) -> Result<Self, String> {
        let mut pipe = Pipe::spawn(command, ("the driver", "docs/drivers.md"), scratch)?;
        let mut greeting: Greeting = pipe.receive("its greeting", patience * START_FACTOR)?;

        if !(1..=VERSION).contains(&greeting.protocol) {
            let theirs = greeting.protocol;
            return Err(
                pipe.error(&format!("speaks protocol {theirs}, and conform 1 and {VERSION}"))
            );
        }
        if let Some(offer) = greeting.offers.iter().find(|offer| !OFFERS.contains(&offer.as_str()))
        {
            return Err(pipe.error(&format!(
                "offers `{}`, but only cut, heal, drop-tail and flush can be offered",
                shortened(offer)
            )));
        }
        if greeting.min_session_ms > MOST_SESSION_MS {
            return Err(pipe.error("has a min_session_ms of more than an hour"));
        }

        greeting.system = shortened(&greeting.system);
        Ok(Self { greeting, pipe, patience, written: Vec::new() })
    }

    /// Sends a request and waits for its response. A response that declines or fails is an
    /// obstacle.
    pub fn ask(&mut self, request: &Request) -> Result<Response, Obstacle> {
        if let Request::Write { value, .. } = request {
            self.written.push(value.clone());
        }

        let is_slow = matches!(request, Request::Create { .. } | Request::Start { .. });
        let patience = self.patience * if is_slow { START_FACTOR } else { 1 };
        let json = serde_json::to_value(request).expect("plain data");
        let mut response: Response =
            self.pipe.ask(&json.to_string(), patience).map_err(Obstacle::Broken)?;

        // The reasons are the driver's own text, so `reason` tidies them for the report.
        // `no_effect` is no obstacle: the step was taken, but did not do what it is for.
        let op = json["op"].as_str().unwrap_or_default();
        response.no_effect = response.no_effect.as_deref().map(reason);
        match (&response.declined, &response.error) {
            (Some(why), _) => {
                Err(Obstacle::Declined(format!("the driver declines {op}: {}", reason(why))))
            }
            (_, Some(why)) => Err(Obstacle::Missed(format!("{op} failed: {}", reason(why)))),
            (None, None) => Ok(response),
        }
    }

    pub fn status(&mut self) -> Result<Status, Obstacle> {
        let Response { leader, isr, acknowledged, .. } = self.ask(&Request::Status)?;
        let mut brokers = leader.iter().chain(isr.iter().flatten());
        if let Some(unknown) = brokers.find(|broker| !(1..=BROKERS).contains(*broker)) {
            return Err(self.broken(&format!("reports broker {unknown}, not 1 to {BROKERS}")));
        }
        let acknowledged = self.written_values(acknowledged, "acknowledged", "status")?;
        Ok(Status { leader, isr, acknowledged })
    }

    pub fn read(&mut self, broker: Node) -> Result<Vec<String>, Obstacle> {
        let values = self.ask(&Request::Read { broker })?.values;
        self.written_values(values, "values", "read")
    }

    /// Checks that a response has a list of values, and that each of them was written.
    fn written_values(
        &mut self,
        values: Option<Vec<String>>,
        field: &str,
        op: &str,
    ) -> Result<Vec<String>, Obstacle> {
        let Some(values) = values else {
            return Err(self.broken(&format!("responds to {op} without a list in `{field}`")));
        };
        if let Some(unknown) = values.iter().find(|value| !self.written.contains(value)) {
            let value = shortened(unknown);
            return Err(self.broken(&format!("has `{value}` in `{field}`, which nobody wrote")));
        }
        Ok(values)
    }

    fn broken(&mut self, problem: &str) -> Obstacle {
        Obstacle::Broken(self.pipe.error(problem))
    }
}

/// Makes a driver's reason fit into a sentence of the report.
fn reason(why: &str) -> String {
    let mut letters = why.chars().map(|letter| if letter.is_control() { ' ' } else { letter });
    let shown: String = letters.by_ref().take(MOST_REASON_CHARS).collect();
    if letters.next().is_some() { shown + "..." } else { shown }
}
