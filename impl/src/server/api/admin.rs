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
use super::request_context::Requester;
use crate::server::metadata::{
    Command, MAX_PARTITIONS, Metadata, Refusal, Reply, Topic, Versioned, refuse,
};
use crate::server::shared::Shared;
use crate::server::steps::exchange::Asked;
use crate::server::steps::parts::OFFSETS_TOPIC;
use crate::storage::data::layout::is_topic;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, ApiId, CorrelationId, DecodeError, Reason, RequestBody, TopicId};
use cluster::{describe_cluster, describe_log_dirs, describe_partitions, metadata};
use configs::{alter_configs, describe_configs, list_resources, replace_configs};
use leaders::{alter_reassignments, elect_leaders, list_reassignments};
use topics::{create_on_first_use, create_partitions, create_topics, deletable, delete_topics};

/// After this time, a request stops proposing metadata changes. Most clients time out after 30 s.
const PATIENCE_MS: i64 = 20_000;

/// The topic id that stands for "none" in requests and responses.
const NO_ID: TopicId = TopicId([0; 16]);

/// The key types of FindCoordinator. Any other is that of a share group.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// The result for one item of a request, such as a topic or a partition.
type Outcome<T> = Result<T, Refusal>;

/// Returns the response frame. Returns `None` if the request is unsupported, or lists more items
/// than a cluster can have.
pub(super) async fn respond(
    requester: Requester<'_>,
    request: &RequestBody<'_>,
) -> Option<Vec<u8>> {
    let shared = requester.shared;
    if result_count(request) > MAX_PARTITIONS {
        return None;
    }

    Some(match request {
        RequestBody::ApiVersions(_) => requester.response(&api_versions(ErrorCode::None)),
        RequestBody::Metadata(request) => metadata(shared, request, requester).await,
        RequestBody::DescribeTopicPartitions(request) => {
            describe_partitions(&shared.metadata(), request, requester)
        }
        RequestBody::DescribeCluster(request) => describe_cluster(shared, *request, requester),
        RequestBody::CreateTopics(request) => create_topics(shared, request, requester).await,
        RequestBody::DeleteTopics(request) => delete_topics(shared, request, requester).await,
        RequestBody::CreatePartitions(request) => {
            create_partitions(shared, request, requester).await
        }
        RequestBody::DescribeConfigs(request) => describe_configs(shared, request, requester),
        RequestBody::AlterConfigs(request) => replace_configs(shared, request, requester).await,
        RequestBody::IncrementalAlterConfigs(request) => {
            alter_configs(shared, request, requester).await
        }
        RequestBody::ElectLeaders(request) => elect_leaders(shared, request, requester).await,
        RequestBody::AlterPartitionReassignments(request) => {
            alter_reassignments(shared, request, requester).await
        }
        RequestBody::ListPartitionReassignments(request) => {
            list_reassignments(&shared.metadata(), request, requester)
        }
        RequestBody::ListConfigResources(request) => {
            list_resources(&shared.metadata(), request, requester)
        }
        RequestBody::DescribeLogDirs(request) => {
            describe_log_dirs(shared, request, requester).await
        }
        // The client is already logged in, or this listener does not use SASL.
        RequestBody::SaslHandshake(_) => {
            let error = ErrorCode::IllegalSaslState;
            requester.response(&wire::SaslHandshakeResponse { error, mechanisms: Vec::new() })
        }
        RequestBody::FindCoordinator(request) => find_coordinator(shared, request, requester).await,
        RequestBody::InitProducerId(request) => init_producer_id(shared, request, requester).await,
        // Respond as Kafka does when it has no authorizer, because tools already handle that error.
        RequestBody::DescribeAcls(_) => requester.response(&wire::DescribeAclsResponse {
            throttle_time_ms: 0,
            error: ErrorCode::SecurityDisabled,
            error_message: Some("klog has no ACLs"),
        }),
        RequestBody::DescribeQuorum(request) => quorum::describe(shared, request, requester).await,
        RequestBody::AddRaftVoter(request) => {
            let outcome = quorum::add_voter(shared, request).await;
            let (error, error_message) = error_and_message(&outcome);
            requester.response(&wire::AddRaftVoterResponse {
                throttle_time_ms: 0,
                error,
                error_message,
            })
        }
        RequestBody::RemoveRaftVoter(request) => {
            let outcome = quorum::remove_voter(shared, request).await;
            let (error, error_message) = error_and_message(&outcome);
            requester.response(&wire::RemoveRaftVoterResponse {
                throttle_time_ms: 0,
                error,
                error_message,
            })
        }
        RequestBody::UnregisterBroker(request) => {
            let outcome = quorum::unregister(shared, request.broker).await;
            let (error, error_message) = error_and_message(&outcome);
            requester.response(&wire::UnregisterBrokerResponse {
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
    if key != ApiId::ApiVersions.key() {
        return None;
    }

    // The correlation id follows the frame's length (4 bytes), the API key and the version.
    let id = CorrelationId(i32::from_be_bytes(*frame.get(8..)?.first_chunk()?));
    Some(Asked { version: 0, id }.response(&api_versions(ErrorCode::UnsupportedVersion)))
}

/// Counts the results that the response will have. Limiting this count and the request's size (in
/// `connection.rs`) bounds the work, and keeps the response within a frame.
fn result_count(request: &RequestBody<'_>) -> usize {
    match request {
        RequestBody::Metadata(request) => request.topics.as_ref().map_or(0, Vec::len),
        RequestBody::DescribeTopicPartitions(request) => request.topics.len(),
        RequestBody::CreateTopics(request) => request.topics.len(),
        RequestBody::DeleteTopics(request) => deletable(request).count(),
        RequestBody::CreatePartitions(request) => request.topics.len(),
        RequestBody::DescribeConfigs(request) => request.resources.len(),
        RequestBody::AlterConfigs(request) => request.resources.len(),
        RequestBody::IncrementalAlterConfigs(request) => request.resources.len(),
        RequestBody::ElectLeaders(request) => {
            request.topics.iter().flatten().map(|topic| topic.partitions.len().max(1)).sum()
        }
        RequestBody::FindCoordinator(request) => request.keys.len(),
        RequestBody::AlterPartitionReassignments(request) => request.topics.len(),
        _ => 0,
    }
}

/// An outcome's error code and message.
fn error_and_message<T>(outcome: &Outcome<T>) -> (ErrorCode, Option<&str>) {
    match outcome {
        Ok(_) => (ErrorCode::None, None),
        Err(refusal) => (refusal.error, Some(&refusal.message)),
    }
}

/// Looks up a topic by its name, or returns the error for the client.
fn find_topic<'a>(metadata: &'a Metadata, name: &str) -> Outcome<&'a Arc<Topic>> {
    match metadata.topic_named(name) {
        Some(topic) => Ok(topic),
        None if is_topic(name) => {
            refuse(ErrorCode::UnknownTopicOrPartition, format!("there is no topic {name}"))
        }
        None => refuse(ErrorCode::InvalidTopicException, "no topic can have this name"),
    }
}

// ---- API versions, coordinators and producer ids ----

/// Returns the supported range of versions for each API key.
pub(super) fn api_versions(error: ErrorCode) -> wire::ApiVersionsResponse {
    let mut apis = BTreeMap::new();
    // AlterPartition is not advertised, because klog sends ISR changes through the quorum instead.
    for &api in ApiId::ALL.iter().filter(|api| **api != ApiId::AlterPartition) {
        let key = api.key();
        let (min, max) = api.versions().into_inner();
        // librdkafka uses gzip, snappy and lz4 only if version 0 is listed (KAFKA-18659).
        let min = if api == ApiId::Produce { 0 } else { min };

        // Several `ApiId`s may share a key. Their ranges of versions are merged.
        let range = apis.entry(key).or_insert(wire::ApiRange { key, min, max });
        range.min = range.min.min(min);
        range.max = range.max.max(max);
    }

    let apis = apis.into_values().collect();
    wire::ApiVersionsResponse { error, apis, throttle_time_ms: 0 }
}

/// Handles FindCoordinator. The first request about a group creates `__consumer_offsets`.
async fn find_coordinator(
    shared: &Shared,
    request: &wire::FindCoordinatorRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let mut lacks_brokers = false;
    if request.key_type == GROUP_KEY {
        // This creates the topic if it is missing, and returns the error if that fails.
        let errors = create_on_first_use(shared, &[OFFSETS_TOPIC]).await;
        lacks_brokers = errors.get(OFFSETS_TOPIC) == Some(&ErrorCode::InvalidReplicationFactor);
    }
    if lacks_brokers {
        shared.warn_seldom("groups-wait", json!({}), TOO_FEW_BROKERS);
    }

    let metadata = shared.metadata();
    let find = |key| {
        // A group's coordinator is the leader of its partition of `__consumer_offsets`.
        let leader = metadata.topic_named(OFFSETS_TOPIC).and_then(|offsets| {
            let leader = offsets.partition(partition_of(offsets, key))?.partition().leader?;
            Some((leader, metadata.endpoint(leader, requester.listener)?))
        });

        let (error, message) = match (request.key_type, leader) {
            (GROUP_KEY, Some((leader, endpoint))) => {
                return wire::Coordinator {
                    key,
                    broker_id: Some(leader),
                    host: &endpoint.host,
                    port: endpoint.port.into(),
                    error: ErrorCode::None,
                    error_message: None,
                };
            }
            (GROUP_KEY, None) if lacks_brokers => {
                (ErrorCode::CoordinatorNotAvailable, TOO_FEW_BROKERS)
            }
            (GROUP_KEY, None) => (ErrorCode::CoordinatorNotAvailable, "its log has no leader"),
            (TRANSACTION_KEY, _) => {
                // The code is chosen so that each kind of client shows the message below.
                let error = if requester.version < 3 {
                    NO_TRANSACTIONS
                } else {
                    ErrorCode::UnsupportedVersion
                };
                (error, "klog has no transactions; leave transactional.id out")
            }
            _ => (ErrorCode::UnsupportedVersion, "klog has no share groups"),
        };
        let error_message = Some(message);
        wire::Coordinator { key, broker_id: None, host: "", port: -1, error, error_message }
    };

    // Older versions of the request have one key, and newer ones have a list.
    let wire::Coordinator { broker_id, host, port, error, error_message, .. } = find(request.key);
    requester.response(&wire::FindCoordinatorResponse {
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
    requester: Requester<'_>,
) -> Vec<u8> {
    let (error, producer_id, producer_epoch) = match request.transactional_id {
        None => match shared.propose(&Command::NewProducer).await {
            Ok(Reply::Producer(id)) => (ErrorCode::None, id, 0),
            _ => (ErrorCode::CoordinatorLoadInProgress, -1, -1),
        },
        Some(_) => (NO_TRANSACTIONS, -1, -1),
    };
    requester.response(&wire::InitProducerIdResponse {
        throttle_time_ms: 0,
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
    /// After this time, no more changes are made. It is `i64::MIN` once the quorum has failed.
    deadline_ms: i64,
}

impl<'a> Changes<'a> {
    fn new(shared: &'a Shared, validate_only: bool) -> Self {
        let draft = Metadata::clone(&shared.metadata());
        let deadline_ms = shared.now_ms() + PATIENCE_MS;
        Self { shared, validate_only, draft, deadline_ms }
    }

    /// Starts from a copy of the metadata that includes every change committed so far. To catch up,
    /// this broker first commits an empty command.
    async fn up_to_date(shared: &'a Shared, validate_only: bool) -> Self {
        let has_quorum = shared.propose(&Command::AlterPartitions(Vec::new())).await.is_ok();
        let changes = Self::new(shared, validate_only);
        if has_quorum { changes } else { Self { deadline_ms: i64::MIN, ..changes } }
    }

    /// Returns this request's copy of the metadata, or an error if the deadline has passed.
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

    /// Tries a command out, and then proposes it to the quorum, unless the request only validates.
    async fn make(&mut self, command: impl Versioned + Send) -> Outcome<Reply> {
        let reply = self.try_out(&command)?;
        if self.validate_only {
            return Ok(reply);
        }

        let outcome = self.shared.propose(&command).await;
        if outcome.as_ref().is_err_and(|refusal| refusal.error == ErrorCode::RequestTimedOut) {
            self.deadline_ms = i64::MIN;
        }
        outcome
    }
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}
