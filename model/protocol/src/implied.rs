//! Keeps the meaning of a custom `reached_log_start`.
//!
//! Released programs and traces replace that rule alone, and mean both halves of gap X7 by it. The
//! actors, the faults and the proof's specification know nothing of this.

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
        rules.drops_uncomparable_log = Arc::new(move |at| !reached(0, 1, at));
    }
}
