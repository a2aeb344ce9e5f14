//! Shows a cluster to the user's invariants, which read the model's types.

use klog_lang::{Invariant, as_word};
use klog_trace::action::Node;
use klog_trace::assignment::Assignment;
use klog_trace::bounds::{Elr, Unclean};
use klog_trace::searched::{Ack, View, Wants};
use klog_trace::view::{BrokerState, Policy, Session};
use klog_trace::{BrokerView, ClusterView, ControllerView, Ghost, Image, Record, Role};
use serde_json::Value;

use crate::history::History;
use crate::world::{State, World};

/// What an invariant can read of a replica, and of the controller if there is one.
const SHOWN: [&str; 8] = [
    "broker.id",
    "broker.log",
    "broker.leo",
    "broker.log_start",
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
    let is_shown = |field: &str| shown.contains(&field) || field.starts_with("facts.");
    match invariant.fields().iter().find(|field| !is_shown(field)) {
        Some(field) => Err(format!(
            "the invariant {} reads {field}, but this replica shows only {}",
            invariant.name(),
            shown.join(", ")
        )),
        None => Ok(()),
    }
}

/// Why the invariant cannot read this state.
pub fn misfit(invariant: &Invariant, world: &World<'_>, state: &State) -> Option<String> {
    let (name, fields) = (invariant.name(), invariant.fields());
    let mut views = world.ids().map(|id| world.view(state, id));

    let is_shown = |fact| views.clone().any(|view| fact_of(view, fact).is_some());
    let mut facts = fields.iter().filter_map(|field| field.strip_prefix("facts."));
    if let Some(fact) = facts.find(|fact| !is_shown(fact)) {
        return Some(format!(
            "shows no fact `{fact}`, which the invariant {name} reads; show it in every response, \
             as null if it has no value"
        ));
    }

    let is_too_large = |view: &View| {
        let epoch = view.leads.filter(|_| fields.contains("broker.epoch")).unwrap_or(0);
        u8::try_from(epoch.max(view.hw).max(view.end())).is_err()
    };
    views.any(is_too_large).then(|| {
        format!(
            "shows an epoch or an offset above 255, which the invariant {name} cannot read; leave \
             that out, or show smaller numbers"
        )
    })
}

fn fact_of<'a>(view: &'a View, word: &str) -> Option<&'a Value> {
    view.status.facts.iter().find(|(name, _)| as_word(name) == word).map(|(_, value)| value)
}

/// A cluster in the model's types, with the views that it was made from.
pub struct Shown(ClusterView, Vec<View>);

impl klog_trace::World for Shown {
    fn brokers(&self) -> Node {
        self.1.len() as Node
    }

    fn broker(&self, broker: Node) -> &BrokerView {
        &self.0.brokers[usize::from(broker) - 1]
    }

    fn controller(&self) -> &ControllerView {
        &self.0.controller
    }

    fn policy(&self) -> Policy {
        self.0.policy
    }

    fn ghost(&self) -> &Ghost {
        &self.0.ghost
    }

    fn own_fact(&self, broker: Node, name: &str) -> Option<&Value> {
        fact_of(self.1.get(usize::from(broker).checked_sub(1)?)?, name)
    }
}

/// A record has the epoch 0 there, a broker has an epoch only while it leads, and `committed` has
/// the acknowledged records.
pub fn as_the_model_shows_it(world: &World<'_>, state: &State) -> Shown {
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

    let brokers =
        cluster.brokers.iter().map(|view| broker_view(view, world.history(state))).collect();
    let policy = Policy { elr: Elr::Off, unclean: Unclean::Forbidden };
    let mut view = ClusterView::new(brokers, ControllerView::new(image, 0), policy);
    for &Ack { record, offset } in &world.history(state).acks {
        let offset = offset as u8;
        let committed = &mut view.ghost.committed;
        committed.resize(committed.len().max(usize::from(offset) + 1), None);
        committed[usize::from(offset)] = Some(record);
    }
    Shown(view, cluster.brokers)
}

/// A snapshot stands for the committed records.
fn broker_view(view: &View, history: &History) -> BrokerView {
    let role = view.leads.map_or(Role::None, |epoch| Role::Leader {
        epoch: epoch as u8,
        epoch_start: 0,
        isr: Vec::new(),
        pending: None,
        followers: Vec::new(),
        min_isr: 1,
        known: Vec::new(),
    });
    let record = |offset| {
        let committed = history.committed.iter().find(|it| it.0 == offset).map(|it| it.1);
        Record { epoch: 0, value: view.entry(offset).or(committed).map_or(0, |it| it.record) }
    };
    let (log, log_start) = ((0..view.end()).map(record).collect(), view.status.log_start as u8);
    BrokerView { role, log, log_start, hw: view.hw as u8, ..BrokerView::new(0) }
}
