//! The broker's functions for a closed actor.

use klog_trace::action::Node;
use klog_trace::{BrokerView, Released as _};

use super::node::{Event, NodeActor, Outbox, sending};
use crate::open::protocol::broker as open;
pub use crate::open::protocol::broker::leo;

/// Forwards each function to the module `open`. Its first argument is the actor, and `out` adds an
/// outbox as the last.
macro_rules! forward {
    ($(fn $name:ident($($arg:ident: $of:ty),*) $(-> $result:ty)? $(, $out:ident)?;)*) => {$(
        #[inline]
        pub fn $name(
            actor: &$crate::compat::node::NodeActor,
            $($arg: $of,)*
            $($out: &mut $crate::compat::node::Outbox)?
        ) $(-> $result)? {
            forward!(@call $name(&actor.opened(), $($arg),*) $($out)?)
        }
    )*};
    (@call $name:ident($($arg:expr),*)) => { open::$name($($arg),*) };
    (@call $name:ident($($arg:expr),*) $out:ident) => {
        $crate::compat::node::sending($out, |out| open::$name($($arg,)* out))
    };
}

forward! {
    fn initial(me: Node) -> BrokerView, out;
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
    sending(out, |out| open::on_event(&actor.opened(), me, broker, src, event.to_open(), out));
}

pub mod follower {
    use klog_trace::action::Node;
    use klog_trace::{BrokerView, EpochStart, Image, Released as _};

    use crate::compat::node::{Event, NodeActor};
    use crate::open::protocol::broker::follower as open;
    pub use crate::open::protocol::broker::follower::FetchResponse;
    use crate::open::protocol::rules::LastResponse;
    pub use {
        FetchResponse as Answer, on_epoch_end_response as epoch_end_answer,
        on_fetch_response as fetch_answer, send_request as ask,
    };

    forward! {
        fn follow(broker: &mut BrokerView, image: &Image), out;
        fn on_fetch_response(broker: &mut BrokerView, src: Node, response: &FetchResponse<'_>), out;
        fn on_epoch_end_response(broker: &mut BrokerView, src: Node, response: (u8, i16,
            Option<EpochStart>)), out;
        fn reconcile(broker: &mut BrokerView), out;
        fn send_request(broker: &BrokerView, after: LastResponse), out;
    }

    #[inline]
    pub fn restarts_at(actor: &NodeActor, broker: &BrokerView, event: &Event) -> Option<u8> {
        if matches!(event, Event::CountFrom { .. }) {
            return None;
        }
        open::restarts_at(&actor.opened(), broker, &event.to_open())
    }
}

pub mod isr {
    use klog_trace::BrokerView;
    use klog_trace::action::Node;
    use klog_trace::view::FollowerState;

    use crate::compat::node::NodeActor;
    use crate::open::protocol::broker::isr as open;
    pub use crate::open::protocol::broker::isr::lost_its_proposal;
    use crate::open::protocol::rules::Trigger;
    pub use {maybe_advance_hw as try_hw, on_alter_partition_response as alter_partition_answer};

    forward! {
        fn maybe_expand(me: Node, broker: &mut BrokerView, follower: FollowerState), out;
        fn laggards(broker: &BrokerView) -> Vec<Node>;
        fn shrink(me: Node, broker: &mut BrokerView), out;
        fn lose_proposal(broker: &mut BrokerView);
        fn resend(me: Node, broker: &mut BrokerView), out;
        fn on_alter_partition_response(me: Node, broker: &mut BrokerView, of: (u8, u8), error: i16,
            new_partition_epoch: u8, new_isr: &[Node]);
        fn maybe_advance_hw(me: Node, broker: &mut BrokerView, trigger: Trigger);
    }

    #[inline]
    pub fn age(broker: &mut BrokerView, stays: fn(bool) -> bool) {
        open::age(broker, stays);
    }

    #[inline]
    pub fn may_propose(actor: &NodeActor, broker: &BrokerView) -> bool {
        // No closed rule sees the size of the proposed ISR.
        open::may_propose(&actor.opened(), broker, 0)
    }
}

pub mod leader {
    use klog_trace::action::Node;
    use klog_trace::{Acks, BrokerView, Image, Message};

    use crate::open::protocol::broker::leader as open;
    pub use crate::open::protocol::broker::leader::{Fetch, apply_broker_states, apply_isr};
    pub use {
        apply_broker_states as learn_brokers, apply_isr as learn_isr, become_leader as take_over,
        complete_delayed_produces as verdict,
    };

    forward! {
        fn become_leader(me: Node, broker: &mut BrokerView, image: &Image);
        fn resign(broker: &mut BrokerView), out;
        fn produce(me: Node, broker: &mut BrokerView, acks: Acks, value: u8), out;
        fn send(me: Node, broker: &mut BrokerView, value: u8), out;
        fn complete_delayed_produces(broker: &mut BrokerView), out;
        fn time_out(broker: &mut BrokerView), out;
        fn delete_records(broker: &mut BrokerView, to: u8);
        fn fetch(me: Node, broker: &mut BrokerView, src: Node, fetch: Fetch) -> Message, out;
        fn epoch_end(broker: &BrokerView, epoch: u8, requested: u8) -> Message;
    }
}
