//! The offset at which each leader epoch starts (rules EP1 to EP3).
//!
//! No broker leads before the controller has recorded its start. So the controller can tell of any
//! log how much of it is still part of the partition, and what a leader has lacked never returns.

use serde::{Deserialize, Serialize};

use super::Controller;
use crate::replica::Replica;
use crate::types::{Epoch, Offset};

/// How many starts are kept. An election compares older logs by their own epochs (rule W7).
const KEPT: usize = 32;

/// Where the log of an elected broker ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct LogEnd {
    /// The leader epoch of the last record, if the log has any.
    pub last_epoch: Option<Epoch>,
    pub leo: Offset,
    pub hw: Offset,
}

/// What the controller has recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[doc(hidden)]
pub struct EpochStarts {
    /// The latest leader epoch whose leader may lead.
    pub begun: Epoch,
    /// Ascending in both. An epoch is left out once a later one starts at or below its start.
    pub entries: Vec<(Epoch, Offset)>,
    /// Offsets below this one were deleted, and then written again after a loss.
    pub reused: Offset,
}

impl LogEnd {
    pub(super) fn of(replica: &Replica) -> Self {
        let log = replica.log();
        let last = log.epochs.entries().iter().rfind(|(_, start)| *start < log.leo);
        let last_epoch = last.filter(|_| log.start < log.leo).map(|(epoch, _)| *epoch);
        Self { last_epoch, leo: log.leo, hw: log.hw }
    }
}

impl EpochStarts {
    /// Where a log diverges from the leaders after its last record (rule EP2). Returns `None` if
    /// that is below its high watermark, since those leaders then lacked committed records.
    pub(super) fn valid_end(&self, log: LogEnd) -> Option<Offset> {
        let Some(last_epoch) = log.last_epoch else { return Some(log.leo) };
        let next = self.entries.iter().find(|(epoch, _)| *epoch > last_epoch);
        let end = next.map_or(log.leo, |(_, start)| log.leo.min(*start));
        (end >= log.hw).then_some(end)
    }

    /// Starts an epoch at the valid end of its leader's log (rule EP1).
    pub(super) fn record(&mut self, epoch: Epoch, log: LogEnd, deletable: Option<Offset>) {
        let valid_end = self.valid_end(log);
        self.entries.retain(|(_, start)| Some(*start) < valid_end);
        let start = valid_end.unwrap_or(log.leo);
        self.entries.push((epoch, start));
        if self.entries.len() > KEPT {
            self.entries.remove(0);
        }
        if let Some(deleted) = deletable.filter(|deleted| start < *deleted) {
            self.reused = deleted;
        }
        self.begun = epoch;
    }

    pub(super) fn start_of(&self, epoch: Epoch) -> Option<Offset> {
        self.entries.last().filter(|(last, _)| *last == epoch).map(|(_, start)| *start)
    }
}

impl Controller {
    /// Enables the rules of metadata version 4: from the next leader epoch on, a broker leads only
    /// once [`Self::check`] has recorded where its epoch starts (rules EP1 to EP3). This has no
    /// effect without [`Self::with_recovery_by_logs`] and [`Self::with_safeguards`].
    #[must_use]
    pub fn with_epoch_starts(mut self) -> Self {
        let begun = self.partition.leader_epoch;
        let reused = self.deletable().filter(|_| self.has_forked()).unwrap_or_default();
        if let Some(history) = self.history_mut() {
            history.starts.get_or_insert(EpochStarts { begun, entries: Vec::new(), reused });
        }
        self
    }

    /// It is `None` below metadata version 4.
    #[doc(hidden)]
    pub fn epoch_starts(&self) -> Option<&EpochStarts> {
        self.history()?.starts.as_ref()
    }

    /// Whether the elected broker has yet to say where its log ends.
    #[doc(hidden)]
    pub fn awaits_start(&self) -> bool {
        let epoch = self.partition.leader_epoch;
        self.partition.leader.is_some()
            && self.epoch_starts().is_some_and(|starts| starts.begun < epoch)
    }

    /// Forgets the starts, because a leader's log or the metadata was wrong.
    pub(super) fn forget_starts(&mut self) {
        if let Some(starts) = self.history_mut().and_then(|history| history.starts.as_mut()) {
            starts.entries.clear();
        }
    }
}
