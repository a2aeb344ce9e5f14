//! Simulates a power loss by removing the unflushed tail from a killed broker's log files.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use klog::storage::data::layout::{ACKNOWLEDGED_FILE, read_checkpoints};
use klog::storage::disk::FsDisk;
use klog::storage::log::batch;
use klog::types::Epoch;

/// Simulates a reboot by removing the file that records how far the broker has acknowledged each
/// log. A real reboot invalidates this unflushed file by changing the boot id. Here the boot id
/// stays the same, so the broker could otherwise learn from the file whether it lost records.
pub fn end_boot(data: &Path) -> io::Result<()> {
    match fs::remove_file(data.join(ACKNOWLEDGED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes up to `batches` batches from the end of a log in the folder `data`, and leaves the first
/// of them torn. Returns the number of records removed.
///
/// Only unflushed data may be lost. Without a flush policy, a log is flushed on shutdown, roll and
/// truncation. So the removal stays above the recovery point, in the last segment, and within the
/// newest leader `epoch`, whose batches come after any truncation.
pub fn cut_tail(
    data: &Path,
    topic: &str,
    index: i32,
    epoch: Epoch,
    batches: usize,
) -> io::Result<u64> {
    let folder = data.join(format!("{topic}-{index}"));
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let segments = files.filter(|file| file.extension().is_some_and(|suffix| suffix == "log"));
    // A segment is named after its base offset, with leading zeros, so the greatest is the last.
    let Some(segment) = segments.max() else { return Ok(0) };

    // A log is flushed up to its checkpointed recovery point. Without a checkpoint that is 0.
    let checkpoints = read_checkpoints(&FsDisk::existing(data)).map_err(io::Error::other)?;
    let known = checkpoints.get(&(topic.to_owned(), index)).copied().unwrap_or_default();
    let bytes = fs::read(&segment)?;
    let mut unflushed = Vec::new();
    let mut position = 0;
    // The scan ends at the end of the file, or at a batch that the kill has torn.
    while let Ok(header) = batch::verify(&bytes[position as usize..]) {
        if header.leader_epoch >= Some(epoch) && header.base_offset >= known.recovery_point {
            unflushed.push((position, header));
        }
        position += header.bytes;
    }

    let lost = &unflushed[unflushed.len().saturating_sub(batches)..];
    if let Some((position, first)) = lost.first() {
        // The checksum stands in for a random choice of where the batch is torn.
        let torn = u64::from(first.crc) % first.bytes;
        File::options().write(true).open(&segment)?.set_len(position + torn)?;
    }
    Ok(lost.iter().map(|(_, header)| u64::from(header.records)).sum())
}
