//! The memory use of this process, and its limit. Only Linux reports them.

use std::sync::LazyLock;

/// The address space for the program itself, the allocator's reserves and the engine's caches.
const RESERVED: u64 = 600 << 20;

/// A search may count this fraction of the rest as its own, because a table that grows is copied.
const SHARE: u64 = 3;

/// The least allowance, with which a search can still spill to disk.
const LEAST: u64 = 16 << 20;

/// The peak resident set size, or 0.
pub fn peak_rss_bytes() -> u64 {
    number_in("/proc/self/status", "VmHWM:").unwrap_or(0) * 1024
}

/// The resident set size, or 0.
pub(crate) fn rss_bytes() -> u64 {
    number_in("/proc/self/status", "VmRSS:").unwrap_or(0) * 1024
}

/// The memory that a search may take, if the address space is limited, as by `ulimit -v`. An
/// allocation beyond that limit would abort the process.
pub fn allowance() -> Option<u64> {
    static LIMIT: LazyLock<Option<u64>> =
        LazyLock::new(|| number_in("/proc/self/limits", "Max address space"));
    LIMIT.map(|limit| LEAST.max(limit.saturating_sub(RESERVED) / SHARE))
}

/// The lower of a limit that was asked for, and the [`allowance`].
pub fn capped(asked: Option<u64>) -> Option<u64> {
    asked.into_iter().chain(allowance()).min()
}

/// The number that follows a label at the start of a line.
#[expect(clippy::disallowed_methods, reason = "it asks the operating system")]
fn number_in(file: &str, label: &str) -> Option<u64> {
    let text = std::fs::read_to_string(file).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(label))?;
    rest.split_whitespace().next()?.parse().ok()
}
