//! Classifies each document of a YAML or JSON file, and reads those that are plain lists of
//! settings.
//!
//! A document is a Kubernetes resource, a Compose file, a flat list of settings or a Spring
//! configuration. Anything else is refused.

use super::disk::Disk;
use super::kubernetes::{Resources, resources};
use super::tree::{Node, Value};
use super::{compose, kustomize, properties, refusal, unread};
use crate::quoting::quoted;
use crate::settings::Key;
use crate::sources::{Rank, Scope, Sources};

/// Returns the documents of a file that are Compose's.
pub fn of_compose(documents: &[Node]) -> impl Iterator<Item = &Node> {
    // One Spring document makes the whole file Spring's, in which `services` does not mean Compose.
    let has_spring = has_spring(documents);
    documents.iter().filter(move |document| !has_spring && is_compose(document))
}

fn is_compose(document: &Node) -> bool {
    let has = |field| document.at(&[field]).is_some();
    let is_only_for_compose =
        has("include") || (has("volumes") && document.place.file.contains("compose"));
    !has("kind") && (has("services") || is_only_for_compose)
}

fn has_spring(documents: &[Node]) -> bool {
    let is_spring = |document: &Node| {
        let mut keys = document.map().into_iter().flatten();
        keys.any(|(key, _)| key.split('.').next() == Some("spring"))
    };
    documents.iter().any(is_spring)
}

/// Reads the documents of one file, except those of Compose and Kustomize.
pub fn read(
    sources: &mut Sources,
    kubernetes: &mut Resources,
    documents: &[Node],
    disk: &Disk<'_>,
) -> Result<(), String> {
    let has_spring = has_spring(documents);
    let mut of_kubernetes = Vec::new();
    for document in documents {
        if kustomize::is_kustomization(document) || (is_compose(document) && !has_spring) {
            continue;
        }

        if document.at(&["kind"]).is_some() {
            of_kubernetes.extend(resources(document));
        } else if documents.len() == 1
            && let Some(list) = plain_list(document)
        {
            properties::add(sources, &document.place.file, compose::environment(list)?)?;
        } else if has_spring {
            spring(sources, "", document);
        } else {
            return Err(refusal(&document.place.to_string(), &kind(document)));
        }
    }
    kubernetes.read(sources, &of_kubernetes, disk)
}

/// Describes an unsupported document for an error message.
fn kind(document: &Node) -> String {
    let Ok(map) = document.map() else { return "YAML or JSON that is not a map".to_owned() };
    let keys: Vec<String> = map.keys().take(3).map(|key| format!("`{}`", quoted(key))).collect();
    format!("YAML or JSON with {} at its top level", keys.join(", "))
}

/// Finds a flat list of settings: the whole document, its `environment`, or a connector's `config`.
fn plain_list(document: &Node) -> Option<&Node> {
    let inner = ["config", "environment"].into_iter().find_map(|name| {
        let is_alone = document.map().ok()?.keys().all(|key| key == name || key == "name");
        document.at(&[name]).filter(|_| is_alone)
    });
    let list = inner.unwrap_or(document);

    let is_scalar = |node: &Node| matches!(node.value(), Value::Null | Value::Text(_));
    let is_flat = match list.value() {
        Value::Map(map) => map.values().all(is_scalar),
        Value::List(items) => items.iter().all(is_scalar),
        _ => false,
    };
    is_flat.then_some(list)
}

/// Records each `acks` under `spring.kafka`, in any Spring profile, as the setting of a separate
/// producer. `path` has the keys that lead to `node`, each followed by a dot.
fn spring(sources: &mut Sources, path: &str, node: &Node) {
    if path.starts_with("spring.kafka.") && path.ends_with(".acks.") {
        let scope = Scope::Producer(node.place.to_string());
        return sources.add(
            &scope,
            Key::Acks,
            Rank::OtherName,
            node.stated().written("acks", "", ""),
        );
    }
    match node.value() {
        Value::Map(map) => {
            for (name, child) in map {
                // Spring also accepts the key of a map in brackets, as in `properties[acks]`.
                let name = name.trim_start_matches('[').replace('[', ".").replace(']', "");
                spring(sources, &format!("{path}{}.", quoted(&name)), child);
            }
        }
        Value::Text(_) => unread::pair(sources, path, &node.stated()),
        _ => unread::node(sources, node),
    }
}
