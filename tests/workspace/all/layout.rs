//! The broker's modules are layered. A parent module's comment lists its submodules in a table, and
//! each submodule may use only those listed below it. The model's protocol uses nothing from
//! the search.

use crate::support::{files, read};

/// Returns the modules in the table of a module comment, in order.
fn table(text: &str) -> Vec<&str> {
    let rows = text.lines().filter_map(|line| line.strip_prefix("//! | `"));
    rows.filter_map(|row| Some(row.split_once(".rs`")?.0)).collect()
}

fn without_comments(text: &str) -> String {
    text.lines().filter(|it| !it.trim().starts_with("//")).collect()
}

/// Returns each name that follows `prefix` in the code. For `prefix{a, b}` it returns both names.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let name = |it: &'a str| it.trim().split(|c: char| !c.is_alphanumeric() && c != '_').next();
    let paths = code.split(prefix).skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(list) => list.split('}').next().unwrap().split(',').collect(),
        None => vec![rest],
    });
    paths.filter_map(name).collect()
}

/// Returns the file's layering violations: each use of a module that comes earlier in `order`, and
/// each use of a name that the parent module re-exports.
fn upward(folder: &str, order: &[&str], file: &str, text: &str) -> Vec<String> {
    let below = file.strip_prefix(&format!("impl/src/{folder}/")).unwrap();
    let own = below.split(['/', '.']).next().unwrap();
    let at = order.iter().position(|it| *it == own).unwrap_or_else(|| panic!("{file} has no row"));
    // Skip the inline tests, where `super` refers to the file's own module.
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code = without_comments(text);
    let mut used = names_after(&code, &format!("crate::{}::", folder.replace('/', "::")));
    used.extend(names_after(&code, &"super::".repeat(below.split('/').count())));
    used.retain(|name| !order[at..].contains(name));
    used.iter().map(|name| format!("{file} uses {name}")).collect()
}

#[test]
fn a_file_of_the_broker_uses_only_those_below_it() {
    for folder in ["server", "server/steps"] {
        let head = read(&format!("impl/src/{folder}.rs"));
        let mut all = files(".rs");
        all.retain(|it| it.starts_with(&format!("impl/src/{folder}/")));
        assert!(all.len() > 10, "{all:?}");
        let found = all.iter().flat_map(|it| upward(folder, &table(&head), it, &read(it)));
        assert_eq!(found.collect::<Vec<_>>(), Vec::<String>::new());
    }
}

#[test]
fn the_protocol_does_not_use_the_rest_of_the_model() {
    let head = read("model/src/protocol.rs");
    let own = [names_after(&head, "mod "), vec!["protocol", "deprecated"]].concat();
    let mut found = Vec::new();
    for file in files(".rs").iter().filter(|it| it.starts_with("model/src/protocol")) {
        let code = without_comments(&read(file));
        let foreign = names_after(&code, "crate::").into_iter().filter(|it| !own.contains(it));
        found.extend(foreign.map(|name| format!("{file} uses {name}")));
    }
    // The one exception: the macro that defines the rules also generates their mutants, so that no
    // rule can lack them.
    assert_eq!(found, ["model/src/protocol/rules.rs uses mutants"]);
}

#[test]
fn a_planted_circle_is_found() {
    let order = table("//! | `top.rs` | a |\n//! | `middle.rs` | b |\n//! | `bottom.rs` | c |");
    let found = |file, text| upward("server", &order, file, text).len();
    assert_eq!(found("impl/src/server/middle.rs", "use super::bottom::A;"), 0);
    assert_eq!(found("impl/src/server/middle.rs", "use super::{bottom, top};"), 1);
    assert_eq!(found("impl/src/server/middle.rs", "use super::Exported;"), 1);
    assert_eq!(found("impl/src/server/middle/part.rs", "use crate::server::top::A;"), 1);
}
