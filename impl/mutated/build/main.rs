//! Copies the sources of `klog`, `klog-core` and `klog-quorum` to `OUT_DIR` and weaves in the
//! mutants, each behind a run-time switch.
//!
//! `klog` itself is compiled from the unchanged files.

mod table;
mod weave;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Each entry has a crate's folder in `OUT_DIR`, the path of its sources in a checkout, and the
/// environment variable that has that path if the crate comes from a package. A relative path stays
/// valid if the checkout is copied along with `target/`.
const CRATES: [(&str, &str, &str); 3] = [
    ("klog_core", "../core/src", "DEP_KLOG_CORE_SRC"),
    ("klog_quorum", "../quorum/src", "DEP_KLOG_QUORUM_SRC"),
    ("klog", "../src", "DEP_KLOG_SRC"),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=build");
    // This keeps the bugs out of any program that is installed or shipped.
    if std::env::var("PROFILE")? == "release" {
        return fail("the feature `mutants` adds deliberate bugs: build it without --release");
    }

    // Read every source file. `owners` has the crate of each entry of `texts`, which is a pair of
    // a relative path and the file's text.
    let is_checkout = Path::new("../core/src/replica.rs").exists();
    let mut owners = Vec::new();
    let mut texts = Vec::new();
    for (owner, relative, variable) in CRATES {
        let sources = if is_checkout { relative.into() } else { std::env::var(variable)? };
        println!("cargo::rerun-if-changed={sources}");
        let mut files = Vec::new();
        list(Path::new(&sources), &mut files)?;
        for path in &files {
            let name = path.strip_prefix(&sources)?.to_string_lossy().replace('\\', "/");
            owners.push(owner);
            texts.push((name, fs::read_to_string(path)?));
        }
    }

    // This changes the texts in place. A mutant's position in `names` is the number of its switch.
    let names = match mutate(&mut texts) {
        Ok(names) => names,
        Err(message) => return fail(&message),
    };

    // Write the sources for `src/lib.rs` to include, and the list of the mutants' names.
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    for (owner, (name, text)) in owners.into_iter().zip(texts) {
        let text = within_one_crate(owner, &text);
        let target = out.join(owner).join(&name);
        fs::create_dir_all(target.parent().unwrap_or(&out))?;
        fs::write(target, if name == "lib.rs" { without_crate_docs(&text) } else { text })?;
    }
    fs::write(out.join("names.rs"), format!("&{names:?}"))?;
    Ok(())
}

/// Rewrites the paths in a file of the crate `owner`. The other crates become modules of `klog`.
fn within_one_crate(owner: &str, text: &str) -> String {
    if owner != "klog" {
        return text.replace("crate::", &format!("crate::{owner}::"));
    }
    text.replace("klog_core::", "crate::klog_core::")
        .replace("klog_quorum::", "crate::klog_quorum::")
}

/// Weaves the mutants of `table.rs` into these files and returns their names.
fn mutate(texts: &mut [(String, String)]) -> Result<Vec<&'static str>, String> {
    let changes = table::CHANGES;
    let names = table::names(changes);
    for table::Change { mutant, file, .. } in changes {
        if !texts.iter().any(|(name, _)| name == file) {
            return Err(format!("{mutant}: no crate has src/{file}; name the file it is in"));
        }
    }
    for (file, text) in texts {
        *text = weave::weave(file, text, changes, &names)?;
    }
    Ok(names)
}

/// Fails the build with a one-line error.
fn fail(message: &str) -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::error={message}");
    Err(message.to_owned().into())
}

/// Appends the path of every Rust file under `folder` to `files`, in order.
fn list(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::path);
    for entry in entries {
        let path = entry.path();
        if path.is_dir() {
            list(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(())
}

/// Strips the crate's documentation and attributes, which `include!` does not accept.
fn without_crate_docs(text: &str) -> String {
    let is_of_crate = |line: &&str| line.starts_with("//!") || line.starts_with("#![");
    let lines = text.lines().skip_while(|line| line.is_empty() || is_of_crate(line));
    lines.flat_map(|line| [line, "\n"]).collect()
}
