//! The log of a topic that the metadata has lost is set aside.

use std::ops::Range;

use crate::data::LogDirs;
use crate::data::layout::TopicPartition;
use crate::server::error::ServerError;
use crate::server::shared::Shared;
use crate::types::Offset;
use crate::wire::TopicId;

/// Takes away these closed logs, whose topics the metadata does not have. Only a deletion that is
/// on record destroys one. A log without a topic id has no records.
pub fn drop_logs(
    shared: &Shared,
    dirs: &mut LogDirs,
    logs: Vec<(TopicPartition, Option<TopicId>, Range<Offset>)>,
) -> Result<(), ServerError> {
    let (metadata, mut deleted) = (shared.metadata(), Vec::new());
    for (name, id, offsets) in logs {
        if id.is_none_or(|id| metadata.remembers_deleting(id)) {
            deleted.push(name);
        } else if let Some(stray) = dirs.set_aside(&name, offsets)? {
            shared.set_aside(&name, "the metadata has neither this topic nor its deletion", &stray);
        }
    }
    if deleted.is_empty() { Ok(()) } else { Ok(dirs.remove(&deleted)?) }
}
