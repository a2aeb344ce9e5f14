//! The common part of every client: its connections to brokers and its cached metadata.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klog::types::{BrokerId, ErrorCode};
use klog::wire::{self, CorrelationId, RequestCodec, ResponseCodec, TopicId};
use klog_host::Socket;

use super::session::Session;
use super::work::Habits;
use super::{Place, Scene};
use crate::rng::SplitMix64;
use crate::simulator::chance::Chance as _;

/// A client refreshes its metadata at least this often.
const METADATA_AGE: Duration = Duration::from_secs(5);

/// Once a liveness probe has lasted this long, the clients pause until it ends. Otherwise a broker
/// with an overloaded disk could be mistaken for a stalled one.
const RELIEF: Duration = Duration::from_secs(10);

/// An encoded request.
pub struct Request {
    pub frame: Vec<u8>,
    pub version: i16,
    /// How long the broker may wait before it responds. `None` if it does not respond.
    pub wait: Option<Duration>,
}

/// A response that is not decoded yet.
pub struct Reply {
    pub frame: Vec<u8>,
    version: i16,
    broker: u8,
    /// When the request was sent.
    pub sent: Duration,
    /// For each topic, the incarnation that the broker had before the request arrived.
    incarnations: BTreeMap<usize, usize>,
}

/// A partition as one broker has described it.
#[derive(Clone, Debug)]
pub struct Layout {
    pub topic_id: TopicId,
    pub incarnation: usize,
    pub leader: Option<u8>,
    pub epoch: i32,
    pub replicas: Vec<u8>,
    pub isr: Vec<u8>,
    pub elr: Vec<u8>,
}

pub type Layouts = BTreeMap<Place, Layout>;

/// A connection to one broker process. Metadata from one process never goes backwards.
struct Connection {
    socket: Arc<dyn Socket>,
    last_correlation_id: i32,
    /// The requests that await a response, oldest first.
    in_flight: VecDeque<InFlight>,
    /// The incarnation of each topic in the broker's last metadata.
    incarnations: BTreeMap<usize, usize>,
    /// When that metadata arrived.
    metadata_at: Duration,
    session: Session,
}

struct InFlight {
    correlation_id: i32,
    version: i16,
    sent: Duration,
    deadline: Duration,
}

pub struct Client {
    pub scene: Arc<Scene>,
    pub rng: SplitMix64,
    pub habits: Habits,
    connections: BTreeMap<u8, Connection>,
    /// The newest metadata that the client has received.
    pub view: Layouts,
    /// When the metadata expires.
    refresh_at: Duration,
    /// The number of rounds left in the current burst.
    burst: u32,
}

impl Request {
    pub fn new<'a>(version: i16, message: &impl RequestCodec<'a>) -> Self {
        let mut frame = Vec::with_capacity(128);
        wire::encode_versioned_request(&mut frame, version, CorrelationId(0), Some("c"), message);
        Self { frame, version, wait: Some(Duration::ZERO) }
    }

    /// Allows the broker to hold the request for this long, on top of the client's timeout.
    pub fn waiting(self, ms: u32) -> Self {
        Self { wait: Some(Duration::from_millis(ms.into())), ..self }
    }
}

impl Client {
    pub fn new(scene: &Arc<Scene>, seed: u64, habits: Habits) -> Self {
        Self {
            scene: scene.clone(),
            rng: SplitMix64::new(seed),
            habits,
            connections: BTreeMap::new(),
            view: Layouts::new(),
            refresh_at: Duration::ZERO,
            burst: 0,
        }
    }

    pub fn any_broker(&mut self) -> u8 {
        1 + self.rng.below(self.scene.brokers.len()) as u8
    }

    /// Waits for the client's next round. Returns false if the run is over.
    pub async fn pause(&mut self) -> bool {
        let mut mean_ms = self.habits.pause_ms;
        if self.habits.is_bursty && self.burst > 0 {
            self.burst -= 1;
            mean_ms /= 10;
        } else if self.habits.is_bursty {
            // Stay idle for about as long as the rounds of the next burst would normally take.
            self.burst = self.rng.between(2, 30) as u32;
            mean_ms *= self.burst;
        }
        self.scene.host.sleep(self.rng.pause(mean_ms)).await;

        // `None` means that no probe is running, and is below any duration.
        while self.scene.probed_for() > Some(RELIEF) {
            self.scene.host.sleep(self.rng.pause(500)).await;
        }
        self.scene.is_running()
    }

    // ---- Metadata ----

    /// Picks the broker for a request: usually the partition's known leader, sometimes a random
    /// one.
    pub async fn route(&mut self, place: Place) -> Option<u8> {
        if self.scene.host.now() >= self.refresh_at {
            let broker = self.any_broker();
            self.fetch_metadata(broker).await?;
            self.refresh_at = self.scene.host.now() + METADATA_AGE;
        }

        let leader = self.view.get(&place).and_then(|layout| layout.leader);
        if leader.is_none() {
            self.refresh_at = Duration::ZERO;
        }
        if self.rng.ratio(1, 40) { Some(self.any_broker()) } else { leader }
    }

    /// Returns all partitions that share this partition's leader, itself included, in random order.
    pub fn neighbours(&mut self, place: Place) -> Vec<Place> {
        let leader_of = |place| self.view.get(&place).map(|layout| layout.leader);
        let mut places = self.scene.places.clone();
        places.retain(|other| leader_of(*other) == leader_of(place));
        self.rng.shuffle(&mut places);
        places
    }

    /// Decides at random whether to expire the cached metadata. It is called after a failed
    /// request, since the leader may have changed.
    pub fn maybe_expire_metadata(&mut self) {
        if self.rng.ratio(1, self.habits.stubbornness.into()) {
            self.refresh_at = Duration::ZERO;
        }
    }

    /// Fetches this broker's metadata, and merges it into the client's view.
    pub async fn fetch_metadata(&mut self, broker: u8) -> Option<Layouts> {
        self.connect(broker).await?;
        let request = Request::new(
            0,
            &wire::DescribeTopicPartitionsRequest {
                topics: Vec::new(),
                response_partition_limit: i32::MAX,
                cursor: None,
            },
        );
        self.send(broker, request).await?;
        let reply = self.receive(broker).await?;
        let layouts = self.layouts(&self.decode(&reply)?);

        let connection = self.connections.get_mut(&broker)?;
        connection.incarnations =
            layouts.iter().map(|(place, layout)| (place.topic, layout.incarnation)).collect();
        connection.metadata_at = self.scene.host.now();

        // This broker may be behind another that the client has asked, so keep what is newer.
        let recency = |layout: &Layout| (layout.incarnation, layout.epoch);
        for (place, new) in &layouts {
            if self.view.get(place).is_none_or(|old| recency(old) <= recency(new)) {
                self.view.insert(*place, new.clone());
            }
        }
        Some(layouts)
    }

    /// Extracts the partitions of the workload's topics and of `__consumer_offsets`.
    fn layouts(&self, response: &wire::DescribeTopicPartitionsResponse<'_>) -> Layouts {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0 as u8).collect();
        let mut layouts = Layouts::new();
        for described in response.topics.iter().filter(|topic| topic.error == ErrorCode::None) {
            let mut topics = (0..self.scene.work.topics.len()).chain([Place::OFFSETS]);
            let Some(topic) = topics.find(|topic| described.name == Some(&Place::name(*topic)))
            else {
                continue;
            };
            let topic_id = described.topic_id;
            // The judge numbers a topic's ids. It returns `None` for an id that no deletion
            // explains, which it has reported.
            let Some(incarnation) = self.scene.judge(|judge| judge.identify(topic, topic_id))
            else {
                continue;
            };

            for partition in &described.partitions {
                let layout = Layout {
                    topic_id,
                    incarnation,
                    leader: partition.leader_id.map(|leader| leader.0 as u8),
                    epoch: partition.leader_epoch.map_or(0, |epoch| epoch.0),
                    replicas: ids(&partition.replicas),
                    isr: ids(&partition.isr),
                    elr: ids(partition.elr.as_deref().unwrap_or_default()),
                };
                layouts.insert(Place { topic, partition: partition.partition }, layout);
            }
        }
        layouts
    }

    /// Returns the topic incarnation that a response refers to, for a request by topic name.
    ///
    /// Returns `None` unless the broker already had the latest incarnation before the request. Also
    /// returns `None` if the partition has lost records since the request.
    pub fn incarnation(&self, reply: &Reply, place: Place) -> Option<usize> {
        let latest = self.scene.judge(|judge| judge.latest_incarnation(place.topic));
        let is_known = reply.incarnations.get(&place.topic) == Some(&latest);
        (is_known && !self.is_outdated(reply, place)).then_some(latest)
    }

    /// Whether this partition has lost the last copy of a record since the request was sent.
    pub fn is_outdated(&self, reply: &Reply, place: Place) -> bool {
        self.scene.judge(|judge| judge.is_outdated(place, reply.sent))
    }

    // ---- Requests ----

    /// Sends a request and awaits the response. Any failure closes the connection, so consecutive
    /// successful calls reach the same process.
    pub async fn call(&mut self, broker: u8, request: Request) -> Option<Reply> {
        self.prepare_connection(broker).await?;
        self.send(broker, request).await?;
        self.receive(broker).await
    }

    /// Connects if need be, and learns which topics the broker has.
    pub async fn prepare_connection(&mut self, broker: u8) -> Option<()> {
        let is_current =
            self.connections.get(&broker).is_some_and(|connection| self.is_current(connection));
        if !is_current {
            self.fetch_metadata(broker).await?;
        }
        Some(())
    }

    /// Whether a connection's metadata is very recent, or has the latest incarnation of every
    /// topic.
    fn is_current(&self, connection: &Connection) -> bool {
        if self.scene.host.now() < connection.metadata_at + Duration::from_millis(200) {
            return true;
        }
        self.scene.judge(|judge| {
            // These are the topics that exist from the start of the run.
            let mut topics = self.scene.work.lasting();
            topics.all(|topic| {
                connection.incarnations.get(&topic) == Some(&judge.latest_incarnation(topic))
            })
        })
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.habits.timeout_ms.into())
    }

    async fn connect(&mut self, broker: u8) -> Option<()> {
        if self.connections.contains_key(&broker) {
            return Some(());
        }

        let host = &self.scene.host;
        let address = self.scene.brokers.get(usize::from(broker).checked_sub(1)?)?;
        let Some(Ok(socket)) = host.within(self.timeout(), host.connect(address)).await else {
            return self.hang_up(broker);
        };

        let connection = Connection {
            socket,
            last_correlation_id: 0,
            in_flight: VecDeque::new(),
            incarnations: BTreeMap::new(),
            metadata_at: Duration::ZERO,
            session: Session::default(),
        };
        self.connections.insert(broker, connection);
        Some(())
    }

    /// Closes the connection after a failure. Returns `None`, for the caller to pass on.
    fn hang_up<T>(&mut self, broker: u8) -> Option<T> {
        self.connections.remove(&broker);
        self.maybe_expire_metadata();
        None
    }

    /// Sends a request on an existing connection.
    pub async fn send(&mut self, broker: u8, request: Request) -> Option<()> {
        let Request { mut frame, version, wait } = request;
        let sent = self.scene.host.now();
        let timeout = self.timeout();
        let connection = self.connections.get_mut(&broker)?;

        connection.last_correlation_id += 1;
        let correlation_id = connection.last_correlation_id;
        // The correlation id follows the length, the API key and the version.
        frame[8..12].copy_from_slice(&correlation_id.to_be_bytes());
        if let Some(wait) = wait {
            let deadline = sent + wait + timeout;
            connection.in_flight.push_back(InFlight { correlation_id, version, sent, deadline });
        }

        match self.scene.host.within(timeout, connection.socket.write_all(&frame)).await {
            Some(Ok(())) => Some(()),
            _ => self.hang_up(broker),
        }
    }

    /// Receives the response to the oldest request in flight.
    pub async fn receive(&mut self, broker: u8) -> Option<Reply> {
        let connection = self.connections.get_mut(&broker)?;
        let InFlight { correlation_id: id, version, sent, deadline } =
            connection.in_flight.pop_front()?;

        // This yields `None` if the connection fails, and an error with the first 8 bytes if they
        // are not a valid length and the expected correlation id.
        let read = async {
            let mut frame = vec![0; 8];
            connection.socket.read_exact(&mut frame).await.ok()?;
            let length = u32::from_be_bytes(*frame.first_chunk()?);
            if frame[4..] != id.to_be_bytes() || !(4..=wire::MAX_FRAME_BYTES).contains(&length) {
                return Some(Err(frame));
            }

            frame.resize(4 + length as usize, 0);
            connection.socket.read_exact(&mut frame[8..]).await.ok()?;
            Some(Ok(frame))
        };

        match self.scene.host.until(deadline, read).await.flatten() {
            Some(Ok(frame)) => {
                let incarnations = connection.incarnations.clone();
                return Some(Reply { frame, version, broker, sent, incarnations });
            }
            Some(Err(head)) => {
                self.report_garbled(broker, &format!("request {id} gets {head:02x?}"));
            }
            None => {}
        }
        self.hang_up(broker)
    }

    /// Returns the state of the fetch session with this broker, unless there is no connection.
    pub fn session(&mut self, broker: u8) -> Option<&mut Session> {
        Some(&mut self.connections.get_mut(&broker)?.session)
    }

    /// Decodes a response, or reports it as garbled.
    pub fn decode<'a, M: ResponseCodec<'a>>(&self, reply: &'a Reply) -> Option<M> {
        match wire::decode_versioned_response(&reply.frame, reply.version) {
            Ok((_, response)) => Some(response),
            Err(error) => {
                self.report_garbled(reply.broker, &error.to_string());
                None
            }
        }
    }

    /// Returns the partitions of a response if they match the request's, in order. Otherwise
    /// reports the response as garbled.
    pub fn match_partitions<P>(
        &self,
        reply: &Reply,
        requested: impl IntoIterator<Item = Place>,
        returned: impl IntoIterator<Item = P>,
        index_of: impl Fn(&P) -> i32,
    ) -> Option<Vec<P>> {
        let expected: Vec<_> = requested.into_iter().map(|place| place.partition).collect();
        let returned: Vec<_> = returned.into_iter().collect();
        let actual: Vec<_> = returned.iter().map(index_of).collect();
        if actual != expected {
            let why = format!("it has partitions {actual:?}, not {expected:?}");
            self.report_garbled(reply.broker, &why);
            return None;
        }
        Some(returned)
    }

    pub fn report_garbled(&self, broker: u8, why: &str) {
        let text = format!("a response of broker {broker} is wrong: {why}");
        self.scene.judge(|judge| judge.verdict.anomaly("garbled", &text));
    }
}
