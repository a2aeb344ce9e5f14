//! The style rules that the compiler does not check: line widths, line ends and module comments.
//!
//! Clippy checks the length of functions.

use std::fmt;

use crate::support::{files, is_test_file, read};

const MAX_WIDTH: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// A line fits on the screen: at most [`MAX_WIDTH`] characters.
    LineWidth,
    /// No white space before a line end, and a line end before the end of the file.
    LineEnd,
    /// The sources contain no marker of unfinished work.
    Unfinished,
    /// A module says in its first line what it is for.
    FirstSentence,
}

/// A broken rule.
#[derive(Debug, PartialEq, Eq)]
struct Finding {
    file: String,
    line: usize,
    rule: Rule,
    what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {:?}: {}", self.file, self.line, self.rule, self.what)
    }
}

/// Returns the markers of unfinished work. They are split here so that this file passes the check.
fn unfinished_marks() -> [String; 6] {
    let words = [
        ("to", "do!"),
        ("unimple", "mented!"),
        ("FIX", "ME"),
        ("TO", "DO"),
        ("XX", "X"),
        ("db", "g!"),
    ];
    words.map(|(a, b)| format!("{a}{b}"))
}

fn check_text(file: &str, text: &str) -> Vec<Finding> {
    let finding = |line, rule, what: String| Finding { file: file.to_owned(), line, rule, what };
    let mut found = Vec::new();
    for (i, line) in text.lines().enumerate() {
        if line.ends_with([' ', '\t', '\r']) {
            found.push(finding(i + 1, Rule::LineEnd, "white space at the end".into()));
        }
        let marks = unfinished_marks();
        if let Some(mark) = marks.iter().find(|m| line.contains(m.as_str())) {
            found.push(finding(i + 1, Rule::Unfinished, format!("`{mark}`")));
        }
    }
    if !text.is_empty() && !text.ends_with('\n') {
        let last = text.lines().count();
        found.push(finding(last, Rule::LineEnd, "no line end".into()));
    }
    found
}

fn check_rust(file: &str, text: &str) -> Vec<Finding> {
    let mut found = check_text(file, text);
    let mut add = |line, rule, what| {
        found.push(Finding { file: file.to_owned(), line, rule, what });
    };
    for (i, line) in text.lines().enumerate() {
        let width = line.chars().count();
        if width > MAX_WIDTH {
            add(i + 1, Rule::LineWidth, format!("{width} characters"));
        }
    }
    if is_test_file(file) {
        return found;
    }
    let first = text.lines().next().unwrap_or_default();
    let says = first.strip_prefix("//! ").is_some_and(|s| !s.trim().is_empty());
    if !says {
        let what = "the first line is no `//!` sentence".to_owned();
        add(1, Rule::FirstSentence, what);
    }
    found
}

fn sweep() -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files("") {
        let text = || read(&file);
        match file.rsplit('.').next().unwrap_or_default() {
            "rs" => found.extend(check_rust(&file, &text())),
            "md" | "toml" | "svg" | "json" | "jsonl" => found.extend(check_text(&file, &text())),
            _ => {}
        }
    }
    found.extend(check_text(".ci/run", &read(".ci/run")));
    found
}

#[test]
fn the_house_rules_are_kept() {
    let broken: Vec<String> = sweep().iter().map(ToString::to_string).collect();
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
}

#[test]
fn the_sweep_sees_the_sources() {
    let rust = files(".rs");
    for file in
        ["impl/core/src/replica.rs", "model/protocol/src/rules.rs", "tests/workspace/all/tidy.rs"]
    {
        assert!(rust.iter().any(|f| f == file), "{file} is not swept");
    }
    let documents = files(".md");
    for file in ["README.md", "docs/protocol.md"] {
        assert!(documents.iter().any(|f| f == file), "{file} is not swept");
    }
    assert!(documents.iter().all(|f| !f.starts_with("target/")));
}

#[test]
fn a_planted_offence_is_found() {
    let rules = |found: Vec<Finding>| found.iter().map(|f| (f.line, f.rule)).collect::<Vec<_>>();
    let good = "//! Says what it is for.\n\nfn a() {}\n";
    assert_eq!(check_rust("model/src/a.rs", good), []);
    let mark = unfinished_marks()[0].clone();
    let wide = "x".repeat(MAX_WIDTH + 1);
    let bad = format!("fn a() {{ {mark}() }} \n// {wide}");
    let expected = [
        (1, Rule::LineEnd),
        (1, Rule::Unfinished),
        (2, Rule::LineEnd),
        (2, Rule::LineWidth),
        (1, Rule::FirstSentence),
    ];
    assert_eq!(rules(check_rust("model/src/a.rs", &bad)), expected);
}
