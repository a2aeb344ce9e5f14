//! Checks goals on sets of states.
//!
//! A *view* keeps only the fields that some goals read. Billions of states have few views, and the
//! goals are checked on each of those. A test requires the same result as on the whole state.
//!
//! A witness that a step shows has no view, and is noted in [`Sightings`] as the step is computed.

use std::collections::{BTreeMap, BTreeSet};

use klog_model::goal::Goal;
use klog_model::rules::Knowledge;
use klog_model::rules::isr::maximal_isr;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::checks::Dispute;
use klog_trace::property::{Kind, Property};
use klog_trace::view::{FollowerState, Role};
use klog_trace::witness::{Transition, Witness};
use klog_trace::{Action, BrokerView, ClientResponse, ControllerView, Envelope, Ghost};
use levelwise::system::{Effect, System as _};

use super::broker::AtBroker;
use super::controller::AtController;
use super::history::AtHistory;
use super::parts::{Effects, Item, Local, Op, Part, Parts};
use super::queue::AtQueue;
use crate::diagram::{EMPTY, Explorer, Set, Value};
use crate::system::Partition;
use crate::system::enabled::delivery;
use crate::system::state::State;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum View {
    /// The logs, the leader, and what consumers can read.
    Logs,
    /// The members of the ISR and the ELR, with their logs and broker epochs.
    Candidates,
    /// The controller's image, and each leader's maximal ISR.
    Isr,
}

impl View {
    const ALL: [Self; 3] = [Self::Logs, Self::Candidates, Self::Isr];

    /// The view that decides a goal, or `None` if the reaction of one node does.
    pub fn of(goal: Goal) -> Option<Self> {
        match goal {
            Goal::Violate(Property::CandidatesComplete) => Some(Self::Candidates),
            Goal::Violate(Property::IsrSound) | Goal::Witness(Witness::TargetAwaited) => {
                Some(Self::Isr)
            }
            Goal::Witness(Witness::FrozenUnderMinIsr) => None,
            Goal::Witness(witness) if !witness.is_of_state() => None,
            _ => Some(Self::Logs),
        }
    }

    pub fn reads_history(self) -> bool {
        self != Self::Isr
    }

    /// Copies the fields that the view reads from `whole` to `seen`.
    pub fn copy_controller(self, whole: &ControllerView, seen: &mut ControllerView) {
        if self == Self::Logs {
            seen.dispute = whole.dispute.map(|_| Dispute::new(CONTROLLER, 0, None));
        }

        let whole = &whole.image;
        let seen = &mut seen.image;
        match self {
            Self::Logs => {
                seen.leader = whole.leader;
                seen.leader_epoch = whole.leader_epoch;
                seen.assignment.clone_from(&whole.assignment);
                if let (Some(seen), Some(whole)) = (&mut seen.history, whole.history) {
                    seen.deletable = whole.deletable;
                }
            }
            Self::Candidates => {
                seen.isr = [&whole.isr[..], &whole.elr].concat();
                seen.isr.sort_unstable();
                for (seen, whole) in seen.brokers.iter_mut().zip(&whole.brokers) {
                    seen.epoch = whole.epoch;
                }
            }
            Self::Isr => {
                seen.clone_from(whole);
                seen.partition_epoch = 0;
                seen.history = None;
                seen.epoch_starts.clear();
            }
        }
    }

    /// Returns a broker with only the fields that the view reads.
    pub fn of_broker(self, partition: &Partition, whole: &BrokerView) -> BrokerView {
        let mut seen = BrokerView::new(0);
        seen.life = whole.life;
        if self != Self::Isr {
            seen.log.clone_from(&whole.log);
            seen.log_start = whole.log_start;
        }
        match self {
            Self::Logs => {
                seen.hw = whole.hw;
                seen.epochs.clone_from(&whole.epochs);
                seen.objection = whole.objection;
                seen.role = role_for_reads(partition, &whole.role);
                seen.hw_checkpoint = if partition.is_correct { 0 } else { whole.hw_checkpoint };
            }
            Self::Candidates => seen.broker_epoch = whole.broker_epoch,
            Self::Isr => seen.role = with_maximal_isr(&whole.role),
        }
        seen
    }

    /// Returns the operation that reduces a part to this view.
    pub fn projection(self, part: Part) -> Op {
        match part {
            Part::Controller => Op::Controller(AtController::Project(self)),
            Part::Queue(line) => Op::Queue(line, AtQueue::Clear),
            Part::History => Op::History(AtHistory::Project(self)),
            Part::Broker(n) => Op::Broker(n, AtBroker::Project(self)),
        }
    }
}

/// A leader that knows nothing but its epoch.
pub fn leader_in(epoch: u8) -> Role {
    Role::Leader {
        epoch,
        epoch_start: 0,
        isr: Vec::new(),
        pending: None,
        followers: Vec::new(),
        min_isr: 0,
        known: Vec::new(),
    }
}

/// Keeps what decides how far consumers can read. A changed rule may use any of the broker's facts.
fn role_for_reads(partition: &Partition, whole: &Role) -> Role {
    let mut seen = whole.clone();
    let Role::Leader { isr, pending, followers, min_isr, known, .. } = &mut seen else {
        return Role::None;
    };
    *pending = None;
    known.clear();
    if partition.actor.rules.reads(Knowledge::Progress) {
        return seen;
    }

    // Keep only the number of followers and the size of the ISR.
    followers.fill(FollowerState { broker: 0, leo: None, broker_epoch: None, heard: None });
    isr.fill(0);
    if partition.is_correct {
        isr.clear();
        followers.clear();
        *min_isr = 0;
    }
    seen
}

/// Keeps only a leader's epoch and its maximal ISR.
fn with_maximal_isr(whole: &Role) -> Role {
    let Role::Leader { epoch, isr, pending, .. } = whole else { return Role::None };
    let mut seen = leader_in(*epoch);
    if let Role::Leader { isr: maximal, .. } = &mut seen {
        *maximal = maximal_isr(isr, pending.as_ref());
    }
    seen
}

/// Keeps what [`Ghost::after`] reads of a broker that takes part in the step.
pub fn as_ghost_sees(partition: &Partition, whole: &BrokerView) -> BrokerView {
    let mut seen = View::Candidates.of_broker(partition, whole);
    seen.hw = whole.hw;
    seen.waiting.clone_from(&whole.waiting);
    seen.role = whole.leads().map_or(Role::None, leader_in);
    if let Role::Leader { min_isr, .. } = &mut seen.role {
        *min_isr = whole.known_min_isr(partition.bounds.brokers).expect("it leads");
    }
    seen
}

/// Ghost states, by the numbers that the system has for them.
pub type Ghosts = BTreeSet<u32>;

/// Checks goals on the views that it has not seen before.
#[derive(Default)]
pub struct Judge {
    pub seen: [Set; View::ALL.len()],
    /// The ghost state of each view that has lost a record.
    pub losing: Ghosts,
}

impl Judge {
    /// Returns those of the goals that some state of the set hits.
    pub fn hits(
        &mut self,
        explorer: &mut Explorer<Parts<'_>>,
        set: Set,
        open: &[Goal],
    ) -> Vec<Goal> {
        let partition = explorer.operations.partition;
        let bit_of = |goal: &Goal| 1 << partition.number(*goal).expect("the system has the goal");
        let loss_goals: u64 = open.iter().filter(|goal| is_loss(**goal)).map(bit_of).sum();

        let mut hits = 0;
        for (view, seen) in View::ALL.into_iter().zip(&mut self.seen) {
            let goals = open.iter().filter(|goal| View::of(**goal) == Some(view)).map(bit_of).sum();
            if goals == 0 || set == EMPTY {
                continue;
            }

            // Project the set onto the view, and keep the views that were not checked before.
            let parts = &mut explorer.operations;
            let projections = parts.order.iter().map(|part| view.projection(*part)).collect();
            let calls = parts.calls(projections);
            let views = explorer.map(0, set, calls);
            let new_views = explorer.forest.minus(views, *seen);
            *seen = explorer.forest.union(*seen, new_views);

            // Turn each view into a state whose other fields are blank, and check it with the same
            // code as the explicit search.
            explorer.forest.for_each(new_views, &mut Vec::new(), &mut |vector| {
                let state = explorer.operations.state_of_view(vector);
                let hit = partition.judge(&mut (), &state, goals);
                // The later search for a path to the loss steers towards these histories.
                if hit & loss_goals != 0 {
                    self.losing.insert(state.world_number());
                }
                hits |= hit;
            });
        }
        open.iter().copied().filter(|goal| hits & bit_of(goal) != 0).collect()
    }
}

/// Whether the goal is a lost record that the configuration may allow.
pub fn is_loss(goal: Goal) -> bool {
    matches!(goal, Goal::Violate(property) if property.kind() == Kind::Witness)
}

/// What the reactions so far have shown.
#[derive(Default)]
pub struct Sightings {
    /// One bit for each kind of action that was taken.
    pub kinds: u64,
    /// The witnesses without a view that have not occurred yet.
    pub open: Vec<Witness>,
    /// For each ghost state, those from which a step without a failure has led to it.
    pub origins: BTreeMap<u32, Ghosts>,
}

impl Sightings {
    /// The ghost states from which one of these has been reached without a failure.
    pub fn leading_to(&self, ends: Ghosts) -> Ghosts {
        let mut unvisited = Vec::from_iter(ends);
        let mut ancestors = Ghosts::new();
        while let Some(ghost) = unvisited.pop() {
            if ancestors.insert(ghost) {
                unvisited.extend(self.origins.get(&ghost).into_iter().flatten());
            }
        }
        ancestors
    }

    pub fn note(&mut self, action: Action) {
        self.kinds |= 1 << action.kind_index();
    }
}

/// The one witness that reads the receiver of a response, instead of its sender.
const OF_RECEIVER: Witness = Witness::TwoRounds;

impl<'a> Parts<'a> {
    fn state_of_view(&self, vector: &[Value]) -> State<'a> {
        let value = |part| vector[self.level(part)];
        let mut nodes = vec![(CONTROLLER, self.controls.get(value(Part::Controller)).controller)];
        nodes.extend(self.brokers().map(|n| (n, value(Part::Broker(n)))));
        self.overlay(self.histories.get(value(Part::History)), &nodes)
    }

    /// Notes the witnesses in a node's reaction. Returns whether it can change the ghost state.
    /// `locals` has the node's states before and after.
    pub fn sight(
        &mut self,
        action: Action,
        n: Node,
        locals: [Local; 2],
        effects: &Effects,
        answers: &[ClientResponse],
    ) -> bool {
        let states = locals.map(|local| self.state_with(&[(n, local)]));
        let [before, after] = states.each_ref().map(|state| self.partition.view(state));
        let sent = effects.iter().filter_map(|effect| match effect {
            Effect::Send(item) => Some(&item.message()?.envelope),
            Effect::Event(_) => None,
        });
        let sent: Vec<&Envelope> = sent.collect();
        let step = Transition::new([&before, &after], &action, &sent, answers);

        self.sightings.note(action);
        self.sightings.open.retain(|witness| *witness == OF_RECEIVER || !witness.occurs_in(&step));
        Ghost::is_affected_by(&before, &after, action, answers)
    }

    /// Notes whether a response to follower `n` shows the witness [`OF_RECEIVER`].
    pub fn sight_response(&mut self, n: Node, follower: Local, response: Item) {
        let state = self.state_with(&[(n, follower)]);
        let view = self.partition.view(&state);
        let response = self.message(response);
        let action = delivery(response);
        let sent = [&response.envelope];

        let step = Transition::new([&view, &view], &action, &sent, &[]);
        self.sightings.open.retain(|witness| *witness != OF_RECEIVER || !witness.occurs_in(&step));
    }
}
