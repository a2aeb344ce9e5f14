//! A shard's parked (delayed) fetches, which wait for enough records or for their timeout
//! (rule F9). A connection has at most one.
//!
//! A fetch can involve several shards, and this file tracks only one shard's part of it.

use std::collections::{BTreeMap, BTreeSet};

use super::hosted::{FetchLimit, Hosted};
use super::parts::{FetchUpdate, Fetched, Round, Slot, Ticket, Wait};
use crate::replica::io::{FetchRequest, RequestId};
use crate::storage::disk::Disk;
use crate::types::{Epoch, ErrorCode, Offset};
use crate::witness::PartitionId;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Fetches {
    by_connection: BTreeMap<u64, Fetch>,
    /// The waiting fetches by partition. Entries of completed fetches are removed lazily.
    parked: BTreeMap<PartitionId, Vec<Parked>>,
    /// The connections whose fetch has new results.
    changed: BTreeSet<u64>,
    /// A lower bound on the earliest deadline.
    due_ms: Option<i64>,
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
    /// The results that are in no [`FetchUpdate`] yet, each with its partition's position.
    unsent: Vec<(usize, Fetched)>,
    /// Whether this fetch has had no [`FetchUpdate`] yet.
    is_new: bool,
    /// Whether the fetch must complete at once, however few records it has.
    is_urgent: bool,
}

/// One partition of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Parked {
    ticket: Ticket,
    /// The partition's position in the request.
    position: usize,
    request: RequestId,
    wanted: FetchRequest,
    /// The record bytes read for this partition.
    bytes: usize,
    /// The leader epoch and the offset that the fetch could read up to, at its last read.
    read_state: (Option<Epoch>, Offset),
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
    fn put(&mut self, position: usize, part: Fetched, previous_bytes: usize) {
        self.bytes = self.bytes - previous_bytes + part.records.len();
        if part.records.len() > 0 && self.first_with_records.is_none_or(|first| position < first) {
            self.first_with_records = Some(position);
        }
        // Waiting cannot improve an error, a divergence, or a result that already leaves records
        // unread.
        if part.error != ErrorCode::None || part.diverging.is_some() || part.is_full {
            self.is_urgent = true;
        }
        self.unsent.push((position, part));
    }

    fn is_over(&self, now_ms: i64) -> bool {
        self.is_urgent || self.bytes >= self.wait.min_bytes || now_ms >= self.deadline_ms
    }
}

impl Fetches {
    /// Registers a new fetch. The caller then passes each partition to [`Self::read_first`].
    pub fn begin(&mut self, ticket: Ticket, wait: Wait, now_ms: i64) {
        let fetch = Fetch {
            ticket,
            wait,
            deadline_ms: now_ms.saturating_add(wait.max_ms.into()),
            bytes: 0,
            first_with_records: None,
            unsent: Vec::new(),
            is_new: true,
            is_urgent: false,
        };
        self.by_connection.insert(ticket.connection, fetch);
        self.changed.insert(ticket.connection);
    }

    /// Does a new fetch's first read of one partition. Unless the fetch is then complete, it is
    /// parked to wait for more records in that partition.
    pub fn read_first<D: Disk>(
        &mut self,
        (ticket, position): Slot,
        id: PartitionId,
        wanted: FetchRequest,
        hosted: Option<&mut Hosted<D>>,
        round: &Round<'_>,
    ) {
        let fetch = self.by_connection.get_mut(&ticket.connection).expect("it has begun");
        // This broker has no replica of the partition.
        let Some(hosted) = hosted else {
            fetch.put(position, ErrorCode::NotLeaderOrFollower.into(), 0);
            return;
        };

        let (request, part) =
            hosted.fetch(ticket.connection, wanted, fetch.limit(position, 0), round);
        let bytes = part.records.len();
        fetch.put(position, part, 0);
        if fetch.is_over(round.now_ms) {
            return;
        }

        // Drop the entries of completed fetches only when the vector would otherwise grow.
        let waiting = self.parked.entry(id).or_default();
        if waiting.len() == waiting.capacity() {
            waiting.retain(|parked| pending(&mut self.by_connection, parked.ticket).is_some());
        }
        let read_state = hosted.epoch_and_read_limit(&wanted);
        waiting.push(Parked { ticket, position, request, wanted, bytes, read_state });
    }

    /// Rereads a partition's parked fetches if their epoch or read limit has changed (rule F8).
    /// Only those that must wait longer stay parked. A roll call ends the wait of the followers.
    pub fn reread<D: Disk>(&mut self, id: PartitionId, hosted: &mut Hosted<D>, round: &Round<'_>) {
        let Some(waiting) = self.parked.get_mut(&id) else { return };
        waiting.retain_mut(|parked| {
            let read_state = hosted.epoch_and_read_limit(&parked.wanted);
            let is_called = hosted.awaits_next_after(&parked.wanted);
            if parked.read_state == read_state && !is_called {
                return true;
            }
            parked.read_state = read_state;

            // The fetch may have completed through another partition, or by its timeout.
            let Some(fetch) = pending(&mut self.by_connection, parked.ticket) else { return false };
            // Do not reread a fetch that must complete at once. Other partitions may have been cut
            // short to make room for this partition's records, and a second read could replace
            // those records with an error.
            if fetch.is_urgent {
                return false;
            }

            let limit = fetch.limit(parked.position, parked.bytes);
            let part = hosted.reread(parked.request, parked.wanted, limit, round);
            let previous_bytes = std::mem::replace(&mut parked.bytes, part.records.len());
            fetch.put(parked.position, part, previous_bytes);
            fetch.is_urgent |= is_called;
            self.changed.insert(parked.ticket.connection);
            !fetch.is_over(round.now_ms)
        });
    }

    /// Completes the fetches that wait for a partition that has left this shard.
    pub fn release(&mut self, id: PartitionId) {
        for parked in self.parked.remove(&id).unwrap_or_default() {
            if let Some(fetch) = pending(&mut self.by_connection, parked.ticket) {
                fetch.is_urgent = true;
                self.changed.insert(parked.ticket.connection);
            }
        }
    }

    /// Drops the fetch of a closed connection.
    pub fn forget(&mut self, connection: u64) {
        self.by_connection.remove(&connection);
        self.changed.remove(&connection);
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
        for (connection, fetch) in &self.by_connection {
            if fetch.deadline_ms <= now_ms {
                self.changed.insert(*connection);
            } else if self.due_ms.is_none_or(|due_ms| fetch.deadline_ms < due_ms) {
                self.due_ms = Some(fetch.deadline_ms);
            }
        }
    }

    /// Takes the new results of a connection's fetch, and removes the fetch if it is complete.
    fn take_update(&mut self, connection: u64, now_ms: i64) -> FetchUpdate {
        let fetch = self.by_connection.get_mut(&connection).expect("it has changed");
        let update = FetchUpdate {
            ticket: fetch.ticket,
            is_followers: fetch.wait.is_followers,
            parts: std::mem::take(&mut fetch.unsent),
            is_first: std::mem::take(&mut fetch.is_new),
            is_last: fetch.is_over(now_ms),
        };

        if update.is_last {
            self.by_connection.remove(&connection);
        } else if self.due_ms.is_none_or(|due_ms| fetch.deadline_ms < due_ms) {
            self.due_ms = Some(fetch.deadline_ms);
        }
        update
    }
}

/// Returns the fetch with this ticket, unless it has completed.
fn pending(by_connection: &mut BTreeMap<u64, Fetch>, ticket: Ticket) -> Option<&mut Fetch> {
    by_connection.get_mut(&ticket.connection).filter(|fetch| fetch.ticket == ticket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_waits_until_its_deadline_unless_its_connection_has_gone() {
        let wait = Wait { is_followers: false, min_bytes: 1, max_bytes: 1, max_ms: 100 };
        let mut fetches = Fetches::default();
        for connection in 0..2 {
            fetches.begin(Ticket { connection, request: 0 }, wait, 0);
        }
        assert!(fetches.fetch_updates(0).iter().all(|update| update.is_first && !update.is_last));

        fetches.forget(0);
        assert!(fetches.fetch_updates(99).is_empty());
        let ended = fetches.fetch_updates(100);
        assert!(matches!(ended[..], [FetchUpdate { ticket: Ticket { connection: 1, .. }, .. }]));
        assert_eq!(fetches, Fetches::default());
    }
}
