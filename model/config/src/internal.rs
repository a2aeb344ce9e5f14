//! The topics that Kafka creates for itself, which have their own settings in a broker's file.

use super::settings::{Key, letters};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const SHARES: &str = "__share_group_state";

/// A broker's setting that decides one key for one internal topic.
struct Setting {
    name: &'static str,
    topic: &'static str,
    key: Key,
}

const SETTINGS: [Setting; 5] = [
    Setting { name: "offsets.topic.replication.factor", topic: OFFSETS, key: Key::Replicas },
    Setting {
        name: "transaction.state.log.replication.factor",
        topic: TRANSACTIONS,
        key: Key::Replicas,
    },
    Setting { name: "transaction.state.log.min.isr", topic: TRANSACTIONS, key: Key::MinIsr },
    Setting {
        name: "share.coordinator.state.topic.replication.factor",
        topic: SHARES,
        key: Key::Replicas,
    },
    Setting { name: "share.coordinator.state.topic.min.isr", topic: SHARES, key: Key::MinIsr },
];

/// Returns the topic and the key that a broker's setting or variable decides.
pub fn setting(typed: &str) -> Option<(&'static str, Key)> {
    let typed = letters(typed);
    let is_typed = |name: &str| name.bytes().filter(|byte| *byte != b'.').eq(typed.bytes());
    let setting = SETTINGS.iter().find(|setting| is_typed(setting.name))?;
    Some((setting.topic, setting.key))
}

/// Returns the broker's setting that decides `key` for this topic alone.
pub fn name(topic: &str, key: Key) -> Option<&'static str> {
    let setting = SETTINGS.iter().find(|setting| setting.topic == topic && setting.key == key)?;
    Some(setting.name)
}

/// Returns the value that an internal topic has whatever the cluster's defaults are, unless a
/// broker sets one for that topic.
pub fn default(topic: &str, key: Key) -> Option<&'static str> {
    match (topic, key) {
        (OFFSETS | TRANSACTIONS | SHARES, Key::Replicas) => Some("3"),
        (OFFSETS | TRANSACTIONS | SHARES, Key::Acks) => Some("all"),
        (TRANSACTIONS | SHARES, Key::MinIsr) => Some("2"),
        (TRANSACTIONS, Key::Unclean) => Some("false"),
        _ => None,
    }
}

pub fn is_internal(topic: &str) -> bool {
    [OFFSETS, TRANSACTIONS, SHARES].contains(&topic)
}
