//! The trace file and its validation: JSON Lines with a header, the initial state, then one step
//! per line.
//!
//! A trace is one run of the model: each step has an action and everything that it changed. A
//! *view* is a node's complete state, and an *image* is the controller's metadata. Each format
//! version has added rules to klog. A trace is written in the oldest format whose rules explain its
//! steps, so a trace *meets* some rules if they can make a difference in it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::{Action, CONTROLLER, Connection, Node};
use crate::assignment::Assignment;
use crate::bounds::Bounds;
use crate::elections::Elections;
use crate::json;
use crate::message::{ClientResponse, Envelope, Image, Message};
use crate::progress::Progress;
use crate::property::{Kind, Property};
use crate::view::{BrokerView, ClusterView, ControllerView, EpochStart, ProcessState, Role};
use crate::witness::{Transition, Witness};

/// The value of `format` in every header.
pub const FORMAT: &str = "klog-trace";
/// The format version of a trace that does not depend on the recovery rules (docs/recovery.md), or
/// that was recorded with Kafka's recovery rules.
pub const VERSION: u32 = 1;
/// The format version of a trace that depends on klog's recovery rules. Its fields are the same as
/// in [`VERSION`].
pub const RECOVERY_VERSION: u32 = 2;
/// The format version of a trace in which the controller has a last known ELR.
pub const LAST_KNOWN_ELR_VERSION: u32 = 3;
/// The format version of a trace that depends on rules D8, J11, J12, T11, W1 to W7, Y9 or Z7.
pub(crate) const SAFEGUARDS_VERSION: u32 = 4;
/// The format version of a trace with rules EP1 to EP3.
pub(crate) const STARTS_VERSION: u32 = 5;
/// The format version of a trace that depends on rules EP4 to EP6, and the newest that this crate
/// reads.
pub const LATEST_VERSION: u32 = 6;

/// How formats 1 and 2 write [`Action::ElectByLogs`].
const FORMER_ELECTION: Action = Action::Tick { broker: CONTROLLER };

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
    /// The format version. It is the highest that applies: 6, 5 or 4 if the trace depends on the
    /// rules of metadata version 5, 4 or 3, then 3 if the controller ever has a last known ELR, 2
    /// if the trace depends on klog's recovery rules, and otherwise 1.
    pub version: u32,
    /// The protocol that the model ran, as in `check list protocols`. Without `wrong_disks`,
    /// `klog` stands for `plain-isr`.
    pub protocol: String,
    /// The faults injected into the rules, as in `check list faults`.
    pub faults: Vec<String>,
    /// The scenario that the trace was recorded in.
    pub scenario: String,
    /// The cluster's size and configuration, and the budgets that the steps stay within.
    pub bounds: Bounds,
    /// The budget of wrong disks. If there is one, even of 0, the trace shows the state by which
    /// replicas check each other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wrong_disks: Option<u8>,
    /// The number of kept epoch starts, and the budget of forced elections.
    #[serde(default, skip_serializing_if = "Elections::are_usual")]
    pub elections: Elections,
    /// The id of the property or witness that the trace is about.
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
    /// The header of a conforming trace under `klog`, which shows nothing yet. [`Trace::new`] fills
    /// in the fields that depend on the steps.
    pub fn new(scenario: &str, bounds: Bounds) -> Self {
        Self {
            format: FORMAT.into(),
            version: VERSION,
            protocol: "klog".into(),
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

/// A parsed trace file.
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
const FIX_LINE: &str = "fix the line, or record the trace again";

impl Trace {
    /// Assembles a trace, and sets its header's version, number of steps and fingerprint.
    pub fn new(header: Header, start: Start, steps: Vec<Step>) -> Self {
        let mut trace = Self { header, start, steps };
        trace.header.steps = trace.steps.len();
        trace.header.version = trace.needed_version();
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
        // Formats 1 and 2 write the election by logs as a tick of the controller.
        if trace.header.version < LAST_KNOWN_ELR_VERSION {
            trace.replace_action(FORMER_ELECTION, Action::ElectByLogs);
        }
        trace.check_shape()?;
        trace.check_names()?;
        Ok(trace)
    }

    /// Returns the format version in which to record this trace. The trace depends on the recovery
    /// rules if the ISR and ELR are ever both empty, or if an ELR member restarts after a crash.
    ///
    /// The steps do not always show under which rules a reassignment was recorded, so the recorder
    /// asks for [`LATEST_VERSION`] in the header.
    pub fn needed_version(&self) -> u32 {
        // From the newest format down, take the first whose rules can make a difference here. From
        // format 4 on, the header must also say that the recorder has run those rules.
        if self.header.version == LATEST_VERSION && self.meets_the_horizon() {
            return LATEST_VERSION;
        }
        if self.header.version >= STARTS_VERSION && self.header.has_safeguards() {
            return STARTS_VERSION;
        }
        if self.header.version >= SAFEGUARDS_VERSION && self.meets_format_4_rules() {
            return SAFEGUARDS_VERSION;
        }
        if self.has_last_known_elr() {
            return LAST_KNOWN_ELR_VERSION;
        }
        if self.meets_recovery_rules() { RECOVERY_VERSION } else { VERSION }
    }

    /// Whether the ISR and ELR are ever both empty, or an ELR member restarts after a crash.
    fn meets_recovery_rules(&self) -> bool {
        // The controller's image and the state of each process, before the step.
        let mut image = &self.start.controller.image;
        let mut process_states = BTreeMap::new();

        for step in &self.steps {
            let restarts = |node: &Node| step.action == Action::Restart { broker: *node };
            let was_in_state = |node: &Node, life| process_states.get(node) == Some(&life);

            // By Kafka's rules, a member leaves the ELR when it restarts without a clean shutdown.
            // klog keeps one that has only crashed, and compares logs if nobody is left.
            let leaves_elr =
                |node: &Node| restarts(node) && !was_in_state(node, ProcessState::Stopped);
            let ends_crash =
                |node: &Node| restarts(node) && was_in_state(node, ProcessState::Crashed);

            let has_no_candidate = image.isr.is_empty() && image.elr.iter().all(leaves_elr);
            if has_no_candidate || image.elr.iter().any(ends_crash) {
                return true;
            }

            if let Some(controller) = &step.controller {
                image = &controller.image;
            }
            process_states.extend(step.brokers.iter().map(|(node, view)| (*node, view.life)));
        }
        false
    }

    /// Whether rules EP4 to EP6 can make a difference. They concern the *horizon*: how far back the
    /// controller remembers the offsets at which leader epochs start. So they matter after an
    /// unclean election, and when the controller forgets a start or has more than it must keep.
    pub(crate) fn meets_the_horizon(&self) -> bool {
        let mut earlier_starts: &[EpochStart] = &[];
        for controller in self.steps.iter().filter_map(|step| step.controller.as_ref()) {
            let image = &controller.image;
            let starts = &image.epoch_starts[..];

            // A start at or above the newest one was replaced by it, and not forgotten.
            let newest = starts.last().map_or(0, |start| start.offset);
            let is_forgotten = |old: &EpochStart| old.offset < newest && !starts.contains(old);
            let forgets = earlier_starts.iter().any(is_forgotten);
            let has_surplus = starts.len() > Elections::USUAL.kept_starts.get().into();
            let was_unclean = image.history.is_some_and(|history| history.unclean_epoch > 0);
            if forgets || has_surplus || was_unclean {
                return true;
            }
            earlier_starts = starts;
        }
        !self.header.elections.are_usual()
    }

    /// Whether the rules of [`SAFEGUARDS_VERSION`] can make a difference.
    fn meets_format_4_rules(&self) -> bool {
        let actions = || self.steps.iter().map(|step| step.action);
        let deletes = actions().any(|action| matches!(action, Action::DeleteRecords { .. }));

        self.header.has_safeguards()
            || self.reassigns_or_elects_uncleanly()
            || self.changes_min_isr_without_leader()
            || self.ends_a_log_below_its_checkpoint()
            || (deletes && actions().any(|action| action == Action::ElectByLogs))
    }

    fn changes_min_isr_without_leader(&self) -> bool {
        let mut image = &self.start.controller.image;
        self.steps.iter().any(|step| {
            let has_only_elr = image.isr.is_empty() && !image.elr.is_empty();
            image = step.controller.as_ref().map_or(image, |controller| &controller.image);
            has_only_elr && matches!(step.action, Action::ChangeMinIsr { .. })
        })
    }

    fn ends_a_log_below_its_checkpoint(&self) -> bool {
        let mut checkpoints = BTreeMap::new();
        self.steps.iter().flat_map(|step| &step.brokers).any(|(broker, view)| {
            let before = checkpoints.insert(broker, view.hw_checkpoint).unwrap_or(0);
            usize::from(before) > view.log.len()
        })
    }

    fn reassigns_or_elects_uncleanly(&self) -> bool {
        let mut before = &self.start.controller.image;
        self.steps.iter().any(|step| {
            let after = step.controller.as_ref().map_or(before, |controller| &controller.image);
            let is_outside = after.leader.is_some_and(|leader| !before.is_candidate(leader));
            before = after;
            matches!(step.action, Action::Reassign { .. })
                || (is_outside && step.action != Action::ElectByLogs)
        })
    }

    /// Whether the trace would depend on the rules of format 4, but was recorded without
    /// them. It then shows klog at a metadata version below 3.
    pub fn lacks_latest_rules(&self) -> bool {
        self.header.version < SAFEGUARDS_VERSION && self.meets_format_4_rules()
    }

    fn has_last_known_elr(&self) -> bool {
        let later = self.steps.iter().filter_map(|step| step.controller.as_ref());
        later.chain([&self.start.controller]).any(|view| !view.last_known_elr.is_empty())
    }

    /// Checks that the trace has steps, and that its initial state and actions name exactly the
    /// brokers of its bounds.
    pub fn check_shape(&self) -> Result<(), TraceError> {
        let fail = |line, what| {
            let remedy = if line == 1 { "fix the header" } else { FIX_LINE };
            Err(TraceError { line, column: 0, what, remedy })
        };

        let Bounds { brokers, min_isr, .. } = self.header.bounds;
        if brokers == 0 || min_isr == 0 {
            return fail(1, "a partition needs a broker and a min ISR of at least 1".to_owned());
        }
        if self.header.version < LAST_KNOWN_ELR_VERSION && self.has_last_known_elr() {
            return fail(1, format!("a last known ELR needs version {LAST_KNOWN_ELR_VERSION}"));
        }
        let has_epoch_starts =
            self.header.version == LATEST_VERSION && self.header.has_safeguards();
        if !self.header.elections.are_usual() && !has_epoch_starts {
            return fail(
                1,
                format!("`elections` needs version {LATEST_VERSION} and `wrong_disks`"),
            );
        }
        if self.header.bounds.spares >= brokers {
            return fail(1, "a partition needs a broker that is not a spare".to_owned());
        }

        if !self.start.brokers.keys().copied().eq(1..=brokers) {
            return fail(2, format!("the start line must list brokers 1 to {brokers}"));
        }
        if self.steps.is_empty() {
            return fail(2, "the trace has no steps".to_owned());
        }
        for (line, step) in (3..).zip(&self.steps) {
            check_step_shape(&self.header.bounds, step).or_else(|what| fail(line, what))?;
        }
        Ok(())
    }

    /// Checks that views, messages and responses refer only to brokers and values within the
    /// bounds, so that properties can index by them. [`Trace::check_shape`] covers the actions.
    pub fn check_names(&self) -> Result<(), TraceError> {
        let bounds = &self.header.bounds;
        let error_in = |line, what| TraceError { line, column: 0, what, remedy: FIX_LINE };

        check_start_names(bounds, &self.start).map_err(|what| error_in(2, what))?;
        for (line, step) in (3..).zip(&self.steps) {
            check_step_names(bounds, step).map_err(|what| error_in(line, what))?;
        }
        Ok(())
    }

    /// FNV-1a of the whole text with an empty `fingerprint` in its header, as 16 hexadecimal
    /// digits.
    pub fn fingerprint(&self) -> String {
        let written = self.as_written();
        let header = Header { fingerprint: String::new(), ..written.header.clone() };
        format!("{:016x}", fnv1a(&written.text_under(&header)))
    }

    /// Serializes the trace, in the format that its header names. Equal traces give equal bytes.
    pub fn to_text(&self) -> String {
        let written = self.as_written();
        written.text_under(&written.header)
    }

    fn text_under(&self, header: &Header) -> String {
        let mut text = line(header) + &line(&self.start);
        text.extend(self.steps.iter().map(line));
        text
    }

    /// The trace with its actions spelled as its format spells them.
    fn as_written(&self) -> Cow<'_, Self> {
        let mut actions = self.steps.iter().map(|step| &step.action).chain(&self.header.skipped);
        let is_former = self.header.version < LAST_KNOWN_ELR_VERSION;
        let mut written = Cow::Borrowed(self);
        if is_former && actions.any(|action| *action == Action::ElectByLogs) {
            written.to_mut().replace_action(Action::ElectByLogs, FORMER_ELECTION);
        }
        written
    }

    fn replace_action(&mut self, old: Action, new: Action) {
        let taken = self.steps.iter_mut().map(|step| &mut step.action);
        for action in taken.chain(&mut self.header.skipped).filter(|action| **action == old) {
            *action = new;
        }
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
        if !(VERSION..=LATEST_VERSION).contains(&label.version) {
            let what = format!(
                "version {}, this program reads versions {VERSION} to {LATEST_VERSION}",
                label.version
            );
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

/// Checks the brokers and the value that a step's action names, and the brokers that it changes.
fn check_step_shape(bounds: &Bounds, step: &Step) -> Result<(), String> {
    if let Action::Reassign { to } = step.action {
        check_ids(bounds, to.nodes())?;
    }
    if let Action::Send { value, .. } = step.action {
        check_values(bounds, [value])?;
    }

    // Only a reset may name the controller.
    let is_reset = matches!(step.action, Action::Reset { .. });
    let in_action = step.action.nodes().into_iter().flatten();
    check_ids(bounds, in_action.filter(|id| !is_reset || *id != CONTROLLER))?;
    check_ids(bounds, step.published_to.iter().chain(step.brokers.keys()).copied())
}

fn check_start_names(bounds: &Bounds, start: &Start) -> Result<(), String> {
    for view in start.brokers.values() {
        check_broker(bounds, view)?;
    }
    check_controller(bounds, &start.controller)?;
    for message in &start.in_flight {
        check_message(bounds, message)?;
    }
    Ok(())
}

fn check_step_names(bounds: &Bounds, step: &Step) -> Result<(), String> {
    for view in step.brokers.values() {
        check_broker(bounds, view)?;
    }
    if let Some(controller) = &step.controller {
        check_controller(bounds, controller)?;
    }
    for message in &step.sent {
        check_message(bounds, message)?;
    }
    check_values(bounds, step.answers.iter().map(|response| response.value))
}

fn check_ids(bounds: &Bounds, named: impl IntoIterator<Item = Node>) -> Result<(), String> {
    let brokers = bounds.brokers;
    match named.into_iter().find(|id| !(1..=brokers).contains(id)) {
        Some(id) => Err(format!("b{id} is not one of the {brokers} brokers")),
        None => Ok(()),
    }
}

fn check_registrations(bounds: &Bounds, registered: usize) -> Result<(), String> {
    let brokers = bounds.brokers;
    if registered != usize::from(brokers) {
        return Err(format!("{registered} brokers are registered, but the bounds have {brokers}"));
    }
    Ok(())
}

fn check_values(bounds: &Bounds, named: impl IntoIterator<Item = u8>) -> Result<(), String> {
    // A second producer writes one more value.
    let records = if bounds.has_two_producers() { bounds.records + 1 } else { bounds.records };
    match named.into_iter().find(|value| !(1..=records).contains(value)) {
        Some(value) => Err(format!("value {value} is not one of the {records} produced")),
        None => Ok(()),
    }
}

fn check_broker(bounds: &Bounds, view: &BrokerView) -> Result<(), String> {
    check_values(bounds, view.waiting.iter().map(|waiting| waiting.value))?;
    match &view.role {
        Role::None => Ok(()),
        Role::Follower { leader, .. } => check_ids(bounds, *leader),
        Role::Leader { isr, pending, followers, known, .. } => {
            let proposed = pending.iter().flat_map(|proposal| &proposal.isr).map(|(id, _)| *id);
            let followers = followers.iter().map(|follower| follower.broker);
            check_ids(bounds, isr.iter().copied().chain(proposed).chain(followers))?;
            check_registrations(bounds, known.len())
        }
    }
}

fn check_controller(bounds: &Bounds, view: &ControllerView) -> Result<(), String> {
    check_ids(bounds, view.last_known_elr.iter().copied())?;
    std::iter::once(&view.image).chain(&view.old).try_for_each(|image| {
        let Image { leader, last_leader, isr, elr, brokers, .. } = image;
        check_ids(bounds, leader.iter().chain(last_leader).chain(isr).chain(elr).copied())?;
        if let Some(Assignment { replicas, adding, removing }) = &image.assignment {
            check_ids(bounds, replicas.iter().chain(adding).chain(removing).copied())?;
        }
        check_registrations(bounds, brokers.len())
    })
}

fn check_message(bounds: &Bounds, sent: &Envelope) -> Result<(), String> {
    match &*sent.message {
        Message::AlterPartition { isr, .. } => {
            check_ids(bounds, isr.iter().map(|(id, _)| *id).chain([sent.from]))
        }
        Message::AlterPartitionAnswer { isr, .. } => {
            check_ids(bounds, isr.iter().copied().chain([sent.to]))
        }
        _ => check_ids(bounds, [sent.from, sent.to]),
    }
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

    let needed = trace.needed_version();
    if header.version > needed {
        return fail(format!("these steps need version {needed}, not {}", header.version));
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
