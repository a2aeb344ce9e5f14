//! A child process that does not outlive its owner.

use std::io::{self, BufRead as _, BufReader};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

/// A child that is killed and reaped when this is dropped.
#[derive(Debug)]
pub struct Supervised(Child);

/// Prevents child processes from being spawned. Hold this lock while binding a port again: until a
/// child calls `exec`, it has copies of all our sockets, which keeps their ports in use even after
/// we close them.
pub fn no_spawns() -> MutexGuard<'static, ()> {
    static SPAWNING: Mutex<()> = Mutex::new(());
    SPAWNING.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Supervised {
    /// Starts the command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let _alone = no_spawns();
        command.spawn().map(Self)
    }

    /// Sends a signal to the child.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(self), signal)?)
    }

    /// Kills the child's process group, if it has one of its own.
    pub fn kill_group(&self) {
        let _ = kill_process_group(Pid::from_child(self), Signal::KILL);
    }

    /// Takes the piped standard output, and reads it on a thread. The caller can then wait for a
    /// line with a timeout.
    pub fn take_lines(&mut self) -> Receiver<String> {
        let stdout = BufReader::new(self.stdout.take().expect("the output is piped"));
        let mut lines = stdout.lines().map_while(Result::ok);
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
        receiver
    }
}

impl Deref for Supervised {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Supervised {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = self.wait();
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::test_kill_process;

    use super::*;

    #[test]
    fn a_paused_child_is_gone_after_the_drop() {
        let child = Supervised::spawn(Command::new("sleep").arg("60")).unwrap();
        let pid = Pid::from_child(&child);
        child.signal(Signal::STOP).unwrap();
        drop(child);
        assert!(test_kill_process(pid).is_err());
    }
}
