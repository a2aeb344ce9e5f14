//! Consumer group members. They join, sync, send heartbeats, and commit offsets for the partitions
//! of the first topic.
//!
//! A request's method returns the response's error code, or `None` if there is no valid response.

use klog::types::ErrorCode;
use klog::wire::{self, ApiId};

use super::client::{Client, Request};
use super::{Place, work};
use crate::simulator::chance::Chance as _;

/// The generation in a commit that comes from no member.
const NO_GENERATION: i32 = -1;

/// Returns the name of a group. Groups `n` and `n + 6` share a coordinator if `__consumer_offsets`
/// has at most 3 partitions, because the hashes of their names differ by 6.
pub fn group_name(number: usize) -> String {
    format!("g{}", char::from(b'a' + number as u8))
}

/// Returns the partition of `__consumer_offsets` that stores this group's offsets.
pub fn partition_of(number: usize, partitions: u8) -> i32 {
    partition_of_name(&group_name(number), partitions)
}

/// Like [`partition_of`], by the group's name. The hash is Java's `String.hashCode`.
pub fn partition_of_name(group: &str, partitions: u8) -> i32 {
    let hash = group.bytes().fold(0, |hash, byte| hash * 31 + i32::from(byte));
    hash % i32::from(partitions)
}

impl Client {
    /// Finds a group's coordinator. The first FindCoordinator creates `__consumer_offsets`.
    pub async fn find_coordinator(&mut self, broker: u8, group: usize) -> Option<u8> {
        let key = &group_name(group);
        let message = wire::FindCoordinatorRequest { key, key_type: 0, keys: vec![key] };
        let version = self.rng.version(ApiId::FindCoordinator.versions());
        let reply = self.call(broker, Request::new(version, &message)).await?;
        let response: wire::FindCoordinatorResponse<'_> = self.decode(&reply)?;
        // Old versions have one coordinator at the top level, and new ones have a list.
        let coordinator =
            response.broker_id.or_else(|| response.coordinators.first()?.broker_id)?;
        Some(coordinator.0 as u8)
    }

    /// Commits an offset for a random partition of the first topic. The offset is the number that
    /// the judge gives this commit.
    async fn commit(
        &mut self,
        broker: u8,
        group_id: &str,
        generation_id: i32,
        member_id: &str,
    ) -> Option<ErrorCode> {
        self.prepare_connection(broker).await?;
        let partition = self.rng.below(self.scene.work.topics[0].partitions.into()) as i32;
        let number =
            self.scene.judge(|judge| judge.begin_commit(group_id, generation_id, partition));

        let offset = number as i64;
        let name = Place::name(0);
        let partitions =
            vec![wire::CommitPartition { partition, offset, leader_epoch: -1, metadata: None }];
        let message = wire::OffsetCommitRequest {
            group_id,
            generation_id,
            member_id,
            group_instance_id: None,
            retention_time_ms: -1,
            topics: vec![wire::CommitTopic { name: &name, partitions }],
        };
        let version = self.rng.version(ApiId::OffsetCommit.versions());
        let reply = self.call(broker, Request::new(version, &message)).await?;

        let response: wire::OffsetCommitResponse<'_> = self.decode(&reply)?;
        let place = Place { topic: 0, partition };
        let returned = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let error =
            self.match_partitions(&reply, [place], returned, |part| part.partition)?[0].error;
        self.scene.judge(|judge| judge.finish_commit(number, error));
        Some(error)
    }

    /// Fetches and checks a group's committed offsets. Then commits offsets for a memberless group
    /// with the same coordinator, and checks those too.
    pub async fn audit(&mut self, broker: u8, group: usize) -> Option<ErrorCode> {
        // A workload has at most 6 groups, and groups `n` and `n + 6` share a coordinator.
        let memberless = group_name(group + 6);

        let mut error = self.fetch_offsets(broker, &group_name(group)).await?;
        if error == ErrorCode::None {
            error = self.commit(broker, &memberless, NO_GENERATION, "").await?;
        }
        if error == ErrorCode::None {
            error = self.fetch_offsets(broker, &memberless).await?;
        }
        Some(error)
    }

    /// Fetches a group's offsets in the first topic, and shows them to the judge.
    async fn fetch_offsets(&mut self, broker: u8, group_id: &str) -> Option<ErrorCode> {
        let as_of = self.scene.host.now();
        let name = Place::name(0);
        let mut places = self.scene.places.clone();
        places.retain(|place| place.topic == 0);
        let partitions = places.iter().map(|place| place.partition).collect();
        let topics = Some(vec![wire::OffsetFetchTopic { name: &name, partitions }]);

        // Old versions have one group at the top level, and new ones have a list. Fill in both.
        let group = wire::OffsetFetchGroup {
            group_id,
            member_id: None,
            member_epoch: -1,
            topics: topics.clone(),
        };
        let message = wire::OffsetFetchRequest {
            group_id,
            topics,
            groups: vec![group],
            require_stable: false,
        };
        let version = self.rng.version(2..=*ApiId::OffsetFetch.versions().end());
        let reply = self.call(broker, Request::new(version, &message)).await?;

        let mut response: wire::OffsetFetchResponse<'_> = self.decode(&reply)?;
        let (error, topics) = match response.groups.pop() {
            Some(group) => (group.error, group.topics),
            None => (response.error, response.topics),
        };
        if error == ErrorCode::None {
            let returned = topics.into_iter().flat_map(|topic| topic.partitions);
            for part in self.match_partitions(&reply, places, returned, |part| part.partition)? {
                self.scene.judge(|judge| {
                    judge.check_fetched_offset(group_id, part.partition, part.offset, as_of);
                });
            }
        }
        Some(error)
    }
}

pub struct Member {
    client: Client,
    plan: work::Group,
    group: usize,
    coordinator: Option<u8>,
    /// The member id, which is empty until the coordinator assigns one.
    id: String,
    /// `None` while the member needs to join.
    generation: Option<i32>,
}

impl Member {
    pub async fn run(client: Client, group: usize, plan: work::Group) {
        let id = String::new();
        let mut member = Self { client, plan, group, coordinator: None, id, generation: None };
        while member.client.pause().await {
            match member.round().await {
                Some(ErrorCode::None | ErrorCode::MemberIdRequired) => {}
                Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                    member.generation = None;
                }
                Some(ErrorCode::UnknownMemberId) => {
                    member.id.clear();
                    member.generation = None;
                }
                // After any other error, or no response, the coordinator may have moved.
                _ if member.client.rng.ratio(1, plan.habits.stubbornness.min(3).into()) => {
                    member.coordinator = None;
                }
                _ => {}
            }
        }
    }

    fn session_ms(&self) -> u32 {
        self.plan.habits.pause_ms * 5
    }

    /// Finds the coordinator or joins the group if need be, and otherwise takes a random action.
    async fn round(&mut self) -> Option<ErrorCode> {
        let Some(broker) = self.coordinator else {
            let bootstrap = self.client.any_broker();
            let broker = self.client.find_coordinator(bootstrap, self.group).await?;
            self.coordinator = Some(broker);
            return self.client.audit(broker, self.group).await;
        };
        let Some(generation) = self.generation else { return self.join(broker).await };

        let group = group_name(self.group);

        // Of 40 rounds, 4 are audits, 16 are heartbeats, and the rest are commits. A member that
        // churns uses two of those 4 to leave or to go silent. Two of the arms below do not return,
        // and so lead to the commit.
        match self.client.rng.below(40) {
            0 if self.plan.churns => return self.leave(broker).await,
            // Go silent for about a session timeout, and then commit without rejoining.
            1 if self.plan.churns => {
                let silence = self.client.rng.pause(self.session_ms() * 3 / 2);
                self.client.scene.host.sleep(silence).await;
            }
            0..4 => return self.client.audit(broker, self.group).await,
            4..20 => return self.heartbeat(broker, generation).await,
            _ => {}
        }
        self.client.commit(broker, &group, generation, &self.id).await
    }

    /// Sends JoinGroup and, if that succeeds, SyncGroup.
    async fn join(&mut self, broker: u8) -> Option<ErrorCode> {
        let group_id = &group_name(self.group);
        let session_ms = self.session_ms();
        let message = wire::JoinGroupRequest {
            group_id,
            session_timeout_ms: session_ms as i32,
            rebalance_timeout_ms: session_ms as i32,
            member_id: &self.id,
            group_instance_id: None,
            protocol_type: "consumer",
            protocols: vec![wire::JoinProtocol { name: "signed", metadata: &[] }],
            reason: None,
        };
        let request = Request::new(self.client.rng.version(ApiId::JoinGroup.versions()), &message);
        let reply = self.client.call(broker, request.waiting(session_ms)).await?;

        let joined: wire::JoinGroupResponse<'_> = self.client.decode(&reply)?;
        if matches!(joined.error, ErrorCode::None | ErrorCode::MemberIdRequired) {
            joined.member_id.clone_into(&mut self.id);
        }
        if joined.error != ErrorCode::None {
            return Some(joined.error);
        }
        self.sync(broker, &joined).await
    }

    /// Sends SyncGroup, and shows the judge the assignment that this member receives.
    async fn sync(
        &mut self,
        broker: u8,
        joined: &wire::JoinGroupResponse<'_>,
    ) -> Option<ErrorCode> {
        let group_id = &group_name(self.group);
        let session_ms = self.session_ms();
        let generation_id = joined.generation_id;

        // Only the group leader is given the members. It marks all their assignments with one
        // random number, so that the judge can tell two leaders' assignments apart.
        let signature = self.client.rng.next_u64() >> 32;
        let sign = |member: &wire::JoinedMember<'_>| format!("{} {signature}", member.member_id);
        let texts: Vec<_> = joined.members.iter().map(sign).collect();
        let assignments = joined.members.iter().zip(&texts).map(|(member, text)| {
            wire::MemberAssignment { member_id: member.member_id, assignment: text.as_bytes() }
        });

        let message = wire::SyncGroupRequest {
            group_id,
            generation_id,
            member_id: &self.id,
            group_instance_id: None,
            protocol_type: Some("consumer"),
            protocol_name: Some("signed"),
            assignments: assignments.collect(),
        };
        let request = Request::new(self.client.rng.version(ApiId::SyncGroup.versions()), &message);
        let reply = self.client.call(broker, request.waiting(session_ms)).await?;

        let synced: wire::SyncGroupResponse<'_> = self.client.decode(&reply)?;
        // If failures have destroyed records of the group's offsets partition since the request,
        // the group may use this generation again. The assignment is then ignored, and the member
        // rejoins.
        let partition = partition_of(self.group, self.client.scene.work.offsets_partitions);
        let is_outdated =
            self.client.is_outdated(&reply, Place { topic: Place::OFFSETS, partition });
        if synced.error == ErrorCode::None && !is_outdated {
            let assignment = String::from_utf8_lossy(synced.assignment);
            self.client.scene.judge(|judge| {
                judge.check_assignment(group_id, generation_id, &self.id, &assignment);
            });
            self.generation = Some(generation_id);
        }
        Some(synced.error)
    }

    async fn heartbeat(&mut self, broker: u8, generation_id: i32) -> Option<ErrorCode> {
        let group_id = &group_name(self.group);
        let member_id = &self.id;
        let message =
            wire::HeartbeatRequest { group_id, generation_id, member_id, group_instance_id: None };
        let request = Request::new(self.client.rng.version(ApiId::Heartbeat.versions()), &message);
        let reply = self.client.call(broker, request).await?;
        Some(self.client.decode::<wire::HeartbeatResponse>(&reply)?.error)
    }

    async fn leave(&mut self, broker: u8) -> Option<ErrorCode> {
        let group_id = &group_name(self.group);
        let member_id = &std::mem::take(&mut self.id);
        self.generation = None;

        let members =
            vec![wire::LeavingMember { member_id, group_instance_id: None, reason: None }];
        let message = wire::LeaveGroupRequest { group_id, member_id, members };
        let request = Request::new(self.client.rng.version(ApiId::LeaveGroup.versions()), &message);
        let reply = self.client.call(broker, request).await?;
        Some(self.client.decode::<wire::LeaveGroupResponse<'_>>(&reply)?.error)
    }
}
