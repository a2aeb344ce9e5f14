//! How a broker becomes a follower, sends fetches, and handles their responses.
//!
//! A follower usually repairs a divergence by truncating. If its log cannot be compared with the
//! leader's, because one of them has deleted the records in question, it *restarts* the log: it
//! discards all of it, and continues with an empty log at some offset.

use klog_trace::action::Node;
use klog_trace::view::Role;
use klog_trace::{BrokerView, EpochStart, Image, Message, Record};

use super::checks::grounds_against;
use super::{append, assign, delete, leo, truncate, truncate_fully};
use crate::node::{Event, NodeActor, Outbox, id};
use crate::rules::follower::doubts;
use crate::rules::{
    DivergenceAction, FENCED_LEADER_EPOCH, LastResponse, OFFSET_OUT_OF_RANGE, Rules,
};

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
    /// The records that start at the fetch offset.
    pub records: &'a [Record],
    /// The diverging epoch and its end offset at the leader, if the logs diverge.
    pub diverging: Option<EpochStart>,
}

impl<'a> FetchResponse<'a> {
    pub(super) fn in_message(message: &'a Message) -> Option<Self> {
        let Message::FetchAnswer {
            of_epoch,
            of_offset,
            error,
            hw,
            log_start,
            ref records,
            diverging,
        } = *message
        else {
            return None;
        };
        let of = EpochStart { epoch: of_epoch, offset: of_offset };
        Some(Self { of, error, hw, log_start, records, diverging })
    }
}

/// Decides whether the log start may stem from the history that an unclean election lost
/// (rule T11). Only a record in common with the leader can confirm it, so an empty log starts over.
/// A candidate has been confirmed since that election.
pub(super) fn doubt_log_start(actor: &NodeActor, me: Node, broker: &mut BrokerView, image: &Image) {
    broker.doubts_log_start = image.had_unclean_election
        && image.leader.is_some()
        && !image.is_candidate(me)
        && broker.log_start > 0;
    if broker.doubts_log_start && is_empty(broker) {
        truncate_fully(actor, broker, 0);
    }
}

/// Makes the broker a follower in the image's epoch, and restarts its fetcher (rules M1 to M4).
pub fn follow(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    image: &Image,
    out: &mut Outbox,
) {
    let rules = &actor.rules;
    let has_same_leader = matches!(broker.role,
        Role::Follower { leader: Some(leader), .. } if image.leader == Some(leader));
    if has_same_leader && !rules.restarts_fetcher() {
        return;
    }
    broker.role =
        Role::Follower { epoch: image.leader_epoch, leader: image.leader, truncating: false };
    broker.diverged = None;

    let facts = actor.facts_on_following(me, broker, image);
    let to = match image.leader {
        Some(_) => rules.truncation_on_following(leo(broker), broker.hw, facts),
        None => rules.truncation_without_leader(leo(broker), broker.hw, facts),
    };
    if to < leo(broker) {
        truncate(actor, broker, to);
    }

    set_truncating(broker, image.leader.is_some() && rules.truncates_before_fetch());
    send_request(actor, broker, LastResponse::None, out);
}

/// Sets whether the follower sends OffsetForLeaderEpoch instead of Fetch requests. A follower with
/// an empty epoch cache has no epoch to ask about, so it always fetches.
fn set_truncating(broker: &mut BrokerView, enabled: bool) {
    if let Role::Follower { truncating, .. } = &mut broker.role {
        *truncating = enabled && !broker.epochs.is_empty();
    }
}

/// Rules Q2 to Q6: handles a fetch response, then sends the next fetch (rule Q7).
pub fn on_fetch_response(
    actor: &NodeActor,
    broker: &mut BrokerView,
    src: Node,
    response: &FetchResponse<'_>,
    out: &mut Outbox,
) {
    // A follower that is `truncating` waits for an OffsetForLeaderEpoch response instead.
    let Role::Follower { epoch, leader, truncating: false } = broker.role else {
        return;
    };
    let current_fetch = EpochStart { epoch, offset: leo(broker) };
    let rules = &actor.rules;
    let diverging = response.diverging.filter(|_| response.error == 0);

    // Rule Q2: ignore a response unless it answers the fetch of this epoch and this LEO. The two
    // rules are the same, but a fault can break the check for diverging responses alone. A follower
    // that has put off a truncation (`diverged`) has no fetch in flight.
    let is_current =
        if diverging.is_some() { Rules::diverging_is_current } else { Rules::response_is_current };
    if leader != Some(src)
        || broker.diverged.is_some()
        || !is_current(rules, response.of, current_fetch)
    {
        return;
    }

    // Rules W1, W2: if the leader seems to have lost committed records, the follower objects. It
    // keeps its log and fetches again, until the controller deposes that leader.
    broker.objection = grounds_against(actor, broker, response);
    if broker.objection.is_some() {
        return send_request(actor, broker, LastResponse::None, out);
    }

    // The next fetch depends on `outcome` only under a fault (KAFKA-15510).
    let mut outcome = LastResponse::None;
    if let Some(end) = diverging {
        match rules.on_diverging(broker.hw, response.hw, leo(broker), actor.facts(broker)) {
            DivergenceAction::CutAtOnce => match restart_offset(actor, broker, response) {
                Some(start) => truncate_fully(actor, broker, start),
                None => truncate_divergent(actor, broker, end),
            },
            // The bug KAFKA-14704: the follower takes the leader's high watermark now, and
            // truncates in a later step, which also sends the next fetch.
            DivergenceAction::CutLater(hw) => {
                broker.hw = hw;
                broker.diverged = Some(end);
                return;
            }
        }
        outcome = LastResponse::Changed;
    } else if response.error == 0 {
        let has_records = !response.records.is_empty();
        append_fetched(actor, broker, epoch, response);
        broker.doubts_log_start = false;
        outcome = if has_records { LastResponse::Changed } else { LastResponse::Empty };
    } else if response.error == OFFSET_OUT_OF_RANGE
        && let Some(start) = restart_out_of_range(actor, broker, response.log_start)
    {
        truncate_fully(actor, broker, start);
        outcome = LastResponse::Changed;
    } else if response.error == FENCED_LEADER_EPOCH && !rules.fetches_when_fenced() {
        return;
    }
    send_request(actor, broker, outcome, out);
}

/// If `event` makes a follower discard its log and producer state, returns the offset at which the
/// empty log starts (rules T9 to T11). The follower's next state does not always show that this
/// happened. The event must be the response to the current fetch. An error response gives `None`.
pub fn restarts_at(actor: &NodeActor, broker: &BrokerView, event: &Event) -> Option<u8> {
    let Event::Peer(message) = event else { return None };
    restart_offset(actor, broker, &FetchResponse::in_message(message)?)
}

/// Returns the offset at which a successful response makes the follower restart its log, or `None`
/// if the follower keeps its log (rules T9 to T11).
fn restart_offset(
    actor: &NodeActor,
    broker: &BrokerView,
    response: &FetchResponse<'_>,
) -> Option<u8> {
    // A follower without a cached epoch has nothing that could diverge.
    let last_epoch = broker.epochs.last().filter(|_| response.error == 0)?;

    // Rule T11: the log start may date from before an unclean election, and the truncation would
    // leave no record that could confirm it. So the follower fetches everything again.
    let empties_log = |end| divergence_offset(actor, broker, end) <= broker.log_start;
    if broker.doubts_log_start && response.diverging.is_some_and(empties_log) {
        return Some(0);
    }

    // Kafka has neither of the rules below (gap X7).
    if !actor.rules.drops_uncomparable_log(actor.facts(broker)) {
        return None;
    }

    // Where the follower's last epoch ends in the leader's log.
    let end = if let Some(end) = response.diverging {
        let to = divergence_offset(actor, broker, end);
        // Rule T10: even an empty log can diverge, because its cached epoch may come from records
        // that were never committed. The follower does not truncate below its log start, because
        // all offsets below it are committed.
        if is_empty(broker) && to < broker.log_start {
            return Some(broker.log_start);
        }
        end.offset
    } else {
        // The follower's last epoch ends at its LEO if the leader's log continues in a newer epoch.
        // That is the epoch of the first fetched record, or the current one if there is no record.
        let next_epoch = response.records.first().map_or(u8::MAX, |record| record.epoch);
        if last_epoch.epoch >= next_epoch.min(response.of.epoch) {
            return None;
        }
        leo(broker)
    };

    // Rule T9: if that is the leader's log start, the leader has deleted the records to compare.
    // The logs are then known to agree only if the follower's high watermark is there too. `doubts`
    // is true if it is not, and the follower then drops its records below that offset.
    let keeps_records = end > broker.log_start;
    (keeps_records && doubts(end, response.log_start, broker.hw)).then_some(end)
}

/// If a follower discards its log after OFFSET_OUT_OF_RANGE, returns the new log start offset
/// (rule OOR). An empty log has nothing to lose, so it may also move to a lower offset (rule T10).
fn restart_out_of_range(actor: &NodeActor, broker: &BrokerView, leader_start: u8) -> Option<u8> {
    let facts = actor.facts(broker);
    if let Some(start) = actor.rules.full_truncation_offset(leo(broker), leader_start, facts) {
        return Some(start);
    }
    let is_ahead = is_empty(broker) && leader_start < leo(broker);
    (is_ahead && actor.rules.drops_uncomparable_log(facts)).then_some(leader_start)
}

fn is_empty(broker: &BrokerView) -> bool {
    broker.log_start == leo(broker)
}

/// Handles an OffsetForLeaderEpoch response. `of_epoch` is the leader epoch in which the request
/// was sent. `end` is the epoch and end offset that the leader returned, if any.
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
    // KIP-320: a response from another leader epoch must not cause a truncation.
    if leader != Some(src) || actor.rules.fence(of_epoch, Some(epoch)).is_some() {
        return;
    }
    match end {
        // An error changes nothing.
        _ if error != 0 => {}
        Some(end) => {
            let own_end = actor.rules.epoch_end(&broker.epochs, leo(broker), end.epoch);
            truncate_divergent(actor, broker, end);
            // Rule T5 (KIP-279): if the follower's log lacks the epoch that the leader returned,
            // the follower asks again about its own next lower epoch.
            set_truncating(broker, own_end.is_some_and(|found| found.epoch != end.epoch));
        }
        // Rule T1: fall back to the high watermark, as before KIP-101.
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

/// Truncates the suffix that the response proves divergent (rules T3 to T5).
fn truncate_divergent(actor: &NodeActor, broker: &mut BrokerView, end: EpochStart) {
    truncate(actor, broker, divergence_offset(actor, broker, end));
}

/// The offset to which a follower truncates if the leader says that this epoch ends there.
pub fn divergence_offset(actor: &NodeActor, broker: &BrokerView, end: EpochStart) -> u8 {
    actor.rules.truncation_on_diverging(&broker.epochs, leo(broker), end, actor.facts(broker))
}

/// Appends the fetched records, then updates the high watermark and the log start (rule Q4). The
/// log start never moves back (rule Q4d).
fn append_fetched(
    actor: &NodeActor,
    broker: &mut BrokerView,
    epoch: u8,
    response: &FetchResponse<'_>,
) {
    let restart = restart_offset(actor, broker, response);
    if let Some((start, last)) = restart.zip(broker.epochs.last().copied()) {
        truncate_fully(actor, broker, start);
        // Keep the follower's last epoch in the cache, at the new log start, as a deletion would.
        assign(&mut broker.epochs, last.epoch, start);
    }

    let accepted = actor.rules.records_to_append(response.records, epoch, actor.facts(broker));
    append(broker, &response.records[..accepted]);

    // A new leader's high watermark may be below the log start that its predecessor set.
    let leader_hw = response.hw.max(broker.log_start);
    broker.hw = actor.rules.follower_hw(broker.hw, leader_hw, leo(broker), actor.facts(broker));

    let start = response.log_start.min(broker.hw);
    if start > broker.log_start {
        delete(broker, start);
    }
}

/// Sends the follower's next request. A follower with a leader always has one request of its
/// current epoch outstanding (rule Q1).
pub fn send_request(actor: &NodeActor, broker: &BrokerView, after: LastResponse, out: &mut Outbox) {
    let Role::Follower { epoch, leader: Some(leader), truncating } = broker.role else {
        return;
    };
    let request = match broker.epochs.last() {
        Some(newest) if truncating => Message::EpochEnd { epoch, asked: newest.epoch },
        _ => Message::Fetch {
            epoch,
            offset: leo(broker),
            last_epoch: actor.rules.last_epoch(&broker.epochs, after, actor.facts(broker)),
            broker_epoch: broker.broker_epoch,
            log_start: broker.log_start,
        },
    };
    out.send(id(leader), Event::Peer(request.into()));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klog_trace::bounds::Bounds;
    use stateright::actor::{Actor as _, Out};

    use super::*;

    /// Returns the log start of a follower after a response that empties its log.
    fn start_after_divergence(rules: Rules, doubts_log_start: bool) -> u8 {
        let actor = NodeActor::new(rules, &Bounds::NOTHING);
        let state = actor.on_start(id(2), &None, &mut Out::new());
        let mut follower = state.broker().unwrap().clone();
        append(&mut follower, &[1, 2].map(|value| Record { epoch: 0, value }));
        follower.hw = 1;
        delete(&mut follower, 1);
        follower.doubts_log_start = doubts_log_start;

        let response = FetchResponse {
            of: EpochStart { epoch: 0, offset: 2 },
            error: 0,
            hw: 0,
            log_start: 0,
            records: &[],
            diverging: Some(EpochStart { epoch: 0, offset: 1 }),
        };
        on_fetch_response(&actor, &mut follower, 1, &response, &mut Out::new());
        assert!(is_empty(&follower));
        follower.log_start
    }

    #[test]
    fn rule_t11_does_not_depend_on_rules_t9_and_t10() {
        for drops in [true, false] {
            let mut rules = Rules::correct();
            rules.drops_uncomparable_log = Arc::new(move |_| drops);
            assert_eq!(start_after_divergence(rules.clone(), true), 0, "{drops}");
            assert_eq!(start_after_divergence(rules, false), 1, "{drops}");
        }
    }
}
