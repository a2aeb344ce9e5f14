//! Requests about settings.
//!
//! A topic's setting has up to four sources. In order of precedence, they are the topic's override,
//! the cluster's dynamic default, the static default from the brokers' files, and the built-in
//! default. As in Kafka, the value of each source is called a *synonym*.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::topics::{cluster_size, reject_offsets_topic};
use super::{Changes, Outcome, error_and_message, find_topic};
use crate::controller::Controller;
use crate::server::api::request_context::Requester;
use crate::server::metadata::{
    Command, CommandV2, DEFAULT_MIN_ISR, Edit, Edits, MIN_ISR, Metadata, Reply, Topic, refuse,
};
use crate::server::settings::{Kind, TopicConfig, TopicSetting, Values, complaint, is_ignored};
use crate::server::shared::Shared;
use crate::types::ErrorCode;
use crate::wire::{self, DEFAULT_SOURCE};

// Where a value comes from, by Kafka's codes.
const TOPIC_SOURCE: i8 = 1;
const CLUSTER_SOURCE: i8 = 3;
const BROKER_FILE_SOURCE: i8 = 4;

// The operations of IncrementalAlterConfigs.
pub const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The largest `max.message.bytes` that is allowed at metadata version 1.
const FIRST_MAX_BATCH_BYTES: u32 = 32 << 20;

/// A setting as it is described to clients.
pub struct Setting<'a> {
    name: &'a str,
    kind: Kind,
    is_read_only: bool,
    /// The setting's values in order of precedence. There is at least one.
    synonyms: Vec<Synonym<'a>>,
}

/// The value that one source gives to a setting, and the setting's name in that source.
struct Synonym<'a> {
    name: &'a str,
    /// `None` for a secret.
    value: Option<String>,
    source: i8,
}

impl Synonym<'_> {
    fn bytes(&self) -> usize {
        self.name.len() + self.value.as_ref().map_or(0, String::len)
    }
}

impl<'a> Setting<'a> {
    /// Describes `setting` under `name`, or returns `None` if it has no value. `broker_name` is the
    /// broker setting that supplies its default. `layers` are the topic's overrides, the dynamic
    /// cluster defaults, and the static defaults.
    fn from_layers(
        name: &'a str,
        setting: &TopicSetting,
        broker_name: Option<&'a str>,
        layers: [&Values; 3],
    ) -> Option<Self> {
        let default_name = broker_name.unwrap_or(name);
        let mut synonyms = Vec::new();
        let sources = [TOPIC_SOURCE, CLUSTER_SOURCE, BROKER_FILE_SOURCE];
        for (values, source) in layers.into_iter().zip(sources) {
            if let Some(value) = values.get(setting.name) {
                let name = if source == TOPIC_SOURCE { name } else { default_name };
                synonyms.push(Synonym { name, value: Some(value.clone()), source });
            }
        }

        // A text setting has no built-in default, so it is listed only if it is set.
        if setting.kind != Kind::Text {
            let value = Some(setting.default.to_owned());
            synonyms.push(Synonym { name: default_name, value, source: DEFAULT_SOURCE });
        }

        if synonyms.is_empty() {
            return None;
        }
        Some(Self { name, kind: setting.kind, is_read_only: false, synonyms })
    }

    /// Returns the setting with its effective value, for a CreateTopics response.
    pub fn created(&self) -> wire::CreatedConfig<'_> {
        let effective = &self.synonyms[0];
        wire::CreatedConfig {
            name: self.name,
            value: effective.value.as_deref(),
            read_only: self.is_read_only,
            source: effective.source,
            is_sensitive: effective.value.is_none(),
        }
    }

    /// Returns the setting for a DescribeConfigs response.
    fn described(&self, with_synonyms: bool) -> wire::DescribedConfig<'_> {
        let wire::CreatedConfig { name, value, read_only, source, is_sensitive } = self.created();
        let listed = if with_synonyms { self.synonyms.as_slice() } else { &[] };
        let synonyms = listed.iter().map(|synonym| wire::ConfigSynonym {
            name: synonym.name,
            value: synonym.value.as_deref(),
            source: synonym.source,
        });
        wire::DescribedConfig {
            name,
            value,
            read_only,
            source,
            is_sensitive,
            synonyms: synonyms.collect(),
            config_type: self.kind.code(),
            documentation: None,
        }
    }
}

/// Returns a topic's settings, sorted by name.
pub fn topic_settings(metadata: &Metadata, topic: &Topic) -> Vec<Setting<'static>> {
    let overrides = metadata.own_values(topic);
    let [dynamic_defaults, static_defaults] = metadata.defaults();
    let mut static_defaults = static_defaults.clone();
    let is_min_isr_set = overrides.contains_key(MIN_ISR) || dynamic_defaults.contains_key(MIN_ISR);
    let needs_copies = |controller: &Arc<Controller>| controller.partition().min_isr > 1;
    if !is_min_isr_set && topic.partitions.iter().any(needs_copies) {
        add_default_min_isr(&mut static_defaults);
    }
    let layers = [&overrides, dynamic_defaults, &static_defaults];

    let mut settings: Vec<_> = TopicSetting::all()
        .filter_map(|(setting, broker_name)| {
            Setting::from_layers(setting.name, setting, broker_name, layers)
        })
        .collect();
    settings.sort_by_key(|setting| setting.name);
    settings
}

/// Adds klog's default min ISR to the static defaults, unless they have a value. Tools do not show
/// a built-in default, and their readers would assume Kafka's, which is 1.
fn add_default_min_isr(static_defaults: &mut Values) {
    static_defaults.entry(MIN_ISR.to_owned()).or_insert_with(|| DEFAULT_MIN_ISR.to_string());
}

/// Returns the topic defaults for a broker whose static defaults are `file`.
fn default_settings(metadata: &Metadata, file: &Values) -> Vec<Setting<'static>> {
    let [dynamic_defaults, _] = metadata.defaults();
    let layers = [&Values::new(), dynamic_defaults, file];
    TopicSetting::all()
        .filter_map(|(setting, broker_name)| {
            Setting::from_layers(broker_name?, setting, broker_name, layers)
        })
        .collect()
}

/// Returns the configured settings, the defaults for new topics, and the current voters.
fn broker_settings(shared: &Shared) -> Vec<Setting<'_>> {
    let settings = &shared.settings;
    // These are the settings as the operator wrote them. The value of a secret is `None`.
    let given = &settings.wording.given;
    let voters: Vec<_> =
        shared.quorum.voters().iter().map(|(id, address)| format!("{id}@{address}")).collect();
    let metadata = shared.metadata();
    let replicas = settings.default_replicas(cluster_size(shared, &metadata));
    let always_listed = [
        ("auto.create.topics.enable", settings.auto_create_topics.to_string()),
        ("controller.quorum.voters", voters.join(",")),
        ("default.replication.factor", replicas.to_string()),
        ("delete.topic.enable", settings.deletes_topics.to_string()),
        ("num.partitions", settings.partitions.to_string()),
    ];

    // A later entry replaces an earlier one of the same name.
    let mut by_name = BTreeMap::new();
    let written = given.iter().map(|(name, value)| (name.as_str(), value.clone()));
    for (name, value) in written.chain(always_listed.map(|(name, value)| (name, Some(value)))) {
        let source = if given.contains_key(name) { BROKER_FILE_SOURCE } else { DEFAULT_SOURCE };
        let kind = guess_kind(value.as_deref());
        let synonyms = vec![Synonym { name, value, source }];
        by_name.insert(name, Setting { name, kind, is_read_only: true, synonyms });
    }

    let mut static_defaults = settings.defaults();
    if metadata.version() >= 6 && replicas > 1 {
        add_default_min_isr(&mut static_defaults);
    }
    for setting in default_settings(&metadata, &static_defaults) {
        by_name.insert(setting.name, setting);
    }
    by_name.into_values().collect()
}

/// Infers the type of a broker setting from its value, since only topic settings declare one.
fn guess_kind(value: Option<&str>) -> Kind {
    let Some(value) = value else { return Kind::Text };
    let candidates = [Kind::Boolean, Kind::Int(-1, i32::MAX)];
    candidates.into_iter().find(|kind| kind.check(value).is_ok()).unwrap_or(Kind::Text)
}

/// Handles ListConfigResources.
pub fn list_resources(
    metadata: &Metadata,
    request: &wire::ListConfigResourcesRequest,
    requester: Requester<'_>,
) -> Vec<u8> {
    let broker_names: Vec<_> = metadata.brokers().keys().map(ToString::to_string).collect();
    let brokers = broker_names.iter().map(|name| (name.as_str(), wire::BROKER_RESOURCE));
    let topics = metadata.topics().map(|topic| (&*topic.name, wire::TOPIC_RESOURCE));

    // Version 0 asks only for client metrics, which klog does not have.
    let types = &request.resource_types;
    let resources = topics
        .chain(brokers)
        .map(|(name, resource_type)| wire::ConfigResource { name, resource_type })
        .filter(|resource| {
            requester.version > 0 && (types.is_empty() || types.contains(&resource.resource_type))
        });
    requester.response(&wire::ListConfigResourcesResponse {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        resources: resources.collect(),
    })
}

/// Handles DescribeConfigs.
pub fn describe_configs(
    shared: &Shared,
    request: &wire::DescribeConfigsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let metadata = shared.metadata();
    let mut outcomes = Vec::new();
    let mut bytes = 0;
    for resource in &request.resources {
        let mut outcome = settings_of(shared, &metadata, resource);
        if let Ok(settings) = &outcome {
            let synonyms = settings.iter().flat_map(|setting| &setting.synonyms);
            bytes += synonyms.map(Synonym::bytes).sum::<usize>();
            // The response must fit in a frame. `bytes` counts only the synonyms' names and values,
            // so it gets just a quarter of that size.
            if bytes > wire::MAX_FRAME_BYTES as usize / 4 {
                let message = "the response is full; ask for fewer at once";
                outcome = refuse(ErrorCode::InvalidRequest, message);
            }
        }
        outcomes.push(outcome);
    }

    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = error_and_message(outcome);
        let keys = asked.keys.as_deref().unwrap_or_default();
        let settings = outcome.iter().flatten();
        let wanted = settings.filter(|setting| keys.is_empty() || keys.contains(&setting.name));
        wire::DescribedResource {
            error,
            error_message,
            resource_type: asked.resource_type,
            name: asked.name,
            configs: wanted.map(|setting| setting.described(request.include_synonyms)).collect(),
        }
    });
    let resources = resources.collect();
    requester.response(&wire::DescribeConfigsResponse { throttle_time_ms: 0, resources })
}

/// Returns the settings of a topic or of this broker. For the broker with the empty name, it
/// returns the dynamic defaults of the cluster.
fn settings_of<'a>(
    shared: &'a Shared,
    metadata: &Metadata,
    resource: &wire::DescribeResource<'_>,
) -> Outcome<Vec<Setting<'a>>> {
    match (resource.resource_type, resource.name) {
        (wire::TOPIC_RESOURCE, name) => Ok(topic_settings(metadata, find_topic(metadata, name)?)),
        (wire::BROKER_RESOURCE, "") => {
            let mut defaults = default_settings(metadata, &Values::new());
            defaults.retain(|setting| setting.created().source == CLUSTER_SOURCE);
            Ok(defaults)
        }
        (wire::BROKER_RESOURCE, id) if id.parse() == Ok(shared.settings.node_id.0) => {
            Ok(broker_settings(shared))
        }
        _ => refuse(ErrorCode::InvalidRequest, "ask for a topic's settings, or for this broker's"),
    }
}

/// Handles IncrementalAlterConfigs.
pub async fn alter_configs(
    shared: &Shared,
    request: &wire::IncrementalAlterConfigsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    // The draft starts from every change that the quorum has committed so far.
    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let mut outcomes = Vec::new();
    for resource in &request.resources {
        outcomes.push(configure(&mut changes, resource).await);
    }

    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = error_and_message(outcome);
        let wire::AlterResource { resource_type, name, .. } = *asked;
        wire::AlteredResource { error, error_message, resource_type, name }
    });
    let resources = resources.collect();
    requester.response(&wire::IncrementalAlterConfigsResponse { throttle_time_ms: 0, resources })
}

/// Handles AlterConfigs, which deletes every setting and then sets the listed ones.
pub async fn replace_configs(
    shared: &Shared,
    request: &wire::AlterConfigsRequest<'_>,
    requester: Requester<'_>,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let mut outcomes = Vec::new();
    for asked in &request.resources {
        let is_topic = asked.resource_type == wire::TOPIC_RESOURCE;
        // List every setting of this resource. A topic setting has one name on a topic, such as
        // `retention.ms`, and another as a broker's default, such as `log.retention.ms`.
        let mut names = Vec::new();
        for (setting, broker_name) in TopicSetting::all() {
            if is_topic {
                names.push(setting.name);
            } else if let Some(broker_name) = broker_name {
                names.push(broker_name);
            }
        }

        let deletions = names.into_iter().map(|name| wire::AlterConfig {
            name,
            operation: DELETE,
            value: None,
        });
        let assignments = asked.configs.iter().map(|config| wire::AlterConfig {
            name: config.name,
            operation: SET,
            value: config.value,
        });
        // The edits apply in order, so a listed setting ends up with its new value.
        let resource = wire::AlterResource {
            resource_type: asked.resource_type,
            name: asked.name,
            configs: deletions.chain(assignments).collect(),
        };
        outcomes.push(configure(&mut changes, &resource).await);
    }

    let resources = request.resources.iter().zip(&outcomes).map(|(asked, outcome)| {
        let (error, error_message) = error_and_message(outcome);
        wire::AlteredResource {
            error,
            error_message,
            resource_type: asked.resource_type,
            name: asked.name,
        }
    });
    requester.response(&wire::AlterConfigsResponse {
        throttle_time_ms: 0,
        resources: resources.collect(),
    })
}

/// Changes the settings of a topic, or the cluster's defaults for topics.
async fn configure(changes: &mut Changes<'_>, asked: &wire::AlterResource<'_>) -> Outcome<Reply> {
    let edits =
        asked.configs.iter().map(|config| edit(config.name, config.operation, config.value));
    let edits = edits.collect::<Outcome<Edits>>()?;

    let reply = if asked.resource_type == wire::TOPIC_RESOURCE {
        configure_topic(changes, asked.name, &edits).await?
    } else {
        let edits = edits_of_defaults(asked, &edits)?;
        if edits.is_empty() {
            Reply::Done
        } else {
            changes.make(CommandV2::Configure { topic: None, edits }).await?
        }
    };

    log_ignored(changes.shared, asked.name, &edits);
    Ok(reply)
}

/// Changes a topic's settings. From metadata version 2 on, the topic stores only its overrides and
/// inherits the other values. At version 1, it has a copy of every value.
async fn configure_topic(changes: &mut Changes<'_>, name: &str, edits: &Edits) -> Outcome<Reply> {
    let topic = find_topic(changes.draft()?, name)?.clone();
    // These are the topic's overrides as they would be after the edits.
    let after = changes.draft.edited(changes.draft.own_values(&topic), edits)?;
    let is_edited = |setting: &str| edits.iter().any(|(edited, _)| edited == setting);

    // `__consumer_offsets` must stay compacted, and only compacted.
    let is_compacted = after.get("cleanup.policy").is_some_and(|policy| policy == "compact");
    if is_edited("cleanup.policy") && !is_compacted {
        reject_offsets_topic(name)?;
    }

    // This is true from metadata version 2 on, once this broker has announced its defaults.
    if changes.may_inherit() {
        changes.make(CommandV2::Configure { topic: Some(topic.id), edits: edits.clone() }).await
    } else {
        // Send only the edited settings, so that concurrent changes to other settings are not
        // overwritten.
        let values = with_copied_defaults(changes, &after)?.values();
        let values = values.into_iter().filter(|(setting, _)| is_edited(setting)).collect();
        changes.make(Command::Configure { topic: topic.id, values }).await
    }
}

/// Converts one operation of a request into an edit of the setting `name`.
pub fn edit(name: &str, operation: i8, value: Option<&str>) -> Outcome<(String, Edit)> {
    let edit = match (operation, value.map(str::to_owned)) {
        (SET, Some(value)) => Edit::Set(value),
        (DELETE, _) => Edit::Delete,
        (APPEND, Some(value)) => Edit::Append(value),
        (SUBTRACT, Some(value)) => Edit::Subtract(value),
        (SET | APPEND | SUBTRACT, None) => {
            return refuse(ErrorCode::InvalidConfig, "a value is null; give one");
        }
        _ => return refuse(ErrorCode::InvalidRequest, "set, delete, append or subtract"),
    };
    Ok((name.to_owned(), edit))
}

/// Converts edits of broker settings to edits of topic defaults. Drops edits without effect, and
/// rejects edits of static settings.
fn edits_of_defaults(asked: &wire::AlterResource<'_>, edits: &Edits) -> Outcome<Edits> {
    let is_for_all_brokers = asked.resource_type == wire::BROKER_RESOURCE && asked.name.is_empty();
    let mut converted = Edits::new();
    for (name, edit) in edits {
        if is_for_all_brokers && let Some(setting) = TopicSetting::with_default(name) {
            converted.push(edit_of_default(setting, name, edit)?);
        } else if *edit != Edit::Delete && !is_ignored(name) {
            let message = "only topics and all brokers' defaults for them change while klog runs; \
                           edit the file";
            return refuse(ErrorCode::InvalidRequest, message);
        }
    }
    Ok(converted)
}

/// Validates an edit of the broker setting `name`, which is the default of `setting`.
fn edit_of_default(setting: &TopicSetting, name: &str, edit: &Edit) -> Outcome<(String, Edit)> {
    if let Edit::Set(value) = edit
        && let Err(why) = setting.check_default(value)
    {
        return refuse(ErrorCode::InvalidConfig, complaint(name, value, &why));
    }
    Ok((setting.name.to_owned(), edit.clone()))
}

/// Builds a topic's settings for metadata version 1, where a topic copies one broker's defaults.
pub fn with_copied_defaults(changes: &Changes<'_>, overrides: &Values) -> Outcome<TopicConfig> {
    let mut config = changes.shared.settings.topic;
    for (name, value) in overrides {
        config.set(name, value).or_else(|why| refuse(ErrorCode::InvalidConfig, why))?;
    }

    let metadata_version = if config.max_batch_bytes > FIRST_MAX_BATCH_BYTES { 2 } else { 1 };
    changes.draft.require(metadata_version)?;
    Ok(config)
}

/// Logs the settings that `edits` set on a resource, but that have no effect in klog.
pub fn log_ignored(shared: &Shared, resource: &str, edits: &Edits) {
    let has_no_effect = |name: &str| match TopicSetting::named(name) {
        Some(setting) => !setting.has_effect,
        None => is_ignored(name),
    };
    let ignored = edits.iter().filter(|(name, edit)| *edit != Edit::Delete && has_no_effect(name));
    let names = ignored.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");

    if !names.is_empty() {
        let message =
            format!("these settings of {resource:.249} have no effect in klog: {names:.999}");
        shared.info("settings", json!({}), &message);
    }
}
