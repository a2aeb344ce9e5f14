//! Fetch sessions (KIP-227), in which a fetch names only the partitions that have changed, and its
//! response only those that have news.
//!
//! A [`Session`] has all that is known of its partitions, so any connection can continue it. The
//! shards keep a copy for the connection that used it last (`parked.rs`), which makes the idle
//! partitions free.

mod cache;

pub use cache::Cache;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::parts::{Fetched, Parts};
use crate::process_log::PartitionId;
use crate::replica::io::FetchRequest;
use crate::types::{ErrorCode, Offset};
use crate::wire::{ReplicaState, TopicId};

/// The session id of a fetch that has no session.
pub const NO_SESSION: i32 = 0;

/// The id of every follower's session. It belongs to its connection, and is in no cache, so no
/// client can use, close or evict it.
const FOLLOWERS_SESSION: i32 = 1;

/// The session epochs of a full fetch: one that asks for a session, and one that does not.
pub const OPENING_EPOCH: i32 = 0;
pub const FINAL_EPOCH: i32 = -1;

/// Returns the epoch that follows this one. It is always positive.
pub fn successor(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

/// The sessions that one fetch can reach.
pub struct Sessions<'a> {
    pub cache: &'a Cache,
    pub parked: &'a mut Parked,
    /// The monotonic time.
    pub now_ms: i64,
}

/// What the shards keep for one connection from one fetch to the next.
#[derive(Default)]
pub struct Parked {
    /// The session, and the epoch of the fetch that would continue it.
    pub session: Option<(SharedSession, i32)>,
    pub shards: BTreeSet<usize>,
}

impl Sessions<'_> {
    pub fn get(&self, id: i32, fetcher: Fetcher) -> Option<SharedSession> {
        if !fetcher.is_follower() {
            return self.cache.get(id);
        }
        let (session, _) = self.parked.session.as_ref().filter(|_| id == FOLLOWERS_SESSION)?;
        Some(session.clone())
    }

    /// Keeps a session that has `size` partitions after a fetch. `id` is [`NO_SESSION`] for a new
    /// one. Returns the id, or `None` if the session has ended.
    pub fn keep(
        &self,
        id: i32,
        fetcher: Fetcher,
        session: &SharedSession,
        size: usize,
    ) -> Option<i32> {
        if fetcher.is_follower() {
            return Some(FOLLOWERS_SESSION);
        }
        self.cache.keep(id, session, size, self.now_ms)
    }

    pub fn close(&self, id: i32, fetcher: Fetcher) {
        if id != NO_SESSION && !fetcher.is_follower() {
            self.cache.remove(id);
        }
    }
}

/// What all fetches of a session have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetcher {
    pub replica: ReplicaState,
    pub uses_names: bool,
}

impl Fetcher {
    pub fn is_follower(self) -> bool {
        self.replica.replica_id.is_some()
    }
}

/// A topic as the fetcher names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Topic {
    Name(Arc<str>),
    Id(TopicId),
}

/// A partition as the fetcher names it.
pub type Key = (Topic, i32);

/// A session that is compared by identity.
#[derive(Clone, Debug)]
pub struct SharedSession(Arc<Mutex<Session>>);

impl SharedSession {
    pub fn new(fetcher: Fetcher) -> Self {
        Self(Arc::new(Mutex::new(Session {
            fetcher,
            epoch: OPENING_EPOCH,
            members: BTreeMap::new(),
            positions: BTreeMap::new(),
            next_position: 0,
            changed: BTreeMap::new(),
            checked_version: 0,
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, Session> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartialEq for SharedSession {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedSession {}

impl Hash for SharedSession {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[derive(Debug)]
pub struct Session {
    fetcher: Fetcher,
    /// The epoch that the next fetch must have.
    pub epoch: i32,
    /// The partitions by position, which is the order in which they may fill a response.
    members: BTreeMap<usize, Member>,
    positions: BTreeMap<Key, usize>,
    next_position: usize,
    /// The positions that have changed since the shards last heard of them, each with its shard.
    changed: BTreeMap<usize, usize>,
    /// The version of the catalog in which the members were last looked up.
    checked_version: u64,
}

#[derive(Debug)]
struct Member {
    key: Key,
    id: PartitionId,
    shard: usize,
    wanted: FetchRequest,
    /// The high watermark and the log start in the last response, unless it had an error.
    told: Option<[Option<Offset>; 2]>,
}

/// What a fetch changes in one shard's copy of a session.
#[derive(Default)]
pub struct Change {
    pub leaving: Vec<usize>,
    pub parts: Parts<FetchRequest>,
}

impl Session {
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Begins the next fetch. One that is refused changes nothing.
    pub fn advance(&mut self, fetcher: Fetcher, epoch: i32) -> Result<(), ErrorCode> {
        if fetcher.replica != self.fetcher.replica {
            Err(ErrorCode::FetchSessionIdNotFound)
        } else if epoch != self.epoch {
            Err(ErrorCode::InvalidFetchSessionEpoch)
        } else if fetcher.uses_names != self.fetcher.uses_names {
            Err(ErrorCode::FetchSessionTopicIdError)
        } else {
            self.epoch = successor(epoch);
            Ok(())
        }
    }

    /// Removes and returns the partitions whose topic was deleted, even if its name is in use
    /// again. `version` is that of the catalog in which `id_of` looks a partition up.
    pub fn take_deleted(
        &mut self,
        version: u64,
        id_of: impl Fn(&Key) -> Option<PartitionId>,
    ) -> Vec<(Key, FetchRequest)> {
        if std::mem::replace(&mut self.checked_version, version) == version {
            return Vec::new();
        }
        let deleted = self.members.values().filter(|member| id_of(&member.key) != Some(member.id));
        let deleted: Vec<_> = deleted.map(|member| (member.key.clone(), member.wanted)).collect();
        for (key, _) in &deleted {
            self.remove(key);
        }
        deleted
    }

    /// Adds a partition at the end of the order, or updates it in its place.
    pub fn put(&mut self, key: Key, id: PartitionId, shard: usize, wanted: FetchRequest) {
        let Some(position) = self.positions.get(&key) else {
            return self.push(Member { key, id, shard, wanted, told: None });
        };
        self.members.get_mut(position).expect("it has a position").wanted = wanted;
        self.changed.insert(*position, shard);
    }

    pub fn remove(&mut self, key: &Key) {
        if let Some(position) = self.positions.remove(key) {
            self.take(position);
        }
    }

    fn push(&mut self, member: Member) {
        let position = self.next_position;
        self.next_position += 1;
        self.positions.insert(member.key.clone(), position);
        self.changed.insert(position, member.shard);
        self.members.insert(position, member);
    }

    fn take(&mut self, position: usize) -> Member {
        let member = self.members.remove(&position).expect("it has a position");
        self.changed.insert(position, member.shard);
        member
    }

    /// Returns what each shard must hear. Shards that have no copy must hear of `everything`.
    pub fn take_changes(&mut self, everything: bool) -> BTreeMap<usize, Change> {
        let mut shards = std::mem::take(&mut self.changed);
        if everything {
            shards = self.members.iter().map(|(at, member)| (*at, member.shard)).collect();
        }

        let mut changes = BTreeMap::<_, Change>::new();
        for (position, shard) in shards {
            let change = changes.entry(shard).or_default();
            match self.members.get(&position) {
                Some(member) => change.parts.push((member.id, position, member.wanted)),
                None => change.leaving.push(position),
            }
        }
        changes
    }

    /// Notes the final result of the partition at `position`. Returns that partition if the
    /// response must have it. A follower gets all that the shards report, because a response makes
    /// it fetch again.
    pub fn report(&mut self, position: usize, result: &Fetched) -> Option<Key> {
        let member = self.members.get_mut(&position)?;
        let offsets = (result.error == ErrorCode::None).then_some([result.hw, result.log_start]);
        let has_news = std::mem::replace(&mut member.told, offsets) != offsets
            || offsets.is_none()
            || result.records.len() > 0
            || result.diverging.is_some();
        (has_news || self.fetcher.is_follower()).then(|| member.key.clone())
    }

    /// Moves a partition to the end of the order, so that no other starves when responses are full.
    pub fn rotate(&mut self, position: usize) {
        if position + 1 < self.next_position {
            let member = self.take(position);
            self.push(member);
        }
    }
}
