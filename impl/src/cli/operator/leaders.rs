//! The leaders of a topic's partitions, for the commands that read and write records.
//!
//! A request that fails with `OperatorError::Unavailable` is retried, and one that fails with
//! `Refused` is not.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{Duration, Instant};

use super::{Access, Admin, OperatorError, TIMEOUT_MS, incomplete, shown, topic, unanswered};
use crate::server::settings::Endpoint;
use crate::types::ErrorCode;
use crate::wire::{self, TopicId};

/// What a command does with a topic's records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    Read,
    Write,
}

/// Finds the leaders of one topic's partitions, and keeps connections to them.
pub(super) struct Leaders<'a> {
    access: &'a Access,
    pub topic: &'a str,
    pub id: TopicId,
    /// Whether the command produces records. If so, it lets the broker auto-create the topic.
    writes: bool,
    bootstrap: Admin,
    /// The address of each partition's leader, if it has one.
    addresses: BTreeMap<i32, Option<String>>,
    /// The addresses of all brokers, in case the bootstrap servers stop responding.
    brokers: Vec<String>,
    /// The open connections, by address.
    connections: BTreeMap<String, Admin>,
}

impl<'a> Leaders<'a> {
    pub fn of(access: &'a Access, topic: &'a str, usage: Use) -> Result<Self, OperatorError> {
        let mut leaders = Self {
            access,
            topic,
            id: TopicId::default(),
            writes: usage == Use::Write,
            bootstrap: access.connect()?,
            addresses: BTreeMap::new(),
            brokers: Vec::new(),
            connections: BTreeMap::new(),
        };
        with_retries(|| leaders.look_up())?;
        Ok(leaders)
    }

    /// Returns the partition `only`, or all partitions if it is `None`.
    pub fn partitions(&self, only: Option<i32>) -> Result<Vec<i32>, OperatorError> {
        let mut partitions: Vec<_> = self.addresses.keys().copied().collect();
        partitions.retain(|partition| only.is_none_or(|only| only == *partition));
        if partitions.is_empty() {
            let topic = self.topic;
            let last = self.addresses.len().saturating_sub(1);
            let why = format!("topic {topic} has the partitions 0 to {last}; name one of them");
            return Err(OperatorError::Refused(why));
        }
        Ok(partitions)
    }

    /// Asks for the topic's metadata, and stores the addresses of the brokers and of the leaders.
    fn look_up(&mut self) -> Result<(), OperatorError> {
        let name = Some(self.topic);
        let response: wire::MetadataResponse<'_> = self.bootstrap.call(&wire::MetadataRequest {
            topics: Some(vec![wire::MetadataTopic { topic_id: TopicId::default(), name }]),
            allow_auto_topic_creation: self.writes,
            include_cluster_authorized_operations: false,
            include_topic_authorized_operations: false,
        })?;

        let found = response.topics.first().ok_or_else(incomplete)?;
        // For a reader, an unknown topic is a final error. Kafka also returns this error for a
        // topic that it is still creating, so writers retry. That is the difference between the two
        // checks: `topic::check` makes it `Refused`, and this file's `check` makes it
        // `Unavailable`.
        if !self.writes && found.error == ErrorCode::UnknownTopicOrPartition {
            topic::check("read", self.topic, found.error, None)?;
        }
        check("find", self.topic, found.error, None)?;

        let address_of = |id| {
            let broker = response.brokers.iter().find(|broker| Some(broker.broker_id) == id)?;
            Some(Endpoint { host: shown(broker.host), port: broker.port as u16 }.to_string())
        };
        self.addresses = found
            .partitions
            .iter()
            .map(|listed| (listed.partition, address_of(listed.leader_id)))
            .collect();
        self.brokers = response
            .brokers
            .iter()
            .filter_map(|broker| address_of(Some(broker.broker_id)))
            .collect();
        self.id = found.topic_id;
        Ok(())
    }

    /// Sends a request to a partition's leader, and retries across a failover.
    pub fn ask<T>(
        &mut self,
        partition: i32,
        mut ask: impl FnMut(&mut Admin) -> Result<T, OperatorError>,
    ) -> Result<T, OperatorError> {
        let mut is_retry = false;
        with_retries(|| {
            if is_retry {
                self.reconnect()?;
            }
            is_retry = true;
            ask(self.leader(partition)?)
        })
    }

    /// Closes all connections, and asks any known broker for the current leaders.
    fn reconnect(&mut self) -> Result<(), OperatorError> {
        self.connections.clear();
        let mut access = self.access.clone();
        access.bootstrap_server.extend(self.brokers.clone());
        self.bootstrap = access.connect()?;
        self.look_up()
    }

    fn leader(&mut self, partition: i32) -> Result<&mut Admin, OperatorError> {
        let Some(Some(address)) = self.addresses.get(&partition) else {
            let why = format!("{}-{partition} has no leader; see `klog elect`", self.topic);
            return Err(OperatorError::Unavailable(why));
        };

        let dialer = &self.bootstrap.dialer;
        let failure = |error| unanswered(address, dialer, &error, "see `klog describe brokers`");
        Ok(match self.connections.entry(address.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Admin::greet(address, dialer).map_err(failure)?),
        })
    }
}

/// Converts an error code to a result. A retriable error becomes `OperatorError::Unavailable`.
pub(super) fn check(
    action: &str,
    topic: &str,
    error: ErrorCode,
    message: Option<&str>,
) -> Result<(), OperatorError> {
    use ErrorCode as E;
    let retriable = [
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
    match topic::check(action, topic, error, message) {
        Err(failure) if retriable.contains(&error) => {
            Err(OperatorError::Unavailable(failure.to_string()))
        }
        other => other,
    }
}

/// Repeats an attempt while the cluster is unavailable, for up to [`TIMEOUT_MS`].
#[expect(clippy::disallowed_methods, reason = "a real cluster takes real time")]
fn with_retries<T>(
    mut attempt: impl FnMut() -> Result<T, OperatorError>,
) -> Result<T, OperatorError> {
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
