//! Checks the model's two step reductions on the implementation (docs/contributing/decisions.md).
//!
//! The model delivers an idle fetch response in the step that sends it, and it discards stale
//! messages. Both save states, and are sound only if the real code behaves the same. A *dry run*
//! tests that: it delivers the message to a copy of its receiver.

use klog::node::{ControllerOutput, Outgoing};
use klog::types::BrokerId;
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::message::{Envelope, Kind};
use klog_trace::trace::DiscardedMessage;
use klog_trace::{Action, Connection};

use super::broker::{BrokerInput, ViewChange};
use super::network::{Channel, Outbound, RequestContext, WireMessage, decode_response};
use super::{AdapterError, Cluster, StepOutput, Storage};

impl<D: Storage> Cluster<D> {
    /// Tests with a dry run whether the response just sent only makes the follower fetch again.
    pub(super) fn is_idle(&self, action: Action) -> Result<bool, AdapterError> {
        let Some(channel) = response_channel(action) else { return Ok(false) };
        let Some(response) = self.network.only(channel) else { return Ok(false) };

        // The response is idle if the follower stays the same, and sends one request to that
        // leader.
        match self.dry_run_delivery(response).as_deref() {
            Ok([Outbound::ToNode(_, sent)]) => {
                let Envelope { to, message, .. } = &sent.envelope;
                Ok(Kind::of(message).is_request() && *to == channel.from)
            }
            // The dry run fails with `Hidden` if the response changes the follower.
            Ok(_) | Err(AdapterError::Hidden(_)) => Ok(false),
            Err(error) => Err(error.clone()),
        }
    }

    /// Delivers the fetch response just sent. The comparison after the step confirms that it was
    /// idle: the follower is unchanged and has sent one fetch.
    pub(super) fn deliver_idle_response(
        &mut self,
        action: Action,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        let channel =
            response_channel(action).filter(|channel| self.network.only(*channel).is_some());
        let missing = || AdapterError::not_enabled("there is no idle fetch response to deliver");
        let channel = channel.ok_or_else(missing)?;
        output.idle = Some(channel.to);
        self.deliver(channel, output)
    }

    /// Removes the messages that a step discards as stale, and checks that they have no effect.
    /// Each message is delivered to a copy of its receiver. The copy must not change, and any
    /// response must have no effect either.
    pub fn discard(&mut self, discarded: &[DiscardedMessage]) -> Result<(), AdapterError> {
        for DiscardedMessage { connection, envelope } in discarded {
            let channel = Channel::of(envelope, *connection);
            let message = self.network.take(channel, &envelope.message);
            let message = message.ok_or_else(|| {
                let kind = channel.kind.name();
                let Envelope { from, to, .. } = envelope;
                AdapterError::not_enabled(format!(
                    "no such {kind} is in flight from b{from} to b{to}, so none can be discarded"
                ))
            })?;
            self.check_stale(*connection, &message)?;

            // Keep the message for later rechecks, unless it is a fetch to a dead broker. The
            // follower has stopped retrying such a fetch, so it can never arrive.
            if envelope.to == CONTROLLER || self.is_up(envelope.to) {
                self.stale.push((*connection, message));
            }
        }
        Ok(())
    }

    /// Rechecks every discarded message that could still arrive. Returns how many there are.
    pub fn recheck_stale(&self) -> Result<usize, AdapterError> {
        for (connection, message) in &self.stale {
            self.check_stale(*connection, message)?;
        }
        Ok(self.stale.len())
    }

    fn check_stale(
        &self,
        connection: Connection,
        message: &WireMessage,
    ) -> Result<(), AdapterError> {
        let result = match Kind::of(&message.envelope.message) {
            Kind::Fetch => self.check_stale_fetch(connection, message),
            Kind::AlterPartition => self.check_stale_proposal(connection, message),
            Kind::FetchAnswer | Kind::AlterPartitionAnswer => self.check_stale_response(message),
        };
        result.map_err(|error| match error {
            AdapterError::Hidden(what) => {
                let Envelope { from, to, .. } = &message.envelope;
                let kind = Kind::of(&message.envelope.message).name();
                AdapterError::Hidden(format!(
                    "the {kind} from b{from} to b{to} is discarded as stale, but {what}"
                ))
            }
            other => other,
        })
    }

    /// Checks that a stale fetch has no effect. The receiver must not change its state, and must
    /// send at most a response. That response must be lost or ignored.
    fn check_stale_fetch(
        &self,
        connection: Connection,
        message: &WireMessage,
    ) -> Result<(), AdapterError> {
        let id = message.envelope.to;
        let requester = message.envelope.from;
        match &self.dry_run_delivery(message)?[..] {
            [] => Ok(()),
            [Outbound::ToNode(_, response)] if response.envelope.to == requester => {
                self.check_response_on(connection, response)
            }
            _ => Err(AdapterError::hidden(format!("b{id} sends more than a response"))),
        }
    }

    /// Checks that a stale AlterPartition request has no effect. The controller must only respond,
    /// without changing its state. The response must be lost or ignored.
    fn check_stale_proposal(
        &self,
        connection: Connection,
        message: &WireMessage,
    ) -> Result<(), AdapterError> {
        let mut copy = self.controller.clone();
        let mut out = Vec::new();
        let from = BrokerId(message.envelope.from.into());
        copy.receive(from, &message.frame, &mut out)?;
        if *copy != *self.controller {
            return Err(AdapterError::hidden("it changes the controller"));
        }
        match <[ControllerOutput; 1]>::try_from(out) {
            Ok([ControllerOutput::Send(Outgoing::Frame { bytes, .. })]) => {
                let context = RequestContext { request: message, connection };
                self.check_response_on(connection, &*decode_response(context, bytes)?)
            }
            _ => Err(AdapterError::hidden("the controller does more than respond")),
        }
    }

    /// Checks that a response has no effect, unless it is lost on a broken connection.
    fn check_response_on(
        &self,
        connection: Connection,
        response: &WireMessage,
    ) -> Result<(), AdapterError> {
        if connection == Connection::Broken { Ok(()) } else { self.check_stale_response(response) }
    }

    fn check_stale_response(&self, message: &WireMessage) -> Result<(), AdapterError> {
        if self.dry_run_delivery(message)?.is_empty() {
            Ok(())
        } else {
            let id = message.envelope.to;
            Err(AdapterError::hidden(format!("b{id} sends something because of it")))
        }
    }

    /// Delivers the message to a copy of its receiver, which must not change. Returns the output.
    fn dry_run_delivery(&self, message: &WireMessage) -> Result<Vec<Outbound>, AdapterError> {
        let id = message.envelope.to;
        if !self.is_up(id) {
            return Ok(Vec::new());
        }
        let (sent, change) = self.dry_run(id, BrokerInput::Message(message, Connection::Open))?;
        if change == ViewChange::Same {
            Ok(sent)
        } else {
            Err(AdapterError::hidden(format!("it changes b{id}")))
        }
    }

    /// Whether a message discarded from this channel could still arrive.
    pub(super) fn has_stale_on(&self, channel: Channel) -> bool {
        self.stale
            .iter()
            .any(|(connection, message)| Channel::of(&message.envelope, *connection) == channel)
    }

    /// Drops the stale messages to a dead broker, and breaks the connections of its requests.
    pub(super) fn stale_on_broker_down(&mut self, broker: Id) {
        self.stale.retain(|(_, message)| message.envelope.to != broker);
        for (connection, message) in &mut self.stale {
            let kind = Kind::of(&message.envelope.message);
            if message.envelope.from == broker && kind.is_request() {
                *connection = Connection::Broken;
            }
        }
    }

    /// Drops the stale responses between two nodes, and breaks the connections of their requests.
    pub(super) fn stale_on_reset(&mut self, one: Id, other: Id) {
        let between = |connection: Connection, message: &WireMessage| {
            let ends = (message.envelope.from, message.envelope.to);
            connection == Connection::Open && (ends == (one, other) || ends == (other, one))
        };
        let is_request = |message: &WireMessage| Kind::of(&message.envelope.message).is_request();
        self.stale
            .retain(|(connection, message)| !between(*connection, message) || is_request(message));
        for (connection, message) in &mut self.stale {
            if between(*connection, message) {
                *connection = Connection::Broken;
            }
        }
    }
}

/// The channel of the response, if the action delivers a fetch.
fn response_channel(action: Action) -> Option<Channel> {
    let Action::DeliverFetch { from: follower, to: leader, .. } = action else { return None };
    Some(Channel::open(leader, follower, Kind::FetchAnswer))
}
