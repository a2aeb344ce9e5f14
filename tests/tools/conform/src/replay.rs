//! Replays a trace on the implementation and compares everything observable.
//!
//! After each step the complete state of every node is compared, including those that should not
//! have changed, then the messages sent and the client responses. The ghost state is updated from
//! the observed state, and then every property is evaluated.
//!
//! A trace of a faulty protocol predicts in its header the step at which correct code must
//! *diverge* from it, and the replay ends there. The replay also checks that the real node ignores
//! each stale message.

mod report;

use std::borrow::Cow;

use klog::storage::disk::MemDisk;
use klog_model::controller::update_last_known_elr;
use klog_trace::action::Node as Id;
use klog_trace::bounds::Elr;
use klog_trace::diff::{Difference, diff};
use klog_trace::property::Property;
use klog_trace::property::violations;
use klog_trace::trace::{CommittedRecord, Divergence};
use klog_trace::{
    Action, BrokerView, ClusterView, ControllerView, Envelope, Expect, Ghost, MetadataVersion,
    Step, Trace, TraceError,
};
use serde::Serialize;

use crate::adapter::{AdapterError, Cluster, IdleSource, StepOutput, Storage, with_old_batches};
pub use report::{Failure, FailureKind, Mismatch, NodeDifference};

/// When to check that a message discarded as stale has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaleCheck {
    /// Check only in the step that discards the message.
    Once,
    /// Check in the step that discards the message, and in every later step.
    InEveryStep,
}

/// The result of a replay that went as the trace's header expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplaySummary {
    /// Steps executed on the implementation.
    pub steps: usize,
    /// The step at which the code diverged from the trace, as predicted; `None` if it agreed to the
    /// end.
    pub diverged_at: Option<usize>,
    /// How often a stale message was checked again ([`StaleCheck::InEveryStep`]).
    pub late_tries: usize,
}

/// Replays a trace on the real code, with its logs in memory. Fails unless the code does what the
/// trace's header predicts.
pub fn replay(trace: &Trace) -> Result<ReplaySummary, Box<Failure>> {
    replay_on::<MemDisk>(trace, StaleCheck::Once)
}

/// Replays the trace on disks of the kind `D`.
pub fn replay_on<D: Storage>(
    trace: &Trace,
    stale_check: StaleCheck,
) -> Result<ReplaySummary, Box<Failure>> {
    replay_with_differences::<D>(trace, stale_check).map(|(summary, _)| summary)
}

/// Like [`replay_on`], and also returns every difference in the step of a predicted divergence.
pub fn replay_with_differences<D: Storage>(
    trace: &Trace,
    stale_check: StaleCheck,
) -> Result<(ReplaySummary, Vec<NodeDifference>), Box<Failure>> {
    check_shape(trace)?;
    let mut run = Run::<D>::start(trace)?;
    for step in &trace.steps {
        // Execute the step on the real code, and compare the result with the trace.
        let before = run.observed.clone();
        let output = run.step(step)?;
        let differences = run.compare(step, &output);
        if differences.is_empty() && run.did_nothing(step, &before.brokers) {
            let what = "it changes nothing and sends nothing".to_owned();
            return Err(Failure::at(step.step, Some(step.action), FailureKind::NotEnabled(what)));
        }

        // Any difference but the predicted one is a failure. The properties must hold even in the
        // step in which the code diverges.
        let diverged_at = check_divergence(trace, step, &differences)?;
        let committed = run.advance_ghost(step, &output, &before);
        if let Some((property, reason)) = run.violations().next() {
            let why = FailureKind::Broken { property, reason };
            return Err(Failure::at(step.step, Some(step.action), why));
        }
        if diverged_at.is_some() {
            return Ok((run.summary(diverged_at), differences));
        }

        // The code agrees so far. It must also commit the same records, and ignore stale messages.
        run.compare_committed(step, &committed)?;
        let discarded = run.cluster.discard(&step.discarded);
        discarded.map_err(|error| Run::<D>::failure(step, error))?;
        if stale_check == StaleCheck::InEveryStep {
            let checked = run.cluster.recheck_stale();
            run.stale_rechecks += checked.map_err(|error| Run::<D>::failure(step, error))?;
        }
    }

    // A predicted divergence would have ended the loop.
    match &trace.header.expect {
        Expect::Conform => Ok((run.summary(None), Vec::new())),
        Expect::Diverge(predicted) => Err(missing_divergence(trace, trace.steps.len(), predicted)),
    }
}

/// The result of [`follow`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowSummary {
    /// Steps executed on the implementation.
    pub steps: usize,
    /// The properties that the code violated, each with the first step at which it did.
    pub broken: Vec<(&'static str, usize)>,
}

/// Replays a trace of a faulty protocol on an implementation with the same bug. The implementation
/// must match every step, even where correct code would diverge. Property violations are collected.
/// `enable_bugs` is called after setup, because a trace starts from a correctly set up partition.
pub fn follow<D: Storage>(
    trace: &Trace,
    enable_bugs: impl FnOnce(),
) -> Result<FollowSummary, Box<Failure>> {
    let mut trace = trace.clone();
    trace.header.expect = Expect::Conform;
    check_shape(&trace)?;
    let mut run = Run::<D>::start(&trace)?;
    enable_bugs();
    run.is_mutated = true;

    // `acknowledged-survives` needs a history of the acknowledgements, which is not kept by
    // default. So it is checked only if the trace is about it.
    let requested = Property::by_id(&trace.header.property)
        .filter(|property| *property == Property::AcknowledgedSurvives);
    if requested.is_some() {
        run.observed.ghost = Ghost::with_acknowledgements();
    }

    let mut broken: Vec<(&'static str, usize)> = Vec::new();
    for step in &trace.steps {
        let before = run.observed.clone();
        let output = run.step(step)?;
        check_divergence(&trace, step, &run.compare(step, &output))?;
        let committed = run.advance_ghost(step, &output, &before);
        run.compare_committed(step, &committed)?;

        let lost = requested.filter(|property| property.check(&run.observed).is_some());
        let violated = run.violations().map(|(id, _)| id).chain(lost.map(Property::id));
        let is_new = |id: &&str| broken.iter().all(|(old, _)| old != id);
        let newly_broken: Vec<_> = violated.filter(is_new).map(|id| (id, step.step)).collect();
        broken.extend(newly_broken);

        let discarded = run.cluster.discard(&step.discarded);
        discarded.map_err(|error| Run::<D>::failure(step, error))?;
    }
    Ok(FollowSummary { steps: run.steps, broken })
}

/// Rejects a trace for which no cluster can be built. This check is needed for traces that were
/// built in memory, because they have not been through the parser.
fn check_shape(trace: &Trace) -> Result<(), Box<Failure>> {
    trace.check_shape().map_err(|error| {
        let TraceError { line, what, remedy, .. } = error;

        // Step 1 is on line 3, after the header and the initial state.
        let mut failure =
            Failure::at(line.saturating_sub(2), None, FailureKind::Invalid { what, remedy });
        failure.line = line;
        failure
    })
}

/// A replay in progress.
struct Run<'t, D: Storage> {
    trace: &'t Trace,
    cluster: Cluster<D>,
    /// The current state of each broker according to the trace.
    expected: Vec<&'t BrokerView>,
    expected_controller: ControllerView,
    observed: ClusterView,
    /// Whether the code may have a planted bug.
    is_mutated: bool,
    shows_last_known_elr: bool,
    steps: usize,
    stale_rechecks: usize,
}

impl<'t, D: Storage> Run<'t, D> {
    fn start(trace: &'t Trace) -> Result<Self, Box<Failure>> {
        let bounds = &trace.header.bounds;
        let fails_at_start = |error| Failure::at(0, None, FailureKind::from_error(error));
        let cluster = Cluster::for_trace(trace).map_err(fails_at_start)?;
        let controller = cluster.observe_controller().map_err(fails_at_start)?;
        let brokers = (1..=cluster.brokers()).map(|id| cluster.observe(id));
        let brokers = brokers.collect::<Result<_, _>>().map_err(fails_at_start)?;

        let run = Self {
            trace,
            cluster,
            expected: trace.start.brokers.values().collect(),
            expected_controller: trace.start.controller.clone(),
            observed: ClusterView::new(brokers, controller, bounds.policy()),
            is_mutated: false,
            shows_last_known_elr: trace.shows_last_known_elr(),
            steps: 0,
            stale_rechecks: 0,
        };

        let mut differences = run.compare_nodes();
        // Messages on different channels are unordered.
        let sorted = |mut messages: Vec<Envelope>| {
            messages.sort();
            messages
        };
        let expected = sorted(trace.start.in_flight.clone());
        let found = sorted(run.cluster.in_flight().cloned().collect());
        compare_field("in_flight", 0, &expected, &found, &mut differences);
        if differences.is_empty() {
            Ok(run)
        } else {
            Err(Failure::at(0, None, FailureKind::Differs(Mismatch::new(trace, 0, differences))))
        }
    }

    /// Executes the step on the implementation and updates the observed and expected states.
    fn step(&mut self, step: &'t Step) -> Result<StepOutput, Box<Failure>> {
        // A fetch response is *idle* if it only makes the follower fetch again, and is then
        // delivered in the same step. Usually the trace says whether it is (`AsTold`). In the step
        // in which the code must diverge, the trace may be wrong about that, so a dry run on the
        // real follower decides (`AsFound`).
        let diverges_here = predicted_at(self.trace, step).is_some();
        let idle = if diverges_here { IdleSource::AsFound } else { IdleSource::AsTold };
        let output = self.cluster.apply(step, idle).and_then(|output| {
            self.observe()?;
            self.observed.controller = self.cluster.observe_controller()?;

            // A trace does not show what consumers can read, so ask the real leaders, and compare
            // that with what their views imply.
            self.cluster.check_consumers(&self.observed)?;
            Ok(output)
        });
        let output = output.map_err(|error| Self::failure(step, error))?;

        for (&id, view) in &step.brokers {
            self.expected[usize::from(id) - 1] = view;
        }
        for (found, expected) in self.observed.brokers.iter_mut().zip(&self.expected) {
            if let Cow::Owned(view) = with_old_batches(found, expected, &self.trace.header.bounds) {
                *found = view;
            }
        }
        if let Some(view) = &step.controller {
            self.expect_controller(view);
        }

        // The last known ELR has the replicas that left the ISR and the ELR while the ISR was too
        // small. Code with a planted bug need not keep it as the model's rule does, so it is
        // compared only if the trace has it.
        if self.is_mutated && !self.shows_last_known_elr {
            self.expected_controller.last_known_elr.clear();
            self.observed.controller.last_known_elr.clear();
        }
        self.steps = step.step;
        Ok(output)
    }

    /// If a trace lacks the last known ELR, the model's rule derives it from the
    /// trace's images, so that the code's is compared in every replay.
    fn expect_controller(&mut self, view: &ControllerView) {
        let before = std::mem::replace(&mut self.expected_controller, view.clone());
        if !self.shows_last_known_elr && view.dispute.is_none() && self.cluster.elects_by_logs() {
            self.expected_controller.last_known_elr = before.last_known_elr;
            update_last_known_elr(&mut self.expected_controller, &before.image);
        }
    }

    /// Refreshes the views of the brokers that the last step may have changed.
    fn observe(&mut self) -> Result<(), AdapterError> {
        for (id, view) in (1..).zip(&mut self.observed.brokers) {
            if self.cluster.may_have_changed(id) {
                *view = self.cluster.observe(id)?;
            }
        }
        Ok(())
    }

    /// Compares the brokers in order of id, then the controller.
    fn compare_nodes(&self) -> Vec<NodeDifference> {
        let mut differences = Vec::new();
        let pairs = self.expected.iter().zip(&self.observed.brokers);
        for (id, (expected, found)) in (1..).zip(pairs) {
            compare_field("", id, *expected, found, &mut differences);
        }
        let controller = &self.observed.controller;
        compare_field("", 0, &self.expected_controller, controller, &mut differences);
        differences
    }

    /// Every difference: the nodes, then messages sent, then client responses.
    fn compare(&self, step: &Step, output: &StepOutput) -> Vec<NodeDifference> {
        let mut differences = self.compare_nodes();
        let first_sent = step.sent.first().or(output.sent.first());
        let sender = first_sent.map_or(0, |envelope| envelope.from);
        compare_field("sent", sender, &step.sent, &output.sent, &mut differences);
        compare_field("answers", 0, &step.answers, &output.answers, &mut differences);
        compare_field("idle", sender, &step.idle, &output.idle, &mut differences);
        compare_field(
            "published_to",
            0,
            &step.published_to,
            &output.published_to,
            &mut differences,
        );
        differences
    }

    /// Whether the step should have had an effect but had none. The model enables the actions
    /// listed here only when they have an effect. All other actions consume a message, a metadata
    /// record or a budget.
    fn did_nothing(&self, step: &Step, before: &[BrokerView]) -> bool {
        use Action::{Checkpoint, LagCheck, Resend, Restart, TimeOut, Verdict};
        let needs_effect = matches!(
            step.action,
            Verdict { .. }
                | LagCheck { .. }
                | Checkpoint { .. }
                | Resend { .. }
                | TimeOut { .. }
                | Restart { .. }
        );
        needs_effect
            && step.sent.is_empty()
            && step.answers.is_empty()
            && before == self.observed.brokers
    }

    /// Advances the ghost state from the observed state. Returns the records committed in this
    /// step.
    fn advance_ghost(
        &mut self,
        step: &Step,
        output: &StepOutput,
        before: &ClusterView,
    ) -> Vec<CommittedRecord> {
        let world = &mut self.observed;
        let committed_before = world.ghost.committed.clone();
        world.update_ghost(step.action, before, &output.answers);
        let committed = (0..).zip(&world.ghost.committed).filter_map(|(offset, value)| {
            let is_new = committed_before.get(usize::from(offset)).copied().flatten().is_none();
            value.filter(|_| is_new).map(|value| (offset, value))
        });
        committed.collect()
    }

    /// The invariants that the observed state violates, and `one-copy-suffices` if it is promised.
    ///
    /// That property says that a committed record survives as long as any replica has a copy. It
    /// needs the ELR and elections by logs, which metadata version 1 lacks. A trace about
    /// `no-stale-truncation` shows a known exception, in which the code too gives up a last copy.
    fn violations(&self) -> impl Iterator<Item = (&'static str, String)> {
        let is_one_copy_promised = || {
            self.observed.policy.elr == Elr::On
                && self.trace.header.rule_set().metadata > MetadataVersion::V1
                && self.trace.header.property != Property::NoStaleTruncation.id()
        };
        let last_copy =
            Property::OneCopySuffices.check(&self.observed).filter(|_| is_one_copy_promised());
        let last_copy = last_copy.map(|reason| (Property::OneCopySuffices.id(), reason));
        violations(&self.observed).chain(last_copy).map(|(id, reason)| (id, reason.to_string()))
    }

    fn compare_committed(
        &self,
        step: &Step,
        committed: &Vec<CommittedRecord>,
    ) -> Result<(), Box<Failure>> {
        let mut differences = Vec::new();
        compare_field("committed", 0, &step.committed, committed, &mut differences);
        if differences.is_empty() {
            return Ok(());
        }
        let mismatch = Mismatch::new(self.trace, step.step, differences);
        let why = FailureKind::Differs(mismatch);
        Err(Failure::at(step.step, Some(step.action), why))
    }

    fn failure(step: &Step, error: AdapterError) -> Box<Failure> {
        Failure::at(step.step, Some(step.action), FailureKind::from_error(error))
    }

    fn summary(&self, diverged_at: Option<usize>) -> ReplaySummary {
        ReplaySummary { steps: self.steps, diverged_at, late_tries: self.stale_rechecks }
    }
}

/// Appends the differences between two values. The costly field-by-field diff runs only if they are
/// unequal.
pub fn compare_field<T: PartialEq + Serialize>(
    prefix: &str,
    node: Id,
    expected: &T,
    found: &T,
    differences: &mut Vec<NodeDifference>,
) {
    if expected == found {
        return;
    }
    let rows = diff(expected, found).into_iter();
    differences.extend(rows.map(|row| NodeDifference {
        node,
        difference: Difference { field: format!("{prefix}{}", row.field), ..row },
    }));
}

/// The divergence that the header predicts for this step.
fn predicted_at<'t>(trace: &'t Trace, step: &Step) -> Option<&'t Divergence> {
    match &trace.header.expect {
        Expect::Diverge(predicted) if predicted.step == step.step => Some(predicted),
        _ => None,
    }
}

/// Checks a step's differences against the header's prediction. Returns the step number if the
/// implementation diverges here as predicted, and `None` if it agrees as expected.
fn check_divergence(
    trace: &Trace,
    step: &Step,
    differences: &[NodeDifference],
) -> Result<Option<usize>, Box<Failure>> {
    let predicted = predicted_at(trace, step);
    match (predicted, differences.first()) {
        (None, None) => Ok(None),
        (Some(predicted), None) => Err(missing_divergence(trace, step.step, predicted)),
        (Some(predicted), Some(first)) if first.is(predicted) => Ok(Some(step.step)),
        (predicted, Some(_)) => {
            let mut mismatch = Mismatch::new(trace, step.step, differences.to_vec());
            mismatch.predicted = predicted.cloned();
            Err(Failure::at(step.step, Some(step.action), FailureKind::Differs(mismatch)))
        }
    }
}

fn missing_divergence(trace: &Trace, step: usize, predicted: &Divergence) -> Box<Failure> {
    let predicted = predicted.clone();
    let last_step = step.checked_sub(1).and_then(|index| trace.steps.get(index));
    Failure::at(step, last_step.map(|step| step.action), FailureKind::NotParted { predicted })
}
