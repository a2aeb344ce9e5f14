//! The simulator: runs a real cluster on a seeded random schedule and records its process logs.
//!
//! The enabled actions are derived from the real processes and the messages in flight. The model is
//! never consulted.
//!
//! An [`Action`] is one step, such as the delivery of a message or a crash. The *bounds* of a run
//! have a *budget* for each kind of failure, which is how often it may happen. A *view* is a node's
//! state as the logs show it, and the controller's `image` is its metadata of the partition. The
//! controller is process 0.

use klog::storage::disk::MemDisk;
use klog_replay::adapter::{AdapterError, Cluster, FrameId, InFlightMessage, StepOutput, Storage};
use klog_sim::rng::SplitMix64;
use klog_terms::action::{CONTROLLER, Connection, Node};
use klog_terms::bounds::{Bounds, Budget, Clock, Interleaving, Metadata};
use klog_terms::view::{FollowerState, Session};
use klog_terms::{
    Action, BrokerView, ClientResponse, ControllerView, Envelope, Message, MetadataVersion,
    ProcessState, Role, RuleSet,
};
use serde::Serialize;

use super::logs::{
    EventData, EventKind, FORMAT, Footer, Header, HeartbeatKind, Logs, SentMessage, VERSION,
    write_event, write_line,
};
use crate::anomalies::clients::ClusterClients;

/// A run stops at this epoch, because the log format stores epochs in a byte.
const MAX_EPOCH: u8 = 250;

/// A run in progress.
#[derive(Clone)]
pub struct Simulation {
    cluster: Cluster<MemDisk>,
    recorder: Recorder,
    bounds: Bounds,
    /// The latest view of each broker, b1 first.
    brokers: Vec<BrokerView>,
    controller: ControllerView,
    /// The remaining budgets.
    left: [u8; Budget::ALL.len()],
    /// The number of Produce requests sent, whether or not their records were appended.
    produce_requests: u32,
    /// The number of records that were appended.
    produced: u8,
    /// Counters for the events that several processes log, indexed by a pair of ids. The pair is
    /// the two ends for a disconnect, (b, b) for a heartbeat of b, and (0, 0) for a clock change.
    shared_counts: Vec<u32>,
    clients: Option<ClusterClients>,
}

impl Simulation {
    /// A new cluster within these bounds.
    pub fn new(run: &str, bounds: &Bounds) -> Result<Self, AdapterError> {
        Self::create(bounds, Some(run))
    }

    /// Like [`Self::new`], but logs no events.
    pub fn unlogged(bounds: &Bounds) -> Result<Self, AdapterError> {
        Self::create(bounds, None)
    }

    fn create(bounds: &Bounds, run: Option<&str>) -> Result<Self, AdapterError> {
        let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
        // The logs have no event for an election by logs, so the code runs at metadata version 1,
        // which recovers as Kafka does. The 0 is the budget for wrong disks.
        let cluster = Cluster::under(RuleSet::plain_at(MetadataVersion::V1), &bounds, 0)?;
        let recorder = Recorder::for_cluster(&cluster, run, &bounds)?;
        let brokers = (1..=bounds.brokers).map(|id| cluster.observe(id));
        let size = usize::from(bounds.brokers) + 1;
        Ok(Self {
            brokers: brokers.collect::<Result<_, _>>()?,
            controller: cluster.observe_controller()?,
            left: bounds.budgets(),
            produce_requests: 0,
            produced: 0,
            shared_counts: vec![0; size * size],
            clients: None,
            cluster,
            recorder,
            bounds,
        })
    }

    /// Adds consumers that poll after every step.
    pub fn with_clients(mut self) -> Result<Self, AdapterError> {
        self.clients = Some(ClusterClients::for_cluster(&self.cluster, &self.bounds)?);
        Ok(self)
    }

    /// The clients added by [`Self::with_clients`].
    pub fn clients(&self) -> Option<&ClusterClients> {
        self.clients.as_ref()
    }

    /// Takes up to `steps` random steps and returns how many. Stops early at the epoch limit.
    pub fn run(&mut self, rng: &mut SplitMix64, steps: usize) -> Result<usize, AdapterError> {
        for taken in 0..steps {
            let actions = self.enabled();
            let Some(action) = self.choose(&actions, rng, steps - taken) else {
                return Ok(taken);
            };
            self.take(action)?;
            if self.is_at_epoch_limit() {
                return Ok(taken + 1);
            }
        }
        Ok(steps)
    }

    /// Whether the action's budget, if it has one, is not used up.
    pub fn can_afford(&self, action: Action) -> bool {
        Budget::spent_by(action).is_none_or(|budget| self.left[budget as usize] > 0)
    }

    /// The logs of all processes.
    pub fn finish(self) -> Logs {
        self.recorder.finish()
    }

    /// How many events the processes wrote.
    pub fn events(&self) -> usize {
        self.recorder.events()
    }

    /// Whether an epoch is about to overflow.
    pub fn is_at_epoch_limit(&self) -> bool {
        let image = &self.controller.image;
        let largest = image.leader_epoch.max(image.partition_epoch);
        largest.max(self.controller.last_broker_epoch) >= MAX_EPOCH
    }

    /// The enabled actions, in a fixed order.
    pub fn enabled(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        // Only the oldest message of a channel can be delivered. `old` is set while a deposed
        // controller has not noticed its successor, and may still get requests.
        let next = self.cluster.in_flight_messages().filter(|message| message.is_next);
        for message in next.filter(|message| self.cluster.is_running(message.envelope.to)) {
            actions.push(delivery(&message));
            if self.controller.old.is_some() {
                actions.extend(delivery_to_deposed(&message));
            }
        }

        for (id, broker) in (1..).zip(&self.brokers) {
            if is_up(broker) {
                self.broker_actions(id, broker, &mut actions);
            } else {
                actions.push(Action::Restart { broker: id });
            }
            // A machine can lose power after its process has crashed. A clean stop has flushed the
            // log.
            let may_lose = is_up(broker) || broker.life == ProcessState::Crashed;
            if may_lose && self.has_budget(Budget::PowerLosses) {
                // Any prefix of the log may survive.
                let keeps = 0..=broker.log.len() as u8;
                actions.extend(keeps.map(|keep| Action::PowerLoss { broker: id, keep }));
            }
            self.session_actions(id, broker, &mut actions);
        }

        self.controller_actions(&mut actions);
        actions
    }

    fn has_budget(&self, budget: Budget) -> bool {
        self.left[budget as usize] > 0
    }

    fn broker_actions(&self, id: Node, broker: &BrokerView, actions: &mut Vec<Action>) {
        // The broker may apply any number of its unread metadata records as one update.
        let unread = self.cluster.unread(id) as u8;
        let at_once = if self.bounds.metadata == Metadata::OneByOne { 1 } else { unread };
        let records = 1..=unread.min(at_once);
        actions.extend(records.map(|records| Action::ApplyMetadata { broker: id, records }));
        if let Role::Leader { .. } = broker.role {
            self.leader_actions(id, broker, actions);
        }

        // Delayed produces may be completed, which is the action `Verdict`, or may time out.
        if !broker.waiting.is_empty() {
            actions.push(Action::Verdict { broker: id });
            if self.has_budget(Budget::Timeouts) {
                actions.push(Action::TimeOut { broker: id });
            }
        }
        if self.has_budget(Budget::Checkpoints) && broker.hw != broker.hw_checkpoint {
            actions.push(Action::Checkpoint { broker: id });
        }
        if self.has_budget(Budget::Flushes) && broker.flushing.is_none() && !broker.log.is_empty() {
            actions.push(Action::Flush { broker: id });
        }
        if self.has_budget(Budget::Crashes) {
            actions.push(Action::Crash { broker: id });
        }
        if self.has_budget(Budget::Resets) {
            // Only nodes with a lower id are tried, so that each connection is listed once.
            let others = (0..id).filter(|other| self.cluster.is_running(*other));
            let busy = others.filter(|other| self.is_busy(*other, id));
            actions.extend(busy.map(|other| Action::Reset { one: other, other: id }));
        }
    }

    fn leader_actions(&self, id: Node, broker: &BrokerView, actions: &mut Vec<Action>) {
        let Role::Leader { isr, pending, followers, .. } = &broker.role else { return };
        let end = broker.log.len() as u8;
        if self.produced < self.bounds.records {
            let acks = self.bounds.acks.iter();
            actions.extend(acks.map(|&acks| Action::Produce { broker: id, acks }));
        }

        // With the exact clock, the leader decides by itself who lags. With the slow one, a check
        // finds every follower lagging that is not at the log end. `pending` is a proposed ISR, and
        // `proposed_at` is set while an AlterPartition request is in flight.
        let lags =
            |follower: &FollowerState| isr.contains(&follower.broker) && follower.leo != Some(end);
        match self.bounds.clock {
            Clock::Exact => actions.push(Action::Tick { broker: id }),
            Clock::Slow => {
                let may_propose = pending.is_none() && broker.proposed_at.is_none();
                if may_propose && self.has_budget(Budget::LagChecks) && followers.iter().any(lags) {
                    actions.push(Action::LagCheck { broker: id });
                }
            }
        }

        // A proposal without a request in flight has lost its request.
        if pending.is_some() && broker.proposed_at.is_none() {
            actions.push(Action::Resend { broker: id });
        }
        if self.has_budget(Budget::Deletions) {
            // Do not delete a record whose produce is still delayed.
            let end = match broker.waiting.first() {
                Some(delayed) => delayed.offset.min(broker.hw),
                None => broker.hw,
            };
            let ends = broker.log_start + 1..=end;
            actions.extend(ends.map(|to| Action::DeleteRecords { broker: id, to }));
        }
    }

    /// Whether a message is in flight on the open connection between these nodes.
    fn is_busy(&self, one: Node, other: Node) -> bool {
        self.cluster.in_flight_messages().any(|message| {
            let ends = (message.envelope.from, message.envelope.to);
            message.connection == Connection::Open && (ends == (one, other) || ends == (other, one))
        })
    }

    /// Adds the actions that change the broker's session at the controller.
    fn session_actions(&self, id: Node, broker: &BrokerView, actions: &mut Vec<Action>) {
        let registered = self.controller.image.registered(id);
        let up = is_up(broker);
        match registered.state {
            Session::Fenced if up && self.cluster.has_metadata(id) => {
                actions.push(Action::Unfence { broker: id });
            }
            Session::Fenced => {}
            // The session of a dead broker expires without a budget, since that is no further
            // failure.
            _ if !up => actions.push(Action::Fence { broker: id }),
            state => {
                if self.has_budget(Budget::Fences) {
                    actions.push(Action::FenceRunning { broker: id });
                }
                if state == Session::Active && self.has_budget(Budget::Shutdowns) {
                    actions.push(Action::ShutDown { broker: id });
                }
                let leads = self.controller.image.leader == Some(id) || broker.leads().is_some();
                if state == Session::ShuttingDown && !leads {
                    actions.push(Action::Stop { broker: id });
                }
            }
        }
    }

    fn controller_actions(&self, actions: &mut Vec<Action>) {
        let image = &self.controller.image;
        if self.has_budget(Budget::Moves) && image.leader.is_some() {
            let others = image.isr.iter().filter(|n| image.leader != Some(**n));
            let active = others.filter(|n| image.is_active(**n));
            actions.extend(active.map(|&to| Action::Move { to }));
        }
        if self.has_budget(Budget::MinIsrChanges) {
            let others = (1..=self.bounds.brokers).filter(|to| *to != image.min_isr);
            actions.extend(others.map(|to| Action::ChangeMinIsr { to }));
        }
        if self.controller.old.is_some() {
            actions.push(Action::StepDown);
        } else if self.has_budget(Budget::ControllerFailovers) {
            actions.push(Action::ControllerFailover);
        }
        if self.bounds.clock == Clock::Exact {
            if self.has_budget(Budget::ClockJumps) {
                actions.push(Action::ClockJump);
            }
            if self.has_budget(Budget::ClockSetbacks) {
                actions.push(Action::ClockSetback);
            }
        }
        assert!(self.cluster.is_running(CONTROLLER));
    }

    /// Picks one of `actions` at random, spreading the budgeted ones (failures and produces) over
    /// the remaining `steps`.
    pub fn choose(&self, actions: &[Action], rng: &mut SplitMix64, steps: usize) -> Option<Action> {
        let is_budgeted = |action: &Action| self.remaining(*action) > 0;
        let (budgeted, free): (Vec<_>, Vec<_>) = actions.iter().copied().partition(is_budgeted);
        let left: usize = self.left.iter().map(|left| usize::from(*left)).sum();
        let left = left + usize::from(self.bounds.records - self.produced);

        // A budgeted action is taken with probability `left / steps`.
        if free.is_empty() || (!budgeted.is_empty() && rng.ratio(left, steps)) {
            // Pick a kind in proportion to its remaining budget, then one of its actions uniformly.
            let mut kinds: Vec<usize> = budgeted.iter().map(Action::kind_index).collect();
            kinds.sort_unstable();
            kinds.dedup();
            let of_kind =
                |kind: usize| budgeted.iter().filter(move |action| action.kind_index() == kind);
            let weight =
                |kind: usize| of_kind(kind).next().map_or(0, |action| self.remaining(*action));
            let candidates: Vec<&Action> = of_kind(rng.weighted(&kinds, weight)?).collect();
            return Some(*candidates[rng.below(candidates.len())]);
        }
        free.get(rng.below(free.len())).copied()
    }

    /// The remaining budget of an action; 0 if it needs none.
    fn remaining(&self, action: Action) -> usize {
        match (action, Budget::spent_by(action)) {
            (Action::Produce { .. }, _) => (self.bounds.records - self.produced).into(),
            (_, Some(budget)) => self.left[budget as usize].into(),
            _ => 0,
        }
    }

    /// Executes an action and logs it at each participant. Returns false if no event was logged, as
    /// for a periodic task with nothing to do.
    pub fn take(&mut self, action: Action) -> Result<bool, AdapterError> {
        let delivered = self.delivered_by(action);
        // Fetches to the dead broker are still queued. Keep only those that their senders would
        // send again, which a follower with a new leader would not.
        if let Action::Restart { broker } = action {
            self.cluster.drop_abandoned_fetches(broker)?;
        }
        if let Some(budget) = Budget::spent_by(action) {
            self.left[budget as usize] -= 1;
        }

        // A fetch response is always delivered in a step of its own.
        let is_idle = Some(false);
        let effects = match self.cluster.step(action, is_idle) {
            Err(AdapterError::NotEnabled(_)) => return Ok(false),
            effects => effects?,
        };
        if let Some(clients) = &mut self.clients {
            clients.record_step(&mut self.cluster, action, &effects.answers)?;
        }
        self.write(action, delivered, &self.participants(action), effects)
    }

    /// The processes that log a step.
    fn participants(&self, action: Action) -> Vec<Node> {
        match action {
            Action::Restart { broker } => {
                // Every running broker sees the new connection.
                let mut processes = vec![CONTROLLER, broker];
                for (other, view) in (1..).zip(&self.brokers) {
                    if other != broker && is_up(view) {
                        processes.push(other);
                    }
                }
                processes
            }
            Action::Unfence { broker } | Action::ShutDown { broker } | Action::Stop { broker } => {
                vec![CONTROLLER, broker]
            }
            Action::Reset { one, other } => vec![one, other],
            Action::ClockJump | Action::ClockSetback => (1..=self.bounds.brokers).collect(),
            Action::DeliverAlterPartition { .. }
            | Action::AskOldController { .. }
            | Action::ChangeMinIsr { .. }
            | Action::Move { .. }
            | Action::Fence { .. }
            | Action::FenceRunning { .. }
            | Action::ControllerFailover
            | Action::StepDown => vec![CONTROLLER],
            _ => action.nodes().map(|[_, acting]| acting).into_iter().collect(),
        }
    }

    /// The sender and number of the message that an action delivers.
    fn delivered_by(&self, action: Action) -> Option<(Node, u32)> {
        let message = self.cluster.in_flight_messages().find(|message| {
            message.is_next
                && (delivery(message) == action || delivery_to_deposed(message) == Some(action))
        })?;
        Some((message.envelope.from, self.recorder.number_of(message.frame)?))
    }

    /// Logs a step that was taken at each participant. Returns false if it had no effect and is
    /// left out. `delivered` is the sender and number of the message that it delivered.
    fn write(
        &mut self,
        action: Action,
        delivered: Option<(Node, u32)>,
        participants: &[Node],
        effects: StepOutput,
    ) -> Result<bool, AdapterError> {
        // Number the new messages, and find out whether the step has done anything.
        let is_silent = effects.sent.is_empty() && effects.answers.is_empty();
        let mut outputs = self.recorder.number(&effects.sent, self.cluster.in_flight_messages());
        let mut changed = false;
        for &process in participants {
            if self.refresh(process)? {
                changed = true;
            }
        }
        if !changed && is_silent && may_be_idle(action) {
            return Ok(false);
        }

        let kind = self.event_kind(action, delivered)?;
        if matches!(action, Action::Produce { .. }) {
            // A response without an offset rejects the produce. A delayed produce has no response
            // yet.
            let rejected = effects.answers.iter().any(|answer| answer.offset.is_none());
            if !rejected {
                self.produced += 1;
            }
        }

        // Each participant logs the same event, with its own outputs and state. Responses to
        // clients are logged only if the step has a single participant.
        if let [process] = participants {
            outputs[usize::from(*process)].answers = effects.answers;
        }
        for &process in participants {
            let output: Outputs = std::mem::take(&mut outputs[usize::from(process)]);
            if process == CONTROLLER {
                self.recorder.write(process, kind, output, &self.controller);
            } else {
                let state = &self.brokers[usize::from(process) - 1];
                self.recorder.write(process, kind, output, state);
            }
        }
        Ok(true)
    }

    /// Updates the cached view of a process and returns whether it changed.
    fn refresh(&mut self, process: Node) -> Result<bool, AdapterError> {
        if process == CONTROLLER {
            let view = self.cluster.observe_controller()?;
            let changed = view != self.controller;
            self.controller = view;
            return Ok(changed);
        }
        let view = self.cluster.observe(process)?;
        let cached = &mut self.brokers[usize::from(process) - 1];
        let changed = view != *cached;
        *cached = view;
        Ok(changed)
    }

    /// Increments and returns this pair's counter, which tells repeated events apart in the logs.
    fn count_shared(&mut self, one: Node, other: Node) -> u32 {
        let size = usize::from(self.bounds.brokers) + 1;
        let count = &mut self.shared_counts[usize::from(one) * size + usize::from(other)];
        *count += 1;
        *count
    }

    /// An action as its participants log it.
    fn event_kind(
        &mut self,
        action: Action,
        delivered: Option<(Node, u32)>,
    ) -> Result<EventKind, AdapterError> {
        let no_message = || AdapterError::Internal(format!("{action}: no message is in flight"));
        let mut heartbeat = |broker, says| EventKind::Heartbeat {
            broker,
            time: self.count_shared(broker, broker),
            says,
        };

        Ok(match action {
            Action::DeliverFetch { .. }
            | Action::DeliverFetchAnswer { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::DeliverAlterPartitionAnswer { .. } => {
                let (from, number) = delivered.ok_or_else(no_message)?;
                EventKind::Message { from, number }
            }
            Action::AskOldController { .. } => {
                let (from, number) = delivered.ok_or_else(no_message)?;
                EventKind::OldMessage { from, number }
            }
            Action::Produce { acks, .. } => {
                self.produce_requests += 1;
                EventKind::Produce { number: self.produce_requests, acks }
            }
            Action::Unfence { broker } => heartbeat(broker, HeartbeatKind::CaughtUp),
            Action::ShutDown { broker } => heartbeat(broker, HeartbeatKind::ShutsDown),
            Action::Stop { broker } => heartbeat(broker, HeartbeatKind::MayStop),
            Action::Restart { broker } => {
                let life = self.brokers[usize::from(broker) - 1].broker_epoch;
                EventKind::Registered { broker, life }
            }
            Action::Reset { one, other } => {
                EventKind::Disconnected { one, other, time: self.count_shared(one, other) }
            }
            Action::ClockJump => EventKind::ClockJump { time: self.count_shared(0, 0) },
            Action::ClockSetback => EventKind::ClockSetback { time: self.count_shared(0, 0) },
            Action::ApplyMetadata { records, .. } => EventKind::Metadata { records },
            Action::Verdict { .. } => EventKind::CompleteProduces,
            Action::LagCheck { .. } | Action::Tick { .. } => EventKind::CheckLag,
            Action::Resend { .. } => EventKind::ResendProposal,
            Action::TimeOut { .. } => EventKind::ExpireProduces,
            Action::Checkpoint { .. } => EventKind::Checkpoint,
            Action::Flush { .. } => EventKind::Flush,
            Action::DeleteRecords { to, .. } => EventKind::DeleteRecords { to },
            Action::Crash { .. } => EventKind::Crash,
            Action::PowerLoss { keep, .. } => EventKind::PowerLoss { keep },
            Action::Fence { broker } | Action::FenceRunning { broker } => {
                EventKind::SessionExpired { broker }
            }
            Action::Move { to } => EventKind::Move { to },
            Action::ChangeMinIsr { to } => EventKind::ChangeMinIsr { to },
            Action::ControllerFailover => EventKind::TakeOver,
            Action::StepDown => EventKind::StepDown,
            // `enabled` never offers these actions.
            Action::Truncate { .. }
            | Action::Reassign { .. }
            | Action::Send { .. }
            | Action::ElectByLogs
            | Action::ForceElection { .. }
            | Action::CompleteReassignment
            | Action::AlterDisk { .. }
            | Action::Object { .. }
            | Action::ReportRecords { .. }
            | Action::BeginEpoch { .. }
            | Action::Snapshot { .. }
            | Action::RollBack { .. } => {
                return Err(AdapterError::Internal(format!("{action}: no step")));
            }
        })
    }
}

/// Returns true for the actions that may have no effect: periodic tasks, DeleteRecords, and a
/// restart, whose registration fails while the old session lasts. The caller does not log such an
/// action when it had no effect.
fn may_be_idle(action: Action) -> bool {
    matches!(
        action,
        Action::Verdict { .. }
            | Action::LagCheck { .. }
            | Action::Tick { .. }
            | Action::Resend { .. }
            | Action::TimeOut { .. }
            | Action::Checkpoint { .. }
            | Action::DeleteRecords { .. }
            | Action::Restart { .. }
            | Action::Flush { .. }
    )
}

fn is_up(broker: &BrokerView) -> bool {
    broker.life == ProcessState::Up
}

/// The action that delivers a message.
fn delivery(message: &InFlightMessage<'_>) -> Action {
    let from = message.envelope.from;
    let to = message.envelope.to;
    let connection = message.connection;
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

/// The action that delivers an AlterPartition request to the deposed controller instead.
fn delivery_to_deposed(message: &InFlightMessage<'_>) -> Option<Action> {
    let open = message.connection == Connection::Open;
    let proposal = matches!(*message.envelope.message, Message::AlterPartition { .. });
    (open && proposal).then_some(Action::AskOldController { from: message.envelope.from })
}

/// Writes the log of each process, with only what that process can observe.
#[derive(Clone, Debug)]
pub struct Recorder {
    is_enabled: bool,
    logs: Vec<Log>,
    /// The sequence number that each message in flight has in its sender's log.
    in_flight: Vec<(FrameId, u32)>,
}

#[derive(Clone, Debug)]
struct Log {
    text: String,
    events: usize,
    /// Messages sent.
    sent: u32,
}

/// The outputs of one process in one step.
#[derive(Debug, Default)]
pub struct Outputs {
    /// Messages, numbered.
    pub sent: Vec<SentMessage>,
    /// Responses to clients.
    pub answers: Vec<ClientResponse>,
}

impl Recorder {
    /// Writes each process's header and `start` event. Without a run name no events are written.
    pub fn for_cluster<D: Storage>(
        cluster: &Cluster<D>,
        run: Option<&str>,
        bounds: &Bounds,
    ) -> Result<Self, AdapterError> {
        let log = |process: Node| {
            let run = run.unwrap_or_default().to_owned();
            let format = FORMAT.to_owned();
            let bounds = bounds.clone();
            let mut text = String::new();
            write_line(&mut text, &Header { format, version: VERSION, run, process, bounds });
            Log { text, events: 0, sent: 0 }
        };
        let logs = (0..=cluster.brokers()).map(log).collect();
        let mut recorder = Self { is_enabled: run.is_some(), logs, in_flight: Vec::new() };

        let mut outputs = recorder.number(&[], cluster.in_flight_messages());
        let controller = cluster.observe_controller()?;
        recorder.write(CONTROLLER, EventKind::Start, Outputs::default(), &controller);
        for broker in 1..=cluster.brokers() {
            let output = std::mem::take(&mut outputs[usize::from(broker)]);
            recorder.write(broker, EventKind::Start, output, &cluster.observe(broker)?);
        }
        Ok(recorder)
    }

    /// How many events were written.
    pub fn events(&self) -> usize {
        self.logs.iter().map(|log| log.events).sum()
    }

    /// Returns the sequence number of a message in flight.
    pub fn number_of(&self, frame: FrameId) -> Option<u32> {
        let (_, number) = self.in_flight.iter().find(|(known, _)| *known == frame)?;
        Some(*number)
    }

    /// Gives each message sent in a step the next sequence number of its sender. That includes
    /// retried requests, which appear in `in_flight` but not in `reported`.
    pub fn number<'a>(
        &mut self,
        reported: &[Envelope],
        in_flight: impl Iterator<Item = InFlightMessage<'a>>,
    ) -> Vec<Outputs> {
        let mut outputs: Vec<Outputs> = self.logs.iter().map(|_| Outputs::default()).collect();
        let mut numbered = Vec::new();
        let mut new = Vec::new();
        for message in in_flight {
            match self.number_of(message.frame) {
                Some(number) => numbered.push((message.frame, number)),
                None => new.push((message.frame, message.envelope)),
            }
        }

        // A reported message may be gone already. If it is still in flight, it keeps its number.
        for envelope in reported {
            let number = self.send(&mut outputs, envelope);
            if let Some(index) = new.iter().position(|(_, unnumbered)| *unnumbered == envelope) {
                let (frame, _) = new.remove(index);
                numbered.push((frame, number));
            }
        }
        for (frame, envelope) in new {
            numbered.push((frame, self.send(&mut outputs, envelope)));
        }
        self.in_flight = numbered;
        outputs
    }

    fn send(&mut self, outputs: &mut [Outputs], envelope: &Envelope) -> u32 {
        let Envelope { from, to, message } = envelope;
        let log = &mut self.logs[usize::from(*from)];
        log.sent += 1;
        let sent = SentMessage { number: log.sent, to: *to, message: message.clone() };
        outputs[usize::from(*from)].sent.push(sent);
        log.sent
    }

    /// Appends an event to the log of a process.
    pub fn write(
        &mut self,
        process: Node,
        took: EventKind,
        output: Outputs,
        state: &impl Serialize,
    ) {
        if !self.is_enabled {
            return;
        }
        let log = &mut self.logs[usize::from(process)];
        let state = serde_json::to_string(state).expect("a state is plain data");
        let Outputs { sent, answers } = output;
        write_event(&mut log.text, &EventData { took, sent, answers }, &state);
        log.events += 1;
    }

    /// Appends the footers and returns the logs.
    pub fn finish(self) -> Logs {
        let finish = |mut log: Log| {
            write_line(&mut log.text, &Footer { events: log.events });
            log.text
        };
        self.logs.into_iter().map(finish).collect()
    }
}
