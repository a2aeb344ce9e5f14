//! The closed trace. A *trace* is one run of the model: a header, the initial state, and the steps.
//!
//! The header has the version of the file format, and a *fingerprint*, which is a hash of the whole
//! file. A closed trace can express formats 1 and 2 (`RECOVERY_VERSION`). Format 3
//! (`LAST_KNOWN_ELR_VERSION`) adds the controller's last known ELR, which the conversion drops. A
//! file of a later format is refused.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `to_open` and `released`
//! convert between the two. `today` is the module with the open items. `closed!` defines a type
//! together with its conversions, and `as open` marks a field that is converted.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action::Node;
use super::{Action, BrokerView, ClientResponse, ControllerView, Envelope, Released, released};
use crate::MetadataVersion;
pub use crate::bounds::{Bounds, Budget, Clock, Elr, Flush, Interleaving, Metadata, Unclean};
use crate::trace as today;
pub use crate::trace::{
    CommittedRecord, DiscardedMessage, Divergence, Expect, FORMAT, RECOVERY_VERSION, TraceError,
    VERSION, fnv1a,
};

#[deprecated(note = "renamed to `CommittedRecord`")]
pub type Committed = CommittedRecord;

#[deprecated(note = "renamed to `DiscardedMessage`")]
pub type Discarded = DiscardedMessage;

crate::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct Header for today::Header {
        format: String,
        version: u32,
        protocol: String,
        faults: Vec<String>,
        scenario: String,
        bounds: Bounds,
        property: String,
        verdict: String,
        expect: Expect,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        skipped: Vec<Action> as open,
        steps: usize,
        fingerprint: String,
    } else {
        wrong_disks: None,
        elections: crate::Elections::USUAL,
    }
}

crate::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct Start for today::Start {
        brokers: BTreeMap<Node, BrokerView> as open,
        controller: ControllerView as open,
        in_flight: Vec<Envelope>,
    }
}

crate::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct Step for today::Step {
        step: usize,
        action: Action as open,
        brokers: BTreeMap<Node, BrokerView> as open,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        controller: Option<ControllerView> as open,
        sent: Vec<Envelope>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        discarded: Vec<DiscardedMessage>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        idle: Option<Node>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        published_to: Vec<Node>,
        answers: Vec<ClientResponse>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        committed: Vec<CommittedRecord>,
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    pub header: Header,
    pub start: Start,
    pub steps: Vec<Step>,
}

impl Released for Trace {
    type Open = today::Trace;

    fn to_open(&self) -> today::Trace {
        today::Trace {
            header: self.header.to_open(),
            start: self.start.to_open(),
            steps: self.steps.to_open(),
        }
    }

    fn from_open(open: &today::Trace) -> Self {
        let mut trace = Self {
            header: released(&open.header),
            start: released(&open.start),
            steps: released(&open.steps),
        };
        // Formats 1 and 2 have no field that the conversion drops.
        if open.header.version <= RECOVERY_VERSION {
            return trace;
        }

        // The closed trace has dropped the newer fields, so its version and fingerprint change.
        trace.header.version = trace.needed_version();
        // A trace that was edited keeps its wrong fingerprint.
        if open.header.fingerprint == open.fingerprint() {
            trace.header.fingerprint = trace.fingerprint();
        }
        trace
    }
}

impl Trace {
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, TraceError> {
        Self::of_file(&today::Trace::from_bytes(bytes)?)
    }

    pub fn parse(text: &str) -> Result<Self, TraceError> {
        Self::of_file(&today::Trace::parse(text)?)
    }

    fn of_file(trace: &today::Trace) -> Result<Self, TraceError> {
        if trace.header.version <= today::LAST_KNOWN_ELR_VERSION {
            return Ok(released(trace));
        }
        let what = format!("version {} is newer than the closed `Trace`", trace.header.version);
        Err(TraceError { line: 1, column: 0, what, remedy: "read it with `today::Trace`" })
    }

    pub fn needed_version(&self) -> u32 {
        self.to_open().needed_version()
    }

    pub fn has_former_rules(&self) -> bool {
        self.to_open().has_former_rules()
    }

    pub fn check_shape(&self) -> Result<(), TraceError> {
        self.to_open().check_shape()
    }

    pub fn check_names(&self) -> Result<(), TraceError> {
        self.to_open().check_names()
    }

    pub fn fingerprint(&self) -> String {
        self.to_open().fingerprint()
    }

    pub fn to_text(&self) -> String {
        self.to_open().to_text()
    }
}

impl today::Trace {
    /// Whether the trace shows klog at metadata version 1, which recovers as Kafka does.
    pub fn has_former_rules(&self) -> bool {
        MetadataVersion::of(self) == MetadataVersion::V1
    }
}

pub fn check_header(trace: &Trace) -> Result<(), TraceError> {
    today::check_header(&trace.to_open())
}
