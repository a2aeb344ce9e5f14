//! Checks that the nodes can start with their settings, and that they form one cluster.
//!
//! Only a contradiction counts. A setting that is left out may come from the image or a script.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::container::Named;
use super::properties::has_role;
use crate::evidence::Fact;
use crate::sources::{Sources, Stated};

pub const IDS: [&str; 2] = ["node.id", "broker.id"];
pub const VOTERS: &str = "controller.quorum.voters";

const NUMBERS: [&str; 8] = [
    "node.id",
    "broker.id",
    "default.replication.factor",
    "min.insync.replicas",
    "log.flush.interval.messages",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];
const SWITCHES: [&str; 2] = ["unclean.leader.election.enable", "auto.create.topics.enable"];

/// What the nodes that were read so far demand of the others.
#[derive(Debug, Default)]
pub struct Startup {
    /// What only one node may have, such as its id: the name of each, and the values in use.
    taken: BTreeSet<(&'static str, String)>,
    /// What all nodes must agree on.
    agreed: BTreeMap<&'static str, String>,
    /// The length and the place of the longest list of voters in a container.
    voters: Option<(usize, String)>,
    /// How many containers are controllers, and the place of the first.
    controllers: Option<(usize, String)>,
    /// Where a controller is formatted as the only voter.
    pub(super) standalone: Option<String>,
}

/// Notes that `count` nodes have a value that no two may share.
pub fn take(sources: &mut Sources, what: &'static str, value: String, count: usize, place: &str) {
    if count > 0 && (!sources.startup.taken.insert((what, value)) || count > 1) {
        let why = format!("several nodes have this {what}; give each node its own {what}");
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    }
}

/// Notes a value that must be the same for all nodes.
pub fn agree(sources: &mut Sources, what: &'static str, value: &str, place: &str) {
    if sources.startup.agreed.entry(what).or_insert_with(|| value.to_owned()) != value {
        let why = format!("another node has another {what}; give all nodes the same {what}");
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    }
}

/// Returns a value and its place, unless it is empty or has a variable.
pub fn literal(stated: &Stated) -> Option<(&str, &str)> {
    let value = stated.exposed()?.trim();
    (!value.is_empty() && !value.contains('$')).then_some((value, &stated.place))
}

/// Returns the id and the address of each voter in a list.
pub fn voters(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.split(',').filter_map(|voter| voter.trim().split_once('@'))
}

/// Returns the hosts in a list of addresses or listeners.
pub fn hosts(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(|item| {
        let address = item.trim().rsplit('/').next().unwrap_or(item);
        address.rsplit_once(':').map_or(address, |(host, _port)| host)
    })
}

pub fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

fn id(settings: &Named) -> Option<(&str, &str)> {
    // -1 is Kafka's default, and means that no id is set.
    IDS.iter().filter_map(|name| literal(settings.get(*name)?)).find(|(id, _)| *id != "-1")
}

/// Checks the settings of one broker or controller.
pub fn check_node(sources: &mut Sources, settings: &Named) {
    for (name, stated) in settings {
        let Some((value, place)) = literal(stated) else { continue };
        let is_role = |role: &str| ["broker", "controller"].contains(&role.trim());
        let expected = match name.as_str() {
            name if NUMBERS.contains(&name) && value.parse::<i64>().is_err() => "a whole number",
            name if SWITCHES.contains(&name) && value.to_lowercase().parse::<bool>().is_err() => {
                "true or false"
            }
            "process.roles" if value != "[]" && !value.split(',').all(is_role) => {
                "broker, controller or both"
            }
            _ => continue,
        };
        let quotes = if value.contains(['"', '\'']) { ", without quotes" } else { "" };
        let why = format!("Kafka refuses this value of {name}; write {expected}{quotes}");
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    }

    let Some((list, place)) = settings.get(VOTERS).and_then(literal) else { return };
    let ids: BTreeSet<&str> = voters(list).map(|(id, _)| id).collect();
    agree(sources, "list of voters", &Vec::from_iter(ids.clone()).join(","), place);

    let roles = settings.get("process.roles");
    if let Some((id, place)) = id(settings).filter(|_| roles.and_then(literal).is_some())
        && ids.contains(id) != has_role("controller", roles)
    {
        let why = format!(
            "this id does not fit the node's roles; list in {VOTERS} the id of each \
                           controller, and no other"
        );
        sources.doubt(Fact::Start, format!("{place}: {why}"));
    }
}

/// Checks the settings with which `count` containers start, against those of the others.
pub fn check_containers(sources: &mut Sources, settings: &Named, count: usize) {
    check_node(sources, settings);
    if let Some((id, place)) = id(settings) {
        take(sources, "id", id.to_owned(), count, place);
    }

    // An empty host stands for the container's own name.
    if let Some((list, place)) = settings.get("advertised.listeners").and_then(literal)
        && hosts(list).all(|host| !host.is_empty())
    {
        take(sources, "advertised address", list.to_owned(), count, place);
    }
}

/// Counts the containers that are controllers, and those that their settings name.
pub fn count_controllers(sources: &mut Sources, settings: &Named, count: usize, place: &str) {
    let startup = &mut sources.startup;
    if has_role("controller", settings.get("process.roles")) {
        startup.controllers.get_or_insert_with(|| (0, place.to_owned())).0 += count;
    }
    if let Some(stated @ Stated { place, .. }) = settings.get(VOTERS)
        && let Some(named) = stated.exposed().map(|list| voters(list).count()).filter(|n| *n > 0)
    {
        startup.voters = startup.voters.take().max(Some((named, place.clone())));
    }
}

/// Checks that the controllers that run are those that the nodes expect.
pub fn finish(sources: &mut Sources) {
    let Startup { voters, controllers, standalone, .. } = std::mem::take(&mut sources.startup);
    let found = controllers.as_ref().map_or(0, |(count, _)| *count);

    let why = match (voters, controllers, standalone) {
        (Some((named, place)), ..) if named > found => {
            sources.add_brokers("other hosts", None, &place);
            format!(
                "{place}: the files start {found} of these {named} controllers; start them all, or \
                 add the files of the other hosts"
            )
        }
        (Some((named, place)), ..) if named < found => format!(
            "{place}: a controller that is not in this list does not start; make the other nodes \
             brokers only"
        ),
        (_, Some((0, place)), _) => format!("{place}: no controller runs; start the controllers"),
        (.., Some(place)) if found > 1 => format!(
            "{place}: with --standalone each controller founds a cluster of its own; format new \
             nodes with --initial-controllers"
        ),
        _ => return,
    };
    sources.doubt(Fact::Start, why);
}
