//! The actions of the environment, and their budgets: crashes, restarts, connection resets,
//! fencing, admin operations, controller failover and the clock.
//!
//! A broker that is down is only its disk and the view that a recovery would find.

use std::sync::Arc;

use klog::controller::{CheckInput, ControllerInput, FlushReport, MoveOutcome};
use klog::node::ControllerOutput;
use klog::replica::Config;
use klog::replica::io::BrokerState;
use klog::storage::disk::{Disk as _, MemDisk};
use klog::types::{BrokerEpoch, BrokerId, Offset};
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::assignment::BrokerSet;
use klog_trace::bounds::{self, Bounds, Clock};
use klog_trace::message::Kind;
use klog_trace::{Acks, Action, MetadataVersion, ProcessState};

use super::broker::{BrokerInput, Process};
use super::network::{Channel, peer};
use super::reports::SentReport;
use super::running::{Running, Start};
use super::{AdapterError, Cluster, StepOutput, Storage, config, disks, observe};

/// Whether a broker's process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alive {
    Yes,
    No,
}

impl<D: Storage> Cluster<D> {
    /// The process crashes or, with `keep`, the machine loses power and that many records survive.
    /// A broker that has already crashed can still lose power.
    pub(super) fn crash(&mut self, id: Id, keep: Option<u8>) -> Result<(), AdapterError> {
        // A power loss cannot destroy what was flushed for a reassignment or a snapshot.
        if keep.is_some_and(|keep| keep < self.broker(id).flushed) {
            return Err(AdapterError::not_enabled(format!("b{id} has flushed more records")));
        }
        // What the broker was telling the controller, such as an objection, may still arrive.
        self.delay_report(id);

        // The trace shows the same log wherever a power loss ends it below its start. The real one
        // ends there only if it has a durable snapshot, and has not flushed those records.
        let (mut disk, epoch, log, least) = match self.broker(id).process.take() {
            Some(Process::Up(running)) => {
                let Running { node, disk, .. } = *running;
                let log = keep.map(|_| node.log().clone());
                let least =
                    if self.broker(id).closes_late { None } else { Some(node.log().flushed()) };
                (disk, node.replica().config().broker_epoch, log, least)
            }
            Some(Process::Down(disk, view))
                if view.life == ProcessState::Crashed && keep.is_some() =>
            {
                // No node is running that could map offsets to bytes, so start one on a copy.
                let epoch = BrokerEpoch(view.broker_epoch.into());
                let log = self.start_copy(disk.in_memory()?, id, epoch)?.running.log().clone();
                (disk, epoch, Some(log), None)
            }
            _ => return Err(AdapterError::not_enabled(format!("b{id} is down"))),
        };

        let Some((keep, log)) = keep.map(|keep| Offset(keep.into())).zip(log) else {
            return self.mark_down(id, disk, epoch, ProcessState::Crashed);
        };
        if keep > log.leo() {
            return Err(AdapterError::not_enabled(format!("b{id} has only {} records", log.leo())));
        }
        let least = least.map_or(log.start(), |flushed| flushed.min(log.start()));
        disks::lose_power(&mut disk, &log, keep.max(least))?;
        self.mark_down(id, disk, epoch, ProcessState::PowerLost)
    }

    /// Starts a node on a copy of a broker's disk, to see what a start would find.
    fn start_copy(
        &self,
        copy: MemDisk,
        id: Id,
        epoch: BrokerEpoch,
    ) -> Result<Arc<Start<MemDisk>>, AdapterError> {
        let (_, on_copies) = &*self.starts;
        on_copies.on(copy, config(id, Config::new(epoch)))
    }

    /// Starts a background flush. The flush completes at once, but the node learns of the
    /// completion only during its shutdown.
    pub(super) fn flush(&mut self, id: Id) -> Result<(), AdapterError> {
        let node = self.node(id)?;
        let upto = observe::offset(node.replica().leo())?;
        let file = node.begin_flush()?;
        node.log().disk().clone().sync_file(&file)?;
        self.broker(id).flush = Some(upto);
        Ok(())
    }

    /// Completes a controlled shutdown: the process exits cleanly (rules BR5, D3).
    pub(super) fn stop(&mut self, id: Id) -> Result<(), AdapterError> {
        let node = self.node(id)?;
        let believes_it_leads = node.replica().leader().is_some();
        let broker = BrokerId(id.into());
        let leads =
            believes_it_leads || self.controller.controller().partition().leader == Some(broker);
        if leads || self.session(id) != Some(BrokerState::ShuttingDown) {
            return Err(AdapterError::not_enabled(format!("b{id} may not stop yet")));
        }

        self.delay_report(id);
        if self.broker(id).flush.take().is_some() {
            self.node(id)?.end_flush(Ok(()), &mut Vec::new());
        }

        let Some(Process::Up(running)) = self.broker(id).process.take() else {
            return Err(AdapterError::Internal(format!("b{id} is gone")));
        };
        let Running { node, disk, .. } = *running;
        let epoch = node.replica().config().broker_epoch;
        node.shut_down()?;
        self.broker(id).checkpoint = observe::hw_checkpoint(disk.folder())?;
        self.mark_down(id, disk, epoch, ProcessState::Stopped)
    }

    /// Marks a broker as down, keeping only its disk. Updates the network and the clients.
    pub(super) fn mark_down(
        &mut self,
        id: Id,
        disk: D,
        epoch: BrokerEpoch,
        life: ProcessState,
    ) -> Result<(), AdapterError> {
        let mut copy = disk.in_memory()?;
        if life == ProcessState::Stopped {
            // Rule D3: after a clean shutdown, a power loss must lose nothing.
            copy.lose_power();
        }
        let found = self.start_copy(copy, id, epoch)?;
        let mut view = observe::broker_view(&found.running, None, None)?;

        let broker = self.broker(id);
        broker.note_checkpoint(found.checkpoint, view.log_start)?;
        view.life = life;
        view.hw = 0;
        view.hw_checkpoint = broker.checkpoint;
        view.flushed = broker.flushed;
        view.snapshot = broker.snapshot_view();
        view.late_report = broker.late_report.as_ref().map(SentReport::view).transpose()?;

        broker.process = Some(Process::Down(disk, Box::new(view)));
        broker.unread.clear();
        broker.applied = None;
        broker.flush = None;

        let up: Vec<Id> = (1..=self.brokers()).filter(|id| self.is_up(*id)).collect();
        self.network.on_broker_down(id, |to| to == CONTROLLER || up.contains(&to));
        self.clients.on_broker_down(id);
        self.stale_on_broker_down(id);
        Ok(())
    }

    /// Starts a new process on the same disk: it registers, gets its broker epoch and recovers.
    pub(super) fn restart(&mut self, id: Id) -> Result<(), AdapterError> {
        if self.is_up(id) {
            return Err(AdapterError::not_enabled(format!("b{id} is up")));
        }
        let Some(Process::Down(disk, view)) = self.broker(id).process.take() else {
            return Err(AdapterError::Internal(format!("b{id} is gone")));
        };

        let broker = BrokerId(id.into());

        // A node removes its clean shutdown marker as it starts. A registration may be refused, so
        // start one on a copy first.
        let former_epoch = BrokerEpoch(view.broker_epoch.into());
        let found = self.start_copy(disk.in_memory()?, id, former_epoch)?;
        // Rule Y1: the log is intact if only the process crashed. A real broker detects that by
        // comparing boot ids; here the adapter decides.
        let is_same_boot =
            view.life == ProcessState::Crashed && self.rule_set.metadata >= MetadataVersion::V2;
        let clean_shutdown = found.clean_shutdown.or(is_same_boot.then_some(former_epoch));
        let register = ControllerInput::Register { broker, clean_shutdown };
        self.controller.step(register, &mut self.controller_out);

        let refusal = take_output(&mut self.controller_out, |output| match *output {
            ControllerOutput::RegistrationRefused { broker: to, .. } if to == broker => Some(()),
            _ => None,
        });
        if refusal.is_some() {
            // The broker stays down and keeps its clean-shutdown marker for the next attempt to
            // register (rule BR1).
            self.broker(id).process = Some(Process::Down(disk, view));
            return Ok(());
        }

        let assigned_epoch = take_output(&mut self.controller_out, |output| match *output {
            ControllerOutput::Registered { broker: to, epoch } if to == broker => Some(epoch),
            _ => None,
        });
        let Some(epoch) = assigned_epoch else {
            return Err(AdapterError::hidden(format!("b{id} was not assigned a broker epoch")));
        };

        if found.checkpoint < view.hw_checkpoint {
            disks::restore_checkpoint(disk.folder(), view.hw_checkpoint)?;
        }
        let (starts, _) = &*self.starts;
        let start = starts.on(disk, config(id, self.time.config(epoch)))?;
        let Start { running, .. } = Arc::unwrap_or_clone(start);

        let broker = self.broker(id);
        broker
            .note_checkpoint(running.stored.checkpoint, observe::offset(running.log().start())?)?;
        broker.process = Some(Process::Up(Box::new(running)));
        broker.late_report = None;
        self.check_fetch_retries(id)
    }

    /// Notifies every other broker that its connection to the restarted one broke. Each must resend
    /// its lost fetch, if that is still current, and nothing else.
    ///
    /// A follower is skipped if it has an unread response from the previous incarnation, because it
    /// would notice the disconnect only after reading that response.
    fn check_fetch_retries(&mut self, id: Id) -> Result<(), AdapterError> {
        let others = (1..=self.brokers()).filter(|other| *other != id);
        for other in others.filter(|other| self.is_up(*other)).collect::<Vec<_>>() {
            let responses = Channel::open(id, other, Kind::FetchAnswer);
            if !self.network.is_empty(responses) || self.has_stale_on(responses) {
                continue;
            }

            let lost = self.network.take_all(Channel::open(other, id, Kind::Fetch));
            let lost: Vec<_> = lost.into_iter().map(|message| message.envelope.clone()).collect();
            let mut output = StepOutput::default();
            self.dispatch(other, BrokerInput::Disconnected(peer(id)), &mut output)?;
            if output.sent != lost {
                let what = format!("b{other} lost {lost:?} but resends {:?}", output.sent);
                return Err(AdapterError::hidden(what));
            }
        }
        Ok(())
    }

    /// The connections between two running nodes break, and both ends are notified.
    pub(super) fn reset(
        &mut self,
        one: Id,
        other: Id,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        self.network.reset(one, other);
        self.stale_on_reset(one, other);
        for (me, from) in [(one, other), (other, one)] {
            if me != CONTROLLER {
                self.dispatch(me, BrokerInput::Disconnected(peer(from)), output)?;
            }
        }
        Ok(())
    }

    pub(super) fn fence(&mut self, id: Id, alive: Alive) -> Result<(), AdapterError> {
        let fenced = self.session(id) == Some(BrokerState::Fenced);
        if fenced || self.is_up(id) != (alive == Alive::Yes) {
            let what = if alive == Alive::Yes { "running" } else { "dead" };
            return Err(AdapterError::not_enabled(format!(
                "b{id} is not a {what}, unfenced broker"
            )));
        }
        let broker = BrokerId(id.into());
        self.controller.step(ControllerInput::SessionExpired { broker }, &mut self.controller_out);
        Ok(())
    }

    pub(super) fn shut_down(&mut self, id: Id) -> Result<(), AdapterError> {
        let epoch = self.running(id)?.replica().config().broker_epoch;
        if self.session(id) != Some(BrokerState::Active) {
            return Err(AdapterError::not_enabled(format!("b{id} is not active")));
        }
        let broker = BrokerId(id.into());
        self.controller.step(ControllerInput::ShutDown { broker, epoch }, &mut self.controller_out);
        Ok(())
    }

    pub(super) fn change_min_isr(&mut self, to: u8) -> Result<(), AdapterError> {
        let min_isr = u32::from(to);
        if min_isr == 0 || self.controller.controller().partition().min_isr == min_isr {
            return Err(AdapterError::not_enabled(format!(
                "the min ISR cannot be changed to {to}"
            )));
        }
        let change = ControllerInput::ChangeMinIsr { min_isr };
        self.controller.step(change, &mut self.controller_out);
        Ok(())
    }

    pub(super) fn reassign(&mut self, to: BrokerSet) -> Result<(), AdapterError> {
        let target: Vec<BrokerId> = to.nodes().map(|id| BrokerId(id.into())).collect();
        let target = (to != BrokerSet::EMPTY).then_some(&target[..]);
        let result = self.controller.reassign(target, &mut self.controller_out);
        result.map_err(|error| AdapterError::not_enabled(error.to_string()))
    }

    /// Sends every running replica's flush report to the controller, which must then complete the
    /// reassignment.
    pub(super) fn complete_reassignment(&mut self) -> Result<(), AdapterError> {
        let mut controller = self.controller.clone();
        for id in 1..=self.brokers() {
            let report = self.running(id).ok().and_then(|node| FlushReport::of(node.replica()));
            if let Some(report) = report {
                controller.confirm_flush(report, &mut self.controller_out);
            }
        }

        // The controller publishes metadata only once it drops the replicas. Until then it is left
        // unchanged, because the model has all reports and the drop in one step.
        if self.controller_out.is_empty() {
            return Err(AdapterError::not_enabled("no reassignment has every report it waits for"));
        }
        self.controller = controller;
        Ok(())
    }

    pub(super) fn unfence(&mut self, id: Id) -> Result<(), AdapterError> {
        let replica = self.running(id)?.replica();
        let epoch = replica.config().broker_epoch;
        if replica.registration().is_none() {
            return Err(AdapterError::not_enabled(format!(
                "b{id} has applied no metadata since it started"
            )));
        }
        if self.session(id) != Some(BrokerState::Fenced) {
            return Err(AdapterError::not_enabled(format!("b{id} is not fenced")));
        }
        let broker = BrokerId(id.into());
        self.controller.step(ControllerInput::Unfence { broker, epoch }, &mut self.controller_out);
        Ok(())
    }

    pub(super) fn move_leader(&mut self, to: Id) -> Result<(), AdapterError> {
        let broker = BrokerId(to.into());
        self.controller.step(ControllerInput::MoveLeader { to: broker }, &mut self.controller_out);

        let outcome = take_output(&mut self.controller_out, |output| match *output {
            ControllerOutput::LeaderMove { outcome, .. } => Some(outcome),
            _ => None,
        });
        match outcome {
            Some(MoveOutcome::Moved) => Ok(()),
            Some(MoveOutcome::NotNeeded) => {
                Err(AdapterError::not_enabled(format!("b{to} leads already")))
            }
            Some(MoveOutcome::NotAvailable) | None => {
                Err(AdapterError::not_enabled(format!("b{to} may not lead")))
            }
        }
    }

    /// DeleteRecords or retention advances a leader's log start (rule G5).
    pub(super) fn delete_records(
        &mut self,
        id: Id,
        to: u8,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        if self.running(id)?.replica().leader().is_none() {
            return Err(AdapterError::not_enabled(format!(
                "b{id} is not a leader and cannot delete records"
            )));
        }

        let replica = self.running(id)?.replica();
        let below = Offset(to.into());
        // As a broker does, ask only for committed records. The replica must refuse the others.
        let asks = self.rule_set.has_safeguards() && below <= replica.hw();

        // Rule W2: with the safeguards, the controller must allow a deletion first. Otherwise the
        // followers would take the new log start for a loss, and object.
        if asks && let Some(partition) = replica.registration() {
            let leader_epoch = partition.leader_epoch;
            self.tell_controller(CheckInput::AllowDeletion { leader_epoch, below });
            if self.controller.controller().deletable() < Some(below) {
                return Err(AdapterError::not_enabled(
                    "the controller does not allow the deletion",
                ));
            }
        }
        self.dispatch(id, BrokerInput::DeleteRecords(to), output)
    }

    /// A new controller takes over with the committed metadata, which here is all metadata.
    pub(super) fn fail_over(&mut self) -> Result<(), AdapterError> {
        if self.old_controller.is_some() {
            return Err(AdapterError::not_enabled("there is an old controller already"));
        }
        // The copy is the replaced controller. It goes on responding, but can commit nothing.
        let mut old = self.controller.clone();
        old.replace();
        self.old_controller = Some(old);
        Ok(())
    }

    /// The old controller learns of the new one.
    pub(super) fn step_down(&mut self) -> Result<(), AdapterError> {
        match self.old_controller.take() {
            Some(_) => Ok(()),
            None => Err(AdapterError::not_enabled("there is no old controller")),
        }
    }

    /// The broker's registration state at the controller.
    fn session(&self, id: Id) -> Option<BrokerState> {
        let brokers = self.controller.controller().brokers();
        brokers.get(&BrokerId(id.into())).map(|registered| registered.state)
    }
}

/// Removes the first output from which `extract` gets a value, and returns that value.
fn take_output<T>(
    outputs: &mut Vec<ControllerOutput>,
    extract: impl Fn(&ControllerOutput) -> Option<T>,
) -> Option<T> {
    let index = outputs.iter().position(|output| extract(output).is_some())?;
    extract(&outputs.remove(index))
}

/// The size of a clock jump, which exceeds `replica.lag.time.max.ms`.
const JUMP_MS: i64 = 60_000;

/// How far the clock is set back. The amount exceeds the sum of all forward jumps, so the clock
/// never catches up with a timestamp from before the setback.
const SETBACK_MS: i64 = 1 << 40;

/// The one clock that every broker reads.
#[derive(Clone, Debug)]
pub(super) struct Time {
    clock: Clock,
    now_ms: i64,
}

impl Time {
    pub fn new(clock: Clock) -> Self {
        Self { clock, now_ms: 0 }
    }

    pub fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Returns the time, or `None` with `Clock::Slow`, where more than `replica.lag.time.max.ms`
    /// may pass between any two steps.
    pub fn exact_ms(&self) -> Option<i64> {
        (self.clock == Clock::Exact).then_some(self.now_ms)
    }

    /// Returns the replica's configuration. With `Clock::Slow`, `replica.lag.time.max.ms` counts as
    /// expired in every step, so only a follower at the leader's LEO is caught up. A negative lag
    /// limit has that effect without advancing time.
    pub fn config(&self, broker_epoch: BrokerEpoch) -> Config {
        let config = Config::new(broker_epoch);
        match self.clock {
            Clock::Slow => Config { lag_max_ms: -1, ..config },
            Clock::Exact => config,
        }
    }

    /// Executes a clock jump or setback.
    pub fn shift(&mut self, action: Action) -> Result<(), AdapterError> {
        self.check_enabled(action)?;
        self.now_ms += if action == Action::ClockJump { JUMP_MS } else { -SETBACK_MS };
        Ok(())
    }

    /// Checks that the action is enabled with this kind of clock.
    pub fn check_enabled(&self, action: Action) -> Result<(), AdapterError> {
        let needs_slow_clock = matches!(action, Action::LagCheck { .. });
        if needs_slow_clock == (self.clock == Clock::Slow) {
            return Ok(());
        }
        let clock = if needs_slow_clock { "exact" } else { "slow" };
        Err(AdapterError::not_enabled(format!("the clock of the header's bounds is {clock}")))
    }
}

/// The failures, admin operations and produce requests that the trace's bounds still allow.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    bounds: Arc<Bounds>,
    left: [u8; bounds::Budget::ALL.len()],
}

impl Budget {
    pub fn of(bounds: &Bounds) -> Self {
        Self { bounds: Arc::new(bounds.clone()), left: bounds.budgets() }
    }

    /// Charges an action to its budget. Recovery actions, such as a restart, are free.
    pub fn spend(&mut self, action: Action) -> Result<(), AdapterError> {
        let Some(budget) = bounds::Budget::spent_by(action) else { return Ok(()) };
        let left = &mut self.left[budget as usize];
        let spent = || {
            let name = budget.label();
            AdapterError::not_enabled(format!("the {name} of the header's bounds are spent"))
        };
        *left = left.checked_sub(1).ok_or_else(spent)?;
        Ok(())
    }

    /// Checks that this value is one of those that the idempotent producer sends.
    pub fn check_send(&self, value: u8) -> Result<(), AdapterError> {
        if !(1..=self.bounds.records).contains(&value) {
            return Err(AdapterError::not_enabled("the header's bounds have no such record"));
        }
        Ok(())
    }

    /// Returns how many record values, counted from 1, are reserved for the idempotent producer. It
    /// is 0 if there is no such producer.
    pub fn sequenced_values(&self) -> u16 {
        if self.bounds.sends > 0 { self.bounds.records.into() } else { 0 }
    }

    /// Checks that the bounds allow one more record with these acks.
    pub fn check_produce(&self, produced: u16, acks: Acks) -> Result<(), AdapterError> {
        if self.bounds.sends > 0 && !self.bounds.has_two_producers() {
            Err(AdapterError::not_enabled("the header's bounds have only an idempotent producer"))
        } else if produced >= u16::from(self.bounds.plain_records()) {
            Err(AdapterError::not_enabled(
                "all records of the header's bounds are already produced",
            ))
        } else if !self.bounds.acks.contains(&acks) {
            Err(AdapterError::not_enabled("the header's bounds do not allow these acks"))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_budget_is_spent_only_by_its_own_action() {
        let broker = 1;
        let kinds = [
            Action::Move { to: broker },
            Action::Crash { broker },
            Action::PowerLoss { broker, keep: 0 },
            Action::LagCheck { broker },
            Action::Checkpoint { broker },
            Action::FenceRunning { broker },
            Action::ShutDown { broker },
            Action::Reset { one: broker, other: 2 },
            Action::ChangeMinIsr { to: 2 },
            Action::TimeOut { broker },
            Action::ClockJump,
            Action::ClockSetback,
            Action::DeleteRecords { broker, to: 1 },
            Action::ControllerFailover,
            Action::Flush { broker },
            Action::Reassign { to: BrokerSet::EMPTY },
            Action::Send { broker, value: 1 },
        ];
        assert_eq!(kinds.len(), bounds::Budget::ALL.len());
        let bounds = Bounds {
            records: 2,
            acks: vec![Acks::All],
            moves: 1,
            crashes: 1,
            power_losses: 1,
            lag_checks: 1,
            checkpoints: 1,
            fences: 1,
            shutdowns: 1,
            resets: 1,
            min_isr_changes: 1,
            timeouts: 1,
            clock_jumps: 1,
            clock_setbacks: 1,
            deletions: 1,
            controller_failovers: 1,
            flushes: 1,
            reassignments: 1,
            sends: 1,
            ..Bounds::NOTHING
        };
        let mut budget = Budget::of(&bounds);
        for action in kinds {
            assert_eq!(budget.spend(action), Ok(()), "{action}");
        }
        for action in kinds {
            assert!(matches!(budget.spend(action), Err(AdapterError::NotEnabled(_))), "{action}");
        }
        assert_eq!(budget.spend(Action::Restart { broker }), Ok(()), "recovery is free");
        assert!(budget.check_send(3).is_err());
        assert_eq!(budget.check_produce(0, Acks::All), Ok(()), "deletions bring a second producer");
        assert!(budget.check_produce(1, Acks::All).is_err(), "it writes one record");
        let budget = Budget::of(&Bounds { deletions: 0, ..bounds.clone() });
        assert!(budget.check_produce(0, Acks::All).is_err(), "the idempotent one is alone");
        let budget = Budget::of(&Bounds { sends: 0, ..bounds });
        assert_eq!(budget.check_produce(1, Acks::All), Ok(()));
        assert!(budget.check_produce(2, Acks::All).is_err(), "both records are produced");
        assert!(budget.check_produce(0, Acks::Leader).is_err(), "acks=1 is not in the bounds");
    }
}
