//! Maps the model's messages to the specification's. Fields are in the order of state.spec.

use klog_protocol::rules::BrokerFacts;
use klog_protocol::rules::OFFSET_OUT_OF_RANGE;
use klog_search::system::network::{delivered, messages};
use klog_search::system::state::{State, StateExt as _};
use klog_terms::action::Connection;
use klog_terms::message::Member;
use klog_terms::view::Role;
use klog_terms::{Action, Envelope, Message};

use super::Edge;
use super::broker::{follower, pending};
use super::twin::{Followed, Stop, Twin, or_none};
use crate::line::word;
use crate::term::SymbolId;

impl Twin<'_> {
    pub(super) fn follow_network(&mut self, edge: &Edge<'_, '_>) -> Followed {
        let is_broken =
            matches!(edge.action, Action::DeliverFetch { connection: Connection::Broken, .. });
        for it in &edge.outcome.sent {
            match *it.message {
                Message::FetchAnswer { error: 0 | OFFSET_OUT_OF_RANGE, .. } if !is_broken => {
                    self.respond(edge, it)?;
                }
                Message::FetchAnswer { error: 1.., .. } if self.is_unmoved(edge, it) => {
                    take!(self, fail_fetch, m = it.from, n = it.to)?;
                }
                _ => self.send_fetch(it)?,
            }
        }
        self.lose_messages(&edge.outcome.row)
    }

    /// Whether this response comes from a leader whose state for that follower is unchanged.
    fn is_unmoved(&self, edge: &Edge<'_, '_>, response: &Envelope) -> bool {
        let (old, new) = edge.broker(response.from);
        follower(old, response.to).is_some_and(|it| {
            follower(new, response.to) == Some(it)
                && self.actor.rules.after_failed_fetch(it.leo, BrokerFacts::of(old)) == it.leo
        })
    }

    pub(super) fn send_fetch(&mut self, it: &Envelope) -> Followed {
        let Message::Fetch { .. } = *it.message else { return Ok(()) };
        let f = self.message(it, get!(self, log(it.from)));
        after_any_response(|after| take!(self, send_fetch, f = f, after = after))
    }

    fn respond(&mut self, edge: &Edge<'_, '_>, it: &Envelope) -> Followed {
        let r = self.message(it, self.log_below(edge.before.broker(it.from), length(it))?);
        self.choose_fetch(edge)?;
        take!(self, respond_to_fetch, r = r)
    }

    /// Sets the next step's parameters to the delivered fetch and the leader's view of the follower
    /// that sent it.
    pub(super) fn choose_fetch(&mut self, edge: &Edge<'_, '_>) -> Followed {
        let it = edge.delivered();
        let leader = edge.before.broker(it.to);
        choose!(self, m = it.to, f = self.in_flight(self.names.symbols.fetch, it)?);
        if let (Message::Fetch { last_epoch, .. }, Role::Leader { known, .. }) =
            (&*it.message, &leader.role)
        {
            choose!(self, upto = self.up_to(it.to, or_none(*last_epoch)));
            choose!(self, state = known[usize::from(it.from) - 1].state as i32);
            choose!(self, is_unknown = follower(leader, it.from).is_none());
        }
        Ok(())
    }

    fn message(&mut self, it: &Envelope, log: i32) -> i32 {
        self.machine.tables.number(&fields(it, log).expect("a fetch or its response"))
    }

    fn stands_for(&self, network: SymbolId, message: i32, it: &Envelope) -> bool {
        let (own, is) = (self.machine.tables.table(message), &self.names.symbols);
        let log = match *it.message {
            Message::Fetch { .. } if network == is.fetch => get!(self, f_log(message)),
            Message::FetchAnswer { .. } if network == is.response => get!(self, r_log(message)),
            _ => return false,
        };
        get!(self, length(log)) == i32::from(length(it))
            && fields(it, log).is_some_and(|it| it == own)
    }

    fn network(&self, network: SymbolId) -> impl Iterator<Item = i32> {
        self.machine.tables.table(self.here.world[network]).iter().copied()
    }

    pub(super) fn in_flight(&self, network: SymbolId, it: &Envelope) -> Followed<i32> {
        let found = self.network(network).find(|message| self.stands_for(network, *message, it));
        found.ok_or_else(|| Stop::Differs("a message arrives that was not sent".into()))
    }

    pub(super) fn proposal(&mut self, epoch: u8, version: u8, isr: &[Member]) -> i32 {
        let members = self.nodes().map(|n| isr.iter().find(|it| it.0 == n));
        let mut fields = vec![epoch.into(), version.into()];
        fields.extend(members.clone().map(|it| i32::from(it.is_some())));
        fields.extend(members.map(|it| or_none(it.and_then(|it| it.1))));
        self.machine.tables.number(&fields)
    }

    /// Drops the messages that are not in flight in the model. A pending proposal stays, because it
    /// may be sent again.
    fn lose_messages(&mut self, state: &State<'_>) -> Followed {
        let mut proposals = Vec::new();
        for it in messages(state) {
            if let Message::AlterPartition { leader_epoch, partition_epoch, isr, .. } =
                &*it.envelope.message
            {
                proposals.push(self.proposal(*leader_epoch, *partition_epoch, isr));
            }
        }
        for broker in self.nodes().map(|n| state.broker(n)) {
            if let Some((epoch, it)) = broker.leads().zip(pending(broker)) {
                proposals.push(self.proposal(epoch, broker.partition_epoch, &it.isr));
            }
        }
        let is = &self.names.symbols;
        let networks = [is.fetch, is.response, is.proposal];
        let kept = networks.map(|network| {
            let stays = |message: &i32| {
                proposals.contains(message)
                    || messages(state).any(|it| self.stands_for(network, *message, &it.envelope))
            };
            if self.network(network).all(|it| stays(&it)) {
                return self.here.world[network];
            }
            let kept: Vec<i32> = self.network(network).filter(stays).collect();
            self.machine.tables.number(&kept)
        });
        if kept == networks.map(|it| self.here.world[it]) {
            return Ok(());
        }
        take!(self, lose_messages, fetches = kept[0], responses = kept[1], proposals = kept[2])
    }
}

/// Tries `attempt` with each kind of previous response, because no state records which kind the
/// follower last received.
fn after_any_response(mut attempt: impl FnMut(i32) -> Followed) -> Followed {
    let first = attempt(word("nothing"));
    first.or_else(|_| attempt(word("changed"))).or_else(|_| attempt(word("empty")))
}

/// Returns the length of the log that a fetch or fetch response carries in the specification.
fn length(it: &Envelope) -> u8 {
    match *it.message {
        Message::Fetch { offset, .. } => offset,
        Message::FetchAnswer { error: 0, diverging: None, of_offset, ref records, .. } => {
            of_offset + records.len() as u8
        }
        Message::FetchAnswer { log_start, .. } => log_start,
        _ => 0,
    }
}

/// Returns the specification's fields for a fetch or fetch response that carries `log`.
fn fields(it: &Envelope, log: i32) -> Option<[i32; 9]> {
    match *it.message {
        Message::Fetch { epoch, last_epoch, broker_epoch, log_start, .. } => {
            let [from, epoch, life, start] =
                [it.from, epoch, broker_epoch, log_start].map(i32::from);
            Some([from, epoch, log, or_none(last_epoch), life, start, 0, 0, 0])
        }
        Message::FetchAnswer { of_epoch, of_offset, error, hw, log_start, diverging, .. } => {
            let (kind, content) = match (error, diverging) {
                (0, None) => ("good", [0, 0, hw]),
                (0, Some(end)) => ("diverging", [end.epoch, end.offset, 0]),
                (OFFSET_OUT_OF_RANGE, _) => ("out-of-range", [0; 3]),
                _ => return None,
            };
            let [to, epoch, offset, start] = [it.to, of_epoch, of_offset, log_start].map(i32::from);
            let [end_epoch, end, hw] = content.map(i32::from);
            Some([to, epoch, offset, word(kind), end_epoch, end, hw, log, start])
        }
        _ => None,
    }
}

impl Edge<'_, '_> {
    pub(super) fn delivered(&self) -> &Envelope {
        let it = delivered(self.before, self.action);
        &it.expect("an enabled action delivers a message").envelope
    }
}
