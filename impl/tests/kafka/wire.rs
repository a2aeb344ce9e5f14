//! Tests replication in both directions between a klog node and an unmodified Kafka broker. The
//! controller is Kafka's.
//!
//! Reassignments move each topic from Kafka to klog and back. First klog follows, joins the ISR and
//! is elected. Then Kafka drops its replica, and fetches the log again from klog.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use klog::node::{Node, NodeConfig, Peer};
use klog::replica::Config;
use klog::replica::io::{BrokerImage, BrokerState, MetadataImage, PartitionImage};
use klog::storage::disk::FsDisk;
use klog::storage::log::LogConfig;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use klog::wire::{self, ApiId, CorrelationId, TopicId};
use serde_json::{Value, json};

use crate::binary::{from_hex, list, number};
use crate::files;
use crate::java::{self, Kafka};
use crate::server::Server;
use crate::support::read_frame;
use klog_support::process::{PATIENCE, retry};

/// The id of the Kafka broker.
const KAFKA: i32 = 1;

#[test]
#[ignore = "needs Java"]
fn klog_follows_a_kafka_leader_and_kafka_follows_a_klog_leader() {
    let mut kafka = Kafka::start("wire", java::LATEST);
    let cluster = kafka.ask(&json!(["lead"]));
    let mut received = BTreeSet::new();
    let mut sent = BTreeSet::new();
    let topics = ["codecs", "compacted", "starts-later", "starts-in-a-batch", "transactions"];

    // A node has one partition, so each topic gets a broker id of its own.
    for (id, topic) in (KAFKA + 1..).zip(topics) {
        let start = check_shape(&cluster, topic);
        let mut pair = Pair::begin(&mut kafka, &cluster, id, topic);
        let copied = pair.klog_follows(start);
        let copied_back = pair.kafka_follows(start);
        println!("{topic}: from offset {start}, klog copied {copied} batches, Kafka {copied_back}");

        // A new follower asks for the leader's log start only if that is above 0, on either side.
        let state = pair.server.state();
        let asks_offsets = |apis: &BTreeSet<_>| apis.iter().any(has_api(ApiId::ListOffsets));
        assert_eq!(asks_offsets(&state.sent), start > 0, "{topic}: klog sent {:?}", state.sent);
        assert_eq!(asks_offsets(&state.received), start > 0, "{topic}: got {:?}", state.received);
        received.extend(&state.received);
        sent.extend(&state.sent);
    }

    // Print which API versions the test has exercised.
    for api in
        [ApiId::Fetch, ApiId::ListOffsets, ApiId::OffsetForLeaderEpoch, ApiId::AlterPartition]
    {
        let versions = |apis: &BTreeSet<_>| {
            apis.iter()
                .filter(|request| has_api(api)(request))
                .map(|(_, version)| *version)
                .collect::<Vec<_>>()
        };
        println!(
            "{api:?}: Kafka sent versions {:?}, klog {:?}",
            versions(&received),
            versions(&sent)
        );
    }
}

/// Checks that Kafka's log has the feature that the topic is named after, such as gaps for
/// `compacted`. Returns the log start offset.
fn check_shape(cluster: &Value, topic: &str) -> u64 {
    let partition = format!("{topic}-0");
    let consumed = &cluster["partitions"][&partition];
    let start = number(&consumed["start"]) as u64;
    let batches = files::batches(&Path::new(cluster["data"].as_str().unwrap()).join(partition));

    let base = |batch: &[u8]| u64::from_be_bytes(batch[..8].try_into().unwrap());
    let has_gap = !batches.is_sorted_by(|(last, _), (_, next)| last + 1 >= base(next));
    let starts_within = batches.iter().any(|(last, batch)| base(batch) < start && start <= *last);
    // The codec is in the low three bits of a batch's attributes.
    let codecs: BTreeSet<u8> = batches.iter().map(|(_, batch)| batch[22] & 7).collect();

    assert_eq!(start > 0, topic.starts_with("starts"), "{topic}");
    assert_eq!(starts_within, topic == "starts-in-a-batch", "{topic}");
    assert_eq!(has_gap, topic == "compacted", "{topic}");
    assert!(topic != "codecs" || codecs.len() == 5, "{codecs:?}");
    start
}

/// Tests whether a request, given as its API key and version, belongs to this API.
fn has_api(api: ApiId) -> impl Fn(&(i16, i16)) -> bool {
    move |(key, _)| *key == api.key()
}

/// A topic that has one replica on Kafka and one on klog.
struct Pair<'a> {
    kafka: &'a mut Kafka,
    id: i32,
    topic: &'a str,
    server: Server,
    address: SocketAddr,
    kafkas_folder: PathBuf,
    klogs_folder: PathBuf,
}

impl<'a> Pair<'a> {
    /// Registers a broker with this id at Kafka's controller, and starts an empty klog node as that
    /// broker. `cluster` is the response to `lead`.
    fn begin(kafka: &'a mut Kafka, cluster: &Value, id: i32, topic: &'a str) -> Self {
        let text = |name: &str| cluster[name].as_str().unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let epoch = number(&kafka.ask(&json!(["register", id, address.port()])));
        let topic_id = from_hex(kafka.ask(&json!(["image", topic]))["topic_id"].as_str().unwrap());
        let config = NodeConfig {
            id: BrokerId(id),
            topic: topic.to_owned(),
            topic_id: TopicId(topic_id.try_into().unwrap()),
            partition: 0,
            // The limit is smaller than Kafka's segments, so that fetch responses end inside a
            // batch.
            replica: Config { fetch_max_bytes: 1000, ..Config::new(BrokerEpoch(epoch)) },
            // The topic has the same segment size in Kafka.
            log: LogConfig { segment_bytes: 2000, ..LogConfig::default() },
        };

        let partition = format!("{topic}-0");
        let data = files::emptied(kafka.folder.join(format!("klog-{id}")));
        let (node, _) = Node::open(&FsDisk::open(&data).unwrap(), config).unwrap();
        let klogs_folder = data.join(&partition);

        let addresses = BTreeMap::from([
            (Peer::Broker(BrokerId(KAFKA)), text("broker")),
            (Peer::Controller, text("controller")),
        ]);
        let server = Server::start(node, listener, addresses);
        let kafkas_folder = Path::new(&text("data")).join(partition);
        Self { kafka, id, topic, server, address, kafkas_folder, klogs_folder }
    }

    /// Makes klog a follower of Kafka, and returns the number of batches that it copied.
    fn klog_follows(&mut self, start: u64) -> usize {
        self.assign(&[KAFKA, self.id], "Kafka to take klog into the ISR");
        // With klog in the ISR, the acknowledgement waits for klog's fetch.
        self.kafka.ask(&json!(["produce", self.topic]));
        self.await_isr(&[KAFKA, self.id], "klog to be in the ISR still");
        assert_eq!(self.server.state().node.log().start(), Offset(start), "{}", self.topic);
        self.assert_copied(&self.kafkas_folder, &self.klogs_folder, start)
    }

    /// Makes klog the leader, and lets Kafka copy the log from scratch. Returns the number of
    /// batches.
    fn kafka_follows(&mut self, start: u64) -> usize {
        self.assign(&[self.id], "klog to be elected");
        let folder = self.kafkas_folder.clone();
        self.until("Kafka to drop its replica", |_| !folder.exists());
        self.produce();

        self.assign(&[self.id, KAFKA], "klog to take Kafka into the ISR");
        self.produce();
        self.await_isr(&[self.id, KAFKA], "Kafka to be in the ISR still");
        self.assert_copied(&self.klogs_folder, &self.kafkas_folder, start)
    }

    /// Checks that the follower's log equals the leader's, starting at the batch that contains
    /// `start`. Returns the number of batches.
    fn assert_copied(&self, leader: &Path, follower: &Path, start: u64) -> usize {
        let mut wanted = files::batches(leader);
        wanted.retain(|&(last, _)| last >= start);
        let copied = files::batches(follower);

        let lasts =
            |batches: &[(u64, _)]| batches.iter().map(|&(last, _)| last).collect::<Vec<_>>();
        assert_eq!(lasts(&copied), lasts(&wanted), "the batches in {}", follower.display());
        assert!(copied == wanted, "other bytes in {}", follower.display());
        let (last, _) = wanted.last().unwrap();
        assert_eq!(self.server.state().node.log().leo().0, last + 1);
        copied.len()
    }

    fn assign(&mut self, replicas: &[i32], what: &str) {
        self.kafka.ask(&json!(["assign", self.topic, replicas]));
        self.await_isr(replicas, what);
    }

    fn await_isr(&mut self, replicas: &[i32], what: &str) {
        let ids = replicas.iter().copied().map(BrokerId).collect::<Vec<_>>();
        self.until(what, |partition| {
            partition.replicas == ids
                && partition.leader == Some(ids[0])
                && partition.isr == BTreeSet::from_iter(ids.clone())
        });
    }

    /// Feeds the node the controller's metadata until the condition holds.
    fn until(&mut self, what: &str, condition: impl Fn(&PartitionImage) -> bool) {
        retry(|| {
            let image = image(&self.kafka.ask(&json!(["image", self.topic])));
            self.server.step(|state, now_ms, out| {
                state.node.metadata(image.clone(), now_ms, out);
                state.node.tick(now_ms, out);
            });

            let state = self.server.state();
            let node = &state.node;
            let topic = self.topic;
            assert!(state.errors.is_empty(), "{topic}, waiting for {what}: {:?}", state.errors);
            assert_eq!(node.failure(), None, "{topic}, waiting for {what}");

            if condition(&image.partition) {
                return Ok(());
            }
            Err(format!(
                "{topic}: {what}; {:?}, klog has {:?}, sent {:?} and got {:?}",
                image.partition,
                node.replica().log(),
                state.sent,
                state.received
            ))
        });
    }

    /// Writes a record to klog with acks=all, and waits for the acknowledgement.
    fn produce(&self) {
        let record = NewRecord { key: Some(b"klog"), value: Some(b"led"), ..NewRecord::default() };
        // Reuse the log's last timestamp, so that Kafka's retention does not delete the record.
        let (_, newest) = files::batches(&self.klogs_folder).pop().unwrap();
        // These bytes of a batch are its max timestamp.
        let timestamp = i64::from_be_bytes(newest[35..43].try_into().unwrap());
        let records = batch::build(&[NewRecord { timestamp, ..record }]).unwrap();
        let partitions = vec![wire::ProducePartition { partition: 0, records: Some(&records) }];
        let request = wire::ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 30_000,
            topics: vec![wire::ProduceTopic { name: self.topic, partitions }],
        };

        let mut frame = Vec::new();
        wire::encode_request(&mut frame, CorrelationId(0), None, &request);
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(&frame).unwrap();

        let frame = read_frame(&mut stream).expect("an acknowledgement");
        let response: wire::ProduceResponse =
            wire::decode_response(&frame).unwrap().body().unwrap();
        assert_eq!(response.topics[0].partitions[0].error, ErrorCode::None, "{}", self.topic);
    }
}

fn image(image: &Value) -> MetadataImage {
    let id = |value: &Value| BrokerId(number(value) as i32);
    let broker = |(id, broker): (&String, &Value)| {
        let state =
            if broker["fenced"] == true { BrokerState::Fenced } else { BrokerState::Active };
        let epoch = BrokerEpoch(number(&broker["epoch"]));
        (BrokerId(id.parse().unwrap()), BrokerImage { epoch, state })
    };
    let partition = PartitionImage {
        leader: Some(id(&image["leader"])).filter(|leader| leader.0 >= 0),
        leader_epoch: Epoch(number(&image["leader_epoch"]) as i32),
        partition_epoch: PartitionEpoch(number(&image["partition_epoch"]) as i32),
        replicas: list(&image["replicas"]).iter().map(id).collect(),
        isr: list(&image["isr"]).iter().map(id).collect(),
        elr: BTreeSet::new(),
        last_leader: None,
        min_isr: 1,
    };
    let brokers = image["brokers"].as_object().unwrap().iter().map(broker).collect();
    MetadataImage { partition, brokers }
}
