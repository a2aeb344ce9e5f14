//! The style rules that neither rustfmt nor clippy checks.

use crate::support::{files, read};

const MAX_WIDTH: usize = 100;

/// The marks of unfinished work. They are split here, so that this file passes the check.
const UNFINISHED: [&str; 3] = [concat!("FIX", "ME"), concat!("TO", "DO"), concat!("XX", "X")];

/// Returns a message for each rule that a file breaks.
fn broken_rules(file: &str, text: &str) -> Vec<String> {
    let is_rust = file.rsplit('.').next() == Some("rs");
    let mut broken = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if line.ends_with([' ', '\t', '\r']) {
            broken.push(format!("{file}:{number}: white space at the end"));
        }
        if UNFINISHED.iter().any(|mark| line.contains(mark)) {
            broken.push(format!("{file}:{number}: unfinished work"));
        }
        // rustfmt leaves long comments, strings and macros as they are.
        if is_rust && line.chars().count() > MAX_WIDTH {
            broken.push(format!("{file}:{number}: over {MAX_WIDTH} characters"));
        }
    }

    if !text.is_empty() && !text.ends_with('\n') {
        broken.push(format!("{file}: no line end after the last line"));
    }
    if is_rust && !is_test_file(file) && !text.starts_with("//! ") {
        broken.push(format!("{file}: the first line does not say what the module is for"));
    }
    broken
}

/// Returns whether a file holds nothing but tests or benchmarks.
fn is_test_file(file: &str) -> bool {
    ["/tests/", "/benches/", "/workspace/", "/tests.rs"].iter().any(|part| file.contains(part))
}

#[test]
fn the_house_rules_are_kept() {
    let endings = [".rs", ".md", ".toml", ".svg", ".json", ".jsonl"];
    let mut checked: Vec<String> = endings.into_iter().flat_map(files).collect();
    checked.push(".ci/run".to_owned());
    for expected in ["impl/core/src/replica.rs", "README.md", "docs/protocol.md"] {
        assert!(checked.iter().any(|file| file == expected), "{expected} is not checked");
    }

    let broken: Vec<_> = checked.iter().flat_map(|file| broken_rules(file, &read(file))).collect();
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
}

#[test]
fn a_planted_offence_is_found() {
    let good = "//! Says what it is for.\n\nfn a() {}\n";
    assert_eq!(broken_rules("model/src/a.rs", good), [""; 0]);

    let breaks_every_rule = format!("// {} \n// {}", UNFINISHED[0], "x".repeat(MAX_WIDTH));
    assert_eq!(broken_rules("model/src/a.rs", &breaks_every_rule).len(), 5);
}
