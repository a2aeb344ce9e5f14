//! A leader's reads: fetches, and lookups of offsets.

use super::Hosted;
use crate::partition::records::headers;
use crate::replica::io::{
    FetchRequest, OffsetSpec, ReadRange, ReplicaEffect, ReplicaInput, RequestId,
};
use crate::server::steps::parts::{Fetched, Handle, Lookup, Outcome, Output, Piece, Round, Slot};
use crate::storage::disk::Disk;
use crate::storage::log::{Extent, LogError};
use crate::types::{Epoch, ErrorCode, Offset};
use crate::wire;

/// Below this size, copying records is cheaper than a zero-copy send.
const COPIED_BYTES: u64 = 32 << 10;

/// The number of record bytes that still fit in a response, and whether the next batch could be the
/// response's first. The first batch is allowed to exceed the limit (KIP-74).
type Room = (usize, bool);

impl<D: Disk> Hosted<D> {
    // ---- Fetch ----

    /// Handles a new fetch. Returns the request id that was assigned to the fetch, and the result.
    pub fn fetch(
        &mut self,
        fetch: FetchRequest,
        room: Room,
        round: &Round<'_>,
    ) -> (RequestId, Fetched) {
        let request = self.next_request();
        let replicas = self.replica().registration().map_or(&[][..], |it| &it.replicas);
        if let Some(follower) = fetch.replica_id.filter(|it| replicas.contains(it)) {
            self.follower_starts.insert(follower, (fetch.current_epoch, fetch.log_start));
        }
        self.step(ReplicaInput::fetch(round.now_ms, request, fetch), round);
        (request, self.respond(&fetch, room, round))
    }

    /// Evaluates a parked fetch again (rule F8).
    pub fn reread(
        &mut self,
        (request, fetch): (RequestId, FetchRequest),
        room: Room,
        round: &Round<'_>,
    ) -> Fetched {
        self.step(ReplicaInput::reread(request, fetch), round);
        self.respond(&fetch, room, round)
    }

    /// Returns the leader epoch and the offset that `fetch` may read up to. A parked fetch needs
    /// another read only when one of them changes.
    pub fn epoch_and_read_limit(&self, fetch: &FetchRequest) -> (Option<Epoch>, Offset) {
        let replica = self.replica();
        let upto = if fetch.replica_id.is_some() { replica.leo() } else { replica.hw() };
        (replica.registration().map(|it| it.leader_epoch), upto)
    }

    /// Takes the replica state machine's response to a fetch, and reads the records that it names.
    fn respond(&mut self, fetch: &FetchRequest, room: Room, round: &Round<'_>) -> Fetched {
        let Some(ReplicaEffect::AnswerFetch {
            request, error, hw, log_start, diverging, read, ..
        }) = self.held.pop()
        else {
            unreachable!("a fetch ends in its response")
        };
        let part = Fetched { hw, log_start, diverging, ..error.into() };
        let Some(range) = read else { return part };
        let (bytes, is_first) = (room.0.min(fetch.max_bytes as usize) as u64, room.1);
        let is_followers = fetch.replica_id.is_some();
        let mut read = self.read_range((request, is_followers), range, (bytes, is_first), round);
        if let (Err(error @ LogError::Corrupt { .. }), true) = (&read, self.keeping.is_some()) {
            // The batches before the damage are still served, one at a time.
            self.note_damage(error);
            read = self.read_range((request, is_followers), range, (0, is_first), round);
        }
        let Some((records, is_full)) = self.check_read(read) else {
            // A storage error is retriable, so a consumer keeps trying until another replica leads.
            let fails_over = self.keeping.is_some_and(|keeping| keeping.shares_isr);
            let is_told = (is_followers || !fails_over) && self.partition.failure.is_none();
            return if is_told { ErrorCode::CorruptMessage } else { ErrorCode::KafkaStorageError }
                .into();
        };
        let is_oversized = records.len() as u64 > bytes;
        Fetched { records, is_full, is_oversized, ..part }
    }

    /// Reads up to `bytes` of a range. Also returns whether more of it is left.
    fn read_range(
        &mut self,
        (request, is_followers): (RequestId, bool),
        ReadRange { from, upto }: ReadRange,
        (bytes, is_first): (u64, bool),
        round: &Round<'_>,
    ) -> Result<(Piece, bool), LogError> {
        let (mut from, mut extent) = (from, self.log().extent(from, upto, bytes, is_first)?);
        let is_sifted = !is_followers && self.retention.times.is_thinned(from..extent.next);
        if is_sifted {
            // Skip empty batches. Several clients get stuck on a response that has only those.
            from = self.log().next_records(from, upto)?;
            extent = self.log().extent(from, upto, bytes, is_first)?;
        }
        let is_full = extent.next < upto;
        let must_copy = is_followers || is_sifted;
        let (mut records, shared) =
            self.read((from, extent), must_copy, round.witness.is_some())?;
        if is_sifted {
            records = without_empty_batches(&records);
        }
        round.witness.iter().for_each(|witness| witness.of(self.id).read(request, &records));
        Ok((shared.unwrap_or(Piece::Bytes(records)), is_full))
    }

    /// Reads an extent and verifies it, so that corruption does not spread. Returns its bytes, or
    /// else the piece of the file to send, or both if the read `is_witnessed`. Records for a
    /// follower must be copied, because they may be truncated before they are sent.
    fn read(
        &mut self,
        (from, extent): (Offset, Extent),
        must_copy: bool,
        is_witnessed: bool,
    ) -> Result<(Vec<u8>, Option<Piece>), LogError> {
        let (length, disk) = (extent.bytes.end - extent.bytes.start, self.partition.log.disk_mut());
        let shared =
            if must_copy || length < COPIED_BYTES { None } else { disk.share(&extent.file)? };
        let mut records = Vec::new();
        if length > 0 && (shared.is_none() || is_witnessed) {
            records = disk.read_at(&extent.file, extent.bytes.start, length)?.into_owned();
        }
        match shared {
            _ if self.keeping.is_none() => {}
            Some(_) => self.log().check_extent(from, &extent)?,
            None => self.log().check_read(&records, from..extent.next)?,
        }
        Ok((records, shared.map(|file| Piece::InFile(Handle(file), extent.bytes))))
    }

    // ---- Lookups ----

    pub fn look_up(&mut self, lookup: Lookup, slot: Slot, round: &mut Round<'_>) {
        let request = self.next_request();
        let list =
            |current_epoch, wanted| ReplicaInput::list_offset(request, current_epoch, wanted);
        let log_end = Outcome { offset: Some(self.log().leo()), ..ErrorCode::None.into() };
        let outcome = match lookup {
            Lookup::Offset(epoch, wanted) => self.ask_core(list(epoch, wanted), round),
            Lookup::Time(epoch, ms) => {
                match self.ask_core(list(epoch, OffsetSpec::Latest), round) {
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
                match self.ask_core(list(epoch, OffsetSpec::Earliest), round) {
                    refused @ Outcome { offset: None, .. } => refused,
                    _ => Outcome { epoch: self.replica().log().epochs.latest(), ..log_end },
                }
            }
            Lookup::LogEnd => log_end,
            Lookup::FlushedEnd => {
                self.expect_removal(round.now_ms);
                log_end
            }
            // Reject a requester with older metadata, because it may not know all the replicas.
            Lookup::Compacted(known) => match self.replica().registration() {
                Some(own) if own.partition_epoch <= known => {
                    Outcome { offset: Some(self.retention.clean(self.log())), ..log_end }
                }
                _ => ErrorCode::FencedLeaderEpoch.into(),
            },
            Lookup::Delete { to, timeout_ms } => {
                return self.delete_records((to, timeout_ms), slot, round);
            }
        };
        round.out.push(Output::Outcome(slot, outcome));
    }

    fn ask_core(&mut self, input: ReplicaInput, round: &Round<'_>) -> Outcome {
        self.step(input, round);
        let (error, epoch, offset) = match self.held.pop() {
            Some(ReplicaEffect::AnswerListOffset { error, offset, epoch, .. }) => {
                (error, epoch, offset)
            }
            Some(ReplicaEffect::AnswerEndOffset { error, end, .. }) => {
                (error, end.unzip().0, end.unzip().1)
            }
            _ => unreachable!("a lookup ends in its response"),
        };
        Outcome { offset, epoch, ..error.into() }
    }

    fn look_up_time(&mut self, hw: Offset, ms: i64) -> Outcome {
        let (times, log) = (&self.retention.times, self.log());
        let is_latest = ms == wire::MAX_TIMESTAMP;
        let found = if is_latest { times.latest(log, hw) } else { times.first_at(log, hw, ms) };
        match self.check_read(found) {
            Some(Some((ms, offset, epoch))) => {
                let (timestamp_ms, offset, epoch) = (Some(ms), Some(offset), Some(epoch));
                Outcome { offset, epoch, timestamp_ms, ..ErrorCode::None.into() }
            }
            Some(None) => ErrorCode::None.into(),
            None => ErrorCode::KafkaStorageError.into(),
        }
    }
}

/// Removes empty batches. The first batch and any undecodable tail are kept.
fn without_empty_batches(mut bytes: &[u8]) -> Vec<u8> {
    let mut kept = Vec::with_capacity(bytes.len());
    for header in headers(bytes) {
        let batch;
        (batch, bytes) = bytes.split_at(header.bytes as usize);
        if header.records > 0 || kept.is_empty() {
            kept.extend_from_slice(batch);
        }
    }
    kept.extend_from_slice(bytes);
    kept
}
