//! The election that follows an objection or a loss of metadata (rules W6 to W8).
//!
//! Any one log may be wrong, so none serves as a base. The winner must have whatever any other log
//! may have committed.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::{Controller, LogReport};
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset};

/// Why the controller trusts no replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Dispute {
    /// The leader that a replica has objected to, or `None` after a loss of metadata.
    pub accused: Option<Accused>,
    /// What that leader is said to lack, if the objection names a record.
    pub accusation: Option<Accusation>,
}

/// A leader that a replica has objected to, with the epochs in which it led.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Accused {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: Epoch,
}

/// The committed record that the leader is said to lack: the one of `epoch` just below `hw`. It is
/// kept here, because the objector's high watermark may fall in a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Accusation {
    pub objector: BrokerId,
    pub epoch: Epoch,
    pub hw: Offset,
}

impl Dispute {
    pub(super) fn against(
        controller: &Controller,
        broker: BrokerId,
        accusation: Option<Accusation>,
    ) -> Self {
        let broker_epoch = controller.brokers[&broker].epoch;
        let leader_epoch = controller.partition.leader_epoch;
        Self { accused: Some(Accused { broker, broker_epoch, leader_epoch }), accusation }
    }

    fn accuses(&self, log: &LogReport) -> bool {
        self.accused.is_some_and(|accused| accused.broker == log.broker)
    }

    /// Whether this is the report of the accused leader's own process, which therefore knows
    /// exactly what it has committed.
    fn is_testimony(&self, log: &LogReport) -> bool {
        self.accused.is_some_and(|accused| {
            (accused.broker, accused.broker_epoch) == (log.broker, log.broker_epoch)
        })
    }

    /// Whether the log has the record that the accused leader is said to lack.
    fn is_answered_by(&self, log: &LogReport) -> bool {
        self.accusation.is_none_or(|accusation| log.reaches(accusation.hw, Some(accusation.epoch)))
    }

    /// Cuts off the records that the accused leader has appended and not committed (rule W6).
    fn trim(&self, log: &LogReport, testimony: Option<&LogReport>) -> LogReport {
        let Some((accused, testimony)) = self.accused.zip(testimony) else { return log.clone() };
        match log.epochs.last() {
            Some(&(epoch, start)) if epoch == accused.leader_epoch => {
                log.below(start.max(testimony.high_watermark()))
            }
            _ => log.clone(),
        }
    }
}

impl Controller {
    /// The dispute that the next election must settle, if there is one (rule W5).
    pub fn dispute(&self) -> Option<Dispute> {
        self.history()?.dispute
    }

    /// If the accused leader's report shows that it has the record in question, returns that leader
    /// and the objector (rule W8). A fetch can miss this, because a leader does not know the epochs
    /// of the records that compaction removed before it copied its log.
    pub(super) fn refutation(&self) -> Option<(BrokerId, BrokerId)> {
        let dispute = self.dispute()?;
        let objector = dispute.accusation?.objector;
        let testimony = self.reported().find(|log| dispute.is_testimony(log))?;
        dispute.is_answered_by(testimony).then_some((testimony.broker, objector))
    }

    /// Returns the replica to elect in a dispute (rules W6, W7). The flag is false if that replica
    /// might lack a committed record that another reported log has.
    pub(super) fn best_disputed_log(&self) -> Option<(BrokerId, bool)> {
        let dispute = self.dispute()?;
        let testimony = self.reported().find(|log| dispute.is_testimony(log));
        let logs: Vec<_> = self.reported().map(|log| dispute.trim(log, testimony)).collect();
        let is_complete = |log: &&LogReport| {
            dispute.is_answered_by(log) && logs.iter().all(|other| self.replaces(log, other))
        };
        let complete = logs.iter().filter(is_complete);
        let longest = complete.min_by_key(|log| (Reverse(log.leo), dispute.accuses(log)));
        if let Some(log) = longest {
            return Some((log.broker, true));
        }
        let rank = |log: &&LogReport| {
            let spares_all = logs.iter().all(|other| !self.has_lost_front(log, other));
            Reverse((dispute.is_answered_by(log), spares_all, log.last_epoch(), log.leo))
        };
        Some((logs.iter().min_by_key(rank)?.broker, false))
    }

    /// Whether `other` has no record that `log` lacks and that must be kept (rule W7).
    fn replaces(&self, log: &LogReport, other: &LogReport) -> bool {
        if self.has_lost_front(log, other) {
            return false;
        }
        let Some(last_epoch) = other.last_epoch() else { return log.continues(other) };
        if log.epochs.is_empty() && self.has_forked() {
            // The end of this log may date from before an unclean election (rule Y6).
            return false;
        }
        if log.continues(other) {
            return true;
        }
        if last_epoch < self.unclean_epoch() {
            return Some(last_epoch) < log.last_epoch();
        }
        let is_superseded = Some(last_epoch) < log.committed().last_epoch();
        is_superseded && log.continues(&other.committed())
    }

    /// Whether `other` has records below the start of `log` that no deletion explains.
    fn has_lost_front(&self, log: &LogReport, other: &LogReport) -> bool {
        let Some(deletable) = self.deletable() else { return false };
        deletable.max(other.log_start()) < log.log_start().min(other.leo)
    }
}
