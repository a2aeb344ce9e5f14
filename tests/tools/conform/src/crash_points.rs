//! Crashes each broker at every point of a trace and checks what recovery finds.
//!
//! The real brokers run on disks that record every state before, between and within the writes and
//! flushes of a step. A process crash and every kind of power loss are applied to each of these
//! states. The recovered state must match the model's state after a crash just before or just after
//! that step. A process crash must not lose a record that was in the log throughout the step, and a
//! power loss must not lose a flushed record.
//!
//! A trace does not say when a broker rolls, flushes in the background or checkpoints. So it runs
//! twice: with one segment and no lag, and with a roll after nearly every write, whose background
//! flush advances by one phase in each later step that writes. Each step that writes also runs
//! between two checkpoints, of which the first is written either before the step or after it.

mod oracle;
mod recoveries;

pub use recoveries::{CrashKind, SurvivingBytes};

use std::collections::BTreeSet;
use std::fmt;

use klog::storage::disk::MemDisk;
use klog_model::Protocol;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node as Id;
use klog_trace::bounds::{Bounds, Flush};
use klog_trace::{Action, Message, Step, Trace};

use crate::adapter::{AdapterError, Cluster, Durable, IdleSource, with_old_batches};
use oracle::{Allowed, Oracle};
use recoveries::Recoveries;

/// The numbers of crash points and recoveries that were tested. A disk that was tested before, in
/// any trace, is neither recovered nor counted again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrashPointCounts {
    /// The number of crash points, which are the distinct states of a disk.
    pub moments: u64,
    /// Recoveries run.
    pub recoveries: u64,
    /// Recoveries that follow a second crash during recovery.
    pub nested: u64,
    /// How often a power loss was excused for taking the producer state of deleted records.
    pub excused: u64,
}

/// A recovery with a result that the model does not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRecovery {
    /// The step of the trace; 0 is its start.
    pub step: usize,
    /// The broker that crashed.
    pub broker: Id,
    /// What the broker did beside the step.
    pub chores: String,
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
        let Self { step, broker, chores, moment: (at, of), end, nested, what } = self;
        let again = if *nested { ", and again during recovery" } else { "" };
        write!(f, "step {step}, b{broker}{chores}, ")?;
        write!(f, "crash point {at} of {of}, {end:?}{again}: {what}")
    }
}

/// Why [`CrashPoints::check`] stopped early.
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

/// Checks the crash points of any number of traces.
#[derive(Default)]
pub struct CrashPoints(Recoveries);

impl CrashPoints {
    /// Crashes every broker at every crash point of a trace of the correct protocol.
    pub fn check(&mut self, trace: &Trace) -> Result<(), CrashPointError> {
        // The model must allow a crash in every state, even after the trace has used up its
        // budgets. `klog_for` is the version of the correct rules that the trace was made under.
        let scope = Scope::from(trace).rebounded(with_one_more_crash(&trace.header.bounds));
        let system = System::new(Protocol::klog_for(trace), scope);

        for unrolled in [None, Some(offsets_within_responses(trace))] {
            let cluster = Cluster::for_trace(trace).map_err(|e| CrashPointError::Fault(0, e))?;
            Run { system: &system, recoveries: &mut self.0, cluster, unrolled }.check(trace)?;
        }
        Ok(())
    }

    /// What has been tested so far.
    pub fn counts(&self) -> CrashPointCounts {
        self.0.counts
    }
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

/// Returns the offsets at which no segment may begin. A fetch response ends with its segment, so a
/// roll there would make it shorter than the trace says.
fn offsets_within_responses(trace: &Trace) -> BTreeSet<usize> {
    let mut offsets = BTreeSet::new();
    for sent in trace.steps.iter().flat_map(|step| &step.sent) {
        if let Message::FetchAnswer { of_offset, records, .. } = &*sent.message {
            let first = usize::from(*of_offset);
            offsets.extend(first + 1..first + records.len());
        }
    }
    offsets
}

/// One run of a trace.
struct Run<'a> {
    system: &'a System,
    recoveries: &'a mut Recoveries,
    cluster: Cluster<MemDisk>,
    /// If the logs roll, the offsets at which they do not.
    unrolled: Option<BTreeSet<usize>>,
}

impl Run<'_> {
    fn check(&mut self, trace: &Trace) -> Result<(), CrashPointError> {
        // The first start creates the log, and is interrupted like any other.
        let system = self.system;
        let mut before = system.initial();
        let oracle = Oracle::new(system, [&before, &before], 1, Durable::default());
        self.check_moments(&[MemDisk::new()], &oracle, (0, 1), "")?;

        self.cluster.record(self.unrolled.is_some());
        for step in &trace.steps {
            // `row` is the model's state after the step.
            let after = system.step(&before, step.action).row;
            self.check_step(step, [&before, &after])?;
            before = after;
        }
        Ok(())
    }

    /// Takes a step, and crashes each broker that writes in it. `states` are the model's states
    /// around the step.
    fn check_step(&mut self, step: &Step, states: [&State<'_>; 2]) -> Result<(), CrashPointError> {
        let failed_replay = |error| CrashPointError::Fault(step.step, error);
        let start = self.cluster.clone();
        take(&mut self.cluster, step).map_err(failed_replay)?;
        self.compare(step).map_err(failed_replay)?;

        for broker in 1..=self.cluster.brokers() {
            // The first crash point is the disk as the previous step left it.
            let mut moments = self.cluster.take_moments(broker);
            if moments.len() < 2 {
                continue;
            }
            match step.action {
                // These writes are not the broker's own, and it cannot crash in them.
                Action::AlterDisk { .. } | Action::RollBack { .. } => continue,
                Action::PowerLoss { .. } => drop(moments.drain(..moments.len() - 1)),
                _ => {}
            }

            let is_up = self.cluster.is_running(broker);
            if let Some(unrolled) = self.unrolled.as_ref().filter(|_| is_up) {
                let rolls = !unrolled.contains(&states[1].broker(broker).log.len());
                self.cluster.continue_chores(broker, rolls).map_err(failed_replay)?;
                moments.extend(self.cluster.take_moments(broker));
            }
            let durable = start.durable(broker);
            let mut oracle = Oracle::new(self.system, states, broker, durable.unwrap_or_default());
            self.check_moments(&moments, &oracle, (step.step, broker), "")?;

            oracle.allow_checkpoints();
            let checkpoints = [(false, " after a checkpoint"), (true, " during a checkpoint")];
            for (is_late, chores) in checkpoints.into_iter().filter(|_| is_up && durable.is_some())
            {
                let mut cluster = start.clone();
                cluster.begin_checkpoint(broker, is_late).map_err(failed_replay)?;
                take(&mut cluster, step).map_err(failed_replay)?;
                cluster.finish_chores(broker).map_err(failed_replay)?;
                let moments = cluster.take_moments(broker);
                self.check_moments(&moments, &oracle, (step.step, broker), chores)?;
            }
        }
        Ok(())
    }

    /// Checks that neither rolls nor late flushes have changed what the brokers do.
    fn compare(&self, step: &Step) -> Result<(), AdapterError> {
        for (&id, expected) in &step.brokers {
            let found = self.cluster.view(id)?;
            if *with_old_batches(&found, expected, &self.system.bounds) != *expected {
                return Err(AdapterError::hidden(format!("b{id} is {found:?}, unlike the trace")));
            }
        }
        Ok(())
    }

    /// Checks every kind of crash at each of these crash points, and again during each recovery.
    fn check_moments(
        &mut self,
        moments: &[MemDisk],
        oracle: &Oracle<'_>,
        (step, broker): (usize, Id),
        chores: &str,
    ) -> Result<(), CrashPointError> {
        let mut checked = BTreeSet::new();
        for (number, moment) in (1..).zip(moments) {
            let endings = self.recoveries.after_crash_at(moment);
            for (ending, &end) in endings.iter().filter(|(ending, _)| checked.insert(**ending)) {
                let found = self.recoveries.outcomes[ending.outcome].as_ref().map_err(Clone::clone);
                let what = match found.and_then(|found| oracle.check(found, ending.lost_power)) {
                    Ok(Allowed::AsInTheModel) => continue,
                    Ok(Allowed::WithoutDeletedBatches) => {
                        self.recoveries.counts.excused += 1;
                        continue;
                    }
                    Err(what) => what,
                };
                let rolls = if self.unrolled.is_some() { " with rolls" } else { "" };
                return Err(CrashPointError::Wrong(Box::new(BadRecovery {
                    step,
                    broker,
                    chores: format!("{rolls}{chores}"),
                    moment: (number, moments.len()),
                    end,
                    nested: ending.nested,
                    what,
                })));
            }
        }
        Ok(())
    }
}

/// The real cluster takes the step, delivers fetch responses within it as the trace says, and drops
/// the stale messages that the model drops.
fn take(cluster: &mut Cluster<MemDisk>, step: &Step) -> Result<(), AdapterError> {
    cluster.apply(step, IdleSource::AsTold)?;
    cluster.discard(&step.discarded)
}
