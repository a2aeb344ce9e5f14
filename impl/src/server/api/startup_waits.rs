//! Waits for what keeps a broker from starting, but can pass: a name that does not resolve yet, an
//! address that the machine does not have yet, and a port or a folder that a predecessor still has.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use klog_host::{Host, Listener};
use serde_json::json;

use crate::server::settings::Endpoint;
use crate::server::shared::logging::Journal;
use crate::storage::data::is_locked;

/// The first and the longest pause between attempts.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// How long an obstacle may last before it is logged.
const QUIET: Duration = Duration::from_secs(1);

/// How long a predecessor may take to exit. After that, it is taken for another running broker.
const PREDECESSOR_EXIT: Duration = Duration::from_secs(10);

/// The state of the wait for one obstacle.
struct Wait<'a> {
    journal: Journal<'a>,
    began: Duration,
    pause: Duration,
    has_warned: bool,
}

impl<'a> Wait<'a> {
    fn new(journal: Journal<'a>) -> Self {
        Self { journal, began: journal.host.now(), pause: FIRST_PAUSE, has_warned: false }
    }

    fn waited(&self) -> Duration {
        self.journal.host.now().saturating_sub(self.began)
    }

    async fn back_off(&mut self, obstacle: &str) {
        if self.waited() >= QUIET && !self.has_warned {
            self.has_warned = true;
            self.journal.say("warn", "cannot-start-yet", json!({}), obstacle);
        }
        self.journal.host.sleep(self.pause).await;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
    }

    /// Backs off after a failure to listen, or gives up.
    async fn retry_port(
        &mut self,
        address: &Endpoint,
        setting: &str,
        error: io::Error,
    ) -> Result<(), String> {
        let may_pass = match error.kind() {
            // The broker's previous process may still be exiting. An address that the machine lacks
            // may appear at any time, so that wait has no limit.
            ErrorKind::AddrInUse => self.waited() < PREDECESSOR_EXIT,
            ErrorKind::AddrNotAvailable => true,
            ErrorKind::InvalidInput | ErrorKind::PermissionDenied => false,
            // A failed lookup has no kind of its own, and no error number.
            _ => error.raw_os_error().is_none(),
        };
        if !may_pass {
            return Err(format!("cannot listen on {address}: {error}; change {setting}"));
        }

        let obstacle =
            format!("cannot listen on {address} yet: {error}; if that lasts, change {setting}");
        self.back_off(&obstacle).await;
        Ok(())
    }
}

/// Listens on an address of the named setting.
pub async fn listen(
    journal: Journal<'_>,
    address: &Endpoint,
    setting: &str,
) -> Result<Arc<dyn Listener>, String> {
    let mut wait = Wait::new(journal);
    loop {
        match journal.host.listen(&address.to_string()) {
            Ok(port) => return Ok(port),
            Err(error) => wait.retry_port(address, setting, error).await?,
        }
    }
}

/// Returns an address on which the voter can listen without another lookup.
pub async fn await_quorum_port(journal: Journal<'_>, host: &dyn Host) -> Result<String, String> {
    let address = &journal.settings.controller_listener.bound;
    let mut wait = Wait::new(journal);
    loop {
        match host.resolve(&address.to_string()).await.and_then(|found| first_free(host, found)) {
            Ok(free_address) => return Ok(free_address),
            Err(error) => wait.retry_port(address, "listeners", error).await?,
        }
    }
}

/// Returns the first of the addresses on which `host` can listen, or else the last error.
fn first_free(host: &dyn Host, addresses: Vec<String>) -> io::Result<String> {
    let mut failure = ErrorKind::AddrNotAvailable.into();
    for address in addresses {
        match host.listen(&address) {
            Ok(_) => return Ok(address),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Gives a predecessor time to release the data folders. Opening them reports a lock that stays.
pub async fn await_folders(journal: Journal<'_>) {
    let files = journal.host.files();
    let mut wait = Wait::new(journal);
    while wait.waited() < PREDECESSOR_EXIT
        && let Some(folder) = journal.settings.log_dirs.iter().find(|path| is_locked(&*files, path))
    {
        let obstacle = format!("another process still uses {}", folder.display());
        wait.back_off(&obstacle).await;
    }
}
