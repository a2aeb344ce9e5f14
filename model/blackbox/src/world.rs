//! The brokers, the network, the controller, the producer and the failures.
//!
//! A *link* is the queue of inputs from one node to a broker. The controller is node 0, and its
//! links hold metadata. When a connection breaks, each of its two links gets a [`BREAK`]. What lies
//! before that may still arrive, until the receiver notices the break. What a broker sends before
//! it has noticed is lost.

mod clock;
mod enabled;
mod members;
mod pieces;
mod step;

use klog_trace::action::Node;
use klog_trace::searched::{Cluster, MOST_BROKERS, Metadata, Size, View};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::history::History;
use crate::oracle::{Broker, Effect, Halted, LARGEST_MAX, Oracle};
use crate::reach::{MOST_NAMES, Reach};
pub use clock::Clock;
use pieces::Event;

/// The place in a link at which its connection has broken.
pub const BREAK: u32 = u32::MAX;

const EMPTY: u32 = 0;

/// The most messages that a link holds while the search chooses what to delay.
pub const LINK_CAPACITY: usize = 32;

/// The most that it holds in a fair run. Any more are a flood.
pub const FLOOD: usize = 250;

/// The controller's state. Bit 0 of `isr` stands for broker 1. Without a controller it is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Image {
    pub leader: Node,
    pub epoch: u8,
    pub isr: u8,
    pub version: u8,
}

/// A state of the cluster, in the numbers of its [`Oracle`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub brokers: [u32; MOST_BROKERS],
    /// By the receiver's index, and then by the sender.
    pub links: [[u32; MOST_BROKERS + 1]; MOST_BROKERS],
    pub image: Image,
    /// One bit for each ISR that is on its way to the controller. A proposal on an older version
    /// would be refused, so it is dropped at once.
    pub proposals: u32,
    pub history: u32,
    /// How much of each budget is spent.
    pub records: u8,
    pub failures: u8,
    pub timers: u16,
    pub reads: u8,
    /// Four bits for each of the operator's actions.
    pub actions: u32,
    pub clock: u32,
    /// The broker that is about to crash, with the writes of a step that it completes.
    pub doom: Option<(Node, u8)>,
    /// One bit for each broker that stays down.
    pub down: u8,
}

impl State {
    /// How often an operator has taken this action.
    pub fn times(&self, action: u8) -> u8 {
        (self.actions >> (4 * action)) as u8 & LARGEST_MAX
    }

    fn all_actions(&self) -> u8 {
        (0..MOST_NAMES as u8).map(|action| self.times(action)).sum()
    }

    pub fn is_up(&self, broker: Node) -> bool {
        self.down & bit(broker) == 0
    }

    pub fn link(&self, from: Node, to: Node) -> u32 {
        self.links[usize::from(to) - 1][usize::from(from)]
    }

    fn link_mut(&mut self, from: Node, to: Node) -> &mut u32 {
        &mut self.links[usize::from(to) - 1][usize::from(from)]
    }
}

/// Why a step cannot be taken.
pub enum Refusal {
    Halted,
    /// A link would hold too much, or the versions of the metadata are used up.
    Overflow,
}

impl From<Halted> for Refusal {
    fn from(_: Halted) -> Self {
        Self::Halted
    }
}

pub type Stepped = Result<(), Refusal>;

/// Takes steps for one thread, and remembers the pieces that they are made of.
pub struct World<'a> {
    pub oracle: &'a Oracle,
    pub size: Size,
    /// In the *kind world*, a broker gets only the newest metadata, and both ends of a link notice
    /// a break at once.
    pub is_kind: bool,
    /// How often a timer may have to fire before anything shows.
    pub ticks: u16,
    /// A world that takes only a few steps builds no table of effects.
    pub is_brief: bool,
    /// If this is set, it collects each question that a step asks, with its answer.
    pub transcript: Option<Vec<(u32, u32, Effect)>>,
    /// The most messages that a link holds.
    pub capacity: usize,
    /// What has happened in the steps so far.
    pub reach: Reach,
    pub steps: u64,
    /// How many writes the last input has led to.
    pub writes: u32,
    /// Each known input with its effect, ascending, by the number of the broker's state.
    effects: Vec<SmallVec<(u32, Effect), 4>>,
    /// A queue with an input added.
    added: FxHashMap<(u32, u32), u32>,
    /// A queue without the inputs from one place to another.
    removed: FxHashMap<(u32, u8, u8), u32>,
    inputs: FxHashMap<Event, u32>,
    /// A history after an effect.
    continued: FxHashMap<(u32, Effect), u32>,
}

pub fn bit(broker: Node) -> u8 {
    1 << (broker - 1)
}

impl Image {
    pub fn has(self, broker: Node) -> bool {
        self.isr & bit(broker) != 0
    }

    fn metadata(self) -> Metadata {
        let Self { leader, epoch, version, .. } = self;
        let isr = (1..=MOST_BROKERS as Node).filter(|broker| self.has(*broker)).collect();
        Metadata { leader, epoch, isr, version }
    }

    fn electing(self, leader: Option<Node>) -> Self {
        leader.map_or(self, |leader| Self { leader, epoch: self.epoch + 1, ..self })
    }

    /// The ISR never becomes empty.
    fn without(self, broker: Node) -> Self {
        if self.isr == bit(broker) { self } else { Self { isr: self.isr & !bit(broker), ..self } }
    }
}

impl<'a> World<'a> {
    pub fn new(oracle: &'a Oracle, size: Size, is_kind: bool) -> Self {
        Self {
            oracle,
            size,
            is_kind,
            ticks: 1,
            is_brief: false,
            transcript: None,
            capacity: LINK_CAPACITY,
            reach: Reach::default(),
            steps: 0,
            writes: 0,
            effects: Vec::new(),
            added: FxHashMap::default(),
            removed: FxHashMap::default(),
            inputs: FxHashMap::default(),
            continued: FxHashMap::default(),
        }
    }

    pub fn ids(&self) -> std::ops::Range<Node> {
        1..self.size.brokers + 1
    }

    pub fn broker(&self, state: &State, id: Node) -> &'a Broker {
        &self.oracle.brokers.get(state.brokers[usize::from(id) - 1]).value
    }

    pub fn view(&self, state: &State, id: Node) -> &'a View {
        &self.broker(state, id).view
    }

    pub fn queue(&self, number: u32) -> &'a [u32] {
        if number == EMPTY { &[] } else { &self.oracle.queues.get(number).value }
    }

    pub fn history(&self, state: &State) -> &'a History {
        &self.oracle.histories.get(state.history).value
    }

    /// Whether the broker leads the newest epoch.
    pub fn is_leader(&self, state: &State, id: Node) -> bool {
        let Some(epoch) = self.view(state, id).leads else { return false };
        if self.oracle.wants.controller {
            (id, epoch) == (state.image.leader, state.image.epoch.into())
        } else {
            epoch == self.history(state).newest_epoch()
        }
    }

    pub fn leader(&self, state: &State) -> Option<Node> {
        self.ids().find(|id| self.is_leader(state, *id) && state.is_up(*id))
    }

    /// Takes steps that do not count as reached.
    pub fn aside<T>(&mut self, steps: impl FnOnce(&mut Self) -> T) -> T {
        let reach = self.reach;
        let result = steps(self);
        self.reach = reach;
        result
    }

    pub fn cluster(&self, state: &State) -> Cluster {
        Cluster {
            brokers: self.ids().map(|id| self.view(state, id).clone()).collect(),
            controller: self.oracle.wants.controller.then(|| state.image.metadata()),
        }
    }

    /// Broker 1 leads, and all are in the ISR, but none has the metadata yet.
    pub fn start(&mut self) -> Result<State, Refusal> {
        let mut state = State::default();
        for id in self.ids() {
            state.brokers[usize::from(id) - 1] = self.oracle.unborn(id);
        }
        for id in self.ids() {
            self.raise(&mut state, id, Event::Start)?;
        }

        if self.oracle.wants.controller {
            let isr = self.ids().map(bit).sum();
            self.publish(&mut state, Image { leader: 1, isr, ..Image::default() })?;
        }
        Ok(state)
    }
}
