//! The broker's modules are layered. A parent module's comment lists its submodules in a table, and
//! each submodule may use only those listed below it.

use crate::support::{files, read};

/// Returns the modules in the table of a module comment, in order.
fn table(text: &str) -> Vec<&str> {
    let rows = text.lines().filter_map(|line| line.strip_prefix("//! | `"));
    rows.filter_map(|row| row.split_once(".rs`")).map(|(module, _)| module).collect()
}

fn without_comments(text: &str) -> String {
    text.lines().filter(|line| !line.trim().starts_with("//")).collect()
}

/// Returns each name that follows `prefix` in the code. For `prefix{a, b}` it returns both names.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let name = |path: &'a str| path.trim().split(|c: char| !c.is_alphanumeric() && c != '_').next();
    let paths = code.split(prefix).skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(list) => list.split('}').next().unwrap().split(',').collect(),
        None => vec![rest],
    });
    paths.filter_map(name).collect()
}

/// Returns the file's layering violations: each use of a module that comes earlier in `order`, and
/// each use of a name that the parent module re-exports.
///
/// `folder` is the parent module's path below `impl/src`, and `order` lists its submodules from the
/// top layer down. `file` is a path from the workspace root, and `text` its contents.
fn upward(folder: &str, order: &[&str], file: &str, text: &str) -> Vec<String> {
    // Find the file's layer. Both `a.rs` and `a/b.rs` belong to the submodule `a`.
    let relative = file.strip_prefix(&format!("impl/src/{folder}/")).unwrap();
    let own = relative.split(['/', '.']).next().unwrap();
    let layer = order
        .iter()
        .position(|module| *module == own)
        .unwrap_or_else(|| panic!("{file} has no row"));

    // Skip the inline tests, where `super` refers to the file's own module.
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code = without_comments(text);

    // The file can name the parent module from the crate's root, or with one `super` per level.
    let from_root = format!("crate::{}::", folder.replace('/', "::"));
    let from_here = "super::".repeat(relative.split('/').count());
    let mut used = names_after(&code, &from_root);
    used.extend(names_after(&code, &from_here));
    used.retain(|name| !order[layer..].contains(name));
    used.iter().map(|name| format!("{file} uses {name}")).collect()
}

#[test]
fn a_file_of_the_broker_uses_only_those_below_it() {
    for folder in ["server", "server/steps"] {
        let head = read(&format!("impl/src/{folder}.rs"));
        let mut all = files(".rs");
        all.retain(|file| file.starts_with(&format!("impl/src/{folder}/")));
        assert!(all.len() > 10, "{all:?}");
        let found = all.iter().flat_map(|file| upward(folder, &table(&head), file, &read(file)));
        assert_eq!(found.collect::<Vec<_>>(), Vec::<String>::new());
    }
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
