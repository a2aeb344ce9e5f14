//! Crashes each broker at every point of a trace and checks what recovery finds.
//!
//! The real brokers run on disks that record every state before, between and within the writes and
//! flushes of a step. A process crash and every kind of power loss are applied to each of these
//! states. The recovered state must match the model's state after a crash just before or just after
//! that step. A process crash must not lose a record that was in the log throughout the step, and a
//! power loss must not lose a flushed record.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use crate::adapter::{
    AdapterError, Cluster, CrashKind, IdleSource, Recovery, SnapshotDisk, recover,
};
use klog::storage::disk::MemDisk;
use klog_model::Protocol;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node as Id;
use klog_trace::bounds::{Bounds, Flush};
use klog_trace::{Action, BrokerView, ProcessState, Trace};

/// The numbers of crash points and recoveries that [`check`] tested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrashPointCounts {
    /// The number of crash points. A crash point is a disk state that differs from the one before.
    pub moments: u64,
    /// Recoveries run. Crashes that leave the same disk count once.
    pub recoveries: u64,
    /// Recoveries that follow a second crash during recovery.
    pub nested: u64,
}

/// A recovery with a result that the model does not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRecovery {
    /// The step of the trace; 0 is its start.
    pub step: usize,
    /// The broker that crashed.
    pub broker: Id,
    /// The number of the crash point, counted from 1, and the total number of them in the step.
    pub moment: (usize, usize),
    /// How the broker crashed.
    pub end: CrashKind,
    /// Whether the broker crashed again during recovery.
    pub nested: bool,
    /// What is wrong with the recovered state.
    pub what: String,
}

impl fmt::Display for BadRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, broker, moment: (at, of), end, nested, what } = self;
        let again = if *nested { ", and again during recovery" } else { "" };
        write!(f, "step {step}, b{broker}, crash point {at} of {of}, {end:?}{again}: {what}")
    }
}

/// Why [`check`] stopped early.
#[derive(Clone, Debug)]
pub enum CrashPointError {
    /// A recovery gave a wrong result.
    Wrong(Box<BadRecovery>),
    /// The trace fails to replay at this step.
    Fault(usize, AdapterError),
}

impl fmt::Display for CrashPointError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wrong(bad) => bad.fmt(f),
            Self::Fault(step, error) => {
                write!(f, "step {step}: {error}; run `conform replay` for details")
            }
        }
    }
}

/// Crashes every broker at every crash point of a trace of the correct protocol.
pub fn check(trace: &Trace) -> Result<CrashPointCounts, CrashPointError> {
    // The model must allow a crash in every state, even after the trace has used up its budgets.
    // `klog_for` is the version of the correct rules that the trace was recorded under.
    let scope = Scope::from(trace).rebounded(with_one_more_crash(&trace.header.bounds));
    let system = System::new(Protocol::klog_for(trace), scope);
    let cluster = Cluster::for_trace(trace).map_err(|error| CrashPointError::Fault(0, error))?;
    let mut run =
        Run { system: &system, cluster, flushed: Vec::new(), counts: CrashPointCounts::default() };

    let mut before = system.initial();
    run.check_step(0, &before, &before)?;
    for step in &trace.steps {
        let failed_replay = |error| CrashPointError::Fault(step.step, error);
        // The real cluster takes the step, delivers fetch responses within it as the trace says
        // (`AsTold`), and drops the stale messages that the model drops.
        run.cluster.apply(step, IdleSource::AsTold).map_err(failed_replay)?;
        run.cluster.discard(&step.discarded).map_err(failed_replay)?;
        if let Action::AlterDisk { broker, .. } | Action::RollBack { broker, .. } = step.action {
            // These steps change the disk of a broker that is down. The writes are not its own, and
            // it cannot crash in them, so the disk states that they left are thrown away.
            run.cluster.take_snapshots(broker);
        }

        // `row` is the model's state after the step.
        let after = system.step(&before, step.action).row;
        run.check_step(step.step, &before, &after)?;
        before = after;
    }
    Ok(run.counts)
}

/// Allows one more crash, and one more power loss that may lose any suffix of a log.
fn with_one_more_crash(bounds: &Bounds) -> Bounds {
    Bounds {
        crashes: bounds.crashes + 1,
        power_losses: bounds.power_losses + 1,
        flush: Flush::Any,
        ..bounds.clone()
    }
}

/// A check in progress.
struct Run<'s> {
    system: &'s System,
    cluster: Cluster<SnapshotDisk>,
    /// Each broker's flushed offset before the current step, or `None` if it was down.
    flushed: Vec<Option<u64>>,
    counts: CrashPointCounts,
}

impl Run<'_> {
    /// Crashes every broker at every crash point of the step that the cluster has just taken.
    /// `before` and `after` are the model's states around that step.
    fn check_step<'a>(
        &mut self,
        step: usize,
        before: &State<'a>,
        after: &State<'a>,
    ) -> Result<(), CrashPointError> {
        let brokers = 1..=self.system.bounds.brokers;
        for broker in brokers.clone() {
            // The first crash point is the disk as the previous step left it.
            let crash_points = self.cluster.take_snapshots(broker);
            let has_written = crash_points.len() > 1;
            if step > 0 && !has_written {
                continue;
            }

            // The model's step is atomic, so a crash within it must look like one before or after
            // it. Two kinds of step may also be found half done.
            let old = before.broker(broker);
            let new = after.broker(broker);
            let mut allowed = crash_states(self.system, before, broker);
            allowed.extend(interrupted_truncations(&allowed, old, new));
            allowed.extend(interrupted_appends(old, new));
            allowed.extend(crash_states(self.system, after, broker));

            let flushed = self.flushed.get(usize::from(broker) - 1).copied().flatten();
            let oracle = RecoveryOracle { step, broker, before: old, after: new, allowed, flushed };
            oracle.check_all(&crash_points, &mut self.counts).map_err(CrashPointError::Wrong)?;
        }

        self.flushed = brokers.map(|broker| self.cluster.flushed(broker)).collect();
        Ok(())
    }
}

/// A view with only the fields that are stored on disk.
type DurableState = BrokerView;

fn durable_state(view: &BrokerView) -> DurableState {
    let mut durable = BrokerView::new(0);
    durable.life = ProcessState::Crashed;
    durable.log.clone_from(&view.log);
    durable.log_start = view.log_start;
    durable.epochs.clone_from(&view.epochs);
    // A recovery lowers the checkpoint to the log end, and may itself be interrupted (rule D8).
    durable.hw_checkpoint = view.hw_checkpoint.min(view.log.len() as u8);
    durable.cut_off.clone_from(&view.cut_off);
    durable
}

/// Returns the broker's durable state after each crash or power loss that the model allows here.
fn crash_states(system: &System, state: &State<'_>, broker: Id) -> Vec<DurableState> {
    let mut actions = Vec::new();
    system.enabled(state, &mut actions);

    let mut durable = Vec::new();
    for action in actions {
        if let Action::Crash { broker: victim } | Action::PowerLoss { broker: victim, .. } = action
            && victim == broker
        {
            durable.push(durable_state(system.step(state, action).row.broker(broker)));
        }
    }

    // A broker that is down cannot crash, so its disk may also be found as it is.
    if state.broker(broker).life != ProcessState::Up {
        durable.push(durable_state(state.broker(broker)));
    }
    durable
}

/// Returns the states in which a truncation has lowered the checkpointed HW, but has not yet cut
/// the log (rule D8). The model does both atomically, but the implementation can crash in between.
/// `uncut` is what a crash can leave before the truncation.
fn interrupted_truncations(
    uncut: &[DurableState],
    before: &BrokerView,
    after: &BrokerView,
) -> Vec<DurableState> {
    let is_truncated = after.log.len() < before.log.len();
    if !is_truncated || after.hw_checkpoint >= before.hw_checkpoint {
        return Vec::new();
    }

    let mut states = uncut.to_vec();
    for state in &mut states {
        state.hw_checkpoint = state.hw_checkpoint.min(after.hw_checkpoint);
    }
    states
}

/// Returns the states in which a follower has appended some or all of the fetched records, but has
/// not yet advanced its log start (rule Q4). The model does both atomically, but the implementation
/// can crash in between.
fn interrupted_appends(before: &BrokerView, after: &BrokerView) -> Vec<DurableState> {
    if after.log_start <= before.log_start {
        return Vec::new();
    }

    let mut states = Vec::new();
    let mut state = durable_state(before);
    for offset in before.log.len()..after.log.len() {
        state.log.push(after.log[offset]);
        for entry in &after.epochs {
            let is_new = before.epochs.iter().all(|known| known.epoch != entry.epoch);
            if is_new && usize::from(entry.offset) == offset {
                state.epochs.push(*entry);
            }
        }
        states.push(state.clone());
    }
    states
}

/// What a recovery may yield for one broker and step.
struct RecoveryOracle<'a> {
    step: usize,
    broker: Id,
    /// The broker in the model, before the step.
    before: &'a BrokerView,
    after: &'a BrokerView,
    allowed: Vec<DurableState>,
    /// The real log's flushed offset before the step, or `None` if the broker was down.
    flushed: Option<u64>,
}

impl RecoveryOracle<'_> {
    /// Checks every kind of crash at every crash point, and again during each recovery.
    fn check_all(
        &self,
        crash_points: &[MemDisk],
        counts: &mut CrashPointCounts,
    ) -> Result<(), Box<BadRecovery>> {
        // Many crashes leave the same disk. A process crash must keep more records than a power
        // loss, so a disk is checked once for each of the two.
        let mut visited = BTreeSet::new();
        let mut is_new = |crash: CrashKind, disk: &MemDisk| {
            let hasher = BuildHasherDefault::<DefaultHasher>::default();
            visited.insert(hasher.hash_one((crash == CrashKind::Process, disk)))
        };

        counts.moments += crash_points.len() as u64;
        for (number, crash_point) in (1..).zip(crash_points) {
            let bad_recovery = |end, what| BadRecovery {
                step: self.step,
                broker: self.broker,
                moment: (number, crash_points.len()),
                end,
                nested: false,
                what,
            };
            for crash in CrashKind::ALL {
                let disk = crash.apply(crash_point);
                if !is_new(crash, &disk) {
                    continue;
                }
                counts.recoveries += 1;
                let recovery =
                    self.check_recovery(crash, disk).map_err(|what| bad_recovery(crash, what))?;

                // A recovery writes too. `moments` are the disk's states during it.
                for during_recovery in &recovery.moments {
                    for second_crash in CrashKind::ALL {
                        let disk = second_crash.apply(during_recovery);
                        if !is_new(second_crash, &disk) {
                            continue;
                        }
                        counts.recoveries += 1;
                        counts.nested += 1;
                        if let Err(what) = self.check_recovery(second_crash, disk) {
                            let bad = bad_recovery(second_crash, what);
                            return Err(Box::new(BadRecovery { nested: true, ..bad }));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn check_recovery(&self, crash: CrashKind, disk: MemDisk) -> Result<Recovery, String> {
        let recovery =
            recover(disk, self.broker).map_err(|error| format!("recovery fails: {error}"))?;
        if !self.allowed.contains(&durable_state(&recovery.view)) {
            return Err(format!("no crash in the model leaves {:?}", recovery.view));
        }

        let log = &recovery.view.log;
        let required = self.records_that_must_survive(crash);
        if log.len() < required {
            return Err(format!("{} records survive, but at least {required} must", log.len()));
        }
        if recovery.clean && *log != self.after.log {
            return Err(format!("the shutdown is marked clean, but the log is {log:?}"));
        }
        Ok(recovery)
    }

    fn records_that_must_survive(&self, crash: CrashKind) -> usize {
        let pairs = self.before.log.iter().zip(&self.after.log);
        let unchanged = pairs.take_while(|(old, new)| old == new).count();
        match (crash, self.flushed) {
            (CrashKind::Process, _) => unchanged,
            (CrashKind::Power(..), Some(flushed)) => unchanged.min(flushed as usize),
            (CrashKind::Power(..), None) => 0,
        }
    }
}
