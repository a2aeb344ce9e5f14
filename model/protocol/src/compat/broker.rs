//! The broker's functions for a closed actor and a closed state.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `to_open` and `released`
//! convert between the two. `today` is the module with the open items.

use klog_terms::compat::action::Node;
use klog_terms::compat::{BrokerView, Released as _, released};

use super::node::{Event, NodeActor, Outbox, sending};
use crate::broker as today;

/// Runs open code on a closed broker.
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

/// Forwards each function to the module `open`. Its first argument is the actor, and `out` adds an
/// outbox as the last. The broker is the argument that is marked `mut` or `ref`, and an argument
/// `as open` is converted.
macro_rules! forward {
    ($(fn $name:ident($($me:ident: Node,)? [$access:tt $broker:ident: $view:ty]
        $(, $arg:ident: $of:ty $(as $mark:ident)?)*) $(-> $result:ty)? $(, $out:ident)?;)*) => {$(
        #[inline]
        pub fn $name(
            actor: &$crate::compat::node::NodeActor,
            $($me: Node,)?
            $broker: $view,
            $($arg: $of,)*
            $($out: &mut $crate::compat::node::Outbox)?
        ) $(-> $result)? {
            forward!(@$access $broker, forward!(@call $name(
                &actor.opened(), $($me,)? $broker $(, forward!(@argument $arg $($mark)?))*
            ) $($out)?))
        }
    )*};
    (@mut $broker:ident, $call:expr) => { super::changing($broker, |$broker| $call) };
    (@ref $broker:ident, $call:expr) => {{
        let $broker = &$broker.to_open();
        $call
    }};
    (@argument $arg:ident) => { $arg };
    (@argument $arg:ident open) => { &$arg.to_open() };
    (@call $name:ident($($arg:expr),*)) => { today::$name($($arg),*) };
    (@call $name:ident($($arg:expr),*) $out:ident) => {
        $crate::compat::node::sending($out, |out| today::$name($($arg,)* out))
    };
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
    changing(broker, |broker| {
        sending(out, |out| today::on_event(&actor.opened(), me, broker, src, event.to_open(), out));
    });
}

pub mod follower {
    use klog_terms::compat::action::Node;
    use klog_terms::compat::{BrokerView, EpochStart, Image, Released as _};

    use crate::broker::follower as today;
    pub use crate::broker::follower::FetchResponse;
    use crate::compat::node::{Event, NodeActor};
    use crate::rules::LastResponse;
    pub use {
        FetchResponse as Answer, on_epoch_end_response as epoch_end_answer,
        on_fetch_response as fetch_answer, send_request as ask,
    };

    forward! {
        fn follow([mut broker: &mut BrokerView], image: &Image as open), out;
        fn on_fetch_response([mut broker: &mut BrokerView], src: Node,
            response: &FetchResponse<'_>), out;
        fn on_epoch_end_response([mut broker: &mut BrokerView], src: Node, response: (u8, i16,
            Option<EpochStart>)), out;
        fn reconcile([mut broker: &mut BrokerView]), out;
        fn send_request([ref broker: &BrokerView], after: LastResponse), out;
    }

    #[inline]
    pub fn restarts_at(actor: &NodeActor, broker: &BrokerView, event: &Event) -> Option<u8> {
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

    use crate::broker::isr as today;
    use crate::compat::node::NodeActor;
    use crate::rules::Trigger;
    pub use {maybe_advance_hw as try_hw, on_alter_partition_response as alter_partition_answer};

    forward! {
        fn maybe_expand(me: Node, [mut broker: &mut BrokerView], follower: FollowerState), out;
        fn laggards([ref broker: &BrokerView]) -> Vec<Node>;
        fn shrink(me: Node, [mut broker: &mut BrokerView]), out;
        fn lose_proposal([mut broker: &mut BrokerView]);
        fn resend(me: Node, [mut broker: &mut BrokerView]), out;
        fn on_alter_partition_response(me: Node, [mut broker: &mut BrokerView], of: (u8, u8),
            error: i16, new_partition_epoch: u8, new_isr: &[Node]);
        fn maybe_advance_hw(me: Node, [mut broker: &mut BrokerView], trigger: Trigger);
    }

    #[inline]
    pub fn age(broker: &mut BrokerView, stays: fn(bool) -> bool) {
        super::changing(broker, |broker| today::age(broker, stays));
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

    use crate::broker::leader as today;
    pub use crate::broker::leader::Fetch;
    pub use {
        apply_broker_states as learn_brokers, apply_isr as learn_isr, become_leader as take_over,
        complete_delayed_produces as verdict,
    };

    forward! {
        fn become_leader(me: Node, [mut broker: &mut BrokerView], image: &Image as open);
        fn resign([mut broker: &mut BrokerView]), out;
        fn produce(me: Node, [mut broker: &mut BrokerView], acks: Acks, value: u8), out;
        fn send(me: Node, [mut broker: &mut BrokerView], value: u8), out;
        fn complete_delayed_produces([mut broker: &mut BrokerView]), out;
        fn time_out([mut broker: &mut BrokerView]), out;
        fn delete_records([mut broker: &mut BrokerView], to: u8);
        fn fetch(me: Node, [mut broker: &mut BrokerView], src: Node, fetch: Fetch) -> Message, out;
        fn epoch_end([ref broker: &BrokerView], epoch: u8, requested: u8) -> Message;
    }

    #[inline]
    pub fn apply_isr(broker: &mut BrokerView, image: &Image) {
        super::changing(broker, |broker| today::apply_isr(broker, &image.to_open()));
    }

    #[inline]
    pub fn apply_broker_states(broker: &mut BrokerView, image: &Image) -> bool {
        super::changing(broker, |broker| today::apply_broker_states(broker, &image.to_open()))
    }
}
