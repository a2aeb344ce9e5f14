//! The guards: which actions are enabled in a state.
//!
//! Disruptions (crashes, fences, ...) are limited by budgets; deliveries and recovery are not.

use std::ops::RangeInclusive;

use klog_model::broker::disk::{alterations, rollbacks};
use klog_model::broker::{isr, leader, leo, log_report, report};
use klog_model::controller::checks::effect_of;
use klog_model::controller::reassignment;
use klog_model::node::{Event, LogReport};
use klog_model::rules::{Knowledge, LogEnd};
use klog_model::{controller, producers};
use klog_trace::action::{Connection, Node};
use klog_trace::bounds::{Budget, Clock, Flush, Metadata};
use klog_trace::checks::Report;
use klog_trace::message::Kind;
use klog_trace::view::{ProcessState, Session};
use klog_trace::{Action, BrokerView, ControllerView, Envelope, Image, Record};

use super::Partition;
use super::budgets::Budgets;
use super::network::{self, InFlight};
use super::state::{State, StateExt as _};

impl Partition {
    /// Every enabled action, in a fixed order.
    pub(super) fn enabled(&self, state: &State<'_>, each: &mut dyn FnMut(Action)) {
        self.enabled_within(state, state.budgets(), each);
    }

    /// Like [`Self::enabled`], with these budgets in place of the state's.
    #[inline]
    pub(super) fn enabled_within(
        &self,
        state: &State<'_>,
        budgets: Budgets,
        each: &mut dyn FnMut(Action),
    ) {
        // The oldest message of each connection can be delivered.
        deliveries(state).for_each(&mut *each);

        if state.controller().old.is_some() {
            // A proposal may reach the deposed controller. That controller can only respond, so
            // skip the proposals on broken connections, whose responses would be lost.
            for message in network::heads(state) {
                if message.kind() == Kind::AlterPartition && message.connection == Connection::Open
                {
                    each(Action::AskOldController { from: message.envelope.from });
                }
            }
        }

        // Each broker has actions of its own. One that is down can only restart or lose power.
        for n in 1..=self.bounds.brokers {
            let broker = state.broker(n);
            if broker.life == ProcessState::Up {
                self.enabled_up(state, budgets, n, broker, each);
            } else {
                // Under the correct rules, a broker restarts only once its old session has ended.
                if self.may_restart(&state.controller().image, n) {
                    each(Action::Restart { broker: n });
                }
                self.enabled_locally(budgets, n, broker, each);
            }
        }

        // The controller's actions may also have conditions on the brokers.
        let is_up = |n| state.is_reachable(n);
        self.enabled_controller(state.controller(), budgets, is_up, &mut |action| {
            if self.do_brokers_allow(state, action) {
                each(action);
            }
        });

        // Wrong disks, reports and forced elections exist only with the safeguards.
        if !self.rule_set.has_safeguards() {
            return;
        }
        let image = &state.controller().image;
        for n in 1..=self.bounds.brokers {
            // A snapshot is a saved state of a broker's disk, to which that disk can later go back.
            if self.may_go_wrong(budgets, n, |other| state.broker(other).snapshot.is_some()) {
                self.enabled_disk(n, state.broker(n), each);
            }
            // Reports are not queued. `report` derives from the broker's state what it is telling
            // the controller now: an objection to its leader, the end of its log once it is
            // elected, or that the partition has had records.
            if let Some(report) = report(state.broker(n))
                && let Some(arrival) = self.arrival(image, budgets, n, &report)
            {
                each(arrival);
            }
            // An operator may force the election of an active replica that knows that there is no
            // leader, unless its report would get it elected anyway.
            if Self::may_be_forced(image, budgets)
                && let Some(report) = log_report(n, state.broker(n))
                && controller::may_force(&self.actor, state.controller(), &report)
            {
                each(Action::ForceElection { to: n });
            }
        }
    }

    /// The part of a forced election's guard that reads no broker.
    pub(crate) fn may_be_forced(image: &Image, budgets: Budgets) -> bool {
        budgets.forced_elections() > 0 && image.leader.is_none()
    }

    pub(crate) fn may_restart(&self, image: &Image, n: Node) -> bool {
        self.actor.rules.may_register(image.registered(n).state)
    }

    /// Whether a wrong disk is left for this broker. A snapshot reserves one for its own broker.
    pub(crate) fn may_go_wrong(
        &self,
        budgets: Budgets,
        n: Node,
        has_snapshot: impl Fn(Node) -> bool,
    ) -> bool {
        let reserved =
            (1..=self.bounds.brokers).filter(|other| *other != n && has_snapshot(*other));
        usize::from(budgets.wrong_disks()) > reserved.count()
    }

    /// The actions that give a broker a wrong disk, or take the snapshot for one.
    pub(crate) fn enabled_disk(&self, n: Node, broker: &BrokerView, each: &mut dyn FnMut(Action)) {
        if broker.life != ProcessState::Up {
            rollbacks(broker).for_each(|end| each(Action::RollBack { broker: n, end }));
        }
        if broker.snapshot.is_some() {
            return;
        }
        if broker.life == ProcessState::Up && self.may_remove_records(broker) {
            each(Action::Snapshot { broker: n });
        }
        // The model has no producer snapshot for the records that an alteration deletes.
        if broker.life == ProcessState::Crashed && self.bounds.sends == 0 {
            for (start, end) in alterations(broker) {
                each(Action::AlterDisk { broker: n, start, end });
            }
        }
    }

    /// Whether a step of this broker could remove a record. Until then, its earlier logs are
    /// prefixes of its log, and a rollback to them needs no snapshot.
    fn may_remove_records(&self, broker: &BrokerView) -> bool {
        if self.bounds.deletions > 0 || self.bounds.reassignments > 0 {
            return !broker.log.is_empty();
        }
        let is_older = |last: &Record| Some(last.epoch) < broker.role.epoch();
        broker.leads().is_none() && broker.log.last().is_some_and(is_older)
    }

    /// The arrival of a broker's report, unless the controller would ignore it.
    pub(crate) fn arrival(
        &self,
        image: &Image,
        budgets: Budgets,
        broker: Node,
        report: &Report,
    ) -> Option<Action> {
        // A report of records matters only while a power loss can still destroy a copy.
        let is_idle = self.skips_idle_reports && !budgets.has(Budget::PowerLosses);
        match effect_of(image, broker, report)? {
            Event::Object(_) => Some(Action::Object { broker }),
            Event::BeginEpoch { .. } => Some(Action::BeginEpoch { broker }),
            Event::HasRecords if !is_idle => Some(Action::ReportRecords { broker }),
            _ => None,
        }
    }

    /// The numbers of records that a broker can apply in one step.
    pub(crate) fn batches(&self, unread: usize) -> RangeInclusive<u8> {
        match self.bounds.metadata {
            Metadata::Coalesced => 1..=unread as u8,
            Metadata::OneByOne => 1..=unread.min(1) as u8,
        }
    }

    /// The actions of a running broker.
    fn enabled_up(
        &self,
        state: &State<'_>,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        each: &mut dyn FnMut(Action),
    ) {
        for records in self.batches(network::unread(state, n).count()) {
            each(Action::ApplyMetadata { broker: n, records });
        }

        // The plain records are those that do not come from the idempotent producer.
        let has_more = state.client().produced < self.bounds.plain_records();
        if broker.leads().is_some() && has_more {
            self.bounds.acks.iter().for_each(|&acks| each(Action::Produce { broker: n, acks }));
        }
        self.enabled_locally(budgets, n, broker, &mut |action| {
            if self.do_brokers_allow(state, action) {
                each(action);
            }
        });

        if budgets.has(Budget::Resets) {
            // Each pair of nodes is listed once, by its higher id, and 0 is the controller. Only a
            // connection with a message in flight is reset.
            let others = (0..n).filter(|other| state.is_reachable(*other));
            let busy = others.filter(|other| network::is_busy(state, *other, n));
            busy.for_each(|other| each(Action::Reset { one: other, other: n }));
        }
    }

    /// The actions that depend on nothing but this broker and the budgets.
    pub(crate) fn enabled_locally(
        &self,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        each: &mut dyn FnMut(Action),
    ) {
        if broker.life != ProcessState::Up {
            // The machine can still lose power after the process has exited. Flushed records
            // survive.
            if let Some(flushed) = flushed_after(broker) {
                self.enabled_power_losses(budgets, n, broker, flushed, each);
            }
            return;
        }
        if broker.leads().is_some() {
            self.enabled_leader(budgets, n, broker, each);
        }

        // A delayed produce either gets its response, which is the `Verdict`, or may time out.
        if !broker.waiting.is_empty() {
            let is_ready = leader::readiness(self.actor_of(n), broker);
            let ready = broker.waiting.iter().filter(|produce| is_ready(produce)).count();
            if ready > 0 {
                each(Action::Verdict { broker: n });
            }
            if budgets.has(Budget::Timeouts) && ready < broker.waiting.len() {
                each(Action::TimeOut { broker: n });
            }
        }

        // The follower has learned where its log diverges, and has yet to truncate it.
        if broker.diverged.is_some() {
            each(Action::Truncate { broker: n });
        }
        if budgets.has(Budget::Checkpoints) && broker.hw != broker.hw_checkpoint {
            each(Action::Checkpoint { broker: n });
        }
        if budgets.has(Budget::Flushes) && broker.flushing.is_none() && !broker.log.is_empty() {
            each(Action::Flush { broker: n });
        }
        if budgets.has(Budget::Crashes) {
            each(Action::Crash { broker: n });
        }
        self.enabled_power_losses(budgets, n, broker, 0, each);
    }

    /// Those of [`Self::enabled_locally`] that only a leader can take.
    fn enabled_leader(
        &self,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        each: &mut dyn FnMut(Action),
    ) {
        let actor = self.actor_of(n);
        // Under an exact clock the shrink task is free to run (`Tick`), because time passes only in
        // clock jumps. Under a slow one, any follower that is behind may be found lagging, so a run
        // that would shrink the ISR counts as a failure.
        if self.bounds.clock == Clock::Exact {
            each(Action::Tick { broker: n });
        } else if budgets.has(Budget::LagChecks) && isr::shrunk_isr(actor, broker).is_some() {
            each(Action::LagCheck { broker: n });
        }

        // A budget of sends means that the producer is idempotent. It may send any of its batches,
        // for the first time or again. A leader that has deleted all it knew of the producer would
        // accept any sequence number, so that one gets at most the first batch.
        if self.bounds.sends > 0 {
            let last = producers::last_to_send(broker, self.bounds.records);
            let values = self.settled_records + 1..=last;
            let values = values.filter(|value| budgets.allows_send(*value));
            values.for_each(|value| each(Action::Send { broker: n, value }));
        }

        let may_delete = self.bounds.sends == 0 || self.bounds.has_two_producers();
        if budgets.has(Budget::Deletions) && may_delete {
            // A record is not deleted while its produce is delayed.
            let end = broker.waiting.first().map_or(leo(broker), |produce| produce.offset);
            for to in broker.log_start.max(self.settled_records) + 1..=end {
                if actor.rules.may_delete(to, broker.hw, actor.facts(broker)) {
                    each(Action::DeleteRecords { broker: n, to });
                }
            }
        }

        // A proposal is still pending, but neither it nor its response is on the way.
        if isr::lost_its_proposal(broker) {
            each(Action::Resend { broker: n });
        }
    }

    /// The actions that the controller's state and the budgets allow. Some also have
    /// [conditions](Self::conditions) on brokers, and an election by logs needs their reports.
    pub(crate) fn enabled_controller(
        &self,
        controller: &ControllerView,
        budgets: Budgets,
        is_up: impl Fn(Node) -> bool,
        each: &mut dyn FnMut(Action),
    ) {
        let image = &controller.image;
        for n in 1..=self.bounds.brokers {
            let registered = image.registered(n);
            let up = is_up(n);
            let in_session = registered.state != Session::Fenced;
            let active = registered.state == Session::Active;
            // A dead broker's session can always expire. Expiring that of a running broker is a
            // failure of its own, with a budget.
            if in_session && !up {
                each(Action::Fence { broker: n });
            }
            if in_session && up && budgets.has(Budget::Fences) {
                each(Action::FenceRunning { broker: n });
            }
            if !in_session && up {
                each(Action::Unfence { broker: n });
            }
            if active && up && budgets.has(Budget::Shutdowns) {
                each(Action::ShutDown { broker: n });
            }
            // A controlled shutdown ends only after the leadership has moved away.
            if registered.state == Session::ShuttingDown && up && image.leader != Some(n) {
                each(Action::Stop { broker: n });
            }
            let movable =
                active && image.isr.contains(&n) && image.leader.is_some_and(|leader| leader != n);
            if budgets.has(Budget::Moves)
                && movable
                && controller::may_move_to(&self.actor, image, n)
            {
                each(Action::Move { to: n });
            }
        }

        // With the ISR and the ELR both empty, the controller may compare the replicas' logs.
        if image.has_no_candidate() {
            each(Action::ElectByLogs);
        }
        if budgets.has(Budget::MinIsrChanges) {
            let others = (1..=self.bounds.brokers).filter(|to| *to != image.min_isr);
            others.for_each(|to| each(Action::ChangeMinIsr { to }));
        }
        if budgets.has(Budget::Reassignments) {
            reassignment::targets(&self.actor, image).for_each(|to| each(Action::Reassign { to }));
        }

        // A reassignment that removes replicas completes once the remaining ISR members have
        // reported that they flush. `relied_on` lists them if nothing else is missing.
        //
        // The reports and the completion are one step. A change of the partition voids a report,
        // and a failure that the controller has not noticed commutes with the completion.
        if !reassignment::relied_on(&self.actor, image).is_empty() {
            each(Action::CompleteReassignment);
        }

        // `old` is a deposed controller that has not noticed yet. There is at most one at a time.
        match controller.old {
            Some(_) => each(Action::StepDown),
            None if budgets.has(Budget::ControllerFailovers) => each(Action::ControllerFailover),
            None => {}
        }
        if self.bounds.clock == Clock::Exact {
            if budgets.has(Budget::ClockJumps) {
                each(Action::ClockJump);
            }
            if budgets.has(Budget::ClockSetbacks) {
                each(Action::ClockSetback);
            }
        }
    }

    /// What an action requires of brokers, given the controller's image.
    pub(crate) fn conditions(&self, image: &Image, action: Action) -> Vec<(Node, Condition)> {
        match action {
            Action::Unfence { broker } => {
                vec![(broker, Condition::HasMetadata { epoch: image.registered(broker).epoch })]
            }
            Action::Stop { broker } => vec![(broker, Condition::HasResigned)],
            Action::DeleteRecords { broker, to } => {
                vec![(broker, Condition::MayDelete { to, leader_epoch: image.leader_epoch })]
            }
            Action::CompleteReassignment => {
                let flushes = Condition::Flushes { partition_epoch: image.partition_epoch };
                let remaining = reassignment::relied_on(&self.actor, image);
                remaining.into_iter().map(|n| (n, flushes)).collect()
            }
            Action::Produce { .. }
            | Action::DeliverFetch { .. }
            | Action::DeliverFetchAnswer { .. }
            | Action::Verdict { .. }
            | Action::ApplyMetadata { .. }
            | Action::LagCheck { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::DeliverAlterPartitionAnswer { .. }
            | Action::Crash { .. }
            | Action::PowerLoss { .. }
            | Action::Restart { .. }
            | Action::Fence { .. }
            | Action::Move { .. }
            | Action::Checkpoint { .. }
            | Action::FenceRunning { .. }
            | Action::ShutDown { .. }
            | Action::Reset { .. }
            | Action::Resend { .. }
            | Action::ChangeMinIsr { .. }
            | Action::TimeOut { .. }
            | Action::Truncate { .. }
            | Action::Tick { .. }
            | Action::ClockJump
            | Action::ClockSetback
            | Action::ControllerFailover
            | Action::AskOldController { .. }
            | Action::StepDown
            | Action::Flush { .. }
            | Action::Reassign { .. }
            | Action::Send { .. }
            | Action::ElectByLogs
            | Action::ForceElection { .. }
            | Action::AlterDisk { .. }
            | Action::Object { .. }
            | Action::ReportRecords { .. }
            | Action::BeginEpoch { .. }
            | Action::Snapshot { .. }
            | Action::RollBack { .. } => Vec::new(),
        }
    }

    /// Checks the part of an action's guard that reads the states of brokers.
    fn do_brokers_allow(&self, state: &State<'_>, action: Action) -> bool {
        if action == Action::ElectByLogs {
            return self.has_all_logs(state.controller(), &self.log_reports(state));
        }
        let image = &state.controller().image;
        if let Action::Move { to } = action
            && self.actor.rules.reads(Knowledge::Logs)
        {
            return controller::may_lead(&self.actor, image, &self.log_ends(state), to);
        }
        let conditions = self.conditions(image, action);
        conditions.iter().all(|(n, condition)| condition.holds(state.broker(*n)))
    }

    pub(crate) fn has_all_logs(&self, controller: &ControllerView, reports: &[LogReport]) -> bool {
        controller::awaited_logs(&self.actor, controller, reports).is_some()
    }

    /// The log reports that are on their way. They arrive in one step, because only the last of
    /// them has an effect, and a log does not change while its replica knows of no leader.
    pub(super) fn log_reports(&self, state: &State<'_>) -> Vec<LogReport> {
        (1..=self.bounds.brokers).filter_map(|n| log_report(n, state.broker(n))).collect()
    }

    /// The logs of the running brokers, if a rule compares them in elections.
    pub(super) fn log_ends(&self, state: &State<'_>) -> Vec<LogEnd> {
        if !self.actor.rules.reads(Knowledge::Logs) {
            return Vec::new();
        }
        (1..=self.bounds.brokers).filter_map(|n| LogEnd::of(n, state.broker(n))).collect()
    }

    /// Enables one power loss for each log prefix that may survive. At least `least` records
    /// survive, and so do the flushed ones.
    #[inline]
    fn enabled_power_losses(
        &self,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        least: u8,
        each: &mut dyn FnMut(Action),
    ) {
        if !budgets.has(Budget::PowerLosses) {
            return;
        }
        let least = least.max(broker.flushed);
        let log_end = leo(broker);
        for keep in least..=log_end {
            if self.bounds.flush == Flush::Any || keep == least || keep == log_end {
                each(Action::PowerLoss { broker: n, keep });
            }
        }
    }
}

/// The part of a guard that reads a broker, if the rest reads the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Condition {
    /// The incarnation with this broker epoch has applied metadata.
    HasMetadata {
        epoch: u8,
    },
    HasResigned,
    /// Rule W2: the leader knows that it may delete the records below `to`, or the controller would
    /// allow it.
    MayDelete {
        to: u8,
        leader_epoch: u8,
    },
    /// Rule J12: the replica can report that it flushes in the current partition epoch.
    Flushes {
        partition_epoch: u8,
    },
}

impl Condition {
    pub(crate) fn holds(self, broker: &BrokerView) -> bool {
        match self {
            Self::HasMetadata { epoch } => {
                broker.role.epoch().is_some() && broker.broker_epoch == epoch
            }
            Self::HasResigned => broker.leads().is_none(),
            Self::MayDelete { to, leader_epoch } => {
                let is_allowed = broker.checks.is_none_or(|checks| Some(to) <= checks.deletable);
                is_allowed || broker.leads() == Some(leader_epoch)
            }
            Self::Flushes { partition_epoch } => {
                broker.flushes_appends && broker.partition_epoch == partition_epoch
            }
        }
    }
}

/// Returns how many records of a dead broker are durable, or `None` if a power loss cannot destroy
/// any. The result is `None` after a clean shutdown (rule D3), unless the broker wrongly skipped
/// its final flush.
fn flushed_after(broker: &BrokerView) -> Option<u8> {
    match broker.life {
        ProcessState::Crashed => Some(0),
        ProcessState::Stopped => broker.flushing.map(|flush| flush.uncut),
        ProcessState::Up | ProcessState::PowerLost => None,
    }
}

/// The enabled message deliveries.
pub(super) fn deliveries(state: &State<'_>) -> impl Iterator<Item = Action> {
    network::heads(state).filter(|message| state.is_reachable(message.envelope.to)).map(delivery)
}

/// The action that delivers a message.
pub(crate) fn delivery(message: &InFlight) -> Action {
    let Envelope { from, to, .. } = message.envelope;
    let connection = message.connection;
    match message.kind() {
        Kind::Fetch => Action::DeliverFetch { from, to, connection },
        Kind::FetchAnswer => Action::DeliverFetchAnswer { from, to },
        Kind::AlterPartition => Action::DeliverAlterPartition { from, connection },
        Kind::AlterPartitionAnswer => Action::DeliverAlterPartitionAnswer { to },
    }
}
