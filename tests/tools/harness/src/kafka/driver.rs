//! Builds the Java project and drives Kafka's classes through a trace, in a child process.
//!
//! Kafka gets only the actions, and responds with an [`Observation`] of its own state after each.

use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use klog_launch::kafka;
use klog_trace::message::Kind;
use klog_trace::trace::{CommittedRecord, DiscardedMessage};
use klog_trace::usage::print_error;
use klog_trace::{
    BrokerView, ClientResponse, ClusterView, Connection, ControllerView, Envelope, Step, Trace,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The most brokers and records on which properties can be evaluated.
const MAX_BROKERS: u8 = 8;
const MAX_RECORDS: u8 = 31;

/// The state and outputs that are compared, at the start or after a step.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Observation {
    /// Every broker, b1 first.
    pub brokers: Vec<BrokerView>,
    /// The active controller, and the state of a deposed one.
    pub controller: ControllerView,
    /// Messages newly sent, in order.
    pub sent: Vec<Envelope>,
    /// Stale messages that the model discards. Kafka receives them and must not change state.
    pub discarded: Vec<Envelope>,
    /// The responses to clients.
    pub answers: Vec<ClientResponse>,
    /// The records committed in this step.
    #[serde(skip)]
    pub committed: Vec<CommittedRecord>,
}

/// The observed execution of a trace's steps.
#[derive(Clone, Debug, Deserialize)]
pub struct Run {
    /// An observation of the initial state, followed by one for each step that was taken.
    #[serde(rename = "seen")]
    pub observed: Vec<Observation>,
    /// Why the next step was rejected, if the run ended early.
    pub refused: Option<String>,
}

impl Run {
    /// The run that a trace predicts.
    pub fn of(trace: &Trace) -> Self {
        Self { observed: observations(trace).collect(), refused: None }
    }

    /// Returns the initial state and the state after each step, in the form on which properties are
    /// evaluated.
    pub fn states(&self, trace: &Trace) -> Vec<ClusterView> {
        let mut states: Vec<ClusterView> = Vec::new();
        for observed in &self.observed {
            let policy = trace.header.bounds.policy();
            let mut state =
                ClusterView::new(observed.brokers.clone(), observed.controller.clone(), policy);
            if let Some(before) = states.last() {
                state.ghost = before.ghost.clone();
                state.update_ghost(trace.steps[states.len() - 1].action, before, &observed.answers);
            }
            states.push(state);
        }
        states
    }
}

/// The observations that a trace predicts at its start and after each step.
pub fn observations(trace: &Trace) -> impl Iterator<Item = Observation> {
    let start = Observation {
        brokers: trace.start.brokers.values().cloned().collect(),
        controller: observable(&trace.start.controller),
        sent: trace.start.in_flight.clone(),
        discarded: Vec::new(),
        answers: Vec::new(),
        committed: Vec::new(),
    };
    let mut steps = trace.steps.iter();
    std::iter::successors(Some(start), move |before| Some(before.after(steps.next()?)))
}

/// The driver does not read a last known ELR from Kafka, whose elections never compare logs.
fn observable(controller: &ControllerView) -> ControllerView {
    let mut observed = controller.clone();
    observed.last_known_elr.clear();
    observed
}

impl Observation {
    /// Returns the observation that the trace predicts when `step` is taken from this observed
    /// state.
    #[must_use]
    pub fn after(&self, step: &Step) -> Self {
        let broker = |(n, before)| step.brokers.get(&n).unwrap_or(before).clone();
        Self {
            brokers: (1..).zip(&self.brokers).map(broker).collect(),
            controller: observable(step.controller.as_ref().unwrap_or(&self.controller)),
            sent: step.sent.clone(),
            discarded: step.discarded.iter().map(|discard| discard.envelope.clone()).collect(),
            answers: step.answers.clone(),
            committed: step.committed.clone(),
        }
    }
}

/// Returns the only data that Kafka gets about a step: its action, and the messages delivered
/// within the same step.
pub fn instruction(step: &Step) -> Value {
    let channel = |DiscardedMessage { connection, envelope }: &DiscardedMessage| {
        // These are the Java driver's names for its queues. Only a request survives the break of
        // its connection, and nobody can get the response to it.
        let kind = match connection {
            Connection::Broken => "ORPHANED_REQUEST",
            Connection::Open if Kind::of(&envelope.message).is_request() => "REQUEST",
            Connection::Open => "ANSWER",
        };
        json!({"from": envelope.from, "to": envelope.to, "kind": kind})
    };
    let discarded: Vec<Value> = step.discarded.iter().map(channel).collect();
    // `idle` is a follower whose fetch response only makes it fetch again, and `published_to` lists
    // the brokers that may apply this step's metadata record by itself.
    let Step { action, idle, published_to, .. } = step;
    json!({"action": action, "idle": idle, "published_to": published_to, "discarded": discarded})
}

/// Why Kafka's classes cannot be driven through this trace, if they cannot.
pub fn obstacle(trace: &Trace) -> Option<String> {
    let bounds = &trace.header.bounds;
    let what = if bounds.reassignments > 0 {
        "reassignments".to_owned()
    } else if bounds.spares > 0 {
        "brokers without a replica".to_owned()
    } else if bounds.sends > 0 {
        "a producer that retries".to_owned()
    } else if trace.header.wrong_disks > Some(0) {
        "a wrong disk".to_owned()
    } else if trace.header.has_safeguards() {
        "klog's epoch starts and objections".to_owned()
    } else if bounds.brokers > MAX_BROKERS {
        format!("more than {MAX_BROKERS} brokers")
    } else if bounds.records > MAX_RECORDS {
        format!("more than {MAX_RECORDS} records")
    } else {
        return None;
    };
    Some(format!("the harness does not run Kafka with {what}"))
}

/// Fails with a one-line error if the trace has an [`obstacle`].
pub fn check_size(trace: &Trace) -> Result<(), String> {
    match obstacle(trace) {
        Some(why) => Err(format!("line 1: {why}; run `conform replay` on this trace")),
        None => Ok(()),
    }
}

/// Executes the steps of a trace: [`Kafka`], or a stand-in in tests.
pub trait Driver {
    /// Runs the trace's steps on a new cluster. An error is a failure of the driver itself, in one
    /// line.
    fn run(&mut self, trace: &Trace) -> Result<Run, String>;
}

/// A JVM that runs Kafka's own classes. It exits when this process does.
#[derive(Debug)]
pub struct Kafka {
    /// The version that Kafka's jars report.
    pub release: String,
    process: Child,
    replies: BufReader<ChildStdout>,
}

impl Kafka {
    /// Builds the Java project if necessary, and starts the JVM. An error is a one-line message.
    pub fn start() -> Result<Self, String> {
        // Prefer tmpfs, because Kafka flushes every checkpoint.
        let in_memory = tempfile::tempfile_in("/dev/shm").map(|_| PathBuf::from("/dev/shm"));
        let mut command = java_command("klog.replay.Replay", None)?;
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
                // Any other line is not a response: the JVM prints its warnings to the same stream.
                other => print_error(&other),
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    fn request(&mut self, script: &Value) -> io::Result<Run> {
        let scripts = self.process.stdin.as_mut().expect("a pipe");
        scripts.write_all(format!("{script}\n").as_bytes())?;
        self.reply()
    }
}

fn failed(error: &io::Error) -> String {
    format!("the Java process with Kafka's classes failed: {error}; see what it printed above")
}

impl Driver for Kafka {
    fn run(&mut self, trace: &Trace) -> Result<Run, String> {
        let bounds = &trace.header.bounds;
        let steps: Vec<Value> = trace.steps.iter().map(instruction).collect();
        let script = json!({
            "brokers": bounds.brokers, "min_isr": bounds.min_isr, "clock": bounds.clock,
            "elr": bounds.elr, "unclean": bounds.unclean, "steps": steps,
        });
        let mut run = self.request(&script).map_err(|e| failed(&e))?;

        // Kafka does not report which records a step commits, so derive that from its states.
        let states = run.states(trace);
        for (observed, pair) in run.observed.iter_mut().skip(1).zip(states.windows(2)) {
            observed.committed = pair[1].ghost.committed_since(&pair[0].ghost);
        }
        Ok(run)
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // `wait` closes the child's stdin, upon which it removes its files and exits.
        let _ = self.process.wait();
    }
}

/// The checkout that this binary was built from, which holds the Java sources and Kafka's traces.
/// Returns a one-line error if it is gone.
pub fn checkout() -> Result<&'static Path, String> {
    require_checkout(kafka::checkout())
}

fn require_checkout(root: &Path) -> Result<&Path, String> {
    if root.join(kafka::PROJECT).join("pom.xml").is_file() {
        return Ok(root);
    }
    Err(format!(
        "`conform kafka` needs the checkout it was built from, but {} is gone; clone the \
         repository and run `cargo run --bin conform -- kafka ...` there",
        root.join(kafka::PROJECT).display()
    ))
}

/// The command that runs a class of the Java project with the jars of a Kafka release, by default
/// the one in `pom.xml`. Rebuilds the project if its sources changed. An error is a one-line
/// message.
pub fn java_command(class: &str, release: Option<&str>) -> Result<Command, String> {
    let mut java = kafka::java(kafka::SHORT_RUN, release, None)?;
    java.arg(class);
    Ok(java)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_checkout_is_reported_in_one_line_with_the_remedy() {
        let empty = tempfile::tempdir().unwrap();
        let error = require_checkout(empty.path()).unwrap_err();
        assert!(
            error.contains("is gone; clone the repository") && !error.contains('\n'),
            "{error}"
        );
        assert!(checkout().is_ok());
    }
}
