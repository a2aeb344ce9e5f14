//! Tells `check` its profile, for the commands that it suggests.

fn main() -> Result<(), std::env::VarError> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=PROFILE={}", std::env::var("PROFILE")?);
    Ok(())
}
