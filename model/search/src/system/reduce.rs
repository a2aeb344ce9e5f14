//! Three reductions that lose no behaviour: dropping stale messages, delivering no-op responses at
//! once, and skipping irrelevant metadata. The last two are off under [`Interleaving::Full`].
//!
//! The reductions follow the rules that check epochs, so a message that a faulty one would act on
//! is kept. Five other rules can be changed to act on a stale message, which only full interleaving
//! then keeps. `model/verify/src/rule/reductions.rs` finds the changes that need it.
//!
//! A message is *stale* if neither it nor its response can have an effect any more. A response is
//! *idle* if it only makes the follower fetch again.

use klog_model::controller::checks::checks_of;
use klog_model::controller::reassignment::relied_on;
use klog_model::rules::{Knowledge, Rules};
use klog_trace::action::{Connection, Node};
use klog_trace::bounds::Interleaving;
use klog_trace::message::Kind;
use klog_trace::{Action, Envelope, EpochStart, Image, Message, ProcessState};

use crate::system::network::{self, InFlight};
use crate::system::state::{State, StateExt, newer_than};
use crate::system::{Partition, PartitionStep};

impl Partition {
    /// Takes an enabled action, then drops stale messages.
    pub(super) fn take_step(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        self.step_keeping_stale(step, action);

        // A newer leader epoch can make any of the broker's messages stale. If the engine memoizes
        // this step, it drops them afterwards, so that the memo does not depend on those messages.
        if let Action::ApplyMetadata { broker, .. } = action
            && step.state.broker(broker).role.epoch() != step.before.broker(broker).role.epoch()
            && step.defer_discards()
        {
            return;
        }

        let stale = network::take_all(step, |state, flight| {
            flight.message().message().is_some_and(|message| self.is_stale(state, message))
        });
        step.told.discarded.extend(stale);
    }

    /// Takes an enabled action and updates the history variables, but keeps stale messages.
    pub(super) fn step_keeping_stale(&self, step: &mut PartitionStep<'_, '_>, action: Action) {
        // Run the actors. If a leader has thereby learned a partition epoch from an AlterPartition
        // response, erase what its queued metadata records would only repeat.
        self.act(step, action);
        self.drop_overtaken(step, action);
        if self.bounds.interleaving == Interleaving::Merged
            && let Action::DeliverFetch { from: follower, to: leader, .. } = action
        {
            self.deliver_idle_response(step, leader, follower);
        }
        self.update_ghost(step, action);
    }

    /// Delivers the leader's response within the same step, if it only makes the follower fetch
    /// again. This loses no behaviour: the follower waits only for this response, and the new fetch
    /// can still be delayed arbitrarily.
    fn deliver_idle_response(
        &self,
        step: &mut PartitionStep<'_, '_>,
        leader: Node,
        follower: Node,
    ) {
        let flights = step.state.in_flight().iter().enumerate();
        let mut responses = flights.filter(|(_, flight)| {
            flight.message().message().is_some_and(|in_flight| {
                let Envelope { from, to, .. } = in_flight.envelope;
                (from, to) == (leader, follower) && in_flight.kind() == Kind::FetchAnswer
            })
        });
        let Some((index, &response)) = responses.next() else { return };
        let is_only_response = responses.next().is_none();
        if !is_only_response {
            return;
        }

        // Try the response on the follower without applying it. It is idle if the follower's state
        // stays the same and it sends something, which can only be its next fetch.
        let reaction = step.peek_reaction(follower.into(), response);
        if !reaction.changes() && !reaction.effects().is_empty() {
            step.remove(index);
            step.told.idle = Some(follower);
            self.send_all(step, follower, reaction);
        }
    }

    /// Whether a metadata record must be queued for a broker. A record is queued if it is the
    /// broker's first, starts a leader epoch, adds or removes the broker, or names the broker as
    /// leader. So is one that changes the broker's checks, and one before or after which a
    /// reassignment relies on the broker. A follower does not act on other records, unless a rule
    /// reads its membership.
    pub(crate) fn concerns(&self, step: &PartitionStep<'_, '_>, n: Node, image: &Image) -> bool {
        step.state.last_published(n) != Some(image.leader_epoch)
            || self.concerns_within_epoch(n, &step.before.controller().image, image)
    }

    /// Like [`Self::concerns`], for a broker that knows the record's leader epoch.
    pub(crate) fn concerns_within_epoch(&self, n: Node, before: &Image, image: &Image) -> bool {
        // The checks are what the broker compares its own log and its leader's responses with.
        let checks = |image| {
            let mut checks = checks_of(image, n)?;
            if !self.tells_followers_of_records {
                checks.had_records = false;
            }
            Some(checks)
        };
        // Where unread fields are erased, a leader needs only the records that change what it
        // reads.
        let is_news = || !self.erases_unread || self.read_by(n, before) != self.read_by(n, image);
        let membership = |image: &Image| [image.isr.contains(&n), image.elr.contains(&n)];
        let reads_membership = self.actor.rules.reads(Knowledge::Membership);
        self.bounds.interleaving == Interleaving::Full
            || (reads_membership && membership(before) != membership(image))
            || (image.leader == Some(n) && is_news())
            || before.is_replica(n) != image.is_replica(n)
            || checks(before) != checks(image)
            || [before, image].iter().any(|image| relied_on(&self.actor, image).contains(&n))
    }

    /// Whether the message is stale: neither it nor its response can have an effect in any later
    /// state. The answer depends on the rules in force, since a fault may remove an epoch check.
    pub(crate) fn is_stale(&self, state: &State<'_>, in_flight: &InFlight) -> bool {
        let rules = &self.actor.rules;
        let Envelope { from, to, ref message } = in_flight.envelope;
        match **message {
            Message::Fetch { epoch, .. } | Message::EpochEnd { epoch, .. } => {
                // A request is stale if its receiver will reject it for its epoch, and nobody will
                // act on that rejection.
                let newer_epoch_of = |n: Node| newer_than(state.broker(n), epoch);
                // `fence` returns the error for a request from another epoch, if the rules have
                // one.
                let is_fenced = |own_epoch| rules.fence(epoch, Some(own_epoch)).is_some();
                let response_ignored =
                    in_flight.connection == Connection::Broken || newer_epoch_of(from).is_some();
                let is_rejected_unseen = self.drops_fenced_fetches
                    && response_ignored
                    && newer_epoch_of(to).is_some_and(is_fenced);
                is_abandoned(state, in_flight) || is_rejected_unseen
            }
            Message::FetchAnswer { of_epoch, of_offset, diverging, .. } => {
                // A response is stale if the follower is in a newer epoch, and will ignore it even
                // if its log still ends at the offset of the request. `EpochStart` serves here as a
                // plain pair of an epoch and an offset. Diverging responses have a rule of their
                // own, so that a fault can break one check without the other.
                let request = EpochStart { epoch: of_epoch, offset: of_offset };
                let is_current = match diverging {
                    Some(_) => Rules::diverging_is_current,
                    None => Rules::response_is_current,
                };
                newer_than(state.broker(to), of_epoch).is_some_and(|own_epoch| {
                    !is_current(rules, request, EpochStart { epoch: own_epoch, offset: of_offset })
                })
            }
            Message::EpochEndAnswer { of_epoch, .. } => newer_than(state.broker(to), of_epoch)
                .is_some_and(|own_epoch| rules.fence(of_epoch, Some(own_epoch)).is_some()),
            // A proposal on an open connection is never stale, because the leader needs the
            // response before it can propose again (rule S3).
            Message::AlterPartition { partition_epoch, .. } => {
                // On a broken connection the response is lost, so the proposal matters only while
                // the controller could accept it.
                let is_outdated = partition_epoch < state.controller().image.partition_epoch;
                self.drops_outdated_proposals
                    && in_flight.connection == Connection::Broken
                    && is_outdated
            }
            Message::AlterPartitionAnswer { .. } => false,
        }
    }
}

/// Whether this is a fetch to a dead leader that the follower, now in a newer epoch, will not
/// retry.
pub(crate) fn is_abandoned(state: &State<'_>, in_flight: &InFlight) -> bool {
    let Envelope { from, to, ref message } = in_flight.envelope;
    match **message {
        Message::Fetch { epoch, .. } | Message::EpochEnd { epoch, .. } => {
            state.broker(to).life != ProcessState::Up
                && newer_than(state.broker(from), epoch).is_some()
        }
        _ => false,
    }
}
