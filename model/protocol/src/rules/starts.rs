//! The controller's record of where each leader epoch starts. The functions take any numbers, so
//! that they also judge the logs of real brokers.

/// How many starts the controller keeps.
const KEPT: usize = 32;

/// Rule EP1: no broker leads before the controller knows which records it lacks. Otherwise a record
/// that one leader has told a follower to truncate could be committed by the next.
pub fn records_epoch_starts() -> bool {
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

    /// Rule EP1: records the start of an epoch whose leader has this log, and returns it. If the
    /// log contradicts the earlier starts, they are forgotten.
    pub fn begin(self, epoch: E, starts: &mut Vec<(E, O)>) -> O {
        let start = self.valid_end(starts);
        if start != self.reach(starts) {
            starts.clear();
        }
        starts.retain(|(_, earlier)| *earlier < start);
        starts.push((epoch, start));
        starts.drain(..starts.len().saturating_sub(KEPT));
        start
    }
}
