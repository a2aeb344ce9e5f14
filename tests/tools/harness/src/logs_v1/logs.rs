//! The format of process logs, and reading the logs of a run.
//!
//! A run has one log for the controller and one for each broker. A log is UTF-8 text with one JSON
//! document per line, each ended by a line feed: a [`Header`], the events ([`EventData`]) and a
//! [`Footer`]. The same run always gives the same bytes.
//!
//! Each log is in the order of its own process. There is no global clock or sequence number; logs
//! are related only by message numbers and shared events ([`EventKind`]).
//!
//! An event says what the process `took` as input, which messages it `sent`, and last, under the
//! key `shows`, its state afterwards.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::{Bounds, Budget, Clock};
use klog_trace::{Acks, ClientResponse, Message};
use serde::{Deserialize, Serialize};

use super::validator::{Reason, Rejection};

/// The `format` of every header.
pub const FORMAT: &str = "klog-process";
/// The version of these logs.
pub const VERSION: u32 = 1;

/// The first line of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// [`FORMAT`].
    pub format: String,
    /// [`VERSION`].
    pub version: u32,
    /// The name of the run, the same in all its logs.
    pub run: String,
    /// The broker id, or 0 for the controller.
    pub process: Node,
    /// The cluster and budgets of the run, as in the header of a trace.
    pub bounds: Bounds,
}

/// The state change that a broker heartbeat brings about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HeartbeatKind {
    /// The broker has caught up with the metadata, and its session begins (rule BR4).
    CaughtUp,
    /// The broker wants to shut down (rule BR5).
    ShutsDown,
    /// The controller lets the broker stop, and it exits cleanly (rule D3).
    MayStop,
}

/// The input or internal task that triggered an event. A log stores it in the field `took`, with
/// the variant's name in kebab case as `kind`.
///
/// A *shared* event is observed by several processes at once, and each logs it identically. Its
/// `time` is a counter that tells repeated occurrences apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum EventKind {
    /// The process starts: the first event of every log.
    Start,
    /// A message arrives, identified by its sender and its [`SentMessage::number`]:
    /// `{"kind":"message","from":2,"number":14}`.
    Message { from: Node, number: u32 },
    /// A produce request arrives. The requests are numbered from 1 across all brokers.
    Produce { number: u32, acks: Acks },
    /// The broker applies the next `records` metadata records as one update. Metadata is read in
    /// order, so the count identifies them.
    Metadata { records: u8 },
    /// The broker completes the delayed produces whose outcome is decided.
    CompleteProduces,
    /// The leader checks for lagging followers, to shrink the ISR.
    CheckLag,
    /// The leader resends an AlterPartition request that was lost.
    ResendProposal,
    /// Delayed produces time out.
    ExpireProduces,
    /// The broker checkpoints its high watermark.
    Checkpoint,
    /// A flush of the log begins.
    Flush,
    /// A client deletes the records below offset `to`.
    DeleteRecords { to: u8 },
    /// The process dies. Whatever supervises it has to write this line to its log.
    Crash,
    /// The machine loses power and `keep` records survive. Also written by the supervisor.
    PowerLoss { keep: u8 },
    /// A broker starts and registers with broker epoch `life`. This is logged by that broker, the
    /// controller and every running broker, which sees the new connection.
    Registered { broker: Node, life: u8 },
    /// The connections between two processes break. Both processes log this event.
    Disconnected { one: Node, other: Node, time: u32 },
    /// A heartbeat changes a broker's state. Both the broker and the controller log this event.
    Heartbeat { broker: Node, time: u32, says: HeartbeatKind },
    /// More than `replica.lag.time.max.ms` passes. Every broker logs this event. It occurs only
    /// with `Clock::Exact`.
    ClockJump { time: u32 },
    /// The clock is set back. Every broker logs this event. It occurs only with `Clock::Exact`.
    ClockSetback { time: u32 },
    /// Controller: a broker's session expires.
    SessionExpired { broker: Node },
    /// Controller: an operator moves the leadership.
    Move { to: Node },
    /// Controller: an operator sets `min.insync.replicas`.
    ChangeMinIsr { to: u8 },
    /// Controller: a new controller takes over, unknown to the old one.
    TakeOver,
    /// Controller: an AlterPartition request reaches the deposed controller.
    OldMessage { from: Node, number: u32 },
    /// Controller: the deposed controller learns that it was replaced.
    StepDown,
}

impl EventKind {
    /// Whether several processes log this event.
    pub fn is_shared(self) -> bool {
        matches!(
            self,
            Self::Registered { .. }
                | Self::Disconnected { .. }
                | Self::Heartbeat { .. }
                | Self::ClockJump { .. }
                | Self::ClockSetback { .. }
        )
    }

    /// Returns the processes that the event names, other than a message's sender. If it names only
    /// one, that process appears twice.
    pub fn named_processes(self) -> Option<[Node; 2]> {
        match self {
            Self::Registered { broker, .. }
            | Self::Heartbeat { broker, .. }
            | Self::SessionExpired { broker }
            | Self::Move { to: broker } => Some([broker; 2]),
            Self::Disconnected { one, other, .. } => Some([one, other]),
            _ => None,
        }
    }

    /// Whether `process` must log this shared event in a cluster of `brokers`.
    pub fn requires(self, process: Node, brokers: Node) -> bool {
        match self {
            Self::Registered { broker, .. } | Self::Heartbeat { broker, .. } => {
                process == 0 || process == broker
            }
            Self::Disconnected { one, other, .. } => process == one || process == other,
            Self::ClockJump { .. } | Self::ClockSetback { .. } => (1..=brokers).contains(&process),
            _ => false,
        }
    }
}

/// A message that a process sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SentMessage {
    /// Counts the sender's messages from 1, without gaps.
    pub number: u32,
    /// The receiving broker, or 0 for the controller.
    pub to: Node,
    /// The content, as in a trace.
    pub message: Arc<Message>,
}

/// An event's line without its last field, `shows`. That field holds the complete state of the
/// process after the event, as in a trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventData {
    /// What triggered the event.
    pub took: EventKind,
    /// The messages sent, in order; omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<SentMessage>,
    /// The responses to clients; omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub answers: Vec<ClientResponse>,
}

/// The last line of a log, such as `{"events":57}`. A log without it is truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Footer {
    /// The number of lines between header and footer.
    pub events: usize,
}

/// What precedes the state in an event's line, byte for byte. The state must be the last field.
pub const STATE_KEY: &str = ",\"shows\":";

const NAME_LOGS: &str = "name the process logs of a run";
const RESTORE: &str = "restore the log";

/// A parsed event. Its state stays text; see [`Log::state`].
#[derive(Debug)]
pub struct Event {
    /// Everything except the state.
    pub did: EventData,
    state: Range<usize>,
}

/// The log of one process.
#[derive(Debug)]
pub struct Log {
    /// The file name, for messages.
    pub name: String,
    /// Identifies the run and the process.
    pub header: Header,
    /// The events in file order, starting at line 2.
    pub events: Vec<Event>,
    text: String,
    /// Entry `n - 1` locates message `n`: the index of its event, and its index within that event.
    sent: Vec<(u32, u32)>,
}

/// The line number of the event with this index.
pub fn line_of(event: usize) -> usize {
    event + 2
}

fn error_at(name: &str, line: usize, what: &str, remedy: &str) -> String {
    format!("{name}: line {line}: {what}; {remedy}")
}

/// Formats a JSON error with file, line, column and remedy.
pub fn parse_error(name: &str, line: usize, error: &serde_json::Error) -> String {
    let what = klog_trace::json::problem(error);
    format!("{name}: line {line}, column {}: {what}; {RESTORE}", error.column())
}

impl Log {
    /// Parses a log. Fails if it is empty or truncated, has another format or version, a line that
    /// is not an event, or a message out of sequence. The error is one line with a remedy.
    pub fn read(name: &str, text: String) -> Result<Self, String> {
        let mut lines = text.lines();
        let Some(first) = lines.next() else {
            return Err(error_at(name, 1, "the log is empty", RESTORE));
        };
        let header = read_header(name, first)?;

        // A line with a state is an event, and any other line must be the footer.
        let mut events = Vec::new();
        let mut sent = Vec::new();
        let mut scratch = String::new();
        let mut footer = None;
        let mut line_start = first.len() + 1;
        for line in lines {
            let number = line_of(events.len());
            if footer.is_some() {
                return Err(error_at(name, number + 1, "a line follows the event count", RESTORE));
            }
            if let Some(state) = line.find(STATE_KEY) {
                // Only the part before the state is parsed here. The state is kept as text.
                scratch.clear();
                scratch.push_str(&line[..state]);
                scratch.push('}');
                let did: EventData = serde_json::from_str(&scratch)
                    .map_err(|error| parse_error(name, number, &error))?;
                for (index, SentMessage { number: actual, .. }) in (0..).zip(&did.sent) {
                    if *actual as usize != sent.len() + 1 {
                        let what = format!("message number {actual}, expected {}", sent.len() + 1);
                        return Err(error_at(name, number, &what, RESTORE));
                    }
                    sent.push((events.len() as u32, index));
                }

                // The state reaches from its key to the brace that closes the line.
                let from = state + STATE_KEY.len();
                let until = (line.len() - 1).max(from);
                events.push(Event { did, state: line_start + from..line_start + until });
            } else {
                let parsed = serde_json::from_str(line);
                footer = Some(parsed.map_err(|error| parse_error(name, number, &error))?);
            }
            line_start += line.len() + 1;
        }

        // A complete log has a footer with the right count, and a line feed after it.
        match footer {
            Some(Footer { events: 0 }) if events.is_empty() => {
                Err(error_at(name, 2, "the log has no events", RESTORE))
            }
            Some(Footer { events: declared })
                if declared == events.len() && text.ends_with('\n') =>
            {
                Ok(Self { name: name.to_owned(), header, events, text, sent })
            }
            Some(Footer { events: declared }) if declared != events.len() => {
                let what = format!("{} events, but the last line says {declared}", events.len());
                Err(error_at(name, line_of(events.len()), &what, RESTORE))
            }
            _ => Err(error_at(name, line_of(events.len()), "the log is truncated", RESTORE)),
        }
    }

    /// The state of the process after an event, as JSON text.
    pub fn state(&self, event: usize) -> &str {
        self.text.get(self.events[event].state.clone()).unwrap_or_default()
    }

    /// The message with this number, and the index of the event that sent it.
    pub fn sent(&self, number: u32) -> Option<(usize, &SentMessage)> {
        let (event, index) = *self.sent.get(number.checked_sub(1)? as usize)?;
        Some((event as usize, &self.events[event as usize].did.sent[index as usize]))
    }
}

fn read_header(name: &str, line: &str) -> Result<Header, String> {
    // Check the version first: a newer header may well have fields that this program does not know.
    #[derive(Deserialize)]
    struct Kind {
        format: String,
        version: u32,
    }
    if let Ok(Kind { format, version }) = serde_json::from_str(line) {
        if format != FORMAT {
            return Err(error_at(
                name,
                1,
                &format!("format `{format}`, expected `{FORMAT}`"),
                NAME_LOGS,
            ));
        }
        if version != VERSION {
            let what = format!("version {version}, this program reads version {VERSION}");
            return Err(error_at(name, 1, &what, NAME_LOGS));
        }
    }
    let header: Header =
        serde_json::from_str(line).map_err(|error| parse_error(name, 1, &error))?;
    let Bounds { brokers, min_isr, .. } = header.bounds;
    if brokers == 0 || min_isr == 0 || header.process > brokers || brokers > MAX_BROKERS {
        let what = format!("a log of process {} among {brokers} brokers", header.process);
        return Err(error_at(name, 1, &what, NAME_LOGS));
    }
    Ok(header)
}

/// The largest cluster that the model supports.
const MAX_BROKERS: Node = 5;

/// The logs of one run.
#[derive(Debug)]
pub struct Run {
    /// The logs by process, the controller's first.
    pub logs: Vec<Log>,
    /// For each event that several processes log: those processes, each with the event's index in
    /// its log.
    shared: BTreeMap<EventKind, Vec<(Node, usize)>>,
}

impl Run {
    /// Builds a run from its logs. Fails with a one-line message unless there is exactly one log
    /// per process, all from the same run. [`Run::cross_check`] tests their consistency.
    pub fn join(mut logs: Vec<Log>) -> Result<Self, String> {
        logs.sort_by_key(|log| log.header.process);
        let Some(first) = logs.first() else {
            return Err(format!("no log; {NAME_LOGS}"));
        };
        let Header { run, bounds, .. } = first.header.clone();
        for log in &logs {
            if log.header.run != run || log.header.bounds != bounds {
                let what = format!("this log is of run `{}`, not `{run}`", log.header.run);
                return Err(error_at(&log.name, 1, &what, "name the logs of one run"));
            }
        }

        for process in 0..=bounds.brokers {
            let is_of_process = |log: &&Log| log.header.process == process;
            match logs.iter().filter(is_of_process).count() {
                1 => {}
                0 => {
                    let who = process_name(process);
                    return Err(format!("run `{run}`: the log of {who} is missing; name it too"));
                }
                _ => {
                    let duplicate =
                        logs.iter().filter(is_of_process).nth(1).map_or("", |log| &log.name);
                    return Err(error_at(
                        duplicate,
                        1,
                        "a second log of a process",
                        "name each once",
                    ));
                }
            }
        }

        let mut shared: BTreeMap<EventKind, Vec<_>> = BTreeMap::new();
        for (process, log) in (0..).zip(&logs) {
            for (index, event) in log.events.iter().enumerate() {
                if event.did.took.is_shared() {
                    shared.entry(event.did.took).or_default().push((process, index));
                }
            }
        }
        Ok(Self { logs, shared })
    }

    /// The bounds in the header of every log.
    pub fn bounds(&self) -> &Bounds {
        &self.logs[0].header.bounds
    }

    /// The log of a process.
    pub fn log(&self, process: Node) -> &Log {
        &self.logs[usize::from(process)]
    }

    /// The number of events in all logs.
    pub fn events(&self) -> usize {
        self.logs.iter().map(|log| log.events.len()).sum()
    }

    /// Whether a producer got an acknowledgement.
    pub(crate) fn has_acknowledged(&self) -> bool {
        let events = self.logs.iter().flat_map(|log| &log.events);
        events.flat_map(|event| &event.did.answers).any(|answer| answer.error == 0)
    }

    /// The processes that logged a shared event, each with the event's index in its log.
    pub fn participants(&self, took: EventKind) -> &[(Node, usize)] {
        self.shared.get(&took).map_or(&[], Vec::as_slice)
    }

    /// Checks the logs against each other, without the model: a message is received at most once
    /// and by its addressee, a shared event has all its participants, and no budget is exceeded.
    pub fn cross_check(&self) -> Result<(), Rejection> {
        // For each sender, whether each of its messages has been received.
        let mut received: Vec<Vec<bool>> =
            self.logs.iter().map(|log| vec![false; log.sent.len()]).collect();
        let mut used = [0; Budget::ALL.len()];
        // Fencing a dead broker does not count against the budget, so allow one extra fencing for
        // each broker exit.
        let events = self.logs.iter().flat_map(|log| &log.events);
        let exits = events.filter(|event| ends_incarnation(event.did.took)).count();

        for (process, log) in (0..).zip(&self.logs) {
            for (index, event) in log.events.iter().enumerate() {
                let reject = |why| Rejection::new(process, index, why);
                let took = event.did.took;

                // The event must make sense by itself.
                if (took == EventKind::Start) != (index == 0) {
                    return Err(reject(Reason::Impossible(
                        "`start` must be the first event, and only the first".into(),
                    )));
                }
                let mut named = took.named_processes().into_iter().flatten();
                if let Some(other) = named.find(|other| usize::from(*other) >= self.logs.len()) {
                    return Err(reject(Reason::Impossible(format!("there is no broker {other}"))));
                }

                // It must agree with the logs of the sender, or of the other participants.
                if let EventKind::Message { from, number }
                | EventKind::OldMessage { from, number } = took
                {
                    let log = self.logs.get(usize::from(from));
                    let sent = log.and_then(|log| log.sent(number));
                    if sent.is_none_or(|(_, message)| message.to != process) {
                        return Err(reject(Reason::NeverSent { from, number }));
                    }
                    let was_received = &mut received[usize::from(from)][number as usize - 1];
                    if std::mem::replace(was_received, true) {
                        return Err(reject(Reason::ReadTwice { from, number }));
                    }
                }
                if let Some(why) = self.check_participants(process, index, took) {
                    return Err(reject(why));
                }

                // It must be within the budgets.
                let clock = self.bounds().clock;
                if let Some(budget) = budget_of(process, took, clock) {
                    used[budget as usize] += 1;
                    let free = if budget == Budget::Fences { exits } else { 0 };
                    if used[budget as usize] > usize::from(self.bounds().budget(budget)) + free {
                        return Err(reject(Reason::Spent(budget)));
                    }
                }
            }
        }
        Ok(())
    }

    /// Checks that the right processes logged a shared event, once each.
    fn check_participants(&self, process: Node, event: usize, took: EventKind) -> Option<Reason> {
        if !took.is_shared() {
            return None;
        }
        let participants = self.participants(took);
        let brokers = self.bounds().brokers;
        let duplicate = participants.iter().any(|&(node, index)| node == process && index != event);
        let has_logged = |other: Node| participants.iter().any(|(node, _)| *node == other);
        let absent =
            (0..=brokers).find(|&other| took.requires(other, brokers) && !has_logged(other));
        match absent {
            _ if duplicate => Some(Reason::Impossible("this shared event is logged twice".into())),
            // A process that must log this event has not done so.
            Some(absent) => Some(Reason::Alone(absent)),
            None if took.requires(process, brokers) || has_observers(took) => None,
            None => Some(Reason::Impossible("this event belongs to other processes".into())),
        }
    }
}

/// Whether this event may also be logged by processes that only observe it. That holds for a
/// registration, which every running broker sees.
fn has_observers(took: EventKind) -> bool {
    matches!(took, EventKind::Registered { .. })
}

/// Whether a broker's process ends with this event.
pub fn ends_incarnation(took: EventKind) -> bool {
    matches!(took, EventKind::Crash | EventKind::PowerLoss { .. })
        || matches!(took, EventKind::Heartbeat { says: HeartbeatKind::MayStop, .. })
}

/// The budget that an event uses. An event that several processes log is charged to only one of
/// them.
fn budget_of(process: Node, took: EventKind, clock: Clock) -> Option<Budget> {
    Some(match took {
        EventKind::CheckLag if clock == Clock::Slow => Budget::LagChecks,
        EventKind::ExpireProduces => Budget::Timeouts,
        EventKind::Checkpoint => Budget::Checkpoints,
        EventKind::Flush => Budget::Flushes,
        EventKind::DeleteRecords { .. } => Budget::Deletions,
        EventKind::Crash => Budget::Crashes,
        EventKind::PowerLoss { .. } => Budget::PowerLosses,
        EventKind::Disconnected { one, .. } if one == process => Budget::Resets,
        EventKind::Heartbeat { says: HeartbeatKind::ShutsDown, .. } if process == CONTROLLER => {
            Budget::Shutdowns
        }
        // Every broker logs a clock change, and broker 1 is charged for it.
        EventKind::ClockJump { .. } if process == 1 => Budget::ClockJumps,
        EventKind::ClockSetback { .. } if process == 1 => Budget::ClockSetbacks,
        EventKind::SessionExpired { .. } => Budget::Fences,
        EventKind::Move { .. } => Budget::Moves,
        EventKind::ChangeMinIsr { .. } => Budget::MinIsrChanges,
        EventKind::TakeOver => Budget::ControllerFailovers,
        _ => return None,
    })
}

/// Returns "the controller" or "broker N".
pub fn process_name(process: Node) -> String {
    if process == CONTROLLER { "the controller".to_owned() } else { format!("broker {process}") }
}
