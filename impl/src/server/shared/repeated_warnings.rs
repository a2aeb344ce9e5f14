//! Decides which repeats of a warning are logged.

use std::collections::BTreeMap;

const FIRST_PAUSE_MS: i64 = 1000;
/// The longest pause. A warning that has not occurred for this long counts as new.
const LONGEST_MS: i64 = 600_000;

#[derive(Default)]
pub struct Repeats {
    by_subject: BTreeMap<String, Repeat>,
}

struct Repeat {
    /// When the warning last occurred.
    seen_ms: i64,
    /// When it may be logged again.
    due_ms: i64,
    /// The pause after the next line. It doubles with each line.
    pause_ms: i64,
    /// The occurrences since the last line.
    skipped: u64,
}

impl Repeats {
    /// Returns `None` if this occurrence of a warning is to be skipped. Otherwise returns how many
    /// were skipped since the last one that was logged.
    pub fn admit(&mut self, subject: String, now_ms: i64) -> Option<u64> {
        let is_recent = |repeat: &Repeat| now_ms < repeat.seen_ms + LONGEST_MS;
        // A new warning is the occasion to forget all old ones, which bounds the map. If this
        // warning was among them, it starts again with the shortest pause.
        if !self.by_subject.get(&subject).is_some_and(is_recent) {
            self.by_subject.retain(|_, repeat| is_recent(repeat));
        }

        let new = Repeat { seen_ms: now_ms, due_ms: now_ms, pause_ms: FIRST_PAUSE_MS, skipped: 0 };
        let repeat = self.by_subject.entry(subject).or_insert(new);
        repeat.seen_ms = now_ms;
        if now_ms < repeat.due_ms {
            repeat.skipped += 1;
            return None;
        }

        repeat.due_ms = now_ms + repeat.pause_ms;
        repeat.pause_ms = LONGEST_MS.min(repeat.pause_ms * 2);
        Some(std::mem::take(&mut repeat.skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_warning_is_logged_ever_less_often_and_hides_no_other() {
        let mut repeats = Repeats::default();
        let mut admit = |subject: &str, second: i64| repeats.admit(subject.into(), second * 1000);

        // Warning `a` occurs every second, and the pause doubles after each line. Each pair has the
        // second of a line, and the number of occurrences that were skipped before it.
        let logged: Vec<_> =
            (0..20).filter_map(|second| Some((second, admit("a", second)?))).collect();
        assert_eq!(logged, [(0, 0), (1, 0), (3, 1), (7, 3), (15, 7)]);

        // Another warning is logged at once. After ten quiet minutes, `a` starts with the shortest
        // pause.
        assert_eq!(admit("b", 20), Some(0));
        assert_eq!([admit("a", 700), admit("a", 701)], [Some(0); 2]);
    }
}
