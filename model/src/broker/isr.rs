//! How the leader changes its ISR and advances its high watermark.
//!
//! The leader's `pending` is its undecided proposal, and `proposed_at` marks the request in flight.
//! In `known` it has each broker's registration, broker 1 first. A follower's `heard` stands in for
//! the timestamps of its fetches: it says only what has happened within `replica.lag.time.max.ms`.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::message::Member;
use klog_trace::view::{FetchRecency, FollowerState, Outcome, Proposal, Role};
use klog_trace::{BrokerView, Message};

use super::leo;
use crate::node::{Event, NodeActor, Outbox, id};
use crate::rules::{HwFacts, Join, Knowledge, ProposalStatus, Trigger};

/// Proposes to add a follower that qualifies, which puts it into the maximal ISR (rules E1, E2).
pub fn maybe_expand(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    follower: FollowerState,
    out: &mut Outbox,
) {
    let Role::Leader { epoch_start, isr, known, .. } = &broker.role else {
        return;
    };
    if isr.contains(&follower.broker) || !may_propose(actor, broker, isr.len() + 1) {
        return;
    }

    // The correct rule does not ask whether the follower is caught up, but a custom rule may.
    let heard = FetchRecency {
        caught_up: is_caught_up(actor, broker, follower),
        previous: follower.heard.and_then(|heard| heard.previous),
    };
    let join = Join {
        follower: FollowerState { heard: Some(heard), ..follower },
        known: known[usize::from(follower.broker) - 1],
        hw: broker.hw,
        epoch_start: *epoch_start,
    };
    if actor.rules.joins(join, actor.facts(broker).about(follower.broker)) {
        let mut target = isr.clone();
        target.push(follower.broker);
        propose(me, broker, &target, out);
    }
}

fn is_caught_up(actor: &NodeActor, broker: &BrokerView, follower: FollowerState) -> bool {
    let facts = actor.facts(broker).about(follower.broker);
    actor.rules.caught_up(follower.leo, leo(broker), follower.heard, facts)
}

/// Returns the ISR members that are not caught up (rule S1).
pub fn laggards(actor: &NodeActor, broker: &BrokerView) -> Vec<Node> {
    let Role::Leader { isr, followers, .. } = &broker.role else {
        return Vec::new();
    };
    followers
        .iter()
        .filter(|follower| isr.contains(&follower.broker))
        .filter(|follower| !is_caught_up(actor, broker, **follower))
        .map(|follower| follower.broker)
        .collect()
}

/// Updates which fetches count as recent after the clock jumps or is set back. `stays(was_recent)`
/// returns whether a fetch counts as recent afterwards.
pub fn age(broker: &mut BrokerView, stays: impl Fn(bool) -> bool) {
    let Role::Leader { followers, .. } = &mut broker.role else {
        return;
    };
    for heard in followers.iter_mut().filter_map(|follower| follower.heard.as_mut()) {
        heard.caught_up = stays(heard.caught_up);
        heard.previous = heard.previous.filter(|_| stays(true));
    }
}

/// Whether this broker leads, and may propose an ISR with `target` members (rule S3).
pub fn may_propose(actor: &NodeActor, broker: &BrokerView, target: usize) -> bool {
    let Role::Leader { pending, .. } = &broker.role else { return false };
    let is_in_flight = broker.proposed_at.is_some();
    actor.rules.may_propose(pending.is_some(), is_in_flight, target, actor.facts(broker))
}

/// Returns the smaller ISR that a lag check would make this broker propose, if there is one.
pub fn shrunk_isr(actor: &NodeActor, broker: &BrokerView) -> Option<Vec<Node>> {
    let Role::Leader { isr, .. } = &broker.role else { return None };
    let laggards = laggards(actor, broker);
    if laggards.is_empty() {
        return None;
    }
    let mut target = isr.clone();
    target.retain(|member| !laggards.contains(member));
    may_propose(actor, broker, target.len()).then_some(target)
}

/// Proposes to remove the lagging followers from the ISR. They count as members until the
/// controller confirms the change (rules S1, S2).
pub fn shrink(actor: &NodeActor, me: Node, broker: &mut BrokerView, out: &mut Outbox) {
    if let Some(target) = shrunk_isr(actor, broker) {
        propose(me, broker, &target, out);
    }
}

/// Pairs each proposed member with its currently known broker epoch (rule P1).
fn members(me: Node, broker: &BrokerView, target: &[Node]) -> Vec<Member> {
    let Role::Leader { followers, .. } = &broker.role else {
        return Vec::new();
    };
    let epoch_of = |member: Node| {
        if member == me {
            return Some(broker.broker_epoch);
        }
        followers.iter().find(|follower| follower.broker == member)?.broker_epoch
    };
    let mut members: Vec<Member> = target.iter().map(|id| (*id, epoch_of(*id))).collect();
    members.sort_unstable();
    members
}

/// Makes `target` the pending proposal, and sends it (rules E2, S2).
fn propose(me: Node, broker: &mut BrokerView, target: &[Node], out: &mut Outbox) {
    let proposal = members(me, broker, target);
    if let Role::Leader { pending, .. } = &mut broker.role {
        *pending = Some(Proposal { isr: proposal, outcome: Outcome::Open });
    }
    send_proposal(broker, out);
}

/// Sends the pending proposal. The request occupies the only in-flight slot until its response
/// arrives, even across leader epochs (rule S3).
fn send_proposal(broker: &mut BrokerView, out: &mut Outbox) {
    let Role::Leader { epoch, pending: Some(proposal), .. } = &broker.role else {
        return;
    };
    let message = Message::AlterPartition {
        broker_epoch: broker.broker_epoch,
        leader_epoch: *epoch,
        partition_epoch: broker.partition_epoch,
        isr: proposal.isr.clone(),
    };
    broker.proposed_at = Some((*epoch, broker.partition_epoch));
    out.send(id(CONTROLLER), Event::Peer(message.into()));
}

/// Handles a broken connection to the controller: no response to the proposal will arrive.
pub fn lose_proposal(actor: &NodeActor, broker: &mut BrokerView) {
    if broker.proposed_at.is_none() {
        return;
    }
    end_request(actor, broker, None);
    if let Role::Leader { pending, .. } = &mut broker.role
        && actor.rules.status_after_lost_response() == ProposalStatus::Void
    {
        *pending = None;
    }
}

/// Makes room for the next request once the one in flight has ended (rule S3). `error` is `None` if
/// its response was lost.
fn end_request(actor: &NodeActor, broker: &mut BrokerView, error: Option<i16>) {
    let is_open = matches!(broker.role, Role::Leader { pending: Some(_), .. });
    if actor.rules.releases_request(error, is_open, actor.facts(broker)) {
        broker.proposed_at = None;
    }
}

/// Whether a proposal is pending with no request in flight, and needs a retry.
pub fn lost_its_proposal(broker: &BrokerView) -> bool {
    let Role::Leader { pending: Some(proposal), .. } = &broker.role else {
        return false;
    };
    proposal.outcome == Outcome::Open && broker.proposed_at.is_none()
}

/// Retries a lost proposal (rule R4).
pub fn resend(actor: &NodeActor, me: Node, broker: &mut BrokerView, out: &mut Outbox) {
    if !lost_its_proposal(broker) {
        return;
    }
    let Role::Leader { pending: Some(proposal), .. } = &broker.role else {
        return;
    };

    let original = proposal.isr.clone();
    let target: Vec<Node> = original.iter().map(|(id, _)| *id).collect();
    let current = members(me, broker, &target);
    let retried = actor.rules.retried_members(original, current, actor.facts(broker));
    if let Role::Leader { pending: Some(proposal), .. } = &mut broker.role {
        proposal.isr = retried;
    }
    send_proposal(broker, out);
}

/// Handles the controller's response to a proposal (rules R0 to R4). `proposed_at` is the (leader
/// epoch, partition epoch) at which the proposal was made.
pub fn on_alter_partition_response(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    proposed_at: (u8, u8),
    error: i16,
    new_partition_epoch: u8,
    new_isr: &[Node],
) {
    // The request has ended even if the broker no longer leads, or its proposal is obsolete.
    if broker.proposed_at == Some(proposed_at) {
        end_request(actor, broker, Some(error));
    }

    let facts = actor.facts(broker);
    let Role::Leader { epoch, isr, pending, .. } = &mut broker.role else {
        return;
    };
    let Some(proposal) = pending else {
        return;
    };
    if !actor.rules.response_matches_proposal(proposed_at, (*epoch, broker.partition_epoch), facts)
    {
        return;
    }

    // Error 0 is success. `Void` means that the proposal will never be applied (rule R2), and
    // `Again` that it is sent again in a later step (rule R4).
    let trigger = match (error, actor.rules.status_after_error(error, facts)) {
        (0, _) => {
            *isr = new_isr.to_vec();
            *pending = None;
            broker.partition_epoch = new_partition_epoch;
            Trigger::Accepted
        }
        (_, ProposalStatus::Void) => {
            *pending = None;
            Trigger::Refused
        }
        // Rule R3: the proposal may have been applied, so it stays pending until metadata arrives.
        (_, ProposalStatus::Unknown) => {
            proposal.outcome = Outcome::Unknown;
            return;
        }
        (_, ProposalStatus::Again) => return,
    };
    maybe_advance_hw(actor, me, broker, trigger);
}

/// Advances the high watermark, if the rules allow, to the lowest LEO of the replicas that it must
/// wait for (rules H1 to H5).
pub fn maybe_advance_hw(actor: &NodeActor, me: Node, broker: &mut BrokerView, trigger: Trigger) {
    let rules = &actor.rules;
    let Role::Leader { isr, pending, followers, known, .. } = &broker.role else { return };
    let Some(min_isr) = broker.known_min_isr(actor.brokers) else { return };
    let facts = actor.facts(broker);

    // The maximal ISR has the committed members and the proposed ones. klog recomputes on every
    // trigger, and each of the four rules below is off under one of Kafka's bugs.
    let maximal = rules.maximal_isr(isr, pending.as_ref(), facts);

    let recomputes = match trigger {
        Trigger::Append | Trigger::Progress | Trigger::Registration => true,
        Trigger::Accepted => rules.recomputes_hw_on_accept(),
        Trigger::Refused => rules.recomputes_hw_on_reject(),
        Trigger::Brokers => rules.recomputes_hw_on_brokers(),
        Trigger::Tick => rules.recomputes_hw_on_tick(),
    };
    // Rule H1: nothing is committed while the committed ISR is below the min ISR.
    if !recomputes || !rules.hw_may_move(isr.len(), maximal.len(), min_isr, facts) {
        return;
    }

    // A custom `advanced_hw` may read the followers' progress, to commit by a quorum. A follower
    // that has not fetched yet must not block such a rule, so it counts as being at the high
    // watermark.
    let counts_quorum = rules.readers(Knowledge::Progress).any(|rule| rule == "advanced_hw");
    let leo_if_unknown = counts_quorum.then_some(broker.hw);
    let mut candidate = leo(broker);
    for &follower in followers.iter().filter(|follower| follower.broker != me) {
        let index = usize::from(follower.broker).checked_sub(1);
        let known = index.and_then(|index| known.get(index)).copied();
        let caught_up = is_caught_up(actor, broker, follower);
        // Rule H2: wait for the maximal ISR, and for a caught-up follower that may join it.
        let counting = HwFacts { follower, maximal: &maximal, known, caught_up };
        if !rules.counts_for_hw(counting, facts.about(follower.broker)) {
            continue;
        }
        // Rule H4: the high watermark waits until this follower has fetched in this epoch.
        let Some(leo) = follower.leo.or(leo_if_unknown) else { return };
        candidate = candidate.min(leo);
    }
    broker.hw = rules.advanced_hw(broker.hw, candidate, facts);
}
