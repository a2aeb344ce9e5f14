//! What each process of a run writes down.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::trace::Bounds;
use klog_trace::{ClientAnswer, Envelope};
use serde::Serialize;

use super::event::{Did, End, FORMAT, Header, Sent, Took, VERSION, write_event, write_line};
use crate::adapter::{Cluster, Fault, Flying, Frame, Storage};

/// The logs of a run, by process: the controller's, then each broker's.
pub type Logs = Vec<String>;

/// Writes the logs of all processes. Each is told only what its own process sees.
#[derive(Clone, Debug)]
pub struct Recorder {
    /// Whether anything is written down.
    writes: bool,
    logs: Vec<Log>,
    /// The number of each message in flight.
    flying: Vec<(Frame, u32)>,
}

#[derive(Clone, Debug)]
struct Log {
    text: String,
    events: usize,
    /// Messages sent.
    sent: u32,
}

/// What a process did in a step.
#[derive(Debug, Default)]
pub struct Part {
    /// Messages, numbered.
    pub sent: Vec<Sent>,
    /// What it told clients.
    pub answers: Vec<ClientAnswer>,
}

impl Recorder {
    /// The begin of a run: every process writes its header, and what it shows and has sent. Of a
    /// run without a name nothing is written.
    pub fn new<D: Storage>(
        cluster: &Cluster<D>,
        run: Option<&str>,
        bounds: &Bounds,
    ) -> Result<Self, Fault> {
        let log = |process: Node| {
            let run = run.unwrap_or_default().to_owned();
            let (format, bounds) = (FORMAT.to_owned(), bounds.clone());
            let mut text = String::new();
            write_line(&mut text, &Header { format, version: VERSION, run, process, bounds });
            Log { text, events: 0, sent: 0 }
        };
        let logs = (0..=cluster.brokers()).map(log).collect();
        let mut recorder = Self { writes: run.is_some(), logs, flying: Vec::new() };
        let mut parts = recorder.number(&[], cluster.flying());
        let controller = cluster.observe_controller()?;
        recorder.write(CONTROLLER, Took::Start, Part::default(), &controller);
        for broker in 1..=cluster.brokers() {
            let part = std::mem::take(&mut parts[usize::from(broker)]);
            recorder.write(broker, Took::Start, part, &cluster.observe(broker)?);
        }
        Ok(recorder)
    }

    /// How many events were written.
    pub fn events(&self) -> usize {
        self.logs.iter().map(|log| log.events).sum()
    }

    /// The number of a message in flight.
    pub fn number_of(&self, frame: Frame) -> Option<u32> {
        self.flying.iter().find(|known| known.0 == frame).map(|known| known.1)
    }

    /// Numbers what was sent in a step, each process its own. What is in flight and was not said to
    /// be sent was asked again by its sender.
    pub fn number<'a>(
        &mut self,
        said: &[Envelope],
        flying: impl Iterator<Item = Flying<'a>>,
    ) -> Vec<Part> {
        let mut parts: Vec<Part> = self.logs.iter().map(|_| Part::default()).collect();
        let (mut still, mut new) = (Vec::new(), Vec::new());
        for message in flying {
            match self.number_of(message.frame) {
                Some(number) => still.push((message.frame, number)),
                None => new.push((message.frame, message.envelope)),
            }
        }
        for envelope in said {
            let number = self.send(&mut parts, envelope);
            if let Some(at) = new.iter().position(|new| new.1 == envelope) {
                still.push((new.remove(at).0, number));
            }
        }
        for (frame, envelope) in new {
            still.push((frame, self.send(&mut parts, envelope)));
        }
        self.flying = still;
        parts
    }

    fn send(&mut self, parts: &mut [Part], envelope: &Envelope) -> u32 {
        let Envelope { from, to, message } = envelope;
        let log = &mut self.logs[usize::from(*from)];
        log.sent += 1;
        let sent = Sent { number: log.sent, to: *to, message: message.clone() };
        parts[usize::from(*from)].sent.push(sent);
        log.sent
    }

    /// A process writes an event.
    pub fn write(&mut self, process: Node, took: Took, part: Part, shows: &impl Serialize) {
        if !self.writes {
            return;
        }
        let log = &mut self.logs[usize::from(process)];
        let shows = serde_json::to_string(shows).expect("a state is plain data");
        let Part { sent, answers } = part;
        write_event(&mut log.text, &Did { took, sent, answers }, &shows);
        log.events += 1;
    }

    /// The logs, each with its last line.
    pub fn finish(self) -> Logs {
        let finish = |mut log: Log| {
            write_line(&mut log.text, &End { events: log.events });
            log.text
        };
        self.logs.into_iter().map(finish).collect()
    }
}

/// The name of a process's log.
pub fn name_of_log(process: usize) -> String {
    if process == 0 { "controller.jsonl".to_owned() } else { format!("broker-{process}.jsonl") }
}
