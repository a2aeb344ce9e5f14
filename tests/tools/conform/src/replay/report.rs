//! Why a replay failed, and how that is reported.

use std::fmt::{self, Write as _};

use klog_trace::action::Node as Id;
use klog_trace::diff::Difference;
use klog_trace::trace::Divergence;
use klog_trace::{Action, Trace};

use crate::adapter::AdapterError;

/// How many steps a report lists, up to and including the failing one.
const CONTEXT_STEPS: usize = 5;

/// A differing field of a node. The left value is the trace's, the right one the code's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDifference {
    /// The broker, or 0 for the controller and the clients.
    pub node: Id,
    /// The field and both values.
    pub difference: Difference,
}

impl NodeDifference {
    /// Whether node, field and both values are as predicted.
    pub fn is(&self, predicted: &Divergence) -> bool {
        let Divergence { step: _, node, field, faulty, correct } = predicted;
        let Difference { field: found_field, left, right } = &self.difference;
        (self.node, found_field, left, right) == (*node, field, faulty, correct)
    }
}

impl fmt::Display for NodeDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { field, left, right } = &self.difference;
        // The responses to clients are compared as one list, whichever broker gives them.
        let owner = if field.starts_with("answers") { "clients".into() } else { name(self.node) };
        write!(f, "{owner}: {field} is {left} in the trace and {right} in the code")
    }
}

fn name(node: Id) -> String {
    match node {
        0 => "controller".to_owned(),
        broker => format!("b{broker}"),
    }
}

/// A step in which the implementation differs from the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// Every difference: brokers by id, the controller, messages sent, client responses.
    pub differences: Vec<NodeDifference>,
    /// The numbers and descriptions of the last steps, up to this one.
    pub last_steps: Vec<(usize, String)>,
    /// The difference that was predicted for this step instead, if any.
    pub predicted: Option<Divergence>,
}

impl Mismatch {
    /// # Panics
    /// If `differences` is empty.
    pub fn new(trace: &Trace, step: usize, differences: Vec<NodeDifference>) -> Self {
        assert!(!differences.is_empty(), "a mismatch has a difference");
        let upto = step.min(trace.steps.len());
        let steps = &trace.steps[upto.saturating_sub(CONTEXT_STEPS)..upto];
        Self {
            differences,
            last_steps: steps.iter().map(|step| (step.step, step.action.to_string())).collect(),
            predicted: None,
        }
    }

    /// The difference that the headline reports.
    pub fn first(&self) -> &NodeDifference {
        &self.differences[0]
    }
}

/// Why a replay failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The trace is malformed.
    Invalid {
        /// What is wrong with the trace.
        what: String,
        /// How to fix it.
        remedy: &'static str,
    },
    /// Model and code differ.
    Differs(Mismatch),
    /// The implementation holds or sent something that a trace cannot express.
    Hidden(String),
    /// The implementation violated a property.
    Broken {
        /// The property's id.
        property: &'static str,
        /// Why it does not hold.
        reason: String,
    },
    /// The step is not enabled on the implementation.
    NotEnabled(String),
    /// The implementation agrees where it was predicted to diverge.
    NotParted {
        /// The prediction in the trace's header.
        predicted: Divergence,
    },
    /// The disk or the adapter failed.
    Internal(String),
}

impl FailureKind {
    pub(super) fn from_error(error: AdapterError) -> Self {
        match error {
            AdapterError::NotEnabled(what) => Self::NotEnabled(what),
            AdapterError::Hidden(what) => Self::Hidden(what),
            AdapterError::Internal(what) => Self::Internal(what),
        }
    }
}

/// A failed replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The step; 0 is the start.
    pub step: usize,
    /// The step's line in the trace file.
    pub line: usize,
    /// The step's action; `None` at the start and for a malformed trace.
    pub action: Option<Action>,
    /// Why the replay failed.
    pub why: FailureKind,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.headline())
    }
}

impl std::error::Error for Failure {}

impl Failure {
    /// A failure in this step.
    pub fn at(step: usize, action: Option<Action>, why: FailureKind) -> Box<Self> {
        // The header and the initial state come before the steps.
        Box::new(Self { step, line: step + 2, action, why })
    }

    /// The exit code of `conform replay` for this failure.
    pub fn exit_code(&self) -> u8 {
        match self.why {
            FailureKind::Invalid { .. } => 2,
            FailureKind::Differs(_) | FailureKind::Hidden(_) | FailureKind::Broken { .. } => 17,
            FailureKind::NotEnabled(_) | FailureKind::NotParted { .. } => 18,
            FailureKind::Internal(_) => 70,
        }
    }

    /// Returns a one-word label for the result table.
    pub fn result(&self) -> &'static str {
        match self.why {
            FailureKind::Invalid { .. } => "invalid",
            FailureKind::Differs(_) | FailureKind::Hidden(_) => "differs",
            FailureKind::Broken { .. } => "violates",
            FailureKind::NotEnabled(_) => "not-enabled",
            FailureKind::NotParted { .. } => "not-parted",
            FailureKind::Internal(_) => "failed",
        }
    }

    /// The first line of the report: step, action, problem and remedy.
    pub fn headline(&self) -> String {
        let mut text = format!("line {}: ", self.line);
        let place = match (self.step, &self.action) {
            (0, _) => "the start".to_owned(),
            (step, Some(action)) => format!("step {step} ({action})"),
            (step, None) => format!("step {step}"),
        };
        let _ = match &self.why {
            FailureKind::Invalid { what, remedy } => write!(text, "{what}; {remedy}"),
            FailureKind::Differs(mismatch) => write!(text, "{place}: {}", mismatch.first()),
            FailureKind::Hidden(what) => {
                write!(text, "{place}: {what}; a trace cannot express this: fix the code")
            }
            FailureKind::Broken { property, reason } => {
                write!(
                    text,
                    "{place}: the code violates {property}: {reason}; fix the code, and the model \
                     if it does the same"
                )
            }
            FailureKind::NotEnabled(what) => write!(
                text,
                "{place} is not enabled: {what}; record the trace again with `check run --record`"
            ),
            FailureKind::NotParted { predicted } => write!(
                text,
                "{place}: the code agrees, and {} of {} was predicted to diverge from the trace in \
                 step {}; record the trace again with `check run --record`",
                predicted.field,
                name(predicted.node),
                predicted.step
            ),
            FailureKind::Internal(what) => write!(
                text,
                "{place}: {what}; this is not the trace's fault: set TMPDIR to a folder with room, \
                 or use --disk memory"
            ),
        };
        text
    }

    /// The full report, with the commands that reproduce and show a mismatch.
    pub fn report(&self, path: &str, disk: &str) -> String {
        let mut text = self.describe(path);
        if let FailureKind::Differs(_) = &self.why {
            let _ =
                writeln!(text, "  replay: cargo run --bin conform -- replay {path} --disk {disk}");
            let _ = writeln!(text, "  show: cargo run --bin check -- show {path}");
        }
        text
    }

    /// Like [`Self::report`], but without the commands, for a trace that is not stored in a file.
    pub fn describe(&self, name: &str) -> String {
        let mut text = format!("{name}: {}\n", self.headline());
        if let FailureKind::Differs(mismatch) = &self.why {
            write_mismatch(mismatch, &mut text);
        }
        text
    }
}

fn write_mismatch(mismatch: &Mismatch, text: &mut String) {
    if let Some(predicted) = &mismatch.predicted {
        let Divergence { node, field, faulty, correct, .. } = predicted;
        let _ = writeln!(
            text,
            "  predicted: {}: {field} is {faulty} in the trace and {correct} in the code",
            name(*node)
        );
    }
    for further in &mismatch.differences[1..] {
        let _ = writeln!(text, "  also: {further}");
    }
    for (step, action) in &mismatch.last_steps {
        let _ = writeln!(text, "  step {step}: {action}");
    }
}
