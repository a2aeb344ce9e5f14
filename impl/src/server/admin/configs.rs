//! Requests about settings.

use std::collections::BTreeMap;

use serde_json::json;

use super::topics::spare_offsets;
use super::{Changes, Outcome, named, status};
use crate::server::metadata::{Command, CommandV2, Edit, Edits, Metadata, Reply, Topic, refuse};
use crate::server::requester::Requester;
use crate::server::settings::{Kind, TopicConfig, TopicSetting, Values, complaint, is_ignored};
use crate::server::shared::Shared;
use crate::types::ErrorCode;
use crate::wire::{self, DEFAULT_SOURCE};

const TOPIC_SOURCE: i8 = 1;
const CLUSTER_SOURCE: i8 = 3;
const BROKER_FILE_SOURCE: i8 = 4;

/// The largest `max.message.bytes` that is allowed at metadata version 1.
const FIRST_MAX_BATCH_BYTES: u32 = 32 << 20;

pub struct Setting<'a> {
    name: &'a str,
    kind: Kind,
    is_read_only: bool,
    /// The name, value and source of each synonym, in order of precedence. A secret has no value.
    synonyms: Vec<(&'a str, Option<String>, i8)>,
}

impl<'a> Setting<'a> {
    /// Describes a setting. `layers` are the topic's overrides, the dynamic cluster defaults, and
    /// the static defaults.
    fn of(
        name: &'a str,
        (it, of_brokers): (&TopicSetting, Option<&'a str>),
        layers: [&Values; 3],
    ) -> Option<Self> {
        let written = layers.map(|values| values.get(it.name).map(String::as_str));
        let values = written.into_iter().chain([(it.kind != Kind::Text).then_some(it.default)]);
        let sources = [TOPIC_SOURCE, CLUSTER_SOURCE, BROKER_FILE_SOURCE, DEFAULT_SOURCE];
        let synonyms = values.zip(sources).filter_map(|(value, source)| {
            let name = of_brokers.filter(|_| source != TOPIC_SOURCE).unwrap_or(name);
            Some((name, Some(value?.to_owned()), source))
        });
        let synonyms: Vec<_> = synonyms.collect();
        (!synonyms.is_empty()).then_some(Self {
            name,
            kind: it.kind,
            is_read_only: false,
            synonyms,
        })
    }

    pub fn created(&self) -> wire::CreatedConfig<'_> {
        let (name, read_only, (_, value, source)) =
            (self.name, self.is_read_only, &self.synonyms[0]);
        let (value, source) = (value.as_deref(), *source);
        wire::CreatedConfig { name, value, read_only, source, is_sensitive: value.is_none() }
    }

    fn described(&self, with_synonyms: bool) -> wire::DescribedConfig<'_> {
        let wire::CreatedConfig { name, value, read_only, source, is_sensitive } = self.created();
        let synonyms = self.synonyms.iter().filter(|_| with_synonyms);
        let synonyms = synonyms.map(|it| wire::ConfigSynonym {
            name: it.0,
            value: it.1.as_deref(),
            source: it.2,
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

pub fn topic_settings(metadata: &Metadata, topic: &Topic) -> Vec<Setting<'static>> {
    let (own, [dynamic, agreed]) = (metadata.own_values(topic), metadata.defaults());
    let all =
        TopicSetting::all().filter_map(|it| Setting::of(it.0.name, it, [&own, dynamic, agreed]));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|it| it.name);
    all
}

/// Returns the topic defaults for a broker whose static defaults are `file`.
fn default_settings(metadata: &Metadata, file: &Values) -> Vec<Setting<'static>> {
    let layers = [&Values::new(), metadata.defaults()[0], file];
    TopicSetting::all().filter_map(|it| Setting::of(it.1?, it, layers)).collect()
}

/// Returns the configured settings, the defaults for new topics, and the current voters.
fn broker_settings(shared: &Shared) -> Vec<Setting<'_>> {
    let (it, given) = (&shared.settings, &shared.settings.wording.given);
    let voters: Vec<_> =
        shared.quorum.voters().iter().map(|(id, at)| format!("{id}@{at}")).collect();
    let always = [
        ("auto.create.topics.enable", it.auto_create_topics.to_string()),
        ("controller.quorum.voters", voters.join(",")),
        ("default.replication.factor", it.replication_factor.to_string()),
        ("delete.topic.enable", it.deletes_topics.to_string()),
        ("num.partitions", it.partitions.to_string()),
    ];
    let written = given.iter().map(|(name, value)| (&**name, value.clone()));
    let all =
        written.chain(always.map(|(name, value)| (name, Some(value)))).map(|(name, value)| {
            let source = if given.contains_key(name) { BROKER_FILE_SOURCE } else { DEFAULT_SOURCE };
            let fits = |kind: &Kind| value.as_ref().is_some_and(|it| kind.check(it).is_ok());
            let kind = [Kind::Boolean, Kind::Int(-1, i32::MAX)]
                .into_iter()
                .find(fits)
                .unwrap_or(Kind::Text);
            Setting { name, kind, is_read_only: true, synonyms: vec![(name, value, source)] }
        });
    let all = all.chain(default_settings(&shared.metadata(), &it.defaults()));
    all.map(|it| (it.name, it)).collect::<BTreeMap<_, _>>().into_values().collect()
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
        (wire::TOPIC_RESOURCE, name) => Ok(topic_settings(&metadata, named(&metadata, name)?)),
        (wire::BROKER_RESOURCE, "") => {
            let all = default_settings(&metadata, &Values::new()).into_iter();
            Ok(all.filter(|it| it.created().source == CLUSTER_SOURCE).collect())
        }
        (wire::BROKER_RESOURCE, id) if id.parse() == Ok(settings.node_id.0) => {
            Ok(broker_settings(shared))
        }
        _ => refuse(ErrorCode::InvalidRequest, "ask for a topic's settings, or for this broker's"),
    };
    let mut bytes = 0;
    let mut fitting = |all: Vec<_>| {
        let synonyms = all.iter().flat_map(|it: &Setting<'_>| &it.synonyms);
        bytes +=
            synonyms.map(|it| it.0.len() + it.1.as_ref().map_or(0, String::len)).sum::<usize>();
        if bytes > wire::MAX_FRAME_BYTES as usize / 4 {
            return refuse(
                ErrorCode::InvalidRequest,
                "the response is full; ask for fewer at once",
            );
        }
        Ok(all)
    };
    let outcomes: Vec<_> =
        request.resources.iter().map(|it| look_up(it).and_then(&mut fitting)).collect();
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

/// Handles AlterConfigs, which deletes every setting and then sets the listed ones.
pub async fn replace_configs(
    shared: &Shared,
    request: &wire::AlterConfigsRequest<'_>,
    to: Requester<'_>,
) -> Vec<u8> {
    let mut changes = Changes::up_to_date(shared, request.validate_only).await;
    let mut outcomes = Vec::new();
    for asked in &request.resources {
        let is_topic = asked.resource_type == wire::TOPIC_RESOURCE;
        let names =
            TopicSetting::all().filter_map(|it| if is_topic { Some(it.0.name) } else { it.1 });
        let deleted = names.map(|name| (name, 1, None));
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
    let edits = asked.configs.iter().map(|it| edit(it.name, it.operation, it.value));
    let (edits, shared) = (edits.collect::<Outcome<Edits>>()?, changes.shared);
    let reply = if asked.resource_type == wire::TOPIC_RESOURCE {
        let topic = named(changes.draft()?, asked.name)?.clone();
        let after = changes.draft.edited(changes.draft.own_values(&topic), &edits)?;
        let names_policy = edits.iter().any(|it| it.0 == "cleanup.policy");
        if names_policy && after.get("cleanup.policy").is_none_or(|it| it != "compact") {
            spare_offsets(asked.name)?;
        }
        if changes.may_inherit() {
            changes.make(CommandV2::Configure { topic: Some(topic.id), edits: edits.clone() }).await
        } else {
            // Send only the edited settings, so that concurrent changes to other settings are not
            // overwritten.
            let values = copied(changes, &after)?.values().into_iter();
            let values = values.filter(|it| edits.iter().any(|edit| edit.0 == it.0)).collect();
            changes.make(Command::Configure { topic: topic.id, values }).await
        }
    } else {
        match of_defaults(asked, &edits)? {
            edits if edits.is_empty() => Ok(Reply::Done),
            edits => changes.make(CommandV2::Configure { topic: None, edits }).await,
        }
    };
    reply.inspect(|_| tell_of_ignored(shared, asked.name, &edits))
}

pub fn edit(name: &str, operation: i8, value: Option<&str>) -> Outcome<(String, Edit)> {
    let edit = match (operation, value.map(str::to_owned)) {
        (0, Some(value)) => Edit::Set(value),
        (1, _) => Edit::Delete,
        (2, Some(value)) => Edit::Append(value),
        (3, Some(value)) => Edit::Subtract(value),
        (0..=3, None) => return refuse(ErrorCode::InvalidConfig, "a value is null; give one"),
        _ => return refuse(ErrorCode::InvalidRequest, "set, delete, append or subtract"),
    };
    Ok((name.to_owned(), edit))
}

/// Converts edits of broker settings to edits of topic defaults. Drops edits without effect, and
/// rejects edits of static settings.
fn of_defaults(asked: &wire::AlterResource<'_>, edits: &Edits) -> Outcome<Edits> {
    let is_for_all = (asked.resource_type, asked.name) == (wire::BROKER_RESOURCE, "");
    let each = edits.iter().filter_map(|(name, edit)| match TopicSetting::with_default(name) {
        Some(setting) if is_for_all => Some(of_default(setting, name, edit)),
        _ if *edit == Edit::Delete || is_ignored(name) => None,
        _ => Some(refuse(
            ErrorCode::InvalidRequest,
            "only topics and all brokers' defaults for them change while klog runs; edit the file",
        )),
    });
    each.collect()
}

/// Validates an edit of the broker setting `name`, which is the default of `setting`.
fn of_default(setting: &TopicSetting, name: &str, edit: &Edit) -> Outcome<(String, Edit)> {
    if let Edit::Set(value) = edit
        && let Err(why) = setting.check_default(value)
    {
        return refuse(ErrorCode::InvalidConfig, complaint(name, value, &why));
    }
    Ok((setting.name.to_owned(), edit.clone()))
}

/// Builds a topic's settings for metadata version 1, where a topic copies one broker's defaults.
pub fn copied(changes: &Changes<'_>, own: &Values) -> Outcome<TopicConfig> {
    let mut config = changes.shared.settings.topic;
    for (name, value) in own {
        config.set(name, value).or_else(|why| refuse(ErrorCode::InvalidConfig, why))?;
    }
    changes.draft.require(if config.max_batch_bytes > FIRST_MAX_BATCH_BYTES { 2 } else { 1 })?;
    Ok(config)
}

pub fn tell_of_ignored(shared: &Shared, resource: &str, edits: &Edits) {
    let is_idle =
        |name: &&str| TopicSetting::named(name).map_or(is_ignored(name), |it| !it.has_effect);
    let set = edits.iter().filter(|it| it.1 != Edit::Delete).map(|it| &*it.0);
    let names = set.filter(is_idle).collect::<Vec<_>>().join(", ");
    if !names.is_empty() {
        let message =
            format!("these settings of {resource:.249} have no effect in klog: {names:.999}");
        shared.info("settings", json!({}), &message);
    }
}
