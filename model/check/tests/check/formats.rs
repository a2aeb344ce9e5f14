//! Reports, suite files and traces conform to their published schemas.
//!
//! The JSON schemas in `docs/` are generated from the Rust types. This file has a small validator
//! for them ([`refused`]), and one for JUnit's XML. Each validator also has a test that it rejects
//! bad input.

use std::collections::BTreeMap;
use std::fs;

use klog_check::formats::{Document, Line};
use klog_check::suite::SuiteFile;
use klog_support::{exit, files, golden, read, run};
use klog_trace::trace::{Header, Start, Step};
use klog_verify::protocol_file::{ProtocolFile, SHIPPED};
use roxmltree::Node;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

// Commands whose search finds a loss, is cut short, or has no end.
const LOSS: [&str; 5] = ["run", "--scenario", "one-crash", "--protocol", "kafka-0.10"];
const CUT: [&str; 5] = ["run", "--scenario", "one-crash", "--max-states", "500"];
const ENDLESS: [&str; 5] =
    ["run", "--scenario", "both-lose-power", "--fault", "elect-inactive-last-leader"];

/// Returns one schema that covers both `--format json` and `--format jsonl`.
fn schema() -> Value {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    let document = generator.subschema_for::<Document<'_>>();
    let line = generator.subschema_for::<Line<'_>>();
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "klog-check/1: the document of --format json, or one line of --format jsonl",
        "anyOf": [document, line],
        "$defs": generator.take_definitions(true),
    })
}

#[test]
fn the_schema_is_made_from_the_types() {
    let text = serde_json::to_string_pretty(&schema()).expect("a schema is plain data");
    golden("docs/check.schema.json", &(text + "\n"));
}

fn suite_schema() -> Value {
    let generator = SchemaSettings::draft2020_12().into_generator();
    generator.into_root_schema_for::<SuiteFile>().into()
}

#[test]
fn the_schema_of_a_suite_is_made_from_the_types() {
    let text = serde_json::to_string_pretty(&suite_schema()).expect("a schema is plain data");
    golden("docs/suite.schema.json", &(text + "\n"));
}

#[test]
fn the_schema_of_a_protocol_file_is_made_from_the_types() {
    let generator = SchemaSettings::draft2020_12().into_generator();
    let schema: Value = generator.into_root_schema_for::<ProtocolFile>().into();
    let text = serde_json::to_string_pretty(&schema).expect("a schema is plain data");
    golden("docs/protocol.schema.json", &(text + "\n"));
    for (name, text) in SHIPPED {
        let value = serde_json::from_str(text).expect(name);
        assert_eq!(refused(&schema, &schema, &value, ""), Vec::<String>::new(), "{name}");
    }
}

#[test]
fn a_suite_of_ones_own_is_measured_by_what_it_expects() {
    let schema = suite_schema();
    let example = read("model/examples/suite.json");
    let value = serde_json::from_str(&example).expect("the example is JSON");
    assert_eq!(refused(&schema, &schema, &value, ""), Vec::<String>::new());
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("suite.json");
    let ran = |text: &str| {
        fs::write(&file, text).expect("a file");
        run("check", &["suite", file.to_str().expect("UTF-8")])
    };
    let met = ran(&example);
    assert_eq!((met.code, met.err.as_str()), (Some(exit::OK), ""), "{}", met.out);
    assert!(met.out.contains("VIOLATED committed-survives in 9"), "{}", met.out);
    let other = ran(&example.replace("\"steps\": 9", "\"steps\": 8"));
    assert_eq!(other.code, Some(exit::UNEXPECTED), "{}", other.out);
    assert!(other.out.contains("NOT AS EXPECTED"), "{}", other.out);

    // Each mistake in the file is reported with its line.
    for (from, to, line, what) in [
        ("one-crash", "one-crush", 2, "unknown scenario `one-crush`: did you mean `one-crash`?"),
        ("\"steps\": 9", "\"steps\": -9", 3, "see docs/suite.schema.json"),
        ("\"steps\": 9", "\"step\": 9", 3, "unknown field `step`"),
        ("\"crashes\": 0", "\"crashes\": 99", 4, "99 is not in 0..=20"),
        ("\"holds\"", "\"witnessed\"", 4, "name a witness"),
    ] {
        assert!(example.contains(from), "the example has no {from}");
        let bad = ran(&example.replacen(from, to, 1));
        assert_eq!((bad.code, bad.out.as_str()), (Some(exit::BAD_INPUT), ""), "{to}: {}", bad.err);
        assert!(bad.err.contains(&format!("line {line}")), "{to}: {}", bad.err);
        assert!(bad.err.contains(what) && bad.err.lines().count() == 1, "{to}: {}", bad.err);
    }
}

/// Returns the schema violations in a value. Supports only the keywords that our schemas use, and
/// fails on any other, so that none is ignored.
///
/// `root` is the whole schema, in which a `$ref` is looked up. `schema` is the part of it that
/// applies to `value`, and `path` says where `value` is in its document.
pub fn refused(root: &Value, schema: &Value, value: &Value, path: &str) -> Vec<String> {
    let Some(schema) = schema.as_object() else {
        return if schema == &json!(false) { vec![format!("{path}: not allowed")] } else { vec![] };
    };
    let require = |is_good: bool, why: &Value| {
        if is_good { vec![] } else { vec![format!("{path}: {value} is not {why}")] }
    };
    let against_each = |alternatives: &Value| {
        let alternatives = alternatives.as_array().expect("a list of schemas").iter();
        alternatives.map(|alternative| refused(root, alternative, value, path)).collect::<Vec<_>>()
    };

    let empty = serde_json::Map::new();
    let fields = value.as_object().unwrap_or(&empty);
    let known = schema.get("properties").and_then(Value::as_object).unwrap_or(&empty);
    let check_keyword = |(keyword, argument): (&String, &Value)| match keyword.as_str() {
        "$ref" => {
            let pointer = argument.as_str().expect("a pointer").trim_start_matches('#');
            refused(root, root.pointer(pointer).expect("it leads somewhere"), value, path)
        }
        "type" => {
            let kinds = argument.as_array().cloned().unwrap_or_else(|| vec![argument.clone()]);
            require(
                kinds.iter().any(|kind| has_type(value, kind.as_str().expect("a word"))),
                argument,
            )
        }
        "const" => require(value == argument, argument),
        "enum" => require(argument.as_array().expect("a list").contains(value), argument),
        "minimum" => require(value.as_f64() >= argument.as_f64() || !value.is_number(), argument),
        "maximum" => require(value.as_f64() <= argument.as_f64() || !value.is_number(), argument),
        "anyOf" => {
            let violations = against_each(argument);
            if violations.iter().any(Vec::is_empty) { vec![] } else { violations.concat() }
        }
        "oneOf" => {
            let violations = against_each(argument);
            let matching = violations.iter().filter(|found| found.is_empty()).count();
            if matching == 1 { vec![] } else { violations.concat() }
        }
        "items" => {
            let items = value.as_array().into_iter().flatten().zip(0..);
            items
                .flat_map(|(item, index)| refused(root, argument, item, &format!("{path}/{index}")))
                .collect()
        }
        "required" if value.is_object() => {
            let names = argument.as_array().expect("a list").iter().filter_map(Value::as_str);
            let missing = names.filter(|name| !fields.contains_key(*name));
            missing.map(|name| format!("{path}: no `{name}`")).collect()
        }
        "properties" => {
            let present = known
                .iter()
                .filter_map(|(name, argument)| Some((name, argument, fields.get(name)?)));
            present
                .flat_map(|(name, argument, field)| {
                    refused(root, argument, field, &format!("{path}/{name}"))
                })
                .collect()
        }
        "additionalProperties" => {
            let others = fields.iter().filter(|(name, _)| !known.contains_key(*name));
            others
                .flat_map(|(name, field)| refused(root, argument, field, &format!("{path}/{name}")))
                .collect()
        }
        "$schema" | "title" | "description" | "format" | "required" | "$defs" | "default" => vec![],
        other => panic!("this test does not know the keyword `{other}`"),
    };
    schema.iter().flat_map(check_keyword).collect()
}

fn has_type(value: &Value, kind: &str) -> bool {
    match kind {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "null" => value.is_null(),
        "number" => value.is_number(),
        "integer" => value.is_u64() || value.is_i64(),
        other => panic!("there is no type `{other}`"),
    }
}

#[test]
#[ignore = "slow"]
fn what_is_printed_fits_the_schema() {
    let schema = schema();
    for command in [LOSS, CUT, ENDLESS] {
        let document = run("check", &[&command[..], &["--format", "json"]].concat()).out;
        let document: Value = serde_json::from_str(&document).expect("one document");
        assert_eq!(refused(&schema, &schema, &document, ""), Vec::<String>::new());
        let rows = document["runs"][0]["properties"].as_array().expect("a list").len();

        let lines = run("check", &[&command[..], &["--format", "jsonl"]].concat()).out;
        let lines: Vec<Value> =
            lines.lines().map(|line| serde_json::from_str(line).expect("a JSON line")).collect();
        assert_eq!(lines.len(), rows + 1, "a line for each property, and one for the run");
        for line in &lines {
            assert_eq!(refused(&schema, &schema, line, ""), Vec::<String>::new());
        }
    }
}

#[test]
#[ignore = "slow"]
fn what_the_schema_forbids_is_found() {
    let schema = schema();
    let document = run("check", &[&LOSS[..], &["--format", "json"]].concat()).out;
    let document: Value = serde_json::from_str(&document).expect("one document");
    let bad: [(&str, &str, Value); 5] = [
        ("", "exit", json!("12")),
        ("", "colour", json!("red")),
        ("/runs/0", "unique", json!(-1)),
        ("/runs/0/properties/0", "result", json!("lost")),
        ("/runs/0/bounds", "brokers", Value::Null),
    ];
    for (place, field, value) in bad {
        let mut changed = document.clone();
        let object = changed.pointer_mut(place).and_then(Value::as_object_mut).expect("an object");
        object.insert(field.to_owned(), value);
        assert_ne!(
            refused(&schema, &schema, &changed, ""),
            Vec::<String>::new(),
            "{place} {field}"
        );
    }
}

/// An element of the schema that Jenkins publishes for JUnit's files (junit-10.xsd of its xUnit
/// plugin).
struct Element {
    name: &'static str,
    /// The attributes that it must have.
    required: &'static [&'static str],
    /// The other attributes that it may have.
    optional: &'static [&'static str],
    children: &'static [&'static str],
    may_have_text: bool,
}

/// An element that holds only text, and may say what kind of outcome it is.
const fn outcome(name: &'static str) -> Element {
    Element {
        name,
        required: &[],
        optional: &["type", "message"],
        children: &[],
        may_have_text: true,
    }
}

const JUNIT: [Element; 7] = [
    Element {
        name: "testsuites",
        required: &[],
        optional: &["name", "time", "tests", "failures", "errors"],
        children: &["testsuite"],
        may_have_text: false,
    },
    Element {
        name: "testsuite",
        required: &["name", "tests", "failures", "errors"],
        optional: &[
            "group",
            "time",
            "skipped",
            "timestamp",
            "hostname",
            "id",
            "package",
            "file",
            "log",
            "url",
        ],
        children: &["testsuite", "properties", "testcase", "system-out", "system-err"],
        may_have_text: false,
    },
    Element {
        name: "testcase",
        required: &["name"],
        optional: &["time", "classname", "group"],
        children: &["skipped", "error", "failure", "system-out", "system-err"],
        may_have_text: false,
    },
    outcome("failure"),
    outcome("error"),
    outcome("skipped"),
    Element {
        name: "system-out",
        required: &[],
        optional: &[],
        children: &[],
        may_have_text: true,
    },
];

/// Returns the schema violations in an element and its descendants.
fn against_junit(node: Node<'_, '_>) -> Vec<String> {
    let name = node.tag_name().name();
    let Some(Element { required, optional, children, may_have_text, .. }) =
        JUNIT.iter().find(|element| element.name == name)
    else {
        return vec![format!("there is no element {name}")];
    };
    let mut wrong = Vec::new();
    for missing in required.iter().filter(|attribute| !node.has_attribute(**attribute)) {
        wrong.push(format!("{name} has no {missing}"));
    }
    for attribute in node.attributes() {
        if !required.contains(&attribute.name()) && !optional.contains(&attribute.name()) {
            wrong.push(format!("{name} may not have {}", attribute.name()));
        }
        let is_number = attribute.value().bytes().all(|b| b.is_ascii_digit() || b == b'.');
        if attribute.name() == "time" && !is_number {
            wrong.push(format!("{} is no time", attribute.value()));
        }
    }
    for child in node.children() {
        if child.is_text() && !may_have_text && !child.text().unwrap_or_default().trim().is_empty()
        {
            wrong.push(format!("{name} may not have text"));
        } else if child.is_element() && !children.contains(&child.tag_name().name()) {
            wrong.push(format!("{name} may not have {}", child.tag_name().name()));
        } else if child.is_element() {
            wrong.extend(against_junit(child));
        }
    }
    wrong
}

#[test]
#[ignore = "slow"]
fn the_file_of_junit_keeps_to_its_schema_and_counts_right() {
    for (command, code, marks) in [
        (LOSS, exit::VIOLATION, &["failure", "skipped"][..]),
        (CUT, exit::INCOMPLETE, &["failure", "skipped"]),
        (ENDLESS, exit::VIOLATION, &["failure", "skipped"]),
    ] {
        let ran = run("check", &[&command[..], &["--format", "junit"]].concat());
        assert_eq!(ran.code, Some(code), "{}", ran.err);
        let file = roxmltree::Document::parse(&ran.out).expect("XML");
        let root = file.root_element();
        assert_eq!((root.tag_name().name(), against_junit(root)), ("testsuites", vec![]));

        // The counts that the suite declares are those of its elements.
        let suite = root.children().find(Node::is_element).expect("a suite");
        let count = |name: &str| suite.descendants().filter(|node| node.has_tag_name(name)).count();
        let declared: BTreeMap<&str, usize> = suite
            .attributes()
            .filter_map(|attribute| Some((attribute.name(), attribute.value().parse().ok()?)))
            .collect();
        assert_eq!(declared["tests"], count("testcase"));
        assert_eq!((declared["failures"], declared["errors"]), (count("failure"), count("error")));
        assert_eq!(declared["skipped"], count("skipped"));

        let mut present = vec!["failure", "skipped", "error"];
        present.retain(|name| count(name) > 0);
        assert_eq!(present, marks);

        // Only a violation comes with a table of steps.
        for failure in suite.descendants().filter(|node| node.has_tag_name("failure")) {
            let kind = if code == exit::INCOMPLETE { "inconclusive" } else { "violation" };
            assert_eq!(failure.attribute("type"), Some(kind));
            let has_steps = failure.text().is_some_and(|steps| steps.contains("\n   1  "));
            assert_eq!(has_steps, kind == "violation");
        }
    }
}

#[test]
fn what_the_rules_of_junit_forbid_is_found() {
    for (text, wrong) in [
        ("<testsuites><testcase name='a'/></testsuites>", "testsuites may not have testcase"),
        ("<testcase/>", "testcase has no name"),
        ("<testcase name='a' colour='red'/>", "testcase may not have colour"),
        ("<testcase name='a'>b</testcase>", "testcase may not have text"),
        ("<testcase name='a' time='1 s'/>", "1 s is no time"),
        ("<report/>", "there is no element report"),
    ] {
        let file = roxmltree::Document::parse(text).expect("XML");
        assert_eq!(against_junit(file.root_element()), [wrong]);
    }
}

const TRACE_SCHEMA: &str = "docs/trace.schema.json";

/// Returns one schema for the three kinds of line. No object in it allows additional properties.
fn trace_schema() -> Value {
    let mut generator = SchemaSettings::draft2020_12().into_generator();
    let lines = [
        ("header", Header::json_schema(&mut generator)),
        ("start", Start::json_schema(&mut generator)),
        ("step", Step::json_schema(&mut generator)),
    ];
    let mut definitions = generator.take_definitions(true);
    for (name, schema) in lines {
        definitions.insert(name.to_owned(), schema.into());
    }
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "klog-trace, versions 1 to 7: one line of a trace",
        "description": "Line 1 is a header, line 2 the start, every later line a step.",
        "oneOf": [
            {"$ref": "#/$defs/header"},
            {"$ref": "#/$defs/start"},
            {"$ref": "#/$defs/step"},
        ],
        "$defs": definitions,
    })
}

#[test]
fn the_trace_schema_is_made_from_the_types() {
    let text = serde_json::to_string_pretty(&trace_schema()).expect("a schema is plain data");
    golden(TRACE_SCHEMA, &(text + "\n"));
}

/// Collects the paths of the object schemas that allow additional properties.
fn open_objects(value: &Value, path: &str, found: &mut Vec<String>) {
    if let Some(object) = value.as_object() {
        let is_schema = object.get("properties").is_some_and(Value::is_object);
        if is_schema && object.get("additionalProperties") != Some(&Value::Bool(false)) {
            found.push(path.to_owned());
        }
        for (key, inner) in object {
            open_objects(inner, &format!("{path}/{key}"), found);
        }
    }
    for (i, inner) in value.as_array().into_iter().flatten().enumerate() {
        open_objects(inner, &format!("{path}/{i}"), found);
    }
}

#[test]
fn every_object_of_the_trace_schema_is_closed() {
    let mut found = Vec::new();
    open_objects(&trace_schema(), "", &mut found);
    assert_eq!(found, Vec::<String>::new());
    open_objects(&json!({"a": {"properties": {"b": true}}}), "", &mut found);
    assert_eq!(found, ["/a"]);
}

/// Every key in a committed trace is in the schema, so a renamed field cannot go unnoticed.
#[test]
fn the_trace_schema_knows_every_key_of_the_committed_traces() {
    fn collect(value: &Value, keys: &mut std::collections::BTreeSet<String>) {
        match value {
            Value::Object(object) => {
                // The keys of `brokers` in a step are broker ids.
                let named = object.keys().filter(|key| key.parse::<u8>().is_err());
                keys.extend(named.cloned());
                object.values().for_each(|inner| collect(inner, keys));
            }
            Value::Array(list) => list.iter().for_each(|inner| collect(inner, keys)),
            _ => {}
        }
    }
    let text = read(TRACE_SCHEMA);
    let mut keys = std::collections::BTreeSet::new();
    let others = ["/drills.jsonl", "-logs/", "/seeds/", "/searched-"];
    let is_trace = |file: &String| !others.iter().any(|part| file.contains(part));
    for file in files(".jsonl").into_iter().filter(is_trace) {
        for line in read(&file).lines() {
            collect(&serde_json::from_str(line).expect("a line is JSON"), &mut keys);
        }
    }
    assert!(keys.len() > 40, "only {keys:?}");
    for key in keys {
        assert!(text.contains(&format!("\"{key}\"")), "the schema does not know `{key}`");
    }
}
