//! A replica in Rust.

use std::fmt::Debug;
use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use klog_trace::action::Node;
use klog_trace::searched::{self, Wants};
use levelwise::fingerprint::of_value;
use levelwise::panic_message;
use rustc_hash::FxHashMap;
use serde::Serialize;
use serde_json::Value;

use crate::program::{
    Answer, Halt, Input, KeyOrder, Letter, Print, Program, Proposal, Subject, Trouble, UNBORN,
};

/// One broker, as a deterministic state machine. Each step is taken on a clone. Equal hashes mean
/// equal brokers, so hash every field that affects behaviour.
///
/// `N` is the type of its epochs and offsets, such as `u64`.
pub trait Replica<N = u8>: Clone + Hash + Send + 'static {
    /// What brokers send to each other. A trace shows it as `Debug` does.
    type Message: Clone + Hash + Debug + Send + 'static;

    /// Takes one step. A panic is a finding.
    fn take(&mut self, input: Input<Self::Message>, output: &mut Output<Self::Message, N>);

    /// What the broker shows of itself.
    fn view(&self) -> View<N>;

    /// The epoch of each entry of its log. With these, two entries without a record can differ.
    fn epochs(&self) -> Vec<N> {
        Vec::new()
    }

    /// What it asks of the world, beyond a controller, restarts and cut links.
    fn wants(&self) -> Wants {
        Wants::default()
    }
}

/// What a broker shows of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct View<N = u8> {
    /// The record at each offset of its log. An entry that is no record is 0.
    pub log: Vec<u8>,
    /// How many of those entries it holds to be committed.
    pub hw: N,
    /// The epoch in which it believes that it leads.
    pub leads: Option<N>,
}

/// What a broker does in a step, apart from changing its state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Output<M, N = u8> {
    /// Its messages.
    pub send: Vec<Letter<M>>,
    /// Its acknowledgements to the producer.
    pub ack: Vec<Ack<N>>,
    /// The ISR that it asks the controller for.
    pub propose: Option<Proposal>,
}

/// An acknowledgement to the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Ack<N = u8> {
    /// The record, counted from 1.
    pub record: u8,
    /// Its offset, counted from 0.
    pub offset: N,
}

impl<M, N> Default for Output<M, N> {
    fn default() -> Self {
        Self { send: Vec::new(), ack: Vec::new(), propose: None }
    }
}

impl Subject {
    /// A replica in Rust. `new` creates the broker with a given id.
    pub fn of<R: Replica<N>, N: Into<u64> + 'static>(
        new: impl Fn(Node) -> R + Send + Sync + 'static,
    ) -> Self {
        let new: Arc<dyn Fn(Node) -> R + Send + Sync> = Arc::new(new);
        let start = move |_, _| -> Result<Box<dyn Program>, Halt> {
            Ok(Box::new(Clones { new: new.clone(), states: Kept::new(), bodies: Kept::new() }))
        };
        Self { start: Arc::new(start), key_order: KeyOrder::Matters }
    }
}

struct Clones<R: Replica<N>, N> {
    new: Arc<dyn Fn(Node) -> R + Send + Sync>,
    states: Kept<R>,
    bodies: Kept<R::Message>,
}

impl<R: Replica<N>, N: Into<u64>> Program for Clones<R, N> {
    fn wants(&self) -> Wants {
        (self.new)(1).wants()
    }

    fn take(&self, broker: Node, state: Print, input: &Input<Print>) -> Result<Answer, Trouble> {
        let mut output = Output::default();
        let step = || {
            let mut replica = match state {
                UNBORN => (self.new)(broker),
                _ => self.states.get(state),
            };
            replica.take(input.with_body(|body| self.bodies.get(*body)), &mut output);
            (replica.view(), replica.epochs(), replica)
        };
        let (View { log, hw, leads }, epochs, replica) = catch_unwind(AssertUnwindSafe(step))
            .map_err(|panic| Trouble::Died(format!("panicked: {}", panic_message(&*panic))))?;

        let epochs = epochs.into_iter().map(N::into).collect();
        let letter = |Letter { to, body }| Letter { to, body: self.bodies.keep(body, 0) };
        let ack = |Ack::<N> { record, offset }| searched::Ack { record, offset: offset.into() };
        Ok(Answer {
            state: self.states.keep(replica, broker),
            is_history: false,
            view: searched::View { log, epochs, hw: hw.into(), leads: leads.map(N::into) },
            send: output.send.into_iter().map(letter).collect(),
            ack: output.ack.into_iter().map(ack).collect(),
            propose: output.propose,
            inputs: 1,
        })
    }

    fn body(&self, body: Print) -> Value {
        format!("{:?}", self.bodies.get(body)).into()
    }

    fn are_shuffled(&self, _: Print, _: Print) -> bool {
        false
    }
}

/// Values by their fingerprints.
struct Kept<T>(Mutex<FxHashMap<Print, T>>);

impl<T: Clone + Hash> Kept<T> {
    fn new() -> Self {
        Self(Mutex::default())
    }

    /// Values of different owners get different fingerprints.
    fn keep(&self, value: T, owner: Node) -> Print {
        let print = of_value(&value, owner.into());
        self.values().entry(print).or_insert(value);
        print
    }

    fn get(&self, print: Print) -> T {
        self.values()[&print].clone()
    }

    /// A panic in the user's `clone` leaves the table whole.
    fn values(&self) -> MutexGuard<'_, FxHashMap<Print, T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
