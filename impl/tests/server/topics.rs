//! Admin requests and `klog topic`, against real brokers.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use klog::client::{ClientError, Connection};
use klog::types::{BrokerId, Epoch, ErrorCode};
use klog::wire::*;
use serde_json::{Value, json};

use crate::fleet::{CURRENT, Fleet};
use crate::support::{EXIT_UNAVAILABLE, EXIT_USAGE, PATIENCE, eventually, klog};

const NO_ID: TopicId = TopicId([0; 16]);

/// The resource type of a broker's settings. With an empty name, it means all brokers.
const BROKER: i8 = 4;

// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

// The election types of ElectLeaders.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// Starts `size` voters with the default topic settings and short timers.
fn start(size: u64, more: &'static str) -> Fleet {
    let ids: Vec<_> = (1..=size).collect();
    let mut fleet = Fleet::new(CURRENT);
    fleet.base = "controller.quorum.election.timeout.ms=200\nbroker.heartbeat.interval.ms=50\n\
                  replica.fetch.backoff.ms=20";
    fleet.more = more;
    fleet.voters.clone_from(&ids);
    fleet.start(&ids);
    fleet
}

impl Fleet {
    fn connect(&self, id: u64) -> Connection {
        Connection::open(self.address(id), PATIENCE).unwrap()
    }

    /// Runs `klog topic` against the first broker.
    fn topic(&self, words: &str) -> (i32, String) {
        topic(&format!("{words} --bootstrap-server {}", self.address(1)))
    }

    /// Returns the JSON of `klog topic describe` for one topic.
    fn described(&self, name: &str) -> Value {
        self.json(&format!("topic describe {name}"))["topics"][0].take()
    }
}

/// Runs `klog topic`, and returns its exit code and output. An error must be one line.
fn topic(words: &str) -> (i32, String) {
    let arguments: Vec<_> = ["topic"].into_iter().chain(words.split(' ')).collect();
    let (code, out, error) = klog(".".as_ref(), &arguments);
    assert_eq!(error.lines().count(), usize::from(code != 0), "{error}");
    (code, out + &error)
}

fn by_name(name: &str) -> MetadataTopic<'_> {
    MetadataTopic { topic_id: NO_ID, name: Some(name) }
}

/// Asks for the metadata of these topics, or of all if `topics` is `None`.
fn metadata<'a>(
    connection: &'a mut Connection,
    version: i16,
    topics: Option<&[MetadataTopic<'_>]>,
    allow_auto_topic_creation: bool,
) -> Result<MetadataResponse<'a>, ClientError> {
    let request = MetadataRequest {
        topics: topics.map(<[_]>::to_vec),
        allow_auto_topic_creation,
        include_cluster_authorized_operations: false,
        include_topic_authorized_operations: false,
    };
    connection.call(version, &request)
}

fn errors(response: &MetadataResponse<'_>) -> Vec<ErrorCode> {
    response.topics.iter().map(|topic| topic.error).collect()
}

fn creatable(name: &str, num_partitions: i32, replication_factor: i16) -> CreatableTopic<'_> {
    CreatableTopic {
        name,
        num_partitions,
        replication_factor,
        assignments: vec![],
        configs: vec![],
    }
}

/// Returns a topic to create, with the index and the replicas of each partition.
fn assigned<'a>(name: &'a str, partitions: &[(i32, &[i32])]) -> CreatableTopic<'a> {
    let assignments = partitions
        .iter()
        .map(|&(partition, ids)| CreatableAssignment { partition, broker_ids: ids.to_vec() })
        .collect();
    CreatableTopic { assignments, ..creatable(name, -1, -1) }
}

/// Sends CreateTopics, and returns each topic's error code. With `validate`, nothing is created.
fn create(
    connection: &mut Connection,
    topics: Vec<CreatableTopic<'_>>,
    validate: bool,
) -> Vec<ErrorCode> {
    let request = CreateTopicsRequest { topics, timeout_ms: 0, validate_only: validate };
    let response: CreateTopicsResponse<'_> = connection.call(7, &request).unwrap();
    response.topics.iter().map(|topic| topic.error).collect()
}

/// Asks for elections in these partitions of topic `t`, or in all partitions if `asked` is `None`.
/// Returns the error code of each partition in the response.
fn elect(
    connection: &mut Connection,
    election_type: i8,
    asked: Option<&[i32]>,
) -> Vec<(i32, ErrorCode)> {
    let topics =
        asked.map(|indexes| vec![TopicPartitions { name: "t", partitions: indexes.to_vec() }]);
    let request = ElectLeadersRequest { election_type, topics, timeout_ms: 0 };
    let response: ElectLeadersResponse<'_> = connection.call(2, &request).unwrap();
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|result| (result.partition, result.error)).collect()
}

#[test]
fn the_command_creates_lists_describes_and_deletes() {
    let cluster = start(1, "");
    let created = cluster.topic("create orders --partitions 2 --config flush.ms=5");
    assert_eq!(created, (0, "Created topic orders.\n".to_owned()));
    assert_eq!(cluster.topic("create --topic audit --replication-factor 1").0, 0);
    assert_eq!(cluster.topic("list").1, "audit\norders\n");

    let connection = &mut cluster.connect(1);
    let id =
        metadata(connection, 12, Some(&[by_name("orders")]), false).unwrap().topics[0].topic_id;
    let table = format!(
        "topic orders, id {id}, flush.ms=5
  partition  leader  leader epoch  replicas  ISR  ELR  offline
  0          1       0             1         1    -    -
  1          1       0             1         1    -    -\n"
    );
    assert_eq!(cluster.topic("describe orders").1, table);
    assert!(cluster.topic("describe").1.ends_with(&format!("-\n\n{table}")));

    for (words, why) in [
        ("create orders", "cannot create topic orders: it exists already; choose another"),
        ("create x --replication-factor 2", "replication factor 2 with 1 brokers; ask for"),
        (
            "create x --config compression.type=zip",
            "compression.type: write one of uncompressed, gzip",
        ),
        ("create x --config flush.ms", "write NAME=VALUE"),
        ("create x --partitions -1", "-1 is not in 1.."),
        ("create a/b", "write 1 to 249 letters"),
        ("create x --topic y", "cannot be used with"),
        ("delete", "write `klog topic delete TOPIC`"),
        ("delete x", "cannot delete topic x: it does not exist; see `klog topic list`"),
        ("describe x", "cannot describe topic x: it does not exist"),
    ] {
        let (code, line) = cluster.topic(words);
        assert!(code == EXIT_USAGE && line.contains(why), "{words}: {code} {line}");
    }

    let deleted = cluster.topic("delete orders --format json").1;
    assert_eq!(deleted, format!("{}\n", json!({"name": "orders", "topic_id": id})));
    assert_eq!(cluster.topic("list --format json").1, "{\"topics\":[\"audit\"]}\n");
}

#[test]
fn the_command_passes_over_what_is_no_broker() {
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap();
    let server = thread::spawn(move || {
        for mut stream in other.incoming().take(2).map(Result::unwrap) {
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
            drop(stream.read_to_end(&mut Vec::new()));
        }
    });

    let (code, line) = topic(&format!("list --bootstrap-server {address}"));
    assert!(code == EXIT_UNAVAILABLE && line.contains("does not speak Kafka's protocol"), "{line}");

    let cluster = start(1, "");
    let both = format!("list --bootstrap-server {address},{}", cluster.address(1));
    assert_eq!(topic(&both), (0, String::new()));
    server.join().unwrap();
}

#[test]
fn a_client_gives_up_on_a_silent_broker() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut connection =
        Connection::open(&silent.local_addr().unwrap().to_string(), PATIENCE).unwrap();
    connection.set_timeout(Duration::from_millis(20));
    assert!(matches!(metadata(&mut connection, 1, None, false), Err(ClientError::TimedOut(_))));
}

#[test]
fn a_client_is_told_what_is_served_and_what_is_not() {
    let cluster = start(1, "");
    let connection = &mut cluster.connect(1);

    // ApiVersions lists every API that klog knows, except two. One of them is AlterPartition.
    let hello = ApiVersionsRequest { client_software_name: "a", client_software_version: "1" };
    let served: ApiVersionsResponse = connection.call(4, &hello).unwrap();
    let range = |api: ApiId| {
        let versions = served.apis.iter().find(|versions| versions.key == api.key())?;
        Some(versions.min..=versions.max)
    };
    assert_eq!((range(ApiId::Produce), range(ApiId::Fetch)), (Some(0..=12), Some(4..=18)));
    assert_eq!((range(ApiId::AlterPartition), served.apis.len()), (None, ApiId::ALL.len() - 2));

    // A request with an unknown version gets the same list with an error, in version 0.
    let mut frame = Vec::new();
    encode_versioned_request(&mut frame, 4, CorrelationId(77), None, &hello);
    // This is the low byte of the API version, which follows the frame's length and the API key.
    frame[7] = 99;
    let mut stream = TcpStream::connect(cluster.address(1)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(&frame).unwrap();

    // The length, the correlation id, the error and the count take 14 bytes, and each API takes 6.
    let mut response = vec![0; 14 + 6 * served.apis.len()];
    stream.read_exact(&mut response).unwrap();
    let refused = ApiVersionsResponse { error: ErrorCode::UnsupportedVersion, ..served };
    assert_eq!(decode_versioned_response(&response, 0), Ok((CorrelationId(77), refused)));

    // Only groups have a coordinator. A transaction gets a fatal error, whose code depends on the
    // version of the request.
    let fatal = ErrorCode::TransactionalIdAuthorizationFailed;
    for (key_type, error) in
        [(GROUP, ErrorCode::None), (TRANSACTION, fatal), (SHARE, ErrorCode::UnsupportedVersion)]
    {
        let request = FindCoordinatorRequest { key: "k", key_type, keys: vec!["k"] };
        let old: FindCoordinatorResponse<'_> = connection.call(2, &request).unwrap();
        assert_eq!(old.error, error);

        let error = if error == fatal { ErrorCode::UnsupportedVersion } else { error };
        let new: FindCoordinatorResponse<'_> = connection.call(6, &request).unwrap();
        assert_eq!((new.coordinators[0].key, new.coordinators[0].error), ("k", error));
    }

    // Only a producer without transactions gets an id.
    for (transactional_id, error) in [(None, ErrorCode::None), (Some("t"), fatal)] {
        let request = InitProducerIdRequest {
            transactional_id,
            transaction_timeout_ms: 0,
            producer_id: -1,
            producer_epoch: -1,
        };
        let response: InitProducerIdResponse = connection.call(5, &request).unwrap();
        assert_eq!((response.error, response.producer_id >= 0), (error, error == ErrorCode::None));
    }
}

#[test]
fn metadata_finds_topics_by_name_and_id_and_creates_them_where_allowed() {
    use ErrorCode::{InvalidTopicException, UnknownTopicId, UnknownTopicOrPartition};
    let cluster = start(1, "num.partitions=2");
    let connection = &mut cluster.connect(1);
    let asked = [by_name("t"), by_name("a b"), by_name("t")];
    let response = metadata(connection, 12, Some(&asked), false).unwrap();
    assert_eq!(errors(&response), [UnknownTopicOrPartition, InvalidTopicException]);

    // Four clients create the topic at once by asking for it, and all get its partitions.
    thread::scope(|scope| {
        for _ in 0..4 {
            let mut connection = cluster.connect(1);
            scope.spawn(move || {
                let response = metadata(&mut connection, 12, Some(&asked), true).unwrap();
                assert_eq!(errors(&response), [ErrorCode::None, InvalidTopicException]);
                assert_eq!(response.topics[0].partitions.len(), 2);
            });
        }
    });

    let topic_id = metadata(connection, 12, None, false).unwrap().topics[0].topic_id;
    let ids =
        [topic_id, TopicId([0xff; 16])].map(|topic_id| MetadataTopic { topic_id, name: None });
    let response = metadata(connection, 13, Some(&ids), true).unwrap();
    let found: Vec<_> = response.topics.iter().map(|topic| (topic.name, topic.error)).collect();
    assert_eq!(found, [(Some("t"), ErrorCode::None), (None, UnknownTopicId)]);

    // An empty list asks for all topics in version 0, and for none in later versions.
    for (version, count) in [(0, 1), (1, 0)] {
        assert_eq!(metadata(connection, version, Some(&[]), false).unwrap().topics.len(), count);
    }

    let strict = start(1, "auto.create.topics.enable=false");
    let connection = &mut strict.connect(1);
    assert_eq!(
        errors(&metadata(connection, 1, Some(&asked[..1]), true).unwrap()),
        [UnknownTopicOrPartition]
    );
}

#[test]
fn a_request_that_names_too_much_costs_only_its_connection() {
    let cluster = start(1, "");
    let long = "x".repeat(32_767);

    // A request may have 1 MiB, which is between 31 and 33 such names, and 10,000 topics.
    for (name, count, is_served) in
        [(long.as_str(), 31, true), (&long, 33, false), ("", 10_000, true), ("", 10_001, false)]
    {
        let topics = vec![creatable(name, 1, 1); count];
        let request = CreateTopicsRequest { topics, timeout_ms: 0, validate_only: false };
        match cluster.connect(1).call::<_, CreateTopicsResponse<'_>>(7, &request) {
            Ok(response) => assert!(is_served && response.topics.len() == count),
            Err(error) => assert!(!is_served && matches!(error, ClientError::Closed), "{error}"),
        }
    }

    let configs = vec![CreatableConfig { name: &long, value: Some(&long) }];
    let topics = vec![CreatableTopic { configs, ..creatable("t", 1, 1) }];
    assert_eq!(create(&mut cluster.connect(1), topics, false), [ErrorCode::InvalidConfig]);
}

#[test]
fn each_new_topic_succeeds_or_fails_alone_and_validation_changes_nothing() {
    let cluster = start(1, "");
    let connection = &mut cluster.connect(1);
    let (topics, expected): (Vec<_>, Vec<_>) = [
        (creatable("a", -1, -1), ErrorCode::None),
        (creatable("a", 1, 1), ErrorCode::TopicAlreadyExists),
        (creatable("b", 0, 1), ErrorCode::InvalidPartitions),
        (creatable("b", i32::MAX, 1), ErrorCode::InvalidPartitions),
        (creatable("b", 1, 2), ErrorCode::InvalidReplicationFactor),
        (creatable("..", 1, 1), ErrorCode::InvalidTopicException),
        (assigned("b", &[(1, &[1])]), ErrorCode::InvalidReplicaAssignment),
        (assigned("b", &[(0, &[1]), (0, &[1])]), ErrorCode::InvalidReplicaAssignment),
        (assigned("b", &[(0, &[-1])]), ErrorCode::InvalidReplicaAssignment),
        (
            CreatableTopic { num_partitions: 1, ..assigned("b", &[(0, &[1])]) },
            ErrorCode::InvalidRequest,
        ),
        (assigned("b", &[(1, &[1]), (0, &[1])]), ErrorCode::None),
    ]
    .into_iter()
    .unzip();

    for (validate_only, names) in [(true, ""), (false, "a\nb\n")] {
        assert_eq!(create(connection, topics.clone(), validate_only), expected);
        assert_eq!(cluster.topic("list").1, names);
    }

    let topic_id =
        metadata(connection, 12, Some(&[by_name("b")]), false).unwrap().topics[0].topic_id;

    // All three entries have the id of `b`. The first also has a name, which is invalid. The second
    // deletes the topic, so the third does not find it.
    let topics = [Some("a"), None, None].map(|name| DeletableTopic { name, topic_id }).to_vec();
    let request = DeleteTopicsRequest { topics, topic_names: vec![], timeout_ms: 0 };
    let response: DeleteTopicsResponse<'_> = connection.call(6, &request).unwrap();
    let errors: Vec<_> = response.topics.iter().map(|topic| topic.error).collect();
    assert_eq!(errors, [ErrorCode::InvalidRequest, ErrorCode::None, ErrorCode::UnknownTopicId]);
    assert_eq!(cluster.topic("list").1, "a\n");
}

#[test]
fn a_topic_grows_and_is_described_in_pages() {
    let cluster = start(1, "");
    let connection = &mut cluster.connect(1);
    create(connection, vec![creatable("a", 1, 1), creatable("b", 2, 1)], false);

    let one = CreatePartitionsAssignment { broker_ids: vec![1] };
    for (count, assignments, validate_only, error) in [
        (1, None, false, ErrorCode::InvalidPartitions),
        (i32::MIN, None, false, ErrorCode::InvalidPartitions),
        (3, Some(vec![one.clone()]), false, ErrorCode::InvalidReplicaAssignment),
        (9, None, true, ErrorCode::None),
        (2, Some(vec![one]), false, ErrorCode::None),
        (4, None, false, ErrorCode::None),
    ] {
        let topics = vec![CreatePartitionsTopic { name: "a", count, assignments }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 0, validate_only };
        let response: CreatePartitionsResponse<'_> = connection.call(3, &request).unwrap();
        assert_eq!(response.topics[0].error, error, "{count}");
    }

    for (response_partition_limit, expected) in
        [(3, "a0 a1 a2|a3 b0 b1"), (2, "a0 a1|a2 a3|b0 b1"), (5, "a0 a1 a2 a3 b0|b1")]
    {
        let mut pages = Vec::new();
        let mut next = Some((String::new(), 0));
        while let Some((topic, partition)) = next {
            let cursor = Some(Cursor { topic: &topic, partition });
            let request =
                DescribeTopicPartitionsRequest { topics: vec![], response_partition_limit, cursor };
            let page: DescribeTopicPartitionsResponse<'_> = connection.call(0, &request).unwrap();

            let names = page.topics.iter().flat_map(|topic| {
                let indexes = topic.partitions.iter().map(|described| described.partition);
                indexes.map(|index| format!("{}{index}", topic.name.unwrap()))
            });
            pages.push(names.collect::<Vec<_>>().join(" "));
            next = page.next_cursor.map(|cursor| (cursor.topic.to_owned(), cursor.partition));
        }
        assert_eq!(pages.join("|"), expected);
    }
}

#[test]
fn settings_change_together_or_not_at_all() {
    let cluster = start(1, "log.flush.interval.ms=7");
    let connection = &mut cluster.connect(1);
    create(connection, vec![creatable("t", 1, 1)], false);

    let set = |name, value| AlterConfig { name, operation: SET, value: Some(value) };
    let without_value = |operation| AlterConfig { name: "flush.ms", operation, value: None };
    let delete = |name| AlterConfig { name, operation: DELETE, value: None };
    let both = vec![set("flush.ms", " 9 "), set("min.insync.replicas", "2")];
    let before = json!({"flush.ms": "7"});
    let after = json!({"flush.ms": "9", "min.insync.replicas": "2"});
    for (configs, validate_only, error, config) in [
        (
            vec![set("flush.ms", "9"), set("flush.mss", "9")],
            false,
            ErrorCode::InvalidConfig,
            &before,
        ),
        (vec![without_value(APPEND)], false, ErrorCode::InvalidConfig, &before),
        (both.clone(), true, ErrorCode::None, &before),
        (both, false, ErrorCode::None, &after),
        (vec![delete("flush.ms"), delete("min.insync.replicas")], false, ErrorCode::None, &before),
    ] {
        let resources = vec![AlterResource { resource_type: TOPIC_RESOURCE, name: "t", configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only };
        let response: IncrementalAlterConfigsResponse<'_> = connection.call(1, &request).unwrap();
        assert_eq!(response.resources[0].error, error);
        assert_eq!(cluster.described("t")["config"], *config);
    }

    let keys = Some(vec!["flush.ms", "log.flush.interval.ms"]);
    let resources = [(TOPIC_RESOURCE, "t"), (BROKER, "1"), (BROKER, "2")]
        .map(|(resource_type, name)| DescribeResource { resource_type, name, keys: keys.clone() });
    let request = DescribeConfigsRequest {
        resources: resources.to_vec(),
        include_synonyms: false,
        include_documentation: false,
    };
    let response: DescribeConfigsResponse<'_> = connection.call(4, &request).unwrap();
    let configs = response.resources.iter().flat_map(|resource| &resource.configs);
    let described: Vec<_> = configs.map(|config| (config.name, config.value)).collect();
    assert_eq!(described, [("flush.ms", Some("7")), ("log.flush.interval.ms", Some("7"))]);
    assert_eq!(response.resources[2].error, ErrorCode::InvalidRequest);
}

#[test]
fn items_are_appended_to_a_list_and_subtracted() {
    let cluster = start(1, "");
    let connection = &mut cluster.connect(1);
    let names = vec![creatable("a.b", 1, 1), creatable("a_b", 1, 1)];
    assert_eq!(
        create(connection, names, false),
        [ErrorCode::None, ErrorCode::InvalidTopicException]
    );

    for (operation, item, after) in [
        (APPEND, "compact", "delete,compact"),
        (APPEND, "delete", "delete,compact"),
        (SUBTRACT, "delete", "compact"),
        (SUBTRACT, "compact", ""),
    ] {
        let configs = vec![AlterConfig { name: "cleanup.policy", operation, value: Some(item) }];
        let resources = vec![AlterResource { resource_type: TOPIC_RESOURCE, name: "a.b", configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let _: IncrementalAlterConfigsResponse<'_> = connection.call(1, &request).unwrap();
        assert_eq!(cluster.described("a.b")["config"]["cleanup.policy"], after);
    }
}

#[test]
fn a_retention_of_zero_is_for_one_topic_and_never_for_all() {
    let cluster = start(1, "");
    let connection = &mut cluster.connect(1);
    cluster.topic("create t --config retention.ms=0");

    let configs = vec![AlterConfig { name: "log.retention.ms", operation: SET, value: Some("0") }];
    let resources = vec![AlterResource { resource_type: BROKER, name: "", configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let response: IncrementalAlterConfigsResponse<'_> = connection.call(1, &request).unwrap();
    assert_eq!(response.resources[0].error, ErrorCode::InvalidConfig);
}

#[test]
fn a_value_is_described_with_each_of_its_sources() {
    let cluster = start(1, "log.retention.minutes=1");
    let connection = &mut cluster.connect(1);
    cluster.topic("create t --config retention.ms=604800000");

    let configs = vec![AlterConfig { name: "log.retention.ms", operation: SET, value: Some("9") }];
    let resources = vec![AlterResource { resource_type: BROKER, name: "", configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let _: IncrementalAlterConfigsResponse<'_> = connection.call(1, &request).unwrap();

    let keys = Some(vec!["retention.ms"]);
    let resources = vec![DescribeResource { resource_type: TOPIC_RESOURCE, name: "t", keys }];
    let request =
        DescribeConfigsRequest { resources, include_synonyms: true, include_documentation: false };
    let response: DescribeConfigsResponse<'_> = connection.call(4, &request).unwrap();
    let synonyms = &response.resources[0].configs[0].synonyms;
    let by_source: Vec<_> =
        synonyms.iter().map(|synonym| (synonym.source, synonym.value.unwrap())).collect();
    // The sources are the topic, the default for all brokers, the broker's file and the built-in
    // default.
    assert_eq!(by_source, [(1, "604800000"), (3, "9"), (4, "60000"), (5, "604800000")]);

    cluster.topic("alter t --delete-config retention.ms");
    assert_eq!(cluster.described("t")["config"], json!({"retention.ms": "9"}));
}

#[test]
fn the_older_request_resets_the_settings_that_it_does_not_name() {
    let cluster = start(1, "log.flush.interval.ms=7");
    let connection = &mut cluster.connect(1);
    assert_eq!(create(connection, vec![creatable("t", 1, 1)], false), [ErrorCode::None]);

    for (name, flush_ms) in [("flush.ms", "9"), ("flush.messages", "7")] {
        let configs = vec![ReplacedConfig { name, value: Some("9") }];
        let resource = ReplacedResource { resource_type: TOPIC_RESOURCE, name: "t", configs };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response: AlterConfigsResponse<'_> = connection.call(2, &request).unwrap();
        assert_eq!(response.resources[0].error, ErrorCode::None);

        let config = &cluster.described("t")["config"];
        assert_eq!((&config[name], &config["flush.ms"]), (&json!("9"), &json!(flush_ms)));
    }
}

#[test]
fn a_stopped_broker_is_offline_and_leads_again_on_request() {
    let mut cluster = start(3, "min.insync.replicas=2");

    // Broker 3 is the preferred leader of `t-0`, and the only replica of `u-0`.
    let topics = vec![assigned("t", &[(0, &[3, 1]), (1, &[1, 2])]), assigned("u", &[(0, &[3])])];
    assert_eq!(create(&mut cluster.connect(2), topics, false), [ErrorCode::None; 2]);
    // Another broker knows of the topic at once.
    let connection = &mut cluster.connect(1);
    assert_eq!(
        create(connection, vec![creatable("t", 1, 1)], true),
        [ErrorCode::TopicAlreadyExists]
    );

    cluster.shut_down(3);
    eventually("3 is fenced", || {
        (metadata(connection, 12, None, false).unwrap().brokers.len() == 2).then_some(())
    });

    // Now `u-0` has no leader, and broker 1 leads `t-0`.
    let response = metadata(connection, 12, None, false).unwrap();
    let alone = &response.topics[1].partitions[0];
    assert_eq!(response.controller_id, Some(BrokerId(1)));
    assert_eq!((alone.error, alone.leader_id), (ErrorCode::LeaderNotAvailable, None));
    assert_eq!(
        (alone.leader_epoch, &alone.offline_replicas[..]),
        (Some(Epoch(1)), &[BrokerId(3)][..])
    );

    let expected = json!({
        "partition": 0, "leader": 1, "leader_epoch": 1,
        "replicas": [3, 1], "isr": [1], "elr": [3], "offline": [3],
    });
    assert_eq!(cluster.described("t")["partitions"][0], expected);

    // DescribeCluster lists broker 3 only on request.
    for (include_fenced_brokers, fenced) in
        [(false, &[false; 2][..]), (true, &[false, false, true])]
    {
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: false,
            endpoint_type: BROKER_ENDPOINTS,
            include_fenced_brokers,
        };
        let response: DescribeClusterResponse<'_> = connection.call(2, &request).unwrap();
        let found: Vec<_> = response.brokers.iter().map(|broker| broker.is_fenced).collect();
        assert_eq!(found, fenced);
    }

    // No election succeeds without broker 3. The unclean one concerns only `u-0`.
    let expected = [
        (0, ErrorCode::PreferredLeaderNotAvailable),
        (1, ErrorCode::ElectionNotNeeded),
        (2, ErrorCode::UnknownTopicOrPartition),
    ];
    assert_eq!(elect(connection, PREFERRED, Some(&[0, 1, 2])), expected);
    assert_eq!(elect(connection, UNCLEAN, None), [(0, ErrorCode::EligibleLeadersNotAvailable)]);

    // Once broker 3 is back in sync, it is elected as the preferred leader.
    cluster.start(&[3]);
    eventually("3 is elected", || {
        (elect(connection, PREFERRED, None) == [(0, ErrorCode::None)]).then_some(())
    });
    assert_eq!(cluster.described("t")["partitions"][0]["leader"], 3);
}

#[test]
fn without_a_majority_nothing_is_changed_and_the_command_says_so() {
    let mut cluster = start(2, "");
    cluster.shut_down(2);
    let (code, line) = cluster.topic("create t");
    assert!(code == EXIT_UNAVAILABLE && line.contains("not done, since the quorum"), "{line}");
    assert_eq!(cluster.topic("list"), (0, String::new()));
}
