//! Reads a connection's requests, and handles each here or dispatches it to the shards.
//!
//! Produce requests are pipelined. Other requests are handled one at a time, so a connection holds
//! at most one large response.
//!
//! Request frames may use half of `queued.max.request.bytes`, and the other half stays available
//! for decompression. Each frame reserves all its memory at once. These two rules keep requests
//! from deadlocking while they wait for memory.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use super::frames::{Charge, FRAME_TIME, Frame, Reader, invalid, lock};
use super::metadata::{MAX_PARTITIONS, Metadata};
use super::requester::Requester;
use super::responses::{Arrival, Pending, Responses};
use super::settings::Listener;
use super::shared::{Mail, Shared};
use super::steps::exchange::Asked;
use super::steps::parts::Ticket;
use super::steps::requests::{Catalog, Door, Named, Route, Split};
use super::{admin, groups, login, salvage};
use crate::security::{ClientAuth, fingerprint};
use crate::storage::log::batch::{BatchHeader, MAX_UNPACKED_BYTES};
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{ApiId, Header, RequestBody};

/// The largest request other than a produce.
const MAX_PLAIN_BYTES: usize = 1 << 20;

/// The bytes of each frame that are exempt from `queued.max.request.bytes`, so that a small request
/// never waits.
const FREE_BYTES: usize = 64 << 10;

/// Each request may use this much memory for decompression before it counts toward
/// `queued.max.request.bytes`.
const FREE_ROOM: usize = 256 << 10;

/// Frames above this size must leave some memory free for smaller frames.
const ORDINARY_BYTES: usize = 2 << 20;

/// The limit on the total length of a request's topic names. The response repeats them, and must
/// fit in a frame.
const MAX_NAME_BYTES: usize = 4 << 20;

pub struct Connection<'a> {
    pub shared: &'a Shared,
    pub number: u64,
    pub responses: &'a Arc<Responses>,
    /// The request memory in use by all connections.
    pub queued_bytes: &'a Arc<AtomicUsize>,
    pub listener: &'a Listener,
    /// The client's IP address.
    pub host: &'a str,
    pub user: Option<String>,
    /// Set while the connection uses a slot reserved for brokers, and has not identified itself as
    /// a broker.
    pub is_on_trial: &'a AtomicBool,
}

/// The partitions of the cluster, each with its shard on this broker.
struct Cluster<'a>(&'a Shared, Arc<Metadata>);

impl Catalog for Cluster<'_> {
    fn find(&self, topic: Named<'_>, index: i32) -> Result<Route<'_>, ErrorCode> {
        let Self(shared, metadata) = self;
        let found = match topic {
            Named::Name(name) => metadata.topic_named(name),
            Named::Id(id) => Some(metadata.topic(id).ok_or(ErrorCode::UnknownTopicId)?),
        };
        let found = found.filter(|topic| topic.partition(index).is_some());
        let topic = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(Route {
            shard: shared.shard_of(topic, index),
            id: (topic.id, index),
            config: &topic.config,
            intake: metadata.intake(topic.id),
        })
    }

    fn follows_first(&self, topic: &str, index: i32, batch: &BatchHeader) -> bool {
        let Self(shared, metadata) = self;
        let id = metadata.topic_named(topic).map(|topic| topic.id);
        lock(&shared.first_batches).precede(batch, (topic, id, index), shared.now_ms())
    }
}

/// The partition lookup for a client that impersonates a broker. Every lookup fails.
struct Forbidden;

impl Catalog for Forbidden {
    fn find(&self, _: Named<'_>, _: i32) -> Result<Route<'_>, ErrorCode> {
        Err(ErrorCode::ClusterAuthorizationFailed)
    }
}

impl Connection<'_> {
    /// Serves requests until the client disconnects or violates the protocol, then sends the
    /// pending responses.
    pub async fn serve(mut self) -> io::Result<()> {
        let served = self.take_requests().await;
        self.responses.release(true);
        self.responses.await_all().await;
        served
    }

    async fn take_requests(&mut self) -> io::Result<()> {
        let host = &self.shared.host;
        let mut reader = Reader::new(host, self.responses.socket.clone());
        if self.listener.protocol.has_sasl {
            self.user =
                Some(login::demand(self.shared, &mut reader, host.now() + FRAME_TIME).await?);
        }
        loop {
            let frame = Arc::new(self.read_frame(&mut reader).await?);
            // Any new request completes a follower's parked fetch. The follower relies on this when
            // it has new partitions to fetch.
            self.responses.release(false);
            let (takes_turn, at) = (!is_produce(&frame.bytes), host.now());
            if !self.responses.await_room(takes_turn).await {
                return Ok(());
            }
            self.handle(&frame, Arrival { name: "", at, takes_turn }).await?;
            self.responses.send();
        }
    }

    async fn read_frame(&self, reader: &mut Reader) -> io::Result<Frame> {
        let Shared { settings, host, .. } = self.shared;
        reader.await_bytes(host.now() + settings.max_idle).await?;
        let deadline = host.now() + FRAME_TIME;
        let (mut bytes, end) = reader.prefix(settings.max_request_bytes, deadline).await?;
        bytes.reserve_exact(end.min(FREE_BYTES) - 4);
        reader.read_until(&mut bytes, end.min(6), deadline).await?;
        if end > MAX_PLAIN_BYTES && !is_produce(&bytes) {
            return Err(invalid(format!(
                "a request of {end} bytes; only Produce may exceed 1 MiB"
            )));
        }
        reader.read_until(&mut bytes, end.min(FREE_BYTES), deadline).await?;
        let (rest, half, mut charges) =
            (end - bytes.len(), settings.max_queued_bytes / 2, Vec::new());
        if rest > 0 {
            let limit = if end > ORDINARY_BYTES { rest.max(half - half / 8) } else { half };
            charges.push(self.charge(rest, limit).await?);
            bytes.reserve_exact(rest);
        }
        let deadline = host.now() + FRAME_TIME;
        while bytes.len() < end {
            let upto = end.min(bytes.len() + ORDINARY_BYTES);
            reader.read_until(&mut bytes, upto, deadline).await?;
        }
        Ok(Frame { bytes, charges: charges.into() })
    }

    /// Reserves `bytes` of request memory, waiting until the total fits within `limit`.
    async fn charge(&self, bytes: usize, limit: usize) -> io::Result<Charge> {
        let (host, deadline) = (&self.shared.host, self.shared.host.now() + FRAME_TIME);
        while host.now() <= deadline {
            if let Some(charge) = Charge::take(self.queued_bytes, bytes, limit) {
                return Ok(charge);
            }
            host.sleep(Duration::from_millis(10)).await;
        }
        Err(invalid("queued.max.request.bytes is exhausted; raise it"))
    }

    async fn handle(&self, frame: &Arc<Frame>, arrival: Arrival) -> io::Result<()> {
        let ready = |name, response| {
            self.responses.push(Arrival { name, ..arrival }, Pending::Ready(response));
            Ok(())
        };
        if let Some(wanted) = salvage::decode(&frame.bytes).transpose()? {
            if !self.may_be(wanted.asker) {
                return Err(invalid("a request for a repair, which only a broker may send"));
            }
            return ready("Salvage", salvage::respond(self.shared, &wanted));
        }
        let decoded = RequestBody::decode(&frame.bytes);
        if self.is_on_trial.load(Ordering::Relaxed) {
            let sender = decoded.as_ref().ok().and_then(|(_, request)| sender(request));
            sender.filter(|it| self.may_be(*it)).ok_or(ErrorKind::ConnectionRefused)?;
            self.is_on_trial.store(false, Ordering::Relaxed);
        }
        let (header, request) = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                let response = admin::unsupported(&frame.bytes, error).ok_or(invalid(error))?;
                return ready(ApiId::ApiVersions.name(), response);
            }
        };
        if size(&request) > MAX_PARTITIONS {
            return Err(invalid(format!("a request about more than {MAX_PARTITIONS} partitions")));
        }
        let Header { version, correlation_id: id, .. } = header;
        if let Some(split) = self.split(Asked { version, id }, &request, frame).await? {
            return self.hand_on(split, frame, Arrival { name: header.api.name(), ..arrival });
        }
        let from = Requester { shared: self.shared, version, id, listener: &self.listener.name };
        let client = [header.client_id.unwrap_or_default(), self.host];
        let mut response = Box::pin(groups::respond(from, &request, client)).await;
        if response.is_none() {
            response = Box::pin(admin::respond(from, &request)).await;
        }
        let unserved = || invalid(format!("unsupported or oversized {:?} request", header.api));
        ready(header.api.name(), response.ok_or_else(unserved)?)
    }

    /// Whether the peer's listener and credentials match those of `broker`. Before metadata version
    /// 2, brokers do not announce their credentials, so only the listener is checked.
    fn may_be(&self, broker: BrokerId) -> bool {
        let (settings, metadata) = (&self.shared.settings, self.shared.metadata());
        let Some(profile) = metadata.profile(broker) else {
            return self.listener.name == settings.listeners[0].name;
        };
        let certificate = || self.responses.socket.certificate().map(|it| fingerprint(&it));
        let has_none = settings.security_of(self.listener).1 == ClientAuth::None;
        self.listener.name == profile.listener
            && (self.user.is_none() || self.user == profile.user)
            && (has_none || certificate() == profile.certificate)
    }

    /// Splits a request into work for the shards. A batch's decompressed size is not known in
    /// advance, so this retries with more and more memory.
    async fn split(
        &self,
        asked: Asked,
        request: &RequestBody<'_>,
        frame: &Frame,
    ) -> io::Result<Option<Split>> {
        let limit = self.shared.settings.max_queued_bytes;
        let (most, mut room, mut charge) = (MAX_UNPACKED_BYTES.min(limit / 2), FREE_ROOM, None);
        loop {
            let split = self.split_within(room, asked, request, &frame.bytes);
            if room >= most || split.as_ref().is_none_or(|it| !it.0.lacks_room()) {
                lock(&frame.charges).extend(charge);
                return Ok(split);
            }
            drop((split, charge));
            room = most.min(room * 8);
            charge = Some(self.charge(room, limit).await?);
        }
    }

    fn split_within(
        &self,
        room: usize,
        asked: Asked,
        request: &RequestBody<'_>,
        frame: &[u8],
    ) -> Option<Split> {
        // No request waits longer than `connections.max.idle.ms`.
        let (shared, max_ms) = (self.shared, self.shared.settings.max_idle.as_millis() as i32);
        let cluster = Cluster(shared, shared.metadata());
        // Do not treat ListOffsets as a broker's request, because some clients leave its replica id
        // at 0.
        let is_fetch = !matches!(request, RequestBody::ListOffsets(_));
        let broker = sender(request).filter(|it| is_fetch && it.0 >= 0);
        let door = Door {
            catalog: if broker.is_none_or(|it| self.may_be(it)) { &cluster } else { &Forbidden },
            wall_ms: Some(shared.wall_ms()),
            max_timeout_ms: max_ms,
            max_wait_ms: max_ms,
            max_bytes: shared.settings.response_max_bytes,
            room,
        };
        door.split(asked, request, frame)
    }

    fn hand_on(&self, split: Split, frame: &Arc<Frame>, arrival: Arrival) -> io::Result<()> {
        let (exchange, work) = split;
        if exchange.shape.iter().map(|topic| topic.0.len()).sum::<usize>() > MAX_NAME_BYTES {
            return Err(invalid(format!("topic names of more than {MAX_NAME_BYTES} bytes")));
        }
        let name = match exchange.is_followers() {
            Some(true) => "FetchFollower",
            Some(false) => "FetchConsumer",
            None => arrival.name,
        };
        let request = self.responses.push(Arrival { name, ..arrival }, Pending::Open(exchange));
        let ticket = Ticket { connection: self.number, request };
        let now_ms = self.shared.now_ms();
        for (shard, work) in work {
            if !self.shared.send(shard, Mail::Work(ticket, work, frame.clone(), now_ms)) {
                self.responses.close();
                return Err(ErrorKind::BrokenPipe.into());
            }
        }
        Ok(())
    }
}

/// Returns the replica id in a request. The id is not authenticated.
fn sender(request: &RequestBody<'_>) -> Option<BrokerId> {
    match request {
        RequestBody::Fetch(it) => it.replica_state.replica_id,
        RequestBody::FetchByName(it) => it.replica_id,
        RequestBody::ListOffsets(it) => it.replica_id,
        _ => None,
    }
}

/// Counts the partitions or topics in a request.
fn size(request: &RequestBody<'_>) -> usize {
    match request {
        RequestBody::Produce(it) => it.topics.len().max(request.partitions()),
        RequestBody::OffsetFetch(it) => {
            let topics = it.groups.iter().map(|group| &group.topics).chain([&it.topics]);
            topics.flatten().flatten().map(|topic| topic.partitions.len()).sum()
        }
        _ => request.partitions(),
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.get(4..6) == Some(&ApiId::Produce.key().to_be_bytes())
}
