//! Takes the values of figures from what their commands print.

use serde_json::{Value, json};

use super::markdown::verbatim;

/// Parses each output as JSON. An empty one is null.
pub fn documents(outputs: &[String]) -> Result<Vec<Value>, String> {
    let parse = |output: &String| match output.as_str() {
        "" => Ok(Value::Null),
        text => serde_json::from_str(text).map_err(|error| error.to_string()),
    };
    outputs.iter().map(parse).collect()
}

/// Finds the words of `pattern` in the text, and returns the number in place of each `#`.
pub fn numbers(text: &str, pattern: &str) -> Result<Vec<u64>, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let wanted: Vec<&str> = pattern.split_whitespace().collect();
    let read = |window: &[&str]| {
        let mut found = Vec::new();
        for (word, wanted) in window.iter().zip(&wanted) {
            if *wanted == "#" {
                found.push(word.replace(',', "").parse().ok()?);
            } else if word != wanted {
                return None;
            }
        }
        Some(found)
    };
    let found = words.windows(wanted.len()).find_map(read);
    found.ok_or_else(|| format!("the output lacks `{pattern}`"))
}

/// The entries of a list that must not be empty.
pub fn entries<'a>(document: &'a Value, field: &str) -> Result<&'a [Value], String> {
    let list = document[field].as_array().filter(|list| !list.is_empty());
    list.map(Vec::as_slice).ok_or_else(|| format!("the output has no {field}"))
}

fn sum(runs: &[Value], pointer: &str) -> Result<u64, String> {
    let total: Option<u64> = runs.iter().map(|run| run.pointer(pointer)?.as_u64()).sum();
    total.ok_or_else(|| format!("a run has no count at {pointer}"))
}

/// One row for each command of `check`, with its first search and the states of all its searches.
pub fn exhausted(documents: &[Value]) -> Result<Value, String> {
    let row = |document| {
        let runs = entries(document, "runs")?;
        // The exit code of a loss outside the guarantee hides those of both these cases.
        if runs.iter().any(|run| run["verdict"] != "exhausted") {
            return Err("a search is bounded".to_owned());
        }
        // `unreached` lists what the search was meant to reach, but did not.
        if runs.iter().any(|run| entries(run, "unreached").is_ok()) {
            return Err("a search is vacuous".to_owned());
        }
        Ok(json!({"first": runs[0], "states": sum(runs, "/unique")?}))
    };
    documents.iter().map(row).collect()
}

/// The totals of each command of `conform edges --failures`.
pub fn distinct_steps(documents: &[Value]) -> Result<Value, String> {
    let totals = |document| {
        let runs = entries(document, "runs")?;
        Ok(json!({
            "steps": sum(runs, "/edges/executed")?,
            "transitions": sum(runs, "/edges/total")?,
            "differences": sum(runs, "/differences")?,
        }))
    };
    documents.iter().map(totals).collect()
}

/// The scenarios, transitions and states of `check prove --tie`, and the transitions that it skips.
pub fn tie(text: &str) -> Result<Value, String> {
    let tied = "TIED in # scenarios: # edges of the model are steps of the proved system, and the \
                invariant holds in their # states. # of the # kinds of step are taken.";
    // Anything between that summary and the list of untaken steps is about skipped transitions.
    let (text, _) = text.split_once("Not taken:").unwrap_or((text, ""));
    let has_more = !text.trim_end().ends_with("taken.");
    let skipped = if has_more { numbers(text, "# edges are left out,")?[0] } else { 0 };
    Ok(json!({"tied": numbers(text, tied)?, "skipped": skipped}))
}

/// The totals of `conform kafka replay` over all folders (`stored`), and those of its second replay
/// (`again`), which takes the differing traces under Kafka's rules. Both count all traces, those
/// that agree, those that differ, and those that are not applicable.
pub fn kafka_replay(text: &str) -> Result<Value, String> {
    const TOTALS: &str = "of # # agree, # differ, # not applicable,";
    let split = |text, words: &str| {
        str::split_once(text, words).ok_or_else(|| format!("the output lacks `{}`", words.trim()))
    };
    let (_, summary) = split(text, "On the classes of Apache Kafka ")?;
    let (release, summary) = split(summary, ":\n")?;
    let (folders, again) = split(summary, "differing traces")?;

    let mut stored = [0; 4];
    for folder in folders.lines() {
        for (total, count) in stored.iter_mut().zip(numbers(folder, TOTALS)?) {
            *total += count;
        }
    }
    Ok(json!({"release": verbatim(release), "stored": stored, "again": numbers(again, TOTALS)?}))
}

/// The ends of the measures of the benchmark `beside_kafka` that the manual shows, in its order.
const MEASURES: [&str; 8] = [
    ": produce, records/s",
    ": consume, records/s",
    ": librdkafka consumes, records/s",
    "1 partition: CPU per consumed record, µs",
    "CPU per GB that librdkafka consumes, s",
    "CPU per record alone, ms",
    "idle partitions, ms",
    "new partitions: time, s",
];

/// The medians in some rows of that benchmark's table, and its last line, the machine. A row looks
/// like `| 100 B: produce, records/s | 100 | 412 (400 to 420) | 4.12× |`.
pub fn beside_kafka(text: &str) -> Result<Value, String> {
    let median = |cell: &str| verbatim(cell.split(' ').next().unwrap_or(cell));
    let mut rows = Vec::new();
    for wanted in MEASURES {
        let earlier = rows.len();
        for line in text.lines() {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            if let ["", measure, kafka, klog, ratio, ""] = cells[..]
                && measure.ends_with(wanted)
                && ratio.ends_with('×')
            {
                rows.push([verbatim(measure), median(kafka), median(klog), verbatim(ratio)]);
            }
        }
        if rows.len() == earlier {
            return Err(format!("no row that ends in `{wanted}` has a ratio"));
        }
    }

    let machine = text.lines().last().unwrap_or_default();
    Ok(json!({"rows": rows, "machine": verbatim(machine)}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_only_between_their_words() {
        assert_eq!(numbers("in 7 steps, in 1,024\nstates.", "in # states."), Ok(vec![1024]));
        assert!(numbers("in some states.", "in # states.").is_err());
        assert!(numbers("in 7 steps.", "in # states.").is_err());
    }

    #[test]
    fn a_bounded_or_vacuous_search_is_no_figure() {
        let good = json!({"verdict": "exhausted", "unique": 4});
        let with = |run: &Value| exhausted(&[json!({"runs": [good, run]})]);
        assert_eq!(with(&good).unwrap()[0]["states"], 8);
        assert!(with(&json!({"verdict": "bounded", "unique": 4})).is_err());
        assert!(with(&json!({"verdict": "exhausted", "unique": 4, "unreached": ["a"]})).is_err());
    }

    #[test]
    fn the_second_replay_on_kafka_is_counted_apart() {
        let totals = "of 6, 3 agree, 2 differ, 1 not applicable, 0 unexplained; 9 steps agree";
        let text = format!(
            "On the classes of Apache Kafka 4.4.0:\na: {totals}\nb: {totals}\n\
             differing traces, rerun under kafka-4.x: {totals}\n"
        );
        let values = kafka_replay(&text).unwrap();
        assert_eq!(values["stored"], json!([12, 6, 4, 2]));
        assert_eq!(values["again"], json!([6, 3, 2, 1]));
    }

    #[test]
    fn each_measure_beside_kafka_needs_a_ratio() {
        let row = |measure| format!("| B{measure} | 100 | 412 (400 to 420) | 4.12× |\n");
        let table = MEASURES.map(row).concat();
        let values = beside_kafka(&table).unwrap();
        let expected = ["B: consume, records/s", "100", "412", "4.12×"].map(verbatim);
        assert_eq!(values["rows"][1], json!(expected));
        assert!(beside_kafka(&table.replacen("4.12×", "", 1)).is_err());
    }
}
