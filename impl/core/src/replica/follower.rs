//! The follower: send a fetch, then truncate or append according to the response, and repeat.
//!
//! The leader's side of a fetch is `on_fetch` in [`leader`](super::leader).

use super::io::{BatchShape, FetchRequest, FetchResponse, ReplicaEffect};
use super::log_state::{EpochCache, MAX_OFFSET};
use super::{Replica, Role};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};

impl Replica {
    /// Fetches from the LEO, if there is a leader (rule Q1). The last epoch in the log lets the
    /// leader detect divergence.
    pub(super) fn send_fetch(&self, effects: &mut Vec<ReplicaEffect>) {
        let Some(partition) = &self.registration else { return };
        let Some(to) = partition.leader else { return };
        let fetch = FetchRequest {
            replica_id: Some(self.id),
            broker_epoch: Some(self.config.broker_epoch),
            current_epoch: Some(partition.leader_epoch),
            offset: self.log.leo,
            last_fetched_epoch: self.log.epochs.latest(),
            log_start: self.log.start,
            max_bytes: self.config.fetch_max_bytes,
        };
        effects.push(ReplicaEffect::SendFetch { to, fetch });
    }

    /// Applies a fetch response and sends the next fetch (rules Q2 to Q6). A response that the
    /// follower objects to changes nothing (rules W1, W2).
    pub(super) fn on_fetch_response(
        &mut self,
        from: BrokerId,
        request: &FetchRequest,
        response: FetchResponse,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let Some(epoch) = self.epoch_if_current(from, request) else { return };

        // The follower objects if the response would cost it a committed record, or has a log start
        // that no deletion explains. The controller learns of that, and deposes the leader.
        self.objection = self.grounds_against(&response).map(|grounds| (epoch, grounds));
        match (response.error, response.diverging) {
            _ if self.objection.is_some() => {}
            (ErrorCode::None, Some(diverging)) if self.cannot_confirm_log_start(diverging) => {
                self.log.truncate_fully(Offset(0), effects);
            }
            (ErrorCode::None, Some((_, end))) if self.is_unsure_of(end, response.log_start) => {
                self.log.truncate_fully(end, effects);
            }
            (ErrorCode::None, Some(diverging)) => self.reconcile(diverging, effects),
            (ErrorCode::None, None) => self.replicate(epoch, response, effects),
            (ErrorCode::OffsetOutOfRange, _) => self.on_out_of_range(response.log_start, effects),
            _ => {}
        }
        self.send_fetch(effects);
    }

    /// Retries a fetch whose request or response was lost, unless the fetch is stale.
    pub(super) fn on_fetch_lost(
        &self,
        from: BrokerId,
        request: &FetchRequest,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        if self.epoch_if_current(from, request).is_some() {
            self.send_fetch(effects);
        }
    }

    /// Returns the current leader epoch, or `None` if the fetch is stale (rule Q2). A fetch is
    /// stale if it was sent to another leader, in another epoch or from another LEO (KAFKA-18991,
    /// bug B07).
    fn epoch_if_current(&self, from: BrokerId, request: &FetchRequest) -> Option<Epoch> {
        let partition = self.registration.as_ref()?;
        let is_current = self.role == Role::Follower
            && partition.leader == Some(from)
            && request.current_epoch == Some(partition.leader_epoch)
            && request.offset == self.log.leo;
        is_current.then_some(partition.leader_epoch)
    }

    /// Whether the log start is in doubt, and the truncation would leave no record that could
    /// confirm it (rule T11).
    fn cannot_confirm_log_start(&self, diverging: (Epoch, Offset)) -> bool {
        self.doubts_log_start
            && truncation_offset(diverging, &self.log.epochs, self.log.leo) <= self.log.start
    }

    /// Whether the logs may still diverge after a truncation to `end` (rule T9). This can happen if
    /// `end` is the leader's log start, because the leader cannot compare records that it has
    /// deleted. The logs are then known to agree only if `end` is the follower's high watermark.
    fn is_unsure_of(&self, end: Offset, leader_start: Option<Offset>) -> bool {
        let is_in_log = self.log.start < end && end <= self.log.leo;
        is_in_log && leader_start == Some(end) && end != self.log.hw
    }

    /// Truncates to where the logs diverge (rule Q3). The response's high watermark is ignored,
    /// because it covers records that this log does not have (KAFKA-14704).
    fn reconcile(&mut self, diverging: (Epoch, Offset), effects: &mut Vec<ReplicaEffect>) {
        let to = truncation_offset(diverging, &self.log.epochs, self.log.leo);
        // Do not move an empty log below its log start, because everything below that offset is
        // committed (rule T10). Only the cached epoch can diverge, so just clear the cache.
        if self.log.is_empty() && to < self.log.start {
            self.log.truncate_fully(self.log.start, effects);
            return;
        }
        self.log.truncate(to, effects);
    }

    /// Handles OFFSET_OUT_OF_RANGE. If the follower's log is empty or ends before the leader's log
    /// start, the follower starts over at that offset (rule T10). Otherwise the fetch is retried,
    /// and the leader's epoch check finds the divergence (bug B28).
    fn on_out_of_range(&mut self, leader_start: Option<Offset>, effects: &mut Vec<ReplicaEffect>) {
        let Some(start) = leader_start else { return };
        if start.0 > MAX_OFFSET {
            return;
        }
        let ends_before_start = self.log.leo < start;
        let is_empty_above_start = self.log.is_empty() && start < self.log.leo;
        if ends_before_start || is_empty_above_start {
            self.log.truncate_fully(start, effects);
        }
    }

    /// Appends the batches, then updates the high watermark, and then the log start (rule Q4). The
    /// leader's high watermark is ignored if it is below the follower's.
    fn replicate(
        &mut self,
        epoch: Epoch,
        response: FetchResponse,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let FetchResponse { hw, log_start, batches, .. } = response;
        let Some(batches) = self.validate_batches(epoch, log_start, batches) else { return };

        // Two cases empty the log first. If the first batch straddles the LEO, the log starts over
        // at that batch (rule T12). And if the leader's log continues in a newer epoch exactly at
        // its log start, it could not check this log's records, which are then dropped (rule T9).
        let leo = self.log.leo;
        let next_epoch = batches.first().map_or(epoch, |batch| batch.epoch);
        let is_new_epoch = self.log.epochs.latest() < Some(next_epoch);
        if let Some(first) = batches.first()
            && first.base < leo
        {
            self.log.truncate_fully(first.base, effects);
        } else if is_new_epoch && self.is_unsure_of(leo, log_start) {
            self.log.discard(effects);
        }
        self.log.append_replicated(batches, effects);
        self.flush_if_relied_on(effects);
        self.doubts_log_start = false;
        let leader_hw = hw.map_or(self.log.start, |hw| hw.min(self.log.leo));
        self.log.hw = self.log.hw.max(leader_hw);
        if let Some(start) = log_start {
            self.log.advance_start(start.min(self.log.hw), effects);
        }
    }

    /// Returns the batches to append, or `None` if they are invalid (rules Q4a, Q4b, G1). Offsets
    /// must increase from the LEO, though compaction may leave gaps, and epochs must not decrease.
    /// Batches from an epoch above the follower's current one are dropped (KAFKA-18723). The
    /// follower fetches them again once it knows that epoch.
    ///
    /// As an exception, the first batch may straddle the LEO if the LEO is also the log start of
    /// the follower or of the leader (rule T12).
    fn validate_batches(
        &self,
        epoch: Epoch,
        leader_start: Option<Offset>,
        mut batches: Vec<BatchShape>,
    ) -> Option<Vec<BatchShape>> {
        if let Some(too_new) = batches.iter().position(|batch| batch.epoch > epoch) {
            batches.truncate(too_new);
        }
        let Some(first) = batches.first() else { return Some(batches) };

        let log = &self.log;
        let is_at_start = log.is_empty() || leader_start == Some(log.leo);
        let straddles_leo = first.base < log.leo && log.leo < first.next;
        let continues_offsets = first.base >= log.leo || (is_at_start && straddles_leo);
        let newest = log.epochs.latest().unwrap_or(Epoch(0));
        let continues_epochs = first.epoch >= newest;
        if !continues_offsets || !continues_epochs {
            return None;
        }

        let are_well_formed =
            batches.iter().all(|batch| batch.base < batch.next && batch.next.0 <= MAX_OFFSET);
        let are_ordered = batches.is_sorted_by(|earlier, later| {
            earlier.next <= later.base && earlier.epoch <= later.epoch
        });
        (are_well_formed && are_ordered).then_some(batches)
    }
}

/// The offset that a follower truncates to (rules T1 to T8), given the diverging epoch and its end
/// offset from the leader's response.
///
/// * Rule T3: if the follower has no end offset for that epoch, it uses the leader's end offset.
/// * Rule T4: if both have the epoch, it uses the smaller of the two end offsets.
/// * Rule T5: if the follower lacks the epoch, it uses the end of its own next smaller epoch,
///   because the leader's end offset refers to records that the follower never had. The next fetch
///   may diverge again at a lower offset.
///
/// The diverging epoch is never undefined (rules T1, T2), because every record in klog has an
/// epoch. A record with magic 0 or 1 belongs to the preceding epoch, or to epoch 0 if there is
/// none.
pub fn truncation_offset(
    diverging: (Epoch, Offset),
    own_epochs: &EpochCache,
    own_leo: Offset,
) -> Offset {
    let (epoch, end) = diverging;
    let offset = match own_epochs.end_offset_for_peer(epoch, own_leo) {
        None => end,
        Some((own_epoch, own_end)) if own_epoch == epoch => end.min(own_end),
        Some((_, own_end)) => own_end,
    };
    offset.min(own_leo)
}
