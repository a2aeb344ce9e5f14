//! The broker's modules are layered. A parent module's comment lists its submodules in a table, and
//! each submodule may use only those listed below it. No code uses the facades in `compat`.
//!
//! A *facade* keeps the API of an earlier release, for programs that were written against it. Its
//! types are *closed*: they can gain no field or variant. The project's own code uses the *open*
//! types, which can. The tests here search the sources as text.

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

/// The released crates that only re-export. Users import from them, and the project does not.
const REEXPORTING: [&str; 3] = ["klog_trace::", "klog_model::", "klog_conform::"];

/// The facade of `klog` has no module of its own, so its items are listed here: each row has the
/// start of a path, and the closed or moved items that may follow it.
const CLOSED_IN_KLOG: [(&str, &[&str]); 4] = [
    ("klog::", &["log", "data", "disk", "compare", "demo", "dump", "operator"]),
    ("replica::io::", &["Input", "Effect"]),
    ("wire::", &["Api", "Request", "RequestHeader", "RequestMessage", "ResponseMessage"]),
    ("wire::", &["decode_request", "decode_versioned_request"]),
];

/// The files that may use a facade: the start of their path, and the reason.
const MAY_USE_A_FACADE: [(&str, &str); 8] = [
    ("model/show/src/export.rs", "it writes a test for a user's crate"),
    ("impl/src/witness/line.rs", "a process log stores the closed inputs and effects"),
    ("tests/simulator/src/judge", "it reads process logs"),
    ("tests/simulator/src/simulator/copies.rs", "it reads process logs"),
    ("tests/simulator/src/simulator/run/cluster.rs", "it reads process logs"),
    ("tests/workspace/all/judge", "it writes process logs"),
    ("impl/src/node/error.rs", "the released `NodeError` has the closed `Api`"),
    ("impl/src/wire/tests/released.rs", "it tests the facade"),
];

/// Returns each item of a facade that a file names. A module may re-export its own facade.
fn facade_items(file: &str, text: &str) -> Vec<String> {
    let is_reexport =
        |line: &&str| line.trim().starts_with("pub use ") && line.contains("compat::");
    let lines: Vec<_> = text.lines().filter(|line| !is_reexport(line)).collect();
    let code = without_comments(&lines.join("\n"));

    let mut found = Vec::new();
    // Reports each name that follows `prefix` in the code, if `is_facade` holds for it.
    let mut note = |prefix: &str, is_facade: &dyn Fn(&str) -> bool| {
        let names = names_after(&code, prefix).into_iter().filter(|name| is_facade(name));
        found.extend(names.map(|name| format!("{file} uses {prefix}{name}")));
    };

    note("compat::", &|_| true);
    for prefix in REEXPORTING {
        // The examples of those crates are written as a user would write them. Elsewhere, a program
        // may only call their `main`.
        let allowed = if file.contains("/examples/") { "open" } else { "main" };
        note(prefix, &|name| name != allowed);
    }
    for (prefix, closed) in CLOSED_IN_KLOG {
        // Within `klog` itself, its paths begin with `crate::`.
        let prefix =
            if prefix == "klog::" && file.starts_with("impl/src/") { "crate::" } else { prefix };
        note(prefix, &|name| closed.contains(&name));
    }
    found
}

#[test]
fn nothing_uses_a_facade_without_a_reason() {
    let mut unused_exemptions = MAY_USE_A_FACADE.to_vec();
    let mut found = Vec::new();
    for file in files(".rs") {
        // The quorum depends on no released crate, and has a `wire::Request` of its own.
        let is_unrelated = file.starts_with("impl/quorum/") || file.ends_with("all/layout.rs");
        if file.contains("/compat") || is_unrelated {
            continue;
        }

        let items = facade_items(&file, &read(&file));
        if !MAY_USE_A_FACADE.iter().any(|(allowed, _)| file.starts_with(allowed)) {
            found.extend(items);
        } else if !items.is_empty() {
            unused_exemptions.retain(|(allowed, _)| !file.starts_with(allowed));
        }
    }
    assert_eq!(found, [""; 0]);
    assert_eq!(unused_exemptions, []);
}

/// Released lists that a function has replaced, because they cannot grow.
const FROZEN: [&str; 5] =
    ["Action::KINDS", "Fault::ALL", "Property::ALL", "Rules::TABLE", "WITNESSES"];

/// The files that may read such a list: a part of their path, and the reason.
const MAY_READ_A_FROZEN_LIST: [(&str, &str); 5] = [
    ("/compat", "the facades have only released entries"),
    ("/twin", "the TLA+ port has types of the same names"),
    ("traces/terms/src/witness.rs", "it defines the list"),
    ("model/search/src/lib.rs", "it keeps counts within the released kinds"),
    ("all/layout.rs", "it names the lists"),
];

#[test]
fn nothing_reads_a_frozen_list_without_a_reason() {
    let mut readers = files(".rs");
    readers.retain(|file| {
        let code = without_comments(&read(file));
        FROZEN.iter().any(|list| code.contains(list))
    });
    for (allowed, _) in MAY_READ_A_FROZEN_LIST {
        assert!(readers.iter().any(|file| file.contains(allowed)), "{allowed} needs no exemption");
    }

    readers
        .retain(|file| MAY_READ_A_FROZEN_LIST.iter().all(|(allowed, _)| !file.contains(allowed)));
    assert_eq!(readers, [""; 0]);
}

#[test]
fn a_planted_use_of_a_facade_is_found() {
    for (file, code) in [
        ("model/search/src/lib.rs", "use klog_protocol::compat::fault::Fault;"),
        ("model/check/src/cli.rs", "use klog_trace::open::Action;"),
        ("model/check/src/cli.rs", "use klog_trace::Action;"),
        ("impl/src/node.rs", "use crate::wire::{self, Api};"),
        ("impl/src/node.rs", "use crate::log::Log;"),
        ("model/engine/src/search.rs", "use crate::compat::root;"),
    ] {
        assert_eq!(facade_items(file, code).len(), 1, "{code}");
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
