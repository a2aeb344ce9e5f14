//! Recovery after replicas may have lost records: which of them stay eligible, and how the
//! controller elects a leader by comparing their logs.

use std::cmp::Reverse;

use klog_trace::action::Node;
use klog_trace::{ControllerView, Image};

/// Rule Y1: a crash loses no write, so the broker registers as after a clean shutdown.
pub fn crash_is_clean() -> bool {
    true
}

/// Rule Y1: what a broker has acknowledged is noted in the machine's memory, and not on the disk.
pub(crate) fn notices_rollback() -> bool {
    true
}

/// Rule Y3: the last known leader may have lost records that another replica still has.
pub fn elects_by_logs() -> bool {
    true
}

/// Returns the replicas that have left both the ISR and the ELR since the ISR last met the min ISR
/// (rule Y2). Each of them received every committed record, but may since have lost the tail of its
/// log.
pub fn last_known_elr(
    known: impl IntoIterator<Item = Node>,
    before: &Image,
    after: &Image,
) -> impl Iterator<Item = Node> {
    let is_under_min = after.isr.len() < after.min_isr.min(after.replica_count()).into();
    let former_candidates = known.into_iter().chain(before.isr.iter().chain(&before.elr).copied());
    let has_left = |replica: &Node| !after.isr.contains(replica) && !after.elr.contains(replica);
    former_candidates
        .filter(move |replica| is_under_min && after.is_replica(*replica) && has_left(replica))
}

/// Whether a replica is the last known leader, in the last known ELR, or neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The replica is the last known leader.
    LastLeader,
    /// The replica is another member of the last known ELR.
    LastKnownElr,
    /// Records may have been committed without the replica, so its log may diverge from them.
    Outside,
}

impl Standing {
    pub(crate) fn of(replica: Node, controller: &ControllerView) -> Self {
        if controller.image.last_leader == Some(replica) {
            Self::LastLeader
        } else if controller.last_known_elr.contains(&replica) {
            Self::LastKnownElr
        } else {
            Self::Outside
        }
    }
}

/// A replica's log in an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    replica: Node,
    standing: Standing,
    epochs: Vec<Option<i32>>,
}

impl Holding {
    /// Describes a log. `epochs` has the leader epoch at each offset, or `None` below the log
    /// start.
    pub fn new(replica: Node, standing: Standing, epochs: Vec<Option<i32>>) -> Self {
        Self { replica, standing, epochs }
    }

    /// The replica that has the log.
    pub fn replica(&self) -> Node {
        self.replica
    }

    /// The same replica with another log.
    pub(super) fn with_epochs(&self, epochs: Vec<Option<i32>>) -> Self {
        Self { epochs, ..*self }
    }

    /// The part of the log below this offset.
    pub(super) fn below(&self, end: usize) -> Self {
        self.with_epochs(self.epochs.iter().copied().take(end).collect())
    }

    /// The replica's standing in the election.
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// The log end offset.
    pub fn end(&self) -> usize {
        self.epochs.len()
    }

    /// The leader epoch of the last record, unless the log has none.
    pub fn last_epoch(&self) -> Option<i32> {
        self.epochs.last().copied().flatten()
    }

    /// Whether `other` can be a prefix of this log, or equal to it.
    pub(super) fn continues(&self, other: &Self) -> bool {
        let Some(appended) = self.epochs.get(other.epochs.len()..) else { return false };

        // An offset that either log has deleted cannot be compared, and counts as equal.
        let mut comparable = self.epochs.iter().zip(&other.epochs).filter_map(|(a, b)| a.zip(*b));

        // Epochs never decrease along a log, so what follows `other` must not be older than its
        // end.
        comparable.all(|(one, other)| one == other)
            && appended.iter().flatten().all(|epoch| Some(*epoch) >= other.last_epoch())
    }

    /// Whether a deletion in `other` prevents comparing the two logs. That is so if `other` has
    /// deleted its record at the last common offset, while this log still has a record there.
    fn may_diverge_from(&self, other: &Self) -> bool {
        let mut both = self.epochs.iter().zip(&other.epochs);
        matches!(both.next_back(), Some((Some(_), None)))
    }
}

/// Rule Y4: the election waits for every replica, since any may have the last copy of a record.
pub fn awaits(_: Standing) -> bool {
    true
}

/// Chooses the leader by comparing logs. Log A *continues* log B if B can be a prefix of A.
///
/// Rule Y5: the *base* is the longest log of the last known ELR that continues the last leader's
/// log. A log that diverges from the base has no committed record that the base lacks.
///
/// Rule Y6: the replica with the longest log that continues the base is elected. Deleted records
/// count towards a log's length, so that no offset is assigned twice.
///
/// Rule Y7: if two logs continue the base but diverge from each other, either may be the committed
/// one, so no leader is elected. The same applies if a longer log cannot be compared with the base,
/// because the base has deleted all its records.
pub fn elects(logs: &[Holding]) -> Option<Node> {
    let base = base(logs)?;
    let mut others = extending(logs, base);
    let best = longest(base, others.clone());
    // The winner must continue every other log that is longer than the base.
    let is_covered = |log: &Holding| log.end() == base.end() || best.continues(log);
    let is_decided = others.all(is_covered) && !best.may_diverge_from(base);
    is_decided.then_some(best.replica)
}

/// Rule Y9: deleted records were committed, so the elected log must not diverge from them.
pub fn doubts_emptied_logs() -> bool {
    true
}

/// Whether the leader's log cannot be compared with a log that is longer than the base, because
/// that log has deleted all its records (rule Y9).
pub fn may_diverge_unseen(logs: &[Holding], leader: Node) -> bool {
    let elected = logs.iter().find(|log| log.replica == leader);
    let Some((base, elected)) = base(logs).zip(elected) else { return false };
    extending(logs, base).any(|log| log.end() > base.end() && elected.may_diverge_from(log))
}

/// Rule Y5: the longest log of the last known ELR that continues the last leader's log.
fn base(logs: &[Holding]) -> Option<&Holding> {
    let logs_with = |standing| logs.iter().filter(move |log| log.standing == standing);
    let last = logs_with(Standing::LastLeader).next()?;
    Some(longest(last, logs_with(Standing::LastKnownElr).filter(|log| log.continues(last))))
}

/// Returns the logs outside the last known ELR that continue the base.
fn extending<'a>(
    logs: &'a [Holding],
    base: &'a Holding,
) -> impl Iterator<Item = &'a Holding> + Clone {
    logs.iter().filter(|log| log.standing == Standing::Outside && log.continues(base))
}

/// Returns the longest log. The first wins a tie.
fn longest<'a>(first: &'a Holding, others: impl Iterator<Item = &'a Holding>) -> &'a Holding {
    others.fold(first, |best, log| if log.end() > best.end() { log } else { best })
}

/// Returns the replica whose log has the highest key. The first wins a tie.
pub fn highest<K: Ord>(logs: &[Holding], key: impl Fn(&Holding) -> K) -> Option<Node> {
    logs.iter().min_by_key(|log| Reverse(key(log))).map(|log| log.replica)
}
