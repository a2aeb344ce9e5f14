//! Reads settings from a file, the environment and the command line.

use std::collections::BTreeMap;

use klog_settings::properties::{self, Malformed, Property};
use klog_settings::{Secret, quoting};

use super::table::{SETTINGS, TopicSetting, Treatment, row, swallowed_by};
use super::values::{client_auth, complaint, nearest, unknown};
use super::{Conflict, Draft, Settings, SettingsError};
use crate::security::secrets::{check_alone, is_secret, unknown_name};

/// The length to which a value is cut in [`Wording::given`].
const MAX_SHOWN_CHARS: usize = 8000;

/// An unparsed setting, with its source for error messages.
#[derive(Clone)]
pub struct Entry {
    /// A file and a line, an environment variable's name, or a flag such as `--override`.
    pub place: String,
    pub name: String,
    pub value: Secret,
    /// A line of another setting that has become part of the value.
    swallowed: Option<usize>,
}

/// The settings from all sources. If a name appears twice, the later value wins.
#[derive(Default)]
pub struct Sources {
    file: Option<String>,
    entries: Vec<Entry>,
    notes: Vec<String>,
    /// The errors of the lines and arguments that make no entry.
    errors: Vec<String>,
}

/// The settings as the operator wrote them. Equality of [`Settings`] ignores this.
#[derive(Clone, Debug, Default, Eq)]
pub struct Wording {
    /// The configured names and values. A value that may be a secret is `None`.
    pub given: BTreeMap<String, Option<String>>,
    /// The notes to log once at startup.
    pub notes: Vec<String>,
}

impl PartialEq for Wording {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Entry {
    pub fn new(place: &str, name: &str, value: &str) -> Self {
        let value = value.trim().into();
        Self { place: place.to_owned(), name: name.to_owned(), value, swallowed: None }
    }

    /// Parses the `NAME=VALUE` that follows a flag.
    pub fn of_argument(flag: &str, argument: &Secret) -> Result<Self, String> {
        if let Some((name, value)) = argument.expose().split_once('=') {
            return Ok(Self::new(flag, name.trim(), value));
        }

        // Without its `=`, the argument may be a password alone.
        let name = quoting::setting(argument.expose());
        Err(match name.trim_end_matches(quoting::HIDDEN) {
            name if is_listed(name) => format!("{flag} {name}: write NAME=VALUE"),
            _ => format!("{flag}: write NAME=VALUE"),
        })
    }

    /// Returns the name as a message may quote it, unless it may be the rest of a password.
    fn quoted_name(&self) -> Option<String> {
        let Self { place, name, value, .. } = self;
        let setting = of_listener(name).map_or(name.as_str(), |(_, setting)| setting);
        // An argument or a variable continues no earlier line, so a word there is a name.
        let is_word = name.chars().all(|c| c.is_ascii_lowercase()) && value.harmless() != Some("");
        if is_listed(setting) || (is_word && !place.contains(':')) {
            return Some(quoting::setting(name));
        }
        unknown_name(name, value)
    }

    /// Returns the value as DescribeConfigs reports it, once it has been accepted.
    fn reported_value(&self) -> Option<String> {
        let Self { name, value, .. } = self;
        let setting = of_listener(name).map_or(name.as_str(), |(_, setting)| setting);
        // Nobody knows what the settings of a plugin are for, nor has any parser seen the value.
        let text = if is_listed(setting) { Some(value.expose()) } else { value.harmless() };
        Some(text.filter(|_| !is_secret(name))?.chars().take(MAX_SHOWN_CHARS).collect())
    }
}

impl Sources {
    /// Reads the text of a properties file. `file` names it in messages.
    pub fn of_file(file: &str, text: &str) -> Self {
        let mut sources = Self { file: Some(file.to_owned()), ..Self::default() };
        let mut line_by_name = BTreeMap::new();
        for property in properties::parse(text) {
            let Property { line, name, value, swallowed } = match property {
                Ok(property) => property,
                Err(Malformed { line }) => {
                    sources.errors.push(format!("{file}:{line}: {}", Malformed::MESSAGE));
                    continue;
                }
            };

            let place = format!("{file}:{line}");
            if let Some(earlier) = line_by_name.insert(name.clone(), line) {
                let name = quoting::setting(&name);
                sources.notes.push(format!("{place}: {name} replaces the value in line {earlier}"));
            }
            sources.entries.push(Entry { place, name, value: value.trimmed(), swallowed });
        }
        sources
    }

    /// Returns the entries in their order, or the errors of the lines that make none.
    pub fn into_entries(self) -> Result<Vec<Entry>, SettingsError> {
        if self.errors.is_empty() { Ok(self.entries) } else { Err(SettingsError(self.errors)) }
    }

    /// Takes these entries as if a file named `source` had them.
    pub fn of_entries(source: &str, entries: Vec<Entry>) -> Self {
        Self { file: Some(source.to_owned()), entries, ..Self::default() }
    }

    /// Adds environment variables. As in Kafka's Docker image, `KAFKA_LOG_DIRS` is `log.dirs`, `__`
    /// is `_`, and `___` is `-`.
    pub fn add_environment(&mut self, variables: BTreeMap<String, Secret>) {
        let mut taken = Vec::new();
        let mut others = Vec::new();
        for (variable, value) in variables {
            let prefixes = ["KAFKA_CFG_", "KAFKA_"];
            let Some(rest) = prefixes.iter().find_map(|prefix| variable.strip_prefix(prefix))
            else {
                continue;
            };
            let name = rest.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");

            // Start scripts and Kubernetes also set `KAFKA_` variables. An unknown name is an error
            // only if it looks like a typo, or is about retention or client authentication.
            let is_known = row(&name).is_some() || of_listener(&name).is_some();
            let is_critical = name.contains("retention") || name.contains("client.auth");
            if is_known || suggestion(&name).is_some() || is_critical {
                taken.push(quoting::setting(&name));
                self.add(Entry::new(&quoting::setting(&variable), &name, value.expose()));
            } else {
                others.push(quoting::setting(&variable));
            }
        }

        if self.file.is_some() {
            self.note("the environment sets", &taken);
        }
        self.note("these variables name no setting:", &others);
    }

    /// Adds the `NAME=VALUE` of an `--override`.
    pub fn add_override(&mut self, argument: &Secret) {
        match Entry::of_argument("--override", argument) {
            Ok(entry) => self.add(entry),
            Err(error) => self.errors.push(error),
        }
    }

    /// Adds a variable or an argument, with a note if it replaces another of its kind.
    fn add(&mut self, entry: Entry) {
        let kind = |entry: &Entry| ["KAFKA_", "--"].map(|start| entry.place.starts_with(start));
        if let Some(earlier) = self.entries.iter().rfind(|earlier| earlier.name == entry.name)
            && earlier.value != entry.value
            && kind(earlier) == kind(&entry)
        {
            let name = quoting::setting(&entry.name);
            let Entry { place, .. } = &entry;
            self.notes.push(format!("{place}: {name} replaces the value of {}", earlier.place));
        }
        self.entries.push(entry);
    }

    /// Adds a note that lists `names`, unless there are none.
    fn note(&mut self, what: &str, names: &[String]) {
        if !names.is_empty() {
            self.notes.push(format!("{what} {}", names.join(", ")));
        }
    }

    /// Returns the entry that takes effect for `name`, which may be that of a synonym.
    fn entry(&self, name: &str) -> Option<&Entry> {
        // The first synonym that is set wins, and of its entries the last one.
        synonyms(name)
            .into_iter()
            .find_map(|name| self.entries.iter().rfind(|entry| entry.name == name))
    }

    /// Validates all entries. Returns the settings, or one error for each that is wrong or missing.
    pub fn settings(mut self) -> Result<Settings, SettingsError> {
        if self.file.is_none() && self.entry("log.dirs").is_none() {
            self.entries.push(Entry::new("--override", "log.dirs", "klog-logs"));
            self.notes.push("log.dirs is not set, so the records are kept in ./klog-logs".into());
        }

        // Apply per-listener settings last, because they start as a copy of the broker's.
        self.entries.sort_by_key(|entry| of_listener(&entry.name).is_some());
        let mut draft = Draft::default();
        let mut errors = std::mem::take(&mut self.errors);
        let mut ignored = Vec::new();
        for entry in &self.entries {
            let Entry { place, name, value, swallowed } = entry;
            let quoted = entry.quoted_name();
            let alone = match swallowed_by(value.expose()) {
                Some(other) if swallowed.is_none() && !value.has_setting() => {
                    Err(format!("its value has the setting {other}; put that on a line of its own"))
                }
                _ => check_alone(name, value, *swallowed),
            };
            if let Err(why) = alone {
                let name = quoted.map_or_default(|name| name + ": ");
                errors.push(format!("{place}: {name}{why}"));
                continue;
            }

            // Skip an entry that a later one or a preferred synonym overrides.
            if let Some(winner) = self.entry(name)
                && !std::ptr::eq(winner, entry)
            {
                if winner.name != *name && winner.value != *value {
                    let note =
                        format!("{place}: {name} has no effect, since {} is set", winner.name);
                    self.notes.push(note);
                }
                continue;
            }

            let is_known = row(name).is_some() || of_listener(name).is_some();
            let outcome = if is_known { draft.set(name, value.expose()) } else { Ok(false) };
            match (outcome, quoted) {
                (Ok(has_effect), quoted) if is_known => {
                    if !has_effect {
                        ignored.push(quoted.clone().unwrap_or_else(|| place.clone()));
                    }
                    let given = quoted.map(|name| (name, entry.reported_value()));
                    draft.settings.wording.given.extend(given);
                }
                (_, None) => errors.push(format!(
                    "{place}: this is not a setting; write NAME=VALUE, and `\\` before a line break"
                )),
                (Ok(_), Some(_)) => {
                    errors.push(format!("{place}: {}", unknown(name, suggestion(name))));
                }
                (Err(why), Some(_)) => {
                    let complaint = complaint(name, value.expose(), &why);
                    errors.push(format!("{place}: {complaint}"));
                }
            }
        }

        let source = self.file.as_deref().unwrap_or("without --config");
        for (name, example) in REQUIRED {
            // Bootstrap servers may stand in for the voters, which `Draft::finish` checks.
            let has_substitute = name.ends_with("voters") && !draft.bootstrap.is_empty();
            if self.entry(name).is_none() && !has_substitute {
                errors.push(format!(
                    "{source}: {name} is missing; add it, with a value like {example}"
                ));
            }
        }

        // Check the settings against each other only if each is valid, because a missing value
        // would cause misleading conflicts.
        if errors.is_empty() {
            for Conflict { setting, message } in draft.finish() {
                let place = self.entry(setting).map_or(source, |entry| &entry.place);
                errors.push(format!("{place}: {setting}: {message}"));
            }
        }

        self.note("these settings have no effect in klog:", &ignored);
        draft.settings.wording.notes = self.notes;
        if errors.is_empty() { Ok(draft.settings) } else { Err(SettingsError(errors)) }
    }
}

/// Returns all names of the setting that has this name, with the one that wins first.
pub fn synonyms(name: &str) -> Vec<&str> {
    // Only in these two kinds of row are the names synonyms. Other rows list unrelated settings.
    match row(name) {
        Some((names, Treatment::Honoured(_) | Treatment::OfTopics(_))) => {
            names.split_whitespace().collect()
        }
        _ => vec![name],
    }
}

/// Whether the table has this very name, and not merely a pattern that matches it.
fn is_listed(name: &str) -> bool {
    row(name).is_some_and(|(names, _)| names.split_whitespace().any(|listed| listed == name))
}

/// The settings that have no default, each with an example of a value.
const REQUIRED: [(&str, &str); 4] = [
    ("node.id", "1"),
    ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
    ("controller.quorum.voters", "1@localhost:9093"),
    ("log.dirs", "/var/lib/klog"),
];

impl Draft {
    /// Applies a setting, and returns whether it has any effect in klog.
    fn set(&mut self, name: &str, value: &str) -> Result<bool, String> {
        if let Some((listener, name)) = of_listener(name) {
            return self.set_for_listener(listener, name, value);
        }

        let Some((_, treatment)) = row(name) else { return Ok(false) };
        match treatment {
            Treatment::Honoured(set) => {
                set(self, value)?;
                Ok(true)
            }
            Treatment::Credential => {
                // `set` returns `None` only for a name that is no credential, which this row rules
                // out.
                self.settings.credentials.set(name, value).transpose()?;
                Ok(true)
            }
            Treatment::OfTopics(setting) => {
                let default = in_ms(setting, name, value)?;
                self.settings.defaults.insert(setting.name.to_owned(), default);
                Ok(setting.has_effect)
            }
            Treatment::Ignored => Ok(false),
            Treatment::Only(accepted, _) if is_one_of(accepted, value) => Ok(true),
            Treatment::Only(_, why) => Err(format!("{why}; remove it if that is acceptable")),
        }
    }

    /// Like [`Self::set`], for `listener.name.LISTENER.NAME`.
    fn set_for_listener(
        &mut self,
        listener: &str,
        name: &str,
        value: &str,
    ) -> Result<bool, String> {
        let Settings { of_listeners, credentials, .. } = &mut self.settings;
        let listener = listener.to_uppercase();
        if self.listeners.bound.iter().all(|(known, _)| *known != listener) {
            return Err("no listener has this name; correct it, or leave it out".to_owned());
        }
        let (own_credentials, own_client_auth) =
            of_listeners.entry(listener).or_insert((credentials.clone(), None));

        // Kafka puts the mechanism before the name of a listener's SASL setting.
        let mechanisms = ["scram-sha-256.", "scram-sha-512."];
        let name = mechanisms.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name);
        if name == "ssl.client.auth" {
            *own_client_auth = Some(client_auth(value)?);
            return Ok(true);
        }
        // Without a user name, the value only selects Java's login module.
        if name == "sasl.jaas.config" && !value.contains("username") {
            return Ok(false);
        }

        match row(name) {
            Some((_, Treatment::Credential)) => {
                own_credentials.set(name, value).transpose()?;
                Ok(true)
            }
            // These store nothing, so the check for the whole broker serves for one listener too.
            Some((_, Treatment::Ignored | Treatment::Only(..))) => self.set(name, value),
            _ => Err("klog cannot set this for one listener; set it for all".to_owned()),
        }
    }
}

/// Whether a value matches one of the patterns of [`Treatment::Only`], ignoring case and spaces.
fn is_one_of(patterns: &[&str], value: &str) -> bool {
    let value = value.replace(' ', "").to_lowercase();
    patterns.iter().any(|pattern| {
        let pattern = pattern.to_lowercase();
        match pattern.strip_prefix('*') {
            Some(suffix) => value.ends_with(suffix),
            None => value == pattern,
        }
    })
}

/// Splits `listener.name.LISTENER.SETTING` into the listener and the setting.
fn of_listener(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("listener.name.")?.split_once('.')
}

/// Returns the broker setting that an unknown name probably means: the default of the topic setting
/// with that name, or else a name that is spelled nearly the same.
fn suggestion(name: &str) -> Option<&'static str> {
    let of_topics = TopicSetting::all().find(|(setting, _)| setting.name == name);
    if let Some((_, Some(broker_name))) = of_topics {
        return Some(broker_name);
    }

    let patterns = SETTINGS.iter().flat_map(|(patterns, _)| patterns.split_whitespace());
    nearest(name, patterns.filter(|pattern| !pattern.ends_with('*')))
}

/// Validates a topic default, converting hours or minutes to milliseconds. Negative values in those
/// units become -1 (unlimited).
fn in_ms(setting: &TopicSetting, name: &str, value: &str) -> Result<String, String> {
    let unit = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return setting.check_default(value),
    };
    match value.parse::<i64>() {
        Ok(count) => setting.check_default(&count.saturating_mul(unit).max(-1).to_string()),
        Err(_) => setting.check_default(value),
    }
}
