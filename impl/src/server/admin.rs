//! Requests about topics and the cluster.
//!
//! Every broker serves all of them: it reads its own copy of the metadata, and proposes changes to
//! the quorum. A response borrows its strings, so each handler collects outcomes, then encodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Shared;
use super::coordinator::{FLUSH_MESSAGES, OFFSETS_TOPIC};
use super::groups::partition_of;
use super::metadata::{
    Command, MAX_PARTITIONS, Metadata, Placement, Refusal, Reply, Topic, refuse,
};
use super::requests::encode;
use super::settings::{Endpoint, Settings, TopicConfig};
use crate::controller::{MoveOutcome, UncleanElection};
use crate::data::layout::is_topic;
use crate::replica::io::BrokerState;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, Api, CorrelationId, DecodeError, Reason, Request, TopicId};

/// A request begins no change after this time. Most clients wait for 30 s.
const PATIENCE_MS: i64 = 20_000;

/// Kafka's default of `max.request.partition.size.limit`.
const PAGE_PARTITIONS: i32 = 2000;

/// There are no ACLs, so all operations are allowed: a bit for each that the resource has.
const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

const BROKER_RESOURCE: i8 = 4;
const TOPIC_SOURCE: i8 = 1;
const BROKER_FILE_SOURCE: i8 = 4;

const NO_ID: TopicId = TopicId([0; 16]);

type Outcome<T> = Result<T, Refusal>;

/// The response frame; `None` for a request that is not served, or names more than a cluster has.
pub(super) fn respond(
    shared: &Shared,
    request: &Request<'_>,
    version: i16,
    id: CorrelationId,
) -> Option<Vec<u8>> {
    let to = Requester { version, id };
    (results(request) <= MAX_PARTITIONS).then_some(())?;
    Some(match request {
        Request::ApiVersions(_) => api_versions(to, ErrorCode::None),
        Request::Metadata(it) => metadata(shared, it, to),
        Request::DescribeTopicPartitions(it) => describe_partitions(&shared.metadata(), it, to),
        Request::DescribeCluster(it) => describe_cluster(&shared.metadata(), *it, to),
        Request::CreateTopics(it) => create_topics(shared, it, to),
        Request::DeleteTopics(it) => delete_topics(shared, it, to),
        Request::CreatePartitions(it) => create_partitions(shared, it, to),
        Request::DescribeConfigs(it) => describe_configs(shared, it, to),
        Request::AlterConfigs(it) => replace_configs(shared, it, to),
        Request::IncrementalAlterConfigs(it) => alter_configs(shared, it, to),
        Request::ElectLeaders(it) => elect_leaders(shared, it, to),
        Request::ListPartitionReassignments(_) => list_reassignments(to),
        Request::FindCoordinator(it) => find_coordinator(shared, it, to),
        Request::InitProducerId(it) => init_producer_id(shared, it, to),
        _ => return None,
    })
}

/// The response to a frame that did not decode, if it is ApiVersions of a later version: version 0,
/// which every client can read, says which versions to try (KIP-511).
pub(super) fn unsupported(frame: &[u8]) -> Option<Vec<u8>> {
    let DecodeError { reason, .. } = wire::decode_request(frame).err()?;
    let Reason::UnsupportedApi { key, version: 0.. } = reason else { return None };
    let id = CorrelationId(i32::from_be_bytes(*frame.get(8..)?.first_chunk()?));
    let to = Requester { version: 0, id };
    (key == Api::ApiVersions.key()).then(|| api_versions(to, ErrorCode::UnsupportedVersion))
}

/// How many results the response to a request has. With the limit on its bytes, in
/// `connection.rs`, this bounds the work, and the response fits in a frame.
fn results(request: &Request<'_>) -> usize {
    match request {
        Request::Metadata(it) => it.topics.as_ref().map_or(0, Vec::len),
        Request::DescribeTopicPartitions(it) => it.topics.len(),
        Request::CreateTopics(it) => it.topics.len(),
        Request::DeleteTopics(it) => deletable(it).count(),
        Request::CreatePartitions(it) => it.topics.len(),
        Request::DescribeConfigs(it) => it.resources.len(),
        Request::AlterConfigs(it) => it.resources.len(),
        Request::IncrementalAlterConfigs(it) => it.resources.len(),
        Request::ElectLeaders(it) => {
            it.topics.iter().flatten().map(|it| it.partitions.len().max(1)).sum()
        }
        Request::FindCoordinator(it) => it.keys.len(),
        _ => 0,
    }
}

#[derive(Clone, Copy)]
struct Requester {
    version: i16,
    id: CorrelationId,
}

impl Requester {
    fn response<'a>(self, message: &impl wire::ResponseMessage<'a>) -> Vec<u8> {
        encode(self.version, self.id, message)
    }
}

/// An outcome's error code and message.
fn status<T>(outcome: &Outcome<T>) -> (ErrorCode, Option<&str>) {
    outcome.as_ref().err().map_or((ErrorCode::None, None), |it| (it.error, Some(&it.message)))
}

fn named<'a>(metadata: &'a Metadata, name: &str) -> Outcome<&'a Arc<Topic>> {
    match metadata.topic_named(name) {
        Some(topic) => Ok(topic),
        None if is_topic(name) => {
            refuse(ErrorCode::UnknownTopicOrPartition, format!("there is no topic {name}"))
        }
        None => refuse(ErrorCode::InvalidTopicException, "no topic can have this name"),
    }
}

// ---- What is served ----

fn api_versions(to: Requester, error: ErrorCode) -> Vec<u8> {
    let mut apis = BTreeMap::new();
    // AlterPartition goes through the quorum here.
    for &api in Api::ALL.iter().filter(|api| **api != Api::AlterPartition) {
        let (key, (min, max)) = (api.key(), api.versions().into_inner());
        // librdkafka uses gzip, snappy and lz4 only if version 0 is listed (KAFKA-18659).
        let min = if api == Api::Produce { 0 } else { min };
        let range = apis.entry(key).or_insert(wire::ApiRange { key, min, max });
        (range.min, range.max) = (range.min.min(min), range.max.max(max));
    }
    let apis = apis.into_values().collect();
    to.response(&wire::ApiVersionsResponse { error, apis, throttle_time_ms: 0 })
}

/// The first request for a group's coordinator creates `__consumer_offsets`.
fn find_coordinator(
    shared: &Shared,
    request: &wire::FindCoordinatorRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    if request.key_type == 0 {
        create_on_first_use(shared, &[OFFSETS_TOPIC]);
    }
    let metadata = shared.metadata();
    let find = |key| {
        let leader = metadata.topic_named(OFFSETS_TOPIC).and_then(|offsets| {
            let leader = offsets.partition(partition_of(offsets, key))?.partition().leader?;
            Some((leader, metadata.endpoint(leader)?))
        });
        let (error, why) = match (request.key_type, leader) {
            (0, Some(_)) => (ErrorCode::None, None),
            (0, None) => (ErrorCode::CoordinatorNotAvailable, Some("its log has no leader")),
            (1, _) => {
                (NO_TRANSACTIONS, Some("klog has no transactions; leave transactional.id out"))
            }
            _ => (ErrorCode::UnsupportedVersion, Some("klog has no share groups")),
        };
        let (broker_id, at) = leader.filter(|_| why.is_none()).unzip();
        let (host, port) = at.map_or(("", -1), |at| (&at.host, at.port.into()));
        wire::Coordinator { key, broker_id, host, port, error, error_message: why }
    };
    let wire::Coordinator { broker_id, host, port, error, error_message, .. } = find(request.key);
    to.response(&wire::FindCoordinatorResponse {
        throttle_time_ms: 0,
        error,
        error_message,
        broker_id,
        host,
        port,
        coordinators: request.keys.iter().copied().map(find).collect(),
    })
}

/// The error that both Java's producer and librdkafka take as fatal.
const NO_TRANSACTIONS: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;

/// An idempotent producer gets a new id each time, also when it asks for a new epoch.
fn init_producer_id(
    shared: &Shared,
    request: &wire::InitProducerIdRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let (error, producer_id, producer_epoch) = match request.transactional_id {
        None => match shared.propose(Command::NewProducer) {
            Ok(Reply::Producer(id)) => (ErrorCode::None, id, 0),
            _ => (ErrorCode::CoordinatorLoadInProgress, -1, -1),
        },
        Some(_) => (NO_TRANSACTIONS, -1, -1),
    };
    let throttle_time_ms = 0;
    to.response(&wire::InitProducerIdResponse {
        throttle_time_ms,
        error,
        producer_id,
        producer_epoch,
    })
}

/// No request starts a reassignment, so none is in progress.
fn list_reassignments(to: Requester) -> Vec<u8> {
    to.response(&wire::ListPartitionReassignmentsResponse {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        error_message: None,
        topics: Vec::new(),
    })
}

// ---- Brokers and leaders ----

fn is_fenced(metadata: &Metadata, broker: BrokerId) -> bool {
    metadata.brokers().get(&broker).is_none_or(|it| it.state == BrokerState::Fenced)
}

fn endpoints(metadata: &Metadata) -> impl Iterator<Item = (BrokerId, &Endpoint)> {
    metadata.brokers().keys().filter_map(|&id| Some((id, metadata.endpoint(id)?)))
}

/// Any active broker would do. With the same from all, a client does not see it change.
fn controller(metadata: &Metadata) -> Option<BrokerId> {
    metadata.brokers().iter().find(|(_, it)| it.state == BrokerState::Active).map(|(id, _)| *id)
}

fn operations(is_wanted: bool, all: i32) -> i32 {
    if is_wanted { all } else { wire::OPERATIONS_OMITTED }
}

fn describe_cluster(
    metadata: &Metadata,
    request: wire::DescribeClusterRequest,
    to: Requester,
) -> Vec<u8> {
    let outcome = match request.endpoint_type {
        wire::BROKER_ENDPOINTS => Ok(()),
        _ => refuse(ErrorCode::MismatchedEndpointType, "this is a broker; use bootstrap.servers"),
    };
    let (error, error_message) = status(&outcome);
    let brokers = endpoints(metadata).map(|(broker_id, at)| wire::DescribedBroker {
        broker_id,
        host: &at.host,
        port: at.port.into(),
        rack: None,
        is_fenced: is_fenced(metadata, broker_id),
    });
    let wants_operations = request.include_cluster_authorized_operations;
    to.response(&wire::DescribeClusterResponse {
        throttle_time_ms: 0,
        error,
        error_message,
        endpoint_type: wire::BROKER_ENDPOINTS,
        cluster_id: &metadata.cluster_id,
        controller_id: controller(metadata),
        brokers: brokers.filter(|it| request.include_fenced_brokers || !it.is_fenced).collect(),
        cluster_authorized_operations: operations(wants_operations, CLUSTER_OPERATIONS),
    })
}

fn metadata(shared: &Shared, request: &wire::MetadataRequest<'_>, to: Requester) -> Vec<u8> {
    let asked = request.topics.as_ref().filter(|topics| to.version > 0 || !topics.is_empty());
    // Each topic once, so that no response is much longer than the list of all.
    let key = |it: &wire::MetadataTopic<'_>| (it.topic_id != NO_ID).then_some(it.topic_id);
    let ids: BTreeSet<_> = asked.into_iter().flatten().filter_map(key).collect();
    let by_name = asked.into_iter().flatten().filter(|it| key(it).is_none());
    let mut seen = BTreeSet::new();
    let names: Vec<_> =
        by_name.map(|it| it.name.unwrap_or("")).filter(|name| seen.insert(*name)).collect();
    let may_create = request.allow_auto_topic_creation && shared.settings.auto_create_topics;
    let failures = if may_create { create_on_first_use(shared, &names) } else { BTreeMap::new() };

    let metadata = &*shared.metadata();
    let allowed = operations(request.include_topic_authorized_operations, TOPIC_OPERATIONS);
    let found = |topic| topic_metadata(metadata, topic, allowed);
    let mut topics: Vec<_> = metadata.topics().take_while(|_| asked.is_none()).map(found).collect();
    topics.extend(names.into_iter().map(|name| match named(metadata, name) {
        Ok(topic) => found(topic),
        Err(it) => missing_topic(*failures.get(name).unwrap_or(&it.error), Some(name), NO_ID),
    }));
    topics.extend(ids.into_iter().map(|id| match metadata.topic(id) {
        Some(topic) => found(topic),
        None => missing_topic(ErrorCode::UnknownTopicId, (to.version < 12).then_some(""), id),
    }));
    let brokers = endpoints(metadata).filter(|(id, _)| !is_fenced(metadata, *id));
    let brokers = brokers.map(|(broker_id, Endpoint { host, port })| wire::MetadataBroker {
        broker_id,
        host,
        port: (*port).into(),
        rack: None,
    });
    let wants_operations = request.include_cluster_authorized_operations;
    to.response(&wire::MetadataResponse {
        throttle_time_ms: 0,
        brokers: brokers.collect(),
        cluster_id: Some(&metadata.cluster_id),
        controller_id: controller(metadata),
        topics,
        cluster_authorized_operations: operations(wants_operations, CLUSTER_OPERATIONS),
        error: ErrorCode::None,
    })
}

/// Returns the errors of those that may still be missing. One that another client has created
/// first is not missing, so its error is never told.
fn create_on_first_use<'a>(shared: &Shared, names: &[&'a str]) -> BTreeMap<&'a str, ErrorCode> {
    let (known, mut changes) = (shared.metadata(), None);
    let create = |&name: &&'a str| {
        let (placement, config) = defaults(&shared.settings, name);
        let changes = changes.get_or_insert_with(|| Changes::new(shared, false));
        match changes.make(Command::CreateTopic { name: name.into(), placement, config }).err()? {
            // Clients ask again after this error.
            Refusal {
                error: ErrorCode::RequestTimedOut | ErrorCode::TopicAlreadyExists, ..
            } => Some((name, ErrorCode::LeaderNotAvailable)),
            refusal => Some((name, refusal.error)),
        }
    };
    let is_new = |name: &&&str| is_topic(name) && known.topic_named(name).is_none();
    names.iter().filter(is_new).filter_map(create).collect()
}

fn defaults(it: &Settings, name: &str) -> (Placement, TopicConfig) {
    let spread =
        |partitions, replication_factor| Placement::Spread { partitions, replication_factor };
    if name == OFFSETS_TOPIC {
        let flush_messages = it.topic.flush_messages.min(FLUSH_MESSAGES);
        let config = TopicConfig {
            flush_messages,
            retention_ms: None,
            retention_bytes: None,
            segment_bytes: it.topic.segment_bytes.min(100 << 20),
            ..it.topic
        };
        (spread(it.offsets_partitions, it.offsets_replication_factor), config)
    } else {
        (spread(it.partitions, it.replication_factor), it.topic)
    }
}

/// Groups would lose their offsets, or look for them in another partition.
fn spare_offsets(name: &str) -> Outcome<()> {
    if name == OFFSETS_TOPIC {
        let message = format!("{name} is the brokers' own; see offsets.topic.num.partitions");
        return refuse(ErrorCode::InvalidTopicException, message);
    }
    Ok(())
}

fn topic_metadata<'a>(
    metadata: &Metadata,
    topic: &'a Arc<Topic>,
    topic_authorized_operations: i32,
) -> wire::TopicMetadata<'a> {
    let partitions = (0..topic.partitions.len()).map(|index| {
        let it = describe_partition(metadata, topic, index);
        wire::PartitionMetadata {
            error: it.error,
            partition: it.partition,
            leader_id: it.leader_id,
            leader_epoch: it.leader_epoch,
            replicas: it.replicas,
            isr: it.isr,
            offline_replicas: it.offline_replicas,
        }
    });
    wire::TopicMetadata {
        partitions: partitions.collect(),
        topic_authorized_operations,
        ..missing_topic(ErrorCode::None, Some(&topic.name), topic.id)
    }
}

fn missing_topic(error: ErrorCode, name: Option<&str>, id: TopicId) -> wire::TopicMetadata<'_> {
    wire::TopicMetadata {
        error,
        name,
        topic_id: id,
        is_internal: name == Some(OFFSETS_TOPIC),
        partitions: Vec::new(),
        topic_authorized_operations: wire::OPERATIONS_OMITTED,
    }
}

fn describe_partition(
    metadata: &Metadata,
    topic: &Topic,
    index: usize,
) -> wire::DescribedPartition {
    let image = topic.partitions[index].partition();
    let those =
        |is: &dyn Fn(&BrokerId) -> bool| image.replicas.iter().copied().filter(is).collect();
    wire::DescribedPartition {
        error: image.leader.map_or(ErrorCode::LeaderNotAvailable, |_| ErrorCode::None),
        partition: index as i32,
        leader_id: image.leader,
        leader_epoch: Some(image.leader_epoch),
        replicas: image.replicas.clone(),
        isr: those(&|id| image.isr.contains(id)),
        elr: Some(those(&|id| image.elr.contains(id))),
        last_known_elr: Some(Vec::from_iter(image.last_leader)),
        offline_replicas: those(&|id| is_fenced(metadata, *id)),
    }
}

fn describe_partitions(
    metadata: &Metadata,
    request: &wire::DescribeTopicPartitionsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name).collect();
    if names.is_empty() {
        names.extend(metadata.topics().map(|topic| &*topic.name));
    }
    let start = request.cursor.unwrap_or(wire::Cursor { topic: "", partition: 0 });
    let mut room = request.response_partition_limit.clamp(1, PAGE_PARTITIONS) as usize;
    let (mut topics, mut next_cursor) = (Vec::new(), None);
    for name in names.split_off(start.topic) {
        if room == 0 {
            next_cursor.get_or_insert(wire::Cursor { topic: name, partition: 0 });
            break;
        }
        let (topic, mut partitions) = (named(metadata, name), Vec::new());
        if let Ok(topic) = topic {
            let first = if name == start.topic { start.partition.max(0) as usize } else { 0 };
            let mut rest = first..topic.partitions.len();
            let page = rest.by_ref().take(room);
            partitions.extend(page.map(|index| describe_partition(metadata, topic, index)));
            room -= partitions.len();
            next_cursor = rest.next().map(|it| wire::Cursor { topic: name, partition: it as i32 });
        }
        topics.push(wire::DescribedTopic {
            error: status(&topic).0,
            name: Some(name),
            topic_id: topic.map_or(NO_ID, |topic| topic.id),
            is_internal: name == OFFSETS_TOPIC,
            partitions,
            topic_authorized_operations: TOPIC_OPERATIONS,
        });
    }
    to.response(&wire::DescribeTopicPartitionsResponse { throttle_time_ms: 0, topics, next_cursor })
}

// ---- Changes ----

/// The changes of one request. Each is tried on a draft of the metadata first, so that the quorum's
/// log gets none that is plainly wrong.
struct Changes<'a> {
    shared: &'a Shared,
    validate_only: bool,
    draft: Metadata,
    deadline_ms: i64,
}

impl<'a> Changes<'a> {
    fn new(shared: &'a Shared, validate_only: bool) -> Self {
        let (draft, deadline_ms) = ((*shared.metadata()).clone(), shared.now_ms() + PATIENCE_MS);
        Self { shared, validate_only, draft, deadline_ms }
    }

    /// Commits an empty command first, so that the draft has all that any broker has confirmed.
    fn up_to_date(shared: &'a Shared, validate_only: bool) -> Self {
        let has_quorum = shared.propose(Command::AlterPartitions(Vec::new())).is_ok();
        let changes = Self::new(shared, validate_only);
        if has_quorum { changes } else { Self { deadline_ms: i64::MIN, ..changes } }
    }

    fn draft(&self) -> Outcome<&Metadata> {
        if self.shared.now_ms() > self.deadline_ms {
            let message = "not done, since the quorum is slow or has no majority; try again";
            return refuse(ErrorCode::RequestTimedOut, message);
        }
        Ok(&self.draft)
    }

    fn make(&mut self, command: Command) -> Outcome<Reply> {
        let index = self.draft()?.index + 1;
        let reply = self.draft.apply(index, command.clone(), None)?;
        let is_void = matches!(reply, Reply::Moved(outcome) if outcome != MoveOutcome::Moved);
        if self.validate_only || is_void {
            return Ok(reply);
        }
        let outcome = self.shared.propose(command);
        if status(&outcome).0 == ErrorCode::RequestTimedOut {
            self.deadline_ms = i64::MIN;
        }
        outcome
    }
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn create_topics(
    shared: &Shared,
    request: &wire::CreateTopicsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only);
    let outcomes: Vec<_> = request.topics.iter().map(|it| create_topic(&mut changes, it)).collect();
    let topics = request.topics.iter().zip(&outcomes).map(|(topic, outcome)| {
        let ((error, error_message), created) = (status(outcome), outcome.as_ref().ok());
        wire::CreatedTopic {
            name: topic.name,
            topic_id: created.map_or(NO_ID, |it| it.id),
            error,
            error_message,
            num_partitions: created.map_or(-1, |it| it.partitions),
            replication_factor: created.map_or(-1, |it| it.replication_factor),
            configs: created.map(|it| it.settings.iter().map(Setting::created).collect()),
        }
    });
    to.response(&wire::CreateTopicsResponse { throttle_time_ms: 0, topics: topics.collect() })
}

struct Created {
    id: TopicId,
    partitions: i32,
    replication_factor: i16,
    settings: Vec<Setting>,
}

fn create_topic(changes: &mut Changes<'_>, topic: &wire::CreatableTopic<'_>) -> Outcome<Created> {
    spare_offsets(topic.name)?;
    let settings = &changes.shared.settings;
    let mut config = settings.topic;
    topic.configs.iter().try_for_each(|it| set(&mut config, it.name, it.value))?;
    let (name, placement) = (topic.name.to_owned(), placement(settings, topic)?);
    let id = match changes.make(Command::CreateTopic { name, placement, config })? {
        Reply::Created(id) if !changes.validate_only => id,
        _ => NO_ID,
    };
    let partitions = &named(&changes.draft, topic.name)?.partitions;
    Ok(Created {
        id,
        partitions: partitions.len() as i32,
        replication_factor: partitions[0].partition().replicas.len() as i16,
        settings: topic_settings(settings, config),
    })
}

fn placement(settings: &Settings, topic: &wire::CreatableTopic<'_>) -> Outcome<Placement> {
    let (partitions, factor) = (topic.num_partitions, topic.replication_factor);
    if topic.assignments.is_empty() {
        return Ok(Placement::Spread {
            partitions: if partitions == -1 { settings.partitions } else { partitions },
            replication_factor: if factor == -1 { settings.replication_factor } else { factor },
        });
    }
    if (partitions, factor) != (-1, -1) {
        let message = "give either an assignment, or partitions and a replication factor";
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let by_index: BTreeMap<_, _> =
        topic.assignments.iter().map(|it| (it.partition, broker_ids(&it.broker_ids))).collect();
    if !by_index.keys().copied().eq(0..topic.assignments.len() as i32) {
        let message = "number the partitions from 0 on, without gap or repeat";
        return refuse(ErrorCode::InvalidReplicaAssignment, message);
    }
    Ok(Placement::Assigned(by_index.into_values().collect()))
}

/// The topics of a request of any version.
fn deletable<'a>(
    request: &wire::DeleteTopicsRequest<'a>,
) -> impl Iterator<Item = wire::DeletableTopic<'a>> {
    let by_name = |&name| wire::DeletableTopic { name: Some(name), topic_id: NO_ID };
    request.topic_names.iter().map(by_name).chain(request.topics.iter().copied())
}

fn delete_topics(
    shared: &Shared,
    request: &wire::DeleteTopicsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, false);
    let outcomes: Vec<_> = deletable(request).map(|it| delete_topic(&mut changes, it)).collect();
    let topics = deletable(request).zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let (name, topic_id) =
            outcome.as_ref().map_or((asked.name, asked.topic_id), |it| (Some(&it.name), it.id));
        wire::DeletedTopic { name, topic_id, error, error_message }
    });
    to.response(&wire::DeleteTopicsResponse { throttle_time_ms: 0, topics: topics.collect() })
}

fn delete_topic(changes: &mut Changes<'_>, asked: wire::DeletableTopic<'_>) -> Outcome<Arc<Topic>> {
    let draft = changes.draft()?;
    let topic = match (asked.name, asked.topic_id) {
        (Some(name), NO_ID) => named(draft, name)?.clone(),
        (None, id) => match draft.topic(id) {
            Some(topic) => topic.clone(),
            None => return refuse(ErrorCode::UnknownTopicId, format!("no topic has the id {id}")),
        },
        _ => return refuse(ErrorCode::InvalidRequest, "give a topic's name or its id, not both"),
    };
    spare_offsets(&topic.name)?;
    changes.make(Command::DeleteTopic { topic: topic.id }).map(|_| topic)
}

fn create_partitions(
    shared: &Shared,
    request: &wire::CreatePartitionsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only);
    let outcomes: Vec<_> = request.topics.iter().map(|it| grow_topic(&mut changes, it)).collect();
    let topics = request.topics.iter().zip(&outcomes).map(|(topic, outcome)| {
        let (error, error_message) = status(outcome);
        wire::CreatePartitionsResult { name: topic.name, error, error_message }
    });
    to.response(&wire::CreatePartitionsResponse { throttle_time_ms: 0, topics: topics.collect() })
}

fn grow_topic(
    changes: &mut Changes<'_>,
    asked: &wire::CreatePartitionsTopic<'_>,
) -> Outcome<Reply> {
    spare_offsets(asked.name)?;
    let topic = named(changes.draft()?, asked.name)?;
    let (from, factor) = (topic.partitions.len(), topic.partitions[0].partition().replicas.len());
    let more = asked.count.saturating_sub(from as i32);
    if more < 1 {
        let message = format!("topic {} has {from} partitions; ask for more", topic.name);
        return refuse(ErrorCode::InvalidPartitions, message);
    }
    let placement = match asked.assignments.as_deref() {
        None | Some([]) => {
            Placement::Spread { partitions: more, replication_factor: factor as i16 }
        }
        Some(all) if all.len() == more as usize && all[0].broker_ids.len() == factor => {
            Placement::Assigned(all.iter().map(|it| broker_ids(&it.broker_ids)).collect())
        }
        Some(_) => {
            let message = format!("name {factor} brokers for each of the {more} new partitions");
            return refuse(ErrorCode::InvalidReplicaAssignment, message);
        }
    };
    changes.make(Command::AddPartitions { topic: topic.id, from, placement })
}

fn elect_leaders(
    shared: &Shared,
    request: &wire::ElectLeadersRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, false);
    let known = changes.draft.clone();
    let all = known.topics().map(|topic| wire::TopicPartitions {
        name: &topic.name,
        partitions: topic.partition_ids().map(|id| id.1).collect(),
    });
    let asked = request.topics.clone().unwrap_or_else(|| all.collect());
    let mut outcomes = Vec::new();
    for wire::TopicPartitions { name, partitions } in asked {
        let elect = |index| (index, elect(&mut changes, request.election_type, name, index));
        // As in Kafka, a request for all partitions is told only of those that needed an election.
        let is_told = |(_, outcome): &(i32, Outcome<()>)| {
            request.topics.is_some() || status(outcome).0 != ErrorCode::ElectionNotNeeded
        };
        outcomes
            .push((name, partitions.into_iter().map(elect).filter(is_told).collect::<Vec<_>>()));
    }
    let topics = outcomes.iter().map(|(name, outcomes)| {
        let partitions = outcomes.iter().map(|(partition, outcome)| {
            let (error, error_message) = status(outcome);
            wire::ElectedPartition { partition: *partition, error, error_message }
        });
        wire::ElectedTopic { name, partitions: partitions.collect() }
    });
    let (error, topics) = (ErrorCode::None, topics.collect());
    to.response(&wire::ElectLeadersResponse { throttle_time_ms: 0, error, topics })
}

fn elect(changes: &mut Changes<'_>, election_type: i8, name: &str, index: i32) -> Outcome<()> {
    let topic = named(changes.draft()?, name)?;
    let Some(controller) = topic.partition(index) else {
        return refuse(ErrorCode::UnknownTopicOrPartition, "there is no such partition");
    };
    let (partition, to) = ((topic.id, index), controller.partition().replicas[0]);
    match (election_type, controller.partition().leader) {
        (0, _) => match changes.make(Command::MoveLeader { partition, to })? {
            Reply::Moved(MoveOutcome::Moved) => Ok(()),
            Reply::Moved(MoveOutcome::NotNeeded) => {
                refuse(ErrorCode::ElectionNotNeeded, "the preferred replica leads already")
            }
            _ => refuse(
                ErrorCode::PreferredLeaderNotAvailable,
                format!("broker {to} is not running, or not in the ISR; wait until it is"),
            ),
        },
        (1, Some(_)) => refuse(ErrorCode::ElectionNotNeeded, "it has a leader"),
        (1, None) => refuse(
            ErrorCode::EligibleLeadersNotAvailable,
            "klog holds no unclean election on request; with unclean.leader.election.enable=true \
             it holds one when a replica starts",
        ),
        _ => refuse(ErrorCode::InvalidRequest, "an election is preferred (0) or unclean (1)"),
    }
}

// ---- Settings ----

struct Setting {
    name: &'static str,
    value: String,
    source: i8,
}

impl Setting {
    fn created(&self) -> wire::CreatedConfig<'_> {
        let Self { name, ref value, source } = *self;
        let value = Some(value.as_str());
        wire::CreatedConfig { name, value, read_only: false, source, is_sensitive: false }
    }

    fn described(&self, with_synonym: bool) -> wire::DescribedConfig<'_> {
        let wire::CreatedConfig { name, value, source, .. } = self.created();
        wire::DescribedConfig {
            name,
            value,
            read_only: source == BROKER_FILE_SOURCE,
            source,
            is_sensitive: false,
            synonyms: Vec::from_iter(with_synonym.then_some(wire::ConfigSynonym {
                name,
                value,
                source,
            })),
            config_type: self.config_type(),
            documentation: None,
        }
    }

    /// Kafka's codes for boolean, list, long, int and string (KIP-569).
    fn config_type(&self) -> i8 {
        let is_long = self.name.contains("flush.")
            || self.name.starts_with("retention.")
            || self.name == "segment.ms";
        match self.name {
            name if name.ends_with(".enable") => 1,
            "cleanup.policy" => 7,
            _ if is_long => 5,
            _ if self.value.parse::<i32>().is_ok() => 3,
            _ => 2,
        }
    }
}

/// A topic keeps what it took from the creating broker, so that too is the topic's own setting.
fn topic_settings(settings: &Settings, config: TopicConfig) -> Vec<Setting> {
    let defaults = TopicConfig::default().entries().into_iter().zip(settings.topic.entries());
    let entries = config.entries().into_iter().zip(defaults);
    let setting = |((name, value), (built_in, inherited)): ((_, String), ((_, _), (_, _)))| {
        let is_default = [built_in.1, inherited.1].iter().all(|it: &String| *it == value);
        Setting {
            name,
            value,
            source: if is_default { wire::DEFAULT_SOURCE } else { TOPIC_SOURCE },
        }
    };
    entries.map(setting).collect()
}

/// Those of a broker's settings that say what a new topic gets.
fn broker_settings(it: &Settings) -> Vec<Setting> {
    let is_unclean = it.topic.unclean == UncleanElection::Allowed;
    let entries = [
        ("auto.create.topics.enable", it.auto_create_topics.to_string()),
        ("default.replication.factor", it.replication_factor.to_string()),
        ("log.flush.interval.messages", it.topic.flush_messages.to_string()),
        ("log.flush.interval.ms", it.topic.flush_ms.to_string()),
        ("log.segment.bytes", it.topic.segment_bytes.to_string()),
        ("min.insync.replicas", it.topic.min_isr.to_string()),
        ("num.partitions", it.partitions.to_string()),
        ("unclean.leader.election.enable", is_unclean.to_string()),
    ];
    entries.map(|(name, value)| Setting { name, value, source: BROKER_FILE_SOURCE }).into()
}

fn describe_configs(
    shared: &Shared,
    request: &wire::DescribeConfigsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let (metadata, settings) = (shared.metadata(), &shared.settings);
    let look_up = |it: &wire::DescribeResource<'_>| match (it.resource_type, it.name) {
        (wire::TOPIC_RESOURCE, name) => {
            Ok(topic_settings(settings, named(&metadata, name)?.config))
        }
        // The defaults of all brokers, of which there are none.
        (BROKER_RESOURCE, "") => Ok(Vec::new()),
        (BROKER_RESOURCE, id) if id.parse() == Ok(settings.node_id.0) => {
            Ok(broker_settings(settings))
        }
        _ => refuse(ErrorCode::InvalidRequest, "ask for a topic's settings, or for this broker's"),
    };
    let outcomes: Vec<_> = request.resources.iter().map(look_up).collect();
    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let keys = asked.keys.as_deref().unwrap_or_default();
        let wanted =
            outcome.iter().flatten().filter(|it| keys.is_empty() || keys.contains(&it.name));
        wire::DescribedResource {
            error,
            error_message,
            resource_type: asked.resource_type,
            name: asked.name,
            configs: wanted.map(|it| it.described(request.include_synonyms)).collect(),
        }
    });
    let resources = resources.collect();
    to.response(&wire::DescribeConfigsResponse { throttle_time_ms: 0, resources })
}

fn alter_configs(
    shared: &Shared,
    request: &wire::IncrementalAlterConfigsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only);
    let outcomes: Vec<_> = request.resources.iter().map(|it| configure(&mut changes, it)).collect();
    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let (resource_type, name) = (asked.resource_type, asked.name);
        wire::AlteredResource { error, error_message, resource_type, name }
    });
    let resources = resources.collect();
    to.response(&wire::IncrementalAlterConfigsResponse { throttle_time_ms: 0, resources })
}

/// As if each setting were deleted, and then the named ones set.
fn replace_configs(
    shared: &Shared,
    request: &wire::AlterConfigsRequest<'_>,
    to: Requester,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only);
    let all = shared.settings.topic.entries();
    let replace = |asked: &wire::ReplacedResource<'_>| {
        let deleted = all.iter().map(|it| (it.0, 1, None));
        let configs = deleted.chain(asked.configs.iter().map(|it| (it.name, 0, it.value)));
        let configs =
            configs.map(|(name, operation, value)| wire::AlterConfig { name, operation, value });
        let (resource_type, name, configs) = (asked.resource_type, asked.name, configs.collect());
        configure(&mut changes, &wire::AlterResource { resource_type, name, configs })
    };
    let outcomes: Vec<_> = request.resources.iter().map(replace).collect();
    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let (resource_type, name) = (asked.resource_type, asked.name);
        wire::AlteredResource { error, error_message, resource_type, name }
    });
    to.response(&wire::AlterConfigsResponse { throttle_time_ms: 0, resources: resources.collect() })
}

fn configure(changes: &mut Changes<'_>, asked: &wire::AlterResource<'_>) -> Outcome<Reply> {
    if asked.resource_type != wire::TOPIC_RESOURCE {
        let message = "only a topic's settings change while klog runs; edit a broker's file";
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let topic = named(changes.draft()?, asked.name)?;
    let (mut config, inherited) = (topic.config, changes.shared.settings.topic.entries());
    for &wire::AlterConfig { name, operation, value } in &asked.configs {
        match (operation, inherited.iter().find(|entry| entry.0 == name)) {
            (0, _) => set(&mut config, name, value)?,
            (1, Some((_, value))) => set(&mut config, name, Some(value))?,
            // What no topic can have is deleted already.
            (1, None) => {}
            _ => return refuse(ErrorCode::InvalidConfig, "no setting is a list; set or delete it"),
        }
    }
    // Only those that were named, so that another client's change of the others is kept.
    let is_named = |entry: &(&str, String)| asked.configs.iter().any(|it| it.name == entry.0);
    let values = config.entries().into_iter().filter(is_named);
    let values = values.map(|(name, value)| (name.to_owned(), value)).collect();
    changes.make(Command::Configure { topic: topic.id, values })
}

fn set(config: &mut TopicConfig, name: &str, value: Option<&str>) -> Outcome<()> {
    config.set(name, value.unwrap_or("")).or_else(|why| refuse(ErrorCode::InvalidConfig, why))
}
