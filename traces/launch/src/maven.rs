//! Runs Maven, and keeps its output if it fails.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

pub(crate) const INSTALL: &str = "install a JDK, 25 or newer, and Maven 3.10";

/// Creates a folder, and locks it against other runs until the file is dropped.
pub fn lock(folder: &Path) -> io::Result<File> {
    fs::create_dir_all(folder)?;
    let file = File::create(folder.join("lock"))?;
    file.lock()?;
    Ok(file)
}

/// Returns the command for a goal of the `pom.xml` in `project`.
pub fn command(project: &Path, goal: &str) -> Command {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", goal]).current_dir(project).stdin(Stdio::null());
    maven
}

/// Runs a [`command`]. If it fails, its output stays in `folder`, and the error says that Maven
/// could not do the `task`.
pub fn run(mut maven: Command, folder: &Path, task: &str, remedy: &str) -> Result<(), String> {
    let output = maven.output();
    let output = output.map_err(|error| format!("`mvn` does not start: {error}; {INSTALL}"))?;
    if output.status.success() {
        return Ok(());
    }
    let log = folder.join("maven.log");
    let _ = fs::write(&log, [output.stdout, output.stderr].concat());
    Err(format!("Maven could not {task} (see {}); {remedy}", log.display()))
}
