//! The messages between `conform drill` and a driver.
//!
//! docs/driver.schema.json is generated from [`Line`], doc comments included.

use std::path::PathBuf;

use klog_drill::operation::Operation;
use klog_trace::action::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub const VERSION: u32 = 2;

/// A line of the driver protocol of `conform drill`.
#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it exists for the schema")]
enum Line {
    Greeting(Greeting),
    Request(Request),
    Response(Response),
}

/// The driver's first line.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Greeting {
    /// The version of the protocol, which is 2. Version 1 has only `system` and `declines`.
    pub protocol: u32,
    /// The name and release of the system, for the report.
    pub system: String,
    /// The operations that the driver always declines. Drills that need one start no cluster.
    #[serde(default)]
    pub declines: Vec<String>,
    /// The driver's optional operations: `cut` with `heal`, and `drop-tail` with `flush`.
    #[serde(default)]
    pub offers: Vec<String>,
    /// Whether the leader sends records unasked, so that a pause does not withhold them.
    #[serde(default)]
    pub pushes: bool,
    /// Whether an election takes a majority of the brokers, so that none is awaited without one.
    #[serde(default)]
    pub needs_majority: bool,
    /// The shortest `session_ms` that the system can have.
    #[serde(default)]
    pub min_session_ms: u32,
}

impl Greeting {
    /// Whether this operation is optional, and the driver does not offer it.
    pub fn lacks(&self, operation: Operation) -> bool {
        operation.is_optional() && self.offers.iter().all(|offer| offer != operation.name())
    }

    /// Why the driver never takes this operation.
    pub fn refusal(&self, operation: Operation) -> Option<String> {
        let name = operation.name();
        if self.lacks(operation) {
            return Some(format!("the driver does not offer {name}"));
        }
        if self.declines.iter().any(|declined| declined == name) {
            return Some(format!("the driver declines {name}"));
        }
        None
    }
}

/// A request of `conform`. Brokers are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum Request {
    /// Start a cluster with one partition that has a replica on every broker. Unclean elections are
    /// off. The controller must survive whatever happens to these brokers.
    Create {
        brokers: Node,
        min_isr: u8,
        /// How long a silent broker should keep its session, and its place in the ISR.
        session_ms: u64,
        /// An empty folder for the cluster's files.
        folder: PathBuf,
        /// Present only if the drill may cut a link.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        links: bool,
    },
    /// Report `leader`, `isr` and `acknowledged`, without asking a broker that may be paused.
    Status,
    /// Send the value to this broker once, with acks=all. Do not wait for the acknowledgement.
    Write { broker: Node, value: String },
    /// Report the `values` that a consumer reads from this broker, from the start of the log.
    Read { broker: Node },
    /// Freeze the broker, as SIGSTOP does.
    Pause { broker: Node },
    /// Let the paused broker run again, as SIGCONT does.
    Resume { broker: Node },
    /// End the broker at once, as SIGKILL does.
    Kill { broker: Node },
    /// Begin a controlled shutdown, as SIGTERM does. Do not wait for its end.
    Stop { broker: Node },
    /// Start a broker that was killed or stopped, and respond once it has joined the cluster.
    Start { broker: Node },
    /// Delete all data of a killed broker.
    ReplaceDisk { broker: Node },
    /// Have the controller elect this member of the ISR.
    Move { broker: Node },
    /// Let nothing pass between the broker and the rest of the cluster. Clients still reach it.
    Cut {
        broker: Node,
        /// If present, cut only the link to this broker, or with 0 that to the controller.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        peer: Option<Node>,
    },
    /// Undo the `cut` that had the same fields.
    Heal {
        broker: Node,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        peer: Option<Node>,
    },
    /// Flush every broker's files. It follows the first record of a drill that has `drop-tail`.
    Flush,
    /// Take from a killed broker what it had not flushed, as a power loss may.
    DropTail { broker: Node },
}

/// The driver's response. `{}` says that a request was carried out.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Response {
    /// The leader according to the controller, or null.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<Node>,
    /// The ISR according to the controller. A system that has none leaves it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isr: Option<Vec<Node>>,
    /// Every value whose write has been acknowledged so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<Vec<String>>,
    /// The values that were read, in the order of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<Vec<String>>,
    /// Why the system cannot do this. The drill is not tried again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declined: Option<String>,
    /// Why it did not work this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Why a step that was taken has not done what it is for. For `heal`, why its cut has not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_effect: Option<String>,
}

/// The JSON schema of the protocol, as docs/driver.schema.json has it.
pub fn schema() -> String {
    serde_json::to_string_pretty(&schemars::schema_for!(Line)).expect("plain data") + "\n"
}
