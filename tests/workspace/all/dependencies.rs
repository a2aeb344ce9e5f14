//! Which crate may depend on which. Model and implementation may share vocabulary, but no logic.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use crate::support::{files, metadata, read, root};

/// The workspace members (and `stateright`) that each member may depend on, by kind of dependency.
/// Only the crates in tests/ depend on both the model and the implementation.
const ALLOWED: &[(&str, Kind, &[&str])] = &[
    ("klog", Kind::Normal, &["klog-core", "klog-host", "klog-quorum"]),
    ("klog", Kind::Dev, &["klog-launch"]),
    ("klog-core", Kind::Normal, &[]),
    ("klog-host", Kind::Normal, &[]),
    ("klog-mutated", Kind::Normal, &["klog", "klog-core", "klog-host", "klog-quorum"]),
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
            "klog-sim",
            "klog-studies",
            "klog-terms",
            "levelwise",
        ],
    ),
    ("klog-programs", Kind::Normal, &["klog", "klog-check", "klog-conform"]),
    ("klog-launch", Kind::Normal, &[]),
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
const TRACE_OUTSIDE: &[&str] = &["schemars", "serde", "serde_json", "thiserror"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Normal,
    Dev,
    Build,
}

/// Returns every dependency as (dependent crate, kind, crate that it depends on).
fn edges(metadata: &Value) -> BTreeSet<(String, Kind, String)> {
    let text = |v: &Value| v.as_str().expect("cargo names things").to_owned();
    let packages = metadata["packages"].as_array().expect("a list of packages");
    let of_package = |package: &Value| {
        let from = text(&package["name"]);
        let all = package["dependencies"].as_array().expect("a list of dependencies");
        let edge = |d: &Value| {
            let kind = match d["kind"].as_str() {
                Some("dev") => Kind::Dev,
                Some("build") => Kind::Build,
                _ => Kind::Normal,
            };
            (from.clone(), kind, text(&d["name"]))
        };
        all.iter().map(edge).collect::<Vec<_>>()
    };
    packages.iter().flat_map(of_package).collect()
}

fn members(metadata: &Value) -> BTreeSet<String> {
    let packages = metadata["packages"].as_array().expect("a list of packages");
    let name = |p: &Value| p["name"].as_str().map(str::to_owned);
    packages.iter().filter_map(name).collect()
}

/// Returns a message for each dependency that is not allowed.
fn forbidden_edges(metadata: &Value) -> Vec<String> {
    let members = members(metadata);
    let mut wrong = Vec::new();
    for (from, kind, to) in edges(metadata) {
        let watched = members.contains(&to) || to == "stateright";
        let rows = ALLOWED.iter().filter(|row| (row.0, row.1) == (from.as_str(), kind));
        let allowed = rows.flat_map(|row| row.2).any(|a| *a == to);
        if watched && !allowed {
            wrong.push(format!("{from} may not depend on {to} ({kind:?})"));
        }
        let outside = !watched && from == "klog-terms" && kind == Kind::Normal;
        if outside && !TRACE_OUTSIDE.contains(&to.as_str()) {
            wrong.push(format!("{from} takes {to}, which is more than it needs to describe"));
        }
    }
    wrong
}

#[test]
fn model_and_code_meet_in_one_place() {
    let metadata = metadata();
    assert_eq!(forbidden_edges(&metadata), Vec::<String>::new());
    let known: BTreeSet<String> = ALLOWED.iter().map(|row| row.0.to_owned()).collect();
    assert_eq!(members(&metadata), known, "a member without a row in ALLOWED, or one too many");
    let edges = edges(&metadata);
    for (from, kind, all) in ALLOWED {
        for to in *all {
            let edge = ((*from).to_owned(), *kind, (*to).to_owned());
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

/// Returns the entries of `[<table>]`, and of any table whose name ends with `-<table>`.
fn entries<'a>(manifest: &'a str, table: &str) -> Vec<(&'a str, &'a str)> {
    let mut inside = false;
    let mut found = Vec::new();
    for line in manifest.lines() {
        if let Some(name) = line.strip_prefix('[').and_then(|l| l.strip_suffix(']')) {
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
    let is_built = |name: &String| built.iter().any(|it| it.starts_with(&format!("{name} v")));
    let left_out: Vec<_> = members(&metadata()).into_iter().filter(|it| !is_built(it)).collect();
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
        .map(|e| e.0)
        .collect();
    assert_eq!(outside, ["rand", "x"]);
}
