//! User-supplied brokers as a system under test: turns each action into inputs, and compares the
//! result with the model.
//!
//! The model supplies the controller and the network. The fields of a view that a broker does not
//! keep are left out of the comparison. A stale message must have no effect on a broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::adapter::{FingerprintScope, fingerprint};
use crate::replay::{Failure, FailureKind, Mismatch, NodeDifference, compare_field};
use klog_search::system::network::{self, InFlight};
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::Bounds;
use klog_trace::diff::diff;
use klog_trace::message::Kind;
use klog_trace::{Action, BrokerView, Connection, Envelope, World};

use super::{Broker, ConsumerOffsets, Input, NotSupported, Output};
use crate::lockstep::{Difference, StepOutcome, SystemUnderTest, trace_of};
use crate::nearest::{self, NearestStep};

/// The brokers under test, in order of id.
#[derive(Clone)]
pub struct Brokers<B> {
    by_id: Vec<B>,
    /// The paths of the fields that are not compared.
    not_kept: Arc<[&'static str]>,
}

/// How the brokers deviate from the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disagreement {
    /// The brokers' states, sent messages or client responses differ from the model's.
    Fields(Vec<NodeDifference>),
    /// A broker acts on a message that the model discarded as stale.
    ActsOnStale(String),
    NotSupported,
}

impl From<NotSupported> for Disagreement {
    fn from(NotSupported: NotSupported) -> Self {
        Self::NotSupported
    }
}

#[derive(Debug, Default)]
pub struct SkippedChecks {
    /// For each field in [`Broker::NOT_KEPT`], how often comparing it would have failed.
    pub fields: BTreeMap<&'static str, u64>,
    /// How often a leader did not report the offsets that it exposes to consumers.
    pub consumers: u64,
}

impl SkippedChecks {
    pub fn add(&mut self, more: Self) {
        self.consumers += more.consumers;
        for (field, count) in more.fields {
            *self.fields.entry(field).or_default() += count;
        }
    }
}

/// The last step that [`Brokers::replay_path`] took.
pub struct ReplayedStep<'s, B> {
    /// The model's state before the step.
    pub before: State<'s>,
    /// The brokers after the step.
    pub brokers: Brokers<B>,
    pub disagreement: Option<Disagreement>,
}

impl<B: Broker> Brokers<B> {
    pub fn new(brokers: Node, make: impl Fn(Node) -> B) -> Self {
        Self { by_id: (1..=brokers).map(make).collect(), not_kept: B::NOT_KEPT.into() }
    }

    /// Replaces [`Broker::NOT_KEPT`], for a broker that tells its fields only at run time.
    pub fn ignoring(self, not_kept: &[&'static str]) -> Self {
        Self { not_kept: not_kept.into(), ..self }
    }

    /// Returns a copy of the brokers that has applied the initial metadata. Each follower has sent
    /// its first fetch.
    pub fn started(&self, system: &System) -> Result<Self, Disagreement> {
        let mut brokers = self.clone();
        let row = system.initial();
        let first = Input::Metadata(&row.controller().image);
        let mut output = Output::of(CONTROLLER);
        for id in 1..=system.bounds.brokers {
            brokers.dispatch(id, first, &mut output)?;
        }

        let mut sent: Vec<_> =
            network::messages(&row).map(|message| message.envelope.clone()).collect();
        // Messages on different channels are unordered.
        sent.sort();
        output.sent.sort();
        let differences = brokers.compare(&row, &sent, &output.sent, &mut SkippedChecks::default());
        if differences.is_empty() { Ok(brokers) } else { Err(Disagreement::Fields(differences)) }
    }

    pub fn views(&self) -> Vec<BrokerView> {
        self.by_id.iter().map(Broker::view).collect()
    }

    pub fn consumers(&self) -> Vec<Option<ConsumerOffsets>> {
        self.by_id.iter().map(Broker::consumers).collect()
    }

    /// Whether the brokers maintain this field of their view.
    pub fn keeps(&self, field: &str) -> bool {
        !self.not_kept.iter().any(|path| is_under(field, path))
    }

    pub fn dispatch(
        &mut self,
        to: Node,
        input: Input<'_>,
        output: &mut Output,
    ) -> Result<(), NotSupported> {
        output.from = to;
        self.by_id[usize::from(to) - 1].take(input, output)
    }

    /// Takes the step that leads the model from `before` to `outcome`, and compares.
    fn try_step(
        &mut self,
        system: &System,
        before: &State<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        skipped: &mut SkippedChecks,
    ) -> Result<(), Disagreement> {
        // One `Output` collects what all brokers send. `dispatch` sets its sender each time.
        let mut output = Output::of(CONTROLLER);
        for (to, input) in
            inputs(&system.bounds, before, action, &outcome.row).ok_or(NotSupported)?
        {
            self.dispatch(to, input, &mut output)?;
        }
        if let Some(follower) = outcome.idle {
            // The fetch response only makes the follower fetch again. The model delivers such a
            // response in the same step that sends it, so do the same here.
            let response = output.sent.iter().rfind(|sent| sent.to == follower).cloned();
            if let Some(Envelope { from, message, .. }) = response {
                self.dispatch(follower, Input::Message(from, &message), &mut output)?;
            }
        }

        // Compare the states, the messages, the responses to clients, and what consumers can read.
        let by_brokers = outcome.sent.iter().filter(|sent| sent.from != CONTROLLER);
        let sent: Vec<Envelope> = by_brokers.cloned().collect();
        let mut differences = self.compare(&outcome.row, &sent, &output.sent, skipped);
        compare_field("answers", 0, &outcome.answers, &output.answers, &mut differences);
        self.compare_consumers(&system.view(&outcome.row), skipped, &mut differences);
        if !differences.is_empty() {
            return Err(Disagreement::Fields(differences));
        }
        outcome.discarded.iter().try_for_each(|message| self.check_stale(message, &outcome.row))
    }

    /// Returns the differences from the model: first in the brokers' states, ordered by broker id,
    /// and then in the messages sent.
    fn compare(
        &self,
        row: &State<'_>,
        expected: &Vec<Envelope>,
        sent: &Vec<Envelope>,
        skipped: &mut SkippedChecks,
    ) -> Vec<NodeDifference> {
        let mut differences = Vec::new();
        for (id, broker) in (1..).zip(&self.by_id) {
            compare_field("", id, row.broker(id), &broker.view(), &mut differences);
        }
        // A difference in a field that is not kept is only counted.
        differences.retain(|found| {
            let path = self.not_kept.iter().find(|path| is_under(&found.difference.field, path));
            let Some(path) = path else { return true };
            *skipped.fields.entry(path).or_default() += 1;
            false
        });

        let sender = expected.first().or(sent.first()).map_or(CONTROLLER, |envelope| envelope.from);
        compare_field("sent", sender, expected, sent, &mut differences);
        differences
    }

    /// Compares the offsets that leaders expose to consumers (rules N1, N2).
    fn compare_consumers(
        &self,
        model: &impl World,
        skipped: &mut SkippedChecks,
        differences: &mut Vec<NodeDifference>,
    ) {
        for (id, broker) in (1..).zip(&self.by_id).filter(|(id, _)| model.leads(*id).is_some()) {
            let expected =
                ConsumerOffsets { readable: model.readable(id), end: model.told_end(id) };
            match broker.consumers() {
                Some(actual) => compare_field("consumers", id, &expected, &actual, differences),
                None => skipped.consumers += 1,
            }
        }
    }

    /// Delivers a message that the model discarded as stale to a copy of its receiver. The copy
    /// must not change, and may only send a response that has no effect.
    fn check_stale(&self, message: &InFlight, row: &State<'_>) -> Result<(), Disagreement> {
        let Envelope { from, to, .. } = message.envelope;
        if to == CONTROLLER || !row.is_reachable(to) {
            return Ok(());
        }
        let responses = self.dry_run(&message.envelope)?;
        // The response arrives only over an open connection, and if the fetch's sender still runs.
        let is_delivered = message.connection == Connection::Open && row.is_reachable(from);
        match &responses[..] {
            [] => Ok(()),
            // A stale fetch may get a response, which its sender must then ignore.
            [response] if message.kind() == Kind::Fetch && response.to == from => {
                let sent = if is_delivered { self.dry_run(response)? } else { Vec::new() };
                if sent.is_empty() {
                    Ok(())
                } else {
                    Err(acts_on_stale(response, "sends something"))
                }
            }
            _ => Err(acts_on_stale(&message.envelope, "sends something")),
        }
    }

    /// Delivers a message to a copy of its receiver, and returns the messages that the copy sends.
    /// Fails if the copy's state changes.
    fn dry_run(&self, envelope: &Envelope) -> Result<Vec<Envelope>, Disagreement> {
        let &Envelope { from, to, ref message } = envelope;
        let mut copy = self.clone();
        let mut output = Output::of(to);
        copy.dispatch(to, Input::Message(from, message), &mut output)?;
        let index = usize::from(to) - 1;
        if copy.by_id[index].view() == self.by_id[index].view() {
            Ok(output.sent)
        } else {
            Err(acts_on_stale(envelope, "changes"))
        }
    }

    /// Starts these fresh brokers and takes them along a path of `system`, up to the first
    /// difference. `visit` is called after every step that agrees.
    pub fn replay_path<'s>(
        &self,
        system: &'s System,
        path: &[Action],
        mut visit: impl FnMut(&Self, Action, &Outcome<'_>),
    ) -> ReplayedStep<'s, B> {
        let mut before = system.initial();
        let mut brokers = match self.started(system) {
            Ok(brokers) => brokers,
            Err(disagreement) => {
                return ReplayedStep {
                    before,
                    brokers: self.clone(),
                    disagreement: Some(disagreement),
                };
            }
        };

        let mut row = before.clone();
        for &action in path {
            before = row;
            let outcome = system.step(&before, action);
            let result =
                brokers.try_step(system, &before, action, &outcome, &mut SkippedChecks::default());
            if let Err(disagreement) = result {
                return ReplayedStep { before, brokers, disagreement: Some(disagreement) };
            }
            visit(&brokers, action, &outcome);
            row = outcome.row;
        }
        ReplayedStep { before, brokers, disagreement: None }
    }

    /// Replays a path that is known to end in a difference. Returns that difference, and the step
    /// of the model that best matches what the brokers did. If there is no difference this time,
    /// a broker is nondeterministic.
    pub fn difference_at(
        &self,
        system: &System,
        path: &[Action],
    ) -> Option<(Difference, Option<NearestStep>)> {
        let trace = trace_of(system, path, "own");
        let ReplayedStep { before, brokers, disagreement } =
            self.replay_path(system, path, |_, _, _| ());
        let why = match disagreement? {
            Disagreement::Fields(differences) => {
                let mut mismatch = Mismatch::new(&trace, path.len(), differences);
                let steps = (1..).zip(path).map(|(step, action)| (step, action.to_string()));
                mismatch.last_steps = steps.collect();
                FailureKind::Differs(mismatch)
            }
            Disagreement::ActsOnStale(what) => FailureKind::Hidden(what),
            Disagreement::NotSupported => {
                FailureKind::Hidden("a broker rejects the initial metadata".to_owned())
            }
        };

        let mut enabled = Vec::new();
        system.enabled(&before, &mut enabled);
        let distance = |outcome: &Outcome<'_>| {
            let views = (1..)
                .zip(&brokers.by_id)
                .map(|(id, broker)| diff(outcome.row.broker(id), &broker.view()));
            Some(views.flatten().filter(|difference| self.keeps(&difference.field)).count())
        };
        let nearest = path.last().and_then(|_| nearest::among(system, &before, enabled, distance));
        let failure = Failure::at(path.len(), path.last().copied(), why);
        Some((Difference { trace, failure }, nearest))
    }
}

impl<B: Broker> SystemUnderTest for Brokers<B> {
    type Tally = SkippedChecks;

    fn fingerprint(&self, _: FingerprintScope) -> u64 {
        fingerprint(&self.by_id)
    }

    fn step(
        &mut self,
        system: &System,
        before: &State<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        skipped: &mut SkippedChecks,
    ) -> StepOutcome {
        match self.try_step(system, before, action, outcome, skipped) {
            Ok(()) => StepOutcome::Agrees,
            Err(Disagreement::NotSupported) => StepOutcome::NotSupported,
            Err(_) => StepOutcome::Differs,
        }
    }
}

/// Translates an action into inputs, each with the broker that receives it. The list is empty for a
/// step of the controller. Returns `None` if no [`Input`] expresses the action.
pub fn inputs<'a>(
    bounds: &Bounds,
    before: &State<'a>,
    action: Action,
    after: &State<'_>,
) -> Option<Vec<(Node, Input<'a>)>> {
    let deliver = |from, to, connection, kind| delivered(before, (from, to, connection, kind));
    // `to_one` and `to_all` address an input to one broker, or to every running one.
    let to_one = |broker, input| Some(vec![(broker, input)]);
    let to_all = |input| {
        // Every actor of the model is a broker, except for the controller and the client.
        let brokers = after.actors() - 2;
        let up = (1..).take(brokers).filter(|n| before.is_reachable(*n));
        Some(up.map(|n| (n, input)).collect())
    };

    match action {
        Action::Produce { broker, acks } => {
            // Values count up from 1. If the scenario also has an idempotent producer, the first
            // `bounds.records` values are reserved for that one.
            let reserved = if bounds.has_two_producers() { bounds.records } else { 0 };
            let value = reserved + before.client().produced + 1;
            to_one(broker, Input::Produce { value, acks })
        }
        Action::DeliverFetch { from, to, connection } => deliver(from, to, connection, Kind::Fetch),
        Action::DeliverFetchAnswer { from, to } => {
            deliver(from, to, Connection::Open, Kind::FetchAnswer)
        }
        Action::DeliverAlterPartitionAnswer { to } => {
            deliver(CONTROLLER, to, Connection::Open, Kind::AlterPartitionAnswer)
        }
        Action::ApplyMetadata { broker, records } => {
            // The broker applies its next `records` metadata records at once, so it gets only the
            // last image.
            let newest = network::unread(before, broker).nth(usize::from(records) - 1)?;
            to_one(broker, Input::Metadata(network::image_of(newest)))
        }
        Action::Verdict { broker } => to_one(broker, Input::AnswerProduces),
        Action::TimeOut { broker } => to_one(broker, Input::TimeOut),
        Action::LagCheck { broker } | Action::Tick { broker } => to_one(broker, Input::CheckLag),
        Action::Resend { broker } => to_one(broker, Input::Resend),
        Action::Reset { one, other } => {
            // A connection breaks, and each broker at one of its ends is told.
            let ends = [(one, other), (other, one)].into_iter().filter(|(me, _)| *me != CONTROLLER);
            Some(ends.map(|(me, from)| (me, Input::Disconnected { from })).collect())
        }
        Action::DeleteRecords { broker, to } => to_one(broker, Input::DeleteRecords { to }),
        Action::Checkpoint { broker } => to_one(broker, Input::Checkpoint),
        Action::Flush { broker } => to_one(broker, Input::Flush),
        Action::ClockJump => to_all(Input::ClockJump),
        Action::ClockSetback => to_all(Input::ClockSetback),
        Action::Crash { broker } => to_one(broker, Input::Crash),
        Action::PowerLoss { broker, keep } => to_one(broker, Input::PowerLoss { keep }),
        Action::Stop { broker } => to_one(broker, Input::Stop),
        Action::Restart { broker } => {
            let broker_epoch = after.controller().image.registered(broker).epoch;
            to_one(broker, Input::Restart { broker_epoch })
        }
        // The controller takes these steps, and the model plays it.
        Action::DeliverAlterPartition { .. }
        | Action::Fence { .. }
        | Action::Unfence { .. }
        | Action::FenceRunning { .. }
        | Action::ShutDown { .. }
        | Action::Move { .. }
        | Action::ChangeMinIsr { .. }
        | Action::Reassign { .. }
        | Action::ControllerFailover
        | Action::AskOldController { .. }
        | Action::ElectByLogs
        | Action::ForceElection { .. }
        | Action::CompleteReassignment
        | Action::StepDown => Some(Vec::new()),
        // `Input` has no variant for the other actions, such as a truncation in a step of its own,
        // or the batch of an idempotent producer.
        Action::Truncate { .. }
        | Action::Send { .. }
        | Action::AlterDisk { .. }
        | Action::Object { .. }
        | Action::ReportRecords { .. }
        | Action::BeginEpoch { .. }
        | Action::Snapshot { .. }
        | Action::RollBack { .. } => None,
    }
}

/// The oldest message on a channel, as an input to its receiver.
fn delivered<'a>(
    before: &State<'a>,
    channel: (Node, Node, Connection, Kind),
) -> Option<Vec<(Node, Input<'a>)>> {
    let mut messages = network::messages(before);
    let InFlight { envelope, .. } = messages.find(|message| {
        let Envelope { from, to, .. } = message.envelope;
        (from, to, message.connection, message.kind()) == channel
    })?;
    Some(vec![(envelope.to, Input::Message(envelope.from, &envelope.message))])
}

fn acts_on_stale(envelope: &Envelope, does: &str) -> Disagreement {
    let Envelope { from, to, message } = envelope;
    Disagreement::ActsOnStale(format!(
        "b{to} {does} because of a stale message from b{from}: {message:?}"
    ))
}

/// Whether `field` is `path` or one of its subfields, ignoring list indices.
fn is_under(field: &str, path: &str) -> bool {
    let mut parts = field.split('.').map(|part| part.split('[').next());
    path.split('.').all(|part| parts.next().flatten() == Some(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_covers_its_subfields_at_any_index_and_nothing_else() {
        for field in ["role.followers", "role.followers[0].leo", "role.followers[12]"] {
            assert!(is_under(field, "role.followers"), "{field}");
        }
        assert!(is_under("role.followers[1].leo", "role.followers.leo"));
        for field in ["role", "role.followers_old", "log", "followers"] {
            assert!(!is_under(field, "role.followers"), "{field}");
        }
        assert!(!is_under("role.followers", "role.followers.leo"));
    }
}
