//! Generates the table of traces that are embedded in the programs (see `src/traces.rs`).

use std::error::Error;
use std::fmt::Write as _;
use std::{env, fs};

/// The folders that `cargo xtask record` and `cargo xtask core` write.
const FOLDERS: [&str; 3] = ["conform", "core", "diverge"];

fn main() -> Result<(), Box<dyn Error>> {
    // The build script of klog-trace exports the location of the traces in this variable.
    let root = env::var("DEP_KLOG_TRACE_DIR")?;

    let mut rows = String::new();
    for folder in FOLDERS {
        let dir = format!("{root}/{folder}");
        println!("cargo::rerun-if-changed={dir}");
        // `cargo xtask record` must still build after the traces were deleted.
        if !fs::exists(&dir)? {
            continue;
        }

        let mut names = Vec::new();
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            if entry.path().extension().is_some_and(|extension| extension == "jsonl") {
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort();

        for name in names {
            let path = format!("traces/{folder}/{name}");
            let file = format!("{dir}/{name}");
            writeln!(rows, "({path:?}, include_bytes!({file:?})),")?;
        }
    }
    Ok(fs::write(env::var("OUT_DIR")? + "/traces.rs", format!("&[\n{rows}]"))?)
}
