//! Brokers of one's own beside a state of the model: they take the same steps, and are compared.

use std::collections::BTreeMap;

use klog_model::network::{self, InFlight};
use klog_model::row::{Row as _, Whole};
use klog_model::system::{Outcome, System};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::diff::diff;
use klog_trace::message::Kind;
use klog_trace::{Action, BrokerView, Connection, Envelope, World};

use super::input::{Input, inputs};
use super::{Broker, Consumers, NotSupported, Output};
use crate::adapter::{Look, fingerprint};
use crate::lockstep::{Beside, Difference, Fared, trace_of};
use crate::nearest::{self, Nearest};
use crate::replay::{Failure, Mismatch, NodeDifference, Why, compare_part};

/// Brokers 1, 2, ...
#[derive(Clone)]
pub struct Brokers<B>(Vec<B>);

/// What is not as the model says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Parted {
    /// Fields of the brokers, of what they sent, or of what clients were told.
    Fields(Vec<NodeDifference>),
    /// A broker acts on a message that nobody must act on any more.
    Acts(String),
    /// A broker does not know what reaches it.
    NotSupported,
}

impl From<NotSupported> for Parted {
    fn from(NotSupported: NotSupported) -> Self {
        Self::NotSupported
    }
}

/// What was not compared.
#[derive(Debug, Default)]
pub struct Passed {
    /// How often each field that is not kept would have differed.
    pub fields: BTreeMap<&'static str, u64>,
    /// How often a leader could not say what it tells consumers.
    pub consumers: u64,
}

impl Passed {
    /// Counts what another thread passed over.
    pub fn add(&mut self, more: Self) {
        self.consumers += more.consumers;
        for (field, times) in more.fields {
            *self.fields.entry(field).or_default() += times;
        }
    }
}

/// Where a way ended.
pub struct Came<'s, B> {
    /// The state before the step taken last.
    pub before: Whole<'s>,
    /// The brokers after it.
    pub brokers: Brokers<B>,
    /// What differs after it.
    pub parted: Option<Parted>,
}

impl<B: Broker> Brokers<B> {
    /// New ones.
    pub fn new(brokers: Node, make: impl Fn(Node) -> B) -> Self {
        Self((1..=brokers).map(make).collect())
    }

    /// The same after they heard of the first metadata. Each follower has sent its first fetch.
    pub fn started(&self, system: &System) -> Result<Self, Parted> {
        let (mut brokers, row) = (self.clone(), system.initial());
        let first = Input::Metadata(&row.controller().image);
        let mut output = Output::of(CONTROLLER);
        for id in 1..=system.bounds.brokers {
            brokers.give(id, first, &mut output)?;
        }
        let mut sent: Vec<_> = network::messages(&row).map(|m| m.envelope.clone()).collect();
        // Between different ends the order of messages means nothing.
        sent.sort();
        output.sent.sort();
        let differences = brokers.compare(&row, (&sent, &output.sent), &mut Passed::default());
        if differences.is_empty() { Ok(brokers) } else { Err(Parted::Fields(differences)) }
    }

    /// What every broker shows.
    pub fn views(&self) -> Vec<BrokerView> {
        self.0.iter().map(Broker::view).collect()
    }

    /// What every broker tells consumers, if it can say.
    pub fn consumers(&self) -> Vec<Option<Consumers>> {
        self.0.iter().map(Broker::consumers).collect()
    }

    fn give(
        &mut self,
        to: Node,
        input: Input<'_>,
        output: &mut Output,
    ) -> Result<(), NotSupported> {
        output.from = to;
        self.0[usize::from(to) - 1].take(input, output)
    }

    /// Takes the step that leads the model from `before` to `outcome`, and compares.
    pub fn step(
        &mut self,
        system: &System,
        before: &Whole<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        passed: &mut Passed,
    ) -> Result<(), Parted> {
        let mut output = Output::of(CONTROLLER);
        for (to, input) in inputs(before, action, &outcome.row).ok_or(NotSupported)? {
            self.give(to, input, &mut output)?;
        }
        if let Some(follower) = outcome.idle {
            // It reads the answer just sent at once, since it will do nothing but ask again.
            let answer = output.sent.iter().rfind(|sent| sent.to == follower).cloned();
            if let Some(Envelope { from, message, .. }) = answer {
                self.give(follower, Input::Message(from, &message), &mut output)?;
            }
        }
        let by_brokers = outcome.sent.iter().filter(|sent| sent.from != CONTROLLER);
        let sent: Vec<Envelope> = by_brokers.cloned().collect();
        let mut differences = self.compare(&outcome.row, (&sent, &output.sent), passed);
        compare_part("answers", 0, &outcome.answers, &output.answers, &mut differences);
        self.compare_consumers(&system.view(&outcome.row), passed, &mut differences);
        if !differences.is_empty() {
            return Err(Parted::Fields(differences));
        }
        outcome.discarded.iter().try_for_each(|message| self.ignores(message, &outcome.row))
    }

    /// Every difference of the brokers, by number, and of what they sent.
    fn compare(
        &self,
        row: &Whole<'_>,
        (told, sent): (&Vec<Envelope>, &Vec<Envelope>),
        passed: &mut Passed,
    ) -> Vec<NodeDifference> {
        let mut differences = Vec::new();
        for (id, broker) in (1..).zip(&self.0) {
            compare_part("", id, row.broker(id), &broker.view(), &mut differences);
        }
        differences.retain(|row| {
            let path = B::NOT_KEPT.iter().find(|path| is_in(&row.difference.field, path));
            path.map(|path| *passed.fields.entry(path).or_default() += 1).is_none()
        });
        let sender = told.first().or(sent.first()).map_or(CONTROLLER, |envelope| envelope.from);
        compare_part("sent", sender, told, sent, &mut differences);
        differences
    }

    /// Leaders are asked what they tell consumers (N1, N2).
    fn compare_consumers(
        &self,
        told: &impl World,
        passed: &mut Passed,
        differences: &mut Vec<NodeDifference>,
    ) {
        for (id, broker) in (1..).zip(&self.0).filter(|(id, _)| told.leads(*id).is_some()) {
            let should = Consumers { readable: told.readable(id), end: told.told_end(id) };
            match broker.consumers() {
                Some(tells) => compare_part("consumers", id, &should, &tells, differences),
                None => passed.consumers += 1,
            }
        }
    }

    /// The model took a message out of flight since nobody would act on it any more. It is given to
    /// a twin of its receiver, which must not change, and may only answer what makes nobody act.
    fn ignores(&self, message: &InFlight, row: &Whole<'_>) -> Result<(), Parted> {
        let Envelope { from, to, .. } = message.envelope;
        if to == CONTROLLER || !row.is_reachable(to) {
            return Ok(());
        }
        let answers = self.try_out(&message.envelope)?;
        let hears = message.connection == Connection::Open && row.is_reachable(from);
        match &answers[..] {
            [] => Ok(()),
            [answer] if message.kind() == Kind::Fetch && answer.to == from => {
                let sent = if hears { self.try_out(answer)? } else { Vec::new() };
                if sent.is_empty() { Ok(()) } else { Err(acts(answer, "sends something")) }
            }
            _ => Err(acts(&message.envelope, "sends something")),
        }
    }

    /// What the receiver sends because of a message that must not change it.
    fn try_out(&self, envelope: &Envelope) -> Result<Vec<Envelope>, Parted> {
        let &Envelope { from, to, ref message } = envelope;
        let mut twin = self.clone();
        let mut output = Output::of(to);
        twin.give(to, Input::Message(from, message), &mut output)?;
        let place = usize::from(to) - 1;
        if twin.0[place].view() == self.0[place].view() {
            Ok(output.sent)
        } else {
            Err(acts(envelope, "changes"))
        }
    }

    /// Takes new brokers along a way that is possible under these rules, up to the first
    /// difference. `each` hears of every step that agrees.
    pub fn along<'s>(
        &self,
        system: &'s System,
        way: &[Action],
        mut each: impl FnMut(&Self, Action, &Outcome<'_>),
    ) -> Came<'s, B> {
        let mut before = system.initial();
        let mut brokers = match self.started(system) {
            Ok(brokers) => brokers,
            Err(parted) => return Came { before, brokers: self.clone(), parted: Some(parted) },
        };
        let mut row = before.clone();
        for &action in way {
            before = row;
            let outcome = system.step(&before, action);
            let stepped = brokers.step(system, &before, action, &outcome, &mut Passed::default());
            if let Err(parted) = stepped {
                return Came { before, brokers, parted: Some(parted) };
            }
            each(&brokers, action, &outcome);
            row = outcome.row;
        }
        Came { before, brokers, parted: None }
    }

    /// The difference at the end of this way, as a replay tells one, and what the model could have
    /// done there.
    ///
    /// # Panics
    /// If they agree along the way: a broker that does not do the same twice.
    pub fn tell(&self, system: &System, way: &[Action]) -> (Difference, Option<Nearest>) {
        let trace = trace_of(system, way, "own");
        let Came { before, brokers, parted } = self.along(system, way, |_, _, _| ());
        let why = match parted.expect("a broker does the same whenever the same reaches it") {
            Parted::Fields(differences) => {
                let mut mismatch = Mismatch::new(&trace, way.len(), differences);
                let steps = (1..).zip(way).map(|(step, action)| (step, action.to_string()));
                mismatch.last_steps = steps.collect();
                Why::Differs(mismatch)
            }
            Parted::Acts(what) => Why::Hidden(what),
            Parted::NotSupported => {
                Why::Hidden("a broker refuses the metadata that it begins with".to_owned())
            }
        };
        let mut possible = Vec::new();
        system.enabled(&before, &mut possible);
        let apart = |outcome: &Outcome<'_>| {
            let views =
                (1..).zip(&brokers.0).map(|(id, b)| diff(outcome.row.broker(id), &b.view()));
            let kept = |field: &str| !B::NOT_KEPT.iter().any(|path| is_in(field, path));
            Some(views.flatten().filter(|row| kept(&row.field)).count())
        };
        let nearest = way.last().and_then(|_| nearest::among(system, &before, possible, apart));
        let failure = Failure::at(way.len(), way.last().copied(), why);
        (Difference { trace, failure }, nearest)
    }
}

impl<B: Broker> Beside for Brokers<B> {
    type Tally = Passed;

    fn fingerprint(&self, _: Look) -> u64 {
        fingerprint(&self.0)
    }

    fn take(
        &mut self,
        system: &System,
        before: &Whole<'_>,
        action: Action,
        outcome: &Outcome<'_>,
        passed: &mut Passed,
    ) -> Fared {
        match self.step(system, before, action, outcome, passed) {
            Ok(()) => Fared::Agrees,
            Err(Parted::NotSupported) => Fared::NotSupported,
            Err(_) => Fared::Differs,
        }
    }
}

fn acts(envelope: &Envelope, does: &str) -> Parted {
    let Envelope { from, to, message } = envelope;
    Parted::Acts(format!("b{to} {does} because of an old message of b{from}: {message:?}"))
}

/// Whether a field is this one or a part of it, in whichever place of a list.
fn is_in(field: &str, path: &str) -> bool {
    let mut parts = field.split('.').map(|part| part.split('[').next());
    path.split('.').all(|part| parts.next().flatten() == Some(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_covers_its_parts_in_every_place_and_nothing_beside() {
        for field in ["role.followers", "role.followers[0].leo", "role.followers[12]"] {
            assert!(is_in(field, "role.followers"), "{field}");
        }
        assert!(is_in("role.followers[1].leo", "role.followers.leo"));
        for field in ["role", "role.followers_old", "log", "followers"] {
            assert!(!is_in(field, "role.followers"), "{field}");
        }
        assert!(!is_in("role.followers", "role.followers.leo"));
    }
}
