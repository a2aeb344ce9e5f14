//! Reads topic resources and MSK cluster configurations from a Terraform module.

pub mod files;
mod msk;

use std::collections::{BTreeMap, BTreeSet};

use hcl_edit::Span as _;
use hcl_edit::structure::Block;
use klog_settings::quoting;
use klog_terminal::screen::listed;

use super::hcl::{Context, Module, ONE_DEFINITION, is_vpc_module, label, parsed, unknown};
use super::tree::{Map, Node, Place, Value};
use super::{File, unread};
use crate::evidence::{Fact, RUNNING, Spot, Target};
use crate::quoting::quoted;
use crate::settings::Key;
use crate::sources::{Rank, Scope, Sources, Stated};

/// A provider's type of resource for a topic, and the names of its attributes.
struct TopicType {
    resource: &'static str,
    name: &'static str,
    replicas: &'static str,
    config: &'static str,
}

const CONFLUENT: &str = "confluent_kafka_topic";
const DIGITAL_OCEAN: &str = "digitalocean_database_kafka_topic";

/// The attribute names that most providers use.
const USUAL: TopicType = TopicType {
    resource: "kafka_topic",
    name: "name",
    replicas: "replication_factor",
    config: "config",
};

const TOPIC_TYPES: [TopicType; 6] = [
    USUAL,
    TopicType { resource: CONFLUENT, name: "topic_name", ..USUAL },
    TopicType {
        resource: "aiven_kafka_topic",
        name: "topic_name",
        replicas: "replication",
        ..USUAL
    },
    TopicType {
        resource: "google_managed_kafka_topic",
        name: "topic_id",
        config: "configs",
        ..USUAL
    },
    TopicType { resource: DIGITAL_OCEAN, ..USUAL },
    TopicType { resource: "yandex_mdb_kafka_topic", config: "topic_config", ..USUAL },
];

/// How much each instance of a resource counts towards the limit on evaluation work. This limits a
/// module to 40,000 instances.
const INSTANCE_COST: usize = 100;

/// A large block counts for more: one unit of work for this many bytes.
const BYTES_OF_A_UNIT: usize = 8;

const IN_CONFIG: &str = "in the config of";

const DESCRIBE: &str = "use kafka-topics --describe";

/// The resources that have been read so far.
#[derive(Default)]
struct Seen<'a> {
    /// The names of topics, and the addresses of their resources.
    names: BTreeSet<String>,
    clusters: Vec<msk::Instance<'a>>,
    configurations: Vec<msk::Instance<'a>>,
    /// Where other modules are called.
    calls: Vec<Place>,
    /// The error to report if the module turns out to create no topic.
    why_empty: Option<String>,
    /// Why a cluster or its configuration has no instance, by the type of the resource.
    switched_off: BTreeMap<&'a str, String>,
    /// Why a serverless cluster cannot be checked.
    serverless: Option<String>,
}

/// One of the copies of a resource that `for_each` or `count` makes.
struct Instance<'a> {
    /// What follows the resource's address, such as `[0]`. It is empty if there are no copies.
    suffix: String,
    context: Context<'a>,
}

/// Reads these files as one module.
pub fn read(sources: &mut Sources, files: &[&File]) -> Result<(), String> {
    let Some(first) = files.first() else { return Ok(()) };
    let files = files::parse(sources, files)?;
    let module = Module::new(&files)?;

    let mut seen = Seen::default();
    for file in &files {
        let context = Context { module: &module, file, bound: Map::new() };
        for block in file.body.blocks() {
            let place = file.place(block);
            match block.ident.as_str() {
                "resource" => read_resource(sources, &context, block, &mut seen)?,
                "module" if may_create_topics(&context, block) => seen.calls.push(place),
                "module" | "variable" | "locals" | "terraform" | "provider" | "data" | "output"
                | "moved" | "import" | "removed" | "check" | "ephemeral" | "action" => {}
                other => {
                    let kind = format!("a file with the block `{}`", quoted(other));
                    return Err(super::refusal(&place.to_string(), &kind));
                }
            }
        }
    }

    msk::read(sources, &seen.clusters, &seen.configurations)?;
    report_unread(sources, seen, &first.name)
}

/// Notes what the module may create besides what was read. Fails if that leaves nothing to
/// check.
fn report_unread(sources: &mut Sources, mut seen: Seen<'_>, file: &str) -> Result<(), String> {
    let unread_calls = unread_calls(&seen.calls);
    let of_topics = |why| (Fact::Topics, why);
    sources.doubts.extend(unread_calls.clone().map(of_topics));

    let has_cluster = !seen.clusters.is_empty();
    let has_topic = !seen.names.is_empty();
    // This says why an MSK cluster that the module declares was not read, if there is one.
    let unread_cluster = seen.switched_off.remove(msk::CLUSTER).or(seen.serverless);

    // The module has something to check, so what is missing from it is only a doubt.
    if has_cluster || has_topic || !seen.configurations.is_empty() {
        if !has_cluster {
            sources.doubts.extend(unread_cluster.map(of_topics));
        }
        if !has_topic {
            sources.doubts.extend(seen.why_empty.map(of_topics));
        }
        return Ok(());
    }

    // Beside files that describe the cluster, Terraform may only provide its network.
    let why_empty = seen.why_empty.or(seen.switched_off.remove(msk::CONFIGURATION));
    if sources.understood > 0 && why_empty.is_none() {
        sources.doubts.extend(unread_cluster.map(of_topics));
        return Ok(());
    }

    // Nothing is left to check. Give the most specific reason that is known.
    if let Some(why) = unread_cluster.or(why_empty).or(unread_calls) {
        return Err(why);
    }
    let known = TOPIC_TYPES.map(|topic_type| topic_type.resource).join(", ");
    Err(format!(
        "{file}: it creates no topic; {DESCRIBE}, or name a file that creates one of {known}"
    ))
}

/// Whether a block has an instance, or its number of instances is unknown.
fn may_exist(context: &Context<'_>, block: &Block) -> bool {
    !instances(context, block).is_ok_and(|instances| instances.is_empty())
}

fn may_create_topics(context: &Context<'_>, module: &Block) -> bool {
    !is_vpc_module(module) && may_exist(context, module)
}

/// Says why a resource has no instance, and how to give it one.
fn switched_off(context: &Context<'_>, block: &Block, effect: &str) -> String {
    let (switch, state) = match block.body.get_attribute("for_each") {
        Some(each) => (Some(each), "its for_each is empty"),
        None => (block.body.get_attribute("count"), "its count is 0"),
    };
    let place = match switch {
        Some(attribute) => context.file.place(attribute),
        None => context.file.place(block),
    };
    let variables = switch.map(|switch| context.variables_behind(&switch.value));

    match variables.filter(|variables| !variables.is_empty()) {
        Some(variables) => format!(
            "{place}: {effect}: {state}, because of {}; name the .tfvars file that switches it on",
            listed(&variables)
        ),
        None => format!("{place}: {effect}: {state}; change that, or {DESCRIBE}"),
    }
}

fn unread_calls(calls: &[Place]) -> Option<String> {
    let (first, more) = calls.split_first()?;
    let others = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
    Some(format!("{first}: topics in this module{others} are not read; {RUNNING}"))
}

/// Reads a topic at once, and keeps an MSK resource in `seen` until all are known. Notes other
/// resources that may concern Kafka, or refuses them.
fn read_resource<'a>(
    sources: &mut Sources,
    context: &Context<'a>,
    block: &'a Block,
    seen: &mut Seen<'a>,
) -> Result<(), String> {
    let place = context.file.place(block);

    match label(block, 0) {
        resource @ (msk::CONFIGURATION | msk::CLUSTER) => {
            let instances = likely_instances(context, block);
            if instances.is_empty() {
                let why = switched_off(context, block, &format!("this {resource} is switched off"));
                seen.switched_off.insert(resource, why);
            }

            let known = if resource == msk::CONFIGURATION {
                &mut seen.configurations
            } else {
                &mut seen.clusters
            };
            known.extend(instances.into_iter().map(|instance| (instance, block)));
        }
        "aws_msk_serverless_cluster" if may_exist(context, block) => {
            seen.serverless = Some(format!(
                "{place}: AWS sets the replication of a serverless cluster, so no file has it; \
                 {DESCRIBE}"
            ));
        }
        resource if resource.ends_with("kafka_topic") || resource == "aws_msk_topic" => {
            let Some(topic_type) = TOPIC_TYPES.iter().find(|known| known.resource == resource)
            else {
                return Err(format!("{place}: {} is not read; {DESCRIBE}", quoted(resource)));
            };

            let instances = instances(context, block)?;
            if instances.is_empty() {
                seen.why_empty =
                    Some(switched_off(context, block, "this resource creates no topic"));
            }
            for instance in instances {
                let name = topic_name(sources, &instance, block, topic_type, &mut seen.names)?;
                read_topic(sources, &Scope::Topic(name), &instance.context, block, topic_type);
            }
        }
        resource @ ("aiven_kafka" | "yandex_mdb_kafka_cluster") => {
            let is_topic = |inner: &Block| inner.has_ident("topic") || inner.has_labels(&["topic"]);
            if block.body.blocks().any(is_topic) {
                return Err(format!(
                    "{place}: a topic inside a cluster resource is not read; {DESCRIBE}"
                ));
            }
            sources.doubt(Fact::Further, format!("{place}: {resource} is not read; {RUNNING}"));
        }
        "kubernetes_manifest" | "kubectl_manifest" => {
            for instance in likely_instances(context, block) {
                check_manifest(sources, &instance, block)?;
            }
        }
        // Any other resource is skipped, with a doubt if it has an unsafe value.
        _ => unread::text(sources, &place.to_string(), &block.body.to_string()),
    }
    Ok(())
}

/// Rejects a Kubernetes manifest of a topic, and notes one that may concern Kafka.
fn check_manifest(
    sources: &mut Sources,
    context: &Context<'_>,
    block: &Block,
) -> Result<(), String> {
    let place = context.file.place(block);
    let manifest = attribute_value(context, block, "manifest");
    match manifest.as_ref().and_then(|manifest| manifest.text_at(&["kind"])) {
        Some("KafkaTopic") => return Err(format!("{place}: this topic is not read; {DESCRIBE}")),
        Some("Kafka") | None => {
            let remedy = "if it is Strimzi's, name it as a YAML file";
            sources.doubt(Fact::Topics, format!("{place}: this manifest is not read; {remedy}"));
        }
        Some(_) => unread::text(sources, &place.to_string(), &block.body.to_string()),
    }
    Ok(())
}

/// Like [`instances`], but assumes one instance if their number cannot be evaluated.
fn likely_instances<'a>(context: &Context<'a>, block: &Block) -> Vec<Context<'a>> {
    if let Ok(instances) = instances(context, block) {
        return instances.into_iter().map(|instance| instance.context).collect();
    }
    vec![context.clone()]
}

/// Expands a resource's `for_each` or `count`.
fn instances<'a>(context: &Context<'a>, block: &Block) -> Result<Vec<Instance<'a>>, String> {
    let place = context.file.place(block);
    // Reading an instance takes time for each byte of the block, even where nothing is evaluated.
    let cost = INSTANCE_COST.max(block.span().map_or(0, |span| span.len()) / BYTES_OF_A_UNIT);

    let mut instances = Vec::new();
    if let Some(for_each) = block.body.get_attribute("for_each") {
        let elements = context.elements(&for_each.value)?;
        context.spend(elements.len().saturating_mul(cost), &place)?;

        for (key, value) in elements {
            let suffix = format!("[{}]", key.text()?);
            let context = context.with([("each.key", key), ("each.value", value)]);
            instances.push(Instance { suffix, context });
        }
    } else if let Some(count) = attribute_value(context, block, "count") {
        let count = usize::try_from(parsed::<i64>(&count)?)
            .map_err(|_| format!("{}: the count is negative; correct it", count.place))?;
        context.spend(count.saturating_mul(cost), &place)?;

        for index in 0..count {
            let index_node = Node::new(Value::Text(index.to_string()), place.clone())?;
            let context = context.with([("count.index", index_node)]);
            instances.push(Instance { suffix: format!("[{index}]"), context });
        }
    } else {
        instances.push(Instance { suffix: String::new(), context: context.clone() });
    }
    Ok(instances)
}

/// Evaluates an attribute of a block, if the block has it.
fn attribute_value(context: &Context<'_>, block: &Block, name: &str) -> Option<Node> {
    block.body.get_attribute(name).map(|attribute| context.eval(&attribute.value))
}

/// Returns the topic's name, or the resource's address if the name is unknown or already in use.
fn topic_name(
    sources: &mut Sources,
    Instance { suffix, context }: &Instance<'_>,
    block: &Block,
    topic_type: &TopicType,
    taken: &mut BTreeSet<String>,
) -> Result<String, String> {
    let name = attribute_value(context, block, topic_type.name);
    let place = context.file.place(block);

    let address = format!("{}.{}{suffix}", topic_type.resource, label(block, 1));
    if !taken.insert(address.clone()) {
        return Err(format!("{place}: a second {}; {ONE_DEFINITION}", quoted(&address)));
    }

    let Some(Ok(name)) = name.map(|name| name.text().map(quoting::name)) else {
        return Ok(address);
    };
    if taken.insert(name.clone()) {
        return Ok(name);
    }
    sources.warn(format!(
        "{place}: a second topic is named {}; it is checked under its resource's address",
        quoted(&name)
    ));
    Ok(address)
}

/// Reads the settings of one instance of a topic resource.
fn read_topic(
    sources: &mut Sources,
    scope: &Scope,
    context: &Context<'_>,
    block: &Block,
    topic_type: &TopicType,
) {
    let place = context.file.place(block);
    sources.declare(scope);

    let owner = scope.to_string();
    let mut add_default = |key: Key, value, whose, name, how| {
        let default = Stated::new(value, &format!("{place}, {whose}"));
        let spot = Spot::new(name, how, Target::new(&owner, &place));
        sources.add(scope, key, Rank::Implied, default.at(spot));
    };
    if topic_type.resource == CONFLUENT {
        for (key, value) in [(Key::Replicas, "3"), (Key::MinIsr, "2"), (Key::Unclean, "false")] {
            add_default(key, value, "Confluent Cloud's default", key.name(), IN_CONFIG);
        }
    } else {
        if topic_type.resource == DIGITAL_OCEAN {
            add_default(Key::Replicas, "2", "the provider's default", topic_type.replicas, "for");
        }
        let why = format!("{place}: no file has the cluster of this topic; {RUNNING}");
        sources.wanted_cluster.get_or_insert(why);
    }

    // -1 asks for the broker's default.
    if let Some(replicas) = attribute_value(context, block, topic_type.replicas)
        && !replicas.is_null()
        && replicas.text() != Ok("-1")
    {
        let replicas = replicas.stated().written(topic_type.replicas, "for", &owner);
        sources.add(scope, Key::Replicas, Rank::FirstName, replicas);
    }

    doubt_ignored_changes(sources, context, block, topic_type);
    warn_of_misplaced_settings(sources, context, block, topic_type);
    read_config(sources, scope, context, block, topic_type.config);
}

/// Notes if Terraform is told not to apply changes to the topic's replicas or settings.
fn doubt_ignored_changes(
    sources: &mut Sources,
    context: &Context<'_>,
    block: &Block,
    &TopicType { replicas, config, .. }: &TopicType,
) {
    for lifecycle in block.body.get_blocks("lifecycle") {
        let Some(ignored) = lifecycle.body.get_attribute("ignore_changes") else { continue };
        let text = ignored.value.to_string();
        if [replicas, config, "all"].iter().any(|name| text.contains(name)) {
            let place = context.file.place(ignored);
            let why = format!("{place}: with ignore_changes, the cluster may differ; {RUNNING}");
            sources.doubt(Fact::Topics, why);
        }
    }
}

/// Warns of each attribute that looks like a setting, but is not where the provider reads it.
fn warn_of_misplaced_settings(
    sources: &mut Sources,
    context: &Context<'_>,
    block: &Block,
    &TopicType { replicas, config, .. }: &TopicType,
) {
    let expected = [replicas, config];
    for attribute in block.body.attributes() {
        let name = attribute.key.as_str();
        if expected.contains(&name) {
            continue;
        }

        let meant = match Key::of(name) {
            Some((Key::Replicas, _)) => Some(replicas),
            Some(_) => Some(config),
            None => expected.into_iter().find(|known| strsim::osa_distance(known, name) <= 2),
        };
        sources.ignore(&context.file.place(attribute).to_string(), meant);
    }
}

/// Reads a topic's settings. Some providers take them as a block, and others as a map.
fn read_config(
    sources: &mut Sources,
    scope: &Scope,
    context: &Context<'_>,
    block: &Block,
    config: &str,
) {
    let owner = scope.to_string();
    for setting in block.body.get_blocks(config).flat_map(|inner| inner.body.attributes()) {
        let value = context.eval(&setting.value);
        if !value.is_null() {
            let name = setting.key.as_str();
            let stated = value.stated().written(name, IN_CONFIG, &owner);
            sources.add_exact(scope, &name.replace('_', "."), stated);
        }
    }

    match config_map(context, block, config) {
        Ok(pairs) => {
            for (name, stated) in pairs {
                sources.add_exact(scope, &name, stated.written(&name, IN_CONFIG, &owner));
            }
        }
        // A map that cannot be evaluated may contain any of these settings.
        Err(why) => {
            let stated = Stated::unknown(why, &context.file.place(block).to_string());
            for key in [Key::MinIsr, Key::Unclean, Key::Flush] {
                sources.add_exact(scope, key.name(), stated.clone());
            }
        }
    }
}

/// Returns the names and values in a topic's map of settings, if it has one.
fn config_map(
    context: &Context<'_>,
    block: &Block,
    config: &str,
) -> Result<Vec<(String, Stated)>, String> {
    let mut dynamic_blocks = block.body.get_blocks("dynamic");
    if let Some(dynamic) = dynamic_blocks.find(|dynamic| dynamic.has_labels(&[config])) {
        return Err(unknown(&context.file.place(dynamic), "a dynamic block"));
    }

    match attribute_value(context, block, config) {
        Some(map) if !map.is_null() => {
            context.spend(map.weight, &context.file.place(block))?;
            map.pairs()
        }
        _ => Ok(Vec::new()),
    }
}
