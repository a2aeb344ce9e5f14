//! Identifies the current boot and mount, since unflushed writes may be lost when either changes.
//! Only Linux reports these ids.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::PRIVATE_DIRECTORY;
use crate::Boot;

pub fn current() -> Option<Boot> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let id = u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()?;

    let statistics = fs::read_to_string("/proc/stat").ok()?;
    // `btime` is the time of the boot, in seconds since 1970.
    let seconds = statistics.lines().find_map(|line| line.strip_prefix("btime "))?;
    Some(Boot { id, began: Duration::from_secs(seconds.parse().ok()?) })
}

/// Returns this user's directory in shared memory, unless another user could write to it. In a
/// chroot or a container it can be on a disk, and would go back with that disk.
pub fn memory() -> Option<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let path = PathBuf::from(format!("/dev/shm/klog-{user}"));
    fs::DirBuilder::new().mode(PRIVATE_DIRECTORY).create(&path).ok();

    let found = fs::symlink_metadata(&path).ok()?;
    // These are the write bits of the group and of all other users.
    let others_may_write = found.mode() & 0o022 != 0;
    let is_private = found.is_dir() && found.uid() == user && !others_may_write;
    (is_private && is_in_memory(&path)).then_some(path)
}

#[cfg(target_os = "linux")]
fn is_in_memory(path: &Path) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    const RAMFS: u32 = 0x8584_58f6;
    rustix::fs::statfs(path).is_ok_and(|system| [TMPFS, RAMFS].contains(&(system.f_type as u32)))
}

#[cfg(not(target_os = "linux"))]
fn is_in_memory(_: &Path) -> bool {
    false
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_system_in_memory_counts_as_memory() {
        assert!(!is_in_memory(Path::new("/proc")));
        assert_eq!(is_in_memory(Path::new("/dev/shm")), cfg!(target_os = "linux"));
    }
}
