//! Reads properties files, environment files, and the lists of settings that Kafka's tools print.
//!
//! A text is split into *sections* at the headings that the tools print. A section is added as a
//! whole, because its `node.id` or `process.roles` decides to which broker, controller or topic its
//! settings apply.

use std::collections::BTreeMap;
use std::mem::replace;

use klog_settings::properties::{self, Malformed, Property, is_comment};
use klog_settings::quoting;

use super::{describe, release, unread};
use crate::config::settings::{Key, letters};
use crate::config::sources::{Rank, Scope, Sources, Stated};
use crate::config::{internal, versions};

enum Line {
    /// A heading or a row that one of Kafka's tools has printed.
    OfTool(String),
    /// A property as Java reads it.
    Setting(Result<Property, Malformed>),
}

/// Who reads a text of names and values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    Java,
    /// It may also be a shell, or Compose.
    Unknown,
}

impl Reader {
    pub fn of(file: &str) -> Self {
        if file.to_lowercase().ends_with(".properties") { Self::Java } else { Self::Unknown }
    }
}

/// The settings under one heading, or those of a file that has none.
struct Section {
    scope: Scope,
    /// The broker's id, if the heading names it.
    id: Option<String>,
    /// The name of the container that has these settings.
    container: Option<String>,
    /// Whether the heading introduces the cluster's dynamic defaults.
    is_default: bool,
    reader: Reader,
    pairs: Vec<(String, Stated)>,
}

/// Reads a text that begins in line `first` of a file.
pub fn read(
    sources: &mut Sources,
    file: &str,
    first: usize,
    text: &str,
    reader: Reader,
) -> Result<(), String> {
    let mut lines = first_lines(text, first);
    describe::as_kafka_prints(&mut lines);
    sources.releases.extend(logged_release(file, &lines));

    let mut section = Section { reader, ..Section::new(Scope::All) };
    for (number, line) in classified(text, first, lines) {
        let place = format!("{file}: line {number}");
        let pairs = match &line {
            Line::OfTool(line) => section.read_tool_line(sources, file, line.trim(), &place)?,
            Line::Setting(Ok(property)) => {
                if let Some(line) = property.swallowed {
                    let line = first + line - 1;
                    sources
                        .warn(format!("{place}: a backslash joins line {line} to it; remove that"));
                }
                vec![pair(property, section.reader)]
            }
            Line::Setting(Err(_)) if section.reader == Reader::Java => {
                return Err(format!("{place}: {}", Malformed::MESSAGE));
            }
            Line::Setting(Err(_)) => {
                sources.warn(format!("{place} is not read; {}", Malformed::MESSAGE));
                continue;
            }
        };

        for (name, value) in pairs {
            if value != "null" {
                section.pairs.push((name.into(), Stated::new(value, &place)));
            }
        }
    }
    section.finish(sources, file)
}

/// Returns the tools' lines among `lines`, and the properties in the rest of the text.
fn classified(text: &str, first: usize, lines: Vec<(usize, String)>) -> BTreeMap<usize, Line> {
    let of_tools = lines.into_iter().filter(|(_, line)| is_of_tool(line.trim()));
    let mut lines: BTreeMap<_, _> =
        of_tools.map(|(number, line)| (number, Line::OfTool(line))).collect();

    let mut rest = String::new();
    for (number, line) in (first..).zip(text.lines()) {
        rest.extend([if lines.contains_key(&number) { "" } else { line }, "\n"]);
    }
    for property in properties::parse(&rest) {
        let (Ok(Property { line, .. }) | Err(Malformed { line })) = property;
        lines.insert(first + line - 1, Line::Setting(property));
    }
    lines
}

fn is_of_tool(line: &str) -> bool {
    let is_partition = line.contains("Partition:") && line.contains("Replicas:");
    describe::is_heading(line)
        || describe::is_error(line)
        || is_partition
        || feature(line).is_some()
}

/// Returns the name and the level in a line of `kafka-features describe`.
fn feature(line: &str) -> Option<(&str, &str)> {
    word_after(line, "Feature:").zip(word_after(line, "FinalizedVersionLevel:"))
}

fn word_after<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    describe::field(line, label)?.first().copied()
}

/// Reads names and values as if they were the lines of a properties file.
pub fn add(sources: &mut Sources, file: &str, pairs: Vec<(String, Stated)>) -> Result<(), String> {
    Section { pairs, ..Section::new(Scope::All) }.finish(sources, file)
}

/// Reads the settings of the broker or controller in a container.
pub fn add_node(
    sources: &mut Sources,
    name: &str,
    file: &str,
    pairs: Vec<(String, Stated)>,
) -> Result<(), String> {
    Section { pairs, container: Some(quoting::name(name)), ..Section::new(Scope::All) }
        .finish(sources, file)
}

/// Returns the names and values of a properties file that begins in line `first`.
pub fn pairs(file: &str, first: usize, text: &str) -> Result<Vec<(String, Stated)>, String> {
    let place = |line| format!("{file}: line {}", first + line - 1);
    let mut pairs = Vec::new();
    for property in properties::parse(text) {
        let property =
            property.map_err(|wrong| format!("{}: {}", place(wrong.line), Malformed::MESSAGE))?;
        let (name, value) = pair(&property, Reader::Java);
        pairs.push((name.to_owned(), Stated::new(value, &place(property.line))));
    }
    Ok(pairs)
}

/// Returns the release that a broker has logged at its last start. A client logs its own release
/// in the same words.
fn logged_release(file: &str, lines: &[(usize, String)]) -> Option<Stated> {
    let is_of_broker = lines.iter().any(|(_, line)| line.contains("KafkaConfig values"));
    if !is_of_broker {
        return None;
    }

    lines.iter().rev().find_map(|(number, line)| {
        let (_, rest) = line.split_once("Kafka version")?;
        let version = rest.trim_start().strip_prefix(':')?.split_whitespace().next()?;
        Some(Stated::new(&release(version), &format!("{file}: line {number}")))
    })
}

/// Returns the release of Kafka in a version such as `3.8.0`, or Confluent's `7.8.0-ccs`.
fn release(version: &str) -> String {
    let of_confluent = version.strip_suffix("-ccs").or(version.strip_suffix("-ce"));
    let plain = || version.split('-').next().unwrap_or(version).to_owned();
    of_confluent.and_then(release::of_confluent).unwrap_or_else(plain)
}

/// Whether `process.roles` has only this role. A broker logs the list in brackets.
fn has_only(role: &str, roles: Option<&Stated>) -> bool {
    let roles = roles.and_then(Stated::exposed);
    roles.is_some_and(|roles| roles.trim_matches(['[', ']', ' ']) == role)
}

pub fn is_controller(roles: Option<&Stated>) -> bool {
    has_only("controller", roles)
}

impl Section {
    fn new(scope: Scope) -> Self {
        let reader = Reader::Unknown;
        Self { scope, id: None, container: None, is_default: false, reader, pairs: Vec::new() }
    }

    /// Begins the section that a heading such as `Dynamic configs for broker 1 are:` introduces.
    fn under_heading(line: &str) -> Self {
        let name_after = |label| Some(quoting::name(word_after(line, label)?.trim_matches('\'')));
        let scope = name_after(" for topic ").map_or(Scope::All, Scope::Topic);
        Self {
            id: name_after(" for broker "),
            is_default: line.starts_with("Default"),
            ..Self::new(scope)
        }
    }

    /// Returns the settings in a tool's line. A line that begins a new section finishes this one.
    fn read_tool_line<'a>(
        &mut self,
        sources: &mut Sources,
        file: &str,
        line: &'a str,
        place: &str,
    ) -> Result<Vec<(&'a str, &'a str)>, String> {
        if line.starts_with("Topic:") {
            let next = Self::new(describe::topic(sources, line, place)?);
            replace(self, next).finish(sources, file)?;

            let factor = word_after(line, "ReplicationFactor:");
            let factor = factor.map(|count| (Key::Replicas.name(), count));
            Ok(list(line, "Configs:").chain(factor).collect())
        } else if let Some(name_and_level) = feature(line) {
            replace(self, Self::new(Scope::All)).finish(sources, file)?;
            Ok(vec![name_and_level])
        } else if describe::is_heading(line) {
            replace(self, Self::under_heading(line)).finish(sources, file)?;
            Ok(list(line, " are").collect())
        } else if describe::is_error(line) {
            let warning = "the tool failed, so its output may be cut; run it again";
            sources.warn(format!("{place}: {warning}"));
            Ok(Vec::new())
        } else {
            Err(format!("{place}: a partition's line must begin with `Topic:`; restore it"))
        }
    }

    /// Adds the section's settings to the sources, with what they show about the cluster.
    fn finish(self, sources: &mut Sources, file: &str) -> Result<(), String> {
        let names: Vec<String> = self.pairs.iter().map(|(name, _)| letters(name)).collect();
        // Looks up settings by their names in lower case and without punctuation.
        let values_of = |wanted: &'static [&str]| {
            let pairs = names.iter().zip(&self.pairs);
            pairs.filter(|(name, _)| wanted.contains(&name.as_str())).map(|(_, (_, stated))| stated)
        };
        let roles = values_of(&["processroles"]).next_back();
        let rack = values_of(&["brokerrack"]).next_back();

        let mut id = self.id.as_deref();
        for stated in values_of(&["nodeid", "brokerid"]) {
            // -1 is Kafka's default, and means that no id is set.
            let Some(stated_id) = stated.exposed().filter(|id| *id != "-1") else {
                continue;
            };
            // With two ids, it would be unclear which broker has the rack.
            if rack.is_some() && id.is_some_and(|earlier| earlier != stated_id) {
                let place = &stated.place;
                return Err(format!("{place}: a second broker id; name one file for each broker"));
            }
            id = Some(stated_id);
        }

        let scope = self.scope_of_node(id, roles, file).unwrap_or_else(|| self.scope.clone());
        if scope != Scope::All {
            sources.declare(&scope);
        }

        let is_node = self.container.is_some()
            || values_of(&["nodeid", "brokerid", "logdirs", "processroles"]).next().is_some();
        // A broker's replication factor is 1 unless it sets another.
        if is_node {
            sources.add_broker_default(file);
        }
        // A controller holds no replicas, so its rack does not matter.
        if is_controller(roles) {
            sources.add_controller_defaults(&scope, file);
        } else if let Some(rack) = rack {
            sources.add_rack(id, rack.clone())?;
        }
        // Note a broker that is no controller, because a controller overrides some of its defaults.
        if has_only("broker", roles)
            && let Some(roles) = roles
        {
            sources.add_mere_broker(&scope, &roles.place);
        }

        if let Some(voters) = values_of(&["controllerquorumvoters"]).next_back() {
            sources.add_voters(voters);
        }

        let mut zookeeper_hosts = values_of(&["zookeeperconnect"]);
        if let Some(hosts) = zookeeper_hosts.find(|hosts| hosts.exposed() != Some("")) {
            sources.add_zookeeper(&hosts.place);
        }
        // With ZooKeeper, a broker logs an empty list of roles.
        if roles.is_some() && !has_only("", roles) {
            sources.has_kraft = true;
        }

        for (name, stated) in &self.pairs {
            self.add_pair(sources, &scope, file, is_node, (name, stated.clone()));
        }
        Ok(())
    }

    /// Returns the scope of the one broker or controller that has these settings, if there is one.
    fn scope_of_node(&self, id: Option<&str>, roles: Option<&Stated>, file: &str) -> Option<Scope> {
        let kind = if is_controller(roles) { "controller" } else { "broker" };
        let by_id = id.map(|id| format!("{kind} {}", quoting::name(id)));
        let by_file = has_only(kind, roles).then(|| format!("the {kind} in {file}"));
        let name = self.container.clone().or(by_id).or(by_file)?;
        Some(if is_controller(roles) { Scope::Controller(name) } else { Scope::Broker(name) })
    }

    /// Adds one setting. `is_node` says whether the section configures a broker or a controller.
    ///
    /// `add_exact` accepts only the spelling that Kafka accepts, and warns of others. `add_named`
    /// accepts any name of a setting, and also its environment variable.
    fn add_pair(
        &self,
        sources: &mut Sources,
        scope: &Scope,
        file: &str,
        is_node: bool,
        (name, stated): (&str, Stated),
    ) {
        // A name without dots may be meant as a Terraform variable, which is checked later.
        if !name.contains('.') && self.container.is_none() {
            sources.plain_names.insert(name.to_owned(), stated.place.clone());
        }

        let is_upper_case = name == name.to_uppercase();
        let is_environment_variable =
            is_upper_case && !name.contains('.') && self.reader == Reader::Unknown;
        match Key::of(name).map(|(key, _)| key) {
            // Treat each `acks` property of each file as belonging to a separate producer.
            Some(Key::Acks) => {
                sources.add_named(&Scope::Producer(format!("{name} in {file}")), name, stated);
            }
            // A node's own file cannot turn the ELR on, and `add_exact` notes the attempt for a
            // warning.
            Some(Key::Elr) if is_node => sources.add_exact(scope, name, stated),
            // Under a heading of `kafka-configs`, a value outranks those of the files.
            Some(key) if self.is_default => sources.add(scope, key, Rank::ClusterDefault, stated),
            Some(key) if self.id.is_some() => sources.add(scope, key, Rank::Dynamic, stated),
            Some(_) if (is_node || is_upper_case) && !is_environment_variable => {
                sources.add_exact(scope, name, stated);
            }
            Some(_) => sources.add_named(scope, name, stated),
            None if internal::setting(name).is_some() || versions::setting(name).is_some() => {
                sources.add_named(scope, name, stated);
            }
            None => {
                // An unknown name may still mention a setting, which `unread` warns of. One with a
                // typo gets its own warning from `add_named`.
                if Key::nearly(name).is_none() {
                    unread::pair(sources, name, &stated);
                }
                sources.add_named(scope, name, stated);
            }
        }
    }
}

/// Returns the numbered lines by which a text shows what it is: those that are not blank, no
/// comment, and continue no other.
pub fn first_lines(text: &str, first: usize) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut is_continued = false;
    for (number, line) in (first..).zip(text.lines()) {
        if !is_continued && (line.trim().is_empty() || is_comment(line)) {
            continue;
        }
        if !replace(&mut is_continued, properties::continues(line)) {
            lines.push((number, line.trim_end().to_owned()));
        }
    }
    lines
}

/// Returns the settings after a label, as in `Configs: a=1,b=2`.
fn list<'a>(line: &'a str, label: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let (_, rest) = line.split_once(label).unwrap_or_default();
    rest.split(|c: char| c == ',' || c.is_whitespace()).filter_map(|item| item.split_once('='))
}

/// Returns a property's name and value, without what other formats than Java's put around them.
fn pair(property: &Property, reader: Reader) -> (&str, &str) {
    if reader == Reader::Java {
        return (&property.name, property.value.expose().trim());
    }

    let is_separator = |c: char| c == '=' || c == ':' || c.is_whitespace();
    let mut name = property.name.as_str();
    let mut value = property.value.expose();

    // The line may be an item of a YAML list, or a shell's `export`.
    while matches!(name, "-" | "export") {
        (name, value) = value.split_once(is_separator).unwrap_or((value, ""));
    }

    // `kafka-configs` lists the overridden values after `sensitive=`. Java has no comments after a
    // value, and a rack is the one setting here that Kafka accepts with one.
    let ends = if name == "broker.rack" { &["sensitive="][..] } else { &["sensitive=", "#"] };
    for end in ends {
        if let Some((before, _)) = value.split_once(end) {
            value = before;
        }
    }
    (name, value.trim_matches(is_separator).trim_matches(['"', '\'']))
}
