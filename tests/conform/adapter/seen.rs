//! What a step on the real code shows beside the states of the nodes.

use klog_trace::action::Node as Id;
use klog_trace::{ClientAnswer, Envelope};

/// What a step made visible beside the states of the nodes.
#[derive(Debug, Default)]
pub struct Seen {
    /// Messages sent, in order, also those that nobody will read.
    pub sent: Vec<Envelope>,
    /// What clients were told.
    pub answers: Vec<ClientAnswer>,
    /// The follower that read the answer just sent, since it makes it do nothing but ask again.
    pub idle: Option<Id>,
    /// The brokers that can apply the metadata published in this step alone.
    pub published_to: Vec<Id>,
}

/// Who says whether an answer is read in the step that sends it, since it makes its follower do
/// nothing but ask again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idle {
    /// The trace: where it agrees with the code, so does this.
    AsTold,
    /// The real code: where it parts from the trace, the answer may be another one.
    AsFound,
}
