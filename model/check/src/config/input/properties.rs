//! Reads properties files, environment files, and the lists of settings that Kafka's tools print.

use super::describe;
use crate::config::settings::{Key, letters};
use crate::config::sources::{Rank, Scope, Sources, Stated};

/// The settings under one heading, or those of a file that has none.
struct Section {
    scope: Scope,
    /// The broker's id, if the heading names it.
    id: Option<String>,
    is_default: bool,
    pairs: Vec<(String, Stated)>,
}

/// Reads a text that begins in line `first` of a file.
pub fn read(sources: &mut Sources, file: &str, first: usize, text: &str) -> Result<(), String> {
    let mut section = Section::new(Scope::All);
    for (number, line) in logical_lines(text, first) {
        let (line, place) = (line.trim(), format!("{file}: line {number}"));
        let mut begin = |next, sources: &mut Sources| {
            std::mem::replace(&mut section, next).finish(sources, file)
        };
        let word = |label| describe::field(line, label)?.first().copied();
        let pairs = if line.starts_with("Topic:") {
            begin(Section::new(describe::topic(sources, line, &place)?), sources)?;
            let factor = word("ReplicationFactor:").map(|it| (Key::Replicas.name(), it));
            list(line, "Configs:").chain(factor).collect()
        } else if let Some(feature) = word("Feature:").zip(word("FinalizedVersionLevel:")) {
            begin(Section::new(Scope::All), sources)?;
            vec![feature]
        } else if describe::is_heading(line) {
            let name = |label| word(label).map(|it| it.trim_matches('\'').to_owned());
            let next = Section::new(name(" for topic ").map_or(Scope::All, Scope::Topic));
            let (id, is_default) = (name(" for broker "), line.starts_with("Default"));
            begin(Section { id, is_default, ..next }, sources)?;
            list(line, " are").collect()
        } else if line.contains("Partition:") && line.contains("Replicas:") {
            return Err(format!(
                "{place}: a partition's line must begin with `Topic:`; restore it"
            ));
        } else {
            vec![pair(line)]
        };
        let set = pairs.into_iter().filter(|it| it.1 != "null");
        section.pairs.extend(set.map(|(name, value)| (name.into(), Stated::new(value, &place))));
    }
    section.finish(sources, file)
}

/// Reads names and values as if they were the lines of a properties file.
pub fn add(sources: &mut Sources, file: &str, pairs: Vec<(String, Stated)>) -> Result<(), String> {
    Section { pairs, ..Section::new(Scope::All) }.finish(sources, file)
}

impl Section {
    fn new(scope: Scope) -> Self {
        Self { scope, id: None, is_default: false, pairs: Vec::new() }
    }

    fn finish(self, sources: &mut Sources, file: &str) -> Result<(), String> {
        let names: Vec<String> = self.pairs.iter().map(|it| letters(&it.0)).collect();
        let all = |wanted: &'static [&str]| {
            names.iter().zip(&self.pairs).filter(|it| wanted.contains(&&**it.0)).map(|it| &it.1.1)
        };
        let mut id = self.id.as_deref();
        for stated in all(&["nodeid", "brokerid"]) {
            let Some(own) = stated.value.as_deref().ok().filter(|it| *it != "-1") else { continue };
            let is_second = id.replace(own).is_some_and(|other| other != own);
            if is_second && all(&["brokerrack"]).next().is_some() {
                let place = &stated.place;
                return Err(format!("{place}: a second broker id; name one file for each broker"));
            }
        }
        let is_controller =
            all(&["processroles"]).any(|it| it.value.as_deref() == Ok("controller"));
        let scope = match id {
            Some(id) if is_controller => Scope::Process(format!("controller {id}")),
            Some(id) => Scope::Broker(format!("broker {id}")),
            None => self.scope.clone(),
        };
        if scope != Scope::All {
            sources.declare(&scope);
        }
        let is_of_broker = all(&["nodeid", "brokerid", "logdirs"]).next().is_some();
        if is_of_broker {
            sources.add_broker_default(file);
        }
        if let Some(stated) = all(&["zookeeperconnect"]).next() {
            sources.add_zookeeper(&stated.place);
        }
        for stated in all(&["metadataversion"]) {
            sources.add_metadata_version(stated);
        }
        if let Some(rack) = all(&["brokerrack"]).next_back().filter(|_| !is_controller) {
            sources.add_rack(id, rack.clone())?;
        }
        for (name, stated) in self.pairs {
            if !name.contains('.') {
                sources.plain_names.insert(name.clone(), stated.place.clone());
            }
            let is_variable = name == name.to_uppercase();
            match Key::of(&name).map(|it| it.0) {
                // Treat each `acks` property of each file as belonging to a separate producer.
                Some(Key::Acks) => {
                    sources.add_named(&Scope::Process(format!("{name} in {file}")), &name, stated);
                }
                Some(key) if self.is_default => {
                    sources.add(&scope, key, Rank::ClusterDefault, stated);
                }
                Some(key) if self.id.is_some() => sources.add(&scope, key, Rank::Dynamic, stated),
                Some(_) if is_of_broker && !is_variable => sources.add_exact(&scope, &name, stated),
                _ => sources.add_named(&scope, &name, stated),
            }
        }
        Ok(())
    }
}

/// Returns the numbered lines that are neither blank nor comments. A trailing backslash joins a
/// line with the next.
pub fn logical_lines(text: &str, first: usize) -> Vec<(usize, String)> {
    let (mut lines, mut continues) = (Vec::<(usize, String)>::new(), false);
    for (number, line) in (first..).zip(text.lines().map(str::trim_end)) {
        let content = line.trim_end_matches('\\');
        match lines.last_mut() {
            Some(last) if continues => last.1 += content.trim_start(),
            _ if line.is_empty() || line.trim_start().starts_with(['#', '!']) => continue,
            _ => lines.push((number, content.to_owned())),
        }
        continues = (line.len() - content.len()) % 2 == 1;
    }
    lines
}

/// Returns the settings after a label, as in `Configs: a=1,b=2`.
fn list<'a>(line: &'a str, label: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let rest = line.split_once(label).map_or("", |it| it.1);
    rest.split(|c: char| c == ',' || c.is_whitespace()).filter_map(|item| item.split_once('='))
}

fn pair(line: &str) -> (&str, &str) {
    let is_separator = |c: char| c == '=' || c == ':' || c.is_whitespace();
    let line = line.trim_start_matches("- ").trim_start_matches("export ");
    let (name, rest) = line.split_once(is_separator).unwrap_or((line, ""));
    // The value ends at a comment or at `sensitive=`, after which `kafka-configs` lists the values
    // that this one overrides.
    let value = ["sensitive=", "#"].iter().fold(rest, |it, end| it.split(end).next().unwrap_or(it));
    (name, value.trim_matches(is_separator).trim_matches(['"', '\'']))
}
