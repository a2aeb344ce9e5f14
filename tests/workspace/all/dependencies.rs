//! Which crate may depend on which. Model and implementation may share vocabulary and the reader of
//! settings, but no logic of the protocol.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::{files, metadata, read, root};

/// The workspace members (and `stateright`) that each member may depend on, by kind of dependency.
/// Only the crates in tests/ depend on both the model and the implementation.
const ALLOWED: &[(&str, Kind, &[&str])] = &[
    ("klog", Kind::Normal, &["klog-core", "klog-host", "klog-quorum", "klog-settings"]),
    ("klog", Kind::Dev, &["klog-launch"]),
    ("klog-core", Kind::Normal, &[]),
    ("klog-host", Kind::Normal, &[]),
    (
        "klog-mutated",
        Kind::Normal,
        &["klog", "klog-core", "klog-host", "klog-quorum", "klog-settings"],
    ),
    ("klog-quorum", Kind::Normal, &["klog-host"]),
    ("klog-quorum", Kind::Dev, &["stateright"]),
    ("klog-model", Kind::Normal, &["klog-protocol", "klog-search", "klog-studies"]),
    ("klog-model", Kind::Dev, &["klog-trace"]),
    ("levelwise-timely", Kind::Normal, &["levelwise"]),
    ("levelwise-timely", Kind::Dev, &["stateright"]),
    (
        "klog-check",
        Kind::Normal,
        &[
            "klog-drill",
            "klog-proof",
            "klog-protocol",
            "klog-search",
            "klog-settings",
            "klog-show",
            "klog-studies",
            "klog-terms",
            "klog-trace",
            "levelwise",
            "levelwise-timely",
            "stateright",
        ],
    ),
    ("klog-drill", Kind::Normal, &["klog-protocol", "klog-search", "klog-terms"]),
    ("levelwise", Kind::Normal, &["stateright"]),
    ("levelwise-tests", Kind::Dev, &["levelwise", "stateright"]),
    ("klog-proof", Kind::Normal, &["klog-protocol", "klog-search", "klog-show", "klog-terms"]),
    ("klog-protocol", Kind::Normal, &["klog-terms", "stateright"]),
    (
        "klog-search",
        Kind::Normal,
        &["klog-protocol", "klog-terms", "levelwise", "levelwise-timely", "stateright"],
    ),
    ("klog-search", Kind::Dev, &["klog-studies"]),
    (
        "klog-studies",
        Kind::Normal,
        &[
            "klog-protocol",
            "klog-search",
            "klog-terms",
            "levelwise",
            "levelwise-timely",
            "stateright",
        ],
    ),
    ("klog-show", Kind::Normal, &["klog-terms"]),
    (
        "klog-model-tests",
        Kind::Dev,
        &[
            "klog-protocol",
            "klog-search",
            "klog-studies",
            "klog-terms",
            "levelwise",
            "levelwise-timely",
        ],
    ),
    ("klog-conform", Kind::Normal, &["klog-harness", "klog-mutated", "klog-replay", "klog-sim"]),
    (
        "klog-conform",
        Kind::Dev,
        &[
            "klog",
            "klog-check",
            "klog-drill",
            "klog-host",
            "klog-launch",
            "klog-proof",
            "klog-protocol",
            "klog-search",
            "klog-show",
            "klog-studies",
            "klog-terms",
            "klog-trace",
            "stateright",
        ],
    ),
    (
        "klog-harness",
        Kind::Normal,
        &[
            "klog",
            "klog-check",
            "klog-drill",
            "klog-host",
            "klog-launch",
            "klog-mutated",
            "klog-protocol",
            "klog-replay",
            "klog-search",
            "klog-settings",
            "klog-sim",
            "klog-studies",
            "klog-terms",
            "levelwise",
        ],
    ),
    ("klog-programs", Kind::Normal, &["klog", "klog-check", "klog-conform"]),
    ("klog-launch", Kind::Normal, &[]),
    ("klog-settings", Kind::Normal, &[]),
    ("klog-replay", Kind::Normal, &["klog", "klog-mutated", "klog-protocol", "klog-terms"]),
    (
        "klog-sim",
        Kind::Normal,
        &[
            "klog",
            "klog-host",
            "klog-launch",
            "klog-mutated",
            "klog-protocol",
            "klog-quorum",
            "klog-terms",
            "stateright",
        ],
    ),
    ("klog-trace", Kind::Normal, &["klog-terms"]),
    ("klog-terms", Kind::Normal, &[]),
];

/// The only external crates that `klog-terms` may depend on.
const EXTERNAL_CRATES_OF_TERMS: &[&str] =
    &["encoding_rs", "schemars", "serde", "serde_json", "thiserror"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Normal,
    Dev,
    Build,
}

/// One dependency: the crate `from` depends on the crate `to`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    from: String,
    kind: Kind,
    to: String,
}

/// Returns every dependency of every member, given the output of `cargo metadata`.
fn edges(metadata: &Value) -> BTreeSet<Edge> {
    let name_of = |item: &Value| item["name"].as_str().expect("cargo names things").to_owned();
    let mut edges = BTreeSet::new();
    for package in metadata["packages"].as_array().expect("a list of packages") {
        for dependency in package["dependencies"].as_array().expect("a list of dependencies") {
            let kind = match dependency["kind"].as_str() {
                Some("dev") => Kind::Dev,
                Some("build") => Kind::Build,
                _ => Kind::Normal,
            };
            edges.insert(Edge { from: name_of(package), kind, to: name_of(dependency) });
        }
    }
    edges
}

fn members(metadata: &Value) -> BTreeSet<String> {
    let packages = metadata["packages"].as_array().expect("a list of packages");
    let name = |package: &Value| package["name"].as_str().map(str::to_owned);
    packages.iter().filter_map(name).collect()
}

/// Returns a message for each dependency that is not allowed.
fn forbidden_edges(metadata: &Value) -> Vec<String> {
    let members = members(metadata);
    let mut wrong = Vec::new();
    for Edge { from, kind, to } in edges(metadata) {
        let needs_a_row = members.contains(&to) || to == "stateright";
        let has_a_row = ALLOWED.iter().any(|(member, row_kind, allowed)| {
            *member == from && *row_kind == kind && allowed.contains(&to.as_str())
        });
        if needs_a_row && !has_a_row {
            wrong.push(format!("{from} may not depend on {to} ({kind:?})"));
        }

        // Any other external crate is allowed, except in the vocabulary that both sides share.
        let is_external_in_terms = !needs_a_row && from == "klog-terms" && kind == Kind::Normal;
        if is_external_in_terms && !EXTERNAL_CRATES_OF_TERMS.contains(&to.as_str()) {
            wrong.push(format!("{from} takes {to}, which is more than it needs to describe"));
        }
    }
    wrong
}

#[test]
fn model_and_code_meet_in_one_place() {
    let metadata = metadata();
    assert_eq!(forbidden_edges(&metadata), Vec::<String>::new());

    // The table is exact: it lists every member, and no dependency that is gone.
    let known: BTreeSet<String> = ALLOWED.iter().map(|(member, ..)| (*member).to_owned()).collect();
    assert_eq!(members(&metadata), known, "a member without a row in ALLOWED, or one too many");
    let edges = edges(&metadata);
    for (from, kind, all) in ALLOWED {
        for to in *all {
            let edge = Edge { from: (*from).to_owned(), kind: *kind, to: (*to).to_owned() };
            assert!(edges.contains(&edge), "{from} does not use {to} any more");
        }
    }
}

#[test]
fn the_core_needs_only_serde_and_thiserror() {
    let manifest = read("impl/core/Cargo.toml");
    let (shipped, _) = manifest.split_once("[dev-dependencies]").unwrap();
    assert_eq!(
        entries(shipped, "dependencies"),
        [("serde.workspace", "true"), ("thiserror.workspace", "true")]
    );
}

#[test]
fn a_planted_edge_is_found() {
    // The metadata of a workspace with one dependency. Cargo gives a normal one the kind `null`.
    let with = |from: &str, kind: Value, to: &str| {
        let package = |name: &str| {
            let edge = json!({"name": to, "kind": kind});
            let all = if name == from { vec![edge] } else { vec![] };
            json!({"name": name, "dependencies": all})
        };
        let names = ["klog", "klog-terms", "klog-protocol", "klog-replay"];
        json!({"packages": names.map(package)})
    };
    assert_eq!(forbidden_edges(&with("klog-protocol", Value::Null, "klog-terms")).len(), 0);
    assert_eq!(forbidden_edges(&with("klog-replay", Value::Null, "klog-protocol")).len(), 0);
    assert_eq!(forbidden_edges(&with("klog", Value::Null, "serde")).len(), 0);

    let forbidden = [
        ("klog", Value::Null, "klog-terms"),
        ("klog", json!("dev"), "klog-protocol"),
        ("klog", json!("build"), "stateright"),
        ("klog-protocol", json!("dev"), "klog"),
        ("klog-protocol", Value::Null, "klog-replay"),
        ("klog-terms", Value::Null, "klog-protocol"),
        ("klog-terms", Value::Null, "clap"),
        ("klog-replay", json!("build"), "klog-protocol"),
    ];
    for (from, kind, to) in forbidden {
        assert_eq!(forbidden_edges(&with(from, kind, to)).len(), 1, "{from} -> {to}");
    }
}

/// Returns the `name = value` lines of a manifest's `[<table>]`, and of any table whose name ends
/// with `-<table>`. So `dependencies` also covers `dev-dependencies`.
fn entries<'a>(manifest: &'a str, table: &str) -> Vec<(&'a str, &'a str)> {
    let mut inside = false;
    let mut found = Vec::new();
    for line in manifest.lines() {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            inside = name == table || name.ends_with(&format!("-{table}"));
        } else if inside && let Some((name, value)) = line.split_once('=') {
            found.push((name.trim(), value.trim()));
        }
    }
    found
}

/// Returns whether a manifest entry inherits its dependency from `[workspace.dependencies]`.
fn is_from_table(name: &str, value: &str) -> bool {
    (name.ends_with(".workspace") && value == "true") || value.contains("workspace = true")
}

#[test]
fn every_dependency_comes_from_the_table_of_the_workspace() {
    let mut used = BTreeSet::new();
    for file in files("/Cargo.toml") {
        let manifest = read(&file);
        let all = entries(&manifest, "dependencies");
        assert!(!all.is_empty(), "{file} depends on nothing?");
        for (name, value) in all {
            assert!(is_from_table(name, value), "{file}: `{name} = {value}`");
            used.insert(name.trim_end_matches(".workspace").to_owned());
        }
    }

    // In turn, some member uses each entry of the table, apart from two of our own crates.
    let manifest = read("Cargo.toml");
    for (name, _) in entries(&manifest, "workspace.dependencies") {
        let own = ["klog-conform", "klog-model"].contains(&name);
        assert!(own || used.contains(name), "nobody uses `{name}` of the table");
    }
}

/// Returns the crates that Cargo builds by default, with their features. `kinds` lists the
/// dependency kinds to follow.
fn resolved(kinds: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(root()).args(["tree", "--prefix=none", "--format={p} {f}"]);
    let output = cargo.args(["--edges", kinds]).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("cargo speaks UTF-8");
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

/// If the tests enabled more features of a crate, `cargo test` and `cargo run` would each build
/// that crate and its dependents.
#[test]
fn tests_and_binaries_share_one_build_of_every_dependency() {
    let (tests, binaries) = (resolved("normal,build,dev"), resolved("normal,build"));
    let twice: Vec<_> = binaries.difference(&tests).collect();
    assert!(twice.is_empty(), "name their features in tests/Cargo.toml: {twice:?}");
}

/// Each mutant patches a line of `impl/src`, and fails to build if that line is edited. Such a
/// failure must not break the default build.
#[test]
fn plain_cargo_commands_build_every_member_but_the_mutants_and_the_installer() {
    let built = resolved("normal,build,dev");
    let is_built = |name: &String| built.iter().any(|line| line.starts_with(&format!("{name} v")));
    let left_out: Vec<_> =
        members(&metadata()).into_iter().filter(|name| !is_built(name)).collect();
    assert_eq!(left_out, ["klog-mutated", "klog-programs"]);
}

#[test]
fn a_dependency_outside_the_table_is_found() {
    let manifest = "[package]\nname = \"a\"\n[dependencies]\nserde.workspace = true\n\
                    rand = \"0.9\"\n[dev-dependencies]\nclap = { workspace = true }\n\
                    x = { path = \"y\" }\n";
    let outside: Vec<_> = entries(manifest, "dependencies")
        .into_iter()
        .filter(|(name, value)| !is_from_table(name, value))
        .map(|(name, _)| name)
        .collect();
    assert_eq!(outside, ["rand", "x"]);
}
