//! A state as a vector with one value for each of its *parts*, and the dispatch of operations.
//!
//! The parts are the controller with the budgets of failures, each broker, groups of the network's
//! queues, and the *history* with the ghost variables. Each part is one level of the decision
//! diagrams, and its values are interned numbers. An operation returns its part's new value and the
//! operations that follow, or nothing if the step is not enabled.

use std::hash::Hash;
use std::ops::RangeInclusive;

use indexmap::IndexSet;
use klog_model::node::NodeState;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::{BrokerView, ControllerView};
use levelwise::Bound;
use levelwise::system::{Actors, Effect, Stimulus, System as _};
use rustc_hash::FxBuildHasher;

use super::broker::{self, AtBroker};
use super::controller::{AtController, Control};
use super::history::{AtHistory, History};
use super::queue::{AtQueue, Line, Queue};
use super::views::{Ghosts, Sightings};
use crate::Limits;
use crate::diagram::{Branch, Call, Forest, Level, Operations, Value};
use crate::system::network::QueueItem;
use crate::system::state::{State, StateExt as _};
use crate::system::{LocalEvent, Partition, Renaming, System};

/// With symmetry reduction, the controller's partition epoch is always this. Counting back from it
/// needs no minimum over all parts.
pub const NOW: u8 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Controller,
    Queue(Line),
    History,
    Broker(Node),
}

/// An operation, with the part that it reads and writes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Op {
    Controller(AtController),
    Queue(Line, AtQueue),
    History(AtHistory),
    Broker(Node, AtBroker),
}

/// A part's new value, and the operations that follow.
pub type Next = (Value, Vec<Op>);
pub type Effects = Vec<Effect<QueueItem, LocalEvent>>;
/// The number that the system has for a state of one node.
pub type Local = u32;
/// The number that the system has for a queued item.
pub type Item = u32;

/// Numbers values in the order in which they first occur.
pub struct Table<T>(IndexSet<T, FxBuildHasher>);

impl<T: Clone + Eq + Hash> Table<T> {
    fn new() -> Self {
        Self(IndexSet::default())
    }

    pub fn number(&mut self, value: T) -> u32 {
        self.0.insert_full(value).0 as u32
    }

    pub fn get(&self, number: u32) -> &T {
        &self.0[number as usize]
    }
}

/// The parts of one system's states, and the values that they have had.
pub struct Parts<'a> {
    pub space: &'a Actors<Partition>,
    pub partition: &'a Partition,
    /// The part of each level.
    pub order: Vec<Part>,
    ops: Table<Op>,
    pub controls: Table<Control>,
    pub queues: Table<Queue>,
    pub histories: Table<History>,
    /// For each node, its states by their numbers.
    locals: Vec<Vec<&'a NodeState>>,
    /// For each level, the rank of each value. Values of a lower rank are explored first.
    ranks: Vec<Vec<u32>>,
    /// A row without messages, whose brokers have done nothing.
    pub blank: Vec<u32>,
    start: State<'a>,
    pub sightings: Sightings,
    /// The ghost states from which a record can be lost without a further failure. If they are set,
    /// a run that has no failure left is followed only while it has one of them.
    pub doomed: Option<Ghosts>,
    limits: &'a Limits,
    /// The memory that the search may take.
    pub memory: u64,
    /// The limit that was reached.
    pub bound: Option<Bound>,
}

impl<'a> Parts<'a> {
    /// Chooses the order of the parts, from the top level down.
    pub fn new(system: &'a System, limits: &'a Limits) -> Self {
        let space = system.space();
        let partition = space.system();
        let start = system.initial();
        let brokers = || 1..=system.bounds.brokers;

        // A step that stays low is cheap. Of twenty orders, this one needed the fewest operations.
        let mut order = vec![Part::Controller];
        order.extend(brokers().map(|n| Part::Queue(Line::Proposals(n))));
        order.extend(brokers().map(|n| Part::Queue(Line::Records(n))));
        order.extend(brokers().map(Part::Broker));
        order.push(Part::History);
        order.extend(brokers().map(|n| Part::Queue(Line::FetchesTo(n))));

        let mut parts = Self {
            space,
            partition,
            ranks: vec![Vec::new(); order.len()],
            order,
            ops: Table::new(),
            controls: Table::new(),
            queues: Table::new(),
            histories: Table::new(),
            locals: vec![Vec::new(); partition.actors()],
            // In a row, the nodes, the ghost state and the budgets precede the messages.
            blank: start.row()[..=partition.actors() + partition.words()].to_vec(),
            start,
            sightings: Sightings::default(),
            limits,
            memory: limits.memory.unwrap_or(u64::MAX).min(Forest::MAX_BYTES),
            doomed: None,
            bound: None,
        };
        for n in brokers() {
            parts.blank[usize::from(n)] = parts.number_broker(n, BrokerView::new(0));
        }
        parts
    }

    /// The vector of a state. Different states have different vectors.
    pub fn split(&mut self, state: &State<'_>) -> Vec<Value> {
        // With symmetry reduction, shift all partition epochs so that the controller's is `NOW`.
        let renaming = self.counting_back_from(state.controller());
        let is_renamed = self.partition.up_to_symmetry;
        let canonical_number = |parts: &mut Self, n: Node| {
            let local = state.local(n.into());
            parts.number(n, if is_renamed { renaming.node(n, local) } else { local.clone() })
        };

        let mut vector = Vec::new();
        for (level, part) in self.order.clone().into_iter().enumerate() {
            let value = match part {
                Part::Controller => {
                    let controller = canonical_number(self, CONTROLLER);
                    self.controls.number(Control::of(state, controller, self.brokers()))
                }
                Part::Queue(line) => self.queue_in(state, line, renaming),
                Part::History => self.history_in(state),
                Part::Broker(n) => canonical_number(self, n),
            };
            self.note_rank(level, value);
            vector.push(value);
        }
        vector
    }

    /// The renaming that gives this controller the partition epoch [`NOW`].
    pub fn counting_back_from(&self, controller: &ControllerView) -> Renaming {
        let oldest = controller.image.partition_epoch;
        if !self.partition.up_to_symmetry || oldest == NOW {
            return Renaming::default();
        }
        Renaming { oldest, base: NOW, ..Renaming::default() }
    }

    pub fn brokers(&self) -> RangeInclusive<Node> {
        1..=self.partition.bounds.brokers
    }

    pub fn level(&self, part: Part) -> Level {
        self.order.iter().position(|known| *known == part).expect("every part has a level")
    }

    /// Numbers the operations, and pairs each with its level.
    pub fn calls(&mut self, ops: Vec<Op>) -> Vec<Call> {
        let call = |op: Op| Call { level: self.level(op.part()), operation: self.ops.number(op) };
        ops.into_iter().map(call).collect()
    }

    // ---- Nodes and messages ----

    /// Interns a node's state, and returns its number.
    pub fn number(&mut self, n: Node, local: NodeState) -> Local {
        let actor = usize::from(n);
        let number = self.space.intern_local(actor, local);

        // Extend `locals` with every state that the system has interned since.
        for unknown in self.locals[actor].len() as Local..=number {
            let local = self.state_with(&[(n, unknown)]).local(actor);
            self.locals[actor].push(local);
        }
        number
    }

    pub fn number_broker(&mut self, n: Node, broker: BrokerView) -> Local {
        self.number(n, NodeState::Broker(broker))
    }

    pub fn local(&self, n: Node, number: Local) -> &'a NodeState {
        self.locals[usize::from(n)][number as usize]
    }

    pub fn broker(&self, n: Node, number: Local) -> &'a BrokerView {
        self.local(n, number).broker().expect("it is a broker")
    }

    pub fn controller(&self, number: Local) -> &'a ControllerView {
        self.local(CONTROLLER, number).controller().expect("it is the controller")
    }

    /// The first state of the controller, after a change.
    pub fn controller_with(&mut self, change: impl FnOnce(&mut ControllerView)) -> Local {
        let mut controller = self.start.controller().clone();
        change(&mut controller);
        self.number(CONTROLLER, NodeState::Controller(controller))
    }

    pub fn item(&self, item: Item) -> &'a QueueItem {
        self.start.message_of(item)
    }

    /// A state with these nodes, for the functions of the system that read only them.
    pub fn state_with(&self, nodes: &[(Node, Local)]) -> State<'a> {
        self.overlay(&self.blank, nodes)
    }

    /// The state of a row, with these nodes replaced.
    pub fn overlay(&self, row: &[u32], nodes: &[(Node, Local)]) -> State<'a> {
        let mut row = row.to_vec();
        for &(n, local) in nodes {
            row[usize::from(n)] = local;
        }
        self.space.state(&row)
    }

    /// Runs a node's actor, and returns the node's new state and the effects.
    pub fn react(&mut self, n: Node, old: Local, to: Stimulus<'_, Partition>) -> (Local, Effects) {
        let before = self.local(n, old);
        let mut effects = Vec::new();
        let new = match self.partition.react(n.into(), before, to, &mut effects).local {
            Some(after) if after != *before => self.number(n, after),
            _ => old,
        };
        (new, effects)
    }

    /// Computes the rank of a value, unless it is stored already. A stored 0 counts as unknown.
    fn note_rank(&mut self, level: Level, value: Value) {
        let index = value as usize;
        if self.ranks[level].get(index).is_some_and(|rank| *rank > 0) {
            return;
        }

        let rank = match self.order[level] {
            Part::Controller => self.rank_of_control(value),
            Part::Queue(_) => self.rank_of_queue(value),
            Part::History => self.rank_of_history(value),
            Part::Broker(n) => broker::rank(self.broker(n, value)),
        };

        let ranks = &mut self.ranks[level];
        ranks.resize(ranks.len().max(index + 1), 0);
        ranks[index] = rank;
    }

    /// A generous estimate, since the values own memory too.
    fn bytes(&self) -> u64 {
        let locals: usize = self.locals.iter().map(Vec::len).sum();
        let others = self.ops.0.len() + self.queues.0.len() + self.histories.0.len();
        (locals * 512 + others * 128) as u64
    }
}

impl Op {
    fn part(&self) -> Part {
        match *self {
            Self::Controller(_) => Part::Controller,
            Self::Queue(line, _) => Part::Queue(line),
            Self::History(_) => Part::History,
            Self::Broker(n, _) => Part::Broker(n),
        }
    }
}

impl Operations for Parts<'_> {
    fn starts(&mut self) -> Vec<Call> {
        let start = |part: &Part| match *part {
            Part::Controller => Op::Controller(AtController::Start),
            Part::Queue(line) => Op::Queue(line, AtQueue::Start),
            Part::History => Op::History(AtHistory::Start),
            Part::Broker(n) => Op::Broker(n, AtBroker::Start),
        };
        self.calls(self.order.iter().map(start).collect())
    }

    fn apply(&mut self, operation: u32, value: Value) -> Vec<Branch> {
        let op = self.ops.get(operation).clone();
        let level = self.level(op.part());
        let results = match op {
            Op::Controller(op) => self.at_controller(value, op),
            Op::Queue(line, op) => self.at_queue(line, value, op),
            Op::History(op) => self.at_history(value, op),
            Op::Broker(n, op) => self.at_broker(n, value, op),
        };
        let branch = |(value, ops): Next| {
            self.note_rank(level, value);
            Branch { value, calls: self.calls(ops) }
        };
        results.into_iter().map(branch).collect()
    }

    fn rank(&self, level: Level, value: Value) -> u32 {
        self.ranks[level][value as usize]
    }

    fn must_stop(&mut self, bytes: u64) -> bool {
        let is_full = bytes + self.bytes() > self.memory;
        self.bound = self.bound.or(self.limits.reached()).or(is_full.then_some(Bound::Memory));
        self.bound.is_some()
    }
}
