//! Reads an Amazon MSK cluster: its release, its defaults, and the configuration that it uses.
//!
//! The defaults are those of AWS's developer guide, which docs/configurations.md cites.

use hcl_edit::expr::Expression;
use hcl_edit::structure::Block;

use crate::evidence::{Fact, RUNNING, Spot, Target};
use crate::input::hcl::{Context, label};
use crate::input::images::{OFFSETS_REPLICAS, of_apache};
use crate::input::properties;
use crate::input::tree::Node;
use crate::settings::Key;
use crate::sources::{Rank, Scope, Sources, Stated, Zones, completed};

pub const CLUSTER: &str = "aws_msk_cluster";
pub const CONFIGURATION: &str = "aws_msk_configuration";

const IN_PROPERTIES: &str =
    "in the server_properties to which the cluster's configuration_info refers";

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
    let spot = |name: &str| Spot::new(name, IN_PROPERTIES, Target::new("", &place));
    sources.storage = Some(format!("{place}, kept by MSK"));
    sources.creating_no_topics.insert(Scope::All);
    if clusters.is_empty() {
        let why = format!("{place}: no cluster in the files uses this configuration; add its file");
        for key in [Key::Replicas, Key::MinIsr, Key::Unclean] {
            add_default(sources, key, Stated::unknown(why.clone(), ""), first);
        }
        sources.doubt(Fact::Release, why);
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

    let version = block.body.get_attribute("kafka_version").map(|it| context.eval(&it.value));
    sources.has_kraft |= version.as_ref().is_some_and(|version| version.mentions("kraft"));
    let unset = || Stated::unknown(format!("{place}: it has no kafka_version; write one"), "");
    sources.add_release(version.as_ref().map_or_else(unset, release));

    if let Some(used) = used_configuration(sources, first, configurations) {
        read_configuration(sources, used)?;
    }

    // In all else, MSK has Kafka's defaults.
    let of_kafka = |name: &str| Stated::default_of(name, &place.to_string()).at(spot(name));
    for (name, default) in completed(Vec::new(), of_kafka) {
        sources.add_exact(&Scope::All, &name, default);
    }
    Ok(())
}

/// Returns an attribute of the cluster's `broker_node_group_info`.
fn of_brokers<'a>(cluster: &'a Block, name: &str) -> Option<&'a Expression> {
    let mut groups = cluster.body.get_blocks("broker_node_group_info");
    groups.find_map(|group| Some(&group.body.get_attribute(name)?.value))
}

/// MSK's defaults are not Kafka's, and do not depend on the release.
fn add_default(sources: &mut Sources, key: Key, default: Stated, (context, block): &Instance<'_>) {
    let target = Target::new("", &context.file.place(*block));
    let spot = Spot::new(key.broker_name(), IN_PROPERTIES, target);
    sources.add(&Scope::All, key, Rank::Implied, default.at(spot));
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
    cluster: &Instance<'_>,
    instance_type: Option<&Node>,
) {
    let (context, block) = cluster;
    let storage = block.body.get_attribute("storage_mode").map(|mode| context.eval(&mode.value));
    let tiered = storage.as_ref().filter(|mode| mode.mentions("TIERED"));
    let unknown = instance_type.into_iter().chain(&storage).find(|node| node.is_unknown());

    let default = match (tiered, unknown) {
        (Some(Node { place, .. }), _) => {
            Stated::new("false", &format!("{place}, MSK's default with tiered storage"))
        }
        (None, Some(unknown)) => unknown.stated(),
        (None, None) => {
            Stated::new("true", &format!("{}, MSK's default", context.file.place(*block)))
        }
    };
    add_default(sources, Key::Unclean, default, cluster);
}

/// The defaults of Standard brokers depend on the number of zones, each of which has one subnet.
fn add_zone_defaults(sources: &mut Sources, cluster: &Instance<'_>, brokers: Option<u32>) {
    let (context, block) = cluster;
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

    for (key, in_three, in_two) in [(Key::Replicas, "3", "2"), (Key::MinIsr, "2", "1")] {
        let default = match count {
            Some(3..) => Stated::new(in_three, &format!("{place}, MSK's default in three zones")),
            Some(_) => Stated::new(in_two, &format!("{place}, MSK's default in two zones")),
            None => {
                let place = subnets.map_or(place.clone(), |subnets| context.file.place(subnets));
                let why = "the client_subnets cannot be counted; name the files that define them";
                Stated::unknown(format!("{place}: {why}"), "")
            }
        };
        add_default(sources, key, default, cluster);
    }
    sources.zones = Some(Zones { count, place: place.to_string() });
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
    let text = reference.map_or_default(|block| block.body.to_string());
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
    let [used] = named[..] else {
        let why = "this configuration is not in the files, or is one of several";
        hide_settings(sources, &Stated::unknown(format!("{place}: {why}; {RUNNING}"), ""));
        sources.doubt(Fact::Further, format!("{place}: {why}; {RUNNING}"));
        return None;
    };

    let (_, configuration) = used;
    let source = configuration.body.to_string();
    let has_setting = source.split(['=', ' ', '\n', '"']).any(|word| Key::of(word).is_some());
    if has_setting && !text.contains("latest_revision") {
        let why = "this revision may be older than the files; use its latest_revision";
        sources.doubt(Fact::Further, format!("{place}: {why}"));
    }
    Some(used)
}

/// Takes a configuration's `kafka_versions` as the release, for lack of a cluster that names one.
fn add_releases(sources: &mut Sources, (context, block): &Instance<'_>) {
    if let Some(versions) = block.body.get_attribute("kafka_versions") {
        for version in context.eval(&versions.value).items() {
            sources.add_release(release(version));
        }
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

    hide_settings(sources, &text.stated());
    Ok(())
}

/// Makes every setting unknown that neither a topic nor a flag gives.
fn hide_settings(sources: &mut Sources, unknown: &Stated) {
    for key in [Key::Replicas, Key::MinIsr, Key::Unclean] {
        sources.add(&Scope::All, key, Rank::FirstName, unknown.clone());
    }
    sources.add_exact(&Scope::All, OFFSETS_REPLICAS, unknown.clone());
}

/// Returns the version without a suffix such as `.x.kraft`.
fn release(node: &Node) -> Stated {
    match node.text().ok().and_then(of_apache) {
        Some(release) => Stated::new(&release, &node.place.to_string()),
        None => node.stated(),
    }
}
