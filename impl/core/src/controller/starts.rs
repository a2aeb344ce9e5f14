//! The offset at which each leader epoch starts (rules EP1 to EP6).
//!
//! No broker leads before the controller has recorded its start. So the controller can tell of any
//! log how much of it is still part of the partition, and what a leader has lacked never returns.
//! A log that is older than what the controller remembers leads only by an operator's choice.
//!
//! Old starts are forgotten, and the *horizon* says how far back they reach. An epoch *forks* if
//! the earlier starts do not describe its leader's log, which then is kept whole while those starts
//! are dropped.

use std::num::NonZero;

use serde::{Deserialize, Serialize};

use super::Controller;
use super::checks::History;
use crate::replica::Replica;
use crate::types::{Epoch, Offset};

/// How many starts `klog serve` keeps even if no replica needs them. A disk that goes back may.
pub const KEPT_STARTS: NonZero<u8> = NonZero::new(32).expect("it is not 0");

/// Where the log of an elected broker ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct LogEnd {
    /// The leader epoch of the last record, if the log has any.
    pub last_epoch: Option<Epoch>,
    pub leo: Offset,
    pub hw: Offset,
}

/// What the controller has recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EpochStarts {
    /// The latest leader epoch whose leader may lead.
    pub begun: Epoch,
    /// Ascending in both. An epoch is left out once a later one starts at or below its start.
    pub entries: Vec<(Epoch, Offset)>,
    /// Offsets below this one were deleted, and then written again after a loss.
    pub reused: Offset,
}

/// How far back the starts reach (rules EP4, EP5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Horizon {
    /// The number of starts that are never forgotten.
    pub kept: NonZero<u8>,
    /// The starts up to this epoch's are forgotten once every replica is in the ISR.
    pub forgettable: Option<Epoch>,
    /// The starts show where a log diverges if its last record has at least this epoch.
    pub oldest: Epoch,
    /// They also show it for this earlier epoch, in which the log of an unclean election ended.
    pub chosen: Option<Epoch>,
}

impl LogEnd {
    pub(super) fn of(replica: &Replica) -> Self {
        let log = replica.log();
        let last = log.epochs.entries().iter().rfind(|(_, start)| *start < log.leo);
        let last_epoch = last.filter(|_| log.start < log.leo).map(|(epoch, _)| *epoch);
        Self { last_epoch, leo: log.leo, hw: log.hw }
    }
}

impl Horizon {
    fn new(kept: NonZero<u8>) -> Self {
        Self { kept, forgettable: None, oldest: Epoch(0), chosen: None }
    }

    /// Whether a log may diverge at a start that is forgotten (rule EP5).
    fn has_outdated(self, last_epoch: Option<Epoch>) -> bool {
        last_epoch.is_some_and(|epoch| epoch < self.oldest) && last_epoch != self.chosen
    }
}

impl EpochStarts {
    /// Where a log diverges from the leaders after its last record, as far as the starts show.
    pub(super) fn divergence(&self, log: LogEnd) -> Offset {
        let Some(last_epoch) = log.last_epoch else { return log.leo };
        let next = self.entries.iter().find(|(epoch, _)| *epoch > last_epoch);
        next.map_or(log.leo, |(_, start)| log.leo.min(*start))
    }

    /// Whether a later leader has lacked a record that this log knows to be committed (rule EP2).
    pub(super) fn contradicts(&self, log: LogEnd) -> bool {
        self.divergence(log) < log.hw
    }

    /// Records where an epoch starts, given its leader's log (rule EP1).
    ///
    /// That is usually the LEO, but a later leader may have lacked the log's tail. For example, the
    /// log has records of epoch 1 up to offset 5, and epoch 2 started at 3. The new epoch then
    /// starts at 3 too, and its leader truncates to there. `deletable` is the offset below which
    /// records may have been deleted, and `horizon` is `None` at metadata version 4.
    fn record(
        &mut self,
        epoch: Epoch,
        log: LogEnd,
        deletable: Option<Offset>,
        horizon: Option<&mut Horizon>,
    ) {
        let is_outdated =
            horizon.as_ref().is_some_and(|horizon| horizon.has_outdated(log.last_epoch));
        // The starts do not describe a log that they would cut below its own high watermark, or one
        // that may diverge at a start that is forgotten.
        let forks = self.contradicts(log) || is_outdated;
        let start = if forks { log.leo } else { self.divergence(log) };
        // An epoch that started at or above the new start has no record left.
        self.entries.retain(|(_, earlier)| !forks && *earlier < start);
        self.entries.push((epoch, start));
        self.begun = epoch;

        // Note if offsets that were deleted now get other records. That is so if the epoch starts
        // among them, and may be so after any fork. An election by logs must know it, because a log
        // that has deleted everything does not show which of the two it had (rule EP3).
        let replaces_history = forks && horizon.is_some();
        if let Some(deleted) = deletable.filter(|deleted| start < *deleted || replaces_history) {
            self.reused = deleted;
        }

        let Some(horizon) = horizon else {
            // Metadata version 4 forgets a start even if a replica needs it.
            let surplus = self.entries.len().saturating_sub(KEPT_STARTS.get().into());
            self.entries.drain(..surplus);
            return;
        };
        // Every earlier epoch is now outdated, except the one in which this leader's log ends.
        if forks {
            horizon.oldest = epoch;
            horizon.chosen = log.last_epoch;
        }

        // Rule EP4: the newest starts are always kept. Of the older ones, a start below the high
        // watermark is needed by no member of the ISR, because each has the committed record there.
        // A replica outside the ISR may need it, so it is only marked here, and is forgotten once
        // the ISR is full.
        let surplus = self.entries.len().saturating_sub(horizon.kept.get().into());
        let committed = self.entries[..surplus].iter().rfind(|(_, start)| *start < log.hw);
        horizon.forgettable = committed.map(|(epoch, _)| *epoch);
    }

    pub(super) fn start_of(&self, epoch: Epoch) -> Option<Offset> {
        self.entries.last().filter(|(last, _)| *last == epoch).map(|(_, start)| *start)
    }
}

impl Controller {
    /// Enables the rules up to metadata version 4: from the next leader epoch on, a broker leads
    /// only once [`Self::check`] has recorded where its epoch starts (rules EP1 to EP3). That
    /// version can forget a start that a replica needs, which [`Self::with_kept_starts`] fixes.
    #[must_use]
    pub fn with_epoch_starts(mut self) -> Self {
        self = self.with_safeguards();

        let begun = self.partition.leader_epoch;
        let reused = self.deletable().filter(|_| self.has_forked()).unwrap_or_default();
        if let Some(history) = self.history_mut() {
            history.starts.get_or_insert(EpochStarts { begun, reused, ..EpochStarts::default() });
        }
        self
    }

    /// Enables the rules up to metadata version 5, or changes how many starts they keep. Beyond the
    /// last `kept` starts, the controller forgets only those that no replica needs, and it elects
    /// no log by itself that is older than what it remembers (rules EP4 to EP6). The rules are safe
    /// for any number; `klog serve` keeps 32.
    #[must_use]
    pub fn with_kept_starts(self, kept: NonZero<u8>) -> Self {
        let mut controller = self.with_epoch_starts();
        if let Some(History { starts: Some(starts), horizon: known, .. }) = controller.history_mut()
        {
            let mut horizon = Horizon::new(kept);
            // Metadata version 4 has not noted what it forgot.
            if starts.entries.len() >= KEPT_STARTS.get().into() {
                horizon.oldest = starts.entries[0].0;
            }
            known.get_or_insert(horizon).kept = kept;
        }
        controller
    }

    /// It is `None` below metadata version 4.
    pub fn epoch_starts(&self) -> Option<&EpochStarts> {
        self.history()?.starts.as_ref()
    }

    /// It is `None` below metadata version 5.
    pub fn horizon(&self) -> Option<Horizon> {
        self.history()?.horizon
    }

    pub(super) fn is_outdated(&self, last_epoch: Option<Epoch>) -> bool {
        self.horizon().is_some_and(|horizon| horizon.has_outdated(last_epoch))
    }

    /// Whether the elected broker has yet to say where its log ends.
    pub fn awaits_start(&self) -> bool {
        let epoch = self.partition.leader_epoch;
        self.partition.leader.is_some()
            && self.epoch_starts().is_some_and(|starts| starts.begun < epoch)
    }

    /// Whether the partition has had more epoch starts than it keeps in any case.
    pub fn has_outgrown_kept_starts(&self) -> bool {
        let Some((starts, horizon)) = self.epoch_starts().zip(self.horizon()) else { return false };
        let has_forgotten = horizon.oldest > Epoch(0) && horizon.chosen.is_none();
        has_forgotten || starts.entries.len() > horizon.kept.get().into()
    }

    /// Whether an unclean or forced election has chosen a leader whose epoch has no start yet. No
    /// election by logs takes the place of that choice (rule EP6).
    pub fn is_choice_pending(&self) -> bool {
        self.horizon().is_some()
            && self.epoch_starts().is_some_and(|starts| starts.begun < self.unclean_epoch())
    }

    /// Records where the elected broker's epoch starts, or deposes that broker if nothing shows how
    /// much of its log is valid (rules EP1, EP5).
    pub(super) fn begin_epoch(&mut self, log: LogEnd) {
        if self.is_outdated(log.last_epoch) && !self.is_choice_pending() {
            // An election by logs follows, in which no particular record is in dispute.
            return self.depose_leader(None);
        }

        let epoch = self.partition.leader_epoch;
        let history = self.history_mut().expect("it holds the starts");
        let starts = history.starts.as_mut().expect("a start is awaited");
        starts.record(epoch, log, history.deletable, history.horizon.as_mut());

        let reuses_offsets = starts.reused > Offset(0);
        let safeguards = self.safeguards.as_mut().expect("it holds the history");
        safeguards.had_unclean_election |= reuses_offsets; // Rule T11
    }

    /// Forgets the starts that no replica needs (rule EP4). A member of the ISR has every committed
    /// record, so its log cannot diverge at a start below a high watermark.
    pub(super) fn forget_needless_starts(&mut self) {
        let is_isr_full = self.partition.isr.len() == self.partition.replicas.len();
        if !is_isr_full || self.awaits_start() {
            return;
        }
        let Some(History { starts: Some(starts), horizon: Some(horizon), .. }) = self.history_mut()
        else {
            return;
        };
        let Some(last) = horizon.forgettable.take() else { return };

        starts.entries.retain(|(epoch, _)| *epoch > last);
        horizon.oldest = horizon.oldest.max(last);
        horizon.chosen = None;
    }

    /// Forgets every start, because a leader's log or the metadata was wrong.
    pub(super) fn distrust_starts(&mut self) {
        if let Some(History { starts: Some(starts), horizon, .. }) = self.history_mut() {
            starts.entries.clear();
            *horizon = horizon.map(|horizon| Horizon::new(horizon.kept));
        }
    }
}
