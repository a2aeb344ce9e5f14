//! One replica of one partition: the pure protocol core.
//!
//! [`Replica::handle`] takes one [`ReplicaInput`] and returns the work to do as a list of
//! [`ReplicaEffect`]s. It reads no clock or file, holds no record bytes, and never fails: every
//! input gets a response or is ignored. This file has the state, the dispatch and the invariants.
//! Read on in this order:
//!
//! | file | job |
//! |---|---|
//! | `metadata.rs` | a metadata update makes the replica leader or follower |
//! | [`leader`] | produce, **serving a fetch** (`on_fetch`), AlterPartition, high watermark |
//! | [`follower`] | sending a fetch, then truncating or appending |
//! | [`isr`] | **who joins the ISR** (`expand_isr`), who leaves, follower progress |
//! | `objection.rs` | a replica refuses to give up committed records |
//! | [`log_state`] | offsets and the leader epoch cache |
//! | [`io`] | the input and effect types |

pub mod follower;
pub mod io;
pub mod isr;
pub mod leader;
pub mod log_state;
mod metadata;
mod objection;

pub use leader::Leader;
pub use metadata::Registration;
pub use objection::Grounds;

use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};
use io::{BrokerImage, Checks, LogShape, ReplicaEffect, ReplicaInput, RequestId};
use isr::Membership;
use leader::{FetchPass, Produce};
use log_state::{LogState, MAX_OFFSET};
use std::collections::BTreeMap;
use std::ops::RangeBounds;

/// Settings that are fixed for one incarnation of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The broker epoch of this incarnation. Metadata that gives the broker another epoch is
    /// ignored.
    pub broker_epoch: BrokerEpoch,
    /// `replica.lag.time.max.ms`: how long a follower may lag and stay in the ISR (rule C1).
    pub lag_max_ms: i64,
    /// `replica.fetch.max.bytes`: the size limit in a follower's fetch.
    pub fetch_max_bytes: u32,
}

impl Config {
    /// Kafka's defaults: 30 s of lag, 1 MiB per fetch.
    pub fn new(broker_epoch: BrokerEpoch) -> Self {
        Self { broker_epoch, lag_max_ms: 30_000, fetch_max_bytes: 1 << 20 }
    }
}

/// A replica's current role, with the state that belongs to it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// No metadata has arrived yet, this broker is not in the assignment, or it is elected and may
    /// not lead (rules EP1, W3).
    Idle,
    /// Fetches from the leader, or waits until one is elected.
    Follower,
    /// Leads the partition in the current leader epoch.
    Leader(Leader),
    /// A write failed. The replica serves nothing until it is restored (rule D6).
    Failed,
}

/// The replica of one partition on one broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    id: BrokerId,
    config: Config,
    log: LogState,
    registration: Option<Registration>,
    brokers: BTreeMap<BrokerId, BrokerImage>,
    role: Role,
    /// The AlterPartition request awaiting a response, even if it has become obsolete (rule S3).
    in_flight: Option<io::AlterPartitionRequest>,
    is_relied_on: bool,
    doubts_log_start: bool,
    checks: Option<Checks>,
    objection: Option<(Epoch, Grounds)>,
}

/// Every field of a [`Replica`]. The replay destructures this, so a new field breaks its build.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the private fields are documented")]
pub struct Whole<'a> {
    pub parts: Parts<'a>,
    pub is_relied_on: bool,
    pub doubts_log_start: bool,
    pub checks: Option<Checks>,
    pub objection: Option<(Epoch, Grounds)>,
}

/// A borrowed view of a [`Replica`]. It lacks only [`Replica::is_relied_on`],
/// [`Replica::doubts_log_start`], [`Replica::checks`] and [`Replica::objection`].
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Parts<'a> {
    pub id: BrokerId,
    pub config: &'a Config,
    pub log: &'a LogState,
    pub registration: Option<&'a Registration>,
    pub brokers: &'a BTreeMap<BrokerId, BrokerImage>,
    pub role: &'a Role,
    /// The AlterPartition request awaiting a response (rule S3).
    pub in_flight: Option<&'a io::AlterPartitionRequest>,
}

impl Replica {
    /// Creates the replica after log recovery. It is idle until metadata arrives. `hw_checkpoint`
    /// is only a hint, and is clamped to the log (rule D1).
    ///
    /// # Panics
    /// If `shape` is inconsistent; log recovery never returns such a shape.
    pub fn restore(
        id: BrokerId,
        config: Config,
        shape: LogShape,
        hw_checkpoint: Option<Offset>,
    ) -> Self {
        let replica = Self {
            id,
            config,
            log: LogState::restore(shape, hw_checkpoint),
            registration: None,
            brokers: BTreeMap::new(),
            role: Role::Idle,
            in_flight: None,
            is_relied_on: false,
            doubts_log_start: false,
            checks: None,
            objection: None,
        };
        replica.assert_invariants();
        replica
    }

    /// Handles one input and appends the resulting effects, which must be executed in order.
    pub fn handle(&mut self, input: ReplicaInput, effects: &mut Vec<ReplicaEffect>) {
        let leo_before = self.log.leo;
        let epoch_before = self.log.epochs.latest();
        let added = match input {
            ReplicaInput::Produce { request, .. } | ReplicaInput::Retry { request, .. } => {
                Some(request)
            }
            _ => None,
        };
        self.dispatch(input, effects);
        self.assert_invariants();
        // The invariants of existing delayed produces need rechecking only if the log shrank or the
        // epoch changed.
        if self.log.leo < leo_before || self.log.epochs.latest() != epoch_before {
            self.assert_delayed(..);
        } else if let Some(request) = added {
            self.assert_delayed(request..=request);
        }
    }

    fn dispatch(&mut self, input: ReplicaInput, effects: &mut Vec<ReplicaEffect>) {
        match input {
            ReplicaInput::Metadata { now_ms, image, notice } => {
                self.on_metadata(now_ms, image, notice, effects);
            }
            ReplicaInput::Produce { now_ms, request, acks, records, timeout_ms } => {
                let produce = Produce { request, acks, records, timeout_ms };
                self.on_produce(now_ms, produce, effects);
            }
            ReplicaInput::Retry { now_ms, request, base, records, timeout_ms } => {
                let retry = Produce { request, acks: -1, records, timeout_ms };
                self.on_retry(now_ms, retry, base, effects);
            }
            ReplicaInput::Fetch { now_ms, request, fetch } => {
                self.on_fetch(request, fetch, FetchPass::Arrival(now_ms), effects);
            }
            ReplicaInput::Reread { request, fetch } => {
                self.on_fetch(request, fetch, FetchPass::Retry, effects);
            }
            ReplicaInput::FetchAnswer { now_ms: _, from, request, answer } => {
                self.on_fetch_response(from, &request, answer, effects);
            }
            ReplicaInput::FetchLost { from, request } => {
                self.on_fetch_lost(from, &request, effects);
            }
            ReplicaInput::EndOffset { request, current_epoch, epoch } => {
                self.on_end_offset(request, current_epoch, epoch, effects);
            }
            ReplicaInput::ListOffset { request, current_epoch, wanted } => {
                self.on_list_offset(request, current_epoch, wanted, effects);
            }
            ReplicaInput::AlterPartitionAnswer { now_ms, proposal, answer } => {
                self.on_alter_partition_response(now_ms, &proposal, answer);
            }
            ReplicaInput::CompleteProduces { now_ms: _ } => self.complete_produces(effects),
            ReplicaInput::CheckLag { now_ms } => self.on_check_lag(now_ms, effects),
            ReplicaInput::ResendProposal { now_ms: _ } => self.resend_proposal(effects),
            ReplicaInput::ExpireProduces { now_ms } => self.expire_produces(now_ms, effects),
            ReplicaInput::AdvanceLogStart { to } => self.log.advance_start(to, effects),
            ReplicaInput::Flushed { upto } => self.log.flushed(upto),
            ReplicaInput::AppendFailed => self.on_append_failed(effects),
        }
    }

    /// Takes the replica offline, because the log on disk does not match the state in memory
    /// (rule D6).
    fn on_append_failed(&mut self, effects: &mut Vec<ReplicaEffect>) {
        self.fail_produces(ErrorCode::KafkaStorageError, effects);
        self.role = Role::Failed;
        self.is_relied_on = false;
    }

    /// Flushes the log if a reassignment relies on it (rule J11). This follows every append, so the
    /// replica acknowledges nothing that a power loss could take from it.
    fn flush_if_relied_on(&mut self, effects: &mut Vec<ReplicaEffect>) {
        if self.is_relied_on {
            self.log.flush(effects);
        }
    }

    /// Borrows most fields at once.
    pub fn parts(&self) -> Parts<'_> {
        self.whole().parts
    }

    /// Borrows every field.
    pub fn whole(&self) -> Whole<'_> {
        let Self {
            id,
            ref config,
            ref log,
            ref registration,
            ref brokers,
            ref role,
            ref in_flight,
            is_relied_on,
            doubts_log_start,
            checks,
            objection,
        } = *self;
        let registration = registration.as_ref();
        let in_flight = in_flight.as_ref();
        let parts = Parts { id, config, log, registration, brokers, role, in_flight };
        Whole { parts, is_relied_on, doubts_log_start, checks, objection }
    }

    /// The broker that hosts this replica.
    pub fn id(&self) -> BrokerId {
        self.id
    }

    /// The settings that were passed to [`Self::restore`].
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Log start, LEO, high watermark and epochs.
    pub fn log(&self) -> &LogState {
        &self.log
    }

    /// Log end offset: the offset of the next record.
    pub fn leo(&self) -> Offset {
        self.log.leo
    }

    /// High watermark (exclusive).
    pub fn hw(&self) -> Offset {
        self.log.hw
    }

    /// The current role, which is [`Role::Idle`] until the first metadata update.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// The leader's state, `None` unless this replica leads.
    pub fn leader(&self) -> Option<&Leader> {
        let Role::Leader(leader) = &self.role else { return None };
        Some(leader)
    }

    /// The partition state that the replica acts on, or `None` before the first metadata update.
    pub fn registration(&self) -> Option<&Registration> {
        self.registration.as_ref()
    }

    /// The registered brokers as of the last metadata update.
    pub fn brokers(&self) -> &BTreeMap<BrokerId, BrokerImage> {
        &self.brokers
    }

    /// The AlterPartition request awaiting a response.
    pub fn in_flight(&self) -> Option<&io::AlterPartitionRequest> {
        self.in_flight.as_ref()
    }

    /// Whether a reassignment is about to drop another replica, so that this one keeps its whole
    /// log flushed (rule J11).
    pub fn is_relied_on(&self) -> bool {
        self.is_relied_on
    }

    /// Whether the log start may date from before an unclean election, and no record in common with
    /// the leader has confirmed it yet (rule T11).
    pub fn doubts_log_start(&self) -> bool {
        self.doubts_log_start
    }

    /// Panics if an invariant is violated. This runs after every step, even in release builds,
    /// because a replica in an invalid state must stop before it responds. A violation is always a
    /// bug in klog, whatever the input was.
    fn assert_invariants(&self) {
        assert_log(&self.log);
        match (&self.role, &self.registration) {
            (Role::Leader(leader), Some(partition)) => self.assert_leader(leader, partition),
            (Role::Follower, Some(partition)) => {
                assert!(partition.leader != Some(self.id), "a follower of itself");
                assert!(partition.replicas.contains(&self.id), "a follower outside the assignment");
                let newest = self.log.epochs.latest();
                assert!(newest <= Some(partition.leader_epoch), "records of a future epoch (Q4b)");
            }
            (Role::Leader(_) | Role::Follower, None) => panic!("a role without a registration"),
            (Role::Idle | Role::Failed, _) => {}
        }
    }

    fn assert_leader(&self, leader: &Leader, partition: &Registration) {
        let log = &self.log;
        let isr = &leader.isr;
        assert_eq!(partition.leader, Some(self.id), "not the registered leader");
        assert_eq!(log.epochs.latest(), Some(partition.leader_epoch), "no epoch entry (L3)");
        assert!(leader.epoch_start <= log.leo, "epoch begins above the LEO");

        let committed = isr.membership.committed();
        assert!(committed.contains(&self.id), "leader outside its ISR");
        let maximal = isr.membership.maximal();
        assert!(maximal.is_superset(committed), "maximal ISR too small (I1)");
        let is_assigned = maximal.iter().all(|member| partition.replicas.contains(member));
        assert!(is_assigned, "ISR outside the assignment");

        let others = partition.replicas.iter().filter(|id| **id != self.id);
        assert!(others.clone().all(|id| isr.followers.contains_key(id)), "untracked follower");
        assert_eq!(others.count(), isr.followers.len(), "follower outside the assignment");
        let leos = isr.followers.values().filter_map(|progress| progress.leo);
        assert!(leos.max() <= Some(log.leo), "a follower ahead of its leader (B52)");
        if let Membership::Pending { proposal, .. } = &isr.membership {
            assert_eq!(proposal.leader_epoch, partition.leader_epoch, "stale proposal");
            assert_eq!(proposal.partition_epoch, partition.partition_epoch, "stale proposal");
        }
    }

    fn assert_delayed(&self, requests: impl RangeBounds<RequestId>) {
        let Role::Leader(leader) = &self.role else { return };
        let epoch = self.log.epochs.latest();
        for (_, delayed) in leader.waiting.range(requests) {
            assert_eq!(Some(delayed.epoch), epoch, "produce of another epoch (B70)");
            assert!(delayed.base < delayed.required && delayed.required <= self.log.leo);
        }
    }
}

fn assert_log(log: &LogState) {
    let LogState { start, leo, hw, epochs, flushed } = log;
    assert!(start <= hw && hw <= leo, "not log start {start} <= HW {hw} <= LEO {leo}");
    assert!(flushed <= leo, "flushed {flushed} above LEO {leo}");
    assert!(leo.0 <= MAX_OFFSET, "LEO {leo} does not fit the wire");
    assert!(epochs.is_ordered(), "epoch cache out of order: {epochs:?}");
    let entries = epochs.entries();
    let is_in_log = entries.last().is_none_or(|(_, epoch_start)| epoch_start <= leo);
    assert!(is_in_log, "epoch above the LEO: {epochs:?}");
    // Every record has an epoch, so truncation never falls back to the high watermark (rule T1).
    let covered = entries.first().is_some_and(|(_, epoch_start)| epoch_start <= start);
    assert!(covered || start == leo, "records without an epoch from {start} on: {epochs:?}");
}

#[cfg(test)]
mod tests;
