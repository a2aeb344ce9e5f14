//! Kafka's wire protocol: frames, headers, and the messages that this crate supports ([`ApiId`]).
//!
//! A frame is a 4-byte big-endian length, a header and a message. Each message is described once,
//! in `wire/messages.rs`; `wire/schema.rs` derives its structs and codec from that description, and
//! `wire/codec.rs` encodes the field types.
//!
//! A decoder never panics. It checks each count and length against the remaining bytes before it
//! allocates. It skips unknown tagged fields, and rejects trailing bytes. Records and strings are
//! borrowed, and arrays take at most 32 bytes of memory per byte of the frame. The frame size limit
//! ([`next_frame`]) therefore also limits memory. A request's arrays take at most 16 MiB. An
//! undefined number is `None` in memory and −1 only on the wire.
//!
//! An encoder panics on an unsupported version, an offset above `i64::MAX`, a string longer than
//! 32,767 bytes, or a frame longer than [`MAX_FRAME_BYTES`].

#![cfg_attr(not(test), forbid(clippy::disallowed_methods))]

mod codec;
mod error;
mod messages;
#[expect(missing_docs, reason = "the names are Kafka's")]
pub mod metadata_log;
#[expect(missing_docs, reason = "the names are Kafka's")]
pub mod offsets_log;
mod schema;
#[cfg(test)]
mod tests;

pub(crate) use codec::Codec;
pub use codec::{EpochEnd, IsolationLevel, LeaderRecoveryState, TopicId};
pub use error::{DecodeError, Reason};
pub use messages::*;

use std::fmt;
use std::ops::RangeInclusive;

use codec::{Decoded, Reader, Version, write_varint};

/// The longest frame accepted or sent, in bytes after the length prefix: Kafka's default of
/// `socket.request.max.bytes`.
pub const MAX_FRAME_BYTES: u32 = 100 * 1024 * 1024;

/// The memory limit for the arrays of one request. It is enough for 100,000 partitions.
const REQUEST_MEMORY_BYTES: usize = 16 << 20;

/// Bytes of the length prefix.
const PREFIX: usize = 4;

/// The encoding of header fields. The client id has an INT16 length even in a flexible header.
const HEADER_FIELDS: Version = Version { number: 0, flexible: false };

const API_VERSIONS_KEY: i16 = 18;

impl ApiId {
    /// Kafka's API key.
    pub fn key(self) -> i16 {
        self.spec().key
    }

    /// The version that is used unless another is given.
    pub fn version(self) -> i16 {
        self.spec().default
    }

    /// All supported versions.
    pub fn versions(self) -> RangeInclusive<i16> {
        self.spec().min..=self.spec().max
    }

    #[inline]
    fn encoding(self, version: i16) -> Version {
        assert!(self.versions().contains(&version), "{self:?} version {version} is not supported");
        self.spec().version(version)
    }

    /// The ApiVersions response header is never flexible, so that any client can read it (KIP-511).
    #[inline]
    fn response_header(self, version: Version) -> Version {
        Version { flexible: version.flexible && self.key() != API_VERSIONS_KEY, ..version }
    }
}

/// A message that can be sent as a request.
pub trait RequestCodec<'a>: Codec<'a> {
    /// The API that the request belongs to.
    const API_ID: ApiId;

    /// How many partitions the request names, over all its topics.
    fn partition_count(&self) -> usize {
        0
    }
}

/// A message that can be sent as a response.
pub trait ResponseCodec<'a>: Codec<'a> {
    /// The API that the response belongs to.
    const API_ID: ApiId;
    /// The name that decode errors report.
    const LABEL: &'static str;
}

/// Number by which a response is matched to its request. Chosen by the requester; any value is
/// legal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CorrelationId(pub i32);

impl fmt::Display for CorrelationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A request header. It has version 2 if the message uses the flexible encoding, and version 1
/// otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Header<'a> {
    pub api: ApiId,
    /// The version of the message that follows, which the response must use too.
    pub version: i16,
    pub correlation_id: CorrelationId,
    pub client_id: Option<&'a str>,
}

/// Appends one request frame to `out`, in the version of [`ApiId::version`].
pub fn encode_request<'a, M: RequestCodec<'a>>(
    out: &mut Vec<u8>,
    correlation_id: CorrelationId,
    client_id: Option<&str>,
    message: &M,
) {
    encode_versioned_request(out, M::API_ID.version(), correlation_id, client_id, message);
}

/// Appends one request frame to `out`, omitting the fields that `version` lacks.
pub fn encode_versioned_request<'a, M: RequestCodec<'a>>(
    out: &mut Vec<u8>,
    version: i16,
    correlation_id: CorrelationId,
    client_id: Option<&str>,
    message: &M,
) {
    let version = M::API_ID.encoding(version);
    write_frame(out, |out| {
        i16::write(&M::API_ID.key(), out, HEADER_FIELDS);
        i16::write(&version.number, out, HEADER_FIELDS);
        i32::write(&correlation_id.0, out, HEADER_FIELDS);
        Option::<&str>::write(&client_id, out, HEADER_FIELDS);
        if version.flexible {
            // The header has no tagged fields.
            write_varint(out, 0);
        }
        M::write(message, out, version);
    });
}

impl<'a> RequestBody<'a> {
    /// Reads one request frame, length prefix included.
    #[inline]
    pub fn decode(frame: &'a [u8]) -> Decoded<(Header<'a>, Self)> {
        let mut reader = open_frame(frame, "RequestHeader")?;
        let header = read_request_header(&mut reader)?;
        let body = Self::read(&mut reader, header.api, header.version)?;
        Ok((header, body))
    }
}

fn read_request_header<'a>(reader: &mut Reader<'a>) -> Decoded<Header<'a>> {
    let key = i16::read(reader, "api key", HEADER_FIELDS)?;
    let version = i16::read(reader, "api version", HEADER_FIELDS)?;
    let Some(api) = ApiId::find(key, version) else {
        return Err(reader.error("api version", Reason::UnsupportedApi { key, version }));
    };

    let correlation_id = CorrelationId(i32::read(reader, "correlation id", HEADER_FIELDS)?);
    let client_id = Option::<&str>::read(reader, "client id", HEADER_FIELDS)?;
    reader.skip_tagged_fields(api.spec().version(version))?;

    reader.memory_limit = REQUEST_MEMORY_BYTES;
    // librdkafka's request for all topics has three trailing bytes, which Kafka ignores.
    reader.is_padded = api == ApiId::Metadata;
    Ok(Header { api, version, correlation_id, client_id })
}

/// Appends one response frame to `out`, in the version of [`ApiId::version`].
pub fn encode_response<'a, M: ResponseCodec<'a>>(
    out: &mut Vec<u8>,
    correlation_id: CorrelationId,
    message: &M,
) {
    encode_versioned_response(out, M::API_ID.version(), correlation_id, message);
}

/// Appends one response frame to `out`, omitting the fields that `version` lacks.
pub fn encode_versioned_response<'a, M: ResponseCodec<'a>>(
    out: &mut Vec<u8>,
    version: i16,
    correlation_id: CorrelationId,
    message: &M,
) {
    let version = M::API_ID.encoding(version);

    let header = M::API_ID.response_header(version);
    write_frame(out, |out| {
        i32::write(&correlation_id.0, out, HEADER_FIELDS);
        if header.flexible {
            write_varint(out, 0);
        }
        M::write(message, out, version);
    });
}

/// Splits a fetch response into the pieces before, between and after its non-empty record sets, so
/// that the caller can send the records separately. `frame` is the response encoded with empty (not
/// null) record sets. `lengths` has the size in bytes of each partition's records.
pub fn frame_around_records(frame: &[u8], version: i16, lengths: &[usize]) -> Vec<Vec<u8>> {
    const OURS: &str = "we have encoded it";
    // Decode the frame to find where each partition's records belong. The versions of Fetch that
    // name topics instead of giving their ids are a message of their own, `FetchByName`.
    let (api, partitions): (_, Vec<_>) = if ApiId::Fetch.versions().contains(&version) {
        let (_, response) =
            decode_versioned_response::<FetchResponse<'_>>(frame, version).expect(OURS);
        (ApiId::Fetch, response.topics.into_iter().flat_map(|topic| topic.partitions).collect())
    } else {
        let (_, response) =
            decode_versioned_response::<FetchByNameResponse<'_>>(frame, version).expect(OURS);
        (
            ApiId::FetchByName,
            response.topics.into_iter().flat_map(|topic| topic.partitions).collect(),
        )
    };
    let version = api.encoding(version);

    let mut pieces = Vec::new();
    let mut piece_start = 0;
    for (partition, &length) in partitions.iter().zip(lengths) {
        if length == 0 {
            continue;
        }
        // The decoded records borrow from the frame, so their address gives their position.
        let records_at = partition.records.expect(OURS).as_ptr().addr() - frame.as_ptr().addr();
        // The piece ends with the real length of the records, in place of the length 0. That field
        // directly precedes the records, and `min_size` is its size in this version.
        let mut piece = frame[piece_start..records_at - <&[u8]>::min_size(version)].to_vec();
        codec::write_length(&mut piece, Some(length), version);
        pieces.push(piece);
        piece_start = records_at;
    }
    pieces.push(frame[piece_start..].to_vec());

    // The frame's length prefix must count the records too.
    let piece_bytes: usize = pieces.iter().map(Vec::len).sum();
    let record_bytes: usize = lengths.iter().sum();
    let length = piece_bytes + record_bytes - PREFIX;
    pieces[0][..PREFIX].copy_from_slice(&(length as u32).to_be_bytes());
    pieces
}

/// Reads the flexible header of one response frame, length prefix included. The frame does not say
/// which message follows: the receiver knows that from the request with this correlation id.
pub fn decode_response(frame: &[u8]) -> Result<Response<'_>, DecodeError> {
    read_response_header(frame, Version { number: 1, flexible: true })
}

/// Reads a whole response frame of a known API and version, whether its header is flexible or not.
/// Panics if `version` is not supported.
pub fn decode_versioned_response<'a, M: ResponseCodec<'a>>(
    frame: &'a [u8],
    version: i16,
) -> Result<(CorrelationId, M), DecodeError> {
    let version = M::API_ID.encoding(version);
    let mut response = read_response_header(frame, M::API_ID.response_header(version))?;
    Ok((response.correlation_id, response.body.message(M::LABEL, version)?))
}

fn read_response_header(frame: &[u8], header: Version) -> Decoded<Response<'_>> {
    let mut body = open_frame(frame, "ResponseHeader")?;
    let correlation_id = CorrelationId(i32::read(&mut body, "correlation id", HEADER_FIELDS)?);
    body.skip_tagged_fields(header)?;
    Ok(Response { correlation_id, body })
}

/// A response whose body has not been read yet.
pub struct Response<'a> {
    /// The correlation id of its request.
    pub correlation_id: CorrelationId,
    body: Reader<'a>,
}

impl<'a> Response<'a> {
    /// Reads the body as the message `M`, in the version of [`ApiId::version`].
    pub fn body<M: ResponseCodec<'a>>(mut self) -> Result<M, DecodeError> {
        self.body.message(M::LABEL, M::API_ID.encoding(M::API_ID.version()))
    }
}

/// Appends a length prefix, and the bytes that `write` appends.
fn write_frame(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; PREFIX]);
    write(out);
    let length = out.len() - start - PREFIX;
    assert!(length <= MAX_FRAME_BYTES as usize, "a frame of {length} bytes is too large");
    out[start..start + PREFIX].copy_from_slice(&(length as u32).to_be_bytes());
}

/// The first frame of a stream and what follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameSplit<'a> {
    /// The frame, with its length prefix.
    pub frame: &'a [u8],
    /// The bytes after the frame.
    pub rest: &'a [u8],
}

/// Splits the first frame off a byte stream; `Ok(None)` while it is incomplete.
///
/// A length that is negative or above `limit` is an error immediately, so the receiver need not
/// buffer a frame that it will reject.
pub fn next_frame(stream: &[u8], limit: u32) -> Result<Option<FrameSplit<'_>>, DecodeError> {
    let Some(length) = length_prefix(stream, limit)? else {
        return Ok(None);
    };
    let split = stream.split_at_checked(PREFIX + length);
    Ok(split.map(|(frame, rest)| FrameSplit { frame, rest }))
}

/// Checks that the frame is as long as its prefix says, and returns a reader at the header.
fn open_frame<'a>(frame: &'a [u8], header: &'static str) -> Result<Reader<'a>, DecodeError> {
    let mut reader = Reader::new(frame, header);
    let length = length_prefix(frame, MAX_FRAME_BYTES)?;
    reader.fixed::<PREFIX>("length prefix")?;

    let needed = length.unwrap_or(0) as u64;
    let left = (frame.len() - PREFIX) as u64;
    match left.cmp(&needed) {
        std::cmp::Ordering::Equal => Ok(reader),
        std::cmp::Ordering::Less => Err(reader.error("frame", Reason::Truncated { needed, left })),
        std::cmp::Ordering::Greater => {
            let count = left - needed;
            Err(reader.error("frame", Reason::TrailingBytes { count }))
        }
    }
}

/// The length in the prefix, or `None` if the prefix is not complete.
fn length_prefix(bytes: &[u8], limit: u32) -> Result<Option<usize>, DecodeError> {
    let Some(prefix) = bytes.first_chunk::<PREFIX>() else {
        return Ok(None);
    };
    // Read as unsigned, a negative length is at least 2^31, so the check below rejects it.
    let length = u32::from_be_bytes(*prefix);
    if length > limit.min(i32::MAX as u32) {
        let reason = Reason::FrameTooLarge { length: length.into(), limit: limit.into() };
        return Err(Reader::new(bytes, "frame").error("length prefix", reason));
    }
    Ok(Some(length as usize))
}
