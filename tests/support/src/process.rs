//! Real processes that do not outlive their test, and waiting for them in real time.

use std::fmt::Display;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

pub use klog_host::os::ReservedPort;
use klog_launch::process::Supervised;
use rustix::process::{Pid, Signal, kill_process};

use crate::{binary, exit, run_in};

/// The timeout of a wait. It is long enough for a slow machine, so only a failing test reaches it.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Repeats `attempt` until it succeeds. Panics with its last error after [`PATIENCE`].
#[track_caller]
pub fn retry<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(error) => assert!(began.elapsed() < PATIENCE, "timed out waiting: {error}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Repeats `attempt` until it returns a value. Panics with `what` after [`PATIENCE`].
#[track_caller]
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    retry(|| attempt().ok_or(what))
}

/// A child process that is killed on drop, together with any brokers that it has started.
pub struct Process {
    /// Its standard output is taken.
    pub child: Supervised,
    /// The lines of its standard output.
    lines: Receiver<String>,
    /// Whether this is `klog cluster`, whose children are brokers.
    is_cluster: bool,
}

impl Process {
    /// Runs `klog` in `dir`, with the test's own standard error.
    pub fn start(dir: &Path, arguments: &[&str]) -> Self {
        Self::logging(dir, arguments, Stdio::inherit())
    }

    /// Runs `klog` in `dir`, and sends its log to `stderr`.
    pub fn logging(dir: &Path, arguments: &[&str], stderr: Stdio) -> Self {
        Self::of(binary("klog"), dir, arguments, stderr)
    }

    /// Runs any program in `dir`, such as an older `klog` or a shell that starts one.
    pub fn of(program: &Path, dir: &Path, arguments: &[&str], stderr: Stdio) -> Self {
        Self::spawn(Command::new(program).args(arguments).current_dir(dir).stderr(stderr))
    }

    /// Starts a command, and reads its standard output.
    pub fn spawn(command: &mut Command) -> Self {
        let is_cluster = command.get_args().next().is_some_and(|first| first == "cluster");
        let mut child = Supervised::spawn(command.stdout(Stdio::piped())).expect("it starts");
        let lines = child.take_lines();
        Self { child, lines, is_cluster }
    }

    /// Waits for each further line of standard output.
    pub fn lines(&mut self) -> impl Iterator<Item = String> {
        std::iter::from_fn(|| self.lines.recv_timeout(PATIENCE).ok())
    }

    /// Waits until this broker serves, and returns the address of its last listener.
    pub fn address(&mut self) -> String {
        self.line("serves").rsplit([' ', ',']).next().unwrap().to_owned()
    }

    /// Waits for the next line of standard output that contains `part`.
    pub fn line(&mut self, part: &str) -> String {
        self.lines()
            .find(|line| line.contains(part))
            .unwrap_or_else(|| panic!("no line has {part:?}"))
    }

    /// Sends Ctrl-C, and returns the exit code.
    pub fn interrupt(mut self) -> Option<i32> {
        signal(self.child.id(), Signal::INT);
        self.wait()
    }

    /// Kills the process without a clean shutdown, as a crash would.
    pub fn kill(self) {
        drop(self);
    }

    /// Waits for the process to exit, and returns the exit code.
    pub fn wait(&mut self) -> Option<i32> {
        eventually("the process exits", || self.child.try_wait().unwrap()).code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Kill the cluster's brokers first. Otherwise they would still be shutting down when the
        // test deletes their folders, and a paused broker might never exit.
        if self.is_cluster && matches!(self.child.try_wait(), Ok(None)) {
            kill_children(&self.child);
        }
    }
}

/// Pauses `parent`, so that it neither starts nor reaps a child meanwhile, and kills its children.
fn kill_children(parent: &Supervised) {
    parent.signal(Signal::STOP).ok();
    let Ok(ps) = Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output() else {
        return;
    };

    // Each line has the pid of a process, and then that of its parent.
    let suffix = format!(" {}", parent.id());
    let child = |line: &str| Pid::from_raw(line.strip_suffix(&suffix)?.trim().parse().ok()?);
    for pid in String::from_utf8_lossy(&ps.stdout).lines().filter_map(child) {
        kill_process(pid, Signal::KILL).ok();
    }
}

/// Sends a signal to a process that must exist.
pub fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid as i32).unwrap(), signal).unwrap();
}

/// Returns the state that `ps` shows for each thread of a process, or nothing if it is gone.
pub fn thread_states(pid: u32) -> Vec<char> {
    // On Linux `ps` shows only the first thread without `-L`. macOS stops all threads at once.
    let threads = cfg!(target_os = "linux").then_some("-L");
    let ps =
        Command::new("ps").args(threads).args(["-o", "stat=", "-p", &pid.to_string()]).output();
    let states = String::from_utf8(ps.expect("`ps` runs").stdout).unwrap();
    states.lines().filter_map(|state| state.trim_start().chars().next()).collect()
}

/// Sends SIGSTOP, and waits until it has reached every thread.
pub fn suspend(pid: u32) {
    signal(pid, Signal::STOP);
    eventually("the process is paused", || {
        let states = thread_states(pid);
        assert!(!states.is_empty(), "process {pid} is gone");
        states.iter().all(|state| *state == 'T').then_some(())
    });
}

/// A broker that `klog cluster` has started.
#[derive(Clone, Default)]
pub struct Broker {
    /// Its node id.
    pub id: i32,
    /// Where it serves clients.
    pub address: String,
    /// The id of its process.
    pub pid: u32,
}

impl Broker {
    /// Returns a broker of which the test needs only the address.
    pub fn at(address: String) -> Self {
        Self { address, ..Self::default() }
    }
}

/// Starts `klog cluster` with the topic `orders`. Also returns its three brokers, in order.
pub fn start_cluster(dir: &Path, settings: &[&str]) -> (Process, Vec<Broker>) {
    let mut arguments = vec!["cluster", "--nodes", "3", "--port", "0"];
    arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    let mut cluster = Process::start(dir, &arguments);
    let brokers = [1, 2, 3].map(|id| {
        let line = cluster.line(&format!("broker {id} on "));

        // The line begins with "broker 1 on ADDRESS, pid PID,".
        let words: Vec<_> = line.split([' ', ',']).collect();
        Broker { id, address: words[3].to_owned(), pid: words[6].parse().unwrap() }
    });
    let addresses = brokers.clone().map(|broker| broker.address).join(",");
    assert_eq!(cluster.line("bootstrap"), format!("bootstrap.servers={addresses}"));

    // Retry while the quorum is unavailable. Any other failure is accepted, because the topic
    // already exists after a restart.
    let create = ["topic", "create", "orders", "--bootstrap-server", &addresses];
    let is_done = || run_in(dir, "klog", &create).code != Some(exit::UNAVAILABLE);
    eventually("the topic is created", || is_done().then_some(()));
    (cluster, brokers.into())
}
