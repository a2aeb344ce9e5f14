//! A follower's decisions: what it fetches, what it appends, where it truncates.

use klog_trace::{EpochStart, Record};

use super::leader::epoch_end;

/// The outcome of a follower's previous fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastResponse {
    /// The follower is new, lost its connection, or got an error.
    None,
    /// The follower received records, or truncated its log.
    Changed,
    /// The follower received a response without records.
    Empty,
}

/// How a follower handles a response with a diverging epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DivergenceAction {
    /// Truncate immediately, and ignore the response's high watermark.
    CutAtOnce,
    /// Set the high watermark to this offset and truncate in a later step, so a read can come in
    /// between.
    CutLater(u8),
}

/// Rule D1: the checkpoint is only a hint, and may be past the recovered log end.
pub fn hw_at_restart(checkpoint: u8, leo: u8) -> u8 {
    checkpoint.min(leo)
}

/// Rule D8: the offsets above the log end will be written again. A checkpoint that still covered
/// them would make the next restart treat uncommitted records as committed.
pub fn lowers_checkpoint() -> bool {
    true
}

/// Rule M2 (KAFKA-7164): the fetcher restarts in a newer epoch even if the leader is the same,
/// because that leader's log may have changed in between.
pub fn restarts_fetcher() -> bool {
    true
}

/// Rule F5 (KIP-595): a new follower fetches without truncating first, because the fetch response
/// reports any divergence.
pub fn truncates_before_fetch() -> bool {
    false
}

/// Rule M4: a new follower does not truncate until a fetch response reports divergence.
pub fn truncation_on_following(leo: u8, _hw: u8) -> u8 {
    leo
}

/// Rule Q1 (KIP-595), rule Q5 (KAFKA-15510): a fetch carries the latest cached epoch, whatever the
/// last response was.
pub fn last_epoch(cache: &[EpochStart], _: LastResponse) -> Option<u8> {
    cache.last().map(|entry| entry.epoch)
}

/// Rule Q2 (KAFKA-18991): the response must match both the current leader epoch and the LEO.
pub fn response_is_current(of: EpochStart, mine: EpochStart) -> bool {
    of == mine
}

/// Rule Q3 (KAFKA-14704): the leader's high watermark does not apply to a diverged log.
pub fn on_diverging(_own: u8, _leader_hw: u8, _leo: u8) -> DivergenceAction {
    DivergenceAction::CutAtOnce
}

/// Rules T3 to T5: a follower truncates to where the diverging epoch ends, in its own log or in the
/// leader's, whichever is lower. A follower that lacks this epoch truncates to the end of its next
/// lower epoch, and then needs another round.
pub fn truncation_on_diverging(cache: &[EpochStart], leo: u8, leader: EpochStart) -> u8 {
    match epoch_end(cache, leo, leader.epoch) {
        Some(own) if own.epoch == leader.epoch => own.offset.min(leader.offset).min(leo),
        Some(own) => own.offset.min(leo),
        None => leader.offset.min(leo),
    }
}

/// Rule T6: truncated records never come back, even after a crash.
pub fn truncation_is_durable() -> bool {
    true
}

/// Rules D2, T6: a flush does not cover offsets that were truncated and rewritten after it began.
pub fn flushed(_upto: u8, intact: u8) -> u8 {
    intact
}

/// Rule T6 (KAFKA-10706): a truncation drops the epoch cache entries at or past its offset, even if
/// it removes no record.
pub fn truncate_cache(mut cache: Vec<EpochStart>, to: u8, _leo: u8) -> Vec<EpochStart> {
    cache.retain(|entry| entry.offset < to);
    cache
}

/// Rule Q4b (KAFKA-18723): a follower stops appending at the first record from an epoch newer than
/// the request's.
pub fn records_to_append(records: &[Record], epoch: u8) -> usize {
    records.iter().take_while(|record| record.epoch <= epoch).count()
}

/// Rule Q4c (departs from Kafka): a response only raises the high watermark, and never past the
/// LEO.
pub fn follower_hw(own: u8, leader_hw: u8, leo: u8) -> u8 {
    own.max(leader_hw.min(leo))
}

/// Rule Q6: a follower retries a fenced fetch. The retries are harmless, and stop when the follower
/// learns the new leader epoch.
pub fn fetches_when_fenced() -> bool {
    true
}

/// Rule OOR, bug B28: after OFFSET_OUT_OF_RANGE, a follower discards its log only if that log ends
/// before the leader's log start. Otherwise it fetches again, and relies on the leader epochs to
/// find where the logs diverge.
pub fn full_truncation_offset(leo: u8, leader_start: u8) -> Option<u8> {
    (leo < leader_start).then_some(leader_start)
}

/// Rules T9, T10: a follower drops a log that its leader cannot compare with its own. Kafka's
/// follower keeps it, and with it the producer state of records that were never committed (gap X7).
pub(crate) fn drops_uncomparable_log() -> bool {
    true
}

/// Rule T9: whether a follower must discard its log and continue at the leader's log start.
///
/// If the follower's last epoch ends exactly at that offset, the leader has no records to compare
/// with the follower's. The follower then keeps its log only if its high watermark is at that
/// offset too. A lower high watermark means that some of its records may have diverged. A higher
/// one means that committed records have diverged.
pub(crate) fn doubts(end: u8, leader_start: u8, hw: u8) -> bool {
    end == leader_start && hw != leader_start
}
