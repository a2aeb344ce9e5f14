//! Models retries together with record deletion, using two producers and producer snapshots.
//!
//! With only the idempotent producer, all logs would hold the same values and could not diverge, so
//! a plain producer writes too. A broker remembers the idempotent producer's batches after they are
//! deleted: the placeholder of a deleted record keeps its value.

use klog_trace::action::Node;
use klog_trace::{BrokerView, ClientResponse};

use crate::broker::{self, follower, leader};
use crate::node::{Client, Event, NodeActor, Outbox};

/// The most batches that an idempotent producer has in flight (rule A8).
pub const IN_FLIGHT: u8 = 5;

/// The actors of a scenario with [two producers].
///
/// [two producers]: klog_trace::bounds::Bounds::has_two_producers
pub(crate) struct TwoProducers<'a> {
    pub actor: &'a NodeActor,
    /// The idempotent producer writes the values 1 to `batches`. The non-idempotent producer writes
    /// higher values.
    pub batches: u8,
}

impl TwoProducers<'_> {
    /// The client is the plain producer, so it ignores the responses to the idempotent one.
    pub fn at_client(&self, client: &mut Client, event: &Event, out: &mut Outbox) {
        let Event::Answer(response) = *event else { return client.react(event, out) };
        if response.value > self.batches {
            let value = response.value - self.batches;
            client.react(&Event::Answer(ClientResponse { value, ..response }), out);
        }
    }

    /// Handles an event at a broker. The plain producer's values are shifted above those of the
    /// idempotent one. A follower that discards its whole log loses its producer snapshot too.
    pub fn at_broker(
        &self,
        me: Node,
        view: &mut BrokerView,
        src: Node,
        event: Event,
        out: &mut Outbox,
    ) {
        let Self { actor, batches } = *self;
        match event {
            Event::Produce { acks, value, .. } => {
                leader::produce(actor, me, view, acks, batches + value, out);
            }
            Event::Send { value } => leader::send_among(actor, me, view, (value, batches), out),
            event => {
                // The event may delete records, which blanks their values. `take_snapshot` puts
                // back those of the idempotent producer, unless the event is a fetch response that
                // makes the follower discard its whole log (`restarts_at`).
                let before = view.clone();
                let restart = follower::restarts_at(actor, view, &event);
                broker::on_event(actor, me, view, src, event, out);
                if restart.is_none() {
                    self.take_snapshot(&before, view);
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
/// leader is sent only the first batch, and none if that may be too old to be still in flight.
pub fn last_to_send(leader: &BrokerView, batches: u8) -> u8 {
    let knows_producer = leader.log.iter().any(|record| (1..=batches).contains(&record.value));
    match batches {
        _ if knows_producer || leader.log_start == 0 => batches,
        1..=IN_FLIGHT => 1,
        _ => 0,
    }
}
