//! What an operator can do to a cluster.
//!
//! A *session* is a broker's registration with the controller, which expires if the broker stays
//! silent. A *driver* is the program that carries out the operations on a real system. Records are
//! numbered from 1, and record 1 is written before the first operation.

use klog_trace::action::Node;
use serde::{Deserialize, Serialize};

use crate::drill::BROKERS;

/// The controller's number, as the peer of a [`Link`].
pub const CONTROLLER: Node = 0;

/// A broker's connections to one peer, or else to all. Clients reach it in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Link {
    pub broker: Node,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<Node>,
}

impl Link {
    pub fn new(broker: Node, peer: Option<Node>) -> Self {
        Self { broker, peer }
    }

    /// Whether this link includes the connection between these two nodes.
    pub fn joins(self, one: Node, other: Node) -> bool {
        let covers = |from, to| self.broker == from && self.peer.is_none_or(|peer| peer == to);
        covers(one, other) || covers(other, one)
    }

    fn describe(self) -> String {
        let broker = self.broker;
        match self.peer {
            None => format!("b{broker}'s links"),
            Some(CONTROLLER) => format!("b{broker}'s link to the controller"),
            Some(peer) => format!("b{broker}'s link to b{peer}"),
        }
    }
}

/// Something that an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// Sends the next record to the leader with acks=all, and never retries it.
    Write,
    /// Reads everything from the leader.
    Read,
    /// SIGSTOP. The broker keeps its session unless a [`Self::Wait`] comes before it resumes.
    Pause(Node),
    Resume(Node),
    /// SIGKILL. Some systems notice that at once, so the session may end before a [`Self::Wait`].
    Kill(Node),
    /// SIGTERM, for a controlled shutdown.
    Stop(Node),
    /// Starts a broker. Without a [`Self::Wait`] since its kill, it is back within its session.
    Start(Node),
    /// Empties the disk of a killed broker.
    ReplaceDisk(Node),
    /// Asks the controller to elect this member of the ISR.
    Move(Node),
    /// Waits until the sessions of all silent brokers have expired.
    Wait,
    /// Lets no message pass. Neither end is told.
    Cut(Link),
    Heal(Link),
    /// Takes from a killed broker what it had not flushed. Record 1 is flushed.
    DropTail(Node),
}

impl Operation {
    pub fn broker(self) -> Option<Node> {
        match self {
            Self::Write | Self::Read | Self::Wait => None,
            Self::Pause(broker)
            | Self::Resume(broker)
            | Self::Kill(broker)
            | Self::Stop(broker)
            | Self::Start(broker)
            | Self::ReplaceDisk(broker)
            | Self::DropTail(broker)
            | Self::Move(broker) => Some(broker),
            Self::Cut(link) | Self::Heal(link) => Some(link.broker),
        }
    }

    /// Whether the broker falls silent, and writes no further checkpoint.
    pub fn silences(self) -> bool {
        matches!(self, Self::Pause(_) | Self::Kill(_))
    }

    pub fn damages_disk(self) -> bool {
        matches!(self, Self::ReplaceDisk(_) | Self::DropTail(_))
    }

    pub fn is_return(self) -> bool {
        matches!(self, Self::Resume(_) | Self::Start(_) | Self::Heal(_))
    }

    /// Whether a driver has this operation only if it says so.
    pub fn is_optional(self) -> bool {
        matches!(self, Self::Cut(_) | Self::DropTail(_))
    }

    /// The name of this operation if it is a failure.
    pub fn failure(self) -> Option<&'static str> {
        let is_harmless = self.is_return() || matches!(self, Self::Write | Self::Read | Self::Wait);
        (!is_harmless).then(|| self.name())
    }

    /// The name in a file, and in the driver protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Pause(_) => "pause",
            Self::Resume(_) => "resume",
            Self::Kill(_) => "kill",
            Self::Stop(_) => "stop",
            Self::Start(_) => "start",
            Self::ReplaceDisk(_) => "replace-disk",
            Self::Move(_) => "move",
            Self::Wait => "wait",
            Self::Cut(_) => "cut",
            Self::Heal(_) => "heal",
            Self::DropTail(_) => "drop-tail",
        }
    }

    #[must_use]
    pub fn renamed(self, rename: impl Fn(Node) -> Node) -> Self {
        let rename_peer = |peer| if peer == CONTROLLER { peer } else { rename(peer) };
        let relink = |link: Link| Link::new(rename(link.broker), link.peer.map(rename_peer));
        match self {
            Self::Write | Self::Read | Self::Wait => self,
            Self::Pause(broker) => Self::Pause(rename(broker)),
            Self::Resume(broker) => Self::Resume(rename(broker)),
            Self::Kill(broker) => Self::Kill(rename(broker)),
            Self::Stop(broker) => Self::Stop(rename(broker)),
            Self::Start(broker) => Self::Start(rename(broker)),
            Self::ReplaceDisk(broker) => Self::ReplaceDisk(rename(broker)),
            Self::Move(broker) => Self::Move(rename(broker)),
            Self::Cut(link) => Self::Cut(relink(link)),
            Self::Heal(link) => Self::Heal(relink(link)),
            Self::DropTail(broker) => Self::DropTail(rename(broker)),
        }
    }
}

/// Returns the operations that would undo the failures that last after these, the oldest first.
pub fn remedies(operations: &[Operation]) -> Vec<Operation> {
    let mut remedies = Vec::new();
    for operation in operations {
        match *operation {
            Operation::Pause(broker) => remedies.push(Operation::Resume(broker)),
            Operation::Cut(link) => remedies.push(Operation::Heal(link)),
            Operation::Kill(broker) | Operation::Stop(broker) => {
                let obsolete = [Operation::Resume(broker), Operation::Start(broker)];
                remedies.retain(|remedy| !obsolete.contains(remedy));
                remedies.push(Operation::Start(broker));
            }
            // The operation may itself be a remedy, which is then no longer needed.
            other => remedies.retain(|remedy| *remedy != other),
        }
    }
    remedies
}

/// Returns the operations that bring every broker back after these: in this order, or by number.
pub fn recovery(operations: &[Operation], order: &[Node]) -> Vec<Operation> {
    let mut recovery = remedies(operations);

    // A broker that was killed since the last wait starts only after its session has expired.
    let since_wait = operations.iter().rev().take_while(|done| **done != Operation::Wait);
    let mut killed = since_wait
        .filter(|done| matches!(done, Operation::Kill(_)))
        .filter_map(|kill| kill.broker());
    if killed.any(|broker| recovery.contains(&Operation::Start(broker))) {
        recovery.push(Operation::Wait);
    }

    // Heal first, then resume, then wait, and start last.
    recovery.sort_by_key(|operation| {
        let phase = match operation {
            Operation::Heal(_) => 0,
            Operation::Resume(_) => 1,
            Operation::Wait => 2,
            _ => 3,
        };
        let mut brokers = order.iter().copied().chain(1..=BROKERS);
        (phase, brokers.position(|broker| Some(broker) == operation.broker()))
    });
    recovery
}

/// Describes the operation at this index, which depends on those around it.
pub fn describe(operations: &[Operation], at: usize) -> String {
    let (before, after) = operations.split_at(at);
    match after[0] {
        Operation::Write => {
            let earlier = before.iter().filter(|done| **done == Operation::Write).count();
            // Record 1 is written before the first step.
            format!("write r{}", earlier + 2)
        }
        Operation::Read => "read".into(),
        Operation::Pause(broker) => {
            let ends = [Operation::Resume(broker), Operation::Kill(broker)];
            let mut paused = after.iter().take_while(|later| !ends.contains(later));
            if paused.any(|later| *later == Operation::Wait) {
                format!("pause b{broker}, whose session will expire")
            } else {
                format!("pause b{broker}, which keeps its session")
            }
        }
        Operation::Resume(broker) => format!("resume b{broker}"),
        Operation::Kill(broker) => format!("kill b{broker}"),
        Operation::Stop(broker) => format!("stop b{broker}"),
        Operation::Start(broker) => format!("start b{broker}"),
        Operation::ReplaceDisk(broker) => format!("replace b{broker}'s disk"),
        Operation::Move(broker) => format!("move the leadership to b{broker}"),
        Operation::Wait => "wait for sessions to expire".into(),
        Operation::Cut(link) => format!("cut {}", link.describe()),
        Operation::Heal(link) => format!("heal {}", link.describe()),
        Operation::DropTail(broker) => format!("drop what b{broker} has not flushed"),
    }
}

#[cfg(test)]
mod tests {
    use super::Operation::{Cut, Heal, Kill, Move, Pause, ReplaceDisk, Resume, Start, Stop, Wait};
    use super::*;

    #[test]
    fn the_recovery_resumes_then_waits_then_starts() {
        // Nothing is needed if every broker is back.
        assert_eq!(recovery(&[Pause(2), Resume(2), Stop(1), Start(1)], &[]), []);
        // A killed broker starts only after a wait, unless there has been one since the kill.
        assert_eq!(recovery(&[Kill(1), Pause(3), Move(3)], &[]), [Resume(3), Wait, Start(1)]);
        assert_eq!(recovery(&[Pause(2), Kill(2), Wait, ReplaceDisk(2)], &[]), [Start(2)]);

        // A clean stop needs no wait. Links are healed first, and the given order comes before the
        // numbers.
        let link = Link::new(3, None);
        assert_eq!(
            recovery(&[Stop(1), Cut(link), Stop(3)], &[3]),
            [Heal(link), Start(3), Start(1)]
        );
    }

    #[test]
    fn a_pause_says_whether_the_session_expires() {
        let operations = [Pause(2), Pause(3), Resume(2), Wait];
        assert_eq!(describe(&operations, 0), "pause b2, which keeps its session");
        assert_eq!(describe(&operations, 1), "pause b3, whose session will expire");
    }
}
