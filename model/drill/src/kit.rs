//! The sets of operations among which the search for a drill chooses.
//!
//! Drills also run on real systems other than Kafka, and not each of those can take every step,
//! such as a move of the leadership. So a drill uses only the operations of one [`Kit`], and the
//! smaller that kit is, the more systems can run the drill.

use klog_trace::action::Node;

use crate::cluster::Cluster;
use crate::drill::{BROKERS, Drill};
use crate::operation::Operation::{
    self, Cut, DropTail, Heal, Kill, Move, Pause, ReplaceDisk, Resume, Start, Stop, Wait, Write,
};
use crate::operation::{CONTROLLER, Link, remedies};

/// The further steps that a drill of kills has, because each kill takes a wait.
pub const STEPS_FOR_WAITS: u8 = 2;
/// The most cuts of single links.
pub const MOST_CUTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kit {
    /// Signals, a new disk, and moves of the leadership.
    Moves,
    /// The same without moves.
    Signals,
    /// The same, and no paused broker is elected.
    Portable,
    /// Kills and starts, and one disk that is replaced or loses its tail.
    Disks,
    /// Kills and starts.
    Kills,
    /// Kills and starts, and one broker at a time is cut off.
    Cuts,
    /// Cuts of single links, with stops, starts and moves.
    Links,
}

impl Kit {
    /// A cause gets a drill from each of these, or from a narrower kit.
    pub const USUAL: [Self; 3] = [Self::Moves, Self::Disks, Self::Cuts];

    /// The kit whose drills are preferred to this one's, even if they are longer.
    pub(crate) fn narrower(self) -> Option<Self> {
        match self {
            Self::Moves => Some(Self::Signals),
            Self::Signals => Some(Self::Portable),
            Self::Disks => Some(Self::Kills),
            Self::Portable | Self::Kills | Self::Cuts | Self::Links => None,
        }
    }

    /// What a drill's name has after its cause.
    pub(crate) fn suffix(self, drill: &Drill) -> Option<&'static str> {
        let disk_fault = drill.operations().into_iter().find(|operation| operation.damages_disk());
        match self {
            Self::Moves | Self::Signals | Self::Portable => None,
            Self::Disks | Self::Kills => Some(disk_fault.map_or("kill", Operation::name)),
            Self::Cuts => Some("cut"),
            Self::Links => Some("link"),
        }
    }

    /// The operations of this kit. They leave out reads, which the search adds by itself wherever
    /// one shows something new.
    pub(crate) fn operations(self) -> Vec<Operation> {
        let kinds: &[fn(Node) -> Operation] = match self {
            Self::Moves => &[Pause, Resume, Stop, Kill, Start, ReplaceDisk, Move],
            Self::Signals | Self::Portable => &[Pause, Resume, Stop, Kill, Start, ReplaceDisk],
            Self::Disks => &[Kill, Start, ReplaceDisk, DropTail],
            Self::Kills | Self::Cuts => &[Kill, Start],
            Self::Links => &[Stop, Start, Move],
        };

        let links = (1..=BROKERS).flat_map(|broker| match self {
            Self::Cuts => vec![Link::new(broker, None)],
            Self::Links => (CONTROLLER..broker).map(|peer| Link::new(broker, Some(peer))).collect(),
            _ => Vec::new(),
        });
        let on_links = links.flat_map(|link| [Cut(link), Heal(link)]);

        // Of two drills of kills, the one that kills the leader last needs fewer elections.
        let brokers = if self.is_of_kills() { [3, 2, 1] } else { [1, 2, 3] };
        let on_brokers = kinds.iter().flat_map(|kind| brokers.map(kind));
        [Write, Wait].into_iter().chain(on_links).chain(on_brokers).collect()
    }

    pub(crate) fn is_of_kills(self) -> bool {
        matches!(self, Self::Disks | Self::Kills)
    }

    pub(crate) fn may_elect_silent_broker(self) -> bool {
        !matches!(self, Self::Portable | Self::Cuts)
    }

    /// Whether a drill can be taken with this kit.
    pub(crate) fn has(self, drill: &Drill) -> bool {
        let in_kit = [self.operations(), vec![Operation::Read]].concat();
        drill.operations().iter().all(|operation| in_kit.contains(operation))
            && (self.may_elect_silent_broker() || !drill.elects_silent_broker())
    }

    /// Whether the search tries the operation `next` after those that are `done`. Leaving out an
    /// operation only makes the search smaller, and its drills easier to repeat on a real cluster.
    pub(crate) fn tries(self, cluster: &Cluster<'_>, done: &[Operation], next: Operation) -> bool {
        if matches!(next, Kill(_) | Wait) {
            return true;
        }
        if self == Self::Disks && next.damages_disk() {
            return tries_disk_fault(cluster, done, next);
        }

        // Until a wait, a killed broker still has its session, and a step would race with the end
        // of that session. Only the kits of kills try even so to restart a broker at once.
        let is_quick_restart = self.is_of_kills() && matches!(next, Start(_));
        if cluster.has_killed_session() && !is_quick_restart {
            return false;
        }

        match (self, next) {
            // Only one broker is cut off at a time.
            (Self::Cuts, Cut(_)) => !remedies(done).iter().any(|remedy| matches!(remedy, Heal(_))),
            (Self::Links, Cut(_)) => {
                done.iter().filter(|earlier| matches!(earlier, Cut(_))).count() < MOST_CUTS
            }
            _ => true,
        }
    }
}

/// Whether the kit `Disks` tries to replace a disk or drop its tail, after the operations `done`.
fn tries_disk_fault(cluster: &Cluster<'_>, done: &[Operation], fault: Operation) -> bool {
    // These drills are one wave of failures, followed by the brokers' return.
    let has_any_broker_returned = done.iter().any(|earlier| earlier.is_return());
    if has_any_broker_returned {
        return false;
    }

    match fault {
        // The drill is also for systems that elect by majority, as Raft does. Those can lose a
        // record only if a second replica lacks it.
        DropTail(broker) => cluster.is_another_behind(broker),
        // A disk is replaced only if starting its broker is all that is left to undo, so if no
        // other broker is down. With several down, the search drops a tail instead.
        ReplaceDisk(broker) => remedies(done) == [Start(broker)],
        _ => unreachable!("{fault:?} damages no disk"),
    }
}
