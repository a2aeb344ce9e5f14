//! Passes the location of the committed traces to dependent build scripts as `DEP_KLOG_TRACE_DIR`.

fn main() {
    let dir = std::env::var("CARGO_MANIFEST_DIR").expect("cargo sets it");
    println!("cargo::metadata=dir={dir}");
    // Have Cargo watch only this script, so that recording traces does not rebuild the model. The
    // path is absolute, so that the script runs again if the checkout is moved.
    println!("cargo::rerun-if-changed={dir}/build.rs");
}
