//! Starts the user's program as often as threads need it, and quotes its death.

use std::io::{self, BufRead as _, BufReader, Read};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_launch::pipe::{Pipe, shell, shortened};
use klog_trace::searched::MOST_BROKERS;

use super::Greeting;
use crate::program::{MANUAL, Print, UNBORN, Watch};

/// A JVM loads its classes for the greeting, and for the first response.
const FIRST_PATIENCE: Duration = Duration::from_secs(120);
const PATIENCE: Duration = Duration::from_secs(10);

/// The processes that no search is using. A JVM is too slow to start for each job.
pub struct Pool {
    command: String,
    shows_stderr: bool,
    idle: Mutex<Vec<Process>>,
}

pub struct Process {
    pub pipe: Pipe,
    pub greeting: Greeting,
    /// With `keeps_state`, the state that each broker is in.
    pub live: [Print; MOST_BROKERS],
    /// How long its next response may take.
    pub patience: Duration,
    /// The error on its standard error arrives here when it has ended.
    pub last_words: Receiver<String>,
}

impl Process {
    pub fn has_responded(&mut self) {
        self.patience = PATIENCE;
    }
}

impl Pool {
    pub fn new(command: &str, shows_stderr: bool) -> Self {
        Self { command: command.to_owned(), shows_stderr, idle: Mutex::default() }
    }

    /// Nobody waits for the process once the watch says so.
    pub fn lend(&self, watch: &Watch) -> Result<Process, String> {
        let watch = Arc::clone(watch);
        let must_stop = move || watch(0);
        let Some(mut process) = self.idle.lock().expect("not poisoned").pop() else {
            return self.start(must_stop);
        };
        process.pipe.give_up_if(must_stop);
        Ok(process)
    }

    /// The next user's work must not depend on what this one has left.
    pub fn take_back(&self, process: Process) {
        let process = Process { live: [UNBORN; _], ..process };
        self.idle.lock().expect("not poisoned").push(process);
    }

    fn start(&self, must_stop: impl Fn() -> bool + Send + 'static) -> Result<Process, String> {
        let mut command = shell(&self.command);
        // Python would order its sets in another way in each process.
        command.env("PYTHONHASHSEED", "0");

        let (teller, last_words) = mpsc::channel();
        if self.shows_stderr {
            drop(teller);
        } else {
            let (reader, writer) = io::pipe().map_err(|error| format!("no pipe: {error}"))?;
            command.stderr(writer);
            std::thread::spawn(move || teller.send(error_in(reader)));
        }

        let mut pipe = Pipe::spawn(command, ("the replica", MANUAL), None)?;
        pipe.give_up_if(must_stop);
        match pipe.receive::<Greeting>("its greeting", FIRST_PATIENCE) {
            Ok(greeting) => {
                greeting.validate()?;
                Ok(Process {
                    pipe,
                    greeting,
                    live: [UNBORN; _],
                    patience: FIRST_PATIENCE,
                    last_words,
                })
            }
            Err(error) => Err(match death(pipe, &last_words) {
                Some(how) => format!("the replica did not greet, but {how}; check its command"),
                None => error,
            }),
        }
    }
}

/// Ends a process. Returns how it has died, if it had ended by itself.
pub fn death(pipe: Pipe, last_words: &Receiver<String>) -> Option<String> {
    let ending = pipe.ending()?.to_owned();
    drop(pipe);
    Some(match last_words.recv_timeout(Duration::from_secs(5)) {
        Ok(words) if !words.is_empty() => format!("{ending}: {}", shortened(&words)),
        _ => ending,
    })
}

/// Finds the error in a program's standard error: the message of the last stack trace of Go, Java,
/// Python or Rust, or else the last line that is not indented.
fn error_in(stderr: impl Read) -> String {
    const MESSAGES: [&str; 4] = ["panic: ", "fatal error: ", "Exception in thread ", "Caused by: "];
    let mut stderr = BufReader::new(stderr);
    let mut bytes = Vec::new();
    let mut error = String::new();
    let mut has_message = false;
    // If the next line is the message, this is what goes after it.
    let mut suffix: Option<String> = None;

    while (&mut stderr).take(4096).read_until(b'\n', &mut bytes).is_ok_and(|count| count > 0) {
        let line = String::from_utf8_lossy(&bytes).trim_end().to_owned();
        bytes.clear();
        if line.is_empty() || line.starts_with(char::is_whitespace) {
            continue;
        }

        if line.starts_with("Traceback (most recent call last)") {
            suffix = Some(String::new());
        } else if let Some((_, place)) = line.split_once(" panicked at ") {
            suffix = Some(format!(", at {}", place.trim_end_matches(':')));
        } else if suffix.is_some() || MESSAGES.iter().any(|start| line.starts_with(start)) {
            error = line + &suffix.take().unwrap_or_default();
            has_message = true;
        } else if !has_message {
            error = line;
        }
    }
    error
}
