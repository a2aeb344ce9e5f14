//! The command `klog produce`: an idempotent producer with acks=all, for lines of text.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read};
use std::ops::Range;
use std::time::UNIX_EPOCH;

use murmur2::{KAFKA_SEED, murmur2};
use serde_json::json;

use super::leaders::{Leaders, check};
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
    (!text.is_empty()).then(|| text.replace("\\t", "\t")).ok_or("write at least one character")
}

struct Producer<'a> {
    leaders: Leaders<'a>,
    id: (i64, i16),
    sequences: BTreeMap<i32, i32>,
}

impl Arguments {
    /// Produces each line of `input`, and returns the command's output once all lines are
    /// acknowledged.
    pub fn run(&self, input: impl Read) -> Result<String, OperatorError> {
        let topic = self.name.required("produce")?;
        let mut open = 0..0;
        let sent = self.send_all(topic, BufReader::with_capacity(CHUNK_BYTES, input), &mut open);
        let Range { start: count, end } = open;
        let more =
            if count < end { format!(", and some up to line {end} may be") } else { String::new() };
        let at = |why| format!("{why}; the first {count} lines are stored{more}");
        sent.map_err(|error| match error {
            _ if end == 0 => error,
            OperatorError::Refused(why) => OperatorError::Refused(at(why)),
            OperatorError::Unavailable(why) => OperatorError::Unavailable(at(why)),
        })?;
        let text = format!("Records written to {topic}: {count}.\n");
        Ok(self.access.printed(text, &json!({"name": topic, "records": count})))
    }

    /// Sends the whole input. `open` tracks the lines, counted from 0, that have been sent but may
    /// not be acknowledged yet.
    fn send_all(
        &self,
        topic: &str,
        mut input: BufReader<impl Read>,
        open: &mut Range<usize>,
    ) -> Result<(), OperatorError> {
        let leaders = Leaders::of(&self.access, topic, true)?;
        let partitions = leaders.partitions(self.partition)?;
        let mut producer = Producer::new(leaders, partitions[0])?;
        for turn in producer.id.0 as usize.. {
            let (lines, mut batches) =
                (read_lines(&mut input, open.start)?, BTreeMap::<_, Vec<_>>::new());
            if lines.is_empty() {
                break;
            }
            let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
            for (number, line) in (open.start + 1..).zip(&lines) {
                let why = || format!("line {number} lacks the separator; give it a key");
                let (key, value) = self.split(line).ok_or_else(|| OperatorError::Refused(why()))?;
                let at = key.map_or(turn, |key| (murmur2(key, KAFKA_SEED) & 0x7fff_ffff) as usize);
                let record = NewRecord { key, value: Some(value), timestamp, headers: &[] };
                batches.entry(partitions[at % partitions.len()]).or_default().push(record);
            }
            open.end += lines.len();
            batches
                .iter()
                .try_for_each(|(partition, records)| producer.send(*partition, records))?;
            open.start = open.end;
        }
        Ok(())
    }

    fn split<'a>(&self, line: &'a [u8]) -> Option<(Option<&'a [u8]>, &'a [u8])> {
        let Some(separator) = &self.key_separator else { return Some((None, line)) };
        let at = line.windows(separator.len()).position(|it| it == separator.as_bytes())?;
        Some((Some(&line[..at]), &line[at + separator.len()..]))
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
        let (mut line, number) = (Vec::new(), before + lines.len() + 1);
        let refused = |why: &str| OperatorError::Refused(format!("line {number} {why}"));
        let read = input.take(MAX_LINE_BYTES as u64).read_until(b'\n', &mut line);
        read.map_err(|error| refused(&format!("cannot be read: {error}; pipe text in")))?;
        match (number, &line[..]) {
            (_, []) => break,
            _ if line.len() == MAX_LINE_BYTES => return Err(refused("reaches 64 MiB; split it")),
            (1, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
                return Err(refused("is in UTF-16; convert it with `iconv -f UTF-16`"));
            }
            (1, [0xef, 0xbb, 0xbf, ..]) => drop(line.drain(..3)),
            _ => {}
        }
        line.pop_if(|it| *it == b'\n');
        line.pop_if(|it| *it == b'\r');
        lines.push(line);
    }
    Ok(lines)
}

impl<'a> Producer<'a> {
    fn new(mut leaders: Leaders<'a>, partition: i32) -> Result<Self, OperatorError> {
        let topic = leaders.topic;
        let id = leaders.ask(partition, |leader| {
            let it: wire::InitProducerIdResponse = leader.call(&wire::InitProducerIdRequest {
                transactional_id: None,
                transaction_timeout_ms: TIMEOUT_MS,
                producer_id: -1,
                producer_epoch: -1,
            })?;
            check(("write to", topic), it.error, None).map(|()| (it.producer_id, it.producer_epoch))
        })?;
        Ok(Self { leaders, id, sequences: BTreeMap::new() })
    }

    fn send(&mut self, partition: i32, records: &[NewRecord<'_>]) -> Result<(), OperatorError> {
        let (name, sequence) = (self.leaders.topic, self.sequences.entry(partition).or_default());
        let mut bytes = batch::build(records).expect("the lines are bounded");
        batch::sign(&mut bytes, self.id, *sequence);
        let partitions = vec![wire::ProducePartition { partition, records: Some(&bytes) }];
        let topics = vec![wire::ProduceTopic { name, partitions }];
        let request = wire::ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topics,
        };
        let is_stored = self.leaders.ask(partition, |leader| {
            let response: wire::ProduceResponse<'_> = leader.call(&request)?;
            let it = response
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .next()
                .ok_or_else(incomplete)?;
            match it.error {
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge if records.len() > 1 => {
                    Ok(false)
                }
                error => check(("write to", name), error, it.error_message).map(|()| true),
            }
        })?;
        if !is_stored {
            return records
                .chunks(records.len().div_ceil(2))
                .try_for_each(|it| self.send(partition, it));
        }
        *sequence = sequence.wrapping_add(records.len() as i32) & i32::MAX;
        Ok(())
    }
}
