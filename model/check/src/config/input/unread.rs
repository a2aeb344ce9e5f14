//! Warns of input that is skipped, if it mentions a setting that could change the answer.
//!
//! [`text`], [`pair`] and [`node`] do the same for a piece of text, for a name with its value, and
//! for a tree of YAML values.

use std::fmt::Write as _;

use super::tree::{Node, Value};
use crate::config::sources::{Sources, Stated};

/// Parts of the names of settings, without punctuation, and the name to show for each.
const SETTINGS: [(&str, &str); 7] = [
    ("mininsyncreplicas", "min.insync.replicas"),
    ("uncleanleaderelectionenable", "unclean.leader.election.enable"),
    ("defaultreplicationfactor", "default.replication.factor"),
    ("offsetstopicreplicationfactor", "offsets.topic.replication.factor"),
    ("flushmessages", "flush.messages"),
    ("messageformatversion", "message.format.version"),
    ("interbrokerprotocolversion", "inter.broker.protocol.version"),
];

pub fn text(sources: &mut Sources, place: &str, text: &str) {
    let Some(setting) = mentioned(text) else { return };
    sources.warn(format!(
        "{place}: this mentions {setting}, but is not read; if it applies, pass it as a flag or in \
         a properties file"
    ));
}

/// An unreadable value counts as 0, so that an unknown `acks` gets a warning too.
pub fn pair(sources: &mut Sources, name: &str, stated: &Stated) {
    text(sources, &stated.place, &format!("{name} {}", stated.exposed().unwrap_or("0")));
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
                let _ = write!(words, "{name} ");
                flatten(child, words);
            }
        }
        Value::Null | Value::Unknown(_) => {}
    }
}

/// Returns a setting that the text mentions, and that could change the answer.
pub fn mentioned(text: &str) -> Option<&'static str> {
    // Split names such as `requiredAcks`, and keep `acks=-1` from being read as `acks 1`.
    let text = text.replace("Acks", " acks").replace("-1", " all").to_lowercase();
    // Kubernetes writes a variable as `name: ACKS` and `value: 1`.
    let is_word = |word: &&str| !word.is_empty() && *word != "value";
    let words: Vec<&str> = text.split(|c: char| !c.is_alphanumeric()).filter(is_word).collect();

    if words.windows(2).any(|pair| matches!(pair, ["acks", "0" | "1"])) {
        return Some("acks");
    }

    // Kafka Connect creates its own topics, with settings such as
    // `offset.storage.replication.factor`.
    let is_of_connect =
        words.windows(4).any(|four| four == ["storage", "replication", "factor", "1"]);
    if is_of_connect || text.contains("--replication-factor") {
        return Some("replication.factor");
    }

    let letters = words.concat();
    SETTINGS.iter().find(|(part, _)| letters.contains(part)).map(|(_, name)| *name)
}
