//! A replica's exchange of producer state with the other replicas.
//!
//! A follower that resumes at its leader's log start has never seen the deleted batches, and could
//! not recognise their retries. So it asks the leader for that state, before it fetches again and
//! joins the ISR. A leader that lacks the state asks the members of its ISR.

use serde::{Deserialize, Serialize};

use super::{Hosted, Standing};
use crate::process_log::PartitionId;
use crate::storage::disk::Disk;
use crate::storage::log::snapshot::Entry;
use crate::types::{BrokerId, Epoch, Offset};

/// The pause after an attempt that has failed. It doubles with each further one, up to a minute.
const PAUSE_MS: i64 = 125;
const MAX_DOUBLINGS: usize = 9;

/// A request for the producer state of the records below an offset.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct ProducersQuery {
    leader_epoch: Epoch,
    below: Offset,
}

pub type Queries = Vec<(PartitionId, ProducersQuery)>;

/// The result of each query in turn. It may end early, and the rest is then asked again.
pub type Results = Vec<Option<Vec<Entry>>>;

/// What a request to one broker has brought.
pub struct ProducersResponse {
    pub source: BrokerId,
    pub queries: Queries,
    pub results: Results,
}

/// A replica's failed attempts to get the producer state that it is missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Attempts {
    count: usize,
    next_ms: i64,
    /// Whether a request has ended since the replica was last in sync. It waits for only one,
    /// because the leader's log start may pass it each time.
    has_waited: bool,
}

impl<D: Disk> Hosted<D> {
    /// Notes the bounds of any producer state that has just gone missing.
    pub(super) fn bound_missing_producers(&mut self, wall_ms: i64) {
        if let Some(newest) = self.newest_producer
            && self.partition.producers.bound_missing(newest, wall_ms)
        {
            self.producers_attempts = Attempts { count: 0, next_ms: 0, ..self.producers_attempts };
        }
        if self.standing == Standing::InSync {
            self.producers_attempts.has_waited = false;
        }
    }

    /// Whether a follower holds back its fetch, because it has yet to ask for its missing batches.
    pub(super) fn awaits_producers(&self) -> bool {
        let lacks_batches =
            self.partition.producers.missing().is_some_and(|missing| missing.has_batches);
        lacks_batches && !self.producers_attempts.has_waited && self.standing != Standing::InSync
    }

    /// Returns whom to ask now for the missing producer state, and what.
    pub fn producers_query(&self, now_ms: i64) -> Option<(BrokerId, ProducersQuery)> {
        let missing = self.partition.producers.missing()?;
        let partition = self.replica().registration()?;
        if now_ms < self.producers_attempts.next_ms {
            return None;
        }

        let me = self.replica().id();
        let source = match self.replica().leader() {
            Some(leader) => {
                let isr = leader.isr.membership.committed();
                let others: Vec<_> = isr.iter().filter(|member| **member != me).collect();
                *others[self.producers_attempts.count.checked_rem(others.len())?]
            }
            None => partition.leader.filter(|leader| *leader != me)?,
        };
        Some((
            source,
            ProducersQuery { leader_epoch: partition.leader_epoch, below: missing.below },
        ))
    }

    /// Responds to another replica, if the records in question are committed in this log. Only a
    /// leader passes on state with parts missing, since nobody may know better.
    pub fn producers_for(&self, query: ProducersQuery) -> Option<Vec<Entry>> {
        let replica = self.replica();
        let producers = &self.partition.producers;
        let is_source = replica.leader().is_some()
            || (self.standing == Standing::InSync && producers.missing().is_none());
        let is_current = replica.registration()?.leader_epoch == query.leader_epoch;
        (is_source && is_current && replica.hw() >= query.below)
            .then(|| producers.knowledge_below(query.below))
    }

    /// Takes the response to a query, or `None` if there was none.
    pub fn learn_producers(
        &mut self,
        query: ProducersQuery,
        entries: Option<&[Entry]>,
        now_ms: i64,
    ) {
        self.producers_attempts.has_waited = true;

        // The log may have started over meanwhile.
        let missing = self.partition.producers.missing();
        if missing.is_none_or(|missing| missing.below != query.below) {
            return;
        }

        let Some(entries) = entries else {
            let count = self.producers_attempts.count;
            let next_ms = now_ms + (PAUSE_MS << count.min(MAX_DOUBLINGS));
            self.producers_attempts = Attempts { count: count + 1, next_ms, has_waited: true };
            return;
        };
        self.supply_producers(entries);
    }

    /// Replaces the producer state that is missing, if any, with these entries of a snapshot.
    pub fn supply_producers(&mut self, entries: &[Entry]) {
        let Some(missing) = self.partition.producers.missing() else { return };
        self.partition.producers.learn(entries);
        if missing.has_batches {
            self.partition.log.sweep_again();
        }
    }
}
