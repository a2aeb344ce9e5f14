//! Runs log cleaning, checkpoints and the flushes of closed segments in separate tasks, because
//! they take too long for a round.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::oneshot;

use super::Worker;
use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::shared::Mail;
use crate::server::shared::frames::lock;
use crate::server::steps::parts::Round;
use crate::server::steps::retention::CleaningResult;
use crate::storage::log::Closing;

/// The most logs in one background flush. The shard writes and removes their files in one go.
const CLOSINGS: usize = 8;

/// A cleaning that is under way. A shard has one at a time.
pub struct Cleaner {
    partition: PartitionId,
    is_cancelled: Arc<AtomicBool>,
    /// The task's result. It is `None` if the task has only done the flushes for a step of the
    /// swap.
    done: oneshot::Receiver<Option<CleaningResult>>,
}

impl Worker {
    /// Starts a cleaning if one is due. The shard gets [`Mail::Cleaned`] when it finishes.
    pub(super) fn clean_if_due(&mut self, wall_ms: i64) -> Result<(), ServerError> {
        // Compaction pauses after a part of the metadata was lost, because the topics' settings may
        // be outdated.
        if self.cleaner.is_some() || self.metadata.keeps_everything() {
            return Ok(());
        }
        let Some((partition, job)) = self.shard.next_cleaning(wall_ms) else { return Ok(()) };
        let is_cancelled = job.policy.is_cancelled.clone();
        self.start_cleaner(partition, is_cancelled, || Ok(Some(job.run())))
    }

    /// Runs `work` in the cleaner's task. The shard gets [`Mail::Cleaned`] unless it has cancelled.
    fn start_cleaner(
        &mut self,
        partition: PartitionId,
        is_cancelled: Arc<AtomicBool>,
        work: impl FnOnce() -> Result<Option<CleaningResult>, ServerError> + Send + 'static,
    ) -> Result<(), ServerError> {
        let shared = self.common.shared.clone();
        let shard_number = self.number;
        let (finish, done) = oneshot::channel();
        self.cleaner = Some(Cleaner { partition, is_cancelled: is_cancelled.clone(), done });

        self.common.shared.spawn("cleaner", async move {
            let result = work()?;
            shared.host.settle().await;
            if !is_cancelled.load(Ordering::SeqCst) {
                shared.send(shard_number, Mail::Cleaned(partition));
            }
            drop(finish.send(result));
            Ok(())
        })
    }

    /// Takes the next step of a cleaning, and starts the flush that must follow it.
    pub(super) async fn continue_cleaning(
        &mut self,
        id: PartitionId,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let Some(cleaner) = self.cleaner.take_if(|cleaner| cleaner.partition == id) else {
            return Ok(());
        };
        // If the cleaner has failed, there is no result and the broker fails anyway.
        let (Ok(done), Some(hosted)) = (cleaner.done.await, self.shard.touch(id)) else {
            return Ok(());
        };

        // The task has either written the new segments, which begins the swap, or flushed a step of
        // it.
        if let Some(result) = done {
            hosted.cleaned(result, round);
        } else {
            let continued = hosted.partition.log.continue_swap();
            hosted.or_note_failure(continued);
        }

        // There are no flushes once the swap is complete. Otherwise their end brings the shard back
        // to this function.
        let Some(flushes) = hosted.log().swap_flushes() else { return Ok(()) };
        let files = self.common.shared.host.files();
        self.start_cleaner(id, Arc::default(), move || {
            flushes.flush(&*files).map_err(|error| ServerError::disk(&error))?;
            Ok(None)
        })
    }

    /// Completes the steps that have advanced a log start, with one checkpoint for all (rule D5).
    pub(super) fn store_starts(&mut self) -> Result<(), ServerError> {
        if !self.shard.has_unstored_starts() {
            return Ok(());
        }
        Ok(self.shard.store_starts(lock(&self.common.storage).dirs())?)
    }

    /// Cancels the cleaning, whichever partition it is of.
    pub(super) async fn cancel_any_cleaning(&mut self) {
        self.cancel_cleaning(|_| true).await;
    }

    /// Cancels the cleaning if its partition satisfies `must_cancel`, and waits for the cleaner to
    /// stop.
    pub(super) async fn cancel_cleaning(&mut self, must_cancel: impl Fn(PartitionId) -> bool) {
        if let Some(cleaner) = self.cleaner.take_if(|cleaner| must_cancel(cleaner.partition)) {
            cleaner.is_cancelled.store(true, Ordering::SeqCst);
            drop(cleaner.done.await);
        }
    }

    /// Remembers which of these logs need a background flush of their closed segments.
    pub(super) fn note_rolls(&mut self, touched: &[PartitionId]) {
        for &id in touched {
            if self.shard.get(id).is_some_and(|hosted| hosted.log().needs_closing()) {
                self.unclosed.insert(id);
            }
        }
    }

    /// Starts the flushes that rolls and deletions need. The shard gets [`Mail::Closed`] when
    /// that is done.
    pub(super) fn close_if_due(&mut self) -> Result<(), ServerError> {
        if self.is_closing || self.unclosed.is_empty() {
            return Ok(());
        }

        // The logs take turns, so that a busy one starves no other.
        let later = self.unclosed.range(self.next_closed..);
        let earlier = self.unclosed.range(..self.next_closed);
        let chosen: Vec<_> = later.chain(earlier).take(CLOSINGS).copied().collect();

        let mut closings = Vec::new();
        for id @ (topic, index) in chosen {
            self.unclosed.remove(&id);
            self.next_closed = (topic, index + 1);
            if let Some(hosted) = self.shard.touch(id)
                && let Some(closing) = hosted.begin_closing()?
            {
                closings.push((id, closing));
            }
        }

        let shared = self.common.shared.clone();
        let shard_number = self.number;
        self.is_closing = true;
        self.common.shared.spawn("flusher", async move {
            for (_, closing) in &closings {
                let flushed = closing.flushes.flush(&*shared.host.files());
                flushed.map_err(|error| ServerError::disk(&error))?;
                shared.host.settle().await;
            }
            shared.send(shard_number, Mail::Closed(closings));
            Ok(())
        })
    }

    /// Lets each log know that its closed segments are flushed, unless it was replaced meanwhile.
    pub(super) fn end_closing(&mut self, closings: &[(PartitionId, Closing)]) {
        self.is_closing = false;
        for (id, closing) in closings {
            if self.replaced.contains(id) {
                continue;
            }
            if let Some(hosted) = self.shard.touch(*id) {
                hosted.finish_closing(closing);
            }
        }
        self.replaced.clear();
    }

    /// Completes the swaps and deletions of a shard that stops.
    pub(super) fn finish_chores(&mut self) -> Result<(), ServerError> {
        if let Some(why) = self.shard.failure() {
            return Err(ServerError::disk(&why));
        }

        let files = self.common.shared.host.files();
        Ok(self.shard.all().try_for_each(|hosted| hosted.finish_chores(&*files))?)
    }

    /// Begins a checkpoint if one is due (rule D1), and leaves its writes to a task.
    pub(super) fn checkpoint_if_due(&mut self) -> Result<(), ServerError> {
        let shared = &self.common.shared;
        let now_ms = shared.now_ms();
        if now_ms < self.checkpoint_due_ms || self.has_stopped {
            return Ok(());
        }
        // Another task may be writing a checkpoint. Do not wait for it, but try in the next round.
        let Ok(mut storage) = self.common.storage.try_lock() else { return Ok(()) };
        self.checkpoint_due_ms = now_ms + shared.settings.checkpoint_interval.as_millis() as i64;

        if !self.shard.begin_checkpoint(storage.dirs())? {
            return Ok(());
        }
        let storage = self.common.storage.clone();
        shared.spawn("checkpoint", async move {
            if let Some(dirs) = &mut lock(&storage).dirs {
                dirs.write_staged()?;
            }
            Ok(())
        })
    }
}
