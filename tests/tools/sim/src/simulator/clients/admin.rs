//! Admin requests. Each returns the response's error code, or `None` if there is no response.

use std::time::Duration;

use klog::types::ErrorCode;
use klog::wire::{self, ApiId, TopicId};

use super::Place;
use super::client::{Client, Request};
use crate::simulator::chance::Chance as _;

/// The brokers ignore this timeout.
const TIMEOUT_MS: i32 = 30_000;

/// How long a broker may wait for the quorum's leader during a change of voters.
const QUORUM_TIME: Duration = Duration::from_secs(20);

/// The operation of IncrementalAlterConfigs that sets a value.
const SET: i8 = 0;

/// The first version of DeleteTopics that can name a topic by its id.
const DELETE_BY_ID_VERSION: i16 = 6;

/// The values of `election_type` in ElectLeaders.
const PREFERRED_ELECTION: i8 = 0;
pub const UNCLEAN_ELECTION: i8 = 1;

impl Client {
    /// Creates a topic with randomly assigned replicas.
    pub async fn create_topic(&mut self, broker: u8, topic: usize) -> Option<ErrorCode> {
        let plan = self.scene.work.topics[topic];
        let name = Place::name(topic);
        let assign = |partition| {
            let replicas = self.any_brokers(plan.replicas).into_iter().map(i32::from);
            wire::CreatableAssignment { partition, broker_ids: replicas.collect() }
        };
        let assignments = (0..plan.partitions.into()).map(assign).collect();

        let settings = plan.settings();
        let configs =
            settings.iter().map(|(name, value)| wire::CreatableConfig { name, value: Some(value) });
        // The two counts are -1, because the assignments imply them.
        let topic = wire::CreatableTopic {
            name: &name,
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            configs: configs.collect(),
        };

        let message = wire::CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: TIMEOUT_MS,
            validate_only: false,
        };
        let request = Request::new(self.rng.version(ApiId::CreateTopics.versions()), &message);
        let reply = self.call(broker, request).await?;
        Some(self.decode::<wire::CreateTopicsResponse<'_>>(&reply)?.topics.first()?.error)
    }

    /// Picks `count` different brokers, in random order.
    pub fn any_brokers(&mut self, count: u8) -> Vec<u8> {
        let mut brokers = self.scene.broker_ids();
        self.rng.shuffle(&mut brokers);
        brokers.truncate(count.into());
        brokers
    }

    /// Deletes a topic by id, so that a delayed request cannot delete a later incarnation.
    pub async fn delete_topic(&mut self, broker: u8, topic_id: TopicId) -> Option<ErrorCode> {
        let topics = vec![wire::DeletableTopic { name: None, topic_id }];
        let message =
            wire::DeleteTopicsRequest { topics, topic_names: Vec::new(), timeout_ms: TIMEOUT_MS };
        let reply = self.call(broker, Request::new(DELETE_BY_ID_VERSION, &message)).await?;
        Some(self.decode::<wire::DeleteTopicsResponse<'_>>(&reply)?.topics.first()?.error)
    }

    /// Changes one setting of a topic.
    pub async fn configure(
        &mut self,
        broker: u8,
        topic: usize,
        setting: &str,
        to: u8,
    ) -> Option<ErrorCode> {
        let name = &Place::name(topic);
        let value = to.to_string();
        let configs =
            vec![wire::AlterConfig { name: setting, operation: SET, value: Some(&value) }];
        let resource = wire::AlterResource { resource_type: wire::TOPIC_RESOURCE, name, configs };
        let message = wire::IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: false,
        };
        let reply = self.call(broker, Request::new(1, &message)).await?;
        let response: wire::IncrementalAlterConfigsResponse<'_> = self.decode(&reply)?;
        Some(response.resources.first()?.error)
    }

    /// Reassigns a partition, or cancels its reassignment if `to` is `None`.
    pub async fn reassign(
        &mut self,
        broker: u8,
        place: Place,
        to: Option<&[u8]>,
    ) -> Option<ErrorCode> {
        let replicas = to.map(|to| to.iter().copied().map(i32::from).collect());
        let partitions = vec![wire::ReassignablePartition { partition: place.partition, replicas }];
        let name = &Place::name(place.topic);
        let message = wire::AlterPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            allow_replication_factor_change: true,
            topics: vec![wire::ReassignableTopic { name, partitions }],
        };
        let reply = self.call(broker, Request::new(1, &message)).await?;
        let response: wire::AlterPartitionReassignmentsResponse<'_> = self.decode(&reply)?;
        Some(response.topics.first()?.partitions.first()?.error)
    }

    /// Makes `to` the preferred leader among `replicas`, and requests its election.
    pub async fn move_leader(
        &mut self,
        broker: u8,
        place: Place,
        replicas: &[u8],
        to: u8,
    ) -> Option<ErrorCode> {
        if replicas.first() != Some(&to) {
            let mut order = replicas.to_vec();
            // The sort is stable, so it moves `to` to the front and keeps the order of the rest.
            order.sort_by_key(|replica| *replica != to);
            let error = self.reassign(broker, place, Some(&order)).await?;
            if error != ErrorCode::None {
                return Some(error);
            }
        }
        self.elect(broker, &Place::name(place.topic), place.partition, PREFERRED_ELECTION).await
    }

    /// Requests a preferred or an unclean election.
    pub async fn elect(
        &mut self,
        broker: u8,
        name: &str,
        partition: i32,
        election_type: i8,
    ) -> Option<ErrorCode> {
        let topics = Some(vec![wire::TopicPartitions { name, partitions: vec![partition] }]);
        let message = wire::ElectLeadersRequest { election_type, topics, timeout_ms: TIMEOUT_MS };
        let request = Request::new(self.rng.version(ApiId::ElectLeaders.versions()), &message);
        let reply = self.call(broker, request).await?;
        let response: wire::ElectLeadersResponse<'_> = self.decode(&reply)?;
        Some(response.topics.first()?.partitions.first()?.error)
    }

    /// Sends AddRaftVoter or RemoveRaftVoter, and returns whether `member` has the wanted role
    /// afterwards. `klog::wire` keeps these messages private, so they are written out here.
    pub async fn set_voter(&mut self, broker: u8, member: u8, is_voter: bool) -> bool {
        // A compact string or array begins with its length plus 1, so 0 is null and 1 is empty.
        let no_cluster_id = [0];
        let member = i32::from(member).to_be_bytes();
        let any_folder = [0; 16];
        let no_tags = [0];
        let (api, body, error_if_already_done) = if is_voter {
            let timeout = TIMEOUT_MS.to_be_bytes();
            let no_listeners = [1];
            let fields =
                [&no_cluster_id[..], &timeout, &member, &any_folder, &no_listeners, &no_tags];
            (ApiId::AddRaftVoter, fields.concat(), ErrorCode::DuplicateVoter)
        } else {
            let fields = [&no_cluster_id[..], &member, &any_folder, &no_tags];
            (ApiId::RemoveRaftVoter, fields.concat(), ErrorCode::VoterNotFound)
        };

        // Version 0, correlation id 0, an empty client id and no tagged fields.
        let message = [&api.key().to_be_bytes()[..], &[0; 9], &body].concat();
        let frame = [&(message.len() as u32).to_be_bytes()[..], &message].concat();
        let request = Request { frame, version: 0, wait: Some(QUORUM_TIME) };
        let Some(reply) = self.call(broker, request).await else { return false };

        // The error code follows the length, the header and the throttle time.
        let error = reply.frame.get(13..15);
        [ErrorCode::None, error_if_already_done]
            .iter()
            .any(|done| error == Some(&done.code().to_be_bytes()))
    }

    /// Deletes the records below `to`, or below the high watermark if `to` is `None`. Returns the
    /// error code and the new low watermark. The low watermark is `None` if the client cannot tell
    /// which incarnation of the topic the response is about.
    pub async fn delete_records(
        &mut self,
        broker: u8,
        place: Place,
        to: Option<u64>,
    ) -> Option<(ErrorCode, Option<u64>)> {
        let name = &Place::name(place.topic);
        let wait_ms = self.rng.one_of(&[0, 200, 2000]);
        // The offset -1 stands for the high watermark.
        let offset = to.map_or(-1, u64::cast_signed);
        let partitions = vec![wire::DeleteRecordsPartition { partition: place.partition, offset }];
        let topics = vec![wire::DeleteRecordsTopic { name, partitions }];
        let message = wire::DeleteRecordsRequest { topics, timeout_ms: wait_ms as i32 };
        let request = Request::new(self.rng.version(ApiId::DeleteRecords.versions()), &message);

        // Tell the judge before sending, because the request may take effect without a response.
        // `asked` is its list of the requests to this partition, and `verdict` has its clock and
        // its findings.
        let number = self.scene.judge(|judge| {
            let (asked, verdict) = judge.asked(place);
            asked.begin_deletion(to, verdict)
        });
        let reply = self.call(broker, request.waiting(wait_ms)).await?;

        let response: wire::DeleteRecordsResponse<'_> = self.decode(&reply)?;
        let returned = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let result = self.match_partitions(&reply, [place], returned, |part| part.partition)?[0];
        let error = result.error;
        let low = result.low_watermark.map(|offset| offset.0);
        self.scene.judge(|judge| {
            // The judge checks the low watermark, and narrows down how far the request has deleted.
            let (asked, verdict) = judge.asked(place);
            asked.finish_deletion(number, error, low, verdict);
        });
        // The request names the topic, so the response may be about a topic that was deleted
        // meanwhile. `incarnation` returns `None` in that case, and also if records were lost since
        // the request.
        Some((error, low.filter(|_| self.incarnation(&reply, place).is_some())))
    }
}
