//! What can happen to a real cluster now, by what its processes show and what is in flight.

use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::trace::{Budget, Clock, Metadata};
use klog_trace::view::Session;
use klog_trace::{Action, BrokerView, Life, Message, Role};

use super::{Simulation, is_up};
use crate::adapter::Flying;

/// The step that reads a message.
pub(super) fn delivery(message: &Flying<'_>) -> Action {
    let (from, to, connection) = (message.envelope.from, message.envelope.to, message.connection);
    match *message.envelope.message {
        Message::Fetch { .. } | Message::EpochEnd { .. } => {
            Action::DeliverFetch { from, to, connection }
        }
        Message::FetchAnswer { .. } | Message::EpochEndAnswer { .. } => {
            Action::DeliverFetchAnswer { from, to }
        }
        Message::AlterPartition { .. } => Action::DeliverAlterPartition { from, connection },
        Message::AlterPartitionAnswer { .. } => Action::DeliverAlterPartitionAnswer { to },
    }
}

/// The step in which a proposal reaches the controller that was replaced.
pub(super) fn to_old(message: &Flying<'_>) -> Option<Action> {
    let open = message.connection == Connection::Open;
    let proposal = matches!(*message.envelope.message, Message::AlterPartition { .. });
    (open && proposal).then_some(Action::AskOldController { from: message.envelope.from })
}

impl Simulation {
    /// Everything that can happen now, in a fixed order.
    pub fn at_hand(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        let next = self.cluster.flying().filter(|message| message.is_next);
        for message in next.filter(|message| self.cluster.runs(message.envelope.to)) {
            actions.push(delivery(&message));
            if self.controller.old.is_some() {
                actions.extend(to_old(&message));
            }
        }
        for (id, broker) in (1..).zip(&self.brokers) {
            if is_up(broker) {
                self.of_running(id, broker, &mut actions);
            } else {
                actions.push(Action::Restart { broker: id });
            }
            let may_lose = is_up(broker) || broker.life == Life::Crashed;
            if may_lose && self.has(Budget::PowerLosses) {
                let keeps = 0..=broker.log.len() as u8;
                actions.extend(keeps.map(|keep| Action::PowerLoss { broker: id, keep }));
            }
            self.of_session(id, broker, &mut actions);
        }
        self.of_controller(&mut actions);
        actions
    }

    fn has(&self, budget: Budget) -> bool {
        self.left[budget as usize] > 0
    }

    fn of_running(&self, id: Node, broker: &BrokerView, actions: &mut Vec<Action>) {
        let unread = self.cluster.unread(id) as u8;
        let at_once = if self.bounds.metadata == Metadata::OneByOne { 1 } else { unread };
        let records = 1..=unread.min(at_once);
        actions.extend(records.map(|records| Action::ApplyMetadata { broker: id, records }));
        if let Role::Leader { .. } = broker.role {
            self.of_leader(id, broker, actions);
        }
        if !broker.waiting.is_empty() {
            actions.push(Action::Verdict { broker: id });
            if self.has(Budget::Timeouts) {
                actions.push(Action::TimeOut { broker: id });
            }
        }
        if self.has(Budget::Checkpoints) && broker.hw != broker.hw_checkpoint {
            actions.push(Action::Checkpoint { broker: id });
        }
        if self.has(Budget::Flushes) && broker.flushing.is_none() && !broker.log.is_empty() {
            actions.push(Action::Flush { broker: id });
        }
        if self.has(Budget::Crashes) {
            actions.push(Action::Crash { broker: id });
        }
        if self.has(Budget::Resets) {
            let others = (0..id).filter(|other| self.cluster.runs(*other));
            let busy = others.filter(|other| self.is_busy(*other, id));
            actions.extend(busy.map(|other| Action::Reset { one: other, other: id }));
        }
    }

    fn of_leader(&self, id: Node, broker: &BrokerView, actions: &mut Vec<Action>) {
        let Role::Leader { isr, pending, followers, .. } = &broker.role else { return };
        let end = broker.log.len() as u8;
        if self.produced < self.bounds.records {
            let acks = self.bounds.acks.iter();
            actions.extend(acks.map(|&acks| Action::Produce { broker: id, acks }));
        }
        let lags = |f: &&klog_trace::view::Progress| isr.contains(&f.broker) && f.leo != Some(end);
        match self.bounds.clock {
            Clock::Exact => actions.push(Action::Tick { broker: id }),
            Clock::Slow => {
                let may_ask = pending.is_none() && broker.proposed_at.is_none();
                if may_ask && self.has(Budget::LagChecks) && followers.iter().any(|f| lags(&f)) {
                    actions.push(Action::LagCheck { broker: id });
                }
            }
        }
        if pending.is_some() && broker.proposed_at.is_none() {
            actions.push(Action::Resend { broker: id });
        }
        if self.has(Budget::Deletions) {
            // What a produce waits for is answered first.
            let end = broker.waiting.first().map_or(broker.hw, |waits| waits.offset.min(broker.hw));
            let ends = broker.log_start + 1..=end;
            actions.extend(ends.map(|to| Action::DeleteRecords { broker: id, to }));
        }
    }

    fn is_busy(&self, one: Node, other: Node) -> bool {
        self.cluster.flying().any(|message| {
            let ends = (message.envelope.from, message.envelope.to);
            message.connection == Connection::Open && (ends == (one, other) || ends == (other, one))
        })
    }

    fn of_session(&self, id: Node, broker: &BrokerView, actions: &mut Vec<Action>) {
        let registered = self.controller.image.registered(id);
        let up = is_up(broker);
        match registered.state {
            Session::Fenced if up && self.cluster.has_metadata(id) => {
                actions.push(Action::Unfence { broker: id });
            }
            Session::Fenced => {}
            _ if !up => actions.push(Action::Fence { broker: id }),
            state => {
                if self.has(Budget::Fences) {
                    actions.push(Action::FenceRunning { broker: id });
                }
                if state == Session::Active && self.has(Budget::Shutdowns) {
                    actions.push(Action::ShutDown { broker: id });
                }
                let leads = self.controller.image.leader == Some(id) || broker.leads().is_some();
                if state == Session::ShuttingDown && !leads {
                    actions.push(Action::Stop { broker: id });
                }
            }
        }
    }

    fn of_controller(&self, actions: &mut Vec<Action>) {
        let image = &self.controller.image;
        if self.has(Budget::Moves) && image.leader.is_some() {
            let others = image.isr.iter().filter(|n| image.leader != Some(**n));
            let active = others.filter(|n| image.is_active(**n));
            actions.extend(active.map(|&to| Action::Move { to }));
        }
        if self.has(Budget::MinIsrChanges) {
            let others = (1..=self.bounds.brokers).filter(|to| *to != image.min_isr);
            actions.extend(others.map(|to| Action::ChangeMinIsr { to }));
        }
        if self.controller.old.is_some() {
            actions.push(Action::StepDown);
        } else if self.has(Budget::ControllerFailovers) {
            actions.push(Action::ControllerFailover);
        }
        if self.bounds.clock == Clock::Exact {
            let jump = self.has(Budget::ClockJumps).then_some(Action::ClockJump);
            let setback = self.has(Budget::ClockSetbacks).then_some(Action::ClockSetback);
            actions.extend(jump.into_iter().chain(setback));
        }
        debug_assert!(self.cluster.runs(CONTROLLER));
    }
}
