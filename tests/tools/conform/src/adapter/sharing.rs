//! Shares state and work between the many clusters that a search of the implementation creates.
//!
//! The search clones a cluster for every transition, but a step changes only one or two nodes. So
//! nodes are copy-on-write, equal nodes are stored once, and transitions can be memoized.
//!
//! The real replica exposes its fields as `Whole` and `Parts`. They are destructured here without
//! `..`, so that a new field cannot escape the fingerprint.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use dashmap::{DashMap, Entry};
use klog::node::{ControllerNode, Node};
use klog::replica::isr::{IsrState, Progress};
use klog::replica::leader::DelayedProduce;
use klog::replica::log_state::LogState;
use klog::replica::{Leader, Parts, Registration, Role, Whole};
use klog::storage::disk::MemDisk;
use klog_trace::ControllerView;
use klog_trace::message::Kind;
use xxhash_rust::xxh3::xxh3_64;

use super::broker::{Broker, BrokerCache, Process};
use super::network::{Outbound, SharedMessage, WireMessage};
use super::{AdapterError, Cluster, Storage};

/// A copy-on-write value. `C` caches what is derived from it: clones share the cache, and mutable
/// access clears it.
pub(super) struct Shared<T, C = OnceLock<u64>>(Arc<Inner<T, C>>);

struct Inner<T, C> {
    value: T,
    cache: C,
}

impl<T, C: Default> Shared<T, C> {
    pub fn new(value: T) -> Self {
        Self(Arc::new(Inner { value, cache: C::default() }))
    }

    pub fn cache(&self) -> &C {
        &self.0.cache
    }
}

impl<T, C> Clone for Shared<T, C> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T, C> Deref for Shared<T, C> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: Clone, C: Default> DerefMut for Shared<T, C> {
    fn deref_mut(&mut self) -> &mut T {
        if Arc::get_mut(&mut self.0).is_none() {
            *self = Self::new(self.0.value.clone());
        }
        let inner = Arc::get_mut(&mut self.0).expect("not shared after the copy");
        inner.cache = C::default();
        &mut inner.value
    }
}

#[derive(Default)]
pub(super) struct ControllerCache {
    /// The fingerprint of the controller's complete state.
    pub whole: OnceLock<u64>,
    /// The controller's view, cached only while there is no old controller.
    pub view: OnceLock<ControllerView>,
}

/// The distinct nodes and messages of the stored clusters, keyed by a fingerprint of all their
/// bytes. Sharing them saves memory, because the same ones occur in many clusters.
#[derive(Default)]
pub struct Pool {
    brokers: BTreeMap<u64, Shared<Broker<MemDisk>, BrokerCache>>,
    controllers: BTreeMap<u64, Shared<ControllerNode, ControllerCache>>,
    messages: BTreeMap<u64, SharedMessage>,
}

/// Replaces `value` with the pool's entry for `key`. If there is none, adds `value` to the pool.
fn intern<T: Clone>(pool: &mut BTreeMap<u64, T>, key: u64, value: &mut T) {
    *value = pool.entry(key).or_insert_with(|| value.clone()).clone();
}

impl Shared<ControllerNode, ControllerCache> {
    fn fingerprint(&self) -> u64 {
        *self.cache().whole.get_or_init(|| fingerprint::<ControllerNode>(self))
    }
}

impl SharedMessage {
    fn fingerprint(&self) -> u64 {
        *self.cache().get_or_init(|| fingerprint(&WithoutCorrelationId(self)))
    }
}

/// How much of a cluster's state a fingerprint covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FingerprintScope {
    /// Every byte of the replicas, logs, disks and frames in flight. Correlation ids are left out,
    /// because they only count up and are only compared for equality. What a node keeps beside its
    /// replica, such as a backoff, is left out too.
    Whole,
    /// Like `Whole`, but also leaves out the state that no rule depends on:
    ///
    /// - The flushed offset (rule D2).
    /// - Timestamps, except whether a follower fetched recently.
    /// - A follower's copy of the broker registrations and the replica list.
    /// - The content of outstanding requests, except the epochs of a proposal (rule S3).
    /// - The fields of an error response that a trace does not record.
    Core,
}

impl Cluster<MemDisk> {
    /// Shares equal nodes and messages with the pool's other clusters, without changing any state.
    pub fn intern(&mut self, pool: &mut Pool) {
        for broker in &mut self.brokers {
            let state = *broker.cache().state.get_or_init(|| fingerprint::<Broker<_>>(broker));
            intern(&mut pool.brokers, state, broker);
        }
        intern(&mut pool.controllers, self.controller.fingerprint(), &mut self.controller);
        for message in self.network.messages_mut() {
            intern(&mut pool.messages, fingerprint(&(message.fingerprint(), message.id)), message);
        }
    }

    /// A hash of the state within `scope`.
    pub fn fingerprint(&self, scope: FingerprintScope) -> u64 {
        fingerprint_with(|bytes| {
            for broker in &self.brokers {
                let compute =
                    |broker: &_| fingerprint_with(|bytes| self.hash_broker(broker, scope, bytes));
                let fingerprint = match scope {
                    FingerprintScope::Whole => {
                        *broker.cache().whole.get_or_init(|| compute(broker))
                    }
                    // Which timestamps are recent depends on the time, and so does this value.
                    FingerprintScope::Core => {
                        let now_ms = self.time.exact_ms();
                        let &(cached_at, cached) =
                            broker.cache().core.get_or_init(|| (now_ms, compute(broker)));
                        if cached_at == now_ms { cached } else { compute(broker) }
                    }
                };
                fingerprint.hash(bytes);
            }

            let controllers = [Some(&self.controller), self.old_controller.as_ref()];
            controllers.map(|node| node.map(Shared::<ControllerNode, _>::fingerprint)).hash(bytes);

            // Correlation ids only count up, and would make equal states differ. `Whole` still
            // tells which outstanding request a message belongs to. `Core` takes an error response
            // in the trace format, which leaves out the fields that its receiver ignores.
            for message in self.network.messages() {
                match scope {
                    FingerprintScope::Whole => {
                        message.fingerprint().hash(bytes);
                        self.request_rank(message).hash(bytes);
                    }
                    FingerprintScope::Core if message.envelope.message.is_error() => {
                        message.envelope.hash(bytes);
                    }
                    FingerprintScope::Core => WithoutCorrelationId(message).hash(bytes),
                }
            }
        })
    }

    fn hash_broker(
        &self,
        broker: &Broker<MemDisk>,
        scope: FingerprintScope,
        hasher: &mut impl Hasher,
    ) {
        // Skip the applied image: the replica's state holds every part of it that matters.
        // The two flags are the same in all clones of a cluster.
        let Broker {
            process,
            unread,
            applied: _,
            flush,
            flushed,
            checkpoint,
            lowers_checkpoint: _,
            closes_late: _,
            snapshot,
            late_report,
        } = broker;
        match process {
            Some(Process::Up(running)) => {
                self.hash_node(running, scope, hasher);
                (scope == FingerprintScope::Whole).then_some(&running.disk).hash(hasher);
            }
            Some(Process::Down(disk, view)) => {
                view.hash(hasher);
                (scope == FingerprintScope::Whole).then_some(disk).hash(hasher);
            }
            None => {}
        }
        (unread, flush, flushed, broker.snapshot_view(), late_report).hash(hasher);
        (scope == FingerprintScope::Whole).then_some((checkpoint, snapshot)).hash(hasher);
    }

    fn hash_node(&self, node: &Node, scope: FingerprintScope, hasher: &mut impl Hasher) {
        // What the metadata has told the replica, and what the replica objects to. `Whole` here is
        // the replica's list of all its fields, and has nothing to do with the scope of that name.
        let Whole { parts, is_relied_on, doubts_log_start, checks, objection } =
            node.replica().whole();
        (is_relied_on, doubts_log_start, checks, objection).hash(hasher);

        let Parts { id, config, log, registration, brokers, role, in_flight } = parts;
        let proposed_at = in_flight.map(|request| (request.leader_epoch, request.partition_epoch));
        // Leave out the replica list, which is redundant. The role shows whether this broker is a
        // replica, and a leader's list of followers names the other replicas.
        let known = registration.map(|known| Registration { replicas: Vec::new(), ..*known });
        (id, config, known, proposed_at, node.failure()).hash(hasher);

        // The log's offsets, and with `Whole` its bytes and the outstanding requests.
        let LogState { start, leo, hw, epochs, flushed } = log;
        (start, leo, hw, epochs).hash(hasher);
        if scope == FingerprintScope::Whole {
            (flushed, node.log(), registration, brokers, in_flight).hash(hasher);
            node.sent().for_each(|(_, sent)| sent.hash(hasher));
        }

        // Only a leader has further state: its ISR, its followers and its delayed produces.
        std::mem::discriminant(role).hash(hasher);
        let Role::Leader(Leader { epoch_start, isr, waiting }) = role else { return };
        let IsrState { leader, membership, followers } = isr;
        (epoch_start, leader, membership, brokers).hash(hasher);

        // A rule asks of a timestamp only whether it is within `replica.lag.time.max.ms`. With the
        // slow clock there is no exact time, and none is.
        let is_recent = |time_ms: &Option<i64>| {
            let lag_window = self.time.exact_ms().map(|now_ms| now_ms - config.lag_max_ms..=now_ms);
            lag_window.is_some_and(|lag_window| {
                time_ms.is_some_and(|time_ms| lag_window.contains(&time_ms))
            })
        };
        for (id, progress) in followers {
            let Progress {
                leo,
                leader_leo_at_fetch,
                last_fetch_ms,
                last_caught_up_ms,
                broker_epoch,
            } = progress;
            (id, leo, broker_epoch).hash(hasher);
            match scope {
                FingerprintScope::Whole => {
                    (leader_leo_at_fetch, last_fetch_ms, last_caught_up_ms).hash(hasher);
                }
                FingerprintScope::Core => {
                    let previous = leader_leo_at_fetch.filter(|_| is_recent(last_fetch_ms));
                    (previous, is_recent(last_caught_up_ms)).hash(hasher);
                }
            }
        }

        for (request, produce) in waiting {
            let DelayedProduce { base, required, epoch, deadline_ms } = produce;
            let client = node.requester(*request).map(|(peer, _)| peer);
            (base, required, epoch, client).hash(hasher);
            (scope == FingerprintScope::Whole).then_some(deadline_ms).hash(hasher);
        }
    }

    /// Returns the position of a message's request among the requester's outstanding requests.
    /// Fingerprints use it in place of the correlation id.
    fn request_rank(&self, message: &WireMessage) -> Option<usize> {
        match &self.brokers[usize::from(message.requester()) - 1].process {
            Some(Process::Up(node)) => node.sent().position(|(sent, _)| sent == message.id),
            _ => None,
        }
    }
}

/// The byte offset of the correlation id in a request frame and in a response frame.
const REQUEST_ID: usize = 8;
const RESPONSE_ID: usize = 4;

struct WithoutCorrelationId<'a>(&'a WireMessage);

impl Hash for WithoutCorrelationId<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let WireMessage { envelope, id: _, frame } = self.0;
        let id_offset =
            if Kind::of(&envelope.message).is_request() { REQUEST_ID } else { RESPONSE_ID };
        let (head, tail) = frame.split_at(id_offset);
        (envelope, head, &tail[size_of::<i32>()..]).hash(hasher);
    }
}

/// Hashes a value, with the same result in every run.
pub fn fingerprint<T: Hash>(value: &T) -> u64 {
    fingerprint_with(|bytes| value.hash(bytes))
}

fn fingerprint_with(hash: impl FnOnce(&mut BufferedHasher)) -> u64 {
    let mut bytes = BufferedHasher(Vec::with_capacity(1 << 10));
    hash(&mut bytes);
    bytes.finish()
}

/// Collects its input and hashes it once, which is faster for many small values.
#[derive(Default)]
struct BufferedHasher(Vec<u8>);

impl Hasher for BufferedHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        xxh3_64(&self.0)
    }
}

/// The fingerprints of a broker's state and of its input.
type Key = (u64, u64);

struct Transition<D: Storage> {
    after: Shared<Broker<D>, BrokerCache>,
    sent: Vec<Outbound>,
}

/// A cache of broker transitions, shared by all clusters of a walk.
///
/// Many paths bring the same input to a broker in the same state, whatever the other nodes did in
/// between. The key covers every byte of that state, including correlation ids, so a cached result
/// is what the broker would do.
pub struct Memo<D: Storage> {
    transitions: DashMap<Key, Transition<D>>,
    /// Fingerprints a broker's complete state.
    state: fn(&Broker<D>) -> u64,
}

impl Default for Memo<MemDisk> {
    fn default() -> Self {
        Self { transitions: DashMap::new(), state: |broker| fingerprint(broker) }
    }
}

impl<D: Storage> Memo<D> {
    /// How often a broker was executed: the number of cache misses.
    pub fn executions(&self) -> u64 {
        self.transitions.len() as u64
    }

    /// Moves the broker to its next state and returns its output. Calls `run` only on a cache miss.
    /// Errors are not cached.
    pub(super) fn run(
        &self,
        broker: &mut Shared<Broker<D>, BrokerCache>,
        input: &impl Hash,
        run: impl FnOnce(&mut Broker<D>) -> Result<Vec<Outbound>, AdapterError>,
    ) -> Result<Vec<Outbound>, AdapterError> {
        let state = *broker.cache().state.get_or_init(|| (self.state)(broker));
        // The entry stays locked, so each transition runs once for any number of threads.
        match self.transitions.entry((state, fingerprint(input))) {
            Entry::Occupied(known) => {
                let Transition { after, sent } = known.get();
                *broker = after.clone();
                Ok(sent.clone())
            }
            Entry::Vacant(new) => {
                let sent = run(broker)?;
                new.insert(Transition { after: broker.clone(), sent: sent.clone() });
                Ok(sent)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_copies_the_value_and_clears_its_cache() {
        let one: Shared<_> = Shared::new(vec![1]);
        let cached = |of: &Shared<Vec<u64>>| *of.cache().get_or_init(|| of.len() as u64);
        assert_eq!(cached(&one), 1);
        let mut other = one.clone();
        assert_eq!(other.cache().get(), Some(&1), "clones share the cache");
        other.push(2);
        assert_eq!((one.len(), cached(&one), cached(&other)), (1, 1, 2));
    }
}
