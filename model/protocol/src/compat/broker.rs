//! The broker's functions for a closed actor and a closed state.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `to_open` and `released`
//! convert between the two. `today` is the module with the open items.
//!
//! Each function here converts its arguments, and calls the open function of the same name. The
//! `actor` holds the cluster's settings and the protocol's rules, and `opened` converts it. `out`
//! collects the events that the broker sends, and `sending` converts those.

use klog_terms::compat::action::Node;
use klog_terms::compat::{BrokerView, Released as _, released};

use super::node::{Event, NodeActor, Outbox, sending};
use crate::broker as today;

/// Runs open code on an open copy of a closed broker, and writes the changed copy back.
#[inline]
fn changing<R>(
    broker: &mut BrokerView,
    change: impl FnOnce(&mut klog_terms::BrokerView) -> R,
) -> R {
    let mut opened = broker.to_open();
    let result = change(&mut opened);
    *broker = released(&opened);
    result
}

/// Runs open code on a closed broker, and puts what it sends into the closed outbox.
#[inline]
fn changing_and_sending<R>(
    broker: &mut BrokerView,
    out: &mut Outbox,
    run: impl FnOnce(&mut klog_terms::BrokerView, &mut crate::node::Outbox) -> R,
) -> R {
    changing(broker, |broker| sending(out, |out| run(broker, out)))
}

#[inline]
pub fn initial(actor: &NodeActor, me: Node, out: &mut Outbox) -> BrokerView {
    released(&sending(out, |out| today::initial(&actor.opened(), me, out)))
}

#[inline]
pub fn leo(broker: &BrokerView) -> u8 {
    today::leo(&broker.to_open())
}

#[expect(clippy::needless_pass_by_value, reason = "the released signature")]
#[inline]
pub fn on_event(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    src: Node,
    event: Event,
    out: &mut Outbox,
) {
    changing_and_sending(broker, out, |broker, out| {
        today::on_event(&actor.opened(), me, broker, src, event.to_open(), out);
    });
}

pub mod follower {
    use klog_terms::compat::action::Node;
    use klog_terms::compat::{BrokerView, EpochStart, Image, Released as _};

    use super::changing_and_sending;
    use crate::broker::follower as today;
    pub use crate::broker::follower::FetchResponse;
    use crate::compat::node::{Event, NodeActor, Outbox, sending};
    use crate::rules::LastResponse;
    pub use {
        FetchResponse as Answer, on_epoch_end_response as epoch_end_answer,
        on_fetch_response as fetch_answer, send_request as ask,
    };

    #[inline]
    pub fn follow(actor: &NodeActor, broker: &mut BrokerView, image: &Image, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::follow(&actor.opened(), broker, &image.to_open(), out);
        });
    }

    #[inline]
    pub fn on_fetch_response(
        actor: &NodeActor,
        broker: &mut BrokerView,
        src: Node,
        response: &FetchResponse<'_>,
        out: &mut Outbox,
    ) {
        changing_and_sending(broker, out, |broker, out| {
            today::on_fetch_response(&actor.opened(), broker, src, response, out);
        });
    }

    #[inline]
    pub fn on_epoch_end_response(
        actor: &NodeActor,
        broker: &mut BrokerView,
        src: Node,
        response: (u8, i16, Option<EpochStart>),
        out: &mut Outbox,
    ) {
        changing_and_sending(broker, out, |broker, out| {
            today::on_epoch_end_response(&actor.opened(), broker, src, response, out);
        });
    }

    #[inline]
    pub fn reconcile(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::reconcile(&actor.opened(), broker, out);
        });
    }

    #[inline]
    pub fn send_request(
        actor: &NodeActor,
        broker: &BrokerView,
        after: LastResponse,
        out: &mut Outbox,
    ) {
        let broker = &broker.to_open();
        sending(out, |out| today::send_request(&actor.opened(), broker, after, out));
    }

    #[inline]
    pub fn restarts_at(actor: &NodeActor, broker: &BrokerView, event: &Event) -> Option<u8> {
        // This event has no open form, and `to_open` would panic on it.
        if matches!(event, Event::CountFrom { .. }) {
            return None;
        }
        today::restarts_at(&actor.opened(), &broker.to_open(), &event.to_open())
    }
}

pub mod isr {
    use klog_terms::compat::action::Node;
    use klog_terms::compat::view::FollowerState;
    use klog_terms::compat::{BrokerView, Released as _};

    use super::{changing, changing_and_sending};
    use crate::broker::isr as today;
    use crate::compat::node::{NodeActor, Outbox};
    use crate::rules::Trigger;
    pub use {maybe_advance_hw as try_hw, on_alter_partition_response as alter_partition_answer};

    #[inline]
    pub fn maybe_expand(
        actor: &NodeActor,
        me: Node,
        broker: &mut BrokerView,
        follower: FollowerState,
        out: &mut Outbox,
    ) {
        changing_and_sending(broker, out, |broker, out| {
            today::maybe_expand(&actor.opened(), me, broker, follower, out);
        });
    }

    #[inline]
    pub fn laggards(actor: &NodeActor, broker: &BrokerView) -> Vec<Node> {
        let broker = &broker.to_open();
        today::laggards(&actor.opened(), broker)
    }

    #[inline]
    pub fn shrink(actor: &NodeActor, me: Node, broker: &mut BrokerView, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::shrink(&actor.opened(), me, broker, out);
        });
    }

    #[inline]
    pub fn lose_proposal(actor: &NodeActor, broker: &mut BrokerView) {
        changing(broker, |broker| {
            today::lose_proposal(&actor.opened(), broker);
        });
    }

    #[inline]
    pub fn resend(actor: &NodeActor, me: Node, broker: &mut BrokerView, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::resend(&actor.opened(), me, broker, out);
        });
    }

    #[inline]
    pub fn on_alter_partition_response(
        actor: &NodeActor,
        me: Node,
        broker: &mut BrokerView,
        of: (u8, u8),
        error: i16,
        new_partition_epoch: u8,
        new_isr: &[Node],
    ) {
        changing(broker, |broker| {
            today::on_alter_partition_response(
                &actor.opened(),
                me,
                broker,
                of,
                error,
                new_partition_epoch,
                new_isr,
            );
        });
    }

    #[inline]
    pub fn maybe_advance_hw(
        actor: &NodeActor,
        me: Node,
        broker: &mut BrokerView,
        trigger: Trigger,
    ) {
        changing(broker, |broker| {
            today::maybe_advance_hw(&actor.opened(), me, broker, trigger);
        });
    }

    #[inline]
    pub fn age(broker: &mut BrokerView, stays: fn(bool) -> bool) {
        changing(broker, |broker| today::age(broker, stays));
    }

    #[inline]
    pub fn lost_its_proposal(broker: &BrokerView) -> bool {
        today::lost_its_proposal(&broker.to_open())
    }

    #[inline]
    pub fn may_propose(actor: &NodeActor, broker: &BrokerView) -> bool {
        // No closed rule sees the size of the proposed ISR.
        today::may_propose(&actor.opened(), &broker.to_open(), 0)
    }
}

pub mod leader {
    use klog_terms::compat::action::Node;
    use klog_terms::compat::{Acks, BrokerView, Image, Message, Released as _};

    use super::{changing, changing_and_sending};
    use crate::broker::leader as today;
    pub use crate::broker::leader::Fetch;
    use crate::compat::node::{NodeActor, Outbox};
    pub use {
        apply_broker_states as learn_brokers, apply_isr as learn_isr, become_leader as take_over,
        complete_delayed_produces as verdict,
    };

    #[inline]
    pub fn become_leader(actor: &NodeActor, me: Node, broker: &mut BrokerView, image: &Image) {
        changing(broker, |broker| {
            today::become_leader(&actor.opened(), me, broker, &image.to_open());
        });
    }

    #[inline]
    pub fn resign(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::resign(&actor.opened(), broker, out);
        });
    }

    #[inline]
    pub fn produce(
        actor: &NodeActor,
        me: Node,
        broker: &mut BrokerView,
        acks: Acks,
        value: u8,
        out: &mut Outbox,
    ) {
        changing_and_sending(broker, out, |broker, out| {
            today::produce(&actor.opened(), me, broker, acks, value, out);
        });
    }

    #[inline]
    pub fn send(actor: &NodeActor, me: Node, broker: &mut BrokerView, value: u8, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::send(&actor.opened(), me, broker, value, out);
        });
    }

    #[inline]
    pub fn complete_delayed_produces(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::complete_delayed_produces(&actor.opened(), broker, out);
        });
    }

    #[inline]
    pub fn time_out(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
        changing_and_sending(broker, out, |broker, out| {
            today::time_out(&actor.opened(), broker, out);
        });
    }

    #[inline]
    pub fn delete_records(actor: &NodeActor, broker: &mut BrokerView, to: u8) {
        changing(broker, |broker| {
            today::delete_records(&actor.opened(), broker, to);
        });
    }

    #[inline]
    pub fn fetch(
        actor: &NodeActor,
        me: Node,
        broker: &mut BrokerView,
        src: Node,
        fetch: Fetch,
        out: &mut Outbox,
    ) -> Message {
        changing_and_sending(broker, out, |broker, out| {
            today::fetch(&actor.opened(), me, broker, src, fetch, out)
        })
    }

    #[inline]
    pub fn epoch_end(actor: &NodeActor, broker: &BrokerView, epoch: u8, requested: u8) -> Message {
        let broker = &broker.to_open();
        today::epoch_end(&actor.opened(), broker, epoch, requested)
    }

    #[inline]
    pub fn apply_isr(broker: &mut BrokerView, image: &Image) {
        changing(broker, |broker| today::apply_isr(broker, &image.to_open()));
    }

    #[inline]
    pub fn apply_broker_states(broker: &mut BrokerView, image: &Image) -> bool {
        changing(broker, |broker| today::apply_broker_states(broker, &image.to_open()))
    }
}
