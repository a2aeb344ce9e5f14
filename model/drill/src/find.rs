//! Finds the drills of one protocol: for each cause of a loss, the shortest list of operations that
//! loses a record in every order of messages, and keeps it under klog's rules.
//!
//! The search tries one order of messages, so each loss is checked by a forecast, which tries all.
//! A loss that some order avoids is *racy*. A *cause* is a minimal set of faults and rules.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::system::System;

use crate::cluster::{Backlog, Cluster, Schedule, system};
use crate::drill::{Drill, Promise, Step};
use crate::forecast::{Ending, Forecast, Script};
use crate::kit::Kit;
use crate::operation::{Operation, recovery};
use crate::search::{Examiner, Figures, hurried, replay, search};

/// A cause is given up after this many losses that depend on a race.
const MOST_RACY: usize = 300;

/// What the search of one protocol has found.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Each has one cause, and is named after it.
    pub drills: Vec<Drill>,
    pub states: usize,
    /// Losses that some order of messages or checkpoints avoids.
    pub racy: usize,
    /// Dangers and losses that were not examined, because their cause was given up.
    pub unexamined: usize,
    /// Steps that were not followed, because the brokers did not come to rest.
    pub restless: usize,
    /// The kinds of failure that were tried while a record was acknowledged.
    pub tried: BTreeSet<&'static str>,
}

/// A minimal set of faults and rules that loses a record.
struct Cause {
    names: Vec<String>,
    /// The model with only these faults and rules.
    alone: System,
    /// The strongest promise that a drill for this cause breaks.
    drilled: Option<Promise>,
    /// The losses that have depended on a race since the cause last got a drill.
    racy: usize,
}

struct Finder<'a> {
    system: &'a System,
    backlog: Backlog,
    causes: Vec<Cause>,
    findings: Findings,
}

/// Searches with this kit, and prefers the drills of each narrower one.
pub fn find(protocol: &Protocol, steps: u8, kit: Kit) -> Findings {
    let mut findings = find_among(protocol, steps, kit);
    for narrower in std::iter::successors(kit.narrower(), |kit| kit.narrower()) {
        // A narrower kit's drill replaces those of its cause, unless they break a stronger promise.
        if findings.drills.iter().all(|drill| narrower.has(drill)) {
            continue;
        }
        for narrow_drill in find_among(protocol, steps, narrower).drills {
            findings.drills.retain(|drill| {
                drill.causes != narrow_drill.causes || drill.loses < narrow_drill.loses
            });
            findings.drills.push(narrow_drill);
        }
    }

    let all = findings.drills.clone();
    findings.drills.retain(|drill| !all.iter().any(|other| supersedes(other, drill)));
    findings
}

fn find_among(protocol: &Protocol, steps: u8, kit: Kit) -> Findings {
    let backlog = Backlog::of(protocol);
    let system = &system(protocol);
    let mut finder = Finder { system, backlog, causes: Vec::new(), findings: Findings::default() };
    let Figures { states, restless, tried } =
        search(Cluster::new(system, backlog), steps, kit, &mut finder);
    Findings { states, restless, tried, ..finder.findings }
}

/// Whether `drill` shows a loss as bad as that of `other` with fewer faults, or a worse one.
fn supersedes(drill: &Drill, other: &Drill) -> bool {
    let is_part = drill.causes[0].iter().all(|name| other.causes[0].contains(name));
    is_part && drill.loses <= other.loses && drill != other
}

impl Cause {
    /// Whether the cause has a drill that breaks this promise, or a stronger one.
    fn covers(&self, promise: Promise) -> bool {
        self.drilled.is_some_and(|drilled| drilled <= promise)
    }

    fn is_hopeless(&self) -> bool {
        self.racy >= MOST_RACY
    }
}

impl Examiner for Finder<'_> {
    fn on_loss(&mut self, operations: &[Operation], promise: Promise) -> ControlFlow<()> {
        self.consider(operations, promise);
        let has_one_cause = self.system.protocol.fault_names().len() == 1;
        let is_found = self.causes.iter().any(|cause| cause.covers(Promise::Acknowledged));
        if has_one_cause && is_found { Break(()) } else { Continue(()) }
    }

    fn is_known(&mut self, operations: &[Operation], promise: Promise) -> bool {
        let explains = |cause: &Cause| {
            let ending = replay(Cluster::new(&cause.alone, self.backlog), operations);
            ending.is_some_and(|ending| ending.endangered_promise() == Some(promise))
        };
        if self.causes.iter().filter(|cause| cause.covers(promise)).any(explains) {
            return true;
        }

        let mut hopeless = self.causes.iter().filter(|cause| cause.is_hopeless());
        let is_given_up = hopeless.any(explains);
        if is_given_up {
            self.findings.unexamined += 1;
        }
        is_given_up
    }
}

impl Finder<'_> {
    /// Makes a drill of a loss, unless its cause has one already or the loss depends on a race.
    fn consider(&mut self, operations: &[Operation], promise: Promise) {
        let cause_index = self.cause_of(operations, promise);
        if self.causes[cause_index].covers(promise) {
            return;
        }
        if self.causes[cause_index].is_hopeless() {
            self.findings.unexamined += 1;
            return;
        }

        // Trim the operations, and turn them into steps. That fails if the loss depends on a race.
        let operations = &self.without_idle_reads(operations, promise);
        let operations = without_last_starts(operations);
        let steps = if self.is_plainly_racy(operations, promise) {
            None
        } else {
            self.steps(operations, promise, &self.causes[cause_index].names)
        };

        let cause = &mut self.causes[cause_index];
        let Some(steps) = steps else {
            cause.racy += 1;
            self.findings.racy += 1;
            return;
        };
        cause.drilled = Some(promise);
        // The cause may still get a drill for a stronger promise, with a new allowance of races.
        cause.racy = 0;
        let name = name_of(&cause.names, promise);
        let causes = vec![cause.names.clone()];

        // Replay the whole drill once more, to learn which record it loses.
        let with_recovery = [operations, &recovery(operations, &[])].concat();
        let ending = replay(Cluster::new(self.system, self.backlog), &with_recovery);
        let record = ending.and_then(|ending| ending.lost_record());
        self.findings.drills.push(Drill {
            name,
            loses: promise,
            record,
            causes,
            steps,
            returns: Vec::new(),
        });
    }

    /// Tries three other orders, which is much quicker than a forecast.
    fn is_plainly_racy(&self, operations: &[Operation], promise: Promise) -> bool {
        let others = [
            Schedule { is_reversed: false, skips_checkpoints: true },
            Schedule { is_reversed: true, skips_checkpoints: false },
            Schedule { is_reversed: true, skips_checkpoints: true },
        ];
        others.into_iter().any(|schedule| {
            let cluster = Cluster::new(self.system, self.backlog).with_schedule(schedule);
            let ending = replay(cluster, &[operations, &recovery(operations, &[])].concat());
            ending.and_then(|ending| ending.broken_promise()) != Some(promise)
        })
    }

    /// Leaves out each read without which the operations still lose a record.
    fn without_idle_reads(&self, operations: &[Operation], promise: Promise) -> Vec<Operation> {
        let mut needed = operations.to_vec();
        for index in (0..needed.len()).rev().filter(|index| operations[*index] == Operation::Read) {
            let fewer = [&needed[..index], &needed[index + 1..]].concat();
            if self.loses(self.system, &fewer, promise) {
                needed = fewer;
            }
        }
        needed
    }

    fn loses(&self, system: &System, operations: &[Operation], promise: Promise) -> bool {
        let ending = replay(Cluster::new(system, self.backlog), operations);
        ending.is_some_and(|ending| ending.broken_promise() == Some(promise))
    }

    /// Returns the index of a cause that is enough for this loss, preferring one that has a drill.
    fn cause_of(&mut self, operations: &[Operation], promise: Promise) -> usize {
        let enough = self.causes.iter().enumerate();
        let enough = enough.filter(|(_, cause)| self.loses(&cause.alone, operations, promise));
        if let Some((index, _)) = enough.min_by_key(|(_, cause)| !cause.covers(promise)) {
            return index;
        }

        let mut needed = self.system.protocol.based_on_klog();
        // One removal can make another possible.
        while let Some(fewer) = self.without_one_fault(&needed, operations, promise) {
            needed = fewer;
        }
        let names = needed.fault_names();
        self.causes.push(Cause { names, alone: system(&needed), drilled: None, racy: 0 });
        self.causes.len() - 1
    }

    /// Removes the last fault or rule that this loss does not need, if there is one.
    fn without_one_fault(
        &self,
        protocol: &Protocol,
        operations: &[Operation],
        promise: Promise,
    ) -> Option<Protocol> {
        let names = protocol.fault_names();
        let mut smaller =
            names.iter().rev().map(|name| without(protocol, std::slice::from_ref(name)));
        smaller.find(|fewer| self.loses(&system(fewer), operations, promise))
    }

    /// Returns the steps of a drill, if the operations always lose a record and klog always keeps
    /// it.
    fn steps(
        &self,
        operations: &[Operation],
        promise: Promise,
        cause: &[String],
    ) -> Option<Vec<Step>> {
        // For each operation, whether it is a pause or kill that must follow an acknowledgement at
        // once, before the brokers write their checkpoints.
        let at_once = hurried(Cluster::new(self.system, self.backlog), operations)?;
        let script = Script { operations, at_once: &at_once };
        // A backlog says how a resumed broker applies the metadata that it has missed. There is no
        // forecast if the brokers never come to rest.
        let forecast = |protocol: &Protocol, backlog| Forecast::of(protocol, backlog, script).ok();

        // In every order of messages, the protocol must lose the record, and `plain-isr` must keep
        // it. That is klog without its defences against wrong disks.
        let faulty = forecast(&self.system.protocol, self.backlog)?;
        if !faulty.always_ends(Ending::Lost(promise)) {
            return None;
        }
        let klog = forecast(&Protocol::plain(), Backlog::AtOnce)?;
        if !klog.always_ends(Ending::Kept) {
            return None;
        }
        // The same protocol without the cause, if that keeps the record.
        let fixed = forecast(&without(&self.system.protocol, cause), self.backlog);
        let fixed = fixed.filter(|fixed| fixed.always_ends(Ending::Kept));

        // A situation is what an operator sees: the leader, the ISR and the acknowledged records.
        // Each step lists those on the way to the loss in `then`, and those that only a correct
        // system reaches in `or`. So a correct system that elects another leader does not look as
        // if the drill had gone off course.
        let step = |(index, operation): (usize, &Operation)| {
            let then = &faulty.situations[index];
            let correct = [&klog].into_iter().chain(&fixed);
            let correct: BTreeSet<_> =
                correct.flat_map(|forecast| &forecast.situations[index]).collect();
            let or = correct.into_iter().filter(|other| !then.iter().any(|one| one.allows(other)));
            let or = or.cloned().collect();
            Step {
                operation: *operation,
                at_once: at_once[index],
                then: then.iter().cloned().collect(),
                or,
            }
        };
        Some(operations.iter().enumerate().map(step).collect())
    }
}

/// Leaves the last starts to the recovery, if that begins with them. The drill then does not depend
/// on whom a system elects while brokers are missing.
fn without_last_starts(operations: &[Operation]) -> &[Operation] {
    let is_start = |operation: &&Operation| matches!(operation, Operation::Start(_));
    let starts = operations.iter().rev().take_while(is_start).count();
    let (before, last) = operations.split_at(operations.len() - starts);
    if recovery(before, &[]).starts_with(last) { before } else { operations }
}

/// Keeps only the faults and rules of this cause.
pub(crate) fn isolated(protocol: &Protocol, cause: &[String]) -> Protocol {
    let whole = protocol.based_on_klog();
    let mut others = whole.fault_names();
    others.retain(|name| !cause.contains(name));
    without(&whole, &others)
}

/// Removes the faults and rules with these names.
fn without(protocol: &Protocol, names: &[String]) -> Protocol {
    let is_kept = |name: &str| names.iter().all(|removed| removed != name);
    let mut fewer = protocol.keeping(|fault| is_kept(fault.info().name));
    // The names of the rules follow those of the faults, in the order of `own`.
    let mut rules = protocol.fault_names().split_off(protocol.faults.len()).into_iter();
    fewer.own.retain(|_| rules.next().is_some_and(|name| is_kept(&name)));
    fewer
}

/// Names a drill after the gap in Kafka among its faults, or else after all of them. A rule is
/// named by the decision that it replaces.
fn name_of(cause: &[String], promise: Promise) -> String {
    // The code of a gap that this project found in Kafka begins with X.
    let mut reports = cause.iter().filter_map(|name| Some(Fault::by_name(name)?.info().report));
    if let Some(gap) = reports.find(|report| report.starts_with('X')) {
        let gap = gap.split(',').next().unwrap_or(gap);
        let suffix = if promise == Promise::Read { "-read" } else { "" };
        return format!("{gap}{suffix}");
    }

    let word = |name: &String| {
        let name = name.trim_start_matches("own:").trim_start_matches('(');
        name.split(':').next().unwrap_or(name).trim().replace('_', "-")
    };
    cause.iter().map(word).collect::<Vec<_>>().join("+")
}
