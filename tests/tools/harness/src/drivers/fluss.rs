//! Unpacks and builds the driver for Apache Fluss, which then runs like anybody's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::java;

const FILES: [(&str, &str); 3] = [
    ("driver.sh", include_str!("fluss/driver.sh")),
    ("Driver.java", include_str!("fluss/Driver.java")),
    ("pom.xml", include_str!("fluss/pom.xml")),
];

/// Checks the JDK, builds the driver while the cache is locked, and returns its script.
pub fn prepare() -> Result<PathBuf, String> {
    // These are the JDK versions that Fluss runs on.
    java::find("Fluss", &(17..=21))?;
    let (folder, _lock) = java::cache("fluss")?;
    for (name, text) in FILES {
        let file = folder.join(name);
        if fs::read_to_string(&file).ok().as_deref() != Some(text) {
            fs::write(file, text).map_err(|error| java::unwritable(&folder, &error))?;
        }
    }
    let (script_name, _) = FILES[0];
    let script = folder.join(script_name);
    let status = build_command(&script).status();
    if !status.map_err(|error| format!("`sh` does not start: {error}"))?.success() {
        let remedy = "check that Maven is installed, and that Maven Central is reachable";
        return Err(format!("{} could not build the driver; {remedy}", script.display()));
    }
    Ok(script)
}

fn build_command(script: &Path) -> Command {
    let mut command = Command::new("sh");
    command.arg(script).arg("build").stdin(Stdio::null());
    command
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_build_drops_old_jars_and_does_not_start_the_driver() {
        let cache = tempfile::tempdir().unwrap();
        let folder = cache.path();
        let tools = folder.join("bin");
        let jars = folder.join("target/dependency");
        fs::create_dir_all(&tools).unwrap();
        fs::create_dir_all(&jars).unwrap();
        fs::write(jars.join("old.jar"), "").unwrap();
        for (name, text) in FILES {
            fs::write(folder.join(name), text).unwrap();
        }
        for (name, line) in [("mvn", "mkdir -p target"), ("javac", "true"), ("java", "false")] {
            fs::write(tools.join(name), format!("#!/bin/sh\n{line}\n")).unwrap();
            fs::set_permissions(tools.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        let path = format!("{}:/usr/bin:/bin", tools.display());
        let mut build = build_command(&folder.join("driver.sh"));
        let output = build.env("PATH", path).env_remove("JAVA_HOME").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(folder.join("target/built").exists());
        assert!(!jars.join("old.jar").exists());
    }
}
