//! The command `klog topic`, a client of klog or of Kafka.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;
use serde_json::json;

use super::{Access, Admin, OperatorError, TIMEOUT_MS, cell, incomplete, shown, table};
use crate::storage::data::layout::is_topic;
use crate::types::{BrokerId, Epoch, ErrorCode};
use crate::wire::{self, TopicId};

/// The arguments of `klog topic`.
#[derive(Clone, Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    access: Access,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Create a topic
    #[command(after_help = "Example: klog topic create orders --partitions 8")]
    Create(Create),
    /// List the names of all topics
    #[command(after_help = "Example: klog topic list")]
    List,
    /// Show one topic or all: settings, and each partition's leader, replicas, ISR and ELR
    #[command(after_help = "Example: klog topic describe orders")]
    Describe(Name),
    /// Change a topic's settings, or add partitions
    #[command(after_help = "Example: klog topic alter orders --config retention.ms=86400000")]
    Alter(Alter),
    /// Move a partition to other brokers; old replicas stay until the new ones are in sync
    #[command(after_help = "Example: klog topic reassign orders --partition 0 --replicas 2,3,4")]
    Reassign(Reassign),
    /// Delete a topic and its records
    #[command(after_help = "Example: klog topic delete orders")]
    Delete(Name),
}

#[derive(Clone, Debug, clap::Args)]
struct Create {
    #[command(flatten)]
    name: Name,
    /// Number of partitions [default: the broker's num.partitions]
    #[arg(long, allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas per partition [default: the broker's default.replication.factor]
    #[arg(long, allow_negative_numbers = true, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topic, such as min.insync.replicas=2
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
}

#[derive(Clone, Debug, clap::Args)]
struct Alter {
    #[command(flatten)]
    name: Name,
    /// Set one topic setting; the others keep their values
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    #[arg(required_unless_present_any = ["delete_config", "partitions"])]
    config: Vec<(String, String)>,
    /// Reset a setting to the brokers' default
    #[arg(long, value_name = "NAME", value_parser = topic_name)]
    delete_config: Vec<String>,
    /// Grow to this many partitions; this changes which partition a key goes to
    #[arg(long, allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
}

#[derive(Clone, Debug, clap::Args)]
struct Reassign {
    #[command(flatten)]
    name: Name,
    /// The partition's number
    #[arg(long)]
    partition: i32,
    /// The new replicas, with the preferred leader first
    #[arg(long, value_name = "ID,...", value_delimiter = ',', required_unless_present = "cancel")]
    replicas: Vec<i32>,
    /// Cancel the reassignment in progress and restore the original replicas
    #[arg(long, conflicts_with = "replicas")]
    cancel: bool,
}

#[derive(Clone, Debug, clap::Args)]
#[group(multiple = false)]
pub(super) struct Name {
    /// The topic's name
    #[arg(value_name = "TOPIC", value_parser = topic_name)]
    positional: Option<String>,
    /// The topic's name as an option, as in Kafka's tools
    #[arg(long, value_parser = topic_name)]
    topic: Option<String>,
}

pub(super) fn topic_name(text: &str) -> Result<String, &'static str> {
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

    pub fn required(&self, action: &str) -> Result<&str, OperatorError> {
        let remedy = || format!("no topic is named; write `klog {action} TOPIC`");
        self.get().ok_or_else(|| OperatorError::Refused(remedy()))
    }
}

impl Arguments {
    /// Runs the command and returns its output.
    pub fn run(&self) -> Result<String, OperatorError> {
        let connect = || self.access.connect();
        let (text, json) = match &self.action {
            Action::Create(create) => {
                let name = create.name.required("topic create")?;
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
            Action::Alter(alter) => {
                let name = alter.name.required("topic alter")?;
                let mut admin = connect()?;
                // Validate the partition count first, so that nothing changes if either the count
                // or the settings are rejected.
                admin.grow(name, alter.partitions, true)?;
                admin.alter(name, alter)?;
                admin.grow(name, alter.partitions, false)?;
                (format!("Altered topic {name}.\n"), json!({ "name": name }))
            }
            Action::Reassign(it) => {
                let (name, partition) = (it.name.required("topic reassign")?, it.partition);
                connect()?.reassign(name, it)?;
                let done = if it.cancel { "Stopped" } else { "Began" };
                let text = format!("{done} reassigning {name}-{partition}; see `klog describe`.\n");
                (text, json!({"name": name, "partition": partition}))
            }
            Action::Delete(name) => {
                let name = name.required("topic delete")?;
                let topic_id = connect()?.delete(name)?;
                (format!("Deleted topic {name}.\n"), json!({"name": name, "topic_id": topic_id}))
            }
        };
        Ok(self.access.printed(text, &json))
    }
}

impl Admin {
    fn create(&mut self, name: &str, create: &Create) -> Result<TopicId, OperatorError> {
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

    fn grow(
        &mut self,
        name: &str,
        count: Option<i32>,
        validate_only: bool,
    ) -> Result<(), OperatorError> {
        let Some(count) = count else { return Ok(()) };
        let topics = vec![wire::CreatePartitionsTopic { name, count, assignments: None }];
        let request =
            wire::CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only };
        let response: wire::CreatePartitionsResponse<'_> = self.call(&request)?;
        let grown = response.topics.first().ok_or_else(incomplete)?;
        check("alter", name, grown.error, grown.error_message)
    }

    fn alter(&mut self, name: &str, asked: &Alter) -> Result<(), OperatorError> {
        for setting in &asked.delete_config {
            let is_set =
                self.describe(Some(name))?.iter().any(|it| it.config.contains_key(setting));
            if !is_set || asked.config.iter().any(|it| it.0 == *setting) {
                let why = format!(
                    "{setting} is not set, or is also in --config; see `klog topic describe`"
                );
                return check("alter", name, ErrorCode::InvalidConfig, Some(&why));
            }
        }
        let deleted = asked.delete_config.iter();
        let deleted = deleted.map(|name| wire::AlterConfig { name, operation: 1, value: None });
        let configs = asked.config.iter();
        let configs = configs.map(|(name, value)| wire::AlterConfig {
            name,
            operation: 0,
            value: Some(value),
        });
        let (resource_type, configs) = (wire::TOPIC_RESOURCE, deleted.chain(configs).collect());
        let resources = vec![wire::AlterResource { resource_type, name, configs }];
        let response: wire::IncrementalAlterConfigsResponse<'_> =
            self.call(&wire::IncrementalAlterConfigsRequest { resources, validate_only: false })?;
        let altered = response.resources.first().ok_or_else(incomplete)?;
        check("alter", name, altered.error, altered.error_message)
    }

    fn reassign(&mut self, name: &str, asked: &Reassign) -> Result<(), OperatorError> {
        let (partition, replicas) =
            (asked.partition, (!asked.cancel).then(|| asked.replicas.clone()));
        let partitions = vec![wire::ReassignablePartition { partition, replicas }];
        let response: wire::AlterPartitionReassignmentsResponse<'_> =
            self.call(&wire::AlterPartitionReassignmentsRequest {
                timeout_ms: TIMEOUT_MS,
                allow_replication_factor_change: true,
                topics: vec![wire::ReassignableTopic { name, partitions }],
            })?;
        check("reassign", name, response.error, response.error_message)?;
        let it =
            response.topics.iter().flat_map(|it| &it.partitions).next().ok_or_else(incomplete)?;
        check("reassign", name, it.error, it.error_message)
    }

    fn delete(&mut self, name: &str) -> Result<TopicId, OperatorError> {
        // Depending on the version, either `topics` or `topic_names` is sent.
        let topics = vec![wire::DeletableTopic { name: Some(name), topic_id: TopicId::default() }];
        let request =
            wire::DeleteTopicsRequest { topics, topic_names: vec![name], timeout_ms: TIMEOUT_MS };
        let response: wire::DeleteTopicsResponse<'_> = self.call(&request)?;
        let deleted = response.topics.first().ok_or_else(incomplete)?;
        check("delete", name, deleted.error, deleted.error_message).map(|()| deleted.topic_id)
    }

    fn list(&mut self) -> Result<Vec<String>, OperatorError> {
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

    pub(super) fn describe(&mut self, name: Option<&str>) -> Result<Vec<Topic>, OperatorError> {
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
                // A cursor that does not advance would loop forever.
                next if next <= cursor => return Err(incomplete()),
                next => cursor = next,
            }
        }
        let mut topics: Vec<_> = topics.into_values().collect();
        topics.chunks_mut(1000).try_for_each(|some| self.add_settings(some))?;
        Ok(topics)
    }

    /// Fills in each topic's min ISR and, like Kafka's tool, its non-default settings.
    fn add_settings(&mut self, topics: &mut [Topic]) -> Result<(), OperatorError> {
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
            let min_isr = found.configs.iter().find(|it| it.name == "min.insync.replicas");
            topic.min_isr = min_isr.and_then(|it| it.value?.parse().ok()).unwrap_or(1);
            let set = found.configs.iter().filter(|it| it.source != wire::DEFAULT_SOURCE);
            topic.config = set.map(|it| (shown(it.name), shown(it.value.unwrap_or("")))).collect();
        }
        Ok(())
    }
}

pub(super) fn check(
    action: &str,
    name: &str,
    error: ErrorCode,
    said: Option<&str>,
) -> Result<(), OperatorError> {
    let said = said.filter(|it| !it.is_empty()).map_or_else(|| format!("{error:?}"), shown);
    let line = |why: &str| format!("cannot {action} topic {}: {why}", shown(name));
    Err(OperatorError::Refused(line(&match error {
        ErrorCode::None => return Ok(()),
        ErrorCode::RequestTimedOut => return Err(OperatorError::Unavailable(line(&said))),
        ErrorCode::UnknownTopicOrPartition if action == "reassign" => {
            format!("{said}; see `klog topic describe`")
        }
        ErrorCode::UnknownTopicOrPartition => "it does not exist; see `klog topic list`".to_owned(),
        ErrorCode::TopicAlreadyExists => "it exists already; choose another name".to_owned(),
        _ => said,
    })))
}

#[derive(Serialize)]
pub(super) struct Topic {
    pub name: String,
    #[serde(rename = "topic_id")]
    id: TopicId,
    /// The topic's `min.insync.replicas`, whether it is set explicitly or by default.
    #[serde(skip)]
    pub min_isr: usize,
    config: BTreeMap<String, String>,
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Serialize)]
pub(super) struct Partition {
    #[serde(rename = "partition")]
    pub index: i32,
    pub leader: Option<BrokerId>,
    pub leader_epoch: Option<Epoch>,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    offline: Vec<BrokerId>,
    /// The broker that led last, if the partition has no leader.
    #[serde(skip)]
    pub last_leader: Option<BrokerId>,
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
            last_leader: it.last_known_elr.and_then(|brokers| brokers.first().copied()),
        }
    }
}

impl Topic {
    fn new(name: &str, id: TopicId) -> Self {
        Self { name: shown(name), id, min_isr: 1, config: BTreeMap::new(), partitions: Vec::new() }
    }

    fn table(&self) -> String {
        let head = ["partition", "leader", "leader epoch", "replicas", "ISR", "ELR", "offline"];
        let rows = self.partitions.iter().map(|it| {
            let (leader, epoch) = (cell(it.leader.as_slice()), cell(it.leader_epoch.as_slice()));
            let [replicas, isr, elr, offline] =
                [&it.replicas, &it.isr, &it.elr, &it.offline].map(|ids| cell(ids));
            [it.index.to_string(), leader, epoch, replicas, isr, elr, offline]
        });
        let mut text = format!("topic {}, id {}", self.name, self.id);
        for (name, value) in &self.config {
            let _ = write!(text, ", {name}={value}");
        }
        text + "\n" + &table(head, rows)
    }
}
