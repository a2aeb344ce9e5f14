//! Reads the `--override` arguments in a container's command. Nothing is run or expanded.

use klog_settings::quoting::HIDDEN;

use super::tree::{Node, Value};
use super::unread;
use crate::config::internal;
use crate::config::quoting::quoted_setting;
use crate::config::settings::Key;
use crate::config::sources::{Sources, Stated};

pub const START: &str = "kafka-server-start";
const OVERRIDE: &str = "--override";

/// Unless a command overrides all of these, the properties file that it names can decide.
const DECIDING: [&str; 4] = [
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "unclean.leader.election.enable",
];

/// Replaces the variables that the file itself defines, or returns `None` if it cannot.
pub type Resolve<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A word of a command, with the node that it comes from.
struct Word<'a> {
    text: String,
    node: &'a Node,
}

/// Returns the settings that a broker's command overrides, and warns of those that it may set in
/// other ways. `fields` has the program first, and then its arguments.
pub fn overrides(
    sources: &mut Sources,
    fields: &[&Node],
    resolve: Resolve<'_>,
) -> Vec<(String, Stated)> {
    let mentions = |words: &[Word<'_>], part| words.iter().any(|word| word.text.contains(part));
    let (mut broker_commands, mut other_commands): (Vec<_>, Vec<_>) = commands(fields)
        .into_iter()
        .partition(|words| mentions(words, START) || mentions(words, OVERRIDE));
    if broker_commands.len() > 1 {
        // Which of them runs is up to the script.
        other_commands.append(&mut broker_commands);
    }

    // Warn if a word cannot be read, or if another command may change the settings.
    let unknown = fields.iter().flat_map(|field| field.items()).find(|item| item.is_unknown());
    let setting = other_commands.iter().flatten().find(|word| may_set(word)).map(|word| word.node);
    if let Some(node) = unknown.or(setting) {
        warn_of_unread(sources, node);
    } else if let Some(first) = fields.first() {
        let texts: Vec<&str> =
            other_commands.iter().flatten().map(|word| word.text.as_str()).collect();
        unread::text(sources, &first.place.to_string(), &texts.join(" "));
    }

    broker_commands.first().map(|words| arguments(sources, words, resolve)).unwrap_or_default()
}

/// Whether a word suggests that its command changes the broker's settings.
fn may_set(word: &Word<'_>) -> bool {
    [OVERRIDE, ".properties", "KAFKA_"].iter().any(|part| word.text.contains(part))
}

fn warn_of_unread(sources: &mut Sources, Node { place, .. }: &Node) {
    sources.warn(format!("{place}: settings from this command are not read; pass them too"));
}

/// Reads the one command that starts the broker.
fn arguments(
    sources: &mut Sources,
    words: &[Word<'_>],
    resolve: Resolve<'_>,
) -> Vec<(String, Stated)> {
    let mut settings = Vec::new();
    let mut remaining = words.iter();
    while let Some(word) = remaining.next() {
        let (text, node) = match word.text.strip_prefix("--override=") {
            Some(text) => (text, word.node),
            None if word.text == OVERRIDE => {
                remaining.next().map_or(("", word.node), |next| (next.text.as_str(), next.node))
            }
            None if word.text.contains(START) || word.text.ends_with(".properties") => continue,
            None => {
                if may_set(word) || word.text.contains('$') {
                    warn_of_unread(sources, word.node);
                }
                continue;
            }
        };
        settings.extend(setting(sources, resolve(text).as_deref().unwrap_or(text), node));
    }

    let Some(start) = words.iter().find(|word| word.text.contains(START)) else {
        sources.warn(format!(
            "{}: {OVERRIDE} is assumed to reach {START}; use kafka-configs --describe",
            words[0].node.place
        ));
        return settings;
    };

    let is_not_overridden = |name: &&str| settings.iter().all(|(overridden, _)| overridden != name);
    if let Some(name) = DECIDING.into_iter().find(is_not_overridden) {
        sources.warn(format!(
            "{}: the properties file from this command may set {name}; override that too",
            start.node.place
        ));
    }
    settings
}

/// Parses the `name=value` after `--override`, or warns if that cannot be done.
fn setting(sources: &mut Sources, text: &str, node: &Node) -> Option<(String, Stated)> {
    let place = &node.place;
    let is_literal = |text: &str| !text.contains(['$', '`', '{']);
    // The readers of other settings, such as `log.dirs`, deal with a variable themselves.
    let is_readable = |(name, value): &(&str, &str)| {
        let must_be_literal = Key::of(name).is_some() || internal::setting(name).is_some();
        is_literal(name) && (is_literal(value) || !must_be_literal)
    };
    let Some((name, value)) = text.split_once('=').filter(is_readable) else {
        // A lone word may be a password, with or without its name.
        let name = quoted_setting(text);
        let is_name = name.strip_suffix(HIDDEN).is_some_and(|name| name.contains('.'));
        let text = if is_name { &name } else { HIDDEN };
        sources.warn(format!("{place}: `{OVERRIDE} {text}` is not read; write a literal value"));
        return None;
    };
    Some((name.to_owned(), Stated::new(value, &format!("{place}, {OVERRIDE}"))))
}

/// Returns the words of each command, including those in the script of `sh -c`.
fn commands<'a>(fields: &[&'a Node]) -> Vec<Vec<Word<'a>>> {
    let located = |texts: Vec<String>, node| texts.into_iter().map(move |text| Word { text, node });
    let mut words = Vec::new();
    for field in fields {
        for node in field.items() {
            let text = node.text().unwrap_or_default();
            // An item of a list is one word, whereas a single string has yet to be split.
            let is_list = matches!(field.value(), Value::List(_));
            let texts = if is_list { vec![text.to_owned()] } else { split(text).concat() };
            words.extend(located(texts, node));
        }
    }

    // The flag may be combined with others, as in `bash -ec`.
    let is_script_flag =
        |text: &str| text.starts_with('-') && !text.starts_with("--") && text.contains('c');
    let Some(flag) = words.iter().position(|word| is_script_flag(&word.text)) else {
        return vec![words];
    };

    let mut after_flag = words.split_off(flag + 1).into_iter();
    let mut commands = vec![words];
    if let Some(Word { text, node }) = after_flag.next() {
        commands.extend(split(&text).into_iter().map(|texts| located(texts, node).collect()));
    }
    // The words after a script are only its parameters.
    commands.push(after_flag.collect());
    commands
}

/// Splits a script into commands and words. A script with an open quotation is one word.
fn split(script: &str) -> Vec<Vec<String>> {
    // Make every operator a word of its own. A line feed stays, because it ends a comment.
    let marked = script.replace("\\\n", "").replace([';', '&', '|'], " ; ").replace('\n', "\n ; ");
    let words = shlex::split(&marked).unwrap_or_else(|| vec![script.to_owned()]);
    words.split(|word| word == ";").map(<[String]>::to_vec).collect()
}
