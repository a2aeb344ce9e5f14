//! Reads a connection's requests, and handles each here or dispatches it to the shards.
//!
//! Produce requests are pipelined. Other requests are handled one at a time, so a connection holds
//! at most one large response.
//!
//! Request frames may use half of `queued.max.request.bytes`, and the other half stays available
//! for decompression. Each frame reserves all its memory at once. These two rules keep requests
//! from deadlocking while they wait for memory.
//!
//! A *charge* is a reservation of request memory.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use super::request_context::Requester;
use super::{admin, groups, login};
use crate::security::{ClientAuth, fingerprint};
use crate::server::metadata::{MAX_PARTITIONS, Metadata};
use crate::server::replication::worker::ProducersRequest;
use crate::server::replication::{handshake, salvage};
use crate::server::settings::Listener;
use crate::server::shared::frames::{Charge, FRAME_TIME, Frame, Reader, invalid, lock};
use crate::server::shared::responses::{Arrival, Fetchers, Pending, Responses};
use crate::server::shared::{Mail, Shared};
use crate::server::steps::exchange::Asked;
use crate::server::steps::parts::{Forerunner, Ticket};
use crate::server::steps::requests::{Catalog, Named, Route, Split, Splitter};
use crate::server::steps::sessions::{Cache, Parked, Sessions};
use crate::storage::log::batch::{BatchHeader, MAX_UNPACKED_BYTES};
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{ApiId, Header, ListOffsetsRequest, RequestBody};

/// The size of a frame's length prefix.
const PREFIX_BYTES: usize = 4;

/// The end of a request's API key, which follows the length prefix.
const API_KEY_END: usize = PREFIX_BYTES + 2;

/// The largest request other than a produce.
const MAX_PLAIN_BYTES: usize = 1 << 20;

/// The bytes of each frame that are exempt from `queued.max.request.bytes`, so that a small request
/// never waits.
const FREE_BYTES: usize = 64 << 10;

/// Each request may use this much memory for decompression before it counts toward
/// `queued.max.request.bytes`.
const FREE_DECOMPRESSION_BYTES: usize = 256 << 10;

/// Frames above this size must leave some memory free for smaller frames.
const ORDINARY_BYTES: usize = 2 << 20;

/// The limit on the total length of a request's topic names. The response repeats them, and must
/// fit in a frame.
const MAX_NAME_BYTES: usize = 4 << 20;

/// The requests that a broker serves even while it turns clients away.
const OPERATORS_QUESTIONS: [ApiId; 5] = [
    ApiId::ApiVersions,
    ApiId::DescribeCluster,
    ApiId::DescribeConfigs,
    ApiId::DescribeLogDirs,
    ApiId::DescribeTopicPartitions,
];

/// The state of the task that reads one connection's requests.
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
    /// The broker that the peer has proved to be.
    pub broker: Option<BrokerId>,
    /// Set while the connection uses a slot reserved for brokers, and has not identified itself as
    /// a broker.
    pub is_on_trial: &'a AtomicBool,
    /// The fetch sessions of all consumers.
    pub sessions: &'a Cache,
    pub parked: Parked,
}

/// The partitions of the cluster, each with its shard on this broker.
struct Cluster<'a> {
    shared: &'a Shared,
    metadata: Arc<Metadata>,
}

impl Catalog for Cluster<'_> {
    fn find(&self, topic: Named<'_>, index: i32) -> Result<Route<'_>, ErrorCode> {
        let Self { shared, metadata } = self;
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

    fn version(&self) -> u64 {
        self.metadata.latest_deletion()
    }

    fn forerunner(&self, topic: &str, index: i32, batch: &BatchHeader) -> Option<Forerunner> {
        let topic_id = self.metadata.topic_named(topic).map(|topic| topic.id);
        let mut first_batches = lock(&self.shared.first_batches);
        first_batches.forerunner(batch, topic, topic_id, index, self.shared.now_ms())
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
        self.responses.end_fetch_wait(Fetchers::All);
        self.responses.await_all().await;
        served
    }

    async fn take_requests(&mut self) -> io::Result<()> {
        let host = &self.shared.host;
        let mut reader = Reader::new(host, self.responses.socket.clone());
        if self.listener.protocol.has_sasl {
            let deadline = host.now() + FRAME_TIME;
            self.user = Some(login::demand(self.shared, &mut reader, deadline).await?);
        }

        loop {
            let frame = Arc::new(self.read_frame(&mut reader).await?);
            if self.is_turned_away(&frame.bytes) {
                self.responses.close();
                return Ok(());
            }

            // Any new request completes a follower's parked fetch. The follower relies on this when
            // it has new partitions to fetch.
            self.responses.end_fetch_wait(Fetchers::Followers);

            // Wait while too many responses are pending. An *exclusive* request also waits until
            // the previous exclusive one has had its response. The wait returns false if the
            // connection is closed.
            let is_exclusive = !is_produce(&frame.bytes);
            let at = host.now();
            if !self.responses.await_room(is_exclusive).await {
                return Ok(());
            }
            self.handle(&frame, Arrival { name: "", at, is_exclusive }).await?;
            self.responses.send();
        }
    }

    /// Whether the client must take this request to another broker. One that is stuck and fenced
    /// only tells an operator so. Its metadata may be stale, and could keep a client from finding
    /// the new leaders.
    fn is_turned_away(&self, frame: &[u8]) -> bool {
        self.shared.health.turns_clients_away.load(Ordering::Relaxed)
            && !OPERATORS_QUESTIONS.iter().any(|api| is_request_of(*api, frame))
    }

    /// Reads a request. One of more than [`FREE_BYTES`] first waits until there is memory for it.
    async fn read_frame(&self, reader: &mut Reader) -> io::Result<Frame> {
        let Shared { settings, host, .. } = self.shared;
        reader.await_bytes(host.now() + settings.max_idle).await?;

        // The size limit depends on the API key, so read only that far at first.
        let deadline = host.now() + FRAME_TIME;
        let (mut bytes, end) = reader.prefix(settings.max_request_bytes, deadline).await?;
        bytes.reserve_exact(end.min(FREE_BYTES) - PREFIX_BYTES);
        reader.read_until(&mut bytes, end.min(API_KEY_END), deadline).await?;
        if end > MAX_PLAIN_BYTES && !is_produce(&bytes) {
            let why = format!("a request of {end} bytes; only Produce may exceed 1 MiB");
            return Err(invalid(why));
        }
        reader.read_until(&mut bytes, end.min(FREE_BYTES), deadline).await?;

        let unread_bytes = end - bytes.len();
        let mut charges = Vec::new();
        if unread_bytes > 0 {
            // Frames may use half of the memory. A large frame must leave an eighth of that half
            // free, so that ordinary frames still get through. A frame that is too large for that
            // waits until it is the only one.
            let half = settings.max_queued_bytes / 2;
            let limit = if end > ORDINARY_BYTES { unread_bytes.max(half - half / 8) } else { half };
            charges.push(self.charge(unread_bytes, limit).await?);
            bytes.reserve_exact(unread_bytes);
        }

        // The wait for memory does not count against the client.
        let deadline = host.now() + FRAME_TIME;
        while bytes.len() < end {
            let upto = end.min(bytes.len() + ORDINARY_BYTES);
            reader.read_until(&mut bytes, upto, deadline).await?;
        }
        Ok(Frame { bytes, charges: charges.into() })
    }

    /// Reserves `bytes` of request memory, waiting until the total fits within `limit`.
    async fn charge(&self, bytes: usize, limit: usize) -> io::Result<Charge> {
        let host = &self.shared.host;
        let deadline = host.now() + FRAME_TIME;
        while host.now() <= deadline {
            if let Some(charge) = Charge::take(self.queued_bytes, bytes, limit) {
                return Ok(charge);
            }
            host.sleep(Duration::from_millis(10)).await;
        }
        Err(invalid("queued.max.request.bytes is exhausted; raise it"))
    }

    /// Queues the response to a request, or passes the request to the shards. `arrival` does not
    /// have the request's name yet.
    async fn handle(&mut self, frame: &Arc<Frame>, arrival: Arrival) -> io::Result<()> {
        let responses = self.responses;
        let respond = |name, response| {
            responses.push(Arrival { name, ..arrival }, Pending::Ready(response));
            Ok(())
        };

        // A broker with a damaged log asks the other replicas for good batches. That request is
        // klog's own and is not in Kafka's format, so it is recognised first.
        if let Some(wanted) = salvage::decode(&frame.bytes).transpose()? {
            if !self.may_be(wanted.asker) {
                return Err(invalid("a request for a repair, which only a broker may send"));
            }
            return respond("Salvage", salvage::respond(self.shared, &wanted));
        }
        if let Some(request) = ProducersRequest::decode(&frame.bytes).transpose()? {
            if !self.may_be(request.asker) {
                return Err(invalid("a request for producer state, which only a broker may send"));
            }
            return respond("Producers", request.respond(self.shared).await);
        }

        let decoded = RequestBody::decode(&frame.bytes);
        if let Ok((header, request)) = &decoded
            && let Some((broker, response)) = handshake::receive(self.shared, header, request).await
        {
            self.broker = broker;
            self.end_trial(broker)?;
            return respond("Handshake", response);
        }
        self.end_trial(decoded.as_ref().ok().and_then(|(_, request)| sender(request)))?;

        let (header, mut request) = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                // Only an ApiVersions request that is too new gets a response, which lists the
                // supported versions. Any other frame that cannot be decoded ends the connection.
                let response = admin::unsupported(&frame.bytes, error).ok_or(invalid(error))?;
                return respond(ApiId::ApiVersions.name(), response);
            }
        };
        if partition_count(&request) > MAX_PARTITIONS {
            return Err(invalid(format!("a request about more than {MAX_PARTITIONS} partitions")));
        }

        if let RequestBody::ListOffsets(list) = &mut request
            && list.replica_id.is_some_and(|broker| !self.may_be(broker))
        {
            restrict_to_clients_lookups(list);
        }

        // The shards serve requests about records.
        let Header { version, correlation_id: id, .. } = header;
        if let Some(split) = self.split(Asked { version, id }, &request, frame).await? {
            return self.send_to_shards(
                split,
                frame,
                Arrival { name: header.api.name(), ..arrival },
            );
        }

        // Any other request is handled in this task. Each handler returns `None` for a request that
        // it does not serve.
        let requester =
            Requester { shared: self.shared, version, id, listener: &self.listener.name };
        let client = groups::Client { id: header.client_id.unwrap_or_default(), host: self.host };
        let mut response = Box::pin(groups::respond(requester, &request, client)).await;
        if response.is_none() {
            response = Box::pin(admin::respond(requester, &request)).await;
        }
        match response {
            Some(response) => respond(header.api.name(), response),
            None => Err(invalid(format!("unsupported or oversized {:?} request", header.api))),
        }
    }

    /// Fails if the connection is beyond the connection limit, unless a broker has opened it.
    fn end_trial(&self, sender: Option<BrokerId>) -> io::Result<()> {
        if self.is_on_trial.load(Ordering::Relaxed) {
            if !sender.is_some_and(|broker| self.may_be(broker)) {
                return Err(ErrorKind::ConnectionRefused.into());
            }
            self.is_on_trial.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether the peer counts as a broker when it sends this replica id.
    fn may_be(&self, broker: BrokerId) -> bool {
        if let Some(proven) = self.broker {
            return broker == proven || broker == BrokerId::DEBUGGER;
        }
        let metadata = self.shared.metadata();
        !metadata.demands_tokens() && self.has_credentials_of(broker, &metadata)
    }

    /// Whether the peer's listener and credentials match those of `broker`. During an upgrade,
    /// nothing else tells a broker of an older release from a client. Before metadata version 2,
    /// brokers do not announce their credentials, so only the listener is checked.
    fn has_credentials_of(&self, broker: BrokerId, metadata: &Metadata) -> bool {
        let settings = &self.shared.settings;
        let Some(profile) = metadata.profile(broker) else {
            return self.listener.name == settings.listeners[0].name;
        };
        if self.listener.name != profile.listener {
            return false;
        }
        // The profile is what that broker has announced about itself. On a listener with SASL or
        // client certificates, the peer must have used the same login and certificate.
        if self.user.is_some() && self.user != profile.user {
            return false;
        }

        let (_, client_auth) = settings.security_of(self.listener);
        if client_auth == ClientAuth::None {
            return true;
        }
        let certificate = self.responses.socket.certificate();
        certificate.map(|certificate| fingerprint(&certificate)) == profile.certificate
    }

    /// Splits a request into work for the shards. A batch's decompressed size is not known in
    /// advance, so this retries with more and more memory.
    async fn split(
        &mut self,
        asked: Asked,
        request: &RequestBody<'_>,
        frame: &Frame,
    ) -> io::Result<Option<Split>> {
        let limit = self.shared.settings.max_queued_bytes;
        let max_memory = MAX_UNPACKED_BYTES.min(limit / 2);
        let mut memory = FREE_DECOMPRESSION_BYTES;
        let mut charge = None;
        loop {
            let split = self.split_within(memory, asked, request, &frame.bytes);
            let must_retry = memory < max_memory
                && split.as_ref().is_some_and(|(exchange, _)| exchange.lacks_memory());
            if !must_retry {
                lock(&frame.charges).extend(charge);
                return Ok(split);
            }

            // Give the memory back before waiting for more, so that requests cannot deadlock.
            drop(split);
            drop(charge);
            memory = max_memory.min(memory * 8);
            charge = Some(self.charge(memory, limit).await?);
        }
    }

    /// Splits a request, with at most `memory` bytes for decompression. Returns `None` if it is not
    /// a request for the shards.
    fn split_within(
        &mut self,
        memory: usize,
        asked: Asked,
        request: &RequestBody<'_>,
        frame: &[u8],
    ) -> Option<Split> {
        let shared = self.shared;
        let cluster = Cluster { shared, metadata: shared.metadata() };

        // A follower's fetch reads uncommitted records and moves the high watermark, so no client
        // may send one.
        let follower = sender(request).filter(|broker| *broker != BrokerId::DEBUGGER);
        let is_impostor = follower.is_some_and(|broker| !self.may_be(broker));

        // No request waits longer than `connections.max.idle.ms`.
        let max_ms = shared.settings.max_idle.as_millis() as i32;
        let splitter = Splitter {
            catalog: if is_impostor { &Forbidden } else { &cluster },
            wall_ms: Some(shared.wall_ms()),
            max_timeout_ms: max_ms,
            max_wait_ms: max_ms,
            max_bytes: shared.settings.response_max_bytes,
            memory,
        };
        let sessions =
            Sessions { cache: self.sessions, parked: &mut self.parked, now_ms: shared.now_ms() };
        splitter.split(asked, request, frame, (!is_impostor).then_some(sessions))
    }

    /// Queues an open response, and sends each shard its part of the request.
    fn send_to_shards(&self, split: Split, frame: &Arc<Frame>, arrival: Arrival) -> io::Result<()> {
        let (exchange, work) = split;
        // The `shape` is the request's list of topics and partitions.
        let name_bytes: usize = exchange.shape.iter().map(|(topic, ..)| topic.len()).sum();
        if name_bytes > MAX_NAME_BYTES {
            return Err(invalid(format!("topic names of more than {MAX_NAME_BYTES} bytes")));
        }

        // Kafka's metrics have a name for each kind of fetch. `None` is a request other than a
        // fetch.
        let name = match exchange.is_followers() {
            Some(true) => "FetchFollower",
            Some(false) => "FetchConsumer",
            None => arrival.name,
        };
        let request = self.responses.push(Arrival { name, ..arrival }, Pending::Open(exchange));
        let ticket = Ticket { connection: self.number, request };

        let queued_ms = self.shared.now_ms();
        for (shard, work) in work {
            let mail = Mail::Work { ticket, work, frame: frame.clone(), queued_ms };
            if !self.shared.send(shard, mail) {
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
        RequestBody::Fetch(fetch) => fetch.replica_state.replica_id,
        RequestBody::FetchByName(fetch) => fetch.replica_id,
        RequestBody::ListOffsets(list) => list.replica_id,
        _ => None,
    }
}

/// Makes a client's ListOffsets that of a consumer. It is not refused, because some clients leave
/// its replica id at 0. Tools may keep the debugging id, but without the epochs that would have a
/// replica flush or tell how far it has compacted.
fn restrict_to_clients_lookups(list: &mut ListOffsetsRequest<'_>) {
    if list.replica_id != Some(BrokerId::DEBUGGER) {
        list.replica_id = None;
        return;
    }
    for partition in list.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.current_leader_epoch = None;
    }
}

/// Counts the partitions or topics in a request.
fn partition_count(request: &RequestBody<'_>) -> usize {
    match request {
        RequestBody::Produce(produce) => produce.topics.len().max(request.partitions()),
        RequestBody::OffsetFetch(fetch) => {
            // Older versions list the topics of one group, and newer ones list several groups.
            let of_groups = fetch.groups.iter().filter_map(|group| group.topics.as_ref());
            let topics = of_groups.chain(&fetch.topics).flatten();
            topics.map(|topic| topic.partitions.len()).sum()
        }
        _ => request.partitions(),
    }
}

fn is_produce(frame: &[u8]) -> bool {
    is_request_of(ApiId::Produce, frame)
}

fn is_request_of(api: ApiId, frame: &[u8]) -> bool {
    frame.get(PREFIX_BYTES..API_KEY_END) == Some(&api.key().to_be_bytes())
}
