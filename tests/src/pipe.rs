//! A user's program as a child process that exchanges lines of JSON. Neither it nor the processes
//! that it starts outlive this one.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use klog_launch::process::Supervised;
use serde::de::DeserializeOwned;

const MOST_LINE_BYTES: usize = 1 << 20;
/// How long a program may take to clean up after its input has ended.
const GRACE: Duration = Duration::from_secs(10);

/// A script that ends a process group and removes a folder once its own input ends. That happens
/// however this process dies, and a paused broker could not notice it. `$1` is the group's leader,
/// which gets ten seconds to end by itself, and `$2` is the folder.
const WATCHDOG: &str = r#"
trap '' HUP INT TERM
read -r line
for second in 1 2 3 4 5 6 7 8 9 10; do kill -s 0 "$1" && sleep 1; done
kill -s KILL -- "-$1"
[ -z "$2" ] || { sleep 1; rm -rf -- "$2"; }
"#;

/// A child process that responds to lines with lines.
pub struct Pipe {
    /// What errors call the program, such as "the driver".
    name: &'static str,
    /// The page of the manual that describes the program's protocol.
    manual: &'static str,
    child: Supervised,
    _watchdog: Supervised,
    requests: Option<Sender<String>>,
    responses: Receiver<Vec<u8>>,
    has_failed: bool,
}

/// Returns a command that runs a user's command line.
pub fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.arg("-c").arg(line);
    command
}

impl Pipe {
    /// Starts the program. `scratch` is removed if this process is killed.
    pub fn spawn(
        mut command: Command,
        (name, manual): (&'static str, &'static str),
        scratch: Option<&Path>,
    ) -> Result<Self, String> {
        let refusal = |error| format!("{name} does not start: {error}; check its command");
        // The program gets a process group of its own, so that its children can be killed with it.
        // The watchdog gets another, so that a signal to our group does not end it too.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = Supervised::spawn(&mut command).map_err(refusal)?;

        let mut watchdog = shell(WATCHDOG);
        watchdog.arg("watchdog").arg(child.id().to_string()).args(scratch).process_group(0);
        watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let watchdog = Supervised::spawn(&mut watchdog).map_err(refusal)?;

        // Threads do the writing and the reading, so that a program that hangs only causes a
        // timeout.
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let (requests, unwritten) = mpsc::channel();
        let (unread, responses) = mpsc::sync_channel(1);
        thread::spawn(move || write_lines(&unwritten, stdin?));
        thread::spawn(move || read_lines(stdout?, &unread));
        let requests = Some(requests);
        Ok(Self {
            name,
            manual,
            child,
            _watchdog: watchdog,
            requests,
            responses,
            has_failed: false,
        })
    }

    /// Sends a line, and waits for the response. An error is one line for the user.
    pub fn ask<T: DeserializeOwned>(
        &mut self,
        line: &str,
        patience: Duration,
    ) -> Result<T, String> {
        // A program that has closed its input is reported when it does not respond.
        if let Some(requests) = &self.requests {
            drop(requests.send(format!("{line}\n")));
        }
        self.receive(&format!("its response to {}", shortened(line)), patience)
    }

    /// Waits for the next line, which errors call `what`.
    pub fn receive<T: DeserializeOwned>(
        &mut self,
        what: &str,
        patience: Duration,
    ) -> Result<T, String> {
        let line = match self.responses.recv_timeout(patience) {
            Ok(line) if line.len() > MOST_LINE_BYTES => {
                return Err(self.error(&format!("printed more than 1 MiB as {what}")));
            }
            Ok(line) => String::from_utf8_lossy(&line).into_owned(),
            Err(RecvTimeoutError::Timeout) => {
                let seconds = patience.as_secs();
                let problem = format!("did not print {what} within {seconds} s");
                return Err(self.error(&format!("{problem}; it must flush each line")));
            }
            Err(RecvTimeoutError::Disconnected) => {
                let ending = self.exit_within(Duration::from_secs(1));
                let ending = ending.unwrap_or_else(|| "closed its output".into());
                return Err(self.error(&format!("{ending} before {what}")));
            }
        };

        // Ignore a byte order mark.
        let line = line.trim_start_matches('\u{feff}').trim();
        if !line.starts_with('{') {
            let problem = format!("printed `{}` as {what}", shortened(line));
            return Err(
                self.error(&format!("{problem}; print only JSON objects, and log to stderr"))
            );
        }
        serde_json::from_str(line).map_err(|error| {
            let problem = shortened(&klog_trace::json::problem(&error));
            let column = error.column();
            self.error(&format!(
                "printed {} as {what}: column {column}: {problem}",
                shortened(line)
            ))
        })
    }

    /// Returns the error for a program that breaks its protocol.
    pub fn error(&mut self, problem: &str) -> String {
        self.has_failed = true;
        format!("{} {problem}; see {}", self.name, self.manual)
    }

    fn exit_within(&mut self, patience: Duration) -> Option<String> {
        let deadline = Instant::now() + patience;
        loop {
            match self.child.try_wait() {
                Ok(Some(status)) => return Some(format!("ended ({status})")),
                Ok(None) if Instant::now() < deadline => thread::sleep(Duration::from_millis(5)),
                _ => return None,
            }
        }
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        // Dropping the sender closes the program's input, which asks it to end.
        self.requests = None;
        self.exit_within(if self.has_failed { GRACE / 10 } else { GRACE });
        self.child.kill_group();
    }
}

fn write_lines(lines: &Receiver<String>, mut stdin: ChildStdin) -> Option<()> {
    lines.iter().try_for_each(|line| stdin.write_all(line.as_bytes())).ok()
}

fn read_lines(stdout: ChildStdout, lines: &SyncSender<Vec<u8>>) -> Option<()> {
    let mut stdout = BufReader::new(stdout);
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut stdout).take(MOST_LINE_BYTES as u64 + 1);
        limited.read_until(b'\n', &mut line).ok().filter(|bytes| *bytes > 0)?;
        lines.send(line).ok()?;
    }
}

/// Makes another program's text fit into one line of a terminal's output.
pub fn shortened(text: &str) -> String {
    const MOST: usize = 160;
    let plain = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let ellipsis = if text.chars().count() > MOST { "..." } else { "" };
    plain.take(MOST).chain(ellipsis.chars()).collect()
}
