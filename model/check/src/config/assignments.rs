//! Reads the arguments of `check config` that are not files: settings written as `name=value`, and
//! the address of a cluster, which gets a hint.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use klog_config::evidence::COMMAND_LINE;
use klog_config::groups::{Flags, PROTOCOL};
use klog_config::input::File;
use klog_config::is_setting_of_brokers;
use klog_config::quoting::{quoted_flag, quoted_setting};
use klog_config::settings::{Key, OUT_OF_SYNC, RACKS, STORAGE};
use klog_settings::properties;
use klog_settings::quoting::{self, HIDDEN, may_have_password};
use klog_terminal::exit::UsageError;
use klog_trace::usage::spelled;

const EXAMPLE: &str = "min.insync.replicas=2";

/// The names that the flags have besides those of Kafka.
const SHORT_NAMES: [(&str, Key); 5] = [
    ("rf", Key::Replicas),
    ("brokers", Key::Replicas),
    ("min-isr", Key::MinIsr),
    ("unclean", Key::Unclean),
    ("elr", Key::Elr),
];

/// What remains of the arguments once the flags have taken their settings.
#[derive(Default)]
pub struct Rest<'a> {
    pub paths: Vec<&'a Path>,
    /// The settings for which there is no flag, as the lines of a broker's file.
    pub of_brokers: Option<File>,
    pub warnings: Vec<String>,
    /// The arguments, as a command line.
    words: Vec<OsString>,
    /// Whether a setting without a flag has come. Any later word may be a part of its value.
    has_other_setting: bool,
}

/// Adds each `name=value` to the flags. A file of such a name is still read as a file.
pub fn take<'a>(arguments: &'a [PathBuf], flags: &mut Flags<'a>) -> Result<Rest<'a>, UsageError> {
    let words = ["check".into()].into_iter().chain(arguments.iter().map(OsString::from));
    let mut rest = Rest { words: words.collect(), ..Rest::default() };
    for argument in arguments {
        let is_assignment = |text: &&str| {
            text.split_once('=').is_some_and(|(name, _)| !name.is_empty() && !name.contains('/'))
        };
        match argument.to_str().filter(is_assignment).filter(|_| !argument.exists()) {
            Some(list) => {
                for (name, value) in pairs(list) {
                    rest.assign(flags, name, value)?;
                }
            }
            None if !argument.exists() && rest.may_have_password(&argument.to_string_lossy()) => {
                return Err(no_such_file(HIDDEN));
            }
            None => rest.paths.push(argument),
        }
    }
    Ok(rest)
}

/// Splits a list such as `acks=all,racks=a,a,b` at each comma after which a name follows.
fn pairs(mut list: &str) -> Vec<(&str, &str)> {
    let mut pairs = Vec::new();
    while let Some((name, after_name)) = list.split_once('=') {
        let next_value = after_name.find('=');
        let end =
            next_value.and_then(|equals| after_name[..equals].trim_end().rfind([',', ';', ' ']));
        let (value, next) = after_name.split_at(end.unwrap_or(after_name.len()));
        pairs.push((name.trim_matches([',', ';', ' ']), value.trim_matches([',', ';', ' '])));
        list = next;
    }
    pairs
}

fn key(name: &str) -> Option<Key> {
    let is_meant = |(short, _): &&(&str, Key)| spelled(name, [*short]).is_some();
    let short = SHORT_NAMES.iter().find(is_meant).map(|(_, key)| *key);
    short.or_else(|| Key::of(name).map(|(key, _)| key))
}

impl<'a> Rest<'a> {
    fn may_have_password(&self, text: &str) -> bool {
        // The name of a setting has dots, and so has that of most files.
        let may_continue_value = self.has_other_setting && !text.contains('.');
        text != "-" && (may_continue_value || may_have_password(&self.words, text))
    }

    /// Puts one `name=value` into the flag of that name. Fails if the flag has another value.
    fn assign(
        &mut self,
        flags: &mut Flags<'a>,
        name: &str,
        value: &'a str,
    ) -> Result<(), UsageError> {
        let others = [RACKS, "zones", OUT_OF_SYNC, STORAGE, PROTOCOL, "version", "topic"];
        let earlier = match (key(name), spelled(name, others)) {
            (Some(key), _) => flags.values.insert(key, value),
            (_, Some(RACKS | "zones")) => flags.racks.replace(value),
            (_, Some(OUT_OF_SYNC)) => flags.out_of_sync.replace(value),
            (_, Some(STORAGE)) => flags.storage.replace(value),
            (_, Some(PROTOCOL | "version")) => flags.protocol.replace(value),
            (_, Some(_)) => flags.topic.replace(value),
            (None, None) => return self.assign_without_flag(name, value),
        };
        match earlier.filter(|earlier| *earlier != value) {
            Some(earlier) => Err(format!(
                "{} is both `{}` and `{}`; give it once",
                quoted_setting(name),
                quoted_flag(earlier),
                quoted_flag(value)
            )),
            None => Ok(()),
        }
    }

    /// Keeps a broker's setting, and warns of or refuses any other name.
    fn assign_without_flag(&mut self, name: &str, value: &str) -> Result<(), UsageError> {
        // A password with a comma and a `=` looks like a further setting.
        let typed = if self.may_have_password(name) { HIDDEN.into() } else { quoted_setting(name) };
        self.has_other_setting = true;
        if is_setting_of_brokers(name) {
            let empty = || File { name: COMMAND_LINE.to_owned(), text: String::new() };
            let text = &mut self.of_brokers.get_or_insert_with(empty).text;
            text.push_str(properties::line(name, &value.into()).expose());
        } else if name.starts_with("bootstrap") {
            return Err(never_connects(Some(value)));
        } else if let Some(meant) = Key::nearly(name) {
            return Err(format!("there is no setting `{typed}`; did you mean {meant}?"));
        } else if let Some(flag) = spelled(name, ["failures", "max-states", "fail-on", "format"]) {
            return Err(format!(
                "`{typed}` is no setting of Kafka; write --{flag} {}",
                quoted_flag(value)
            ));
        } else if name.contains('.') {
            // A topic's settings are often pasted whole.
            let known = listed_settings();
            self.warnings
                .push(format!("{COMMAND_LINE}: {typed} is ignored; what counts is {known}"));
        } else {
            let known = listed_settings();
            return Err(format!("`{typed}` is neither a setting nor a file; expected {known}"));
        }
        Ok(())
    }
}

fn listed_settings() -> String {
    Key::all().map(Key::name).join(", ")
}

/// Says what to write instead of a name that no file has.
pub fn no_such_file(name: &str) -> UsageError {
    let is_address = name
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok_and(|port| port > 0));
    if is_address {
        return never_connects(Some(name));
    }
    // This may be a setting without its `=`.
    let first_word = quoting::name(name);
    let is_setting = !name.contains('/') && first_word.trim_end_matches(HIDDEN).contains('.');
    let name = if is_setting { &first_word } else { name };

    let remedy = match key(name) {
        Some(_) => format!("to give that setting, write {name}=VALUE without spaces"),
        None => format!("name one with Kafka's settings, or give a setting such as {EXAMPLE}"),
    };
    format!("{name}: there is no such file or folder; {remedy}")
}

/// Names the commands whose output describes the cluster at this address.
pub fn never_connects(address: Option<&str>) -> UsageError {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:".contains(c);
    let first = address.and_then(|list| list.split(',').next());
    let host = first.filter(|host| !host.is_empty() && host.chars().all(is_plain));
    let host = host.unwrap_or("HOST:9092");
    format!(
        "`check config` never connects to a cluster; pipe in its description: (kafka-topics.sh \
         --bootstrap-server {host} --describe; kafka-configs.sh --bootstrap-server {host} \
         --describe --all --entity-type brokers) | check config -"
    )
}
