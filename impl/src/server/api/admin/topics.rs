//! Requests that create, grow and delete topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::configs::{SET, Setting, edit, log_ignored, topic_settings, with_copied_defaults};
use super::{Changes, NO_ID, Outcome, broker_ids, error_and_message, find_topic};
use crate::replica::io::BrokerState;
use crate::server::api::request_context::Requester;
use crate::server::metadata::{
    Command, CommandV2, Edit, Edits, Metadata, Placement, Reply, Topic, refuse,
};
use crate::server::settings::{Settings, Values};
use crate::server::shared::Shared;
use crate::server::steps::parts::OFFSETS_TOPIC;
use crate::storage::data::layout::is_topic;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, TopicId};

/// How long a request for new topics waits for brokers that are still starting.
const REGISTRATION: Duration = Duration::from_secs(5);

/// Counts the brokers, including those that are down and the voters that have yet to register.
pub fn cluster_size(shared: &Shared, metadata: &Metadata) -> usize {
    let voters = shared.quorum.voters().into_keys().map(|id| BrokerId(id as i32));
    let brokers: BTreeSet<_> = voters.chain(metadata.brokers().keys().copied()).collect();
    brokers.len()
}

/// Whether a topic gets its default replicas only once another voter has registered. That happens
/// in a new cluster, whose first broker serves a moment before the others.
fn awaits_voter(shared: &Shared, metadata: &Metadata) -> bool {
    let size = cluster_size(shared, metadata);
    let replicas = shared.settings.default_replicas(size) as usize;
    metadata.brokers().len() < replicas.min(size)
}

fn has_active_broker(metadata: &Metadata) -> bool {
    metadata.brokers().values().any(|broker| broker.state == BrokerState::Active)
}

pub async fn create_topics(
    shared: &Shared,
    request: &wire::CreateTopicsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    // A cluster that starts admits clients a moment before its first broker is unfenced.
    shared.await_metadata(REGISTRATION, has_active_broker).await;
    if request.topics.iter().any(has_default_replicas) {
        shared.await_metadata(REGISTRATION, |metadata| !awaits_voter(shared, metadata)).await;
    }

    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let mut outcomes = Vec::new();
    for topic in &request.topics {
        outcomes.push(create_topic(&mut changes, topic).await);
    }

    let topics = request.topics.iter().zip(&outcomes).map(|(topic, outcome)| {
        let (error, error_message) = error_and_message(outcome);
        let created = outcome.as_ref().ok();
        wire::CreatedTopic {
            name: topic.name,
            topic_id: created.map_or(NO_ID, |created| created.id),
            error,
            error_message,
            num_partitions: created.map_or(-1, |created| created.partitions),
            replication_factor: created.map_or(-1, |created| created.replication_factor),
            configs: created.map(|created| created.settings.iter().map(Setting::created).collect()),
        }
    });
    let topics = topics.collect();
    requester.response(&wire::CreateTopicsResponse { throttle_time_ms: 0, topics })
}

/// What a CreateTopics response says about a new topic.
struct Created {
    id: TopicId,
    partitions: i32,
    replication_factor: i16,
    settings: Vec<Setting<'static>>,
}

async fn create_topic(
    changes: &mut Changes<'_>,
    topic: &wire::CreatableTopic<'_>,
) -> Outcome<Created> {
    // Only the brokers create `__consumer_offsets`.
    reject_offsets_topic(topic.name)?;
    let edits = topic.configs.iter().map(|config| edit(config.name, SET, config.value));
    let edits = edits.collect::<Outcome<_>>()?;
    let placement = placement(changes, topic)?;

    // A request that only validates creates no topic, so it must not report the draft's id.
    let id = match create(changes, topic.name, placement, edits).await? {
        Reply::Created(id) if !changes.validate_only => id,
        _ => NO_ID,
    };

    // The draft has the topic in either case.
    let created = find_topic(&changes.draft, topic.name)?;
    Ok(Created {
        id,
        partitions: created.partitions.len() as i32,
        replication_factor: created.partitions[0].partition().replicas.len() as i16,
        settings: topic_settings(&changes.draft, created),
    })
}

/// Creates a topic with the command that the cluster's metadata version supports.
async fn create(
    changes: &mut Changes<'_>,
    topic: &str,
    placement: Placement,
    edits: Edits,
) -> Outcome<Reply> {
    reject_other_case(changes.draft()?, topic)?;

    let name = topic.to_owned();
    // From metadata version 2 on, a topic inherits the defaults. Before that, it copies them.
    let reply = if changes.may_inherit() {
        changes.make(CommandV2::CreateTopic { name, placement, edits: edits.clone() }).await?
    } else {
        let overrides = changes.draft.edited(Values::new(), &edits)?;
        let config = with_copied_defaults(changes, &overrides)?;
        changes.make(Command::CreateTopic { name, placement, config }).await?
    };

    log_ignored(changes.shared, topic, &edits);
    Ok(reply)
}

/// Rejects a new name that differs from another only in case. Some file systems, such as those of
/// macOS, would give both topics the same directories.
fn reject_other_case(metadata: &Metadata, name: &str) -> Outcome<()> {
    if name == OFFSETS_TOPIC || metadata.topic_named(name).is_some() {
        return Ok(());
    }

    let mut names = metadata.topics().map(|topic| &*topic.name).chain([OFFSETS_TOPIC]);
    if let Some(other) = names.find(|other| other.eq_ignore_ascii_case(name)) {
        let message = format!("it differs from {other} only in case; take another name");
        return refuse(ErrorCode::InvalidTopicException, message);
    }
    Ok(())
}

fn has_default_replicas(topic: &wire::CreatableTopic<'_>) -> bool {
    topic.assignments.is_empty() && topic.replication_factor == -1
}

/// Returns where a new topic's replicas go. A count of -1 in the request means the default.
fn placement(changes: &Changes<'_>, topic: &wire::CreatableTopic<'_>) -> Outcome<Placement> {
    let Changes { shared, draft, .. } = changes;
    if has_default_replicas(topic) && awaits_voter(shared, draft) {
        let message = "a voter that would get a replica has never registered; start it, or give a \
                       replication factor";
        return refuse(ErrorCode::InvalidReplicationFactor, message);
    }

    let partitions = topic.num_partitions;
    let factor = topic.replication_factor;
    if topic.assignments.is_empty() {
        let default_factor = shared.settings.default_replicas(cluster_size(shared, draft));
        return Ok(Placement::Spread {
            partitions: if partitions == -1 { shared.settings.partitions } else { partitions },
            replication_factor: if factor == -1 { default_factor } else { factor },
        });
    }
    if partitions != -1 || factor != -1 {
        let message = "give either an assignment, or partitions and a replication factor";
        return refuse(ErrorCode::InvalidRequest, message);
    }

    let by_index: BTreeMap<_, _> = topic
        .assignments
        .iter()
        .map(|assignment| (assignment.partition, broker_ids(&assignment.broker_ids)))
        .collect();
    if !by_index.keys().copied().eq(0..topic.assignments.len() as i32) {
        let message = "number the partitions from 0 on, without gap or repeat";
        return refuse(ErrorCode::InvalidReplicaAssignment, message);
    }
    Ok(Placement::Assigned(by_index.into_values().collect()))
}

/// Returns the topics to delete, for any version of the request.
pub fn deletable<'a>(
    request: &wire::DeleteTopicsRequest<'a>,
) -> impl Iterator<Item = wire::DeletableTopic<'a>> {
    let by_name = |&name| wire::DeletableTopic { name: Some(name), topic_id: NO_ID };
    request.topic_names.iter().map(by_name).chain(request.topics.iter().copied())
}

pub async fn delete_topics(
    shared: &Shared,
    request: &wire::DeleteTopicsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let validate_only = false;
    let mut changes = Changes::up_to_date(shared, validate_only).await;
    let mut outcomes = Vec::new();
    for asked in deletable(request).collect::<Vec<_>>() {
        outcomes.push(delete_topic(&mut changes, asked).await);
    }

    let topics = deletable(request).zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = error_and_message(outcome);
        let (name, topic_id) = match outcome {
            Ok(deleted) => (Some(&*deleted.name), deleted.id),
            Err(_) => (asked.name, asked.topic_id),
        };
        wire::DeletedTopic { name, topic_id, error, error_message }
    });
    let topics = topics.collect();
    requester.response(&wire::DeleteTopicsResponse { throttle_time_ms: 0, topics })
}

async fn delete_topic(
    changes: &mut Changes<'_>,
    asked: wire::DeletableTopic<'_>,
) -> Outcome<Arc<Topic>> {
    if !changes.shared.settings.deletes_topics {
        return refuse(
            ErrorCode::TopicDeletionDisabled,
            "the broker has delete.topic.enable=false",
        );
    }

    let draft = changes.draft()?;
    let topic = match (asked.name, asked.topic_id) {
        (Some(name), NO_ID) => find_topic(draft, name)?.clone(),
        (None, id) => match draft.topic(id) {
            Some(topic) => topic.clone(),
            None => return refuse(ErrorCode::UnknownTopicId, format!("no topic has the id {id}")),
        },
        _ => return refuse(ErrorCode::InvalidRequest, "give a topic's name or its id, not both"),
    };
    reject_offsets_topic(&topic.name)?;

    changes.make(Command::DeleteTopic { topic: topic.id }).await?;
    Ok(topic)
}

pub async fn create_partitions(
    shared: &Shared,
    request: &wire::CreatePartitionsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let mut outcomes = Vec::new();
    for topic in &request.topics {
        outcomes.push(grow_topic(&mut changes, topic).await);
    }

    let topics = request.topics.iter().zip(&outcomes).map(|(topic, outcome)| {
        let (error, error_message) = error_and_message(outcome);
        wire::CreatePartitionsResult { name: topic.name, error, error_message }
    });
    let topics = topics.collect();
    requester.response(&wire::CreatePartitionsResponse { throttle_time_ms: 0, topics })
}

/// Adds partitions to a topic, until it has the count that the request asks for.
async fn grow_topic(
    changes: &mut Changes<'_>,
    asked: &wire::CreatePartitionsTopic<'_>,
) -> Outcome<Reply> {
    reject_offsets_topic(asked.name)?;
    let topic = find_topic(changes.draft()?, asked.name)?;
    let current_count = topic.partitions.len();
    // The new partitions get as many replicas as the first one has.
    let factor = topic.partitions[0].partition().replicas.len();

    let added_count = asked.count.saturating_sub(current_count as i32);
    if added_count < 1 {
        let message = format!("topic {} has {current_count} partitions; ask for more", topic.name);
        return refuse(ErrorCode::InvalidPartitions, message);
    }

    let placement = match asked.assignments.as_deref() {
        None | Some([]) => {
            Placement::Spread { partitions: added_count, replication_factor: factor as i16 }
        }
        // Checking the first list is enough, because the command refuses lists of different
        // lengths.
        Some(new) if new.len() == added_count as usize && new[0].broker_ids.len() == factor => {
            let replicas = new.iter().map(|assignment| broker_ids(&assignment.broker_ids));
            Placement::Assigned(replicas.collect())
        }
        Some(_) => {
            let message =
                format!("name {factor} brokers for each of the {added_count} new partitions");
            return refuse(ErrorCode::InvalidReplicaAssignment, message);
        }
    };
    // With `from`, the command fails if another request has added partitions meanwhile.
    changes.make(Command::AddPartitions { topic: topic.id, from: current_count, placement }).await
}

/// Auto-creates the missing topics, and returns the errors by name. The caller reports an error
/// only if the topic is still missing, since another client may have created it first.
pub async fn create_on_first_use<'a>(
    shared: &Shared,
    names: &[&'a str],
) -> BTreeMap<&'a str, ErrorCode> {
    let known = shared.metadata();
    let mut errors = BTreeMap::new();
    // `Changes` copies the metadata, so it is made only once a topic is missing.
    let mut changes = None;

    for &name in names {
        if !is_topic(name) || known.topic_named(name).is_some() {
            continue;
        }

        let validate_only = false;
        let changes = changes.get_or_insert_with(|| Changes::new(shared, validate_only));
        let brokers = cluster_size(shared, &changes.draft);
        let (placement, edits) = defaults(&shared.settings, name, brokers);
        let Err(refusal) = create(changes, name, placement, edits).await else { continue };
        let error = match refusal.error {
            // Clients retry after LEADER_NOT_AVAILABLE.
            ErrorCode::RequestTimedOut | ErrorCode::TopicAlreadyExists => {
                ErrorCode::LeaderNotAvailable
            }
            ErrorCode::InvalidReplicationFactor if awaits_voter(shared, &changes.draft) => {
                ErrorCode::LeaderNotAvailable
            }
            other => other,
        };
        errors.insert(name, error);
    }
    errors
}

/// Returns the placement and the settings of an auto-created topic. `brokers` is the size of the
/// cluster.
fn defaults(settings: &Settings, name: &str, brokers: usize) -> (Placement, Edits) {
    if name != OFFSETS_TOPIC {
        let placement = Placement::Spread {
            partitions: settings.partitions,
            replication_factor: settings.default_replicas(brokers),
        };
        return (placement, Edits::new());
    }

    let placement = Placement::Spread {
        partitions: settings.offsets_partitions,
        replication_factor: settings.offsets_replicas(brokers),
    };
    let edits = vec![
        ("cleanup.policy".to_owned(), Edit::Set("compact".to_owned())),
        ("segment.bytes".to_owned(), Edit::Set(settings.offsets_segment_bytes.to_string())),
    ];
    (placement, edits)
}

/// Rejects a change to `__consumer_offsets`. Such a change would make groups lose their offsets or
/// look for them in the wrong partition.
pub fn reject_offsets_topic(name: &str) -> Outcome<()> {
    if name == OFFSETS_TOPIC {
        let message = format!("{name} is the brokers' own; see offsets.topic.num.partitions");
        return refuse(ErrorCode::InvalidTopicException, message);
    }
    Ok(())
}
