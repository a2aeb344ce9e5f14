//! Builds the Java project, and talks to `klog.beside.Beside` in a child process.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Once;

use serde_json::{Value, json};

use crate::files;

/// The release that the Java project is compiled against.
pub const LATEST: &str = "4.4.0";

fn checkout() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Where `pom.xml` has Maven build.
pub fn build_dir() -> PathBuf {
    checkout().join("target/kafka")
}

/// One release of Kafka. Its brokers end when this is dropped, or when the test is killed.
pub struct Kafka {
    /// For the data and logs of the brokers, and the copies of a test.
    pub folder: PathBuf,
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Kafka {
    /// `None`, after a line that says so, where Java is missing. In CI that is a failure.
    pub fn start(test: &str, release: &str) -> Option<Self> {
        for program in ["java", "mvn"] {
            let version = Command::new(program).arg("-version").output();
            if !version.is_ok_and(|output| output.status.success()) {
                let why = format!("`{program}` does not start; install a JDK 17 and Maven");
                assert!(env::var_os("CI").is_none(), "{why}");
                // Past the harness, which would hide the line of a test that passes.
                let _ = writeln!(std::io::stderr(), "{test} is skipped: {why}");
                return None;
            }
        }
        let class_path = class_path(release);
        let folder = files::emptied(build_dir().join("beside").join(test));
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]);
        java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=off");
        java.arg("-cp").arg(class_path).arg("klog.beside.Beside").arg(&folder);
        let mut process = java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        let mut kafka = Self { folder, process, answers };
        assert_eq!(kafka.ask(&json!(["release"])), release);
        Some(kafka)
    }

    /// Sends `[name, argument...]`, and waits for the answer.
    pub fn ask(&mut self, request: &Value) -> Value {
        writeln!(self.process.stdin.as_mut().unwrap(), "{request}").unwrap();
        // The JVM prints its own warnings here too.
        let mut lines = (&mut self.answers).lines().map(Result::unwrap);
        let Some(line) = lines.find(|line| line.starts_with("{\"answer\"")) else {
            panic!("Kafka failed at {request}; see above, and {}", self.folder.display());
        };
        serde_json::from_str::<Value>(&line).unwrap()["answer"].take()
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // `wait` closes the child's stdin, upon which it ends its brokers and exits.
        let _ = self.process.wait();
    }
}

fn class_path(release: &str) -> OsString {
    static COMPILED: Once = Once::new();
    fs::create_dir_all(build_dir()).unwrap();
    // `conform kafka` builds in the same folder, under the same lock.
    let lock = File::create(build_dir().join("lock")).unwrap();
    lock.lock().unwrap();
    COMPILED.call_once(|| maven(&["compile"]));

    let list = build_dir().join(format!("jars-and-tools-{release}"));
    let changed = |file: &Path| fs::metadata(file).and_then(|it| it.modified()).ok();
    let jars = || env::split_paths(&fs::read_to_string(&list).unwrap()).collect::<Vec<_>>();
    let pom = checkout().join("tests/conform/java/pom.xml");
    if changed(&list) < changed(&pom) || !jars().iter().all(|jar| jar.is_file()) {
        // Maven would not write a list again that is the same, and so leave it looking old.
        let _ = fs::remove_file(&list);
        let to = format!("-Dmdep.outputFile={}", list.display());
        let version = format!("-Dkafka.version={release}");
        maven(&["dependency:build-classpath", "-P-internals,tools", &to, &version]);
    }
    env::join_paths([build_dir().join("classes")].into_iter().chain(jars())).unwrap()
}

fn maven(arguments: &[&str]) {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet"]).args(arguments);
    let output = maven.current_dir(checkout().join("tests/conform/java")).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "`mvn {}` failed:\n{printed}", arguments[0]);
}
