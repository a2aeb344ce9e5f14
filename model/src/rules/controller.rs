//! The controller's decisions: broker registrations, ISR proposals, elections.

use klog_trace::action::Node;
use klog_trace::view::Session;

use super::{
    FENCED_LEADER_EPOCH, INELIGIBLE_REPLICA, INVALID_REQUEST, INVALID_UPDATE_VERSION,
    NOT_CONTROLLER, STALE_BROKER_EPOCH,
};

/// The input of [`super::Rules::eligible_after()`].
#[derive(Clone, Copy, Debug)]
pub struct IsrChange<'a> {
    /// The ISR before the change.
    pub isr: &'a [Node],
    /// The ELR before the change.
    pub elr: &'a [Node],
    /// The ISR after the change.
    pub target: &'a [Node],
    /// Members that shut down uncleanly, and may have lost the tail of their log.
    pub unclean: &'a [Node],
    /// The effective minimum size of the ISR.
    pub min_isr: u8,
}

/// The result of each check on a proposal (an AlterPartition request) at the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "a list of facts, each checked by itself")]
pub struct ProposalFacts {
    /// The sender's broker epoch is the registered one.
    pub sender_lives: bool,
    /// Neither the proposal's leader epoch nor its partition epoch is newer than the controller's.
    pub epochs_are_known: bool,
    /// The proposal's leader epoch is not stale.
    pub epoch_is_current: bool,
    /// The sender is the current leader.
    pub sender_leads: bool,
    /// The proposal's partition epoch is not stale.
    pub version_is_current: bool,
    /// The sender is in the proposed ISR.
    pub sender_is_member: bool,
    /// No proposed member is fenced or shutting down.
    pub members_are_active: bool,
    /// Every member's broker epoch, if given, is the registered one.
    pub members_live: bool,
}

/// A broker considered in an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "a list of facts, each checked by itself")]
#[expect(missing_docs, reason = "the names say it")]
pub struct Candidate {
    pub in_isr: bool,
    pub in_elr: bool,
    pub isr_is_empty: bool,
    /// The broker is registered, and neither fenced nor shutting down.
    pub is_active: bool,
}

/// Rule BR1 (KIP-380): a broker registers only after the session of its previous incarnation has
/// ended.
pub fn may_register(old: Session) -> bool {
    old == Session::Fenced
}

/// Rules BR2, D3 (KIP-966): a shutdown was clean only if the clean shutdown marker has the
/// registered broker epoch.
pub fn is_clean(marker: Option<u8>, registered: u8) -> bool {
    marker == Some(registered)
}

/// Rule 18.8: a proposal is valid for one partition epoch only.
pub fn version_is_current(made: u8, mine: u8) -> bool {
    made >= mine
}

/// Rule 18.13 (KIP-841): a proposed member must be neither fenced nor shutting down.
pub fn member_is_active(state: Session) -> bool {
    state == Session::Active
}

/// Rule 18.13 (KIP-903): a proposed member's broker epoch, if given, must be the registered one.
pub fn member_epoch_is_current(claimed: Option<u8>, registered: u8) -> bool {
    claimed.is_none_or(|claimed| claimed == registered)
}

/// Validates an AlterPartition request (rules 18.n). The first check that fails determines the
/// error.
pub fn validate_proposal(facts: ProposalFacts) -> i16 {
    let checks = [
        (facts.sender_lives, STALE_BROKER_EPOCH),
        // KAFKA-14154: an unknown, newer epoch means that there is a newer controller.
        (facts.epochs_are_known, NOT_CONTROLLER),
        (facts.epoch_is_current, FENCED_LEADER_EPOCH),
        (facts.sender_leads, INVALID_REQUEST),
        (facts.version_is_current, INVALID_UPDATE_VERSION),
        (facts.sender_is_member, INVALID_REQUEST),
        (facts.members_are_active && facts.members_live, INELIGIBLE_REPLICA),
    ];
    checks.into_iter().find(|(passed, _)| !passed).map_or(0, |(_, error)| error)
}

/// Rule K2: an uncommitted metadata record may be lost, so no response may depend on it.
pub fn responds_before_commit(_error: i16) -> bool {
    false
}

/// Gap X6 (departs from Kafka): a rejection with INELIGIBLE_REPLICA bumps the partition epoch. The
/// leader treats that error as final (rule R2), but a delayed earlier attempt could arrive when the
/// member is eligible again. The bump fences that attempt.
pub fn rejection_bumps_epoch(error: i16) -> bool {
    error == INELIGIBLE_REPLICA
}

/// Rules Z1, Z2 (KIP-966): below the min ISR nothing is committed, so a replica that leaves the ISR
/// with its log intact stays eligible.
pub fn eligible_after(change: IsrChange<'_>) -> Option<Vec<Node>> {
    if change.target.len() >= usize::from(change.min_isr) {
        return Some(Vec::new());
    }
    let mut elr: Vec<Node> = change.isr.iter().chain(change.elr).copied().collect();
    elr.retain(|broker| !change.target.contains(broker) && !change.unclean.contains(broker));
    elr.sort_unstable();
    elr.dedup();
    Some(elr)
}

/// Rule BR7: without an ELR, the last member of the ISR is never removed.
pub fn may_be_empty() -> bool {
    false
}

/// Rule O1: the leader must be an active member of the ISR, or of the ELR if the ISR is empty.
pub fn may_lead(candidate: Candidate) -> bool {
    let Candidate { in_isr, in_elr, isr_is_empty, is_active } = candidate;
    is_active && (in_isr || isr_is_empty && in_elr)
}

/// Rule O2: the last known leader is elected only if it is active (checked since Kafka 4.1).
pub fn may_elect_last_leader(state: Session) -> bool {
    state == Session::Active
}

/// Rule K1: every leader change bumps the leader epoch, even from no leader back to the previous
/// one.
pub fn bumps_leader_epoch(was: Option<Node>, _last: Option<Node>, now: Option<Node>) -> bool {
    was != now
}

/// Rule Z4 (KAFKA-16540): the ELR is valid only for the min ISR under which it was built.
pub fn elr_after_min_isr(_elr: Vec<Node>) -> Vec<Node> {
    Vec::new()
}

/// Rule Z7: nobody commits under a min ISR that changes while the ISR is empty, because a former
/// leader learns of the change only with the loss of its leadership. So the ELR stays complete.
pub fn keeps_elr_without_leader() -> bool {
    true
}

/// Rule Z3: a min ISR change keeps the last known leader, because with an empty ISR and ELR no
/// other broker can be elected.
pub fn clears_last_leader() -> bool {
    false
}

/// Gap X3 (departs from Kafka): a min ISR change bumps the partition epoch, which fences proposals
/// made under the old min ISR.
pub fn min_isr_change_bumps_epoch() -> bool {
    true
}

/// Rule J2 (KAFKA-14808): replicas that were being added are kept, because one of them may already
/// be in the ISR, or be the leader.
pub fn keeps_adding_replicas() -> bool {
    true
}

/// Rule J3: a reassignment completes only when every target replica is in the ISR, so that the min
/// ISR is met without the removed replicas.
pub fn reassignment_completes(has_target: bool, _has_added: bool, _shrinks: bool) -> bool {
    has_target
}

/// Rule J6: removing a replica bumps the leader epoch, which fences the fetches that the replica
/// sent before it deleted its log.
pub fn removal_bumps_epoch() -> bool {
    true
}

/// Rules J11, J12: a replica in the ISR may have lost power before the controller knows of it. So a
/// replica is dropped only after those that remain have flushed.
pub fn drops_after_flush() -> bool {
    true
}

/// Rule T11: an unclean election may reuse offsets that an absent replica has deleted. That replica
/// must learn of the election, or it would never fetch the new records at those offsets.
pub fn announces_unclean_election() -> bool {
    true
}
