//! Shows a cluster to the user's invariants, which read the model's types.

use klog_show::predicate::Invariant;
use klog_trace::action::Node;
use klog_trace::assignment::Assignment;
use klog_trace::bounds::{Elr, Unclean};
use klog_trace::searched::{Ack, View, Wants};
use klog_trace::view::{BrokerState, Policy, Session};
use klog_trace::{BrokerView, ClusterView, ControllerView, Image, Record, Role};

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

/// Whether the model's numbers can hold all that the invariant reads of this state.
pub fn fits(invariant: &Invariant, world: &World<'_>, state: &State) -> bool {
    let reads_epochs = invariant.fields().iter().any(|field| field == "broker.epoch");
    world.ids().map(|id| world.view(state, id)).all(|view| {
        let epoch = view.leads.filter(|_| reads_epochs).unwrap_or(0);
        u8::try_from(epoch.max(view.hw).max(view.log.len() as u64)).is_ok()
    })
}

/// A record has the epoch 0 there, a broker has an epoch only while it leads, and `committed` has
/// the acknowledged records.
pub fn as_the_model_shows_it(world: &World<'_>, state: &State) -> ClusterView {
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
    for &Ack { record, offset } in &world.history(state).acks {
        let offset = offset as u8;
        let committed = &mut view.ghost.committed;
        committed.resize(committed.len().max(usize::from(offset) + 1), None);
        committed[usize::from(offset)] = Some(record);
    }
    view
}

fn broker_view(view: &View) -> BrokerView {
    let role = view.leads.map_or(Role::None, |epoch| Role::Leader {
        epoch: epoch as u8,
        epoch_start: 0,
        isr: Vec::new(),
        pending: None,
        followers: Vec::new(),
        min_isr: 1,
        known: Vec::new(),
    });
    let log = view.log.iter().map(|&value| Record { epoch: 0, value }).collect();
    BrokerView { role, log, hw: view.hw as u8, ..BrokerView::new(0) }
}
