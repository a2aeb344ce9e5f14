//! What `check` and `conform` need of a terminal and of CI. It knows nothing of the protocol.

#![expect(missing_docs, reason = "an inner crate")]

pub mod arguments;
pub mod ci;
pub mod colour;
pub mod exit;
pub mod parallel;
pub mod screen;
pub mod ticker;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Makes a termination signal stop the search, so that the partial result is printed. Errors are
/// ignored, because without a handler the signal still ends the process.
pub fn handle_signals(interrupted: &Arc<AtomicBool>) {
    use signal_hook::consts::{SIGINT, SIGTERM};
    let register = |signal, flag: &Arc<AtomicBool>| {
        let _ = signal_hook::flag::register(signal, Arc::clone(flag));
    };
    register(SIGINT, interrupted);
    register(SIGTERM, interrupted);
    #[cfg(unix)]
    {
        register(signal_hook::consts::SIGHUP, interrupted);
        // Treat the file size limit (`ulimit -f`) like a full disk: the write fails.
        register(signal_hook::consts::SIGXFSZ, &Arc::default());
    }
}
