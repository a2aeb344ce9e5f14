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

fn read<'a, T: Codec<'a>>(reader: &mut Reader<'a>) -> Decoded<T> {
    T::read(reader, "field", Version { number: 0, flexible: true })
}

impl<'a> Change<'a> {
    pub fn decode(value: &'a [u8]) -> Decoded<Self> {
        let it = &mut Reader::new(value, "metadata record");
        let [_, kind, _] = it.fixed("type and version")?;
        Ok(match kind {
            2 => Self::Topic { name: read(it)?, id: read(it)? },
            3 => {
                let (index, topic, replicas) = (read(it)?, read(it)?, read(it)?);
                // Skip the ISR, the removing and the adding replicas, and the leader.
                (0..3).try_for_each(|_| read::<Vec<i32>>(it).map(drop))?;
                read::<i32>(it)?;
                Self::Partition { index, topic, replicas, leader_epoch: read(it)? }
            }
            4 => Self::Config {
                resource_type: read(it)?,
                resource: read(it)?,
                name: read(it)?,
                value: read(it)?,
            },
            5 => Self::Altered { index: read(it)?, topic: read(it)? },
            9 => Self::RemoveTopic(read(it)?),
            15 => {
                // Skip the id and epoch of the broker that got this block of producer ids.
                it.fixed::<12>("broker")?;
                Self::NextProducerId(read(it)?)
            }
            18 => Self::Acl,
            _ => Self::Other,
        })
    }
}
