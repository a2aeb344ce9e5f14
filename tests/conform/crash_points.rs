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

use klog::storage::disk::MemDisk;
use klog_protocol::Protocol;
use klog_replay::adapter::{
    AdapterError, Cluster, CrashKind, IdleSource, Recovery, SnapshotDisk, recover,
};
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::system::state::{State, StateExt as _};
use klog_terms::action::Node as Id;
use klog_terms::bounds::{Bounds, Flush};
use klog_terms::{Action, BrokerView, EpochStart, ProcessState, Trace};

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
    let scope = Scope::from(trace).rebounded(with_one_more_crash(&trace.header.bounds));
    let system = System::new(Protocol::klog_for(trace), scope);
    let at = |step| move |error| CrashPointError::Fault(step, error);
    let cluster = Cluster::for_trace(trace).map_err(at(0))?;
    let mut run =
        Run { system: &system, cluster, flushed: Vec::new(), counts: CrashPointCounts::default() };
    let mut before = system.initial();
    run.check_step(0, &before, &before)?;
    for step in &trace.steps {
        let after = system.step(&before, step.action).row;
        run.cluster.apply(step, IdleSource::AsTold).map_err(at(step.step))?;
        run.cluster.discard(&step.discarded).map_err(at(step.step))?;
        if let Action::AlterDisk { broker, .. } | Action::RollBack { broker, .. } = step.action {
            // The broker is down, so these writes are not its own and it cannot crash in them.
            run.cluster.take_snapshots(broker);
        }
        run.check_step(step.step, &before, &after)?;
        before = after;
    }
    Ok(run.counts)
}

/// Allows one more crash, and one more power loss that may lose any suffix of a log.
fn with_one_more_crash(bounds: &Bounds) -> Bounds {
    let [crashes, power_losses] = [bounds.crashes, bounds.power_losses].map(|n| n + 1);
    Bounds { crashes, power_losses, flush: Flush::Any, ..bounds.clone() }
}

/// A check in progress.
struct Run<'s> {
    system: &'s System,
    cluster: Cluster<SnapshotDisk>,
    /// Each broker's flushed offset before the current step.
    flushed: Vec<Option<u64>>,
    counts: CrashPointCounts,
}

impl Run<'_> {
    /// Crashes every broker at every crash point of this step.
    fn check_step<'a>(
        &mut self,
        step: usize,
        before: &State<'a>,
        after: &State<'a>,
    ) -> Result<(), CrashPointError> {
        let brokers = 1..=self.system.bounds.brokers;
        for broker in brokers.clone() {
            let snapshots = self.cluster.take_snapshots(broker);
            if step > 0 && snapshots.len() < 2 {
                continue;
            }
            let mut allowed = crash_states(self.system, before, broker);
            allowed.extend(crash_states(self.system, after, broker));
            allowed.extend(partial_appends(before.broker(broker), after.broker(broker)));
            let flushed = self.flushed.get(usize::from(broker) - 1).copied().flatten();
            let oracle = RecoveryOracle { broker, before, after, allowed, flushed };
            let bad = |(at, end, nested, what)| {
                let moment = (at + 1, snapshots.len());
                CrashPointError::Wrong(Box::new(BadRecovery {
                    step,
                    broker,
                    moment,
                    end,
                    nested,
                    what,
                }))
            };
            oracle.check_all(&snapshots, &mut self.counts).map_err(bad)?;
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
fn crash_states(system: &System, row: &State<'_>, broker: Id) -> Vec<DurableState> {
    let mut actions = Vec::new();
    system.enabled(row, &mut actions);
    let kills = |action: &Action| match *action {
        Action::Crash { broker: dies } | Action::PowerLoss { broker: dies, .. } => dies == broker,
        _ => false,
    };
    let crashes = actions.into_iter().filter(kills);
    let mut states: Vec<_> =
        crashes.map(|crash| durable_state(system.step(row, crash).row.broker(broker))).collect();
    if row.broker(broker).life != ProcessState::Up {
        states.push(durable_state(row.broker(broker)));
    }
    states
}

/// Returns the states in which a follower has appended some or all of the fetched records, but has
/// not yet advanced its log start (rule Q4). The model does both atomically, but the implementation
/// can crash in between.
fn partial_appends(before: &BrokerView, after: &BrokerView) -> Vec<DurableState> {
    if after.log_start <= before.log_start || after.log.len() <= before.log.len() {
        return Vec::new();
    }
    let old = before.log.len();
    let with = |end: usize| {
        let log = [&before.log, &after.log[old..end]].concat();
        let new = after.epochs.iter().filter(|e| (old..end).contains(&usize::from(e.offset)));
        let is_new = |e: &&EpochStart| before.epochs.iter().all(|old| old.epoch != e.epoch);
        let epochs = before.epochs.iter().chain(new.filter(is_new)).copied().collect();
        let mut partial = durable_state(before);
        (partial.log, partial.epochs) = (log, epochs);
        partial
    };
    (old + 1..=after.log.len()).map(with).collect()
}

/// What a recovery may yield for one broker and step.
struct RecoveryOracle<'j, 'a> {
    broker: Id,
    before: &'j State<'a>,
    after: &'j State<'a>,
    allowed: Vec<DurableState>,
    /// The flushed offset before the step.
    flushed: Option<u64>,
}

impl RecoveryOracle<'_, '_> {
    /// Checks every kind of crash on every snapshot, and again during each recovery.
    fn check_all(
        &self,
        snapshots: &[MemDisk],
        counts: &mut CrashPointCounts,
    ) -> Result<(), (usize, CrashKind, bool, String)> {
        let mut visited = BTreeSet::new();
        let fingerprint = |crash: CrashKind, disk: &MemDisk| {
            let hasher = BuildHasherDefault::<DefaultHasher>::default();
            hasher.hash_one((crash == CrashKind::Process, disk))
        };
        counts.moments += snapshots.len() as u64;
        for (at, snapshot) in snapshots.iter().enumerate() {
            for crash in CrashKind::ALL {
                let disk = crash.apply(snapshot);
                if !visited.insert(fingerprint(crash, &disk)) {
                    continue;
                }
                counts.recoveries += 1;
                let recovery =
                    self.check_recovery(crash, disk).map_err(|what| (at, crash, false, what))?;
                for nested in &recovery.moments {
                    for crash in CrashKind::ALL {
                        let disk = crash.apply(nested);
                        if visited.insert(fingerprint(crash, &disk)) {
                            counts.recoveries += 1;
                            counts.nested += 1;
                            self.check_recovery(crash, disk)
                                .map_err(|what| (at, crash, true, what))?;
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
        let log = &recovery.view.log;
        if !self.allowed.contains(&durable_state(&recovery.view)) {
            return Err(format!("no crash in the model leaves {:?}", recovery.view));
        }
        let (old, new) =
            (&self.before.broker(self.broker).log, &self.after.broker(self.broker).log);
        let kept = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        let required = match (crash, self.flushed) {
            (CrashKind::Process, _) => kept,
            (CrashKind::Power(..), Some(flushed)) => kept.min(flushed as usize),
            (CrashKind::Power(..), None) => 0,
        };
        if log.len() < required {
            return Err(format!("{} records survive, but at least {required} must", log.len()));
        }
        if recovery.clean && log != new {
            return Err(format!("the shutdown is marked clean, but the log is {log:?}"));
        }
        Ok(recovery)
    }
}
