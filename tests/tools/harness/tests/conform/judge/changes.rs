//! Negative controls for `conform accept`. The tests corrupt the stored process logs of a real run,
//! one change at a time.
//!
//! Each change that the judge (`conform accept`) does not notice must have a reason in [`PASSING`]
//! or [`DISPENSABLE`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use klog_sim::judge::judge;
use serde_json::{Value, json};

use super::Sample;

/// The fields in which `conform accept` cannot detect a change. Each entry is a suffix of the
/// field's JSON pointer, and the reason why the change goes undetected.
const PASSING: &[(&str, &str)] = &[
    ("/now_ms", "a millisecond later, no follower lags and no produce is due"),
    ("/timeout_ms", "that produce completes in time"),
    ("/lag_max_ms", "no follower lags by exactly that"),
    ("/fetch_max_bytes", "that process only leads"),
    ("/Flushed/upto", "a flush ends at the LEO"),
    ("created /created/of/1", "a partition that no replica has opened yet"),
    ("(consumer) /step/took/Fetch/fetch/broker_epoch", "no rule reads it of a consumer"),
    ("(consumer) /step/took/Fetch/fetch/log_start", "no rule reads it of a consumer"),
    ("(consumer) /step/took/Fetch/fetch/max_bytes", "a response may be any prefix"),
    ("(consumer) /step/took/Fetch/fetch/last_fetched_epoch", "its log does not diverge"),
];

/// Returns the kind of a line, such as `step.Fetch`, `decided.Register` or `read`.
fn kind(line: &Value) -> String {
    let (name, body) = line.as_object().unwrap().iter().next().unwrap();
    let took = body["took"].as_object().and_then(|took| took.keys().next());
    let Some(input) = took else { return name.clone() };

    let is_from_consumer = body["took"][input]["fetch"].get("replica_id") == Some(&Value::Null);
    if is_from_consumer { format!("{name}.{input}(consumer)") } else { format!("{name}.{input}") }
}

/// Collects the JSON pointer of each scalar, with a wrong value for it. Skips unknown strings.
fn collect_wrong_values(value: &Value, pointer: &str, found: &mut Vec<(String, Value)>) {
    let wrong = match value {
        Value::Object(members) => {
            for (key, member) in members {
                collect_wrong_values(member, &format!("{pointer}/{key}"), found);
            }
            return;
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_wrong_values(item, &format!("{pointer}/{index}"), found);
            }
            return;
        }
        Value::Number(number) => json!(number.as_i64().unwrap() + 1),
        Value::Bool(flag) => json!(!flag),
        Value::Null => json!(1),
        Value::String(word) => json!(match word.as_str() {
            "None" => "FencedLeaderEpoch",
            "Active" => "Fenced",
            "Fenced" | "ShuttingDown" => "Active",
            "On" => "Off",
            "Forbidden" => "Allowed",
            "Earliest" => "Latest",
            "Latest" => "Earliest",
            "crash" => "stop",
            "stop" => "crash",
            _ if pointer.ends_with("/error") => "None",
            _ => return,
        }),
    };
    found.push((pointer.to_owned(), wrong));
}

impl Sample {
    /// Writes a log and corrects its event count, which would otherwise reveal a missing line.
    fn write(&self, name: &str, mut lines: Vec<String>) {
        // The header and the end are no events.
        let count = |lines: &[String]| format!("\"events\":{}}}", lines.len() - 2);
        let old = count(&self.logs[name]);
        let new = count(&lines);
        if let Some(end) = lines.last_mut() {
            *end = end.replace(&old, &new);
        }
        fs::write(self.folder.path().join(name), lines.join("\n")).unwrap();
    }
}

/// Returns whether the judge allows the sample with these lines in one log.
fn passes(sample: &Sample, name: &str, lines: Vec<String>) -> bool {
    sample.write(name, lines);
    let verdict = judge(sample.folder.path()).map_err(|error| error.to_string());
    sample.write(name, sample.logs[name].clone());

    if let Err(error) = &verdict {
        assert!(error.contains(": line ") && !error.contains('\n'), "{error}");
    }
    verdict.is_ok()
}

#[test]
#[ignore = "slow"]
fn each_kind_of_changed_field_is_refused_or_has_a_reason() {
    let sample = Sample::new();
    // For each field of each kind of line, this holds whether the judge accepted a wrong value.
    let mut tried = BTreeMap::new();
    for (name, lines) in &sample.logs {
        for (index, text) in lines.iter().enumerate().skip(1) {
            let line: Value = serde_json::from_str(text).unwrap();
            let mut wrong_values = Vec::new();
            collect_wrong_values(&line, "", &mut wrong_values);
            for (pointer, wrong) in wrong_values {
                // Remove the broker id from the key, so that each field of a registration is tried
                // for only one broker.
                let mut field = pointer.clone();
                for broker in 1..=3 {
                    field = field.replace(&format!("brokers/{broker}"), "brokers");
                }

                tried.entry(format!("{} {field}", kind(&line))).or_insert_with(|| {
                    let mut line = line.clone();
                    *line.pointer_mut(&pointer).unwrap() = wrong;
                    let mut lines = lines.clone();
                    lines[index] = line.to_string();
                    passes(&sample, name, lines)
                });
            }
        }
    }

    let passing: Vec<_> =
        tried.iter().filter(|&(_, &passed)| passed).map(|(field, _)| field).collect();
    let reason = |field: &str| PASSING.iter().find(|(suffix, _)| field.ends_with(suffix));
    let unexplained: Vec<_> = passing.iter().filter(|field| reason(field).is_none()).collect();
    assert!(unexplained.is_empty(), "{unexplained:#?}");

    let used: BTreeSet<_> = passing.iter().filter_map(|field| reason(field)).collect();
    assert_eq!(used.len(), PASSING.len(), "a reason that is not needed");
    // Of the fields that were tried, only these few pass with a wrong value.
    assert_eq!((tried.len(), passing.len()), (760, 16));
}

/// Returns the replica's state if the line is a step.
fn state(line: &Value) -> Option<[&Value; 3]> {
    line.get("step").map(|step| ["log", "followers", "waiting"].map(|field| &step[field]))
}

/// The kinds of event that may be missing from one log, because the run is still possible without
/// them.
const DISPENSABLE: &[(&str, &str)] = &[
    ("created", "another log has it"),
    ("decided", "another log has it"),
    ("deleted", "another log has it"),
    ("read", "no follower took that response"),
    ("step.Reread", "no follower took that response"),
    ("step.Fetch", "it was a consumer's, or changed nothing"),
    ("step.FetchLost", "the fetch is sent once less"),
    ("step.ListOffset", "it changes nothing"),
    ("step.CheckLag", "it found nothing"),
    ("step.Metadata", "a later image or a response tells the same"),
    ("step.AlterPartitionAnswer", "the metadata tells the same"),
];

/// Returns whether a step writes to the log, responds to a producer or proposes an ISR.
fn has_effect(text: &str) -> bool {
    ["Append", "Truncate", "AnswerProduce", "SendAlterPartition"]
        .iter()
        .any(|effect| text.contains(effect))
}

#[test]
#[ignore = "slow"]
fn a_missing_or_misplaced_event_is_refused_or_has_a_reason() {
    let sample = Sample::new();
    // The first two logs are those of broker 1, which leads, crashes, truncates, follows and leads
    // again.
    for (name, lines) in sample.logs.iter().take(2) {
        let values: Vec<Value> =
            lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect();
        for index in 1..lines.len() - 1 {
            let mut dropped = lines.clone();
            let text = dropped.remove(index);
            let kind = kind(&values[index]);
            let has_reason = DISPENSABLE.iter().any(|(prefix, _)| kind.starts_with(prefix));
            if has_effect(&text) || !has_reason {
                assert!(!passes(&sample, name, dropped), "{name}: without line {}", index + 1);
            }

            let mut swapped = lines.clone();
            swapped.swap(index, index + 1);
            if let Some(earlier) = state(&values[index])
                && let Some(later) = state(&values[index + 1])
                && earlier != later
            {
                assert!(!passes(&sample, name, swapped), "{name}: line {} and the next", index + 1);
            }
        }
    }
}

#[test]
fn a_step_of_the_controller_is_in_some_log() {
    let index =
        |text: &String| serde_json::from_str::<Value>(text).unwrap()["decided"]["index"].as_u64();
    let logs = Sample::new().logs;
    let indexes: BTreeSet<u64> = logs.values().flatten().filter_map(index).collect();

    let passes_without = |missing: &&u64| {
        let sample = Sample::new();
        for (name, mut lines) in logs.clone() {
            lines.retain(|line| index(line) != Some(**missing));
            sample.write(&name, lines);
        }
        judge(sample.folder.path()).is_ok()
    };

    // The controller's last few steps may be missing, because no broker has seen their results.
    let first = indexes.iter().find(passes_without);
    assert!(
        indexes.len() > 10 && first.is_none_or(|first| indexes.range(first..).count() <= 3),
        "{first:?} {indexes:?}"
    );
}
