//! A protocol as a file: a base, faults and rules with their sources, and invariants.
//!
//! docs/protocol.schema.json is generated from [`ProtocolFile`], doc comments included.

use std::borrow::Cow;
use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use klog_trace::json::problem;
use klog_trace::usage::plain_text;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::foreign::FileKind;

/// The files that are built in, by name.
pub const SHIPPED: &[(&str, &str)] = &[("fluss-0.9", include_str!("../protocols/fluss-0.9.json"))];

const SCHEMA: &str = "docs/protocol.schema.json";
const MAX_FILE_BYTES: usize = 1 << 20;

/// How a system's replication differs from a protocol that `check` knows.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProtocolFile {
    /// The location of this schema, for editors. `check` ignores it.
    #[serde(rename = "$schema", default)]
    pub schema: Option<String>,
    /// What the file describes, in one line.
    #[serde(default)]
    pub about: String,
    /// The protocol to start from (`check list protocols`). It cannot be another file.
    pub base: String,
    /// The known bugs that the system has.
    #[serde(default)]
    pub faults: Vec<FaultEntry>,
    /// The system's own rules. They apply after the faults.
    #[serde(default)]
    pub rules: Vec<Rule>,
    /// What `check run` and suites check besides the built-in properties, as `--invariant` takes
    /// it: `in-log: all broker: hw <= leo`.
    #[serde(default)]
    pub invariants: Vec<String>,
}

/// A fault, and the evidence for it.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FaultEntry {
    /// The fault's name (`check list faults`).
    pub fault: String,
    /// Where the system does this, such as a function or a bug report.
    pub source: String,
}

/// A rule, and the evidence for it.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleEntry {
    /// The rule as `--rule` takes it: `follower_hw: leo`.
    pub rule: String,
    /// Where the system does this, such as a function or a bug report.
    pub source: String,
}

/// A [`RuleEntry`], which a file may shorten to the rule's text. An untagged enum would not say
/// which field of an entry is wrong.
#[derive(Debug)]
pub struct Rule(pub RuleEntry);

impl JsonSchema for Rule {
    fn schema_name() -> Cow<'static, str> {
        "Rule".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A rule as `--rule` takes it, alone or with its evidence.",
            "anyOf": [{"type": "string"}, generator.subschema_for::<RuleEntry>()],
        })
    }
}

impl<'de> Deserialize<'de> for Rule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(RuleVisitor).map(Self)
    }
}

struct RuleVisitor;

impl<'de> Visitor<'de> for RuleVisitor {
    type Value = RuleEntry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a rule in double quotes, or an object with `rule` and `source`")
    }

    fn visit_str<E>(self, rule: &str) -> Result<RuleEntry, E> {
        Ok(RuleEntry { rule: rule.into(), source: String::new() })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RuleEntry, A::Error> {
        RuleEntry::deserialize(MapAccessDeserializer::new(map))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, fields: A) -> Result<RuleEntry, A::Error> {
        RuleEntry::deserialize(SeqAccessDeserializer::new(fields))
    }
}

impl ProtocolFile {
    pub fn parse(text: &str) -> Result<Self, String> {
        parse_json(text, FileKind::PROTOCOL, SCHEMA)
    }

    pub fn shipped(name: &str) -> Option<Self> {
        let (_, text) = SHIPPED.iter().find(|(known, _)| *known == name)?;
        Some(Self::parse(text).expect("a test reads each shipped file"))
    }

    /// Whether a user means a file rather than a name.
    pub fn is_path(typed: &str) -> bool {
        let has_extension = Path::new(typed)
            .extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("json"));
        has_extension || typed.contains(std::path::is_separator)
    }

    pub fn read(file: &Path) -> Result<String, String> {
        read_json(file, "protocol", SCHEMA)
    }
}

/// Reads a small file that follows a schema, however it was encoded. An error names the file.
pub fn read_json(file: &Path, kind: &str, schema: &str) -> Result<String, String> {
    let name = file.display();
    let mut bytes = Vec::new();
    File::open(file)
        .and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("{name}: {error}; name a file that follows {schema}"))?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(format!("{name}: a {kind} file has at most 1 MiB; split it"));
    }
    plain_text(&bytes)
        .map_err(|line| format!("{name}: line {line}: not UTF-8 text; save it as UTF-8"))
}

/// Parses a file that follows a schema. An error has the line and the remedy, but not the file.
pub fn parse_json<T: DeserializeOwned>(
    text: &str,
    expected: FileKind,
    schema: &str,
) -> Result<T, String> {
    if text.trim().is_empty() {
        return Err(format!("line 1: the file is empty; see {schema}"));
    }
    // serde would also read the fields from an array.
    if text.trim_start().starts_with('[') {
        return Err(format!("line 1: expected an object, not an array; see {schema}"));
    }

    serde_json::from_str(text).map_err(|error| match FileKind::of(text) {
        Some(kind) if kind != expected => kind.instead_of(expected),
        _ => {
            let (line, column) = (error.line(), error.column());
            format!("line {line}, column {column}: {}; see {schema}", problem(&error))
        }
    })
}
