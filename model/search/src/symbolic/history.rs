//! The operations of the symbolic search on the ghost state and the client. Every produce begins
//! here.

use klog_model::node::{Event, NodeState};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::{Action, BrokerView, ClientResponse, Ghost, ProcessState};
use levelwise::system::{Effect, Stimulus, System as _};

use super::broker::AtBroker;
use super::controller::Brokers;
use super::parts::{Effects, Local, Next, Op, Parts};
use super::views::{View, as_ghost_sees};
use crate::diagram::Value;
use crate::system::LocalEvent;
use crate::system::budgets::Budgets;
use crate::system::state::{State, StateExt as _};
use crate::system::symmetry::forget_losses;

/// The value of the part: a row of the system. Its brokers and its controller are copies of what
/// [`Ghost::after`] may read of a node that takes no part in a step.
pub type History = Vec<u32>;

/// The positions of a node's two states in [`Change::nodes`].
const BEFORE: usize = 0;
const AFTER: usize = 1;

/// What the history learns of a step.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub action: Action,
    /// The nodes that take part, before and after.
    pub nodes: Vec<(Node, [Local; 2])>,
    pub answers: Vec<ClientResponse>,
    /// Only a step of the controller says which brokers are down.
    pub down: Brokers,
}

impl Change {
    pub fn by(action: Action) -> Self {
        Self { action, nodes: Vec::new(), answers: Vec::new(), down: Brokers::default() }
    }
}

/// An operation on this part.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AtHistory {
    /// Begins each produce.
    Start,
    /// Updates the ghost state and the client after a step.
    Observe(Change),
    /// Erases which copies power losses have destroyed, once no further one can happen.
    ForgetLosses,
    /// Drops the state unless its ghost state is [doomed](Parts::doomed), so that a record can be
    /// lost from there without a further failure.
    KeepDoomed,
    /// Erases all that the view does not read. A view keeps only what some properties need.
    Project(View),
}

impl<'a> Parts<'a> {
    /// The value of this part in a state.
    pub fn history_in(&mut self, state: &State<'_>) -> Value {
        let mut row = self.blank.clone();
        for (n, copy) in (0..).zip(&mut row[..state.actors()]) {
            *copy = self.copy(n, state.local(n.into()));
        }
        row[state.actors()] = state.world_number();
        self.histories.number(row)
    }

    /// Applies an operation. Returns each value that the part can have afterwards, with the
    /// operations that then remain of the step.
    pub fn at_history(&mut self, value: Value, op: AtHistory) -> Vec<Next> {
        let mut row = self.histories.get(value).clone();
        let old_ghost = row[self.partition.actors()];
        let needs_no_failure = match &op {
            AtHistory::Observe(change) => !needs_budget(change.action),
            other => *other == AtHistory::ForgetLosses,
        };

        match op {
            AtHistory::Start => return self.produces(&row),
            AtHistory::Observe(change) => self.observe(&mut row, &change),
            AtHistory::ForgetLosses => self.set_ghost(&mut row, forget_losses(self.ghost(value))),
            AtHistory::KeepDoomed => {
                if self.doomed.as_ref().is_some_and(|doomed| !doomed.contains(&old_ghost)) {
                    return Vec::new();
                }
            }
            AtHistory::Project(view) => {
                // The client and the ghost state follow the controller and the brokers in a row.
                let erased = if view.reads_history() { self.client().into() } else { row.len() };
                row[..erased].copy_from_slice(&self.blank[..erased]);
            }
        }

        // Remember which ghost states lead to which without a failure. The search for a path to a
        // loss follows only those that can end in one.
        if needs_no_failure {
            let new_ghost = row[self.partition.actors()];
            self.sightings.origins.entry(new_ghost).or_default().insert(old_ghost);
        }
        vec![(self.histories.number(row), Vec::new())]
    }

    /// Lets the client send its next record to each broker, with each setting of acks.
    fn produces(&mut self, row: &History) -> Vec<Next> {
        let bounds = &self.partition.bounds;
        if self.space.state(row).client().produced >= bounds.plain_records() {
            return Vec::new();
        }

        let mut steps = Vec::new();
        for to in self.brokers() {
            for &acks in &bounds.acks {
                let mut row = row.clone();
                let sent = self.tell_client(&mut row, Event::Produce { to, acks, value: 0 });
                let [Effect::Event(LocalEvent::Protocol { event, .. })] = &sent[..] else {
                    unreachable!("the client sends one request");
                };
                let action = Action::Produce { broker: to, acks };
                let produce = AtBroker::React(action, self.client(), event.clone());
                steps.push((self.histories.number(row), vec![Op::Broker(to, produce)]));
            }
        }
        steps
    }

    /// Computes the ghost state after a step, and updates this part's copies of the nodes that took
    /// part.
    fn observe(&mut self, row: &mut History, change: &Change) {
        // The copies do not say whether a broker runs, so mark those that are down.
        let mut bystanders = row.clone();
        for n in self.brokers().filter(|n| change.down.has(*n)) {
            let mut broker = self.broker(n, row[usize::from(n)]).clone();
            broker.life = ProcessState::Crashed;
            bystanders[usize::from(n)] = self.number_broker(n, broker);
        }

        // The states before and after the step, as far as the ghost state reads them.
        let states = [BEFORE, AFTER].map(|side| {
            let nodes: Vec<_> = change.nodes.iter().map(|(n, both)| (*n, both[side])).collect();
            self.overlay(&bystanders, &nodes)
        });
        let [before, after] = states.each_ref().map(|state| self.partition.view(state));
        let ghost = states[BEFORE].ghost().after(&before, &after, change.action, &change.answers);
        self.set_ghost(row, ghost);

        // Bring the copies up to date, and give the client its responses.
        for &(n, [_, new]) in &change.nodes {
            row[usize::from(n)] = self.copy(n, self.local(n, new));
        }
        for answer in &change.answers {
            self.tell_client(row, Event::Answer(*answer));
        }
    }

    /// What the ghost state reads of a broker that takes part in a step.
    pub fn as_observed(&mut self, n: Node, before: &BrokerView, after: &BrokerView) -> [Local; 2] {
        let [old, mut new] = [before, after].map(|broker| as_ghost_sees(self.partition, broker));
        // The ghost state also asks whether the broker has changed at all. It does not read the
        // partition epoch, so that field carries the answer: it differs from the old one, 0,
        // exactly if so.
        new.partition_epoch = (before != after).into();
        [old, new].map(|broker| self.number_broker(n, broker))
    }

    /// Returns the copy of a node that this part keeps; see [`History`].
    fn copy(&mut self, n: Node, local: &NodeState) -> Local {
        if let Some(broker) = local.broker() {
            let mut copy = BrokerView::new(0);
            copy.log.clone_from(&broker.log);
            copy.log_start = broker.log_start;
            copy.waiting.clone_from(&broker.waiting);
            return self.number_broker(n, copy);
        }
        let Some(controller) = local.controller() else { return self.number(n, local.clone()) };
        // The assignment matters only if a reassignment can take a last copy.
        if self.partition.drops_after_flush && self.partition.wrong_disks == 0 {
            return self.blank[usize::from(CONTROLLER)];
        }
        self.controller_with(|copy| copy.image.assignment.clone_from(&controller.image.assignment))
    }

    fn client(&self) -> Node {
        self.partition.bounds.brokers + 1
    }

    fn tell_client(&mut self, row: &mut History, event: Event) -> Effects {
        let client = self.client();
        let actor = usize::from(client);
        let event = LocalEvent::new(client, event);
        let (new, effects) = self.react(client, row[actor], Stimulus::Event(&event));
        row[actor] = new;
        effects
    }

    pub fn ghost(&self, value: Value) -> &'a Ghost {
        self.space.state(self.histories.get(value)).ghost()
    }

    fn set_ghost(&self, row: &mut History, ghost: Option<Ghost>) {
        if let Some(ghost) = ghost {
            row[self.partition.actors()] = self.space.intern_world(ghost);
        }
    }

    /// A number that tends to grow from step to step, as records are produced, copied, committed
    /// and acknowledged.
    pub fn rank_of_history(&self, value: Value) -> u32 {
        let state = self.space.state(self.histories.get(value));
        let brokers = || self.brokers().map(|n| state.broker(n));
        let copies: usize = brokers().map(|broker| broker.log.len()).sum();
        let waiting: usize = brokers().map(|broker| broker.waiting.len()).sum();
        let shown = state.ghost().committed.len() + state.ghost().read.len();
        let done = (128 + shown).saturating_sub(waiting);
        (usize::from(state.client().produced) << 16 | done << 8 | copies) as u32
    }
}

/// Whether the action needs a budget. A first send needs none.
fn needs_budget(action: Action) -> bool {
    Budgets::limits(action) && !matches!(action, Action::Send { .. })
}
