//! Requests about the quorum's members. Each goes to the quorum's leader.

use std::time::Duration;

use klog_quorum::{Change, Description, Member, NOT_CAUGHT_UP, Unconfirmed};
use serde_json::json;

use super::{NO_ID, Outcome, error_and_message};
use crate::server::api::request_context::Requester;
use crate::server::metadata::{CommandV2, Refusal, refuse};
use crate::server::settings::Endpoint;
use crate::server::shared::Shared;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, METADATA_TOPIC, TopicId};

/// The timeout of each request to the leader.
const PATIENCE: Duration = Duration::from_secs(10);

fn timed_out(Unconfirmed(message): Unconfirmed) -> Refusal {
    Refusal { error: ErrorCode::RequestTimedOut, message }
}

/// Asks the leader to describe the quorum. A leader at metadata version 1 may not support that.
async fn description(shared: &Shared) -> Outcome<Description> {
    shared.metadata().require(2)?;
    shared.quorum.describe(PATIENCE).await.map_err(timed_out)
}

/// Handles DescribeQuorum.
pub async fn describe(
    shared: &Shared,
    request: &wire::DescribeQuorumRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    // Kafka presents its quorum as partition 0 of the metadata topic, and a request must ask for
    // exactly that.
    let partitions = vec![wire::PartitionIndex { partition: 0 }];
    let outcome =
        if request.topics == [wire::DescribeQuorumTopic { name: METADATA_TOPIC, partitions }] {
            description(shared).await
        } else {
            refuse(ErrorCode::UnknownTopicOrPartition, format!("ask for {METADATA_TOPIC}-0"))
        };

    // After an error, `outcome.iter()` is empty, and so are the lists of the response.
    let members = outcome.iter().flat_map(|quorum| &quorum.members);
    let endpoints: Vec<_> =
        members.filter_map(|(id, member)| Some((*id, Endpoint::parse(&member.address)?))).collect();
    let name = &shared.settings.controller_listener.name;
    let nodes = endpoints.iter().map(|(id, endpoint)| wire::QuorumNode {
        id: BrokerId(*id as i32),
        listeners: vec![wire::QuorumListener { name, host: &endpoint.host, port: endpoint.port }],
    });

    let topics = outcome.iter().map(|quorum| wire::QuorumTopic {
        name: METADATA_TOPIC,
        partitions: vec![as_partition(quorum, shared.host.wall_ms())],
    });
    let (error, error_message) = error_and_message(&outcome);
    requester.response(&wire::DescribeQuorumResponse {
        error,
        error_message,
        topics: topics.collect(),
        nodes: nodes.collect(),
    })
}

/// Describes the quorum as Kafka does, as the one partition of the metadata topic.
fn as_partition(quorum: &Description, now_ms: i64) -> wire::QuorumPartition<'static> {
    let mut voters = Vec::new();
    let mut observers = Vec::new();
    for (id, member) in &quorum.members {
        // `silence` is the time since the quorum's leader last heard from the member. In the
        // response, -1 means unknown.
        let last_heard_ms = match member.silence {
            Some(silence) => now_ms - silence.as_millis() as i64,
            None => -1,
        };
        // Both sides are counts of entries in the metadata log.
        let is_caught_up = member.entries >= quorum.committed;
        let replica = wire::QuorumReplica {
            id: BrokerId(*id as i32),
            folder: TopicId(member.folder.to_be_bytes()),
            log_end_offset: member.entries as i64,
            last_fetch_timestamp: last_heard_ms,
            last_caught_up_timestamp: if is_caught_up { last_heard_ms } else { -1 },
        };
        if member.is_voter {
            voters.push(replica);
        } else {
            observers.push(replica);
        }
    }

    wire::QuorumPartition {
        partition: 0,
        error: ErrorCode::None,
        error_message: None,
        leader: quorum.leader as i32,
        leader_epoch: quorum.term as i32,
        high_watermark: quorum.committed as i64,
        voters,
        observers,
    }
}

/// Looks up a member. Fails if the request gives a cluster id or a folder id that does not match.
async fn member(
    shared: &Shared,
    id: BrokerId,
    cluster: Option<&str>,
    folder: TopicId,
) -> Outcome<Option<Member>> {
    let this_cluster = shared.metadata().cluster_id.clone();
    if cluster.is_some_and(|cluster| cluster != this_cluster) {
        let message = format!("this is cluster {this_cluster}; ask a broker of the other");
        return refuse(ErrorCode::InconsistentClusterId, message);
    }

    let member = description(shared).await?.members.remove(&(id.0 as u64));
    let known_folder = member.as_ref().map_or(NO_ID, |member| TopicId(member.folder.to_be_bytes()));
    // A request need not name the folder, and the quorum need not know it. Either is then `NO_ID`.
    if folder != known_folder && folder != NO_ID && known_folder != NO_ID {
        let message = format!("broker {id} has the folder {known_folder}, not {folder}; name that");
        return refuse(ErrorCode::VoterNotFound, message);
    }
    Ok(member)
}

/// Asks the leader to change a member's role. On success it logs "broker `id` `what_happened`".
async fn change(shared: &Shared, id: BrokerId, change: Change, what_happened: &str) -> Outcome<()> {
    let outcome = shared.quorum.change(id.0 as u64, change, PATIENCE).await.map_err(timed_out)?;
    if let Err(why) = outcome {
        // As in Kafka, a client may retry for a broker that is behind.
        let is_retriable = why.ends_with(NOT_CAUGHT_UP);
        let error =
            if is_retriable { ErrorCode::RequestTimedOut } else { ErrorCode::InvalidRequest };
        return refuse(error, why);
    }

    shared.info("quorum-changed", json!({"member": id}), &format!("broker {id} {what_happened}"));
    Ok(())
}

/// Promotes an observer, which keeps the address that it joined with.
pub async fn add_voter(shared: &Shared, request: &wire::AddRaftVoterRequest<'_>) -> Outcome<()> {
    let id = request.voter;
    let member = member(shared, id, request.cluster_id, request.folder).await?;
    if member.is_some_and(|member| member.is_voter) {
        let message = format!("broker {id} is a voter already; see `klog quorum describe`");
        return refuse(ErrorCode::DuplicateVoter, message);
    }
    change(shared, id, Change::Promote, "has become a voter").await
}

/// Demotes a voter to an observer.
pub async fn remove_voter(
    shared: &Shared,
    request: &wire::RemoveRaftVoterRequest<'_>,
) -> Outcome<()> {
    let id = request.voter;
    let member = member(shared, id, request.cluster_id, request.folder).await?;
    if member.is_none_or(|member| !member.is_voter) {
        let message = format!("broker {id} is no voter; see `klog quorum describe`");
        return refuse(ErrorCode::VoterNotFound, message);
    }
    change(shared, id, Change::Demote, "is no longer a voter").await
}

/// Removes a broker that is not a voter from the metadata, and then from the quorum.
pub async fn unregister(shared: &Shared, broker: BrokerId) -> Outcome<()> {
    match member(shared, broker, None, NO_ID).await? {
        Some(Member { is_voter: true, .. }) => {
            let message = format!(
                "broker {broker} is a voter; run `klog quorum remove-voter {broker}` first"
            );
            refuse(ErrorCode::InvalidRequest, message)
        }
        // Neither the quorum nor the metadata knows the broker.
        None if !shared.metadata().brokers().contains_key(&broker) => {
            let message = format!("there is no broker {broker}; see `klog describe brokers`");
            refuse(ErrorCode::BrokerIdNotRegistered, message)
        }
        _ => {
            shared.propose(&CommandV2::Unregister { broker }).await?;
            change(shared, broker, Change::Forget, "has been unregistered").await
        }
    }
}
