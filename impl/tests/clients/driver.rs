//! Installs the clients, and talks to the program that drives one of them.
//!
//! A driver takes the bootstrap servers, and responds to each line `[request, argument...]` with a
//! line `{"answer": ...}`. It exits at its client's first error, and leaves all checks to the test.
//!
//! | request | arguments | answer |
//! |---|---|---|
//! | `create` | topic, setting, value | none; three partitions of three replicas |
//! | `alter` | topic, setting, value | none |
//! | `setting` | topic, setting | its value |
//! | `delete` | topic | none |
//! | `topics` | | their names |
//! | `describe` | topic | the leader and the size of the ISR, for each partition |
//! | `produce` | topic, codec, records | their offsets, acknowledged to an idempotent producer |
//! | `consume` | topic, count | the next `count` pairs of offset and record |
//!
//! A driver's consumer is in a group with the topic's name, and commits what it has read. If
//! `KLOG_CA` names the certificate of a CA, the client logs in over TLS as `app`.

use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use klog_launch::process::Supervised;
use klog_launch::{kafka, maven};
use rustix::process::Signal;
use serde::de::DeserializeOwned;
use serde_json::Value;

use klog_support::process::retry;

const PATIENCE: Duration = Duration::from_secs(90);
const DRIVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/drivers");
const KAFKAJS: &str = "kafkajs@2.2.4";

/// A child process whose output is read by line. On drop its process group is killed, or the
/// process gets SIGTERM if it has no group of its own.
pub struct Process {
    name: String,
    child: Supervised,
    lines: Receiver<String>,
}

impl Process {
    pub fn start(name: &str, command: &mut Command) -> Self {
        let child = Supervised::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let mut child = child.unwrap_or_else(|e| panic!("{name} does not start: {e}"));
        let lines = child.take_lines();
        Self { name: name.to_owned(), child, lines }
    }

    /// Reads lines until `pick` returns a value for one.
    pub fn read<T>(&self, what: &str, pick: impl Fn(&str) -> Option<T>) -> T {
        loop {
            let line = self.lines.recv_timeout(PATIENCE);
            let line = line.unwrap_or_else(|e| panic!("{}, {what}: {e}; see above", self.name));
            match pick(&line) {
                Some(picked) => return picked,
                None => println!("{}: {line}", self.name),
            }
        }
    }

    pub fn send(&mut self, request: &Value) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{request}").unwrap();
    }

    pub fn answer<T: DeserializeOwned>(&self, what: &str) -> T {
        let pick = |line: &str| serde_json::from_str::<Value>(line).ok()?.get("answer").cloned();
        serde_json::from_value(self.read(what, pick)).unwrap()
    }

    pub fn ask<T: DeserializeOwned>(&mut self, request: &Value) -> T {
        self.send(request);
        self.answer(&format!("{} {}", request[0], request[1]))
    }

    /// Repeats a request until `holds` accepts the response. A broker may learn of a change later
    /// than the controller.
    pub fn ask_until<T>(&mut self, request: &Value, holds: impl Fn(&T) -> bool) -> T
    where
        T: DeserializeOwned + std::fmt::Debug,
    {
        retry(|| match self.ask(request) {
            answer if holds(&answer) => Ok(answer),
            answer => Err(format!("{}, {request}: {answer:?}", self.name)),
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill_group();
        let _ = self.child.signal(Signal::TERM);
        let _ = self.child.wait();
    }
}

/// Starts the driver of a client, which is installed first if need be.
pub fn start(client: &str, servers: &str, authority: Option<&Path>) -> Process {
    let mut command = match client {
        "java" => java(),
        "kafkajs" => node(),
        _ => python(&format!("by_{}", client.replace('-', "_"))),
    };
    if let Some(certificate) = authority {
        command.env("KLOG_CA", certificate);
    }
    Process::start(client, command.arg(servers).process_group(0))
}

fn java() -> Command {
    let mut java = kafka::java(kafka::SHORT_RUN, Some(kafka::LATEST), Some("tools")).unwrap();
    java.args(["-Xmx256m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]);
    java.arg("klog.clients.Driver");
    java
}

fn node() -> Command {
    let folder = installed("node", KAFKAJS, |folder| {
        let options = ["install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefix"];
        run(Command::new("npm").args(options).arg(folder).arg(KAFKAJS));
    });
    let mut node = Command::new("node");
    node.env("NODE_PATH", folder.join("node_modules")).env("KAFKAJS_NO_PARTITIONER_WARNING", "1");
    node.arg(format!("{DRIVERS}/by_kafkajs.js"));
    node
}

pub fn python(script: &str) -> Command {
    static FOLDER: LazyLock<PathBuf> = LazyLock::new(|| {
        let list = format!("{DRIVERS}/requirements.txt");
        installed("python", &fs::read_to_string(&list).unwrap(), |folder| {
            run(Command::new("python3").args(["-m", "venv"]).arg(folder));
            run(Command::new(folder.join("bin/pip")).args([
                "install",
                "--no-compile",
                "-r",
                &list,
            ]));
        })
    });
    let mut python = Command::new(FOLDER.join("bin/python"));
    python.env("PYTHONPYCACHEPREFIX", FOLDER.join("cache"));
    python.arg(format!("{DRIVERS}/{script}.py"));
    python
}

/// Returns the folder `target/clients/{name}`. Runs `install` first, unless the folder already has
/// these `versions`.
fn installed(name: &str, versions: &str, install: impl Fn(&Path)) -> PathBuf {
    let folder = kafka::build_dir().with_file_name("clients").join(name);
    // Tests run in several processes at once.
    let _lock = maven::lock(&folder.with_file_name("locks").join(name)).unwrap();

    if fs::read_to_string(folder.join("versions")).ok().as_deref() != Some(versions) {
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).unwrap();
        install(&folder);
        fs::write(folder.join("versions"), versions).unwrap();
    }
    folder
}

pub fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|e| panic!("{command:?} does not start: {e}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
