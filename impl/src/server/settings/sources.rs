//! Reads settings from a file, the environment and the command line.

use std::collections::BTreeMap;

use super::table::{Answer, SETTINGS, TopicSetting, row};
use super::values::{client_auth, complaint, is_secret, nearest, unknown};
use super::{Draft, Settings, SettingsError};
use crate::properties;

/// An unparsed setting, with its source for error messages.
struct Entry {
    place: String,
    name: String,
    value: String,
}

/// The settings from all sources. If a name appears twice, the later value wins.
#[derive(Default)]
pub struct Sources {
    file: Option<String>,
    entries: Vec<Entry>,
    notes: Vec<String>,
}

/// The settings as the operator wrote them. Equality of [`Settings`] ignores this.
#[derive(Clone, Debug, Default, Eq)]
pub struct Wording {
    /// The configured names and values. A secret's value is `None`.
    pub given: BTreeMap<String, Option<String>>,
    /// The notes to log once at startup.
    pub notes: Vec<String>,
}

impl PartialEq for Wording {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Sources {
    pub fn of_file(file: &str, text: &str) -> Self {
        let (mut this, mut lines) =
            (Self { file: Some(file.to_owned()), ..Self::default() }, BTreeMap::new());
        for (line, name, value) in properties::parse(text) {
            let place = format!("{file}:{line}");
            if let Some(first) = lines.insert(name.clone(), line) {
                this.notes.push(format!("{place}: {name} replaces the value in line {first}"));
            }
            this.entries.push(Entry { place, name, value });
        }
        this
    }

    /// Adds environment variables. As in Kafka's Docker image, `KAFKA_LOG_DIRS` is `log.dirs`, `__`
    /// is `_`, and `___` is `-`.
    pub fn add_environment(&mut self, variables: BTreeMap<String, String>) {
        let (mut taken, mut others) = (Vec::new(), Vec::new());
        for (place, value) in variables {
            let Some(rest) = ["KAFKA_CFG_", "KAFKA_"].iter().find_map(|it| place.strip_prefix(it))
            else {
                continue;
            };
            let name = rest.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
            // Start scripts and Kubernetes also set `KAFKA_` variables. An unknown name is an error
            // only if it looks like a typo, or is about retention or client authentication.
            let is_grave = name.contains("retention") || name.contains("client.auth");
            if row(&name).is_some()
                || of_listener(&name).is_some()
                || near(&name).is_some()
                || is_grave
            {
                taken.push(name.clone());
                self.entries.push(Entry { place, name, value: value.trim().to_owned() });
            } else {
                others.push(place);
            }
        }
        if self.file.is_some() {
            self.note("the environment sets", &taken);
        }
        self.note("these variables name no setting:", &others);
    }

    pub fn add_override(&mut self, (name, value): (String, String)) {
        self.entries.push(Entry { place: "--override".to_owned(), name, value });
    }

    fn note(&mut self, what: &str, names: &[String]) {
        self.notes.extend((!names.is_empty()).then(|| format!("{what} {}", names.join(", "))));
    }

    /// Returns the entry that takes effect for `name`, which may be that of a synonym.
    fn entry(&self, name: &str) -> Option<&Entry> {
        let names = match row(name) {
            Some((names, Answer::Honoured(_) | Answer::OfTopics(_))) => names,
            _ => name,
        };
        names.split(' ').find_map(|name| self.entries.iter().rfind(|it| it.name == name))
    }

    pub fn settings(mut self) -> Result<Settings, SettingsError> {
        if self.file.is_none() && self.entry("log.dirs").is_none() {
            self.add_override(("log.dirs".to_owned(), "klog-logs".to_owned()));
            self.notes.push("log.dirs is not set, so the records are kept in ./klog-logs".into());
        }
        // Apply per-listener settings last, because they start as a copy of the broker's.
        self.entries.sort_by_key(|it| of_listener(&it.name).is_some());
        let (mut draft, mut wrong, mut ignored) = (Draft::default(), Vec::new(), Vec::new());
        for entry in &self.entries {
            let Entry { place, name, value } = entry;
            if let Some(other) = self.entry(name).filter(|it| !std::ptr::eq(*it, entry)) {
                let note = format!("{place}: {name} has no effect, since {} is set", other.name);
                self.notes.extend((other.name != *name && other.value != *value).then_some(note));
                continue;
            }
            match draft.set(name, value) {
                Ok(has_effect) => ignored.extend((!has_effect).then(|| name.clone())),
                Err(_) if may_be_part_of_secret(name) => wrong.push(format!(
                    "{place}: this is not a setting; write NAME=VALUE, and `\\` before a line break"
                )),
                Err(why) => wrong.push(format!("{place}: {}", complaint(name, value, &why))),
            }
            let shown = (!is_secret(name)).then(|| value.chars().take(8000).collect());
            draft.settings.wording.given.insert(name.chars().take(8000).collect(), shown);
        }
        let source = self.file.as_deref().unwrap_or("without --config");
        for (name, example) in REQUIRED.iter().filter(|it| self.entry(it.0).is_none()) {
            if draft.bootstrap.is_empty() || !name.ends_with("voters") {
                wrong.push(format!(
                    "{source}: {name} is missing; add it, with a value like {example}"
                ));
            }
        }
        if wrong.is_empty() {
            wrong.extend(draft.finish().into_iter().map(|(name, why)| {
                format!("{}: {name}: {why}", self.entry(name).map_or(source, |it| &it.place))
            }));
        }
        self.note("these settings have no effect in klog:", &ignored);
        draft.settings.wording.notes = self.notes;
        if wrong.is_empty() { Ok(draft.settings) } else { Err(SettingsError(wrong)) }
    }
}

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
        match &row(name).ok_or_else(|| unknown(near(name)))?.1 {
            Answer::Honoured(set) => set(self, value).map(|()| true),
            Answer::Credential => {
                self.settings.credentials.set(name, value).transpose().map(|_| true)
            }
            Answer::OfTopics(it) => {
                self.settings.defaults.insert(it.name.to_owned(), in_ms(it, name, value)?);
                Ok(it.has_effect)
            }
            Answer::Ignored => Ok(false),
            Answer::Only(accepted, _) if is_one_of(accepted, value) => Ok(true),
            Answer::Only(_, why) => Err(format!("{why}; remove it if that is acceptable")),
        }
    }

    fn set_for_listener(
        &mut self,
        listener: &str,
        name: &str,
        value: &str,
    ) -> Result<bool, String> {
        let Settings { of_listeners, credentials, .. } = &mut self.settings;
        let listener = listener.to_uppercase();
        if self.listeners.bound.iter().all(|it| it.0 != listener) {
            return Err("no listener has this name; correct it, or leave it out".to_owned());
        }
        let own = of_listeners.entry(listener).or_insert((credentials.clone(), None));
        let mut mechanisms = ["scram-sha-256.", "scram-sha-512."].iter();
        let name = mechanisms.find_map(|it| name.strip_prefix(it)).unwrap_or(name);
        match row(name).map(|it| &it.1) {
            _ if name == "ssl.client.auth" => own.1 = Some(client_auth(value)?),
            // Without a user name, the value only selects Java's login module.
            _ if name == "sasl.jaas.config" && !value.contains("username") => return Ok(false),
            Some(Answer::Credential) => _ = own.0.set(name, value).transpose()?,
            Some(Answer::Ignored | Answer::Only(..)) => return self.set(name, value),
            _ => return Err("klog cannot set this for one listener; set it for all".to_owned()),
        }
        Ok(true)
    }
}

/// Whether a value matches one of the patterns of [`Answer::Only`], ignoring case and spaces.
fn is_one_of(patterns: &[&str], value: &str) -> bool {
    let value = value.replace(' ', "").to_lowercase();
    let matches = |pattern: String| {
        pattern.strip_prefix('*').map_or(value == pattern, |end| value.ends_with(end))
    };
    patterns.iter().map(|pattern| pattern.to_lowercase()).any(matches)
}

/// Splits `listener.name.LISTENER.SETTING` into the listener and the setting.
fn of_listener(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("listener.name.")?.split_once('.')
}

fn near(name: &str) -> Option<&'static str> {
    let known = SETTINGS.iter().flat_map(|it| it.0.split_whitespace());
    let default = TopicSetting::all().find(|it| it.0.name == name).and_then(|it| it.1);
    default.or_else(|| nearest(name, known.filter(|it| !it.ends_with('*'))))
}

/// Validates a topic default, converting hours or minutes to milliseconds. Negative values in those
/// units become -1 (unlimited).
fn in_ms(setting: &TopicSetting, name: &str, value: &str) -> Result<String, String> {
    let unit = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return setting.check_default(value),
    };
    let ms = value.parse().map(|count: i64| count.saturating_mul(unit).max(-1).to_string());
    setting.check_default(ms.as_deref().unwrap_or(value))
}

/// Whether `name` may be part of a secret, and so must not appear in error messages. The parser
/// mistakes a secret for a name if the secret spans lines, or if the `=` before it is missing.
fn may_be_part_of_secret(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphabetic() || "._-".contains(c);
    let is_odd =
        name.starts_with("sasl.password") || !name.contains('.') || !name.chars().all(is_plain);
    is_odd && row(name).is_none() && of_listener(name).is_none()
}
