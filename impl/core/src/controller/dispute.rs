//! What an election must know of the objection that led to it (rules W6, W8).

use serde::{Deserialize, Serialize};

use super::{Controller, LogReport};
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset};

/// Why the controller trusts no replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Dispute {
    /// The leader that a replica has objected to, or `None` after a loss of metadata.
    pub accused: Option<DeposedLeader>,
    /// What that leader is said to lack, if the objection names a record.
    pub accusation: Option<MissingRecord>,
}

/// A leader that a replica has objected to, with the epochs in which it led.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct DeposedLeader {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: Epoch,
}

/// The committed record that the leader is said to lack: the one of `epoch` just below `hw`. It is
/// kept here, because the objector's high watermark may fall in a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct MissingRecord {
    pub objector: BrokerId,
    pub epoch: Epoch,
    pub hw: Offset,
}

impl Dispute {
    pub(super) fn against(
        controller: &Controller,
        broker: BrokerId,
        accusation: Option<MissingRecord>,
    ) -> Self {
        let broker_epoch = controller.brokers[&broker].epoch;
        let leader_epoch = controller.partition.leader_epoch;
        Self { accused: Some(DeposedLeader { broker, broker_epoch, leader_epoch }), accusation }
    }

    pub(super) fn has_deposed(&self, log: &LogReport) -> bool {
        self.accused.is_some_and(|leader| leader.broker == log.broker)
    }

    /// Whether this is the report of the deposed leader's own process, which therefore knows
    /// exactly what it has committed.
    pub(super) fn is_from_leading_process(&self, log: &LogReport) -> bool {
        self.accused.is_some_and(|leader| {
            (leader.broker, leader.broker_epoch) == (log.broker, log.broker_epoch)
        })
    }

    /// Whether the log has the record that the deposed leader is said to lack.
    pub(super) fn has_missing_record(&self, log: &LogReport) -> bool {
        // Every log passes if the objection names no record.
        self.accusation.is_none_or(|record| log.reaches(record.hw, Some(record.epoch)))
    }

    /// Cuts off the records that the deposed leader has appended and not committed (rule W6).
    ///
    /// For example, b1 led epoch 5 from offset 3, and reports a high watermark of 4. Every log that
    /// ends in epoch 5 is then cut at 4, so that an uncommitted record cannot make it look as if a
    /// log without that record had lost one. `leaders_log` is `None` if the deposed leader has not
    /// reported, or has restarted, after which its high watermark may be too low. Nothing is cut
    /// then.
    pub(super) fn trim(&self, log: &LogReport, leaders_log: Option<&LogReport>) -> LogReport {
        let Some((leader, leaders_log)) = self.accused.zip(leaders_log) else {
            return log.clone();
        };
        match log.epochs.last() {
            Some(&(epoch, start)) if epoch == leader.leader_epoch => {
                log.below(start.max(leaders_log.high_watermark()))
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

    /// If the deposed leader's report shows that it has the record in question, returns that leader
    /// and the objector (rule W8). A fetch can miss this, because a leader does not know the epochs
    /// of the records that compaction removed before it copied its log.
    pub(super) fn false_alarm(&self) -> Option<(BrokerId, BrokerId)> {
        let dispute = self.dispute()?;
        let objector = dispute.accusation?.objector;
        let leaders_log = self.reported().find(|log| dispute.is_from_leading_process(log))?;
        dispute.has_missing_record(leaders_log).then_some((leaders_log.broker, objector))
    }
}
