//! Requests that describe brokers, partitions and log directories.
//!
//! They use this broker's own copy of the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use super::topics::create_on_first_use;
use super::{NO_ID, error_and_message, find_topic};
use crate::replica::io::BrokerState;
use crate::server::api::request_context::Requester;
use crate::server::metadata::{Metadata, Topic, refuse};
use crate::server::settings::Endpoint;
use crate::server::shared::Shared;
use crate::server::steps::parts::{OFFSETS_TOPIC, Report};
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, TopicId};

/// Kafka's default of `max.request.partition.size.limit`.
const PAGE_PARTITIONS: i32 = 2000;

/// The bit mask of all operations on a topic. klog has no ACLs, so all are allowed.
const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
/// The same for the operations on the cluster.
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

fn is_fenced(metadata: &Metadata, broker: BrokerId) -> bool {
    metadata.brokers().get(&broker).is_none_or(|broker| broker.state == BrokerState::Fenced)
}

/// Returns each broker that has this listener, with the address that it advertises for it.
fn endpoints<'a>(
    metadata: &'a Metadata,
    listener: &str,
) -> impl Iterator<Item = (BrokerId, &'a Endpoint)> {
    metadata.brokers().keys().filter_map(|&id| Some((id, metadata.endpoint(id, listener)?)))
}

/// Whether a response lists this broker. Fenced brokers are left out. But if all are fenced, the
/// responder lists itself, because librdkafka can hang after a response without brokers.
fn is_listed(metadata: &Metadata, broker: BrokerId, responder: BrokerId) -> bool {
    if !is_fenced(metadata, broker) {
        return true;
    }
    broker == responder && metadata.brokers().keys().all(|id| is_fenced(metadata, *id))
}

/// Returns the controller id for clients. Any active broker would do, but all brokers report the
/// lowest active id so that clients see a stable controller.
fn controller_id(metadata: &Metadata) -> Option<BrokerId> {
    let (id, _) =
        metadata.brokers().iter().find(|(_, broker)| broker.state == BrokerState::Active)?;
    Some(*id)
}

/// Returns the authorized operations for a response: all of them, unless the request did not ask.
fn operations(is_wanted: bool, all_operations: i32) -> i32 {
    if is_wanted { all_operations } else { wire::OPERATIONS_OMITTED }
}

pub fn describe_cluster(
    shared: &Shared,
    request: wire::DescribeClusterRequest,
    requester: Requester<'_>,
) -> Vec<u8> {
    let metadata = &*shared.metadata();
    let outcome = match request.endpoint_type {
        wire::BROKER_ENDPOINTS => Ok(()),
        _ => refuse(ErrorCode::MismatchedEndpointType, "this is a broker; use bootstrap.servers"),
    };
    let (error, error_message) = error_and_message(&outcome);

    let brokers = endpoints(metadata, requester.listener)
        .filter(|(id, _)| {
            request.include_fenced_brokers || is_listed(metadata, *id, shared.settings.node_id)
        })
        .map(|(broker_id, endpoint)| wire::DescribedBroker {
            broker_id,
            host: &endpoint.host,
            port: endpoint.port.into(),
            rack: metadata.rack(broker_id),
            is_fenced: is_fenced(metadata, broker_id),
        });
    let wants_operations = request.include_cluster_authorized_operations;
    requester.response(&wire::DescribeClusterResponse {
        throttle_time_ms: 0,
        error,
        error_message,
        endpoint_type: wire::BROKER_ENDPOINTS,
        cluster_id: &metadata.cluster_id,
        controller_id: controller_id(metadata),
        brokers: brokers.collect(),
        cluster_authorized_operations: operations(wants_operations, CLUSTER_OPERATIONS),
    })
}

/// Handles Metadata, which may also create the topics that it asks for.
pub async fn metadata(
    shared: &Shared,
    request: &wire::MetadataRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    // A request for all topics has a null list, or in version 0 an empty one.
    let asked = request.topics.as_deref().unwrap_or_default();
    let wants_all = request.topics.is_none() || (requester.version == 0 && asked.is_empty());

    // Remove duplicates, so that no response is much larger than the list of all topics.
    let mut ids = BTreeSet::new();
    let mut names = Vec::new();
    let mut seen_names = BTreeSet::new();
    for topic in asked {
        let name = topic.name.unwrap_or("");
        if topic.topic_id != NO_ID {
            ids.insert(topic.topic_id);
        } else if seen_names.insert(name) {
            names.push(name);
        }
    }

    // Create the topics that are missing, if both sides allow it. `failures` has the error for each
    // topic that could not be created.
    let may_create = request.allow_auto_topic_creation && shared.settings.auto_create_topics;
    let failures =
        if may_create { create_on_first_use(shared, &names).await } else { BTreeMap::new() };

    // Describe the topics, from metadata that includes those just created.
    let metadata = &*shared.metadata();
    let allowed = operations(request.include_topic_authorized_operations, TOPIC_OPERATIONS);
    let describe = |topic| topic_metadata(metadata, topic, allowed);
    let mut topics = Vec::new();
    if wants_all {
        topics.extend(metadata.topics().map(describe));
    }
    topics.extend(names.into_iter().map(|name| match find_topic(metadata, name) {
        Ok(topic) => describe(topic),
        Err(refusal) => {
            // The topic is still missing. If its creation failed, that error says more than
            // "unknown topic".
            let error = failures.get(name).copied().unwrap_or(refusal.error);
            missing_topic(error, Some(name), NO_ID)
        }
    }));
    // Before version 12, a topic's name cannot be null.
    let no_name = (requester.version < 12).then_some("");
    topics.extend(ids.into_iter().map(|id| match metadata.topic(id) {
        Some(topic) => describe(topic),
        None => missing_topic(ErrorCode::UnknownTopicId, no_name, id),
    }));

    let brokers = endpoints(metadata, requester.listener);
    let brokers = brokers.filter(|(id, _)| is_listed(metadata, *id, shared.settings.node_id));
    let brokers = brokers.map(|(broker_id, Endpoint { host, port })| wire::MetadataBroker {
        broker_id,
        host,
        port: (*port).into(),
        rack: metadata.rack(broker_id),
    });
    let wants_operations = request.include_cluster_authorized_operations;
    requester.response(&wire::MetadataResponse {
        throttle_time_ms: 0,
        brokers: brokers.collect(),
        cluster_id: Some(&metadata.cluster_id),
        controller_id: controller_id(metadata),
        topics,
        cluster_authorized_operations: operations(wants_operations, CLUSTER_OPERATIONS),
        error: ErrorCode::None,
    })
}

fn topic_metadata<'a>(
    metadata: &Metadata,
    topic: &'a Arc<Topic>,
    topic_authorized_operations: i32,
) -> wire::TopicMetadata<'a> {
    let partitions = (0..topic.partitions.len()).map(|index| {
        let described = describe_partition(metadata, topic, index);
        wire::PartitionMetadata {
            error: described.error,
            partition: described.partition,
            leader_id: described.leader_id,
            leader_epoch: described.leader_epoch,
            replicas: described.replicas,
            isr: described.isr,
            offline_replicas: described.offline_replicas,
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
    let controller = &topic.partitions[index];
    let state = controller.partition();
    // A broker can be fenced for this partition alone, to step back from it while its disk is full.
    let has_stepped_back = |id: &BrokerId| {
        controller.brokers().get(id).is_some_and(|broker| broker.state == BrokerState::Fenced)
    };
    // Every list is in the order of the assignment.
    let replicas_where = |condition: &dyn Fn(&BrokerId) -> bool| {
        state.replicas.iter().copied().filter(condition).collect()
    };

    wire::DescribedPartition {
        error: if state.leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
        partition: index as i32,
        leader_id: state.leader,
        leader_epoch: Some(state.leader_epoch),
        replicas: state.replicas.clone(),
        isr: replicas_where(&|id| state.isr.contains(id)),
        elr: Some(replicas_where(&|id| state.elr.contains(id))),
        // klog reports only the last known leader in this field.
        last_known_elr: Some(Vec::from_iter(state.last_leader)),
        offline_replicas: replicas_where(&|id| is_fenced(metadata, *id) || has_stepped_back(id)),
    }
}

/// Handles DescribeTopicPartitions. The response is one page of partitions, from the request's
/// cursor on, with the cursor of the next page.
pub fn describe_partitions(
    metadata: &Metadata,
    request: &wire::DescribeTopicPartitionsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name).collect();
    if names.is_empty() {
        names.extend(metadata.topics().map(|topic| &*topic.name));
    }

    let start = request.cursor.unwrap_or(wire::Cursor { topic: "", partition: 0 });
    let mut partitions_left = request.response_partition_limit.clamp(1, PAGE_PARTITIONS) as usize;
    let mut topics = Vec::new();
    let mut next_cursor = None;

    // Pages follow the order of the names, so skip the topics before the cursor's.
    for name in names.split_off(start.topic) {
        if partitions_left == 0 {
            // The page is full. If it ended inside the previous topic, the cursor already points
            // there.
            next_cursor.get_or_insert(wire::Cursor { topic: name, partition: 0 });
            break;
        }

        let topic = find_topic(metadata, name);
        let mut partitions = Vec::new();
        if let Ok(topic) = topic {
            let first = if name == start.topic { start.partition.max(0) as usize } else { 0 };
            let mut remaining = first..topic.partitions.len();
            let page = remaining.by_ref().take(partitions_left);
            partitions.extend(page.map(|index| describe_partition(metadata, topic, index)));
            partitions_left -= partitions.len();
            next_cursor =
                remaining.next().map(|index| wire::Cursor { topic: name, partition: index as i32 });
        }

        let (error, _) = error_and_message(&topic);
        topics.push(wire::DescribedTopic {
            error,
            name: Some(name),
            topic_id: topic.map_or(NO_ID, |topic| topic.id),
            is_internal: name == OFFSETS_TOPIC,
            partitions,
            topic_authorized_operations: TOPIC_OPERATIONS,
        });
    }
    requester.response(&wire::DescribeTopicPartitionsResponse {
        throttle_time_ms: 0,
        topics,
        next_cursor,
    })
}

/// Handles DescribeLogDirs. A stuck broker responds with KAFKA_STORAGE_ERROR, which it also gives
/// each folder that hangs.
pub async fn describe_log_dirs(
    shared: &Shared,
    request: &wire::DescribeLogDirsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let mut asked = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        asked.extend(topic.partitions.iter().map(|index| (topic.name, *index)));
    }

    // A question about the folders alone must not wait for a shard that has just begun to hang.
    let is_about_replicas = request.topics.is_none() || !asked.is_empty();
    let mut reports = if is_about_replicas { shared.reports().await } else { Vec::new() };
    reports.retain(|Report { name: (topic, index), .. }| {
        request.topics.is_none() || asked.contains(&(topic, *index))
    });

    let hangs = shared.health.hangs();
    let folders = shared.settings.log_dirs.iter().map(|folder| {
        if hangs.folders.contains(folder) {
            hung_log_dir(folder)
        } else {
            log_dir(shared, folder, &reports)
        }
    });
    requester.response(&wire::DescribeLogDirsResponse {
        throttle_time_ms: 0,
        error: if hangs.is_empty() { ErrorCode::None } else { ErrorCode::KafkaStorageError },
        folders: folders.collect(),
    })
}

/// Describes a data folder without asking its disk.
fn hung_log_dir(folder: &Path) -> wire::LogDir<'_> {
    wire::LogDir {
        error: ErrorCode::KafkaStorageError,
        path: folder.to_str().unwrap_or_default(),
        topics: Vec::new(),
        total_bytes: -1,
        usable_bytes: -1,
    }
}

/// Describes a data folder, with those of `reports` that are about its replicas.
fn log_dir<'a>(shared: &Shared, folder: &'a Path, reports: &'a [Report]) -> wire::LogDir<'a> {
    let mut topics: Vec<wire::LogDirTopic<'a>> = Vec::new();
    for report in reports.iter().filter(|report| report.folder == folder) {
        let (name, index) = &report.name;
        let partition = wire::LogDirPartition {
            partition: *index,
            bytes: report.bytes as i64,
            offset_lag: 0,
            is_future: false,
        };
        // The reports are sorted by name, so the partitions of a topic are adjacent.
        match topics.last_mut() {
            Some(topic) if topic.name == name => topic.partitions.push(partition),
            _ => topics.push(wire::LogDirTopic { name, partitions: vec![partition] }),
        }
    }

    let [total_bytes, usable_bytes] = match shared.host.files().space(folder) {
        Ok(sizes) => sizes.map(u64::cast_signed),
        Err(_) => [-1, -1],
    };
    let path = folder.to_str().unwrap_or_default();
    wire::LogDir { error: ErrorCode::None, path, topics, total_bytes, usable_bytes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::metadata::{Command, Reply};

    #[test]
    fn a_fenced_broker_lists_itself_only_if_no_other_is_left() {
        let mut metadata = Metadata::default();
        let brokers = [1, 2].map(BrokerId);
        let epochs = brokers.map(|broker| {
            let (incarnation, listeners, clean_shutdown) = Default::default();
            let register = Command::Register { broker, incarnation, listeners, clean_shutdown };
            let Ok(Reply::Registered(epoch)) = metadata.apply(1, register, None) else { panic!() };
            epoch
        });

        // A broker is fenced when it registers. Broker 1 is the one that responds.
        let listed = |metadata: &Metadata| brokers.map(|id| is_listed(metadata, id, brokers[0]));
        assert_eq!(listed(&metadata), [true, false]);

        // Once broker 2 is active, broker 1 lists only that one.
        metadata.apply(2, Command::Unfence { broker: brokers[1], epoch: epochs[1] }, None).unwrap();
        assert_eq!(listed(&metadata), [false, true]);
    }
}
