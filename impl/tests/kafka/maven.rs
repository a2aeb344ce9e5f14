//! Builds the Java project, and fetches a release of Kafka.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;

/// The release that the Java project is compiled against.
pub const LATEST: &str = "4.4.0";

fn checkout() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Returns the build directory that `pom.xml` sets.
pub fn build_dir() -> PathBuf {
    checkout().join("target/kafka")
}

/// Returns an error message if Java or Maven is not installed.
pub fn missing() -> Option<String> {
    let program = ["java", "mvn"].into_iter().find(|program| {
        !Command::new(program).arg("-version").output().is_ok_and(|it| it.status.success())
    })?;
    Some(format!("`{program}` does not start; install a JDK 17 and Maven"))
}

/// Returns a class path with the project's classes and a Kafka release, including its tools.
pub fn class_path(release: &str) -> OsString {
    class_path_with("tools", release)
}

/// Like [`class_path`], but with the jars of the given profile of `pom.xml`.
pub fn class_path_with(profile: &str, release: &str) -> OsString {
    static COMPILED: Once = Once::new();
    fs::create_dir_all(build_dir()).unwrap();
    // `conform kafka` builds in the same folder, under the same lock.
    let lock = File::create(build_dir().join("lock")).unwrap();
    lock.lock().unwrap();
    COMPILED.call_once(|| maven(&["compile"]));

    let list = build_dir().join(format!("jars-and-{profile}-{release}"));
    let changed = |file: &Path| fs::metadata(file).and_then(|it| it.modified()).ok();
    let jars = || env::split_paths(&fs::read_to_string(&list).unwrap()).collect::<Vec<_>>();
    let pom = checkout().join("tests/java/pom.xml");
    if changed(&list) < changed(&pom) || !jars().iter().all(|jar| jar.is_file()) {
        // Delete the list of jars, so that it gets a new modification time. Maven does not rewrite
        // a file whose contents are unchanged.
        let _ = fs::remove_file(&list);
        let to = format!("-Dmdep.outputFile={}", list.display());
        let version = format!("-Dkafka.version={release}");
        maven(&["dependency:build-classpath", &format!("-P-internals,{profile}"), &to, &version]);
    }
    env::join_paths([build_dir().join("classes")].into_iter().chain(jars())).unwrap()
}

fn maven(arguments: &[&str]) {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet"]).args(arguments);
    let output = maven.current_dir(checkout().join("tests/java")).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "`mvn {}` failed:\n{printed}", arguments[0]);
}
