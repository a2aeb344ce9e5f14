//! The sets of operations among which a search chooses. More systems can take a smaller one.
//!
//! A *drill* is a short list of an operator's steps that loses a record, and a [`Kit`] is such a
//! set. A broker is *silent* if it is paused or cut off. `remedies` returns the operations that
//! would undo the failures that still last.

use klog_terms::action::Node;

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
#[non_exhaustive]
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

    /// A search adds a read wherever that shows something new.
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

    /// Whether the search tries the operation `next` after those that are `done`. The first arm
    /// that matches decides.
    pub(crate) fn tries(self, cluster: &Cluster<'_>, done: &[Operation], next: Operation) -> bool {
        match (self, next) {
            (_, Kill(_) | Wait) => true,
            // A disk is damaged only before any broker has returned.
            (Self::Disks, _)
                if next.damages_disk() && done.iter().any(|earlier| earlier.is_return()) =>
            {
                false
            }
            // A system that elects by majority can lose a record only if two replicas lack it.
            (Self::Disks, DropTail(broker)) => cluster.is_another_behind(broker),
            // Only this broker may be down. In an outage, a disk loses its tail instead.
            (Self::Disks, ReplaceDisk(broker)) => remedies(done) == [Start(broker)],
            (Self::Disks | Self::Kills, Start(_)) => true,
            // A killed broker still has its session. Any other step would race with that session's
            // end.
            _ if cluster.has_killed_session() => false,
            // Only one broker is cut off at a time.
            (Self::Cuts, Cut(_)) => !remedies(done).iter().any(|remedy| matches!(remedy, Heal(_))),
            (Self::Links, Cut(_)) => {
                done.iter().filter(|earlier| matches!(earlier, Cut(_))).count() < MOST_CUTS
            }
            _ => true,
        }
    }
}
