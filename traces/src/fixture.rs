//! A small cluster state for the tests of properties and ghost state.
//!
//! A record is written `(epoch, value)`, and an entry of the epoch cache `(epoch, offset)`.

use crate::action::{Action, Node};
use crate::bounds::{Elr, Unclean};
use crate::ghost::Ghost;
use crate::message::{ClientResponse, Image};
use crate::view::{
    BrokerState, BrokerView, ClusterView, ControllerView, FollowerState, Policy, Proposal, Record,
    Role, Session,
};

/// Two brokers that violate nothing: b1 leads in epoch 1, both hold two committed records.
pub fn healthy() -> ClusterView {
    let follower = BrokerView {
        role: Role::Follower { epoch: 1, leader: Some(1), truncating: false },
        partition_epoch: 1,
        log: vec![(0, 1).into(), (1, 2).into()],
        epochs: vec![(0, 0).into(), (1, 1).into()],
        hw: 1,
        ..BrokerView::new(2)
    };

    let registered = |epoch| BrokerState { epoch, state: Session::Active };
    let brokers = vec![registered(1), registered(2)];
    let role = Role::Leader {
        epoch: 1,
        epoch_start: 1,
        isr: vec![1, 2],
        pending: None,
        followers: vec![FollowerState {
            broker: 2,
            leo: Some(2),
            broker_epoch: Some(2),
            heard: None,
        }],
        min_isr: 2,
        known: brokers.clone(),
    };
    let leader = BrokerView { broker_epoch: 1, role, hw: 2, ..follower.clone() };

    let image = Image {
        leader: Some(1),
        leader_epoch: 1,
        partition_epoch: 1,
        isr: vec![1, 2],
        elr: Vec::new(),
        last_leader: None,
        min_isr: 2,
        brokers,
        assignment: None,
        had_unclean_election: false,
        history: None,
        epoch_starts: Vec::new(),
    };
    let controller = ControllerView::new(image, 2);

    let policy = Policy { elr: Elr::On, unclean: Unclean::Forbidden };
    let mut cluster = ClusterView::new(vec![leader, follower], controller, policy);
    cluster.ghost.committed = vec![Some(1), Some(2)];
    cluster.ghost.floors = vec![2, 2];
    cluster
}

/// Deletes the broker's first record.
pub fn delete_first_record(world: &mut ClusterView, broker: usize) {
    let view = &mut world.brokers[broker - 1];
    (view.log[0], view.log_start) = (Record::DELETED, 1);
    view.epochs.remove(0);
}

impl ClusterView {
    /// The leader epoch, ISR and pending proposal of b1.
    pub(crate) fn leader(&mut self) -> (&mut u8, &mut Vec<Node>, &mut Option<Proposal>) {
        match &mut self.brokers[0].role {
            Role::Leader { epoch, isr, pending, .. } => (epoch, isr, pending),
            _ => panic!("b1 leads"),
        }
    }

    /// The ghost state after a step from `self` to `after`.
    pub(crate) fn ghost_after(
        &self,
        after: &Self,
        action: Action,
        responses: &[ClientResponse],
    ) -> Ghost {
        let new = self.ghost.after(self, after, action, responses);
        new.unwrap_or_else(|| self.ghost.clone())
    }
}
