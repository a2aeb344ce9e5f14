//! Makes a custom `reached_log_start` stand for both halves of gap X7.
//!
//! Stored traces replace that rule alone, and mean both halves by it. The actors, the faults and
//! the proof's specification know nothing of this.
//!
//! Gap X7 is Kafka's bug that lets a follower join the ISR with divergent records below the
//! leader's log start. Its fix has two halves. The leader admits a follower only once that has
//! reached its log start (`reached_log_start`), and a follower drops a log that its leader cannot
//! compare (`drops_uncomparable_log`).

use std::sync::Arc;

use crate::rules::Rules;

/// Applies a user's change. If that replaces `reached_log_start` but not `drops_uncomparable_log`,
/// the latter is on unless a follower may join with a lower log start than its leader's.
pub(crate) fn apply(rules: &mut Rules, change: impl FnOnce(&mut Rules)) {
    let old_reached = Arc::clone(&rules.reached_log_start);
    let old_drops = Arc::clone(&rules.drops_uncomparable_log);
    change(rules);

    let reached = Arc::clone(&rules.reached_log_start);
    if Arc::ptr_eq(&reached, &old_reached) {
        return;
    }
    if Arc::ptr_eq(&rules.drops_uncomparable_log, &old_drops) {
        // Ask the new rule about a follower whose log starts at 0, and a leader's that starts at 1.
        rules.drops_uncomparable_log = Arc::new(move |facts| !reached(0, 1, facts));
    }
}
