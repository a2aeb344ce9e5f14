//! A leader's reads: fetches, and lookups of offsets.
//!
//! The core decides which offsets a request may read, and this file then reads the records.

use super::{FollowerStart, Hosted};
use crate::replica::io::{
    FetchRequest, OffsetSpec, ReadRange, ReplicaEffect, ReplicaInput, RequestId,
};
use crate::server::steps::parts::{Fetched, Handle, Lookup, Outcome, Output, Piece, Round, Slot};
use crate::storage::disk::Disk;
use crate::storage::log::batch::headers;
use crate::storage::log::{Extent, LogError};
use crate::types::{Epoch, ErrorCode, Offset};
use crate::wire;

/// Below this size, copying records is cheaper than a zero-copy send.
const COPIED_BYTES: u64 = 32 << 10;

/// How much one partition may add to a fetch response.
#[derive(Clone, Copy)]
pub struct FetchLimit {
    /// The number of record bytes that still fit.
    pub bytes: usize,
    /// Whether the next batch could be the response's first, which may exceed the limit (KIP-74).
    pub is_first: bool,
}

/// What the result of a parked fetch depends on. It needs another read only when this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadState {
    /// The leader epoch, and the offset that the fetch may read up to.
    pub reach: (Option<Epoch>, Offset),
    hw: Offset,
    log_start: Offset,
    /// Whether the leader can do without a further fetch from the sender for now.
    pub may_rest: bool,
}

/// The records that were read for a fetch.
struct Records {
    piece: Piece,
    /// Whether the limit left some of the requested range unread.
    has_more: bool,
}

impl<D: Disk> Hosted<D> {
    // ---- Fetch ----

    /// Handles a fetch that has arrived on the connection with this number. Returns the request id
    /// that was assigned to the fetch, and the result.
    pub fn fetch(
        &mut self,
        connection: u64,
        fetch: FetchRequest,
        limit: FetchLimit,
        round: &Round<'_>,
    ) -> (RequestId, Fetched) {
        let request = self.next_request();
        // Remember a follower's log start, because a DeleteRecords waits for it.
        if let Some(follower) = fetch.replica_id
            && let Some(partition) = self.replica().registration()
            && partition.replicas.contains(&follower)
        {
            let start = FollowerStart { epoch: fetch.current_epoch, log_start: fetch.log_start };
            self.follower_starts.insert(follower, start);
            self.leadership_checks.note(follower, connection, fetch.current_epoch);
        }

        if let Some(refusal) = self.refuse_deleted(&fetch) {
            return (request, refusal);
        }
        self.step(ReplicaInput::fetch(round.now_ms, request, fetch), round);
        (request, self.respond(&fetch, limit, round))
    }

    /// Evaluates a parked fetch again (rule F8).
    pub fn reread(
        &mut self,
        request: RequestId,
        fetch: FetchRequest,
        limit: FetchLimit,
        round: &Round<'_>,
    ) -> Fetched {
        if let Some(refusal) = self.refuse_deleted(&fetch) {
            return refusal;
        }
        self.step(ReplicaInput::reread(request, fetch), round);
        self.respond(&fetch, limit, round)
    }

    /// Refuses a consumer while the log has deleted records, as if this replica did not lead yet.
    fn refuse_deleted(&self, fetch: &FetchRequest) -> Option<Fetched> {
        let is_refused = fetch.replica_id.is_none() && self.has_deleted_records();
        is_refused.then(|| ErrorCode::NotLeaderOrFollower.into())
    }

    pub fn read_state(&self, fetch: &FetchRequest) -> ReadState {
        let replica = self.replica();
        let epoch = replica.registration().map(|partition| partition.leader_epoch);
        let upto = if fetch.replica_id.is_some() { replica.leo() } else { replica.hw() };
        ReadState {
            reach: (epoch, upto),
            hw: replica.hw(),
            log_start: replica.log().start,
            may_rest: !self.needs_next_after(fetch),
        }
    }

    /// Whether this leader needs the follower's next fetch even if no record arrives. Only a fetch
    /// lets it join the ISR (rule E1), reports its log start, and answers a leadership check.
    fn needs_next_after(&self, fetch: &FetchRequest) -> bool {
        let Some(follower) = fetch.replica_id else { return false };
        let Some(leader) = self.replica().leader() else { return true };
        !leader.isr.membership.committed().contains(&follower)
            || fetch.log_start < self.replica().log().start
            || self.awaits_next_after(fetch)
    }

    /// Takes the replica state machine's response to a fetch, and reads the records that it names.
    fn respond(&mut self, fetch: &FetchRequest, limit: FetchLimit, round: &Round<'_>) -> Fetched {
        let Some(ReplicaEffect::AnswerFetch {
            request,
            error,
            hw,
            log_start,
            diverging,
            read: to_read,
            ..
        }) = self.held.pop()
        else {
            unreachable!("a fetch ends in its response")
        };
        let part = Fetched { hw, log_start, diverging, ..error.into() };
        // The core names no range if there is nothing to read, as after an error.
        let Some(range) = to_read else { return part };

        let limit = FetchLimit { bytes: limit.bytes.min(fetch.max_bytes as usize), ..limit };
        let is_from_follower = fetch.replica_id.is_some();
        let mut records = self.read_range(request, is_from_follower, range, limit, round);
        if let Err(error @ LogError::Corrupt { .. }) = &records {
            // The batches before the damage are still served, one at a time.
            self.note_damage(error);
            let one_batch = FetchLimit { bytes: 0, ..limit };
            records = self.read_range(request, is_from_follower, range, one_batch, round);
        }
        // This gives `None` after a failed read, and records the damage or the disk failure.
        let Some(Records { piece, has_more }) = self.or_note_damage(records) else {
            return self.error_of_failed_read(is_from_follower).into();
        };

        let is_oversized = piece.len() > limit.bytes;
        Fetched { records: piece, is_full: has_more, is_oversized, ..part }
    }

    /// Returns the error for a fetch whose records could not be read.
    fn error_of_failed_read(&self, is_from_follower: bool) -> ErrorCode {
        // A storage error is retriable, so a consumer keeps trying until another replica leads.
        let can_fail_over = self.set_aside_policy.is_some_and(|policy| policy.shares_isr);
        let consumer_should_retry = !is_from_follower && can_fail_over;
        if consumer_should_retry || self.partition.failure.is_some() {
            ErrorCode::KafkaStorageError
        } else {
            ErrorCode::CorruptMessage
        }
    }

    /// Reads as much of a range as the limit allows.
    fn read_range(
        &mut self,
        request: RequestId,
        is_from_follower: bool,
        ReadRange { mut from, upto }: ReadRange,
        limit: FetchLimit,
        round: &Round<'_>,
    ) -> Result<Records, LogError> {
        let max_bytes = limit.bytes as u64;
        let mut extent = self.log().extent(from, upto, max_bytes, limit.is_first)?;

        // Compaction can leave empty batches. A consumer is spared them, because several clients
        // get stuck on a response that has only those. `is_thinned` asks the time index whether the
        // cleaner has removed records in this range, and `next_records` finds the first batch that
        // still has one.
        let skips_empty_batches =
            !is_from_follower && self.retention.times.is_thinned(from..extent.next);
        if skips_empty_batches {
            from = self.log().next_records(from, upto)?;
            extent = self.log().extent(from, upto, max_bytes, limit.is_first)?;
        }
        let has_more = extent.next < upto;

        let must_copy = is_from_follower || skips_empty_batches;
        let is_recorded = round.recorder.is_some();
        let (mut bytes, in_file) = self.read(from, extent, must_copy, is_recorded)?;
        if skips_empty_batches {
            bytes = without_empty_batches(&bytes);
        }
        if let Some(recorder) = round.recorder {
            recorder.of(self.id).read(request, &bytes);
        }
        Ok(Records { piece: in_file.unwrap_or(Piece::Bytes(bytes)), has_more })
    }

    /// Reads an extent and verifies it, so that corruption does not spread. Returns its bytes, or
    /// else the piece of the file to send, or both if the read `is_recorded`. Records for a
    /// follower must be copied, because they may be truncated before they are sent.
    fn read(
        &mut self,
        from: Offset,
        extent: Extent,
        must_copy: bool,
        is_recorded: bool,
    ) -> Result<(Vec<u8>, Option<Piece>), LogError> {
        let length = extent.bytes.end - extent.bytes.start;
        let disk = self.partition.log.disk_mut();
        // `share` gives an open file for a zero-copy send, or `None` if the disk cannot lend one.
        let open_file =
            if must_copy || length < COPIED_BYTES { None } else { disk.share(&extent.file)? };
        let mut records = Vec::new();
        if length > 0 && (open_file.is_none() || is_recorded) {
            records = disk.read_at(&extent.file, extent.bytes.start, length)?.into_owned();
        }

        match open_file {
            Some(_) => self.log().check_extent(from, &extent)?,
            None => self.log().check_read(&records, from..extent.next)?,
        }
        Ok((records, open_file.map(|file| Piece::InFile(Handle(file), extent.bytes))))
    }

    // ---- Lookups ----

    /// Outputs the result of a lookup, which is a request for one offset. That of a DeleteRecords
    /// follows when it completes. `slot` identifies the request, and the partition in it.
    pub fn look_up(&mut self, lookup: Lookup, slot: Slot, round: &mut Round<'_>) {
        let request = self.next_request();

        // `ask_core` returns an outcome without an offset if the core refuses the lookup.
        let list_offset =
            |current_epoch, wanted| ReplicaInput::list_offset(request, current_epoch, wanted);
        let log_end = Outcome { offset: Some(self.log().leo()), ..ErrorCode::None.into() };

        let outcome = match lookup {
            Lookup::Offset(..) | Lookup::Time(..) if self.has_deleted_records() => {
                ErrorCode::NotLeaderOrFollower.into()
            }
            Lookup::Offset(epoch, wanted) => self.ask_core(list_offset(epoch, wanted), round),
            // The latest offset is the high watermark, which bounds the search.
            Lookup::Time(epoch, ms) => {
                match self.ask_core(list_offset(epoch, OffsetSpec::Latest), round) {
                    Outcome { offset: Some(hw), .. } => self.look_up_time(hw, ms),
                    refused => refused,
                }
            }
            Lookup::EpochEnd(current_epoch, epoch) => {
                self.ask_core(ReplicaInput::end_offset(request, current_epoch, epoch), round)
            }
            // Look up the earliest offset and discard it, so that the replica state machine checks
            // the role and the epoch. That lookup does not depend on the high watermark.
            Lookup::LeaderEnd(epoch) => {
                match self.ask_core(list_offset(epoch, OffsetSpec::Earliest), round) {
                    refused @ Outcome { offset: None, .. } => refused,
                    _ => Outcome { epoch: self.replica().log().epochs.latest(), ..log_end },
                }
            }
            Lookup::LogEnd => log_end,
            // No record is in tiered storage or on its way there, so the leader finds no offset.
            Lookup::Tiered(epoch) => {
                self.ask_core(list_offset(epoch, OffsetSpec::Earliest), round).error.into()
            }
            // A broker asks this before a reassignment removes another replica. This one then
            // flushes at the end of the round, before the outcome is sent.
            Lookup::FlushedEnd => {
                self.expect_removal(round.now_ms);
                log_end
            }
            // Reject a requester with older metadata, because it may not know all the replicas.
            Lookup::Compacted(requester_epoch) => match self.replica().registration() {
                Some(partition) if partition.partition_epoch <= requester_epoch => {
                    Outcome { offset: Some(self.retention.clean(self.log())), ..log_end }
                }
                _ => ErrorCode::FencedLeaderEpoch.into(),
            },
            Lookup::Delete { to, timeout_ms } => {
                return self.delete_records(to, timeout_ms, slot, round);
            }
        };
        round.out.push(Output::Outcome(slot, outcome));
    }

    /// Steps the replica state machine with a lookup, and takes its response.
    fn ask_core(&mut self, input: ReplicaInput, round: &Round<'_>) -> Outcome {
        self.step(input, round);
        match self.held.pop() {
            Some(ReplicaEffect::AnswerListOffset { error, offset, epoch, .. }) => {
                Outcome { offset, epoch, ..error.into() }
            }
            Some(ReplicaEffect::AnswerEndOffset { error, end, .. }) => {
                let (epoch, offset) = end.unzip();
                Outcome { offset, epoch, ..error.into() }
            }
            _ => unreachable!("a lookup ends in its response"),
        }
    }

    /// Finds the first record below `hw` whose timestamp is at least `ms`. For `MAX_TIMESTAMP`, it
    /// finds the record with the largest timestamp.
    fn look_up_time(&mut self, hw: Offset, ms: i64) -> Outcome {
        let times = &self.retention.times;
        let found = if ms == wire::MAX_TIMESTAMP {
            times.latest(self.log(), hw)
        } else {
            times.first_at(self.log(), hw, ms)
        };

        // The outer `None` is a failed read, and the inner one means that no record matches.
        match self.or_note_damage(found) {
            Some(Some(record)) => Outcome {
                offset: Some(record.offset),
                epoch: Some(record.epoch),
                timestamp_ms: Some(record.timestamp_ms),
                ..ErrorCode::None.into()
            },
            Some(None) => ErrorCode::None.into(),
            None => ErrorCode::KafkaStorageError.into(),
        }
    }
}

/// Removes empty batches. The first batch and any undecodable tail are kept.
fn without_empty_batches(mut bytes: &[u8]) -> Vec<u8> {
    let mut kept = Vec::with_capacity(bytes.len());
    for header in headers(bytes) {
        let (batch, rest) = bytes.split_at(header.bytes as usize);
        bytes = rest;
        if header.records > 0 || kept.is_empty() {
            kept.extend_from_slice(batch);
        }
    }
    kept.extend_from_slice(bytes);
    kept
}
