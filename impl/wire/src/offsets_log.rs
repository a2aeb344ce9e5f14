//! The keys and values of `__consumer_offsets`, as Kafka writes them for classic groups.
//!
//! A key begins with its type, and a value with its version.
//!
//! `messages.rs` explains the notation.

use super::codec::{Codec, Decoded, Reader, TopicId, Version, write_tagged_field, write_varint};
use super::schema::{ApiSpec, ascending, codec, field_default, structs};

// These records belong to no API, so only the versions matter. A key's type serves as its version.
const KEYS: ApiSpec = ApiSpec { key: -1, min: 0, max: 2, default: 0, first_flexible: i16::MAX };
const VALUES: ApiSpec = ApiSpec { key: -1, min: 0, max: 4, default: 4, first_flexible: 4 };

structs! {
    KEYS;
    /// The key of a committed offset. Its type is 1, or 0 in old logs.
    struct OffsetKey<'a> {
        [0..] group: &'a str,
        [0..] topic: &'a str,
        [0..] partition: i32,
    }
    /// The key of a group's metadata. Its type is 2.
    struct GroupKey<'a> {
        [0..] group: &'a str,
    }
}

structs! {
    VALUES;
    /// Kafka's `OffsetCommitValue`.
    struct OffsetValue<'a> {
        [0..] offset: i64,
        [3..] leader_epoch: i32 = -1,
        [0..] metadata: &'a str,
        [0..] commit_timestamp: i64,
    } unused {
        [1] expire_timestamp: i64 = -1,
    } tagged {
        [4..] tag 0 topic_id: TopicId = TopicId::default(),
    }
    /// Kafka's `GroupMetadataValue`.
    struct GroupValue<'a> {
        [0..] protocol_type: &'a str,
        [0..] generation: i32,
        [0..] protocol: Option<&'a str>,
        [0..] leader: Option<&'a str>,
        [2..] current_state_timestamp: i64 = -1,
        [0..] members: Vec<MemberValue<'a>>,
    }
    /// Kafka's `MemberMetadata`.
    struct MemberValue<'a> {
        [0..] member_id: &'a str,
        [3..] group_instance_id: Option<&'a str> = None,
        [0..] client_id: &'a str,
        [0..] client_host: &'a str,
        [1..] rebalance_timeout: i32 = -1,
        [0..] session_timeout: i32,
        [0..] subscription: &'a [u8],
        [0..] assignment: &'a [u8],
    }
}

/// A record. Without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry<'a> {
    Offset(OffsetKey<'a>, Option<OffsetValue<'a>>),
    Group(GroupKey<'a>, Option<GroupValue<'a>>),
}

impl<'a> Entry<'a> {
    /// Encodes the record's key and value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        match self {
            Self::Offset(key, value) => (write(KEYS, 1, key), value.as_ref().map(write_value)),
            Self::Group(key, value) => (write(KEYS, 2, key), value.as_ref().map(write_value)),
        }
    }

    /// Decodes a record. Returns `None` if it is malformed or of another type.
    pub fn decode(key: &'a [u8], value: &'a [u8]) -> Option<Self> {
        // A key begins with its type in two bytes. Types 0 and 1 are committed offsets, and 2 is a
        // group. `read` rejects any higher type, such as those of the newer group protocols.
        match key {
            [0, 0 | 1, ..] => Some(Self::Offset(read(KEYS, key)?, Some(read(VALUES, value)?))),
            _ => Some(Self::Group(read(KEYS, key)?, Some(read(VALUES, value)?))),
        }
    }
}

fn write_value<'a, T: Codec<'a>>(value: &T) -> Vec<u8> {
    write(VALUES, VALUES.default, value)
}

/// Encodes a key or a value after `number`, which is the key's type or the value's version.
fn write<'a, T: Codec<'a>>(spec: ApiSpec, number: i16, value: &T) -> Vec<u8> {
    let mut bytes = number.to_be_bytes().to_vec();
    T::write(value, &mut bytes, spec.version(number));
    bytes
}

fn read<'a, T: Codec<'a>>(spec: ApiSpec, bytes: &'a [u8]) -> Option<T> {
    let (number, rest) = bytes.split_first_chunk()?;
    let number = i16::from_be_bytes(*number);
    if !(0..=spec.max).contains(&number) {
        return None;
    }
    Reader::new(rest, "record").message("record", spec.version(number)).ok()
}

/// Decodes the topics and partitions in a consumer's assignment.
pub fn assigned(assignment: &[u8]) -> Option<Vec<super::TopicPartitions<'_>>> {
    // In every version the topics directly follow the version number.
    Vec::read(&mut Reader::new(assignment.get(2..)?, "assignment"), "topics", KEYS.version(0)).ok()
}
