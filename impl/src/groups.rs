//! The group coordinator: the groups of one partition of `__consumer_offsets`, and their offsets.
//!
//! Like the replica, the coordinator is a pure step function. A step changes the state at once, and
//! returns the records that persist the change. The caller holds back each reply until all earlier
//! records are committed, and discards the whole state if a commit fails. [`membership`] implements
//! the rebalance of one group.

pub mod membership;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::replica::io::RequestId;
use crate::types::ErrorCode;
use crate::wire::TopicId;
use crate::wire::offsets_log::{Entry, GroupKey, OffsetKey, OffsetValue};
use membership::{Assigned, Caller, Group, Join, Joined, State, Sync};

/// The maximum number of groups per coordinator.
const MAX_GROUPS: usize = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_field_names, reason = "the unit, as in Kafka")]
pub struct Config {
    /// `group.initial.rebalance.delay.ms`.
    pub initial_delay_ms: i64,
    /// `group.min.session.timeout.ms`.
    pub min_session_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_ms: i32,
    /// `offsets.retention.minutes`.
    pub retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub sweep_ms: i64,
}

/// A topic's name and a partition's index.
pub type Place = (String, i32);

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Committed {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
    /// Keeps a recreated topic of the same name from inheriting the offset.
    pub topic_id: TopicId,
    pub at_wall_ms: i64,
}

/// A request to one group.
#[derive(Clone, Debug)]
pub enum Call {
    Join(Join),
    Sync(Sync),
    Heartbeat(Caller),
    Leave(Vec<Caller>),
    Commit(Caller, Vec<(Place, Committed)>),
    /// Fetches committed offsets. `None` means all partitions.
    Fetch(Option<Vec<Place>>),
    Describe,
    Delete,
    DeleteOffsets(Vec<Place>),
    /// Lists all groups of this coordinator.
    List,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    Done,
    /// The member must rejoin with this id (KIP-394).
    Invited(String),
    Joined(Joined),
    Assigned(Assigned),
    Left(Vec<ErrorCode>),
    Offsets(BTreeMap<Place, Committed>),
    /// The partitions whose offsets were not deleted, because the group subscribes to their topics.
    Spared(BTreeSet<Place>),
    Described(Group),
    /// Each group's id, protocol type and state.
    Listed(Vec<(String, String, State)>),
}

pub type Outcome = Result<Reply, ErrorCode>;

/// The context of one coordinator step: the current time, and the outputs collected so far.
#[derive(Debug, Default)]
pub struct Step {
    /// The monotonic time.
    pub now_ms: i64,
    /// The wall-clock time. Stored timestamps use it, because the next coordinator reads them.
    pub wall_ms: i64,
    /// Keys and values to append. A value of `None` is a tombstone.
    pub records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub replies: Vec<(RequestId, Outcome)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Groups {
    config: Config,
    by_id: BTreeMap<String, GroupWithOffsets>,
    /// A part of every new member id, which keeps the ids unique across coordinators.
    nonce: String,
    /// The number of joins so far, which keeps the ids unique within this coordinator.
    joins: u64,
    /// When offsets are next checked for expiry.
    sweep_at: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct GroupWithOffsets {
    group: Group,
    offsets: BTreeMap<Place, Committed>,
}

impl Groups {
    /// Restores the groups from the latest value of each key. Every member starts a new session.
    pub fn restore<'a>(
        config: Config,
        nonce: String,
        now_ms: i64,
        entries: impl Iterator<Item = Entry<'a>>,
    ) -> Self {
        let mut by_id = BTreeMap::<String, GroupWithOffsets>::new();
        for entry in entries {
            match entry {
                Entry::Offset(OffsetKey { group, topic, partition }, Some(value)) => {
                    let offsets = &mut by_id.entry(group.to_owned()).or_default().offsets;
                    offsets.insert((topic.to_owned(), partition), Committed::restore(&value));
                }
                Entry::Group(GroupKey { group }, Some(value)) => {
                    let restored = Group::restore(&value, now_ms);
                    by_id.entry(group.to_owned()).or_default().group = restored;
                }
                Entry::Offset(_, None) | Entry::Group(_, None) => {}
            }
        }
        Self { config, by_id, nonce, joins: 0, sweep_at: now_ms + config.sweep_ms }
    }

    /// Handles a request. It gets exactly one reply, which for a join or a sync may come in a later
    /// step.
    pub fn call(&mut self, request: RequestId, id: &str, call: Call, step: &mut Step) {
        // A deferred request has no reply yet. Its member keeps the request id, and the group
        // replies when the rebalance moves on.
        if let Some(outcome) = self.dispatch(request, id, call, step).transpose() {
            step.replies.push((request, outcome));
        }

        // The request may have been the last that a rebalance was waiting for.
        if let Some(GroupWithOffsets { group, .. }) = self.by_id.get_mut(id) {
            group.proceed(step);
            store(id, group, step);
        }
    }

    /// Passes a request to its handler. Returns `None` if the reply is deferred.
    fn dispatch(
        &mut self,
        request: RequestId,
        id: &str,
        call: Call,
        step: &mut Step,
    ) -> Result<Option<Reply>, ErrorCode> {
        use ErrorCode::{GroupIdNotFound, UnknownMemberId};
        Ok(Some(match call {
            Call::Join(join) => return self.join(request, id, join, step),
            Call::Sync(sync) => return self.group(id, UnknownMemberId)?.sync(request, sync, step),
            Call::Heartbeat(caller) => {
                self.group(id, UnknownMemberId)?.heartbeat(&caller, step.now_ms)?;
                Reply::Done
            }
            Call::Leave(callers) => {
                let group = self.group(id, UnknownMemberId)?;
                let leave = |caller| group.leave(caller, step).err().unwrap_or(ErrorCode::None);
                Reply::Left(callers.iter().map(leave).collect())
            }
            Call::Commit(caller, offsets) => self.commit(id, &caller, offsets, step)?,
            Call::Fetch(places) => Reply::Offsets(self.fetch(id, places).unwrap_or_default()),
            Call::Describe => Reply::Described(self.group(id, GroupIdNotFound)?.clone()),
            Call::Delete => self.delete(id, step)?,
            Call::DeleteOffsets(places) => self.delete_offsets(id, places, step)?,
            Call::List => {
                let listed = self.by_id.iter().map(|(id, GroupWithOffsets { group, .. })| {
                    (id.clone(), group.protocol_type.clone(), group.state)
                });
                Reply::Listed(listed.collect())
            }
        }))
    }

    /// Returns a group, or the error `if_missing`.
    fn group(&mut self, id: &str, if_missing: ErrorCode) -> Result<&mut Group, ErrorCode> {
        self.by_id.get_mut(id).map(|entry| &mut entry.group).ok_or(if_missing)
    }

    fn create_if_missing(&mut self, id: &str) -> Result<(), ErrorCode> {
        if self.by_id.len() >= MAX_GROUPS && !self.by_id.contains_key(id) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        self.by_id.entry(id.to_owned()).or_default();
        Ok(())
    }

    fn join(
        &mut self,
        request: RequestId,
        id: &str,
        join: Join,
        step: &mut Step,
    ) -> Result<Option<Reply>, ErrorCode> {
        let config = self.config;
        if id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        if !(config.min_session_ms..=config.max_session_ms).contains(&join.member.session_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        // Only a new member can create a group. One with an id gets UNKNOWN_MEMBER_ID if its group
        // is gone.
        if join.member_id.is_empty() {
            self.create_if_missing(id)?;
        }

        self.joins += 1;
        // Prepare an id in case the member needs one. The client chooses its first part, so that
        // part is shortened.
        let name = join.member.instance.as_ref().unwrap_or(&join.member.client_id);
        let name: String = name.chars().take(249).collect();
        let new_id = format!("{name}-{}-{}", self.nonce, self.joins);
        self.group(id, ErrorCode::UnknownMemberId)?.join(request, join, new_id, config, step)
    }

    fn commit(
        &mut self,
        id: &str,
        caller: &Caller,
        offsets: Vec<(Place, Committed)>,
        step: &mut Step,
    ) -> Outcome {
        // A consumer that assigns its own partitions commits without a generation.
        if caller.generation < 0 {
            self.create_if_missing(id)?;
        }
        let entry = self.by_id.get_mut(id).ok_or(ErrorCode::IllegalGeneration)?;
        // This fails for a member of an earlier generation, and for a non-member unless the group
        // is empty.
        entry.group.admit_commit(caller, step.now_ms)?;

        for (place, committed) in offsets {
            step.records.push(offset_record(id, &place, Some(&committed)));
            entry.offsets.insert(place, committed);
        }
        Ok(Reply::Done)
    }

    /// Returns the committed offsets of `places`, or of all partitions if that is `None`.
    fn fetch(&self, id: &str, places: Option<Vec<Place>>) -> Option<BTreeMap<Place, Committed>> {
        let offsets = &self.by_id.get(id)?.offsets;
        let Some(places) = places else { return Some(offsets.clone()) };
        let found = places.into_iter().filter_map(|place| {
            let committed = offsets.get(&place)?.clone();
            Some((place, committed))
        });
        Some(found.collect())
    }

    /// Deletes an empty group with its offsets.
    fn delete(&mut self, id: &str, step: &mut Step) -> Outcome {
        if self.group(id, ErrorCode::GroupIdNotFound)?.state != State::Empty {
            return Err(ErrorCode::NonEmptyGroup);
        }

        let offsets = self.by_id.remove(id).unwrap_or_default().offsets;
        step.records.extend(offsets.keys().map(|place| offset_record(id, place, None)));
        step.records.push(Entry::Group(GroupKey { group: id }, None).encode());
        Ok(Reply::Done)
    }

    /// Handles OffsetDelete (KIP-496).
    fn delete_offsets(&mut self, id: &str, places: Vec<Place>, step: &mut Step) -> Outcome {
        let GroupWithOffsets { group, offsets } =
            self.by_id.get_mut(id).ok_or(ErrorCode::GroupIdNotFound)?;
        if group.state != State::Empty && !group.is_of_consumers() {
            return Err(ErrorCode::NonEmptyGroup);
        }

        // If the subscriptions cannot be parsed, every topic counts as subscribed.
        let topics = group.topics();
        let is_subscribed = |(topic, _): &Place| {
            topics.as_ref().is_none_or(|topics| topics.contains(topic.as_bytes()))
        };
        let (spared, to_delete): (BTreeSet<_>, _) = places.into_iter().partition(is_subscribed);

        for place in &to_delete {
            if offsets.remove(place).is_some() {
                step.records.push(offset_record(id, place, None));
            }
        }
        Ok(Reply::Spared(spared))
    }

    /// Times out sessions and rebalances, and periodically expires offsets.
    pub fn tick(&mut self, is_deleted: impl Fn(TopicId) -> bool, step: &mut Step) {
        for (id, GroupWithOffsets { group, .. }) in &mut self.by_id {
            group.expire(step);
            group.proceed(step);
            store(id, group, step);
        }

        if step.now_ms >= self.sweep_at {
            self.sweep_at = step.now_ms + self.config.sweep_ms;
            self.sweep(is_deleted, step);
        }
    }

    /// Expires old offsets if their group is empty or does not subscribe to their topic (KIP-211),
    /// and those of deleted topics. An empty group is deleted with its last offset.
    fn sweep(&mut self, is_deleted: impl Fn(TopicId) -> bool, step: &mut Step) {
        let cutoff_ms = step.wall_ms - self.config.retention_ms;
        self.by_id.retain(|id, GroupWithOffsets { group, offsets }| {
            // A group is stored when it becomes empty, so an abandoned one has had no member for
            // the whole retention.
            let is_abandoned = group.is_deserted() && group.stored_at_ms < cutoff_ms;
            // `None` means that the subscriptions are unknown, and then no topic counts as
            // unsubscribed.
            let topics = if group.state == State::Stable { group.topics() } else { None };

            offsets.retain(|place, committed| {
                let (topic, _) = place;
                let is_unsubscribed =
                    topics.as_ref().is_some_and(|topics| !topics.contains(topic.as_bytes()));
                let has_expired =
                    committed.at_wall_ms < cutoff_ms && (is_abandoned || is_unsubscribed);
                let is_removed = has_expired || is_deleted(committed.topic_id);
                if is_removed {
                    step.records.push(offset_record(id, place, None));
                }
                !is_removed
            });

            let is_removed = group.is_deserted() && offsets.is_empty();
            if is_removed {
                step.records.push(Entry::Group(GroupKey { group: id }, None).encode());
            }
            !is_removed
        });
    }
}

/// Appends the group's record to the step, if one is due.
fn store(id: &str, group: &mut Group, step: &mut Step) {
    if let Some(value) = group.take_record(step.wall_ms) {
        step.records.push(Entry::Group(GroupKey { group: id }, Some(value)).encode());
    }
}

/// Encodes the key and the value of a committed offset, or its tombstone if `committed` is `None`.
fn offset_record(
    group: &str,
    (topic, partition): &Place,
    committed: Option<&Committed>,
) -> (Vec<u8>, Option<Vec<u8>>) {
    let value = committed.map(|committed| OffsetValue {
        offset: committed.offset,
        leader_epoch: committed.leader_epoch,
        metadata: &committed.metadata,
        commit_timestamp: committed.at_wall_ms,
        topic_id: committed.topic_id,
    });
    Entry::Offset(OffsetKey { group, topic, partition: *partition }, value).encode()
}

impl Committed {
    fn restore(value: &OffsetValue<'_>) -> Self {
        let OffsetValue { offset, leader_epoch, metadata, commit_timestamp, topic_id } = *value;
        let metadata = metadata.to_owned();
        Self { offset, leader_epoch, metadata, topic_id, at_wall_ms: commit_timestamp }
    }
}
