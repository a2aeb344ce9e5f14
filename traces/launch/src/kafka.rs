//! Builds the Java project in `tests/java`, and runs it with the jars of a release of Kafka.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::maven::{self, INSTALL};

/// The Java project's folder in the checkout.
pub const PROJECT: &str = "tests/java";

/// The release that the Java project is compiled against.
pub const LATEST: &str = "4.4.0";

/// The options of a JVM in which the optimising compiler would cost more than it saves.
pub const SHORT_RUN: &[&str] = &["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// The checkout that this program was built from. It may be gone.
pub fn checkout() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("a workspace")
}

/// The build directory that `pom.xml` sets.
pub fn build_dir() -> PathBuf {
    checkout().join("target/kafka")
}

/// Returns `java` with these options and a [`class_path`], and with Kafka's logging off. The caller
/// adds any further options, and the main class.
pub fn java(
    options: &[&str],
    release: Option<&str>,
    profile: Option<&str>,
) -> Result<Command, String> {
    let version = Command::new("java").arg("-version").output();
    if !version.is_ok_and(|output| output.status.success()) {
        return Err(format!("Kafka needs Java, but `java` does not start; {INSTALL}"));
    }
    let mut java = Command::new("java");
    java.args(options).arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=off");
    java.arg("-cp").arg(class_path(release, profile)?);
    Ok(java)
}

/// Returns the project's classes, the jars of a release, and those of a profile of `pom.xml`. The
/// default release is the one in that file. Rebuilds the project if its sources have changed.
pub fn class_path(release: Option<&str>, profile: Option<&str>) -> Result<OsString, String> {
    let _lock = maven::lock(&build_dir()).map_err(|error| unwritable(&error))?;
    compile()?;
    let paths = [build_dir().join("classes")].into_iter().chain(jars(release, profile)?);
    env::join_paths(paths)
        .map_err(|error| format!("{}: {error}; move the checkout", build_dir().display()))
}

/// Compiles the project, unless the stamp file shows that the last build had the same sources.
fn compile() -> Result<(), String> {
    let project = checkout().join(PROJECT);
    let sources = concat_files(&project.join("src"))
        .and_then(|java| Ok(java + &fs::read_to_string(project.join("pom.xml"))?))
        .map_err(|error| {
            format!("{}: {error}; run this with cargo, in a checkout", project.display())
        })?;
    let stamp = build_dir().join("sources");
    if fs::read_to_string(&stamp).is_ok_and(|built| built == sources) {
        return Ok(());
    }

    // A failed build leaves no usable classes, and a changed `pom.xml` may name other jars.
    let _ = fs::remove_file(&stamp);
    let _ = fs::remove_dir_all(lists_of_jars());

    let notice = format!("Building {PROJECT} with Maven; the first build downloads Kafka.");
    let _ = writeln!(io::stderr(), "{notice}");
    let task = format!("compile {PROJECT}");
    let remedy = format!("check that Maven Central is reachable, and {INSTALL}");
    maven::run(maven::command(&project, "compile"), &build_dir(), &task, &remedy)?;
    fs::write(&stamp, sources).map_err(|error| unwritable(&error))
}

/// The jars of a release and a profile. Maven fetches them once, and lists their paths in a file.
fn jars(release: Option<&str>, profile: Option<&str>) -> Result<Vec<PathBuf>, String> {
    let name = format!("{}-{}", profile.unwrap_or("stock"), release.unwrap_or("default"));
    let list = lists_of_jars().join(name);
    let listed = || {
        let jars: Vec<_> = env::split_paths(&fs::read_to_string(&list).ok()?).collect();
        jars.iter().all(|jar| jar.is_file()).then_some(jars)
    };
    if let Some(jars) = listed() {
        return Ok(jars);
    }

    let mut fetch = maven::command(&checkout().join(PROJECT), "dependency:build-classpath");
    // This turns off the default profile `internals`, whose further jars no stock release has.
    fetch.arg("-P-internals").args(profile.map(|profile| format!("-P{profile}")));
    fetch.args(release.map(|release| format!("-Dkafka.version={release}")));
    fetch.arg(format!("-Dmdep.outputFile={}", list.display()));
    let remedy = "name a release of Kafka that Maven Central has";
    maven::run(fetch, &build_dir(), "fetch Kafka", remedy)?;
    listed().ok_or_else(|| format!("{}: no list of jars; remove it", list.display()))
}

fn lists_of_jars() -> PathBuf {
    build_dir().join("jars")
}

fn unwritable(error: &io::Error) -> String {
    format!("{}: {error}; make it writable", build_dir().display())
}

/// The contents of all files below a folder, concatenated in order of name.
fn concat_files(folder: &Path) -> io::Result<String> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<PathBuf>>>()?;
    paths.sort();
    let read = |path: &PathBuf| Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned());
    paths.iter().map(|path| if path.is_dir() { concat_files(path) } else { read(path) }).collect()
}
