//! Says whether a state, or a step, is wrong.

use klog_show::predicate::Invariant;
use klog_trace::action::Node;
use klog_trace::assignment::Assignment;
use klog_trace::bounds::{Elr, Unclean};
use klog_trace::searched::{Ack, Finding, MOST_BROKERS, View, Wants};
use klog_trace::view::{BrokerState, Policy, Session};
use klog_trace::{BrokerView, ClusterView, ControllerView, Image, Record, Role};
use levelwise::fingerprint::of_value;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::world::{State, World};

/// What an invariant can read of a replica, and of the controller if there is one.
const SHOWN: [&str; 7] = [
    "broker.id",
    "broker.log",
    "broker.leo",
    "broker.hw",
    "broker.leads",
    "broker.epoch",
    "committed",
];
const OF_CONTROLLER: [&str; 4] =
    ["controller.leader", "controller.epoch", "controller.partition_epoch", "controller.isr"];

/// Refuses an invariant that reads what the replica does not show, since it could pass falsely.
pub fn require_shown(invariant: &Invariant, wants: &Wants) -> Result<(), String> {
    let mut shown = SHOWN.to_vec();
    if wants.controller {
        shown.extend(OF_CONTROLLER);
    }
    if invariant.to_string().to_lowercase().replace(' ', "").contains("].epoch") {
        let name = invariant.name();
        return Err(format!("the invariant {name} reads a record's epoch, which is not shown"));
    }
    match invariant.fields().iter().find(|field| !shown.contains(&field.as_str())) {
        Some(field) => Err(format!(
            "the invariant {} reads {field}, but this replica shows only {}",
            invariant.name(),
            shown.join(", ")
        )),
        None => Ok(()),
    }
}

pub struct Judge<'a> {
    invariants: &'a [Invariant],
    /// The first invariant that fails, by a hash of all that it could read.
    violated: FxHashMap<(u64, u64), Option<&'a Invariant>>,
    /// The hash of each view, by the number of its broker's state.
    views: FxHashMap<u32, u64>,
}

impl<'a> Judge<'a> {
    pub fn new(invariants: &'a [Invariant]) -> Self {
        Self { invariants, violated: FxHashMap::default(), views: FxHashMap::default() }
    }

    /// Whether some invariant is about steps, and not about states alone.
    pub fn reads_steps(invariants: &[Invariant]) -> bool {
        invariants.iter().any(Invariant::reads_previous)
    }

    /// Judges a state, and the step to it. Without a state before it, that step changes nothing.
    pub fn finding(
        &mut self,
        world: &World<'_>,
        before: Option<&State>,
        state: &State,
    ) -> Option<Finding> {
        built_in_finding(world, state).or_else(|| self.violation(world, before, state))
    }

    fn violation(
        &mut self,
        world: &World<'_>,
        before: Option<&State>,
        state: &State,
    ) -> Option<Finding> {
        if self.invariants.is_empty() {
            return None;
        }
        if before.is_some()
            && let Some(finding) = self.violation(world, None, state)
        {
            return Some(finding);
        }
        let key = (before.map_or(0, |before| self.hash(world, before)), self.hash(world, state));

        let violated = self.violated.entry(key).or_insert_with(|| {
            let before = before.map(|before| as_the_model_shows_it(world, before));
            let now = as_the_model_shows_it(world, state);
            self.invariants.iter().find(|invariant| !invariant.holds(before.as_ref(), &now))
        });
        violated.map(|invariant| Finding::Invariant {
            name: invariant.name().to_owned(),
            expression: invariant.to_string(),
        })
    }

    fn hash(&mut self, world: &World<'_>, state: &State) -> u64 {
        let mut views = [0; MOST_BROKERS];
        for (id, (hash, number)) in world.ids().zip(views.iter_mut().zip(state.brokers)) {
            let view = &world.broker(state, id).view;
            *hash = *self.views.entry(number).or_insert_with(|| of_value(view, 0));
        }
        of_value(&(views, state.image, state.acks), 0)
    }
}

pub fn built_in_finding(world: &World<'_>, state: &State) -> Option<Finding> {
    let mut views = SmallVec::<&View, MOST_BROKERS>::new();
    for id in world.ids() {
        let broker = world.broker(state, id);
        if let Some(how) = &broker.death {
            return Some(Finding::Death { broker: id, how: how.to_string() });
        }
        views.push(&broker.view);
    }

    loss(world, state).or_else(|| divergence(&views))
}

fn loss(world: &World<'_>, state: &State) -> Option<Finding> {
    for &Ack { record, offset } in world.acks(state) {
        for leader in world.ids().filter(|id| world.is_leader(state, *id)) {
            if world.broker(state, leader).view.log.get(usize::from(offset)) != Some(&record) {
                return Some(Finding::Loss { leader, record, offset });
            }
        }
    }
    None
}

fn divergence(views: &[&View]) -> Option<Finding> {
    for (one, first) in (1..).zip(views) {
        for (other, second) in (one + 1..).zip(&views[usize::from(one)..]) {
            let committed = first.hw.min(second.hw);
            let mut entries = (0..committed).zip(first.log.iter().zip(&second.log));
            if let Some((offset, _)) = entries.find(|(_, (left, right))| left != right) {
                return Some(Finding::Divergence { one, other, offset });
            }
        }
    }
    None
}

/// The expression language reads the model's types. A record has the epoch 0 in them, a broker has
/// an epoch only while it leads, and `committed` has the acknowledged records.
fn as_the_model_shows_it(world: &World<'_>, state: &State) -> ClusterView {
    let cluster = world.cluster(state);
    let ids: Vec<Node> = world.ids().collect();
    let registered = vec![BrokerState { epoch: 0, state: Session::Active }; ids.len()];

    let mut image = Image::new(Assignment::of(ids), 1, registered);
    if let Some(metadata) = cluster.controller {
        image.leader = Some(metadata.leader);
        image.leader_epoch = metadata.epoch;
        image.partition_epoch = metadata.version;
        image.isr = metadata.isr;
    }

    let brokers = cluster.brokers.iter().map(broker_view).collect();
    let policy = Policy { elr: Elr::Off, unclean: Unclean::Forbidden };
    let mut view = ClusterView::new(brokers, ControllerView::new(image, 0), policy);
    for &Ack { record, offset } in world.acks(state) {
        let committed = &mut view.ghost.committed;
        committed.resize(committed.len().max(usize::from(offset) + 1), None);
        committed[usize::from(offset)] = Some(record);
    }
    view
}

fn broker_view(view: &View) -> BrokerView {
    let role = view.leads.map_or(Role::None, |epoch| Role::Leader {
        epoch,
        epoch_start: 0,
        isr: Vec::new(),
        pending: None,
        followers: Vec::new(),
        min_isr: 1,
        known: Vec::new(),
    });
    let log = view.log.iter().map(|&value| Record { epoch: 0, value }).collect();
    BrokerView { role, log, hw: view.hw, ..BrokerView::new(0) }
}
