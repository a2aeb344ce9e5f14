//! Requests that move leaders and replicas.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Changes, Outcome, broker_ids, error_and_message, find_topic};
use crate::controller::{Controller, MoveOutcome, Reassignment, RecoveryInput};
use crate::process_log::PartitionId;
use crate::server::api::request_context::Requester;
use crate::server::metadata::{Command, CommandV2, Metadata, Reply, refuse};
use crate::server::replication::peers::serves;
use crate::server::shared::Shared;
use crate::types::{BrokerId, ErrorCode};
use crate::wire;

// The election types of ElectLeaders.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Handles ElectLeaders. Each election is first checked, and then all are committed together.
pub async fn elect_leaders(
    shared: &Shared,
    request: &wire::ElectLeadersRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let validate_only = false;
    // The draft starts from every change that the quorum has committed so far.
    let mut changes = Changes::up_to_date(shared, validate_only).await;
    // The elections are tried on the draft, so keep the metadata as it was before them.
    let before_elections = changes.draft.clone();
    let all_partitions = before_elections.topics().map(|topic| wire::TopicPartitions {
        name: &topic.name,
        partitions: topic.partition_ids().map(|(_, index)| index).collect(),
    });
    // A request without a list of topics means all partitions.
    let asked = request.topics.clone().unwrap_or_else(|| all_partitions.collect());

    // An outcome is `Ok` for now if the election looks possible.
    let mut results = Vec::new();
    for wire::TopicPartitions { name, partitions } in asked {
        let mut outcomes = Vec::new();
        for index in partitions {
            let outcome = try_election(&mut changes, request.election_type, name, index);
            // As in Kafka, a request for all partitions omits those that need no election.
            let (error, _) = error_and_message(&outcome);
            if request.topics.is_some() || error != ErrorCode::ElectionNotNeeded {
                outcomes.push((index, outcome));
            }
        }
        results.push(TopicResults { name, outcomes });
    }

    // Commit those elections. One that fails after all gets its outcome overwritten.
    let elections = pending_elections(&before_elections, &mut results);
    if !elections.is_empty() {
        if request.election_type == PREFERRED {
            commit_moves(shared, elections).await;
        } else {
            commit_forced(shared, elections).await;
        }
    }

    let topics = results.iter().map(|TopicResults { name, outcomes }| {
        let partitions = outcomes.iter().map(|(partition, outcome)| {
            let (error, error_message) = error_and_message(outcome);
            wire::ElectedPartition { partition: *partition, error, error_message }
        });
        wire::ElectedTopic { name, partitions: partitions.collect() }
    });
    requester.response(&wire::ElectLeadersResponse {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        topics: topics.collect(),
    })
}

/// The results of the elections in one topic.
struct TopicResults<'a> {
    name: &'a str,
    /// Each partition's index and outcome.
    outcomes: Vec<(i32, Outcome<()>)>,
}

/// An election that is not yet committed.
struct Pending<'a> {
    id: PartitionId,
    preferred: BrokerId,
    /// The outcome in the response, which is overwritten if the election fails.
    outcome: &'a mut Outcome<()>,
}

/// Returns the elections that are `Ok` so far.
fn pending_elections<'a>(
    before_elections: &Metadata,
    results: &'a mut [TopicResults<'_>],
) -> Vec<Pending<'a>> {
    let mut elections = Vec::new();
    for TopicResults { name, outcomes } in results {
        let Some(topic) = before_elections.topic_named(name) else { continue };
        for (index, outcome) in outcomes.iter_mut().filter(|(_, outcome)| outcome.is_ok()) {
            let preferred = topic.partitions[*index as usize].partition().replicas[0];
            elections.push(Pending { id: (topic.id, *index), preferred, outcome });
        }
    }
    elections
}

fn leader(metadata: &Metadata, (topic, index): PartitionId) -> Option<BrokerId> {
    metadata.topic(topic)?.partition(index)?.partition().leader
}

/// Commits preferred leader elections. If a partition's leadership does not move, its outcome
/// becomes an error.
async fn commit_moves(shared: &Shared, elections: Vec<Pending<'_>>) {
    let moves = elections.iter().map(|election| (election.id, election.preferred)).collect();
    let proposed = shared.move_leaders(moves).await;

    let metadata = shared.metadata();
    for Pending { id, preferred, outcome } in elections {
        if leader(&metadata, id) != Some(preferred) {
            *outcome = match &proposed {
                Ok(()) => unavailable(preferred),
                Err(refusal) => Err(refusal.clone()),
            };
        }
    }
}

/// Elects leaders from the replicas that have reported their logs, even if records may be lost
/// (rule Y8). If a partition gets no leader, its outcome becomes an error.
async fn commit_forced(shared: &Shared, elections: Vec<Pending<'_>>) {
    let ids: BTreeSet<_> = elections.iter().map(|election| election.id).collect();
    let inputs = ids.into_iter().map(|id| (id, RecoveryInput::ElectAnyway)).collect();
    let proposed = shared.propose(&CommandV2::Recover(inputs)).await;

    let metadata = shared.metadata();
    let message = "no running replica has reported a log; start one, or reassign the partition to \
                   a running broker";
    for Pending { id, outcome, .. } in elections {
        if leader(&metadata, id).is_none() {
            *outcome = match &proposed {
                Ok(_) => refuse(ErrorCode::EligibleLeadersNotAvailable, message),
                Err(refusal) => Err(refusal.clone()),
            };
        }
    }
}

fn unavailable(preferred: BrokerId) -> Outcome<()> {
    let message = format!("broker {preferred} is not running, or not in the ISR; wait until it is");
    refuse(ErrorCode::PreferredLeaderNotAvailable, message)
}

/// Tries one election on the request's copy of the metadata. The elections of a request are then
/// committed together.
fn try_election(
    changes: &mut Changes<'_>,
    election_type: i8,
    name: &str,
    index: i32,
) -> Outcome<()> {
    let topic = find_topic(changes.draft()?, name)?;
    let Some(controller) = topic.partition(index) else {
        return refuse(ErrorCode::UnknownTopicOrPartition, "there is no such partition");
    };
    let partition = (topic.id, index);
    let preferred = controller.partition().replicas[0];

    match (election_type, controller.partition().leader) {
        (PREFERRED, _) => {
            // `try_out` applies the command to the draft only, and proposes nothing.
            match changes.try_out(&Command::MoveLeader { partition, to: preferred })? {
                Reply::Moved(MoveOutcome::Moved) => Ok(()),
                Reply::Moved(MoveOutcome::NotNeeded) => {
                    refuse(ErrorCode::ElectionNotNeeded, "the preferred replica leads already")
                }
                _ => unavailable(preferred),
            }
        }
        (UNCLEAN, Some(_)) => refuse(ErrorCode::ElectionNotNeeded, "it has a leader"),
        // This cannot be tried in advance. `commit_forced` finds out whether a leader is elected.
        (UNCLEAN, None) => Ok(()),
        _ => refuse(ErrorCode::InvalidRequest, "an election is preferred (0) or unclean (1)"),
    }
}

/// How long a reassignment request waits for the brokers that keep a replica.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

pub async fn alter_reassignments(
    shared: &Shared,
    request: &wire::AlterPartitionReassignmentsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let validate_only = false;
    let mut changes = Changes::up_to_date(shared, validate_only).await;
    let may_resize = request.allow_replication_factor_change;
    let mut outcomes = Vec::new();
    for topic in &request.topics {
        let mut topic_outcomes = Vec::new();
        for partition in &topic.partitions {
            topic_outcomes.push(reassign(&mut changes, topic.name, partition, may_resize).await);
        }
        outcomes.push(topic_outcomes);
    }

    // A client expects a removal that needs no copying to be done when it gets the response. Such a
    // removal still waits until the remaining replicas have flushed, so give them a moment.
    shared.await_metadata(RESPONSE_TIME, |metadata| !awaits_flush(metadata, request)).await;

    let topics = request.topics.iter().zip(&outcomes).map(|(topic, outcomes)| {
        let partitions = topic.partitions.iter().zip(outcomes).map(|(asked, outcome)| {
            let (error, error_message) = error_and_message(outcome);
            wire::ReassignedPartition { partition: asked.partition, error, error_message }
        });
        wire::ReassignedTopic { name: topic.name, partitions: partitions.collect() }
    });
    requester.response(&wire::AlterPartitionReassignmentsResponse {
        throttle_time_ms: 0,
        allow_replication_factor_change: may_resize,
        error: ErrorCode::None,
        error_message: None,
        topics: topics.collect(),
    })
}

/// Whether one of the requested reassignments waits only for a flush (rule J12).
fn awaits_flush(
    metadata: &Metadata,
    request: &wire::AlterPartitionReassignmentsRequest<'_>,
) -> bool {
    request.topics.iter().any(|asked| {
        let Some(topic) = metadata.topic_named(asked.name) else { return false };
        let mut partitions =
            asked.partitions.iter().filter_map(|entry| topic.partition(entry.partition));
        // `relied_on` has the ISR members that stay, and is empty unless their flush is all that is
        // missing.
        partitions.any(|partition| !partition.relied_on().is_empty())
    })
}

/// Starts one partition's reassignment, or cancels it if the request names no replicas.
/// `may_resize` says whether the replication factor may change.
async fn reassign(
    changes: &mut Changes<'_>,
    name: &str,
    asked: &wire::ReassignablePartition,
    may_resize: bool,
) -> Outcome<Reply> {
    let topic = find_topic(changes.draft()?, name)?;
    let target = asked.replicas.as_deref().map(broker_ids);
    // The replication factor does not count the replicas that are already being removed.
    if !may_resize
        && let Some(target) = &target
        && let Some(controller) = topic.partition(asked.partition)
    {
        let factor =
            controller.partition().replicas.len() - controller.reassignment().removing.len();
        if target.len() != factor {
            let message = "name as many brokers as it has replicas";
            return refuse(ErrorCode::InvalidReplicationFactor, message);
        }
    }

    if target.is_none() && topic.partition(asked.partition).is_some_and(needs_added_replicas) {
        let message = "not cancelled, since fewer replicas than min ISR would have the committed \
                       records; wait until the original ones are in sync, or reassign the \
                       partition to those that are";
        return refuse(ErrorCode::InvalidReplicaAssignment, message);
    }

    let partition = (topic.id, asked.partition);
    let command = Command::Reassign { partition, target };

    // If the reassignment would remove a replica at once, every broker that stays in the ISR must
    // first confirm that it has the log open and flushed. `serves` asks it over the network. The
    // ISR alone is no proof, because a broker that has just died stays in it until it is fenced.
    for broker in remaining_isr(changes.draft()?, partition, &command).unwrap_or_default() {
        if !serves(changes.shared, broker, partition, RESPONSE_TIME).await {
            let message = format!(
                "not done, since it would delete a replica while broker {broker}, which keeps \
                 one, does not respond; try again"
            );
            return refuse(ErrorCode::RequestTimedOut, message);
        }
    }
    changes.make(command).await
}

/// Whether records may have been committed with the help of replicas that are being added, and too
/// few of the original replicas are known to have them.
fn needs_added_replicas(controller: &Controller) -> bool {
    let (partition, adding) = (controller.partition(), &controller.reassignment().adding);
    let copies = &partition.isr | &partition.elr;
    let needed = (partition.min_isr as usize).min(partition.replicas.len() - adding.len());
    !copies.is_disjoint(adding) && copies.difference(adding).count() < needed
}

/// If the reassignment would remove a replica without copying, returns the ISR that would remain.
/// The caller checks that those brokers still serve the partition. Otherwise the reassignment would
/// wait for them, or below metadata version 3 remove what may be the last copy.
fn remaining_isr(metadata: &Metadata, id: PartitionId, command: &Command) -> Option<Vec<BrokerId>> {
    let mut after = metadata.clone();
    after.apply(metadata.index + 1, command.clone(), None).ok()?;

    let (topic, index) = id;
    let new = after.topic(topic)?.partition(index)?;
    // From metadata version 3 on, the removal waits for these replicas to flush (rule J11).
    let flushing = new.relied_on();
    if !flushing.is_empty() {
        return Some(flushing.into_iter().collect());
    }

    // Otherwise the command itself may have removed a replica.
    let old = metadata.topic(topic)?.partition(index)?.partition();
    let new = new.partition();
    let removes_replica = old.replicas.iter().any(|replica| !new.replicas.contains(replica));
    removes_replica.then(|| new.isr.iter().copied().collect())
}

pub fn list_reassignments(
    metadata: &Metadata,
    request: &wire::ListPartitionReassignmentsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let mut asked = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        asked.extend(topic.partitions.iter().map(|index| (topic.name, *index)));
    }

    let topics = metadata.topics().map(|topic| {
        let moving = (0..).zip(&topic.partitions).filter(|(index, controller)| {
            let is_asked = request.topics.is_none() || asked.contains(&(&topic.name, *index));
            is_asked && *controller.reassignment() != Reassignment::default()
        });
        let partitions = moving.map(|(partition, controller)| wire::ReassigningPartition {
            partition,
            replicas: controller.partition().replicas.clone(),
            adding_replicas: controller.reassignment().adding.iter().copied().collect(),
            removing_replicas: controller.reassignment().removing.iter().copied().collect(),
        });
        wire::ReassigningTopic { name: &topic.name, partitions: partitions.collect() }
    });
    requester.response(&wire::ListPartitionReassignmentsResponse {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        error_message: None,
        topics: topics.filter(|topic| !topic.partitions.is_empty()).collect(),
    })
}
