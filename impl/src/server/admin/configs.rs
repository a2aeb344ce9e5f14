//! Requests about settings.

use super::topics::spare_offsets;
use super::{Changes, Outcome, named, status};
use crate::server::metadata::{Command, Metadata, Reply, refuse};
use crate::server::requester::Requester;
use crate::server::settings::{Cleanup, Settings, TopicConfig, TopicSetting};
use crate::server::shared::Shared;
use crate::types::ErrorCode;
use crate::wire::{self};

const TOPIC_SOURCE: i8 = 1;
const BROKER_FILE_SOURCE: i8 = 4;

pub struct Setting {
    name: &'static str,
    value: String,
    source: i8,
}

impl Setting {
    pub fn created(&self) -> wire::CreatedConfig<'_> {
        let Self { name, ref value, source } = *self;
        let value = Some(value.as_str());
        wire::CreatedConfig { name, value, read_only: false, source, is_sensitive: false }
    }

    fn described(&self, with_synonym: bool) -> wire::DescribedConfig<'_> {
        let wire::CreatedConfig { name, value, source, .. } = self.created();
        wire::DescribedConfig {
            name,
            value,
            read_only: source == BROKER_FILE_SOURCE,
            source,
            is_sensitive: false,
            synonyms: Vec::from_iter(with_synonym.then_some(wire::ConfigSynonym {
                name,
                value,
                source,
            })),
            config_type: self.config_type(),
            documentation: None,
        }
    }

    /// Kafka's codes for boolean, list, double, long, int and string (KIP-569).
    fn config_type(&self) -> i8 {
        match self.name.rsplit('.').next() {
            Some("enable") => 1,
            Some("policy") => 7,
            Some("ratio") => 6,
            Some("ms") => 5,
            _ if self.name.contains("flush.") || self.name.contains("retention.bytes") => 5,
            _ if self.value.parse::<i32>().is_ok() => 3,
            _ => 2,
        }
    }
}

/// A topic keeps what it took from the creating broker, so that too is the topic's own setting.
pub fn topic_settings(settings: &Settings, config: TopicConfig) -> Vec<Setting> {
    let defaults = TopicConfig::default().entries().into_iter().zip(settings.topic.entries());
    let entries = config.entries().into_iter().zip(defaults);
    let setting = |((name, value), (built_in, inherited)): ((_, String), ((_, _), (_, _)))| {
        let is_default = [built_in.1, inherited.1].iter().all(|it: &String| *it == value);
        Setting {
            name,
            value,
            source: if is_default { wire::DEFAULT_SOURCE } else { TOPIC_SOURCE },
        }
    };
    entries.map(setting).collect()
}

/// Those of a broker's settings that say what a new topic gets, and who votes now.
fn broker_settings(shared: &Shared) -> Vec<Setting> {
    let it = &shared.settings;
    let voters: Vec<_> =
        shared.quorum.voters().iter().map(|(id, at)| format!("{id}@{at}")).collect();
    let mut entries = vec![
        ("auto.create.topics.enable", it.auto_create_topics.to_string()),
        ("controller.quorum.voters", voters.join(",")),
        ("default.replication.factor", it.replication_factor.to_string()),
        ("num.partitions", it.partitions.to_string()),
    ];
    entries.extend(it.topic.entries().into_iter().filter_map(|(name, value)| {
        Some((TopicSetting::all().find(|it| it.0.name == name)?.1?, value))
    }));
    entries.sort();
    let setting = |(name, value)| Setting { name, value, source: BROKER_FILE_SOURCE };
    entries.into_iter().map(setting).collect()
}

pub fn list_resources(
    metadata: &Metadata,
    request: &wire::ListConfigResourcesRequest,
    to: Requester<'_>,
) -> Vec<u8> {
    let brokers: Vec<_> = metadata.brokers().keys().map(ToString::to_string).collect();
    let brokers = brokers.iter().map(|id| (&**id, wire::BROKER_RESOURCE));
    let all = metadata.topics().map(|it| (&*it.name, wire::TOPIC_RESOURCE)).chain(brokers);
    let types = &request.resource_types;
    let wanted = all.filter(|it| to.version > 0 && (types.is_empty() || types.contains(&it.1)));
    let resources =
        wanted.map(|(name, resource_type)| wire::ConfigResource { name, resource_type });
    let (error, resources) = (ErrorCode::None, resources.collect());
    to.response(&wire::ListConfigResourcesResponse { throttle_time_ms: 0, error, resources })
}

pub fn describe_configs(
    shared: &Shared,
    request: &wire::DescribeConfigsRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let (metadata, settings) = (shared.metadata(), &shared.settings);
    let look_up = |it: &wire::DescribeResource<'_>| match (it.resource_type, it.name) {
        (wire::TOPIC_RESOURCE, name) => {
            Ok(topic_settings(settings, named(&metadata, name)?.config))
        }
        // The defaults of all brokers, of which there are none.
        (wire::BROKER_RESOURCE, "") => Ok(Vec::new()),
        (wire::BROKER_RESOURCE, id) if id.parse() == Ok(settings.node_id.0) => {
            Ok(broker_settings(shared))
        }
        _ => refuse(ErrorCode::InvalidRequest, "ask for a topic's settings, or for this broker's"),
    };
    let outcomes: Vec<_> = request.resources.iter().map(look_up).collect();
    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let keys = asked.keys.as_deref().unwrap_or_default();
        let wanted =
            outcome.iter().flatten().filter(|it| keys.is_empty() || keys.contains(&it.name));
        wire::DescribedResource {
            error,
            error_message,
            resource_type: asked.resource_type,
            name: asked.name,
            configs: wanted.map(|it| it.described(request.include_synonyms)).collect(),
        }
    });
    let resources = resources.collect();
    to.response(&wire::DescribeConfigsResponse { throttle_time_ms: 0, resources })
}

pub async fn alter_configs(
    shared: &Shared,
    request: &wire::IncrementalAlterConfigsRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let mut outcomes = Vec::new();
    for it in &request.resources {
        outcomes.push(configure(&mut changes, it).await);
    }
    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let (resource_type, name) = (asked.resource_type, asked.name);
        wire::AlteredResource { error, error_message, resource_type, name }
    });
    let resources = resources.collect();
    to.response(&wire::IncrementalAlterConfigsResponse { throttle_time_ms: 0, resources })
}

/// As if each setting were deleted, and then the named ones set.
pub async fn replace_configs(
    shared: &Shared,
    request: &wire::AlterConfigsRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let all = shared.settings.topic.entries();
    let mut outcomes = Vec::new();
    for asked in &request.resources {
        let deleted = all.iter().map(|it| (it.0, 1, None));
        let configs = deleted.chain(asked.configs.iter().map(|it| (it.name, 0, it.value)));
        let configs =
            configs.map(|(name, operation, value)| wire::AlterConfig { name, operation, value });
        let (resource_type, name, configs) = (asked.resource_type, asked.name, configs.collect());
        let replaced = wire::AlterResource { resource_type, name, configs };
        outcomes.push(configure(&mut changes, &replaced).await);
    }
    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = status(outcome);
        let (resource_type, name) = (asked.resource_type, asked.name);
        wire::AlteredResource { error, error_message, resource_type, name }
    });
    to.response(&wire::AlterConfigsResponse { throttle_time_ms: 0, resources: resources.collect() })
}

async fn configure(changes: &mut Changes<'_>, asked: &wire::AlterResource<'_>) -> Outcome<Reply> {
    if asked.resource_type != wire::TOPIC_RESOURCE {
        // Kafka's tool deletes the brokers' throttles after each reassignment.
        if asked.configs.iter().all(|it| {
            it.operation == 1
                && (it.name.contains("throttled") || it.name.starts_with("replica.alter."))
        }) {
            return Ok(Reply::Done);
        }
        let message = "only a topic's settings change while klog runs; edit a broker's file";
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let topic = named(changes.draft()?, asked.name)?;
    let (mut config, inherited) = (topic.config, changes.shared.settings.topic.entries());
    for &wire::AlterConfig { name, operation, value } in &asked.configs {
        match (operation, inherited.iter().find(|entry| entry.0 == name)) {
            (0, _) => set(&mut config, name, value)?,
            (1, Some((_, value))) => set(&mut config, name, Some(value))?,
            // What no topic can have is deleted already.
            (1, None) => {}
            _ => {
                return refuse(
                    ErrorCode::InvalidConfig,
                    "klog does not append or subtract; set the whole value",
                );
            }
        }
    }
    if config.cleanup != topic.config.cleanup && config.cleanup != Cleanup::Compact {
        spare_offsets(asked.name)?;
    }
    // Only those that were named, so that another client's change of the others is kept.
    let is_named = |entry: &(&str, String)| asked.configs.iter().any(|it| it.name == entry.0);
    let values = config.entries().into_iter().filter(is_named);
    let values = values.map(|(name, value)| (name.to_owned(), value)).collect();
    changes.make(Command::Configure { topic: topic.id, values }).await
}

pub fn set(config: &mut TopicConfig, name: &str, value: Option<&str>) -> Outcome<()> {
    config.set(name, value.unwrap_or("")).or_else(|why| refuse(ErrorCode::InvalidConfig, why))
}
