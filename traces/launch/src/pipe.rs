//! A user's program as a child process that exchanges lines of JSON. Neither it nor the processes
//! that it starts outlive this one.

use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionbio;
use serde::de::DeserializeOwned;

use crate::process::Supervised;

const MOST_LINE_BYTES: usize = 1 << 20;
/// How long a program may take to clean up after its input has ended.
const GRACE: Duration = Duration::from_secs(10);

/// How often a wait asks whether it is still wanted.
const GLANCE: Duration = Duration::from_millis(100);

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
    requests: Option<ChildStdin>,
    responses: BufReader<ChildStdout>,
    /// How the program has ended, once a response is missing for that reason.
    ending: Option<String>,
    has_failed: bool,
    is_unwanted: Box<dyn Fn() -> bool + Send>,
}

/// Why there is no line.
enum Silence {
    TooLong,
    TimedOut,
    Ended,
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

        // Neither end blocks, so that a program that hangs only causes a timeout.
        let requests = child.stdin.take().expect("the input is piped");
        let responses = child.stdout.take().expect("the output is piped");
        let unblocked = ioctl_fionbio(&requests, true).and(ioctl_fionbio(&responses, true));
        unblocked.map_err(|error| refusal(error.into()))?;
        Ok(Self {
            name,
            manual,
            child,
            _watchdog: watchdog,
            requests: Some(requests),
            responses: BufReader::new(responses),
            ending: None,
            has_failed: false,
            is_unwanted: Box::new(|| false),
        })
    }

    /// Makes a long wait for a line time out early, as soon as this is true.
    pub fn give_up_if(&mut self, is_unwanted: impl Fn() -> bool + Send + 'static) {
        self.is_unwanted = Box::new(is_unwanted);
    }

    /// Sends a line, and waits for the response. An error is one line for the user.
    pub fn ask<T: DeserializeOwned>(
        &mut self,
        line: &str,
        patience: Duration,
    ) -> Result<T, String> {
        let deadline = Instant::now() + patience;
        self.write(format!("{line}\n").as_bytes(), deadline);
        self.response_by(line, deadline, patience)
    }

    /// Sends whole lines. If there are several, they must fit into the pipe, because nobody reads
    /// the responses meanwhile.
    pub fn send(&mut self, lines: &str, patience: Duration) {
        self.write(lines.as_bytes(), Instant::now() + patience);
    }

    /// Waits for the response to a line that has been sent.
    pub fn response<T: DeserializeOwned>(
        &mut self,
        line: &str,
        patience: Duration,
    ) -> Result<T, String> {
        self.response_by(line, Instant::now() + patience, patience)
    }

    fn response_by<T: DeserializeOwned>(
        &mut self,
        line: &str,
        deadline: Instant,
        patience: Duration,
    ) -> Result<T, String> {
        let what = || format!("its response to {}", shortened(line));
        let response = self.line(&what, deadline, patience)?;
        serde_json::from_str(&response).map_err(|error| self.malformed(&response, &what(), &error))
    }

    /// Waits for the next line, which errors call `what`.
    pub fn receive<T: DeserializeOwned>(
        &mut self,
        what: &str,
        patience: Duration,
    ) -> Result<T, String> {
        let line = self.line(&|| what.to_owned(), Instant::now() + patience, patience)?;
        serde_json::from_str(&line).map_err(|error| self.malformed(&line, what, &error))
    }

    /// Whether the program is known to have printed more than the lines that were read.
    pub fn has_said_more(&self) -> bool {
        !self.responses.buffer().is_empty()
    }

    /// How the program has ended, if that was the last error.
    pub fn ending(&self) -> Option<&str> {
        self.ending.as_deref()
    }

    /// A program that does not take its input is reported when it does not respond.
    fn write(&mut self, mut bytes: &[u8], deadline: Instant) {
        let Some(requests) = &mut self.requests else { return };
        while !bytes.is_empty() {
            match requests.write(bytes) {
                Ok(written) => bytes = &bytes[written..],
                Err(error) if error.kind() != ErrorKind::WouldBlock => return,
                Err(_) if wait_for(requests, PollFlags::OUT, deadline) => {}
                Err(_) => return,
            }
        }
    }

    fn read(&mut self, deadline: Instant) -> Result<Vec<u8>, Silence> {
        let mut line = Vec::new();
        loop {
            while !self.has_said_more()
                && !wait_for(self.responses.get_ref(), PollFlags::IN, Instant::now() + GLANCE)
            {
                if Instant::now() >= deadline || (self.is_unwanted)() {
                    return Err(Silence::TimedOut);
                }
            }

            let room = MOST_LINE_BYTES + 1 - line.len();
            match (&mut self.responses).take(room as u64).read_until(b'\n', &mut line) {
                _ if line.len() > MOST_LINE_BYTES => return Err(Silence::TooLong),
                Err(_) if Instant::now() >= deadline => return Err(Silence::TimedOut),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                _ if line.ends_with(b"\n") => return Ok(line),
                _ => return Err(Silence::Ended),
            }
        }
    }

    /// Waits for a line that begins as a JSON object does.
    fn line(
        &mut self,
        what: &dyn Fn() -> String,
        deadline: Instant,
        patience: Duration,
    ) -> Result<String, String> {
        let problem = match self.read(deadline) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line);
                // Ignore a byte order mark.
                let line = line.trim_start_matches('\u{feff}').trim();
                if line.starts_with('{') {
                    return Ok(line.to_owned());
                }
                let remedy = "print only JSON objects, and log to stderr";
                format!("printed `{}` as {}; {remedy}", shortened(line), what())
            }
            Err(Silence::TooLong) => format!("printed more than 1 MiB as {}", what()),
            Err(Silence::TimedOut) => {
                let seconds = patience.as_secs();
                format!("did not print {} within {seconds} s; it must flush each line", what())
            }
            Err(Silence::Ended) => {
                let ending = self.exit_within(Duration::from_secs(1));
                let ending = self.ending.insert(ending.unwrap_or("closed its output".into()));
                format!("{ending} before {}", what())
            }
        };
        Err(self.error(&problem))
    }

    fn malformed(&mut self, line: &str, what: &str, error: &serde_json::Error) -> String {
        let problem = shortened(&klog_trace::json::problem(error));
        let column = error.column();
        self.error(&format!("printed {} as {what}: column {column}: {problem}", shortened(line)))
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
        // Closing the program's input asks it to end.
        self.requests = None;
        self.exit_within(if self.has_failed { GRACE / 10 } else { GRACE });
        self.child.kill_group();
    }
}

/// Waits until a pipe may be ready. Returns false once the deadline has passed.
fn wait_for(pipe: &impl AsFd, event: PollFlags, deadline: Instant) -> bool {
    let Some(left) = deadline.checked_duration_since(Instant::now()) else { return false };
    let timeout = Timespec::try_from(left).ok();
    poll(&mut [PollFd::new(pipe, event)], timeout.as_ref()) != Ok(0)
}

/// Makes another program's text fit into one line of a terminal's output.
pub fn shortened(text: &str) -> String {
    const MOST: usize = 160;
    let plain = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let ellipsis = if text.chars().count() > MOST { "..." } else { "" };
    plain.take(MOST).chain(ellipsis.chars()).collect()
}
