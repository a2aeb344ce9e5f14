//! Brokers of your own in the place of the real code: do they follow the rules, on every edge?
//!
//! [`Broker`] is all that has to be written for it, in the words of a trace: no wire format.
//! Everything but the brokers is played by the tool: the network, the controller, the clients.
//! [`check`] takes every step of a scenario on them, each from its state, and compares all that can
//! be seen afterwards. What is delivered is what they sent: each message was compared when it was
//! sent, and the first that is another one ends it all.

mod beside;
mod input;
mod mistake;
mod report;
mod shown;

use std::hash::Hash;
use std::sync::Arc;

use klog_model::protocol::Protocol;
use klog_model::search::{Limits, search};
use klog_model::system::System;
use klog_trace::action::Node;
use klog_trace::trace::Bounds;
use klog_trace::{BrokerView, ClientAnswer, Envelope, Life, Message, Role};
use serde::Serialize;

use crate::lockstep::{Difference, Walked, walk_beside};
use crate::nearest::Nearest;
use crate::replay::Why;
use beside::{Brokers, Passed};

pub use input::Input;
pub use mistake::{Loss, Mistake};

/// One broker of your own.
///
/// Every step is taken on a clone. `Hash` tells its states apart, so it must take in everything
/// that the broker goes by, and nothing that only counts up.
pub trait Broker: Clone + Hash + Send + Sync {
    /// Fields of [`BrokerView`] that it does not keep, by their paths: `role.known`. They are not
    /// compared, and the result names them.
    const NOT_KEPT: &'static [&'static str] = &[];

    /// Something reaches the broker. What it does because of that goes into `output`, in order.
    /// An input that it does not know must be refused; it is never taken for agreement.
    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported>;

    /// Its complete state. That of a dead one is what the next start would find.
    fn view(&self) -> BrokerView;

    /// What it tells consumers, of a broker that leads. `None`: it cannot say. That is not compared
    /// then, and the result says so.
    fn consumers(&self) -> Option<Consumers> {
        None
    }
}

/// What a leader tells consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Consumers {
    /// Up to where they may read, exclusive.
    pub readable: u8,
    /// The end of the log for one who asks for it, if it tells one (KIP-207).
    pub end: Option<u8>,
}

/// What a broker shows that runs over an empty disk and has heard of no metadata yet: a view to
/// begin with, or to fill up what a broker has nothing to say of.
pub fn new_view(me: Node) -> BrokerView {
    BrokerView {
        life: Life::Up,
        broker_epoch: me,
        role: Role::None,
        partition_epoch: 0,
        log: Vec::new(),
        log_start: 0,
        epochs: Vec::new(),
        hw: 0,
        hw_checkpoint: 0,
        proposed_at: None,
        waiting: Vec::new(),
        diverged: None,
        cut_off: Vec::new(),
        flushing: None,
    }
}

/// The broker does not know such an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotSupported;

/// What a broker does because of an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    from: Node,
    sent: Vec<Envelope>,
    answers: Vec<ClientAnswer>,
}

impl Output {
    fn of(from: Node) -> Self {
        Self { from, sent: Vec::new(), answers: Vec::new() }
    }

    /// Sends a message to a broker, or to the controller, which is 0.
    pub fn send(&mut self, to: Node, message: Message) {
        self.sent.push(Envelope { from: self.from, to, message: message.into() });
    }

    /// Tells the client what became of the value that it produced.
    pub fn answer(&mut self, answer: ClientAnswer) {
        self.answers.push(answer);
    }
}

/// What came of a scenario.
#[derive(Debug)]
pub struct Checked {
    /// How the walk over the steps of the model went.
    pub walked: Walked,
    /// How many steps there are.
    pub total: u64,
    /// What is not kept ([`Broker::NOT_KEPT`]), each with how often it would have differed.
    pub not_kept: Vec<(&'static str, u64)>,
    /// How often a leader could not say what it tells consumers.
    pub consumers_unknown: u64,
    /// What there is to say of the first difference, if there is one.
    pub found: Option<Found>,
}

/// What there is to say of a difference, beside where it is.
#[derive(Debug)]
pub struct Found {
    /// What the model could have done there.
    pub nearest: Option<Nearest>,
    /// The known mistake that comes to the same.
    pub mistake: Option<Mistake>,
}

impl Checked {
    /// Whether every step was taken, whichever way led there, and agrees.
    pub fn agrees(&self) -> bool {
        let Walked { difference, not_supported, edges, .. } = &self.walked;
        difference.is_none() && not_supported.is_empty() && *edges == self.total
    }

    /// The shortest way to a difference, and what differs.
    pub fn difference(&self) -> Option<&Difference> {
        self.walked.difference.as_ref()
    }
}

/// Takes every step within these bounds, on this many threads, with brokers that `make` makes by
/// their numbers: new ones, in their first life, which have not heard of any metadata.
///
/// # Panics
/// If a broker does. The bounds have at least one broker, and a minimum ISR of at least 1.
pub fn check<B: Broker>(bounds: &Bounds, threads: usize, make: impl Fn(Node) -> B) -> Checked {
    let system = Arc::new(System::new(Protocol::klog(), bounds.clone()));
    let figures = search(&system, None, &Limits { threads, ..Limits::default() }).figures;
    let new = Brokers::new(bounds.brokers, make);
    let mut all = Passed::default();
    let (mut walked, way) = match new.started(&system) {
        Ok(brokers) => walk_beside(&system, brokers, threads, |passed| all.add(passed)),
        // They differ before the first step.
        Err(_) => (Walked::default(), Some(Vec::new())),
    };
    let found = way.map(|way| {
        let (difference, nearest) = new.tell(&system, &way);
        walked.difference = Some(difference);
        let mistake = mistake::find(&new, bounds, &way, threads);
        // Who acts on an old message does what any rules allow that keep it in flight.
        let shows = matches!(walked.difference, Some(Difference { ref failure, .. })
            if matches!(failure.why, Why::Differs(_)));
        Found { nearest, mistake: mistake.filter(|mistake| mistake.everywhere || shows) }
    });
    let times = |field: &&'static str| (*field, all.fields.get(field).copied().unwrap_or(0));
    let not_kept = B::NOT_KEPT.iter().map(times).collect();
    let (total, consumers_unknown) = (figures.actions.iter().sum(), all.consumers);
    Checked { walked, total, not_kept, consumers_unknown, found }
}
