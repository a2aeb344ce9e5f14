//! A leader's decisions on produces, on fetches, and at the start of a leader epoch.

use klog_trace::EpochStart;
use klog_trace::action::Acks;
use klog_trace::view::{DelayedProduce, FollowerState, Session};

use super::{
    FENCED_LEADER_EPOCH, NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    OFFSET_OUT_OF_RANGE, UNKNOWN_LEADER_EPOCH,
};
use crate::producers::IN_FLIGHT;

/// How a leader handles an incoming acks=all produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The record is appended.
    Append,
    /// The produce is rejected with this error, and nothing is written.
    Refuse(i16),
    /// The record is appended, and the produce is then rejected with this error.
    AppendAndRefuse(i16),
}

/// The result of validating a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchCheck {
    /// The fetch is served.
    Good,
    /// The logs diverge: the diverging epoch and its end offset at the leader.
    Diverging(EpochStart),
    /// The offset is not in the log.
    OutOfRange,
    /// The fetch is rejected with another error, without reading records.
    Refused(i16),
}

/// The leader's log, as input of [`super::Rules::diverging()`].
#[derive(Clone, Copy)]
pub struct LeaderLog<'a> {
    /// The leader epoch cache, oldest entry first.
    pub cache: &'a [EpochStart],
    /// The offset of the next record.
    pub leo: u8,
    /// The protocol's [`super::Rules::epoch_end()`].
    pub epoch_end: &'a EpochEnd,
}

/// A function that looks up the end of an epoch, as [`epoch_end`] does.
pub type EpochEnd = dyn Fn(&[EpochStart], u8, u8) -> Option<EpochStart>;

impl<'a> LeaderLog<'a> {
    /// Describes a log by its epoch cache and its end, and says how an epoch is looked up.
    pub fn new(cache: &'a [EpochStart], leo: u8, epoch_end: &'a EpochEnd) -> Self {
        Self { cache, leo, epoch_end }
    }
}

/// Rule A3: with a committed ISR below the min ISR, acks=all is rejected before the append.
pub fn admits(isr: usize, min_isr: u8) -> Admission {
    if isr < usize::from(min_isr) {
        Admission::Refuse(NOT_ENOUGH_REPLICAS)
    } else {
        Admission::Append
    }
}

/// Rule A5: acks=all waits until the record is committed.
pub fn waits(acks: Acks) -> bool {
    acks == Acks::All
}

/// Rules V1, V2 (KAFKA-20634): a delayed produce completes once its record is below the high
/// watermark, and only in the leader epoch that appended it.
pub fn can_complete(waiting: DelayedProduce, leads: Option<u8>, hw: u8) -> bool {
    leads == Some(waiting.epoch) && waiting.offset < hw
}

/// Rule V3: success needs a maximal ISR of at least the min ISR.
pub fn completion_error(maximal: usize, min_isr: u8) -> i16 {
    if maximal >= usize::from(min_isr) { 0 } else { NOT_ENOUGH_REPLICAS_AFTER_APPEND }
}

/// Rule V1 (KAFKA-20634): a delayed produce does not outlive its leader epoch.
pub fn fails_with_leader_epoch(_: DelayedProduce) -> bool {
    true
}

/// Rule N1: consumers read committed records only.
pub fn readable(hw: u8, _leo: u8) -> u8 {
    hw
}

/// Rule N2 (KIP-207): a leader reports no end offset until its high watermark reaches the start of
/// its epoch. Before that, the previous leader may have reported a higher one.
pub fn reported_end_offset(hw: u8, epoch_start: u8) -> Option<u8> {
    (hw >= epoch_start).then_some(hw)
}

/// Rule F1 (KIP-320): a request's leader epoch must equal the receiver's. A receiver that has no
/// epoch yet responds with UNKNOWN_LEADER_EPOCH.
pub fn fence(requested: u8, mine: Option<u8>) -> Option<i16> {
    match Some(requested).cmp(&mine) {
        std::cmp::Ordering::Less => Some(FENCED_LEADER_EPOCH),
        std::cmp::Ordering::Equal => None,
        std::cmp::Ordering::Greater => Some(UNKNOWN_LEADER_EPOCH),
    }
}

/// Rule F5 (KIP-595): the logs diverge if the leader does not know the follower's newest epoch, or
/// if that epoch ends before the follower's log does. An epoch from the future is out of range.
pub fn diverging(
    leader: LeaderLog<'_>,
    offset: u8,
    last_epoch: u8,
) -> Result<Option<EpochStart>, i16> {
    let end = (leader.epoch_end)(leader.cache, leader.leo, last_epoch);
    let end = end.ok_or(OFFSET_OUT_OF_RANGE)?;
    Ok((end.epoch < last_epoch || end.offset < offset).then_some(end))
}

/// Looks up the end offset of an epoch. The latest epoch ends at the LEO, and a newer one is
/// unknown. An older epoch ends where the next cached epoch starts. The result names the largest
/// cached epoch up to the requested one (KIP-279), or the requested epoch if there is none
/// (KAFKA-7415).
pub fn epoch_end(cache: &[EpochStart], leo: u8, requested: u8) -> Option<EpochStart> {
    let latest = cache.last()?.epoch;
    if requested >= latest {
        return (requested == latest).then_some(EpochStart { epoch: requested, offset: leo });
    }
    let next = cache.iter().position(|entry| entry.epoch > requested)?;
    let epoch = if next == 0 { requested } else { cache[next - 1].epoch };
    Some(EpochStart { epoch, offset: cache[next].offset })
}

/// Rule U1 (KIP-903): a fetch from an earlier incarnation must not count for the current one.
pub fn is_stale_broker_epoch(fetched: u8, known: u8) -> bool {
    fetched < known
}

/// Rule U1: the broker epoch of a fetch is always checked, even for a fenced broker.
pub fn checks_broker_epoch(_: Session) -> bool {
    true
}

/// Rule F4 (departs from Kafka): the leader records the follower's LEO before it responds, so the
/// high watermark in the response reflects this fetch.
pub fn responds_with_new_hw() -> bool {
    true
}

/// Rule F6 (KAFKA-13141, KAFKA-8400): the fetch offset counts as the follower's LEO only if the
/// fetch is valid.
pub fn counts_as_progress(checked: FetchCheck) -> bool {
    checked == FetchCheck::Good
}

/// Rule F6 (KAFKA-8400): a failed fetch changes nothing.
pub fn after_failed_fetch(known: Option<u8>) -> Option<u8> {
    known
}

/// Rule F11 (KAFKA-18723): a response carries the records as they were read, because the log may be
/// truncated and rewritten before the response is sent.
pub fn sends_what_was_read() -> bool {
    true
}

/// Rule G5 (KAFKA-5634): only committed records may be deleted.
pub fn may_delete(to: u8, hw: u8) -> bool {
    to <= hw
}

/// Rule U2: a follower is caught up if its fetch offset has reached the leader's LEO, either the
/// current one or the one at its previous fetch. So a follower that is always one round behind
/// stays in sync (KAFKA-4485).
pub fn shows_caught_up(offset: u8, leo: u8, previous: Option<u8>) -> bool {
    offset >= leo || previous.is_some_and(|then| offset >= then)
}

/// Rule L3 (KAFKA-7415), rule G2: a new epoch starts at the LEO, and is cached before its first
/// record. Conflicting entries are dropped.
pub fn begin_epoch(mut cache: Vec<EpochStart>, epoch: u8, leo: u8) -> Vec<EpochStart> {
    crate::broker::assign(&mut cache, epoch, leo);
    cache
}

/// Rule L3, gap X1 (departs from Kafka): a leader forgets its followers' LEOs in each new epoch,
/// because a follower may have truncated what it acknowledged in an older epoch.
pub fn progress_at_start(before: FollowerState, _is_member: bool) -> FollowerState {
    FollowerState { leo: None, broker_epoch: None, ..before }
}

/// Rules L3, V1: a re-elected leader resets its state, because another broker may have led in
/// between.
pub fn resets_on_re_election() -> bool {
    true
}

/// Rule L5: a new leader keeps its high watermark unchanged.
pub fn hw_at_start(hw: u8, _leo: u8) -> u8 {
    hw
}

/// Rule N4: a group coordinator loads its log only when all of it is committed. An offset commit
/// above the high watermark may have been acknowledged by the previous coordinator, or may still be
/// lost.
pub fn loaded_offset(hw: u8, leo: u8) -> Option<u8> {
    (hw == leo).then_some(leo)
}

/// Rule A8: a retry repeats one of the last five batches, since a producer has at most five in
/// flight.
pub fn is_retry(sequence: u8, next: u8) -> bool {
    sequence < next && next - sequence <= IN_FLIGHT
}

/// Rule A8: the response to a retry waits until the first copy of the batch is committed.
pub fn retry_waits() -> bool {
    true
}

/// Rule A9: a new batch is appended only if it has the next sequence.
pub fn in_sequence(sequence: u8, next: u8) -> bool {
    sequence == next
}
