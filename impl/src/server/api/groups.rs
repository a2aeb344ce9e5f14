//! Requests about groups. Each group's part goes to the shard that hosts the group's partition of
//! `__consumer_offsets`, and the response is assembled from the replies.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;

use super::request_context::Requester;
use crate::groups::membership::{Assigned, Caller, Group, Join, Joined, Member, State, Sync};
use crate::groups::{Call, Committed, Outcome, Place, Reply};
use crate::server::metadata::{MAX_PARTITIONS, Metadata, Topic};
use crate::server::shared::{Mail, Shared};
use crate::server::steps::coordinator::Question;
use crate::server::steps::parts::OFFSETS_TOPIC;
use crate::types::ErrorCode;
use crate::wire::{self, RequestBody};

/// The maximum number of assignors per member.
const MAX_PROTOCOLS: usize = 32;

/// The bit mask of the authorized operations on a group: read, delete and describe.
const GROUP_OPERATIONS: i32 = 0b1_0100_1000;

/// The longest name that a topic can have.
const MAX_TOPIC_NAME_BYTES: usize = 249;

/// The sender of a request, as `DescribeGroups` later shows it.
#[derive(Clone, Copy)]
pub struct Client<'a> {
    /// The client id in the request's header.
    pub id: &'a str,
    /// The client's IP address.
    pub host: &'a str,
}

/// Returns the response frame, or `None` if the request is not about groups.
pub async fn respond(
    requester: Requester<'_>,
    request: &RequestBody<'_>,
    client: Client<'_>,
) -> Option<Vec<u8>> {
    Some(match request {
        RequestBody::JoinGroup(request) => join(requester, request, client).await,
        RequestBody::SyncGroup(request) => sync(requester, request).await,
        RequestBody::Heartbeat(request) => heartbeat(requester, request).await,
        RequestBody::LeaveGroup(request) => leave(requester, request).await,
        RequestBody::OffsetCommit(request) => commit_offsets(requester, request).await,
        RequestBody::OffsetFetch(request) => fetch_offsets(requester, request).await,
        RequestBody::ListGroups(request) => list(requester, request).await,
        RequestBody::DescribeGroups(request) => describe(requester, request).await,
        RequestBody::DeleteGroups(request) => delete(requester, request).await,
        RequestBody::OffsetDelete(request) => {
            requester.response(&delete_offsets(requester.shared, request).await)
        }
        _ => return None,
    })
}

/// Returns a group's `__consumer_offsets` partition. As in Kafka, it follows from Java's
/// `String.hashCode` of the group id.
pub fn partition_of(offsets: &Topic, group: &str) -> i32 {
    let mut hash = 0_i32;
    for code_unit in group.encode_utf16() {
        hash = hash.wrapping_mul(31).wrapping_add(code_unit.into());
    }
    hash.checked_abs().unwrap_or(0) % offsets.partitions.len() as i32
}

/// A call to a group coordinator that has been sent to its shard, and awaits the reply.
struct PendingCall(oneshot::Receiver<Outcome>);

impl PendingCall {
    /// Sends a call to the coordinator of `group`.
    fn send(shared: &Shared, group: &str, call: Call) -> Self {
        Self::send_to_partition(shared, |offsets| partition_of(offsets, group), group, call)
    }

    /// Sends a call to the partition of `__consumer_offsets` that `choose_partition` returns.
    fn send_to_partition(
        shared: &Shared,
        choose_partition: impl Fn(&Topic) -> i32,
        group: &str,
        call: Call,
    ) -> Self {
        let (reply, replied) = oneshot::channel();
        if let Some(offsets) = shared.metadata().topic_named(OFFSETS_TOPIC) {
            let index = choose_partition(offsets);
            let question = Box::new(Question { group: group.to_owned(), call });
            let mail = Mail::Group((offsets.id, index), question, reply);
            shared.send(shared.shard_of(offsets, index), mail);
        }
        Self(replied)
    }

    /// Waits for the reply. A dropped sender means that this broker is not the coordinator.
    async fn outcome(self) -> Outcome {
        self.0.await.unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// Waits for the reply, and returns only its error code.
    async fn error_code(self) -> ErrorCode {
        error_code(&self.outcome().await)
    }
}

fn error_code(outcome: &Outcome) -> ErrorCode {
    match outcome {
        Ok(_) => ErrorCode::None,
        Err(error) => *error,
    }
}

fn caller(member_id: &str, instance: Option<&str>, generation: i32) -> Caller {
    Caller { member_id: member_id.to_owned(), instance: instance.map(str::to_owned), generation }
}

/// Removes duplicates, so that repeating a name cannot inflate the response. Keeps at most
/// [`MAX_PARTITIONS`] names.
fn distinct<T>(items: &[T], name_of: impl Fn(&T) -> &str) -> impl Iterator<Item = &T> {
    let mut seen = BTreeSet::new();
    items.iter().filter(move |item| seen.insert(name_of(item))).take(MAX_PARTITIONS)
}

// ---- Members ----

async fn join(
    requester: Requester<'_>,
    request: &wire::JoinGroupRequest<'_>,
    client: Client<'_>,
) -> Vec<u8> {
    let Requester { shared, version, .. } = requester;
    let join = Join {
        member_id: request.member_id.to_owned(),
        protocol_type: request.protocol_type.into(),
        member: joining_member(request, client),
        // From version 4 on, a new member can be told its id and asked to join again (KIP-394).
        // From version 9 on, a restarted static leader can be told to skip the assignment
        // (KIP-814).
        takes_invitation: version >= 4,
        can_skip: version >= 9,
    };
    // These are the fields of a response with an error, where -1 means no generation.
    let refused = Joined { member_id: join.member_id.clone(), generation: -1, ..Joined::default() };

    let call = PendingCall::send(shared, request.group_id, Call::Join(join));
    let (error, joined) = match call.outcome().await {
        Ok(Reply::Joined(joined)) => (ErrorCode::None, joined),
        // The client must join again with this member id (KIP-394).
        Ok(Reply::Invited(member_id)) => {
            (ErrorCode::MemberIdRequired, Joined { member_id, ..refused })
        }
        other => (error_code(&other), refused),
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
    requester.response(&response)
}

fn joining_member(request: &wire::JoinGroupRequest<'_>, client: Client<'_>) -> Member {
    let protocols = distinct(&request.protocols, |protocol| protocol.name)
        .take(MAX_PROTOCOLS)
        .map(|protocol| (protocol.name.to_owned(), protocol.metadata.to_vec()));
    let has_rebalance_timeout = request.rebalance_timeout_ms >= 0;
    let rebalance_ms = if has_rebalance_timeout {
        request.rebalance_timeout_ms
    } else {
        request.session_timeout_ms
    };

    Member {
        instance: request.group_instance_id.map(str::to_owned),
        client_id: client.id.to_owned(),
        host: format!("/{}", client.host),
        session_ms: request.session_timeout_ms,
        rebalance_ms,
        protocols: protocols.collect(),
        ..Member::default()
    }
}

async fn sync(requester: Requester<'_>, request: &wire::SyncGroupRequest<'_>) -> Vec<u8> {
    let assignments = request.assignments.iter();
    let sync = Sync {
        caller: caller(request.member_id, request.group_instance_id, request.generation_id),
        protocol_type: request.protocol_type.map(str::to_owned),
        protocol: request.protocol_name.map(str::to_owned),
        assignments: assignments
            .map(|member| (member.member_id.into(), member.assignment.into()))
            .collect(),
    };

    let call = PendingCall::send(requester.shared, request.group_id, Call::Sync(sync));
    let (error, assigned) = match call.outcome().await {
        Ok(Reply::Assigned(assigned)) => (ErrorCode::None, assigned),
        other => (error_code(&other), Assigned::default()),
    };

    let has_succeeded = error == ErrorCode::None;
    let response = wire::SyncGroupResponse {
        throttle_time_ms: 0,
        error,
        protocol_type: has_succeeded.then_some(&assigned.protocol_type),
        protocol_name: has_succeeded.then_some(&assigned.protocol),
        assignment: &assigned.assignment,
    };
    requester.response(&response)
}

async fn heartbeat(requester: Requester<'_>, request: &wire::HeartbeatRequest<'_>) -> Vec<u8> {
    let caller = caller(request.member_id, request.group_instance_id, request.generation_id);
    let call = PendingCall::send(requester.shared, request.group_id, Call::Heartbeat(caller));
    let error = match call.error_code().await {
        // As in Kafka, a coordinator that is loading accepts any heartbeat. aiokafka relies on it.
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::None,
        error => error,
    };
    requester.response(&wire::HeartbeatResponse { throttle_time_ms: 0, error })
}

async fn leave(requester: Requester<'_>, request: &wire::LeaveGroupRequest<'_>) -> Vec<u8> {
    // Before version 3, the request names one member, and the response has only that one's error.
    let is_single_member = requester.version < 3;
    // LeaveGroup has no generation, so each caller gets -1. `MAX_PARTITIONS` serves as the limit on
    // the members too, and bounds the response.
    let mut callers = Vec::new();
    for member in request.members.iter().take(MAX_PARTITIONS) {
        callers.push(caller(member.member_id, member.group_instance_id, -1));
    }
    if is_single_member && callers.len() < MAX_PARTITIONS {
        callers.push(caller(request.member_id, None, -1));
    }

    let call = PendingCall::send(requester.shared, request.group_id, Call::Leave(callers.clone()));
    let (error, member_errors) = match call.outcome().await {
        Ok(Reply::Left(errors)) if is_single_member => (errors[0], Vec::new()),
        Ok(Reply::Left(errors)) => (ErrorCode::None, errors),
        other => (error_code(&other), Vec::new()),
    };

    let members = callers.iter().zip(member_errors).map(|(caller, error)| wire::LeftMember {
        member_id: &caller.member_id,
        group_instance_id: caller.instance.as_deref(),
        error,
    });
    let members = members.collect();
    requester.response(&wire::LeaveGroupResponse { throttle_time_ms: 0, error, members })
}

// ---- Offsets ----

async fn commit_offsets(
    requester: Requester<'_>,
    request: &wire::OffsetCommitRequest<'_>,
) -> Vec<u8> {
    let shared = requester.shared;
    let metadata = shared.metadata();
    let at_wall_ms = shared.wall_ms();

    // The coordinator gets only the valid offsets. An invalid one gets its own error code here.
    let mut offsets = Vec::new();
    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for requested in &topic.partitions {
            let partition = requested.partition;
            let error = match check_commit(shared, &metadata, topic.name, requested, at_wall_ms) {
                Ok(committed) => {
                    offsets.push(((topic.name.to_owned(), partition), committed));
                    ErrorCode::None
                }
                Err(error) => error,
            };
            partitions.push(wire::CommittedPartition { partition, error });
        }
        topics.push(wire::CommittedTopic { name: topic.name, partitions });
    }

    let error = if is_too_large(&metadata, request.group_id, &offsets) {
        ErrorCode::InvalidCommitOffsetSize
    } else {
        let caller = caller(request.member_id, request.group_instance_id, request.generation_id);
        let call = PendingCall::send(shared, request.group_id, Call::Commit(caller, offsets));
        call.error_code().await
    };

    // The valid offsets succeed or fail together.
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            if partition.error == ErrorCode::None {
                partition.error = error;
            }
        }
    }
    requester.response(&wire::OffsetCommitResponse { throttle_time_ms: 0, topics })
}

/// Validates one partition of an `OffsetCommit` request, and returns what the group should store.
fn check_commit(
    shared: &Shared,
    metadata: &Metadata,
    topic: &str,
    requested: &wire::CommitPartition<'_>,
    at_wall_ms: i64,
) -> Result<Committed, ErrorCode> {
    let topic = metadata
        .topic_named(topic)
        .filter(|topic| topic.partition(requested.partition).is_some())
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let commit_metadata = requested.metadata.unwrap_or_default();
    // This limit is `offset.metadata.max.bytes`.
    if commit_metadata.len() > shared.settings.max_note_bytes {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }

    Ok(Committed {
        offset: requested.offset,
        leader_epoch: requested.leader_epoch,
        metadata: commit_metadata.to_owned(),
        topic_id: topic.id,
        at_wall_ms,
    })
}

/// Whether the records of a commit exceed the batch size of `__consumer_offsets`. Each record
/// repeats the group's name, so a small request could otherwise cause a large write.
fn is_too_large(metadata: &Metadata, group: &str, offsets: &[(Place, Committed)]) -> bool {
    let Some(offsets_topic) = metadata.topic_named(OFFSETS_TOPIC) else { return false };
    let record_bytes = offsets
        .iter()
        .map(|((topic, _), commit)| group.len() + topic.len() + commit.metadata.len());
    record_bytes.sum::<usize>() > offsets_topic.config.max_batch_bytes as usize
}

async fn delete_offsets<'a>(
    shared: &Shared,
    request: &wire::OffsetDeleteRequest<'a>,
) -> wire::OffsetDeleteResponse<'a> {
    let metadata = shared.metadata();
    let mut requested = BTreeSet::new();
    for topic in &request.topics {
        for index in &topic.partitions {
            requested.insert((topic.name, index.partition));
        }
    }
    let existing = requested
        .into_iter()
        .filter_map(|(topic, index)| existing_partition(&metadata, topic, index))
        .collect();

    let call = PendingCall::send(shared, request.group_id, Call::DeleteOffsets(existing));
    let outcome = call.outcome().await;
    let error = error_code(&outcome);
    // The coordinator deletes no offset of a topic to which the group subscribes.
    let Ok(Reply::Spared(subscribed)) = outcome else {
        return wire::OffsetDeleteResponse { error, throttle_time_ms: 0, topics: Vec::new() };
    };

    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for &wire::PartitionIndex { partition } in &topic.partitions {
            let error = match existing_partition(&metadata, topic.name, partition) {
                None => ErrorCode::UnknownTopicOrPartition,
                Some(place) if subscribed.contains(&place) => ErrorCode::GroupSubscribedToTopic,
                Some(_) => ErrorCode::None,
            };
            partitions.push(wire::CommittedPartition { partition, error });
        }
        topics.push(wire::CommittedTopic { name: topic.name, partitions });
    }
    wire::OffsetDeleteResponse { error, throttle_time_ms: 0, topics }
}

/// Returns a partition's key among a group's offsets, or `None` if there is no such partition.
fn existing_partition(metadata: &Metadata, topic: &str, index: i32) -> Option<Place> {
    metadata.topic_named(topic)?.partition(index)?;
    Some((topic.to_owned(), index))
}

/// One group's part of an `OffsetFetch` request, which awaits the coordinator's reply.
struct PendingFetch<'a> {
    group_id: &'a str,
    /// `None` asks for all partitions for which the group has an offset.
    partitions: Option<Vec<Place>>,
    call: PendingCall,
}

/// One group's part of an `OffsetFetch` response.
struct FetchedOffsets<'a> {
    group_id: &'a str,
    error: ErrorCode,
    /// The partitions in order, each with its committed offset if it has one.
    offsets: Vec<(Place, Option<Committed>)>,
}

async fn fetch_offsets(
    requester: Requester<'_>,
    request: &wire::OffsetFetchRequest<'_>,
) -> Vec<u8> {
    let Requester { shared, version, .. } = requester;
    // Before version 8, the request and the response have the fields of one group, and no list.
    let is_single_group = version < 8;

    // Send all calls before waiting for any, so that the shards work at the same time.
    let mut pending = Vec::new();
    for group in distinct(&request.groups, |group| group.group_id) {
        pending.push(PendingFetch::send(shared, group.group_id, group.topics.as_deref()));
    }
    if is_single_group {
        pending.push(PendingFetch::send(shared, request.group_id, request.topics.as_deref()));
    }

    let metadata = shared.metadata();
    let mut fetched = Vec::new();
    for fetch in pending {
        fetched.push(fetch.finish(&metadata).await);
    }

    let mut groups: Vec<_> = fetched.iter().map(|group| group.to_wire(version)).collect();
    let (error, topics) = match groups.pop_if(|_| is_single_group) {
        Some(group) => (group.error, group.topics),
        None => (ErrorCode::None, Vec::new()),
    };
    requester.response(&wire::OffsetFetchResponse { throttle_time_ms: 0, topics, error, groups })
}

impl<'a> PendingFetch<'a> {
    fn send(
        shared: &Shared,
        group_id: &'a str,
        topics: Option<&[wire::OffsetFetchTopic<'_>]>,
    ) -> Self {
        let partitions = topics.map(requested_partitions);
        let call = PendingCall::send(shared, group_id, Call::Fetch(partitions.clone()));
        Self { group_id, partitions, call }
    }

    /// Waits for the group's offsets. Ignores those of deleted topics.
    async fn finish(self, metadata: &Metadata) -> FetchedOffsets<'a> {
        let (error, mut stored) = match self.call.outcome().await {
            Ok(Reply::Offsets(stored)) => (ErrorCode::None, stored),
            other => (error_code(&other), BTreeMap::new()),
        };
        stored.retain(|_, committed| !metadata.has_deleted(committed.topic_id));

        let partitions = self.partitions.unwrap_or_else(|| stored.keys().cloned().collect());
        let mut offsets = Vec::new();
        for partition in partitions {
            let committed = stored.remove(&partition);
            offsets.push((partition, committed));
        }
        FetchedOffsets { group_id: self.group_id, error, offsets }
    }
}

/// Lists the requested partitions in order, each once. Skips names that are too long for a topic,
/// because each partition gets a copy of the name.
fn requested_partitions(topics: &[wire::OffsetFetchTopic<'_>]) -> Vec<Place> {
    let mut requested = BTreeSet::new();
    for topic in topics {
        if topic.name.len() <= MAX_TOPIC_NAME_BYTES {
            requested.extend(topic.partitions.iter().map(|&index| (topic.name, index)));
        }
    }
    requested.into_iter().map(|(topic, index)| (topic.to_owned(), index)).collect()
}

impl FetchedOffsets<'_> {
    fn to_wire(&self, version: i16) -> wire::GroupOffsets<'_> {
        // Version 1 can report an error only per partition, so it lists them even after an error.
        let lists_partitions = version < 2 || self.error == ErrorCode::None;
        let topics = if lists_partitions { self.by_topic() } else { Vec::new() };
        wire::GroupOffsets { group_id: self.group_id, topics, error: self.error }
    }

    fn by_topic(&self) -> Vec<wire::TopicOffsets<'_>> {
        let mut topics: Vec<wire::TopicOffsets<'_>> = Vec::new();
        for ((name, index), committed) in &self.offsets {
            let offset = partition_offset(*index, committed.as_ref(), self.error);
            match topics.last_mut() {
                Some(topic) if topic.name == name => topic.partitions.push(offset),
                _ => topics.push(wire::TopicOffsets { name, partitions: vec![offset] }),
            }
        }
        topics
    }
}

fn partition_offset(
    partition: i32,
    committed: Option<&Committed>,
    error: ErrorCode,
) -> wire::PartitionOffset<'_> {
    let Some(committed) = committed else {
        return wire::PartitionOffset {
            partition,
            offset: -1,
            leader_epoch: -1,
            metadata: Some(""),
            error,
        };
    };
    wire::PartitionOffset {
        partition,
        offset: committed.offset,
        leader_epoch: committed.leader_epoch,
        metadata: Some(&committed.metadata),
        error,
    }
}

// ---- For operators ----

fn state_name(state: State) -> &'static str {
    match state {
        State::Empty => "Empty",
        State::PreparingRebalance => "PreparingRebalance",
        State::CompletingRebalance => "CompletingRebalance",
        State::Stable => "Stable",
    }
}

/// Whether a filter of `ListGroups` lets `name` pass. An empty filter lets every name pass.
fn passes_filter(filter: &[&str], name: &str) -> bool {
    filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
}

/// Lists the groups that this broker coordinates.
async fn list(requester: Requester<'_>, request: &wire::ListGroupsRequest<'_>) -> Vec<u8> {
    use State::{CompletingRebalance, Empty, PreparingRebalance, Stable};
    let shared = requester.shared;
    // Every group in klog is of the type `classic`, so a filter without that type leaves no state.
    let mut wanted_states = vec![Empty, PreparingRebalance, CompletingRebalance, Stable];
    wanted_states.retain(|&state| {
        passes_filter(&request.states_filter, state_name(state))
            && passes_filter(&request.types_filter, "classic")
    });

    // Ask every partition of `__consumer_offsets`. This call is about no single group, so its group
    // id is empty.
    let partition_count =
        shared.metadata().topic_named(OFFSETS_TOPIC).map_or(0, |topic| topic.partitions.len());
    let calls: Vec<_> = (0..partition_count as i32)
        .map(|index| PendingCall::send_to_partition(shared, |_| index, "", Call::List))
        .collect();

    let mut error = ErrorCode::None;
    let mut listed = Vec::new();
    for call in calls {
        match call.outcome().await {
            Ok(Reply::Listed(groups)) => listed.extend(groups),
            // This broker does not lead that partition, so those groups are not its to list.
            Err(ErrorCode::NotCoordinator) => {}
            other => error = error_code(&other),
        }
    }

    let mut groups = Vec::new();
    for (group_id, protocol_type, state) in &listed {
        if wanted_states.contains(state) {
            groups.push(wire::ListedGroup {
                group_id,
                protocol_type,
                group_state: state_name(*state),
                group_type: "classic",
            });
        }
    }
    requester.response(&wire::ListGroupsResponse { throttle_time_ms: 0, error, groups })
}

/// Sends the same call to each group, and then waits for all replies.
async fn call_each<'a>(
    shared: &Shared,
    groups: &[&'a str],
    call: &Call,
) -> Vec<(&'a str, Outcome)> {
    let mut calls = Vec::new();
    for &group in distinct(groups, |group| group) {
        calls.push((group, PendingCall::send(shared, group, call.clone())));
    }

    let mut outcomes = Vec::new();
    for (group, call) in calls {
        outcomes.push((group, call.outcome().await));
    }
    outcomes
}

async fn describe(requester: Requester<'_>, request: &wire::DescribeGroupsRequest<'_>) -> Vec<u8> {
    let Requester { shared, version, .. } = requester;
    let outcomes = call_each(shared, &request.groups, &Call::Describe).await;
    let authorized_operations = if request.include_authorized_operations {
        GROUP_OPERATIONS
    } else {
        wire::OPERATIONS_OMITTED
    };

    let mut groups = Vec::new();
    for (group_id, outcome) in &outcomes {
        let mut described = wire::DescribedGroup {
            error: error_code(outcome),
            error_message: None,
            group_id,
            group_state: "",
            protocol_type: "",
            protocol: "",
            members: Vec::new(),
            authorized_operations,
        };
        match outcome {
            Ok(Reply::Described(group)) => {
                described.group_state = state_name(group.state);
                described.protocol_type = &group.protocol_type;
                described.members = describe_members(group);
                if group.state == State::Stable {
                    described.protocol = group.protocol.as_deref().unwrap_or_default();
                }
            }
            Err(ErrorCode::GroupIdNotFound) => {
                described.group_state = "Dead";
                described.error_message = Some("there is no such group");
                // Before version 6, only the state says that the group does not exist.
                if version < 6 {
                    described.error = ErrorCode::None;
                }
            }
            _ => {}
        }
        groups.push(described);
    }
    requester.response(&wire::DescribeGroupsResponse { throttle_time_ms: 0, groups })
}

/// Describes the members. Subscriptions and assignments are included only for a stable group.
fn describe_members(group: &Group) -> Vec<wire::DescribedMember<'_>> {
    let is_stable = group.state == State::Stable;
    let members = group.members.iter().map(|(member_id, member)| wire::DescribedMember {
        member_id,
        group_instance_id: member.instance.as_deref(),
        client_id: &member.client_id,
        client_host: &member.host,
        metadata: if is_stable { group.subscription_of(member) } else { &[] },
        assignment: if is_stable { &member.assignment } else { &[] },
    });
    members.collect()
}

async fn delete(requester: Requester<'_>, request: &wire::DeleteGroupsRequest<'_>) -> Vec<u8> {
    let outcomes = call_each(requester.shared, &request.groups, &Call::Delete).await;
    let groups = outcomes
        .iter()
        .map(|(group_id, outcome)| wire::DeletedGroup { group_id, error: error_code(outcome) })
        .collect();
    requester.response(&wire::DeleteGroupsResponse { throttle_time_ms: 0, groups })
}
