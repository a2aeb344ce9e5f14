//! The trait of a replica in Rust.

mod subject;

use std::fmt::Debug;
use std::hash::Hash;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use klog_trace::action::Node;
use klog_trace::searched::{Served, Status, Wants};
use serde::Serialize;

use crate::program::{Call, Input, Letter, Proposal};

/// One broker, as a deterministic state machine. It needs `take` and `view`. The other methods are
/// for what it asks for in `wants`, and mean the same as the fields of docs/pipe.md.
///
/// `N` is the type of its epochs and offsets, such as `u64`.
pub trait Replica<N = u8>: Send + 'static {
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

    /// Its snapshot, members, pending work and facts.
    fn status(&self) -> Status {
        Status::default()
    }

    /// Takes a read, which may come more than once.
    fn read(&mut self, _read: u8, _output: &mut Output<Self::Message, N>) {}

    /// Takes one of the operator's actions.
    fn act(&mut self, _name: &str, _peer: Option<Node>, _output: &mut Output<Self::Message, N>) {}

    /// Does the next piece of some pending work.
    fn work(&mut self, _name: &str, _output: &mut Output<Self::Message, N>) {}

    /// For a type that is [rebuilt](crate::Subject::rebuilt): a number that is equal only for
    /// brokers that behave the same from now on.
    fn digest(&self) -> Option<u64> {
        None
    }
}

/// Gives a broker a call, as the search does. With `crash`, it dies after so many writes.
pub fn step<R: Replica<N>, N>(
    replica: &mut R,
    call: Call<R::Message>,
    crash: Option<u8>,
) -> Output<R::Message, N> {
    let mut output = Output { crash, ..Output::default() };
    let ending = catch_unwind(AssertUnwindSafe(|| match call {
        Call::Read { read } => replica.read(read, &mut output),
        Call::Action { name, peer } => replica.act(&name, peer, &mut output),
        Call::Work { name } => replica.work(&name, &mut output),
        Call::Input(input) => replica.take(input, &mut output),
    }));
    match ending {
        Err(panic) if !panic.is::<Crash>() => resume_unwind(panic),
        _ => output,
    }
}

struct Crash;

/// What a broker shows of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct View<N = u8> {
    /// The record at each offset of its log. An entry that is no record is 0.
    pub log: Vec<u8>,
    /// How many entries it holds to be committed, counted from offset 0.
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
    /// The reads that it answers.
    pub served: Vec<Served>,
    /// With a clock: the timers that it sets, or stops with `None`.
    pub set: Vec<(String, Option<RangeInclusive<u32>>)>,
    /// How often it has called [`Self::write`].
    pub writes: u32,
    crash: Option<u8>,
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
        Self {
            send: Vec::new(),
            ack: Vec::new(),
            propose: None,
            served: Vec::new(),
            set: Vec::new(),
            writes: 0,
            crash: None,
        }
    }
}

impl<M, N> Output<M, N> {
    /// Call this before each write to the disk. It does not return if the broker dies here.
    pub fn write(&mut self) {
        if self.crash.is_some_and(|kept| self.writes == u32::from(kept)) {
            resume_unwind(Box::new(Crash));
        }
        self.writes += 1;
    }
}
