//! Reads an Amazon MSK cluster: its release, its defaults, and the configuration that it uses.

use hcl_edit::structure::Block;

use crate::config::input::hcl::Context;
use crate::config::input::properties;
use crate::config::input::tree::{Node, Value};
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Stated, Zones};

pub const CONFIGURATION: &str = "aws_msk_configuration";

/// One instance of a resource.
pub type Instance<'a> = (Context<'a>, &'a Block);

/// Reads the only cluster with its configuration, or the only configuration if there is no cluster.
pub fn read(
    sources: &mut Sources,
    clusters: &[Instance<'_>],
    configurations: &[Instance<'_>],
) -> Result<(), String> {
    let candidates = if clusters.is_empty() { configurations } else { clusters };
    if let Some((context, block)) = candidates.get(1) {
        return Err(format!(
            "{}: a second cluster; check one at a time",
            context.file.place(*block)
        ));
    }
    let Some(first @ (context, block)) = candidates.first() else { return Ok(()) };
    let place = context.file.place(*block);
    let unclean = Stated::new("true", &format!("{place}, MSK's default"));
    sources.add(&Scope::All, Key::Unclean, Rank::Implied, unclean);
    if clusters.is_empty() {
        sources.warn(format!("{place}: no cluster in these files uses this configuration; add it"));
        return configuration(sources, first, true);
    }
    if let Some(attribute) = block.body.get_attribute("kafka_version") {
        let version = context.eval(&attribute.value);
        sources.has_kraft |= version.mentions("kraft");
        sources.releases.push(release(&version));
    }
    add_zone_defaults(sources, first);
    match used(sources, first, configurations) {
        Some(used) => configuration(sources, used, false),
        None => Ok(()),
    }
}

/// MSK's defaults depend on the number of zones, each of which has one subnet.
fn add_zone_defaults(sources: &mut Sources, (context, block): &Instance<'_>) {
    let place = context.file.place(*block);
    let mut groups = block.body.get_blocks("broker_node_group_info");
    let subnets = groups.find_map(|group| group.body.get_attribute("client_subnets"));
    let count = subnets.and_then(|subnets| match context.eval(&subnets.value).value() {
        Value::List(items) => Some(items.len()),
        _ => None,
    });
    // The number of brokers is a multiple of the number of zones, which is 2 or 3.
    let brokers = block.body.get_attribute("number_of_broker_nodes");
    let brokers = brokers.and_then(|count| context.eval(&count.value).stated().value.ok());
    sources.add_brokers("MSK", brokers.as_deref(), &place);
    let brokers = brokers.and_then(|count| count.parse::<u32>().ok());
    let count = count.or(brokers.and_then(|count| match (count % 2, count % 3) {
        (1, 0) => Some(3),
        (0, 1..) => Some(2),
        _ => None,
    }));
    let (replicas, min_isr, zones) = match count {
        Some(3..) => ("3", "2", "in three zones"),
        Some(_) => ("2", "1", "in two zones"),
        None => ("2", "1", "if there are only two zones"),
    };
    for (key, value) in [(Key::Replicas, replicas), (Key::MinIsr, min_isr)] {
        let stated = Stated::new(value, &format!("{place}, MSK's default {zones}"));
        sources.add(&Scope::All, key, Rank::Implied, stated);
    }
    sources.zones = Some(Zones { count, place: place.to_string() });
}

/// Returns the configuration that the cluster names, and warns of the others.
fn used<'a>(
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
        let address =
            format!("{CONFIGURATION}.{}", block.labels.get(1).map_or("", |label| label.as_str()));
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
    let (reference, remedy) = (reference?, "add the output of kafka-configs --describe");
    let place = context.file.place(reference);
    let [used] = named[..] else {
        sources.warn(format!(
            "{place}: this configuration is not in the files, or is one of several; {remedy}"
        ));
        return None;
    };
    let sets_any =
        used.1.body.to_string().split(['=', ' ', '\n', '"']).any(|word| Key::of(word).is_some());
    if sets_any && !text.contains("latest_revision") {
        sources.warn(format!("{place}: this revision may be older than the files; {remedy}"));
    }
    Some(used)
}

fn configuration(
    sources: &mut Sources,
    (context, block): &Instance<'_>,
    names_release: bool,
) -> Result<(), String> {
    if let Some(versions) = block.body.get_attribute("kafka_versions").filter(|_| names_release) {
        sources.releases.extend(context.eval(&versions.value).items().iter().map(release));
    }
    let Some(attribute) = block.body.get_attribute("server_properties") else { return Ok(()) };
    let text = context.eval(&attribute.value);
    let line = text.place.line + usize::from(attribute.value.is_heredoc_template());
    if let Ok(known) = text.text() {
        return properties::read(sources, &text.place.file, line, known);
    }
    // The error is reported only for a setting that neither the topic nor a flag gives.
    for key in [Key::Replicas, Key::MinIsr, Key::Unclean, Key::Flush] {
        sources.add(&Scope::All, key, Rank::FirstName, text.stated());
    }
    Ok(())
}

/// Returns the major and minor version, without a suffix such as `.x.kraft`.
fn release(node: &Node) -> Stated {
    let Stated { value, place } = node.stated();
    let value = value.map(|version| version.split('.').take(2).collect::<Vec<_>>().join("."));
    Stated { value, place }
}
