//! Requests about topics and the cluster.
//!
//! Every broker serves all of them: it reads its own copy of the metadata, and proposes changes to
//! the quorum. A response borrows its strings, so each handler collects outcomes, then encodes.

mod cluster;
mod configs;
mod leaders;
mod quorum;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::groups::partition_of;
use super::metadata::{
    Command, MAX_PARTITIONS, Metadata, Refusal, Reply, Topic, Versioned, refuse,
};
use super::requester::Requester;
use super::shared::Shared;
use super::steps::exchange::Asked;
use super::steps::parts::OFFSETS_TOPIC;
use crate::storage::data::layout::is_topic;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, ApiId, CorrelationId, DecodeError, Reason, RequestBody, TopicId};
use cluster::{describe_cluster, describe_log_dirs, describe_partitions, metadata};
use configs::{alter_configs, describe_configs, list_resources, replace_configs};
use leaders::{alter_reassignments, elect_leaders, list_reassignments};
use topics::{create_on_first_use, create_partitions, create_topics, deletable, delete_topics};

/// After this time, a request stops proposing metadata changes. Most clients time out after 30 s.
const PATIENCE_MS: i64 = 20_000;

const NO_ID: TopicId = TopicId([0; 16]);

type Outcome<T> = Result<T, Refusal>;

/// Returns the response frame. Returns `None` if the request is unsupported, or lists more items
/// than a cluster can have.
pub(super) async fn respond(to: Requester<'_>, request: &RequestBody<'_>) -> Option<Vec<u8>> {
    let shared = to.shared;
    (results(request) <= MAX_PARTITIONS).then_some(())?;
    Some(match request {
        RequestBody::ApiVersions(_) => to.response(&api_versions(ErrorCode::None)),
        RequestBody::Metadata(it) => metadata(shared, it, to).await,
        RequestBody::DescribeTopicPartitions(it) => describe_partitions(&shared.metadata(), it, to),
        RequestBody::DescribeCluster(it) => describe_cluster(shared, *it, to),
        RequestBody::CreateTopics(it) => create_topics(shared, it, to).await,
        RequestBody::DeleteTopics(it) => delete_topics(shared, it, to).await,
        RequestBody::CreatePartitions(it) => create_partitions(shared, it, to).await,
        RequestBody::DescribeConfigs(it) => describe_configs(shared, it, to),
        RequestBody::AlterConfigs(it) => replace_configs(shared, it, to).await,
        RequestBody::IncrementalAlterConfigs(it) => alter_configs(shared, it, to).await,
        RequestBody::ElectLeaders(it) => elect_leaders(shared, it, to).await,
        RequestBody::AlterPartitionReassignments(it) => alter_reassignments(shared, it, to).await,
        RequestBody::ListPartitionReassignments(it) => {
            list_reassignments(&shared.metadata(), it, to)
        }
        RequestBody::ListConfigResources(it) => list_resources(&shared.metadata(), it, to),
        RequestBody::DescribeLogDirs(it) => describe_log_dirs(shared, it, to).await,
        // The client is already logged in, or this listener does not use SASL.
        RequestBody::SaslHandshake(_) => {
            let error = ErrorCode::IllegalSaslState;
            to.response(&wire::SaslHandshakeResponse { error, mechanisms: Vec::new() })
        }
        RequestBody::FindCoordinator(it) => find_coordinator(shared, it, to).await,
        RequestBody::InitProducerId(it) => init_producer_id(shared, it, to).await,
        // Respond as Kafka does when it has no authorizer, because tools already handle that error.
        RequestBody::DescribeAcls(_) => to.response(&wire::DescribeAclsResponse {
            throttle_time_ms: 0,
            error: ErrorCode::SecurityDisabled,
            error_message: Some("klog has no ACLs"),
        }),
        RequestBody::DescribeQuorum(it) => quorum::describe(shared, it, to).await,
        RequestBody::AddRaftVoter(it) => {
            let outcome = quorum::add_voter(shared, it).await;
            let (error, error_message) = status(&outcome);
            to.response(&wire::AddRaftVoterResponse { throttle_time_ms: 0, error, error_message })
        }
        RequestBody::RemoveRaftVoter(it) => {
            let outcome = quorum::remove_voter(shared, it).await;
            let (error, error_message) = status(&outcome);
            to.response(&wire::RemoveRaftVoterResponse {
                throttle_time_ms: 0,
                error,
                error_message,
            })
        }
        RequestBody::UnregisterBroker(it) => {
            let outcome = quorum::unregister(shared, it.broker).await;
            let (error, error_message) = status(&outcome);
            to.response(&wire::UnregisterBrokerResponse {
                throttle_time_ms: 0,
                error,
                error_message,
            })
        }
        _ => return None,
    })
}

/// Returns the response to an ApiVersions request whose version is too new, given the error of
/// decoding it. The response uses version 0, which every client can read, and lists the supported
/// versions (KIP-511).
pub(super) fn unsupported(frame: &[u8], error: DecodeError) -> Option<Vec<u8>> {
    let Reason::UnsupportedApi { key, version: 0.. } = error.reason else { return None };
    let id = CorrelationId(i32::from_be_bytes(*frame.get(8..)?.first_chunk()?));
    (key == ApiId::ApiVersions.key())
        .then(|| Asked { version: 0, id }.response(&api_versions(ErrorCode::UnsupportedVersion)))
}

/// Counts the results that the response will have. Limiting this count and the request's size (in
/// `connection.rs`) bounds the work, and keeps the response within a frame.
fn results(request: &RequestBody<'_>) -> usize {
    match request {
        RequestBody::Metadata(it) => it.topics.as_ref().map_or(0, Vec::len),
        RequestBody::DescribeTopicPartitions(it) => it.topics.len(),
        RequestBody::CreateTopics(it) => it.topics.len(),
        RequestBody::DeleteTopics(it) => deletable(it).count(),
        RequestBody::CreatePartitions(it) => it.topics.len(),
        RequestBody::DescribeConfigs(it) => it.resources.len(),
        RequestBody::AlterConfigs(it) => it.resources.len(),
        RequestBody::IncrementalAlterConfigs(it) => it.resources.len(),
        RequestBody::ElectLeaders(it) => {
            it.topics.iter().flatten().map(|it| it.partitions.len().max(1)).sum()
        }
        RequestBody::FindCoordinator(it) => it.keys.len(),
        RequestBody::AlterPartitionReassignments(it) => it.topics.len(),
        _ => 0,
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

// ---- API versions, coordinators and producer ids ----

pub(super) fn api_versions(error: ErrorCode) -> wire::ApiVersionsResponse {
    let mut apis = BTreeMap::new();
    // AlterPartition is not advertised, because klog sends ISR changes through the quorum instead.
    for &api in ApiId::ALL.iter().filter(|api| **api != ApiId::AlterPartition) {
        let (key, (min, max)) = (api.key(), api.versions().into_inner());
        // librdkafka uses gzip, snappy and lz4 only if version 0 is listed (KAFKA-18659).
        let min = if api == ApiId::Produce { 0 } else { min };
        let range = apis.entry(key).or_insert(wire::ApiRange { key, min, max });
        (range.min, range.max) = (range.min.min(min), range.max.max(max));
    }
    let apis = apis.into_values().collect();
    wire::ApiVersionsResponse { error, apis, throttle_time_ms: 0 }
}

/// Handles FindCoordinator. The first request about a group creates `__consumer_offsets`.
async fn find_coordinator(
    shared: &Shared,
    request: &wire::FindCoordinatorRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let lacks_brokers = request.key_type == 0 && {
        let errors = create_on_first_use(shared, &[OFFSETS_TOPIC]).await;
        errors.get(OFFSETS_TOPIC) == Some(&ErrorCode::InvalidReplicationFactor)
    };
    if lacks_brokers {
        shared.warn_seldom("groups-wait", json!({}), TOO_FEW_BROKERS);
    }
    let metadata = shared.metadata();
    let find = |key| {
        let leader = metadata.topic_named(OFFSETS_TOPIC).and_then(|offsets| {
            let leader = offsets.partition(partition_of(offsets, key))?.partition().leader?;
            Some((leader, metadata.endpoint(leader, to.listener)?))
        });
        let (error, why) = match (request.key_type, leader) {
            (0, Some(_)) => (ErrorCode::None, None),
            (0, None) if lacks_brokers => {
                (ErrorCode::CoordinatorNotAvailable, Some(TOO_FEW_BROKERS))
            }
            (0, None) => (ErrorCode::CoordinatorNotAvailable, Some("its log has no leader")),
            (1, _) => {
                let error =
                    if to.version < 3 { NO_TRANSACTIONS } else { ErrorCode::UnsupportedVersion };
                (error, Some("klog has no transactions; leave transactional.id out"))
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

const TOO_FEW_BROKERS: &str =
    "groups need as many brokers as offsets.topic.replication.factor; start more, or lower it";

/// The error code for transactional requests. It is the only code that makes librdkafka stop
/// retrying and show our message. Java's producer would hide the message, so FindCoordinator uses
/// this code only for request versions up to 2, which librdkafka sends.
const NO_TRANSACTIONS: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;

/// Handles InitProducerId. An idempotent producer always gets a new id, never a bumped epoch.
async fn init_producer_id(
    shared: &Shared,
    request: &wire::InitProducerIdRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let (error, producer_id, producer_epoch) = match request.transactional_id {
        None => match shared.propose(&Command::NewProducer).await {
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

// ---- Changes ----

/// The metadata changes of one request. Each change is first tried on `draft`, a local copy of the
/// metadata, so that clearly invalid commands never reach the quorum's log.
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

    /// Starts from a copy of the metadata that includes every change committed so far. To catch up,
    /// this broker first commits an empty command.
    async fn up_to_date(shared: &'a Shared, validate_only: bool) -> Self {
        let has_quorum = shared.propose(&Command::AlterPartitions(Vec::new())).await.is_ok();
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

    /// Whether topics can inherit defaults. The cluster must be at metadata version 2, and this
    /// broker must have announced its defaults.
    fn may_inherit(&self) -> bool {
        self.draft.profile(self.shared.settings.node_id).is_some()
    }

    /// Applies a command to this request's copy of the metadata, without proposing it to the
    /// quorum.
    fn try_out(&mut self, command: &impl Versioned) -> Outcome<Reply> {
        let index = self.draft()?.index + 1;
        self.draft.apply_entry(index, &command.to_entry(), None).expect("it is of this release")
    }

    async fn make(&mut self, command: impl Versioned + Send) -> Outcome<Reply> {
        let reply = self.try_out(&command)?;
        if self.validate_only {
            return Ok(reply);
        }
        let outcome = self.shared.propose(&command).await;
        if status(&outcome).0 == ErrorCode::RequestTimedOut {
            self.deadline_ms = i64::MIN;
        }
        outcome
    }
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}
