//! How a replica checks its leader (rules W1 to W3).
//!
//! A leader's disk may be wrong without the leader knowing it. A follower that sees signs of this
//! ignores the response, and objects. `broker.checks` is what the metadata says about the
//! legitimate reasons for missing records, which are deletions and unclean elections.

use klog_trace::checks::Grounds;
use klog_trace::{BrokerView, EpochStart};

use super::follower::{FetchResponse, divergence_offset};
use super::leo;
use crate::controller::checks::are_heard;
use crate::node::NodeActor;
use crate::rules::OFFSET_OUT_OF_RANGE;

/// Returns the grounds on which a follower ignores the response to its current fetch, if any.
pub(super) fn grounds_against(
    actor: &NodeActor,
    broker: &BrokerView,
    response: &FetchResponse<'_>,
) -> Option<Grounds> {
    // Nobody objects unless the controller can act on it, by comparing the replicas' logs.
    let checks = broker.checks.filter(|_| are_heard(actor))?;

    // Rule W2: the leader's log starts above this follower's, and above the offset below which the
    // controller has allowed deletions. So the leader has lost the front of its log. Only a
    // successful response (error 0) and an out-of-range one carry a log start.
    let has_log_start = [0, OFFSET_OUT_OF_RANGE].contains(&response.error);
    let is_unexplained = checks.deletable.is_some_and(|below| below < response.log_start);
    if has_log_start && is_unexplained && broker.log_start < response.log_start {
        return Some(Grounds::LogStart(response.log_start));
    }

    // Rule W1: the follower refuses a truncation that would remove its last committed record,
    // unless an unclean election came after that record. `defends_from` is the first leader epoch
    // whose records no such election can have given up. Each `?` means that the follower obeys: it
    // is not told to truncate, or has no committed record left, or defends none.
    let diverging = response.diverging.filter(|_| response.error == 0)?;
    let last_committed = broker.hw.checked_sub(1).filter(|last| *last >= broker.log_start)?;
    let epoch = broker.epochs.iter().rfind(|entry| entry.offset <= last_committed)?.epoch;
    let loses_committed = divergence_offset(actor, broker, diverging) <= last_committed;
    if loses_committed && checks.defends_from? <= epoch {
        return Some(Grounds::Committed(EpochStart { epoch, offset: broker.hw }));
    }
    None
}

/// Rule W3: whether a broker refuses to lead, because it has lost its whole log.
pub(super) fn refuses_to_lead(actor: &NodeActor, broker: &BrokerView) -> bool {
    broker.checks.is_some_and(|checks| checks.had_records) && leo(broker) == 0 && are_heard(actor)
}
