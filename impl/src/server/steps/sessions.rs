//! A connection's fetch session (KIP-227), in which a fetch names only the partitions that have
//! changed, and its response only those that have news.
//!
//! This file knows which shard has each partition, and `parked.rs` what is asked of it. A session
//! ends with its connection, so nobody else can use or evict it. A fetcher whose session has ended
//! gets FETCH_SESSION_ID_NOT_FOUND, and sends a full fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::parts::Parts;
use crate::replica::io::FetchRequest;
use crate::types::Offset;
use crate::wire::{ReplicaState, TopicId};
use crate::witness::PartitionId;

/// The session id of a fetch that has no session.
pub const NO_SESSION: i32 = 0;

/// The session epochs of a full fetch: one that asks for a session, and one that does not.
pub const OPENING_EPOCH: i32 = 0;
pub const FINAL_EPOCH: i32 = -1;

/// Returns the number that follows a session's id or epoch. It is always positive.
pub fn successor(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}

/// The sessions of one connection, which has one at a time.
#[derive(Default)]
pub struct Sessions {
    pub current: Option<Session>,
    last_id: i32,
}

/// What all fetches of a session have in common.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fetcher {
    pub replica: ReplicaState,
    pub uses_names: bool,
}

pub struct Session {
    pub id: i32,
    /// The epoch that the next fetch must have.
    pub epoch: i32,
    pub fetcher: Fetcher,
    /// The name of each topic that the session has had, if the fetcher uses names.
    pub names: Arc<BTreeMap<TopicId, String>>,
    /// The version of the catalog in which those names were last checked.
    checked_version: Option<u64>,
    members: BTreeMap<PartitionId, Member>,
    /// The shards that keep something of this session.
    pub shards: BTreeSet<usize>,
    /// The position of the next partition that goes to the end of the order.
    next_position: usize,
}

#[derive(Clone, Copy)]
struct Member {
    shard: usize,
    position: usize,
    offset: Offset,
}

/// What a fetch changes in one shard's part of a session.
#[derive(Default)]
pub struct Change {
    pub leaving: Vec<usize>,
    pub parts: Parts<FetchRequest>,
}

/// The changes, by shard.
pub type Changes = BTreeMap<usize, Change>;

impl Sessions {
    /// Opens a session with the partitions of a full fetch, which are given by shard. Returns
    /// `None` if there is no partition, or if one is named twice.
    pub fn open(
        &mut self,
        fetcher: Fetcher,
        parts: &BTreeMap<usize, Parts<FetchRequest>>,
    ) -> Option<&mut Session> {
        let mut members = BTreeMap::new();
        for (&shard, parts) in parts {
            for &(id, position, FetchRequest { offset, .. }) in parts {
                if members.insert(id, Member { shard, position, offset }).is_some() {
                    return None;
                }
            }
        }
        let last_position = members.values().map(|member| member.position).max()?;

        self.last_id = successor(self.last_id);
        Some(self.current.insert(Session {
            id: self.last_id,
            epoch: successor(OPENING_EPOCH),
            fetcher,
            names: Arc::default(),
            checked_version: None,
            members,
            shards: parts.keys().copied().collect(),
            next_position: last_position + 1,
        }))
    }

    /// Ends the current session. Returns the shards that must hear of that.
    pub fn close(&mut self) -> BTreeSet<usize> {
        self.current.take().map_or_default(|session| session.shards)
    }
}

impl Session {
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Takes a position after all others.
    pub fn last_position(&mut self) -> usize {
        self.next_position += 1;
        self.next_position - 1
    }

    pub fn note_name(&mut self, topic: TopicId, name: &str) {
        if !self.names.contains_key(&topic) {
            Arc::make_mut(&mut self.names).insert(topic, name.to_owned());
        }
    }

    /// Whether each name still means the same topic. The fetcher cannot tell that a topic was
    /// created again, so it may never mention its partitions.
    ///
    /// `version` is that of the catalog in which `id_of` looks a name up.
    pub fn has_current_names(
        &mut self,
        version: u64,
        id_of: impl Fn(&str) -> Option<TopicId>,
    ) -> bool {
        self.checked_version.replace(version) == Some(version)
            || self.names.iter().all(|(topic, name)| id_of(name) == Some(*topic))
    }

    /// Adds a partition, or updates it. One whose offset has moved goes to the end of the order,
    /// so that no other starves when responses are full.
    pub fn put(
        &mut self,
        id: PartitionId,
        shard: usize,
        wanted: FetchRequest,
        changes: &mut Changes,
    ) {
        let unmoved = self.members.get(&id).filter(|member| member.offset == wanted.offset);
        let position = if let Some(member) = unmoved {
            member.position
        } else {
            self.remove(id, changes);
            self.last_position()
        };

        self.members.insert(id, Member { shard, position, offset: wanted.offset });
        self.shards.insert(shard);
        changes.entry(shard).or_default().parts.push((id, position, wanted));
    }

    pub fn remove(&mut self, id: PartitionId, changes: &mut Changes) {
        if let Some(Member { shard, position, .. }) = self.members.remove(&id) {
            changes.entry(shard).or_default().leaving.push(position);
        }
    }
}
