//! Reads the rules with which Kubernetes keeps all pods of a template on one host or in one zone.

use super::tree::Node;
use crate::domains::Domain;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// `labels` are those of the pods. Strimzi gives them labels of its own.
pub fn domains(pod: &Node, labels: Option<&Node>) -> Vec<Domain> {
    let selector = pod.at(&["nodeSelector"]).and_then(|labels| labels.map().ok());
    let selected = selector.into_iter().flatten().map(|(label, value)| (label.as_str(), value));
    let named = pod.at(&["nodeName"]).map(|name| ("hostname", name));

    // A machine needs to match only one of several terms, but all expressions of that term.
    let terms = pod.at(&["affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms"]);
    let term = terms.and_then(only_item);
    let expressions = term.into_iter().flat_map(|term| term.list("matchExpressions"));
    let required = expressions.filter(|one| one.text_at(&["operator"]) == Some("In"));
    let required =
        required.filter_map(|one| one.text_at(&["key"]).zip(only_item(one.at(&["values"])?)));

    let pinned = selected.chain(named).chain(required);
    let pinned = pinned.filter_map(|(label, value)| domain(label, value.text().ok()?));

    let pod_affinity = pod.at(&["affinity", "podAffinity"]);
    let terms = pod_affinity.into_iter().flat_map(|affinity| affinity.list(REQUIRED));
    pinned.chain(terms.filter_map(|term| with_each_other(term, labels))).collect()
}

/// Returns the domain in which a term of a pod affinity keeps the pods together, if it does.
fn with_each_other(term: &Node, labels: Option<&Node>) -> Option<Domain> {
    let selector = term.at(&["labelSelector", "matchLabels"])?.map().ok()?;
    let is_own = |(label, value): (&String, &Node)| match labels {
        Some(labels) => labels.text_at(&[label]) == value.text().ok(),
        None => label.starts_with("strimzi.io/"),
    };
    let name: Vec<_> = selector.values().flat_map(Node::text).collect();
    let key = term.text_at(&["topologyKey"]).filter(|_| selector.iter().all(is_own))?;
    domain(key, &name.join(" "))
}

fn only_item(list: &Node) -> Option<&Node> {
    if let [only] = list.items() { Some(only) } else { None }
}

fn domain(label: &str, value: &str) -> Option<Domain> {
    match label.rsplit('/').next()? {
        "hostname" => Some(Domain::Host(value.to_owned())),
        "zone" => Some(Domain::Zone(value.to_owned())),
        _ => None,
    }
}
