//! Tells the engine's chooser what the model's actions mean, and takes the steps that it chooses.

use klog_trace::Action;
use klog_trace::action::Connection;
use klog_trace::bounds::Budget;
use levelwise::walks::{self, Pace, Position, Random};

use crate::failure::Failure;
use crate::system::cursor::{Cursor, Taken};
use crate::system::scope::Scope;

pub type Chooser = walks::Chooser<Action, Failure>;
pub type Held = walks::Held<Action>;

pub fn chooser(scope: &Scope, random: Random) -> Chooser {
    let kinds = Failure::allowed_in(scope).into_iter();
    Chooser::new(kinds.flat_map(|kind| std::iter::repeat_n(kind, weight(kind))).collect(), random)
}

/// Takes one step that [matters](Taken::matters), unless there is none.
pub fn step(chooser: &mut Chooser, cursor: &mut Cursor<'_>, sought: u64) -> Option<Taken> {
    loop {
        let action = chooser.choose(cursor)?;
        let taken = cursor.take(action, sought);
        if !taken.has_moved {
            chooser.idle.push(action);
        }
        if !taken.matters() {
            continue;
        }

        // A stuttering action is worth another try only once one of its nodes has changed.
        let are_unchanged =
            |nodes: [u8; 2]| !nodes.iter().any(|&node| cursor.has_changed(node.into()));
        chooser.idle.retain(|action| action.nodes().is_some_and(are_unchanged));
        chooser.burst = sequel(chooser, taken);
        return Some(taken);
    }
}

/// Returns the kind of failure that should follow this step, if any.
fn sequel(chooser: &mut Chooser, taken: Taken) -> Option<Failure> {
    // A disk goes wrong only while its broker is down, which is not for long.
    let has_died = matches!(taken.action, Action::Crash { .. } | Action::PowerLoss { .. });
    if has_died && chooser.allowed.contains(&Failure::WrongDisk) && chooser.random.one_in(2) {
        return Some(Failure::WrongDisk);
    }

    // An election can be forced only while there is no leader, which is not for long either.
    let has_returned = matches!(taken.action, Action::Unfence { .. });
    if has_returned
        && chooser.allowed.contains(&Failure::ForcedElection)
        && chooser.random.one_in(2)
    {
        return Some(Failure::ForcedElection);
    }

    if chooser.has_bursts() && taken.is_failure { Failure::of(taken.action) } else { None }
}

/// How likely a kind is. Most losses need a change of leader or ISR, or a destroyed copy. A
/// cluster has deletions, retries or wrong disks only if it was drawn for them.
pub fn weight(kind: Failure) -> usize {
    use Budget::{ClockJumps, Crashes, Deletions, Fences, LagChecks, Moves, PowerLosses, Sends};
    match kind {
        Failure::Budgeted(
            Crashes | PowerLosses | Moves | Fences | LagChecks | ClockJumps | Deletions | Sends,
        )
        | Failure::WrongDisk
        | Failure::ForcedElection => 3,
        Failure::Budgeted(_) => 1,
    }
}

impl Position for Cursor<'_> {
    type Action = Action;
    type Failure = Failure;

    fn enabled(&self, kind: Option<Failure>, each: &mut dyn FnMut(Action)) {
        Cursor::enabled(self, kind, each);
    }

    fn failure(action: Action) -> Option<Failure> {
        Failure::of(action)
    }

    fn pace(action: Action) -> Pace {
        match action {
            Action::Produce { .. } | Action::Send { .. } => Pace::Write,
            Action::DeliverFetch { connection: Connection::Broken, .. }
            | Action::DeliverAlterPartition { connection: Connection::Broken, .. }
            | Action::StepDown => Pace::Leftover,
            Action::ApplyMetadata { .. }
            | Action::DeliverFetch { .. }
            | Action::DeliverFetchAnswer { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::DeliverAlterPartitionAnswer { .. } => Pace::Delivery,
            _ => Pace::Other,
        }
    }

    fn channel(action: Action) -> Action {
        match action {
            Action::ApplyMetadata { broker, .. } => Action::ApplyMetadata { broker, records: 1 },
            _ => action,
        }
    }
}
