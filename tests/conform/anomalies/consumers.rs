//! The clients of a run: who polls whom, and when.
//!
//! After every step:
//!
//! - The *subscriber* polls the broker that the controller names as the leader, as soon as that one
//!   leads in the epoch it is named for. It goes on where it stopped, whoever led then.
//! - At every broker that believes it leads, rightly or not, there is a *newcomer* for each epoch.
//!   It began at the start of the log when that reign began, and polls this broker as long as it
//!   leads.
//!
//! A poll gives all that can be read from the position on. Whoever is told that its position is out
//! of range goes to the start of that log and polls again (`auto.offset.reset=earliest`). At the
//! end of a run the newcomer of the last reign has read all that there is, from the start on.
//!
//! When more has gone wrong than is promised to survive, nobody looks any more. Without eligible
//! leader replicas a power loss is more (KIP-966).

use std::collections::BTreeMap;

use klog_trace::action::Node;
use klog_trace::trace::Elr;
use klog_trace::{Acks, Action, ClientAnswer, World};

use super::history::{Consumer, History, Outcome, Polled};

/// Kafka's `NOT_ENOUGH_REPLICAS`: refused before anything is written (A3).
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// What a leader says to a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// What can be read from the position on.
    Records(Vec<Polled>),
    /// The position is not in the log, which begins here.
    OutOfRange(u8),
}

/// A step, as far as it concerns clients.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// What was done.
    pub action: Action,
    /// What producers were told.
    pub answers: &'a [ClientAnswer],
    /// How many values were appended so far.
    pub produced: u8,
}

/// All clients of a run, and what they saw.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clients {
    /// What they saw so far.
    pub history: History,
    /// The next offset that each consumer polls.
    positions: BTreeMap<Consumer, u8>,
    /// How many values were appended before.
    produced: u8,
    is_over: bool,
}

impl Clients {
    /// Whether more has gone wrong than is promised to survive.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Takes part in a step that led to this world. `poll` asks a broker from a position on.
    pub fn look<E>(
        &mut self,
        step: Step<'_>,
        world: &impl World,
        mut poll: impl FnMut(Node, u8) -> Result<Answer, E>,
    ) -> Result<(), E> {
        let power_lost = matches!(step.action, Action::PowerLoss { .. });
        self.is_over |= world.ghost().outside_claim();
        self.is_over |= power_lost && world.policy().elr == Elr::Off;
        if self.is_over {
            return Ok(());
        }
        self.produce(step);
        if let Action::DeleteRecords { broker, .. } = step.action {
            self.history.deleted = self.history.deleted.max(world.broker(broker).log_start);
        }
        let named = world.controller().image.leader.filter(|leader| world.leads_now(*leader));
        if let Some(leader) = named {
            self.poll(Consumer::Subscriber, leader, &mut poll)?;
        }
        for broker in world.nodes().filter(|broker| world.is_up(*broker)) {
            if let Some(epoch) = world.leads(broker) {
                self.poll(Consumer::Newcomer { broker, epoch }, broker, &mut poll)?;
            }
        }
        Ok(())
    }

    /// The producers' part.
    fn produce(&mut self, Step { action, answers, produced }: Step<'_>) {
        if let Action::Produce { .. } = action {
            self.history.sends.insert(self.produced + 1, Outcome::Unknown);
        }
        self.produced = produced;
        // The leader alone may lose what it has, so its word for it is no promise.
        let promises = !matches!(action, Action::Produce { acks: Acks::Leader, .. });
        for answer in answers {
            let outcome = match (answer.error, answer.offset) {
                (0, Some(offset)) if promises => Outcome::Acknowledged(offset),
                (NOT_ENOUGH_REPLICAS, _) => Outcome::Refused,
                _ => Outcome::Unknown,
            };
            self.history.sends.insert(answer.value, outcome);
        }
    }

    fn poll<E>(
        &mut self,
        consumer: Consumer,
        broker: Node,
        poll: &mut impl FnMut(Node, u8) -> Result<Answer, E>,
    ) -> Result<(), E> {
        let position = self.positions.entry(consumer).or_default();
        let mut answer = poll(broker, *position)?;
        if let Answer::OutOfRange(start) = answer {
            *position = start;
            answer = poll(broker, start)?;
        }
        if let Answer::Records(records) = answer
            && let Some((last, _)) = records.last()
        {
            *position = last + 1;
            self.history.polls.entry(consumer).or_default().push(records);
        }
        Ok(())
    }
}
