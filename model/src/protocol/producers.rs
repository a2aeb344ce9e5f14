//! Models retries together with record deletion, using two producers and producer snapshots.
//!
//! With only the idempotent producer, all logs would hold the same values and could not diverge, so
//! a plain producer writes too. A broker remembers the idempotent producer's batches after they are
//! deleted: the placeholder of a deleted record keeps its value.

use klog_trace::open::action::Node;
use klog_trace::open::{BrokerView, ClientResponse};

use crate::open::protocol::broker::{self, follower, leader};
use crate::open::protocol::controller;
use crate::open::protocol::node::{Event, NodeActor, NodeState, Outbox};

/// The actors of a scenario with [two producers](klog_trace::open::bounds::Bounds::has_two_producers).
pub(crate) struct TwoProducers<'a> {
    pub actor: &'a NodeActor,
    /// The idempotent producer writes the values 1 to `batches`. The non-idempotent producer writes
    /// higher values.
    pub batches: u8,
}

impl TwoProducers<'_> {
    pub fn on_event(
        &self,
        me: Node,
        state: &mut NodeState,
        src: Node,
        event: Event,
        out: &mut Outbox,
    ) {
        let Self { actor, batches } = *self;
        match (state, event) {
            (NodeState::Controller(it), event) => controller::on_event(actor, it, src, event, out),
            (NodeState::Client(client), Event::Answer(response)) => {
                if response.value > batches {
                    let value = response.value - batches;
                    client.on_event(&Event::Answer(ClientResponse { value, ..response }), out);
                }
            }
            (NodeState::Client(client), event) => client.on_event(&event, out),
            (NodeState::Broker(it), Event::Produce { acks, value, .. }) => {
                leader::produce(actor, me, it, acks, batches + value, out);
            }
            (NodeState::Broker(it), Event::Send { value }) => {
                leader::send_among(actor, me, it, (value, batches), out);
            }
            (NodeState::Broker(it), event) => {
                let (before, restart) = (it.clone(), follower::restarts_at(actor, it, &event));
                broker::on_event(actor, me, it, src, event, out);
                if restart.is_none() {
                    self.take_snapshot(&before, it);
                }
            }
        }
    }

    /// Adds the batches that were just deleted to the producer snapshot, unless the log start has
    /// jumped past the old log end (rule G4).
    fn take_snapshot(&self, before: &BrokerView, broker: &mut BrokerView) {
        let deleted = usize::from(before.log_start)..usize::from(broker.log_start);
        let Some(records) = before.log.get(deleted.clone()) else { return };
        for (placeholder, record) in broker.log[deleted].iter_mut().zip(records) {
            if record.value <= self.batches {
                placeholder.value = record.value;
            }
        }
    }
}

/// Returns the highest value that the idempotent producer sends to this leader. A leader that has
/// no state for the producer, and lacks the start of the log, may accept any sequence. Such a
/// leader is sent only the first batch.
pub(crate) fn last_to_send(leader: &BrokerView, batches: u8) -> u8 {
    let knows = leader.log.iter().any(|record| (1..=batches).contains(&record.value));
    if knows || leader.log_start == 0 { batches } else { batches.min(1) }
}
