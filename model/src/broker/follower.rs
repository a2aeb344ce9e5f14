//! The follower: becoming one, sending fetches, and handling their responses.

use klog_trace::action::Node;
use klog_trace::view::Role;
use klog_trace::{BrokerView, EpochStart, Image, Message, Record};

use super::{append, delete, leo, truncate, truncate_fully};
use crate::node::{Event, NodeActor, Outbox, id};
use crate::rules::{DivergenceAction, FENCED_LEADER_EPOCH, LastResponse, OFFSET_OUT_OF_RANGE};

pub use crate::deprecated::broker_follower::*;

/// A fetch response, borrowed from its message.
pub struct FetchResponse<'a> {
    /// The leader epoch and offset of the request.
    pub of: EpochStart,
    /// Kafka's error code.
    pub error: i16,
    /// The leader's high watermark.
    pub hw: u8,
    /// The leader's log start.
    pub log_start: u8,
    /// Records from the fetch's offset on.
    pub records: &'a [Record],
    /// The diverging epoch and its end offset at the leader, if the logs diverge.
    pub diverging: Option<EpochStart>,
}

/// M1 to M4: restarts the fetcher for a newer epoch in which another broker leads, or none.
pub fn follow(actor: &NodeActor, broker: &mut BrokerView, image: &Image, out: &mut Outbox) {
    let same = |leader| image.leader.is_some() && image.leader == leader;
    let continues = matches!(broker.role, Role::Follower { leader, .. } if same(leader));
    if continues && !(actor.rules.restarts_fetcher)() {
        return;
    }
    let (epoch, leader) = (image.leader_epoch, image.leader);
    broker.role = Role::Follower { epoch, leader, truncating: false };
    broker.diverged = None;
    if image.leader.is_some() {
        let to = (actor.rules.cut_on_following)(leo(broker), broker.hw);
        if to < leo(broker) {
            truncate(actor, broker, to);
        }
        set_truncating(broker, (actor.rules.asks_first)());
    }
    send_request(actor, broker, LastResponse::None, out);
}

/// A truncating follower sends OffsetForLeaderEpoch instead of fetches; that needs a cached epoch.
fn set_truncating(broker: &mut BrokerView, enabled: bool) {
    if let Role::Follower { truncating, .. } = &mut broker.role {
        *truncating = enabled && !broker.epochs.is_empty();
    }
}

/// Q2 to Q6: handles a fetch response, then sends the next fetch (Q7).
pub fn on_fetch_response(
    actor: &NodeActor,
    broker: &mut BrokerView,
    src: Node,
    response: &FetchResponse<'_>,
    out: &mut Outbox,
) {
    let Role::Follower { epoch, leader, truncating: false } = broker.role else {
        return;
    };
    let mine = EpochStart { epoch, offset: leo(broker) };
    let rules = &actor.rules;
    let diverging = response.diverging.filter(|_| response.error == 0);
    let is_current =
        if diverging.is_some() { rules.diverging_is_mine } else { rules.answer_is_mine };
    if leader != Some(src) || broker.diverged.is_some() || !is_current(response.of, mine) {
        return;
    }
    let mut taken = LastResponse::None;
    if let Some(end) = diverging {
        match (rules.on_diverging)(broker.hw, response.hw, leo(broker)) {
            DivergenceAction::CutAtOnce => truncate_divergent(actor, broker, end),
            DivergenceAction::CutLater(hw) => {
                broker.hw = hw;
                broker.diverged = Some(end);
                return;
            }
        }
        taken = LastResponse::Changed;
    } else if response.error == 0 {
        let any = !response.records.is_empty();
        append_fetched(actor, broker, epoch, response);
        taken = if any { LastResponse::Changed } else { LastResponse::Empty };
    } else if response.error == OFFSET_OUT_OF_RANGE
        && let Some(start) = (rules.begins_anew)(leo(broker), response.log_start)
    {
        truncate_fully(broker, start);
        taken = LastResponse::Changed;
    } else if response.error == FENCED_LEADER_EPOCH && !(rules.fetches_when_fenced)() {
        return;
    }
    send_request(actor, broker, taken, out);
}

/// Handles an OffsetForLeaderEpoch response: the request's leader epoch, the error code, and the
/// leader's end offset of the requested epoch, if it has one.
pub fn on_epoch_end_response(
    actor: &NodeActor,
    broker: &mut BrokerView,
    src: Node,
    (of_epoch, error, end): (u8, i16, Option<EpochStart>),
    out: &mut Outbox,
) {
    let Role::Follower { epoch, leader, truncating: true } = broker.role else {
        return;
    };
    // KIP-320: a response from another leader epoch must not truncate.
    if leader != Some(src) || (actor.rules.fence)(of_epoch, Some(epoch)).is_some() {
        return;
    }
    match end {
        // An error changes nothing.
        _ if error != 0 => {}
        Some(end) => {
            let own = (actor.rules.epoch_end)(&broker.epochs, leo(broker), end.epoch);
            truncate_divergent(actor, broker, end);
            // T5 (KIP-279): a follower that lacks the returned epoch requests its next lower one.
            set_truncating(broker, own.is_some_and(|own| own.epoch != end.epoch));
        }
        // T1: fall back to the high watermark, as before KIP-101.
        None => {
            truncate(actor, broker, broker.hw);
            set_truncating(broker, false);
        }
    }
    send_request(actor, broker, LastResponse::None, out);
}

/// Carries out a deferred truncation, and fetches again.
pub fn reconcile(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
    if let Some(end) = broker.diverged.take() {
        truncate_divergent(actor, broker, end);
        send_request(actor, broker, LastResponse::Changed, out);
    }
}

/// T3 to T5: truncates the suffix that the response proves divergent.
fn truncate_divergent(actor: &NodeActor, broker: &mut BrokerView, end: EpochStart) {
    let to = (actor.rules.cut_on_diverging)(&broker.epochs, leo(broker), end);
    truncate(actor, broker, to);
}

/// Q4: appends, then updates the high watermark, then the log start, which only advances (Q4d).
fn append_fetched(
    actor: &NodeActor,
    broker: &mut BrokerView,
    epoch: u8,
    response: &FetchResponse<'_>,
) {
    let taken = (actor.rules.takes)(response.records, epoch);
    append(broker, &response.records[..taken]);
    // A new leader's high watermark may be below what its predecessor deleted.
    let leader_hw = response.hw.max(broker.log_start);
    broker.hw = (actor.rules.follower_hw)(broker.hw, leader_hw, leo(broker));
    let start = response.log_start.min(broker.hw);
    if start > broker.log_start {
        delete(broker, start);
    }
}

/// Q1: a follower with a leader always has one request of its epoch outstanding.
pub fn send_request(actor: &NodeActor, broker: &BrokerView, after: LastResponse, out: &mut Outbox) {
    let Role::Follower { epoch, leader: Some(leader), truncating } = broker.role else {
        return;
    };
    let request = match broker.epochs.last() {
        Some(newest) if truncating => Message::EpochEnd { epoch, asked: newest.epoch },
        _ => Message::Fetch {
            epoch,
            offset: leo(broker),
            last_epoch: (actor.rules.last_epoch)(&broker.epochs, after),
            broker_epoch: broker.broker_epoch,
            log_start: broker.log_start,
        },
    };
    out.send(id(leader), Event::Peer(request.into()));
}
