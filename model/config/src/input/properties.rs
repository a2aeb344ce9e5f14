//! Reads properties files, environment files, and the lists of settings that Kafka's tools print.
//!
//! A text is split into *sections* at the headings that the tools print. A section is added as a
//! whole, because its `node.id` or `process.roles` decides to which broker, controller or topic its
//! settings apply.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::path::Path;

use klog_settings::properties::{self, Malformed, Property, is_comment};
use klog_settings::quoting;

use super::container::Named;
use super::images::{self, BITNAMI, OFFSETS_REPLICAS};
use super::{describe, startup, unread};
use crate::domains::Domain;
use crate::evidence::{COMMAND_LINE, Fact, Keeping, Spot, Target};
use crate::release::ENABLE_ELR;
use crate::settings::{Key, letters};
use crate::sources::{BY_REASSIGNMENT, BY_TOOL, Rank, Scope, Sources, Stated, completed};
use crate::{internal, versions};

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
    /// Whether a tool or a broker has printed the settings, so that an edit here changes nothing.
    is_printed: bool,
    /// Whether what is left out has its default.
    is_whole: bool,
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
                let why = format!("{place}: this line is not read; {}", Malformed::MESSAGE);
                sources.doubt(Fact::Further, why);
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

pub fn is_of_tool(line: &str) -> bool {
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

/// Reads the settings of the broker or controller in a container, which include its defaults.
pub fn add_node(
    sources: &mut Sources,
    name: &str,
    file: &str,
    settings: Named,
) -> Result<(), String> {
    let pairs = settings.into_iter().collect();
    let container = Some(name.to_owned());
    Section { pairs, container, is_whole: false, ..Section::new(Scope::All) }.finish(sources, file)
}

/// Reads the settings that a broker has logged.
pub fn add_logged(
    sources: &mut Sources,
    file: &str,
    pairs: Vec<(String, Stated)>,
    is_whole: bool,
) -> Result<(), String> {
    Section { is_whole, pairs, ..Section::printed(Scope::All) }.finish(sources, file)
}

/// Returns the names and values of a properties file that begins in line `first`.
pub fn pairs(file: &str, first: usize, text: &str) -> Result<Vec<(String, Stated)>, String> {
    let place = |line| format!("{file}: line {}", first + line - 1);
    let mut pairs = Vec::new();
    for property in properties::parse(text) {
        let property =
            property.map_err(|wrong| format!("{}: {}", place(wrong.line), Malformed::MESSAGE))?;
        let (name, value) = pair(&property, Reader::Java);
        let stated = Stated::new(value, &place(property.line)).written(name, "", "");
        pairs.push((name.to_owned(), stated));
    }
    Ok(pairs)
}

/// Whether `process.roles` has this role. Without a list, a node is a broker of ZooKeeper's.
pub fn has_role(role: &str, roles: Option<&Stated>) -> bool {
    let roles = roles.and_then(Stated::exposed).filter(|list| list.contains(char::is_alphabetic));
    roles.unwrap_or("broker").to_lowercase().contains(role)
}

/// Whether most systems clear this folder, at the latest when they restart.
pub fn is_temporary(folder: &str) -> bool {
    ["/tmp", "/dev/shm", "/run"]
        .iter()
        .any(|temporary| Path::new(folder.trim()).starts_with(temporary))
}

impl Section {
    fn new(scope: Scope) -> Self {
        Self {
            scope,
            id: None,
            container: None,
            is_default: false,
            is_printed: false,
            is_whole: true,
            reader: Reader::Unknown,
            pairs: Vec::new(),
        }
    }

    fn printed(scope: Scope) -> Self {
        Self { is_printed: true, is_whole: false, ..Self::new(scope) }
    }

    /// Begins the section that a heading such as `Dynamic configs for broker 1 are:` introduces.
    fn under_heading(line: &str) -> Self {
        let name_after = |label| Some(quoting::name(word_after(line, label)?.trim_matches('\'')));
        let scope = name_after(" for topic ").map_or(Scope::All, Scope::Topic);
        Self {
            id: name_after(" for broker "),
            is_default: line.starts_with("Default"),
            is_whole: line.starts_with("All configs for broker"),
            ..Self::printed(scope)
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
            let next = Self::printed(describe::topic(sources, line, place)?);
            replace(self, next).finish(sources, file)?;

            let factor = word_after(line, "ReplicationFactor:");
            let factor = factor.map(|count| (Key::Replicas.name(), count));
            Ok(list(line, "Configs:").chain(factor).collect())
        } else if let Some(name_and_level) = feature(line) {
            replace(self, Self::new(Scope::All)).finish(sources, file)?;
            if name_and_level == (Key::Elr.name(), "0") {
                sources.imply_no_elr(place, ENABLE_ELR);
            }
            Ok(vec![name_and_level])
        } else if describe::is_heading(line) {
            replace(self, Self::under_heading(line)).finish(sources, file)?;
            Ok(list(line, " are").collect())
        } else if describe::is_error(line) {
            let why = "the tool failed, so its output may be cut; run it again";
            sources.doubt(Fact::Further, format!("{place}: {why}"));
            Ok(Vec::new())
        } else {
            Err(format!("{place}: a partition's line must begin with `Topic:`; restore it"))
        }
    }

    /// Returns the values of the settings with these names, in lower case and without punctuation.
    fn values_of(&self, wanted: &[&str]) -> impl DoubleEndedIterator<Item = &Stated> {
        let pairs = self.pairs.iter().filter(|(name, _)| wanted.contains(&letters(name).as_str()));
        pairs.map(|(_, stated)| stated)
    }

    /// Adds the section's settings to the sources, with what they show about the cluster.
    fn finish(mut self, sources: &mut Sources, file: &str) -> Result<(), String> {
        // The line of a partition has no settings, and there may be very many.
        if self.pairs.is_empty() && matches!(self.scope, Scope::Topic(_)) {
            sources.declare(&self.scope);
            return Ok(());
        }

        // Of two lines with one name, the later counts.
        let mut names = BTreeSet::new();
        self.pairs.reverse();
        self.pairs.retain(|(name, _)| {
            letters(name) == "nodeid" || letters(name) == "brokerid" || names.insert(name.clone())
        });
        self.pairs.reverse();

        if self.container.is_some() || self.reader == Reader::Java {
            self.drop_misspelled(sources);
        }
        let (scope, is_node) = self.add_identity(sources, file)?;
        if self.container.is_none() && file != COMMAND_LINE {
            self.note_temporary_folder(sources, file, &scope);
            if is_node && !self.is_printed {
                startup::check_node(sources, &self.pairs.iter().cloned().collect());
            }
            if is_node {
                self.note_hosts(sources, &scope);
            }
        }

        let of_brokers =
            ["defaultreplicationfactor", "offsetstopicreplicationfactor", "zookeeperconnect"];
        let is_of_broker = is_node || self.values_of(&of_brokers).next().is_some();
        let prefix = self.prefix_of_variables();
        let mut pairs = take(&mut self.pairs);
        if is_of_broker && self.is_whole && file != COMMAND_LINE {
            pairs = completed(pairs, |name| {
                let written =
                    prefix.map_or(name.to_owned(), |prefix| images::variable(prefix, name));
                let spot = self.spot(&written, &scope, file);
                if prefix == BITNAMI.prefix && name == OFFSETS_REPLICAS {
                    return Stated::new("1", &format!("{file}, the default of Bitnami's image"))
                        .at(spot);
                }
                Stated::default_of(name, file).at(spot)
            });
        }

        for (name, mut stated) in pairs {
            stated.spot.get_or_insert_with(|| self.spot(&name, &scope, &stated.place));
            self.add_pair(sources, &scope, file, is_node, (&name, stated));
        }
        Ok(())
    }

    /// Leaves out the settings of a node that differ from Kafka's in case or punctuation, and that
    /// would otherwise be recognized. `add_exact` deals with those that have a `Key`.
    fn drop_misspelled(&mut self, sources: &mut Sources) {
        if self.values_of(&["nodeid", "brokerid", "processroles"]).next().is_none() {
            return;
        }
        self.pairs.retain(|(name, stated)| {
            let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_lowercase());
            let is_plain = name.split('.').all(|word| !word.is_empty() && is_word(word));
            let is_kept = is_plain || Key::of(name).is_some() || !images::is_deciding(name);
            if !is_kept {
                let rule = "the names of Kafka's settings have only lower-case words and dots";
                sources.warn(format!("{} is ignored; {rule}", stated.place));
            }
            is_kept
        });
    }

    /// Returns the prefix of an environment file's variables, if this is one.
    fn prefix_of_variables(&self) -> Option<&'static str> {
        let is_used = |prefix: &&str| self.pairs.iter().any(|(name, _)| name.starts_with(*prefix));
        ["KAFKA_CFG_", "KAFKA_"]
            .into_iter()
            .find(is_used)
            .filter(|_| self.reader == Reader::Unknown)
    }

    /// Says where the setting with this name and place is changed.
    fn spot(&self, name: &str, scope: &Scope, place: &str) -> Spot {
        let (how, owner) = match scope {
            _ if !self.is_printed => return Spot::new(name, "", Target::new("", place)),
            Scope::Topic(_) if name == Key::Replicas.name() => (BY_REASSIGNMENT, scope.to_string()),
            Scope::Topic(_) => (BY_TOOL, scope.to_string()),
            _ if self.is_default => (BY_TOOL, "all brokers".to_owned()),
            _ => ("in the settings of", scope.to_string()),
        };
        Spot::new(name, how, Target::new(&owner, ""))
    }

    /// Doubts the storage of a node whose data is in a folder that may be cleared. Only the files
    /// of a container show what is mounted there.
    fn note_temporary_folder(&self, sources: &mut Sources, file: &str, scope: &Scope) {
        let logs =
            self.values_of(&["logdirs"]).next_back().or(self.values_of(&["logdir"]).next_back());
        let others = self.values_of(&["metadatalogdir", "datadir", "datalogdir"]);
        let is_cleared =
            |list: &&Stated| list.exposed().is_some_and(|list| list.split(',').any(is_temporary));

        let is_node = matches!(scope, Scope::Broker(_) | Scope::Controller(_));
        let has_default =
            is_node && logs.is_none() && !self.is_printed && self.prefix_of_variables().is_none();
        let why = match logs.into_iter().chain(others).find(is_cleared) {
            Some(Stated { place, .. }) => {
                format!("{place}: most systems clear this folder; keep the data in another folder")
            }
            None if has_default => {
                format!(
                    "{file}: by default the logs are in /tmp, which may be cleared; set log.dirs"
                )
            }
            None => return,
        };
        sources.understood += 1;
        sources.keep_by(Keeping::MoveFolders);
        sources.doubt(Fact::Storage, why);
    }

    /// Notes the hosts that a node's settings name for itself and for the controllers.
    fn note_hosts(&self, sources: &mut Sources, scope: &Scope) {
        let value = |name| self.values_of(&[name]).next_back().and_then(startup::literal);
        let host_of = |list| {
            let hosts = startup::hosts(list).filter(|host| !["", "0.0.0.0", "[::]"].contains(host));
            let hosts: BTreeSet<_> = hosts
                .map(|host| if startup::is_loopback(host) { "localhost" } else { host })
                .collect();
            // A node with several names may share only that of a proxy with the others.
            hosts.first().filter(|_| hosts.len() == 1).map(|host| Domain::Host((*host).to_owned()))
        };

        if let Scope::Broker(name) = scope {
            let nodes = sources.place(name);
            let is_new = replace(&mut nodes.brokers, 1) == 0;
            let listeners = value("advertisedlisteners").or(value("listeners"));
            let host = listeners.and_then(|(list, _)| host_of(list));
            nodes.domains.extend(host.clone());

            // A printed setting may be that of a container, which has folders of its own.
            let is_of_host = is_new && self.container.is_none() && !self.is_printed;
            if let (Some(host), Some((folders, place)), true) = (host, value("logdirs"), is_of_host)
            {
                for folder in folders.split(',').map(str::trim).filter(|it| it.starts_with('/')) {
                    startup::take(sources, "folder", format!("{host:?} {folder}"), 1, place);
                }
            }
        }

        // The servers of a dynamic quorum may be only some of its voters, unless they are local.
        let voters = value("controllerquorumvoters").into_iter();
        let voters = voters.flat_map(|(list, _)| startup::voters(list)).map(|(_, address)| address);
        let servers = value("controllerquorumbootstrapservers").into_iter();
        let servers = servers.flat_map(|(list, _)| list.split(',')).map(str::trim);
        for address in voters.chain(servers.filter(|address| address.starts_with("localhost:"))) {
            let nodes = sources.place(address);
            nodes.controllers = 1;
            nodes.domains.extend(host_of(address));
        }
    }

    /// Adds what the section says of its node. Returns the scope of its settings, and whether they
    /// are those of a broker or a controller.
    fn add_identity(&self, sources: &mut Sources, file: &str) -> Result<(Scope, bool), String> {
        let roles = self.values_of(&["processroles"]).next_back();
        let rack = self.values_of(&["brokerrack"]).next_back();

        let mut id = self.id.as_deref();
        for stated in self.values_of(&["nodeid", "brokerid"]) {
            // -1 is Kafka's default, and means that no id is set.
            let Some(stated_id) = stated.exposed().filter(|id| *id != "-1") else {
                continue;
            };
            // The settings of a second broker would replace those of the first.
            if id.is_some_and(|earlier| earlier != stated_id)
                && self.container.is_none()
                && !self.is_printed
            {
                let place = &stated.place;
                return Err(format!("{place}: a second broker id; name one file for each broker"));
            }
            id = Some(stated_id);
        }

        let scope = self.scope_of_node(id, roles, file).unwrap_or_else(|| self.scope.clone());
        if scope != Scope::All {
            sources.declare(&scope);
        }

        // A controller holds no replicas, so its rack does not matter.
        if let Some(rack) = rack.filter(|_| has_role("broker", roles)) {
            sources.add_rack(id, rack.clone())?;
        }
        // With ZooKeeper, a broker logs an empty list of roles.
        let listed_roles = roles
            .filter(|list| list.exposed().is_some_and(|list| list.contains(char::is_alphabetic)));
        if let Some(Stated { place, .. }) = listed_roles {
            sources.has_kraft = true;
            if !has_role("controller", roles) {
                sources.add_mere_broker(&scope, place);
            }
        }
        if let Some(voters) = self.values_of(&["controllerquorumvoters"]).next_back() {
            sources.add_voters(voters);
        }
        let mut zookeeper_hosts = self.values_of(&["zookeeperconnect"]);
        if let Some(hosts) = zookeeper_hosts.find(|hosts| hosts.exposed() != Some("")) {
            sources.add_zookeeper(&hosts.place);
        }

        let of_nodes = ["nodeid", "brokerid", "logdirs", "processroles"];
        Ok((scope, self.container.is_some() || self.values_of(&of_nodes).next().is_some()))
    }

    /// Returns the scope of the one broker or controller that has these settings, if there is one.
    fn scope_of_node(&self, id: Option<&str>, roles: Option<&Stated>, file: &str) -> Option<Scope> {
        let is_broker = has_role("broker", roles);
        let kind = if is_broker { "broker" } else { "controller" };
        let by_id = id.map(|id| format!("{kind} {}", quoting::name(id)));
        let by_file = roles.map(|_| format!("the {kind} in {file}"));
        let name = self.container.clone().or(by_id).or(by_file)?;
        Some(if is_broker { Scope::Broker(name) } else { Scope::Controller(name) })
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
                // A broker ignores a name that it does not know. Another program may make a
                // setting of it. A name with a typo gets a warning from `add_named`.
                if Key::nearly(name).is_none() && !is_node && !self.is_printed {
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
