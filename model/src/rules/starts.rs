//! The controller's record of where each leader epoch starts. The functions take any numbers, so
//! that they also judge the logs of real brokers.
//!
//! The leader of an epoch had no older record at or above the epoch's start, so such a record in
//! another log counts for nothing. A log's *reach* is the offset at which the starts cut it in this
//! way.
//!
//! Old starts are forgotten, and the *horizon* says how far back they are known.

use klog_trace::Elections;
use klog_trace::checks::Horizon;

/// Rule EP1: no broker leads before the controller knows which records it lacks. Otherwise a record
/// that one leader has told a follower to truncate could be committed by the next.
pub fn records_epoch_starts() -> bool {
    true
}

/// Rules EP4 to EP6: the controller knows how far back its starts reach. Otherwise a log that is
/// older brings back records that a leader has lacked, or that an operator has given up.
pub fn knows_horizon() -> bool {
    true
}

/// The end of a log, with epochs of type `E` and offsets of type `O`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Tail<E, O> {
    /// The epoch of the last record, unless the log has none.
    pub last_epoch: Option<E>,
    pub leo: O,
    pub hw: O,
}

impl<E: Ord + Copy, O: Ord + Copy> Tail<E, O> {
    /// The smallest of the LEO and the starts of all later epochs.
    fn reach(self, starts: &[(E, O)]) -> O {
        let is_later = |epoch: E| self.last_epoch.is_some_and(|last| last < epoch);
        let later = starts.iter().filter(|(epoch, _)| is_later(*epoch));
        later.map(|(_, start)| *start).fold(self.leo, O::min)
    }

    /// Rule EP2: a record counts for nothing once a later epoch has started at or below it. But a
    /// log that knows such a record to be committed counts in full.
    pub fn valid_end(self, starts: &[(E, O)]) -> O {
        let reach = self.reach(starts);
        if reach < self.hw { self.leo } else { reach }
    }

    /// Rule EP1 at metadata version 4: records the start of an epoch whose leader has this log, and
    /// returns it.
    pub fn begin(self, epoch: E, starts: &mut Vec<(E, O)>) -> O {
        let kept = Elections::USUAL.kept_starts.get().into();
        let mut record = Starts { entries: std::mem::take(starts), kept, horizon: None };
        let start = record.begin(epoch, self).start;
        *starts = record.entries;
        start
    }
}

/// What the controller remembers of the starts.
#[derive(Clone, Debug)]
pub struct Starts<E, O> {
    /// Each leader epoch with its start, oldest first.
    pub entries: Vec<(E, O)>,
    /// How many of the newest are never forgotten.
    pub kept: usize,
    /// It is `None` without rules EP4 to EP6.
    pub horizon: Option<Horizon<E>>,
}

/// How an epoch begins.
#[derive(Clone, Copy, Debug)]
pub struct Beginning<O> {
    /// The offset at which the epoch starts.
    pub start: O,
    /// Whether the controller knows that the records below the start may be others than before.
    pub rewrites_history: bool,
}

/// How an election by logs counts a log.
#[derive(Clone, Copy, Debug)]
pub struct Counted<O> {
    /// The part below this offset is compared.
    pub end: O,
    /// Only an operator may elect the log.
    pub needs_operator: bool,
}

/// Rule EP5: whether a log with this last epoch may diverge at a start that is forgotten.
pub(crate) fn is_outdated<E: Ord + Copy>(last_epoch: Option<E>, horizon: Horizon<E>) -> bool {
    last_epoch.is_some_and(|epoch| epoch < horizon.oldest) && last_epoch != horizon.chosen
}

impl<E: Ord + Copy, O: Ord + Copy> Starts<E, O> {
    /// Whether the log ends in an epoch from before the horizon.
    pub fn is_outdated(&self, log: Tail<E, O>) -> bool {
        self.horizon.is_some_and(|horizon| is_outdated(log.last_epoch, horizon))
    }

    /// Rule EP1: records the start of an epoch whose leader has this log. If the earlier starts do
    /// not describe that log, it is kept whole, and they are forgotten.
    pub fn begin(&mut self, epoch: E, log: Tail<E, O>) -> Beginning<O> {
        // For example, the log has records of epoch 1 up to offset 5, and epoch 2 started at 3. Its
        // reach is 3, and the new epoch starts there. But if the log knows offset 3 to be
        // committed, or is outdated, the starts do not describe it.
        let reach = log.reach(&self.entries);
        let is_described = reach >= log.hw && !self.is_outdated(log);
        let start = if is_described { reach } else { log.leo };
        // An epoch that started at or above the new start has no record left.
        self.entries.retain(|(_, earlier)| is_described && *earlier < start);
        self.entries.push((epoch, start));

        // Without a horizon, only the newest starts are kept, whether or not a replica needs more.
        let surplus = self.entries.len().saturating_sub(self.kept);
        let Some(horizon) = &mut self.horizon else {
            self.entries.drain(..surplus);
            return Beginning { start, rewrites_history: false };
        };
        // Every earlier epoch is now outdated, except the one in which this log ends.
        if !is_described {
            horizon.oldest = epoch;
            horizon.chosen = log.last_epoch;
        }

        // Rule EP4: of the starts beyond those that are always kept, mark the ones below the high
        // watermark. The record at such a start is committed, so every member of the ISR has it.
        let below_hw = self.entries.iter().take(surplus).filter(|(_, start)| *start < log.hw);
        horizon.forgettable = below_hw.map(|(epoch, _)| *epoch).max();
        Beginning { start, rewrites_history: !is_described }
    }

    /// Rule EP4: forgets what no member of the ISR needs. The caller knows the ISR to be full.
    pub fn forget(&mut self) {
        let Some(horizon) = &mut self.horizon else { return };
        if let Some(forgotten) = horizon.forgettable.take() {
            self.entries.retain(|(epoch, _)| forgotten < *epoch);
            horizon.oldest = forgotten.max(horizon.oldest);
            horizon.chosen = None;
        }
    }

    /// Rules EP3, EP5 and EP6. If a log from before an unclean election knows of committed records
    /// that the starts exclude, that election has given them up.
    pub fn count(&self, log: Tail<E, O>, unclean_epoch: E) -> Counted<O> {
        let reach = log.reach(&self.entries);
        let is_older = log.last_epoch.is_some_and(|epoch| epoch < unclean_epoch);
        if self.horizon.is_some() && is_older && reach < log.hw {
            return Counted { end: reach, needs_operator: true };
        }
        Counted { end: log.valid_end(&self.entries), needs_operator: self.is_outdated(log) }
    }
}
