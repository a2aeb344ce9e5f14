//! The library's messages as JSON. A position is `[term, index]`.

use std::collections::{BTreeMap, BTreeSet};

use noraft::{Message::*, *};
use serde_json::{Value, json};

/// The library knows only where a command is, and leaves its content to the user.
pub type Records = BTreeMap<LogPosition, u64>;

pub fn encode(message: &Message, records: &Records) -> Value {
    let mut body = match message {
        RequestVoteCall { last_position: at, .. } => json!({"type": "vote", "last": pair(*at)}),
        RequestVoteReply { vote_granted, .. } => json!({"type": "voted", "granted": vote_granted}),
        AppendEntriesReply { last_position: at, .. } => json!({"type": "has", "last": pair(*at)}),
        AppendEntriesCall { commit_index, entries, .. } => {
            let list = entries.iter_with_positions().map(|(at, entry)| match entry {
                LogEntry::Command => json!(records[&at]),
                LogEntry::Term(term) => json!({"term": term.get()}),
                LogEntry::ClusterConfig(config) => members(&config),
            });
            let (after, list) = (pair(entries.prev_position()), list.collect::<Value>());
            json!({"type": "append", "after": after, "entries": list, "commit": commit_index.get()})
        }
    };
    body["term"] = json!(message.term().get());
    body
}

pub fn decode(from: NodeId, body: &Value, records: &mut Records) -> Message {
    let term = Term::new(number(&body["term"]));
    match body["type"].as_str().unwrap() {
        "vote" => RequestVoteCall { from, term, last_position: position(&body["last"]) },
        "voted" => RequestVoteReply { from, term, vote_granted: body["granted"] == true },
        "has" => AppendEntriesReply { from, term, last_position: position(&body["last"]) },
        _ => {
            let mut entries = LogEntries::new(position(&body["after"]));
            for entry in body["entries"].as_array().unwrap() {
                entries.push(match entry["term"].as_u64() {
                    Some(term) => LogEntry::Term(Term::new(term)),
                    None if entry.is_number() => LogEntry::Command,
                    None => LogEntry::ClusterConfig(config(entry)),
                });
                records.extend(entry.as_u64().map(|record| (entries.last_position(), record)));
            }
            let commit_index = LogIndex::new(number(&body["commit"]));
            AppendEntriesCall { from, term, commit_index, entries }
        }
    }
}

pub fn snapshot(log: &Log, state: &[u64]) -> Value {
    let (last, config) = (pair(log.snapshot_position()), members(log.snapshot_config()));
    json!({"type": "snapshot", "last": last, "config": config, "state": state})
}

fn pair(position: LogPosition) -> Value {
    json!([position.term.get(), position.index.get()])
}

pub fn position(pair: &Value) -> LogPosition {
    LogPosition { term: Term::new(number(&pair[0])), index: LogIndex::new(number(&pair[1])) }
}

fn members(config: &ClusterConfig) -> Value {
    let ClusterConfig { voters, new_voters, non_voters } = config;
    json!({"voters": ids(voters), "new": ids(new_voters), "learners": ids(non_voters)})
}

pub fn config(members: &Value) -> ClusterConfig {
    let ids = |name| numbers(&members[name]).map(NodeId::new).collect();
    ClusterConfig { voters: ids("voters"), new_voters: ids("new"), non_voters: ids("learners") }
}

pub fn ids(nodes: &BTreeSet<NodeId>) -> Value {
    nodes.iter().map(|id| id.get()).collect()
}

pub fn number(value: &Value) -> u64 {
    value.as_u64().unwrap()
}

pub fn numbers(list: &Value) -> impl Iterator<Item = u64> {
    list.as_array().into_iter().flatten().map(number)
}
