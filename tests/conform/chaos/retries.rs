//! A client that retries as an idempotent producer, deletes old records while followers may lag,
//! and commits offsets. It contacts any broker, even a stale leader.
//!
//! It is the only producer of its partition, so the batch with sequence n belongs at offset n.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use klog::client::{ClientError, Connection};
use klog::storage::log::batch::{self, NewRecord};
use klog::types::ErrorCode;
use klog::wire;

/// The topic of the idempotent producer. Like `OFFSETS`, it has one partition.
pub const RETRIED: &str = "retried";
pub const OFFSETS: &str = "__consumer_offsets";

const PRODUCER: (i64, i16) = (1 << 40, 0);
/// How many of the newest records a DeleteRecords request keeps. The producer never retries an
/// older record.
const KEPT: i32 = 8;
/// Offset commits rotate through this many groups. With one group, a commit that timed out could
/// arrive late and overwrite a newer one.
const GROUPS: u64 = 64;

/// The client's counts, and the first anomaly that it saw.
#[derive(Debug, Default)]
pub struct Tally {
    pub acknowledged: AtomicU64,
    /// Acknowledgements of a batch that was acknowledged before.
    pub retries: AtomicU64,
    pub deletions: AtomicU64,
    pub commits: AtomicU64,
    pub anomaly: Mutex<Option<String>>,
    has_ended: AtomicBool,
}

/// The client's thread, which ends when this is dropped.
#[derive(Debug)]
pub struct Retrier {
    pub tally: Arc<Tally>,
    thread: Option<JoinHandle<()>>,
}

impl Retrier {
    pub fn start(brokers: Vec<SocketAddr>, tick: Duration) -> Self {
        let tally = Arc::<Tally>::default();
        let mut client = Client { tally: tally.clone(), tick, next: 0, committed: None };
        let thread = thread::spawn(move || {
            let mut connections: Vec<_> = brokers.iter().map(|_| None).collect();
            let pause = mpsc::channel::<()>();
            for at in (0..brokers.len()).cycle() {
                if client.tally.has_ended.load(SeqCst) {
                    break;
                }
                let open = || Connection::open(&brokers[at].to_string(), tick * 6).ok();
                let connection = connections[at].take().or_else(open);
                connections[at] =
                    connection.and_then(|mut it| client.visit(&mut it).ok().map(|()| it));
                pause.1.recv_timeout(tick / 2).ok();
            }
        });
        Self { tally, thread: Some(thread) }
    }
}

impl Drop for Retrier {
    fn drop(&mut self) {
        self.tally.has_ended.store(true, SeqCst);
        self.thread.take().map(JoinHandle::join);
    }
}

struct Client {
    tally: Arc<Tally>,
    tick: Duration,
    /// The first sequence that is not acknowledged.
    next: i32,
    /// The last commit that was acknowledged.
    committed: Option<u64>,
}

impl Client {
    fn visit(&mut self, broker: &mut Connection) -> Result<(), ClientError> {
        // Resend the last batch as if its response were lost, and sometimes send one out of order.
        let before = self.next;
        self.produce(broker, (before - 1).max(0)..before)?;
        self.produce(broker, before + 1..before + 1 + i32::from(before % 4 == 0))?;
        self.produce(broker, before..before + 2)?;
        if self.next / KEPT > before / KEPT {
            self.delete(broker)?;
        }
        self.coordinate(broker)
    }

    fn report(&self, anomaly: String) {
        self.tally.anomaly.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(anomaly);
    }

    fn produce(
        &mut self,
        broker: &mut Connection,
        sequences: Range<i32>,
    ) -> Result<(), ClientError> {
        for sequence in sequences {
            let record = NewRecord { value: Some(&sequence.to_be_bytes()), ..NewRecord::default() };
            let mut batch = batch::build(&[record]).expect("small and not empty");
            batch::sign(&mut batch, PRODUCER, sequence);
            let partitions = vec![wire::ProducePartition { partition: 0, records: Some(&batch) }];
            let topics = vec![wire::ProduceTopic { name: RETRIED, partitions }];
            let timeout_ms = self.tick.as_millis() as i32;
            let request =
                wire::ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topics };
            let response: wire::ProduceResponse<'_> = broker.call(9, &request)?;
            let part = response.topics.iter().flat_map(|it| &it.partitions).next();
            let Some(offset) = part.and_then(|it| it.base_offset) else { return Ok(()) };
            if offset.0 != sequence as u64 {
                let class = if offset.0 > sequence as u64 { "duplicate" } else { "gap" };
                self.report(format!(
                    "{class}: sequence {sequence} is at offset {offset} ({RETRIED}-0)"
                ));
            }
            self.tally.retries.fetch_add((sequence < self.next).into(), SeqCst);
            self.next = self.next.max(sequence + 1);
            self.tally.acknowledged.store(self.next as u64, SeqCst);
        }
        Ok(())
    }

    /// Deletes old records without waiting for the followers.
    fn delete(&mut self, broker: &mut Connection) -> Result<(), ClientError> {
        let offset = (self.next - KEPT).into();
        let partitions = vec![wire::DeleteRecordsPartition { partition: 0, offset }];
        let topics = vec![wire::DeleteRecordsTopic { name: RETRIED, partitions }];
        let _: wire::DeleteRecordsResponse<'_> =
            broker.call(2, &wire::DeleteRecordsRequest { topics, timeout_ms: 0 })?;
        self.tally.deletions.fetch_add(1, SeqCst);
        Ok(())
    }

    /// Commits an offset, and reads back the previous commit. A coordinator that acknowledges a
    /// commit is not stale, so it must know the previous one.
    fn coordinate(&mut self, broker: &mut Connection) -> Result<(), ClientError> {
        let (number, group) =
            (self.committed.map_or(0, |it| it + 1), |n: u64| (n % GROUPS).to_string());
        let offset = number as i64;
        let partitions =
            vec![wire::CommitPartition { partition: 0, offset, leader_epoch: -1, metadata: None }];
        let request = wire::OffsetCommitRequest {
            group_id: &group(number),
            generation_id: -1,
            member_id: "",
            group_instance_id: None,
            retention_time_ms: -1,
            topics: vec![wire::CommitTopic { name: RETRIED, partitions }],
        };
        let response: wire::OffsetCommitResponse<'_> = broker.call(8, &request)?;
        if !response
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .any(|it| it.error == ErrorCode::None)
        {
            return Ok(());
        }
        self.tally.commits.store(number + 1, SeqCst);
        let Some(last) = self.committed.replace(number) else { return Ok(()) };
        let request = wire::OffsetFetchRequest {
            group_id: &group(last),
            topics: None,
            groups: Vec::new(),
            require_stable: false,
        };
        let response: wire::OffsetFetchResponse<'_> = broker.call(7, &request)?;
        let told = response.topics.iter().flat_map(|it| &it.partitions).next().map(|it| it.offset);
        if response.error == ErrorCode::None && told != Some(last as i64) {
            self.report(format!(
                "lost-commit: {last} was acknowledged, but the coordinator returns {told:?}"
            ));
        }
        Ok(())
    }
}
