//! The trace file and its validation: JSON Lines with a header, the initial state, then one step
//! per line.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::{Action, Connection, Node};
use crate::bounds::Bounds;
use crate::elections::Elections;
use crate::message::{ClientResponse, Envelope};
use crate::progress::Progress;
use crate::property::{Kind, Property};
use crate::version::{KLOG, PLAIN, RecordedRules, RuleSet};
use crate::view::{BrokerView, ClusterView, ControllerView};
use crate::witness::{Transition, Witness};
use crate::{json, legacy};

/// The value of `format` in every header.
pub const FORMAT: &str = "klog-trace";
/// The format version that is written. Every earlier one is still read.
pub const VERSION: u32 = 7;

/// Where a correct implementation must diverge from a trace of a faulty protocol. It is predicted
/// by running the model's correct and faulty rules on the same actions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Divergence {
    /// The step after which the observations differ.
    pub step: usize,
    /// The node whose observations differ (0 is the controller).
    pub node: Node,
    /// The first field that differs, by path.
    pub field: String,
    /// The faulty protocol's value, as JSON text.
    pub faulty: String,
    /// The correct protocol's value, as JSON text.
    pub correct: String,
}

/// What a replay of this trace on the correct code must show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Expect {
    /// The code agrees with the trace in every step.
    Conform,
    /// The code agrees with the trace before the given step, and then shows exactly this first
    /// difference.
    Diverge(Divergence),
}

/// Line 1 of a trace: where it comes from and what it shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// Always `klog-trace`.
    pub format: String,
    /// The format version.
    pub version: u32,
    /// The rules of klog that the protocol is based on, and on which the trace is replayed. Formats
    /// 1 to 6 lack this field, and the parser infers it from their steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<RecordedRules>,
    /// The protocol that the model ran, as in `check list protocols`. Without the safeguards,
    /// `klog` stands for `plain-isr`.
    pub protocol: String,
    /// The faults injected into the rules, as in `check list faults`.
    pub faults: Vec<String>,
    /// The scenario that the trace was recorded in.
    pub scenario: String,
    /// The cluster's size and configuration, and the budgets that the steps stay within.
    pub bounds: Bounds,
    /// The budget of wrong disks, if there is one. It needs the safeguards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wrong_disks: Option<u8>,
    /// The number of kept epoch starts, and the budget of forced elections.
    #[serde(default, skip_serializing_if = "Elections::are_usual")]
    pub elections: Elections,
    /// The id of the property or witness that the trace is about, or a user's invariant as
    /// `NAME: EXPRESSION`.
    pub property: String,
    /// The result for `property` in this trace: `violated`, `witnessed` or `holds`.
    pub verdict: String,
    /// What a replay on a correct implementation must show.
    pub expect: Expect,
    /// For a trace derived from another protocol's trace, the actions that were skipped because
    /// this protocol does not enable them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<Action>,
    /// Number of steps that follow; a file with fewer is truncated.
    pub steps: usize,
    /// 64-bit FNV-1a of the whole file with this field empty, as 16 hexadecimal digits. It detects
    /// edits to the trace and changes of the model that recorded it.
    pub fingerprint: String,
}

impl Header {
    /// The header of a conforming trace under `plain-isr`, which shows nothing yet. [`Trace::new`]
    /// fills in the fields that depend on the steps.
    pub fn new(scenario: &str, bounds: Bounds) -> Self {
        Self {
            format: FORMAT.into(),
            version: VERSION,
            rules: Some(RuleSet::PLAIN.into()),
            protocol: KLOG.into(),
            faults: Vec::new(),
            scenario: scenario.into(),
            bounds,
            wrong_disks: None,
            elections: Elections::USUAL,
            property: Property::CommittedSurvives.id().into(),
            verdict: "holds".into(),
            expect: Expect::Conform,
            skipped: Vec::new(),
            steps: 0,
            fingerprint: String::new(),
        }
    }

    /// The rules under which to replay the trace.
    pub fn rule_set(&self) -> RuleSet {
        self.rules.map_or(RuleSet::PLAIN, RuleSet::from)
    }

    /// Whether the trace was recorded with epoch starts or objections.
    pub fn has_safeguards(&self) -> bool {
        self.rule_set().has_safeguards()
    }

    /// The name that `check list protocols` has for the trace's protocol.
    pub fn protocol_name(&self) -> &str {
        if self.protocol == KLOG && !self.has_safeguards() { PLAIN } else { &self.protocol }
    }
}

/// Line 2 of a trace: the initial state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Start {
    /// The state of every broker, by id.
    pub brokers: BTreeMap<Node, BrokerView>,
    /// The state of the controller.
    pub controller: ControllerView,
    /// The messages already sent, oldest first.
    pub in_flight: Vec<Envelope>,
}

impl Start {
    /// Collects the state of every node, and the messages in flight.
    pub fn new(
        brokers: BTreeMap<Node, BrokerView>,
        controller: ControllerView,
        in_flight: Vec<Envelope>,
    ) -> Self {
        Self { brokers, controller, in_flight }
    }
}

/// A stale message, dropped in this step because its receiver would ignore it in every later state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Discarded", deny_unknown_fields)]
pub struct DiscardedMessage {
    /// The connection that carried the message.
    #[serde(default)]
    pub connection: Connection,
    /// The message as it was sent.
    pub envelope: Envelope,
}

/// The offset and value of a committed record.
pub type CommittedRecord = (u8, u8);

/// Line 3 onwards: one action and all its observable effects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The step's number, from 1.
    pub step: usize,
    /// The action taken, tagged by `kind`.
    pub action: Action,
    /// The complete state of every broker that changed.
    pub brokers: BTreeMap<Node, BrokerView>,
    /// The controller's complete state, if it changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller: Option<ControllerView>,
    /// Messages newly sent, in order.
    pub sent: Vec<Envelope>,
    /// Stale messages that were dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub discarded: Vec<DiscardedMessage>,
    /// The follower, if any, that received its fetch response from `sent` within this step. A
    /// response is delivered at once if its only effect is the next fetch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle: Option<Node>,
    /// The brokers that may apply this step's metadata record separately. The other brokers apply
    /// it together with the next record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub published_to: Vec<Node>,
    /// Responses to producers.
    pub answers: Vec<ClientResponse>,
    /// Records committed in this step, each as `[offset, value]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub committed: Vec<CommittedRecord>,
}

impl Step {
    /// The step with this number and action, without any effect yet.
    pub fn new(step: usize, action: Action) -> Self {
        Self {
            step,
            action,
            brokers: BTreeMap::new(),
            controller: None,
            sent: Vec::new(),
            discarded: Vec::new(),
            idle: None,
            published_to: Vec::new(),
            answers: Vec::new(),
            committed: Vec::new(),
        }
    }
}

/// One run of the model. Each step has an action and everything that it changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Trace {
    pub header: Header,
    pub start: Start,
    pub steps: Vec<Step>,
}

/// Why a file is not a valid trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct TraceError {
    /// The line number, counted from 1.
    pub line: usize,
    /// Column, from 1; 0 when the line as a whole is meant.
    pub column: usize,
    /// What is wrong.
    pub what: String,
    /// How the user can fix the error.
    pub remedy: &'static str,
}

impl fmt::Display for TraceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        if self.column > 0 {
            write!(f, ", column {}", self.column)?;
        }
        write!(f, ": {}; {}", self.what, self.remedy)
    }
}

const RECORD_AGAIN: &str = "record it again with `check run --record`";
pub(crate) const FIX_LINE: &str = "fix the line, or record the trace again";

impl Trace {
    /// Assembles a trace, and sets its header's number of steps and fingerprint.
    pub fn new(header: Header, start: Start, steps: Vec<Step>) -> Self {
        let mut trace = Self { header, start, steps };
        trace.header.steps = trace.steps.len();
        trace.header.fingerprint = trace.fingerprint();
        trace
    }

    /// Decodes a file as UTF-8 or UTF-16, and parses it with [`Trace::parse`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, TraceError> {
        let text = crate::usage::plain_text(bytes).map_err(|line| {
            let what = "not UTF-8 text".to_owned();
            TraceError {
                line,
                column: 0,
                what,
                remedy: "name a trace written by `check run --record`",
            }
        })?;
        Self::parse(&text)
    }

    /// Parses a trace. Rejects an unknown format, version or field, a step that is out of order,
    /// and a line that is incomplete, missing or extra.
    pub fn parse(text: &str) -> Result<Self, TraceError> {
        let fail = |line, what: String, remedy| TraceError { line, column: 0, what, remedy };
        let truncated =
            "the file is truncated: restore it, or record it again with `check run --record`";
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
        let mut lines = lines.filter(|(_, line)| !line.trim().is_empty());

        let (_, first) =
            lines.next().ok_or_else(|| fail(1, "the file is empty".into(), RECORD_AGAIN))?;
        let header = parse_header(first)?;
        let (number, second) =
            lines.next().ok_or_else(|| fail(2, "the start line is missing".into(), truncated))?;
        let start: Start = parse_line(number, second)?;

        let mut steps = Vec::new();
        for (number, line) in lines {
            let step: Step = parse_line(number, line)?;
            if step.step != steps.len() + 1 {
                let what = format!("found step {}, expected step {}", step.step, steps.len() + 1);
                return Err(fail(number, what, "restore the order of the lines"));
            }
            steps.push(step);
        }
        if steps.len() != header.steps {
            let what = format!("{} steps, but the header says {}", steps.len(), header.steps);
            return Err(fail(steps.len() + 2, what, truncated));
        }

        let mut trace = Self { header, start, steps };
        if trace.header.version < VERSION {
            legacy::complete(&mut trace).map_err(|what| fail(1, what, "fix the header"))?;
        }
        trace.check_shape()?;
        trace.check_names()?;
        Ok(trace)
    }

    /// FNV-1a of the whole text with an empty `fingerprint` in its header, as 16 hexadecimal
    /// digits.
    pub fn fingerprint(&self) -> String {
        let written = legacy::as_written(self);
        let header = Header { fingerprint: String::new(), ..written.header.clone() };
        format!("{:016x}", fnv1a(&written.text_under(&header)))
    }

    /// Serializes the trace, in the format that its header names. Equal traces give equal bytes.
    pub fn to_text(&self) -> String {
        let written = legacy::as_written(self);
        written.text_under(&written.header)
    }

    /// Whether the trace says what the last known ELR is. A fault may leave a protocol without one.
    pub fn shows_last_known_elr(&self) -> bool {
        let has_field = self.header.version >= legacy::LAST_KNOWN_ELR;
        (has_field && self.header.faults.is_empty()) || self.has_last_known_elr()
    }

    pub(crate) fn has_last_known_elr(&self) -> bool {
        let later = self.steps.iter().filter_map(|step| step.controller.as_ref());
        later.chain([&self.start.controller]).any(|view| !view.last_known_elr.is_empty())
    }

    fn text_under(&self, header: &Header) -> String {
        let mut text = line(header) + &line(&self.start);
        text.extend(self.steps.iter().map(line));
        text
    }
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("a trace is plain data") + "\n"
}

fn parse_header(line: &str) -> Result<Header, TraceError> {
    // Check the version first, because a newer header may have fields that this crate does not
    // know.
    #[derive(Deserialize)]
    struct Label {
        format: String,
        version: u32,
    }
    if let Ok(label) = serde_json::from_str::<Label>(line) {
        let fail = |what, remedy| Err(TraceError { line: 1, column: 0, what, remedy });
        if label.format != FORMAT {
            let what = format!("format `{}`, expected `{FORMAT}`", label.format);
            return fail(what, "name a trace written by `check run --record`");
        }
        if !(1..=VERSION).contains(&label.version) {
            let what =
                format!("version {}, this program reads versions 1 to {VERSION}", label.version);
            return fail(what, "use the program that wrote it, or record it again");
        }
    }
    parse_line(1, line)
}

fn parse_line<T: for<'a> Deserialize<'a>>(number: usize, line: &str) -> Result<T, TraceError> {
    serde_json::from_str(line).map_err(|e| {
        let remedy = if e.is_eof() {
            "the line is truncated: restore it, or record the trace again"
        } else {
            FIX_LINE
        };
        TraceError { line: number, column: e.column(), what: json::problem(&e), remedy }
    })
}

/// Checks a trace's header against its steps: the fingerprint, and the verdict on its property or
/// witness.
///
/// The trace must have passed [`Trace::check_shape`].
pub fn check_header(trace: &Trace) -> Result<(), TraceError> {
    let fail = |what| Err(TraceError { line: 1, column: 0, what, remedy: RECORD_AGAIN });
    let header = &trace.header;

    let fingerprint = trace.fingerprint();
    if header.fingerprint != fingerprint {
        return fail(format!(
            "the fingerprint of this text is {fingerprint}, so it was changed after it was recorded"
        ));
    }

    let id = header.property.as_str();
    let verdict = match (Property::by_id(id), Witness::by_id(id)) {
        (Some(property), _) => verdict(trace, property),
        (None, Some(witness)) if witnessed(trace, witness) => "witnessed",
        (None, Some(_)) => "not shown",
        // A single trace cannot prove or refute a progress property. So assume that the property is
        // violated if the header names a fault, and holds otherwise.
        (None, None) if Progress::by_id(id).is_some() && header.faults.is_empty() => "holds",
        (None, None) if Progress::by_id(id).is_some() => "violated",
        // A user's invariant is written in a language that this crate cannot evaluate.
        (None, None) if id.contains(": ") => "violated",
        (None, None) => return fail(format!("no property or witness is called `{id}`")),
    };
    if header.verdict == verdict {
        return Ok(());
    }
    fail(format!("the header says `{id}` {}, but the steps say {verdict}", header.verdict))
}

/// Checks a property along a trace, and returns the verdict that the header must state.
pub fn verdict(trace: &Trace, property: Property) -> &'static str {
    let is_hit = any_step(trace, |transition| property.check(transition.after).is_some());
    match (property.kind(), is_hit) {
        (Kind::Witness, true) => "witnessed",
        (Kind::Witness, false) => "not shown",
        (_, true) => "violated",
        (_, false) => "holds",
    }
}

fn witnessed(trace: &Trace, witness: Witness) -> bool {
    any_step(trace, |transition| witness.occurs_in(transition))
}

/// Whether any step of the trace satisfies the predicate.
fn any_step(trace: &Trace, predicate: impl Fn(&Transition<'_, ClusterView>) -> bool) -> bool {
    let mut before = ClusterView::within(&trace.start, &trace.header.bounds);
    trace.steps.iter().any(|step| {
        let after = before.after(step);
        let sent: Vec<_> = step.sent.iter().collect();
        let found = predicate(&Transition {
            before: &before,
            action: &step.action,
            after: &after,
            sent: &sent,
            answers: &step.answers,
        });
        before = after;
        found
    })
}

/// FNV-1a with 64 bits: a hash with a fixed published output, for fingerprints that are stored.
pub fn fnv1a(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_fingerprints_is_the_published_one() {
        assert_eq!(fnv1a(""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a("a"), 0xaf63_dc4c_8601_ec8c);
        assert_eq!(fnv1a("foobar"), 0x8594_4171_f739_67e8);
    }
}
