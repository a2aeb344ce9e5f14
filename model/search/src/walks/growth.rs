//! Gives a new cluster the records and the epochs of some state, without its failures.

use klog_model::broker::leo;
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use klog_trace::{Acks, Action, BrokerView};

use crate::system::state::{State, StateExt as _};

/// How many records or epochs a scenario may add before the step in which a change matters.
const RUN_UP: u8 = 2;

/// What has happened to a healthy cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Growth {
    records: u8,
    log_start: u8,
    epoch: u8,
    /// If there is none, any broker may lead.
    leader: Option<Node>,
    has_checkpoint: bool,
}

impl Growth {
    pub fn of(state: &State<'_>) -> Self {
        let highest = |fact: fn(&BrokerView) -> u8| {
            let brokers = (1..=state.actors() as Node - 2).map(|n| state.broker(n));
            brokers.map(fact).max().unwrap_or(0)
        };
        let image = &state.controller().image;

        Self {
            records: highest(leo),
            log_start: highest(|broker| broker.log_start),
            epoch: image.leader_epoch,
            leader: image.leader,
            has_checkpoint: highest(|broker| broker.hw_checkpoint) > 0,
        }
    }

    pub fn led_by(self, leader: Node) -> Self {
        Self { leader: Some(leader), ..self }
    }

    /// Returns the growths that stop a few records or epochs short of this one.
    pub fn run_ups(self) -> impl Iterator<Item = Self> {
        (1..=RUN_UP).flat_map(move |short| {
            let with_records =
                |records| Self { records, log_start: self.log_start.min(records), ..self };
            let with_epoch = |epoch| Self { epoch, leader: None, ..self };

            let fewer_records = self.records.checked_sub(short).map(with_records);
            fewer_records.into_iter().chain(self.epoch.checked_sub(short).map(with_epoch))
        })
    }

    /// Returns the writes, the deletion, the moves and the checkpoint.
    pub fn script(self, cluster: &Bounds) -> Vec<Action> {
        let write = |value| match cluster.sends {
            0 => Action::Produce { broker: 1, acks: *cluster.acks.last().unwrap_or(&Acks::All) },
            _ => Action::Send { broker: 1, value },
        };
        let mut script: Vec<Action> = (1..=self.records).map(write).collect();

        if self.log_start > 0 {
            script.push(Action::DeleteRecords { broker: 1, to: self.log_start });
        }

        // The leadership goes back and forth, until both the epoch and the leader are reached.
        let (mut leader, mut epoch) = (1, 0);
        while epoch < self.epoch || self.leader.is_some_and(|wanted| wanted != leader) {
            leader = if leader == 1 { self.leader.unwrap_or(2).max(2) } else { 1 };
            epoch += 1;
            script.push(Action::Move { to: leader });
        }

        if self.has_checkpoint {
            script.push(Action::Checkpoint { broker: leader });
        }
        script
    }
}
