//! Maps the real numbers in one event to the model's small numbers and back. The map is a *window*.
//!
//! The model only compares and increments offsets and epochs. So each number becomes its rank among
//! the numbers of its kind, and the records between two neighbouring offsets become one record.
//!
//! Converting a new number adds it to the window, which changes the ranks of others.
//! [`Window::settle`] therefore repeats a conversion until it adds nothing.

use std::collections::{BTreeMap, BTreeSet};

use klog::controller::Reassignment;
use klog::replica::Grounds;
use klog::replica::io::{
    AlterPartitionRequest, BrokerImage, BrokerState, Checks, MetadataImage, PartitionImage,
};
use klog::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use klog_model::node::{Event, NodeActor, Outbox, node};
use klog_model::rules::Rules;
use klog_trace::action::Node;
use klog_trace::assignment::Assignment;
use klog_trace::bounds::{Bounds, Clock};
use klog_trace::message::Member;
use klog_trace::view::{self, Session};
use klog_trace::{EpochStart, Image, Message, checks};
use stateright::actor::Command;

/// The largest cluster that can be validated. With more brokers, one event could involve more than
/// 255 distinct offsets or epochs, and the model stores each in a byte.
pub const MAX_BROKERS: usize = 50;

/// The model sees a min ISR below this value unchanged, and any other as this value plus its rank.
const LARGE_MIN_ISR: u8 = MAX_BROKERS as u8 + 2;

/// The model sees a broker that has never registered as fenced in broker epoch 0.
const UNREGISTERED: BrokerImage = BrokerImage { epoch: BrokerEpoch(0), state: BrokerState::Fenced };

/// The real values of one kind, such as offsets, in ascending order. The model sees each value as
/// its index in this list.
pub struct Scale<T>(Vec<T>);

impl<T: Copy + Ord> Scale<T> {
    fn of(numbers: impl IntoIterator<Item = T>) -> Self {
        let mut values = Vec::with_capacity(16);
        values.extend(numbers);
        Self(values)
    }

    /// Returns the model's number for a real value, which is added to the scale if it is new.
    pub fn small(&mut self, real: T) -> u8 {
        let rank = self.0.iter().position(|other| *other >= real).unwrap_or(self.0.len());
        if self.0.get(rank) != Some(&real) {
            self.0.insert(rank, real);
        }
        rank as u8
    }

    /// Returns the real value that the model's number stands for.
    pub fn real(&self, small: u8) -> T {
        self.0[usize::from(small)]
    }

    pub fn all(&self) -> &[T] {
        &self.0
    }
}

/// A broker's sort key. The brokers in [`Window::first`] come first, and the others follow by id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct BrokerKey {
    /// The broker's position in `first`, or `u8::MAX` if it is not listed there.
    position: u8,
    id: BrokerId,
}

/// A scale for each kind of number.
pub struct Window {
    pub offsets: Scale<Offset>,
    pub epochs: Scale<Epoch>,
    pub partition_epochs: Scale<PartitionEpoch>,
    pub broker_epochs: Scale<BrokerEpoch>,
    brokers: Scale<BrokerKey>,
    /// The brokers that get the lowest ids in the model, in this order. The model lists a
    /// reassignment's target replicas by ascending id, so the ids must follow the target's order.
    pub first: Vec<BrokerId>,
    /// The min ISR values that exceed any possible number of brokers. Smaller values reach the
    /// model unchanged, because the model compares them with numbers of brokers.
    large_min_isrs: Scale<u32>,
}

impl Window {
    pub fn new() -> Self {
        // Offset 0, partition epoch 0 and broker epoch 0 have special meanings. Include them from
        // the start, so that the model sees them as 0 too.
        Self {
            offsets: Scale::of([Offset(0)]),
            epochs: Scale::of([]),
            partition_epochs: Scale::of([PartitionEpoch(0)]),
            broker_epochs: Scale::of([UNREGISTERED.epoch]),
            brokers: Scale::of([]),
            first: Vec::new(),
            large_min_isrs: Scale(Vec::new()),
        }
    }

    /// Runs `convert` on a new window. Returns the window, which now maps every number that
    /// `convert` used, and the result of `convert`.
    pub fn around<T>(convert: impl Fn(&mut Self) -> T) -> (Self, T) {
        let mut window = Self::new();
        let converted = window.settle(convert);
        (window, converted)
    }

    /// Repeats `convert` until it adds no number to the window, and returns its last result. Adding
    /// a number changes the ranks of all higher numbers, which invalidates earlier results.
    pub fn settle<T>(&mut self, convert: impl Fn(&mut Self) -> T) -> T {
        loop {
            let size_before = self.size();
            let converted = convert(self);
            if self.size() == size_before {
                return converted;
            }
        }
    }

    /// Counts the numbers of all kinds.
    fn size(&self) -> usize {
        self.offsets.all().len()
            + self.epochs.all().len()
            + self.partition_epochs.all().len()
            + self.broker_epochs.all().len()
            + self.brokers.all().len()
            + self.large_min_isrs.all().len()
    }

    /// The model's actor under the correct rules. Time does not pass between its steps.
    pub fn actor(&self) -> NodeActor {
        let brokers = self.brokers.all().len() as Node;
        NodeActor::new(
            Rules::correct(),
            &Bounds { brokers, clock: Clock::Exact, ..Bounds::NOTHING },
        )
    }

    // ---- To the model ----

    /// Returns the model's node for a broker. Brokers count from 1, as node 0 is the controller.
    pub fn node(&mut self, broker: BrokerId) -> Node {
        let position = match self.first.iter().position(|id| *id == broker) {
            Some(position) => position as u8,
            None => u8::MAX,
        };
        self.brokers.small(BrokerKey { position, id: broker }) + 1
    }

    /// Converts brokers to the model's nodes, in ascending order.
    pub fn nodes(&mut self, brokers: &BTreeSet<BrokerId>) -> Vec<Node> {
        let mut nodes: Vec<_> = brokers.iter().map(|id| self.node(*id)).collect();
        nodes.sort_unstable();
        nodes
    }

    pub fn min_isr(&mut self, real: u32) -> u8 {
        if real < LARGE_MIN_ISR.into() {
            real as u8
        } else {
            LARGE_MIN_ISR + self.large_min_isrs.small(real)
        }
    }

    /// Converts a pair of an epoch and an offset, such as an entry of the epoch cache.
    pub fn entry(&mut self, (epoch, offset): (Epoch, Offset)) -> EpochStart {
        EpochStart { epoch: self.epochs.small(epoch), offset: self.offsets.small(offset) }
    }

    pub fn members(&mut self, isr: &[(BrokerId, Option<BrokerEpoch>)]) -> Vec<Member> {
        let member = |&(id, epoch): &(_, Option<_>)| {
            (self.node(id), epoch.map(|epoch| self.broker_epochs.small(epoch)))
        };
        isr.iter().map(member).collect()
    }

    /// Returns the model's registration state for each broker in the window.
    pub fn registry(&mut self, real: &BTreeMap<BrokerId, BrokerImage>) -> Vec<view::BrokerState> {
        for id in real.keys() {
            self.node(*id);
        }

        let state = |key: &BrokerKey| {
            let image = real.get(&key.id).unwrap_or(&UNREGISTERED);
            let state = match image.state {
                BrokerState::Active => Session::Active,
                BrokerState::Fenced => Session::Fenced,
                BrokerState::ShuttingDown => Session::ShuttingDown,
            };
            view::BrokerState { epoch: self.broker_epochs.small(image.epoch), state }
        };
        self.brokers.all().iter().map(state).collect()
    }

    pub fn image(&mut self, image: &MetadataImage, in_progress: &Reassignment) -> Image {
        let partition = &image.partition;
        let assignment = Assignment {
            replicas: partition.replicas.iter().map(|id| self.node(*id)).collect(),
            adding: self.nodes(&in_progress.adding),
            removing: self.nodes(&in_progress.removing),
        };
        let brokers = self.registry(&image.brokers);

        let mut small = Image::new(assignment, self.min_isr(partition.min_isr), brokers);
        small.leader = partition.leader.map(|id| self.node(id));
        small.leader_epoch = self.epochs.small(partition.leader_epoch);
        small.partition_epoch = self.partition_epochs.small(partition.partition_epoch);
        small.isr = self.nodes(&partition.isr);
        small.elr = self.nodes(&partition.elr);
        small.last_leader = partition.last_leader.map(|id| self.node(id));
        small
    }

    pub fn proposal(&mut self, request: &AlterPartitionRequest) -> Message {
        Message::AlterPartition {
            broker_epoch: self.broker_epochs.small(request.broker_epoch),
            leader_epoch: self.epochs.small(request.leader_epoch),
            partition_epoch: self.partition_epochs.small(request.partition_epoch),
            isr: self.members(&request.isr),
        }
    }

    pub fn checks(&mut self, real: Checks) -> checks::Checks {
        let mut small = checks::Checks::default();
        small.defends_from = real.defends_from.map(|epoch| self.epochs.small(epoch));
        small.deletable = real.deletable.map(|offset| self.offsets.small(offset));
        small.had_records = real.had_records;
        small
    }

    /// Returns `None` for grounds that the model does not have.
    pub fn grounds(&mut self, real: Grounds) -> Option<checks::Grounds> {
        Some(match real {
            Grounds::Committed { epoch, hw } => checks::Grounds::Committed(self.entry((epoch, hw))),
            Grounds::LogStart(start) => checks::Grounds::LogStart(self.offsets.small(start)),
            Grounds::EmptyLog => checks::Grounds::EmptyLog,
            Grounds::NewerEpoch(_) => return None,
        })
    }

    // ---- From the model ----

    pub fn real_grounds(&self, small: checks::Grounds) -> Grounds {
        match small {
            checks::Grounds::Committed(record) => {
                let (epoch, hw) = self.real_entry(record);
                Grounds::Committed { epoch, hw }
            }
            checks::Grounds::LogStart(start) => Grounds::LogStart(self.offsets.real(start)),
            checks::Grounds::EmptyLog => Grounds::EmptyLog,
        }
    }

    pub fn broker(&self, node: Node) -> BrokerId {
        self.brokers.real(node - 1).id
    }

    pub fn real_brokers(&self, nodes: &[Node]) -> BTreeSet<BrokerId> {
        nodes.iter().map(|node| self.broker(*node)).collect()
    }

    pub fn real_min_isr(&self, small: u8) -> u32 {
        match small.checked_sub(LARGE_MIN_ISR) {
            Some(rank) => self.large_min_isrs.real(rank),
            None => small.into(),
        }
    }

    pub fn real_entry(&self, entry: EpochStart) -> (Epoch, Offset) {
        (self.epochs.real(entry.epoch), self.offsets.real(entry.offset))
    }

    pub fn real_members(&self, isr: &[Member]) -> Vec<(BrokerId, Option<BrokerEpoch>)> {
        let member = |&(node, epoch): &Member| {
            (self.broker(node), epoch.map(|epoch| self.broker_epochs.real(epoch)))
        };
        isr.iter().map(member).collect()
    }

    /// Converts the model's registrations back, and omits the brokers that have never registered.
    pub fn real_registry(
        &self,
        known: &[view::BrokerState],
    ) -> impl Iterator<Item = (BrokerId, BrokerImage)> + Clone {
        let image = |small: &view::BrokerState| {
            let state = match small.state {
                Session::Active => BrokerState::Active,
                Session::Fenced => BrokerState::Fenced,
                Session::ShuttingDown => BrokerState::ShuttingDown,
            };
            BrokerImage { epoch: self.broker_epochs.real(small.epoch), state }
        };
        let ids = self.brokers.all().iter().map(|key| key.id);
        ids.zip(known.iter().map(image)).filter(|(_, image)| *image != UNREGISTERED)
    }

    pub fn real_reassignment(&self, image: &Image) -> Reassignment {
        let Assignment { adding, removing, .. } = image.assigned();
        Reassignment { adding: self.real_brokers(&adding), removing: self.real_brokers(&removing) }
    }

    pub fn real_image(&self, image: &Image) -> MetadataImage {
        let partition = PartitionImage {
            leader: image.leader.map(|node| self.broker(node)),
            leader_epoch: self.epochs.real(image.leader_epoch),
            partition_epoch: self.partition_epochs.real(image.partition_epoch),
            replicas: image.assigned().replicas.iter().map(|node| self.broker(*node)).collect(),
            isr: self.real_brokers(&image.isr),
            elr: self.real_brokers(&image.elr),
            last_leader: image.last_leader.map(|node| self.broker(node)),
            min_isr: self.real_min_isr(image.min_isr),
        };
        MetadataImage { partition, brokers: self.real_registry(&image.brokers).collect() }
    }
}

/// What an actor has sent, and to whom.
pub fn sent(outbox: Outbox) -> impl Iterator<Item = (Node, Event)> {
    outbox.into_iter().filter_map(|command| match command {
        Command::Send(to, event) => Some((node(to), event)),
        _ => None,
    })
}

pub fn error_code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("the model has Kafka's codes")
}
