//! Packages of npm and PyPI, fetched once into `target/`: no test needs them but those here.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// How npm and pip say that there is no network.
const OFFLINE: [&str; 7] = [
    "ENOTFOUND",
    "EAI_AGAIN",
    "ECONNREFUSED",
    "ETIMEDOUT",
    "ENETUNREACH",
    "Failed to establish a new connection",
    "ConnectTimeoutError",
];

/// Runs what fetches a package. False, with the reason printed, only if there is no network.
fn fetch(package: &str, command: &mut Command) -> bool {
    let Output { status, stderr, .. } = command.output().expect("./.ci/run installs the program");
    let said = String::from_utf8_lossy(&stderr);
    let offline = OFFLINE.iter().any(|code| said.contains(code));
    assert!(status.success() || offline, "{package}: {said}");
    if !status.success() {
        println!("left out: {package} cannot be fetched without a network");
    }
    status.success()
}

/// A file of a package of npm, such as `dist/it.js` of `it`. None only without a network.
pub fn from_npm(target: &Path, name: &str, version: &str, file: &str) -> Option<String> {
    let packed = format!("{name}-{version}.tgz");
    let package = format!("{name}@{version}");
    let mut npm = Command::new("npm");
    // By itself it goes on trying for minutes where there is no network.
    npm.args(["--fetch-retry-mintimeout=1000", "--fetch-retry-maxtimeout=5000"]);
    npm.current_dir(target).args(["pack", &package]);
    if !target.join(&packed).exists() && !fetch(&package, &mut npm) {
        return None;
    }
    let mut tar = Command::new("tar");
    let text = tar.current_dir(target).args(["-xzOf", &packed, &format!("package/{file}")]);
    let text = text.output().expect("tar is installed");
    assert!(text.status.success(), "{}", String::from_utf8_lossy(&text.stderr));
    Some(String::from_utf8(text.stdout).expect("a text"))
}

/// A Python that knows this package of PyPI. None only without a network.
pub fn from_pypi(target: &Path, name: &str, version: &str) -> Option<PathBuf> {
    let folder = target.join(format!("{name}-{version}"));
    let python = folder.join("bin/python");
    let mut known = Command::new(&python);
    let known = known.args(["-c", &format!("import {}", name.replace('-', "_"))]).output();
    if known.is_ok_and(|known| known.status.success()) {
        return Some(python);
    }
    let made = Command::new("python3").args(["-m", "venv", "--clear"]).arg(&folder).output();
    let made = made.expect("python3 is installed");
    assert!(made.status.success(), "python3 -m venv: {}", String::from_utf8_lossy(&made.stdout));
    let package = format!("{name}=={version}");
    let mut pip = Command::new(&python);
    fetch(&package, pip.args(["-m", "pip", "install", &package])).then_some(python)
}
