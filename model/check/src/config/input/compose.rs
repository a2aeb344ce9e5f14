//! Reads the settings of brokers and producers from a Docker Compose file.

use std::collections::BTreeMap;

use super::tree::{MAX_DEPTH, Node, Value};
use crate::config::settings::Key;
use crate::config::sources::{Scope, Sources, Stated};
use crate::names::shown;

const RENDER: &str = "use the output of `docker compose config`";

/// Settings that only a broker or a controller has.
const OF_BROKERS: [&str; 9] = [
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "min.insync.replicas",
    "default.replication.factor",
    "unclean.leader.election.enable",
    "log.flush.interval.messages",
];

/// Fields of a service that can configure a broker, but whose settings are not read. A warning is
/// given if the field contains the text that is paired with it.
const UNREAD: [(&str, &str); 4] = [
    ("env_file", ""),
    ("command", "--override"),
    ("entrypoint", "--override"),
    ("volumes", "server.properties"),
];

/// A container image that is known to run a broker.
struct Image {
    /// The prefix of the environment variables that the image converts to settings.
    prefix: &'static str,
    release: Option<String>,
}

pub fn read(sources: &mut Sources, document: &Node) -> Result<(), String> {
    if let Some(Node { place, .. }) = document.at(&["include"]) {
        sources.warnings.insert(format!("{place}: `include` is not followed; {RENDER}"));
    }
    for (name, node) in document.at(&["services"]).map(Node::map).transpose()?.into_iter().flatten()
    {
        node.map()?;
        service(sources, name, node)?;
        if mentions(node, "--replication-factor") || mentions(node, "KAFKA_CREATE_TOPICS") {
            sources.warnings.insert(format!(
                "{}: the topics that {} creates are not read; add kafka-topics --describe",
                node.place,
                shown(name)
            ));
        }
    }
    Ok(())
}

fn service(sources: &mut Sources, name: &str, node: &Node) -> Result<(), String> {
    let variables = node.at(&["environment"]).map_or(Ok(Vec::new()), environment)?;
    let named = node.at(&["image"]).map(|it| substituted(it.stated()));
    let image = named.as_ref().and_then(|it| image(it.value.as_ref().ok()?));
    if let Some((_, stray)) = node.map()?.iter().find(|it| it.0.starts_with("KAFKA_")) {
        return Err(format!("{}: Compose has no such field; move it to environment", stray.place));
    }
    let mut settings = BTreeMap::new();
    for (variable, stated) in variables {
        let key = Key::of(&variable).map(|it| it.0);
        let prefix = ["KAFKA_CFG_", "KAFKA_"].into_iter().find(|it| variable.starts_with(it));
        let rest = &variable[prefix.map_or(0, str::len)..];
        let other = image.as_ref().map(|it| it.prefix).filter(|it| Some(*it) != prefix);
        if key == Some(Key::Acks) {
            sources.add_named(&Scope::Process(name.to_owned()), &variable, stated);
        } else if let Some(other) = other.filter(|_| key.is_some()) {
            sources.ignore(&stated.place, Some(&format!("{other}{}", shown(rest))));
        } else if prefix.is_some() && stated.value.as_deref() != Ok("ignored") {
            // A variable with the value `ignored` is skipped. By convention, that is the broker id
            // of a service that uses a broker's image only to run a tool.
            settings.insert(rest.to_lowercase().replace('_', "."), stated);
        }
    }
    let runs_image = ["command", "entrypoint"].iter().all(|it| node.at(&[it]).is_none());
    let is_broker =
        image.is_some() && runs_image || OF_BROKERS.iter().any(|it| settings.contains_key(*it));
    if !is_broker {
        return Ok(());
    }
    if let Some(Node { place, .. }) = node.at(&["extends"]) {
        return Err(format!("{place}: `extends` is not followed; {RENDER}"));
    }
    for (field, text) in UNREAD {
        let may_set = |it: &&Node| mentions(it, text) || matches!(it.value(), Value::Unknown(_));
        if let Some(Node { place, .. }) = node.at(&[field]).filter(may_set) {
            let warning = format!("{place}: settings from `{field}` are not read; pass them too");
            sources.warnings.insert(warning);
        }
    }
    let release = image.and_then(|it| it.release).zip(named);
    sources.releases.extend(release.map(|(release, named)| Stated::new(&release, &named.place)));
    sources.add_broker_default(&node.place.file);
    broker(sources, name, &settings)
}

fn broker(sources: &mut Sources, name: &str, all: &BTreeMap<String, Stated>) -> Result<(), String> {
    let value = |name: &str| all.get(name)?.value.as_deref().ok();
    let is_controller = value("process.roles") == Some("controller");
    let scope = if is_controller { Scope::Process } else { Scope::Broker }(name.to_owned());
    sources.declare(&scope);
    for (name, stated) in all {
        match name.as_str() {
            "zookeeper.connect" => sources.add_zookeeper(&stated.place),
            "broker.rack" if !is_controller => {
                sources.add_rack(value("node.id").or(value("broker.id")), stated.clone())?;
            }
            _ => sources.add_exact(&scope, name, stated.clone()),
        }
    }
    Ok(())
}

fn mentions(node: &Node, part: &str) -> bool {
    match node.value() {
        Value::Text(text) => text.contains(part),
        Value::List(items) => items.iter().any(|it| mentions(it, part)),
        Value::Map(map) => map.iter().any(|it| it.0 == part || mentions(it.1, part)),
        Value::Null | Value::Unknown(_) => false,
    }
}

/// Reads environment variables from a map, or from a list of `NAME=value` items.
pub fn environment(node: &Node) -> Result<Vec<(String, Stated)>, String> {
    let variable = |name: &str, node: &Node, value: Option<Result<&str, String>>| {
        let place = node.place.to_string();
        let unset = || Err(format!("{place}: {} has no value here; write one", shown(name)));
        let value = value.unwrap_or_else(unset).map(str::to_owned);
        (name.trim().to_owned(), substituted(Stated { value, place }))
    };
    let Value::List(items) = node.value() else {
        let all = node.map()?.iter();
        return Ok(all
            .map(|(name, it)| variable(name, it, (!it.is_null()).then(|| it.text())))
            .collect());
    };
    let of_item = |item: &Node| {
        let mut parts = item.text()?.splitn(2, '=');
        Ok(variable(parts.next().unwrap_or_default(), item, parts.next().map(Ok)))
    };
    items.iter().map(of_item).collect()
}

fn substituted(Stated { value, place }: Stated) -> Stated {
    let Some(text) = value.as_ref().ok().filter(|it| it.contains('$')) else {
        return Stated { value, place };
    };
    let unset = || format!("{place}: `{}` has no default; {RENDER}", shown(text));
    let value = with_defaults(text).ok_or_else(unset);
    Stated { value, place: format!("{place}, a variable's default") }
}

/// Replaces each `${NAME:-default}` and `${NAME-default}` with its default. Returns `None` if the
/// text contains a variable without a default.
fn with_defaults(text: &str) -> Option<String> {
    let mut text = text.to_owned();
    for _ in 0..MAX_DEPTH {
        let Some((before, rest)) = text.rsplit_once('$') else { return Some(text) };
        let (inner, after) = rest.strip_prefix('{')?.split_once('}')?;
        let operator = inner.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        let default = operator.strip_prefix(":-").or(operator.strip_prefix('-'))?;
        text = format!("{before}{default}{after}");
    }
    None
}

fn image(reference: &str) -> Option<Image> {
    let mut path = reference.split('@').next()?.rsplit('/');
    let (last, owner) = (path.next()?, path.next()?);
    let (name, tag) = last.split_once(':').unwrap_or((last, ""));
    let numbers = |tag: &str| {
        let mut parts = tag.split(['.', '-']).map(|it| it.parse::<u32>().ok());
        parts.next()?.zip(parts.next()?)
    };
    let release = match (owner, name) {
        ("apache", "kafka" | "kafka-native") | ("bitnami" | "bitnamilegacy", "kafka") => {
            numbers(tag)
        }
        // The tag starts with the Scala version.
        ("wurstmeister", "kafka") => tag.split_once('-').and_then(|it| numbers(it.1)),
        ("strimzi", "kafka") => tag.split_once("-kafka-").and_then(|it| numbers(it.1)),
        ("confluentinc", "cp-kafka" | "cp-server" | "cp-enterprise-kafka" | "confluent-local") => {
            match numbers(tag) {
                Some((3, minor)) => Some((0, if minor < 3 { 10 } else { 11 })),
                Some((major @ (4 | 5), minor)) => Some((major - 3, minor)),
                Some((6, minor @ ..=2)) => Some((2, minor + 6)),
                Some((major @ (7 | 8), minor)) => Some((major - 4, minor)),
                _ => None,
            }
        }
        _ => return None,
    };
    Some(Image {
        prefix: if owner.starts_with("bitnami") { "KAFKA_CFG_" } else { "KAFKA_" },
        release: release.map(|(major, minor)| format!("{major}.{minor}")),
    })
}
