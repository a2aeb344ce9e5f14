//! Runs Apache Kafka for the tests. A Java program in `tests/java` hosts the brokers in a child
//! process, and answers requests that this module sends as lines of JSON.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};

use klog_launch::kafka::{self, SHORT_RUN};
pub use klog_launch::kafka::{LATEST, build_dir};
use serde_json::{Value, json};

use crate::files;

/// One release of Kafka. Its brokers exit when this is dropped, or when the test is killed.
pub struct Kafka {
    /// Holds the brokers' data and logs, and any copies that the test makes.
    pub folder: PathBuf,
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Kafka {
    /// Panics if Java or Maven is missing.
    pub fn start(test: &str, release: &str) -> Self {
        let mut java = kafka::java(SHORT_RUN, Some(release), Some("tools")).unwrap();
        let folder = files::emptied(build_dir().join("beside").join(test));
        java.args(["-Xmx512m", "klog.beside.Beside"]).arg(&folder);
        let mut process = java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        let mut kafka = Self { folder, process, answers };
        assert_eq!(kafka.ask(&json!(["release"])), release);
        kafka
    }

    /// Sends `[name, argument...]`, and waits for the response.
    pub fn ask(&mut self, request: &Value) -> Value {
        writeln!(self.process.stdin.as_mut().unwrap(), "{request}").unwrap();
        // Skip the warnings that the JVM itself prints on standard output.
        let mut lines = (&mut self.answers).lines().map(Result::unwrap);
        let Some(line) = lines.find(|line| line.starts_with("{\"answer\"")) else {
            panic!("Kafka failed at {request}; see above, and {}", self.folder.display());
        };
        serde_json::from_str::<Value>(&line).unwrap()["answer"].take()
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        // `wait` closes the child's stdin, which makes it stop its brokers and exit.
        let _ = self.process.wait();
    }
}
