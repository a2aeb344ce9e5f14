//! A leader's decisions on its ISR and its high watermark.

use klog_trace::action::Node;
use klog_trace::message::Member;
use klog_trace::view::{BrokerState, FetchRecency, FollowerState, Proposal, Session};

use super::{
    FENCED_LEADER_EPOCH, INELIGIBLE_REPLICA, INVALID_REQUEST, INVALID_UPDATE_VERSION,
    NEW_LEADER_ELECTED,
};

// Kafka's error codes that the model's controller never sends.
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const OPERATION_NOT_ATTEMPTED: i16 = 55;
const UNKNOWN_TOPIC_ID: i16 = 100;

/// The input of [`super::Rules::joins()`].
#[derive(Clone, Copy, Debug)]
pub struct Join {
    /// The follower that fetched. The caller has stored the result of rule C1 in `heard.caught_up`,
    /// so `heard` is always set.
    pub follower: FollowerState,
    /// The follower's registration in the leader's metadata.
    pub known: BrokerState,
    /// The leader's high watermark.
    pub hw: u8,
    /// The leader's LEO when its epoch began.
    pub epoch_start: u8,
}

/// The input of [`super::Rules::counts_for_hw()`].
#[derive(Clone, Copy, Debug)]
pub struct HwFacts<'a> {
    /// The follower's progress, as the leader tracks it.
    pub follower: FollowerState,
    /// The committed ISR plus the members of the pending proposal.
    pub maximal: &'a [Node],
    /// The follower's registration in the leader's metadata; none before the first update.
    pub known: Option<BrokerState>,
    /// Whether the follower is caught up (rule C1).
    pub caught_up: bool,
}

/// Why a leader recomputes its high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// The leader appended a record.
    Append,
    /// A fetch changed a follower's LEO.
    Progress,
    /// The leader applied a newer partition state, or began a leader epoch.
    Registration,
    /// The leader applied metadata that changes only broker states.
    Brokers,
    /// The leader's proposal was accepted.
    Accepted,
    /// The leader's proposal was definitively rejected.
    Refused,
    /// The ISR shrink task ran.
    Tick,
}

/// What a leader can conclude about a proposal that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalStatus {
    /// The proposal was not applied, and never will be.
    Void,
    /// The outcome is unknown: an earlier attempt may have been applied.
    Unknown,
    /// The proposal was not processed, and is retried.
    Again,
}

/// Rules L2, L4, gap X2 (departs from Kafka): metadata overwrites the ISR and clears the proposal
/// only if its partition epoch is newer than the leader's. Metadata can lag behind the leader,
/// because the leader also learns partition epochs from AlterPartition responses.
pub fn overwrites_isr(image: u8, mine: u8) -> bool {
    image > mine
}

/// Rule M6: a broker applies each metadata image in full, without comparing it with the previous
/// one.
pub fn reads_whole_image() -> bool {
    true
}

/// Gaps X3, X8 (departs from Kafka): the min ISR is applied atomically with the partition state.
pub fn applies_min_isr_atomically() -> bool {
    true
}

/// Rule E1 (KAFKA-15221): the LEO and the broker epoch come from the same fetch.
pub fn leo_for_expansion(
    _before: Option<u8>,
    now: Option<u8>,
    _same_incarnation: bool,
) -> Option<u8> {
    now
}

/// Rule E1 (KAFKA-7128): an eligible follower joins the ISR once it has reached both the high
/// watermark and the start of the leader's epoch.
pub fn joins(join: Join) -> bool {
    let Some(leo) = join.follower.leo else {
        return false;
    };
    leo >= join.hw && leo >= join.epoch_start && eligible(join.follower, join.known)
}

/// Rule E1, gap X7 (departs from Kafka): a follower joins the ISR only once its log start has
/// reached the leader's. Epochs are not compared below that offset, so the follower may hold
/// divergent records there until it has deleted them too.
pub fn reached_log_start(follower_start: u8, leader_start: u8) -> bool {
    follower_start >= leader_start
}

/// Whether the follower is active (KIP-841), and fetched with its registered broker epoch
/// (KIP-903).
fn eligible(follower: FollowerState, known: BrokerState) -> bool {
    known.state == Session::Active && follower.broker_epoch == Some(known.epoch)
}

/// Rule C1 (KAFKA-7152): a follower is caught up if it is at the leader's log end, or was recently.
pub fn caught_up(leo: Option<u8>, leader: u8, heard: Option<FetchRecency>) -> bool {
    leo == Some(leader) || heard.is_some_and(|heard| heard.caught_up)
}

/// Bug B108: after the clock is set back the elapsed time is unknown, so no fetch counts as recent.
pub fn recent_after_setback(_was: bool) -> bool {
    false
}

/// Rules P1, R4: a retry is identical to the first attempt.
pub fn retried_members(made: Vec<Member>, _now: Vec<Member>) -> Vec<Member> {
    made
}

/// Rule S3: a leader makes one proposal at a time. It waits for the response even if metadata has
/// already cleared the proposal.
pub fn may_propose(is_open: bool, is_in_flight: bool) -> bool {
    !is_open && !is_in_flight
}

/// Rule S3: a request that has ended, in whatever way, makes room for the next proposal.
pub fn releases_request() -> bool {
    true
}

/// Rule R0: a response belongs to the pending proposal only if both the leader epoch and the
/// partition epoch match.
pub fn response_matches_proposal(of: (u8, u8), mine: (u8, u8)) -> bool {
    of == mine
}

/// Rules R2 to R4 (KIP-497, KAFKA-14154): INELIGIBLE_REPLICA and OPERATION_NOT_ATTEMPTED (55) prove
/// that nothing was applied. Other errors leave the outcome unknown, or are retriable.
pub fn status_after_error(error: i16) -> ProposalStatus {
    match error {
        OPERATION_NOT_ATTEMPTED | INELIGIBLE_REPLICA => ProposalStatus::Void,
        UNKNOWN_TOPIC_OR_PARTITION
        | INVALID_REQUEST
        | FENCED_LEADER_EPOCH
        | INVALID_UPDATE_VERSION
        | UNKNOWN_TOPIC_ID
        | NEW_LEADER_ELECTED => ProposalStatus::Unknown,
        _ => ProposalStatus::Again,
    }
}

/// Rule R4: the controller may or may not have processed the proposal, so it is retried.
pub fn status_after_lost_response() -> ProposalStatus {
    ProposalStatus::Again
}

/// Rule I1 (KIP-497): the maximal ISR has every broker that may be in the controller's ISR, whether
/// or not the proposal succeeds.
pub fn maximal_isr(isr: &[Node], pending: Option<&Proposal>) -> Vec<Node> {
    let mut maximal = isr.to_vec();
    maximal.extend(pending.iter().flat_map(|proposal| &proposal.isr).map(|(member, _)| member));
    maximal.sort_unstable();
    maximal.dedup();
    maximal
}

/// Rule H1 (KIP-966): nothing is committed while the committed ISR is below the min ISR.
pub fn hw_may_move(isr: usize, _maximal: usize, min_isr: u8) -> bool {
    isr >= usize::from(min_isr)
}

/// Rule H2 (KAFKA-15021): the high watermark waits for the maximal ISR, and for caught-up followers
/// that are eligible to join the ISR. Otherwise those followers could never reach the high
/// watermark of a busy leader.
pub fn counts_for_hw(facts: HwFacts<'_>) -> bool {
    let HwFacts { follower, maximal, known, caught_up } = facts;
    maximal.contains(&follower.broker)
        || caught_up && known.is_some_and(|known| eligible(follower, known))
}

/// Rule H3: a leader's high watermark never decreases.
pub fn advanced_hw(hw: u8, candidate: u8) -> u8 {
    hw.max(candidate)
}

/// Rule H5, gaps X4, X5 (departs from Kafka): the high watermark is recomputed on every event that
/// could let it advance.
pub fn recomputes_hw() -> bool {
    true
}
