//! Child processes that do not outlive their test, and waiting for them in real time.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use klog_launch::process::Supervised;

/// The timeout of a wait. It is long enough for a slow machine, so only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(90);

/// Repeats `attempt` until it returns a value. Panics with `what` after [`PATIENCE`].
#[track_caller]
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(began.elapsed() < PATIENCE, "timed out waiting: {what}");
        // Poll often at first, and less often as the wait gets longer.
        std::thread::sleep((began.elapsed() / 50).min(Duration::from_millis(50)));
    }
}

/// A child process that is killed on drop.
pub struct Process(pub Supervised);

impl Process {
    /// Starts `command` with its standard output piped.
    pub fn spawn(command: &mut Command) -> Self {
        Self(Supervised::spawn(command.stdout(Stdio::piped())).expect("the program starts"))
    }

    /// Returns the lines of standard output. Dropping the iterator discards what it has buffered.
    pub fn lines(&mut self) -> impl Iterator<Item = String> {
        BufReader::new(self.0.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok)
    }
}

/// A running `explore` command.
pub struct Explorer {
    _process: Process,
    /// The address that it listens on, such as `127.0.0.1:40123`.
    pub host: String,
}

impl Explorer {
    /// Starts `check` or `conform` on a free port, and waits until it listens.
    pub fn spawn(program: &Path) -> Self {
        Self::of(Command::new(program).arg("explore"))
    }

    /// Like [`Self::spawn`], for an `explore` command with options.
    pub fn of(command: &mut Command) -> Self {
        let mut process = Process::spawn(command.args(["--address", "127.0.0.1:0"]));
        let line = process.lines().next().expect("the Explorer prints its URL");
        let (_, url) = line.split_once("http://").expect("a URL");
        let (host, _) = url.split_once('/').expect("a path");
        Self { _process: process, host: host.to_owned() }
    }
}
