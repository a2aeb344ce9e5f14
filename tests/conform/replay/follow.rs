//! Follows a trace of a broken protocol with real code that makes the same mistake.

use klog_trace::{Expect, Trace};

use super::{Failure, Run, check_shape, judge_divergence};
use crate::adapter::Storage;

/// What the real code did while it agreed with a trace to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Followed {
    /// Steps taken on the real code.
    pub steps: usize,
    /// The properties that the real code broke, each with the first step in which it did.
    pub broken: Vec<(&'static str, usize)>,
}

/// Demands of the real code that it does all that the trace says, whatever comes of it. The header
/// may say that the correct code parts from it. A trace starts with a partition that was set up
/// well, so the mistakes begin after that, with `err`.
pub fn follow<D: Storage>(trace: &Trace, err: impl FnOnce()) -> Result<Followed, Box<Failure>> {
    let mut trace = trace.clone();
    trace.header.expect = Expect::Conform;
    check_shape(&trace)?;
    let mut run = Run::<D>::start(&trace)?;
    err();
    let mut broken: Vec<(&'static str, usize)> = Vec::new();
    for step in &trace.steps {
        let before = run.observed.clone();
        let seen = run.take(step)?;
        judge_divergence(&trace, step, run.compare(step, &seen))?;
        let made = run.count_promises(step, &seen, &before);
        run.compare_promises(step, &made)?;
        let new = run.broken().map(|(property, _)| (property.id(), step.step));
        let new: Vec<_> = new.filter(|(id, _)| broken.iter().all(|(old, _)| old != id)).collect();
        broken.extend(new);
        let discarded = run.cluster.discard(&step.discarded);
        discarded.map_err(|fault| Run::<D>::fault(step, fault))?;
    }
    Ok(Followed { steps: run.steps, broken })
}
