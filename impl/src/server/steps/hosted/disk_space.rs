//! What a replica does on a full disk: it takes no more records, but goes on with everything else.
//!
//! Before a truncation, a replica copies the affected records to a stray directory, so even a
//! truncation needs room. If there is none, the fetch response or the metadata that would cause it
//! must wait.

use klog_host::DiskSpace;

use super::Hosted;
use crate::replica::follower::truncation_offset;
use crate::replica::io::{FetchResponse, MetadataImage, Notice, PartitionImage, ReplicaInput};
use crate::server::settings::Cleanup;
use crate::server::steps::fetcher::Answer;
use crate::server::steps::parts::{Event, OFFSETS_TOPIC, Output, Round};
use crate::storage::disk::Disk;
use crate::types::{BrokerId, ErrorCode, Offset};

/// How often a follower that [stays out](Hosted::stays_out) checks whether it still must.
pub const PAUSE_MS: i64 = 250;

/// The space that a copy of records needs besides them, for a directory and some small files.
const COPY_OVERHEAD: u64 = 32 << 10;

/// A replica's place in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    InSync,
    /// It is in the ELR.
    Eligible,
    /// The others commit records without it.
    Behind,
    /// The partition waits for other replicas, which are in the ELR.
    Spare,
}

impl Standing {
    pub fn of(broker: BrokerId, partition: &PartitionImage) -> Self {
        if partition.isr.contains(&broker) {
            Self::InSync
        } else if partition.elr.contains(&broker) {
            Self::Eligible
        } else if partition.elr.is_empty() {
            Self::Behind
        } else {
            Self::Spare
        }
    }
}

impl<D: Disk> Hosted<D> {
    /// Whether records may be appended. Those of consumer groups may draw on the reserve, because
    /// consumers need them to keep reading.
    pub(super) fn has_room(&self) -> bool {
        let (topic, _) = &self.name;
        let needed = if topic == OFFSETS_TOPIC { DiskSpace::Reserve } else { DiskSpace::Enough };
        self.log().disk().directory().is_none_or(|directory| directory.disk_space() >= needed)
    }

    /// Whether the log may roll and be compacted. On a full disk, that must be able to free more
    /// than it takes.
    pub(super) fn has_room_for_upkeep(&self) -> bool {
        if self.has_room() {
            return true;
        }
        let may_shrink =
            self.config.cleanup != Cleanup::Delete && self.log().bytes() > COPY_OVERHEAD;
        may_shrink && self.make_room(0)
    }

    /// Returns how much a cleaning may write without filling a disk that is not full.
    pub(super) fn room_for_cleaning(&self) -> Option<u64> {
        let directory = self.log().disk().directory()?;
        if directory.disk_space() != DiskSpace::Enough {
            return None;
        }
        let [_, usable_bytes] = directory.system().space(directory.root()).ok()?;
        // An eighth of the free space is left.
        Some(usable_bytes / 8 * 7)
    }

    /// Whether `bytes` can be written, if need be by drawing on the disk's reserve.
    fn make_room(&self, bytes: u64) -> bool {
        let directory = self.log().disk().directory();
        directory.is_none_or(|directory| directory.system().make_room(directory.root(), bytes))
    }

    /// Tells the broker, which steps back if other replicas could commit records without this one.
    pub(super) fn note_lack_of_room(&self, round: &mut Round<'_>) {
        round.out.push(Output::Event(Event::LacksRoom(self.id)));
    }

    /// Whether a follower with a full disk holds back its fetch. The fetch would bring it into the
    /// ISR, only for it to leave again when it turns the next records away.
    ///
    /// It still fetches in three cases:
    /// * The leader may have a higher log start, which would let it delete records.
    /// * It is in the ELR, so the leader needs it to commit. That ends once it has turned records
    ///   away in this leader epoch.
    /// * The others commit without it, and a higher high watermark would let it compact more.
    pub(super) fn stays_out(&self) -> bool {
        let replica = self.replica();
        let Some(partition) = replica.registration() else { return false };
        if self.standing == Standing::InSync || self.has_room() {
            return false;
        }

        // `deletable` is the offset below which the controller has allowed deletions. If it is
        // unknown, the leader may have deleted anything.
        let deletable = replica.checks().and_then(|checks| checks.deletable);
        let may_delete = deletable.is_none_or(|deletable| deletable > self.log().start());
        let is_needed = self.standing == Standing::Eligible
            && self.turned_away_in != Some(partition.leader_epoch);
        let may_compact = self.standing == Standing::Behind && replica.hw() < replica.leo();
        !(may_delete || may_compact || is_needed)
    }

    /// Removes from a fetch response what the disk has no room for. The log start stays in it, so
    /// that the leader's retention frees this disk too. Returns whether anything was removed.
    pub(super) fn fit_to_disk(&mut self, answer: &mut Answer, round: &mut Round<'_>) -> bool {
        let Some(response) = &mut answer.response else { return false };
        self.turned_away_in = None;

        let cannot_copy =
            self.copied_from(response).is_some_and(|from| !self.has_room_to_copy_from(from));
        if cannot_copy {
            // The response counts as lost, so nothing is truncated and the fetch is retried.
            answer.response = None;
        } else if !response.batches.is_empty() && !self.has_room() {
            response.batches.clear();
            self.turned_away_in = answer.request.current_epoch;
        } else {
            return false;
        }

        answer.spans = Vec::new();
        answer.records = 0..0;
        self.note_lack_of_room(round);
        true
    }

    /// Returns the lowest offset from which this response may make the replica copy its records, or
    /// `None` if it causes no copy.
    fn copied_from(&self, response: &FetchResponse) -> Option<Offset> {
        let log = self.replica().log();

        // The two logs can agree only up to this offset.
        let shared_end = match response.diverging {
            Some((_, end)) => end,
            None => log.leo,
        };

        // The follower may discard its whole log and start over, if its fetch was out of range or
        // the leader has deleted everything up to that offset. A response without a log start has
        // `None`, which is below any offset.
        let may_start_over =
            response.error == ErrorCode::OffsetOutOfRange || Some(shared_end) <= response.log_start;
        if may_start_over && self.may_be_last_copy() {
            return Some(log.start);
        }

        // Otherwise it truncates only if the logs diverge.
        Some(truncation_offset(response.diverging?, &log.epochs, log.leo))
    }

    /// Applies metadata, or postpones it until the records that it truncates can be copied.
    /// `notice` has the controller's instructions for this replica.
    pub fn apply(&mut self, image: MetadataImage, notice: Notice, round: &mut Round<'_>) {
        self.postponed = None;
        let has_room = self.has_room_to_apply(&image.partition, notice);
        if !has_room {
            self.postponed = Some(Box::new((image, notice)));
            return;
        }

        self.step(ReplicaInput::metadata(round.now_ms, image, notice), round);
        // The notice says how far the controller has allowed deletions. A log that starts later
        // than that counts as damaged, and a leader's planned deletion may now go ahead.
        self.doubt_start();
        self.delete_if_allowed(round);
    }

    pub fn has_postponed_metadata(&self) -> bool {
        self.postponed.is_some()
    }

    /// Tries again to apply postponed metadata, and returns whether there was any. It stays
    /// postponed for long only on an elected replica, because the log of a replica that is no
    /// longer assigned is set aside as it is.
    pub(super) fn retry_metadata(&mut self, round: &mut Round<'_>) -> bool {
        let Some(postponed) = self.postponed.take() else { return false };
        let (image, notice) = *postponed;
        self.apply(image, notice, round);
        if self.has_postponed_metadata() {
            round.out.push(Output::Event(Event::CannotLead(self.id, self.name.clone())));
        }
        true
    }

    /// Whether the records that this metadata would truncate can be copied first. Metadata
    /// truncates the log of a new leader (rule EP2), and that of a removed replica (J9).
    fn has_room_to_apply(&self, partition: &PartitionImage, notice: Notice) -> bool {
        let me = self.replica().id();
        if !partition.replicas.contains(&me) {
            return !self.may_be_last_copy() || self.has_room_to_copy_from(self.log().start());
        }

        let begins_to_lead =
            partition.leader == Some(me) && self.leader_epoch() != Some(partition.leader_epoch);
        // A new leader truncates to the start that the controller has recorded for its epoch. Until
        // there is one, it truncates nothing.
        let start = notice.checks.and_then(|checks| checks.epoch_start);
        !begins_to_lead || start.is_none_or(|start| self.has_room_to_copy_from(start))
    }

    fn may_be_last_copy(&self) -> bool {
        // That is so if the log has records, and either predates an unclean election or has no
        // leader.
        self.set_aside_policy.is_some_and(|policy| policy.may_be_last_copy(self.log()))
    }

    /// Whether the records that a truncation would remove can be copied first. A small copy may
    /// draw on the reserve, since the replica follows no deletion until it has truncated.
    fn has_room_to_copy_from(&self, from: Offset) -> bool {
        self.bytes_of_copy(from).is_none_or(|bytes| self.make_room(bytes))
    }

    /// Returns the space needed to copy the records from `from` on. Returns `None` if a truncation
    /// to `from` removes no record, as for an epoch without any.
    pub(super) fn bytes_of_copy(&self, from: Offset) -> Option<u64> {
        let log = self.log();
        if from >= log.leo() {
            return None;
        }
        let below = log.bytes_below(from).unwrap_or_default();
        let bytes_below: u64 = below.iter().map(|(_, bytes)| bytes).sum();
        Some(log.bytes() - bytes_below + COPY_OVERHEAD)
    }
}
