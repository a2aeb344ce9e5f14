//! The ways in which the disk of a broker that is down goes wrong.
//!
//! A disk can *go back* to an earlier snapshot, or be replaced by an empty one. The broker can
//! notice that when it restarts. A disk can also be *altered*: its log loses records, and nothing
//! shows that to the broker.

use klog_trace::checks::Snapshot;
use klog_trace::{BrokerView, ProcessState};

use super::{assign, delete, leo, shorten_log};
use crate::node::NodeActor;

pub(super) fn take_snapshot(broker: &mut BrokerView) {
    broker.snapshot = Some(Box::new(Snapshot::of(broker)));
    broker.flushed = leo(broker);
}

/// Lists where the log can end after its disk has gone back. A new disk ends at 0.
pub fn rollbacks(broker: &BrokerView) -> impl Iterator<Item = u8> + use<> {
    // A snapshot may be restored whole. Without one, the log must lose at least one record.
    let ends = match &broker.snapshot {
        Some(snapshot) => snapshot.log_start..snapshot.log.len() as u8 + 1,
        None => broker.log_start..leo(broker),
    };
    let new_disk = (ends.start > 0).then_some(0);
    new_disk.into_iter().chain(ends)
}

/// Restores the snapshot, if there is one, and cuts the log to `end`. The disk then has no current
/// clean shutdown marker, and differs from what the broker has noted in memory (rule Y1).
pub(super) fn roll_back(actor: &NodeActor, broker: &mut BrokerView, end: u8) {
    if let Some(snapshot) = broker.snapshot.take() {
        broker.log = snapshot.log;
        broker.log_start = snapshot.log_start;
        broker.hw_checkpoint = snapshot.hw_checkpoint;

        // A snapshot has no epoch cache, so the cache is rebuilt from the records.
        let mut epochs = Vec::new();
        for (offset, record) in broker.records() {
            assign(&mut epochs, record.epoch, offset as u8);
        }
        broker.epochs = epochs;
    }

    alter_disk(actor, broker, 0, end);
    broker.flushed = 0;
    broker.flushing = None;

    // A broker that notices the loss registers as it does after a power loss.
    if broker.life == ProcessState::Stopped || actor.rules.notices_rollback() {
        broker.life = ProcessState::PowerLost;
    }
}

/// Lists the ways in which the log of a broker that is down can be altered, as its new start and
/// end. It loses a suffix, down to nothing at all, or its log start rises.
pub fn alterations(broker: &BrokerView) -> impl Iterator<Item = (u8, u8)> + use<> {
    let start = broker.log_start;
    let end = leo(broker);

    let nothing = (start > 0).then_some((0, 0));
    let shorter = (start..end).map(move |end| (start, end));
    let later = (start + 1..=end).map(move |start| (start, end));
    nothing.into_iter().chain(shorter).chain(later)
}

/// Leaves only the records from `start` to `end`, flushed or not.
pub(super) fn alter_disk(actor: &NodeActor, broker: &mut BrokerView, start: u8, end: u8) {
    shorten_log(actor, broker, end);
    if start > broker.log_start {
        delete(broker, start);
    }
    broker.epochs.retain(|entry| entry.offset < end);
    broker.hw_checkpoint = broker.hw_checkpoint.min(end);
}
