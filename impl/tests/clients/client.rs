//! The operations that every client runs, and their expected results.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::driver::{self, Process};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    partition: usize,
    key: String,
    value: String,
    headers: Vec<(String, String)>,
}

/// A client with a topic named after it. Its producers and its consumer last for the whole test.
pub struct Client {
    pub name: &'static str,
    pub driver: Process,
    /// The records of the produce that is in flight.
    sending: Vec<Record>,
    /// The acknowledged records, by partition and offset.
    acknowledged: BTreeMap<(usize, u64), Record>,
    /// The offset of the first record that the consumer has not read, for each partition.
    pub next_offsets: [u64; 3],
}

impl Client {
    pub fn start(name: &'static str, servers: &str, authority: Option<&Path>) -> Self {
        let driver = driver::start(name, servers, authority);
        Self {
            name,
            driver,
            sending: Vec::new(),
            acknowledged: BTreeMap::new(),
            next_offsets: [0; 3],
        }
    }

    pub fn codecs(&self) -> &'static [&'static str] {
        if self.name == "kafkajs" { &CODECS[..2] } else { &CODECS }
    }

    /// Creates the client's topic and changes one setting. Also creates and deletes a second topic.
    pub fn administer(&mut self) {
        let topic = self.name;
        let other = format!("{topic}-deleted");
        let driver = &mut self.driver;
        for name in [topic, &other] {
            driver.ask::<()>(&json!(["create", name, "flush.ms", "70000"]));
        }
        driver.ask_until(&json!(["topics"]), |topics: &Vec<String>| topics.contains(&other));

        let setting = json!(["setting", topic, "flush.ms"]);
        driver.ask_until(&setting, |value: &String| value == "70000");
        driver.ask::<()>(&json!(["alter", topic, "flush.ms", "80000"]));
        driver.ask_until(&setting, |value: &String| value == "80000");

        driver.ask::<()>(&json!(["delete", other]));
        driver.ask_until(&json!(["topics"]), |topics: &Vec<String>| !topics.contains(&other));
    }

    /// Waits until the set of leaders is `brokers`, and each ISR has `brokers.len()` members.
    pub fn sees_leaders(&mut self, brokers: &[i32]) {
        self.driver.ask_until(&json!(["describe", self.name]), |partitions: &Vec<(i32, usize)>| {
            let leaders: BTreeSet<_> = partitions.iter().map(|(leader, _)| leader).collect();
            leaders.into_iter().eq(brokers)
                && partitions.iter().all(|&(_, isr_size)| isr_size == brokers.len())
        });
    }

    /// Hands the producer ten records for each partition, and does not wait.
    pub fn send(&mut self, codec: &str) {
        let first = self.acknowledged.len();
        let record = |i| Record {
            partition: i / 10,
            key: format!("key {}", first + i),
            // The value must compress well, or a client would send it uncompressed.
            value: format!("{} größer {}", first + i, "é".repeat(300)),
            headers: vec![("codec".into(), codec.into()), ("from".into(), format!("№ {first}"))],
        };
        self.sending = (0..30).map(record).collect();
        self.driver.send(&json!(["produce", self.name, codec, self.sending]));
    }

    /// Waits for the offsets of the records that were last sent, and checks that each is new.
    pub fn is_acknowledged(&mut self) {
        let offsets: Vec<u64> = self.driver.answer("produce");
        assert_eq!(offsets.len(), self.sending.len(), "{}", self.name);
        for (offset, record) in offsets.into_iter().zip(self.sending.drain(..)) {
            let earlier = self.acknowledged.insert((record.partition, offset), record);
            assert_eq!(earlier, None, "{}: offset {offset} is acknowledged twice", self.name);
        }
    }

    /// Consumes the new records, and checks that they match the acknowledged records and offsets.
    /// Fails if a record that an earlier call consumed is delivered again.
    pub fn reads_back(&mut self) {
        self.reads_on(self.next_offsets);
    }

    /// Like [`Self::reads_back`], but allows redelivery of the records at or above each partition's
    /// offset in `committed`.
    pub fn reads_on(&mut self, committed: [u64; 3]) {
        loop {
            // Offsets begin at 0 and have no gaps, so this many records are unread.
            let count = self.acknowledged.len() as u64 - self.next_offsets.iter().sum::<u64>();
            if count == 0 {
                return;
            }

            let read: Vec<(u64, Record)> = self.driver.ask(&json!(["consume", self.name, count]));
            for (offset, record) in read {
                let name = self.name;

                // A record is either the next one, or a permitted redelivery.
                let next = &mut self.next_offsets[record.partition];
                assert!(
                    (committed[record.partition]..=*next).contains(&offset),
                    "{name}: {offset}"
                );
                if offset == *next {
                    *next += 1;
                }
                let sent = self.acknowledged.get(&(record.partition, offset));
                assert_eq!(Some(&record), sent, "{name}: at offset {offset}");
            }
        }
    }
}
