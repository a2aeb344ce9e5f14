//! Bounds for walks, which run far longer than an exhaustive search could.

use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Clock, Elr, Interleaving, Metadata, Unclean};

/// Three brokers and a budget for most kinds of failure, enough for a thousand steps or more.
fn usual() -> Bounds {
    Bounds {
        brokers: 3,
        min_isr: 2,
        records: 60,
        acks: vec![Acks::None, Acks::Leader, Acks::All],
        moves: 12,
        crashes: 12,
        power_losses: 6,
        lag_checks: 20,
        checkpoints: 8,
        fences: 8,
        shutdowns: 6,
        resets: 30,
        min_isr_changes: 4,
        timeouts: 6,
        clock_jumps: 0,
        clock_setbacks: 0,
        deletions: 6,
        controller_failovers: 4,
        flushes: 8,
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    }
}

/// The bounds that long walks cycle through. They vary the cluster size, minimum ISR,
/// clock and election policy.
pub fn all() -> Vec<Bounds> {
    let sized = |brokers, min_isr| Bounds { brokers, min_isr, ..usual() };
    let exact = |bounds| Bounds {
        clock: Clock::Exact,
        lag_checks: 0,
        clock_jumps: 12,
        clock_setbacks: 2,
        ..bounds
    };
    vec![
        usual(),
        sized(2, 1),
        Bounds { unclean: Unclean::Allowed, ..usual() },
        sized(3, 1),
        Bounds { elr: Elr::Off, ..usual() },
        exact(usual()),
        sized(2, 2),
        Bounds { controller_failovers: 0, ..usual() },
        sized(4, 2),
        Bounds { elr: Elr::Off, unclean: Unclean::Allowed, ..usual() },
        sized(3, 3),
        Bounds { metadata: Metadata::OneByOne, ..usual() },
        exact(sized(2, 1)),
        sized(1, 1),
    ]
}
