//! Maps the model's messages to the specification's. Fields are in the order of state.spec.
//!
//! A *network* is the symbol that holds the messages of one sort that are in flight. In the
//! specification a fetch or a response carries a whole log, as an id, in place of offsets and
//! records.

use klog_model::rules::BrokerFacts;
use klog_model::rules::OFFSET_OUT_OF_RANGE;
use klog_search::system::network::{delivered, messages};
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Connection;
use klog_trace::message::Member;
use klog_trace::view::Role;
use klog_trace::{Action, Envelope, Message};

use super::Edge;
use super::broker::{follower, pending};
use super::twin::{Followed, Stop, Twin, or_none};
use crate::line::word;
use crate::term::SymbolId;

impl Twin<'_> {
    /// Sends the fetches and responses that the transition sends, and drops the messages that it
    /// consumes or loses.
    pub(super) fn follow_network(&mut self, edge: &Edge<'_, '_>) -> Followed {
        // The response to a fetch on a broken connection is lost, so the specification sends none.
        let is_broken =
            matches!(edge.action, Action::DeliverFetch { connection: Connection::Broken, .. });
        for sent in &edge.outcome.sent {
            match *sent.message {
                Message::FetchAnswer { error: 0 | OFFSET_OUT_OF_RANGE, .. } if !is_broken => {
                    self.respond(edge, sent)?;
                }
                // The specification has no message for any other error, but a step at the leader.
                Message::FetchAnswer { error: 1.., .. } if self.keeps_follower(edge, sent) => {
                    take!(self, fail_fetch, m = sent.from, n = sent.to)?;
                }
                _ => self.send_if_fetch(sent)?,
            }
        }

        self.lose_messages(&edge.outcome.row)
    }

    /// Whether this response comes from a leader whose state for that follower is unchanged.
    fn keeps_follower(&self, edge: &Edge<'_, '_>, response: &Envelope) -> bool {
        let (old, new) = edge.broker(response.from);
        let Some(before) = follower(old, response.to) else { return false };
        follower(new, response.to) == Some(before)
            && self.actor.rules.after_failed_fetch(before.leo, BrokerFacts::of(old)) == before.leo
    }

    pub(super) fn send_if_fetch(&mut self, envelope: &Envelope) -> Followed {
        let Message::Fetch { .. } = *envelope.message else { return Ok(()) };
        let fetch = self.message(envelope, get!(self, log(envelope.from)));
        after_any_response(|after| take!(self, send_fetch, f = fetch, after = after))
    }

    fn respond(&mut self, edge: &Edge<'_, '_>, envelope: &Envelope) -> Followed {
        let leader = edge.before.broker(envelope.from);
        let log = self.log_below(leader, carried_length(envelope))?;
        let response = self.message(envelope, log);

        self.choose_fetch(edge)?;
        take!(self, respond_to_fetch, r = response)
    }

    /// Sets the next step's parameters to the delivered fetch and the leader's view of the follower
    /// that sent it.
    pub(super) fn choose_fetch(&mut self, edge: &Edge<'_, '_>) -> Followed {
        let fetch = edge.delivered();
        let leader = edge.before.broker(fetch.to);
        choose!(self, m = fetch.to, f = self.in_flight(self.names.symbols.fetch, fetch)?);

        if let Message::Fetch { last_epoch, .. } = &*fetch.message
            && let Role::Leader { known, .. } = &leader.role
        {
            choose!(self, upto = self.up_to(fetch.to, or_none(*last_epoch)));
            choose!(self, state = known[usize::from(fetch.from) - 1].state as i32);
            choose!(self, is_unknown = follower(leader, fetch.from).is_none());
        }
        Ok(())
    }

    /// Returns the specification's message for a fetch or fetch response that carries `log`.
    fn message(&mut self, envelope: &Envelope, log: i32) -> i32 {
        self.machine.tables.intern(&fields(envelope, log).expect("a fetch or its response"))
    }

    /// Whether a message in this network of the specification matches the model's message.
    fn stands_for(&self, network: SymbolId, message: i32, envelope: &Envelope) -> bool {
        let spec_fields = self.machine.tables.table(message);
        let symbols = &self.names.symbols;
        let log = match *envelope.message {
            Message::Fetch { .. } if network == symbols.fetch => get!(self, f_log(message)),
            Message::FetchAnswer { .. } if network == symbols.response => {
                get!(self, r_log(message))
            }
            _ => return false,
        };

        get!(self, length(log)) == i32::from(carried_length(envelope))
            && fields(envelope, log).is_some_and(|model_fields| model_fields == spec_fields)
    }

    fn messages_in(&self, network: SymbolId) -> impl Iterator<Item = i32> {
        self.machine.tables.table(self.here.world[network]).iter().copied()
    }

    /// Finds the message in this network of the specification that matches the model's message.
    pub(super) fn in_flight(&self, network: SymbolId, envelope: &Envelope) -> Followed<i32> {
        self.messages_in(network)
            .find(|message| self.stands_for(network, *message, envelope))
            .ok_or_else(|| Stop::Differs("a message arrives that was not sent".into()))
    }

    /// Returns the specification's message for an ISR proposal. After the two epochs, its fields
    /// say of each broker whether it is a member, and then with which broker epoch.
    pub(super) fn proposal(&mut self, epoch: u8, version: u8, isr: &[Member]) -> i32 {
        let members = self.nodes().map(|n| isr.iter().find(|(member, _)| *member == n));

        let mut fields = vec![epoch.into(), version.into()];
        fields.extend(members.clone().map(|member| i32::from(member.is_some())));
        fields.extend(members.map(|member| or_none(member.and_then(|&(_, life)| life))));
        self.machine.tables.intern(&fields)
    }

    /// Drops the messages that are not in flight in the model.
    fn lose_messages(&mut self, state: &State<'_>) -> Followed {
        let live_proposals = self.live_proposals(state);
        let symbols = &self.names.symbols;
        let networks = [symbols.fetch, symbols.response, symbols.proposal];

        // For each network, compute the table of the messages that stay. A message stays if the
        // model still has one that it stands for.
        let remaining = networks.map(|network| {
            let stays = |message: &i32| {
                live_proposals.contains(message)
                    || messages(state)
                        .any(|sent| self.stands_for(network, *message, &sent.envelope))
            };
            if self.messages_in(network).all(|message| stays(&message)) {
                return self.here.world[network];
            }
            let kept: Vec<i32> = self.messages_in(network).filter(stays).collect();
            self.machine.tables.intern(&kept)
        });
        if remaining == networks.map(|network| self.here.world[network]) {
            return Ok(());
        }

        let [fetches, responses, proposals] = remaining;
        take!(self, lose_messages, fetches = fetches, responses = responses, proposals = proposals)
    }

    /// Returns the proposals that may still reach the controller: those in flight, and those that
    /// are pending at a leader, because it may send them again.
    fn live_proposals(&mut self, state: &State<'_>) -> Vec<i32> {
        let mut proposals = Vec::new();
        for sent in messages(state) {
            if let Message::AlterPartition { leader_epoch, partition_epoch, isr, .. } =
                &*sent.envelope.message
            {
                proposals.push(self.proposal(*leader_epoch, *partition_epoch, isr));
            }
        }

        for broker in self.nodes().map(|n| state.broker(n)) {
            if let Some((epoch, proposal)) = broker.leads().zip(pending(broker)) {
                proposals.push(self.proposal(epoch, broker.partition_epoch, &proposal.isr));
            }
        }
        proposals
    }
}

/// Tries `attempt` with each kind of previous response, because no state records which kind the
/// follower last received.
fn after_any_response(mut attempt: impl FnMut(i32) -> Followed) -> Followed {
    let first = attempt(word("nothing"));
    first.or_else(|_| attempt(word("changed"))).or_else(|_| attempt(word("empty")))
}

/// Returns the length of the log that a fetch or fetch response carries in the specification.
fn carried_length(envelope: &Envelope) -> u8 {
    match *envelope.message {
        Message::Fetch { offset, .. } => offset,
        Message::FetchAnswer { error: 0, diverging: None, of_offset, ref records, .. } => {
            of_offset + records.len() as u8
        }
        Message::FetchAnswer { log_start, .. } => log_start,
        _ => 0,
    }
}

/// Returns the specification's fields for a fetch or fetch response that carries `log`.
fn fields(envelope: &Envelope, log: i32) -> Option<[i32; 9]> {
    match *envelope.message {
        Message::Fetch { epoch, last_epoch, broker_epoch, log_start, .. } => {
            let [from, epoch, life, start] =
                [envelope.from, epoch, broker_epoch, log_start].map(i32::from);
            // A fetch has six fields. The zeros pad it to the length of a response.
            Some([from, epoch, log, or_none(last_epoch), life, start, 0, 0, 0])
        }
        Message::FetchAnswer { of_epoch, of_offset, error, hw, log_start, diverging, .. } => {
            // The content is the diverging epoch, its end offset and the HW. What a kind of
            // response does not carry is 0.
            let (kind, content) = match (error, diverging) {
                (0, None) => ("good", [0, 0, hw]),
                (0, Some(end)) => ("diverging", [end.epoch, end.offset, 0]),
                (OFFSET_OUT_OF_RANGE, _) => ("out-of-range", [0; 3]),
                _ => return None,
            };
            let [end_epoch, end, hw] = content.map(i32::from);

            let [to, epoch, offset, start] =
                [envelope.to, of_epoch, of_offset, log_start].map(i32::from);
            Some([to, epoch, offset, word(kind), end_epoch, end, hw, log, start])
        }
        _ => None,
    }
}

impl Edge<'_, '_> {
    /// Returns the message that the transition delivers. Panics if it delivers none.
    pub(super) fn delivered(&self) -> &Envelope {
        let in_flight = delivered(self.before, self.action);
        &in_flight.expect("an enabled action delivers a message").envelope
    }
}
