//! The command `klog topic`, a client of klog or of Kafka.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;
use serde_json::json;

use super::{Access, Admin, OperatorError, TIMEOUT_MS, cell, incomplete, shown, table};
use crate::storage::data::layout::is_topic;
use crate::types::{BrokerId, Epoch, ErrorCode};
use crate::wire::{self, TopicId};

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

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
    #[arg(required_unless_present_any = ["delete_config", "partitions"], alias = "add-config")]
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
    if is_topic(text) {
        Ok(text.to_owned())
    } else {
        Err("write 1 to 249 letters, digits, `.`, `_` or `-`")
    }
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if i16::try_from(text.len()).is_ok() => {
            Ok((name.to_owned(), value.to_owned()))
        }
        _ => Err("write NAME=VALUE, in at most 32,767 bytes"),
    }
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
                if let Some(count) = alter.partitions {
                    admin.grow(name, count, Mode::ValidateOnly)?;
                }
                admin.alter(name, alter)?;
                if let Some(count) = alter.partitions {
                    admin.grow(name, count, Mode::Apply)?;
                }
                (format!("Altered topic {name}.\n"), json!({ "name": name }))
            }
            Action::Reassign(reassign) => {
                let name = reassign.name.required("topic reassign")?;
                let partition = reassign.partition;
                connect()?.reassign(name, reassign)?;
                let done = if reassign.cancel { "Stopped" } else { "Began" };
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

/// Whether a request changes the cluster, or only asks whether the change would be accepted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    ValidateOnly,
    Apply,
}

impl Admin {
    fn create(&mut self, name: &str, create: &Create) -> Result<TopicId, OperatorError> {
        let configs = create
            .config
            .iter()
            .map(|(name, value)| wire::CreatableConfig { name, value: Some(value) });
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
        check("create", name, created.error, created.error_message)?;
        Ok(created.topic_id)
    }

    /// Adds partitions to a topic until it has `count`.
    fn grow(&mut self, name: &str, count: i32, mode: Mode) -> Result<(), OperatorError> {
        let validate_only = mode == Mode::ValidateOnly;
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
                self.describe(Some(name))?.iter().any(|topic| topic.config.contains_key(setting));
            if !is_set || asked.config.iter().any(|(other, _)| other == setting) {
                let why = format!(
                    "{setting} is not set, or is also in --config; see `klog topic describe`"
                );
                return check("alter", name, ErrorCode::InvalidConfig, Some(&why));
            }
        }

        let mut configs = Vec::new();
        for name in &asked.delete_config {
            configs.push(wire::AlterConfig { name, operation: DELETE, value: None });
        }
        for (name, value) in &asked.config {
            configs.push(wire::AlterConfig { name, operation: SET, value: Some(value) });
        }
        let resources =
            vec![wire::AlterResource { resource_type: wire::TOPIC_RESOURCE, name, configs }];

        let response: wire::IncrementalAlterConfigsResponse<'_> =
            self.call(&wire::IncrementalAlterConfigsRequest { resources, validate_only: false })?;
        let altered = response.resources.first().ok_or_else(incomplete)?;
        check("alter", name, altered.error, altered.error_message)
    }

    fn reassign(&mut self, name: &str, asked: &Reassign) -> Result<(), OperatorError> {
        let replicas = if asked.cancel { None } else { Some(asked.replicas.clone()) };
        let partitions = vec![wire::ReassignablePartition { partition: asked.partition, replicas }];
        let response: wire::AlterPartitionReassignmentsResponse<'_> =
            self.call(&wire::AlterPartitionReassignmentsRequest {
                timeout_ms: TIMEOUT_MS,
                allow_replication_factor_change: true,
                topics: vec![wire::ReassignableTopic { name, partitions }],
            })?;
        check("reassign", name, response.error, response.error_message)?;

        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let result = results.next().ok_or_else(incomplete)?;
        check("reassign", name, result.error, result.error_message)
    }

    fn delete(&mut self, name: &str) -> Result<TopicId, OperatorError> {
        // Depending on the version, either `topics` or `topic_names` is sent.
        let topics = vec![wire::DeletableTopic { name: Some(name), topic_id: TopicId::default() }];
        let request =
            wire::DeleteTopicsRequest { topics, topic_names: vec![name], timeout_ms: TIMEOUT_MS };
        let response: wire::DeleteTopicsResponse<'_> = self.call(&request)?;
        let deleted = response.topics.first().ok_or_else(incomplete)?;
        check("delete", name, deleted.error, deleted.error_message)?;
        Ok(deleted.topic_id)
    }

    fn list(&mut self) -> Result<Vec<String>, OperatorError> {
        let response: wire::MetadataResponse<'_> = self.call(&wire::MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            include_cluster_authorized_operations: false,
            include_topic_authorized_operations: false,
        })?;
        let mut names: Vec<_> =
            response.topics.iter().filter_map(|topic| topic.name.map(shown)).collect();
        names.sort();
        Ok(names)
    }

    /// Describes one topic, or all topics if `name` is `None`. The result is sorted by name.
    pub(super) fn describe(&mut self, name: Option<&str>) -> Result<Vec<Topic>, OperatorError> {
        let mut topics = BTreeMap::new();

        // The broker responds in pages. The cursor names the topic and partition at which the next
        // page begins, so one topic's partitions can be spread over several pages.
        let mut cursor: Option<(String, i32)> = None;
        loop {
            let request = wire::DescribeTopicPartitionsRequest {
                topics: Vec::from_iter(name.map(|name| wire::DescribeTopic { name })),
                response_partition_limit: i32::MAX,
                cursor: cursor
                    .as_ref()
                    .map(|(topic, partition)| wire::Cursor { topic, partition: *partition }),
            };
            let page: wire::DescribeTopicPartitionsResponse<'_> = self.call(&request)?;

            for described in page.topics {
                let name = described.name.ok_or_else(incomplete)?;
                check("describe", name, described.error, None)?;
                let topic = topics
                    .entry(name.to_owned())
                    .or_insert_with(|| Topic::new(name, described.topic_id));
                topic.partitions.extend(described.partitions.into_iter().map(Partition::from));
            }

            match page.next_cursor.map(|next| (next.topic.to_owned(), next.partition)) {
                None => break,
                // A cursor that does not advance would loop forever.
                next if next <= cursor => return Err(incomplete()),
                next => cursor = next,
            }
        }

        let mut topics: Vec<_> = topics.into_values().collect();

        // The settings need another kind of request, which is sent for 1,000 topics at a time.
        for chunk in topics.chunks_mut(1000) {
            self.add_settings(chunk)?;
        }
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
            let found = response.resources.iter().find(|resource| resource.name == topic.name);
            let found = found.ok_or_else(incomplete)?;
            check("describe", &topic.name, found.error, found.error_message)?;

            let min_isr = found.configs.iter().find(|config| config.name == "min.insync.replicas");
            topic.min_isr = min_isr.and_then(|config| config.value?.parse().ok()).unwrap_or(1);
            topic.config = found
                .configs
                .iter()
                .filter(|config| config.source != wire::DEFAULT_SOURCE)
                .map(|config| (shown(config.name), shown(config.value.unwrap_or(""))))
                .collect();
        }
        Ok(())
    }
}

/// Converts a broker's error code and message about the topic `name` to a result.
pub(super) fn check(
    action: &str,
    name: &str,
    error: ErrorCode,
    message: Option<&str>,
) -> Result<(), OperatorError> {
    let message = match message {
        Some(message) if !message.is_empty() => shown(message),
        _ => format!("{error:?}"),
    };
    let why = match error {
        ErrorCode::None => return Ok(()),
        ErrorCode::UnknownTopicOrPartition if action == "reassign" => {
            format!("{message}; see `klog topic describe`")
        }
        ErrorCode::UnknownTopicOrPartition => "it does not exist; see `klog topic list`".to_owned(),
        ErrorCode::TopicAlreadyExists => "it exists already; choose another name".to_owned(),
        _ => message,
    };

    let line = format!("cannot {action} topic {}: {why}", shown(name));
    if error == ErrorCode::RequestTimedOut {
        Err(OperatorError::Unavailable(line))
    } else {
        Err(OperatorError::Refused(line))
    }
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
    fn from(described: wire::DescribedPartition) -> Self {
        Self {
            index: described.partition,
            leader: described.leader_id,
            leader_epoch: described.leader_epoch,
            replicas: described.replicas,
            isr: described.isr,
            elr: described.elr.unwrap_or_default(),
            offline: described.offline_replicas,
            last_leader: described.last_known_elr.and_then(|brokers| brokers.first().copied()),
        }
    }
}

impl Topic {
    fn new(name: &str, id: TopicId) -> Self {
        Self { name: shown(name), id, min_isr: 1, config: BTreeMap::new(), partitions: Vec::new() }
    }

    fn table(&self) -> String {
        let head = ["partition", "leader", "leader epoch", "replicas", "ISR", "ELR", "offline"];
        let rows = self.partitions.iter().map(|partition| {
            [
                partition.index.to_string(),
                cell(partition.leader.as_slice()),
                cell(partition.leader_epoch.as_slice()),
                cell(&partition.replicas),
                cell(&partition.isr),
                cell(&partition.elr),
                cell(&partition.offline),
            ]
        });

        let mut text = format!("topic {}, id {}", self.name, self.id);
        for (name, value) in &self.config {
            let _ = write!(text, ", {name}={value}");
        }
        text + "\n" + &table(head, rows)
    }
}
