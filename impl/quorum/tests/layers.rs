//! Each file of the quorum uses only those below it in the table of `lib.rs`.

use std::fs;
use std::path::Path;

/// Returns the first name of each path that starts with `crate::`, also inside braces.
fn imports(text: &str) -> Vec<String> {
    let code: String = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
    let paths = code.split("crate::").skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(list) => list.split('}').next().unwrap().split(',').collect(),
        None => vec![rest],
    });
    let is_in_name = |letter: &char| letter.is_alphanumeric() || *letter == '_';
    let names = paths.map(|path| path.trim().chars().take_while(is_in_name).collect::<String>());
    names.filter(|name| !name.is_empty()).collect()
}

#[test]
fn a_file_of_the_quorum_uses_only_those_below_it() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let read = |name: &str| fs::read_to_string(folder.join(format!("{name}.rs"))).unwrap();
    let root = read("lib");
    let rows = root.lines().filter_map(|line| line.strip_prefix("//! | `")?.split_once(".rs`"));
    let order: Vec<_> = rows.map(|(name, _)| name).collect();
    assert_eq!(order.len() + 1, fs::read_dir(&folder).unwrap().count(), "a file has no row");
    for (row, name) in order.iter().enumerate() {
        for used in imports(&read(name)) {
            assert!(order[row + 1..].contains(&&*used), "{name}.rs uses {used}");
        }
    }
}

#[test]
fn every_form_of_import_is_seen() {
    let code = "use crate::a::B;\nuse crate::{c, D};\n// crate::e\nlet f = crate::g::h();";
    assert_eq!(imports(code), ["a", "c", "D", "g"]);
}
