//! Runs the `klog` binary, and converts its JSON to the format of the Java side's responses.

use std::fmt::Write;
use std::path::Path;
use std::process::{Command, Output};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

pub fn klog(command: &str, paths: &[&Path], options: &[&str]) -> Output {
    let mut klog = Command::new(env!("CARGO_BIN_EXE_klog"));
    klog.arg(command).args(paths).args(options).output().unwrap()
}

/// Returns a command's standard output, or its status and error if it failed.
pub fn printed(output: Output) -> Result<String, String> {
    let tells_of_loss = String::from_utf8_lossy(&output.stderr).contains(" gone");
    // A command that reports lost records exits with 1, although it has done its job.
    let expected_code = i32::from(tells_of_loss);
    if output.status.code() == Some(expected_code) {
        return Ok(String::from_utf8(output.stdout).unwrap());
    }
    Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim()))
}

/// Returns the lines of `klog dump-log`.
pub fn dump_all(path: &Path) -> Result<Vec<Value>, String> {
    let lines = printed(klog("dump-log", &[path], &["--records", "--format", "json"]))?;
    Ok(lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
}

/// Runs `klog dump-log` on a partition or a file.
pub fn dump(path: &Path) -> Result<Value, String> {
    let [line] = dump_all(path)?.try_into().map_err(|_| "not one line of JSON")?;
    Ok(line)
}

pub fn list(array: &Value) -> &[Value] {
    array.as_array().unwrap_or_else(|| panic!("{array} is no list"))
}

pub fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or_else(|| panic!("{value} is no number"))
}

/// Encodes a key or value from klog's dump as `klog.beside.Hex` does.
pub fn hex(data: &Value) -> Value {
    let bytes = match data {
        Value::Null => return Value::Null,
        Value::String(text) => text.clone().into_bytes(),
        _ => BASE64_STANDARD.decode(data["base64"].as_str().unwrap()).unwrap(),
    };
    let digits = bytes.iter().fold(String::from("x"), |mut digits, byte| {
        write!(digits, "{byte:02x}").unwrap();
        digits
    });
    digits.into()
}

pub fn from_hex(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// Reduces a record from klog's dump to its offset, timestamp, key, value and headers.
pub fn record(record: &Value) -> Value {
    let headers =
        list(&record["headers"]).iter().map(|header| json!([header["key"], hex(&header["value"])]));
    json!({
        "offset": record["offset"], "timestamp": record["timestamp"],
        "key": hex(&record["key"]), "value": hex(&record["value"]),
        "headers": headers.collect::<Vec<_>>(),
    })
}

/// Returns what a consumer must read from a dumped partition, in the format of
/// `klog.beside.Consumed`.
pub fn consumable(dump: &Value, isolation: &str) -> Value {
    let committed_only = isolation == "read_committed";
    let start = number(&dump["start"]);
    let batches = list(&dump["batches"]);

    // A consumer of committed records stops before the first open transaction.
    let open = batches.iter().find(|batch| committed_only && batch["transaction"] == "open");
    let end = match open {
        Some(batch) => number(&batch["base"]).max(start),
        None => number(&dump["leo"]),
    };

    let mut records = Vec::new();
    for batch in batches {
        if batch["control"] == true || committed_only && batch["transaction"] == "aborted" {
            continue;
        }
        for mut consumed in list(&batch["contents"]).iter().map(record) {
            consumed["epoch"] = batch["epoch"].clone();
            consumed["timestamp_type"] = batch["timestamp_type"].clone();
            records.push(consumed);
        }
    }
    records.retain(|record| (start..end).contains(&number(&record["offset"])));
    json!({"start": start, "end": end, "records": records})
}

/// Describes the first place where klog's JSON lacks or contradicts a value in Kafka's.
pub fn difference(kafka: &Value, klog: &Value) -> Option<String> {
    let short = |value: &Value| value.to_string().chars().take(300).collect::<String>();
    match (kafka, klog) {
        (Value::Object(fields), Value::Object(ours)) => fields.iter().find_map(|(name, value)| {
            let found = match ours.get(name) {
                Some(ours) => difference(value, ours)?,
                None => format!(": Kafka {}, klog nothing", short(value)),
            };
            Some(format!(".{name}{found}"))
        }),
        (Value::Array(theirs), Value::Array(ours)) => {
            for (index, (their_item, our_item)) in theirs.iter().zip(ours).enumerate() {
                if let Some(found) = difference(their_item, our_item) {
                    return Some(format!("[{index}]{found}"));
                }
            }
            // If one list is longer, this is its first extra item.
            let extra = short(theirs.get(ours.len()).or(ours.get(theirs.len()))?);
            Some(format!(": Kafka has {}, klog {}; next {extra}", theirs.len(), ours.len()))
        }
        _ => (kafka != klog).then(|| format!(": Kafka {}, klog {}", short(kafka), short(klog))),
    }
}

#[test]
fn a_difference_is_found_at_any_depth() {
    let kafka = json!({"batches": [{"base": 1, "key": null}]});
    let found = |batches| difference(&kafka, &json!({"batches": batches}));
    assert_eq!(found(json!([{"base": 1, "key": null, "more": 2}])), None);
    assert_eq!(found(json!([{"base": 2}])).unwrap(), ".batches[0].base: Kafka 1, klog 2");
    assert!(found(json!([{"base": 1}])).is_some());
    assert!(found(json!([])).is_some());
    assert!(found(json!([{"base": 1, "key": null}, {}])).is_some());
}
