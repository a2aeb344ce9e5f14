//! Which crate may depend on which. Model and implementation may share vocabulary and the reader of
//! settings, but no logic of the protocol.

use std::collections::BTreeSet;

use crate::support::{files, read};

/// The dependencies that cross from one top folder to another without being of `tests`, which may
/// use anything. Each has the start of both folders.
const CROSSINGS: [(&str, &str); 3] =
    [("model", "traces"), ("impl", "traces/settings"), ("impl", "tests/launch")];

/// The only crates that the vocabulary of both sides may depend on.
const FOR_TRACES: [&str; 8] = [
    "clap",
    "encoding_rs",
    "java-properties",
    "schemars",
    "serde",
    "serde_json",
    "textwrap",
    "thiserror",
];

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

/// Returns the folder of a member of the workspace, or `None` for any other crate.
fn folder_of(name: &str) -> Option<String> {
    let manifest = read("Cargo.toml");
    let table = entries(&manifest, "workspace.dependencies");
    let (_, value) = table.into_iter().find(|(known, _)| *known == name)?;
    Some(value.split_once("path = \"")?.1.split('"').next()?.to_owned())
}

/// Whether the package in the folder `from` may depend on this crate.
fn is_allowed(from: &str, name: &str) -> bool {
    let top = from.split('/').next().unwrap();
    match folder_of(name) {
        _ if top == "tests" => true,
        None if top == "traces" => FOR_TRACES.contains(&name),
        // The quorum's tests have a small model of their own.
        None => name != "stateright" || top == "model" || from == "impl/quorum",
        Some(to) => {
            let crosses =
                |&(source, target): &(&str, &str)| top == source && to.starts_with(target);
            to.starts_with(top) || CROSSINGS.iter().any(crosses)
        }
    }
}

#[test]
fn model_and_code_meet_only_in_tests() {
    for file in files("/Cargo.toml") {
        let from = file.trim_end_matches("/Cargo.toml");
        for (name, _) in entries(&read(&file), "dependencies") {
            let name = name.trim_end_matches(".workspace");
            assert!(is_allowed(from, name), "{file} may not depend on {name}");
        }
    }
}

#[test]
fn a_planted_dependency_is_found() {
    for (from, to) in [("model", "klog-trace"), ("tests", "klog-model"), ("impl", "serde")] {
        assert!(is_allowed(from, to), "{from} -> {to}");
    }
    for (from, to) in [
        ("impl", "klog-trace"),
        ("impl/core", "klog-model"),
        ("impl", "stateright"),
        ("impl", "klog-conform"),
        ("model", "klog"),
        ("model/check", "klog-conform"),
        ("traces", "klog-model"),
        ("traces", "stateright"),
    ] {
        assert!(!is_allowed(from, to), "{from} -> {to}");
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

/// Returns whether a manifest entry inherits its dependency from `[workspace.dependencies]`.
fn is_from_table(name: &str, value: &str) -> bool {
    (name.ends_with(".workspace") && value == "true") || value.contains("workspace = true")
}

#[test]
fn every_dependency_comes_from_the_table_of_the_workspace() {
    let mut used = BTreeSet::new();
    for file in files("/Cargo.toml") {
        let manifest = read(&file);
        // An example with a workspace of its own cannot read the table.
        if manifest.contains("\n[workspace]\n") {
            continue;
        }
        let all = entries(&manifest, "dependencies");
        assert!(!all.is_empty(), "{file} depends on nothing?");
        for (name, value) in all {
            assert!(is_from_table(name, value), "{file}: `{name} = {value}`");
            used.insert(name.trim_end_matches(".workspace").to_owned());
        }
    }

    // In turn, some member uses each entry of the table.
    let manifest = read("Cargo.toml");
    for (name, _) in entries(&manifest, "workspace.dependencies") {
        assert!(used.contains(name), "nobody uses `{name}` of the table");
    }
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
