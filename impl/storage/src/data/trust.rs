//! Decides whether a starting broker may skip validating a log below its recovery point.
//!
//! Only the existence of the log's summary file and its time of change matter here.

use super::layout::Directory;
use crate::disk::{Disk as _, FsDisk};
use crate::log::{SUMMARY_FILE, checkpoint, is_segment, split_name};

/// Whether startup may skip validating the log below its recovery point. `root` is the data folder.
///
/// The log must have a summary file, because a broker removes that file when it finds damage. Also,
/// no segment may be newer than both the summary and the recovery point checkpoint, because a newer
/// segment may have been restored from a backup. After an unclean shutdown, this applies only to
/// the closed segments below the recovery point.
pub fn is_trusted(root: &FsDisk, Directory { disk, checkpoints, .. }: &Directory) -> bool {
    let changed_at = |directory: &FsDisk, name: &str| {
        let stamp = directory.system().stamp(&directory.path(name)).ok()?;
        Some(stamp.changed)
    };
    let Some(summary_time) = changed_at(disk, SUMMARY_FILE) else { return false };
    let Ok(mut segments) = disk.list() else { return false };
    segments.retain(|name| is_segment(name));

    let was_clean = changed_at(root, checkpoint::SHUTDOWN_FILE).is_some();
    if !was_clean {
        segments.retain(|name| {
            split_name(name).is_some_and(|(base, _)| base <= checkpoints.recovery_point)
        });
        // The last of these contains the recovery point, so it may have grown since.
        segments.pop();
    }

    // A missing file has the time `None`, which is less than any other.
    let checkpoint_time = changed_at(root, checkpoint::RECOVERY_POINT_FILE);
    let latest = checkpoint_time.max(Some(summary_time));
    segments.iter().all(|name| changed_at(disk, name) <= latest)
}
