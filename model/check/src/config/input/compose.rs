//! Reads the settings of brokers and producers from a Docker Compose file.

use klog_settings::Secret;

use super::container::{Container, Named, holds_settings};
use super::properties::is_controller;
use super::tree::{MAX_DEPTH, Node, Value};
use crate::config::quoting::quoted_setting;
use crate::config::sources::{Sources, Stated};

const RENDER: &str = "use the output of `docker compose config`";

pub fn read(sources: &mut Sources, document: &Node) -> Result<(), String> {
    if let Some(Node { place, .. }) = document.at(&["include"]) {
        sources.warn(format!("{place}: `include` is not followed; {RENDER}"));
        sources.add_brokers("include", None, place);
    }
    let Some(services) = document.at(&["services"]).map(Node::map).transpose()? else {
        return Ok(());
    };

    for (name, node) in services {
        match service(sources, name, node)? {
            // A node that is only a controller holds no replicas, so it is not counted.
            Some(settings) if is_controller(settings.get("process.roles")) => {}
            Some(settings) => {
                let has_every_host = quorum_size(&settings) <= services.len();
                let count = if has_every_host { scale(node) } else { None };
                sources.add_brokers(name, count.as_deref(), &node.place);
            }
            // This may be a broker whose settings are in another file, so the total is not known.
            None if is_named_as_broker(name) || node.at(&["extends"]).is_some() => {
                sources.add_brokers(name, None, &node.place);
            }
            None => {}
        }
    }
    Ok(())
}

/// Returns how many containers a service runs, if the file determines that.
fn scale(service: &Node) -> Option<String> {
    let is_on_every_host = service.text_at(&["deploy", "mode"]) == Some("global");
    if is_on_every_host {
        return None;
    }

    match service.at(&["scale"]).or(service.at(&["deploy", "replicas"])) {
        Some(count) => with_defaults(count.text().ok()?),
        None => Some("1".to_owned()),
    }
}

/// Returns how many controllers or ZooKeeper servers a broker names. A file with fewer services
/// describes only one of several hosts.
fn quorum_size(settings: &Named) -> usize {
    let names =
        ["controller.quorum.voters", "controller.quorum.bootstrap.servers", "zookeeper.connect"];
    let lists = names.iter().filter_map(|name| settings.get(*name));
    let size = |list: &Stated| match &list.value {
        Ok(hosts) => hosts.expose().split(',').count(),
        // A list that cannot be read may name any number of hosts.
        Err(_) => usize::MAX,
    };
    lists.map(size).max().unwrap_or(0)
}

/// Without its variables or its image, a broker can be recognized only by its name.
fn is_named_as_broker(name: &str) -> bool {
    ["kafka", "broker"].contains(&name.trim_end_matches(|c: char| !c.is_alphabetic()))
}

/// Reads a service, and returns its settings if it runs a broker or a controller.
fn service(sources: &mut Sources, name: &str, node: &Node) -> Result<Option<Named>, String> {
    if let Some((_, stray)) = node.map()?.iter().find(|(field, _)| field.starts_with("KAFKA_")) {
        return Err(format!("{}: Compose has no such field; move it to environment", stray.place));
    }

    let container = Container {
        name,
        place: &node.place,
        image: node.at(&["image"]).map(image),
        commands: ["entrypoint", "command"].iter().filter_map(|field| node.at(&[field])).collect(),
        variables: node.at(&["environment"]).map_or(Ok(Vec::new()), environment)?,
        resolve: &with_defaults,
        mounted: [].into(),
    };
    let settings = container.read(sources)?;
    let is_broker = settings.is_some();

    match node.at(&["extends"]) {
        Some(Node { place, .. }) if is_broker => {
            return Err(format!("{place}: `extends` is not followed; {RENDER}"));
        }
        Some(Node { place, .. }) => {
            sources.warn(format!("{place}: `extends` is not followed; {RENDER}"));
        }
        None => {}
    }

    if is_broker || is_named_as_broker(name) {
        warn_of_unread(sources, node);
    }
    Ok(settings)
}

/// Keeps a variable that has no default, because the rest may still name a known image.
fn image(node: &Node) -> Stated {
    let resolved = substituted(node.stated());
    if resolved.value.is_ok() { resolved } else { node.stated() }
}

/// Warns of each field that may configure a broker, but whose settings are not read.
fn warn_of_unread(sources: &mut Sources, service: &Node) {
    let has_settings =
        |mount: &Node| mount.is_unknown() || target(mount).is_some_and(holds_settings);
    for field in ["env_file", "build", "volumes", "configs", "secrets"] {
        let is_mount = !matches!(field, "env_file" | "build");
        if let Some(Node { place, .. }) =
            service.list(field).find(|item| !is_mount || has_settings(item))
        {
            sources.warn(format!("{place}: settings from `{field}` are not read; pass them too"));
        }
    }

    let in_memory =
        service.list("volumes").filter(|mount| mount.text_at(&["type"]) == Some("tmpfs"));
    if let Some(Node { place, .. }) = service.list("tmpfs").chain(in_memory).next() {
        sources.unknown_storage = Some(format!("{place}: a tmpfs may have the logs"));
    }
}

/// Returns the path in the container, from a mount in its short or its long form.
fn target(mount: &Node) -> Option<&str> {
    let short = || mount.text().ok()?.rsplit(':').find(|part| part.starts_with('/'));
    mount.text_at(&["target"]).or_else(short)
}

/// Reads environment variables from a map, or from a list of `NAME=value` items.
pub fn environment(node: &Node) -> Result<Vec<(String, Stated)>, String> {
    let mut variables = Vec::new();
    if let Value::List(items) = node.value() {
        for item in items {
            let text = item.text()?;
            variables.push(match text.split_once('=') {
                Some((name, value)) => variable(name, Ok(value), item),
                None => variable_without_value(text, item),
            });
        }
    } else {
        for (name, value) in node.map()? {
            variables.push(if value.is_null() {
                variable_without_value(name, value)
            } else {
                variable(name, value.text(), value)
            });
        }
    }
    Ok(variables)
}

fn variable(name: &str, value: Result<&str, String>, node: &Node) -> (String, Stated) {
    let stated = Stated { value: value.map(Secret::from), place: node.place.to_string() };
    (name.trim().to_owned(), substituted(stated))
}

/// Compose takes the value of such a variable from the shell, so it is unknown here.
fn variable_without_value(name: &str, node: &Node) -> (String, Stated) {
    let why = format!("{}: {} has no value here; write one", node.place, quoted_setting(name));
    variable(name, Err(why), node)
}

/// Replaces the variables in a value with their defaults. A variable without one is an error.
fn substituted(Stated { value, place }: Stated) -> Stated {
    let Some(text) = value.as_ref().ok().map(Secret::expose).filter(|text| text.contains('$'))
    else {
        return Stated { value, place };
    };

    let unset = || format!("{place}: a variable in this value has no default; {RENDER}");
    let value = with_defaults(text).map(Secret::from).ok_or_else(unset);
    Stated { value, place: format!("{place}, a variable's default") }
}

/// Replaces each `${NAME:-default}` and `${NAME-default}` with its default. Returns `None` if the
/// text contains a variable without a default.
fn with_defaults(text: &str) -> Option<String> {
    // Replace the last variable first, so that one within a default is gone before the outer one.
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
