//! Brokers on reserved ports, and a client that can pipeline requests.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use klog::client::Connection;
use klog::server::Broker;
use klog::server::metadata::{self, Placement};
use klog::server::settings::Settings;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerId, ErrorCode, Offset};
use klog::wire::{self, CorrelationId, TopicId};
use klog_host::os::ReservedPort;
pub use klog_support::process::{PATIENCE, Process, eventually, signal, suspend, thread_states};

pub const TOPIC: &str = "orders";

pub const ACKS_ALL: i16 = -1;
pub const ACKS_LEADER: i16 = 1;
pub const ACKS_NONE: i16 = 0;

/// The timeout of a request that the test expects to complete.
pub const TIMEOUT_MS: i32 = 30_000;

/// The exit code of `klog` for lost records, for a "no" from `may-stop`, or for a missing leader.
pub const EXIT_NO: i32 = 1;
/// The exit code for an invalid argument or setting, or for a request that a broker rejected.
pub const EXIT_USAGE: i32 = 2;
/// The exit code if no broker responded, or the quorum is unavailable.
pub const EXIT_UNAVAILABLE: i32 = 69;
/// The exit code after a disk has failed.
pub const EXIT_IO: i32 = 74;

// The API versions of the requests that a `Client` sends.
pub const PRODUCE_VERSION: i16 = 9;
pub const FETCH_VERSION: i16 = 11;

/// Returns an address that stays reserved until the calling test's thread exits.
pub fn reserved_address() -> String {
    thread_local!(static RESERVED: RefCell<Vec<ReservedPort>> = RefCell::default());
    let port = ReservedPort::new().unwrap();
    let address = port.address.to_string();
    RESERVED.with_borrow_mut(|reserved| reserved.push(port));
    address
}

/// Returns the settings of a broker that is the only voter of its controller quorum. `dir` is its
/// data folder, and `more` has further lines of settings.
pub fn single_broker_settings(dir: &Path, more: &str) -> String {
    let port = reserved_address();
    let quorum = reserved_address();
    format!(
        "node.id=1\nlisteners=PLAINTEXT://{port},CONTROLLER://{quorum}\n\
         controller.quorum.voters=1@{quorum}\nlog.dirs={}\n{more}\n",
        dir.display()
    )
}

/// Starts a single broker in this process, and creates [`TOPIC`] with four partitions.
///
/// The broker calls `sync` to flush a segment, so a test can count, delay or fail the flushes.
pub fn broker(dir: &Path, more: &str, sync: fn(&Path) -> io::Result<()>) -> (Broker, Client) {
    let settings = Settings::parse("test", &single_broker_settings(dir, more)).unwrap();
    let address = settings.listeners[0].bound.to_string();
    let config = settings.topic;
    let broker = Broker::start(settings, sync).unwrap();

    let placement = Placement::Spread { partitions: 4, replication_factor: 1 };

    // This fails if the topic exists already, as it does after a restart.
    broker.propose(metadata::Command::CreateTopic { name: TOPIC.into(), placement, config }).ok();
    (broker, Client::to(&address))
}

/// Runs `klog` in `dir`. Returns its exit code, standard output and standard error.
pub fn klog(dir: &Path, arguments: &[&str]) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klog"));
    let output = command.args(arguments).current_dir(dir).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// A connection to one broker, for produces and fetches of [`TOPIC`]. The `send` methods do not
/// wait, and `produced` and `fetched` read the responses in the same order.
pub struct Client {
    pub stream: TcpStream,
    /// The replica id in this client's fetch requests.
    pub replica: Option<BrokerId>,
    /// The client id in its requests.
    pub id: Option<String>,
    /// The number of requests so far, which is also the last correlation id.
    sent: i32,
    /// The correlation ids of the requests that await a response.
    awaited: VecDeque<i32>,
}

impl Client {
    pub fn to(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Self { stream, replica: None, id: None, sent: 0, awaited: VecDeque::new() }
    }

    /// Returns the broker's address.
    pub fn address(&self) -> String {
        self.stream.peer_addr().unwrap().to_string()
    }

    /// Opens a connection to the same broker, for requests that this client has no method for.
    pub fn connection(&self) -> Connection {
        Connection::open(&self.address(), PATIENCE).unwrap()
    }

    pub fn topic_id(&self, name: &str) -> TopicId {
        let topic = wire::MetadataTopic { topic_id: TopicId::default(), name: Some(name) };
        let request = wire::MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            include_cluster_authorized_operations: false,
            include_topic_authorized_operations: false,
        };
        let mut connection = self.connection();
        let response: wire::MetadataResponse<'_> = connection.call(12, &request).unwrap();
        response.topics[0].topic_id
    }

    /// Opens a second client to the same broker.
    pub fn another(&self) -> Self {
        Self::to(&self.address())
    }

    /// Runs a `klog` command against the broker with this input, and returns its output. The
    /// command must succeed.
    pub fn pipe(&self, command: &str, input: &str) -> String {
        let output = self.try_pipe(command, input);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Like [`Self::pipe`], but the command may fail.
    pub fn try_pipe(&self, command: &str, input: &str) -> std::process::Output {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input.as_bytes()).unwrap();
        io::Seek::rewind(&mut file).unwrap();

        let line = format!("{command} --bootstrap-server {}", self.address());
        Command::new(env!("CARGO_BIN_EXE_klog")).args(line.split(' ')).stdin(file).output().unwrap()
    }

    /// Like [`Self::pipe`], without input.
    pub fn run(&self, command: &str) -> String {
        self.pipe(command, "")
    }

    pub fn send<'a>(&mut self, version: i16, request: &impl wire::RequestCodec<'a>) {
        let mut bytes = Vec::new();
        self.sent += 1;
        self.awaited.push_back(self.sent);
        wire::encode_versioned_request(
            &mut bytes,
            version,
            CorrelationId(self.sent),
            self.id.as_deref(),
            request,
        );
        self.stream.write_all(&bytes).unwrap();
    }

    /// Reads the next response, and checks that it belongs to the oldest pending request.
    pub fn receive(&mut self) -> Vec<u8> {
        let frame = read_frame(&mut self.stream).unwrap();

        // The correlation id follows the four bytes of the length.
        assert_eq!(frame[4..8], self.awaited.pop_front().unwrap().to_be_bytes(), "out of order");
        frame
    }

    /// Returns whether the broker closes the connection without sending any more bytes.
    pub fn is_closed(&mut self) -> bool {
        match self.stream.read(&mut [0]) {
            Ok(count) => count == 0,
            Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
        }
    }

    /// Sends one record to each of these partitions.
    pub fn send_produce(&mut self, acks: i16, timeout_ms: i32, partitions: &[i32], value: &str) {
        let record = NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() };
        self.send_batch(acks, timeout_ms, partitions, &batch::build(&[record]).unwrap());
    }

    /// Sends the same batch to each of these partitions.
    pub fn send_batch(&mut self, acks: i16, timeout_ms: i32, partitions: &[i32], batch: &[u8]) {
        let part = |&partition| wire::ProducePartition { partition, records: Some(batch) };
        let topic =
            wire::ProduceTopic { name: TOPIC, partitions: partitions.iter().map(part).collect() };
        self.send(
            PRODUCE_VERSION,
            &wire::ProduceRequest { transactional_id: None, acks, timeout_ms, topics: vec![topic] },
        );
        // The broker sends no response to a produce with acks=0.
        if acks == ACKS_NONE {
            self.awaited.pop_back();
        }
    }

    /// Reads a produce response, and returns each partition's base offset.
    pub fn produced(&mut self) -> Vec<Result<u64, ErrorCode>> {
        let frame = self.receive();
        let response: wire::ProduceResponse<'_> =
            wire::decode_versioned_response(&frame, PRODUCE_VERSION).unwrap().1;
        let parts = response.topics[0].partitions.iter();
        parts.map(|part| part.base_offset.map(|offset| offset.0).ok_or(part.error)).collect()
    }

    /// Produces one record with acks=all, and returns its offset.
    pub fn produce(&mut self, partition: i32, value: &str) -> Result<u64, ErrorCode> {
        self.send_produce(ACKS_ALL, TIMEOUT_MS, &[partition], value);
        self.produced()[0]
    }

    /// Sends a fetch for partitions 0, 1 and so on, at these offsets.
    pub fn send_fetch(
        &mut self,
        offsets: &[u64],
        min_bytes: i32,
        max_bytes: i32,
        max_wait_ms: i32,
    ) {
        self.send(FETCH_VERSION, &self.fetch_of(offsets, [min_bytes, max_bytes, max_wait_ms]));
    }

    /// Builds the request that [`Self::send_fetch`] sends.
    pub fn fetch_of(
        &self,
        offsets: &[u64],
        [min_bytes, max_bytes, max_wait_ms]: [i32; 3],
    ) -> wire::FetchByNameRequest<'static> {
        let part = |(partition, offset): (i32, &u64)| wire::FetchPartition {
            partition,
            current_leader_epoch: None,
            fetch_offset: Offset(*offset),
            last_fetched_epoch: None,
            log_start_offset: None,
            partition_max_bytes: i32::MAX,
        };
        let partitions = (0..).zip(offsets).map(part).collect();
        wire::FetchByNameRequest {
            replica_id: self.replica,
            max_wait_ms,
            min_bytes,
            max_bytes,
            isolation_level: wire::IsolationLevel::ReadUncommitted,
            session_id: 0,
            session_epoch: -1,
            topics: vec![wire::NamedFetchTopic {
                name: TOPIC,
                topic_id: TopicId::default(),
                partitions,
            }],
            forgotten_topics: Vec::new(),
            rack_id: "",
        }
    }

    /// Reads a fetch response, and returns each partition's values.
    pub fn fetched(&mut self) -> Vec<Result<Vec<String>, ErrorCode>> {
        let frame = self.receive();
        let response: wire::FetchByNameResponse<'_> =
            wire::decode_versioned_response(&frame, FETCH_VERSION).unwrap().1;
        let part = |fetched: &wire::FetchedPartition<'_>| match fetched.error {
            ErrorCode::None => Ok(values(fetched.records.unwrap())),
            error => Err(error),
        };
        response.topics[0].partitions.iter().map(part).collect()
    }

    /// Fetches partition 0 from offset 0.
    pub fn consume(&mut self) -> Result<Vec<String>, ErrorCode> {
        self.send_fetch(&[0], 0, i32::MAX, 0);
        self.fetched().remove(0)
    }
}

/// Reads a frame, including its length prefix.
pub fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix)?;
    let mut frame = prefix.to_vec();
    frame.resize(4 + u32::from_be_bytes(prefix) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

/// Recomputes the checksum of a batch whose header was changed.
pub fn with_checksum(mut batch: Vec<u8>) -> Vec<u8> {
    // The checksum is in bytes 17 to 20, and covers everything after itself.
    let crc = crc_fast::crc32_iscsi(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// Returns the value of each record in these batches.
fn values(mut bytes: &[u8]) -> Vec<String> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let (batch, rest) = bytes.split_at(batch::verify(bytes).unwrap().bytes as usize);
        for record in batch::records(batch).unwrap() {
            values.push(String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
        }
        bytes = rest;
    }
    values
}
