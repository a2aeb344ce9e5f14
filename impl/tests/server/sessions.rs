//! Fetch sessions (KIP-227), as a consumer sees them.

use klog::server::{Broker, sync_file};
use klog::types::{ErrorCode, Offset};
use klog::wire::{self, TopicId};
use tempfile::{TempDir, tempdir};

use crate::support::{Client, TOPIC, broker, eventually};

const VERSION: i16 = 12;

/// A consumer with a connection of its own.
struct Consumer {
    client: Client,
    session_id: i32,
    epoch: i32,
    max_bytes: i32,
    max_wait_ms: i32,
}

/// Each partition of a response, with its high watermark and whether it has records.
type News = Vec<(i32, u64, bool)>;

impl Consumer {
    fn beside(client: &Client) -> Self {
        Self {
            client: client.another(),
            session_id: 0,
            epoch: 0,
            max_bytes: i32::MAX,
            max_wait_ms: 0,
        }
    }

    /// Sends a fetch that names these partitions with their offsets, and forgets those.
    fn send(&mut self, named: &[(i32, u64)], forgotten: &[i32]) {
        let offsets: Vec<_> = named.iter().map(|(_, offset)| *offset).collect();
        let mut request = self.client.fetch_of(&offsets, [1, self.max_bytes, self.max_wait_ms]);
        for (partition, (index, _)) in request.topics[0].partitions.iter_mut().zip(named) {
            partition.partition = *index;
        }
        request.topics.retain(|topic| !topic.partitions.is_empty());
        request.forgotten_topics = vec![wire::NamedForgottenTopic {
            name: TOPIC,
            topic_id: TopicId::default(),
            partitions: forgotten.to_vec(),
        }];

        (request.session_id, request.session_epoch) = (self.session_id, self.epoch);
        self.client.send(VERSION, &request);
    }

    fn receive(&mut self) -> Result<News, ErrorCode> {
        let frame = self.client.receive();
        let response: wire::FetchByNameResponse<'_> =
            wire::decode_versioned_response(&frame, VERSION).unwrap().1;
        self.session_id = response.session_id;
        self.epoch = if response.session_id == 0 { 0 } else { self.epoch + 1 };
        if response.error != ErrorCode::None {
            return Err(response.error);
        }

        assert!(response.topics.iter().all(|topic| topic.name == TOPIC));
        let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
        let news = |part: &wire::FetchedPartition<'_>| {
            let Offset(hw) = part.high_watermark.unwrap_or_default();
            (part.partition, hw, part.records.is_some_and(|records| !records.is_empty()))
        };
        Ok(parts.map(news).collect())
    }

    fn fetch(&mut self, named: &[(i32, u64)], forgotten: &[i32]) -> Result<News, ErrorCode> {
        self.send(named, forgotten);
        self.receive()
    }
}

/// Starts a broker with two shards, and opens a session with three partitions.
fn start() -> (TempDir, Broker, Client, Consumer) {
    let dir = tempdir().unwrap();
    let (broker, mut client) = broker(dir.path(), "num.io.threads=2", sync_file);
    eventually("the leaders", || {
        client.send_fetch(&[0; 3], 0, i32::MAX, 0);
        client.fetched().iter().all(Result::is_ok).then_some(())
    });

    let mut consumer = Consumer::beside(&client);
    let opened = consumer.fetch(&[(0, 0), (1, 0), (2, 0)], &[]);
    assert_eq!(opened, Ok(vec![(0, 0, false), (1, 0, false), (2, 0, false)]));
    assert_ne!(consumer.session_id, 0);
    (dir, broker, client, consumer)
}

#[test]
fn a_response_has_only_the_partitions_with_news() {
    let (_dir, _broker, mut client, mut consumer) = start();
    assert_eq!(consumer.fetch(&[], &[]), Ok(vec![]));

    // The records come again until the consumer moves on.
    client.produce(1, "a").unwrap();
    assert_eq!(consumer.fetch(&[], &[]), Ok(vec![(1, 1, true)]));
    assert_eq!(consumer.fetch(&[], &[]), Ok(vec![(1, 1, true)]));
    assert_eq!(consumer.fetch(&[(1, 1)], &[]), Ok(vec![(1, 1, false)]));
    assert_eq!(consumer.fetch(&[], &[]), Ok(vec![]));

    client.produce(2, "b").unwrap();
    assert_eq!(consumer.fetch(&[], &[2]), Ok(vec![]));
    assert_eq!(consumer.fetch(&[(2, 0)], &[]), Ok(vec![(2, 1, true)]));
}

#[test]
fn a_record_in_a_resting_partition_ends_the_wait() {
    let (_dir, _broker, mut client, mut consumer) = start();
    consumer.max_wait_ms = i32::MAX;
    consumer.send(&[], &[]);
    client.produce(2, "a").unwrap();
    assert_eq!(consumer.receive(), Ok(vec![(2, 1, true)]));
}

#[test]
fn partitions_take_turns_when_responses_are_full() {
    let (_dir, _broker, mut client, mut consumer) = start();
    for partition in [0, 0, 1, 1, 2, 2] {
        client.produce(partition, "a").unwrap();
    }

    consumer.max_bytes = 1;
    let mut offsets = [0; 3];
    let mut moved = Vec::new();
    for expected in [0, 1, 2, 0, 1, 2] {
        let mut news = consumer.fetch(&moved, &[]).unwrap();
        news.retain(|(_, _, has_records)| *has_records);
        assert_eq!(news, [(expected, 2, true)]);
        offsets[expected as usize] += 1;
        moved = vec![(expected, offsets[expected as usize])];
    }
}

#[test]
fn a_session_ends_when_its_fetch_does_not_fit() {
    let (_dir, _broker, client, mut consumer) = start();
    let not_found = Err(ErrorCode::FetchSessionIdNotFound);

    let mut stranger =
        Consumer { session_id: consumer.session_id, epoch: 1, ..Consumer::beside(&client) };
    assert_eq!(stranger.fetch(&[], &[]), not_found);

    consumer.epoch += 1;
    assert_eq!(consumer.fetch(&[], &[]), Err(ErrorCode::InvalidFetchSessionEpoch));

    // These name an unknown partition, name one twice, and leave the session empty.
    let misfits: [(&[_], &[_]); 3] = [(&[(7, 0)], &[]), (&[(1, 0), (1, 0)], &[]), (&[], &[0])];
    for (named, forgotten) in misfits {
        assert_eq!(consumer.fetch(&[(0, 0)], &[]), Ok(vec![(0, 0, false)]));
        assert_eq!(consumer.fetch(named, forgotten), not_found);
    }

    // The name now means another topic, whose offsets happen to be the same.
    consumer.fetch(&[(0, 0)], &[]).unwrap();
    client.run(&format!("topic delete {TOPIC}"));
    client.run(&format!("topic create {TOPIC}"));
    assert_eq!(consumer.fetch(&[], &[]), not_found);
}
