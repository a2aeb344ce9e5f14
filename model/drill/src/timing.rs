//! The pace of a drill's steps, and the session timeout that outlasts them.
//!
//! The *pace* is the time between two steps. A broker is *silent* while it is paused, cut off or
//! killed. Some drills need it to come back within its session, so the session timeout must outlast
//! the longest such silence. A `Wait` lets the sessions expire on purpose.

use std::time::Duration;

use crate::drill::Drill;
use crate::line::{Act, Line, Step, Verb};
use crate::operation::{Operation, remedies};
use crate::roles::Role;

/// Longer than a parked fetch and the backoff after a failed one, with Kafka's defaults.
pub const PACE_MS: u64 = 1500;

/// The session timeout that outlasts a silence of this many steps. It is 2.4 paces and 1.6 more for
/// each step, and at least 3.2 paces, in whole milliseconds.
pub fn session(silence: usize, pace: Duration) -> Duration {
    // The session is four fifths of this number, which gives the factors above.
    let paces = (3 + 2 * silence as u32).max(4);
    let session = pace * paces * 4 / 5;
    Duration::from_millis(session.as_millis() as u64)
}

impl Drill {
    /// The most steps for which a silent broker must keep its session.
    pub fn longest_silence(&self) -> usize {
        let operations = [self.operations(), self.recovery()].concat();
        // A silence lasts from a failure to its remedy, or to the next wait. A kill counts only if
        // its broker restarts before that wait, and a clean stop gives up the session.
        let silence_from = |index: usize| {
            // The remedy is the operation that undoes this one. Only a failure has one.
            let remedy = remedies(&operations[index..=index]).pop()?;
            let ends = [remedy, Operation::Wait];
            let steps = operations[index..].iter().position(|later| ends.contains(later))?;
            match operations[index] {
                Operation::Stop(_) => None,
                Operation::Kill(_) => (operations[index + steps] == remedy).then_some(steps),
                _ => Some(steps),
            }
        };
        (0..operations.len()).filter_map(silence_from).max().unwrap_or(0)
    }
}

impl Line {
    /// The most steps from a failure to the last return before the next wait. A session must
    /// outlast them.
    pub fn longest_silence(&self) -> usize {
        let mut steps = self.steps.clone();
        if self.ends_hurried() {
            let act = Act::On { verb: Verb::Back, role: Role::All, peer: None };
            steps.push(Step { act, is_hurried: false });
        }

        steps.split(|step| step.act == Act::Wait).filter_map(silence_in).max().unwrap_or(0)
    }
}

/// The longest silence within steps that include no wait.
fn silence_in(steps: &[Step]) -> Option<usize> {
    let paused = steps.iter().position(|step| step.has(Verb::holds_session));
    let killed = steps.iter().position(|step| step.has(Verb::kills));
    let back = steps.iter().rposition(|step| step.has(Verb::is_return));

    // A pause or a cut counts to the end of the steps, and a kill up to the last return.
    let pause = paused.map(|paused| steps.len() - paused);
    let restart = killed.zip(back).map(|(killed, back)| back.saturating_sub(killed));
    pause.max(restart)
}
