//! Reads an Amazon MSK cluster: its release, its defaults, and the configuration that it uses.
//!
//! The defaults are those of AWS's developer guide, which docs/configurations.md cites.

use hcl_edit::expr::Expression;
use hcl_edit::structure::Block;

use crate::config::groups::ASSUMED;
use crate::config::input::hcl::{Context, label};
use crate::config::input::properties;
use crate::config::input::tree::Node;
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Stated, Zones};

pub const CLUSTER: &str = "aws_msk_cluster";
pub const CONFIGURATION: &str = "aws_msk_configuration";

/// The values that Express brokers have for every topic, and that cannot be changed.
const OF_EXPRESS: [(Key, &str); 3] =
    [(Key::Replicas, "3"), (Key::MinIsr, "2"), (Key::Unclean, "false")];

/// One instance of a resource.
pub type Instance<'a> = (Context<'a>, &'a Block);

/// Reads the only cluster with its configuration, or the only configuration if there is no cluster.
pub fn read(
    sources: &mut Sources,
    clusters: &[Instance<'_>],
    configurations: &[Instance<'_>],
) -> Result<(), String> {
    let candidates = if clusters.is_empty() { configurations } else { clusters };
    if let [first, second, ..] = candidates {
        let [first, second] = [first, second].map(|(context, block)| context.file.place(*block));
        return Err(format!("{second}: a second cluster, after {first}; check one at a time"));
    }

    let Some(first @ (context, block)) = candidates.first() else { return Ok(()) };
    let place = context.file.place(*block);
    if clusters.is_empty() {
        add_default(sources, Key::Unclean, "true", &format!("{place}, MSK's default"));
        sources.warn(format!("{place}: no cluster in these files uses this configuration; add it"));
        add_releases(sources, first);
        return read_configuration(sources, first);
    }

    let brokers = block.body.get_attribute("number_of_broker_nodes");
    let brokers =
        brokers.and_then(|count| context.eval(&count.value).text().ok().map(str::to_owned));
    sources.add_brokers("MSK", brokers.as_deref(), &place);

    let instance_type = of_brokers(block, "instance_type").map(|kind| context.eval(kind));
    // MSK has two kinds of broker. AWS fixes the settings of Express brokers, whereas Standard
    // brokers only have defaults.
    let express = instance_type.as_ref().filter(|kind| kind.mentions("express."));
    if let Some(Node { place, .. }) = express {
        add_express_values(sources, &place.to_string());
    } else {
        add_unclean_default(sources, first, instance_type.as_ref());
        add_zone_defaults(sources, first, brokers.and_then(|count| count.parse().ok()));
    }

    if let Some(attribute) = block.body.get_attribute("kafka_version") {
        let version = context.eval(&attribute.value);
        if version.mentions("kraft") {
            sources.has_kraft = true;
        }
        sources.releases.push(release(&version));
    }

    match used_configuration(sources, first, configurations) {
        Some(used) => read_configuration(sources, used),
        None => Ok(()),
    }
}

/// Returns an attribute of the cluster's `broker_node_group_info`.
fn of_brokers<'a>(cluster: &'a Block, name: &str) -> Option<&'a Expression> {
    let mut groups = cluster.body.get_blocks("broker_node_group_info");
    groups.find_map(|group| Some(&group.body.get_attribute(name)?.value))
}

fn add_default(sources: &mut Sources, key: Key, value: &str, place: &str) {
    sources.add(&Scope::All, key, Rank::Implied, Stated::new(value, place));
}

/// Express brokers always run in three zones.
fn add_express_values(sources: &mut Sources, place: &str) {
    for (key, value) in OF_EXPRESS {
        let stated = Stated::new(value, &format!("{place}, fixed on MSK's Express brokers"));
        sources.add(&Scope::All, key, Rank::Implied, stated.clone());
        sources.fixed.insert(key, stated);
    }
    sources.zones = Some(Zones { count: Some(3), place: place.to_owned() });
}

/// Standard brokers allow unclean elections, unless the cluster has tiered storage.
fn add_unclean_default(
    sources: &mut Sources,
    (context, block): &Instance<'_>,
    instance_type: Option<&Node>,
) {
    let storage = block.body.get_attribute("storage_mode").map(|mode| context.eval(&mode.value));
    if let Some(Node { place, .. }) = storage.as_ref().filter(|mode| mode.mentions("TIERED")) {
        let place = format!("{place}, MSK's default with tiered storage");
        return add_default(sources, Key::Unclean, "false", &place);
    }

    let unknown = instance_type.into_iter().chain(&storage).find(|node| node.is_unknown());
    let place = match unknown {
        Some(Node { place, .. }) => {
            format!("{ASSUMED}: MSK's default on Standard brokers, as {place} is not known")
        }
        None => format!("{}, MSK's default", context.file.place(*block)),
    };
    add_default(sources, Key::Unclean, "true", &place);
}

/// The defaults of Standard brokers depend on the number of zones, each of which has one subnet.
fn add_zone_defaults(sources: &mut Sources, (context, block): &Instance<'_>, brokers: Option<u32>) {
    let place = context.file.place(*block);
    let subnets = of_brokers(block, "client_subnets");

    // The number of brokers is a multiple of the number of zones, which is 2 or 3. So 9 brokers
    // mean three zones and 4 mean two, whereas 6 could be either.
    let by_brokers = brokers.and_then(|count| match (count % 2, count % 3) {
        (1, 0) => Some(3),
        (0, 1..) => Some(2),
        _ => None,
    });
    let listed = subnets.and_then(|subnets| context.length_of(subnets).ok());
    let count = listed.filter(|count| *count > 1).or(by_brokers);

    let (replicas, min_isr, origin) = match count {
        Some(3..) => ("3", "2", format!("{place}, MSK's default in three zones")),
        Some(_) => ("2", "1", format!("{place}, MSK's default in two zones")),
        None => ("2", "1", format!("{ASSUMED}: MSK's default in two zones")),
    };
    add_default(sources, Key::Replicas, replicas, &origin);
    add_default(sources, Key::MinIsr, min_isr, &origin);

    if count.is_none() {
        let place = subnets.map_or(place.clone(), |subnets| context.file.place(subnets));
        sources.unknown_zones = Some(format!(
            "{place}: the client_subnets cannot be counted; name the files that define them or, \
             for three zones, pass --replication-factor 3 --min.insync.replicas 2"
        ));
    }
    // Where the zones are assumed, two replicas are assumed to be in one each.
    sources.zones = Some(Zones { count: count.or(Some(2)), place: place.to_string() });
}

/// Returns the configuration that the cluster names, and warns of the others.
fn used_configuration<'a>(
    sources: &mut Sources,
    (context, cluster): &Instance<'_>,
    configurations: &'a [Instance<'a>],
) -> Option<&'a Instance<'a>> {
    let is_reference = |block: &&Block| {
        block.has_ident("configuration_info") || block.has_labels(&["configuration_info"])
    };
    let reference = cluster.body.blocks().find(is_reference);
    let text = reference.map(|block| block.body.to_string()).unwrap_or_default();
    let is_named = |(_, block): &&Instance<'_>| {
        let address = format!("{CONFIGURATION}.{}", label(block, 1));
        let names_it = |word: &str| {
            word.strip_prefix(&address).is_some_and(|rest| rest.starts_with(['.', '[']))
        };
        text.split([' ', '=', '(', '{']).any(names_it)
    };

    let (named, others): (Vec<_>, Vec<_>) = configurations.iter().partition(is_named);
    for (context, block) in others {
        let place = context.file.place(*block);
        sources
            .warn(format!("{place} is ignored; the cluster's configuration_info does not name it"));
    }

    let place = context.file.place(reference?);
    let remedy = "add the output of kafka-configs --describe";
    let [used] = named[..] else {
        sources.warn(format!(
            "{place}: this configuration is not in the files, or is one of several; {remedy}"
        ));
        return None;
    };

    let (_, configuration) = used;
    let source = configuration.body.to_string();
    let has_setting = source.split(['=', ' ', '\n', '"']).any(|word| Key::of(word).is_some());
    if has_setting && !text.contains("latest_revision") {
        sources.warn(format!("{place}: this revision may be older than the files; {remedy}"));
    }
    Some(used)
}

/// Takes a configuration's `kafka_versions` as the release, for lack of a cluster that names one.
fn add_releases(sources: &mut Sources, (context, block): &Instance<'_>) {
    if let Some(versions) = block.body.get_attribute("kafka_versions") {
        sources.releases.extend(context.eval(&versions.value).items().iter().map(release));
    }
}

/// Reads a configuration's `server_properties`.
fn read_configuration(
    sources: &mut Sources,
    (context, block): &Instance<'_>,
) -> Result<(), String> {
    let Some(attribute) = block.body.get_attribute("server_properties") else { return Ok(()) };
    let text = context.eval(&attribute.value);
    // The text of a heredoc begins on the line after its `<<`.
    let line =
        if attribute.value.is_heredoc_template() { text.place.line + 1 } else { text.place.line };
    if let Ok(known) = text.text() {
        return properties::read(sources, &text.place.file, line, known, properties::Reader::Java);
    }

    // The error is reported only for a setting that neither the topic nor a flag gives.
    for key in [Key::Replicas, Key::MinIsr, Key::Unclean, Key::Flush] {
        sources.add(&Scope::All, key, Rank::FirstName, text.stated());
    }
    Ok(())
}

/// Returns the version without a suffix such as `.x.kraft`.
fn release(node: &Node) -> Stated {
    match node.text().ok().and_then(super::super::release::of_apache) {
        Some(release) => Stated::new(&release, &node.place.to_string()),
        None => node.stated(),
    }
}
