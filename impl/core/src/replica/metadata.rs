//! Metadata updates, and the role changes that follow from them.
//!
//! An elected replica may lead only once the controller has recorded the offset at which its epoch
//! starts, and that offset arrives in the checks of a later update.

use super::io::{MetadataImage, Notice, PartitionImage, ReplicaEffect};
use super::isr::IsrState;
use super::leader::Leader;
use super::{Grounds, Replica, Role};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use std::collections::BTreeSet;

/// The partition state that this replica acts on. A leader also learns the partition epoch from
/// AlterPartition responses, so that epoch may be newer than the one in its metadata (rule R1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Registration {
    /// The leader, `None` while there is none.
    pub leader: Option<BrokerId>,
    pub leader_epoch: Epoch,
    pub partition_epoch: PartitionEpoch,
    /// The assignment.
    pub replicas: Vec<BrokerId>,
    /// `min.insync.replicas` as configured.
    pub min_isr: u32,
}

/// How a metadata image relates to the partition state that the replica already has.
enum PartitionUpdate {
    /// The image is stale, already applied, or inconsistent.
    Ignored,
    /// A newer partition epoch in the same leader epoch.
    SameEpoch,
    NewEpoch,
    /// The log has this leader epoch, which the image has not reached.
    BehindLog(Epoch),
}

impl Replica {
    /// Applies an image. Broker states are updated even if the partition is unchanged (gap X5).
    ///
    /// The image is ignored unless it lists this broker with its current broker epoch. Otherwise a
    /// restarted broker could resume a leader epoch of its previous incarnation.
    pub(super) fn on_metadata(
        &mut self,
        now_ms: i64,
        image: MetadataImage,
        notice: Notice,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let MetadataImage { partition, brokers } = image;
        let own_epoch = brokers.get(&self.id).map(|broker| broker.epoch);
        if own_epoch != Some(self.config.broker_epoch) {
            return;
        }
        if !is_valid(&partition) {
            return;
        }

        let brokers_changed = self.brokers != brokers;
        self.brokers = brokers;
        self.checks = notice.checks;
        // The checks and the duty to flush can change while the partition state does not.
        self.update_reliance(&partition, notice, effects);

        match self.classify_update(&partition) {
            PartitionUpdate::Ignored if !brokers_changed => return,
            PartitionUpdate::Ignored => {}
            // The metadata has lost the change that issued this epoch. If replicas check it
            // (`checks` is set), this one objects, and the controller skips ahead (rule W4).
            PartitionUpdate::BehindLog(epoch) => {
                let objection = (partition.leader_epoch, Grounds::NewerEpoch(epoch));
                self.objection = self.checks.and(Some(objection));
            }
            PartitionUpdate::SameEpoch => self.update_within_epoch(partition, effects),
            PartitionUpdate::NewEpoch => {
                self.doubt_log_start(&partition, notice, effects);
                self.enter_leader_epoch(now_ms, partition, effects);
            }
        }
        self.recompute_hw(now_ms);
    }

    /// Starts or stops flushing for a reassignment (rule J11). An image that is older than an
    /// AlterPartition response is ignored, because the replica may already have reported for the
    /// newer partition epoch.
    fn update_reliance(
        &mut self,
        image: &PartitionImage,
        notice: Notice,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let known = self.registration.as_ref().map(|known| known.partition_epoch);
        if Some(image.partition_epoch) < known || self.role == Role::Failed {
            return;
        }
        self.is_relied_on = notice.is_relied_on;
        self.flush_if_relied_on(effects);
    }

    /// Decides whether the log start may stem from records that an unclean election gave up (rule
    /// T11).
    ///
    /// For example, this replica has deleted offsets 0 to 4 and was down while an empty log was
    /// elected, which has written them again. A fetch from offset 5 would skip the new records. So
    /// an empty log starts over at 0, and any other stays in doubt until a fetch succeeds. A member
    /// of the ISR or the ELR has matched a leader since that election.
    fn doubt_log_start(
        &mut self,
        image: &PartitionImage,
        notice: Notice,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let is_candidate = image.isr.contains(&self.id) || image.elr.contains(&self.id);
        let will_fetch = image.leader.is_some()
            && image.replicas.contains(&self.id)
            && self.role != Role::Failed;
        self.doubts_log_start = notice.had_unclean_election
            && will_fetch
            && !is_candidate
            && self.log.start > Offset(0);
        if self.doubts_log_start && self.log.is_empty() {
            self.log.truncate_fully(Offset(0), effects);
        }
    }

    /// Decides whether to apply an image (rules L1, M1, gap X2). The image must have a newer
    /// partition epoch. Its leader epoch must be at least the log's latest epoch, and strictly
    /// greater if this broker is to become the leader (rule W4).
    fn classify_update(&self, image: &PartitionImage) -> PartitionUpdate {
        // An elected replica enters its epoch a second time once the start has been recorded, and
        // only then leads. That update need not have a newer partition epoch.
        if self.brings_epoch_start(image) {
            return PartitionUpdate::NewEpoch;
        }
        if let Some(known) = &self.registration {
            if image.partition_epoch <= known.partition_epoch {
                return PartitionUpdate::Ignored;
            }
            if image.leader_epoch < known.leader_epoch {
                return PartitionUpdate::Ignored;
            }
            if image.leader_epoch == known.leader_epoch {
                // The leader never changes within a leader epoch, so this image is inconsistent.
                if image.leader != known.leader {
                    return PartitionUpdate::Ignored;
                }
                return PartitionUpdate::SameEpoch;
            }
        }
        // An election issues a new epoch, so the log of its winner cannot have that epoch yet.
        let leads = image.leader == Some(self.id);
        match self.log.epochs.latest() {
            Some(last) if image.leader_epoch < last => PartitionUpdate::BehindLog(last),
            Some(last) if image.leader_epoch == last && leads => PartitionUpdate::BehindLog(last),
            _ => PartitionUpdate::NewEpoch,
        }
    }

    /// The partition state, if this replica is elected in it and has yet to lead (rule EP1).
    pub(crate) fn elected(&self) -> Option<&Registration> {
        let is_waiting = self.role == Role::Idle && self.objection.is_none();
        self.registration.as_ref().filter(|known| is_waiting && known.leader == Some(self.id))
    }

    /// Whether this update has the recorded start of the epoch that this replica waits to lead.
    fn brings_epoch_start(&self, image: &PartitionImage) -> bool {
        let Some(known) = self.elected() else { return false };
        (image.leader, image.leader_epoch) == (known.leader, known.leader_epoch)
            && image.partition_epoch >= known.partition_epoch
            && self.checks.is_some_and(|checks| checks.epoch_start.is_some())
    }

    /// Applies an update within the same leader epoch (rules L2, L4, M2). Follower progress is
    /// kept, and no new fetch is sent unless this broker has just been added to the assignment.
    fn update_within_epoch(&mut self, image: PartitionImage, effects: &mut Vec<ReplicaEffect>) {
        let (known, isr) = split(image);
        let assigned = known.replicas.contains(&self.id);
        let is_elected = known.leader == Some(self.id);
        if let Role::Leader(leader) = &mut self.role {
            leader.isr.adopt(&known.replicas, isr);
        }
        self.registration = Some(known);
        match self.role {
            Role::Idle if assigned && !is_elected => self.become_follower(effects),
            Role::Follower if !assigned => self.leave_assignment(effects),
            _ => {}
        }
    }

    /// Enters a new leader epoch (rules L3, M2, M4, gap X1). Delayed produces fail and follower
    /// progress is reset. A follower fetches at once, and truncates only when the response says
    /// that the logs diverge.
    fn enter_leader_epoch(
        &mut self,
        now_ms: i64,
        image: PartitionImage,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let (known, isr) = split(image);
        let epoch = known.leader_epoch;
        let leads = known.leader == Some(self.id);
        let replicas = known.replicas.clone();
        self.objection = None;
        self.registration = Some(known);
        if self.role == Role::Failed {
            return;
        }

        self.fail_produces(ErrorCode::NotLeaderOrFollower, effects);

        // The recorded start is below the LEO if a leader in between has lacked this log's tail.
        // That tail must not come back, so the new leader truncates it.
        let checks = self.checks.unwrap_or_default();
        if let Some(start) = checks.epoch_start.filter(|start| leads && *start < self.log.leo) {
            self.log.truncate(start, effects); // Rule EP2
        }

        // An elected replica stays idle in two cases. If its log ends at 0 although the partition
        // has had records, it objects to its own election (rule W3). And until the start of its
        // epoch is recorded, it waits (rule EP1).
        if leads && self.has_lost_its_log() {
            self.role = Role::Idle;
            self.objection = Some((epoch, Grounds::EmptyLog));
        } else if leads && checks.awaits_start {
            self.role = Role::Idle;
        } else if leads {
            self.log.begin_epoch(epoch, effects);
            let isr = IsrState::new(self.id, replicas, isr, now_ms);
            self.role = Role::Leader(Leader::new(self.log.leo, isr));
        } else if replicas.contains(&self.id) {
            self.become_follower(effects);
        } else {
            self.leave_assignment(effects);
        }
    }

    /// Deletes the log of a replica that was removed from the assignment, even if the removal
    /// happened while this broker was down (rule J9).
    fn leave_assignment(&mut self, effects: &mut Vec<ReplicaEffect>) {
        self.role = Role::Idle;
        if self.log.leo > Offset(0) || self.log.epochs.latest().is_some() {
            self.log.truncate_fully(Offset(0), effects);
        }
    }

    fn become_follower(&mut self, effects: &mut Vec<ReplicaEffect>) {
        self.role = Role::Follower;
        self.send_fetch(effects);
    }
}

/// Whether the image is self-consistent. It comes from the network, so it is not trusted.
fn is_valid(image: &PartitionImage) -> bool {
    let replicas: BTreeSet<BrokerId> = image.replicas.iter().copied().collect();
    replicas.len() == image.replicas.len()
        && image.min_isr >= 1
        && image.leader_epoch >= Epoch(0)
        && image.partition_epoch >= PartitionEpoch(0)
        && image.isr.is_subset(&replicas)
        && image.leader.is_none_or(|leader| image.isr.contains(&leader))
}

fn split(image: PartitionImage) -> (Registration, BTreeSet<BrokerId>) {
    let PartitionImage { leader, leader_epoch, partition_epoch, replicas, isr, min_isr, .. } =
        image;
    (Registration { leader, leader_epoch, partition_epoch, replicas, min_isr }, isr)
}
