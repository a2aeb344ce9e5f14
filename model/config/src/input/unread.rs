//! Notices input that is skipped, and that could change the verdict.
//!
//! [`text`], [`pair`] and [`node`] look for an unsafe value or a dangerous tool in a piece of text,
//! in a name with its value, and in a tree of YAML values. [`fields`] doubts whatever is not known.

use std::fmt::Write as _;

use super::tree::{Node, Value};
use crate::evidence::{Fact, RUNNING};
use crate::quoting::quoted;
use crate::settings::Key;
use crate::sources::{Sources, Stated};

const REPLICATED: &[&str] = &["3", "4", "5", "all"];

/// Parts of the names of settings without punctuation, the name to show, and how a safe value
/// begins. Kafka Connect creates topics with settings such as `offset.storage.replication.factor`.
const SETTINGS: [(&str, &str, &[&str]); 11] = [
    ("mininsyncreplicas", "min.insync.replicas", &["2", "3", "4"]),
    ("uncleanleaderelectionenable", "unclean.leader.election.enable", &["false"]),
    ("defaultreplicationfactor", "default.replication.factor", REPLICATED),
    ("offsetstopicreplicationfactor", "offsets.topic.replication.factor", REPLICATED),
    ("storagereplicationfactor", "replication.factor", REPLICATED),
    ("flagreplicationfactor", "replication.factor", REPLICATED),
    ("ksqlsinkreplicas", "replication.factor", REPLICATED),
    ("internaltopicreplicas", "replication.factor", REPLICATED),
    ("messageformatversion", "message.format.version", &["1", "2", "3"]),
    ("eligibleleaderreplicasversion", "eligible.leader.replicas.version", &["1"]),
    ("flagreleaseversion", "metadata.version", &["41", "42", "43", "44", "45", "46", "5"]),
];

/// The words with which one of Kafka's tools undoes what the files say, and what it then changes.
const TOOLS: [(&[&str], &str); 8] = [
    (&["kafka-features", "downgrade"], "the feature levels"),
    (&["kafka-features", "disable"], "the feature levels"),
    (&["kafka-configs", "--delete-config"], "the settings"),
    (&["kafka-configs", "--add-config-file"], "the settings"),
    (&["kafka-reassign-partitions", "--execute"], "the replicas"),
    (&["kafka-leader-election", "unclean"], "the records"),
    (&["kafka-topics", "--delete"], "the records"),
    (&["kafka-delete-records"], "the records"),
];

/// Doubts each field of a node's definition that is not in the `known` lists of words.
pub fn fields(sources: &mut Sources, node: &Node, known: &[&str]) {
    for (name, Node { place, .. }) in unknown_fields(node, known) {
        let why = format!("what the field `{}` does to the node is not known", quoted(name));
        sources.doubt(Fact::Further, format!("{place}: {why}; {RUNNING}"));
    }
}

/// Returns the fields that are set and not `known`. Compose ignores those that begin with `x-`.
pub fn unknown_fields<'a>(
    node: &'a Node,
    known: &[&str],
) -> impl Iterator<Item = (&'a String, &'a Node)> {
    node.map().into_iter().flatten().filter(move |(name, field)| {
        let mut words = known.iter().flat_map(|list| list.split_whitespace());
        !field.is_null() && !name.starts_with("x-") && !words.any(|word| word == *name)
    })
}

pub fn text(sources: &mut Sources, place: &str, text: &str) {
    let lower_case = text.to_lowercase();
    let is_used = |words: &[&str]| words.iter().all(|word| lower_case.contains(word));
    if let Some(([tool, ..], what)) = TOOLS.iter().find(|(words, _)| is_used(words)) {
        let why = format!("{place}: this may change {what} with {tool}; {RUNNING}");
        sources.doubt(Fact::Further, why);
    }

    match mentioned(text) {
        Some("acks") => {
            let why = format!(
                "{place}: this may give a producer weak acks; give every producer acks=all"
            );
            sources.doubt(Fact::Setting(Key::Acks), why);
        }
        Some(name) => {
            let why = format!(
                "{place}: this may give {name} an unsafe value; give {name} a safe value there, \
                 or {RUNNING}"
            );
            sources.doubt(Fact::Topics, why);
        }
        None => {}
    }
}

/// An unreadable value counts as 0, which is not safe for any setting.
pub fn pair(sources: &mut Sources, name: &str, stated: &Stated) {
    text(sources, &stated.place, &format!("{name}={}", stated.exposed().unwrap_or("0")));
}

pub fn node(sources: &mut Sources, node: &Node) {
    let mut words = String::new();
    flatten(node, &mut words);
    text(sources, &node.place.to_string(), &words);
}

/// Appends every name and text in the tree to `words`.
fn flatten(node: &Node, words: &mut String) {
    match node.value() {
        Value::Text(text) => {
            let _ = write!(words, "{text} ");
        }
        Value::List(items) => items.iter().for_each(|item| flatten(item, words)),
        Value::Map(map) => {
            for (name, child) in map {
                let _ = write!(words, "{name}=");
                flatten(child, words);
            }
        }
        Value::Null | Value::Unknown(_) => {}
    }
}

/// Returns a setting to which the text gives a value that is not known to be safe.
pub fn mentioned(text: &str) -> Option<&'static str> {
    // Split names such as `requiredAcks`, and keep `acks=-1` from being read as `acks 1`.
    let text = text.replace("Acks", " acks").replace("-1", " all").to_lowercase();
    let text = text.replace("--replication", "flag replication");
    let text = text.replace("--release-version", "flag release version");
    // Kubernetes writes a variable as `name: ACKS` and `value: 1`.
    let is_word = |word: &&str| !word.is_empty() && *word != "value";
    let words: Vec<&str> = text.split(|c: char| !c.is_alphanumeric()).filter(is_word).collect();

    if words.windows(2).any(|pair| matches!(pair, ["acks", "0" | "1"])) {
        return Some("acks");
    }

    let asks_for_few = |pair: &[&str]| matches!(pair, ["r" | "replicas", "1" | "2"]);
    if words.contains(&"rpk") && words.windows(2).any(asks_for_few) {
        return Some("replication.factor");
    }

    let is_kept = |c: &char| c.is_alphanumeric() || "=:$".contains(*c);
    let letters: String = text.chars().filter(is_kept).collect();
    let (_, name, _) = SETTINGS.iter().find(|(part, _, safe)| {
        let mut values = letters.split(part).skip(1).filter_map(assigned);
        values.any(|value| !safe.iter().any(|start| value.starts_with(start)))
    })?;
    Some(name)
}

/// Returns the value with which the text after a setting's name begins. Prose has none.
fn assigned(rest: &str) -> Option<&str> {
    let is_value = |text: &&str| {
        text.starts_with(|c: char| c.is_ascii_digit() || c == '$') || text.starts_with("true")
    };
    let after_sign = rest.trim_start_matches("valuefrom").trim_start_matches("value");
    match after_sign.strip_prefix(['=', ':']) {
        Some(value) => Some(value.trim_start_matches("value=")),
        None => Some(rest.trim_start_matches("to")).filter(is_value),
    }
}
