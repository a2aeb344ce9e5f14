//! Sets aside the logs of topics that are missing from the metadata: their records are kept in
//! stray directories for the operator.

use std::ops::Range;

use crate::server::error::ServerError;
use crate::server::shared::Shared;
use crate::storage::data::LogDirs;
use crate::storage::data::layout::TopicPartition;
use crate::types::Offset;
use crate::wire::TopicId;

/// Removes closed logs whose topics are not in the metadata. A log is deleted if its topic's
/// deletion is recorded, or if it has no topic id and thus no records. Other logs are renamed to
/// stray directories.
pub fn drop_logs(
    shared: &Shared,
    dirs: &mut LogDirs,
    logs: Vec<(TopicPartition, Option<TopicId>, Range<Offset>)>,
) -> Result<(), ServerError> {
    let (metadata, mut deleted) = (shared.metadata(), Vec::new());
    for (name, id, offsets) in logs {
        if id.is_none_or(|id| metadata.remembers_deleting(id)) {
            deleted.push(name);
        } else {
            for stray in dirs.set_aside(&name, offsets)? {
                shared.set_aside(
                    &name,
                    "the topic is unknown, and no deletion is recorded",
                    &stray,
                );
            }
        }
    }
    if deleted.is_empty() { Ok(()) } else { Ok(dirs.remove(&deleted)?) }
}
