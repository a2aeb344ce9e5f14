//! A client for one partition, for Kafka's releases from 0.10.2 on. klog's own codec and the
//! libraries know only the versions that Kafka 4 still has.
//!
//! It talks to exactly the broker that it is given, and never retries.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use klog::storage::log::batch::{self, NewRecord};

pub const TOPIC: &str = "drill";
const TIMEOUT_MS: i32 = 10_000;
/// A pending write must outlast every pause of a drill.
const PRODUCE_TIMEOUT_MS: i32 = 600_000;
const MOST_FRAME_BYTES: usize = 1 << 24;

// Kafka's API keys.
const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const METADATA: i16 = 3;
const CREATE_TOPICS: i16 = 19;
const ELECT_LEADERS: i16 = 43;
const ALTER_PARTITION_REASSIGNMENTS: i16 = 45;

/// Builds the fields of a frame, all big-endian.
#[derive(Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    pub fn i16(self, number: i16) -> Self {
        self.raw(&number.to_be_bytes())
    }

    pub fn i32(self, number: i32) -> Self {
        self.raw(&number.to_be_bytes())
    }

    pub fn i64(self, number: i64) -> Self {
        self.raw(&number.to_be_bytes())
    }

    pub fn bytes(self, bytes: &[u8]) -> Self {
        self.i32(bytes.len() as i32).raw(bytes)
    }

    fn string(self, text: &str) -> Self {
        self.i16(text.len() as i16).raw(text.as_bytes())
    }

    /// A list with the one topic, and the start of a list with its one partition.
    fn partition(self) -> Self {
        self.i32(1).string(TOPIC).i32(1).i32(0)
    }

    pub fn send(self, socket: &mut TcpStream) -> io::Result<()> {
        socket.write_all(&Self::default().bytes(&self.0).0)
    }
}

/// Takes the fields of a frame.
pub struct Reader(io::Cursor<Vec<u8>>);

impl Reader {
    pub fn receive(socket: &mut TcpStream) -> io::Result<Self> {
        let mut size = [0; 4];
        socket.read_exact(&mut size)?;
        let mut frame = vec![0; (u32::from_be_bytes(size) as usize).min(MOST_FRAME_BYTES)];
        socket.read_exact(&mut frame)?;
        Ok(Self(io::Cursor::new(frame)))
    }

    /// Takes this many bytes. A negative length stands for null, and takes none.
    pub fn take(&mut self, length: i32) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (length.max(0) as usize).min(MOST_FRAME_BYTES)];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn i16(&mut self) -> io::Result<i16> {
        Ok(i16::from_be_bytes(self.take(2)?.try_into().expect("two bytes")))
    }

    pub fn i32(&mut self) -> io::Result<i32> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    pub fn bytes(&mut self) -> io::Result<Vec<u8>> {
        let length = self.i32()?;
        self.take(length)
    }

    fn string(&mut self) -> io::Result<Vec<u8>> {
        let length = self.i16()?;
        self.take(length.into())
    }

    /// Takes a compact string that is null, or so short that its length needs one byte.
    fn compact_string(&mut self) -> io::Result<Vec<u8>> {
        let prefix = self.take(1)?[0];
        if prefix >= 0x80 {
            return Err(io::Error::other("the broker responds with an unexpectedly long string"));
        }
        self.take(i32::from(prefix) - 1)
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> io::Result<T>) -> io::Result<Vec<T>> {
        (0..self.i32()?).map(|_| item(self)).collect()
    }

    /// Skips to the only partition of the only topic, and fails if that has an error.
    fn partition(&mut self) -> io::Result<()> {
        let _topics = self.i32()?;
        let _name = self.string()?;
        let _partitions_and_index = self.take(8)?;
        self.success()
    }

    /// Fails if AlterPartitionReassignments has an error, as a whole or for its only partition.
    fn reassignment(&mut self) -> io::Result<()> {
        let _tags_and_throttle = self.take(5)?;
        self.success()?;
        let _message = self.compact_string()?;
        let _topics = self.take(1)?;
        let _name = self.compact_string()?;
        let _partitions_and_index = self.take(5)?;
        self.success()
    }

    fn success(&mut self) -> io::Result<()> {
        match self.i16()? {
            0 => Ok(()),
            code => Err(io::Error::other(format!("the broker responds with error {code}"))),
        }
    }
}

pub fn connect(address: SocketAddr, timeout_ms: i32) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_millis(timeout_ms as u64 + 1000)))?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// The brokers that are alive, and the partition's state if the topic exists.
#[derive(Debug, Default)]
pub struct Metadata {
    pub brokers: Vec<i32>,
    pub leader: Option<i32>,
    pub isr: Vec<i32>,
}

/// A write that was sent.
pub struct Pending(TcpStream);

impl Pending {
    /// Waits for the acknowledgement.
    pub fn wait(mut self) -> io::Result<()> {
        response(&mut self.0)?.partition()
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Client {
    pub broker: SocketAddr,
    /// Whether the broker is older than 0.11, and has message sets instead of record batches.
    pub is_legacy: bool,
}

fn header(key: i16, version: i16) -> Writer {
    let correlation_id = 0;
    let client_id = "drill";
    Writer::default().i16(key).i16(version).i32(correlation_id).string(client_id)
}

fn response(socket: &mut TcpStream) -> io::Result<Reader> {
    let mut response = Reader::receive(socket)?;
    let _correlation_id = response.i32()?;
    Ok(response)
}

impl Client {
    fn call(self, request: Writer) -> io::Result<Reader> {
        let mut socket = connect(self.broker, TIMEOUT_MS)?;
        request.send(&mut socket)?;
        response(&mut socket)
    }

    pub fn metadata(self) -> io::Result<Metadata> {
        let all_topics = -1;
        let mut response = if self.is_legacy {
            self.call(header(METADATA, 2).i32(all_topics))?
        } else {
            let no_auto_creation = [0];
            let mut response =
                self.call(header(METADATA, 4).i32(all_topics).raw(&no_auto_creation))?;
            let _throttle_time = response.i32()?;
            response
        };

        let brokers = response.list(|broker| {
            let id = broker.i32()?;
            let _host = broker.string()?;
            let _port = broker.i32()?;
            let _rack = broker.string()?;
            Ok(id)
        })?;
        let _cluster = response.string()?;
        let _controller = response.i32()?;

        let topics = response.list(|topic| {
            let _error = topic.i16()?;
            let name = topic.string()?;
            let _is_internal = topic.take(1)?;
            let partitions = topic.list(|partition| {
                let _error_and_index = partition.take(6)?;
                let leader = partition.i32()?;
                let _replicas = partition.list(Reader::i32)?;
                let isr = partition.list(Reader::i32)?;
                Ok((leader, isr))
            })?;
            Ok(partitions.into_iter().next().filter(|_| name == TOPIC.as_bytes()))
        })?;

        let (leader, isr) = topics.into_iter().flatten().next().unwrap_or((-1, Vec::new()));
        Ok(Metadata { brokers, leader: Some(leader).filter(|id| *id >= 0), isr })
    }

    pub fn create_topic(self, replicas: &[i32], min_isr: u8) -> io::Result<()> {
        let request = header(CREATE_TOPICS, if self.is_legacy { 0 } else { 2 });
        // One topic, whose numbers of partitions and replicas follow from its assignment.
        let request = request.i32(1).string(TOPIC).i32(-1).i16(-1);
        // One assignment, for partition 0.
        let request = request.i32(1).i32(0);
        let request = request.i32(replicas.len() as i32);
        let request = replicas.iter().fold(request, |request, replica| request.i32(*replica));

        let settings = [
            ("min.insync.replicas", &*min_isr.to_string()),
            ("unclean.leader.election.enable", "false"),
            ("retention.ms", "-1"),
        ];
        let mut request = request.i32(settings.len() as i32);
        for (name, value) in settings {
            request = request.string(name).string(value);
        }

        let validate_only: &[u8] = if self.is_legacy { &[] } else { &[0] };
        let mut response = self.call(request.i32(TIMEOUT_MS).raw(validate_only))?;
        if !self.is_legacy {
            let _throttle_time = response.i32()?;
        }
        let _topics = response.i32()?;
        let _name = response.string()?;
        response.success()
    }

    /// Sends one record with acks=all.
    pub fn produce(self, value: &str) -> io::Result<Pending> {
        let value = value.as_bytes();
        let (request, records) = if self.is_legacy {
            (header(PRODUCE, 2), message(value))
        } else {
            let record = NewRecord { value: Some(value), ..NewRecord::default() };
            let batch = batch::build(&[record]).map_err(invalid)?;
            let no_transactional_id = -1;
            (header(PRODUCE, 3).i16(no_transactional_id), batch)
        };
        let acks_all = -1;
        let request = request.i16(acks_all).i32(PRODUCE_TIMEOUT_MS).partition().bytes(&records);

        let mut socket = connect(self.broker, PRODUCE_TIMEOUT_MS)?;
        request.send(&mut socket)?;
        Ok(Pending(socket))
    }

    /// Reads the values from offset 0 to the high watermark, as a consumer.
    pub fn fetch(self) -> io::Result<Vec<String>> {
        let consumer = -1;
        let no_wait = 0;
        let min_bytes = 0;
        let max_bytes = 1 << 20;
        let mut values = Vec::new();
        // A response has the records of one segment. Each record has an offset of its own.
        loop {
            let request = header(FETCH, if self.is_legacy { 3 } else { 4 });
            let request = request.i32(consumer).i32(no_wait).i32(min_bytes).i32(max_bytes);
            let read_uncommitted: &[u8] = if self.is_legacy { &[] } else { &[0] };
            // The log has no gaps, so the number of values so far is the next offset.
            let request = request.raw(read_uncommitted).partition().i64(values.len() as i64);

            let mut response = self.call(request.i32(max_bytes))?;
            let _throttle_time = response.i32()?;
            response.partition()?;
            let _high_watermark = response.take(8)?;
            if !self.is_legacy {
                let _last_stable_offset = response.take(8)?;
                let _aborted = response.list(|transaction| transaction.take(16))?;
            }

            let records = response.bytes()?;
            let more =
                if self.is_legacy { message_values(records) } else { batch_values(&records) }?;
            if more.is_empty() {
                return Ok(values);
            }
            values.extend(more.iter().map(|value| String::from_utf8_lossy(value).into_owned()));
        }
    }

    /// Changes the order of the replicas (AlterPartitionReassignments, which has compact fields).
    pub fn reorder(self, replicas: &[i32]) -> io::Result<()> {
        let no_tags = 0;
        // A compact list or string has its length plus one in front.
        let one_item = 2;
        let request = header(ALTER_PARTITION_REASSIGNMENTS, 0).raw(&[no_tags]).i32(TIMEOUT_MS);
        let request = request.raw(&[one_item, TOPIC.len() as u8 + 1]).raw(TOPIC.as_bytes());
        let request = request.raw(&[one_item]).i32(0).raw(&[replicas.len() as u8 + 1]);
        let request = replicas.iter().fold(request, |request, replica| request.i32(*replica));
        // The partition, the topic and the request each end with their tagged fields.
        self.call(request.raw(&[no_tags; 3]))?.reassignment()
    }

    /// Elects the first replica (ElectLeaders).
    pub fn elect_preferred(self) -> io::Result<()> {
        let preferred = [0];
        let request = header(ELECT_LEADERS, 1).raw(&preferred).partition().i32(TIMEOUT_MS);
        let mut response = self.call(request)?;
        let _throttle_time = response.i32()?;
        response.success()?;
        response.partition()
    }
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("an invalid record batch: {error}"))
}

/// A message set of format 1 with one message, which has no key.
fn message(value: &[u8]) -> Vec<u8> {
    let magic_and_attributes = [1, 0];
    let timestamp = 0;
    let no_key = -1;
    let body =
        Writer::default().raw(&magic_and_attributes).i64(timestamp).i32(no_key).bytes(value).0;

    let mut crc = flate2::Crc::new();
    crc.update(&body);
    let message = Writer::default().raw(&crc.sum().to_be_bytes()).raw(&body);
    // In a set, each message follows its offset and its size.
    Writer::default().i64(0).bytes(&message.0).0
}

fn message_values(set: Vec<u8>) -> io::Result<Vec<Vec<u8>>> {
    let end = set.len() as u64;
    let mut set = Reader(io::Cursor::new(set));
    let mut values = Vec::new();
    while set.0.position() < end {
        // These are the offset (8 bytes), size (4), CRC (4), magic (1), attributes (1) and
        // timestamp (8).
        let _offset_to_timestamp = set.take(26)?;
        let _key = set.bytes()?;
        values.push(set.bytes()?);
    }
    Ok(values)
}

fn batch_values(mut batches: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut values = Vec::new();
    while !batches.is_empty() {
        let size = batch::verify(batches).map_err(invalid)?.bytes as usize;
        let (first, rest) = batches.split_at(size);
        for record in batch::records(first).map_err(invalid)? {
            values.push(record.map_err(invalid)?.value.unwrap_or_default().to_vec());
        }
        batches = rest;
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reassignment(whole: i16, message: &[u8], partition: i16) -> Result<(), String> {
        let frame = Writer::default().raw(&[0]).i32(0).i16(whole).raw(message);
        let frame = frame.raw(b"\x02\x06drill\x02").i32(0).i16(partition).raw(&[0; 4]);
        Reader(io::Cursor::new(frame.0)).reassignment().map_err(|error| error.to_string())
    }

    #[test]
    fn a_reassignment_fails_if_the_request_or_its_partition_is_refused() {
        for message in [b"\x00".as_slice(), b"\x01", b"\x03ok"] {
            assert_eq!(reassignment(0, message, 0), Ok(()));
            assert!(reassignment(41, message, 0).unwrap_err().ends_with("error 41"));
            assert!(reassignment(0, message, 39).unwrap_err().ends_with("error 39"));
        }
    }
}
