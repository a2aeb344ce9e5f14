//! Reads the settings that brokers and producers log when they start.
//!
//! Each logs a heading such as `KafkaConfig values:`, and then a line for each setting. A tool that
//! collects logs puts a prefix before each line. If that names a container, it tells them apart.

use std::collections::BTreeMap;

use super::{images, properties, unread};
use crate::sources::{Sources, Stated};

const OF_BROKER: &str = "KafkaConfig values:";

/// The lines under one heading.
#[derive(Default)]
struct Listing {
    place: String,
    is_of_broker: bool,
    /// Whether its last line was seen. A log may be cut off.
    is_whole: bool,
    settings: BTreeMap<String, Stated>,
    release: Option<Stated>,
}

pub fn is_log(text: &str) -> bool {
    let is_heading =
        |line: &str| line.contains(OF_BROKER) || line.contains("ProducerConfig values:");
    text.lines().any(|line| is_heading(line) && !line.starts_with('#'))
}

/// Reads a log. Returns the output of Kafka's tools that it has, with all other lines left blank.
pub fn read(sources: &mut Sources, file: &str, text: &str) -> Result<String, String> {
    // A log that is copied from a web page has no-break spaces.
    let text = text.replace('\u{a0}', " ");

    let mut by_container = BTreeMap::<&str, Vec<Listing>>::new();
    let mut of_tools = String::new();
    for (number, line) in (1..).zip(text.lines()) {
        let place = format!("{file}: line {number}");
        let listings = by_container.entry(container(line)).or_default();
        let open = listings.last_mut().filter(|listing| !listing.is_whole);

        if line.contains("Config values:") {
            listings.push(Listing {
                place,
                is_of_broker: line.contains(OF_BROKER),
                ..Listing::default()
            });
        } else if properties::is_of_tool(line.trim()) || line.contains(" sensitive=") {
            of_tools += line;
        } else if let Some((name, value)) = setting(line) {
            let earlier =
                open.map(|open| open.settings.insert(name.into(), Stated::new(value, &place)));
            // Such a line belongs to a container that the prefix does not name.
            if !matches!(earlier, Some(None)) && images::is_deciding(name) && name.contains('.') {
                return Err(unreadable(&place));
            }
        } else if let Some(open) = open.filter(|_| line.contains("Config)")) {
            open.is_whole = true;
        } else if let Some((_, version)) = line.split_once("Kafka version") {
            // A client logs its own release in the same words.
            let broker = listings.iter_mut().rfind(|listing| listing.is_of_broker);
            if let Some((broker, release)) = broker.zip(release(version)) {
                broker.release.get_or_insert(Stated::new(&release, &place));
            }
        } else {
            unread::text(sources, &place, line);
        }
        of_tools.push('\n');
    }

    for listings in by_container.into_values() {
        add(sources, file, listings)?;
    }
    Ok(of_tools)
}

/// Adds the last listing of each broker, and the `acks` of every producer.
fn add(sources: &mut Sources, file: &str, listings: Vec<Listing>) -> Result<(), String> {
    let mut latest = BTreeMap::<String, Listing>::new();
    for mut listing in listings {
        listing.settings.retain(|_, stated| stated.exposed() != Some("null"));
        if !listing.is_of_broker {
            let acks = listing.settings.remove_entry("acks");
            properties::add(sources, file, Vec::from_iter(acks))?;
            continue;
        }
        if listing.settings.is_empty() {
            return Err(unreadable(&listing.place));
        }

        let ids = ["node.id", "broker.id"].iter().filter_map(|name| listing.settings.get(*name));
        let id = ids.filter_map(Stated::exposed).find(|id| *id != "-1");
        let id = id.unwrap_or(&listing.place).to_owned();
        // A broker also lists its settings when one changes, and then logs no release.
        listing.release = listing.release.or(latest.remove(&id).and_then(|old| old.release));
        latest.insert(id, listing);
    }

    for Listing { settings, is_whole, release, .. } in latest.into_values() {
        sources.releases.extend(release);
        properties::add_logged(sources, file, settings.into_iter().collect(), is_whole)?;
    }
    Ok(())
}

fn unreadable(place: &str) -> String {
    format!(
        "{place}: the prefix of these lines hides the settings, or whose they are; pass each \
         broker's log as a file of its own, without a prefix"
    )
}

/// Returns the container that `docker compose logs` or `kubectl logs --prefix` names in a line.
fn container(line: &str) -> &str {
    let of_compose = line.split_once('|').map(|(name, _)| name.trim_end());
    let of_kubectl = || line.strip_prefix("[pod/")?.split(']').next();
    let is_name = |name: &&str| !name.contains([' ', '\t']);
    of_compose.filter(is_name).or_else(of_kubectl).unwrap_or_default()
}

/// Returns the name and the value in a line such as `<prefix><tab>acks = 1`. Syslog writes a tab as
/// `#011`, and a terminal as blanks.
fn setting(line: &str) -> Option<(&str, &str)> {
    let (before, value) =
        line.split_once(" = ").or(line.trim_end().strip_suffix(" =").zip(Some("")))?;
    let prefix = before.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || "._-".contains(c));
    let name = &before[prefix.len()..];

    match name.strip_prefix("011").filter(|_| prefix.ends_with('#')) {
        Some(name) => Some((name, value.trim())),
        None => (prefix.trim().is_empty() || prefix.ends_with('\t') || prefix.ends_with("  "))
            .then_some((name, value.trim())),
    }
}

/// Returns the release of Kafka in `: 3.8.0 …`, or in Confluent's `: 7.8.0-ccs …`.
fn release(rest: &str) -> Option<String> {
    let version = rest.trim_start().strip_prefix(':')?.split_whitespace().next()?;
    let of_confluent = version.strip_suffix("-ccs").or(version.strip_suffix("-ce"));
    let plain = version.split('-').next().map(str::to_owned);
    of_confluent.and_then(images::of_confluent).or(plain)
}
