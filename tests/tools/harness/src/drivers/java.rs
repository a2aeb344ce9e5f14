//! Finds a JDK, and fetches jars with Maven into the user's cache.

use std::env;
use std::fs::{self, File};
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use klog_launch::maven;
use klog_trace::usage::print_error;

/// The folder of a download that is not yet complete.
const PARTIAL: &str = "partial";

/// Returns the `java` of `JAVA_HOME`, or else of `PATH`, if the system runs on it. For a system
/// that runs only on JDK 8, `JAVA8_HOME` comes first, so that one environment serves all releases.
pub fn find(system: &str, versions: &RangeInclusive<u32>) -> Result<PathBuf, String> {
    let names =
        if *versions.end() == 8 { &["JAVA8_HOME", "JAVA_HOME"][..] } else { &["JAVA_HOME"] };
    let home = names.iter().filter_map(env::var_os).find(|home| !home.is_empty());
    let java = match home {
        Some(home) => Path::new(&home).join("bin/java"),
        None => "java".into(),
    };

    let found = match version(&java) {
        Some(version) if versions.contains(&version) => return Ok(java),
        Some(version) => format!("{} is version {version}", java.display()),
        None => format!("{} does not start", java.display()),
    };
    let needed = match (versions.start(), versions.end()) {
        (oldest, newest) if oldest == newest => oldest.to_string(),
        (oldest, &u32::MAX) => format!("{oldest} or newer"),
        (oldest, newest) => format!("{oldest} to {newest}"),
    };
    Err(format!(
        "{system} needs JDK {needed}, but {found}; install one, and set {} to it",
        names[0]
    ))
}

fn version(java: &Path) -> Option<u32> {
    let output = Command::new(java).arg("-version").output().ok()?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    let quoted = text.split("version \"").nth(1)?;
    // JDK 8 calls itself 1.8.
    let version = quoted.strip_prefix("1.").unwrap_or(quoted);
    let major = version.split(|character: char| !character.is_ascii_digit()).next()?;
    major.parse().ok()
}

/// Creates a folder in the user's cache, and locks it against other runs until the file is dropped.
pub fn cache(name: &str) -> Result<(PathBuf, File), String> {
    let variable = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let root = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    let root = root.ok_or("there is no folder for downloads; set XDG_CACHE_HOME")?;
    let folder = root.join("kaen-log").join(name);
    let lock = maven::lock(&folder).map_err(|error| unwritable(&folder, &error))?;
    Ok((folder, lock))
}

pub fn unwritable(folder: &Path, error: &io::Error) -> String {
    format!("{}: {error}; set XDG_CACHE_HOME to a writable folder", folder.display())
}

/// Returns a folder with the jars of these artifacts and their dependencies. Each artifact is a
/// group, a name and a version.
pub fn fetch(name: &str, artifacts: &[[&str; 3]]) -> Result<PathBuf, String> {
    let (folder, _lock) = cache(name)?;
    fill_once(&folder, || download(name, artifacts, &folder))
}

/// Returns the folder `jars`. If that is missing, `fill` creates [`PARTIAL`], to be renamed.
fn fill_once(folder: &Path, fill: impl FnOnce() -> Result<(), String>) -> Result<PathBuf, String> {
    let jars = folder.join("jars");
    let partial = folder.join(PARTIAL);
    if jars.is_dir() {
        return Ok(jars);
    }

    // Maven would keep a jar that an interrupted run has cut short.
    if partial.exists() {
        fs::remove_dir_all(&partial).map_err(|error| unwritable(folder, &error))?;
    }
    fill()?;
    fs::rename(partial, &jars).map_err(|error| unwritable(folder, &error))?;
    Ok(jars)
}

fn download(name: &str, artifacts: &[[&str; 3]], folder: &Path) -> Result<(), String> {
    print_error(&format!("conform: fetching {name} with Maven into {}", folder.display()));
    let dependency = |[group, artifact, version]: &[&str; 3]| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>"
        )
    };
    let dependencies: String = artifacts.iter().map(dependency).collect();
    let pom = format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>klog</groupId>\
         <artifactId>drill</artifactId><version>1</version>\
         <dependencies>{dependencies}</dependencies></project>\n"
    );
    fs::write(folder.join("pom.xml"), pom).map_err(|error| unwritable(folder, &error))?;

    let mut copy = maven::command(folder, "dependency:copy-dependencies");
    copy.arg(format!("-DoutputDirectory={PARTIAL}"));
    // An old JDK in `JAVA_HOME` may be too old for Maven, or for a repository's certificate.
    if version(Path::new("java")).is_some() {
        copy.env_remove("JAVA_HOME");
    }
    let remedy = "check the release, and that Maven Central is reachable";
    maven::run(copy, folder, &format!("fetch {name}"), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_of_an_interrupted_download_is_cached() {
        let cache = tempfile::tempdir().unwrap();
        let partial = cache.path().join(PARTIAL);
        let attempt = |jar: &str, outcome: Result<(), String>| {
            fill_once(cache.path(), || {
                fs::create_dir_all(&partial).unwrap();
                fs::write(partial.join(jar), "").unwrap();
                outcome
            })
        };
        attempt("cut.jar", Err("interrupted".into())).unwrap_err();
        let jars = attempt("whole.jar", Ok(())).unwrap();
        assert!(jars.join("whole.jar").exists());
        assert!(!jars.join("cut.jar").exists());
    }
}
