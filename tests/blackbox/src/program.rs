//! What a replica is asked, and what it answers.

use klog_trace::action::Node;
use klog_trace::searched::{Ack, Metadata, View, Wants};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Something that happens to a broker. `M` is the replica's own type of message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, JsonSchema)]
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

/// What a broker does in a step, apart from changing its state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Output<M> {
    /// Its messages.
    pub send: Vec<Letter<M>>,
    /// Its acknowledgements to the producer.
    pub ack: Vec<Ack>,
    /// The ISR that it asks the controller for.
    pub propose: Option<Proposal>,
}

/// A message with its receiver.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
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
pub struct Proposal {
    /// The members.
    pub isr: Vec<Node>,
    /// The version of the metadata that it is based on.
    pub version: u8,
}

impl<M> Input<M> {
    pub(crate) fn with_body<N>(&self, convert: impl FnOnce(&M) -> N) -> Input<N> {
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

impl<M> Output<M> {
    pub(crate) fn with_bodies<N>(self, mut convert: impl FnMut(M) -> N) -> Output<N> {
        let letter = |Letter { to, body }| Letter { to, body: convert(body) };
        let send = self.send.into_iter().map(letter).collect();
        Output { send, ack: self.ack, propose: self.propose }
    }
}

impl<M> Default for Output<M> {
    fn default() -> Self {
        Self { send: Vec::new(), ack: Vec::new(), propose: None }
    }
}

/// The fingerprint of a broker's state, or of a message. Only the program has the thing itself.
pub type Print = u64;

/// The state of a broker before its first input.
pub const UNBORN: Print = 0;

pub struct Answer {
    pub state: Print,
    pub output: Output<Print>,
    pub view: View,
}

pub enum Trouble {
    /// The program has died in the step, in this way.
    Died(String),
    /// It does not keep to the protocol. This is one line for the user.
    Broken(String),
}

/// The brokers of one cluster.
pub trait Program: Send {
    fn wants(&self) -> Wants;

    fn take(&mut self, broker: Node, state: Print, input: &Input<Print>)
    -> Result<Answer, Trouble>;

    /// A message that the program has sent.
    fn body(&self, body: Print) -> Value;
}

/// The code to search: [a Rust type](Self::of), or [a program](Self::exec).
pub struct Subject {
    pub(crate) start: Box<dyn Fn() -> Result<Box<dyn Program>, String> + Send + Sync>,
}

pub const MANUAL: &str = "docs/searching.md";

/// The error for a replica that does not keep to the protocol.
pub fn broken(problem: &str) -> String {
    format!("the replica {problem}; see {MANUAL}")
}
