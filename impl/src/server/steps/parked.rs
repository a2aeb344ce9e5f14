//! A shard's parked (delayed) fetches, which wait for enough records or for their timeout
//! (rule F9). A connection has at most one.
//!
//! A fetch can involve several shards, and this file tracks only one shard's part of it.
//!
//! While a connection stays in one session, a partition stays parked from one fetch to the next. It
//! *rests* once its fetcher is sure to know all about it, and then costs nothing. It is *stirred*
//! when that may have changed, and the next fetch reads it again.

mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::hosted::{FetchLimit, Hosted, ReadState};
use super::parts::{FetchUpdate, Fetched, Parts, Round, Scope, Ticket, Wait};
use crate::process_log::PartitionId;
use crate::replica::io::{FetchRequest, RequestId};
use crate::storage::disk::Disk;
use crate::types::{ErrorCode, Offset};
use sweep::Sweep;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Fetches {
    by_connection: BTreeMap<u64, Reader>,
    /// The parked partitions, each with its connection and its position there.
    parked: BTreeSet<Watcher>,
    /// The connections whose fetch has new results.
    changed: BTreeSet<u64>,
    /// A lower bound on the earliest deadline.
    due_ms: Option<i64>,
}

type Watcher = (PartitionId, u64, usize);

/// What one connection reads from this shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Reader {
    /// The fetch that has not completed. Only a session outlives it.
    fetch: Option<Fetch>,
    has_session: bool,
    /// The partitions, by position.
    parts: BTreeMap<usize, Part>,
    /// The positions that the next fetch of the session must read.
    stirred: BTreeSet<usize>,
    sweep: Sweep,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Fetch {
    ticket: Ticket,
    wait: Wait,
    deadline_ms: i64,
    /// The total size of the records read for all partitions of this fetch.
    bytes: usize,
    /// The position of the first partition that has records.
    first_with_records: Option<usize>,
    /// The results that are in no [`FetchUpdate`] yet.
    unsent: Parts<Fetched>,
    /// Whether this fetch has had no [`FetchUpdate`] yet. The response waits for the first, but may
    /// be sent without a later one.
    is_new: bool,
    /// Whether the fetch must complete at once, however few records it has.
    is_urgent: bool,
}

/// One partition of a fetch or a session.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Part {
    id: PartitionId,
    wanted: FetchRequest,
    /// `None` until the replica has seen `wanted` arrive.
    request: Option<RequestId>,
    /// The record bytes that the current fetch has read for this partition.
    bytes: usize,
    /// The partition's state at the last read.
    read_state: Option<ReadState>,
    /// The high watermark and the log start that the fetcher is sure to have been told last.
    told: Option<[Option<Offset>; 2]>,
}

impl Fetch {
    /// Returns how much the partition at `position` may add to the response. `previous_bytes`
    /// is the size of the partition's previous result, which the next read replaces.
    fn limit(&self, position: usize, previous_bytes: usize) -> FetchLimit {
        let bytes_of_others = self.bytes - previous_bytes;
        FetchLimit {
            bytes: self.wait.max_bytes.saturating_sub(bytes_of_others),
            is_first: self.first_with_records.is_none_or(|first| position <= first),
        }
    }

    /// Replaces the result at `position`, which had `previous_bytes` of records.
    fn put(&mut self, id: PartitionId, position: usize, part: Fetched, previous_bytes: usize) {
        self.bytes = self.bytes - previous_bytes + part.records.len();
        if part.records.len() > 0 && self.first_with_records.is_none_or(|first| position < first) {
            self.first_with_records = Some(position);
        }
        self.is_urgent |= cannot_improve(&part);
        self.unsent.push((id, position, part));
    }

    fn is_over(&self, now_ms: i64) -> bool {
        self.is_urgent || self.bytes >= self.wait.min_bytes || now_ms >= self.deadline_ms
    }
}

/// Waiting cannot improve an error, a divergence, or a result that already leaves records unread.
fn cannot_improve(part: &Fetched) -> bool {
    part.error != ErrorCode::None || part.diverging.is_some() || part.is_full
}

impl Reader {
    /// Reads the partition at `position` for the current fetch. `hosted` is `None` if this broker
    /// has no replica of it.
    fn read<D: Disk>(
        &mut self,
        position: usize,
        hosted: Option<&mut Hosted<D>>,
        round: &Round<'_>,
    ) {
        let fetch = self.fetch.as_mut().expect("it has begun");
        let part = self.parts.get_mut(&position).expect("it is a part");
        let limit = fetch.limit(position, part.bytes);

        let mut result = Fetched::from(ErrorCode::NotLeaderOrFollower);
        if let Some(hosted) = hosted {
            if let Some(request) = part.request {
                result = hosted.reread(request, part.wanted, limit, round);
            } else {
                let request;
                (request, result) =
                    hosted.fetch(fetch.ticket.connection, part.wanted, limit, round);
                part.request = Some(request);
            }
            part.read_state = Some(hosted.read_state(&part.wanted));
        }

        // A result is quiet if it has nothing but the two offsets. A session omits it if they are
        // known, unless the leader wants to hear from this follower again.
        let is_quiet = result.records.len() == 0 && !cannot_improve(&result);
        let rests = is_quiet && fetch.is_new;
        let offsets = rests.then_some([result.hw, result.log_start]);
        let is_known = rests && std::mem::replace(&mut part.told, offsets) == offsets;
        let may_rest = part.read_state.is_some_and(|state| state.may_rest);
        if !(is_known && may_rest) {
            let previous_bytes = std::mem::replace(&mut part.bytes, result.records.len());
            fetch.put(part.id, position, result, previous_bytes);
        }

        if !rests {
            part.told = None;
            self.stir(position);
        }
    }

    fn stir(&mut self, position: usize) {
        if self.has_session {
            self.stirred.insert(position);
        }
    }
}

impl Fetches {
    /// Registers a new fetch. Returns the partitions that it must read, with their positions. The
    /// caller passes each to [`Self::read_first`].
    ///
    /// A follower gets a response for each partition once in `sweep_ms`, even if it rests.
    pub fn begin(
        &mut self,
        ticket: Ticket,
        wait: Wait,
        scope: Scope,
        parts: Parts<FetchRequest>,
        sweep_ms: i64,
        now_ms: i64,
    ) -> Vec<(PartitionId, usize)> {
        let connection = ticket.connection;
        let has_session = scope != Scope::Alone;
        match scope {
            Scope::Continues(leaving) => self.drop_parts(connection, &leaving),
            Scope::Alone | Scope::Opens => self.forget(connection),
        }

        let reader = self.by_connection.entry(connection).or_default();
        reader.has_session = has_session;
        reader.fetch = Some(Fetch {
            ticket,
            wait,
            deadline_ms: now_ms.saturating_add(wait.max_ms.into()),
            bytes: 0,
            first_with_records: None,
            unsent: Vec::new(),
            is_new: true,
            is_urgent: false,
        });
        self.changed.insert(connection);

        let mut positions = Vec::from_iter(std::mem::take(&mut reader.stirred));
        for (id, position, wanted) in parts {
            let same = reader.parts.get(&position).filter(|earlier| earlier.wanted == wanted);
            let told = same.and_then(|earlier| earlier.told);
            let part = Part { id, wanted, request: None, bytes: 0, read_state: None, told };
            reader.parts.insert(position, part);
            positions.push(position);
        }

        // The leader counts a follower as caught up only as of its last fetch. Without these
        // responses, the first record after a long rest would make it lag (rule C1).
        if has_session && wait.is_followers {
            for position in reader.sweep.take_due(reader.parts.keys(), sweep_ms, now_ms) {
                if let Some(part) = reader.parts.get_mut(&position)
                    && part.request.is_some()
                {
                    part.told = None;
                    positions.push(position);
                }
            }
        }

        positions.sort_unstable();
        positions.dedup();
        positions.into_iter().map(|position| (reader.parts[&position].id, position)).collect()
    }

    /// Does a new fetch's first read of one partition. Unless the fetch is then complete and has no
    /// session, it is parked to wait for more records in that partition.
    pub fn read_first<D: Disk>(
        &mut self,
        connection: u64,
        position: usize,
        hosted: Option<&mut Hosted<D>>,
        round: &Round<'_>,
    ) {
        let reader = self.by_connection.get_mut(&connection).expect("it has begun");
        let part = reader.parts.get_mut(&position).expect("it is a part");
        part.bytes = 0;
        let id = part.id;
        reader.read(position, hosted, round);

        let waits = reader.fetch.as_ref().is_some_and(|fetch| !fetch.is_over(round.now_ms));
        if waits || reader.has_session {
            self.parked.insert((id, connection, position));
        }
    }

    /// Rereads a partition's parked fetches if their result has changed (rule F8). A leadership
    /// check ends the wait of the followers. A follower hears of new offsets alone with its next
    /// fetch.
    pub fn reread<D: Disk>(&mut self, id: PartitionId, hosted: &mut Hosted<D>, round: &Round<'_>) {
        for &(_, connection, position) in self.parked.range(watchers_of(id)) {
            let reader = self.by_connection.get_mut(&connection).expect("it is parked");
            let part = &reader.parts[&position];
            let read_state = hosted.read_state(&part.wanted);
            let is_called = hosted.awaits_next_after(&part.wanted);
            if part.read_state == Some(read_state) && !is_called {
                continue;
            }

            // Do not reread a fetch that must complete at once. Other partitions may have been cut
            // short to make room for this partition's records, and a second read could replace
            // those records with an error.
            let waits = reader.fetch.as_ref().is_some_and(|fetch| !fetch.is_urgent);
            let has_news = part.wanted.replica_id.is_none()
                || part.read_state.is_none_or(|last| last.reach != read_state.reach);
            if !(waits && (has_news || is_called)) {
                reader.stir(position);
                continue;
            }

            reader.read(position, Some(&mut *hosted), round);
            if let Some(fetch) = &mut reader.fetch {
                fetch.is_urgent |= is_called;
            }
            self.changed.insert(connection);
        }
    }

    /// Completes the fetches that wait for a partition that has left this shard.
    pub fn release(&mut self, id: PartitionId) {
        for &(_, connection, position) in self.parked.range(watchers_of(id)) {
            let reader = self.by_connection.get_mut(&connection).expect("it is parked");
            reader.stir(position);
            if let Some(fetch) = &mut reader.fetch {
                fetch.is_urgent = true;
                self.changed.insert(connection);
            }
        }
    }

    /// Drops a connection's fetch and its session.
    pub fn forget(&mut self, connection: u64) {
        self.changed.remove(&connection);
        let Some(reader) = self.by_connection.remove(&connection) else { return };
        for (position, part) in reader.parts {
            self.parked.remove(&(part.id, connection, position));
        }
    }

    /// Takes the partitions at these positions out of a session.
    fn drop_parts(&mut self, connection: u64, positions: &[usize]) {
        let Some(reader) = self.by_connection.get_mut(&connection) else { return };
        for position in positions {
            reader.stirred.remove(position);
            if let Some(part) = reader.parts.remove(position) {
                self.parked.remove(&(part.id, connection, *position));
            }
        }
    }

    /// Returns the earliest time at which [`Self::fetch_updates`] may time out a fetch.
    pub fn due_ms(&self) -> Option<i64> {
        self.due_ms
    }

    /// Returns a [`FetchUpdate`] for each fetch that has new results or has timed out.
    pub fn fetch_updates(&mut self, now_ms: i64) -> Vec<FetchUpdate> {
        if self.due_ms.is_some_and(|due_ms| due_ms <= now_ms) {
            self.time_out(now_ms);
        }
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(|connection| self.take_update(connection, now_ms)).collect()
    }

    /// Marks the fetches that are past their deadline as changed, and finds the next deadline.
    fn time_out(&mut self, now_ms: i64) {
        self.due_ms = None;
        for (connection, reader) in &self.by_connection {
            let Some(fetch) = &reader.fetch else { continue };
            if fetch.deadline_ms <= now_ms {
                self.changed.insert(*connection);
            } else if self.due_ms.is_none_or(|due_ms| fetch.deadline_ms < due_ms) {
                self.due_ms = Some(fetch.deadline_ms);
            }
        }
    }

    /// Takes the new results of a connection's fetch, and removes the fetch if it is complete.
    fn take_update(&mut self, connection: u64, now_ms: i64) -> FetchUpdate {
        let reader = self.by_connection.get_mut(&connection).expect("it has changed");
        let fetch = reader.fetch.as_mut().expect("it has changed");
        let update = FetchUpdate {
            ticket: fetch.ticket,
            is_followers: fetch.wait.is_followers,
            parts: std::mem::take(&mut fetch.unsent),
            is_first: std::mem::take(&mut fetch.is_new),
            is_last: fetch.is_over(now_ms),
        };

        if !update.is_last {
            if self.due_ms.is_none_or(|due_ms| fetch.deadline_ms < due_ms) {
                self.due_ms = Some(fetch.deadline_ms);
            }
        } else if reader.has_session {
            reader.fetch = None;
        } else {
            self.forget(connection);
        }
        update
    }
}

fn watchers_of(id: PartitionId) -> RangeInclusive<Watcher> {
    (id, 0, 0)..=(id, u64::MAX, usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_waits_until_its_deadline_unless_its_connection_has_gone() {
        let wait = Wait { is_followers: false, min_bytes: 1, max_bytes: 1, max_ms: 100 };
        let mut fetches = Fetches::default();
        for connection in 0..2 {
            fetches.begin(Ticket { connection, request: 0 }, wait, Scope::Alone, Vec::new(), 0, 0);
        }
        assert!(fetches.fetch_updates(0).iter().all(|update| update.is_first && !update.is_last));

        fetches.forget(0);
        assert!(fetches.fetch_updates(99).is_empty());
        let ended = fetches.fetch_updates(100);
        assert!(matches!(ended[..], [FetchUpdate { ticket: Ticket { connection: 1, .. }, .. }]));
        assert_eq!(fetches, Fetches::default());
    }
}
