//! The command `klog consume`. It joins no consumer group and commits no offsets.

use std::io::{self, IsTerminal as _, Write};
use std::sync::LazyLock;

use serde_json::json;

use super::leaders::{Leaders, Use, check, pause};
use super::produce::separator;
use super::topic::Name;
use super::{Access, Format, OperatorError, incomplete, shown};
use crate::cli::dump::rows::RecordRow;
use crate::storage::log::batch::{self, BatchError, BatchHeader, Record};
use crate::types::{ErrorCode, Offset};
use crate::wire::{self, IsolationLevel::ReadUncommitted};

const FETCH_BYTES: i32 = 1 << 20;

/// The arguments of `klog consume`.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    name: Name,
    /// Read only this partition
    #[arg(long)]
    partition: Option<i32>,
    /// Start at this offset of --partition [default: the log start]
    #[arg(long, requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Wait for new records instead of stopping at the current end
    #[arg(long)]
    follow: bool,
    /// Stop after this many records
    #[arg(long, value_name = "COUNT")]
    max_messages: Option<u64>,
    /// Print each key and this text before the value; `\t` is a tab
    #[arg(long, value_name = "TEXT", value_parser = separator)]
    key_separator: Option<String>,
    /// Accepted and ignored, for users of Kafka's console consumer.
    #[arg(long = "from-beginning", hide = true)]
    _from_beginning: bool,
    #[command(flatten)]
    access: Access,
}

/// Why printing stops.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
enum Stop {
    Cluster(#[from] OperatorError),
    Output(#[from] io::Error),
}

impl Arguments {
    /// Prints a line for each record. The outer error is a failure to write to `out`.
    pub fn run(&self, out: &mut dyn Write) -> io::Result<Result<(), OperatorError>> {
        match self.print_all(out) {
            Ok(()) => Ok(Ok(())),
            Err(Stop::Cluster(error)) => Ok(Err(error)),
            Err(Stop::Output(error)) => Err(error),
        }
    }

    /// Reads each partition up to its current end, and repeats that with `--follow`.
    fn print_all(&self, out: &mut dyn Write) -> Result<(), Stop> {
        // `leaders` sends each request to a partition's current leader, and retries across a
        // failover. `positions` has the next offset to print in each partition.
        let leaders = &mut Leaders::of(&self.access, self.name.required("consume")?, Use::Read)?;
        let mut positions = Vec::new();
        for partition in leaders.partitions(self.partition)? {
            let from = match self.offset {
                Some(offset) => Offset(offset as u64),
                None => list_offset(leaders, partition, wire::EARLIEST_TIMESTAMP)?,
            };
            positions.push((partition, from));
        }

        let mut left = self.max_messages.unwrap_or(u64::MAX);
        loop {
            for (partition, next) in &mut positions {
                // A new leader withholds the latest offset until its high watermark has caught up,
                // and the request is retried until then. So `end` never misses a committed record.
                // The test below is for inequality, so that an `--offset` beyond the end is
                // fetched, and fails with a message.
                let end = list_offset(leaders, *partition, wire::LATEST_TIMESTAMP)?;
                while left > 0 && *next != end {
                    let bytes = fetch(leaders, *partition, *next)?;
                    self.print_batches(&bytes, *partition, next, &mut left, out)?;
                    // A fetch can also return records that arrived after `end` was read.
                    if bytes.is_empty() || *next > end {
                        break;
                    }
                }
            }

            out.flush()?;
            if !self.follow || left == 0 {
                return Ok(());
            }
            pause();
        }
    }

    /// Prints up to `left` records from offset `next` on, and updates both numbers.
    fn print_batches(
        &self,
        fetched: &[u8],
        partition: i32,
        next: &mut Offset,
        left: &mut u64,
        out: &mut dyn Write,
    ) -> Result<(), Stop> {
        let mut unread = fetched;
        while !unread.is_empty() {
            let invalid = |error| {
                OperatorError::Refused(format!(
                    "at offset {next} of partition {partition} expected {error}; \
                     see `klog dump-log`"
                ))
            };
            let header = match batch::verify(unread) {
                // Kafka may end a response in the middle of a batch.
                Err(BatchError::Short { .. }) if unread.len() < fetched.len() => break,
                other => other.map_err(invalid)?,
            };

            let bytes = unread.split_off(..header.bytes as usize).expect("it is whole");
            for record in batch::unpack(bytes, header).map_err(invalid)?.records() {
                let record = record.map_err(invalid)?;

                // A fetch returns whole batches, so the first may begin before `next`. Control
                // records are transaction markers, which consumers never see.
                if *left > 0 && record.offset >= *next && !header.is_control() {
                    self.print(partition, &header, &record, out)?;
                    *left -= 1;
                }
            }
            *next = header.next_offset();
        }
        Ok(())
    }

    fn print(
        &self,
        partition: i32,
        header: &BatchHeader,
        record: &Record<'_>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        if self.access.format == Format::Json {
            let mut row = json!(RecordRow::of(header, record));
            row["partition"] = json!(partition);
            return writeln!(out, "{row}");
        }
        if let Some(separator) = &self.key_separator {
            write_bytes(record.key, out)?;
            out.write_all(separator.as_bytes())?;
        }
        write_bytes(record.value, out)?;
        writeln!(out)
    }
}

/// Writes the bytes unchanged, except that control characters are replaced if stdout is a terminal.
fn write_bytes(bytes: Option<&[u8]>, out: &mut dyn Write) -> io::Result<()> {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    let bytes = bytes.unwrap_or(b"null");
    if *IS_TERMINAL {
        write!(out, "{}", shown(&String::from_utf8_lossy(bytes)))
    } else {
        out.write_all(bytes)
    }
}

fn list_offset(
    leaders: &mut Leaders<'_>,
    partition: i32,
    timestamp: i64,
) -> Result<Offset, OperatorError> {
    let name = leaders.topic;
    let partitions = vec![wire::ListPartition { partition, current_leader_epoch: None, timestamp }];
    let topics = vec![wire::ListTopic { name, partitions }];
    let request =
        wire::ListOffsetsRequest { replica_id: None, isolation_level: ReadUncommitted, topics };

    leaders.ask(partition, |leader| {
        let response: wire::ListOffsetsResponse<'_> = leader.call(&request)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let result = results.next().ok_or_else(incomplete)?;
        check("read", name, result.error, None)?;
        result.offset.ok_or_else(incomplete)
    })
}

fn fetch(
    leaders: &mut Leaders<'_>,
    partition: i32,
    offset: Offset,
) -> Result<Vec<u8>, OperatorError> {
    let name = leaders.topic;
    let partitions = vec![wire::FetchPartition {
        partition,
        current_leader_epoch: None,
        fetch_offset: offset,
        last_fetched_epoch: None,
        log_start_offset: None,
        partition_max_bytes: FETCH_BYTES,
    }];
    let request = wire::FetchByNameRequest {
        replica_id: None,
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: FETCH_BYTES,
        isolation_level: ReadUncommitted,
        session_id: 0,
        session_epoch: -1,
        topics: vec![wire::NamedFetchTopic { name, topic_id: leaders.id, partitions }],
        forgotten_topics: Vec::new(),
        rack_id: "",
    };

    leaders.ask(partition, |leader| {
        let response: wire::FetchByNameResponse<'_> = leader.call(&request)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let result = results.next().ok_or_else(incomplete)?;

        let why = format!("partition {partition} has no offset {offset}; see `klog describe`");
        let message = (result.error == ErrorCode::OffsetOutOfRange).then_some(why.as_str());
        check("read", name, result.error, message)?;
        Ok(result.records.unwrap_or_default().to_vec())
    })
}
