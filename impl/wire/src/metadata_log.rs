//! Decodes the records of Kafka's `__cluster_metadata` log that describe its topics.
//!
//! A value begins with three varints: the constant 1, the record type and the version. Only the
//! leading fields, which all versions share, are read.

use super::codec::{Codec, Decoded, Reader, TopicId, Version};

/// One decoded record of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    Topic {
        name: &'a str,
        id: TopicId,
    },
    Partition {
        index: i32,
        topic: TopicId,
        replicas: Vec<i32>,
        leader_epoch: i32,
    },
    /// A setting is changed, or deleted if `value` is `None`.
    Config {
        resource_type: i8,
        resource: &'a str,
        name: &'a str,
        value: Option<&'a str>,
    },
    /// Kafka's `PartitionChangeRecord`. The change may have started a new leader epoch.
    Altered {
        index: i32,
        topic: TopicId,
    },
    RemoveTopic(TopicId),
    /// The lowest producer id that has not been allocated.
    NextProducerId(i64),
    Acl,
    Other,
}

// Kafka's numbers for the types of metadata records.
const TOPIC_RECORD: u8 = 2;
const PARTITION_RECORD: u8 = 3;
const CONFIG_RECORD: u8 = 4;
const PARTITION_CHANGE_RECORD: u8 = 5;
const REMOVE_TOPIC_RECORD: u8 = 9;
const PRODUCER_IDS_RECORD: u8 = 15;
const ACCESS_CONTROL_ENTRY_RECORD: u8 = 18;

fn read<'a, T: Codec<'a>>(reader: &mut Reader<'a>) -> Decoded<T> {
    T::read(reader, "field", Version { number: 0, flexible: true })
}

impl<'a> Change<'a> {
    pub fn decode(value: &'a [u8]) -> Decoded<Self> {
        let reader = &mut Reader::new(value, "metadata record");
        // Each of the three varints is below 128, and so takes one byte.
        let [_, kind, _] = reader.fixed("type and version")?;

        // Each `read` consumes the next field, and takes its encoding from the type that receives
        // it. So the fields are written here in the order of Kafka's schema for that record.
        Ok(match kind {
            TOPIC_RECORD => Self::Topic { name: read(reader)?, id: read(reader)? },
            PARTITION_RECORD => {
                let index = read(reader)?;
                let topic = read(reader)?;
                let replicas = read(reader)?;
                let _isr: Vec<i32> = read(reader)?;
                let _removing_replicas: Vec<i32> = read(reader)?;
                let _adding_replicas: Vec<i32> = read(reader)?;
                let _leader: i32 = read(reader)?;
                Self::Partition { index, topic, replicas, leader_epoch: read(reader)? }
            }
            CONFIG_RECORD => Self::Config {
                resource_type: read(reader)?,
                resource: read(reader)?,
                name: read(reader)?,
                value: read(reader)?,
            },
            PARTITION_CHANGE_RECORD => Self::Altered { index: read(reader)?, topic: read(reader)? },
            REMOVE_TOPIC_RECORD => Self::RemoveTopic(read(reader)?),
            PRODUCER_IDS_RECORD => {
                // Skip the id and epoch of the broker that got this block of producer ids.
                reader.fixed::<12>("broker")?;
                Self::NextProducerId(read(reader)?)
            }
            ACCESS_CONTROL_ENTRY_RECORD => Self::Acl,
            _ => Self::Other,
        })
    }
}
