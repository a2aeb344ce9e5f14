//! Splits a fetch into work for the shards, with or without a session.

use std::collections::BTreeSet;

use super::{ByShard, Named, Split, Splitter, work_by_shard};
use crate::replica::io::FetchRequest;
use crate::server::metadata::MAX_PARTITIONS;
use crate::server::steps::exchange::{Asked, Exchange, Increment, Shape};
use crate::server::steps::parts::{Scope, Wait, Work};
use crate::server::steps::sessions::{
    Change, Changes, FINAL_EPOCH, Fetcher, NO_SESSION, OPENING_EPOCH, Session, Sessions, successor,
};
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, ReplicaState, TopicId};

/// The fields common to fetches by topic id and by topic name.
pub(super) struct CommonFetch<'a> {
    fetcher: Fetcher,
    max_wait_ms: i32,
    min_bytes: i32,
    max_bytes: i32,
    session_id: i32,
    session_epoch: i32,
    topics: Vec<FetchTopic<'a, wire::FetchPartition>>,
    /// The partitions that leave the session.
    forgotten: Vec<FetchTopic<'a, i32>>,
}

struct FetchTopic<'a, P> {
    /// `None` if the request names the topic by its id.
    name: Option<&'a str>,
    id: TopicId,
    partitions: &'a [P],
}

impl<P> FetchTopic<'_, P> {
    fn named(&self) -> Named<'_> {
        self.name.map_or(Named::Id(self.id), Named::Name)
    }
}

impl Splitter<'_> {
    pub(super) fn fetch(
        &self,
        asked: Asked,
        wanted: &CommonFetch<'_>,
        sessions: Option<&mut Sessions>,
    ) -> Split {
        let may_open = sessions.is_some() && wanted.session_epoch == OPENING_EPOCH;
        let mut none = Sessions::default();
        let sessions = sessions.unwrap_or(&mut none);

        let is_full = wanted.session_id == NO_SESSION
            || matches!(wanted.session_epoch, OPENING_EPOCH | FINAL_EPOCH);
        if is_full {
            return self.full_fetch(asked, wanted, sessions, may_open);
        }

        let continued = match &mut sessions.current {
            Some(session) => self.incremental_fetch(asked, wanted, session),
            None => Err(ErrorCode::FetchSessionIdNotFound),
        };
        continued.unwrap_or_else(|error| {
            let wait = self.wait(wanted, false);
            let shards = sessions.close();
            let parts: ByShard<_> = shards.into_iter().map(|shard| (shard, Vec::new())).collect();
            let exchange = Exchange::of_records(asked, wait, parts.len(), Shape::new(), error, &[]);
            (exchange, work_by_shard(parts, |parts| Work::Fetch(wait, Scope::Alone, parts)))
        })
    }

    /// Splits a fetch that names all its partitions.
    fn full_fetch(
        &self,
        asked: Asked,
        wanted: &CommonFetch<'_>,
        sessions: &mut Sessions,
        may_open: bool,
    ) -> Split {
        let mut parts = ByShard::new();
        let mut errors = Vec::new();
        let mut shape = Shape::new();
        for topic in &wanted.topics {
            for partition in topic.partitions {
                let position = errors.len();
                match self.catalog.find(topic.named(), partition.partition) {
                    Err(error) => errors.push(Some(error)),
                    Ok(route) => {
                        let fetch = core_fetch(wanted.fetcher.replica, partition);
                        parts.entry(route.shard).or_default().push((route.id, position, fetch));
                        errors.push(None);
                    }
                }
            }
            let indexes = topic.partitions.iter().map(|partition| partition.partition).collect();
            shape.push((topic.name.unwrap_or_default().to_owned(), topic.id, indexes));
        }

        // A fetch with an error in any partition does not wait for records.
        let has_errors = errors.iter().any(Option::is_some);
        let wait = self.wait(wanted, !has_errors && !parts.is_empty());

        // An empty fetch that names no session leaves the current one alone. That is how a follower
        // ends the wait of its parked fetch.
        let is_nudge = errors.is_empty() && wanted.session_id == NO_SESSION;
        let former_shards = if is_nudge { BTreeSet::new() } else { sessions.close() };

        let mut session_id = NO_SESSION;
        if may_open
            && (wait.is_followers || !has_errors)
            && let Some(session) = sessions.open(wanted.fetcher, &parts)
        {
            self.note_names(wanted, session);
            session_id = session.id;
        }

        let mut work = Vec::new();
        for shard in former_shards.into_iter().filter(|shard| !parts.contains_key(shard)) {
            work.push((shard, Work::Fetch(wait, Scope::Alone, Vec::new())));
        }
        let scope = if session_id == NO_SESSION { Scope::Alone } else { Scope::Opens };
        work.extend(work_by_shard(parts, |parts| Work::Fetch(wait, scope.clone(), parts)));

        let exchange =
            Exchange::of_records(asked, wait, work.len(), shape, ErrorCode::None, &errors);
        (exchange.in_session(session_id, None), work)
    }

    /// Splits a fetch that names only what has changed in its session. An error ends the session.
    fn incremental_fetch(
        &self,
        asked: Asked,
        wanted: &CommonFetch<'_>,
        session: &mut Session,
    ) -> Result<Split, ErrorCode> {
        let is_same = (session.id, session.fetcher) == (wanted.session_id, wanted.fetcher);
        let id_of = |name: &str| Some(self.catalog.find(Named::Name(name), 0).ok()?.id.0);
        if !is_same || !session.has_current_names(self.catalog.version(), id_of) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if session.epoch != wanted.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        session.epoch = successor(session.epoch);

        let mut changes = Changes::new();
        let mut increment = Increment::default();
        self.change_session(wanted, session, &mut changes, &mut increment)?;
        if !(1..=MAX_PARTITIONS).contains(&session.len()) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        self.note_names(wanted, session);
        increment.names = session.names.clone();

        // Any shard of the session may have news.
        let wait = self.wait(wanted, increment.results.is_empty());
        let mut work = Vec::new();
        for shard in &session.shards {
            let Change { leaving, parts } = changes.remove(shard).unwrap_or_default();
            work.push((*shard, Work::Fetch(wait, Scope::Continues(leaving), parts)));
        }

        let exchange =
            Exchange::of_records(asked, wait, work.len(), Shape::new(), ErrorCode::None, &[]);
        Ok((exchange.in_session(session.id, Some(increment)), work))
    }

    /// Removes, adds and updates the partitions that a fetch names. Those that are unknown get
    /// their errors in `increment`.
    fn change_session(
        &self,
        wanted: &CommonFetch<'_>,
        session: &mut Session,
        changes: &mut Changes,
        increment: &mut Increment,
    ) -> Result<(), ErrorCode> {
        for topic in &wanted.forgotten {
            // A topic that is named by its id may have been deleted.
            let id = self.catalog.find(topic.named(), 0).map_or(topic.id, |route| route.id.0);
            for index in topic.partitions {
                session.remove((id, *index), changes);
            }
        }

        let mut named = BTreeSet::new();
        let is_followers = wanted.fetcher.replica.replica_id.is_some();
        for topic in &wanted.topics {
            for partition in topic.partitions {
                let index = partition.partition;
                let found = self.catalog.find(topic.named(), index);
                let id = found.as_ref().map_or((topic.id, index), |route| route.id);
                if !named.insert(id) {
                    return Err(ErrorCode::FetchSessionIdNotFound);
                }

                match found {
                    Ok(route) => {
                        let fetch = core_fetch(wanted.fetcher.replica, partition);
                        session.put(id, route.shard, fetch, changes);
                    }
                    // A session keeps no unknown partition. A follower names it again after the
                    // error, but a consumer would take it for a member.
                    Err(error) if is_followers && topic.name.is_none() => {
                        session.remove(id, changes);
                        increment.results.insert(session.last_position(), (id, error.into()));
                    }
                    Err(_) => return Err(ErrorCode::FetchSessionIdNotFound),
                }
            }
        }
        Ok(())
    }

    fn note_names(&self, wanted: &CommonFetch<'_>, session: &mut Session) {
        for name in wanted.topics.iter().filter_map(|topic| topic.name) {
            if let Ok(route) = self.catalog.find(Named::Name(name), 0) {
                session.note_name(route.id.0, name);
            }
        }
    }

    fn wait(&self, wanted: &CommonFetch<'_>, may_wait: bool) -> Wait {
        let capped = |bytes: i32| (bytes.max(0) as usize).min(self.max_bytes);
        Wait {
            is_followers: wanted.fetcher.replica.replica_id.is_some(),
            min_bytes: capped(wanted.min_bytes),
            max_bytes: capped(wanted.max_bytes),
            max_ms: if may_wait { wanted.max_wait_ms.clamp(0, self.max_wait_ms) } else { 0 },
        }
    }
}

impl<'a> CommonFetch<'a> {
    pub(super) fn by_id(request: &'a wire::FetchRequest<'_>) -> Self {
        let topics = request.topics.iter().map(|topic| FetchTopic {
            name: None,
            id: topic.topic_id,
            partitions: &topic.partitions[..],
        });
        let forgotten = request.forgotten_topics.iter().map(|topic| FetchTopic {
            name: None,
            id: topic.topic_id,
            partitions: &topic.partitions[..],
        });

        Self {
            fetcher: fetcher(request.replica_state, false),
            max_wait_ms: request.max_wait_ms,
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            session_id: request.session_id,
            session_epoch: request.session_epoch,
            topics: topics.collect(),
            forgotten: forgotten.collect(),
        }
    }

    pub(super) fn by_name(asked: Asked, request: &'a wire::FetchByNameRequest<'_>) -> Self {
        // From version 13 on, a fetch names its topics by id.
        let uses_names = asked.version < 13;
        let topics = request.topics.iter().map(|topic| FetchTopic {
            name: uses_names.then_some(topic.name),
            id: topic.topic_id,
            partitions: &topic.partitions[..],
        });
        let forgotten = request.forgotten_topics.iter().map(|topic| FetchTopic {
            name: uses_names.then_some(topic.name),
            id: topic.topic_id,
            partitions: &topic.partitions[..],
        });

        let replica = ReplicaState { replica_id: request.replica_id, replica_epoch: None };
        Self {
            fetcher: fetcher(replica, uses_names),
            max_wait_ms: request.max_wait_ms,
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            session_id: request.session_id,
            session_epoch: request.session_epoch,
            topics: topics.collect(),
            forgotten: forgotten.collect(),
        }
    }
}

/// As in Kafka, a fetch by the debugging consumer (replica id -2) reads only committed records.
fn fetcher(mut replica: ReplicaState, uses_names: bool) -> Fetcher {
    replica.replica_id = replica.replica_id.filter(|id| *id != BrokerId::DEBUGGER);
    Fetcher { replica, uses_names }
}

/// Converts one partition of a fetch into the replica state machine's request.
fn core_fetch(replica: ReplicaState, partition: &wire::FetchPartition) -> FetchRequest {
    FetchRequest {
        replica_id: replica.replica_id,
        broker_epoch: replica.replica_epoch,
        current_epoch: partition.current_leader_epoch,
        offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        log_start: partition.log_start_offset.unwrap_or_default(),
        max_bytes: partition.partition_max_bytes.max(0).unsigned_abs(),
    }
}
