//! The command `klog produce`: an idempotent producer with acks=all, for lines of text.
//!
//! The input is sent in *chunks*: the lines that can be read without waiting. Each chunk becomes
//! one batch for each partition that it has lines for.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read};
use std::ops::Range;
use std::time::UNIX_EPOCH;

use murmur2::{KAFKA_SEED, murmur2};
use serde_json::json;

use super::leaders::{Leaders, Use, check};
use super::topic::Name;
use super::{Access, OperatorError, TIMEOUT_MS, incomplete};
use crate::storage::log::batch::{self, NewRecord};
use crate::types::ErrorCode;
use crate::wire;

/// How much input is sent together, if it is available without waiting. The value is the Java
/// producer's default `batch.size`.
const CHUNK_BYTES: usize = 16 << 10;

const MAX_LINE_BYTES: usize = 64 << 20;

/// The arguments of `klog produce`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    name: Name,
    /// Split each line into key and value at the first TEXT; `\t` is a tab
    #[arg(long, value_name = "TEXT", value_parser = separator)]
    key_separator: Option<String>,
    /// Write to this partition [default: hash the key as Java's producer does, or else rotate]
    #[arg(long)]
    partition: Option<i32>,
    #[command(flatten)]
    access: Access,
}

pub(super) fn separator(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        return Err("write at least one character");
    }
    Ok(text.replace("\\t", "\t"))
}

struct Producer<'a> {
    leaders: Leaders<'a>,
    id: i64,
    epoch: i16,
    /// The next sequence number for each partition.
    sequences: BTreeMap<i32, i32>,
}

impl Arguments {
    /// Produces each line of `input`, and returns the command's output once all lines are
    /// acknowledged.
    pub fn run(&self, input: impl Read) -> Result<String, OperatorError> {
        let topic = self.name.required("produce")?;
        let input = BufReader::with_capacity(CHUNK_BYTES, input);
        let leaders = Leaders::of(&self.access, topic, Use::Write)?;
        let partitions = leaders.partitions(self.partition)?;

        // Any broker can give out a producer id, so the first partition's leader is asked.
        let producer = Producer::new(leaders, partitions[0])?;

        let mut in_flight = 0..0;
        if let Err(error) = self.send_all(producer, &partitions, input, &mut in_flight) {
            return Err(with_progress(error, in_flight));
        }

        let count = in_flight.start;
        let text = format!("Records written to {topic}: {count}.\n");
        Ok(self.access.printed(text, &json!({"name": topic, "records": count})))
    }

    /// Sends the whole input. `in_flight` tracks the lines, counted from 0, that have been sent but
    /// may not be acknowledged yet.
    #[expect(clippy::disallowed_methods, reason = "a record has a timestamp")]
    fn send_all(
        &self,
        mut producer: Producer<'_>,
        partitions: &[i32],
        mut input: BufReader<impl Read>,
        in_flight: &mut Range<usize>,
    ) -> Result<(), OperatorError> {
        // Lines without a key go to the next partition with each chunk. Starting at the producer id
        // spreads short runs of the command over the partitions too.
        for turn in producer.id as usize.. {
            let lines = read_lines(&mut input, in_flight.start)?;
            if lines.is_empty() {
                break;
            }

            let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
            let mut batches = BTreeMap::<_, Vec<_>>::new();
            for (number, line) in (in_flight.start + 1..).zip(&lines) {
                let Some((key, value)) = self.split(line) else {
                    let why = format!("line {number} lacks the separator; give it a key");
                    return Err(OperatorError::Refused(why));
                };
                // A key goes to the same partition as with Java's producer, which clears the sign
                // bit of the hash and takes the remainder.
                let choice = match key {
                    Some(key) => (murmur2(key, KAFKA_SEED) & 0x7fff_ffff) as usize,
                    None => turn,
                };
                let record = NewRecord { key, value: Some(value), timestamp, headers: &[] };
                batches.entry(partitions[choice % partitions.len()]).or_default().push(record);
            }

            // If a send fails, `in_flight` tells the user which lines are stored for certain, and
            // which only may be.
            in_flight.end += lines.len();
            for (partition, records) in &batches {
                producer.send(*partition, records)?;
            }
            in_flight.start = in_flight.end;
        }
        Ok(())
    }

    /// Splits a line into key and value. Returns `None` if it lacks the separator.
    fn split<'a>(&self, line: &'a [u8]) -> Option<(Option<&'a [u8]>, &'a [u8])> {
        let Some(separator) = &self.key_separator else { return Some((None, line)) };
        let position =
            line.windows(separator.len()).position(|window| window == separator.as_bytes())?;
        Some((Some(&line[..position]), &line[position + separator.len()..]))
    }
}

/// Adds to an error how many lines are stored. A bad line also holds back the lines before it in
/// its chunk, so its number does not tell.
fn with_progress(error: OperatorError, in_flight: Range<usize>) -> OperatorError {
    let Range { start: stored, end: sent } = in_flight;
    let progress = if sent == 0 {
        "no line is stored".to_owned()
    } else if stored == sent {
        format!("the first {stored} lines are stored")
    } else {
        format!("the first {stored} lines are stored, and some up to line {sent} may be")
    };

    match error {
        OperatorError::Refused(why) => OperatorError::Refused(format!("{why}; {progress}")),
        OperatorError::Unavailable(why) => OperatorError::Unavailable(format!("{why}; {progress}")),
    }
}

/// Reads the next line and any further lines that are already buffered. `before` is the number of
/// lines read so far.
fn read_lines(
    input: &mut BufReader<impl Read>,
    before: usize,
) -> Result<Vec<Vec<u8>>, OperatorError> {
    let mut lines = Vec::new();
    while lines.is_empty() || input.buffer().contains(&b'\n') {
        let number = before + lines.len() + 1;
        let mut line = Vec::new();
        let refused = |why: &str| OperatorError::Refused(format!("line {number} {why}"));
        let read = input.take(MAX_LINE_BYTES as u64).read_until(b'\n', &mut line);
        read.map_err(|error| refused(&format!("cannot be read: {error}; pipe text in")))?;

        // The first line may begin with a byte order mark.
        match (number, &line[..]) {
            (_, []) => break,
            _ if line.len() == MAX_LINE_BYTES => return Err(refused("reaches 64 MiB; split it")),
            (1, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
                return Err(refused("is in UTF-16; convert it with `iconv -f UTF-16`"));
            }
            // That of UTF-8 is dropped.
            (1, [0xef, 0xbb, 0xbf, ..]) => drop(line.drain(..3)),
            _ => {}
        }

        line.pop_if(|byte| *byte == b'\n');
        line.pop_if(|byte| *byte == b'\r');
        lines.push(line);
    }
    Ok(lines)
}

impl<'a> Producer<'a> {
    fn new(mut leaders: Leaders<'a>, partition: i32) -> Result<Self, OperatorError> {
        let topic = leaders.topic;
        let (id, epoch) = leaders.ask(partition, |leader| {
            let response: wire::InitProducerIdResponse =
                leader.call(&wire::InitProducerIdRequest {
                    transactional_id: None,
                    transaction_timeout_ms: TIMEOUT_MS,
                    producer_id: -1,
                    producer_epoch: -1,
                })?;
            check("write to", topic, response.error, None)?;
            Ok((response.producer_id, response.producer_epoch))
        })?;
        Ok(Self { leaders, id, epoch, sequences: BTreeMap::new() })
    }

    /// Sends the records as one batch, or in halves if the broker finds that batch too large.
    fn send(&mut self, partition: i32, records: &[NewRecord<'_>]) -> Result<(), OperatorError> {
        let name = self.leaders.topic;
        let sequence = self.sequences.entry(partition).or_default();
        let mut bytes = batch::build(records).expect("the lines are bounded");
        batch::sign(&mut bytes, (self.id, self.epoch), *sequence);

        let partitions = vec![wire::ProducePartition { partition, records: Some(&bytes) }];
        let topics = vec![wire::ProduceTopic { name, partitions }];
        let request = wire::ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topics,
        };

        // `ask` retries across a failover. The sequence number keeps a retry from duplicating
        // records.
        let is_stored = self.leaders.ask(partition, |leader| {
            let response: wire::ProduceResponse<'_> = leader.call(&request)?;
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            let result = results.next().ok_or_else(incomplete)?;
            match result.error {
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge if records.len() > 1 => {
                    Ok(false)
                }
                error => check("write to", name, error, result.error_message).map(|()| true),
            }
        })?;
        if !is_stored {
            let mut halves = records.chunks(records.len().div_ceil(2));
            return halves.try_for_each(|half| self.send(partition, half));
        }

        // As in Kafka, sequence numbers wrap around to 0.
        *sequence = sequence.wrapping_add(records.len() as i32) & i32::MAX;
        Ok(())
    }
}
