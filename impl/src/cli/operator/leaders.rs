//! The leaders of a topic's partitions, for the commands that read and write records.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{Duration, Instant};

use super::{Access, Admin, OperatorError, TIMEOUT_MS, incomplete, shown, topic, unanswered};
use crate::server::settings::Endpoint;
use crate::types::ErrorCode;
use crate::wire::{self, TopicId};

pub(super) struct Leaders<'a> {
    access: &'a Access,
    pub topic: &'a str,
    pub id: TopicId,
    /// Whether the command produces records. If so, it lets the broker auto-create the topic.
    writes: bool,
    bootstrap: Admin,
    addresses: BTreeMap<i32, Option<String>>,
    brokers: Vec<String>,
    open: BTreeMap<String, Admin>,
}

impl<'a> Leaders<'a> {
    pub fn of(access: &'a Access, topic: &'a str, writes: bool) -> Result<Self, OperatorError> {
        let (bootstrap, (id, addresses, brokers, open)) = (access.connect()?, Default::default());
        let mut this = Self { access, topic, id, writes, bootstrap, addresses, brokers, open };
        patiently(|| this.look_up()).map(|()| this)
    }

    /// Returns the partition `only`, or all partitions if it is `None`.
    pub fn partitions(&self, only: Option<i32>) -> Result<Vec<i32>, OperatorError> {
        let all = self.addresses.keys().copied().filter(|it| only.is_none_or(|only| only == *it));
        let (topic, last) = (self.topic, self.addresses.len().saturating_sub(1));
        let remedy = || format!("topic {topic} has the partitions 0 to {last}; name one of them");
        Some(all.collect::<Vec<_>>())
            .filter(|it| !it.is_empty())
            .ok_or_else(|| OperatorError::Refused(remedy()))
    }

    fn look_up(&mut self) -> Result<(), OperatorError> {
        let name = Some(self.topic);
        let response: wire::MetadataResponse<'_> = self.bootstrap.call(&wire::MetadataRequest {
            topics: Some(vec![wire::MetadataTopic { topic_id: TopicId::default(), name }]),
            allow_auto_topic_creation: self.writes,
            include_cluster_authorized_operations: false,
            include_topic_authorized_operations: false,
        })?;
        let found = response.topics.first().ok_or_else(incomplete)?;
        // Kafka also returns this error for a topic that it is still creating, so writers retry.
        if !self.writes && found.error == ErrorCode::UnknownTopicOrPartition {
            topic::check("read", self.topic, found.error, None)?;
        }
        check(("find", self.topic), found.error, None)?;
        let address = |id| {
            let it = response.brokers.iter().find(|it| Some(it.broker_id) == id)?;
            Some(Endpoint { host: shown(it.host), port: it.port as u16 }.to_string())
        };
        self.addresses =
            found.partitions.iter().map(|it| (it.partition, address(it.leader_id))).collect();
        self.brokers =
            response.brokers.iter().filter_map(|it| address(Some(it.broker_id))).collect();
        self.id = found.topic_id;
        Ok(())
    }

    /// Sends a request to a partition's leader, and retries across a failover.
    pub fn ask<T>(
        &mut self,
        partition: i32,
        mut ask: impl FnMut(&mut Admin) -> Result<T, OperatorError>,
    ) -> Result<T, OperatorError> {
        let mut is_again = false;
        patiently(|| {
            if std::mem::replace(&mut is_again, true) {
                self.open.clear();
                let mut known = self.access.clone();
                known.bootstrap_server.extend(self.brokers.clone());
                self.bootstrap = known.connect()?;
                self.look_up()?;
            }
            ask(self.leader(partition)?)
        })
    }

    fn leader(&mut self, partition: i32) -> Result<&mut Admin, OperatorError> {
        let Some(Some(address)) = self.addresses.get(&partition) else {
            let why = format!("{}-{partition} has no leader; see `klog elect`", self.topic);
            return Err(OperatorError::Unavailable(why));
        };
        let dialer = &self.bootstrap.dialer;
        let failure = |error| unanswered(address, dialer, &error, "see `klog describe brokers`");
        Ok(match self.open.entry(address.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Admin::greet(address, dialer).map_err(failure)?),
        })
    }
}

/// Converts an error code to a result. A retriable error becomes `OperatorError::Unavailable`.
pub(super) fn check(
    (action, topic): (&str, &str),
    error: ErrorCode,
    said: Option<&str>,
) -> Result<(), OperatorError> {
    use ErrorCode as E;
    let passing = [
        E::CoordinatorLoadInProgress,
        E::KafkaStorageError,
        E::LeaderNotAvailable,
        E::NotEnoughReplicas,
        E::NotEnoughReplicasAfterAppend,
        E::NotLeaderOrFollower,
        E::OffsetNotAvailable,
        E::UnknownTopicId,
        E::UnknownTopicOrPartition,
    ];
    topic::check(action, topic, error, said).map_err(|it| {
        if passing.contains(&error) { OperatorError::Unavailable(it.to_string()) } else { it }
    })
}

fn patiently<T>(mut attempt: impl FnMut() -> Result<T, OperatorError>) -> Result<T, OperatorError> {
    let deadline = Instant::now() + Duration::from_millis(TIMEOUT_MS as u64);
    loop {
        match attempt() {
            Err(OperatorError::Unavailable(_)) if Instant::now() < deadline => pause(),
            done => return done,
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a real cluster takes real time")]
pub(super) fn pause() {
    std::thread::sleep(Duration::from_millis(100));
}
