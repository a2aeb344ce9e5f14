//! The transition relation: which actions are enabled in a state, and what each one does.
//!
//! Disruptions (crashes, fences, ...) are limited by budgets; deliveries and recovery are not.

use klog_trace::open::action::{CONTROLLER, Connection, Node};
use klog_trace::open::bounds::{Budget, Clock, Flush, Interleaving, Metadata};
use klog_trace::open::message::Kind;
use klog_trace::open::view::{ProcessState, Session};
use klog_trace::open::{Action, BrokerView, Envelope, Ghost, World as _};
use levelwise::system::{Effect, Reaction, Step};

use super::{LocalEvent, Partition, footprint};
use crate::open::protocol::broker::{isr, leader};
use crate::open::protocol::controller;
use crate::open::protocol::node::{Event, LastImage};
use crate::open::protocol::producers;
use crate::open::protocol::rules::BrokerFacts;
use crate::open::system::network::{self, InFlight, QueueItem};
use crate::open::system::state::{Budgets, State, StateExt};

type PartitionStep<'b, 'a> = Step<'b, 'a, Partition>;

impl Partition {
    /// Every enabled action, in a fixed order.
    pub(super) fn enabled(&self, state: &State<'_>, each: &mut impl FnMut(Action)) {
        let budgets = state.budgets();
        deliveries(state).for_each(&mut *each);
        if state.controller().old.is_some() {
            // A proposal may reach the deposed controller. That controller can only respond, so
            // skip the proposals on broken connections, whose responses would be lost.
            let open = |m: &&InFlight| m.connection == Connection::Open;
            let proposals = network::heads(state).filter(|m| m.kind() == Kind::AlterPartition);
            let proposals = proposals.filter(open).map(|m| m.envelope.from);
            proposals.for_each(|from| each(Action::AskOldController { from }));
        }
        for n in 1..=self.bounds.brokers {
            let broker = state.broker(n);
            if broker.life == ProcessState::Up {
                self.enabled_up(state, budgets, n, broker, each);
            } else {
                let registered = state.controller().image.registered(n).state;
                if self.actor.rules.may_register(registered) {
                    each(Action::Restart { broker: n });
                }
                self.enabled_locally(budgets, n, broker, each);
            }
        }
        self.enabled_controller(state, each);
    }

    fn enabled_up(
        &self,
        state: &State<'_>,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        each: &mut impl FnMut(Action),
    ) {
        let unread = network::unread(state, n).count() as u8;
        let unread = match self.bounds.metadata {
            Metadata::Coalesced => unread,
            Metadata::OneByOne => unread.min(1),
        };
        (1..=unread).for_each(|records| each(Action::ApplyMetadata { broker: n, records }));
        let has_more = state.client().produced < self.bounds.plain_records();
        if broker.leads().is_some() && has_more {
            self.bounds.acks.iter().for_each(|&acks| each(Action::Produce { broker: n, acks }));
        }
        self.enabled_locally(budgets, n, broker, each);
        if budgets.has(Budget::Resets) {
            let others = (0..n).filter(|other| state.is_reachable(*other));
            let busy = others.filter(|other| network::is_busy(state, *other, n));
            busy.for_each(|other| each(Action::Reset { one: other, other: n }));
        }
    }

    /// The actions that depend on nothing but this broker and the budgets.
    pub(super) fn enabled_locally(
        &self,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        each: &mut impl FnMut(Action),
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
            match self.bounds.clock {
                Clock::Exact => each(Action::Tick { broker: n }),
                Clock::Slow
                    if budgets.has(Budget::LagChecks)
                        && isr::shrunk_isr(&self.actor, broker).is_some() =>
                {
                    each(Action::LagCheck { broker: n });
                }
                Clock::Slow => {}
            }
            if budgets.has(Budget::Sends) {
                let last = producers::last_to_send(broker, self.bounds.records);
                (1..=last).for_each(|value| each(Action::Send { broker: n, value }));
            }
            if budgets.has(Budget::Deletions)
                && (self.bounds.sends == 0 || self.bounds.has_two_producers())
            {
                let may_delete =
                    |to: &u8| self.actor.rules.may_delete(*to, broker.hw, BrokerFacts::of(broker));
                // A record is not deleted while its produce is delayed.
                let end = broker.waiting.first().map_or(broker.log.len() as u8, |w| w.offset);
                let ends = (broker.log_start + 1..=end).filter(may_delete);
                ends.for_each(|to| each(Action::DeleteRecords { broker: n, to }));
            }
            if isr::lost_its_proposal(broker) {
                each(Action::Resend { broker: n });
            }
        }
        let is_ready = leader::readiness(&self.actor, broker);
        let ready = broker.waiting.iter().filter(|produce| is_ready(produce)).count();
        if ready > 0 {
            each(Action::Verdict { broker: n });
        }
        if budgets.has(Budget::Timeouts) && ready < broker.waiting.len() {
            each(Action::TimeOut { broker: n });
        }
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

    fn enabled_controller(&self, state: &State<'_>, each: &mut impl FnMut(Action)) {
        let (image, budgets) = (&state.controller().image, state.budgets());
        for n in 1..=self.bounds.brokers {
            let (broker, registered) = (state.broker(n), image.registered(n));
            let up = broker.life == ProcessState::Up;
            let in_session = registered.state != Session::Fenced;
            let active = registered.state == Session::Active;
            if in_session && !up {
                each(Action::Fence { broker: n });
            }
            if in_session && up && budgets.has(Budget::Fences) {
                each(Action::FenceRunning { broker: n });
            }
            if !in_session && up && state.has_metadata(n) && registered.epoch == broker.broker_epoch
            {
                each(Action::Unfence { broker: n });
            }
            if active && up && budgets.has(Budget::Shutdowns) {
                each(Action::ShutDown { broker: n });
            }
            let leads = image.leader == Some(n) || broker.leads().is_some();
            if registered.state == Session::ShuttingDown && up && !leads {
                each(Action::Stop { broker: n });
            }
            let movable = active && image.isr.contains(&n) && image.leader.is_some_and(|l| l != n);
            if budgets.has(Budget::Moves) && movable {
                each(Action::Move { to: n });
            }
        }
        if self.can_recover(state) {
            each(Action::RECOVER);
        }
        if budgets.has(Budget::MinIsrChanges) {
            let others = (1..=self.bounds.brokers).filter(|to| *to != image.min_isr);
            others.for_each(|to| each(Action::ChangeMinIsr { to }));
        }
        if budgets.has(Budget::Reassignments) {
            controller::reassignments(image).for_each(|to| each(Action::Reassign { to }));
        }
        match state.controller().old {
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

    /// Enables one power loss for each log prefix that may survive. At least `least` records
    /// survive.
    #[inline]
    fn enabled_power_losses(
        &self,
        budgets: Budgets,
        n: Node,
        broker: &BrokerView,
        least: u8,
        each: &mut impl FnMut(Action),
    ) {
        if budgets.has(Budget::PowerLosses) {
            let all = broker.log.len() as u8;
            let may_keep = |keep: &u8| match self.bounds.flush {
                Flush::Any => true,
                Flush::NoneOrAll => *keep == least || *keep == all,
            };
            let keeps = (least..=all).filter(may_keep);
            keeps.for_each(|keep| each(Action::PowerLoss { broker: n, keep }));
        }
    }

    /// Takes an enabled action, then drops stale messages.
    pub(super) fn take_step(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        self.step_keeping_stale(step, action);
        // A newer leader epoch can make any of the broker's messages stale.
        if let Action::ApplyMetadata { broker, .. } = action
            && step.state.broker(broker).role.epoch() != step.before.broker(broker).role.epoch()
            && step.defer_discards()
        {
            return;
        }
        let stale = network::take_all(step, |state, flight| {
            flight.message().message().is_some_and(|m| self.is_stale(state, m))
        });
        step.told.discarded.extend(stale);
    }

    /// Takes an enabled action and updates the history variables, but keeps stale messages.
    pub(super) fn step_keeping_stale(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        self.act(step, action);
        if self.bounds.interleaving == Interleaving::Merged
            && let Action::DeliverFetch { from: follower, to: leader, .. } = action
        {
            self.deliver_idle_response(step, leader, follower);
        }
        self.update_ghost(step, action);
    }

    /// Takes an enabled action, without reductions or updates to the history variables.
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
                self.deactivate(step, Event::Fence { broker });
            }
            Action::Unfence { broker } => self.react_controller(step, Event::Unfence { broker }),
            Action::ShutDown { broker } => self.deactivate(step, Event::ShutDown { broker }),
            Action::Move { to } => self.react_controller(step, Event::Move { to }),
            Action::ChangeMinIsr { to } => self.react_controller(step, Event::ChangeMinIsr { to }),
            Action::RECOVER => self.recover(step),
            Action::Tick { broker } => self.react(step, broker, broker, Event::Tick),
            Action::ClockJump => self.react_brokers(step, &Event::ClockJump),
            Action::ClockSetback => self.react_brokers(step, &Event::ClockSetback),
            Action::DeleteRecords { broker, to } => {
                self.react(step, broker, broker, Event::DeleteRecords { to });
            }
            Action::ControllerFailover => self.react_controller(step, Event::TakeOver),
            Action::AskOldController { from } => self.ask_old_controller(step, from),
            Action::StepDown => self.react_controller(step, Event::StepDown),
            Action::Flush { broker } => self.react(step, broker, broker, Event::Flush),
            Action::Reassign { to } => self.react_controller(step, Event::Reassign { to }),
        }
        self.update_last_known_elr(step);
        Self::spend(step, action);
    }

    /// Charges a disruption to its budget.
    fn spend(step: &mut PartitionStep<'_, '_>, action: Action) {
        if Budget::of(action).is_none() {
            return;
        }
        let mut budgets: Budgets = step.state.budgets();
        budgets.spend(action);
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
        let before = network::replace_applied(step, broker, at_start, LastImage::of(image));
        self.react(step, broker, CONTROLLER, Event::Delta(before, image.clone()));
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
        // Rule B1: a rejected registration (error 101) changes nothing, and the broker retries.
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

    fn deliver(
        &self,
        step: &mut PartitionStep<'_, '_>,
        from: Node,
        to: Node,
        on: Connection,
        kind: Kind,
    ) {
        let message = network::take(step, from, to, on, kind);
        let message = message.expect("an enabled action delivers a message");
        let message = if self.actor.rules.sends_what_was_read() {
            message
        } else {
            network::read_again(step, message)
        };
        step.told.response_lost = on == Connection::Broken;
        let reaction = step.react_to_message(to.into(), message);
        self.send_all(step, to, reaction);
    }

    /// Delivers an AlterPartition request to the deposed controller. One actor models both
    /// controllers, since a failover copies the state.
    fn ask_old_controller(&self, step: &mut PartitionStep<'_, '_>, from: Node) {
        let kind = Kind::AlterPartition;
        let proposal = network::take(step, from, CONTROLLER, Connection::Open, kind);
        let proposal = proposal.and_then(|flight| flight.message().message());
        let proposal = proposal.expect("an enabled action delivers a message");
        self.react(step, CONTROLLER, from, Event::AskOld(proposal.envelope.message.clone()));
    }

    /// Delivers an event to one actor, and carries out the effects.
    fn react(&self, step: &mut PartitionStep<'_, '_>, me: Node, src: Node, event: Event) {
        let reaction = step.react_to_event(me.into(), &LocalEvent { peer: src, event });
        self.send_all(step, me, reaction);
    }

    fn react_brokers(&self, step: &mut PartitionStep<'_, '_>, event: &Event) {
        (1..=self.bounds.brokers).for_each(|n| self.react(step, n, n, event.clone()));
    }

    pub(super) fn react_controller(&self, step: &mut PartitionStep<'_, '_>, event: Event) {
        self.react(step, CONTROLLER, CONTROLLER, event);
    }

    /// Delivers a fence or a shutdown to the controller. The event's unused sender field carries
    /// the election order, so that the order is part of the reaction's cache key.
    fn deactivate(&self, step: &mut PartitionStep<'_, '_>, event: Event) {
        self.react(step, CONTROLLER, step.told.order.0, event);
    }

    /// Carries out a reaction's effects: queues its messages, and delivers its events immediately.
    pub(crate) fn send_all(&self, step: &mut PartitionStep<'_, '_>, me: Node, reaction: Reaction) {
        for n in reaction.effects() {
            match step.effect(n) {
                Effect::Send(number) => self.send(step, number),
                Effect::Event(LocalEvent { peer, event }) => {
                    if let Event::Answer(response) = event {
                        step.told.answers.push(response);
                    }
                    self.react(step, peer, me, event);
                }
            }
        }
    }

    fn send(&self, step: &mut PartitionStep<'_, '_>, number: u32) {
        match step.message(number) {
            QueueItem::Message(message) => {
                step.told.sent.push(number);
                let kind = message.kind();
                let is_response = !kind.is_request();
                let response_lost = is_response && step.told.response_lost;
                let tries_again = kind == Kind::Fetch;
                let reached = || step.state.is_reachable(message.envelope.to);
                if !response_lost && (tries_again || reached()) {
                    step.send(number);
                }
            }
            QueueItem::Applied(..) => unreachable!("it is never sent"),
            // The controller publishes a record to every running broker.
            QueueItem::Record(n, image) => {
                if step.state.is_reachable(*n) && self.concerns(step, *n, image) {
                    step.send(number);
                    step.told.published_to.push(*n);
                }
            }
        }
    }

    fn update_ghost(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        let (before, after) = (self.view(step.before), self.view(step.state));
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

fn delivery(m: &InFlight) -> Action {
    let (&Envelope { from, to, .. }, connection) = (&m.envelope, m.connection);
    match m.kind() {
        Kind::Fetch => Action::DeliverFetch { from, to, connection },
        Kind::FetchAnswer => Action::DeliverFetchAnswer { from, to },
        Kind::AlterPartition => Action::DeliverAlterPartition { from, connection },
        Kind::AlterPartitionAnswer => Action::DeliverAlterPartitionAnswer { to },
    }
}
