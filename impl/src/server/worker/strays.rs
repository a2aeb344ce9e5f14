//! What may be committed is set aside before it is dropped: the records that an unclean election
//! takes from a follower, and the log of a topic that the metadata has lost.

use super::Worker;
use crate::data::layout::TopicPartition;
use crate::data::{LogDirs, stray};
use crate::replica::io::{Effect, Input};
use crate::server::error::ServerError;
use crate::server::frames::lock;
use crate::server::shared::Shared;
use crate::server::steps::fetcher::Answer;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::TopicId;

impl Worker {
    /// Called before the shard takes this response. The high watermark does not tell all that is
    /// committed: a follower's lags, and after a crash it is that of the last checkpoint.
    pub(super) fn keep_truncated(
        &self,
        leader: BrokerId,
        answer: &Answer,
    ) -> Result<(), ServerError> {
        let Some((response, hosted)) = answer
            .response
            .as_ref()
            .filter(|it| it.diverging.is_some() || it.error == ErrorCode::OffsetOutOfRange)
            .and_then(|it| Some((it, self.shard.get(answer.id)?)))
        else {
            return Ok(());
        };
        let (shared, before, request) = (&self.common.shared, hosted.replica(), answer.request);
        let (now_ms, mut after, mut effects) = (shared.now_ms(), before.clone(), Vec::new());
        let input = Input::FetchAnswer { now_ms, from: leader, request, answer: response.clone() };
        after.step(input, &mut effects);
        let drops_all = effects.iter().any(|it| matches!(it, Effect::TruncateFully { .. }));
        let (from, upto) =
            (if drops_all { hosted.log().start() } else { after.leo() }, before.leo());
        let is_older = request.last_fetched_epoch < self.metadata.last_unclean_epoch(answer.id);
        if from < upto && (is_older || after.leo() < before.hw()) {
            // Long names of topics can share the name of a copy.
            let _storage = lock(&self.common.storage);
            let path = stray::copy(&hosted.name, hosted.log(), from, before.hw())?;
            let why = format!(
                "broker {leader} leads without the records from offset {from} up to {upto}, which \
                 may be committed"
            );
            shared.set_aside(&hosted.name, &why, &path);
        }
        Ok(())
    }
}

/// Takes away these closed logs, whose topics the metadata does not have. Only a deletion that is
/// on record destroys one. A log without a topic id has no records.
pub fn drop_logs(
    shared: &Shared,
    dirs: &mut LogDirs,
    logs: Vec<(TopicPartition, Option<TopicId>)>,
) -> Result<(), ServerError> {
    let (metadata, mut deleted) = (shared.metadata(), Vec::new());
    for (name, id) in logs {
        if id.is_none_or(|id| metadata.remembers_deleting(id)) {
            deleted.push(name);
        } else if let Some(path) = dirs.set_aside(&name)? {
            shared.set_aside(&name, "the metadata has neither this topic nor its deletion", &path);
        }
    }
    if deleted.is_empty() { Ok(()) } else { Ok(dirs.remove(&deleted)?) }
}
