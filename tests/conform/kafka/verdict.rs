//! Why Kafka does not do what a trace says.
//!
//! A difference is explained only if the rung `kafka-4.x`, taken along the same steps, shows what
//! Kafka showed, in every field, or does not enable that step; or
//! if it is one of the [`super::limits`].

use klog_model::fault::Fault;
use klog_model::protocol::Protocol;
use klog_model::system::System;
use klog_trace::{Action, Trace};

use super::compare::{Mismatch, compare};
use super::limits::{self, Limit};
use super::walks::{actions, follow};
use super::witness::{Run, Witness};

/// What is made of a trace.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// Kafka does what it says, to its end.
    Agrees,
    /// Kafka does what `kafka-4.x` does. These faults, which only one of the two protocols has,
    /// make the difference.
    Differs(Mismatch, Vec<Fault>),
    /// The model is known not to be Kafka in this step.
    NotApplicable(Mismatch, &'static Limit),
    /// Nobody knows.
    Unexplained(Mismatch),
}

impl Verdict {
    /// Where Kafka stops agreeing.
    pub fn mismatch(&self) -> Option<&Mismatch> {
        match self {
            Self::Agrees => None,
            Self::Differs(it, _) | Self::NotApplicable(it, _) | Self::Unexplained(it) => Some(it),
        }
    }
}

/// A trace, and what Kafka made of it.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// What was to be expected.
    pub trace: Trace,
    /// What was seen.
    pub run: Run,
    /// What is made of that.
    pub verdict: Verdict,
    /// Where the trace differs: its steps under `kafka-4.x`, so that those behind the difference
    /// are compared too.
    pub under_rung: Option<Box<Replayed>>,
}

impl Replayed {
    /// The steps in which everything agrees.
    pub fn agreed(&self) -> usize {
        self.verdict.mismatch().map_or(self.trace.steps.len(), |it| it.step.saturating_sub(1))
    }

    /// Whether nobody knows the reason of a difference, here or under `kafka-4.x`.
    pub fn is_unexplained(&self) -> bool {
        matches!(self.verdict, Verdict::Unexplained(_))
            || self.under_rung.as_ref().is_some_and(|it| it.is_unexplained())
    }
}

/// Takes a trace to a witness. An error is the witness's own failure.
pub fn replay(trace: Trace, witness: &mut impl Witness) -> Result<Replayed, String> {
    let run = witness.run(&trace)?;
    let Some(mismatch) = compare(&trace, &run) else {
        return Ok(Replayed { trace, run, verdict: Verdict::Agrees, under_rung: None });
    };
    let of_rung = under(Protocol::kafka(), &trace, trace.steps.len());
    let is_rungs = (&of_rung.start, &of_rung.steps) == (&trace.start, &trace.steps);
    let under_rung = if is_rungs { None } else { Some(Box::new(replay(of_rung, witness)?)) };
    let step = mismatch.step;
    let rung_is_right = under_rung.as_ref().is_some_and(|rung| {
        let is_taken = |trace: &Trace| action_of(trace, step);
        let leaves_out = is_taken(&rung.trace) != is_taken(&trace);
        departs(&trace, &rung.trace) == Some(step) && (leaves_out || rung.agreed() >= step)
    });
    // Neither the rung nor a limit excuses a line that somebody has changed: that has no causes.
    let verdict = match (causes(&trace, step), limits::of(&trace, &run, &mismatch)) {
        (Some(faults), _) if rung_is_right => Verdict::Differs(mismatch, faults),
        (Some(_), Some(limit)) => Verdict::NotApplicable(mismatch, limit),
        _ => Verdict::Unexplained(mismatch),
    };
    Ok(Replayed { trace, run, verdict, under_rung })
}

/// The action of a step, counted from 1.
pub fn action_of(trace: &Trace, step: usize) -> Option<Action> {
    Some(trace.steps.get(step.checked_sub(1)?)?.action)
}

/// The first steps of a trace under other rules.
fn under(protocol: Protocol, trace: &Trace, steps: usize) -> Trace {
    follow(&System::new(protocol, trace.header.bounds.clone()), &actions(trace)[..steps])
}

/// The first step in which another trace shows something else, whichever messages each of them
/// takes out of flight: that is the search's affair.
fn departs(trace: &Trace, other: &Trace) -> Option<usize> {
    let mut other = other.clone();
    for (theirs, ours) in other.steps.iter_mut().zip(&trace.steps) {
        theirs.discarded.clone_from(&ours.discarded);
    }
    compare(trace, &Run::of(&other)).map(|mismatch| mismatch.step)
}

/// The faults by which the trace's protocol and `kafka-4.x` differ in this step: the one is turned
/// into the other fault by fault, and these cannot be without changing the trace. `None` if the
/// trace is not what its own protocol does.
fn causes(trace: &Trace, step: usize) -> Option<Vec<Fault>> {
    let named = trace.header.faults.iter().map(|name| Fault::by_name(name));
    let Some(mut faults) = named.collect::<Option<Vec<Fault>>>() else {
        // Rules of somebody's own, which cannot be run here: the fingerprint must do.
        let is_known = |name: &String| name.starts_with("own:") || Fault::by_name(name).is_some();
        let is_as_recorded = trace.header.fingerprint == trace.fingerprint();
        return (is_as_recorded && trace.header.faults.iter().all(is_known)).then(Vec::new);
    };
    let keeps_trace = |faults: &[Fault]| {
        departs(trace, &under(Protocol::klog_with(faults), trace, step)).is_none_or(|at| at > step)
    };
    if !keeps_trace(&faults) {
        return None;
    }
    let (kafka, mut causes) = (Protocol::kafka().faults, Vec::new());
    for &fault in Fault::ALL {
        if faults.contains(&fault) == kafka.contains(&fault) {
            continue;
        }
        // Of two that replace one rule the last is in force, which must stay the trace's.
        let added = kafka.contains(&fault).then_some(fault);
        let kept = faults.iter().copied().filter(|other| *other != fault);
        let turned: Vec<Fault> = added.into_iter().chain(kept).collect();
        if keeps_trace(&turned) {
            faults = turned;
        } else {
            causes.push(fault);
        }
    }
    Some(causes)
}
