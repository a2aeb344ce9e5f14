//! Checks that the nodes of a Compose project reach the voters, and wait for nothing in vain.

use std::collections::BTreeSet;

use super::Service;
use crate::evidence::Fact;
use crate::input::container::Container;
use crate::input::properties::has_role;
use crate::input::startup::{self, VOTERS};
use crate::input::tree::Node;
use crate::sources::Sources;

/// With these fields, a name can lead anywhere.
const OWN_NAMES: [&str; 6] =
    ["dns", "dns_search", "external_links", "extra_hosts", "links", "network_mode"];

/// A service that runs a node, with what its variables say.
pub struct Member<'a> {
    service: &'a Service<'a>,
    id: Option<String>,
    /// The list of voters, and its place.
    voters: Option<(String, String)>,
    is_controller: bool,
}

impl<'a> Member<'a> {
    pub fn of(service: &'a Service<'a>, container: &Container<'_>) -> Self {
        let literal = |name| container.variable(name).and_then(startup::literal);
        let is_kraft = literal("process.roles").is_some();
        Self {
            service,
            id: literal("node.id").or(literal("broker.id")).map(|(id, _)| id.to_owned()),
            voters: literal(VOTERS).map(|(list, place)| (list.to_owned(), place.to_owned())),
            is_controller: is_kraft && has_role("controller", container.variable("process.roles")),
        }
    }
}

pub fn check(sources: &mut Sources, services: &[Service<'_>], members: &[Member<'_>]) {
    for member in members {
        let doubts = [unreached_voter(member, members), impossible_wait(member.service, services)];
        for why in doubts.into_iter().flatten() {
            sources.doubt(Fact::Start, why);
        }
    }

    // No node of Kafka serves before a majority of the controllers run.
    let is_of_kafka = |name: &str| {
        members.iter().any(|member| member.service.name == name && member.voters.is_some())
    };
    let awaits_health = |(name, entry): &(&str, &Node)| {
        is_of_kafka(name) && entry.text_at(&["condition"]) == Some("service_healthy")
    };
    let controllers: Vec<_> = members.iter().filter(|member| member.is_controller).collect();
    let waits = controllers.iter().map(|member| all_dependencies(member.service, services));
    let waits: Vec<_> = waits.filter_map(|all| all.into_iter().find(awaits_health)).collect();
    if let Some((_, Node { place, .. })) = waits.first()
        && waits.len() * 2 >= controllers.len()
    {
        let why = "this waits for a node that may not be healthy without these controllers; wait \
                   only for `service_started`";
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    }
}

/// Says why this node cannot reach some voter of its own project at the address in its list.
fn unreached_voter(member: &Member<'_>, members: &[Member<'_>]) -> Option<String> {
    let (list, place) = member.voters.as_ref()?;
    let from = member.service;
    if OWN_NAMES.iter().any(|field| from.node.at(&[field]).is_some()) {
        return None;
    }

    startup::voters(list).find_map(|(id, address)| {
        let is_voter = |other: &&Member<'_>| other.id.as_deref() == Some(id);
        let voter = members.iter().find(is_voter)?.service;
        if std::ptr::eq(voter, from) || !std::ptr::eq(voter.project, from.project) {
            return None;
        }

        let host = startup::hosts(address).next()?;
        let why = if voter.is_called(host) {
            let is_apart = networks(from.node).is_disjoint(&networks(voter.node));
            is_apart.then_some("is on no network of this node; put all nodes on one")?
        } else {
            // A name with a dot, or an address, may lead to a port that the host publishes.
            let is_local = startup::is_loopback(host) || !host.contains(['.', ':']);
            is_local.then_some("is not at this address; give the name of its service")?
        };
        Some(format!("{place}: voter {id} {why}"))
    })
}

impl Service<'_> {
    /// Whether this may be a name of the service on its networks.
    fn is_called(&self, host: &str) -> bool {
        let on_networks = self.node.at(&["networks"]).into_iter().flat_map(Node::map).flatten();
        let aliases = on_networks.flat_map(|(_, network)| network.list("aliases"));
        let written = aliases.chain(self.node.list("container_name"));
        let mut written = written.chain(self.node.list("hostname")).flat_map(Node::text);

        // Compose calls a container PROJECT-SERVICE-1.
        let is_generated = host.replace('_', "-").ends_with(&format!("-{}-1", self.name));
        is_generated
            || host.eq_ignore_ascii_case(self.name)
            || written.any(|name| name.eq_ignore_ascii_case(host) || name.contains('$'))
    }
}

fn networks(service: &Node) -> BTreeSet<&str> {
    let named: BTreeSet<_> =
        entries(service, "networks").into_iter().map(|(name, _)| name).collect();
    if named.is_empty() { BTreeSet::from(["default"]) } else { named }
}

/// Says why Compose refuses the dependencies of this service.
fn impossible_wait(service: &Service<'_>, services: &[Service<'_>]) -> Option<String> {
    all_dependencies(service, services).into_iter().find_map(|(name, entry)| {
        let is_required = entry.at(&["required"]).is_none_or(Node::may_be_true);
        let why = if name == service.name {
            "the services wait for each other; remove one of these dependencies"
        } else if is_required && services.iter().all(|other| other.name != name) {
            "no file defines this service; remove the dependency"
        } else {
            return None;
        };
        Some(format!("{}: {why}", entry.place))
    })
}

/// Returns the entries of `depends_on` of this service, and of all that it waits for.
fn all_dependencies<'a>(
    service: &Service<'a>,
    services: &[Service<'a>],
) -> Vec<(&'a str, &'a Node)> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::from([service.name]);
    let mut unread = vec![service.node];
    while let Some(node) = unread.pop() {
        for (name, entry) in entries(node, "depends_on") {
            found.push((name, entry));
            if seen.insert(name) {
                let definitions = services.iter().filter(|other| other.name == name);
                unread.extend(definitions.map(|other| other.node));
            }
        }
    }
    found
}

/// Reads a field that is a list of names, or a map by name.
fn entries<'a>(service: &'a Node, field: &str) -> Vec<(&'a str, &'a Node)> {
    match service.at(&[field]).map(Node::map) {
        Some(Ok(map)) => map.iter().map(|(name, entry)| (name.as_str(), entry)).collect(),
        _ => service.list(field).filter_map(|item| Some((item.text().ok()?, item))).collect(),
    }
}
