//! Checks your own broker implementation against the model, on every edge of a scenario.
//!
//! Implement [`Broker`] with the types of the trace format; no wire protocol is needed. The
//! network, the controller and the clients are simulated. [`check`] takes every step from every
//! state and compares everything observable. Each message is compared when it is sent, and the
//! check stops at the first difference, so brokers only receive what their peers really sent.

mod brokers;
mod diagnosis;
pub mod free_run;
#[expect(missing_docs, reason = "only the command `conform` uses it")]
pub mod milestones;
mod observed;
mod remote;
#[expect(missing_docs, reason = "only the command `conform` uses it")]
pub mod traces;

use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

use klog_model::Protocol;
use klog_search::system::System;
use klog_search::text::thousands;
use klog_search::{Limits, search};
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use klog_trace::{Acks, BrokerView, ClientResponse, Envelope, Image, Message};
use serde::Serialize;

use crate::lockstep::{Difference, WalkSummary, walk_with};
use brokers::{Brokers, SkippedChecks};
pub use diagnosis::{Diagnosis, KnownBug, Violation};

/// A broker under test.
///
/// Every step is taken on a clone. States are told apart by `Hash`, so the hash must cover
/// everything that affects the broker's behavior. It must not cover a counter that grows forever.
pub trait Broker: Clone + Hash + Send + Sync {
    /// Paths of the [`BrokerView`] fields that the broker does not maintain, such as `role.known`.
    /// They are not compared, and the report lists them.
    const NOT_KEPT: &'static [&'static str] = &[];

    /// Handles an input and writes the resulting messages to `output`, in order. Must return
    /// [`NotSupported`] for an input that it does not implement; such a step never counts as
    /// agreement.
    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported>;

    /// Returns the broker's complete state. A dead broker returns the state that it would recover.
    fn view(&self) -> BrokerView;

    /// Returns the offsets that the broker exposes to consumers as a leader. With `None` they are
    /// not compared, and the report says so.
    fn consumers(&self) -> Option<ConsumerOffsets> {
        None
    }
}

/// An input to a broker. Time arrives as input too, so a broker never reads a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input<'a> {
    /// The metadata of the partition and of all brokers. One update may cover several metadata
    /// records.
    Metadata(&'a Image),
    /// A message, and who sent it: another broker, or the controller, which is 0.
    Message(Node, &'a Message),
    /// A client produces one record.
    Produce {
        /// The record's value. Values are numbered in the order in which they are produced.
        value: u8,
        /// What the client waits for.
        acks: Acks,
    },
    /// Complete the delayed produces whose outcome is decided.
    AnswerProduces,
    /// The remaining delayed produces time out.
    TimeOut,
    /// Check for lagging followers. With `Clock::Slow`, the default, assume that
    /// `replica.lag.time.max.ms` has passed since the last fetch, so that only a follower at the
    /// LEO is caught up.
    CheckLag,
    /// Resend a lost AlterPartition request.
    Resend,
    /// The connections to and from this node broke.
    Disconnected {
        /// A broker, or 0 for the controller.
        from: Node,
    },
    /// As leader, delete the records below an offset.
    DeleteRecords {
        /// The first offset that is kept.
        to: u8,
    },
    /// Write the high watermark checkpoint.
    Checkpoint,
    /// A flush of the log begins.
    Flush,
    /// More than `replica.lag.time.max.ms` has passed (only with `Clock::Exact`).
    ClockJump,
    /// The clock was set back (only with `Clock::Exact`).
    ClockSetback,
    /// The process crashes. Everything written survives.
    Crash,
    /// The machine loses power, perhaps after its process died.
    PowerLoss {
        /// How many records of the log survive.
        keep: u8,
    },
    /// Shut down cleanly.
    Stop,
    /// A new process starts on the same disk, and has registered.
    Restart {
        /// The broker epoch that the controller assigned.
        broker_epoch: u8,
    },
}

/// The broker does not implement this input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotSupported;

/// Collects what a broker sends while it handles an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    from: Node,
    sent: Vec<Envelope>,
    answers: Vec<ClientResponse>,
}

impl Output {
    fn of(from: Node) -> Self {
        Self { from, sent: Vec::new(), answers: Vec::new() }
    }

    /// Sends a message to a broker, or to the controller, which is 0.
    pub fn send(&mut self, to: Node, message: Message) {
        self.sent.push(Envelope { from: self.from, to, message: message.into() });
    }

    /// Responds to a producer.
    pub fn answer(&mut self, answer: ClientResponse) {
        self.answers.push(answer);
    }
}

/// The offsets that a leader exposes to consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ConsumerOffsets {
    /// Consumers may read below this offset.
    pub readable: u8,
    /// The latest offset that ListOffsets returns; `None` while the leader withholds it (KIP-207).
    pub end: Option<u8>,
}

/// The view of a running broker with an empty disk and no metadata. Use it as the initial state, or
/// for the fields that your broker does not maintain.
pub fn new_view(me: Node) -> BrokerView {
    BrokerView::new(me)
}

/// Compares your brokers with the model on every transition within `bounds`. `make` creates the
/// broker with a given id, in its first incarnation and without metadata.
///
/// # Panics
/// If a broker panics. The bounds must have at least one broker and a min ISR of at least 1.
pub fn check<B: Broker>(bounds: &Bounds, threads: usize, make: impl Fn(Node) -> B) -> CheckReport {
    check_under(Protocol::plain(), bounds, threads, make)
}

/// Like [`check`], but compares the brokers with the model of the protocol `klog`, which may be any
/// version of klog's rules.
pub(crate) fn check_under<B: Broker>(
    klog: Protocol,
    bounds: &Bounds,
    threads: usize,
    make: impl Fn(Node) -> B,
) -> CheckReport {
    let system = Arc::new(System::new(klog, bounds.clone()));
    // An independent search counts the edges that the walk must take.
    let figures = search(&system, None, &Limits { threads, ..Limits::default() }).figures;

    // Take every edge on the brokers too. `path` leads to the first difference, if there is one.
    // `started` returns a copy that has applied the first metadata. The `fresh` brokers stay as
    // they are, so that the diagnosis can start from them again.
    let fresh = Brokers::new(bounds.brokers, make);
    let mut total_skipped = SkippedChecks::default();
    let (mut walked, path) = match fresh.started(&system) {
        Ok(brokers) => walk_with(&system, brokers, threads, |tally, _| total_skipped.add(tally)),
        // The brokers differ from the model before the first step.
        Err(_) => (WalkSummary::default(), Some(Vec::new())),
    };

    // Explain the difference: by the model's step that is nearest to what the brokers did, by a
    // known bug, which is a faulty protocol that behaves as the brokers do, and by a violation.
    let found = path.map(|path| {
        let (difference, nearest) =
            fresh.difference_at(&system, &path).expect("a broker must be deterministic");
        walked.difference = Some(difference);
        diagnosis::diagnose(&fresh, &system, &path, nearest, threads)
    });

    // Report what was left out of the comparison, and how often.
    let with_count =
        |field: &&'static str| (*field, total_skipped.fields.get(field).copied().unwrap_or(0));
    let not_kept = B::NOT_KEPT.iter().map(with_count).collect();
    // `actions` has the number of edges for each kind of action.
    let total = figures.actions.iter().sum();
    let consumers_unknown = total_skipped.consumers;
    CheckReport { walked, total, not_kept, consumers_unknown, found }
}

/// The result of [`check`].
#[derive(Debug)]
pub struct CheckReport {
    /// The counts of the lockstep walk, and its first difference.
    pub walked: WalkSummary,
    /// The number of edges in the model's graph.
    pub total: u64,
    /// Each field in [`Broker::NOT_KEPT`], and how often comparing it would have failed.
    pub not_kept: Vec<(&'static str, u64)>,
    /// How often [`Broker::consumers`] returned `None` for a leader.
    pub consumers_unknown: u64,
    /// The diagnosis of the first difference, if there is one.
    pub found: Option<Diagnosis>,
}

impl CheckReport {
    /// Whether every transition was taken and matched the model, on every path that leads to it.
    pub fn agrees(&self) -> bool {
        let WalkSummary { difference, not_supported, edges, .. } = &self.walked;
        difference.is_none() && not_supported.is_empty() && *edges == self.total
    }

    /// A shortest path to a difference, and what differs.
    pub fn difference(&self) -> Option<&Difference> {
        self.walked.difference.as_ref()
    }
}

impl fmt::Display for CheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { walked, total, not_kept, consumers_unknown, found } = self;
        let verdict = match (&walked.difference, self.agrees()) {
            (Some(_), _) => "stopped at a difference",
            (None, true) => "every one agrees",
            (None, false) => "these agree, the others were not checked",
        };
        writeln!(f, "edges {}/{}: {verdict}", thousands(walked.edges), thousands(*total))?;
        for (kind, times) in &walked.not_supported {
            writeln!(f, "not supported: {kind}, which was rejected {} times", thousands(*times))?;
        }
        for (field, times) in not_kept {
            writeln!(f, "not compared: {field}, which differed {} times", thousands(*times))?;
        }
        if *consumers_unknown > 0 {
            let times = thousands(*consumers_unknown);
            writeln!(f, "not compared: consumer offsets, which were not reported {times} times")?;
        }
        if let Some(difference) = &walked.difference {
            write!(f, "{}", difference.failure.describe("difference"))?;
        }
        found.as_ref().map_or(Ok(()), |found| found.fmt(f))
    }
}
