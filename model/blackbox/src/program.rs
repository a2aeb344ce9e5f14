//! What a replica is asked, and what it answers.

use std::ops::RangeInclusive;
use std::sync::Arc;

use klog_trace::action::Node;
use klog_trace::searched::{Ack, Metadata, Served, View, Wants};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Something that happens to a broker. `M` is the replica's own type of message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[schemars(rename = "Input")]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Input<M> {
    /// The first input, with the ids of all brokers.
    Start { brokers: Vec<Node> },
    /// The controller's word. A broker may get it late, and may miss versions.
    Metadata(Metadata),
    /// A message from a broker.
    Message { from: Node, body: M },
    /// A write with acks=all, to a broker that says that it leads.
    Produce { record: u8 },
    /// The leader's timer says that this follower is too slow.
    CheckLag { follower: Node },
    /// The connection to this peer has broken. Whatever has not yet arrived on it is lost, in both
    /// directions.
    Disconnected { peer: Node },
    /// The process has died and started again, and must drop what it held in memory.
    Restart,
    /// Like a restart, but it must also drop what it has not flushed.
    PowerLoss,
    /// One of the timers that the replica has asked for fires.
    Timer { name: String },
}

/// Any input, including those that only some replicas ask for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[schemars(rename = "Call")]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Call<M> {
    /// A read, which may come more than once.
    Read { read: u8 },
    /// One of the operator's actions, with a broker if the action names one.
    Action { name: String, peer: Option<Node> },
    /// The next piece of this pending work is done.
    Work { name: String },
    /// An input that any replica can get.
    #[serde(untagged)]
    Input(Input<M>),
}

/// What a broker is given in a step.
#[derive(Clone, PartialEq, Hash)]
pub struct Given {
    pub call: Call<Print>,
    /// It completes so many writes, and dies before the next.
    pub crash: Option<u8>,
}

impl From<Input<Print>> for Given {
    fn from(input: Input<Print>) -> Self {
        Self { call: Call::Input(input), crash: None }
    }
}

impl Given {
    pub fn input(&self) -> Option<&Input<Print>> {
        if let Call::Input(input) = &self.call { Some(input) } else { None }
    }

    /// The call, with its message itself in place of the fingerprint.
    pub fn with_body<M>(&self, convert: impl FnOnce(Print) -> M) -> Call<M> {
        match &self.call {
            Call::Read { read } => Call::Read { read: *read },
            Call::Action { name, peer } => Call::Action { name: name.clone(), peer: *peer },
            Call::Work { name } => Call::Work { name: name.clone() },
            Call::Input(input) => Call::Input(input.with_body(|body| convert(*body))),
        }
    }
}

/// A message with its receiver.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Letter")]
pub struct Letter<M> {
    /// The receiver.
    pub to: Node,
    /// The message.
    pub body: M,
}

/// A new ISR. The controller accepts it later, if the sender leads and the version is still the
/// newest. The sender learns the outcome only from the next metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Proposal {
    /// The members.
    pub isr: Vec<Node>,
    /// The version of the metadata that it is based on.
    pub version: u8,
}

impl<M> Input<M> {
    fn with_body<N>(&self, convert: impl FnOnce(&M) -> N) -> Input<N> {
        match self {
            Self::Start { brokers } => Input::Start { brokers: brokers.clone() },
            Self::Metadata(metadata) => Input::Metadata(metadata.clone()),
            Self::Message { from, body } => Input::Message { from: *from, body: convert(body) },
            Self::Produce { record } => Input::Produce { record: *record },
            Self::CheckLag { follower } => Input::CheckLag { follower: *follower },
            Self::Disconnected { peer } => Input::Disconnected { peer: *peer },
            Self::Restart => Input::Restart,
            Self::PowerLoss => Input::PowerLoss,
            Self::Timer { name } => Input::Timer { name: name.clone() },
        }
    }
}

/// The fingerprint of a broker's state, or of a message. Only the program has the thing itself.
pub type Print = u64;

/// The state of a broker before its first input.
pub const UNBORN: Print = 0;

#[derive(Default)]
pub struct Answer {
    pub state: Print,
    /// Whether the state is only a history of inputs, so that every input gives a new one.
    pub is_history: bool,
    pub view: View,
    pub send: Vec<Letter<Print>>,
    pub ack: Vec<Ack>,
    pub propose: Option<Proposal>,
    pub served: Vec<Served>,
    pub set: Vec<(String, Option<RangeInclusive<u32>>)>,
    pub writes: u32,
    /// How many inputs the program has taken for this answer.
    pub inputs: u64,
}

pub enum Trouble {
    /// The program has died in the step, in this way.
    Died(String),
    Halt(Halt),
}

/// Why no further question is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The program does not keep to the protocol. This is one line for the user.
    Broken(String),
    /// It has given one answer with its keys in two orders.
    ShuffledKeys,
    /// The work that was allowed is done.
    Work,
    /// The time is up, the user has interrupted, or an earlier job has decided the verdict.
    Stopped,
}

/// The brokers of one cluster. Several threads may ask at once.
pub trait Program: Send + Sync {
    fn wants(&self) -> Wants;

    fn take(&self, broker: Node, state: Print, given: &Given) -> Result<Answer, Trouble>;

    /// Lets others use its processes, until its next question.
    fn rest(&self) {}

    /// A message that the program has sent.
    fn body(&self, body: Print) -> Value;

    /// Whether two states differ only in the order of their keys.
    fn are_shuffled(&self, one: Print, other: Print) -> bool;
}

/// Whether JSON objects differ if their keys come in another order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KeyOrder {
    /// The program may read that order, as Python and JavaScript can.
    Matters,
    /// The program has been seen to write its keys in any order, so it cannot rely on that.
    IsArbitrary,
}

/// Is told of each piece of work, and says whether the search must stop.
pub type Watch = Arc<dyn Fn(u64) -> bool + Send + Sync>;

type Start = dyn Fn(KeyOrder, Watch) -> Result<Box<dyn Program>, Halt> + Send + Sync;

/// The code to search: a Rust type that is [cloned](Self::of) or [rebuilt](Self::rebuilt), or
/// [a program](Self::exec).
#[derive(Clone)]
pub struct Subject {
    pub(crate) start: Arc<Start>,
    pub(crate) key_order: KeyOrder,
}

impl Subject {
    /// Runs a search or a replay. It begins again if the program turns out to shuffle its keys.
    pub(crate) fn examine<T>(&self, run: impl Fn(&Self) -> Result<T, Halt>) -> Result<T, String> {
        let result = match run(self) {
            Err(Halt::ShuffledKeys) => {
                run(&Self { key_order: KeyOrder::IsArbitrary, ..self.clone() })
            }
            result => result,
        };
        result.map_err(|halt| match halt {
            Halt::Broken(error) => error,
            _ => broken(UNREPEATABLE),
        })
    }
}

pub const UNREPEATABLE: &str = "does not repeat its answers; remove its clocks and randomness, and \
                                put all that it remembers into its state or digest";

pub const MANUAL: &str = "docs/pipe.md";

/// The error for a replica that does not keep to the protocol.
pub fn broken(problem: &str) -> String {
    format!("the replica {problem}; see {MANUAL}")
}
