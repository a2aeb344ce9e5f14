//! The controller's state by which replicas check each other, with real offsets and epochs (rules
//! W1 to W8).
//!
//! A partition is *safeguarded* if it has this state, as it does from metadata version 3 on. An
//! objection is *refuted* if the deposed leader turns out to have the record.

use klog::controller::{LogEnd, LogReport};
use klog::replica::io::{Checks, PartitionImage};
use klog::types::{BrokerEpoch, BrokerId, Epoch, Offset};
use klog_model::rules::starts::Tail;

/// What the metadata says of the partition's past.
#[derive(Clone, Copy, Default)]
pub struct History {
    /// The leader epoch of the last unclean election.
    pub unclean_epoch: Epoch,
    /// The controller has allowed the deletion of the records below this offset.
    pub deletable: Option<Offset>,
    /// Whether a leader has reported that the partition has records.
    pub had_records: bool,
    /// The objection that has deposed the last leader, until an election settles it.
    pub dispute: Option<Dispute>,
    /// The replica whose objection was refuted, and the leader epoch in which it must obey.
    pub must_follow: Option<(BrokerId, Epoch)>,
    /// From metadata version 4 on, the latest epoch whose leader may lead, and its recorded start.
    pub begun: Option<(Epoch, Option<Offset>)>,
    /// The offsets below this one were deleted, and then written again.
    pub reused: Offset,
}

/// Converts a logged end of a log to the model's type for it.
pub fn tail_of(LogEnd { last_epoch, leo, hw, .. }: LogEnd) -> Tail<Epoch, Offset> {
    Tail { last_epoch, leo, hw }
}

/// An accepted objection.
#[derive(Clone, Copy)]
pub struct Dispute {
    /// It is `None` if the controller itself has found the log outdated (rule EP5).
    pub objector: Option<BrokerId>,
    pub accused: BrokerId,
    /// The broker epoch and the leader epoch in which the accused broker led.
    pub broker_epoch: BrokerEpoch,
    pub epoch: Epoch,
    /// The epoch and the end offset of the committed record that it is said to lack.
    pub lacks: Option<(Epoch, Offset)>,
}

impl History {
    /// Returns the checks that a broker must receive with this image.
    pub fn checks_of(&self, broker: BrokerId, partition: &PartitionImage) -> Checks {
        // A follower *defends* its committed records: it objects rather than truncate them. A
        // member of the ISR or ELR defends those of every epoch. Any other replica may have records
        // that the last unclean election has given up, so it defends its log only if its last
        // committed record is from that election's epoch or a later one.
        let is_candidate = partition.isr.contains(&broker) || partition.elr.contains(&broker);
        let mut checks = Checks::default();
        // A replica whose objection was refuted defends nothing in this leader epoch, so
        // `defends_from` stays `None`.
        if self.must_follow != Some((broker, partition.leader_epoch)) {
            checks.defends_from = Some(if is_candidate { Epoch(0) } else { self.unclean_epoch });
        }
        checks.deletable = self.deletable;
        checks.had_records = self.had_records;

        // A new leader waits until the controller has recorded the offset at which its epoch
        // starts.
        if let Some((begun, start)) = self.begun
            && partition.leader == Some(broker)
        {
            checks.awaits_start = begun < partition.leader_epoch;
            checks.epoch_start = start.filter(|_| !checks.awaits_start);
        }
        checks
    }

    /// Ends the dispute, if there is one, with the election of this log in `epoch`.
    pub fn settle(&mut self, winner: &LogReport, is_refuted: bool, epoch: Epoch) {
        let Some(dispute) = self.dispute.take() else { return };
        if is_refuted {
            self.must_follow = dispute.objector.map(|objector| (objector, epoch));
            return;
        }

        self.must_follow = None;
        // The winner's log start now counts as allowed. Otherwise its followers would object to it
        // (rule W2).
        if let Some((start, _)) = winner.committed {
            self.deletable = self.deletable.map(|deletable| deletable.max(start));
        }
    }
}
