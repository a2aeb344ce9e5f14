//! Every moment at which a broker could have died in a trace, and what a recovery makes of it.
//!
//! The real brokers take the steps of a trace on disks that keep every state they were in: before,
//! between and within the writes and flushes of a step. Each of these is an end of the process and
//! of the machine. What the next process then finds must be what the model knows as a death before
//! or after that step, and no shorter than it has to be: a process that dies loses no record that
//! was there all along, and a machine none that was flushed.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use klog::disk::MemDisk;
use klog_model::protocol::Protocol;
use klog_model::row::{Row as _, Whole};
use klog_model::system::System;
use klog_trace::action::Node as Id;
use klog_trace::trace::{Bounds, Flush};
use klog_trace::{Action, BrokerView, EpochStart, Life, Role, Trace};

use crate::adapter::{Cluster, End, Fault, Idle, Journal, Recovered, recover};

/// What was looked at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Looked {
    /// States of a disk in which its broker could have died, each different from the one before.
    pub moments: u64,
    /// Recoveries of what an end left of them; where two ends leave the same, it is one.
    pub recoveries: u64,
    /// Of these, recoveries of what was left by an end in the midst of another recovery.
    pub nested: u64,
}

/// A recovery that found what it must not find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrong {
    /// The step of the trace; 0 is its start.
    pub step: usize,
    /// The broker.
    pub broker: Id,
    /// Which of the moments of that step, from 1 on, and how many there are.
    pub moment: (usize, usize),
    /// How it ended.
    pub end: End,
    /// Whether it ended once more while it recovered.
    pub nested: bool,
    /// What is wrong with what was found.
    pub what: String,
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, broker, moment: (at, of), end, nested, what } = self;
        let again = if *nested { ", and again while it recovered" } else { "" };
        write!(f, "step {step}, b{broker}, moment {at} of {of}, {end:?}{again}: {what}")
    }
}

/// Why not every moment was looked at.
#[derive(Clone, Debug)]
pub enum Ended {
    /// A recovery found what it must not find.
    Wrong(Box<Wrong>),
    /// The trace does not replay: in this step, for this reason.
    Fault(usize, Fault),
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wrong(wrong) => wrong.fmt(f),
            Self::Fault(step, fault) => {
                write!(f, "step {step}: {fault}; `conform replay` tells more")
            }
        }
    }
}

/// Lets every broker die at every moment of a trace of the correct protocol.
pub fn look(trace: &Trace) -> Result<Looked, Ended> {
    let system = System::new(Protocol::klog(), with_a_death(&trace.header.bounds));
    let at = |step| move |fault| Ended::Fault(step, fault);
    let cluster = Cluster::new(&trace.header.bounds).map_err(at(0))?;
    let mut run = Run { system: &system, cluster, flushed: Vec::new(), looked: Looked::default() };
    let mut before = system.initial();
    run.look_at(0, &before, &before)?;
    for step in &trace.steps {
        let after = system.step(&before, step.action).row;
        run.cluster.apply(step, Idle::AsTold).map_err(at(step.step))?;
        run.cluster.discard(&step.discarded).map_err(at(step.step))?;
        run.look_at(step.step, &before, &after)?;
        before = after;
    }
    Ok(run.looked)
}

/// The same bounds with room for one death more, which may take any end of a log.
fn with_a_death(bounds: &Bounds) -> Bounds {
    let [crashes, power_losses] = [bounds.crashes, bounds.power_losses].map(|n| n + 1);
    Bounds { crashes, power_losses, flush: Flush::Any, ..bounds.clone() }
}

/// A trace on its way through the real code.
struct Run<'s> {
    system: &'s System,
    cluster: Cluster<Journal>,
    /// How many records each broker knew to be flushed before this step.
    flushed: Vec<Option<u64>>,
    looked: Looked,
}

impl Run<'_> {
    /// Lets every broker die at every moment of this step.
    fn look_at<'a>(
        &mut self,
        step: usize,
        before: &Whole<'a>,
        after: &Whole<'a>,
    ) -> Result<(), Ended> {
        let brokers = 1..=self.system.bounds.brokers;
        for broker in brokers.clone() {
            let moments = self.cluster.moments(broker);
            if step > 0 && moments.len() < 2 {
                continue;
            }
            let mut allowed = left(self.system, before, broker);
            allowed.extend(left(self.system, after, broker));
            allowed.extend(copied_first(before.broker(broker), after.broker(broker)));
            let flushed = self.flushed.get(usize::from(broker) - 1).copied().flatten();
            let judge = Judge { broker, before, after, allowed, flushed };
            let wrong = |(at, end, nested, what)| {
                let moment = (at + 1, moments.len());
                Ended::Wrong(Box::new(Wrong { step, broker, moment, end, nested, what }))
            };
            judge.look_at(&moments, &mut self.looked).map_err(wrong)?;
        }
        self.flushed = brokers.map(|broker| self.cluster.flushed(broker)).collect();
        Ok(())
    }
}

/// What is on the disk of a dead broker, as far as the protocol goes.
type Left = BrokerView;

/// The view without what a process makes of its disk.
fn disk_of(view: &BrokerView) -> Left {
    let BrokerView { log, log_start, epochs, hw_checkpoint, cut_off, .. } = view.clone();
    BrokerView {
        life: Life::Crashed,
        broker_epoch: 0,
        role: Role::None,
        partition_epoch: 0,
        log,
        log_start,
        epochs,
        hw: 0,
        hw_checkpoint,
        proposed_at: None,
        waiting: Vec::new(),
        diverged: None,
        cut_off,
        flushing: None,
    }
}

/// What the deaths that the model knows leave of a broker in this state.
fn left(system: &System, row: &Whole<'_>, broker: Id) -> Vec<Left> {
    let mut actions = Vec::new();
    system.enabled(row, &mut actions);
    let kills = |action: &Action| match *action {
        Action::Crash { broker: dies } | Action::PowerLoss { broker: dies, .. } => dies == broker,
        _ => false,
    };
    let deaths = actions.into_iter().filter(kills);
    let mut left: Vec<_> =
        deaths.map(|death| disk_of(system.step(row, death).row.broker(broker))).collect();
    if row.broker(broker).life != Life::Up {
        left.push(disk_of(row.broker(broker)));
    }
    left
}

/// A follower copies records first and then forgets what its leader has deleted (Q4). In the model
/// that is one step; here it can die in between, with any number of the new records.
fn copied_first(before: &BrokerView, after: &BrokerView) -> Vec<Left> {
    if after.log_start <= before.log_start || after.log.len() <= before.log.len() {
        return Vec::new();
    }
    let old = before.log.len();
    let with = |end: usize| {
        let log = [&before.log, &after.log[old..end]].concat();
        let new = after.epochs.iter().filter(|e| (old..end).contains(&usize::from(e.offset)));
        let known = |e: &&EpochStart| before.epochs.iter().all(|old| old.epoch != e.epoch);
        let epochs = before.epochs.iter().chain(new.filter(known)).copied().collect();
        disk_of(&BrokerView { log, epochs, ..before.clone() })
    };
    (old + 1..=after.log.len()).map(with).collect()
}

/// What a recovery may find.
struct Judge<'j, 'a> {
    broker: Id,
    before: &'j Whole<'a>,
    after: &'j Whole<'a>,
    allowed: Vec<Left>,
    /// How many records it knew to be flushed before.
    flushed: Option<u64>,
}

impl Judge<'_, '_> {
    /// Recovers after each end in each of these moments.
    fn look_at(
        &self,
        moments: &[MemDisk],
        looked: &mut Looked,
    ) -> Result<(), (usize, End, bool, String)> {
        let mut known = BTreeSet::new();
        let fingerprint = |end: End, disk: &MemDisk| {
            let hasher = BuildHasherDefault::<DefaultHasher>::default();
            hasher.hash_one((end == End::Process, disk))
        };
        looked.moments += moments.len() as u64;
        for (at, moment) in moments.iter().enumerate() {
            for end in End::ALL {
                let disk = end.of(moment);
                if !known.insert(fingerprint(end, &disk)) {
                    continue;
                }
                looked.recoveries += 1;
                let found = self.judge(end, disk).map_err(|what| (at, end, false, what))?;
                for again in &found.moments {
                    for end in End::ALL {
                        let disk = end.of(again);
                        if known.insert(fingerprint(end, &disk)) {
                            looked.recoveries += 1;
                            looked.nested += 1;
                            self.judge(end, disk).map_err(|what| (at, end, true, what))?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// What is wrong with what a recovery finds on this disk.
    fn judge(&self, end: End, disk: MemDisk) -> Result<Recovered, String> {
        let found = recover(disk, self.broker).map_err(|fault| format!("it fails: {fault}"))?;
        let log = &found.view.log;
        if !self.allowed.contains(&disk_of(&found.view)) {
            return Err(format!("no death that the model knows leaves {:?}", found.view));
        }
        let (old, new) =
            (&self.before.broker(self.broker).log, &self.after.broker(self.broker).log);
        let kept = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        let least = match (end, self.flushed) {
            (End::Process, _) => kept,
            (End::Power(..), Some(flushed)) => kept.min(flushed as usize),
            (End::Power(..), None) => 0,
        };
        if log.len() < least {
            return Err(format!("{} records are left, and {least} must be", log.len()));
        }
        if found.clean && log != new {
            return Err(format!("it is called clean, and its log is {log:?}"));
        }
        Ok(found)
    }
}
