//! How a broker becomes the leader, handles produce requests, and serves fetches.
//!
//! A batch has one record, which is identified by its `value`. The idempotent producer numbers its
//! values from 1, so the batch with value `v` has sequence `v - 1`. The client is the node after
//! the last broker.

use klog_trace::action::{Acks, Node};
use klog_trace::bounds::Clock;
use klog_trace::view::{DelayedProduce, FetchRecency, FollowerState, Role};
use klog_trace::{BrokerView, ClientResponse, Image, Message, Record};

use super::isr::{maybe_advance_hw, maybe_expand};
use super::{append, delete, leo};
use crate::node::{Event, NodeActor, Outbox, id};
use crate::rules::{
    Admission, FetchCheck, LeaderLog, NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE,
    OUT_OF_ORDER_SEQUENCE_NUMBER, REQUEST_TIMED_OUT, Trigger, UNKNOWN_LEADER_EPOCH,
};

/// A fetch request.
#[derive(Clone, Copy, Debug)]
pub struct Fetch {
    /// The leader epoch the follower knows.
    pub epoch: u8,
    /// The fetch offset, which is the follower's LEO.
    pub offset: u8,
    /// The newest epoch in the follower's log.
    pub last_epoch: Option<u8>,
    /// Identifies the follower's incarnation (KIP-903).
    pub broker_epoch: u8,
    /// The follower's log start offset.
    pub log_start: u8,
}

/// Whether a re-elected leader keeps its leader state.
pub(super) fn continues(actor: &NodeActor, broker: &BrokerView) -> bool {
    broker.leads().is_some() && !actor.rules.resets_on_re_election()
}

/// Makes the broker the leader of a new epoch. The epoch starts at the log end, and is cached
/// before its first record (rules L3 to L5).
pub fn become_leader(actor: &NodeActor, me: Node, broker: &mut BrokerView, image: &Image) {
    let facts = actor.facts(broker);
    let start = leo(broker);
    let others = (1..=image.brokers.len() as Node).filter(|id| *id != me && image.is_replica(*id));
    let followers = others.map(|id| progress_at_start(actor, broker, image, id)).collect();
    let epochs = std::mem::take(&mut broker.epochs);
    broker.epochs = actor.rules.begin_epoch(epochs, image.leader_epoch, start, facts);
    broker.hw = actor.rules.hw_at_start(broker.hw, start, facts);
    broker.diverged = None;
    broker.role = Role::Leader {
        epoch: image.leader_epoch,
        epoch_start: start,
        isr: image.isr.clone(),
        pending: None,
        followers,
        min_isr: image.min_isr,
        known: Vec::new(),
    };
}

/// Returns what a broker knows of a follower when it starts to lead in the image's epoch (rule L3).
fn progress_at_start(
    actor: &NodeActor,
    broker: &BrokerView,
    image: &Image,
    id: Node,
) -> FollowerState {
    let in_isr = image.isr.contains(&id);
    let mut progress = FollowerState { broker: id, leo: None, broker_epoch: None, heard: None };

    // A re-elected leader may keep some of what it knew in its previous epoch.
    if let Role::Leader { epoch, followers, .. } = &broker.role
        && let Some(before) = followers.iter().find(|follower| follower.broker == id)
    {
        let skipped_epochs = image.leader_epoch.saturating_sub(*epoch).saturating_sub(1);
        let facts = actor.facts(broker);
        progress = actor.rules.progress_at_start(*before, in_isr, skipped_epochs, facts);
    }

    // An ISR member starts as caught up, which gives it the full `replica.lag.time.max.ms` to send
    // its first fetch.
    let previous = (in_isr && continues(actor, broker)).then_some(leo(broker));
    let heard = FetchRecency { caught_up: in_isr, previous };
    progress.heard = (actor.clock == Clock::Exact).then_some(heard);
    progress
}

/// Rules L2, L4: metadata of the same leader epoch overwrites the ISR and clears the pending
/// proposal.
pub fn apply_isr(broker: &mut BrokerView, image: &Image) {
    if let Role::Leader { isr, pending, .. } = &mut broker.role {
        isr.clone_from(&image.isr);
        *pending = None;
    }
}

/// Applies a changed assignment within a leader epoch. A new replica's LEO starts as unknown, and
/// the leader keeps what it knows of the others (rule J8).
pub(super) fn apply_replicas(actor: &NodeActor, me: Node, broker: &mut BrokerView, image: &Image) {
    let Role::Leader { followers, .. } = &mut broker.role else { return };
    let heard =
        (actor.clock == Clock::Exact).then_some(FetchRecency { caught_up: false, previous: None });
    let progress = |id| {
        let known = followers.iter().find(|follower| follower.broker == id).copied();
        known.unwrap_or(FollowerState { broker: id, leo: None, broker_epoch: None, heard })
    };
    let others = (1..=actor.brokers).filter(|id| *id != me && image.is_replica(*id));
    *followers = others.map(progress).collect();
}

/// Applies the broker states and the min ISR. Returns whether any broker state changed.
pub fn apply_broker_states(broker: &mut BrokerView, image: &Image) -> bool {
    let Role::Leader { known, min_isr, .. } = &mut broker.role else { return false };
    *min_isr = image.min_isr;
    std::mem::replace(known, image.brokers.clone()) != image.brokers
}

/// Fails the delayed produces, because their leader epoch has ended (rule V1).
pub fn resign(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
    let facts = actor.facts(broker);
    let fails = |produce: &DelayedProduce| actor.rules.fails_with_leader_epoch(*produce, facts);
    respond_to_delayed(actor, broker, fails, NOT_LEADER_OR_FOLLOWER, out);
}

/// Rejects or appends a produce, and responds now or delays the response (rules A2 to A7).
pub fn produce(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    acks: Acks,
    value: u8,
    out: &mut Outbox,
) {
    let facts = actor.facts(broker);
    let offset = leo(broker);
    let client = id(actor.brokers + 1);
    let response = |error, offset| Event::Answer(ClientResponse { value, error, offset });
    let min_isr = broker.known_min_isr(actor.brokers);
    let (Role::Leader { epoch, isr, .. }, Some(min_isr)) = (&broker.role, min_isr) else {
        out.send(client, response(NOT_LEADER_OR_FOLLOWER, None));
        return;
    };

    // Rule A3: only acks=all needs an ISR of at least the min ISR.
    let admission = match acks {
        Acks::All => actor.rules.admits(isr.len(), min_isr, facts),
        Acks::None | Acks::Leader => Admission::Append,
    };
    if let Admission::Refuse(error) = admission {
        out.send(client, response(error, None));
        return;
    }

    let epoch = *epoch;
    append(broker, &[Record { epoch, value }]);
    match (admission, acks) {
        // Only a fault checks the min ISR after the append.
        (Admission::AppendAndRefuse(error), _) => out.send(client, response(error, Some(offset))),
        (_, Acks::None) => {}
        (_, acks) if actor.rules.waits(acks, facts) => {
            broker.waiting.push(DelayedProduce { offset, value, epoch });
        }
        _ => out.send(client, response(0, Some(offset))),
    }
    maybe_advance_hw(actor, me, broker, Trigger::Append);
}

/// Handles an idempotent producer's batch (rules A8, A9). The leader derives the producer's state
/// from its own log.
pub fn send(actor: &NodeActor, me: Node, broker: &mut BrokerView, value: u8, out: &mut Outbox) {
    send_among(actor, me, broker, (value, u8::MAX), out);
}

/// Like [`send`], but only the values up to `batches` belong to the idempotent producer.
pub(crate) fn send_among(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    (value, batches): (u8, u8),
    out: &mut Outbox,
) {
    let rules = &actor.rules;
    let facts = actor.facts(broker);

    // A batch's value is also the sequence of the batch that follows it. So the last value in the
    // log is the sequence that the leader expects next. The highest value differs from it only if a
    // fault has appended batches out of order.
    let values = broker.log.iter().map(|record| record.value);
    let producers_values = values.filter(|value| (1..=batches).contains(value));
    let next_sequence = producers_values.clone().next_back().unwrap_or(0);
    let highest_value = producers_values.max().unwrap_or(0);

    // The leader epoch, if the broker leads and its ISR is large enough for acks=all.
    let admitting_epoch = match (&broker.role, broker.known_min_isr(actor.brokers)) {
        (Role::Leader { epoch, isr, .. }, Some(min_isr)) => {
            (rules.admits(isr.len(), min_isr, facts) == Admission::Append).then_some(*epoch)
        }
        _ => None,
    };
    // Rule A8: a retry repeats one of the last five batches, and refers to its first copy.
    let earlier_copy = broker.log.iter().rposition(|record| record.value == value);
    let retried_offset = earlier_copy.filter(|_| rules.is_retry(value - 1, highest_value, facts));

    let client = id(actor.brokers + 1);
    let response = |error, offset| Event::Answer(ClientResponse { value, error, offset });
    match (admitting_epoch, retried_offset.map(|offset| offset as u8)) {
        // A retry appends nothing, and waits until the first copy is committed. Only a fault
        // acknowledges it at once.
        (Some(epoch), Some(offset)) if rules.retry_waits() => {
            broker.waiting.push(DelayedProduce { offset, value, epoch });
        }
        (Some(_), Some(offset)) => out.send(client, response(0, Some(offset))),
        (Some(_), None) if !rules.in_sequence(value - 1, next_sequence, facts) => {
            out.send(client, response(OUT_OF_ORDER_SEQUENCE_NUMBER, None));
        }
        // `produce` appends a new batch, or rejects one that is not admitted.
        _ => produce(actor, me, broker, Acks::All, value, out),
    }
}

/// Returns a test for whether one of the broker's delayed produces is ready (rules V1, V2).
pub fn readiness<'a>(
    actor: &'a NodeActor,
    broker: &BrokerView,
) -> impl Fn(&DelayedProduce) -> bool + use<'a> {
    let facts = actor.facts(broker);
    let leads = broker.leads();
    move |produce| actor.rules.can_complete(*produce, leads, facts.hw, facts)
}

/// Completes the delayed produces that are ready (rules V1 to V3).
pub fn complete_delayed_produces(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
    let facts = actor.facts(broker);
    let error = match (&broker.role, broker.known_min_isr(actor.brokers)) {
        (Role::Leader { isr, pending, .. }, Some(min_isr)) => {
            let maximal = actor.rules.maximal_isr(isr, pending.as_ref(), facts);
            actor.rules.completion_error(maximal.len(), min_isr, facts)
        }
        _ => 0,
    };
    respond_to_delayed(actor, broker, readiness(actor, broker), error, out);
}

/// Expires the delayed produces that are not ready (rule V4).
pub fn time_out(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
    let is_ready = readiness(actor, broker);
    respond_to_delayed(actor, broker, |produce| !is_ready(produce), REQUEST_TIMED_OUT, out);
}

/// Responds to the selected delayed produces, oldest first.
fn respond_to_delayed(
    actor: &NodeActor,
    broker: &mut BrokerView,
    selected: impl Fn(&DelayedProduce) -> bool,
    error: i16,
    out: &mut Outbox,
) {
    broker.waiting.retain(|waiting| {
        let done = selected(waiting);
        if done {
            let DelayedProduce { value, offset, .. } = *waiting;
            let response = ClientResponse { value, error, offset: Some(offset) };
            out.send(id(actor.brokers + 1), Event::Answer(response));
        }
        !done
    });
}

/// Deletes the records below an offset, if allowed (rule G5).
pub fn delete_records(actor: &NodeActor, broker: &mut BrokerView, to: u8) {
    if to > broker.log_start && actor.rules.may_delete(to, broker.hw, actor.facts(broker)) {
        delete(broker, to);
    }
}

/// Validates a follower's fetch, updates its progress, and returns the response (rules F1 to F7).
pub fn fetch(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    src: Node,
    fetch: Fetch,
    out: &mut Outbox,
) -> Message {
    let checked = check_fetch(actor, broker, src, fetch);
    let old_hw = broker.hw;

    // Rule F6: only a valid fetch shows the follower's LEO. A failed one changes nothing, unless a
    // fault makes the leader forget that LEO.
    if actor.rules.counts_as_progress(checked, actor.facts(broker)) {
        update_progress(actor, me, broker, src, fetch, out);
    } else if matches!(checked, FetchCheck::OutOfRange | FetchCheck::Refused(_)) {
        on_failed_fetch(actor, broker, src);
    }

    // klog responds with the high watermark that this fetch has advanced, and Kafka with the old
    // one.
    let hw = if actor.rules.responds_with_new_hw() { broker.hw } else { old_hw };
    let is_served = checked == FetchCheck::Good;
    let (error, diverging) = match checked {
        FetchCheck::Good => (0, None),
        FetchCheck::Diverging(end) => (0, Some(end)),
        FetchCheck::OutOfRange => (OFFSET_OUT_OF_RANGE, None),
        FetchCheck::Refused(error) => (error, None),
    };
    Message::FetchAnswer {
        of_epoch: fetch.epoch,
        of_offset: fetch.offset,
        error,
        hw: if error == 0 { hw } else { 0 },
        log_start: if matches!(error, 0 | OFFSET_OUT_OF_RANGE) { broker.log_start } else { 0 },
        records: if is_served {
            broker.log[usize::from(fetch.offset)..].to_vec()
        } else {
            Vec::new()
        },
        diverging,
    }
}

/// Handles OffsetForLeaderEpoch, which does not update the follower's progress (rules F1, F2).
pub fn epoch_end(actor: &NodeActor, broker: &BrokerView, epoch: u8, requested: u8) -> Message {
    let rejection = actor.rules.fence(epoch, broker.role.epoch());
    let rejection = rejection.or(broker.leads().is_none().then_some(NOT_LEADER_OR_FOLLOWER));
    let look_up = || actor.rules.epoch_end(&broker.epochs, leo(broker), requested);
    let end = if rejection.is_none() { look_up() } else { None };
    Message::EpochEndAnswer { of_epoch: epoch, error: rejection.unwrap_or(0), end }
}

/// Validates a fetch against rules F1, F2, F3, F5, F7 and U1.
fn check_fetch(actor: &NodeActor, broker: &BrokerView, src: Node, fetch: Fetch) -> FetchCheck {
    let rules = &actor.rules;
    let facts = actor.facts(broker);
    // Rule F1: the fetch must have this broker's leader epoch.
    if let Some(error) = rules.fence(fetch.epoch, broker.role.epoch()) {
        return FetchCheck::Refused(error);
    }
    let Role::Leader { known, followers, .. } = &broker.role else {
        return FetchCheck::Refused(NOT_LEADER_OR_FOLLOWER);
    };
    // Rule F3: the sender is outside the assignment, as far as this leader knows.
    if !followers.iter().any(|follower| follower.broker == src) {
        return FetchCheck::Refused(UNKNOWN_LEADER_EPOCH);
    }

    // Divergence is not reported below the log start (KAFKA-12996).
    if fetch.offset < broker.log_start {
        return FetchCheck::OutOfRange;
    }
    if let Some(last_epoch) = fetch.last_epoch {
        // `diverging` calls the bare function, so only this call notes that the rule is asked.
        rules.epoch_end(&broker.epochs, leo(broker), last_epoch);
        let log = LeaderLog::new(&broker.epochs, leo(broker), &*rules.epoch_end);
        match rules.diverging(log, fetch.offset, last_epoch, facts) {
            Ok(None) => {}
            Ok(Some(end)) => return FetchCheck::Diverging(end),
            Err(OFFSET_OUT_OF_RANGE) => return FetchCheck::OutOfRange,
            Err(error) => return FetchCheck::Refused(error),
        }
    }
    if fetch.offset > leo(broker) {
        return FetchCheck::OutOfRange;
    }

    // Rule U1: the follower has restarted since it sent this fetch, and may have lost records.
    let known = known[usize::from(src) - 1];
    if rules.is_stale_broker_epoch(fetch.broker_epoch, known.epoch, facts)
        && rules.checks_broker_epoch(known.state, facts)
    {
        return FetchCheck::Refused(NOT_LEADER_OR_FOLLOWER);
    }
    FetchCheck::Good
}

/// Decides what the leader remembers of a follower's LEO after a failed fetch (rule F6).
fn on_failed_fetch(actor: &NodeActor, broker: &mut BrokerView, src: Node) {
    let facts = actor.facts(broker);
    let Role::Leader { followers, .. } = &mut broker.role else { return };
    for follower in followers.iter_mut().filter(|follower| follower.broker == src) {
        follower.leo = actor.rules.after_failed_fetch(follower.leo, facts);
    }
}

/// Records the fetch offset as the follower's LEO, then tries to expand the ISR and to advance the
/// high watermark (rules U2 to U4).
fn update_progress(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    src: Node,
    fetch: Fetch,
    out: &mut Outbox,
) {
    let facts = actor.facts(broker);
    let Role::Leader { followers, .. } = &mut broker.role else {
        return;
    };
    let Some(follower) = followers.iter_mut().find(|follower| follower.broker == src) else {
        return;
    };

    let has_new_leo = follower.leo != Some(fetch.offset);
    let before = *follower;
    follower.leo = Some(fetch.offset);
    follower.broker_epoch = Some(fetch.broker_epoch);

    // `heard` stands in for the timestamps of the follower's fetches, if the clock is exact.
    // `previous` is the leader's LEO at the last fetch: reaching that counts as caught up too.
    if let Some(heard) = &mut follower.heard {
        if actor.rules.shows_caught_up(fetch.offset, facts.log_end, heard.previous, facts) {
            heard.caught_up = true;
        }
        heard.previous = Some(facts.log_end);
    }

    // The ISR check uses this fetch's offset. Under KAFKA-15221 it uses the LEO from before the
    // follower's restart.
    let same_incarnation = before.broker_epoch == follower.broker_epoch;
    let leo = actor.rules.leo_for_expansion(before.leo, follower.leo, same_incarnation, facts);
    let candidate = FollowerState { leo, ..*follower };

    // Gap X7: the follower may hold divergent records below the leader's log start, so it joins
    // only once it has deleted them too.
    if actor.rules.reached_log_start(fetch.log_start, broker.log_start, facts) {
        maybe_expand(actor, me, broker, candidate, out);
    }
    if has_new_leo {
        maybe_advance_hw(actor, me, broker, Trigger::Progress);
    }
}
