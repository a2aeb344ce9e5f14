//! What the tests of all packages share: programs, processes, traces and files.

pub mod exit;
mod explorer;
pub mod process;
mod programs;
mod traces;

use std::path::{Path, PathBuf};
use std::{env, fs};

pub use explorer::Explorer;
pub use programs::{CommandResult, binary, cargo, installed, unwrapped};
pub use programs::{run, run_in, run_in_shell, run_with_input};
pub use traces::{NamedTrace, committed, conforming, is_conform};

/// Returns the root of the workspace.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace")
}

/// Chooses how much a slow test tries. `.ci/run long` gets the second size.
pub fn sized<T>(by_day: T, at_night: T) -> T {
    if env::var_os("NEXTEST_PROFILE").is_some_and(|name| name == "night") {
        at_night
    } else {
        by_day
    }
}

/// The environment variable that makes tests rewrite golden files instead of comparing them.
pub const UPDATE: &str = "UPDATE_GOLDEN";

/// Reads a file, given by its path from the workspace root.
pub fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// Returns the paths that match a pattern, which is given from the root, in alphabetical order.
fn matching(pattern: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let root = glob::Pattern::escape(&root().to_string_lossy());
    glob::glob(&format!("{root}/{pattern}")).expect(pattern).map(|path| path.expect("a file"))
}

/// Returns the sorted paths, from the root, of the project's files with this ending.
pub fn files(ending: &str) -> Vec<String> {
    let patterns = ["*", "docs/**/*", "impl/**/*", "model/**/*", "tests/**/*", "traces/**/*"];
    let paths = patterns.into_iter().flat_map(matching).filter(|path| path.is_file());
    let relative = paths.map(|path| path.strip_prefix(root()).unwrap().display().to_string());
    let mut found: Vec<_> = relative.filter(|path| path.ends_with(ending)).collect();
    found.sort();
    found
}

/// Compares a text with a committed file; with `UPDATE_GOLDEN=1` writes the file instead.
pub fn golden(file: &str, text: &str) {
    let path = root().join(file);
    if env::var_os(UPDATE).is_some_and(|v| v == "1") {
        fs::write(&path, text).unwrap_or_else(|e| panic!("{file}: {e}"));
        return;
    }
    let committed = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == text,
        "{file} is not what the code writes; look at the difference after `{UPDATE}=1 cargo test`"
    );
}
