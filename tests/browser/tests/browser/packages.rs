//! The npm and PyPI packages that only these tests need, fetched once into `target/`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Runs a download command, and panics if it fails.
fn fetch(package: &str, command: &mut Command) {
    let Output { status, stderr, .. } =
        command.output().expect(".ci/run --all installs the program");
    assert!(status.success(), "cannot fetch {package}: {}", String::from_utf8_lossy(&stderr));
}

/// Reads a file from an npm package.
pub fn from_npm(target: &Path, name: &str, version: &str, file: &str) -> String {
    let _lock = lock(target, name);
    let packed = format!("{name}-{version}.tgz");
    let package = format!("{name}@{version}");
    let mut npm = Command::new("npm");
    // By default npm retries for minutes when offline.
    npm.args(["--fetch-retry-mintimeout=1000", "--fetch-retry-maxtimeout=5000"]);
    npm.current_dir(target).args(["pack", &package]);
    if !target.join(&packed).exists() {
        fetch(&package, &mut npm);
    }
    let mut tar = Command::new("tar");
    let text = tar.current_dir(target).args(["-xzOf", &packed, &format!("package/{file}")]);
    let text = text.output().expect("tar is installed");
    assert!(text.status.success(), "{}", String::from_utf8_lossy(&text.stderr));
    String::from_utf8(text.stdout).expect("a text")
}

/// Returns a Python interpreter with this PyPI package installed.
pub fn from_pypi(target: &Path, name: &str, version: &str) -> PathBuf {
    let _lock = lock(target, name);
    let folder = target.join(format!("{name}-{version}"));
    let python = folder.join("bin/python");
    let mut import = Command::new(&python);
    let import = import.args(["-c", &format!("import {}", name.replace('-', "_"))]).output();
    if import.is_ok_and(|import| import.status.success()) {
        return python;
    }
    let venv = Command::new("python3").args(["-m", "venv", "--clear"]).arg(&folder).output();
    let venv = venv.expect("python3 is installed");
    assert!(venv.status.success(), "python3 -m venv: {}", String::from_utf8_lossy(&venv.stdout));
    let package = format!("{name}=={version}");
    let mut pip = Command::new(&python);
    fetch(&package, pip.args(["-m", "pip", "install", &package]));
    python
}

/// Keeps the tests in other processes from this package, until the file is dropped.
fn lock(target: &Path, name: &str) -> File {
    klog_launch::maven::lock(&target.join("locks").join(name)).expect("a lock")
}
