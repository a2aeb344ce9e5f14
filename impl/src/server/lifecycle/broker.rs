//! A blocking API that runs a broker on threads of this process.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use klog_host::os::block_on;

use super::process::Process;
use super::threads::Threads;
use crate::server::error::ServerError;
use crate::server::metadata::{Command, Metadata, Refusal, Reply};
use crate::server::settings::Settings;

/// A running broker. Its threads run until [`Broker::shut_down`], or until the process exits.
pub struct Broker(Process);

impl Broker {
    /// Recovers the logs, registers the broker and starts serving. Returns once the broker is
    /// active, which requires a majority of the voters. `sync` is
    /// [`sync_file`](crate::server::sync_file), unless a test injects flush failures.
    pub fn start(
        settings: Settings,
        sync: fn(&Path) -> io::Result<()>,
    ) -> Result<Self, ServerError> {
        let started = Self::start_unless(settings, sync, Arc::default())?;
        Ok(started.expect("nothing stops it"))
    }

    /// See [`Process::start_unless`].
    pub(super) fn start_unless(
        settings: Settings,
        sync: fn(&Path) -> io::Result<()>,
        stop: Arc<AtomicBool>,
    ) -> Result<Option<Self>, ServerError> {
        let host = Arc::new(Threads::new(&settings, sync).map_err(ServerError::Refused)?);
        let voter_host = klog_quorum::os_host()
            .map_err(|error| ServerError::Exhausted(format!("cannot start the quorum: {error}")))?;

        let started = block_on(Process::start_unless(settings, host, voter_host, None, stop))?;
        Ok(started.map(Self))
    }

    /// Returns the committed metadata that this broker has applied.
    pub fn metadata(&self) -> Arc<Metadata> {
        self.0.metadata()
    }

    /// Asks the quorum to commit a command. After REQUEST_TIMED_OUT it may still be committed.
    pub fn propose(&self, command: Command) -> Result<Reply, Refusal> {
        block_on(self.0.propose(command))
    }

    /// Returns the broker's fatal error, if any. The process must then exit, as in a crash.
    pub fn failure(&self) -> Option<ServerError> {
        self.0.failure()
    }

    /// See [`Process::damage`].
    pub fn damage(&self) -> Option<&str> {
        self.0.damage()
    }

    /// See [`Process::must_restart`].
    pub fn must_restart(&self) -> bool {
        self.0.must_restart()
    }

    /// See [`Process::shut_down`].
    pub fn shut_down(self) -> Result<(), ServerError> {
        block_on(self.0.shut_down())
    }
}
