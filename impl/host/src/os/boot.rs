//! Identifies the current boot and mount, since unflushed writes may be lost when either changes.
//! Only Linux reports these ids.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::Boot;

pub fn current() -> Option<Boot> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let id = u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()?;
    let statistics = fs::read_to_string("/proc/stat").ok()?;
    let began = statistics.lines().find_map(|it| it.strip_prefix("btime "))?.parse().ok()?;
    Some(Boot { id, began: Duration::from_secs(began) })
}

/// Returns the unique id of the mount at `path`. Returns `None` on Linux versions before 6.8,
/// because they reuse mount ids.
#[cfg(target_os = "linux")]
pub fn mount_of(path: &Path) -> Option<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
    const STATX_MNT_ID_UNIQUE: u32 = 0x4000;
    let wanted = StatxFlags::from_bits_retain(STATX_MNT_ID_UNIQUE);
    let found = statx(CWD, path, AtFlags::empty(), wanted).ok()?;
    (found.stx_mask & STATX_MNT_ID_UNIQUE != 0).then_some(found.stx_mnt_id)
}

#[cfg(not(target_os = "linux"))]
pub fn mount_of(_: &Path) -> Option<u64> {
    None
}
