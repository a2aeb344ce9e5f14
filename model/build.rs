//! Passes the source directory to the build script of `klog-search`, as `DEP_KLOG_MODEL_SRC`.

fn main() -> Result<(), std::env::VarError> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::metadata=src={}/src", std::env::var("CARGO_MANIFEST_DIR")?);
    Ok(())
}
