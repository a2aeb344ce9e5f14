//! A real server as a child process.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use klog_launch::process::Supervised;

/// A child, which is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    pub child: Supervised,
    log: PathBuf,
}

/// How a process has ended, and what it has logged.
pub struct Ending {
    pub status: ExitStatus,
    log: String,
}

impl Process {
    /// Starts a server, and appends its output to `log`.
    pub fn spawn(mut command: Command, log: PathBuf) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(&log)?;
        command.stdin(Stdio::piped()).stdout(file.try_clone()?).stderr(file);
        Ok(Self { child: Supervised::spawn(&mut command)?, log })
    }

    /// Returns `None` while the process runs.
    pub fn ending(&mut self) -> io::Result<Option<Ending>> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let log = String::from_utf8_lossy(&fs::read(&self.log)?).into_owned();
        Ok(Some(Ending { status, log }))
    }
}

impl Ending {
    fn last_line(&self) -> &str {
        self.log.lines().last().unwrap_or_default()
    }

    /// Returns the place and message of a Rust program's panic.
    fn panic(&self) -> Option<String> {
        let at = self.log.find("panicked at")?;
        Some(self.log[at..].lines().take(2).collect::<Vec<_>>().join(" "))
    }

    /// Returns the part of the log that most likely explains the end.
    pub fn reason(&self) -> String {
        if let Some(panic) = self.panic() {
            return panic;
        }
        let is_fatal = |line: &&str| line.contains(" FATAL ") || line.contains("Exception");
        self.log.lines().rfind(is_fatal).unwrap_or(self.last_line()).to_owned()
    }
}

/// Returns a path as a value in a properties file.
pub fn escaped(path: &Path) -> String {
    let escape = |unit: u16| match char::from_u32(unit.into()) {
        Some(plain) if plain.is_ascii_graphic() && plain != '\\' => plain.to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    path.to_string_lossy().encode_utf16().map(escape).collect()
}
