//! Checks an answer against the protocol, and puts it into the oracle's numbers.

use std::sync::Arc;

use klog_launch::pipe::shortened;
use klog_trace::action::Node;
use klog_trace::searched::{Ack, Entry, Finding, Served, Status, View, Wants};
use smallvec::SmallVec;

use super::Oracle;
use crate::program::{Answer, Given, Input, Print, Proposal, UNBORN};
use crate::reach::{MOST_NAMES, MOST_TIMERS};
use crate::world::FLOOD;

/// The most that an operator's action can have as its `max`.
pub const LARGEST_MAX: u8 = 15;

/// A broker in one of its states.
#[derive(Clone, Default, PartialEq, Hash)]
pub struct Broker {
    pub id: Node,
    pub(super) state: Print,
    /// Brokers share equal views, of which there are few.
    pub view: Arc<View>,
    /// The highest record in its log, or in the acknowledgements of its last step.
    pub last_record: u8,
    /// Its `log_start` when it first started.
    pub first_offset: u64,
    /// One bit for each kind of work that is waiting.
    pub pending: u8,
    /// What was wrong with its last step, whatever the other brokers do.
    pub finding: Option<Arc<Finding>>,
}

/// What a broker does in a step. Its messages are the inputs of their receivers.
#[derive(Default, PartialEq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "a step can do any of these")]
pub struct Deeds {
    pub send: SmallVec<(Node, u32), 4>,
    pub ack: Vec<Ack>,
    pub propose: Option<Proposal>,
    pub served: Vec<Served>,
    /// Each timer that it sets, with the least and the most time, or stops.
    pub set: Vec<(u8, Option<(u32, u32)>)>,
    pub writes: u32,
    /// The entries that a leader moves into its snapshot, perhaps before it has shown their commit.
    pub compacted: Vec<(u64, Entry)>,
    /// Whether it sends or shows anything.
    pub is_shown: bool,
    /// Whether the input has had any effect.
    pub is_change: bool,
    pub takes_the_lead: bool,
    /// Whether it shows further entries as committed, or acknowledges one.
    pub commits: bool,
    pub truncates: bool,
    pub snapshots: bool,
    pub applies: bool,
}

/// What is wrong with a greeting.
pub fn fault_in_wants(wants: &Wants) -> Option<String> {
    let too_often = wants.actions.iter().find(|(_, it)| !(1..=LARGEST_MAX).contains(&it.max));
    Some(if wants.timers.len() > MOST_TIMERS {
        format!("has more than {MOST_TIMERS} timers")
    } else if wants.actions.len().max(wants.work.len()) > MOST_NAMES {
        format!("has more than {MOST_NAMES} actions, or kinds of work")
    } else if let Some((name, _)) = too_often {
        format!("must give the action `{}` a `max` from 1 to {LARGEST_MAX}", shortened(name))
    } else if wants.clock && wants.timers.is_empty() {
        "has a `clock`, but no `timers`".into()
    } else {
        return None;
    })
}

fn index_of(name: &str, names: &[String]) -> Option<u8> {
    names.iter().position(|known| known == name).map(|index| index as u8)
}

impl Oracle {
    pub(super) fn fault_in(&self, before: &Broker, answer: &Answer) -> Option<String> {
        // Its snapshot would count as a copy of that record.
        if let Some(ack) = answer.ack.iter().find(|ack| ack.offset < before.first_offset) {
            return Some(format!(
                "acknowledges offset {}, which is below its first `log_start`",
                ack.offset
            ));
        }
        self.fault_in_view(&answer.view)
            .or_else(|| self.fault_in_output(answer))
            .or_else(|| self.fault_in_timers(answer))
    }

    fn fault_in_view(&self, View { log, epochs, status, .. }: &View) -> Option<String> {
        let Status { voters, outgoing, learners, witnesses, pending, facts, .. } = status;
        if !epochs.is_empty() && epochs.len() != log.len() {
            return Some(format!("shows {} `epochs` for a `log` of {}", epochs.len(), log.len()));
        }
        if let Some(name) = pending.iter().find(|name| !self.wants.work.contains(name)) {
            return Some(format!("has `{}` pending, which its `work` lacks", shortened(name)));
        }
        let is_plain = |it: &serde_json::Value| {
            it.is_i64() || it.is_boolean() || it.is_string() || it.is_null()
        };
        if let Some((name, _)) = facts.iter().find(|(_, value)| !is_plain(value)) {
            let name = shortened(name);
            return Some(format!(
                "shows the fact `{name}`, which is no whole number, boolean or text"
            ));
        }
        self.stranger_in(voters.iter().chain([outgoing, learners, witnesses]).flatten())
    }

    fn fault_in_output(
        &self,
        Answer { send, ack, propose, served, .. }: &Answer,
    ) -> Option<String> {
        if ack.iter().any(|ack| ack.record == 0) {
            return Some("acknowledges record 0, which stands for no record".into());
        }
        if !served.is_empty() && !self.wants.reads {
            return Some("serves a read, but has not greeted with `reads`".into());
        }
        if (1..=self.count).any(|to| send.iter().filter(|letter| letter.to == to).count() > FLOOD) {
            return Some(format!("floods a link with more than {FLOOD} messages"));
        }
        let members = propose.iter().flat_map(|proposal| &proposal.isr);
        self.stranger_in(send.iter().map(|letter| &letter.to).chain(members)).or(match propose {
            Some(_) if !self.wants.controller => Some("proposes, but has no controller".into()),
            Some(proposal) if proposal.isr.is_empty() => Some("proposes an empty ISR".into()),
            _ => None,
        })
    }

    fn fault_in_timers(&self, Answer { set, .. }: &Answer) -> Option<String> {
        set.iter().find_map(|(name, duration)| {
            let problem = if !self.wants.clock {
                "but has not greeted with `clock`"
            } else if !self.wants.timers.contains(name) {
                "which its `timers` lack"
            } else if duration.as_ref().is_some_and(|range| range.start() > range.end()) {
                "to a range that ends before it begins"
            } else {
                return None;
            };
            Some(format!("sets the timer `{}`, {problem}", shortened(name)))
        })
    }

    fn stranger_in<'a>(&self, mut named: impl Iterator<Item = &'a Node>) -> Option<String> {
        let stranger = named.find(|broker| !(1..=self.count).contains(*broker))?;
        Some(format!("names broker {stranger}, but there are 1 to {}", self.count))
    }

    pub(super) fn deeds_of(&self, before: &Broker, given: &Given, answer: &Answer) -> Deeds {
        let (old, new) = (&*before.view, &answer.view);
        let mut send: SmallVec<(Node, u32), 4> = SmallVec::new();
        for letter in &answer.send {
            let message = Input::Message { from: before.id, body: letter.body };
            send.push((letter.to, self.inputs.intern(message.into())));
        }
        // Only the order on each link matters.
        send.sort_by_key(|(to, _)| *to);

        let set = answer.set.iter().filter_map(|(name, duration)| {
            let duration = duration.as_ref().map(|range| (*range.start(), *range.end()));
            Some((index_of(name, &self.wants.timers)?, duration))
        });
        let is_one_reign = new.leads.is_some() && new.leads == old.leads;
        let is_compacted = |(offset, _): &(u64, Entry)| {
            is_one_reign && *offset < new.status.log_start.min(new.committed())
        };

        let is_shown = old != new
            || !(send.is_empty() && answer.ack.is_empty() && answer.served.is_empty())
            || answer.propose.is_some();
        let kept = new.shared(old);
        Deeds {
            send,
            ack: answer.ack.clone(),
            propose: answer.propose.clone(),
            served: answer.served.clone(),
            set: set.collect(),
            writes: answer.writes,
            compacted: old.entries().take_while(is_compacted).collect(),
            is_shown,
            // A history changes at every input, so it says nothing.
            is_change: is_shown
                || answer.writes > 0
                || given.crash.is_some()
                || answer.state != before.state && !answer.is_history,
            takes_the_lead: new.leads.is_some() && new.leads != old.leads,
            commits: new.committed() > old.committed().min(kept) || !answer.ack.is_empty(),
            truncates: kept < old.end(),
            snapshots: new.status.log_start > old.status.log_start && before.state != UNBORN,
            applies: new.status.applied != old.status.applied,
        }
    }

    pub(super) fn broker_of(&self, before: &Broker, given: &Given, answer: Answer) -> Broker {
        let Answer { state, view, ack, .. } = answer;
        let (from, to) = (before.view.hw, view.hw);
        let is_one_reign = view.leads.is_some()
            && view.leads == before.view.leads
            && !matches!(given.input(), Some(Input::Restart | Input::PowerLoss));
        let finding = (is_one_reign && to < from)
            .then(|| Finding::FallingHw { leader: before.id, from, to }.into());

        let last_record =
            view.log.iter().copied().chain(ack.iter().map(|ack| ack.record)).max().unwrap_or(0);
        let pending = view.status.pending.iter().filter_map(|it| index_of(it, &self.wants.work));
        let pending = pending.fold(0, |bits, index| bits | 1 << index);

        let first_offset =
            if before.state == UNBORN { view.status.log_start } else { before.first_offset };

        let views = &mut self.notes().views;
        let view = views.get(&view).cloned().unwrap_or_else(|| view.into());
        views.insert(Arc::clone(&view));
        Broker { id: before.id, state, view, last_record, first_offset, pending, finding }
    }
}
