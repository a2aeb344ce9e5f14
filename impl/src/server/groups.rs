//! Requests about groups. Each group's part goes to the shard that hosts the group's partition of
//! `__consumer_offsets`, and the response is assembled from the replies.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;

use super::metadata::{MAX_PARTITIONS, Metadata, Topic};
use super::requester::Requester;
use super::shared::{Mail, Shared};
use super::steps::coordinator::Question;
use super::steps::parts::OFFSETS_TOPIC;
use crate::groups::membership::{Assigned, Caller, Group, Join, Joined, Member, State, Sync};
use crate::groups::{Call, Committed, Outcome, Place, Reply};
use crate::types::ErrorCode;
use crate::wire::{self, RequestBody};

/// The maximum number of assignors per member.
const MAX_PROTOCOLS: usize = 32;

/// The bit mask of the authorized operations on a group: read, delete and describe.
const GROUP_OPERATIONS: i32 = 0b1_0100_1000;

/// Returns the response frame, or `None` if the request is not about groups. `client` is the
/// sender's client id and host.
pub async fn respond(
    from: Requester<'_>,
    request: &RequestBody<'_>,
    client: [&str; 2],
) -> Option<Vec<u8>> {
    Some(match request {
        RequestBody::JoinGroup(it) => join(from, it, client).await,
        RequestBody::SyncGroup(it) => sync(from, it).await,
        RequestBody::Heartbeat(it) => heartbeat(from, it).await,
        RequestBody::LeaveGroup(it) => leave(from, it).await,
        RequestBody::OffsetCommit(it) => commit(from, it).await,
        RequestBody::OffsetFetch(it) => fetch(from, it).await,
        RequestBody::ListGroups(it) => list(from, it).await,
        RequestBody::DescribeGroups(it) => describe(from, it).await,
        RequestBody::DeleteGroups(it) => delete(from, it).await,
        RequestBody::OffsetDelete(it) => from.response(&delete_offsets(from.shared, it).await),
        _ => return None,
    })
}

/// Returns a group's `__consumer_offsets` partition, using Kafka's hash of the group id.
pub fn partition_of(offsets: &Topic, group: &str) -> i32 {
    let hash = group.encode_utf16().fold(0_i32, |it, c| it.wrapping_mul(31).wrapping_add(c.into()));
    hash.checked_abs().unwrap_or(0) % offsets.partitions.len() as i32
}

/// A pending reply. A dropped sender means that this broker is not the coordinator.
struct Asked(oneshot::Receiver<Outcome>);

impl Asked {
    fn of(shared: &Shared, group: &str, call: Call) -> Self {
        Self::at(shared, |offsets| partition_of(offsets, group), group, call)
    }

    fn at(shared: &Shared, index: impl Fn(&Topic) -> i32, group: &str, call: Call) -> Self {
        let (reply, replied) = oneshot::channel();
        if let Some(offsets) = shared.metadata().topic_named(OFFSETS_TOPIC) {
            let (index, group) = (index(offsets), group.to_owned());
            let mail = Mail::Group((offsets.id, index), Box::new(Question { group, call }), reply);
            shared.send(shared.shard_of(offsets, index), mail);
        }
        Self(replied)
    }

    /// Waits for the reply, and returns it with its error code.
    async fn wait(self) -> (ErrorCode, Reply) {
        match self.0.await.unwrap_or(Err(ErrorCode::NotCoordinator)) {
            Ok(reply) => (ErrorCode::None, reply),
            Err(error) => (error, Reply::Done),
        }
    }
}

fn caller(member_id: &str, instance: Option<&str>, generation: i32) -> Caller {
    Caller { member_id: member_id.to_owned(), instance: instance.map(str::to_owned), generation }
}

/// Removes duplicates, so that repeating a name cannot inflate the response. Keeps at most
/// [`MAX_PARTITIONS`] names.
fn distinct<T>(all: &[T], name: impl Fn(&T) -> &str) -> impl Iterator<Item = &T> {
    let mut seen = BTreeSet::new();
    all.iter().filter(move |it| seen.insert(name(it))).take(MAX_PARTITIONS)
}

// ---- Members ----

async fn join(
    from: Requester<'_>,
    request: &wire::JoinGroupRequest<'_>,
    client: [&str; 2],
) -> Vec<u8> {
    let Requester { shared, version, .. } = from;
    let protocols = distinct(&request.protocols, |it| it.name).take(MAX_PROTOCOLS);
    let (session_ms, rebalance_ms) = (request.session_timeout_ms, request.rebalance_timeout_ms);
    let member = Member {
        instance: request.group_instance_id.map(str::to_owned),
        client_id: client[0].to_owned(),
        host: format!("/{}", client[1]),
        session_ms,
        rebalance_ms: if rebalance_ms < 0 { session_ms } else { rebalance_ms },
        protocols: protocols.map(|it| (it.name.to_owned(), it.metadata.to_vec())).collect(),
        ..Member::default()
    };
    let (member_id, protocol_type) = (request.member_id.to_owned(), request.protocol_type.into());
    let refused = Joined { member_id: member_id.clone(), generation: -1, ..Joined::default() };
    let (takes_invitation, can_skip) = (version >= 4, version >= 9);
    let join = Join { member_id, protocol_type, member, takes_invitation, can_skip };
    let asked = Asked::of(shared, request.group_id, Call::Join(join));
    let (error, joined) = match asked.wait().await {
        (error, Reply::Joined(joined)) => (error, joined),
        (_, Reply::Invited(member_id)) => {
            (ErrorCode::MemberIdRequired, Joined { member_id, ..refused })
        }
        (error, _) => (error, refused),
    };
    let members = joined.members.iter().map(|(member_id, instance, metadata)| wire::JoinedMember {
        member_id,
        group_instance_id: instance.as_deref(),
        metadata,
    });
    let response = wire::JoinGroupResponse {
        throttle_time_ms: 0,
        error,
        generation_id: joined.generation,
        protocol_type: Some(&joined.protocol_type),
        protocol_name: Some(&joined.protocol),
        leader: &joined.leader,
        skip_assignment: joined.skips_assignment,
        member_id: &joined.member_id,
        members: members.collect(),
    };
    from.response(&response)
}

async fn sync(from: Requester<'_>, request: &wire::SyncGroupRequest<'_>) -> Vec<u8> {
    let shared = from.shared;
    let assignments = request.assignments.iter();
    let sync = Sync {
        caller: caller(request.member_id, request.group_instance_id, request.generation_id),
        protocol_type: request.protocol_type.map(str::to_owned),
        protocol: request.protocol_name.map(str::to_owned),
        assignments: assignments.map(|it| (it.member_id.into(), it.assignment.into())).collect(),
    };
    let asked = Asked::of(shared, request.group_id, Call::Sync(sync));
    let (error, assigned) = match asked.wait().await {
        (error, Reply::Assigned(assigned)) => (error, assigned),
        (error, _) => (error, Assigned::default()),
    };
    let response = wire::SyncGroupResponse {
        throttle_time_ms: 0,
        error,
        protocol_type: (error == ErrorCode::None).then_some(&assigned.protocol_type),
        protocol_name: (error == ErrorCode::None).then_some(&assigned.protocol),
        assignment: &assigned.assignment,
    };
    from.response(&response)
}

async fn heartbeat(from: Requester<'_>, request: &wire::HeartbeatRequest<'_>) -> Vec<u8> {
    let shared = from.shared;
    let caller = caller(request.member_id, request.group_instance_id, request.generation_id);
    let asked = Asked::of(shared, request.group_id, Call::Heartbeat(caller));
    let error = match asked.wait().await.0 {
        // As in Kafka, a coordinator that is loading accepts any heartbeat. aiokafka relies on it.
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::None,
        error => error,
    };
    let response = wire::HeartbeatResponse { throttle_time_ms: 0, error };
    from.response(&response)
}

async fn leave(from: Requester<'_>, request: &wire::LeaveGroupRequest<'_>) -> Vec<u8> {
    let Requester { shared, version, .. } = from;
    let named = request.members.iter().map(|it| caller(it.member_id, it.group_instance_id, -1));
    let alone = (version < 3).then(|| caller(request.member_id, None, -1));
    let callers: Vec<_> = named.chain(alone).take(MAX_PARTITIONS).collect();
    let asked = Asked::of(shared, request.group_id, Call::Leave(callers.clone()));
    let (error, errors) = match asked.wait().await {
        (_, Reply::Left(errors)) if version < 3 => (errors[0], Vec::new()),
        (error, Reply::Left(errors)) => (error, errors),
        (error, _) => (error, Vec::new()),
    };
    let members = callers.iter().zip(errors).map(|(it, error)| wire::LeftMember {
        member_id: &it.member_id,
        group_instance_id: it.instance.as_deref(),
        error,
    });
    let members = members.collect();
    from.response(&wire::LeaveGroupResponse { throttle_time_ms: 0, error, members })
}

// ---- Offsets ----

async fn commit(from: Requester<'_>, request: &wire::OffsetCommitRequest<'_>) -> Vec<u8> {
    let shared = from.shared;
    let (metadata, at_wall_ms) = (shared.metadata(), shared.wall_ms());
    let (mut offsets, mut shape) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let mut check = |it: &wire::CommitPartition<'_>| {
            let wire::CommitPartition { partition, offset, leader_epoch, metadata: note } = *it;
            let known = metadata.topic_named(topic.name);
            let Some(known) = known.filter(|it| it.partition(partition).is_some()) else {
                return Some(ErrorCode::UnknownTopicOrPartition);
            };
            let (metadata, topic_id) = (note.unwrap_or_default().to_owned(), known.id);
            if metadata.len() > shared.settings.max_note_bytes {
                return Some(ErrorCode::OffsetMetadataTooLarge);
            }
            let committed = Committed { offset, leader_epoch, metadata, topic_id, at_wall_ms };
            offsets.push(((topic.name.to_owned(), partition), committed));
            None
        };
        let errors: Vec<_> = topic.partitions.iter().map(|it| (it.partition, check(it))).collect();
        shape.push((topic.name.to_owned(), errors));
    }
    let caller = caller(request.member_id, request.group_instance_id, request.generation_id);
    // Limit the total size of the records. Each record repeats the group's name, so a small request
    // could otherwise cause a large write.
    let bytes =
        offsets.iter().map(|it| request.group_id.len() + it.0.0.len() + it.1.metadata.len());
    let limit = metadata.topic_named(OFFSETS_TOPIC).map(|it| it.config.max_batch_bytes as usize);
    let error = if limit.is_some_and(|limit| bytes.sum::<usize>() > limit) {
        ErrorCode::InvalidCommitOffsetSize
    } else {
        Asked::of(shared, request.group_id, Call::Commit(caller, offsets)).wait().await.0
    };
    let part = |&(partition, own): &(i32, Option<ErrorCode>)| wire::CommittedPartition {
        partition,
        error: own.unwrap_or(error),
    };
    let topics = shape.iter().map(|(name, errors)| wire::CommittedTopic {
        name,
        partitions: errors.iter().map(part).collect(),
    });
    let response = wire::OffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() };
    from.response(&response)
}

async fn delete_offsets<'a>(
    shared: &Shared,
    request: &wire::OffsetDeleteRequest<'a>,
) -> wire::OffsetDeleteResponse<'a> {
    let metadata = shared.metadata();
    let place = |name: &str, index| {
        metadata.topic_named(name)?.partition(index).map(|_| (name.to_owned(), index))
    };
    let asked = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.name, it.partition)));
    let places = asked.collect::<BTreeSet<_>>().into_iter().filter_map(|it| place(it.0, it.1));
    let call = Call::DeleteOffsets(places.collect());
    let (error, reply) = Asked::of(shared, request.group_id, call).wait().await;
    let topics = request.topics.iter().filter_map(|topic| {
        let Reply::Spared(read) = &reply else { return None };
        let part = |&wire::PartitionIndex { partition }| wire::CommittedPartition {
            partition,
            error: match place(topic.name, partition) {
                None => ErrorCode::UnknownTopicOrPartition,
                Some(it) if read.contains(&it) => ErrorCode::GroupSubscribedToTopic,
                Some(_) => ErrorCode::None,
            },
        };
        Some(wire::CommittedTopic {
            name: topic.name,
            partitions: topic.partitions.iter().map(part).collect(),
        })
    });
    wire::OffsetDeleteResponse { error, throttle_time_ms: 0, topics: topics.collect() }
}

async fn fetch(from: Requester<'_>, request: &wire::OffsetFetchRequest<'_>) -> Vec<u8> {
    let Requester { shared, version, .. } = from;
    let several = distinct(&request.groups, |it| it.group_id).map(|it| (it.group_id, &it.topics));
    let ask = |(group, topics): (&str, &Option<Vec<wire::OffsetFetchTopic<'_>>>)| {
        let places = topics.as_deref().map(places);
        (group.to_owned(), Asked::of(shared, group, Call::Fetch(places.clone())), places)
    };
    let alone = (version < 8).then_some((request.group_id, &request.topics));
    let (asked, metadata): (Vec<_>, _) =
        (several.chain(alone).map(ask).collect(), shared.metadata());
    let mut found = Vec::new();
    for (group_id, asked, places) in asked {
        found.push((group_id, offsets(&metadata, asked.wait().await, places)));
    }
    let groups = found.iter().map(|(group_id, (error, offsets))| {
        // Version 1 can report an error only per partition.
        let told = if version < 2 || *error == ErrorCode::None { &offsets[..] } else { &[] };
        wire::GroupOffsets { group_id, topics: by_topic(told, *error), error: *error }
    });
    let mut groups: Vec<_> = groups.collect();
    let alone = groups.pop_if(|_| version < 8).map(|it| (it.error, it.topics));
    let (error, topics) = alone.unwrap_or((ErrorCode::None, Vec::new()));
    let response = wire::OffsetFetchResponse { throttle_time_ms: 0, topics, error, groups };
    from.response(&response)
}

/// Lists the requested partitions. Skips names that are too long for a topic, because each
/// partition gets a copy of the name.
fn places(topics: &[wire::OffsetFetchTopic<'_>]) -> Vec<Place> {
    let all = topics.iter().filter(|it| it.name.len() <= 249);
    let all = all.flat_map(|it| it.partitions.iter().map(|index| (it.name, *index)));
    all.collect::<BTreeSet<_>>().into_iter().map(|it| (it.0.to_owned(), it.1)).collect()
}

/// Returns the offsets for `places`, or all offsets if it is `None`. Ignores those of deleted
/// topics.
fn offsets(
    metadata: &Metadata,
    reply: (ErrorCode, Reply),
    places: Option<Vec<Place>>,
) -> (ErrorCode, Vec<(Place, Option<Committed>)>) {
    let (error, mut found) = match reply {
        (error, Reply::Offsets(found)) => (error, found),
        (error, _) => (error, BTreeMap::new()),
    };
    found.retain(|_, it| !metadata.has_deleted(it.topic_id));
    let places = places.unwrap_or_else(|| found.keys().cloned().collect());
    (error, places.into_iter().map(|place| (place.clone(), found.remove(&place))).collect())
}

fn by_topic(
    offsets: &[(Place, Option<Committed>)],
    error: ErrorCode,
) -> Vec<wire::TopicOffsets<'_>> {
    let topics = offsets.chunk_by(|one, other| one.0.0 == other.0.0).map(|of_topic| {
        let partitions = of_topic.iter().map(|(place, it)| wire::PartitionOffset {
            partition: place.1,
            offset: it.as_ref().map_or(-1, |it| it.offset),
            leader_epoch: it.as_ref().map_or(-1, |it| it.leader_epoch),
            metadata: Some(it.as_ref().map_or("", |it| &it.metadata)),
            error,
        });
        wire::TopicOffsets { name: &of_topic[0].0.0, partitions: partitions.collect() }
    });
    topics.collect()
}

// ---- For operators ----

fn name(state: State) -> &'static str {
    match state {
        State::Empty => "Empty",
        State::PreparingRebalance => "PreparingRebalance",
        State::CompletingRebalance => "CompletingRebalance",
        State::Stable => "Stable",
    }
}

async fn list(from: Requester<'_>, request: &wire::ListGroupsRequest<'_>) -> Vec<u8> {
    use State::{CompletingRebalance, Empty, PreparingRebalance, Stable};
    let shared = from.shared;
    let passes = |filter: &[&str], name: &str| {
        filter.is_empty() || filter.iter().any(|it| it.trim().eq_ignore_ascii_case(name))
    };
    let mut states = vec![Empty, PreparingRebalance, CompletingRebalance, Stable];
    states.retain(|it| {
        passes(&request.states_filter, name(*it)) && passes(&request.types_filter, "classic")
    });
    let count = shared.metadata().topic_named(OFFSETS_TOPIC).map_or(0, |it| it.partitions.len());
    let ask = |index| Asked::at(shared, |_| index, "", Call::List);
    let asked: Vec<_> = (0..count as i32).map(ask).collect();
    let (mut error, mut all) = (ErrorCode::None, Vec::new());
    for asked in asked {
        match asked.wait().await {
            (_, Reply::Listed(some)) => all.extend(some),
            (ErrorCode::NotCoordinator, _) => {}
            (other, _) => error = other,
        }
    }
    let groups = all.iter().filter(|it| states.contains(&it.2));
    let groups = groups.map(|(group_id, protocol_type, state)| wire::ListedGroup {
        group_id,
        protocol_type,
        group_state: name(*state),
        group_type: "classic",
    });
    let groups = groups.collect();
    from.response(&wire::ListGroupsResponse { throttle_time_ms: 0, error, groups })
}

async fn ask_each(
    shared: &Shared,
    groups: &[&str],
    call: &Call,
) -> Vec<(String, (ErrorCode, Reply))> {
    let ask = |&group: &&str| (group.to_owned(), Asked::of(shared, group, call.clone()));
    let (asked, mut replies) = (distinct(groups, |it| it).map(ask).collect::<Vec<_>>(), Vec::new());
    for (group, asked) in asked {
        replies.push((group, asked.wait().await));
    }
    replies
}

async fn describe(from: Requester<'_>, request: &wire::DescribeGroupsRequest<'_>) -> Vec<u8> {
    let Requester { shared, version, .. } = from;
    let replies = ask_each(shared, &request.groups, &Call::Describe).await;
    let is_wanted = request.include_authorized_operations;
    let authorized_operations = if is_wanted { GROUP_OPERATIONS } else { wire::OPERATIONS_OMITTED };
    let groups = replies.iter().map(|(group_id, (error, reply))| {
        let group = if let Reply::Described(group) = reply { Some(group) } else { None };
        let stable = group.filter(|it| it.state == State::Stable);
        let is_dead = *error == ErrorCode::GroupIdNotFound;
        wire::DescribedGroup {
            error: if is_dead && version < 6 { ErrorCode::None } else { *error },
            error_message: is_dead.then_some("there is no such group"),
            group_id,
            group_state: group.map_or(if is_dead { "Dead" } else { "" }, |it| name(it.state)),
            protocol_type: group.map_or("", |it| &it.protocol_type),
            protocol: stable.and_then(|it| it.protocol.as_deref()).unwrap_or_default(),
            members: group.map(members).unwrap_or_default(),
            authorized_operations,
        }
    });
    let groups = groups.collect();
    from.response(&wire::DescribeGroupsResponse { throttle_time_ms: 0, groups })
}

/// Describes the members. Subscriptions and assignments are included only for a stable group.
fn members(group: &Group) -> Vec<wire::DescribedMember<'_>> {
    let is_stable = group.state == State::Stable;
    let members = group.members.iter().map(|(member_id, it)| wire::DescribedMember {
        member_id,
        group_instance_id: it.instance.as_deref(),
        client_id: &it.client_id,
        client_host: &it.host,
        metadata: if is_stable { group.subscription_of(it) } else { &[] },
        assignment: if is_stable { &it.assignment } else { &[] },
    });
    members.collect()
}

async fn delete(from: Requester<'_>, request: &wire::DeleteGroupsRequest<'_>) -> Vec<u8> {
    let shared = from.shared;
    let replies = ask_each(shared, &request.groups, &Call::Delete).await;
    let deleted = replies.iter().map(|it| wire::DeletedGroup { group_id: &it.0, error: it.1.0 });
    let groups = deleted.collect();
    from.response(&wire::DeleteGroupsResponse { throttle_time_ms: 0, groups })
}
