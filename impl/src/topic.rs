//! The command `klog topic`, a client of klog or of Kafka.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use serde::Serialize;
use serde_json::json;

use crate::client::{ClientError, Connection};
use crate::data::layout::is_topic;
use crate::server::settings::Endpoint;
use crate::types::{BrokerId, Epoch, ErrorCode};
use crate::wire::{self, RequestMessage, ResponseMessage, TopicId};

/// How long a broker may take to greet, before the next is tried.
const GREETING: Duration = Duration::from_secs(5);

/// How long a broker may work on a change; the response may take [`GREETING`] longer.
const TIMEOUT_MS: i32 = 30_000;

/// The arguments of `klog topic`.
#[derive(Clone, Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
    /// Brokers of klog or Kafka; the first that answers is asked
    #[arg(
        long,
        global = true,
        default_value = "localhost:9092",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        value_parser = address
    )]
    bootstrap_server: Vec<String>,
    /// Text for people, or one JSON document
    #[arg(long, global = true, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Create a topic
    #[command(before_help = "Example: klog topic create orders --partitions 8")]
    Create(Create),
    /// List the names of all topics
    #[command(before_help = "Example: klog topic list")]
    List,
    /// Show the settings of a topic, or of all, and each partition's leader, replicas, ISR and ELR
    #[command(before_help = "Example: klog topic describe orders")]
    Describe(Name),
    /// Delete a topic and its records
    #[command(before_help = "Example: klog topic delete orders")]
    Delete(Name),
}

#[derive(Clone, Debug, clap::Args)]
struct Create {
    #[command(flatten)]
    name: Name,
    /// How many partitions [default: the broker's num.partitions]
    #[arg(long, allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// How many replicas of each [default: the broker's default.replication.factor]
    #[arg(long, allow_negative_numbers = true, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topic, such as min.insync.replicas=2
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
}

#[derive(Clone, Debug, clap::Args)]
#[group(multiple = false)]
struct Name {
    /// The topic's name
    #[arg(value_name = "TOPIC", value_parser = topic_name)]
    positional: Option<String>,
    /// The same, as Kafka's tools take it
    #[arg(long, value_parser = topic_name)]
    topic: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Human,
    Json,
}

/// Why `klog topic` has failed, in one line with a remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// An argument is wrong, or the broker has said no.
    #[error("{0}")]
    Refused(String),
    /// No broker has answered, or its quorum has not. A change may have been made all the same.
    #[error("{0}")]
    Unavailable(String),
}

fn address(text: &str) -> Result<String, &'static str> {
    let endpoint = Endpoint::parse(text.trim()).filter(|it| !it.host.is_empty());
    endpoint.map(|it| it.to_string()).ok_or("write HOST:PORT, such as localhost:9092")
}

fn topic_name(text: &str) -> Result<String, &'static str> {
    is_topic(text).then(|| text.to_owned()).ok_or("write 1 to 249 letters, digits, `.`, `_` or `-`")
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|_| i16::try_from(text.len()).is_ok());
    let pair = pair.map(|(name, value)| (name.to_owned(), value.to_owned()));
    pair.ok_or("write NAME=VALUE, in at most 32,767 bytes")
}

impl Name {
    fn get(&self) -> Option<&str> {
        self.positional.as_deref().or(self.topic.as_deref())
    }

    fn required(&self, action: &str) -> Result<&str, TopicError> {
        let remedy = || format!("no topic is named; write `klog topic {action} TOPIC`");
        self.get().ok_or_else(|| TopicError::Refused(remedy()))
    }
}

impl Arguments {
    /// Returns what to print.
    pub fn run(&self) -> Result<String, TopicError> {
        let connect = || Admin::connect(&self.bootstrap_server);
        let (text, json) = match &self.action {
            Action::Create(create) => {
                let name = create.name.required("create")?;
                let topic_id = connect()?.create(name, create)?;
                (format!("Created topic {name}.\n"), json!({"name": name, "topic_id": topic_id}))
            }
            Action::List => {
                let names = connect()?.list()?;
                (names.iter().flat_map(|name| [name, "\n"]).collect(), json!({ "topics": names }))
            }
            Action::Describe(name) => {
                let topics = connect()?.describe(name.get())?;
                let tables: Vec<_> = topics.iter().map(Topic::table).collect();
                (tables.join("\n"), json!({ "topics": topics }))
            }
            Action::Delete(name) => {
                let name = name.required("delete")?;
                let topic_id = connect()?.delete(name)?;
                (format!("Deleted topic {name}.\n"), json!({"name": name, "topic_id": topic_id}))
            }
        };
        Ok(if self.format == Format::Json { format!("{json}\n") } else { text })
    }
}

/// A connection that knows its broker's versions.
struct Admin {
    address: String,
    connection: Connection,
    apis: Vec<wire::ApiRange>,
}

impl Admin {
    fn connect(addresses: &[String]) -> Result<Self, TopicError> {
        let mut failures = Vec::new();
        for address in addresses {
            match Self::greet(address) {
                Ok(admin) => return Ok(admin),
                Err(error) => failures.push(format!("{address}: {error}")),
            }
        }
        Err(TopicError::Unavailable(format!(
            "no broker answers at {}; start one with `klog cluster`, or name it with \
             --bootstrap-server",
            failures.join(", ")
        )))
    }

    fn greet(address: &str) -> Result<Self, ClientError> {
        let mut connection = Connection::open(address, GREETING)?;
        let request =
            wire::ApiVersionsRequest { client_software_name: "", client_software_version: "" };
        let wire::ApiVersionsResponse { apis, .. } = connection.call(0, &request)?;
        connection.set_timeout(Duration::from_millis(TIMEOUT_MS as u64) + GREETING);
        Ok(Self { address: address.to_owned(), connection, apis })
    }

    /// Calls in the latest version that both sides have.
    fn call<'q, 'r, Q: RequestMessage<'q>, R: ResponseMessage<'r>>(
        &'r mut self,
        request: &Q,
    ) -> Result<R, TopicError> {
        let (api, address) = (Q::API, &self.address);
        let theirs = self.apis.iter().find(|it| it.key == api.key());
        let common = theirs.and_then(|it| api.versions().rfind(|n| (it.min..=it.max).contains(n)));
        let Some(version) = common else {
            let remedy = "name a broker of klog, or of Kafka 4";
            return Err(TopicError::Refused(format!("{address} does not serve {api:?}; {remedy}")));
        };
        self.connection.call(version, request).map_err(|error| {
            TopicError::Unavailable(format!("{address}: {error}; {OUTCOME_UNKNOWN}"))
        })
    }

    fn create(&mut self, name: &str, create: &Create) -> Result<TopicId, TopicError> {
        let configs = create.config.iter();
        let configs =
            configs.map(|(name, value)| wire::CreatableConfig { name, value: Some(value) });
        let topics = vec![wire::CreatableTopic {
            name,
            num_partitions: create.partitions.unwrap_or(-1),
            replication_factor: create.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: configs.collect(),
        }];
        let request =
            wire::CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        let response: wire::CreateTopicsResponse<'_> = self.call(&request)?;
        let created = response.topics.first().ok_or_else(incomplete)?;
        check("create", name, created.error, created.error_message).map(|()| created.topic_id)
    }

    fn delete(&mut self, name: &str) -> Result<TopicId, TopicError> {
        // Each version sends one of the two.
        let topics = vec![wire::DeletableTopic { name: Some(name), topic_id: TopicId::default() }];
        let request =
            wire::DeleteTopicsRequest { topics, topic_names: vec![name], timeout_ms: TIMEOUT_MS };
        let response: wire::DeleteTopicsResponse<'_> = self.call(&request)?;
        let deleted = response.topics.first().ok_or_else(incomplete)?;
        check("delete", name, deleted.error, deleted.error_message).map(|()| deleted.topic_id)
    }

    fn list(&mut self) -> Result<Vec<String>, TopicError> {
        let response: wire::MetadataResponse<'_> = self.call(&wire::MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            include_cluster_authorized_operations: false,
            include_topic_authorized_operations: false,
        })?;
        let mut names: Vec<_> =
            response.topics.iter().filter_map(|it| it.name.map(shown)).collect();
        names.sort();
        Ok(names)
    }

    fn describe(&mut self, name: Option<&str>) -> Result<Vec<Topic>, TopicError> {
        let mut topics = BTreeMap::new();
        let mut cursor: Option<(String, i32)> = None;
        loop {
            let request = wire::DescribeTopicPartitionsRequest {
                topics: Vec::from_iter(name.map(|name| wire::DescribeTopic { name })),
                response_partition_limit: i32::MAX,
                cursor: cursor.as_ref().map(|it| wire::Cursor { topic: &it.0, partition: it.1 }),
            };
            let page: wire::DescribeTopicPartitionsResponse<'_> = self.call(&request)?;
            for it in page.topics {
                let name = it.name.ok_or_else(incomplete)?;
                check("describe", name, it.error, None)?;
                let topic = topics.entry(name.to_owned());
                let topic = topic.or_insert_with(|| Topic::new(name, it.topic_id));
                topic.partitions.extend(it.partitions.into_iter().map(Partition::from));
            }
            match page.next_cursor.map(|it| (it.topic.to_owned(), it.partition)) {
                None => break,
                // One that does not advance would never end.
                next if next <= cursor => return Err(incomplete()),
                next => cursor = next,
            }
        }
        let mut topics: Vec<_> = topics.into_values().collect();
        topics.chunks_mut(1000).try_for_each(|some| self.add_settings(some))?;
        Ok(topics)
    }

    /// Those that do not have their default, as Kafka's tool shows them.
    fn add_settings(&mut self, topics: &mut [Topic]) -> Result<(), TopicError> {
        let resources = topics.iter().map(|topic| wire::DescribeResource {
            resource_type: wire::TOPIC_RESOURCE,
            name: &topic.name,
            keys: None,
        });
        let request = wire::DescribeConfigsRequest {
            resources: resources.collect(),
            include_synonyms: false,
            include_documentation: false,
        };
        let response: wire::DescribeConfigsResponse<'_> = self.call(&request)?;
        for topic in topics {
            let found = response.resources.iter().find(|it| it.name == topic.name);
            let found = found.ok_or_else(incomplete)?;
            check("describe", &topic.name, found.error, found.error_message)?;
            let set = found.configs.iter().filter(|it| it.source != wire::DEFAULT_SOURCE);
            topic.config = set.map(|it| (shown(it.name), shown(it.value.unwrap_or("")))).collect();
        }
        Ok(())
    }
}

const OUTCOME_UNKNOWN: &str = "see with `klog topic list` what was done, and try again";

fn incomplete() -> TopicError {
    TopicError::Unavailable(format!("the broker's response is incomplete; {OUTCOME_UNKNOWN}"))
}

/// A broker's text, without what would steer a terminal.
fn shown(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn check(action: &str, name: &str, error: ErrorCode, said: Option<&str>) -> Result<(), TopicError> {
    let said = said.filter(|it| !it.is_empty()).map_or_else(|| format!("{error:?}"), shown);
    let line = |why: &str| format!("cannot {action} topic {}: {why}", shown(name));
    Err(TopicError::Refused(line(&match error {
        ErrorCode::None => return Ok(()),
        ErrorCode::RequestTimedOut => return Err(TopicError::Unavailable(line(&said))),
        ErrorCode::UnknownTopicOrPartition => "there is none; see `klog topic list`".to_owned(),
        ErrorCode::TopicAlreadyExists => "it exists already; choose another name".to_owned(),
        _ => said,
    })))
}

#[derive(Serialize)]
struct Topic {
    name: String,
    #[serde(rename = "topic_id")]
    id: TopicId,
    config: BTreeMap<String, String>,
    partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Partition {
    #[serde(rename = "partition")]
    index: i32,
    leader: Option<BrokerId>,
    leader_epoch: Option<Epoch>,
    replicas: Vec<BrokerId>,
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
    offline: Vec<BrokerId>,
}

impl From<wire::DescribedPartition> for Partition {
    fn from(it: wire::DescribedPartition) -> Self {
        Self {
            index: it.partition,
            leader: it.leader_id,
            leader_epoch: it.leader_epoch,
            replicas: it.replicas,
            isr: it.isr,
            elr: it.elr.unwrap_or_default(),
            offline: it.offline_replicas,
        }
    }
}

impl Topic {
    fn new(name: &str, id: TopicId) -> Self {
        Self { name: shown(name), id, config: BTreeMap::new(), partitions: Vec::new() }
    }

    fn table(&self) -> String {
        let head = ["partition", "leader", "leader epoch", "replicas", "ISR", "ELR", "offline"];
        let mut rows = vec![head.map(str::to_owned)];
        rows.extend(self.partitions.iter().map(|it| {
            let (leader, epoch) = (cell(it.leader.as_slice()), cell(it.leader_epoch.as_slice()));
            let [replicas, isr, elr, offline] =
                [&it.replicas, &it.isr, &it.elr, &it.offline].map(|ids| cell(ids));
            [it.index.to_string(), leader, epoch, replicas, isr, elr, offline]
        }));
        let widths = rows.iter().fold([0; 7], |widths: [usize; 7], row| {
            std::array::from_fn(|column| widths[column].max(row[column].len()))
        });
        let mut text = format!("topic {}, id {}", self.name, self.id);
        for (name, value) in &self.config {
            let _ = write!(text, ", {name}={value}");
        }
        for row in rows {
            let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
            let _ = write!(text, "\n  {}", cells.collect::<Vec<_>>().join("  ").trim_end());
        }
        text + "\n"
    }
}

fn cell(values: &[impl ToString]) -> String {
    let texts: Vec<_> = values.iter().map(ToString::to_string).collect();
    if texts.is_empty() { "-".to_owned() } else { texts.join(",") }
}
