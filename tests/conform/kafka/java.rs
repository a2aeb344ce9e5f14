//! Builds the Java project with Maven, once for each state of its sources, and starts its programs.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use klog_trace::trace::fnv1a;
use klog_trace::usage::say;

const INSTALL: &str = "install a JDK, 17 or newer, and Maven \
                       (Debian, Ubuntu: apt install default-jdk-headless maven)";

/// The checkout that this program was built from.
pub fn checkout() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace")
}

/// The command that runs a class of the project with the jars of a release; without one, of the
/// release that `pom.xml` names. An error is one line.
pub fn command(class: &str, release: Option<&str>) -> Result<Command, String> {
    let java = Command::new("java").arg("-version").output();
    if !java.is_ok_and(|ran| ran.status.success()) {
        return Err(format!("Kafka needs Java, and `java` does not start; {INSTALL}"));
    }
    let mut java = Command::new("java");
    // These runs are short: the optimising compiler would cost more than it saves.
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=off");
    java.arg("-cp").arg(class_path(release)?).arg(class);
    Ok(java)
}

fn class_path(release: Option<&str>) -> Result<OsString, String> {
    let (project, built) = (checkout().join("tests/conform/java"), checkout().join("target/kafka"));
    let sources = text_below(&project.join("src"))
        .and_then(|java| Ok(java + &fs::read_to_string(project.join("pom.xml"))?))
        .map_err(|e| format!("{}: {e}; run this with cargo, in a checkout", project.display()))?;
    let unwritable = |e: io::Error| format!("{}: {e}; make it writable", built.display());
    fs::create_dir_all(&built).map_err(unwritable)?;
    let lock = File::create(built.join("lock")).map_err(unwritable)?;
    lock.lock().map_err(unwritable)?;

    let (stamp, fingerprint) = (built.join("sources"), fnv1a(&sources).to_string());
    let is_built = fs::read_to_string(&stamp).is_ok_and(|kept| kept == fingerprint);
    if !is_built {
        say(
            "Building tests/conform/java with Maven; the first time it fetches Kafka from Maven Central.",
        );
        let remedy = format!("see that Maven Central is within reach, and {INSTALL}");
        maven(&project, &built, &["compile"], &remedy)?;
        fs::write(&stamp, fingerprint).map_err(unwritable)?;
    }

    let list = built.join(format!("jars-{}", release.unwrap_or("default")));
    let jars = || -> Option<Vec<PathBuf>> {
        let jars = std::env::split_paths(&fs::read_to_string(&list).ok()?).collect::<Vec<_>>();
        jars.iter().all(|jar| jar.is_file()).then_some(jars)
    };
    if !is_built || jars().is_none() {
        let to = format!("-Dmdep.outputFile={}", list.display());
        let version = release.map(|release| format!("-Dkafka.version={release}"));
        let mut asked = vec!["dependency:build-classpath", "-P-internals", &to];
        asked.extend(version.as_deref());
        maven(&project, &built, &asked, "name a release of Kafka that Maven Central has")?;
    }
    let jars = jars().ok_or_else(|| format!("{}: no list of jars; remove it", list.display()))?;
    std::env::join_paths([built.join("classes")].into_iter().chain(jars))
        .map_err(|e| format!("{}: {e}; move the checkout", built.display()))
}

/// The files below a folder, one after the other in the order of their names.
fn text_below(folder: &Path) -> io::Result<String> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<PathBuf>>>()?;
    paths.sort();
    let read = |path: &PathBuf| Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned());
    paths.iter().map(|path| if path.is_dir() { text_below(path) } else { read(path) }).collect()
}

fn maven(project: &Path, built: &Path, asked: &[&str], remedy: &str) -> Result<(), String> {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet"]).args(asked).current_dir(project).stdin(Stdio::null());
    let ran = maven.output().map_err(|e| format!("`mvn` does not start: {e}; {INSTALL}"))?;
    if ran.status.success() {
        return Ok(());
    }
    let log = built.join("maven.log");
    let _ = fs::write(&log, [ran.stdout, ran.stderr].concat());
    Err(format!("`mvn {}` failed, and {} says why; {remedy}", asked[0], log.display()))
}
