//! Sets aside the logs of topics that are missing from the metadata: their records are kept in
//! stray directories for the operator.
//!
//! A missing topic need not have been deleted, because part of the metadata may have been lost.

use std::ops::Range;

use crate::server::error::ServerError;
use crate::server::shared::Shared;
use crate::storage::data::LogDirs;
use crate::storage::data::layout::TopicPartition;
use crate::types::Offset;
use crate::wire::TopicId;

/// A closed log whose topic is not in the metadata.
pub struct UnknownLog {
    pub name: TopicPartition,
    pub topic_id: Option<TopicId>,
    pub offsets: Range<Offset>,
}

/// Removes closed logs whose topics are not in the metadata. A log is deleted if its topic's
/// deletion is recorded, or if it has no topic id and thus no records. Other logs are renamed to
/// stray directories.
pub fn drop_logs(
    shared: &Shared,
    dirs: &mut LogDirs,
    logs: Vec<UnknownLog>,
) -> Result<(), ServerError> {
    let metadata = shared.metadata();
    let mut deleted = Vec::new();
    for UnknownLog { name, topic_id, offsets } in logs {
        if topic_id.is_none_or(|id| metadata.remembers_deleting(id)) {
            deleted.push(name);
        } else {
            let why = "the topic is unknown, and no deletion is recorded";
            for stray in dirs.set_aside(&name, offsets)? {
                shared.set_aside(&name, why, &stray);
            }
        }
    }

    if !deleted.is_empty() {
        dirs.remove(&deleted)?;
    }
    Ok(())
}
