//! A shard's parked (delayed) fetches, which wait for enough records or for their timeout
//! (rule F9). A connection has at most one.

use std::collections::{BTreeMap, BTreeSet};

use super::hosted::Hosted;
use super::parts::{Fetched, Round, Share, Ticket, Wait};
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
    first: Option<usize>,
    news: Vec<(usize, Fetched)>,
    is_new: bool,
    is_urgent: bool,
}

/// One partition of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Parked {
    ticket: Ticket,
    place: usize,
    asked: (RequestId, FetchRequest),
    /// The record bytes read for this partition.
    bytes: usize,
    /// See [`Hosted::epoch_and_read_limit`].
    seen: (Option<Epoch>, Offset),
}

impl Fetch {
    /// Returns how many bytes the partition at position `place` may add to the response, and
    /// whether it would be the first partition with records. `own` is the size of the partition's
    /// previous result, which the next read replaces.
    fn room(&self, place: usize, own: usize) -> (usize, bool) {
        let is_first = self.first.is_none_or(|first| place <= first);
        (self.wait.max_bytes.saturating_sub(self.bytes - own), is_first)
    }

    /// Replaces the result at position `place`. `own` is the size of the previous result's records.
    fn put(&mut self, place: usize, part: Fetched, own: usize) {
        self.bytes = self.bytes - own + part.records.len();
        if part.records.len() > 0 {
            self.first = Some(self.first.unwrap_or(place).min(place));
        }
        self.is_urgent |= part.error != ErrorCode::None || part.diverging.is_some() || part.is_full;
        self.news.push((place, part));
    }

    fn is_over(&self, now_ms: i64) -> bool {
        self.is_urgent || self.bytes >= self.wait.min_bytes || now_ms >= self.deadline_ms
    }
}

impl Fetches {
    /// Registers a new fetch. The caller then passes each of its partitions to [`Self::look`].
    pub fn begin(&mut self, ticket: Ticket, wait: Wait, now_ms: i64) {
        let deadline_ms = now_ms.saturating_add(wait.max_ms.into());
        let (bytes, first, news, is_urgent) = Default::default();
        let fetch =
            Fetch { ticket, wait, deadline_ms, bytes, first, news, is_new: true, is_urgent };
        self.by_connection.insert(ticket.connection, fetch);
        self.changed.insert(ticket.connection);
    }

    /// Does a new fetch's first read of one partition. Unless the fetch is then complete, it is
    /// parked to wait for more records in that partition.
    pub fn look<D: Disk>(
        &mut self,
        (ticket, id, place): (Ticket, PartitionId, usize),
        wanted: FetchRequest,
        hosted: Option<&mut Hosted<D>>,
        round: &Round<'_>,
    ) {
        let fetch = self.by_connection.get_mut(&ticket.connection).expect("it has begun");
        let Some(hosted) = hosted else {
            return fetch.put(place, ErrorCode::NotLeaderOrFollower.into(), 0);
        };
        let (request, part) = hosted.fetch(wanted, fetch.room(place, 0), round);
        let bytes = part.records.len();
        fetch.put(place, part, 0);
        if !fetch.is_over(round.now_ms) {
            let all = self.parked.entry(id).or_default();
            if all.len() == all.capacity() {
                all.retain(|it| open(&mut self.by_connection, it.ticket).is_some());
            }
            let (asked, seen) = ((request, wanted), hosted.epoch_and_read_limit(&wanted));
            all.push(Parked { ticket, place, asked, bytes, seen });
        }
    }

    /// Rereads a partition's parked fetches if their epoch or read limit has changed (rule F8).
    pub fn reread<D: Disk>(&mut self, id: PartitionId, hosted: &mut Hosted<D>, round: &Round<'_>) {
        let Some(all) = self.parked.get_mut(&id) else { return };
        all.retain_mut(|parked| {
            let seen = hosted.epoch_and_read_limit(&parked.asked.1);
            if std::mem::replace(&mut parked.seen, seen) == seen {
                return true;
            }
            // Do not reread a fetch that must complete at once. Other partitions may have been cut
            // short to make room for this partition's records, and a second read could replace
            // those records with an error.
            let fetch = open(&mut self.by_connection, parked.ticket).filter(|it| !it.is_urgent);
            let Some(fetch) = fetch else { return false };
            let part = hosted.reread(parked.asked, fetch.room(parked.place, parked.bytes), round);
            let before = std::mem::replace(&mut parked.bytes, part.records.len());
            fetch.put(parked.place, part, before);
            self.changed.insert(parked.ticket.connection);
            !fetch.is_over(round.now_ms)
        });
    }

    /// Completes the fetches that wait for a partition that has left this shard.
    pub fn release(&mut self, id: PartitionId) {
        for parked in self.parked.remove(&id).unwrap_or_default() {
            if let Some(fetch) = open(&mut self.by_connection, parked.ticket) {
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

    /// Returns the earliest time at which [`Self::shares`] may time out a fetch.
    pub fn due_ms(&self) -> Option<i64> {
        self.due_ms
    }

    /// Returns a [`Share`] for each fetch that has new results or has timed out.
    pub fn shares(&mut self, now_ms: i64) -> Vec<Share> {
        if self.due_ms.is_some_and(|it| it <= now_ms) {
            let deadlines = self.by_connection.iter().map(|(id, it)| (*id, it.deadline_ms));
            self.changed.extend(deadlines.clone().filter(|it| it.1 <= now_ms).map(|it| it.0));
            self.due_ms = deadlines.map(|it| it.1).filter(|it| *it > now_ms).min();
        }
        let share = |connection| {
            let fetch = self.by_connection.get_mut(&connection).expect("it has changed");
            let share = Share {
                ticket: fetch.ticket,
                is_followers: fetch.wait.is_followers,
                parts: std::mem::take(&mut fetch.news),
                is_first: std::mem::take(&mut fetch.is_new),
                is_last: fetch.is_over(now_ms),
            };
            if share.is_last {
                self.by_connection.remove(&connection);
            } else {
                self.due_ms = Some(self.due_ms.unwrap_or(i64::MAX).min(fetch.deadline_ms));
            }
            share
        };
        std::mem::take(&mut self.changed).into_iter().map(share).collect()
    }
}

/// Returns the fetch with this ticket, unless it has completed.
fn open(all: &mut BTreeMap<u64, Fetch>, ticket: Ticket) -> Option<&mut Fetch> {
    all.get_mut(&ticket.connection).filter(|it| it.ticket == ticket)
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
        assert!(fetches.shares(0).iter().all(|it| it.is_first && !it.is_last));
        fetches.forget(0);
        assert!(fetches.shares(99).is_empty());
        let ended = fetches.shares(100);
        assert!(matches!(ended[..], [Share { ticket: Ticket { connection: 1, .. }, .. }]));
        assert_eq!(fetches, Fetches::default());
    }
}
