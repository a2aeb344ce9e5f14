//! Hashes the sources that define the states and the steps, for the identity of a search.

use std::env::var;
use std::error::Error;
use std::fs;

use walkdir::WalkDir;
use xxhash_rust::xxh3::Xxh3;

fn main() -> Result<(), Box<dyn Error>> {
    let mut hasher = Xxh3::new();
    let terms = var("DEP_KLOG_TRACE_DIR")? + "/src";
    for folder in [terms, var("DEP_KLOG_MODEL_SRC")?, "src".to_owned()] {
        println!("cargo::rerun-if-changed={folder}");
        for entry in WalkDir::new(folder).sort_by_file_name() {
            let path = entry?.into_path();
            if path.extension().is_some_and(|extension| extension == "rs") {
                hasher.update(&fs::read(path)?);
            }
        }
    }
    println!("cargo::rustc-env=KLOG_MODEL_HASH={:016x}", hasher.digest());
    Ok(())
}
