//! The leader's logic, arranged in the order of the steps that commit a record.
//!
//! 1. `on_produce` appends the record and delays an acks=all response.
//! 2. `on_fetch` serves a follower's fetch, and `update_follower_progress` records its LEO.
//! 3. `propose` asks the controller to expand or shrink the ISR, as [`isr`](super::isr) decides.
//! 4. `recompute_hw` advances the high watermark.
//! 5. `complete_produces` acknowledges the record.
//!
//! OffsetForLeaderEpoch and ListOffsets come last.

use super::io::{
    AlterPartitionRequest, AlterPartitionResponse, FetchRequest, OffsetSpec, ReadRange,
    ReplicaEffect, RequestId,
};
use super::isr::{
    IsrState, JoinFloor, LeoChange, Membership, Observation, Outcome, effective_min_isr,
};
use super::{Replica, Role};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// A leader's state for one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    /// The LEO when the epoch began. A follower must reach it to join the ISR (rule E1).
    pub epoch_start: Offset,
    /// In-sync replicas and follower progress.
    pub isr: IsrState,
    /// The delayed acks=all produces of this epoch (Kafka's purgatory).
    pub waiting: DelayedProduces,
}

impl Leader {
    pub(super) fn new(epoch_start: Offset, isr: IsrState) -> Self {
        Self { epoch_start, isr, waiting: DelayedProduces::new() }
    }
}

impl Replica {
    // ---- 1. Produce ----

    /// Validates and appends a producer's batch (rules A1 to A5). `acks` determines when the
    /// response is sent, never what is written.
    pub(super) fn on_produce(
        &mut self,
        now_ms: i64,
        produce: Produce,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let Produce { request, acks, records, timeout_ms } = produce;
        if let Some(error) = self.check_produce(&produce) {
            effects.push(produce_error(request, error));
            return;
        }

        let Some(partition) = &self.registration else { return };
        let epoch = partition.leader_epoch;
        let base = self.log.append(request, records, epoch, effects);
        // While a reassignment waits to drop another replica, every append is flushed (rule J11).
        self.flush_if_relied_on(effects);
        let Role::Leader(leader) = &mut self.role else { return };
        match acks {
            0 => {}
            1 => effects.push(ReplicaEffect::AnswerProduce {
                request,
                error: ErrorCode::None,
                base_offset: Some(base),
            }),
            _ => {
                let deadline_ms = now_ms.saturating_add(timeout_ms.into());
                let required = self.log.leo;
                let delayed = DelayedProduce { base, required, epoch, deadline_ms };
                leader.waiting.insert(request, delayed);
            }
        }
        self.recompute_hw(now_ms);
    }

    /// Handles a retried batch (rule A8). Nothing is appended, but the response waits until the
    /// original batch is committed, because that batch may date from an earlier epoch and exist
    /// only on this broker.
    pub(super) fn on_retry(
        &mut self,
        now_ms: i64,
        retry: Produce,
        base: Offset,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        if let Some(error) = self.check_produce(&retry) {
            effects.push(produce_error(retry.request, error));
            return;
        }
        let required = Offset(base.0.saturating_add(retry.records.into()));
        if required > self.log.leo {
            effects.push(produce_error(retry.request, ErrorCode::InvalidRequest));
            return;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(partition) = &self.registration else { return };
        let epoch = partition.leader_epoch;
        let deadline_ms = now_ms.saturating_add(retry.timeout_ms.into());
        let delayed = DelayedProduce { base, required, epoch, deadline_ms };
        leader.waiting.insert(retry.request, delayed);
    }

    /// The error that a produce with these `acks` would get now, whatever its records.
    pub fn refusal(&self, acks: i16) -> Option<ErrorCode> {
        let request = RequestId(u64::MAX);
        self.check_produce(&Produce { request, acks, records: 1, timeout_ms: 0 })
    }

    /// The offset up to which a group coordinator must load this log before it serves committed
    /// offsets (rule N4). Returns `None` unless this replica leads and its high watermark has
    /// reached the LEO. Until then, a new leader could miss acknowledged offset commits.
    pub fn loadable(&self) -> Option<Offset> {
        let is_leader = self.leader().is_some();
        let is_all_committed = self.log.hw == self.log.leo;
        (is_leader && is_all_committed).then_some(self.log.hw)
    }

    /// The error that rejects a produce before anything is written, if any.
    fn check_produce(&self, produce: &Produce) -> Option<ErrorCode> {
        let Produce { request, acks, records, .. } = *produce;
        if !(-1..=1).contains(&acks) {
            return Some(ErrorCode::InvalidRequiredAcks);
        }
        let leader = match &self.role {
            Role::Leader(leader) => leader,
            Role::Failed => return Some(ErrorCode::KafkaStorageError),
            Role::Idle | Role::Follower => return Some(ErrorCode::NotLeaderOrFollower),
        };
        let partition = self.registration.as_ref()?;
        let min_isr = effective_min_isr(partition.min_isr, partition.replicas.len());
        if acks == -1 && leader.isr.under_min_isr(min_isr) {
            return Some(ErrorCode::NotEnoughReplicas);
        }
        if records == 0 || !self.log.has_room_for(records) {
            return Some(ErrorCode::InvalidRequest);
        }
        if leader.waiting.contains_key(&request) {
            return Some(ErrorCode::InvalidRequest);
        }
        None
    }

    // ---- 2. Fetch ----

    /// Serves a fetch from a follower or a consumer: validate, record the follower's progress,
    /// read. The response carries the high watermark as updated by this fetch. An error or a
    /// diverging epoch records no progress (rule F6).
    pub(super) fn on_fetch(
        &mut self,
        request: RequestId,
        fetch: FetchRequest,
        pass: FetchPass,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let (error, diverging) = match self.check_fetch(&fetch) {
            FetchCheck::Rejected(error) => {
                effects.push(fetch_error(request, error));
                return;
            }
            FetchCheck::OutOfRange => (ErrorCode::OffsetOutOfRange, None),
            FetchCheck::Diverging(epoch, end) => (ErrorCode::None, Some((epoch, end))),
            FetchCheck::Readable => (ErrorCode::None, None),
        };

        let is_readable = error == ErrorCode::None && diverging.is_none();
        if is_readable
            && let FetchPass::Arrival(now_ms) = pass
            && let Some(follower) = follower_in(&fetch)
        {
            if self.has_stale_broker_epoch(follower, &fetch) {
                effects.push(fetch_error(request, ErrorCode::NotLeaderOrFollower));
                return;
            }
            self.update_follower_progress(now_ms, follower, &fetch, effects);
        }

        let upto = match isolation_of(fetch.replica_id) {
            Isolation::LogEnd => self.log.leo,
            Isolation::HighWatermark => self.log.hw,
        };
        let has_records = is_readable && fetch.offset < upto;
        effects.push(ReplicaEffect::AnswerFetch {
            request,
            error,
            hw: Some(self.log.hw),
            log_start: Some(self.log.start),
            diverging,
            read: has_records.then_some(ReadRange { from: fetch.offset, upto }),
        });
    }

    /// Validates a fetch. The order of the checks matters (KAFKA-13837, KAFKA-14078).
    fn check_fetch(&self, fetch: &FetchRequest) -> FetchCheck {
        if let Some(error) = self.check_leading(fetch.current_epoch) {
            return FetchCheck::Rejected(error);
        }

        // The sender is outside the assignment, as far as this leader knows (rule F3). A
        // reassignment may have added it in metadata that has not arrived here yet (rule J8).
        if let Some(follower) = follower_in(fetch)
            && let Role::Leader(leader) = &self.role
            && !leader.isr.followers.contains_key(&follower)
        {
            let error = if fetch.current_epoch.is_some() {
                ErrorCode::UnknownLeaderEpoch
            } else {
                ErrorCode::NotLeaderOrFollower
            };
            return FetchCheck::Rejected(error);
        }

        let log = &self.log;

        // Rule F5: look up the leader's largest epoch not above the sender's last one, and its end.
        // An epoch above the leader's latest has no end.
        if let Some(last) = fetch.last_fetched_epoch {
            let Some((epoch, end)) = log.epochs.end_offset_for_peer(last, log.leo) else {
                return FetchCheck::OutOfRange;
            };

            // The logs diverge if the leader never had that epoch, or has fewer records of it.
            // Below the log start no divergence is reported, and the fetch is out of range.
            let is_in_log = fetch.offset >= log.start;
            let has_diverged = epoch < last || end < fetch.offset;
            if is_in_log && has_diverged {
                return FetchCheck::Diverging(epoch, end);
            }
        }
        if fetch.offset < log.start || fetch.offset > log.leo {
            return FetchCheck::OutOfRange;
        }
        FetchCheck::Readable
    }

    /// Returns an error unless this replica is the leader and the sender's epoch matches (rules F1,
    /// F2, D6).
    fn check_leading(&self, current_epoch: Option<Epoch>) -> Option<ErrorCode> {
        if self.role == Role::Failed {
            return Some(ErrorCode::KafkaStorageError);
        }
        let local = self.registration.as_ref().map(|partition| partition.leader_epoch);
        if let Some(error) = check_epoch(current_epoch, local) {
            return Some(error);
        }
        match self.role {
            Role::Leader(_) => None,
            _ => Some(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Whether the fetch comes from an earlier incarnation of the follower (rule U1).
    fn has_stale_broker_epoch(&self, follower: BrokerId, fetch: &FetchRequest) -> bool {
        let Some(sender_epoch) = fetch.broker_epoch else { return false };
        let Some(broker) = self.brokers.get(&follower) else { return false };
        sender_epoch < broker.epoch
    }

    /// Records the follower's progress, proposes it for the ISR if [`IsrState::expand_isr`] admits
    /// it, and recomputes the high watermark (rules U2 to U4).
    fn update_follower_progress(
        &mut self,
        now_ms: i64,
        follower: BrokerId,
        fetch: &FetchRequest,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let observation = Observation {
            offset: fetch.offset,
            broker_epoch: fetch.broker_epoch,
            leader_leo: self.log.leo,
            now_ms,
        };
        let change = leader.isr.observe(follower, observation);
        let floor = JoinFloor { hw: self.log.hw, epoch_start: leader.epoch_start };
        // The follower may join the ISR only once it has deleted its records below the leader's log
        // start. The leader cannot check those records for divergence (gap X7).
        if fetch.log_start >= self.log.start
            && let Some(isr) = leader.isr.expand_isr(follower, &self.brokers, floor)
        {
            self.propose(&isr, effects);
        }
        if change == LeoChange::Changed {
            self.recompute_hw(now_ms);
        }
    }

    // ---- 3. ISR changes ----

    /// Proposes to remove lagging followers from the ISR (rule S1), and recomputes the high
    /// watermark. The high watermark may have been waiting for a follower that was about to join
    /// the ISR and now lags (gaps X4, X5).
    pub(super) fn on_check_lag(&mut self, now_ms: i64, effects: &mut Vec<ReplicaEffect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.isr.drop_future_timestamps(now_ms);
        if let Some(isr) = leader.isr.shrink_isr(self.log.leo, now_ms, self.config.lag_max_ms) {
            self.propose(&isr, effects);
        }
        self.recompute_hw(now_ms);
    }

    /// Sends AlterPartition with `new_isr` and its members' broker epochs (rules E2, S2, P1). Does
    /// nothing while an earlier request is in flight, even an obsolete one (rule S3).
    fn propose(&mut self, new_isr: &BTreeSet<BrokerId>, effects: &mut Vec<ReplicaEffect>) {
        if self.in_flight.is_some() {
            return;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(partition) = &self.registration else { return };
        let proposal = AlterPartitionRequest {
            broker: self.id,
            broker_epoch: self.config.broker_epoch,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: leader.isr.with_epochs(new_isr, self.config.broker_epoch),
        };
        leader.isr.membership = Membership::Pending {
            isr: leader.isr.membership.committed().clone(),
            proposal: proposal.clone(),
            outcome: Outcome::Open,
        };
        self.send_proposal(proposal, effects);
    }

    fn send_proposal(&mut self, proposal: AlterPartitionRequest, effects: &mut Vec<ReplicaEffect>) {
        self.in_flight = Some(proposal.clone());
        effects.push(ReplicaEffect::SendAlterPartition { proposal });
    }

    /// Commits the pending change, reverts it, or leaves it pending (rules R0 to R4).
    pub(super) fn on_alter_partition_response(
        &mut self,
        now_ms: i64,
        request: &AlterPartitionRequest,
        response: AlterPartitionResponse,
    ) {
        if self.in_flight.as_ref() == Some(request) {
            self.in_flight = None;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(partition) = &mut self.registration else { return };
        let Membership::Pending { isr, proposal, outcome } = &mut leader.isr.membership else {
            return;
        };
        // Rule R0: this is the response to an earlier proposal, which metadata has cleared since.
        if proposal != request {
            return;
        }

        // The ISR that is now known to be committed. An arm that returns leaves the proposal
        // pending, so that the high watermark still waits for the members of both ISRs.
        let committed = match response {
            AlterPartitionResponse::Accepted { leader: _, leader_epoch, partition_epoch, isr } => {
                let is_current = leader_epoch == partition.leader_epoch
                    && partition_epoch >= partition.partition_epoch;
                let is_assigned = isr.iter().all(|member| partition.replicas.contains(member));

                // Such a state does not fit this leader, for example after a reassignment that has
                // removed it (rule J7). Only metadata can say what holds now.
                if !is_current || !is_assigned || !isr.contains(&self.id) {
                    *outcome = Outcome::Unknown;
                    return;
                }
                partition.partition_epoch = partition_epoch;
                isr
            }
            // Rule R2: the proposal was not applied and never will be, so the old ISR stands.
            AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica) => std::mem::take(isr),
            AlterPartitionResponse::Refused(error) if is_ambiguous(error) => {
                *outcome = Outcome::Unknown;
                return;
            }
            // Rule R4: a timer sends the proposal again.
            AlterPartitionResponse::Refused(_) | AlterPartitionResponse::Lost => return,
        };
        leader.isr.membership = Membership::Committed { isr: committed };
        self.recompute_hw(now_ms);
    }

    /// Resends a proposal that was lost or failed with a retriable error (rule R4). This runs on a
    /// timer to avoid a busy loop. The request is resent unchanged, because the controller may
    /// still apply the first attempt.
    pub(super) fn resend_proposal(&mut self, effects: &mut Vec<ReplicaEffect>) {
        if self.in_flight.is_some() {
            return;
        }
        let Role::Leader(leader) = &self.role else { return };
        if let Membership::Pending { proposal, outcome: Outcome::Open, .. } = &leader.isr.membership
        {
            self.send_proposal(proposal.clone(), effects);
        }
    }

    // ---- 4. High watermark ----

    /// Advances the high watermark if possible; it never decreases (rule H3).
    ///
    /// Runs after an append, a change of a follower's LEO, a new leader epoch and an accepted ISR
    /// change (rule H5). It also runs after a rejected ISR change (gap X4), after a broker's state
    /// changes (gap X5) and at each lag check. Without these extra runs, the last record could stay
    /// uncommitted forever.
    pub(super) fn recompute_hw(&mut self, now_ms: i64) {
        let Role::Leader(leader) = &self.role else { return };
        let Some(partition) = &self.registration else { return };
        let leo = self.log.leo;
        let counted = leader.isr.counted_for_hw(&self.brokers, leo, now_ms, self.config.lag_max_ms);
        let followers = leader.isr.followers.iter();
        let follower_leos = followers.map(|(&id, progress)| (id, progress.leo)).collect();
        let committed = leader.isr.membership.committed().len();
        let min_isr = effective_min_isr(partition.min_isr, partition.replicas.len());
        if let Some(hw) = advance_hw(leo, &follower_leos, &counted, committed, min_isr) {
            self.log.hw = self.log.hw.max(hw);
        }
    }

    // ---- 5. Delayed produces ----

    /// Responds to each delayed produce that the high watermark has reached (rules V2, V3).
    pub(super) fn complete_produces(&mut self, effects: &mut Vec<ReplicaEffect>) {
        let Some(gate) = self.gate() else { return };
        let Role::Leader(leader) = &mut self.role else { return };
        leader.waiting.retain(|&request, delayed| {
            let (error, base_offset) = match gate.verdict(delayed.required) {
                Verdict::NotYet => return true,
                Verdict::Committed => (ErrorCode::None, Some(delayed.base)),
                Verdict::NotEnoughReplicasAfterAppend => {
                    (ErrorCode::NotEnoughReplicasAfterAppend, None)
                }
            };
            effects.push(ReplicaEffect::AnswerProduce { request, error, base_offset });
            false
        });
    }

    /// Times out the delayed produces that are past their deadline and cannot complete yet
    /// (rule V4).
    pub(super) fn expire_produces(&mut self, now_ms: i64, effects: &mut Vec<ReplicaEffect>) {
        let Some(gate) = self.gate() else { return };
        let Role::Leader(leader) = &mut self.role else { return };
        leader.waiting.retain(|&request, delayed| {
            let is_undecided = gate.verdict(delayed.required) == Verdict::NotYet;
            let has_expired = is_undecided && delayed.deadline_ms <= now_ms;
            if has_expired {
                effects.push(produce_error(request, ErrorCode::RequestTimedOut));
            }
            !has_expired
        });
    }

    /// Fails all delayed produces when the leader epoch ends (rule V1, bug B70). They must not be
    /// acknowledged later, even if the high watermark reaches their offsets.
    pub(super) fn fail_produces(&mut self, error: ErrorCode, effects: &mut Vec<ReplicaEffect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let requests = std::mem::take(&mut leader.waiting).into_keys();
        effects.extend(requests.map(|request| produce_error(request, error)));
    }

    /// The state that decides whether delayed produces complete, or `None` unless this replica
    /// leads.
    fn gate(&self) -> Option<IsrGate> {
        let Role::Leader(leader) = &self.role else { return None };
        let Some(partition) = &self.registration else { return None };
        Some(IsrGate {
            hw: self.log.hw,
            maximal_isr: leader.isr.membership.maximal().len(),
            min_isr: effective_min_isr(partition.min_isr, partition.replicas.len()),
        })
    }

    // ---- Offset lookups ----

    /// Serves OffsetForLeaderEpoch. The request is fenced by leader epoch, like a fetch.
    pub(super) fn on_end_offset(
        &self,
        request: RequestId,
        current_epoch: Option<Epoch>,
        epoch: Epoch,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        if let Some(error) = self.check_leading(current_epoch) {
            effects.push(ReplicaEffect::AnswerEndOffset { request, error, end: None });
            return;
        }
        let end = self.log.epochs.end_offset_for_peer(epoch, self.log.leo);
        effects.push(ReplicaEffect::AnswerEndOffset { request, error: ErrorCode::None, end });
    }

    /// Serves ListOffsets, which is fenced like a fetch. A new leader does not know its
    /// predecessor's high watermark, so it withholds the latest offset until its own high watermark
    /// reaches the epoch start. Consumers thus never see that offset decrease (rule N2, KIP-207).
    pub(super) fn on_list_offset(
        &self,
        request: RequestId,
        current_epoch: Option<Epoch>,
        spec: OffsetSpec,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        if let Some(error) = self.check_leading(current_epoch) {
            effects.push(list_offset_error(request, error));
            return;
        }
        let Role::Leader(leader) = &self.role else { return };
        let Some(partition) = &self.registration else { return };
        let log = &self.log;
        if spec == OffsetSpec::Latest && log.hw < leader.epoch_start {
            effects.push(list_offset_error(request, ErrorCode::OffsetNotAvailable));
            return;
        }
        let (offset, epoch) = match spec {
            OffsetSpec::Latest => (log.hw, Some(partition.leader_epoch)),
            OffsetSpec::Earliest => (log.start, log.epochs.epoch_for_offset(log.start)),
        };
        effects.push(ReplicaEffect::AnswerListOffset {
            request,
            error: ErrorCode::None,
            offset: Some(offset),
            epoch,
        });
    }
}

// ---- Types and pure functions for the sections above ----

#[derive(Clone, Copy, Debug)]
pub(super) struct Produce {
    pub request: RequestId,
    pub acks: i16,
    pub records: u32,
    pub timeout_ms: i32,
}

fn produce_error(request: RequestId, error: ErrorCode) -> ReplicaEffect {
    ReplicaEffect::AnswerProduce { request, error, base_offset: None }
}

/// Whether a fetch is being evaluated for the first time. Only then does it count as follower
/// progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchPass {
    /// The fetch has just arrived. The value is the current time in milliseconds.
    Arrival(i64),
    /// A delayed fetch is evaluated again (rule F8).
    Retry,
}

/// The result of validating a fetch.
enum FetchCheck {
    /// Wrong broker, wrong epoch, or a failed log (rules F1 to F3, D6).
    Rejected(ErrorCode),
    /// The fetch is outside the log (rules F5, F7), so it acknowledges nothing (bug B52).
    OutOfRange,
    /// The logs diverge (rule F5). The fields are the leader's closest epoch and its end offset.
    Diverging(Epoch, Offset),
    Readable,
}

/// Fences a request by leader epoch, and returns `None` if the request passes (rule F1). A broker
/// without metadata treats every epoch as newer than its own.
pub fn check_epoch(request: Option<Epoch>, local: Option<Epoch>) -> Option<ErrorCode> {
    let request = request?;
    let local = local.unwrap_or(Epoch(-1));
    match request.cmp(&local) {
        Ordering::Less => Some(ErrorCode::FencedLeaderEpoch),
        Ordering::Equal => None,
        Ordering::Greater => Some(ErrorCode::UnknownLeaderEpoch),
    }
}

/// How far a reader may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Isolation {
    /// Up to the LEO: a follower also copies uncommitted records.
    LogEnd,
    /// Up to the high watermark: a consumer sees committed records only (rule N1).
    HighWatermark,
}

/// A fetch with a replica id comes from a follower, one without from a consumer (rule F7). The read
/// path makes no other distinction.
pub fn isolation_of(replica_id: Option<BrokerId>) -> Isolation {
    if replica_id.is_some() { Isolation::LogEnd } else { Isolation::HighWatermark }
}

/// The follower that sent the fetch, or `None` for a consumer, including the debugging consumer.
fn follower_in(fetch: &FetchRequest) -> Option<BrokerId> {
    fetch.replica_id.filter(|id| *id != BrokerId::DEBUGGER)
}

fn fetch_error(request: RequestId, error: ErrorCode) -> ReplicaEffect {
    ReplicaEffect::AnswerFetch {
        request,
        error,
        hw: None,
        log_start: None,
        diverging: None,
        read: None,
    }
}

fn list_offset_error(request: RequestId, error: ErrorCode) -> ReplicaEffect {
    ReplicaEffect::AnswerListOffset { request, error, offset: None, epoch: None }
}

/// Whether an earlier attempt of the AlterPartition request may have been applied despite this
/// error. If so, the maximal ISR is kept until a metadata update shows the outcome (rule R3).
fn is_ambiguous(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected
    )
}

/// The candidate high watermark: the smallest LEO of the leader and the `counted` followers.
///
/// * Rule H1: `None` while the committed ISR is under the effective minimum.
/// * Rule H4: `None` while the LEO of a counted follower is unknown.
///
/// The result may be below the current high watermark; the caller keeps the larger.
pub fn advance_hw(
    leader_leo: Offset,
    follower_leos: &BTreeMap<BrokerId, Option<Offset>>,
    counted: &BTreeSet<BrokerId>,
    committed_isr: usize,
    min_isr: u32,
) -> Option<Offset> {
    if committed_isr < min_isr as usize {
        return None;
    }
    let mut hw = leader_leo;
    for follower in counted {
        let leo = follower_leos.get(follower).copied().flatten()?;
        hw = hw.min(leo);
    }
    Some(hw)
}

/// Delayed produces by request.
pub type DelayedProduces = BTreeMap<RequestId, DelayedProduce>;

/// An acks=all produce that waits for the high watermark (rules V1 to V4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DelayedProduce {
    /// The offset of the batch's first record.
    pub base: Offset,
    /// The high watermark that the produce waits for: the offset after its last record (rule A5).
    pub required: Offset,
    /// The leader epoch in which the produce arrived. It must not be acknowledged in any other
    /// (bug B70).
    pub epoch: Epoch,
    /// When the produce fails with REQUEST_TIMED_OUT (rule V4).
    pub deadline_ms: i64,
}

/// Whether a delayed produce can complete, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// The high watermark has not reached the required offset (rule V2).
    NotYet,
    /// The records are committed (rule V3).
    Committed,
    /// The high watermark has reached the required offset, but the ISR has since shrunk below min
    /// ISR (rule V3).
    NotEnoughReplicasAfterAppend,
}

/// The leader state that decides whether a delayed produce completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsrGate {
    /// The leader's high watermark.
    pub hw: Offset,
    /// Size of the maximal ISR.
    pub maximal_isr: usize,
    /// See [`effective_min_isr`].
    pub min_isr: u32,
}

impl IsrGate {
    /// The verdict on a produce that needs the high watermark at `required` (rules V2, V3).
    pub fn verdict(self, required: Offset) -> Verdict {
        if self.hw < required {
            Verdict::NotYet
        } else if self.maximal_isr < self.min_isr as usize {
            Verdict::NotEnoughReplicasAfterAppend
        } else {
            Verdict::Committed
        }
    }
}
