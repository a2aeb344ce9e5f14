//! When a broker's start believes what a log has below its recovery point, without reading it.

use super::layout::Directory;
use crate::disk::{Disk as _, FsDisk};
use crate::log::{SUMMARY_FILE, checkpoint, is_segment, split_name};

/// A broker must have left a summary, which it removes when it meets damage. No segment that was
/// complete by then may have changed since, as by a restore. `root` is the data folder.
pub fn is_trusted(root: &FsDisk, Directory { disk, checkpoints, .. }: &Directory) -> bool {
    let changed = |it: &FsDisk, name: &str| Some(it.system().stamp(&it.path(name)).ok()?.changed);
    let Some(summary) = changed(disk, SUMMARY_FILE) else { return false };
    let Ok(mut segments) = disk.list() else { return false };
    segments.retain(|name| is_segment(name));
    if changed(root, checkpoint::SHUTDOWN_FILE).is_none() {
        segments
            .retain(|name| split_name(name).is_some_and(|it| it.0 <= checkpoints.recovery_point));
        segments.pop();
    }
    let last_sign = changed(root, checkpoint::RECOVERY_POINT_FILE).max(Some(summary));
    segments.iter().all(|name| changed(disk, name) <= last_sign)
}
