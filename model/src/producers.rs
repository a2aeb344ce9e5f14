//! Retries that meet deletions: an idempotent producer, another beside it, and producer snapshots.
//!
//! With one producer all logs have the same values, so none can diverge. And a broker remembers an
//! idempotent producer's batches after their deletion: their placeholders keep the value.

use klog_trace::action::Node;
use klog_trace::{BrokerView, ClientResponse};

use crate::broker::{self, follower, leader};
use crate::controller;
use crate::node::{Event, NodeActor, NodeState, Outbox};

/// The actors of bounds with [two producers](klog_trace::trace::Bounds::has_two_producers).
pub(crate) struct TwoProducers<'a> {
    pub actor: &'a NodeActor,
    /// The idempotent producer has the values up to this one. The client's follow.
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

    /// G4: remembers the batches that were just deleted, unless the log has restarted past them.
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

/// The highest value that the idempotent producer sends to this leader. One that knows nothing of
/// it, and lacks the start of the log, may accept any sequence; so it gets only the first batch.
pub(crate) fn last_to_send(leader: &BrokerView, batches: u8) -> u8 {
    let knows = leader.log.iter().any(|record| (1..=batches).contains(&record.value));
    if knows || leader.log_start == 0 { batches } else { batches.min(1) }
}
