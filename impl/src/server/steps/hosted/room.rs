//! What a replica does on a full disk: it takes no more records, but goes on with everything else.

use klog_host::Room;

use super::{Hosted, Keeping};
use crate::replica::follower::truncation_offset;
use crate::replica::io::FetchResponse;
use crate::server::steps::fetcher::Answer;
use crate::server::steps::parts::{Event, OFFSETS_TOPIC, Output, Round};
use crate::storage::disk::Disk;
use crate::types::{ErrorCode, Offset};

impl<D: Disk> Hosted<D> {
    /// Whether records may be appended. Those of consumer groups may draw on the reserve, because
    /// consumers need them to keep reading.
    pub(super) fn has_room(&self) -> bool {
        let needed = if self.name.0 == OFFSETS_TOPIC { Room::Reserve } else { Room::Enough };
        self.log().disk().directory().is_none_or(|directory| directory.room() >= needed)
    }

    /// Tells the broker if other replicas could commit records without this one.
    pub(super) fn note_lack_of_room(&self, round: &mut Round<'_>) {
        if self.keeping.is_some_and(|keeping| keeping.shares_isr) {
            round.out.push(Output::Event(Event::InTheWay));
        }
    }

    /// Takes from a fetch response what the disk has no room for. The log start stays in it, so
    /// that the leader's retention frees this disk too. Returns whether anything was taken.
    pub(super) fn fit_to_disk(&self, answer: &mut Answer, round: &mut Round<'_>) -> bool {
        let Some(response) = &mut answer.response else { return false };
        if self.copied_from(response).is_some_and(|from| !self.has_room_to_copy_from(from)) {
            answer.response = None;
        } else if !response.batches.is_empty() && !self.has_room() {
            response.batches.clear();
        } else {
            return false;
        }
        (answer.spans, answer.records) = (Vec::new(), 0..0);
        self.note_lack_of_room(round);
        true
    }

    /// Returns the lowest offset from which this response may make the replica copy its records.
    fn copied_from(&self, response: &FetchResponse) -> Option<Offset> {
        let log = self.replica().log();
        let shared_end = response.diverging.map_or(log.leo, |(_, end)| end);
        let may_start_again =
            response.error == ErrorCode::OffsetOutOfRange || Some(shared_end) <= response.log_start;
        let may_be_last_copy = |keeping: Keeping| keeping.may_be_last_copy(self.log());
        if may_start_again && self.keeping.is_some_and(may_be_last_copy) {
            return Some(log.start);
        }
        Some(truncation_offset(response.diverging?, &log.epochs, log.leo))
    }

    /// Whether the records that a truncation would remove can be copied first. A small copy may
    /// draw on the reserve, since the replica follows no deletion until it has truncated.
    fn has_room_to_copy_from(&self, from: Offset) -> bool {
        let needed = self.log().disk().directory().zip(self.bytes_of_copy(from));
        needed
            .is_none_or(|(directory, bytes)| directory.system().make_room(directory.root(), bytes))
    }

    /// Returns `None` if a truncation to `from` removes no record, as for an epoch without any.
    pub(super) fn bytes_of_copy(&self, from: Offset) -> Option<u64> {
        let log = Some(self.log()).filter(|log| from < log.leo())?;
        let kept =
            log.bytes_below(from).unwrap_or_default().iter().map(|(_, bytes)| bytes).sum::<u64>();
        Some(log.bytes() - kept + COPY_OVERHEAD)
    }
}

/// A copy also has a directory and some small files.
const COPY_OVERHEAD: u64 = 32 << 10;
