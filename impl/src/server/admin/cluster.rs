//! Requests that describe brokers, partitions and log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::topics::create_on_first_use;
use super::{NO_ID, named, status};
use crate::replica::io::BrokerState;
use crate::server::metadata::{Metadata, Topic, refuse};
use crate::server::requester::Requester;
use crate::server::settings::Endpoint;
use crate::server::shared::Shared;
use crate::server::steps::parts::OFFSETS_TOPIC;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, TopicId};

/// Kafka's default of `max.request.partition.size.limit`.
const PAGE_PARTITIONS: i32 = 2000;

/// The bit mask of all operations on a topic. klog has no ACLs, so all are allowed.
const TOPIC_OPERATIONS: i32 = 0b1101_1111_1000;
const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

fn is_fenced(metadata: &Metadata, broker: BrokerId) -> bool {
    metadata.brokers().get(&broker).is_none_or(|it| it.state == BrokerState::Fenced)
}

fn endpoints<'a>(
    metadata: &'a Metadata,
    listener: &str,
) -> impl Iterator<Item = (BrokerId, &'a Endpoint)> {
    metadata.brokers().keys().filter_map(|&id| Some((id, metadata.endpoint(id, listener)?)))
}

/// Whether clients are told of this broker. One that responds lists itself even while it is fenced
/// if no other is left, because librdkafka can hang after a response without brokers.
fn is_listed(metadata: &Metadata, broker: BrokerId, responder: BrokerId) -> bool {
    let is_last = || metadata.brokers().keys().all(|id| is_fenced(metadata, *id));
    !is_fenced(metadata, broker) || broker == responder && is_last()
}

/// Returns the controller id for clients. Any active broker would do, but all brokers report the
/// lowest active id so that clients see a stable controller.
fn controller(metadata: &Metadata) -> Option<BrokerId> {
    metadata.brokers().iter().find(|(_, it)| it.state == BrokerState::Active).map(|(id, _)| *id)
}

fn operations(is_wanted: bool, all: i32) -> i32 {
    if is_wanted { all } else { wire::OPERATIONS_OMITTED }
}

pub fn describe_cluster(
    shared: &Shared,
    request: wire::DescribeClusterRequest,
    to: Requester<'_>,
) -> Vec<u8> {
    let metadata = &*shared.metadata();
    let is_wanted = |broker: &wire::DescribedBroker<'_>| {
        request.include_fenced_brokers
            || is_listed(metadata, broker.broker_id, shared.settings.node_id)
    };
    let outcome = match request.endpoint_type {
        wire::BROKER_ENDPOINTS => Ok(()),
        _ => refuse(ErrorCode::MismatchedEndpointType, "this is a broker; use bootstrap.servers"),
    };
    let (error, error_message) = status(&outcome);
    let brokers = endpoints(metadata, to.listener).map(|(broker_id, at)| wire::DescribedBroker {
        broker_id,
        host: &at.host,
        port: at.port.into(),
        rack: metadata.rack(broker_id),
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
        brokers: brokers.filter(is_wanted).collect(),
        cluster_authorized_operations: operations(wants_operations, CLUSTER_OPERATIONS),
    })
}

pub async fn metadata(
    shared: &Shared,
    request: &wire::MetadataRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let asked = request.topics.as_ref().filter(|topics| to.version > 0 || !topics.is_empty());
    // Remove duplicates, so that no response is much larger than the list of all topics.
    let key = |it: &wire::MetadataTopic<'_>| (it.topic_id != NO_ID).then_some(it.topic_id);
    let ids: BTreeSet<_> = asked.into_iter().flatten().filter_map(key).collect();
    let by_name = asked.into_iter().flatten().filter(|it| key(it).is_none());
    let mut seen = BTreeSet::new();
    let names: Vec<_> =
        by_name.map(|it| it.name.unwrap_or("")).filter(|name| seen.insert(*name)).collect();
    let may_create = request.allow_auto_topic_creation && shared.settings.auto_create_topics;
    let failures =
        if may_create { create_on_first_use(shared, &names).await } else { BTreeMap::new() };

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
    let brokers = endpoints(metadata, to.listener);
    let brokers = brokers.filter(|(id, _)| is_listed(metadata, *id, shared.settings.node_id));
    let brokers = brokers.map(|(broker_id, Endpoint { host, port })| wire::MetadataBroker {
        broker_id,
        host,
        port: (*port).into(),
        rack: metadata.rack(broker_id),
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
    let controller = &topic.partitions[index];
    let image = controller.partition();
    let has_stepped_back = |id: &BrokerId| {
        controller.brokers().get(id).is_some_and(|broker| broker.state == BrokerState::Fenced)
    };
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
        offline_replicas: those(&|id| is_fenced(metadata, *id) || has_stepped_back(id)),
    }
}

pub fn describe_partitions(
    metadata: &Metadata,
    request: &wire::DescribeTopicPartitionsRequest<'_>,
    to: Requester<'_>,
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

pub async fn describe_log_dirs(
    shared: &Shared,
    request: &wire::DescribeLogDirsRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let asked = request.topics.iter().flatten();
    let asked: BTreeSet<_> =
        asked.flat_map(|it| it.partitions.iter().map(|at| (it.name, *at))).collect();
    let mut reports = shared.reports().await;
    reports.retain(|it| request.topics.is_none() || asked.contains(&(&it.name.0, it.name.1)));
    let folders = shared.settings.log_dirs.iter().map(|folder| {
        let here: Vec<_> = reports.iter().filter(|it| it.folder == *folder).collect();
        let topics = here.chunk_by(|one, other| one.name.0 == other.name.0).map(|of_topic| {
            let partitions = of_topic.iter().map(|it| wire::LogDirPartition {
                partition: it.name.1,
                bytes: it.bytes as i64,
                offset_lag: 0,
                is_future: false,
            });
            wire::LogDirTopic { name: &of_topic[0].name.0, partitions: partitions.collect() }
        });
        let sizes = shared.host.files().space(folder).map(|it| it.map(u64::cast_signed));
        let ([total_bytes, usable_bytes], path) =
            (sizes.unwrap_or([-1; 2]), folder.to_str().unwrap_or_default());
        wire::LogDir {
            error: ErrorCode::None,
            path,
            topics: topics.collect(),
            total_bytes,
            usable_bytes,
        }
    });
    let (error, folders) = (ErrorCode::None, folders.collect());
    to.response(&wire::DescribeLogDirsResponse { throttle_time_ms: 0, error, folders })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::metadata::{Command, Reply};

    #[test]
    fn a_fenced_broker_lists_itself_only_if_no_other_is_left() {
        let (mut metadata, brokers) = (Metadata::default(), [1, 2].map(BrokerId));
        let epochs = brokers.map(|broker| {
            let (incarnation, listeners, clean_shutdown) = Default::default();
            let register = Command::Register { broker, incarnation, listeners, clean_shutdown };
            let Ok(Reply::Registered(epoch)) = metadata.apply(1, register, None) else { panic!() };
            epoch
        });
        let listed = |metadata: &Metadata| brokers.map(|id| is_listed(metadata, id, brokers[0]));
        assert_eq!(listed(&metadata), [true, false]);

        metadata.apply(2, Command::Unfence { broker: brokers[1], epoch: epochs[1] }, None).unwrap();
        assert_eq!(listed(&metadata), [false, true]);
    }
}
