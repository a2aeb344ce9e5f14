//! Tests every format on every committed trace, and on names that contain markup.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::Value;

use super::*;
use crate::tests::committed;

fn exported(trace: &Trace, name: &str) -> String {
    export(trace, Format::by_name(name).expect("a format"))
}

/// Calls `check` with each trace's name, the trace, and its export.
fn for_each_trace(format: &str, check: impl Fn(&str, &Trace, &str)) {
    for (name, trace) in committed() {
        let text = exported(&trace, format);
        assert!(text.ends_with('\n'), "{name}");
        check(&name, &trace, &text);
    }
}

/// Returns a trace whose header contains text that the export formats must escape.
fn hostile() -> Trace {
    let (_, mut trace) = committed().into_iter().next().expect("a stored trace");
    trace.header.protocol = "own:\"#;&lt;--\\ [[x]] </b> **\n%%{end}\r é".into();
    trace.header.property = "end\nend; @enduml".into();
    trace.header.verdict = "violated".into();
    trace
}

/// Whether `#` and `;` occur only in numeric escapes.
fn is_escaped(line: &str) -> bool {
    let mut pieces = line.split('#');
    let plain = pieces.next().is_some_and(|piece| !piece.contains(';'));
    plain
        && pieces.all(|piece| {
            let number = piece.split_once(';');
            number.is_some_and(|(number, rest)| {
                number.bytes().all(|b| b.is_ascii_digit()) && !rest.contains(';')
            })
        })
}

fn assert_mermaid(name: &str, trace: &Trace, text: &str) {
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some("sequenceDiagram"), "{name}");
    let mut steps = 0;
    for line in lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        let known = matches!(words[0], "title:" | "participant" | "Note" | "rect" | "end");
        assert!(known || words[0].contains("->>"), "{name}: {line}");
        assert!(is_escaped(line), "{name}: {line}");
        if line.contains(&format!(": {}. ", steps + 1)) {
            steps += 1;
        }
    }
    assert_eq!(steps, trace.steps.len(), "{name}");
}

#[test]
fn each_diagram_of_one_trace_has_its_steps_and_escapes_its_names() {
    let trace = hostile();
    assert_mermaid("hostile", &trace, &exported(&trace, "mermaid"));
    assert_plantuml("hostile", &trace, &exported(&trace, "plantuml"));
    assert_dot("hostile", &trace, &exported(&trace, "dot"));
}

#[test]
#[ignore = "slow"]
fn mermaid_has_a_line_for_each_step() {
    for_each_trace("mermaid", assert_mermaid);
    let trace = hostile();
    assert_mermaid("hostile", &trace, &exported(&trace, "mermaid"));
}

fn assert_plantuml(name: &str, trace: &Trace, text: &str) {
    let body = text.strip_prefix("@startuml\n").and_then(|t| t.strip_suffix("@enduml\n"));
    let mut steps = 0;
    for line in body.unwrap_or_else(|| panic!("{name}: no frame")).lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let known = matches!(words[0], "title" | "participant" | "note");
        assert!(known || words[1] == "->", "{name}: {line}");
        assert!(is_escaped(&line.replace("#FFDCDC", "").replace('&', "")), "{name}: {line}");
        if line.contains(&format!(" : {}. ", steps + 1)) {
            steps += 1;
        }
    }
    assert_eq!(steps, trace.steps.len(), "{name}");
}

#[test]
#[ignore = "slow"]
fn plantuml_has_a_line_for_each_step() {
    for_each_trace("plantuml", assert_plantuml);
    let trace = hostile();
    assert_plantuml("hostile", &trace, &exported(&trace, "plantuml"));
}

/// The line without its quoted strings; `None` if one is unterminated.
fn unquoted(line: &str) -> Option<String> {
    let line = line.replace("\\\\", "").replace("\\\"", "");
    let pieces: Vec<&str> = line.split('"').collect();
    (pieces.len() % 2 == 1).then(|| pieces.into_iter().step_by(2).collect())
}

/// Asserts that each step is a node, which an edge reaches from an earlier one. A node's line is
/// like `s3 [label=".."];`, and an edge's like `s2 -> s3 [label=".."];`. `s0` is the start.
fn assert_dot(name: &str, trace: &Trace, text: &str) {
    let body = text.strip_prefix("digraph trace {\n").and_then(|t| t.strip_suffix("}\n"));
    // The number of nodes declared so far, and the target of each edge.
    let mut nodes = 0;
    let mut reached = vec![0];
    for line in body.unwrap_or_else(|| panic!("{name}: no frame")).lines() {
        let bare = unquoted(line).unwrap_or_else(|| panic!("{name}: {line}"));
        let number = |node: &str| node.trim().trim_start_matches('s').parse::<usize>().ok();
        let statement = bare.split('[').next().unwrap_or_default();
        if let Some((from, to)) = statement.split_once("->") {
            let from = number(from).expect("a step");
            let to = number(to).expect("a step");
            assert!(from < to && to < nodes, "{name}: {line}");
            reached.push(to);
        } else if let Some(step) = number(statement) {
            assert_eq!(step, nodes, "{name}");
            nodes += 1;
        }
        assert!(bare.ends_with(';'), "{name}: {line}");
    }
    reached.dedup();
    assert_eq!(reached, (0..=trace.steps.len()).collect::<Vec<_>>(), "{name}");
}

#[test]
#[ignore = "slow"]
fn dot_has_a_forward_edge_to_each_step() {
    for_each_trace("dot", assert_dot);
    let trace = hostile();
    assert_dot("hostile", &trace, &exported(&trace, "dot"));
}

/// Whether two values in Apalache's Informal Trace Format (ITF) have the same TLA+ type.
///
/// ITF writes a sequence as an array, a tuple as `{"#tup": [..]}`, a function as `{"#map": [[key,
/// value], ..]}`, and a variant as `{"tag": .., "value": ..}`. A set (`#set`) and an integer
/// (`#bigint`) are objects with one field, and are compared like records. Null matches nothing, and
/// records must have the same fields. Variants with different tags always match.
fn same_type(one: &Value, other: &Value) -> bool {
    let by_position = |one: &Value, other: &Value| {
        let (Some(one), Some(other)) = (one.as_array(), other.as_array()) else { return false };
        one.len() == other.len() && one.iter().zip(other).all(|(one, other)| same_type(one, other))
    };
    match (one, other) {
        (Value::String(_), Value::String(_)) | (Value::Bool(_), Value::Bool(_)) => true,
        (Value::Array(one), Value::Array(other)) => {
            let all: Vec<_> = one.iter().chain(other).collect();
            all.iter().all(|item| same_type(all[0], item))
        }
        (Value::Object(fields), Value::Object(others)) if fields.keys().eq(others.keys()) => {
            let is_variant = fields.contains_key("tag");
            if fields.contains_key("#tup") {
                by_position(&one["#tup"], &other["#tup"])
            } else if fields.contains_key("#map") {
                let entries = [&one["#map"], &other["#map"]].map(|m| m.as_array().expect("pairs"));
                let all: Vec<_> = entries.into_iter().flatten().collect();
                all.iter().all(|entry| by_position(all[0], entry))
            } else {
                is_variant && one["tag"] != other["tag"]
                    || fields.iter().all(|(name, value)| same_type(value, &others[name]))
            }
        }
        _ => false,
    }
}

#[test]
#[ignore = "slow"]
fn itf_states_are_complete_and_of_one_type() {
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    let strip = |state: &Value| {
        let mut state = state.clone();
        state.as_object_mut().expect("a state").remove("#meta");
        state
    };
    // Every state of every trace must have the type of one arbitrary state.
    let reference = strip(&parse(&exported(&hostile(), "itf"))["states"][0]);
    for_each_trace("itf", |name, trace, text| {
        let itf = parse(text);
        let vars = itf["vars"].as_array().expect("names").iter().map(|v| v.as_str().expect("one"));
        let states = itf["states"].as_array().expect("states");
        assert_eq!(states.len(), trace.steps.len() + 1, "{name}");
        for state in states {
            let state = strip(state);
            assert!(state.as_object().expect("a state").keys().eq(vars.clone()), "{name}");
            assert!(same_type(&reference, &state), "{name}: {}", state["step"]);
        }

        // Each broker that a step changes has its new log in the state after that step.
        for (step, state) in trace.steps.iter().zip(&states[1..]) {
            for (id, view) in &step.brokers {
                // The entries are in the order of the brokers' ids, which begin at 1.
                let entry = &state["brokers"]["#map"][usize::from(*id) - 1];
                let (shown_id, shown_broker) = (&entry[0], &entry[1]);
                assert_eq!(shown_id["#bigint"], id.to_string(), "{name}");
                let length = shown_broker["log"].as_array().map(Vec::len);
                assert_eq!(length, Some(view.log.len()), "{name}, step {}", step.step);
            }
        }
    });
}

/// Collects the keys of all objects within a value.
fn add_keys(value: &Value, keys: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            keys.extend(fields.keys().cloned());
            fields.values().for_each(|field| add_keys(field, keys));
        }
        Value::Array(items) => items.iter().for_each(|item| add_keys(item, keys)),
        _ => {}
    }
}

#[test]
fn itf_states_have_every_field_of_a_trace() {
    // A role and a report are variants, whose tag is no field. An image has its assignment inline.
    let renamed = ["is", "assignment", "log-end", "log-start", "records"];
    let mut all = BTreeSet::new();
    for (name, trace) in committed() {
        let mut in_trace = BTreeSet::new();
        for step in &trace.steps {
            let nodes = (step.brokers.values().collect::<Vec<_>>(), &step.controller);
            add_keys(&serde_json::json!(nodes), &mut in_trace);
        }
        in_trace.retain(|key| !renamed.contains(&key.as_str()));
        // A trace whose fields have all been seen before adds nothing.
        if in_trace.is_subset(&all) {
            continue;
        }

        let mut in_export = BTreeSet::new();
        add_keys(&serde_json::from_str(&exported(&trace, "itf")).expect("JSON"), &mut in_export);
        let missing: Vec<_> = in_trace.difference(&in_export).collect();
        assert!(missing.is_empty(), "{name}: {missing:?}");
        all.extend(in_trace);
    }
    for field in ["checks", "objection", "snapshot", "late_report", "dispute", "epoch_starts"] {
        assert!(all.contains(field), "no trace has {field}");
    }
}

#[test]
#[ignore = "slow"]
fn a_rust_test_embeds_the_trace() {
    let holds = |name: &str, trace: &Trace, text: &str| {
        let (_, rest) = text.split_once("const TRACE: &str = r").expect("the trace");
        let (marks, rest) = rest.split_once('"').expect("a literal");
        let (held, rest) = rest.split_once(&format!("\"{marks};\n")).expect("its end");
        assert_eq!(held, trace.to_text(), "{name}");
        assert!(!held.contains(&format!("\"{marks}")), "{name}");
        assert!(rest.contains("#[test]"), "{name}");
    };
    for_each_trace("rust-test", holds);
    let trace = hostile();
    holds("hostile", &trace, &exported(&trace, "rust-test"));
}

/// `UPDATE_GOLDEN=1` rewrites the golden files.
#[test]
fn exports_match_the_golden_files() {
    let examples = [
        ("mermaid", "join-isr-while-fenced"),
        ("plantuml", "join-isr-while-fenced"),
        ("dot", "join-isr-while-fenced"),
        ("itf", "acknowledge-on-append"),
    ];
    let traces = committed();
    for (format, name) in examples {
        let file = format!("diverge/{name}.jsonl");
        let (_, trace) = traces.iter().find(|(name, _)| *name == file).expect("a trace");
        let text = exported(trace, format);
        let extension = Format::by_name(format).expect("a format").extension;
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/export/examples");
        let path = folder.join(format!("{name}.{extension}"));
        if std::env::var_os("UPDATE_GOLDEN").is_some_and(|v| v == "1") {
            fs::write(&path, &text).expect("a file that can be written");
        }
        let golden = fs::read_to_string(&path).unwrap_or_default();
        assert!(golden == text, "{name}.{extension} is out of date; UPDATE_GOLDEN=1 writes it");
    }
}
