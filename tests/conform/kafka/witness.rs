//! Kafka's classes in a process of their own: they get the steps of a trace, and say what they see.

use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};

use klog_trace::message::Kind;
use klog_trace::trace::{Committed, Discarded};
use klog_trace::usage::say;
use klog_trace::{
    BrokerView, ClientAnswer, Connection, ControllerView, Envelope, Ghost, Step, Told, Trace,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::java;

/// The most brokers and records that properties can be judged of.
const MOST: (u8, usize) = (8, 31);

/// All that is compared, at the start or after a step.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observation {
    /// Every broker, b1 first.
    pub brokers: Vec<BrokerView>,
    /// The active controller, and what a deposed one goes by.
    pub controller: ControllerView,
    /// Messages newly sent, in order.
    pub sent: Vec<Envelope>,
    /// Messages that the model takes out of flight. Kafka gets them, and must not change.
    pub discarded: Vec<Envelope>,
    /// What clients were told.
    pub answers: Vec<ClientAnswer>,
    /// Promises made in this step.
    #[serde(skip)]
    pub committed: Vec<Committed>,
}

/// What came of the steps of a trace.
#[derive(Clone, Debug, Deserialize)]
pub struct Run {
    /// The start, then each step that was taken.
    pub seen: Vec<Observation>,
    /// Why the next one was not.
    pub refused: Option<String>,
}

impl Run {
    /// What a trace says itself.
    pub fn of(trace: &Trace) -> Self {
        Self { seen: observations(trace).collect(), refused: None }
    }

    /// The start and the state after each step of this trace, as properties see them.
    pub fn states(&self, trace: &Trace) -> Vec<Told> {
        let mut states: Vec<Told> = Vec::new();
        for seen in &self.seen {
            let mut state = Told {
                brokers: seen.brokers.clone(),
                controller: seen.controller.clone(),
                policy: trace.header.bounds.policy(),
                ghost: states.last().map_or_else(Ghost::default, |before| before.ghost.clone()),
            };
            if let Some(before) = states.last() {
                state.remember(trace.steps[states.len() - 1].action, before, &seen.answers);
            }
            states.push(state);
        }
        states
    }
}

/// What a trace says is seen at its start and after each step.
pub fn observations(trace: &Trace) -> impl Iterator<Item = Observation> {
    let start = Observation {
        brokers: trace.start.brokers.values().cloned().collect(),
        controller: trace.start.controller.clone(),
        sent: trace.start.in_flight.clone(),
        discarded: Vec::new(),
        answers: Vec::new(),
        committed: Vec::new(),
    };
    let mut steps = trace.steps.iter();
    std::iter::successors(Some(start), move |before| Some(before.after(steps.next()?)))
}

impl Observation {
    /// What a line of a trace says follows this.
    #[must_use]
    pub fn after(&self, step: &Step) -> Self {
        let broker = |(n, before)| step.brokers.get(&n).unwrap_or(before).clone();
        Self {
            brokers: (1..).zip(&self.brokers).map(broker).collect(),
            controller: step.controller.as_ref().unwrap_or(&self.controller).clone(),
            sent: step.sent.clone(),
            discarded: step.discarded.iter().map(|it| it.envelope.clone()).collect(),
            answers: step.answers.clone(),
            committed: step.committed.clone(),
        }
    }
}

/// All that Kafka is told of a step: what happens, and which deliveries are merged into it.
pub fn instruction(step: &Step) -> Value {
    let place = |Discarded { connection, envelope }: &Discarded| {
        let kind = match connection {
            Connection::Broken => "ORPHANED_REQUEST",
            Connection::Open if Kind::of(&envelope.message).is_request() => "REQUEST",
            Connection::Open => "ANSWER",
        };
        json!({"from": envelope.from, "to": envelope.to, "kind": kind})
    };
    let discarded: Vec<Value> = step.discarded.iter().map(place).collect();
    let Step { action, idle, published_to, .. } = step;
    json!({"action": action, "idle": idle, "published_to": published_to, "discarded": discarded})
}

/// Whether a trace is small enough to be taken. An error is one line.
pub fn check_size(trace: &Trace) -> Result<(), String> {
    let ((brokers, records), bounds) = (MOST, &trace.header.bounds);
    if bounds.brokers > brokers || usize::from(bounds.records) > records {
        return Err(format!(
            "line 1: more than {brokers} brokers or {records} records; record a smaller trace"
        ));
    }
    Ok(())
}

/// Somebody who takes the steps of a trace.
pub trait Witness {
    /// Takes them on a new cluster. An error is one line, and the witness's own failure.
    fn run(&mut self, trace: &Trace) -> Result<Run, String>;
}

/// Kafka's own classes. Their process ends when this one does.
#[derive(Debug)]
pub struct Kafka {
    /// As Kafka's jars tell it.
    pub release: String,
    process: Child,
    replies: BufReader<ChildStdout>,
}

impl Kafka {
    /// Builds what is missing and starts the process. An error is one line.
    pub fn start() -> Result<Self, String> {
        // Kafka flushes each checkpoint, which costs nothing in memory.
        let in_memory = tempfile::tempfile_in("/dev/shm").map(|_| PathBuf::from("/dev/shm"));
        let mut command = java::command("klog.replay.Replay", None)?;
        command.arg(in_memory.unwrap_or_else(|_| std::env::temp_dir()));
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = process.map_err(|e| failed(&e))?;
        let replies = BufReader::new(process.stdout.take().expect("a pipe"));
        let mut kafka = Self { release: String::new(), process, replies };
        let greeting: Value = kafka.reply().map_err(|e| failed(&e))?;
        kafka.release = greeting["release"].as_str().unwrap_or_default().into();
        Ok(kafka)
    }

    fn reply<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        for line in (&mut self.replies).lines() {
            match line? {
                reply if reply.starts_with("{\"") => return Ok(serde_json::from_str(&reply)?),
                // The JVM prints its own warnings here too.
                other => say(&other),
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    fn ask(&mut self, script: &Value) -> io::Result<Run> {
        let scripts = self.process.stdin.as_mut().expect("a pipe");
        scripts.write_all(format!("{script}\n").as_bytes())?;
        self.reply()
    }
}

fn failed(error: &io::Error) -> String {
    format!("the Java process with Kafka's classes failed: {error}; see what it printed above")
}

impl Witness for Kafka {
    fn run(&mut self, trace: &Trace) -> Result<Run, String> {
        let bounds = &trace.header.bounds;
        let steps: Vec<Value> = trace.steps.iter().map(instruction).collect();
        let script = json!({
            "brokers": bounds.brokers, "min_isr": bounds.min_isr, "clock": bounds.clock,
            "elr": bounds.elr, "unclean": bounds.unclean, "steps": steps,
        });
        let mut run = self.ask(&script).map_err(|e| failed(&e))?;
        let states = run.states(trace);
        for (seen, pair) in run.seen.iter_mut().skip(1).zip(states.windows(2)) {
            seen.committed = pair[1].ghost.committed_since(&pair[0].ghost);
        }
        Ok(run)
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // This closes its input, upon which it removes its files and ends.
        let _ = self.process.wait();
    }
}
