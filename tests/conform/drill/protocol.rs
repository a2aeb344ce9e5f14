//! The messages between `conform drill` and a driver.
//!
//! docs/driver.schema.json is generated from [`Line`], doc comments included.

use std::path::PathBuf;

use klog_terms::action::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub const VERSION: u32 = 1;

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
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Greeting {
    /// The version of the protocol, which is 1.
    pub protocol: u32,
    /// The name and release of the system, for the report.
    pub system: String,
    /// The operations that the driver always declines. Drills that need one start no cluster.
    #[serde(default)]
    pub declines: Vec<String>,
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
}

pub fn schema() -> String {
    serde_json::to_string_pretty(&schemars::schema_for!(Line)).expect("plain data") + "\n"
}
