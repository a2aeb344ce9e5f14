//! Passes the location of the committed traces to dependent build scripts as `DEP_KLOG_TRACE_DIR`.

fn main() {
    let dir = std::env::var("CARGO_MANIFEST_DIR").expect("cargo sets it");
    println!("cargo::metadata=dir={dir}");
    // The traces are not watched, so recording them does not rebuild the model. The path is
    // absolute so that moving the checkout runs this script again.
    println!("cargo::rerun-if-changed={dir}/build.rs");
}
