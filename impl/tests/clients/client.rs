//! What every client is asked to do, and what must come of it.

use std::collections::{BTreeMap, BTreeSet};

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

/// A client with a topic of its name. Its producers and its consumer last for the whole test.
pub struct Client {
    pub name: &'static str,
    pub driver: Process,
    /// Reads for a client that cannot consume without a group.
    reader: Option<Process>,
    sending: Vec<Record>,
    /// By partition and offset.
    acknowledged: BTreeMap<(usize, u64), Record>,
    next_offsets: [u64; 3],
}

impl Client {
    pub fn start(name: &'static str, servers: &str) -> Self {
        let driver = driver::start(name, servers);
        let reader = (name == "kafkajs").then(|| driver::start("kcat", servers));
        let (sending, acknowledged) = (Vec::new(), BTreeMap::new());
        Self { name, driver, reader, sending, acknowledged, next_offsets: [0; 3] }
    }

    pub fn codecs(&self) -> &'static [&'static str] {
        if self.name == "kafkajs" { &CODECS[..2] } else { &CODECS }
    }

    /// Makes its topic, changes a setting of it, and makes and deletes another.
    pub fn administer(&mut self) {
        let (topic, other, driver) =
            (self.name, format!("{}-deleted", self.name), &mut self.driver);
        for name in [topic, &other] {
            driver.ask::<()>(&json!(["create", name, "flush.ms", "70000"]));
        }
        driver.ask_until(&json!(["topics"]), |all: &Vec<String>| all.contains(&other));
        let setting = json!(["setting", topic, "flush.ms"]);
        driver.ask_until(&setting, |value: &String| value == "70000");
        driver.ask::<()>(&json!(["alter", topic, "flush.ms", "80000"]));
        driver.ask_until(&setting, |value: &String| value == "80000");
        driver.ask::<()>(&json!(["delete", other]));
        driver.ask_until(&json!(["topics"]), |all: &Vec<String>| !all.contains(&other));
    }

    /// Waits until just these brokers lead the partitions, and the ISRs are as large.
    pub fn sees_leaders(&mut self, brokers: &[i32]) {
        self.driver.ask_until(&json!(["describe", self.name]), |partitions: &Vec<(i32, usize)>| {
            let leaders: BTreeSet<_> = partitions.iter().map(|it| &it.0).collect();
            leaders.into_iter().eq(brokers) && partitions.iter().all(|it| it.1 == brokers.len())
        });
    }

    /// Hands the producer ten records for each partition, and does not wait.
    pub fn send(&mut self, codec: &str) {
        let first = self.acknowledged.len();
        let record = |i| Record {
            partition: i / 10,
            key: format!("key {}", first + i),
            // A client sends as it is what does not shrink.
            value: format!("{} größer {}", first + i, "é".repeat(300)),
            headers: vec![("codec".into(), codec.into()), ("from".into(), format!("№ {first}"))],
        };
        self.sending = (0..30).map(record).collect();
        self.driver.send(&json!(["produce", self.name, codec, self.sending]));
    }

    pub fn is_acknowledged(&mut self) {
        let offsets: Vec<u64> = self.driver.answer("produce");
        assert_eq!(offsets.len(), self.sending.len(), "{}", self.name);
        for (offset, record) in offsets.into_iter().zip(self.sending.drain(..)) {
            let earlier = self.acknowledged.insert((record.partition, offset), record);
            assert_eq!(earlier, None, "{}: offset {offset} is acknowledged twice", self.name);
        }
    }

    /// Reads on, without a gap, and finds each acknowledged record at its offset.
    pub fn reads_back(&mut self) {
        let end = |partition| self.acknowledged.range(..(partition + 1, 0)).last().unwrap().0.1 + 1;
        let count: u64 = (0..3).map(|it| end(it) - self.next_offsets[it]).sum();
        let reader = self.reader.as_mut().unwrap_or(&mut self.driver);
        let read: Vec<(u64, Record)> = reader.ask(&json!(["consume", self.name, count]));
        for (offset, record) in read {
            assert_eq!(offset, self.next_offsets[record.partition], "{}: {record:?}", self.name);
            self.next_offsets[record.partition] += 1;
            if let Some(sent) = self.acknowledged.get(&(record.partition, offset)) {
                assert_eq!(&record, sent, "{}: at offset {offset}", self.name);
            } else {
                // Without idempotence a second attempt may double a record.
                assert!(self.acknowledged.values().any(|it| *it == record), "{record:?}");
            }
        }
        assert_eq!([0, 1, 2].map(end), self.next_offsets, "{}", self.name);
    }
}
