//! A shard's cleaner: one partition at a time, on a thread of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use super::ServerError;
use super::shard::Job;
use super::shared::Shared;
use super::times::Times;
use crate::disk::FsDisk;
use crate::log::LogError;
use crate::log::cleaner::{Cleaned, Cleaning, Policy};
use crate::types::Offset;
use crate::witness::PartitionId;

/// What the thread needs.
pub struct Order {
    pub cleaning: Cleaning,
    pub policy: Policy,
    pub disk: FsDisk,
    /// Of the first segment.
    pub base: Offset,
}

/// The new segments with their time index, or the error and [`Order::base`].
pub type Outcome = Result<(Cleaned, Times), (LogError, Offset)>;

/// A cleaning that is under way. Dropping it cancels that, and waits for the thread.
pub struct Cleaner {
    pub partition: PartitionId,
    is_cancelled: Arc<AtomicBool>,
    thread: Option<JoinHandle<Option<Outcome>>>,
}

impl Cleaner {
    /// The shard with this number gets [`Job::Cleaned`] at its end.
    pub fn start(
        shared: &Arc<Shared>,
        number: usize,
        partition: PartitionId,
        Order { cleaning, policy, disk, base }: Order,
    ) -> Result<Self, ServerError> {
        let is_cancelled = policy.is_cancelled.clone();
        let thread = shared.spawn("cleaner", move |shared| {
            let (mut times, wall_ms) = (Times::default(), shared.wall_ms());
            let note = |header: &_, segment| times.append(header, segment, || wall_ms);
            let cleaned = cleaning.run((&disk, &mut disk.clone()), &policy, note);
            if !policy.is_cancelled.load(Ordering::SeqCst) {
                shared.send(number, Job::Cleaned(partition));
            }
            Ok(cleaned.map(|it| (it, times)).map_err(|error| (error, base)))
        })?;
        Ok(Self { partition, is_cancelled, thread: Some(thread) })
    }

    /// `None` if the thread has panicked, which ends the broker.
    pub fn outcome(mut self) -> Option<Outcome> {
        self.thread.take()?.join().ok()?
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::SeqCst);
        self.thread.take().map(JoinHandle::join);
    }
}
