//! What each action does: which actor it reaches, with which event, and which budget it spends.

use klog_protocol::broker::report;
use klog_protocol::node::{Event, LastImage};
use klog_terms::action::{CONTROLLER, Connection, Node};
use klog_terms::bounds::Budget;
use klog_terms::message::Kind;
use klog_terms::{Action, Ghost, World as _};

use super::budgets::Budgets;
use super::network::{self, QueueItem};
use super::state::StateExt as _;
use super::{Partition, PartitionStep, footprint};

impl Partition {
    /// Takes an enabled action, without reductions or updates to the history variables.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn act(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        match action {
            Action::Produce { broker: to, acks } => {
                let client = self.bounds.brokers + 1;
                self.react(step, client, client, Event::Produce { to, acks, value: 0 });
            }
            Action::DeliverFetch { from, to, connection } => {
                self.deliver(step, from, to, connection, Kind::Fetch);
            }
            Action::DeliverFetchAnswer { from, to } => {
                self.deliver(step, from, to, Connection::Open, Kind::FetchAnswer);
            }
            Action::DeliverAlterPartition { from, connection } => {
                self.deliver(step, from, CONTROLLER, connection, Kind::AlterPartition);
            }
            Action::DeliverAlterPartitionAnswer { to } => {
                let kind = Kind::AlterPartitionAnswer;
                self.deliver(step, CONTROLLER, to, Connection::Open, kind);
            }
            Action::ApplyMetadata { broker, records } => self.apply(step, broker, records),
            Action::Send { broker, value } => {
                self.react(step, broker, broker, Event::Send { value });
            }
            Action::Verdict { broker } => self.react(step, broker, broker, Event::Verdict),
            Action::LagCheck { broker } => self.react(step, broker, broker, Event::LagCheck),
            Action::Checkpoint { broker } => self.react(step, broker, broker, Event::Checkpoint),
            Action::Crash { broker } => self.die(step, broker, Event::Crash),
            Action::PowerLoss { broker, keep } => {
                self.die(step, broker, Event::PowerLoss { keep });
            }
            Action::Stop { broker } => self.die(step, broker, Event::Stop),
            Action::Restart { broker } => self.restart(step, broker),
            Action::Resend { broker } => self.react(step, broker, broker, Event::Resend),
            Action::TimeOut { broker } => self.react(step, broker, broker, Event::TimeOut),
            Action::Truncate { broker } => self.react(step, broker, broker, Event::Truncate),
            Action::Reset { one, other } => self.reset(step, one, other),
            Action::Fence { broker } | Action::FenceRunning { broker } => {
                self.react_electing(step, Event::Fence { broker });
            }
            Action::Unfence { broker } => self.react_controller(step, Event::Unfence { broker }),
            Action::ShutDown { broker } => self.react_electing(step, Event::ShutDown { broker }),
            Action::Move { to } => self.react_controller(step, Event::Move { to }),
            Action::ChangeMinIsr { to } => self.react_controller(step, Event::ChangeMinIsr { to }),
            Action::ElectByLogs => {
                let reports = self.log_reports(step.before);
                self.react_electing(step, Event::ElectByLogs(reports));
            }
            Action::Tick { broker } => self.react(step, broker, broker, Event::Tick),
            Action::ClockJump => self.react_brokers(step, &Event::ClockJump),
            Action::ClockSetback => self.react_brokers(step, &Event::ClockSetback),
            Action::DeleteRecords { broker, to } => self.delete_records(step, broker, to),
            Action::ControllerFailover => self.react_controller(step, Event::TakeOver),
            Action::AskOldController { from } => self.ask_old_controller(step, from),
            Action::StepDown => self.react_controller(step, Event::StepDown),
            Action::Flush { broker } => self.react(step, broker, broker, Event::Flush),
            Action::Reassign { to } => self.react_controller(step, Event::Reassign { to }),
            Action::CompleteReassignment => {
                self.react_controller(step, Event::CompleteReassignment);
            }
            Action::AlterDisk { broker, start, end } => {
                self.react(step, broker, broker, Event::AlterDisk { start, end });
            }
            Action::Object { broker }
            | Action::ReportRecords { broker }
            | Action::BeginEpoch { broker } => {
                let report = report(step.before.broker(broker)).expect("one is on its way");
                self.react(step, CONTROLLER, broker, Event::Report(report));
            }
            Action::Snapshot { broker } => self.react(step, broker, broker, Event::Snapshot),
            Action::RollBack { broker, end } => {
                self.react(step, broker, broker, Event::RollBack { end });
            }
            _ => unreachable!("the system has no step for `{action}`"),
        }
        Self::spend(step, action);
    }

    /// Charges a disruption to its budget.
    fn spend(step: &mut PartitionStep<'_, '_>, action: Action) {
        if Budget::spent_by(action).is_none()
            && !matches!(action, Action::AlterDisk { .. } | Action::RollBack { .. })
        {
            return;
        }
        let mut budgets: Budgets = step.state.budgets();
        budgets.charge(action);
        budgets.store(step);
    }

    fn apply(&self, step: &mut PartitionStep<'_, '_>, broker: Node, records: u8) {
        let newest = network::read(step, broker, records).expect("a record to apply");
        let rules = &self.actor.rules;
        let applies_min_isr = rules.applies_lower_min_isr() && rules.applies_higher_min_isr();
        if applies_min_isr && rules.reads_whole_image() {
            let reaction = step.react_to_message(broker.into(), newest);
            return self.send_all(step, broker, reaction);
        }
        let QueueItem::Record(_, image) = newest.message() else { unreachable!("it is a record") };
        let at_start = LastImage { partition_epoch: 0, min_isr: self.bounds.min_isr };
        let before = network::replace_applied(step, broker, at_start, LastImage::in_image(image));
        self.react(step, broker, CONTROLLER, Event::Delta(before, image.clone()));
    }

    /// The controller's permission and the deletion are one step (rule W2). A permission that its
    /// leader does not use only excuses more.
    fn delete_records(&self, step: &mut PartitionStep<'_, '_>, broker: Node, to: u8) {
        let history = self.wrong_disks.and_then(|_| step.before.controller().image.history);
        if history.is_some_and(|history| history.deletable < Some(to)) {
            self.react_controller(step, Event::AllowDeletion { below: to });
        }
        self.react(step, broker, broker, Event::DeleteRecords { to });
    }

    fn die(&self, step: &mut PartitionStep<'_, '_>, broker: Node, event: Event) {
        // The state before the step still tells which other nodes are running, because only this
        // broker dies.
        let before = step.before;
        network::disconnect(step, broker, |n| before.is_reachable(n));
        if !self.actor.rules.sends_what_was_read() {
            network::freeze_responses(step, broker);
        }
        self.react(step, broker, broker, event);
    }

    fn restart(&self, step: &mut PartitionStep<'_, '_>, broker: Node) {
        let registered = step.before.controller().image.registered(broker);
        // Rule BR1: a rejected registration (error 101) changes nothing, and the broker retries.
        if self.actor.rules.may_register(registered.state) {
            self.react(step, broker, broker, Event::Restart);
        }
    }

    fn reset(&self, step: &mut PartitionStep<'_, '_>, one: Node, other: Node) {
        network::reset(step, one, other);
        for (me, from) in [(one, other), (other, one)] {
            if me == CONTROLLER {
                continue;
            }
            // A follower that has stopped fetching does not notice the reset.
            let waited = from == CONTROLLER || network::is_fetching(step.before, me, from);
            if waited || self.actor.rules.fetches_when_fenced() {
                self.react(step, me, me, Event::Disconnected { from });
            }
        }
    }

    /// Updates the history variables after an action.
    pub(super) fn update_ghost(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        let before = self.view(step.before);
        let after = self.view(step.state);
        if !Ghost::is_affected_by(&before, &after, action, &step.told.answers) {
            return;
        }
        let ghost = before.ghost().after(&before, &after, action, &step.told.answers);
        step.widen(footprint::cause(action, &step.told.answers));
        if let Some(ghost) = ghost {
            step.set_world(ghost);
        }
    }
}
