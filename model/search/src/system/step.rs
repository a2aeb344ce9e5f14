//! What each action does: which actor it reaches, with which event, and which budget it spends.
//!
//! A *report* is what a broker tells the controller about its log. Reports are not queued, but
//! computed from the broker's state when they arrive.

use klog_model::broker::{log_report, report};
use klog_model::node::{Event, LastImage};
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::message::Kind;
use klog_trace::{Action, Ghost, Image, World as _};
use smallvec::SmallVec;

use super::budgets::Budgets;
use super::network::{self, QueueItem};
use super::state::StateExt as _;
use super::{Partition, PartitionStep, footprint};

impl Partition {
    /// Takes an enabled action, without reductions or updates to the history variables.
    pub(super) fn act(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        match action {
            Action::Produce { broker: to, acks } => {
                let client = self.bounds.brokers + 1;
                // The client chooses the record's value, and passes the request to the broker.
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
            Action::Reset { one, other } => self.reset(step, one, other),
            Action::AskOldController { from } => self.ask_old_controller(step, from),
            Action::ElectByLogs => {
                let reports = self.log_reports(step.before);
                // The controller compares the replicas' logs. `react_electing` is `react` with the
                // order in which this step's election prefers the brokers.
                self.react_electing(step, Event::ElectByLogs(reports));
            }
            Action::ForceElection { to } => {
                let report = log_report(to, step.before.broker(to)).expect("one is on its way");
                self.react(step, CONTROLLER, CONTROLLER, Event::ForceElection(report));
            }
            // The three reports: a broker objects that its leader contradicts its own log, says
            // that the partition has had records, or says where its log ends once it is elected.
            Action::Object { broker }
            | Action::ReportRecords { broker }
            | Action::BeginEpoch { broker } => {
                let report = report(step.before.broker(broker)).expect("one is on its way");
                self.react(step, CONTROLLER, broker, Event::Report(report));
            }
            _ => {
                // Every other action is a timer, a failure or an operator's request. It raises an
                // event at one node, or at a few.
                for (node, event) in self.events(&step.before.controller().image, action) {
                    self.raise(step, node, event);
                }
            }
        }
        Self::spend(step, action);
    }

    /// The events of an action that carries no message, each with the node that it reaches.
    pub(crate) fn events(&self, image: &Image, action: Action) -> SmallVec<(Node, Event), 2> {
        let everywhere = |event: Event| (1..=self.bounds.brokers).map(move |n| (n, event.clone()));
        // Only a controller with a history, which the safeguards against wrong disks add, must
        // permit a deletion. `deletable` is the offset up to which it has done so, and `None`
        // permits nothing.
        let is_deletable = |to| image.history.is_none_or(|history| Some(to) <= history.deletable);
        match action {
            Action::ClockJump => everywhere(Event::ClockJump).collect(),
            Action::ClockSetback => everywhere(Event::ClockSetback).collect(),
            // The controller's permission and the deletion are one step (rule W2). A permission
            // that its leader does not use only excuses more.
            Action::DeleteRecords { to, .. } if !is_deletable(to) => {
                SmallVec::from([(CONTROLLER, Event::AllowDeletion { below: to }), event_of(action)])
            }
            // Rule BR1: a rejected registration changes nothing, and the broker retries.
            Action::Restart { broker } if !self.may_restart(image, broker) => SmallVec::new(),
            _ => SmallVec::from([event_of(action)]),
        }
    }

    /// Delivers an event to a node, with the election or the broken connections that it causes.
    fn raise(&self, step: &mut PartitionStep<'_, '_>, node: Node, event: Event) {
        match event {
            Event::Fence { .. } | Event::ShutDown { .. } => self.react_electing(step, event),
            _ if ends_process(&event) => self.die(step, node, event),
            _ => self.react(step, node, node, event),
        }
    }

    /// Whether a rule depends on the image that a broker has applied before.
    pub(crate) fn applies_deltas(&self) -> bool {
        let rules = &self.actor.rules;
        let applies_min_isr = rules.applies_lower_min_isr() && rules.applies_higher_min_isr();
        !applies_min_isr || !rules.reads_whole_image()
    }

    /// What a broker has applied before its first metadata record.
    pub(crate) fn first_image(&self) -> LastImage {
        LastImage { partition_epoch: 0, min_isr: self.bounds.min_isr }
    }

    /// Charges a disruption to its budget.
    fn spend(step: &mut PartitionStep<'_, '_>, action: Action) {
        if !Budgets::limits(action) {
            return;
        }
        let mut budgets: Budgets = step.state.budgets();
        budgets.charge(action);
        budgets.store(step);
    }

    /// Lets a broker apply its oldest `records` metadata records, as one image.
    fn apply(&self, step: &mut PartitionStep<'_, '_>, broker: Node, records: u8) {
        let newest = network::read(step, broker, records).expect("a record to apply");
        if !self.applies_deltas() {
            let reaction = step.react_to_message(broker.into(), newest);
            return self.send_all(step, broker, reaction);
        }

        let QueueItem::Record(_, image) = newest.message() else { unreachable!("it is a record") };
        let at_start = self.first_image();
        let before = network::replace_applied(step, broker, at_start, LastImage::in_image(image));
        self.react(step, broker, CONTROLLER, Event::Delta(before, image.clone()));
    }

    /// Ends a broker's process, and breaks its connections.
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

    /// Breaks the connections between two nodes, and informs the brokers that notice.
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
        let mut after = self.view(step.state);
        if self.blames_truncation(step, action) {
            after.names_stale_truncation = false;
        }
        if !Ghost::is_affected_by(&before, &after, action, &step.told.answers) {
            return;
        }

        let ghost = before.ghost().after(&before, &after, action, &step.told.answers);
        // Tell the engine's memo that this step can change the history, and what that depends on.
        step.widen(footprint::cause(action, &step.told.answers));
        if let Some(ghost) = ghost {
            step.set_world(ghost);
        }
    }
}

/// The event of an action that concerns one node, with that node.
pub(crate) fn event_of(action: Action) -> (Node, Event) {
    match action {
        Action::Send { broker, value } => (broker, Event::Send { value }),
        Action::Verdict { broker } => (broker, Event::Verdict),
        Action::TimeOut { broker } => (broker, Event::TimeOut),
        Action::LagCheck { broker } => (broker, Event::LagCheck),
        Action::Tick { broker } => (broker, Event::Tick),
        Action::Resend { broker } => (broker, Event::Resend),
        Action::Truncate { broker } => (broker, Event::Truncate),
        Action::Checkpoint { broker } => (broker, Event::Checkpoint),
        Action::Flush { broker } => (broker, Event::Flush),
        Action::Crash { broker } => (broker, Event::Crash),
        Action::Stop { broker } => (broker, Event::Stop),
        Action::Restart { broker } => (broker, Event::Restart),
        Action::Snapshot { broker } => (broker, Event::Snapshot),
        Action::PowerLoss { broker, keep } => (broker, Event::PowerLoss { keep }),
        Action::DeleteRecords { broker, to } => (broker, Event::DeleteRecords { to }),
        Action::AlterDisk { broker, start, end } => (broker, Event::AlterDisk { start, end }),
        Action::RollBack { broker, end } => (broker, Event::RollBack { end }),
        Action::Fence { broker } | Action::FenceRunning { broker } => {
            (CONTROLLER, Event::Fence { broker })
        }
        Action::Unfence { broker } => (CONTROLLER, Event::Unfence { broker }),
        Action::ShutDown { broker } => (CONTROLLER, Event::ShutDown { broker }),
        Action::Move { to } => (CONTROLLER, Event::Move { to }),
        Action::ChangeMinIsr { to } => (CONTROLLER, Event::ChangeMinIsr { to }),
        Action::Reassign { to } => (CONTROLLER, Event::Reassign { to }),
        Action::CompleteReassignment => (CONTROLLER, Event::CompleteReassignment),
        Action::ControllerFailover => (CONTROLLER, Event::TakeOver),
        Action::StepDown => (CONTROLLER, Event::StepDown),
        Action::Produce { .. }
        | Action::DeliverFetch { .. }
        | Action::DeliverFetchAnswer { .. }
        | Action::ApplyMetadata { .. }
        | Action::DeliverAlterPartition { .. }
        | Action::DeliverAlterPartitionAnswer { .. }
        | Action::Reset { .. }
        | Action::ClockJump
        | Action::ClockSetback
        | Action::AskOldController { .. }
        | Action::ElectByLogs
        | Action::ForceElection { .. }
        | Action::Object { .. }
        | Action::ReportRecords { .. }
        | Action::BeginEpoch { .. } => {
            unreachable!("`Partition::act` and `Partition::events` handle `{action}`")
        }
    }
}

/// Whether a broker is down after this event, so that its connections break.
pub(crate) fn ends_process(event: &Event) -> bool {
    matches!(event, Event::Crash | Event::PowerLoss { .. } | Event::Stop)
}
